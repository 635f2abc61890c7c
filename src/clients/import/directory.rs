//! MinIO's directories as the source of an import (docs/internals/minio-data.md). This module reads them on blocking
//! threads, and handles what only the directories reveal: quotas, the KMS key, and versions that cannot be read.

use std::collections::VecDeque;
use std::sync::Arc;

use anyhow::{Context, Result, anyhow, ensure};
use onggi_admin_wire::message::{self, CreateEncryptionKey, EncryptionKey, EncryptionKeys, UpdateBucket};
use onggi_cli_support::https::AdminClient;
use onggi_formats::percent::segment;
use onggi_minio_data::{Key, Keys, MinioData, Settings, State, Version};
use tokio::task::spawn_blocking;

use crate::Bucket;
use crate::listing::{Entry, NULL, stored_etag};
use crate::report::Report;

/// The number of versions that a thread reads ahead.
const BATCH_VERSIONS: usize = 256;

pub struct Directory {
    pub data: MinioData,
}

pub struct Walk {
    /// The remaining keys, or `None` if all keys have been read.
    keys: Option<Keys>,
    /// The keys that were read ahead. An error is always the last element.
    batch: VecDeque<Result<Key>>,
}

impl Directory {
    pub async fn settings(&self, bucket: &str) -> Result<Settings> {
        ensure!(
            self.data.buckets().binary_search_by(|name| name.as_str().cmp(bucket)).is_ok(),
            "there is no such bucket"
        );
        let data = self.data.clone();
        let bucket = bucket.to_owned();
        spawn_blocking(move || data.settings(&bucket)).await?
    }

    pub fn walk(&self, bucket: &str) -> Walk {
        Walk { keys: Some(self.data.keys(bucket)), batch: VecDeque::new() }
    }

    /// Creates a named key with the name of MinIO's KMS key, for the objects that MinIO encrypted with that key.
    pub async fn create_named_key(&self, admin: &AdminClient) -> Result<()> {
        let Some(name) = self.data.secrets().kms_key_name() else { return Ok(()) };
        let known: EncryptionKeys = admin.get("/encryption-keys").await?;
        if known.keys.iter().all(|key| key.name != name) {
            let key = CreateEncryptionKey { name: name.to_owned(), user: None, vault_key: None };
            admin.post::<EncryptionKey>("/encryption-keys", &key).await?;
        }
        Ok(())
    }

    pub async fn copy_quota(&self, admin: &AdminClient, bucket: &str) -> Result<()> {
        let quota_bytes = self.settings(bucket).await?.quota_bytes;
        if quota_bytes.is_some() {
            let path = format!("/buckets/{}", segment(bucket));
            admin.patch::<message::Bucket>(&path, &UpdateBucket { quota_bytes }).await.context("its quota")?;
        }
        Ok(())
    }
}

impl Walk {
    pub async fn peek(&mut self) -> Result<Option<String>> {
        if self.batch.is_empty()
            && let Some(keys) = self.keys.take()
        {
            *self = spawn_blocking(move || Self::read_ahead(keys)).await?;
        }
        match self.batch.front() {
            Some(Ok(key)) => Ok(Some(key.name.clone())),
            Some(Err(error)) => Err(anyhow!("{error:#}; the keys after it are not imported")),
            None => Ok(None),
        }
    }

    fn read_ahead(mut keys: Keys) -> Self {
        let mut batch = VecDeque::new();
        let mut versions = 0;
        while versions < BATCH_VERSIONS {
            let Some(key) = keys.next() else { return Self { keys: None, batch } };
            versions += match &key {
                Ok(key) => key.versions.as_ref().map_or(1, Vec::len),
                Err(_) => BATCH_VERSIONS,
            };
            batch.push_back(key);
        }
        Self { keys: Some(keys), batch }
    }

    pub async fn take(&mut self, key: &str) -> Result<Vec<Entry>> {
        if self.peek().await?.as_deref() != Some(key) {
            return Ok(Vec::new());
        }
        let unreadable = |error: anyhow::Error| vec![Version::unreadable(format!("{error:#}"))];
        let versions = self.batch.pop_front().context("the listing has ended")??.versions.unwrap_or_else(unreadable);
        let entry = |version: Version| Entry {
            key: key.to_owned(),
            id: version.id.clone(),
            modified_ms: version.modified_ns / 1_000_000,
            bytes: version.bytes,
            etag: stored_etag(&version),
            is_latest: false,
            stored: Some(Arc::new(version)),
        };
        Ok(versions.into_iter().map(entry).collect())
    }
}

/// Reports the versions that cannot be copied, and removes those that get no placeholder. Returns true if MinIO would
/// not have served any of them either.
pub fn report_unreadable(entries: &mut Vec<Entry>, bucket: Bucket<'_>, report: &Report) -> Result<bool> {
    let mut is_complete = true;
    for entry in std::mem::take(entries) {
        let subject = || match entry.id.as_str() {
            NULL => format!("{}/{}", bucket.source, entry.key),
            id => format!("{}/{}, version {id}", bucket.source, entry.key),
        };
        let reason = match entry.stored.as_deref().map(|stored| &stored.state) {
            Some(State::Leftover(reason)) => {
                report.note(&subject(), &format!("it is left out: {reason}"));
                continue;
            }
            Some(State::Unreadable(reason)) => reason.clone(),
            // Without versioning, each version would replace the one before it.
            Some(_) if entry.id != NULL && !bucket.has_versions => "its bucket's versioning setting is lost".to_owned(),
            _ => {
                entries.push(entry);
                continue;
            }
        };
        is_complete = false;
        report.record_outcome(&subject(), Err(anyhow::Error::msg(reason)))?;
        if entry.id == NULL || bucket.has_versions {
            entries.push(entry);
        }
    }
    Ok(is_complete)
}
