//! Tests of what node 1 learns of three hosts, the last of which has two disks.

use super::*;
use crate::client::placement::{Placement, PlacementPublisher};
use crate::id::HostId;
use crate::metadata::membership::NodeRecord;
use crate::peer::Handlers;
use crate::peer::memory::{Network, NetworkOptions};
use crate::testing::node_record;

const HOST_OF_NODE: [(u64, usize); 4] = [(1, 0), (2, 1), (3, 2), (4, 2)];
const NOTICED: Duration = Duration::from_millis(300);

pub struct Machines {
    pub hosts: Hosts,
    pub each: [ThisHost; 3],
    network: Network,
}

impl Machines {
    pub fn new() -> Self {
        let network = Network::new(NetworkOptions::default());
        let each = <[ThisHost; 3]>::default();
        let mut placement = Placement::unknown();
        for (node, host) in HOST_OF_NODE.map(|(node, host)| (NodeId(node), host)) {
            network.serve(node, Handlers::new().with(Method::HOST_STATE, each[host].handler()));
            placement.nodes.insert(node, NodeRecord { host: HostId(host as u64), ..node_record(node) });
        }
        let hosts = Hosts::new(each[0].clone());
        tokio::spawn(hosts.clone().run(NodeId(1), network.peers(NodeId(1)), PlacementPublisher::new(placement).1));
        Self { hosts, each, network }
    }

    /// Makes a host serve clients for `seconds`, with commits that take `commit_ms`.
    pub fn serve(&self, host: usize, seconds: u64, commit_ms: u64) -> impl Future<Output = ()> + use<> {
        let host = self.each[host].clone();
        async move {
            for _ in 0..200 * seconds {
                host.note_client_activity();
                host.note_commit(Duration::from_millis(commit_ms));
                sleep(Duration::from_millis(5)).await;
            }
        }
    }

    async fn are_idle_soon(&self) -> bool {
        self.hosts.are_idle();
        sleep(NOTICED).await;
        self.hosts.are_idle()
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_of_any_host_is_noticed() {
    let machines = Machines::new();
    for host in &machines.each {
        sleep(IDLE_AFTER).await;
        assert!(machines.are_idle_soon().await);
        host.note_client_activity();
        assert!(!machines.are_idle_soon().await);
    }
}

#[tokio::test(start_paused = true)]
async fn a_host_that_does_not_report_counts_as_busy_unless_it_is_down() {
    let machines = Machines::new();
    machines.network.serve(NodeId(2), Handlers::new());
    assert!(!machines.are_idle_soon().await);
    machines.network.stop(NodeId(2));
    assert!(machines.are_idle_soon().await);
}

#[tokio::test(start_paused = true)]
async fn a_failed_disk_is_reported_by_another_disk_of_its_host() {
    let machines = Machines::new();
    machines.network.stop(NodeId(4));
    machines.are_idle_soon().await;
    assert!(!machines.hosts.has_failed(NodeId(4)), "it may be starting");
    machines.each[2].note_failed(NodeId(4));
    sleep(NOTICED).await;
    assert_eq!([2, 3, 4].map(|node| machines.hosts.has_failed(NodeId(node))), [false, false, true]);
}

#[tokio::test(start_paused = true)]
async fn hosts_are_polled_only_on_demand_and_stale_responses_do_not_count() {
    let machines = Machines::new();
    assert!(machines.are_idle_soon().await);
    sleep(2 * POLL_DURATION).await;
    let calls = machines.network.calls();
    sleep(POLL_DURATION).await;
    assert_eq!(machines.network.calls(), calls);
    assert!(!machines.hosts.are_idle());
}

#[tokio::test(start_paused = true)]
async fn a_status_request_does_not_count_as_repair() {
    let machines = Machines::new();
    machines.hosts.note_repair();
    machines.serve(1, 30, 5).await;
    machines.serve(1, 3, 50).await;
    assert_eq!(machines.hosts.repair_percent(), 100);
}

#[test]
fn bytes_of_version_1() {
    let state = HostState { is_idle: true, failed: vec![NodeId(3), NodeId(300)], repair_percent: 35 };
    assert_eq!(state.to_bytes().as_ref(), [1, 1, 2, 3, 0xAC, 2, 35]);
    assert_eq!(HostStateRequest { has_repaired: true }.to_bytes().as_ref(), [1, 1]);
    assert_eq!(HostState::from_bytes(&state.to_bytes()).expect("reads"), state);
}
