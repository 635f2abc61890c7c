//! A page of metrics. Each figure is added once, with its names in versions 2 and 3, and the page keeps those that its
//! path asks for.

use std::collections::BTreeMap;
use std::fmt::Write;

/// The names of a figure in versions 2 and 3, without `minio_`. A name is empty if that version lacks the figure.
pub type Names = [&'static str; 2];
pub type Labels<'a> = &'a [(&'static str, &'a str)];

/// The groups of version 3, as their paths and the prefixes of their names.
const GROUPS: [(&str, &str); 9] = [
    ("/api/requests", "api_requests_"),
    ("/cluster/erasure-set", "cluster_erasure_set_"),
    ("/cluster/health", "cluster_health_"),
    ("/cluster/usage/buckets", "cluster_usage_buckets_"),
    ("/cluster/usage/objects", "cluster_usage_objects_"),
    ("/system/cpu", "system_cpu_"),
    ("/system/drive", "system_drive_"),
    ("/system/memory", "system_memory_"),
    ("/system/process", "system_process_"),
];

/// The beginnings of the names in version 2 that commit b2f29ef3 has served, which had no `server` label.
const EARLIER_NAMES: [&str; 6] =
    ["bucket_quota_", "bucket_usage_", "cluster_", "node_process_uptime_", "s3_requests_", "s3_traffic_sent_"];

/// Returns MinIO's name of an S3 operation.
fn minio_name(operation: &str) -> &str {
    match operation {
        "CreateBucket" => "PutBucket",
        "CreateMultipartUpload" => "NewMultipartUpload",
        "DeleteBucketReplication" => "DeleteBucketReplicationConfig",
        "DeleteObjects" => "DeleteMultipleObjects",
        "GetBucketAccelerateConfiguration" => "GetBucketAccelerate",
        "GetBucketAcl" => "GetBucketACL",
        "GetBucketLifecycleConfiguration" => "GetBucketLifecycle",
        "GetBucketNotificationConfiguration" => "GetBucketNotification",
        "GetBucketReplication" => "GetBucketReplicationConfig",
        "GetObjectAcl" => "GetObjectACL",
        "GetObjectLockConfiguration" => "GetBucketObjectLockConfig",
        "ListObjects" => "ListObjectsV1",
        "ListParts" => "ListObjectParts",
        "ListenBucketNotification" => "ListenNotification",
        "PostObject" => "PostPolicyBucket",
        "PutBucketAcl" => "PutBucketACL",
        "PutBucketLifecycleConfiguration" => "PutBucketLifecycle",
        "PutBucketNotificationConfiguration" => "PutBucketNotification",
        "PutBucketReplication" => "PutBucketReplicationConfig",
        "PutObjectAcl" => "PutObjectACL",
        "PutObjectLockConfiguration" => "PutBucketObjectLockConfig",
        "UploadPart" => "PutObjectPart",
        "UploadPartCopy" => "CopyObjectPart",
        same => same,
    }
}

/// The labels by which a page names an S3 operation.
pub struct OperationLabels {
    name: String,
    is_version_3: bool,
}

impl OperationLabels {
    /// Returns these labels together with `others`.
    pub fn pairs<'a>(&'a self, others: &[(&'static str, &'a str)]) -> Vec<(&'static str, &'a str)> {
        let name = self.name.as_str();
        let mut pairs = if self.is_version_3 { vec![("name", name), ("type", "s3")] } else { vec![("api", name)] };
        pairs.extend_from_slice(others);
        pairs
    }
}

pub struct Page {
    /// The prefixes of the wanted names in version 3, or `None` in version 2.
    prefixes: Option<Vec<&'static str>>,
    server: String,
    /// The beginnings of the names whose series have no `server` label.
    without_server: &'static [&'static str],
    /// Whether operations keep Amazon's names, as in commit b2f29ef3.
    keeps_earlier_series: bool,
    /// The values, keyed by name and type, and then by labels.
    values: BTreeMap<(&'static str, &'static str), BTreeMap<String, f64>>,
}

impl Page {
    /// A store that commit b2f29ef3 may have run keeps its series, because a further label would start new ones.
    pub fn version_2(server: &str, keeps_earlier_series: bool) -> Self {
        let without_server: &'static [&'static str] = if keeps_earlier_series { &EARLIER_NAMES } else { &[] };
        Self {
            prefixes: None,
            server: server.to_owned(),
            without_server,
            keeps_earlier_series,
            values: BTreeMap::new(),
        }
    }

    /// Returns the page with the groups at or below `path`, if there are any.
    pub fn version_3(server: &str, path: &str) -> Option<Self> {
        let parent = format!("{}/", path.trim_end_matches('/'));
        let groups = GROUPS.iter().filter(|(group, _)| format!("{group}/").starts_with(&parent));
        let prefixes: Vec<&str> = groups.map(|(_, prefix)| *prefix).collect();
        (!prefixes.is_empty()).then(|| Self {
            prefixes: Some(prefixes),
            without_server: &["cluster_"],
            ..Self::version_2(server, false)
        })
    }

    /// Returns the page of version 3 with the requests of a bucket.
    pub fn bucket_version_3(server: &str) -> Self {
        Self { prefixes: Some(vec!["bucket_api_"]), ..Self::version_2(server, false) }
    }

    pub fn operation_labels(&self, operation: &str) -> OperationLabels {
        let name = if self.keeps_earlier_series { operation } else { minio_name(operation) };
        let is_version_3 = self.is_version_3();
        OperationLabels { name: if is_version_3 { name.to_owned() } else { name.to_ascii_lowercase() }, is_version_3 }
    }

    pub fn is_version_3(&self) -> bool {
        self.prefixes.is_some()
    }

    /// Returns whether a page of version 3 has a group whose names begin with `prefix`.
    pub fn has_group(&self, prefix: &str) -> bool {
        self.prefixes.iter().flatten().any(|group| group.starts_with(prefix))
    }

    pub fn gauge(&mut self, names: Names, labels: Labels<'_>, value: f64) {
        self.add(names, "gauge", labels, value);
    }

    pub fn counter(&mut self, names: Names, labels: Labels<'_>, value: f64) {
        self.add(names, "counter", labels, value);
    }

    /// Adds a figure that MinIO declares as a gauge in version 2, and as a counter in version 3.
    pub fn gauge_or_counter(&mut self, names: Names, labels: Labels<'_>, value: f64) {
        let kind = if self.is_version_3() { "counter" } else { "gauge" };
        self.add(names, kind, labels, value);
    }

    fn add(&mut self, names: Names, kind: &'static str, labels: Labels<'_>, value: f64) {
        let name = names[usize::from(self.is_version_3())];
        let is_wanted = self.prefixes.as_ref().is_none_or(|all| all.iter().any(|prefix| name.starts_with(prefix)));
        if name.is_empty() || !is_wanted {
            return;
        }
        let mut labels = labels.to_vec();
        if !self.without_server.iter().any(|start| name.starts_with(start)) {
            labels.push(("server", self.server.as_str()));
        }
        labels.sort_unstable();
        let escaped = |text: &str| text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
        let pairs: Vec<String> = labels.iter().map(|(label, text)| format!("{label}=\"{}\"", escaped(text))).collect();
        let labels = if pairs.is_empty() { String::new() } else { format!("{{{}}}", pairs.join(",")) };
        *self.values.entry((name, kind)).or_default().entry(labels).or_default() += value;
    }

    pub fn text(&self) -> String {
        let mut text = String::new();
        for ((name, kind), values) in &self.values {
            let _ = writeln!(text, "# TYPE minio_{name} {kind}");
            for (labels, value) in values {
                let _ = writeln!(text, "minio_{name}{labels} {value}");
            }
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::Page;

    #[test]
    fn an_earlier_store_keeps_its_series() {
        for (is_earlier, expected) in
            [(true, "cluster_drive_total 1\n"), (false, "cluster_drive_total{server=\"s\"} 1\n")]
        {
            let mut page = Page::version_2("s", is_earlier);
            page.gauge(["cluster_drive_total", ""], &[], 1.0);
            page.gauge(["node_drive_total", ""], &[], 1.0);
            let text = page.text();
            assert!(text.contains(expected) && text.contains("node_drive_total{server=\"s\"} 1\n"), "{text}");
        }
    }

    #[test]
    fn an_earlier_store_keeps_its_names_of_operations() {
        for (is_earlier, expected) in [(true, "uploadpart"), (false, "putobjectpart")] {
            let labels = Page::version_2("s", is_earlier).operation_labels("UploadPart");
            assert_eq!(labels.pairs(&[]), [("api", expected)]);
        }
    }
}
