//! Lost logs: the records that a new database gets in place of the logs of a damaged database.

use bytes::Bytes;
use onggi_types::error::Result;

use crate::log_store::key::{self, State};
use crate::rocks::{ColumnFamily, Durability, Rocks};

/// The state of a log after `LogStore::forget`.
#[derive(Clone, Debug)]
pub struct LostLog {
    pub group: u32,
    pub vote: Bytes,
    pub promised: Bytes,
}

pub(crate) fn write_lost_logs(rocks: &Rocks, lost: &[LostLog]) -> Result<()> {
    let mut batch = rocks.batch();
    for log in lost {
        batch.put(ColumnFamily::RaftState, &key::state(log.group, State::Vote), &log.vote);
        batch.put(ColumnFamily::RaftState, &key::state(log.group, State::Promised), &log.promised);
    }
    rocks.write(batch, Durability::Synced)
}
