//! Why a read has failed: a machine is absent, which passes, or the data cannot be read, which lasts.

use std::fmt;
use std::io::{self, ErrorKind};

/// The kind of the I/O error with which a `Remote` says that its machine does not answer.
pub const NO_ANSWER: ErrorKind = ErrorKind::HostUnreachable;

/// `ENFILE` and `EMFILE`, which say nothing about the file.
const TOO_MANY_OPEN_FILES: [i32; 2] = [23, 24];

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReadError {
    /// A machine whose disks are needed does not answer, or this one has no file descriptor left. A later attempt may succeed.
    NoAnswer(String),
    /// The data is missing, damaged or of an unknown kind.
    Unreadable(String),
}

impl fmt::Display for ReadError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::NoAnswer(reason) | Self::Unreadable(reason)) = self;
        formatter.write_str(reason)
    }
}

impl std::error::Error for ReadError {}

impl From<anyhow::Error> for ReadError {
    fn from(error: anyhow::Error) -> Self {
        let reason = format!("{error:#}");
        if is_no_answer(&error) { Self::NoAnswer(reason) } else { Self::Unreadable(reason) }
    }
}

impl From<io::Error> for ReadError {
    fn from(error: io::Error) -> Self {
        anyhow::Error::from(error).into()
    }
}

impl From<ReadError> for io::Error {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::NoAnswer(reason) => Self::new(NO_ANSWER, reason),
            ReadError::Unreadable(reason) => Self::other(reason),
        }
    }
}

pub fn is_no_answer(error: &anyhow::Error) -> bool {
    let passes = |error: &io::Error| {
        error.kind() == NO_ANSWER || error.raw_os_error().is_some_and(|code| TOO_MANY_OPEN_FILES.contains(&code))
    };
    error.chain().any(|cause| {
        cause.downcast_ref::<io::Error>().is_some_and(passes)
            || matches!(cause.downcast_ref::<ReadError>(), Some(ReadError::NoAnswer(_)))
    })
}
