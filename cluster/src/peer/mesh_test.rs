//! Tests the limits of real connections over loopback, and the effect of a broken network on calls.

mod abandoned;
mod authentication;
mod idle;
mod local_nodes;
mod two_starts;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use onggi_storage_engine::env::{Clock, SystemClock};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::authority::{Authority, PeerCredentials, PeerKey};
use super::dial::{Dial, Dialed};
use super::frame::{FRAME_BYTES_MAX, Frame, Outgoing};
use super::limits::{BULK_CONNECTIONS, BULK_REQUESTS_MAX};
use super::tls::{self, TlsIdentity};
use super::{
    AddressBook, Caller, Class, Handler, Handlers, Liveness, Mesh, MeshOptions, Method, Payload, PeerEntry, PeerLimits,
    Transport,
};
use crate::error::{Error, ErrorKind, Result};
use crate::id::{ClusterId, DiskId, NodeId};
use crate::peer::dial::Hello;
use crate::testing::until;

const CLUSTER: ClusterId = [0xC1; 16];
const ANNA: NodeId = NodeId(1);
const BERTA: NodeId = NodeId(2);
/// Only a failing test waits this long.
const LIMIT: Duration = Duration::from_secs(30);
/// The timeout for a stalled peer, in tests that wait for it to expire. It is longer than the stalls of a busy machine.
const STALL: Duration = Duration::from_secs(3);

fn disk(node: NodeId) -> DiskId {
    [node.0 as u8; 16]
}

fn authority(cluster: ClusterId) -> Authority {
    Authority::create(cluster, SystemClock.unix_ms()).expect("an authority")
}

fn credentials(authority: &Authority, node: NodeId) -> PeerCredentials {
    let key = PeerKey::generate().expect("a key");
    let certificate = authority.issue_node(node, &key.public_key().expect("its point"), SystemClock.unix_ms());
    PeerCredentials { certificate: certificate.expect("issues"), key, authority: authority.certificate().clone() }
}

/// Returns limits with frequent checks, under which a peer that is only slow never times out. Tests of timeouts set
/// their own limits.
fn lenient_limits() -> PeerLimits {
    PeerLimits {
        connect_timeout: LIMIT,
        handshake_timeout: LIMIT,
        stall_timeout: LIMIT,
        backoff_min: Duration::from_millis(10),
        backoff_max: Duration::from_millis(100),
        ping_interval: Duration::from_millis(50),
        down_after: LIMIT,
        drain_timeout: LIMIT,
        ..PeerLimits::default()
    }
}

fn handler<F>(answer: impl Fn(Caller, Bytes) -> F + Send + Sync + 'static) -> impl Handler
where
    F: Future<Output = Result<Payload>> + Send + 'static,
{
    move |from: Caller, payload: Bytes| -> BoxFuture<'static, Result<Payload>> { answer(from, payload).boxed() }
}

/// PROPOSE and CHUNK_APPEND return the request, READ_INDEX returns the caller, and CHUNK_READ returns many bytes.
fn handlers() -> Handlers {
    Handlers::new()
        .with(Method::PROPOSE, handler(|_, payload| async { Ok(vec![payload]) }))
        .with(Method::CHUNK_APPEND, handler(|_, payload| async { Ok(vec![payload]) }))
        .with(Method::READ_INDEX, handler(|from, _| async move { Ok(vec![Bytes::from(format!("{from:?}"))]) }))
        .with(Method::JOIN, handler(|from, _| async move { Ok(vec![Bytes::from(format!("{from:?}"))]) }))
        .with(
            Method::GROUP_STATUS,
            handler(|_, _| async { Err(Error::new(ErrorKind::NotLeader, "somebody else leads")) }),
        )
}

struct Cluster {
    authority: Authority,
    book: AddressBook,
    anna: Mesh,
    stop_berta: CancellationToken,
    berta_address: String,
    berta_limits: PeerLimits,
}

impl Cluster {
    /// Starts two nodes: Berta is the server, and Anna is the caller.
    async fn start(handlers: Handlers) -> Self {
        Self::start_with(handlers, lenient_limits()).await
    }

    async fn start_with(handlers: Handlers, berta_limits: PeerLimits) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("binds");
        let berta_address = listener.local_addr().expect("address").to_string();
        let entry = |node, address: &str| (node, PeerEntry { address: address.to_owned(), disk: disk(node) });
        let book = AddressBook::new(BTreeMap::from([entry(ANNA, "127.0.0.1:1"), entry(BERTA, &berta_address)]));
        let authority = authority(CLUSTER);
        let anna = mesh(&authority, ANNA, book.clone());
        tokio::spawn(anna.clone().run(CancellationToken::new()));
        let stop_berta = CancellationToken::new();
        let mut cluster = Self { authority, book, anna, stop_berta, berta_address, berta_limits };
        cluster.serve_berta(listener, handlers);
        cluster
    }

    fn serve_berta(&mut self, listener: TcpListener, handlers: Handlers) {
        self.stop_berta = CancellationToken::new();
        let berta = mesh_with(&self.authority, BERTA, self.book.clone(), self.berta_limits.clone());
        tokio::spawn(berta.serve(listener, handlers, self.stop_berta.clone()));
    }

    async fn call(&self, method: Method, payload: Payload) -> Result<Bytes> {
        self.anna.call(BERTA, method, payload, LIMIT).await
    }

    async fn echoes(&self) -> bool {
        let payload = vec![Bytes::from_static(b"hello")];
        self.call(Method::PROPOSE, payload).await.is_ok_and(|answer| answer == "hello")
    }

    /// Connects to Berta like Anna would, except for what a test changes.
    async fn dial(&self, as_node: PeerCredentials, hello: Hello) -> Result<Dialed> {
        let config = TlsIdentity::for_member(&as_node)?.client;
        let server_name = tls::server_name(BERTA, CLUSTER)?;
        let limits = lenient_limits();
        let connect_timeout = limits.connect_timeout;
        let handshake_timeout = limits.handshake_timeout;
        let stall_timeout = limits.stall_timeout;
        Dial {
            address: &self.berta_address,
            config,
            server_name,
            hello,
            connect_timeout,
            handshake_timeout,
            stall_timeout,
        }
        .dial()
        .await
    }

    async fn dial_as_anna(&self, class: Class) -> Dialed {
        self.dial(credentials(&self.authority, ANNA), self.anna.inner.hello(class)).await.expect("is let in")
    }
}

fn mesh(authority: &Authority, node: NodeId, book: AddressBook) -> Mesh {
    mesh_with(authority, node, book, lenient_limits())
}

fn mesh_with(authority: &Authority, node: NodeId, book: AddressBook, limits: PeerLimits) -> Mesh {
    let credentials = credentials(authority, node);
    let cluster = CLUSTER;
    let disk = disk(node);
    let release = "test".to_owned();
    let liveness = Liveness::default();
    Mesh::new(MeshOptions { node, cluster, disk, release, credentials, book, limits, liveness }).expect("a mesh")
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_come_back_with_their_own_answers() {
    let cluster = Cluster::start(handlers()).await;
    assert_eq!(cluster.call(Method::READ_INDEX, Vec::new()).await.expect("answers"), "Node(NodeId(1))");
    let calls = (0..500_u32).map(|number| {
        let method = if number % 2 == 0 { Method::PROPOSE } else { Method::CHUNK_APPEND };
        let pieces = vec![Bytes::from(number.to_string()), Bytes::from(vec![b'x'; (number * 37 % 70_000) as usize])];
        let expected = pieces.concat();
        let call = cluster.call(method, pieces);
        async move { (call.await.expect("answers"), expected) }
    });
    for (answer, expected) in join_all(calls).await {
        assert_eq!(answer, expected);
    }
    let error = cluster.call(Method::GROUP_STATUS, Vec::new()).await.expect_err("fails");
    assert_eq!(error.kind(), ErrorKind::NotLeader);
    assert!(error.to_string().contains("somebody else leads"), "{error}");
    assert_eq!(cluster.call(Method::VIEW_GET, Vec::new()).await.expect_err("none").kind(), ErrorKind::NotFound);
    until("a round trip", async || cluster.anna.round_trip(BERTA).is_some()).await;
    println!("round trip {:?}", cluster.anna.round_trip(BERTA));
}

/// Runs on one thread, so that a lane cannot send anything before the next call is added to it.
#[tokio::test]
async fn the_largest_payload_goes_through_and_a_larger_one_is_refused_before_it_is_sent() {
    let cluster = Cluster::start(handlers()).await;
    let largest = Bytes::from(vec![7; FRAME_BYTES_MAX - 11]);
    assert_eq!(cluster.call(Method::CHUNK_APPEND, vec![largest.clone()]).await.expect("goes through"), largest);
    let larger = vec![largest, Bytes::from_static(b"1")];
    let refused = cluster.call(Method::CHUNK_APPEND, larger).await.expect_err("too large");
    assert_eq!(refused.kind(), ErrorKind::Internal);
    let much = || vec![Bytes::from(vec![0; 16 * 1024 * 1024])];
    // This is three times what a lane may hold, without any time to send it.
    let calls: Vec<_> = (0..24).map(|_| cluster.anna.call(BERTA, Method::CHUNK_APPEND, much(), 12 * LIMIT)).collect();
    let outcomes = join_all(calls).await;
    let refused: Vec<_> = outcomes.iter().filter_map(|outcome| outcome.as_ref().err().map(Error::kind)).collect();
    assert!(!refused.is_empty() && refused.iter().all(|kind| *kind == ErrorKind::Overloaded), "{refused:?}");
    assert!(cluster.echoes().await);
}

#[tokio::test(flavor = "multi_thread")]
async fn control_calls_are_handled_in_the_order_in_which_they_were_made() {
    let (seen, mut order) = mpsc::unbounded_channel();
    let record = move |_: Caller, payload: Bytes| -> BoxFuture<'static, Result<Payload>> {
        seen.send(payload).expect("the test listens");
        async { Ok(Vec::new()) }.boxed()
    };
    let cluster = Cluster::start(Handlers::new().with(Method::RAFT_APPEND, record)).await;
    let call = |number: u32| {
        let payload = vec![Bytes::copy_from_slice(&number.to_be_bytes())];
        cluster.anna.call(BERTA, Method::RAFT_APPEND, payload, LIMIT)
    };
    let calls: Vec<_> = (0..500).map(call).collect();
    for done in join_all(calls.into_iter().rev()).await {
        done.expect("is handled");
    }
    for number in 0..500_u32 {
        assert_eq!(order.recv().await.expect("came"), number.to_be_bytes()[..]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_protocol_violation_closes_its_connection_and_no_other() {
    let cluster = Cluster::start(handlers()).await;
    let frames: [&[u8]; 5] = [
        b"\xff\xff\xff\xff",
        b"\0\0\0\x09\x09\0\0\0\0\0\0\0\0",
        b"\0\0\0\x01\x01",
        b"\0\0\0\x09\x02\0\0\0\0\0\0\0\x05",
        b"GET / HTTP/1.1\r\n\r\n",
    ];
    for garbage in frames {
        let Dialed { mut reader, mut writer, .. } = cluster.dial_as_anna(Class::Control).await;
        let frame = Outgoing { header: Bytes::copy_from_slice(garbage), payload: Vec::new() };
        writer.send(&frame).await.expect("writes");
        let end = tokio::time::timeout(LIMIT, reader.next(FRAME_BYTES_MAX)).await.expect("is closed");
        assert!(matches!(end, Ok(None) | Err(_)), "{end:?}");
    }
    // Send a call for bulk data on a control connection.
    let Dialed { mut reader, mut writer, .. } = cluster.dial_as_anna(Class::Control).await;
    writer.send(&Outgoing::request(1, Method::CHUNK_APPEND, Vec::new())).await.expect("writes");
    let answer = reader.next(FRAME_BYTES_MAX).await.expect("reads");
    assert!(matches!(answer, Some(Frame::Failure { call: 1, kind: ErrorKind::Conflict, .. })), "{answer:?}");
    assert!(cluster.echoes().await);
}

#[tokio::test(flavor = "multi_thread")]
async fn silent_connections_are_closed() {
    let limits = PeerLimits { handshake_timeout: Duration::from_secs(1), ..lenient_limits() };
    let cluster = Cluster::start_with(handlers(), limits).await;
    // Open as many connections as may be in their handshake at once, and send nothing on them.
    let mut silent = Vec::new();
    for _ in 0..super::limits::HANDSHAKES_MAX {
        silent.push(TcpStream::connect(&cluster.berta_address).await.expect("connects"));
    }
    let mut answer = Vec::new();
    let all_closed = async {
        for mut connection in silent {
            connection.read_to_end(&mut answer).await.expect("reads");
        }
    };
    tokio::time::timeout(LIMIT, all_closed).await.expect("are closed, not one after the other");
    assert!(answer.is_empty());
    until("others are let in again", async || cluster.echoes().await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connection_that_stops_in_a_frame_is_closed() {
    let cluster = Cluster::start_with(handlers(), PeerLimits { stall_timeout: STALL, ..lenient_limits() }).await;
    let Dialed { mut reader, mut writer, .. } = cluster.dial_as_anna(Class::Bulk).await;
    let half = Outgoing { header: Bytes::from_static(b"\0\0\x10\0\x01\0\0\0"), payload: Vec::new() };
    writer.send(&half).await.expect("writes");
    let end = tokio::time::timeout(LIMIT, reader.next(FRAME_BYTES_MAX)).await.expect("is closed");
    assert!(matches!(end, Ok(None) | Err(_)), "{end:?}");
    assert!(cluster.echoes().await);
}

#[tokio::test(flavor = "multi_thread")]
async fn work_for_a_caller_that_reads_no_responses_is_bounded() {
    let working = Arc::new(AtomicUsize::new(0));
    let most = Arc::new(AtomicUsize::new(0));
    let at_work = working.clone();
    let most_at_work = most.clone();
    let large = handler(move |_, _| {
        let working = at_work.clone();
        let most = most_at_work.clone();
        async move {
            most.fetch_max(working.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
            tokio::time::sleep(Duration::from_millis(20)).await;
            working.fetch_sub(1, Ordering::SeqCst);
            Ok(vec![Bytes::from(vec![0; 4 * 1024 * 1024])])
        }
    });
    let limits = PeerLimits { stall_timeout: STALL, ..lenient_limits() };
    let cluster = Cluster::start_with(handlers().with(Method::CHUNK_READ, large), limits).await;
    let Dialed { reader, mut writer, .. } = cluster.dial_as_anna(Class::Bulk).await;
    let mut sent = 0_u64;
    let start = Instant::now();
    // Send requests until the server closes the connection because its responses are not read.
    while writer.send(&Outgoing::request(sent + 1, Method::CHUNK_READ, Vec::new())).await.is_ok() {
        sent += 1;
        assert!(start.elapsed() < LIMIT, "the connection is still open");
        tokio::time::sleep(Duration::from_micros(200)).await;
    }
    drop(reader);
    assert!(sent > BULK_REQUESTS_MAX as u64);
    assert!(most.load(Ordering::SeqCst) <= BULK_REQUESTS_MAX, "{most:?} at a time");
    assert!(cluster.echoes().await);
}

#[tokio::test(flavor = "multi_thread")]
async fn chunks_do_not_hold_up_heartbeats() {
    let working = Arc::new(AtomicUsize::new(0));
    let finish = CancellationToken::new();
    let at_work = working.clone();
    let finished = finish.clone();
    let held_up = handler(move |_, payload| {
        at_work.fetch_add(1, Ordering::SeqCst);
        finished.clone().cancelled_owned().map(move |()| Ok(vec![payload]))
    });
    let cluster = Cluster::start(handlers().with(Method::CHUNK_READ, held_up)).await;
    // Make twice as many calls as Berta processes at once. Some of them wait on every bulk connection, and further
    // calls would wait too.
    let works_on_max = BULK_CONNECTIONS * BULK_REQUESTS_MAX;
    let chunk = Bytes::from(vec![1; 256 * 1024]);
    let calls = (0..2 * works_on_max).map(|_| cluster.anna.call(BERTA, Method::CHUNK_READ, vec![chunk.clone()], LIMIT));
    let calls = tokio::spawn(join_all(calls.collect::<Vec<_>>()));
    until("Berta works on all that she can", async || working.load(Ordering::SeqCst) == works_on_max).await;
    assert!(cluster.echoes().await);
    assert_eq!(working.load(Ordering::SeqCst), works_on_max, "the chunks still wait");
    finish.cancel();
    assert!(calls.await.expect("ends").into_iter().all(|answer| answer.is_ok_and(|answer| answer == chunk)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_stops_is_down_and_up_again_when_it_serves_again() {
    let mut cluster = Cluster::start(handlers()).await;
    assert!(cluster.anna.is_up(BERTA) && cluster.echoes().await);
    cluster.stop_berta.cancel();
    until("it counts as down", async || !cluster.anna.is_up(BERTA)).await;
    let start = Instant::now();
    let refused = cluster.call(Method::PROPOSE, Vec::new()).await.expect_err("nobody is there");
    assert_eq!(refused.kind(), ErrorKind::Unavailable);
    assert!(start.elapsed() < LIMIT / 2, "long before its limit");
    let listener = TcpListener::bind(&cluster.berta_address).await.expect("binds again");
    cluster.serve_berta(listener, handlers());
    until("it is back", async || cluster.anna.is_up(BERTA)).await;
    assert!(cluster.echoes().await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_was_down_for_long_is_found_though_nobody_calls_it() {
    let mut cluster = Cluster::start(handlers()).await;
    let limits = PeerLimits { idle_timeout: Duration::from_millis(200), ..lenient_limits() };
    let anna = mesh_with(&cluster.authority, ANNA, cluster.book.clone(), limits);
    tokio::spawn(anna.clone().run(CancellationToken::new()));
    let call = async || anna.call(BERTA, Method::PROPOSE, Vec::new(), LIMIT).await;
    call().await.expect("answers");
    cluster.stop_berta.cancel();
    until("it counts as down", async || call().await.is_err() && !anna.is_up(BERTA)).await;
    tokio::time::sleep(Duration::from_millis(500)).await;
    let listener = TcpListener::bind(&cluster.berta_address).await.expect("binds again");
    cluster.serve_berta(listener, handlers());
    until("it is back", async || anna.is_up(BERTA)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_connects_again_and_again_loses_its_oldest_connections_only() {
    let cluster = Cluster::start(handlers()).await;
    let mut connections = Vec::new();
    for _ in 0..20 {
        connections.push(cluster.dial_as_anna(Class::Control).await);
    }
    let mut open = 0;
    for Dialed { mut reader, mut writer, .. } in connections {
        let asked = writer.send(&Outgoing::request(1, Method::PING, Vec::new())).await;
        let answer = reader.next(FRAME_BYTES_MAX).await;
        if asked.is_ok() && matches!(answer, Ok(Some(Frame::Response { .. }))) {
            open += 1;
        } else {
            assert_eq!(open, 0, "the newest ones stay");
        }
    }
    assert!((5..20).contains(&open), "{open} stayed");
    assert!(cluster.echoes().await);
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_in_progress_are_still_answered_when_a_node_stops() {
    let begun = Arc::new(Notify::new());
    let finish = Arc::new(Notify::new());
    let slow = handler({
        let begun = begun.clone();
        let finish = finish.clone();
        move |_, payload| {
            let begun = begun.clone();
            let finish = finish.clone();
            async move {
                begun.notify_one();
                finish.notified().await;
                Ok(vec![payload])
            }
        }
    });
    let cluster = Cluster::start(Handlers::new().with(Method::READ_INDEX, slow)).await;
    let call = cluster.anna.call(BERTA, Method::READ_INDEX, vec![Bytes::from_static(b"last")], LIMIT);
    let call = tokio::spawn(call);
    begun.notified().await;
    cluster.stop_berta.cancel();
    finish.notify_one();
    assert_eq!(call.await.expect("ends").expect("is answered"), "last");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_is_removed_from_the_address_book_is_disconnected() {
    let cluster = Cluster::start(handlers()).await;
    let Dialed { mut reader, .. } = cluster.dial_as_anna(Class::Control).await;
    let entry = cluster.book.get(BERTA).expect("is there");
    cluster.book.replace(BTreeMap::from([(BERTA, entry)]));
    let end = tokio::time::timeout(LIMIT, reader.next(FRAME_BYTES_MAX)).await.expect("is closed");
    assert!(matches!(end, Ok(Some(Frame::Goodbye) | None) | Err(_)), "{end:?}");
    until("calls are refused, too", async || cluster.call(Method::PROPOSE, Vec::new()).now_or_never().is_some()).await;
}

/// Starts a proxy between Anna and Berta that either forwards bytes or holds them back.
async fn proxy(to: String) -> (String, watch::Sender<bool>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("binds");
    let address = listener.local_addr().expect("address").to_string();
    let (open, is_open) = watch::channel(true);
    tokio::spawn(async move {
        while let Ok((near, _)) = listener.accept().await {
            let Ok(far) = TcpStream::connect(&to).await else { continue };
            let (near_read, near_write) = near.into_split();
            let (far_read, far_write) = far.into_split();
            for (mut read, mut write) in [(near_read, far_write), (far_read, near_write)] {
                let mut is_open = is_open.clone();
                tokio::spawn(async move {
                    let mut buffer = vec![0; 64 * 1024];
                    while let Ok(bytes @ 1..) = read.read(&mut buffer).await {
                        let _ = is_open.wait_for(|open| *open).await;
                        if write.write_all(&buffer[..bytes]).await.is_err() {
                            return;
                        }
                    }
                });
            }
        }
    });
    (address, open)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_that_falls_silent_is_noticed_and_found_again() {
    let cluster = Cluster::start(handlers()).await;
    let (address, open) = proxy(cluster.berta_address.clone()).await;
    let book = AddressBook::new(BTreeMap::from([(BERTA, PeerEntry { address, disk: disk(BERTA) })]));
    let limits = PeerLimits { down_after: STALL, ..lenient_limits() };
    let anna = mesh_with(&cluster.authority, ANNA, book, limits);
    tokio::spawn(anna.clone().run(CancellationToken::new()));
    let call = |limit| anna.call(BERTA, Method::PROPOSE, Vec::new(), limit);
    call(LIMIT).await.expect("answers");
    open.send(false).expect("the proxy runs");
    let start = Instant::now();
    let outcome = call(LIMIT).await.expect_err("no answer comes");
    assert_eq!(outcome.kind(), ErrorKind::OutcomeUnknown, "it was sent");
    assert!(start.elapsed() < LIMIT / 2, "long before its limit: {:?}", start.elapsed());
    assert!(!anna.is_up(BERTA));
    let unsent = call(Duration::from_millis(50)).await.expect_err("no connection");
    assert_eq!(unsent.kind(), ErrorKind::Unavailable, "it was not sent");
    open.send(true).expect("the proxy runs");
    until("it is back", async || anna.is_up(BERTA)).await;
    call(LIMIT).await.expect("answers");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_node_is_told_so_and_an_unknown_one_may_try_again() {
    let cluster = Cluster::start(handlers()).await;
    let berta = BTreeMap::from([(BERTA, cluster.book.get(BERTA).expect("is there"))]);
    cluster.book.replace(berta);
    assert_eq!(cluster.call(Method::PROPOSE, Vec::new()).await.expect_err("unknown").kind(), ErrorKind::Unavailable);
    assert!(cluster.anna.wait_until_removed().now_or_never().is_none());
    cluster.book.set_removed(BTreeSet::from([ANNA]));
    let why = tokio::time::timeout(LIMIT, async {
        let told = cluster.anna.wait_until_removed();
        tokio::pin!(told);
        loop {
            let _refused = cluster.call(Method::PROPOSE, Vec::new()).await;
            if let Ok(why) = tokio::time::timeout(Duration::from_millis(20), &mut told).await {
                return why;
            }
        }
    });
    let why = why.await.expect("is told");
    assert!(why.contains("disk 1 was removed from the cluster"), "{why}");
}
