//! Changes decided by the system group.

use onggi_types::error::Result;
use onggi_types::format::{Decoder, Encoder, Level, Record};

use crate::account::factor::FactorChange;
use crate::account::iam::{IamChange, KeyRights, LimitedKeyRecord};
use crate::account::person::PersonChange;
use crate::account::space::SpaceTitleRecord;
use crate::account::team::TeamChange;
use crate::account::{AccessKeyRecord, SetPassword};
use crate::backup::RestoreCluster;
use crate::bucket::InitialSettings;
use crate::bucket_range::map::MapChange;
use crate::command::effects::Effects;
use crate::dialect::Dialect;
use crate::field::Field;
use crate::id::{BucketId, ClusterId, GroupId, HostId, NodeId, OwnerKey, RequestId, TokenId, UserId, VolumeId};
use crate::mail::{AnnounceFullSpace, MailChange};
use crate::master_keys::MasterKeysRecord;
use crate::membership::disk_kind::DiskKindRecord;
use crate::membership::partition_map::PartitionMap;
use crate::membership::{AuthorityRecord, GroupRecord, NewNode, NodeUpdate, RangeRecord};
use crate::named_key::KeyChange;
use crate::notification::NotificationTargetRecord;
use crate::rate_limit::RateLimitRecord;
use crate::region::{AccountsReport, HomeRevision, MirrorUser, NewRegion, RegionUpdate};
use crate::remote::{RemoteChange, RemoteId};
use crate::replication::mirror::MirrorRecord;
use crate::source::SetSourceJob;
use crate::tier::TierChange;
use crate::transfer::TransferChange;
use crate::volume::tolerance::FailureTolerance;

/// Changes decided by the system group.
#[derive(Clone, Debug, PartialEq, Field, Effects)]
#[effects(quota = Free)]
pub enum SystemChange {
    /// Creates the root user with its key. It is the first change of a new cluster, and refused if there is a user
    /// already.
    #[tag(1, level = 1)]
    #[effects(regions = Sent)]
    InitializeCluster { cluster_name: String, root_key: AccessKeyRecord },
    #[tag(2, level = 1)]
    #[effects(regions = Announced)]
    CreateUser { name: String, admin: bool, quota_bytes: Option<u64> },
    /// Creates a user that nobody signs in as.
    #[tag(155, level = 3)]
    #[effects(regions = Announced)]
    CreateSpace { name: String, quota_bytes: Option<u64> },
    /// Sets the title that people see in place of a space's name. Refused if another space has this title.
    #[tag(171, level = 4)]
    #[effects(regions = Local)]
    RenameSpace { space: UserId, title: SpaceTitleRecord },
    #[tag(3, level = 1)]
    #[effects(regions = Announced)]
    UpdateUser { user: UserId, enabled: Option<bool>, quota_bytes: Option<Option<u64>> },
    /// Also removes the user's access keys. Refused for the root user, and while the user owns a bucket name.
    #[tag(4, level = 1)]
    #[effects(regions = Announced)]
    DeleteUser { user: UserId },
    #[tag(5, level = 1)]
    #[effects(regions = Announced)]
    CreateAccessKey { key: AccessKeyRecord },
    #[tag(6, level = 1)]
    #[effects(regions = Announced)]
    UpdateAccessKey { access_key: String, enabled: bool },
    #[tag(7, level = 1)]
    #[effects(regions = Announced)]
    DeleteAccessKey { access_key: String },
    #[tag(8, level = 1, omits(spreads, settings))]
    #[tag(120, level = 3 as SPREAD_BUCKETS_LEVEL, omits(spreads = true, settings))]
    #[tag(215, level = 4 as INITIAL_SETTINGS_LEVEL, unwraps(settings))]
    #[effects(regions = Local)]
    ReserveBucketName {
        name: String,
        owner: UserId,
        location: String,
        object_lock: bool,
        /// Gives the bucket an owner key of its own, if the user has one left.
        spreads: bool,
        settings: Option<Box<InitialSettings>>,
    },
    /// Step 3 of creating a bucket: the owner's group has it.
    #[tag(9, level = 1)]
    #[effects(regions = Local)]
    ConfirmBucketName { name: String, reservation: RequestId },
    /// Step 2 of deleting a bucket. Refused unless the name has this reservation.
    #[tag(10, level = 1)]
    #[effects(regions = Local)]
    ReleaseBucketName { name: String, reservation: RequestId },
    /// Refused unless there is no map yet, or its epoch is one less than that of the new one.
    #[tag(11, level = 1)]
    #[effects(regions = Local)]
    SetPartitionMap { map: PartitionMap },
    /// Registers node 1 of a cluster that has no nodes yet. Repeating it with the same disk gives the same node.
    #[tag(12, level = 1)]
    #[effects(regions = Local)]
    RegisterFounder { founder: NewNode },
    /// Stores the cluster's certificate authority. Refused if there is one already, because all certificates depend on
    /// it.
    #[tag(13, level = 1)]
    #[effects(regions = Local)]
    SetAuthority { authority: AuthorityRecord },
    #[tag(14, level = 1)]
    #[effects(regions = Local)]
    CreateJoinToken { token: TokenId, expires_ms: u64, zone: Option<String> },
    /// Deletes a join token. Refused if the token was used, in which case the node has to be removed instead.
    #[tag(15, level = 1)]
    #[effects(regions = Local)]
    RevokeJoinToken { token: TokenId },
    /// Admits a node and consumes its token. Repeating it with the same token and disk gives the same node, so that an
    /// interrupted join can continue.
    #[tag(16, level = 1)]
    #[effects(regions = Local)]
    AdmitNode { token: TokenId, node: NewNode },
    /// Updates a node. A zone belongs to the host, so a new zone applies to all nodes of the host.
    #[tag(17, level = 1)]
    #[effects(regions = Local)]
    UpdateNode { node: NodeId, update: NodeUpdate },
    /// Adds a disk to the host of the node `beside`, as a new node. Repeating it with the same disk gives the same
    /// node.
    #[tag(24, level = 1)]
    #[effects(regions = Local)]
    AdmitDisk { beside: NodeId, node: NewNode },
    /// Atomically updates all nodes of a host except removed ones.
    #[tag(25, level = 1)]
    #[effects(regions = Local)]
    UpdateHost { host: HostId, update: NodeUpdate },
    /// Reports the newest format level that the node can write. Raises the cluster's level if all members can write a
    /// newer one.
    #[tag(27, level = 1)]
    #[effects(regions = Local)]
    ReportLevel { node: NodeId, newest: Level },
    #[tag(29, level = 3 as DISK_KIND_LEVEL)]
    #[effects(regions = Local)]
    ReportDiskKind(DiskKindRecord),
    /// Refused unless the current record has `expected_step` (0: there is none). The new record gets the next step.
    #[tag(18, level = 1)]
    #[effects(regions = Local)]
    SetGroup { record: GroupRecord, expected_step: u64 },
    /// Refused unless the map has `epoch`, and while the group or too many others are being split.
    #[tag(19, level = 1)]
    #[effects(regions = Local)]
    BeginSplit { parent: GroupId, boundary: OwnerKey, epoch: u64 },
    /// Follows when the parent's log has the split: updates the map and records the child's nodes. Repeating it does
    /// nothing.
    #[tag(20, level = 1)]
    #[effects(regions = Local)]
    FinishSplit { child: GroupId, voters: Vec<NodeId>, floor: u64 },
    #[tag(26, level = 1)]
    #[effects(regions = Announced)]
    SetPassword(SetPassword),
    #[tag(160, level = 3 as FACTORS_LEVEL)]
    #[effects(regions = Sent)]
    ChangeFactors(FactorChange),
    /// Marks a bucket that has replication rules, so that a node sends its versions. Repeating it does nothing.
    #[tag(30, level = 1)]
    #[effects(regions = Local)]
    MarkReplicated { user: UserId, bucket: BucketId },
    /// Removes the mark of `MarkReplicated`. It is only for a deleted bucket, whose number is never reused.
    #[tag(31, level = 1)]
    #[effects(regions = Local)]
    UnmarkReplicated { user: UserId, bucket: BucketId },
    /// Marks a bucket that has lifecycle rules, so that a node enforces them. `has_changed` makes a node that already
    /// does so check the bucket again at once.
    #[tag(32, level = 1)]
    #[effects(regions = Local)]
    MarkLifecycle { user: UserId, bucket: BucketId, has_changed: bool },
    /// Removes the mark of `MarkLifecycle`. It is only for a deleted bucket, whose number is never reused.
    #[tag(33, level = 1)]
    #[effects(regions = Local)]
    UnmarkLifecycle { user: UserId, bucket: BucketId },
    #[tag(185, level = 3)]
    #[effects(regions = Local)]
    Transfer(TransferChange),
    #[tag(40, level = 1)]
    #[effects(regions = Local)]
    CreateRegionToken { token: TokenId, expires_ms: u64 },
    /// Adds a region and consumes its token. Repeating it with the same token and cluster does nothing, so that an
    /// interrupted peering can continue.
    #[tag(41, level = 1)]
    #[effects(regions = Announced)]
    AdmitRegion { token: TokenId, region: NewRegion },
    /// Adds a region. Repeating it for the same cluster and name only changes the addresses.
    #[tag(42, level = 1)]
    #[effects(regions = Announced)]
    AddRegion { region: NewRegion },
    #[tag(43, level = 1)]
    #[effects(regions = Sent)]
    UpdateRegion { name: String, update: RegionUpdate },
    #[tag(44, level = 1)]
    #[effects(regions = Announced)]
    RemoveRegion { name: String },
    /// Sets whether users are sent to another region, and taken from it. If neither, the agreement is deleted.
    #[tag(45, level = 1)]
    #[effects(regions = Announced)]
    AgreeAccounts { region: String, sends: bool, takes: bool },
    /// Reports how far another region has this cluster's users, and what went wrong.
    #[tag(46, level = 1)]
    #[effects(regions = Local)]
    ReportAccounts { region: String, agreement: u64, report: AccountsReport },
    /// Notes the revision at which a region sends its users. Older ones are refused from then on.
    #[tag(47, level = 1)]
    #[effects(regions = Received)]
    HearAccounts { from: HomeRevision },
    #[tag(48, level = 1)]
    #[effects(regions = Received)]
    MirrorUser(MirrorUser),
    /// Follows the deletion of the user with this number in its home region. Repeating it does nothing.
    #[tag(49, level = 1)]
    #[effects(regions = Received)]
    ForgetUser { from: HomeRevision, number: UserId },
    /// Records the lineage of a region whose users are accepted here. If it was restored from the
    /// backup of a removed region of the same name, it becomes the home of that region's users.
    #[tag(214, level = 4 as IDENTIFY_HOME_LEVEL)]
    #[effects(regions = Sent)]
    IdentifyHome { home: ClusterId, founded_ms: u64 },
    /// Replaces a target of the same name.
    #[tag(60, level = 1)]
    #[effects(regions = Local)]
    SetNotificationTarget { target: NotificationTargetRecord },
    /// Like `SetNotificationTarget`, for a broker.
    #[tag(187, level = 4)]
    #[effects(regions = Local)]
    SetBrokerTarget { id: String, url: String, sealed_options: bytes::Bytes },
    #[tag(61, level = 1)]
    #[effects(regions = Local)]
    RemoveNotificationTarget { name: String },
    #[tag(62, level = 1)]
    #[effects(regions = Local)]
    MarkNotified { user: UserId },
    /// Marks a bucket that is dropped, or soon will be, so that a node deletes its remaining rows.
    #[tag(70, level = 2)]
    #[effects(regions = Local)]
    MarkDropped { user: UserId, bucket: BucketId },
    /// Removes the mark of `MarkDropped`, once the dropped bucket has no rows left.
    #[tag(71, level = 2)]
    #[effects(regions = Local)]
    UnmarkDropped { user: UserId, bucket: BucketId },
    /// Creates a volume on each of these lists of nodes. Refused unless `last` is the last volume (0: there is none).
    #[tag(80, level = 2 as VOLUMES_LEVEL)]
    #[effects(regions = Local)]
    CreateVolumes { last: VolumeId, data_shards: u16, holders: Vec<Vec<NodeId>> },
    /// Turns the bytes that are stored with a group into volumes, without moving them.
    #[tag(81, level = 2)]
    #[effects(regions = Local)]
    DetachBytes { group: GroupId, owners: RangeRecord, parts: u16 },
    /// Sets the nodes that should hold the volume. Like `JoinPlacement`, it is refused unless the current record has
    /// `expected_step`.
    #[tag(82, level = 2)]
    #[effects(regions = Local)]
    SetVolumeTarget { volume: VolumeId, target: Vec<NodeId>, expected_step: u64 },
    /// `node` joins the placement: it is in the target, and has everything that was acknowledged in the volume.
    #[tag(83, level = 2)]
    #[effects(regions = Local)]
    JoinPlacement { volume: VolumeId, node: NodeId, expected_step: u64 },
    /// Sets how many failures the cluster must tolerate (docs/internals/safety.md).
    #[tag(84, level = 3 as TOLERANCE_LEVEL)]
    #[effects(regions = Local)]
    SetTolerance { failures: u16 },
    /// Replaces `SetTolerance` from its level on. Codes with more than two parity shards need that level too.
    #[tag(89, level = 4 as DOMAINS_LEVEL)]
    #[effects(regions = Local)]
    SetDomainTolerance { tolerance: FailureTolerance },
    #[tag(85, level = 3)]
    #[effects(regions = Local)]
    BeginRecoding { volume: VolumeId, data_shards: u16, parity_shards: u16, expected_step: u64 },
    /// Sets the nodes that get the new shards. An empty target makes the recoding wait.
    #[tag(86, level = 3)]
    #[effects(regions = Local)]
    SetRecodingTarget { volume: VolumeId, target: Vec<NodeId>, expected_step: u64 },
    /// `node` has its new shard of everything that was acknowledged in the volume.
    #[tag(87, level = 3)]
    #[effects(regions = Local)]
    FinishRecoding { volume: VolumeId, node: NodeId, target_step: u64 },
    #[tag(88, level = 3)]
    #[effects(regions = Local)]
    SwitchCode { volume: VolumeId, expected_step: u64 },
    #[tag(141, level = 4 as TIERS_LEVEL)]
    #[effects(regions = Local)]
    ChangeTier(TierChange),
    #[tag(90, level = 2)]
    #[effects(regions = Local)]
    ChangeIamUser { account: UserId, name: String, change: IamChange },
    /// `UpdateAccessKey` and `DeleteAccessKey` also change limited keys.
    #[tag(91, level = 2)]
    #[effects(regions = Local)]
    CreateLimitedKey { key: LimitedKeyRecord },
    #[tag(150, level = 3 as TEAMS_LEVEL)]
    #[effects(regions = Local)]
    ChangeTeam(TeamChange),
    /// Creates a key for another user, limited if it has `rights`, and notes who made it.
    #[tag(95, level = 3 as KEY_MAKER_LEVEL)]
    #[effects(regions = Sent)]
    CreateKeyAsAdmin { key: AccessKeyRecord, rights: Option<KeyRights>, expires_ms: Option<u64>, maker: String },
    #[tag(140, level = 3 as REPLACE_KEY_LEVEL)]
    #[effects(regions = Sent)]
    ReplaceKey { key: AccessKeyRecord, rights: Option<KeyRights>, expires_ms: Option<u64> },
    #[tag(96, level = 3)]
    #[effects(regions = Local)]
    SetMasterKeys(MasterKeysRecord),
    /// Does nothing unless the store's dialect is `expected`, so that a late command cannot undo a later one.
    #[tag(240, level = 4 as DIALECT_LEVEL)]
    #[effects(regions = Local)]
    SetDialect { dialect: Dialect, expected: Dialect },
    /// A record without rates removes the limit.
    #[tag(110, level = 3)]
    #[effects(regions = Local)]
    SetRateLimit(RateLimitRecord),
    #[tag(170, level = 3 as MAIL_LEVEL)]
    #[effects(regions = Sent)]
    ChangeMail(MailChange),
    #[tag(172, level = 4 as FULL_SPACE_LEVEL)]
    #[effects(regions = Local)]
    AnnounceFullSpace(AnnounceFullSpace),
    #[tag(92, level = 2 as NAMED_KEYS_LEVEL)]
    #[effects(regions = Local)]
    ChangeNamedKey { name: String, change: KeyChange },
    #[tag(100, level = 4 as REMOTES_LEVEL)]
    #[effects(regions = Local)]
    ChangeRemote(RemoteChange),
    /// Allows one bucket to write to the remote, and marks the bucket as replicated. `None` allows no bucket.
    #[tag(105, level = 4 as MIRRORS_LEVEL)]
    #[effects(regions = Local)]
    AssignMirror { remote: RemoteId, mirror: Option<MirrorRecord> },
    #[tag(122, level = 4)]
    #[effects(regions = Local)]
    SetSourceJob(Box<SetSourceJob>),
    #[tag(93, level = 2)]
    #[effects(regions = Sent)]
    ChangePerson(PersonChange),
    #[tag(94, level = 2)]
    #[effects(regions = Sent)]
    Restore(RestoreCluster),
    #[tag(250, level = 4)]
    #[effects(regions = Local)]
    ChangeRangeMap { user: UserId, home: BucketId, change: MapChange },
}

impl Field for PartitionMap {
    fn write(&self, encoder: &mut Encoder) {
        self.encode(encoder);
    }

    fn read(decoder: &mut Decoder<'_>) -> Result<Self> {
        <Self as Record>::decode(decoder)
    }
}
