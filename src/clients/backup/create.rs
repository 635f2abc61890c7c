//! Makes a backup. For each user and team space, it copies the packs of one consistent state and the blobs that they
//! reference, and then the accounts.
//!
//! Invariant: the owners to copy are taken from the backup's own accounts, so that no kind of owner can be left out.
//! The accounts come last, because an object may be encrypted with a new version of a named key.

mod blobs;

use std::cell::Cell;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::convert::Infallible;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use bytes::{Buf, Bytes, BytesMut};
use clap::Args;
use futures::{TryStreamExt, stream};
use http::Method;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use onggi_admin_wire::message::backup::{BackupSource, MissingRange, PACK_HEAD_BYTES};
use onggi_cli_support::https::{Broken, whole};
use onggi_cli_support::store::{PAUSES_S, is_retryable};
use onggi_metadata::backup::{LEVEL, Pack};
use onggi_observability::recent::unix_ms;
use onggi_types::format::Record;
use parking_lot::Mutex;

use crate::recent_blobs::RecentBlobs;
use crate::repository::{
    Damaged, FORMAT, FORMAT_WITH_MISSING_USERS, Owner, Snapshot, UserPacks, blobs_in, external_bodies_in,
    unfetched_buckets_in,
};
use crate::{JOBS, Job, archived};

/// The most passes. A pass is repeated if a blob was freed before it was copied. Each pass is shorter than the last,
/// since less is left to copy.
const PASSES_MAX: usize = 8;
const SILENCE_MAX: Duration = Duration::from_secs(120);
/// The cluster keeps the deleted blobs of a user for a minute after the last request of a backup.
const LEASE_RENEWAL: Duration = Duration::from_secs(if cfg!(test) { 1 } else { 15 });
/// A broken stream of packs has made progress if it was a twentieth longer than the last one that has, and by this many
/// packs.
const PROGRESS_PACKS_MIN: usize = 100;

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
    /// The packs that this run has stored, and whose blobs may still be missing.
    unfinished: HashSet<String>,
    /// The number of waiting external bodies in the packs that have any. Those of earlier runs have none.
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
                copied.push(tokio::select! {
                    user = self.user_or_failure(id, owner, stored) => user?,
                    never = self.renew_lease(id) => match never {},
                });
            }
        }
        Err(anyhow::anyhow!("users were still being deleted after {PASSES_MAX} attempts: try again later"))
    }

    /// Keeps the blobs of a user from being freed while the backup reads only its own location, which may take long.
    async fn renew_lease(&self, id: u64) -> Infallible {
        let path = format!("/backup/lease?user={id}");
        loop {
            tokio::time::sleep(LEASE_RENEWAL).await;
            // Earlier releases lack this route. A blob that is freed in the meantime only causes another pass.
            let _ =
                tokio::time::timeout(LEASE_RENEWAL, self.admin.stream(Method::POST, &path, whole(Bytes::new()))).await;
        }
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
        let mut copied = RecentBlobs::default();
        let mut unreadable = HashSet::new();
        for _ in 0..PASSES_MAX {
            let State { packs, missing } = self.packs(path, stored).await?;
            let has_restored_version = stored.lock().has_restored_version;
            let archived = if has_restored_version {
                archived::unneeded_blobs(&self.repository, &packs, &unreadable).await?
            } else {
                BTreeSet::new()
            };
            let failed = self.copy_blobs(&packs, &archived, stored, &mut copied).await?;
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
            unreadable.extend(failed);
        }
        Err(anyhow::anyhow!(
            "objects are replaced faster than they are copied, and the disks are too full to keep the old ones: free some space, or try again later"
        ))
    }

    /// Stores the packs of one consistent state. Transient errors are retried, as long as the attempts make progress: the
    /// records of a large user take hours, and the packs that are stored are not sent again.
    async fn packs(&self, path: &str, stored: &Mutex<Stored>) -> Result<State> {
        let mut pauses = PAUSES_S.into_iter();
        let mut most_received = 0;
        loop {
            let received = Cell::new(0);
            let outcome = self.packs_once(path, stored, &received).await;
            if received.get() >= most_received + PROGRESS_PACKS_MIN.max(most_received / 20) {
                most_received = received.get();
                pauses = PAUSES_S.into_iter();
            }
            match (outcome, pauses.next()) {
                (Err(error), Some(pause)) if is_retryable(&error) => {
                    tokio::time::sleep(Duration::from_secs(pause)).await
                }
                (outcome, _) => return outcome,
            }
        }
    }

    /// Counts the packs in `received`, also if it fails.
    async fn packs_once(&self, path: &str, stored: &Mutex<Stored>, received: &Cell<usize>) -> Result<State> {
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
                let has_blobs = !blobs_in(&records)?.is_empty();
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
                if has_blobs {
                    stored.unfinished.insert(name.clone());
                }
                if waiting_bodies > 0 {
                    stored.waiting_bodies.insert(name.clone(), waiting_bodies);
                }
                if !unfetched_buckets.is_empty() {
                    stored.unfetched_buckets.insert(name.clone(), unfetched_buckets);
                }
                stored.has_restored_version |= has_restored_version;
                stored.packs.insert(name.clone());
            }
            received.update(|count| count + 1);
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
}

async fn with_timeout<T>(answer: impl Future<Output = T>) -> Result<T> {
    let silent = |_| Broken(format!("the server sent nothing for {} s", SILENCE_MAX.as_secs())).into();
    tokio::time::timeout(SILENCE_MAX, answer).await.map_err(silent)
}

#[cfg(test)]
mod create_test;
#[cfg(test)]
mod large_user_test;
