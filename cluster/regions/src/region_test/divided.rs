//! Tests replication from and to buckets that are divided into key ranges, while their names move.

use onggi_cluster::client::ranges::InRange;
use onggi_metadata::bucket_range::{Edge, Goal};
use onggi_metadata::region::NewRegion;
use onggi_metadata::replication::{DestinationId, OutboxCounts, RefillOutbox, ReplicaTags};

use crate::message::{FindVersions, FinishVersion, OfferVersion, PutPiece, VersionOffered, VersionsFound};
use crate::region_test::rollback::{marks, regions, stop, until};
use crate::region_test::what_comes::{put, receiver, target, version};
use crate::region_test::*;
use crate::{Compared, RegionComparison};

fn home() -> BucketSpace {
    BucketSpace::new(owner(), BUCKET)
}

impl Region {
    pub(super) async fn split(&self, bucket: BucketSpace, at: &str) {
        self.move_names(bucket, at, Edge::Upper, Goal::Boundary(at.to_owned())).await;
    }

    /// Merges the range that holds the name into the range below it.
    async fn merge(&self, bucket: BucketSpace, name: &str) {
        self.move_names(bucket, name, Edge::Lower, Goal::All).await;
    }

    async fn move_names(&self, bucket: BucketSpace, name: &str, edge: Edge, goal: Goal) {
        let metadata = self.cluster.metadata();
        until("the level is not raised", async || metadata.level() >= OwnerChange::KEY_RANGES_LEVEL).await;
        let source = self.range_of(bucket, name).await;
        let range_move = metadata.begin_move(source, edge, goal).await.expect("commits").expect("is admitted");
        metadata.run_move(bucket, &range_move).await.expect("moves");
        assert_ne!(self.range_of(bucket, name).await, source, "{name} has not moved");
    }

    async fn range_of(&self, bucket: BucketSpace, name: &str) -> BucketSpace {
        let metadata = self.cluster.metadata();
        let range = metadata.read_name(bucket.into(), name.to_owned(), |_, _, _| Ok(())).await;
        range.expect("reads").expect("exists").space()
    }

    /// Returns for each range, the home first, what its destination lacks and whether a resync runs.
    async fn outboxes(&self, bucket: BucketSpace) -> Vec<InRange<(OutboxCounts, bool)>> {
        let read = |view: &dyn MetadataView, owner: OwnerKey, range: &BucketRecord| {
            let space = BucketSpace::new(owner, range.id);
            let counts = replication::query::outbox_counts(view, space)?.pop().map(|(_, counts)| counts);
            Ok((counts.unwrap_or_default(), replication::query::resync(view, space, DestinationId(1))?.is_some()))
        };
        self.cluster.metadata().read_ranges(bucket, read).await.expect("reads").expect("exists").ranges
    }

    /// Waits until no range has a row, a dead letter or a resync.
    async fn wait_until_drained(&self) {
        let idle = (OutboxCounts::default(), false);
        until("rows stay", async || self.outboxes(home()).await.iter().all(|range| range.found == idle)).await;
    }

    /// Writes a small version under each letter.
    async fn put_letters(&self) {
        for letter in 'a'..='z' {
            self.put(&letter.to_string(), 100).await;
        }
    }

    /// Writes a version of each kind of content, and a delete marker.
    async fn put_all_kinds(&self) {
        self.put_letters().await;
        self.put("m/empty", 0).await;
        self.put("s/chunked", 100 << 10).await;
        self.put("t/large", 2 << 20).await;
        self.put_in_parts("u/parts", &[5 << 20, 7]).await;
        self.delete("v").await;
    }

    async fn answer(&self, method: RegionMethod, head: Bytes, body: &'static [u8]) -> Bytes {
        let body = Box::pin(stream::iter([Ok(Bytes::from_static(body))]));
        receiver(self).answer("there", method, head, body).await.expect("answers")
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backlog_arrives_while_the_names_of_both_sides_move() {
    let here = Region::new().await;
    let there = Region::new().await;
    let wire = Wire::to(&there, false);
    wire.is_cut.store(true, Ordering::Relaxed);
    here.replicate(remote_destination(), wire.clone()).await;
    here.put_all_kinds().await;
    here.split(home(), "h").await;
    there.split(home(), "k").await;
    let rows: Vec<u64> = here.outboxes(home()).await.iter().map(|range| range.found.0.rows).collect();
    assert_eq!(rows, [7, 24]);

    // The names move while the large versions are on their way.
    let held = wire.pieces.acquire_many(PIECES_MAX).await.expect("is open");
    wire.is_cut.store(false, Ordering::Relaxed);
    until("nothing arrives", async || there.versions(BUCKET).await.len() > 7).await;
    here.split(home(), "p").await;
    there.split(home(), "r").await;
    here.merge(home(), "h").await;
    drop(held);
    there.merge(home(), "k").await;
    here.wait_until_sent().await;
    here.wait_until_drained().await;
    assert_eq!(there.contents(BUCKET).await, here.contents(BUCKET).await);

    // The rule still applies after a range has ended.
    here.put("i", 1).await;
    here.put("y", 1).await;
    here.wait_until_sent().await;
    let destination = (DestinationId(1), remote_destination());
    let compared = Compared { owner: owner(), owner_name: "root".to_owned(), bucket: BUCKET, destination };
    let comparison = RegionComparison::new(here.cluster.metadata(), wire.clone());
    let page = comparison.page(&compared, None).await.expect("compares");
    assert_eq!((page.seen, page.missing, page.extra, page.different), (33, vec![], vec![], vec![]));
    here.stop().await;
    there.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resync_reaches_names_that_move_before_it_has_passed_them() {
    let here = Region::new().await;
    let there = Region::new().await;
    here.put_letters().await;
    here.split(home(), "h").await;
    here.split(home(), "p").await;
    there.split(home(), "k").await;
    here.set_rule(BUCKET, remote_destination()).await;
    let refill = RefillOutbox::Begin { destination: DestinationId(1), with_replicas: false };
    here.change(OwnerChange::RefillOutbox { bucket: BUCKET, refill }).await;
    assert!(here.outboxes(home()).await.iter().all(|range| range.found.1), "a range has not begun the resync");

    // The home has finished its resync when it gets the names of a range that has not.
    let refill = RefillOutbox::Step { destination: DestinationId(1), versions: 100 };
    assert_eq!(
        here.change(OwnerChange::RefillOutbox { bucket: BUCKET, refill }).await,
        Outcome::Refilled { more: false }
    );
    here.merge(home(), "h").await;
    here.split(home(), "w").await;
    here.begin_to_send(Wire::to(&there, false));
    here.wait_until_sent().await;
    here.wait_until_drained().await;
    assert_eq!(there.contents(BUCKET).await, here.contents(BUCKET).await);
    here.stop().await;
    there.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_is_repaired_in_all_ranges() {
    let (regions, switch) = regions().await;
    let [here, _, rolled_back] = &regions;
    here.split(home(), "h").await;
    here.split(home(), "p").await;
    rolled_back.split(home(), "k").await;
    here.replicate(remote_destination(), switch.clone()).await;
    until("no mark is left", async || marks(here).await.is_marked()).await;
    here.put_letters().await;
    here.wait_until_sent().await;

    switch.route_to(rolled_back);
    here.split(home(), "w").await;
    until("nothing is sent again", async || !rolled_back.versions(BUCKET).await.is_empty()).await;
    here.merge(home(), "h").await;
    until("versions stay lost", async || rolled_back.versions(BUCKET).await.len() == 26).await;
    assert_eq!(rolled_back.contents(BUCKET).await, here.contents(BUCKET).await);
    stop(regions).await;
}

/// Each sender stands for a node. They share nothing but the records.
#[tokio::test(flavor = "multi_thread")]
async fn senders_that_exchange_marks_at_once_see_no_rollback() {
    let here = Region::new().await;
    let there = Region::new().await;
    for boundary in ["g", "n", "t"] {
        here.split(home(), boundary).await;
    }
    there.split(home(), "k").await;
    here.set_rule(BUCKET, remote_destination()).await;
    for _ in 0..3 {
        here.begin_to_send(Wire::to(&there, false));
    }
    until("no mark is left", async || marks(&here).await.is_marked()).await;
    for _ in 0..3 {
        here.put_letters().await;
    }
    here.wait_until_sent().await;
    assert_eq!(there.contents(BUCKET).await, here.contents(BUCKET).await);

    let versions = here.versions(BUCKET).await;
    let last = versions.iter().map(|listed| listed.record.version.clock()).max().expect("has versions");
    until("no mark passes the last version", async || marks(&here).await.confirmed.complete_before > last).await;
    assert_eq!(marks(&here).await.lost_since, None);
    let range = here.outboxes(home()).await.swap_remove(0).bucket.range.expect("is divided");
    assert!(range.shared.refills.is_empty(), "a repair has begun: {range:?}");
    here.stop().await;
    there.stop().await;
}

/// Otherwise the row would count as a backfill, and a repair would send everything that followed it.
#[tokio::test(flavor = "multi_thread")]
async fn a_mark_does_not_pass_a_row_of_another_range() {
    let here = Region::new().await;
    let there = Region::new().await;
    let wire = Wire::to(&there, false);
    let held = wire.pieces.acquire_many(PIECES_MAX).await.expect("is open");
    here.split(home(), "h").await;
    here.set_rule(BUCKET, remote_destination()).await;
    here.put("waits", 2 << 20).await;
    let waiting = here.versions(BUCKET).await[0].record.version.clock();
    here.put("a", 1).await;
    here.begin_to_send(wire.clone());
    until("the mark does not advance", async || marks(&here).await.confirmed.complete_before >= waiting).await;
    assert_eq!(marks(&here).await.confirmed.complete_before, waiting);
    drop(held);
    here.wait_until_sent().await;
    assert!(marks(&here).await.backfills.is_empty());
    here.stop().await;
    there.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_within_the_cluster_reaches_a_divided_bucket() {
    let region = Region::new().await;
    let copy = home().sibling(BucketId(2));
    region.split(copy, "k").await;
    region.replicate(Destination { region: String::new(), bucket: "c".to_owned() }, Arc::new(NoRegions)).await;
    region.put_all_kinds().await;
    region.wait_until_sent().await;
    region.split(home(), "p").await;
    region.put_letters().await;
    region.wait_until_sent().await;
    assert_eq!(region.contents(copy.bucket).await, region.contents(BUCKET).await);
    region.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tags_that_came_before_their_version_move_with_its_name() {
    let region = Region::new().await;
    region.split(home(), "c").await;
    let replica = version(&region, Duration::ZERO, &[("first", 1)]);
    let tags = ReplicaTags { clock: 2, tags: vec![("later".to_owned(), String::new())] };
    let early = SentVersion::Tags { key: replica.key.clone(), version: replica.version, tags: tags.clone() };
    let head = PutVersions { target: target("root"), versions: vec![early] }.to_bytes();
    region.answer(RegionMethod::PutVersions, head, b"").await;
    region.split(home(), "j").await;
    assert_eq!(put(&region, "root", &replica, b"x").await.expect("is taken"), [None]);
    let VersionKind::Object(object) = region.versions(BUCKET).await.swap_remove(0).record.kind else {
        panic!("no object")
    };
    assert_eq!(object.tags, tags.tags);

    let asked = [("a", 0), ("k", 2), ("d", 0), ("k", 3)];
    let versions = asked.map(|(key, tags_clock)| ((key.to_owned(), replica.version), tags_clock)).to_vec();
    let head = FindVersions { target: target("root"), versions }.to_bytes();
    let found = VersionsFound::from_bytes(&region.answer(RegionMethod::FindVersions, head, b"").await);
    assert_eq!(found.expect("is an answer").stand, [false, true, false, false]);
    region.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_replica_stays_deleted_when_its_name_moves() {
    let region = Region::new().await;
    region.split(home(), "c").await;
    let replica = version(&region, Duration::ZERO, &[]);
    assert_eq!(put(&region, "root", &replica, b"x").await.expect("is taken"), [None]);
    let version = VersionSelector::Id(replica.version);
    let deletes = vec![DeleteObject { key: replica.key.clone(), version, condition: WriteCondition::None, random: 1 }];
    region.change(OwnerChange::DeleteObjects { bucket: BUCKET, deletes, bypass_governance: false }).await;
    region.split(home(), "j").await;
    assert_eq!(put(&region, "root", &replica, b"x").await.expect("is answered"), [None]);
    region.merge(home(), "j").await;
    region.merge(home(), "c").await;
    assert_eq!(put(&region, "root", &replica, b"x").await.expect("is answered"), [None]);
    assert_eq!(region.versions(BUCKET).await.len(), 0);
    region.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_piece_that_has_arrived_is_found_after_its_name_has_moved() {
    let region = Region::new().await;
    let replica = version(&region, Duration::ZERO, &[]);
    let offer = OfferVersion { target: target("root"), replica: replica.clone() }.to_bytes();
    region.answer(RegionMethod::OfferVersion, offer.clone(), b"").await;
    region.split(home(), "c").await;
    let key = replica.key.clone();
    let piece =
        PutPiece { target: target("root"), key, version: replica.version, number: 1, md5: None, checksum: None };
    region.answer(RegionMethod::PutPiece, piece.to_bytes(), b"x").await;
    region.split(home(), "j").await;
    let md5: [u8; 16] = Md5::digest(b"x").into();
    let offered = VersionOffered::from_bytes(&region.answer(RegionMethod::OfferVersion, offer, b"").await);
    assert_eq!(offered.expect("is an answer"), VersionOffered::Wanted { pieces: vec![(1, (1, md5))] });
    let pieces = vec![PartReference { number: 1, md5, checksum: None }];
    let finish = FinishVersion { target: target("root"), replica, pieces };
    region.answer(RegionMethod::FinishVersion, finish.to_bytes(), b"").await;
    let contents: Vec<String> = region.contents(BUCKET).await.into_values().collect();
    assert!(matches!(&contents[..], [only] if only.ends_with(&hex::encode(md5))), "{contents:?}");
    region.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upload_that_began_at_an_earlier_level_is_aborted_when_its_version_is_offered_again() {
    let region = Region::new().await;
    let replica = version(&region, Duration::ZERO, &[]);
    let earlier_id = UploadId(replica.version.0);
    let create = OwnerChange::CreateUpload {
        options: VersionOptions::default(),
        is_encrypted: false,
        initiator: None,
        bucket: BUCKET,
        upload: earlier_id,
        key: replica.key.clone(),
        headers: ObjectHeaders::default(),
        tags: upload::UploadRecord::arrival_tags(),
        checksum: None,
        lock: ObjectLock::NONE,
    };
    region.change(create).await;
    region.split(home(), "c").await;
    let offer = OfferVersion { target: target("root"), replica: replica.clone() };
    region.answer(RegionMethod::OfferVersion, offer.to_bytes(), b"").await;
    let range = region.range_of(home(), &replica.key).await;
    let read = move |view: &dyn MetadataView| {
        let list = upload::query::ListUploads { limit: 10, ..Default::default() };
        upload::query::list_uploads(view, range.owner, range.bucket, &list)
    };
    let uploads = region.cluster.metadata().read(Route::Owner(range.owner), read).await.expect("reads").uploads;
    assert!(matches!(&uploads[..], [only] if only.upload != earlier_id), "{uploads:?}");
    region.stop().await;
}

/// Answers the calls about settings in place of the region.
struct SettingsGate {
    wire: Arc<Wire>,
    is_open: AtomicBool,
}

impl RegionLink for SettingsGate {
    fn call(&self, region: &str, call: RegionCall) -> BoxFuture<'static, Result<Bytes>> {
        if call.method != RegionMethod::MatchBucket {
            return self.wire.call(region, call);
        }
        let is_open = self.is_open.load(Ordering::Relaxed);
        let answer = if is_open { Ok(Bytes::new()) } else { Err(Error::new(ErrorKind::Conflict, "no settings")) };
        Box::pin(std::future::ready(answer))
    }
}

async fn commit(region: &Region, change: Change) -> Outcome {
    let outcome = region.cluster.metadata().commit(change).await.expect("commits");
    assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
    outcome
}

/// Creates the user ann, who has a versioned bucket `d`.
async fn bucket_of_ann(region: &Region) -> BucketSpace {
    let create = SystemChange::CreateUser { name: "ann".to_owned(), admin: false, quota_bytes: None };
    let Outcome::UserCreated { user } = commit(region, Change::System(create)).await else { panic!("no user") };
    let owner = user.owner_key();
    let change = OwnerChange::create_bucket("d".to_owned(), String::new());
    let Outcome::BucketCreated { bucket } = commit(region, Change::Owner { owner, change }).await else {
        panic!("no bucket")
    };
    let change = OwnerChange::SetBucketSetting { bucket, setting: BucketSetting::Versioning(Versioning::Enabled) };
    commit(region, Change::Owner { owner, change }).await;
    BucketSpace::new(owner, bucket)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_range_waits_until_the_destination_has_the_deny() {
    let here = Region::new().await;
    let there = Region::new().await;
    let source = bucket_of_ann(&here).await;
    let copy = bucket_of_ann(&there).await;
    let BucketSpace { owner, bucket } = source;
    let name = "there".to_owned();
    let urls = vec!["https://x".to_owned()];
    let region = NewRegion { name: name.clone(), cluster: [2; 16], urls, authority: Bytes::from_static(b"a") };
    for change in [
        SystemChange::AddRegion { region },
        SystemChange::AgreeAccounts { region: name, sends: true, takes: false },
        SystemChange::MarkReplicated { user: source.user(), bucket },
    ] {
        commit(&here, Change::System(change)).await;
    }
    here.split(source, "h").await;
    let policy = r#"{"Statement":[{"Effect":"Deny","Principal":"*","Action":"s3:GetObject"}]}"#;
    let rules = vec![rule_for_all(Destination { bucket: "d".to_owned(), ..remote_destination() })];
    for change in [
        OwnerChange::SetBucketSetting { bucket, setting: BucketSetting::Policy(policy.to_owned()) },
        OwnerChange::SetReplication(SetReplication { bucket, role: String::new(), rules }),
        OwnerChange::put_object(put_object(bucket, "secret")),
    ] {
        commit(&here, Change::Owner { owner, change }).await;
    }
    let gate = Arc::new(SettingsGate { wire: Wire::to(&there, false), is_open: AtomicBool::new(false) });
    here.begin_to_send(gate.clone());
    let says_why = async || here.outboxes(source).await[1].found.0.refusal.ends_with("Deny: no settings");
    until("the range does not say why it waits", says_why).await;
    assert_eq!(there.versions_in(copy).await.len(), 0);

    gate.is_open.store(true, Ordering::Relaxed);
    until("the version does not arrive", async || there.versions_in(copy).await.len() == 1).await;
    here.stop().await;
    there.stop().await;
}
