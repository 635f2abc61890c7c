//! Trust policies: the users, accounts and bearers of tokens that may assume a role.
//! Invariant: an element that is not understood is refused when the policy is set, so none can widen the access.

use std::fmt;

use onggi_cluster::id::UserId;
use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::principal::{Principal, parse_account_id};
use crate::access::authorization::RequestSender;
use crate::access::policy::pins::{PinnedPolicy, TEAM_ARN};
use crate::access::policy::spelling::hint;
use crate::access::policy::{Access, Action, Budget, PolicyFault, Requester, TrustConditions};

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
    /// The values of the conditions, by operator and then by key.
    #[serde(default)]
    condition: Entries<Entries<OneOrMore<String>>>,
}

#[derive(Debug, Deserialize)]
#[serde(untagged)]
enum PrincipalJson {
    Everybody(String),
    /// The principals by kind: `AWS`, `Federated` or `Service`.
    Named(Entries<OneOrMore<String>>),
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
pub struct Trust(Vec<Rule>);

/// One statement of a trust policy, applied to one of its principals.
#[derive(Clone, Debug, PartialEq)]
struct Rule {
    is_deny: bool,
    principal: TrustedPrincipal,
    actions: Vec<Action>,
    conditions: TrustConditions,
}

#[derive(Clone, Debug, PartialEq)]
enum TrustedPrincipal {
    /// Anybody who has an access key.
    Everybody,
    Account(UserId),
    /// The IAM user or role with this id.
    Identity(String),
    /// The principal with this ARN: the owner of an account, or an IAM user in a policy that an older release stored.
    Named(String),
    /// Anybody who has a token from this identity provider.
    Bearer(String),
    /// An AWS service. It never matches, because AWS services send no requests to Onggi.
    Service,
}

impl Trust {
    /// Parses a policy in its stored form (`pins`).
    pub fn parse(stored: &str) -> Result<Self, PolicyFault> {
        let malformed =
            |error| PolicyFault::malformed(format!("The trust policy is malformed or not supported: {error}"));
        let pinned = PinnedPolicy::from_stored(stored);
        let document: Document = serde_json::from_str(pinned.document).map_err(malformed)?;
        let mut rules = Vec::new();
        for statement in document.statement.into_vec() {
            let is_deny = match statement.effect.as_str() {
                "Allow" => false,
                "Deny" => true,
                other => return Err(PolicyFault::malformed(format!("Invalid effect{}", hint(other)))),
            };
            let actions = parse_actions(&statement.action.into_vec())?;
            let principals = parse_principals(statement.principal, &pinned)?;
            if rules.len() + principals.len() > PRINCIPALS_MAX {
                return Err(PolicyFault::not_enforced(format!(
                    "A trust policy with more than {PRINCIPALS_MAX} principals"
                )));
            }
            for (index, trusted) in principals.iter().cloned().enumerate() {
                if principals[..index].contains(&trusted) {
                    continue;
                }
                let conditions = parse_conditions(&trusted, &statement.condition)?;
                rules.push(Rule { is_deny, principal: trusted, actions: actions.clone(), conditions });
            }
        }
        Ok(Self(rules))
    }

    /// Returns whether the sender may do the action with a role of the account `owner`. As on AWS, a Deny in either the
    /// trust policy or the key's policy wins, and a limited key needs an Allow of its own unless the role's account
    /// trusts its own IAM user.
    pub fn admits(&self, sender: &RequestSender, owner: UserId, access: &Access) -> bool {
        let Some(caller) = &sender.principal else { return false };
        let facts = sender.all_facts();
        let budget = Budget::default();
        let requester = sender.requester(&facts, &budget, owner, "");
        let Some(allowing) = self.allowed_principals(requester, access, |trusted| trusted.includes(caller)) else {
            return false;
        };
        let Some(limits) = sender.limits() else { return !allowing.is_empty() };
        let suffices = |trusted: &&TrustedPrincipal| match trusted {
            TrustedPrincipal::Everybody | TrustedPrincipal::Identity(_) => caller.user == owner,
            // Older releases could not store such an Allow in the caller's own policy.
            TrustedPrincipal::Named(_) => true,
            TrustedPrincipal::Account(_) | TrustedPrincipal::Bearer(_) | TrustedPrincipal::Service => false,
        };
        let requester = Requester { account_name: None, ..requester };
        if allowing.iter().any(suffices) {
            limits.allow_given_resource_policy(requester, access)
        } else {
            !allowing.is_empty() && limits.allow(requester, access)
        }
    }

    /// Returns whether the bearer of a token from this issuer may assume the role. `access` contains the token's claims.
    pub fn admits_bearer(&self, issuer: &str, requester: Requester<'_>, access: &Access) -> bool {
        let is_issuer = |trusted: &TrustedPrincipal| matches!(trusted, TrustedPrincipal::Bearer(provider) if provider == provider_name(issuer));
        let allowing = self.allowed_principals(requester, access, |trusted| {
            is_issuer(trusted) || *trusted == TrustedPrincipal::Everybody
        });
        allowing.is_some_and(|allowing| allowing.into_iter().any(is_issuer))
    }

    /// Returns the principals whose Allow applies, or `None` if a Deny does.
    fn allowed_principals(
        &self,
        requester: Requester<'_>,
        access: &Access,
        names: impl Fn(&TrustedPrincipal) -> bool,
    ) -> Option<Vec<&TrustedPrincipal>> {
        let applies = |rule: &&Rule| {
            names(&rule.principal)
                && rule.actions.contains(&access.action)
                && rule.conditions.all_hold(requester, access, rule.is_deny)
        };
        self.0.iter().filter(applies).map(|rule| (!rule.is_deny).then_some(&rule.principal)).collect()
    }
}

impl TrustedPrincipal {
    fn includes(&self, caller: &Principal) -> bool {
        match self {
            Self::Everybody => true,
            Self::Account(account) => caller.user == *account,
            Self::Identity(id) => caller.identity().is_some_and(|identity| identity.id == *id),
            Self::Named(arn) => *arn == caller.arn(),
            Self::Bearer(_) | Self::Service => false,
        }
    }
}

/// The most principals in one trust policy. Each principal has its own copy of the statement's conditions.
const PRINCIPALS_MAX: usize = 500;

fn invalid_principal() -> PolicyFault {
    PolicyFault::malformed("Invalid principal in policy")
}

/// Parses the actions of a statement. Other STS actions, such as `sts:SetSourceIdentity`, are ignored because no call
/// needs them.
fn parse_actions(patterns: &[String]) -> Result<Vec<Action>, PolicyFault> {
    match patterns.iter().find(|pattern| *pattern != "*" && !pattern.to_ascii_lowercase().starts_with("sts:")) {
        Some(other) => Err(PolicyFault::malformed(format!("A trust policy can only have actions of STS, not {other}"))),
        None => Ok(patterns.iter().flat_map(|pattern| Action::matching(pattern)).collect()),
    }
}

fn parse_principals(principal: PrincipalJson, pinned: &PinnedPolicy<'_>) -> Result<Vec<TrustedPrincipal>, PolicyFault> {
    let kinds = match principal {
        PrincipalJson::Everybody(text) if text == "*" => return Ok(vec![TrustedPrincipal::Everybody]),
        PrincipalJson::Everybody(_) => return Err(invalid_principal()),
        PrincipalJson::Named(kinds) => kinds.0,
    };
    let parse = |kind: &str, text: String| match kind {
        "AWS" => parse_trusted(&text, pinned),
        "Federated" => {
            let (_, provider) = text.strip_prefix("arn:aws:iam::")?.split_once(":oidc-provider/")?;
            Some(TrustedPrincipal::Bearer(provider_name(provider).to_owned()))
        }
        "Service" => Some(TrustedPrincipal::Service),
        _ => None,
    };
    let all =
        kinds.into_iter().flat_map(|(kind, texts)| texts.into_vec().into_iter().map(move |text| parse(&kind, text)));
    all.collect::<Option<_>>().ok_or_else(invalid_principal)
}

/// Returns the name that AWS uses for a provider: its URL without the scheme.
fn provider_name(issuer: &str) -> &str {
    issuer.split_once("://").map_or(issuer, |(_, name)| name).trim_end_matches('/')
}

/// Parses the conditions of a statement. For the bearer of a token, `PROVIDER:CLAIM` is also a valid key.
fn parse_conditions(
    trusted: &TrustedPrincipal,
    all: &Entries<Entries<OneOrMore<String>>>,
) -> Result<TrustConditions, PolicyFault> {
    let mut parsed = TrustConditions::default();
    for (operator, keys) in &all.0 {
        for (key, values) in &keys.0 {
            let values = values.clone().into_vec();
            let after_provider =
                if let TrustedPrincipal::Bearer(provider) = trusted { key.strip_prefix(provider) } else { None };
            match after_provider.and_then(|rest| rest.trim_start_matches('/').strip_prefix(':')) {
                Some(claim) => parsed.add_on_claim(operator, claim, &values)?,
                None => parsed.add(operator, key, &values)?,
            }
        }
    }
    Ok(parsed)
}

/// Parses `*`, `NUMBER`, `arn:aws:iam::NUMBER:root`, or the ARN of a user or role.
fn parse_trusted(text: &str, pinned: &PinnedPolicy<'_>) -> Option<TrustedPrincipal> {
    if text == "*" {
        return Some(TrustedPrincipal::Everybody);
    }
    if let Some(id) = pinned.id_of(text)
        && !text.starts_with(TEAM_ARN)
    {
        return Some(TrustedPrincipal::Identity(id.to_owned()));
    }
    let Some(arn) = text.strip_prefix("arn:aws:iam::") else {
        return parse_account_id(text).map(TrustedPrincipal::Account);
    };
    let (account, resource) = arn.split_once(':')?;
    let account = parse_account_id(account)?;
    match resource {
        "root" => Some(TrustedPrincipal::Account(account)),
        resource => resource
            .strip_prefix("user/")
            .filter(|name| !name.is_empty())
            .map(|_| TrustedPrincipal::Named(text.to_owned())),
    }
}

#[cfg(test)]
mod tests;
