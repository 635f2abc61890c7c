//! Tracks the write throughput of each disk over all bodies, which distinguishes a busy disk from a slow one. The time
//! of one append does not: when disks limit the uploads, the whole queue is at the disk with the most work. This module
//! counts what this node stores on each disk, remembers which disks did not answer, and asks a disk what all nodes
//! store there (`DISK_INTAKE`). `replicated_blob` decides how long a body waits.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, ready};
use onggi_tasks::spawn;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::error::Result;
use crate::id::NodeId;
use crate::metadata::field::{Field, Record};
use crate::peer::{Caller, Handler, Method, Payload, Peers};

/// The write rate from which a disk counts as busy instead of slow. A healthy hard disk writes more, even while it
/// seeks.
const BUSY_BYTES_PER_SECOND: f64 = (16 << 20) as f64;

/// A disk that stops writing no longer counts as busy after this time, however much it wrote before.
const BUSY_FOR_MAX: Duration = Duration::from_secs(1);

/// A disk is asked when it has less than this left of being busy. This is also the timeout of the call.
const POLL_AHEAD: Duration = Duration::from_millis(250);

/// The least time between two requests to a disk. It is short, because a disk that has just become busy must be known
/// as such before a body stops waiting for it.
const POLL_PAUSE: Duration = Duration::from_millis(20);

/// A disk that did not answer counts as unresponsive for this long. If it hangs, its host has marked it failed by then.
const UNRESPONSIVE_FOR: Duration = Duration::from_secs(30);

#[derive(Debug, PartialEq, Field, Record)]
#[record("intake of a disk")]
struct DiskIntakeResponse {
    busy_for_ms: u64,
}

/// The write throughput of each disk. Clones are cheap and share their state.
#[derive(Clone)]
pub struct DiskWriteRates {
    node: NodeId,
    peers: Peers,
    disks: Arc<Mutex<BTreeMap<NodeId, DiskWriteRate>>>,
}

#[derive(Default)]
struct DiskWriteRate {
    busy_until: Option<Instant>,
    polled_at: Option<Instant>,
    unresponsive_at: Option<Instant>,
}

impl DiskWriteRates {
    pub fn new(node: NodeId, peers: Peers) -> Self {
        Self { node, peers, disks: Arc::default() }
    }

    /// Notes bytes that this node has stored on a disk.
    pub fn note_stored(&self, node: NodeId, bytes: usize) {
        self.change(node, |busy_for| busy_for + Duration::from_secs_f64(bytes as f64 / BUSY_BYTES_PER_SECOND));
    }

    /// Notes bytes that another node has stored on this disk.
    pub fn note_received(&self, bytes: usize) {
        self.note_stored(self.node, bytes);
    }

    /// Notes that a disk has not answered an append or a sync of this node.
    pub fn mark_unresponsive(&self, node: NodeId) {
        self.disks.lock().entry(node).or_default().unresponsive_at = Some(Instant::now());
    }

    pub fn is_unresponsive(&self, node: NodeId) -> bool {
        self.disks
            .lock()
            .get(&node)
            .and_then(|disk| disk.unresponsive_at)
            .is_some_and(|at| at.elapsed() < UNRESPONSIVE_FOR)
    }

    /// Returns how much longer the disk counts as busy if it stores nothing more.
    pub fn busy_for(&self, node: NodeId) -> Duration {
        self.disks.lock().get(&node).map_or(Duration::ZERO, |disk| disk.busy_for(Instant::now()))
    }

    /// Asks the disk for its throughput in the background, if that is due. Without an answer, as from an older release,
    /// only the bytes of this node count.
    pub fn refresh(&self, node: NodeId) {
        if node == self.node || !self.disks.lock().entry(node).or_default().begin_poll(Instant::now()) {
            return;
        }
        let rates = self.clone();
        let call = self.peers.call(node, Method::DISK_INTAKE, Payload::new(), POLL_AHEAD);
        spawn(async move {
            if let Some(answer) = call.await.ok().and_then(|bytes| DiskIntakeResponse::from_bytes(&bytes).ok()) {
                rates.change(node, |busy_for| busy_for.max(Duration::from_millis(answer.busy_for_ms)));
            }
        });
    }

    pub fn handler(&self) -> impl Handler {
        let rates = self.clone();
        move |_from: Caller, _request: Bytes| -> BoxFuture<'static, Result<Payload>> {
            let answer = DiskIntakeResponse { busy_for_ms: rates.busy_for(rates.node).as_millis() as u64 };
            Box::pin(ready(Ok(vec![answer.to_bytes()])))
        }
    }

    fn change(&self, node: NodeId, busy_for: impl FnOnce(Duration) -> Duration) {
        let now = Instant::now();
        let mut disks = self.disks.lock();
        let disk = disks.entry(node).or_default();
        disk.busy_until = Some(now + busy_for(disk.busy_for(now)).min(BUSY_FOR_MAX));
    }
}

impl DiskWriteRate {
    fn busy_for(&self, now: Instant) -> Duration {
        self.busy_until.map_or(Duration::ZERO, |until| until.saturating_duration_since(now))
    }

    /// Returns whether the disk should be asked now, and records that it is. Returns `false` if it was asked recently,
    /// or is known to be busy for a while.
    fn begin_poll(&mut self, now: Instant) -> bool {
        let is_due = self.busy_for(now) < POLL_AHEAD && self.polled_at.is_none_or(|at| now >= at + POLL_PAUSE);
        if is_due {
            self.polled_at = Some(now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::Handlers;
    use crate::peer::memory::{Network, NetworkOptions};

    const WRITER: NodeId = NodeId(1);
    const DISK: NodeId = NodeId(2);

    fn start(network: &Network, node: NodeId) -> DiskWriteRates {
        let rates = DiskWriteRates::new(node, network.peers(node));
        network.serve(node, Handlers::new().with(Method::DISK_INTAKE, rates.handler()));
        rates
    }

    #[tokio::test(start_paused = true)]
    async fn stored_bytes_count_for_a_limited_time() {
        let rates = start(&Network::new(NetworkOptions::default()), WRITER);
        let ms_after = |mib: usize| {
            rates.note_stored(DISK, mib << 20);
            rates.busy_for(DISK).as_millis()
        };
        assert_eq!([2, 2, 1000].map(ms_after), [125, 250, 1000]);
        assert_eq!(rates.busy_for(NodeId(3)), Duration::ZERO);
        tokio::time::sleep(60 * BUSY_FOR_MAX).await;
        assert_eq!(ms_after(2), 125, "a pause is no debt");
    }

    #[tokio::test(start_paused = true)]
    async fn a_disk_that_others_keep_busy_is_seldom_asked_and_an_idle_one_at_a_limited_rate() {
        for (bytes, calls) in [(16 << 20, 2), (0, 50)] {
            let network = Network::new(NetworkOptions::default());
            let [writer, disk] = [WRITER, DISK].map(|node| start(&network, node));
            for _ in 0..100 {
                disk.note_received(bytes);
                writer.refresh(DISK);
                tokio::time::sleep(Duration::from_millis(10)).await;
                assert_eq!(writer.busy_for(DISK).is_zero(), bytes == 0);
            }
            assert_eq!(network.calls()[&(WRITER, DISK, Method::DISK_INTAKE.0)].0, calls);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn without_an_answer_the_own_bytes_count() {
        let network = Network::new(NetworkOptions::default());
        let writer = start(&network, WRITER);
        network.serve(DISK, Handlers::new());
        writer.note_stored(DISK, 2 << 20);
        writer.refresh(DISK);
        tokio::time::sleep(Duration::from_millis(25)).await;
        assert_eq!(writer.busy_for(DISK).as_millis(), 100);
    }

    #[test]
    fn bytes_of_version_1() {
        assert_eq!(DiskIntakeResponse { busy_for_ms: 300 }.to_bytes().as_ref(), [1, 0xAC, 2]);
    }
}
