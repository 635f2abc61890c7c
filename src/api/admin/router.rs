//! The state and the router of the admin API. The router puts every declared route behind `require_admin`.

use std::sync::Arc;

use axum::Router;
use axum::middleware::from_fn_with_state;
use futures::future::BoxFuture;
use onggi_cluster::id::{NodeId, UserId};
use onggi_cluster::metadata::bucket::Ownership;
use onggi_cluster::placement::{LoadReporter, Progress};
use onggi_region_api::{Peering, RegionClient};
use onggi_regions::RegionComparison;
use onggi_s3::auth::{AuthOptions, Authenticator};
use onggi_s3::webhooks::Webhooks;
use onggi_services::{Error, Principal, Services};
use onggi_web_middleware::routes::any;

use crate::auth::require_admin;
use crate::error::{AdminError, Result};
use crate::host_message::{HostQuestion, HostReport};
use crate::message::{Scrub, Status};
use crate::operations::subjects;
use crate::{PATH_PREFIX, SIGNING_SERVICE};

/// The state of the admin API's handlers. It is cheap to clone.
#[derive(Clone)]
pub struct AdminApi {
    pub(crate) services: Services,
    pub(crate) authenticator: Arc<Authenticator>,
    pub(crate) system: Arc<dyn System>,
    pub(crate) peering: Peering,
    pub(crate) regions: RegionClient,
    pub(crate) comparison: RegionComparison,
    pub(crate) webhooks: Webhooks,
    /// The object ownership of the buckets that a setup document creates.
    pub(crate) ownership: Ownership,
}

impl AdminApi {
    pub fn new(
        services: Services,
        system: Arc<dyn System>,
        peering: Peering,
        regions: RegionClient,
        comparison: RegionComparison,
        webhooks: Webhooks,
        ownership: Ownership,
    ) -> Self {
        // Any region is accepted, because an admin need not know the region of the node's S3 API. SigV2 is only needed
        // for S3.
        let options =
            AuthOptions { service: SIGNING_SERVICE, region: None, sigv2_presigned: false, sigv2_headers: false };
        let authenticator = Arc::new(Authenticator::new(options));
        Self { services, authenticator, system, peering, regions, comparison, webhooks, ownership }
    }

    /// Returns the data that is still to be copied to complete all moves of groups.
    pub(crate) async fn progress(&self) -> Result<Progress> {
        Ok(self.system.progress().await.map_err(Error::from)?)
    }

    /// Returns the principal of any user, so that an admin can call services that only accept requests from owners.
    pub(crate) async fn principal(&self, admin: &Principal, user: UserId) -> Result<Principal> {
        Ok(Principal::new(self.services.identity.user(user).await?, admin.credential_check.clone()))
    }

    pub fn router(self) -> Router {
        // `nest` would strip the prefix from the path, but the signature covers the whole path.
        let mut router = Router::new();
        for (_, declared, handlers) in subjects().into_iter().flat_map(|subject| subject.routes) {
            for path in declared.paths.keys() {
                router = router.route(&format!("{PATH_PREFIX}{path}"), handlers.clone());
            }
        }
        router
            .route(&format!("{PATH_PREFIX}/{{*rest}}"), any(async || AdminError::not_found("such admin operation")))
            .route_layer(from_fn_with_state(self.clone(), require_admin))
            .with_state(self)
    }
}

// System: what the admin API and the health endpoints need to know about the node. The node implements it.

pub trait System: Send + Sync + 'static {
    /// Returns why the node does not accept requests, one sentence each. Empty if it does.
    fn problems(&self) -> Vec<String>;
    /// Returns the disks that are out of service, one sentence each, while the node accepts requests for the others.
    fn failures(&self) -> Vec<String>;
    /// Returns whether the system group has no quorum. The node's view of the cluster may then be outdated.
    fn is_cut_off(&self) -> bool;
    fn status(&self) -> Status;
    /// Asks every machine of the cluster, this one included.
    fn ask_hosts(&self, question: HostQuestion) -> BoxFuture<'_, Vec<HostReport>>;
    fn scrub(&self) -> Scrub;
    /// Starts a scrub, unless one is running.
    fn start_scrub(&self);
    /// Returns whether this node receives messages from `node`. It is always true for this node itself.
    fn is_up(&self, node: NodeId) -> bool;
    /// Returns how far the clock of another node is ahead of this node's clock, if it is known.
    fn clock_ahead_ms(&self, node: NodeId) -> Option<i64>;
    /// Trusts this machine's clock, and returns its time. If the other machines overrule the clock, the error says why.
    fn confirm_clock(&self) -> std::result::Result<u64, String>;
    /// Returns the service that reports the size of groups and splits them. `None` if no disk is in service.
    fn load_reporter(&self) -> Option<LoadReporter>;
    /// Returns the disks of the cluster with their sizes. `None` if no disk is in service.
    fn inventory(&self) -> Option<onggi_cluster::placement::Inventory>;
    fn node(&self) -> NodeId;
    /// Returns the data that is still to be copied to complete all moves of groups.
    fn progress(&self) -> BoxFuture<'_, onggi_cluster::Result<Progress>>;
}
