//! Stores the marks that other regions leave in buckets here, and reads the marks that this region has left there
//! (docs/internals/regions.md). `sender::marker` decides when a mark is left, and what follows from an unexpected one.

use onggi_cluster::client::{MetadataClient, Route};
use onggi_cluster::{Error, ErrorKind, Result};
use onggi_metadata::bucket::Versioning;
use onggi_metadata::command::Change;
use onggi_metadata::key::BucketSpace;
use onggi_metadata::object::{self, command::VersionSelector};
use onggi_metadata::outcome::Outcome;
use onggi_metadata::owner_change::OwnerChange;
use onggi_metadata::replication::marks::{Mark, MarkChange, MarkSource};
use onggi_metadata::replication::{self, AbsentVersionRecord, Destination};
use onggi_metadata::view::{MetadataView, record};
use onggi_metadata::{account, membership};
use onggi_types::format::{Level, Record};

use crate::comparison::NamedVersion;
use crate::fault::RegionFault;
use crate::link::{RegionCall, RegionLink, RegionMethod};
use crate::message::marks::{BucketPair, LeaveMark, MarkLeft, MarksRead, ReadMarks, ReverseMarks, TargetMarks};
use crate::ranges::check_versions;

/// Maximum number of pairs in one `ReadMarks`.
pub const PAIRS_MAX: usize = 256;

/// Maximum number of versions that one mark covers. With the longest keys, they fill half of a call.
pub const DELIVERED_MAX: usize = 2_048;

/// Returns whether the other region has answered that it runs an older release.
pub fn is_unsupported(error: &Error) -> bool {
    RegionFault::UnknownMethod.is_cause_of(error)
}

/// Fails as an older release does, until all nodes of this cluster have reached the level.
pub async fn require_level(metadata: &MetadataClient, level: Level) -> Result<()> {
    if metadata.level() >= level {
        return Ok(());
    }
    // A node that has just started does not know the level yet. The caller must not take that for a rollback.
    if metadata.read(Route::System, membership::query::levels).await?.cluster >= level {
        return Err(Error::new(ErrorKind::Unavailable, "the machine is starting"));
    }
    Err(RegionFault::UnknownMethod.into_error("until all of its machines are upgraded, this cluster has no such call"))
}

/// Reads the marks of bucket pairs in another region. Returns one entry for each pair, in order, which is `None` if the
/// target does not exist.
pub async fn read_marks(
    link: &dyn RegionLink,
    region: &str,
    pairs: Vec<BucketPair>,
) -> Result<Vec<Option<TargetMarks>>> {
    let count = pairs.len();
    let call = RegionCall { method: RegionMethod::ReadMarks, head: ReadMarks { pairs }.to_bytes(), body: None };
    let answer = MarksRead::from_bytes(&link.call(region, call).await?)?;
    if answer.marks.len() != count {
        return Err(Error::new(ErrorKind::Unavailable, "the region's answer lacks a bucket"));
    }
    Ok(answer.marks)
}

/// Changes the marks at the home of a bucket. A repair that this begins is passed on to the other key ranges.
pub async fn commit_marks(metadata: &MetadataClient, home: BucketSpace, change: MarkChange) -> Result<()> {
    let may_repair =
        matches!(change, MarkChange::AdoptMark { .. } | MarkChange::ReceiveMark { lost_since: Some(_), .. });
    let change = OwnerChange::ChangeMarks { bucket: home.bucket, change };
    if let Outcome::Refused(refusal) = metadata.commit(Change::Owner { owner: home.owner, change }).await? {
        return Err(Error::new(ErrorKind::Conflict, format!("cannot record a mark: {refusal}")));
    }
    if may_repair && let Err(error) = metadata.share_settings(home).await {
        tracing::debug!(%error, "the leader of the bucket's home passes the repair on to the other key ranges");
    }
    Ok(())
}

/// Serves the calls with which other regions read and leave marks. Cheap to clone.
#[derive(Clone)]
pub struct MarkReceiver {
    pub metadata: MetadataClient,
}

impl MarkReceiver {
    pub async fn read(&self, region: &str, read: ReadMarks) -> Result<MarksRead> {
        self.check_request(read.pairs.len(), PAIRS_MAX).await?;
        let mut marks = Vec::new();
        for pair in &read.pairs {
            marks.push(self.read_pair(region, pair).await?);
        }
        Ok(MarksRead { marks })
    }

    async fn read_pair(&self, region: &str, pair: &BucketPair) -> Result<Option<TargetMarks>> {
        let Some(space) = self.find_target(pair).await? else {
            return Ok(None);
        };
        let source = mark_source(region, pair);
        let read = move |view: &dyn MetadataView| {
            let marks = replication::query::marks(view, space)?;
            let rules = replication::query::replication(view, space.owner, space.bucket)?.unwrap_or_default();
            let has_rule_back = rules.destinations.iter().any(|known| known.destination == source.name);
            let sent = marks.sent_to(&source.name);
            let reverse = has_rule_back.then(|| ReverseMarks {
                numbers: (space.bucket.user(space.owner), space.bucket),
                confirmed: sent.confirmed.sequence,
                pending: sent.pending.map(|mark| mark.sequence),
                has_lost_versions: sent.lost_since.is_some(),
            });
            Ok(Some(TargetMarks { received: marks.received_from(&source), reverse }))
        };
        self.metadata.read(Route::Owner(space.owner), read).await
    }

    /// Stores a mark, and reports which of the delivered versions have arrived. The versions are looked up after the
    /// mark is stored, so a rollback either removes the mark or keeps them.
    pub async fn leave(&self, region: &str, leave: LeaveMark) -> Result<MarkLeft> {
        let LeaveMark { pair, expected, mark, lost_since, delivered } = leave;
        self.check_request(delivered.len(), DELIVERED_MAX).await?;
        let Some(space) = self.find_target(&pair).await? else {
            let problem = format!("user {} has no versioned bucket {} here", pair.target.owner, pair.target.bucket);
            return Err(Error::new(ErrorKind::NotFound, problem));
        };
        let source = mark_source(region, &pair);
        let before = self.received(space, &source).await?;
        let mut after = before;
        if before.sequence == expected && mark.sequence != expected {
            let change = MarkChange::ReceiveMark { source: source.clone(), expected, mark, lost_since };
            commit_marks(&self.metadata, space, change).await?;
            after = self.received(space, &source).await?;
        }
        let arrived = check_versions(&self.metadata, space, delivered, has_arrived).await?;
        Ok(MarkLeft { before, after, arrived })
    }

    async fn received(&self, space: BucketSpace, source: &MarkSource) -> Result<Mark> {
        let marks = self.metadata.read(Route::Owner(space.owner), move |view| replication::query::marks(view, space));
        Ok(marks.await?.received_from(source))
    }

    async fn check_request(&self, count: usize, count_max: usize) -> Result<()> {
        if count > count_max {
            return Err(Error::new(ErrorKind::Conflict, "the request asks for more than fits into one answer"));
        }
        require_level(&self.metadata, OwnerChange::MARKS_LEVEL).await
    }

    /// Finds the home of the target of a pair. A bucket keeps its marks while its owner is disabled or its versioning is
    /// suspended.
    async fn find_target(&self, pair: &BucketPair) -> Result<Option<BucketSpace>> {
        let name = pair.target.owner.clone();
        let user = self.metadata.read(Route::System, move |view| account::query::user_by_name(view, &name)).await?;
        let Some(user) = user else {
            return Ok(None);
        };
        let found = self.metadata.find_bucket(user.id, &pair.target.bucket).await?;
        let found =
            found.filter(|(_, bucket)| matches!(bucket.versioning, Versioning::Enabled | Versioning::Suspended));
        Ok(found.map(|(owner, bucket)| BucketSpace::new(owner, bucket.id)))
    }
}

fn mark_source(region: &str, pair: &BucketPair) -> MarkSource {
    let name = Destination { region: region.to_owned(), bucket: pair.source.clone() };
    let (user, bucket) = pair.numbers;
    MarkSource { name, user, bucket }
}

/// Returns whether a version has arrived with tags that are not older. A version that was deleted after it arrived
/// counts, and so do tags that wait for their version.
fn has_arrived(
    view: &dyn MetadataView,
    space: BucketSpace,
    (key, version): &NamedVersion,
    tags_clock: u64,
) -> Result<bool> {
    match object::query::version(view, space.owner, space.bucket, key, VersionSelector::Id(*version))? {
        Some((found, _)) => Ok(found.replication.tags_clock >= tags_clock),
        None => Ok(record::<AbsentVersionRecord>(view, &space.absent_version(*version))?.is_some()),
    }
}
