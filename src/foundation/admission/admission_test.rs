//! Tests requests from their arrival to their end, without a gateway.

use std::net::{IpAddr, Ipv4Addr};
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::Waker;
use std::time::Duration;

use http::StatusCode;
use onggi_config::Config;
use onggi_config::gateway::GatewayConfig;
use onggi_config::setting::ByteSize;
use onggi_metadata::id::UserId;
use onggi_metadata::rate_limit::{RateLimitRecord, RateSubject};
use tokio::time::{Instant, advance};

use crate::memory::MemoryPlan;
use crate::ticket::{self, Sender, with_ticket};
use crate::{
    Admission, Arrival, Connection, ConnectionShare, Overload, RequestSlot, SessionMemory, Shares, WaitLimitExceeded,
};

const ARRIVAL: Arrival = Arrival { address: IpAddr::V4(Ipv4Addr::LOCALHOST), may_wait: true, is_for_operators: false };
const ANA: Sender = Sender::User(UserId(2));
const BOB: Sender = Sender::User(UserId(3));

const EVE: Sender = Sender::User(UserId(4));
/// Longer than a client may stall.
const LONG: Duration = Duration::from_secs(4);

/// A mock connection that has transferred nothing since it was opened.
struct Line {
    waiting: AtomicUsize,
    last_work: parking_lot::Mutex<Option<Instant>>,
    share: ConnectionShare,
    opened: Instant,
    is_idle: bool,
    is_closed: AtomicBool,
}

impl Default for Line {
    fn default() -> Self {
        let (waiting, share, is_closed) = Default::default();
        Self { waiting, last_work: None.into(), share, opened: Instant::now(), is_idle: false, is_closed }
    }
}

impl Connection for Line {
    fn wait_begins(&self) {
        self.waiting.fetch_add(1, Ordering::Relaxed);
    }

    fn wait_ends(&self) {
        self.waiting.fetch_sub(1, Ordering::Relaxed);
    }

    fn note_work(&self) {
        *self.last_work.lock() = Some(Instant::now());
    }

    fn share(&self) -> &ConnectionShare {
        &self.share
    }

    fn has_requests(&self) -> bool {
        !self.is_idle
    }

    fn last_transfer(&self) -> Instant {
        self.opened
    }

    fn close(&self) {
        self.is_closed.store(true, Ordering::Relaxed);
    }
}

fn count(count: usize) -> NonZeroUsize {
    NonZeroUsize::new(count).unwrap()
}

/// Returns the admission control of a listener, with a memory limit of 512 MiB.
fn listener(gateway: &GatewayConfig) -> Arc<Admission> {
    let mut config = Config::default();
    config.node.memory_bytes = Some(ByteSize::mib(512));
    Admission::new(gateway, gateway.connections_max, Shares::new(&MemoryPlan::from_config(&config)))
}

fn admission(working: usize, waiting: usize, of_user: usize) -> Arc<Admission> {
    listener(&GatewayConfig {
        requests_max: count(working),
        waiting_max: count(waiting),
        waiting_per_user_max: count(of_user),
        ..GatewayConfig::default()
    })
}

/// Admits a request on its own connection, and then runs `calls` as its API would.
async fn request(
    admission: &Arc<Admission>,
    calls: impl Future<Output = Result<(), Overload>>,
) -> Result<RequestSlot, Overload> {
    let slot = admission.admit(Arc::<Line>::default(), ARRIVAL).unwrap();
    with_ticket(Some(slot.clone()), calls).await.map(|()| slot)
}

/// Sends requests until one is refused.
async fn flood<F>(admission: &Arc<Admission>, calls: impl Fn() -> F) -> (Vec<RequestSlot>, Overload)
where
    F: Future<Output = Result<(), Overload>>,
{
    let mut slots = Vec::new();
    loop {
        match request(admission, calls()).await {
            Ok(slot) => slots.push(slot),
            Err(overload) => return (slots, overload),
        }
    }
}

async fn upload(sender: Sender, bytes: u64) -> Result<(), Overload> {
    ticket::admit(sender).await?;
    ticket::expect_upload(Some(bytes));
    ticket::buffer_upload(20 << 20).await
}

/// Like `request`, but on the given connection, and with a body that blocks other streams until it is read.
async fn stream(
    admission: &Arc<Admission>,
    line: &Arc<Line>,
    calls: impl Future<Output = Result<(), Overload>>,
) -> Result<RequestSlot, Overload> {
    let slot = admission.admit(line.clone(), Arrival { may_wait: false, ..ARRIVAL }).unwrap();
    with_ticket(Some(slot.clone()), calls).await.map(|()| slot)
}

/// Records that the request is waiting for its body. Returns `false` if the request was cancelled.
fn awaits_body(slot: &RequestSlot) -> bool {
    slot.note_body_read_poll(Some(Waker::noop()))
}

#[test]
fn requests_over_the_limit_are_refused_until_one_ends() {
    let admission = admission(2, 1, 1);
    let first = admission.admit(Arc::<Line>::default(), ARRIVAL).unwrap();
    let _second = admission.admit(Arc::<Line>::default(), ARRIVAL).unwrap();
    assert!(admission.admit(Arc::<Line>::default(), ARRIVAL).is_none());
    let in_extensions = first.clone();
    first.release_slot();
    assert!(admission.admit(Arc::<Line>::default(), ARRIVAL).is_some());
    drop(in_extensions);
}

#[test]
fn a_waiting_request_frees_its_slot_for_others() {
    let admission = admission(1, 3, 2);
    let line = Arc::new(Line::default());
    let wait = |user| admission.admit(line.clone(), ARRIVAL).unwrap().wait(UserId(user));
    let first = wait(1).unwrap();
    let _second = wait(1).unwrap();
    assert_eq!(wait(1).err(), Some(WaitLimitExceeded::PerUser(NonZeroUsize::new(2).unwrap())));
    let _other = wait(2).unwrap();
    assert_eq!(wait(3).err(), Some(WaitLimitExceeded::Total));
    assert_eq!(line.waiting.load(Ordering::Relaxed), 3);
    drop(first);
    assert_eq!(line.waiting.load(Ordering::Relaxed), 2);
    let _third = wait(1).unwrap();
}

#[test]
fn a_request_that_may_not_wait_keeps_its_slot() {
    let admission = admission(1, 1, 1);
    let _waiting = admission.admit(Arc::<Line>::default(), ARRIVAL).unwrap().wait(UserId(1)).unwrap();
    let slot = admission.admit(Arc::<Line>::default(), ARRIVAL).unwrap();
    assert!(slot.wait(UserId(2)).is_err());
    assert!(admission.admit(Arc::<Line>::default(), ARRIVAL).is_none());
}

#[tokio::test]
async fn the_heaviest_party_is_refused_whichever_resource_is_short() {
    let usual = GatewayConfig::default;
    for (gateway, served, short) in [
        (GatewayConfig { requests_max: count(16), ..usual() }, 14, Overload::Slots),
        (GatewayConfig { connections_max: count(16), ..usual() }, 14, Overload::Connections),
        (usual(), 280, Overload::Memory),
    ] {
        let admission = listener(&gateway);
        let (of_ana, refusal) = flood(&admission, || ticket::admit(ANA)).await;
        assert_eq!((of_ana.len(), refusal), (served, short));
        assert!(request(&admission, ticket::admit(BOB)).await.is_ok(), "{short:?}");
    }
}

#[tokio::test]
async fn anonymous_clients_do_not_lock_out_a_user_at_the_same_address() {
    let admission = admission(16, 1, 1);
    let (of_strangers, refusal) = flood(&admission, || async { ticket::await_body() }).await;
    assert_eq!((of_strangers.len(), refusal), (14, Overload::Slots));
    assert!(request(&admission, upload(ANA, 1000)).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn stalled_uploads_hold_up_only_the_large_ones_of_their_user() {
    let admission = listener(&GatewayConfig::default());
    let (of_ana, refusal) = flood(&admission, || upload(ANA, 1 << 30)).await;
    assert_eq!((of_ana.len(), refusal), (4, Overload::Memory));
    assert!(request(&admission, upload(ANA, 64 << 10)).await.is_ok());
    assert!(request(&admission, upload(BOB, 1 << 30)).await.is_ok());
    let next_part = with_ticket(Some(of_ana[0].clone()), ticket::buffer_upload(20 << 20));
    assert_eq!(next_part.await, Ok(()), "who has begun can finish");
    assert_eq!(admission.shares.in_use().buffer_bytes, 80 << 20);
    drop(of_ana);
    assert_eq!(admission.shares.in_use().buffer_bytes, 0);
}

#[tokio::test(start_paused = true)]
async fn a_request_counts_once_and_a_denied_one_not_for_the_bucket() {
    let admission = listener(&GatewayConfig::default());
    let limit = |subject| RateLimitRecord { subject, requests_per_second: Some(1), bytes_per_second: None };
    let subjects = [RateSubject::User(UserId(2)), RateSubject::Bucket("jars".to_owned())];
    admission.shares.set_rate_limits(subjects.map(limit).into());
    let get = |sender: Sender| async move {
        ticket::admit(sender.clone()).await?;
        ticket::admit(sender).await?;
        ticket::enter_bucket("jars")
    };
    request(&admission, get(Sender::VisitorOf(UserId(2)))).await.unwrap().on_response_ready(StatusCode::FORBIDDEN, 0);
    request(&admission, get(ANA)).await.unwrap().on_response_ready(StatusCode::OK, 0);
    assert_eq!(request(&admission, ticket::admit(ANA)).await.err(), Some(Overload::Rate));
    assert_eq!(request(&admission, get(BOB)).await.err(), Some(Overload::Rate));
    assert!(request(&admission, ticket::admit(BOB)).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn visitors_who_are_refused_cost_the_owner_neither_requests_nor_bytes() {
    let admission = listener(&GatewayConfig::default());
    let owner = UserId(2);
    let limit =
        |subject, requests| RateLimitRecord { subject, requests_per_second: Some(requests), bytes_per_second: Some(8) };
    admission
        .shares
        .set_rate_limits(vec![limit(RateSubject::User(owner), 2), limit(RateSubject::Bucket("jars".to_owned()), 1)]);
    let visit = || async {
        ticket::admit(Sender::VisitorOf(owner)).await?;
        ticket::enter_bucket("jars")
    };
    let denied = request(&admission, visit()).await.unwrap();
    denied.on_response_ready(StatusCode::FORBIDDEN, 0);
    assert_eq!(denied.pace(1 << 20), (1 << 20, Duration::ZERO), "the rest of its body is not the owner's");
    request(&admission, visit()).await.unwrap();
    for _ in 0..5 {
        assert_eq!(request(&admission, visit()).await.err(), Some(Overload::Rate));
    }
    assert!(request(&admission, ticket::admit(ANA)).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn the_longest_stall_of_the_heaviest_party_is_evicted_and_active_requests_are_not() {
    let admission = listener(&GatewayConfig::default());
    let (of_ana, _) = flood(&admission, || upload(ANA, 1 << 30)).await;
    let (of_bob, _) = flood(&admission, || upload(BOB, 1 << 30)).await;
    let _of_visitors = request(&admission, upload(Sender::VisitorOf(UserId(3)), 1 << 30)).await.unwrap();
    assert_eq!(request(&admission, upload(EVE, 1 << 30)).await.err(), Some(Overload::Memory), "nobody stalls");

    for slot in [&of_bob[0], &of_ana[0], &of_ana[2], &of_ana[1]] {
        assert!(awaits_body(slot));
        advance(Duration::from_millis(10)).await;
    }
    assert!(of_ana[0].note_body_read_poll(None));
    assert!(request(&admission, upload(EVE, 1 << 30)).await.is_ok());
    assert_eq!(of_ana.iter().chain(&of_bob).map(awaits_body).collect::<Vec<_>>(), [true, true, false, true, true]);
    assert!(of_ana[2].was_ended());
}

#[tokio::test(start_paused = true)]
async fn a_full_listener_closes_a_stalled_download_but_not_for_its_own_party() {
    let admission = admission(2, 1, 1);
    let line = Arc::new(Line::default());
    let download = stream(&admission, &line, ticket::admit(ANA)).await.unwrap();
    download.set_sending(true);
    advance(LONG).await;
    assert_eq!(request(&admission, ticket::admit(ANA)).await.err(), Some(Overload::Slots));
    let _of_bob = request(&admission, ticket::admit(BOB)).await.unwrap();
    assert!(!line.is_closed.load(Ordering::Relaxed));
    assert!(request(&admission, ticket::admit(EVE)).await.is_ok());
    assert!(line.is_closed.load(Ordering::Relaxed));
}

#[tokio::test(start_paused = true)]
async fn many_requests_of_a_busy_party_do_not_evict_the_paused_download_of_a_light_one() {
    let admission = admission(16, 1, 1);
    let line = Arc::new(Line::default());
    let paused = stream(&admission, &line, ticket::admit(BOB)).await.unwrap();
    paused.set_sending(true);
    let _of_ana = flood(&admission, || ticket::admit(ANA)).await;
    advance(LONG).await;
    let _unknown: Vec<_> = std::iter::from_fn(|| admission.admit(Arc::<Line>::default(), ARRIVAL)).collect();
    assert!(!line.is_closed.load(Ordering::Relaxed));
}

#[tokio::test(start_paused = true)]
async fn a_connection_is_not_closed_while_the_node_works_on_one_of_its_streams() {
    let admission = listener(&GatewayConfig { connections_max: count(1), ..GatewayConfig::default() });
    let line = Arc::new(Line::default());
    let paused = stream(&admission, &line, ticket::admit(ANA)).await.unwrap();
    paused.set_sending(true);
    let working = stream(&admission, &line, ticket::admit(ANA)).await.unwrap();
    advance(LONG).await;
    assert_eq!(request(&admission, ticket::admit(BOB)).await.err(), Some(Overload::Connections));
    drop(working);
    advance(LONG).await;
    assert!(request(&admission, ticket::admit(BOB)).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn an_idle_connection_is_evicted_for_a_party_without_any() {
    let admission = listener(&GatewayConfig { connections_max: count(1), ..GatewayConfig::default() });
    let line = Arc::new(Line { is_idle: true, ..Line::default() });
    stream(&admission, &line, ticket::admit(ANA)).await.unwrap();
    assert_eq!(request(&admission, ticket::admit(BOB)).await.err(), Some(Overload::Connections));
    advance(LONG).await;
    assert!(request(&admission, ticket::admit(BOB)).await.is_ok());
    assert!(line.is_closed.load(Ordering::Relaxed));
}

#[tokio::test(start_paused = true)]
async fn a_body_that_blocks_its_connection_is_refused_at_once_only_for_the_heavy_party() {
    let admission = listener(&GatewayConfig::default());
    let line = Arc::new(Line::default());
    let (mut of_ana, _) = flood(&admission, || upload(ANA, 1 << 30)).await;
    let began = Instant::now();
    assert_eq!(stream(&admission, &line, upload(ANA, 1 << 30)).await.err(), Some(Overload::Memory));
    assert!(began.elapsed() < LONG, "on the paused clock");

    let copy = admission.admit(line.clone(), Arrival { may_wait: false, ..ARRIVAL }).unwrap();
    copy.mark_body_read();
    let ends = async {
        tokio::time::sleep(LONG).await;
        of_ana.truncate(3);
    };
    assert_eq!(futures::join!(with_ticket(Some(copy.clone()), upload(ANA, 1 << 30)), ends).0, Ok(()));

    let _of_bob = request(&admission, upload(BOB, 1 << 30)).await.unwrap();
    let _of_visitors = request(&admission, upload(Sender::VisitorOf(UserId(3)), 1 << 30)).await.unwrap();
    assert!(awaits_body(&of_ana[0]));
    assert!(stream(&admission, &line, upload(EVE, 1 << 30)).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn listings_and_reservations_draw_from_the_buffers() {
    let admission = listener(&GatewayConfig::default());
    let used = || admission.shares.in_use().buffer_bytes >> 20;
    let list = |mib: u64| async move {
        ticket::admit(ANA).await?;
        ticket::buffer_listing(24 << 20).await?;
        ticket::resize_listing_buffer(mib << 20).await
    };
    let listings = [request(&admission, list(2)).await.unwrap(), request(&admission, list(60)).await.unwrap()];
    assert_eq!(request(&admission, list(60)).await.err(), Some(Overload::Memory));
    assert_eq!(used(), 62);
    drop(listings);
    let reserve = async {
        let _reserved = ticket::reserve(90 << 20).await?;
        assert_eq!(used(), 90);
        Ok::<(), Overload>(())
    };
    let _slot = request(&admission, reserve).await.unwrap();
    assert_eq!(used(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_request_that_an_acl_may_deny_counts_only_once_it_is_allowed() {
    let admission = listener(&GatewayConfig::default());
    let owner = UserId(2);
    let limit = |subject| RateLimitRecord { subject, requests_per_second: Some(1), bytes_per_second: None };
    let subjects = [RateSubject::User(owner), RateSubject::Bucket("jars".to_owned())];
    admission.shares.set_rate_limits(subjects.map(limit).into());
    let mut visits = Vec::new();
    for _ in 0..3 {
        visits.push(request(&admission, ticket::enter_bucket_later("jars", Some(owner))).await.unwrap());
    }
    assert_eq!(with_ticket(visits.pop(), async { ticket::object_allows() }).await, Ok(()));
    assert_eq!(with_ticket(visits.pop(), async { ticket::object_allows() }).await, Err(Overload::Rate));
}

#[test]
fn requests_that_wait_leave_half_of_few_connections_to_others() {
    let shares = Shares::new(&MemoryPlan::from_config(&Config::default()));
    let admission = Admission::new(&GatewayConfig::default(), count(8), shares);
    let wait = |user| admission.admit(Arc::<Line>::default(), ARRIVAL).unwrap().wait(UserId(user)).ok();
    assert_eq!((1..=8).filter_map(wait).collect::<Vec<_>>().len(), 4);
}

#[tokio::test(start_paused = true)]
async fn a_long_copy_is_no_stall() {
    let line = Arc::<Line>::default();
    let slot = admission(1, 1, 1).admit(line.clone(), ARRIVAL);
    let copy = Box::pin(tokio::time::sleep(Duration::from_secs(600)));
    with_ticket(slot, ticket::keeping_connection(copy)).await;
    assert!(line.last_work.lock().unwrap().elapsed() < Duration::from_secs(1));
}

/// Returns a listener whose sessions have 48 MiB.
fn sftp_listener() -> Arc<Admission> {
    let mut config = Config::default();
    config.node.memory_bytes = Some(ByteSize::mib(512));
    config.sftp.listen = Some((Ipv4Addr::LOCALHOST, 2222).into());
    Admission::new(&config.gateway, count(32), Shares::new(&MemoryPlan::from_config(&config)))
}

async fn idle_session(admission: &Arc<Admission>, sender: Sender) -> (Arc<Line>, SessionMemory) {
    let line = Arc::new(Line { is_idle: true, ..Line::default() });
    let sign_in = async {
        ticket::admit(sender).await.unwrap();
        ticket::session_memory().unwrap()
    };
    let memory = with_ticket(admission.admit(line.clone(), ARRIVAL), sign_in).await;
    (line, memory)
}

#[tokio::test(start_paused = true)]
async fn sessions_leave_memory_to_others_and_the_heaviest_idle_one_yields() {
    let admission = sftp_listener();
    let (anas_line, ana) = idle_session(&admission, ANA).await;
    let (bobs_line, bob) = idle_session(&admission, BOB).await;
    let (_eves_line, eve) = idle_session(&admission, EVE).await;
    let mut of_ana = Vec::new();
    while let Ok(charge) = ana.take(1 << 20).await {
        of_ana.push(charge);
    }
    assert_eq!(of_ana.len(), 42);
    let _of_bob = bob.take(5 << 20).await.unwrap();
    assert!(!anas_line.is_closed.load(Ordering::Relaxed));
    let end_of_ana = async {
        tokio::time::sleep(Duration::from_millis(10)).await;
        assert!(anas_line.is_closed.load(Ordering::Relaxed));
        drop(of_ana);
    };
    assert!(tokio::join!(eve.take(2 << 20), end_of_ana).0.is_ok());
    assert!(!bobs_line.is_closed.load(Ordering::Relaxed));
}

#[tokio::test(start_paused = true)]
async fn spare_memory_of_sessions_is_granted_only_while_much_is_free() {
    let admission = sftp_listener();
    let mut held = Vec::new();
    for sender in [ANA, BOB, EVE] {
        let (_line, memory) = idle_session(&admission, sender).await;
        held.push(std::iter::from_fn(|| memory.take_spare(4 << 20)).collect::<Vec<_>>());
    }
    assert_eq!(held.iter().map(Vec::len).collect::<Vec<_>>(), [3, 2, 1]);
}
