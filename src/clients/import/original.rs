//! Reads one version of an object in the source: its headers, tags, lock and bytes.

use std::io::{self, Read};
use std::ops::Range;
use std::sync::{Arc, OnceLock};
use std::time::SystemTime;

use anyhow::{Context, Result, anyhow};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures::stream;
use http::{HeaderMap, HeaderName, HeaderValue, Method};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use onggi_cli_support::https::{AnyBody, BoxError, whole};
use onggi_cli_support::store::{Call, Store, has_code, status_of, unless_missing};
use onggi_formats::http::timestamp::{parse_iso_8601, unix_seconds};
use onggi_formats::http::xml_reader::Element;
use onggi_metadata::object::Pairs;
use onggi_minio_data::{ChecksumAlgorithm, Encryption, Object, Stream};
use percent_encoding::percent_decode_str;
use sha2::{Digest, Sha256};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use tokio::task::spawn_blocking;

use crate::listing::{Entry, NULL};
use crate::report::Report;
use crate::source::Source;
use crate::{Bucket, parse_xml};

const FRAME_BYTES: u64 = 1 << 20;

/// The MD5 of the bytes does not match the source's ETag. Not every store derives the ETag from the bytes.
#[derive(Debug, thiserror::Error)]
#[error("the bytes do not have the ETag of the source")]
pub struct EtagUnverified;

#[derive(Debug, thiserror::Error)]
#[error("it was deleted or replaced while it was copied: run the command again")]
pub struct Gone;

#[derive(Clone, Copy)]
pub struct SourceVersion<'a> {
    pub from: Source<'a>,
    pub bucket: Bucket<'a>,
    pub entry: &'a Entry,
}

pub enum Span {
    Whole,
    /// Part numbers start at 1.
    Part(u32),
    Range(Range<u64>),
}

pub struct Opened {
    pub bytes: u64,
    pub body: AnyBody,
    /// Why a directory could not be read. The reader of the body only sees that it ends early.
    pub failure: Arc<OnceLock<String>>,
}

pub struct Lock {
    /// The end and the mode of the retention, unless it has expired.
    pub retention: Option<(u64, String)>,
    pub is_held: bool,
}

impl SourceVersion<'_> {
    /// Returns a request for this version in a store.
    pub fn call(&self, method: Method) -> Call {
        let call = Call::object(method, self.bucket.source, &self.entry.key);
        if self.bucket.has_versions { call.query("versionId", &self.entry.id) } else { call }
    }

    /// Returns a read request. For a null version it has `If-Match`, because the version may be replaced at any time.
    fn read(&self, method: Method) -> Call {
        let call = self.call(method);
        let etag = self.entry.etag.as_deref().unwrap_or("");
        if self.entry.id == NULL { call.header("if-match", format!("\"{etag}\"")) } else { call }
    }

    /// Fails unless the source is a directory.
    fn object(&self) -> Result<&Object> {
        self.entry.stored.as_deref().context("it is in no directory")?.object()
    }

    fn stored_header(&self, name: &str) -> Result<Option<&str>> {
        Ok(self.object()?.headers.get(name).map(|value| str::from_utf8(value)).transpose()?)
    }

    /// Returns the byte ranges of the parts, or `None` if the source does not report them.
    pub fn parts(&self) -> Option<Vec<Range<u64>>> {
        Some(self.object().ok()?.parts().collect())
    }

    /// Fails if the version lies on a tier of MinIO, and is damaged there. Reading it twice would not show that.
    pub async fn verify_on_tier(&self) -> Result<()> {
        let Some(verification) = self.object().ok().and_then(Object::verification) else { return Ok(()) };
        spawn_blocking(move || verification.run()).await??;
        Ok(())
    }

    pub async fn head(&self) -> Result<HeaderMap> {
        let Source::Store(store) = self.from else { return object_headers(self.object()?) };
        match store.headers(self.read(Method::HEAD).header("x-amz-checksum-mode", "ENABLED")).await {
            Err(error) if matches!(status_of(&error), Some(404 | 412)) => Err(Gone.into()),
            head => head.context("cannot read it (does it need a key of the client?)"),
        }
    }

    /// Returns the sorted tags, or `None` if the source does not report them.
    pub async fn tags(&self, report: &Report) -> Result<Option<Pairs>> {
        let Source::Store(store) = self.from else {
            return Ok(Some(tags_in_header(self.stored_header("x-amz-tagging")?.unwrap_or(""))));
        };
        match unless_missing(store.bytes(self.call(Method::GET).query("tagging", "")).await)? {
            // Ceph 16 cannot read tags that were set at the start of a multipart upload.
            Some(document) if document.is_empty() => {
                let subject = format!("{}/{}", self.bucket.source, self.entry.key);
                report.note(&subject, "the source cannot read its tags, which are left out");
                Ok(None)
            }
            Some(document) => Ok(Some(tags_in(&parse_xml(&document).context("the source sends its tags in no XML")?))),
            None => Ok(None),
        }
    }

    pub async fn lock(&self) -> Result<Lock> {
        match self.from {
            Source::Store(store) => Lock::fetch(store, self.call(Method::GET)).await,
            Source::Directory(_) => Lock::new(
                self.stored_header("x-amz-object-lock-retain-until-date")?,
                self.stored_header("x-amz-object-lock-mode")?,
                self.stored_header("x-amz-object-lock-legal-hold")?,
            ),
        }
    }

    pub async fn open(&self, span: &Span) -> Result<Opened> {
        let Source::Store(store) = self.from else {
            let range = match span {
                Span::Whole => 0..self.entry.bytes,
                Span::Part(number) => self.object()?.parts().nth(*number as usize - 1).ok_or(EtagUnverified)?,
                Span::Range(range) => range.clone(),
            };
            let bytes = range.end - range.start;
            let failure = Arc::new(OnceLock::new());
            let body = if bytes == 0 {
                whole(Bytes::new())
            } else {
                body_from_stream(self.object()?.read(range), failure.clone())
            };
            return Ok(Opened { bytes, body, failure });
        };
        let read = self.read(Method::GET);
        let read = match span {
            Span::Whole => read,
            Span::Part(number) => read.query("partNumber", &number.to_string()),
            Span::Range(range) => read.header("range", format!("bytes={}-{}", range.start, range.end - 1)),
        };
        let (head, body) = store.send(read, None).await?.into_parts();
        let bytes: u64 = text(&head.headers, "content-length").context("the source sends no length")?.parse()?;
        // A store that ignores the number of a part sends everything.
        let is_part_response = head.headers.contains_key("content-range")
            || self.entry.etag.as_ref().is_some_and(|etag| etag.ends_with("-1"));
        if matches!(span, Span::Part(_)) && !is_part_response {
            return Err(EtagUnverified.into());
        }
        Ok(Opened { bytes, body: body.map_err(BoxError::from).boxed_unsync(), failure: Arc::default() })
    }

    /// Returns the SHA-256 of the version's bytes.
    pub async fn digest(&self) -> Result<[u8; 32]> {
        if let Source::Store(store) = self.from {
            return digest(store, self.read(Method::GET)).await;
        }
        let mut body = self.open(&Span::Whole).await?.body;
        let mut digest = Sha256::new();
        while let Some(frame) = body.frame().await {
            digest.update(frame.map_err(|error| anyhow!("{error}"))?.into_data().unwrap_or_default());
        }
        Ok(digest.finalize().into())
    }
}

impl Lock {
    fn new(until: Option<&str>, mode: Option<&str>, hold: Option<&str>) -> Result<Self> {
        if let Some(until) = until.filter(|until| !until.is_empty()) {
            OffsetDateTime::parse(until.trim(), &Rfc3339).context("the end of its retention is no date")?;
        }
        let until_s = until.and_then(parse_iso_8601).filter(|until_s| *until_s > unix_seconds(SystemTime::now()));
        let is_held = hold.is_some_and(|hold| hold.eq_ignore_ascii_case("ON"));
        Ok(Self { retention: until_s.zip(mode.map(str::to_ascii_uppercase)), is_held })
    }

    /// Reads the retention and the legal hold with requests of their own, because the object's headers omit what the
    /// key may not see.
    pub async fn fetch(store: &Store, version: Call) -> Result<Self> {
        let read = async |part| match store.document(version.clone().query(part, "")).await {
            Err(error) if has_code(&error, "NoSuchObjectLockConfiguration") => Ok(None),
            answer => unless_missing(answer),
        };
        let retention = read("retention").await?.unwrap_or_default();
        let hold = read("legal-hold").await?.unwrap_or_default();
        Self::new(retention.text("RetainUntilDate"), retention.text("Mode"), hold.text("Status"))
    }
}

/// Returns the headers with which MinIO would answer a HEAD request.
fn object_headers(object: &Object) -> Result<HeaderMap> {
    let mut headers = HeaderMap::new();
    for (name, value) in object.headers.iter().filter(|(name, _)| !name.starts_with("x-amz-server-side-encryption")) {
        let invalid = || format!("its header {name} is not valid");
        let value = HeaderValue::from_bytes(value).with_context(invalid)?;
        headers.try_insert(HeaderName::from_bytes(name.as_bytes()).with_context(invalid)?, value)?;
    }
    if let Some(checksum) = &object.checksum {
        let name = match checksum.algorithm {
            ChecksumAlgorithm::Crc32 => "x-amz-checksum-crc32",
            ChecksumAlgorithm::Crc32c => "x-amz-checksum-crc32c",
            ChecksumAlgorithm::Crc64Nvme => "x-amz-checksum-crc64nvme",
            ChecksumAlgorithm::Sha1 => "x-amz-checksum-sha1",
            ChecksumAlgorithm::Sha256 => "x-amz-checksum-sha256",
        };
        let suffix = if checksum.is_composite { format!("-{}", object.parts().len()) } else { String::new() };
        headers.try_insert(name, HeaderValue::from_str(&(STANDARD.encode(&checksum.value) + &suffix))?)?;
    }
    match &object.encryption {
        Some(Encryption::S3) => {
            headers.try_insert("x-amz-server-side-encryption", HeaderValue::from_static("AES256"))?;
        }
        Some(Encryption::Kms(name)) => {
            headers.try_insert("x-amz-server-side-encryption", HeaderValue::from_static("aws:kms"))?;
            headers.try_insert("x-amz-server-side-encryption-aws-kms-key-id", HeaderValue::from_str(name)?)?;
        }
        None => {}
    }
    Ok(headers)
}

fn body_from_stream(stream: Stream, failure: Arc<OnceLock<String>>) -> AnyBody {
    let frames = stream::try_unfold(stream, move |stream| next_frame(stream, failure.clone()));
    StreamBody::new(frames).map_err(BoxError::from).boxed_unsync()
}

async fn next_frame(mut stream: Stream, failure: Arc<OnceLock<String>>) -> io::Result<Option<(Frame<Bytes>, Stream)>> {
    let read = move || {
        let mut bytes = Vec::new();
        match stream.by_ref().take(FRAME_BYTES).read_to_end(&mut bytes) {
            Ok(0) => Ok(None),
            Ok(_) => Ok(Some((Frame::data(Bytes::from(bytes)), stream))),
            Err(error) => {
                let _ = failure.set(error.to_string());
                Err(error)
            }
        }
    };
    spawn_blocking(read).await.map_err(io::Error::other)?
}

pub fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

/// Returns the sorted tags of a `Tagging` document.
pub fn tags_in(document: &Element) -> Pairs {
    let tags = document.children("TagSet").flat_map(|set| set.children("Tag"));
    let mut tags: Pairs = tags
        .map(|tag| {
            ["Key", "Value"].map(|name| tag.child(name).map(|part| part.text.clone()).unwrap_or_default()).into()
        })
        .collect();
    tags.sort();
    tags
}

/// Returns the sorted tags of an `x-amz-tagging` header.
pub fn tags_in_header(header: &str) -> Pairs {
    let decode = |text: &str| percent_decode_str(&text.replace('+', " ")).decode_utf8_lossy().into_owned();
    let pairs =
        header.split('&').filter(|pair| !pair.is_empty()).map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    let mut tags: Pairs = pairs.map(|(name, value)| (decode(name), decode(value))).collect();
    tags.sort();
    tags
}

/// Returns the SHA-256 of the response body to the request `read`.
pub async fn digest(store: &Store, read: Call) -> Result<[u8; 32]> {
    let mut body = store.send(read, None).await?.into_body();
    let mut digest = Sha256::new();
    while let Some(frame) = store.with_timeout(body.frame()).await? {
        digest.update(frame.map_err(|error| store.broken(&error))?.into_data().unwrap_or_default());
    }
    Ok(digest.finalize().into())
}

#[cfg(test)]
mod tests {
    use super::Lock;

    #[test]
    fn a_retention_that_cannot_be_read_is_not_taken_for_none() {
        assert!(Lock::new(Some("next year"), Some("COMPLIANCE"), None).is_err());
        for cleared in ["", "0001-01-01T00:00:00Z"] {
            assert_eq!(Lock::new(Some(cleared), Some(""), None).unwrap().retention, None);
        }
    }
}
