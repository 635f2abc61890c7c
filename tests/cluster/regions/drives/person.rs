//! A simulated user. Several of them use the same drive in one region, through any of its nodes. They only replace or
//! delete what they have seen.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use http::{Method, Response};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};

use crate::files::{ApiRequest, Client, Replica, content_hash, ok};
use crate::s3_client::pattern;

/// There are few names, so that users change the same files.
const PLACES: [&str; 5] = ["a", "b.txt", "C", "d", "e.txt"];
const DEPTH_MAX: usize = 3;
/// The pause between steps, which is long enough for both regions to keep up with all changes.
const PAUSE_MS: std::ops::Range<u64> = 20..200;
/// The limit of a listing, which exceeds the number of possible paths.
const LISTED_MAX: usize = 2_000;

pub struct Person {
    client: Client,
    contents: Contents,
    random: StdRng,
}

/// What happened to each uploaded content, by hash. All contents differ.
#[derive(Clone, Default)]
pub struct Contents(Arc<Mutex<Known>>);

#[derive(Default)]
struct Known {
    sent: BTreeSet<String>,
    acknowledged: BTreeSet<String>,
    /// Contents that were replaced or deleted, or that may have been because the request got no response.
    dropped: BTreeSet<String>,
}

impl Contents {
    fn known(&self) -> MutexGuard<'_, Known> {
        self.0.lock().unwrap()
    }

    /// Checks that all contents which must exist are present under some name, and that no other contents exist.
    pub fn check(&self, tree: &Replica) {
        let known = self.known();
        let there = tree.files_below("").into_values().collect::<BTreeSet<_>>();
        let lost: Vec<_> =
            known.acknowledged.difference(&known.dropped).filter(|hash| !there.contains(*hash)).collect();
        assert!(lost.is_empty(), "acknowledged, but missing: {lost:#?}\nof {tree:#?}");
        let foreign: Vec<_> = there.difference(&known.sent).collect();
        assert!(foreign.is_empty(), "never uploaded: {foreign:#?}\nof {tree:#?}");
    }
}

impl fmt::Display for Contents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let known = self.known();
        let kept = known.acknowledged.difference(&known.dropped).count();
        write!(f, "{} contents acknowledged, of which {kept} had to remain", known.acknowledged.len())
    }
}

impl Person {
    pub fn new(client: Client, contents: Contents, seed: u64) -> Self {
        Self { client, contents, random: StdRng::seed_from_u64(seed) }
    }

    pub async fn run(mut self, stop: Arc<AtomicBool>, steps: Arc<AtomicUsize>) {
        while !stop.load(Ordering::Relaxed) {
            tokio::time::sleep(Duration::from_millis(self.random.random_range(PAUSE_MS))).await;
            self.step().await;
            steps.fetch_add(1, Ordering::Relaxed);
        }
    }

    async fn step(&mut self) {
        let one = self.place();
        let other = self.place();
        match self.random.random_range(0..100) {
            0..50 => self.store(&one).await,
            50..55 => self.store_in_pieces(&one).await,
            55..60 => drop(self.change("create_folder", json!({ "path": one })).await),
            60..76 => drop(self.change("move", json!({ "from": one, "to": other })).await),
            76..79 => drop(self.change("move", json!({ "from": one, "to": one.to_uppercase() })).await),
            79..83 => drop(self.change("copy", json!({ "from": one, "to": other })).await),
            83..93 => self.delete(&one).await,
            _ => self.undelete().await,
        }
    }

    /// Uploads a new file, or a new revision of the file that was seen.
    async fn store(&mut self, path: &str) {
        let Some(seen) = self.lookup(path).await else { return };
        let condition = match seen["type"].as_str() {
            Some("file") => format!("mode=update&rev={}", seen["rev"].as_str().unwrap()),
            Some(_) => return,
            None => "mode=add".to_owned(),
        };
        let body = self.body(10..60_000);
        let path = format!("/files/upload?{condition}&path={path}");
        let asked = ApiRequest { method: Method::POST, path, headers: Vec::new(), body: body.clone() };
        let answer = self.client.send_once(&asked).await;
        self.record_upload(&body, classify_response(&asked, answer), hash_of(&seen));
    }

    async fn store_in_pieces(&mut self, path: &str) {
        let body = self.body(300_000..2_500_000);
        let (asked, answer) = self.client.store_in_pieces(&json!({ "path": path }), &body, &mut self.random).await;
        self.record_upload(&body, classify_response(&asked, Some(answer)), None);
    }

    /// Deletes a file or folder, if nothing in it has changed since it was seen.
    async fn delete(&mut self, path: &str) {
        let Some(seen) = self.lookup(path).await else { return };
        let version = match seen["type"].as_str() {
            Some("file") => &seen["rev"],
            Some(_) => &seen["etag"],
            None => return,
        };
        let mut lost: Vec<String> = hash_of(&seen).into_iter().collect();
        if seen["type"] == "folder" {
            let list = json!({ "path": path, "recursive": true, "limit": LISTED_MAX });
            let Done::Yes(page) = self.change("list", list).await else { return };
            assert_eq!(page["has_more"], false);
            lost.extend(page["entries"].as_array().unwrap().iter().filter_map(hash_of));
        }
        match self.change("delete", json!({ "path": path, "rev": version })).await {
            Done::Yes(_) | Done::Perhaps => self.contents.known().dropped.extend(lost),
            Done::No => {}
        }
    }

    /// Restores what was deleted last, by any person.
    async fn undelete(&mut self) {
        if let Done::Yes(trash) = self.change("list_trash", json!({ "limit": 1 })).await
            && let Some(item) = trash["items"].get(0)
        {
            self.change("undelete", json!({ "trashed": item["trashed"] })).await;
        }
    }

    /// Returns the entry at a path, JSON null if there is no entry, or `None` if there was no response.
    async fn lookup(&self, path: &str) -> Option<Value> {
        match self.change("metadata", json!({ "path": path })).await {
            Done::Yes(entry) => Some(entry),
            Done::No => Some(Value::Null),
            Done::Perhaps => None,
        }
    }

    async fn change(&self, operation: &str, document: Value) -> Done {
        let asked = ApiRequest::call(operation, &document);
        classify_response(&asked, self.client.send_once(&asked).await)
    }

    /// Records an upload. `replaced` is the hash of the previous content.
    fn record_upload(&self, body: &Bytes, done: Done, replaced: Option<String>) {
        let hash = content_hash(body);
        let mut known = self.contents.known();
        known.sent.insert(hash.clone());
        if let Done::Yes(_) = done {
            known.acknowledged.insert(hash);
        }
        if !matches!(done, Done::No) {
            known.dropped.extend(replaced);
        }
    }

    fn place(&mut self) -> String {
        let depth = self.random.random_range(1..=DEPTH_MAX);
        (0..depth).map(|_| format!("/{}", PLACES[self.random.random_range(0..PLACES.len())])).collect()
    }

    fn body(&mut self, bytes: std::ops::Range<usize>) -> Bytes {
        pattern(self.random.random_range(bytes), self.random.random()).into()
    }
}

enum Done {
    Yes(Value),
    No,
    Perhaps,
}

/// Classifies a response. 404 and 409 are expected, because other users may have moved, deleted or replaced the entry.
fn classify_response(asked: &ApiRequest, answer: Option<Response<Bytes>>) -> Done {
    match answer {
        None => Done::Perhaps,
        Some(answer) if matches!(answer.status().as_u16(), 404 | 409) => Done::No,
        Some(answer) => Done::Yes(ok(asked, &answer)),
    }
}

/// Returns the content hash of a file, or `None` for a folder.
fn hash_of(entry: &Value) -> Option<String> {
    entry["content_hash"].as_str().map(str::to_owned)
}
