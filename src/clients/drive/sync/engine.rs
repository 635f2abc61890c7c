//! The sync engine: scans both sides, makes a plan and carries it out, until nothing is left to do.
//!
//! Files are synced to disk before the state database records them, so that a power failure never looks like a
//! deletion.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use futures::StreamExt;
use onggi_cli_support::language::pick;
use onggi_cli_support::progress::{Line, bar};
use onggi_tasks::spawn_blocking;

use super::disk::{Changed, Disk};
use super::execute::OperationContext;
use super::last_copies::{self, DriveCopy};
use super::neighbours::{Neighbours, Origins, creates_entry};
use super::plan::{Action, Operation, groups, plan, plan_beside_moves};
use super::remote::RemoteTree;
use super::saving::Round;
use super::scan::scan;
use super::state::{self, Change, Pair, State, StateNotWritten};
use super::timeline;
use super::tree::{LocalItem, Trees, ancestors, below, is_below, parent_of};
use crate::client::{DriveClient, is_retryable};
use crate::session::FILES_MAX;
use crate::sharing;
use crate::sync::excluded::{Excluded, is_ignore_file};

/// Interval for writing finished operations to the state database. Each write requires a sync of the disk.
const COMMIT_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum number of rounds in a pass, and of consecutive rounds without progress. If files keep changing, a later
/// pass continues.
const ROUNDS_MAX: usize = 100;
const IDLE_ROUNDS_MAX: usize = 3;
/// Maximum number of scans in a round. A scan does not enter a folder with a new ignore file, so nested ignore files
/// take one scan for each level.
const LEVELS_MAX: usize = 100;
/// The key of the folder in which WebDAV shows what others share.
const SHARES_FOLDER: &str = "shared with me";

pub struct Engine {
    client: Arc<DriveClient>,
    disk: Disk,
    state: State,
    remote: RemoteTree,
    neighbours: Neighbours,
    /// The entries of the other synced folders, if the last plan had new entries.
    origins: Origins,
    trees: Trees,
}

/// The result of one pass.
#[derive(Debug, Default)]
pub struct Outcome {
    pub counts: Counts,
    /// Error messages of failed operations, by key.
    pub problems: BTreeMap<String, String>,
    /// Some of the problems are temporary, so that a retry may succeed.
    pub has_transient_problems: bool,
    /// No files were changing during the scan, and nothing is left to do except for the problems.
    pub is_settled: bool,
}

/// The results of operations that were carried out concurrently.
#[derive(Default)]
struct OperationResults {
    changes: Vec<Change>,
    /// Keys of entries that have changed since the scan.
    changed: Vec<String>,
    /// Number of consecutive operations that failed with a temporary error.
    consecutive_failures: usize,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct Counts {
    pub uploaded: u64,
    pub downloaded: u64,
    pub moved: u64,
    pub folders_made: u64,
    pub removed_here: u64,
    pub removed_there: u64,
    pub set_aside: u64,
    pub adjusted: u64,
}

impl Engine {
    pub async fn open(
        client: Arc<DriveClient>,
        dir: &Path,
        path: &str,
        device: &str,
        excluded: Excluded,
    ) -> Result<Self> {
        let mut remote = RemoteTree::open(&client, path, excluded).await?;
        let disk = Disk::open(dir, device)?;
        let pair = Pair::new(&client, remote.id.clone());
        let state = State::open(&disk.hidden(state::FILE), &pair)?;
        remote.continue_from(state.timeline()?);
        let trees = Trees { synced: state.synced()?, ..Trees::default() };
        disk.recover(&trees.synced)?;
        let mut neighbours = Neighbours::open(client.home(), dir, &pair);
        neighbours.publish(&trees.synced);
        Ok(Self { client, disk, state, remote, neighbours, origins: Origins::default(), trees })
    }

    pub fn client(&self) -> &DriveClient {
        &self.client
    }

    pub fn pair(&self) -> Pair {
        Pair::new(&self.client, self.remote.id.clone())
    }

    /// Returns the cursor up to which changes of the drive have been read.
    pub fn cursor(&self) -> Option<&str> {
        self.remote.cursor()
    }

    /// Lists the keys of local entries that cannot be synced, each with a text that has its path and the reason.
    pub fn unsyncable(&self) -> impl Iterator<Item = (String, String)> {
        let describe_collision = |key: &String| {
            (
                key.clone(),
                say!(
                    "{key}: only one of several names that differ in case or accents is synced",
                    "{key}: 대소문자나 악센트만 다른 이름은 하나만 동기화합니다"
                ),
            )
        };
        let reportable = self.trees.unsyncable.iter().filter(|(_, reason)| !reason.is_empty());
        reportable
            .map(|(key, reason)| (key.clone(), reason.clone()))
            .chain(self.trees.name_collisions.iter().map(describe_collision))
    }

    /// Returns the files that kept changing while they were read.
    pub fn busy(&self) -> &[String] {
        &self.trees.busy
    }

    /// Lists all local folders, relative to the synced one.
    pub fn folders(&self) -> impl Iterator<Item = &str> {
        self.trees.local.values().filter(|local| local.is_folder()).map(|local| local.path.as_str())
    }

    pub async fn pass(&mut self) -> Result<Outcome> {
        let mut outcome = Outcome::default();
        let mut idle_rounds = 0;
        for _ in 0..ROUNDS_MAX {
            let first = self.plan_round(&mut outcome).await?;
            let Round { operations, is_busy, .. } = first.confirmed(self.plan_round(&mut outcome)).await?;
            if operations.is_empty() {
                outcome.is_settled = !is_busy;
                return Ok(outcome);
            }
            // A move, or a file that is kept, changes what is left to do, so a new plan follows it.
            let mut done = self.move_from_neighbours(&operations, &mut outcome).await?;
            if done == 0 {
                done = self.keep_last_copies(&operations, &mut outcome).await?;
            }
            if done == 0 {
                let operations = self.without_waiting_entries(operations);
                done = self.execute(operations, &mut outcome).await?;
            }
            self.neighbours.publish(&self.trees.synced);
            idle_rounds = if done == 0 { idle_rounds + 1 } else { 0 };
            if idle_rounds == IDLE_ROUNDS_MAX {
                break;
            }
        }
        Ok(outcome)
    }

    /// Scans both sides and plans the next operations.
    async fn plan_round(&mut self, outcome: &mut Outcome) -> Result<Round> {
        let is_busy = self.scan_both_sides().await?;
        let mut operations = self.possible_operations(plan(&self.trees), outcome);
        if operations.is_empty() {
            operations = self.possible_operations(plan_beside_moves(&self.trees), outcome);
        }
        Ok(Round::new(&self.trees, operations, is_busy))
    }

    /// Leaves out the operations that must wait, or have failed in this pass. An operation that a read-only share would
    /// refuse is recorded as a problem without sending a request.
    fn possible_operations(&self, mut operations: Vec<Operation>, outcome: &mut Outcome) -> Vec<Operation> {
        let downloads_ignore_file = |operation: &Operation| {
            matches!(operation.action, Action::Download | Action::Resolve) && is_ignore_file(&operation.key)
        };
        // Uploads wait for ignore files that are about to be downloaded, because their patterns may exclude secrets on
        // this machine.
        let incoming_ignore_files: Vec<String> = operations
            .iter()
            .filter(|planned| downloads_ignore_file(planned))
            .map(|planned| planned.key.clone())
            .collect();
        let must_wait = |key: &str| {
            incoming_ignore_files.iter().any(|file| parent_of(file).is_none_or(|folder| is_below(key, folder)))
        };
        operations.retain(|planned| {
            !(matches!(planned.action, Action::Upload { .. } | Action::MakeRemote) && must_wait(&planned.key))
        });
        for operation in &operations {
            if self.trees.is_read_only && matches!(operation.action, Action::Upload { .. } | Action::MakeRemote) {
                let reason = pick(
                    "the folder is shared read-only, so this stays on this machine only",
                    "읽기 전용으로 공유된 폴더여서 이 기기에만 남습니다",
                );
                outcome.problems.insert(operation.key.clone(), reason.to_owned());
            }
        }
        // Such a folder is left over from a WebDAV client. In the drive it would take the place of the real shares.
        let is_own_root = self.client.root().is_none() && self.remote.path.is_empty();
        let is_shares_folder = |key: &str| is_own_root && key == SHARES_FOLDER && !self.trees.remote.contains_key(key);
        if operations.iter().any(|planned| planned.action == Action::MakeRemote && is_shares_folder(&planned.key)) {
            let reason = pick(
                "this name is reserved for what others share with you: rename or exclude the folder",
                "공유받은 항목에 쓰이는 이름입니다. 폴더 이름을 바꾸거나 제외하세요",
            );
            outcome.problems.insert(SHARES_FOLDER.to_owned(), reason.to_owned());
            operations.retain(|planned| !is_below(&planned.key, SHARES_FOLDER));
        }
        operations.retain(|operation| !outcome.problems.contains_key(&operation.key));
        // A folder cannot be deleted while a file in it has to stay.
        operations.retain(|Operation { key, action }| {
            *action != Action::RemoveLocal || below(&outcome.problems, key).next().is_none()
        });
        operations
    }

    /// Keeps the local files that are to be deleted or replaced, and that the drive could not give back. A file whose
    /// contents the drive has lost counts as new from now on. Returns the number of files that are kept.
    async fn keep_last_copies(&mut self, operations: &[Operation], outcome: &mut Outcome) -> Result<usize> {
        let mut forgotten = Vec::new();
        let mut kept = 0;
        for (key, copy) in last_copies::check(&self.client, &self.trees, operations).await? {
            match copy {
                DriveCopy::Intact | DriveCopy::NotFound => continue,
                DriveCopy::Lost => {
                    let message = say!(
                        "{key} is kept, because the drive has lost these contents",
                        "드라이브에서 이 내용이 손실되어 {key} 파일을 보관합니다"
                    );
                    eprintln!("{message}");
                    forgotten.push(Change::Remove(key));
                }
                DriveCopy::Unreachable => {
                    let reason = pick(
                        "this file is kept for now, because the drive cannot reach its own copy",
                        "드라이브가 자체 사본에 접근할 수 없어 이 파일을 당분간 보관합니다",
                    );
                    outcome.problems.insert(key, reason.to_owned());
                    outcome.has_transient_problems = true;
                }
            }
            kept += 1;
        }
        self.record(forgotten)?;
        Ok(kept)
    }

    /// Forgets what was synced if the drive has gone back to an earlier state. Both sides are then merged.
    async fn follow_timeline(&mut self) -> Result<()> {
        let current = self.remote.timeline().cloned();
        let saved = self.state.timeline()?;
        let mut has_gone_back = self.remote.take_gone_back();
        if let Some(current) = &current
            && !has_gone_back
        {
            has_gone_back = timeline::has_lost_changes(&self.client, &self.trees, saved.as_ref(), current).await?;
        }
        let mut changes = Vec::new();
        if has_gone_back {
            let message = pick(
                "the drive was restored to an earlier state; both folders are merged, and nothing is deleted",
                "드라이브가 이전 상태로 복원되었습니다. 두 폴더를 합치며 아무것도 삭제하지 않습니다",
            );
            eprintln!("{message}");
            self.neighbours.clear();
            changes.extend(self.trees.synced.keys().cloned().map(Change::Remove));
        }
        if let Some(current) = &current {
            self.neighbours.set_store(&current.store);
        }
        if saved != current && (current.is_some() || has_gone_back) {
            changes.push(Change::SetTimeline(current));
        }
        self.record(changes)
    }

    /// Moves on the server what was moved here from another synced folder. Returns the number of entries it has handled.
    async fn move_from_neighbours(&mut self, operations: &[Operation], outcome: &mut Outcome) -> Result<usize> {
        let may_have_moved =
            |operation: &&Operation| operation.action == Action::RemoveLocal || creates_entry(&self.trees, operation);
        let candidates: Vec<&Operation> = operations.iter().filter(may_have_moved).collect();
        self.origins = if candidates.is_empty() { Origins::default() } else { self.neighbours.origins() };
        let mut handled = 0;
        let mut returned = Vec::new();
        for Operation { key, action } in candidates {
            let Some(local) = self.trees.local.get(key).filter(|local| self.origins.has(local)) else { continue };
            if *action == Action::RemoveLocal {
                // The entry was moved away and back while this sync did not run. It is new here, and not deleted.
                returned.push(Change::Remove(key.clone()));
                handled += 1;
            } else if let Some(changes) = self.origins.move_here(&self.client, &self.remote, &self.trees, local).await?
            {
                self.record(changes)?;
                outcome.counts.moved += 1;
                handled += 1;
            }
        }
        self.record(returned)?;
        Ok(handled)
    }

    /// Leaves out the entries from other synced folders whose new folder does not exist in the drive yet, and what is in
    /// them. They are moved in the next round.
    fn without_waiting_entries(&self, mut operations: Vec<Operation>) -> Vec<Operation> {
        let is_waiting = |key: &str| {
            !self.trees.remote.contains_key(key)
                && parent_of(key).is_some_and(|folder| !self.trees.remote.contains_key(folder))
                && self.trees.local.get(key).is_some_and(|local| self.origins.has(local))
        };
        operations.retain(|operation| !is_waiting(&operation.key) && !ancestors(&operation.key).any(is_waiting));
        operations
    }

    /// Updates the trees of both sides. Returns whether something changed during the scan.
    async fn scan_both_sides(&mut self) -> Result<bool> {
        for _ in 0..LEVELS_MAX {
            let is_busy = self.scan_once().await?;
            if self.trees.unscanned_folders.is_empty() {
                return Ok(is_busy);
            }
        }
        Ok(true)
    }

    async fn scan_once(&mut self) -> Result<bool> {
        self.disk.check()?;
        self.remote.follow_ignore_files(std::mem::take(&mut self.trees.unscanned_folders));
        self.remote.read_ignore_file(self.disk.dir()).await?;
        self.remote.refresh(&self.client, &mut self.trees.remote).await?;
        self.follow_timeline().await?;
        self.trees.is_read_only = sharing::is_read_only(&self.client).await?;
        self.disk.apply_read_only(&self.trees.synced, self.trees.is_read_only)?;
        let dir = self.disk.dir().to_owned();
        let root = self.remote.path.clone();
        let mut trees = std::mem::take(&mut self.trees);
        let excluded = self.remote.excluded().clone();
        let (trees, scanned) = spawn_blocking(move || {
            let scanned = scan(&dir, &root, &excluded, &mut trees);
            (trees, scanned)
        })
        .await?;
        self.trees = trees;
        scanned
    }

    /// Carries out the operations group by group. Returns how many of them succeeded.
    async fn execute(&mut self, operations: Vec<Operation>, outcome: &mut Outcome) -> Result<usize> {
        let all = operations.len() as u64;
        let mut done = 0;
        let mut line = Line::default();
        for group in groups(operations) {
            let results = self
                .execute_group(group, &mut |operation, trees, result| match result {
                    Ok(()) => {
                        outcome.counts.count(operation, trees);
                        done += 1;
                        // Progress is only shown at a terminal. Logs get the totals at the end of the pass.
                        if line.is_in_place() {
                            line.show(format!("{} {}", bar(done, all), operation.key));
                        }
                    }
                    Err(error) => {
                        outcome.has_transient_problems |= is_retryable(error);
                        outcome.problems.insert(operation.key.clone(), format!("{error:#}"));
                    }
                })
                .await?;
            self.apply_changes(results.changes);
            self.discard_hashes(&results.changed);
            if results.consecutive_failures > 0 {
                // If the drive does not respond at all, this returns an error. Otherwise the remaining groups continue.
                self.remote.check(&self.client).await?;
            }
        }
        line.end();
        Ok(usize::try_from(done)?)
    }

    async fn execute_group(
        &self,
        group: Vec<Operation>,
        on_result: &mut impl FnMut(&Operation, &Trees, Result<(), &anyhow::Error>),
    ) -> Result<OperationResults> {
        let context = OperationContext {
            client: &self.client,
            disk: &self.disk,
            state: &self.state,
            remote: &self.remote,
            trees: &self.trees,
        };
        let context = &context;
        let results = futures::stream::iter(group)
            .map(|operation| async move { (context.execute(&operation).await, operation) })
            .buffer_unordered(FILES_MAX);
        let mut results = std::pin::pin!(results);
        let mut all = OperationResults::default();
        let mut new = Vec::new();
        let mut committed = Instant::now();
        while let Some((result, operation)) = results.next().await {
            all.consecutive_failures =
                if result.as_ref().is_err_and(is_retryable) { all.consecutive_failures + 1 } else { 0 };
            match result {
                Ok(changes) => {
                    new.extend(changes);
                    on_result(&operation, &self.trees, Ok(()));
                }
                Err(error) if error.is::<Changed>() => all.changed.push(operation.key),
                Err(error) => on_result(&operation, &self.trees, Err(&error)),
            }
            if all.consecutive_failures == FILES_MAX {
                break;
            }
            if committed.elapsed() > COMMIT_INTERVAL {
                self.commit(&mut new, &mut all.changes)?;
                committed = Instant::now();
            }
        }
        self.commit(&mut new, &mut all.changes)?;
        Ok(all)
    }

    fn commit(&self, new: &mut Vec<Change>, all: &mut Vec<Change>) -> Result<()> {
        self.disk.sync().and_then(|()| self.state.commit(new)).context(StateNotWritten)?;
        all.append(new);
        Ok(())
    }

    /// Discards the hashes of changed files, so that they are read again even if the stamp is the same. Writes
    /// through a memory map may not update it.
    fn discard_hashes(&mut self, changed: &[String]) {
        for key in changed {
            if let Some(LocalItem::File(file)) = self.trees.local.get_mut(key).map(|local| &mut local.item) {
                file.hashed_ns = 0;
            }
        }
    }

    /// Commits changes without syncing the disk first, because no local file was written.
    fn record(&mut self, changes: Vec<Change>) -> Result<()> {
        if !changes.is_empty() {
            self.state.commit(&changes).context(StateNotWritten)?;
            self.apply_changes(changes);
        }
        Ok(())
    }

    fn apply_changes(&mut self, changes: Vec<Change>) {
        for change in changes {
            match change {
                Change::Put(key, synced) => {
                    self.trees.synced.insert(key, *synced);
                }
                Change::Remove(key) => {
                    self.trees.synced.remove(&key);
                }
                Change::Relocate { from, to, synced } => {
                    self.trees.synced.remove(&from);
                    self.trees.synced.insert(to, *synced);
                }
                Change::PutChunks(..) | Change::SetTimeline(_) => {}
            }
        }
    }
}

impl Counts {
    fn count(&mut self, operation: &Operation, trees: &Trees) {
        match operation.action {
            Action::MoveLocal { .. } | Action::MoveRemote { .. } => self.moved += 1,
            Action::MakeLocal | Action::MakeRemote => self.folders_made += 1,
            Action::Download => self.downloaded += 1,
            Action::Upload { .. } => self.uploaded += 1,
            Action::RemoveLocal => self.removed_here += 1,
            Action::RemoveRemote => self.removed_there += 1 + below(&trees.remote, &operation.key).count() as u64,
            Action::SetAside | Action::Resolve => self.set_aside += 1,
            Action::Adjust => self.adjusted += 1,
            Action::Remember | Action::Forget => {}
        }
    }
}

impl std::ops::AddAssign for Counts {
    fn add_assign(&mut self, more: Self) {
        self.uploaded += more.uploaded;
        self.downloaded += more.downloaded;
        self.moved += more.moved;
        self.folders_made += more.folders_made;
        self.removed_here += more.removed_here;
        self.removed_there += more.removed_there;
        self.set_aside += more.set_aside;
        self.adjusted += more.adjusted;
    }
}

/// Formats the counts like `2 uploaded, 1 moved`.
impl std::fmt::Display for Counts {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let all = [
            (self.uploaded, pick("uploaded", "업로드")),
            (self.downloaded, pick("downloaded", "다운로드")),
            (self.moved, pick("moved", "이동")),
            (
                self.folders_made,
                pick(if self.folders_made == 1 { "folder created" } else { "folders created" }, "폴더 생성"),
            ),
            (self.removed_here, pick("deleted locally", "로컬에서 삭제")),
            (self.removed_there, pick("deleted from the drive", "드라이브에서 삭제")),
            (self.adjusted, pick("given another date or permission", "날짜 또는 권한 변경")),
            (
                self.set_aside,
                pick(
                    if self.set_aside == 1 { "kept as a conflicted copy" } else { "kept as conflicted copies" },
                    "충돌 사본으로 보관",
                ),
            ),
        ];
        let some: Vec<String> = all
            .iter()
            .filter(|(count, _)| *count > 0)
            .map(|(count, what)| say!("{count} {what}", "{what} {count}개"))
            .collect();
        formatter.write_str(if some.is_empty() {
            pick("nothing to do", "동기화할 것이 없습니다")
        } else {
            ""
        })?;
        formatter.write_str(&some.join(", "))
    }
}
