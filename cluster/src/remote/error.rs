//! The errors of calls to a remote.

use crate::error::{Error, ErrorKind};

pub type RemoteResult<T> = Result<T, RemoteError>;

/// The most characters of a message.
const MESSAGE_CHARS_MAX: usize = 600;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RemoteErrorKind {
    /// The store itself says that its bucket has no such key or version. A missing bucket is `Misconfigured`.
    NotFound,
    /// The upload was completed or aborted, or has expired.
    NoSuchUpload,
    PreconditionFailed,
    /// The range begins after the end of the object.
    InvalidRange,
    /// The remote asks for fewer requests.
    Throttled,
    /// The remote has no free space, or a quota is exceeded.
    Full,
    /// The key is wrong, or lacks the permission.
    Denied,
    /// The bucket does not exist, the address redirects or is no S3 store, or the secret key cannot be unsealed.
    Misconfigured,
    /// The remote does not implement the call, as some stores have no tags.
    Unsupported,
    /// The remote refuses this request, for example for its key, its metadata or its parts. A retry fails too.
    Rejected,
    /// The request was not sent.
    Unreachable,
    /// The connection broke or stalled, the bytes were damaged, or the remote reported an error of its own.
    Unavailable,
    /// The stream of the caller's body failed, or had another length than it declared.
    BodyFailed,
    /// The remote is read-only in this cluster, so the change was not sent.
    ReadOnly,
    /// This cluster has no such remote any more.
    Removed,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct RemoteError {
    pub kind: RemoteErrorKind,
    /// For admins. It may name the address of the remote, and never has a secret.
    pub message: String,
}

impl RemoteError {
    pub fn new(kind: RemoteErrorKind, message: impl AsRef<str>) -> Self {
        Self { kind, message: message.as_ref().chars().take(MESSAGE_CHARS_MAX).collect() }
    }

    /// Returns whether a change that failed in this way may have taken effect, or still may.
    pub fn may_have_happened(&self) -> bool {
        self.kind == RemoteErrorKind::Unavailable
    }
}

/// No error becomes `NotFound`, because only the caller knows what a missing object means.
impl From<RemoteError> for Error {
    fn from(error: RemoteError) -> Self {
        let kind =
            if error.kind == RemoteErrorKind::Throttled { ErrorKind::Overloaded } else { ErrorKind::Unavailable };
        Self::from_source(kind, error)
    }
}
