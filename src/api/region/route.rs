//! A route holds the connections to one region and makes the calls on them. It classifies transport errors, and times
//! out stalled calls. Because of the long distance, a call waits for its response while other calls use further
//! connections.

use std::error::Error as StdError;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt, TryStreamExt, stream};
use http::Request;
use http_body_util::{BodyExt, Limited, StreamBody};
use hyper::body::Frame;
use onggi_cluster::id::ClusterId;
use onggi_cluster::{ContentStream, Error, ErrorKind, Result};
use onggi_outbound::client::{self, HttpClient};
use onggi_outbound::throttle::Throttle;
use onggi_regions::{RegionMethod, RegionTls};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep_until};
use tokio_rustls::TlsConnector;

use crate::connector::Connector;
use crate::{Endpoints, wire};

/// A call without any progress for this long fails. Longer than a commit takes.
const STALL_MAX: Duration = Duration::from_secs(30);
/// How long an idle connection is kept. It is shorter than the server's limit (`gateway.idle_timeout`), so that this
/// side closes idle connections and not the server.
const IDLE_MAX: Duration = Duration::from_secs(60);
/// Maximum number of calls without object data that are being written at once; any number may wait for responses. If
/// all calls were written together, they would finish together, and the link would be idle until the responses arrive.
/// Two are not enough to fill the link: one of them often uses a new connection, or one that was idle and still has the
/// low rate of an earlier share.
const WRITTEN_AT_ONCE_MAX: usize = 3;

type CallBody = StreamBody<Pin<Box<dyn Stream<Item = Result<Frame<Bytes>>> + Send>>>;

pub struct Route {
    uri: String,
    connector: Connector,
    http: Mutex<HttpClient<CallBody, Connector>>,
    write_permits: Arc<Semaphore>,
}

/// Location of a region, and the credentials of both sides.
pub struct RouteOptions<'a> {
    pub cluster: ClusterId,
    pub urls: Vec<String>,
    pub authority: &'a Bytes,
    pub own_tls: &'a RegionTls,
    pub endpoints: Endpoints,
}

pub struct Message {
    pub head: Bytes,
    pub pieces: Option<ContentStream>,
    pub throttle: Arc<Throttle>,
}

impl Route {
    pub fn new(options: RouteOptions<'_>) -> Result<Self> {
        let RouteOptions { cluster, urls, authority, own_tls, endpoints } = options;
        let server = RegionTls::server_name(cluster)?;
        let uri = format!("https://{}{}", server.to_str(), wire::PATH_PREFIX);
        let connector = Connector::new(urls, server, TlsConnector::from(own_tls.client(authority)?), endpoints);
        let http = Mutex::new(connections(&connector));
        let write_permits = Arc::new(Semaphore::new(WRITTEN_AT_ONCE_MAX));
        Ok(Self { uri, connector, http, write_permits })
    }

    /// Sends a call and returns the response. The errors are those of `RegionLink::call`.
    pub async fn call(&self, method: &str, message: Message) -> Result<Bytes> {
        // The semaphore is never closed, so acquiring it cannot fail.
        let permit = match message.pieces {
            None => self.write_permits.clone().acquire_owned().await.ok(),
            Some(_) => None,
        };
        let progress = Progress::now();
        let body = body(message, progress.clone(), permit)?;
        let request = Request::post(format!("{}{method}", self.uri)).body(body);
        let request =
            request.map_err(|cause| Error::caused_by(ErrorKind::Internal, "cannot create the call", cause))?;
        let mut exchange = pin!(self.exchange(request, progress.clone()));
        loop {
            let deadline = progress.at() + STALL_MAX;
            tokio::select! {
                answer = exchange.as_mut() => return answer,
                () = sleep_until(deadline) => if progress.at() + STALL_MAX <= deadline {
                    // The other connections may be dead as well, which would only be noticed when they are used.
                    *self.http.lock() = connections(&self.connector);
                    let context = format!("the call made no progress for {} s", STALL_MAX.as_secs());
                    return Err(Error::new(ErrorKind::OutcomeUnknown, context));
                },
            }
        }
    }

    async fn exchange(&self, request: Request<CallBody>, progress: Progress) -> Result<Bytes> {
        let http = self.http.lock().clone();
        let response = http.request(request).await.map_err(|error| classify_transport_error(&error))?;
        let (head, body) = response.into_parts();
        // The other region may throttle the response, so each frame counts as progress.
        let body = body.map_frame(move |frame| {
            progress.set(Instant::now());
            frame
        });
        let body = Limited::new(body, RegionMethod::HEAD_BYTES_MAX).collect().await;
        let body = body.map_err(|cause| Error::caused_by(ErrorKind::OutcomeUnknown, "cannot read the response", cause));
        wire::answer(head.status, &head.headers, body?.to_bytes())
    }
}

fn connections(connector: &Connector) -> HttpClient<CallBody, Connector> {
    client::with_connector(connector.clone(), Some(IDLE_MAX))
}

/// Builds the body of a call. `permit` is released when the body has been written.
fn body(message: Message, progress: Progress, permit: Option<OwnedSemaphorePermit>) -> Result<CallBody> {
    let Message { head, pieces, throttle } = message;
    let front = stream::iter([Ok(wire::encode_head(&head)?)]);
    let whole = front.chain(pieces.unwrap_or_else(|| Box::pin(stream::empty())));
    let paced = throttle.pace(whole, move |at| {
        let _ = &permit;
        progress.set(at);
    });
    Ok(StreamBody::new(Box::pin(paced.map_ok(Frame::data))))
}

/// Time of a call's last progress, or of the next one if the call is throttled.
#[derive(Clone)]
struct Progress(Arc<Mutex<Instant>>);

impl Progress {
    fn now() -> Self {
        Self(Arc::new(Mutex::new(Instant::now())))
    }

    fn at(&self) -> Instant {
        *self.0.lock()
    }

    fn set(&self, at: Instant) {
        *self.0.lock() = at.max(Instant::now());
    }
}

/// Classifies a transport error. Errors of this crate are passed on, because they mean that no connection was made or
/// the object's data could not be read. After any other error, the outcome is unknown.
fn classify_transport_error(error: &(dyn StdError + 'static)) -> Error {
    let chain = || std::iter::successors(Some(error), |error| (*error).source());
    if let Some(region_error) = chain().find_map(|cause| cause.downcast_ref::<Error>()) {
        return Error::new(region_error.kind(), region_error.to_string());
    }
    let causes = chain().map(ToString::to_string).collect::<Vec<_>>().join(": ");
    Error::new(ErrorKind::OutcomeUnknown, format!("the call to the region failed: {causes}"))
}

#[cfg(test)]
mod route_test;
