//! Admission of proposals: checks that the disk has space for a change, and that the proposer's time is plausible.
//!
//! Invariant: the leader checks before the change enters the log, because a write that fails on a full disk would
//! poison the disk. A full follower does not stop a group, unless every majority includes one.

use std::sync::Arc;

use onggi_storage_engine::disk::{Health, WritePurpose};

use crate::clock::{ClusterClock, FAR_OFF_MS, TimeRange};
use crate::error::{Error, ErrorKind, Result};
use crate::metadata::backup::RestoreOwner;
use crate::metadata::bucket_range::RangeChange;
use crate::metadata::command::{Change, Command};
use crate::metadata::object::Content;
use crate::metadata::object::command::NewContent;
use crate::metadata::object::external::{BodyResult, SettleBody};
use crate::metadata::owner_change::OwnerChange;
use crate::metadata::replication::ReplicaContent;
use crate::metadata::tree::command::TreeChange;
use crate::metadata::tree::comments::CommentChange;
use crate::metadata::tree::transfer::TransferStep;
use crate::raft::Group;

/// Checks proposals before they enter the log. Cheap to clone.
#[derive(Clone)]
pub(crate) struct ProposalAdmission {
    health: Arc<Health>,
    clock: ClusterClock,
}

impl ProposalAdmission {
    pub fn new(health: Arc<Health>, clock: ClusterClock) -> Self {
        Self { health, clock }
    }

    /// Checks the time of a command from another node, which may run an earlier release, or may not have compared its
    /// clock with the others yet.
    pub fn admit_time(&self, group: &Group, command: &Command) -> Result<()> {
        if group.is_leader() && !is_timely(command, self.clock.range()) {
            return Err(Error::new(ErrorKind::Unavailable, "the proposer's clock is far from that of the cluster"));
        }
        Ok(())
    }

    /// Checks that a command has not waited for long in this node, which is to relay it. The leader accepts a relayed
    /// command of any age, but the sweep may have freed its blob.
    pub fn admit_relayed(&self, command: &Command) -> Result<()> {
        if is_old(command, self.clock.range()) {
            return Err(Error::new(ErrorKind::Unavailable, "the proposal is too old to be relayed"));
        }
        Ok(())
    }

    /// Checks that the leader's disk accepts the change. Fails with `Full`, or with the reason why the disk accepts no
    /// writes. An admitted change counts as load of its owner.
    pub fn admit(&self, group: &Group, change: &Change) -> Result<()> {
        if group.is_leader() {
            group.check_disk()?;
            // Measure the free space now, because whatever filled the disk may still be writing. The periodic
            // measurement would be too late, and a write-ahead log that began at the last flush has no space of its own
            // yet.
            if self.health.admit(WritePurpose::StoreData).is_err() {
                self.health.refresh()?;
            }
            let purpose = write_purpose(change);
            self.health.admit(purpose)?;
            // Disks without a journal refuse the entry themselves.
            if purpose != WritePurpose::ChangeMetadata && self.health.has_journal() && group.majority_lacks_reserve() {
                return Err(Error::new(ErrorKind::Full, "the disks of too many voters are full"));
            }
            if let Change::Owner { owner, change } = change {
                group.count_work(*owner);
                group.sample_write(*owner, change);
            }
        }
        Ok(())
    }
}

/// Returns whether the time of a command is close enough to `now`. A date that is too early would make an owner's
/// writes expire early. A retry keeps its time, however old that is.
fn is_timely(command: &Command, now: TimeRange) -> bool {
    let may_be_early = command.retry || matches!(command.change, Change::System(_) | Change::Group { .. });
    command.date_ms() <= now.latest_ms + FAR_OFF_MS && (may_be_early || !is_old(command, now))
}

fn is_old(command: &Command, now: TimeRange) -> bool {
    command.date_ms() < now.earliest_ms.saturating_sub(FAR_OFF_MS)
}

/// Classifies a change by the free space that it needs. A full disk refuses only changes that add user data to it. With
/// even less space, it also refuses references to bytes that are stored already or on other disks. Deletes are accepted
/// for longest.
fn write_purpose(change: &Change) -> WritePurpose {
    match change {
        Change::Owner { change, .. } => owner_change_purpose(change),
        Change::System(_) | Change::Group { .. } => WritePurpose::ChangeMetadata,
    }
}

fn owner_change_purpose(change: &OwnerChange) -> WritePurpose {
    match change {
        OwnerChange::PutObject { put, .. } => content_purpose(&put.content),
        OwnerChange::Restore(RestoreOwner::RestoreRows { .. }) | OwnerChange::ImportVersions { .. } => {
            WritePurpose::StoreData
        }
        OwnerChange::SettleBody(SettleBody { result: BodyResult::Copied { content, .. }, .. }) => {
            content_purpose(content)
        }
        OwnerChange::CopyObject { .. } | OwnerChange::ChangeRange(RangeChange::Forward(_)) => {
            WritePurpose::AddReference
        }
        // A delivery is accepted for as long as a delete, because the names in a parcel are unavailable until then.
        OwnerChange::ChangeRange(RangeChange::CheckSpace) => WritePurpose::StoreData,
        OwnerChange::ChangeRange(RangeChange::CheckReserve) => WritePurpose::AddReference,
        OwnerChange::QueueEvent(_) => WritePurpose::StoreData,
        OwnerChange::PutPart { part, .. } => content_purpose(&part.content),
        OwnerChange::PutReplica(put) | OwnerChange::RepairReplica { put, .. } => match &put.content {
            ReplicaContent::New(content) | ReplicaContent::Sealed { content, .. } => content_purpose(content),
            ReplicaContent::SameAs { .. } => WritePurpose::AddReference,
            ReplicaContent::None | ReplicaContent::Upload { .. } => WritePurpose::ChangeMetadata,
        },
        OwnerChange::Tree { change, .. } => tree_change_purpose(change),
        _ => WritePurpose::ChangeMetadata,
    }
}

fn tree_change_purpose(change: &TreeChange) -> WritePurpose {
    match change {
        TreeChange::PutFile(put) => content_purpose(&put.content),
        TreeChange::Copy { .. } | TreeChange::BeginCopy { .. } | TreeChange::FillCopy { .. } => {
            WritePurpose::AddReference
        }
        TreeChange::Transfer { step: TransferStep::AddRevision { content, .. }, .. } => content_purpose(content),
        TreeChange::Save(save) if !save.is_move => WritePurpose::AddReference,
        // An append without bytes closes a session that has all of them.
        TreeChange::AppendSession(append) if append.part.content.bytes == 0 => WritePurpose::ChangeMetadata,
        TreeChange::AppendSession(append) => content_purpose(&append.part.content),
        TreeChange::Comment {
            change: CommentChange::PostComment { .. } | CommentChange::EditComment { .. }, ..
        } => WritePurpose::StoreData,
        _ => WritePurpose::ChangeMetadata,
    }
}

fn content_purpose(content: &NewContent) -> WritePurpose {
    match &content.content {
        Content::Empty | Content::External { .. } => WritePurpose::AddReference,
        Content::Blob { blob, .. } if blob.volume().is_some() => WritePurpose::AddReference,
        // The bytes are in the command, or on the disks of the group.
        Content::Inline { .. } | Content::Blob { .. } | Content::Parts { .. } => WritePurpose::StoreData,
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use crate::client::proposal_checks::*;
    use crate::id::{BlobId, BucketId, EntryId, OwnerKey, UploadId, UserId, VolumeId};
    use crate::metadata::tree::Author;
    use crate::metadata::tree::command::{AppendSession, At, Below, CopiedEntry, PathOrigin};
    use crate::metadata::upload::NewPart;

    fn in_tree(change: TreeChange) -> [WritePurpose; 2] {
        let bucket = BucketId(1);
        let author = Author { user: UserId::ROOT, device: String::new() };
        let below = OwnerChange::Tree {
            origin: PathOrigin::Below(Below { folder: EntryId(1), seen: None, kept: None }),
            bucket,
            author: author.clone(),
            quota_bytes: None,
            change: change.clone(),
        };
        let tree = OwnerChange::Tree { origin: PathOrigin::Root, bucket, author, quota_bytes: None, change };
        [tree, below].map(|change| write_purpose(&Change::Owner { owner: OwnerKey(1), change }))
    }

    fn append(content: NewContent) -> TreeChange {
        let part = NewPart { number: 0, content, md5: [0; 16], checksum: None };
        let session = UploadId([1; 16]);
        TreeChange::AppendSession(AppendSession {
            session,
            offset: 0,
            part,
            state: Bytes::new(),
            expires_ms: 0,
            close: true,
        })
    }

    #[test]
    fn a_command_from_a_clock_that_is_far_off_is_refused() {
        const NOW_MS: u64 = 1_790_000_000_000;
        let is_taken = |time_ms: u64, date_ms: u64, retry: bool| {
            let change = OwnerChange::put_object(crate::testing::put_object(BucketId(1), "key"));
            let change = Change::Owner { owner: OwnerKey(1), change };
            let first = Command::new(crate::id::RequestId([1; 16]), time_ms, change);
            let command = Command { retry, latest_ms: Some(date_ms), ..first };
            is_timely(&command, TimeRange { earliest_ms: NOW_MS, latest_ms: NOW_MS })
        };
        let behind = NOW_MS - 2 * FAR_OFF_MS;
        let ahead = NOW_MS + 2 * FAR_OFF_MS;
        assert!(is_taken(NOW_MS, NOW_MS, false) && is_taken(behind, NOW_MS, false) && is_taken(behind, behind, true));
        assert!(!is_taken(behind, behind, false) && !is_taken(NOW_MS, ahead, false) && !is_taken(ahead, ahead, true));
    }

    /// The other cases are tested from outside (`tests/server/durability/full_disk.rs`).
    #[test]
    fn tree_changes_are_classified_by_write_purpose() {
        let copy = EntryId(2);
        let entries: Vec<CopiedEntry> = Vec::new();
        assert_eq!(in_tree(TreeChange::FillCopy { copy, entries }), [WritePurpose::AddReference; 2]);
        assert_eq!(
            in_tree(append(NewContent::inline(BlobId::new(OwnerKey(1), 1, 1), Bytes::from_static(b"a")))),
            [WritePurpose::StoreData; 2]
        );
        assert_eq!(in_tree(append(NewContent::empty())), [WritePurpose::ChangeMetadata; 2], "a session is closed");
        let blob = BlobId::in_volume(OwnerKey(1), 1, VolumeId(1), 1);
        assert_eq!(
            in_tree(append(NewContent::in_volume(blob, 1, 1))),
            [WritePurpose::AddReference; 2],
            "it is elsewhere"
        );
        assert_eq!(in_tree(TreeChange::DropCopy { copy, limit: 1 }), [WritePurpose::ChangeMetadata; 2]);
        assert_eq!(
            in_tree(TreeChange::Trash { at: At::Entry(copy), expected_rev: None }),
            [WritePurpose::ChangeMetadata; 2]
        );
    }
}
