//! Keys that all writers try to create with `If-None-Match: *`. At most one writer may succeed.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use super::value::Value;

#[derive(Default, Debug)]
pub struct Race {
    pub winner: Option<Value>,
    /// Values of requests without a reply.
    pub maybe: Vec<Value>,
    /// Whether a writer got the response that the key exists.
    pub lost: bool,
}

/// Shared by all writers; cheap to clone.
#[derive(Clone, Default)]
pub struct Races(Arc<Mutex<BTreeMap<String, Race>>>);

impl Races {
    pub fn update(&self, key: &str, note: impl FnOnce(&mut Race)) {
        note(self.0.lock().unwrap().entry(key.to_owned()).or_default());
    }

    pub fn record_winner(&self, key: &str, value: Value) {
        self.update(key, |race| assert_eq!(race.winner.replace(value), None, "{key}: two writers created it"));
    }

    pub fn keys(&self) -> Vec<String> {
        self.0.lock().unwrap().keys().cloned().collect()
    }

    /// Checks the value that is found after a restart. That value is the winner of the race from then on.
    pub fn verify(&self, key: &str, stored: Option<&[u8]>) {
        self.update(key, |race| {
            let found = stored.map(|stored| {
                let known = race.winner.iter().chain(&race.maybe).find(|value| value.is(stored));
                known.unwrap_or_else(|| panic!("{key}: nobody wrote these bytes, {race:?}")).clone()
            });
            if race.winner.is_some() {
                assert_eq!(found, race.winner, "{key}: the acknowledged value is not stored");
            }
            assert!(found.is_some() || !race.lost, "{key}: a writer was told that the key exists, but it does not");
            race.maybe.clear();
            race.winner = found;
        });
    }

    /// Keys that exist, with their sizes.
    pub fn objects(&self) -> Vec<(String, usize)> {
        let races = self.0.lock().unwrap();
        races.iter().filter_map(|(key, race)| Some((key.clone(), race.winner.as_ref()?.bytes()))).collect()
    }
}
