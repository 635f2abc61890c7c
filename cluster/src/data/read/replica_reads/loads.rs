//! Estimates how busy each disk is, from the reads of this node. The callers decide which disks to ask.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::id::NodeId;

/// After this time another source is asked, however slow it has been.
const HEDGE_DELAY_MAX: Duration = Duration::from_secs(2);

/// A disk is busy if its reads take this long on average, which they do only if they wait for the disk or the network.
/// Half of it would include reads that wait for a core, which parity only slows down.
const BUSY_READ: Duration = Duration::from_millis(30);

/// Reads take this long on average only if many of them seek.
const SEEKING_READ: Duration = Duration::from_millis(4);

/// A disk that was overtaken by a hedged read is asked last for this long. A disk that stays slow then delays few
/// reads.
const LAGGING_FOR: Duration = Duration::from_secs(1);

/// The read load of each disk. Clones are cheap and share their state.
#[derive(Clone, Default)]
pub struct Loads(Arc<Mutex<BTreeMap<NodeId, Load>>>);

#[derive(Default)]
struct Load {
    /// Reads that have not ended.
    pending: usize,
    /// Moving average of the time of a read.
    average: Duration,
    /// The longest recent read, and when it was noted.
    longest: Option<(Duration, Instant)>,
    overtaken_at: Option<Instant>,
}

impl Loads {
    /// Wraps a read, so that it counts as load of `node` from its first poll until it ends or is dropped.
    pub fn timed<T>(&self, node: NodeId, read: impl Future<Output = T> + Send + 'static) -> BoxFuture<'static, T> {
        let loads = self.clone();
        Box::pin(async move {
            loads.0.lock().entry(node).or_default().pending += 1;
            let _timer = Timer { loads, node, started_at: Instant::now() };
            read.await
        })
    }

    pub fn pending(&self, node: NodeId) -> usize {
        self.0.lock().get(&node).map_or(0, |load| load.pending)
    }

    /// Returns the position of the node with the fewest pending reads, if the first one seeks and has at least two more.
    pub fn shorter_queue(&self, mut nodes: impl Iterator<Item = NodeId>) -> Option<usize> {
        let loads = self.0.lock();
        let first = loads.get(&nodes.next()?).filter(|load| load.average >= SEEKING_READ)?;
        let queues = nodes.map(|node| loads.get(&node).map_or(0, |load| load.pending));
        let (pending, at) = queues.zip(1_usize..).min()?;
        (pending + 2 <= first.pending).then_some(at)
    }

    /// Records that `node` was overtaken: a node that was asked later answered first.
    pub fn note_overtaken(&self, node: NodeId) {
        self.0.lock().entry(node).or_default().overtaken_at = Some(Instant::now());
    }

    pub fn is_lagging(&self, node: NodeId) -> bool {
        self.0.lock().get(&node).and_then(|load| load.overtaken_at).is_some_and(|at| at.elapsed() < LAGGING_FOR)
    }

    pub fn is_busy(&self, node: NodeId) -> bool {
        self.0.lock().get(&node).is_some_and(|load| load.average >= BUSY_READ)
    }

    /// Returns whether `needed` of the other nodes are likely to answer in half the time that a read has waited. If all
    /// disks are busy, more reads would only make all of them wait longer.
    pub fn are_faster(&self, others: &[NodeId], needed: usize, waited: Duration) -> bool {
        let loads = self.0.lock();
        let is_faster = |node: &&NodeId| loads.get(node).is_none_or(|load| load.longest() * 2 <= waited);
        waited >= HEDGE_DELAY_MAX || others.iter().filter(is_faster).count() >= needed
    }
}

impl Load {
    /// Returns the longest recent read time, which decays by half each second.
    fn longest(&self) -> Duration {
        self.longest.map_or(Duration::ZERO, |(time, at)| time.mul_f64(0.5_f64.powf(at.elapsed().as_secs_f64())))
    }
}

struct Timer {
    loads: Loads,
    node: NodeId,
    started_at: Instant,
}

impl Drop for Timer {
    fn drop(&mut self) {
        let time = self.started_at.elapsed();
        if let Some(load) = self.loads.0.lock().get_mut(&self.node) {
            load.pending -= 1;
            load.average = (load.average * 7 + time) / 8;
            load.longest = Some((time.max(load.longest()), Instant::now()));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures::FutureExt;
    use tokio::time::sleep;

    use super::Loads;
    use crate::id::NodeId;

    #[tokio::test(start_paused = true)]
    async fn nodes_that_were_slow_lately_are_not_faster() {
        let loads = Loads::default();
        let ms = Duration::from_millis;
        let read = |node, time| loads.timed(NodeId(node), sleep(ms(time)));
        let faster = |needed, waited| loads.are_faster(&[NodeId(1), NodeId(2)], needed, ms(waited));
        assert!(faster(2, 50));
        read(1, 200).await;
        read(1, 30).await;
        assert_eq!([faster(1, 50), faster(2, 50), faster(2, 350), faster(2, 400)], [true, false, false, true]);
        sleep(ms(3000)).await;
        assert!(faster(2, 50), "it was long ago");
        assert!(tokio::time::timeout(ms(9000), read(2, 10_000)).await.is_err());
        assert_eq!([faster(2, 1999), faster(2, 2000)], [false, true], "a read that was given up counts");
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_is_busy_while_most_of_its_reads_are_slow() {
        let loads = Loads::default();
        let node = NodeId(1);
        let mut seen = Vec::new();
        for (count, ms) in [(1, 200), (20, 15), (8, 60), (8, 0)] {
            for _ in 0..count {
                loads.timed(node, async move { sleep(Duration::from_millis(ms)).await }).await;
            }
            seen.push(loads.is_busy(node));
        }
        assert_eq!(seen, [false, false, true, false]);
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_disk_that_seeks_is_left_for_a_shorter_queue() {
        let loads = Loads::default();
        let begin = |node: u64| {
            let mut read = loads.timed(NodeId(node), std::future::pending::<()>());
            assert!(read.as_mut().now_or_never().is_none());
            read
        };
        let shorter = |nodes: &[u64]| loads.shorter_queue(nodes.iter().copied().map(NodeId));
        let _reads = [1, 1, 2].map(begin);
        assert_eq!(shorter(&[1, 2, 3]), None, "it may answer from memory");
        loads.timed(NodeId(1), sleep(Duration::from_millis(40))).await;
        assert_eq!([shorter(&[1, 2, 3]), shorter(&[1, 2]), shorter(&[1]), shorter(&[])], [Some(2), None, None, None]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_read_is_pending_from_its_start_until_it_is_given_up() {
        let loads = Loads::default();
        let node = NodeId(1);
        let mut read = loads.timed(node, sleep(Duration::from_secs(1)));
        assert_eq!(loads.pending(node), 0, "a hedge that is not needed");
        assert!(read.as_mut().now_or_never().is_none());
        assert_eq!([loads.pending(node), loads.pending(NodeId(2))], [1, 0]);
        drop(read);
        assert_eq!(loads.pending(node), 0);
    }
}
