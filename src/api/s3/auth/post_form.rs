//! Browser forms: reads the fields of a `multipart/form-data` upload, followed by its file as a stream (Amazon S3 API
//! Reference, "POST Object"). Data after the file is ignored, as in AWS.
//!
//! This module limits the fields before the file. `post_policy` decides whether the upload is permitted.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt};
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderName, HeaderValue};
use multer::{Field, Multipart};
use onggi_formats::percent::segment;

use crate::error::{ErrorCode, Result, S3Error};
use crate::headers::is_unset;

/// Fields that become headers of the object under the same name, in addition to all `x-amz-*`.
const HEADER_FIELDS: &[&str] =
    &["cache-control", "content-disposition", "content-encoding", "content-language", "content-type", "expires"];

/// Fields for authentication.
const AUTH_FIELDS: &[&str] = &[
    "policy",
    "signature",
    "awsaccesskeyid",
    "x-amz-algorithm",
    "x-amz-credential",
    "x-amz-date",
    "x-amz-signature",
    "x-amz-security-token",
];

/// Fields that contain a URL.
const REDIRECT_FIELDS: &[&str] = &["success_action_redirect", "redirect"];

/// Placeholder for the name of the file.
const FILE_NAME: &str = "${filename}";

/// Time limit for the fields before the file. Until they have arrived, the client is not authenticated, yet its request
/// occupies one of a limited number of slots.
const BEFORE_FILE_MAX: Duration = Duration::from_secs(20);

#[derive(Debug)]
pub struct PostForm {
    /// In the order of the form, with names in lower case.
    fields: Vec<(String, String)>,
}

/// The file of a form, which is read from the request on demand.
pub struct FormFile {
    field: Field<'static>,
}

impl FormFile {
    pub async fn chunk(&mut self) -> Result<Option<Bytes>> {
        self.field.chunk().await.map_err(|_| ErrorCode::IncompleteBody.into())
    }
}

/// Reads the fields up to the file. The returned `FormFile` continues from there.
pub async fn read<S, E>(headers: &HeaderMap, body: S) -> Result<(PostForm, FormFile)>
where
    S: Stream<Item = std::result::Result<Bytes, E>> + Send + Unpin + 'static,
    E: Into<Box<dyn std::error::Error + Send + Sync>> + 'static,
{
    let read = tokio::time::timeout(BEFORE_FILE_MAX, read_fields(headers, body)).await;
    read.unwrap_or_else(|_| Err(ErrorCode::RequestTimeout.into()))
}

async fn read_fields<S, E>(headers: &HeaderMap, body: S) -> Result<(PostForm, FormFile)>
where
    S: Stream<Item = std::result::Result<Bytes, E>> + Send + Unpin + 'static,
    E: Into<Box<dyn std::error::Error + Send + Sync>> + 'static,
{
    let content_type = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or("");
    let boundary = multer::parse_boundary(content_type).map_err(|_| malformed())?;
    let budget = Budget::before_the_file();
    let mut multipart = Multipart::new(BoundedStream::new(body, budget.clone()), boundary);
    let mut fields: Vec<(String, String)> = Vec::new();
    loop {
        let field = multipart.next_field().await.map_err(|_| read_error(&budget))?;
        let Some(mut field) = field else {
            let message = "POST requires exactly one file upload per request.";
            return Err(S3Error::invalid_argument(message, "file", "0"));
        };
        let name = field.name().ok_or_else(malformed)?.to_ascii_lowercase();
        if name == "file" {
            budget.lift();
            let mut form = PostForm { fields };
            form.replace_file_name(field.file_name().unwrap_or(""))?;
            return Ok((form, FormFile { field }));
        }
        let mut value = Vec::new();
        while let Some(chunk) = field.chunk().await.map_err(|_| read_error(&budget))? {
            value.extend_from_slice(&chunk);
        }
        let value = String::from_utf8(value).map_err(|_| malformed())?;
        // It would be ambiguous which of the two values the policy covers.
        if fields.iter().any(|(existing, _)| *existing == name) {
            return Err(S3Error::invalid_argument("The form contains a field more than once.", &name, &value));
        }
        fields.push((name, value));
    }
}

impl PostForm {
    #[cfg(test)]
    pub(crate) fn from_fields(fields: &[(&str, &str)]) -> Self {
        Self { fields: fields.iter().map(|(name, value)| (name.to_ascii_lowercase(), (*value).to_owned())).collect() }
    }

    /// Returns the value of a field. `name` must be in lower case.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.fields.iter().find(|(existing, _)| existing == name).map(|(_, value)| value.as_str())
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.fields.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// Returns the form without the fields whose names match.
    pub fn without(&self, is_left_out: impl Fn(&str) -> bool) -> Self {
        Self { fields: self.fields.iter().filter(|(name, _)| !is_left_out(name)).cloned().collect() }
    }

    /// Returns whether the form contains any authentication field. If it does, authentication must succeed.
    pub fn claims_identity(&self) -> bool {
        self.iter().any(|(name, _)| AUTH_FIELDS.contains(&name))
    }

    pub fn key(&self) -> Result<&str> {
        match self.get("key").filter(|key| !key.is_empty()) {
            Some(key) => {
                crate::router::target::check_key(key)?;
                Ok(key)
            }
            None => {
                let message = "Bucket POST must contain a field named 'key'.  If it is specified, please check the order of the fields.";
                Err(S3Error::invalid_argument(message, "key", ""))
            }
        }
    }

    /// Converts the fields that correspond to headers of PutObject.
    pub fn to_headers(&self) -> Result<HeaderMap> {
        let mut headers = HeaderMap::new();
        for (name, value) in self.iter() {
            let header = match name {
                "acl" => "x-amz-acl",
                _ if AUTH_FIELDS.contains(&name) => continue,
                _ if name.starts_with("x-amz-") || name.starts_with("x-minio-") || HEADER_FIELDS.contains(&name) => {
                    name
                }
                _ => continue,
            };
            let (Ok(header), Ok(header_value)) =
                (HeaderName::try_from(header), HeaderValue::from_bytes(value.as_bytes()))
            else {
                return Err(S3Error::invalid_argument("The field is not a valid header.", name, value));
            };
            if !is_unset(header.as_str(), value.as_bytes()) {
                headers.insert(header, header_value);
            }
        }
        Ok(headers)
    }

    /// Replaces `${filename}` in every field. This happens before the policy is checked, so that the stored values are
    /// those that were checked.
    fn replace_file_name(&mut self, file_name: &str) -> Result<()> {
        // Some browsers send the full path.
        let file_name = file_name.rsplit(['/', '\\']).next().unwrap_or("");
        let encoded = segment(file_name).to_string();
        let occurrences: usize = self.fields.iter().map(|(_, value)| value.matches(FILE_NAME).count()).sum();
        if occurrences * encoded.len() > BEFORE_FILE_BYTES_MAX {
            return Err(ErrorCode::MaxPostPreDataLengthExceededError.into());
        }
        for (name, value) in self.fields.iter_mut().filter(|(_, value)| value.contains(FILE_NAME)) {
            // In a URL, the name is percent-encoded, so that it cannot add parameters.
            let file_name = if REDIRECT_FIELDS.contains(&name.as_str()) { &encoded } else { file_name };
            *value = value.replace(FILE_NAME, file_name);
        }
        Ok(())
    }
}

fn read_error(budget: &Budget) -> S3Error {
    if budget.is_spent() { ErrorCode::MaxPostPreDataLengthExceededError.into() } else { malformed() }
}

fn malformed() -> S3Error {
    ErrorCode::MalformedPOSTRequest.into()
}

// A stream that limits the memory of multer, which buffers all available data and searches part headers of any length.

/// The most bytes before the file. Amazon S3 allows 20 KB of fields ("MaxPostPreDataLengthExceededError"). This limit
/// is twice as high, because it includes the part headers.
pub(crate) const BEFORE_FILE_BYTES_MAX: usize = 40 * 1024;

/// The size of the pieces that the parser gets before the file. It is small, so that little of the file is counted as
/// fields.
const PIECE_BYTES_MAX: usize = 4 * 1024;

/// The number of bytes that may still arrive before the file.
#[derive(Clone)]
pub(crate) struct Budget(Arc<BudgetState>);

struct BudgetState {
    left_bytes: AtomicUsize,
    lifted: AtomicBool,
}

impl Budget {
    pub(crate) fn before_the_file() -> Self {
        let left_bytes = AtomicUsize::new(BEFORE_FILE_BYTES_MAX + PIECE_BYTES_MAX);
        Self(Arc::new(BudgetState { left_bytes, lifted: AtomicBool::new(false) }))
    }

    /// Removes the limit when the file begins.
    pub(crate) fn lift(&self) {
        self.0.lifted.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_spent(&self) -> bool {
        self.0.left_bytes.load(Ordering::Relaxed) == 0
    }

    /// Subtracts `bytes` from the budget, and returns false if the limit is exceeded. Only the stream calls this, so
    /// there is no race between load and store.
    fn spend(&self, bytes: usize) -> bool {
        if self.0.lifted.load(Ordering::Relaxed) {
            return true;
        }
        let left = self.0.left_bytes.load(Ordering::Relaxed).saturating_sub(bytes);
        self.0.left_bytes.store(left, Ordering::Relaxed);
        left > 0
    }
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum BoundedError {
    #[error("the fields before the file are too large")]
    TooLarge,
    #[error("cannot read the request body")]
    Body(#[source] Box<dyn std::error::Error + Send + Sync>),
}

pub(crate) struct BoundedStream<S> {
    inner: S,
    budget: Budget,
    pending: Bytes,
    should_yield: bool,
}

impl<S> BoundedStream<S> {
    pub(crate) fn new(inner: S, budget: Budget) -> Self {
        Self { inner, budget, pending: Bytes::new(), should_yield: false }
    }
}

impl<S, E> Stream for BoundedStream<S>
where
    S: Stream<Item = Result<Bytes, E>> + Unpin,
    E: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    type Item = Result<Bytes, BoundedError>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        // After each piece, multer must process its buffer before it gets more.
        if std::mem::take(&mut self.should_yield) {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        if self.pending.is_empty() {
            self.pending = match std::task::ready!(self.inner.poll_next_unpin(context)) {
                None => return Poll::Ready(None),
                Some(Ok(bytes)) => bytes,
                Some(Err(error)) => return Poll::Ready(Some(Err(BoundedError::Body(error.into())))),
            };
        }
        let in_file = self.budget.0.lifted.load(Ordering::Relaxed);
        let take = if in_file { self.pending.len() } else { self.pending.len().min(PIECE_BYTES_MAX) };
        let piece = self.pending.split_to(take);
        self.should_yield = true;
        if !self.budget.spend(piece.len()) {
            return Poll::Ready(Some(Err(BoundedError::TooLarge)));
        }
        Poll::Ready(Some(Ok(piece)))
    }
}

#[cfg(test)]
mod tests;
