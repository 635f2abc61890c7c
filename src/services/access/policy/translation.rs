//! Translates the policy of a bucket in another region, so that it has the same meaning here.
//! Invariant: a policy that cannot be translated exactly allows nothing here, and denies at least what it denies there.

use std::slice;

use onggi_cluster::id::UserId;
use onggi_cluster::{Error, ErrorKind, Result};
use onggi_regions::{SentPolicy, TranslatedPolicy};
use onggi_types::format::Level;
use serde_json::{Value, json};

use super::document::BUCKET_ARN;
use super::pins::{PinnedPolicy, TEAM_ARN};
use super::{MINIO_MARK_LEVEL, Policy, minio};
use crate::BucketName;
use crate::access::principal::{account_id, parse_account_id};

/// Returns the local user for a user of the other region.
type LocalUser<'a> = &'a dyn Fn(UserId) -> Result<UserId>;

/// The beginnings of the variables that stand for the number of a user, in lower case.
const NUMBER_VARIABLES: [&str; 4] =
    ["${aws:principala", "${aws:resourceaccount", "${aws:userid", "${s3:resourceaccount"];

pub fn translate(sent: &SentPolicy, to_local_user: &dyn Fn(UserId) -> Result<UserId>) -> Result<TranslatedPolicy> {
    if let Some(document) = minio::unmarked(&sent.document) {
        // Such a policy denies only what it allows itself, so nothing of it has to remain.
        return Ok(translate_minio(document, sent).unwrap_or_else(|problem| TranslatedPolicy {
            problem: Some(problem.to_string()),
            ..TranslatedPolicy::none()
        }));
    }
    let pinned = PinnedPolicy::from_stored(&sent.document);
    let policy: Value = serde_json::from_str(pinned.document).map_err(untranslatable)?;
    let exact = if pinned.has_pins() {
        Err(untranslatable("it names IAM users, roles or teams, which stay in their region"))
    } else {
        translate_exactly(policy.clone(), sent, to_local_user)
    };
    match exact {
        Err(problem) if problem.kind() == ErrorKind::Conflict => {
            let denials = translate_denials(policy, &pinned, sent, to_local_user)?;
            Ok(TranslatedPolicy { problem: Some(problem.to_string()), ..denials })
        }
        exact => exact,
    }
}

/// Translates a policy with MinIO's meaning. It concerns no users, so only the name of the bucket changes.
fn translate_minio(document: &str, sent: &SentPolicy) -> Result<TranslatedPolicy> {
    if sent.level_max < MINIO_MARK_LEVEL {
        return Err(untranslatable("it is MinIO's, and not all machines of this region are upgraded"));
    }
    let translate_pattern = |arn: &str| {
        let pattern = arn.strip_prefix(BUCKET_ARN).unwrap_or(arn);
        let bucket_part = pattern.split('/').next().unwrap_or(pattern);
        match bucket_part.find(['*', '?']) {
            None => Ok(translate_resource(arn, &sent.bucket)),
            Some(_) if bucket_part == "*" => Ok(arn.to_owned()),
            Some(at) if pattern[at..].starts_with('*') && at + 1 == bucket_part.len() => {
                Ok(format!("{BUCKET_ARN}{}{}", sent.bucket, &pattern[at..]))
            }
            Some(_) => Err(untranslatable("it has a wildcard inside the name of the bucket")),
        }
    };
    let mut policy: Value = serde_json::from_str(document).map_err(untranslatable)?;
    for statement in values(policy.get_mut("Statement")) {
        for element in ["Resource", "NotResource"] {
            translate_texts(statement.get_mut(element), translate_pattern)?;
        }
    }
    let document = minio::marked(&policy.to_string());
    let bucket = BucketName::parse(&sent.bucket).map_err(untranslatable)?;
    Policy::parse_stored(&document, &bucket, MINIO_MARK_LEVEL).map_err(untranslatable)?;
    Ok(TranslatedPolicy { document, level: MINIO_MARK_LEVEL, problem: None })
}

/// Returns a policy of the Deny statements alone. Each of them is widened until it can be translated.
fn translate_denials(
    mut policy: Value,
    pinned: &PinnedPolicy<'_>,
    sent: &SentPolicy,
    to_local_user: LocalUser<'_>,
) -> Result<TranslatedPolicy> {
    let statements = values(policy.get_mut("Statement")).to_vec();
    let translate_statements = |statements: &[Value]| {
        let mut policy = policy.clone();
        policy["Statement"] = statements.into();
        if_possible(translate_exactly(policy, sent, to_local_user))
    };
    let everything = [format!("{BUCKET_ARN}{}", sent.bucket), format!("{BUCKET_ARN}{}/*", sent.bucket)];
    let deny_all = json!({"Effect": "Deny", "Principal": "*", "Action": "s3:*", "Resource": everything});
    let mut denials = Vec::new();
    for statement in statements.into_iter().filter(|statement| statement["Effect"] == "Deny") {
        let Some(statement) = without_foreign_principals(statement, pinned, to_local_user)? else { continue };
        let unconditional = without(statement.clone(), "Condition");
        let mut on_everything = without(unconditional.clone(), "NotResource");
        on_everything["Resource"] = everything.to_vec().into();
        let mut narrowest = deny_all.clone();
        for candidate in [statement, unconditional, on_everything] {
            if translate_statements(slice::from_ref(&candidate))?.is_some() {
                narrowest = candidate;
                break;
            }
        }
        denials.push(narrowest);
    }
    if denials.is_empty() {
        return Ok(TranslatedPolicy::none());
    }
    // Together, the statements may exceed a limit.
    match translate_statements(&denials)? {
        Some(translated) => Ok(translated),
        None => translate_exactly(json!({"Statement": [deny_all]}), sent, to_local_user),
    }
}

/// Removes the principals of a Deny that do not exist here, and so send no requests. A team is the exception: its members
/// may exist, so everybody is denied in its place. Returns `None` if the statement then applies to nobody.
fn without_foreign_principals(
    mut statement: Value,
    pinned: &PinnedPolicy<'_>,
    to_local_user: LocalUser<'_>,
) -> Result<Option<Value>> {
    let is_negated = statement.get("NotPrincipal").is_some();
    let element = if is_negated { "NotPrincipal" } else { "Principal" };
    let Some(named) = statement.get_mut(element).and_then(|principal| principal.get_mut("AWS")) else {
        return Ok(Some(statement));
    };
    let mut kept = Vec::new();
    let mut names_team = false;
    for text in values(Some(&mut *named)).iter().filter_map(Value::as_str) {
        if text.starts_with(TEAM_ARN) {
            names_team = true;
        } else if pinned.id_of(text).is_none() && if_possible(translate_principal(text, to_local_user))?.is_some() {
            kept.push(text.to_owned());
        }
    }
    let denies_everybody = if is_negated { kept.is_empty() } else { names_team };
    if denies_everybody {
        statement = without(statement, element);
        statement["Principal"] = "*".into();
    } else if kept.is_empty() {
        return Ok(None);
    } else {
        *named = kept.into();
    }
    Ok(Some(statement))
}

fn without(mut statement: Value, element: &str) -> Value {
    if let Some(elements) = statement.as_object_mut() {
        elements.remove(element);
    }
    statement
}

/// Returns `None` for what cannot be translated, and passes on other errors.
fn if_possible<T>(translated: Result<T>) -> Result<Option<T>> {
    match translated {
        Err(error) if error.kind() == ErrorKind::Conflict => Ok(None),
        other => other.map(Some),
    }
}

fn translate_exactly(mut policy: Value, sent: &SentPolicy, to_local_user: LocalUser<'_>) -> Result<TranslatedPolicy> {
    // In a key or a condition, the variable would have the number of another user.
    let folded = policy.to_string().to_ascii_lowercase();
    if NUMBER_VARIABLES.iter().any(|variable| folded.contains(variable)) {
        return Err(untranslatable("it has a variable with the number of a user"));
    }
    for statement in values(policy.get_mut("Statement")) {
        for element in ["Principal", "NotPrincipal"] {
            let named = statement.get_mut(element).and_then(|principal| principal.get_mut("AWS"));
            translate_texts(named, |text| translate_principal(text, to_local_user))?;
        }
        for element in ["Resource", "NotResource"] {
            translate_texts(statement.get_mut(element), |arn| Ok(translate_resource(arn, &sent.bucket)))?;
        }
        let operators = statement.get_mut("Condition").and_then(Value::as_object_mut);
        let keys = operators.into_iter().flat_map(|all| all.values_mut()).filter_map(Value::as_object_mut).flatten();
        for (key, values) in keys {
            match key.to_ascii_lowercase().as_str() {
                "aws:principalaccount" | "aws:resourceaccount" | "aws:userid" | "s3:resourceaccount" => {
                    translate_texts(Some(values), |text| translate_account(text, to_local_user))?
                }
                "aws:principalarn" => translate_texts(Some(values), |text| translate_arn(text, to_local_user))?,
                _ => {}
            }
        }
    }
    let document = policy.to_string();
    let bucket = BucketName::parse(&sent.bucket).map_err(untranslatable)?;
    // The level of the original is not known, and a higher one would let wildcards allow more actions. But below level 3,
    // `NotPrincipal` exempts all IAM users and roles of an account that it names, so that level would lose a Deny.
    let statements = values(policy.get_mut("Statement"));
    let has_exemptions = statements.iter().any(|statement| statement.get("NotPrincipal").is_some());
    let mut level = if has_exemptions { Level(3) } else { Level::FIRST };
    if level > sent.level_max {
        return Err(untranslatable("it has `NotPrincipal`, and not all machines of this region are upgraded"));
    }
    while let Err(fault) = Policy::parse_stored(&document, &bucket, level) {
        if level >= sent.level_max {
            return Err(untranslatable(fault));
        }
        level = Level(level.0 + 1);
    }
    Ok(TranslatedPolicy { document, level, problem: None })
}

/// Translates `*`, `NUMBER` or `arn:aws:iam::NUMBER:WHO`.
fn translate_principal(text: &str, to_local_user: &dyn Fn(UserId) -> Result<UserId>) -> Result<String> {
    let translate = |part: &str| match parse_account_id(part) {
        Some(number) => to_local_user(number).map(account_id),
        None => Ok(part.to_owned()),
    };
    Ok(text.splitn(6, ':').map(translate).collect::<Result<Vec<_>>>()?.join(":"))
}

/// Translates a principal's ARN. Wildcards are refused, because they would match different users in this region.
fn translate_arn(text: &str, to_local_user: &dyn Fn(UserId) -> Result<UserId>) -> Result<String> {
    if text.contains(['*', '?']) {
        Err(untranslatable(format!("{text} is a pattern of users")))
    } else {
        translate_principal(text, to_local_user)
    }
}

fn translate_account(text: &str, to_local_user: &dyn Fn(UserId) -> Result<UserId>) -> Result<String> {
    match parse_account_id(text) {
        Some(number) => to_local_user(number).map(account_id),
        None if text == "anonymous" => Ok(text.to_owned()),
        // A pattern would match other users here.
        None => Err(untranslatable(format!("{text} is not an account number"))),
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

/// Returns the items of a JSON array. Any other value counts as a list with one item.
pub(super) fn values(value: Option<&mut Value>) -> &mut [Value] {
    match value {
        Some(Value::Array(values)) => values,
        Some(value) => slice::from_mut(value),
        None => &mut [],
    }
}

fn untranslatable(problem: impl std::fmt::Display) -> Error {
    Error::new(ErrorKind::Conflict, format!("the policy cannot be applied here: {problem}"))
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};
    use serde_json::json;

    use super::*;

    /// Translates a policy of the bucket `jars`. Its owner is user 2 in the sending region and user 12 here. User 3 of
    /// the sending region is user 2 here.
    fn translate_at(level_max: Level, document: String) -> TranslatedPolicy {
        let sent = SentPolicy { document, bucket: "pots".to_owned(), owner: UserId(12), level_max };
        let to_local_user = |number: UserId| match number.0 {
            2 => Ok(UserId(12)),
            3 => Ok(UserId(2)),
            other => Err(untranslatable(format!("nobody is {other}"))),
        };
        translate(&sent, &to_local_user).unwrap()
    }

    fn check(statement: &Value, expected: Expect) {
        let translated = translate_at(Level::NEWEST, json!({"Statement": statement}).to_string());
        expected.assert_eq(&translated.problem.unwrap_or(translated.document));
    }

    fn deny_get(element: &str, principal: &Value) -> Value {
        json!({"Effect": "Deny", element: principal, "Action": "s3:GetObject", "Resource": "arn:aws:s3:::pots/*"})
    }

    fn deny_get_if(condition: &Value) -> Value {
        let mut statement = deny_get("Principal", &json!("*"));
        statement["Condition"] = condition.clone();
        statement
    }

    /// Returns what remains of a statement beside an Allow, in a policy that cannot be translated exactly.
    fn replacement(level_max: Level, statement: &Value, pins: &str) -> Value {
        let policy = json!({"Statement": [allow(&json!("*")), statement]});
        let translated = translate_at(level_max, format!("{policy}{pins}"));
        assert!(translated.problem.is_some() && translated.level <= level_max, "{translated:?}");
        serde_json::from_str(&translated.document).map_or(json!([]), |policy: Value| policy["Statement"].clone())
    }

    #[test]
    fn a_policy_is_stored_at_the_lowest_level_that_has_its_keys() {
        for (key, level) in [("aws:Referer", 1), ("s3:object-lock-mode", 3), ("s3:if-match", 4)] {
            let statement = deny_get_if(&json!({"Null": {key: "true"}}));
            let translated = translate_at(Level::NEWEST, json!({"Statement": statement}).to_string());
            assert_eq!((translated.level, translated.problem), (Level(level), None), "{key}");
        }
    }

    #[test]
    fn not_principal_exempts_no_iam_user_of_the_account_that_it_names() {
        let statement = deny_get("NotPrincipal", &json!({"AWS": "000000000002"}));
        let translated = translate_at(Level::NEWEST, json!({"Statement": statement}).to_string());
        assert_eq!(translated.problem, None);
        let bucket = BucketName::parse("pots").unwrap();
        assert!(Policy::parse_stored(&translated.document, &bucket, translated.level).unwrap().knows_identities);
        assert_eq!(replacement(Level::FIRST, &statement, "")[0]["Principal"], "*");
    }

    #[test]
    fn newer_keys_name_the_same_users() {
        for key in ["aws:ResourceAccount", "s3:ResourceAccount", "aws:userid"] {
            let policy = |account: &str| json!({"Statement": deny_get_if(&json!({"StringEquals": {key: account}}))});
            let translated = translate_at(Level::NEWEST, policy("000000000002").to_string());
            assert_eq!(translated.document, policy("000000000012").to_string());
        }
    }

    #[test]
    fn a_deny_loses_a_condition_that_cannot_be_translated() {
        let everybody = json!([deny_get("Principal", &json!("*"))]);
        assert_eq!(replacement(Level::FIRST, &deny_get_if(&json!({"Null": {"s3:if-match": "true"}})), ""), everybody);
        let pattern = deny_get_if(&json!({"StringLike": {"aws:userid": "0*"}}));
        assert_eq!(replacement(Level::NEWEST, &pattern, ""), everybody);
    }

    #[test]
    fn a_translated_deny_covers_everybody_whom_the_original_may_cover() {
        let team = "arn:aws:iam:::team/cooks";
        let identity = "arn:aws:iam::000000000002:user/app";
        let pins = format!("\0{team} 9\n{identity} AIDA1\n");
        let replace =
            |element, named: Value| replacement(Level::NEWEST, &deny_get(element, &json!({"AWS": named})), &pins);
        let everybody = json!([deny_get("Principal", &json!("*"))]);
        assert_eq!(replace("Principal", json!([team, "000000000003"])), everybody);
        assert_eq!(replace("NotPrincipal", json!([team, identity])), everybody);
        assert_eq!(replace("Principal", json!([identity, "000000000004"])), json!([]));
        for element in ["Principal", "NotPrincipal"] {
            let remaining = json!([deny_get(element, &json!({"AWS": ["000000000002"]}))]);
            assert_eq!(replace(element, json!([identity, "000000000003", "000000000004"])), remaining);
        }
    }

    fn allow(principal: &Value) -> Value {
        json!({"Effect": "Allow", "Principal": principal, "Action": "s3:GetObject", "Resource": "arn:aws:s3:::jars/000000000003/*"})
    }

    #[test]
    fn users_and_the_bucket_get_their_local_names_and_keys_stay() {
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
    fn a_policy_that_names_an_unknown_user_is_refused() {
        check(
            &allow(&json!({"AWS": ["000000000003", "000000000004"]})),
            expect!["the policy cannot be applied here: nobody is 4"],
        );
    }
}
