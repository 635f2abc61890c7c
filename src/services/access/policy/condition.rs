//! Conditions that must be met for a statement to apply: operators, and how they compare the facts of a request.

use std::net::IpAddr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ipnet::IpNet;
use onggi_cluster::id::UserId;
use onggi_cluster::metadata::names::DRIVE_SUFFIX;
use onggi_formats::http::timestamp::parse_date;
use onggi_types::format::Level;
use percent_encoding::percent_decode_str;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::access::policy::budget::LOOKUP_STEPS;
use crate::access::policy::document::{Language, PolicyFault};
use crate::access::policy::facts::{Key, Kind};
use crate::access::policy::pattern::{Match, Pattern};
use crate::access::policy::{Access, AccessTarget, Action, Requester};
use crate::access::principal::{account_id, parse_account_id};

/// The format level from which a date in a condition may have any format that requests can use.
const REQUEST_DATES_LEVEL: Level = Level(4);

/// `operator: { key: values }`.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Condition {
    key: Key,
    quantifier: Quantifier,
    /// A missing key meets the condition.
    if_exists: bool,
    /// Whether the request's value must match none of the policy's values.
    is_negated: bool,
    test: Test,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Quantifier {
    /// For keys with one value.
    One,
    /// `ForAllValues:`
    All,
    /// `ForAnyValue:`
    Any,
}

/// How a value of the request is compared, and with which values of the policy.
#[derive(Clone, Debug, PartialEq)]
enum Test {
    /// Whether the key is missing.
    Null(Vec<bool>),
    Bool(Vec<bool>),
    Text(Match, Vec<Pattern>),
    Order {
        order: Order,
        values: Vec<f64>,
    },
    Networks(Vec<IpNet>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Order {
    Equals,
    LessThan,
    LessThanEquals,
    GreaterThan,
    GreaterThanEquals,
}

impl Condition {
    pub fn parse(operator: &str, key: &str, values: &[String], language: Language) -> Result<Self, PolicyFault> {
        let key = Key::parse(key, language)?;
        let values = normalize_values(&key, values, language);
        Self::parse_for_key(operator, key, &values, language)
    }

    fn parse_for_key(operator: &str, key: Key, values: &[String], language: Language) -> Result<Self, PolicyFault> {
        let (quantifier, name) = match operator.split_once(':') {
            Some(("ForAllValues", name)) => (Quantifier::All, name),
            Some(("ForAnyValue", name)) => (Quantifier::Any, name),
            _ => (Quantifier::One, operator),
        };
        let (name, if_exists) = name.strip_suffix("IfExists").map_or((name, false), |name| (name, true));
        let patterns = || values.iter().map(|value| Pattern::parse(value, language)).collect::<Result<_, _>>();
        let bools = || values.iter().map(|value| parse_bool(value)).collect::<Result<_, _>>();
        let kind = key.kind.unwrap_or_else(|| kind_for(name));
        let is_text = kind != Kind::Address;
        let (test, is_negated) = match (name, kind) {
            ("Null", _) if !if_exists => (Test::Null(bools()?), false),
            ("Bool", Kind::Bool) => (Test::Bool(bools()?), false),
            ("StringEquals" | "StringNotEquals", _) if is_text => {
                (Test::Text(Match::Equals, patterns()?), name == "StringNotEquals")
            }
            ("StringEqualsIgnoreCase" | "StringNotEqualsIgnoreCase", _) if is_text => {
                (Test::Text(Match::EqualsIgnoreCase, patterns()?), name == "StringNotEqualsIgnoreCase")
            }
            ("BinaryEquals", _) if is_text => {
                let values = values.iter().map(|value| parse_binary(value)).collect::<Result<_, _>>()?;
                (Test::Text(Match::Equals, values), false)
            }
            ("StringLike" | "StringNotLike", _) if is_text => {
                (Test::Text(Match::Like, patterns()?), name == "StringNotLike")
            }
            ("ArnEquals" | "ArnLike" | "ArnNotEquals" | "ArnNotLike", Kind::Arn) => {
                (Test::Text(Match::Arn, patterns()?), name.starts_with("ArnNot"))
            }
            ("IpAddress" | "NotIpAddress", Kind::Address) => {
                let networks = values.iter().map(|value| parse_network(value)).collect::<Result<_, _>>()?;
                (Test::Networks(networks), name == "NotIpAddress")
            }
            (_, Kind::Number | Kind::Date) => {
                let family = if name.starts_with("Date") { Kind::Date } else { Kind::Number };
                let order = name.strip_prefix("Date").or(name.strip_prefix("Numeric")).and_then(parse_order);
                // `aws:EpochTime` is compared as a date or as a number.
                let order = if family == kind || kind == Kind::Date { order } else { None };
                let Some((order, is_negated)) = order else {
                    return Err(not_enforced(operator, &key));
                };
                let parse = |value: &String| parse_number(value, family, language);
                let values = values.iter().map(parse).collect::<Result<_, _>>()?;
                (Test::Order { order, values }, is_negated)
            }
            _ => return Err(not_enforced(operator, &key)),
        };
        Ok(Self { key, quantifier, if_exists, is_negated, test })
    }

    /// Returns whether the condition is met, or `None` if that is unknown.
    pub fn holds(&self, requester: Requester<'_>, access: &Access) -> Option<bool> {
        requester.spend(LOOKUP_STEPS)?;
        let values = self.key.values(requester, access)?;
        if let Test::Null(expected) = &self.test {
            return Some(expected.contains(&values.is_empty()));
        }
        if values.is_empty() {
            let is_met = match self.quantifier {
                Quantifier::One => self.is_negated,
                Quantifier::All => true,
                Quantifier::Any => false,
            };
            return Some(is_met || self.if_exists);
        }
        let is_met = |value: &str| Some(self.matches_value(value, requester, access)? != self.is_negated);
        let met = values.iter().map(|value| is_met(value)).collect::<Option<Vec<bool>>>()?;
        match self.quantifier {
            Quantifier::Any => Some(met.contains(&true)),
            Quantifier::All => Some(!met.contains(&false)),
            // A second value, such as a tag whose name has another case, must not get past a Deny.
            Quantifier::One => Some(met[0]).filter(|first| !met.contains(&!first)),
        }
    }

    /// Returns whether a value from the request matches one of the policy's values.
    fn matches_value(&self, value: &str, requester: Requester<'_>, access: &Access) -> Option<bool> {
        Some(match &self.test {
            Test::Null(_) => false,
            Test::Bool(expected) => expected.iter().any(|expected| value == if *expected { "true" } else { "false" }),
            Test::Text(match_kind, patterns) => {
                let ignores_case = match self.key.name.as_str() {
                    "s3:prefix" => requester.bucket.ends_with(DRIVE_SUFFIX),
                    "s3:x-amz-copy-source" => value.split('/').next().is_some_and(|name| name.ends_with(DRIVE_SUFFIX)),
                    _ => false,
                };
                // The owner of an account is also its root.
                let owner = if self.key.name == "aws:principalarn" && requester.identity.is_none() {
                    requester.user
                } else {
                    None
                };
                let root = owner.map(|owner| format!("arn:aws:iam::{}:root", account_id(owner)));
                let fit = |value| {
                    patterns
                        .iter()
                        .map(move |pattern| pattern.compare(*match_kind, value, ignores_case, requester, access))
                };
                let fit: Vec<_> = root.as_deref().into_iter().chain([value]).flat_map(fit).collect();
                return if fit.contains(&Some(true)) { Some(true) } else { (!fit.contains(&None)).then_some(false) };
            }
            Test::Order { order, values } => {
                requester.spend(values.len())?;
                value.parse().is_ok_and(|found: f64| values.iter().any(|expected| order.is_satisfied(found, *expected)))
            }
            Test::Networks(networks) => {
                requester.spend(networks.len())?;
                value.parse().is_ok_and(|source: IpAddr| networks.iter().any(|network| network.contains(&source)))
            }
        })
    }

    /// Returns whether the condition needs a value that is deferred to another decision about the same operation.
    pub fn is_deferred(&self, access: &Access) -> bool {
        self.keys().any(|key| key.is_deferred(access))
    }

    /// Returns the condition's key and the keys of its variables.
    pub fn keys(&self) -> impl Iterator<Item = &Key> {
        let patterns = if let Test::Text(_, patterns) = &self.test { &patterns[..] } else { &[] };
        patterns.iter().flat_map(Pattern::variables).chain([&self.key])
    }

    /// Returns the values that may have wildcards.
    pub fn patterns(&self) -> &[Pattern] {
        match &self.test {
            Test::Text(Match::Like | Match::Arn, patterns) => patterns,
            _ => &[],
        }
    }

    /// Returns whether the condition can be met by some request of this user.
    pub fn may_hold_for(&self, user: Option<UserId>) -> bool {
        let any = Access::new(Action::ListBucket, AccessTarget::BUCKET);
        self.keys().any(|key| key.name != "aws:principalaccount")
            || self.holds(Requester::for_user(user), &any) != Some(false)
    }

    /// Returns whether the condition limits who is admitted, so that the policy is not public.
    pub fn restricts_requesters(&self) -> bool {
        if self.is_negated || self.if_exists || self.quantifier == Quantifier::All {
            return false;
        }
        match &self.test {
            Test::Networks(networks) => networks.iter().all(is_narrow),
            Test::Text(_, values) if self.key.restricts_requesters() => {
                // `anonymous` is nobody's account.
                let is_account = |text: &str| parse_account_id(text).is_some();
                let is_name = |text: &str| self.key.name != "aws:principalaccount" || is_account(text);
                values.iter().all(|value| value.as_text().is_some_and(is_name))
            }
            _ => false,
        }
    }

    pub fn key(&self) -> &Key {
        &self.key
    }
}

/// The conditions of a statement in a trust policy.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TrustConditions(Vec<Condition>);

/// The prefix of the condition keys for the claims of a token that is presented to assume a role.
pub const CLAIM: &str = "claim:";

impl TrustConditions {
    pub fn add(&mut self, operator: &str, key: &str, values: &[String]) -> Result<(), PolicyFault> {
        self.0.push(Condition::parse(operator, key, values, Language { has_variables: true, ..Language::PLAIN })?);
        Ok(())
    }

    pub fn add_on_claim(&mut self, operator: &str, claim: &str, values: &[String]) -> Result<(), PolicyFault> {
        let key =
            Key { name: format!("{CLAIM}{}", claim.to_lowercase()), kind: Some(Kind::Text), knows_identities: true };
        self.0.push(Condition::parse_for_key(operator, key, values, Language::PLAIN)?);
        Ok(())
    }

    /// Returns whether all conditions are met. A condition whose result is unknown counts as `if_unknown`.
    pub fn all_hold(&self, requester: Requester<'_>, access: &Access, if_unknown: bool) -> bool {
        self.0.iter().all(|condition| condition.holds(requester, access).unwrap_or(if_unknown))
    }
}

/// Normalizes a policy's values to the form that request values have: a copy source is decoded and loses its leading
/// slash, a list of grantees is split, and grantees and ETags lose their quotes.
fn normalize_values(key: &Key, values: &[String], language: Language) -> Vec<String> {
    let normalize = |value: &String| match key.name.as_str() {
        "s3:x-amz-copy-source" => vec![decoded(value.strip_prefix('/').unwrap_or(value), language)],
        "s3:if-match" => vec![value.replace('"', "")],
        name if name.starts_with("s3:x-amz-grant-") => {
            value.split(',').map(|grantee| grantee.replace(['"', ' '], "")).collect()
        }
        _ => vec![value.clone()],
    };
    values.iter().flat_map(normalize).collect()
}

/// Percent-decodes a pattern. An encoded character stays literal and does not become a wildcard or a variable.
fn decoded(pattern: &str, language: Language) -> String {
    let mut pattern = pattern.to_owned();
    for (code, plain) in [("%2A", '*'), ("%2a", '*'), ("%3F", '?'), ("%3f", '?'), ("%24", '$')] {
        pattern = pattern.replace(code, &if language.has_variables { format!("${{{plain}}}") } else { "?".into() });
    }
    percent_decode_str(&pattern).decode_utf8_lossy().into_owned()
}

/// Returns the kind of values that an operator compares.
fn kind_for(operator: &str) -> Kind {
    let kinds = [
        ("Bool", Kind::Bool),
        ("Ip", Kind::Address),
        ("Date", Kind::Date),
        ("Numeric", Kind::Number),
        ("Arn", Kind::Arn),
    ];
    kinds.into_iter().find(|(marker, _)| operator.contains(marker)).map_or(Kind::Text, |(_, kind)| kind)
}

impl Order {
    fn is_satisfied(self, found: f64, expected: f64) -> bool {
        match self {
            Self::Equals => found == expected,
            Self::LessThan => found < expected,
            Self::LessThanEquals => found <= expected,
            Self::GreaterThan => found > expected,
            Self::GreaterThanEquals => found >= expected,
        }
    }
}

fn not_enforced(operator: &str, key: &Key) -> PolicyFault {
    PolicyFault::not_enforced(format!("The condition {operator} on {} in a bucket policy", key.name))
}

fn parse_order(name: &str) -> Option<(Order, bool)> {
    Some(match name {
        "Equals" => (Order::Equals, false),
        "NotEquals" => (Order::Equals, true),
        "LessThan" => (Order::LessThan, false),
        "LessThanEquals" => (Order::LessThanEquals, false),
        "GreaterThan" => (Order::GreaterThan, false),
        "GreaterThanEquals" => (Order::GreaterThanEquals, false),
        _ => return None,
    })
}

fn parse_bool(text: &str) -> Result<bool, PolicyFault> {
    text.parse().map_err(|_| PolicyFault::malformed("Invalid Boolean value"))
}

/// Parses a Base64 value, which must decode to UTF-8. All condition keys have text values, so other bytes could never
/// match.
fn parse_binary(base64: &str) -> Result<Pattern, PolicyFault> {
    let text = STANDARD.decode(base64).ok().and_then(|bytes| String::from_utf8(bytes).ok());
    Pattern::parse(&text.ok_or_else(|| PolicyFault::malformed("Invalid Base64 of a text"))?, Language::PLAIN)
}

/// Parses a number or a date. A date is a number of seconds, or in the W3C's profile of ISO 8601, in which trailing
/// fields may be omitted. From level 4 on, it may have any format that requests can use.
fn parse_number(text: &str, kind: Kind, language: Language) -> Result<f64, PolicyFault> {
    let mut spellings = vec![text.to_owned()];
    if language.is_at_least_level_3() {
        spellings.extend(["T00:00:00Z", "-01T00:00:00Z"].map(|end| format!("{text}{end}")));
        let minutes = "2000-01-01T00:00".len();
        spellings.extend(text.split_at_checked(minutes).map(|(minutes, zone)| format!("{minutes}:00{zone}")));
    }
    let parse = |text: &String| OffsetDateTime::parse(text, &Rfc3339).ok().map(|date| date.unix_timestamp() as f64);
    let parse_leniently =
        || if language.level >= REQUEST_DATES_LEVEL { parse_date(text).map(|seconds| seconds as f64) } else { None };
    let date = || spellings.iter().find_map(parse).or_else(parse_leniently);
    let number = text.parse::<f64>().ok().filter(|number| number.is_finite());
    let value = number.or_else(|| if kind == Kind::Date { date() } else { None });
    value.ok_or_else(|| PolicyFault::malformed(format!("Invalid number or date: {text}")))
}

/// Parses a network or a single address.
fn parse_network(text: &str) -> Result<IpNet, PolicyFault> {
    let network = text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from)).ok();
    // IPv4 clients are compared as such, even if the node listens on IPv6. No address would be in an IPv4-mapped
    // network.
    let network = network.filter(|network| network.addr().to_canonical() == network.addr());
    network.ok_or_else(|| PolicyFault::malformed(format!("Invalid network: {text}")))
}

/// Returns whether the network keeps a policy from being public (Amazon S3 User Guide, "The meaning of 'public'").
fn is_narrow(network: &IpNet) -> bool {
    network.prefix_len() >= if network.addr().is_ipv4() { 8 } else { 32 }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use crate::access::policy::tests::{ANA, on_key, parse, policy_with_statement, requester, statement};
    use crate::access::policy::{Action, Facts, Policy, PolicyFault, RequestOrigin, Requester};

    /// Returns whether a condition on these keys is met by a request with these facts.
    fn holds(operator: &str, key: &str, values: Value, facts: &[(&'static str, &str)]) -> bool {
        let policy =
            parse(&policy_with_statement(&json!({"Action": "s3:PutObject", "Condition": {operator: {key: values}}})))
                .unwrap();
        let mut known = Facts::default();
        facts.iter().for_each(|(key, value)| known.add(*key, *value));
        policy.allows(Requester { facts: &known, ..requester(None) }, &on_key(Action::PutObject, "k"))
    }

    /// "IAM JSON policy elements: Condition operators" (AWS IAM User Guide).
    #[test]
    fn operators_on_a_key_that_is_there_or_not() {
        let key = "aws:UserAgent";
        for (operator, expected, fits, differs, is_missing) in [
            ("StringEquals", "aws", true, false, false),
            ("StringNotEquals", "aws", false, true, true),
            ("StringEqualsIgnoreCase", "AWS", true, false, false),
            ("StringNotEqualsIgnoreCase", "AWS", false, true, true),
            ("StringLike", "a*", true, false, false),
            ("StringNotLike", "a*", false, true, true),
            ("StringEqualsIfExists", "aws", true, false, true),
            ("StringNotLikeIfExists", "a*", false, true, true),
            ("ForAllValues:StringEquals", "aws", true, false, true),
            ("ForAnyValue:StringEquals", "aws", true, false, false),
            ("ForAnyValue:StringEqualsIfExists", "aws", true, false, true),
            ("Null", "true", false, false, true),
            ("Null", "false", true, true, false),
        ] {
            let holds = |facts: &[_]| holds(operator, key, json!(expected), facts);
            let found = (holds(&[("aws:useragent", "aws")]), holds(&[("aws:useragent", "curl")]), holds(&[]));
            assert_eq!(found, (fits, differs, is_missing), "{operator} {expected}");
        }
    }

    #[test]
    fn numbers_dates_and_arns() {
        let age = |operator: &str, expected: Value, found| {
            holds(operator, "s3:signatureAge", expected, &[("s3:signatureage", found)])
        };
        for (operator, less, same, more) in [
            ("NumericEquals", false, true, false),
            ("NumericNotEquals", true, false, true),
            ("NumericLessThan", true, false, false),
            ("NumericLessThanEquals", true, true, false),
            ("NumericGreaterThan", false, false, true),
            ("NumericGreaterThanEquals", false, true, true),
        ] {
            let found = ["9", "10", "11"].map(|found| age(operator, json!(10), found));
            assert_eq!(found, [less, same, more], "{operator}");
            assert_eq!(age(operator, json!("10.0"), "10"), same);
        }
        let time = |operator: &str, expected: &str| {
            holds(operator, "aws:CurrentTime", json!(expected), &[("aws:currenttime", "1000000000")])
        };
        assert!(time("DateEquals", "2001-09-09T01:46:40Z") && time("DateEquals", "1000000000"));
        assert!(time("DateLessThan", "2001-09-09T01:46:41Z") && !time("DateGreaterThan", "2001-09-09T03:46:40+02:00"));
        assert!(time("DateGreaterThan", "2001-09-09") && time("DateLessThan", "2001-10"));
        assert!(time("DateLessThan", "2001-09-09T01:47Z"));
        let arn = |expected: &str| {
            let ana = [("aws:principalarn", "arn:aws:iam::000000000003:user/ana")];
            holds("ArnLike", "aws:PrincipalArn", json!(expected), &ana)
        };
        assert!(arn("arn:aws:iam::000000000003:user/*") && arn("arn:*:iam::*:user/ana"));
        assert!(!arn("arn:*/ana") && !arn("arn:aws:iam:*:user/ana"), "a wildcard stays in its part");
    }

    #[test]
    fn a_source_is_the_same_encoded_or_not() {
        let is = |expected: &str, source| {
            holds("StringLike", "s3:x-amz-copy-source", json!(expected), &[("s3:x-amz-copy-source", source)])
        };
        assert!(is("/b/HR%20files/*", "b/HR files/a") && is("b/HR files/*", "b/HR files/a"));
        assert!(is("b/%2A", "b/*") && !is("b/%2A", "b/a") && is("b/100%", "b/100%"));
    }

    #[test]
    fn several_values_are_compared_one_by_one() {
        let tags = [("s3:requestobjecttagkeys", "team"), ("s3:requestobjecttagkeys", "cost")];
        let holds = |operator: &str, expected: Value| holds(operator, "s3:RequestObjectTagKeys", expected, &tags);
        assert!(holds("ForAllValues:StringEquals", json!(["team", "cost", "more"])));
        assert!(!holds("ForAllValues:StringEquals", json!("team")));
        assert!(holds("ForAnyValue:StringEquals", json!("team")));
        assert!(!holds("ForAnyValue:StringEquals", json!("more")));
        assert!(holds("ForAnyValue:StringNotEquals", json!("team")), "one of them is another");
    }

    #[test]
    fn variables_have_the_values_of_the_request() {
        let home = |changes: Value, name: Option<&str>, key: &str| {
            let mut facts = Facts::default();
            name.iter().for_each(|name| facts.add("aws:username", *name));
            let policy = parse(&policy_with_statement(&changes)).unwrap();
            policy.allows(Requester { facts: &facts, ..requester(Some(ANA)) }, &on_key(Action::GetObject, key))
        };
        let resource = |resource: &str| json!({"Resource": format!("arn:aws:s3:::jars/{resource}")});
        assert!(home(resource("home/${aws:username}/*"), Some("ana"), "home/ana/a"));
        assert!(!home(resource("home/${aws:username}/*"), Some("ana"), "home/ben/a"));
        assert!(!home(resource("home/${aws:username}/*"), Some("*"), "home/ben/a"), "a name is no pattern");
        assert!(home(resource("home/${aws:username}/*"), Some("*"), "home/*/a"));
        assert!(!home(resource("home/${aws:username}/*"), None, "home//a"), "without a value it matches nothing");
        assert!(home(resource("home/${aws:username, 'guest'}/*"), None, "home/guest/a"));
        assert!(home(resource("${*}${?}${$}"), None, "*?$") && !home(resource("${*}"), None, "a"));
        let except = json!({"Resource": null, "NotResource": "arn:aws:s3:::jars/${aws:username}/*"});
        assert!(home(except.clone(), None, "a/b"), "nothing is excepted");
        assert!(!home(except, Some("a"), "a/b"));
        let account = json!({"Condition": {"StringLike": {"aws:PrincipalAccount": "${aws:username}"}}});
        assert!(home(account.clone(), Some("000000000003"), "k") && !home(account, Some("ana"), "k"));
        let old = json!({"Version": "2008-10-17", "Statement": statement(&resource("${aws:username}"))});
        assert!(matches!(parse(&old), Err(PolicyFault::NotEnforced(_))));
    }

    #[test]
    fn a_connection_that_is_not_encrypted_may_be_shut_out() {
        let policy = |expected: Value| {
            parse(&policy_with_statement(&json!({"Condition": {"Bool": {"aws:SecureTransport": expected}}}))).unwrap()
        };
        let access = on_key(Action::GetObject, "a");
        for (expected, over_tls, allowed) in
            [(json!("true"), true, true), (json!(true), false, false), (json!(["false"]), true, false)]
        {
            let origin = RequestOrigin { over_tls, tls_version: None, source: None, is_peer_trusted: false };
            assert_eq!(policy(expected).allows(Requester { origin, ..requester(None) }, &access), allowed);
        }
    }

    #[test]
    fn conditions_on_the_source_of_a_request() {
        let access = on_key(Action::GetObject, "a");
        let outsiders = json!({"StringNotEquals": {"aws:PrincipalAccount": "000000000002"}});
        let allow = |operator: &str, networks: Value| {
            parse(&policy_with_statement(&json!({"Condition": {operator: {"aws:SourceIp": networks}}}))).unwrap()
        };
        let deny = |operator: &str, networks: Value| {
            let mut conditions = outsiders.clone();
            conditions[operator] = json!({"aws:sourceip": networks});
            let denied = statement(&json!({"Effect": "Deny", "Condition": conditions}));
            parse(&json!({"Statement": [statement(&json!({})), denied]})).unwrap()
        };
        let networks = || json!(["192.0.2.0/24", "198.51.100.7", "2001:db8::/32"]);
        for (source, is_inside) in [
            ("192.0.2.255", true),
            ("192.0.3.0", false),
            ("198.51.100.7", true),
            ("198.51.100.8", false),
            ("2001:db8:ffff::1", true),
            ("2001:db9::1", false),
        ] {
            let origin = RequestOrigin {
                over_tls: false,
                tls_version: None,
                source: Some(source.parse().unwrap()),
                is_peer_trusted: false,
            };
            let allows = |policy: Policy| policy.allows(Requester { origin, ..requester(None) }, &access);
            assert_eq!(allows(allow("IpAddress", networks())), is_inside, "{source}");
            assert_eq!(allows(allow("NotIpAddress", networks())), !is_inside, "{source}");
            assert_eq!(allows(deny("IpAddress", networks())), !is_inside, "{source}");
            assert_eq!(allows(deny("NotIpAddress", networks())), is_inside, "{source}");
        }
        for operator in ["IpAddress", "NotIpAddress"] {
            for policy in [allow(operator, networks()), deny(operator, networks())] {
                assert!(!policy.allows(requester(None), &access), "an unknown address grants no access: {policy:?}");
            }
        }
    }
}
