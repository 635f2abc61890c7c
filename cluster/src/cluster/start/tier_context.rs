//! Gives the data path what it needs for tiers from the layers above it.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::BoxFuture;

use crate::client::Route;
use crate::data::TierContext;
use crate::error::{Error, ErrorKind, Result};
use crate::id::{GroupId, NodeId};
use crate::metadata::command::Change;
use crate::metadata::membership::NodeState;
use crate::metadata::outcome::Outcome;
use crate::metadata::system_change::SystemChange;
use crate::metadata::tier::dependents::Dependents;
use crate::metadata::tier::marks::TierMarksRecord;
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

    fn dependents(&self) -> BoxFuture<'_, Result<Dependents>> {
        Box::pin(async move { LoadReporter::new(self.clone()).tier_dependents().await })
    }

    fn marks(&self, tier: TierId) -> BoxFuture<'_, Result<TierMarksRecord>> {
        Box::pin(self.metadata.read(Route::System, move |view| tier::marks(view, tier)))
    }

    fn commit(&self, change: TierChange) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            match self.metadata.commit(Change::System(SystemChange::ChangeTier(change))).await? {
                Outcome::Done => Ok(()),
                other => Err(Error::new(ErrorKind::Conflict, format!("cannot change the marks of a tier: {other:?}"))),
            }
        })
    }

    fn is_scanner(&self) -> bool {
        self.metadata.leads_system()
    }

    fn system_voter(&self) -> Option<NodeId> {
        self.placement.current().voters(GroupId::SYSTEM).contains(&self.node).then_some(self.node)
    }

    fn latest_ms(&self) -> u64 {
        self.metadata.latest_time().unix_ms
    }

    fn removed_nodes(&self) -> BTreeSet<NodeId> {
        let placement = self.placement.current();
        placement.nodes.values().filter(|record| record.state == NodeState::Removed).map(|record| record.node).collect()
    }
}
