//! Queues the freed blobs that are only noted in the metadata store, after a restart or an overflow of the queue.
//!
//! Invariant: a group that does not answer holds up no other. Its notes stay, and only they are read again later, because
//! the blobs of all other notes are in the queue already.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use super::Sweeper;
use super::deleted::{BATCH_BLOBS, TICK_BATCHES_MAX};
use crate::error::Result;
use crate::id::{BlobId, GroupId, OwnerKey};

/// The pause before skipped notes are read again. The first is short, because groups have no leaders just after a start.
const RETRY_PAUSE_MIN: Duration = Duration::from_secs(1);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(300);

#[derive(Default)]
pub(super) struct NotesScan {
    pass: Option<Pass>,
    retry: Option<Retry>,
}

#[derive(Default)]
struct Pass {
    after: Option<BlobId>,
    /// Without it, the pass is about the notes of all owners.
    retried: Option<Retry>,
    failed_groups: BTreeSet<GroupId>,
    skipped: BTreeSet<OwnerKey>,
}

/// The owners whose notes a pass has skipped.
struct Retry {
    owners: BTreeSet<OwnerKey>,
    pause: Duration,
    due_at: Instant,
}

impl Pass {
    fn into_retry(self, now: Instant) -> Option<Retry> {
        let pause = self.retried.map_or(RETRY_PAUSE_MIN, |retried| (2 * retried.pause).min(RETRY_PAUSE_MAX));
        (!self.skipped.is_empty()).then(|| Retry { owners: self.skipped, pause, due_at: now + pause })
    }
}

impl Sweeper {
    /// Continues the scan, for as long as the queue has space.
    pub(super) async fn queue_notes(&self, scan: &mut NotesScan) -> Result<()> {
        let parts = &self.parts;
        for _ in 0..TICK_BATCHES_MAX {
            if !parts.freed.is_half_empty() {
                break;
            }
            if scan.pass.is_none() {
                if parts.freed.take_incomplete() {
                    *scan = NotesScan { pass: Some(Pass::default()), retry: None };
                } else if let Some(retry) = scan.retry.take_if(|retry| retry.due_at <= parts.clock.now()) {
                    scan.pass = Some(Pass { retried: Some(retry), ..Pass::default() });
                }
            }
            let Some(pass) = &mut scan.pass else { break };
            let page = parts.metadata.list_freed(pass.after, BATCH_BLOBS).await?;
            if let Some(last) = page.last().copied() {
                self.queue_page(pass, page).await?;
                pass.after = Some(last);
            } else {
                scan.retry = scan.pass.take().and_then(|pass| pass.into_retry(parts.clock.now()));
            }
        }
        Ok(())
    }

    async fn queue_page(&self, pass: &mut Pass, mut page: Vec<BlobId>) -> Result<()> {
        let parts = &self.parts;
        if let Some(retried) = &pass.retried {
            page.retain(|blob| retried.owners.contains(&blob.owner()));
        }
        for (group, mut blobs) in parts.references.by_group(page) {
            if !pass.failed_groups.contains(&group) {
                // A recovery without this disk may have undone a delete.
                match parts.references.unreferenced(group, blobs.clone()).await {
                    Ok(unreferenced) => {
                        let freed: BTreeSet<BlobId> = unreferenced.iter().copied().collect();
                        blobs.retain(|blob| !freed.contains(blob));
                        if !blobs.is_empty() {
                            parts.metadata.forget_freed(blobs).await?;
                        }
                        parts.freed.send(unreferenced);
                        continue;
                    }
                    Err(error) => {
                        tracing::debug!(group = group.0, %error, "cannot check the deleted blobs of a group yet")
                    }
                }
                pass.failed_groups.insert(group);
            }
            pass.skipped.extend(blobs.iter().map(|blob| blob.owner()));
        }
        Ok(())
    }
}
