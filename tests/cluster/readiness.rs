//! Tests that a node that is cut off becomes not ready, so that load balancers avoid it, whichever leader it last knew.
//! The other nodes must stay ready.

use std::time::{Duration, Instant};

use bytes::Bytes;
use http::{Request, StatusCode};
use http_body_util::Full;
use tokio::task::block_in_place;

use crate::faults::Fault;
use crate::fleet::Fleet;
use crate::http::send;
use crate::member::{FleetOptions, Member};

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
