//! Copies the blobs that the packs of one user refer to, and reports those that the cluster has lost. The blobs are read back
//! from the stored packs in batches, so the memory does not grow with their number.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::atomic::Ordering;

use anyhow::{Result, ensure};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use http::Method;
use onggi_admin_wire::message::backup::{PIECE_BYTES, blob_text};
use onggi_cli_support::https::{Refused, whole};
use onggi_metadata::backup::ReferencedBlob;
use onggi_metadata::contents;
use onggi_metadata::key::{self, BucketKey, Key};
use onggi_metadata::object::Content;
use parking_lot::Mutex;

use super::{Stored, with_timeout};
use crate::recent_blobs::{REMEMBERED_MIN, RecentBlobs};
use crate::repository::{blob_name, describe, pieces};
use crate::{JOBS, Job};

/// The error code of a response when too few disks of a blob are up.
const UNAVAILABLE: &str = "Unavailable";

/// A batch ends with the pack that brings it to this many blobs.
const BATCH_BLOBS: usize = REMEMBERED_MIN / 2;

#[derive(Default)]
struct Batch<'a> {
    blobs: Vec<ReferencedBlob>,
    /// The packs that need no blob but these, and those that were copied before.
    packs: Vec<&'a String>,
}

impl Job<'_> {
    /// Copies the blobs of the unfinished ones among `packs`, except the `archived` blobs. Returns the names of those that
    /// the cluster cannot deliver and the backup location lacks.
    pub(super) async fn copy_blobs(
        &self,
        packs: &[String],
        archived: &BTreeSet<String>,
        stored: &Mutex<Stored>,
        copied: &mut RecentBlobs,
    ) -> Result<HashSet<String>> {
        let is_full = stored.lock().is_full;
        let unfinished: Vec<&String> = packs.iter().filter(|pack| stored.lock().unfinished.contains(*pack)).collect();
        let mut failed = HashSet::new();
        let mut rest = unfinished.as_slice();
        while !rest.is_empty() {
            let Batch { blobs, mut packs } = self.next_batch(&mut rest, archived, copied).await?;
            let lacking = self.copy_batch(blobs, is_full).await?;
            if !lacking.is_empty() {
                lacking.iter().for_each(|layout| copied.remove(layout.blob));
                failed.extend(lacking.iter().map(blob_name));
                packs = self.packs_without(&failed, packs).await?;
            }
            let mut stored = stored.lock();
            for pack in packs {
                stored.unfinished.remove(pack);
            }
        }
        Ok(failed)
    }

    /// Takes packs from the start of `rest`, and adds their blobs to `copied`.
    async fn next_batch<'a>(
        &self,
        rest: &mut &[&'a String],
        archived: &BTreeSet<String>,
        copied: &mut RecentBlobs,
    ) -> Result<Batch<'a>> {
        let mut batch = Batch::default();
        let mut reads = stream::iter(*rest).map(|pack| self.repository.pack_blobs(pack)).buffered(JOBS);
        while batch.blobs.len() < BATCH_BLOBS
            && let Some(&pack) = rest.split_off_first()
            && let Some(blobs) = reads.try_next().await?
        {
            let (skipped, needed): (Vec<ReferencedBlob>, Vec<ReferencedBlob>) =
                blobs.into_iter().map(|(layout, _)| layout).partition(|layout| archived.contains(&blob_name(layout)));
            batch.blobs.extend(needed.into_iter().filter(|layout| copied.insert(layout.blob)));
            if skipped.is_empty() {
                batch.packs.push(pack);
            }
        }
        Ok(batch)
    }

    /// Returns those of the packs that refer to none of the blobs with these names.
    async fn packs_without<'a>(&self, names: &HashSet<String>, packs: Vec<&'a String>) -> Result<Vec<&'a String>> {
        let unless_named = async |pack: &'a String| {
            let blobs = self.repository.pack_blobs(pack).await?;
            Ok(blobs.iter().all(|(layout, _)| !names.contains(&blob_name(layout))).then_some(pack))
        };
        let checked = stream::iter(packs).map(&unless_named).buffered(JOBS);
        checked.try_filter_map(async |pack| Ok(pack)).try_collect().await
    }

    /// Copies the blobs, and returns those that the cluster cannot deliver and the backup location lacks.
    async fn copy_batch(&self, mut blobs: Vec<ReferencedBlob>, replace: bool) -> Result<Vec<ReferencedBlob>> {
        // Blobs are read in the order in which they were written, which is fastest for disks.
        blobs.sort_unstable_by_key(|layout| (layout.blob.created_ms(), layout.blob));
        // Two writes of one file must not run at once.
        blobs.dedup_by_key(|layout| layout.blob);
        let all = blobs.iter().flat_map(|layout| pieces(layout).map(move |piece| (layout, piece)));
        let is_gone = |refused: &Refused| ["NotFound", "Corrupt", UNAVAILABLE].contains(&refused.code.as_str());
        let copy = async |(layout, piece): (&ReferencedBlob, u64)| match self.copy_piece(layout, piece, replace).await {
            Ok(()) => Ok(None),
            Err(error) if error.downcast_ref().is_some_and(is_gone) => {
                // An earlier backup may have stored the piece.
                Ok((!self.repository.has_piece(layout, piece).await?).then_some(*layout))
            }
            Err(error) => Err(error),
        };
        let outcomes = stream::iter(all).map(|piece| copy(piece)).buffer_unordered(JOBS);
        outcomes.try_filter_map(async |failed| Ok(failed)).try_collect().await
    }

    async fn copy_piece(&self, layout: &ReferencedBlob, piece: u64, replace: bool) -> Result<()> {
        if !replace && self.repository.has_piece(layout, piece).await? {
            return Ok(());
        }
        let ReferencedBlob { blob, bytes, chunk_bytes, .. } = *layout;
        let path = format!("/backup/blobs/{}?bytes={bytes}&chunk_bytes={chunk_bytes}&piece={piece}", blob_text(blob));
        let stored = self.read_piece(&path).await?;
        let expected = (layout.stored_bytes() - piece * PIECE_BYTES).min(PIECE_BYTES);
        ensure!(stored.len() as u64 == expected, "a piece has {} bytes instead of {expected}", stored.len());
        self.report.add(stored.len());
        self.repository.put_piece(layout, piece, stored).await
    }

    /// Reads one piece of a blob. It waits only once per backup for disks that are down, because there may be millions
    /// of blobs on them.
    async fn read_piece(&self, path: &str) -> Result<Bytes> {
        let is_unavailable = |read: &Result<Bytes>| {
            let refused = read.as_ref().err().and_then(|error| error.downcast_ref::<Refused>());
            refused.is_some_and(|refused| refused.code == UNAVAILABLE)
        };
        if self.report.has_waited_for_disks.load(Ordering::Relaxed) {
            let once =
                async { self.admin.collect(self.admin.stream(Method::GET, path, whole(Bytes::new())).await?).await };
            let read = with_timeout(once).await.and_then(|read| read);
            if read.is_ok() || is_unavailable(&read) {
                return read;
            }
        }
        let read = self.call(Method::GET, path, Bytes::new()).await;
        self.report.has_waited_for_disks.fetch_or(is_unavailable(&read), Ordering::Relaxed);
        read
    }

    pub(super) async fn report_lost(&self, user: &str, packs: &[String], lost: &HashSet<String>) -> Result<()> {
        let mut uploads = BTreeMap::new();
        let packs = if lost.is_empty() { &[][..] } else { packs };
        let report_loss =
            |key: &[u8]| self.report.problem(format!("{user}: the cluster has lost the bytes of {}", describe(key)));
        for pack in packs {
            let blobs = self.repository.pack_blobs(pack).await?;
            for (_, key) in blobs.into_iter().filter(|(layout, _)| lost.contains(&blob_name(layout))) {
                match key::parse(&key)? {
                    Key::Bucket(_, BucketKey::Part { upload, .. }) => drop(uploads.insert(upload, Some(key))),
                    _ => report_loss(&key),
                }
            }
        }
        // A lost part is reported as the object that it belongs to, unless its upload is unfinished.
        for pack in if uploads.is_empty() { &[] } else { packs } {
            for row in self.repository.pack_rows(pack).await? {
                if let Some((Content::Parts { upload, .. }, _)) = contents::referenced_by(&row.key, &row.value)?
                    && let Some(part) = uploads.get_mut(&upload)
                {
                    *part = None;
                    report_loss(&row.key);
                }
            }
        }
        uploads.into_values().flatten().for_each(|part| report_loss(&part));
        Ok(())
    }
}
