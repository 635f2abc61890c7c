//! Connects SFTP to its listener. It decides when a connection ends, and passes each operation on the store through the
//! same `Front` as a request over HTTP.

use std::future::poll_fn;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use futures::future::BoxFuture;
use http::{Request, Response, StatusCode};
use onggi_admission::proxies::Client;
use onggi_observability::access;
use onggi_sftp::SshServer;
use onggi_sftp::call::{Admitted, Apis, Gateway, UploadBody, Work};
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio_util::sync::CancellationToken;

use crate::access_log::RequestId;
use crate::activity::Activity;
use crate::body::RequestBody;
use crate::connection::{self, BoxError, ConnectionInfo, ConnectionLimit, ConnectionOptions, Service};
use crate::front::{Api, Front, OperationName};
use crate::listener::Listener;
use crate::s3;

/// The time in which a client must sign in. A person may have to confirm the host key and type a password.
const SIGN_IN_TIME_MAX: Duration = Duration::from_secs(120);
/// The same time while the listener is nearly full.
const CROWDED_SIGN_IN_TIME_MAX: Duration = Duration::from_secs(3);
const WATCH_INTERVAL: Duration = Duration::from_millis(500);

/// The API behind the SFTP listener. It is cheap to clone.
#[derive(Clone)]
pub struct SftpApi {
    /// Returns the APIs of a node that serves requests, if there is one.
    pub find_apis: Arc<dyn Fn() -> Option<Apis> + Send + Sync>,
}

/// The work of a request, in its extensions, which must be `Clone` and `Sync`.
#[derive(Clone)]
struct RequestWork(Arc<Mutex<Option<Work>>>);

impl Api for SftpApi {
    const NAME: &'static str = "sftp";
    type Body = Body;

    async fn handle(&self, request: Request<RequestBody>, id: RequestId, connection: ConnectionInfo) -> Response<Body> {
        let work = request.extensions().get::<RequestWork>().and_then(|work| work.0.lock().take());
        let (Some(work), Some(apis)) = (work, (self.find_apis)()) else {
            return self.slow_down(&request, id, connection);
        };
        note_operation(&request);
        let info = s3::info(id, connection);
        let response = work(Admitted { apis, info, address: connection.client.address, body: request.into_body() });
        response.await
    }

    fn slow_down(&self, request: &Request<RequestBody>, _: RequestId, _: ConnectionInfo) -> Response<Body> {
        note_operation(request);
        let mut response = Response::new(Body::empty());
        *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
        response
    }
}

fn note_operation(request: &Request<RequestBody>) {
    if let Some(name) = request.extensions().get::<OperationName>() {
        access::set_operation(name.0);
    }
}

struct SftpConnection {
    front: Front<SftpApi>,
    info: ConnectionInfo,
    activity: Arc<Activity>,
    stop: CancellationToken,
}

impl Gateway for SftpConnection {
    fn call(&self, operation: &'static str, mut request: Request<UploadBody>, work: Work) -> BoxFuture<'_, Body> {
        request.extensions_mut().insert(OperationName(operation));
        request.extensions_mut().insert(RequestWork(Arc::new(Mutex::new(Some(work)))));
        let guard = self.activity.begin_request();
        Box::pin(async move { Body::new(self.front.answer(request, self.info, guard).await.into_body()) })
    }

    fn apis(&self) -> Option<Apis> {
        (self.front.api().find_apis)()
    }

    fn note_progress(&self) {
        self.activity.touch();
    }

    fn is_stopping(&self) -> bool {
        self.stop.is_cancelled()
    }
}

/// Accepts connections until `stop`.
pub async fn run(listener: Listener, server: Arc<SshServer>, front: Front<SftpApi>, stop: CancellationToken) {
    let serve_one =
        |stream, peer, options, limit| serve(stream, peer, options, limit, server.clone(), front.clone(), stop.clone());
    listener.run_with(serve_one, || front.reclaim_connection(), &stop).await;
}

async fn serve(
    mut stream: TcpStream,
    peer: SocketAddr,
    options: Arc<ConnectionOptions>,
    limit: ConnectionLimit,
    server: Arc<SshServer>,
    front: Front<SftpApi>,
    stop: CancellationToken,
) -> Result<(), BoxError> {
    let proxied_address = connection::prepare(&mut stream, peer, &options).await?;
    let client = Client { address: proxied_address.unwrap_or(peer.ip()), is_known: true, over_tls: false };
    // SSH satisfies a policy that demands an encrypted connection.
    let info = ConnectionInfo {
        peer,
        is_peer_trusted: false,
        proxied_address,
        client,
        tls: true,
        tls_version: None,
        region: None,
    };
    let activity = Activity::new();
    let gateway = SftpConnection { front, info, activity: activity.clone(), stop: stop.clone() };
    let mut running = server.serve(stream, Arc::new(gateway));
    let mut watch = tokio::time::interval(WATCH_INTERVAL);
    loop {
        tokio::select! {
            ended = &mut running => return ended.map_err(BoxError::from),
            () = poll_fn(|cx| activity.poll_closed(cx)) => return Ok(()),
            _ = watch.tick() => {}
        }
        // A connection has a share from its sign-in on.
        let sign_in_time = if limit.should_evict(&activity) { CROWDED_SIGN_IN_TIME_MAX } else { SIGN_IN_TIME_MAX };
        let is_too_slow = !activity.has_share() && activity.age() > sign_in_time;
        if is_too_slow || stop.is_cancelled() && activity.expired(options.timeouts, true) {
            return Ok(());
        }
    }
}
