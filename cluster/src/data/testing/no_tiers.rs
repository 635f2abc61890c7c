//! The surroundings of a data path whose cluster has no tiers.

use std::collections::BTreeSet;
use std::future::ready;
use std::sync::Arc;

use futures::future::BoxFuture;

use crate::data::TierContext;
use crate::error::Result;
use crate::id::NodeId;
use crate::metadata::tier::dependents::Dependents;
use crate::metadata::tier::marks::TierMarksRecord;
use crate::metadata::tier::usage::TierUsageRecord;
use crate::metadata::tier::{TierChange, TierId, TiersRecord};
use crate::remote::{RemoteError, RemoteErrorKind, RemoteFuture, RemoteId, RemoteStore};

pub struct NoTiers;

impl TierContext for NoTiers {
    fn current_tiers(&self) -> BoxFuture<'_, Result<TiersRecord>> {
        Box::pin(ready(Ok(TiersRecord::default())))
    }

    fn open_remote(&self, _: RemoteId) -> RemoteFuture<'_, Arc<dyn RemoteStore>> {
        Box::pin(ready(Err(RemoteError::new(RemoteErrorKind::Removed, "there are no remotes"))))
    }

    fn usage(&self) -> BoxFuture<'_, Result<TierUsageRecord>> {
        Box::pin(ready(Ok(TierUsageRecord::default())))
    }

    fn dependents(&self) -> BoxFuture<'_, Result<Dependents>> {
        Box::pin(ready(Ok(Dependents::default())))
    }

    fn marks(&self, _: TierId) -> BoxFuture<'_, Result<TierMarksRecord>> {
        Box::pin(ready(Ok(TierMarksRecord::default())))
    }

    fn commit(&self, _: TierChange) -> BoxFuture<'_, Result<()>> {
        Box::pin(ready(Ok(())))
    }

    fn is_scanner(&self) -> bool {
        false
    }

    fn system_voter(&self) -> Option<NodeId> {
        None
    }

    fn latest_ms(&self) -> u64 {
        0
    }

    fn removed_nodes(&self) -> BTreeSet<NodeId> {
        BTreeSet::new()
    }
}
