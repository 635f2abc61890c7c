//! Reads the entries of a tar archive from a stream: ustar and PAX (POSIX, "pax Interchange Format"), and GNU's long
//! names. Links are skipped, and devices are empty files, as in MinIO.

use bytes::Bytes;
use tokio::sync::mpsc;

use crate::dialect::snowball::archive::Archive;
use crate::dialect::snowball::malformed;
use crate::error::{Result, S3Error};

const BLOCK_BYTES: u64 = 512;
/// The most bytes of PAX records, or of a long name, before an entry.
const EXTENSION_BYTES_MAX: u64 = 64 << 10;
/// Limits the headers of a response, too.
const RECORDS_MAX: usize = 1000;

type Records = Vec<(String, Vec<u8>)>;

pub(super) struct Entry {
    pub path: Vec<u8>,
    pub is_directory: bool,
    pub bytes: u64,
    /// The PAX records.
    pub records: Records,
}

/// Returns the next file or directory. The caller must pass its size to `read_data` before it asks for another.
pub(super) async fn next_entry(archive: &mut Archive) -> Result<Option<Entry>> {
    let mut records = Records::new();
    let mut long_name = None;
    while !archive.is_at_end().await? {
        let header = archive.read_exact(BLOCK_BYTES).await?;
        if header.iter().all(|byte| *byte == 0) {
            // Two empty blocks end an archive. After a single one, entries would be lost without an error.
            if !archive.is_at_end().await? && archive.read_exact(BLOCK_BYTES).await? != header {
                return Err(malformed("a header is empty"));
            }
            break;
        }
        let size = checked_size(&header).ok_or_else(|| malformed("a header is not valid"))?;
        let kind = header[156];
        if matches!(kind, b'x' | b'L' | b'K' | b'g') {
            if size > EXTENSION_BYTES_MAX {
                return Err(malformed("an extended header has more than 64 KiB"));
            }
            let mut data = archive.read_exact(size.next_multiple_of(BLOCK_BYTES)).await?;
            data.truncate(size as usize);
            match kind {
                b'x' => records = parse_records(&data).ok_or_else(|| malformed("a PAX record is not valid"))?,
                b'L' => long_name = Some(until_nul(&data).to_vec()),
                _ => {}
            }
            continue;
        }
        let entry = to_entry(&header, size, long_name.take(), std::mem::take(&mut records))?;
        if matches!(kind, 0 | b'0' | b'3'..=b'7') {
            return Ok(Some(entry));
        }
        read_data(archive, entry.bytes, None).await?;
    }
    Ok(None)
}

/// Reads the data of an entry, and sends it for as long as the receiver exists.
pub(super) async fn read_data(
    archive: &mut Archive,
    bytes: u64,
    mut sender: Option<mpsc::Sender<Bytes>>,
) -> Result<()> {
    let mut bytes_left = bytes;
    while bytes_left > 0 {
        let piece = archive.read(bytes_left).await?;
        bytes_left -= piece.len() as u64;
        if let Some(open) = &sender
            && open.send(piece).await.is_err()
        {
            sender = None;
        }
    }
    drop(sender);
    archive.read_exact((BLOCK_BYTES - bytes % BLOCK_BYTES) % BLOCK_BYTES).await?;
    Ok(())
}

fn to_entry(header: &[u8], size: u64, long_name: Option<Vec<u8>>, records: Records) -> Result<Entry> {
    let kind = header[156];
    if kind == b'S' || records.iter().any(|(name, _)| name.starts_with("GNU.sparse.")) {
        return Err(S3Error::not_implemented("A sparse file in an archive"));
    }
    let record = |wanted: &str| records.iter().rfind(|(name, _)| name == wanted).map(|(_, value)| value.clone());
    let path = record("path").or(long_name).unwrap_or_else(|| {
        let name = until_nul(&header[..100]);
        let has_prefix = header[257..].starts_with(b"ustar\0") && header[345] != 0;
        if has_prefix { [until_nul(&header[345..500]), name].join(&b'/') } else { name.to_vec() }
    });
    let bytes = match record("size") {
        // Links, devices and directories have no data, whatever their size says.
        _ if matches!(kind, b'1'..=b'6') => 0,
        Some(text) => number(&text, 10).ok_or_else(|| malformed("a size is not valid"))?,
        None => size,
    };
    let is_directory = kind == b'5' || (kind == 0 && path.ends_with(b"/"));
    Ok(Entry { path, is_directory, bytes, records })
}

/// Returns the size in a header, if its checksum is right.
fn checked_size(header: &[u8]) -> Option<u64> {
    let sum: u64 = header[..148].iter().chain(b"        ").chain(&header[156..]).map(|byte| u64::from(*byte)).sum();
    if number(&header[148..156], 8)? == sum { number(&header[124..136], 8) } else { None }
}

fn number(field: &[u8], radix: u32) -> Option<u64> {
    match std::str::from_utf8(until_nul(field)).ok()?.trim() {
        "" => Some(0),
        digits => u64::from_str_radix(digits, radix).ok(),
    }
}

fn until_nul(field: &[u8]) -> &[u8] {
    field.split(|byte| *byte == 0).next().unwrap_or_default()
}

/// Parses records of the form `LENGTH NAME=VALUE\n`, where the length counts the whole record.
fn parse_records(mut data: &[u8]) -> Option<Records> {
    let mut records = Records::new();
    while !data.is_empty() && records.len() < RECORDS_MAX {
        let space = data.iter().position(|byte| *byte == b' ')?;
        let (record, rest) = data.split_at_checked(usize::try_from(number(&data[..space], 10)?).ok()?)?;
        let pair = record.get(space + 1..)?.strip_suffix(b"\n")?;
        let equals = pair.iter().position(|byte| *byte == b'=')?;
        records.push((String::from_utf8_lossy(&pair[..equals]).into_owned(), pair[equals + 1..].to_vec()));
        data = rest;
    }
    data.is_empty().then_some(records)
}
