//! A version as clients of MinIO saw it: its size, ETag and headers, and its bytes, decrypted and decompressed.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead, BufReader, Read, Seek, SeekFrom};
use std::ops::Range;
use std::path::PathBuf;

use anyhow::{Context, Result, bail, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::MinioData;
use crate::checksum::Checksum;
use crate::cipher::{Key, SEALING, dare_payload_bytes};
use crate::client_key::Sealed;
use crate::decoder::{Coding, Decoder, StoredPart};
use crate::erasure::Shards;
use crate::secrets::Secrets;
use crate::stream::{Stream, blocks};
use crate::tier::{OnTier, TierObject};
use crate::verification::{BlockSums, Verification, Verifier};

pub const NULL: &str = "null";
const INTERNAL: &str = "x-minio-internal-";
const STEP_BYTES: u64 = 256 << 10;
const MD5_BYTES: usize = 16;

/// Headers and MinIO's internal metadata, with names in lower case.
pub type Fields = BTreeMap<String, Vec<u8>>;

/// A version as the disks have it.
pub struct Stored {
    pub id: String,
    pub modified_ns: u64,
    pub fields: Fields,
    pub parts: Vec<Part>,
    pub verdict: Verdict,
}

pub enum Verdict {
    Readable(Location),
    Marker,
    Unreadable {
        reason: String,
        is_marker: bool,
    },
    Leftover(String),
    /// The verdict depends on a machine that does not answer.
    Undecided,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Part {
    pub number: u64,
    pub stored_bytes: u64,
    /// The size before compression, if it is known.
    pub bytes: Option<u64>,
}

/// Returns the total stored size of the parts, or `None` if it overflows.
pub fn stored_bytes(parts: &[Part]) -> Option<u64> {
    parts.iter().try_fold(0_u64, |sum, part| sum.checked_add(part.stored_bytes))
}

#[derive(Clone, Debug, PartialEq)]
pub enum Location {
    Shards(Shards),
    /// A plain file with all parts, one after the other.
    File(PathBuf),
    /// An object on a remote tier, and the local copy that `mc ilm restore` has made of it.
    Tier {
        tier: OnTier,
        restored: Option<Box<Location>>,
    },
}

#[derive(Debug, PartialEq)]
pub struct Version {
    /// The version id: a UUID, or `null`.
    pub id: String,
    pub modified_ns: u64,
    pub bytes: u64,
    pub state: State,
    unreadable: Option<Unreadable>,
}

/// What is known of a version that cannot be read.
#[derive(Debug, PartialEq)]
enum Unreadable {
    Marker,
    Object(Box<Object>),
}

#[derive(Debug, PartialEq)]
pub enum State {
    Object(Box<Object>),
    Marker,
    /// The version cannot be read, for this reason.
    Unreadable(String),
    /// MinIO would not serve the version either, for this reason.
    Leftover(String),
}

#[derive(Clone, Debug, PartialEq)]
pub enum Encryption {
    S3,
    /// SSE-KMS, with the name of the key.
    Kms(String),
}

#[derive(Debug, PartialEq)]
pub struct Object {
    /// The ETag without quotes. It is empty for a plain file that MinIO did not write.
    pub etag: String,
    /// Whether the ETag is the MD5 of the bytes. It is not after a multipart upload, or with SSE-KMS or SSE-C.
    pub is_etag_md5: bool,
    /// The headers, with names in lower case. Tags and locks are included, as in a PUT.
    pub headers: BTreeMap<String, Vec<u8>>,
    pub encryption: Option<Encryption>,
    pub checksum: Option<Checksum>,
    /// The description of an object with SSE-C.
    pub sealed: Option<Sealed>,
    /// Where a transitioned version lies.
    pub tiered: Option<TierObject>,
    is_replica: bool,
    pieces: Vec<Piece>,
    /// Where the stored bytes are, or why they cannot be read.
    location: Result<Location, String>,
    /// How the stored bytes are decoded, or why they cannot be.
    coding: Result<Coding, String>,
}

/// A part, with its place in the object.
#[derive(Clone, Debug, PartialEq)]
struct Piece {
    part: StoredPart,
    /// The part's offset in the stored bytes of all parts.
    stored_start: u64,
    /// The part's offset in the bytes that clients read.
    start: u64,
}

impl Version {
    /// Decodes a stored version. `name` is the bucket and the key.
    pub(crate) fn new(stored: Stored, name: (&str, &str), data: &MinioData) -> Self {
        let Stored { id, modified_ns, fields, parts, verdict } = stored;
        let is_purged = internal(&fields, "purgestatus").is_some_and(|status| !status.is_empty());
        let pieces = pieces(&fields, &parts);
        let bytes = pieces.iter().flatten().next_back().map_or(0, |piece| piece.range().end);
        let version = |state, unreadable| Self { id, modified_ns, bytes, state, unreadable };
        let location = match verdict {
            Verdict::Leftover(reason) => return version(State::Leftover(reason), None),
            Verdict::Readable(_) if is_purged => {
                let reason = "it was deleted, and MinIO only kept it until its replicas are deleted";
                return version(State::Leftover(reason.into()), None);
            }
            Verdict::Marker => return version(State::Marker, None),
            Verdict::Undecided => return version(State::Unreadable("a machine does not answer".into()), None),
            Verdict::Unreadable { reason, is_marker: true } => {
                return version(State::Unreadable(reason), Some(Unreadable::Marker));
            }
            Verdict::Unreadable { reason, is_marker: false } => Err(reason),
            Verdict::Readable(location) => Ok(location),
        };
        let (pieces, location) = match pieces {
            Ok(pieces) => (pieces, location),
            Err(error) => (Vec::new(), location.and(Err(error.to_string()))),
        };
        let object = Box::new(Object::new(fields, pieces, location, name, data));
        match object.location.as_ref().err().or(object.coding.as_ref().err()).cloned() {
            None => version(State::Object(object), None),
            Some(reason) => version(State::Unreadable(reason), Some(Unreadable::Object(object))),
        }
    }

    /// Creates the null version of a key of which nothing is known but why it cannot be read.
    pub fn unreadable(reason: String) -> Self {
        Self::without_metadata(State::Unreadable(reason))
    }

    pub(crate) fn without_metadata(state: State) -> Self {
        Self { id: NULL.to_owned(), modified_ns: 0, bytes: 0, state, unreadable: None }
    }

    /// Returns the object as MinIO lists it, also if its bytes cannot be read.
    pub fn listed(&self) -> Option<&Object> {
        match (&self.state, &self.unreadable) {
            (State::Object(object), _) | (_, Some(Unreadable::Object(object))) => Some(object),
            _ => None,
        }
    }

    /// Returns whether this is a delete marker, also if too few disks have it.
    pub fn is_marker(&self) -> bool {
        matches!(self.state, State::Marker) || matches!(self.unreadable, Some(Unreadable::Marker))
    }

    /// Returns the version's object, or fails with the reason why there is no data to read.
    pub fn object(&self) -> Result<&Object> {
        match &self.state {
            State::Object(object) => Ok(object),
            State::Marker => bail!("it is a delete marker"),
            State::Unreadable(reason) | State::Leftover(reason) => bail!("{reason}"),
        }
    }
}

impl Object {
    fn new(
        mut fields: Fields,
        pieces: Vec<Piece>,
        mut location: Result<Location, String>,
        (bucket, key): (&str, &str),
        data: &MinioData,
    ) -> Self {
        let tiered = tier_object(&fields, &pieces);
        if let Some(object) = &tiered {
            location = location.and_then(|local| tier_location(object, local, &fields, data));
        }
        let compression = internal(&fields, "compression");
        if compression.is_some_and(|name| !matches!(name, "klauspost/compress/s2" | "golang/snappy/LZ77")) {
            location = Err("its compression is unknown: import it over S3".to_owned());
        }
        let is_compressed = compression.is_some();
        let has_part_keys = internal(&fields, "encrypted-multipart").is_some();
        let path = format!("{bucket}/{}", key.trim_end_matches('/'));
        let encryption = encryption(&fields);
        let coding = object_key(&fields, encryption.as_ref(), (bucket, &path), &data.secrets)
            .map(|key| Coding { key, has_part_keys, is_compressed })
            .map_err(|error| format!("{error:#}"));
        let key = coding.as_ref().ok().and_then(|coding| coding.key);
        let (etag, is_md5) = etag(&fields, if encryption == Some(Encryption::S3) { key } else { None });
        let stored_checksum = fields.remove(&format!("{INTERNAL}crc")).unwrap_or_default();
        let checksum = coding.as_ref().ok().and_then(|_| Checksum::decode(&stored_checksum, key, pieces.len()));
        let describe = || {
            Some(Sealed {
                sealed_key: sse_bytes(&fields, "sealed-key").ok()?,
                iv: sse_bytes(&fields, "iv").ok()?,
                path,
                has_part_keys,
                is_compressed,
                parts: pieces.iter().map(|piece| piece.part.clone()).collect(),
                checksum: stored_checksum,
                etag: etag.clone(),
            })
        };
        let is_sealed = encryption.is_none() && sse(&fields, "seal-algorithm") == Some(SEALING);
        let sealed = if is_sealed { describe() } else { None };
        let is_etag_md5 = is_md5 && pieces.len() <= 1;
        let is_replica = internal(&fields, "replica-status").is_some_and(|status| !status.is_empty())
            || fields.get("x-amz-replication-status").is_some_and(|status| status == b"REPLICA");
        fields.retain(|name, _| !name.starts_with(INTERNAL) && name != "etag" && name != "md5sum");
        Self {
            etag,
            is_etag_md5,
            headers: fields,
            encryption,
            checksum,
            sealed,
            tiered,
            is_replica,
            pieces,
            location,
            coding,
        }
    }

    /// Returns the byte range of each part.
    pub fn parts(&self) -> impl ExactSizeIterator<Item = Range<u64>> {
        self.pieces.iter().map(Piece::range)
    }

    /// Returns the number that the client gave each part. The numbers ascend, and may have gaps.
    pub fn part_numbers(&self) -> impl ExactSizeIterator<Item = u64> {
        self.pieces.iter().map(|piece| piece.part.number)
    }

    /// Returns a stream of the bytes in `range`. The stream fails rather than return a byte whose checksum is wrong,
    /// and it fails if the data ends too early. It begins at the package or the indexed block that holds the range.
    /// A version that has a `verification` is only checked at its end, and only if it is read in full.
    pub fn read(&self, range: Range<u64>) -> Stream {
        let is_whole = self.tiered.as_ref().is_some_and(|tiered| range == (0..tiered.bytes));
        match self.verifier() {
            Some(verifier) if is_whole => verifier.check_at_end(self.decoded(range)),
            _ => self.decoded(range),
        }
    }

    /// Returns the read that gives the checksums for `read_verified`, if the blocks have none of their own.
    pub fn verification(&self) -> Option<Verification> {
        Some(Verification::new(self.verifier()?, self.decoded(0..self.tiered.as_ref()?.bytes)))
    }

    pub fn read_verified(&self, range: Range<u64>, sums: BlockSums) -> Stream {
        sums.read(range, |blocks| self.decoded(blocks))
    }

    /// Only plain bytes on a tier need a verifier. A replica may have the ETag of an encrypted original.
    fn verifier(&self) -> Option<Verifier> {
        let is_plain = self.coding.as_ref().is_ok_and(|coding| coding.key.is_none() && !coding.is_compressed);
        if !is_plain || self.tiered.is_none() {
            return None;
        }
        let etag = if self.is_replica { None } else { Some(self.etag.as_str()) };
        Verifier::new(etag, self.checksum.as_ref(), self.pieces.iter().map(|piece| piece.part.bytes).collect())
    }

    fn decoded(&self, range: Range<u64>) -> Stream {
        self.stream(range, Piece::range, self.coding.clone())
    }

    /// Returns why not even the stored bytes can be read, if they cannot.
    pub fn stored_fault(&self) -> Option<&str> {
        self.location.as_ref().err().map(String::as_str)
    }

    /// Returns a stream of a range of the stored bytes of all parts, which are neither decrypted nor decompressed.
    pub fn read_stored(&self, range: Range<u64>) -> Stream {
        self.stream(range, Piece::stored_range, Ok(Coding { key: None, has_part_keys: false, is_compressed: false }))
    }

    /// Decodes `range` of the bytes in which `place` locates each part.
    fn stream(&self, range: Range<u64>, place: fn(&Piece) -> Range<u64>, coding: Result<Coding, String>) -> Stream {
        let first = self.pieces.partition_point(|piece| place(piece).end <= range.start);
        let pieces: Vec<_> =
            self.pieces[first..].iter().take_while(|piece| place(piece).start < range.end).cloned().collect();
        let mut pieces = pieces.into_iter();
        let source = self.location.clone().and_then(|location| Ok((location, coding?)));
        let mut position = range.start;
        let mut current: Option<(Decoder, BufReader<Stream>)> = None;
        blocks(move || {
            let (location, coding) = source.as_ref().map_err(|reason| anyhow::Error::msg(reason.clone()))?;
            if position >= range.end {
                return Ok(None);
            }
            let Some((decoder, stored)) = current.as_mut().filter(|(decoder, _)| !decoder.is_done()) else {
                let mut piece = pieces.next().context("the range ends after the object")?;
                let Range { start, end } = place(&piece);
                piece.part.bytes = end - start;
                let decoder = Decoder::new(*coding, &piece.part, position - start..end.min(range.end) - start)?;
                let stored = piece.read(location, decoder.stored_range())?;
                current = Some((decoder, stored));
                return Ok(Some(Vec::new()));
            };
            if let Some(bytes) = decoder.pull()? {
                position += bytes.len() as u64;
                return Ok(Some(bytes));
            }
            let arrived = stored.fill_buf()?;
            ensure!(!arrived.is_empty(), "its data ends too early");
            decoder.push(arrived);
            let length = arrived.len();
            stored.consume(length);
            Ok(Some(Vec::new()))
        })
    }
}

impl Piece {
    fn range(&self) -> Range<u64> {
        self.start..self.start + self.part.bytes
    }

    fn stored_range(&self) -> Range<u64> {
        self.stored_start..self.stored_start + self.part.stored_bytes
    }

    /// Opens a range of the part's stored bytes.
    fn read(&self, location: &Location, range: Range<u64>) -> Result<BufReader<Stream>> {
        let bytes = range.end - range.start;
        Ok(BufReader::with_capacity(bytes.clamp(1, STEP_BYTES) as usize, self.open(location, range)?))
    }

    fn open(&self, location: &Location, range: Range<u64>) -> Result<Stream> {
        let in_all_parts = self.stored_start + range.start..self.stored_start + range.end;
        Ok(match location {
            Location::Shards(shards) => shards.read(self.part.number, self.part.stored_bytes, range),
            Location::File(path) => {
                let mut file = File::open(path)?;
                file.seek(SeekFrom::Start(in_all_parts.start))?;
                Box::new(file.take(range.end - range.start))
            }
            Location::Tier { tier, restored: None } => tier.read(in_all_parts),
            Location::Tier { tier, restored: Some(local) } => tier.read_behind(self.open(local, range)?, in_all_parts),
        })
    }
}

pub fn is_transitioned(fields: &Fields) -> bool {
    internal(fields, "transition-status") == Some("complete")
}

fn tier_object(fields: &Fields, pieces: &[Piece]) -> Option<TierObject> {
    let version = internal(fields, "transitioned-versionid").filter(|version| !version.is_empty());
    is_transitioned(fields).then(|| TierObject {
        tier: internal(fields, "transition-tier").unwrap_or("?").to_owned(),
        key: internal(fields, "transitioned-object").unwrap_or_default().to_owned(),
        version: version.map(str::to_owned),
        bytes: pieces.last().map_or(0, |piece| piece.stored_range().end),
    })
}

/// Decides where a transitioned version is read. `local` holds its bytes only after a restore has ended.
fn tier_location(object: &TierObject, local: Location, fields: &Fields, data: &MinioData) -> Result<Location, String> {
    let is_restored = fields.get("x-amz-restore").is_some_and(|state| String::from_utf8_lossy(state).contains("false"));
    let reader = data.tier_reader.clone().filter(|reader| !object.key.is_empty() && reader.has_tier(&object.tier));
    match reader {
        Some(reader) => {
            let tier = OnTier { object: object.clone(), reader };
            Ok(Location::Tier { tier, restored: is_restored.then(|| Box::new(local)) })
        }
        None if is_restored || object.bytes == 0 => Ok(local),
        None => Err(format!("its data is on the tier {}: import it over S3", object.tier)),
    }
}

/// Returns the name under which `Fields` holds the compression index of a part.
pub fn index_field(part: u64) -> String {
    format!("{INTERNAL}index-of-part-{part}")
}

fn internal<'a>(fields: &'a Fields, name: &str) -> Option<&'a str> {
    str::from_utf8(fields.get(&format!("{INTERNAL}{name}"))?).ok()
}

fn sse<'a>(fields: &'a Fields, name: &str) -> Option<&'a str> {
    internal(fields, &format!("server-side-encryption-{name}"))
}

fn sse_bytes(fields: &Fields, name: &str) -> Result<Vec<u8>> {
    sse(fields, name).and_then(|text| STANDARD.decode(text).ok()).context("its sealed key is damaged")
}

/// Finds out where each part is among the stored bytes, and among the bytes that clients read.
fn pieces(fields: &Fields, parts: &[Part]) -> Result<Vec<Piece>> {
    let is_compressed = internal(fields, "compression").is_some();
    let is_encrypted = sse(fields, "iv").is_some();
    let single_part_bytes =
        if parts.len() == 1 { internal(fields, "actual-size").and_then(|text| text.parse().ok()) } else { None };
    let mut end = 0_u64;
    let mut stored_end = 0_u64;
    let piece = |part: &Part| {
        let Part { number, stored_bytes, .. } = *part;
        let bytes = match (is_compressed, is_encrypted) {
            (true, _) => single_part_bytes.or(part.bytes).context("its size before compression is unknown")?,
            (false, true) => dare_payload_bytes(stored_bytes),
            (false, false) => stored_bytes,
        };
        let index = fields.get(&index_field(number)).cloned().unwrap_or_default();
        let part = StoredPart { number, stored_bytes, bytes, index };
        let piece = Piece { part, stored_start: stored_end, start: end };
        end = end.checked_add(bytes).context("its size is impossible")?;
        stored_end = stored_end.checked_add(stored_bytes).context("its size is impossible")?;
        Ok(piece)
    };
    parts.iter().map(piece).collect()
}

/// Returns the ETag that MinIO shows, and whether it is an MD5. MinIO encrypts the MD5 of an encrypted object. With
/// SSE-S3, whose `key` this takes, it shows the MD5, and otherwise the end of the ciphertext.
fn etag(fields: &Fields, key: Option<Key>) -> (String, bool) {
    let stored = fields.get("etag").or_else(|| fields.get("md5sum")).map(Vec::as_slice).unwrap_or_default();
    let is_encrypted = sse(fields, "iv").is_some();
    let bytes = hex::decode(stored).unwrap_or_default();
    if !is_encrypted || bytes.len() <= MD5_BYTES {
        return (String::from_utf8_lossy(stored).into_owned(), !is_encrypted && bytes.len() == MD5_BYTES);
    }
    match key.and_then(|key| key.derive(&[b"SSE-etag"]).open_short_dare(&bytes).ok()) {
        Some(opened) => (hex::encode(&opened), opened.len() == MD5_BYTES),
        None => (hex::encode(&bytes[bytes.len() - MD5_BYTES..]), false),
    }
}

/// Returns how the server has encrypted an object. SSE-C does not count.
fn encryption(fields: &Fields) -> Option<Encryption> {
    if sse(fields, "s3-sealed-key").is_some() {
        return Some(Encryption::S3);
    }
    sse(fields, "kms-sealed-key").map(|_| Encryption::Kms(sse(fields, "s3-kms-key-id").unwrap_or("").to_owned()))
}

/// Returns the key of an object, if it is encrypted. The KMS key encrypts a data key, and a key that is derived from
/// the data key encrypts the object's key.
fn object_key(
    fields: &Fields,
    encryption: Option<&Encryption>,
    (bucket, path): (&str, &str),
    secrets: &Secrets,
) -> Result<Option<Key>> {
    let bytes = |name| sse_bytes(fields, name);
    let (domain, sealed) = match encryption {
        Some(Encryption::S3) => ("SSE-S3", bytes("s3-sealed-key")?),
        Some(Encryption::Kms(_)) => ("SSE-KMS", bytes("kms-sealed-key")?),
        None if sse(fields, "iv").is_none() => return Ok(None),
        None => bail!("it is encrypted with a key of the client (SSE-C): copy it with that client"),
    };
    ensure!(sse(fields, "seal-algorithm") == Some(SEALING), "its encryption is unknown: import it over S3");
    let mut context: BTreeMap<String, String> = match sse(fields, "context") {
        Some(_) => serde_json::from_slice(&bytes("context")?).context("its encryption context is damaged")?,
        None => BTreeMap::new(),
    };
    context.entry(bucket.to_owned()).or_insert_with(|| path.to_owned());
    let name = sse(fields, "s3-kms-key-id").unwrap_or("").trim_start_matches("arn:aws:kms:");
    let data_key = secrets.unseal(name, &bytes("s3-kms-sealed-key")?, &context)?;
    data_key.open_object_key(&bytes("iv")?, domain, path, &sealed).map(Some)
}
