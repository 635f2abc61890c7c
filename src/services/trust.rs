//! Trust policies: the users, accounts and bearers of tokens that may assume a role.
//! Invariant: an element that is not understood is refused when the policy is set, so none can widen the access.

use std::fmt;

use onggi_cluster::id::UserId;
use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::bucket_policy::{ClaimConditions, PolicyFault};
use super::principal::{Principal, parse_account_id};

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Document {
    #[serde(rename = "Version")]
    _version: Option<String>,
    #[serde(rename = "Id")]
    _id: Option<String>,
    statement: OneOrMore<Statement>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Statement {
    #[serde(rename = "Sid")]
    _sid: Option<String>,
    effect: String,
    principal: PrincipalJson,
    action: OneOrMore<String>,
    /// By operator and key.
    #[serde(default)]
    condition: Entries<Entries<OneOrMore<String>>>,
}

#[derive(Debug, Deserialize)]
#[serde(untagged)]
enum PrincipalJson {
    Named(Named),
    /// `*`, or a kind of principal that is not here.
    Other(serde::de::IgnoredAny),
}

#[derive(Debug, Deserialize)]
enum Named {
    #[serde(rename = "AWS")]
    Aws(OneOrMore<String>),
    Federated(OneOrMore<String>),
}

/// An object that keeps all entries of a repeated name, so that no condition is dropped.
#[derive(Debug)]
struct Entries<T>(Vec<(String, T)>);

impl<T> Default for Entries<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Entries<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self::default())
    }
}

impl<'de, T: Deserialize<'de>> Visitor<'de> for Entries<T> {
    type Value = Self;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(entry) = map.next_entry()? {
            self.0.push(entry);
        }
        Ok(self)
    }
}

#[derive(Clone, Debug, Deserialize)]
#[serde(untagged)]
enum OneOrMore<T> {
    One(T),
    More(Vec<T>),
}

impl<T> OneOrMore<T> {
    fn into_vec(self) -> Vec<T> {
        match self {
            Self::One(item) => vec![item],
            Self::More(items) => items,
        }
    }
}

/// The principals that may assume a role.
#[derive(Clone, Debug, PartialEq)]
pub struct Trust(Vec<Trusted>);

#[derive(Clone, Debug, PartialEq)]
enum Trusted {
    /// The owner of the account.
    Account(UserId),
    /// The user with this ARN.
    User(String),
    /// Whoever has a token of this provider whose claims meet the conditions.
    Bearer { provider: String, conditions: ClaimConditions },
}

impl Trust {
    pub fn parse(document: &str) -> Result<Self, PolicyFault> {
        let malformed =
            |error| PolicyFault::malformed(format!("The trust policy is malformed or not supported: {error}"));
        let document: Document = serde_json::from_str(document).map_err(malformed)?;
        let mut trusted = Vec::new();
        for statement in document.statement.into_vec() {
            let (principals, action) = match statement.principal {
                PrincipalJson::Named(Named::Aws(principals)) => (principals, ASSUME),
                PrincipalJson::Named(Named::Federated(providers)) => (providers, ASSUME_WITH_TOKEN),
                PrincipalJson::Other(_) => {
                    return Err(PolicyFault::not_enforced("A principal that is neither AWS nor Federated"));
                }
            };
            if statement.effect != "Allow" || statement.action.into_vec().iter().any(|named| named != action) {
                return Err(PolicyFault::not_enforced(format!(
                    "A trust policy with anything but an Allow of {action}"
                )));
            }
            if action == ASSUME && !statement.condition.0.is_empty() {
                return Err(PolicyFault::not_enforced("A condition for sts:AssumeRole"));
            }
            for principal in principals.into_vec() {
                trusted.push(match action {
                    ASSUME => parse_trusted(&principal).ok_or_else(invalid_principal)?,
                    _ => parse_bearer(&principal, &statement.condition)?,
                });
            }
        }
        Ok(Self(trusted))
    }

    /// Returns whether the sender may assume the role. Only a key with all rights stands for its account.
    pub fn admits(&self, sender: &Principal) -> bool {
        self.0.iter().any(|trusted| match trusted {
            Trusted::Account(account) => sender.user == *account && sender.limits.is_none(),
            Trusted::User(arn) => *arn == sender.arn() && (sender.limits.is_none() || sender.iam_user().is_some()),
            Trusted::Bearer { .. } => false,
        })
    }

    /// Returns whether the bearer of a token of this issuer may assume the role.
    pub fn admits_bearer(&self, issuer: &str, claims: &[(String, String)]) -> bool {
        self.0.iter().any(|trusted| match trusted {
            Trusted::Bearer { provider, conditions } => provider == provider_name(issuer) && conditions.hold(claims),
            Trusted::Account(_) | Trusted::User(_) => false,
        })
    }
}

const ASSUME: &str = "sts:AssumeRole";
const ASSUME_WITH_TOKEN: &str = "sts:AssumeRoleWithWebIdentity";

fn invalid_principal() -> PolicyFault {
    PolicyFault::malformed("Invalid principal in policy")
}

/// AWS names a provider by its URL without the scheme.
fn provider_name(issuer: &str) -> &str {
    issuer.split_once("://").map_or(issuer, |(_, name)| name).trim_end_matches('/')
}

/// Parses `arn:aws:iam::NUMBER:oidc-provider/PROVIDER`, and conditions on `PROVIDER:CLAIM`.
fn parse_bearer(arn: &str, conditions: &Entries<Entries<OneOrMore<String>>>) -> Result<Trusted, PolicyFault> {
    let named = arn.strip_prefix("arn:aws:iam::").and_then(|rest| rest.split_once(":oidc-provider/"));
    let provider = provider_name(named.ok_or_else(invalid_principal)?.1);
    let mut parsed = ClaimConditions::default();
    for (operator, keys) in &conditions.0 {
        for (key, values) in &keys.0 {
            let claim = key.strip_prefix(provider).and_then(|rest| rest.trim_start_matches('/').strip_prefix(':'));
            let other = || PolicyFault::not_enforced(format!("The condition key {key}, which is not {provider}:CLAIM"));
            parsed.add(operator, claim.ok_or_else(other)?, &values.clone().into_vec())?;
        }
    }
    Ok(Trusted::Bearer { provider: provider.to_owned(), conditions: parsed })
}

/// Parses `NUMBER`, `arn:aws:iam::NUMBER:root` or `arn:aws:iam::NUMBER:user/NAME`.
fn parse_trusted(text: &str) -> Option<Trusted> {
    let Some(arn) = text.strip_prefix("arn:aws:iam::") else { return parse_account_id(text).map(Trusted::Account) };
    let (account, who) = arn.split_once(':')?;
    let account = parse_account_id(account)?;
    match who {
        "root" => Some(Trusted::Account(account)),
        who => who.strip_prefix("user/").filter(|name| !name.is_empty()).map(|_| Trusted::User(text.to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn trust(principal: &Value) -> Result<Trust, PolicyFault> {
        let statement = json!({"Effect": "Allow", "Principal": principal, "Action": "sts:AssumeRole"});
        Trust::parse(&json!({"Version": "2012-10-17", "Statement": [statement]}).to_string())
    }

    fn ana() -> Principal {
        use onggi_cluster::metadata::account::UserRecord;
        let user = UserRecord {
            id: UserId(3),
            name: "ana".to_owned(),
            created_ms: 0,
            enabled: true,
            admin: false,
            quota_bytes: None,
        };
        Principal::new(user, "K".to_owned())
    }

    #[test]
    fn who_may_assume_a_role() {
        let limited = Principal { limits: Some(Default::default()), ..ana() };
        for (principal, owner, key) in [
            ("000000000003", true, false),
            ("arn:aws:iam::000000000003:root", true, false),
            ("arn:aws:iam::000000000003:user/ana", true, false),
            ("arn:aws:iam::000000000003:user/ci", false, false),
            ("000000000004", false, false),
        ] {
            let trust = trust(&json!({"AWS": principal})).unwrap();
            assert_eq!((trust.admits(&ana()), trust.admits(&limited)), (owner, key), "{principal}");
        }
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
        let claims = claims.map(|(name, value)| (name.to_owned(), value.to_owned()));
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
            assert_eq!(trust.admits_bearer("https://id.example/a/", &claims), admits, "{condition}");
            assert!(!trust.admits_bearer("https://id.example/b", &claims) && !trust.admits(&ana()), "{condition}");
        }
        assert!(trust(r#"{"StringNotEquals": {"aws:username": "ana"}}"#).is_err());
    }

    #[test]
    fn what_is_not_understood_is_refused() {
        for principal in
            [json!("*"), json!({"AWS": "*"}), json!({"Service": "ec2.amazonaws.com"}), json!({"AWS": "ana"})]
        {
            assert!(trust(&principal).is_err(), "{principal}");
        }
        let allow = json!({"Effect": "Allow", "Principal": {"AWS": "000000000003"}, "Action": "sts:AssumeRole"});
        for (element, value) in [
            ("Effect", json!("Deny")),
            ("Action", json!("sts:*")),
            ("Condition", json!({"StringEquals": {"sts:ExternalId": "1"}})),
        ] {
            let mut statement = allow.clone();
            statement[element] = value;
            assert!(Trust::parse(&json!({"Statement": statement}).to_string()).is_err(), "{element}");
        }
    }
}
