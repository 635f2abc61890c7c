//! Paths as clients write them. The home folder is the root, and there are no links, so a path is resolved from its
//! text alone.
//!
//! Invariant: no name of a `Path` is empty, `.` or `..`.

use std::fmt;

use http::StatusCode;
use onggi_formats::percent::segment;

use crate::failure::{Failure, Result};

/// As `PATH_MAX` of Linux.
const PATH_BYTES_MAX: usize = 4096;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Path(Vec<String>);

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
                name => names.push(name.to_owned()),
            }
        }
        Ok(Self(names))
    }

    pub fn names(&self) -> &[String] {
        &self.0
    }

    pub fn is_root(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether this is `folder` itself, or is below it.
    pub fn is_within(&self, folder: &Self) -> bool {
        self.0.starts_with(&folder.0)
    }

    /// Returns the last name, if this is directly inside `folder`.
    pub fn name_in(&self, folder: &Self) -> Option<&str> {
        let (name, parent) = self.0.split_last()?;
        (parent == folder.0).then_some(name.as_str())
    }

    /// Updates the path after `from` was renamed to `to`.
    pub fn follow_rename(&mut self, from: &Self, to: &Self) {
        if self.is_within(from) {
            self.0 = [&to.0[..], &self.0[from.0.len()..]].concat();
        }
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
        write!(f, "/{}", self.0.join("/"))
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
}
