//! MinIO's policies: the built-in ones, how one is stored so that it means the same here, and its `admin:` actions.
//! Invariant: only an Allow that names `admin:` actions, without a condition, opens the admin API. Any Deny that may
//! apply closes it.

use serde_json::{Value, json};

use crate::fault::{Fault, Result};

pub const BUILT_IN: [&str; 5] = ["consoleAdmin", "diagnostics", "readonly", "readwrite", "writeonly"];

/// The `Sid` of statements that `stored` adds.
const ADDED: &str = "AddedByOnggi";

/// Where a request names a version, MinIO asks for the first action, and S3 for the second.
const OF_VERSIONS: [(&str, &str); 5] = [
    ("s3:GetObject", "s3:GetObjectVersion"),
    ("s3:GetObjectTagging", "s3:GetObjectVersionTagging"),
    ("s3:PutObjectTagging", "s3:PutObjectVersionTagging"),
    ("s3:DeleteObjectTagging", "s3:DeleteObjectVersionTagging"),
    ("s3:DeleteObject", DELETE_VERSION),
];
const DELETE_VERSION: &str = "s3:DeleteObjectVersion";

pub fn built_in(name: &str) -> Option<Value> {
    let actions: &[&str] = match name {
        "consoleAdmin" => &["admin:*", "kms:*", "s3:*"],
        "diagnostics" => &["admin:Prometheus", "admin:ServerInfo"],
        "readonly" => &["s3:GetBucketLocation", "s3:GetObject"],
        "readwrite" => &["s3:*"],
        "writeonly" => &["s3:PutObject"],
        _ => return None,
    };
    let statement = json!({"Effect": "Allow", "Action": actions, "Resource": ["arn:aws:s3:::*"]});
    Some(json!({"Version": "2012-10-17", "Statement": [statement]}))
}

/// Returns the document to store for one of MinIO.
pub fn stored(policy: &Value) -> Result<String> {
    let mut statements: Vec<Value> = list(&policy["Statement"]).cloned().collect();
    if statements.is_empty() {
        return Err(Fault::refused("XMinioMalformedIAMPolicy", "The policy has no statement"));
    }
    let mut added = Vec::new();
    for statement in statements.iter_mut().filter_map(Value::as_object_mut) {
        // MinIO reads a policy of a bucket as that of a user, too.
        statement.remove("Principal");
        // Its console writes the elements that a statement does not use, too.
        let is_unused = |name: &str, value: &Value| match name {
            "Sid" => value == "",
            "NotAction" | "NotResource" => value.as_array().is_some_and(Vec::is_empty),
            "Condition" => value.as_object().is_some_and(|conditions| conditions.is_empty()),
            _ => false,
        };
        statement.retain(|name, value| !is_unused(name, value));
        let actions = statement.get("Action").cloned().unwrap_or_default();
        let is_of_s3 = |action: &Value| action.as_str().is_none_or(|action| action == "*" || action.starts_with("s3:"));
        if list(&actions).next().is_some() && !list(&actions).any(is_of_s3) && !statement.contains_key("NotResource") {
            statement.entry("Resource").or_insert(json!("*"));
        }
        let resources = statement.get("Resource").cloned().unwrap_or_default();
        let buckets: Vec<Value> = list(&resources).filter_map(bucket_of_all_objects).map(Value::from).collect();
        let may_be_of_bucket =
            |action: &str| ["*", "Bucket", "Configuration"].iter().any(|part| action.contains(*part));
        if buckets.iter().any(|bucket| list(&resources).all(|named| named != bucket))
            && list(&actions).filter_map(Value::as_str).any(may_be_of_bucket)
        {
            let (mut copy, all) = (statement.clone(), list(&resources).cloned().chain(buckets).collect::<Value>());
            copy.extend([("Sid".to_owned(), json!(ADDED)), ("Resource".to_owned(), all)]);
            added.push(Value::Object(copy));
        }
        let is_deny = statement.get("Effect").is_some_and(|effect| effect == "Deny");
        let of_versions = OF_VERSIONS.iter().filter(|(action, _)| list(&actions).any(|named| named == action));
        let more: Vec<&str> =
            of_versions.map(|pair| pair.1).filter(|more| is_deny || *more != DELETE_VERSION).collect();
        if !more.is_empty() {
            let mut copy = statement.clone();
            copy.extend([("Sid".to_owned(), json!(ADDED)), ("Action".to_owned(), json!(more))]);
            added.push(copy.into());
        }
    }
    // MinIO asks for no permission to use a named key.
    added.push(
        json!({"Sid": ADDED, "Effect": "Allow", "Action": ["kms:Decrypt", "kms:GenerateDataKey"], "Resource": "*"}),
    );
    statements.extend(added);
    Ok(json!({"Version": "2012-10-17", "Statement": statements}).to_string())
}

/// In MinIO, `BUCKET/*` stands for the bucket, too. Returns `BUCKET`, unless its wildcards would then match other objects.
fn bucket_of_all_objects(resource: &Value) -> Option<&str> {
    let bucket = resource.as_str()?.strip_suffix("/*")?;
    (!bucket.trim_end_matches('*').contains(['*', '?', '/'])).then_some(bucket)
}

/// Returns a stored document as its author wrote it.
pub fn shown(stored: &str) -> Value {
    let policy: Value = serde_json::from_str(stored).unwrap_or_default();
    let statements: Vec<_> = list(&policy["Statement"]).filter(|statement| statement["Sid"] != ADDED).collect();
    json!({"Version": "2012-10-17", "Statement": statements})
}

/// What the policies of an identity say about the admin API.
pub struct AdminRights(Vec<Value>);

impl AdminRights {
    pub fn of<'a>(documents: impl Iterator<Item = &'a str>) -> Self {
        let statements = |document| list(&shown(document)["Statement"]).cloned().collect::<Vec<_>>();
        Self(documents.flat_map(statements).collect())
    }

    /// `action` is without `admin:`.
    pub fn allow(&self, action: &str) -> bool {
        let is_plain = |said: &&Value| said["Condition"].as_object().is_none_or(|conditions| conditions.is_empty());
        let allows = self.0.iter().filter(|said| said["Effect"] == "Allow").filter(is_plain);
        let mut patterns = allows.flat_map(|said| list(&said["Action"])).filter_map(Value::as_str);
        let is_named = |pattern: &str| pattern == "*" || pattern == action;
        !self.deny(action) && patterns.any(|pattern| pattern.strip_prefix("admin:").is_some_and(is_named))
    }

    pub fn deny(&self, action: &str) -> bool {
        let action = format!("admin:{action}").to_ascii_lowercase();
        let may_match = |pattern: &str| match pattern.to_ascii_lowercase().split_once(['*', '?']) {
            Some((beginning, _)) => action.starts_with(beginning),
            None => pattern.eq_ignore_ascii_case(&action),
        };
        let may_apply = |said: &Value| {
            !said["NotAction"].is_null() || list(&said["Action"]).filter_map(Value::as_str).any(may_match)
        };
        self.0.iter().any(|said| said["Effect"] == "Deny" && may_apply(said))
    }
}

/// Policies write a list of one as its item.
fn list(value: &Value) -> impl Iterator<Item = &Value> {
    match value {
        Value::Array(items) => items.iter(),
        Value::Null => [].iter(),
        item => std::slice::from_ref(item).iter(),
    }
}

#[cfg(test)]
mod tests {
    use onggi_services::access::policy::Policy;
    use serde_json::{Value, json};

    use super::{AdminRights, BUILT_IN, built_in, shown, stored};

    fn policy(statements: Value) -> Value {
        json!({"Version": "2012-10-17", "Statement": statements})
    }

    #[test]
    fn built_in_policies_are_understood_and_read_back() {
        for policy in BUILT_IN.map(|name| built_in(name).unwrap()) {
            let stored = stored(&policy).unwrap();
            Policy::parse_of_identity(&stored).unwrap();
            assert_eq!(shown(&stored), policy);
        }
    }

    #[test]
    fn versions_cannot_be_deleted_past_a_deny_nor_by_an_allow() {
        let of = |effect| stored(&policy(json!({"Effect": effect, "Action": "s3:DeleteObject", "Resource": "*"})));
        assert!(of("Deny").unwrap().contains("s3:DeleteObjectVersion"));
        assert!(!of("Allow").unwrap().contains("s3:DeleteObjectVersion"));
    }

    #[test]
    fn all_objects_of_a_bucket_include_the_bucket() {
        let of = |resource: &str| {
            let statement = json!({"Sid": "", "Effect": "Allow", "Action": ["s3:*"], "NotAction": [],
                "Resource": [format!("arn:aws:s3:::{resource}")], "NotResource": [], "Condition": {}});
            let stored = stored(&policy(json!([statement]))).unwrap();
            Policy::parse_of_identity(&stored).unwrap();
            stored.matches("arn:aws:s3:::").count() > 1
        };
        assert!(of("jars/*") && of("jars-*/*"));
        assert!(!of("jars/in/*") && !of("*s/*") && !of("jars"));
    }

    #[test]
    fn the_admin_api_needs_a_plain_allow_and_no_deny() {
        let allows = |statements: Value| {
            let stored = stored(&policy(statements)).unwrap();
            AdminRights::of([stored.as_str()].into_iter()).allow("CreateUser")
        };
        let all = json!({"Effect": "Allow", "Action": ["admin:*"]});
        assert!(allows(json!([all])));
        assert!(allows(json!([all, {"Effect": "Deny", "Action": ["admin:DeleteUser", "s3:*"]}])));
        assert!(allows(json!({"Effect": "Allow", "Action": "admin:CreateUser"})));
        assert!(!allows(json!({"Effect": "Allow", "Action": ["*", "s3:*", "admin:ListUsers"]})));
        assert!(!allows(json!({"Effect": "Allow", "Action": "admin:*", "Condition": {"Bool": {"a": "true"}}})));
        for deny in [json!("*"), json!("Admin:create*"), json!(["admin:CreateUser"])] {
            assert!(!allows(json!([all, {"Effect": "Deny", "Action": deny}])), "{deny}");
        }
        assert!(!allows(json!([all, {"Effect": "Deny", "NotAction": "s3:GetObject"}])));
    }
}
