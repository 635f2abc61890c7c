//! Streams that are produced block by block.

use std::io::{self, Cursor, Read};

use anyhow::Result;

use crate::error::ReadError;

/// A stream of bytes. `ReadError::from` tells what its errors mean.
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
            match (self.next)().map_err(ReadError::from)? {
                Some(block) => self.block = Cursor::new(block),
                None => return Ok(0),
            }
        }
        self.block.read(into)
    }
}
