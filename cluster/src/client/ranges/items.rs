//! Commits a command with items, such as the keys of a DeleteObjects request, in all the key ranges that hold their names.
//!
//! Invariant: the items of one name go into one command, in their order. Every commit that has begun is awaited.
//! If a range fails, the other ranges of that round still decide their items, and no further round follows.

use std::collections::BTreeMap;

use futures::StreamExt;
use futures::stream::FuturesUnordered;

use crate::client::MetadataClient;
use crate::client::proposer::Attempts;
use crate::client::ranges::commit::Envelope;
use crate::client::ranges::{RANGES_AT_ONCE, busy_error, unexpected};
use crate::error::{Error, ErrorKind, Result};
use crate::id::BucketId;
use crate::metadata::key::BucketSpace;
use crate::metadata::notification::EventRequest;
use crate::metadata::outcome::{Outcome, Refusal};
use crate::metadata::owner_change::OwnerChange;

impl MetadataClient {
    /// Commits each item of a command in the range of its name. `first` is the outcome of the range that was asked first.
    pub(super) async fn commit_items(
        &self,
        request: Option<&EventRequest>,
        bucket: BucketSpace,
        change: OwnerChange,
        first: Option<Outcome>,
    ) -> Result<Outcome> {
        let mut results = ItemResults::new(&change, first, bucket);
        match self.commit_open_items(request, bucket, &change, &mut results).await {
            Ok(None) => Ok(results.into_outcome()),
            Ok(Some(refusal)) => Ok(Outcome::Refused(refusal)),
            Err(error) if results.has_any() => {
                Err(Error::caused_by(ErrorKind::OutcomeUnknown, "some items were decided", error))
            }
            Err(error) => Err(error),
        }
    }

    /// Returns the refusal if a range has refused its items as a whole.
    async fn commit_open_items(
        &self,
        request: Option<&EventRequest>,
        bucket: BucketSpace,
        change: &OwnerChange,
        results: &mut ItemResults,
    ) -> Result<Option<Refusal>> {
        let mut attempts = Attempts::new();
        while let Some(home) = results.home_if_open().map(|home| bucket.sibling(home)) {
            let open = results.open();
            let by_route = self.group_by_route(home, change, &open).await?;
            if let Some(refusal) = self.commit_in_ranges(request, home, change, by_route, results).await? {
                return Ok(Some(refusal));
            }
            if results.open().len() < open.len() {
                attempts = Attempts::new();
            } else if !attempts.next(true).await {
                return Err(busy_error());
            }
        }
        Ok(None)
    }

    /// Groups the positions of items by the range to which the routes of their names lead.
    async fn group_by_route(&self, home: BucketSpace, change: &OwnerChange, open: &[usize]) -> Result<Vec<Vec<usize>>> {
        let known = match self.inner.range_maps.find(&home.into()) {
            None => self.load_map(home, &home.into()).await?,
            cached => cached,
        };
        // Other requests correct the routes at any time, so each name is looked up only once.
        let mut by_name = BTreeMap::<&str, Vec<usize>>::new();
        for &position in open {
            by_name.entry(item_name(change, position)).or_default().push(position);
        }
        let mut by_route = BTreeMap::<Option<BucketId>, Vec<usize>>::new();
        for (name, positions) in by_name {
            let route = known.as_ref().and_then(|known| known.next_route(name, &[]));
            by_route.entry(route.map(|route| route.range)).or_default().extend(positions);
        }
        Ok(by_route.into_values().collect())
    }

    /// Commits each group of items, several at once. It begins no further one after `RANGES_AT_ONCE` failures, because
    /// each of them may take seconds.
    async fn commit_in_ranges(
        &self,
        request: Option<&EventRequest>,
        home: BucketSpace,
        change: &OwnerChange,
        mut waiting: Vec<Vec<usize>>,
        results: &mut ItemResults,
    ) -> Result<Option<Refusal>> {
        let mut running = FuturesUnordered::new();
        let mut refusal = None;
        let mut errors = Vec::new();
        loop {
            if running.len() < RANGES_AT_ONCE
                && errors.len() < RANGES_AT_ONCE
                && refusal.is_none()
                && let Some(positions) = waiting.pop()
            {
                running.push(self.commit_in_range(request, home, change, positions));
                continue;
            }
            match running.next().await {
                None => break,
                Some(Ok((_, Outcome::Refused(Refusal::OtherRange { .. })))) => {}
                Some(Ok((_, Outcome::Refused(other)))) => refusal = Some(other),
                Some(Ok((positions, outcome))) => errors.extend(results.fill(&positions, outcome).err()),
                Some(Err(error)) => errors.push(error),
            }
        }
        // Any other error would tell the caller that nothing has changed.
        let error = errors.into_iter().max_by_key(|error| error.kind() == ErrorKind::OutcomeUnknown);
        error.map_or(Ok(refusal), Err)
    }

    /// Commits those of the items that lie in the same range as the first. Returns their positions with the outcome.
    async fn commit_in_range(
        &self,
        request: Option<&EventRequest>,
        home: BucketSpace,
        change: &OwnerChange,
        mut positions: Vec<usize>,
    ) -> Result<(Vec<usize>, Outcome)> {
        let Some(range) = self.locate(home, item_name(change, positions[0])).await? else {
            return Ok((positions, Outcome::Refused(Refusal::NoSuchBucket)));
        };
        let names = range.names();
        positions.retain(|position| names.as_ref().is_some_and(|names| names.contains(item_name(change, *position))));
        let mut part = with_items(change, &positions);
        part.readdress(range.bucket.id);
        Ok((positions, self.commit_at(Envelope::new(request), range.owner, part).await?))
    }
}

fn item_name(change: &OwnerChange, position: usize) -> &str {
    match change {
        OwnerChange::DeleteObjects { deletes, .. } => &deletes[position].key,
        OwnerChange::ImportVersions { versions, .. } => &versions[position].key,
        _ => "",
    }
}

/// Returns the command with only the items at these positions.
fn with_items(change: &OwnerChange, positions: &[usize]) -> OwnerChange {
    fn pick<T: Clone>(items: &[T], positions: &[usize]) -> Vec<T> {
        positions.iter().map(|position| items[*position].clone()).collect()
    }
    match change {
        OwnerChange::DeleteObjects { bucket, deletes, bypass_governance } => OwnerChange::DeleteObjects {
            bucket: *bucket,
            deletes: pick(deletes, positions),
            bypass_governance: *bypass_governance,
        },
        OwnerChange::ImportVersions { bucket, versions } => {
            OwnerChange::ImportVersions { bucket: *bucket, versions: pick(versions, positions) }
        }
        other => other.clone(),
    }
}

/// The outcome of a command with items, in which `OtherRange` stands for an item that is still open.
struct ItemResults(Outcome);

impl ItemResults {
    fn new(change: &OwnerChange, first: Option<Outcome>, bucket: BucketSpace) -> Self {
        let open = Refusal::OtherRange { home: bucket.bucket };
        Self(first.unwrap_or_else(|| match change {
            OwnerChange::DeleteObjects { deletes, .. } => Outcome::ObjectsDeleted(vec![Err(open); deletes.len()]),
            OwnerChange::ImportVersions { versions, .. } => Outcome::VersionsImported(vec![Err(open); versions.len()]),
            _ => Outcome::Done,
        }))
    }

    /// Returns the id of the bucket's home while any item is open.
    fn home_if_open(&self) -> Option<BucketId> {
        homes_of_open(&self.0).flatten().next()
    }

    fn has_any(&self) -> bool {
        homes_of_open(&self.0).any(|home| home.is_none())
    }

    fn open(&self) -> Vec<usize> {
        homes_of_open(&self.0).enumerate().filter(|(_, home)| home.is_some()).map(|(position, _)| position).collect()
    }

    /// Enters the results of a command that had the items at these positions.
    fn fill(&mut self, positions: &[usize], part: Outcome) -> Result<()> {
        fn enter<T>(results: &mut [T], positions: &[usize], part: Vec<T>) {
            positions.iter().zip(part).for_each(|(position, result)| results[*position] = result);
        }
        match (&mut self.0, part) {
            (Outcome::ObjectsDeleted(results), Outcome::ObjectsDeleted(part)) => enter(results, positions, part),
            (Outcome::VersionsImported(results), Outcome::VersionsImported(part)) => enter(results, positions, part),
            (_, other) => return Err(unexpected(&other)),
        }
        Ok(())
    }

    fn into_outcome(self) -> Outcome {
        self.0
    }
}

/// Returns whether another range has to decide some items of a command.
pub(super) fn has_open_items(outcome: &Outcome) -> bool {
    homes_of_open(outcome).any(|home| home.is_some())
}

/// Returns one value for each item: the home of the bucket if the item is still open, and otherwise `None`.
fn homes_of_open(outcome: &Outcome) -> impl Iterator<Item = Option<BucketId>> {
    let (deleted, imported): (&[_], &[_]) = match outcome {
        Outcome::ObjectsDeleted(results) => (results, &[]),
        Outcome::VersionsImported(results) => (&[], results),
        _ => (&[], &[]),
    };
    let refusals =
        deleted.iter().map(|each| each.as_ref().err()).chain(imported.iter().map(|each| each.as_ref().err()));
    refusals.map(|refusal| match refusal {
        Some(Refusal::OtherRange { home }) => Some(*home),
        _ => None,
    })
}
