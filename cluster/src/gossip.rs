//! Gossip: how each machine learns which disks of the cluster are up, their free space and their condition, with a number
//! of calls that does not grow with the cluster (docs/internals/gossip.md). This file holds the state that the disks of
//! a process share, and answers `Method::GOSSIP`. `rounds` asks the `neighbours`, and `table` keeps their answers.
//!
//! Invariant: a report never counts as newer than it is, however many machines have passed it on.

mod message;
mod neighbours;
mod rounds;
mod table;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, ready};
use onggi_types::format::Level;
use parking_lot::{Mutex, RwLock};
use tokio::time::Instant;

use crate::client::placement::PlacementView;
use crate::data::{Condition, DiskSpace};
use crate::error::Result;
use crate::format_level::FormatLevel;
use crate::gossip::message::{DiskReport, GossipAnswer, GossipRequest, MachineReport};
use crate::gossip::table::Table;
use crate::id::NodeId;
use crate::metadata::field::Record;
use crate::peer::{Caller, Handler, Liveness, Payload, Peers};

pub(crate) use neighbours::{NEIGHBOURS_MAX, Neighbourhood};

/// The format level from which all machines answer `Method::GOSSIP`.
pub(crate) const GOSSIP_LEVEL: Level = Level(4);

/// How long the report of this process is given to further neighbours before its disks are asked again.
const OWN_REPORT_REUSED_FOR: Duration = Duration::from_millis(200);

/// Clones are cheap and share their state.
#[derive(Clone)]
pub struct Gossip {
    inner: Arc<State>,
}

struct State {
    liveness: Liveness,
    table: RwLock<Table>,
    local: Mutex<LocalDisks>,
    /// The number of disks whose job runs. One of them holds `turn`, and makes the rounds.
    runners: Mutex<usize>,
    turn: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct LocalDisks {
    /// The references are weak, because each disk refers to this state too.
    disks: BTreeMap<NodeId, Weak<LocalDisk>>,
    last_report: Option<(Instant, MachineReport)>,
}

/// A disk of this process.
pub(crate) struct LocalDisk {
    pub node: NodeId,
    pub peers: Peers,
    pub placement: PlacementView,
    /// Answers from memory, so that a hung disk delays no report.
    pub state: Box<dyn Fn() -> (DiskSpace, Condition) + Send + Sync>,
}

/// The condition of a disk at `made_at` or later.
pub(crate) struct ReportedCondition {
    pub condition: Condition,
    pub made_at: Instant,
}

impl Default for Gossip {
    fn default() -> Self {
        let liveness = Liveness::default();
        let table = RwLock::new(Table::new(liveness.clone()));
        let turn = tokio::sync::Mutex::default();
        Self { inner: Arc::new(State { liveness, table, local: Mutex::default(), runners: Mutex::default(), turn }) }
    }
}

impl fmt::Debug for Gossip {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Gossip").finish_non_exhaustive()
    }
}

impl Gossip {
    pub(crate) fn liveness(&self) -> &Liveness {
        &self.inner.liveness
    }

    /// Returns whether this process gossips. If not, each disk has to poll the others.
    pub(crate) fn is_running(&self) -> bool {
        self.inner.liveness.is_maintained()
    }

    /// Returns the free space that a disk has last reported, however long ago.
    pub(crate) fn space(&self, node: NodeId) -> Option<DiskSpace> {
        self.inner.table.read().space(node)
    }

    /// Returns the condition of a disk, unless its report is too old or it has failed to answer since.
    pub(crate) fn condition(&self, node: NodeId) -> Option<ReportedCondition> {
        self.inner.table.read().condition(node, Instant::now())
    }

    /// Returns a number that rises whenever another process has restarted, even if it was never seen down.
    pub(crate) fn restarts(&self) -> u64 {
        self.inner.table.read().restarts()
    }

    /// Includes a disk in the reports of this process, until it leaves or is dropped.
    pub(crate) fn join(&self, disk: &Arc<LocalDisk>) {
        let mut local = self.inner.local.lock();
        local.disks.insert(disk.node, Arc::downgrade(disk));
        local.last_report = None;
    }

    /// Ends the reports of a disk that stops. A later start of the same disk is not affected.
    pub(crate) fn leave(&self, disk: &Arc<LocalDisk>) {
        let mut local = self.inner.local.lock();
        local.disks.retain(|_, joined| !joined.ptr_eq(&Arc::downgrade(disk)));
        local.last_report = None;
    }

    /// Ends the reports of a disk that has failed.
    pub(crate) fn remove(&self, node: NodeId) {
        let mut local = self.inner.local.lock();
        local.disks.remove(&node);
        local.last_report = None;
    }

    /// Runs until it is dropped, or the process has no disk left. Each disk runs this from when it answers calls, and one
    /// of them at a time makes the rounds of the process.
    pub(crate) async fn run(self, level: FormatLevel) {
        level.wait_until_reached(GOSSIP_LEVEL).await;
        let _runner = Runner::new(&self.inner);
        let _turn = self.inner.turn.lock().await;
        rounds::run(&self).await;
    }

    pub(crate) fn handler(&self) -> impl Handler + use<> {
        let gossip = self.clone();
        move |_from: Caller, request: Bytes| -> BoxFuture<'static, Result<Payload>> {
            Box::pin(ready(gossip.answer(&request)))
        }
    }

    fn answer(&self, request: &Bytes) -> Result<Payload> {
        let request = GossipRequest::from_bytes(request)?;
        let (made_at, own) = self.own_report();
        let now = Instant::now();
        let others = match &request.known {
            Some(known) => self.inner.table.read().newer_than(known, now),
            None => Vec::new(),
        };
        Ok(vec![GossipAnswer { own, own_age_ms: message::age_ms(made_at, now), others }.to_bytes()])
    }

    /// Returns the disks of this process, in the order of their numbers.
    fn local_disks(&self) -> Vec<Arc<LocalDisk>> {
        self.inner.local.lock().disks.values().filter_map(Weak::upgrade).collect()
    }

    /// Returns the report of this process, and a time before it was made.
    fn own_report(&self) -> (Instant, MachineReport) {
        let mut local = self.inner.local.lock();
        if let Some((made_at, report)) = &local.last_report
            && made_at.elapsed() < OWN_REPORT_REUSED_FOR
        {
            return (*made_at, report.clone());
        }
        let made_at = Instant::now();
        let report_disk = |disk: Arc<LocalDisk>| {
            let (space, condition) = (disk.state)();
            DiskReport { node: disk.node, space, condition }
        };
        let disks = local.disks.values().filter_map(Weak::upgrade).map(report_disk).collect();
        let report = MachineReport { incarnation: self.inner.liveness.incarnation(), disks };
        local.last_report = Some((made_at, report.clone()));
        (made_at, report)
    }
}

/// Counts a disk whose job runs. When the last one ends, what was learned is forgotten, because it would grow stale.
struct Runner<'a>(&'a State);

impl<'a> Runner<'a> {
    fn new(state: &'a State) -> Self {
        let mut runners = state.runners.lock();
        *runners += 1;
        state.liveness.begin_maintenance();
        Self(state)
    }
}

impl Drop for Runner<'_> {
    fn drop(&mut self) {
        let mut runners = self.0.runners.lock();
        *runners -= 1;
        if *runners == 0 {
            self.0.table.write().clear();
            self.0.liveness.end_maintenance();
        }
    }
}

#[cfg(test)]
mod gossip_test;
