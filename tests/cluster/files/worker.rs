//! A client that uses its own folder and sends random requests one after the other, each through a random node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use bytes::Bytes;
use http::Method;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};

use super::client::{ApiRequest, Client, content_hash, ok};
use super::ledger::{Change, Ledger};
use super::replica::{Files, is_within};
use crate::s3_client::pattern;

pub struct Worker {
    folder: String,
    client: Client,
    random: StdRng,
    ledger: Ledger,
    /// Counter for new names. No name is used twice.
    names: u64,
    /// Acknowledged revisions of each path, with their hashes.
    revisions: BTreeMap<String, Vec<(String, String)>>,
    /// Deleted files by their id in the trash.
    trash: Vec<(String, Files)>,
}

pub fn folder(number: u32) -> String {
    format!("/program {number}")
}

impl Worker {
    pub fn new(number: u32, client: Client, seed: u64) -> Self {
        let ledger = Ledger::default();
        let revisions = BTreeMap::new();
        let trash = Vec::new();
        let random = StdRng::seed_from_u64(seed);
        Self { folder: folder(number), client, random, ledger, names: 0, revisions, trash }
    }

    pub async fn run(mut self, stop: Arc<AtomicBool>, steps: Arc<AtomicUsize>) -> Ledger {
        while !stop.load(Ordering::SeqCst) {
            self.step().await;
            steps.fetch_add(1, Ordering::Relaxed);
        }
        self.ledger
    }

    async fn step(&mut self) {
        match self.random.random_range(0..100) {
            0..25 => self.upload_new().await,
            25..35 => self.upload_over().await,
            35..42 => self.upload_in_pieces().await,
            42..54 => self.move_any().await,
            54..62 => self.delete_any().await,
            62..70 => self.undelete().await,
            70..76 => self.restore().await,
            76..90 => self.read().await,
            _ => self.list().await,
        }
    }

    async fn upload_new(&mut self) {
        let path = self.new_path();
        self.upload(path, Files::new()).await;
    }

    async fn upload_over(&mut self) {
        let Some((path, hash)) = self.any_file() else { return };
        self.upload(path.clone(), Files::from([(path, hash)])).await;
    }

    async fn upload(&mut self, path: String, before: Files) {
        let body = self.body(10..60_000);
        let hash = content_hash(&body);
        let query = format!("/files/upload?mode=overwrite&path={}", path.replace(' ', "%20"));
        let asked = ApiRequest { method: Method::POST, path: query, headers: Vec::new(), body };
        let after = Files::from([(path.clone(), hash.clone())]);
        if let Some(stored) = self.change(&asked, Change { before, after }).await {
            self.learn_revision(path, &stored, hash);
        }
    }

    async fn upload_in_pieces(&mut self) {
        let path = self.new_path();
        let body = self.body(300_000..2_500_000);
        let (asked, answer) = self.client.store_in_pieces(&json!({ "path": path }), &body, &mut self.random).await;
        let stored = ok(&asked, &answer);
        let hash = content_hash(&body);
        let after = Files::from([(path.clone(), hash.clone())]);
        self.ledger.record(Change { before: Files::new(), after }, true);
        self.learn_revision(path, &stored, hash);
    }

    /// Moves a file, or a folder with all its files.
    async fn move_any(&mut self) {
        let Some(from) = self.any_entry() else { return };
        self.forget_trash_of(&from);
        let name = self.new_name();
        let to = format!("{}/{name}", self.folder);
        let before = self.ledger.known_below(&from);
        let after = before.iter().map(|(path, hash)| (format!("{to}{}", &path[from.len()..]), hash.clone())).collect();
        self.change(&ApiRequest::call("move", &json!({ "from": from, "to": to })), Change { before, after }).await;
    }

    async fn delete_any(&mut self) {
        let Some(path) = self.any_entry() else { return };
        self.forget_trash_of(&path);
        let before = self.ledger.known_below(&path);
        let change = Change { before: before.clone(), after: Files::new() };
        if let Some(done) = self.change(&ApiRequest::call("delete", &json!({ "path": path })), change).await {
            self.trash.push((done["trashed"].as_str().unwrap().to_owned(), before));
        }
    }

    /// Forgets deleted files of a folder that is moved or deleted, because they would be restored to its new place.
    fn forget_trash_of(&mut self, folder: &str) {
        self.trash.retain(|(_, files)| !files.keys().any(|path| is_within(path, folder)));
    }

    async fn undelete(&mut self) {
        let Some((trashed, after)) = self.trash.pop() else { return };
        let change = Change { before: Files::new(), after };
        self.change(&ApiRequest::call("undelete", &json!({ "trashed": trashed })), change).await;
    }

    async fn restore(&mut self) {
        let Some((path, now)) = self.any_file() else { return };
        let Some(revisions) = self.revisions.get(&path).cloned() else { return };
        let (rev, then) = revisions[self.random.random_range(0..revisions.len())].clone();
        let before = Files::from([(path.clone(), now)]);
        let after = Files::from([(path.clone(), then.clone())]);
        let restore = ApiRequest::call("restore", &json!({ "path": path, "rev": rev }));
        if let Some(stored) = self.change(&restore, Change { before, after }).await {
            self.learn_revision(path, &stored, then);
        }
    }

    async fn read(&mut self) {
        let Some((path, hash)) = self.any_file() else { return };
        assert_eq!(self.client.read(&path).await, hash, "{path}");
    }

    async fn list(&mut self) {
        if !self.ledger.known().is_empty() {
            self.ledger.check(&self.client.list(&self.folder).await.files_below(""));
        }
    }

    /// Sends a change once. It is not repeated if there is no answer.
    async fn change(&mut self, asked: &ApiRequest, change: Change) -> Option<Value> {
        let done = self.client.send_once(asked).await.map(|answer| ok(asked, &answer));
        self.ledger.record(change, done.is_some());
        done
    }

    fn learn_revision(&mut self, path: String, stored: &Value, hash: String) {
        self.revisions.entry(path).or_default().push((stored["rev"].as_str().unwrap().to_owned(), hash));
    }

    fn new_name(&mut self) -> u64 {
        self.names += 1;
        self.names
    }

    /// Returns a new path in the program's folder or in a subfolder.
    fn new_path(&mut self) -> String {
        let name = self.new_name();
        let folders = self.folders();
        match self.random.random_range(0..4) {
            0 => format!("{}/{name}.txt", self.folder),
            1 => format!("{}/folder {name}/{name}.txt", self.folder),
            _ if folders.is_empty() => format!("{}/folder {name}/{name}.txt", self.folder),
            _ => format!("{}/{name}.txt", folders[self.random.random_range(0..folders.len())]),
        }
    }

    /// Returns the subfolders with known files and no unanswered changes.
    fn folders(&self) -> Vec<String> {
        let parents = self.ledger.known().keys().filter_map(|path| path.rsplit_once('/')).map(|(parent, _)| parent);
        let mut folders: Vec<String> = parents.filter(|parent| **parent != self.folder).map(str::to_owned).collect();
        folders.dedup();
        folders.retain(|folder| self.ledger.is_state_known(folder));
        folders
    }

    fn any_file(&mut self) -> Option<(String, String)> {
        let count = self.ledger.known().len();
        let number = (count > 0).then(|| self.random.random_range(0..count))?;
        self.ledger.known().iter().nth(number).map(|(path, hash)| (path.clone(), hash.clone()))
    }

    fn any_entry(&mut self) -> Option<String> {
        let folders = self.folders();
        if self.random.random::<bool>() && !folders.is_empty() {
            Some(folders[self.random.random_range(0..folders.len())].clone())
        } else {
            self.any_file().map(|(path, _)| path)
        }
    }

    fn body(&mut self, bytes: std::ops::Range<usize>) -> Bytes {
        let bytes = self.random.random_range(bytes);
        let seed = self.random.random();
        pattern(bytes, seed).into()
    }
}
