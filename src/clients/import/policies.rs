//! Imports MinIO's policies as managed policies, stored in the same way as by `mc admin policy create`.
//!
//! An existing policy of the same name is used only if it allows no more and denies no less. A built-in policy that
//! nobody has changed here is replaced by MinIO's redefinition.

use std::collections::BTreeSet;

use anyhow::{Context, Result, bail};
use onggi_cli_support::store::{Call, Store, has_code};
use onggi_minio_data::policy::{built_in, is_translation, list, to_original, to_stored};
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use crate::users::text_at_path;

/// How the existing policy of the same name compares with MinIO's.
#[derive(Debug, PartialEq)]
enum PolicyComparison {
    Same,
    /// An earlier release imported the policy in Amazon's terms, or it is a built-in policy that MinIO has redefined.
    Outdated,
    Other,
}

/// Creates or updates a policy. `document` is in the stored form. Fails if a different policy has the name.
pub async fn import(to: &Store, name: &str, arn: &str, document: &str) -> Result<()> {
    match to.bytes(Call::iam("CreatePolicy", &[("PolicyName", name), ("PolicyDocument", document)])).await {
        Err(error) if has_code(&error, "EntityAlreadyExists") => {}
        created => return created.map(drop),
    }
    let versions = to.document(Call::iam("GetPolicy", &[("PolicyArn", arn)])).await?;
    let id = text_at_path(&versions, ["GetPolicyResult", "Policy", "DefaultVersionId"])?;
    let existing = to.document(Call::iam("GetPolicyVersion", &[("PolicyArn", arn), ("VersionId", id)])).await?;
    let existing = text_at_path(&existing, ["GetPolicyVersionResult", "PolicyVersion", "Document"])?;
    match compare_with_existing(name, &percent_decode_str(existing).decode_utf8()?, document)? {
        PolicyComparison::Same => Ok(()),
        PolicyComparison::Outdated => {
            let fields = [("PolicyArn", arn), ("PolicyDocument", document), ("SetAsDefault", "true")];
            to.bytes(Call::iam("CreatePolicyVersion", &fields)).await.map(drop).context("cannot update it")
        }
        PolicyComparison::Other => bail!("it says something else here"),
    }
}

/// Returns whether `document` differs from the built-in policy of this name, or there is no such built-in policy.
pub fn is_custom(name: &str, document: &str) -> Result<bool> {
    let Some(built_in) = stored_built_in(name) else { return Ok(true) };
    let built_in_rules = parse_rules(&built_in)?;
    let wanted = parse_rules(document)?;
    // The admin actions differ between MinIO's releases.
    let varies = rules(&to_original(&built_in)).iter().any(|rule| rule.is_admin_action);
    Ok(if varies { compare(&built_in, document)? != PolicyComparison::Same } else { built_in_rules != wanted })
}

fn stored_built_in(name: &str) -> Option<String> {
    to_stored(&built_in(name)?)
}

fn compare_with_existing(name: &str, existing: &str, wanted: &str) -> Result<PolicyComparison> {
    match stored_built_in(name) {
        Some(built_in) if parse_rules(&built_in)? == parse_rules(existing)? && is_custom(name, wanted)? => {
            Ok(PolicyComparison::Outdated)
        }
        _ => compare(existing, wanted),
    }
}

fn parse_rules(document: &str) -> Result<BTreeSet<Rule>> {
    serde_json::from_str::<Value>(document)?;
    Ok(rules(&to_original(document)))
}

fn compare(existing: &str, wanted: &str) -> Result<PolicyComparison> {
    let existing_policy: Value = serde_json::from_str(existing)?;
    let first_release_statement =
        json!({ "Effect": "Allow", "Action": ["kms:Decrypt", "kms:GenerateDataKey"], "Resource": "*" });
    let is_translated = is_translation(existing)
        || list(&existing_policy["Statement"]).any(|statement| *statement == first_release_statement);
    if is_translated {
        let comparable = |document: &str| {
            let policy = to_original(document);
            let written = list(&policy["Statement"]).filter(|statement| **statement != first_release_statement);
            rules(&json!({ "Statement": written.filter_map(without_implied).collect::<Vec<_>>() }))
        };
        let existing = comparable(existing);
        let wanted = comparable(wanted);
        let is_same = existing.is_subset(&wanted) && wanted.difference(&existing).all(|rule| rule.is_admin_action);
        return Ok(if is_same { PolicyComparison::Outdated } else { PolicyComparison::Other });
    }
    // Without MinIO's mark, the same Deny would withhold less.
    let is_marked = existing_policy.get("Statement").is_none();
    let existing = parse_rules(existing)?;
    let wanted = parse_rules(wanted)?;
    let withholds = |rule: &Rule| !rule.is_allow || rule.text.contains("\"Not");
    // The admin actions of the built-in policies differ between MinIO's releases.
    let is_same = existing.is_subset(&wanted)
        && wanted.difference(&existing).all(|rule| rule.is_admin_action && rule.is_allow)
        && (is_marked || !wanted.iter().any(withholds));
    Ok(if is_same { PolicyComparison::Same } else { PolicyComparison::Other })
}

/// Returns a statement without the parts that a translation to Amazon's terms may have added or removed, or `None` if it
/// has no other action.
fn without_implied(statement: &Value) -> Option<Value> {
    let is_implied = |action: &str| {
        (action.contains("Version") && !action.contains("Versioning"))
            || ["s3:PutBucketAcl", "s3:PutBucketPublicAccessBlock"].contains(&action)
    };
    let mut kept = serde_json::Map::new();
    for (name, value) in statement.as_object()? {
        let all: Vec<&str> = list(value).filter_map(Value::as_str).collect();
        let items: Vec<&str> = match name.as_str() {
            "Principal" | "Sid" => continue,
            "Action" | "NotAction" => all.iter().copied().filter(|action| !is_implied(action)).collect(),
            "NotResource" => all.iter().copied().filter(|arn| !all.contains(&format!("{arn}/*").as_str())).collect(),
            "Resource" => all.iter().copied().filter(|arn| *arn != "*").collect(),
            _ => {
                if value.as_object().is_none_or(|conditions| !conditions.is_empty()) {
                    kept.insert(name.clone(), value.clone());
                }
                continue;
            }
        };
        if !items.is_empty() {
            kept.insert(name.clone(), items.into());
        }
    }
    (kept.contains_key("Action") || kept.contains_key("NotAction")).then_some(Value::Object(kept))
}

/// A statement, reduced to one of its actions.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Rule {
    text: String,
    is_allow: bool,
    /// Whether the action is an `admin:`, `kms:` or `sts:` action, not an S3 action.
    is_admin_action: bool,
}

/// Normalizes a policy for comparison. MinIO writes lists in a different order each time, and its releases group
/// actions differently.
fn rules(policy: &Value) -> BTreeSet<Rule> {
    let mut rules = BTreeSet::new();
    for statement in list(&policy["Statement"]) {
        let mut actions: Vec<&Value> = list(&statement["Action"]).collect();
        if actions.is_empty() {
            actions.push(&Value::Null);
        }
        for action in actions {
            let name = action.as_str().unwrap_or("");
            let is_admin_action = ["admin:", "kms:", "sts:"].into_iter().any(|kind| name.starts_with(kind));
            let is_allow = statement["Effect"] == "Allow";
            let mut rule = statement.as_object().cloned().unwrap_or_default();
            rule.remove("Sid");
            if is_admin_action && is_allow {
                rule.remove("Resource");
            }
            rule.insert("Action".to_owned(), action.clone());
            let mut rule = Value::Object(rule);
            sort(&mut rule);
            rules.insert(Rule { text: rule.to_string(), is_allow, is_admin_action });
        }
    }
    rules
}

fn sort(value: &mut Value) {
    match value {
        Value::Array(items) => items.sort_by_cached_key(Value::to_string),
        Value::Object(fields) => {
            fields.sort_keys();
            fields.values_mut().for_each(sort);
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use onggi_minio_data::policy::{built_in, to_stored};
    use serde_json::{Value, json};

    use super::{PolicyComparison, compare, compare_with_existing, is_custom, stored_built_in};

    fn bucket_statement(effect: &str, actions: &[&str]) -> Value {
        json!({ "Effect": effect, "Action": actions, "Resource": ["arn:aws:s3:::jars/*"] })
    }

    fn as_stored(statements: &[Value]) -> String {
        to_stored(&json!({ "Statement": statements })).unwrap()
    }

    #[test]
    fn the_order_and_the_grouping_of_actions_do_not_matter() {
        let existing = as_stored(&[bucket_statement("Allow", &["s3:GetObject", "s3:PutObject"])]);
        let wanted =
            as_stored(&[bucket_statement("Allow", &["s3:PutObject"]), bucket_statement("Allow", &["s3:GetObject"])]);
        assert_eq!(compare(&existing, &wanted).unwrap(), PolicyComparison::Same);
        let exported = as_stored(&[
            json!({ "Effect": "Allow", "Action": ["admin:*"] }),
            json!({ "Effect": "Allow", "Action": ["kms:*"] }),
            json!({ "Effect": "Allow", "Action": ["s3:*"], "Resource": ["arn:aws:s3:::*"] }),
        ]);
        assert_eq!(
            compare(&to_stored(&built_in("consoleAdmin").unwrap()).unwrap(), &exported).unwrap(),
            PolicyComparison::Same
        );
    }

    #[test]
    fn a_policy_that_allows_more_or_denies_less_is_not_equivalent() {
        let read = bucket_statement("Allow", &["s3:GetObject"]);
        let plain = as_stored(std::slice::from_ref(&read));
        assert_eq!(
            compare(&as_stored(&[read.clone(), bucket_statement("Allow", &["admin:*"])]), &plain).unwrap(),
            PolicyComparison::Other
        );
        for denied in ["admin:CreateUser", "s3:PutObject"] {
            assert_eq!(
                compare(&plain, &as_stored(&[read.clone(), bucket_statement("Deny", &[denied])])).unwrap(),
                PolicyComparison::Other
            );
        }
    }

    #[test]
    fn a_redefinition_replaces_a_built_in_policy_that_nobody_has_changed() {
        let built_in_rules = stored_built_in("readwrite").unwrap();
        let narrow = as_stored(&[bucket_statement("Allow", &["s3:*"])]);
        let changed = as_stored(&[bucket_statement("Allow", &["s3:GetObject"])]);
        assert!(is_custom("readwrite", &narrow).unwrap() && !is_custom("readwrite", &built_in_rules).unwrap());
        let comparisons = [&built_in_rules, &narrow, &changed]
            .map(|existing| compare_with_existing("readwrite", existing, &narrow).unwrap());
        assert_eq!(comparisons, [PolicyComparison::Outdated, PolicyComparison::Same, PolicyComparison::Other]);
        assert_eq!(compare_with_existing("potters", &built_in_rules, &narrow).unwrap(), PolicyComparison::Other);
    }

    #[test]
    fn a_redefinition_that_only_adds_administration_holds() {
        let with = |name: &str| {
            let built_in_rules = built_in(name).unwrap()["Statement"][0].clone();
            as_stored(&[built_in_rules, json!({ "Effect": "Allow", "Action": ["admin:ServerTrace"] })])
        };
        let existing = stored_built_in("readonly").unwrap();
        assert_eq!(
            compare_with_existing("readonly", &existing, &with("readonly")).unwrap(),
            PolicyComparison::Outdated
        );
        assert!(!is_custom("diagnostics", &with("diagnostics")).unwrap(), "MinIO's releases differ in these actions");
    }

    #[test]
    fn policies_that_an_earlier_release_imported_are_updated() {
        let keys = json!({ "Effect": "Allow", "Action": ["kms:Decrypt", "kms:GenerateDataKey"], "Resource": "*" });
        let denial = bucket_statement("Deny", &["s3:DeleteObject", "s3:DeleteObjectVersion"]);
        let existing = json!({ "Statement": [keys, bucket_statement("Allow", &["s3:*"]), denial] }).to_string();
        let mut written = vec![
            bucket_statement("Allow", &["s3:*"]),
            bucket_statement("Deny", &["s3:DeleteObject"]),
            bucket_statement("Deny", &["admin:*"]),
        ];
        assert_eq!(compare(&existing, &as_stored(&written)).unwrap(), PolicyComparison::Outdated);
        written.push(bucket_statement("Deny", &["s3:PutObject"]));
        assert_eq!(compare(&existing, &as_stored(&written)).unwrap(), PolicyComparison::Other);
    }
}
