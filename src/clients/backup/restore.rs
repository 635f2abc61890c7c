//! Restores a backup: for each user the blobs and then the records, then the accounts, and last the names of the
//! buckets.
//!
//! Invariant: the cluster records the progress, so the same command continues an interrupted restore.

use std::collections::HashSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use clap::Args;
use futures::channel::mpsc;
use futures::{SinkExt, StreamExt, TryStreamExt, stream};
use http::Method;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use onggi_admin_wire::message::backup::{BackupSource, MissingRange, RestoreBegun, blob_text, key_range_text};
use onggi_cli_support::https::BoxError;
use onggi_cli_support::store::with_retries;
use onggi_metadata::backup::ReferencedBlob;
use onggi_metadata::owner_change::OwnerChange;

use crate::recent_blobs::RecentBlobs;
use crate::repository::{Damaged, Snapshot, UserPacks, backup_name, blob_name, describe, pieces};
use crate::{JOBS, Job, report_missing_spaces};

const RECONCILIATION_POLL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, Default, Args)]
pub struct Options {
    /// Restore although the master key is lost. Access keys are not restored, and encrypted objects stay unreadable
    #[arg(long)]
    without_master_key: bool,
    /// Continue even if the data of some objects is damaged in the backup; those objects will be unreadable
    #[arg(long)]
    skip_damaged: bool,
    /// Restore a backup that lacks some or all of the buckets and files of some users
    #[arg(long)]
    pub(crate) allow_missing_users: bool,
}

impl Job<'_> {
    pub async fn restore(&self, snapshot: &Snapshot, options: Options) -> Result<()> {
        let target: BackupSource = self.admin.get("/backup").await?;
        ensure!(
            snapshot.level <= target.level,
            "the backup is of release {}: upgrade all machines first",
            snapshot.release
        );
        ensure!(
            target.level >= OwnerChange::KEY_RANGES_LEVEL.0 || !snapshot.users.iter().any(UserPacks::is_partial),
            "the backup has only a part of some users, which this cluster's release cannot restore: upgrade all machines first"
        );
        let lacks_key = target.master_key_check != snapshot.master_key_check;
        ensure!(
            !lacks_key || options.without_master_key,
            "this cluster has another master key than the backup: found a new one with the key of that time in ONGGI_MASTER_KEY. If \
             the key is lost, --without-master-key restores all but access keys and encrypted objects"
        );
        match target.restoring_ms {
            // The packs are verified first, because once a restore has begun, no other backup can be restored into this
            // cluster.
            None => {
                if let Some(user) = snapshot.users.iter().find(|user| user.failure.is_some()) {
                    ensure!(
                        options.allow_missing_users,
                        "this backup lacks the buckets and files of {}, or some of them: choose an earlier one with --at (`onggi admin backup \
                         list` counts the missing users of each), or add --allow-missing-users",
                        user.name
                    );
                }
                let packs = snapshot.users.iter().flat_map(|user| &user.packs).chain(&snapshot.accounts);
                let verify = async |pack: &String| self.repository.pack_files(pack).await.map(drop);
                stream::iter(packs).map(Ok).try_for_each_concurrent(JOBS, &verify).await?;
            }
            Some(begun) => {
                let name = backup_name(begun);
                ensure!(
                    begun == snapshot.time_ms,
                    "another backup is half restored: go on with --at {name}, or found a new cluster"
                );
            }
        }
        self.report.missing_users(snapshot);
        report_missing_spaces(&self.repository, snapshot, self.report).await?;
        let base = format!("/restores/{}", snapshot.time_ms);
        let begun: RestoreBegun = serde_json::from_slice(&self.call(Method::PUT, &base, Bytes::new()).await?)?;
        if !begun.has_accounts {
            for user in &snapshot.users {
                let restored = async {
                    self.put_blobs(&base, user, options).await?;
                    self.put_packs(&format!("{base}/packs?user={}", user.id), &user.packs, JOBS / 2).await
                };
                restored.await.with_context(|| format!("user {}", user.name))?;
            }
        }
        self.put_packs(&format!("{base}/packs?without_master_key={lacks_key}"), &snapshot.accounts, 1).await?;
        for user in snapshot.users.iter().filter(|user| begun.has_accounts && !user.lost.is_empty()) {
            self.report.problem(format!("{}: {} bodies were lost before the backup", user.name, user.lost.len()));
        }
        let (partial, whole): (Vec<&UserPacks>, Vec<&UserPacks>) =
            snapshot.users.iter().partition(|user| user.is_partial());
        if !partial.is_empty() {
            // An interrupted run may have begun the reconciliation.
            self.wait_until_reconciled().await?;
        }
        // The other users come first, because the reconciliation closes their gaps unreported, and may take long.
        self.name_buckets(&base, &whole).await?;
        self.report_missing_ranges().await?;
        if !partial.is_empty() {
            self.call(Method::POST, &format!("{base}/reconciliation"), Bytes::new()).await?;
            self.wait_until_reconciled().await?;
            self.name_buckets(&base, &partial).await?;
        }
        match self.call(Method::DELETE, &base, Bytes::new()).await {
            // The restore has finished, and only the response was lost.
            Err(_) if self.admin.get::<BackupSource>("/backup").await?.restoring_ms.is_none() => Ok(()),
            finished => finished.map(drop),
        }
    }

    async fn name_buckets(&self, base: &str, users: &[&UserPacks]) -> Result<()> {
        for user in users {
            let taken = self.call(Method::POST, &format!("{base}/buckets?user={}", user.id), Bytes::new()).await?;
            for bucket in serde_json::from_slice::<Vec<String>>(&taken)? {
                let reason = "its name went to another user while the backup was made";
                self.report.problem(format!("{}: the bucket `{bucket}` cannot be reached: {reason}", user.name));
            }
        }
        Ok(())
    }

    async fn wait_until_reconciled(&self) -> Result<()> {
        if self.target().await?.is_reconciling {
            eprintln!("waiting until the cluster has reconciled the key ranges: if that takes long, its log says why");
            while self.target().await?.is_reconciling {
                tokio::time::sleep(RECONCILIATION_POLL_INTERVAL).await;
            }
        }
        Ok(())
    }

    async fn target(&self) -> Result<BackupSource> {
        with_retries(0, async || self.admin.get::<BackupSource>("/backup").await).await
    }

    /// Reports the gaps in the buckets that have got their names. Call it before a reconciliation closes them.
    async fn report_missing_ranges(&self) -> Result<()> {
        for MissingRange { bucket, from, to } in self.target().await?.missing_ranges {
            self.report.problem(format!(
                "the backup lacks the objects of the bucket {bucket} {}, because its cluster had lost their key range: \
                 an older backup may have them",
                key_range_text(&from, to.as_deref())
            ));
        }
        Ok(())
    }

    async fn put_packs(&self, path: &str, packs: &[String], jobs: usize) -> Result<()> {
        let put = async |pack: &String| {
            let (records, payloads) = self.repository.pack_files(pack).await?;
            let body = [&(records.len() as u32).to_be_bytes()[..], &records, &payloads].concat();
            self.report.add(body.len());
            self.call(Method::POST, path, body.into()).await.map(drop)
        };
        stream::iter(packs).map(Ok).try_for_each_concurrent(jobs, &put).await
    }

    async fn put_blobs(&self, base: &str, user: &UserPacks, options: Options) -> Result<()> {
        let mut seen = RecentBlobs::default();
        let missing = stream::iter(&user.packs).map(|pack| self.missing(base, user, pack)).buffered(2);
        let missing = missing.map_ok(|blobs| stream::iter(blobs).map(Ok)).try_flatten();
        let put = async |(layout, key): (ReferencedBlob, Bytes)| {
            if user.archived.contains(&blob_name(&layout)) {
                return Ok(());
            }
            let description = describe(&key);
            if user.lost.contains(&blob_name(&layout)) {
                self.report.problem(format!("{}: the bytes of {description} were lost before the backup", user.name));
                return Ok(());
            }
            let counted = AtomicUsize::new(0);
            match with_retries(layout.bytes, async || self.put_blob(base, &layout, &counted).await).await {
                Err(error) if error.is::<Damaged>() && options.skip_damaged => {
                    self.report.problem(format!("{}: {description}: {error}", user.name));
                    Ok(())
                }
                Err(error) if error.is::<Damaged>() => {
                    Err(error.context(format!("{description} (--skip-damaged goes on without it)")))
                }
                outcome => outcome,
            }
        };
        let new =
            missing.try_filter(|(layout, _): &(ReferencedBlob, Bytes)| std::future::ready(seen.insert(layout.blob)));
        new.try_for_each_concurrent(JOBS, &put).await
    }

    async fn missing(&self, base: &str, user: &UserPacks, pack: &str) -> Result<Vec<(ReferencedBlob, Bytes)>> {
        let mut blobs = self.repository.pack_blobs(pack).await?;
        if !blobs.is_empty() {
            let request =
                serde_json::to_vec(&blobs.iter().map(|(layout, _)| blob_text(layout.blob)).collect::<Vec<_>>())?;
            let answer = self.call(Method::POST, &format!("{base}/missing?user={}", user.id), request.into()).await?;
            let missing: HashSet<String> = serde_json::from_slice(&answer)?;
            blobs.retain(|(layout, _)| missing.contains(&blob_text(layout.blob)));
        }
        Ok(blobs)
    }

    /// Uploads one blob. A piece that cannot be read ends the body early, and the node refuses a blob that is too
    /// short. `counted` holds the bytes of this blob that earlier attempts have added to the report.
    async fn put_blob(&self, base: &str, layout: &ReferencedBlob, counted: &AtomicUsize) -> Result<()> {
        let ReferencedBlob { blob, bytes, plain_bytes, chunk_bytes } = *layout;
        let mut path = format!("{base}/blobs/{}?bytes={bytes}&chunk_bytes={chunk_bytes}", blob_text(blob));
        // A release without compression refuses this parameter.
        if plain_bytes != bytes {
            path = format!("{path}&plain_bytes={plain_bytes}");
        }
        let (mut sender, frames) = mpsc::channel::<Result<Frame<Bytes>, BoxError>>(0);
        let send = async move {
            let mut read = 0;
            for piece in pieces(layout) {
                let stored = self.repository.piece(layout, piece).await?;
                read += stored.len();
                self.report.add(read.saturating_sub(counted.fetch_max(read, Ordering::Relaxed)));
                if sender.send(Ok(Frame::data(stored))).await.is_err() {
                    // The node has stopped reading, and its response says why.
                    break;
                }
            }
            anyhow::Ok(())
        };
        let (sent, answer) =
            tokio::join!(send, self.admin.stream(Method::PUT, &path, StreamBody::new(frames).boxed_unsync()));
        sent.and(answer.map(drop))
    }
}
