//! Checks that the new address of a remote has all objects of the old one.
//! Invariant: a comparison passes only if every object that the old address lists was found at the new one, with its size.

use std::collections::HashMap;
use std::time::Duration;

use onggi_cluster::ErrorKind as ClusterErrorKind;
use onggi_cluster::remote::{ListOptions, ListedObject, RemoteRecord, RemoteResult, RemoteStore};
use tokio::time::Instant;

use super::trial::TEST_KEY_PREFIX;
use super::{RemoteFault, RemoteService};
use crate::error::{Error, Result};
use crate::sources::with_retries;

/// After this time, a request begins no further page. In tests, it compares only one.
const REQUEST_TIME_MAX: Duration = Duration::from_secs(if cfg!(test) { 0 } else { 10 });
/// How long an unfinished comparison waits for the next request.
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// The most pages of the new address for one page of the old one. Objects that they lack are looked for one by one.
const NEW_PAGES_MAX: usize = 4;
const EMPTY_PAGES_MAX: usize = 1000;

/// A comparison that a later request continues.
pub(super) struct Unfinished {
    old: RemoteRecord,
    new_endpoint: String,
    old_page: ListOptions,
    compared_to: Option<String>,
    objects: u64,
    paused_at: Instant,
}

impl RemoteService {
    /// Fails as unavailable while objects are left. The same request then continues the comparison.
    pub(super) async fn compare(&self, old: &RemoteRecord, new: &RemoteRecord) -> Result<()> {
        let deadline = Instant::now() + REQUEST_TIME_MAX;
        let new_endpoint = new.settings.endpoint.clone();
        let earlier = self.comparison.lock().take().filter(|earlier| {
            earlier.old == *old && earlier.new_endpoint == new_endpoint && earlier.paused_at.elapsed() < PAUSE_MAX
        });
        let mut state = earlier.unwrap_or_else(|| Unfinished {
            old: old.clone(),
            new_endpoint,
            old_page: ListOptions::default(),
            compared_to: None,
            objects: 0,
            paused_at: Instant::now(),
        });
        let old_store = self.remotes.open_trial(old).map_err(|error| old_failed(&error.message))?;
        let new_store = self.remotes.open_trial(new).map_err(|error| new_failed(new, &error.message))?;
        loop {
            let page = with_retries(|| old_store.list(&state.old_page)).await;
            let mut page = page.map_err(|error| old_failed(&error.message))?;
            let after = state.compared_to.clone();
            state.compared_to = page.objects.last().map(|object| object.key.clone()).or(after.clone());
            state.objects += page.objects.len() as u64;
            page.objects.retain(is_needed);
            let lacking = first_lacking(&*new_store, after, &page.objects).await;
            if let Some(key) = lacking.map_err(|error| new_failed(new, &error.message))? {
                return Err(lacks(new, &format!("`{key}`")));
            }
            if page.next.is_none() {
                return Ok(());
            }
            state.old_page.token = page.next;
            if Instant::now() >= deadline {
                break;
            }
        }
        let text = format!("{} objects are compared with the new address so far: repeat the request", state.objects);
        *self.comparison.lock() = Some(Unfinished { paused_at: Instant::now(), ..state });
        Err(onggi_cluster::Error::new(ClusterErrorKind::Unavailable, text).into())
    }

    /// The least check, for an address that cannot be compared: the remote is not empty, and neither is any of the
    /// `directories` of its tiers.
    pub(super) async fn check_not_empty(&self, new: &RemoteRecord, directories: &[String]) -> Result<()> {
        let store = self.remotes.open_trial(new).map_err(|error| new_failed(new, &error.message))?;
        let mut prefixes = vec![String::new()];
        // Without its slash, the directory of a tier also matches its marks, which are all that an empty tier has.
        prefixes.extend(directories.iter().map(|directory| directory.trim_end_matches('/').to_owned()));
        for prefix in prefixes {
            if !has_objects(&*store, prefix).await.map_err(|error| new_failed(new, &error.message))? {
                return Err(lacks(new, "all of them"));
            }
        }
        Ok(())
    }
}

/// Leaves out test objects, folders, and the marks of tiers, which keep changing.
fn is_needed(object: &ListedObject) -> bool {
    let is_test = object.key.rsplit('/').next().is_some_and(|name| name.starts_with(TEST_KEY_PREFIX));
    !(is_test || (object.bytes == 0 && (object.key.contains("-marks/") || object.key.ends_with('/'))))
}

async fn first_lacking(
    store: &dyn RemoteStore,
    after: Option<String>,
    wanted: &[ListedObject],
) -> RemoteResult<Option<String>> {
    let mut left: HashMap<String, u64> =
        wanted.iter().map(|object| (object.real_key().to_owned(), object.bytes)).collect();
    let mut options = ListOptions { start_after: after, ..ListOptions::default() };
    for _ in 0..NEW_PAGES_MAX {
        if left.is_empty() {
            break;
        }
        let page = with_retries(|| store.list(&options)).await?;
        for object in &page.objects {
            if left.get(object.real_key()) == Some(&object.bytes) {
                left.remove(object.real_key());
            }
        }
        let Some(token) = page.next else { break };
        options.token = Some(token);
    }
    for (key, bytes) in left {
        // Unlike a HEAD, a listing also shows an object that needs a key of its own.
        let options = ListOptions { prefix: key.clone(), ..ListOptions::default() };
        let listed = with_retries(|| store.list(&options)).await?.objects;
        if !listed.iter().any(|object| object.real_key() == key && object.bytes == bytes) {
            return Ok(Some(key));
        }
    }
    Ok(None)
}

/// Returns whether a prefix has other objects than those of earlier tests.
async fn has_objects(store: &dyn RemoteStore, prefix: String) -> RemoteResult<bool> {
    let mut options = ListOptions { prefix, ..ListOptions::default() };
    for _ in 0..EMPTY_PAGES_MAX {
        let page = with_retries(|| store.list(&options)).await?;
        if page.objects.iter().any(|object| !object.key.starts_with(TEST_KEY_PREFIX)) {
            return Ok(true);
        }
        let Some(token) = page.next else { break };
        options.token = Some(token);
    }
    Ok(false)
}

fn lacks(new: &RemoteRecord, example: &str) -> Error {
    let url = new.settings.url();
    RemoteFault::TestFailed(format!(
        "{url} lacks objects that a source or a tier needs: copy them there first. It lacks {example}"
    ))
    .into()
}

fn old_failed(cause: &str) -> Error {
    RemoteFault::TestFailed(format!(
        "cannot compare the new address with the old one: {cause}. If the old one is gone, use `--skip-comparison`"
    ))
    .into()
}

fn new_failed(new: &RemoteRecord, cause: &str) -> Error {
    RemoteFault::TestFailed(format!("cannot read from {}: {cause}", new.settings.url())).into()
}
