//! A flight is the fetch of one version that is in progress. It keeps the bytes that it has received last, so that
//! concurrent readers of the version need no request of their own.
//! Invariant: no reader gets the last piece of a body from the window. It reads that piece from the verified copy.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use onggi_cluster::data::{ExternalFault, ReadPurpose};
use onggi_cluster::metadata::object::external::ExternalBody;
use onggi_cluster::{ContentStream, DataClient, ErrorKind};
use tokio::sync::watch;

/// How far a reader may be behind or ahead of the fetch. Beyond that, it reads from the source itself.
const WINDOW_BYTES: u64 = 8 << 20;
/// No byte of a body up to this size is served before the whole body is verified.
const VERIFIED_FIRST_BYTES: u64 = 1 << 20;
/// How long a reader waits for a fetch that waits for its turn.
const START_TIMEOUT: Duration = Duration::from_millis(500);

/// The readers' side of a fetch.
#[derive(Clone)]
pub(crate) struct Flight(watch::Receiver<Progress>);

/// The fetch's own side. The flight ends when all its clones are dropped.
#[derive(Clone)]
pub(super) struct FlightWriter(watch::Sender<Progress>);

/// Offsets count from the start of the object.
#[derive(Default)]
struct Progress {
    has_started: bool,
    /// The bytes before this offset are no longer to be read from the source.
    copied_to: u64,
    /// The latest pieces, each with its offset.
    window: VecDeque<(u64, Bytes)>,
    received_to: u64,
    fault: Option<ExternalFault>,
}

/// Where a reader finds its next byte.
enum Next {
    Piece(Bytes),
    Wait,
    Copy,
    Source,
    Failed(ExternalFault),
}

impl Progress {
    fn next(&self, range: &Range<u64>) -> Next {
        let position = range.start;
        if position < self.copied_to {
            return Next::Copy;
        }
        let before = self.window.partition_point(|(offset, _)| *offset <= position);
        if let Some((offset, piece)) = before.checked_sub(1).and_then(|index| self.window.get(index))
            && position < offset + piece.len() as u64
        {
            let end = (range.end - offset).min(piece.len() as u64);
            return Next::Piece(piece.slice((position - offset) as usize..end as usize));
        }
        match &self.fault {
            Some(fault) => Next::Failed(fault.clone()),
            None if position.checked_sub(self.received_to).is_some_and(|ahead| ahead < WINDOW_BYTES) => Next::Wait,
            None => Next::Source,
        }
    }

    fn add(&mut self, piece: Bytes) {
        let offset = self.received_to;
        self.received_to += piece.len() as u64;
        self.window.push_back((offset, piece));
        while self
            .window
            .front()
            .is_some_and(|(offset, piece)| offset + piece.len() as u64 + WINDOW_BYTES < self.received_to)
        {
            self.window.pop_front();
        }
    }
}

impl FlightWriter {
    pub(super) fn new() -> (Self, Flight) {
        let (sender, receiver) = watch::channel(Progress::default());
        (Self(sender), Flight(receiver))
    }

    /// Passes the pieces of a body on to the readers.
    pub(super) fn tap(&self, body: Range<u64>, pieces: ContentStream) -> ContentStream {
        self.0.send_modify(|progress| {
            progress.window.clear();
            progress.received_to = body.start;
        });
        if body.end - body.start <= VERIFIED_FIRST_BYTES {
            return pieces;
        }
        let writer = self.clone();
        Box::pin(pieces.inspect_ok(move |piece| {
            writer.0.send_modify(|progress| {
                if progress.received_to + (piece.len() as u64) < body.end {
                    progress.add(piece.clone());
                }
            });
        }))
    }

    pub(super) fn start(&self) {
        self.0.send_modify(|progress| progress.has_started = true);
    }

    pub(super) fn copied_to(&self, offset: u64) {
        self.0.send_modify(|progress| {
            progress.copied_to = offset;
            progress.window.clear();
            progress.received_to = offset;
        });
    }

    pub(super) fn fail(&self, fault: ExternalFault) {
        self.0.send_modify(|progress| progress.fault = Some(fault));
    }
}

impl Flight {
    /// Returns whether the fetch is running or over, after a short wait for its turn.
    pub(crate) async fn starts(&mut self) -> bool {
        let has_started = async { self.0.wait_for(|progress| progress.has_started).await.is_ok() };
        tokio::time::timeout(START_TIMEOUT, has_started).await.unwrap_or(false)
    }

    pub(crate) async fn ended(&mut self) {
        while self.0.changed().await.is_ok() {}
    }

    /// Reads a range of a body. The stream ends with an error if the rest has to be read from the body's copy.
    pub(crate) fn read(&self, data: DataClient, body: ExternalBody, range: Range<u64>) -> ContentStream {
        let range = body.offset + range.start..body.offset + range.end;
        let read = SharedRead { flight: self.clone(), data, body, range, own: None };
        Box::pin(stream::try_unfold(read, SharedRead::next_piece))
    }
}

struct SharedRead {
    flight: Flight,
    data: DataClient,
    body: ExternalBody,
    /// What is left to read.
    range: Range<u64>,
    /// The reader's own request, once it has left the window.
    own: Option<ContentStream>,
}

impl SharedRead {
    async fn next_piece(mut self) -> onggi_cluster::Result<Option<(Bytes, Self)>> {
        if self.range.is_empty() {
            return Ok(None);
        }
        if self.own.is_none() {
            if let Some(piece) = self.shared_piece().await? {
                self.range.start += piece.len() as u64;
                return Ok(Some((piece, self)));
            }
            let in_body = self.range.start - self.body.offset..self.range.end - self.body.offset;
            self.own = Some(self.data.external_source().read(&self.body, in_body, ReadPurpose::Serve));
        }
        let Some(own) = &mut self.own else { return Ok(None) };
        let piece = own.next().await.transpose()?;
        Ok(piece.map(|piece| (piece, self)))
    }

    /// Returns `None` if the flight will not bring the next byte soon.
    async fn shared_piece(&mut self) -> onggi_cluster::Result<Option<Bytes>> {
        if !self.flight.starts().await {
            return Ok(None);
        }
        loop {
            let next = self.flight.0.borrow_and_update().next(&self.range);
            match next {
                Next::Piece(piece) => return Ok(Some(piece)),
                Next::Copy => return Err(onggi_cluster::Error::new(ErrorKind::Unavailable, "the body was fetched")),
                Next::Failed(fault) => return Err(fault.into()),
                Next::Source => return Ok(None),
                Next::Wait => {
                    if self.flight.0.changed().await.is_err() {
                        return Ok(None);
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_follows_the_window_until_it_is_too_far_from_it() {
        let mut progress = Progress::default();
        (0..20).for_each(|number| progress.add(Bytes::from(vec![number; 1 << 20])));
        let at = |position: u64| progress.next(&(position..position + 2));
        assert!(matches!(at((15 << 20) - 1), Next::Piece(piece) if piece[..] == [14]));
        assert!(matches!(at(15 << 20), Next::Piece(piece) if piece[..] == [15, 15]));
        assert!(matches!(at(20 << 20), Next::Wait));
        assert!(matches!(at(0), Next::Source) && matches!(at(28 << 20), Next::Source));
    }
}
