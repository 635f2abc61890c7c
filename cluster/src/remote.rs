//! Calls to remotes, which are buckets of other S3 stores (docs/internals/remotes.md). This module has the calls and
//! the handle that opens a remote. An adapter implements them over HTTP.
//! Invariant: nothing that is opened through `Remotes` changes a read-only remote.

mod error;
#[cfg(any(test, feature = "simulation"))]
pub mod memory;
mod read_only;
mod types;

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;

use crate::client::{MetadataClient, Route};
use crate::metadata::object::Pairs;
use crate::metadata::remote;
use read_only::ReadOnly;

pub use crate::metadata::remote::{RemoteId, RemoteRecord};
pub use error::{RemoteError, RemoteErrorKind, RemoteResult};
pub use types::{
    KeyChange, ListOptions, ListedObject, ObjectPage, PutOptions, ReadOptions, RemoteBody, RemoteHead, RemoteObject,
    RemotePart, RemoteStream, RemoteUpload, RemoteWritten,
};

pub type RemoteFuture<'a, T> = BoxFuture<'a, RemoteResult<T>>;

/// The plain S3 calls on the bucket of a remote.
///
/// Keys are relative to the remote's prefix, and ETags have no quotes. Each call is one attempt, with time limits of
/// its own. A change that has failed with `RemoteError::may_have_happened`, or whose future was dropped, may still take
/// effect later.
pub trait RemoteStore: Send + Sync + 'static {
    /// Ignores the range of `options`.
    fn head<'a>(&'a self, key: &'a str, options: &'a ReadOptions) -> RemoteFuture<'a, RemoteHead>;

    /// The stream has exactly the bytes of the range, or ends with an error.
    fn get<'a>(&'a self, key: &'a str, options: &'a ReadOptions) -> RemoteFuture<'a, RemoteObject>;

    /// Returns where a part lies in the multipart object with this ETag. Parts count from 1. Returns `None` if the remote
    /// does not say, or has no such object.
    fn part_range<'a>(&'a self, _key: &'a str, _etag: &'a str, _number: u16) -> RemoteFuture<'a, Option<Range<u64>>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    fn put<'a>(&'a self, key: &'a str, options: &'a PutOptions, body: RemoteBody) -> RemoteFuture<'a, RemoteWritten>;

    /// Succeeds if there is no such object. Without a version, a versioned remote adds a delete marker.
    fn delete<'a>(&'a self, key: &'a str, version: Option<&'a str>) -> RemoteFuture<'a, ()>;

    fn tags<'a>(&'a self, key: &'a str, version: Option<&'a str>) -> RemoteFuture<'a, Pairs>;

    /// Replaces all tags of the object.
    fn set_tags<'a>(&'a self, key: &'a str, version: Option<&'a str>, tags: &'a Pairs) -> RemoteFuture<'a, ()>;

    /// Makes a change with a signature that expires, so that the remote refuses it if it arrives more than `expiry`
    /// after this call has ended. A remote that takes no such signatures refuses it as well.
    fn change_within<'a>(&'a self, key: &'a str, change: KeyChange<'a>, expiry: Duration) -> RemoteFuture<'a, ()>;

    /// Lists the latest versions, in the order of the remote. That is the order of bytes, except at SeaweedFS.
    fn list<'a>(&'a self, options: &'a ListOptions) -> RemoteFuture<'a, ObjectPage>;

    /// Returns whether the bucket keeps old versions. A store that has no versioning says no.
    fn is_versioned(&self) -> RemoteFuture<'_, bool>;

    /// Returns the id of the upload. Ignores the conditions of `options`.
    fn create_upload<'a>(&'a self, key: &'a str, options: &'a PutOptions) -> RemoteFuture<'a, String>;

    /// Parts are numbered from 1 to 10,000. Each but the last needs 5 MiB.
    fn put_part<'a>(
        &'a self,
        key: &'a str,
        upload: &'a str,
        number: u16,
        body: RemoteBody,
    ) -> RemoteFuture<'a, RemotePart>;

    /// Returns all parts, in ascending order.
    fn list_parts<'a>(&'a self, key: &'a str, upload: &'a str) -> RemoteFuture<'a, Vec<RemotePart>>;

    /// Returns up to 10,000 open uploads whose keys begin with `prefix`. MinIO finds only those whose key equals it.
    fn list_uploads<'a>(&'a self, prefix: &'a str) -> RemoteFuture<'a, Vec<RemoteUpload>>;

    fn complete_upload<'a>(
        &'a self,
        key: &'a str,
        upload: &'a str,
        parts: &'a [RemotePart],
    ) -> RemoteFuture<'a, RemoteWritten>;

    /// Succeeds if there is no such upload.
    fn abort_upload<'a>(&'a self, key: &'a str, upload: &'a str) -> RemoteFuture<'a, ()>;

    /// Returns the region that the remote has asked for in an error, if any. Later calls are signed for that region.
    fn demanded_region(&self) -> Option<String> {
        None
    }
}

/// Makes the client of a remote, without calling it.
pub trait RemoteConnector: Send + Sync + 'static {
    fn connect(&self, remote: &RemoteRecord) -> RemoteResult<Arc<dyn RemoteStore>>;
}

/// The clients of one process, which its disks share. Cheap to clone.
#[derive(Clone, Default)]
pub struct RemoteClients(Arc<Mutex<Clients>>);

#[derive(Default)]
struct Clients {
    connector: Option<Arc<dyn RemoteConnector>>,
    /// Each client with the revision of its remote.
    open: BTreeMap<RemoteId, (u64, Arc<dyn RemoteStore>)>,
}

impl fmt::Debug for RemoteClients {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("RemoteClients")
    }
}

impl RemoteClients {
    /// Until this is called, every remote is unavailable.
    pub fn set_connector(&self, connector: Arc<dyn RemoteConnector>) {
        *self.0.lock() = Clients { connector: Some(connector), open: BTreeMap::new() };
    }

    /// Returns a new client, which is not kept.
    fn connect(&self, remote: &RemoteRecord) -> RemoteResult<Arc<dyn RemoteStore>> {
        let connector = self.0.lock().connector.clone();
        let starting = || RemoteError::new(RemoteErrorKind::Unreachable, "this machine cannot call remotes yet");
        let store = connector.ok_or_else(starting)?.connect(remote)?;
        Ok(if remote.is_read_only { Arc::new(ReadOnly::new(&remote.name, store)) } else { store })
    }

    fn get_or_connect(&self, remote: &RemoteRecord) -> RemoteResult<Arc<dyn RemoteStore>> {
        // The disks of a machine learn of a change at different moments.
        if let Some((revision, store)) = self.0.lock().open.get(&remote.id)
            && *revision >= remote.revision
        {
            return Ok(store.clone());
        }
        let store = self.connect(remote)?;
        let mut clients = self.0.lock();
        let kept = clients.open.entry(remote.id).or_insert_with(|| (remote.revision, store.clone()));
        if kept.0 < remote.revision {
            *kept = (remote.revision, store);
        }
        Ok(kept.1.clone())
    }
}

/// Opens remotes. `MetadataClient::remotes` returns it. Cheap to clone.
#[derive(Clone)]
pub struct Remotes {
    metadata: MetadataClient,
    clients: RemoteClients,
}

impl Remotes {
    pub(crate) fn new(metadata: MetadataClient, clients: RemoteClients) -> Self {
        Self { metadata, clients }
    }

    pub fn clients(&self) -> &RemoteClients {
        &self.clients
    }

    /// Returns the remote from this machine's copy of the system group, which may lag behind a change. It fails with
    /// `Removed` only if a linearizable read does not find the remote either.
    pub async fn record(&self, id: RemoteId) -> RemoteResult<RemoteRecord> {
        if let Ok(Some(record)) = self.metadata.read_own_copy(move |view| remote::remote(view, id)).await {
            return Ok(record);
        }
        match self.metadata.read(Route::System, move |view| remote::remote(view, id)).await {
            Ok(Some(record)) => Ok(record),
            Ok(None) => {
                self.clients.0.lock().open.remove(&id);
                Err(RemoteError::new(RemoteErrorKind::Removed, "the remote was removed"))
            }
            Err(error) => Err(RemoteError::new(RemoteErrorKind::Unreachable, format!("look up the remote: {error}"))),
        }
    }

    /// Returns the client of a remote, without calling the remote. Open it again for each object, because a client
    /// keeps the key and the address that it was made with.
    pub async fn open(&self, id: RemoteId) -> RemoteResult<Arc<dyn RemoteStore>> {
        self.clients.get_or_connect(&self.record(id).await?)
    }

    /// Returns a client for settings that need not be stored.
    pub fn open_trial(&self, remote: &RemoteRecord) -> RemoteResult<Arc<dyn RemoteStore>> {
        self.clients.connect(remote)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::command::Change;
    use crate::metadata::remote::RemoteChange;
    use crate::metadata::system_change::SystemChange;
    use crate::remote::memory::{MemoryRemote, add_remote};
    use crate::testing::{TestEngine, start};

    #[tokio::test(flavor = "multi_thread")]
    async fn a_client_follows_its_remote_to_read_only_and_to_its_removal() {
        let engine = TestEngine::new();
        let cluster = start(&engine).await;
        let metadata = cluster.metadata();
        let remotes = metadata.remotes();
        let bucket = MemoryRemote::new(1);
        let remote = add_remote(&metadata, "far", &bucket).await;
        let commit = async |change| metadata.commit(Change::System(SystemChange::ChangeRemote(change))).await.unwrap();
        let store = remotes.open(remote).await.unwrap();
        store.put("key", &PutOptions::default(), RemoteBody::from_bytes("kept".into())).await.unwrap();

        let RemoteRecord { revision, settings, .. } = remotes.record(remote).await.unwrap();
        commit(RemoteChange::UpdateRemote { remote, revision, settings, is_read_only: true }).await;
        let store = remotes.open(remote).await.unwrap();
        assert_eq!(store.delete("key", None).await.unwrap_err().kind, RemoteErrorKind::ReadOnly);
        assert_eq!(store.head("key", &ReadOptions::default()).await.unwrap().bytes, 4);

        commit(RemoteChange::RemoveRemote { remote }).await;
        assert_eq!(remotes.open(remote).await.err().map(|error| error.kind), Some(RemoteErrorKind::Removed));
        cluster.stop().await;
    }
}
