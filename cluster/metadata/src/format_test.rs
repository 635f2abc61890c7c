//! Tests of the encoding of records, commands and outcomes: their bytes never change, and arbitrary input does no harm.
//! The samples here and in `fixtures/v1` are those of release 0.1.0. Newer types need none (`layout`).

use std::sync::LazyLock;

use bytes::Bytes;
use expect_test::expect_file;
use onggi_types::format::{Level, Record};
use outcomes::outcomes;
use proptest::prelude::*;
use sample::{Sample, hex_of, samples_of};

use crate::account::{AccessKeyRecord, ClusterRecord, UserRecord};
use crate::apply::request_ring::{DecisionsRecord, RequestRecord};
use crate::bucket::{
    BucketNameRecord, BucketPolicyRecord, BucketRecord, BucketSetting, Counters, OwnerRecord, Versioning,
};
use crate::command::{Change, Command, GroupChange, Split};
use crate::id::{BlobId, BucketId, GroupId, HostId, NodeId, OwnerKey, RequestId, TokenId, UploadId, UserId, VersionId};
use crate::membership::{
    AuthorityRecord, GroupRecord, JoinTokenRecord, LevelsRecord, NewNode, NodeAddresses, NodeRecord, NodeState,
    NodeUpdate, RangeRecord, SplitRecord,
};
use crate::object::command::{CopyObject, DeleteObject, NewContent, PutObject, VersionSelector, WriteCondition};
use crate::object::lock::ObjectLock;
use crate::object::{
    Checksum, ChecksumAlgorithm, ChecksumType, Content, ETag, ObjectHeaders, ObjectRecord, ReferenceRecord,
    VersionKind, VersionOptions, VersionRecord,
};
use crate::outcome::Outcome;
use crate::owner_change::OwnerChange;
use crate::replication::Replication;
use crate::system_change::SystemChange;
use crate::testing::put_object;
use crate::upload::{
    CompleteUpload, CompletedUploadRecord, ManifestRecord, NewPart, PartRecord, PartReference, UploadRecord,
};

mod account;
mod alternative_tags;
mod bucket_policy;
pub(crate) mod layout;
mod lifecycle;
mod mirror;
mod notification;
mod object_lock;
mod objects;
mod outcomes;
mod region;
mod replication;
mod sample;
mod tree;

const OWNER: OwnerKey = OwnerKey(0x0102_0304_0506_0708);
const UPLOAD: UploadId = UploadId([0x55; 16]);
const REQUEST: RequestId = RequestId([0x66; 16]);

fn version_id() -> VersionId {
    VersionId::new(0x0199_0000_0000_0001, 7)
}

fn blob() -> BlobId {
    BlobId::new(OWNER, 1_790_000_000_000, 9)
}

fn etag() -> ETag {
    ETag { md5: [0xAA; 16], parts: Some(3) }
}

fn checksum() -> Checksum {
    Checksum {
        algorithm: ChecksumAlgorithm::Crc64Nvme,
        kind: ChecksumType::FullObject,
        value: vec![1, 2, 3, 4, 5, 6, 7, 8],
    }
}

fn pairs() -> Vec<(String, String)> {
    vec![("name".to_owned(), "välue".to_owned()), (String::new(), String::new())]
}

fn headers() -> ObjectHeaders {
    ObjectHeaders {
        content_type: Some("text/plain".to_owned()),
        content_encoding: Some("gzip".to_owned()),
        content_language: None,
        content_disposition: Some(String::new()),
        cache_control: None,
        expires: Some("never".to_owned()),
        website_redirect_location: None,
        user_metadata: pairs(),
    }
}

fn inline() -> NewContent {
    NewContent::inline(blob(), Bytes::from_static(b"body"))
}

fn object(content: Content) -> VersionRecord {
    let object = ObjectRecord {
        bytes: 300,
        etag: etag(),
        content,
        checksum: Some(checksum()),
        headers: headers(),
        tags: pairs(),
    };
    VersionRecord {
        version: version_id(),
        is_null: true,
        modified_ms: 1_790_000_000_000,
        kind: VersionKind::Object(object),
        replication: Replication::default(),
        lock: ObjectLock::NONE,
        options: VersionOptions::default(),
        tiering: None,
    }
}

fn bucket(versioning: Versioning) -> BucketRecord {
    BucketRecord {
        location: "eu-west-1".to_owned(),
        versioning,
        tags: pairs(),
        cors: Bytes::from_static(b"<CORSConfiguration/>"),
        ..BucketRecord::new(BucketId(3), "bucket".to_owned(), 1_790_000_000_000)
    }
}

fn upload() -> UploadRecord {
    UploadRecord {
        upload: UPLOAD,
        key: "a/ключ".to_owned(),
        initiated_ms: 1_790_000_000_000,
        headers: headers(),
        tags: pairs(),
        checksum: Some((ChecksumAlgorithm::Sha1, ChecksumType::Composite)),
        lock: ObjectLock::NONE,
        initiator: None,
        options: VersionOptions::default(),
        is_encrypted: false,
    }
}

fn bucket_name() -> BucketNameRecord {
    BucketNameRecord {
        owner: UserId(2),
        reservation: REQUEST,
        pending: true,
        reserved_ms: 1_790_000_000_000,
        location: String::new(),
        object_lock: false,
        spread: None,
        settings: None,
    }
}

/// Returns a sample of every kind of record, and of every variant inside them.
fn records() -> Vec<Sample> {
    let marker = VersionRecord { kind: VersionKind::DeleteMarker, is_null: false, ..object(Content::Empty) };
    let chunked = Content::Blob { blob: blob(), chunk_bytes: 4 << 20, compression: None, written_as: None };
    let parts = Content::Parts { bucket: BucketId(3), upload: UPLOAD };
    let counters = Counters { objects: 1, versions: 2, delete_markers: 300, uploads: 0, bytes: u64::MAX };
    let part = PartRecord {
        number: 10_000,
        bytes: 5 << 20,
        md5: [0xBB; 16],
        modified_ms: 1_790_000_000_000,
        content: chunked.clone(),
        checksum: Some(Checksum {
            algorithm: ChecksumAlgorithm::Sha256,
            kind: ChecksumType::Composite,
            value: vec![7; 32],
        }),
    };
    let completed = CompletedUploadRecord {
        key: "k".to_owned(),
        completed_ms: 1_790_000_000_000,
        version: version_id(),
        is_null: false,
        versioned: true,
        etag: etag(),
        bytes: 300,
        checksum: None,
    };
    let user = UserRecord {
        id: UserId(2),
        name: "ann".to_owned(),
        created_ms: 1_790_000_000_000,
        enabled: true,
        admin: false,
        quota_bytes: Some(1 << 40),
    };
    let join_token = JoinTokenRecord {
        token: TokenId([0x88; 16]),
        created_ms: 1_790_000_000_000,
        expires_ms: 1_790_003_600_000,
        zone: Some("räck 3".to_owned()),
        used_by: Some(NodeId(300)),
    };
    let bound = |algorithm| UploadRecord { checksum: Some((algorithm, ChecksumType::Composite)), ..upload() };
    let bound = ChecksumAlgorithm::ALL
        .map(|algorithm| Sample::from_record(&format!("upload: {algorithm:?}"), &bound(algorithm)));
    let samples = vec![
        Sample::from_record("version: empty", &object(Content::Empty)),
        Sample::from_record("version: inline", &object(Content::Inline { blob: blob(), written_as: None })),
        Sample::from_record("version: blob", &object(chunked)),
        Sample::from_record("version: parts", &object(parts)),
        Sample::from_record("version: delete marker", &marker),
        Sample::from_record("version id", &version_id()),
        Sample::from_record("reference", &ReferenceRecord::own(200)),
        Sample::from_record("owner", &OwnerRecord { last_bucket: 3, totals: counters, changed_day: None }),
        Sample::from_record("bucket: never", &bucket(Versioning::Never)),
        Sample::from_record("bucket: enabled", &bucket(Versioning::Enabled)),
        Sample::from_record("bucket: suspended", &bucket(Versioning::Suspended)),
        Sample::from_record("bucket: revisions", &bucket(Versioning::Revisions)),
        Sample::from_record("bucket id", &BucketId(3)),
        Sample::from_record("counters", &counters),
        Sample::from_record("upload", &upload()),
        Sample::from_record("part", &part),
        Sample::from_record("manifest", &ManifestRecord { parts: vec![(1, 5 << 20), (10_000, 1)] }),
        Sample::from_record("completed upload", &completed),
        Sample::from_record("cluster", &ClusterRecord { name: "c".to_owned(), created_ms: 1, last_user: 2 }),
        Sample::from_record("user", &user),
        Sample::from_record("user id", &UserId(2)),
        Sample::from_record("access key", &access_key()),
        Sample::from_record("bucket name", &bucket_name()),
        Sample::from_record("decisions", &decisions()),
        Sample::from_record(
            "request",
            &RequestRecord { request: REQUEST, time_ms: 1_790_000_000_000, outcome: Outcome::Done },
        ),
        Sample::from_record("node: active", &node(NodeState::Active)),
        Sample::from_record("node: draining", &node(NodeState::Draining)),
        Sample::from_record("node: removed", &node(NodeState::Removed)),
        Sample::from_record("node id", &NodeId(300)),
        Sample::from_record("levels", &levels()),
        Sample::from_record("join token", &join_token),
        Sample::from_record("authority", &authority()),
        Sample::from_record("group nodes", &group_nodes()),
        Sample::from_record("range", &range()),
        Sample::from_record("split: under way", &split(None)),
        Sample::from_record("split: done", &split(Some(300))),
    ];
    samples.into_iter().chain(bound).collect()
}

fn node(state: NodeState) -> NodeRecord {
    NodeRecord {
        node: NodeId(300),
        host: HostId(299),
        disk: [0x77; 16],
        peer_address: "node3.example:9002".to_owned(),
        web_address: "node3.example:9001".to_owned(),
        s3_address: "[fd00::3]:9000".to_owned(),
        zone: "räck 3".to_owned(),
        weight: 100,
        state,
        joined_ms: 1_790_000_000_000,
        release: "0.1.0".to_owned(),
    }
}

fn new_node() -> NewNode {
    NewNode {
        disk: [0x77; 16],
        addresses: NodeAddresses { peer: "p:1".to_owned(), web: "w:2".to_owned(), s3: "s:3".to_owned() },
        zone: String::new(),
        weight: 300,
        release: "0.1.0".to_owned(),
    }
}

fn authority() -> AuthorityRecord {
    AuthorityRecord { certificate: Bytes::from_static(b"certificate"), sealed_key: Bytes::from_static(b"sealed key") }
}

fn group_nodes() -> GroupRecord {
    let voters = vec![NodeId(1), NodeId(2), NodeId(300)];
    let target = vec![NodeId(2), NodeId(300), NodeId(301)];
    GroupRecord { group: GroupId(16), voters, target, step: 300, former_targets: vec![NodeId(4)] }
}

fn decisions() -> DecisionsRecord {
    DecisionsRecord {
        clock: 1 << 60,
        requests: 5000,
        forgotten_ms: 1_790_000_000_000,
        level: Level::FIRST,
        ..DecisionsRecord::default()
    }
}

fn levels() -> LevelsRecord {
    LevelsRecord { cluster: Level(2), nodes: vec![(NodeId(1), Level(2)), (NodeId(300), Level(3))] }
}

fn range() -> RangeRecord {
    RangeRecord { first: OWNER, last: OwnerKey(u64::MAX) }
}

fn split(floor: Option<u64>) -> SplitRecord {
    let child = GroupId(300);
    let parent = GroupId(16);
    let boundary = OwnerKey(1 << 63);
    SplitRecord { child, parent, range: range(), boundary, begun_ms: 1_790_000_000_000, floor }
}

fn access_key() -> AccessKeyRecord {
    AccessKeyRecord {
        access_key: "AKEY".to_owned(),
        user: UserId(2),
        created_ms: 1_790_000_000_000,
        enabled: true,
        description: "for tests".to_owned(),
        sealed_secret: Bytes::from_static(b"sealed"),
    }
}

fn commands() -> Vec<Command> {
    let changes = system_changes().into_iter().map(Change::System);
    let changes = changes.chain(owner_changes().into_iter().map(|change| Change::Owner { owner: OWNER, change }));
    let of_group = Split { child: GroupId(300), range: range(), boundary: OwnerKey(1 << 63) };
    let changes = changes.chain([Change::Group { group: GroupId(16), change: GroupChange::Split(of_group) }]);
    changes.map(|change| Command::new(REQUEST, 1_790_000_000_000, change)).collect()
}

fn system_changes() -> Vec<SystemChange> {
    let name = || "bucket".to_owned();
    let token = TokenId([0x88; 16]);
    let update = NodeUpdate {
        zone: Some("räck 3".to_owned()),
        weight: None,
        state: Some(NodeState::Draining),
        addresses: Some(new_node().addresses),
        release: Some("0.2.0".to_owned()),
    };
    vec![
        SystemChange::InitializeCluster { cluster_name: "c".to_owned(), root_key: access_key() },
        SystemChange::CreateUser { name: "ann".to_owned(), admin: true, quota_bytes: Some(300) },
        SystemChange::UpdateUser { user: UserId(2), enabled: Some(false), quota_bytes: Some(None) },
        SystemChange::DeleteUser { user: UserId(2) },
        SystemChange::CreateAccessKey { key: access_key() },
        SystemChange::UpdateAccessKey { access_key: "AKEY".to_owned(), enabled: true },
        SystemChange::DeleteAccessKey { access_key: "AKEY".to_owned() },
        SystemChange::ReserveBucketName {
            name: name(),
            owner: UserId(2),
            location: "eu".to_owned(),
            object_lock: true,
            spreads: false,
            settings: None,
        },
        SystemChange::ConfirmBucketName { name: name(), reservation: REQUEST },
        SystemChange::ReleaseBucketName { name: name(), reservation: REQUEST },
        SystemChange::SetPartitionMap { map: crate::membership::partition_map::PartitionMap::even(2) },
        SystemChange::RegisterFounder { founder: new_node() },
        SystemChange::SetAuthority { authority: authority() },
        SystemChange::CreateJoinToken { token, expires_ms: 1_790_003_600_000, zone: Some("räck 3".to_owned()) },
        SystemChange::RevokeJoinToken { token },
        SystemChange::AdmitNode { token, node: new_node() },
        SystemChange::UpdateNode { node: NodeId(300), update: update.clone() },
        SystemChange::AdmitDisk { beside: NodeId(300), node: new_node() },
        SystemChange::UpdateHost { host: HostId(300), update },
        SystemChange::ReportLevel { node: NodeId(300), newest: Level(2) },
        SystemChange::SetGroup {
            record: GroupRecord { former_targets: Vec::new(), ..group_nodes() },
            expected_step: 299,
        },
        SystemChange::BeginSplit { parent: GroupId(16), boundary: OwnerKey(1 << 63), epoch: 300 },
        SystemChange::FinishSplit { child: GroupId(300), voters: vec![NodeId(1), NodeId(300)], floor: 300 },
    ]
}

fn owner_changes() -> Vec<OwnerChange> {
    let bucket = BucketId(3);
    let key = || "a/ключ".to_owned();
    let delete = |version, condition| DeleteObject { key: key(), version, condition, random: u64::MAX };
    let put = PutObject {
        condition: WriteCondition::MustMatch(vec![etag()]),
        content: inline(),
        etag: etag(),
        checksum: Some(checksum()),
        headers: headers(),
        tags: pairs(),
        random: u64::MAX,
        quota_bytes: Some(300),
        ..put_object(bucket, "a/ключ")
    };
    let stored = |content| OwnerChange::put_object(PutObject { content, ..put_object(bucket, "b") });
    let synced = NewContent::blob(blob(), 300, 100, vec![NodeId(1), NodeId(300)]);
    let copy = CopyObject {
        source_bucket: BucketId(4),
        source_key: key(),
        source_version: version_id(),
        bucket,
        key: key(),
        condition: WriteCondition::MustNotExist,
        headers: Some(headers()),
        tags: None,
        checksum: Some(checksum()),
        lock: ObjectLock::NONE,
        random: 1,
        quota_bytes: None,
    };
    let complete = CompleteUpload {
        bucket,
        key: key(),
        upload: UPLOAD,
        condition: WriteCondition::MustExist,
        parts: vec![PartReference { number: 1, md5: [0xBB; 16], checksum: Some(checksum()) }],
        checksum: Some(checksum()),
        checksum_type: Some(ChecksumType::Composite),
        expected_bytes: Some(300),
        random: 1,
    };
    vec![
        OwnerChange::create_bucket("bucket".to_owned(), "eu".to_owned()),
        OwnerChange::DeleteBucket { bucket },
        OwnerChange::SetBucketSetting { bucket, setting: BucketSetting::Versioning(Versioning::Suspended) },
        OwnerChange::SetBucketSetting { bucket, setting: BucketSetting::Tags(pairs()) },
        OwnerChange::SetBucketSetting {
            bucket,
            setting: BucketSetting::Cors(Bytes::from_static(b"<CORSConfiguration/>")),
        },
        OwnerChange::put_object(put),
        OwnerChange::copy_object(copy),
        OwnerChange::RenameObject {
            token: None,
            bucket,
            source: key(),
            target: "b".to_owned(),
            source_condition: WriteCondition::MustExist,
            target_condition: WriteCondition::None,
            random: 1,
        },
        OwnerChange::DeleteObjects {
            bucket,
            deletes: vec![
                delete(VersionSelector::Latest, WriteCondition::None),
                delete(VersionSelector::Null, WriteCondition::MustExist),
                delete(VersionSelector::Id(version_id()), WriteCondition::None),
            ],
            bypass_governance: true,
        },
        OwnerChange::SetObjectTags { bucket, key: key(), version: VersionSelector::Null, tags: pairs() },
        OwnerChange::CreateUpload {
            options: VersionOptions::default(),
            is_encrypted: false,
            initiator: None,
            bucket,
            upload: UPLOAD,
            key: key(),
            headers: headers(),
            tags: pairs(),
            checksum: Some((ChecksumAlgorithm::Crc32c, ChecksumType::FullObject)),
            lock: ObjectLock::NONE,
        },
        OwnerChange::PutPart {
            sealed_key: None,
            bucket,
            key: key(),
            upload: UPLOAD,
            part: NewPart {
                number: 10_000,
                content: inline(),
                md5: [0xBB; 16],
                checksum: Some(Checksum {
                    algorithm: ChecksumAlgorithm::Crc32,
                    kind: ChecksumType::FullObject,
                    value: vec![1, 2, 3, 4],
                }),
            },
            quota_bytes: Some(300),
        },
        OwnerChange::CompleteUpload(complete),
        OwnerChange::AbortUpload { bucket, key: key(), upload: UPLOAD },
        stored(NewContent { synced_on: None, ..synced.clone() }),
        stored(synced),
    ]
    .into_iter()
    .chain(tree::changes())
    .collect()
}

fn samples() -> Vec<Sample> {
    let mut records = records();
    records.extend(tree::records());
    samples_of(records, outcomes(), commands())
}

#[test]
fn bytes_of_version_1_stay_as_they_are() {
    expect_file!["../tests/fixtures/v1/metadata.txt"].assert_eq(&hex_of(samples()));
    expect_file!["../tests/fixtures/v1/accounts.txt"].assert_eq(&hex_of(account::samples()));
    expect_file!["../tests/fixtures/v1/bucket_policy.txt"].assert_eq(&hex_of(bucket_policy::samples()));
    expect_file!["../tests/fixtures/v1/known_regions.txt"].assert_eq(&hex_of(region::samples()));
    expect_file!["../tests/fixtures/v1/lifecycle.txt"].assert_eq(&hex_of(lifecycle::samples()));
    expect_file!["../tests/fixtures/v1/mirror.txt"].assert_eq(&hex_of(mirror::samples()));
    expect_file!["../tests/fixtures/v1/notifications.txt"].assert_eq(&hex_of(notification::samples()));
    expect_file!["../tests/fixtures/v1/object_lock.txt"].assert_eq(&hex_of(object_lock::samples()));
    expect_file!["../tests/fixtures/v1/objects.txt"].assert_eq(&hex_of(objects::samples()));
    expect_file!["../tests/fixtures/v1/replication.txt"].assert_eq(&hex_of(replication::samples()));
}

#[test]
fn fields_of_a_later_level_are_absent_from_older_records() {
    let old = BucketPolicyRecord { document: "{}".to_owned(), ..BucketPolicyRecord::default() };
    let new = BucketPolicyRecord { acl: layout::Sample::samples().pop(), policy_level: Level(2), ..old.clone() };
    let at_first = new.to_bytes();
    let at_second = new.to_bytes_at(Level(2));
    assert_eq!(BucketPolicyRecord::from_bytes(&at_first).unwrap(), old);
    assert_eq!(BucketPolicyRecord::from_bytes(&at_second).unwrap(), new);
    assert_eq!((at_second[0], &at_second[1..at_first.len()]), (at_first[0] + 1, &at_first[1..]));
}

/// The samples of the first release, and those that are made from the declarations.
static EVERY_SAMPLE: LazyLock<Vec<Sample>> = LazyLock::new(every_sample);

fn every_sample() -> Vec<Sample> {
    let mut samples = samples();
    samples.extend(account::samples());
    samples.extend(bucket_policy::samples());
    samples.extend(lifecycle::samples());
    samples.extend(notification::samples());
    samples.extend(object_lock::samples());
    samples.extend(objects::samples());
    samples.extend(replication::samples());
    samples.extend(region::samples());
    samples.extend(mirror::samples());
    samples.extend(samples_of(Vec::new(), layout::Sample::samples(), layout::Sample::samples()));
    samples
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2_000, ..ProptestConfig::default() })]

    /// Any bytes are either rejected as corrupt or decode to a value that encodes to the same bytes. Decoding never
    /// panics.
    #[test]
    fn changed_bytes_are_corrupt_or_canonical(
        pick in any::<prop::sample::Index>(), cut in any::<prop::sample::Index>(),
        flips in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..4),
        tail in prop::collection::vec(any::<u8>(), 0..8), is_cut in any::<bool>(),
    ) {
        let sample = pick.get(&EVERY_SAMPLE);
        let mut bytes = sample.bytes.to_vec();
        for (place, byte) in flips {
            *place.get_mut(&mut bytes) = byte;
        }
        if is_cut {
            bytes.truncate(cut.index(bytes.len() + 1));
            bytes.extend(tail);
        }
        if let Some(rewritten) = (sample.rewrite)(&bytes) {
            prop_assert_eq!(rewritten, bytes, "{}", &sample.name);
        }
    }

    #[test]
    fn arbitrary_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        for sample in EVERY_SAMPLE.iter() {
            let mut versioned = vec![sample.bytes[0]];
            versioned.extend_from_slice(&bytes);
            let _ = (sample.rewrite)(&bytes);
            let _ = (sample.rewrite)(&versioned);
        }
    }
}
