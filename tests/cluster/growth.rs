//! Tests a cluster under load that grows from one node to three and five, and then shrinks to three other nodes. Also
//! tests groups that move while nodes fail.

use rand::RngExt as _;

use crate::faults::{Fault, Kind};
use crate::fleet::Fleet;
use crate::member::FleetOptions;
use crate::proof::{Proof, rounds};

/// 17 groups with three replicas on five nodes are about ten replicas per node.
const GROUPS_MIN: u64 = 6;
/// The faults that are injected into the nodes between which groups move.
const FAULTS: [Kind; 7] =
    [Kind::Kill, Kind::CutOff, Kind::KillAll, Kind::Pause, Kind::CutOneWay, Kind::Stop, Kind::Slow];

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn one_node_becomes_five_and_three_again_under_load() {
    let mut proof = Proof::begin(|| Fleet::bootstrap(FleetOptions::PLAIN.with_many_groups())).await;
    proof.pause(1000..2000).await;
    for _ in 0..rounds(1) {
        while proof.fleet.members.len() < 5 {
            let count = if proof.fleet.members.len() < 3 { 3 } else { 5 };
            proof.next_round().await;
            // Clients use new members only after the groups have moved. Until then, the old members forward requests
            // for groups that they no longer have.
            proof.under_load(&format!("{count} nodes"), |fleet| {
                while fleet.members.len() < count {
                    fleet.join();
                }
                fleet.wait_until_settled();
                fleet.wait("each node has its share", |status| {
                    let mut nodes = status["nodes"].as_array().unwrap().iter();
                    nodes.all(|node| node["state"] == "removed" || node["groups"].as_u64() > Some(GROUPS_MIN))
                });
            });
            proof.load.use_endpoints_of(&proof.fleet);
        }
        for _ in 0..2 {
            proof.next_round().await;
            let leaving = proof.fleet.numbers()[1];
            proof.under_load(&format!("node {leaving} is drained"), |fleet| fleet.drain(leaving));
            // Clients use the node until it is empty.
            proof.load.remove_endpoint(leaving);
            proof.under_load(&format!("node {leaving} is removed"), |fleet| fleet.remove(leaving));
        }
        // Two nodes would be a mirror, but a cluster is not drained to one node in a single step.
        let [third, second] = [2, 1].map(|position| proof.fleet.numbers()[position].to_string());
        proof.fleet.admin(&["node", "drain", &third]);
        let refused = proof.fleet.members[0].admin(&["node", "drain", &second]).unwrap_err();
        assert!(refused.contains("would be left"), "{refused}");
        proof.fleet.admin(&["node", "drain", "--cancel", &third]);
        proof.under_load("the drain is cancelled", |fleet| fleet.wait_until_settled());
    }
    proof.verify().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn groups_that_move_while_nodes_fail() {
    let found = || {
        let mut fleet = Fleet::three_nodes(FleetOptions::PLAIN.with_many_groups());
        fleet.join();
        fleet
    };
    let mut proof = Proof::begin(found).await;
    let mut drained: Option<String> = None;
    for (round, kind) in FAULTS.into_iter().cycle().take(rounds(4)).enumerate() {
        proof.next_round().await;
        // Start a drain, or cancel the last one, which may still be running.
        match drained.take() {
            Some(node) => drop(proof.fleet.admin(&["node", "drain", "--cancel", &node])),
            None => {
                let node = proof.random.random_range(1..=4).to_string();
                proof.fleet.admin(&["node", "drain", &node]);
                drained = Some(node);
            }
        }
        proof.pause(0..1500).await;
        let fault = Fault::any(kind, &mut proof.random, &proof.fleet);
        if proof.inject(fault) {
            proof.pause(500..4000).await;
        }
        proof.heal(&format!("round {round}: {fault:?} while {drained:?} is drained"));
        if proof.random.random() {
            proof.under_load("settled", |fleet| fleet.wait_until_settled());
        }
    }
    if let Some(node) = drained {
        proof.fleet.admin(&["node", "drain", "--cancel", &node]);
    }
    proof.under_load("settled", |fleet| fleet.wait_until_settled());
    proof.verify().await;
}
