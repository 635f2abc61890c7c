//! Uploads from the web page to a bucket: a small file in one request, a large file in pieces that become the parts of
//! a multipart upload. The protocol is the same as for uploads to the drive.
//!
//! Invariant: there is no record besides the multipart upload. All other state is in the URL of the upload session.

use std::ops::RangeInclusive;

use axum::Json;
use axum::extract::{Path, Query, Request, State};
use axum::response::{IntoResponse, Response};
use futures::StreamExt as _;
use http::header::{CONTENT_RANGE, LOCATION};
use http::request::Parts;
use http::{HeaderMap, StatusCode};
use onggi_cluster::metadata::object::ObjectHeaders;
use onggi_cluster::metadata::object::command::{VersionSelector, WriteCondition};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::upload::{PartRecord, PartReference};
use onggi_drive::entry_json::Done;
use onggi_drive::error::DriveError;
use onggi_drive::operations::{resume_upload, upload as of_drive};
use onggi_drive::request;
use onggi_drive::text_form::UploadRange;
use onggi_formats::percent::segment;
use onggi_s3::authorize;
use onggi_s3::bucket::logging;
use onggi_s3::checksum::request::{BodyChecksum, content_md5};
use onggi_s3::object::new_object::NewObject;
use onggi_s3::request::upload_id;
use onggi_s3::request_body::checksum_claim;
use onggi_s3::router::{Operation, Target};
use onggi_services::access::authorization::{Admission, RestrictedCaller};
use onggi_services::drive::parts_upload::PARTS_MAX;
use onggi_services::objects::PutOptions;
use onggi_services::objects::multipart::{CompleteOptions, CreateOptions, UploadTarget};
use onggi_services::{Body, BodyClaims, BodyPiece, BucketName, Error, ObjectKey, ObjectTarget, Principal, Services};
use onggi_web_middleware::error_json::ErrorJson;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::buckets::BucketApi;
use crate::buckets::PageUser;
use crate::buckets::error::Result;

const MIB: u64 = 1 << 20;
/// Size of the pieces, unless the file would have too many.
const PIECE_BYTES: u64 = 8 * MIB;
/// How many names are tried for a file that must not replace another one.
const NAMES_MAX: u32 = 100;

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
    user: PageUser,
    Path(bucket): Path<String>,
    request: Request,
) -> Result<Response> {
    let (head, body) = request.into_parts();
    let UploadQuery { upload_type, key, if_exists } = request::query(&head.uri)?;
    let target = ObjectTarget { bucket: BucketName::parse(&bucket)?, key: ObjectKey::parse(key)? };
    let (Admission { principal, restricted, .. }, target, condition) =
        free_target(&api, &user, target, if_exists).await?;
    let actor = (&principal, restricted.as_ref());
    let unsaid = HeaderMap::new();
    let key = target.key.to_string();
    match upload_type.as_deref() {
        None | Some("media") => {
            let headers = object_headers_for(request::content_type(&head.headers));
            let mut options = PutOptions { headers, condition, ..PutOptions::default() };
            options.acl = NewObject::for_put(&options).admit(api.services(), actor, &target.bucket, &unsaid).await?;
            let body = upload_body(&head.headers, body, request::content_length(&head.headers))?;
            api.services().objects.put(&principal, target, options, body).await?;
            Ok(Json(Uploaded { key }).into_response())
        }
        Some("resumable") => {
            let mut options = CreateOptions {
                headers: object_headers_for(request::text(&head.headers, "x-upload-content-type")),
                initiator: restricted
                    .as_ref()
                    .filter(|restricted| !restricted.is_owner())
                    .and_then(RestrictedCaller::user),
                ..CreateOptions::default()
            };
            options.acl = NewObject::for_upload(&options).admit(api.services(), actor, &target.bucket, &unsaid).await?;
            let location = begin(api.services(), &principal, (target, condition), options, &head).await?;
            Ok((StatusCode::OK, [(LOCATION, location)], Json(Uploaded { key })).into_response())
        }
        Some(other) => {
            let shown = other.escape_debug();
            Err(DriveError::invalid(format!("`uploadType` must be `media` or `resumable`, not `{shown}`")).into())
        }
    }
}

fn s3_target(object: &ObjectTarget) -> Target {
    Target::Object { bucket: object.bucket.clone(), key: object.key.to_string() }
}

fn object_headers_for(media_type: Option<&str>) -> ObjectHeaders {
    ObjectHeaders { content_type: media_type.map(str::to_owned), ..ObjectHeaders::default() }
}

fn upload_body(headers: &HeaderMap, body: axum::body::Body, bytes: Option<u64>) -> Result<Body> {
    let claims = BodyClaims { md5: content_md5(headers)?, checksum: checksum_claim(BodyChecksum::parse(headers)?) };
    Ok(Body { pieces: request::pieces(body).map(|piece| piece.map(BodyPiece::Data)).boxed(), bytes, claims })
}

/// Returns the key under which to store the object, and the condition for the write. An existing object is refused
/// before the data is sent.
async fn free_target(
    api: &BucketApi,
    user: &PageUser,
    target: ObjectTarget,
    if_exists: IfExists,
) -> Result<(Admission, ObjectTarget, WriteCondition)> {
    let names = if if_exists == IfExists::Rename { NAMES_MAX } else { 1 };
    for number in 0..names {
        let key = ObjectKey::parse(numbered(target.key.as_str(), number))?;
        let candidate = ObjectTarget { bucket: target.bucket.clone(), key };
        // Each candidate is authorized, because a policy may allow a key but not the same key with a number.
        let admission = user.admit(api, Operation::PutObject, s3_target(&candidate), &[]).await?;
        if if_exists == IfExists::Replace {
            return Ok((admission, candidate, WriteCondition::None));
        }
        match api.services().objects.find(&admission.principal, &candidate, VersionSelector::Latest).await {
            Ok(_) => {}
            Err(Error::Refused(Refusal::NoSuchKey) | Error::DeleteMarker { .. }) => {
                return Ok((admission, candidate, WriteCondition::MustNotExist));
            }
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
}

async fn begin(
    services: &Services,
    principal: &Principal,
    (target, condition): (ObjectTarget, WriteCondition),
    options: CreateOptions,
    head: &Parts,
) -> Result<String> {
    let size = of_drive::announced_length(&head.headers)?.filter(|size| *size > 0).ok_or_else(|| {
        DriveError::invalid("a `resumable` upload must begin with the size of the object in X-Upload-Content-Length")
    })?;
    let ObjectTarget { bucket, key } = target.clone();
    let upload = services.multipart.create(principal, target, options).await?.upload;
    let origin = request::origin(&head.uri, &head.headers);
    let key = segment(key.as_str());
    let piece = piece_bytes(size);
    let new = condition != WriteCondition::None;
    Ok(format!("{origin}/account/buckets/{bucket}/upload/{upload}?key={key}&size={size}&piece={piece}&new={new}"))
}

fn piece_bytes(size: u64) -> u64 {
    PIECE_BYTES.max(size.div_ceil(u64::from(PARTS_MAX)).next_multiple_of(MIB))
}

impl Session {
    fn target(&self, bucket: &str, upload: &str) -> Result<UploadTarget> {
        let target = ObjectTarget { bucket: BucketName::parse(bucket)?, key: ObjectKey::parse(self.key.as_str())? };
        Ok(UploadTarget { target, upload: upload_id(upload)? })
    }

    fn condition(&self) -> WriteCondition {
        if self.new { WriteCondition::MustNotExist } else { WriteCondition::None }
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
    user: PageUser,
    Path((bucket, upload)): Path<(String, String)>,
    Query(session): Query<Session>,
    request: Request,
) -> Result<Response> {
    let (head, body) = request.into_parts();
    let target = session.target(&bucket, &upload)?;
    let said = [("uploadId", upload.as_str())];
    let Admission { principal, restricted, .. } =
        user.admit(&api, Operation::UploadPart, s3_target(&target.target), &said).await?;
    let range = request::text(&head.headers, CONTENT_RANGE.as_str()).and_then(UploadRange::parse);
    match range {
        None => {
            return Err(DriveError::invalid("Content-Range must be `bytes first-last/total` or `bytes */total`").into());
        }
        Some(UploadRange::Query { .. }) => {}
        Some(UploadRange::Piece { first, last, .. }) => {
            let number = session.part_number(&(first..=last)).ok_or_else(|| {
                DriveError::invalid(format!("pieces have {} bytes each, but for the last one", session.piece))
            })?;
            let body = upload_body(&head.headers, body, Some(last - first + 1))?;
            api.services().multipart.put_part(&principal, &target, number, None, body).await?;
            if last + 1 < session.size {
                return Ok(resume_upload::incomplete(last + 1));
            }
        }
    }
    // Completion looks up the parts on the user's behalf, so it needs ListParts. Otherwise the user could complete an
    // upload that somebody else began.
    if api.services().multipart.find(&principal, &target).await?.is_some() {
        logging::unlogged(user.admit(&api, Operation::ListParts, s3_target(&target.target), &said)).await?;
    }
    authorize::authorize_completion(api.services(), restricted.as_ref(), &session.condition())?;
    finish(api.services(), &principal, &session, target).await
}

/// Completes the upload if all parts are there.
async fn finish(
    services: &Services,
    principal: &Principal,
    session: &Session,
    target: UploadTarget,
) -> Result<Response> {
    let parts = match services.multipart.parts(principal, &target, 0, usize::from(PARTS_MAX)).await {
        Ok(page) => match received(&page.parts) {
            received if received < session.size => return Ok(resume_upload::incomplete(received)),
            _ => page.parts,
        },
        // A completed upload no longer exists either. Completing it again returns the same response.
        Err(Error::Refused(Refusal::NoSuchUpload)) => Vec::new(),
        Err(error) => return Err(error.into()),
    };
    let reference = |part: PartRecord| PartReference { number: part.number, md5: part.md5, checksum: None };
    let options = CompleteOptions {
        parts: parts.into_iter().map(reference).collect(),
        checksum: None,
        checksum_type: None,
        expected_bytes: Some(session.size),
        condition: session.condition(),
        customer_key: None,
    };
    services.multipart.complete(principal, target, options).await?;
    Ok(Json(Uploaded { key: session.key.clone() }).into_response())
}

/// Cancel an upload
#[utoipa::path(
    delete, path = "/account/buckets/{bucket}/upload/{upload}", tag = "buckets", operation_id = "cancel_object",
    params(("bucket" = String, Path), ("upload" = String, Path), Session), security(("console" = [], "csrf" = [])),
    responses((status = 200, description = "The upload was cancelled.", body = Done)),
)]
pub async fn cancel(
    State(api): State<BucketApi>,
    user: PageUser,
    Path((bucket, upload)): Path<(String, String)>,
    Query(session): Query<Session>,
) -> Result<Json<Done>> {
    let target = session.target(&bucket, &upload)?;
    let said = [("uploadId", upload.as_str())];
    let operation = Operation::AbortMultipartUpload;
    let principal = user.admit(&api, operation, s3_target(&target.target), &said).await?.principal;
    api.services().multipart.abort(&principal, target, None).await?;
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
        let session = Session { key: String::new(), size: 25, piece: 10, new: false };
        assert_eq!([0..=9, 10..=19, 20..=24].map(|piece| session.part_number(&piece)), [Some(1), Some(2), Some(3)]);
        for wrong in [0..=8, 1..=10, 20..=29, 10..=24, 30..=34] {
            assert_eq!(session.part_number(&wrong), None, "{wrong:?}");
        }
    }
}
