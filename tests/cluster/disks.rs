//! Tests three processes with two disks each: data of one disk survives the failure of the other, also while processes
//! fail.

use crate::faults::Kind;
use crate::fleet::Fleet;
use crate::member::FleetOptions;
use crate::proof::Proof;

const FAULTS: [Kind; 6] =
    [Kind::FailDisk, Kind::Kill, Kind::LosePower, Kind::CutOff, Kind::FailDisk, Kind::LosePowerAll];

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn three_processes_with_two_disks_each_under_faults() {
    let mut proof = Proof::begin(|| Fleet::three_nodes(FleetOptions { disks: 2, ..FleetOptions::EQUIPPED })).await;
    proof.each_fault(&FAULTS).await;
    proof.verify().await;
}
