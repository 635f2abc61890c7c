//! The request and the answer of `Method::GOSSIP`. Reports carry their age instead of a time or a version, so they
//! need no common clock, and no number that survives a restart.

use std::hash::{DefaultHasher, Hasher};

use tokio::time::Instant;

use crate::data::{Condition, DiskSpace};
use crate::id::NodeId;
use crate::metadata::field::{Field, Record};

#[derive(Debug, PartialEq, Field, Record)]
#[record("gossip request")]
pub struct GossipRequest {
    /// The reports that the caller has, in the order of their sources. `None` if it wants none passed on.
    pub known: Option<Vec<Summary>>,
}

#[derive(Debug, PartialEq, Field, Record)]
#[record("gossip answer")]
pub struct GossipAnswer {
    pub own: MachineReport,
    pub own_age_ms: u64,
    /// The reports of other machines that are newer than the caller's.
    pub others: Vec<Relayed>,
}

/// The disks that one process runs, in the order of their numbers.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("report of a machine")]
pub struct MachineReport {
    /// The random number in the hello of the process's connections.
    pub incarnation: u64,
    pub disks: Vec<DiskReport>,
}

#[derive(Clone, Debug, PartialEq, Field)]
pub struct DiskReport {
    pub node: NodeId,
    pub space: DiskSpace,
    pub condition: Condition,
}

#[derive(Clone, Copy, Debug, PartialEq, Field)]
pub struct Summary {
    /// The first disk of the report.
    pub source: NodeId,
    pub digest: [u8; 8],
    pub age_ms: u64,
}

#[derive(Debug, PartialEq, Field)]
pub struct Relayed {
    pub summary: Summary,
    /// Left out if the caller has an older report with the same digest.
    pub report: Option<MachineReport>,
}

impl MachineReport {
    pub fn source(&self) -> Option<NodeId> {
        self.disks.first().map(|disk| disk.node)
    }

    pub fn disk(&self, node: NodeId) -> Option<&DiskReport> {
        self.disks.iter().find(|disk| disk.node == node)
    }

    /// Releases may compute different digests. That only makes them send whole reports to each other.
    pub fn digest(&self) -> [u8; 8] {
        let mut hasher = DefaultHasher::new();
        hasher.write(&self.to_bytes());
        hasher.finish().to_be_bytes()
    }
}

/// Rounds up, so that no report becomes younger by being passed on.
pub fn age_ms(made_at: Instant, now: Instant) -> u64 {
    u64::try_from(now.saturating_duration_since(made_at).as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::Incoming;

    /// Different releases in one cluster must understand each other.
    #[test]
    fn bytes_of_version_1() {
        let summary = Summary { source: NodeId(7), digest: [9; 8], age_ms: 300 };
        let summary_bytes = [7, 9, 9, 9, 9, 9, 9, 9, 9, 0xAC, 2];
        let request = GossipRequest { known: Some(vec![summary]) };
        assert_eq!(request.to_bytes().as_ref(), [&[1, 1, 1][..], &summary_bytes].concat());

        let incoming = Incoming::default();
        let space = DiskSpace { free_bytes: 3, used_bytes: 4, total_bytes: 8, takes_objects: true, incoming };
        let disk = DiskReport { node: NodeId(2), space, condition: Condition::default() };
        let others = vec![Relayed { summary, report: None }];
        let answer = GossipAnswer { own: MachineReport { incarnation: 5, disks: vec![disk] }, own_age_ms: 6, others };
        let own_bytes = [5, 1, 2, 3, 4, 8, 1, 0, 0, 0, 0, 0, 0, 0, 0];
        assert_eq!(answer.to_bytes().as_ref(), [&[1][..], &own_bytes, &[6, 1], &summary_bytes, &[0]].concat());
    }
}
