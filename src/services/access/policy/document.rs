//! Parses the JSON document of a policy. The parser distinguishes documents that are accepted, documents that are
//! malformed, and documents that Amazon S3 would enforce but Onggi does not.

use std::borrow::Cow;

use onggi_cluster::id::UserId;
use onggi_cluster::metadata::named_key;
use onggi_formats::policy_action::{self, Action, Scope};
use onggi_types::format::Level;

use crate::BucketName;
use crate::access::policy::condition::Condition;
use crate::access::policy::json::Json;
use crate::access::policy::pattern::Pattern;
use crate::access::policy::pins::{PinnedPolicy, TEAM_ARN};
use crate::access::policy::spelling::hint;
use crate::access::policy::{AnyOf, Budget, Effect, NamedUser, Policy, PolicyPrincipal, Resource, Statement};
use crate::access::principal::parse_account_id;

type Result<T, E = PolicyFault> = std::result::Result<T, E>;

pub(super) const BUCKET_ARN: &str = "arn:aws:s3:::";

const ACCOUNT_ARN: &str = "arn:aws:iam::";

/// The format level that added more actions, condition keys and spellings of dates to the policy language.
const WIDER_LANGUAGE_LEVEL: Level = Level(3);

/// The maximum sum of `Pattern::retried_bytes` over all patterns of a policy. Within this limit, a key of 1,024 bytes
/// is compared in a millisecond. The limit is needed because anybody can request a key.
const RETRIED_BYTES_MAX: usize = 512;

/// The budget cost of parsing one byte of a document. No single policy spends a whole `Budget`, but the hundreds of
/// policies that an identity can have may do so.
pub(super) const DOCUMENT_BYTE_STEPS: usize = 16;
/// The budget cost of an action with a wildcard, which is compared twice with the name of every action.
const WILDCARD_ACTION_STEPS: usize = 10_000;

/// Parses a policy document. `bucket` is `None` for the policy of an identity. In a policy that was set at an older
/// `level`, wildcards do not allow newer actions.
pub(super) fn parse(
    pinned: &PinnedPolicy<'_>,
    bucket: Option<&BucketName>,
    level: Level,
    budget: &Budget,
) -> Result<Policy> {
    spend(budget, DOCUMENT_BYTE_STEPS * pinned.document.len())?;
    let json = serde_json::from_str(pinned.document)
        .map_err(|error| PolicyFault::malformed(format!("Policies must be valid JSON: {error}")))?;
    let mut elements = Elements::from_json(json)?;
    elements.take("Id");
    let has_variables = match elements.take("Version").map(Json::into_text) {
        None => false,
        Some(Some(version)) if version == "2008-10-17" => false,
        Some(Some(version)) if version == "2012-10-17" => true,
        Some(_) => return Err(PolicyFault::malformed("The policy must contain a valid version string")),
    };
    let statements = elements.take_required("Statement")?.into_list();
    elements.reject_unknown()?;
    if statements.is_empty() {
        return Err(PolicyFault::malformed("Could not parse the policy: Statement is empty!"));
    }
    let language = Language { has_variables, level, accepts_any_key: bucket.is_none() };
    let context = Context { bucket, language, pinned, budget };
    let parse = |statement| parse_statement(Elements::from_json(statement)?, &context);
    let statements: Vec<Statement> = statements.into_iter().map(parse).collect::<Result<_>>()?;
    let patterns = statements.iter().flat_map(Statement::patterns);
    if patterns.map(Pattern::retried_bytes).sum::<usize>() > RETRIED_BYTES_MAX {
        let feature = format!("More than {RETRIED_BYTES_MAX} bytes behind the wildcards of a bucket policy");
        return Err(PolicyFault::not_enforced(feature));
    }
    Ok(Policy { statements, knows_identities: language.is_at_least_level_3(), minio: None })
}

pub(super) fn spend(budget: &Budget, steps: usize) -> Result<()> {
    budget.spend(steps).ok_or_else(|| PolicyFault::not_enforced("So many policies and wildcards for one identity"))
}

/// The context in which the elements of a statement are parsed.
struct Context<'a> {
    bucket: Option<&'a BucketName>,
    language: Language,
    pinned: &'a PinnedPolicy<'a>,
    budget: &'a Budget,
}

/// The features of the policy language that a document may use.
#[derive(Clone, Copy, Debug)]
pub(super) struct Language {
    /// Variables exist since the version 2012-10-17 of the policy language.
    pub has_variables: bool,
    /// The parser refuses whatever the release of this format level refused. This shows whether old nodes understand a
    /// policy.
    pub level: Level,
    /// Whether any condition key is accepted. IAM accepts the condition keys of all services.
    pub accepts_any_key: bool,
}

impl Language {
    /// The language for text that has no variables.
    pub const PLAIN: Self = Self { has_variables: false, level: Level::NEWEST, accepts_any_key: false };

    pub fn is_at_least_level_3(self) -> bool {
        self.level >= WIDER_LANGUAGE_LEVEL
    }
}

fn parse_statement(mut elements: Elements, context: &Context<'_>) -> Result<Statement> {
    elements.take("Sid");
    let effect = match elements.take_required("Effect")?.into_text().as_deref() {
        Some("Allow") => Effect::Allow,
        Some("Deny") => Effect::Deny,
        other => return Err(PolicyFault::malformed(format!("Invalid effect{}", hint(other.unwrap_or_default())))),
    };
    let principals = match context.bucket {
        Some(_) => {
            let (principals, is_negated) = elements.take_either("Principal", "NotPrincipal")?;
            if is_negated && effect == Effect::Allow {
                return Err(PolicyFault::malformed("Allow with NotPrincipal is not allowed"));
            }
            AnyOf { items: parse_principal(principals, effect, context.pinned)?, is_negated }
        }
        None => AnyOf { items: vec![PolicyPrincipal::Everybody], is_negated: false },
    };
    let (resources, is_negated) = elements.take_either_texts("Resource", "NotResource")?;
    let resources = resources.iter().map(|arn| parse_resource(arn, context)).collect::<Result<_>>()?;
    let resources = AnyOf { items: resources, is_negated };
    let (actions, is_negated) = elements.take_either_texts("Action", "NotAction")?;
    let wildcards = actions.iter().filter(|pattern| pattern.contains(['*', '?'])).count();
    spend(context.budget, WILDCARD_ACTION_STEPS * wildcards)?;
    let is_identity = |principals: &PolicyPrincipal| matches!(principals, PolicyPrincipal::Identity { .. });
    let accepts_reserved =
        effect == Effect::Deny || context.bucket.is_none() || principals.items.iter().all(is_identity);
    let is_reserved = |named: Vec<Action>| !named.is_empty() && named.iter().all(|action| action.is_reserved());
    let names_reserved = !is_negated && actions.iter().any(|pattern| is_reserved(Action::matching(pattern)));
    let actions = parse_actions(&actions, is_negated, (effect, accepts_reserved), &resources, context)?;
    let parse = |condition| parse_conditions(condition, context.language);
    let conditions = elements.take("Condition").map_or(Ok(Vec::new()), parse)?;
    elements.reject_unknown()?;
    for key in conditions.iter().map(Condition::key) {
        // Earlier releases stored `s3:List*` with such a key.
        let newer = [Action::ListTagsForResource, Action::ListenBucketNotification];
        let is_other = |action: &Action| action.scope() != Scope::Listing && !newer.contains(action);
        if context.bucket.is_some() && key.is_listing_key() && actions.iter().any(is_other) {
            return Err(PolicyFault::malformed(
                "Conditions do not apply to combination of actions and resources in statement",
            ));
        }
        let is_at_least_level_3 = context.language.is_at_least_level_3();
        if !is_at_least_level_3 && key.is_request_tag_key() && actions.iter().any(|action| *action != Action::PutObject)
        {
            let feature = format!("The condition key {} for other actions than s3:PutObject", key.name);
            return Err(PolicyFault::not_enforced(feature));
        }
        // Amazon S3 does not provide the key for these actions either, but IAM accepts it.
        let accepts_tags = is_at_least_level_3 && context.bucket.is_none();
        if key.is_existing_tag_key() && !accepts_tags && actions.iter().any(|action| action.changes_object()) {
            let feature = format!("The condition key {} for writing, renaming or deleting an object", key.name);
            return Err(PolicyFault::not_enforced(feature));
        }
    }
    Ok(Statement { effect, principals, actions, names_reserved, resources, conditions })
}

/// The service that writes access logs on Amazon S3.
const LOG_DELIVERY: &str = "logging.s3.amazonaws.com";

fn parse_principal(principal: Json, effect: Effect, pinned: &PinnedPolicy<'_>) -> Result<Vec<PolicyPrincipal>> {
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
    named.iter().map(|text| parse_aws_principal(text, pinned).ok_or_else(invalid)).collect()
}

/// Parses one principal: `*`, an account number, `arn:aws:iam::NUMBER:root`, `arn:aws:iam::NUMBER:user/NAME` with the
/// name of the account's owner, the ARN of a pinned IAM user or role, or the ARN of a team.
fn parse_aws_principal(text: &str, pinned: &PinnedPolicy<'_>) -> Option<PolicyPrincipal> {
    if text == "*" {
        return Some(PolicyPrincipal::Everybody);
    }
    if text.starts_with(TEAM_ARN) {
        // A team has no pin only while a document is validated before it is set. No team has the number 0.
        return Some(PolicyPrincipal::Team(UserId(pinned.id_of(text).unwrap_or("0").parse().ok()?)));
    }
    let Some(arn) = text.strip_prefix(ACCOUNT_ARN) else {
        return Some(PolicyPrincipal::User(NamedUser { user: parse_account_id(text)?, name: None }));
    };
    let (account, resource) = arn.split_once(':')?;
    if let Some(id) = pinned.id_of(text) {
        return Some(PolicyPrincipal::Identity { account: parse_account_id(account)?, id: id.to_owned() });
    }
    let name = match resource {
        "root" => None,
        resource => Some(resource.strip_prefix("user/")?.to_owned()),
    };
    Some(PolicyPrincipal::User(NamedUser { user: parse_account_id(account)?, name }))
}

/// Parses a resource ARN, which names the bucket itself or a pattern of its keys. Only the policy of an identity can
/// name other buckets.
fn parse_resource(arn: &str, context: &Context<'_>) -> Result<Resource> {
    let Some(bucket) = context.bucket else {
        if arn == "*" {
            return Ok(Resource::Everything);
        }
        if arn.starts_with("arn:aws:kms:") {
            return Ok(Resource::NamedKeys(Pattern::parse(named_key::name_from_key_id(arn), Language::PLAIN)?));
        }
        return match arn.strip_prefix(BUCKET_ARN) {
            Some(name) => Ok(Resource::Named(Pattern::parse(name, context.language)?)),
            None if arn.starts_with("arn:") && context.language.is_at_least_level_3() => {
                Ok(Resource::Arn(Pattern::parse(arn, context.language)?))
            }
            None => Err(PolicyFault::malformed(format!("Policy has invalid resource {arn}"))),
        };
    };
    let in_bucket = arn.strip_prefix(BUCKET_ARN).and_then(|name| name.strip_prefix(bucket.as_str()));
    match in_bucket {
        Some("") => Ok(Resource::Bucket),
        Some(rest) if rest.starts_with('/') => Ok(Resource::Objects(Pattern::parse(&rest[1..], context.language)?)),
        _ => Err(PolicyFault::malformed("Policy has invalid resource")),
    }
}

/// Returns the actions that the patterns name and that apply to one of the resources. With `is_negated` (`NotAction`),
/// returns all applicable actions that no pattern names.
fn parse_actions(
    patterns: &[String],
    is_negated: bool,
    (effect, accepts_reserved): (Effect, bool),
    resources: &AnyOf<Resource>,
    context: &Context<'_>,
) -> Result<Vec<Action>> {
    // A Deny also applies to newer actions, and to actions that are reserved for the owner.
    let is_identity_policy = context.bucket.is_none();
    let is_covered = |action: &Action| {
        let is_known = effect == Effect::Deny || is_identity_policy || action.level() <= context.language.level;
        is_known && (accepts_reserved || !action.is_reserved())
    };
    let applies = |action: &Action| {
        let fits_scope = |resource: &Resource| match resource {
            Resource::Bucket => matches!(action.scope(), Scope::Bucket | Scope::Listing),
            Resource::Objects(_) => action.scope() == Scope::Object,
            Resource::Named(_) | Resource::NamedKeys(_) | Resource::Arn(_) | Resource::Everything => true,
        };
        let fits_some_resource = resources.is_negated || resources.items.iter().any(fits_scope);
        fits_some_resource
            && (is_identity_policy || !matches!(action.scope(), Scope::Service | Scope::NamedKey | Scope::Role))
    };
    let mut actions: Vec<Action> = Vec::new();
    for pattern in patterns {
        let named = actions_named_by(pattern, context)?;
        // Stored policies may name these for anybody and for any resource, and have to stay valid.
        if named.iter().all(|action| action.was_unused()) {
            actions.extend(named.into_iter().filter(|action| is_negated || (applies(action) && is_covered(action))));
            continue;
        }
        let is_name = !pattern.contains(['*', '?']);
        if !accepts_reserved && !is_negated && named.iter().all(|action| action.is_reserved()) {
            return Err(PolicyFault::not_enforced(format!("The action {pattern} for others than the owner")));
        }
        let named: Vec<Action> = named.into_iter().filter(|action| is_negated || applies(action)).collect();
        if named.is_empty() {
            return Err(PolicyFault::malformed("Action does not apply to any resource(s) in statement"));
        }
        actions.extend(named.into_iter().filter(|action| is_negated || is_name || is_covered(action)));
    }
    // Patterns may name the same actions thousands of times, and each request searches the list.
    actions.sort_unstable_by_key(|action| *action as usize);
    actions.dedup();
    if is_negated {
        let is_left = |action: &Action| !actions.contains(action) && applies(action) && is_covered(action);
        actions = Action::ALL.iter().copied().filter(is_left).collect();
    }
    Ok(actions)
}

/// Returns the actions that a pattern names. The list is empty if the pattern names only actions that Onggi never
/// checks.
fn actions_named_by(pattern: &str, context: &Context<'_>) -> Result<Vec<Action>> {
    let is_identity_policy = context.bucket.is_none();
    let is_at_least_level_3 = context.language.is_at_least_level_3();
    let named = Action::matching(pattern);
    let is_known = named.iter().any(|action| is_at_least_level_3 || action.level() < WIDER_LANGUAGE_LEVEL);
    let service = pattern.split_once(':').map(|(service, _)| service.to_ascii_lowercase());
    match service.as_deref() {
        None if pattern == "*" => Ok(named),
        Some(_) if is_identity_policy && is_at_least_level_3 => Ok(named),
        Some("kms") if is_identity_policy => Ok(named),
        Some("s3") if is_known || (is_at_least_level_3 && policy_action::is_unused(pattern)) => Ok(named),
        Some("s3") => Err(PolicyFault::not_enforced(format!("The action {pattern} in a bucket policy"))),
        _ => Err(PolicyFault::malformed("Policy has invalid action")),
    }
}

/// Parses `{ operator: { key: values } }`.
fn parse_conditions(condition: Json, language: Language) -> Result<Vec<Condition>> {
    let mut conditions = Vec::new();
    for (operator, keys) in Elements::from_json(condition)?.0 {
        for (key, values) in Elements::from_json(keys)?.0 {
            let values = values.into_texts().filter(|values| !values.is_empty());
            let values = values.ok_or_else(|| PolicyFault::malformed(format!("Invalid values of {key}")))?;
            conditions.push(Condition::parse(&operator, &key, &values, language)?);
        }
    }
    Ok(conditions)
}

/// The members of a JSON object. Each is removed when it is used, so a member that remains is unknown and causes an
/// error.
struct Elements(Vec<(String, Json)>);

impl Elements {
    fn from_json(json: Json) -> Result<Self> {
        match json {
            Json::Object(elements) => Ok(Self(elements)),
            _ => Err(PolicyFault::malformed("A policy has a list or a string where an object is expected")),
        }
    }

    fn take(&mut self, name: &str) -> Option<Json> {
        let index = self.0.iter().position(|(known, _)| known == name)?;
        Some(self.0.swap_remove(index).1)
    }

    fn take_required(&mut self, name: &str) -> Result<Json> {
        self.take(name).ok_or_else(|| self.missing_error(name))
    }

    fn missing_error(&self, name: &str) -> PolicyFault {
        let typed = self.0.iter().find(|(typed, _)| typed.eq_ignore_ascii_case(name));
        let hint = typed.map(|(typed, _)| hint(typed)).unwrap_or_default();
        PolicyFault::malformed(format!("Missing required field {name}{hint}"))
    }

    /// Takes exactly one of the elements `name` and `except`, such as `Action` and `NotAction`. The flag is true if it
    /// was `except`.
    fn take_either(&mut self, name: &str, except: &str) -> Result<(Json, bool)> {
        match (self.take(name), self.take(except)) {
            (Some(json), None) => Ok((json, false)),
            (None, Some(json)) => Ok((json, true)),
            (Some(_), Some(_)) => Err(PolicyFault::malformed(format!("{name} and {except} exclude each other"))),
            (None, None) => Err(self.missing_error(name)),
        }
    }

    fn take_either_texts(&mut self, name: &str, except: &str) -> Result<(Vec<String>, bool)> {
        let (json, is_negated) = self.take_either(name, except)?;
        let texts = json.into_texts().filter(|texts| !texts.is_empty());
        Ok((texts.ok_or_else(|| PolicyFault::malformed(format!("Invalid value of {name}")))?, is_negated))
    }

    fn reject_unknown(self) -> Result<()> {
        match self.0.first() {
            None => Ok(()),
            Some((name, _)) => Err(PolicyFault::malformed(format!("Unknown field {name}{}", hint(name)))),
        }
    }
}

// Reasons why a document is refused as a policy.

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PolicyFault {
    /// The document is invalid, and Amazon S3 refuses it too.
    #[error("{0}")]
    Malformed(Cow<'static, str>),
    /// The document uses a feature that Amazon S3 would enforce, but Onggi does not.
    #[error("{0}")]
    NotEnforced(Cow<'static, str>),
    #[error("Invalid principal in policy: there is no such team")]
    NoSuchTeam,
    /// The owner blocked public policies.
    #[error("public policies are prevented by the BlockPublicPolicy setting of the bucket")]
    Public,
}

impl PolicyFault {
    pub(crate) fn malformed(message: impl Into<Cow<'static, str>>) -> Self {
        Self::Malformed(message.into())
    }

    pub(crate) fn not_enforced(feature: impl Into<Cow<'static, str>>) -> Self {
        Self::NotEnforced(feature.into())
    }
}
