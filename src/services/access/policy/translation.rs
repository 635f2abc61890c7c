//! Translates the policy of a bucket in another region, so that it has the same meaning here.
//! Invariant: if a user cannot be translated, the whole policy is refused. A Deny without this user would grant access.

use std::slice;

use onggi_cluster::id::UserId;
use onggi_cluster::{Error, ErrorKind, Result};
use onggi_regions::SentPolicy;
use onggi_storage_engine::format::Level;
use serde_json::Value;

use super::Policy;
use super::document::BUCKET_ARN;
use super::pins::Pinned;
use crate::BucketName;
use crate::access::principal::{account_id, parse_account_id};

/// `here` returns the local user for a user of the other region.
pub fn translate(sent: &SentPolicy, here: &dyn Fn(UserId) -> Result<UserId>) -> Result<String> {
    // In a key or a condition, the variable would have the number of another user.
    if sent.document.to_ascii_lowercase().contains("${aws:principala") {
        return Err(not_taken("it has a variable with the number of a user"));
    }
    if Pinned::of_stored(&sent.document).has_pins() {
        return Err(not_taken("it names IAM users, roles or teams, which stay in their region"));
    }
    let mut policy: Value = serde_json::from_str(&sent.document).map_err(not_taken)?;
    for statement in values(policy.get_mut("Statement")) {
        for element in ["Principal", "NotPrincipal"] {
            let named = statement.get_mut(element).and_then(|principal| principal.get_mut("AWS"));
            translate_texts(named, |text| translate_principal(text, here))?;
        }
        for element in ["Resource", "NotResource"] {
            translate_texts(statement.get_mut(element), |arn| Ok(translate_resource(arn, &sent.bucket)))?;
        }
        let operators = statement.get_mut("Condition").and_then(Value::as_object_mut);
        let keys = operators.into_iter().flat_map(|all| all.values_mut()).filter_map(Value::as_object_mut).flatten();
        for (key, values) in keys {
            match key.to_ascii_lowercase().as_str() {
                "aws:principalaccount" => translate_texts(Some(values), |text| translate_account(text, here))?,
                "aws:principalarn" => translate_texts(Some(values), |text| translate_arn(text, here))?,
                _ => {}
            }
        }
    }
    let document = policy.to_string();
    let bucket = BucketName::parse(&sent.bucket).map_err(not_taken)?;
    // It is stored without a level of its own.
    Policy::parse_stored(&document, &bucket, Level::FIRST).map_err(not_taken)?;
    Ok(document)
}

/// Translates `*`, `NUMBER` or `arn:aws:iam::NUMBER:WHO`.
fn translate_principal(text: &str, here: &dyn Fn(UserId) -> Result<UserId>) -> Result<String> {
    let translate = |part: &str| match parse_account_id(part) {
        Some(number) => here(number).map(account_id),
        None => Ok(part.to_owned()),
    };
    Ok(text.splitn(6, ':').map(translate).collect::<Result<Vec<_>>>()?.join(":"))
}

/// A pattern would match other users here.
fn translate_arn(text: &str, here: &dyn Fn(UserId) -> Result<UserId>) -> Result<String> {
    match text.contains(['*', '?']) {
        true => Err(not_taken(format!("{text} is a pattern of users"))),
        false => translate_principal(text, here),
    }
}

fn translate_account(text: &str, here: &dyn Fn(UserId) -> Result<UserId>) -> Result<String> {
    match parse_account_id(text) {
        Some(number) => here(number).map(account_id),
        None if text == "anonymous" => Ok(text.to_owned()),
        // A pattern would match other users here.
        None => Err(not_taken(format!("{text} is not an account number"))),
    }
}

/// Replaces the name of the bucket. A policy refers to its own bucket only.
fn translate_resource(arn: &str, bucket: &str) -> String {
    match arn.strip_prefix(BUCKET_ARN) {
        Some(named) => format!("{BUCKET_ARN}{bucket}{}", named.find('/').map_or("", |at| &named[at..])),
        None => arn.to_owned(),
    }
}

fn translate_texts(texts: Option<&mut Value>, translate: impl Fn(&str) -> Result<String>) -> Result<()> {
    for value in values(texts) {
        if let Value::String(text) = value {
            *text = translate(text)?;
        }
    }
    Ok(())
}

/// A single value is a list of one.
pub(super) fn values(value: Option<&mut Value>) -> &mut [Value] {
    match value {
        Some(Value::Array(values)) => values,
        Some(value) => slice::from_mut(value),
        None => &mut [],
    }
}

fn not_taken(problem: impl std::fmt::Display) -> Error {
    Error::new(ErrorKind::Conflict, format!("the policy cannot be applied here: {problem}"))
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};
    use serde_json::json;

    use super::*;

    /// Translates a policy of the bucket `jars`. Its owner is user 2 there and user 12 here; user 3 there is user 2
    /// here.
    fn check(statement: &Value, expected: Expect) {
        let document = json!({"Statement": statement}).to_string();
        let sent = SentPolicy { document, bucket: "pots".to_owned(), owner: UserId(12) };
        let here = |number: UserId| match number.0 {
            2 => Ok(UserId(12)),
            3 => Ok(UserId(2)),
            other => Err(not_taken(format!("nobody is {other}"))),
        };
        expected.assert_eq(&translate(&sent, &here).unwrap_or_else(|error| error.to_string()));
    }

    fn allow(principal: &Value) -> Value {
        json!({"Effect": "Allow", "Principal": principal, "Action": "s3:GetObject", "Resource": "arn:aws:s3:::jars/000000000003/*"})
    }

    #[test]
    fn users_and_the_bucket_are_called_as_they_are_here_and_keys_stay() {
        check(
            &allow(&json!("*")),
            expect![[
                r#"{"Statement":{"Action":"s3:GetObject","Effect":"Allow","Principal":"*","Resource":"arn:aws:s3:::pots/000000000003/*"}}"#
            ]],
        );
        let all = ["000000000003", "arn:aws:iam::000000000003:root", "arn:aws:iam::000000000002:user/ana"];
        check(
            &json!([allow(&json!({"AWS": all}))]),
            expect![[
                r#"{"Statement":[{"Action":"s3:GetObject","Effect":"Allow","Principal":{"AWS":["000000000002","arn:aws:iam::000000000002:root","arn:aws:iam::000000000012:user/ana"]},"Resource":"arn:aws:s3:::pots/000000000003/*"}]}"#
            ]],
        );
    }

    #[test]
    fn conditions_name_the_same_users() {
        let deny = |operator: &str, accounts: Value| {
            json!({"Effect": "Deny", "Principal": "*", "Action": "s3:ListBucket", "Resource": "arn:aws:s3:::jars",
                "Condition": {operator: {"AWS:principalaccount": accounts, "s3:prefix": "000000000003"}}})
        };
        check(
            &deny("StringNotEquals", json!(["000000000002", "anonymous"])),
            expect![[
                r#"{"Statement":{"Action":"s3:ListBucket","Condition":{"StringNotEquals":{"AWS:principalaccount":["000000000012","anonymous"],"s3:prefix":"000000000003"}},"Effect":"Deny","Principal":"*","Resource":"arn:aws:s3:::pots"}}"#
            ]],
        );
        check(
            &deny("StringNotLike", json!("00000000000?")),
            expect!["the policy cannot be applied here: 00000000000? is not an account number"],
        );
    }

    #[test]
    fn a_policy_that_names_somebody_else_is_none() {
        check(
            &allow(&json!({"AWS": ["000000000003", "000000000004"]})),
            expect!["the policy cannot be applied here: nobody is 4"],
        );
    }
}
