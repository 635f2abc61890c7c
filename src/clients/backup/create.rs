//! Makes a backup. For each user and team space, it copies the packs of one consistent state and the blobs that they
//! reference, and then the accounts.
//!
//! Invariant: the owners to copy are taken from the backup's own accounts, so that no kind of owner can be left out.
//! The accounts come last, because an object may be encrypted with a new version of a named key.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use bytes::{Buf, Bytes, BytesMut};
use clap::Args;
use futures::{StreamExt, TryStreamExt, stream};
use http::Method;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use onggi_admin_wire::message::backup::{BackupSource, MissingRange, PACK_HEAD_BYTES, PIECE_BYTES, blob_text};
use onggi_cli_support::https::{Broken, Refused, whole};
use onggi_cli_support::store::{PAUSES_S, is_retryable};
use onggi_metadata::backup::{LEVEL, Pack, ReferencedBlob};
use onggi_metadata::contents;
use onggi_metadata::key::{self, BucketKey, Key};
use onggi_metadata::object::Content;
use onggi_observability::recent::unix_ms;
use onggi_types::format::Record;
use parking_lot::Mutex;

use crate::repository::{
    Damaged, FORMAT, FORMAT_WITH_MISSING_USERS, Owner, Snapshot, UserPacks, blob_name, blobs_in, describe,
    external_bodies_in, pieces, unfetched_buckets_in,
};
use crate::{JOBS, Job, archived};

/// The most passes. A pass is repeated if a blob was freed before it was copied. Each pass is shorter than the last,
/// since less is left to copy.
const PASSES_MAX: usize = 8;
/// The error code of a response when too few disks of a blob are up.
const UNAVAILABLE: &str = "Unavailable";
const SILENCE_MAX: Duration = Duration::from_secs(120);

#[derive(Clone, Copy, Debug, Args)]
pub struct Options {
    /// After the backup, keep only this many of the latest backups in the place, and delete the older ones
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..))]
    keep: Option<u32>,
    /// Copy everything again, which replaces damaged files
    #[arg(long)]
    full: bool,
    /// Continue the backups of the cluster that this cluster was restored from. This option is needed only once
    #[arg(long)]
    take_over: bool,
}

/// Marks an error of the cluster while it sends packs, as opposed to an error of the backup location.
#[derive(Debug, thiserror::Error)]
#[error("the cluster did not deliver the records")]
struct Undelivered;

/// The names of the packs of one consistent state.
struct State {
    packs: Vec<String>,
    missing: Vec<MissingRange>,
}

/// The packs of one user that the backup location already has.
#[derive(Default)]
struct Stored {
    packs: HashSet<String>,
    /// The blobs of each pack that this run has stored. These blobs may still be missing.
    unfinished: HashMap<String, Vec<ReferencedBlob>>,
    /// The number of waiting external bodies in each pack that this run has stored. Earlier packs have none.
    waiting_bodies: HashMap<String, u64>,
    /// Likewise, the buckets whose sources are not complete.
    unfetched_buckets: HashMap<String, Vec<String>>,
    /// Whether a pack that this run has stored has a restored version.
    has_restored_version: bool,
    /// Whether existing files are written again.
    is_full: bool,
}

impl Job<'_> {
    /// Makes a backup, and returns its name.
    pub async fn create(&self, options: Options) -> Result<String> {
        let source = self.source().await?;
        let work = async {
            let mut snapshot = self.snapshot(source, options).await?;
            // If the master key has changed meanwhile, the backup's accounts might need a different key than the backup
            // names.
            let current = self.source().await?;
            ensure!(
                current.master_key_check == snapshot.master_key_check,
                "the master key was changed meanwhile: try again"
            );
            // If the level has risen meanwhile, the packs may have records that a cluster at the earlier level cannot read.
            snapshot.level = snapshot.level.max(current.level);
            self.repository.put_snapshot(&snapshot).await?;
            self.report.missing_users(&snapshot);
            self.report.waiting_bodies(&snapshot);
            // No backups are deleted if data is lost, because an older backup may be the only one that has it.
            if let Some(keep) = options.keep
                && snapshot.users.iter().all(UserPacks::is_complete)
            {
                let deleted = self.repository.prune(keep as usize).await;
                self.report.counts.lock().deleted_backups =
                    deleted.context("the backup is made, but older ones stay")?;
            }
            Ok(snapshot.name())
        };
        self.repository.with_lock(work).await
    }

    /// Describes the cluster. Fails if it may have records that this release cannot read.
    async fn source(&self) -> Result<BackupSource> {
        let source: BackupSource = self.admin.get("/backup").await?;
        ensure!(source.level <= LEVEL.0, "the cluster runs release {}: make its backups with that", source.release);
        Ok(source)
    }

    async fn snapshot(&self, source: BackupSource, options: Options) -> Result<Snapshot> {
        let BackupSource { cluster, founded_ms, release, level, master_key_check, known_key_checks, .. } = source;
        let is_full = options.full;
        let mut time_ms = unix_ms(SystemTime::now());
        let mut known_packs = HashMap::new();
        match self.repository.names().await?.last() {
            None => {
                eprintln!("a restore needs the master key, which is not in the backup: keep a copy of it elsewhere")
            }
            Some(name) => match self.repository.snapshot(name).await {
                Err(error) if is_full && error.is::<Damaged>() => {}
                last => {
                    let last = last?;
                    let is_same =
                        last.master_key_check == master_key_check || known_key_checks.contains(&last.master_key_check);
                    ensure!(is_same, "this place has backups of another cluster, or master key: use a new place");
                    // Otherwise a new, empty cluster would push out the backups that it is to be restored from.
                    ensure!(
                        last.founded_ms == founded_ms || options.take_over,
                        "this place has backups of another cluster: if this one was restored from them, add --take-over once"
                    );
                    // The new backup must sort last by name, whatever the clock says.
                    time_ms = time_ms.max(last.time_ms + 1);
                    let complete = last.users.into_iter().filter(|user| user.has_all_blobs() && !is_full);
                    known_packs.extend(complete.map(|user| (user.id, user.packs)));
                }
            },
        }
        let (accounts, users) = self.accounts_and_owners(known_packs, is_full).await?;
        let format = if users.iter().any(|user| user.failure.is_some()) { FORMAT_WITH_MISSING_USERS } else { FORMAT };
        Ok(Snapshot { format, time_ms, cluster, founded_ms, release, level, master_key_check, accounts, users })
    }

    /// Copies the accounts, then their owners, and repeats that until the accounts have exactly the owners that were
    /// copied. `known_packs` lists, by owner, the packs that the backup location already has.
    async fn accounts_and_owners(
        &self,
        mut known_packs: HashMap<u64, Vec<String>>,
        is_full: bool,
    ) -> Result<(Vec<String>, Vec<UserPacks>)> {
        let stored_accounts = Mutex::new(Stored { is_full, ..Stored::default() });
        let mut copied: Vec<UserPacks> = Vec::new();
        for pass in 0..=PASSES_MAX {
            let is_last_pass = pass == PASSES_MAX;
            let accounts = self.packs("/backup/packs", &stored_accounts).await?.packs;
            let mut owners = self.repository.owners(&accounts).await?;
            // The files of an owner who was deleted meanwhile may have been handed over to an owner who was read
            // earlier.
            if copied.iter().any(|user| !owners.contains_key(&user.id)) {
                if is_last_pass {
                    break;
                }
                let complete = copied.drain(..).filter(UserPacks::has_all_blobs);
                known_packs.extend(complete.map(|user| (user.id, user.packs)));
            }
            for user in &copied {
                owners.remove(&user.id);
            }
            if owners.is_empty() || is_last_pass {
                // If owners keep being created, the new owners of the last pass are backed up in their initial, empty
                // state.
                copied.extend(owners.into_iter().map(|(id, owner)| UserPacks::empty(id, owner)));
                return Ok((accounts, copied));
            }
            for (id, owner) in owners {
                let packs = known_packs.remove(&id).into_iter().flatten().collect();
                let stored = Stored { packs, is_full, ..Stored::default() };
                copied.push(self.user_or_failure(id, owner, stored).await?);
            }
        }
        Err(anyhow::anyhow!("users were still being deleted after {PASSES_MAX} attempts: try again later"))
    }

    /// Copies a user. If the cluster cannot read the user, it records why, and copies the groups that can be read. A lost
    /// group thus stops neither the backup of the other users, nor that of the user's other buckets and key ranges.
    async fn user_or_failure(&self, id: u64, owner: Owner, stored: Stored) -> Result<UserPacks> {
        let stored = Mutex::new(stored);
        let failure = match self.user(id, &owner, &format!("/backup/packs?user={id}"), &stored).await {
            Ok(user) => return Ok(user),
            Err(error) => self.failure_of_user(&owner, error).await?,
        };
        let readable = match self.user(id, &owner, &format!("/backup/partial-packs?user={id}"), &stored).await {
            Ok(user) => user,
            Err(error) => {
                self.failure_of_user(&owner, error).await?;
                UserPacks::empty(id, owner)
            }
        };
        Ok(UserPacks { failure: Some(failure), ..readable })
    }

    /// Returns the text of an error that concerns only this user, and fails with any other.
    async fn failure_of_user(&self, owner: &Owner, error: anyhow::Error) -> Result<String> {
        // If the cluster does not answer at all, every other user would fail too.
        if error.is::<Undelivered>() && self.source().await.is_ok() {
            Ok(format!("{error:#}"))
        } else {
            Err(error.context(format!("user {}", owner.name)))
        }
    }

    async fn user(&self, id: u64, owner: &Owner, path: &str, stored: &Mutex<Stored>) -> Result<UserPacks> {
        let is_full = stored.lock().is_full;
        let mut copied = HashSet::new();
        let mut unreadable = HashSet::new();
        for _ in 0..PASSES_MAX {
            let State { packs, missing } = self.packs(path, stored).await?;
            let mut blobs: HashMap<String, ReferencedBlob> = HashMap::new();
            for pack in &packs {
                let stored = stored.lock();
                blobs.extend(
                    stored.unfinished.get(pack).into_iter().flatten().map(|layout| (blob_name(layout), *layout)),
                );
            }
            let has_restored_version = stored.lock().has_restored_version;
            let archived = if has_restored_version {
                archived::unneeded_blobs(&self.repository, &packs, &unreadable).await?
            } else {
                BTreeSet::new()
            };
            blobs.retain(|name, _| !copied.contains(name) && !archived.contains(name));
            let failed = self.copy_blobs(&blobs, is_full).await?;
            // A blob that is still referenced after it could not be read was not freed, so it is lost.
            if failed.is_subset(&unreadable) {
                self.report_lost(&owner.name, &packs, &failed).await?;
                let lost = failed.into_iter().collect();
                let waiting_bodies: u64 =
                    packs.iter().filter_map(|pack| stored.lock().waiting_bodies.get(pack).copied()).sum();
                let unfetched = packs.iter().filter_map(|pack| stored.lock().unfetched_buckets.get(pack).cloned());
                let unfetched_buckets = unfetched.flatten().collect();
                return Ok(UserPacks {
                    id,
                    name: owner.name.clone(),
                    is_space: owner.is_space,
                    packs,
                    lost,
                    archived,
                    waiting_bodies,
                    unfetched_buckets,
                    failure: None,
                    missing,
                });
            }
            copied.extend(blobs.into_keys().filter(|name| !failed.contains(name)));
            unreadable.extend(failed);
        }
        Err(anyhow::anyhow!(
            "objects are replaced faster than they are copied, and the disks are too full to keep the old ones: free some space, or try again later"
        ))
    }

    /// Stores the packs of one consistent state. Transient errors are retried.
    async fn packs(&self, path: &str, stored: &Mutex<Stored>) -> Result<State> {
        let mut pauses = PAUSES_S.into_iter();
        loop {
            match (self.packs_once(path, stored).await, pauses.next()) {
                (Err(error), Some(pause)) if is_retryable(&error) => {
                    tokio::time::sleep(Duration::from_secs(pause)).await
                }
                (outcome, _) => return outcome,
            }
        }
    }

    async fn packs_once(&self, path: &str, stored: &Mutex<Stored>) -> Result<State> {
        let known: Vec<u8> = stored.lock().packs.iter().flat_map(hex::decode).flatten().collect();
        let answer = with_timeout(self.admin.stream(Method::POST, path, whole(known))).await;
        let body = answer.and_then(|body| body).context(Undelivered)?;
        let missing = Mutex::new(Vec::new());
        let frames = stream::try_unfold((body, BytesMut::new()), async |(mut body, mut buffer)| {
            let mut head = self.read_exact(&mut body, &mut buffer, PACK_HEAD_BYTES).await?;
            let name = head.split_to(32);
            let sizes = [head.get_u32(), head.get_u32()];
            let records = self.read_exact(&mut body, &mut buffer, sizes[0] as usize).await?;
            let payloads = self.read_exact(&mut body, &mut buffer, sizes[1] as usize).await?;
            if name.iter().any(|byte| *byte != 0) {
                return Ok(Some(((hex::encode(name), records, payloads), (body, buffer))));
            }
            if !records.is_empty() {
                *missing.lock() = serde_json::from_slice(&records)?;
            }
            anyhow::Ok(None)
        });
        let store = async |(name, records, payloads): (String, Bytes, Bytes)| {
            if !records.is_empty() {
                let blobs = blobs_in(&records)?;
                let mut waiting_bodies = 0;
                for (key, body) in external_bodies_in(&records)? {
                    match body.left_out {
                        Some(reason) if !body.is_at_source => {
                            eprintln!("the takeover has left out the data of `{key}`: {reason}")
                        }
                        _ => waiting_bodies += 1,
                    }
                }
                let unfetched_buckets = unfetched_buckets_in(&records)?;
                let has_restored_version = archived::has_restored_version(&Pack::from_bytes(&records)?.rows)?;
                let bytes = records.len() + payloads.len();
                let replace = stored.lock().is_full;
                if self.repository.put_pack(&name, records, payloads, replace).await? {
                    self.report.add(bytes);
                }
                let mut stored = stored.lock();
                stored.unfinished.insert(name.clone(), blobs.into_iter().map(|(layout, _)| layout).collect());
                stored.waiting_bodies.insert(name.clone(), waiting_bodies);
                stored.unfetched_buckets.insert(name.clone(), unfetched_buckets);
                stored.has_restored_version |= has_restored_version;
                stored.packs.insert(name.clone());
            }
            Ok(name)
        };
        let packs = frames.map_ok(&store).try_buffered(JOBS).try_collect().await?;
        Ok(State { packs, missing: missing.into_inner() })
    }

    async fn read_exact(&self, body: &mut Incoming, buffer: &mut BytesMut, bytes: usize) -> Result<Bytes> {
        while buffer.len() < bytes {
            buffer.extend_from_slice(&self.read_frame(body).await.context(Undelivered)?);
        }
        Ok(buffer.split_to(bytes).freeze())
    }

    async fn read_frame(&self, body: &mut Incoming) -> Result<Bytes> {
        let frame = with_timeout(body.frame()).await?.ok_or_else(|| Broken("the records broke off".into()))?;
        Ok(frame.map_err(|error| self.admin.broken(&error))?.into_data().unwrap_or_default())
    }

    /// Copies the blobs, and returns the names of those that the cluster cannot deliver and the backup location lacks.
    async fn copy_blobs(&self, blobs: &HashMap<String, ReferencedBlob>, replace: bool) -> Result<HashSet<String>> {
        let mut ordered: Vec<&ReferencedBlob> = blobs.values().collect();
        // Blobs are read in the order in which they were written, which is fastest for disks.
        ordered.sort_by_key(|layout| layout.blob.created_ms());
        let all = ordered.into_iter().flat_map(|layout| pieces(layout).map(move |piece| (layout, piece)));
        let is_gone = |refused: &Refused| ["NotFound", "Corrupt", UNAVAILABLE].contains(&refused.code.as_str());
        let copy = async |(layout, piece): (&ReferencedBlob, u64)| match self.copy_piece(layout, piece, replace).await {
            Ok(()) => Ok(None),
            Err(error) if error.downcast_ref().is_some_and(is_gone) => {
                // An earlier backup may have stored the piece.
                Ok((!self.repository.has_piece(layout, piece).await?).then(|| blob_name(layout)))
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

    async fn report_lost(&self, user: &str, packs: &[String], lost: &HashSet<String>) -> Result<()> {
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

async fn with_timeout<T>(answer: impl Future<Output = T>) -> Result<T> {
    let silent = |_| Broken(format!("the server sent nothing for {} s", SILENCE_MAX.as_secs())).into();
    tokio::time::timeout(SILENCE_MAX, answer).await.map_err(silent)
}

#[cfg(test)]
mod create_test;
