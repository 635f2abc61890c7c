//! Assigns the long bodies of a hard disk to lanes, so that bodies which arrive at the same time go to different extents.
//! In one extent their chunks would alternate, and a download would seek for each chunk. `store` decides which bodies are
//! long.
//!
//! Invariant: only speed depends on an assignment. The chunks of a blob may lie in any extents.

use std::collections::VecDeque;

use onggi_types::id::BlobId;

/// The most blobs that are remembered. A blob that was forgotten continues in any lane.
const BLOBS_MAX: usize = 256;

/// The blobs that were appended to recently and their lanes, the latest first.
#[derive(Default)]
pub struct LaneAssignments(VecDeque<(BlobId, usize)>);

impl LaneAssignments {
    /// Returns the lane for the next chunk of a blob, out of `lanes`. A blob keeps its lane, and a new one gets the lane
    /// that has been unused for the longest time.
    pub fn assign(&mut self, blob: BlobId, lanes: usize) -> usize {
        let known = self.0.iter().position(|(other, _)| *other == blob).and_then(|at| self.0.remove(at));
        let lane = match known {
            Some((_, lane)) => lane,
            None => self.least_recently_used(lanes),
        };
        self.0.truncate(BLOBS_MAX - 1);
        self.0.push_front((blob, lane));
        lane
    }

    fn least_recently_used(&self, lanes: usize) -> usize {
        let age = |lane: &usize| self.0.iter().position(|(_, used)| used == lane).unwrap_or(usize::MAX);
        (0..lanes).max_by_key(age).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use onggi_types::id::{BlobId, OwnerKey};

    use super::{BLOBS_MAX, LaneAssignments};

    #[test]
    fn a_blob_keeps_its_lane_to_itself_while_many_others_come_and_go() {
        let blob = |number| BlobId::new(OwnerKey(1), 2, number);
        let mut assignments = LaneAssignments::default();
        let lane = assignments.assign(blob(0), 3);
        for number in 1..=2 * BLOBS_MAX as u64 {
            assert_ne!(assignments.assign(blob(number), 3), lane);
            assert_eq!(assignments.assign(blob(0), 3), lane);
        }
        assert_eq!(assignments.0.len(), BLOBS_MAX);
    }
}
