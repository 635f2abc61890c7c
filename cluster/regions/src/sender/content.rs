//! Reads the plain bytes of a version that is sent to another bucket or to a mirror.

use std::ops::Range;

use onggi_cluster::DataClient;
use onggi_cluster::data::{ContentStream, DataKey, with_fallback};
use onggi_metadata::object::Content;
use onggi_metadata::replication::source::Fallbacks;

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

    /// If a restored copy cannot be read, the read continues on its tier.
    pub fn read(mut self, data: &DataClient, named_key: Option<&DataKey>) -> ContentStream {
        let pieces = self.open(data, named_key);
        let Some(content) = self.fallback.take() else { return pieces };
        let (data, named_key) = (data.clone(), named_key.cloned());
        with_fallback(pieces, self.range.clone(), move |range| {
            Self { content, range, ..self }.open(&data, named_key.as_ref())
        })
    }

    fn open(&self, data: &DataClient, named_key: Option<&DataKey>) -> ContentStream {
        match named_key {
            Some(key) => data.read_with(Some(key), &self.content, self.bytes, self.range.clone()),
            None => data.read(&self.content, self.bytes, self.range.clone()),
        }
    }
}
