//! MinIO's metrics of versions 2 and 3, under MinIO's names, as far as Onggi has the same figures. This module also
//! verifies the token that `mc admin prometheus generate` creates.

mod cluster;
pub mod device;
mod machine;
mod page;
pub mod requests;

use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::request::Parts;
use http::{HeaderValue, StatusCode};
use jsonwebtoken::dangerous::insecure_decode_claims;
use jsonwebtoken::{Algorithm, DecodingKey, Validation};
use onggi_gateway::extension::ExtensionContext;
use onggi_s3::reply::{self, Reply, ReplyBody};
use onggi_services::accounts::identity::Credentials;
use onggi_services::{Error, ErrorKind, Principal};
use serde::Deserialize;

use crate::Endpoints;
use crate::admin::Caller;
use crate::fault::{MinioError, Result};
use crate::metrics::page::Page;
use crate::survey::Survey;

pub async fn answer(endpoints: &Endpoints, head: &Parts, context: ExtensionContext<'_>) -> Result<Reply> {
    if !endpoints.setup.has_public_metrics {
        let token = head.headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok()?.strip_prefix("Bearer "));
        let principal = authenticate(context, token.unwrap_or("")).await?;
        Caller::from_principal(context.services, context.info, principal, &head.headers)
            .await?
            .require_operator("Prometheus")?;
    }
    let page = collect(endpoints, head.uri.path(), context).await?;
    let mut reply = reply::with_body(StatusCode::OK, ReplyBody::Whole(page.text().into()));
    reply.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8"));
    Ok(reply)
}

async fn collect(endpoints: &Endpoints, path: &str, context: ExtensionContext<'_>) -> Result<Page> {
    let server = &endpoints.operator.server;
    let status = context.system.status();
    if let Some(bucket) = bucket_in_version_3(path) {
        let mut page = Page::bucket_version_3(server);
        let survey = endpoints.surveys.current(context).await;
        bucket_requests(&mut page, endpoints, &survey, Some(bucket));
        return Ok(page);
    }
    if let Some(group) = path.strip_prefix("/minio/metrics/v3") {
        let mut page = Page::version_3(server, group).ok_or_else(|| MinioError::not_implemented(path))?;
        if page.has_group("cluster_") {
            let survey = endpoints.surveys.current(context).await;
            cluster::health(&mut page, &survey);
            cluster::buckets(&mut page, &survey);
        }
        if page.has_group("system_") {
            machine::process(&mut page, &status);
            machine::resources(&mut page);
            machine::disks(&mut page, &status, &endpoints.devices).await;
        }
        machine::requests(&mut page, context.metrics);
        endpoints.requests.report_totals(&mut page);
        return Ok(page);
    }
    let dialect = context.services.dialect();
    let mut page = Page::version_2(server, !dialect.is_minio() || dialect.has_literal_keys());
    match path.strip_prefix("/minio/v2/metrics/").unwrap_or(path) {
        "bucket" => {
            let survey = endpoints.surveys.current(context).await;
            cluster::buckets(&mut page, &survey);
            bucket_requests(&mut page, endpoints, &survey, None);
        }
        "resource" => {
            machine::resources(&mut page);
            machine::disks(&mut page, &status, &endpoints.devices).await;
        }
        name @ ("cluster" | "/minio/prometheus/metrics" | "node") => {
            if name != "node" {
                cluster::health(&mut page, &*endpoints.surveys.current(context).await);
            }
            machine::requests(&mut page, context.metrics);
            endpoints.requests.report_totals(&mut page);
            machine::process(&mut page, &status);
            machine::disks(&mut page, &status, &endpoints.devices).await;
        }
        _ => return Err(MinioError::not_implemented(path)),
    }
    Ok(page)
}

/// Returns the bucket in a path that ends with `/bucket/api/BUCKET` or `/bucket/BUCKET`.
fn bucket_in_version_3(path: &str) -> Option<&str> {
    let rest = path.strip_prefix("/minio/metrics/v3/bucket/")?;
    Some(rest.strip_prefix("api/").unwrap_or(rest)).filter(|bucket| !bucket.is_empty() && !bucket.contains('/'))
}

fn bucket_requests(page: &mut Page, endpoints: &Endpoints, survey: &Survey, only: Option<&str>) {
    if let Some(usage) = &survey.usage {
        let names = usage.buckets.iter().map(|summary| summary.bucket.name.clone()).collect();
        endpoints.requests.set_buckets(names, usage.started_at);
    }
    endpoints.requests.report_buckets(page, only);
}

#[derive(Deserialize)]
struct Claims {
    /// The access key, whose secret signs the token.
    sub: String,
    exp: u64,
}

/// Verifies a Prometheus token, which is a JWT with HS512.
async fn authenticate(context: ExtensionContext<'_>, token: &str) -> Result<Principal> {
    // The claims name the key, so they are read before the signature is verified.
    let claims: Claims = insecure_decode_claims(token).map_err(|_| MinioError::denied())?;
    if claims.exp <= context.services.accounts.latest_time().unix_seconds() {
        return Err(MinioError::denied());
    }
    let credentials = match credentials(context, &claims.sub).await {
        Err(Error::UnknownAccessKey | Error::Disabled) => return Err(MinioError::denied()),
        found => found?,
    };
    verify_signature(token, credentials.secret.expose()).map_err(|_| MinioError::denied())?;
    Ok(credentials.principal)
}

/// Looks up a key. Without a majority, it uses this machine's copy of the accounts, so that the outage can be seen.
async fn credentials(context: ExtensionContext<'_>, access_key: &str) -> Result<Credentials, Error> {
    let identity = &context.services.identity;
    if !context.system.is_cut_off() {
        match identity.credentials(access_key).await {
            Err(error) if error.kind() == ErrorKind::Unavailable => {}
            known => return known,
        }
    }
    identity.credentials_from_local_copy(access_key).await
}

fn verify_signature(token: &str, secret: &str) -> jsonwebtoken::errors::Result<()> {
    let mut validation = Validation::new(Algorithm::HS512);
    // The library would compare the expiry with the system's clock instead of the cluster's.
    validation.validate_exp = false;
    validation.validate_aud = false;
    jsonwebtoken::decode::<Claims>(token, &DecodingKey::from_secret(secret.as_bytes())?, &validation).map(drop)
}

/// Returns whether an operation on the S3 port belongs to S3, and not to the paths below `/minio/`.
pub fn is_s3_operation(operation: &str) -> bool {
    !["health", "metrics", "admin", "hosts"].contains(&operation)
}
