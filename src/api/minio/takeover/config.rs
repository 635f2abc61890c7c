//! Converts what `mc admin config` has set to the equivalent environment variables. A single machine reads MinIO's
//! files at each start, and a list of hosts stores their settings during the takeover.

use onggi_cluster::metadata::notification::BROKER_KINDS;
use serde_json::Value;

use crate::operator::subsystems::{self, Treatment};

/// Why MinIO's lists of extensions and media types have no effect.
pub const COMPRESSION_BY_CONTENTS: &str = "Onggi compresses objects whose contents shrink, whatever their name or type";

/// A target with one of these keys is in use, unless it is turned off.
const ADDRESSES: [&str; 5] = ["endpoint", "endpoints", "url", "config_url", "server_addr"];
const BROKER_ADDRESSES: [&str; 4] = ["url", "broker", "brokers", "address"];
const WEBHOOK: [&str; 4] = ["enable", "endpoint", "auth_token", "client_cert"];
const OPENID: [&str; 8] =
    ["config_url", "client_id", "client_secret", "claim_name", "claim_prefix", "role_policy", "scopes", "display_name"];
const LDAP: [&str; 11] = [
    "server_addr",
    "srv_record_name",
    "server_insecure",
    "server_starttls",
    "tls_skip_verify",
    "lookup_bind_dn",
    "lookup_bind_password",
    "user_dn_search_base_dn",
    "user_dn_search_filter",
    "group_search_base_dn",
    "group_search_filter",
];

#[derive(Default)]
pub struct Config {
    pub variables: Vec<(String, String)>,
    /// One warning for each setting that is ignored.
    pub ignored: Vec<String>,
}

impl Config {
    pub fn from_json(json: &Value) -> Self {
        let mut config = Self::default();
        for (subsystem, targets) in json.as_object().into_iter().flatten() {
            for (target, pairs) in targets.as_object().into_iter().flatten() {
                config.add(subsystem, target, pairs);
            }
        }
        config
    }

    /// Keys that are refused also become variables, so that their target is not used without them.
    fn add_broker(&mut self, subsystem: &str, target: &str, value: &dyn Fn(&str) -> String) {
        for (key, default, treatment) in subsystems::keys_of(subsystem) {
            let text = if key == "enable" { "on".to_owned() } else { value(key) };
            if treatment != Treatment::Tuning && !text.is_empty() && text != default {
                self.variables.push((subsystems::variable(&format!("{subsystem}:{target}"), key), text));
            }
        }
    }

    fn add(&mut self, subsystem: &str, target: &str, pairs: &Value) {
        let value = |key: &str| {
            let pair = pairs.as_array().into_iter().flatten().find(|pair| pair["key"] == key);
            pair.and_then(|pair| pair["value"].as_str()).unwrap_or("").to_owned()
        };
        let has = |keys: &[&str]| keys.iter().any(|key| !value(key).is_empty());
        let is_in_use = value("enable") == "on" || (value("enable") != "off" && has(&ADDRESSES));
        if subsystem.strip_prefix("notify_").is_some_and(|kind| BROKER_KINDS.contains(&kind)) {
            if value("enable") != "off" && has(&BROKER_ADDRESSES) {
                self.add_broker(subsystem, target, &value);
            } else if is_in_use {
                self.ignored.push(format!("`{subsystem}:{target}` of `mc admin config` is not taken over"));
            }
            return;
        }
        let keys: &[&str] = match subsystem {
            "site" => &["region"],
            "region" => &["name"],
            "api" => &["cors_allow_origin", "root_access"],
            "notify_webhook" | "audit_webhook" if is_in_use => &WEBHOOK,
            // MinIO stores `off` by default, so only `on` is the operator's choice.
            "compression" if is_in_use => &["enable", "allow_encryption"],
            "identity_openid" if is_in_use => &OPENID,
            "identity_ldap" if is_in_use => &LDAP,
            // These settings protect something, so they are converted to variables that stop startup.
            "policy_plugin" | "policy_opa" if is_in_use => &["url"],
            "audit_kafka" if is_in_use => &["enable"],
            _ => &[],
        };
        let suffix = if target == "_" { String::new() } else { format!("_{target}") };
        if keys.is_empty() && (is_in_use || has(&["standard"])) {
            let name = if target == "_" { subsystem.to_owned() } else { format!("{subsystem}:{target}") };
            self.ignored.push(format!("`{name}` of `mc admin config` is not taken over"));
        }
        if subsystem == "compression" && is_in_use && has(&["extensions", "mime_types"]) {
            self.ignored.push(format!(
                "the extensions and types in `compression` of `mc admin config` are ignored: {COMPRESSION_BY_CONTENTS}"
            ));
        }
        for key in keys.iter().copied() {
            let text = if key == "enable" { "on".to_owned() } else { value(key) };
            let is_default = matches!(
                (key, text.as_str()),
                (_, "") | ("cors_allow_origin", "*") | ("root_access", "on") | ("allow_encryption", "off")
            );
            if !is_default {
                self.variables.push((format!("MINIO_{subsystem}_{key}").to_ascii_uppercase() + &suffix, text));
            }
        }
    }
}
