//! Reads MinIO's users, groups, policies and service accounts. Temporary credentials are not read.
//!
//! Invariant: either all of them are read or none, because a missing file might have denied something.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use serde_json::Value;

use crate::MinioData;
use crate::disks::SYSTEM;
use crate::policy::{BUILT_IN, built_in};
use crate::walk::{Found, Walk};

const BYTES_MAX: usize = 256 << 20;

#[derive(Default)]
pub struct Iam {
    pub policies: BTreeMap<String, Value>,
    pub users: BTreeMap<String, User>,
    pub groups: BTreeMap<String, Group>,
    pub service_accounts: BTreeMap<String, ServiceAccount>,
    /// The names of each user's policies, separated by commas.
    pub policies_of_users: BTreeMap<String, String>,
    pub policies_of_groups: BTreeMap<String, String>,
    /// The policies of people from a directory or an identity provider.
    pub policies_of_external_users: BTreeMap<String, String>,
}

pub struct User {
    pub secret_key: String,
    pub is_enabled: bool,
}

pub struct Group {
    pub members: Vec<String>,
    pub is_enabled: bool,
}

pub struct ServiceAccount {
    pub parent: String,
    pub secret_key: String,
    pub is_enabled: bool,
    /// The account's own policy, or null if it has the rights of its parent.
    pub policy: Value,
    /// The expiry in RFC 3339 format. 1970 or earlier means never.
    pub expiration: Option<String>,
    /// The groups of an external parent.
    pub groups: Vec<String>,
    /// The claims of its token, which describe an external parent.
    pub claims: Value,
}

impl MinioData {
    pub fn iam(&self) -> Result<Iam> {
        let mut iam = Iam::default();
        let mut bytes = 0;
        // The built-in policies have no file in MinIO.
        iam.policies.extend(BUILT_IN.into_iter().filter_map(|name| Some((name.to_owned(), built_in(name)?))));
        for kind in [
            "policies",
            "users",
            "groups",
            "service-accounts",
            "policydb/users",
            "policydb/groups",
            "policydb/sts-users",
        ] {
            for found in Walk::new(self.layout.clone(), &format!("{SYSTEM}/config/iam/{kind}")) {
                let name = match found? {
                    Found::Key(name) => name,
                    Found::Stray(_) => continue,
                    Found::Refused(name, reason) => bail!("cannot read {SYSTEM}/config/iam/{kind}/{name}: {reason}"),
                };
                let path = format!("config/iam/{kind}/{name}");
                if !name.ends_with(".json") {
                    continue;
                }
                let Some(file) = self.document(&path)? else { continue };
                bytes += file.len();
                ensure!(bytes <= BYTES_MAX, "the users and policies have more than {BYTES_MAX} bytes");
                let added = self.secrets.open_json(&path, &file).and_then(|json| iam.add(kind, &name, &json));
                added.with_context(|| format!("cannot read {SYSTEM}/{path}"))?;
            }
        }
        Ok(iam)
    }
}

impl Iam {
    /// Returns whether MinIO takes the policy of a service account for none, and gives it the rights of its parent. Any
    /// other policy without statements allows nothing.
    pub fn is_no_policy(policy: &Value) -> bool {
        let is_blank = |value: &Value| value.is_null() || value == "";
        policy.is_null() || policy.as_object().is_some_and(|elements| elements.values().all(is_blank))
    }

    fn add(&mut self, kind: &str, path: &str, json: &Value) -> Result<()> {
        let text = |value: &Value| value.as_str().map(str::to_owned).context("it has an unknown form");
        let (name, file) = path.rsplit_once('/').unwrap_or_default();
        // Older releases do not wrap the credentials or the policy in an outer object.
        let keys = json.get("credentials").unwrap_or(json);
        let is_enabled = !matches!(keys["status"].as_str(), Some("off" | "disabled"));
        let name = name.to_owned();
        let mapped = path.strip_suffix(".json").unwrap_or(path).to_owned();
        match (kind, file) {
            ("policies", "policy.json") => drop(self.policies.insert(name, json.get("Policy").unwrap_or(json).clone())),
            ("users", "identity.json") => {
                self.users.insert(name, User { secret_key: text(&keys["secretKey"])?, is_enabled });
            }
            ("groups", "members.json") => {
                let members = json["members"].as_array().into_iter().flatten().map(text).collect::<Result<_>>()?;
                self.groups.insert(name, Group { members, is_enabled });
            }
            ("service-accounts", "identity.json") => {
                let claims = claims_in(&text(&keys["sessionToken"])?).context("its token is damaged")?;
                let account = ServiceAccount {
                    parent: text(&keys["parentUser"])?,
                    secret_key: text(&keys["secretKey"])?,
                    is_enabled,
                    policy: policy_in(&claims).context("its token is damaged")?,
                    expiration: text(&keys["expiration"]).ok(),
                    groups: keys["groups"].as_array().into_iter().flatten().map(text).collect::<Result<_>>()?,
                    claims,
                };
                self.service_accounts.insert(name, account);
            }
            ("policydb/users", _) => drop(self.policies_of_users.insert(mapped, text(&json["policy"])?)),
            ("policydb/groups", _) => drop(self.policies_of_groups.insert(mapped, text(&json["policy"])?)),
            ("policydb/sts-users", _) => drop(self.policies_of_external_users.insert(mapped, text(&json["policy"])?)),
            _ => {}
        }
        Ok(())
    }
}

fn claims_in(token: &str) -> Option<Value> {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?).ok()
}

/// Extracts the policy of a service account, which is a claim of its JSON Web Token.
fn policy_in(claims: &Value) -> Option<Value> {
    match claims.get("sessionPolicy") {
        Some(policy) => serde_json::from_slice(&STANDARD.decode(policy.as_str()?).ok()?).ok(),
        None => Some(Value::Null),
    }
}
