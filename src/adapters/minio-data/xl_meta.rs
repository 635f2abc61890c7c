//! `xl.meta`: one disk's metadata of the versions of a key. The file consists of `XL2 `, two format numbers, the
//! versions in MessagePack, their checksum, and the shards of small objects.

use std::collections::BTreeMap;
use std::io::{BufReader, Read, Seek};

use anyhow::{Context, Result, bail, ensure};
use rmp::decode::{read_bin_len, read_int, read_map_len, read_str_len};
use rmpv::Value;

use crate::disks::unless_absent;
use crate::erasure::{Code, ShardLocation};
use crate::files::{DiskFile, DiskPath, FileKind};
use crate::version::{Fields, NULL, Part, stored_bytes};
use crate::xl_json;

const VERSIONS_BYTES_MAX: u64 = 64 << 20;
/// The deepest nesting of MessagePack values. The decoder counts one level several times.
const DEPTH_MAX: usize = 32;

/// The properties of a version on which all disks that have the same write agree.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Write {
    pub modified_ns: u64,
    pub id: String,
    pub kind: Kind,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Marker,
    Object { folder: String, code: Code, parts: Vec<Part> },
}

pub struct Record {
    pub write: Write,
    /// The version's metadata, in which tags and locks can change after the write.
    pub fields: Fields,
    /// The number of this disk's shard, counted from 0, and its location.
    pub shard: Option<(u8, ShardLocation)>,
}

/// Reads the metadata file in the folder of a key. Returns `None` if there is none.
pub fn read(folder: &DiskPath) -> Result<Option<Vec<Record>>> {
    let path = folder.join("xl.meta");
    let Some(kind) = unless_absent(path.kind())? else {
        let old = folder.join("xl.json");
        let read = || xl_json::read(&old, folder).map(|record| vec![record]).context("its xl.json cannot be read");
        return old.is_file().then(read).transpose();
    };
    // A key may end with `/xl.meta`, which makes this a folder.
    if kind == FileKind::Folder {
        return Ok(None);
    }
    // Opening a pipe would block forever.
    ensure!(kind == FileKind::File, "its xl.meta is no regular file");
    let file = path.open()?;
    parse(&mut BufReader::new(file), folder, &path).map(Some).context("its xl.meta cannot be read")
}

fn parse(file: &mut BufReader<DiskFile>, folder: &DiskPath, path: &DiskPath) -> Result<Vec<Record>> {
    let mut head = [0; 8];
    file.read_exact(&mut head)?;
    let minor = match &head {
        b"XL2 1   " => 0,
        [b'X', b'L', b'2', b' ', 1, 0, minor @ 1..=3, 0] => *minor,
        [b'{', ..] => return Ok(vec![xl_json::read(path, folder)?]),
        _ => bail!("its format is unknown"),
    };
    let length = if minor == 0 { VERSIONS_BYTES_MAX } else { read_bin_len(file)?.into() };
    ensure!(length <= VERSIONS_BYTES_MAX, "it is too large");
    let mut bytes = Vec::new();
    file.take(length).read_to_end(&mut bytes)?;
    if minor >= 2 {
        let checksum: u32 = read_int(file)?;
        ensure!(checksum == xxhash_rust::xxh64::xxh64(&bytes, 0) as u32, "its checksum is wrong");
    }
    // Damage in the inline data is ignored: it only costs this disk's shards, which have checksums of their own.
    let mut inline = BTreeMap::new();
    let _ = find_inline(file, &mut inline);
    let locate = |id: &str, data: &str| match inline.get(id).or_else(|| inline.get(data)) {
        Some(offset) => ShardLocation::Inline(path.clone(), *offset),
        None => ShardLocation::Parts(folder.join(data)),
    };
    let rest = &mut bytes.as_slice();
    if minor < 3 {
        let all = value(rest)?;
        return all["Versions"]
            .as_array()
            .into_iter()
            .flatten()
            .map(|version| record(version, folder, locate))
            .collect();
    }
    let [_header_format, format, count]: [u64; 3] = [read_int(rest)?, read_int(rest)?, read_int(rest)?];
    ensure!(format <= 3, "its format is unknown");
    let next = |_| {
        let _summary = value(rest)?;
        let version = value(rest)?;
        record(&value(&mut version.as_slice().context("a version is missing")?)?, folder, locate)
    };
    (0..count).map(next).collect()
}

/// Notes the offset of each version's shard, without reading it.
fn find_inline(file: &mut BufReader<DiskFile>, offsets: &mut BTreeMap<String, u64>) -> Result<()> {
    let mut format = [0];
    file.read_exact(&mut format)?;
    ensure!(format == [1]);
    for _ in 0..read_map_len(file)?.min(1 << 20) {
        let length = read_str_len(file)?;
        let mut id = String::new();
        ensure!(length <= 36);
        file.take(length.into()).read_to_string(&mut id)?;
        let length = read_bin_len(file)?;
        // An empty entry means that there is no inline shard.
        if length > 0 {
            offsets.insert(id, file.stream_position()?);
        }
        file.seek_relative(length.into())?;
    }
    Ok(())
}

pub fn value(bytes: &mut &[u8]) -> Result<Value> {
    Ok(rmpv::decode::read_value_with_max_depth(bytes, DEPTH_MAX)?)
}

fn record(version: &Value, folder: &DiskPath, locate: impl Fn(&str, &str) -> ShardLocation) -> Result<Record> {
    let (entry, is_object) = match version["Type"].as_u64() {
        Some(1) => (&version["V2Obj"], true),
        Some(2) => (&version["DelObj"], false),
        Some(3) => return xl_json::read_converted(&version["V1Obj"], folder),
        _ => bail!("a version is of an unknown kind"),
    };
    let number = |name: &str| entry[name].as_u64().with_context(|| format!("a version has no {name}"));
    let id = uuid(&entry["ID"])?;
    let modified_ns = entry["MTime"].as_u64().unwrap_or(0);
    let pairs = ["MetaUsr", "MetaSys"].into_iter().filter_map(|name| entry[name].as_map()).flatten();
    let field = |(name, value): &(Value, Value)| {
        Some((name.as_str()?.to_ascii_lowercase(), value.as_slice().unwrap_or_default().to_vec()))
    };
    let fields = pairs.filter_map(field).collect();
    if !is_object {
        return Ok(Record { write: Write { modified_ns, id, kind: Kind::Marker }, fields, shard: None });
    }
    ensure!((number("EcAlgo")?, number("CSumAlgo")?) == (1, 1), "its erasure code or checksum is unknown");
    let (code, shard) = Code::with_shard([number("EcM")?, number("EcN")?, number("EcBSize")?, number("EcIndex")?])?;
    let part = |(index, number): (usize, &Value)| {
        let stored_bytes = entry["PartSizes"][index].as_u64()?;
        Some(Part { number: number.as_u64()?, stored_bytes, bytes: entry["PartASizes"][index].as_u64() })
    };
    let parts: Option<Vec<_>> = entry["PartNums"].as_array().into_iter().flatten().enumerate().map(part).collect();
    let parts = parts.context("a part has no size")?;
    ensure!(stored_bytes(&parts) == Some(number("Size")?), "its parts do not add up to its size");
    let folder = uuid(&entry["DDir"])?;
    let shard = Some((shard, locate(&id, &folder)));
    let kind = Kind::Object { folder, code, parts };
    Ok(Record { write: Write { modified_ns, id, kind }, fields, shard })
}

fn uuid(value: &Value) -> Result<String> {
    let bytes: [u8; 16] = value.as_slice().and_then(|bytes| bytes.try_into().ok()).context("an id is no UUID")?;
    let groups = [0..4, 4..6, 6..8, 8..10, 10..16].map(|range| hex::encode(&bytes[range]));
    Ok(if bytes == [0; 16] { NULL.to_owned() } else { groups.join("-") })
}
