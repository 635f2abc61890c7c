//! MinIO's metrics of version 2, under MinIO's names, as far as Onggi has the same figures. This module also verifies
//! the token that `mc admin prometheus generate` creates.

use std::collections::BTreeMap;
use std::fmt::Write;

use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::request::Parts;
use http::{HeaderValue, StatusCode};
use jsonwebtoken::dangerous::insecure_decode_claims;
use jsonwebtoken::{Algorithm, DecodingKey, Validation};
use onggi_gateway::extension::ExtensionContext;
use onggi_s3::reply::{self, Reply, ReplyBody};
use onggi_services::{Error, Principal, Services};
use serde::Deserialize;

use crate::Endpoints;
use crate::admin::Caller;
use crate::fault::{MinioError, Result};
use crate::survey::{Survey, used_bytes};

pub async fn answer(endpoints: &Endpoints, head: &Parts, context: ExtensionContext<'_>) -> Result<Reply> {
    if !endpoints.setup.has_public_metrics {
        let token = head.headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok()?.strip_prefix("Bearer "));
        let principal = authenticate(context.services, token.unwrap_or("")).await?;
        Caller::from_principal(context, principal, &head.headers).await?.require_operator("Prometheus")?;
    }
    let mut page = Page::default();
    match head.uri.path() {
        "/minio/v2/metrics/cluster" | "/minio/prometheus/metrics" => {
            page.cluster(&*endpoints.surveys.current(context).await?);
            page.node(context);
        }
        "/minio/v2/metrics/bucket" => page.buckets(&*endpoints.surveys.current(context).await?),
        "/minio/v2/metrics/node" => page.node(context),
        path => return Err(MinioError::not_implemented(path)),
    }
    let mut reply = reply::with_body(StatusCode::OK, ReplyBody::Whole(page.text().into()));
    reply.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8"));
    Ok(reply)
}

#[derive(Deserialize)]
struct Claims {
    /// The access key, whose secret signs the token.
    sub: String,
    exp: u64,
}

/// Verifies a Prometheus token, which is a JWT with HS512.
async fn authenticate(services: &Services, token: &str) -> Result<Principal> {
    // The claims name the key, so they are read before the signature is verified.
    let claims: Claims = insecure_decode_claims(token).map_err(|_| MinioError::denied())?;
    if claims.exp <= services.accounts.latest_time().unix_seconds() {
        return Err(MinioError::denied());
    }
    let credentials = match services.identity.credentials(&claims.sub).await {
        Err(Error::UnknownAccessKey | Error::Disabled) => return Err(MinioError::denied()),
        found => found?,
    };
    verify_signature(token, credentials.secret.expose()).map_err(|_| MinioError::denied())?;
    Ok(credentials.principal)
}

fn verify_signature(token: &str, secret: &str) -> jsonwebtoken::errors::Result<()> {
    let mut validation = Validation::new(Algorithm::HS512);
    // The library would compare the expiry with the system's clock instead of the cluster's.
    validation.validate_exp = false;
    validation.validate_aud = false;
    jsonwebtoken::decode::<Claims>(token, &DecodingKey::from_secret(secret.as_bytes())?, &validation).map(drop)
}

/// The values of the metrics, keyed by name and type, and then by labels.
#[derive(Default)]
struct Page(BTreeMap<(&'static str, &'static str), BTreeMap<String, f64>>);

impl Page {
    fn add(&mut self, name: &'static str, kind: &'static str, labels: String, value: f64) {
        *self.0.entry((name, kind)).or_default().entry(labels).or_default() += value;
    }

    fn gauge(&mut self, name: &'static str, value: u64) {
        self.add(name, "gauge", String::new(), value as f64);
    }

    fn text(&self) -> String {
        let mut text = String::new();
        for ((name, kind), values) in &self.0 {
            let _ = writeln!(text, "# TYPE minio_{name} {kind}");
            for (labels, value) in values {
                let _ = writeln!(text, "minio_{name}{labels} {value}");
            }
        }
        text
    }

    fn cluster(&mut self, survey: &Survey) {
        let stored = survey.sum(|counters| counters.bytes);
        let usable_free = survey.local.safety.room_bytes;
        let free: u64 = survey.statuses().map(|status| status.drive.free_bytes).sum();
        let used: u64 = survey.statuses().flat_map(|status| &status.drives).map(used_bytes).sum();
        let machines = survey.statuses().count();
        let (online, offline) = survey.disks();
        self.gauge("cluster_capacity_raw_free_bytes", free);
        self.gauge("cluster_capacity_raw_total_bytes", free + used);
        self.gauge("cluster_capacity_usable_free_bytes", usable_free);
        self.gauge("cluster_capacity_usable_total_bytes", usable_free + stored);
        self.gauge("cluster_usage_total_bytes", stored);
        self.gauge("cluster_usage_object_total", survey.sum(|counters| counters.objects));
        self.gauge("cluster_usage_version_total", survey.sum(|counters| counters.versions));
        self.gauge("cluster_usage_deletemarker_total", survey.sum(|counters| counters.delete_markers));
        self.gauge("cluster_bucket_total", survey.buckets.len() as u64);
        self.gauge("cluster_nodes_online_total", machines as u64);
        self.gauge("cluster_nodes_offline_total", (survey.machines.len() - machines) as u64);
        self.gauge("cluster_drive_online_total", online as u64);
        self.gauge("cluster_drive_offline_total", offline as u64);
        self.gauge("cluster_drive_total", (online + offline) as u64);
        let is_healthy = u64::from(survey.local.ready && survey.local.safety.volumes_away == 0);
        self.gauge("cluster_health_status", is_healthy);
        // All disks count as one erasure set.
        let quorum = (online as u64).saturating_sub(survey.local.safety.disks_may_fail);
        for (name, value) in [
            ("cluster_health_erasure_set_status", is_healthy),
            ("cluster_health_erasure_set_online_drives", online as u64),
            ("cluster_health_erasure_set_read_quorum", quorum),
            ("cluster_health_erasure_set_write_quorum", quorum),
        ] {
            self.add(name, "gauge", r#"{pool="0",set="0"}"#.to_owned(), value as f64);
        }
    }

    fn buckets(&mut self, survey: &Survey) {
        for summary in &survey.buckets {
            for (name, value) in [
                ("bucket_usage_total_bytes", Some(summary.counters.bytes)),
                ("bucket_usage_object_total", Some(summary.counters.objects)),
                ("bucket_usage_version_total", Some(summary.counters.versions)),
                ("bucket_usage_deletemarker_total", Some(summary.counters.delete_markers)),
                ("bucket_quota_total_bytes", summary.bucket.quota_bytes),
            ] {
                if let Some(value) = value {
                    self.add(name, "gauge", format!(r#"{{bucket="{}"}}"#, summary.bucket.name), value as f64);
                }
            }
        }
    }

    /// Adds the metrics of this process, converted from Onggi's own metrics.
    fn node(&mut self, context: ExtensionContext<'_>) {
        self.gauge("node_process_uptime_seconds", context.system.status().uptime_seconds);
        for line in context.metrics.text().lines().filter(|line| line.contains(r#"{api="s3""#)) {
            let label =
                |name: &str| line.split_once(&format!("{name}=\"")).and_then(|(_, rest)| rest.split('"').next());
            let Some(value) = line.rsplit(' ').next().and_then(|value| value.parse().ok()) else { continue };
            let operation = label("operation").unwrap_or("").to_ascii_lowercase();
            if ["health", "metrics", "admin"].contains(&operation.as_str()) {
                continue;
            }
            let api = || format!(r#"{{api="{operation}"}}"#);
            if line.starts_with("onggi_response_bytes_total") {
                self.add("s3_traffic_sent_bytes", "counter", String::new(), value);
            } else if line.starts_with("onggi_requests_total") {
                self.add("s3_requests_total", "counter", api(), value);
                let errors = match label("status").and_then(|status| status.chars().next()) {
                    Some('4') => "s3_requests_4xx_errors_total",
                    Some('5') => "s3_requests_5xx_errors_total",
                    _ => continue,
                };
                self.add(errors, "counter", api(), value);
                self.add("s3_requests_errors_total", "counter", api(), value);
            }
        }
    }
}
