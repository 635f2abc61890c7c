//! Tracks where the last bytes of a group's log begin. The log keeps a fixed number of entries for members that were
//! briefly away, which would take gigabytes if they are large, like the parcels of a key range.
//!
//! It knows only the entries that were appended since the group was opened.

use std::collections::VecDeque;

use parking_lot::Mutex;

/// The log is divided into segments of at least this size.
const SEGMENT_BYTES: usize = 16 << 20;
/// This many whole segments are kept, besides the one that is being filled.
const SEGMENTS_KEPT: usize = 4;

#[derive(Default)]
pub struct LogSize {
    segments: Mutex<Segments>,
}

#[derive(Default)]
struct Segments {
    /// The index of the last entry of each recent segment, oldest first.
    ends: VecDeque<u64>,
    /// The bytes after the last of them.
    open_bytes: usize,
}

impl LogSize {
    pub fn record_append(&self, index: u64, bytes: usize) {
        let mut segments = self.segments.lock();
        segments.open_bytes += bytes;
        if segments.open_bytes >= SEGMENT_BYTES {
            segments.open_bytes = 0;
            segments.ends.push_back(index);
            if segments.ends.len() > SEGMENTS_KEPT + 1 {
                segments.ends.pop_front();
            }
        }
    }

    /// Returns the index of the last entry before the segments that are kept, or `None` if the log is not that large.
    pub fn last_excess_entry(&self) -> Option<u64> {
        let segments = self.segments.lock();
        if segments.ends.len() > SEGMENTS_KEPT { segments.ends.front().copied() } else { None }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::raft::test_nodes::{ANNA, Nodes, create_user};
    use crate::testing::{simulate, until};

    #[test]
    fn a_few_large_entries_are_purged_once_they_are_flushed() {
        simulate(1, async || {
            let nodes = Nodes::start_as_voters().await;
            let group = nodes.system(ANNA);
            let name = "x".repeat(1 << 20);
            for _ in 0..100 {
                create_user(group, &name).await.expect("commits");
            }
            group.purge_flushed().await.expect("looks");
            tokio::time::sleep(Duration::from_secs(1)).await;
            assert_eq!(group.status().purged_index, None, "nothing was flushed");

            group.flush().await.expect("flushes");
            until("the log is purged", async || {
                group.purge_flushed().await.expect("purges");
                group.status().purged_index.is_some()
            })
            .await;
            let status = group.status();
            let kept = status.last_log_index.zip(status.purged_index).map(|(last, purged)| last - purged);
            assert!(kept.is_some_and(|kept| (64..=80).contains(&kept)), "{status:?}");
        });
    }
}
