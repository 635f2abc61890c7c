//! The conditions of MinIO's policies. Unlike on AWS, a negated operator negates the result for all values together.

use std::cmp::Ordering;
use std::net::IpAddr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ipnet::IpNet;
use onggi_cluster::metadata::named_key;
use onggi_formats::http::timestamp::parse_iso_8601;

use super::keys::{self, EXISTING_TAG, KMS_KEY};
use crate::access::policy::pattern::Match;
use crate::access::policy::{Access, PolicyFault, Requester};

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Condition {
    pub key: String,
    /// A later release of MinIO may have stored a key whose values are not known here.
    pub is_known: bool,
    test: Test,
    is_negated: bool,
}

#[derive(Clone, Debug, PartialEq)]
enum Test {
    Text {
        match_kind: Match,
        patterns: Vec<String>,
        is_for_all: bool,
    },
    /// Also for dates, in seconds. The request's number must compare with `limit` in one of the `accepted` ways.
    Number {
        limit: i64,
        accepted: &'static [Ordering],
    },
    Address(Vec<IpNet>),
    IsMissing,
}

impl Condition {
    pub fn parse(operator: &str, key: &str, values: &[String]) -> Result<Self, PolicyFault> {
        let invalid = || PolicyFault::malformed(format!("invalid condition {operator} for the key '{key}'"));
        let (test, is_negated) = parse_test(operator, key, values).ok_or_else(invalid)?;
        Ok(Self { key: key.to_owned(), is_known: keys::is_known(key), test, is_negated })
    }

    pub fn needs_object_tags(&self) -> bool {
        self.key.starts_with(EXISTING_TAG)
    }

    /// Returns whether the condition is deferred to another decision about the same operation.
    pub fn is_deferred(&self, access: &Access) -> bool {
        let key = keys::effective(&self.key, access).to_lowercase();
        access.deferred_key_prefixes.iter().any(|prefix| key.starts_with(prefix))
    }

    /// Returns `None` if the result is unknown.
    pub fn holds(&self, requester: Requester<'_>, access: &Access) -> Option<bool> {
        if !self.is_known {
            return None;
        }
        let found = keys::values(&self.key, requester, access)?;
        let holds = match &self.test {
            Test::IsMissing => found.is_empty(),
            Test::Number { limit, accepted } => {
                let number = found.first().and_then(|text| text.parse::<i64>().ok());
                number.is_some_and(|number| accepted.contains(&number.cmp(limit)))
            }
            Test::Address(networks) => {
                requester.spend(networks.len())?;
                let address: IpAddr = found.first()?.parse().ok()?;
                networks.iter().any(|network| network.contains(&address.to_canonical()))
            }
            Test::Text { match_kind, patterns, is_for_all } => {
                let mut matches = 0;
                for text in &found {
                    for pattern in patterns {
                        if match_kind.compare(&keys::substitute(pattern, requester, access)?, text, false, requester)? {
                            matches += 1;
                            break;
                        }
                    }
                }
                if *is_for_all { matches == found.len() } else { matches > 0 }
            }
        };
        Some(holds != self.is_negated)
    }
}

/// Returns the test, and whether its result is negated.
fn parse_test(operator: &str, key: &str, values: &[String]) -> Option<(Test, bool)> {
    let (is_for_all, name) = match operator.split_once(':') {
        None => (false, operator),
        Some(("ForAnyValue", name)) => (false, name),
        Some(("ForAllValues", name)) => (true, name),
        Some(_) => return None,
    };
    let only_value = match values {
        [] => return None,
        [value] => Some(value.as_str()),
        _ => None,
    };
    let text = |match_kind, values: &[String]| Test::Text {
        match_kind,
        patterns: values.iter().map(|value| normalized(key, value).to_owned()).collect(),
        is_for_all,
    };
    let test = match name {
        "StringEquals" | "StringNotEquals" => text(Match::Equals, values),
        "StringEqualsIgnoreCase" | "StringNotEqualsIgnoreCase" => text(Match::EqualsIgnoreCase, values),
        "StringLike" | "StringNotLike" => text(Match::Like, values),
        "BinaryEquals" => {
            let decode = |value: &String| String::from_utf8(STANDARD.decode(value).ok()?).ok();
            text(Match::Equals, &values.iter().map(decode).collect::<Option<Vec<_>>>()?)
        }
        "IpAddress" | "NotIpAddress" if key == "aws:SourceIp" => {
            let network =
                |value: &String| value.parse::<IpNet>().ok().or_else(|| value.parse::<IpAddr>().ok().map(IpNet::from));
            Test::Address(values.iter().map(network).collect::<Option<_>>()?)
        }
        "Bool" if key == "aws:SecureTransport" => text(Match::Equals, &[parse_bool(only_value?)?.to_string()]),
        "Null" => return Some((Test::IsMissing, !parse_bool(only_value?)?)),
        _ => {
            let (order, limit) = match name.strip_prefix("Numeric") {
                Some(order) => (order, only_value?.parse::<i64>().ok()?),
                None => (name.strip_prefix("Date")?, i64::try_from(parse_iso_8601(only_value?)?).ok()?),
            };
            return Some((Test::Number { limit, accepted: parse_order(order)? }, false));
        }
    };
    Some((test, name.contains("Not")))
}

/// Returns a value in the form that the facts of a request have.
fn normalized<'a>(key: &str, value: &'a str) -> &'a str {
    match key {
        "s3:x-amz-copy-source" => value.strip_prefix('/').unwrap_or(value),
        KMS_KEY if !value.is_empty() => named_key::name_from_key_id(value),
        _ => value,
    }
}

fn parse_bool(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "True" | "TRUE" => Some(true),
        "0" | "f" | "F" | "false" | "False" | "FALSE" => Some(false),
        _ => None,
    }
}

fn parse_order(name: &str) -> Option<&'static [Ordering]> {
    match name {
        "Equals" => Some(&[Ordering::Equal]),
        "NotEquals" => Some(&[Ordering::Less, Ordering::Greater]),
        "LessThan" => Some(&[Ordering::Less]),
        "LessThanEquals" => Some(&[Ordering::Less, Ordering::Equal]),
        "GreaterThan" => Some(&[Ordering::Greater]),
        "GreaterThanEquals" => Some(&[Ordering::Greater, Ordering::Equal]),
        _ => None,
    }
}
