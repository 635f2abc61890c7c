//! Uploads whose parts are sent to S3 with presigned URLs, possibly in parallel, and then become a revision in the
//! drive. This module manages the underlying S3 multipart upload; `presign` makes the signatures.

use onggi_cluster::id::UploadId;
use onggi_cluster::metadata::bucket;
use onggi_cluster::metadata::object::ObjectHeaders;
use onggi_cluster::metadata::outcome::{Outcome, Refusal};
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::metadata::tree::command::{At, CompleteFile, CreateUpload, TreeChange};
use onggi_cluster::metadata::upload::{self, PartRecord, PartReference};

use super::actor::Actor;
use super::entries::Entry;
use super::new_file::FileTarget;
use super::{DriveService, name};
use crate::error::{Error, Result};
use crate::fresh;

/// The most parts of an upload, as in Amazon S3.
pub const PARTS_MAX: u16 = 10_000;

/// Destination of the parts.
#[derive(Clone, Debug)]
pub struct PartsUpload {
    pub bucket: String,
    pub key: String,
    pub upload: UploadId,
}

impl DriveService {
    /// Begins an upload in parts, and reserves `bytes` of the quota until it is completed or aborted.
    pub async fn begin_parts(&self, actor: &Actor, target: &FileTarget, bytes: u64) -> Result<PartsUpload> {
        target.check_texts()?;
        let owner = actor.principal.owner_key();
        self.data.check_space()?;
        let bucket =
            self.read(actor, move |view, tree| bucket::query::bucket_by_id(view, owner, tree.0.bucket)).await?;
        let bucket = bucket.ok_or(Error::Vanished)?;
        let upload = fresh::upload_id();
        let key = name::path_text(&target.path)[1..].to_owned();
        let create = CreateUpload {
            upload,
            key: key.clone(),
            headers: ObjectHeaders { content_type: target.media_type.clone(), ..ObjectHeaders::default() },
            bytes,
        };
        match self.change(actor, TreeChange::CreateUpload(create)).await? {
            Outcome::UploadCreated { .. } => Ok(PartsUpload { bucket: bucket.name, key, upload }),
            outcome => Err(Error::unexpected(outcome)),
        }
    }

    /// Returns the name of the bucket and the stored parts by number. Returns `NoSuchUpload` if the upload was
    /// completed, aborted or never begun.
    pub async fn stored_parts(
        &self,
        actor: &Actor,
        key: String,
        upload: UploadId,
    ) -> Result<(String, Vec<PartRecord>)> {
        let owner = actor.principal.owner_key();
        let found = self
            .read(actor, move |view, tree| {
                let bucket = tree.0.bucket;
                if upload::query::upload(view, owner, bucket, &key, upload)?.is_none() {
                    return Ok(None);
                }
                let name =
                    bucket::query::bucket_by_id(view, owner, bucket)?.map(|bucket| bucket.name).unwrap_or_default();
                Ok(Some((name, upload::query::parts(view, owner, bucket, upload, 0, usize::from(PARTS_MAX))?)))
            })
            .await?;
        found.ok_or(Error::Refused(Refusal::NoSuchUpload))
    }

    /// Completes the upload once. A repeated request gets the same response.
    pub async fn complete_parts(
        &self,
        actor: &Actor,
        key: String,
        upload: UploadId,
        target: FileTarget,
        bytes: u64,
    ) -> Result<Entry> {
        let parts = match self.stored_parts(actor, key.clone(), upload).await {
            Ok((_, parts)) => parts,
            // The upload may have been completed already. Completing it again returns the same response.
            Err(Error::Refused(Refusal::NoSuchUpload)) => Vec::new(),
            Err(error) => return Err(error),
        };
        if parts.iter().any(|part| self.lost_parts.should_check(part.modified_ms))
            && let Some(number) = self.lost_parts.find(&parts).await?
        {
            return Err(Error::Refused(Refusal::InvalidPart { number }));
        }
        let reference = |part: PartRecord| PartReference { number: part.number, md5: part.md5, checksum: None };
        let complete = CompleteFile {
            rename: target.rename(actor),
            path: target.path,
            key,
            upload,
            mode: target.mode,
            parts: parts.into_iter().map(reference).collect(),
            checksum: None,
            checksum_type: None,
            expected_bytes: Some(bytes),
            client_modified_ms: target.client_modified_ms,
        };
        match self.change(actor, TreeChange::CompleteUpload(complete)).await? {
            Outcome::ObjectWritten(written) => {
                let (_, entry) = written.version.revision();
                self.entry(actor, At::Entry(entry)).await
            }
            outcome => Err(Error::unexpected(outcome)),
        }
    }

    pub async fn abort_parts(&self, actor: &Actor, key: String, upload: UploadId) -> Result<()> {
        let bucket = self.read(actor, |_, tree| Ok(tree.0.bucket)).await?;
        self.metadata
            .commit(
                &actor.principal.credential_check,
                actor.principal.owner_key(),
                OwnerChange::AbortUpload { bucket, key, upload },
            )
            .await?;
        Ok(())
    }
}
