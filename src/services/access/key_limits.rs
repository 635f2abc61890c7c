//! Key limits: the subset of its user's rights that a limited access key has (docs/reference/accounts.md). This module decides
//! what such a key may do, and generates the policy for a key that is limited to some buckets. The records are in the
//! cluster's `metadata`, and `policy` evaluates policies.
//!
//! Invariant: code that does not handle limits refuses a limited key (`authorization::authorize`).

use onggi_cluster::metadata::account::iam::{IamPolicy, IamUserRecord};
use onggi_formats::minio_identity::{EXTERNAL_PATH, LDAP_NAME_TAG};
use serde_json::{Value, json};

use super::principal::Secret;
use crate::access::policy::{Access, Action, Budget, Facts, Policy, PolicyFault, Requester};
use crate::error::Result;
use crate::name::BucketName;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct KeyLimits {
    /// Each list must allow the request: the policies of the key or the identity, and that of a session.
    layers: Vec<Vec<Policy>>,
    /// The IAM user or role that the key belongs to.
    pub identity: Option<IamIdentity>,
    /// The tags of the identity and of a session, and the claims of the token that a session was issued for.
    pub facts: Facts,
    /// The token, if the key is that of a session.
    pub session_token: Option<Secret>,
    /// The name of the session, if GetFederationToken issued the session.
    pub federated_user: Option<String>,
}

/// The prefix of the condition keys for an identity's tags.
pub const PRINCIPAL_TAG: &str = "aws:principaltag/";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IamIdentity {
    pub name: String,
    pub path: String,
    pub id: String,
    /// Only for a role: the name of the session.
    pub session: Option<String>,
}

impl KeyLimits {
    pub fn from_key_policy(document: &str) -> Result<Self, PolicyFault> {
        Self::default().restrict_to(document)
    }

    pub fn for_iam_user(user: IamUserRecord) -> Result<Self, PolicyFault> {
        let name = user.shown_name().to_owned();
        let is_external = user.path == EXTERNAL_PATH;
        let identity = IamIdentity { name, path: user.path, id: user.id, session: None };
        let mut limits = Self::for_identity(&user.policies, identity)?;
        limits.facts.add_named(PRINCIPAL_TAG, &user.tags);
        if is_external {
            // In MinIO, a service account has the groups and claims of its person. They are not on record here.
            let is_in_directory = user.tags.iter().any(|(tag, _)| tag == LDAP_NAME_TAG);
            limits.facts.add_unknown(if is_in_directory { "ldap:" } else { "jwt:" });
            limits.facts.add_unknown("aws:groups");
        }
        Ok(limits)
    }

    pub fn for_identity(policies: &[IamPolicy], identity: IamIdentity) -> Result<Self, PolicyFault> {
        let budget = Budget::default();
        let policies = policies.iter().map(|policy| Policy::parse_with_budget(&policy.document, &budget));
        Ok(Self {
            layers: vec![policies.collect::<Result<_, PolicyFault>>()?],
            identity: Some(identity),
            ..Self::default()
        })
    }

    pub fn for_role(role: IamUserRecord, session: String) -> Result<Self, PolicyFault> {
        let mut limits = Self::for_iam_user(role)?;
        if let Some(identity) = &mut limits.identity {
            identity.session = Some(session);
        }
        Ok(limits)
    }

    /// Adds a policy that limits the key further.
    pub fn restrict_to(self, document: &str) -> Result<Self, PolicyFault> {
        self.restrict_to_any([document])
    }

    /// Limits the key further, to what at least one of the policies allows. With no policies, the key may do nothing.
    pub fn restrict_to_any<'a>(mut self, documents: impl IntoIterator<Item = &'a str>) -> Result<Self, PolicyFault> {
        let budget = Budget::default();
        let policies = documents.into_iter().map(|document| Policy::parse_with_budget(document, &budget));
        self.layers.push(policies.collect::<Result<_, _>>()?);
        Ok(self)
    }

    pub fn needs_object_tags(&self) -> bool {
        self.layers.iter().flatten().any(Policy::needs_object_tags)
    }

    pub fn deny_everything(&self) -> bool {
        self.layers.iter().flatten().any(Policy::denies_everything)
    }

    pub fn allow(&self, requester: Requester<'_>, access: &Access) -> bool {
        // MinIO lists versions for a caller who has either of two actions.
        self.allow_from_layer(0, requester, access)
            || (access.action == Action::ListBucketVersions
                && self.has_minio_policy()
                && self.allow_from_layer(0, requester, &access.clone().with_minio_action("s3:ListBucket")))
    }

    pub fn has_only_minio_policies(&self) -> bool {
        self.layers.iter().flatten().all(Policy::is_minio)
    }

    pub fn has_minio_policy(&self) -> bool {
        self.layers.iter().flatten().any(Policy::is_minio)
    }

    /// Returns whether the rights come from a policy of MinIO's. The holder of a key can add later layers, but not the first.
    pub fn begins_with_minio_policy(&self) -> bool {
        self.layers.first().is_some_and(|policies| policies.iter().any(Policy::is_minio))
    }

    /// Like `allow`, for an access that the policy of a bucket or role has already allowed to the identity. The
    /// identity then needs no Allow of its own, but a session policy still limits it.
    pub fn allow_given_resource_policy(&self, requester: Requester<'_>, access: &Access) -> bool {
        self.allow_from_layer(usize::from(self.identity.is_some()), requester, access)
    }

    fn allow_from_layer(&self, first: usize, requester: Requester<'_>, access: &Access) -> bool {
        let allows = |policies: &Vec<Policy>| policies.iter().any(|policy| policy.allows(requester, access));
        !self.deny(requester, access) && self.layers.iter().skip(first).all(allows)
    }

    /// Returns whether a Deny applies.
    pub fn deny(&self, requester: Requester<'_>, access: &Access) -> bool {
        // The last layer of a federated user has the policies of the session, which are not about its caller.
        let layers_of_caller = self.layers.split_last().map_or(&[][..], |(_, earlier)| earlier);
        self.layers.iter().flatten().any(|policy| policy.denies(requester, access))
            || layers_of_caller.iter().flatten().any(|policy| policy.denies_caller(requester, access))
    }
}

/// The buckets and the key prefix to which a user limits an access key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AccessKeyScope {
    /// An empty list means all buckets.
    pub buckets: Vec<BucketName>,
    /// Only object keys with this prefix are accessible.
    pub prefix: String,
    pub is_read_only: bool,
}

impl AccessKeyScope {
    pub fn new(buckets: &[String], prefix: String, is_read_only: bool) -> Result<Self> {
        let buckets = buckets.iter().map(|name| BucketName::parse(name)).collect::<Result<_>>()?;
        Ok(Self { buckets, prefix, is_read_only })
    }

    /// Returns the equivalent policy. It allows creating the buckets, because many clients try that before they write,
    /// but allows no other change to their settings.
    pub fn to_policy(&self) -> String {
        // `*`, `?` and `$` are special in a policy, so they must be escaped.
        let literal = |text: &str| {
            let escape = |character: char| match character {
                '*' | '?' | '$' => format!("${{{character}}}"),
                other => other.to_string(),
            };
            text.chars().map(escape).collect::<String>()
        };
        let prefix = format!("{}*", literal(&self.prefix));
        let arn = |name: &str| format!("arn:aws:s3:::{name}");
        let names: Vec<String> = if self.buckets.is_empty() {
            vec![arn("*")]
        } else {
            self.buckets.iter().map(|bucket| arn(bucket.as_str())).collect()
        };
        let objects: Vec<String> = names.iter().map(|name| format!("{name}/{prefix}")).collect();
        let allow = |actions: &[&str], resources: &[String]| -> Value {
            json!({"Effect": "Allow", "Action": actions, "Resource": resources})
        };
        let mut listing = allow(&["s3:ListBucket", "s3:ListBucketVersions", "s3:ListBucketMultipartUploads"], &names);
        if !self.prefix.is_empty() {
            listing["Condition"] = json!({"StringLike": {"s3:prefix": prefix}});
        }
        let mut statements = vec![listing];
        if self.is_read_only {
            statements.push(allow(&["s3:GetBucket*", "s3:GetLifecycleConfiguration"], &names));
            statements.push(allow(&["s3:GetObject*", "s3:ListMultipartUploadParts"], &objects));
        } else {
            statements.push(allow(&["s3:CreateBucket", "s3:GetBucket*", "s3:GetLifecycleConfiguration"], &names));
            let writing = [
                "s3:GetObject*",
                "s3:PutObject*",
                "s3:DeleteObject*",
                "s3:RenameObject",
                "s3:AbortMultipartUpload",
                "s3:ListMultipartUploadParts",
            ];
            statements.push(allow(&writing, &objects));
        }
        statements.push(allow(&["kms:Decrypt", "kms:GenerateDataKey"], &["*".to_owned()]));
        json!({"Version": "2012-10-17", "Statement": statements}).to_string()
    }
}

#[cfg(test)]
mod tests {
    use onggi_cluster::id::UserId;

    use super::*;
    use crate::access::policy::AccessTarget;
    use crate::name::ObjectKey;

    fn may(limits: &KeyLimits, action: Action, bucket: &str, key: &str) -> bool {
        let target = match ObjectKey::parse(key) {
            Ok(key) if !key.as_str().ends_with('^') => AccessTarget::Object(key),
            _ => AccessTarget::Bucket { prefix: key.strip_suffix('^').map(str::to_owned), delimiter: None },
        };
        limits.allow(Requester { bucket, ..Requester::for_user(Some(UserId(3))) }, &Access::new(action, target))
    }

    fn reach(prefix: &str, is_read_only: bool) -> KeyLimits {
        let buckets = vec![BucketName::parse("jars").unwrap()];
        let reach = AccessKeyScope { buckets, prefix: prefix.to_owned(), is_read_only };
        KeyLimits::from_key_policy(&reach.to_policy()).unwrap()
    }

    #[test]
    fn a_key_of_one_bucket() {
        let limits = reach("", false);
        for (action, key) in [
            (Action::PutObject, "a"),
            (Action::DeleteObjectVersion, "a"),
            (Action::PutObjectAcl, "a"),
            (Action::ListBucket, ""),
            (Action::CreateBucket, ""),
            (Action::GetBucketVersioning, ""),
        ] {
            assert!(may(&limits, action, "jars", key), "{action:?}");
            assert!(!may(&limits, action, "jars-2", key), "{action:?}");
        }
        for action in [Action::PutBucketPolicy, Action::DeleteBucket, Action::ListAllMyBuckets] {
            assert!(!may(&limits, action, "jars", ""), "{action:?}");
        }
        assert!(!may(&limits, Action::BypassGovernanceRetention, "jars", "a"));
    }

    #[test]
    fn only_a_deny_without_exceptions_denies_everything() {
        let with = |more: Value| {
            let mut statement = json!({"Effect": "Deny", "Action": "*", "Resource": "*"});
            statement.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
            KeyLimits::from_key_policy(&json!({"Statement": statement}).to_string()).unwrap().deny_everything()
        };
        assert!(with(json!({})));
        for less in [
            json!({"Effect": "Allow"}),
            json!({"Action": "s3:*"}),
            json!({"Resource": "arn:aws:s3:::*"}),
            json!({"Condition": {"Bool": {"aws:SecureTransport": "false"}}}),
        ] {
            assert!(!with(less.clone()), "{less}");
        }
    }

    #[test]
    fn a_key_that_reads_what_begins_with_a_prefix() {
        let limits = reach("a*/", true);
        assert!(may(&limits, Action::GetObject, "jars", "a*/b"));
        assert!(!may(&limits, Action::GetObject, "jars", "ab/b"), "an asterisk of the prefix is no wildcard");
        assert!(!may(&limits, Action::PutObject, "jars", "a*/b"));
        assert!(may(&limits, Action::ListBucket, "jars", "a*/x^"));
        assert!(!may(&limits, Action::ListBucket, "jars", "a^"));
        assert!(!may(&limits, Action::ListBucket, "jars", ""));
    }

    #[test]
    fn policies_of_an_iam_user_are_added_up_and_a_deny_wins() {
        use onggi_cluster::metadata::account::iam::IamKind;
        let policy = |name: &str, effect: &str, action: &str, resource: &str| IamPolicy {
            name: name.to_owned(),
            document: json!({"Statement": {"Effect": effect, "Action": action, "Resource": resource}}).to_string(),
        };
        let user = |policies| IamUserRecord {
            name: "ci".to_owned(),
            path: "/".to_owned(),
            id: "AIDA0".to_owned(),
            created_ms: 0,
            tags: Vec::new(),
            policies,
            description: String::new(),
            kind: IamKind::User,
            links: Vec::new(),
            session_s: None,
        };
        assert!(!may(&KeyLimits::for_iam_user(user(vec![])).unwrap(), Action::GetObject, "jars", "a"));
        let policies = vec![
            policy("all", "Allow", "s3:*", "*"),
            policy("not-logs", "Deny", "s3:Delete*", "arn:aws:s3:::*/logs/*"),
        ];
        let limits = KeyLimits::for_iam_user(user(policies)).unwrap();
        assert!(may(&limits, Action::DeleteObject, "jars", "a"));
        assert!(!may(&limits, Action::DeleteObject, "jars", "logs/a"));
        assert!(may(&limits, Action::ListAllMyBuckets, "", "") && may(&limits, Action::PutBucketPolicy, "jars", ""));
    }

    #[test]
    fn a_deny_holds_in_every_spelling_of_a_drive_and_where_a_value_is_unknown() {
        let limits = |deny: Value| {
            let mut statement = json!({"Effect": "Deny", "Action": "s3:*", "Resource": "arn:aws:s3:::*/Privé/*"});
            statement.as_object_mut().unwrap().extend(deny.as_object().unwrap().clone());
            let all = json!({"Effect": "Allow", "Action": "*", "Resource": "*"});
            KeyLimits::from_key_policy(&json!({"Statement": [all, statement]}).to_string()).unwrap()
        };
        for key in ["Privé/a", "PRIVÉ/a", "prive\u{301}/a"] {
            assert!(!may(&limits(json!({})), Action::GetObject, "ana--drive", key), "{key}");
            assert_eq!(may(&limits(json!({})), Action::GetObject, "jars", key), key != "Privé/a", "{key}");
        }
        let unknown = limits(json!({"Condition": {"Bool": {"aws:SomethingNew": "true"}}}));
        assert!(!may(&unknown, Action::GetObject, "jars", "Privé/a") && may(&unknown, Action::GetObject, "jars", "a"));
        let anywhere = limits(json!({"Resource": "arn:*:s3:::jars/*"}));
        assert!(!may(&anywhere, Action::GetObject, "jars", "a") && may(&anywhere, Action::GetObject, "pots", "a"));
    }

    #[test]
    fn an_identity_policy_has_no_principal_and_grants_nothing_of_other_services() {
        let parse = |changes: Value| {
            let mut statement = json!({"Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::jars*"});
            statement.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
            KeyLimits::from_key_policy(&json!({"Version": "2012-10-17", "Statement": statement}).to_string())
        };
        assert!(may(&parse(json!({})).unwrap(), Action::GetObject, "jars-2", "a"));
        let mixed =
            json!({"Action": ["s3:GetObject", "s3:ListBucket"], "Condition": {"StringLike": {"s3:prefix": "a*"}}});
        assert!(may(&parse(mixed.clone()).unwrap(), Action::ListBucket, "jars", "a^"));
        assert!(!may(&parse(mixed).unwrap(), Action::GetObject, "jars", "a"), "the condition is only met by listings");
        for other in [
            json!({"Resource": "arn:aws:sqs:::jars*"}),
            json!({"Action": ["ec2:RunInstances", "s3:RestoreObject"]}),
            json!({"Condition": {"StringNotEquals": {"ec2:Region": "a"}}}),
            json!({"Resource": "arn:aws:s3:::jars/${ec2:Region, 'a'}"}),
        ] {
            assert!(!may(&parse(other.clone()).unwrap(), Action::GetObject, "jars", "a"), "{other}");
        }
        for refused in [json!({"Principal": "*"}), json!({"Resource": "jars"}), json!({"Effect": "Maybe"})] {
            assert!(parse(refused.clone()).is_err(), "{refused}");
        }
    }
}
