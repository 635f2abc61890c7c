//! Begins the splits and merges of the key ranges in the groups that this node leads (docs/internals/key-ranges.md).
//! `policy` decides from what is measured here, and from the `history` of each range. The job for key ranges carries the
//! moves out, after `placer` has found a group for a new range.
//! Cost: one record for each owner key of a group that has changed, and the buckets of keys that are large, busy or divided.

mod growth;
mod history;
mod placer;
mod policy;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use onggi_types::format::Level;
use tokio::time::Instant;

use crate::blocking;
use crate::client::Route;
use crate::client::placement::Placement;
use crate::client::ranges::InRange;
use crate::error::Result;
use crate::id::{GroupId, OwnerKey};
use crate::metadata::bucket::{self, Counters, OwnerRecord, Versioning};
use crate::metadata::bucket_range::map::{MOVES_MAX, RANGES_MAX, RangeMapRecord};
use crate::metadata::bucket_range::{Edge, Goal, NameRange, query};
use crate::metadata::key::{BucketSpace, OwnerSpace};
use crate::metadata::membership::RangeRecord;
use crate::metadata::object::external;
use crate::metadata::outcome::Refusal;
use crate::metadata::view::{MetadataView, record};
use crate::metadata::{backup, spread};
use crate::placement::NodeComponents;
use crate::placement::load::entries;
use crate::placement::mover::is_divisible_for_work;
use crate::placement::ranges::history::{History, OtherRanges};
use crate::placement::ranges::policy::{Action, Capacity, LAST_NAMES, Measured};
use crate::raft::Group;
use crate::raft::write_sample::WriteSample;

pub(crate) use placer::RangePlacer;
pub(crate) use policy::RangeLimits;

const RANGES_LEVEL: Level = Level(4);

/// A range that keeps more messages begins no move, which limits the space that they take while a replica is down. A
/// parcel counts as two, with its settings.
const KEPT_MESSAGES_MAX: u64 = 64;

/// The pause after a walk over the keys of a group, for each key. It keeps a group with a million users from being read
/// all the time.
const WALK_PAUSE_PER_KEY: Duration = Duration::from_micros(200);

#[derive(Clone)]
pub(crate) struct RangeBalancer {
    pub parts: NodeComponents,
    pub limits: RangeLimits,
}

/// What is remembered of a group while this node leads it.
#[derive(Default)]
struct LedGroup {
    /// The keys that had enough entries for a split, when the log was applied up to `walked_index`.
    large_keys: Vec<OwnerKey>,
    walked_index: Option<u64>,
    next_walk: Option<Instant>,
    histories: BTreeMap<BucketSpace, History>,
}

/// The state of the cluster at the beginning of a check.
struct Check {
    placement: Arc<Placement>,
    capacity: Capacity,
    /// The maps by their homes, with the moves that the check has begun.
    maps: BTreeMap<BucketSpace, RangeMapRecord>,
    /// The keys of all ranges of divided buckets.
    range_keys: BTreeSet<OwnerKey>,
}

/// The records of a range, or of a bucket that is not divided.
struct StoredRange {
    space: BucketSpace,
    home: BucketSpace,
    names: NameRange,
    counters: Counters,
    /// The record of the range's key, which other buckets may share.
    owner: OwnerRecord,
}

impl RangeBalancer {
    /// Runs until dropped.
    pub async fn run(self) {
        let mut led = BTreeMap::new();
        loop {
            tokio::time::sleep(self.limits.check_interval).await;
            if self.parts.metadata.level() >= RANGES_LEVEL
                && let Err(error) = self.check_groups(&mut led).await
            {
                tracing::debug!(%error, "cannot read the maps of key ranges");
            }
        }
    }

    async fn check_groups(&self, led: &mut BTreeMap<GroupId, LedGroup>) -> Result<()> {
        let mut groups = self.parts.groups.all();
        groups.retain(|group| group.is_leader() && group.id() != GroupId::SYSTEM);
        led.retain(|id, _| groups.iter().any(|group| group.id() == *id));
        if groups.is_empty() {
            return Ok(());
        }
        let Some(maps) = self.parts.metadata.read_own_copy(maps_unless_restoring).await? else { return Ok(()) };
        let mut range_keys = BTreeSet::new();
        for (home, map) in maps.iter().filter(|(_, map)| map.ranges.len() > 1) {
            range_keys.extend(map.ranges.iter().map(|range| home.sibling(range.id).owner));
        }
        let placement = self.parts.placement.current();
        let capacity = Capacity::from_placement(&placement, &self.limits);
        let mut check = Check { placement, capacity, maps, range_keys };
        for group in groups {
            if let Err(error) = self.check_group(&mut check, &group, led.entry(group.id()).or_default()).await {
                tracing::debug!(group = group.id().0, %error, "cannot check the key ranges of a group");
            }
        }
        Ok(())
    }

    async fn check_group(&self, check: &mut Check, group: &Group, led: &mut LedGroup) -> Result<()> {
        let Some(keys) = check.placement.map.range_of(group.id()) else { return Ok(()) };
        self.find_large_keys(group, keys, led).await?;
        let operations = group.operations_by_owner();
        let mut owners: BTreeSet<OwnerKey> = check.range_keys.range(keys.first..=keys.last).copied().collect();
        owners.extend(&led.large_keys);
        if check.capacity.may_add_group {
            let busy = operations.iter().filter(|(_, count)| **count > self.limits.early_operations());
            owners.extend(busy.map(|(owner, _)| *owner));
        }
        owners.retain(|owner| keys.contains(*owner));
        let ranges = read_ranges(group, owners).await?;
        let is_group_divisible = !ranges.is_empty()
            && is_divisible_for_work(
                &check.placement,
                &group.work().unwrap_or_default(),
                self.limits.group_operations_max,
            );
        let sample = group.take_write_sample();
        let mut earlier = std::mem::take(&mut led.histories);
        for range in ranges {
            let mut history = earlier.remove(&range.space).unwrap_or_default();
            let now = Instant::now();
            let measured = Measured {
                is_group_divisible,
                ..measure(check, &range, operations.get(&range.space.owner).copied().unwrap_or(0))
            };
            history.record_check(&self.limits, &range.names, &measured, now);
            if let Some(busy) = &mut history.busy {
                let (writes, names) = writes_to(&range, &sample);
                busy.add_writes(writes, names);
            }
            if let Err(error) = observe_growth(group, &range, &mut history, now).await {
                tracing::debug!(group = group.id().0, %error, "cannot measure the growth of a key range");
            }
            if let Err(error) = self.move_if_due(check, &range, measured, &mut history, now).await {
                tracing::debug!(group = group.id().0, %error, "cannot split or merge a key range");
            }
            led.histories.insert(range.space, history);
        }
        let has_busy_range = led.histories.values().any(|history| history.busy.is_some());
        group.set_write_sampling(check.capacity.may_add_group && has_busy_range);
        Ok(())
    }

    async fn find_large_keys(&self, group: &Group, keys: RangeRecord, led: &mut LedGroup) -> Result<()> {
        let applied_index = group.status().applied_index;
        if applied_index == led.walked_index || led.next_walk.is_some_and(|next_walk| Instant::now() < next_walk) {
            return Ok(());
        }
        let view = group.local_view()?;
        let limit = self.limits.smallest_limit();
        let walk = move || -> Result<(Vec<OwnerKey>, usize)> {
            let all_keys = spread::keys_in(&view, keys)?;
            let mut large_keys = Vec::new();
            for owner in &all_keys {
                if entries(&bucket::query::owner_totals(&view, *owner)?) > limit {
                    large_keys.push(*owner);
                }
            }
            Ok((large_keys, all_keys.len()))
        };
        let (large_keys, key_count) = blocking::run("find large buckets", walk).await?;
        led.large_keys = large_keys;
        led.walked_index = applied_index;
        led.next_walk = Some(Instant::now() + WALK_PAUSE_PER_KEY * u32::try_from(key_count).unwrap_or(u32::MAX));
        Ok(())
    }

    /// Returns whether the range keeps too many messages to begin a move. It warns if they wait for a disk that is down.
    async fn keeps_too_many_messages(&self, range: &StoredRange, history: &mut History) -> Result<bool> {
        let metadata = &self.parts.metadata;
        let owner = range.space.owner;
        let links = metadata.read(Route::Owner(owner), move |view| query::links(view, owner)).await?;
        let kept: u64 = links.iter().filter_map(|(_, link)| link.kept).map(|kept| kept.last - kept.first + 1).sum();
        if kept <= KEPT_MESSAGES_MAX {
            return Ok(false);
        }
        let waits_for_disk = links.iter().any(|(to, link)| link.kept.is_some() && !metadata.reaches_all_voters(*to));
        if waits_for_disk && !std::mem::replace(&mut history.has_warned_of_parcels, true) {
            tracing::warn!(
                user = range.home.user().0,
                bucket = range.home.bucket.0,
                range = range.space.bucket.0,
                "a key range is not split or merged again until every replica of its last targets has their records: start \
                 or drain the disks that are down"
            );
        }
        Ok(true)
    }

    async fn move_if_due(
        &self,
        check: &mut Check,
        range: &StoredRange,
        measured: Measured,
        history: &mut History,
        now: Instant,
    ) -> Result<()> {
        let capacity = check.capacity;
        let decide = |history: &History| {
            policy::decide(&self.limits, &capacity, &history.with_other_ranges(measured, now), history, now)
        };
        let mut action = decide(history);
        if action.is_none() {
            return Ok(());
        }
        let map = check.maps.entry(range.home).or_insert_with(|| RangeMapRecord::whole(range.home.bucket));
        // If the names differ, this node's copy of the map is outdated, or a move is in progress.
        let position = map.position(range.space.bucket).filter(|position| map.names(*position) == range.names);
        let Some(position) = position else { return Ok(()) };
        if map.is_moving(range.space.bucket) || map.moves.len() >= MOVES_MAX {
            return Ok(());
        }
        if self.keeps_too_many_messages(range, history).await? {
            return Ok(());
        }
        if map.ids().len() >= RANGES_MAX && action != Some(Action::Merge) {
            if matches!(action, Some(Action::Split(_))) && !std::mem::replace(&mut history.has_warned_of_size, true) {
                tracing::warn!(
                    user = range.home.user().0,
                    bucket = range.home.bucket.0,
                    range = range.space.bucket.0,
                    entries = measured.entries,
                    "a key range exceeds cluster.range_entries_max and cannot be split, because its bucket has {RANGES_MAX} \
                     ranges: merge small ones with `onggi admin bucket merge`, or raise the setting"
                );
            }
            return Ok(());
        }
        if action.as_ref().is_some_and(Action::depends_on_other_ranges) && map.ranges.len() > 1 {
            let Some(others) = self.read_other_ranges(range).await? else { return Ok(()) };
            history.record_other_ranges(others, self.limits.check_interval, now);
            action = decide(history);
        }
        let (edge, goal) = match action {
            Some(Action::Split(goal) | Action::Spread(goal)) => (history.split_edge(), goal),
            Some(Action::Cut) => (Edge::Upper, LAST_NAMES),
            Some(Action::Merge) => {
                let neighbours = self.free_neighbours(range.home, map, position).await?;
                let edge = policy::merge_edge(&self.limits, measured.entries, neighbours, history.attempts);
                let Some(edge) = edge else { return Ok(()) };
                (edge, Goal::All)
            }
            None => return Ok(()),
        };
        let is_merge = goal == Goal::All;
        match self.parts.metadata.begin_move(range.space, edge, goal).await? {
            Ok(range_move) => {
                let Measured { entries, operations, .. } = measured;
                let user = range.home.user().0;
                tracing::info!(
                    user,
                    range = range.space.bucket.0,
                    entries,
                    operations,
                    is_merge,
                    "a key range is split or merged"
                );
                map.moves.push(range_move);
            }
            Err(Refusal::RangeBusy) => return Ok(()),
            Err(refusal) => tracing::debug!(%refusal, is_merge, "a key range cannot be split or merged"),
        }
        history.record_attempt(self.limits.check_interval, now);
        Ok(())
    }

    /// Returns `None` if the bucket is gone.
    async fn read_other_ranges(&self, range: &StoredRange) -> Result<Option<OtherRanges>> {
        let read = self
            .parts
            .metadata
            .read_ranges(range.home, |view, owner, each| Ok(entries(&bucket::query::counters(view, owner, each.id)?)));
        let Some(all) = read.await? else { return Ok(None) };
        let is_previous =
            |other: &&InRange<u64>| other.names().is_some_and(|names| names.to.as_ref() == Some(&range.names.from));
        let previous_entries = all.ranges.iter().find(is_previous).map_or(0, |previous| previous.found);
        Ok(Some(OtherRanges { bucket_entries: all.ranges.iter().map(|each| each.found).sum(), previous_entries }))
    }

    /// Returns the neighbours of a range that take part in no move, with their entries.
    async fn free_neighbours(
        &self,
        home: BucketSpace,
        map: &RangeMapRecord,
        position: usize,
    ) -> Result<Vec<(Edge, u64)>> {
        let mut neighbours = Vec::new();
        for edge in [Edge::Lower, Edge::Upper] {
            let Some(id) = map.neighbour(position, edge).filter(|id| !map.is_moving(*id)) else { continue };
            let owner = home.sibling(id).owner;
            let read = move |view: &dyn MetadataView| bucket::query::counters(view, owner, id);
            let counters = self.parts.metadata.read(Route::Owner(owner), read).await?;
            neighbours.push((edge, entries(&counters)));
        }
        Ok(neighbours)
    }
}

async fn observe_growth(group: &Group, range: &StoredRange, history: &mut History, now: Instant) -> Result<()> {
    if !history.growth.needs_observation(&range.names, range.counters.objects, history.busy.is_some()) {
        return Ok(());
    }
    let view = group.local_view()?;
    let space = range.space;
    let names = range.names.clone();
    let mut growth = history.growth.clone();
    let observe = move || {
        // The count must be of the same moment as the names.
        let objects = bucket::query::counters(&view, space.owner, space.bucket)?.objects;
        growth.observe(&view, space, &names, objects, now).map(|()| growth)
    };
    history.growth = blocking::run("measure the growth of a key range", observe).await?;
    Ok(())
}

fn maps_unless_restoring(view: &dyn MetadataView) -> Result<Option<BTreeMap<BucketSpace, RangeMapRecord>>> {
    if backup::restore(view)?.is_some() {
        return Ok(None);
    }
    Ok(Some(query::maps(view)?.into_iter().map(|(user, home, map)| (BucketSpace::for_user(user, home), map)).collect()))
}

async fn read_ranges(group: &Group, owners: BTreeSet<OwnerKey>) -> Result<Vec<StoredRange>> {
    if owners.is_empty() {
        return Ok(Vec::new());
    }
    let view = group.local_view()?;
    let read = move || -> Result<Vec<StoredRange>> {
        let mut ranges = Vec::new();
        for key in owners {
            ranges.extend(movable_ranges(&view, key)?);
        }
        Ok(ranges)
    };
    blocking::run("read key ranges", read).await
}

/// Returns the buckets and ranges under a key, except drives and those whose names cannot move now.
fn movable_ranges(view: &dyn MetadataView, key: OwnerKey) -> Result<Vec<StoredRange>> {
    let mut ranges = Vec::new();
    if external::query::totals(view, key)?.waiting > 0 {
        return Ok(ranges);
    }
    let owner: OwnerRecord = record(view, &OwnerSpace(key).owner())?.unwrap_or_default();
    for found in bucket::query::buckets(view, key, "", None, usize::MAX)? {
        let names = match &found.range {
            _ if found.versioning == Versioning::Revisions => None,
            Some(range) if range.shared.is_closed => None,
            Some(range) => range.names.clone(),
            None => Some(NameRange::ALL),
        };
        let Some(names) = names else { continue };
        let space = BucketSpace::new(key, found.id);
        let counters = bucket::query::counters(view, key, found.id)?;
        ranges.push(StoredRange { space, home: space.sibling(found.home_id()), names, counters, owner: owner.clone() });
    }
    Ok(ranges)
}

fn measure(check: &Check, range: &StoredRange, key_operations: u64) -> Measured {
    let range_entries = entries(&range.counters);
    let mapped = check.maps.get(&range.home).map(|map| map.ranges.as_slice()).unwrap_or_default();
    let group = check.placement.group_of(range.space.owner);
    let shares_group = mapped.iter().any(|other| {
        other.id != range.space.bucket && check.placement.group_of(range.home.sibling(other.id).owner) == group
    });
    Measured {
        entries: range_entries,
        objects: range.counters.objects,
        // Operations are counted for each key. If buckets share a key, the one with most of its entries gets them all.
        operations: if 2 * range_entries >= entries(&range.owner.totals) { key_operations } else { 0 },
        is_home: range.space == range.home,
        was_used: range_entries > 0 || range.owner.changed_day.is_some(),
        has_own_group: !shares_group,
        bucket_ranges: mapped.len().max(1),
        ..Measured::default()
    }
}

/// Returns the estimated number of writes to a range, and their sampled names.
fn writes_to(range: &StoredRange, sample: &WriteSample) -> (u64, Vec<String>) {
    let in_range = sample.names.iter().filter(|(space, name)| *space == range.space && range.names.contains(name));
    let names: Vec<String> = in_range.map(|(_, name)| name.clone()).collect();
    let writes = (sample.writes * names.len() as u64).checked_div(sample.names.len() as u64).unwrap_or(0);
    (writes, names)
}
