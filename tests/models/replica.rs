//! The tree that a client builds by applying a listing and then all later changes in order.

use std::collections::BTreeMap;

use serde_json::Value;

/// Content hashes by path.
pub type Files = BTreeMap<String, String>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Replica {
    /// Content hash by path; `None` for a folder.
    entries: BTreeMap<String, Option<String>>,
}

impl Replica {
    /// Applies an entry as docs/files/openapi.json says: a file replaces what was at its path, a folder keeps its
    /// content, and `removed` removes a path with everything below it.
    pub fn apply(&mut self, entry: &Value) {
        let path = entry["path"].as_str().unwrap().to_owned();
        match entry["type"].as_str().unwrap() {
            "folder" => drop(self.entries.insert(path, None)),
            "file" => {
                self.remove(&path);
                self.entries.insert(path, Some(entry["content_hash"].as_str().unwrap().to_owned()));
            }
            "removed" => self.remove(&path),
            other => panic!("unknown type of entry: {other}"),
        }
    }

    fn remove(&mut self, top: &str) {
        self.entries.retain(|path, _| !is_within(path, top));
    }

    /// Returns the files in a folder. The empty path is the root.
    pub fn files_below(&self, folder: &str) -> Files {
        let files = self.entries.iter().filter_map(|(path, hash)| Some((path.clone(), hash.clone()?)));
        files.filter(|(path, _)| is_within(path, folder)).collect()
    }

    pub fn assert_is(&self, tree: &Self, what: &str) {
        let differing: Vec<_> = self
            .entries
            .iter()
            .chain(&tree.entries)
            .filter(|(path, _)| self.entries.get(*path) != tree.entries.get(*path))
            .collect();
        assert!(differing.is_empty(), "{what} do not lead to the listed tree: {differing:#?}");
    }
}

/// Whether a path is `top` or below it.
pub fn is_within(path: &str, top: &str) -> bool {
    path.strip_prefix(top).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}
