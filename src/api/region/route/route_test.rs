//! Tests a route against a server on the loopback interface.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::body::Body;
use futures::TryStreamExt;
use hyper::Response;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use onggi_cluster::metadata::region::{NewRegion, RegionRecord};
use onggi_cluster::peer::authority::Authority;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use super::*;

const HERE: ClusterId = [1; 16];
const THERE: ClusterId = [2; 16];

struct Pair {
    here: Authority,
    there: Authority,
}

impl Pair {
    fn new() -> Self {
        Self { here: Authority::create(HERE, now_ms()).unwrap(), there: Authority::create(THERE, now_ms()).unwrap() }
    }

    /// Starts a server that responds with the name of the method, the head, and the number of received bytes. It
    /// refuses `refuse` with a reason and never responds to `silent`.
    async fn serve(&self) -> SocketAddr {
        self.serve_at("127.0.0.1:0".parse().unwrap()).await
    }

    async fn serve_at(&self, address: SocketAddr) -> SocketAddr {
        let region = NewRegion {
            name: "here".to_owned(),
            cluster: HERE,
            urls: Vec::new(),
            authority: self.here.certificate().clone(),
        };
        let known = [RegionRecord { region, bytes_per_second: None, paused: false, added_ms: 1 }];
        let tls = RegionTls::new(THERE, self.there.issue_region(now_ms()).unwrap());
        let acceptor = TlsAcceptor::from(tls.server(&known).unwrap());
        let listener = TcpListener::bind(address).await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let acceptor = acceptor.clone();
                tokio::spawn(async move {
                    let Ok(mut stream) = acceptor.accept(stream).await else { return };
                    wire::write_greeting(&mut stream).await.unwrap();
                    let service = service_fn(|request| async { Ok::<_, !>(answer(request).await) });
                    let _ = hyper::server::conn::http1::Builder::new()
                        .serve_connection(TokioIo::new(stream), service)
                        .await;
                });
            }
        });
        address
    }

    fn route(&self, addresses: &[SocketAddr]) -> Route {
        Route::new(RouteOptions {
            cluster: THERE,
            urls: addresses.iter().map(|address| format!("https://{address}")).collect(),
            authority: self.there.certificate(),
            own_tls: &RegionTls::new(HERE, self.here.issue_region(now_ms()).unwrap()),
            endpoints: Endpoints::new(&["127.0.0.0/8".parse().unwrap()], "regions.allowed_networks"),
        })
        .unwrap()
    }
}

async fn answer(request: hyper::Request<hyper::body::Incoming>) -> Response<Body> {
    let method = request.uri().path().strip_prefix(wire::PATH_PREFIX).unwrap().to_owned();
    if method == "silent" {
        std::future::pending::<()>().await;
    }
    let answer = async {
        let (head, mut body) = wire::read(Body::new(request.into_body())).await?;
        if method == "refuse" {
            return Err(Error::new(ErrorKind::NotFound, "no such bucket"));
        }
        let mut bytes = 0;
        while let Some(piece) = body.try_next().await? {
            bytes += piece.len();
        }
        Ok(format!("{method} {} {bytes}", String::from_utf8_lossy(&head)).into())
    };
    wire::response(answer.await)
}

fn now_ms() -> u64 {
    std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap().as_millis() as u64
}

fn message(pieces: usize, piece_bytes: usize) -> Message {
    let piece = Bytes::from(vec![7; piece_bytes]);
    let pieces = stream::iter((0..pieces).map(move |_| Ok(piece.clone())));
    Message {
        head: Bytes::from_static(b"head"),
        pieces: Some(Box::pin(pieces)),
        throttle: Arc::new(Throttle::new(None)),
    }
}

/// Starts a relay to `address` that counts how often the server sends something.
async fn start_counting_relay(address: SocketAddr) -> (SocketAddr, Arc<AtomicUsize>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let relay = listener.local_addr().unwrap();
    let replies = Arc::<AtomicUsize>::default();
    let counter = replies.clone();
    tokio::spawn(async move {
        while let Ok((near, _)) = listener.accept().await {
            let near = near.into_split();
            let far = TcpStream::connect(address).await.unwrap().into_split();
            for (mut from, mut to, counter) in [(near.0, far.1, None), (far.0, near.1, Some(counter.clone()))] {
                tokio::spawn(async move {
                    let mut buffer = vec![0; 256 * 1024];
                    while let Ok(bytes @ 1..) = from.read(&mut buffer).await {
                        counter.iter().for_each(|counter| _ = counter.fetch_add(1, Ordering::Relaxed));
                        if to.write_all(&buffer[..bytes]).await.is_err() {
                            return;
                        }
                    }
                });
            }
        }
    });
    (relay, replies)
}

#[tokio::test]
async fn a_call_carries_a_head_and_a_payload_and_returns_a_response_or_an_error() {
    let pair = Pair::new();
    let route = pair.route(&[pair.serve().await]);
    assert_eq!(route.call("put", message(0, 0)).await.unwrap(), "put head 0");
    assert_eq!(route.call("put", message(3, 1_000_001)).await.unwrap(), "put head 3000003");
    let refused = route.call("refuse", message(0, 0)).await.unwrap_err();
    assert_eq!((refused.kind(), refused.to_string().as_str()), (ErrorKind::NotFound, "no such bucket"));
    // An error in reading the object's data is returned to the caller, and the server does not accept the incomplete
    // body as complete.
    let broken = stream::iter([Ok(Bytes::from_static(b"x")), Err(Error::new(ErrorKind::Corrupt, "no good copy"))]);
    let broken = Message { pieces: Some(Box::pin(broken)), ..message(0, 0) };
    assert_eq!(route.call("put", broken).await.unwrap_err().kind(), ErrorKind::Corrupt);
}

#[tokio::test]
async fn a_call_takes_a_few_round_trips_however_much_it_carries() {
    let pair = Pair::new();
    let (relay, replies) = start_counting_relay(pair.serve().await).await;
    let route = pair.route(&[relay]);
    route.call("put", message(0, 0)).await.unwrap();
    let before = replies.load(Ordering::Relaxed);
    assert_eq!(route.call("put", message(16, 1 << 20)).await.unwrap(), format!("put head {}", 16 << 20));
    // A sender that waited after each of the 16 pieces would cause at least 16 replies.
    let replies = replies.load(Ordering::Relaxed) - before;
    assert!((1..8).contains(&replies), "{replies}");
}

#[tokio::test]
async fn a_region_that_is_down_fails_fast_and_another_address_is_tried() {
    let pair = Pair::new();
    let closed = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
    let route = pair.route(&[closed]);
    for _ in 0..3 {
        assert_eq!(route.call("put", message(0, 0)).await.unwrap_err().kind(), ErrorKind::Unavailable);
    }
    let route = pair.route(&[closed, pair.serve().await]);
    assert_eq!(route.call("put", message(0, 0)).await.unwrap(), "put head 0");
}

#[tokio::test]
async fn a_region_that_is_back_is_found_soon_however_long_it_was_away() {
    let pair = Pair::new();
    let closed = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
    let route = pair.route(&[closed]);
    tokio::time::pause();
    for _ in 0..50 {
        assert_eq!(route.call("put", message(0, 0)).await.unwrap_err().kind(), ErrorKind::Unavailable);
        tokio::time::advance(Duration::from_secs(1)).await;
    }
    tokio::time::advance(Duration::from_secs(1)).await;
    tokio::time::resume();
    pair.serve_at(closed).await;
    assert_eq!(route.call("put", message(0, 0)).await.unwrap(), "put head 0");
}

/// The peer's kernel buffers are full and no data moves, as on a link that is cut.
#[tokio::test]
async fn a_call_on_a_dead_connection_fails_before_the_stall_timeout() {
    let pair = Pair::new();
    let route = pair.route(&[pair.serve().await]);
    let error = route.call("silent", message(64, 1 << 20)).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::OutcomeUnknown, "{error}");
    assert!(!error.to_string().contains("no progress"), "timed out like a call on a live connection: {error}");
}

#[tokio::test]
async fn an_unknown_region_gets_an_error_that_says_so() {
    let pair = Pair::new();
    let stranger = Pair::new();
    let address = pair.serve().await;
    let route = Pair { here: stranger.here, there: pair.there }.route(&[address]);
    let error = route.call("put", message(0, 0)).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
    assert!(error.to_string().contains("refused this cluster"), "{error}");
    // Another server is not accepted as the region, either.
    let error = Pair::new().route(&[address]).call("put", message(0, 0)).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
}

#[tokio::test]
async fn a_stalled_call_times_out() {
    let pair = Pair::new();
    let route = pair.route(&[pair.serve().await]);
    route.call("put", message(0, 0)).await.unwrap();
    tokio::time::pause();
    let begun = Instant::now();
    let error = route.call("silent", message(0, 0)).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::OutcomeUnknown, "{error}");
    assert!(begun.elapsed() < 2 * STALL_MAX);
}

#[tokio::test]
async fn a_limit_is_kept_by_all_calls_together() {
    let pair = Pair::new();
    let route = pair.route(&[pair.serve().await]);
    let throttle = Arc::new(Throttle::new(Some(4 << 20)));
    let limited = || Message { throttle: throttle.clone(), ..message(4, 512 << 10) };
    let begun = Instant::now();
    let (one, other) = tokio::join!(route.call("put", limited()), route.call("put", limited()));
    assert!(one.is_ok() && other.is_ok());
    assert!(begun.elapsed() > Duration::from_millis(800), "{:?}", begun.elapsed());
}
