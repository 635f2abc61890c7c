//! Buffers for large reads and writes, which are used again. In new memory of this size the kernel clears each page,
//! which takes about as long as the copy into it.
//! Invariant: at most `KEPT_MAX` buffers are kept while nobody uses them.

use std::ops::{Deref, DerefMut};

use parking_lot::Mutex;

/// Size of the buffers that are kept; others are allocated each time. A piece of 1 MiB fits with its checksums and the
/// rest of its first and last pages, or with the beginning of an encrypted segment.
pub const BUFFER_BYTES: usize = (1 << 20) + (64 << 10);

/// As many as the readers of a node use at the same time.
const KEPT_MAX: usize = 32;

/// Direct writes need memory that begins at a page.
pub const PAGE_BYTES: usize = 4096;

static KEPT: Mutex<Vec<Vec<u8>>> = Mutex::new(Vec::new());

/// Contains bytes of an earlier use until it is filled.
pub struct Buffer {
    memory: Vec<u8>,
    start: usize,
    bytes: usize,
}

impl Buffer {
    pub fn new(bytes: usize) -> Self {
        let kept = if is_kept(bytes) { KEPT.lock().pop() } else { None };
        let capacity = if is_kept(bytes) { BUFFER_BYTES } else { bytes };
        let memory = kept.unwrap_or_else(|| vec![0; capacity + PAGE_BYTES]);
        let start = memory.as_ptr().align_offset(PAGE_BYTES);
        Self { memory, start, bytes }
    }
}

/// Smaller buffers are cheap to allocate, and would take the place of a large one.
fn is_kept(bytes: usize) -> bool {
    (256 << 10..=BUFFER_BYTES).contains(&bytes)
}

impl Deref for Buffer {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.memory[self.start..self.start + self.bytes]
    }
}

impl DerefMut for Buffer {
    fn deref_mut(&mut self) -> &mut [u8] {
        &mut self.memory[self.start..self.start + self.bytes]
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        let mut kept = KEPT.lock();
        if is_kept(self.bytes) && kept.len() < KEPT_MAX {
            kept.push(std::mem::take(&mut self.memory));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{BUFFER_BYTES, Buffer, PAGE_BYTES};

    #[test]
    fn every_buffer_begins_at_a_page_and_has_its_size() {
        for bytes in [1, PAGE_BYTES, BUFFER_BYTES / 4, BUFFER_BYTES - 1, BUFFER_BYTES, 3 * BUFFER_BYTES] {
            for _ in 0..3 {
                let mut buffer = Buffer::new(bytes);
                assert_eq!((buffer.len(), buffer.as_ptr().align_offset(PAGE_BYTES)), (bytes, 0));
                buffer.fill(1);
            }
        }
    }
}
