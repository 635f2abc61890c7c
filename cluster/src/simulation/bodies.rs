//! The bytes of the objects that the simulation stores. The same seed and size give the same bytes.

use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

/// A compressible body alternates between this many random bytes and this many zeros.
const RUN_BYTES: usize = 32;

/// Returns bytes that take as much space on the disks as their size says.
pub fn incompressible(seed: u64, bytes: usize) -> Vec<u8> {
    let mut body = vec![0; bytes];
    StdRng::seed_from_u64(seed).fill_bytes(&mut body);
    body
}

/// Returns bytes that shrink by less than half, so that a large body still has several chunks.
pub fn compressible(seed: u64, bytes: usize) -> Vec<u8> {
    let mut body = incompressible(seed, bytes);
    body.chunks_mut(RUN_BYTES).skip(1).step_by(2).for_each(|run| run.fill(0));
    body
}
