//! Records and commands of replication: which versions the destinations should have, and which they lack
//! (docs/internals/regions.md).

pub(crate) mod apply;
pub mod marks;
pub mod mirror;
pub mod query;
pub mod source;

use onggi_types::error::{Error, Result};
use onggi_types::format::{Decoder, Encoder};

use crate::field::{Field, Record};
use crate::id::{BucketId, UploadId, VersionId};
use crate::named_key::SealedKey;
use crate::object::command::NewContent;
use crate::object::{Checksum, ETag, ObjectHeaders, Pairs};
use crate::replication::marks::ClockRange;
use crate::upload::PartReference;

// Replication: rules, the outbox, and versions from other regions.

/// The rules of a bucket. The record stays when all rules are removed, so that the number of a destination is never
/// reused.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ReplicationRecord {
    /// The role, as the client sent it.
    pub role: String,
    pub rules: Vec<ReplicationRule>,
    /// One entry for each rule, and for each former rule that has something left to send.
    pub destinations: Vec<RuleDestination>,
    pub last_destination: u32,
}

/// In the encoding, the rule IDs of the destinations follow all other fields.
impl Record for ReplicationRecord {
    const NAME: &'static str = "replication record";
    const VERSION: u8 = 2;
    const OLDEST: u8 = 2;

    fn encode_fields(&self, encoder: &mut Encoder) {
        let Self { role, rules, destinations, last_destination } = self;
        role.write(encoder);
        rules.write(encoder);
        let numbered = destinations.iter().map(|known| (known.id, known.destination.clone()));
        numbered.collect::<Vec<_>>().write(encoder);
        last_destination.write(encoder);
        destinations.iter().map(|known| known.rule.clone()).collect::<Vec<_>>().write(encoder);
    }

    fn decode_fields(_version: u8, decoder: &mut Decoder<'_>) -> Result<Self> {
        let role = Field::read(decoder)?;
        let rules = Field::read(decoder)?;
        let numbered: Vec<(DestinationId, Destination)> = Field::read(decoder)?;
        let last_destination = Field::read(decoder)?;
        let rule_ids: Vec<String> = Field::read(decoder)?;
        if rule_ids.len() != numbered.len() {
            return Err(Error::corrupt("a destination is of no rule"));
        }
        let named = |((id, destination), rule)| RuleDestination { id, rule, destination };
        let destinations = numbered.into_iter().zip(rule_ids).map(named).collect();
        Ok(Self { role, rules, destinations, last_destination })
    }
}

/// The destination of one rule. It has rows of its own, so that each rule shows how far it is behind.
#[derive(Clone, Debug, PartialEq)]
pub struct RuleDestination {
    pub id: DestinationId,
    /// The ID of the rule. If that rule was removed, other rules still name the destination, and only the remaining
    /// rows are sent.
    pub rule: String,
    pub destination: Destination,
}

/// The number of a destination within its bucket, never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Field)]
pub struct DestinationId(pub u32);

/// A bucket that should have copies.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Field)]
pub struct Destination {
    /// The name of the region; empty for this cluster. It may also name a remote (`Destination::remote`).
    pub region: String,
    pub bucket: String,
}

/// A rule as in Amazon S3. `None`: the element was not given, which means "no".
#[derive(Clone, Debug, PartialEq, Field)]
pub struct ReplicationRule {
    pub id: String,
    /// If two matching rules have the same destination, the one with the greater priority decides.
    pub priority: u32,
    pub enabled: bool,
    pub filter: RuleFilter,
    pub destination: Destination,
    /// The account that owns the destination, if the client named it.
    pub account: Option<String>,
    pub storage_class: Option<String>,
    /// The client asked that copies belong to the owner of the destination, which is always the case.
    pub owner_translated: bool,
    pub delete_markers: Option<bool>,
    pub existing_objects: Option<bool>,
    pub replica_modifications: Option<bool>,
}

#[derive(Clone, Debug, PartialEq, Field)]
pub struct RuleFilter {
    /// Whether the rule was written in the legacy form without `Filter`, which always includes delete markers.
    pub is_first_form: bool,
    pub prefix: String,
    /// All of these tags must match.
    pub tags: Pairs,
}

/// The replication state of a version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Field)]
pub struct Replication {
    pub state: ReplicationState,
    /// Clock of the latest change of the tags. The later change wins in all regions. 0: the tags are as they were
    /// written.
    pub tags_clock: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Field)]
pub enum ReplicationState {
    /// No rule asks for the version, or those that did are gone, and no destination has it.
    #[default]
    #[tag(0)]
    None,
    /// Rules send the version to destinations, or did so.
    #[tag(1)]
    Sent {
        /// Rows of the outbox that name the version.
        rows: u32,
        /// Rows that were given up, until an operator has them tried again.
        dead_letters: u32,
        /// A destination has the version.
        has_arrived: bool,
    },
    /// The version is a replica of one that was written elsewhere.
    #[tag(2)]
    Replica { arrived_ms: u64 },
}

/// A row of the outbox: the destination lacks the version, or its latest state.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("outbox record")]
pub struct OutboxRecord {
    pub key: String,
    pub version: VersionId,
    /// If set, only these tags are sent. Because the version is not sent with them, they do not restore it where it was
    /// deleted, nor wait for it here.
    pub tags: Option<ReplicaTags>,
    pub bytes: u64,
    /// When the version was written, or its tags changed.
    pub since_ms: u64,
}

/// A row that was given up.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("dead letter record")]
pub struct DeadLetterRecord {
    pub row: OutboxRecord,
    pub reason: String,
    pub given_up_ms: u64,
}

/// Counts of what one destination lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Field, Record)]
#[record("outbox counts", version = 2)]
pub struct OutboxCounts {
    pub rows: u64,
    pub bytes: u64,
    pub dead_letters: u64,
    /// Why the destination currently accepts nothing. Empty if it accepts versions.
    pub refusal: String,
    /// The peak number of rows since the outbox was last empty, used to show progress.
    pub rows_max: u64,
}

impl OutboxCounts {
    /// Adds the counts of another key range of the bucket.
    pub fn include(&mut self, other: Self) {
        self.rows += other.rows;
        self.bytes += other.bytes;
        self.dead_letters += other.dead_letters;
        self.rows_max += other.rows_max;
        if self.refusal.is_empty() {
            self.refusal = other.refusal;
        }
    }
}

/// The replication state of a version that does not exist here.
#[derive(Clone, Debug, PartialEq, Eq, Record)]
#[record("absent version record")]
pub struct AbsentVersionRecord {
    pub since_ms: u64,
    /// The reason why the version is absent.
    pub why: Absence,
    /// The version's name, with which the record moves between key ranges.
    #[since(level = 4)]
    pub key: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub enum Absence {
    /// The version was permanently deleted soon after it arrived, and must not come back.
    #[tag(0)]
    Removed,
    /// The version is on its way from one region, and these tags arrived first from another.
    #[tag(1)]
    TagsFirst(ReplicaTags),
}

/// The progress of adding versions from before the rules to the outbox, in the order of their keys.
#[derive(Clone, Debug, PartialEq, Record)]
#[record("resync record")]
pub struct ResyncRecord {
    pub begun_ms: u64,
    /// Whether replicas are included, because the destination may be their source and may have lost them.
    pub with_replicas: bool,
    /// Where to continue: after this version of this key.
    pub after: Option<(String, Option<VersionId>)>,
    pub versions: u64,
    /// Set for the repair after a rollback, which sends only these versions.
    #[since(level = 4)]
    pub repair: Option<ClockRange>,
}

/// Changed tags of a version.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Field)]
pub struct ReplicaTags {
    /// Clock of the group that made the change. Of two changes, the later one wins in all regions.
    pub clock: u64,
    pub tags: Pairs,
}

/// A version as it was written elsewhere, without the location of its bytes.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("replica")]
pub struct Replica {
    pub key: String,
    pub version: VersionId,
    pub modified_ms: u64,
    pub tags_clock: u64,
    /// `None` for a delete marker.
    pub object: Option<ReplicaObject>,
}

#[derive(Clone, Debug, PartialEq, Field)]
pub struct ReplicaObject {
    pub bytes: u64,
    pub etag: ETag,
    pub checksum: Option<Checksum>,
    pub headers: ObjectHeaders,
    pub tags: Pairs,
}

// Changes of replication: the rules of a bucket, versions from elsewhere, and rows that the sender has settled.

/// Replaces the replication rules, or removes them if `rules` is empty. Only mirrors need no versioning. If a rule
/// newly asks for existing versions, this command begins the refill of its destination.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct SetReplication {
    pub bucket: BucketId,
    pub role: String,
    pub rules: Vec<ReplicationRule>,
}

/// Inserts a version that was written elsewhere. If its id exists here, at most its tags change.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct PutReplica {
    pub bucket: BucketId,
    pub replica: Replica,
    pub content: ReplicaContent,
    pub quota_bytes: Option<u64>,
}

/// Takes over tags that were changed elsewhere. If the version has not arrived yet, they are kept for it.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct SetReplicaTags {
    pub bucket: BucketId,
    pub key: String,
    pub version: VersionId,
    pub tags: ReplicaTags,
}

/// Where the bytes of a replica come from.
#[derive(Clone, Debug, PartialEq, Field)]
pub enum ReplicaContent {
    /// For a delete marker, and for a version that exists here.
    #[tag(0, level = 1)]
    None,
    #[tag(1, level = 1)]
    New(NewContent),
    /// The same version in another bucket of the owner: its bytes get one more reference.
    #[tag(2, level = 1)]
    SameAs { bucket: BucketId },
    /// The bytes came in pieces, as an upload of the same key.
    #[tag(3, level = 1)]
    Upload { upload: UploadId, parts: Vec<PartReference> },
    /// Like `New`, under a named key.
    #[tag(4, level = 2)]
    Sealed { content: NewContent, sealed_key: SealedKey },
}

#[derive(Clone, Debug, PartialEq, Field)]
pub struct SettleOutbox {
    pub bucket: BucketId,
    pub settled: Vec<Settled>,
    /// Why a destination currently accepts nothing. An empty text means that it accepts versions again.
    pub refusal: Option<(DestinationId, String)>,
}

/// The result for one row.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct Settled {
    pub destination: DestinationId,
    pub clock: u64,
    pub result: Settlement,
}

#[derive(Clone, Debug, PartialEq, Field)]
pub enum Settlement {
    #[tag(0)]
    Delivered,
    /// The row cannot be delivered, because the destination or the version is gone.
    #[tag(1)]
    Dropped,
    /// The row becomes a dead letter, and is not tried again until an operator asks for it.
    #[tag(2)]
    GivenUp { reason: String },
}

/// Adds existing versions to the outbox, in contrast to new versions, which are added when they are written.
#[derive(Clone, Debug, PartialEq, Field)]
pub enum RefillOutbox {
    /// Begins a refill with all versions that the rules ask for, whether the destination has them or not. Replicas are
    /// included only if `with_replicas` is set.
    #[tag(1)]
    Begin { destination: DestinationId, with_replicas: bool },
    /// Continues with the next `versions`.
    #[tag(2)]
    Step { destination: DestinationId, versions: u32 },
    /// Tries up to `rows` dead letters again.
    #[tag(3)]
    Replay { destination: DestinationId, rows: u32 },
}

#[cfg(test)]
pub(crate) mod replication_test;
