//! The tables of the groups that hold users' buckets and drives. `table` explains a row.
//! Invariant: a number is never used for another kind of key, because disks keep the old records.

use super::part::{Escaped, Inverted, Part, Referent, StoredKey};
use super::table::{self, Table, keys};
use super::{BucketSpace, GroupSpace, OwnerSpace, TreeSpace};
use crate::id::{EntryId, GrantId, LinkId, OwnerKey, UploadId, UserId, VersionId};
use crate::object::alias::VersionAlias;
use crate::replication::DestinationId;
use crate::tree::twins::{OtherDriveId, SideEntry};
use crate::view::KeyRange;

keys! {
    /// The records that a group keeps about itself.
    GroupSpace => GroupKey {
        /// How far the log is applied; written with every batch.
        0x01 applied = Applied;
            backup: Omitted, regions: Local, split: Recreated, delete: NoOwner, quota: Free, bytes: None, key: None;
        /// `DecisionsRecord`: the clock, and the number of requests that were decided.
        0x02 decisions = Decisions;
            backup: Omitted, regions: Local, split: Copied, delete: NoOwner, quota: Free, bytes: None, key: None;
        /// `RequestRecord` of one slot of the ring.
        0x03 request = Request { slot: u32 }, requests();
            backup: Omitted, regions: Local, split: Copied, delete: NoOwner, quota: Free, bytes: None, key: None;
        /// `RangeRecord`, if the group was split, or was created by a split.
        0x04 range = Range;
            backup: Omitted, regions: Local, split: Recreated, delete: NoOwner, quota: Free, bytes: None, key: None;
    }

    /// Records about an owner as a whole.
    OwnerSpace => OwnerTableKey {
        /// `OwnerRecord`. It outlives the owner, so that no bucket number is used twice.
        0x01 owner = Owner;
            backup: Copied, regions: Local, split: Moves, delete: Kept, quota: Sum, bytes: None, key: None;
        0x02 bucket_name = BucketName { name: String }, bucket_names(prefix: String);
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        0x03 reference = Reference(Referent), references();
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        0x08 grant = Grant(GrantId), grants();
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        /// A folder in somebody else's drive that the owner of these records may have access to.
        0x09 shared = Shared { by: UserId, folder: EntryId },
            all_shared(),
            /// The folders that one user shares.
            shared_by(by: UserId);
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        /// An event notification that waits for delivery. `clock` is the group's clock when the event happened. Events
        /// are still delivered after their owner is deleted.
        0x0B event = Event { target: Escaped, clock: u64 },
            /// The events that wait for the target, oldest first.
            events(target: Escaped),
            all_events();
            backup: Copied, regions: Local, split: Moves, delete: Kept, quota: Free, bytes: None, key: None;
        0x0C event_counts = EventCounts { target: String }, all_event_counts();
            backup: Copied, regions: Local, split: Moves, delete: Kept, quota: Free, bytes: None, key: None;
        /// `UsageRecord` of one slot of the ring.
        0x0D usage = Usage { slot: u16 }, usages();
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `TotalRecord`, under the first key that a user has in a group. It depends on the groups of this cluster, so
        /// backups omit it.
        0x0E total = Total;
            backup: Omitted, regions: Local, split: Recreated, delete: Deleted, quota: Sum, bytes: None, key: None;
        /// `DeletedUsageRecord`, under the first key that a user has in a group.
        0x0F deleted_usage = DeletedUsage;
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `SavingRecord`, while the owner has blobs that compression has made smaller.
        0x70 saving = Saving;
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `TierUsageRecord`, while the owner has blobs in remote tiers.
        0xB1 tier_usage = TierUsage;
            backup: Omitted, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `ExternalTotals`, while the owner has external bodies.
        0x71 external_totals = ExternalTotals;
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;

        // Key ranges (docs/internals/key-ranges.md).

        /// `RangeHomeRecord`
        0x73 range_home = RangeHome;
            backup: Copied, regions: Local, split: Moves, delete: Kept, quota: Free, bytes: None, key: None;
        /// `LinkRecord` of the messages to and from another key.
        0x74 link = Link(OwnerKey), links();
            backup: Copied, regions: Local, split: Moves, delete: Kept, quota: Free, bytes: None, key: None;
        /// `MessageRecord`, until its receiver has acknowledged it. The messages of a move are kept longer.
        0x75 message = Message { to: OwnerKey, number: u64 };
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: InTransit, bytes: Message, key: Sealed;
        /// `AnswerRecord` of a forwarded write.
        0x76 answer = Answer { forward: [u8; 16] }, answers();
            backup: Omitted, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
    }

    BucketSpace => BucketKey {
        0x10 bucket = Bucket;
            backup: Copied, regions: Sent, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        0x11 counters = Counters;
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Sum, bytes: None, key: None;
        /// `BucketPolicyRecord`: access for others than the owner.
        0x12 policy = Policy;
            backup: Copied, regions: Sent, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `LifecycleRecord`
        0x13 lifecycle = Lifecycle;
            backup: Copied, regions: Sent, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `NotificationRecord`
        0x14 notifications = Notifications;
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        /// A mark: the bucket was dropped, and some of its rows are left.
        0x15 dropped = Dropped;
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `LockCheckRecord`
        0x16 lock_check = LockCheck;
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        /// The latest version of a key, if it is not a delete marker.
        0x20 object = Object { key: String },
            /// The objects whose key begins with `prefix`, in key order.
            objects(prefix: String);
            backup: Copied, regions: Sent, split: Moves, delete: Deleted, quota: Counted, bytes: Version, key: Sealed;
        0x21 version = Version { key: Escaped, version: Inverted<VersionId> },
            /// The versions of one key that are not in `object`, newest first.
            versions_of(key: Escaped);
            backup: Copied, regions: Sent, split: Moves, delete: Deleted, quota: Counted, bytes: Version, key: Sealed;
        /// The id under which the null version of a key is in `version`; absent while it is in `object`.
        0x22 null_version = NullVersion { key: String };
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        /// The id of the latest version, if that is a delete marker and newer versions were removed. A scan from the
        /// newest end of `version` would pass the tombstones of all of them.
        0x23 latest_marker = LatestMarker { key: String };
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        /// The id of the version that has this alias.
        0x24 alias = Alias { key: Escaped, alias: VersionAlias }, aliases_of(key: Escaped);
            backup: Copied, regions: Sent, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        0x30 upload = Upload { key: Escaped, upload: UploadId },
            /// The uploads of one key, oldest first.
            uploads_of(key: Escaped);
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: Sealed;
        0x31 part = Part { upload: UploadId, number: u16 }, parts_of(upload: UploadId);
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Counted, bytes: Part, key: Sealed;
        0x32 manifest = Manifest { upload: UploadId };
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        0x33 completed_upload = CompletedUpload { upload: UploadId }, completed_uploads();
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        /// A rename that was done under this token.
        0x34 rename = Rename { token: String }, renames();
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `ExternalBodyRecord`. It sorts after the versions, so a dropped bucket has none left when `clear` gets here.
        0x35 external_body = ExternalBody { key: Escaped, version: VersionId, part: u16 },
            external_bodies(),
            external_bodies_of(key: Escaped),
            external_parts(key: Escaped, version: VersionId);
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `NameLockRecord`
        0x36 name_lock = NameLock { key: String };
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        /// A mark: the row with this stored key belongs to the object name (`bucket_range::name_index`).
        0x37 name_index = NameIndex { key: Escaped, row: StoredKey },
            name_index_entries(),
            name_index_of(key: Escaped);
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `MoveRecord` of a version whose bytes may have to move. `transition::queue` explains `due`.
        0xAC queued_move = QueuedMove { due: u64, key: Escaped, version: VersionId },
            move_queue(),
            moves_due_at(due: u64);
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `SurveyRecord`. Backups omit it, because they have no tiers.
        0xAD class_survey = ClassSurvey;
            backup: Omitted, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `TierCountsRecord`, while versions lie in tiers. Backups omit it, because they have no tiers.
        0xCC tier_counts = TierCounts;
            backup: Omitted, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `SourceMarkRecord`
        0xA8 source_mark = SourceMark { key: String }, source_marks(prefix: String);
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        else Replication(ReplicationKey);
        else Tree(TreeKey);
    }

    /// Replication of a bucket, such as its rules and its outbox.
    BucketSpace => ReplicationKey {
        0x50 replication = Rules;
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        /// A version that waits to be replicated. `clock` is the group's clock when the version was written or its tags
        /// changed.
        0x51 outbox_row = Outbox { destination: DestinationId, clock: u64 },
            /// The rows of a destination, oldest first.
            outbox(destination: DestinationId),
            all_outboxes();
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        0x52 dead_letter = DeadLetter { destination: DestinationId, clock: u64 },
            dead_letters(destination: DestinationId),
            all_dead_letters();
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        0x53 outbox_counts = Counts(DestinationId),
            /// The counts of all destinations.
            all_outbox_counts();
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        0x54 absent_version = AbsentVersion(VersionId), absent_versions();
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        0x55 resync = Resync(DestinationId);
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `MirroredBucketRecord`
        0x56 mirrored = MirroredBucket;
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `MarksRecord`. It shows how far a restored bucket is behind.
        0x57 marks = Marks;
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `MirrorCheckRecord`, by the time at which it is due (`mirror::due_ms`).
        0xA5 mirror_check = MirrorCheck { destination: DestinationId, due: u64 },
            mirror_checks(destination: DestinationId),
            all_mirror_checks();
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `MirrorUploadRecord`
        0xA6 mirror_upload = MirrorUpload { destination: DestinationId, key: String },
            mirror_uploads(destination: DestinationId),
            all_mirror_uploads();
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `MirrorKeyRecord`
        0xCA mirror_key = MirrorKey { destination: DestinationId, key: String }, all_mirror_keys();
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `MirrorLeaseRecord`
        0xCB mirror_lease = MirrorLease;
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
    }

    /// The keys of a bucket that is a tree (docs/internals/file-tree.md).
    TreeSpace => TreeKey {
        0x40 tree = Tree;
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Sum, bytes: None, key: None;
        /// A file or folder. The name of a folder ends in a slash, so that entries are in the order of S3 keys.
        0x41 entry_named = Entry { parent: EntryId, name: String },
            entries_of(parent: EntryId),
            /// The entries of `parent` whose name, with the slash of a folder, begins with `prefix`.
            entries_with(parent: EntryId, prefix: String);
            backup: Copied, regions: Sent, split: Moves, delete: Deleted, quota: Counted, bytes: Entry, key: Sealed;
        0x42 name = Name { parent: EntryId, folded: String };
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        0x43 place = Place(EntryId);
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        0x44 revision = Revision { entry: EntryId, rev: Inverted<u64> },
            revisions(),
            /// The revisions of a file except its head, newest first.
            revisions_of(entry: EntryId);
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Counted, bytes: Revision, key: Sealed;
        0x45 change = Change { seq: u64 }, changes();
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        /// A copy of each row of the feed that is about a file, from the oldest row of this table on. A tree that
        /// was created at format level 3 has a row at seq 0.
        0x64 file_change = FileChange { seq: u64 };
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        0x46 vacated = Vacated { parent: EntryId, folded: String };
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        0x47 trash = Trash { seq: Inverted<u64> },
            /// The items of the trash, newest first.
            trashed();
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Counted, bytes: Trash, key: Sealed;
        0x48 session = Session(UploadId), sessions();
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Reserves, bytes: None, key: None;
        0x49 session_part = SessionPart { session: UploadId, part: u16 }, session_parts(session: UploadId);
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        0x4A link = Link(LinkId), links();
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: Sealed;
        /// `FormerPlaceRecord`: the folder and name, or the trash, where an entry was until the change `seq`.
        0x4B former_place = Stood { entry: EntryId, seq: u64 },
            /// The former places of an entry, oldest first.
            former_places(entry: EntryId);
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        0x4C moment = Moment { span: u64 }, moments();
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `StampRecord` of the command that brought the tree to `seq`.
        0x62 stamp = Stamp { seq: u64 }, stamps();
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        0x4D brake = Brake;
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        /// The copy in progress that will be this folder.
        0x4E copy = Copy(EntryId), copies();
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Reserves, bytes: None, key: None;
        /// The quota reserved for a multipart upload that announced its size.
        0x4F upload_reserve = UploadReserve(UploadId);
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Reserves, bytes: None, key: None;

        // Trees that also exist in another region.

        /// `RegionDriveRecord`: how far this drive and the other one are synchronised.
        0x58 region_drive = RegionDrive { other: OtherDriveId },
            /// The records for the drives in all other regions.
            region_drives();
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `TwinRecord`: links an entry to its twin, which is the same entry in the drive of another region.
        0x59 twin = Twin { entry: EntryId, other: OtherDriveId },
            /// The twins of an entry in all other drives.
            twins_of(entry: EntryId);
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        /// The local entry whose twin in the other drive is `there`.
        0x5A twin_there = TwinThere { other: OtherDriveId, there: EntryId }, twins_there(other: OtherDriveId);
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        /// An entry that is not synchronised yet. Entries with `is_last` sort after all others.
        0x5B unsettled = Unsettled { other: OtherDriveId, is_last: bool, entry: SideEntry },
            all_unsettled(other: OtherDriveId);
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        /// A folder whose contents are to be compared.
        0x5C comparison = Comparison { other: OtherDriveId, folder: SideEntry }, comparisons(other: OtherDriveId);
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        /// The last mark that the other drive left here.
        0x5D region_mark = RegionMark { other: OtherDriveId };
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;

        /// A user who has access to a folder.
        0x5E member = Member { folder: EntryId, user: UserId }, members_of(folder: EntryId);
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `DavRecord`
        0x5F dav = Dav(EntryId);
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        0xA0 comment = Comment { file: EntryId, number: u64 },
            /// The comments of a file, oldest first.
            comments_of(file: EntryId);
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `CommentTokenRecord`, one for each comment.
        0xA1 comment_token = CommentToken { file: EntryId, author: UserId, token: [u8; 16] },
            comment_tokens(file: EntryId, author: UserId);
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `CommentCountRecord` of a file.
        0xA2 comment_count = CommentCount(EntryId);
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `CommentBytesRecord` of an author.
        0xA3 comment_bytes = CommentBytes(UserId);
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        /// A mark: the comment has notified the user. `time_ms` is when the comment was posted.
        0xBE mention = Mention { user: UserId, time_ms: Inverted<u64>, file: EntryId, number: u64 },
            /// The mentions of a user, newest first.
            mentions_of(user: UserId);
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `PathBoundRecord` of a folder.
        0x60 path_bound = PathBound(EntryId);
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `FeedTrimRecord`
        0x61 feed_trim = FeedTrim;
            backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Free, bytes: None, key: None;
    }
}
