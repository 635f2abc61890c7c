//! Notices that a copy of the cluster's disks uses the same remote tier (docs/internals/tiers.md). Both would take the
//! blobs of the other for orphans. Each leaves a new mark on the remote now and then, which the other does not know. A
//! copy whose original stays stopped sees no such mark, and is known by the fingerprints of its disks.
//!
//! Invariant: a mark is committed before it is written, and the remote is listed before the marks are read. So a
//! cluster never takes one of its own marks for a foreign one.

use super::remote_blobs::{RemoteBlobs, TierStore};
use super::retry::with_retries;
use crate::error::{Error, ErrorKind, Result};
use crate::id::NodeId;
use crate::metadata::tier::marks::{DiskFingerprint, TierMarksRecord};
use crate::metadata::tier::{TierChange, TierRecord};
use crate::remote::{ListOptions, RemoteResult};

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
        let known = self.context().marks(tier.id).await?.marks;
        // Another cluster that knows the last mark would delete it as its own, again and again.
        let is_alone = present.iter().all(|mark| known.contains(mark));
        let mark = match known.last() {
            Some(last) if is_alone && !present.contains(last) => *last,
            _ => {
                self.context().commit(TierChange::AddTierMark { tier: tier.id, mark: new }).await?;
                new
            }
        };
        store.put_empty(store.mark_key(mark)).await?;
        present.retain(|older| known.contains(older));
        Ok(store.delete_marks(&present).await?)
    }

    /// Records the fingerprint of this disk, unless the cluster has it.
    pub(super) async fn note_disk(&self, tier: &TierRecord, node: NodeId, fingerprint: &DiskFingerprint) -> Result<()> {
        if self.context().marks(tier.id).await?.has_fingerprint(node, fingerprint) {
            return Ok(());
        }
        self.context().commit(TierChange::NoteTierDisk { tier: tier.id, node, fingerprint: fingerprint.clone() }).await
    }

    /// Returns the marks of other clusters, and the record of this one.
    async fn foreign_marks(&self, tier: &TierRecord, store: &TierStore) -> Result<(Vec<u64>, TierMarksRecord)> {
        let mut present = store.marks().await?;
        let known = self.context().marks(tier.id).await?;
        present.retain(|mark| !known.marks.contains(mark));
        Ok((present, known))
    }

    /// Fails with `Conflict` if this cluster is a copy, or if another one has used the directory of the tier.
    pub async fn check_sole_user(&self, tier: &TierRecord) -> Result<TierMarksRecord> {
        let (foreign, known) = self.foreign_marks(tier, &self.connect(tier).await?).await?;
        let finding = if known.is_copy {
            "this store runs on a copy of its data directories, or on other machines"
        } else if foreign.is_empty() {
            return Ok(known);
        } else {
            "another copy of this store has used the tier"
        };
        let context = format!(
            "{finding}, so nothing is deleted from the tier; if no other copy will ever run again, run `onggi admin tier \
             claim {}`",
            tier.class
        );
        Err(Error::new(ErrorKind::Conflict, context))
    }

    /// Declares this cluster the only one, and deletes the marks of the others. One that still runs leaves a new mark.
    pub async fn claim(&self, tier: &TierRecord) -> Result<()> {
        let store = self.connect(tier).await?;
        let (foreign, _) = self.foreign_marks(tier, &store).await?;
        store.delete_marks(&foreign).await?;
        self.context().commit(TierChange::ClaimTier { tier: tier.id }).await
    }

    /// Deletes these marks of a tier that was removed.
    pub async fn delete_marks(&self, tier: &TierRecord, marks: &[u64]) -> Result<()> {
        let store = self.connect(tier).await?;
        let mut present = store.marks().await?;
        present.retain(|mark| marks.contains(mark));
        Ok(store.delete_marks(&present).await?)
    }
}
