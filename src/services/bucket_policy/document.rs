//! Parses the JSON document of a policy.
//! Owns: what is accepted, what is malformed, and what Amazon S3 would enforce but Onggi does not.

use std::borrow::Cow;
use std::fmt;

use onggi_cluster::metadata::named_key;
use onggi_storage_engine::format::Level;
use serde::de::{Deserialize, Deserializer, Error, MapAccess, SeqAccess, Visitor};

use crate::services::BucketName;
use crate::services::bucket_policy::condition::Condition;
use crate::services::bucket_policy::pattern::{self, Pattern};
use crate::services::bucket_policy::{AnyOf, Effect, NamedUser, Policy, PolicyPrincipal, Resource, Statement};
use crate::services::principal::parse_account_id;

macro_rules! actions {
    (@level) => { Level::FIRST };
    (@level $level:literal) => { Level($level) };
    (@reserved) => { false };
    (@reserved $reserved:ident) => { true };
    ($($name:ident $scope:ident $(level $level:literal)? $(, $reserved:ident)?;)*) => {
        /// Actions have the names that AWS gives them, without `s3:`.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Action { $($name,)* }

        impl Action {
            pub const ALL: &'static [Self] = &[$(Self::$name,)*];

            pub fn name(self) -> &'static str {
                match self { $(Self::$name => stringify!($name),)* }
            }

            pub(crate) fn scope(self) -> Scope {
                match self { $(Self::$name => Scope::$scope,)* }
            }

            /// Returns the format level of the first release that knows the action.
            fn level(self) -> Level {
                match self { $(Self::$name => actions!(@level $($level)?),)* }
            }

            /// Returns whether a policy can only deny the action, to the owner of the bucket. Nobody else can have it.
            pub fn is_reserved(self) -> bool {
                match self { $(Self::$name => actions!(@reserved $($reserved)?),)* }
            }
        }
    };
}

type Result<T, E = PolicyFault> = std::result::Result<T, E>;

pub(super) const BUCKET_ARN: &str = "arn:aws:s3:::";

const ACCOUNT_ARN: &str = "arn:aws:iam::";

/// Maximum sum of `Pattern::retried_bytes` of all patterns. With it, a key of 1,024 bytes is compared in a
/// millisecond. The limit is needed because anybody can request a key.
const RETRIED_BYTES_MAX: usize = 512;

/// `bucket` is `None` for the policy of an identity. Policies that were set at an older `level` allow no newer actions by
/// wildcards.
pub(super) fn parse(document: &str, bucket: Option<&BucketName>, level: Level) -> Result<Policy> {
    let json = serde_json::from_str(document)
        .map_err(|error| PolicyFault::malformed(format!("Policies must be valid JSON: {error}")))?;
    let mut elements = Elements::of(json)?;
    elements.take("Id");
    let has_variables = match elements.take("Version").map(Json::into_text) {
        None => false,
        Some(Some(version)) if version == "2008-10-17" => false,
        Some(Some(version)) if version == "2012-10-17" => true,
        Some(_) => return Err(PolicyFault::malformed("The policy must contain a valid version string")),
    };
    let statements = elements.required("Statement")?.into_list();
    elements.end()?;
    if statements.is_empty() {
        return Err(PolicyFault::malformed("Could not parse the policy: Statement is empty!"));
    }
    let context = Context { bucket, level, has_variables };
    let parse = |statement| parse_statement(Elements::of(statement)?, &context);
    let statements: Vec<Statement> = statements.into_iter().map(parse).collect::<Result<_>>()?;
    let patterns = statements.iter().flat_map(Statement::patterns);
    if patterns.map(Pattern::retried_bytes).sum::<usize>() > RETRIED_BYTES_MAX {
        let what = format!("More than {RETRIED_BYTES_MAX} bytes behind the wildcards of a bucket policy");
        return Err(PolicyFault::not_enforced(what));
    }
    Ok(Policy { statements })
}

/// The context in which the elements of a statement are parsed.
struct Context<'a> {
    bucket: Option<&'a BucketName>,
    level: Level,
    has_variables: bool,
}

fn parse_statement(mut elements: Elements, context: &Context<'_>) -> Result<Statement> {
    elements.take("Sid");
    let effect = match elements.required("Effect")?.into_text().as_deref() {
        Some("Allow") => Effect::Allow,
        Some("Deny") => Effect::Deny,
        _ => return Err(PolicyFault::malformed("Invalid effect")),
    };
    let whom = match context.bucket {
        Some(_) => {
            let (whom, is_except) = elements.either("Principal", "NotPrincipal")?;
            if is_except && effect == Effect::Allow {
                return Err(PolicyFault::malformed("Allow with NotPrincipal is not allowed"));
            }
            AnyOf { items: parse_principal(whom, effect)?, is_except }
        }
        None => AnyOf { items: vec![PolicyPrincipal::Everybody], is_except: false },
    };
    let (resources, is_except) = elements.either_texts("Resource", "NotResource")?;
    let resources = resources.iter().map(|arn| parse_resource(arn, context)).collect::<Result<_>>()?;
    let resources = AnyOf { items: resources, is_except };
    let (actions, is_except) = elements.either_texts("Action", "NotAction")?;
    let actions = parse_actions(&actions, is_except, effect, &resources, context)?;
    let parse = |condition| parse_conditions(condition, context.has_variables);
    let conditions = elements.take("Condition").map_or(Ok(Vec::new()), parse)?;
    elements.end()?;
    for key in conditions.iter().map(Condition::key) {
        if context.bucket.is_some()
            && key.is_of_listings()
            && actions.iter().any(|action| action.scope() != Scope::Listing)
        {
            return Err(PolicyFault::malformed(
                "Conditions do not apply to combination of actions and resources in statement",
            ));
        }
        // PutObjectTagging has the tags in its body, which is read after the decision.
        if key.is_of_new_tags() && actions.iter().any(|action| *action != Action::PutObject) {
            let what = format!("The condition key {} for other actions than s3:PutObject", key.name);
            return Err(PolicyFault::not_enforced(what));
        }
        // Amazon S3 does not have the key there either, so a Deny would not protect anything.
        if key.is_of_existing_tags() && actions.iter().any(|action| action.changes_object()) {
            let what = format!("The condition key {} for writing, renaming or deleting an object", key.name);
            return Err(PolicyFault::not_enforced(what));
        }
    }
    Ok(Statement { effect, whom, actions, resources, conditions })
}

/// The service that writes access logs on Amazon S3.
const LOG_DELIVERY: &str = "logging.s3.amazonaws.com";

fn parse_principal(principal: Json, effect: Effect) -> Result<Vec<PolicyPrincipal>> {
    let invalid = || PolicyFault::malformed("Invalid principal in policy");
    let mut kinds = match principal {
        Json::Text(text) if text == "*" => return Ok(vec![PolicyPrincipal::Everybody]),
        Json::Object(kinds) => Elements(kinds),
        _ => return Err(invalid()),
    };
    let named = kinds.take("AWS");
    if named.is_none() && kinds.0 == [("Service".to_owned(), Json::Text(LOG_DELIVERY.to_owned()))] {
        return match effect {
            Effect::Allow => Ok(vec![PolicyPrincipal::LogDelivery]),
            Effect::Deny => Err(PolicyFault::not_enforced("A Deny for the delivery of logs")),
        };
    }
    if let Some((kind, _)) = kinds.0.first() {
        return Err(PolicyFault::not_enforced(format!("A principal of the kind {kind} in a bucket policy")));
    }
    let named = named.and_then(Json::into_texts).filter(|named| !named.is_empty()).ok_or_else(invalid)?;
    named.iter().map(|text| parse_whom(text).ok_or_else(invalid)).collect()
}

/// Parses `*`, an account number, `arn:aws:iam::NUMBER:root` or `arn:aws:iam::NUMBER:user/NAME`. Each user is an
/// account.
fn parse_whom(text: &str) -> Option<PolicyPrincipal> {
    if text == "*" {
        return Some(PolicyPrincipal::Everybody);
    }
    let Some(arn) = text.strip_prefix(ACCOUNT_ARN) else {
        return Some(PolicyPrincipal::User(NamedUser { user: parse_account_id(text)?, name: None }));
    };
    let (account, who) = arn.split_once(':')?;
    let name = match who {
        "root" => None,
        who => Some(who.strip_prefix("user/")?.to_owned()),
    };
    Some(PolicyPrincipal::User(NamedUser { user: parse_account_id(account)?, name }))
}

/// Parses the bucket itself, or a pattern of its keys. Only the policy of an identity can include other buckets.
fn parse_resource(arn: &str, context: &Context<'_>) -> Result<Resource> {
    let Some(bucket) = context.bucket else {
        if arn == "*" {
            return Ok(Resource::Everything);
        }
        if arn.starts_with("arn:aws:kms:") {
            return Ok(Resource::NamedKeys(Pattern::parse(named_key::name_in(arn), false)?));
        }
        let name = arn.strip_prefix(BUCKET_ARN);
        let name = name.ok_or_else(|| PolicyFault::malformed(format!("Policy has invalid resource {arn}")))?;
        return Ok(Resource::Named(Pattern::parse(name, context.has_variables)?));
    };
    let in_bucket = arn.strip_prefix(BUCKET_ARN).and_then(|name| name.strip_prefix(bucket.as_str()));
    match in_bucket {
        Some("") => Ok(Resource::Bucket),
        Some(rest) if rest.starts_with('/') => {
            Ok(Resource::Objects(Pattern::parse(&rest[1..], context.has_variables)?))
        }
        _ => Err(PolicyFault::malformed("Policy has invalid resource")),
    }
}

/// Returns the actions that apply to one of the resources. With `is_except`, they are all that no pattern names.
fn parse_actions(
    patterns: &[String],
    is_except: bool,
    effect: Effect,
    resources: &AnyOf<Resource>,
    context: &Context<'_>,
) -> Result<Vec<Action>> {
    // A Deny also applies to newer actions, and to the owner's own.
    let is_of_identity = context.bucket.is_none();
    let is_given = |action: &Action| {
        effect == Effect::Deny || is_of_identity || (action.level() <= context.level && !action.is_reserved())
    };
    let applies = |action: &Action| {
        let is_of_kind = |resource: &Resource| match resource {
            Resource::Bucket => matches!(action.scope(), Scope::Bucket | Scope::Listing),
            Resource::Objects(_) => action.scope() == Scope::Object,
            Resource::Named(_) | Resource::NamedKeys(_) | Resource::Everything => true,
        };
        let is_of_some = resources.is_except || resources.items.iter().any(is_of_kind);
        is_of_some && (is_of_identity || !matches!(action.scope(), Scope::Service | Scope::NamedKey))
    };
    let mut actions = Vec::new();
    for pattern in patterns {
        let named = Action::matching(pattern)?;
        // The other actions of a key service are often named with these two. No request needs them here.
        if named.is_empty() && is_of_identity {
            continue;
        }
        let is_name = !pattern.contains(['*', '?']);
        if effect == Effect::Allow && !is_of_identity && !is_except && named.iter().all(|action| action.is_reserved()) {
            return Err(PolicyFault::not_enforced(format!("The action {pattern} for others than the owner")));
        }
        let named: Vec<Action> = named.into_iter().filter(|action| is_except || applies(action)).collect();
        if named.is_empty() {
            return Err(PolicyFault::malformed("Action does not apply to any resource(s) in statement"));
        }
        actions.extend(named.into_iter().filter(|action| is_except || is_name || is_given(action)));
    }
    if is_except {
        let is_left = |action: &Action| !actions.contains(action) && applies(action) && is_given(action);
        actions = Action::ALL.iter().copied().filter(is_left).collect();
    }
    Ok(actions)
}

/// Parses `{ operator: { key: values } }`.
fn parse_conditions(condition: Json, has_variables: bool) -> Result<Vec<Condition>> {
    let mut conditions = Vec::new();
    for (operator, keys) in Elements::of(condition)?.0 {
        for (key, values) in Elements::of(keys)?.0 {
            let values = values.into_texts().filter(|values| !values.is_empty());
            let values = values.ok_or_else(|| PolicyFault::malformed(format!("Invalid values of {key}")))?;
            conditions.push(Condition::parse(&operator, &key, &values, has_variables)?);
        }
    }
    Ok(conditions)
}

/// Elements of an object. Each is removed when it is used. An element that remains is unknown, and an error.
struct Elements(Vec<(String, Json)>);

impl Elements {
    fn of(json: Json) -> Result<Self> {
        match json {
            Json::Object(elements) => Ok(Self(elements)),
            _ => Err(PolicyFault::malformed("A policy has a list or a string where an object is expected")),
        }
    }

    fn take(&mut self, name: &str) -> Option<Json> {
        let at = self.0.iter().position(|(known, _)| known == name)?;
        Some(self.0.swap_remove(at).1)
    }

    fn required(&mut self, name: &str) -> Result<Json> {
        self.take(name).ok_or_else(|| PolicyFault::malformed(format!("Missing required field {name}")))
    }

    /// Returns the element, and whether it is the one that stands for everything else.
    fn either(&mut self, name: &str, except: &str) -> Result<(Json, bool)> {
        match (self.take(name), self.take(except)) {
            (Some(json), None) => Ok((json, false)),
            (None, Some(json)) => Ok((json, true)),
            (Some(_), Some(_)) => Err(PolicyFault::malformed(format!("{name} and {except} exclude each other"))),
            (None, None) => Err(PolicyFault::malformed(format!("Missing required field {name}"))),
        }
    }

    fn either_texts(&mut self, name: &str, except: &str) -> Result<(Vec<String>, bool)> {
        let (json, is_except) = self.either(name, except)?;
        let texts = json.into_texts().filter(|texts| !texts.is_empty());
        Ok((texts.ok_or_else(|| PolicyFault::malformed(format!("Invalid value of {name}")))?, is_except))
    }

    fn end(self) -> Result<()> {
        match self.0.first() {
            None => Ok(()),
            Some((name, _)) => Err(PolicyFault::malformed(format!("Unknown field {name}"))),
        }
    }
}

// Actions in a bucket. Those with `reserved` are for its owner alone.

/// The resource that an action applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    Object,
    Bucket,
    /// The bucket, filtered by a prefix and a delimiter.
    Listing,
    /// Actions that a bucket cannot decide, because it need not exist yet.
    Service,
    /// These actions begin with `kms:`.
    NamedKey,
}

actions! {
    GetObject Object;
    GetObjectVersion Object;
    GetObjectAttributes Object;
    GetObjectVersionAttributes Object;
    GetObjectTagging Object;
    GetObjectVersionTagging Object;

    PutObject Object;
    PutObjectTagging Object;
    PutObjectVersionTagging Object;
    AbortMultipartUpload Object;
    ListMultipartUploadParts Object;

    DeleteObject Object;
    DeleteObjectVersion Object;
    DeleteObjectTagging Object;
    DeleteObjectVersionTagging Object;

    ListBucket Listing;
    ListBucketVersions Listing;
    ListBucketMultipartUploads Listing;
    GetBucketLocation Bucket;

    GetBucketAcl Bucket level 2;
    PutBucketAcl Bucket level 2;
    GetObjectAcl Object level 2;
    GetObjectVersionAcl Object level 2;
    PutObjectAcl Object level 2;
    PutObjectVersionAcl Object level 2;

    BypassGovernanceRetention Object level 2, reserved;
    GetObjectLegalHold Object level 2, reserved;
    GetObjectRetention Object level 2, reserved;
    PutObjectLegalHold Object level 2, reserved;
    PutObjectRetention Object level 2, reserved;
    RenameObject Object level 2, reserved;

    Decrypt NamedKey level 2, reserved;
    GenerateDataKey NamedKey level 2, reserved;

    CreateBucket Service level 2, reserved;
    ListAllMyBuckets Service level 2, reserved;

    DeleteBucket Bucket level 2, reserved;
    DeleteBucketPolicy Bucket level 2, reserved;
    DeleteBucketWebsite Bucket level 2, reserved;
    GetAccelerateConfiguration Bucket level 2, reserved;
    GetBucketCORS Bucket level 2, reserved;
    GetBucketLogging Bucket level 2, reserved;
    GetBucketNotification Bucket level 2, reserved;
    GetBucketObjectLockConfiguration Bucket level 2, reserved;
    GetBucketOwnershipControls Bucket level 2, reserved;
    GetBucketPolicy Bucket level 2, reserved;
    GetBucketPolicyStatus Bucket level 2, reserved;
    GetBucketPublicAccessBlock Bucket level 2, reserved;
    GetBucketRequestPayment Bucket level 2, reserved;
    GetBucketTagging Bucket level 2, reserved;
    GetBucketVersioning Bucket level 2, reserved;
    GetBucketWebsite Bucket level 2, reserved;
    GetEncryptionConfiguration Bucket level 2, reserved;
    GetLifecycleConfiguration Bucket level 2, reserved;
    GetReplicationConfiguration Bucket level 2, reserved;
    PutBucketCORS Bucket level 2, reserved;
    PutBucketLogging Bucket level 2, reserved;
    PutBucketNotification Bucket level 2, reserved;
    PutBucketObjectLockConfiguration Bucket level 2, reserved;
    PutBucketOwnershipControls Bucket level 2, reserved;
    PutBucketPolicy Bucket level 2, reserved;
    PutBucketPublicAccessBlock Bucket level 2, reserved;
    PutBucketTagging Bucket level 2, reserved;
    PutBucketVersioning Bucket level 2, reserved;
    PutBucketWebsite Bucket level 2, reserved;
    PutEncryptionConfiguration Bucket level 2, reserved;
    PutLifecycleConfiguration Bucket level 2, reserved;
    PutReplicationConfiguration Bucket level 2, reserved;
}

impl Action {
    /// Returns whether the action writes, renames or deletes an object, and not only changes its details.
    pub fn changes_object(self) -> bool {
        matches!(self, Self::PutObject | Self::RenameObject | Self::DeleteObject | Self::DeleteObjectVersion)
    }

    /// Returns the actions that match `pattern`. Case is ignored, so that a Deny in lower case is effective.
    pub(crate) fn matching(pattern: &str) -> Result<Vec<Self>, PolicyFault> {
        let folded = pattern.to_ascii_lowercase();
        let (name, is_of_keys) = match folded.split_once(':') {
            None if folded == "*" => return Ok(Self::ALL.to_vec()),
            Some(("s3", name)) => (name, false),
            Some(("kms", name)) => (name, true),
            _ => return Err(PolicyFault::malformed("Policy has invalid action")),
        };
        let is_named = |action: &Self| {
            (action.scope() == Scope::NamedKey) == is_of_keys
                && pattern::matches(name, &action.name().to_ascii_lowercase())
        };
        let actions: Vec<Self> = Self::ALL.iter().copied().filter(is_named).collect();
        match actions.is_empty() && !is_of_keys {
            true => Err(PolicyFault::not_enforced(format!("The action {pattern} in a bucket policy"))),
            false => Ok(actions),
        }
    }
}

// Reasons why a document is refused as a policy.

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PolicyFault {
    /// Amazon S3 refuses it, too.
    #[error("{0}")]
    Malformed(Cow<'static, str>),
    /// Amazon S3 would enforce it, but Onggi does not.
    #[error("{0}")]
    NotEnforced(Cow<'static, str>),
    /// The owner blocked public policies.
    #[error("public policies are prevented by the BlockPublicPolicy setting of the bucket")]
    Public,
}

impl PolicyFault {
    pub(crate) fn malformed(message: impl Into<Cow<'static, str>>) -> Self {
        Self::Malformed(message.into())
    }

    pub(crate) fn not_enforced(what: impl Into<Cow<'static, str>>) -> Self {
        Self::NotEnforced(what.into())
    }
}

// JSON as far as policies use it. A duplicate element is an error, because readers would choose differently between the
// two.

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Json {
    Text(String),
    Bool(bool),
    List(Vec<Self>),
    Object(Vec<(String, Self)>),
}

impl Json {
    /// Returns the strings of a list, or a single string.
    pub(crate) fn into_texts(self) -> Option<Vec<String>> {
        self.into_list().into_iter().map(Self::into_text).collect()
    }

    pub(crate) fn into_text(self) -> Option<String> {
        match self {
            Self::Text(text) => Some(text),
            Self::Bool(value) => Some(value.to_string()),
            Self::List(_) | Self::Object(_) => None,
        }
    }

    /// A single value is a list of one.
    pub(crate) fn into_list(self) -> Vec<Self> {
        match self {
            Self::List(values) => values,
            value => vec![value],
        }
    }
}

impl<'de> Deserialize<'de> for Json {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(JsonVisitor)
    }
}

struct JsonVisitor;

impl<'de> Visitor<'de> for JsonVisitor {
    type Value = Json;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("text, a number, true, false, a list or an object")
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Json, E> {
        Ok(Json::Bool(value))
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Json, E> {
        Ok(Json::Text(number.to_string()))
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<Json, E> {
        Ok(Json::Text(number.to_string()))
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<Json, E> {
        Ok(Json::Text(number.to_string()))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Json, E> {
        Ok(Json::Text(text.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Json, A::Error> {
        let mut values = Vec::new();
        while let Some(value) = list.next_element()? {
            values.push(value);
        }
        Ok(Json::List(values))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Json, A::Error> {
        let mut elements: Vec<(String, Json)> = Vec::new();
        while let Some((name, value)) = object.next_entry::<String, Json>()? {
            if elements.iter().any(|(known, _)| *known == name) {
                return Err(A::Error::custom(format!("duplicate element {name}")));
            }
            elements.push((name, value));
        }
        Ok(Json::Object(elements))
    }
}
