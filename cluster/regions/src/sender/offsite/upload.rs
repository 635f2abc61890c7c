//! Sends the bytes of one object to a mirror, with one PUT or as a multipart upload that another job can resume.
//! Invariant: every body has its MD5, and an upload is recorded before its first part is sent.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use md5::{Digest, Md5};
use onggi_cluster::ErrorKind;
use onggi_cluster::client::MetadataClient;
use onggi_cluster::data::{ContentStream, DataKey};
use onggi_cluster::remote::{
    KeyChange, PutOptions, RemoteBody, RemoteErrorKind, RemoteHead, RemotePart, RemoteResult, RemoteStore,
};
use onggi_metadata::replication::mirror::{MirrorResult, MirrorUploadRecord};
use onggi_metadata::replication::source::Fallbacks;
use onggi_metadata::upload::PartRecord;
use tokio::sync::SemaphorePermit;

use crate::sender::content::Section;
use crate::sender::offsite::BUFFERED_BYTES_MAX;
use crate::sender::offsite::job::{Failure, Job};
use crate::sender::offsite::object::{Found, Mirrored, find, has_dot_segment};
use crate::sender::tasks::run_concurrently;

/// Larger objects are sent in parts.
pub const SINGLE_BYTES_MAX: u64 = 16 << 20;

/// Parts are larger only if an object would have more than `PARTS_MAX` of them.
const PART_BYTES: u64 = 8 << 20;
const PARTS_MAX: u64 = 10_000;

const PARTS_AT_ONCE_MAX: usize = 8;

pub struct Transfer<'a> {
    job: &'a Job,
    store: &'a dyn RemoteStore,
    wanted: Mirrored<'a>,
    /// The parts in which the object is stored here. Those at the remote have other boundaries.
    parts: &'a [PartRecord],
    fallbacks: &'a Fallbacks,
    named_key: Option<Arc<DataKey>>,
}

impl<'a> Transfer<'a> {
    pub async fn new(
        job: &'a Job,
        store: &'a dyn RemoteStore,
        wanted: Mirrored<'a>,
        parts: &'a [PartRecord],
        fallbacks: &'a Fallbacks,
    ) -> Result<Self, Failure> {
        let named_key = match &wanted.version.options.sealed_key {
            Some(sealed_key) => {
                let opened = job.target.offsite.sender.keys.open(sealed_key).await;
                Some(Arc::new(opened.map_err(|fault| fault.into_error(ErrorKind::NotFound))?))
            }
            None => None,
        };
        Ok(Self { job, store, wanted, parts, fallbacks, named_key })
    }

    /// `existing` is what the remote has under the key, and `recorded` the upload that an earlier job has left.
    pub async fn send(
        &self,
        existing: Option<&RemoteHead>,
        recorded: Option<&MirrorUploadRecord>,
    ) -> Result<(), Failure> {
        if self.wanted.object.bytes > SINGLE_BYTES_MAX {
            return self.send_in_parts(recorded).await;
        }
        let refuses_conditions = &self.job.target.state.refuses_conditions;
        let options = self.wanted.put_options();
        let mut was_refused = false;
        if !refuses_conditions.load(Ordering::Relaxed) {
            // A remote that checks the condition refuses this request if it arrives late, or twice.
            let if_match = existing.map(|head| head.etag.clone());
            let conditional = PutOptions { if_absent: if_match.is_none(), if_match, ..options.clone() };
            let Err(error) = self.put(&conditional).await? else { return Ok(()) };
            match error.kind {
                RemoteErrorKind::Unsupported | RemoteErrorKind::Rejected => was_refused = true,
                RemoteErrorKind::PreconditionFailed if self.is_unchanged(existing).await? => {}
                _ => return Err(error.into()),
            }
        }
        match self.put(&options).await? {
            Ok(()) => _ = refuses_conditions.fetch_or(was_refused, Ordering::Relaxed),
            Err(error) if error.kind == RemoteErrorKind::Unsupported && !options.tags.is_empty() => {
                self.put(&PutOptions { tags: Vec::new(), ..options }).await??;
            }
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    /// Returns whether the remote still has this object, which means that it has refused a condition that holds.
    async fn is_unchanged(&self, existing: Option<&RemoteHead>) -> RemoteResult<bool> {
        Ok(match find(self.store, &self.job.key).await? {
            Found::Nothing => existing.is_none(),
            Found::Object(head) => existing == Some(&*head),
            Found::OtherKey => false,
        })
    }

    /// The inner result is the remote's answer.
    async fn put(&self, options: &PutOptions) -> Result<RemoteResult<()>, Failure> {
        let mut was_refused = false;
        loop {
            let (body, _permit) = self.body(0..self.wanted.object.bytes).await?;
            if let Some(result) =
                self.job.attempt_change(self.store, KeyChange::Put(options, body), &mut was_refused).await?
            {
                return Ok(result);
            }
        }
    }

    async fn send_in_parts(&self, recorded: Option<&MirrorUploadRecord>) -> Result<(), Failure> {
        let (upload, arrived) = self.resume_or_begin(recorded).await?;
        let is_resumable = arrived.is_some();
        let arrived = arrived.unwrap_or_default();
        let bytes = self.wanted.object.bytes;
        let part_bytes = PART_BYTES.max(bytes.div_ceil(PARTS_MAX));
        let mut parts = Vec::new();
        let mut sending = Vec::new();
        for (number, start) in (1..=u16::MAX).zip((0..bytes).step_by(part_bytes as usize)) {
            let range = start..bytes.min(start + part_bytes);
            let known = arrived.binary_search_by_key(&number, |part| part.number).ok().map(|at| &arrived[at]);
            match known {
                Some(part) if part.bytes == range.end - range.start => parts.push(part.clone()),
                _ => sending.push(self.put_part(&upload, number, range).boxed()),
            }
        }
        let sent = run_concurrently(sending, PARTS_AT_ONCE_MAX, Result::is_err).await;
        let has_advanced = is_resumable && sent.iter().any(Result::is_ok);
        let sent: Result<Vec<_>, _> = sent.into_iter().collect();
        parts.extend(sent.map_err(|failure| if has_advanced { failure.after_progress() } else { failure })?);
        parts.sort_unstable_by_key(|part| part.number);
        let key = &self.job.key;
        match self.job.write(self.store.complete_upload(key, &upload, &parts)).await? {
            Ok(_) => Ok(()),
            Err(error) if error.kind == RemoteErrorKind::Rejected => {
                // The same parts would be refused again.
                abort(self.store, key, &upload).await?;
                self.record(None).await?;
                Err(error.into())
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Returns the id of the upload, and the parts that it has. They are `None` if the remote does not list them.
    async fn resume_or_begin(
        &self,
        recorded: Option<&MirrorUploadRecord>,
    ) -> Result<(String, Option<Vec<RemotePart>>), Failure> {
        let key = &self.job.key;
        let remote = self.job.target.remote;
        let version = self.wanted.version.version;
        // The job has aborted the upload of another version.
        if let Some(recorded) = recorded.filter(|recorded| recorded.remote == remote && recorded.version == version) {
            return match self.store.list_parts(key, &recorded.id).await {
                Ok(parts) => Ok((recorded.id.clone(), Some(parts))),
                // A late request may just have completed it, which the next job sees.
                Err(error) if error.kind == RemoteErrorKind::NoSuchUpload => {
                    self.record(None).await?;
                    Err(Failure::Later)
                }
                Err(error) if matches!(error.kind, RemoteErrorKind::Denied | RemoteErrorKind::Unsupported) => {
                    Ok((recorded.id.clone(), None))
                }
                Err(error) => Err(error.into()),
            };
        }
        let options = self.wanted.put_options();
        let id = match self.store.create_upload(key, &options).await {
            Err(error) if error.kind == RemoteErrorKind::Unsupported && !options.tags.is_empty() => {
                self.store.create_upload(key, &PutOptions { tags: Vec::new(), ..options }).await?
            }
            other => other?,
        };
        self.record(Some(MirrorUploadRecord { remote, id: id.clone(), version })).await?;
        Ok((id, Some(Vec::new())))
    }

    async fn record(&self, upload: Option<MirrorUploadRecord>) -> Result<(), Failure> {
        let changed = MirrorResult::UploadChanged { key: self.job.key.clone(), upload };
        Ok(self.job.target.offsite.clone().settle(vec![changed], None).await?)
    }

    async fn put_part(&self, upload: &str, number: u16, range: Range<u64>) -> Result<RemotePart, Failure> {
        let (body, _permit) = self.body(range).await?;
        match self.store.put_part(&self.job.key, upload, number, body).await {
            // Listing the parts does not always tell that an upload is gone: SeaweedFS answers with an empty list.
            Err(error) if error.kind == RemoteErrorKind::NoSuchUpload => {
                self.record(None).await?;
                Err(Failure::Later)
            }
            sent => Ok(sent?),
        }
    }

    /// Returns a body, and the permit for its memory. A large body is read twice, because its MD5 precedes it.
    async fn body(&self, range: Range<u64>) -> Result<(RemoteBody, SemaphorePermit<'a>), Failure> {
        let bytes = range.end - range.start;
        let state = &self.job.target.state;
        if bytes <= BUFFERED_BYTES_MAX {
            let permit = state.buffer_bytes.acquire_many(bytes as u32).await.map_err(|_| Failure::Later)?;
            let pieces: Vec<Bytes> = self.read(&range).try_collect().await?;
            return Ok((RemoteBody::from_bytes(pieces.concat().into()), permit));
        }
        let permit = state.streams.acquire().await.map_err(|_| Failure::Later)?;
        let mut md5 = Md5::new();
        let mut pieces = self.read(&range);
        while let Some(piece) = pieces.try_next().await? {
            md5.update(&piece);
        }
        Ok((RemoteBody { bytes, md5: Some(md5.finalize().into()), stream: self.read(&range) }, permit))
    }

    /// Reads plain bytes of the object.
    fn read(&self, range: &Range<u64>) -> ContentStream {
        let object = self.wanted.object;
        let whole = self.parts.is_empty().then_some((&object.content, object.bytes));
        let mut sections = Vec::new();
        let mut start = 0;
        for (content, bytes) in self.parts.iter().map(|part| (&part.content, part.bytes)).chain(whole) {
            let from = range.start.max(start);
            let to = range.end.min(start + bytes);
            if from < to {
                sections.push(Section::new(content, self.fallbacks, bytes, from - start..to - start));
            }
            start += bytes;
        }
        let data = self.job.target.offsite.sender.data.clone();
        let named_key = self.named_key.clone();
        Box::pin(stream::iter(sections).flat_map(move |section| section.read(&data, named_key.as_deref())))
    }
}

pub async fn abort(store: &dyn RemoteStore, key: &str, upload: &str) -> RemoteResult<()> {
    ignore_refusal(store.abort_upload(key, upload).await)
}

/// Aborts every upload of the key, including those whose ids never arrived here.
pub async fn abort_all(store: &dyn RemoteStore, key: &str, recorded: Option<&MirrorUploadRecord>) -> RemoteResult<()> {
    if has_dot_segment(key) {
        return Ok(());
    }
    let listed = ignore_refusal(store.list_uploads(key).await)?;
    let mut ids: Vec<String> = listed.into_iter().filter(|upload| upload.key == key).map(|upload| upload.id).collect();
    ids.extend(recorded.map(|recorded| recorded.id.clone()));
    ids.sort_unstable();
    ids.dedup();
    for id in &ids {
        abort(store, key, id).await?;
    }
    Ok(())
}

/// Aborts the upload of a rule that was removed, unless its remote was removed too.
pub async fn abort_recorded(metadata: &MetadataClient, key: &str, upload: &MirrorUploadRecord) -> RemoteResult<()> {
    match metadata.remotes().open(upload.remote).await {
        Ok(store) => abort(&*store, key, &upload.id).await,
        Err(error) if error.kind == RemoteErrorKind::Removed => Ok(()),
        Err(error) => Err(error),
    }
}

/// A remote that never allows the cleaning up of uploads still gets its objects.
fn ignore_refusal<T: Default>(result: RemoteResult<T>) -> RemoteResult<T> {
    match result {
        Err(error)
            if matches!(
                error.kind,
                RemoteErrorKind::Denied | RemoteErrorKind::Unsupported | RemoteErrorKind::Rejected
            ) =>
        {
            tracing::debug!(%error, "cannot clean up the uploads of a mirror");
            Ok(T::default())
        }
        other => other,
    }
}
