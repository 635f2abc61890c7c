//! Begins random splits and merges of key ranges for the whole run, once the cluster has the format level for them
//! (docs/internals/key-ranges.md). The job of the leaders carries them out.
//!
//! What clients must see meanwhile is in `client`, and what must be stored in the end is in `invariants`.

use std::ops::Range;
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use super::faults::begin_group_split;
use super::node::Up;
use super::world::World;
use crate::error::Result;
use crate::metadata::bucket_range::map::RangeMapRecord;
use crate::metadata::bucket_range::{Edge, Goal, RangeMove};
use crate::metadata::key::BucketSpace;
use crate::metadata::owner_change::OwnerChange;

const SPREAD_BUCKET_SPLIT: &str = "a range of a spread bucket was split";
const OTHER_BUCKET_SPLIT: &str = "a range of a bucket that is not spread was split";
const MERGED: &str = "two ranges were merged";
const MOVED_BETWEEN_GROUPS: &str = "names were moved between two groups";
pub const RENAMED_BETWEEN_GROUPS: &str = "an object was renamed between ranges in two groups";
pub const COPIED_BETWEEN_GROUPS: &str = "an object was copied between ranges in two groups";
pub const SETTING_SHARED: &str = "a setting has reached several ranges";
/// The default seeds together must have each of these events. Otherwise they would pass without testing key ranges.
pub const MILESTONES: [&str; 7] = [
    SPREAD_BUCKET_SPLIT,
    OTHER_BUCKET_SPLIT,
    MERGED,
    MOVED_BETWEEN_GROUPS,
    RENAMED_BETWEEN_GROUPS,
    COPIED_BETWEEN_GROUPS,
    SETTING_SHARED,
];

/// They lie at the clients' keys, between folders, and within folders.
const BOUNDARIES: [&str; 9] = ["0", "1", "a", "a/3", "a/7", "b/", "b/5", "c/", "c/5"];
/// In a bucket with this many ranges, only the home is still split.
const ENOUGH_RANGES: u64 = 5;
/// Pauses grow by their first length in this time, up to a limit, so that long runs do not take much longer.
const SLOWS_DOWN_EVERY: Duration = Duration::from_secs(30);
const SLOWDOWN_MAX: u64 = 6;

struct Operator {
    world: World,
    /// The moves that were not seen to end yet, each with the home of its bucket.
    begun: Vec<(BucketSpace, RangeMove)>,
    has_split_group: bool,
}

/// Runs until `stop` is cancelled.
pub async fn split_and_merge(world: World, stop: CancellationToken) {
    let mut operator = Operator { world: world.clone(), begun: Vec::new(), has_split_group: false };
    while pause(&world, 200..1800, &stop).await {
        let Some(up) = world.any_node().filter(supports_ranges) else { continue };
        let home = world.any_divided_owner().home();
        if let Some(Err(error)) = up.stopped.run_until_cancelled(operator.change_ranges(&up, home)).await {
            world.note(|| format!("the ranges of {home:?} cannot be changed: {error}"));
        }
    }
}

/// Waits between two steps of the work on key ranges. Returns `false` if the work is to stop.
pub async fn pause(world: &World, ms: Range<u64>, stop: &CancellationToken) -> bool {
    let slowdown = (1 + world.elapsed().as_secs() / SLOWS_DOWN_EVERY.as_secs()).min(SLOWDOWN_MAX);
    let time = Duration::from_millis(slowdown * world.random_in(ms));
    stop.run_until_cancelled(tokio::time::sleep(time)).await.is_some()
}

pub fn supports_ranges(up: &Up) -> bool {
    up.cluster.metadata().level() >= OwnerChange::KEY_RANGES_LEVEL
}

pub fn are_in_two_groups(up: &Up, one: BucketSpace, other: BucketSpace) -> bool {
    let placement = up.cluster.placement();
    placement.group_of(one.owner) != placement.group_of(other.owner)
}

impl Operator {
    async fn change_ranges(&mut self, up: &Up, home: BucketSpace) -> Result<()> {
        let metadata = up.cluster.metadata();
        let map = metadata.range_map(home).await?.unwrap_or_else(|| RangeMapRecord::whole(home.bucket));
        self.note_ended_moves(up, home, &map);
        // The faults split groups too, but too rarely to bring ranges into different groups early in each run.
        if !self.has_split_group
            && let Some(range) = map.ids().into_iter().find(|range| *range != home.bucket)
        {
            self.has_split_group = begin_group_split(&self.world, &up.cluster, home.sibling(range).owner).await;
        }
        if let Some(range_move) = map.moves.first()
            && self.world.random_in(0..4) == 0
        {
            self.world.note(|| format!("in {home:?}, {range_move:?} is stopped"));
            return metadata.stop_move(home, range_move).await;
        }

        let position = self.world.random_in(0..map.ranges.len() as u64) as usize;
        let source = home.sibling(map.ranges[position].id);
        let (edge, goal) = self.choose_move(&map, position, source == home);
        let begun = metadata.begin_move(source, edge, goal).await?;
        self.world.note(|| format!("a move begins in {home:?}: {begun:?}"));
        let Ok(range_move) = begun else { return Ok(()) };
        if self.world.random_in(0..5) == 0 {
            tokio::spawn(compete_with_job(up.clone(), home, range_move.clone()));
        }
        self.begun.push((home, range_move));
        Ok(())
    }

    fn choose_move(&self, map: &RangeMapRecord, position: usize, is_home: bool) -> (Edge, Goal) {
        let world = &self.world;
        let edges = if world.random_in(0..2) == 0 { [Edge::Lower, Edge::Upper] } else { [Edge::Upper, Edge::Lower] };
        if !is_home && world.random_in(0..ENOUGH_RANGES) < map.ranges.len() as u64 {
            let edge = edges.into_iter().find(|edge| map.neighbour(position, *edge).is_some());
            return (edge.expect("the home is another range"), Goal::All);
        }
        let names = map.names(position);
        let inside: Vec<&str> =
            BOUNDARIES.into_iter().filter(|name| names.contains(name) && *name != names.from).collect();
        if inside.is_empty() || world.random_in(0..3) == 0 {
            return (edges[0], Goal::Entries(world.random_in(1..5)));
        }
        let boundary = inside[world.random_in(0..inside.len() as u64) as usize];
        (edges[0], Goal::Boundary(boundary.to_owned()))
    }

    /// Notes what the moves have achieved that are not in the current map any more.
    fn note_ended_moves(&mut self, up: &Up, home: BucketSpace, map: &RangeMapRecord) {
        let has_ended = |begun: &mut (BucketSpace, RangeMove)| begun.0 == home && !map.moves.contains(&begun.1);
        for (_, ended) in self.begun.extract_if(.., has_ended) {
            let event = match ended.goal {
                Goal::All if map.position(ended.source).is_none() => MERGED,
                // The move has ended early, or has found no names to move.
                Goal::All => continue,
                _ if map.position(ended.target).is_none() => continue,
                _ if home.bucket.is_spread() => SPREAD_BUCKET_SPLIT,
                _ => OTHER_BUCKET_SPLIT,
            };
            self.world.note(|| format!("{event}: {home:?} has {:?}", map.ranges));
            if are_in_two_groups(up, home.sibling(ended.source), home.sibling(ended.target)) {
                self.world.note(|| MOVED_BETWEEN_GROUPS.to_owned());
            }
        }
    }
}

/// Drives a move as a second node, like an operator's command that waits for it. After a failure, the job continues.
async fn compete_with_job(up: Up, home: BucketSpace, range_move: RangeMove) {
    let metadata = up.cluster.metadata();
    let _ = up.stopped.run_until_cancelled(metadata.run_move(home, &range_move)).await;
}
