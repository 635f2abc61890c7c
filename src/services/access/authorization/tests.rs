//! A principal without a grant may act only in its own buckets, and a cached owner never decides about a bucket.

use onggi_cluster::client::bucket_steps::NewBucket;
use onggi_cluster::membership::Membership;
use onggi_cluster::metadata::bucket::BucketSetting;
use onggi_cluster::metadata::secret_box::MasterKey;
use onggi_cluster::{Cluster, ClusterOptions, SpreadBuckets};
use onggi_storage_engine::env::simulated_disk::{Fuse, SimulatedDisk};
use onggi_storage_engine::env::{Environment, SystemClock, SystemRandom};
use onggi_storage_engine::rocks::MemoryDatabase;
use onggi_storage_engine::{EngineOptions, StorageEngine};

use super::*;
use crate::accounts::identity::NewUser;
use crate::{KeyPair, Services};

fn principal(user: u64, admin: bool) -> Principal {
    Principal {
        user: UserId(user),
        name: String::new(),
        admin,
        access_key: String::new(),
        quota_bytes: None,
        required_grant: None,
        tags_seen: None,
        limits: None,
        author: None,
        request: None,
        credential_check: CredentialCheck::none(),
    }
}

#[test]
fn only_the_owner_is_authorized() {
    assert!(authorize(&principal(2, false), UserId(2)).is_ok());
    assert!(matches!(authorize(&principal(3, false), UserId(2)), Err(Error::AccessDenied)));
    assert!(matches!(authorize(&principal(1, true), UserId(2)), Err(Error::AccessDenied)));
}

/// One cluster behind the services of two machines, each with its own caches.
struct Machines {
    _cluster: Cluster,
    writer: Services,
    reader: Services,
    ana: Principal,
    ben: Principal,
    name: BucketName,
}

impl Machines {
    /// Starts with a bucket of ana, whose owner and settings the reader has cached.
    async fn start(spread_buckets: SpreadBuckets) -> Self {
        let fs = Arc::new(SimulatedDisk::new(1 << 40, Fuse::never()));
        let environment = Environment { clock: Arc::new(SystemClock), random: Arc::new(SystemRandom), fs };
        let options = EngineOptions::new("/owners".into());
        let engine = StorageEngine::open_simulated(options, environment.clone(), MemoryDatabase::default());
        let options = ClusterOptions { groups: 1, spread_buckets, ..ClusterOptions::default() };
        let cluster = Cluster::start(options, engine.await.unwrap()).await.unwrap();
        let [writer, reader] = [(); 2].map(|()| {
            let membership = Membership::new([1; 16], MasterKey([7; 32]), cluster.metadata(), environment.clone());
            Services::new(cluster.metadata(), cluster.data(), &[7; 32], membership, Default::default())
        });
        writer.identity.initialize("test", &KeyPair::generate()).await.unwrap();
        let create_user = async |name: &str| {
            let user = NewUser { name: name.into(), admin: false, quota_bytes: None };
            principal(writer.identity.create_user(user).await.unwrap().0, false)
        };
        let ana = create_user("ana").await;
        let ben = create_user("ben").await;
        let name = BucketName::parse("photos").unwrap();
        let machines = Self { _cluster: cluster, writer, reader, ana, ben, name };
        machines.create(&machines.ana).await;
        machines.admit(Some(&machines.ana)).await.unwrap();
        machines
    }

    async fn create(&self, owner: &Principal) {
        self.writer.buckets.create(owner, &self.name, NewBucket::default()).await.unwrap();
    }

    async fn admit(&self, principal: Option<&Principal>) -> Result<Admission> {
        let origin = RequestOrigin { over_tls: true, tls_version: None, source: None, is_peer_trusted: false };
        let sender = RequestSender { principal: principal.cloned(), origin, facts: Deferred::new(Facts::default) };
        self.reader.policies.admit(sender, &self.name, None).await
    }
}

#[tokio::test]
async fn a_bucket_that_another_user_has_created_again_follows_its_new_owner() {
    for spread_buckets in [SpreadBuckets::Never, SpreadBuckets::Always] {
        let machines = Machines::start(spread_buckets).await;
        let Machines { writer, reader, ana, ben, name, .. } = &machines;
        writer.buckets.delete(ana, name).await.unwrap();
        machines.create(ben).await;
        let deny = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Principal":"*",
            "Action":"s3:DeleteObject","Resource":"arn:aws:s3:::photos/*"}]}"#;
        writer.buckets.set_bucket_setting(ben, name, BucketSetting::Policy(deny.into())).await.unwrap();

        assert_eq!(machines.admit(None).await.unwrap().principal.user, ben.user);
        let restricted = machines.admit(Some(ben)).await.unwrap().restricted.expect("the new policy applies");
        assert!(restricted.is_owner());
        assert!(matches!(reader.buckets.get(ana, name).await, Err(Error::AccessDenied)));
        reader.buckets.get(ben, name).await.unwrap();
    }
}

#[tokio::test]
async fn a_dropped_bucket_is_missing_at_once_and_is_found_again_under_its_new_key() {
    let machines = Machines::start(SpreadBuckets::Always).await;
    let Machines { writer, reader, ana, name, .. } = &machines;
    let first = reader.buckets.get(ana, name).await.unwrap().id;
    writer.buckets.force_delete_own(ana, name).await.unwrap();
    assert!(matches!(machines.admit(None).await, Err(Error::Refused(Refusal::NoSuchBucket))));
    assert!(matches!(reader.buckets.get(ana, name).await, Err(Error::Refused(Refusal::NoSuchBucket))));
    assert!(matches!(reader.buckets.cors_for_preflight(name, None).await, Err(Error::Refused(Refusal::NoSuchBucket))));

    machines.create(ana).await;
    assert_ne!(reader.buckets.get(ana, name).await.unwrap().id, first);
    reader.buckets.cors_for_preflight(name, None).await.unwrap();
}
