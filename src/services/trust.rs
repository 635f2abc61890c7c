//! Trust policies: the users and accounts that may assume a role.
//! Invariant: an element that is not understood is refused when the policy is set, so none can widen the access.

use onggi_cluster::id::UserId;
use serde::Deserialize;

use super::bucket_policy::PolicyFault;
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
}

#[derive(Debug, Deserialize)]
#[serde(untagged)]
enum PrincipalJson {
    Named(Named),
    /// `*`, or a kind of principal that is not here.
    Other(serde::de::IgnoredAny),
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Named {
    #[serde(rename = "AWS")]
    aws: OneOrMore<String>,
}

#[derive(Debug, Deserialize)]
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
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trust(Vec<Trusted>);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Trusted {
    /// The owner of the account.
    Account(UserId),
    /// The user with this ARN.
    User(String),
}

impl Trust {
    pub fn parse(document: &str) -> Result<Self, PolicyFault> {
        let malformed =
            |error| PolicyFault::malformed(format!("The trust policy is malformed or not supported: {error}"));
        let document: Document = serde_json::from_str(document).map_err(malformed)?;
        let mut trusted = Vec::new();
        for statement in document.statement.into_vec() {
            let actions = statement.action.into_vec();
            if statement.effect != "Allow" || actions.iter().any(|action| action != "sts:AssumeRole") {
                return Err(PolicyFault::not_enforced("A trust policy with anything but an Allow of sts:AssumeRole"));
            }
            let PrincipalJson::Named(Named { aws }) = statement.principal else {
                return Err(PolicyFault::not_enforced("A role that everybody may assume"));
            };
            for principal in aws.into_vec() {
                trusted.push(
                    parse_trusted(&principal).ok_or_else(|| PolicyFault::malformed("Invalid principal in policy"))?,
                );
            }
        }
        Ok(Self(trusted))
    }

    /// Returns whether the sender may assume the role. Only a key with all rights stands for its account.
    pub fn admits(&self, sender: &Principal) -> bool {
        self.0.iter().any(|trusted| match trusted {
            Trusted::Account(account) => sender.user == *account && sender.limits.is_none(),
            Trusted::User(arn) => *arn == sender.arn() && (sender.limits.is_none() || sender.iam_user().is_some()),
        })
    }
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
