//! Limits on requests and bytes per second.

use axum::Json;
use axum::extract::State;
use bytes::Bytes;
use onggi_cluster::metadata::rate_limit::{RateLimitRecord, RateSubject};
use onggi_services::BucketName;
use onggi_web_middleware::routes;

use crate::AdminApi;
use crate::error::{AdminError, Result};
use crate::message::{RateLimit, RateLimitKind, RateLimits, SetRateLimit};
use crate::operations::{Subject, wire};

/// The lowest limit. A lower value probably lacks a unit, and would stop every transfer.
const BYTES_PER_SECOND_MIN: u64 = 1000;

pub fn subject() -> Subject {
    Subject {
        name: "Rate limits",
        description: "A rate limit restricts the requests and bytes per second of a user, an access key or a bucket.",
        routes: vec![routes!(list, set)],
    }
}

/// List rate limits
#[utoipa::path(
    get, path = "/rate-limits", operation_id = "list_rate_limits", responses((status = 200, body = RateLimits)),
)]
pub async fn list(State(api): State<AdminApi>) -> Result<Json<RateLimits>> {
    let limits = api.services.rate_limits.list().await?;
    Ok(Json(RateLimits { limits: limits.into_iter().map(|(name, limit)| to_message(name, &limit)).collect() }))
}

/// Set or remove a rate limit
#[utoipa::path(
    post, path = "/rate-limits", operation_id = "set_rate_limit", request_body = SetRateLimit,
    responses((status = 200, body = RateLimit)),
)]
pub async fn set(State(api): State<AdminApi>, body: Bytes) -> Result<Json<RateLimit>> {
    let SetRateLimit { kind, mut name, requests_per_second, bytes_per_second } = wire::parse(&body)?;
    if requests_per_second == Some(0) || bytes_per_second.is_some_and(|bytes| bytes < BYTES_PER_SECOND_MIN) {
        return Err(AdminError::invalid("a limit must allow at least 1 request and 1 kB per second".into()));
    }
    let subject = match kind {
        RateLimitKind::User => {
            let user = api.services.identity.user_by_name(&name).await?;
            name = user.name;
            RateSubject::User(user.id)
        }
        RateLimitKind::Key => RateSubject::AccessKey(name.clone()),
        RateLimitKind::Bucket => {
            if BucketName::parse(&name)?.is_drive() {
                return Err(AdminError::conflict(
                    "the bucket is the drive of a user: set the limit of the user, or of each member of the space",
                ));
            }
            RateSubject::Bucket(name.clone())
        }
    };
    let limit = RateLimitRecord { subject, requests_per_second, bytes_per_second };
    api.services.rate_limits.set(limit.clone()).await?;
    tracing::info!(target: "onggi::audit", ?kind, name, requests_per_second, bytes_per_second, "a rate limit was set");
    Ok(Json(to_message(name, &limit)))
}

fn to_message(name: String, limit: &RateLimitRecord) -> RateLimit {
    let kind = match limit.subject {
        RateSubject::User(_) => RateLimitKind::User,
        RateSubject::AccessKey(_) => RateLimitKind::Key,
        RateSubject::Bucket(_) => RateLimitKind::Bucket,
    };
    RateLimit { kind, name, requests_per_second: limit.requests_per_second, bytes_per_second: limit.bytes_per_second }
}
