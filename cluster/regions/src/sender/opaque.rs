//! What versions with opaque ETags need before they are sent: a destination that knows such ETags, and an MD5 by which
//! it can verify their bytes (docs/internals/data-layout.md).

use futures::TryStreamExt;
use md5::{Digest, Md5};
use onggi_cluster::data::ContentStream;
use onggi_cluster::{Error, ErrorKind, Result};
use onggi_metadata::object::checksum::ChecksumHasher;
use onggi_metadata::object::{Checksum, ChecksumType};
use onggi_metadata::replication::source::Source;

use crate::marks;
use crate::sender::delivery::{Delivery, DeliveryResult, DeliveryResults};

const OLDER_RELEASE: &str = "its ETag is opaque, which requires the new release on all machines of the destination";

impl Delivery<'_> {
    /// Returns the results of the versions that the other region cannot accept, and all other versions. An older
    /// release would refuse the whole call, and so hold up the versions that it can accept.
    pub(crate) async fn hold_back_opaque(&self, sources: Vec<(u64, Source)>) -> (DeliveryResults, Vec<(u64, Source)>) {
        if !sources.iter().any(|(_, source)| has_opaque_etag(source)) {
            return (Vec::new(), sources);
        }
        // Marks and opaque ETags have the same format level.
        let probe = marks::read_marks(&*self.sender.link, &self.destination.region, Vec::new()).await;
        let Err(error) = probe else { return (Vec::new(), sources) };
        if !marks::is_unsupported(&error) {
            let refusal = sources.first().map(|(clock, _)| (*clock, DeliveryResult::Refused(error.to_string())));
            return (refusal.into_iter().collect(), Vec::new());
        }
        let (held, others): (Vec<_>, Vec<_>) = sources.into_iter().partition(|(_, source)| has_opaque_etag(source));
        let failures = held.into_iter().map(|(clock, _)| (clock, DeliveryResult::Failed(OLDER_RELEASE.to_owned())));
        (failures.collect(), others)
    }
}

fn has_opaque_etag(source: &Source) -> bool {
    let Source::Version(version) = source else { return false };
    version.replica.object.as_ref().is_some_and(|object| object.etag.is_opaque())
}

/// Returns the MD5 of a body. Fails as `Corrupt` if the body does not match the checksum that was stored with it.
pub async fn verified_md5(mut body: ContentStream, stored: Option<&Checksum>) -> Result<[u8; 16]> {
    let stored = stored.filter(|stored| stored.kind == ChecksumType::FullObject);
    let mut hasher = stored.map(|stored| ChecksumHasher::new(stored.algorithm));
    let mut md5 = Md5::new();
    while let Some(piece) = body.try_next().await? {
        md5.update(&piece);
        if let Some(hasher) = &mut hasher {
            hasher.update(&piece);
        }
    }
    if hasher.map(ChecksumHasher::finish).as_ref() != stored {
        return Err(Error::new(ErrorKind::Corrupt, "the content does not match its checksum"));
    }
    Ok(md5.finalize().into())
}
