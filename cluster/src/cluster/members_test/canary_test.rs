//! A snapshot carries the inline bodies of a group to another node. Encrypted bodies must not be readable in the
//! snapshot's files.

use std::time::Duration;

use bytes::Bytes;
use onggi_types::format::Level;

use super::{FIRST, Nodes, get, make_bucket, put};
use crate::id::{NodeId, UserId};
use crate::metadata::command::Change;
use crate::metadata::object::command::PutObject;
use crate::metadata::owner_change::OwnerChange;
use crate::raft::RaftOptions;
use crate::testing::{put_object, until};

const PLAIN: Bytes = Bytes::from_static(b"a sparrow that everybody may see");
const SECRET: Bytes = Bytes::from_static(b"a canary in a closed jar");

#[tokio::test(flavor = "multi_thread")]
async fn no_encrypted_body_can_be_read_in_a_snapshot() {
    let mut nodes = Nodes::found_at(Level(2)).await;
    nodes.stop(FIRST).await;
    let purge_interval = Duration::from_millis(50);
    nodes.raft = RaftOptions { log_entries_kept: 0, purge_entries_min: 1, purge_interval, ..nodes.raft };
    nodes.run(FIRST).await;
    let first = nodes.on(FIRST);
    let owner = UserId::ROOT.owner_key();
    until("bodies may be encrypted", async || first.metadata().level() == Level(2)).await;
    let bucket = make_bucket(first).await;
    put(first, bucket, "plain", &PLAIN).await.unwrap();
    let mut writer = first.data().blob_writer(owner, true);
    writer.push(SECRET).await.unwrap();
    let change =
        OwnerChange::put_object(PutObject { content: writer.finish().await.unwrap(), ..put_object(bucket, "secret") });
    first.metadata().commit(Change::Owner { owner, change }).await.unwrap();

    // Without these entries in the log, new members need a snapshot.
    let group = first.groups().find(first.placement().group_of(owner)).unwrap();
    let written = group.status().last_log_index;
    first.engine().metadata_store().flush().await.unwrap();
    until("the log is purged", async || group.status().purged_index >= written).await;
    nodes.grow_to_three().await;
    assert_eq!(get(nodes.on(NodeId(3)), bucket, "secret").await.unwrap(), SECRET);

    for node in [1, 2, 3].map(NodeId) {
        let holds = |text: &[u8]| {
            let files = nodes.faults[&node].removed_snapshots.lock();
            files.iter().any(|file| file.windows(text.len()).any(|window| window == text))
        };
        // The sender writes no file.
        if node != FIRST {
            until("a snapshot has the plain body", async || holds(&PLAIN)).await;
        }
        assert!(!holds(&SECRET), "{node:?}");
    }
}
