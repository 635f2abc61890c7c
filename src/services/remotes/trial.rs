//! Tests a remote with the calls that mirrors, sources and tiers need, and says what to do if one fails.

use std::time::Duration;

use bytes::Bytes;
use onggi_cluster::remote::{
    ListOptions, ListedObject, PutOptions, ReadOptions, RemoteBody, RemoteError, RemoteErrorKind, RemoteRecord,
    RemoteResult, RemoteStore, Remotes,
};
use tokio::time::timeout;

use crate::remotes::RemoteFault;

/// The time limit of a test, and of a comparison. Both together end before the command line stops waiting.
const TIME_MAX: Duration = Duration::from_secs(25);
/// How long a comparison waits for the old address, which may be gone.
const OLD_ADDRESS_TIME_MAX: Duration = Duration::from_secs(10);
const TEST_KEY_PREFIX: &str = ".onggi-check-";
/// The most objects below one prefix that a comparison looks for.
const SAMPLES_MAX: usize = 8;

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
    let deleted = match store.delete(&key, written.version.as_deref()).await {
        // Cloudflare R2 names a version in its response, but has no calls for versions.
        Err(error) if error.kind == RemoteErrorKind::Unsupported => store.delete(&key, None).await,
        deleted => deleted,
    };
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

/// Fails unless the new address of a remote appears to lead to the same objects. The whole remote and each of the
/// `directories` of its tiers are checked separately, because the bucket may hold other objects too.
pub async fn compare(
    remotes: &Remotes,
    old: &RemoteRecord,
    new: &RemoteRecord,
    directories: &[String],
) -> Result<(), RemoteFault> {
    let url = new.settings.url();
    let prefixes = [[String::new()].as_slice(), directories].concat();
    let old_samples = async {
        let store = remotes.open_trial(old)?;
        let mut all = Vec::new();
        for prefix in &prefixes {
            all.extend(samples(&*store, prefix).await?);
        }
        RemoteResult::Ok(all)
    };
    let has_objects = async {
        let wanted = timeout(OLD_ADDRESS_TIME_MAX, old_samples).await;
        let store = remotes.open_trial(new)?;
        match wanted {
            Ok(Ok(wanted)) => has_all(&*store, &wanted).await,
            Ok(Err(_)) | Err(_) => has_any_in_each(&*store, &prefixes).await,
        }
    };
    match timeout(TIME_MAX, Box::pin(has_objects)).await.map_err(|_| late(&url))? {
        Ok(true) => Ok(()),
        Ok(false) => Err(RemoteFault::TestFailed(format!(
            "{url} lacks the objects that a source or a tier needs: copy them there first"
        ))),
        Err(error) => Err(RemoteFault::TestFailed(format!("cannot read from {url}: {error}"))),
    }
}

/// Returns some of the first objects below a prefix. The marks of tiers are left out, because they keep changing.
async fn samples(store: &dyn RemoteStore, prefix: &str) -> RemoteResult<Vec<ListedObject>> {
    let mut objects = first_objects(store, prefix).await?;
    objects.retain(|object| !(object.bytes == 0 && object.key.contains("-marks/")));
    let step = objects.len().div_ceil(SAMPLES_MAX).max(1);
    Ok(objects.into_iter().rev().step_by(step).collect())
}

async fn has_all(store: &dyn RemoteStore, wanted: &[ListedObject]) -> RemoteResult<bool> {
    for object in wanted {
        // Unlike a HEAD, a listing also shows an object that needs a key of its own.
        let options = ListOptions { prefix: object.key.clone(), ..ListOptions::default() };
        let listed = store.list(&options).await?.objects;
        if !listed.iter().any(|other| other.key == object.key && other.bytes == object.bytes) {
            return Ok(false);
        }
    }
    Ok(true)
}

async fn has_any_in_each(store: &dyn RemoteStore, prefixes: &[String]) -> RemoteResult<bool> {
    for prefix in prefixes {
        // Without its slash, the directory of a tier also matches its marks, which are all that an empty tier has.
        if first_objects(store, prefix.trim_end_matches('/')).await?.is_empty() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns the first page below a prefix that has other objects than those of earlier tests.
async fn first_objects(store: &dyn RemoteStore, prefix: &str) -> RemoteResult<Vec<ListedObject>> {
    let mut options = ListOptions { prefix: prefix.to_owned(), ..ListOptions::default() };
    loop {
        let mut page = store.list(&options).await?;
        page.objects.retain(|object| !object.key.starts_with(TEST_KEY_PREFIX));
        if !page.objects.is_empty() || page.next.is_none() {
            return Ok(page.objects);
        }
        options.token = page.next;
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
