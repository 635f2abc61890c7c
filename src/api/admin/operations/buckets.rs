//! The buckets of all users, with their quotas and their growth.

use std::collections::HashMap;

use axum::extract::{Path, Query, State};
use axum::{Extension, Json};
use bytes::Bytes;
use http::StatusCode;
use onggi_cluster::client::bucket_steps::NewBucket;
use onggi_cluster::metadata::account::UserRecord;
use onggi_cluster::metadata::bucket::{BucketRecord, BucketSetting, Versioning};
use onggi_cluster::metadata::object::StorageClass;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::usage::DAYS;
use onggi_services::{BucketName, CredentialCheck, Error, Principal};
use onggi_web_middleware::routes;
use onggi_web_middleware::usage_json::UsageJson;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::AdminApi;
use crate::error::{AdminError, Result};
use crate::message::{Bucket, Buckets, CreateBucket, SetBucketClass, SetBucketETag, UpdateBucket};
use crate::operations::{Subject, wire};

/// The number of buckets that are read at a time. The response contains all buckets.
const PAGE: usize = 1000;

const GROWTH_DAYS: u64 = 30;

pub fn subject() -> Subject {
    Subject {
        name: "Buckets",
        description: "An administrator manages the buckets of all users, and their quotas.",
        routes: vec![
            routes!(list_buckets, create_bucket),
            routes!(delete_bucket, update_bucket),
            routes!(set_bucket_etag),
            routes!(set_bucket_class),
            routes!(usage),
        ],
    }
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct Filter {
    /// Lists only the buckets of the user with this name.
    user: Option<String>,
}

/// List buckets
#[utoipa::path(get, path = "/buckets", params(Filter), responses((status = 200, body = Buckets)))]
pub async fn list_buckets(State(api): State<AdminApi>, Query(filter): Query<Filter>) -> Result<Json<Buckets>> {
    let users = match &filter.user {
        Some(name) => vec![api.services.identity.user_by_name(name).await?],
        None => api.services.identity.users().await?,
    };
    let mut buckets = Vec::new();
    for user in users {
        buckets.extend(list_user_buckets(&api, user).await?);
    }
    Ok(Json(Buckets { buckets }))
}

/// Get the growth of a user's buckets
#[utoipa::path(
    get, path = "/users/{name}/usage", operation_id = "get_user_usage",
    params(("name" = String, Path, description = "The name of the user.")), responses((status = 200, body = UsageJson)),
)]
pub async fn usage(State(api): State<AdminApi>, Path(name): Path<String>) -> Result<Json<UsageJson>> {
    let owner = Principal::new(api.services.identity.user_by_name(&name).await?, CredentialCheck::none());
    Ok(Json(api.services.buckets.usage(&owner, DAYS).await?.into()))
}

/// Create a bucket for a user
#[utoipa::path(post, path = "/buckets", request_body = CreateBucket, responses((status = 200, body = Bucket)))]
pub async fn create_bucket(
    State(api): State<AdminApi>,
    Extension(admin): Extension<Principal>,
    body: Bytes,
) -> Result<Json<Bucket>> {
    let CreateBucket { name, owner, location, object_lock } = wire::parse(&body)?;
    let name = BucketName::parse(&name)?;
    let owner = Principal::new(api.services.identity.user_by_name(&owner).await?, admin.credential_check);
    let new = NewBucket { location, object_lock, ..NewBucket::default() };
    api.services.buckets.create(&owner, &name, new).await?;
    let record = api.services.buckets.get(&owner, &name).await?;
    Ok(Json(describe_bucket(&api, &owner, record).await?))
}

/// Set the quota of a bucket
#[utoipa::path(
    patch, path = "/buckets/{name}", request_body = UpdateBucket,
    params(("name" = String, Path, description = "The name of the bucket.")), responses((status = 200, body = Bucket)),
)]
pub async fn update_bucket(
    State(api): State<AdminApi>,
    Extension(admin): Extension<Principal>,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<Json<Bucket>> {
    let UpdateBucket { quota_bytes } = wire::parse(&body)?;
    let name = BucketName::parse(&name)?;
    let buckets = &api.services.buckets;
    let owner = api.principal(&admin, buckets.owner(&name).await?).await?;
    if name.is_drive() {
        return Err(AdminError::conflict(
            "the bucket is the drive of a user: set the quota of the user, or of the space",
        ));
    }
    buckets.set_quota(&admin.credential_check, &name, quota_bytes).await?;
    let record = buckets.get(&owner, &name).await?;
    Ok(Json(describe_bucket(&api, &owner, record).await?))
}

/// Choose the ETags of a bucket
///
/// Existing objects keep their ETags.
#[utoipa::path(
    post, path = "/buckets/{name}/etag", request_body = SetBucketETag,
    params(("name" = String, Path, description = "The name of the bucket.")), responses((status = 200, body = Bucket)),
)]
pub async fn set_bucket_etag(
    State(api): State<AdminApi>,
    Extension(admin): Extension<Principal>,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<Json<Bucket>> {
    let SetBucketETag { etag } = wire::parse(&body)?;
    let name = BucketName::parse(&name)?;
    let buckets = &api.services.buckets;
    let owner = api.principal(&admin, buckets.owner(&name).await?).await?;
    if name.is_drive() {
        return Err(AdminError::conflict("the bucket is the drive of a user, whose files always get an MD5"));
    }
    buckets.set_as_operator(&admin.credential_check, &name, BucketSetting::ETagMode(etag.mode())).await?;
    let record = buckets.get(&owner, &name).await?;
    Ok(Json(describe_bucket(&api, &owner, record).await?))
}

/// Choose the default storage class of a bucket
///
/// It applies to new objects whose request names no class. Existing objects keep their classes.
#[utoipa::path(
    post, path = "/buckets/{name}/storage-class", request_body = SetBucketClass,
    params(("name" = String, Path, description = "The name of the bucket.")), responses((status = 200, body = Bucket)),
)]
pub async fn set_bucket_class(
    State(api): State<AdminApi>,
    Extension(admin): Extension<Principal>,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<Json<Bucket>> {
    let SetBucketClass { storage_class } = wire::parse(&body)?;
    let class = StorageClass::parse(&storage_class).ok_or(Error::Refused(Refusal::NoSuchClass))?;
    let name = BucketName::parse(&name)?;
    let buckets = &api.services.buckets;
    let owner = api.principal(&admin, buckets.owner(&name).await?).await?;
    if name.is_drive() {
        return Err(AdminError::conflict("the bucket is the drive of a user, whose files have no storage class"));
    }
    buckets.set_as_operator(&admin.credential_check, &name, BucketSetting::DefaultClass(class)).await?;
    let record = buckets.get(&owner, &name).await?;
    Ok(Json(describe_bucket(&api, &owner, record).await?))
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct Deletion {
    /// Whether to delete everything in the bucket too.
    #[serde(default)]
    with_objects: bool,
}

/// Delete a bucket
///
/// If the bucket is not empty, the request is refused unless `with_objects` is set.
#[utoipa::path(
    delete, path = "/buckets/{name}",
    params(("name" = String, Path, description = "The name of the bucket."), Deletion), responses((status = 204)),
)]
pub async fn delete_bucket(
    State(api): State<AdminApi>,
    Extension(admin): Extension<Principal>,
    Path(name): Path<String>,
    Query(Deletion { with_objects }): Query<Deletion>,
) -> Result<StatusCode> {
    let name = BucketName::parse(&name)?;
    let buckets = &api.services.buckets;
    if with_objects {
        buckets.force_delete(&name).await?;
        return Ok(StatusCode::NO_CONTENT);
    }
    let owner = buckets.owner(&name).await?;
    if name.is_drive() {
        return Err(AdminError::conflict(
            "the bucket is the drive of a user: it can only be deleted with all files in it",
        ));
    }
    buckets.delete(&api.principal(&admin, owner).await?, &name).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn list_user_buckets(api: &AdminApi, user: UserRecord) -> Result<Vec<Bucket>> {
    // The services only accept requests from owners, so an admin lists the buckets in the name of each user.
    let owner = Principal::new(user, CredentialCheck::none());
    let history = api.services.buckets.usage(&owner, GROWTH_DAYS + 1).await?.buckets.into_iter();
    let before: HashMap<String, u64> = history.filter_map(|(name, bytes)| Some((name, *bytes.first()?))).collect();
    let mut buckets: Vec<Bucket> = Vec::new();
    loop {
        let after = buckets.last().map(|bucket| bucket.name.clone());
        let page = api.services.buckets.list(&owner, "", after, PAGE).await?;
        for record in page.buckets {
            let bucket = describe_bucket(api, &owner, record).await?;
            let before = before.get(&bucket.name).copied().unwrap_or(0);
            buckets.push(Bucket { growth_bytes: bucket.bytes as i64 - before as i64, ..bucket });
        }
        if !page.is_truncated {
            return Ok(buckets);
        }
    }
}

async fn describe_bucket(api: &AdminApi, owner: &Principal, record: BucketRecord) -> Result<Bucket> {
    let counters = api.services.buckets.counters(owner, &BucketName::parse(&record.name)?).await?;
    Ok(Bucket {
        name: record.name,
        owner: owner.name.clone(),
        created_ms: record.created_ms,
        versioning: versioning(record.versioning).into(),
        objects: counters.objects,
        versions: counters.versions,
        delete_markers: counters.delete_markers,
        uploads: counters.uploads,
        bytes: counters.bytes,
        quota_bytes: record.quota_bytes,
        growth_bytes: 0,
        etag: record.etag_mode.into(),
        storage_class: record.default_class.to_string(),
    })
}

fn versioning(versioning: Versioning) -> &'static str {
    match versioning {
        Versioning::Never => "off",
        Versioning::Enabled => "enabled",
        Versioning::Suspended => "suspended",
        Versioning::Revisions => "revisions",
    }
}
