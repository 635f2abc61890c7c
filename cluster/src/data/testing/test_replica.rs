//! One node's state of a group. It applies a log that all nodes share, in place of consensus.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use futures::future::BoxFuture;
use onggi_storage_engine::metadata_store::MetadataStore;
use onggi_types::format::Level;
use parking_lot::Mutex;

use crate::data::blob_changes::BlobLayout;
use crate::data::replica_map::ReplicaMapWatch;
use crate::data::{BlobChanges, GroupState, GroupStates};
use crate::error::{Error, ErrorKind, Result};
use crate::id::{GroupId, VolumeId};
use crate::metadata::apply::{Applier, Write};
use crate::metadata::command::Command;
use crate::metadata::key::GroupSpace;
use crate::metadata::membership::groups::VoterSets;
use crate::metadata::view::{MetadataView, Overlay};
use crate::metadata::volume::VolumeRecord;
use crate::store_view::StoreView;

/// The committed log entries.
#[derive(Clone, Default)]
pub struct TestLog(Arc<Mutex<Vec<Bytes>>>);

impl TestLog {
    pub fn append(&self, command: &Command) {
        self.0.lock().push(command.encode());
    }

    pub fn entries(&self) -> Vec<Bytes> {
        self.0.lock().clone()
    }
}

#[derive(Clone)]
pub struct TestReplica {
    pub group: GroupId,
    pub log: TestLog,
    pub metadata: MetadataStore,
    pub changes: BlobChanges,
    pub replicas: ReplicaMapWatch,
    /// If set, the node reaches no majority, so it cannot know what was committed.
    pub cut_off: Arc<AtomicBool>,
    /// If set, the records have been deleted and a snapshot is about to replace them.
    pub installing: Arc<AtomicBool>,
}

impl TestReplica {
    /// Returns the number of entries that this replica has applied. After a crash, only flushed entries count.
    pub fn applied(&self) -> usize {
        let view = StoreView::new(self.metadata.snapshot());
        let stored = view.get(&GroupSpace(self.group).applied()).expect("reads");
        stored.map_or(0, |count| u64::from_be_bytes(count.as_ref().try_into().expect("8 bytes")) as usize)
    }

    /// Applies at most `limit` further entries, like the state machine.
    pub fn apply(&self, limit: usize) {
        let entries = self.log.entries();
        let applied = self.applied();
        let through = entries.len().min(applied.saturating_add(limit));
        if through == applied {
            return;
        }
        let base = StoreView::new(self.metadata.snapshot());
        let mut applier = Applier::open(&base, self.group).expect("opens");
        let mut overlay = Overlay::new(&base);
        // The voters decide whose copies count, but only a real log contains them.
        let voters = VoterSets::default();
        let mut batch = self.metadata.batch();
        let mut referenced = Vec::new();
        let mut freed = Vec::new();
        for entry in &entries[applied..through] {
            let command = Command::decode(entry).expect("decodes");
            for write in applier.apply(&overlay, &voters, Level::FIRST, &command).expect("applies").writes {
                match write {
                    Write::Put { key, value } => overlay.put(key, value),
                    Write::Delete { key } => overlay.delete(key),
                    Write::PutInline { blob, payload } => batch.put_inline(blob, &payload),
                    Write::DeleteInline { blob } => batch.delete_inline(blob),
                    Write::ReferenceBlob { blob, bytes, chunk_bytes } => {
                        referenced.push(BlobLayout::for_body(blob, bytes, chunk_bytes))
                    }
                    Write::FreeBlob { blob } => freed.push(blob),
                    Write::CreateGroup { group } => panic!("group {} was created by a split", group.0),
                }
            }
        }
        for (key, value) in overlay.into_changes() {
            match value {
                Some(value) => batch.put(&key, &value),
                None => batch.delete(&key),
            }
        }
        batch.put(&GroupSpace(self.group).applied(), &(through as u64).to_be_bytes());
        self.metadata.apply(batch).expect("writes");
        self.changes.freed(freed);
        self.changes.referenced(referenced);
    }
}

impl GroupStates for TestReplica {
    fn current(&self, _group: GroupId) -> BoxFuture<'static, Result<GroupState>> {
        let replica = self.clone();
        Box::pin(async move {
            if replica.cut_off.load(Ordering::Relaxed) {
                return Err(Error::new(ErrorKind::Unavailable, "no majority can be reached"));
            }
            replica.apply(usize::MAX);
            Ok(GroupState::Local(Box::new(StoreView::new(replica.metadata.snapshot()))))
        })
    }

    fn is_catching_up(&self, _group: GroupId) -> bool {
        self.installing.load(Ordering::Relaxed)
    }

    fn applied(&self, _group: GroupId) -> Option<u64> {
        Some(TestReplica::applied(self) as u64)
    }

    fn volumes(&self, volumes: Vec<VolumeId>) -> BoxFuture<'static, Result<Vec<VolumeRecord>>> {
        let map = self.replicas.borrow();
        let asked = map.volumes().filter(|(volume, _)| volumes.contains(volume));
        let records =
            asked.map(|(volume, set)| VolumeRecord::settled(volume, set.holders.clone(), set.data_shards.into()));
        Box::pin(std::future::ready(Ok(records.collect())))
    }

    fn local(&self, _group: GroupId) -> Result<StoreView> {
        if self.installing.load(Ordering::Relaxed) {
            return Err(Error::new(ErrorKind::Unavailable, "the records are being replaced"));
        }
        Ok(StoreView::new(self.metadata.snapshot()))
    }
}
