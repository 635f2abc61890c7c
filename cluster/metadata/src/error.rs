//! The error type of the cluster crates. Its kind tells the caller what to do, and its source is the cause. The storage
//! engine's error kinds are mapped to the kinds that services may see.

use std::error::Error as StdError;
use std::fmt;

use onggi_types::error as engine;

pub type Result<T, E = Error> = std::result::Result<T, E>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ErrorKind {
    /// The requested item does not exist.
    NotFound,
    /// The request conflicts with the current state: change the request.
    Conflict,
    /// Another node leads the group. The operation was not executed.
    NotLeader,
    /// The operation was not executed: try again.
    Unavailable,
    /// The operation was not executed: slow down, then try again.
    Overloaded,
    /// The operation may have been executed: retry only with the same request ID.
    OutcomeUnknown,
    /// The disk is full. The operation was not executed.
    Full,
    /// No intact copy is left. An operator must investigate.
    Corrupt,
    /// A bug in Onggi or a failed disk. An operator must investigate.
    Internal,
}

impl ErrorKind {
    /// Returns whether a read that fails in this way has found its bytes missing or damaged, so that a retry cannot help.
    pub fn is_loss(self) -> bool {
        matches!(self, Self::NotFound | Self::Corrupt)
    }
}

#[derive(Debug)]
pub struct Error {
    kind: ErrorKind,
    context: String,
    source: Option<Box<dyn StdError + Send + Sync>>,
}

impl Error {
    pub fn new(kind: ErrorKind, context: impl Into<String>) -> Self {
        Self { kind, context: context.into(), source: None }
    }

    pub fn caused_by(
        kind: ErrorKind,
        context: impl Into<String>,
        source: impl Into<Box<dyn StdError + Send + Sync>>,
    ) -> Self {
        Self { kind, context: context.into(), source: Some(source.into()) }
    }

    /// Creates an error whose text is that of its source.
    pub fn from_source(kind: ErrorKind, source: impl Into<Box<dyn StdError + Send + Sync>>) -> Self {
        Self::caused_by(kind, String::new(), source)
    }

    pub fn kind(&self) -> ErrorKind {
        self.kind
    }
}

impl From<engine::Error> for Error {
    fn from(source: engine::Error) -> Self {
        let kind = match source.kind {
            engine::ErrorKind::NotFound => ErrorKind::NotFound,
            engine::ErrorKind::Full => ErrorKind::Full,
            engine::ErrorKind::Exhausted => ErrorKind::Overloaded,
            engine::ErrorKind::Corrupt => ErrorKind::Corrupt,
            // Never reaches a caller: the cluster's `InMemoryView` reads again where it may block.
            engine::ErrorKind::WouldBlock => ErrorKind::Internal,
            engine::ErrorKind::DiskFailed | engine::ErrorKind::Internal => ErrorKind::Internal,
        };
        Self { kind, context: "storage engine".to_owned(), source: Some(Box::new(source)) }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.context)?;
        match &self.source {
            Some(source) if self.context.is_empty() => write!(f, "{source}"),
            Some(source) => write!(f, ": {source}"),
            None => Ok(()),
        }
    }
}

impl StdError for Error {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        self.source.as_deref().map(|source| source as _)
    }
}
