//! The tables of the system group. `table` explains a row.
//! Invariant: a number is never used for another kind of key, because disks keep the old records.

use super::SystemSpace;
use super::part::{Escaped, Part};
use super::table::{self, Table, keys};
use crate::id::{BucketId, ClusterId, DiskId, EntryId, GroupId, LinkId, NodeId, TokenId, UserId, VolumeId};
use crate::remote::RemoteId;
use crate::view::KeyRange;

keys! {
    /// Records of the system group.
    SystemSpace => SystemKey {
        0x01 cluster = Cluster;
            backup: Copied, regions: Local, split: Stays, delete: NoOwner, quota: Free, bytes: None, key: None;
        /// `PartitionMap`, in one record, because it is only ever read and changed as a whole.
        0x02 partition_map = PartitionMap;
            backup: Omitted, regions: Local, split: Stays, delete: NoOwner, quota: Free, bytes: None, key: None;
        0x03 user = User(UserId), users();
            backup: Copied, regions: Account, split: Stays, delete: Deleted, quota: Free, bytes: None, key: None;
        0x04 user_name = UserName { name: String };
            backup: Copied, regions: Local, split: Stays, delete: Deleted, quota: Free, bytes: None, key: None;
        0x05 access_key = AccessKey { access_key: String };
            backup: WithKey, regions: Account, split: Stays, delete: Deleted, quota: Free, bytes: None, key: Sealed;
        0x06 user_key = UserKey { user: UserId, access_key: String },
            /// The access keys of a user.
            user_keys(user: UserId);
            backup: WithKey, regions: Decides, split: Stays, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `BucketNameRecord`: the owner of the name.
        0x07 bucket_name = BucketName { name: String }, bucket_names();
            backup: Rebuilt, regions: Local, split: Stays, delete: Deleted, quota: Free, bytes: None, key: None;
        0x08 node = Node(NodeId), nodes();
            backup: Omitted, regions: Local, split: Stays, delete: NoOwner, quota: Free, bytes: None, key: None;
        0x09 user_bucket = UserBucket { user: UserId, name: String },
            /// The bucket names that a user owns.
            user_buckets(user: UserId);
            backup: Rebuilt, regions: Local, split: Stays, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `NodeId` of the node that was admitted with this disk.
        0x0A node_disk = NodeDisk(DiskId);
            backup: Omitted, regions: Local, split: Stays, delete: NoOwner, quota: Free, bytes: None, key: None;
        0x0B join_token = JoinToken(TokenId), join_tokens();
            backup: Omitted, regions: Local, split: Stays, delete: NoOwner, quota: Free, bytes: None, key: None;
        0x0C authority = Authority;
            backup: Omitted, regions: Local, split: Stays, delete: NoOwner, quota: Free, bytes: None, key: Sealed;
        /// `GroupRecord`: the nodes that hold the group.
        0x0D group_nodes = GroupNodes(GroupId), groups_nodes();
            backup: Omitted, regions: Local, split: Stays, delete: NoOwner, quota: Free, bytes: None, key: None;
        /// `SplitRecord`, by the new group.
        0x0E split = Split(GroupId), splits();
            backup: Omitted, regions: Local, split: Stays, delete: NoOwner, quota: Free, bytes: None, key: None;
        /// A mark: some node has to check whether the bucket has something to send.
        0x0F replicated_bucket = ReplicatedBucket { user: UserId, bucket: BucketId }, replicated_buckets();
            backup: Rebuilt, regions: Local, split: Stays, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `RegionRecord`
        0x10 region = Region { name: String }, regions();
            backup: Omitted, regions: Decides, split: Stays, delete: NoOwner, quota: Free, bytes: None, key: None;
        /// `RegionTokenRecord`
        0x11 region_token = RegionToken(TokenId), region_tokens();
            backup: Omitted, regions: Local, split: Stays, delete: NoOwner, quota: Free, bytes: None, key: None;
        /// `AccountsRecord`
        0x12 accounts = Accounts;
            backup: Omitted, regions: Local, split: Stays, delete: NoOwner, quota: Free, bytes: None, key: None;
        /// `RegionAccountsRecord`
        0x13 region_accounts = RegionAccounts { region: String };
            backup: Omitted, regions: Local, split: Stays, delete: NoOwner, quota: Free, bytes: None, key: None;
        /// `MirroredUserRecord`, by the user's number in the home region. It is kept to remember that the user was
        /// deleted here.
        0x14 mirrored_user = MirroredUser { home: ClusterId, number: UserId };
            backup: Copied, regions: Local, split: Stays, delete: Kept, quota: Free, bytes: None, key: None;
        /// `UserHomeRecord`
        0x15 user_home = UserHome(UserId);
            backup: Copied, regions: Decides, split: Stays, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `HomeLineageRecord`
        0xC4 home_lineage = HomeLineage { cluster: ClusterId }, home_lineages();
            backup: Copied, regions: Local, split: Stays, delete: NoOwner, quota: Free, bytes: None, key: None;
        /// `PasswordRecord`
        0x18 password = Password(UserId);
            backup: Copied, regions: Account, split: Stays, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `FactorsRecord`. It is restored even without the master key, or the password alone would open the account.
        0x80 factors = Factors(UserId);
            backup: Copied, regions: Decides, split: Stays, delete: Deleted, quota: Free, bytes: None, key: Sealed;
        /// `FactorDemandRecord`
        0x81 factor_demand = FactorDemand;
            backup: Copied, regions: Decides, split: Stays, delete: NoOwner, quota: Free, bytes: None, key: None;
        /// `DialectRecord`
        0x82 dialect = Dialect;
            backup: Copied, regions: Local, split: Stays, delete: NoOwner, quota: Free, bytes: None, key: None;
        /// `LevelsRecord`
        0x19 levels = Levels;
            backup: Omitted, regions: Local, split: Stays, delete: NoOwner, quota: Free, bytes: None, key: None;
        /// `LifecycleMarkRecord`: some node has to check the bucket for expired versions. The first daily check
        /// after the bucket's deletion removes it.
        0x1A lifecycle_bucket = LifecycleBucket { user: UserId, bucket: BucketId }, lifecycle_buckets();
            backup: Rebuilt, regions: Local, split: Stays, delete: Kept, quota: Free, bytes: None, key: None;
        /// `NotificationTargetRecord`
        0x1B notification_target = NotificationTarget { name: String }, notification_targets();
            backup: WithKey, regions: Local, split: Stays, delete: NoOwner, quota: Free, bytes: None, key: Sealed;
        /// A mark: some node has to check the user's buckets for events to send.
        0x1C notified_user = NotifiedUser(UserId), notified_users();
            backup: Rebuilt, regions: Local, split: Stays, delete: Kept, quota: Free, bytes: None, key: None;
        /// A mark: some node has to delete the remaining rows of the bucket.
        0x1D dropped_bucket = DroppedBucket { user: UserId, bucket: BucketId }, dropped_buckets();
            backup: Rebuilt, regions: Local, split: Stays, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `RangeMapRecord` of a bucket that is divided into key ranges.
        0x49 range_map = RangeMap { user: UserId, home: BucketId }, range_maps();
            backup: Rebuilt, regions: Local, split: Stays, delete: Deleted, quota: Free, bytes: None, key: None;
        /// A mark: some node has to check the user's keys for messages to deliver.
        0x4A ranged_user = RangedUser(UserId), ranged_users();
            backup: Rebuilt, regions: Local, split: Stays, delete: Kept, quota: Free, bytes: None, key: None;
        /// `TransferRecord`
        0xA8 transfer = Transfer { id: u64 }, transfers();
            backup: Omitted, regions: Local, split: Stays, delete: Kept, quota: Free, bytes: None, key: None;
        /// `UserId` of the user to whom the link was transferred.
        0xA9 link_holder = LinkHolder(LinkId);
            backup: Copied, regions: Local, split: Stays, delete: Kept, quota: Free, bytes: None, key: None;
        /// `VolumeRecord`
        0x1E volume = Volume(VolumeId), volumes();
            backup: Omitted, regions: Local, split: Stays, delete: NoOwner, quota: Free, bytes: None, key: None;
        /// `TiersRecord`. A restore puts all blobs on the disks of the new cluster.
        0xB0 tiers = Tiers;
            backup: Omitted, regions: Local, split: Stays, delete: NoOwner, quota: Free, bytes: None, key: None;
        /// `TierMarksRecord`
        0xB2 tier_marks = TierMarks { tier: u32 };
            backup: Omitted, regions: Local, split: Stays, delete: NoOwner, quota: Free, bytes: None, key: None;
        /// `ToleranceRecord`
        0x30 tolerance = Tolerance;
            backup: Omitted, regions: Local, split: Stays, delete: NoOwner, quota: Free, bytes: None, key: None;
        /// `DiskKindRecord`
        0x35 disk_kind = DiskKind(NodeId), disk_kinds();
            backup: Omitted, regions: Local, split: Stays, delete: NoOwner, quota: Free, bytes: None, key: None;
        /// `MasterKeysRecord`
        0x32 master_keys = MasterKeys;
            backup: WithKey, regions: Local, split: Stays, delete: NoOwner, quota: Free, bytes: None, key: Rewritten;
        /// `KeyMakerRecord`
        0x31 key_maker = KeyMaker { access_key: String };
            backup: WithKey, regions: Local, split: Stays, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `RateLimitRecord` of a user. `key_rate` and `bucket_rate` have the same record.
        0x38 user_rate = UserRate(UserId), user_rates();
            backup: Copied, regions: Local, split: Stays, delete: Deleted, quota: Free, bytes: None, key: None;
        0x39 key_rate = KeyRate { access_key: String }, key_rates();
            backup: WithKey, regions: Local, split: Stays, delete: Deleted, quota: Free, bytes: None, key: None;
        0x3A bucket_rate = BucketRate { name: String }, bucket_rates();
            backup: Copied, regions: Local, split: Stays, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `ContactRecord`
        0x90 contact = Contact(UserId);
            backup: Copied, regions: Local, split: Stays, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `MailLinkRecord`. Here and below, `kind` is the tag of a `MailKind`. A restore must neither send mail again
        /// nor bring back a link that was used.
        0x91 mail_link = MailLink { user: UserId, kind: u16 };
            backup: Omitted, regions: Local, split: Stays, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `QueuedMailRecord`
        0x92 queued_mail = QueuedMail { user: UserId, kind: u16 }, queued_mails();
            backup: Omitted, regions: Local, split: Stays, delete: Deleted, quota: Free, bytes: None, key: Sealed;
        /// `MailBudgetRecord`
        0x93 mail_budget = MailBudget { user: UserId, kind: u16 };
            backup: Omitted, regions: Local, split: Stays, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `MailStateRecord`
        0x94 mail_state = MailState;
            backup: Omitted, regions: Local, split: Stays, delete: NoOwner, quota: Free, bytes: None, key: None;
        /// `LimitedKeyRecord`
        0x1F limited_key = LimitedKey { access_key: String };
            backup: WithKey, regions: Local, split: Stays, delete: Deleted, quota: Free, bytes: None, key: Sealed;
        0x20 user_limited_key = UserLimitedKey { user: UserId, access_key: String },
            /// The limited keys of a user.
            user_limited_keys(user: UserId);
            backup: WithKey, regions: Local, split: Stays, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `IamUserRecord`
        0x21 iam_user = IamUser { account: UserId, name: String },
            /// The IAM users of an account.
            iam_users(account: UserId);
            backup: Copied, regions: Local, split: Stays, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `IamIndexRecord`: how much of the account's index in `iam_term` has been built.
        0x28 iam_index = IamIndex(UserId);
            backup: Omitted, regions: Local, split: Stays, delete: Deleted, quota: Free, bytes: None, key: None;
        /// A mark: the identity or the limited key with this name is found under the term (`account::iam::Term`).
        0x29 iam_term = IamTerm { account: UserId, term: Escaped, name: String },
            iam_terms(account: UserId),
            iam_names_under(account: UserId, term: Escaped);
            backup: Omitted, regions: Local, split: Stays, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `NamedKeyRecord`
        0x22 named_key = NamedKey { name: String }, named_keys();
            backup: WithKey, regions: Local, split: Stays, delete: Kept, quota: Free, bytes: None, key: Sealed;
        /// `RemoteRecord`. It is restored even without the master key, so that what refers to it only needs a new key.
        0xA0 remote = Remote(RemoteId), remotes();
            backup: Copied, regions: Local, split: Stays, delete: NoOwner, quota: Free, bytes: None, key: Sealed;
        /// `SourceJob`. The job deletes it when its bucket is gone.
        0xAA source_job = SourceJob { user: UserId, bucket: BucketId }, source_jobs();
            backup: Copied, regions: Local, split: Stays, delete: Kept, quota: Free, bytes: None, key: None;
        /// `RemoteUseRecord`
        0xA1 remote_use = RemoteUse { remote: RemoteId, label: String }, remote_uses(remote: RemoteId);
            backup: Copied, regions: Local, split: Stays, delete: Kept, quota: Free, bytes: None, key: None;
        /// `MirrorRecord`. It has no effect once its bucket is deleted.
        0xA4 mirror = Mirror(RemoteId);
            backup: Copied, regions: Local, split: Stays, delete: Kept, quota: Free, bytes: None, key: None;
        /// `TeamRecord`
        0x70 team = Team(UserId), teams();
            backup: Copied, regions: Local, split: Stays, delete: NoOwner, quota: Free, bytes: None, key: None;
        /// `UserId` of the team with this folded name.
        0x71 team_name = TeamName { folded: String };
            backup: Copied, regions: Local, split: Stays, delete: NoOwner, quota: Free, bytes: None, key: None;
        /// A mark for each row of `user_team`.
        0x72 team_member = TeamMember { team: UserId, user: UserId }, team_members(team: UserId);
            backup: Copied, regions: Local, split: Stays, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `TeamMemberRecord`
        0x73 user_team = UserTeam { user: UserId, team: UserId }, user_teams(user: UserId);
            backup: Copied, regions: Local, split: Stays, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `SharedRecord`: a folder that the team may have access to.
        0x74 team_share = TeamShare { team: UserId, by: UserId, folder: EntryId },
            team_shares(team: UserId),
            team_shares_by(team: UserId, by: UserId);
            backup: Copied, regions: Local, split: Stays, delete: Kept, quota: Free, bytes: None, key: None;
        /// `DepartureRecord`
        0x75 departure = Departure { space: UserId, user: UserId, team: UserId },
            departures(),
            departures_in_space(space: UserId),
            departures_of_user(space: UserId, user: UserId);
            backup: Copied, regions: Local, split: Stays, delete: Deleted, quota: Free, bytes: None, key: None;
        /// A mark: the user is a team space.
        0x78 team_space = TeamSpace(UserId);
            backup: Copied, regions: Decides, split: Stays, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `SpaceTitleRecord` of a space that was renamed.
        0xBC space_title = SpaceTitle(UserId), space_titles();
            backup: Copied, regions: Local, split: Stays, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `FullSpaceRecord`
        0xBD full_space = FullSpace(UserId);
            backup: Omitted, regions: Local, split: Stays, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `PersonRecord`
        0x23 person = Person(UserId), persons();
            backup: Copied, regions: Decides, split: Stays, delete: Deleted, quota: Free, bytes: None, key: Sealed;
        /// `UserId` of the person whom an identity provider knows under this name.
        0x24 subject = Subject { subject: String };
            backup: Copied, regions: Local, split: Stays, delete: Deleted, quota: Free, bytes: None, key: None;
        /// `RestoreRecord`, while a backup is being restored.
        0x25 restore = Restore;
            backup: Omitted, regions: Local, split: Stays, delete: NoOwner, quota: Free, bytes: None, key: None;
        /// `SpreadKeysRecord`. It outlives a user who may still have undelivered events or messages, because they
        /// are found through these keys.
        0x48 spread_keys = SpreadKeys(UserId);
            backup: Copied, regions: Local, split: Stays, delete: Kept, quota: Free, bytes: None, key: None;
    }
}
