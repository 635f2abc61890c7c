//! Continues a read that fails in other content with the same bytes, such as the archived content of a restored copy.

use std::ops::Range;

use bytes::Bytes;
use futures::{TryStreamExt, stream};

use crate::data::ContentStream;
use crate::error::{Error, Result};

/// Returns `pieces`, which are the bytes of `range`. If they fail, `read_rest` reads what is left of the range. If that
/// fails too, the error is the first one, so callers treat it as they would without a fallback.
pub fn with_fallback(
    pieces: ContentStream,
    range: Range<u64>,
    read_rest: impl FnOnce(Range<u64>) -> ContentStream + Send + 'static,
) -> ContentStream {
    let read = Read { pieces, rest: range, read_rest: Some(Box::new(read_rest)), first_error: None };
    Box::pin(stream::try_unfold(read, Read::next_piece))
}

struct Read {
    pieces: ContentStream,
    rest: Range<u64>,
    read_rest: Option<Box<dyn FnOnce(Range<u64>) -> ContentStream + Send>>,
    first_error: Option<Error>,
}

impl Read {
    async fn next_piece(mut self) -> Result<Option<(Bytes, Self)>> {
        loop {
            let error = match self.pieces.try_next().await {
                Ok(None) => return Ok(None),
                Ok(Some(piece)) => {
                    self.rest.start += piece.len() as u64;
                    return Ok(Some((piece, self)));
                }
                Err(error) => error,
            };
            let Some(read_rest) = self.read_rest.take() else {
                tracing::debug!(%error, "the fallback of a read has failed too");
                return Err(self.first_error.unwrap_or(error));
            };
            self.pieces = read_rest(self.rest.clone());
            self.first_error = Some(error);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::ErrorKind;

    const BODY: &[u8] = b"0123456789";

    fn pieces(range: Range<u64>, failure: Option<ErrorKind>) -> ContentStream {
        let bytes = Bytes::from_static(&BODY[range.start as usize..range.end as usize]);
        Box::pin(stream::iter([Ok(bytes)].into_iter().chain(failure.map(|kind| Err(Error::new(kind, "planned"))))))
    }

    #[tokio::test]
    async fn a_read_continues_where_it_has_failed() {
        let read = with_fallback(pieces(2..5, Some(ErrorKind::Unavailable)), 2..9, |rest| pieces(rest, None));
        assert_eq!(read.try_collect::<Vec<_>>().await.unwrap().concat(), b"2345678");
    }

    #[tokio::test]
    async fn the_first_error_counts_if_the_fallback_fails_too() {
        let unavailable = |_| pieces(5..6, Some(ErrorKind::Unavailable));
        let read = with_fallback(pieces(2..5, Some(ErrorKind::Corrupt)), 2..9, unavailable);
        assert_eq!(read.try_collect::<Vec<_>>().await.unwrap_err().kind(), ErrorKind::Corrupt);
    }
}
