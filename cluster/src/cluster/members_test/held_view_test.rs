//! Tests that a held view fails over from a disk that does not respond, but never shows two different states.

use std::sync::{Arc, mpsc};

use futures::future::join_all;
use onggi_types::error as engine;
use parking_lot::Mutex;

use super::{FIRST, Nodes};
use crate::client::{HeldView, Route};
use crate::error::{ErrorKind, Result};
use crate::id::{GroupId, NodeId};
use crate::metadata::account;
use crate::metadata::view::MetadataView;
use crate::testing::create_user;

fn count_users(view: &dyn MetadataView) -> Result<u64> {
    Ok(account::query::users(view)?.len() as u64)
}

/// Counts the users with a query whose first attempt hangs until the read has finished.
async fn count_with_a_hang(mut held: HeldView) -> std::result::Result<u64, ErrorKind> {
    let (release, released) = mpsc::channel::<()>();
    let first = Arc::new(Mutex::new(Some(released)));
    let query = move |view: &dyn MetadataView| {
        let released = first.lock().take();
        let _hung = released.map(|released| released.recv());
        count_users(view)
    };
    let outcome = held.read(query).await;
    drop(release);
    outcome.map_err(|error| error.kind())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_held_view_advances_only_if_its_reader_cannot_see_a_difference() {
    let mut nodes = Nodes::bootstrap().await;
    nodes.grow_to_three().await;
    let metadata = nodes.on(FIRST).metadata();
    let hold = async || metadata.hold_view(Route::System).await.unwrap();
    let unread = hold().await;
    let mut without_version = hold().await;
    let mut same = hold().await.with_version(|_| Ok(7));
    let mut changed = hold().await.with_version(count_users);
    for held in [&mut without_version, &mut same, &mut changed] {
        assert_eq!(held.read(count_users).await.unwrap(), 1);
    }
    create_user(nodes.on(FIRST), "later").await;
    assert_eq!(changed.read(count_users).await.unwrap(), 1, "the state is held while its disk answers");

    nodes.on(FIRST).engine().disk().poison().set(engine::Error::new(engine::ErrorKind::DiskFailed, "it hangs"));
    nodes.wait("another node leads", || nodes.leader_of(GroupId::SYSTEM).is_some()).await;
    let outcomes = join_all([unread, without_version, same, changed].map(count_with_a_hang)).await;
    assert_eq!(outcomes, [Ok(2), Err(ErrorKind::Unavailable), Ok(2), Err(ErrorKind::Unavailable)]);
    for node in [1, 2, 3].map(NodeId) {
        nodes.stop(node).await;
    }
}
