//! Runs a query in all ranges of a bucket. Where names were on their way, it reads the ranges on both sides again.
//!
//! Invariant: every answer is from a read that began after the call, and no range has older settings than those that the
//! home has confirmed in its answer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};

use crate::client::ranges::{InRange, Probe, RANGES_AT_ONCE, RangeQuery};
use crate::client::reader::{self, Answer};
use crate::client::{MetadataClient, Route};
use crate::error::Result;
use crate::id::{BucketId, OwnerKey};
use crate::metadata::bucket::{self, BucketRecord};
use crate::metadata::bucket_range::{NameRange, query};
use crate::metadata::key::BucketSpace;
use crate::metadata::view::MetadataView;

/// How often, and with which pause, a range is read at most.
const READS_MAX: u32 = 8;
const READ_PAUSE: Duration = Duration::from_millis(15);

/// The results of a query in all ranges of a bucket.
#[derive(Clone, Debug)]
pub struct AllRanges<T> {
    /// The home comes first.
    pub ranges: Vec<InRange<T>>,
    /// Whether the ranges held each name exactly once. If not, a few names were missed, or seen twice, as they moved.
    pub is_whole: bool,
}

type Answers = BTreeMap<BucketId, InRange<Answer>>;

impl MetadataClient {
    /// Runs `query` in every range of a bucket, given the bucket or any of its ranges. The ranges are not read at one
    /// instant. Returns `None` if there is no such bucket.
    pub async fn read_ranges<T, Q>(&self, bucket: BucketSpace, query: Q) -> Result<Option<AllRanges<T>>>
    where
        T: Send + 'static,
        Q: Fn(&dyn MetadataView, OwnerKey, &BucketRecord) -> Result<T> + Send + Sync + 'static,
    {
        let query: RangeQuery = Box::new(move |view, owner, bucket| {
            let found: Answer = Box::new(query(view, owner, &bucket)?);
            Ok(Box::new(InRange { owner, bucket, found }))
        });
        let Some(AllRanges { ranges, is_whole }) = self.read_all_ranges(bucket, Arc::new(query)).await? else {
            return Ok(None);
        };
        let typed = |InRange { owner, bucket, found }| InRange { owner, bucket, found: *reader::downcast(found) };
        Ok(Some(AllRanges { ranges: ranges.into_iter().map(typed).collect(), is_whole }))
    }

    #[inline(never)]
    fn read_all_ranges(
        &self,
        bucket: BucketSpace,
        query: Arc<RangeQuery>,
    ) -> BoxFuture<'_, Result<Option<AllRanges<Answer>>>> {
        Box::pin(async move {
            let mut home = bucket;
            let mut reads = 0;
            let mut kept = Answers::new();
            loop {
                let first = match self.read_range(home, query.clone(), true).await? {
                    Probe::Found(answer) => *reader::downcast::<InRange<Answer>>(answer),
                    Probe::NoSuchBucket => return Ok(None),
                    Probe::OtherRange { home: named } => {
                        home = named;
                        continue;
                    }
                };
                let confirmed = first.bucket.range.as_ref().map_or(0, |range| range.confirmed_version);
                kept.retain(|_, other| {
                    other.bucket.range.as_ref().is_some_and(|range| range.shared.version >= confirmed)
                });
                let mut ranges = vec![first];
                if ranges[0].names() != Some(NameRange::ALL) {
                    let ids = self.range_map(home).await?.map(|map| map.ids()).unwrap_or_default();
                    ranges.extend(self.read_other_ranges(home, ids, kept, &query).await?);
                }
                let names: Vec<NameRange> = ranges.iter().filter_map(InRange::names).collect();
                let is_whole = NameRange::cover_all(&names) && !ranges.iter().any(has_partial_name);
                reads += 1;
                if is_whole || reads == READS_MAX {
                    return Ok(Some(AllRanges { ranges, is_whole }));
                }
                kept = answers_to_keep(ranges);
                tokio::time::sleep(READ_PAUSE).await;
            }
        })
    }

    /// Returns the answers of all ranges but the home in the order of `ids`, and reads those that are not in `known`.
    async fn read_other_ranges(
        &self,
        home: BucketSpace,
        mut ids: Vec<BucketId>,
        mut known: Answers,
        query: &Arc<RangeQuery>,
    ) -> Result<Vec<InRange<Answer>>> {
        ids.retain(|id| *id != home.bucket);
        let unknown = ids.iter().filter(|id| !known.contains_key(id));
        let reads: Vec<_> = unknown.map(|id| self.read_range(home.sibling(*id), query.clone(), false)).collect();
        let probes: Vec<Probe> = stream::iter(reads).buffered(RANGES_AT_ONCE).try_collect().await?;
        for probe in probes {
            if let Probe::Found(answer) = probe {
                let range = *reader::downcast::<InRange<Answer>>(answer);
                known.insert(range.bucket.id, range);
            }
        }
        Ok(ids.iter().filter_map(|id| known.remove(id)).collect())
    }

    /// Runs the query in one range, if that exists and, with `needs_home`, is the home.
    async fn read_range(&self, space: BucketSpace, query: Arc<RangeQuery>, needs_home: bool) -> Result<Probe> {
        let read = move |view: &dyn MetadataView| match bucket::query::bucket_by_id(view, space.owner, space.bucket)? {
            Some(record) if record.is_home() || !needs_home => query(view, space.owner, record).map(Probe::Found),
            _ => Ok(match query::home_or_own_id(view, space)? {
                Some(home) => Probe::OtherRange { home: space.sibling(home) },
                None => Probe::NoSuchBucket,
            }),
        };
        self.read(Route::Owner(space.owner), read).await
    }
}

fn has_partial_name(range: &InRange<Answer>) -> bool {
    query::partial_names(&range.bucket).is_some()
}

/// Returns the answers of the ranges that need no further read.
fn answers_to_keep(mut ranges: Vec<InRange<Answer>>) -> Answers {
    let names = ranges.iter().filter_map(|range| Some((range.bucket.id, range.names()?)));
    let fitting = fitting_ranges(names.collect());
    ranges.retain(|range| fitting.contains(&range.bucket.id) && !has_partial_name(range));
    ranges.into_iter().map(|range| (range.bucket.id, range)).collect()
}

/// Returns the ranges that have neither a gap nor an overlap at their edges.
fn fitting_ranges(mut ranges: Vec<(BucketId, NameRange)>) -> BTreeSet<BucketId> {
    ranges.sort_by(|(_, one), (_, other)| one.from.cmp(&other.from));
    let mut fitting = BTreeSet::new();
    let mut previous_end = Some("");
    for (position, (id, names)) in ranges.iter().enumerate() {
        let next_start = ranges.get(position + 1).map(|(_, next)| &next.from);
        if previous_end == Some(names.from.as_str()) && names.to.as_ref() == next_start {
            fitting.insert(*id);
        }
        previous_end = names.to.as_deref();
    }
    fitting
}

#[cfg(test)]
mod tests {
    use super::fitting_ranges;
    use crate::id::BucketId;
    use crate::metadata::bucket_range::NameRange;

    /// `ranges` is a text such as "-m m-". Returns the positions in it.
    fn fitting(ranges: &str) -> Vec<u64> {
        let parse = |range: &str| {
            let (from, to) = range.split_once('-').unwrap();
            NameRange { from: from.to_owned(), to: (!to.is_empty()).then(|| to.to_owned()) }
        };
        let ranges = (0..).map(BucketId).zip(ranges.split(' ').map(parse));
        fitting_ranges(ranges.collect()).into_iter().map(|id| id.0).collect()
    }

    #[test]
    fn only_the_ranges_beside_a_gap_or_an_overlap_do_not_fit() {
        assert_eq!(fitting("m-t -m t-"), [0, 1, 2]);
        assert_eq!(fitting("-d d-k m-t t-"), [0, 3]);
        assert_eq!(fitting("-d d-p m-t t-"), [0, 3]);
        assert_eq!(fitting("-d d-t m-t t-"), [0, 3], "a source that was read before its split");
        assert_eq!(fitting("-d d- m-"), [0]);
        assert_eq!(fitting("b-d d-m m-x"), [1], "the first and the last names are on their way");
    }
}
