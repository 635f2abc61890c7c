//! Notices that a copy of the cluster's disks uses the same remote tier (docs/internals/tiers.md). Both would take the
//! blobs of the other for orphans. Each leaves a new mark on the remote now and then, which the other does not know.
//!
//! Invariant: a mark is committed before it is written, and the remote is listed before the marks are read. So a
//! cluster never takes one of its own marks for a foreign one.

use bytes::Bytes;

use super::remote_blobs::{RemoteBlobs, TierStore};
use super::retry::with_retries;
use crate::error::{Error, ErrorKind, Result};
use crate::metadata::tier::TierRecord;
use crate::remote::{ListOptions, PutOptions, RemoteBody, RemoteResult};

impl TierStore {
    fn mark_key(&self, mark: u64) -> String {
        format!("{}{mark:016x}", self.marks_directory)
    }

    /// Returns the marks on the remote. Each cluster has one or two there, so one page is enough.
    async fn marks(&self) -> RemoteResult<Vec<u64>> {
        let options = ListOptions { prefix: self.marks_directory.clone(), ..ListOptions::default() };
        let page = with_retries(|| self.store.list(&options)).await?;
        let parse = |key: &str| {
            let mark = u64::from_str_radix(key.strip_prefix(&self.marks_directory)?, 16).ok()?;
            (self.mark_key(mark) == key).then_some(mark)
        };
        Ok(page.objects.iter().filter_map(|object| parse(&object.key)).collect())
    }

    async fn delete_marks(&self, marks: &[u64]) -> RemoteResult<()> {
        let keys: Vec<String> = marks.iter().map(|mark| self.mark_key(*mark)).collect();
        self.delete_all(&keys).await.map(drop)
    }
}

impl RemoteBlobs {
    /// Replaces this cluster's mark on the remote by `new`, unless the last mark has not arrived there yet.
    pub(super) async fn renew_mark(&self, tier: &TierRecord, new: u64) -> Result<()> {
        let store = self.connect(tier).await?;
        let mut present = store.marks().await?;
        let known = self.context().marks(tier.id).await?;
        let mark = match known.last() {
            Some(last) if !present.contains(last) => *last,
            _ => {
                self.context().add_mark(tier.id, new).await?;
                new
            }
        };
        let key = store.mark_key(mark);
        let options = PutOptions::default();
        with_retries(|| store.store.put(&key, &options, RemoteBody::from_bytes(Bytes::new()))).await?;
        present.retain(|older| known.contains(older));
        Ok(store.delete_marks(&present).await?)
    }

    async fn foreign_marks(&self, tier: &TierRecord, store: &TierStore) -> Result<Vec<u64>> {
        let mut present = store.marks().await?;
        let known = self.context().marks(tier.id).await?;
        present.retain(|mark| !known.contains(mark));
        Ok(present)
    }

    /// Fails with `Conflict` if another cluster uses the directory of the tier, or has used it.
    pub async fn check_sole_user(&self, tier: &TierRecord) -> Result<()> {
        if self.foreign_marks(tier, &self.connect(tier).await?).await?.is_empty() {
            return Ok(());
        }
        let context = format!(
            "another copy of this store has used the tier, so nothing is deleted there; once that copy is gone for good, \
             run `onggi admin tier claim {}`",
            tier.class
        );
        Err(Error::new(ErrorKind::Conflict, context))
    }

    /// Deletes the marks of other clusters. One that still runs leaves a new mark.
    pub async fn claim(&self, tier: &TierRecord) -> Result<()> {
        let store = self.connect(tier).await?;
        Ok(store.delete_marks(&self.foreign_marks(tier, &store).await?).await?)
    }

    /// Deletes these marks of a tier that was removed.
    pub async fn delete_marks(&self, tier: &TierRecord, marks: &[u64]) -> Result<()> {
        let store = self.connect(tier).await?;
        let mut present = store.marks().await?;
        present.retain(|mark| marks.contains(mark));
        Ok(store.delete_marks(&present).await?)
    }
}
