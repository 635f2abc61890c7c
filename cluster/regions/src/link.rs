//! The contract for calls to other regions.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use onggi_cluster::data::ContentStream;
use onggi_cluster::peer::{error_kind, error_number};
use onggi_cluster::{Error, ErrorKind, Result};
use onggi_types::format::{Decoder, Encoder, Record};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::fault::RegionFault;

macro_rules! region_methods {
    (
        of buckets and users { $($(#[$about:meta])* $method:ident $name:literal;)* }
        of drives { $($(#[$about_drive:meta])* $of_drive:ident $drive_name:literal;)* }
    ) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum RegionMethod {
            $($(#[$about])* $method,)*
            $($(#[$about_drive])* $of_drive,)*
        }

        impl RegionMethod {
            pub const ALL: [Self; [$($name,)* $($drive_name,)*].len()] = [$(Self::$method,)* $(Self::$of_drive,)*];

            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$method => $name,)*
                    $(Self::$of_drive => $drive_name,)*
                }
            }

            /// Returns whether this call is about drives. Such calls also read drives here, and do not only write to
            /// them.
            pub fn is_of_drives(self) -> bool {
                matches!(self, $(Self::$of_drive)|*)
            }
        }
    };
}

/// Makes calls to other regions.
pub trait RegionLink: Send + Sync + 'static {
    /// Calls a region by the name under which an operator added it.
    ///
    /// Error kinds: `Unavailable` (the region cannot be reached, is paused, or cannot answer at the moment),
    /// `Overloaded`, `OutcomeUnknown`. Any other kind is the answer of the other side, and a retry would get it again.
    fn call(&self, region: &str, call: RegionCall) -> BoxFuture<'static, Result<Bytes>>;
}

pub struct RegionCall {
    pub method: RegionMethod,
    /// The encoded request, of at most `RegionMethod::HEAD_BYTES_MAX` bytes.
    pub head: Bytes,
    pub body: Option<RegionBody>,
}

/// Object bytes, streamed.
pub struct RegionBody {
    pub bytes: u64,
    pub pieces: ContentStream,
}

/// Answers calls from other regions.
pub trait RegionCallHandler: Send + Sync + 'static {
    /// Answers a call. `region` is the name under which the caller is recorded here. The answer has at most
    /// `RegionMethod::HEAD_BYTES_MAX` bytes. A body that is interrupted ends with an error. The future is dropped when
    /// the caller disconnects, so anything that must not stop half-way has to run in its own task.
    fn answer(
        &self,
        region: &str,
        method: RegionMethod,
        head: Bytes,
        body: ContentStream,
    ) -> BoxFuture<'static, Result<Bytes>>;
}

/// A link that routes calls for the region with the empty name to this cluster itself.
pub struct LoopbackRegionLink {
    pub others: Arc<dyn RegionLink>,
    pub home: Arc<dyn RegionCallHandler>,
}

impl RegionLink for LoopbackRegionLink {
    fn call(&self, region: &str, call: RegionCall) -> BoxFuture<'static, Result<Bytes>> {
        if !region.is_empty() {
            return self.others.call(region, call);
        }
        let body: ContentStream = call.body.map_or_else(|| Box::pin(futures::stream::empty()) as _, |body| body.pieces);
        self.home.answer(region, call.method, call.head, body)
    }
}

// The error of a call between regions, as it is sent.

/// Longer texts are truncated.
const TEXT_BYTES_MAX: usize = 2048;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegionFailure {
    /// An unknown kind, of a newer release, is read as `OutcomeUnknown`.
    pub kind: ErrorKind,
    pub text: String,
    /// The fault. It is sent beside the record, because older releases refuse a record with more fields.
    pub fault: Option<RegionFault>,
}

impl Record for RegionFailure {
    const NAME: &'static str = "region failure";
    const VERSION: u8 = 1;

    fn encode_fields(&self, encoder: &mut Encoder) {
        encoder.u8(error_number(self.kind)).str(&self.text);
    }

    fn decode_fields(_version: u8, decoder: &mut Decoder<'_>) -> onggi_types::error::Result<Self> {
        Ok(Self { kind: error_kind(decoder.u8()?), text: decoder.str()?.to_owned(), fault: None })
    }
}

impl From<&Error> for RegionFailure {
    fn from(error: &Error) -> Self {
        let kind = match error.kind() {
            // Another region has no use for the leader of a group.
            ErrorKind::NotLeader => ErrorKind::Unavailable,
            kind => kind,
        };
        let mut text = error.to_string();
        text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
        Self { kind, text, fault: RegionFault::find(error) }
    }
}

impl From<RegionFailure> for Error {
    fn from(failure: RegionFailure) -> Self {
        let RegionFailure { kind, text, fault } = failure;
        match fault.or_else(|| RegionFault::from_text_of_older_release(kind, &text)) {
            Some(fault) => fault.into_error(text),
            None => Self::new(kind, text),
        }
    }
}

region_methods! {
    of buckets and users {
        /// Sends several versions with all of their bytes.
        PutVersions "put-versions";
        /// Asks whether a large version exists, and which of its pieces have arrived.
        OfferVersion "offer-version";
        /// Sends one piece of a large version.
        PutPiece "put-piece";
        /// Creates the version when all pieces have arrived.
        FinishVersion "finish-version";
        /// Lists the versions of a bucket.
        CompareVersions "compare-versions";
        /// Asks which of these versions a bucket has. They are not sent again.
        FindVersions "find-versions";
        /// Asks which of these users differ there. Users who are missing in the list are forgotten.
        CompareUsers "compare-users";
        /// Says which cluster the caller was restored from, if any, so that it becomes the home of that cluster's users.
        IdentifyHome "identify-home";
        /// Sends users with their access keys and passwords.
        PutUsers "put-users";
        /// Gives a bucket the settings of one here.
        MatchBucket "match-bucket";
        /// Fails as `MatchBucket` would fail with this policy, and changes nothing.
        CheckPolicy "check-policy";
        /// Reads the marks that buckets have left, to find out whether either side was rolled back.
        ReadMarks "read-marks";
        /// Replaces the mark of a bucket, after versions were delivered.
        LeaveMark "leave-mark";
    }
    of drives {
        /// Lists users who have a drive, and its sequence number.
        ListDrives "list-drives";
        /// Reads entries of a drive, and what has changed in it.
        LookAtDrive "look-at-drive";
        /// Sets and compares a mark, to find out whether a drive was restored from a backup.
        MarkDrive "mark-drive";
        /// Changes files and folders of a drive.
        ChangeDrive "change-drive";
        /// Starts or resumes the upload of a large file to a drive.
        OpenDriveUpload "open-drive-upload";
        /// Sends the next piece of the file.
        PutDrivePiece "put-drive-piece";
        /// Reads bytes of a file in a drive.
        ReadDrive "read-drive";
    }
}

// The calls between regions. Their names are sent over the network, and never change their meaning.

impl RegionMethod {
    /// The largest request is a batch of small versions: their bytes, and as much metadata.
    pub const HEAD_BYTES_MAX: usize = 4 << 20;

    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|method| method.name() == name)
    }
}

// Limits what this node has in progress to one region. This bounds the memory that the calls take on both sides, and a
// region that does not answer does not delay others.

/// The most batches in flight. At a round trip of 100 ms, they transfer about 120 MB/s. Each holds 2 MB.
const BATCHES_MAX: usize = 6;

/// The most pieces in flight. Pieces have their own limit, because one may take long.
const PIECES_MAX: usize = 8;

/// Outboxes that are sent at once. Each has a few pages of rows in memory.
const TURNS_MAX: usize = 32;

/// Large versions that are sent at once. They take turns piece by piece.
const LARGE_MAX: usize = 32;

/// Reads from files in drives of the other region, of 2 MB each at most. The other side keeps the data in memory until
/// its rate limit lets it pass.
const READS_MAX: usize = 32;

/// Destinations whose marks are checked at once. With more buckets, each is checked less often.
const CHECKS_MAX: usize = 2;

pub struct CallPermits {
    pub turns: Semaphore,
    pub large: Semaphore,
    pub batches: Semaphore,
    pub pieces: Semaphore,
    pub reads: Semaphore,
    pub checks: Semaphore,
}

/// The limits of concurrent calls, for each region. Cheap to clone.
#[derive(Clone, Default)]
pub struct RegionPermits {
    regions: Arc<Mutex<HashMap<String, Arc<CallPermits>>>>,
}

impl RegionPermits {
    pub fn for_region(&self, region: &str) -> Arc<CallPermits> {
        let mut regions = self.regions.lock();
        let new = || {
            Arc::new(CallPermits {
                turns: Semaphore::new(TURNS_MAX),
                large: Semaphore::new(LARGE_MAX),
                batches: Semaphore::new(BATCHES_MAX),
                pieces: Semaphore::new(PIECES_MAX),
                reads: Semaphore::new(READS_MAX),
                checks: Semaphore::new(CHECKS_MAX),
            })
        };
        regions.entry(region.to_owned()).or_insert_with(new).clone()
    }
}

#[cfg(test)]
mod tests {
    use onggi_types::format::Record;

    use crate::link::{RegionFailure, TEXT_BYTES_MAX};
    use onggi_cluster::{Error, ErrorKind};

    #[test]
    fn bytes_of_version_1() {
        let failure = RegionFailure::from(&Error::new(ErrorKind::Full, "full"));
        assert_eq!(&failure.to_bytes()[..], b"\x01\x07\x04full");
        assert_eq!(RegionFailure::from_bytes(b"\x01\x07\x04full").unwrap(), failure);
        assert_eq!(RegionFailure::from_bytes(b"\x01\xc8\x04full").unwrap().kind, ErrorKind::OutcomeUnknown);
    }

    #[test]
    fn a_long_text_is_cut_between_characters_and_not_leader_becomes_unavailable() {
        let error = Error::new(ErrorKind::NotLeader, "ö".repeat(TEXT_BYTES_MAX) + "x");
        let failure = RegionFailure::from(&error);
        assert_eq!((failure.kind, failure.text.len()), (ErrorKind::Unavailable, TEXT_BYTES_MAX));
        let failure = RegionFailure::from(&Error::new(ErrorKind::Conflict, "x".to_owned() + &"ö".repeat(2000)));
        assert_eq!(failure.text.len(), TEXT_BYTES_MAX - 1);
    }
}
