//! Tests how a mesh uses what gossip says about the peers that it does not call.

use std::collections::BTreeMap;

use futures::FutureExt;
use tokio_util::sync::CancellationToken;

use super::{ANNA, BERTA, CLUSTER, Cluster, authority, handlers, mesh};
use crate::peer::server::Server;
use crate::peer::{AddressBook, Handlers, PeerError, Transport};

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_that_gossip_reports_as_down_is_down_until_it_answers() {
    let cluster = Cluster::start(handlers()).await;
    let liveness = &cluster.anna.inner.liveness;
    liveness.begin_maintenance();
    assert!(cluster.anna.is_up(BERTA));
    liveness.mark_down(BERTA, PeerError::new("nobody has heard from it"));
    assert!(!cluster.anna.is_up(BERTA));
    assert_eq!(cluster.anna.last_error(BERTA), Some(PeerError::new("nobody has heard from it")));
    assert!(cluster.echoes().await);
    assert!(cluster.anna.is_up(BERTA));
    assert_eq!(cluster.anna.last_error(BERTA), None);
}

#[tokio::test]
async fn a_copy_is_refused_while_gossip_reports_an_original_that_has_no_connection() {
    let berta = mesh(&authority(CLUSTER), BERTA, AddressBook::new(BTreeMap::new()));
    let liveness = berta.inner.liveness.clone();
    let server = Server::new(berta, Handlers::new(), CancellationToken::new());
    liveness.set_running_incarnation(ANNA, Some(1));
    assert!(server.register_connection(ANNA, 2).is_none());
    assert!(server.register_connection(ANNA, 1).is_some());
    liveness.set_running_incarnation(ANNA, None);
    assert!(server.register_connection(ANNA, 2).is_some());
}

#[tokio::test]
async fn a_copy_that_came_first_does_not_lock_out_the_process_that_gossip_reports() {
    let berta = mesh(&authority(CLUSTER), BERTA, AddressBook::new(BTreeMap::new()));
    let liveness = berta.inner.liveness.clone();
    let server = Server::new(berta, Handlers::new(), CancellationToken::new());
    let copy = server.register_connection(ANNA, 2).expect("nothing is known yet");
    liveness.set_running_incarnation(ANNA, Some(1));
    assert!(server.register_connection(ANNA, 1).is_some());
    assert!(copy.superseded().now_or_never().is_some());
}
