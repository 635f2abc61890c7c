//! Tests three nodes under each kind of fault, rolling restarts, and the replacement of a disk.

use crate::faults::KINDS;
use crate::fleet::Fleet;
use crate::member::FleetOptions;
use crate::proof::{Proof, rounds};

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn three_nodes_under_faults_are_linearizable() {
    let mut proof = Proof::begin(|| Fleet::three_nodes(FleetOptions::EQUIPPED.with_many_groups())).await;
    proof.each_fault(&KINDS).await;
    proof.verify().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn nodes_that_restart_one_after_the_other_and_a_disk_that_is_replaced() {
    let mut proof = Proof::begin(|| Fleet::three_nodes(FleetOptions::PLAIN)).await;
    for round in 0..rounds(1) {
        for number in proof.fleet.numbers() {
            proof.next_round().await;
            proof.under_load(&format!("round {round}: node {number} stops and starts"), |fleet| {
                fleet.member(number).stop();
                fleet.member(number).start(None);
            });
        }
        let lost = proof.fleet.numbers()[round % 3];
        proof.under_load(&format!("node {lost} starts with an empty disk and is refused"), |fleet| {
            fleet.member(lost).wipe("peer");
            let refusal = fleet.member(lost).start_refused();
            assert!(refusal.contains("this disk is empty"), "{refusal}");
        });
        proof.load.remove_endpoint(lost);
        proof.under_load("another node takes its place", |fleet| {
            fleet.join();
            fleet.drain(lost);
            fleet.remove(lost);
        });
        proof.load.use_endpoints_of(&proof.fleet);
    }
    proof.verify().await;
}
