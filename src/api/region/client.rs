//! Sends the calls of this node to other regions. It keeps one route for each region, which is replaced when the
//! region's record or this node's certificate changes.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use onggi_cluster::metadata::region::{NewRegion, RegionRecord};
use onggi_cluster::{ContentStream, Error, ErrorKind, Result};
use onggi_regions::{RegionCall, RegionLink};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use crate::known_regions::Snapshot;
use crate::route::{Message, Route, RouteOptions};
use crate::{Endpoints, KnownRegions, wire};

/// The timeout of `check`. It is short, because an operator waits for the result.
const CHECK_TIME_MAX: Duration = Duration::from_secs(10);

/// The client for calls to other regions. Cheap to clone.
#[derive(Clone)]
pub struct RegionClient {
    known: KnownRegions,
    endpoints: Endpoints,
    routes: Arc<Mutex<HashMap<String, KnownRoute>>>,
}

/// A route, and the parameters that it was created with.
struct KnownRoute {
    route: Arc<Route>,
    region: NewRegion,
    issued_at: Instant,
}

impl RegionClient {
    pub fn new(known: KnownRegions, endpoints: Endpoints) -> Self {
        Self { known, endpoints, routes: Arc::default() }
    }

    /// Checks that the region responds and accepts calls of this cluster.
    pub async fn check(&self, region: &str) -> Result<()> {
        let answer = timeout(CHECK_TIME_MAX, self.send(region, wire::CHECK, Bytes::new(), None)).await;
        answer.map_err(|_| Error::new(ErrorKind::Unavailable, "the region does not respond"))?.map(drop)
    }

    /// Discards the cached records of regions after a change on this node.
    pub async fn invalidate_cache(&self) {
        self.known.invalidate().await;
    }

    async fn send(&self, region: &str, method: &str, head: Bytes, pieces: Option<ContentStream>) -> Result<Bytes> {
        let unavailable = |reason: &str| Error::new(ErrorKind::Unavailable, format!("the region `{region}` {reason}"));
        let latest = self.known.latest().await?;
        let record = latest.regions.others.iter().find(|record| record.name() == region);
        let record = record.ok_or_else(|| unavailable("is unknown"))?;
        if record.paused {
            return Err(unavailable("is paused"));
        }
        let route = self.route(record, &latest)?;
        route.call(method, Message { head, pieces, throttle: self.known.throttle(record, &latest) }).await
    }

    fn route(&self, record: &RegionRecord, latest: &Snapshot) -> Result<Arc<Route>> {
        let mut routes = self.routes.lock();
        routes.retain(|name, _| latest.regions.others.iter().any(|record| record.name() == name));
        let RegionRecord { region, .. } = record;
        let existing = routes.get(record.name());
        if let Some(known) = existing.filter(|cached| cached.region == *region && cached.issued_at == latest.issued_at)
        {
            return Ok(known.route.clone());
        }
        let route = Arc::new(Route::new(RouteOptions {
            cluster: region.cluster,
            urls: region.urls.clone(),
            authority: &region.authority,
            own_tls: &latest.tls,
            endpoints: self.endpoints.clone(),
        })?);
        let known = KnownRoute { route: route.clone(), region: region.clone(), issued_at: latest.issued_at };
        routes.insert(region.name.clone(), known);
        Ok(route)
    }
}

impl RegionLink for RegionClient {
    fn call(&self, region: &str, call: RegionCall) -> BoxFuture<'static, Result<Bytes>> {
        let client = self.clone();
        let region = region.to_owned();
        Box::pin(async move {
            let RegionCall { method, head, body } = call;
            client.send(&region, method.name(), head, body.map(|body| body.pieces)).await
        })
    }
}
