//! The declarations of a setup document, and every check that needs no cluster.
//!
//! Invariant: a field is `None` if the document leaves it out, and the cluster's value then stays unchanged.

use anyhow::{Context, Result, anyhow, ensure};
use onggi_brokers::{Broker, Options};
use onggi_cluster::metadata::account::iam::KeyRights;
use onggi_cluster::metadata::limits::DESCRIPTION_BYTES;
use onggi_cluster::metadata::names::check_user_name;
use onggi_cluster::metadata::notification::is_target_name;
use onggi_config::setting::{ByteSize, Setting};
use onggi_formats::http::timestamp::parse_iso_8601;
use onggi_formats::text::straightened;
use onggi_services::access::key_limits::AccessKeyScope;
use onggi_services::access::policy::Policy;
use onggi_services::accounts::identity::KeyTerms;
use onggi_services::accounts::{check_password, user_name};
use onggi_services::{KeyPair, Secret};

use crate::setup::bucket::Bucket;
use crate::setup::fields::{self, Entry, Lookup, Value};
use crate::setup::mirror::Mirror;
use crate::setup::remote::Remote;
use crate::setup::team::Team;
use crate::setup::tier::Tier;

/// The owner of every entry that names no owner.
pub const ROOT: &str = "root";

const DAY_S: u64 = 86_400;

#[derive(Debug, Default)]
pub struct Document {
    pub(super) users: Vec<User>,
    pub(super) teams: Vec<Team>,
    pub(super) iam_users: Vec<IamUser>,
    pub(super) keys: Vec<Key>,
    pub(super) webhooks: Vec<Webhook>,
    pub(super) brokers: Vec<DeclaredBroker>,
    pub(super) remotes: Vec<Remote>,
    pub(super) tiers: Vec<Tier>,
    pub(super) buckets: Vec<Bucket>,
    pub(super) mirrors: Vec<Mirror>,
}

#[derive(Debug)]
pub struct User {
    pub location: String,
    pub name: String,
    pub admin: Option<bool>,
    pub quota_bytes: Option<Option<u64>>,
    pub password: Option<Secret>,
}

#[derive(Debug)]
pub struct IamUser {
    pub location: String,
    pub name: String,
    pub owner: String,
    pub policy: Option<String>,
    /// Names of built-in or managed policies.
    pub attach: Vec<String>,
}

#[derive(Debug)]
pub struct Key {
    pub location: String,
    pub pair: KeyPair,
    pub owner: String,
    pub description: Option<String>,
    /// The key's rights. `Some(None)` means all rights of the owner.
    pub rights: Option<Option<KeyRights>>,
    pub expires_ms: Option<Option<u64>>,
}

#[derive(Debug)]
pub struct Webhook {
    pub location: String,
    pub name: String,
    pub url: Secret,
    pub token: Option<Secret>,
}

#[derive(Debug)]
pub struct DeclaredBroker {
    pub location: String,
    pub name: String,
    pub broker: Broker,
}

impl Document {
    pub(super) fn parse(text: &str, lookup: &mut Lookup<'_>) -> Result<Self> {
        let root = fields::parse(text, lookup)?;
        root.check_keys("users teams iam_users keys webhooks brokers remotes tiers buckets mirrors")?;
        let mut document = Self::default();
        for entry in named(&root, "users")? {
            let is_repeated = document.users.iter().any(|user| user_name::is_same(&user.name, &entry.name));
            ensure!(!is_repeated, "{}: the user is declared twice", entry.location());
            document.users.push(user(entry)?);
        }
        for entry in named(&root, "teams")? {
            document.teams.push(Team::parse(entry)?);
        }
        for entry in named(&root, "iam_users")? {
            document.iam_users.push(iam_user(entry)?);
        }
        for entry in named(&root, "keys")? {
            document.keys.push(key(entry, &document.iam_users)?);
        }
        for entry in named(&root, "webhooks")? {
            document.webhooks.push(webhook(entry)?);
        }
        for entry in named(&root, "brokers")? {
            document.brokers.push(broker(entry)?);
        }
        for entry in named(&root, "remotes")? {
            document.remotes.push(Remote::parse(entry)?);
        }
        for entry in named(&root, "tiers")? {
            document.tiers.push(Tier::parse(entry)?);
        }
        for entry in named(&root, "buckets")? {
            document.buckets.push(Bucket::parse(entry)?);
        }
        for entry in named(&root, "mirrors")? {
            document.mirrors.push(Mirror::parse(entry)?);
        }
        Ok(document)
    }
}

fn named<'a>(root: &'a Entry, kind: &str) -> Result<&'a [Entry]> {
    let Some(entry) = root.get(kind) else { return Ok(&[]) };
    entry.value.table().with_context(|| entry.location())
}

fn user(entry: &Entry) -> Result<User> {
    entry.check_keys("admin quota password")?;
    let location = entry.location();
    let name = entry.name.clone();
    check_user_name(&name).map_err(|problem| anyhow!("{location}: {problem}"))?;
    let password = entry.read("password", Value::text)?.map(Secret::new);
    if let Some(password) = &password {
        check_password(&name, password).with_context(|| location.clone())?;
    }
    Ok(User {
        location,
        name,
        admin: entry.read("admin", Value::boolean)?,
        quota_bytes: entry.read("quota", quota)?,
        password,
    })
}

fn iam_user(entry: &Entry) -> Result<IamUser> {
    entry.check_keys("owner buckets prefix read_only policy attach")?;
    let location = entry.location();
    let name = entry.name.clone();
    let owner = entry.read("owner", Value::trimmed_text)?.unwrap_or_else(|| ROOT.to_owned());
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"+=,.@_-".contains(&byte);
    let is_name = (1..=64).contains(&name.len()) && name.bytes().all(is_allowed);
    ensure!(is_name, "{location}: the name must have 1 to 64 letters, digits and characters of +=,.@_-");
    ensure!(name != owner, "{location}: an IAM user cannot have the name of its owner");
    let policy = limits(entry)?.map(|policy| policy.unwrap_or_else(|| AccessKeyScope::default().to_policy()));
    Ok(IamUser { location, name, owner, policy, attach: entry.read("attach", Value::list)?.unwrap_or_default() })
}

fn key(entry: &Entry, iam_users: &[IamUser]) -> Result<Key> {
    entry.check_keys("secret owner iam_user description buckets prefix read_only policy expires")?;
    let location = entry.location();
    let secret = entry.read("secret", Value::text)?.with_context(|| format!("{location}: `secret` is missing"))?;
    let pair = KeyPair::validated(entry.name.clone(), secret)
        .map_err(|part| anyhow!("{location}: {}", part.problem("the access key", "`secret`")))?;
    let description = entry.read("description", Value::text)?;
    let is_plain = |text: &String| text.len() <= DESCRIPTION_BYTES && !text.chars().any(char::is_control);
    ensure!(
        description.iter().all(is_plain),
        "{location}: `description` must be at most {DESCRIPTION_BYTES} bytes of plain text"
    );
    let iam_user = entry.read("iam_user", Value::trimmed_text)?;
    let declared = iam_users.iter().find(|user| Some(&user.name) == iam_user.as_ref());
    let default_owner = declared.map_or(ROOT, |user| user.owner.as_str());
    let owner = entry.read("owner", Value::trimmed_text)?.unwrap_or_else(|| default_owner.to_owned());
    let rights = match (iam_user, limits(entry)?) {
        (Some(name), Some(Some(policy))) => Some(Some(KeyRights::IamUserWithin { name, policy })),
        (Some(name), _) => Some(Some(KeyRights::IamUser(name))),
        (None, limits) => limits.map(|policy| policy.map(KeyRights::Policy)),
    };
    Ok(Key { location, pair, owner, description, rights, expires_ms: entry.read("expires", parse_expiry)? })
}

fn webhook(entry: &Entry) -> Result<Webhook> {
    entry.check_keys("url token")?;
    let location = entry.location();
    let name = entry.name.clone();
    ensure!(is_target_name(&name), "{location}: the name must be 1 to 64 letters, digits, `-` or `_`");
    let url = entry.read("url", Value::trimmed_text)?.with_context(|| format!("{location}: `url` is missing"))?;
    let token = entry.read("token", Value::text)?;
    let is_visible = |token: &String| !token.is_empty() && token.bytes().all(|byte| byte.is_ascii_graphic());
    ensure!(token.iter().all(is_visible), "{location}: `token` must consist of visible ASCII characters");
    Ok(Webhook { location, name, url: Secret::new(url), token: token.map(Secret::new) })
}

/// Parses a broker. Each key except `url` is one of its options.
fn broker(entry: &Entry) -> Result<DeclaredBroker> {
    let location = entry.location();
    let name = entry.name.clone();
    ensure!(is_target_name(&name), "{location}: the name must be 1 to 64 letters, digits, `-` or `_`");
    let mut options = Options::new();
    for option in entry.value.table().with_context(|| location.clone())? {
        let value = match &option.value {
            Value::Bool(true) => "on".to_owned(),
            Value::Bool(false) => "off".to_owned(),
            Value::Text(text) | Value::Unquoted(text) => text.clone(),
            other => other.text().map_err(|error| option.locate_error(error))?,
        };
        options.insert(option.name.clone(), value);
    }
    let url = options.remove("url").with_context(|| format!("{location}: `url` is missing"))?;
    let broker = Broker::new(url.trim(), options).with_context(|| location.clone())?;
    Ok(DeclaredBroker { location, name, broker })
}

/// Returns the policy for an entry's limits, which are the same as in `onggi admin key create`. `Some(None)` means that
/// limits are declared but restrict nothing.
fn limits(entry: &Entry) -> Result<Option<Option<String>>> {
    let buckets = entry.read("buckets", Value::list)?;
    let prefix = entry.read("prefix", Value::text)?;
    let read_only = entry.read("read_only", Value::boolean)?;
    let policy = entry.read("policy", parse_identity_policy)?;
    if buckets.is_none() && prefix.is_none() && read_only.is_none() && policy.is_none() {
        return Ok(None);
    }
    let scope = AccessKeyScope::new(&buckets.unwrap_or_default(), prefix.unwrap_or_default(), read_only == Some(true))
        .with_context(|| entry.location())?;
    let terms = KeyTerms::choose(&scope, policy, None).map_err(|problem| anyhow!("{}: {problem}", entry.location()))?;
    Ok(Some(terms.map(|terms| terms.policy)))
}

fn parse_identity_policy(value: &Value) -> Result<String> {
    let policy = straightened(&value.trimmed_text()?);
    Policy::parse_identity_policy(&policy)?;
    Ok(policy)
}

pub fn quota(value: &Value) -> Result<Option<u64>> {
    match value.trimmed_text()?.as_str() {
        "none" => Ok(None),
        size => ByteSize::parse(size).map(|size| Some(size.0)).map_err(|problem| anyhow!("{problem}, or \"none\"")),
    }
}

/// Parses the expiry of a key. A date means the end of that day in UTC. A past date is accepted, because otherwise no
/// node would start after that day. A relative time is refused, because each start would extend it.
fn parse_expiry(value: &Value) -> Result<Option<u64>> {
    let text = value.trimmed_text()?;
    if text == "never" {
        return Ok(None);
    }
    let seconds = parse_iso_8601(&text).or_else(|| Some(parse_iso_8601(&format!("{text}T00:00:00Z"))? + DAY_S));
    Ok(Some(seconds.context("expected a date like 2030-01-31, or \"never\"")? * 1000))
}
