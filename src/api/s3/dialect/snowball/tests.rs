//! Archives in, keys and data out.

use std::io::Write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use crc_fast::CrcAlgorithm::Crc32Iscsi;
use futures::StreamExt;

use crate::dialect::snowball::archive::Archive;
use crate::dialect::snowball::{header_fields, key_of, tar};
use crate::error::{ErrorCode, Result};

fn entry(name: &str, kind: u8, data: &[u8]) -> Vec<u8> {
    let mut block = vec![0_u8; 512];
    block[..name.len()].copy_from_slice(name.as_bytes());
    block[124..135].copy_from_slice(format!("{:011o}", data.len()).as_bytes());
    block[148..156].fill(b' ');
    block[156] = kind;
    let sum: u32 = block.iter().map(|byte| u32::from(*byte)).sum();
    block[148..155].copy_from_slice(format!("{sum:06o}\0").as_bytes());
    block.extend_from_slice(data);
    block.resize(block.len().next_multiple_of(512), 0);
    block
}

fn sample() -> Vec<u8> {
    let entries = [
        entry("./", b'5', b""),
        entry("pax", b'x', b"14 path=./a/b\n22 minio.metadata.k=v\n"),
        entry("short", b'0', &[7; 600]),
        entry("link", b'2', b""),
        entry("d", b'5', b""),
        vec![0; 1024],
    ];
    entries.concat()
}

/// Returns an S2 stream with one chunk that is not compressed.
fn framed(data: &[u8]) -> Vec<u8> {
    let checksum = (crc_fast::checksum(Crc32Iscsi, data) as u32).rotate_right(15).wrapping_add(0xa282_ead8);
    let header = (((data.len() as u32 + 4) << 8) | 1).to_le_bytes();
    [b"\xff\x06\0\0S2sTwO".as_slice(), header.as_slice(), checksum.to_le_bytes().as_slice(), data].concat()
}

/// Returns the key, size and number of headers of each entry.
async fn unpack(upload: &[u8]) -> Result<Vec<String>> {
    let pieces: Vec<Result<Bytes>> = upload.chunks(7).map(|piece| Ok(Bytes::copy_from_slice(piece))).collect();
    let mut archive = Archive::new(futures::stream::iter(pieces).boxed());
    let mut lines = Vec::new();
    while let Some(entry) = tar::next_entry(&mut archive).await? {
        tar::read_data(&mut archive, entry.bytes, None).await?;
        lines
            .extend(key_of("/p/", &entry)?.map(|key| format!("{key} {} {}", entry.bytes, header_fields(&entry).len())));
    }
    archive.finish().await?;
    Ok(lines)
}

#[tokio::test]
async fn plain_and_compressed_archives_have_the_same_entries() {
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(&sample()).unwrap();
    // minio-go sends no empty blocks at the end.
    let unterminated = sample()[..sample().len() - 1024].to_vec();
    for upload in [sample(), gzip.finish().unwrap(), framed(&unterminated), unterminated] {
        assert_eq!(unpack(&upload).await.unwrap(), ["p/a/b 600 1", "p/d/ 0 0"]);
    }
}

#[tokio::test]
async fn bad_archives_are_refused() {
    for (upload, code) in [
        (sample()[..2100].to_vec(), ErrorCode::BadRequest),
        (b"junk".repeat(300), ErrorCode::BadRequest),
        (entry("a/../../b", b'0', b""), ErrorCode::XMinioInvalidObjectName),
        (vec![0x28, 0xb5, 0x2f, 0xfd], ErrorCode::NotImplemented),
    ] {
        assert_eq!(unpack(&upload).await.unwrap_err().code, code);
    }
}

#[tokio::test]
async fn an_archive_of_pythons_tarfile_is_read() {
    let upload = "H4sIAAAAAAACA+3VMQrCMBiG4cyeoidI/yQlTqKjo1cIWKiLSK3QK3kOL9ZowUHo0KGJ0PdZUrJkKB+vLnV5OIX+WIdz3apF\
        yGjqFCv2+/25N/Fqq4peJfC4d6GNz6t1Mk6KW+ia3TWTjUJGKX7xe9S+qib3L7/7d87ZuH9h/4trLmxgzfQf9F+Mo/+5+m/G\
        /L+ehHiN9gnemN1/8eI8/af/AAAAAAAAAAAAmGsAM/CSgQAoAAA=";
    let entries = unpack(&STANDARD.decode(upload).unwrap()).await.unwrap();
    assert_eq!(entries, [format!("p/{} 2 0", "n".repeat(120)), "p/é 2 0".to_owned()]);
}
