//! Client side of parallel uploads. The pieces of a large file are sent concurrently and in any order, and stored
//! pieces are not sent again.

use std::ops::Range;
use std::sync::Arc;

use anyhow::{Result, bail};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use http::{HeaderMap, Method};
use onggi_cli_support::language::pick;
use onggi_tasks::spawn_blocking;
use serde::Deserialize;
use tokio::sync::Semaphore;

use super::client::{DriveClient, File};
use super::hashed_file::HashedFile;
use super::session::{PIECE_BYTES, Progress, UploadSession};
use crate::client::with_retries;

/// Maximum number of pieces of one file that are sent concurrently.
const PIECES_MAX: usize = 4;

/// Maximum number of pieces of all files together. Each piece is kept in memory while it is sent.
pub const PIECES_OF_ALL_MAX: usize = 2 * PIECES_MAX;

#[derive(Deserialize)]
struct Stored {
    stored: Vec<StoredRange>,
}

#[derive(Deserialize)]
struct StoredRange {
    first: u64,
    last: u64,
}

/// Sends all pieces of `file` that the session does not have. Each piece holds one of the `permits` while it is sent.
pub async fn send(
    client: &DriveClient,
    session: &UploadSession<'_>,
    file: Arc<HashedFile>,
    permits: &Semaphore,
    on_progress: &mut (impl FnMut(u64) + Send),
) -> Result<File> {
    let stored: Stored =
        with_retries(|| client.json(Method::GET, session.url(), HeaderMap::new(), Bytes::new())).await?;
    let stored: Vec<Range<u64>> = stored.stored.into_iter().map(|range| range.first..range.last + 1).collect();
    let missing = missing(session.bytes(), &stored);
    let mut sent = session.bytes() - missing.iter().map(|piece| piece.end - piece.start).sum::<u64>();
    on_progress(sent);
    let pieces = missing.into_iter().map(|piece| async {
        let _permit = permits.acquire().await?;
        let file = file.clone();
        let range = piece.clone();
        let bytes = spawn_blocking(move || file.read(range)).await??;
        let progress = with_retries(|| session.put_piece(piece.start, bytes.clone())).await?;
        anyhow::Ok((piece, progress))
    });
    let mut pieces = futures::stream::iter(pieces).buffer_unordered(PIECES_MAX);
    let mut created = None;
    while let Some((piece, progress)) = pieces.try_next().await? {
        sent += piece.end - piece.start;
        on_progress(sent);
        if let Progress::Finished(file) = progress {
            created = Some(*file);
        }
    }
    match created {
        Some(created) => Ok(created),
        // Nothing was missing, or the response with the finished file was lost.
        None => match with_retries(|| session.progress()).await? {
            Progress::Finished(created) => Ok(*created),
            Progress::Received(_) => bail!(pick(
                "the server has received all data, but did not create the file",
                "서버가 데이터를 모두 받았지만 파일을 만들지 않았습니다"
            )),
        },
    }
}

/// Returns the pieces that are not stored completely. They start at multiples of the piece size.
fn missing(bytes: u64, stored: &[Range<u64>]) -> Vec<Range<u64>> {
    let is_stored =
        |piece: &Range<u64>| stored.iter().any(|range| range.start <= piece.start && piece.end <= range.end);
    let starts = (0..bytes).step_by(usize::try_from(PIECE_BYTES).unwrap_or(usize::MAX));
    starts.map(|first| first..bytes.min(first + PIECE_BYTES)).filter(|piece| !is_stored(piece)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_pieces_are_not_sent_again() {
        const P: u64 = PIECE_BYTES;
        let starts = |bytes, stored: &[(u64, u64)]| {
            let stored: Vec<Range<u64>> = stored.iter().map(|(first, end)| *first..*end).collect();
            missing(bytes, &stored).into_iter().map(|piece| (piece.start, piece.end)).collect::<Vec<_>>()
        };
        let first = (0, P);
        let second = (P, 2 * P);
        let last = (2 * P, 2 * P + 5);
        assert_eq!(starts(2 * P + 5, &[]), [first, second, last]);
        assert_eq!(starts(2 * P + 5, &[second]), [first, last]);
        // Another program has stored a range that ends within a piece.
        assert_eq!(starts(2 * P + 5, &[(0, P + (4 << 20)), last]), [second]);
        assert_eq!(starts(2 * P, &[(0, 2 * P)]), []);
    }
}
