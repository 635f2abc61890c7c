//! Counts what MinIO reports of S3 requests and Onggi's own metrics lack: the requests and the traffic of each bucket,
//! the requests in flight, and the time to the first byte.
//!
//! Invariant: clients cannot create series by naming buckets. A bucket gets counters only if a request to it has
//! succeeded or the last scrape has found it, and at most `BUCKETS_MAX` buckets have counters.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use http::Request;
use onggi_gateway::access_log::{EndedRequest, RequestObserver};
use onggi_gateway::body::RequestBody;
use onggi_s3::S3Api;
use onggi_s3::router::Operation;
use parking_lot::Mutex;

use crate::metrics::page::{Names, Page};
use crate::watch;

const BUCKETS_MAX: usize = 500;

const IN_FLIGHT: Names = ["s3_requests_inflight_total", "api_requests_inflight_total"];
const FIRST_BYTE: Names = ["s3_requests_ttfb_seconds_distribution", "api_requests_ttfb_seconds_distribution"];
const BUCKET_IN_FLIGHT: Names = ["bucket_requests_inflight_total", "bucket_api_inflight_total"];
const BUCKET_FIRST_BYTE: Names = ["bucket_requests_ttfb_seconds_distribution", "bucket_api_ttfb_seconds_distribution"];

/// The bounds of MinIO's histogram of the time to the first byte, and their labels.
const FIRST_BYTE_BOUNDS: [(Duration, &str); 9] = [
    (Duration::from_millis(50), "0.050"),
    (Duration::from_millis(100), "0.100"),
    (Duration::from_millis(250), "0.250"),
    (Duration::from_millis(500), "0.500"),
    (Duration::from_secs(1), "1.000"),
    (Duration::from_millis(2500), "2.500"),
    (Duration::from_secs(5), "5.000"),
    (Duration::from_secs(10), "10.000"),
    (Duration::MAX, "+Inf"),
];

#[derive(Clone, Default)]
pub struct RequestCounters(Arc<Mutex<Counters>>);

#[derive(Default)]
struct Counters {
    /// Holds only calls that are in flight, so the limit on connections bounds it.
    in_flight: HashMap<Call, u64>,
    operations: BTreeMap<&'static str, OperationCounts>,
    buckets: HashMap<String, BucketCounts>,
    /// The buckets that existed at the last scrape.
    existing: HashSet<String>,
    listed_at: Option<Instant>,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct Call {
    operation: &'static str,
    bucket: Option<String>,
}

#[derive(Clone, Default)]
struct OperationCounts {
    total: u64,
    client_errors: u64,
    server_errors: u64,
    canceled: u64,
    /// For each of `FIRST_BYTE_BOUNDS`, the responses that began within it.
    first_byte: [u64; FIRST_BYTE_BOUNDS.len()],
}

#[derive(Clone)]
struct BucketCounts {
    /// When the counting began. An older list of buckets may lack this bucket.
    since: Instant,
    operations: BTreeMap<&'static str, OperationCounts>,
    bytes_received: u64,
    bytes_sent: u64,
}

struct RunningCall {
    counters: RequestCounters,
    call: Call,
}

impl RequestObserver for RunningCall {
    fn ended(self: Box<Self>, request: &EndedRequest) {
        let Self { counters, call } = *self;
        counters.0.lock().end(call, request);
    }
}

impl Call {
    fn from_request(request: &Request<RequestBody>, s3: &S3Api) -> Option<Self> {
        let (operation, target) = if watch::is_watch_request(request, s3) {
            (watch::OPERATION, s3.target_of(request.uri(), request.headers())?)
        } else {
            // MinIO does not count preflight requests, and they can succeed without a bucket.
            let route = s3.route_of(request).filter(|route| route.operation != Operation::Preflight)?;
            (route.operation.name(), route.target)
        };
        Some(Self { operation, bucket: target.bucket().ok().map(|bucket| bucket.as_str().to_owned()) })
    }
}

impl OperationCounts {
    fn add(&mut self, request: &EndedRequest) {
        self.total += 1;
        match request.status {
            400..=498 => self.client_errors += 1,
            499 => self.canceled += 1,
            500.. => self.server_errors += 1,
            _ => {}
        }
        let Some(time) = request.time_to_response else { return };
        for (count, (bound, _)) in self.first_byte.iter_mut().zip(FIRST_BYTE_BOUNDS) {
            *count += u64::from(time <= bound);
        }
    }
}

impl Counters {
    fn end(&mut self, call: Call, request: &EndedRequest) {
        if let Some(running) = self.in_flight.get_mut(&call) {
            *running -= 1;
            if *running == 0 {
                self.in_flight.remove(&call);
            }
        }
        self.operations.entry(call.operation).or_default().add(request);

        let Some(bucket) = call.bucket else { return };
        let has_succeeded = (200..300).contains(&request.status);
        if has_succeeded && call.operation == Operation::DeleteBucket.name() {
            self.buckets.remove(&bucket);
            self.existing.remove(&bucket);
            return;
        }
        let has_space = self.buckets.len() < BUCKETS_MAX;
        let counts = match self.buckets.entry(bucket) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) if has_space && (has_succeeded || self.existing.contains(entry.key())) => {
                let since = Instant::now();
                entry.insert(BucketCounts { since, operations: BTreeMap::new(), bytes_received: 0, bytes_sent: 0 })
            }
            Entry::Vacant(_) => return,
        };
        counts.operations.entry(call.operation).or_default().add(request);
        counts.bytes_received += request.bytes_received;
        counts.bytes_sent += request.bytes_sent;
    }
}

impl RequestCounters {
    /// Counts a request as in flight, and returns the observer of its end. Returns `None` if it is no S3 operation.
    pub fn observe(&self, request: &Request<RequestBody>, s3: &S3Api) -> Option<Box<dyn RequestObserver>> {
        Some(self.begin(Call::from_request(request, s3)?))
    }

    fn begin(&self, call: Call) -> Box<dyn RequestObserver> {
        *self.0.lock().in_flight.entry(call.clone()).or_default() += 1;
        Box::new(RunningCall { counters: self.clone(), call })
    }

    /// Takes the names of the buckets that existed at `listed_at`, and drops the counters of deleted buckets.
    pub fn set_buckets(&self, names: HashSet<String>, listed_at: Instant) {
        let mut counters = self.0.lock();
        // A scrape may bring the same list again, which would still have the buckets that were deleted since.
        if counters.listed_at.replace(listed_at) == Some(listed_at) {
            return;
        }
        counters.buckets.retain(|name, counts| counts.since >= listed_at || names.contains(name));
        counters.existing = names;
    }

    /// Adds the figures of all buckets together.
    pub fn report_totals(&self, page: &mut Page) {
        // The figures are copied, so that requests do not wait while the page is written.
        let counters = self.0.lock();
        let operations = counters.operations.clone();
        let in_flight = counters.in_flight.clone();
        drop(counters);

        for (operation, counts) in operations {
            let labels = page.operation_labels(operation);
            page.gauge([IN_FLIGHT[0], ""], &labels.pairs(&[]), 0.0);
            for ((_, bound), count) in FIRST_BYTE_BOUNDS.into_iter().zip(counts.first_byte) {
                page.gauge_or_counter(FIRST_BYTE, &labels.pairs(&[("le", bound)]), count as f64);
            }
        }
        for (call, running) in in_flight {
            let labels = page.operation_labels(call.operation);
            page.gauge(IN_FLIGHT, &labels.pairs(&[]), running as f64);
        }
    }

    /// Adds the figures of each bucket, or of `only` this one.
    pub fn report_buckets(&self, page: &mut Page, only: Option<&str>) {
        let is_wanted = |name: &str| only.is_none_or(|only| only == name);
        let counters = self.0.lock();
        let wanted = counters.buckets.iter().filter(|(name, _)| is_wanted(name));
        let buckets: Vec<(String, BucketCounts)> =
            wanted.map(|(name, counts)| (name.clone(), counts.clone())).collect();
        let has_space = counters.buckets.len() < BUCKETS_MAX;
        let mut in_flight = Vec::new();
        for (call, running) in &counters.in_flight {
            if let Some(name) = &call.bucket
                && is_wanted(name)
                && (counters.buckets.contains_key(name) || (has_space && counters.existing.contains(name)))
            {
                in_flight.push((name.clone(), call.operation, *running));
            }
        }
        drop(counters);

        for (name, counts) in &buckets {
            report_bucket(page, name, counts);
        }
        for (name, operation, running) in in_flight {
            let labels = page.operation_labels(operation);
            page.gauge(BUCKET_IN_FLIGHT, &labels.pairs(&[("bucket", name.as_str())]), running as f64);
        }
    }
}

/// As in MinIO, figures of zero are left out, except in histograms and for the requests in flight of version 2.
fn report_bucket(page: &mut Page, name: &str, bucket: &BucketCounts) {
    let bucket_label = ("bucket", name);
    for (operation, counts) in &bucket.operations {
        let labels = page.operation_labels(operation);
        let pairs = labels.pairs(&[bucket_label]);
        page.gauge([BUCKET_IN_FLIGHT[0], ""], &pairs, 0.0);
        for (names, count) in [
            (["bucket_requests_total", "bucket_api_total"], counts.total),
            (["bucket_requests_4xx_errors_total", "bucket_api_4xx_errors_total"], counts.client_errors),
            (["bucket_requests_5xx_errors_total", "bucket_api_5xx_errors_total"], counts.server_errors),
            (["bucket_requests_canceled_total", "bucket_api_canceled_total"], counts.canceled),
        ] {
            if count > 0 {
                page.counter(names, &pairs, count as f64);
            }
        }
        for ((_, bound), count) in FIRST_BYTE_BOUNDS.into_iter().zip(counts.first_byte) {
            page.gauge_or_counter(BUCKET_FIRST_BYTE, &labels.pairs(&[bucket_label, ("le", bound)]), count as f64);
        }
    }
    let labels = if page.is_version_3() { vec![bucket_label, ("type", "s3")] } else { vec![bucket_label] };
    for (names, bytes) in [
        (["bucket_traffic_received_bytes", "bucket_api_traffic_received_bytes"], bucket.bytes_received),
        (["bucket_traffic_sent_bytes", "bucket_api_traffic_sent_bytes"], bucket.bytes_sent),
    ] {
        if bytes > 0 {
            page.gauge_or_counter(names, &labels, bytes as f64);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn begin(counters: &RequestCounters, operation: &'static str, bucket: &str) -> Box<dyn RequestObserver> {
        counters.begin(Call { operation, bucket: Some(bucket.to_owned()) })
    }

    fn ended(status: u16) -> EndedRequest {
        EndedRequest { status, time_to_response: Some(Duration::from_millis(70)), bytes_received: 3, bytes_sent: 5 }
    }

    fn text(counters: &RequestCounters) -> String {
        let mut page = Page::version_2("s", false);
        counters.report_buckets(&mut page, None);
        page.text()
    }

    #[test]
    fn a_request_is_in_flight_and_then_counted_by_its_outcome() {
        let counters = RequestCounters::default();
        counters.set_buckets(HashSet::from(["jars".to_owned()]), Instant::now());
        let running = [404, 499, 503, 200].map(|status| (begin(&counters, "UploadPart", "jars"), status));
        assert!(text(&counters).contains(r#"inflight_total{api="putobjectpart",bucket="jars",server="s"} 4"#));
        for (observer, status) in running {
            observer.ended(&ended(status));
        }
        let text = text(&counters);
        for line in [
            r#"requests_inflight_total{api="putobjectpart",bucket="jars",server="s"} 0"#,
            r#"requests_total{api="putobjectpart",bucket="jars",server="s"} 4"#,
            r#"4xx_errors_total{api="putobjectpart",bucket="jars",server="s"} 1"#,
            r#"5xx_errors_total{api="putobjectpart",bucket="jars",server="s"} 1"#,
            r#"canceled_total{api="putobjectpart",bucket="jars",server="s"} 1"#,
            r#"bucket="jars",le="0.050",server="s"} 0"#,
            r#"bucket="jars",le="0.100",server="s"} 4"#,
            r#"received_bytes{bucket="jars",server="s"} 12"#,
            r#"sent_bytes{bucket="jars",server="s"} 20"#,
        ] {
            assert!(text.contains(line), "{line} not in\n{text}");
        }
        assert!(counters.0.lock().in_flight.is_empty());
    }

    #[test]
    fn only_buckets_that_exist_have_series() {
        let counters = RequestCounters::default();
        let before = Instant::now();
        let running = begin(&counters, "GetObject", "invented");
        assert_eq!(text(&counters), "");
        running.ended(&ended(403));
        begin(&counters, "GetObject", "deleted-here").ended(&ended(200));
        begin(&counters, "DeleteBucket", "deleted-here").ended(&ended(204));
        assert_eq!(text(&counters), "");

        begin(&counters, "GetObject", "deleted-elsewhere").ended(&ended(200));
        counters.set_buckets(HashSet::new(), before);
        assert!(text(&counters).contains("deleted-elsewhere"), "the list is older than the bucket");
        counters.set_buckets(HashSet::new(), Instant::now() + Duration::from_secs(1));
        assert_eq!(text(&counters), "");
    }

    #[test]
    fn an_old_list_does_not_bring_a_deleted_bucket_back() {
        let counters = RequestCounters::default();
        let listed_at = Instant::now();
        let scrape = || counters.set_buckets(HashSet::from(["jars".to_owned()]), listed_at);
        scrape();
        begin(&counters, "DeleteBucket", "jars").ended(&ended(204));
        scrape();
        begin(&counters, "GetObject", "jars").ended(&ended(404));
        assert_eq!(text(&counters), "");
    }

    #[test]
    fn a_bucket_beyond_the_limit_is_counted_once_another_is_deleted() {
        let counters = RequestCounters::default();
        for number in 0..BUCKETS_MAX {
            begin(&counters, "GetObject", &format!("b{number}")).ended(&ended(200));
        }
        begin(&counters, "GetObject", "late").ended(&ended(200));
        assert!(!text(&counters).contains(r#"bucket="late""#));
        begin(&counters, "DeleteBucket", "b0").ended(&ended(204));
        begin(&counters, "GetObject", "late").ended(&ended(200));
        assert!(text(&counters).contains(r#"bucket="late""#));
    }
}
