//! Writes one body to this node's disk only, with a limited number of chunks in flight and one sync at the end.

use bytes::Bytes;
use onggi_storage_engine::chunk_store::{Appended, ChunkStore};
use onggi_types::error as engine;
use tokio::task::JoinSet;

use crate::data::write::APPENDS_IN_FLIGHT_MAX;
use crate::error::{Error, ErrorKind, Result};
use crate::id::ChunkId;

pub struct LocalBlob {
    chunks: ChunkStore,
    appends: JoinSet<engine::Result<Appended>>,
    appended: Vec<Appended>,
}

impl LocalBlob {
    pub fn new(chunks: ChunkStore) -> Self {
        Self { chunks, appends: JoinSet::new(), appended: Vec::new() }
    }

    /// Starts appending a chunk. Waits while too many chunks of this body are in flight.
    pub async fn append(&mut self, chunk: ChunkId, payload: Vec<Bytes>) -> Result<()> {
        self.wait_for_appends(APPENDS_IN_FLIGHT_MAX - 1).await?;
        let chunks = self.chunks.clone();
        self.appends.spawn(async move { chunks.append(chunk, payload).await });
        Ok(())
    }

    /// Waits for all appends, and makes the chunks durable.
    pub async fn finish(mut self) -> Result<()> {
        self.wait_for_appends(0).await?;
        Ok(self.chunks.sync(&self.appended).await?)
    }

    /// Waits until at most `in_flight_max` appends are left.
    async fn wait_for_appends(&mut self, in_flight_max: usize) -> Result<()> {
        while self.appends.len() > in_flight_max {
            let Some(result) = self.appends.join_next().await else { break };
            let appended = result.map_err(|panic| Error::caused_by(ErrorKind::Internal, "append chunk", panic))??;
            self.appended.push(appended);
        }
        Ok(())
    }
}

impl Drop for LocalBlob {
    fn drop(&mut self) {
        // An append must not be cancelled. Those in progress end by themselves, and the sweep frees their chunks.
        self.appends.detach_all();
    }
}
