//! `uploadType=presigned`: the parts of a file go to S3 by presigned URLs, in any order and in parallel. This module
//! divides the file into parts, and encodes the upload as a text that the client keeps; there is no record of that
//! text.
//!
//! Invariant: a URL can only be used to upload its own part.

use std::time::Duration;

use axum::Json;
use axum::extract::{Path, Query, State};
use http::request::Parts;
use http::{HeaderMap, StatusCode, Uri};
use onggi_cluster::id::{UploadId, UserId};
use onggi_cluster::metadata::tree::MemberRole;
use onggi_cluster::metadata::upload::PartRecord;
use onggi_services::drive::actor::Actor;
use onggi_services::drive::parts_upload::PARTS_MAX;
use onggi_services::presign::PartAddress;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::compat::google::google_metadata::FileResource;
use crate::error::{DriveError, Result};
use crate::file_metadata::FileMetadata;
use crate::request::{self, OwnDriveOrSpace, SpaceRoot};
use crate::router::DriveApi;

const MIB: u64 = 1 << 20;
/// The default size of a part, unless the file would have too many parts.
const PART_BYTES: u64 = 16 * MIB;
/// The smallest part, as in Amazon S3. `PART_BYTES_MAX` is also Amazon's limit.
const PART_BYTES_MIN: u64 = 5 * MIB;
const PART_BYTES_MAX: u64 = 5 << 30;
/// The lifetime of a presigned URL. After that, the client requests new URLs for the missing parts.
const URL_LIFETIME: Duration = Duration::from_secs(6 * 60 * 60);
/// The most URLs in one response.
const PAGE_PARTS: usize = 1000;

#[derive(Deserialize, ToSchema)]
#[schema(as = BeginUpload)]
pub struct Begin {
    #[serde(flatten)]
    metadata: FileMetadata,
    /// For `presigned`, required: the size of the file.
    size: Option<u64>,
    /// For `presigned`: the size of the parts.
    part_size: Option<u64>,
}

/// The state of an upload, which the client keeps.
#[derive(Deserialize, Serialize)]
struct Upload {
    /// The owner of the drive.
    user: u64,
    /// The member of a space who began the upload.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    member: Option<u64>,
    upload: String,
    key: String,
    size: u64,
    part_size: u64,
    metadata: FileMetadata,
}

/// An upload whose parts go to S3, in any order and in parallel.
#[derive(Serialize, ToSchema)]
#[schema(as = PresignedUpload)]
pub struct UploadJson {
    /// Represents the upload. The client must keep it, because no node does.
    upload: String,
    size: u64,
    part_size: u64,
    stored: Vec<StoredJson>,
    missing: Vec<MissingJson>,
    /// Whether more parts are missing than are listed: ask again, with the last number as `after`.
    has_more: bool,
}

#[derive(Serialize, ToSchema)]
#[schema(as = StoredPart)]
struct StoredJson {
    number: u16,
    size: u64,
    etag: String,
}

#[derive(Serialize, ToSchema)]
#[schema(as = MissingPart)]
struct MissingJson {
    number: u16,
    size: u64,
    /// For `PUT`; valid for six hours.
    url: String,
}

/// `POST /files/upload?uploadType=presigned`
pub async fn begin(api: &DriveApi, actor: &Actor, head: &Parts, arguments: Begin) -> Result<UploadJson> {
    let actor = &api.drive().as_owner_of_space(actor, MemberRole::Editor).await?;
    let size = arguments.size.ok_or_else(|| DriveError::invalid("`size` is required: the size of the file"))?;
    let part_size = part_size(size, arguments.part_size)?;
    let target = arguments.metadata.target(None)?;
    let begun = api.drive().begin_parts(actor, &target, size).await?;
    let upload = Upload {
        user: actor.principal.user.0,
        member: member_of(actor),
        upload: begun.upload.to_string(),
        key: begun.key,
        size,
        part_size,
        metadata: arguments.metadata,
    };
    upload_json(api, actor, &api.s3_address(&request::origin(&head.uri, &head.headers)), &upload, &begun.bucket, &[], 0)
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct After {
    /// The last missing part of the previous response.
    #[serde(default)]
    after: u16,
}

/// List the stored parts, and get new URLs for the missing ones
#[utoipa::path(
    get, path = "/files/upload/presigned/{upload}/parts", tag = "uploads", operation_id = "list_parts",
    params(SpaceRoot, ("upload" = String, Path), After),
    responses((status = 200, description = "A page of parts.", body = UploadJson)),
)]
pub async fn parts(
    State(api): State<DriveApi>,
    OwnDriveOrSpace(actor): OwnDriveOrSpace,
    Path(sealed): Path<String>,
    Query(After { after }): Query<After>,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Json<UploadJson>> {
    let actor = api.drive().as_owner(actor, MemberRole::Editor).await?;
    let upload = open(&api, &actor, &sealed)?;
    let (bucket, stored) = api.drive().stored_parts(&actor, upload.key.clone(), upload.id()?).await?;
    Ok(Json(upload_json(
        &api,
        &actor,
        &api.s3_address(&request::origin(&uri, &headers)),
        &upload,
        &bucket,
        &stored,
        after,
    )?))
}

/// Create the file from its parts
#[utoipa::path(
    post, path = "/files/upload/presigned/{upload}/complete", tag = "uploads", operation_id = "complete_parts",
    params(SpaceRoot, ("upload" = String, Path)),
    responses((status = 200, description = "The file.", body = FileResource)),
)]
pub async fn complete(
    State(api): State<DriveApi>,
    OwnDriveOrSpace(actor): OwnDriveOrSpace,
    Path(sealed): Path<String>,
) -> Result<Json<FileResource>> {
    let actor = api.drive().as_owner(actor, MemberRole::Editor).await?;
    let upload = open(&api, &actor, &sealed)?;
    let id = upload.id()?;
    let target = upload.metadata.target(None)?;
    let stored = api.drive().complete_parts(&actor, upload.key, id, target, upload.size).await?;
    Ok(Json(FileResource::new(&actor, &stored)))
}

/// Cancel an upload in parts
#[utoipa::path(
    delete, path = "/files/upload/presigned/{upload}", tag = "uploads", operation_id = "cancel_parts",
    params(SpaceRoot, ("upload" = String, Path)),
    responses((status = 204, description = "The upload was cancelled.")),
)]
pub async fn cancel(
    State(api): State<DriveApi>,
    OwnDriveOrSpace(actor): OwnDriveOrSpace,
    Path(sealed): Path<String>,
) -> Result<StatusCode> {
    let actor = api.drive().as_owner(actor, MemberRole::Editor).await?;
    let upload = open(&api, &actor, &sealed)?;
    let id = upload.id()?;
    api.drive().abort_parts(&actor, upload.key, id).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn part_size(size: u64, requested: Option<u64>) -> Result<u64> {
    let min_part_size = size.div_ceil(u64::from(PARTS_MAX)).next_multiple_of(MIB);
    let part_size = requested.unwrap_or_else(|| PART_BYTES.max(min_part_size));
    if (PART_BYTES_MIN.max(min_part_size)..=PART_BYTES_MAX).contains(&part_size) {
        return Ok(part_size);
    }
    Err(DriveError::invalid(format!(
        "`part_size` must be from {} to {PART_BYTES_MAX} bytes for this file",
        PART_BYTES_MIN.max(min_part_size)
    )))
}

fn member_of(actor: &Actor) -> Option<u64> {
    actor.acting_as_owner.as_ref().map(|member| member.user.0)
}

fn open(api: &DriveApi, actor: &Actor, sealed: &str) -> Result<Upload> {
    let opened = api.uploads().open(sealed).and_then(|bytes| serde_json::from_slice::<Upload>(&bytes).ok());
    let own_upload =
        opened.filter(|upload| UserId(upload.user) == actor.principal.user && upload.member == member_of(actor));
    own_upload.ok_or_else(|| DriveError::not_found("there is no such upload"))
}

impl Upload {
    fn id(&self) -> Result<UploadId> {
        UploadId::parse(&self.upload).ok_or_else(|| DriveError::not_found("there is no such upload"))
    }

    /// Returns the number of parts. It is at least one, because an empty file has one empty part.
    fn parts(&self) -> u16 {
        u16::try_from(self.size.div_ceil(self.part_size)).unwrap_or(PARTS_MAX).max(1)
    }

    fn size_of(&self, number: u16) -> u64 {
        let before = u64::from(number - 1) * self.part_size;
        self.size.saturating_sub(before).min(self.part_size)
    }
}

fn upload_json(
    api: &DriveApi,
    actor: &Actor,
    base: &str,
    upload: &Upload,
    bucket: &str,
    stored: &[PartRecord],
    after: u16,
) -> Result<UploadJson> {
    // A part of another size counts as missing, so that it is uploaded again.
    let complete_parts =
        stored.iter().filter(|part| part.number <= upload.parts() && part.bytes == upload.size_of(part.number));
    let stored: Vec<StoredJson> = complete_parts
        .map(|part| StoredJson { number: part.number, size: part.bytes, etag: hex::encode(part.md5) })
        .collect();
    let is_missing = |number: &u16| stored.binary_search_by_key(number, |part| part.number).is_err();
    let mut numbers: Vec<u16> = (after.saturating_add(1)..=upload.parts()).filter(is_missing).collect();
    let has_more = numbers.len() > PAGE_PARTS;
    numbers.truncate(PAGE_PARTS);
    // In a space, the URLs work only as long as the member may write there.
    let key = api.drive_key(actor.user());
    let now = api.accounts().latest_time();
    let missing: Result<Vec<MissingJson>> = numbers
        .into_iter()
        .map(|number| {
            let part = PartAddress { bucket, key: &upload.key, upload: upload.upload.clone(), number };
            let url = api.presigner().upload_part(base, &key, &part, now, URL_LIFETIME).map_err(|error| {
                tracing::error!(%error, "cannot presign the URL of a part");
                DriveError::internal()
            })?;
            Ok(MissingJson { number, size: upload.size_of(number), url })
        })
        .collect();
    let sealed = api.uploads().seal(&serde_json::to_vec(upload).unwrap_or_default());
    Ok(UploadJson {
        upload: sealed,
        size: upload.size,
        part_size: upload.part_size,
        stored,
        missing: missing?,
        has_more,
    })
}

#[cfg(test)]
mod tests {
    use crate::operations::presigned_upload::*;

    #[test]
    fn parts_are_of_one_size_and_not_too_many() {
        let sizes = |size, asked| part_size(size, asked).map_err(|error| error.code);
        assert_eq!(sizes(0, None), Ok(16 * MIB));
        assert_eq!(sizes(1 << 40, None), Ok(105 * MIB));
        assert_eq!(sizes(100 * MIB, Some(5 * MIB)), Ok(5 * MIB));
        for (size, asked) in [(1, 5 * MIB - 1), (1 << 40, 16 * MIB), (1, PART_BYTES_MAX + 1)] {
            assert_eq!(sizes(size, Some(asked)), Err("invalid"), "{size} {asked}");
        }
        let of = |size, part_size| Upload {
            user: 1,
            member: None,
            upload: String::new(),
            key: String::new(),
            size,
            part_size,
            metadata: FileMetadata::default(),
        };
        for (size, parts) in [(0, vec![0]), (10, vec![10]), (11, vec![10, 1]), (20, vec![10, 10])] {
            let upload = of(size, 10);
            assert_eq!((1..=upload.parts()).map(|number| upload.size_of(number)).collect::<Vec<_>>(), parts);
        }
    }
}
