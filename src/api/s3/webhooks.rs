//! Webhooks: delivers events as HTTP requests to the targets that operators configured (docs/s3/notifications.md).
//!
//! This module checks which addresses are allowed, and decides which responses count as delivered. The notification
//! sender chooses the events and retries them. The events of targets that are brokers are passed on to `brokers`.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::Context;
use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use http::header::{AUTHORIZATION, CONTENT_TYPE, RETRY_AFTER};
use http::{HeaderMap, HeaderValue, Request, StatusCode, Uri};
use http_body_util::Full;
use onggi_brokers::{Broker, Message, Receipt};
use onggi_cluster::metadata::notification::NotificationTargetRecord;
use onggi_cluster::notification::{DeliveryError, Event, NotificationLink, PageResult};
use onggi_cluster::{Error, ErrorKind, Result};
use onggi_formats::text;
use onggi_outbound::client::{ClientBuilder, Dialer, HttpClient};
use onggi_outbound::root_cause;
use onggi_region_api::Endpoints;
use onggi_services::buckets::notifications::NotificationService;
use onggi_services::buckets::read_events::{ReadEvent, ReadEventTransport};
use serde_json::Value;
use tokio::time::timeout;

use crate::brokers::Brokers;
use crate::dialect;
use crate::event_message::{bucket_event, build_message, event_message};

/// The time limit for a delivery, from the start of the connection to the response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time after which an idle connection is closed.
const IDLE_MAX: Duration = Duration::from_secs(30);

/// The client that delivers events. It is cheap to clone.
#[derive(Clone)]
pub struct Webhooks {
    http: HttpClient<Full<Bytes>>,
    brokers: Arc<Brokers>,
    endpoints: Endpoints,
    notifications: NotificationService,
    /// Region of the S3 API, which is part of an event.
    region: String,
}

impl Webhooks {
    /// `authority` is a PEM file, whose certificates are trusted besides the system's.
    pub fn new(
        endpoints: Endpoints,
        authority: Option<&Path>,
        notifications: NotificationService,
        region: String,
    ) -> anyhow::Result<Self> {
        let pem = authority.map(text::read_pem_file).transpose().context("cannot read `notifications.ca`")?;
        let http = guarded_client(endpoints.clone(), pem.as_deref())?;
        let brokers = Arc::new(Brokers::new(endpoints.clone(), notifications.clone(), pem.unwrap_or_default()));
        Ok(Self { http, brokers, endpoints, notifications, region })
    }

    /// Checks that the address of a target is allowed. A name that does not resolve is accepted, because it may do so
    /// later.
    pub async fn check(&self, url: &str) -> Result<()> {
        match self.endpoints.resolve_host_port(url, &host_port_of(&parse(url)?)?).await {
            Err(error) if error.kind() == ErrorKind::Conflict => Err(error),
            _ => Ok(()),
        }
    }

    /// Like `check`, for each host of a broker. It does not connect, because a broker may be down when it is added.
    pub async fn check_broker(&self, broker: &Broker) -> Result<()> {
        for address in broker.addresses() {
            if let Err(error) = self.endpoints.resolve_host_port(address, address).await
                && error.kind() == ErrorKind::Conflict
            {
                return Err(error);
            }
        }
        Ok(())
    }

    fn message(&self, event: &Event) -> Value {
        if self.notifications.has_minio_events() {
            dialect::events::message(&bucket_event(event), event.sequencer(), &self.region)
        } else {
            event_message(event, &self.region)
        }
    }

    fn read_message(&self, read: &ReadEvent) -> Value {
        // A read has no entry in the Raft log, so its sequencer is the clock value that a change at the same time would
        // have.
        let sequencer = read.event.time_ms << 16;
        if self.notifications.has_minio_events() {
            dialect::events::message(&read.event, sequencer, &self.region)
        } else {
            build_message(&read.event, &read.rule, sequencer, &self.region)
        }
    }

    async fn deliver(&self, target: &NotificationTargetRecord, message: String) -> Result<(), DeliveryError> {
        let response = timeout(RESPONSE_TIMEOUT, self.post(target, message)).await;
        let reason = || format!("no response within {} s", RESPONSE_TIMEOUT.as_secs());
        response.unwrap_or_else(|_| Err(DeliveryError::Unavailable { reason: reason(), retry_after: None }))
    }

    async fn post(&self, target: &NotificationTargetRecord, message: String) -> Result<(), DeliveryError> {
        let request = self.request(target, message).map_err(|error| DeliveryError::Refused(error.to_string()))?;
        let response = self
            .http
            .request(request)
            .await
            .map_err(|error| DeliveryError::Unavailable { reason: root_cause(&error), retry_after: None })?;
        delivery_result(response.status(), response.headers())
    }

    fn request(&self, target: &NotificationTargetRecord, message: String) -> Result<Request<Full<Bytes>>> {
        let mut request = Request::post(parse(&target.url)?)
            .header(CONTENT_TYPE, "application/json")
            .body(Full::new(Bytes::from(message)))
            .map_err(|cause| Error::caused_by(ErrorKind::Internal, "cannot create the request for an event", cause))?;
        let token = self.notifications.token(target);
        let token =
            token.map_err(|cause| Error::caused_by(ErrorKind::Internal, "cannot decrypt the target's token", cause))?;
        if let Some(token) = token {
            let has_scheme = self.notifications.has_minio_tokens() && dialect::events::has_scheme(&token);
            let scheme: &[u8] = if has_scheme { b"" } else { b"Bearer " };
            let mut credentials = HeaderValue::from_bytes(&[scheme, &token[..]].concat())
                .map_err(|cause| Error::caused_by(ErrorKind::Conflict, "cannot send the token of the target", cause))?;
            credentials.set_sensitive(true);
            request.headers_mut().insert(AUTHORIZATION, credentials);
        }
        Ok(request)
    }
}

/// Converts a target's response to the result of the delivery, which also says whether later events must wait or stop.
fn delivery_result(status: StatusCode, headers: &HeaderMap) -> Result<(), DeliveryError> {
    let message = format!("the target responded with {status}");
    match (status, parse_retry_after(headers)) {
        (status, _) if status.is_success() => Ok(()),
        (StatusCode::GONE, _) => Err(DeliveryError::Gone(format!(
            "{message}: nothing is sent to it until you run `onggi admin notification-target add` again"
        ))),
        (_, Some(retry_after)) => {
            let reason = format!("{message} and asked to retry after {} s", retry_after.as_secs());
            Err(DeliveryError::Unavailable { reason, retry_after: Some(retry_after) })
        }
        (_, None) => Err(DeliveryError::Refused(message)),
    }
}

/// Parses `Retry-After`, which is a number of seconds or a date (RFC 9110 §10.2.3).
fn parse_retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    let until = |end: SystemTime| end.duration_since(SystemTime::now()).unwrap_or_default();
    text.parse().map(Duration::from_secs).ok().or_else(|| httpdate::parse_http_date(text).ok().map(until))
}

impl NotificationLink for Webhooks {
    fn send(
        &self,
        target: Arc<NotificationTargetRecord>,
        event: Event,
    ) -> BoxFuture<'static, Result<(), DeliveryError>> {
        let webhooks = self.clone();
        let message = self.message(&event).to_string();
        async move { webhooks.deliver(&target, message).await }.boxed()
    }

    fn publish(&self, target: Arc<NotificationTargetRecord>, events: Vec<Event>) -> BoxFuture<'_, PageResult> {
        let messages: Vec<Message> = events.iter().map(|event| Message::new(self.message(event))).collect();
        Box::pin(async move {
            let Receipt { is_confirmed, problem, is_unavailable } = self.brokers.publish(&target, &messages).await;
            let confirmed = events.iter().zip(is_confirmed).filter(|(_, is_confirmed)| *is_confirmed);
            let clocks = confirmed.map(|(event, _)| event.clock).collect();
            PageResult { clocks, problem: problem.unwrap_or_default(), is_unavailable }
        })
    }

    fn close_idle_connections(&self) {
        self.brokers.close_idle_connections();
    }
}

impl ReadEventTransport for Webhooks {
    fn send_reads<'a>(
        &'a self,
        target: &'a NotificationTargetRecord,
        reads: &'a [ReadEvent],
    ) -> BoxFuture<'a, Vec<Result<(), DeliveryError>>> {
        join_all(reads.iter().map(|read| self.deliver(target, self.read_message(read).to_string()))).boxed()
    }
}

fn guarded_client(endpoints: Endpoints, authority_pem: Option<&str>) -> anyhow::Result<HttpClient<Full<Bytes>>> {
    ClientBuilder::new(Dialer::Guarded(Arc::new(endpoints)))
        .trust_pem(authority_pem)
        .allow_plain_http()
        .setup_timeout(RESPONSE_TIMEOUT)
        .idle_timeout(IDLE_MAX)
        .build()
        .context("cannot set up TLS for webhooks")
}

fn parse(url: &str) -> Result<Uri> {
    let uri = url.parse::<Uri>().ok().filter(|uri| matches!(uri.scheme_str(), Some("http" | "https")));
    let uri = uri.filter(|uri| uri.authority().is_some_and(|authority| !authority.as_str().contains('@')));
    uri.ok_or_else(|| {
        // A broker's URL with a mistyped scheme may have its password before an `@`.
        let shown = url.rsplit_once('@').map_or(url.to_owned(), |(_, location)| format!("…@{location}"));
        let advice = "use https://HOST:PORT/PATH, or the scheme of a broker";
        Error::new(ErrorKind::Conflict, format!("`{shown}` is not a valid URL of a target: {advice}"))
    })
}

fn host_port_of(uri: &Uri) -> Result<String> {
    let host = uri.host().ok_or_else(|| Error::new(ErrorKind::Conflict, format!("`{uri}` has no host")))?;
    let default_port = if uri.scheme_str() == Some("https") { 443 } else { 80 };
    Ok(format!("{host}:{}", uri.port_u16().unwrap_or(default_port)))
}

#[cfg(test)]
mod tests {
    use std::error::Error as _;

    use tokio::net::TcpListener;
    use tokio::time::error::Elapsed;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_connection_that_is_never_ready_times_out() {
        let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("https://{}/", silent.local_addr().unwrap());
        let endpoints = Endpoints::new(&["127.0.0.0/8".parse().unwrap()], "notifications.allowed_networks");
        let error = guarded_client(endpoints, None).unwrap().get(url.parse().unwrap()).await.unwrap_err();
        assert!(error.source().unwrap().is::<Elapsed>());
    }

    #[tokio::test]
    async fn an_address_that_is_not_allowed_is_not_called() {
        let target = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", target.local_addr().unwrap());
        let endpoints = Endpoints::new(&[], "notifications.allowed_networks");
        let response =
            timeout(RESPONSE_TIMEOUT, guarded_client(endpoints, None).unwrap().get(url.parse().unwrap())).await;
        assert!(root_cause(&response.unwrap().unwrap_err()).contains("`notifications.allowed_networks`"));
    }

    #[test]
    fn a_target_can_ask_for_a_retry_delay() {
        let judged = |status: u16, retry_after: &str| {
            let headers = HeaderMap::from_iter([(RETRY_AFTER, retry_after.parse().unwrap())]);
            delivery_result(StatusCode::from_u16(status).unwrap(), &headers)
        };
        let rest = |response| match response {
            Err(DeliveryError::Unavailable { retry_after: rest, .. }) => rest.map(|rest| rest.as_secs()),
            _ => None,
        };
        assert_eq!(judged(204, "5"), Ok(()));
        assert_eq!(rest(judged(429, " 120 ")), Some(120));
        let in_an_hour = httpdate::fmt_http_date(SystemTime::now() + Duration::from_secs(3600));
        assert!(rest(judged(503, &in_an_hour)).is_some_and(|seconds| (3500..=3600).contains(&seconds)));
        assert_eq!(rest(judged(503, "Sun, 06 Nov 1994 08:49:37 GMT")), Some(0));
        assert!(matches!(judged(503, "soon"), Err(DeliveryError::Refused(why)) if why.contains("503")));
        assert!(matches!(judged(410, "5"), Err(DeliveryError::Gone(why)) if why.contains("410")));
    }

    #[test]
    fn a_refused_url_is_quoted_without_its_password() {
        let error = parse("tcp://user:se@cret@a.example").unwrap_err().to_string();
        assert!(error.contains("`…@a.example`") && !error.contains("cret"), "{error}");
    }

    #[test]
    fn a_target_is_a_web_address() {
        let host_port = |url: &str| host_port_of(&parse(url)?);
        assert_eq!(host_port("https://a.example/events?x=1").unwrap(), "a.example:443");
        assert_eq!(host_port("http://[fd00::1]/").unwrap(), "[fd00::1]:80");
        assert_eq!(host_port("http://10.0.0.1:8080").unwrap(), "10.0.0.1:8080");
        for other in ["a.example", "/events", "ftp://a.example", "https://user:secret@a.example", "http://", ""] {
            assert_eq!(host_port(other).unwrap_err().kind(), ErrorKind::Conflict, "{other}");
        }
    }
}
