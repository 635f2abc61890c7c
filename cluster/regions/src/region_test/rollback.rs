//! Tests rollbacks of a destination, at moments that a test with real servers cannot hit. The destination is replaced
//! by one that lacks what was sent.

use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_metadata::key::BucketSpace;
use onggi_metadata::replication::marks::{MarkChange, MarkSource, SentMarks};
use onggi_metadata::replication::{DestinationId, RefillOutbox};
use parking_lot::Mutex;

use crate::region_test::*;
use crate::{RegionComparison, RegionFault, Verdict};

/// Routes calls to one of several regions, which represent different states of the same region.
#[derive(Default)]
pub(super) struct Switch {
    current: Mutex<Option<Arc<Wire>>>,
    /// The next batch of versions goes here instead, as if it were lost in a rollback right after it arrived.
    diverts_to: Mutex<Option<Arc<Wire>>>,
    is_old_release: AtomicBool,
}

impl Switch {
    pub(super) fn route_to(&self, region: &Region) {
        *self.current.lock() = Some(Wire::to(region, false));
    }
}

impl RegionLink for Switch {
    fn call(&self, region: &str, call: RegionCall) -> BoxFuture<'static, Result<Bytes>> {
        let is_new = matches!(call.method, RegionMethod::ReadMarks | RegionMethod::LeaveMark);
        if is_new && self.is_old_release.load(Ordering::Relaxed) {
            return Box::pin(async { Err(RegionFault::UnknownMethod.into_error("unknown")) });
        }
        let diverted = if call.method == RegionMethod::PutVersions { self.diverts_to.lock().take() } else { None };
        diverted.or_else(|| self.current.lock().clone()).expect("is turned to a region").call(region, call)
    }
}

pub(super) async fn until(what: &str, is_so: impl AsyncFn() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !is_so().await {
        assert!(Instant::now() < deadline, "{what}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Returns a source and two empty destinations. The switch routes calls to the first destination.
pub(super) async fn regions() -> ([Region; 3], Arc<Switch>) {
    let regions = [Region::new().await, Region::new().await, Region::new().await];
    let have_marks =
        async || regions.iter().all(|region| region.cluster.metadata().level() >= OwnerChange::MARKS_LEVEL);
    until("the level is not raised", have_marks).await;
    let switch = Arc::new(Switch::default());
    switch.route_to(&regions[1]);
    (regions, switch)
}

pub(super) async fn marks(region: &Region) -> SentMarks {
    let metadata = region.cluster.metadata();
    let read =
        metadata.read(Route::Owner(owner()), |view| replication::query::marks(view, BucketSpace::new(owner(), BUCKET)));
    read.await.expect("reads").sent_to(&remote_destination())
}

async fn verdicts(region: &Region, switch: &Arc<Switch>) -> Vec<Verdict> {
    let comparison = RegionComparison::new(region.cluster.metadata(), switch.clone());
    comparison.verify_destinations().await.expect("reads").into_values().collect()
}

pub(super) async fn stop(regions: [Region; 3]) {
    for region in regions {
        region.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_version_that_is_lost_before_its_mark_is_sent_again() {
    let (regions, switch) = regions().await;
    let [here, destination, lost] = &regions;
    here.replicate(remote_destination(), switch.clone()).await;
    until("no mark is left", async || marks(here).await.is_marked()).await;
    *switch.diverts_to.lock() = Some(Wire::to(lost, false));
    here.put("key", 100).await;
    here.wait_until_sent().await;
    assert_eq!(lost.versions(BUCKET).await.len(), 1);
    assert_eq!(destination.contents(BUCKET).await, here.contents(BUCKET).await);
    stop(regions).await;
}

/// The earlier state has the mark of its time but not the version, like a destination that deleted the version and no
/// longer remembers the deletion.
#[tokio::test(flavor = "multi_thread")]
async fn a_version_that_was_deleted_before_the_snapshot_is_not_sent_again() {
    let (regions, switch) = regions().await;
    let [here, _, snapshot] = &regions;
    here.replicate(remote_destination(), switch.clone()).await;
    here.put("deleted there", 100).await;
    here.wait_until_sent().await;
    let name = Destination { region: "here".to_owned(), bucket: "b".to_owned() };
    let source = MarkSource { name, user: UserId::ROOT, bucket: BUCKET };
    let change = MarkChange::ReceiveMark { source, expected: 0, mark: marks(here).await.confirmed, lost_since: None };
    snapshot.change(OwnerChange::ChangeMarks { bucket: BUCKET, change }).await;
    here.put("lost", 100).await;
    here.wait_until_sent().await;

    switch.route_to(snapshot);
    until("nothing is sent again", async || !snapshot.versions(BUCKET).await.is_empty()).await;
    here.wait_until_sent().await;
    let keys: Vec<String> = snapshot.versions(BUCKET).await.into_iter().map(|listed| listed.key).collect();
    assert_eq!(keys, ["lost"]);
    stop(regions).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_is_repaired_while_the_rule_is_disabled() {
    let (regions, switch) = regions().await;
    let [here, _, rolled_back] = &regions;
    here.replicate(remote_destination(), switch.clone()).await;
    until("no mark is left", async || marks(here).await.is_marked()).await;
    here.put("sent", 100).await;
    here.wait_until_sent().await;
    let metadata = here.cluster.metadata();
    let read = metadata.read(Route::Owner(owner()), |view| replication::query::replication(view, owner(), BUCKET));
    let mut rules = read.await.expect("reads").expect("has rules").rules;
    rules[0].enabled = false;
    here.change(OwnerChange::SetReplication(SetReplication { bucket: BUCKET, role: String::new(), rules })).await;
    here.put("stays here", 100).await;

    switch.route_to(rolled_back);
    until("nothing is sent again", async || !rolled_back.versions(BUCKET).await.is_empty()).await;
    let keys: Vec<String> = rolled_back.versions(BUCKET).await.into_iter().map(|listed| listed.key).collect();
    assert_eq!(keys, ["sent"]);
    stop(regions).await;
}

/// The first destination keeps a mark that is newer than the version, so it represents the state before the resync.
#[tokio::test(flavor = "multi_thread")]
async fn versions_that_a_resync_has_sent_are_repaired_too() {
    let (regions, switch) = regions().await;
    let [here, before_resync, after_resync] = &regions;
    here.put("before the rule", 100).await;
    here.replicate(remote_destination(), switch.clone()).await;
    until("no mark is left", async || marks(here).await.is_marked()).await;
    let first = marks(here).await.confirmed;

    switch.route_to(after_resync);
    let is_adopted = async || marks(here).await.confirmed.sequence > first.sequence;
    until("the rollback is not noticed", is_adopted).await;
    let refill = RefillOutbox::Begin { destination: DestinationId(1), with_replicas: false };
    here.change(OwnerChange::RefillOutbox { bucket: BUCKET, refill }).await;
    here.wait_until_sent().await;

    switch.route_to(before_resync);
    until("the version is not sent again", async || before_resync.versions(BUCKET).await.len() == 1).await;
    stop(regions).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_release_gets_versions_and_is_checked_once_it_is_upgraded() {
    let (regions, switch) = regions().await;
    let [here, destination, rolled_back] = &regions;
    switch.is_old_release.store(true, Ordering::Relaxed);
    here.replicate(remote_destination(), switch.clone()).await;
    here.put("key", 100).await;
    here.wait_until_sent().await;
    assert_eq!(destination.versions(BUCKET).await.len(), 1);
    assert_eq!(verdicts(here, &switch).await, [Verdict::Unknown("the region runs an older release".to_owned())]);

    switch.is_old_release.store(false, Ordering::Relaxed);
    let is_intact = verdicts(here, &switch).await == [Verdict::Intact];
    let marks_so_far = marks(here).await;
    assert!(!is_intact || marks_so_far.is_marked() || marks_so_far.pending.is_some(), "it is intact without a mark");
    until("no mark is left", async || marks(here).await.is_marked()).await;
    assert_eq!(verdicts(here, &switch).await, [Verdict::Intact]);

    // The rollback undoes the upgrade too.
    switch.is_old_release.store(true, Ordering::Relaxed);
    switch.route_to(rolled_back);
    until("the version is not sent again", async || rolled_back.versions(BUCKET).await.len() == 1).await;
    here.wait_until_sent().await;
    stop(regions).await;
}
