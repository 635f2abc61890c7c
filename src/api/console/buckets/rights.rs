//! Reports what the user may do in a folder of a bucket, so that the web page does not offer actions that would fail.
//!
//! Invariant: the report grants nothing. Each operation is authorized when it is called.

use axum::Json;
use axum::extract::{Path, Query, State};
use onggi_s3::router::{Operation, Target};
use onggi_services::{BucketName, Error};
use onggi_web_middleware::error_json::ErrorJson;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::buckets::BucketApi;
use crate::buckets::ObjectUser;
use crate::buckets::error::Result;

/// A placeholder for the name of any object in the folder.
const PLACEHOLDER_NAME: &str = "a";

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct Folder {
    /// The prefix of the keys: empty, or ending in a slash.
    #[serde(default)]
    folder: String,
}

#[derive(Default, PartialEq, Serialize, ToSchema)]
#[schema(as = BucketRights)]
pub struct Rights {
    list: bool,
    list_versions: bool,
    upload: bool,
    delete: bool,
    delete_versions: bool,
}

/// Get what the user may do in a folder of a bucket
///
/// The bucket may belong to somebody else. Rules for single names in the folder are not taken into account.
#[utoipa::path(
    get, path = "/account/buckets/{bucket}/rights", tag = "buckets", operation_id = "get_bucket_rights",
    params(("bucket" = String, Path), Folder), security(("console" = [])),
    responses(
        (status = 200, description = "The rights.", body = Rights),
        (status = 403, description = "`denied`: the user has none of them.", body = ErrorJson),
    ),
)]
pub async fn rights(
    State(api): State<BucketApi>,
    ObjectUser(user): ObjectUser,
    Path(name): Path<String>,
    Query(Folder { folder }): Query<Folder>,
) -> Result<Json<Rights>> {
    let bucket = BucketName::parse(&name)?;
    let bucket_target = || Target::Bucket { bucket: bucket.clone() };
    let object = || Target::Object { bucket: bucket.clone(), key: format!("{folder}{PLACEHOLDER_NAME}") };
    let listing = [("prefix", folder.as_str()), ("delimiter", "/")];
    let rights = Rights {
        list: user.may(&api, Operation::ListObjects, bucket_target(), &listing).await?,
        list_versions: user.may(&api, Operation::ListObjectVersions, bucket_target(), &listing).await?,
        upload: user.may(&api, Operation::PutObject, object(), &[]).await?,
        delete: user.may(&api, Operation::DeleteObject, object(), &[]).await?,
        delete_versions: user.may(&api, Operation::DeleteObject, object(), &[("versionId", "null")]).await?,
    };
    if rights == Rights::default() { Err(Error::AccessDenied.into()) } else { Ok(Json(rights)) }
}
