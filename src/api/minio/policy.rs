//! MinIO's policies in the admin API: their stored form, and their `admin:` actions.
//!
//! Invariant: a policy without MinIO's mark grants access to the admin API only by an unconditional Allow that names
//! `admin:` actions, and any Deny of it that may apply refuses access.

use onggi_cluster::id::UserId;
pub use onggi_minio_data::policy::{BUILT_IN, built_in, to_original};
use onggi_minio_data::policy::{is_translation, list, to_stored};
use onggi_services::access::authorization::RequestSender;
use onggi_services::access::policy::{Access, AccessTarget, Action, Budget, Facts, Policy, Requester, minio};
use serde_json::{Value, json};

use crate::fault::{MinioError, Result};

/// Checks a new policy as MinIO does, and returns the document that is stored.
pub fn stored(policy: &Value) -> Result<String> {
    minio::mark_new(&policy.to_string(), None)
        .map_err(|fault| MinioError::refused("XMinioMalformedIAMPolicy", fault.to_string()))
}

/// Returns the marked form of a MinIO policy that was stored in Amazon's terms. Returns `None` for other documents, and
/// for one that MinIO would refuse, because one of its Deny statements might lose its effect.
pub fn rewritten(stored: &str) -> Option<String> {
    if !is_translation(stored) {
        return None;
    }
    let mut statements = Vec::new();
    for statement in list(&to_original(stored)["Statement"]) {
        statements.extend(split_by_service(&without_additions(statement)));
    }
    let policy = json!({"Version": "2012-10-17", "Statement": statements});
    minio::mark_new(&policy.to_string(), None).ok().and_then(|_| to_stored(&policy))
}

/// Like `rewritten`, for a bucket policy. One that names principals keeps its meaning, in which they have rights.
pub fn rewritten_bucket_policy(stored: &str, bucket: &str) -> Option<String> {
    let mut policy: Value = serde_json::from_str(stored).ok()?;
    let mut statements = Vec::new();
    for statement in list(policy.get("Statement")?) {
        let principal = &statement["Principal"];
        if principal != "*" && !list(&principal["AWS"]).any(|named| named == "*") {
            return None;
        }
        let mut statement = without_additions(statement);
        if let Some(equal) = statement.pointer_mut("/Condition/StringEquals").and_then(Value::as_object_mut)
            && let Some(kind) = equal.remove("aws:PrincipalType")
        {
            equal.insert("aws:principaltype".to_owned(), kind);
        }
        statements.push(statement);
    }
    policy["Statement"] = statements.into();
    minio::mark_new(&policy.to_string(), Some(bucket)).ok()
}

/// Removes what the translation to Amazon's terms has added to a statement, and MinIO would refuse.
fn without_additions(statement: &Value) -> Value {
    let mut statement = statement.clone();
    for name in ["Action", "NotAction"] {
        // In a marked policy, `s3:PutBucketPolicy` stands for both.
        let is_covered = |pattern: &str| Action::matching(pattern).contains(&Action::PutBucketPolicy);
        if let Some(actions) = statement.get_mut(name).and_then(Value::as_array_mut)
            && actions.iter().filter_map(Value::as_str).any(is_covered)
        {
            actions.retain(|action| action != "s3:PutBucketAcl" && action != "s3:PutBucketPublicAccessBlock");
        }
    }
    if statement["Resource"] == "*" {
        statement["Resource"] = json!(["arn:aws:s3:::*"]);
    }
    statement
}

/// Returns one statement for each service whose actions the statement names, because MinIO does not mix them.
fn split_by_service(statement: &Value) -> Vec<Value> {
    let service =
        |action: &Value| action.as_str().and_then(|name| name.split_once(':')).map(|(kind, _)| kind.to_owned());
    let mut services: Vec<_> = list(&statement["Action"]).map(service).collect();
    services.sort();
    services.dedup();
    if services.len() < 2 {
        return vec![statement.clone()];
    }
    let part = |kind: &Option<String>| {
        let mut part = statement.clone();
        part["Action"] = list(&statement["Action"]).filter(|action| service(action) == *kind).cloned().collect();
        part
    };
    services.iter().map(part).collect()
}

/// What the policies of a caller say about the admin API.
pub struct AdminRights {
    /// Each list must allow a call: the policies of the user, and that of a service account or a session.
    layers: Vec<Vec<AdminPolicy>>,
    sender: Option<RequestSender>,
}

enum AdminPolicy {
    Marked(Policy),
    /// The statements of a document without MinIO's mark.
    Unmarked(Vec<Value>),
    /// A marked document that cannot be read. It may have had a Deny.
    Unreadable,
}

impl AdminRights {
    pub fn from_layers(layers: Vec<Vec<String>>) -> Self {
        let parse = |layer: Vec<String>| layer.iter().map(String::as_str).map(AdminPolicy::parse).collect();
        Self { layers: layers.into_iter().map(parse).collect(), sender: None }
    }

    /// Lets conditions compare the request. Without this, an Allow with a condition does not apply, and a Deny does.
    pub fn for_sender(self, sender: RequestSender) -> Self {
        Self { sender: Some(sender), ..self }
    }

    /// Returns whether the policies allow `action`, which has no `admin:` prefix.
    pub fn allow(&self, action: &str) -> bool {
        let allows = |policy: &AdminPolicy| match policy {
            AdminPolicy::Marked(policy) => self.ask(action, |requester, access| policy.allows(requester, access)),
            AdminPolicy::Unmarked(statements) => statements.iter().any(|statement| plainly_allows(statement, action)),
            AdminPolicy::Unreadable => false,
        };
        !self.layers.is_empty() && !self.deny(action) && self.layers.iter().all(|layer| layer.iter().any(allows))
    }

    pub fn deny(&self, action: &str) -> bool {
        self.layers.iter().flatten().any(|policy| match policy {
            AdminPolicy::Marked(policy) => self.ask(action, |requester, access| policy.denies(requester, access)),
            AdminPolicy::Unmarked(statements) => statements.iter().any(|statement| may_deny(statement, action)),
            AdminPolicy::Unreadable => true,
        })
    }

    fn ask(&self, action: &str, decide: impl FnOnce(Requester<'_>, &Access) -> bool) -> bool {
        let access =
            Access::new(Action::ListAllMyBuckets, AccessTarget::BUCKET).with_minio_action(format!("admin:{action}"));
        match &self.sender {
            Some(sender) => {
                let account = sender.principal.as_ref().map_or(UserId::ROOT, |principal| principal.user);
                decide(sender.requester(&sender.all_facts(), &Budget::default(), account, ""), &access)
            }
            None => {
                let mut facts = Facts::default();
                facts.add_unknown("");
                decide(Requester { facts: &facts, ..Requester::for_user(None) }, &access)
            }
        }
    }
}

impl AdminPolicy {
    fn parse(document: &str) -> Self {
        if minio::unmarked(document).is_some() {
            return Policy::parse_identity_policy(document).map_or(Self::Unreadable, Self::Marked);
        }
        let policy: Value = serde_json::from_str(document).unwrap_or_default();
        Self::Unmarked(list(&policy["Statement"]).cloned().collect())
    }
}

fn plainly_allows(statement: &Value, action: &str) -> bool {
    let is_unconditional = statement["Condition"].as_object().is_none_or(|conditions| conditions.is_empty());
    let is_named = |pattern: &str| pattern.strip_prefix("admin:").is_some_and(|name| name == "*" || name == action);
    statement["Effect"] == "Allow"
        && is_unconditional
        && list(&statement["Action"]).filter_map(Value::as_str).any(is_named)
}

fn may_deny(statement: &Value, action: &str) -> bool {
    let action = format!("admin:{action}").to_ascii_lowercase();
    let may_match = |pattern: &str| match pattern.to_ascii_lowercase().split_once(['*', '?']) {
        Some((prefix, _)) => action.starts_with(prefix),
        None => pattern.eq_ignore_ascii_case(&action),
    };
    statement["Effect"] == "Deny"
        && (!statement["NotAction"].is_null() || list(&statement["Action"]).filter_map(Value::as_str).any(may_match))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::{AdminRights, rewritten, rewritten_bucket_policy, stored, to_original};

    fn policy(statements: Value) -> Value {
        json!({"Version": "2012-10-17", "Statement": statements})
    }

    #[test]
    fn without_the_mark_the_admin_api_needs_a_plain_allow_and_no_deny() {
        let allows = |statements: Value| {
            AdminRights::from_layers(vec![vec![policy(statements).to_string()]]).allow("CreateUser")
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

    #[test]
    fn every_layer_of_marked_policies_must_allow_a_call() {
        let allows = |layers: &[&Value]| {
            let layers = layers.iter().map(|statement| vec![stored(&policy(json!([statement]))).unwrap()]);
            AdminRights::from_layers(layers.collect()).allow("CreateUser")
        };
        let admin = json!({"Effect": "Allow", "Action": "admin:*"});
        let everything = json!({"Effect": "Allow", "Action": "*", "Resource": "arn:aws:s3:::*"});
        let one_bucket = json!({"Effect": "Allow", "Action": "*", "Resource": "arn:aws:s3:::jars/*"});
        let over_tls =
            json!({"Effect": "Allow", "Action": "admin:*", "Condition": {"Bool": {"aws:SecureTransport": true}}});
        assert!(allows(&[&admin, &everything]));
        assert!(!allows(&[&admin, &one_bucket]) && !allows(&[&over_tls]) && !allows(&[]));
    }

    #[test]
    fn translations_are_rewritten_unless_minio_would_refuse_them() {
        let added = json!({"Sid": "AddedByOnggi", "Effect": "Allow", "Action": ["kms:Decrypt"], "Resource": "*"});
        let all = json!({"Effect": "Allow", "Action": ["admin:*", "kms:*", "s3:*"], "Resource": ["arn:aws:s3:::*"]});
        let marked = rewritten(&policy(json!([all, added])).to_string()).unwrap();
        assert_eq!(to_original(&marked)["Statement"].as_array().unwrap().len(), 3);
        assert_eq!((rewritten(&marked), rewritten(&policy(json!([all])).to_string())), (None, None));
        let amazons = json!({"Effect": "Deny", "Action": "s3:getobject", "Resource": "*"});
        assert_eq!(rewritten(&policy(json!([all, amazons, added])).to_string()), None);

        let for_principal = |principal: Value| {
            let statement = json!({"Effect": "Allow", "Principal": principal, "Action": "s3:GetObject",
                "Resource": "arn:aws:s3:::jars/*", "Condition": {"StringEquals": {"aws:PrincipalType": "Anonymous"}}});
            rewritten_bucket_policy(&policy(json!([statement])).to_string(), "jars")
        };
        assert!(for_principal(json!("*")).is_some() && for_principal(json!({"AWS": "000000000007"})).is_none());
    }
}
