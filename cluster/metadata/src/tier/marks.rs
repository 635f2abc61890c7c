//! What a cluster remembers about a remote tier to tell itself from a copy of its disks (docs/internals/tiers.md).
//! Invariant: a cluster that was found to be a copy stays one until an admin claims the tier.

use crate::field::{Field, Record};
use crate::id::NodeId;
use crate::membership::groups::VoterSets;

/// The most marks of a tier that are remembered. A late request may bring an older one back to the remote.
const MARKS_MAX: usize = 64;
/// The most disks that are remembered. Only voters of the system group report.
const DISKS_MAX: usize = 32;

#[derive(Clone, Debug, Default, PartialEq, Eq, Field, Record)]
#[record("tier marks record")]
pub struct TierMarksRecord {
    /// The random numbers that this cluster has left on the remote, oldest first. Any other mark there is from a copy.
    pub marks: Vec<u64>,
    /// The oldest report first.
    pub disks: Vec<KnownDisk>,
    /// Whether a majority of the system group's voters have been copied.
    pub is_copy: bool,
    /// When an admin has last declared that no other copy of the cluster will run, or 0.
    pub claimed_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub struct KnownDisk {
    pub node: NodeId,
    pub fingerprint: DiskFingerprint,
    pub is_copied: bool,
}

/// Hashes of what a data directory keeps over a restart, and a copy of it does not. An empty list means unknown.
#[derive(Clone, Debug, Default, PartialEq, Eq, Field)]
pub struct DiskFingerprint {
    pub files: Vec<u64>,
    pub machine: Vec<u64>,
}

impl DiskFingerprint {
    /// Returns whether the files or the machine have nothing in common with the earlier ones.
    pub fn is_copy_of(&self, earlier: &Self) -> bool {
        let is_other = |now: &[u64], then: &[u64]| {
            !now.is_empty() && !then.is_empty() && !now.iter().any(|hash| then.contains(hash))
        };
        is_other(&self.files, &earlier.files) || is_other(&self.machine, &earlier.machine)
    }
}

impl TierMarksRecord {
    pub fn has_fingerprint(&self, node: NodeId, fingerprint: &DiskFingerprint) -> bool {
        self.disks.iter().any(|disk| disk.node == node && disk.fingerprint == *fingerprint)
    }

    pub(super) fn add_mark(&mut self, mark: u64) {
        self.marks.push(mark);
        self.marks.drain(..self.marks.len().saturating_sub(MARKS_MAX));
    }

    /// A minority of copied disks cannot be a second cluster, and neither can their originals.
    pub(super) fn note_disk(&mut self, node: NodeId, fingerprint: &DiskFingerprint, voters: &VoterSets) {
        let earlier = self.disks.iter().find(|disk| disk.node == node);
        let is_copied = earlier.is_some_and(|disk| disk.is_copied || fingerprint.is_copy_of(&disk.fingerprint));
        self.disks.retain(|disk| disk.node != node);
        self.disks.push(KnownDisk { node, fingerprint: fingerprint.clone(), is_copied });
        self.disks.drain(..self.disks.len().saturating_sub(DISKS_MAX));
        let was_copied = |voter: NodeId| self.disks.iter().any(|disk| disk.node == voter && disk.is_copied);
        let is_majority_copied = is_copied && voters.have_majority(was_copied);
        self.is_copy |= is_majority_copied;
    }

    pub(super) fn claim(&mut self, time_ms: u64) {
        self.disks.iter_mut().for_each(|disk| disk.is_copied = false);
        self.is_copy = false;
        self.claimed_ms = time_ms;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fingerprint(files: &[u64], machine: &[u64]) -> DiskFingerprint {
        DiskFingerprint { files: files.to_vec(), machine: machine.to_vec() }
    }

    #[test]
    fn other_files_or_another_machine_are_a_copy_but_a_container_or_a_new_network_card_is_not() {
        let earlier = fingerprint(&[1, 2], &[7, 8]);
        for (now, is_copy) in [
            (fingerprint(&[1, 3], &[7, 9]), false),
            (fingerprint(&[1, 2], &[]), false),
            (fingerprint(&[3, 4], &[7, 8]), true),
            (fingerprint(&[1, 2], &[9]), true),
        ] {
            assert_eq!(now.is_copy_of(&earlier), is_copy, "{now:?}");
        }
    }

    #[test]
    fn a_cluster_is_a_copy_once_most_of_its_voters_are() {
        let voters = VoterSets::new([[1, 2, 3].map(NodeId).to_vec()]);
        let mut record = TierMarksRecord::default();
        let mut note = |node: u64, files: u64| {
            record.note_disk(NodeId(node), &fingerprint(&[files], &[]), &voters);
            record.is_copy
        };
        assert!(!note(1, 1) && !note(2, 2) && !note(3, 3));
        assert!(!note(1, 11) && !note(1, 11), "one disk was replaced by its copy");
        assert!(note(2, 12) && note(2, 12));
        record.claim(5);
        record.note_disk(NodeId(3), &fingerprint(&[13], &[]), &voters);
        assert!(!record.is_copy);
    }
}
