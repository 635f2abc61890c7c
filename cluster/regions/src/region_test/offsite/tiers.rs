//! Tests that the versions in a tier that is down hold up no others, on their way to a region and to a mirror.

use onggi_cluster::id::{ClusterId, NodeId};
use onggi_cluster::peer::AddressBook;
use onggi_cluster::peer::memory::{Network, NetworkOptions};
use onggi_cluster::remote::memory::{Faults, MemoryRemote, add_remote};
use onggi_cluster::remote::{RemoteConnector, RemoteRecord, RemoteResult, RemoteStore};
use onggi_cluster::testing::new_node;
use onggi_cluster::{ClusterNetwork, MembershipOptions, SpreadBuckets};
use onggi_metadata::membership::AuthorityRecord;
use onggi_metadata::notification::EventKind;
use onggi_metadata::secret_box::MasterKey;
use onggi_metadata::storage_class::StorageClass;
use onggi_metadata::tier::{TierChange, TierLocation};

use super::Mirrored;
use crate::region_test::rollback::until;
use crate::region_test::*;

const CLUSTER: ClusterId = [7; 16];
const COLD: StorageClass = StorageClass::GLACIER;

struct TierAndMirror {
    tier: MemoryRemote,
    mirror: MemoryRemote,
}

impl RemoteConnector for TierAndMirror {
    fn connect(&self, remote: &RemoteRecord) -> RemoteResult<Arc<dyn RemoteStore>> {
        Ok(Arc::new(if remote.name == "tier" { self.tier.clone() } else { self.mirror.clone() }))
    }
}

/// Only the member of a cluster knows tiers.
async fn start_member() -> Region {
    let engine = TestEngine::new();
    let options = ClusterOptions {
        groups: 1,
        spread_buckets: SpreadBuckets::Never,
        range_entries_max: 0,
        ..ClusterOptions::default()
    };
    let network = Network::new(NetworkOptions::default());
    let network = ClusterNetwork {
        peers: network.peers(NodeId::FOUNDER),
        addresses: AddressBook::new(BTreeMap::new()),
        serve: Box::new(move |handlers| {
            network.serve(NodeId::FOUNDER, handlers);
            Ok(())
        }),
    };
    let master_key = MasterKey([7; 32]).into();
    let membership = MembershipOptions { cluster: CLUSTER, master_key, founder: true, announcement: None };
    let cluster = Cluster::start_member(options, engine.open().await, network, membership).await.expect("starts");
    initialize(&cluster).await;
    let authority = AuthorityRecord { certificate: "unused".into(), sealed_key: "unused".into() };
    let membership = cluster.membership().expect("is a member");
    membership.bootstrap(new_node(NodeId::FOUNDER), &authority).await.expect("founds");
    Region::with_buckets(cluster, engine).await
}

async fn add_tier(mirrored: &Mirrored) -> MemoryRemote {
    let metadata = mirrored.region.cluster.metadata();
    let tier = MemoryRemote::new(1);
    let remote = add_remote(&metadata, "tier", &tier).await;
    let connector = TierAndMirror { tier: tier.clone(), mirror: mirrored.remote.clone() };
    metadata.remotes().clients().set_connector(Arc::new(connector));
    let set = TierChange::SetTier { class: COLD, location: TierLocation::Remote { remote, cluster: CLUSTER } };
    assert_eq!(metadata.commit(Change::System(SystemChange::ChangeTier(set))).await.expect("commits"), Outcome::Done);
    until("the tier is not known", async || mirrored.region.cluster.data().is_remote_class(COLD)).await;
    tier
}

async fn put_cold(region: &Region, key: &str, bytes: usize) {
    let data = region.cluster.data();
    let (original, etag) = store(&data, bytes).await;
    let copy = data.copy_to_class(owner(), &original.content, original.bytes, COLD).await.expect("copies");
    assert!(data.is_remote(&copy.content.content));
    let put = PutObject { content: copy.content.clone(), etag, ..put_object(BUCKET, key) };
    let options = VersionOptions { storage_class: COLD, ..VersionOptions::default() };
    region.change(OwnerChange::PutObject { options, event: EventKind::Put, put }).await;
}

async fn others_arrive(faults: Faults) {
    let mirrored = Mirrored::in_region(start_member().await, BUCKET, 0).await;
    let here = &mirrored.region;
    let there = Region::new().await;
    let tier = add_tier(&mirrored).await;
    let to_mirror = ReplicationRule { id: "mirror".to_owned(), ..rule_for_all(Destination::from_remote("far")) };
    mirrored.set_rules(vec![to_mirror, rule_for_all(remote_destination())]).await;
    // They fill all places of the mirror's first jobs.
    for number in 0..20 {
        put_cold(here, &format!("cold/{number}"), 200_000).await;
    }
    put_cold(here, "cold/large", 2 << 20).await;
    here.put("warm/small", 10).await;
    here.put("warm/large", 2 << 20).await;
    tier.set_faults(faults);
    here.begin_to_send(Wire::to(&there, false));
    until("the region waits for the tier", async || there.versions(BUCKET).await.len() == 2).await;
    until("the mirror waits for the tier", async || mirrored.remote.objects().len() == 2).await;
    until("the reason is not shown", async || mirrored.counts().await.0.refusal.contains("tier")).await;

    let reads_before = tier.calls("get");
    here.put("warm/later", 10).await;
    until("the region lacks it", async || there.versions(BUCKET).await.len() == 3).await;
    until("the mirror lacks it", async || mirrored.remote.objects().len() == 3).await;
    assert!(tier.calls("get") - reads_before < 20, "the tier is still read");

    tier.set_faults(Faults::default());
    here.wait_until_sent().await;
    assert_eq!(there.contents(BUCKET).await, here.contents(BUCKET).await);
    mirrored.assert_equal().await;
    there.stop().await;
    mirrored.region.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn versions_in_a_tier_that_is_down_or_silent_hold_up_no_others() {
    let down = Faults { is_down: true, ..Faults::default() };
    let silent = Faults { delay_max: Duration::from_secs(1_000_000), ..Faults::default() };
    futures::future::join_all([down, silent].map(others_arrive)).await;
}
