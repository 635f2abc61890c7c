//! Commits a command with items, such as the keys of a DeleteObjects request, in all the key ranges that hold their names.
//!
//! Invariant: the items of one name go into one command, in their order. Every commit that has begun is awaited.

use std::collections::BTreeSet;

use futures::future::{join_all, try_join_all};

use crate::client::MetadataClient;
use crate::client::proposer::Attempts;
use crate::client::ranges::commit::Envelope;
use crate::client::ranges::{InRange, RANGES_AT_ONCE, busy_error, unexpected};
use crate::error::{Error, ErrorKind, Result};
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
        mut bucket: BucketSpace,
        change: &OwnerChange,
        results: &mut ItemResults,
    ) -> Result<Option<Refusal>> {
        let mut attempts = Attempts::new();
        while let open = results.open()
            && !open.is_empty()
        {
            let mut lookups = Vec::new();
            for name in self.names_in_different_ranges(bucket, change, &open) {
                lookups.push(self.locate(bucket, name));
            }
            let mut ranges = Vec::new();
            for located in try_join_all(lookups).await? {
                let Some(range) = located else { return Ok(Some(Refusal::NoSuchBucket)) };
                // The cached map is found by the home.
                bucket = range.home();
                ranges.push(*range);
            }
            if let Some(refusal) = self.commit_in_ranges(request, &ranges, change, results).await? {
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

    /// Returns the name of one open item for each of the next ranges, according to the cached routes. Without them, it
    /// returns only the first name.
    fn names_in_different_ranges<'c>(
        &self,
        bucket: BucketSpace,
        change: &'c OwnerChange,
        open: &[usize],
    ) -> Vec<&'c str> {
        let known = self.inner.range_maps.find(&bucket.into());
        let range_of = |name: &str| Some(known.as_ref()?.next_route(name, &[])?.range);
        let mut ranges = BTreeSet::new();
        let names = open.iter().map(|position| item_name(change, *position));
        names.filter(|name| ranges.insert(range_of(name))).take(RANGES_AT_ONCE).collect()
    }

    /// Commits the open items that these ranges hold, in all ranges at once.
    async fn commit_in_ranges(
        &self,
        request: Option<&EventRequest>,
        ranges: &[InRange<()>],
        change: &OwnerChange,
        results: &mut ItemResults,
    ) -> Result<Option<Refusal>> {
        let mut open = results.open();
        let mut commits = Vec::new();
        for range in ranges {
            let Some(names) = range.names() else { continue };
            let positions: Vec<usize> = open.extract_if(.., |at| names.contains(item_name(change, *at))).collect();
            if !positions.is_empty() {
                let mut part = with_items(change, &positions);
                part.readdress(range.bucket.id);
                let commit = self.commit_at(Envelope::new(request), range.owner, part);
                commits.push(async move { (positions, commit.await) });
            }
        }
        let mut refusal = None;
        let mut errors = Vec::new();
        for (positions, committed) in join_all(commits).await {
            match committed {
                Ok(Outcome::Refused(Refusal::OtherRange { .. })) => {}
                Ok(Outcome::Refused(other)) => refusal = Some(other),
                Ok(outcome) => results.fill(&positions, outcome)?,
                Err(error) => errors.push(error),
            }
        }
        // Any other error would tell the caller that nothing has changed.
        let error = errors.into_iter().max_by_key(|error| error.kind() == ErrorKind::OutcomeUnknown);
        error.map_or(Ok(refusal), Err)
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

    fn has_any(&self) -> bool {
        are_open(&self.0).any(|is_open| !is_open)
    }

    fn open(&self) -> Vec<usize> {
        are_open(&self.0).enumerate().filter(|(_, is_open)| *is_open).map(|(position, _)| position).collect()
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
    are_open(outcome).any(|is_open| is_open)
}

/// Tells for each result of a command with items whether another range has to decide it.
fn are_open(outcome: &Outcome) -> impl Iterator<Item = bool> {
    let (deleted, imported): (&[_], &[_]) = match outcome {
        Outcome::ObjectsDeleted(results) => (results, &[]),
        Outcome::VersionsImported(results) => (&[], results),
        _ => (&[], &[]),
    };
    let refusals =
        deleted.iter().map(|each| each.as_ref().err()).chain(imported.iter().map(|each| each.as_ref().err()));
    refusals.map(|refusal| matches!(refusal, Some(Refusal::OtherRange { .. })))
}
