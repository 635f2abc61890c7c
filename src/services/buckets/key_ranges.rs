//! Shows operators the key ranges of any user's bucket, and begins the splits and merges that they ask for
//! (docs/internals/key-ranges.md). The leader of the source's group then carries out the move.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use futures::future::join_all;
use futures::{StreamExt, TryStreamExt, stream};
use onggi_cluster::client::ranges::InRange;
use onggi_cluster::id::{BucketId, GroupId, OwnerKey, UserId};
use onggi_cluster::metadata::bucket::{self, Counters};
use onggi_cluster::metadata::bucket_range::map::RangeMapRecord;
use onggi_cluster::metadata::bucket_range::{self, Edge, Goal, NameRange, RangeMove};
use onggi_cluster::metadata::key::BucketSpace;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::view::MetadataView;
use onggi_cluster::{ErrorKind as ClusterErrorKind, MetadataClient, Route};

use crate::access::credential_check::CredentialCheck;
use crate::error::{Error, ErrorKind, Result};
use crate::name::{BucketName, ObjectKey};

/// How long `divided_buckets` waits for the name of a bucket that is not spread, which only the bucket's group has.
const NAME_WAIT_MAX: Duration = Duration::from_secs(2);
/// How many groups are asked at once while some do not answer.
const GROUPS_AT_ONCE: usize = 32;

#[derive(Clone)]
pub struct KeyRangeService {
    client: MetadataClient,
}

/// The ranges of a bucket. A bucket that is not divided has one.
pub struct RangeLayout {
    pub home: BucketSpace,
    /// The ranges that hold any names, in the order of their names.
    pub ranges: Vec<RangeSummary>,
    pub moves: Vec<RangeMove>,
    /// The ranges that are missing from `ranges`, because their groups did not answer.
    pub unavailable: Vec<UnavailableRange>,
}

pub struct UnavailableRange {
    pub id: BucketId,
    /// The names as of the last finished move. The target of a split has none.
    pub names: Option<NameRange>,
    pub group: GroupId,
}

pub struct RangeSummary {
    pub id: BucketId,
    pub names: NameRange,
    pub counters: Counters,
    pub group: GroupId,
    /// The entries that the range has given up in the move in progress.
    pub moved_entries: u64,
}

/// A bucket with several ranges.
pub struct DividedBucket {
    /// `None` if the group that has the name did not answer.
    pub name: Option<String>,
    /// The owner key of each range.
    pub keys: Vec<OwnerKey>,
}

impl RangeSummary {
    /// Returns the number of versions, delete markers and uploads.
    pub fn entries(&self) -> u64 {
        self.counters.versions + self.counters.delete_markers + self.counters.uploads
    }
}

/// The source of a move, the edge at which it gives up names, and its goal.
type Plan = (BucketId, Edge, Goal);

impl RangeLayout {
    fn new(
        home: BucketSpace,
        mut ranges: Vec<RangeSummary>,
        moves: Vec<RangeMove>,
        unavailable: Vec<UnavailableRange>,
    ) -> Self {
        ranges.sort_by(|one, other| one.names.from.cmp(&other.names.from));
        Self { home, ranges, moves, unavailable }
    }

    fn is_moving(&self, range: &RangeSummary) -> bool {
        self.moves.iter().any(|each| each.source == range.id || each.target == range.id)
    }

    fn plan_split_at(&self, name: &str) -> std::result::Result<Plan, Refusal> {
        // No range holds a name that is on its way.
        let range = self.ranges.iter().find(|range| range.names.contains(name));
        let range = range.filter(|range| !self.is_moving(range)).ok_or(Refusal::RangeBusy)?;
        Ok((range.id, Edge::Upper, Goal::Boundary(name.to_owned())))
    }

    fn plan_halving(&self) -> std::result::Result<Plan, Refusal> {
        let largest = self.ranges.iter().max_by_key(|range| range.entries());
        let largest = largest.filter(|range| !self.is_moving(range)).ok_or(Refusal::RangeBusy)?;
        Ok((largest.id, Edge::Upper, Goal::Entries(largest.entries() / 2)))
    }

    /// Moves the smaller of the two ranges, except that the home has to stay.
    fn plan_merge(&self, boundary: &str) -> std::result::Result<Plan, Refusal> {
        // A boundary just after a name ends with a zero byte, which no command line can pass.
        let after_name = format!("{boundary}\0");
        let pair =
            self.ranges.windows(2).find(|pair| pair[1].names.from == boundary || pair[1].names.from == after_name);
        let Some([lower, upper]) = pair else { return Err(Refusal::InvalidMove) };
        if self.is_moving(lower) || self.is_moving(upper) {
            return Err(Refusal::RangeBusy);
        }
        let home = self.home.bucket;
        if upper.id == home || (lower.id != home && lower.entries() < upper.entries()) {
            Ok((lower.id, Edge::Upper, Goal::All))
        } else {
            Ok((upper.id, Edge::Lower, Goal::All))
        }
    }
}

impl KeyRangeService {
    pub(crate) fn new(client: MetadataClient) -> Self {
        Self { client }
    }

    /// Returns the ranges of a bucket. They show the result of every move that is no longer listed.
    pub async fn layout(&self, name: &BucketName) -> Result<RangeLayout> {
        let home = self.home(name).await?;
        match self.complete_layout(home).await {
            Err(error) if error.kind() == ErrorKind::Unavailable => self.available_layout(home).await,
            result => result,
        }
    }

    async fn complete_layout(&self, home: BucketSpace) -> Result<RangeLayout> {
        let moves = self.client.range_map(home).await?.map(|map| map.moves).unwrap_or_default();
        let read = self.client.read_ranges(home, |view, owner, record| bucket::query::counters(view, owner, record.id));
        let all = read.await?.ok_or(Error::Refused(Refusal::NoSuchBucket))?;
        let summaries = all.ranges.into_iter().filter_map(|range| self.summary(range));
        Ok(RangeLayout::new(home, summaries.collect(), moves, Vec::new()))
    }

    /// Reads the ranges whose groups answer, and takes the names of the others from the map.
    async fn available_layout(&self, home: BucketSpace) -> Result<RangeLayout> {
        let map = self.client.range_map(home).await?.unwrap_or_else(|| RangeMapRecord::whole(home.bucket));
        let mut by_group = BTreeMap::<GroupId, Vec<BucketSpace>>::new();
        for range in map.ids().into_iter().map(|id| home.sibling(id)) {
            by_group.entry(self.client.group_of(range.owner)).or_default().push(range);
        }
        let reads: Vec<_> = by_group.values().map(|ranges| self.read_in_group(ranges)).collect();
        let answers: Vec<_> = stream::iter(reads).buffered(GROUPS_AT_ONCE).try_collect().await?;
        let mut summaries = Vec::new();
        let mut unavailable = Vec::new();
        for ((group, ranges), answer) in by_group.into_iter().zip(answers) {
            if let Some(answer) = answer {
                summaries.extend(answer);
                continue;
            }
            for id in ranges.into_iter().map(|range| range.bucket) {
                let names = map.position(id).map(|position| map.names(position));
                unavailable.push(UnavailableRange { id, names, group });
            }
        }
        Ok(RangeLayout::new(home, summaries, map.moves, unavailable))
    }

    /// Returns `None` if the group of these ranges does not answer.
    async fn read_in_group(&self, ranges: &[BucketSpace]) -> Result<Option<Vec<RangeSummary>>> {
        let mut summaries = Vec::new();
        for &BucketSpace { owner, bucket } in ranges {
            let read = move |view: &dyn MetadataView| {
                Ok((bucket::query::bucket_by_id(view, owner, bucket)?, bucket::query::counters(view, owner, bucket)?))
            };
            match self.client.read(Route::Owner(owner), read).await {
                Ok((Some(bucket), found)) => summaries.extend(self.summary(InRange { owner, bucket, found })),
                Ok((None, _)) => {}
                Err(error) if error.kind() == ClusterErrorKind::Unavailable => return Ok(None),
                Err(error) => return Err(error.into()),
            }
        }
        Ok(Some(summaries))
    }

    /// Returns `None` if the range holds no names.
    fn summary(&self, range: InRange<Counters>) -> Option<RangeSummary> {
        let moving = range.bucket.range.as_ref().and_then(|state| state.moving.as_ref());
        Some(RangeSummary {
            id: range.bucket.id,
            names: range.names()?,
            counters: range.found,
            group: self.client.group_of(range.owner),
            moved_entries: moving.map_or(0, |moving| moving.moved_entries),
        })
    }

    /// Begins to move the names from `at` on into a new range. Without `at`, it halves the largest range.
    pub async fn split(&self, check: &CredentialCheck, name: &BucketName, at: Option<&ObjectKey>) -> Result<RangeMove> {
        let layout = self.complete_layout(self.home(name).await?).await?;
        let plan = match at {
            Some(at) => layout.plan_split_at(at.as_str()),
            None => layout.plan_halving(),
        };
        self.begin(check, layout.home, plan.map_err(Error::Refused)?).await
    }

    /// Begins to merge the two ranges that meet at `boundary`.
    pub async fn merge(&self, check: &CredentialCheck, name: &BucketName, boundary: &str) -> Result<RangeMove> {
        let layout = self.complete_layout(self.home(name).await?).await?;
        self.begin(check, layout.home, layout.plan_merge(boundary).map_err(Error::Refused)?).await
    }

    /// Returns all buckets that have several ranges, as far as this node knows them.
    pub async fn divided_buckets(&self) -> Result<Vec<DividedBucket>> {
        let mut maps = self.client.read_own_copy(bucket_range::query::maps).await?;
        maps.retain(|(_, _, map)| map.ids().len() > 1);
        if maps.is_empty() {
            return Ok(Vec::new());
        }
        let spread_names = self.client.read_own_copy(spread_names).await?;
        let mut reads = Vec::new();
        for (user, home, map) in maps {
            let home = BucketSpace::for_user(user, home);
            let keys = map.ids().into_iter().map(|id| user.key_of(id)).collect();
            reads.push(self.with_name(home, spread_names.get(&home.owner).cloned(), keys));
        }
        Ok(join_all(reads).await)
    }

    async fn with_name(&self, home: BucketSpace, mut name: Option<String>, keys: Vec<OwnerKey>) -> DividedBucket {
        if name.is_none()
            && let Ok(Ok(Some(record))) = tokio::time::timeout(NAME_WAIT_MAX, self.client.bucket_record(home)).await
        {
            name = Some(record.name);
        }
        DividedBucket { name, keys }
    }

    async fn home(&self, name: &BucketName) -> Result<BucketSpace> {
        let text = name.as_str().to_owned();
        let named = self.client.read(Route::System, move |view| bucket::query::bucket_name(view, &text)).await?;
        let named = named.filter(|named| !named.pending).ok_or(Error::Refused(Refusal::NoSuchBucket))?;
        if let Some(spread) = named.spread {
            return Ok(BucketSpace::for_user(named.owner, spread));
        }
        match self.client.find_bucket(named.owner, name.as_str()).await {
            Ok(Some((owner, record))) => Ok(BucketSpace::new(owner, record.id)),
            Ok(None) => Err(Error::Refused(Refusal::NoSuchBucket)),
            Err(error) => self.home_by_other_ranges(named.owner, name).await?.ok_or_else(|| error.into()),
        }
    }

    /// Finds a divided bucket that is not spread while its home, which has the id for its name, does not answer.
    async fn home_by_other_ranges(&self, user: UserId, name: &BucketName) -> Result<Option<BucketSpace>> {
        let mut failed_groups = vec![self.client.group_of(user.owner_key())];
        let maps = self.client.read(Route::System, bucket_range::query::maps).await?;
        for (_, home, map) in maps.into_iter().filter(|(owner, home, _)| *owner == user && !home.is_spread()) {
            for range in map.ids().into_iter().map(|id| BucketSpace::for_user(user, id)) {
                let group = self.client.group_of(range.owner);
                if failed_groups.contains(&group) {
                    continue;
                }
                match self.client.bucket_record(range).await {
                    Ok(Some(record)) if record.name == name.as_str() => return Ok(Some(range.sibling(home))),
                    Ok(Some(_)) => break,
                    Ok(None) => {}
                    Err(_) => failed_groups.push(group),
                }
            }
        }
        Ok(None)
    }

    async fn begin(&self, check: &CredentialCheck, home: BucketSpace, (source, edge, goal): Plan) -> Result<RangeMove> {
        check.repeat_if_stale().await?;
        self.client.begin_move(home.sibling(source), edge, goal).await?.map_err(Error::Refused)
    }
}

/// Returns the names of all spread buckets by their keys.
fn spread_names(view: &dyn MetadataView) -> onggi_cluster::Result<HashMap<OwnerKey, String>> {
    let names = bucket::query::bucket_names(view, None, usize::MAX)?.into_iter();
    Ok(names.filter(|(_, named)| named.spread.is_some()).map(|(name, named)| (named.key(), name)).collect())
}
