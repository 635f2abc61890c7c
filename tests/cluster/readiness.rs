//! Tests that a node that is cut off becomes not ready, so that load balancers avoid it, whichever leader it last knew.
//! The other nodes must stay ready. So does a node that has lost only one other, and it must still serve requests.

use std::time::{Duration, Instant};

use bytes::Bytes;
use http::{Request, StatusCode};
use http_body_util::Full;
use tokio::task::block_in_place;

use crate::faults::Fault;
use crate::fleet::Fleet;
use crate::http::send;
use crate::member::{FleetOptions, Member};
use crate::user::User;

/// The time within which a node must notice that it is cut off. It notices the loss of the leader after an election
/// timeout, and the loss of the voters after a second, but later on a busy machine.
const NOTICED_MAX: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(100);

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_node_that_is_cut_off_is_not_ready_and_the_others_are() {
    let mut fleet = block_in_place(|| Fleet::three_nodes(FleetOptions::PLAIN));
    // Cut off each node in turn, so that the leader of the system group is among them.
    for number in fleet.numbers() {
        if !block_in_place(|| Fault::CutOff(number).inject(&mut fleet)) {
            onggi_not_tested::not_tested!("the readiness of a node that is cut off");
            return;
        }
        until_ready(&fleet, &format!("node {number} is cut off"), |member| member.number != number).await;
        block_in_place(|| fleet.heal());
        until_ready(&fleet, &format!("node {number} is back"), |_| true).await;
    }
    block_in_place(|| fleet.members.iter_mut().for_each(Member::stop));
    fleet.assert_no_alarms();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn two_nodes_that_cannot_reach_each_other_stay_ready_and_serve() {
    let mut fleet = block_in_place(|| Fleet::three_nodes(FleetOptions::PLAIN));
    if fleet.network.is_none() {
        onggi_not_tested::not_tested!("a broken link between two nodes");
        return;
    }
    let user = User::create(&fleet).await;
    // Whichever nodes lead, they are at an end of one of these links.
    for (round, (near, far)) in (0..).zip([(1, 2), (3, 1)]) {
        block_in_place(|| {
            fleet.cut(near, far);
            fleet.cut(far, near);
        });
        let stored = user.through(fleet.member(near)).store_each_size(round).await;
        let at_far_end = user.through(fleet.member(far));
        at_far_end.verify(&stored).await;
        at_far_end.store("far", b"written").await;
        until_ready(&fleet, &format!("nodes {near} and {far} are apart"), |_| true).await;
        block_in_place(|| {
            fleet.heal();
            fleet.wait_until_available();
        });
    }
    block_in_place(|| fleet.members.iter_mut().for_each(Member::stop));
    fleet.assert_no_alarms();
}

/// Waits until exactly the expected members are ready.
async fn until_ready(fleet: &Fleet, what: &str, should_be: impl Fn(&Member) -> bool) {
    let begun = Instant::now();
    loop {
        let mut wrong = Vec::new();
        for member in &fleet.members {
            let (status, body) = readyz(member).await;
            if (status == StatusCode::OK) != should_be(member) {
                wrong.push(format!("node {}: {status} {}", member.number, String::from_utf8_lossy(&body)));
            }
        }
        if wrong.is_empty() {
            return;
        }
        assert!(begun.elapsed() < NOTICED_MAX, "{what}, after {NOTICED_MAX:?}: {wrong:?}");
        tokio::time::sleep(POLL).await;
    }
}

async fn readyz(member: &Member) -> (StatusCode, Bytes) {
    let request = Request::get(format!("{}/readyz", member.web_url())).body(Full::default()).unwrap();
    let answer = send(&[&member.authority()], request).await.unwrap();
    (answer.status(), answer.into_body())
}
