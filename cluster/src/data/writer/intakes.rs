//! How fast each disk takes the chunks of all bodies of this node, which tells a busy disk from a slow one. The time of one
//! append does not: when disks limit the uploads, the whole queue is at the one with the most work.
//! Does not own: how long a body waits for either (`replicated_blob`).

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::id::NodeId;

/// A sound hard disk takes more, even while it seeks.
const BUSY_BYTES_PER_SECOND: f64 = (16 << 20) as f64;

/// A disk that stops is not busy after this time, however much it took before.
const BUSY_FOR_MAX: Duration = Duration::from_secs(1);

/// Until when each disk counts as busy.
#[derive(Default)]
pub struct Intakes(Mutex<BTreeMap<NodeId, Instant>>);

impl Intakes {
    pub fn note_stored(&self, node: NodeId, bytes: usize) {
        let (now, earned) = (Instant::now(), Duration::from_secs_f64(bytes as f64 / BUSY_BYTES_PER_SECOND));
        let mut all = self.0.lock();
        let until = all.entry(node).or_insert(now);
        *until = (now.max(*until) + earned).min(now + BUSY_FOR_MAX);
    }

    /// Returns how much longer the disk counts as busy if it stores nothing more.
    pub fn busy_for(&self, node: NodeId) -> Duration {
        self.0.lock().get(&node).map_or(Duration::ZERO, |until| until.saturating_duration_since(Instant::now()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn stored_bytes_count_for_a_limited_time() {
        let (intakes, node) = (Intakes::default(), NodeId(1));
        let ms_after = |mib: usize| {
            intakes.note_stored(node, mib << 20);
            intakes.busy_for(node).as_millis()
        };
        assert_eq!([2, 2, 1000].map(ms_after), [125, 250, 1000]);
        assert_eq!(intakes.busy_for(NodeId(2)), Duration::ZERO);
        tokio::time::sleep(60 * BUSY_FOR_MAX).await;
        assert_eq!(ms_after(2), 125, "a pause is no debt");
    }
}
