//! Reads the plain bytes of a version that is sent to another bucket or to a mirror.

use std::ops::Range;

use futures::{TryStreamExt, stream};
use onggi_cluster::data::{ContentStream, DataKey};
use onggi_cluster::{DataClient, Error, ErrorKind};
use onggi_metadata::object::Content;
use onggi_metadata::replication::source::Fallbacks;

/// Returns whether content is lost in this cluster. The cause then is the version, not the destination.
pub fn is_lost(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::Corrupt | ErrorKind::NotFound)
}

/// A range of a version's content, or of one of its parts.
pub struct Section {
    content: Content,
    fallback: Option<Content>,
    /// The size of the whole content.
    bytes: u64,
    range: Range<u64>,
}

impl Section {
    pub fn new(content: &Content, fallbacks: &Fallbacks, bytes: u64, range: Range<u64>) -> Self {
        let fallback = match content {
            Content::Blob { blob, .. } => fallbacks.get(blob).cloned(),
            _ => None,
        };
        Self { content: content.clone(), fallback, bytes, range }
    }

    /// If a restored copy is lost, the read continues on its tier. `named_key` is the key of the version, if it has one.
    pub fn read(self, data: &DataClient, named_key: Option<&DataKey>) -> ContentStream {
        let pieces = self.open(data, named_key);
        if self.fallback.is_none() {
            return pieces;
        }
        let state = (self, pieces, data.clone(), named_key.cloned());
        Box::pin(stream::try_unfold(state, async |(mut rest, mut pieces, data, named_key)| {
            let mut next = pieces.try_next().await;
            if let Some(archived) = rest.fallback.take_if(|_| next.as_ref().is_err_and(is_lost)) {
                rest.content = archived;
                pieces = rest.open(&data, named_key.as_ref());
                next = pieces.try_next().await;
            }
            let Some(piece) = next? else { return Ok(None) };
            rest.range.start += piece.len() as u64;
            Ok(Some((piece, (rest, pieces, data, named_key))))
        }))
    }

    fn open(&self, data: &DataClient, named_key: Option<&DataKey>) -> ContentStream {
        match named_key {
            Some(key) => data.read_with(Some(key), &self.content, self.bytes, self.range.clone()),
            None => data.read(&self.content, self.bytes, self.range.clone()),
        }
    }
}
