//! Translates the variables for external services (the identity provider and the audit webhook), and the certificate
//! authorities to trust.
//!
//! Invariants: a token grants no more than it would in MinIO. No secret is written to a disk.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Write;
use std::os::fd::IntoRawFd;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use onggi_config::setting::{SafeUrl, Setting};
use onggi_formats::text;
use parking_lot::Mutex;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use rustix::fs::{MemfdFlags, memfd_create};

use crate::start::Settings;
use crate::start::environment::Environment;

const OPENID: &str = "MINIO_IDENTITY_OPENID_";
const AUDIT: &str = "MINIO_AUDIT_WEBHOOK_";

/// Writes `text` to a file that exists only in the memory of this process until it exits, and returns the file's path.
pub fn in_memory_file(text: &str) -> Result<String> {
    // Each change of the settings translates them again, which must not use up descriptors.
    static PATHS: Mutex<BTreeMap<String, String>> = Mutex::new(BTreeMap::new());
    let mut paths = PATHS.lock();
    if let Some(path) = paths.get(text) {
        return Ok(path.clone());
    }
    let mut file = File::from(memfd_create("onggi", MemfdFlags::CLOEXEC).context("create a file in memory")?);
    file.write_all(text.as_bytes())?;
    let path = format!("/proc/self/fd/{}", file.into_raw_fd());
    paths.insert(text.to_owned(), path.clone());
    Ok(path)
}

/// Trusts the certificates in `CAs` and, as MinIO does, the server's own. Returns a file with all of them.
pub fn authorities(certs: &Path, settings: &mut Settings, ignored: &mut Vec<String>) -> Result<Option<PathBuf>> {
    let listed = std::fs::read_dir(certs.join("CAs")).into_iter().flatten().flatten().map(|entry| entry.path());
    let mut all = String::new();
    for path in listed.chain([certs.join("public.crt")]).filter(|path| path.is_file()) {
        match text::read_pem_file(&path) {
            Ok(pem) => all.extend([pem.as_str(), "\n"]),
            Err(error) => ignored.push(format!("{} is not trusted: {error}", path.display())),
        }
    }
    if all.trim().is_empty() {
        return Ok(None);
    }
    let file = in_memory_file(&all)?;
    for section in ["oidc", "ldap", "audit", "traces", "vault", "office", "notifications"] {
        settings.set("--certs-dir", &format!("{section}.ca"), &file);
    }
    Ok(Some(file.into()))
}

pub fn audit(environment: &mut Environment, settings: &mut Settings, ignored: &mut Vec<String>) -> Result<()> {
    let mut suffixes = BTreeSet::from_iter(environment.suffixes(&format!("{AUDIT}ENABLE")));
    suffixes.extend(environment.suffixes(&format!("{AUDIT}ENDPOINT")));
    let mut has_webhook = false;
    for suffix in suffixes {
        let name = |key: &str| format!("{AUDIT}{key}{suffix}");
        let url = environment.take(&name("ENDPOINT"));
        let token = environment.take(&name("AUTH_TOKEN"));
        if environment.switch(&name("ENABLE"))? != Some(true) {
            ignored.push(format!("{} is not `on`, so that webhook is not used", name("ENABLE")));
            continue;
        }
        let url = url.with_context(|| format!("{} needs {}", name("ENABLE"), name("ENDPOINT")))?;
        ensure!(!has_webhook, "{}: the audit log has one webhook, not more: turn the others off", name("ENABLE"));
        has_webhook = true;
        settings.set(&name("ENDPOINT"), "audit.webhook", url);
        settings.set(&name("ENDPOINT"), "audit.reads", true);
        if let Some(token) = token {
            settings.set(&name("AUTH_TOKEN"), "audit.token_file", in_memory_file(&token)?);
        }
        let difference = "arrays of entries with Onggi's fields, not MinIO's (docs/operate/monitor.md#audit-log)";
        ignored.push(format!("{} gets {difference}", name("ENDPOINT")));
    }
    Ok(())
}

/// Translates the OpenID variables, and returns whether a provider is configured. The variables of further providers
/// stay untranslated, and so cause warnings.
pub fn openid(environment: &mut Environment, settings: &mut Settings, ignored: &mut Vec<String>) -> Result<bool> {
    let mut enabled = Vec::new();
    for suffix in environment.suffixes(&format!("{OPENID}CONFIG_URL")) {
        if environment.switch(&format!("{OPENID}ENABLE{suffix}"))? != Some(false) {
            enabled.push(suffix);
        }
    }
    let Some(suffix) = enabled.first() else { return Ok(false) };
    let mut take = |key: &str| environment.take(&format!("{OPENID}{key}{suffix}"));
    let origin = format!("{OPENID}CONFIG_URL{suffix}");
    let issuer = match issuer(&take("CONFIG_URL").unwrap_or_default()) {
        Ok(issuer) => issuer,
        Err(reason) => {
            ignored.push(format!("{origin} is ignored, and the provider's tokens are refused: {reason}"));
            return Ok(false);
        }
    };
    let client = take("CLIENT_ID").with_context(|| format!("{origin} needs {OPENID}CLIENT_ID{suffix}"))?;
    let mut set = |setting: &str, value: &str| settings.set(&origin, &format!("oidc.{setting}"), value);
    set("issuer", &issuer);
    set("client_id", &client);
    // MinIO admits whoever has a policy. It gives them no storage of their own, and ignores their groups.
    set("account", "root");
    set("allowed_groups", "*");
    set("own_users", "false");
    set("groups_claim", "");
    let claim = take("CLAIM_PREFIX").unwrap_or_default() + take("CLAIM_NAME").as_deref().unwrap_or("policy");
    match take("ROLE_POLICY") {
        Some(policies) => {
            set("policy_claim", "");
            set("policies", &policies);
            set("claims_role", &URL_SAFE_NO_PAD.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, client.as_bytes())));
        }
        None => set("policy_claim", &claim),
    }
    if let Some(secret) = take("CLIENT_SECRET") {
        set("client_secret_file", &in_memory_file(&secret)?);
    }
    if let Some(name) = take("DISPLAY_NAME") {
        set("name", &name);
    }
    if let Some(scopes) = take("SCOPES") {
        let scopes: Vec<&str> = scopes.split(',').map(str::trim).filter(|scope| *scope != "openid").collect();
        set("scopes", &scopes.join(","));
    }
    take("COMMENT");
    ignored.push(format!(
        "{origin} gives S3 credentials. Signing in on the web page would also give people storage of their own, so it \
         needs ONGGI_OIDC_OWN_USERS=true (docs/cookbook/single-sign-on.md)"
    ));
    Ok(true)
}

/// Derives the issuer from the configuration URL. It must be spelled exactly as in the tokens, and Auth0 and Authentik
/// end it with a slash.
fn issuer(config_url: &str) -> Result<String, String> {
    let base = config_url.strip_suffix("/.well-known/openid-configuration");
    let base = base.ok_or("expected a URL that ends in /.well-known/openid-configuration")?;
    let has_slash = base.ends_with(".auth0.com") || base.contains("/application/o/");
    Ok(SafeUrl::parse(base)?.0 + if has_slash { "/" } else { "" })
}

/// Translates `MINIO_BROWSER_REDIRECT_URL`, the address at which browsers reach the web page.
pub fn web_origin(environment: &mut Environment, settings: &mut Settings, ignored: &mut Vec<String>) {
    const VARIABLE: &str = "MINIO_BROWSER_REDIRECT_URL";
    let Some(url) = environment.take(VARIABLE) else { return };
    let uri = url.parse::<http::Uri>().unwrap_or_default();
    let (Some(scheme), Some(authority), "/") = (uri.scheme_str(), uri.authority(), uri.path()) else {
        ignored.push(format!("{VARIABLE} is ignored: the web page needs a host or a port of its own, without a path"));
        return;
    };
    let default_port = if scheme == "https" { ":443" } else { ":80" };
    let host = authority.as_str().trim_end_matches(default_port);
    settings.set(VARIABLE, "oidc.web_origin", format!("{scheme}://{host}"));
}
