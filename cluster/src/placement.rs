//! Placement: which group owns which part of the key space, and which nodes hold which group.

mod fast_disks;
mod forecast;
mod load;
mod load_reporter;
pub mod mover;
pub mod planner;
mod progress;
mod ranges;
mod replica_maps;
mod safety;
mod system_feed;
pub(crate) mod tolerance;
pub(crate) mod volumes;

use std::sync::Arc;

use onggi_storage_engine::env::Environment;
use onggi_types::format::Record;

use crate::blocking;
use crate::client::MetadataClient;
use crate::client::placement::PlacementView;
use crate::error::{Error, ErrorKind, Result};
use crate::id::{NodeId, RequestId};
use crate::metadata::command::{Change, Command};
use crate::metadata::key::SystemSpace;
use crate::metadata::membership::partition_map::PartitionMap;
use crate::metadata::outcome::Outcome;
use crate::metadata::system_change::SystemChange;
use crate::metadata::view::MetadataView;
use crate::peer::Peers;
use crate::raft::{Group, GroupSet};

pub use forecast::{Forecast, Inventory, InventoryDisk, PlannedDisk, PlannedHost, Rebuild};
pub use load::GroupLoad;
pub use load_reporter::Survey;
pub use load_reporter::{GroupReport, LoadReporter, SplitPoint};
pub use progress::{CopyProgress, GroupProgress, Progress};
pub(crate) use ranges::{RangeBalancer, RangeLimits, RangePlacer};
pub(crate) use replica_maps::{ReplicaMaps, replica_map};
pub use safety::{Layout, MirrorSafety, Safety, SafetyOptions, ZoneObstacle};
pub(crate) use system_feed::SystemFeed;
pub use volumes::takes_new_blobs;

/// The components of a node that the placement jobs share. Cheap to clone.
#[derive(Clone)]
pub struct NodeComponents {
    pub node: NodeId,
    pub groups: Arc<GroupSet>,
    pub placement: PlacementView,
    pub metadata: MetadataClient,
    pub peers: Peers,
}

/// Returns the partition map of the system group. A new cluster gets one with `groups` equal partitions. After that the
/// stored map is used, whatever the configuration says.
pub async fn load_partition_map(system: &Group, groups: u32, environment: &Environment) -> Result<PartitionMap> {
    if let Some(map) = stored_map(system).await? {
        return Ok(map);
    }
    let mut request = [0; 16];
    environment.random.fill(&mut request);
    let change = SystemChange::SetPartitionMap { map: PartitionMap::even(groups) };
    let command = Command::new(RequestId(request), environment.clock.unix_ms(), Change::System(change));
    let outcome = system.propose(command.encode()).await?;
    // A refusal means that another node was first, and its map is used.
    match (stored_map(system).await?, outcome) {
        (Some(map), Outcome::Done | Outcome::Refused(_)) => Ok(map),
        (_, outcome) => Err(Error::new(ErrorKind::Internal, format!("cannot create a partition map: {outcome:?}"))),
    }
}

async fn stored_map(system: &Group) -> Result<Option<PartitionMap>> {
    let view = system.linearizable_view().await?;
    let stored = blocking::run("read the partition map", move || view.get(&SystemSpace.partition_map())).await?;
    Ok(stored.map(|bytes| PartitionMap::from_bytes(&bytes)).transpose()?)
}
