//! Tests buckets of several regions that replicate each other. Random writes in any region arrive in any order, late,
//! and more than once. In the end, all buckets have the same versions in the same order.

mod deleted_replicas;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use onggi_types::format::{Level, Record};
use proptest::prelude::*;

use crate::bucket::{BucketSetting, Versioning};
use crate::id::{BlobId, BucketId, UploadId, VersionId};
use crate::key::BucketSpace;
use crate::lifecycle::{
    DAY_MS, Expiration, ExpireVersions, LifecycleFilter, LifecycleRecord, LifecycleRule, SetLifecycle,
};
use crate::notification::EventKind;
use crate::object::command::{DeleteObject, NewContent, PutObject, VersionSelector, WriteCondition};
use crate::object::lock::ObjectLock;
use crate::object::query::{ListVersions, ListedVersion};
use crate::object::{self, CustomerKeyCheck, CustomerKeyRecord, ObjectHeaders, Pairs, VersionKind, VersionOptions};
use crate::outcome::{Outcome, Refusal};
use crate::owner_change::OwnerChange;
use crate::replication::source::{Source, SourceVersion};
use crate::replication::{
    Absence, AbsentVersionRecord, Destination, DestinationId, OutboxRecord, PutReplica, RefillOutbox, ReplicaContent,
    ReplicationRule, ReplicationState, RuleFilter, SetReplicaTags, SetReplication, SettleOutbox, Settled, Settlement,
    query,
};
use crate::test_group::{TestGroup, owner};
use crate::testing::put_object;
use crate::upload::{NewPart, PartReference};

const BUCKET: BucketId = BucketId(1);
const KEYS: [&str; 3] = ["a", "a/b", "b"];
const COMPLETED: ReplicationState = sent(0, 0, true);

const fn sent(rows: u32, dead_letters: u32, has_arrived: bool) -> ReplicationState {
    ReplicationState::Sent { rows, dead_letters, has_arrived }
}

#[derive(Clone, Debug)]
enum Step {
    Put {
        region: usize,
        key: usize,
    },
    Delete {
        region: usize,
        key: usize,
    },
    /// Permanently deletes one version.
    Remove {
        region: usize,
        key: usize,
        pick: usize,
    },
    SetTags {
        region: usize,
        key: usize,
        pick: usize,
        value: u8,
    },
    /// Delivers one row of the outbox. The row may stay in the outbox, as it does after a lost response.
    Deliver {
        region: usize,
        pick: usize,
        is_settled: bool,
    },
    /// Makes the wall clock jump.
    Clock {
        region: usize,
        time_ms: u64,
    },
}

fn steps(regions: usize) -> impl Strategy<Value = Step> {
    let region = move || 0..regions;
    let key = || 0..KEYS.len();
    let pick = || 0..6_usize;
    prop_oneof![
        6 => (region(), key()).prop_map(|(region, key)| Step::Put { region, key }),
        3 => (region(), key()).prop_map(|(region, key)| Step::Delete { region, key }),
        1 => (region(), key(), pick()).prop_map(|(region, key, pick)| Step::Remove { region, key, pick }),
        3 => (region(), key(), pick(), any::<u8>())
            .prop_map(|(region, key, pick, value)| Step::SetTags { region, key, pick, value }),
        9 => (region(), 0..20_usize, any::<bool>())
            .prop_map(|(region, pick, is_settled)| Step::Deliver { region, pick, is_settled }),
        1 => (region(), 1_000..1_100_u64).prop_map(|(region, time_ms)| Step::Clock { region, time_ms }),
    ]
}

struct Regions {
    groups: Vec<TestGroup>,
    writes: u64,
    /// Versions that were permanently deleted, by region.
    removed: Vec<BTreeSet<VersionId>>,
    written: Vec<BTreeSet<VersionId>>,
}

impl Regions {
    /// Creates regions whose buckets replicate everything to all other regions.
    fn new(count: usize) -> Self {
        let groups = (0..count).map(|_| TestGroup::new()).collect();
        let none = vec![BTreeSet::new(); count];
        let mut regions = Self { groups, writes: 0, removed: none.clone(), written: none };
        for region in 0..count {
            let group = &mut regions.groups[region];
            group.commit(OwnerChange::create_bucket("b".to_owned(), String::new()));
            group.commit(OwnerChange::SetBucketSetting {
                bucket: BUCKET,
                setting: BucketSetting::Versioning(Versioning::Enabled),
            });
            let others: Vec<usize> = (0..count).filter(|other| *other != region).collect();
            regions.send_to(region, &others);
        }
        regions
    }

    /// Sends versions only to `others` from this point on.
    fn send_to(&mut self, region: usize, others: &[usize]) {
        let rules = others.iter().map(|other| rule(&other.to_string())).collect();
        let set = SetReplication { bucket: BUCKET, role: String::new(), rules };
        assert_eq!(self.groups[region].commit(OwnerChange::SetReplication(set)), Outcome::Done);
    }

    fn refill(&mut self, region: usize, refill: RefillOutbox) {
        let outcome = self.groups[region].commit(OwnerChange::RefillOutbox { bucket: BUCKET, refill });
        assert!(matches!(outcome, Outcome::Done | Outcome::Refilled { more: false }), "{outcome:?}");
    }

    /// Settles all rows with the same result.
    fn settle_all(&mut self, region: usize, result: &Settlement) {
        let of = |(destination, clock, _)| Settled { destination, clock, result: result.clone() };
        let settled = self.outbox(region).into_iter().map(of).collect();
        let settle = SettleOutbox { bucket: BUCKET, settled, refusal: None };
        assert_eq!(self.groups[region].commit(OwnerChange::SettleOutbox(settle)), Outcome::Done);
    }

    fn step(&mut self, step: &Step) {
        match *step {
            Step::Put { region, key } => {
                let put = self.small_object(KEYS[key]);
                let Outcome::ObjectWritten(written) = self.groups[region].commit(OwnerChange::put_object(put)) else {
                    panic!("a put is refused");
                };
                self.written[region].insert(written.version);
            }
            Step::Delete { region, key } => {
                let version = self.delete(region, KEYS[key], VersionSelector::Latest);
                self.written[region].extend(version);
            }
            Step::Remove { region, key, pick } => {
                if let Some(version) = self.pick(region, KEYS[key], pick) {
                    self.delete(region, KEYS[key], VersionSelector::Id(version));
                    self.removed[region].insert(version);
                }
            }
            Step::SetTags { region, key, pick, value } => {
                let Some(version) = self.pick(region, KEYS[key], pick) else {
                    return;
                };
                let set = OwnerChange::SetObjectTags {
                    bucket: BUCKET,
                    key: KEYS[key].to_owned(),
                    version: VersionSelector::Id(version),
                    tags: vec![("value".to_owned(), value.to_string())],
                };
                let outcome = self.groups[region].commit(set);
                let is_expected = matches!(outcome, Outcome::TagsSet { .. } | Outcome::Refused(Refusal::DeleteMarker));
                assert!(is_expected, "{outcome:?}");
            }
            Step::Deliver { region, pick, is_settled } => {
                let rows = self.outbox(region);
                if !rows.is_empty() {
                    self.deliver(region, &rows[pick % rows.len()], is_settled);
                }
            }
            Step::Clock { region, time_ms } => self.groups[region].time_ms = time_ms,
        }
    }

    fn small_object(&mut self, key: &str) -> PutObject {
        PutObject { content: self.payload(), random: self.writes, ..put_object(BUCKET, key) }
    }

    fn payload(&mut self) -> NewContent {
        self.writes += 1;
        NewContent::inline(BlobId::new(owner(), 1, self.writes), Bytes::from_static(b"x"))
    }

    fn delete(&mut self, region: usize, key: &str, version: VersionSelector) -> Option<VersionId> {
        self.writes += 1;
        let delete =
            DeleteObject { key: key.to_owned(), version, condition: WriteCondition::None, random: self.writes };
        match self.groups[region].commit(OwnerChange::DeleteObjects {
            bucket: BUCKET,
            deletes: vec![delete],
            bypass_governance: false,
        }) {
            Outcome::ObjectsDeleted(mut deleted) => deleted.remove(0).unwrap().version,
            outcome => panic!("{outcome:?}"),
        }
    }

    fn versions(&self, region: usize) -> Vec<ListedVersion> {
        let list = ListVersions { limit: usize::MAX, ..ListVersions::default() };
        object::query::list_versions(&self.groups[region].records, owner(), BUCKET, &list).unwrap().versions
    }

    fn pick(&self, region: usize, key: &str, pick: usize) -> Option<VersionId> {
        let versions: Vec<_> = self.versions(region).into_iter().filter(|listed| listed.key == key).collect();
        (!versions.is_empty()).then(|| versions[pick % versions.len()].record.version)
    }

    fn outbox(&self, region: usize) -> Vec<(DestinationId, u64, OutboxRecord)> {
        let records = &self.groups[region].records;
        let space = BucketSpace::new(owner(), BUCKET);
        let counts = query::outbox_counts(records, space).unwrap();
        let mut all = Vec::new();
        for (destination, counts) in counts {
            let rows = query::outbox(records, space, destination, None, usize::MAX).unwrap();
            assert_eq!((rows.len() as u64, rows.iter().map(|(_, row)| row.bytes).sum()), (counts.rows, counts.bytes));
            all.extend(rows.into_iter().map(|(clock, row)| (destination, clock, row)));
        }
        for ListedVersion { record, .. } in self.versions(region) {
            let naming = all.iter().filter(|(_, _, row)| row.version == record.version).count();
            match record.replication.state {
                ReplicationState::None => assert_eq!(naming, 0),
                ReplicationState::Sent { rows, .. } => assert_eq!(naming, rows as usize),
                ReplicationState::Replica { .. } => {}
            }
        }
        all
    }

    fn deliver(
        &mut self,
        from: usize,
        (destination, clock, row): &(DestinationId, u64, OutboxRecord),
        is_settled: bool,
    ) {
        let rules = query::replication(&self.groups[from].records, owner(), BUCKET).unwrap().unwrap();
        let named = rules.destinations.iter().find(|known| known.id == *destination).unwrap();
        let to: usize = named.destination.region.parse().unwrap();
        let change = match Source::read(&self.groups[from].records, owner(), BUCKET, row).unwrap() {
            None => None,
            Some(Source::Tags { key, version, tags }) => {
                Some(OwnerChange::SetReplicaTags(SetReplicaTags { bucket: BUCKET, key, version, tags }))
            }
            Some(Source::Version(SourceVersion { replica, .. })) => {
                let content = match replica.object {
                    Some(_) => ReplicaContent::New(self.payload()),
                    None => ReplicaContent::None,
                };
                Some(OwnerChange::PutReplica(PutReplica { bucket: BUCKET, replica, content, quota_bytes: None }))
            }
        };
        if let Some(change) = change {
            assert_eq!(self.groups[to].commit(change), Outcome::ReplicaStands);
        }
        if is_settled {
            let settled = vec![Settled { destination: *destination, clock: *clock, result: Settlement::Delivered }];
            let settle = SettleOutbox { bucket: BUCKET, settled, refusal: None };
            assert_eq!(self.groups[from].commit(OwnerChange::SettleOutbox(settle)), Outcome::Done);
        }
    }

    fn deliver_all(&mut self) {
        for region in 0..self.groups.len() {
            for row in self.outbox(region) {
                self.deliver(region, &row, true);
            }
            assert_eq!(self.outbox(region), []);
        }
    }

    /// Returns what must be equal in all regions that have a version.
    fn contents(&self, region: usize) -> BTreeMap<VersionId, (String, Option<Pairs>, u64)> {
        let of = |listed: ListedVersion| {
            let tags = match listed.record.kind {
                VersionKind::Object(object) => Some(object.tags),
                VersionKind::DeleteMarker => None,
            };
            (listed.record.version, (listed.key, tags, listed.record.modified_ms))
        };
        self.versions(region).into_iter().map(of).collect()
    }

    fn check(&self) {
        let everywhere: Vec<_> = (0..self.groups.len()).map(|region| self.contents(region)).collect();
        for (region, here) in everywhere.iter().enumerate() {
            self.groups[region].check(&BTreeSet::new());
            self.check_order(region);
            let back = self.removed[region].iter().find(|removed| here.contains_key(removed));
            assert_eq!(back, None, "region {region}: a version came back that was deleted for good");
            for (origin, written) in self.written.iter().enumerate() {
                let existing = written.iter().filter(|version| everywhere[origin].contains_key(version));
                for version in existing.filter(|version| !self.removed[region].contains(version)) {
                    assert_eq!(here.get(version), everywhere[origin].get(version), "region {region}, {version}");
                }
            }
        }
        for region in 0..self.groups.len() {
            for listed in self.versions(region) {
                let is_own = self.written[region].contains(&listed.record.version);
                let expected = |state| match state {
                    COMPLETED => is_own,
                    ReplicationState::Replica { .. } => !is_own,
                    _ => false,
                };
                assert!(expected(listed.record.replication.state), "region {region}: {listed:?}");
            }
        }
    }

    fn check_order(&self, region: usize) {
        let versions = self.versions(region);
        for pair in versions.windows(2) {
            let is_next_key = pair[0].key < pair[1].key;
            assert!(is_next_key || pair[0].record.version > pair[1].record.version, "region {region}");
            assert_eq!(pair[1].is_latest, is_next_key);
        }
    }
}

pub(crate) fn rule(region: &str) -> ReplicationRule {
    ReplicationRule {
        id: region.to_owned(),
        priority: 1,
        enabled: true,
        filter: RuleFilter { is_first_form: false, prefix: String::new(), tags: Vec::new() },
        destination: Destination { region: region.to_owned(), bucket: "b".to_owned() },
        account: None,
        storage_class: None,
        owner_translated: false,
        delete_markers: Some(true),
        existing_objects: None,
        replica_modifications: Some(true),
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, ..ProptestConfig::default() })]

    #[test]
    fn regions_end_with_the_same_versions(
        (count, steps) in (2..=3_usize).prop_flat_map(|count| (Just(count), prop::collection::vec(steps(count), 1..60)))
    ) {
        let mut regions = Regions::new(count);
        for step in &steps {
            regions.step(step);
        }
        regions.deliver_all();
        regions.check();
    }
}

/// One region is lost with all its data, and a new one is filled from the other.
#[test]
fn a_lost_region_is_filled_again() {
    let mut regions = Regions::new(2);
    for step in [
        Step::Put { region: 0, key: 0 },
        Step::Put { region: 1, key: 0 },
        Step::Put { region: 1, key: 1 },
        Step::Delete { region: 0, key: 1 },
    ] {
        regions.step(&step);
        regions.deliver_all();
    }
    let before = regions.contents(0);
    regions.groups[1] = Regions::new(2).groups.remove(1);
    assert_eq!(regions.versions(1), []);

    let there = DestinationId(1);
    let refill = |refill| OwnerChange::RefillOutbox { bucket: BUCKET, refill };
    let begun = regions.groups[0].commit(refill(RefillOutbox::Begin { destination: there, with_replicas: true }));
    assert_eq!(begun, Outcome::Done);
    let step = || refill(RefillOutbox::Step { destination: there, versions: 2 });
    let steps: Vec<Outcome> = (0..4).map(|_| regions.groups[0].commit(step())).collect();
    assert_eq!(steps, [true, false, false, false].map(|more| Outcome::Refilled { more }));
    regions.deliver_all();
    assert_eq!(regions.contents(1), before);
    regions.groups[1].check(&BTreeSet::new());
}

#[test]
fn an_abandoned_version_is_marked_as_failed_and_can_be_retried() {
    let mut regions = Regions::new(2);
    regions.step(&Step::Put { region: 0, key: 0 });
    let destination = DestinationId(1);
    regions.settle_all(0, &given_up());
    assert_eq!((state(&regions, 0), regions.outbox(0)), (sent(0, 1, false), vec![]));
    let space = BucketSpace::new(owner(), BUCKET);
    let letters = query::dead_letters(&regions.groups[0].records, space, destination, 9).unwrap();
    assert_eq!(letters[0].1.reason, "the bytes are lost");

    regions.refill(0, RefillOutbox::Replay { destination, rows: 9 });
    assert_eq!(state(&regions, 0), sent(1, 0, false));
    regions.deliver_all();
    regions.check();
}

/// The other region applies its own lifecycle rules.
#[test]
fn a_delete_marker_of_lifecycle_rules_is_not_sent() {
    let mut regions = Regions::new(2);
    regions.step(&Step::Put { region: 0, key: 0 });
    regions.deliver_all();
    let rule = LifecycleRule {
        id: String::new(),
        enabled: true,
        filter: LifecycleFilter::default(),
        expiration: Some(Expiration::Days(1)),
        noncurrent: None,
        upload_days: None,
        transitions: Vec::new(),
    };
    let lifecycle = LifecycleRecord { rules: vec![rule], ..LifecycleRecord::default() };
    regions.groups[0].commit(OwnerChange::SetLifecycle(SetLifecycle { bucket: BUCKET, lifecycle }));
    regions.groups[0].time_ms += 2 * DAY_MS;
    let versions = vec![(KEYS[0].to_owned(), regions.versions(0)[0].record.version)];
    regions.groups[0].commit(OwnerChange::ExpireVersions(ExpireVersions { bucket: BUCKET, versions }));
    assert_eq!(regions.versions(0)[0].record.kind, VersionKind::DeleteMarker);
    assert_eq!(regions.outbox(0), []);
}

fn given_up() -> Settlement {
    Settlement::GivenUp { reason: "the bytes are lost".to_owned() }
}

/// Returns the replication state of the first version.
fn state(regions: &Regions, region: usize) -> ReplicationState {
    regions.versions(region)[0].record.replication.state
}

#[test]
fn a_failure_at_one_destination_remains_when_another_succeeds() {
    let mut regions = Regions::new(3);
    regions.step(&Step::Put { region: 0, key: 0 });
    regions.settle_all(0, &given_up());
    assert_eq!(state(&regions, 0), sent(0, 2, false));
    for (destination, letters_left) in [(1, 1), (2, 0)] {
        regions.refill(0, RefillOutbox::Replay { destination: DestinationId(destination), rows: 9 });
        regions.deliver_all();
        assert_eq!(state(&regions, 0), sent(0, letters_left, true));
    }
}

/// Rules are removed while a version is being sent, or after its replication has failed permanently.
#[test]
fn a_destination_that_no_rule_names_any_more_fails_nothing() {
    let mut regions = Regions::new(3);
    regions.step(&Step::Put { region: 0, key: 0 });
    regions.send_to(0, &[]);
    regions.settle_all(0, &Settlement::Dropped);
    assert_eq!(state(&regions, 0), ReplicationState::None, "nobody has it, and nobody shall");

    regions.send_to(0, &[1, 2]);
    let resync = |regions: &mut Regions, destination| {
        let destination = DestinationId(destination);
        regions.refill(0, RefillOutbox::Begin { destination, with_replicas: true });
        regions.refill(0, RefillOutbox::Step { destination, versions: 9 });
    };
    resync(&mut regions, 3);
    regions.deliver_all();
    assert_eq!(state(&regions, 0), COMPLETED);

    resync(&mut regions, 4);
    regions.settle_all(0, &given_up());
    assert_eq!(state(&regions, 0), sent(0, 1, true));
    resync(&mut regions, 4);
    regions.send_to(0, &[1]);
    assert_eq!(state(&regions, 0), sent(1, 0, true), "the letter goes with its destination");
    // This sender does not know the new rules yet.
    regions.settle_all(0, &given_up());
    assert_eq!(state(&regions, 0), COMPLETED);
    let space = BucketSpace::new(owner(), BUCKET);
    assert_eq!(query::outbox_counts(&regions.groups[0].records, space).unwrap(), []);
}

/// Two senders upload the same version in pieces. The slower sender queried the destination before the faster one had
/// finished.
#[test]
fn pieces_that_became_a_version_cannot_be_reused() {
    let mut regions = Regions::new(2);
    regions.step(&Step::Put { region: 0, key: 0 });
    let (_, _, row) = regions.outbox(0).remove(0);
    let source = Source::read(&regions.groups[0].records, owner(), BUCKET, &row).unwrap();
    let Some(Source::Version(SourceVersion { replica, .. })) = source else { panic!("{source:?}") };
    let upload = UploadId(replica.version.0);
    let md5 = [1; 16];
    let create = OwnerChange::CreateUpload {
        options: VersionOptions::default(),
        is_encrypted: false,
        initiator: None,
        bucket: BUCKET,
        upload,
        key: replica.key.clone(),
        headers: ObjectHeaders::default(),
        tags: Vec::new(),
        checksum: None,
        lock: ObjectLock::NONE,
    };
    assert_eq!(regions.groups[1].commit(create.clone()), Outcome::UploadCreated { upload });
    let part = NewPart { number: 1, content: regions.payload(), md5, checksum: None };
    let put = OwnerChange::PutPart {
        sealed_key: None,
        bucket: BUCKET,
        key: replica.key.clone(),
        upload,
        part,
        quota_bytes: None,
    };
    assert_eq!(regions.groups[1].commit(put), Outcome::Done);
    let content = ReplicaContent::Upload { upload, parts: vec![PartReference { number: 1, md5, checksum: None }] };
    let finish = OwnerChange::PutReplica(PutReplica { bucket: BUCKET, replica, content, quota_bytes: None });
    assert_eq!(regions.groups[1].commit(finish.clone()), Outcome::ReplicaStands);

    assert_eq!(regions.groups[1].commit(create), Outcome::Refused(Refusal::NoSuchUpload));
    assert_eq!(regions.groups[1].commit(finish), Outcome::ReplicaStands);
    regions.groups[1].check(&BTreeSet::new());
    regions.deliver_all();
    regions.check();
}

/// A version is `COMPLETED` when the last destination has it. A refill of a destination sends replicas only on request.
#[test]
fn each_destination_has_its_own_status_and_replicas_are_not_forwarded() {
    let mut regions = Regions::new(3);
    regions.step(&Step::Put { region: 0, key: 0 });
    for (left, has_arrived) in [(2, false), (1, true)] {
        assert_eq!(state(&regions, 0), sent(left, 0, has_arrived));
        let row = regions.outbox(0).remove(0);
        regions.deliver(0, &row, true);
    }
    assert_eq!(state(&regions, 0), COMPLETED);

    for (with_replicas, rows) in [(false, 0), (true, 1)] {
        let begin = RefillOutbox::Begin { destination: DestinationId(1), with_replicas };
        let step = RefillOutbox::Step { destination: DestinationId(1), versions: 10 };
        for refill in [begin, step] {
            regions.groups[1].commit(OwnerChange::RefillOutbox { bucket: BUCKET, refill });
        }
        assert_eq!(regions.outbox(1).len(), rows);
    }
}

/// The bucket has more records of permanently deleted replicas than one log entry can remove.
#[test]
fn a_bucket_can_be_deleted_however_many_replication_records_it_has() {
    let mut group = Regions::new(2).groups.remove(0);
    let space = BucketSpace::new(owner(), BUCKET);
    let removed = AbsentVersionRecord { since_ms: group.time_ms, why: Absence::Removed, key: None }.to_bytes();
    for clock in 0..100_001 {
        group.records.put(space.absent_version(VersionId::new(clock, 1)), removed.clone());
    }
    let delete = || OwnerChange::DeleteBucket { bucket: BUCKET };
    assert_eq!(group.commit(delete()), Outcome::Purged { more: true });
    assert_eq!(group.commit(delete()), Outcome::Done);
    let left = group.records.iter().filter(|(key, _)| space.all_of_replication().bounds().contains(key)).count();
    assert_eq!(left, 0);
}

/// Another region could not read the data without the client's key.
#[test]
fn versions_with_a_customer_key_are_not_replicated() {
    let mut regions = Regions::new(2);
    regions.groups[0].level = Level(2);
    let check = CustomerKeyCheck { salt: [1; 16], mac: [2; 32] };
    for (key, customer_key) in [("a", CustomerKeyRecord::Check(check)), ("b", CustomerKeyRecord::None)] {
        let options = VersionOptions { customer_key, ..VersionOptions::default() };
        let put = regions.small_object(key);
        regions.groups[0].commit(OwnerChange::PutObject { options, event: EventKind::Put, put });
    }
    regions.step(&Step::SetTags { region: 0, key: 0, pick: 0, value: 1 });
    let sent: Vec<String> = regions.outbox(0).into_iter().map(|(_, _, row)| row.key).collect();
    assert_eq!(sent, ["b"]);
}
