//! A test node: the whole server below the drive API, on a simulated disk and database.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use axum::Router;
use onggi_cluster::id::{OwnerKey, UserId};
use onggi_cluster::membership::Membership;
use onggi_cluster::metadata::bucket::{self, Counters};
use onggi_cluster::metadata::key::OwnerSpace;
use onggi_cluster::metadata::names::drive_bucket_names;
use onggi_cluster::metadata::secret_box::MasterKey;
use onggi_cluster::metadata::tree::{self, Totals};
use onggi_cluster::metadata::view::MetadataView as _;
use onggi_cluster::store_view::StoreView;
use onggi_cluster::{Cluster, ClusterOptions};
use onggi_services::accounts::SignIn;
use onggi_services::accounts::identity::NewUser;
use onggi_services::drive::session::SESSION_AGE_MAX;
use onggi_services::presign::Presigner;
use onggi_services::{KeyPair, Secret, Services};
use onggi_storage_engine::env::simulated_disk::SimulatedDisk;
use onggi_storage_engine::env::{Clock, Environment, SystemClock, SystemRandom};
use onggi_storage_engine::rocks::MemoryDatabase;
use onggi_storage_engine::{EngineOptions, StorageEngine};
use tokio::time::Instant;

use super::replica::Replica;
use crate::DriveApi;
use crate::crash_test::person::Person;
use crate::crash_test::recorder::Records;

const NAME: &str = "ana";
const PASSWORD: &str = "a password that crashes";
const KEY: MasterKey = MasterKey([7; 32]);
const QUOTA_BYTES: u64 = 1 << 30;
const SWEEP_GRACE: Duration = Duration::from_secs(15);
/// The time to wait for expired records to be removed, which happens every ten minutes.
const KEPT: Duration = Duration::from_secs(11 * 60);
/// Offset of the table in a record's key, after `0x02 ‖ owner (8) ‖ bucket (8)` (docs/internals/data-layout.md).
const TABLE_AT: usize = 17;

pub struct Node {
    cluster: Cluster,
    services: Services,
    api: Router,
    clock: Arc<SimulatedClock>,
}

#[derive(Clone, Debug)]
pub struct Account {
    user: UserId,
    pub token: Secret,
}

/// The state after all requests, once everything that was abandoned has expired.
#[derive(Debug, PartialEq, Eq)]
pub struct FinalState {
    tree: Replica,
    /// The numbers of the last entry and the last change.
    numbers: (u64, u64),
    reserved_bytes: u64,
    trash: Totals,
    counters: Counters,
    totals: Counters,
    /// The number of records in each table.
    records: BTreeMap<u8, usize>,
    /// The sizes of the blobs in extents.
    blobs: Vec<u64>,
}

impl Node {
    /// Starts a node, and initializes whatever is missing on its disk.
    pub async fn start(disk: &SimulatedDisk, database: &MemoryDatabase) -> Self {
        let clock = Arc::new(SimulatedClock::new());
        let environment =
            Environment { clock: clock.clone(), random: Arc::new(SystemRandom), fs: Arc::new(disk.clone()) };
        let mut options = EngineOptions::new("/drive".into());
        // These sizes are small, because the disk is copied for every crash.
        options.chunk_store.lanes = 1;
        options.chunk_store.extent_bytes_max = 1 << 20;
        options.chunk_store.preallocation_bytes = 64 << 10;
        let engine = StorageEngine::open_simulated(options, environment.clone(), database.clone()).await.unwrap();
        let options = ClusterOptions {
            groups: 1,
            inline_bytes_max: 64,
            chunk_bytes: 64 << 10,
            sweep_grace: SWEEP_GRACE,
            sweep_interval: Duration::from_secs(60),
            ..ClusterOptions::default()
        };
        let cluster = Cluster::start(options, engine).await.unwrap();
        let membership = Membership::new([1; 16], KEY, cluster.metadata(), environment);
        let services = Services::new(cluster.metadata(), cluster.data(), &KEY.0, membership, Default::default());
        let presigner = Presigner { public_url: None, scheme: "http", port: 9000, region: String::new() };
        let api = DriveApi::new(services.clone(), presigner, &KEY.0).router();
        Self { cluster, services, api, clock }
    }

    pub async fn stop(&self) {
        self.cluster.stop().await;
    }

    pub async fn flush(&self) {
        self.cluster.engine().metadata_store().flush().await.unwrap();
    }

    pub fn api(&self) -> Router {
        self.api.clone()
    }

    pub async fn sign_up(&self) -> Account {
        let Services { identity, accounts, .. } = &self.services;
        identity.initialize("test", &KeyPair::generate()).await.unwrap();
        let user = NewUser { name: NAME.to_owned(), admin: false, quota_bytes: Some(QUOTA_BYTES) };
        let user = identity.create_user(user).await.unwrap();
        accounts.set_password(user, NAME, Secret::new(PASSWORD)).await.unwrap();
        let sign_in = SignIn {
            user: NAME.to_owned(),
            password: Secret::new(PASSWORD),
            second_factor: Default::default(),
            device: "test".to_owned(),
            client: String::new(),
            address: IpAddr::V4(Ipv4Addr::LOCALHOST),
        };
        Account { user, token: accounts.sign_in(sign_in).await.unwrap().access }
    }

    /// Returns a function that reads the current records of all the user's buckets and bytes.
    pub fn records_of(&self, account: &Account) -> impl Fn() -> Records + Send + Sync + use<> {
        let store = self.cluster.engine().metadata_store().clone();
        let owner = account.user.owner_key();
        move || records(&StoreView::new(store.snapshot()), owner)
    }

    /// The state once everything that was abandoned has expired.
    pub async fn final_state(&self, account: &Account, person: &Person<'_>) -> FinalState {
        let tree = person.tree().await;
        // The services take the time of sessions from the real clock, which may be up to `SPAN_MS` ahead.
        self.clock.jump(SESSION_AGE_MAX + SWEEP_GRACE + Duration::from_millis(SPAN_MS));
        self.cluster.clock().confirm();
        tokio::time::sleep(KEPT).await;
        let store = self.cluster.engine().metadata_store();
        let owner = account.user.owner_key();
        let view = StoreView::new(store.snapshot());
        let [name, ..] = &drive_bucket_names(account.user, NAME)[..] else { panic!("a drive has a name") };
        let bucket = bucket::query::bucket(&view, owner, name).unwrap().unwrap().id;
        let record = tree::query::tree(&view, owner, bucket).unwrap().unwrap();
        let mut tables = BTreeMap::new();
        records(&view, owner).keys().for_each(|key| *tables.entry(key[TABLE_AT]).or_default() += 1);
        let blobs = self.cluster.engine().chunk_store().blobs(None, usize::MAX).await.unwrap();
        let mut blobs: Vec<u64> = blobs.into_iter().map(|(_, bytes)| bytes).collect();
        blobs.sort_unstable();
        FinalState {
            tree,
            numbers: (record.last_entry, record.seq),
            reserved_bytes: record.reserved_bytes,
            trash: record.trash,
            counters: bucket::query::counters(&view, owner, bucket).unwrap(),
            totals: bucket::query::owner_totals(&view, owner).unwrap(),
            records: tables,
            blobs,
        }
    }
}

fn records(view: &StoreView, owner: OwnerKey) -> Records {
    let mut records = Records::new();
    let mut add = |key: &[u8], value: &[u8]| {
        records.insert(key.to_vec(), value.to_vec());
        ControlFlow::Continue(())
    };
    view.scan(OwnerSpace(owner).all().bounds(), &mut add).unwrap();
    records
}

/// A tree records its state every ten minutes by the clock. All runs are compared, so they must be within one such span.
const SPAN_MS: u64 = 600_000;

/// The start time. The first node starts at the beginning of the current span, and nodes that recover from a crash
/// start a little later.
static BEGUN: LazyLock<(u64, std::time::Instant)> =
    LazyLock::new(|| (SystemClock.unix_ms() / SPAN_MS * SPAN_MS, std::time::Instant::now()));

/// A clock that follows the simulation's time, and can jump ahead.
struct SimulatedClock {
    begun: Instant,
    begun_ms: AtomicU64,
}

impl SimulatedClock {
    fn new() -> Self {
        let (first_ms, first) = *BEGUN;
        let begun_ms = first_ms + first.elapsed().as_millis() as u64;
        Self { begun: Instant::now(), begun_ms: AtomicU64::new(begun_ms) }
    }

    fn jump(&self, by: Duration) {
        self.begun_ms.fetch_add(by.as_millis() as u64, Ordering::Relaxed);
    }
}

impl Clock for SimulatedClock {
    fn unix_ms(&self) -> u64 {
        self.begun_ms.load(Ordering::Relaxed) + self.begun.elapsed().as_millis() as u64
    }

    fn now(&self) -> std::time::Instant {
        Instant::now().into_std()
    }
}
