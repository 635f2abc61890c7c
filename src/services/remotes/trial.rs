//! Tests a remote with the calls that mirrors, sources and tiers need, and says what to do if one fails.

use std::time::Duration;

use bytes::Bytes;
use onggi_cluster::remote::{
    ListOptions, ListedObject, PutOptions, ReadOptions, RemoteBody, RemoteError, RemoteErrorKind, RemoteRecord,
    RemoteResult, RemoteStore, RemoteWritten, Remotes,
};
use tokio::time::timeout;

use crate::remotes::RemoteFault;

/// The time limit of a test. It ends well before the command line stops waiting.
const TIME_MAX: Duration = Duration::from_secs(25);
pub(super) const TEST_KEY_PREFIX: &str = ".onggi-check-";

/// Tests a remote, and returns its warnings. The record gets the region that the remote asks for.
pub async fn run(remotes: &Remotes, record: &mut RemoteRecord) -> Result<Vec<String>, RemoteFault> {
    let url = record.settings.url();
    timeout(TIME_MAX, Box::pin(test(remotes, record))).await.unwrap_or_else(|_| Err(late(&url)))
}

async fn test(remotes: &Remotes, record: &mut RemoteRecord) -> Result<Vec<String>, RemoteFault> {
    let url = record.settings.url();
    let store = remotes.open_trial(record).map_err(|error| RemoteFault::TestFailed(error.message))?;
    let mut first = first_object(&*store).await;
    if let Some(region) = store.demanded_region() {
        record.settings.region = region;
        first = first_object(&*store).await;
    }
    let first = first.map_err(|error| {
        let advice = match error.kind {
            RemoteErrorKind::Denied => "; check the key, and that it may list the bucket",
            RemoteErrorKind::NotFound => "; the bucket must be in the path of the URL, and not in its host",
            _ => "",
        };
        RemoteFault::TestFailed(format!("cannot list {url}: {error}{advice}"))
    })?;
    if !record.is_read_only {
        return write_and_read(&*store, &url).await;
    }
    let Some(first) = first else { return Ok(vec![format!("{url} is empty, so reading was not tested")]) };
    match store.head(&first.key, &ReadOptions::default()).await {
        // The object may just have been deleted, or need a key of its own.
        Err(error) if !matches!(error.kind, RemoteErrorKind::NotFound | RemoteErrorKind::Rejected) => {
            Err(RemoteFault::TestFailed(format!("cannot read from {url}: {error}")))
        }
        _ => Ok(Vec::new()),
    }
}

async fn write_and_read(store: &dyn RemoteStore, url: &str) -> Result<Vec<String>, RemoteFault> {
    let key = format!("{TEST_KEY_PREFIX}{:016x}", rand::random::<u64>());
    let content = Bytes::from(key.clone());
    let written = store.put(&key, &PutOptions::default(), RemoteBody::from_bytes(content.clone())).await;
    let written = written.map_err(|error| {
        let advice = if error.kind == RemoteErrorKind::Denied { "; for a source, use `--read-only`" } else { "" };
        RemoteFault::TestFailed(format!("cannot write to {url}: {error}{advice}"))
    })?;
    let read = async { store.get(&key, &ReadOptions::default()).await?.into_bytes().await }.await;
    let deleted = delete_test_object(store, &key, &written).await;
    match read {
        Ok(bytes) if bytes == content => {}
        Ok(_) => return Err(RemoteFault::TestFailed(format!("{url} returns other bytes than were written to it"))),
        Err(error) => return Err(RemoteFault::TestFailed(format!("cannot read from {url}: {error}"))),
    }
    // A mirror without deletes works with a key that cannot delete, and in a bucket with Object Lock.
    let undeleted = |error: RemoteError| {
        format!("cannot delete the test object {key}, so deletes of a mirror or a tier may fail too: {error}")
    };
    Ok(deleted.err().map(undeleted).into_iter().collect())
}

pub(super) async fn delete_test_object(
    store: &dyn RemoteStore,
    key: &str,
    written: &RemoteWritten,
) -> RemoteResult<()> {
    match store.delete(key, written.version.as_deref()).await {
        // Cloudflare R2 names a version in its response, but has no calls for versions.
        Err(error) if error.kind == RemoteErrorKind::Unsupported => store.delete(key, None).await,
        deleted => deleted,
    }
}

async fn first_object(store: &dyn RemoteStore) -> RemoteResult<Option<ListedObject>> {
    // A page with only the folder of the prefix would be empty.
    let page = store.list(&ListOptions { limit: Some(10), ..ListOptions::default() }).await?;
    Ok(page.objects.into_iter().find(|object| !object.key.starts_with(TEST_KEY_PREFIX)))
}

fn late(url: &str) -> RemoteFault {
    RemoteFault::TestFailed(format!("{url} has not answered within {} s", TIME_MAX.as_secs()))
}
