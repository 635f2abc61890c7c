//! Moves groups to the nodes that the system group has decided on (docs/internals/nodes.md). Five loops run on every
//! node. Each derives its next step from the records, so that it continues after a crash at any point.
//! `PlacementUpdater` reads where everything is, `rebalancer` decides where groups should be (if this node leads the
//! system group), `local_groups` opens and retires this node's groups, `group_mover` changes the members of groups that
//! this node leads, and `splitter` splits them. `planner` computes the placement.

mod gone_nodes;
mod group_mover;
mod local_groups;
mod move_limits;
mod rebalancer;
mod shared_placement;
mod splitter;
mod step;
mod volume_rebalancer;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::blocking;
use crate::client::placement::{Placement, PlacementPublisher};
use crate::client::{MetadataClient, Route};
use crate::error::Result;
use crate::id::NodeId;
use crate::metadata::membership::{NodeRecord, NodeState};
use crate::peer::{AddressBook, PeerEntry};
use crate::raft::{Group, system_index};

pub use gone_nodes::GoneNodes;
pub use group_mover::{GroupMover, HasBytes};
pub use local_groups::LocalGroups;
pub use rebalancer::Rebalancer;
pub use rebalancer::targets;
pub(crate) use shared_placement::SharedPlacement;
pub use splitter::AutoSplit;
pub use splitter::Splitter;
pub(super) use splitter::{GROUPS_PER_NODE_MAX, SPREAD_LIMIT_DIVISOR, active_nodes, is_divisible_for_work};
pub use volume_rebalancer::VolumeRebalancer;

/// Interval for reading the system group while it changes all the time.
const PAUSE: Duration = Duration::from_millis(50);

/// Interval for reading the system group on another node, while this node's copy takes no entries.
const STALLED_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Clone)]
pub struct PlacementUpdater {
    system: Arc<Group>,
    metadata: MetadataClient,
    publisher: PlacementPublisher,
    addresses: AddressBook,
    shared: SharedPlacement,
}

impl PlacementUpdater {
    pub(crate) fn new(
        system: Arc<Group>,
        metadata: MetadataClient,
        publisher: PlacementPublisher,
        addresses: AddressBook,
        shared: SharedPlacement,
    ) -> Self {
        Self { system, metadata, publisher, addresses, shared }
    }

    /// Runs until `stop`.
    pub async fn run(self, stop: CancellationToken) {
        stop.run_until_cancelled(self.follow()).await;
    }

    async fn follow(&self) {
        let mut read_index = None;
        let mut reader = PlacementReader::default();
        loop {
            if self.system.uses_feed() || self.system.is_stalled() {
                self.follow_others().await;
                // The published placement is no longer the one that the reader holds.
                reader = PlacementReader::default();
            }
            let Ok(applied) = timeout(STALLED_INTERVAL, self.system.wait_applied_beyond(read_index)).await else {
                continue;
            };
            match reader.read_if_changed(&self.system, applied).await {
                Ok(placement) => {
                    self.publish(placement);
                    read_index = Some(applied);
                }
                Err(error) => tracing::warn!(%error, "cannot read where the groups are; trying again"),
            }
            sleep(PAUSE).await;
        }
    }

    /// Reads the placement on other nodes while the local copy is stalled, or is not the one that the process uses.
    /// Returns when that copy has caught up with all that was published, so that the placement never goes back.
    async fn follow_others(&self) {
        let mut is_ahead = false;
        while self.system.uses_feed() || self.system.is_stalled() || is_ahead {
            if self.system.uses_feed() {
                self.follow_shared().await;
                is_ahead = true;
            }
            match self.metadata.read(Route::System, |view| Ok((system_index(view)?, Placement::read(view)?))).await {
                Ok((index, placement)) => {
                    self.publish(placement.map(Arc::new));
                    is_ahead = self.system.applied_index() < index;
                }
                Err(error) => tracing::debug!(%error, "cannot read on another disk where the groups are"),
            }
            sleep(if self.system.is_stalled() { STALLED_INTERVAL } else { PAUSE }).await;
        }
    }

    /// Publishes the placement of the process for as long as the cluster uses the feed.
    async fn follow_shared(&self) {
        let mut published: Option<Arc<Placement>> = None;
        let mut seen_index = None;
        while self.system.uses_feed() {
            let read = match published {
                Some(_) => self.shared.refresh(&self.metadata).await,
                // The holder may be behind what this disk has published before.
                None => self.shared.read_linearizable(&self.metadata).await,
            };
            match read {
                Ok(Some(placement)) => {
                    match published.replace(placement.clone()) {
                        Some(previous) if Arc::ptr_eq(&previous, &placement) => {}
                        Some(previous) if previous.nodes == placement.nodes => self.publisher.publish(placement),
                        _ => self.publish(Some(placement)),
                    }
                    sleep(PAUSE).await;
                    let applied =
                        timeout(STALLED_INTERVAL, self.metadata.wait_for_system_index_after(seen_index)).await;
                    seen_index = applied.ok().or(seen_index);
                }
                Ok(None) => sleep(PAUSE).await,
                Err(error) => {
                    tracing::debug!(%error, "cannot read where the groups are; trying again");
                    sleep(PAUSE).await;
                }
            }
        }
    }

    fn publish(&self, placement: Option<Arc<Placement>>) {
        let Some(placement) = placement else { return };
        replace_addresses(&self.addresses, &placement);
        self.publisher.publish(placement);
    }
}

/// Reads the placement from this node's copy of the system group: all of it at first, and then the parts that change.
#[derive(Default)]
pub struct PlacementReader {
    /// The last placement that was read, and an index that was applied before that read.
    held: Option<(Arc<Placement>, u64)>,
}

impl PlacementReader {
    /// Returns the placement, or `None` if there is none or none of its records has changed since the last call.
    /// `system` must have reported `applied` as its applied index before this call.
    pub async fn read_if_changed(&mut self, system: &Group, applied: u64) -> Result<Option<Arc<Placement>>> {
        // If this call fails, the next one reads everything.
        let held = self.held.take();
        let view = system.local_view()?;
        let known = held.and_then(|(placement, index)| Some((placement, system.placement_changes_after(index)?)));
        let read = match known {
            Some((placement, changed)) if changed.is_empty() => {
                self.held = Some((placement, applied));
                return Ok(None);
            }
            Some((placement, changed)) => {
                blocking::run("read placement", move || placement.read_changed(&view, &changed)).await?
            }
            None => blocking::run("read placement", move || Placement::read(&view)).await?,
        };
        let placement = read.map(Arc::new);
        self.held = placement.clone().map(|placement| (placement, applied));
        Ok(placement)
    }
}

/// Returns the placement according to this node's copy of the system group.
pub async fn read_placement(system: &Group) -> Result<Option<Placement>> {
    let view = system.local_view()?;
    blocking::run("read placement", move || Placement::read(&view)).await
}

/// Makes the address book agree with `placement`.
pub(crate) fn replace_addresses(book: &AddressBook, placement: &Placement) {
    book.set_removed(removed(placement));
    book.replace(addresses(placement));
}

fn removed(placement: &Placement) -> BTreeSet<NodeId> {
    let removed = placement.nodes.values().filter(|record| record.state == NodeState::Removed);
    removed.map(|record| record.node).collect()
}

fn addresses(placement: &Placement) -> BTreeMap<NodeId, PeerEntry> {
    let members = placement.nodes.values().filter(|record| record.state != NodeState::Removed);
    let entry = |record: &NodeRecord| PeerEntry { address: record.peer_address.clone(), disk: record.disk };
    members.map(|record| (record.node, entry(record))).collect()
}
