//! The blocks of Dropbox's content hash, which is the SHA-256 over the SHA-256 of each 4 MiB of a file.

use sha2::{Digest, Sha256};

/// Size of the blocks of Dropbox's content hash. Pieces of a concurrent upload begin at multiples of it.
pub const BLOCK_BYTES: u64 = 4 << 20;

/// Hashes the next piece of a file, which begins at the given offset. Calls `completed` for every block that the piece
/// completes.
pub fn hash_blocks(block: &mut Sha256, offset: u64, piece: &[u8], mut completed: impl FnMut([u8; 32])) {
    let mut offset = offset;
    let mut rest = piece;
    while !rest.is_empty() {
        let block_bytes_left = BLOCK_BYTES - offset % BLOCK_BYTES;
        let take = rest.len().min(usize::try_from(block_bytes_left).unwrap_or(usize::MAX));
        let (head, tail) = rest.split_at(take);
        block.update(head);
        offset += take as u64;
        rest = tail;
        if offset.is_multiple_of(BLOCK_BYTES) {
            completed(block.finalize_reset().into());
        }
    }
}
