//! A version as clients of MinIO saw it: its size, ETag and headers, and its bytes, decrypted and decompressed.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::ops::Range;
use std::path::PathBuf;

use anyhow::{Context, Result, bail, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::cipher::{Key, dare_payload_bytes};
use crate::erasure::Shards;
use crate::s2;
use crate::secrets::Secrets;
use crate::stream::{Stream, blocks, exactly};

pub const NULL: &str = "null";
const INTERNAL: &str = "x-minio-internal-";
const SEALING: &str = "DAREv2-HMAC-SHA256";
const STEP_BYTES: u64 = 256 << 10;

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
    Unreadable(String),
    Leftover(String),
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
}

#[derive(Debug, PartialEq)]
pub struct Version {
    /// The version id: a UUID, or `null`.
    pub id: String,
    pub modified_ns: u64,
    pub bytes: u64,
    pub state: State,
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
    /// The headers, with names in lower case. Tags and locks are included, as in a PUT.
    pub headers: BTreeMap<String, Vec<u8>>,
    pub encryption: Option<Encryption>,
    location: Location,
    pieces: Vec<Piece>,
    is_compressed: bool,
}

/// A part, with all that is needed to read it alone.
#[derive(Clone, Debug, PartialEq)]
struct Piece {
    part: Part,
    /// The part's offset in the stored bytes of all parts.
    stored_start: u64,
    /// The part's range in the bytes that clients read.
    range: Range<u64>,
    key: Option<Key>,
}

impl Version {
    /// Decodes a stored version. `name` is the bucket and the key.
    pub(crate) fn new(stored: Stored, name: (&str, &str), secrets: &Secrets) -> Self {
        let Stored { id, modified_ns, fields, parts, verdict } = stored;
        let ranges = ranges(&fields, &parts);
        let bytes = ranges.iter().flatten().next_back().map_or(0, |range| range.end);
        let state = match verdict {
            Verdict::Leftover(reason) => State::Leftover(reason),
            Verdict::Unreadable(reason) => State::Unreadable(reason),
            Verdict::Readable(_) if internal(&fields, "purgestatus").is_some_and(|status| !status.is_empty()) => {
                State::Leftover("it was deleted, and MinIO only kept it until its replicas are deleted".into())
            }
            Verdict::Marker => State::Marker,
            Verdict::Readable(location) => {
                match ranges
                    .and_then(|ranges| Object::new(fields, parts.into_iter().zip(ranges), location, name, secrets))
                {
                    Ok(object) => State::Object(Box::new(object)),
                    Err(error) => State::Unreadable(format!("{error:#}")),
                }
            }
        };
        Self { id, modified_ns, bytes, state }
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
        parts: impl Iterator<Item = (Part, Range<u64>)>,
        location: Location,
        name: (&str, &str),
        secrets: &Secrets,
    ) -> Result<Self> {
        if internal(&fields, "transition-status") == Some("complete") && !fields.contains_key("x-amz-restore") {
            bail!("its data is on the tier {}: import it over S3", internal(&fields, "transition-tier").unwrap_or("?"));
        }
        let compression = internal(&fields, "compression");
        let is_known = |name| matches!(name, "klauspost/compress/s2" | "golang/snappy/LZ77");
        ensure!(compression.is_none_or(is_known), "its compression is unknown: import it over S3");
        let is_compressed = compression.is_some();
        let (encryption, key) = unseal(&fields, name, secrets)?.unzip();
        let has_part_keys = internal(&fields, "encrypted-multipart").is_some();
        let mut pieces = Vec::new();
        let mut stored_start = 0_u64;
        for (part, range) in parts {
            let part_key =
                |key: Key| if has_part_keys { key.derive(&[&(part.number as u32).to_le_bytes()]) } else { key };
            pieces.push(Piece { part, stored_start, range, key: key.map(part_key) });
            stored_start = stored_start.saturating_add(part.stored_bytes);
        }
        let etag = fields.remove("etag").or_else(|| fields.remove("md5sum")).unwrap_or_default();
        let etag = match (hex::decode(&etag), key, &encryption) {
            (Ok(sealed), Some(key), Some(Encryption::S3)) if sealed.len() > 16 => {
                hex::encode(key.derive(&[b"SSE-etag"]).open_short_dare(sealed).context("its ETag")?)
            }
            (Ok(sealed), Some(_), _) if sealed.len() > 16 => hex::encode(&sealed[sealed.len() - 16..]),
            _ => String::from_utf8_lossy(&etag).into_owned(),
        };
        fields.retain(|name, _| !name.starts_with(INTERNAL));
        Ok(Self { etag, headers: fields, encryption, location, pieces, is_compressed })
    }

    /// Returns the byte range of each part.
    pub fn parts(&self) -> impl ExactSizeIterator<Item = Range<u64>> {
        self.pieces.iter().map(|piece| piece.range.clone())
    }

    /// Returns a stream of the bytes in `range`. The stream fails rather than return a byte whose checksum is wrong,
    /// and it fails if the data ends too early.
    pub fn read(&self, range: Range<u64>) -> Stream {
        let first = self.pieces.partition_point(|piece| piece.range.end <= range.start);
        let pieces: Vec<_> =
            self.pieces[first..].iter().take_while(|piece| piece.range.start < range.end).cloned().collect();
        let mut pieces = pieces.into_iter();
        let location = self.location.clone();
        let is_compressed = self.is_compressed;
        let mut position = range.start;
        let mut end = range.start;
        let mut stream = Box::new(io::empty()) as Stream;
        blocks(move || {
            if position >= range.end {
                return Ok(None);
            }
            if position == end {
                let piece = pieces.next().context("the range ends after the object")?;
                stream = piece.read(&location, is_compressed, position - piece.range.start)?;
                end = piece.range.end.min(range.end);
            }
            let step = STEP_BYTES.min(end - position);
            position += step;
            exactly(&mut stream, step as usize).map(Some)
        })
    }
}

impl Piece {
    fn read(&self, location: &Location, is_compressed: bool, skipped: u64) -> Result<Stream> {
        let seek_bytes = if is_compressed || self.key.is_some() { 0 } else { skipped };
        let mut stream = match location {
            Location::Shards(shards) => shards.read(self.part, seek_bytes),
            Location::File(path) => {
                let mut file = File::open(path)?;
                file.seek(SeekFrom::Start(self.stored_start + seek_bytes))?;
                Box::new(file.take(self.part.stored_bytes - seek_bytes))
            }
        };
        if let Some(key) = self.key {
            stream = key.open_dare(stream);
        }
        if is_compressed {
            stream = s2::decompress(stream);
        }
        io::copy(&mut stream.by_ref().take(skipped - seek_bytes), &mut io::sink())?;
        Ok(stream)
    }
}

fn internal<'a>(fields: &'a Fields, name: &str) -> Option<&'a str> {
    str::from_utf8(fields.get(&format!("{INTERNAL}{name}"))?).ok()
}

/// Returns where each part is among the bytes that clients read.
fn ranges(fields: &Fields, parts: &[Part]) -> Result<Vec<Range<u64>>> {
    let is_compressed = internal(fields, "compression").is_some();
    let is_encrypted = internal(fields, "server-side-encryption-iv").is_some();
    let single_part_bytes =
        if parts.len() == 1 { internal(fields, "actual-size").and_then(|text| text.parse().ok()) } else { None };
    let mut end = 0_u64;
    let range = |part: &Part| {
        let bytes = match (is_compressed, is_encrypted) {
            (true, _) => single_part_bytes.or(part.bytes).context("its size before compression is unknown")?,
            (false, true) => dare_payload_bytes(part.stored_bytes),
            (false, false) => part.stored_bytes,
        };
        let start = end;
        end = start.checked_add(bytes).context("its size is impossible")?;
        Ok(start..end)
    };
    parts.iter().map(range).collect()
}

/// Returns the encryption and the key of an object, if it is encrypted. The KMS key encrypts a data key, and a key that
/// is derived from the data key encrypts the object's key.
fn unseal(fields: &Fields, (bucket, key): (&str, &str), secrets: &Secrets) -> Result<Option<(Encryption, Key)>> {
    let text = |name: &str| internal(fields, &format!("server-side-encryption-{name}"));
    let bytes = |name| text(name).and_then(|text| STANDARD.decode(text).ok()).context("its sealed key is damaged");
    let name = text("s3-kms-key-id").unwrap_or("");
    let (encryption, domain, sealed) = match (text("s3-sealed-key"), text("kms-sealed-key"), text("iv")) {
        (Some(_), ..) => (Encryption::S3, "SSE-S3", bytes("s3-sealed-key")?),
        (_, Some(_), _) => (Encryption::Kms(name.to_owned()), "SSE-KMS", bytes("kms-sealed-key")?),
        (.., Some(_)) => bail!("it is encrypted with a key of the client (SSE-C): copy it with that client"),
        _ => return Ok(None),
    };
    ensure!(text("seal-algorithm") == Some(SEALING), "its encryption is unknown: import it over S3");
    let mut context: BTreeMap<String, String> = match text("context") {
        Some(_) => serde_json::from_slice(&bytes("context")?).context("its encryption context is damaged")?,
        None => BTreeMap::new(),
    };
    let path = format!("{bucket}/{}", key.trim_end_matches('/'));
    context.entry(bucket.to_owned()).or_insert_with(|| path.clone());
    let data_key = secrets.unseal(name.trim_start_matches("arn:aws:kms:"), &bytes("s3-kms-sealed-key")?, &context)?;
    let sealing = data_key.derive(&[&bytes("iv")?, domain.as_bytes(), SEALING.as_bytes(), path.as_bytes()]);
    Ok(Some((encryption, Key::from_bytes(&sealing.open_short_dare(sealed).context("its sealed key")?)?)))
}
