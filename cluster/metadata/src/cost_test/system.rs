//! The commands of the system group, and the split of a group.

use super::*;
use crate::account::SetPassword;
use crate::account::factor::FactorChange;
use crate::account::iam::{IamKind, IamPolicy, IamUpdate, KeyRights, LimitedKeyRecord};
use crate::account::person::PersonChange;
use crate::account::team::{self, TeamChange, TeamName};
use crate::backup::RestoreCluster;
use crate::bucket::{InitialSettings, Ownership};
use crate::command::Split;
use crate::dialect::Dialect;
use crate::id::{EntryId, GroupId, HostId, NodeId, OwnerKey, TokenId, VolumeId};
use crate::mail::AnnounceFullSpace;
use crate::master_keys::MasterKeysRecord;
use crate::membership::disk_kind::{DiskKind, DiskKindRecord};
use crate::membership::partition_map::PartitionMap;
use crate::membership::{GroupRecord, NodeUpdate, RangeRecord};
use crate::notification::NotificationTargetRecord;
use crate::rate_limit::{RateLimitRecord, RateSubject};
use crate::region::{HomeRevision, MirrorUser, NewRegion, RegionUpdate};
use crate::storage_class::StorageClass;
use crate::testing::{access_key, initialization, new_node};
use crate::tier::{TierChange, TierDisks, TierLocation};
use crate::volume;
use crate::volume::tolerance::FailureTolerance;

fn create(id: &str, kind: IamKind) -> IamChange {
    let path = "/".to_owned();
    let id = id.to_owned();
    let description = String::new();
    IamChange::Create { path, id, tags: Vec::new(), description, kind, policies: Vec::new() }
}

fn link(to: &str) -> IamChange {
    IamChange::Link { to: to.to_owned() }
}

fn key_of(name: &str) -> SystemChange {
    let key = access_key(name, ANN);
    let rights = KeyRights::IamUser(name.to_owned());
    SystemChange::CreateLimitedKey { key: LimitedKeyRecord { key, rights, expires_ms: None } }
}

fn sign_in_externally(name: &str) -> SystemChange {
    SystemChange::ChangePerson(PersonChange::SignedIn {
        subject: name.to_owned(),
        name: name.to_owned(),
        quota_bytes: None,
        adopts: false,
        admin: None,
        sealed_token: None,
        issued_ms: 1,
    })
}

fn reserve(name: String) -> SystemChange {
    SystemChange::ReserveBucketName {
        name,
        owner: UserId::ROOT,
        location: String::new(),
        object_lock: false,
        spreads: false,
        settings: None,
    }
}

fn join_token(number: usize) -> SystemChange {
    SystemChange::CreateJoinToken { token: TokenId(id(number)), expires_ms: u64::MAX, zone: None }
}

pub(super) fn fill(bed: &mut Bed) {
    bed.flat(initialization());
    bed.flat(SystemChange::Restore(RestoreCluster::BeginRestore { backup_ms: 1 }));
    bed.flat(SystemChange::Restore(RestoreCluster::FinishRestore { backup_ms: 1 }));
    bed.flat(SystemChange::RegisterFounder { founder: new_node(NodeId(1)) });
    bed.commit(sign_in_externally("ann"));
    bed.commit(("group/all", create("all", IamKind::Group)));
    bed.commit(("policy/all", create("policy", IamKind::ManagedPolicy { version: "v1".to_owned() })));
    for number in 0..bed.size {
        let name = format!("u{number:03}");
        let bucket = BucketId(number as u64);
        bed.commit(sign_in_externally(&name));
        bed.commit((&*name, create(&name, IamKind::User)));
        bed.commit((&*name, link("group/all")));
        bed.commit((&*name, link("policy/all")));
        bed.commit((&*format!("role/{name}"), create("role", IamKind::Role { trust: String::new() })));
        bed.commit(key_of(&name));
        bed.commit(SystemChange::CreateAccessKey { key: access_key(&format!("full{number}"), ANN) });
        bed.commit(reserve(name));
        bed.commit(SystemChange::MarkLifecycle { user: ANN, bucket, has_changed: true });
        bed.commit(join_token(number));
    }
    fill_teams(bed);
    let holders = vec![vec![NodeId(1)]; bed.size];
    bed.commit(SystemChange::CreateVolumes { last: VolumeId(0), data_shards: 0, holders });
}

pub(super) fn team_named(name: &str) -> TeamName {
    TeamName { name: name.to_owned(), key: name.to_owned() }
}

/// The team that has all users but ann.
pub(super) fn big_team(bed: &Bed) -> UserId {
    team::team_by_key(&bed.disk, "t0").unwrap().unwrap().id
}

fn fill_teams(bed: &mut Bed) {
    for number in 0..bed.size as u64 {
        bed.commit(SystemChange::ChangeTeam(TeamChange::CreateTeam { name: team_named(&format!("t{number}")) }));
        let team = big_team(bed);
        bed.commit(SystemChange::ChangeTeam(TeamChange::AddToTeam { team, user: UserId(ANN.0 + 1 + number) }));
        bed.commit(SystemChange::ChangeTeam(TeamChange::NoteShare {
            team,
            by: ANN,
            folder: EntryId(number),
            first: None,
        }));
    }
}

fn teams(bed: &mut Bed) {
    let team = big_team(bed);
    let folder = EntryId(u64::MAX);
    let change = SystemChange::ChangeTeam;
    bed.linear(change(TeamChange::CreateTeam { name: team_named("new") }));
    bed.flat(change(TeamChange::AddToTeam { team, user: ANN }));
    bed.flat(change(TeamChange::RemoveFromTeam { team, user: ANN }));
    bed.linear(change(TeamChange::FollowGroups { user: ANN, groups: vec![team_named("group")] }));
    bed.flat(change(TeamChange::FollowGroups { user: UserId::ROOT, groups: vec![team_named("group")] }));
    bed.linear(change(TeamChange::CreateForGroups { groups: vec![team_named("empty")] }));
    bed.linear(change(TeamChange::NoteShare { team, by: ANN, folder, first: None }));
    bed.flat(change(TeamChange::ForgetShare { team, by: ANN, folder, noted_ms: bed.time_ms }));
    bed.flat(change(TeamChange::NoteDepartures { space: UserId::ROOT, team, users: vec![ANN] }));
    bed.flat(change(TeamChange::ForgetDepartures { departures: any() }));
    bed.linear(change(TeamChange::DeleteTeam { team }));
}

pub(super) fn measure(bed: &mut Bed) {
    iam(bed);
    teams(bed);
    accounts(bed);
    let created = bed.flat(SystemChange::CreateSpace { name: "space".to_owned(), quota_bytes: None });
    let Outcome::UserCreated { user: space } = created else { panic!("{created:?}") };
    bed.linear(SystemChange::RenameSpace { space, title: any() });
    bed.flat(SystemChange::AnnounceFullSpace(AnnounceFullSpace { space, to: vec![ANN], ..any() }));
    buckets(bed);
    regions(bed);
    nodes(bed);
    volumes(bed);
    groups(bed);
}

fn iam(bed: &mut Bed) {
    let rename = |name: &str| IamChange::Update(IamUpdate { name: Some(name.to_owned()), ..IamUpdate::default() });
    bed.flat(("new", create("new", IamKind::User)));
    bed.flat(("new", IamChange::PutPolicy(IamPolicy { name: "p".to_owned(), document: String::new() })));
    bed.flat(("new", IamChange::DeletePolicy { policy: "p".to_owned() }));
    bed.flat(("new", IamChange::Tag { set: any(), remove: Vec::new() }));
    bed.flat(("new", link("group/all")));
    bed.flat(("new", IamChange::Unlink { from: "group/all".to_owned() }));
    bed.flat(key_of("new"));
    bed.flat(("new", rename("newer")));
    bed.flat(SystemChange::UpdateAccessKey { access_key: "new".to_owned(), enabled: false });
    bed.flat(SystemChange::DeleteAccessKey { access_key: "new".to_owned() });
    bed.flat(("newer", IamChange::Delete));
    bed.flat(("role/u000", IamChange::SetTrust { trust: "{}".to_owned() }));
    bed.flat(("policy/all", IamChange::AddVersion { document: String::new(), is_default: false }));
    bed.flat(("policy/all", IamChange::SetDefaultVersion { version: "v1".to_owned() }));
    bed.linear(("group/all", rename("group/we")));
}

fn accounts(bed: &mut Bed) {
    bed.flat(SystemChange::SetDialect { dialect: Dialect::Onggi, expected: Dialect::Onggi });
    let subject = RateSubject::User(ANN);
    bed.flat(SystemChange::SetRateLimit(RateLimitRecord {
        subject,
        requests_per_second: Some(1),
        bytes_per_second: None,
    }));
    let created = bed.flat(SystemChange::CreateUser { name: "new".to_owned(), admin: false, quota_bytes: None });
    let Outcome::UserCreated { user } = created else { panic!("{created:?}") };
    bed.flat(SystemChange::UpdateUser { user: ANN, enabled: Some(true), quota_bytes: None });
    bed.flat(SystemChange::CreateAccessKey { key: access_key("one", ANN) });
    bed.flat(SystemChange::CreateKeyAsAdmin {
        key: access_key("two", ANN),
        rights: None,
        expires_ms: None,
        maker: any(),
    });
    bed.flat(SystemChange::ReplaceKey { key: access_key("two", ANN), rights: None, expires_ms: None });
    bed.flat(SystemChange::SetPassword(SetPassword { user: ANN, expected: None, ..any() }));
    bed.flat(SystemChange::ChangeFactors(FactorChange::Require { user: ANN, is_required: true }));
    bed.linear(SystemChange::ChangeFactors(FactorChange::RequireOfAll { is_required: true }));
    bed.flat(sign_in_externally("ben"));
    bed.flat(SystemChange::ChangePerson(PersonChange::SetIamGroups { user: ANN, groups: any() }));
    bed.flat(SystemChange::ChangePerson(PersonChange::LeaveIamGroups { user: ANN, groups: any() }));
    bed.flat(SystemChange::ChangePerson(PersonChange::LinkSubject { user: ANN, subject: any() }));
    bed.flat(SystemChange::ChangePerson(PersonChange::SetDirectoryGroups { user: ANN, subject: any(), groups: any() }));
    bed.flat(SystemChange::SetMasterKeys(MasterKeysRecord { step: 1, ..any() }));
    bed.flat(SystemChange::ChangeNamedKey { name: any(), change: any() });
    bed.flat(SystemChange::ChangeRemote(any()));
    bed.flat(SystemChange::DeleteUser { user });
    bed.linear(SystemChange::DeleteUser { user: ANN });
}

fn creation_with_settings(bed: &mut Bed) {
    let name = || "tagged".to_owned();
    let tags = vec![("team".to_owned(), "red".to_owned())];
    let settings = Some(Box::new(InitialSettings { tags, ownership: Ownership::ObjectWriter, acl: None }));
    bed.linear(SystemChange::ReserveBucketName {
        name: name(),
        owner: UserId::ROOT,
        location: any(),
        object_lock: false,
        spreads: false,
        settings: settings.clone(),
    });
    bed.flat(OwnerChange::CreateBucket { spread: None, name: name(), location: any(), object_lock: false, settings });
}

fn buckets(bed: &mut Bed) {
    let name = || "new".to_owned();
    let user = UserId::ROOT;
    let bucket = TREE;
    let reserved = bed.linear(reserve(name()));
    let Outcome::BucketReserved { reservation } = reserved else { panic!("{reserved:?}") };
    bed.flat(SystemChange::ConfirmBucketName { name: name(), reservation });
    bed.flat(SystemChange::ReleaseBucketName { name: name(), reservation });
    bed.linear(SystemChange::ReserveBucketName {
        name: name(),
        owner: user,
        location: any(),
        object_lock: false,
        spreads: true,
        settings: None,
    });
    let spread = crate::bucket::query::bucket_name(&bed.disk, &name()).unwrap().unwrap().spread.unwrap();
    let create = OwnerChange::CreateBucket {
        spread: Some(spread),
        name: name(),
        location: any(),
        object_lock: false,
        settings: None,
    };
    for change in [create, OwnerChange::DeleteBucket { bucket: spread }, OwnerChange::ForgetUsage] {
        bed.measure(FLAT, Change::Owner { owner: user.key_of(spread), change });
    }
    creation_with_settings(bed);
    let add = crate::remote::RemoteChange::AddRemote { name: "source".to_owned(), settings: any(), is_read_only: true };
    bed.commit(SystemChange::ChangeRemote(add));
    let remote = crate::remote::remote_by_name(&bed.disk, "source").unwrap().unwrap().id;
    let job = Some(crate::source::SourceJob { remote, ..any() });
    bed.flat(SystemChange::SetSourceJob(Box::new(crate::source::SetSourceJob { expected: None, job })));
    bed.flat(SystemChange::MarkReplicated { user, bucket });
    bed.flat(SystemChange::AssignMirror { remote: crate::remote::RemoteId(1), mirror: None });
    bed.flat(SystemChange::UnmarkReplicated { user, bucket });
    bed.flat(SystemChange::MarkLifecycle { user, bucket, has_changed: false });
    bed.flat(SystemChange::UnmarkLifecycle { user, bucket });
    bed.flat(SystemChange::MarkDropped { user, bucket });
    bed.flat(SystemChange::UnmarkDropped { user, bucket });
    bed.flat(SystemChange::MarkNotified { user });
    bed.flat(SystemChange::SetNotificationTarget { target: NotificationTargetRecord { name: name(), ..any() } });
    bed.flat(SystemChange::SetBrokerTarget { id: name(), url: name(), sealed_options: any() });
    bed.flat(SystemChange::RemoveNotificationTarget { name: name() });
}

fn regions(bed: &mut Bed) {
    let token = TokenId(id(1));
    let name = || "eu".to_owned();
    let from = HomeRevision { home: id(1), revision: 1 };
    let region = NewRegion { name: name(), cluster: from.home, ..any() };
    bed.flat(SystemChange::CreateRegionToken { token, expires_ms: u64::MAX });
    bed.flat(SystemChange::AdmitRegion { token, region: region.clone() });
    bed.flat(SystemChange::AddRegion { region });
    bed.flat(SystemChange::UpdateRegion { name: name(), update: RegionUpdate::default() });
    bed.flat(SystemChange::AgreeAccounts { region: name(), sends: true, takes: true });
    bed.flat(SystemChange::ReportAccounts { region: name(), agreement: 0, report: any() });
    bed.flat(SystemChange::IdentifyHome { home: from.home, founded_ms: 1 });
    bed.flat(SystemChange::HearAccounts { from });
    bed.flat(SystemChange::MirrorUser(MirrorUser { from, user: any() }));
    bed.flat(SystemChange::ForgetUser { from, number: any() });
    bed.flat(SystemChange::RemoveRegion { name: name() });
}

fn nodes(bed: &mut Bed) {
    bed.flat(SystemChange::SetAuthority { authority: any() });
    bed.linear(join_token(bed.size));
    bed.flat(SystemChange::RevokeJoinToken { token: TokenId(id(0)) });
    bed.flat(SystemChange::AdmitNode { token: TokenId(id(1)), node: new_node(NodeId(2)) });
    bed.flat(SystemChange::AdmitDisk { beside: NodeId(1), node: new_node(NodeId(3)) });
    bed.flat(SystemChange::UpdateNode { node: NodeId(1), update: NodeUpdate::default() });
    bed.flat(SystemChange::UpdateHost { host: HostId::from_first_node(NodeId(1)), update: NodeUpdate::default() });
    bed.flat(SystemChange::ReportLevel { node: NodeId(1), newest: Level::NEWEST });
    let kind = DiskKindRecord { node: NodeId(1), kind: DiskKind::Ssd, free_bytes_needed: None };
    bed.flat(SystemChange::ReportDiskKind(kind));
}

fn volumes(bed: &mut Bed) {
    let volume = VolumeId(1);
    let target = vec![NodeId(1), NodeId(2), NodeId(3)];
    let step = |bed: &Bed| volume::volume(&bed.disk, volume).unwrap().unwrap().step;
    let last = volume::volumes(&bed.disk).unwrap().pop().unwrap().volume;
    bed.linear(SystemChange::CreateVolumes { last, data_shards: 0, holders: vec![target.clone()] });
    bed.flat(SystemChange::SetTolerance { failures: 1 });
    bed.flat(SystemChange::SetDomainTolerance { tolerance: FailureTolerance { disks: 2, hosts: 1, zones: 1 } });
    bed.flat(SystemChange::SetVolumeTarget { volume, target: vec![NodeId(2)], expected_step: step(bed) });
    bed.flat(SystemChange::JoinPlacement { volume, node: NodeId(2), expected_step: step(bed) });
    bed.flat(SystemChange::BeginRecoding { volume, data_shards: 2, parity_shards: 1, expected_step: step(bed) });
    let target_step = step(bed);
    bed.flat(SystemChange::SetRecodingTarget { volume, target: target.clone(), expected_step: target_step });
    for node in target {
        bed.flat(SystemChange::FinishRecoding { volume, node, target_step });
    }
    bed.flat(SystemChange::SwitchCode { volume, expected_step: step(bed) });
    let class = StorageClass::GLACIER;
    let location = TierLocation::Local { disks: TierDisks::Hdd, data_shards: 0, parity_shards: 0 };
    bed.flat(SystemChange::ChangeTier(TierChange::SetTier { class, location }));
    bed.flat(SystemChange::ChangeTier(TierChange::DrainTier { class }));
    bed.linear(SystemChange::ChangeTier(TierChange::RemoveTier { class, epoch: 2 }));
}

fn groups(bed: &mut Bed) {
    let map = PartitionMap::even(2);
    let voters = vec![NodeId(1)];
    let owners = map.range_of(GROUP).unwrap();
    let epoch = map.epoch();
    let boundary = OwnerKey(owners.first.0 + 1);
    bed.flat(SystemChange::SetPartitionMap { map });
    bed.flat(SystemChange::SetGroup { record: GroupRecord::settled(GROUP, voters.clone()), expected_step: 0 });
    bed.linear(SystemChange::DetachBytes { group: GROUP, owners, parts: 1 });
    let begun = bed.flat(SystemChange::BeginSplit { parent: GROUP, boundary, epoch });
    let Outcome::SplitBegun { child } = begun else { panic!("{begun:?}") };
    bed.flat(SystemChange::FinishSplit { child, voters, floor: 1 });
    let range = RangeRecord { first: OwnerKey(0), last: OwnerKey(u64::MAX) };
    bed.linear(GroupChange::Split(Split { child: GroupId(9), range, boundary }));
}
