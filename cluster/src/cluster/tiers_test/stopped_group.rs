//! Deletes from a tier while one group does not answer.

use bytes::Bytes;

use super::{COLD, LONG_GRACE, Store, blob_of, body, owner, until};
use crate::id::{BlobId, OwnerKey};
use crate::metadata::command::Change;
use crate::metadata::outcome::Outcome;
use crate::metadata::system_change::SystemChange;
use crate::metadata::tier::TierId;

/// A key outside the keys of the root user.
fn other_owner() -> OwnerKey {
    OwnerKey(owner().0 + (1 << 30))
}

impl Store {
    async fn stop_group_of_other_owner(&self) {
        let map = self.cluster.placement().map.clone();
        let boundary = other_owner();
        let begin = SystemChange::BeginSplit { parent: map.group_of(boundary), boundary, epoch: map.epoch() };
        let begun = self.cluster.metadata().commit(Change::System(begin)).await.unwrap();
        let Outcome::SplitBegun { child } = begun else { panic!("{begun:?}") };
        until("the group is split", async || self.cluster.placement().group_of(boundary) == child).await;
        until("the new group is open", async || self.cluster.groups().find(child).is_some()).await;
        let group = self.cluster.groups().find(child).unwrap();
        group.stop().await;
        group.refuse_reads_for_test();
    }

    fn keys_on_remote(&self) -> Vec<String> {
        self.remote.objects_without_marks().into_keys().collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_queue_deletes_the_blobs_of_the_other_groups() {
    let store = Store::with_grace(LONG_GRACE).await;
    let data = store.cluster.data();
    let original = store.write(&body(100_000, 1)).await;
    let unknown = data.copy_to_class(other_owner(), &original.content, original.bytes, COLD).await.unwrap();
    let unknown_key = store.key_of(blob_of(&unknown.content.content)).await;
    let unreferenced = store.copy(&original, COLD).await.unwrap();
    store.stop_group_of_other_owner().await;

    data.discard_copy(unknown);
    data.discard_copy(unreferenced);
    until("one copy is deleted", async || store.keys_on_remote().len() < 2).await;
    assert_eq!(store.keys_on_remote(), [unknown_key]);
    store.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scan_deletes_the_orphans_of_the_other_groups_and_then_fails() {
    let store = Store::start().await;
    store.stop_group_of_other_owner().await;
    let orphan = |owner| BlobId::in_volume(owner, 1, TierId(1).remote_volume(), 0xAB);
    let unknown_key = store.key_of(orphan(other_owner())).await;
    let its_note = format!("{unknown_key}.1");
    for key in [&unknown_key, &its_note, &store.key_of(orphan(owner())).await] {
        store.remote.insert(key, Bytes::from_static(b"clay"));
    }

    until("an orphan is deleted", async || {
        store.tiers().scan(&store.tier().await).await.unwrap_err();
        store.keys_on_remote().len() < 3
    })
    .await;
    assert_eq!(store.keys_on_remote(), [unknown_key, its_note]);
    store.cluster.stop().await;
}
