//! Non-blocking reads from the page cache, which an async thread may do itself. The thread that sends the bytes then
//! finds them in its processor's cache, and no other thread has to wake up.
//!
//! Invariant: nothing here waits for the disk, so a hung disk blocks no async thread.

use std::fs::File;
use std::io::{self, IoSliceMut};
use std::os::fd::AsRawFd;

use rustix::fs::OFlags;
use rustix::io::ReadWriteFlags;

/// The system call number of `cachestat` on all architectures but MIPS and Alpha.
const CACHESTAT: libc::c_long = 451;

/// Sets `O_NOATIME`, and returns whether `read` may be used on this file. Updating the access time may wait for the
/// file system's journal.
pub fn prepare(file: &File) -> bool {
    rustix::fs::fcntl_setfl(file, OFlags::NOATIME).is_ok()
}

/// Fills all buffers from `offset` on, or returns `false`.
pub fn read(file: &File, buffers: &mut [IoSliceMut<'_>], offset: u64) -> bool {
    let bytes: usize = buffers.iter().map(|buffer| buffer.len()).sum();
    // Since Linux 6.12, a `NOWAIT` read still requests missing pages from the disk, and waits if its queue is full.
    // Kernels without `cachestat` are older than that.
    let may_read =
        is_cached(file, offset, bytes as u64).unwrap_or_else(|error| error.raw_os_error() == Some(libc::ENOSYS));
    may_read && rustix::io::preadv2(file, buffers, offset, ReadWriteFlags::NOWAIT) == Ok(bytes)
}

#[expect(unsafe_code, reason = "no crate has a safe `cachestat`")]
fn is_cached(file: &File, offset: u64, bytes: u64) -> io::Result<bool> {
    let range = [offset, bytes];
    let mut counts = [0_u64; 5];
    // SAFETY: the kernel reads two u64 from `range` and writes five to `counts`, and keeps neither (cachestat(2)).
    if unsafe { libc::syscall(CACHESTAT, file.as_raw_fd(), range.as_ptr(), counts.as_mut_ptr(), 0) } != 0 {
        return Err(io::Error::last_os_error());
    }
    let page = rustix::param::page_size() as u64;
    Ok(counts[0] == (offset + bytes).div_ceil(page) - offset / page)
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::io::IoSliceMut;

    use rustix::fs::Advice;

    use super::{is_cached, prepare, read};
    use crate::env::{FileSystem, OpenMode, RealDisk};

    #[test]
    fn nothing_is_read_beyond_what_was_prefetched() {
        const BLOCK: usize = 64 << 10;
        let directory = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).expect("directory");
        let path = directory.path().join("extent");
        std::fs::write(&path, vec![7; 8 * BLOCK]).expect("file");
        let file = File::open(&path).expect("opens");
        file.sync_data().expect("syncs");
        rustix::fs::fadvise(&file, 0, None, Advice::DontNeed).expect("forgets");
        let has_third_block = || is_cached(&file, 2 * BLOCK as u64, 1);
        if has_third_block().unwrap_or(true) {
            onggi_not_tested::not_tested!("the file system does not forget, or does not say what is cached");
            return;
        }
        let extent = RealDisk.open(&path, OpenMode::Read).expect("opens");
        for offset in [0, BLOCK as u64] {
            extent.prefetch(offset, BLOCK);
            extent.read_at(&mut vec![0; BLOCK], offset).expect("reads");
        }
        assert!(!has_third_block().expect("counts"));
    }

    #[test]
    fn only_cached_bytes_are_read_and_the_disk_is_not_touched() {
        let directory = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).expect("directory");
        let path = directory.path().join("extent");
        let whole = (0..300_000).map(|at| (at / 7) as u8).collect::<Vec<u8>>();
        std::fs::write(&path, &whole).expect("file");
        let file = File::open(&path).expect("opens");
        let cached = |start: usize, end: usize| {
            let mut found = vec![0; end - start];
            let mut buffers: Vec<IoSliceMut<'_>> = found.chunks_mut(65_540).map(IoSliceMut::new).collect();
            read(&file, &mut buffers, start as u64).then(|| found == whole[start..end])
        };
        if !prepare(&file) || !is_cached(&file, 0, 1).unwrap_or(false) || cached(0, 1).is_none() {
            onggi_not_tested::not_tested!("the file system does not say what is cached");
            return;
        }
        for (start, end) in [(0, 4096), (4095, 4097), (5000, whole.len())] {
            assert_eq!(cached(start, end), Some(true), "{start}..{end}");
        }
        assert_eq!(cached(5000, whole.len() + 1), None, "beyond the end");
        file.sync_data().expect("syncs");
        rustix::fs::fadvise(&file, 0, None, Advice::DontNeed).expect("forgets");
        assert_eq!(cached(0, 4096), None);
        assert!(!is_cached(&file, 0, 4096).expect("counts"), "the page is being read");
    }
}
