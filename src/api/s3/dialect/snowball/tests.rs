//! Archives in, keys and data out.

use std::io::Write;

use bytes::Bytes;
use futures::StreamExt;
use onggi_services::{Body, BodyClaims, BodyPiece, BoxError};
use proptest::prelude::{any, proptest};

use crate::dialect::snowball::archive::Archive;
use crate::dialect::snowball::compression::decode_block;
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

/// Returns the key, size and number of headers of each entry.
async fn unpack(upload: &[u8], claims: BodyClaims) -> Result<Vec<String>> {
    let pieces: Vec<Result<BodyPiece, BoxError>> =
        upload.chunks(7).map(|piece| Ok(BodyPiece::Data(Bytes::copy_from_slice(piece)))).collect();
    let mut archive = Archive::new(Body { pieces: futures::stream::iter(pieces).boxed(), bytes: None, claims });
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
    for upload in [sample(), gzip.finish().unwrap()] {
        assert_eq!(unpack(&upload, BodyClaims::default()).await.unwrap(), ["p/a/b 600 1", "p/d/ 0 0"]);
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
        assert_eq!(unpack(&upload, BodyClaims::default()).await.unwrap_err().code, code);
    }
    let claims = BodyClaims { md5: Some([0; 16]), ..BodyClaims::default() };
    assert_eq!(unpack(&sample(), claims).await.unwrap_err().code, ErrorCode::BadDigest);
}

#[test]
fn copies_overlap_and_repeat() {
    // The literal `ab`, a copy of 5 bytes at offset 2, and a repeat of 4 bytes.
    assert_eq!(decode_block(&[11, 4, b'a', b'b', 5, 2, 1, 0]).unwrap(), b"abababababa");
    assert_eq!(decode_block(&[4, 1, 0]), None);
}

proptest! {
    #[test]
    fn no_block_causes_a_panic(block in proptest::collection::vec(any::<u8>(), 0..40)) {
        decode_block(&block);
    }
}
