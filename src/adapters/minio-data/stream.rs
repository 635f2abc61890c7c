//! Streams that are produced block by block, so that stages of decoding can be chained.

use std::io::{self, Cursor, Read};

use anyhow::{Result, ensure};

pub type Stream = Box<dyn Read + Send>;

struct Blocks<F> {
    next: F,
    block: Cursor<Vec<u8>>,
}

/// Creates a stream from the blocks that `next` returns. `next` must return `None` at the end, and from then on.
pub fn blocks(next: impl FnMut() -> Result<Option<Vec<u8>>> + Send + 'static) -> Stream {
    Box::new(Blocks { next, block: Cursor::default() })
}

impl<F: FnMut() -> Result<Option<Vec<u8>>>> Read for Blocks<F> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.block.position() >= self.block.get_ref().len() as u64 {
            match (self.next)().map_err(|error| io::Error::other(format!("{error:#}")))? {
                Some(block) => self.block = Cursor::new(block),
                None => return Ok(0),
            }
        }
        self.block.read(into)
    }
}

/// Reads exactly `bytes`, which the caller has limited.
pub fn exactly(stream: &mut Stream, bytes: usize) -> Result<Vec<u8>> {
    let mut read = Vec::with_capacity(bytes);
    stream.take(bytes as u64).read_to_end(&mut read)?;
    ensure!(read.len() == bytes, "its data ends too early");
    Ok(read)
}

/// Reads a header. Returns `None` if the stream ends before it.
pub fn header<const BYTES: usize>(stream: &mut Stream) -> Result<Option<[u8; BYTES]>> {
    let mut header = [0; BYTES];
    if stream.read(&mut header[..1])? == 0 {
        return Ok(None);
    }
    stream.read_exact(&mut header[1..])?;
    Ok(Some(header))
}
