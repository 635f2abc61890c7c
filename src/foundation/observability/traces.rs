//! Traces have a span for each request and one for each of its steps, in the JSON of OpenTelemetry's protocol (OTLP).
//! This module samples requests and names the attributes, with OpenTelemetry's names where it has one.

use std::num::NonZeroU32;
use std::time::{Duration, Instant, SystemTime};

use http::HeaderMap;
use serde_json::{Value, json};

use crate::access::Note;
use crate::export::Queue;
use crate::logging::machine;
use crate::recent::Finished;

const KIND_INTERNAL: u8 = 1;
const KIND_SERVER: u8 = 2;
const STATUS_ERROR: u8 = 2;

pub struct Traces {
    queue: Queue,
    one_in: NonZeroU32,
}

/// The trace that a request belongs to.
#[derive(Debug, PartialEq, Eq)]
pub struct Traced {
    trace: u128,
    /// The client's span.
    parent: Option<u64>,
}

impl Traces {
    pub fn new(queue: Queue, one_in: NonZeroU32) -> Self {
        Self { queue, one_in }
    }

    /// Decides whether to trace a request. If the client sends `traceparent`, its flag decides.
    pub fn sample(&self, headers: &HeaderMap) -> Option<Traced> {
        match headers.get("traceparent").and_then(|value| parse_parent(value.to_str().ok()?)) {
            Some((traced, is_sampled)) => is_sampled.then_some(traced),
            None => {
                let is_sampled = rand::random::<u32>().is_multiple_of(self.one_in.get());
                is_sampled.then(|| Traced { trace: rand::random::<u128>() | 1, parent: None })
            }
        }
    }

    pub fn request(&self, traced: &Traced, started_at: Instant, note: &Note, finished: &Finished) {
        let now = Instant::now();
        let id = rand::random::<u64>() | 1;
        let unix = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or(Duration::ZERO);
        let nanos = |at: Instant| unix.saturating_sub(now - at).as_nanos().to_string();
        let span = |id: u64, parent: Option<u64>, name: &str, kind: u8, (start, end): (Instant, Instant)| {
            json!({
                "traceId": format!("{:032x}", traced.trace),
                "spanId": format!("{id:016x}"),
                "parentSpanId": parent.map(|parent| format!("{parent:016x}")).unwrap_or_default(),
                "name": name,
                "kind": kind,
                "startTimeUnixNano": nanos(start),
                "endTimeUnixNano": nanos(end),
            })
        };
        let name = format!("{} {}", finished.api, finished.operation);
        let mut request_span = span(id, traced.parent, &name, KIND_SERVER, (started_at, now));
        request_span["attributes"] = attributes(finished);
        if finished.status >= 500 {
            request_span["status"] = json!({ "code": STATUS_ERROR });
        }
        self.queue.push(request_span.to_string());
        for (name, start, end) in &note.steps {
            self.queue.push(span(rand::random::<u64>() | 1, Some(id), name, KIND_INTERNAL, (*start, *end)).to_string());
        }
    }
}

/// Returns the request that exports these spans.
pub fn document(spans: &[String]) -> String {
    let resource =
        [("service.name", "onggi"), ("service.version", env!("CARGO_PKG_VERSION")), ("host.name", machine())];
    let resource = json!({ "attributes": resource.map(|(key, value)| text(key, value)) });
    let scope = format!(r#"{{"scope":{{"name":"onggi"}},"spans":[{}]}}"#, spans.join(","));
    format!(r#"{{"resourceSpans":[{{"resource":{resource},"scopeSpans":[{scope}]}}]}}"#)
}

fn text(key: &str, value: &str) -> Value {
    json!({ "key": key, "value": { "stringValue": value } })
}

fn attributes(finished: &Finished) -> Value {
    let texts = [
        ("http.request.method", Some(&finished.method)),
        ("url.path", Some(&finished.path)),
        ("client.address", Some(&finished.client)),
        ("user.name", finished.user.as_ref()),
        ("error.type", finished.error_code.as_ref()),
        ("onggi.request_id", Some(&finished.request_id)),
    ];
    let numbers = [
        ("http.response.status_code", finished.status.into()),
        ("http.request.body.size", finished.bytes_received),
        ("http.response.body.size", finished.bytes_sent),
    ];
    let number = |(key, value): (&str, u64)| json!({ "key": key, "value": { "intValue": value.to_string() } });
    let texts = texts.into_iter().filter_map(|(key, value)| Some(text(key, value?)));
    texts.chain(numbers.map(number)).collect()
}

/// Parses `00-TRACE-SPAN-FLAGS` (W3C Trace Context), and returns whether the client records the trace.
fn parse_parent(header: &str) -> Option<(Traced, bool)> {
    let mut parts = header.split('-');
    let mut next = |digits: usize| {
        let part = parts.next().filter(|part| part.len() == digits && part.bytes().all(|b| b.is_ascii_hexdigit()))?;
        u128::from_str_radix(part, 16).ok()
    };
    let version = next(2)?;
    let trace = next(32)?;
    let parent = next(16)?;
    let flags = next(2)?;
    (version != 0xFF && trace != 0 && parent != 0)
        .then_some((Traced { trace, parent: Some(parent as u64) }, flags & 1 == 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_valid_parent_is_followed() {
        let trace = format!("{:032x}", 7);
        let span = format!("{:016x}", 9);
        let traced = || Traced { trace: 7, parent: Some(9) };
        assert_eq!(parse_parent(&format!("00-{trace}-{span}-01")), Some((traced(), true)));
        assert_eq!(parse_parent(&format!("00-{trace}-{span}-00")), Some((traced(), false)));
        for bad in [format!("ff-{trace}-{span}-01"), format!("00-{:032x}-{span}-01", 0), format!("00-7-{span}-01")] {
            assert_eq!(parse_parent(&bad), None, "{bad}");
        }
    }
}
