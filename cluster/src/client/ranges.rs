//! Reads in a bucket that may be divided into key ranges (docs/internals/key-ranges.md): finds the range that holds a
//! name. The submodules read all ranges, route commits, join listings, and drive moves and messages.
//!
//! Invariant: a map only says where to ask. A query runs in the same state in which its range holds the name.

mod all;
mod commit;
mod courier;
mod detour;
mod each;
mod given_up;
mod items;
mod leftovers;
mod listing;
mod lost_homes;
mod map_cache;
mod moves;
mod pace;
mod quota;
pub(crate) mod reconciliation;
mod removal;
mod routes;
mod settings;
mod shared_runs;

use std::sync::Arc;

use futures::future::BoxFuture;

use crate::client::prefetch::{BucketSelector, Prefetch};
use crate::client::proposer::Attempts;
use crate::client::reader::{self, Answer};
use crate::client::{MetadataClient, Route};
use crate::error::{Error, ErrorKind, Result};
use crate::id::OwnerKey;
use crate::metadata::bucket::{self, BucketRecord};
use crate::metadata::bucket_range::map::RangeMapRecord;
use crate::metadata::bucket_range::{BucketRange, NameRange, RangeChange, query};
use crate::metadata::command::Change;
use crate::metadata::key::BucketSpace;
use crate::metadata::outcome::Outcome;
use crate::metadata::owner_change::OwnerChange;
use crate::metadata::view::MetadataView;

pub use all::AllRanges;
pub(crate) use courier::Interest;
pub(super) use courier::SharedDeliveries;
pub(super) use map_cache::MapCache;
pub(super) use quota::QuotaReadings;

use map_cache::KnownMap;
use routes::{Bounds, RangeRoute};

/// The most ranges that are read or written at once for one request.
const RANGES_AT_ONCE: usize = 16;
/// How many new maps a request follows before it begins to pause.
const NEW_MAPS_MAX: u32 = 3;

/// Names a bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BucketRef {
    /// The bucket, or any range that it has or had.
    Id(BucketSpace),
    /// The bucket's name, and the key under which it was created.
    Name { owner: OwnerKey, name: String },
}

impl BucketRef {
    fn owner(&self) -> OwnerKey {
        match self {
            Self::Id(BucketSpace { owner, .. }) | Self::Name { owner, .. } => *owner,
        }
    }
}

impl From<BucketSpace> for BucketRef {
    fn from(space: BucketSpace) -> Self {
        Self::Id(space)
    }
}

/// The result of a query in one range, or in a bucket that is not divided. Commands about what was found go to `owner`
/// and `bucket.id`.
#[derive(Clone, Debug)]
pub struct InRange<T> {
    pub owner: OwnerKey,
    pub bucket: BucketRecord,
    pub found: T,
}

impl<T> InRange<T> {
    pub fn space(&self) -> BucketSpace {
        BucketSpace::new(self.owner, self.bucket.id)
    }

    pub fn home(&self) -> BucketSpace {
        self.space().sibling(self.bucket.home_id())
    }

    /// Returns the names that the range held, or `None` if it held none.
    pub fn names(&self) -> Option<NameRange> {
        self.bucket.range.as_ref().map_or(Some(NameRange::ALL), |range| range.names.clone())
    }
}

type RangeQuery = Box<dyn Fn(&dyn MetadataView, OwnerKey, BucketRecord) -> Result<Answer> + Send + Sync>;

/// A query for the range that holds a name.
struct NameRead {
    bucket: BucketRef,
    name: String,
    query: RangeQuery,
}

enum Probe {
    Found(Answer),
    OtherRange { home: BucketSpace },
    NoSuchBucket,
}

/// The range that a lookup asks.
#[derive(Clone, Copy)]
enum Addressee {
    /// The bucket as the caller has named it.
    AsNamed,
    /// The home that a range has named.
    Home(BucketSpace),
    /// A range of the map with this home.
    Routed { home: BucketSpace, route: RangeRoute },
}

impl Addressee {
    fn range(self) -> Option<BucketSpace> {
        match self {
            Self::AsNamed => None,
            Self::Home(home) => Some(home),
            Self::Routed { home, route } => Some(home.sibling(route.range)),
        }
    }
}

struct Reply {
    probe: Probe,
    /// The bounds of the range, if the lookup has come by a route that they correct or confirm.
    bounds: Option<Bounds>,
}

impl From<Probe> for Reply {
    fn from(probe: Probe) -> Self {
        Self { probe, bounds: None }
    }
}

impl NameRead {
    fn prefetch(&self, addressee: Addressee) -> Prefetch {
        let (owner, bucket) = match (addressee.range(), &self.bucket) {
            (None, BucketRef::Name { owner, name }) => (*owner, BucketSelector::Name(name.clone())),
            (Some(space), _) | (None, &BucketRef::Id(space)) => (space.owner, BucketSelector::Id(space.bucket)),
        };
        Prefetch { owner, bucket, name: self.name.clone() }
    }

    /// Runs the query if the addressee holds the name.
    fn probe(&self, view: &dyn MetadataView, addressee: Addressee) -> Result<Reply> {
        let (owner, record) = match (addressee.range(), &self.bucket) {
            (None, BucketRef::Name { owner, name }) => (*owner, bucket::query::bucket(view, *owner, name)?),
            (Some(space), _) | (None, &BucketRef::Id(space)) => {
                let record = bucket::query::bucket_by_id(view, space.owner, space.bucket)?;
                if record.is_none()
                    && let Some(home) = query::home_or_own_id(view, space)?
                {
                    return Ok(Probe::OtherRange { home: space.sibling(home) }.into());
                }
                (space.owner, record)
            }
        };
        let Some(record) = record else { return Ok(Probe::NoSuchBucket.into()) };
        let holds = query::holds(view, owner, &record, &self.name)?;
        let mut bounds = None;
        if let Addressee::Routed { home, route } = addressee {
            // A restore may have given the ids in a cached map to other buckets.
            let has_other_name = matches!(&self.bucket, BucketRef::Name { name, .. } if *name != record.name);
            if home.bucket != record.home_id() || has_other_name {
                return Ok(Probe::NoSuchBucket.into());
            }
            let is_route_outdated = |range: &&BucketRange| !holds || route.epoch != Some(range.bounds_epoch);
            bounds = record.range.as_deref().filter(is_route_outdated).map(Bounds::from);
        }
        let probe = if holds {
            Probe::Found((self.query)(view, owner, record)?)
        } else {
            Probe::OtherRange { home: BucketSpace::new(owner, record.id).sibling(record.home_id()) }
        };
        Ok(Reply { probe, bounds })
    }
}

impl MetadataClient {
    /// Runs `query` in the range that holds the object name, and waits while the name is on its way or being renamed.
    /// The query gets the key and the record of that range. Returns `None` if there is no such bucket.
    pub async fn read_name<T, Q>(&self, bucket: BucketRef, name: String, query: Q) -> Result<Option<Box<InRange<T>>>>
    where
        T: Send + 'static,
        Q: Fn(&dyn MetadataView, OwnerKey, &BucketRecord) -> Result<T> + Send + Sync + 'static,
    {
        let query: RangeQuery = Box::new(move |view, owner, bucket| {
            let found = query(view, owner, &bucket)?;
            Ok(Box::new(InRange { owner, bucket, found }))
        });
        let answer = self.find_range(Arc::new(NameRead { bucket, name, query })).await?;
        Ok(answer.map(reader::downcast))
    }

    #[inline(never)]
    fn find_range(&self, read: Arc<NameRead>) -> BoxFuture<'_, Result<Option<Answer>>> {
        Box::pin(async move {
            let known = self.inner.range_maps.find(&read.bucket);
            let mut home = None;
            if known.is_none() {
                match self.probe(&read, Addressee::AsNamed).await.map(|reply| reply.probe) {
                    Ok(Probe::Found(answer)) => return Ok(Some(answer)),
                    Ok(Probe::NoSuchBucket) => return Ok(None),
                    Ok(Probe::OtherRange { home: named }) => home = Some(named),
                    Err(error) => return self.detour(&read, read.bucket.owner(), error).await.map(Some),
                }
            }
            let found = Box::pin(self.search_ranges(&read, known, home)).await;
            if matches!(found, Ok(None)) {
                self.inner.range_maps.forget(&read.bucket);
            }
            found
        })
    }

    /// Asks the ranges of a divided bucket until one holds the name. Either its map or its home is known.
    async fn search_ranges(
        &self,
        read: &Arc<NameRead>,
        mut known: Option<Arc<KnownMap>>,
        mut home: Option<BucketSpace>,
    ) -> Result<Option<Answer>> {
        let mut attempts = Attempts::new();
        let mut map_reads = 0;
        loop {
            if let Some(known) = &known {
                if let Some(answer) = self.follow_routes(read, known).await? {
                    return Ok(Some(answer));
                }
                home = home.or(Some(known.home));
            }
            let current = match home {
                Some(home) => self.load_map(home, &read.bucket).await?,
                None => None,
            };
            let version = |known: &Arc<KnownMap>| (known.home, known.map.epoch);
            let is_new = current.is_some() && current.as_ref().map(version) != known.as_ref().map(version);
            known = current;
            let is_home_lost = known.as_ref().is_some_and(|known| !self.inner.proposer.reaches_owner(known.home.owner));
            if !is_new && !is_home_lost {
                // The name is on its way, or the bucket is gone. A bucket's name may belong to a new bucket by now.
                let addressee = match (&read.bucket, home) {
                    (BucketRef::Id(_), Some(home)) => Addressee::Home(home),
                    _ => Addressee::AsNamed,
                };
                match self.probe(read, addressee).await?.probe {
                    Probe::Found(answer) => return Ok(Some(answer)),
                    Probe::NoSuchBucket => return Ok(None),
                    Probe::OtherRange { home: named } => home = Some(named),
                }
            }
            map_reads += 1;
            if (!is_new || map_reads > NEW_MAPS_MAX) && !attempts.next(true).await {
                return Err(busy_error());
            }
        }
    }

    /// Asks the range to which the name's route leads, and then the heirs that the ranges name.
    async fn follow_routes(&self, read: &Arc<NameRead>, known: &KnownMap) -> Result<Option<Answer>> {
        let home = known.home;
        let mut asked = Vec::new();
        while let Some(route) = known.next_route(&read.name, &asked) {
            let reply = match self.probe(read, Addressee::Routed { home, route }).await {
                Ok(reply) => reply,
                Err(error) => return self.detour(read, home.sibling(route.range).owner, error).await.map(Some),
            };
            if let Some(bounds) = &reply.bounds {
                known.learn(route.range, bounds);
                if known.is_outgrown() {
                    self.inner.range_maps.forget(&read.bucket);
                }
            }
            if let Probe::Found(answer) = reply.probe {
                return Ok(Some(answer));
            }
            asked.push(route.range);
        }
        Ok(None)
    }

    async fn probe(&self, read: &Arc<NameRead>, addressee: Addressee) -> Result<Reply> {
        let owner = addressee.range().map_or(read.bucket.owner(), |range| range.owner);
        let prefetch = || read.prefetch(addressee);
        let read = read.clone();
        let query = reader::boxed(move |view| read.probe(view, addressee));
        reader::unboxed(self.inner.reader.read_with_prefetch(Route::Owner(owner), query, Some(&prefetch)).await)
    }

    async fn load_map(&self, home: BucketSpace, bucket: &BucketRef) -> Result<Option<Arc<KnownMap>>> {
        let Some(map) = self.range_map(home).await? else {
            self.inner.range_maps.forget(bucket);
            return Ok(None);
        };
        Ok(Some(self.inner.range_maps.insert(home, bucket, map)))
    }

    /// Returns the current map of a bucket, or `None` if it was never divided.
    pub async fn range_map(&self, home: BucketSpace) -> Result<Option<RangeMapRecord>> {
        self.read(Route::System, move |view| query::map(view, home.user(), home.bucket)).await
    }

    /// Returns the record of a bucket or of one of its ranges.
    pub async fn bucket_record(&self, space: BucketSpace) -> Result<Option<BucketRecord>> {
        self.read(Route::Owner(space.owner), move |view| bucket::query::bucket_by_id(view, space.owner, space.bucket))
            .await
    }

    pub(crate) fn commit_range(&self, owner: OwnerKey, change: RangeChange) -> BoxFuture<'_, Result<Outcome>> {
        Box::pin(self.commit_unrouted(Change::Owner { owner, change: OwnerChange::ChangeRange(change) }))
    }
}

fn busy_error() -> Error {
    Error::new(ErrorKind::Unavailable, "the name is being moved to another key range or renamed, or its bucket deleted")
}

fn unexpected(outcome: &Outcome) -> Error {
    Error::new(ErrorKind::Internal, format!("unexpected outcome in a key range: {outcome:?}"))
}
