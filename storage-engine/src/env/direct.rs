//! Direct I/O: large writes and reads go between aligned memory and the disk, bypassing the page cache. Filling that
//! cache takes several times the processor time of everything else that they need. This module finds the aligned part
//! of a write, and copies it to aligned memory.
//!
//! Invariant: the file has the same bytes and size as if everything had gone through the page cache.

use std::fs::{File, OpenOptions};
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

use parking_lot::Mutex;
use rustix::fs::OFlags;

use crate::env::buffer::{BUFFER_BYTES, Buffer, PAGE_BYTES};

/// Smaller writes are faster through the page cache, where one sync writes several of them.
const WRITE_BYTES_MIN: usize = 256 << 10;

/// Smaller reads are faster through the page cache, which reads ahead.
pub const READ_BYTES_MIN: usize = 256 << 10;

/// A second handle of a file, for its large writes.
pub struct DirectFile {
    file: File,
    /// Locked during a write.
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Direct writes are off: the file system opened the file but refused them, or the caller turned them off.
    is_disabled: bool,
    /// From `written` to `allocated`, the file has only zeros.
    written: u64,
    allocated: u64,
    /// The incomplete page before `written`, if it was written directly. The next write begins with it, so that the kernel
    /// need not read it from the disk.
    last_page: Vec<u8>,
}

impl DirectFile {
    /// Returns `None` if the file system has no direct writes. The file must be empty.
    pub fn open(path: &Path) -> Option<Self> {
        let file = open(OpenOptions::new().write(true), path)?;
        Some(Self { file, state: Mutex::default() })
    }

    /// Sends all further writes through the page cache.
    pub fn turn_off(&self) {
        self.state.lock().is_disabled = true;
    }

    /// Records that the file was extended with zeros, or truncated.
    pub fn record_resize(&self, bytes: u64) {
        let mut state = self.state.lock();
        state.allocated = bytes;
        if bytes < state.written {
            state.last_page.clear();
        }
    }

    /// Writes as much as possible directly, and calls `buffered` for the rest. In preallocated space, the last page is
    /// padded with zeros. Leaving that page to the page cache would cost a small write between any two large ones, and
    /// fragment the file.
    pub fn write(
        &self,
        slices: &[IoSlice<'_>],
        offset: u64,
        mut buffered: impl FnMut(Vec<IoSlice<'_>>, u64) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut state = self.state.lock();
        let last_page = std::mem::take(&mut state.last_page);
        let before = if offset == state.written { &last_page[..] } else { &[] };
        let mut slices = [&[IoSlice::new(before)], slices].concat();
        let offset = offset - before.len() as u64;
        let bytes: usize = slices.iter().map(|slice| slice.len()).sum();
        let end = offset + bytes as u64;
        let page_end = end.next_multiple_of(PAGE_BYTES as u64);
        let zeros = if end >= state.written && page_end <= state.allocated { (page_end - end) as usize } else { 0 };
        slices.push(IoSlice::new(&[0; PAGE_BYTES][..zeros]));
        state.written = state.written.max(end);

        let is_direct = bytes >= WRITE_BYTES_MIN && !state.is_disabled;
        let pages = if is_direct { self.write_pages(&slices, offset, &mut state.is_disabled)? } else { 0..0 };
        if pages.end > bytes {
            slices_in_range(&slices, pages.end - PAGE_BYTES..bytes)
                .for_each(|piece| state.last_page.extend_from_slice(piece));
        }
        for rest in [0..pages.start, pages.end..bytes].into_iter().filter(|rest| !rest.is_empty()) {
            let start = rest.start as u64;
            buffered(slices_in_range(&slices, rest).map(IoSlice::new).collect(), offset + start)?;
        }
        Ok(())
    }

    /// Writes the whole pages within `slices` directly, and returns their byte range within the slices.
    fn write_pages(&self, slices: &[IoSlice<'_>], offset: u64, is_disabled: &mut bool) -> io::Result<Range<usize>> {
        let bytes: usize = slices.iter().map(|slice| slice.len()).sum();
        let start = (offset.next_multiple_of(PAGE_BYTES as u64) - offset) as usize;
        let pages = start..start + (bytes - start) / PAGE_BYTES * PAGE_BYTES;
        let mut buffer = Buffer::new(BUFFER_BYTES);
        let mut at = pages.start;
        while at < pages.end {
            let piece = at..pages.end.min(at + BUFFER_BYTES);
            let memory = &mut buffer[..piece.len()];
            copy(slices, piece.start, memory);
            match self.file.write_all_at(memory, offset + at as u64) {
                Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
                    *is_disabled = true;
                    break;
                }
                written => written?,
            }
            at = piece.end;
        }
        Ok(pages.start..at)
    }
}

fn open(options: &mut OpenOptions, path: &Path) -> Option<File> {
    options.custom_flags(OFlags::DIRECT.bits().cast_signed()).open(path).ok()
}

/// Reads with direct I/O. Returns `None` if the read is small or has failed. The caller then reads through the page
/// cache, and gets the error if there still is one.
pub fn read(path: &Path, offset: u64, bytes: usize) -> Option<Buffer> {
    if bytes < READ_BYTES_MIN {
        return None;
    }
    let file = open(OpenOptions::new().read(true), path)?;
    let skip = (offset % PAGE_BYTES as u64) as usize;
    let mut pages = Buffer::new((skip + bytes).next_multiple_of(PAGE_BYTES));
    // The last page of the file may be incomplete.
    let read = file.read_at(&mut pages, offset - skip as u64).ok()?;
    (read >= skip + bytes).then(|| pages.into_range(skip..skip + bytes))
}

/// Copies the bytes of `slices` from `start` on, until `target` is full.
fn copy(slices: &[IoSlice<'_>], start: usize, mut target: &mut [u8]) {
    for piece in slices_in_range(slices, start..start + target.len()) {
        let (head, rest) = target.split_at_mut(piece.len());
        copy_for_disk(piece, head);
        target = rest;
    }
}

/// Copies with non-temporal stores, which bypass the processor's caches. Only the disk reads `target`, and has just
/// done so: fetching it into a cache before it is overwritten makes the copy three times slower.
#[cfg(target_arch = "x86_64")]
#[expect(unsafe_code, reason = "the standard library has no safe non-temporal store")]
fn copy_for_disk(source: &[u8], target: &mut [u8]) {
    use std::arch::x86_64::{_mm_loadu_si128, _mm_sfence, _mm_stream_si128};

    let unaligned = target.as_ptr().align_offset(16).min(target.len());
    let (head, aligned) = target.split_at_mut(unaligned);
    head.copy_from_slice(&source[..unaligned]);
    let (to, tail) = aligned.as_chunks_mut::<16>();
    let (from, last) = source[unaligned..].as_chunks::<16>();
    tail.copy_from_slice(last);
    // SAFETY: each load and store covers one array of 16 bytes, and those of `to` are aligned to their size. Every
    // x86-64 processor has these instructions. The fence ends the stores before anything else can touch `target`.
    unsafe {
        for (to, from) in to.iter_mut().zip(from) {
            _mm_stream_si128(to.as_mut_ptr().cast(), _mm_loadu_si128(from.as_ptr().cast()));
        }
        _mm_sfence();
    }
}

#[cfg(not(target_arch = "x86_64"))]
fn copy_for_disk(source: &[u8], target: &mut [u8]) {
    target.copy_from_slice(source);
}

/// Returns the pieces of `slices` that contain the bytes of `range`.
fn slices_in_range<'a>(slices: &'a [IoSlice<'_>], range: Range<usize>) -> impl Iterator<Item = &'a [u8]> {
    let mut end = 0;
    slices.iter().filter_map(move |slice| {
        let start = end;
        end += slice.len();
        let wanted = range.start.max(start)..range.end.min(end);
        (!wanted.is_empty()).then(|| &slice[wanted.start - start..wanted.end - start])
    })
}

#[cfg(test)]
mod tests {
    use std::io::IoSlice;
    use std::path::Path;

    use proptest::prelude::*;

    use super::{BUFFER_BYTES, DirectFile, PAGE_BYTES, READ_BYTES_MIN, WRITE_BYTES_MIN, read, slices_in_range};
    use crate::env::{FileSystem, OpenMode, RealDisk};

    fn pattern(bytes: usize, seed: usize) -> Vec<u8> {
        (0..bytes).map(|at| ((at + seed) * 31 + at / 251) as u8).collect()
    }

    enum Step {
        /// Writes this many bytes after the last write.
        Append(usize),
        /// Writes at a position that is the given number of bytes before the end of the last write.
        Overwrite(usize, usize),
        Skip(usize),
        /// Allocates this many bytes beyond the end of the file.
        Allocate(usize),
        /// Truncates the file to this many bytes before the end of the last write.
        Cut(usize),
    }

    /// Compares the file with a vector after each step. Reading fills the page cache, in which a direct write must not
    /// leave stale bytes.
    fn check(steps: &[Step]) {
        let directory = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).expect("directory");
        let path = directory.path().join("extent");
        let file = RealDisk.open(&path, OpenMode::CreateNew).expect("file");
        let mut expected = Vec::new();
        let mut end = 0;
        for (number, step) in steps.iter().enumerate() {
            let mut write = |offset: usize, bytes: usize| {
                let frame = pattern(bytes, number);
                let slices: Vec<IoSlice<'_>> = frame.chunks(1000 + 70_000 * (number % 2)).map(IoSlice::new).collect();
                file.write_at(&slices, offset as u64).expect("writes");
                expected.resize(expected.len().max(offset + bytes), 0);
                expected[offset..offset + bytes].copy_from_slice(&frame);
                offset + bytes
            };
            match *step {
                Step::Append(bytes) => end = write(end, bytes),
                Step::Overwrite(back, bytes) => end = end.max(write(end - back, bytes)),
                Step::Skip(bytes) => end += bytes,
                Step::Allocate(bytes) => {
                    expected.resize(expected.len() + bytes, 0);
                    file.allocate(expected.len() as u64).expect("allocates");
                }
                Step::Cut(back) => {
                    expected.truncate(end - back);
                    file.truncate(expected.len() as u64).expect("cuts");
                }
            }
            assert!(std::fs::read(&path).expect("reads") == expected, "after step {number}");
        }
    }

    const LARGE: usize = WRITE_BYTES_MIN + 104;

    #[test]
    fn frames_of_any_size_are_read_back_whether_or_not_their_space_is_allocated() {
        let sizes = [4096, 100, WRITE_BYTES_MIN - 1, LARGE, LARGE, 72, LARGE, 9000, (4 << 20) + 320, 1 << 20, 8];
        for allocated in [0, 3 * LARGE, 8 << 20] {
            check(&[Step::Allocate(allocated)].into_iter().chain(sizes.map(Step::Append)).collect::<Vec<_>>());
        }
    }

    #[test]
    fn a_write_elsewhere_neither_gets_nor_loses_the_bytes_of_the_last_page() {
        use Step::{Allocate, Append, Cut, Overwrite, Skip};
        check(&[Allocate(8 * LARGE), Append(LARGE), Overwrite(50, 10), Append(LARGE)]);
        check(&[Allocate(8 * LARGE), Append(2 * LARGE), Overwrite(LARGE + 50, LARGE), Append(LARGE)]);
        check(&[Allocate(8 * LARGE), Append(LARGE), Skip(5), Append(LARGE)]);
        check(&[Allocate(8 * LARGE), Append(LARGE), Cut(50), Append(LARGE)]);
        check(&[Allocate(8 * LARGE), Append(LARGE), Cut(0), Append(LARGE)]);
    }

    /// Without this check, the tests above might not exercise direct writes at all.
    #[test]
    fn large_frames_in_allocated_space_leave_nothing_to_the_page_cache() {
        let directory = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).expect("directory");
        let path = directory.path().join("extent");
        std::fs::write(&path, []).expect("file");
        let Some(direct) = DirectFile::open(&path) else {
            onggi_not_tested::not_tested!("the file system has no direct writes");
            return;
        };
        direct.record_resize(4 * LARGE as u64);
        let mut end = 0;
        let buffered = [LARGE, LARGE, 5000, LARGE, LARGE].map(|bytes| {
            let mut found = Vec::new();
            let note = |slices: Vec<IoSlice<'_>>, offset: u64| {
                found.push((offset as usize % PAGE_BYTES, slices.iter().map(|slice| slice.len()).sum::<usize>()));
                Ok(())
            };
            direct.write(&[IoSlice::new(&pattern(bytes, 1))], end, note).expect("writes");
            end += bytes as u64;
            found
        });
        // The small frame begins at a page boundary, and the next frame shares its last page. The last frame ends
        // beyond the allocated space.
        assert_eq!(buffered, [vec![], vec![], vec![(0, 5208)], vec![(1112, 2984)], vec![(0, 1320)]]);
    }

    #[test]
    fn without_direct_writes_the_page_cache_gets_everything() {
        let file = tempfile::NamedTempFile::new_in(env!("CARGO_MANIFEST_DIR")).expect("file");
        let Some(direct) = DirectFile::open(file.path()) else { return };
        direct.record_resize(2 * LARGE as u64);
        direct.turn_off();
        let mut cached = 0;
        let count = |slices: Vec<IoSlice<'_>>, _| {
            cached += slices.iter().map(|slice| slice.len()).sum::<usize>();
            Ok(())
        };
        direct.write(&[IoSlice::new(&pattern(LARGE, 1))], 0, count).expect("writes");
        assert_eq!(cached, LARGE);
    }

    #[test]
    fn direct_reads_begin_and_end_anywhere() {
        let directory = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).expect("directory");
        let path = directory.path().join("extent");
        let whole = pattern(2 * BUFFER_BYTES + 5000, 2);
        std::fs::write(&path, &whole).expect("file");
        if DirectFile::open(&path).is_none() {
            onggi_not_tested::not_tested!("the file system has no direct reads");
            return;
        }
        let direct =
            |start: usize, end: usize| read(&path, start as u64, end - start).map(|found| *found == whole[start..end]);
        for start in [0, 1, 4096, 4100] {
            for end in [start + READ_BYTES_MIN, BUFFER_BYTES, start + BUFFER_BYTES + 1, whole.len()] {
                assert_eq!(direct(start, end), Some(true), "{start}..{end}");
            }
        }
        assert_eq!((direct(0, 5000), direct(0, whole.len() + 1)), (None, None), "small, and beyond the end");
    }

    #[test]
    fn a_file_that_cannot_be_opened_has_no_direct_writes() {
        assert!(DirectFile::open(Path::new("/nonexistent/extent")).is_none());
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 200, ..Default::default() })]
        #[test]
        fn a_part_has_the_bytes_of_its_range(
            pieces in prop::collection::vec(0_usize..20, 0..8),
            start in 0_usize..100,
            bytes in 0_usize..100,
        ) {
            let whole = pattern(pieces.iter().sum(), 0);
            let mut rest = whole.as_slice();
            let mut slices = Vec::new();
            for piece in pieces {
                let (now, later) = rest.split_at(piece);
                slices.push(IoSlice::new(now));
                rest = later;
            }
            let range = start.min(whole.len())..(start + bytes).min(whole.len());
            let found: Vec<u8> = slices_in_range(&slices, range.clone()).flatten().copied().collect();
            prop_assert_eq!(found, &whole[range]);
        }
    }
}
