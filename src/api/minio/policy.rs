//! Evaluates the `admin:` actions of MinIO's policies. `onggi_minio_data::policy` defines how a policy is stored.
//!
//! Invariant: only an unconditional Allow that names `admin:` actions grants access to the admin API. Any Deny that may
//! apply refuses it.

use onggi_minio_data::policy::list;
pub use onggi_minio_data::policy::{BUILT_IN, built_in, to_original};
use serde_json::Value;

use crate::fault::{MinioError, Result};

/// Converts a MinIO policy to the document that is stored.
pub fn stored(policy: &Value) -> Result<String> {
    onggi_minio_data::policy::to_stored(policy)
        .ok_or_else(|| MinioError::refused("XMinioMalformedIAMPolicy", "The policy has no statement"))
}

/// What the policies of an identity say about the admin API.
pub struct AdminRights(Vec<Value>);

impl AdminRights {
    pub fn from_documents<'a>(documents: impl Iterator<Item = &'a str>) -> Self {
        let policies = documents.map(|document| serde_json::from_str::<Value>(document).unwrap_or_default());
        Self(policies.flat_map(|policy| list(&policy["Statement"]).cloned().collect::<Vec<_>>()).collect())
    }

    /// Returns whether the policies allow `action`, which has no `admin:` prefix.
    pub fn allow(&self, action: &str) -> bool {
        let is_unconditional =
            |statement: &&Value| statement["Condition"].as_object().is_none_or(|conditions| conditions.is_empty());
        let allows = self.0.iter().filter(|statement| statement["Effect"] == "Allow").filter(is_unconditional);
        let mut patterns = allows.flat_map(|statement| list(&statement["Action"])).filter_map(Value::as_str);
        let is_named = |pattern: &str| pattern == "*" || pattern == action;
        !self.deny(action) && patterns.any(|pattern| pattern.strip_prefix("admin:").is_some_and(is_named))
    }

    pub fn deny(&self, action: &str) -> bool {
        let action = format!("admin:{action}").to_ascii_lowercase();
        let may_match = |pattern: &str| match pattern.to_ascii_lowercase().split_once(['*', '?']) {
            Some((prefix, _)) => action.starts_with(prefix),
            None => pattern.eq_ignore_ascii_case(&action),
        };
        let may_apply = |statement: &Value| {
            !statement["NotAction"].is_null() || list(&statement["Action"]).filter_map(Value::as_str).any(may_match)
        };
        self.0.iter().any(|statement| statement["Effect"] == "Deny" && may_apply(statement))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::{AdminRights, stored};

    fn policy(statements: Value) -> Value {
        json!({"Version": "2012-10-17", "Statement": statements})
    }

    #[test]
    fn the_admin_api_needs_a_plain_allow_and_no_deny() {
        let allows = |statements: Value| {
            let stored = stored(&policy(statements)).unwrap();
            AdminRights::from_documents([stored.as_str()].into_iter()).allow("CreateUser")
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
