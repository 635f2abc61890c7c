use std::collections::BTreeSet;

use expect_test::expect_file;
use proptest::prelude::*;

use crate::id::{
    BlobId, BucketId, EntryId, GrantId, GroupId, LinkId, NodeId, OwnerKey, TokenId, UploadId, UserId, VersionId,
    VolumeId,
};
use crate::key::{
    BucketKey, BucketSpace, GroupKey, GroupSpace, Key, OwnerSpace, OwnerTableKey, Referent, ReplicationKey, SystemKey,
    SystemSpace, TreeKey, TreeSpace, parse,
};
use crate::object::alias::VersionAlias;
use crate::remote::RemoteId;
use crate::replication::DestinationId;
use crate::tree::twins::SideEntry;

fn bucket() -> BucketSpace {
    BucketSpace::new(OwnerKey(0x0102_0304_0506_0708), BucketId(9))
}

/// Returns one key for each row of the key table, both encoded and parsed.
fn samples() -> Vec<(Vec<u8>, Key)> {
    let owner = OwnerKey(0x0102_0304_0506_0708);
    let upload = UploadId([7; 16]);
    let version = VersionId::new(3, 4);
    let alias = VersionAlias([5; 16]);
    let blob = Referent::Blob(BlobId::new(owner, 5, 6));
    let key = "a\0b".to_owned();
    let text = |text: &str| text.to_owned();
    let group = |key| Key::Group(GroupId(3), key);
    let table = |key| Key::Owner(owner, key);
    let of_bucket = |key| Key::Bucket(bucket(), key);
    let tree = TreeSpace(bucket());
    let entry = EntryId(11);
    let there = DestinationId(12);
    let of_replication = |key| of_bucket(BucketKey::Replication(key));
    let of_tree = |key| of_bucket(BucketKey::Tree(key));
    vec![
        (GroupSpace(GroupId(3)).applied(), group(GroupKey::Applied)),
        (GroupSpace(GroupId(3)).decisions(), group(GroupKey::Decisions)),
        (GroupSpace(GroupId(3)).request(8), group(GroupKey::Request { slot: 8 })),
        (GroupSpace(GroupId(3)).range(), group(GroupKey::Range)),
        (OwnerSpace(owner).owner(), table(OwnerTableKey::Owner)),
        (OwnerSpace(owner).bucket_name("n"), table(OwnerTableKey::BucketName { name: text("n") })),
        (OwnerSpace(owner).reference(&blob), table(OwnerTableKey::Reference(blob))),
        (
            OwnerSpace(owner).reference(&Referent::Upload(upload)),
            table(OwnerTableKey::Reference(Referent::Upload(upload))),
        ),
        (OwnerSpace(owner).grant(GrantId(9)), table(OwnerTableKey::Grant(GrantId(9)))),
        (
            OwnerSpace(owner).shared(UserId(9), EntryId(300)),
            table(OwnerTableKey::Shared { by: UserId(9), folder: EntryId(300) }),
        ),
        (OwnerSpace(owner).event("t", 300), table(OwnerTableKey::Event { target: text("t"), clock: 300 })),
        (OwnerSpace(owner).event_counts("t"), table(OwnerTableKey::EventCounts { target: text("t") })),
        (OwnerSpace(owner).usage(9), table(OwnerTableKey::Usage { slot: 9 })),
        (OwnerSpace(owner).total(), table(OwnerTableKey::Total)),
        (OwnerSpace(owner).deleted_usage(), table(OwnerTableKey::DeletedUsage)),
        (OwnerSpace(owner).saving(), table(OwnerTableKey::Saving)),
        (OwnerSpace(owner).external_totals(), table(OwnerTableKey::ExternalTotals)),
        (OwnerSpace(owner).tier_usage(), table(OwnerTableKey::TierUsage)),
        (OwnerSpace(owner).range_home(), table(OwnerTableKey::RangeHome)),
        (OwnerSpace(owner).link(OwnerKey(9)), table(OwnerTableKey::Link(OwnerKey(9)))),
        (OwnerSpace(owner).message(OwnerKey(9), 300), table(OwnerTableKey::Message { to: OwnerKey(9), number: 300 })),
        (OwnerSpace(owner).answer(&[3; 16]), table(OwnerTableKey::Answer { forward: [3; 16] })),
        (bucket().bucket(), of_bucket(BucketKey::Bucket)),
        (bucket().counters(), of_bucket(BucketKey::Counters)),
        (bucket().policy(), of_bucket(BucketKey::Policy)),
        (bucket().lifecycle(), of_bucket(BucketKey::Lifecycle)),
        (bucket().notifications(), of_bucket(BucketKey::Notifications)),
        (bucket().dropped(), of_bucket(BucketKey::Dropped)),
        (bucket().lock_check(), of_bucket(BucketKey::LockCheck)),
        (bucket().object(&key), of_bucket(BucketKey::Object { key: key.clone() })),
        (bucket().version(&key, version), of_bucket(BucketKey::Version { key: key.clone(), version })),
        (bucket().null_version(&key), of_bucket(BucketKey::NullVersion { key: key.clone() })),
        (bucket().latest_marker(&key), of_bucket(BucketKey::LatestMarker { key: key.clone() })),
        (bucket().alias(&key, alias), of_bucket(BucketKey::Alias { key: key.clone(), alias })),
        (bucket().upload(&key, upload), of_bucket(BucketKey::Upload { key: key.clone(), upload })),
        (bucket().part(upload, 10_000), of_bucket(BucketKey::Part { upload, number: 10_000 })),
        (bucket().manifest(upload), of_bucket(BucketKey::Manifest { upload })),
        (bucket().completed_upload(upload), of_bucket(BucketKey::CompletedUpload { upload })),
        (bucket().rename("token"), of_bucket(BucketKey::Rename { token: "token".to_owned() })),
        (
            bucket().external_body(&key, version, 3),
            of_bucket(BucketKey::ExternalBody { key: key.clone(), version, part: 3 }),
        ),
        (
            bucket().queued_move(1, &key, version),
            of_bucket(BucketKey::QueuedMove { due: 1, key: key.clone(), version }),
        ),
        (bucket().class_survey(), of_bucket(BucketKey::ClassSurvey)),
        (bucket().tier_counts(), of_bucket(BucketKey::TierCounts)),
        (bucket().source_mark(&key), of_bucket(BucketKey::SourceMark { key: key.clone() })),
        (bucket().name_lock(&key), of_bucket(BucketKey::NameLock { key: key.clone() })),
        (bucket().name_index(&key, &[2, 0]), of_bucket(BucketKey::NameIndex { key: key.clone(), row: vec![2, 0] })),
        (bucket().replication(), of_replication(ReplicationKey::Rules)),
        (bucket().outbox_row(there, 300), of_replication(ReplicationKey::Outbox { destination: there, clock: 300 })),
        (
            bucket().dead_letter(there, 300),
            of_replication(ReplicationKey::DeadLetter { destination: there, clock: 300 }),
        ),
        (bucket().outbox_counts(there), of_replication(ReplicationKey::Counts(there))),
        (bucket().absent_version(version), of_replication(ReplicationKey::AbsentVersion(version))),
        (bucket().resync(there), of_replication(ReplicationKey::Resync(there))),
        (bucket().mirrored(), of_replication(ReplicationKey::MirroredBucket)),
        (bucket().marks(), of_replication(ReplicationKey::Marks)),
        (bucket().mirror_check(there, 9), of_replication(ReplicationKey::MirrorCheck { destination: there, due: 9 })),
        (
            bucket().mirror_upload(there, "k"),
            of_replication(ReplicationKey::MirrorUpload { destination: there, key: text("k") }),
        ),
        (
            bucket().mirror_key(there, "k"),
            of_replication(ReplicationKey::MirrorKey { destination: there, key: text("k") }),
        ),
        (bucket().mirror_lease(), of_replication(ReplicationKey::MirrorLease)),
        (SystemSpace.mirror(RemoteId(9)), Key::System(SystemKey::Mirror(RemoteId(9)))),
        (tree.tree(), of_tree(TreeKey::Tree)),
        (tree.entry(entry, "a", true), of_tree(TreeKey::Entry { parent: entry, name: text("a/") })),
        (tree.entry(entry, "a", false), of_tree(TreeKey::Entry { parent: entry, name: text("a") })),
        (tree.name(entry, "a"), of_tree(TreeKey::Name { parent: entry, folded: text("a") })),
        (tree.place(entry), of_tree(TreeKey::Place(entry))),
        (tree.revision(entry, 300), of_tree(TreeKey::Revision { entry, rev: 300 })),
        (tree.change(300), of_tree(TreeKey::Change { seq: 300 })),
        (tree.vacated(entry, "a"), of_tree(TreeKey::Vacated { parent: entry, folded: text("a") })),
        (tree.trash(300), of_tree(TreeKey::Trash { seq: 300 })),
        (tree.session(upload), of_tree(TreeKey::Session(upload))),
        (tree.session_part(upload, 9), of_tree(TreeKey::SessionPart { session: upload, part: 9 })),
        (tree.upload_reserve(upload), of_tree(TreeKey::UploadReserve(upload))),
        (tree.link(LinkId([8; 16])), of_tree(TreeKey::Link(LinkId([8; 16])))),
        (tree.member(EntryId(300), UserId(9)), of_tree(TreeKey::Member { folder: EntryId(300), user: UserId(9) })),
        (tree.former_place(entry, 300), of_tree(TreeKey::Stood { entry, seq: 300 })),
        (tree.dav(entry), of_tree(TreeKey::Dav(entry))),
        (tree.comment(entry, 300), of_tree(TreeKey::Comment { file: entry, number: 300 })),
        (
            tree.comment_token(entry, UserId(9), &[3; 16]),
            of_tree(TreeKey::CommentToken { file: entry, author: UserId(9), token: [3; 16] }),
        ),
        (tree.comment_count(entry), of_tree(TreeKey::CommentCount(entry))),
        (tree.comment_bytes(UserId(9)), of_tree(TreeKey::CommentBytes(UserId(9)))),
        (
            tree.mention(UserId(9), 7, entry, 300),
            of_tree(TreeKey::Mention { user: UserId(9), time_ms: 7, file: entry, number: 300 }),
        ),
        (tree.file_change(7), of_tree(TreeKey::FileChange { seq: 7 })),
        (tree.path_bound(entry), of_tree(TreeKey::PathBound(entry))),
        (tree.feed_trim(), of_tree(TreeKey::FeedTrim)),
        (tree.stamp(7), of_tree(TreeKey::Stamp { seq: 7 })),
        (tree.brake(), of_tree(TreeKey::Brake)),
        (tree.moment(300), of_tree(TreeKey::Moment { span: 300 })),
        (tree.copy(entry), of_tree(TreeKey::Copy(entry))),
        (tree.region_drive(&[3; 24]), of_tree(TreeKey::RegionDrive { other: [3; 24] })),
        (tree.twin(entry, &[3; 24]), of_tree(TreeKey::Twin { entry, other: [3; 24] })),
        (tree.twin_there(&[3; 24], entry), of_tree(TreeKey::TwinThere { other: [3; 24], there: entry })),
        (
            tree.unsettled(&[3; 24], true, SideEntry::there(entry)),
            of_tree(TreeKey::Unsettled { other: [3; 24], is_last: true, entry: SideEntry::there(entry) }),
        ),
        (
            tree.comparison(&[3; 24], SideEntry::here(entry)),
            of_tree(TreeKey::Comparison { other: [3; 24], folder: SideEntry::here(entry) }),
        ),
        (tree.region_mark(&[3; 24]), of_tree(TreeKey::RegionMark { other: [3; 24] })),
        (SystemSpace.cluster(), Key::System(SystemKey::Cluster)),
        (SystemSpace.restore(), Key::System(SystemKey::Restore)),
        (SystemSpace.partition_map(), Key::System(SystemKey::PartitionMap)),
        (SystemSpace.user(UserId(2)), Key::System(SystemKey::User(UserId(2)))),
        (SystemSpace.user_name("u"), Key::System(SystemKey::UserName { name: text("u") })),
        (SystemSpace.access_key("k"), Key::System(SystemKey::AccessKey { access_key: text("k") })),
        (
            SystemSpace.user_key(UserId(2), "k"),
            Key::System(SystemKey::UserKey { user: UserId(2), access_key: text("k") }),
        ),
        (SystemSpace.bucket_name("b"), Key::System(SystemKey::BucketName { name: text("b") })),
        (SystemSpace.node(NodeId(4)), Key::System(SystemKey::Node(NodeId(4)))),
        (
            SystemSpace.user_bucket(UserId(2), "b"),
            Key::System(SystemKey::UserBucket { user: UserId(2), name: text("b") }),
        ),
        (SystemSpace.node_disk(&[3; 16]), Key::System(SystemKey::NodeDisk([3; 16]))),
        (SystemSpace.join_token(TokenId([5; 16])), Key::System(SystemKey::JoinToken(TokenId([5; 16])))),
        (SystemSpace.authority(), Key::System(SystemKey::Authority)),
        (SystemSpace.group_nodes(GroupId(7)), Key::System(SystemKey::GroupNodes(GroupId(7)))),
        (
            SystemSpace.replicated_bucket(UserId(2), BucketId(9)),
            Key::System(SystemKey::ReplicatedBucket { user: UserId(2), bucket: BucketId(9) }),
        ),
        (
            SystemSpace.source_job(UserId(2), BucketId(9)),
            Key::System(SystemKey::SourceJob { user: UserId(2), bucket: BucketId(9) }),
        ),
        (
            SystemSpace.lifecycle_bucket(UserId(2), BucketId(9)),
            Key::System(SystemKey::LifecycleBucket { user: UserId(2), bucket: BucketId(9) }),
        ),
        (
            SystemSpace.dropped_bucket(UserId(2), BucketId(9)),
            Key::System(SystemKey::DroppedBucket { user: UserId(2), bucket: BucketId(9) }),
        ),
        (SystemSpace.volume(VolumeId(300)), Key::System(SystemKey::Volume(VolumeId(300)))),
        (SystemSpace.transfer(300), Key::System(SystemKey::Transfer { id: 300 })),
        (SystemSpace.link_holder(LinkId([8; 16])), Key::System(SystemKey::LinkHolder(LinkId([8; 16])))),
        (SystemSpace.tiers(), Key::System(SystemKey::Tiers)),
        (SystemSpace.tier_marks(1), Key::System(SystemKey::TierMarks { tier: 1 })),
        (SystemSpace.tolerance(), Key::System(SystemKey::Tolerance)),
        (SystemSpace.disk_kind(NodeId(2)), Key::System(SystemKey::DiskKind(NodeId(2)))),
        (SystemSpace.master_keys(), Key::System(SystemKey::MasterKeys)),
        (SystemSpace.key_maker("k"), Key::System(SystemKey::KeyMaker { access_key: text("k") })),
        (SystemSpace.user_rate(UserId(2)), Key::System(SystemKey::UserRate(UserId(2)))),
        (SystemSpace.key_rate("k"), Key::System(SystemKey::KeyRate { access_key: text("k") })),
        (SystemSpace.bucket_rate("b"), Key::System(SystemKey::BucketRate { name: text("b") })),
        (SystemSpace.limited_key("k"), Key::System(SystemKey::LimitedKey { access_key: text("k") })),
        (
            SystemSpace.user_limited_key(UserId(2), "k"),
            Key::System(SystemKey::UserLimitedKey { user: UserId(2), access_key: text("k") }),
        ),
        (SystemSpace.iam_user(UserId(2), "i"), Key::System(SystemKey::IamUser { account: UserId(2), name: text("i") })),
        (SystemSpace.iam_index(UserId(2)), Key::System(SystemKey::IamIndex(UserId(2)))),
        (
            SystemSpace.iam_term(UserId(2), "t", "i"),
            Key::System(SystemKey::IamTerm { account: UserId(2), term: text("t"), name: text("i") }),
        ),
        (SystemSpace.notification_target("t"), Key::System(SystemKey::NotificationTarget { name: text("t") })),
        (SystemSpace.notified_user(UserId(2)), Key::System(SystemKey::NotifiedUser(UserId(2)))),
        (SystemSpace.region("eu"), Key::System(SystemKey::Region { name: text("eu") })),
        (SystemSpace.region_token(TokenId([6; 16])), Key::System(SystemKey::RegionToken(TokenId([6; 16])))),
        (SystemSpace.accounts(), Key::System(SystemKey::Accounts)),
        (SystemSpace.region_accounts("eu"), Key::System(SystemKey::RegionAccounts { region: text("eu") })),
        (
            SystemSpace.mirrored_user(&[3; 16], UserId(2)),
            Key::System(SystemKey::MirroredUser { home: [3; 16], number: UserId(2) }),
        ),
        (SystemSpace.user_home(UserId(2)), Key::System(SystemKey::UserHome(UserId(2)))),
        (SystemSpace.home_lineage(&[3; 16]), Key::System(SystemKey::HomeLineage { cluster: [3; 16] })),
        (SystemSpace.split(GroupId(7)), Key::System(SystemKey::Split(GroupId(7)))),
        (SystemSpace.password(UserId(2)), Key::System(SystemKey::Password(UserId(2)))),
        (SystemSpace.factors(UserId(2)), Key::System(SystemKey::Factors(UserId(2)))),
        (SystemSpace.factor_demand(), Key::System(SystemKey::FactorDemand)),
        (SystemSpace.dialect(), Key::System(SystemKey::Dialect)),
        (SystemSpace.contact(UserId(2)), Key::System(SystemKey::Contact(UserId(2)))),
        (SystemSpace.mail_link(UserId(2), 1), Key::System(SystemKey::MailLink { user: UserId(2), kind: 1 })),
        (SystemSpace.queued_mail(UserId(2), 1), Key::System(SystemKey::QueuedMail { user: UserId(2), kind: 1 })),
        (SystemSpace.mail_budget(UserId(2), 1), Key::System(SystemKey::MailBudget { user: UserId(2), kind: 1 })),
        (SystemSpace.mail_state(), Key::System(SystemKey::MailState)),
        (SystemSpace.remote(RemoteId(9)), Key::System(SystemKey::Remote(RemoteId(9)))),
        (
            SystemSpace.remote_use(RemoteId(9), "u"),
            Key::System(SystemKey::RemoteUse { remote: RemoteId(9), label: text("u") }),
        ),
        (SystemSpace.named_key("k"), Key::System(SystemKey::NamedKey { name: text("k") })),
        (SystemSpace.team(UserId(3)), Key::System(SystemKey::Team(UserId(3)))),
        (SystemSpace.team_name("t"), Key::System(SystemKey::TeamName { folded: text("t") })),
        (
            SystemSpace.team_member(UserId(3), UserId(2)),
            Key::System(SystemKey::TeamMember { team: UserId(3), user: UserId(2) }),
        ),
        (
            SystemSpace.user_team(UserId(2), UserId(3)),
            Key::System(SystemKey::UserTeam { user: UserId(2), team: UserId(3) }),
        ),
        (
            SystemSpace.team_share(UserId(3), UserId(2), entry),
            Key::System(SystemKey::TeamShare { team: UserId(3), by: UserId(2), folder: entry }),
        ),
        (
            SystemSpace.departure(UserId(4), UserId(2), UserId(3)),
            Key::System(SystemKey::Departure { user: UserId(2), space: UserId(4), team: UserId(3) }),
        ),
        (SystemSpace.team_space(UserId(2)), Key::System(SystemKey::TeamSpace(UserId(2)))),
        (SystemSpace.space_title(UserId(2)), Key::System(SystemKey::SpaceTitle(UserId(2)))),
        (SystemSpace.full_space(UserId(2)), Key::System(SystemKey::FullSpace(UserId(2)))),
        (SystemSpace.person(UserId(2)), Key::System(SystemKey::Person(UserId(2)))),
        (SystemSpace.subject("s"), Key::System(SystemKey::Subject { subject: text("s") })),
        (SystemSpace.levels(), Key::System(SystemKey::Levels)),
        (SystemSpace.spread_keys(UserId(2)), Key::System(SystemKey::SpreadKeys(UserId(2)))),
        (
            SystemSpace.range_map(UserId(2), BucketId(9)),
            Key::System(SystemKey::RangeMap { user: UserId(2), home: BucketId(9) }),
        ),
        (SystemSpace.ranged_user(UserId(2)), Key::System(SystemKey::RangedUser(UserId(2)))),
    ]
}

#[test]
fn every_key_round_trips() {
    for (bytes, key) in samples() {
        assert_eq!(parse(&bytes).unwrap(), key);
    }
}

#[test]
fn every_row_of_the_table_has_a_sample_and_a_number_of_its_own() {
    let tables: BTreeSet<Vec<u8>> = samples()
        .into_iter()
        .map(|(bytes, key)| match key {
            Key::Group(..) => bytes[..6].to_vec(),
            Key::Owner(..) | Key::Bucket(..) => bytes[..18].to_vec(),
            Key::System(_) => bytes[..2].to_vec(),
        })
        .collect();
    assert_eq!(tables.len(), super::tables().count());
    let of_samples: BTreeSet<&str> = samples().iter().map(|(_, key)| key.table().name).collect();
    assert_eq!(of_samples, super::tables().map(|table| table.name).collect());
}

/// These bytes are stored on disks, so lines may be added but not changed.
#[test]
fn the_bytes_of_keys_never_change() {
    let line = |(bytes, key): (Vec<u8>, Key)| {
        let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        format!("{hex} {key:?}\n")
    };
    expect_file!["key_test.txt"].assert_eq(&samples().into_iter().map(line).collect::<String>());
}

#[test]
fn versions_of_a_key_sort_newest_first_and_apart_from_longer_keys() {
    let old = bucket().version("a", VersionId::new(1, 0));
    let new = bucket().version("a", VersionId::new(2, 0));
    let longer = bucket().version("a\0", VersionId::new(9, 0));
    assert!(new < old && old < longer);
    let range = bucket().versions_of("a");
    assert!(range.bounds().contains(&new.as_slice()) && !range.bounds().contains(&longer.as_slice()));
    assert!(bucket().versions("a").bounds().contains(&longer.as_slice()));
}

proptest! {
    #[test]
    fn composite_keys_keep_the_order_of_their_parts(
        left in "[\0\u{1}a-c\u{7f}é]{0,4}", right in "[\0\u{1}a-c\u{7f}é]{0,4}",
        left_id in any::<[u8; 16]>(), right_id in any::<[u8; 16]>(),
    ) {
        let parts = (left.as_bytes(), left_id).cmp(&(right.as_bytes(), right_id));
        let keys = bucket().upload(&left, UploadId(left_id)).cmp(&bucket().upload(&right, UploadId(right_id)));
        prop_assert_eq!(parts, keys);
        let versions = bucket().version(&left, VersionId(left_id)).cmp(&bucket().version(&right, VersionId(right_id)));
        prop_assert_eq!(left.as_bytes().cmp(right.as_bytes()).then(right_id.cmp(&left_id)), versions);
    }

    #[test]
    fn parsing_never_panics(bytes in prop::collection::vec(any::<u8>(), 0..60)) {
        let _ = parse(&bytes);
        for space in 1..=3 {
            let _ = parse(&[&[space], bytes.as_slice()].concat());
        }
    }
}
