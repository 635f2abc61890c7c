//! Tests groups that are split while nodes fail. All users start in one group, and each ends in its own group.

use crate::faults::{Fault, Kind};
use crate::fleet::Fleet;
use crate::member::FleetOptions;
use crate::proof::{Proof, rounds};

/// The faults that are injected while a group is split.
const FAULTS: [Kind; 6] = [Kind::Kill, Kind::CutOff, Kind::LosePowerAll, Kind::Pause, Kind::CutOneWay, Kind::Slow];

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn groups_that_are_split_while_nodes_fail() {
    let options = FleetOptions { groups: 1, ..FleetOptions::EQUIPPED };
    let mut proof = Proof::begin(|| Fleet::three_nodes(options)).await;
    for (round, kind) in FAULTS.into_iter().cycle().take(rounds(FAULTS.len())).enumerate() {
        let groups = tokio::task::block_in_place(|| proof.fleet.groups());
        let Some((group, _)) = groups.iter().copied().find(|(_, users)| *users > 1) else { break };
        proof.next_round().await;
        proof.fleet.begin_split(group, round % 3);
        proof.pause(0..300).await;
        let fault = Fault::any(kind, &mut proof.random, &proof.fleet);
        if proof.inject(fault) {
            proof.pause(500..4000).await;
        }
        proof.heal(&format!("round {round}: {fault:?} while group {group} is split"));
        proof.under_load("split", |fleet| fleet.wait_until_split(group, groups.len() + 1));
    }
    proof.verify().await;
}
