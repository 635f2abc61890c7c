//! The objects of a bucket for the web page: folders, versions, downloads, deletion and restoring. A folder is a common
//! prefix of keys that ends in a slash.

use std::time::Duration;

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, Query, State};
use axum::response::Response;
use http::header::{
    CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, ETAG,
    IF_MODIFIED_SINCE, IF_NONE_MATCH, IF_RANGE, LAST_MODIFIED, RANGE,
};
use http::{HeaderMap, Method, StatusCode};
use onggi_cluster::metadata::object::command::VersionSelector;
use onggi_cluster::metadata::object::lock::RetentionMode;
use onggi_cluster::metadata::object::query::{ListVersions, ListedVersion, ObjectPage, VersionPage};
use onggi_cluster::metadata::object::{ObjectRecord, VersionKind, VersionRecord};
use onggi_drive::entry_json::Done;
use onggi_drive::error::DriveError;
use onggi_drive::file_bytes::FileBytes;
use onggi_drive::operations::download::{CACHE_REVALIDATE, add_security_headers, disposition, insert};
use onggi_drive::request::{Document, Origin};
use onggi_drive::{file_metadata, text_form};
use onggi_formats::http::etag;
use onggi_formats::percent::segment;
use onggi_formats::reason::Message;
use onggi_s3::authorize;
use onggi_s3::bucket::{logging, versioning};
use onggi_s3::listing::ENTRIES_MAX;
use onggi_s3::object::copy::{CopySource, admit_copy};
use onggi_s3::object::delete::{DeleteEntry, OBJECTS_MAX, delete_entries};
use onggi_s3::object::{list as s3_list, list_versions};
use onggi_s3::request::Request as S3Request;
use onggi_s3::router::{Operation, Target};
use onggi_services::access::authorization::RestrictedCaller;
use onggi_services::access::policy::Action;
use onggi_services::objects::CopyOptions;
use onggi_services::{BucketName, Error, ObjectKey, ObjectTarget, RESOLVE_ATTEMPTS_MAX};
use onggi_web_middleware::error_json::ErrorJson;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::buckets::error::{BucketError, Result};
use crate::buckets::{BucketApi, ObjectUser, PageUser, S3RequestParts, s3_target};

const ETAG_NAME: &str = "ETag";

#[derive(Deserialize, ToSchema)]
#[schema(as = ListObjects)]
#[serde(deny_unknown_fields)]
pub struct List {
    /// The prefix of the keys. To list a folder, it must end in a slash.
    #[serde(default)]
    prefix: String,
    /// Lists the objects inside subfolders, instead of the subfolders themselves.
    #[serde(default)]
    recursive: bool,
    /// Lists deleted objects, too, if the bucket keeps versions.
    #[serde(default)]
    deleted: bool,
    /// `next` of the previous page.
    after: Option<String>,
}

#[derive(Serialize, ToSchema)]
#[schema(as = ObjectPage)]
pub struct Page {
    objects: Vec<ObjectJson>,
    /// The keys of folders, which end in a slash.
    folders: Vec<String>,
    /// Set if there are more pages. A page may be empty and still have a `next`.
    next: Option<String>,
}

/// A version of an object, or a delete marker. Only the owner of the bucket gets its tags, stored headers and locks.
#[derive(Serialize, ToSchema)]
#[schema(as = Object)]
struct ObjectJson {
    key: String,
    /// The version ID. It is the text `null` if the version was written while the bucket kept no versions.
    version: String,
    latest: bool,
    deleted: bool,
    size: u64,
    #[schema(format = DateTime)]
    modified: String,
    media_type: String,
    storage_class: String,
    tags: Vec<TagJson>,
    /// The ETag, the stored headers besides the media type, and the user's metadata, by their names in S3.
    headers: Vec<TagJson>,
    /// The time until which nobody can delete the version. In the mode `governance`, the owner can still delete it
    /// through S3.
    #[schema(format = DateTime)]
    retained_until: Option<String>,
    retention: Option<RetentionModeJson>,
    /// Whether a legal hold protects the version.
    held: bool,
}

/// The mode of the retention that locks a version.
#[derive(Serialize, ToSchema)]
#[schema(as = RetentionMode)]
#[serde(rename_all = "snake_case")]
enum RetentionModeJson {
    Governance,
    Compliance,
}

#[derive(Serialize, ToSchema)]
#[schema(as = ObjectTag)]
struct TagJson {
    name: String,
    value: String,
}

impl ObjectJson {
    fn new(key: String, record: VersionRecord, latest: bool) -> Self {
        let retention = record.lock.retention;
        let version = record.id_text();
        let object = match record.kind {
            VersionKind::Object(object) => Some(object),
            VersionKind::DeleteMarker => None,
        };
        let given = object.as_ref().and_then(|object| object.headers.content_type.as_deref());
        Self {
            media_type: file_metadata::media_type(given, &key).to_owned(),
            storage_class: record.options.storage_class.to_string(),
            headers: object.as_ref().map(header_list).unwrap_or_default(),
            key,
            version,
            latest,
            deleted: object.is_none(),
            size: object.as_ref().map_or(0, |object| object.bytes),
            modified: text_form::time(record.modified_ms),
            tags: object
                .map(|object| object.tags)
                .into_iter()
                .flatten()
                .map(|(name, value)| TagJson { name, value })
                .collect(),
            retained_until: retention.map(|retention| text_form::time(retention.until_s.saturating_mul(1000))),
            retention: retention.map(|retention| match retention.mode {
                RetentionMode::Governance => RetentionModeJson::Governance,
                RetentionMode::Compliance => RetentionModeJson::Compliance,
            }),
            held: record.lock.legal_hold == Some(true),
        }
    }

    /// Removes all details that S3's listings do not have, unless the user owns the bucket and may read them.
    fn redact_for(mut self, request: &S3Request) -> Self {
        let may_read = |restricted: &RestrictedCaller| {
            let Ok(key) = ObjectKey::parse(self.key.as_str()) else { return false };
            let tags = self.tags.iter().map(|tag| (tag.name.clone(), tag.value.clone())).collect();
            let version = versioning::parse_id(if self.latest { None } else { Some(self.version.as_str()) });
            let all = [
                authorize::READ,
                authorize::READ_TAGS,
                [Action::GetObjectRetention; 2],
                [Action::GetObjectLegalHold; 2],
            ];
            let may = |version, actions| {
                authorize::is_allowed(
                    Some(restricted),
                    &authorize::version_access(actions, &key, version).with_existing_tags(&tags),
                )
            };
            restricted.is_owner() && version.is_ok_and(|version| all.into_iter().all(|actions| may(version, actions)))
        };
        if request.restricted.as_ref().is_none_or(may_read) {
            return self;
        }
        self.headers.retain(|header| header.name == ETAG_NAME);
        let media_type = file_metadata::media_type(None, &self.key).to_owned();
        Self { media_type, tags: Vec::new(), retained_until: None, retention: None, held: false, ..self }
    }
}

fn header_list(ObjectRecord { etag, headers, .. }: &ObjectRecord) -> Vec<TagJson> {
    let stored = [
        (ETAG_NAME, &Some(etag::bare(etag))),
        ("Cache-Control", &headers.cache_control),
        ("Content-Disposition", &headers.content_disposition),
        ("Content-Encoding", &headers.content_encoding),
        ("Content-Language", &headers.content_language),
        ("Expires", &headers.expires),
    ];
    let stored = stored.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value.clone()?)));
    let user_metadata = headers.user_metadata.iter().map(|(name, value)| (format!("x-amz-meta-{name}"), value.clone()));
    stored.chain(user_metadata).map(|(name, value)| TagJson { name, value }).collect()
}

impl From<ListedVersion> for ObjectJson {
    fn from(ListedVersion { key, record, is_latest }: ListedVersion) -> Self {
        Self::new(key, record, is_latest)
    }
}

/// List a folder of a bucket
///
/// At most 1,000 objects and folders, in the order of their keys.
#[utoipa::path(
    post, path = "/account/buckets/{bucket}/list", tag = "buckets", operation_id = "list_objects",
    params(("bucket" = String, Path)), request_body = List, security(("console" = [], "csrf" = [])),
    responses((status = 200, description = "A page of objects and folders.", body = Page)),
)]
pub async fn list(
    State(api): State<BucketApi>,
    ObjectUser(user): ObjectUser,
    Path(name): Path<String>,
    Document(arguments): Document<List>,
) -> Result<Json<Page>> {
    let List { prefix, recursive, deleted, after } = arguments;
    let target = Target::Bucket { bucket: BucketName::parse(&name)? };
    let mut query = vec![("prefix", prefix.as_str())];
    if !recursive {
        query.push(("delimiter", "/"));
    }
    if deleted {
        // Continuing after a whole key skips its older versions.
        query.extend(after.as_deref().map(|key| ("key-marker", key)));
        let request = user.admit(&api, Operation::ListObjectVersions, target, &query).await?;
        let (_, VersionPage { versions, common_prefixes, next }) =
            list_versions::read_page(api.services(), &request).await?;
        let latest = versions.into_iter().filter(|version| version.is_latest);
        let objects = latest.map(|version| ObjectJson::from(version).redact_for(&request)).collect();
        return Ok(Json(Page { objects, folders: common_prefixes, next: next.map(|next| next.key) }));
    }
    query.extend(after.as_deref().map(|marker| ("marker", marker)));
    let request = user.admit(&api, Operation::ListObjects, target, &query).await?;
    let (_, ObjectPage { objects, common_prefixes, next }) = s3_list::read_page(api.services(), &request).await?;
    let objects =
        objects.into_iter().map(|(key, record)| ObjectJson::new(key, record, true).redact_for(&request)).collect();
    Ok(Json(Page { objects, folders: common_prefixes, next }))
}

#[derive(Deserialize, ToSchema)]
#[schema(as = ListObjectVersions)]
#[serde(deny_unknown_fields)]
pub struct ListOfKey {
    key: String,
    /// The last version of the previous page.
    before: Option<String>,
}

#[derive(Serialize, ToSchema)]
#[schema(as = ObjectVersions)]
pub struct VersionsOfKey {
    /// The versions, newest first.
    versions: Vec<ObjectJson>,
    has_more: bool,
}

/// List the versions of an object
#[utoipa::path(
    post, path = "/account/buckets/{bucket}/versions", tag = "buckets", operation_id = "list_object_versions",
    params(("bucket" = String, Path)), request_body = ListOfKey, security(("console" = [], "csrf" = [])),
    responses(
        (status = 200, description = "At most 1,000 versions, with the marks of deletions.", body = VersionsOfKey),
    ),
)]
pub async fn versions(
    State(api): State<BucketApi>,
    ObjectUser(user): ObjectUser,
    Path(name): Path<String>,
    Document(ListOfKey { key, before }): Document<ListOfKey>,
) -> Result<Json<VersionsOfKey>> {
    let target = Target::Bucket { bucket: BucketName::parse(&name)? };
    let mut query = vec![("prefix", key.as_str())];
    if let Some(version) = &before {
        query.extend([("key-marker", key.as_str()), ("version-id-marker", version.as_str())]);
    }
    let request = user.admit(&api, Operation::ListObjectVersions, target, &query).await?;
    let (_, VersionPage { versions, next, .. }) = list_versions::read_page(api.services(), &request).await?;
    let has_more = next.is_some_and(|next| next.key == key);
    // The key itself sorts before all longer keys with this prefix.
    let versions = versions.into_iter().take_while(|version| version.key == key);
    let versions = versions.map(|version| ObjectJson::from(version).redact_for(&request)).collect();
    Ok(Json(VersionsOfKey { versions, has_more }))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct Download {
    key: String,
    /// Default: the latest version.
    version: Option<String>,
    /// If present, browsers show the object instead of saving it.
    inline: Option<String>,
}

/// Download an object or one of its versions
#[utoipa::path(
    get, path = "/account/buckets/{bucket}/object", tag = "buckets", operation_id = "download_object",
    params(("bucket" = String, Path), Download, FileBytes), security(("console" = [])), responses(FileBytes),
)]
pub async fn download(
    State(api): State<BucketApi>,
    ObjectUser(user): ObjectUser,
    Path(bucket): Path<String>,
    Query(Download { key, version, inline }): Query<Download>,
    headers: HeaderMap,
) -> Result<Response> {
    let conditions = [RANGE, IF_RANGE, IF_NONE_MATCH, IF_MODIFIED_SINCE].into_iter();
    let conditions = conditions.filter_map(|name| Some((name.clone(), headers.get(&name)?.clone())));
    let parts = S3RequestParts { headers: conditions.collect(), ..S3RequestParts::default() };
    let version = version.map(|version| format!("?versionId={}", segment(&version))).unwrap_or_default();
    // The key is parsed first, because an empty key would turn this into a request for the bucket.
    let object = ObjectTarget { bucket: BucketName::parse(&bucket)?, key: ObjectKey::parse(key.as_str())? };
    let path = format!("/{}/{}{version}", object.bucket, segment(&key));
    let (head, body) = user.run_anywhere(&api, Method::GET, &path, parts).await?.into_parts();
    let mut response = Response::new(Body::new(body));
    *response.status_mut() = head.status;
    for name in [CONTENT_LENGTH, CONTENT_RANGE, CONTENT_ENCODING, ETAG, LAST_MODIFIED] {
        if let Some(value) = head.headers.get(&name) {
            response.headers_mut().insert(name, value.clone());
        }
    }
    response.headers_mut().insert(CACHE_CONTROL, CACHE_REVALIDATE);
    let name = key.rsplit('/').next().unwrap_or_default();
    add_security_headers(&mut response, name, head.headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok()));
    if inline.is_some() {
        insert(response.headers_mut(), CONTENT_DISPOSITION, disposition("inline", name));
    }
    Ok(response)
}

/// An object, or one of its versions.
#[derive(Deserialize, ToSchema)]
#[schema(as = ObjectVersion)]
#[serde(deny_unknown_fields)]
pub struct Version {
    key: String,
    version: Option<String>,
}

#[derive(Deserialize, ToSchema)]
#[schema(as = DeleteObjects)]
#[serde(deny_unknown_fields)]
pub struct DeleteMany {
    /// The objects to delete, at most 1,000. If an entry has a `version`, that version is deleted permanently.
    objects: Vec<Version>,
}

#[derive(Serialize, ToSchema)]
#[schema(as = DeletedObjects)]
pub struct DeletedMany {
    /// One result for each object, in the order of the request.
    results: Vec<DeletedObject>,
}

#[derive(Serialize, ToSchema)]
struct DeletedObject {
    key: String,
    /// The version ID of the delete marker, if the bucket keeps versions. Deleting the marker restores the object.
    mark: Option<String>,
    /// Why the object was not deleted.
    error: Option<String>,
    /// The `error` with its reason, by which the page translates it.
    error_detail: Option<Message>,
}

/// Delete objects, or versions of them
#[utoipa::path(
    post, path = "/account/buckets/{bucket}/delete", tag = "buckets", operation_id = "delete_objects",
    params(("bucket" = String, Path)), request_body = DeleteMany, security(("console" = [], "csrf" = [])),
    responses((status = 200, description = "The result for each object.", body = DeletedMany)),
)]
pub async fn delete(
    State(api): State<BucketApi>,
    ObjectUser(user): ObjectUser,
    Path(name): Path<String>,
    Document(DeleteMany { objects }): Document<DeleteMany>,
) -> Result<Json<DeletedMany>> {
    if objects.len() > OBJECTS_MAX {
        return Err(DriveError::invalid(format!("`objects` has at most {OBJECTS_MAX} items")).into());
    }
    let bucket = BucketName::parse(&name)?;
    let target = Target::Bucket { bucket: bucket.clone() };
    let mut request = user.admit(&api, Operation::DeleteObjects, target, &[]).await?;
    let entries: Vec<_> =
        objects.into_iter().map(|Version { key, version }| DeleteEntry::unconditional(key, version)).collect();
    let actor = (&mut request.principal, request.restricted.as_ref());
    let outcomes = delete_entries(api.services(), actor, &bucket, &entries, false).await?;
    let results = entries.into_iter().zip(outcomes).map(|(DeleteEntry { key, .. }, outcome)| {
        match outcome.map_err(BucketError::from) {
            Ok(deleted) => {
                DeletedObject { key, mark: deleted.delete_marker_version_id, error: None, error_detail: None }
            }
            Err(BucketError(error)) => {
                let detail = Message::from_fields(&error.message, &error.fields.into());
                DeletedObject { key, mark: None, error: Some(error.message), error_detail: Some(detail) }
            }
        }
    });
    Ok(Json(DeletedMany { results: results.collect() }))
}

/// Restore a deleted object, or an older version of an object
///
/// Without a `version`, the delete markers that hide the object are removed. With a `version`, that version is copied
/// and becomes the latest. Only the owner of the bucket can do this.
#[utoipa::path(
    post, path = "/account/buckets/{bucket}/restore", tag = "buckets", operation_id = "restore_object",
    params(("bucket" = String, Path)), request_body = Version, security(("console" = [], "csrf" = [])),
    responses(
        (status = 200, description = "The object was restored.", body = Done),
        (status = 409, description = "`conflict`: the object is not deleted.", body = ErrorJson),
    ),
)]
pub async fn restore(
    State(api): State<BucketApi>,
    user: PageUser,
    Path(name): Path<String>,
    Document(arguments): Document<Version>,
) -> Result<Json<Done>> {
    let target = ObjectTarget { bucket: BucketName::parse(&name)?, key: ObjectKey::parse(arguments.key.as_str())? };
    user.require_own(&api, &target.bucket).await?;
    match &arguments.version {
        Some(version) => restore_version(&api, &user, target, version).await?,
        None => remove_delete_markers(&api, &user, target).await?,
    }
    Ok(Json(Done {}))
}

/// Copies a version onto its own key. It is authorized like a CopyObject, but does not run as one: CopyObject would
/// drop the object's website redirect, and refuse an object that is larger than 5 GiB or has a customer's key (SSE-C).
async fn restore_version(api: &BucketApi, user: &PageUser, object: ObjectTarget, version: &str) -> Result<()> {
    let reading = user.admit(api, Operation::GetObject, s3_target(&object), &[("versionId", version)]).await?;
    let mut writing = user.admit(api, Operation::CopyObject, s3_target(&object), &[]).await?;
    let version = versioning::parse_id(Some(version))?;
    let objects = &api.services().objects;
    let admission = api.services().policies.admit(reading.sender(), &object.bucket, Some(object.key.as_str())).await?;
    logging::note_source(&admission, &object, version, false);
    let named = CopySource { bucket: object.bucket.clone(), key: object.key.to_string(), version };
    for _ in 0..RESOLVE_ATTEMPTS_MAX {
        let source = objects.find(&reading.principal, &object, version).await?;
        let tags = &source.object.tags;
        let actor = (&mut writing.principal, writing.restricted.as_ref());
        if !tags.is_empty() {
            authorize::require(
                actor.1,
                &authorize::version_access(authorize::READ_TAGS, &object.key, version).with_existing_tags(tags),
            )?;
        }
        let redirect = source.object.headers.website_redirect_location.clone();
        let options = CopyOptions { redirect, ..CopyOptions::default() };
        admit_copy(api.services(), actor, (&source, &object), &options, named.facts(), &HeaderMap::new()).await?;
        match objects.copy(&writing.principal, &source, object.clone(), options).await {
            Err(Error::Vanished) => {}
            copied => return copied.map(drop).map_err(BucketError::from),
        }
    }
    Err(Error::Vanished.into())
}

async fn remove_delete_markers(api: &BucketApi, user: &PageUser, object: ObjectTarget) -> Result<()> {
    let ObjectTarget { bucket, key } = object;
    let target = Target::Bucket { bucket: bucket.clone() };
    let mut request = user.admit(api, Operation::DeleteObjects, target, &[]).await?;
    let list = ListVersions { prefix: key.to_string(), delimiter: None, after: None, limit: ENTRIES_MAX as usize };
    let mut after = None;
    loop {
        let page = api.services().listing.versions(&request.principal, &bucket, list.clone(), after.clone()).await?;
        let markers: Vec<_> = page
            .versions
            .iter()
            .take_while(|version| version.key == key.as_str() && version.record.kind == VersionKind::DeleteMarker)
            .collect();
        let Some(oldest) = markers.last() else {
            let is_restored = after.is_some();
            return if is_restored {
                Ok(())
            } else {
                Err(DriveError::conflict("conflict", "the object is not deleted").into())
            };
        };
        let entry =
            |marker: &&ListedVersion| DeleteEntry::unconditional(marker.key.clone(), Some(marker.record.id_text()));
        let entries: Vec<_> = markers.iter().map(entry).collect();
        let actor = (&mut request.principal, request.restricted.as_ref());
        for outcome in delete_entries(api.services(), actor, &bucket, &entries, false).await? {
            outcome?;
        }
        // A page of a divided bucket may be far shorter than its limit.
        if markers.len() < page.versions.len() || page.next.is_none() {
            return Ok(());
        }
        after = Some((key.to_string(), VersionSelector::Id(oldest.record.version)));
    }
}

/// The longest validity of a link, which is the limit of Signature Version 4.
const LINK_SECONDS_MAX: u64 = 7 * 24 * 60 * 60;

#[derive(Deserialize, ToSchema)]
#[schema(as = LinkToObject)]
#[serde(deny_unknown_fields)]
pub struct LinkTo {
    key: String,
    /// Default: the latest version at the time of each download.
    version: Option<String>,
    /// How long the link works: at most seven days.
    seconds: u64,
}

#[derive(Serialize, ToSchema)]
#[schema(as = ObjectLink)]
pub struct LinkJson {
    url: String,
}

/// Create a link with which anybody can download an object
///
/// It is a presigned URL of S3, with the rights that the user has at each download. It cannot be revoked.
#[utoipa::path(
    post, path = "/account/buckets/{bucket}/link", tag = "buckets", operation_id = "link_to_object",
    params(("bucket" = String, Path)), request_body = LinkTo, security(("console" = [], "csrf" = [])),
    responses((status = 200, description = "The link.", body = LinkJson)),
)]
pub async fn link(
    State(api): State<BucketApi>,
    ObjectUser(user): ObjectUser,
    Path(name): Path<String>,
    Origin(origin): Origin,
    Document(arguments): Document<LinkTo>,
) -> Result<Json<LinkJson>> {
    if !(1..=LINK_SECONDS_MAX).contains(&arguments.seconds) {
        return Err(DriveError::invalid(format!("`seconds` must be from 1 to {LINK_SECONDS_MAX}")).into());
    }
    let object = ObjectTarget { bucket: BucketName::parse(&name)?, key: ObjectKey::parse(arguments.key)? };
    let version = arguments.version.as_deref();
    let query: Vec<_> = version.map(|version| ("versionId", version)).into_iter().collect();
    let request = user.admit(&api, Operation::GetObject, s3_target(&object), &query).await?;
    if let Err(error) = api.services().objects.find(&request.principal, &object, request.version()?).await {
        let error = BucketError::from(error);
        let is_hidden = error.0.status == StatusCode::NOT_FOUND
            && authorize::hides_missing(request.restricted.as_ref(), object.key.as_str());
        return Err(if is_hidden { Error::AccessDenied.into() } else { error });
    }
    // The URL is signed with the user's key, not with the key of the owner in whose name the object was found.
    let base = api.drive.s3_address(&origin);
    let key = user.signing_key(&api);
    let lifetime = Duration::from_secs(arguments.seconds);
    let now = api.services().accounts.latest_time();
    let signed = api.drive.presigner().download(&base, &key, &object, version, now, lifetime);
    let url = signed.map_err(|error| {
        tracing::error!(%error, "cannot presign the URL of an object");
        DriveError::internal()
    })?;
    Ok(Json(LinkJson { url }))
}
