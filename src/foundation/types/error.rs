//! Errors of the engine: what the caller may do about a failure, what was being done, and why it failed. An error may
//! also carry a `DiskFault`, by which recovery decides what to do. Errors are cheap to clone, because many callers get
//! the error of one failed sync.

use std::any::Any;
use std::error::Error as StdError;
use std::fmt;
use std::io;
use std::sync::Arc;

pub type Result<T, E = Error> = std::result::Result<T, E>;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ErrorKind {
    /// The requested item does not exist on this disk.
    NotFound,
    /// The disk has no space. Nothing was changed, and the call works again once space is freed.
    Full,
    /// The disk has failed. After a failed write or sync, it is unknown what is durable, so nothing is written until a
    /// restart (`disk::Poison`).
    DiskFailed,
    /// Bytes on disk are not what was written.
    Corrupt,
    /// The process or the machine has no file descriptor, memory or thread left. Nothing is wrong with the disk.
    Exhausted,
    /// The read was limited to memory, but the answer is on disk.
    WouldBlock,
    /// A bug, or an invalid use of the engine.
    Internal,
}

/// A cause of failure from which a disk can recover without an operator. It stays with an error whatever context is
/// added, while the kind may change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DiskFault {
    /// The process or the machine has no file descriptor, memory or thread left.
    Shortage,
    /// The file system has no space. A sync that fails for this reason is a failed disk instead.
    NoSpace,
    /// RocksDB's files are damaged, which `StorageEngine::replace_database` repairs.
    DamagedDatabase,
    /// A write or sync has not ended in time.
    Hang,
    /// Another process, or an engine that is not closed yet, holds the lock of the data directory.
    Locked,
}

impl DiskFault {
    /// Returns the fault of the first error of the engine or of the operating system in the chain of `error`.
    pub fn find(error: &(dyn StdError + 'static)) -> Option<Self> {
        if let Some(error) = error.downcast_ref::<Error>() {
            return error.fault;
        }
        match error.downcast_ref::<io::Error>() {
            Some(error) => match error.get_ref() {
                Some(inner) => Self::find(inner),
                None => Self::from_kind(classify_io_error(error)),
            },
            None => Self::find(error.source()?),
        }
    }

    fn from_kind(kind: ErrorKind) -> Option<Self> {
        match kind {
            ErrorKind::Exhausted => Some(Self::Shortage),
            ErrorKind::Full => Some(Self::NoSpace),
            _ => None,
        }
    }
}

#[derive(Clone)]
pub struct Error {
    pub kind: ErrorKind,
    /// The action that failed, as a verb phrase like "append to log".
    pub context: String,
    fault: Option<DiskFault>,
    source: Option<Arc<dyn StdError + Send + Sync>>,
}

impl Error {
    pub fn new(kind: ErrorKind, context: impl Into<String>) -> Self {
        Self { kind, context: context.into(), fault: DiskFault::from_kind(kind), source: None }
    }

    pub fn corrupt(context: impl Into<String>) -> Self {
        Self::new(ErrorKind::Corrupt, context)
    }

    /// Returns an error of `kind` for damage in RocksDB's files.
    pub fn damaged_database(kind: ErrorKind, cause: Self) -> Self {
        Self::new(kind, "the database is damaged").with_source(cause).with_fault(DiskFault::DamagedDatabase)
    }

    /// Sets the source. If the source is an error of the engine, its fault is inherited.
    pub fn with_source(mut self, source: impl StdError + Send + Sync + 'static) -> Self {
        if let Some(cause) = (&source as &dyn Any).downcast_ref::<Self>() {
            self.fault = cause.fault.or(self.fault);
        }
        self.source = Some(Arc::new(source));
        self
    }

    pub fn with_fault(mut self, fault: DiskFault) -> Self {
        self.fault = Some(fault);
        self
    }

    pub fn fault(&self) -> Option<DiskFault> {
        self.fault
    }

    /// Wraps an I/O error, and chooses the kind by its code. Errors other than a missing file, a full disk, wrong data
    /// or exhausted resources count as a failed disk.
    pub fn io(context: impl Into<String>, source: io::Error) -> Self {
        Self::new(classify_io_error(&source), context).with_source(source)
    }
}

fn classify_io_error(error: &io::Error) -> ErrorKind {
    match error.kind() {
        io::ErrorKind::NotFound => ErrorKind::NotFound,
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => ErrorKind::Full,
        io::ErrorKind::UnexpectedEof | io::ErrorKind::InvalidData => ErrorKind::Corrupt,
        _ if is_resource_exhaustion(error) => ErrorKind::Exhausted,
        _ => ErrorKind::DiskFailed,
    }
}

/// Returns whether the process or the machine has run out of file descriptors, memory or threads.
pub fn is_resource_exhaustion(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE | libc::ENOMEM | libc::EAGAIN))
}

/// Adds to an error what was being done.
pub trait Context<T> {
    fn context(self, verb: impl Into<String>) -> Result<T>;
}

impl<T> Context<T> for io::Result<T> {
    fn context(self, verb: impl Into<String>) -> Result<T> {
        self.map_err(|source| Error::io(verb, source))
    }
}

impl<T> Context<T> for Result<T> {
    fn context(self, verb: impl Into<String>) -> Result<T> {
        self.map_err(|source| Error::new(source.kind, verb).with_source(source))
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.context)?;
        match &self.source {
            Some(source) => write!(f, ": {source}"),
            None => Ok(()),
        }
    }
}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}({self})", self.kind)
    }
}

/// There is no `source()`, because `Display` already prints the whole chain, and a reporter would print it twice.
impl StdError for Error {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_chain_and_the_kind_survive_context() {
        let full = Err::<(), _>(io::Error::from(io::ErrorKind::StorageFull)).context("allocate extent");
        let error = full.context("append chunk").expect_err("stays an error");
        assert_eq!(error.kind, ErrorKind::Full);
        assert_eq!(error.to_string(), "append chunk: allocate extent: no storage space");
    }

    #[test]
    fn a_fault_follows_from_the_cause_and_never_from_the_message() {
        let no_descriptor = || io::Error::from_raw_os_error(libc::EMFILE);
        let refused = Error::new(ErrorKind::DiskFailed, "disk failed earlier");
        let wrapped = io::Error::other(refused.with_source(Error::io("open extent", no_descriptor())));
        assert_eq!(DiskFault::find(&wrapped), Some(DiskFault::Shortage));

        let failed_sync = Error::new(ErrorKind::DiskFailed, "sync extent").with_source(no_descriptor());
        assert_eq!(DiskFault::find(&failed_sync), None);
        let odd_path = "read /mnt/the database is damaged/another process/Too many open files";
        assert_eq!(DiskFault::find(&Error::io(odd_path, io::Error::from_raw_os_error(libc::EIO))), None);
    }
}
