//! What one client knows about its folder: the acknowledged changes, and the changes that got no response. A change
//! without a response happens either completely, possibly later, or not at all. Its paths are not used again.

use std::fmt;

use super::replica::{Files, is_within};

#[derive(Default)]
pub struct Ledger {
    known: Files,
    doubts: Vec<Change>,
}

/// A change of some paths that no other change uses at the same time.
pub struct Change {
    pub before: Files,
    pub after: Files,
}

impl Ledger {
    pub fn known(&self) -> &Files {
        &self.known
    }

    pub fn known_below(&self, top: &str) -> Files {
        let files = self.known.iter().filter(|(path, _)| is_within(path, top));
        files.map(|(path, hash)| (path.clone(), hash.clone())).collect()
    }

    /// Whether the folder has no unanswered changes.
    pub fn is_state_known(&self, folder: &str) -> bool {
        !self
            .doubts
            .iter()
            .any(|doubt| doubt.before.keys().chain(doubt.after.keys()).any(|path| is_within(path, folder)))
    }

    pub fn record(&mut self, change: Change, is_acknowledged: bool) {
        self.known.retain(|path, _| !change.before.contains_key(path));
        if is_acknowledged { self.known.extend(change.after) } else { self.doubts.push(change) }
    }

    /// Checks that the files that exist are those that were acknowledged, and that each unanswered change happened
    /// completely or not at all.
    pub fn check(&self, seen: &Files) {
        let mut rest = seen.clone();
        for Change { before, after } in &self.doubts {
            let mut found = Files::new();
            for path in before.keys().chain(after.keys()) {
                found.extend(rest.remove_entry(path));
            }
            assert!(found == *before || found == *after, "partial change: {found:?} of {before:?} → {after:?}");
        }
        let lost: Vec<_> = self.known.iter().filter(|(path, hash)| rest.get(*path) != Some(hash)).collect();
        assert!(lost.is_empty(), "acknowledged, but missing: {lost:#?}");
        rest.retain(|path, _| !self.known.contains_key(path));
        assert!(rest.is_empty(), "unexpected files: {rest:#?}");
    }
}

impl fmt::Display for Ledger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} files, {} changes without an answer", self.known.len(), self.doubts.len())
    }
}
