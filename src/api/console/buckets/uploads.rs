//! Uploads from the web page to a bucket: a small file in one request, a large file in pieces that become the parts of
//! a multipart upload. The protocol is the same as for uploads to the drive.
//!
//! Invariant: there is no record besides the multipart upload. All other state is in the URL of the upload session.

use std::ops::RangeInclusive;

use axum::Json;
use axum::extract::{Path, Query, Request, State};
use axum::response::{IntoResponse, Response};
use http::header::{CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, IF_NONE_MATCH, LOCATION};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, StatusCode};
use onggi_cluster::metadata::object::command::VersionSelector;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::upload::{PartRecord, PartReference};
use onggi_drive::entry_json::Done;
use onggi_drive::error::DriveError;
use onggi_drive::operations::{resume_upload, upload as of_drive};
use onggi_drive::request;
use onggi_drive::text_form::UploadRange;
use onggi_formats::percent::segment;
use onggi_s3::bucket::logging;
use onggi_s3::object::multipart::{self, PartList};
use onggi_s3::object::write;
use onggi_s3::request::Request as S3Request;
use onggi_s3::request_body::RequestBody;
use onggi_s3::router::Operation;
use onggi_services::drive::parts_upload::PARTS_MAX;
use onggi_services::{BucketName, Error, ObjectKey, ObjectTarget};
use onggi_web_middleware::error_json::ErrorJson;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::buckets::error::Result;
use crate::buckets::{BucketApi, ObjectUser, PageUser, s3_target};

const MIB: u64 = 1 << 20;
/// Size of the pieces, unless the file would have too many.
const PIECE_BYTES: u64 = 8 * MIB;
/// How many names are tried for a file that must not replace another one.
const NAMES_MAX: u32 = 100;
/// The value of `If-None-Match` with which a write does not replace an object.
const ANY_OBJECT: HeaderValue = HeaderValue::from_static("*");

#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum IfExists {
    /// The response is 409 `conflict`.
    #[default]
    Refuse,
    Replace,
    /// The key gets a number: `name (1).ext`.
    Rename,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct UploadQuery {
    /// `media` (the default) or `resumable`.
    #[serde(rename = "uploadType")]
    upload_type: Option<String>,
    key: String,
    #[serde(default)]
    #[param(inline)]
    if_exists: IfExists,
}

#[derive(Serialize, ToSchema)]
#[schema(as = UploadedObject)]
pub struct Uploaded {
    /// The key of the object, to which a number may have been added.
    key: String,
}

/// Upload an object, or begin an upload
///
/// With `uploadType=media`, the body is the object. With `resumable`, there is no body, and the pieces go to the
/// `Location` in the response.
#[utoipa::path(
    post, path = "/account/buckets/{bucket}/upload", tag = "buckets", operation_id = "upload_object",
    params(
        ("bucket" = String, Path), UploadQuery,
        (
            "X-Amz-Checksum-Sha256" = Option<String>, Header,
            description = "`media`: base64 of the SHA-256. Buckets that lock new objects require it.",
        ),
        ("X-Upload-Content-Type" = Option<String>, Header, description = "`resumable`: the media type."),
        ("X-Upload-Content-Length" = Option<u64>, Header, description = "`resumable`, required: the size of the object."),
    ),
    request_body(content(("application/octet-stream"))), security(("console" = [], "csrf" = [])),
    responses(
        (
            status = 200, description = "The key of the object.", body = Uploaded,
            headers(("Location" = String, description = "`resumable`: the address for pieces, which have `piece` bytes.")),
        ),
        (status = 409, description = "`conflict`: there is an object with this key.", body = ErrorJson),
    ),
)]
pub async fn upload(
    State(api): State<BucketApi>,
    ObjectUser(user): ObjectUser,
    Path(bucket): Path<String>,
    request: Request,
) -> Result<Response> {
    let (head, body) = request.into_parts();
    let UploadQuery { upload_type, key, if_exists } = request::query(&head.uri)?;
    let target = ObjectTarget { bucket: BucketName::parse(&bucket)?, key: ObjectKey::parse(key)? };
    match upload_type.as_deref() {
        None | Some("media") => {
            let mut headers = body_headers(&head.headers);
            headers.extend(head.headers.get(CONTENT_TYPE).map(|media_type| (CONTENT_TYPE, media_type.clone())));
            if if_exists != IfExists::Replace {
                headers.insert(IF_NONE_MATCH, ANY_OBJECT);
            }
            let mut put = admit_free_key(&api, &user, Operation::PutObject, &target, if_exists, headers).await?;
            let key = put.object()?.key.to_string();
            put.body = RequestBody::from_stream(request::pieces(body));
            write::store_object(api.services(), put).await?;
            Ok(Json(Uploaded { key }).into_response())
        }
        Some("resumable") => begin(&api, &user, &target, if_exists, &head).await,
        Some(other) => {
            let shown = other.escape_debug();
            Err(DriveError::invalid(format!("`uploadType` must be `media` or `resumable`, not `{shown}`")).into())
        }
    }
}

/// Returns the headers with which S3 verifies a body: its length and its checksums.
fn body_headers(headers: &HeaderMap) -> HeaderMap {
    let verifies = |name: &str| matches!(name, "content-length" | "content-md5") || name.starts_with("x-amz-checksum-");
    headers
        .iter()
        .filter(|(name, _)| verifies(name.as_str()))
        .map(|(name, value)| (name.clone(), value.clone()))
        .collect()
}

/// Admits a write under the key that `if_exists` chooses. An existing object is refused before the data is sent.
async fn admit_free_key(
    api: &BucketApi,
    user: &PageUser,
    operation: Operation,
    target: &ObjectTarget,
    if_exists: IfExists,
    headers: HeaderMap,
) -> Result<S3Request> {
    let names = if if_exists == IfExists::Rename { NAMES_MAX } else { 1 };
    for number in 0..names {
        let key = ObjectKey::parse(numbered(target.key.as_str(), number))?;
        let candidate = ObjectTarget { bucket: target.bucket.clone(), key };
        // Each candidate is authorized, because a policy may allow a key but not the same key with a number.
        let request = user.admit_with_headers(api, operation, s3_target(&candidate), &[], headers.clone()).await?;
        if if_exists == IfExists::Replace {
            return Ok(request);
        }
        match api.services().objects.find(&request.principal, &candidate, VersionSelector::Latest).await {
            Ok(_) => {}
            Err(Error::Refused(Refusal::NoSuchKey) | Error::DeleteMarker { .. }) => return Ok(request),
            Err(error) => return Err(error.into()),
        }
    }
    Err(DriveError::conflict("conflict", "there is an object with this key").into())
}

/// Returns `a/name (1).ext` for the number 1, and the key itself for 0.
fn numbered(key: &str, number: u32) -> String {
    if number == 0 {
        return key.to_owned();
    }
    let name = key.rfind('/').map_or(0, |slash| slash + 1);
    // A dot at the beginning of a name does not begin an extension.
    let dot = key[name..].rfind('.').filter(|dot| *dot > 0).map_or(key.len(), |dot| name + dot);
    format!("{} ({number}){}", &key[..dot], &key[dot..])
}

/// The parameters in a session's address, besides the ID of the multipart upload.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct Session {
    key: String,
    size: u64,
    /// Size of all pieces but the last one.
    piece: u64,
    /// Whether the object must not replace another one.
    new: bool,
    /// For a MinIO user: shows that their session began the upload.
    proof: Option<String>,
}

/// Begins a multipart upload, and answers with the address of its session.
async fn begin(
    api: &BucketApi,
    user: &PageUser,
    target: &ObjectTarget,
    if_exists: IfExists,
    head: &Parts,
) -> Result<Response> {
    let media_type = head.headers.get("x-upload-content-type");
    let headers = media_type.map(|media_type| (CONTENT_TYPE, media_type.clone())).into_iter().collect();
    let mut create = admit_free_key(api, user, Operation::CreateMultipartUpload, target, if_exists, headers).await?;
    let size = of_drive::announced_length(&head.headers)?.filter(|size| *size > 0).ok_or_else(|| {
        DriveError::invalid("a `resumable` upload must begin with the size of the object in X-Upload-Content-Length")
    })?;
    let upload = multipart::begin_upload(api.services(), &mut create).await?.upload;
    let ObjectTarget { bucket, key } = create.object()?;
    let origin = request::origin(&head.uri, &head.headers);
    let new = if_exists != IfExists::Replace;
    let mut query = format!("key={}&size={size}&piece={}&new={new}", segment(key.as_str()), piece_bytes(size));
    if let Some(session) = &user.key_session {
        query.push_str("&proof=");
        query.push_str(&session.upload_proof(&upload.to_string()));
    }
    let location = format!("{origin}/account/buckets/{bucket}/upload/{upload}?{query}");
    Ok((StatusCode::OK, [(LOCATION, location)], Json(Uploaded { key: key.to_string() })).into_response())
}

fn piece_bytes(size: u64) -> u64 {
    PIECE_BYTES.max(size.div_ceil(u64::from(PARTS_MAX)).next_multiple_of(MIB))
}

/// A piece of a file, as a part of its multipart upload.
struct SentPart {
    number: u16,
    bytes: u64,
    /// The offset in the file after the piece.
    end: u64,
}

impl Session {
    fn object(&self, bucket: &str) -> Result<ObjectTarget> {
        Ok(ObjectTarget { bucket: BucketName::parse(bucket)?, key: ObjectKey::parse(self.key.as_str())? })
    }

    /// Returns the part that a request sends, or `None` if the request only queries the progress.
    fn sent_part(&self, headers: &HeaderMap) -> Result<Option<SentPart>> {
        match request::text(headers, CONTENT_RANGE.as_str()).and_then(UploadRange::parse) {
            None => {
                Err(DriveError::invalid("Content-Range must be `bytes first-last/total` or `bytes */total`").into())
            }
            Some(UploadRange::Query { .. }) => Ok(None),
            Some(UploadRange::Piece { first, last, .. }) => {
                let number = self.part_number(&(first..=last)).ok_or_else(|| {
                    DriveError::invalid(format!("pieces have {} bytes each, but for the last one", self.piece))
                })?;
                Ok(Some(SentPart { number, bytes: last - first + 1, end: last + 1 }))
            }
        }
    }

    /// Returns the headers with which S3 checks the size of the completed object, and whether it may replace another.
    fn completion_headers(&self) -> HeaderMap {
        let mut headers = HeaderMap::new();
        headers.insert("x-amz-mp-object-size", self.size.into());
        if self.new {
            headers.insert(IF_NONE_MATCH, ANY_OBJECT);
        }
        headers
    }

    /// Returns the number of the part that a piece becomes.
    fn part_number(&self, piece: &RangeInclusive<u64>) -> Option<u16> {
        let first = *piece.start();
        let end = piece.end() + 1;
        let number = u16::try_from(first.checked_div(self.piece)? + 1).ok()?;
        let is_piece = first.is_multiple_of(self.piece) && end == self.size.min(first.saturating_add(self.piece));
        Some(number).filter(|number| is_piece && *number <= PARTS_MAX)
    }
}

/// Returns how many bytes there are before the first missing part.
fn received(parts: &[PartRecord]) -> u64 {
    let in_order = parts.iter().zip(1..).take_while(|(part, number)| part.number == *number);
    in_order.map(|(part, _)| part.bytes).sum()
}

/// Send the next piece of an upload, or query its progress
///
/// The protocol is that of `/files/upload/{session}`. The address is the `Location` of the first response.
#[utoipa::path(
    put, path = "/account/buckets/{bucket}/upload/{upload}", tag = "buckets", operation_id = "resume_object",
    params(
        ("bucket" = String, Path), ("upload" = String, Path), Session,
        ("Content-Range" = String, Header, description = "`bytes FIRST-LAST/TOTAL`, or `bytes */TOTAL` as a query."),
    ),
    request_body(content(("application/octet-stream"))), security(("console" = [], "csrf" = [])),
    responses(
        (status = 200, description = "The upload is complete.", body = Uploaded),
        (
            status = 308, description = "Continue after the stored bytes.",
            headers(("Range" = String, description = "`bytes=0-LAST`: the stored bytes. Missing if there are none.")),
        ),
        (status = 409, description = "`conflict`: there is an object with this key by now.", body = ErrorJson),
    ),
)]
pub async fn resume(
    State(api): State<BucketApi>,
    ObjectUser(user): ObjectUser,
    Path((bucket, upload)): Path<(String, String)>,
    Query(session): Query<Session>,
    request: Request,
) -> Result<Response> {
    let (head, body) = request.into_parts();
    let object = session.object(&bucket)?;
    let of_upload = [("uploadId", upload.as_str())];
    // A query of the progress is admitted like a part. Only an admitted caller learns that the range is not valid.
    let sent = session.sent_part(&head.headers);
    let mut query = of_upload.to_vec();
    let mut headers = body_headers(&head.headers);
    let number;
    if let Ok(Some(part)) = &sent {
        number = part.number.to_string();
        query.push(("partNumber", number.as_str()));
        headers.insert(CONTENT_LENGTH, part.bytes.into());
    }
    let mut put = user.admit_with_headers(&api, Operation::UploadPart, s3_target(&object), &query, headers).await?;
    let principal = put.principal.clone();
    let target = put.upload()?;
    if let Some(part) = sent? {
        put.body = RequestBody::from_stream(request::pieces(body));
        multipart::store_part(api.services(), put).await?;
        if part.end < session.size {
            return Ok(resume_upload::incomplete(part.end));
        }
    }
    // Completion looks up the parts on the user's behalf, so it needs ListParts. Otherwise the user could complete an
    // upload that somebody else began. S3 does not record which IAM user began an upload, so the address shows it.
    let proof = user.key_session.as_ref().zip(session.proof.as_deref());
    let is_own = proof.is_some_and(|(key_session, proof)| key_session.has_begun_upload(&upload, proof));
    if !is_own && api.services().multipart.find(&principal, &target).await?.is_some() {
        logging::unlogged(user.admit(&api, Operation::ListParts, s3_target(&object), &of_upload)).await?;
    }
    // The completion is admitted even if parts are missing, so that a query of the progress refuses a denied upload
    // before its data is sent. The access log keeps the request as a part.
    let operation = Operation::CompleteMultipartUpload;
    let headers = session.completion_headers();
    let admitted = user.admit_with_headers(&api, operation, s3_target(&object), &of_upload, headers);
    let complete = logging::unlogged(admitted).await?;
    let parts = match api.services().multipart.parts(&principal, &target, 0, usize::from(PARTS_MAX)).await {
        Ok(page) if received(&page.parts) < session.size => {
            return Ok(resume_upload::incomplete(received(&page.parts)));
        }
        Ok(page) => page.parts,
        // A completed upload no longer exists either. Completing it again returns the same response.
        Err(Error::Refused(Refusal::NoSuchUpload)) => Vec::new(),
        Err(error) => return Err(error.into()),
    };
    let reference = |part: PartRecord| PartReference { number: part.number, md5: part.md5, checksum: None };
    let parts = PartList::Given(parts.into_iter().map(reference).collect());
    multipart::complete_upload(api.services(), complete, parts).await?;
    Ok(Json(Uploaded { key: session.key }).into_response())
}

/// Cancel an upload
#[utoipa::path(
    delete, path = "/account/buckets/{bucket}/upload/{upload}", tag = "buckets", operation_id = "cancel_object",
    params(("bucket" = String, Path), ("upload" = String, Path), Session), security(("console" = [], "csrf" = [])),
    responses((status = 200, description = "The upload was cancelled.", body = Done)),
)]
pub async fn cancel(
    State(api): State<BucketApi>,
    ObjectUser(user): ObjectUser,
    Path((bucket, upload)): Path<(String, String)>,
    Query(session): Query<Session>,
) -> Result<Json<Done>> {
    let target = s3_target(&session.object(&bucket)?);
    let abort = user.admit(&api, Operation::AbortMultipartUpload, target, &[("uploadId", upload.as_str())]).await?;
    multipart::abort_upload(api.services(), &abort).await?;
    Ok(Json(Done {}))
}

#[cfg(test)]
mod tests {
    use crate::buckets::uploads::{MIB, Session, numbered, piece_bytes};

    #[test]
    fn names_get_numbers() {
        let all = [("a/b.txt", "a/b (1).txt"), ("a.b/c", "a.b/c (1)"), (".x", ".x (1)"), ("b.tar.gz", "b.tar (1).gz")];
        for (key, expected) in all {
            assert_eq!(numbered(key, 1), expected);
            assert_eq!(numbered(key, 0), key);
        }
    }

    #[test]
    fn pieces_are_parts() {
        assert_eq!([1, 80_000 * MIB, 80_001 * MIB].map(piece_bytes), [8 * MIB, 8 * MIB, 9 * MIB]);
        let session = Session { key: String::new(), size: 25, piece: 10, new: false, proof: None };
        assert_eq!([0..=9, 10..=19, 20..=24].map(|piece| session.part_number(&piece)), [Some(1), Some(2), Some(3)]);
        for wrong in [0..=8, 1..=10, 20..=29, 10..=24, 30..=34] {
            assert_eq!(session.part_number(&wrong), None, "{wrong:?}");
        }
    }
}
