//! PUT, and the parts that it shares with the last request of a chunked upload: conditions, the file's time, and its
//! checksum.
//!
//! Invariant: a condition is checked again when the file is committed.

use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use futures::{StreamExt, stream};
use http::header::EXPECT;
use http::{HeaderMap, HeaderValue};
use onggi_cluster::metadata::object::command::WriteCondition;
use onggi_cluster::metadata::outcome::{EntryChanged, Refusal};
use onggi_cluster::metadata::tree::command::WriteMode;
use onggi_cluster::metadata::tree::{EntryKind, TreePath};
use onggi_services::Error;
use onggi_services::drive::attributes::Attributes;
use onggi_services::drive::entries::Entry;
use onggi_services::drive::new_file::{FileClaims, FileTarget};
use onggi_services::drive::session::Pieces;
use sha1::{Digest, Sha1};
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};

use crate::compat::webdav::locks::ChangeKind;
use crate::compat::webdav::mounts::MountKind;
use crate::compat::webdav::{DavRequest, entries, not_allowed, precondition_failed};
use crate::error::{DriveError, Result};
use crate::request;

/// The end of the year 9999.
const SECONDS_MAX: u64 = 253_402_300_799;
/// Permits for draining unauthenticated uploads. Anybody can send such an upload, so only a few are read at once, up to
/// a size limit, and only while they are fast.
static DRAIN_PERMITS: Semaphore = Semaphore::const_new(4);
const DRAIN_BYTES_MAX: u64 = 16 << 30;
const DRAIN_BYTES_PER_SECOND_MIN: u64 = 128 << 10;
const DRAIN_PAUSE_MAX: Duration = Duration::from_secs(5);

/// Reads and discards an upload that has no password. KDE sends a whole file before it reads the response that asks for
/// a password, and gives up if the connection closes before that.
pub async fn drain_unauthenticated(headers: &HeaderMap, body: Body) {
    let is_small_enough = request::content_length(headers).is_some_and(|bytes| bytes <= DRAIN_BYTES_MAX);
    if !is_small_enough || headers.contains_key(EXPECT) {
        return;
    }
    let Ok(_permit) = DRAIN_PERMITS.try_acquire() else { return };
    let mut pieces = request::pieces(body);
    let mut deadline = Instant::now() + DRAIN_PAUSE_MAX;
    while let Ok(Some(Ok(piece))) = timeout_at(deadline, pieces.next()).await {
        let earned = Duration::from_secs_f64(piece.len() as f64 / DRAIN_BYTES_PER_SECOND_MIN as f64);
        deadline = (deadline + earned).min(Instant::now() + DRAIN_PAUSE_MAX);
    }
}

pub async fn put(request: &DavRequest<'_>, path: TreePath, body: Body) -> Result<Response> {
    if ["content-range", "oc-chunked"].iter().any(|name| request.header(name).is_some()) {
        return Err(DriveError::invalid("PUT takes a whole file"));
    }
    let existing = request.entry(&path).await?;
    request.check_preconditions(existing.as_ref())?;
    request.check_locks(&path, &[(&path, change_kind(existing.as_ref()))]).await?;
    let is_conditional = request.is_conditional();
    let must_be_new = request.header("if-none-match") == Some("*");
    let target = target(request, path, existing.as_ref(), (is_conditional, must_be_new)).await?;
    // Finder sends its files in chunked encoding.
    let expected = request.header("x-expected-entity-length").and_then(|bytes| bytes.parse().ok());
    let bytes = request::content_length(&request.head.headers).or(expected);
    let claims = FileClaims { bytes, md5: checksum(request, "MD5")?, content_hash: None };
    let pieces = match checksum(request, "SHA1")? {
        Some(sha1) => with_sha1(request::pieces(body), sha1),
        None => request::pieces(body),
    };
    upload_response(request, request.drive.put_file(&request.actor, target, claims, pieces).await, existing.is_none())
}

pub fn change_kind(existing: Option<&Entry>) -> ChangeKind {
    if existing.is_some() { ChangeKind::Modify } else { ChangeKind::Replace }
}

/// Returns where and how to write the file. `existing` is the existing entry that the conditions were checked against.
pub async fn target(
    request: &DavRequest<'_>,
    path: TreePath,
    existing: Option<&Entry>,
    (is_conditional, must_be_new): (bool, bool),
) -> Result<FileTarget> {
    let client_modified_ms = request.header("x-oc-mtime").map(modified_ms).transpose()?;
    let mode = match existing.map(|entry| &entry.record.kind) {
        Some(EntryKind::Folder(_)) => return Err(not_allowed("a folder has this name")),
        // The other modes would leave the old time if the contents are the same.
        Some(EntryKind::File(file))
            if client_modified_ms.is_some_and(|ms| Some(ms) != file.head.client_modified_ms) =>
        {
            WriteMode::Replace(if is_conditional {
                WriteCondition::MustMatch(vec![file.head.etag])
            } else {
                WriteCondition::None
            })
        }
        Some(EntryKind::File(file)) if is_conditional => WriteMode::Update { rev: file.head.rev },
        Some(EntryKind::File(_)) => WriteMode::Overwrite,
        // Only a new revision makes a hidden file visible again.
        None if request.is_in_mount(MountKind::Hidden) => WriteMode::Replace(WriteCondition::None),
        None => {
            request.check_parent(&path).await?;
            if must_be_new { WriteMode::Add } else { WriteMode::Overwrite }
        }
    };
    // Clients send `application/octet-stream` for everything, so the name is a better guide to the type.
    Ok(FileTarget {
        path,
        revises: None,
        mode,
        autorename: false,
        client_modified_ms,
        media_type: None,
        attributes: Attributes::default(),
    })
}

pub fn upload_response(
    request: &DavRequest<'_>,
    outcome: onggi_services::Result<EntryChanged>,
    is_new: bool,
) -> Result<Response> {
    use Refusal::{EntryExists, NoSuchEntry, NoSuchKey, PreconditionFailed, StaleRevision};
    let changed = match outcome {
        Err(Error::Refused(
            EntryExists { .. } | NoSuchEntry | NoSuchKey | PreconditionFailed | StaleRevision { .. },
        )) => {
            return Err(precondition_failed("the file was changed in the meantime"));
        }
        outcome => outcome?,
    };
    let mut response = entries::written_response(request, &changed.into(), is_new);
    if request.header("x-oc-mtime").is_some() {
        response.headers_mut().insert("x-oc-mtime", HeaderValue::from_static("accepted"));
    }
    Ok(response)
}

/// Parses a modification time in seconds. A time that cannot be stored becomes the nearest one that can, because
/// clients would otherwise retry the file forever.
pub fn modified_ms(seconds: &str) -> Result<u64> {
    let seconds = seconds.parse::<f64>().map_err(|_| DriveError::invalid("X-OC-Mtime must be seconds since 1970"))?;
    Ok((seconds as u64).min(SECONDS_MAX) * 1000)
}

/// Reads `OC-Checksum: KIND:HEX`, if it is of this kind.
pub fn checksum<const BYTES: usize>(request: &DavRequest<'_>, kind: &str) -> Result<Option<[u8; BYTES]>> {
    let mut claims = request.header("oc-checksum").unwrap_or("").split(' ').filter_map(|claim| claim.split_once(':'));
    let Some((_, digits)) = claims.find(|(algorithm, _)| algorithm.eq_ignore_ascii_case(kind)) else { return Ok(None) };
    let digest = hex::decode(digits).ok().and_then(|digest| digest.try_into().ok());
    digest.map(Some).ok_or_else(|| DriveError::invalid(format!("OC-Checksum has no valid {kind}")))
}

/// Passes the body through, and ends it with an error if its SHA-1 differs from `claimed`.
fn with_sha1(pieces: Pieces, claimed: [u8; 20]) -> Pieces {
    let checked = stream::try_unfold((pieces, Sha1::new()), move |(mut pieces, mut hash)| async move {
        match pieces.next().await.transpose()? {
            Some(piece) => {
                hash.update(&piece);
                Ok(Some((piece, (pieces, hash))))
            }
            None if hash.finalize()[..] == claimed => Ok(None),
            None => Err("it does not have the SHA-1 of OC-Checksum".into()),
        }
    });
    checked.boxed()
}
