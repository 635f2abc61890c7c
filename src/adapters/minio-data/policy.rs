//! MinIO's policies: the built-in policies, and the stored form, whose mark gives a policy MinIO's meaning.

use onggi_formats::minio_policy::{marked, unmarked};
use serde_json::{Value, json};

pub const BUILT_IN: [&str; 5] = ["consoleAdmin", "diagnostics", "readonly", "readwrite", "writeonly"];

/// The `Sid` of the statements that were added below format level 4, when a policy was stored in Amazon's terms.
const ADDED: &str = "AddedByOnggi";

const DIAGNOSTICS: [&str; 8] = [
    "admin:BandwidthMonitor",
    "admin:ConsoleLog",
    "admin:OBDInfo",
    "admin:Profiling",
    "admin:Prometheus",
    "admin:ServerInfo",
    "admin:ServerTrace",
    "admin:TopLocksInfo",
];

pub fn built_in(name: &str) -> Option<Value> {
    let everywhere = |actions: &[&str]| json!({"Effect": "Allow", "Action": actions, "Resource": ["arn:aws:s3:::*"]});
    let statements = match name {
        "consoleAdmin" => vec![
            json!({"Effect": "Allow", "Action": ["admin:*"]}),
            json!({"Effect": "Allow", "Action": ["kms:*"]}),
            everywhere(&["s3:*"]),
        ],
        "diagnostics" => vec![everywhere(&DIAGNOSTICS)],
        "readonly" => vec![everywhere(&["s3:GetBucketLocation", "s3:GetObject"])],
        "readwrite" => vec![everywhere(&["s3:*"])],
        "writeonly" => vec![everywhere(&["s3:PutObject"])],
        _ => return None,
    };
    Some(json!({"Version": "2012-10-17", "Statement": statements}))
}

/// Returns the document to store for a policy that MinIO has accepted, or `None` if the value is no policy. A policy
/// without statements allows nothing.
pub fn to_stored(policy: &Value) -> Option<String> {
    policy.is_object().then(|| marked(&policy.to_string()))
}

/// Returns a stored document as MinIO's clients see it.
pub fn to_original(stored: &str) -> Value {
    if let Some(document) = unmarked(stored) {
        return serde_json::from_str(document).unwrap_or_default();
    }
    let policy: Value = serde_json::from_str(stored).unwrap_or_default();
    let statements: Vec<_> = list(&policy["Statement"]).filter(|statement| statement["Sid"] != ADDED).collect();
    json!({"Version": "2012-10-17", "Statement": statements})
}

/// Returns whether the document is a policy of MinIO's that was stored in Amazon's terms, below format level 4.
pub fn is_translation(stored: &str) -> bool {
    let policy: Value = serde_json::from_str(stored).unwrap_or_default();
    list(&policy["Statement"]).any(|statement| statement["Sid"] == ADDED)
}

/// Iterates over a policy element, which may be a list or a single item.
pub fn list(value: &Value) -> impl Iterator<Item = &Value> {
    match value {
        Value::Array(items) => items.iter(),
        Value::Null => [].iter(),
        item => std::slice::from_ref(item).iter(),
    }
}

#[cfg(test)]
mod tests {
    use onggi_services::ObjectKey;
    use onggi_services::access::policy::{Access, AccessTarget, Action, Policy, Requester, minio};
    use serde_json::{Value, json};

    use super::{BUILT_IN, built_in, to_original, to_stored};

    #[test]
    fn built_in_policies_are_understood_and_read_back() {
        for policy in BUILT_IN.map(|name| built_in(name).unwrap()) {
            let stored = to_stored(&policy).unwrap();
            Policy::parse_identity_policy(&stored).unwrap();
            assert_eq!(to_original(&stored), policy);
            assert_eq!(to_original(&minio::mark_new(&policy.to_string(), None).unwrap()), policy);
        }
    }

    fn may_read(statements: &Value, bucket: &str) -> bool {
        let policy = Policy::parse_identity_policy(&to_stored(&json!({"Statement": statements})).unwrap()).unwrap();
        let read = Access::new(Action::GetObject, AccessTarget::Object(ObjectKey::parse("a").unwrap()));
        policy.allows(Requester { bucket, ..Requester::for_user(None) }, &read)
    }

    #[test]
    fn empty_elements_are_ignored_and_an_empty_policy_allows_nothing() {
        let statement = json!({"Sid": "", "Effect": "Allow", "Action": ["s3:*"], "NotAction": [],
            "Resource": ["arn:aws:s3:::jars/*"], "NotResource": [], "Condition": {}});
        assert!(may_read(&statement, "jars") && !may_read(&statement, "pots"));
        assert!(!may_read(&json!([]), "jars") && !may_read(&Value::Null, "jars"));
    }
}
