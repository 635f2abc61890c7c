//! Measures the erasure code beside `reed-solomon-simd`: encoding a chunk, and restoring its lost data shards. Rates are
//! in bytes of the chunk. The other crate computes in GF(2¹⁶), and its time includes copying the shards into its buffer.

// A benchmark may panic if its setup fails, as a test may.
#![allow(clippy::expect_used)]

use std::hint::black_box;

use bytes::Bytes;
use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use onggi_cluster::data::erasure;
use reed_solomon_simd::{ReedSolomonDecoder, ReedSolomonEncoder};

const CHUNK_BYTES: u32 = 4 << 20;
/// The numbers of data shards and of parity shards.
const CODES: [(u8, usize); 3] = [(4, 2), (6, 2), (8, 4)];

fn chunk() -> [Bytes; 1] {
    [(0..CHUNK_BYTES).map(|at| at.wrapping_mul(0x9E37_79B9).to_be_bytes()[0]).collect()]
}

fn numbered_shards(data: u8, parity: usize) -> Vec<(u8, Bytes)> {
    (0..).zip(erasure::encode(&chunk(), data, parity).iter().map(|shard| Bytes::from(shard.concat()))).collect()
}

/// Returns the data shards for `reed-solomon-simd`, which needs an even length.
fn even_shards(shards: &[(u8, Bytes)], data: u8) -> Vec<&[u8]> {
    shards[..usize::from(data)].iter().map(|(_, shard)| &shard[..shard.len() & !1]).collect()
}

fn encode(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("erasure/encode");
    group.throughput(Throughput::Bytes(CHUNK_BYTES.into()));
    let chunk = chunk();
    for (data, parity) in CODES {
        let name = format!("{data}+{parity}");
        group.bench_function(BenchmarkId::new("onggi", &name), |bencher| {
            bencher.iter(|| erasure::encode(black_box(&chunk), data, parity));
        });

        let shards = numbered_shards(data, parity);
        let originals = even_shards(&shards, data);
        let mut encoder = ReedSolomonEncoder::new(data.into(), parity, originals[0].len()).expect("a valid code");
        group.bench_function(BenchmarkId::new("reed-solomon-simd", &name), |bencher| {
            bencher.iter(|| {
                for shard in &originals {
                    encoder.add_original_shard(shard).expect("add a data shard");
                }
                black_box(encoder.encode().expect("encode"));
            });
        });
    }
    group.finish();
}

fn restore(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("erasure/restore");
    group.throughput(Throughput::Bytes(CHUNK_BYTES.into()));
    for (data, parity) in CODES {
        let shards = numbered_shards(data, parity);
        let originals = even_shards(&shards, data);
        let recovery = reed_solomon_simd::encode(data.into(), parity, &originals).expect("encode");
        let mut decoder = ReedSolomonDecoder::new(data.into(), parity, originals[0].len()).expect("a valid code");
        for lost in [1, parity] {
            let name = format!("{data}+{parity}, {lost} lost");
            let wanted: Vec<u8> = (0..data).take(lost).collect();
            group.bench_function(BenchmarkId::new("onggi", &name), |bencher| {
                bencher.iter(|| erasure::restore_many(black_box(&shards[lost..]), data, &wanted).expect("restore"));
            });
            group.bench_function(BenchmarkId::new("reed-solomon-simd", &name), |bencher| {
                bencher.iter(|| {
                    for (number, shard) in originals.iter().enumerate().skip(lost) {
                        decoder.add_original_shard(number, shard).expect("add a data shard");
                    }
                    for (number, shard) in recovery.iter().enumerate().take(lost) {
                        decoder.add_recovery_shard(number, shard).expect("add a parity shard");
                    }
                    black_box(decoder.decode().expect("decode"));
                });
            });
        }
    }
    group.finish();
}

criterion_group!(benches, encode, restore);
criterion_main!(benches);
