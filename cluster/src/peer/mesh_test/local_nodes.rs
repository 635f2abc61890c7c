//! Tests several nodes in one process, which share a port.

use std::collections::BTreeMap;

use bytes::Bytes;
use onggi_storage_engine::env::{Clock, SystemClock};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use super::{ANNA, BERTA, CLUSTER, LIMIT, authority, disk, handler, mesh, until};
use crate::error::ErrorKind;
use crate::id::{NodeId, TokenId};
use crate::peer::{
    AddressBook, Caller, Handlers, InProcessTransport, InvitedCall, LocalNodes, Method, PeerEntry, Transport,
};

/// Carla and Berta share a port, and a process.
#[tokio::test]
async fn nodes_of_one_process_share_a_port_and_bypass_the_network() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("binds");
    let address = listener.local_addr().expect("address").to_string();
    let carla = NodeId(3);
    let entry = |node: NodeId, address: &str| (node, PeerEntry { address: address.to_owned(), disk: disk(node) });
    // Berta and Carla can only call each other through the process.
    let book =
        AddressBook::new(BTreeMap::from([entry(ANNA, "127.0.0.1:1"), entry(BERTA, &address), entry(carla, &address)]));
    let inside = AddressBook::new(BTreeMap::from([entry(ANNA, "127.0.0.1:1")]));
    let authority = authority(CLUSTER);
    let here = LocalNodes::default();
    let stop = CancellationToken::new();
    tokio::spawn(here.clone().listen(listener, LIMIT, stop.clone()));
    let says = |name: &'static str| {
        let who = move |from: Caller, _: Bytes| async move { Ok(vec![Bytes::from(format!("{name} to {from:?}"))]) };
        Handlers::new().with(Method::READ_INDEX, handler(who)).with(Method::JOIN, handler(who))
    };
    let stop_carla = CancellationToken::new();
    here.open(&mesh(&authority, BERTA, book.clone()), says("berta"), stop.clone());
    here.open(&mesh(&authority, carla, book.clone()), says("carla"), stop_carla.clone());

    let anna = mesh(&authority, ANNA, book.clone());
    tokio::spawn(anna.clone().run(CancellationToken::new()));
    let ask = async |to| anna.call(to, Method::READ_INDEX, Vec::new(), LIMIT).await;
    assert_eq!(ask(BERTA).await.expect("answers"), "berta to Node(NodeId(1))");
    assert_eq!(ask(carla).await.expect("answers"), "carla to Node(NodeId(1))");
    let invited = authority.issue_join(TokenId([5; 16]), SystemClock.unix_ms(), SystemClock.unix_ms() + 3_600_000);
    let invited = invited.expect("issues");
    let call =
        InvitedCall { address: &address, cluster: CLUSTER, credentials: &invited, disk: [9; 16], release: "test" };
    let joined = call.join(Vec::new(), LIMIT).await.expect("any of them answers");
    assert!(joined.starts_with(b"berta"), "{joined:?}");

    let neighbours = InProcessTransport::new(mesh(&authority, BERTA, inside), here.clone());
    let answer = neighbours.call(carla, Method::READ_INDEX, Vec::new(), LIMIT).await.expect("answers");
    assert_eq!(answer, "carla to Node(NodeId(2))");
    assert!(neighbours.is_up(carla));

    // If one of them is marked failed, it is down for all nodes, and the other one is not.
    here.close(carla);
    stop_carla.cancel();
    assert!(!neighbours.is_up(carla));
    let error = neighbours.call(carla, Method::READ_INDEX, Vec::new(), LIMIT).await.expect_err("is not in use");
    assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
    until("carla is down", async || !anna.is_up(carla)).await;
    assert!(ask(carla).await.is_err());
    assert_eq!(ask(BERTA).await.expect("answers"), "berta to Node(NodeId(1))");
}
