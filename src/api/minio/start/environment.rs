//! MinIO's environment variables.
//!
//! Invariant: each `MINIO_…` variable is either translated, or named in a warning, or stops startup because it would
//! have protected something.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use onggi_admin::root_credentials::{ACCESS_KEY_VARIABLE, SECRET_KEY_VARIABLE};
use onggi_cluster::Code;
use onggi_cluster::metadata::named_key::is_key_name;
use onggi_cluster::metadata::notification::is_target_name;
use onggi_cluster::metadata::volume::tolerance::FAILURES_MAX;
use onggi_formats::text;
use onggi_minio_data::Secrets;
use onggi_services::{KeyPair, Secret};
use ring::hmac;

use crate::operator::subsystems::unquoted;
use crate::setup::{DEFAULT_CREDENTIAL, NewBucket, Setup, Webhook};
use crate::start::{Settings, brokers};
use crate::takeover::config::COMPRESSION_BY_CONTENTS;

const PARITY: &str = "MINIO_STORAGE_CLASS_STANDARD";
const PARITY_MAX: usize = *Code::PARITY_SHARDS.end() as usize;

/// Prefixes of variables that make no difference to Onggi, and are ignored silently.
const HARMLESS: [&str; 9] = [
    "MINIO_AUDIT_WEBHOOK_BATCH_",
    "MINIO_AUDIT_WEBHOOK_COMMENT",
    "MINIO_AUDIT_WEBHOOK_QUEUE_",
    "MINIO_UPDATE",
    "MINIO_CI_CD",
    "MINIO_OPTS",
    "MINIO_CALLHOME_",
    "MINIO_NOTIFY_WEBHOOK_QUEUE_",
    "MINIO_NOTIFY_WEBHOOK_COMMENT",
];

/// Prefixes of unsupported variables that protect something, each with advice on what to do instead.
const PROTECTING: [(&str, &str); 9] = [
    ("MINIO_KMS_", "set MINIO_KMS_SECRET_KEY, or use Vault (docs/s3/encryption.md)"),
    ("MINIO_AUDIT_KAFKA_", "use an audit webhook, or set ONGGI_AUDIT_FILE"),
    ("MINIO_AUDIT_LOGGER_", "set MINIO_AUDIT_WEBHOOK_ENABLE and MINIO_AUDIT_WEBHOOK_ENDPOINT"),
    ("MINIO_AUDIT_WEBHOOK_CLIENT_", "give the webhook a token"),
    ("MINIO_POLICY_PLUGIN_", "write its decisions as policies"),
    ("MINIO_POLICY_OPA_", "write its decisions as policies"),
    ("MINIO_NOTIFY_WEBHOOK_CLIENT_", "give the webhook a token"),
    ("MINIO_CERT_PASSWD", "decrypt the private key"),
    ("MINIO_WORM", "use Object Lock"),
];

/// The variables that have not been translated yet. An empty variable counts as missing, as in MinIO.
#[derive(Clone)]
pub struct Environment {
    variables: BTreeMap<String, String>,
    home: Option<String>,
    /// Root's key, if it is given in Onggi's own variables.
    onggi_root: Option<(String, String)>,
    /// The user and password that `root` has read from MinIO's variables. A file is read only once, because it may be a
    /// pipe.
    minio_root: Option<(String, String)>,
    root: Option<KeyPair>,
    kms_key: Option<String>,
    /// What the translation of a variable has left out.
    warnings: Vec<String>,
}

impl Environment {
    pub fn new(all: &[(String, String)]) -> Result<Self> {
        let value = |wanted: &str| all.iter().find(|(name, _)| name == wanted).map(|(_, value)| value.clone());
        let onggi_root = value(ACCESS_KEY_VARIABLE).zip(value(SECRET_KEY_VARIABLE));
        let mut environment = Self {
            variables: all.iter().cloned().collect(),
            home: value("HOME"),
            onggi_root,
            minio_root: None,
            root: None,
            kms_key: None,
            warnings: Vec::new(),
        };
        if let Some(path) = environment.take("MINIO_CONFIG_ENV_FILE") {
            let text = read(Path::new(&path)).context("MINIO_CONFIG_ENV_FILE")?;
            environment.variables.extend(text.lines().filter_map(assignment));
        }
        environment.variables.retain(|name, value| name.starts_with("MINIO_") && !value.is_empty());
        Ok(environment)
    }

    /// Adds the variables that are not set, and returns their names.
    pub fn add_defaults(&mut self, mut defaults: Vec<(String, String)>) -> Vec<String> {
        let is_region = |name: &str| ["MINIO_REGION", "MINIO_REGION_NAME", "MINIO_SITE_REGION"].contains(&name);
        let has_region = self.variables.keys().any(|name| is_region(name));
        defaults.retain(|(name, _)| !(self.variables.contains_key(name) || (has_region && is_region(name))));
        let names = defaults.iter().map(|(name, _)| name.clone()).collect();
        self.variables.extend(defaults);
        names
    }

    pub fn variables(&self) -> &BTreeMap<String, String> {
        &self.variables
    }

    /// Returns `MINIO_KMS_SECRET_KEY`, once `read_secrets` has read it.
    pub fn kms_key(&self) -> Option<String> {
        self.kms_key.clone()
    }

    pub fn home(&self) -> Option<&str> {
        self.home.as_deref()
    }

    pub fn take(&mut self, name: &str) -> Option<String> {
        self.variables.remove(name).filter(|value| !value.is_empty())
    }

    pub fn warn(&mut self, warning: String) {
        self.warnings.push(warning);
    }

    /// Returns the rest of each variable's name after `prefix`, such as the name of a target.
    pub fn suffixes(&self, prefix: &str) -> Vec<String> {
        self.variables.keys().filter_map(|name| Some(name.strip_prefix(prefix)?.to_owned())).collect()
    }

    pub fn switch(&mut self, name: &str) -> Result<Option<bool>> {
        let parse = |value: String| switch(&value).with_context(|| format!("{name} must be `on` or `off`"));
        self.take(name).map(parse).transpose()
    }

    /// Reads a secret from `NAME`, or from the file in `NAME_FILE`, which takes precedence. A file name without a path
    /// names a Docker secret.
    fn secret(&mut self, name: &str) -> Result<Option<String>> {
        let value = self.take(name);
        let variable = format!("{name}_FILE");
        let Some(file) = self.take(&variable) else { return Ok(value) };
        let docker_secret = Path::new("/run/secrets").join(&file);
        let path = if Path::new(&file).exists() { Path::new(&file) } else { &docker_secret };
        if value.is_some() && !path.exists() {
            return Ok(value);
        }
        let secret = read(path).context(variable.clone())?.trim().to_owned();
        ensure!(!secret.is_empty(), "{variable}: {} is empty", path.display());
        Ok(Some(secret))
    }

    pub fn translate(&mut self, disks: usize, settings: &mut Settings) -> Result<Setup> {
        settings.set("MinIO's defaults", "s3.sigv2_headers", true);
        settings.set("MinIO's defaults", "s3.cors_origins", "*");
        settings.set("MinIO's defaults", "s3.always_list_buckets", true);
        // MinIO ignores ACLs, so its clients may send `public-read` without meaning it.
        settings.set("MinIO's defaults", "s3.public_acls", false);
        settings.set("MinIO's defaults", "observability.access_log", false);
        let copied = [
            ("MINIO_REGION", "s3.region"),
            ("MINIO_REGION_NAME", "s3.region"),
            ("MINIO_SITE_REGION", "s3.region"),
            ("MINIO_SITE_NAME", "cluster.name"),
            ("MINIO_DOMAIN", "s3.domains"),
            ("MINIO_SERVER_URL", "s3.public_url"),
            ("MINIO_API_CORS_ALLOW_ORIGIN", "s3.cors_origins"),
            ("MINIO_API_REQUESTS_MAX", "gateway.requests_max"),
        ];
        for (variable, setting) in copied {
            // For the request limit, 0 means that MinIO chooses.
            if let Some(value) = self.take(variable).filter(|value| value != "0") {
                settings.set(variable, setting, value.trim_end_matches('/'));
            }
        }
        if self.switch("MINIO_KMS_AUTO_ENCRYPTION")? == Some(true) {
            settings.set("MINIO_KMS_AUTO_ENCRYPTION", "storage.encrypt", true);
        }
        ensure!(
            self.switch("MINIO_API_ROOT_ACCESS")? != Some(false),
            "MINIO_API_ROOT_ACCESS=off is not implemented: remove it, and give root a long random password"
        );
        self.parity(disks, settings)?;
        self.compression(settings)?;
        let has_public_metrics = match self.take("MINIO_PROMETHEUS_AUTH_TYPE").as_deref() {
            None | Some("jwt") => false,
            Some("public") => true,
            Some(_) => bail!("MINIO_PROMETHEUS_AUTH_TYPE must be `jwt` or `public`"),
        };
        let buckets = self.take("MINIO_DEFAULT_BUCKETS").unwrap_or_default();
        let buckets = buckets.split([',', ';', ' ']).filter(|bucket| !bucket.is_empty()).map(NewBucket::parse);
        Ok(Setup {
            root: self.root()?,
            buckets: buckets.collect::<Result<_>>().context("MINIO_DEFAULT_BUCKETS")?,
            webhooks: self.webhooks(settings)?,
            brokers: brokers::translate(self, settings),
            named_key: None,
            has_public_metrics,
            allows_plain_http: false,
            authority: None,
            hosts: None,
            takeover: None,
            has_provider: false,
            has_ldap: false,
            keeps_dialect: false,
            minio_files: None,
        })
    }

    fn root(&mut self) -> Result<KeyPair> {
        if let Some(root) = &self.root {
            return Ok(root.clone());
        }
        let user = self.secret("MINIO_ROOT_USER")?.or(self.secret("MINIO_ACCESS_KEY")?);
        let password = self.secret("MINIO_ROOT_PASSWORD")?.or(self.secret("MINIO_SECRET_KEY")?);
        let (user, password) = match (user, password) {
            (Some(user), Some(password)) => self.minio_root.insert((user, password)).clone(),
            (None, None) => {
                self.onggi_root.take().unwrap_or_else(|| (DEFAULT_CREDENTIAL.to_owned(), DEFAULT_CREDENTIAL.to_owned()))
            }
            _ => bail!("MINIO_ROOT_USER and MINIO_ROOT_PASSWORD belong together: set both"),
        };
        let root = KeyPair::validated_as_minio(user, password, ["MINIO_ROOT_USER", "MINIO_ROOT_PASSWORD"])
            .map_err(anyhow::Error::msg)?;
        Ok(self.root.insert(root).clone())
    }

    fn read_kms_key(&mut self) -> Result<()> {
        self.kms_key = self.secret("MINIO_KMS_SECRET_KEY")?.or(self.kms_key.take());
        Ok(())
    }

    /// Reads root's credentials and the KMS key, so that a copy of this environment opens none of their files.
    pub fn read_secrets(&mut self) -> Result<()> {
        self.root()?;
        self.read_kms_key()
    }

    /// Returns the secrets that decrypt MinIO's files.
    pub fn secrets(&mut self) -> Result<Secrets> {
        self.read_secrets()?;
        let given = self.minio_root.as_ref().map(|(user, password)| (user.as_str(), password.as_str()));
        let (user, password) = given.unwrap_or((DEFAULT_CREDENTIAL, DEFAULT_CREDENTIAL));
        Secrets::new(user, password, self.kms_key.as_deref())
    }

    /// Like `secrets`, for a command that starts no node. Onggi's own root variables are ignored.
    pub fn only_secrets(mut self) -> Result<Secrets> {
        self.onggi_root = None;
        self.secrets()
    }

    fn given_parity(&mut self) -> Result<Option<usize>> {
        let parse = |class: String| class.strip_prefix("EC:").and_then(|parity| parity.parse::<usize>().ok());
        self.take(PARITY).map(|class| parse(class).with_context(|| format!("{PARITY} must be EC:N"))).transpose()
    }

    /// Checks MinIO's parity for a list of two hosts. A mirror has only one layout, so the parity sets nothing.
    pub fn mirror_parity(&mut self) -> Result<()> {
        if self.given_parity()?.is_some_and(|parity| parity > 2) {
            self.warnings.push(format!(
                "{PARITY} is ignored: each of two machines stores everything, and at most two disks may fail at once"
            ));
        }
        Ok(())
    }

    /// Translates MinIO's parity for `hosts` hosts with `disks` disks each. Returns how many hosts may fail: Onggi's
    /// default for this number of hosts, or more if the parity covers more hosts.
    pub fn hosts_may_fail(&mut self, hosts: usize, disks: usize, settings: &mut Settings) -> Result<u64> {
        // The parity counts disks. Onggi's defaults survive two disks wherever the hosts have several.
        let parity = self.given_parity()?.unwrap_or(0);
        let hosts_max = (hosts - 1) / 2;
        let covered_hosts = (parity / disks).min(hosts_max);
        ensure!(
            covered_hosts <= FAILURES_MAX || parity <= PARITY_MAX,
            "{PARITY}: Onggi survives the loss of three machines at once, not more. Set EC:4 to accept that"
        );
        // The setting counts hosts too, if there are enough. That would cost more space than MinIO needs.
        let failures = if hosts_max == 1 && parity > 2 { FAILURES_MAX } else { covered_hosts.min(FAILURES_MAX) };
        if failures > 1 {
            settings.set(PARITY, "storage.failures_to_tolerate", failures);
        }
        self.set_parity_shards(parity, failures.max(2), settings);
        let by_default = if hosts >= 6 { 2 } else { 1 };
        Ok(failures.min(hosts_max).max(by_default) as u64)
    }

    /// Translates MinIO's parity to Onggi's failure tolerance. By default, MinIO survives the loss of two disks if it
    /// has four or more.
    fn parity(&mut self, disks: usize, settings: &mut Settings) -> Result<()> {
        match self.given_parity()?.unwrap_or(if disks >= 4 { 2 } else { 0 }) {
            0 => {}
            parity if parity > disks / 2 => bail!("{PARITY}: a parity of {parity} needs twice as many disks"),
            parity if parity > PARITY_MAX => {
                bail!("{PARITY}: Onggi has at most four parity shards. Set EC:4 to accept that")
            }
            parity => {
                let failures = parity.min(FAILURES_MAX);
                settings.set(PARITY, "storage.failures_to_tolerate", failures);
                self.set_parity_shards(parity, failures, settings);
            }
        }
        Ok(())
    }

    /// Gives large objects a parity that exceeds Onggi's default. All other data survives `failures` failed disks.
    fn set_parity_shards(&mut self, parity: usize, failures: usize, settings: &mut Settings) {
        if parity <= 2 {
            return;
        }
        let shards = parity.min(PARITY_MAX);
        settings.set(PARITY, "storage.code", format!("auto+{shards}"));
        if parity > failures {
            self.warnings.push(format!(
                "{PARITY}: large objects get {shards} parity shards, but small objects and metadata survive the loss \
                 of at most {failures} disks"
            ));
        }
    }

    /// Translates MinIO's compression. Unlike MinIO, Onggi compresses unless it is told not to.
    fn compression(&mut self, settings: &mut Settings) -> Result<()> {
        const ENABLE: &str = "MINIO_COMPRESSION_ENABLE";
        const ALLOW_ENCRYPTION: &str = "MINIO_COMPRESSION_ALLOW_ENCRYPTION";
        let is_enabled = self.switch(ENABLE)?;
        let allows_encryption = self.switch(ALLOW_ENCRYPTION)? == Some(true);
        match (is_enabled, allows_encryption) {
            (Some(false), _) => settings.set(ENABLE, "storage.compression", "off"),
            (Some(true), true) => settings.set(ALLOW_ENCRYPTION, "storage.compression", "all"),
            (None, true) => self.warnings.push(format!("{ALLOW_ENCRYPTION} has no effect without {ENABLE}=on")),
            (_, false) => {}
        }
        for name in ["MINIO_COMPRESSION_EXTENSIONS", "MINIO_COMPRESSION_MIME_TYPES"] {
            if self.take(name).is_some() && is_enabled != Some(false) {
                self.warnings.push(format!("{name} is ignored: {COMPRESSION_BY_CONTENTS}"));
            }
        }
        Ok(())
    }

    fn webhooks(&mut self, settings: &mut Settings) -> Result<Vec<Webhook>> {
        const ENABLE: &str = "MINIO_NOTIFY_WEBHOOK_ENABLE";
        let mut webhooks = Vec::new();
        for suffix in self.suffixes(ENABLE) {
            let is_enabled = self.switch(&format!("{ENABLE}{suffix}"))? == Some(true);
            let endpoint = format!("MINIO_NOTIFY_WEBHOOK_ENDPOINT{suffix}");
            let url = self.take(&endpoint);
            let token = self.take(&format!("MINIO_NOTIFY_WEBHOOK_AUTH_TOKEN{suffix}"));
            if !is_enabled {
                continue;
            }
            let name = suffix.strip_prefix('_').unwrap_or("_").to_owned();
            ensure!(is_target_name(&name), "{endpoint} must end in at most 64 letters, digits, `-` or `_`");
            let url = url.with_context(|| format!("{ENABLE}{suffix} needs {endpoint}"))?;
            let uri = url.parse::<http::Uri>().ok().filter(|uri| matches!(uri.scheme_str(), Some("http" | "https")));
            let uri = uri.with_context(|| format!("{endpoint} must begin with http:// or https://"))?;
            allow_if_loopback(uri.host().unwrap_or_default(), &endpoint, settings);
            // Onggi adds the prefix `Bearer` itself.
            let token = token.map(|token| Secret::new(token.strip_prefix("Bearer ").unwrap_or(&token)));
            webhooks.push(Webhook { name, url, token });
        }
        Ok(webhooks)
    }

    /// Derives the master key from `MINIO_KMS_SECRET_KEY`, if it is set. As in MinIO, the disks are then useless
    /// without that variable.
    pub fn master_key(&mut self, setup: &mut Setup) -> Result<Option<Secret>> {
        self.read_kms_key()?;
        let Some(value) = &self.kms_key else { return Ok(None) };
        let parsed = value.split_once(':').and_then(|(name, key)| Some((name, STANDARD.decode(key).ok()?)));
        let parsed = parsed.filter(|(name, key)| is_key_name(name) && key.len() == 32);
        let (name, key) = parsed.context("MINIO_KMS_SECRET_KEY must be NAME:KEY, with 32 bytes in base64")?;
        setup.named_key = Some(name.to_owned());
        let derived = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), b"onggi master key v1");
        Ok(Some(Secret::new(hex::encode(derived))))
    }

    /// Returns a warning for each variable that has not been translated. Fails if such a variable protects something.
    pub fn into_warnings(self) -> Result<Vec<String>> {
        let mut warnings = self.warnings;
        for (name, value) in self.variables {
            let protecting = PROTECTING.iter().find(|(prefix, _)| name.starts_with(prefix));
            match protecting {
                Some((_, advice)) if switch(&value) != Some(false) => {
                    bail!("{name} protects something, and is not implemented: remove it, and {advice}")
                }
                _ if HARMLESS.iter().any(|prefix| name.starts_with(prefix)) => {}
                _ => warnings.push(format!("{name} has no equivalent, and is ignored")),
            }
        }
        Ok(warnings)
    }
}

/// MinIO sends events to any address, so a target that `variable` puts on loopback must be reachable.
pub(super) fn allow_if_loopback(host: &str, variable: &str, settings: &mut Settings) {
    if ["localhost", "[::1]"].contains(&host) || host.starts_with("127.") {
        settings.set(variable, "notifications.allowed_networks", "0.0.0.0/0,::/0");
    }
}

pub(crate) fn switch(value: &str) -> Option<bool> {
    match value.to_ascii_lowercase().as_str() {
        "on" | "true" | "1" | "t" | "yes" | "enabled" => Some(true),
        "off" | "false" | "0" | "f" | "no" | "disabled" => Some(false),
        _ => None,
    }
}

fn read(path: &Path) -> Result<String> {
    let bytes = std::fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
    text::read(&bytes).with_context(|| path.display().to_string())
}

/// Parses a line of an environment file: `export NAME="value"`.
fn assignment(line: &str) -> Option<(String, String)> {
    let line = line.trim();
    let (name, value) = line.strip_prefix("export ").unwrap_or(line).split_once('=')?;
    Some((name.trim().to_owned(), unquoted(value.trim()).to_owned()))
}
