//! Marked policies decide as MinIO's release of 2025-01-20 did when it was asked the same.

use onggi_cluster::id::UserId;
use onggi_cluster::metadata::account::iam::{IamKind, IamPolicy, IamUserRecord};
use onggi_cluster::metadata::bucket::BucketPolicyRecord;
use onggi_formats::minio_identity::{ALL_RIGHTS, EXTERNAL_PATH};
use onggi_types::format::Level;
use serde_json::{Value, json};

use super::{CLAIMED_SOURCE, mark_new, marked, unmarked};
use crate::access::key_limits::{IamIdentity, KeyLimits};
use crate::access::policy::{Access, AccessTarget, Action, Facts, Policy, Requester};
use crate::access::{BucketAccess, Verdict};
use crate::name::{BucketName, ObjectKey};

fn statement(effect: &str, action: &str, resource: &str) -> Value {
    json!({"Effect": effect, "Principal": "*", "Action": action, "Resource": format!("arn:aws:s3:::{resource}")})
}

fn with(mut statement: Value, name: &str, value: Value) -> Value {
    statement[name] = value;
    statement
}

fn document(statements: &[Value]) -> String {
    json!({"Version": "2012-10-17", "Statement": statements}).to_string()
}

/// An empty key stands for the bucket.
fn access(action: Action, key: &str) -> Access {
    Access::new(action, ObjectKey::parse(key).map_or(AccessTarget::BUCKET, AccessTarget::Object))
}

fn user_may_in(bucket: &str, statements: &[Value], access: &Access) -> bool {
    let limits = KeyLimits::from_key_policy(&mark_new(&document(statements), None).unwrap()).unwrap();
    let identity = IamIdentity { name: "app".to_owned(), path: "/".to_owned(), id: "AIDA1".to_owned(), session: None };
    limits.allow(Requester { bucket, identity: Some(&identity), ..Requester::for_user(Some(UserId::ROOT)) }, access)
}

fn user_may(statements: &[Value], action: Action, key: &str) -> bool {
    user_may_in("jars", statements, &access(action, key))
}

fn bucket_policy(statements: &[Value]) -> Policy {
    let stored = mark_new(&document(statements), Some("jars")).unwrap();
    Policy::parse_stored(&stored, &BucketName::parse("jars").unwrap(), Level::NEWEST).unwrap()
}

fn anonymous() -> Requester<'static> {
    Requester { bucket: "jars", ..Requester::for_user(None) }
}

#[test]
fn a_marked_policy_needs_level_4_and_may_allow_nothing() {
    let stored = marked(&document(&[statement("Allow", "s3:*", "*")]));
    assert_eq!(Policy::identity_policy_level(&stored), Ok(Level(4)));
    assert!(Policy::parse_stored(&stored, &BucketName::parse("jars").unwrap(), Level(3)).is_err());
    assert!(!user_may(&[], Action::GetObject, "a"));
}

#[test]
fn each_access_needs_the_action_that_minio_asks_for() {
    let all = statement("Allow", "s3:*", "*");
    for (needed, action, key) in [
        ("s3:GetObject", Action::GetObjectVersion, "a"),
        ("s3:GetObjectVersion", Action::GetObject, "a"),
        ("s3:DeleteObject", Action::DeleteObjectVersion, "a"),
        ("s3:GetObjectTagging", Action::GetObjectVersionTagging, "a"),
        ("s3:GetBucketPolicy", Action::GetObjectAcl, "a"),
        ("s3:PutBucketPolicy", Action::PutObjectAcl, "a"),
        ("s3:PutBucketPolicy", Action::PutBucketWebsite, ""),
    ] {
        assert!(user_may(&[statement("Allow", needed, "jars/*")], action, key), "{action:?}");
        assert!(!user_may(&[all.clone(), statement("Deny", needed, "jars/*")], action, key), "{action:?}");
    }
    let version = |effect| statement(effect, "s3:DeleteObjectVersion", "*");
    assert!(!user_may(&[version("Allow")], Action::DeleteObjectVersion, "a"));
    assert!(!user_may(&[all.clone(), version("Deny")], Action::DeleteObjectVersion, "a"));
    for listing in ["s3:ListBucket", "s3:ListBucketVersions"] {
        assert!(user_may(&[all.clone(), statement("Deny", listing, "*")], Action::ListBucketVersions, ""));
    }
    assert!(!user_may(&[statement("Allow", "s3:*", "jars/a*")], Action::PutObjectAcl, "a"));
}

#[test]
fn resources_match_as_in_minio() {
    for (resource, covers_bucket, covers_object) in [
        ("jars", true, false),
        ("jars/", true, false),
        ("jars/*", true, true),
        ("jars*", true, true),
        ("jar?", false, false),
        ("*/app", false, true),
        ("jars/${aws:userid}", false, true),
        ("jars/${jwt:sub}*", false, false),
    ] {
        let policy = [statement("Allow", "s3:*", resource)];
        assert_eq!(user_may(&policy, Action::ListBucket, ""), covers_bucket, "{resource}");
        assert_eq!(user_may(&policy, Action::GetObject, "app"), covers_object, "{resource}");
    }
    let outside = [json!({"Effect": "Allow", "Action": "s3:*", "NotResource": "arn:aws:s3:::jars/*"})];
    assert!(!user_may(&outside, Action::PutBucketPolicy, ""));
    assert!(user_may_in("pots", &outside, &access(Action::ListBucket, "")));
}

#[test]
fn wildcards_open_no_drive_no_role_and_no_prefix_with_a_deny() {
    let read = access(Action::GetObject, "a");
    let all = [statement("Allow", "*", "*")];
    assert!(!user_may_in("root--drive", &all, &read));
    assert!(user_may_in("root--drive", &[statement("Allow", "s3:*", "root--drive/*")], &read));
    assert!(!user_may_in("", &all, &Access::new(Action::AssumeRole, AccessTarget::Role("arn".to_owned()))));
    let replicate = Access::new(Action::GetObject, AccessTarget::Prefix(String::new()));
    assert!(user_may_in("jars", &all, &replicate));
    assert!(!user_may_in("jars", &[all[0].clone(), statement("Deny", "s3:GetObject", "jars/secret")], &replicate));
}

#[test]
fn the_action_star_needs_no_resource_and_its_deny_ignores_them() {
    let bare = |effect: &str| json!({"Effect": effect, "Principal": "*", "Action": "*"});
    let read = access(Action::GetObject, "a");
    assert!(user_may_in("jars", &[bare("Allow")], &read));
    assert!(!user_may_in("root--drive", &[bare("Allow")], &read));
    assert!(!user_may_in("jars", &[statement("Allow", "*", "pots/*")], &read));
    let but_jars = with(bare("Deny"), "NotResource", json!("arn:aws:s3:::jars/*"));
    for deny in [bare("Deny"), statement("Deny", "*", "pots/*"), but_jars] {
        assert!(!user_may_in("jars", &[statement("Allow", "s3:*", "*"), deny], &read));
    }
    assert!(mark_new(&document(&[bare("Deny")]), Some("jars")).is_err());
    for actions in [json!("s3:*"), json!(["*", "s3:GetObject"]), json!(["*", "admin:ServerInfo"])] {
        assert!(mark_new(&document(&[with(bare("Deny"), "Action", actions)]), None).is_err());
    }
}

#[test]
fn conditions_hold_as_in_minio() {
    let read = access(Action::GetObject, "a").with_existing_tags(&vec![("Kind".to_owned(), "jar".to_owned())]);
    for (operator, key, value, holds) in [
        ("StringEquals", "aws:username", "${aws:userid}", true),
        ("StringEquals", "aws:principaltype", "User", true),
        ("StringLike", "aws:Referer", "*", true),
        ("Null", "s3:versionid", "true", false),
        ("ForAllValues:StringEquals", "aws:groups", "a", true),
        ("ForAllValues:StringNotEquals", "jwt:sub", "a", false),
        ("ForAnyValue:StringNotEquals", "aws:groups", "a", true),
        ("NumericNotEquals", "s3:signatureAge", "3", false),
        ("BinaryEquals", "aws:username", "YXBw", true),
        ("StringEquals", "s3:ExistingObjectTag/Kind", "jar", true),
        ("StringEquals", "s3:ExistingObjectTag/kind", "jar", false),
    ] {
        let policy = [with(statement("Allow", "s3:GetObject", "*"), "Condition", json!({operator: {key: value}}))];
        assert_eq!(user_may_in("jars", &policy, &read), holds, "{operator} {key}");
    }
}

#[test]
fn a_claimed_address_counts_only_if_the_real_one_is_unknown() {
    let from_office = json!({"IpAddress": {"aws:SourceIp": "192.0.2.0/24"}});
    let policy = bucket_policy(&[with(statement("Allow", "s3:GetObject", "jars/*"), "Condition", from_office)]);
    let read = access(Action::GetObject, "a");
    let mut facts = Facts::default();
    facts.add(CLAIMED_SOURCE, "192.0.2.1");
    let mut requester = Requester { facts: &facts, ..anonymous() };
    assert!(policy.allows(requester, &read) && !policy.allows(anonymous(), &read));
    requester.origin.source = "198.51.100.1".parse().ok();
    assert!(!policy.allows(requester, &read));
}

#[test]
fn a_bucket_policy_concerns_only_anonymous_requests() {
    let named = with(statement("Allow", "s3:PutObject", "jars/*"), "Principal", json!({"AWS": "app"}));
    let policy =
        bucket_policy(&[statement("Allow", "s3:Get*", "jars*"), statement("Deny", "s3:GetObject", "jars/b"), named]);
    let signed = Requester { user: Some(UserId::ROOT), ..anonymous() };
    assert!(policy.allows(anonymous(), &access(Action::GetObject, "a")) && policy.is_public());
    assert!(!policy.allows(anonymous(), &access(Action::GetObjectVersion, "b")));
    assert!(!policy.allows(anonymous(), &access(Action::PutObject, "a")));
    assert!(!policy.allows(signed, &access(Action::GetObject, "a")));
    assert!(!policy.denies(signed, &access(Action::GetObject, "b")));
    let objects = bucket_policy(&[statement("Allow", "s3:*", "jars/*")]);
    assert!(!objects.allows(anonymous(), &access(Action::ListBucket, "")));
    let all = bucket_policy(&[statement("Allow", "s3:*", "jars*")]);
    assert!(!all.allows(anonymous(), &access(Action::PutReplicationConfiguration, "")));
}

#[test]
fn new_documents_are_checked_and_rewritten_as_in_minio() {
    let read = statement("Allow", "s3:GetObject", "jars/*");
    for (name, value) in [
        ("Action", json!("s3:getobject")),
        ("Action", json!(["s3:GetObject", "s3:GetObjectAcl"])),
        ("Action", json!(["s3:GetObject", "admin:*"])),
        ("NotAction", json!("s3:PutObject")),
        ("Effect", json!("allow")),
        ("Resource", json!("*")),
        ("Condition", json!({})),
        ("Condition", json!({"StringEquals": {"aws:UserId": "a"}})),
        ("Condition", json!({"StringEquals": {"s3:prefix": "a"}})),
        ("Condition", json!({"StringEqualsIfExists": {"aws:Referer": "a"}})),
    ] {
        let refused = document(&[with(read.clone(), name, value)]);
        assert!(mark_new(&refused, None).is_err() && mark_new(&refused, Some("jars")).is_err(), "{refused}");
    }
    assert!(mark_new(&document(std::slice::from_ref(&read)), Some("pots")).is_err());
    let lower = json!({"effect": "Allow", "principal": "*", "action": "s3:GetObject", "resource": read["Resource"]});
    let stored = mark_new(&document(&[read.clone(), lower]), Some("jars")).unwrap();
    let shown: Value = serde_json::from_str(unmarked(&stored).unwrap()).unwrap();
    let expected = json!({"Effect": "Allow", "Principal": {"AWS": ["*"]}, "Action": ["s3:GetObject"], "Resource": [read["Resource"]]});
    assert_eq!(shown["Statement"], json!([expected]));
}

#[test]
fn only_a_store_with_minio_rights_gives_the_owners_actions_to_anonymous_callers() {
    let policy = bucket_policy(&[statement("Allow", "s3:*", "jars*")]);
    let mut bucket = BucketAccess::new(UserId::ROOT, Some(policy), BucketPolicyRecord::default());
    let delete = access(Action::DeleteBucket, "");
    assert_eq!(bucket.decide(anonymous(), &access(Action::GetObject, "a")), Verdict::Allowed);
    assert_eq!(bucket.decide(anonymous(), &delete), Verdict::Refused);
    bucket.has_minio_rights = true;
    assert_eq!(bucket.decide(anonymous(), &delete), Verdict::Allowed);
}

#[test]
fn neither_a_deny_nor_a_further_limit_gives_what_minio_implies() {
    let decrypt = Access::new(Action::Decrypt, AccessTarget::NamedKey("lid".to_owned()));
    assert!(user_may_in("jars", &[statement("Allow", "s3:GetObject", "*")], &decrypt));
    assert!(!user_may_in("jars", &[statement("Deny", "s3:PutObject", "*")], &decrypt));
    let all = marked(&document(&[statement("Allow", "s3:*", "*")]));
    assert!(KeyLimits::from_key_policy(&all).unwrap().begins_with_minio_policy());
    assert!(!KeyLimits::from_key_policy(ALL_RIGHTS).unwrap().restrict_to(&all).unwrap().begins_with_minio_policy());
}

#[test]
fn a_deny_by_group_applies_to_the_service_account_of_an_external_person() {
    for key in ["jwt:groups", "aws:groups"] {
        let condition = json!({"ForAnyValue:StringEquals": {key: "guests"}});
        let statements =
            [statement("Allow", "s3:*", "*"), with(statement("Deny", "s3:*", "*"), "Condition", condition)];
        for (path, is_allowed) in [("/", true), (EXTERNAL_PATH, false)] {
            let user = IamUserRecord {
                name: "app".to_owned(),
                path: path.to_owned(),
                id: "AIDA1".to_owned(),
                created_ms: 0,
                tags: Vec::new(),
                policies: vec![IamPolicy { name: "own".to_owned(), document: marked(&document(&statements)) }],
                description: String::new(),
                kind: IamKind::User,
                links: Vec::new(),
                session_s: None,
            };
            let limits = KeyLimits::for_iam_user(user).unwrap();
            let requester = Requester { user: Some(UserId::ROOT), facts: &limits.facts, ..anonymous() };
            assert_eq!(limits.allow(requester, &access(Action::GetObject, "a")), is_allowed, "{key} {path}");
        }
    }
}

#[test]
fn only_a_deny_without_exceptions_denies_everything() {
    let denies_everything = |statement: &Value| {
        let stored = marked(&document(std::slice::from_ref(statement)));
        KeyLimits::from_key_policy(&stored).unwrap().deny_everything()
    };
    let all = statement("Deny", "*", "*");
    assert!(denies_everything(&all));
    assert!(denies_everything(&json!({"Effect": "Deny", "Action": "*"})));
    assert!(denies_everything(&statement("Deny", "*", "jars/*")));
    assert!(denies_everything(&json!({"Effect": "Deny", "Action": "*", "NotResource": "arn:aws:s3:::jars/*"})));
    for less in [
        statement("Allow", "*", "*"),
        statement("Deny", "s3:*", "*"),
        with(all, "Condition", json!({"Bool": {"aws:SecureTransport": "false"}})),
    ] {
        assert!(!denies_everything(&less), "{less}");
    }
}
