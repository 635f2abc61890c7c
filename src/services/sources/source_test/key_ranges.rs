//! Tests of a source whose bucket is divided into key ranges. The split moves the key "x" out of the home.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use onggi_cluster::metadata::bucket_range::{Edge, Goal, ParcelLimit, RangeChange};
use onggi_cluster::metadata::command::Change;
use onggi_cluster::metadata::object::command::VersionSelector;
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::remote::memory::Faults;

use super::{PIECE, Store, body, bucket};
use crate::external::{BucketSpace, CopyResult, ExternalTotals};
use crate::sources::SourcedBucket;

impl Store {
    /// Adopts "x" without fetching it. Returns the home.
    async fn adopt_x(&self, bytes: usize) -> BucketSpace {
        self.remote.insert("x", body(bytes, 0));
        let sources = &self.services.sources;
        let (home, record, _) = sources.home_of(&bucket()).await.unwrap();
        assert!(sources.look_up(&SourcedBucket::new(home.owner, &record).unwrap(), "x").await.unwrap());
        home
    }

    async fn split(&self, home: BucketSpace) {
        let metadata = self.cluster.metadata();
        let begun = metadata.begin_move(home, Edge::Upper, Goal::Boundary("m".to_owned())).await;
        metadata.run_move(home, &begun.unwrap().unwrap()).await.unwrap();
    }

    /// Runs `work` until it has asked the source for its next piece. It stands still until it is awaited again.
    async fn pause_at_next_piece(&self, mut work: Pin<&mut impl Future>) {
        // With a delay, no request is answered in the poll that has sent it.
        self.remote.set_faults(Faults { delay_max: Duration::from_millis(2), ..Faults::default() });
        let earlier = self.remote.calls("get");
        let paused = poll_fn(|context| {
            assert!(work.as_mut().poll(context).is_pending(), "it has ended without another request");
            if self.remote.calls("get") > earlier { Poll::Ready(()) } else { Poll::Pending }
        });
        paused.await;
    }

    async fn assert_has_x(&self, bytes: usize) {
        self.remote.set_faults(Faults { is_down: true, ..Faults::default() });
        assert!(self.get("x").await.unwrap() == body(bytes, 0));
    }
}

#[tokio::test]
async fn a_body_is_left_out_although_its_name_moves_before_the_commit() {
    let store = Store::new(1).await;
    let home = store.adopt_x(9).await;
    let external = &store.services.external;
    let id = external.page(home, None, 1).await.unwrap().remove(0).id;
    let metadata = store.cluster.metadata();
    let range_move = metadata.begin_move(home, Edge::Upper, Goal::Boundary("m".to_owned())).await.unwrap().unwrap();
    let limit = ParcelLimit::FIRST;
    let step = RangeChange::StepMove { home: home.bucket, range_move: range_move.clone(), delivered: None, limit };
    let split = async {
        metadata.commit(Change::Owner { owner: home.owner, change: OwnerChange::ChangeRange(step) }).await.unwrap();
        metadata.run_move(home, &range_move).await
    };

    // The parcel is proposed first, but is not applied yet when the body is looked up.
    let (moved, left_out) = tokio::join!(biased; split, external.leave_out(home, &id, "gone"));
    moved.unwrap();
    left_out.unwrap();
    assert_eq!(external.page(home, None, 1).await.unwrap()[0].left_out.as_deref(), Some("gone"));
    store.cluster.stop().await;
}

#[tokio::test]
async fn a_body_at_the_source_of_a_divided_bucket_is_not_counted_for_the_takeover() {
    let store = Store::new(1).await;
    let home = store.adopt_x(9).await;
    store.split(home).await;
    let external = &store.services.external;
    assert_eq!(external.page(home, None, 10).await.unwrap().len(), 1);
    assert_eq!(external.totals(store.principal.user).await.unwrap(), ExternalTotals::default());
    store.cluster.stop().await;
}

#[tokio::test]
async fn a_fetch_skips_no_piece_when_its_name_moves() {
    let store = Store::new(1).await;
    let home = store.adopt_x(3 * PIECE).await;
    let mut fetch = Box::pin(store.fetch("x"));
    store.pause_at_next_piece(fetch.as_mut()).await;
    store.split(home).await;
    fetch.await.unwrap();
    store.assert_has_x(3 * PIECE).await;
    store.cluster.stop().await;
}

#[tokio::test]
async fn the_copy_of_a_version_skips_no_piece_when_its_name_moves() {
    let store = Store::new(1).await;
    let home = store.adopt_x(3 * PIECE).await;
    let mut copy = Box::pin(store.services.external.copy_version(home, "x", VersionSelector::Null));
    store.pause_at_next_piece(copy.as_mut()).await;
    store.split(home).await;
    copy.await.unwrap();
    store.assert_has_x(3 * PIECE).await;
    store.cluster.stop().await;
}

#[tokio::test]
async fn a_fetch_ends_although_another_machine_wins_each_piece() {
    let store = Store::new(1).await;
    let home = store.adopt_x(5 * PIECE).await;
    let external = &store.services.external;
    let mut fetch = Box::pin(store.fetch("x"));
    for piece in external.page(home, None, 10).await.unwrap() {
        store.pause_at_next_piece(fetch.as_mut()).await;
        assert_eq!(external.copy(home, &piece.id).await.unwrap(), CopyResult::Copied);
    }
    fetch.await.unwrap();
    store.assert_has_x(5 * PIECE).await;
    store.cluster.stop().await;
}
