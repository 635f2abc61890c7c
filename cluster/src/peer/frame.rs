//! The frames on a connection, which follow one after the other.
//! Owns: their encoding and their maximum size. Payloads are copied neither when writing nor when reading.
//!
//! ```text
//! frame    = length u32 of all that follows ‖ kind u8 ‖ call id u64 ‖ rest
//! rest     = hello record                      kind 0, call id 0, the first frame each way
//!          | method u16 ‖ payload              kind 1, request
//!          | payload                           kind 2, response
//!          | error kind u8 ‖ text              kind 3, failure; with call id 0 it is the connection that failed
//!          | nothing                           kind 4, goodbye: send nothing more here
//! ```

use std::io::{self, IoSlice};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use onggi_types::error::{Error, Result};
use onggi_types::format::{Decoder, Encoder};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufWriter};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout, timeout_at};

use crate::error::ErrorKind;
use crate::peer::{Method, Payload, payload_bytes};

/// The largest frame: the largest chunk that can be configured, 16 MiB, and its metadata.
pub const FRAME_BYTES_MAX: usize = 16 * 1024 * 1024 + 64 * 1024;

/// The largest frame that is accepted until the other side has identified itself.
pub const HELLO_BYTES_MAX: usize = 4096;

/// The longest text of a failure. Longer texts are truncated.
const TEXT_BYTES_MAX: usize = 2048;

const LENGTH_BYTES: usize = 4;

const READ_BYTES_MIN: usize = 16 * 1024;

const KIND_HELLO: u8 = 0;

const KIND_REQUEST: u8 = 1;

const KIND_RESPONSE: u8 = 2;

const KIND_FAILURE: u8 = 3;

const KIND_GOODBYE: u8 = 4;

#[derive(Debug, PartialEq)]
pub enum Frame {
    Hello(Bytes),
    Request { call: u64, method: Method, payload: Bytes },
    Response { call: u64, payload: Bytes },
    Failure { call: u64, kind: ErrorKind, text: String },
    Goodbye,
}

impl Frame {
    /// Decodes a frame. `bytes` does not include the length prefix.
    pub fn decode(bytes: &Bytes) -> Result<Self> {
        let mut decoder = Decoder::new(bytes);
        let kind = decoder.u8()?;
        let call = decoder.u64()?;
        let rest = |decoder: &Decoder<'_>| bytes.slice(bytes.len() - decoder.remaining()..);
        Ok(match kind {
            KIND_HELLO => Self::Hello(rest(&decoder)),
            KIND_REQUEST => {
                let method = Method(decoder.u16()?);
                Self::Request { call, method, payload: rest(&decoder) }
            }
            KIND_RESPONSE => Self::Response { call, payload: rest(&decoder) },
            KIND_FAILURE => {
                let kind = error_kind(decoder.u8()?);
                Self::Failure { call, kind, text: String::from_utf8_lossy(&rest(&decoder)).into_owned() }
            }
            KIND_GOODBYE => Self::Goodbye,
            other => return Err(Error::corrupt(format!("read frame: kind {other} is not known"))),
        })
    }
}

/// A frame to be written: its header, and its payload in pieces.
pub struct Outgoing {
    pub header: Bytes,
    pub payload: Payload,
}

impl Outgoing {
    pub fn hello(record: &Bytes) -> Self {
        Self::new(KIND_HELLO, 0, &[], vec![record.clone()])
    }

    pub fn request(call: u64, method: Method, payload: Payload) -> Self {
        Self::new(KIND_REQUEST, call, &method.0.to_be_bytes(), payload)
    }

    pub fn response(call: u64, payload: Payload) -> Self {
        Self::new(KIND_RESPONSE, call, &[], payload)
    }

    pub fn failure(call: u64, kind: ErrorKind, text: &str) -> Self {
        let text = Bytes::copy_from_slice(&text.as_bytes()[..text.len().min(TEXT_BYTES_MAX)]);
        Self::new(KIND_FAILURE, call, &[error_number(kind)], vec![text])
    }

    pub fn goodbye() -> Self {
        Self::new(KIND_GOODBYE, 0, &[], Vec::new())
    }

    pub fn is_too_large(&self) -> bool {
        self.bytes() > LENGTH_BYTES + FRAME_BYTES_MAX
    }

    pub fn bytes(&self) -> usize {
        self.header.len() + payload_bytes(&self.payload)
    }

    fn new(kind: u8, call: u64, fields: &[u8], payload: Payload) -> Self {
        let length = 1 + 8 + fields.len() + payload_bytes(&payload);
        let mut header = Encoder::with_capacity(LENGTH_BYTES + 1 + 8 + fields.len());
        // A length that does not fit into a u32 is refused before it is written (`is_too_large`).
        header.u32(u32::try_from(length).unwrap_or(u32::MAX)).u8(kind).u64(call).raw(fields);
        Self { header: header.finish(), payload }
    }
}

/// Reads frames from a connection.
pub struct FrameReader<R> {
    io: R,
    buffer: BytesMut,
    /// Maximum time for the rest of a frame once it has begun. Between frames the reader waits without a limit.
    stall_timeout: Duration,
    /// When the frame in the buffer began.
    frame_started_at: Option<Instant>,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    pub fn new(io: R, stall_timeout: Duration) -> Self {
        Self { io, buffer: BytesMut::new(), stall_timeout, frame_started_at: None }
    }

    /// Reads the next frame, or returns `None` at a clean end. Cancel-safe, because data that was read stays in the
    /// buffer.
    pub async fn next(&mut self, bytes_max: usize) -> io::Result<Option<Frame>> {
        loop {
            let missing = match self.buffer.first_chunk::<LENGTH_BYTES>() {
                None => LENGTH_BYTES - self.buffer.len(),
                Some(length) => {
                    let length = u32::from_be_bytes(*length) as usize;
                    if length > bytes_max {
                        return Err(invalid(format!("a frame has {length} bytes instead of at most {bytes_max}")));
                    }
                    if self.buffer.len() >= LENGTH_BYTES + length {
                        self.frame_started_at = None;
                        self.buffer.advance(LENGTH_BYTES);
                        let frame = self.buffer.split_to(length).freeze();
                        return Frame::decode(&frame).map(Some).map_err(|error| invalid(error.to_string()));
                    }
                    LENGTH_BYTES + length - self.buffer.len()
                }
            };
            // Reserving more than is missing would move a large frame that is almost complete, and would allocate a
            // buffer for each small frame.
            if self.buffer.capacity() - self.buffer.len() < missing {
                self.buffer.reserve(missing.max(READ_BYTES_MIN));
            }
            let in_frame = !self.buffer.is_empty();
            let read = self.io.read_buf(&mut self.buffer);
            let bytes = if in_frame {
                timeout_at(*self.frame_started_at.get_or_insert_with(Instant::now) + self.stall_timeout, read).await??
            } else {
                read.await?
            };
            if bytes == 0 {
                return if in_frame { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(None) };
            }
        }
    }
}

fn invalid(reason: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

/// Returns the wire number of an error kind. The meaning of a number never changes.
pub fn error_number(kind: ErrorKind) -> u8 {
    match kind {
        ErrorKind::NotFound => 1,
        ErrorKind::Conflict => 2,
        ErrorKind::NotLeader => 3,
        ErrorKind::Unavailable => 4,
        ErrorKind::Overloaded => 5,
        ErrorKind::OutcomeUnknown => 6,
        ErrorKind::Full => 7,
        ErrorKind::Corrupt => 8,
        ErrorKind::Internal => 9,
    }
}

/// Returns the error kind for a wire number. A number that this release does not know becomes `OutcomeUnknown`, the
/// most cautious kind.
pub fn error_kind(number: u8) -> ErrorKind {
    match number {
        1 => ErrorKind::NotFound,
        2 => ErrorKind::Conflict,
        3 => ErrorKind::NotLeader,
        4 => ErrorKind::Unavailable,
        5 => ErrorKind::Overloaded,
        7 => ErrorKind::Full,
        8 => ErrorKind::Corrupt,
        9 => ErrorKind::Internal,
        _ => ErrorKind::OutcomeUnknown,
    }
}

// Takes frames from a queue and writes them to a connection, many small ones in one packet. It flushes whenever the
// queue is empty, so nothing waits for a timer, and a burst shares its packets.

/// The size of four TLS records.
const BUFFER_BYTES: usize = 64 * 1024;

/// An element in the queue of a connection.
pub trait Queued {
    /// Returns the frame, or `None` if it no longer needs to be written.
    fn to_write(self) -> Option<Outgoing>;
}

pub struct FrameWriter<W> {
    io: BufWriter<W>,
    /// Maximum time for writing a frame. After it, the connection is broken.
    stall_timeout: Duration,
}

impl<W: AsyncWrite + Unpin> FrameWriter<W> {
    pub fn new(io: W, stall_timeout: Duration) -> Self {
        Self { io: BufWriter::with_capacity(BUFFER_BYTES, io), stall_timeout }
    }

    /// Writes one frame, and everything that is behind it in the queue.
    pub async fn drain<Q: Queued>(&mut self, first: Q, queue: &mut mpsc::Receiver<Q>) -> io::Result<()> {
        let mut next = Some(first);
        while let Some(queued) = next {
            if let Some(frame) = queued.to_write() {
                timeout(self.stall_timeout, self.write(&frame)).await??;
                // Tokio counts system calls, not bytes, so it would let many large frames delay a heartbeat's task.
                if frame.bytes() >= BUFFER_BYTES && !queue.is_empty() {
                    tokio::task::yield_now().await;
                }
            }
            next = queue.try_recv().ok();
        }
        timeout(self.stall_timeout, self.io.flush()).await?
    }

    pub async fn send(&mut self, frame: &Outgoing) -> io::Result<()> {
        timeout(self.stall_timeout, self.write(frame)).await??;
        timeout(self.stall_timeout, self.io.flush()).await?
    }

    /// Signals the end of the connection.
    pub async fn close(&mut self) -> io::Result<()> {
        timeout(self.stall_timeout, self.io.shutdown()).await?
    }

    /// Hands over all pieces at once, so that those of a large frame bypass the buffer, and share records and packets.
    async fn write(&mut self, frame: &Outgoing) -> io::Result<()> {
        let mut slices = Vec::with_capacity(1 + frame.payload.len());
        slices.push(IoSlice::new(&frame.header));
        slices.extend(frame.payload.iter().map(|piece| IoSlice::new(piece)));
        let mut rest = slices.as_mut_slice();
        while !rest.is_empty() {
            let written = self.io.write_vectored(rest).await?;
            if written == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            IoSlice::advance_slices(&mut rest, written);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::time::Duration;

    use bytes::Bytes;
    use futures::FutureExt;
    use tokio::io::AsyncWriteExt;

    use crate::error::ErrorKind;
    use crate::peer::Method;
    use crate::peer::frame::{FRAME_BYTES_MAX, Frame, FrameReader, FrameWriter, Outgoing, error_kind, error_number};

    fn bytes(frame: &Outgoing) -> Vec<u8> {
        [&frame.header[..], &frame.payload.concat()].concat()
    }

    async fn read(input: &[u8]) -> io::Result<Vec<Frame>> {
        let mut reader = FrameReader::new(input, Duration::from_secs(1));
        let mut frames = Vec::new();
        while let Some(frame) = reader.next(100).await? {
            frames.push(frame);
        }
        Ok(frames)
    }

    /// The first release writes these bytes, so they must be readable for ever.
    #[tokio::test]
    async fn bytes_of_version_1() {
        let payload = || vec![Bytes::from_static(b"pay"), Bytes::from_static(b"load")];
        let request = bytes(&Outgoing::request(258, Method::PROPOSE, payload()));
        assert_eq!(request, b"\0\0\0\x12\x01\0\0\0\0\0\0\x01\x02\0\x20payload");
        let response = bytes(&Outgoing::response(258, payload()));
        assert_eq!(response, b"\0\0\0\x10\x02\0\0\0\0\0\0\x01\x02payload");
        let failure = bytes(&Outgoing::failure(258, ErrorKind::Full, "full"));
        assert_eq!(failure, b"\0\0\0\x0e\x03\0\0\0\0\0\0\x01\x02\x07full");
        let hello = bytes(&Outgoing::hello(&Bytes::from_static(b"hello")));
        assert_eq!(hello, b"\0\0\0\x0e\0\0\0\0\0\0\0\0\0hello");
        assert_eq!(bytes(&Outgoing::goodbye()), b"\0\0\0\x09\x04\0\0\0\0\0\0\0\0");

        let all = [hello, request, response, failure].concat();
        let payload = Bytes::from_static(b"payload");
        let expected = [
            Frame::Hello(Bytes::from_static(b"hello")),
            Frame::Request { call: 258, method: Method::PROPOSE, payload: payload.clone() },
            Frame::Response { call: 258, payload },
            Frame::Failure { call: 258, kind: ErrorKind::Full, text: "full".to_owned() },
        ];
        assert_eq!(read(&all).await.expect("reads"), expected);
        for end in 1..all.len() {
            let whole_frames = read(&all[..end]).await.map(|frames| frames.len());
            assert!(whole_frames.is_err() || all[..end].len() > 17, "cut at {end}");
        }
    }

    #[tokio::test]
    async fn an_overlong_or_malformed_frame_is_refused_before_it_is_read() {
        assert!(read(b"\0\0\0\x65").await.is_err());
        assert!(read(b"\xff\xff\xff\xff").await.is_err());
        assert!(read(b"GET / HTTP/1.1\r\n\r\n").await.is_err());
        assert!(read(b"\0\0\0\x09\x05\0\0\0\0\0\0\0\0").await.is_err(), "an unknown kind");
        assert!(read(b"\0\0\0\x08\x01\0\0\0\0\0\0\0").await.is_err(), "too short for its kind");
        assert!(Outgoing::response(1, vec![Bytes::from(vec![0; FRAME_BYTES_MAX])]).is_too_large());
        assert!(!Outgoing::response(1, vec![Bytes::from(vec![0; FRAME_BYTES_MAX - 9])]).is_too_large());
    }

    #[tokio::test]
    async fn the_buffer_does_not_grow_for_the_end_of_a_large_frame() {
        let payload = Bytes::from(vec![7; 100_000]);
        let input = bytes(&Outgoing::response(1, vec![payload.clone()]));
        let (start, end) = input.split_at(input.len() - 10);
        let (mut near, far) = tokio::io::duplex(input.len());
        let mut reader = FrameReader::new(far, Duration::from_secs(60));
        near.write_all(start).await.expect("writes");
        assert!(reader.next(FRAME_BYTES_MAX).now_or_never().is_none());
        assert_eq!(reader.buffer.len(), start.len());
        assert_eq!(reader.buffer.capacity(), input.len());
        near.write_all(end).await.expect("writes");
        assert_eq!(reader.next(FRAME_BYTES_MAX).await.expect("reads"), Some(Frame::Response { call: 1, payload }));
    }

    #[tokio::test]
    async fn a_frame_in_pieces_survives_short_writes() {
        let large: Bytes = (0..=250_u8).cycle().take(200_000).collect();
        let pieces = vec![Bytes::new(), Bytes::from_static(b"small"), large.clone(), Bytes::new(), large, Bytes::new()];
        let payload = Bytes::from(pieces.concat());
        let frame = Outgoing::response(1, pieces);
        let (near, far) = tokio::io::duplex(1000);
        let mut writer = FrameWriter::new(near, Duration::from_secs(60));
        let mut reader = FrameReader::new(far, Duration::from_secs(60));
        let (sent, received) = tokio::join!(writer.send(&frame), reader.next(FRAME_BYTES_MAX));
        sent.expect("writes");
        assert_eq!(received.expect("reads"), Some(Frame::Response { call: 1, payload }));
    }

    #[test]
    fn every_kind_of_error_round_trips() {
        for number in 1..=9 {
            assert_eq!(error_number(error_kind(number)), number);
        }
        assert_eq!(error_kind(200), ErrorKind::OutcomeUnknown);
    }
}
