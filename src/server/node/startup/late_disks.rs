//! Lets the process start without a disk that hangs, and adds the disk when it answers (docs/internals/storage.md).
//! This module decides how long startup waits for a disk.
//!
//! Invariants: a late disk never counts as lost, so no takeover begins or continues without it. Startup continues only
//! with a majority of the disks, which always includes a disk of any half that has continued alone.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use futures::future::{join_all, select_all};
use onggi_config::tls::authority_path;
use onggi_tasks::{Task, spawn, spawn_blocking};
use onggi_types::error::DiskFault;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::disks::host::{Host, HostParts};
use crate::disks::local_node::OpenDisk;
use crate::disks::roster::idle::{self, IdleReason};
use crate::recovery::damage_log::DamageLog;
use crate::recovery::{database, small_files, takeover};
use crate::startup::directories::{self, Directories};
use crate::startup::first_start;

/// How long a step of startup waits for the remaining disks after another disk has finished it. A late disk raises the
/// same alarm as a failed disk, so it gets as much time as a write gets before its disk fails.
const WAIT_MAX: Duration = Duration::from_secs(30);

/// Why a late disk is not in use.
pub const IDLE_REASON: &str = "it does not answer yet, and will be used when it does: check the disk and its cable";

/// A value for each of several data directories.
type PerDisk<T> = Vec<(PathBuf, T)>;

pub struct LateDisk {
    pub data_dir: PathBuf,
    awaited: Awaited,
}

enum Awaited {
    /// The disk's small files are still being read, so it is not known yet which node it belongs to.
    Files(Task<()>),
    Engine(Task<Result<OpenDisk>>),
    /// The disk is locked. A process that was stopped while the disk hung keeps its lock until the disk answers.
    Lock,
}

/// Restores the small files of the directories in `given`, and classifies those that are not late.
pub async fn classify(
    given: &[PathBuf],
    replaced: &[PathBuf],
    damage: &Arc<DamageLog>,
) -> Result<(Directories, Vec<LateDisk>)> {
    let read = |data_dir: PathBuf| {
        let path = data_dir.clone();
        let damage = damage.clone();
        (data_dir, spawn_blocking(move || read_files(path, &damage)))
    };
    let classified = |finished: &[(PathBuf, ())]| {
        let responsive: Vec<PathBuf> = finished.iter().map(|(data_dir, ())| data_dir.clone()).collect();
        directories::classify(&responsive, replaced)
    };
    // If the replaced disk is the late one, the others do not know yet that it is declared lost.
    let is_enough = |finished: &[(PathBuf, ())]| {
        replaced.is_empty()
            && classified(finished).is_ok_and(|found| can_start_with(&found.members, &found, given.len()))
    };
    let (finished, pending) = gather(directories::absolute(given)?.into_iter().map(read).collect(), is_enough).await?;
    let late = pending.into_iter().map(|(data_dir, task)| LateDisk { data_dir, awaited: Awaited::Files(task) });
    Ok((classified(&finished)?, late.collect()))
}

/// Restores a directory's small files. It also loads into the page cache the files that startup reads next on a thread
/// that must not block.
fn read_files(data_dir: PathBuf, damage: &DamageLog) {
    let only_this = std::slice::from_ref(&data_dir);
    small_files::before_start(only_this, damage);
    let _ignored = directories::classify(only_this, &[]);
    for path in [authority_path(&data_dir), first_start::path(&data_dir)] {
        let _ignored = std::fs::read(path);
    }
}

/// Opens the disks in `data_dirs`, and adds those that are late to `late`.
pub async fn open(
    parts: &Arc<HostParts>,
    directories: &Directories,
    data_dirs: &[PathBuf],
    late: &mut Vec<LateDisk>,
) -> Result<PerDisk<Result<OpenDisk>>> {
    let open_one = |data_dir: &PathBuf| {
        let parts = parts.clone();
        let path = data_dir.clone();
        (data_dir.clone(), spawn(async move { OpenDisk::open(&parts, &path).await }))
    };
    let is_enough = |finished: &[(PathBuf, Result<OpenDisk>)]| {
        let opened: Vec<PathBuf> =
            finished.iter().filter(|(_, disk)| disk.is_ok()).map(|(path, _)| path.clone()).collect();
        can_start_with(&opened, directories, parts.config.data_dirs().len())
    };
    let (finished, pending) = gather(data_dirs.iter().map(open_one).collect(), is_enough).await?;
    late.extend(pending.into_iter().map(|(data_dir, task)| LateDisk { data_dir, awaited: Awaited::Engine(task) }));
    for (data_dir, disk) in &finished {
        let is_locked = disk.as_ref().is_err_and(|error| idle::fault_of(error) == Some(DiskFault::Locked));
        if is_locked && is_enough(&finished) {
            late.push(LateDisk { data_dir: data_dir.clone(), awaited: Awaited::Lock });
        }
    }
    Ok(finished)
}

/// Returns whether startup may continue with only the members in `working`. `given` is the number of all data
/// directories.
fn can_start_with(working: &[PathBuf], directories: &Directories, given: usize) -> bool {
    2 * working.len() > given.max(directories.disks.len())
        && directories.declared_lost.is_empty()
        && !working.iter().any(|data_dir| takeover::has_recorded_loss(data_dir))
}

/// Awaits the tasks, and stops waiting once the results satisfy `is_enough` and no task has ended for `WAIT_MAX`.
/// Returns the results in the order given, and the tasks that are still running.
async fn gather<T: 'static>(
    mut pending: PerDisk<Task<T>>,
    is_enough: impl Fn(&[(PathBuf, T)]) -> bool,
) -> Result<(PerDisk<T>, PerDisk<Task<T>>)> {
    let order: Vec<PathBuf> = pending.iter().map(|(data_dir, _)| data_dir.clone()).collect();
    let mut finished: PerDisk<T> = Vec::new();
    while !pending.is_empty() {
        let first = select_all(pending.iter_mut().map(|(_, task)| task));
        let next = timeout(WAIT_MAX, first).await.map(|(result, index, _)| (result, index));
        match next {
            Ok((result, index)) => finished.push((pending.remove(index).0, result?)),
            Err(_elapsed) if is_enough(&finished) => break,
            Err(_elapsed) => {
                let disks: Vec<&Path> = pending.iter().map(|(data_dir, _)| data_dir.as_path()).collect();
                tracing::info!(?disks, "the start waits for disks");
            }
        }
    }
    finished.sort_by_key(|(data_dir, _)| order.iter().position(|given| given == data_dir));
    Ok((finished, pending))
}

/// Starts the node of each late disk when the disk answers, until `stop`.
pub async fn run(host: Host, late: Vec<LateDisk>, stop: CancellationToken) {
    let arrivals: Vec<_> = late.into_iter().map(|disk| await_disk(host.clone(), disk)).collect();
    stop.run_until_cancelled(join_all(arrivals)).await;
    stop.cancelled().await;
}

async fn await_disk(host: Host, disk: LateDisk) {
    let LateDisk { data_dir, awaited } = disk;
    match open_and_start(&host, &data_dir, awaited).await {
        Ok(()) => tracing::info!(disk = %data_dir.display(), "a disk is in use again"),
        Err(error) => host.leave_out(&data_dir, IdleReason::from(&error)),
    }
}

async fn open_and_start(host: &Host, data_dir: &Path, awaited: Awaited) -> Result<()> {
    let disk = match awaited {
        Awaited::Files(reading) => {
            reading.await?;
            open_member(host, data_dir).await?
        }
        Awaited::Engine(opening) => opening.await??,
        Awaited::Lock => open_member(host, data_dir).await?,
    };
    let is_restarting = host.parts().system.restart().is_cancelled();
    ensure!(
        !is_restarting && !takeover::has_recorded_loss(data_dir),
        "a takeover is under way: restart the process to use it"
    );
    if let Some(report) = takeover::report(&disk).await {
        host.compare_logs(vec![report]);
    }
    host.start_node(disk).await
}

/// Opens a late disk. Fails if the directory is not a disk of this host, or is a copy of a disk that is in use.
async fn open_member(host: &Host, data_dir: &Path) -> Result<OpenDisk> {
    // The lock is awaited before the checks, because the disk may be unmounted meanwhile, and an empty directory would
    // found a cluster.
    while !database::wait_until_released(data_dir).await {}
    let mut data_dirs = host.data_dirs()?;
    data_dirs.push(data_dir.to_owned());
    let found = spawn_blocking(move || directories::classify(&data_dirs, &[])).await??;
    let is_member = found.members.iter().any(|member| member == data_dir);
    ensure!(is_member, "it answers, but is empty or cannot be read: restart the process to use it");
    OpenDisk::open(host.parts(), data_dir).await
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use onggi_cluster::id::NodeId;

    use super::*;

    #[test]
    fn a_start_proceeds_only_with_most_disks_and_without_a_takeover() {
        let directory = tempfile::tempdir().unwrap();
        let disks = ["a", "b", "c"].map(|name| directory.path().join(name));
        let usual = Directories::default();
        let lost = BTreeSet::from([NodeId(4)]);
        let of = |working: usize, given: usize| can_start_with(&disks[..working], &usual, given);
        assert_eq!([of(1, 2), of(2, 3), of(2, 4), of(3, 4)], [false, true, false, true]);
        assert!(!can_start_with(&disks, &Directories { declared_lost: lost.clone(), ..Directories::default() }, 4));
        std::fs::create_dir_all(disks[1].join("peer")).unwrap();
        takeover::record_loss([disks[1].as_path()].into_iter(), &lost).unwrap();
        assert!(!of(3, 4));
    }
}
