//! Router of the admin API. Every route requires an admin (`require_admin`).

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
use onggi_web_middleware::routes::{any, delete, get, patch, post, put};

use crate::auth::require_admin;
use crate::error::{AdminError, Result};
use crate::host_message::{HostQuestion, HostReport};
use crate::message::{Scrub, Status};
use crate::operations::buckets::{create_bucket, delete_bucket, list_buckets, update_bucket, usage};
use crate::operations::groups::{list_groups, split_group};
use crate::operations::keys::{create_key, delete_key, list_keys, update_key};
use crate::operations::ldap;
use crate::operations::master_key;
use crate::operations::nodes::{cluster_status, create_token, list_nodes, list_tokens, revoke_token, update_node};
use crate::operations::notification_targets::{
    add_notification_target, list_notification_targets, remove_notification_target,
};
use crate::operations::outboxes::{compare_outbox, list_outboxes, replay, resync};
use crate::operations::regions::{add_region, create_region_token, list_regions, remove_region, update_region};
use crate::operations::spaces;
use crate::operations::storage::{confirm_clock, scrub_status, start_scrub, status};
use crate::operations::teams;
use crate::operations::users::{create_user, delete_user, hand_over, list_users, update_user};
use crate::operations::{backup, encryption_keys, history, hosts, lost, mail, rate_limits, second_factor};
use crate::setup::apply_setup;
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
    pub(crate) async fn principal(&self, user: UserId) -> Result<Principal> {
        Ok(Principal::new(self.services.identity.user(user).await?, String::new()))
    }

    pub fn router(self) -> Router {
        // `nest` would strip the prefix from the path, but the signature covers the whole path.
        let path = |rest: &str| format!("{PATH_PREFIX}{rest}");
        Router::new()
            .route(&path("/users"), get(list_users).merge(post(create_user)))
            .route(&path("/users/{name}"), delete(delete_user).merge(patch(update_user)))
            .route(&path("/users/{name}/handover"), post(hand_over))
            .route(
                &path("/users/{name}/second-factor"),
                get(second_factor::show).merge(patch(second_factor::require)).merge(delete(second_factor::reset)),
            )
            .route(&path("/second-factor"), get(second_factor::list).merge(patch(second_factor::require_of_all)))
            .route(&path("/users/{name}/keys"), get(list_keys).merge(post(create_key)))
            .route(&path("/keys/{access_key}"), delete(delete_key).merge(patch(update_key)))
            .route(&path("/teams"), get(teams::list).merge(post(teams::create)))
            .route(&path("/teams/{name}"), delete(teams::delete))
            .route(&path("/teams/{name}/members"), get(teams::members).merge(post(teams::add)))
            .route(&path("/teams/{name}/members/{user}"), delete(teams::remove))
            .route(&path("/spaces"), get(spaces::list).merge(post(spaces::create)))
            .route(&path("/spaces/{name}"), delete(spaces::delete).merge(patch(spaces::update)))
            .route(&path("/spaces/{name}/members"), get(spaces::members).merge(post(spaces::add)))
            .route(&path("/spaces/{name}/members/{user}"), delete(spaces::remove))
            .route(&path("/spaces/{name}/teams/{team}"), delete(spaces::remove_team))
            .route(&path("/encryption-keys"), get(encryption_keys::list).merge(post(encryption_keys::create)))
            .route(
                &path("/encryption-keys/{name}"),
                delete(encryption_keys::delete).merge(patch(encryption_keys::update)),
            )
            .route(&path("/encryption-keys/{name}/rotate"), post(encryption_keys::rotate))
            .route(&path("/buckets"), get(list_buckets).merge(post(create_bucket)))
            .route(&path("/buckets/{name}"), delete(delete_bucket).merge(patch(update_bucket)))
            .route(&path("/setup"), post(apply_setup))
            .route(&path("/rate-limits"), get(rate_limits::list).merge(post(rate_limits::set)))
            .route(&path("/tokens"), get(list_tokens).merge(post(create_token)))
            .route(&path("/tokens/{id}"), delete(revoke_token))
            .route(&path("/nodes"), get(list_nodes))
            .route(&path("/nodes/{id}"), patch(update_node))
            .route(&path("/region-tokens"), post(create_region_token))
            .route(&path("/regions"), get(list_regions).merge(post(add_region)))
            .route(&path("/regions/{name}"), patch(update_region).merge(delete(remove_region)))
            .route(&path("/notification-targets"), get(list_notification_targets).merge(post(add_notification_target)))
            .route(&path("/notification-targets/{name}"), delete(remove_notification_target))
            .route(&path("/mail"), get(mail::status))
            .route(&path("/mail/test"), post(mail::send_test))
            .route(&path("/mail/invitations"), post(mail::invite))
            .route(&path("/users/{name}/mail"), get(mail::address).merge(post(mail::set_address)))
            .route(&path("/groups"), get(list_groups))
            .route(&path("/groups/{id}/split"), post(split_group))
            .route(&path("/outboxes"), get(list_outboxes))
            .route(&path("/outboxes/{bucket}/resync"), post(resync))
            .route(&path("/outboxes/{bucket}/replay"), post(replay))
            .route(&path("/outboxes/{bucket}/compare"), post(compare_outbox))
            .route(&path("/cluster"), get(cluster_status))
            .route(&path("/users/{name}/usage"), get(usage))
            .route(&path("/hosts"), get(hosts::list_hosts))
            .route(&path("/requests"), get(hosts::list_requests))
            .route(&path("/traffic"), get(history::traffic))
            .route(&path("/usage"), get(history::usage))
            .route(&path("/backup"), get(backup::source))
            .route(&path("/backup/packs"), post(backup::packs))
            .route(&path("/backup/blobs/{blob}"), get(backup::read_blob))
            .route(&path("/restores/{backup_ms}"), put(backup::begin).merge(delete(backup::finish)))
            .route(&path("/restores/{backup_ms}/missing"), post(backup::missing))
            .route(&path("/restores/{backup_ms}/blobs/{blob}"), put(backup::put_blob))
            .route(&path("/restores/{backup_ms}/packs"), post(backup::put_pack))
            .route(&path("/restores/{backup_ms}/buckets"), post(backup::name_buckets))
            .route(&path("/ldap"), get(ldap::show))
            .route(&path("/ldap/check"), post(ldap::check))
            .route(&path("/ldap/link"), post(ldap::link))
            .route(&path("/lost"), get(lost::list))
            .route(&path("/lost/owners"), get(lost::owners))
            .route(&path("/lost/declare"), post(lost::declare))
            .route(&path("/master-key"), get(master_key::state).merge(post(master_key::begin)))
            .route(&path("/master-key/finish"), post(master_key::finish))
            .route(&path("/clock/confirm"), post(confirm_clock))
            .route(&path("/status"), get(status))
            .route(&path("/scrub"), post(start_scrub).merge(get(scrub_status)))
            .route(&path("/{*rest}"), any(async || AdminError::not_found("such admin operation")))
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
    fn node(&self) -> NodeId;
    /// Returns the data that is still to be copied to complete all moves of groups.
    fn progress(&self) -> BoxFuture<'_, onggi_cluster::Result<Progress>>;
}
