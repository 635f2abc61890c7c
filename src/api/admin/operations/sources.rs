//! The sources of buckets.

use axum::extract::{Path, Query, State};
use axum::{Extension, Json};
use bytes::Bytes;
use http::StatusCode;
use onggi_services::remotes::OnFailure;
use onggi_services::sources::{self, Ended, FoundKeys, NewSource, SourcePhase, SourceStatus};
use onggi_services::{BucketName, ObjectKey, Principal};
use onggi_web_middleware::routes;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::AdminApi;
use crate::error::{AdminError, Result};
use crate::message::{BucketSource, FetchKeys, FetchedKeys, SetSource, SourceState};
use crate::operations::{Subject, wire};

const HIDDEN_KEYS: &str = "MinIO lists no key below the key of another object, such as `a/b` beside `a`, so the job cannot \
    find those. If there are any, name them with `onggi admin remote source BUCKET --fetch FILE` before the end";

pub fn subject() -> Subject {
    Subject {
        name: "Sources",
        description: "A bucket with a source serves the objects of a remote as its own, and fetches them.",
        routes: vec![routes!(list_sources), routes!(get_source, set_source, end_source), routes!(fetch_keys)],
    }
}

/// List the buckets with a source
#[utoipa::path(get, path = "/sources", responses((status = 200, body = Vec<BucketSource>)))]
pub async fn list_sources(State(api): State<AdminApi>) -> Result<Json<Vec<BucketSource>>> {
    Ok(Json(api.services.sources.list().await?.into_iter().map(to_message).collect()))
}

/// Show the source of a bucket
#[utoipa::path(
    get, path = "/sources/{bucket}",
    params(("bucket" = String, Path, description = "The name of the bucket.")),
    responses((status = 200, body = BucketSource)),
)]
pub async fn get_source(State(api): State<AdminApi>, Path(bucket): Path<String>) -> Result<Json<BucketSource>> {
    describe(&api, &BucketName::parse(&bucket)?).await
}

/// Set the source of a bucket
///
/// For the source that the bucket has, this pauses or resumes the job. A job that is complete looks through the source
/// again.
#[utoipa::path(
    put, path = "/sources/{bucket}", request_body = SetSource,
    params(("bucket" = String, Path, description = "The name of the bucket.")),
    responses((status = 200, body = BucketSource)),
)]
pub async fn set_source(
    State(api): State<AdminApi>,
    Extension(admin): Extension<Principal>,
    Path(bucket): Path<String>,
    body: Bytes,
) -> Result<Json<BucketSource>> {
    let SetSource { remote, paused, first_only, ignore_etags } = wire::parse(&body)?;
    let name = BucketName::parse(&bucket)?;
    let new = NewSource {
        remote,
        is_paused: paused,
        is_first_only: first_only,
        ignores_etags: ignore_etags,
        on_failure: OnFailure::Refuse,
    };
    Box::pin(api.services.sources.set(&admin.credential_check, &name, new)).await?;
    describe(&api, &name).await
}

/// Fetch objects that the source does not list
///
/// Keys that the bucket has, or has deleted, are skipped. The job fetches the bytes.
#[utoipa::path(
    post, path = "/sources/{bucket}/fetch", request_body = FetchKeys,
    params(("bucket" = String, Path, description = "The name of the bucket.")),
    responses((status = 200, body = FetchedKeys)),
)]
pub async fn fetch_keys(
    State(api): State<AdminApi>,
    Path(bucket): Path<String>,
    body: Bytes,
) -> Result<Json<FetchedKeys>> {
    let FetchKeys { keys } = wire::parse(&body)?;
    if keys.len() > FetchKeys::KEYS_MAX {
        return Err(AdminError::invalid(format!("a request may name at most {} keys", FetchKeys::KEYS_MAX)));
    }
    for key in &keys {
        ObjectKey::parse(key.as_str())?;
    }
    let name = BucketName::parse(&bucket)?;
    let FoundKeys { found, missing } = Box::pin(api.services.sources.fetch_keys(&name, keys)).await?;
    Ok(Json(FetchedKeys { found, missing }))
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct Ending {
    /// Whether to end a source that is not complete. The objects that are not fetched yet disappear from the bucket.
    #[serde(default)]
    force: bool,
    /// Whether to end a complete source without a last pass. What was written to it since the job's last pass is lost.
    #[serde(default)]
    lose_late_writes: bool,
}

/// End the source of a bucket
///
/// The source ends only after a last pass has found no late write. If that pass takes long, the status is 202, and the
/// job continues it in the state `last_pass`. Nothing is deleted from the remote.
#[utoipa::path(
    delete, path = "/sources/{bucket}",
    params(("bucket" = String, Path, description = "The name of the bucket."), Ending),
    responses((status = 204), (status = 202, description = "The last pass goes on.")),
)]
pub async fn end_source(
    State(api): State<AdminApi>,
    Extension(admin): Extension<Principal>,
    Path(bucket): Path<String>,
    Query(ending): Query<Ending>,
) -> Result<StatusCode> {
    let ending = match ending {
        Ending { force: true, .. } => sources::Ending::LosingUnfetchedObjects,
        Ending { lose_late_writes: true, .. } => sources::Ending::LosingLateWrites,
        Ending { .. } => sources::Ending::AfterLastPass,
    };
    let name = BucketName::parse(&bucket)?;
    Ok(match Box::pin(api.services.sources.end(&admin.credential_check, &name, ending)).await? {
        Ended::Now => StatusCode::NO_CONTENT,
        Ended::AfterLastPass => StatusCode::ACCEPTED,
    })
}

async fn describe(api: &AdminApi, name: &BucketName) -> Result<Json<BucketSource>> {
    let status = api.services.sources.status(name).await?;
    status.map(to_message).map(Json).ok_or_else(|| AdminError::not_found("source for this bucket"))
}

fn to_message(status: SourceStatus) -> BucketSource {
    let state = match status.phase {
        SourcePhase::Counting => SourceState::Counting,
        SourcePhase::Fetching => SourceState::Fetching,
        SourcePhase::Checking => SourceState::Checking,
        SourcePhase::Complete => SourceState::Complete,
        SourcePhase::LastPass => SourceState::LastPass,
        SourcePhase::Ending => SourceState::Ending,
    };
    BucketSource {
        bucket: status.bucket,
        remote: status.remote,
        state,
        paused: status.is_paused,
        objects_total: status.total.objects,
        bytes_total: status.total.bytes,
        objects_done: status.done.objects,
        bytes_done: status.done.bytes,
        objects_failed: status.failed_objects,
        problem: status.problem,
        warning: status.hides_nested_keys.then(|| HIDDEN_KEYS.to_owned()),
    }
}
