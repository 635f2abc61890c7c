//! Parses MinIO's policy documents. A new document is checked as MinIO checks it, and stored as MinIO would return it.
//! A stored document may come from any release of MinIO, so it is refused only if it cannot be evaluated.

use onggi_formats::minio_policy::marked;
use onggi_formats::wildcard;
use serde_json::{Map, Value, json};

use super::actions::{ON_BUCKETS, ON_OBJECTS, service};
use super::condition::Condition;
use super::{MinioPolicy, Statement, keys};
use crate::access::policy::document::{BUCKET_ARN, DOCUMENT_BYTE_STEPS, spend};
use crate::access::policy::pattern::Match;
use crate::access::policy::{Budget, Effect, PolicyFault, Requester, check_size};

type Result<T> = std::result::Result<T, PolicyFault>;

const VERSION: &str = "2012-10-17";
const LISTS: [&str; 4] = ["Action", "NotAction", "Resource", "NotResource"];
const OTHER_ELEMENTS: [&str; 4] = ["Sid", "Effect", "Principal", "Condition"];

impl MinioPolicy {
    /// Parses a stored document without its mark.
    pub fn parse(document: &str, is_bucket_policy: bool, budget: &Budget) -> Result<Self> {
        spend(budget, DOCUMENT_BYTE_STEPS * document.len())?;
        let mut statements = Vec::new();
        for written in list(&parse_json(document)?["Statement"]) {
            let statement = parse_statement(written)?;
            // The name of an anonymous caller is empty.
            if !is_bucket_policy || principals(written)?.iter().any(|pattern| names_anonymous(pattern)) {
                statements.push(statement);
            }
        }
        Ok(Self { statements, is_bucket_policy })
    }
}

/// In a principal, `?` also matches the end of the name.
fn names_anonymous(pattern: &str) -> bool {
    pattern.trim_start_matches(['*', '?']).is_empty()
}

fn parse_json(document: &str) -> Result<Value> {
    match serde_json::from_str::<Value>(document) {
        Ok(policy) if policy.is_object() => Ok(policy),
        Ok(_) => Err(PolicyFault::malformed("A policy must be a JSON object")),
        Err(error) => Err(PolicyFault::malformed(format!("Policies must be valid JSON: {error}"))),
    }
}

fn list(value: &Value) -> &[Value] {
    match value {
        Value::Array(items) => items,
        Value::Null => &[],
        item => std::slice::from_ref(item),
    }
}

fn texts(value: &Value) -> Result<Vec<String>> {
    let text = |item: &Value| match item {
        Value::String(text) => Ok(text.clone()),
        Value::Bool(_) | Value::Number(_) => Ok(item.to_string()),
        _ => Err(PolicyFault::malformed(format!("invalid value {item}"))),
    };
    list(value).iter().map(text).collect()
}

fn principals(statement: &Value) -> Result<Vec<String>> {
    match &statement["Principal"] {
        everybody if everybody == "*" => texts(everybody),
        kinds => texts(&kinds["AWS"]),
    }
}

fn members(value: &Value) -> Result<Vec<(&String, &Value)>> {
    match value {
        Value::Object(members) => Ok(members.iter().collect()),
        Value::Null => Ok(Vec::new()),
        _ => Err(PolicyFault::malformed("A policy has a list or a string where an object is expected")),
    }
}

fn parse_statement(written: &Value) -> Result<Statement> {
    let is_element = |name: &str| LISTS.contains(&name) || OTHER_ELEMENTS.contains(&name);
    if let Some((name, _)) = members(written)?.into_iter().find(|(name, _)| !is_element(name.as_str())) {
        return Err(PolicyFault::malformed(format!("Unknown field {name}")));
    }
    let effect = match written["Effect"].as_str() {
        Some("Allow") => Effect::Allow,
        Some("Deny") => Effect::Deny,
        _ => return Err(PolicyFault::malformed(format!("invalid Effect {}", written["Effect"]))),
    };
    let resources = |name: &str| -> Result<Vec<String>> {
        Ok(texts(&written[name])?.iter().map(|arn| arn.strip_prefix(BUCKET_ARN).unwrap_or(arn).to_owned()).collect())
    };
    let mut conditions = Vec::new();
    for (operator, by_key) in members(&written["Condition"])? {
        for (key, values) in members(by_key)? {
            conditions.push(Condition::parse(operator, key, &texts(values)?)?);
        }
    }
    let statement = Statement {
        effect,
        actions: texts(&written["Action"])?,
        excepted_actions: texts(&written["NotAction"])?,
        resources: resources("Resource")?,
        excepted_resources: resources("NotResource")?,
        conditions,
    };
    require(!statement.actions.is_empty() || !statement.excepted_actions.is_empty(), "Action must not be empty")?;
    Ok(statement)
}

fn require(is_valid: bool, problem: impl Into<String>) -> Result<()> {
    if is_valid { Ok(()) } else { Err(PolicyFault::malformed(problem.into())) }
}

/// Checks a document that a client sent, and returns its stored form. `bucket` is `None` for the policy of an identity,
/// a key or a session.
pub fn mark_new(document: &str, bucket: Option<&str>) -> Result<String> {
    check_size(document)?;
    let written = parse_json(document)?;
    let version = element(&written, "Version").as_str().unwrap_or("");
    require(!version.is_empty() || bucket.is_none(), "The policy must contain a valid version string")?;
    require(version.is_empty() || version == VERSION, format!("invalid version '{version}'"))?;
    let written_statements = element(&written, "Statement");
    require(written_statements.is_array() || written_statements.is_null(), "Statement must be a list")?;
    let mut statements = Vec::new();
    for statement in list(written_statements) {
        let statement = normalized(statement, bucket.is_some())?;
        check_statement(&statement, bucket)?;
        if !statements.contains(&statement) {
            statements.push(statement);
        }
    }
    let mut policy = json!({"Version": version, "Statement": statements});
    if let Some(id) = element(&written, "ID").as_str().filter(|id| !id.is_empty()) {
        policy["ID"] = id.into();
    }
    Ok(marked(&policy.to_string()))
}

/// Returns a member of an object, regardless of the case of its name.
fn element<'a>(object: &'a Value, name: &str) -> &'a Value {
    static MISSING: Value = Value::Null;
    let mut all = object.as_object().into_iter().flatten();
    all.rfind(|(written, _)| written.eq_ignore_ascii_case(name)).map_or(&MISSING, |(_, value)| value)
}

/// Returns a statement with its known elements only, and with lists wherever a list may stand.
fn normalized(written: &Value, has_principal: bool) -> Result<Value> {
    let mut statement = Map::new();
    if let Some(id) = element(written, "Sid").as_str().filter(|id| !id.is_empty()) {
        statement.insert("Sid".to_owned(), id.into());
    }
    statement.insert("Effect".to_owned(), element(written, "Effect").clone());
    if has_principal {
        let principal = element(written, "Principal");
        let named = texts(if principal == "*" { principal } else { element(principal, "AWS") })?;
        require(!named.is_empty(), "invalid Principal")?;
        statement.insert("Principal".to_owned(), json!({"AWS": named}));
    }
    for name in LISTS {
        let mut items = texts(element(written, name))?;
        items.sort_unstable();
        items.dedup();
        if !items.is_empty() {
            statement.insert(name.to_owned(), items.into());
        }
    }
    let conditions = element(written, "Condition");
    if !conditions.is_null() {
        let mut operators = Map::new();
        for (operator, by_key) in members(conditions)? {
            let as_list = |(key, values): (&String, &Value)| (key.clone(), Value::from(list(values)));
            operators.insert(operator.clone(), Value::Object(members(by_key)?.into_iter().map(as_list).collect()));
        }
        require(!operators.is_empty(), "condition must not be empty")?;
        statement.insert("Condition".to_owned(), Value::Object(operators));
    }
    Ok(Value::Object(statement))
}

/// Returns whether the pattern matches one of the S3 actions in `names`.
fn names_any(pattern: &str, names: &str) -> bool {
    names.split(' ').any(|name| wildcard::matches(pattern, &format!("s3:{name}")))
}

fn check_statement(written: &Value, bucket: Option<&str>) -> Result<()> {
    let Statement { actions, excepted_actions, resources, excepted_resources, conditions, .. } =
        parse_statement(written)?;
    require(actions.is_empty() || excepted_actions.is_empty(), "Action and NotAction exclude each other")?;
    require(resources.is_empty() || excepted_resources.is_empty(), "Resource and NotResource exclude each other")?;
    for condition in &conditions {
        require(condition.is_known, format!("invalid condition key '{}'", condition.key))?;
    }
    let kind = actions.first().map_or("s3", |action| service(action));
    for arn in texts(&written["Resource"])?.into_iter().chain(texts(&written["NotResource"])?) {
        let pattern = arn.strip_prefix(BUCKET_ARN).or(arn.strip_prefix("arn:minio:kms:::")).unwrap_or("");
        require(!pattern.is_empty() && !pattern.starts_with('/'), format!("invalid resource '{arn}'"))?;
    }
    if bucket.is_none() && ["admin", "kms", "sts"].contains(&kind) {
        for action in &actions {
            let is_name = *action == format!("{kind}:*") || !action.contains(['*', '?']);
            require(service(action) == kind && is_name, format!("unsupported {kind} action '{action}'"))?;
        }
        return Ok(());
    }
    // MinIO counts `*` among the actions of STS, which need no resource.
    let is_sts = |action: &String| action == "*" || service(action) == "sts";
    if bucket.is_none() && !actions.is_empty() && actions.iter().all(is_sts) {
        return Ok(());
    }
    let patterns: Vec<&String> = resources.iter().chain(&excepted_resources).collect();
    require(!patterns.is_empty(), "Resource must not be empty")?;
    for action in &actions {
        let is_on_objects = names_any(action, ON_OBJECTS);
        require(is_on_objects || names_any(action, ON_BUCKETS), format!("unsupported action '{action}'"))?;
        for condition in &conditions {
            let is_accepted = keys::accepting_actions(&condition.key).is_none_or(|names| names_any(action, names));
            require(is_accepted, format!("unsupported condition key '{}' used for action '{action}'", condition.key))?;
        }
        let fits =
            |pattern: &&String| if is_on_objects { pattern.contains(['/', '*']) } else { !pattern.contains('/') };
        let has_resource = bucket.is_none() || patterns.iter().any(fits);
        require(has_resource, format!("unsupported Resource found for action {action}"))?;
    }
    let Some(bucket) = bucket else { return Ok(()) };
    let objects = format!("{bucket}/");
    let is_in_bucket = |pattern: &&String| {
        wildcard::matches(pattern, bucket)
            || Match::SomeWithPrefix.compare(pattern, &objects, false, Requester::for_user(None)) == Some(true)
    };
    require(patterns.iter().all(is_in_bucket), "bucket name does not match")
}
