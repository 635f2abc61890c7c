//! Paths as clients write them. The home folder is the root, and there are no links, so a path is resolved from its
//! text alone.
//!
//! Invariant: no name of a `Path` is empty, `.` or `..`.

use std::fmt;

use http::StatusCode;
use onggi_formats::percent::segment;

use crate::failure::{Failure, Result};

/// As `PATH_MAX` of Linux.
pub const PATH_BYTES_MAX: usize = 4096;

/// Each name has a slash before it, so the root is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Path(String);

impl Path {
    pub fn parse(bytes: &[u8]) -> Result<Self> {
        let invalid = |message: &str| Failure::new(StatusCode::BAD_REQUEST, message);
        if bytes.len() > PATH_BYTES_MAX {
            return Err(invalid("the path is too long"));
        }
        let text = std::str::from_utf8(bytes).map_err(|_| invalid("the path is not UTF-8: set that in your client"))?;
        let mut names = Vec::new();
        for name in text.split('/') {
            match name {
                "" | "." => {}
                ".." => drop(names.pop()),
                name => names.push(name),
            }
        }
        Ok(Self(names.into_iter().flat_map(|name| ["/", name]).collect()))
    }

    pub fn names(&self) -> Vec<String> {
        self.0.split('/').skip(1).map(str::to_owned).collect()
    }

    pub fn is_root(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether this is `folder` itself, or is below it.
    pub fn is_within(&self, folder: &Self) -> bool {
        self.below(folder).is_some()
    }

    /// Returns the last name, if this is directly inside `folder`.
    pub fn name_in(&self, folder: &Self) -> Option<&str> {
        let (parent, name) = self.0.rsplit_once('/')?;
        (parent == folder.0).then_some(name)
    }

    /// Updates the path after `from` was renamed to `to`, unless it would become too long.
    pub fn follow_rename(&mut self, from: &Self, to: &Self) {
        if let Some(rest) = self.below(from)
            && to.0.len() + rest.len() <= PATH_BYTES_MAX
        {
            self.0 = [to.0.as_str(), rest].concat();
        }
    }

    fn below(&self, folder: &Self) -> Option<&str> {
        self.0.strip_prefix(folder.0.as_str()).filter(|rest| rest.is_empty() || rest.starts_with('/'))
    }

    /// Returns the path as a part of a URL.
    pub fn encoded(&self) -> String {
        encode(&self.to_string())
    }
}

/// Percent-encodes everything but the slashes.
pub fn encode(text: &str) -> String {
    text.split('/').map(|name| segment(name).to_string()).collect::<Vec<_>>().join("/")
}

impl fmt::Display for Path {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.is_root() { "/" } else { &self.0 })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_never_leaves_the_root() {
        for (text, expected) in [("", "/"), (".", "/"), ("a//b/", "/a/b"), ("/a/../../b", "/b"), ("a/./...", "/a/...")]
        {
            assert_eq!(Path::parse(text.as_bytes()).unwrap().to_string(), expected);
        }
        assert_eq!(Path::parse(b"a b/%2F?+").unwrap().encoded(), "/a%20b/%252F%3F%2B");
        assert!(Path::parse(b"caf\xe9").is_err());
        assert!(Path::parse(&[b'a'; PATH_BYTES_MAX + 1]).is_err());
    }

    #[test]
    fn a_path_follows_the_rename_of_its_own_folders_only() {
        let path = |text: &str| Path::parse(text.as_bytes()).unwrap();
        for (before, after) in [("a", "x/y"), ("a/b", "x/y/b"), ("ab", "ab"), ("", "")] {
            let mut followed = path(before);
            followed.follow_rename(&path("a"), &path("x/y"));
            assert_eq!(followed, path(after));
        }
        assert_eq!([path("a").name_in(&path("")), path("a/b").name_in(&path(""))], [Some("a"), None]);
    }
}
