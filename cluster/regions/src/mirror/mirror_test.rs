//! Tests two clusters in one process, each with its own master key, that replicate their users. The link is cut, loses
//! responses, and behaves like an older release for a while.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt, stream};
use onggi_cluster::Cluster;
use onggi_cluster::client::Route;
use onggi_cluster::key_ring::KeyRing;
use onggi_cluster::testing::{TestEngine, initialize, start, user_names};
use onggi_cluster::{Error, ErrorKind, Result};
use onggi_metadata::account::person::{DIRECTORY, PersonChange};
use onggi_metadata::account::{self, AccessKeyRecord, PasswordHash, SetPassword, UserRecord};
use onggi_metadata::bucket;
use onggi_metadata::command::Change;
use onggi_metadata::id::{ClusterId, UserId};
use onggi_metadata::lifecycle::{self, LifecycleRecord, LifecycleRule};
use onggi_metadata::outcome::Outcome;
use onggi_metadata::region::{self, HomeRevision, MirroredSettings, NewRegion, RegionAccountsRecord};
use onggi_metadata::secret_box::SecretBox;
use onggi_metadata::system_change::SystemChange;
use onggi_types::format::{Level, Record};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::message::{CompareUsers, ComparedUsers, MatchBucket, Target};
use crate::mirror::MirrorSender;
use crate::mirror::sender::AccountSync;
use crate::test_rules::{NAME_RULES, translate_policy};
use crate::{RegionCall, RegionFault, RegionLink, RegionMethod, RegionReceiver};

const PATIENCE: Duration = Duration::from_secs(60);
const SECRET: &[u8] = b"the-secret-of-anns-key-is-open-nowhere";

struct Region {
    cluster: Cluster,
    number: u8,
    stop: CancellationToken,
    engine: TestEngine,
}

impl Region {
    async fn new(number: u8) -> Self {
        let engine = TestEngine::new();
        let cluster = start(&engine).await;
        initialize(&cluster).await;
        // Until its level is raised, a cluster answers like an older release.
        let deadline = Instant::now() + PATIENCE;
        while cluster.metadata().level() < Level::NEWEST {
            assert!(Instant::now() < deadline, "the level is not raised");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Self { cluster, number, stop: CancellationToken::new(), engine }
    }

    fn id(&self) -> ClusterId {
        [self.number; 16]
    }

    fn secrets(&self) -> Arc<SecretBox> {
        Arc::new(SecretBox::new(&[self.number; 32]))
    }

    async fn change(&self, change: SystemChange) -> Outcome {
        let outcome = self.cluster.metadata().commit(Change::System(change)).await.expect("commits");
        assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
        outcome
    }

    async fn connect_region(&self, name: &str, other: &Self, sends: bool, takes: bool) {
        let region = NewRegion {
            name: name.to_owned(),
            cluster: other.id(),
            urls: vec!["https://x".to_owned()],
            authority: Bytes::from_static(b"a"),
        };
        self.change(SystemChange::AddRegion { region }).await;
        self.change(SystemChange::AgreeAccounts { region: name.to_owned(), sends, takes }).await;
    }

    /// Starts a sender that sends only changes and makes no periodic comparison, so that calls can be counted.
    fn send(&self, wire: &Arc<Wire>) {
        self.send_and_compare(wire, Duration::from_secs(3_600));
    }

    fn send_and_compare(&self, wire: &Arc<Wire>, compare_interval: Duration) {
        let sender = MirrorSender::new(self.cluster.metadata(), self.secrets(), wire.clone());
        let sender = MirrorSender { compare_interval, ..sender };
        tokio::spawn(sender.run(self.stop.clone()));
    }

    async fn create_user(&self, name: &str) -> UserId {
        let create = SystemChange::CreateUser { name: name.to_owned(), admin: false, quota_bytes: None };
        match self.change(create).await {
            Outcome::UserCreated { user } => user,
            other => panic!("{other:?}"),
        }
    }

    async fn create_key(&self, user: UserId, access_key: &str) {
        let key = AccessKeyRecord {
            access_key: access_key.to_owned(),
            user,
            created_ms: 1,
            enabled: true,
            description: String::new(),
            sealed_secret: self.secrets().seal(access_key, SECRET).expect("seals"),
        };
        self.change(SystemChange::CreateAccessKey { key }).await;
    }

    async fn user(&self, name: &'static str) -> Option<UserRecord> {
        let read = self.cluster.metadata();
        read.read(Route::System, move |view| account::query::user_by_name(view, name)).await.expect("reads")
    }

    async fn accounts(&self, region: &'static str) -> (u64, RegionAccountsRecord) {
        let read = |view: &dyn onggi_metadata::view::MetadataView| {
            Ok((
                region::query::accounts_revision(view)?,
                region::query::region_accounts(view, region)?.expect("agreed"),
            ))
        };
        self.cluster.metadata().read(Route::System, read).await.expect("reads")
    }

    async fn wait_until(&self, region: &'static str, is_so: impl Fn(u64, &RegionAccountsRecord) -> bool) {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let (revision, accounts) = self.accounts(region).await;
            if is_so(revision, &accounts) {
                return;
            }
            assert!(Instant::now() < deadline, "revision {revision}: {accounts:#?}");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    async fn wait_until_users_sent(&self, region: &'static str) {
        self.wait_until(region, |revision, accounts| {
            accounts.report.sent_revision == revision && accounts.report.refusal.is_empty()
        })
        .await;
    }

    async fn stop(self) -> TestEngine {
        self.stop.cancel();
        self.cluster.stop().await;
        self.engine
    }
}

/// Calls the receiver of the other cluster directly.
struct Wire {
    receiver: RegionReceiver,
    /// The name under which the receiver knows the sending region.
    from: String,
    calls: AtomicU64,
    /// If set, every seventh call is executed, but its response is lost.
    is_faulty: bool,
    is_old: AtomicBool,
    /// If set, the region supports only the calls of format level 3.
    is_of_level_3: AtomicBool,
    /// If set, the other region requests these users instead of giving its real response.
    wish: Mutex<Option<Vec<UserId>>>,
}

impl Wire {
    fn to(region: &Region, from: &str, is_faulty: bool) -> Arc<Self> {
        let metadata = region.cluster.metadata();
        let data = region.cluster.data();
        let keys = KeyRing::new(metadata.clone(), region.secrets(), None);
        let receiver = RegionReceiver::new(metadata, data, keys, region.secrets(), NAME_RULES, translate_policy);
        let (calls, is_old, wish) = Default::default();
        Arc::new(Self {
            receiver,
            from: from.to_owned(),
            calls,
            is_faulty,
            is_old,
            is_of_level_3: AtomicBool::new(false),
            wish,
        })
    }

    fn calls(&self) -> u64 {
        self.calls.load(Ordering::Relaxed)
    }
}

impl RegionLink for Wire {
    fn call(&self, _region: &str, call: RegionCall) -> BoxFuture<'static, Result<Bytes>> {
        let number = self.calls.fetch_add(1, Ordering::Relaxed);
        if self.is_old.load(Ordering::Relaxed) {
            let unknown = Error::new(ErrorKind::Unavailable, "this release knows no such call");
            return Box::pin(std::future::ready(Err(unknown)));
        }
        if call.method == RegionMethod::IdentifyHome && self.is_of_level_3.load(Ordering::Relaxed) {
            return Box::pin(std::future::ready(Err(RegionFault::UnknownMethod.into_error("unknown"))));
        }
        if let (RegionMethod::CompareUsers, Some(wanted)) = (call.method, self.wish.lock().unwrap().clone()) {
            return Box::pin(std::future::ready(Ok(ComparedUsers { wanted }.to_bytes())));
        }
        let receiver = self.receiver.clone();
        let from = self.from.clone();
        let is_lost = self.is_faulty && number % 7 == 6;
        Box::pin(async move {
            let answer = receiver.answer(&from, call.method, call.head, Box::pin(stream::empty())).await;
            if is_lost { Err(Error::new(ErrorKind::OutcomeUnknown, "the answer is lost")) } else { answer }
        })
    }
}

/// There are more than two pages of users, and the link loses responses. Then one user changes, and only that change is
/// sent.
#[tokio::test(flavor = "multi_thread")]
async fn users_are_sent_once_and_no_traffic_follows() {
    let here = Region::new(1).await;
    let there = Region::new(2).await;
    let create = async |number| _ = here.create_user(&format!("user-{number}")).await;
    stream::iter(0..1_100).for_each_concurrent(64, create).await;
    let ann = here.create_user("ann").await;
    here.create_key(ann, "OGANN").await;
    here.connect_region("there", &there, true, false).await;
    there.connect_region("here", &here, false, true).await;
    let wire = Wire::to(&there, "here", true);
    here.send(&wire);
    here.wait_until_users_sent("there").await;
    let mut at_home = user_names(&here.cluster).await;
    let mut elsewhere = user_names(&there.cluster).await;
    at_home.sort();
    elsewhere.sort();
    assert!(at_home == elsewhere, "{} of {} are there", elsewhere.len(), at_home.len());
    let metadata = there.cluster.metadata();
    let key = metadata.read(Route::System, |view| account::query::access_key(view, "OGANN")).await.unwrap().unwrap();
    assert_eq!(there.secrets().open("OGANN", &key.sealed_secret).unwrap(), SECRET);
    assert_eq!(key.user, there.user("ann").await.unwrap().id);

    let calls = wire.calls();
    // An unrelated change in the system group causes no calls.
    let name = "photos".to_owned();
    let owner = UserId::ROOT;
    here.change(SystemChange::ReserveBucketName {
        name,
        owner,
        location: String::new(),
        object_lock: false,
        spreads: false,
        settings: None,
    })
    .await;
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert_eq!(wire.calls(), calls, "calls were made although no account had changed");
    here.change(SystemChange::UpdateUser { user: ann, enabled: Some(false), quota_bytes: None }).await;
    here.wait_until_users_sent("there").await;
    assert!(!there.user("ann").await.unwrap().enabled);
    assert!(wire.calls() - calls <= 6, "one page and one user: {} calls", wire.calls() - calls);
    here.change(SystemChange::DeleteUser { user: ann }).await;
    here.wait_until_users_sent("there").await;
    assert_eq!(there.user("ann").await, None);

    for engine in [here.stop().await, there.stop().await] {
        assert!(!any_file_contains(engine.path(), SECRET), "the plain secret is in {}", engine.path().display());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_conflict_is_reported_and_retried() {
    let here = Region::new(1).await;
    let there = Region::new(2).await;
    here.connect_region("there", &there, true, false).await;
    there.connect_region("here", &here, false, false).await;
    here.create_user("ann").await;
    let wire = Wire::to(&there, "here", false);
    wire.is_old.store(true, Ordering::Relaxed);
    here.send(&wire);
    here.wait_until("there", |_, accounts| accounts.report.refusal.contains("knows no such call")).await;
    wire.is_old.store(false, Ordering::Relaxed);
    here.wait_until("there", |_, accounts| accounts.report.refusal.contains("does not accept users of the region"))
        .await;
    assert_eq!(there.user("ann").await, None);
    there.create_user("bob").await;
    here.create_user("bob").await;
    there.change(SystemChange::AgreeAccounts { region: "here".to_owned(), sends: false, takes: true }).await;
    here.wait_until_users_sent("there").await;
    assert!(there.user("ann").await.is_some());
    let (_, accounts) = here.accounts("there").await;
    assert_eq!(accounts.report.left_out, [("bob".to_owned(), "the name belongs to another user".to_owned())]);
    // Other users do not have to wait for the retry of bob.
    here.create_user("carl").await;
    let begun = Instant::now();
    here.wait_until_users_sent("there").await;
    assert!(there.user("carl").await.is_some() && begun.elapsed() < PATIENCE / 2);
    assert_eq!(here.accounts("there").await.1.report.left_out_count, 1, "bob is missing in the report");
    here.stop().await;
    there.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_release_gets_users_but_is_not_compared_at_the_usual_interval() {
    let here = Region::new(1).await;
    let there = Region::new(2).await;
    here.connect_region("there", &there, true, false).await;
    there.connect_region("here", &here, false, true).await;
    here.create_user("ann").await;
    let wire = Wire::to(&there, "here", false);
    wire.is_of_level_3.store(true, Ordering::Relaxed);
    let sender = MirrorSender::new(here.cluster.metadata(), here.secrets(), wire);
    let sender = MirrorSender { compare_interval: Duration::ZERO, ..sender };
    let (_, accounts) = here.accounts("there").await;
    let begun = Instant::now();
    let mut sync = AccountSync::new(accounts.agreement).send(&sender, "there", accounts).await;
    assert!(there.user("ann").await.is_some());
    let (revision, accounts) = here.accounts("there").await;
    sync.should_send(revision, &accounts);
    assert!(sync.due().unwrap() >= begun + Duration::from_secs(60));
    here.stop().await;
    there.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_that_an_older_release_refuses_waits_alone() {
    let here = Region::new(1).await;
    let there = Region::new(2).await;
    here.connect_region("there", &there, true, false).await;
    there.connect_region("here", &here, false, true).await;
    let ann = here.create_user("ann").await;
    here.create_key(ann, "OGANN").await;
    here.create_key(ann, "a b").await;
    let wire = Wire::to(&there, "here", false);
    let sender = MirrorSender::new(here.cluster.metadata(), here.secrets(), wire.clone());
    for is_older in [true, false] {
        wire.is_of_level_3.store(is_older, Ordering::Relaxed);
        let (_, accounts) = here.accounts("there").await;
        AccountSync::new(accounts.agreement).send(&sender, "there", accounts).await;
        let user = there.user("ann").await.unwrap().id;
        let metadata = there.cluster.metadata();
        let keys = metadata.read(Route::System, move |view| account::query::access_keys(view, user)).await.unwrap();
        assert_eq!(keys.len(), if is_older { 1 } else { 2 });
        assert_eq!(here.accounts("there").await.1.report.left_out_count, u64::from(is_older));
    }
    here.stop().await;
    there.stop().await;
}

/// The region loses a change, as in a rollback, and the home region changes nothing afterwards.
#[tokio::test(flavor = "multi_thread")]
async fn users_are_compared_again_without_a_change() {
    let here = Region::new(1).await;
    let there = Region::new(2).await;
    here.connect_region("there", &there, true, false).await;
    there.connect_region("here", &here, false, true).await;
    let number = here.create_user("ann").await;
    here.send_and_compare(&Wire::to(&there, "here", false), Duration::ZERO);
    here.wait_until_users_sent("there").await;
    let from = HomeRevision { home: here.id(), revision: here.accounts("there").await.0 };
    there.change(SystemChange::ForgetUser { from, number }).await;
    let deadline = Instant::now() + PATIENCE;
    while there.user("ann").await.is_none() {
        assert!(Instant::now() < deadline, "the users are not compared again");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    here.stop().await;
    there.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_home_that_was_rolled_back_waits_for_an_operator_even_when_its_revision_catches_up() {
    let here = Region::new(1).await;
    let there = Region::new(2).await;
    here.connect_region("there", &there, true, false).await;
    there.connect_region("here", &here, false, true).await;
    let from = HomeRevision { home: here.id(), revision: here.accounts("there").await.0 + 1 };
    there.change(SystemChange::HearAccounts { from }).await;
    let wire = Wire::to(&there, "here", false);
    here.send(&wire);
    here.wait_until("there", |_, accounts| accounts.report.refusal.contains("was rolled back")).await;
    for name in ["ann", "bob"] {
        here.create_user(name).await;
    }
    let calls = wire.calls();
    here.wait_until("there", |_, _| wire.calls() >= calls + 2).await;
    assert_eq!(there.user("ann").await, None);
    there.change(SystemChange::AgreeAccounts { region: "here".to_owned(), sends: false, takes: true }).await;
    here.wait_until_users_sent("there").await;
    assert!(there.user("ann").await.is_some());
    here.stop().await;
    there.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_who_no_longer_follows_has_no_access_until_it_follows_again() {
    let here = Region::new(1).await;
    let there = Region::new(2).await;
    here.connect_region("there", &there, true, false).await;
    there.connect_region("here", &here, false, true).await;
    let vouch = |admin, issued_ms| {
        SystemChange::ChangePerson(PersonChange::SignedIn {
            subject: "https://provider.example ann".to_owned(),
            name: "ann".to_owned(),
            quota_bytes: None,
            adopts: true,
            admin: Some(admin),
            sealed_token: None,
            issued_ms,
        })
    };
    let ann = here.create_user("ann").await;
    here.create_key(ann, "OGANN").await;
    here.send(&Wire::to(&there, "here", false));
    here.wait_until_users_sent("there").await;
    for (is_admin, issued_ms) in [(true, 1), (false, 2)] {
        here.change(vouch(is_admin, issued_ms)).await;
        here.wait_until_users_sent("there").await;
        let metadata = there.cluster.metadata();
        let key = metadata.read(Route::System, |view| account::query::access_key(view, "OGANN")).await.unwrap();
        assert_eq!(key.is_none(), is_admin);
        assert_eq!(there.user("ann").await.unwrap().enabled, !is_admin);
    }
    here.stop().await;
    there.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_password_that_the_directory_has_replaced_opens_no_other_region() {
    let here = Region::new(1).await;
    let there = Region::new(2).await;
    here.connect_region("there", &there, true, false).await;
    there.connect_region("here", &here, false, true).await;
    let user = here.create_user("ann").await;
    let hash = PasswordHash { phc: "$argon2id$v=19$m=19456,t=2,p=1$c2FsdHNhbHQ$aGFzaA".to_owned() };
    let set = SetPassword { user, hash: hash.clone(), ends_app_passwords: false, expected: None };
    here.change(SystemChange::SetPassword(set)).await;
    here.send(&Wire::to(&there, "here", false));
    let hash_there = async || {
        here.wait_until_users_sent("there").await;
        let user = there.user("ann").await.unwrap().id;
        let metadata = there.cluster.metadata();
        metadata.read(Route::System, move |view| account::query::password(view, user)).await.unwrap().unwrap().hash
    };
    assert!(hash_there().await == hash);
    let adopt = PersonChange::SignedIn {
        subject: format!("{DIRECTORY}1"),
        name: "ann".to_owned(),
        quota_bytes: None,
        adopts: true,
        admin: None,
        sealed_token: None,
        issued_ms: 1,
    };
    here.change(SystemChange::ChangePerson(adopt)).await;
    assert!(hash_there().await != hash);
    here.stop().await;
    there.stop().await;
}

/// Administrators are not sent even if the other side asks for them.
#[tokio::test(flavor = "multi_thread")]
async fn an_administrator_is_never_mirrored() {
    let here = Region::new(1).await;
    let there = Region::new(2).await;
    here.connect_region("there", &there, true, false).await;
    there.connect_region("here", &here, false, true).await;
    let ann = here.create_user("ann").await;
    let boss = SystemChange::CreateUser { name: "boss".to_owned(), admin: true, quota_bytes: None };
    let Outcome::UserCreated { user: boss } = here.change(boss).await else { panic!() };
    here.create_key(boss, "OGBOSS").await;
    let wire = Wire::to(&there, "here", false);
    *wire.wish.lock().unwrap() = Some(vec![UserId::ROOT, boss, ann, UserId(u64::MAX)]);
    here.send(&wire);
    here.wait_until_users_sent("there").await;
    assert_eq!(user_names(&there.cluster).await, ["ann"]);
    here.stop().await;
    there.stop().await;
}

#[tokio::test]
async fn a_page_without_bounds_is_refused() {
    let here = Region::new(1).await;
    let there = Region::new(2).await;
    there.connect_region("here", &here, false, true).await;
    let wire = Wire::to(&there, "here", false);
    for (first, last) in [(0, u64::MAX), (5, 4)] {
        let head = CompareUsers { revision: 1, first, last, users: Vec::new() }.to_bytes();
        let call = RegionCall { method: RegionMethod::CompareUsers, head, body: None };
        assert_eq!(wire.call("there", call).await.unwrap_err().kind(), ErrorKind::Conflict);
    }
    here.stop().await;
    there.stop().await;
}

/// User numbers differ between regions.
#[tokio::test(flavor = "multi_thread")]
async fn a_policy_is_mirrored_once_all_its_users_exist_and_rules_are_kept_in_any_case() {
    let here = Region::new(1).await;
    let there = Region::new(2).await;
    there.create_user("somebody").await;
    let ann = here.create_user("ann").await;
    here.connect_region("there", &there, true, false).await;
    there.connect_region("here", &here, false, true).await;
    let wire = Wire::to(&there, "here", false);
    here.send(&wire);
    here.wait_until_users_sent("there").await;

    let rule = LifecycleRule {
        id: "uploads".to_owned(),
        enabled: true,
        filter: Default::default(),
        expiration: None,
        noncurrent: None,
        upload_days: Some(1),
        transitions: Vec::new(),
    };
    let lifecycle = LifecycleRecord { rules: vec![rule], ..LifecycleRecord::default() };
    let bob = UserId(ann.0 + 1);
    let settings = |policy: String| MirroredSettings { policy, lifecycle: lifecycle.clone(), ..Default::default() };
    let match_bucket_of = async |owner: &str, policy: String| {
        let target = Target { owner: owner.to_owned(), bucket: "photos".to_owned() };
        let head = MatchBucket { target, location: String::new(), settings: settings(policy) }.to_bytes();
        wire.call("there", RegionCall { method: RegionMethod::MatchBucket, head, body: None }).await
    };
    let match_bucket = async |policy: String| match_bucket_of("ann", policy).await;
    let refusal = match_bucket_of("somebody", String::new()).await.unwrap_err();
    assert!(refusal.to_string().contains("is not an account of the calling region"), "{refusal}");
    let ann_there = there.user("ann").await.unwrap().id;
    assert_ne!(ann_there, ann);
    let metadata = there.cluster.metadata();
    let existing = async || {
        let owner = ann_there.owner_key();
        let read = metadata.read(Route::Owner(owner), move |view| {
            let bucket = bucket::query::bucket(view, owner, "photos")?.expect("made").id;
            let policy = bucket::query::bucket_policy(view, owner, bucket)?.map(|policy| policy.document);
            Ok((policy, lifecycle::query::lifecycle(view, owner, bucket)?))
        });
        read.await.unwrap()
    };
    let marks = async || metadata.read(Route::System, lifecycle::query::lifecycle_marks).await.unwrap();

    match_bucket(ann.0.to_string()).await.unwrap();
    assert_eq!(existing().await, (Some(ann_there.0.to_string()), Some(lifecycle.clone())));
    let first_mark = marks().await;
    assert_eq!(first_mark.len(), 1, "the bucket is not marked for lifecycle rules");
    let names_bob = format!("{} {}", ann.0, bob.0);
    let mut marked = Vec::new();
    for _ in 0..2 {
        let refusal = match_bucket(names_bob.clone()).await.unwrap_err();
        assert!(refusal.to_string().contains("which does not exist here"), "{refusal}");
        assert_eq!(existing().await, (None, Some(lifecycle.clone())));
        marked.push(marks().await);
    }
    assert_ne!(marked[0], first_mark, "the mark does not show that the rules have changed");
    assert_eq!(marked[0], marked[1], "a call without effect changed the mark");
    assert_eq!(here.create_user("bob").await, bob);
    here.wait_until_users_sent("there").await;
    match_bucket(names_bob).await.unwrap();
    let bob_there = there.user("bob").await.unwrap().id;
    assert_eq!(existing().await.0, Some(format!("{} {}", ann_there.0, bob_there.0)));
    here.stop().await;
    there.stop().await;
}

/// Returns whether a file below the directory contains these bytes.
fn any_file_contains(directory: &std::path::Path, secret: &[u8]) -> bool {
    let entries = std::fs::read_dir(directory).unwrap();
    entries.map(|entry| entry.unwrap().path()).any(|path| {
        if path.is_dir() {
            any_file_contains(&path, secret)
        } else {
            std::fs::read(&path).unwrap().windows(secret.len()).any(|window| window == secret)
        }
    })
}
