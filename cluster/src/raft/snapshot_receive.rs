//! Receives a leader's snapshot: writes its blocks, in order and rate-limited, to the staging file of a group, to which
//! only one transfer at a time may write. `snapshot_file` then verifies the file, and `snapshot_install` installs it.
//! The blocks of a stream pass through `snapshot_tables`.
//!
//! Invariant: the bytes of a group's staging file never change while it is being installed.

use std::collections::BTreeMap;
use std::io::IoSlice;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use onggi_storage_engine::env::{DiskFile, OpenMode};
use onggi_tasks::{spawn, spawn_blocking};
use parking_lot::Mutex;
use tokio::sync::Mutex as AsyncMutex;
use tokio::task::JoinError;
use tokio::time::{Instant, sleep_until};

use super::snapshot_file::{SnapshotFile, SnapshotFiles};
use super::snapshot_install;
use super::snapshot_tables::TableStaging;
use crate::blocking;
use crate::data::RepairRate;
use crate::error::{Error, ErrorKind, Result};
use crate::id::{GroupId, NodeId};
use crate::raft::options::Vote;

/// Maximum number of concurrent transfers. A leader that is refused tries again.
const TRANSFERS_MAX: usize = 4;
/// A transfer without a block for this long is discarded when any snapshot is offered.
const IDLE_MAX: Duration = Duration::from_secs(30);
/// A transfer without a block for this long is discarded in any case. This is generous, because a sender that is only
/// slow, for example while it reads past many deleted rows, would fail at the same block each time.
pub(super) const DISCARD_AFTER: Duration = Duration::from_secs(5 * 60);
/// Maximum delay of the answer to a block. Its sender gives up after ten seconds.
const BLOCK_WAIT_MAX: Duration = Duration::from_secs(2);
/// The rate limit for repair delays a snapshot by no more than this, whatever its size and the other traffic. The
/// sender keeps the log after the snapshot in the meantime (`log`), and must still have it when the snapshot is
/// installed.
const PACED_TIME_MAX: Duration = Duration::from_secs(3 * 60);

/// How a snapshot is announced and staged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// The sender announces the exact size, and the bytes are staged as they are.
    File,
    /// The sender announces an estimate of the size on the disk, and sends whole blocks, most of which belong to tables.
    Stream,
}

pub struct SnapshotReceiver {
    files: SnapshotFiles,
    rate: Arc<RepairRate>,
    slots: Mutex<Slots>,
}

#[derive(Default)]
struct Slots {
    by_group: BTreeMap<GroupId, Slot>,
    /// The last transfer of each group that was ended, until the next one begins.
    ended: BTreeMap<GroupId, Ended>,
    last_transfer: u64,
}

/// The result of an install. Errors are shared as kind and text.
type Installed = std::result::Result<Vote, (ErrorKind, Arc<str>)>;

struct Ended {
    from: NodeId,
    transfer: u64,
    installed: Shared<BoxFuture<'static, Installed>>,
}

enum Slot {
    /// The staging file is being created.
    Opening,
    Receiving(Receiving),
    /// The bytes that the install may write, once they are known.
    Installing(u64),
}

#[derive(Clone)]
struct Receiving {
    transfer: u64,
    from: NodeId,
    vote: Vote,
    file: Arc<dyn DiskFile>,
    /// `Some` for a stream. Locked while a block is being staged.
    tables: Option<Arc<AsyncMutex<TableStaging>>>,
    bytes: u64,
    next_offset: u64,
    started_at: Instant,
    last_block_at: Instant,
}

impl Receiving {
    /// Frees the space of a transfer that has lost its slot without an install. The staging file is emptied through its
    /// handle instead of removed, because its name may belong to the next transfer by now.
    async fn discard(self) {
        let tables = match self.tables {
            Some(tables) => Some(tables.lock_owned().await),
            None => None,
        };
        let file = self.file;
        let discard = move || {
            if let Some(mut tables) = tables {
                tables.discard();
            }
            file.truncate(0).map_err(receive_error)
        };
        // After an error, the next transfer of the group or the next start removes the files.
        let _ = blocking::run("discard snapshot", discard).await;
    }
}

/// A completed transfer. The staging file of the group is left alone until this is dropped.
pub struct Received {
    receiver: Arc<SnapshotReceiver>,
    group: GroupId,
    pub vote: Vote,
}

impl Received {
    /// Removes the files of the transfer, unless an install has begun to use them. None may be about to begin.
    pub async fn discard_unused(self) {
        let discard = move || {
            // All of `self` moves into the work, which keeps the group reserved until it is done.
            let received = self;
            let files = &received.receiver.files;
            if !snapshot_install::has_intent(files, received.group)? {
                files.remove_all(received.group)?;
            }
            Ok(())
        };
        // After an error, the next transfer of the group or the next start removes the files.
        let _ = blocking::run("discard snapshot", discard).await;
    }
}

/// Reserves a group while its staging file is created. If the sender goes away in the meantime, dropping this frees the
/// group for the next one.
struct Opening {
    receiver: Arc<SnapshotReceiver>,
    group: GroupId,
    is_finished: bool,
}

impl Opening {
    /// Begins to receive blocks, and returns the number of the transfer.
    fn start_receiving(mut self, receiving: impl FnOnce(u64) -> Receiving) -> u64 {
        let mut slots = self.receiver.slots.lock();
        slots.last_transfer += 1;
        let transfer = slots.last_transfer;
        slots.by_group.insert(self.group, Slot::Receiving(receiving(transfer)));
        drop(slots);
        self.is_finished = true;
        transfer
    }
}

impl Drop for Opening {
    fn drop(&mut self) {
        if !self.is_finished {
            self.receiver.slots.lock().by_group.remove(&self.group);
        }
    }
}

impl SnapshotReceiver {
    pub fn new(files: SnapshotFiles, rate: Arc<RepairRate>) -> Self {
        Self { files, rate, slots: Mutex::default() }
    }

    /// Returns whether an accepted snapshot is arriving, or is being installed.
    pub fn is_receiving(&self) -> bool {
        self.slots.lock().by_group.values().any(|slot| !matches!(slot, Slot::Opening))
    }

    /// Checks whether a transfer could begin.
    pub fn admit(&self, group: GroupId) -> Result<()> {
        self.slots.lock().admit(group)
    }

    /// Begins a transfer, and returns its number. It replaces an unfinished transfer of the same group, whose sender
    /// has started again or has lost leadership.
    pub async fn begin(
        self: &Arc<Self>,
        from: NodeId,
        group: GroupId,
        vote: Vote,
        form: Form,
        bytes: u64,
    ) -> Result<u64> {
        let opening = self.reserve(group)?;
        let files = self.files.clone();
        let path = self.files.staging_path(group);
        // `opening` moves into the work, which keeps the group reserved until it is done, even if the caller goes away.
        let created = blocking::run("receive snapshot", move || {
            match files.fs.remove(&path) {
                Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(receive_error(error)),
                _ => {}
            }
            files.remove_tables(group, None)?;
            // The size is needed twice: a file is copied into the database, and compactions may rewrite the tables while
            // the install still keeps the staged ones.
            files.health.check_space(bytes.saturating_mul(2))?;
            Ok((files.fs.open(&path, OpenMode::CreateNew).map_err(receive_error)?, opening))
        });
        let (file, opening) = created.await?;
        let tables = (form == Form::Stream)
            .then(|| Arc::new(AsyncMutex::new(TableStaging::new(self.files.clone(), group, file.clone()))));
        let transfer = opening.start_receiving(|transfer| Receiving {
            transfer,
            from,
            vote,
            file,
            tables,
            bytes,
            next_offset: 0,
            started_at: Instant::now(),
            last_block_at: Instant::now(),
        });
        drop(spawn(abandon_when_idle(Arc::downgrade(self), from, group, transfer)));
        Ok(transfer)
    }

    /// Writes a block, and returns when the rate limit allows the next one. The last block may be sent again. If
    /// a block of a stream cannot be staged, the next block or the end fails.
    pub async fn block(&self, from: NodeId, group: GroupId, transfer: u64, offset: u64, block: Bytes) -> Result<()> {
        let bytes = block.len() as u64;
        let arrived_at = Instant::now();
        let Receiving { file, tables, bytes: announced_bytes, started_at, last_block_at, .. } = {
            let mut slots = self.slots.lock();
            let receiving = slots.transfer(from, group, transfer)?;
            let end = offset.saturating_add(bytes);
            let is_in_order = offset == receiving.next_offset || end == receiving.next_offset;
            if !is_in_order || (receiving.tables.is_none() && end > receiving.bytes) {
                let context = format!("snapshot of group {}: unexpected block from {offset} to {end}", group.0);
                return Err(Error::new(ErrorKind::Conflict, context));
            }
            let before = receiving.clone();
            receiving.next_offset = end;
            receiving.last_block_at = arrived_at;
            before
        };
        let written = if let Some(tables) = tables {
            stage_in_background(tables, offset, block).await
        } else {
            let health = self.files.health.clone();
            let write = move || {
                health.check_space(bytes)?;
                file.write_at(&[IoSlice::new(&block)], offset).map_err(receive_error)?;
                Ok(offset + bytes)
            };
            blocking::run("receive snapshot", write).await
        };
        let staged_bytes = match written {
            Ok(staged_bytes) => staged_bytes,
            Err(error) => {
                self.abandon(from, group, transfer).await;
                return Err(error);
            }
        };
        let fraction = (staged_bytes as f64 / announced_bytes as f64).min(1.0);
        // Blocks come one at a time, so the rate would stay below its limit if their time on the way did not count.
        let since = if offset == 0 { arrived_at } else { last_block_at };
        self.rate.throttle_until(bytes, since, may_wait_until(started_at, fraction, arrived_at)).await;
        Ok(())
    }

    /// Frees the space of a transfer that has failed. Otherwise a full disk would refuse the next transfer, which would
    /// replace the file.
    async fn abandon(&self, from: NodeId, group: GroupId, transfer: u64) {
        let receiving = {
            let mut slots = self.slots.lock();
            let Ok(receiving) = slots.transfer(from, group, transfer).cloned() else { return };
            slots.by_group.remove(&group);
            receiving
        };
        receiving.discard().await;
    }

    /// Returns `None` if the transfer has ended, failed or been replaced.
    fn last_block_at(&self, from: NodeId, group: GroupId, transfer: u64) -> Option<Instant> {
        self.slots.lock().transfer(from, group, transfer).ok().map(|receiving| receiving.last_block_at)
    }

    /// Ends a transfer, and returns the verified file. Fails if blocks are missing.
    pub async fn end(
        self: &Arc<Self>,
        from: NodeId,
        group: GroupId,
        transfer: u64,
    ) -> Result<(Received, SnapshotFile)> {
        let receiving = {
            let mut slots = self.slots.lock();
            let receiving = slots.transfer(from, group, transfer)?.clone();
            // An incomplete stream lacks its end, which `verify` notices.
            if receiving.tables.is_none() && receiving.next_offset != receiving.bytes {
                let context =
                    format!("snapshot of group {}: it is incomplete after {} bytes", group.0, receiving.next_offset);
                return Err(Error::new(ErrorKind::Conflict, context));
            }
            slots.by_group.insert(group, Slot::Installing(0));
            receiving
        };
        let received = Received { receiver: self.clone(), group, vote: receiving.vote };
        let staged_bytes = match &receiving.tables {
            Some(tables) => tables.lock().await.staged_bytes().map_err(Error::from),
            None => Ok(receiving.bytes),
        };
        let needed_bytes = staged_bytes.map(|bytes| self.slots.lock().add_install(group, bytes));
        let files = self.files.clone();
        let check = move || {
            let verified = needed_bytes.and_then(|bytes| verify(&files, group, &receiving, bytes));
            if verified.is_err() {
                // Frees its space, as `abandon` does.
                let _ = receiving.file.truncate(0);
                let _ = files.remove_tables(group, None);
            }
            verified
        };
        let file = blocking::run("check snapshot", check).await?;
        if file.group() != group {
            return Err(Error::new(
                ErrorKind::Corrupt,
                format!("received a snapshot of group {} instead of group {}", file.group().0, group.0),
            ));
        }
        Ok((received, file))
    }

    /// Runs `install`, which ends and installs a transfer, in a task of its own. A sender that asks again gets the result
    /// of its first call.
    pub fn install_once(
        &self,
        from: NodeId,
        group: GroupId,
        transfer: u64,
        install: BoxFuture<'static, Result<Vote>>,
    ) -> BoxFuture<'static, Result<Vote>> {
        let mut slots = self.slots.lock();
        let known = slots.ended.get(&group).filter(|ended| ended.from == from && ended.transfer == transfer);
        let known = known.map(|ended| ended.installed.clone());
        let installed = known.unwrap_or_else(|| {
            let task = spawn(install);
            let result = async move {
                let panicked = |panic: JoinError| Err(Error::caused_by(ErrorKind::Internal, "install snapshot", panic));
                let result: Result<Vote> = task.await.unwrap_or_else(panicked);
                result.map_err(|error| (error.kind(), Arc::<str>::from(error.to_string())))
            };
            result.boxed().shared()
        });
        // A late call of a former leader must not replace the result that the present one may ask for.
        if slots.transfer(from, group, transfer).is_ok() {
            slots.ended.insert(group, Ended { from, transfer, installed: installed.clone() });
        }
        installed.map(|installed| installed.map_err(|(kind, text)| Error::new(kind, &*text))).boxed()
    }

    /// Reserves the group, so that nobody else can create or install its staging file.
    fn reserve(self: &Arc<Self>, group: GroupId) -> Result<Opening> {
        let mut slots = self.slots.lock();
        slots.admit(group)?;
        slots.by_group.insert(group, Slot::Opening);
        slots.ended.remove(&group);
        Ok(Opening { receiver: self.clone(), group, is_finished: false })
    }
}

/// Abandons a transfer whose sender has died or given up. While it sleeps, it keeps neither the disk nor a file open.
async fn abandon_when_idle(receiver: Weak<SnapshotReceiver>, from: NodeId, group: GroupId, transfer: u64) {
    loop {
        let Some(receiver) = receiver.upgrade() else { return };
        let Some(last_block_at) = receiver.last_block_at(from, group, transfer) else { return };
        if last_block_at.elapsed() >= DISCARD_AFTER {
            tracing::info!(group = group.0, peer = from.0, "discarding a snapshot whose sender has stopped");
            receiver.abandon(from, group, transfer).await;
            return;
        }
        drop(receiver);
        sleep_until(last_block_at + DISCARD_AFTER).await;
    }
}

/// Waits until the blocks before are staged, and returns their bytes on the disk. This block is then staged while the
/// next one is on its way.
async fn stage_in_background(tables: Arc<AsyncMutex<TableStaging>>, offset: u64, block: Bytes) -> Result<u64> {
    let mut tables = tables.lock_owned().await;
    let staged_bytes = tables.staged_bytes()?;
    // If this panics, the stream lacks a piece or its end, and is refused.
    drop(spawn_blocking(move || tables.push(offset, &block)));
    Ok(staged_bytes)
}

/// Returns the file of a complete transfer, if it can be installed. Blocks.
fn verify(files: &SnapshotFiles, group: GroupId, receiving: &Receiving, needed_bytes: u64) -> Result<SnapshotFile> {
    receiving.file.sync_data().map_err(|error| Error::caused_by(ErrorKind::Internal, "sync snapshot", error))?;
    let file = files.open(&files.staging_path(group))?;
    // The disk may have filled up during a long transfer, and an install cannot be undone.
    files.health.check_space(needed_bytes)?;
    Ok(file)
}

/// Returns until when the sender of a block may be kept waiting, if `fraction` of the snapshot has arrived at `now`.
fn may_wait_until(started_at: Instant, fraction: f64, now: Instant) -> Instant {
    (started_at + PACED_TIME_MAX.mul_f64(fraction)).min(now + BLOCK_WAIT_MAX)
}

impl Slots {
    fn admit(&mut self, group: GroupId) -> Result<()> {
        self.by_group.retain(|_, slot| match slot {
            Slot::Receiving(receiving) if receiving.last_block_at.elapsed() >= IDLE_MAX => {
                drop(spawn(receiving.clone().discard()));
                false
            }
            Slot::Opening | Slot::Receiving(_) | Slot::Installing(_) => true,
        });
        match self.by_group.get(&group) {
            Some(Slot::Opening | Slot::Installing(_)) => {
                let context =
                    format!("receive snapshot: another snapshot of group {} is being prepared or installed", group.0);
                Err(Error::new(ErrorKind::Unavailable, context))
            }
            None if self.by_group.len() >= TRANSFERS_MAX => {
                let context = "receive snapshot: too many transfers are in progress";
                Err(Error::new(ErrorKind::Overloaded, context))
            }
            Some(Slot::Receiving(_)) | None => Ok(()),
        }
    }

    /// Notes the size of an install, and returns that of all installs, because they draw on the same free space.
    fn add_install(&mut self, group: GroupId, bytes: u64) -> u64 {
        self.by_group.insert(group, Slot::Installing(bytes));
        self.by_group.values().map(|slot| if let Slot::Installing(bytes) = slot { *bytes } else { 0 }).sum()
    }

    fn transfer(&mut self, from: NodeId, group: GroupId, transfer: u64) -> Result<&mut Receiving> {
        match self.by_group.get_mut(&group) {
            Some(Slot::Receiving(receiving)) if receiving.transfer == transfer && receiving.from == from => {
                Ok(receiving)
            }
            _ => Err(Error::new(
                ErrorKind::Conflict,
                format!("snapshot of group {}: there is no such transfer", group.0),
            )),
        }
    }
}

impl Drop for Received {
    fn drop(&mut self) {
        self.receiver.slots.lock().by_group.remove(&self.group);
    }
}

fn receive_error(source: std::io::Error) -> Error {
    Error::caused_by(ErrorKind::Internal, "receive snapshot", source)
}

#[cfg(test)]
mod tests {
    use onggi_storage_engine::env::Environment;
    use onggi_storage_engine::env::simulated_disk::{Fuse, SimulatedDisk};
    use onggi_storage_engine::rocks::MemoryDatabase;
    use onggi_storage_engine::{EngineOptions, StorageEngine};
    use tokio::time::sleep;

    use super::*;
    use crate::raft::options::LeaderId;
    use crate::testing::{TestEngine, simulate};

    const VOTE: Vote = Vote { leader_id: LeaderId { term: 1, node_id: 2 }, committed: true };

    async fn receiver(engine: &TestEngine, bytes_per_second: u64) -> Arc<SnapshotReceiver> {
        let files = SnapshotFiles::from_engine(&engine.open().await);
        Arc::new(SnapshotReceiver::new(files, Arc::new(RepairRate::fixed(bytes_per_second))))
    }

    #[tokio::test]
    async fn a_snapshot_is_received_no_faster_than_the_repair_rate() {
        let engine = TestEngine::new();
        let receiver = receiver(&engine, 1 << 20).await;
        let block = Bytes::from(vec![7; 100 << 10]);
        let blocks = 5;
        let bytes = block.len() as u64;
        let transfer = receiver.begin(NodeId(2), GroupId(3), VOTE, Form::File, blocks * bytes).await.expect("begins");
        let started_at = Instant::now();
        for number in 0..blocks {
            let received = receiver.block(NodeId(2), GroupId(3), transfer, number * bytes, block.clone());
            received.await.expect("takes it");
        }
        // 500 KiB at 1 MiB/s.
        assert!(started_at.elapsed() > Duration::from_millis(480), "{:?}", started_at.elapsed());
    }

    async fn simulated_files() -> (StorageEngine, SnapshotFiles) {
        let fs = SimulatedDisk::new(1 << 40, Fuse::never());
        let environment = Environment { fs: Arc::new(fs), ..Environment::real() };
        let options = EngineOptions::new("/drive".into());
        let engine =
            StorageEngine::open_simulated(options, environment, MemoryDatabase::default()).await.expect("opens");
        let files = SnapshotFiles::from_engine(&engine);
        (engine, files)
    }

    #[test]
    fn a_snapshot_reaches_the_repair_rate_although_its_blocks_take_time_on_the_way() {
        simulate(1, async || {
            let (_engine, files) = simulated_files().await;
            let receiver = Arc::new(SnapshotReceiver::new(files, Arc::new(RepairRate::fixed(1000))));
            let transfer = receiver.begin(NodeId(2), GroupId(3), VOTE, Form::File, 10_000).await.expect("begins");
            let started_at = Instant::now();
            for number in 0..10 {
                let block = Bytes::from(vec![7; 1000]);
                receiver.block(NodeId(2), GroupId(3), transfer, number * 1000, block).await.expect("is taken");
                sleep(Duration::from_millis(600)).await;
            }
            assert_eq!(started_at.elapsed().as_secs(), 10);
        });
    }

    #[test]
    fn the_rate_does_not_hold_up_a_snapshot_for_longer_than_the_log_waits() {
        let started_at = Instant::now();
        for (percent, now, latest) in [
            (100, 0, 2),
            (1, 0, 1),
            (50, 88, 90),
            // The sender or the network was slow, so this block does not wait.
            (50, 100, 90),
            (100, 179, 180),
        ] {
            let at = |seconds| started_at + Duration::from_secs(seconds);
            let waits = may_wait_until(started_at, f64::from(percent) / 100.0, at(now)).duration_since(started_at);
            assert_eq!(waits.as_secs(), latest, "{percent} % after {now} s");
        }
    }

    #[test]
    fn an_idle_transfer_frees_its_space_and_a_slow_one_continues() {
        simulate(1, async || {
            let (_engine, files) = simulated_files().await;
            let receiver = Arc::new(SnapshotReceiver::new(files.clone(), Arc::new(RepairRate::fixed(1 << 40))));
            let group = GroupId(3);
            let begin = || receiver.begin(NodeId(2), group, VOTE, Form::File, 1000);
            let send = |transfer: u64, offset: u64| {
                receiver.block(NodeId(2), group, transfer, offset, Bytes::from(vec![7_u8; 100]))
            };
            let staged_bytes = || files.staged_bytes(group).expect("lists");

            begin().await.expect("begins");
            let transfer = begin().await.expect("replaces the first transfer");
            for offset in [0, 100] {
                send(transfer, offset).await.expect("is taken");
                sleep(DISCARD_AFTER * 3 / 4).await;
            }
            assert_eq!(staged_bytes(), 200, "the sender is only slow");
            sleep(DISCARD_AFTER / 2).await;
            assert_eq!(staged_bytes(), 0, "the sender has stopped");
            assert_eq!(send(transfer, 200).await.err().map(|error| error.kind()), Some(ErrorKind::Conflict));

            let transfer = begin().await.expect("begins");
            send(transfer, 0).await.expect("is taken");
            sleep(IDLE_MAX).await;
            receiver.admit(GroupId(4)).expect("admits");
            sleep(IDLE_MAX).await;
            assert_eq!(staged_bytes(), 0, "another group was offered");
        });
    }

    /// The call is cancelled, as after a broken connection or a timeout.
    #[tokio::test]
    async fn a_sender_that_is_cancelled_at_the_start_does_not_block_the_next() {
        let engine = TestEngine::new();
        let receiver = receiver(&engine, 64 << 20).await;
        for _ in 0..20 {
            let mut started_at = Box::pin(receiver.begin(NodeId(2), GroupId(3), VOTE, Form::File, 100));
            // Poll once, so that the file is being created when the call is cancelled.
            let _ = futures::poll!(&mut started_at);
        }
        let started_at = async {
            while receiver.begin(NodeId(2), GroupId(3), VOTE, Form::File, 100).await.is_err() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(20), started_at).await.expect("the next one begins");
    }
}
