//! Clients write, delete, read and list while the job fetches from a source that fails. A map is the model.
//! The seed decides the objects, the requests and the faults, but not the order of concurrent steps.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use md5::{Digest, Md5};
use onggi_cluster::metadata::bucket::{BucketSetting, Versioning};
use onggi_cluster::metadata::object::command::{VersionSelector, WriteCondition};
use onggi_cluster::metadata::object::query::{After, ListObjects};
use onggi_cluster::metadata::object::{ETag, VersionKind};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::remote::memory::Faults;
use onggi_formats::http::etag;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::{PIECE, Store, body, bucket, put_in_parts, target};
use crate::error::{Error, ErrorKind, Result};
use crate::objects::{Deletion, PutOptions};
use crate::sources::{Ending, SourcePhase};
use crate::{ObjectBytes, ObjectKey};

const CLIENTS: u64 = 6;
const KEYS_OF_CLIENT: usize = 40;
/// The requests of each client before the job begins, and the most after that.
const EARLY_STEPS: usize = 30;
const LATE_STEPS_MAX: usize = 150;

#[derive(Clone)]
struct Object {
    body: Bytes,
    etag: ETag,
}

impl Object {
    fn new(body: Bytes) -> Self {
        Self { etag: ETag::from_digest(Md5::digest(&body).into()), body }
    }
}

impl Store {
    pub(super) async fn delete(&self, keys: &[String]) -> Result<()> {
        self.delete_if(keys, &WriteCondition::None).await
    }

    async fn delete_if(&self, keys: &[String], condition: &WriteCondition) -> Result<()> {
        let deletion = |key: &String| Deletion {
            key: ObjectKey::parse(key.as_str()).unwrap(),
            version: VersionSelector::Latest,
            condition: condition.clone(),
        };
        let deletions = keys.iter().map(deletion).collect();
        let results = self.services.objects.delete_many(&self.principal, &bucket(), deletions, false).await?;
        results.into_iter().try_for_each(|result| result.map(drop).map_err(Error::Refused))
    }

    async fn put_if(&self, key: &str, object: &Object, condition: &WriteCondition) -> Result<()> {
        let options = PutOptions { condition: condition.clone(), ..PutOptions::default() };
        let sent = ObjectBytes { first: object.body.clone(), rest: None }.into_body(object.body.len() as u64);
        self.services.objects.put(&self.principal, target(key), options, sent).await.map(drop)
    }

    async fn find(&self, key: &str) -> Result<Option<Bytes>> {
        match self.get(key).await {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            read => read.map(Some),
        }
    }

    async fn list(&self, prefix: &str, limit: usize) -> Result<Vec<(String, ETag)>> {
        let mut list = ListObjects { prefix: prefix.to_owned(), delimiter: None, after: None, limit };
        let mut listed = Vec::new();
        loop {
            let page = self.services.listing.objects(&self.principal, &bucket(), list.clone()).await?;
            for (key, record) in page.objects {
                let VersionKind::Object(object) = record.kind else { panic!("{key} is a delete marker") };
                listed.push((key, object.etag));
            }
            let Some(next) = page.next else { return Ok(listed) };
            list.after = Some(After::Marker(next));
        }
    }
}

/// Returns `None` after an error that a failing source may cause. Such a request has changed nothing.
fn unless_failed<T>(result: Result<T>) -> Option<T> {
    match result {
        Ok(value) => Some(value),
        Err(error) => {
            assert!(matches!(error, Error::Vanished) || error.external_fault().is_some(), "{error:?}");
            None
        }
    }
}

/// Returns whether a conditional request has had its effect, after checking that against the model.
fn has_happened(result: Result<()>, holds: bool, key: &str) -> bool {
    match result {
        Err(Error::Refused(Refusal::PreconditionFailed | Refusal::NoSuchKey)) => {
            assert!(!holds, "a condition on {key} was refused, although it holds");
            false
        }
        result => {
            let is_done = unless_failed(result).is_some();
            assert!(holds || !is_done, "a condition on {key} has passed, although it does not hold");
            is_done
        }
    }
}

/// It alone changes the keys below its prefix.
struct Client<'a> {
    store: &'a Store,
    prefix: String,
    model: BTreeMap<String, Object>,
    random: StdRng,
}

impl<'a> Client<'a> {
    /// Gives the source an object for most keys of the client.
    async fn new(store: &'a Store, seed: u64) -> Self {
        let prefix = format!("{seed}/");
        let mut client = Self { store, prefix, model: BTreeMap::new(), random: StdRng::seed_from_u64(seed) };
        for number in 0..KEYS_OF_CLIENT {
            let key = format!("{}{number}", client.prefix);
            let mut object = client.new_object();
            match client.random.random_range(0..4) {
                0 => continue,
                1 if object.body.len() > 9 => {
                    put_in_parts(&store.remote, &key, &[object.body.slice(..9), object.body.slice(9..)]).await;
                    object.etag = etag::parse(&store.remote.objects()[&key].head.etag).unwrap();
                }
                _ => store.remote.insert(&key, object.body.clone()),
            }
            client.model.insert(key, object);
        }
        client
    }

    fn new_object(&mut self) -> Object {
        let bytes = [0, 5, 100, 100, 100, 40_000, 40_000, PIECE + 1][self.random.random_range(0..8_usize)];
        Object::new(body(bytes, self.random.random_range(0..251)))
    }

    async fn step(&mut self) {
        let store = self.store;
        let key = format!("{}{}", self.prefix, self.random.random_range(0..KEYS_OF_CLIENT));
        let old = self.model.get(&key).cloned();
        let old_body = old.as_ref().map(|old| old.body.clone());
        let new = self.new_object();
        let (condition, holds) = match (self.random.random_range(0..3), &old) {
            (0, _) => (WriteCondition::MustNotExist, old.is_none()),
            (1, Some(old)) => (WriteCondition::MustMatch(vec![old.etag]), true),
            _ => (WriteCondition::MustMatch(vec![ETag::from_digest([1; 16])]), false),
        };
        match self.random.random_range(0..7) {
            0 => {
                let (read, written) = futures::join!(store.find(&key), store.put_if(&key, &new, &WriteCondition::None));
                written.unwrap();
                assert!(
                    unless_failed(read).is_none_or(|read| read == old_body || read == Some(new.body.clone())),
                    "{key}"
                );
                self.model.insert(key, new);
            }
            1 => {
                let keys = [key.clone()];
                let (read, deleted) = futures::join!(store.find(&key), store.delete(&keys));
                deleted.unwrap();
                assert!(unless_failed(read).is_none_or(|read| read == old_body || read.is_none()), "{key}");
                self.model.remove(&key);
            }
            2 | 3 => {
                if has_happened(store.put_if(&key, &new, &condition).await, holds, &key) {
                    self.model.insert(key, new);
                }
            }
            4 if old.is_some() && condition != WriteCondition::MustNotExist => {
                if has_happened(store.delete_if(std::slice::from_ref(&key), &condition).await, holds, &key) {
                    self.model.remove(&key);
                }
            }
            5 => {
                let limit = self.random.random_range(5..50);
                if let Some(listed) = unless_failed(store.list(&self.prefix, limit).await) {
                    assert_eq!(listed, self.listing());
                }
            }
            _ => {
                let (one, other) = futures::join!(store.find(&key), store.find(&key));
                assert!([one, other].into_iter().filter_map(unless_failed).all(|read| read == old_body), "{key}");
            }
        }
    }

    fn listing(&self) -> Vec<(String, ETag)> {
        self.model.iter().map(|(key, object)| (key.clone(), object.etag)).collect()
    }

    async fn race(&mut self, is_over: &AtomicBool) {
        for _ in 0..LATE_STEPS_MAX {
            if !is_over.load(Ordering::Relaxed) {
                self.step().await;
            }
        }
    }
}

async fn run(seed: u64, is_versioned: bool) {
    let store = Store::new(seed).await;
    if is_versioned {
        let setting = BucketSetting::Versioning(Versioning::Enabled);
        store.services.buckets.set_bucket_setting(&store.principal, &bucket(), setting).await.unwrap();
    }
    let mut clients = join_all((0..CLIENTS).map(|number| Client::new(&store, seed * CLIENTS + number))).await;
    let at_source = store.remote.objects();
    let delay_max = Duration::from_millis(4);
    let faults =
        Faults { drop_before: 0.1, drop_after: 0.1, throttle: 0.1, cut_body: 0.3, delay_max, ..Faults::default() };
    store.remote.set_faults(faults);
    for _ in 0..EARLY_STEPS {
        join_all(clients.iter_mut().map(Client::step)).await;
    }

    store.set(false, None).await;
    store.status_after(&[SourcePhase::Counting]).await;
    let is_over = AtomicBool::new(false);
    let first_pass = async {
        store.status_after(&[SourcePhase::Fetching]).await;
        is_over.store(true, Ordering::Relaxed);
        store.remote.set_faults(Faults::default());
    };
    futures::join!(first_pass, join_all(clients.iter_mut().map(|client| client.race(&is_over))));

    store.complete().await;
    store.end(Ending::AfterLastPass).await.unwrap();
    assert!(store.status_after(&[SourcePhase::LastPass, SourcePhase::Ending]).await.is_none());
    assert!(store.remote.objects() == at_source, "the source was changed");
    store.remote.set_faults(Faults { is_down: true, ..Faults::default() });
    for client in &clients {
        assert_eq!(store.list(&client.prefix, 1000).await.unwrap(), client.listing());
        for (key, object) in &client.model {
            assert!(store.get(key).await.unwrap() == object.body, "{key}");
        }
    }
    drop(clients);
    store.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_with_a_failing_source_follows_its_model() {
    let seed = std::env::var("ONGGI_TEST_SEED").map_or(1, |seed| seed.parse().unwrap());
    println!("ONGGI_TEST_SEED={seed}");
    futures::join!(Box::pin(run(seed, false)), Box::pin(run(seed + 1, true)));
}
