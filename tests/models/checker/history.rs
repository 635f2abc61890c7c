//! A history of the operations of clients, with their requests, times and replies. Each written value is unique, so
//! that a read identifies the write that it saw. An operation that certainly did not happen (a 503) is not in the
//! history. An operation that may have happened has `Reply::Unknown`.

use std::collections::{BTreeMap, BTreeSet};

/// Identifies the content of one write, or one delete marker.
pub type Value = u64;

/// Whether the bucket keeps old versions of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keeps {
    Latest,
    Versions,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    None,
    /// `If-None-Match: *`
    Absent,
    /// `If-Match` with the ETag of this value.
    Is(Value),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// A PUT, or the completion of an upload.
    Put {
        value: Value,
        condition: Condition,
    },
    /// A DELETE. In a versioned bucket, `marker` becomes the latest version.
    Delete {
        marker: Value,
    },
    DeleteVersion {
        of: Value,
    },
    /// A GET, a HEAD, or the entry of the key in a listing.
    Read,
    ReadVersion {
        of: Value,
    },
    /// The versions of the key in a listing of versions.
    ReadVersions,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    Done,
    /// 412 Precondition Failed.
    Refused,
    /// 404 Not Found.
    Absent,
    Holds(Value),
    /// The listed versions, newest first.
    Versions(Vec<Listed>),
    /// The operation happened completely or not at all, possibly after the request ended.
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listed {
    Value(Value),
    /// A delete marker. It is `None` if the delete was never acknowledged, so that its version id is not known.
    Marker(Option<Value>),
}

/// An operation on one key. All times come from the same clock. If the reply is unknown, `replied` has no meaning.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation {
    pub client: u32,
    pub called: u64,
    pub replied: u64,
    pub action: Action,
    pub reply: Reply,
}

/// One page of a listing.
#[derive(Clone, Debug)]
pub struct Listing {
    pub client: u32,
    pub called: u64,
    pub replied: u64,
    pub prefix: String,
    /// The exclusive start of the key range that the page covers.
    pub after: Option<String>,
    /// The inclusive end of the key range that the page covers, or `None` if it reaches the end.
    pub until: Option<String>,
    pub found: BTreeMap<String, Value>,
}

#[derive(Clone, Debug)]
pub struct History {
    pub keeps: Keeps,
    pub operations: Vec<(String, Operation)>,
    pub listings: Vec<Listing>,
}

impl History {
    pub fn new(keeps: Keeps) -> Self {
        Self { keeps, operations: Vec::new(), listings: Vec::new() }
    }

    /// Returns the operations of each key, including the reads by listings. The error is a listed key that no operation
    /// wrote.
    pub fn by_key(&self) -> Result<BTreeMap<String, Vec<Operation>>, String> {
        let mut keys: BTreeMap<String, Vec<Operation>> = BTreeMap::new();
        for (key, operation) in &self.operations {
            // A read without an answer has no effect and proves nothing.
            let says_something = operation.is_answered() || !operation.action.is_read();
            let operations = keys.entry(key.clone()).or_default();
            operations.extend(says_something.then(|| operation.clone()));
        }
        let known: BTreeSet<String> = keys.keys().cloned().collect();
        for listing in &self.listings {
            if let Some(phantom) = listing.found.keys().find(|key| !known.contains(*key)) {
                return Err(phantom.clone());
            }
            for (key, operations) in keys.iter_mut().filter(|(key, _)| listing.covers(key)) {
                operations.push(listing.as_read_of(key));
            }
        }
        Ok(keys)
    }
}

impl Operation {
    pub fn is_answered(&self) -> bool {
        self.reply != Reply::Unknown
    }

    /// The latest time at which the operation can have happened.
    pub fn deadline(&self) -> u64 {
        if self.is_answered() { self.replied } else { u64::MAX }
    }
}

impl Action {
    fn is_read(&self) -> bool {
        matches!(self, Self::Read | Self::ReadVersion { .. } | Self::ReadVersions)
    }
}

impl Listing {
    fn covers(&self, key: &str) -> bool {
        key.starts_with(&self.prefix)
            && self.after.as_deref().is_none_or(|after| key > after)
            && self.until.as_deref().is_none_or(|until| key <= until)
    }

    fn as_read_of(&self, key: &str) -> Operation {
        let reply = self.found.get(key).map_or(Reply::Absent, |value| Reply::Holds(*value));
        Operation { client: self.client, called: self.called, replied: self.replied, action: Action::Read, reply }
    }
}
