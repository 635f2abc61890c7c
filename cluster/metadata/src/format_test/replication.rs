//! Samples of replication.

use bytes::Bytes;

use super::{OWNER, REQUEST, Sample, UPLOAD, blob, checksum, etag, headers, object, pairs, samples_of, version_id};
use crate::command::{Change, Command};
use crate::id::{BucketId, UserId};
use crate::object::command::NewContent;
use crate::object::{Content, VersionRecord};
use crate::outcome::{Outcome, Refusal};
use crate::owner_change::OwnerChange;
use crate::replication::{
    Absence, AbsentVersionRecord, DeadLetterRecord, Destination, DestinationId, OutboxCounts, OutboxRecord, PutReplica,
    RefillOutbox, Replica, ReplicaContent, ReplicaObject, ReplicaTags, Replication, ReplicationRecord, ReplicationRule,
    ReplicationState, ResyncRecord, RuleDestination, RuleFilter, SetReplicaTags, SetReplication, SettleOutbox, Settled,
    Settlement,
};
use crate::system_change::SystemChange;
use crate::upload::PartReference;

const TIME_MS: u64 = 1_790_000_000_000;
const THERE: DestinationId = DestinationId(300);

pub(super) fn samples() -> Vec<Sample> {
    let states = [
        ("pending", ReplicationState::Sent { rows: 300, dead_letters: 1, has_arrived: true }),
        ("completed", ReplicationState::Sent { rows: 0, dead_letters: 0, has_arrived: true }),
        ("failed", ReplicationState::Sent { rows: 0, dead_letters: 2, has_arrived: false }),
        ("replica", ReplicationState::Replica { arrived_ms: TIME_MS }),
    ];
    let version = |state| VersionRecord {
        replication: Replication { state, tags_clock: 0x0199_0000_0000_0002 },
        ..object(Content::Empty)
    };
    let states = states.map(|(name, state)| Sample::from_record(&format!("version: {name}"), &version(state)));
    let destinations = vec![RuleDestination { id: THERE, rule: "rule".to_owned(), destination: destination() }];
    let rules = ReplicationRecord {
        role: "arn:aws:iam::0:role/r".to_owned(),
        rules: vec![rule()],
        destinations,
        last_destination: 300,
    };
    let after = Some(("k".to_owned(), Some(version_id())));
    let counts =
        OutboxCounts { rows: 300, bytes: u64::MAX, dead_letters: 1, refusal: "no bucket".to_owned(), rows_max: 301 };
    let tags_first = Absence::TagsFirst(tags());
    let records = vec![
        Sample::from_record("replication", &rules),
        Sample::from_record("outbox", &row()),
        Sample::from_record(
            "dead letter",
            &DeadLetterRecord { row: row(), reason: "no bucket".to_owned(), given_up_ms: TIME_MS },
        ),
        Sample::from_record("outbox counts", &counts),
        Sample::from_record(
            "absent version: removed",
            &AbsentVersionRecord { since_ms: TIME_MS, why: Absence::Removed, key: None },
        ),
        Sample::from_record(
            "absent version: tags first",
            &AbsentVersionRecord { since_ms: TIME_MS, why: tags_first, key: None },
        ),
        Sample::from_record(
            "resync",
            &ResyncRecord { begun_ms: TIME_MS, with_replicas: true, after, versions: 300, repair: None },
        ),
        Sample::from_record("replica", &replica()),
        Sample::from_record("replica: delete marker", &Replica { object: None, ..replica() }),
    ];
    let refusals = [Refusal::NotVersioned, Refusal::ReplicationStands, Refusal::ClockAhead, Refusal::NoSuchDestination];
    let mut outcomes = vec![Outcome::ReplicaStands, Outcome::ReplicaWanted, Outcome::Refilled { more: true }];
    outcomes.extend(refusals.map(Outcome::Refused));
    samples_of(states.into_iter().chain(records).collect(), outcomes, commands())
}

fn commands() -> Vec<Command> {
    let bucket = BucketId(3);
    let parts = vec![PartReference { number: 1, md5: [0xBB; 16], checksum: None }];
    let contents = [
        ReplicaContent::None,
        ReplicaContent::New(NewContent::inline(blob(), Bytes::from_static(b"body"))),
        ReplicaContent::SameAs { bucket: BucketId(4) },
        ReplicaContent::Upload { upload: UPLOAD, parts },
    ];
    let results = [Settlement::Delivered, Settlement::Dropped, Settlement::GivenUp { reason: "no bucket".to_owned() }];
    let settled = results.map(|result| Settled { destination: THERE, clock: 300, result }).to_vec();
    let refusal = Some((THERE, "no bucket".to_owned()));
    let refills = [
        RefillOutbox::Begin { destination: THERE, with_replicas: true },
        RefillOutbox::Step { destination: THERE, versions: 500 },
        RefillOutbox::Replay { destination: THERE, rows: 500 },
    ];
    let set = SetReplication { bucket, role: "role".to_owned(), rules: vec![rule()] };
    let set_tags = SetReplicaTags { bucket, key: "k".to_owned(), version: version_id(), tags: tags() };
    let put = |content| PutReplica { bucket, replica: replica(), content, quota_bytes: Some(300) };
    let of_owner =
        [OwnerChange::SetReplication(set), OwnerChange::SettleOutbox(SettleOutbox { bucket, settled, refusal })]
            .into_iter()
            .chain([OwnerChange::SetReplicaTags(set_tags)])
            .chain(contents.map(put).map(OwnerChange::PutReplica))
            .chain(refills.map(|refill| OwnerChange::RefillOutbox { bucket, refill }));
    let of_system = [
        SystemChange::MarkReplicated { user: UserId(300), bucket },
        SystemChange::UnmarkReplicated { user: UserId(300), bucket },
    ];
    let changes = of_owner.map(|change| Change::Owner { owner: OWNER, change });
    let changes = changes.chain(of_system.map(Change::System));
    changes.map(|change| Command::new(REQUEST, TIME_MS, change)).collect()
}

fn destination() -> Destination {
    Destination { region: "eu-west-1".to_owned(), bucket: "there".to_owned() }
}

fn rule() -> ReplicationRule {
    ReplicationRule {
        id: "rule".to_owned(),
        priority: 300,
        enabled: true,
        filter: RuleFilter { is_first_form: false, prefix: "logs/".to_owned(), tags: pairs() },
        destination: destination(),
        account: Some("ann".to_owned()),
        storage_class: Some("STANDARD".to_owned()),
        owner_translated: true,
        delete_markers: Some(true),
        existing_objects: Some(false),
        replica_modifications: None,
    }
}

fn row() -> OutboxRecord {
    OutboxRecord {
        key: "logs/ключ".to_owned(),
        version: version_id(),
        tags: Some(tags()),
        bytes: 300,
        since_ms: TIME_MS,
    }
}

fn tags() -> ReplicaTags {
    ReplicaTags { clock: 300, tags: pairs() }
}

fn replica() -> Replica {
    let object =
        ReplicaObject { bytes: 300, etag: etag(), checksum: Some(checksum()), headers: headers(), tags: pairs() };
    Replica {
        key: "logs/ключ".to_owned(),
        version: version_id(),
        modified_ms: TIME_MS,
        tags_clock: 300,
        object: Some(object),
    }
}
