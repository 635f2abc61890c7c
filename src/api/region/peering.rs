//! Peering makes two clusters regions of each other, in one exchange that a token authorizes. This file has both sides
//! of the exchange. After a crash or a lost response, only one side may know the other, and repeating the command
//! completes the exchange.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use onggi_cluster::id::TokenId;
use onggi_cluster::membership::RegionToken;
use onggi_cluster::metadata::region::{NewRegion, RegionRecord};
use onggi_cluster::{Error, ErrorKind, Result};
use onggi_outbound::throttle::Throttle;
use onggi_regions::{REGION_URLS_MAX, RegionTls, check_new_region, check_region_name, default_region_name};
use onggi_types::format::Record;

use crate::route::{Message, Route, RouteOptions};
use crate::{Endpoints, KnownRegions, to_region_error, wire};

/// Runs both sides of the peering exchange. Cheap to clone.
#[derive(Clone)]
pub struct Peering {
    known: KnownRegions,
    endpoints: Endpoints,
}

/// Parameters of an operator who adds a region.
#[derive(Clone, Debug)]
pub struct Introduction {
    /// Name of the region in this cluster.
    pub name: String,
    pub urls: Vec<String>,
    pub token: RegionToken,
    /// Name of this cluster in the other region. `None`: the name that it has here.
    pub own_name: Option<String>,
    /// URLs at which the other region reaches this cluster. Empty: the web addresses of its nodes.
    pub own_urls: Vec<String>,
}

impl Peering {
    pub fn new(known: KnownRegions, endpoints: Endpoints) -> Self {
        Self { known, endpoints }
    }

    /// Introduces the two clusters to each other.
    pub async fn add(&self, introduction: Introduction) -> onggi_services::Result<RegionRecord> {
        let Introduction { name, urls, token, own_name, own_urls } = introduction;
        let token = token.0;
        check_region_name(&name).map_err(refused)?;
        let own = self.describe(own_name, own_urls).await?;
        check_region_name(&own.name)
            .map_err(|problem| refused(format!("{problem}: set another name for this cluster with --as")))?;
        if own.cluster == token.cluster {
            return Err(
                refused("the token is of this cluster itself: create one in the other cluster".to_owned()).into()
            );
        }
        let authority = token.credentials.authority.clone();
        let region = NewRegion { name, cluster: token.cluster, urls, authority };
        check_new_region(&region).map_err(refused)?;
        let route = Route::new(RouteOptions {
            cluster: token.cluster,
            urls: region.urls.clone(),
            authority: &region.authority,
            own_tls: &RegionTls::new(own.cluster, token.credentials),
            endpoints: self.endpoints.clone(),
        })?;
        let message = Message { head: own.to_bytes(), pieces: None, throttle: Arc::new(Throttle::new(None)) };
        let answer = NewRegion::from_bytes(&route.call(wire::INTRODUCE, message).await?).map_err(Error::from)?;
        let region = self.with_more_urls(region, answer.urls).await;
        let name = region.name.clone();
        self.known.service.add(region).await?;
        self.known.invalidate().await;
        self.known.service.region(&name).await
    }

    /// Handles `add` of another cluster. The response contains the URLs of this cluster.
    pub(super) async fn accept_introduction(&self, token: TokenId, head: &Bytes) -> Result<Bytes> {
        let region = NewRegion::from_bytes(head)?;
        let own = self.describe(None, Vec::new()).await.map_err(to_region_error)?;
        check_new_region(&region).map_err(refused)?;
        if region.cluster == own.cluster {
            return Err(refused("a cluster cannot be a region of itself".to_owned()));
        }
        if region.name == own.name {
            let context = format!(
                "the other cluster is called `{}` itself: set another name for this cluster with --as",
                own.name
            );
            return Err(refused(context));
        }
        for url in &region.urls {
            let checked = self.endpoints.check(url).await;
            checked.map_err(|error| {
                let context = format!(
                    "the other cluster cannot use the URL {url} of this cluster (set another one with --reachable-at)"
                );
                Error::caused_by(ErrorKind::Conflict, context, error)
            })?;
        }
        let name = region.name.clone();
        let cluster = hex::encode(region.cluster);
        let admitted = self.known.service.admit(token, region).await;
        match &admitted {
            Ok(()) => tracing::info!(target: "onggi::audit", region = name, cluster, %token, "region added"),
            Err(error) => {
                tracing::warn!(target: "onggi::audit", region = name, cluster, %token, %error, "region refused");
            }
        }
        admitted.map_err(to_region_error)?;
        self.known.invalidate().await;
        Ok(own.to_bytes())
    }

    /// Describes this cluster for another one.
    async fn describe(&self, name: Option<String>, urls: Vec<String>) -> onggi_services::Result<NewRegion> {
        let regions = self.known.service.regions().await?;
        let name = name.unwrap_or_else(|| default_region_name(&regions.cluster_name));
        let urls = if urls.is_empty() {
            // The nodes of a process share an address.
            let addresses: BTreeSet<&str> = regions.nodes.iter().map(|node| node.web_address.as_str()).collect();
            addresses.into_iter().take(REGION_URLS_MAX).map(|address| format!("https://{address}")).collect()
        } else {
            urls
        };
        let authority = self.known.service.credentials().await?.authority;
        Ok(NewRegion { name, cluster: self.known.service.cluster_id(), urls, authority })
    }

    /// Adds the URLs that the region reported, after those of the operator, as alternatives.
    async fn with_more_urls(&self, mut region: NewRegion, reported_urls: Vec<String>) -> NewRegion {
        for url in reported_urls {
            let is_new = region.urls.len() < REGION_URLS_MAX && !region.urls.contains(&url);
            if is_new && self.endpoints.check(&url).await.is_ok() {
                region.urls.push(url);
            }
        }
        region
    }
}

fn refused(problem: String) -> Error {
    Error::new(ErrorKind::Conflict, problem)
}
