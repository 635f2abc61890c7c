//! Gives the data path what it needs for tiers from the layers above it.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::BoxFuture;

use crate::client::Route;
use crate::data::TierContext;
use crate::error::{Error, ErrorKind, Result};
use crate::id::NodeId;
use crate::metadata::command::Change;
use crate::metadata::membership::NodeState;
use crate::metadata::outcome::Outcome;
use crate::metadata::system_change::SystemChange;
use crate::metadata::tier::usage::TierUsageRecord;
use crate::metadata::tier::{self, TierChange, TierId, TiersRecord};
use crate::placement::{LoadReporter, NodeComponents};
use crate::remote::{RemoteFuture, RemoteId, RemoteStore};

impl TierContext for NodeComponents {
    fn current_tiers(&self) -> BoxFuture<'_, Result<TiersRecord>> {
        Box::pin(self.metadata.read(Route::System, |view| tier::tiers(view)))
    }

    fn open_remote(&self, remote: RemoteId) -> RemoteFuture<'_, Arc<dyn RemoteStore>> {
        Box::pin(async move { self.metadata.remotes().open(remote).await })
    }

    fn usage(&self) -> BoxFuture<'_, Result<TierUsageRecord>> {
        Box::pin(async move { LoadReporter::new(self.clone()).tier_usage().await })
    }

    fn marks(&self, tier: TierId) -> BoxFuture<'_, Result<Vec<u64>>> {
        Box::pin(self.metadata.read(Route::System, move |view| tier::marks(view, tier)))
    }

    fn add_mark(&self, tier: TierId, mark: u64) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let change = SystemChange::ChangeTier(TierChange::AddTierMark { tier, mark });
            match self.metadata.commit(Change::System(change)).await? {
                Outcome::Done => Ok(()),
                other => Err(Error::new(ErrorKind::Conflict, format!("cannot add the mark of a tier: {other:?}"))),
            }
        })
    }

    fn is_scanner(&self) -> bool {
        self.metadata.leads_system()
    }

    fn removed_nodes(&self) -> BTreeSet<NodeId> {
        let placement = self.placement.current();
        placement.nodes.values().filter(|record| record.state == NodeState::Removed).map(|record| record.node).collect()
    }
}
