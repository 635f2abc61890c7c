//! Translates MinIO's LDAP variables.
//!
//! Invariants: a password grants no more than the policies of the person and their groups, as in MinIO. No secret is written to
//! a disk.

use anyhow::Result;

use crate::setup::Setup;
use crate::start::Settings;
use crate::start::environment::Environment;
use crate::start::external::in_memory_file;

const ORIGIN: &str = "MINIO_IDENTITY_LDAP_SERVER_ADDR";

fn variable(key: &str) -> String {
    format!("MINIO_IDENTITY_LDAP_{key}")
}

/// Translates the LDAP variables. If no directory is configured, the other variables stay untranslated, and so cause
/// warnings.
pub fn translate(
    environment: &mut Environment,
    settings: &mut Settings,
    ignored: &mut Vec<String>,
    setup: &mut Setup,
) -> Result<()> {
    let is_off = environment.switch(&variable("ENABLE"))? == Some(false);
    let Some(addresses) = environment.take(ORIGIN) else { return Ok(()) };
    if is_off {
        return Ok(());
    }
    setup.has_ldap = true;
    let mut is_on = |key: &str| environment.switch(&variable(key)).map(|value| value == Some(true));
    let is_insecure = is_on("SERVER_INSECURE")?;
    let starts_tls = is_on("SERVER_STARTTLS")?;
    if is_on("TLS_SKIP_VERIFY")? {
        let name = variable("TLS_SKIP_VERIFY");
        ignored.push(format!("{name} is ignored: put the directory's certificate authority into CAs of --certs-dir"));
    }
    let mut take = |key: &str| environment.take(&variable(key));
    let (Some(base), Some(filter), None) =
        (take("USER_DN_SEARCH_BASE_DN"), take("USER_DN_SEARCH_FILTER"), take("SRV_RECORD_NAME"))
    else {
        ignored.push(format!(
            "{ORIGIN} is ignored, and the directory's passwords are refused: it needs a base and a filter to search \
             for users, and servers that are not named by SRV records"
        ));
        return Ok(());
    };
    let mut set = |setting: &str, value: &str| settings.set(ORIGIN, &format!("ldap.{setting}"), value);
    let scheme = if is_insecure || starts_tls { "ldap" } else { "ldaps" };
    let servers: Vec<String> = addresses.split(',').map(|address| format!("{scheme}://{}", address.trim())).collect();
    set("servers", &servers.join(","));
    if is_insecure && !starts_tls {
        set("start_tls", "false");
        set("plain", "true");
    }
    set("base", &base);
    set("user_filter", &filter);
    if let (Some(dn), Some(password)) = (take("LOOKUP_BIND_DN"), take("LOOKUP_BIND_PASSWORD")) {
        set("bind_dn", &dn);
        set("bind_password_file", &in_memory_file(&password)?);
    }
    set("group_filter", take("GROUP_SEARCH_FILTER").as_deref().unwrap_or("none"));
    set("group_base", &take("GROUP_SEARCH_BASE_DN").unwrap_or_default());
    set("nested_groups", "false");
    // MinIO admits whoever has a policy, and gives them no storage of their own.
    set("allowed_groups", "*");
    set("account", "root");
    set("web_sign_in", "false");
    take("COMMENT");
    ignored.push(format!(
        "{ORIGIN} gives S3 credentials with the policies that `mc idp ldap policy attach` has set. Signing in on the web \
         page needs ONGGI_LDAP_WEB_SIGN_IN=true (docs/ldap.md)"
    ));
    setup.has_provider = true;
    Ok(())
}
