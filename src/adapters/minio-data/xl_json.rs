//! `xl.json`: one disk's metadata of an object before 2020, when there were no versions. Later releases rename the file
//! to `xl.meta`, and convert it to MessagePack when the key gets a version.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::disks::read_json;
use crate::erasure::{Algorithm, Code, ShardLocation};
use crate::files::DiskPath;
use crate::version::{Fields, NULL, Part, stored_bytes};
use crate::xl_meta::{Kind, Record, Write};

const CODE: &str = "klauspost/reedsolomon/vandermonde";
/// The parts may have been moved into this folder.
pub const MOVED: &str = "legacy";
/// The checksum algorithms, in the order of their numbers in MessagePack, which start at 1. `None` means that each
/// block has its own checksum, as today.
const ALGORITHMS: [(&str, Option<Algorithm>); 4] = [
    ("sha256", Some(Algorithm::Sha256)),
    ("highwayhash256", Some(Algorithm::Highway)),
    ("highwayhash256S", None),
    ("blake2b", Some(Algorithm::Blake2b)),
];

/// The content that the JSON form and the MessagePack form have in common.
struct Legacy {
    modified_ns: u64,
    bytes: u64,
    /// The parameters of the erasure code, in the order that `Code::with_shard` takes.
    code: [u64; 4],
    fields: Fields,
    parts: Vec<Part>,
    /// The checksums, each with the number of its part.
    checksums: Vec<(u64, Option<Algorithm>, Vec<u8>)>,
}

/// Reads an `xl.json` file. `folder` is the folder of its key.
pub fn read(path: &DiskPath, folder: &DiskPath) -> Result<Record> {
    let json = read_json(path)?.context("it is empty")?;
    ensure!(json["erasure"]["algorithm"] == CODE, "its erasure code is unknown");
    parse_json(&json).context("it has an unknown form")?.record(folder)
}

/// Reads an `xl.json` that MinIO has converted to MessagePack. `object` is its entry in an `xl.meta`.
pub fn read_converted(object: &rmpv::Value, folder: &DiskPath) -> Result<Record> {
    ensure!(object["Erasure"]["Algorithm"].as_str() == Some(CODE), "its erasure code is unknown");
    parse_message_pack(object).context("a version of before 2020 has an unknown form")?.record(folder)
}

fn parse_json(json: &serde_json::Value) -> Option<Legacy> {
    use serde_json::Value;
    let erasure = &json["erasure"];
    let modified = OffsetDateTime::parse(json["stat"]["modTime"].as_str()?, &Rfc3339).ok()?;
    let number = |name: &str| erasure[name].as_u64();
    let field = |(name, value): (&String, &Value)| Some((name.to_ascii_lowercase(), value.as_str()?.into()));
    let part = |item: &Value| new_part(item["number"].as_u64(), item["size"].as_u64(), item["actualSize"].as_u64());
    let checksum = |item: &Value| {
        let (_, algorithm) = ALGORITHMS.into_iter().find(|(name, _)| item["algorithm"] == *name)?;
        let part: u64 = item["name"].as_str()?.strip_prefix("part.")?.parse().ok()?;
        Some((part, algorithm, hex::decode(item["hash"].as_str().unwrap_or("")).ok()?))
    };
    Some(Legacy {
        modified_ns: modified.unix_timestamp_nanos().try_into().unwrap_or(0),
        bytes: json["stat"]["size"].as_u64()?,
        code: [number("data")?, number("parity")?, number("blockSize")?, number("index")?],
        fields: json["meta"].as_object().into_iter().flatten().filter_map(field).collect(),
        parts: json["parts"].as_array().into_iter().flatten().map(part).collect::<Option<_>>()?,
        checksums: erasure["checksum"].as_array().into_iter().flatten().filter_map(checksum).collect(),
    })
}

fn parse_message_pack(object: &rmpv::Value) -> Option<Legacy> {
    use rmpv::Value;
    let erasure = &object["Erasure"];
    // The time has the seconds in 8 bytes, and the nanoseconds in 4.
    let (seconds, nanoseconds) = object["Stat"]["ModTime"].as_ext()?.1.split_first_chunk::<8>()?;
    let seconds = u64::try_from(i64::from_be_bytes(*seconds)).unwrap_or(0);
    let nanoseconds = u32::from_be_bytes(nanoseconds.try_into().ok()?);
    let number = |name: &str| erasure[name].as_u64();
    let field =
        |(name, value): &(Value, Value)| Some((name.as_str()?.to_ascii_lowercase(), value.as_slice()?.to_vec()));
    // Older releases use the long field names.
    let either = |item: &Value, short: &str, long: &str| item[short].as_u64().or_else(|| item[long].as_u64());
    let part = |item: &Value| {
        new_part(either(item, "n", "Number"), either(item, "s", "Size"), either(item, "as", "ActualSize"))
    };
    let checksum = |item: &Value| {
        let (_, algorithm) = ALGORITHMS.get(usize::try_from(item["Algorithm"].as_u64()?).ok()?.checked_sub(1)?)?;
        Some((item["PartNumber"].as_u64()?, *algorithm, item["Hash"].as_slice().unwrap_or_default().to_vec()))
    };
    Some(Legacy {
        modified_ns: seconds.saturating_mul(1_000_000_000).saturating_add(nanoseconds.into()),
        bytes: object["Stat"]["Size"].as_u64()?,
        code: [number("DataBlocks")?, number("ParityBlocks")?, number("BlockSize")?, number("Index")?],
        fields: object["Meta"].as_map().into_iter().flatten().filter_map(field).collect(),
        parts: object["Parts"].as_array().into_iter().flatten().map(part).collect::<Option<_>>()?,
        checksums: erasure["Checksums"].as_array().into_iter().flatten().filter_map(checksum).collect(),
    })
}

/// Builds a part. An unknown size before compression is missing in one form and 0 in the other, so both become `None`.
fn new_part(number: Option<u64>, stored_bytes: Option<u64>, bytes: Option<u64>) -> Option<Part> {
    Some(Part { number: number?, stored_bytes: stored_bytes?, bytes: bytes.filter(|bytes| *bytes > 0) })
}

impl Legacy {
    fn record(self, folder: &DiskPath) -> Result<Record> {
        let Self { modified_ns, bytes, code, fields, parts, checksums } = self;
        let (code, shard) = Code::with_shard(code)?;
        ensure!(stored_bytes(&parts) == Some(bytes), "its parts do not add up to its size");
        let known: BTreeMap<_, _> = checksums.into_iter().map(|(part, kind, sum)| (part, (kind, sum))).collect();
        if let Some(part) = parts.iter().find(|part| part.stored_bytes > 0 && !known.contains_key(&part.number)) {
            bail!("part {} has no checksum of a known kind", part.number);
        }
        let file_checksums = known.into_iter().filter_map(|(part, (kind, sum))| Some((part, (kind?, sum)))).collect();
        let mut is_in_place = false;
        for part in &parts {
            is_in_place = is_in_place || folder.join(format!("part.{}", part.number)).has_file()?;
        }
        let location = ShardLocation::Legacy(
            if is_in_place { folder.clone() } else { folder.join(MOVED) },
            Arc::new(file_checksums),
        );
        let kind = Kind::Object { folder: MOVED.to_owned(), code, parts };
        Ok(Record { write: Write { modified_ns, id: NULL.to_owned(), kind }, fields, shard: Some((shard, location)) })
    }
}
