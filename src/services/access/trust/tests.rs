//! Tests who may assume a role.

use std::sync::Arc;

use onggi_cluster::id::UserId;
use onggi_cluster::metadata::account::UserRecord;
use onggi_cluster::metadata::account::iam::IamPolicy;
use serde_json::{Value, json};

use crate::access::authorization::RequestSender;
use crate::access::key_limits::{IamIdentity, KeyLimits};
use crate::access::policy::{Access, AccessTarget, Action, CLAIM, Facts, PolicyFault, Requester};
use crate::access::trust::Trust;
use crate::deferred::Deferred;
use crate::{CredentialCheck, Principal};

const CI: &str = "arn:aws:iam::000000000003:user/ci";

/// Returns a policy with an Allow for the account 3, with some elements changed. `ci` is pinned.
fn trust(changes: &[Value]) -> Result<Trust, PolicyFault> {
    let statements = changes.iter().map(|changes| {
        let mut statement =
            json!({"Effect": "Allow", "Principal": {"AWS": "000000000003"}, "Action": "sts:AssumeRole"});
        statement.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
        statement
    });
    Trust::parse(&format!("{}\0{CI} AIDA1\n", json!({"Statement": statements.collect::<Vec<_>>()})))
}

fn ana(limits: Option<KeyLimits>) -> RequestSender {
    let user =
        UserRecord { id: UserId(3), name: "ana".into(), created_ms: 0, enabled: true, admin: false, quota_bytes: None };
    let principal = Principal {
        access_key: "K".to_owned(),
        limits: limits.map(Arc::new),
        ..Principal::new(user, CredentialCheck::none())
    };
    RequestSender {
        principal: Some(principal),
        origin: Requester::for_user(None).origin,
        facts: Deferred::new(Facts::default),
    }
}

fn policy(effect: &str, action: &str) -> String {
    json!({"Statement": {"Effect": effect, "Action": action, "Resource": "arn:aws:iam::*:role/deploy"}}).to_string()
}

fn ci(id: &str, effect: &str, action: &str) -> RequestSender {
    let identity = IamIdentity { name: "ci".into(), path: "/".into(), id: id.into(), session: None };
    let policies = [IamPolicy { name: "own".into(), document: policy(effect, action) }];
    ana(Some(KeyLimits::for_identity(&policies, identity).unwrap()))
}

fn assume() -> Access {
    Access::new(Action::AssumeRole, AccessTarget::Role("arn:aws:iam::000000000003:role/deploy".to_owned()))
}

#[test]
fn who_may_assume_a_role() {
    let senders = [
        ana(None),
        ana(Some(KeyLimits::from_key_policy(&policy("Allow", "s3:*")).unwrap())),
        ci("AIDA1", "Allow", "s3:*"),
        ci("AIDA1", "Allow", "sts:AssumeRole"),
        ci("AIDA1", "Deny", "*"),
        ci("AIDA2", "Allow", "s3:*"),
    ];
    // Each letter is the result for one of the callers above, first for a role of their own account and then for a role
    // of another account.
    for (principal, own, other) in [
        ("000000000003", "y--y--", "y--y--"),
        ("arn:aws:iam::000000000003:user/ana", "y-----", "y-----"),
        (CI, "--yy--", "---y--"),
        ("*", "y-yy-y", "y--y--"),
        ("000000000004", "------", "------"),
    ] {
        let trust = trust(&[json!({"Principal": {"AWS": principal}})]).unwrap();
        let admitted = |owner| -> String {
            senders
                .iter()
                .map(|sender| if trust.admits(sender, UserId(owner), &assume()) { 'y' } else { '-' })
                .collect()
        };
        assert_eq!((admitted(3).as_str(), admitted(4).as_str()), (own, other), "{principal}");
    }
}

#[test]
fn conditions_and_a_deny_count() {
    let with_id = |id: &str| {
        let mut ask = assume();
        ask.facts.add("sts:externalid", id);
        ask
    };
    let demanding = trust(&[json!({"Condition": {"StringEquals": {"sts:ExternalId": "1"}}})]).unwrap();
    let admits = |ask: Access| demanding.admits(&ana(None), UserId(4), &ask);
    assert_eq!([with_id("1"), with_id("2"), assume()].map(admits), [true, false, false]);
    let but_ci = trust(&[json!({}), json!({"Effect": "Deny", "Action": "sts:*", "Principal": {"AWS": CI}})]).unwrap();
    assert!(but_ci.admits(&ana(None), UserId(3), &assume()));
    assert!(!but_ci.admits(&ci("AIDA1", "Allow", "*"), UserId(3), &assume()));
    assert!(!but_ci.admits(&ana(None), UserId(3), &assume().with_action(Action::TagSession)));
}

#[test]
fn which_tokens_may_assume_a_role() {
    let trust = |condition: &str| {
        Trust::parse(&format!(
            r#"{{"Statement": {{"Effect": "Allow", "Action": "sts:AssumeRoleWithWebIdentity", "Condition": {condition},
                "Principal": {{"Federated": "arn:aws:iam::000000000003:oidc-provider/id.example/a"}}}}}}"#
        ))
    };
    let claims = [("sub", "repo:jars:main"), ("groups", "dev"), ("groups", "ops")];
    let mut ask = assume().with_action(Action::AssumeRoleWithWebIdentity);
    ask.facts.add_named(CLAIM, &claims.map(|(name, value)| (name.to_owned(), value.to_owned())));
    for (condition, admits) in [
        ("{}", true),
        (r#"{"StringLike": {"id.example/a:sub": "repo:jars:*"}}"#, true),
        (r#"{"StringLike": {"id.example/a:sub": "repo:pots:*"}}"#, false),
        (r#"{"ForAnyValue:StringEquals": {"id.example/a:groups": "ops"}}"#, true),
        (r#"{"StringNotEquals": {"id.example/a:Groups": "ops"}}"#, false),
        (r#"{"StringEquals": {"id.example/a:email": "a"}}"#, false),
        (r#"{"StringLike": {"id.example/a:sub": "x"}, "StringLike": {"id.example/a:sub": "*"}}"#, false),
    ] {
        let trust = trust(condition).unwrap();
        assert_eq!(
            trust.admits_bearer("https://id.example/a/", Requester::for_user(None), &ask),
            admits,
            "{condition}"
        );
        assert!(!trust.admits_bearer("https://id.example/b", Requester::for_user(None), &ask), "{condition}");
        assert!(!trust.admits(&ana(None), UserId(3), &ask), "{condition}");
    }
    assert!(trust(r#"{"StringNotEquals": {"other.example:sub": "ana"}}"#).is_err());
}

#[test]
fn unsupported_trust_policies_are_refused() {
    for changes in [
        json!({"Principal": "ana"}),
        json!({"Principal": {"AWS": "ana"}}),
        json!({"Principal": {"CanonicalUser": "0"}}),
        json!({"Effect": "Maybe"}),
        json!({"Action": "s3:GetObject"}),
        json!({"NotAction": "sts:TagSession"}),
    ] {
        assert!(trust(std::slice::from_ref(&changes)).is_err(), "{changes}");
    }
}
