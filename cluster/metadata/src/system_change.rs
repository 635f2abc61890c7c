//! Changes decided by the system group.

use onggi_storage_engine::error::Result;
use onggi_storage_engine::format::{Decoder, Encoder, Level, Record};

use crate::account::factor::FactorChange;
use crate::account::iam::{IamChange, KeyRights, LimitedKeyRecord};
use crate::account::person::PersonChange;
use crate::account::team::TeamChange;
use crate::account::{AccessKeyRecord, SetPassword};
use crate::backup::RestoreCluster;
use crate::field::Field;
use crate::id::{BucketId, GroupId, HostId, NodeId, OwnerKey, RequestId, TokenId, UserId, VolumeId};
use crate::mail::MailChange;
use crate::master_keys::MasterKeysRecord;
use crate::membership::disk_kind::DiskKindRecord;
use crate::membership::partition_map::PartitionMap;
use crate::membership::{AuthorityRecord, GroupRecord, NewNode, NodeUpdate, RangeRecord};
use crate::named_key::KeyChange;
use crate::notification::NotificationTargetRecord;
use crate::rate_limit::RateLimitRecord;
use crate::region::{AccountsReport, HomeRevision, MirrorUser, NewRegion, RegionUpdate};
use crate::transfer::TransferChange;

/// Changes decided by the system group.
#[derive(Clone, Debug, PartialEq, Field)]
pub enum SystemChange {
    /// Creates the root user with its key. It is the first change of a new cluster, and refused if there is a user
    /// already.
    #[tag(1)]
    InitializeCluster { cluster_name: String, root_key: AccessKeyRecord },
    #[tag(2)]
    CreateUser { name: String, admin: bool, quota_bytes: Option<u64> },
    /// Needs format level 3. Creates a user that nobody signs in as.
    #[tag(155)]
    CreateSpace { name: String, quota_bytes: Option<u64> },
    #[tag(3)]
    UpdateUser { user: UserId, enabled: Option<bool>, quota_bytes: Option<Option<u64>> },
    /// Also removes the user's access keys. Refused for the root user, and while the user owns a bucket name.
    #[tag(4)]
    DeleteUser { user: UserId },
    #[tag(5)]
    CreateAccessKey { key: AccessKeyRecord },
    #[tag(6)]
    UpdateAccessKey { access_key: String, enabled: bool },
    #[tag(7)]
    DeleteAccessKey { access_key: String },
    #[tag(8)]
    ReserveBucketName { name: String, owner: UserId, location: String, object_lock: bool },
    /// Needs format level 3. Like `ReserveBucketName`, and gives the bucket a key of its own if the user has one left.
    #[tag(120)]
    ReserveSpreadName { name: String, owner: UserId, location: String, object_lock: bool },
    /// Step 3 of creating a bucket: the owner's group has it.
    #[tag(9)]
    ConfirmBucketName { name: String, reservation: RequestId },
    /// Step 2 of deleting a bucket. Refused unless the name has this reservation.
    #[tag(10)]
    ReleaseBucketName { name: String, reservation: RequestId },
    /// Refused unless there is no map yet, or its epoch is one less than that of the new one.
    #[tag(11)]
    SetPartitionMap { map: PartitionMap },
    /// Registers node 1 of a cluster that has no nodes yet. Repeating it with the same disk gives the same node.
    #[tag(12)]
    RegisterFounder { founder: NewNode },
    /// Refused if there is one already, because all certificates depend on it.
    #[tag(13)]
    SetAuthority { authority: AuthorityRecord },
    #[tag(14)]
    CreateJoinToken { token: TokenId, expires_ms: u64, zone: Option<String> },
    /// Refused if the token was used. Then the node has to be removed instead.
    #[tag(15)]
    RevokeJoinToken { token: TokenId },
    /// Uses up the token. Repeating it with the same token and disk gives the same node, so that an interrupted join
    /// can continue.
    #[tag(16)]
    AdmitNode { token: TokenId, node: NewNode },
    /// A zone belongs to the host, so a new one applies to all of its nodes.
    #[tag(17)]
    UpdateNode { node: NodeId, update: NodeUpdate },
    /// Adds a disk to the host of the node `beside`, as a new node. Repeating it with the same disk gives the same
    /// node.
    #[tag(24)]
    AdmitDisk { beside: NodeId, node: NewNode },
    /// Updates all nodes of a host except removed ones, or none of them.
    #[tag(25)]
    UpdateHost { host: HostId, update: NodeUpdate },
    /// Reports the newest format level that the node can write. Raises the cluster's level if all members can write a
    /// newer one.
    #[tag(27)]
    ReportLevel { node: NodeId, newest: Level },
    /// Needs format level 3.
    #[tag(29)]
    ReportDiskKind(DiskKindRecord),
    /// Refused unless the current record has `expected_step` (0: there is none). The new record gets the next step.
    #[tag(18)]
    SetGroup { record: GroupRecord, expected_step: u64 },
    /// Refused unless the map has `epoch`, and while another split is in progress.
    #[tag(19)]
    BeginSplit { parent: GroupId, boundary: OwnerKey, epoch: u64 },
    /// Follows when the parent's log has the split: updates the map and records the child's nodes. Repeating it does
    /// nothing.
    #[tag(20)]
    FinishSplit { child: GroupId, voters: Vec<NodeId>, floor: u64 },
    #[tag(26)]
    SetPassword(SetPassword),
    /// Needs format level 3.
    #[tag(160)]
    ChangeFactors(FactorChange),
    /// Marks a bucket that has replication rules, so that a node sends its versions. Repeating it does nothing.
    #[tag(30)]
    MarkReplicated { user: UserId, bucket: BucketId },
    /// Only for a deleted bucket: its number is never reused.
    #[tag(31)]
    UnmarkReplicated { user: UserId, bucket: BucketId },
    /// Marks a bucket that has lifecycle rules, so that a node follows them. `has_changed` makes a node that already
    /// does so check the bucket again at once.
    #[tag(32)]
    MarkLifecycle { user: UserId, bucket: BucketId, has_changed: bool },
    /// Only for a deleted bucket: its number is never reused.
    #[tag(33)]
    UnmarkLifecycle { user: UserId, bucket: BucketId },
    /// Needs format level 3.
    #[tag(185)]
    Transfer(TransferChange),
    #[tag(40)]
    CreateRegionToken { token: TokenId, expires_ms: u64 },
    /// Uses up the token. Repeating it with the same token and cluster does nothing, so that an interrupted
    /// introduction can continue.
    #[tag(41)]
    AdmitRegion { token: TokenId, region: NewRegion },
    /// Repeating it for the same cluster and name only changes the addresses.
    #[tag(42)]
    AddRegion { region: NewRegion },
    #[tag(43)]
    UpdateRegion { name: String, update: RegionUpdate },
    #[tag(44)]
    RemoveRegion { name: String },
    /// Sets whether users are sent to another region, and taken from it. If neither, the agreement is deleted.
    #[tag(45)]
    AgreeAccounts { region: String, sends: bool, takes: bool },
    /// Reports how far another region has this cluster's users, and what went wrong.
    #[tag(46)]
    ReportAccounts { region: String, agreement: u64, report: AccountsReport },
    /// Notes the revision at which a region sends its users. Older ones are refused from then on.
    #[tag(47)]
    HearAccounts { from: HomeRevision },
    #[tag(48)]
    MirrorUser(MirrorUser),
    /// Follows the deletion of the user with this number in its home region. Repeating it does nothing.
    #[tag(49)]
    ForgetUser { from: HomeRevision, number: UserId },
    /// Replaces a target of the same name.
    #[tag(60)]
    SetNotificationTarget { target: NotificationTargetRecord },
    #[tag(61)]
    RemoveNotificationTarget { name: String },
    #[tag(62)]
    MarkNotified { user: UserId },
    /// Marks a bucket that is dropped, or soon will be, so that a node deletes its remaining rows.
    #[tag(70)]
    MarkDropped { user: UserId, bucket: BucketId },
    /// Only for a dropped bucket that has no rows left.
    #[tag(71)]
    UnmarkDropped { user: UserId, bucket: BucketId },
    /// Creates a volume on each of these lists of nodes. Refused unless `last` is the last volume (0: there is none).
    #[tag(80)]
    CreateVolumes { last: VolumeId, data_shards: u16, holders: Vec<Vec<NodeId>> },
    /// Makes volumes of the bytes that lie with a group, without moving them.
    #[tag(81)]
    DetachBytes { group: GroupId, owners: RangeRecord, parts: u16 },
    /// The next two are refused unless the current record has `expected_step`.
    #[tag(82)]
    SetVolumeTarget { volume: VolumeId, target: Vec<NodeId>, expected_step: u64 },
    /// `node` joins the placement: it is in the target, and has everything that was acknowledged in the volume.
    #[tag(83)]
    JoinPlacement { volume: VolumeId, node: NodeId, expected_step: u64 },
    /// The next five need format level 3 (docs/internals/safety.md).
    #[tag(84)]
    SetTolerance { failures: u16 },
    #[tag(85)]
    BeginRecoding { volume: VolumeId, data_shards: u16, parity_shards: u16, expected_step: u64 },
    /// An empty target makes the recoding wait.
    #[tag(86)]
    SetRecodingTarget { volume: VolumeId, target: Vec<NodeId>, expected_step: u64 },
    /// `node` has its new shard of everything that was acknowledged in the volume.
    #[tag(87)]
    FinishRecoding { volume: VolumeId, node: NodeId, target_step: u64 },
    #[tag(88)]
    SwitchCode { volume: VolumeId, expected_step: u64 },
    #[tag(90)]
    ChangeIamUser { account: UserId, name: String, change: IamChange },
    /// `UpdateAccessKey` and `DeleteAccessKey` also change limited keys.
    #[tag(91)]
    CreateLimitedKey { key: LimitedKeyRecord },
    /// Needs format level 3.
    #[tag(150)]
    ChangeTeam(TeamChange),
    /// Needs format level 3. Creates a key for another user, limited if it has `rights`, and notes who made it.
    #[tag(95)]
    CreateKeyAsAdmin { key: AccessKeyRecord, rights: Option<KeyRights>, expires_ms: Option<u64>, maker: String },
    /// Needs format level 3.
    #[tag(140)]
    ReplaceKey { key: AccessKeyRecord, rights: Option<KeyRights>, expires_ms: Option<u64> },
    /// Needs format level 3.
    #[tag(96)]
    SetMasterKeys(MasterKeysRecord),
    /// Needs format level 3. A record without rates removes the limit.
    #[tag(110)]
    SetRateLimit(RateLimitRecord),
    /// Needs format level 3.
    #[tag(170)]
    ChangeMail(MailChange),
    #[tag(92)]
    ChangeNamedKey { name: String, change: KeyChange },
    #[tag(93)]
    ChangePerson(PersonChange),
    #[tag(94)]
    Restore(RestoreCluster),
}

impl Field for PartitionMap {
    fn write(&self, encoder: &mut Encoder) {
        self.encode(encoder);
    }

    fn read(decoder: &mut Decoder<'_>) -> Result<Self> {
        <Self as Record>::decode(decoder)
    }
}
