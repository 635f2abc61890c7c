//! MinIO's policies: the built-in policies, and the translation that makes a policy mean the same in Onggi.

use onggi_formats::policy_action::Action;
use serde_json::{Value, json};

pub const BUILT_IN: [&str; 5] = ["consoleAdmin", "diagnostics", "readonly", "readwrite", "writeonly"];

/// The `Sid` of statements that `to_stored` adds.
const ADDED: &str = "AddedByOnggi";

/// Pairs of actions. For a request about versions, MinIO requires the first action, and S3 the second.
const VERSION_ACTIONS: [(Action, Action); 5] = [
    (Action::ListBucket, Action::ListBucketVersions),
    (Action::GetObject, Action::GetObjectVersion),
    (Action::GetObjectTagging, Action::GetObjectVersionTagging),
    (Action::PutObjectTagging, Action::PutObjectVersionTagging),
    (Action::DeleteObjectTagging, Action::DeleteObjectVersionTagging),
];
/// Pairs of actions in which the second action would bypass a Deny of the first. In MinIO, only a bucket's policy can
/// make it public.
pub(crate) const DENIED_TOO: [(Action, Action); 3] = [
    (Action::DeleteObject, Action::DeleteObjectVersion),
    (Action::PutBucketPolicy, Action::PutBucketAcl),
    (Action::PutBucketPolicy, Action::PutBucketPublicAccessBlock),
];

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

/// Translates a MinIO policy to the document to store. Returns `None` if the policy has no statement.
pub fn to_stored(policy: &Value) -> Option<String> {
    let mut statements: Vec<Value> = list(&policy["Statement"]).cloned().collect();
    if statements.is_empty() {
        return None;
    }
    let mut added = Vec::new();
    for statement in statements.iter_mut().filter_map(Value::as_object_mut) {
        // MinIO also accepts a bucket policy as a user's policy.
        statement.remove("Principal");
        // MinIO's console also writes the elements that a statement does not use.
        let is_unused = |name: &str, value: &Value| match name {
            "Sid" => value == "",
            "NotAction" | "NotResource" => value.as_array().is_some_and(Vec::is_empty),
            "Condition" => value.as_object().is_some_and(|conditions| conditions.is_empty()),
            _ => false,
        };
        statement.retain(|name, value| !is_unused(name, value));
        let actions = statement.get("Action").cloned().unwrap_or_default();
        let is_s3_action =
            |action: &Value| action.as_str().is_none_or(|action| action == "*" || action.starts_with("s3:"));
        if list(&actions).next().is_some()
            && !list(&actions).any(is_s3_action)
            && !statement.contains_key("NotResource")
        {
            statement.entry("Resource").or_insert(json!("*"));
        }
        let is_deny = statement.get("Effect").is_some_and(|effect| effect == "Deny");
        if let Some(excepted) = statement.get_mut("NotAction")
            && !is_deny
        {
            let implied_actions = implied(excepted, &DENIED_TOO);
            if !implied_actions.is_empty() {
                *excepted = list(excepted).cloned().chain(implied_actions).collect::<Value>();
            }
        }
        if let Some(excepted) = statement.get_mut("NotResource") {
            let buckets = implied_buckets(excepted, !is_deny);
            if !buckets.is_empty() {
                *excepted = list(excepted).cloned().chain(buckets.into_iter().map(Value::String)).collect::<Value>();
            }
        }
        let implied_actions = implied(&actions, if is_deny { &DENIED_TOO[..] } else { &[] });
        let buckets = implied_buckets(statement.get("Resource").unwrap_or(&Value::Null), is_deny);
        let mut copy = statement.clone();
        copy.insert("Sid".to_owned(), json!(ADDED));
        if !implied_actions.is_empty() {
            let mut implied_statement = copy.clone();
            implied_statement.insert("Action".to_owned(), json!(implied_actions));
            added.push(Value::Object(implied_statement));
        }
        let is_bucket_action =
            |action: &Action| ["Bucket", "Configuration"].iter().any(|word| action.name().contains(word));
        if !buckets.is_empty() && (actions.is_null() || named(&actions).iter().any(is_bucket_action)) {
            if !actions.is_null() {
                copy.insert("Action".to_owned(), list(&actions).cloned().chain(implied_actions).collect());
            }
            copy.insert("Resource".to_owned(), json!(buckets));
            added.push(Value::Object(copy));
        }
    }
    // MinIO requires no permission to use a named key.
    added.push(
        json!({"Sid": ADDED, "Effect": "Allow", "Action": ["kms:Decrypt", "kms:GenerateDataKey"], "Resource": "*"}),
    );
    statements.extend(added);
    Some(json!({"Version": "2012-10-17", "Statement": statements}).to_string())
}

fn named(patterns: &Value) -> Vec<Action> {
    list(patterns).filter_map(Value::as_str).flat_map(Action::matching).collect()
}

/// Returns the actions that the patterns imply in MinIO but do not name.
pub(crate) fn implied(patterns: &Value, extra_pairs: &[(Action, Action)]) -> Vec<Value> {
    let named = named(patterns);
    let pairs = VERSION_ACTIONS.iter().chain(extra_pairs);
    let missing = pairs.filter(|(first, second)| named.contains(first) && !named.contains(second));
    missing.map(|(_, second)| Value::String(format!("s3:{}", second.name()))).collect()
}

/// Returns the buckets that `resources` cover in MinIO without naming them, because there `BUCKET/*` also covers the
/// bucket itself. `is_withheld` says that the resources belong to a Deny, or are the exceptions of an Allow.
fn implied_buckets(resources: &Value, is_withheld: bool) -> Vec<String> {
    let all: Vec<&str> = list(resources).filter_map(Value::as_str).collect();
    // With a wildcard before its end, the pattern would also match other objects.
    let is_safe = |bucket: &str| is_withheld || !bucket.trim_end_matches('*').contains(['*', '?']);
    let buckets = all.iter().filter_map(|resource| resource.strip_suffix("/*"));
    let buckets = buckets.filter(|bucket| bucket.starts_with("arn:aws:s3:::") && !bucket.contains('/'));
    buckets.filter(|bucket| is_safe(bucket) && !all.contains(bucket)).map(str::to_owned).collect()
}

/// Returns a stored document without the statements that `to_stored` has added.
pub fn to_original(stored: &str) -> Value {
    let policy: Value = serde_json::from_str(stored).unwrap_or_default();
    let statements: Vec<_> = list(&policy["Statement"]).filter(|statement| statement["Sid"] != ADDED).collect();
    json!({"Version": "2012-10-17", "Statement": statements})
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
    use onggi_services::access::policy::{Access, AccessTarget, Action, Policy, Requester};
    use serde_json::{Value, json};

    use super::{BUILT_IN, built_in, to_original, to_stored};

    fn policy(statements: Value) -> Value {
        json!({"Version": "2012-10-17", "Statement": statements})
    }

    #[test]
    fn built_in_policies_are_understood_and_read_back() {
        for policy in BUILT_IN.map(|name| built_in(name).unwrap()) {
            let stored = to_stored(&policy).unwrap();
            Policy::parse_identity_policy(&stored).unwrap();
            assert_eq!(to_original(&stored), policy);
        }
    }

    #[test]
    fn versions_cannot_be_deleted_past_a_deny_nor_by_an_allow() {
        let of = |effect| to_stored(&policy(json!({"Effect": effect, "Action": "s3:DeleteObject", "Resource": "*"})));
        assert!(of("Deny").unwrap().contains("s3:DeleteObjectVersion"));
        assert!(!of("Allow").unwrap().contains("s3:DeleteObjectVersion"));
    }

    /// Returns whether the statements allow an action. With an empty key, it checks access to the bucket.
    fn may(statements: &Value, action: Action, bucket: &str, key: &str) -> bool {
        let policy = Policy::parse_identity_policy(&to_stored(&policy(statements.clone())).unwrap()).unwrap();
        let target = ObjectKey::parse(key).map_or(AccessTarget::BUCKET, AccessTarget::Object);
        policy.allows(Requester { bucket, ..Requester::for_user(None) }, &Access::new(action, target))
    }

    #[test]
    fn a_resource_for_all_objects_also_covers_the_bucket() {
        let of = |effect: &str, action: &str, name: &str| json!({"Effect": effect, "Action": action, "Resource": format!("arn:aws:s3:::{name}")});
        let denied = json!([of("Allow", "s3:*", "*"), of("Deny", "s3:*", "jars/*")]);
        assert!(!may(&denied, Action::PutBucketPolicy, "jars", "") && may(&denied, Action::ListBucket, "pots", ""));
        assert!(may(&of("Allow", "s3:ListBucket", "jars/*"), Action::ListBucketVersions, "jars", ""));
        assert!(!may(&of("Allow", "s3:*", "jars/a/*"), Action::ListBucket, "jars", ""));
        assert!(!may(&of("Allow", "s3:*", "*s/*"), Action::GetObject, "pot", "jars"));
    }

    #[test]
    fn excepting_all_objects_of_a_bucket_excepts_the_bucket_too() {
        let but = |effect: &str, name: &str| json!({"Effect": effect, "Action": "s3:*", "NotResource": format!("arn:aws:s3:::{name}")});
        let allowed = but("Allow", "jars/*");
        assert!(!may(&allowed, Action::PutBucketPolicy, "jars", "") && may(&allowed, Action::ListBucket, "pots", ""));
        let only = |name: &str| json!([{"Effect": "Allow", "Action": "s3:*", "Resource": "*"}, but("Deny", name)]);
        assert!(may(&only("jars/*"), Action::ListBucket, "jars", ""));
        assert!(!may(&only("jars/*"), Action::ListBucket, "pots", ""));
        assert!(!may(&only("*s/*"), Action::GetObject, "pot", "jars"));
    }

    #[test]
    fn a_version_is_withheld_with_its_object_in_every_spelling() {
        let all = json!({"Effect": "Allow", "Action": "s3:*", "Resource": "*"});
        for withheld in [
            json!([all, {"Effect": "Deny", "Action": "s3:*Object", "Resource": "*"}]),
            json!({"Effect": "Allow", "NotAction": "s3:GetObject", "Resource": "*"}),
        ] {
            assert!(!may(&withheld, Action::GetObjectVersion, "jars", "a"), "{withheld}");
        }
        let private = json!([all, {"Effect": "Deny", "Action": "s3:PutBucketPolicy", "Resource": "*"}]);
        assert!(!may(&private, Action::PutBucketPublicAccessBlock, "jars", ""));
    }

    #[test]
    fn empty_elements_are_ignored() {
        let statement = json!({"Sid": "", "Effect": "Allow", "Action": ["s3:*"], "NotAction": [],
            "Resource": ["arn:aws:s3:::jars/*"], "NotResource": [], "Condition": {}});
        assert!(may(&statement, Action::GetObject, "jars", "a") && !may(&statement, Action::GetObject, "pots", "a"));
    }
}
