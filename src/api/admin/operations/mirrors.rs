//! Mirrors: copies of buckets on remotes. Their state is among that of the outboxes.

use axum::extract::{Path, RawQuery, State};
use axum::{Extension, Json};
use bytes::Bytes;
use http::StatusCode;
use onggi_services::replication::mirrors;
use onggi_services::{BucketName, Principal};
use onggi_web_middleware::routes;

use crate::AdminApi;
use crate::error::{AdminError, Result};
use crate::message::{Mirror, Mirrors, SetMirror};
use crate::operations::{Subject, wire};

pub fn subject() -> Subject {
    Subject {
        name: "Mirrors",
        description: "A mirror is a copy of the latest objects of a bucket on a remote.",
        routes: vec![routes!(list_mirrors), routes!(set_mirror, stop_mirror)],
    }
}

/// List mirrors
#[utoipa::path(get, path = "/mirrors", responses((status = 200, body = Mirrors)))]
pub async fn list_mirrors(State(api): State<AdminApi>) -> Result<Json<Mirrors>> {
    let mirrors = api.services.replication.mirrors().await?.into_iter().map(|(mirror, enabled)| {
        let mirrors::Mirror { remote, bucket, prefix, deletes } = mirror;
        Mirror { remote, bucket, prefix, deletes, enabled }
    });
    Ok(Json(Mirrors { mirrors: mirrors.collect() }))
}

/// Mirror a bucket to a remote
///
/// Assigns the remote to the bucket, and replaces the replication rules of the bucket that name the remote.
#[utoipa::path(
    put, path = "/remotes/{name}/mirror", request_body = SetMirror,
    params(("name" = String, Path, description = "The name of the remote.")), responses((status = 204)),
)]
pub async fn set_mirror(
    State(api): State<AdminApi>,
    Extension(admin): Extension<Principal>,
    Path(remote): Path<String>,
    body: Bytes,
) -> Result<StatusCode> {
    let SetMirror { bucket, prefix, deletes } = wire::parse(&body)?;
    let mirror = mirrors::Mirror { remote, bucket, prefix, deletes };
    api.services.replication.set_mirror(&admin.credential_check, &mirror).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Stop a mirror
///
/// Changes that still wait are not sent. The remote keeps its objects.
#[utoipa::path(
    delete, path = "/remotes/{name}/mirror",
    params(
        ("name" = String, Path, description = "The name of the remote."),
        ("bucket" = Option<String>, Query, description = "The mirrored bucket. Default: the bucket to which the remote is assigned."),
    ),
    responses((status = 204)),
)]
pub async fn stop_mirror(
    State(api): State<AdminApi>,
    Extension(admin): Extension<Principal>,
    Path(remote): Path<String>,
    RawQuery(query): RawQuery,
) -> Result<StatusCode> {
    let bucket = match query.as_deref().filter(|query| !query.is_empty()).map(|query| query.strip_prefix("bucket=")) {
        Some(Some(name)) => Some(BucketName::parse(name)?),
        Some(None) => return Err(AdminError::invalid("the only parameter is `bucket`".into())),
        None => None,
    };
    api.services.replication.stop_mirror(&admin.credential_check, &remote, bucket.as_ref()).await?;
    Ok(StatusCode::NO_CONTENT)
}
