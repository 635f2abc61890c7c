//! Reads a range of a file's text for a request: the line of a hit, or the beginning for a preview.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use onggi_admission::ticket;
use onggi_cluster::ErrorKind;
use onggi_search::read::{Format, Text, plain};
use tokio::time::timeout;

use crate::drive::DriveService;
use crate::drive::actor::Actor;
use crate::drive::contents::extractor::TextSource;
use crate::drive::contents::{ContentSearch, run_blocking};
use crate::drive::revisions::StoredFile;
use crate::{BoxError, Result};

const PREVIEW_BYTES: usize = 512 << 10;
const PREVIEW_TIME_MAX: Duration = Duration::from_secs(60);
/// The buffer memory that is reserved for a request that reads texts.
pub(super) const READING_BYTES: u64 = 8 << 20;

pub struct Excerpt {
    pub format: Format,
    /// The name of a plain text's encoding in browsers.
    pub encoding: Option<&'static str>,
    pub text: Text,
}

impl Excerpt {
    fn from_extracted(format: Format, whole: &Text, wanted: Range<usize>) -> Self {
        let text =
            &whole.text[whole.text.floor_char_boundary(wanted.start)..whole.text.floor_char_boundary(wanted.end)];
        let is_cut = whole.is_cut || whole.text.len() > wanted.end;
        Self { format, encoding: None, text: Text { text: text.to_owned(), is_cut } }
    }
}

/// Returns the name in browsers of the encoding in which the search would read a text. It needs no index, and so works
/// when the search is off.
pub async fn guess_encoding(beginning: Bytes) -> Result<&'static str> {
    run_blocking(move || plain::encoding_name(&beginning)).await
}

impl ContentSearch {
    /// Returns the beginning of a file's text as the search reads it, or `None` if the file has no text.
    pub async fn preview(&self, drive: &DriveService, actor: &Actor, file: StoredFile) -> Result<Option<Excerpt>> {
        let _searching = self.0.search_limiter.begin(actor.user())?;
        let _memory = ticket::reserve(READING_BYTES).await?;
        let source = TextSource::new(file);
        let read = timeout(PREVIEW_TIME_MAX, self.excerpt(drive, &source, 0..PREVIEW_BYTES, true)).await;
        let unavailable = |error: BoxError| {
            onggi_cluster::Error::caused_by(ErrorKind::Unavailable, "the text of the file cannot be read now", error)
        };
        Ok(read.unwrap_or_else(|elapsed| Err(elapsed.into())).map_err(unavailable)?)
    }

    /// Returns a range of a file's text. It fails if that needs a process, unless `may_start_process`.
    pub(super) async fn excerpt(
        &self,
        drive: &DriveService,
        source: &TextSource,
        wanted: Range<usize>,
        may_start_process: bool,
    ) -> Result<Option<Excerpt>, BoxError> {
        let shared = &self.0;
        if let Some((format, text)) = shared.extractor.cached(source) {
            return Ok(Some(Excerpt::from_extracted(format, &text, wanted)));
        }
        let reading = shared.hit_reads.acquire().await?;
        let Some(head) = source.head(drive).await? else { return Ok(None) };
        if head.format == Format::Plain {
            let (text, encoding) = source.decode(drive, head, wanted).await?;
            return Ok(Some(Excerpt { format: Format::Plain, encoding: Some(encoding), text }));
        }
        drop(reading);
        if !may_start_process {
            return Err("the text is not in memory".into());
        }
        let _permit = shared.hit_processes.acquire().await?;
        let _slot = shared.slots.for_request().await;
        let text = shared.extractor.extract(drive, source, head.format).await?;
        Ok(Some(Excerpt::from_extracted(head.format, &text, wanted)))
    }
}
