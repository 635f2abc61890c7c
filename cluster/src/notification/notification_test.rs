//! Tests notifications with a real group, and with targets that refuse events, never respond, recover, or are removed.

use std::collections::HashSet;
use std::future::{pending, ready};
use std::sync::atomic::AtomicUsize;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::join_all;

use super::delivery::SENDS_PER_PAGE_MAX;
use super::*;
use crate::cluster::Cluster;
use crate::id::BucketId;
use crate::metadata::bucket_range::{Edge, Goal};
use crate::metadata::key::BucketSpace;
use crate::metadata::notification::{
    self, EventCounts, EventKind, NotificationRecord, NotificationRule, SetNotifications,
};
use crate::metadata::outcome::Outcome;
use crate::metadata::system_change::SystemChange;
use crate::testing::{TestEngine, initialize, put_object, start, until};

/// Simulates all targets.
#[derive(Default)]
struct Receivers {
    called: AtomicUsize,
    /// The accepted events as `TARGET KEY`, in the order of arrival.
    taken: Mutex<Vec<String>>,
    refused_keys: Mutex<HashSet<String>>,
    mute_targets: Mutex<HashSet<String>>,
    /// The error with which a target responds to every call, and how often the target was called.
    answers: Mutex<HashMap<String, (DeliveryError, usize)>>,
    /// No event is answered while this is locked.
    gate: Arc<tokio::sync::Mutex<()>>,
}

impl NotificationLink for Receivers {
    fn send(
        &self,
        target: Arc<NotificationTargetRecord>,
        event: Event,
    ) -> BoxFuture<'static, Result<(), DeliveryError>> {
        self.called.fetch_add(1, Ordering::Relaxed);
        if self.mute_targets.lock().contains(&target.name) {
            return pending().boxed();
        }
        if let Some((answer, times)) = self.answers.lock().get_mut(&target.name) {
            *times += 1;
            return ready(Err(answer.clone())).boxed();
        }
        let told = if self.refused_keys.lock().contains(&event.record.key) {
            Err(DeliveryError::Refused("it does not like this one".to_owned()))
        } else {
            self.taken.lock().push(format!("{} {}", target.name, event.record.key));
            Ok(())
        };
        self.gate.clone().lock_owned().map(|_| told).boxed()
    }

    fn publish(&self, _: Arc<NotificationTargetRecord>, _: Vec<Event>) -> BoxFuture<'_, PageResult> {
        panic!("these tests have no broker")
    }
}

impl Receivers {
    fn has(&self, event: &str) -> bool {
        self.taken.lock().iter().any(|taken| taken == event)
    }
}

/// Starts a cluster with a bucket that notifies the targets `left` and `right`, each of the keys that begin with its
/// name.
async fn cluster_with_notifications(engine: &TestEngine) -> (Cluster, BucketId) {
    let cluster = start(engine).await;
    initialize(&cluster).await;
    let created = cluster.metadata().create_bucket(UserId::ROOT, "b".to_owned(), String::new()).await;
    let Ok(Outcome::BucketCreated { bucket }) = created else { panic!("{created:?}") };
    for name in ["left", "right"] {
        let target = NotificationTargetRecord { name: name.to_owned(), url: String::new(), sealed_token: Bytes::new() };
        commit_system(&cluster, SystemChange::SetNotificationTarget { target }).await;
    }
    commit_system(&cluster, SystemChange::MarkNotified { user: UserId::ROOT }).await;
    let rules = ["left", "right"].map(|name| NotificationRule {
        id: name.to_owned(),
        arn: format!("arn:minio:sqs::{name}:webhook"),
        events: vec!["s3:ObjectCreated:*".to_owned()],
        prefix: Some(name.to_owned()),
        suffix: None,
    });
    let notifications = NotificationRecord { rules: rules.to_vec() };
    commit(&cluster, OwnerChange::SetNotifications(SetNotifications { bucket, notifications })).await;
    (cluster, bucket)
}

async fn commit_system(cluster: &Cluster, change: SystemChange) {
    assert_eq!(cluster.metadata().commit(Change::System(change)).await.expect("commits"), Outcome::Done);
}

async fn commit(cluster: &Cluster, change: OwnerChange) {
    let outcome = cluster.metadata().commit(Change::Owner { owner: UserId::ROOT.owner_key(), change }).await;
    assert!(!matches!(outcome, Ok(Outcome::Refused(_)) | Err(_)), "{outcome:?}");
}

async fn put(cluster: &Cluster, bucket: BucketId, keys: &[&str]) {
    for key in keys {
        commit(cluster, OwnerChange::put_object(put_object(bucket, key))).await;
    }
}

async fn counts(cluster: &Cluster, target: &str) -> EventCounts {
    let read = |view: &dyn MetadataView| notification::query::event_counts(view, UserId::ROOT.owner_key());
    let all = cluster.metadata().read(Route::Owner(UserId::ROOT.owner_key()), read).await.expect("reads");
    all.into_iter().find(|(name, _)| name == target).map(|(_, counts)| counts).unwrap_or_default()
}

fn send(cluster: &Cluster, receivers: &Arc<Receivers>) -> (NotificationSender, CancellationToken) {
    let sender = NotificationSender::new(cluster.metadata(), receivers.clone());
    let stop = CancellationToken::new();
    tokio::spawn(sender.clone().run(stop.clone()));
    (sender, stop)
}

#[tokio::test(flavor = "multi_thread")]
async fn neither_an_event_nor_a_target_holds_up_others() {
    let engine = TestEngine::new();
    let (cluster, bucket) = cluster_with_notifications(&engine).await;
    let receivers = Arc::new(Receivers::default());
    receivers.mute_targets.lock().insert("left".to_owned());
    receivers.refused_keys.lock().insert("right/bad".to_owned());
    let (sender, stop) = send(&cluster, &receivers);
    put(&cluster, bucket, &["left/1", "right/bad", "right/1", "right/bad", "right/2"]).await;
    until("the others", async || receivers.has("right right/1") && receivers.has("right right/2")).await;
    until("it is said why", async || {
        let EventCounts { waiting, problem, .. } = counts(&cluster, "right").await;
        waiting == 2 && problem.contains("does not like")
    })
    .await;
    until("the status", async || sender.status() == NotificationStatus { waiting: 3, dropped: 0 }).await;
    receivers.refused_keys.lock().clear();
    until("all of it", async || counts(&cluster, "right").await == EventCounts::default()).await;
    let taken = receivers.taken.lock().clone();
    assert_eq!(taken.iter().filter(|event| *event == "right right/bad").count(), 2, "{taken:?}");
    assert_eq!(counts(&cluster, "left").await.waiting, 1);
    stop.cancel();
}

#[tokio::test(flavor = "multi_thread")]
async fn more_than_a_page_of_refused_events_holds_up_only_their_keys() {
    let engine = TestEngine::new();
    let (cluster, bucket) = cluster_with_notifications(&engine).await;
    let receivers = Arc::new(Receivers::default());
    let refused: Vec<String> = (0..PAGE + 10).map(|number| format!("left/bad/{number}")).collect();
    receivers.refused_keys.lock().extend(refused.iter().cloned().chain(["left/later".to_owned()]));
    put(&cluster, bucket, &refused.iter().map(String::as_str).collect::<Vec<_>>()).await;
    put(&cluster, bucket, &["left/later", "left/good"]).await;
    let (sender, stop) = send(&cluster, &receivers);
    until("the event behind them", async || receivers.has("left left/good")).await;
    receivers.refused_keys.lock().remove("left/later");
    until("a refused event behind them", async || receivers.has("left left/later")).await;
    until("the backlog", async || {
        let backlog = sender.backlogs().remove("left").unwrap_or_default();
        backlog.waiting == refused.len() as u64 && backlog.bytes > backlog.waiting && backlog.stuck_since.is_some()
    })
    .await;
    receivers.refused_keys.lock().clear();
    until("all of it", async || counts(&cluster, "left").await == EventCounts::default()).await;
    assert_eq!(receivers.taken.lock().len(), refused.len() + 2);
    stop.cancel();
}

#[test]
fn a_pass_leaves_out_a_refused_key_and_waits_for_an_unavailable_target() {
    let events = events_of(UserId(1));
    let mut pass = Pass::default();
    let page = pass.select(&mut events[..3].to_vec());
    pass.advance(&page, &PageResult { clocks: vec![0, 2], problem: "away".to_owned(), is_unavailable: true });
    assert_eq!((pass.next_clock(), pass.holds_keys()), (1, false));

    let page = pass.select(&mut events[1..2].to_vec());
    pass.advance(&page, &PageResult { problem: "refused".to_owned(), ..PageResult::default() });
    let mut same_key = vec![Event { clock: 7, ..events[1].clone() }];
    let page = pass.select(&mut same_key);
    pass.advance(&page, &PageResult::default());
    assert_eq!((same_key, pass.next_clock(), pass.holds_keys()), (Vec::new(), 8, true));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_target_gets_the_backoff_that_it_asks_for() {
    let engine = TestEngine::new();
    let (cluster, bucket) = cluster_with_notifications(&engine).await;
    let receivers = Arc::new(Receivers::default());
    let rest =
        DeliveryError::Unavailable { reason: "it is busy".to_owned(), retry_after: Some(Duration::from_secs(3600)) };
    for answer in [rest, DeliveryError::Gone("it is gone".to_owned())] {
        receivers.answers.lock().insert("left".to_owned(), (answer.clone(), 0));
        let (_, stop) = send(&cluster, &receivers);
        put(&cluster, bucket, &["left/1"]).await;
        until("it is said why", async || counts(&cluster, "left").await.problem.starts_with("it is ")).await;
        // Each round takes longer than the first backoff for a target that does not say when to retry.
        for key in ["right/1", "right/2", "right/3"] {
            receivers.taken.lock().clear();
            put(&cluster, bucket, &[key]).await;
            until("the other target", async || receivers.has(&format!("right {key}"))).await;
        }
        assert_eq!(receivers.answers.lock().remove("left"), Some((answer, 1)));
        assert_eq!(counts(&cluster, "left").await.waiting, 1);

        let sealed_token = Bytes::from(format!("{:?}", Instant::now()));
        let target = NotificationTargetRecord { name: "left".to_owned(), url: String::new(), sealed_token };
        commit_system(&cluster, SystemChange::SetNotificationTarget { target }).await;
        until("the target gets all of it", async || counts(&cluster, "left").await == EventCounts::default()).await;
        stop.cancel();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unresponsive_target_holds_no_more_connections_for_more_owners() {
    let engine = TestEngine::new();
    let cluster = start(&engine).await;
    let receivers = Arc::new(Receivers::default());
    receivers.mute_targets.lock().insert("mute".to_owned());
    let sender = NotificationSender::new(cluster.metadata(), receivers.clone());
    let target = |name: &str| {
        Arc::new(NotificationTargetRecord { name: name.to_owned(), url: String::new(), sealed_token: Bytes::new() })
    };
    let is_queued = |_| ready(Ok(true));
    let owners = 1..=100;
    let mut told = join_all(owners.map(|user| sender.send(target("mute"), events_of(UserId(user)), is_queued)));
    // A single poll does not start all calls.
    for _ in 0..1000 {
        assert!(futures::poll!(&mut told).is_pending());
        tokio::task::yield_now().await;
    }
    assert_eq!(receivers.called.load(Ordering::Relaxed), SENDS_PER_TARGET_MAX);
    assert_eq!(sender.send(target("other"), events_of(UserId(1)), is_queued).await.clocks.len(), SENDS_PER_PAGE_MAX);
}

/// Queues three events of the key `left/z`, and runs `disturb` while the first is being sent. Returns how many of them
/// that page has sent.
async fn sent_around(cluster: &Cluster, bucket: BucketId, disturb: impl AsyncFnOnce()) -> usize {
    put(cluster, bucket, &["left/z"; 3]).await;
    let receivers = Arc::new(Receivers::default());
    let gate = receivers.gate.lock().await;
    let sender = NotificationSender::new(cluster.metadata(), receivers.clone());
    let queue = (UserId::ROOT, "left".to_owned(), UserId::ROOT.owner_key());
    let page = tokio::spawn(async move { sender.send_page(&queue, &mut Pass::default()).await });
    until("the first event", async || receivers.has("left left/z")).await;
    disturb().await;
    drop(gate);
    let result = page.await.expect("ends").expect("reads").expect("has events");
    assert_eq!(result.problem, "", "the target is not to blame");
    assert_eq!(result.clocks.len(), receivers.called.load(Ordering::Relaxed));
    result.clocks.len()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_page_leaves_out_the_events_of_a_key_that_has_moved_to_another_range() {
    let engine = TestEngine::new();
    let (cluster, bucket) = cluster_with_notifications(&engine).await;
    let metadata = cluster.metadata();
    until("key ranges", async || metadata.level() >= OwnerChange::KEY_RANGES_LEVEL).await;
    let split = async || {
        let home = BucketSpace::for_user(UserId::ROOT, bucket);
        let begun = metadata.begin_move(home, Edge::Upper, Goal::Boundary("left/m".to_owned())).await;
        metadata.run_move(home, &begun.expect("commits").expect("begins")).await.expect("moves");
    };
    assert_eq!(sent_around(&cluster, bucket, split).await, 1);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_page_ends_when_its_group_stops() {
    let engine = TestEngine::new();
    let (cluster, bucket) = cluster_with_notifications(&engine).await;
    let group = cluster.groups().find(cluster.placement().group_of(UserId::ROOT.owner_key())).expect("runs");
    assert_eq!(sent_around(&cluster, bucket, async || group.stop().await).await, 1);
    cluster.stop().await;
}

/// Returns as many events as are sent at once, each for another key.
fn events_of(user: UserId) -> Vec<Event> {
    let record = |clock: u64| EventRecord {
        minio: None,
        kind: EventKind::Put,
        time_ms: 0,
        rule: String::new(),
        bucket: "b".to_owned(),
        key: clock.to_string(),
        version: None,
        bytes: None,
        etag: None,
        alias: None,
        request: None,
        class: None,
        first_clock: None,
    };
    (0..SENDS_PER_PAGE_MAX as u64).map(|clock| Event { user, clock, record: record(clock) }).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn no_further_page_is_read_while_an_unresponsive_target_holds_many() {
    let engine = TestEngine::new();
    let (cluster, bucket) = cluster_with_notifications(&engine).await;
    let receivers = Arc::new(Receivers::default());
    receivers.mute_targets.lock().insert("left".to_owned());
    put(&cluster, bucket, &["left/1"]).await;
    let sender = NotificationSender::new(cluster.metadata(), receivers.clone());
    let send_page = |target: &str, user: UserId| {
        let sender = sender.clone();
        let queue = (user, target.to_owned(), user.owner_key());
        tokio::spawn(async move { sender.send_page(&queue, &mut Pass::default()).await.expect("reads").is_some() })
    };
    let held: Vec<_> = (0..PAGES_PER_TARGET_MAX).map(|_| send_page("left", UserId::ROOT)).collect();
    until("all pages are held", async || receivers.called.load(Ordering::Relaxed) == PAGES_PER_TARGET_MAX).await;

    // The queues of this user are empty, so their tasks end as soon as they have read.
    let waiting = send_page("left", UserId(2));
    for _ in 0..20 {
        assert!(!send_page("right", UserId(2)).await.expect("ends"));
    }
    assert!(!waiting.is_finished());
    held[0].abort();
    assert!(!waiting.await.expect("ends"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_kill_loses_no_event_and_a_removed_target_keeps_none() {
    let engine = TestEngine::new();
    let (cluster, bucket) = cluster_with_notifications(&engine).await;
    put(&cluster, bucket, &["left/1", "left/2", "right/1"]).await;
    let killed = engine.killed();
    cluster.stop().await;

    let cluster = start(&killed).await;
    commit_system(&cluster, SystemChange::RemoveNotificationTarget { name: "right".to_owned() }).await;
    let receivers = Arc::new(Receivers::default());
    let (_, stop) = send(&cluster, &receivers);
    for target in ["left", "right"] {
        until(target, async || counts(&cluster, target).await == EventCounts::default()).await;
    }
    let mut taken = receivers.taken.lock().clone();
    taken.sort();
    assert_eq!(taken, ["left left/1", "left left/2"]);
    stop.cancel();
    cluster.stop().await;
}
