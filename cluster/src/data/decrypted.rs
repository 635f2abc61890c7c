//! Reads an encrypted body as a stream of plain pieces.
//! Owns: which thread decrypts. While there are two cores for each download, another thread decrypts the next large piece as
//! this one is sent. With more downloads, that would only cost the processor time of handing it over.
//! Invariant: at most one piece is decrypted ahead, and the stream ends after an error.

use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use futures::future::ready;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use onggi_storage_engine::env::spawn_blocking;
use tokio::task::JoinHandle;

use crate::data::encryption::Opener;
use crate::data::reader::ContentStream;
use crate::error::{Error, ErrorKind, Result};

/// A smaller piece is decrypted in less time than it takes to wake another thread and be woken by it.
const APART_BYTES_MIN: usize = 256 << 10;

/// Each download of the process holds a clone, by which they are counted.
static DOWNLOADS: LazyLock<Arc<()>> = LazyLock::new(Arc::default);
static CORES: LazyLock<usize> = LazyLock::new(|| std::thread::available_parallelism().map_or(1, usize::from));

enum Next {
    NotRead(Box<Opener>),
    Read(Box<Opener>, Result<Bytes>),
    Begun(JoinHandle<Result<(Box<Opener>, Bytes)>>),
}

/// `stored` has the bytes of `opener.stored_range()`.
pub(super) fn read(opener: Opener, stored: ContentStream) -> ContentStream {
    let counted = DOWNLOADS.clone();
    read_with(opener, stored, move || 2 * (Arc::strong_count(&counted) - 1) <= *CORES)
}

fn read_with(opener: Opener, stored: ContentStream, has_core: impl Fn() -> bool + Send + 'static) -> ContentStream {
    let plain = stream::try_unfold((stored.fuse(), Next::NotRead(Box::new(opener))), move |(mut stored, next)| {
        let has_core = has_core();
        async move {
            let (opener, plain) = match next {
                Next::NotRead(opener) => match stored.next().await {
                    Some(piece) => open(opener, piece)?,
                    None => return Ok(None),
                },
                Next::Read(opener, piece) => open(opener, piece)?,
                Next::Begun(opening) => {
                    opening.await.map_err(|panic| Error::caused_by(ErrorKind::Internal, "decrypt a piece", panic))??
                }
            };
            let next = match has_core.then(|| stored.next().now_or_never().flatten()).flatten() {
                Some(Ok(piece)) if piece.len() >= APART_BYTES_MIN => {
                    Next::Begun(spawn_blocking(move || open(opener, Ok(piece))))
                }
                Some(piece) => Next::Read(opener, piece),
                None => Next::NotRead(opener),
            };
            Ok(Some((plain, (stored, next))))
        }
    });
    Box::pin(plain.try_filter(|piece| ready(!piece.is_empty())))
}

fn open(mut opener: Box<Opener>, piece: Result<Bytes>) -> Result<(Box<Opener>, Bytes)> {
    opener.open(piece?).map(|plain| (opener, plain))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::encryption::{DataKey, Sealer};
    use crate::id::{BlobId, OwnerKey};

    /// Large pieces, and ones in which no segment ends.
    const PIECES: [usize; 6] = [APART_BYTES_MIN, 100, 200, APART_BYTES_MIN + 1, APART_BYTES_MIN, 70_000];

    /// Returns the plain body, and what is read if `change` gets its stored pieces first. Every second one comes late.
    async fn read_changed(change: fn(&mut [Result<Bytes>])) -> (Bytes, Vec<Result<Bytes>>) {
        let (key, blob) = (DataKey::derive(&[7; 32]), BlobId::new(OwnerKey(1), 2, 3).encrypted());
        let plain: Bytes = (0..850_000).map(|at| (at * 31 + at / 251) as u8).collect();
        let mut sealer = Sealer::new(key.clone());
        sealer.add(plain.clone());
        let mut sealed = sealer.next(blob, true).expect("seals").expect("has bytes");
        let mut pieces = PIECES.map(|bytes| Ok(sealed.split_to(bytes.min(sealed.len()))));
        change(&mut pieces);
        let stored = stream::iter(pieces).enumerate().then(|(number, piece)| async move {
            if number % 2 == 1 {
                tokio::task::yield_now().await;
            }
            piece
        });
        let opener = Opener::new(&key, blob, plain.len() as u64, 0..plain.len() as u64);
        (plain, read_with(opener, Box::pin(stored), || true).collect().await)
    }

    #[tokio::test]
    async fn large_and_small_pieces_come_in_order() {
        let (plain, read) = read_changed(|_| {}).await;
        let read: Vec<Bytes> = read.into_iter().map(|piece| piece.expect("opens")).collect();
        assert!(read.iter().all(|piece| !piece.is_empty()) && read.concat() == plain);
    }

    #[tokio::test]
    async fn an_error_comes_after_the_pieces_before_it_and_ends_the_stream() {
        let forged = read_changed(|pieces| pieces[4] = Ok(vec![0; APART_BYTES_MIN].into())).await;
        let failed = read_changed(|pieces| pieces[4] = Err(Error::new(ErrorKind::Unavailable, "no"))).await;
        for ((plain, mut read), kind) in [(forged, ErrorKind::Corrupt), (failed, ErrorKind::Unavailable)] {
            assert_eq!(read.pop().map(|last| last.map_err(|error| error.kind())), Some(Err(kind)));
            let before: Vec<Bytes> = read.into_iter().map(|piece| piece.expect("opens")).collect();
            assert!(before.len() == 2 && plain.starts_with(&before.concat()));
        }
    }
}
