//! `mc admin trace`: streams the S3 requests of all machines, from the same source as `onggi admin trace`.
//!
//! Invariant: an entry has no query, no body and no header of the request, so it has no secret.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, stream};
use http::header::CONTENT_TYPE;
use http::request::Parts;
use http::{HeaderMap, HeaderValue, StatusCode};
use onggi_admin::host_message::{HostAnswer, HostQuestion};
use onggi_admin::router::System;
use onggi_admission::{RequestSlot, WaitingSlot};
use onggi_formats::http::timestamp::iso_8601;
use onggi_observability::access;
use onggi_observability::recent::Finished;
use onggi_s3::RequestInfo;
use onggi_s3::auth::{look_up_secret, session_token};
use onggi_s3::error::{ErrorCode, S3Error};
use onggi_s3::reply::{self, Reply, ReplyBody};
use onggi_services::{BoxError, Secret, Services};
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::admin::{Call, Caller};
use crate::fault::{MinioError, Result};
use crate::metrics::is_s3_operation;
use crate::start::parse_duration;

const PERMISSION: &str = "ServerTrace";
const INTERVAL: Duration = Duration::from_millis(250);
/// The bit of S3 calls in the `type` of an entry.
const TYPE_S3: u64 = 4;
const KEEP_ALIVE: &str = " ";

struct Tracer {
    services: Services,
    system: Arc<dyn System>,
    access_key: String,
    token: Option<String>,
    /// What the conditions of the caller's policies ask about.
    info: RequestInfo,
    headers: HeaderMap,
    secret: Secret,
    only_errors: bool,
    threshold: Duration,
    /// The position in the requests of each machine.
    positions: BTreeMap<u64, u64>,
    _slot: Option<WaitingSlot>,
}

impl Call<'_> {
    pub(super) async fn trace(&self, head: &Parts) -> Result<Reply> {
        self.caller.require_operator(PERMISSION)?;
        if self.query.get("s3") == Some("false") && self.query.get("all") != Some("true") {
            return Err(MinioError::not_implemented("A trace of other calls than those of S3"));
        }
        let threshold = parse_duration(self.query.get("threshold").filter(|text| !text.is_empty()).unwrap_or("0"));
        let slot = head.extensions.get::<RequestSlot>().map(|slot| slot.wait(self.account)).transpose();
        let mut tracer = Tracer {
            services: self.context.services.clone(),
            system: self.context.system.clone(),
            access_key: self.caller.principal.access_key.clone(),
            token: session_token(&head.headers, &self.query).map(str::to_owned),
            info: self.context.info.clone(),
            headers: head.headers.clone(),
            secret: self.secret.clone(),
            only_errors: self.query.get("err") == Some("true"),
            threshold: threshold.ok_or_else(|| MinioError::invalid("The threshold must be a duration like 100ms"))?,
            positions: BTreeMap::new(),
            _slot: slot.map_err(|_| S3Error::with_message(ErrorCode::SlowDown, "Too many requests wait"))?,
        };
        access::note_waiting();
        // The machines record requests only after this first question.
        let first = tracer.collect().await;
        let rest = stream::unfold(tracer, |mut tracer| async move {
            sleep(INTERVAL).await;
            if !tracer.system.problems().is_empty() || tracer.check().await.is_err() {
                return None;
            }
            let lines = tracer.collect().await;
            Some((lines, tracer))
        });
        let pieces = stream::iter([first]).chain(rest).map(Ok::<Bytes, BoxError>).boxed();
        let mut reply = reply::with_body(StatusCode::OK, ReplyBody::Stream { pieces, bytes_left: None });
        reply.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
        reply.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
        Ok(reply)
    }
}

impl Tracer {
    /// Fails if the caller has lost the key or the permission.
    async fn check(&mut self) -> Result<()> {
        let mut principal = None;
        let secret =
            look_up_secret(&self.services, self.access_key.clone(), self.token.as_deref(), &mut principal).await?;
        if secret.as_ref() != Some(&self.secret) {
            return Err(MinioError::denied());
        }
        let principal = principal.ok_or_else(MinioError::denied)?;
        Caller::from_principal(&self.services, &self.info, principal, &self.headers).await?.require_operator(PERMISSION)
    }

    /// Returns the new requests as lines.
    async fn collect(&mut self) -> Bytes {
        let positions = self.positions.iter().map(|(host, next)| (*host, *next)).collect();
        let mut entries = Vec::new();
        for report in self.system.ask_hosts(HostQuestion::Live(positions)).await {
            let Some(HostAnswer::Live(page)) = report.answer else { continue };
            self.positions.insert(report.host, page.next);
            if page.missed > 0 {
                tracing::info!(missed = page.missed, "`mc admin trace` fell behind, and has skipped requests");
            }
            for request in page.requests.iter().filter(|request| self.wants(request)) {
                entries.push((request.time_ms, entry(request, &report.web_address)));
            }
        }
        entries.sort_by_key(|(time_ms, _)| *time_ms);
        let lines: Vec<String> = entries.iter().map(|(_, entry)| format!("{entry}\n")).collect();
        if lines.is_empty() { Bytes::from_static(KEEP_ALIVE.as_bytes()) } else { Bytes::from(lines.concat()) }
    }

    fn wants(&self, request: &Finished) -> bool {
        request.api == "s3"
            && is_s3_operation(&request.operation)
            && (request.status >= 400 || !self.only_errors)
            && Duration::from_millis(request.ms) >= self.threshold
    }
}

fn entry(request: &Finished, machine: &str) -> Value {
    let path = percent_decode_str(&request.path).decode_utf8_lossy();
    let time = iso_8601(request.time_ms);
    let nanoseconds = request.ms * 1_000_000;
    json!({
        "type": TYPE_S3,
        "nodename": machine,
        "funcname": format!("s3.{}", request.operation),
        "time": time,
        "path": path,
        "dur": nanoseconds,
        "bytes": request.bytes_received + request.bytes_sent,
        "http": {
            "request": {
                "time": time,
                "method": request.method,
                "path": path,
                "headers": {"Host": [machine]},
                "client": request.client,
            },
            "response": {
                "time": iso_8601(request.time_ms + request.ms),
                "headers": {"X-Amz-Request-Id": [request.request_id]},
                "statuscode": request.status,
            },
            "stats": {"inputbytes": request.bytes_received, "outputbytes": request.bytes_sent, "latency": nanoseconds},
        },
    })
}
