//! The configuration of a process, read from defaults, `onggi.toml`, `ONGGI_*` variables and flags. Later sources
//! override earlier ones. All problems are reported at once, each with its setting and how to fix it. The effect of a
//! section belongs to the component that it configures.

pub mod cluster;
pub mod drive;
pub mod gateway;
pub mod ldap;
pub mod mail;
pub mod node;
pub mod notifications;
pub mod observability;
pub mod office;
pub mod oidc;
pub mod private_file;
pub mod reference;
pub mod regions;
pub mod remotes;
pub mod s3;
pub mod section;
pub mod setting;
pub mod sftp;
mod source;
pub mod storage;
pub mod tls;
pub mod vault;
pub mod web;

use std::path::{Path, PathBuf};

use onggi_metadata::membership::disk_kind::DiskKind;

use crate::cluster::ClusterConfig;
use crate::drive::DriveConfig;
use crate::gateway::GatewayConfig;
use crate::ldap::LdapConfig;
use crate::mail::MailConfig;
use crate::node::NodeConfig;
use crate::notifications::NotificationsConfig;
use crate::observability::{AuditConfig, ObservabilityConfig, TracesConfig};
use crate::office::OfficeConfig;
use crate::oidc::OidcConfig;
use crate::regions::RegionsConfig;
use crate::remotes::RemotesConfig;
use crate::s3::S3Config;
use crate::section::{Key, Section};
use crate::sftp::SftpConfig;
use crate::source::{Assignment, DEFAULT_FILE, Source};
use crate::storage::{StorageConfig, absolute};
use crate::tls::TlsConfig;
use crate::vault::VaultConfig;
use crate::web::WebConfig;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Config {
    pub node: NodeConfig,
    pub s3: S3Config,
    pub web: WebConfig,
    pub sftp: SftpConfig,
    pub tls: TlsConfig,
    pub gateway: GatewayConfig,
    pub storage: StorageConfig,
    pub cluster: ClusterConfig,
    pub drive: DriveConfig,
    pub office: OfficeConfig,
    pub regions: RegionsConfig,
    pub remotes: RemotesConfig,
    pub mail: MailConfig,
    pub notifications: NotificationsConfig,
    pub oidc: OidcConfig,
    pub ldap: LdapConfig,
    pub vault: VaultConfig,
    pub observability: ObservabilityConfig,
    pub audit: AuditConfig,
    pub traces: TracesConfig,
}

/// The sources that the process was started with, apart from the defaults.
#[derive(Clone, Debug, Default)]
pub struct Inputs {
    /// The file from `--config`. If `None`, `ONGGI_CONFIG` names the file, or else `./onggi.toml` is read if it exists.
    pub file: Option<PathBuf>,
    pub environment: Vec<(String, String)>,
    /// Each flag as typed, the path of its setting, and the value.
    pub flags: Vec<(String, String, String)>,
}

/// All problems of the configuration, one sentence each.
#[derive(Debug, thiserror::Error)]
#[error("the configuration has {} problem(s):\n  - {}", problems.len(), problems.join("\n  - "))]
pub struct ConfigError {
    pub problems: Vec<String>,
}

impl Config {
    pub fn load(inputs: &Inputs) -> Result<Self, ConfigError> {
        let mut problems = Vec::new();
        let mut assignments = read_file(inputs).unwrap_or_else(|problem| {
            problems.push(problem);
            Vec::new()
        });
        let (from_environment, unknown) = source::from_variables(&Self::keys(), &inputs.environment);
        assignments.extend(from_environment);
        problems.extend(unknown);
        assignments.extend(inputs.flags.iter().map(|(flag, path, text)| Assignment {
            path: path.clone(),
            text: text.clone(),
            source: Source::Flag(flag.clone()),
        }));

        let mut config = Self::default();
        problems.extend(assignments.iter().filter_map(|assignment| config.assign(assignment).err()));
        let is_set = |path| assignments.iter().any(|assignment| assignment.path == path);
        if is_set("storage.repair_bytes_per_second") && !is_set("storage.repair_idle_bytes_per_second") {
            // The operator's limit applies to idle times too, because it may protect a link or a disk that others use.
            config.storage.repair_idle_bytes_per_second = config.storage.repair_bytes_per_second;
        }
        if !is_set("data_dir")
            && let Some(directory) = config.tiebreaker_dir()
        {
            config.node.data_dir = directory;
        }
        // Conflicts between values are only checked if each value is valid on its own.
        if problems.is_empty() {
            problems = config.problems();
        }
        if problems.is_empty() { Ok(config) } else { Err(ConfigError { problems }) }
    }

    /// Returns the directory that replaces the default `data_dir` on a machine that has only metadata disks. A machine
    /// that founds a cluster needs a data disk, and one that already uses the default directory keeps it.
    fn tiebreaker_dir(&self) -> Option<PathBuf> {
        let first = self.storage.metadata_dirs.first()?;
        let has_data_disk = !self.storage.more_data_dirs.is_empty() || self.uses_default_dir();
        if has_data_disk || self.founds_cluster() { None } else { Some(first.clone()) }
    }

    /// Returns whether the default `data_dir` exists, or is a lost disk that a metadata disk lists in its host file. A
    /// lost disk must stay in the list of directories, so that it is reported and can be replaced.
    fn uses_default_dir(&self) -> bool {
        let quoted = format!("\"{}\"", absolute(&self.node.data_dir).display());
        let lists_it = |directory: &PathBuf| {
            std::fs::read_to_string(directory.join("peer/host.json")).is_ok_and(|text| text.contains(&quoted))
        };
        self.node.data_dir.symlink_metadata().is_ok() || self.storage.metadata_dirs.iter().any(lists_it)
    }

    /// Returns whether a machine that has only metadata disks would found a cluster.
    fn founds_cluster(&self) -> bool {
        let is_member = |directory: &PathBuf| directory.join("drive.json").exists();
        self.cluster.join.is_empty() && !self.storage.metadata_dirs.iter().any(is_member)
    }

    /// Returns the directories of all disks, as they were given. `data_dir` may also be listed as a metadata disk.
    pub fn data_dirs(&self) -> Vec<PathBuf> {
        let first = absolute(&self.node.data_dir);
        let metadata_dirs = self.storage.metadata_dirs.iter().filter(|directory| absolute(directory) != first);
        let more = self.storage.more_data_dirs.iter().chain(metadata_dirs);
        std::iter::once(&self.node.data_dir).chain(more).cloned().collect()
    }

    /// Returns the keys of all sections, in the order of the reference page.
    pub fn keys() -> Vec<Key> {
        Self::default().settings()
    }

    /// Returns the keys of all sections with their values in this configuration.
    pub fn settings(&self) -> Vec<Key> {
        [
            self.node.settings(),
            self.s3.settings(),
            self.web.settings(),
            self.sftp.settings(),
            self.tls.settings(),
            self.gateway.settings(),
            self.storage.settings(),
            self.cluster.settings(),
            self.drive.settings(),
            self.office.settings(),
            self.regions.settings(),
            self.remotes.settings(),
            self.mail.settings(),
            self.notifications.settings(),
            self.oidc.settings(),
            self.ldap.settings(),
            self.vault.settings(),
            self.observability.settings(),
            self.audit.settings(),
            self.traces.settings(),
        ]
        .concat()
    }

    /// Returns the paths of the keys whose value differs in `other`.
    pub fn differences(&self, other: &Self) -> Vec<String> {
        let pairs = self.settings().into_iter().zip(other.settings());
        pairs.filter(|(one, other)| one.value != other.value).map(|(key, _)| key.path()).collect()
    }

    fn assign(&mut self, assignment: &Assignment) -> Result<(), String> {
        let Assignment { path, text, source } = assignment;
        let (section, key) = path.split_once('.').unwrap_or(("", path));
        let result = match section {
            NodeConfig::NAME => self.node.set(key, text),
            S3Config::NAME => self.s3.set(key, text),
            WebConfig::NAME => self.web.set(key, text),
            SftpConfig::NAME => self.sftp.set(key, text),
            TlsConfig::NAME => self.tls.set(key, text),
            GatewayConfig::NAME => self.gateway.set(key, text),
            StorageConfig::NAME => self.storage.set(key, text),
            ClusterConfig::NAME => self.cluster.set(key, text),
            DriveConfig::NAME => self.drive.set(key, text),
            RegionsConfig::NAME => self.regions.set(key, text),
            RemotesConfig::NAME => self.remotes.set(key, text),
            MailConfig::NAME => self.mail.set(key, text),
            NotificationsConfig::NAME => self.notifications.set(key, text),
            OfficeConfig::NAME => self.office.set(key, text),
            OidcConfig::NAME => self.oidc.set(key, text),
            LdapConfig::NAME => self.ldap.set(key, text),
            VaultConfig::NAME => self.vault.set(key, text),
            ObservabilityConfig::NAME => self.observability.set(key, text),
            AuditConfig::NAME => self.audit.set(key, text),
            TracesConfig::NAME => self.traces.set(key, text),
            _ => None,
        };
        match result {
            Some(result) => result.map_err(|fix| format!("`{path}` {source}: invalid value `{text}`: {fix}")),
            None => Err(format!("`{path}` {source}: unknown setting{}", nearest(path))),
        }
    }

    fn problems(&self) -> Vec<String> {
        [
            self.s3.problems(),
            self.tls.problems(),
            self.gateway.problems(),
            self.storage.problems(),
            self.storage.disk_kind_problems(&self.data_dirs()),
            self.cluster.problems(),
            self.mail.problems(),
            self.office.problems(),
            self.oidc.problems(),
            self.ldap.problems(),
            self.vault.problems(),
            self.traces.problems(),
            self.same_address_twice(),
            self.missing_trusted_proxies(),
            self.founder_without_data_disk(),
        ]
        .concat()
    }

    fn founder_without_data_disk(&self) -> Vec<String> {
        let is_metadata_disk = |directory: &PathBuf| self.storage.kind_of(directory) == Some(DiskKind::Metadata);
        let is_refused = self.data_dirs().iter().all(is_metadata_disk) && self.founds_cluster();
        let problem = "a machine that has only metadata disks cannot found a cluster: set `cluster.join` if it is a \
                       tiebreaker, or give it a data directory that is not in `storage.metadata_dirs`";
        is_refused.then(|| problem.to_owned()).into_iter().collect()
    }

    fn missing_trusted_proxies(&self) -> Vec<String> {
        let listeners =
            [("s3", self.s3.proxy_protocol), ("web", self.web.proxy_protocol), ("sftp", self.sftp.proxy_protocol)];
        let listeners =
            listeners.into_iter().filter(|(_, is_enabled)| *is_enabled && self.gateway.trusted_proxies.is_empty());
        let problem = |(listener, _)| {
            format!("`{listener}.proxy_protocol` requires `gateway.trusted_proxies`: name the load balancers there")
        };
        listeners.map(problem).collect()
    }

    fn same_address_twice(&self) -> Vec<String> {
        let same = self.s3.listen == self.web.listen && self.s3.listen.port() != 0;
        let problem =
            format!("`s3.listen` and `web.listen` are both {}: set one of them to another port", self.s3.listen);
        same.then_some(problem).into_iter().collect()
    }
}

fn read_file(inputs: &Inputs) -> Result<Vec<Assignment>, String> {
    let from_environment =
        inputs.environment.iter().find(|(name, _)| name == "ONGGI_CONFIG").map(|(_, path)| path.into());
    let named: Option<PathBuf> = inputs.file.clone().or(from_environment);
    let path = match &named {
        Some(path) => path.as_path(),
        None if Path::new(DEFAULT_FILE).exists() => Path::new(DEFAULT_FILE),
        None => return Ok(Vec::new()),
    };
    let bytes = std::fs::read(path).map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    source::from_file_bytes(path, &bytes)
}

/// Suggests the known key that is most similar to an unknown one.
fn nearest(path: &str) -> String {
    let keys = Config::keys();
    let closest = keys.iter().map(|key| (edit_distance(&key.path(), path), key.path())).min();
    match closest {
        Some((distance, key)) if distance <= 3 => format!("; did you mean `{key}`?"),
        _ => "; see `onggi config-reference`".into(),
    }
}

/// Returns the Levenshtein distance between two names.
fn edit_distance(a: &str, b: &str) -> usize {
    let b: Vec<char> = b.chars().collect();
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, a_char) in a.chars().enumerate() {
        let mut diagonal = row[0];
        row[0] = i + 1;
        for (j, b_char) in b.iter().enumerate() {
            let substituted = diagonal + usize::from(a_char != *b_char);
            diagonal = row[j + 1];
            row[j + 1] = substituted.min(row[j] + 1).min(diagonal + 1);
        }
    }
    row[b.len()]
}

#[cfg(test)]
mod config_test;
