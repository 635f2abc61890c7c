//! The table of keys: each kind is one row, from which the functions that write it and the parser are made.
//! Invariant: a number is never used for another kind of key, because disks keep the old records.

use super::part::{Escaped, Inverted, Part, Referent};
use super::{BucketSpace, GroupSpace, OwnerSpace, SystemSpace, TreeSpace};
use crate::id::{
    BucketId, ClusterId, DiskId, EntryId, GrantId, GroupId, LinkId, NodeId, TokenId, UploadId, UserId, VersionId,
    VolumeId,
};
use crate::object::alias::VersionAlias;
use crate::replication::DestinationId;
use crate::tree::twins::{OtherDriveId, SideEntry};
use crate::view::KeyRange;

/// A row has the number of the table, the function that writes the key, the variant that `parse` returns, and then the
/// ranges of keys that begin with the same parts. In `TreeSpace => TreeKey`, the row
///
/// ```text
/// 0x44 revision = Revision { entry: EntryId, rev: Inverted<u64> }, revisions(), revisions_of(entry: EntryId);
/// ```
///
/// becomes
///
/// ```text
/// impl TreeSpace {
///     pub fn revision(self, entry: EntryId, rev: u64) -> Vec<u8>;    // start of the space ‖ 44 ‖ entry ‖ !rev
///     pub fn revisions(self) -> KeyRange;                            // all keys of the table
///     pub fn revisions_of(self, entry: EntryId) -> KeyRange;         // those that begin with this entry
/// }
/// pub enum TreeKey {
///     Revision { entry: EntryId, rev: u64 },
/// }
/// ```
///
/// `else Tree(TreeKey);` passes the numbers that have no row here to the parser of `TreeKey`.
macro_rules! keys {
    ($(
        $(#[$about:meta])*
        $Space:ident => $Key:ident {
            $(
                $(#[$doc:meta])*
                $table:literal $write:ident = $Variant:ident $(($Only:ty))? $({ $($part:ident: $Part:ty),+ })?
                $(, $(#[$range_doc:meta])* $range:ident($($first:ident: $First:ty),*))*;
            )+
            $(else $Other:ident($OtherKey:ident);)*
        }
    )+) => {$(
        impl $Space {
            $(
                $(#[$doc])*
                pub fn $write(
                    self,
                    $(only: <$Only as Part>::Given<'_>,)?
                    $($($part: <$Part as Part>::Given<'_>,)+)?
                ) -> Vec<u8> {
                    let mut key = self.start();
                    key.push($table);
                    $(<$Only as Part>::write(only, &mut key);)?
                    $($(<$Part as Part>::write($part, &mut key);)+)?
                    key
                }

                $(
                    $(#[$range_doc])*
                    pub fn $range(self, $($first: <$First as Part>::Given<'_>,)*) -> KeyRange {
                        let mut prefix = self.start();
                        prefix.push($table);
                        $(<$First as Part>::write($first, &mut prefix);)*
                        KeyRange::of_prefix(prefix)
                    }
                )*
            )+
        }

        $(#[$about])*
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum $Key {
            $(
                $(#[$doc])*
                $Variant $((<$Only as Part>::Parsed))? $({ $($part: <$Part as Part>::Parsed),+ })?,
            )+
            $($Other($OtherKey),)*
        }

        impl $Key {
            #[cfg(test)]
            pub(super) const ROWS: usize = [$($table),+].len();

            /// Reads what follows the start of the space.
            pub(super) fn read(key: &[u8]) -> Option<Self> {
                let (table, mut rest) = key.split_first()?;
                let found = match table {
                    $(
                        $table => Self::$Variant
                            $((<$Only as Part>::read(&mut rest)?))?
                            $({ $($part: <$Part as Part>::read(&mut rest)?),+ })?,
                    )+
                    _ => return None$(.or_else(|| $OtherKey::read(key).map(Self::$Other)))*,
                };
                rest.is_empty().then_some(found)
            }
        }
    )+};
}

keys! {
    /// The records that a group keeps about itself.
    GroupSpace => GroupKey {
        /// How far the log is applied; written with every batch.
        0x01 applied = Applied;
        /// `DecisionsRecord`: the clock, and the number of requests that were decided.
        0x02 decisions = Decisions;
        /// `RequestRecord` of one slot of the ring.
        0x03 request = Request { slot: u32 }, requests();
        /// `RangeRecord`, if the group was split, or was created by a split.
        0x04 range = Range;
    }

    /// Records about an owner as a whole.
    OwnerSpace => OwnerTableKey {
        /// `OwnerRecord`
        0x01 owner = Owner;
        0x02 bucket_name = BucketName { name: String }, bucket_names(prefix: String);
        0x03 reference = Reference(Referent), references();
        0x08 grant = Grant(GrantId), grants();
        /// A folder in somebody else's drive that the owner of these records may have access to.
        0x09 shared = Shared { by: UserId, folder: EntryId },
            all_shared(),
            /// The folders that one user shares.
            shared_by(by: UserId);
        /// `clock` is the group's when the event happened.
        0x0B event = Event { target: Escaped, clock: u64 },
            /// The events that wait for the target, oldest first.
            events(target: Escaped);
        0x0C event_counts = EventCounts { target: String }, all_event_counts();
        /// `UsageRecord` of one slot of the ring.
        0x0D usage = Usage { slot: u16 }, usages();
        /// `TotalRecord`, under the first key that a user has in a group.
        0x0E total = Total;
        /// `DeletedUsageRecord`, under the same key.
        0x0F deleted_usage = DeletedUsage;
    }

    BucketSpace => BucketKey {
        0x10 bucket = Bucket;
        0x11 counters = Counters;
        /// `BucketPolicyRecord`: access for others than the owner.
        0x12 policy = Policy;
        /// `LifecycleRecord`
        0x13 lifecycle = Lifecycle;
        /// `NotificationRecord`
        0x14 notifications = Notifications;
        /// A mark: the bucket was dropped, and some of its rows are left.
        0x15 dropped = Dropped;
        /// `LockCheckRecord`
        0x16 lock_check = LockCheck;
        /// The latest version of a key, if it is not a delete marker.
        0x20 object = Object { key: String },
            /// The objects whose key begins with `prefix`, in key order.
            objects(prefix: String);
        0x21 version = Version { key: Escaped, version: Inverted<VersionId> },
            /// The versions of one key that are not in `object`, newest first.
            versions_of(key: Escaped);
        /// The id under which the null version of a key is in `version`; absent while it is in `object`.
        0x22 null_version = NullVersion { key: String };
        /// The id of the latest version, if that is a delete marker and newer versions were removed. A scan from the
        /// newest end of `version` would pass the tombstones of all of them.
        0x23 latest_marker = LatestMarker { key: String };
        /// The id of the version that has this alias.
        0x24 alias = Alias { key: Escaped, alias: VersionAlias };
        0x30 upload = Upload { key: Escaped, upload: UploadId },
            /// The uploads of one key, oldest first.
            uploads_of(key: Escaped);
        0x31 part = Part { upload: UploadId, number: u16 }, parts_of(upload: UploadId);
        0x32 manifest = Manifest { upload: UploadId };
        0x33 completed_upload = CompletedUpload { upload: UploadId }, completed_uploads();
        /// A rename that was done under this token.
        0x34 rename = Rename { token: String }, renames();
        else Replication(ReplicationKey);
        else Tree(TreeKey);
    }

    /// Replication of a bucket, such as its rules and its outbox.
    BucketSpace => ReplicationKey {
        0x50 replication = Rules;
        /// `clock` is the group's when the version was written, or its tags changed.
        0x51 outbox_row = Outbox { destination: DestinationId, clock: u64 },
            /// The rows of a destination, oldest first.
            outbox(destination: DestinationId);
        0x52 dead_letter = DeadLetter { destination: DestinationId, clock: u64 },
            dead_letters(destination: DestinationId);
        0x53 outbox_counts = Counts(DestinationId),
            /// The counts of all destinations.
            all_outbox_counts();
        0x54 absent_version = AbsentVersion(VersionId), absent_versions();
        0x55 resync = Resync(DestinationId);
        /// `MirroredBucketRecord`
        0x56 mirrored = MirroredBucket;
    }

    /// The keys of a bucket that is a tree (docs/internals/file-tree.md).
    TreeSpace => TreeKey {
        0x40 tree = Tree;
        /// The name of a folder ends in a slash, so that entries are in the order of S3 keys.
        0x41 entry_named = Entry { parent: EntryId, name: String },
            entries_of(parent: EntryId),
            /// The entries of `parent` whose name, with the slash of a folder, begins with `prefix`.
            entries_with(parent: EntryId, prefix: String);
        0x42 name = Name { parent: EntryId, folded: String };
        0x43 place = Place(EntryId);
        0x44 revision = Revision { entry: EntryId, rev: Inverted<u64> },
            revisions(),
            /// The revisions of a file except its head, newest first.
            revisions_of(entry: EntryId);
        0x45 change = Change { seq: u64 }, changes();
        /// A copy of each row of the feed that is about a file, from the oldest row of this table on. A tree that
        /// was created at format level 3 has a row at seq 0.
        0x64 file_change = FileChange { seq: u64 };
        0x46 vacated = Vacated { parent: EntryId, folded: String };
        0x47 trash = Trash { seq: Inverted<u64> },
            /// The items of the trash, newest first.
            trashed();
        0x48 session = Session(UploadId), sessions();
        0x49 session_part = SessionPart { session: UploadId, part: u16 }, session_parts(session: UploadId);
        0x4A link = Link(LinkId), links();
        /// Where an entry was until the change `seq`.
        0x4B stood = Stood { entry: EntryId, seq: u64 },
            /// The former places of an entry, oldest first.
            stood_of(entry: EntryId);
        0x4C moment = Moment { span: u64 }, moments();
        0x4D brake = Brake;
        /// The copy in progress that will be this folder.
        0x4E copy = Copy(EntryId), copies();
        /// The reserve of a multipart upload that announced its size.
        0x4F upload_reserve = UploadReserve(UploadId);

        // Trees that also exist in another region.

        /// `RegionDriveRecord`: how far this drive and the other one are synchronised.
        0x58 region_drive = RegionDrive { other: OtherDriveId },
            /// For the drives in all regions.
            region_drives();
        0x59 twin = Twin { entry: EntryId, other: OtherDriveId },
            /// The twins of an entry in all other drives.
            twins_of(entry: EntryId);
        /// The entry here whose twin is `there`.
        0x5A twin_there = TwinThere { other: OtherDriveId, there: EntryId }, twins_there(other: OtherDriveId);
        /// Entries that come last are behind all others.
        0x5B unsettled = Unsettled { other: OtherDriveId, is_last: bool, entry: SideEntry },
            all_unsettled(other: OtherDriveId);
        /// A folder whose contents are to be compared.
        0x5C comparison = Comparison { other: OtherDriveId, folder: SideEntry }, comparisons(other: OtherDriveId);
        /// The last mark that the other drive left here.
        0x5D region_mark = RegionMark { other: OtherDriveId };

        /// A user who has access to a folder.
        0x5E member = Member { folder: EntryId, user: UserId }, members_of(folder: EntryId);
        /// `DavRecord`
        0x5F dav = Dav(EntryId);
        0xA0 comment = Comment { file: EntryId, number: u64 },
            /// The comments of a file, oldest first.
            comments_of(file: EntryId);
        /// `CommentTokenRecord`, one for each comment.
        0xA1 comment_token = CommentToken { file: EntryId, author: UserId, token: [u8; 16] },
            comment_tokens(file: EntryId, author: UserId);
        /// `CommentCountRecord` of a file.
        0xA2 comment_count = CommentCount(EntryId);
        /// `CommentBytesRecord` of an author.
        0xA3 comment_bytes = CommentBytes(UserId);
        /// `PathBoundRecord` of a folder.
        0x60 path_bound = PathBound(EntryId);
        /// `FeedTrimRecord`
        0x61 feed_trim = FeedTrim;
    }

    /// Records of the system group.
    SystemSpace => SystemKey {
        0x01 cluster = Cluster;
        /// `PartitionMap`, in one record, because it is only ever read and changed as a whole.
        0x02 partition_map = PartitionMap;
        0x03 user = User(UserId), users();
        0x04 user_name = UserName { name: String };
        0x05 access_key = AccessKey { access_key: String };
        0x06 user_key = UserKey { user: UserId, access_key: String },
            /// The access keys of a user.
            user_keys(user: UserId);
        /// `BucketNameRecord`: the owner of the name.
        0x07 bucket_name = BucketName { name: String }, bucket_names();
        0x08 node = Node(NodeId), nodes();
        0x09 user_bucket = UserBucket { user: UserId, name: String },
            /// The bucket names that a user owns.
            user_buckets(user: UserId);
        /// `NodeId` of the node that was admitted with this disk.
        0x0A node_disk = NodeDisk(DiskId);
        0x0B join_token = JoinToken(TokenId), join_tokens();
        0x0C authority = Authority;
        /// `GroupRecord`: the nodes that hold the group.
        0x0D group_nodes = GroupNodes(GroupId), groups_nodes();
        /// `SplitRecord`, by the new group.
        0x0E split = Split(GroupId), splits();
        /// A mark: some node has to check whether the bucket has something to send.
        0x0F replicated_bucket = ReplicatedBucket { user: UserId, bucket: BucketId }, replicated_buckets();
        /// `RegionRecord`
        0x10 region = Region { name: String }, regions();
        /// `RegionTokenRecord`
        0x11 region_token = RegionToken(TokenId), region_tokens();
        /// `AccountsRecord`
        0x12 accounts = Accounts;
        /// `RegionAccountsRecord`
        0x13 region_accounts = RegionAccounts { region: String };
        /// `MirroredUserRecord`, by the number that the user has at home.
        0x14 mirrored_user = MirroredUser { home: ClusterId, number: UserId };
        /// `UserHomeRecord`
        0x15 user_home = UserHome(UserId);
        /// `PasswordRecord`
        0x18 password = Password(UserId);
        /// `FactorsRecord`
        0x80 factors = Factors(UserId);
        /// `FactorDemandRecord`
        0x81 factor_demand = FactorDemand;
        /// `LevelsRecord`
        0x19 levels = Levels;
        /// `LifecycleMarkRecord`: some node has to check the bucket for expired versions.
        0x1A lifecycle_bucket = LifecycleBucket { user: UserId, bucket: BucketId }, lifecycle_buckets();
        /// `NotificationTargetRecord`
        0x1B notification_target = NotificationTarget { name: String }, notification_targets();
        /// A mark: some node has to check the user's buckets for events to send.
        0x1C notified_user = NotifiedUser(UserId), notified_users();
        /// A mark: some node has to delete the remaining rows of the bucket.
        0x1D dropped_bucket = DroppedBucket { user: UserId, bucket: BucketId }, dropped_buckets();
        /// `TransferRecord`
        0xA8 transfer = Transfer { id: u64 }, transfers();
        /// `UserId` of the user to whom the link was transferred.
        0xA9 link_holder = LinkHolder(LinkId);
        /// `VolumeRecord`
        0x1E volume = Volume(VolumeId), volumes();
        /// `ToleranceRecord`
        0x30 tolerance = Tolerance;
        /// `DiskKindRecord`
        0x35 disk_kind = DiskKind(NodeId), disk_kinds();
        /// `MasterKeysRecord`
        0x32 master_keys = MasterKeys;
        /// `KeyMakerRecord`
        0x31 key_maker = KeyMaker { access_key: String };
        /// `RateLimitRecord`, like the next two.
        0x38 user_rate = UserRate(UserId), user_rates();
        0x39 key_rate = KeyRate { access_key: String }, key_rates();
        0x3A bucket_rate = BucketRate { name: String }, bucket_rates();
        /// `ContactRecord`
        0x90 contact = Contact(UserId);
        /// `MailLinkRecord`. Here and below, `kind` is the tag of a `MailKind`.
        0x91 mail_link = MailLink { user: UserId, kind: u16 };
        /// `QueuedMailRecord`
        0x92 queued_mail = QueuedMail { user: UserId, kind: u16 }, queued_mails();
        /// `MailBudgetRecord`
        0x93 mail_budget = MailBudget { user: UserId, kind: u16 };
        /// `MailStateRecord`
        0x94 mail_state = MailState;
        /// `LimitedKeyRecord`
        0x1F limited_key = LimitedKey { access_key: String };
        0x20 user_limited_key = UserLimitedKey { user: UserId, access_key: String },
            /// The limited keys of a user.
            user_limited_keys(user: UserId);
        /// `IamUserRecord`
        0x21 iam_user = IamUser { account: UserId, name: String },
            /// The IAM users of an account.
            iam_users(account: UserId);
        /// `IamIndexRecord`: how far the account's rows in `iam_term` are complete.
        0x28 iam_index = IamIndex(UserId);
        /// A mark: the identity or the limited key with this name is found under the term (`account::iam::Term`).
        0x29 iam_term = IamTerm { account: UserId, term: Escaped, name: String },
            iam_terms(account: UserId),
            iam_names_under(account: UserId, term: Escaped);
        /// `NamedKeyRecord`
        0x22 named_key = NamedKey { name: String }, named_keys();
        /// `TeamRecord`
        0x70 team = Team(UserId), teams();
        /// `UserId` of the team with this folded name.
        0x71 team_name = TeamName { folded: String };
        /// A mark for each row of `user_team`.
        0x72 team_member = TeamMember { team: UserId, user: UserId }, team_members(team: UserId);
        /// `TeamMemberRecord`
        0x73 user_team = UserTeam { user: UserId, team: UserId }, user_teams(user: UserId);
        /// `SharedRecord`: a folder that the team may have access to.
        0x74 team_share = TeamShare { team: UserId, by: UserId, folder: EntryId },
            team_shares(team: UserId),
            team_shares_by(team: UserId, by: UserId);
        /// A mark: the user is a team space.
        0x78 team_space = TeamSpace(UserId);
        /// `PersonRecord`
        0x23 person = Person(UserId), persons();
        /// `UserId` of the person whom an identity provider knows under this name.
        0x24 subject = Subject { subject: String };
        /// `RestoreRecord`, while a backup is being restored.
        0x25 restore = Restore;
        /// `SpreadKeysRecord`
        0x48 spread_keys = SpreadKeys(UserId);
    }
}
