//! The subsystems of `mc admin config`: their keys, what each means for Onggi, and the lines that clients exchange.
//!
//! Invariant: neither an error nor the output of `get` contains a secret.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::start::switch;
use crate::takeover::config::Config;

pub type Values = BTreeMap<String, String>;
/// The values by `SUBSYSTEM[:TARGET]`.
pub type Targets = BTreeMap<String, Values>;

/// The most bytes of one target as JSON. It must fit into a request to another host.
const TARGET_BYTES_MAX: usize = 8 << 10;

/// Each list has keys that are separated by spaces, with `=DEFAULT` unless the default is empty.
struct Subsystem {
    name: &'static str,
    translated: &'static str,
    /// Keys that are kept, and have no effect.
    tuning: &'static str,
    /// Keys that protect something and are not enforced, so that only the default is accepted.
    refused: &'static str,
}

const fn subsystem(name: &'static str, [translated, tuning, refused]: [&'static str; 3]) -> Subsystem {
    Subsystem { name, translated, tuning, refused }
}

static SUBSYSTEMS: [Subsystem; 22] = [
    subsystem("site", ["region", "name", ""]),
    subsystem("region", ["name", "", ""]),
    subsystem(
        "api",
        [
            "requests_max=0 cors_allow_origin=* root_access=on",
            "requests_deadline cluster_deadline=10s remote_transport_deadline=2h list_quorum=strict \
             replication_priority=auto replication_max_workers=500 replication_max_lrg_workers=10 \
             transition_workers=100 stale_uploads_cleanup_interval=6h stale_uploads_expiry=24h \
             delete_cleanup_interval=5m odirect=on gzip_objects=off sync_events=off",
            "object_max_versions=9223372036854775807",
        ],
    ),
    subsystem("compression", ["enable=off allow_encryption=off", "extensions mime_types", ""]),
    subsystem("storage_class", ["standard", "rrs optimize=availability inline_block", ""]),
    subsystem(
        "notify_webhook",
        ["enable=off endpoint auth_token", "queue_limit=0 queue_dir", "client_cert client_key"],
    ),
    subsystem(
        "notify_amqp",
        [
            "enable=off url exchange exchange_type routing_key mandatory=off durable=off auto_deleted=off \
             delivery_mode=0 publisher_confirms=off require_subscriber=on",
            "no_wait=off queue_limit=0 queue_dir",
            "internal=off immediate=off arguments",
        ],
    ),
    subsystem(
        "notify_kafka",
        [
            "enable=off topic brokers sasl=off sasl_username sasl_password sasl_mechanism=plain tls=off \
             client_tls_cert client_tls_key",
            "tls_client_auth=0 version batch_size=0 batch_commit_timeout=0s compression_codec compression_level \
             queue_limit=0 queue_dir",
            "tls_skip_verify=off",
        ],
    ),
    subsystem(
        "notify_mqtt",
        [
            "enable=off broker topic username password qos=0 require_subscriber=on",
            "keep_alive_interval=0s reconnect_interval=0s queue_limit=0 queue_dir",
            "",
        ],
    ),
    subsystem(
        "notify_nats",
        [
            "enable=off address subject username password token tls=off cert_authority client_cert client_key \
             jetstream=off require_subscriber=on",
            "ping_interval=0 streaming_async=off streaming_max_pub_acks_in_flight=0 streaming_cluster_id \
             queue_limit=0 queue_dir",
            "tls_skip_verify=off tls_handshake_first=off streaming=off user_credentials nkey_seed",
        ],
    ),
    subsystem("notify_redis", ["enable=off format=namespace address key user password", "queue_limit=0 queue_dir", ""]),
    subsystem(
        "audit_webhook",
        [
            "enable=off endpoint auth_token",
            "batch_size=1 queue_size=100000 queue_dir max_retry=0 retry_interval=3s http_timeout=5s",
            "client_cert client_key",
        ],
    ),
    subsystem(
        "identity_openid",
        [
            "enable display_name config_url client_id client_secret claim_name=policy claim_prefix role_policy scopes",
            "claim_userinfo redirect_uri redirect_uri_dynamic=off",
            "vendor keycloak_realm keycloak_admin_url",
        ],
    ),
    subsystem(
        "identity_ldap",
        [
            "enable server_addr srv_record_name user_dn_search_base_dn user_dn_search_filter group_search_filter \
             group_search_base_dn server_insecure=off server_starttls=off lookup_bind_dn lookup_bind_password",
            "user_dn_attributes tls_skip_verify=off",
            "",
        ],
    ),
    subsystem(
        "browser",
        [
            "",
            "",
            "csp_policy hsts_seconds=0 hsts_include_subdomains=off hsts_preload=off \
             referrer_policy=strict-origin-when-cross-origin",
        ],
    ),
    subsystem(
        "scanner",
        ["", "speed=default idle_speed delay max_wait cycle alert_excess_versions=100 alert_excess_folders=50000", ""],
    ),
    subsystem("heal", ["", "bitrotscan=off max_sleep=250ms max_io=100 drive_workers", ""]),
    subsystem("drive", ["", "max_timeout=30s", ""]),
    subsystem("ilm", ["", "transition_workers=100 expiration_workers=100", ""]),
    subsystem(
        "batch",
        ["", "replication_workers_wait=0ms keyrotation_workers_wait=0ms expiration_workers_wait=0ms", ""],
    ),
    subsystem("subnet", ["", "license api_key proxy", ""]),
    subsystem("callhome", ["", "frequency=24h", "enable=off"]),
];

/// Subsystems whose service Onggi does not have. They can only be turned off.
const MISSING: &str = "identity_tls identity_plugin policy_plugin policy_opa logger_webhook audit_kafka notify_nsq \
                       notify_mysql notify_postgres notify_elasticsearch lambda_webhook etcd";
const SECRETS: [&str; 9] = [
    "password",
    "sasl_password",
    "token",
    "nkey_seed",
    "auth_token",
    "client_secret",
    "lookup_bind_password",
    "api_key",
    "license",
];

/// The list of a subsystem that has a key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Treatment {
    Translated,
    Tuning,
    Refused,
}

/// Returns each key of a subsystem, with its default and its treatment.
pub fn keys_of(name: &str) -> Vec<(&'static str, &'static str, Treatment)> {
    let Some(subsystem) = SUBSYSTEMS.iter().find(|known| known.name == name) else { return Vec::new() };
    let lists = [
        (subsystem.translated, Treatment::Translated),
        (subsystem.tuning, Treatment::Tuning),
        (subsystem.refused, Treatment::Refused),
    ];
    lists
        .into_iter()
        .flat_map(|(list, treatment)| keys(list).map(move |(key, default)| (key, default, treatment)))
        .collect()
}

/// The address of a broker can contain its password.
fn is_secret(key: &str, value: &str) -> bool {
    SECRETS.contains(&key) || (["url", "broker", "brokers", "address"].contains(&key) && value.contains('@'))
}

fn keys(list: &'static str) -> impl Iterator<Item = (&'static str, &'static str)> {
    list.split_whitespace().map(|word| word.split_once('=').unwrap_or((word, "")))
}

fn default_in(list: &'static str, key: &str) -> Option<&'static str> {
    keys(list).find(|(known, _)| *known == key).map(|(_, default)| default)
}

/// MinIO has several words for `off`.
pub fn is_default(default: &str, value: &str) -> bool {
    value == default || (default == "off" && switch(value) == Some(false))
}

impl Subsystem {
    fn keys(&self) -> impl Iterator<Item = (&'static str, &'static str)> + use<> {
        keys(self.translated).chain(keys(self.tuning)).chain(keys(self.refused))
    }
}

fn split(name: &str) -> (&str, &str) {
    name.split_once(':').unwrap_or((name, "_"))
}

fn has_targets(subsystem: &str) -> bool {
    subsystem == "identity_openid"
        || ["notify_", "audit_", "logger_", "lambda_"].iter().any(|p| subsystem.starts_with(p))
}

/// Returns the subsystem of `SUBSYSTEM[:TARGET]`, or `None` if its service is missing.
fn find(name: &str) -> Result<Option<&'static Subsystem>, String> {
    let (subsystem, target) = split(name);
    let found = SUBSYSTEMS.iter().find(|known| known.name == subsystem);
    if found.is_none() && default_in(MISSING, subsystem).is_none() {
        return Err(format!("unknown subsystem: {}", subsystem.split('=').next().unwrap_or_default()));
    }
    let is_plain = target.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    if target != "_" && !(has_targets(subsystem) && is_plain && (1..=64).contains(&target.len())) {
        return Err(format!("`{subsystem}` cannot have a target of this name"));
    }
    Ok(found)
}

/// Splits `KEY=VALUE …`. Clients do not quote values with spaces, such as distinguished names.
fn parse_pairs(text: &str) -> Result<Values, String> {
    let mut pairs: Vec<(&str, String)> = Vec::new();
    for word in text.trim().split(' ') {
        let is_open = pairs.last().is_some_and(|(_, value)| {
            let is_in = |quote: char| value.strip_prefix(quote).is_some_and(|rest| !rest.contains(quote));
            is_in('"') || is_in('\'') || value.ends_with(',')
        });
        let is_key =
            |key: &str| !key.is_empty() && key.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_'));
        if let Some((key, value)) = word.split_once('=').filter(|(key, _)| is_key(key) && !is_open) {
            pairs.push((key, value.to_owned()));
        } else {
            pairs.last_mut().ok_or("expected KEY=VALUE after the subsystem")?.1.extend([" ", word]);
        }
    }
    Ok(pairs.into_iter().map(|(key, value)| (key.to_owned(), unquoted(value.trim()).to_owned())).collect())
}

pub fn unquoted(text: &str) -> &str {
    ['"', '\''].into_iter().find_map(|quote| text.strip_prefix(quote)?.strip_suffix(quote)).unwrap_or(text)
}

/// Returns each line as the name of a target and the rest.
fn lines(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.map(|line| line.split_once(' ').unwrap_or((line, ""))).map(|(name, rest)| (without_default(name), rest))
}

fn without_default(name: &str) -> &str {
    name.strip_suffix(":_").unwrap_or(name)
}

/// Returns the targets that `mc admin config set` changes, with all their values.
pub fn set(current: &Targets, text: &str) -> Result<Targets, String> {
    let mut changed = Targets::new();
    for (name, rest) in lines(text) {
        let subsystem = find(name)?;
        let mut given = parse_pairs(rest)?;
        let Some(subsystem) = subsystem else {
            if given.get("enable").is_none_or(|enable| enable != "off") {
                return Err(format!("Onggi does not have the service `{}`, so it can only be off", split(name).0));
            }
            changed.insert(name.to_owned(), Values::new());
            continue;
        };
        for (key, value) in &given {
            if key != "comment" && !subsystem.keys().any(|(known, _)| known == key.as_str()) {
                return Err(format!("`{}` has no key `{key}`", subsystem.name));
            }
            if default_in(subsystem.refused, key).is_some_and(|default| !is_default(default, value)) {
                return Err(format!("`{} {key}` is refused, because Onggi would not enforce it", subsystem.name));
            }
        }
        if default_in(subsystem.translated, "enable").is_some() {
            let is_on = match given.get("enable").map(String::as_str) {
                None | Some("" | "on" | "true") => true,
                Some("off" | "false") => false,
                Some(_) => return Err("`enable` must be `on` or `off`".to_owned()),
            };
            given.insert("enable".to_owned(), if is_on { "on" } else { "off" }.to_owned());
        }
        let values = changed.entry(name.to_owned()).or_insert_with(|| current.get(name).cloned().unwrap_or_default());
        values.extend(given);
        if json!(values).to_string().len() > TARGET_BYTES_MAX {
            return Err(format!("the values of `{name}` exceed {TARGET_BYTES_MAX} bytes"));
        }
    }
    Ok(changed)
}

/// Returns the targets that `mc admin config reset` changes, with the values that remain.
pub fn reset(current: &Targets, text: &str) -> Result<Targets, String> {
    let mut changed = Targets::new();
    for (name, rest) in lines(text) {
        let subsystem = find(name)?;
        let mut values = existing(current, name)?;
        if rest.is_empty() {
            values.clear();
        }
        for key in rest.split_whitespace() {
            let is_known = subsystem.is_some_and(|subsystem| subsystem.keys().any(|(known, _)| known == key));
            if values.remove(key).is_none() && !is_known {
                return Err(format!("`{name}` has no such key"));
            }
        }
        changed.insert(name.to_owned(), values);
    }
    Ok(changed)
}

fn existing(current: &Targets, name: &str) -> Result<Values, String> {
    let values = current.get(name).cloned().unwrap_or_default();
    let (subsystem, target) = split(name);
    if values.is_empty() && target != "_" {
        return Err(format!("there is no target `{target}` for subsystem `{subsystem}`"));
    }
    Ok(values)
}

/// Returns the output of `mc admin config get`. An empty `wanted` stands for all subsystems.
pub fn get(current: &Targets, wanted: &str, variables: &BTreeMap<String, String>) -> Result<String, String> {
    if wanted.is_empty() {
        return SUBSYSTEMS.iter().map(|subsystem| get(current, subsystem.name, variables)).collect();
    }
    let first = without_default(wanted.trim_end_matches(':'));
    let subsystem = find(first)?;
    let mut targets = Targets::from([(first.to_owned(), existing(current, first)?)]);
    targets.extend(current.clone().into_iter().filter(|(name, values)| split(name).0 == wanted && !values.is_empty()));
    let mut lines = Vec::new();
    for (name, values) in &targets {
        let Some(subsystem) = subsystem else {
            lines.push(format!("{name} enable=off \n"));
            continue;
        };
        let mut words = vec![name.clone()];
        for (key, default) in subsystem.keys().chain(values.contains_key("comment").then_some(("comment", ""))) {
            let variable = variable(name, key);
            let value = values.get(key).map_or(default, String::as_str);
            if let Some(value) = variables.get(&variable).filter(|value| !is_secret(key, value)) {
                lines.push(format!("# {variable}={value}\n"));
            }
            if value != default && default_in(subsystem.tuning, key).is_some() {
                lines.push(format!("# `{key}` of `{name}` has no effect in Onggi\n"));
            }
            // As in MinIO, a target is on unless its line says otherwise.
            let is_hidden = (is_secret(key, value) && !value.is_empty()) || (key == "enable" && value == "on");
            if !is_hidden {
                words.push(if value.contains(' ') { format!("{key}=\"{value}\"") } else { format!("{key}={value}") });
            }
        }
        lines.push(words.join(" ") + " \n");
    }
    Ok(lines.concat())
}

/// Describes the keys of a subsystem, or all subsystems if `name` is empty.
pub fn help(name: &str) -> Result<Value, String> {
    let entry = |key: &str, text: &str| json!({"key": key, "description": text, "optional": true, "type": "string"});
    let entries: Vec<Value> = if name.is_empty() {
        SUBSYSTEMS.iter().map(|subsystem| entry(subsystem.name, "")).collect()
    } else if let Some(subsystem) = find(name)? {
        let translated = keys(subsystem.translated).map(|(key, _)| entry(key, "as in MinIO"));
        let tuning = keys(subsystem.tuning).map(|(key, _)| entry(key, "has no effect in Onggi"));
        translated.chain(tuning).chain(keys(subsystem.refused).map(|(key, _)| entry(key, "not implemented"))).collect()
    } else {
        vec![entry("enable", "can only be off in Onggi")]
    };
    let subsystem = split(name).0;
    Ok(json!({"subSys": subsystem, "description": "", "multipleTargets": has_targets(subsystem), "keysHelp": entries}))
}

/// Returns MinIO's variable for a key of `SUBSYSTEM[:TARGET]`.
pub fn variable(name: &str, key: &str) -> String {
    let (subsystem, target) = split(name);
    let key = match key {
        "publisher_confirms" => "publishing_confirms",
        "compression_codec" => "producer_compression_codec",
        "compression_level" => "producer_compression_level",
        key => key,
    };
    let variable = format!("MINIO_{subsystem}_{key}").to_ascii_uppercase();
    if target == "_" { variable } else { format!("{variable}_{target}") }
}

/// Reads MinIO's stored document.
pub fn from_json(document: &Value) -> Targets {
    let mut all = Targets::new();
    for (subsystem, targets) in document.as_object().into_iter().flatten() {
        for (target, pairs) in targets.as_object().into_iter().flatten() {
            let pair = |pair: &Value| Some((pair["key"].as_str()?.to_owned(), pair["value"].as_str()?.to_owned()));
            let values = pairs.as_array().into_iter().flatten().filter_map(pair).collect();
            all.insert(without_default(&format!("{subsystem}:{target}")).to_owned(), values);
        }
    }
    all
}

fn to_config<'a>(targets: impl Iterator<Item = (&'a String, &'a Values)>) -> Config {
    let mut document = json!({});
    for (name, values) in targets {
        let (subsystem, target) = split(name);
        document[subsystem][target] = values.iter().map(|(key, value)| json!({"key": key, "value": value})).collect();
    }
    Config::from_json(&document)
}

/// Converts the targets in MinIO's files that have not been changed since.
pub fn inherited_config(inherited: &Targets, own: &Targets) -> Config {
    to_config(inherited.iter().filter(|(name, _)| !own.contains_key(*name)))
}

/// Returns the values in MinIO's files that `inherited_config` converts. Stored in Onggi, they have the same effect.
pub fn inheritable(inherited: &Targets) -> Targets {
    let mut targets = Targets::new();
    for (name, values) in inherited {
        let variables = to_config(std::iter::once((name, values))).variables;
        if variables.is_empty() {
            continue;
        }
        let mut values = values.clone();
        values.retain(|key, _| key == "enable" || variables.iter().any(|(known, _)| *known == variable(name, key)));
        targets.insert(name.clone(), values);
    }
    targets
}

/// Converts the targets that were set in Onggi. Some keys count here although they are not inherited, because MinIO's
/// files do not tell a choice from a default.
pub fn own_variables(own: &Targets) -> Vec<(String, String)> {
    let mut variables = to_config(own.iter()).variables;
    for (name, key, inert) in
        [("api", "requests_max", "0"), ("storage_class", "standard", ""), ("compression", "enable", "on")]
    {
        let value = own.get(name).and_then(|values| values.get(key));
        if let Some(value) = value.filter(|value| !value.is_empty() && value.as_str() != inert) {
            variables.push((variable(name, key), value.clone()));
        }
    }
    variables
}

/// Returns `TARGET KEY` for each value that differs from its default, and has no effect.
pub fn without_effect(targets: &Targets) -> Vec<String> {
    let mut found = Vec::new();
    for (name, values) in targets {
        let Ok(Some(subsystem)) = find(name) else { continue };
        for (key, default) in keys(subsystem.tuning) {
            if values.get(key).is_some_and(|value| value != default) {
                found.push(format!("`{name} {key}` of `mc admin config` has no effect"));
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_keep_their_spaces_and_secrets_are_not_shown() {
        let line = r#"identity_ldap server_addr=d:636 lookup_bind_dn=cn=The Boss, dc=x lookup_bind_password="a b=c""#;
        let targets = set(&Targets::new(), line).unwrap();
        assert_eq!(targets["identity_ldap"]["lookup_bind_dn"], "cn=The Boss, dc=x");
        assert_eq!(targets["identity_ldap"]["lookup_bind_password"], "a b=c");
        let shown = get(&targets, "identity_ldap", &BTreeMap::new()).unwrap();
        assert!(shown.contains("server_addr=d:636") && !shown.contains("b=c"), "{shown}");
    }

    #[test]
    fn inherited_targets_have_the_same_effect_once_they_are_stored() {
        let target = |(name, pairs): (&str, &str)| (name.to_owned(), parse_pairs(pairs).unwrap());
        let minios = [
            ("api", "requests_max=9 cors_allow_origin=https://a.example odirect=off"),
            ("compression", "enable=off"),
            ("storage_class", "standard=EC:3"),
            ("site", "region=west"),
            ("identity_ldap", "enable= server_addr=d:636"),
            ("notify_webhook:x", "enable=on endpoint=http://a.example queue_limit=5"),
            ("notify_webhook:y", "enable=off endpoint=http://b.example"),
            ("policy_plugin", "url=http://c.example"),
        ];
        let minios = Targets::from(minios.map(target));
        let stored = inheritable(&minios);
        assert_eq!(stored.len(), 5);
        assert_eq!(own_variables(&stored), inherited_config(&minios, &Targets::new()).variables);
        assert!(without_effect(&stored).is_empty());
    }

    #[test]
    fn unknown_and_unenforced_settings_are_refused() {
        for line in
            ["api", "api a=1", "api:x odirect=on", "nothing a=1", "browser hsts_seconds=9", "audit_kafka topic=t"]
        {
            assert!(set(&Targets::new(), line).is_err(), "{line}");
        }
    }
}
