//! `xl.meta`: one disk's metadata of the versions of a key. The file consists of `XL2 `, two format numbers, the
//! versions in MessagePack, their checksum, and the shards of small objects.

use std::io::{self, BufReader, Cursor, Read, Seek, SeekFrom};
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use rmp::decode::{read_bin_len, read_int, read_map_len, read_str_len};
use rmpv::Value;

use crate::disks::unless_absent;
use crate::erasure::{Code, ShardLocation};
use crate::error::NO_ANSWER;
use crate::files::{DiskPath, FileKind, WHOLE_READ_BYTES, moved};
use crate::version::{Fields, NULL, Part, index_field, stored_bytes};
use crate::xl_json;

const VERSIONS_BYTES_MAX: u64 = 64 << 20;
/// The most bytes before the versions, and of their checksum.
const HEADER_BYTES_MAX: usize = 13;
const CHECKSUM_BYTES_MAX: usize = 5;
/// What a listing reads first of each file. It is enough for the metadata of most keys.
const LISTING_READ_BYTES: usize = 1 << 10;
/// The most metadata that a listing carries. Larger files are read by themselves.
const LISTED_BYTES_MAX: usize = 1 << 20;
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

/// An `xl.meta` whose start is in memory.
#[derive(Debug, PartialEq)]
pub struct MetaFile {
    path: DiskPath,
    start: Vec<u8>,
    /// The offset of the inline data, which follows the metadata.
    inline_offset: u64,
}

/// Reads an `xl.meta` from memory as far as it is there, and otherwise from its disk.
struct MetaReader<'a> {
    file: &'a MetaFile,
    offset: u64,
}

/// Reads the metadata file in the folder of a key, unless a listing has brought it. Returns `None` if there is none.
pub fn read(folder: &DiskPath, listed: Option<Vec<u8>>) -> Result<Option<Vec<Record>>> {
    let path = folder.join("xl.meta");
    // A small object comes with the same read, so that it costs one call for each disk.
    let start = listed.map_or_else(|| read_metadata(&path, WHOLE_READ_BYTES), Ok);
    let start = match unless_absent(start) {
        Ok(Some(start)) => start,
        Ok(None) => {
            let old = folder.join("xl.json");
            let read = || xl_json::read(&old, folder).map(|record| vec![record]).context("its xl.json cannot be read");
            return old.has_file()?.then(read).transpose();
        }
        // A key may end with `/xl.meta`, which makes this a folder.
        Err(error) if error.kind() != NO_ANSWER && path.kind()? == FileKind::Folder => return Ok(None),
        Err(error) => return Err(error).context("its xl.meta cannot be read"),
    };
    parse(start, folder, path).map(Some).context("its xl.meta cannot be read")
}

/// Returns the metadata in the folder of a key without inline data, or `None` if the folder has none. The result is
/// empty if the file is old, large or faulty, and left to `read`.
pub fn read_for_listing(folder: &DiskPath) -> Option<Vec<u8>> {
    match unless_absent(read_metadata(&folder.join("xl.meta"), LISTING_READ_BYTES)) {
        Ok(Some(mut start)) => {
            start.truncate(metadata_bytes(&start).filter(|bytes| *bytes <= LISTED_BYTES_MAX).unwrap_or(0));
            Some(start)
        }
        Ok(None) if matches!(unless_absent(folder.join("xl.json").kind()), Ok(None)) => None,
        _ => Some(Vec::new()),
    }
}

/// Returns how many bytes hold a file's metadata, and one byte more, which shows whether there is inline data. Returns
/// `None` for the oldest formats, which do not say it.
fn metadata_bytes(start: &[u8]) -> Option<usize> {
    let mut rest = start.strip_prefix(b"XL2 \x01\0")?.get(2..)?;
    let versions = u64::from(read_bin_len(&mut rest).ok()?).min(VERSIONS_BYTES_MAX);
    Some(HEADER_BYTES_MAX + versions as usize + CHECKSUM_BYTES_MAX + 1)
}

/// Reads `first_bytes` of a file, and more if its metadata is longer.
fn read_metadata(path: &DiskPath, first_bytes: usize) -> io::Result<Vec<u8>> {
    let mut start = path.read_start(first_bytes)?;
    let unknown = if start.starts_with(b"XL2 ") { VERSIONS_BYTES_MAX as usize } else { 0 };
    let lacking = metadata_bytes(&start).unwrap_or(unknown).saturating_sub(start.len());
    if start.len() == first_bytes && lacking > 0 {
        let mut file = path.open()?;
        file.seek(SeekFrom::Start(first_bytes as u64))?;
        BufReader::with_capacity(lacking.min(WHOLE_READ_BYTES), file).take(lacking as u64).read_to_end(&mut start)?;
    }
    Ok(start)
}

fn parse(start: Vec<u8>, folder: &DiskPath, path: DiskPath) -> Result<Vec<Record>> {
    let mut file = Cursor::new(start.as_slice());
    let mut head = [0; 8];
    file.read_exact(&mut head)?;
    let minor = match &head {
        b"XL2 1   " => 0,
        [b'X', b'L', b'2', b' ', 1, 0, minor @ 1..=3, 0] => *minor,
        [b'{', ..] => return Ok(vec![xl_json::read(&path, folder)?]),
        _ => bail!("its format is unknown"),
    };
    let length = if minor == 0 { VERSIONS_BYTES_MAX } else { read_bin_len(&mut file)?.into() };
    ensure!(length <= VERSIONS_BYTES_MAX, "it is too large");
    let versions = file.position() as usize..start.len().min((file.position() + length) as usize);
    file.set_position(versions.end as u64);
    if minor >= 2 {
        let checksum: u32 = read_int(&mut file)?;
        ensure!(checksum == xxhash_rust::xxh64::xxh64(&start[versions.clone()], 0) as u32, "its checksum is wrong");
    }
    let inline_offset = file.position();
    let has_inline_data = inline_offset < start.len() as u64;
    let file = Arc::new(MetaFile { path, start, inline_offset });
    let locate = |id: &str, data: &str, is_marked: bool| {
        if has_inline_data {
            let names = [id.to_owned(), data.to_owned()];
            ShardLocation::PerhapsInline { file: file.clone(), names, folder: folder.join(data), is_marked }
        } else {
            ShardLocation::Parts(folder.join(data))
        }
    };
    let rest = &mut &file.start[versions];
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

impl MetaFile {
    /// Returns the offset of the inline shard that has one of these names.
    pub fn find_inline(&self, names: &[String]) -> Result<Option<u64>> {
        let file = &mut BufReader::with_capacity(64, MetaReader { file: self, offset: self.inline_offset });
        let mut format = [0];
        file.read_exact(&mut format)?;
        ensure!(format == [1]);
        for _ in 0..read_map_len(file)?.min(1 << 20) {
            let length = read_str_len(file)?;
            let mut name = String::new();
            ensure!(length <= 36);
            file.take(length.into()).read_to_string(&mut name)?;
            let length = read_bin_len(file)?;
            // An empty entry means that there is no inline shard.
            if length > 0 && names.contains(&name) {
                return Ok(Some(file.stream_position()?));
            }
            file.seek_relative(length.into())?;
        }
        Ok(None)
    }

    pub fn read_exact_at(&self, into: &mut [u8], offset: u64) -> io::Result<()> {
        MetaReader { file: self, offset }.read_exact(into)
    }
}

impl Read for MetaReader<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let bytes = match usize::try_from(self.offset).ok().and_then(|offset| self.file.start.get(offset..)) {
            Some(mut in_memory) if !in_memory.is_empty() => in_memory.read(into)?,
            _ => {
                let mut file = self.file.path.open()?;
                file.seek(SeekFrom::Start(self.offset))?;
                file.read(into)?
            }
        };
        self.offset = self.offset.saturating_add(bytes as u64);
        Ok(bytes)
    }
}

impl Seek for MetaReader<'_> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.offset = moved(self.offset, to)?;
        Ok(self.offset)
    }
}

pub fn encode(value: &Value) -> Vec<u8> {
    let mut bytes = Vec::new();
    // Writing to memory cannot fail.
    let _ = rmpv::encode::write_value(&mut bytes, value);
    bytes
}

pub fn value(bytes: &mut &[u8]) -> Result<Value> {
    Ok(rmpv::decode::read_value_with_max_depth(bytes, DEPTH_MAX)?)
}

fn record(version: &Value, folder: &DiskPath, locate: impl Fn(&str, &str, bool) -> ShardLocation) -> Result<Record> {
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
    let mut fields: Fields = pairs.filter_map(field).collect();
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
    // Indexes count as metadata, because a disk that was healed may lack them and still have the same write.
    for (part, index) in parts.iter().zip(entry["PartIdx"].as_array().into_iter().flatten()) {
        if let Some(index) = index.as_slice().filter(|index| !index.is_empty()) {
            fields.insert(index_field(part.number), index.to_vec());
        }
    }
    let folder = uuid(&entry["DDir"])?;
    let shard = Some((shard, locate(&id, &folder, fields.contains_key("x-minio-internal-inline-data"))));
    let kind = Kind::Object { folder, code, parts };
    Ok(Record { write: Write { modified_ns, id, kind }, fields, shard })
}

fn uuid(value: &Value) -> Result<String> {
    let bytes: [u8; 16] = value.as_slice().and_then(|bytes| bytes.try_into().ok()).context("an id is no UUID")?;
    let groups = [0..4, 4..6, 6..8, 8..10, 10..16].map(|range| hex::encode(&bytes[range]));
    Ok(if bytes == [0; 16] { NULL.to_owned() } else { groups.join("-") })
}
