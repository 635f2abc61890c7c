//! Tests policies with tables of requests, documents that must be refused, and an independent second evaluator.

use expect_test::{Expect, expect};
use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;

pub(super) const ANA: UserId = UserId(3);
const BEN: UserId = UserId(4);

fn bucket() -> BucketName {
    BucketName::parse("jars").unwrap()
}

pub(super) fn parse(document: &Value) -> Result<Policy, PolicyFault> {
    Policy::parse_stored(&document.to_string(), &bucket(), Level::NEWEST)
}

/// Returns a statement that permits everybody to read everything, with some elements changed.
pub(super) fn statement(changes: &Value) -> Value {
    let mut statement =
        json!({"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::jars/*"});
    let statement_elements = statement.as_object_mut().unwrap();
    let changes = changes.as_object().unwrap();
    statement_elements.extend(changes.clone());
    statement_elements.retain(|_, value| !value.is_null());
    statement
}

pub(super) fn policy_with_statement(changes: &Value) -> Value {
    json!({"Version": "2012-10-17", "Statement": [statement(changes)]})
}

pub(super) fn on_key(action: Action, key: &str) -> Access {
    Access::new(action, AccessTarget::Object(ObjectKey::parse(key).unwrap()))
}

fn listing(action: Action, prefix: Option<&str>, delimiter: Option<&str>) -> Access {
    let prefix = prefix.map(str::to_owned);
    let delimiter = delimiter.map(str::to_owned);
    Access::new(action, AccessTarget::Bucket { prefix, delimiter })
}

pub(super) fn requester(user: Option<UserId>) -> Requester<'static> {
    Requester::for_user(user)
}

/// Returns a table of who may do what, with a row for each request.
fn table(document: &Value, asks: &[Access]) -> String {
    let policy = parse(document).unwrap();
    let mut table = String::new();
    for ask in asks {
        let may = |user| if policy.allows(requester(user), ask) { "yes" } else { "no" };
        let target = match &ask.target {
            AccessTarget::Object(key) => key.as_str().to_owned(),
            AccessTarget::NamedKey(name) | AccessTarget::Prefix(name) | AccessTarget::Role(name) => name.clone(),
            AccessTarget::Bucket { prefix, delimiter } => format!("{prefix:?} {delimiter:?}"),
        };
        let who = format!("nobody {}, ana {}, ben {}", may(None), may(Some(ANA)), may(Some(BEN)));
        table.push_str(&format!("{:?} {target}: {who}\n", ask.action));
    }
    table
}

fn check(document: &Value, asks: &[Access], expected: &Expect) {
    expected.assert_eq(&table(document, asks));
}

#[test]
fn a_stored_policy_stays_valid_when_a_request_comes_to_need_one_of_its_actions() {
    for action in ["s3:PutBucketRequestPayment", "s3:PutAccelerate*"] {
        for resource in ["arn:aws:s3:::jars", "arn:aws:s3:::jars/*"] {
            let document = policy_with_statement(&json!({"Action": action, "Resource": resource})).to_string();
            let policy = Policy::parse_stored(&document, &bucket(), Level(3)).unwrap();
            assert!(!policy.may_allow(None, &[], Action::ALL), "{document}");
        }
    }
}

#[test]
fn a_public_policy_opens_its_objects_and_nothing_else() {
    check(
        &policy_with_statement(&json!({"Resource": ["arn:aws:s3:::jars/public/*", "arn:aws:s3:::jars/v?.txt"]})),
        &[
            on_key(Action::GetObject, "public/a/b"),
            on_key(Action::GetObject, "public/"),
            on_key(Action::GetObject, "public"),
            on_key(Action::GetObject, "Public/a"),
            on_key(Action::GetObject, "public/../private"),
            on_key(Action::GetObject, "./public/a"),
            on_key(Action::GetObject, "/public/a"),
            on_key(Action::GetObject, "v1.txt"),
            on_key(Action::GetObject, "v10.txt"),
            on_key(Action::GetObjectVersion, "public/a"),
            on_key(Action::GetObjectTagging, "public/a"),
            on_key(Action::PutObject, "public/a"),
            on_key(Action::DeleteObject, "public/a"),
            listing(Action::ListBucket, Some("public/"), None),
        ],
        &expect![[r#"
            GetObject public/a/b: nobody yes, ana yes, ben yes
            GetObject public/: nobody yes, ana yes, ben yes
            GetObject public: nobody no, ana no, ben no
            GetObject Public/a: nobody no, ana no, ben no
            GetObject public/../private: nobody yes, ana yes, ben yes
            GetObject ./public/a: nobody no, ana no, ben no
            GetObject /public/a: nobody no, ana no, ben no
            GetObject v1.txt: nobody yes, ana yes, ben yes
            GetObject v10.txt: nobody no, ana no, ben no
            GetObjectVersion public/a: nobody no, ana no, ben no
            GetObjectTagging public/a: nobody no, ana no, ben no
            PutObject public/a: nobody no, ana no, ben no
            DeleteObject public/a: nobody no, ana no, ben no
            ListBucket Some("public/") None: nobody no, ana no, ben no
        "#]],
    );
}

#[test]
fn a_deny_wins_in_any_position() {
    let deny = json!({
        "Effect": "Deny", "Action": "S3:get*", "Resource": "arn:aws:s3:::jars/secret/*",
        "Condition": {"StringNotEquals": {"aws:PrincipalAccount": ["000000000002", "000000000004"]}},
    });
    let allow = json!({"Principal": {"AWS": ["arn:aws:iam::000000000003:user/ana", "000000000004"]}, "Action": "s3:*"});
    let asks = [
        on_key(Action::GetObject, "open"),
        on_key(Action::GetObject, "secret/a"),
        on_key(Action::PutObject, "secret/a"),
    ];
    let denied_first = [statement(&deny), statement(&allow)];
    let denied_last = [statement(&allow), statement(&deny)];
    assert_eq!(table(&json!({"Statement": denied_first}), &asks), table(&json!({"Statement": denied_last}), &asks));
    check(
        &json!({"Statement": denied_last}),
        &asks,
        &expect![[r#"
            GetObject open: nobody no, ana yes, ben yes
            GetObject secret/a: nobody no, ana no, ben yes
            PutObject secret/a: nobody no, ana yes, ben yes
        "#]],
    );
}

#[test]
fn negated_elements_match_everything_else() {
    let except = json!({"Action": null, "NotAction": ["s3:Get*", "s3:DeleteObject"], "Resource": null,
        "NotResource": "arn:aws:s3:::jars/secret/*"});
    check(
        &policy_with_statement(&except),
        &[
            on_key(Action::GetObject, "a"),
            on_key(Action::PutObject, "a"),
            on_key(Action::PutObject, "secret/a"),
            on_key(Action::DeleteObject, "a"),
            on_key(Action::PutObjectRetention, "a"),
            listing(Action::ListBucket, None, None),
            listing(Action::PutBucketPolicy, None, None),
        ],
        &expect![[r#"
            GetObject a: nobody no, ana no, ben no
            PutObject a: nobody yes, ana yes, ben yes
            PutObject secret/a: nobody no, ana no, ben no
            DeleteObject a: nobody no, ana no, ben no
            PutObjectRetention a: nobody no, ana no, ben no
            ListBucket None None: nobody yes, ana yes, ben yes
            PutBucketPolicy None None: nobody no, ana no, ben no
        "#]],
    );
    let others = statement(&json!({"Effect": "Deny", "Principal": null, "NotPrincipal": {"AWS": "000000000003"}}));
    check(
        &json!({"Statement": [statement(&json!({})), others]}),
        &[on_key(Action::GetObject, "a")],
        &expect![[r#"
            GetObject a: nobody no, ana yes, ben no
        "#]],
    );
}

/// A new release must not give new rights to restricted callers without a change of the policy.
#[test]
fn wildcards_of_an_old_policy_allow_no_new_actions() {
    let allows = |action: &str, level, ask: Action| {
        let document = policy_with_statement(&json!({"Action": action})).to_string();
        let policy = Policy::parse_stored(&document, &bucket(), level).unwrap();
        policy.allows(requester(None), &on_key(ask, "k"))
    };
    for wildcard in ["*", "s3:*", "s3:PutObject*", "s3:PutObjectAc?"] {
        assert!(!allows(wildcard, Level(1), Action::PutObjectAcl), "{wildcard}");
        assert!(allows(wildcard, Level(2), Action::PutObjectAcl), "{wildcard}");
    }
    assert!(allows("s3:*", Level(1), Action::PutObject));
    assert!(allows("s3:PutObjectAcl", Level(1), Action::PutObjectAcl), "it has the name itself");
    let condition = json!({"StringNotEquals": {"aws:PrincipalAccount": "000000000002"}});
    let deny = policy_with_statement(&json!({"Effect": "Deny", "Action": "s3:*", "Condition": condition})).to_string();
    let policy = Policy::parse_stored(&deny, &bucket(), Level(1)).unwrap();
    assert!(policy.denies(requester(None), &on_key(Action::PutObjectAcl, "k")));
}

#[test]
fn listings_are_restricted_by_their_request_parameters() {
    let narrowed = |operator: &str, key: &str, value: Value| {
        let condition = json!({operator: {key: value}});
        policy_with_statement(
            &json!({"Action": "s3:ListBucket", "Resource": "arn:aws:s3:::jars", "Condition": condition}),
        )
    };
    let asks = [
        listing(Action::ListBucket, None, None),
        listing(Action::ListBucket, Some(""), None),
        listing(Action::ListBucket, Some("home/ana/"), Some("/")),
        listing(Action::ListBucket, Some("home/"), Some("")),
        listing(Action::ListBucketVersions, Some("home/ana/"), Some("/")),
    ];
    check(
        &narrowed("StringLike", "s3:prefix", json!("home/ana/*")),
        &asks,
        &expect![[r#"
        ListBucket None None: nobody no, ana no, ben no
        ListBucket Some("") None: nobody no, ana no, ben no
        ListBucket Some("home/ana/") Some("/"): nobody yes, ana yes, ben yes
        ListBucket Some("home/") Some(""): nobody no, ana no, ben no
        ListBucketVersions Some("home/ana/") Some("/"): nobody no, ana no, ben no
    "#]],
    );
    check(
        &narrowed("StringEquals", "S3:Prefix", json!(["", "home/"])),
        &asks,
        &expect![[r#"
        ListBucket None None: nobody no, ana no, ben no
        ListBucket Some("") None: nobody yes, ana yes, ben yes
        ListBucket Some("home/ana/") Some("/"): nobody no, ana no, ben no
        ListBucket Some("home/") Some(""): nobody yes, ana yes, ben yes
        ListBucketVersions Some("home/ana/") Some("/"): nobody no, ana no, ben no
    "#]],
    );
    check(
        &narrowed("StringEquals", "s3:delimiter", json!("/")),
        &asks,
        &expect![[r#"
        ListBucket None None: nobody no, ana no, ben no
        ListBucket Some("") None: nobody no, ana no, ben no
        ListBucket Some("home/ana/") Some("/"): nobody yes, ana yes, ben yes
        ListBucket Some("home/") Some(""): nobody no, ana no, ben no
        ListBucketVersions Some("home/ana/") Some("/"): nobody no, ana no, ben no
    "#]],
    );
    // A missing value is not equal to any value.
    check(
        &narrowed("StringNotEquals", "s3:prefix", json!("home/")),
        &asks,
        &expect![[r#"
        ListBucket None None: nobody yes, ana yes, ben yes
        ListBucket Some("") None: nobody yes, ana yes, ben yes
        ListBucket Some("home/ana/") Some("/"): nobody yes, ana yes, ben yes
        ListBucket Some("home/") Some(""): nobody no, ana no, ben no
        ListBucketVersions Some("home/ana/") Some("/"): nobody no, ana no, ben no
    "#]],
    );
    check(
        &narrowed("StringNotLike", "s3:prefix", json!(["home/*", "x"])),
        &asks,
        &expect![[r#"
        ListBucket None None: nobody yes, ana yes, ben yes
        ListBucket Some("") None: nobody yes, ana yes, ben yes
        ListBucket Some("home/ana/") Some("/"): nobody no, ana no, ben no
        ListBucket Some("home/") Some(""): nobody no, ana no, ben no
        ListBucketVersions Some("home/ana/") Some("/"): nobody no, ana no, ben no
    "#]],
    );
}

#[test]
fn a_policy_is_public_if_it_names_no_fixed_principal() {
    let is_public = |changes: Value| parse(&policy_with_statement(&changes)).unwrap().is_public();
    assert!(is_public(json!({})));
    assert!(is_public(json!({"Principal": {"AWS": ["000000000003", "*"]}})));
    assert!(!is_public(json!({"Principal": {"AWS": "000000000003"}})));
    assert!(!is_public(json!({"Condition": {"StringEquals": {"aws:PrincipalAccount": "000000000003"}}})));
    for accounts in [
        json!({"StringLike": {"aws:PrincipalAccount": "0*"}}),
        json!({"StringNotEquals": {"aws:PrincipalAccount": "anonymous"}}),
    ] {
        assert!(is_public(json!({"Condition": accounts})), "whoever has an account");
    }
    let from = |networks: Value| json!({"Condition": {"IpAddress": {"aws:SourceIp": networks}}});
    assert!(!is_public(from(json!(["10.0.0.0/8", "2001:db8::/32"]))));
    assert!(is_public(from(json!(["10.0.0.0/8", "0.0.0.0/1"]))));
    assert!(is_public(json!({"Condition": {"NotIpAddress": {"aws:SourceIp": "10.0.0.0/8"}}})));
}

/// Each change affects one element of a policy that is accepted.
#[test]
fn unsupported_elements_are_refused() {
    assert!(parse(&policy_with_statement(&json!({}))).is_ok());
    let condition = |operator: &str, key: &str, value: &str| json!({"Condition": {operator: {key: value}}});
    let changes = [
        json!({"NotPrincipal": "*", "Principal": null}),
        json!({"Principal": null}),
        json!({"Principal": "ana"}),
        json!({"Principal": {}}),
        json!({"Principal": {"AWS": []}}),
        json!({"Principal": {"AWS": "000000000003*"}}),
        json!({"Principal": {"AWS": "arn:aws:iam::000000000003:user/ana", "Service": "s3.amazonaws.com"}}),
        json!({"Principal": {"Service": "logging.s3.amazonaws.com"}, "Effect": "Deny"}),
        json!({"Principal": {"AWS": "arn:aws:iam::3:root"}}),
        json!({"Principal": {"AWS": "arn:aws:iam::000000000003:role/any"}}),
        json!({"Effect": "allow"}),
        json!({"Action": []}),
        json!({"Action": "GetObject"}),
        json!({"Action": "iam:CreateUser"}),
        json!({"Action": "s3:PutBucketPolicy"}),
        json!({"Action": ["s3:GetObject", "s3:BypassGovernanceRetention"]}),
        json!({"Action": "s3:ListBucket"}),
        json!({"Resource": "*"}),
        json!({"Resource": "arn:aws:s3:::*"}),
        json!({"Resource": "arn:aws:s3:::jars*"}),
        json!({"Resource": "arn:aws:s3:::jars2/*"}),
        json!({"Resource": "arn:aws:s3:::other/*"}),
        json!({"Sids": "a"}),
        json!({"Condition": "none"}),
        condition("IpAddress", "aws:SourceIp", "10.0.0.0/33"),
        condition("IpAddress", "aws:SourceIp", "::ffff:10.0.0.0/104"),
        condition("IpAddress", "s3:prefix", "10.0.0.0/8"),
        condition("StringEquals", "aws:SourceIp", "10.0.0.1"),
        condition("Bool", "aws:SecureTransport", "yes"),
        condition("Bool", "aws:PrincipalAccount", "true"),
        condition("StringNotEquals", "s3:prefix", "a"),
        json!({"NotAction": "s3:PutObject"}),
        json!({"Resource": "arn:aws:s3:::jars/${aws:username"}),
        json!({"Resource": "arn:aws:s3:::jars/${aws:username, none}"}),
        condition("StringEquals", "s3:prefx", "a"),
        json!({"Action": "s3:DeleteObject", "Condition": {"StringEquals": {"s3:ExistingObjectTag/a": "b"}}}),
        json!({"Action": "s3:GetObjekt"}),
        condition("BinaryEquals", "aws:username", "no Base64"),
        condition("NullIfExists", "aws:username", "true"),
        condition("Null", "aws:username", "perhaps"),
        condition("NumericEquals", "aws:username", "1"),
        condition("NumericEquals", "s3:signatureAge", "soon"),
        condition("DateEquals", "aws:CurrentTime", "2026-13-01T00:00:00Z"),
        condition("stringequals", "aws:username", "ana"),
    ];
    let mut refused = String::new();
    for change in changes {
        let fault = parse(&policy_with_statement(&change)).expect_err(&change.to_string());
        refused.push_str(&format!("{change}\n    {fault:?}\n"));
    }
    expect![[r#"
        {"NotPrincipal":"*","Principal":null}
            Malformed("Allow with NotPrincipal is not allowed")
        {"Principal":null}
            Malformed("Missing required field Principal")
        {"Principal":"ana"}
            Malformed("Invalid principal in policy")
        {"Principal":{}}
            Malformed("Invalid principal in policy")
        {"Principal":{"AWS":[]}}
            Malformed("Invalid principal in policy")
        {"Principal":{"AWS":"000000000003*"}}
            Malformed("Invalid principal in policy")
        {"Principal":{"AWS":"arn:aws:iam::000000000003:user/ana","Service":"s3.amazonaws.com"}}
            NotEnforced("A principal of the kind Service in a bucket policy")
        {"Effect":"Deny","Principal":{"Service":"logging.s3.amazonaws.com"}}
            NotEnforced("A Deny for the delivery of logs")
        {"Principal":{"AWS":"arn:aws:iam::3:root"}}
            Malformed("Invalid principal in policy")
        {"Principal":{"AWS":"arn:aws:iam::000000000003:role/any"}}
            Malformed("Invalid principal in policy")
        {"Effect":"allow"}
            Malformed("Invalid effect: case matters, so write Allow instead of allow")
        {"Action":[]}
            Malformed("Invalid value of Action")
        {"Action":"GetObject"}
            Malformed("Policy has invalid action")
        {"Action":"iam:CreateUser"}
            Malformed("Policy has invalid action")
        {"Action":"s3:PutBucketPolicy"}
            NotEnforced("The action s3:PutBucketPolicy for others than the owner")
        {"Action":["s3:GetObject","s3:BypassGovernanceRetention"]}
            NotEnforced("The action s3:BypassGovernanceRetention for others than the owner")
        {"Action":"s3:ListBucket"}
            Malformed("Action does not apply to any resource(s) in statement")
        {"Resource":"*"}
            Malformed("Policy has invalid resource")
        {"Resource":"arn:aws:s3:::*"}
            Malformed("Policy has invalid resource")
        {"Resource":"arn:aws:s3:::jars*"}
            Malformed("Policy has invalid resource")
        {"Resource":"arn:aws:s3:::jars2/*"}
            Malformed("Policy has invalid resource")
        {"Resource":"arn:aws:s3:::other/*"}
            Malformed("Policy has invalid resource")
        {"Sids":"a"}
            Malformed("Unknown field Sids")
        {"Condition":"none"}
            Malformed("A policy has a list or a string where an object is expected")
        {"Condition":{"IpAddress":{"aws:SourceIp":"10.0.0.0/33"}}}
            Malformed("Invalid network: 10.0.0.0/33")
        {"Condition":{"IpAddress":{"aws:SourceIp":"::ffff:10.0.0.0/104"}}}
            Malformed("Invalid network: ::ffff:10.0.0.0/104")
        {"Condition":{"IpAddress":{"s3:prefix":"10.0.0.0/8"}}}
            NotEnforced("The condition IpAddress on s3:prefix in a bucket policy")
        {"Condition":{"StringEquals":{"aws:SourceIp":"10.0.0.1"}}}
            NotEnforced("The condition StringEquals on aws:sourceip in a bucket policy")
        {"Condition":{"Bool":{"aws:SecureTransport":"yes"}}}
            Malformed("Invalid Boolean value")
        {"Condition":{"Bool":{"aws:PrincipalAccount":"true"}}}
            NotEnforced("The condition Bool on aws:principalaccount in a bucket policy")
        {"Condition":{"StringNotEquals":{"s3:prefix":"a"}}}
            Malformed("Conditions do not apply to combination of actions and resources in statement")
        {"NotAction":"s3:PutObject"}
            Malformed("Action and NotAction exclude each other")
        {"Resource":"arn:aws:s3:::jars/${aws:username"}
            Malformed("Policy has a variable without an end")
        {"Resource":"arn:aws:s3:::jars/${aws:username, none}"}
            Malformed("Invalid variable in policy: aws:username, none")
        {"Condition":{"StringEquals":{"s3:prefx":"a"}}}
            NotEnforced("The condition key s3:prefx in a policy")
        {"Action":"s3:DeleteObject","Condition":{"StringEquals":{"s3:ExistingObjectTag/a":"b"}}}
            NotEnforced("The condition key s3:existingobjecttag/a for writing, renaming or deleting an object")
        {"Action":"s3:GetObjekt"}
            NotEnforced("The action s3:GetObjekt in a bucket policy")
        {"Condition":{"BinaryEquals":{"aws:username":"no Base64"}}}
            Malformed("Invalid Base64 of a text")
        {"Condition":{"NullIfExists":{"aws:username":"true"}}}
            NotEnforced("The condition NullIfExists on aws:username in a bucket policy")
        {"Condition":{"Null":{"aws:username":"perhaps"}}}
            Malformed("Invalid Boolean value")
        {"Condition":{"NumericEquals":{"aws:username":"1"}}}
            NotEnforced("The condition NumericEquals on aws:username in a bucket policy")
        {"Condition":{"NumericEquals":{"s3:signatureAge":"soon"}}}
            Malformed("Invalid number or date: soon")
        {"Condition":{"DateEquals":{"aws:CurrentTime":"2026-13-01T00:00:00Z"}}}
            Malformed("Invalid number or date: 2026-13-01T00:00:00Z")
        {"Condition":{"stringequals":{"aws:username":"ana"}}}
            NotEnforced("The condition stringequals on aws:username in a bucket policy")
    "#]]
    .assert_eq(&refused);
}

#[test]
fn documents_that_are_no_policies_are_refused() {
    let twice = r#"{"Statement": [{"Effect": "Deny", "Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::jars/*"}]}"#;
    let long = format!("{:20481}", policy_with_statement(&json!({})).to_string());
    let documents = [
        "",
        "[]",
        "1",
        "{}",
        r#"{"Statement": []}"#,
        r#"{"Statement": ["a"]}"#,
        r#"{"Version": "2013", "Statement": [{}]}"#,
        r#"{"Statement": [{}], "Other": 1}"#,
        r#"{"Statement": [null]}"#,
        twice,
        &long,
    ];
    for document in documents {
        let parsed = Policy::parse_stored(document, &bucket(), Level::NEWEST);
        assert!(matches!(parsed, Err(PolicyFault::Malformed(_))), "{document}: {parsed:?}");
    }
    let refused = Policy::parse_stored(r#"{"statement": []}"#, &bucket(), Level::NEWEST).unwrap_err();
    assert!(refused.to_string().contains("write Statement instead of statement"), "{refused}");
}

/// Anybody can make a node compare the patterns with a thousand keys in one request. This would take a minute if a
/// policy consisted of wildcards.
#[test]
fn wildcards_that_take_long_are_refused() {
    let keys = |count: usize| json!({"Resource": vec![format!("arn:aws:s3:::jars/*{}b*", "a".repeat(254)); count]});
    assert!(parse(&policy_with_statement(&keys(2))).is_ok());
    assert!(matches!(parse(&policy_with_statement(&keys(3))), Err(PolicyFault::NotEnforced(_))));
    let prefix = json!({"StringLike": {"s3:prefix": format!("*{}", "a".repeat(513))}});
    let listing = json!({"Action": "s3:ListBucket", "Resource": "arn:aws:s3:::jars", "Condition": prefix});
    assert!(matches!(parse(&policy_with_statement(&listing)), Err(PolicyFault::NotEnforced(_))));
}

/// A reference evaluator that reads the JSON directly. It supports only what `any_statement` generates.
fn reference_allows(document: &Value, user: Option<UserId>, ask: &Access) -> bool {
    let texts = |value: &Value| -> Vec<String> {
        match value {
            Value::Array(values) => values.iter().map(|value| value.as_str().unwrap().to_owned()).collect(),
            value => vec![value.as_str().unwrap().to_owned()],
        }
    };
    let fits = |pattern: &str, text: &str| match pattern.split_once('*') {
        None => pattern == text,
        Some((start, end)) => text.len() >= start.len() + end.len() && text.starts_with(start) && text.ends_with(end),
    };
    let account = user.map_or("anonymous".to_owned(), |user| format!("{:012}", user.0));
    let (resource, prefix) = match &ask.target {
        AccessTarget::Object(key) => (format!("arn:aws:s3:::jars/{}", key.as_str()), None),
        AccessTarget::Bucket { prefix, .. } => ("arn:aws:s3:::jars".to_owned(), prefix.clone()),
        other => panic!("not generated: {other:?}"),
    };
    let mut effects = Vec::new();
    for statement in document["Statement"].as_array().unwrap() {
        let named = texts(&statement["Principal"]["AWS"]).iter().any(|named| named == "*" || *named == account);
        let action = format!("s3:{:?}", ask.action);
        let does = texts(&statement["Action"]).iter().any(|pattern| fits(pattern, &action));
        let there = texts(&statement["Resource"]).iter().any(|pattern| fits(pattern, &resource));
        let left_out = statement["Condition"]["StringNotEquals"].get("aws:PrincipalAccount");
        let is_left_out = left_out.is_some_and(|left_out| texts(left_out).contains(&account));
        let wanted = statement["Condition"]["StringEquals"].get("s3:prefix");
        let is_wanted =
            wanted.is_none_or(|wanted| prefix.as_ref().is_some_and(|prefix| texts(wanted).contains(prefix)));
        if named && does && there && !is_left_out && is_wanted {
            effects.push(statement["Effect"].as_str().unwrap().to_owned());
        }
    }
    !effects.is_empty() && effects.iter().all(|effect| effect == "Allow")
}

fn any_statement() -> impl Strategy<Value = Value> {
    let account = prop::sample::select(vec!["*", "000000000003", "000000000004"]);
    let objects = (
        prop::collection::vec(
            prop::sample::select(vec!["s3:GetObject", "s3:*Object", "s3:Get*", "s3:*", "s3:PutObject"]),
            1..3,
        ),
        prop::collection::vec(
            prop::sample::select(vec!["arn:aws:s3:::jars/*", "arn:aws:s3:::jars/a/*", "arn:aws:s3:::jars/b"]),
            1..3,
        ),
        Just(json!({})),
    );
    let listings = (
        prop::collection::vec(prop::sample::select(vec!["s3:ListBucket", "s3:List*"]), 1..2),
        Just(vec!["arn:aws:s3:::jars"]),
        prop::sample::select(vec![json!({}), json!({"s3:prefix": "a/"}), json!({"s3:prefix": ["", "b"]})]),
    );
    let what = prop_oneof![objects, listings];
    (any::<bool>(), prop::collection::vec(account, 1..3), what).prop_map(|(deny, whom, (actions, resources, equals))| {
        let mut condition = json!({"StringEquals": equals});
        if deny {
            condition["StringNotEquals"] = json!({"aws:PrincipalAccount": ["000000000002", "000000000004"]});
        }
        let effect = if deny { "Deny" } else { "Allow" };
        json!({"Effect": effect, "Principal": {"AWS": whom}, "Action": actions, "Resource": resources, "Condition": condition})
    })
}

fn any_access() -> impl Strategy<Value = Access> {
    let action = prop::sample::select(vec![
        Action::GetObject,
        Action::PutObject,
        Action::DeleteObject,
        Action::GetObjectTagging,
    ]);
    let key = prop::sample::select(vec!["a/1", "a/", "b", "b/1"]);
    let list = prop::sample::select(vec![Action::ListBucket, Action::ListBucketVersions, Action::GetBucketLocation]);
    let prefix = prop::sample::select(vec![None, Some(""), Some("a/"), Some("a/1")]);
    prop_oneof![
        (action, key).prop_map(|(action, key)| on_key(action, key)),
        (list, prefix).prop_map(|(action, prefix)| listing(action, prefix, None)),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 5_000, ..ProptestConfig::default() })]

    #[test]
    fn decisions_agree_with_another_evaluator(
        statements in prop::collection::vec(any_statement(), 1..5), asks in prop::collection::vec(any_access(), 8),
    ) {
        let document = json!({"Version": "2012-10-17", "Statement": statements});
        let policy = parse(&document).unwrap();
        for ask in asks {
            for user in [None, Some(ANA), Some(BEN)] {
                let expected = reference_allows(&document, user, &ask);
                prop_assert_eq!(policy.allows(requester(user), &ask), expected, "{:?} {:?} {}", user, ask, document);
            }
        }
    }

    /// Every document is either parsed or refused, without a panic.
    #[test]
    fn no_document_panics(document in r#"[{}\[\]",:a-z*0-9]{0,60}"#) {
        let _ = Policy::parse_stored(&document, &bucket(), Level::NEWEST);
    }
}
