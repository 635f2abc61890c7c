//! Direct I/O: large writes and reads go between aligned memory and the disk, past the
//! page cache. Filling that cache takes several times the processor time of everything else that they need.
//! Owns: which part of a write is aligned, and the memory that it is copied to.
//! Invariant: a page of the file is written either directly or through the page cache, never both ways at once.

use std::fs::{File, OpenOptions};
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::fs::OFlags;

use crate::env::buffer::{BUFFER_BYTES, Buffer, PAGE_BYTES};

/// Smaller writes are faster through the page cache, where one sync writes several of them.
const WRITE_BYTES_MIN: usize = 256 << 10;

/// Smaller reads are faster through the page cache, which reads ahead.
pub const READ_BYTES_MIN: usize = 256 << 10;

/// A second handle of a file, for its large writes.
pub struct DirectFile {
    file: File,
    /// The file system opened the file, but cannot write to it directly.
    refused: AtomicBool,
}

impl DirectFile {
    /// Returns `None` if the file system has no direct writes.
    pub fn open(path: &Path) -> Option<Self> {
        let file = open(OpenOptions::new().write(true), path)?;
        Some(Self { file, refused: AtomicBool::new(false) })
    }

    /// Writes the whole pages of a write, and returns where they are. All other bytes are left to the caller.
    pub fn write_pages(&self, slices: &[IoSlice<'_>], offset: u64) -> io::Result<Range<usize>> {
        let bytes: usize = slices.iter().map(|slice| slice.len()).sum();
        if bytes < WRITE_BYTES_MIN || self.refused.load(Ordering::Relaxed) {
            return Ok(0..0);
        }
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
                    self.refused.store(true, Ordering::Relaxed);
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

/// `None`: the read is small, or it failed. The caller then reads through the page cache, and gets the error if there
/// still is one.
pub fn read(path: &Path, offset: u64, bytes: usize) -> Option<Buffer> {
    if bytes < READ_BYTES_MIN {
        return None;
    }
    let file = open(OpenOptions::new().read(true), path)?;
    let skip = (offset % PAGE_BYTES as u64) as usize;
    let mut pages = Buffer::new((skip + bytes).next_multiple_of(PAGE_BYTES));
    // The last page of the file may be incomplete.
    let read = file.read_at(&mut pages, offset - skip as u64).ok()?;
    (read >= skip + bytes).then(|| pages.part(skip..skip + bytes))
}

/// Copies the bytes of `slices` from `start` on, until `target` is full.
fn copy(slices: &[IoSlice<'_>], start: usize, mut target: &mut [u8]) {
    for piece in part(slices, start..start + target.len()) {
        let (now, later) = target.split_at_mut(piece.len());
        copy_for_disk(piece, now);
        target = later;
    }
}

/// Copies past the caches of the processor. Only the disk reads `target`, and has just done so: to fetch it into a cache
/// before it is overwritten makes the copy three times slower.
#[cfg(target_arch = "x86_64")]
#[expect(unsafe_code, reason = "the standard library has no safe non-temporal store")]
fn copy_for_disk(source: &[u8], target: &mut [u8]) {
    use std::arch::x86_64::{_mm_loadu_si128, _mm_sfence, _mm_stream_si128};

    let unaligned = target.as_ptr().align_offset(16).min(target.len());
    let (head, aligned) = target.split_at_mut(unaligned);
    head.copy_from_slice(&source[..unaligned]);
    let ((to, tail), (from, last)) = (aligned.as_chunks_mut::<16>(), source[unaligned..].as_chunks::<16>());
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
pub fn part<'a>(slices: &'a [IoSlice<'_>], range: Range<usize>) -> impl Iterator<Item = &'a [u8]> {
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

    use super::{BUFFER_BYTES, DirectFile, READ_BYTES_MIN, WRITE_BYTES_MIN, part, read};
    use crate::env::{FileSystem, OpenMode, RealDisk};

    fn pattern(bytes: usize, seed: usize) -> Vec<u8> {
        (0..bytes).map(|at| ((at + seed) * 31 + at / 251) as u8).collect()
    }

    #[test]
    fn writes_of_any_place_and_size_are_read_back() {
        let directory = tempfile::tempdir().expect("directory");
        let file = RealDisk.open(&directory.path().join("extent"), OpenMode::CreateNew).expect("file");
        let mut expected = Vec::new();
        // As in an extent: one frame after the other, some small, some in many pieces.
        let sizes =
            [4096, 100, WRITE_BYTES_MIN - 1, WRITE_BYTES_MIN, WRITE_BYTES_MIN + 1, 72, (4 << 20) + 320, 1 << 20];
        for (number, bytes) in sizes.into_iter().enumerate() {
            let frame = pattern(bytes, number);
            let slices: Vec<IoSlice<'_>> = frame.chunks(1000 + 70_000 * (number % 2)).map(IoSlice::new).collect();
            file.write_at(&slices, expected.len() as u64).expect("writes");
            expected.extend(frame);
            // The page cache has the bytes around the next frame, or what was there before.
            let mut found = vec![0; expected.len()];
            file.read_at(&mut found, 0).expect("reads");
            assert!(found == expected, "after frame {number} of {bytes} bytes");
        }
    }

    /// Otherwise the test above says nothing about direct writes.
    #[test]
    fn whole_pages_are_written_directly_where_the_file_system_can() {
        let directory = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).expect("directory");
        let path = directory.path().join("extent");
        std::fs::write(&path, []).expect("file");
        let Some(direct) = DirectFile::open(&path) else {
            println!("NOT TESTED: the file system has no direct writes");
            return;
        };
        let frame = pattern(WRITE_BYTES_MIN + 5000, 1);
        let written = direct.write_pages(&[IoSlice::new(&frame)], 100).expect("writes");
        assert_eq!(written, 3996..3996 + WRITE_BYTES_MIN);
        let small = direct.write_pages(&[IoSlice::new(&frame[..5000])], 4096).expect("writes");
        assert!(small.is_empty());
    }

    #[test]
    fn direct_reads_begin_and_end_anywhere() {
        let directory = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).expect("directory");
        let (path, whole) = (directory.path().join("extent"), pattern(2 * BUFFER_BYTES + 5000, 2));
        std::fs::write(&path, &whole).expect("file");
        if DirectFile::open(&path).is_none() {
            println!("NOT TESTED: the file system has no direct reads");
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
            let found: Vec<u8> = part(&slices, range.clone()).flatten().copied().collect();
            prop_assert_eq!(found, &whole[range]);
        }
    }
}
