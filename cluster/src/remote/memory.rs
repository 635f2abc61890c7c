//! A remote in memory, for tests and the simulation. It loses, delays and repeats requests as its seed decides.
//! Invariant: a change that fails with any other kind than `Unavailable` has no effect, now or later.

mod bucket;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{TryStreamExt, stream};
use md5::{Digest, Md5};
use parking_lot::{Mutex, MutexGuard};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::{OwnedRwLockWriteGuard, RwLock};
use tokio::time::{Instant, sleep, sleep_until};

use crate::client::{MetadataClient, Route};
use crate::metadata::command::Change;
use crate::metadata::object::{ObjectHeaders, Pairs};
use crate::metadata::remote::{RemoteChange, RemoteSettings, remote_by_name};
use crate::metadata::system_change::SystemChange;
use crate::remote::{
    KeyChange, ListOptions, ObjectPage, PutOptions, ReadOptions, RemoteBody, RemoteConnector, RemoteError,
    RemoteErrorKind, RemoteFuture, RemoteHead, RemoteId, RemoteObject, RemotePart, RemoteRecord, RemoteResult,
    RemoteStore, RemoteUpload, RemoteWritten,
};
use bucket::Bucket;

pub use bucket::MemoryObject;

/// The chances, from 0 to 1, with which each call goes wrong. The default has no faults.
#[derive(Clone, Copy, Debug, Default)]
pub struct Faults {
    /// The request is lost.
    pub drop_before: f64,
    /// The response is lost.
    pub drop_after: f64,
    /// A change fails at once, and takes effect up to `late_max` later.
    pub late: f64,
    /// A change takes effect, and does so again up to `late_max` later.
    pub repeat: f64,
    pub throttle: f64,
    /// The body of a GET breaks off.
    pub cut_body: f64,
    /// The longest time that a request or a response travels.
    pub delay_max: Duration,
    pub late_max: Duration,
    /// The remote throttles a part that follows an accepted part sooner than this.
    pub part_interval: Duration,
    pub is_down: bool,
    pub is_full: bool,
    pub ignores_conditions: bool,
    /// The remote accepts a request whose signature has expired.
    pub ignores_expiry: bool,
    /// The remote denies every request whose signature expires soon.
    pub refuses_expiry: bool,
}

/// Clones share the bucket.
#[derive(Clone)]
pub struct MemoryRemote(Arc<Mutex<State>>);

type LateChange = Box<dyn FnOnce(&mut Bucket) + Send>;

struct State {
    bucket: Bucket,
    faults: Faults,
    random: StdRng,
    calls: BTreeMap<&'static str, u64>,
    /// Calls wait here before they reach the bucket, while `hold_calls` has the lock.
    gate: Arc<RwLock<()>>,
    /// By the time at which each is due. They are applied before the bucket is next looked at.
    late: Vec<(Instant, LateChange)>,
    next_part_at: Instant,
}

impl State {
    fn happens(&mut self, chance: f64) -> bool {
        chance > 0.0 && self.random.random_bool(chance.min(1.0))
    }

    fn up_to(&mut self, longest: Duration) -> Duration {
        longest.mul_f64(self.random.random())
    }

    fn apply_later(&mut self, change: LateChange, expiry: Option<Duration>) {
        let delay = self.up_to(self.faults.late_max);
        if expiry.is_some_and(|expiry| delay > expiry) && !self.faults.ignores_expiry {
            return;
        }
        let due = Instant::now() + delay;
        let position = self.late.partition_point(|(other, _)| *other <= due);
        self.late.insert(position, (due, change));
    }

    /// Decides whether a request reaches the bucket.
    fn admit(&mut self) -> RemoteResult<()> {
        let faults = self.faults;
        if faults.is_down {
            Err(RemoteError::new(RemoteErrorKind::Unreachable, "the remote is down"))
        } else if self.happens(faults.drop_before) {
            Err(broken())
        } else if self.happens(faults.throttle) {
            Err(throttled())
        } else {
            Ok(())
        }
    }
}

fn broken() -> RemoteError {
    RemoteError::new(RemoteErrorKind::Unavailable, "the connection to the remote broke")
}

fn throttled() -> RemoteError {
    RemoteError::new(RemoteErrorKind::Throttled, "the remote asks to slow down")
}

/// Adds a remote to the cluster, and makes `remote` answer for all remotes on the machine of `metadata`.
#[allow(clippy::expect_used, reason = "only tests use it")]
pub async fn add_remote(metadata: &MetadataClient, name: &str, remote: &MemoryRemote) -> RemoteId {
    metadata.remotes().clients().set_connector(Arc::new(remote.clone()));
    metadata.commit(Change::System(MemoryRemote::add_change(name))).await.expect("add the remote");
    let name = name.to_owned();
    let added = metadata.read(Route::System, move |view| remote_by_name(view, &name)).await;
    added.expect("read the remote").expect("the remote was added").id
}

impl MemoryRemote {
    pub fn new(seed: u64) -> Self {
        Self(Arc::new(Mutex::new(State {
            bucket: Bucket::default(),
            faults: Faults::default(),
            random: StdRng::seed_from_u64(seed),
            calls: BTreeMap::new(),
            gate: Arc::default(),
            late: Vec::new(),
            next_part_at: Instant::now(),
        })))
    }

    /// Returns the change that adds a remote with this name.
    pub fn add_change(name: &str) -> SystemChange {
        let settings =
            RemoteSettings { endpoint: "https://memory.invalid".into(), bucket: name.into(), ..Default::default() };
        SystemChange::ChangeRemote(RemoteChange::AddRemote { name: name.into(), settings, is_read_only: false })
    }

    pub fn set_faults(&self, faults: Faults) {
        let mut state = self.state();
        state.faults = faults;
        state.bucket.ignores_conditions = faults.ignores_conditions;
    }

    pub fn set_versioned(&self, is_versioned: bool) {
        self.state().bucket.is_versioned = is_versioned;
    }

    /// Sets the date of new objects and uploads. The clock stands still between calls of this function.
    pub fn set_time_ms(&self, time_ms: u64) {
        self.state().bucket.time_ms = time_ms;
    }

    /// Returns the latest version of each key, unless it is a delete marker.
    pub fn objects(&self) -> BTreeMap<String, MemoryObject> {
        self.state().bucket.latest().map(|(key, object)| (key.clone(), object.clone())).collect()
    }

    /// Like `objects`, without the marks that a cluster leaves beside its tiers.
    pub fn objects_without_marks(&self) -> BTreeMap<String, MemoryObject> {
        let mut objects = self.objects();
        objects.retain(|key, _| !key.contains("-marks/"));
        objects
    }

    /// Returns the versions of a key, oldest first. `None` is a delete marker.
    pub fn versions(&self, key: &str) -> Vec<Option<MemoryObject>> {
        self.state().bucket.versions(key)
    }

    /// Returns the state of a key after each change that has taken effect. `None` follows a delete.
    pub fn history(&self, key: &str) -> Vec<Option<(ObjectHeaders, Pairs)>> {
        self.state().bucket.history.get(key).cloned().unwrap_or_default()
    }

    pub fn open_uploads(&self) -> Vec<RemoteUpload> {
        self.state().bucket.list_uploads("")
    }

    /// Writes an object without a call.
    pub fn insert(&self, key: &str, body: Bytes) {
        let _unconditional = self.state().bucket.put(key, &PutOptions::default(), body);
    }

    /// Deletes an object without a call.
    pub fn remove(&self, key: &str) {
        self.state().bucket.delete(key, None);
    }

    /// Flips a bit in the middle of an object, and keeps its ETag.
    pub fn damage(&self, key: &str) {
        self.state().bucket.damage(key);
    }

    /// Changes the latest version of a key in place, without a call.
    pub fn alter(&self, key: &str, change: impl FnOnce(&mut MemoryObject)) {
        if let Ok(object) = self.state().bucket.find(key, None) {
            change(object);
        }
    }

    /// Returns how often the function of `RemoteStore` with this name was called.
    pub fn calls(&self, name: &str) -> u64 {
        self.state().calls.get(name).copied().unwrap_or(0)
    }

    /// Lets all further calls wait until the guard is dropped. They count as called.
    pub async fn hold_calls(&self) -> OwnedRwLockWriteGuard<()> {
        let gate = self.state().gate.clone();
        gate.write_owned().await
    }

    /// Waits until the late and repeated changes so far have taken effect.
    pub async fn settle(&self) {
        let last = self.state().late.last().map(|(due, _)| *due);
        if let Some(last) = last {
            sleep_until(last).await;
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        let mut guard = self.0.lock();
        let state = &mut *guard;
        let now = Instant::now();
        let due = state.late.partition_point(|(due, _)| *due <= now);
        for (_, change) in state.late.drain(..due) {
            change(&mut state.bucket);
        }
        guard
    }

    async fn travel(&self) {
        let delay = {
            let mut state = self.state();
            let longest = state.faults.delay_max;
            state.up_to(longest)
        };
        if !delay.is_zero() {
            sleep(delay).await;
        }
    }

    async fn call<T>(&self, name: &'static str, serve: impl FnOnce(&mut State) -> RemoteResult<T>) -> RemoteResult<T> {
        *self.state().calls.entry(name).or_default() += 1;
        let gate = self.state().gate.clone();
        drop(gate.read().await);
        self.travel().await;
        let response = {
            let mut state = self.state();
            state.admit()?;
            let response = serve(&mut state);
            let chance = state.faults.drop_after;
            if state.happens(chance) { Err(broken()) } else { response }
        };
        self.travel().await;
        response
    }

    async fn change<T>(
        &self,
        name: &'static str,
        change: impl Fn(&mut Bucket) -> RemoteResult<T> + Send + 'static,
    ) -> RemoteResult<T> {
        self.expiring_change(name, None, change).await
    }

    async fn expiring_change<T>(
        &self,
        name: &'static str,
        expiry: Option<Duration>,
        change: impl Fn(&mut Bucket) -> RemoteResult<T> + Send + 'static,
    ) -> RemoteResult<T> {
        let serve = |state: &mut State| {
            let faults = state.faults;
            if faults.refuses_expiry && expiry.is_some() {
                return Err(RemoteError::new(RemoteErrorKind::Denied, "the remote takes no such signatures"));
            }
            if faults.is_full && matches!(name, "put" | "put_part") {
                return Err(RemoteError::new(RemoteErrorKind::Full, "the remote is full"));
            }
            if name == "put_part" {
                if Instant::now() < state.next_part_at {
                    return Err(throttled());
                }
                state.next_part_at = Instant::now() + faults.part_interval;
            }
            let is_late = state.happens(faults.late);
            let response = if is_late { Err(broken()) } else { change(&mut state.bucket) };
            if is_late || (response.is_ok() && state.happens(faults.repeat)) {
                let later = move |bucket: &mut Bucket| {
                    let _unheard = change(bucket);
                };
                state.apply_later(Box::new(later), expiry);
            }
            response
        };
        self.call(name, serve).await
    }
}

async fn receive(body: RemoteBody) -> RemoteResult<Bytes> {
    let failed = |message: String| RemoteError::new(RemoteErrorKind::BodyFailed, message);
    let pieces: Vec<Bytes> = body.stream.try_collect().await.map_err(|error| failed(error.to_string()))?;
    let bytes = Bytes::from(pieces.concat());
    if bytes.len() as u64 != body.bytes {
        return Err(failed(format!("the body has {} bytes instead of {}", bytes.len(), body.bytes)));
    }
    if body.md5.is_some_and(|md5| md5 != <[u8; 16]>::from(Md5::digest(&bytes))) {
        return Err(RemoteError::new(RemoteErrorKind::Unavailable, "the body does not match its MD5"));
    }
    Ok(bytes)
}

impl RemoteConnector for MemoryRemote {
    fn connect(&self, _: &RemoteRecord) -> RemoteResult<Arc<dyn RemoteStore>> {
        Ok(Arc::new(self.clone()))
    }
}

impl RemoteStore for MemoryRemote {
    fn head<'a>(&'a self, key: &'a str, options: &'a ReadOptions) -> RemoteFuture<'a, RemoteHead> {
        Box::pin(self.call("head", move |state| {
            let (object, _) = state.bucket.read(key, &ReadOptions { range: None, ..options.clone() })?;
            Ok(object.head)
        }))
    }

    fn get<'a>(&'a self, key: &'a str, options: &'a ReadOptions) -> RemoteFuture<'a, RemoteObject> {
        Box::pin(self.call("get", move |state| {
            let (object, range) = state.bucket.read(key, options)?;
            let mut first = object.body.slice(range.start as usize..range.end as usize);
            let second = first.split_off(first.len() / 2);
            let chance = state.faults.cut_body;
            let second = if state.happens(chance) { Err(broken()) } else { Ok(second) };
            Ok(RemoteObject { head: object.head, range, body: Box::pin(stream::iter([Ok(first), second])) })
        }))
    }

    fn part_range<'a>(&'a self, key: &'a str, etag: &'a str, number: u16) -> RemoteFuture<'a, Option<Range<u64>>> {
        Box::pin(self.call("part_range", move |state| Ok(state.bucket.part_range(key, etag, number))))
    }

    fn put<'a>(&'a self, key: &'a str, options: &'a PutOptions, body: RemoteBody) -> RemoteFuture<'a, RemoteWritten> {
        let key = key.to_owned();
        let options = options.clone();
        Box::pin(async move {
            let body = receive(body).await?;
            self.change("put", move |bucket| bucket.put(&key, &options, body.clone())).await
        })
    }

    fn delete<'a>(&'a self, key: &'a str, version: Option<&'a str>) -> RemoteFuture<'a, ()> {
        let key = key.to_owned();
        let version = version.map(str::to_owned);
        Box::pin(self.change("delete", move |bucket| {
            bucket.delete(&key, version.as_deref());
            Ok(())
        }))
    }

    fn tags<'a>(&'a self, key: &'a str, version: Option<&'a str>) -> RemoteFuture<'a, Pairs> {
        Box::pin(self.call("tags", move |state| Ok(state.bucket.find(key, version)?.tags.clone())))
    }

    fn set_tags<'a>(&'a self, key: &'a str, version: Option<&'a str>, tags: &'a Pairs) -> RemoteFuture<'a, ()> {
        let key = key.to_owned();
        let version = version.map(str::to_owned);
        let tags = tags.clone();
        Box::pin(self.change("set_tags", move |bucket| bucket.set_tags(&key, version.as_deref(), &tags)))
    }

    fn change_within<'a>(&'a self, key: &'a str, change: KeyChange<'a>, expiry: Duration) -> RemoteFuture<'a, ()> {
        let key = key.to_owned();
        let expiry = Some(expiry);
        match change {
            KeyChange::Put(options, body) => Box::pin(async move {
                let options = options.clone();
                let body = receive(body).await?;
                self.expiring_change("put", expiry, move |bucket| bucket.put(&key, &options, body.clone()).map(drop))
                    .await
            }),
            KeyChange::Delete => Box::pin(self.expiring_change("delete", expiry, move |bucket| {
                bucket.delete(&key, None);
                Ok(())
            })),
            KeyChange::SetTags(tags) => {
                let tags = tags.clone();
                Box::pin(self.expiring_change("set_tags", expiry, move |bucket| bucket.set_tags(&key, None, &tags)))
            }
        }
    }

    fn list<'a>(&'a self, options: &'a ListOptions) -> RemoteFuture<'a, ObjectPage> {
        Box::pin(self.call("list", move |state| Ok(state.bucket.list(options))))
    }

    fn is_versioned(&self) -> RemoteFuture<'_, bool> {
        Box::pin(self.call("is_versioned", |state| Ok(state.bucket.is_versioned)))
    }

    fn create_upload<'a>(&'a self, key: &'a str, options: &'a PutOptions) -> RemoteFuture<'a, String> {
        let key = key.to_owned();
        let options = options.clone();
        Box::pin(self.change("create_upload", move |bucket| Ok(bucket.create_upload(&key, &options))))
    }

    fn put_part<'a>(
        &'a self,
        key: &'a str,
        upload: &'a str,
        number: u16,
        body: RemoteBody,
    ) -> RemoteFuture<'a, RemotePart> {
        let id = (key.to_owned(), upload.to_owned());
        Box::pin(async move {
            let body = receive(body).await?;
            self.change("put_part", move |bucket| bucket.put_part(&id, number, body.clone())).await
        })
    }

    fn list_parts<'a>(&'a self, key: &'a str, upload: &'a str) -> RemoteFuture<'a, Vec<RemotePart>> {
        let id = (key.to_owned(), upload.to_owned());
        Box::pin(self.call("list_parts", move |state| state.bucket.list_parts(&id)))
    }

    fn list_uploads<'a>(&'a self, prefix: &'a str) -> RemoteFuture<'a, Vec<RemoteUpload>> {
        Box::pin(self.call("list_uploads", move |state| Ok(state.bucket.list_uploads(prefix))))
    }

    fn complete_upload<'a>(
        &'a self,
        key: &'a str,
        upload: &'a str,
        parts: &'a [RemotePart],
    ) -> RemoteFuture<'a, RemoteWritten> {
        let id = (key.to_owned(), upload.to_owned());
        let parts = parts.to_vec();
        Box::pin(self.change("complete_upload", move |bucket| bucket.complete_upload(&id, &parts)))
    }

    fn abort_upload<'a>(&'a self, key: &'a str, upload: &'a str) -> RemoteFuture<'a, ()> {
        let id = (key.to_owned(), upload.to_owned());
        Box::pin(self.change("abort_upload", move |bucket| {
            bucket.abort_upload(&id);
            Ok(())
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn put(remote: &MemoryRemote, key: &str, body: &'static str) -> RemoteResult<RemoteWritten> {
        remote.put(key, &PutOptions::default(), RemoteBody::from_bytes(body.into())).await
    }

    #[tokio::test(start_paused = true)]
    async fn a_late_write_lands_after_a_newer_one() {
        let remote = MemoryRemote::new(1);
        remote.set_faults(Faults { late: 1.0, late_max: Duration::from_secs(60), ..Faults::default() });
        assert!(put(&remote, "key", "old").await.unwrap_err().may_have_happened());
        remote.set_faults(Faults::default());
        put(&remote, "key", "new").await.unwrap();
        assert_eq!(remote.objects()["key"].body, "new");
        remote.settle().await;
        assert_eq!(remote.objects()["key"].body, "old");
    }

    #[tokio::test]
    async fn pages_have_each_key_and_prefix_once() {
        let remote = MemoryRemote::new(1);
        for key in ["a", "b/1", "b/2", "c"] {
            put(&remote, key, "").await.unwrap();
        }
        let mut options = ListOptions { delimiter: Some("/".into()), limit: Some(1), ..ListOptions::default() };
        let mut names = Vec::new();
        loop {
            let page = remote.list(&options).await.unwrap();
            names.extend(page.objects.into_iter().map(|object| object.key).chain(page.prefixes));
            options.token = page.next;
            if options.token.is_none() {
                break;
            }
        }
        assert_eq!(names, ["a", "b/", "c"]);
    }
}
