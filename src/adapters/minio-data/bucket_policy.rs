//! Translates a MinIO bucket policy so that it means the same in Onggi. Unlike in MinIO's user policies, resources
//! already have their S3 meaning: `BUCKET/*` does not cover the bucket.

use onggi_formats::policy_action::Action;
use serde_json::{Value, json};

use crate::policy::{DENIED_TOO, implied, list};

/// Pairs of actions. In a bucket policy, MinIO allows or denies the second action along with the first.
const COVERED: [(Action, Action); 2] =
    [(Action::GetObjectVersion, Action::GetObject), (Action::DeleteObject, Action::DeleteObjectVersion)];

/// Translates a bucket policy. Returns `None` if the document needs no change, or is not JSON.
pub fn translated(document: &[u8]) -> Option<String> {
    let mut policy: Value = serde_json::from_slice(document).ok()?;
    let before: Vec<Value> = list(&policy["Statement"]).cloned().collect();
    let has_deny = before.iter().any(|statement| statement["Effect"] == "Deny");
    let after: Vec<Value> = before.iter().map(|statement| translate(statement.clone(), has_deny)).collect();
    if after == before {
        return None;
    }
    policy["Statement"] = Value::Array(after);
    sort_texts(&mut policy);
    Some(policy.to_string())
}

fn translate(mut statement: Value, has_deny: bool) -> Value {
    let is_deny = statement["Effect"] == "Deny";
    let Some(elements) = statement.as_object_mut() else { return statement };
    // MinIO writes an empty `Resource` beside a `NotResource`.
    elements.retain(|_, value| !value.as_array().is_some_and(Vec::is_empty));
    for (name, is_withheld) in [("Action", is_deny), ("NotAction", !is_deny)] {
        let Some(actions) = elements.get_mut(name) else { continue };
        let mut pairs = COVERED.to_vec();
        pairs.extend(DENIED_TOO.into_iter().filter(|pair| is_withheld && !COVERED.contains(pair)));
        let implied_actions = implied(actions, &pairs);
        if !implied_actions.is_empty() {
            *actions = list(actions).cloned().chain(implied_actions).collect::<Value>();
        }
    }
    // MinIO applies a bucket policy only to anonymous requests. An Allow is limited to them too, because otherwise
    // signing a request would bypass the Deny.
    if has_deny {
        let conditions = elements.entry("Condition").or_insert(json!({})).as_object_mut();
        let equal = conditions.and_then(|all| all.entry("StringEquals").or_insert(json!({})).as_object_mut());
        if let Some(equal) = equal {
            equal.entry("aws:PrincipalType").or_insert(json!("Anonymous"));
        }
    }
    statement
}

/// Sorts all lists of strings, because a running MinIO writes them in a different order each time. The parser has
/// limited the depth.
fn sort_texts(value: &mut Value) {
    match value {
        Value::Array(items) if items.iter().all(Value::is_string) => items.sort_by_key(Value::to_string),
        Value::Array(items) => items.iter_mut().for_each(sort_texts),
        Value::Object(elements) => elements.values_mut().for_each(sort_texts),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::translated;

    fn translate_statement(effect: &str, actions: Value) -> Option<String> {
        let statement = json!({"Effect": effect, "Principal": "*", "Action": actions, "Resource": "arn:aws:s3:::a/*"});
        translated(json!({"Statement": [statement]}).to_string().as_bytes())
    }

    #[test]
    fn a_policy_is_rewritten_deterministically_and_only_to_keep_its_meaning() {
        assert_eq!(
            (translate_statement("Allow", json!("s3:PutObject")), translate_statement("Allow", json!("s3:Get*"))),
            (None, None)
        );
        let denied = translate_statement("Deny", json!(["s3:GetObject", "s3:DeleteObject"])).unwrap();
        assert!(denied.contains("s3:GetObjectVersion") && denied.contains("s3:DeleteObjectVersion"), "{denied}");
        assert_eq!(translate_statement("Deny", json!(["s3:DeleteObject", "s3:GetObject"])).unwrap(), denied);
        assert_eq!(translated(denied.as_bytes()), None);
    }
}
