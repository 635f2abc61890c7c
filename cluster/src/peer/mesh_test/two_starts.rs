//! Tests a node that was started twice.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::{ANNA, BERTA, CLUSTER, Cluster, LIMIT, authority, disk, handlers, lenient_limits, mesh};
use crate::error::ErrorKind;
use crate::peer::server::Server;
use crate::peer::{AddressBook, Handlers, Mesh, Method, PeerEntry, Transport};

/// A copy of a data directory has everything that proves the identity of a node.
#[tokio::test(flavor = "multi_thread")]
async fn only_one_instance_of_a_node_that_runs_twice_is_admitted() {
    let cluster = Cluster::start(handlers()).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("binds");
    let entry = PeerEntry { address: listener.local_addr().expect("address").to_string(), disk: disk(BERTA) };
    let berta = mesh(&cluster.authority, BERTA, cluster.book.clone());
    tokio::spawn(berta.serve(listener, handlers(), CancellationToken::new()));
    let book = AddressBook::new(BTreeMap::from([(BERTA, entry)]));
    let [original, copy] = [(); 2].map(|()| mesh(&cluster.authority, ANNA, book.clone()));
    let call = async |anna: &Mesh| anna.call(BERTA, Method::PROPOSE, Vec::new(), LIMIT).await;
    call(&original).await.expect("came first");
    let refused = call(&copy).await.expect_err("the other one is there");
    assert!(refused.kind() == ErrorKind::Unavailable && refused.to_string().contains("already running"), "{refused}");
    call(&original).await.expect("is not disturbed");
    drop(original);
    // The copy is accepted long before the original would count as silent.
    let deadline = Instant::now() + LIMIT / 2;
    while let Err(refused) = call(&copy).await {
        assert!(Instant::now() < deadline, "nobody else is there any more: {refused}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// The connections of the earlier process may stay open after a power loss or a network failure.
#[tokio::test(start_paused = true)]
async fn an_instance_that_fell_silent_is_replaced_by_the_next() {
    let berta = mesh(&authority(CLUSTER), BERTA, AddressBook::new(BTreeMap::new()));
    let server = Server::new(berta, Handlers::new(), CancellationToken::new());
    let first = server.register_connection(ANNA, 1).expect("is let in");
    assert!(server.register_connection(ANNA, 1).is_some() && server.register_connection(ANNA, 2).is_none());
    tokio::time::advance(lenient_limits().down_after).await;
    first.record_received();
    assert!(server.register_connection(ANNA, 2).is_none());
    tokio::time::advance(lenient_limits().down_after).await;
    assert!(server.register_connection(ANNA, 2).is_some());
}
