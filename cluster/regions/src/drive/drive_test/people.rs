//! Simulated users who change a drive in both regions. They never replace or delete contents that they have not seen.

use std::collections::BTreeSet;
use std::sync::Arc;

use onggi_metadata::tree::command::{At, TreeChange, WriteMode};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::Mutex;
use tokio_util::task::TaskTracker;

use crate::drive::drive_test::region::{Files, path};

#[derive(Clone)]
pub struct People {
    home: Files,
    away: Files,
    /// Locked during a change, so that there is one change at a time.
    state: Arc<Mutex<State>>,
    tasks: TaskTracker,
}

struct State {
    dice: StdRng,
    /// The last text that a user tried to write. Texts are ascending numbers.
    last_text: u64,
    written: BTreeSet<String>,
    /// Texts that a user replaced or deleted.
    dropped: BTreeSet<String>,
    /// Numbers of the items in the trash of each side.
    trashed: [Vec<u64>; 2],
    history: Vec<String>,
}

impl People {
    pub fn new(home: Files, away: Files, seed: u64) -> Self {
        let state = State {
            dice: StdRng::seed_from_u64(seed),
            last_text: 0,
            written: BTreeSet::new(),
            dropped: BTreeSet::new(),
            trashed: Default::default(),
            history: Vec::new(),
        };
        Self { home, away, state: Arc::new(Mutex::new(state)), tasks: TaskTracker::new() }
    }

    pub async fn perhaps_change_something(&self) {
        if self.state.lock().await.dice.random_bool(0.1) {
            let people = self.clone();
            // The change runs in its own task, so that it completes even if the call is interrupted.
            self.tasks.spawn(async move { people.change_something().await }).await.unwrap();
        }
    }

    pub async fn change_something(&self) {
        let mut state = self.state.lock().await;
        let side = state.dice.random_range(0..2);
        let (name, files) = [("home", &self.home), ("away", &self.away)][side];
        let change = state.change_at_random(files, side).await;
        state.history.push(format!("{name}: {change}"));
    }

    /// Waits for running changes, and returns all changes since the previous call.
    pub async fn history(&self) -> Vec<String> {
        self.tasks.close();
        self.tasks.wait().await;
        self.tasks.reopen();
        std::mem::take(&mut self.state.lock().await.history)
    }

    /// Returns the texts that nobody replaced or deleted. Each of them must still exist.
    pub async fn kept(&self) -> BTreeSet<String> {
        let state = self.state.lock().await;
        state.written.difference(&state.dropped).cloned().collect()
    }
}

impl State {
    /// Makes a random change, which may be refused. Returns a description of it.
    async fn change_at_random(&mut self, files: &Files, side: usize) -> String {
        let one = self.place();
        let other = self.place();
        match self.dice.random_range(0..100) {
            0..40 => format!("put {one} {:?}", self.put(files, &one).await),
            40..50 => {
                files.make_folder(&one).await;
                format!("make {one}")
            }
            50..70 => format!("move {one} {other}: {}", files.relocate(&one, &other).await),
            70..75 => format!("spell {one}: {}", files.relocate(&one, &one.to_uppercase()).await),
            75..80 => {
                let copy = TreeChange::Copy { from: At::Path(path(&one)), rev: None, to: path(&other), rename: None };
                format!("copy {one} {other}: {}", files.change(copy).await.is_some())
            }
            80..92 => format!("trash {one}: {:?}", self.trash(files, side, &one).await),
            92..97 => {
                let Some(trashed) = self.trashed[side].pop() else { return "nothing".to_owned() };
                let untrash = TreeChange::Untrash { trashed, to: None, rename: None };
                format!("untrash {trashed}: {:?}", files.change(untrash).await.map(|changed| changed.path))
            }
            _ => {
                let Some(trashed) = self.trashed[side].pop() else { return "nothing".to_owned() };
                files.drive.commit(None, TreeChange::Purge { trashed, limit: 1_000 }).await.unwrap();
                format!("purge {trashed}")
            }
        }
    }

    fn place(&mut self) -> String {
        let depth = self.dice.random_range(1..=3);
        let names: Vec<&str> = (0..depth).map(|_| ["a", "b", "C", "d"][self.dice.random_range(0..4)]).collect();
        names.join("/")
    }

    async fn put(&mut self, files: &Files, at: &str) -> Option<u64> {
        let seen = files.texts_at(at).await;
        self.last_text += 1;
        let text = self.last_text.to_string();
        let mode = seen.as_ref().map_or(WriteMode::Add, |(rev, _)| WriteMode::Update { rev: *rev });
        if !files.put_as(at, &text, self.dice.random_bool(0.03), mode).await {
            return None;
        }
        self.written.insert(text);
        self.dropped.extend(seen.into_iter().flat_map(|(_, texts)| texts));
        Some(self.last_text)
    }

    async fn trash(&mut self, files: &Files, side: usize, at: &str) -> Option<u64> {
        let (version, texts) = files.texts_at(at).await?;
        let trash = TreeChange::Trash { at: At::Path(path(at)), expected_rev: Some(version) };
        let trashed = files.change(trash).await?.trashed?;
        self.trashed[side].push(trashed);
        self.dropped.extend(texts);
        Some(trashed)
    }
}
