//! A pool of reusable buffers for large reads and writes. In fresh memory of this size the kernel clears each page,
//! which takes about as long as the copy into it. The buffers lie in huge pages, which halves the cost of direct I/O.
//!
//! Invariant: at most `POOL_BUFFERS` unused buffers stay in memory, and no more than were once in use at the same time.

use std::ops::{Deref, DerefMut, Range};
use std::sync::LazyLock;

use parking_lot::Mutex;
use rustix::thread::sched_getcpu;

/// The size of pooled buffers; larger ones are allocated each time. It fits a third of a 4 MiB chunk, which is a shard
/// on five or six disks, plus one block: for its checksums and page alignment, or for the beginning of an encrypted
/// segment.
pub const BUFFER_BYTES: usize = 23 << 16;

/// The number of pooled buffers. Their 95 MiB are enough for the readers of a node, and for the parity of several
/// uploads.
const POOL_BUFFERS: usize = 66;

/// The alignment that direct I/O needs for its memory.
pub const PAGE_BYTES: usize = 4096;

const HUGE_PAGE_BYTES: usize = 2 << 20;

struct FreeBuffer {
    memory: &'static mut [u8],
    /// The core that returned the buffer, and probably still has it in its cache.
    core: Option<usize>,
}

/// The free buffers. The kernel backs only those with memory that were used, and the most recently returned one is
/// reused first.
static UNUSED: LazyLock<Mutex<Vec<FreeBuffer>>> = LazyLock::new(|| {
    let memory = vec![0; POOL_BUFFERS * BUFFER_BYTES + HUGE_PAGE_BYTES].leak();
    let start = memory.as_ptr().align_offset(HUGE_PAGE_BYTES);
    let memory = &mut memory[start..start + POOL_BUFFERS * BUFFER_BYTES];
    ask_for_huge_pages(memory);
    Mutex::new(memory.chunks_mut(BUFFER_BYTES).rev().map(|memory| FreeBuffer { memory, core: None }).collect())
});

/// Takes a free buffer, preferably one that this core used last. Decrypting into a buffer that is in the cache of
/// another core takes almost twice as long.
fn take(unused: &mut Vec<FreeBuffer>, core: usize) -> Option<&'static mut [u8]> {
    let own = unused.iter().rposition(|buffer| buffer.core == Some(core));
    Some(unused.remove(own.or(unused.len().checked_sub(1))?).memory)
}

/// Asks the kernel to back `memory` with huge pages. A kernel without them refuses, and uses small pages.
#[expect(unsafe_code, reason = "no crate has a safe `madvise` for memory of the heap")]
fn ask_for_huge_pages(memory: &mut [u8]) {
    // SAFETY: the range is that of the slice, and this advice changes neither its contents nor the access to it.
    unsafe { libc::madvise(memory.as_mut_ptr().cast(), memory.len(), libc::MADV_HUGEPAGE) };
}

/// Returns the memory of the pool to the system, unless any of its buffers is in use. Releasing only some of them would
/// break up their huge pages.
#[expect(unsafe_code, reason = "no crate has a safe `madvise` for memory of the heap")]
pub fn release_buffers() {
    let mut unused = UNUSED.lock();
    if unused.len() < POOL_BUFFERS {
        return;
    }
    let Some(start) = unused.iter_mut().map(|buffer| buffer.memory.as_mut_ptr()).min() else { return };
    // SAFETY: the buffers lie side by side from `start` on, and the lock gives exclusive access to all of them. They read
    // as zeros afterwards.
    unsafe { libc::madvise(start.cast(), POOL_BUFFERS * BUFFER_BYTES, libc::MADV_DONTNEED) };
}

/// A page-aligned buffer. It contains bytes of an earlier use until it is filled.
pub struct Buffer {
    memory: Memory,
    range: Range<usize>,
}

enum Memory {
    Pooled(&'static mut [u8]),
    Allocated(Vec<u8>),
}

impl Buffer {
    pub fn new(bytes: usize) -> Self {
        // Smaller buffers are cheap to allocate, and would waste a large one from the pool.
        if (256 << 10..=BUFFER_BYTES).contains(&bytes)
            && let Some(memory) = take(&mut UNUSED.lock(), sched_getcpu())
        {
            return Self { memory: Memory::Pooled(memory), range: 0..bytes };
        }
        let memory = vec![0; bytes + PAGE_BYTES];
        let start = memory.as_ptr().align_offset(PAGE_BYTES);
        Self { memory: Memory::Allocated(memory), range: start..start + bytes }
    }

    /// Narrows the buffer to `range`.
    pub(crate) fn into_range(mut self, range: Range<usize>) -> Self {
        assert!(range.end <= self.len(), "the part is within the buffer");
        self.range = self.range.start + range.start..self.range.start + range.end;
        self
    }
}

impl Deref for Buffer {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match &self.memory {
            Memory::Pooled(memory) => &memory[self.range.clone()],
            Memory::Allocated(memory) => &memory[self.range.clone()],
        }
    }
}

impl DerefMut for Buffer {
    fn deref_mut(&mut self) -> &mut [u8] {
        match &mut self.memory {
            Memory::Pooled(memory) => &mut memory[self.range.clone()],
            Memory::Allocated(memory) => &mut memory[self.range.clone()],
        }
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        if let Memory::Pooled(memory) = &mut self.memory {
            UNUSED.lock().push(FreeBuffer { memory: std::mem::take(memory), core: Some(sched_getcpu()) });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{BUFFER_BYTES, Buffer, FreeBuffer, PAGE_BYTES, POOL_BUFFERS, take};

    #[test]
    fn a_core_gets_its_own_buffers_first_and_new_ones_last() {
        let cores = [None, Some(0), Some(1), Some(0), Some(1)];
        let mut unused =
            (0..).zip(cores).map(|(number, core)| FreeBuffer { memory: vec![number].leak(), core }).collect();
        let taken = [(); 6].map(|()| take(&mut unused, 0).map(|memory| memory[0]));
        assert_eq!(taken, [Some(3), Some(1), Some(4), Some(2), Some(0), None]);
    }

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

    #[test]
    fn more_buffers_than_are_kept_share_no_byte() {
        let mut buffers: Vec<Buffer> = (0..POOL_BUFFERS + 2).map(|_| Buffer::new(BUFFER_BYTES)).collect();
        buffers.iter_mut().zip(0..).for_each(|(buffer, number)| buffer.fill(number));
        assert!(buffers.iter().zip(0..).all(|(buffer, number)| [buffer[0], buffer[BUFFER_BYTES - 1]] == [number; 2]));
    }
}
