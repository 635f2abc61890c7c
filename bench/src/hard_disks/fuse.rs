//! A FUSE file system whose root is one file: just what a loop device needs.
//! Owns: the messages of `<linux/fuse.h>`, protocol 7.28. A FUSE library would take longer to compile than `bench`.
//! Does not own: mounting (`device`), how long a request takes (`timing`).

use std::fs::File;
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::FileExt;
use std::thread::sleep;
use std::time::Instant;

use super::timing::Access;

const FORGET: u32 = 2;
const GETATTR: u32 = 3;
const OPEN: u32 = 14;
const READ: u32 = 15;
const WRITE: u32 = 16;
const RELEASE: u32 = 18;
const FSYNC: u32 = 20;
const INIT: u32 = 26;
const INTERRUPT: u32 = 36;
const BATCH_FORGET: u32 = 42;

const EIO: i32 = 5;
const ENODEV: i32 = 19;
const ENOSYS: i32 = 38;

const REQUEST_HEADER_BYTES: usize = 40;
const REPLY_HEADER_BYTES: usize = 16;
/// The data of a write follows the header and `fuse_write_in`.
const WRITE_DATA_AT: usize = REQUEST_HEADER_BYTES + 40;
const TRANSFER_BYTES_MAX: u32 = 1 << 20;
/// `FUSE_BIG_WRITES`, `FUSE_ASYNC_DIO` and `FUSE_MAX_PAGES`.
const FEATURES: u32 = (1 << 5) | (1 << 15) | (1 << 22);
/// No page cache between the loop device and the model.
const FOPEN_DIRECT_IO: u32 = 1;
pub const FILE_MODE: u32 = 0o100_600;

/// Serves `image` on `/dev/fuse`, in the kernel's order, until it is unmounted. `admit` gets each access, and the time
/// when the last one was answered. It returns when to answer, so that copying the bytes is part of the wait.
pub fn serve(mut kernel: &File, image: &File, mut admit: impl FnMut(Access, Instant) -> Instant) -> io::Result<()> {
    let mut request = vec![0; WRITE_DATA_AT + TRANSFER_BYTES_MAX as usize];
    let mut reply = Vec::new();
    let mut answered = Instant::now();
    loop {
        let length = match kernel.read(&mut request) {
            Ok(length) => length,
            Err(error) if error.raw_os_error() == Some(ENODEV) => return Ok(()),
            Err(error) if is_interruption(&error) => continue,
            Err(error) => return Err(error),
        };
        let mut due: Option<Instant> = None;
        if !build_reply(&request[..length], image, &mut |access| due = Some(admit(access, answered)), &mut reply)? {
            continue;
        }
        if let Some(due) = due {
            sleep(due.saturating_duration_since(Instant::now()));
        }
        kernel.write_all(&reply).or_else(|error| if is_interruption(&error) { Ok(()) } else { Err(error) })?;
        if due.is_some() {
            answered = Instant::now();
        }
    }
}

/// `ENOENT` says that the kernel has withdrawn the request.
fn is_interruption(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::Interrupted | ErrorKind::NotFound)
}

/// Puts the reply to a request in `reply`. Returns `false` if the request gets none.
fn build_reply(request: &[u8], image: &File, admit: &mut dyn FnMut(Access), reply: &mut Vec<u8>) -> io::Result<bool> {
    let opcode = u32::from_ne_bytes(field(request, 4)?);
    let id = field::<8>(request, 8)?;
    if matches!(opcode, FORGET | BATCH_FORGET | INTERRUPT) {
        return Ok(false);
    }
    reply.resize(REPLY_HEADER_BYTES, 0);
    let errno = match perform(opcode, request, image, admit, reply) {
        Ok(()) => 0,
        Err(error) => {
            reply.truncate(REPLY_HEADER_BYTES);
            error.raw_os_error().unwrap_or(EIO)
        }
    };
    let length = reply.len() as u32;
    reply[..4].copy_from_slice(&length.to_ne_bytes());
    reply[4..8].copy_from_slice(&(-errno).to_ne_bytes());
    reply[8..16].copy_from_slice(&id);
    Ok(true)
}

/// Appends the body of the reply.
fn perform(
    opcode: u32,
    request: &[u8],
    image: &File,
    admit: &mut dyn FnMut(Access),
    reply: &mut Vec<u8>,
) -> io::Result<()> {
    match opcode {
        INIT => {
            // `fuse_init_out`: version, read-ahead, features, default queue limits, largest write, time granularity.
            reply.extend([7, 28, 0, FEATURES, 0, TRANSFER_BYTES_MAX, 1].map(u32::to_ne_bytes).as_flattened());
            reply.extend(((TRANSFER_BYTES_MAX / 4096) as u16).to_ne_bytes());
            reply.extend([0; 34]);
        }
        GETATTR => {
            // `fuse_attr_out`: validity, inode, size, blocks and times; nanoseconds, mode, links, owner and the rest.
            reply.extend([0, 0, 1, image.metadata()?.len(), 0, 0, 0, 0].map(u64::to_ne_bytes).as_flattened());
            reply.extend([0, 0, 0, FILE_MODE, 1, 0, 0, 0, 0, 0].map(u32::to_ne_bytes).as_flattened());
        }
        OPEN => reply.extend([0, 0, FOPEN_DIRECT_IO, 0].map(u32::to_ne_bytes).as_flattened()),
        READ => {
            let (offset, bytes) = range(request)?;
            admit(Access::Read { offset, bytes: bytes.into() });
            // Without optimisation, `resize` is slower than the disk.
            *reply = vec![0; REPLY_HEADER_BYTES + bytes as usize];
            let read = image.read_at(&mut reply[REPLY_HEADER_BYTES..], offset)?;
            reply.truncate(REPLY_HEADER_BYTES + read);
        }
        WRITE => {
            let (offset, bytes) = range(request)?;
            admit(Access::Write { offset, bytes: bytes.into() });
            image.write_all_at(request.get(WRITE_DATA_AT..).ok_or(ErrorKind::InvalidData)?, offset)?;
            reply.extend([bytes, 0].map(u32::to_ne_bytes).as_flattened());
        }
        FSYNC => admit(Access::Flush),
        RELEASE => {}
        _ => return Err(io::Error::from_raw_os_error(ENOSYS)),
    }
    Ok(())
}

/// The offset and length in `fuse_read_in` and `fuse_write_in`.
fn range(request: &[u8]) -> io::Result<(u64, u32)> {
    let offset = u64::from_ne_bytes(field(request, REQUEST_HEADER_BYTES + 8)?);
    Ok((offset, u32::from_ne_bytes(field(request, REQUEST_HEADER_BYTES + 16)?)))
}

fn field<const BYTES: usize>(request: &[u8], offset: usize) -> io::Result<[u8; BYTES]> {
    request.get(offset..).and_then(<[u8]>::first_chunk).copied().ok_or_else(|| ErrorKind::InvalidData.into())
}

#[cfg(test)]
mod tests {
    use super::{ENOSYS, FORGET, FSYNC, READ, WRITE, WRITE_DATA_AT, build_reply};

    #[test]
    fn requests_reach_the_model_and_the_image() {
        let image = tempfile::tempfile().unwrap();
        let mut accesses = Vec::new();
        let mut reply = Vec::new();
        // Returns the error number and the body of the reply.
        let mut send = |opcode: u32, offset: u64, bytes: u32, data: &[u8]| {
            let mut request = vec![0; WRITE_DATA_AT];
            request[4..8].copy_from_slice(&opcode.to_ne_bytes());
            request[48..56].copy_from_slice(&offset.to_ne_bytes());
            request[56..60].copy_from_slice(&bytes.to_ne_bytes());
            request.extend(data);
            let is_answered = build_reply(&request, &image, &mut |access| accesses.push(access), &mut reply).unwrap();
            is_answered.then(|| (-i32::from_ne_bytes(reply[4..8].try_into().unwrap()), reply[16..].to_vec()))
        };
        assert_eq!(send(WRITE, 10, 3, b"abc"), Some((0, [3_u32, 0].map(u32::to_ne_bytes).concat())));
        assert_eq!(send(READ, 11, 2, b""), Some((0, b"bc".to_vec())));
        assert_eq!(send(FSYNC, 0, 0, b""), Some((0, Vec::new())));
        assert_eq!(send(u32::MAX, 0, 0, b""), Some((ENOSYS, Vec::new())));
        assert_eq!(send(FORGET, 0, 0, b""), None);
        assert_eq!(format!("{accesses:?}"), "[Write { offset: 10, bytes: 3 }, Read { offset: 11, bytes: 2 }, Flush]");
    }
}
