//! `minio server …`: converts MinIO's arguments to Onggi's settings.
//!
//! This module recognizes MinIO's command line, and determines the addresses, the certificates and the data
//! directories.
//!
//! Invariant: a directory that MinIO wrote is never served as an empty store.

mod brokers;
mod config_file;
mod environment;
mod external;
mod flags;
mod ldap;
pub mod trial;
mod volumes;

use std::ffi::OsString;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use clap::Parser;
use onggi_config::setting::Setting;
use onggi_config::{Config, Inputs};
use onggi_minio_data::{MinioData, Secrets};
use onggi_services::Secret;

use crate::Endpoints;
use crate::hosts::{Goal, Hosts};
use crate::operator::Operator;
use crate::operator::banner::Banner;
use crate::operator::store::Store;
use crate::operator::subsystems::{self, Targets};
use crate::setup::{DEFAULT_CREDENTIAL, NewBucket, Setup};
use crate::start::config_file::ConfigFile;
use crate::start::environment::Environment;
pub(crate) use crate::start::environment::switch;
pub use crate::start::flags::parse_duration;
use crate::start::trial::Trial;
use crate::start::volumes::{MultiHost, Volumes};
use crate::takeover::{self, Takeover};

/// The folder in each directory that holds Onggi's files. No bucket can have this name.
pub const OWN_FOLDER: &str = ".onggi";
const S3_PORT: u16 = 9000;
const CONSOLE_PORT: u16 = 9001;
/// Hosts of a list reach each other at the S3 port plus this, so that the port is the same after each start.
const PEER_PORT_OFFSET: u16 = 10_000;
const ANY_LOCAL_PORT: &str = "127.0.0.1:0";
/// The origins of settings that Onggi's own environment variables do not override, because Onggi's container image sets
/// those variables.
const PRIORITY_ORIGINS: [&str; 4] = ["the directories", "--address", "--console-address", "MINIO_BROWSER"];

#[derive(Debug, Parser)]
#[command(name = "minio", about = "Onggi, started with MinIO's arguments", args_override_self = true)]
struct Arguments {
    #[arg(value_parser = ["server"])]
    command: String,
    /// Data directories, like /data, /disk{1...4} or http://host{1...4}/data [default: MINIO_VOLUMES]
    #[arg(value_name = "DIR")]
    directories: Vec<String>,
    /// Address of the S3 API [default: :9000]
    #[arg(long, value_name = "HOST:PORT")]
    address: Option<String>,
    /// Address of the web page [default: :9001 if it is free and S3 has :9000, else any port]
    #[arg(long, value_name = "HOST:PORT")]
    console_address: Option<String>,
    /// Directory with public.crt and private.key [default: ~/.minio/certs]
    #[arg(long, short = 'S', value_name = "DIR")]
    certs_dir: Option<PathBuf>,
    #[arg(long, short = 'C', hide = true)]
    config_dir: Option<PathBuf>,
    /// Write logs as JSON
    #[arg(long)]
    json: bool,
    /// YAML file with the addresses, the directories and root's credentials [default: MINIO_CONFIG]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Do not print MinIO's start-up lines
    #[arg(long, short)]
    quiet: bool,
    #[arg(long, hide = true)]
    anonymous: bool,
    // This flag is ignored, because it asks for the default.
    #[arg(long, hide = true)]
    compat: bool,
    /// Do not compute the MD5 of an upload that has no Content-MD5
    #[arg(long)]
    no_compat: bool,
    #[arg(skip)]
    more: flags::Given,
}

impl Arguments {
    fn has_yaml_file(&self) -> bool {
        let extension = self.config.as_ref().and_then(|path| path.extension()?.to_str());
        matches!(extension, Some("yaml" | "yml"))
    }

    /// Reads the file of `--config`. It takes precedence over flags, but not over root's variables.
    fn read_config_file(&mut self, environment: &mut Environment) -> Result<()> {
        let from_variable = environment.take("MINIO_CONFIG").map(PathBuf::from);
        let Some(path) = self.config.take().or(from_variable) else { return Ok(()) };
        let file = ConfigFile::read(&path)?;
        self.address = file.address.or(self.address.take());
        self.console_address = file.console_address.or(self.console_address.take());
        self.certs_dir = file.certs_dir.or(self.certs_dir.take());
        if !file.directories.is_empty() {
            self.directories = file.directories;
        }
        environment.add_defaults(file.variables);
        Ok(())
    }
}

/// What a node needs in order to start in MinIO's place.
pub struct Start {
    pub inputs: Inputs,
    pub endpoints: Endpoints,
    /// One warning for each argument or variable that has no effect.
    pub ignored: Vec<String>,
    /// The master key that is derived from `MINIO_KMS_SECRET_KEY`, in hex.
    pub master_key: Option<Secret>,
}

/// Settings, each as its origin (the argument or variable that it came from), its path and its value.
#[derive(Clone, Default)]
struct Settings(Vec<(String, String, String)>);

impl Settings {
    fn set(&mut self, origin: &str, path: &str, value: impl ToString) {
        self.0.retain(|(_, earlier, _)| earlier != path);
        self.0.push((origin.to_owned(), path.to_owned(), value.to_string()));
    }

    /// Converts the settings to configuration inputs. Onggi's own variables take precedence, except over directories
    /// and addresses that were given explicitly.
    fn into_inputs(mut self, environment: Vec<(String, String)>) -> Inputs {
        for key in Config::keys() {
            if environment.iter().any(|(name, _)| *name == key.environment_variable()) {
                self.0.retain(|(origin, path, _)| *path != key.path() || PRIORITY_ORIGINS.contains(&origin.as_str()));
            }
        }
        Inputs { file: None, environment, flags: self.0 }
    }
}

impl Start {
    /// Parses the arguments, which begin with the program. Returns `None` if they are not a `minio server` command.
    /// `is_own` says whether Onggi's own command line accepts them.
    pub fn parse<E>(arguments: &[OsString], is_own: bool, environment: impl FnOnce() -> E) -> Option<Result<Self>>
    where
        E: IntoIterator<Item = (String, String)>,
    {
        let is_minio = |at: &usize| arguments.get(*at).is_some_and(|word| Path::new(word).ends_with("minio"));
        // The entry script of MinIO's image accepts the command with or without the word `minio`.
        let name_at = [1, 0].into_iter().find(is_minio);
        let words = &arguments[name_at.unwrap_or(0)..];
        let (rest, more) = flags::extract(words);
        match Arguments::try_parse_from(rest) {
            // Both command lines have `--config`, so the type of the file decides.
            Ok(parsed) if is_own && parsed.config.is_some() && !parsed.has_yaml_file() => None,
            Ok(parsed) if name_at.is_some() || !is_own || parsed.has_yaml_file() => {
                Some(Self::new(Arguments { more, ..parsed }, environment().into_iter().collect()))
            }
            Err(error) if name_at.is_some() && !is_own && error.use_stderr() => {
                words.iter().any(|word| word == "server").then(|| Err(error.into()))
            }
            _ => None,
        }
    }

    fn new(arguments: Arguments, variables: Vec<(String, String)>) -> Result<Self> {
        let mut stored = Vec::new();
        Self::translate(arguments, variables, &mut stored).map_err(|error| with_override_advice(error, &stored))
    }

    /// Converts the arguments and variables. `stored` receives the names of the variables that stand for settings of
    /// `mc admin config`.
    fn translate(mut arguments: Arguments, variables: Vec<(String, String)>, stored: &mut Vec<String>) -> Result<Self> {
        let mut environment = Environment::new(&variables)?;
        arguments.read_config_file(&mut environment)?;
        let mut settings = Settings::default();
        let volumes = environment.take("MINIO_VOLUMES").unwrap_or_default();
        let patterns: Vec<&str> = if arguments.directories.is_empty() {
            volumes.split_whitespace().collect()
        } else {
            arguments.directories.iter().map(String::as_str).collect()
        };
        let given = arguments.address.clone().or(environment.take("MINIO_ADDRESS"));
        let origin = if given.is_some() { "--address" } else { "MinIO's defaults" };
        let s3 = address(&given.unwrap_or(format!(":{S3_PORT}"))).context("--address")?;
        settings.set(origin, "s3.listen", s3);
        let Volumes { directories, multi_host } = Volumes::parse(&patterns, s3)?;
        let data_dirs: Vec<String> = directories.iter().map(|directory| data_dir(directory)).collect::<Result<_>>()?;
        settings.set("the directories", "data_dir", &data_dirs[0]);
        settings.set("the directories", "storage.more_data_dirs", data_dirs[1..].join(","));
        if arguments.json {
            settings.set("--json", "observability.log_format", "json");
        }
        if arguments.no_compat {
            settings.set("--no-compat", "s3.etag", "opaque");
        }
        let home = arguments.config_dir.clone().or_else(|| Some(Path::new(&environment.home()?).join(".minio")));
        let certs = arguments.certs_dir.clone().or(home.map(|home| home.join("certs"))).unwrap_or_default();
        let allows_plain_http = listen(&arguments, s3, &certs, &mut environment, &mut settings)?;
        let mut ignored = Vec::new();
        flags::translate(&arguments.more, &mut environment, &mut settings, &mut ignored)?;
        if arguments.anonymous {
            ignored.push("--anonymous: the log has no secrets, but it may name buckets, objects and hosts".to_owned());
        }
        let authority = external::authorities(&certs, &mut settings, &mut ignored)?;
        environment.read_secrets()?;
        let trial = Trial {
            environment: environment.clone(),
            settings: settings.clone(),
            variables: variables.clone(),
            disks: multi_host.as_ref().map_or(data_dirs.len(), |multi_host| multi_host.disks_max),
            hosts: multi_host.as_ref().map(|multi_host| multi_host.list.origins.len()),
        };
        let store = Store::open(data_dirs.iter().map(PathBuf::from).collect(), environment.kms_key())?;
        let mut minios = Targets::new();
        if multi_host.is_none() && directories.iter().any(|directory| onggi_minio_data::holds_data(directory)) {
            minios = minios_settings(&directories, environment.secrets()?, &mut ignored);
        }
        let own = store.targets();
        let config = subsystems::inherited_config(&minios, &own);
        *stored = environment.add_defaults(subsystems::own_variables(&own));
        let inherited = environment.add_defaults(config.variables);
        stored.extend_from_slice(&inherited);
        ignored.extend(config.ignored);
        ignored.extend(subsystems::without_effect(&own));
        let trusted = authority.as_ref().map(std::fs::read_to_string).transpose()?;
        let mut setup = match multi_host {
            None => environment.translate(data_dirs.len(), &mut settings)?,
            Some(multi_host) => {
                let goal = configure_host_list(&multi_host, s3, &variables, &mut environment, &mut settings)?;
                // The number of disks is 0 here, because the parity has already been translated for hosts.
                let setup = environment.translate(0, &mut settings)?;
                let data_dirs = data_dirs.iter().map(PathBuf::from).collect();
                let hosts = Hosts::new(multi_host.list, goal, data_dirs, authority, &setup.root)?;
                Setup { hosts: Some(hosts), ..setup }
            }
        };
        ensure!(
            setup.root.secret.expose() != DEFAULT_CREDENTIAL || data_dirs[0].ends_with(OWN_FOLDER),
            "{} was made with Onggi's own command line, and would get MinIO's default password: write --data-dir before \
             it, or set MINIO_ROOT_USER and MINIO_ROOT_PASSWORD",
            data_dirs[0]
        );
        setup.authority = trusted;
        setup.has_provider = external::openid(&mut environment, &mut settings, &mut ignored)?;
        ldap::translate(&mut environment, &mut settings, &mut ignored, &mut setup)?;
        // A machine that is told to join a cluster takes the dialect that the cluster has.
        let joins = variables.iter().any(|(name, value)| name == "ONGGI_CLUSTER_JOIN" && !value.is_empty());
        setup.keeps_dialect = joins || !data_dirs.iter().all(|data_dir| data_dir.ends_with(OWN_FOLDER));
        external::web_origin(&mut environment, &mut settings, &mut ignored);
        external::audit(&mut environment, &mut settings, &mut ignored)?;
        let master_key = environment.master_key(&mut setup)?;
        setup.takeover = match &setup.hosts {
            Some(hosts) => Some(Takeover::for_host_list(&directories, hosts.link.clone(), environment.secrets()?)?),
            None => Takeover::find(&directories, environment.secrets()?)?,
        };
        if directories.iter().any(|directory| onggi_minio_data::holds_data(directory)) {
            setup.minio_files = Some((directories.clone(), environment.secrets()?));
        }
        if let Some(takeover) = &mut setup.takeover {
            takeover.inherited = inherited;
            takeover.authority.clone_from(&setup.authority);
            if takeover.has_loopback_tier {
                settings.set("MinIO's tiers", "remotes.allowed_networks", "127.0.0.0/8,::1/128");
            }
        }
        setup.buckets.extend(match setup.takeover.as_ref().filter(|takeover| !takeover.is_idle()) {
            Some(takeover) => takeover.exclude_minio_folders(buckets_from_folders(&directories[0], &mut Vec::new())),
            None => buckets_from_folders(&directories[0], &mut ignored),
        });
        let with_key = data_dirs.iter().find(|data_dir| Path::new(data_dir).join("master-key").exists());
        if let Some(data_dir) = with_key
            && master_key.is_some()
        {
            let takeover_advice = setup.takeover.as_ref().map(Takeover::late_key_advice).unwrap_or_default();
            bail!(
                "MINIO_KMS_SECRET_KEY would not protect this store, which was first started without it, and has its \
                 master key in {data_dir}: start without the variable, and see `onggi admin master-key`{takeover_advice}"
            );
        }
        ignored.extend(environment.into_warnings()?);
        let banner = Banner {
            is_quiet: arguments.quiet,
            is_json: arguments.json,
            has_tls: settings.0.iter().any(|(_, path, _)| path == "s3.tls"),
            has_web_page: !settings.0.iter().any(|(origin, _, _)| origin == "MINIO_BROWSER"),
        };
        let link = setup.hosts.as_ref().map(|hosts| hosts.link.clone());
        let operator = Operator::new(store, minios, trial, link, banner, s3);
        let endpoints = Endpoints::new(Setup { allows_plain_http, ..setup }, operator);
        Ok(Self { inputs: settings.into_inputs(variables), endpoints, ignored, master_key })
    }
}

/// Adds the way out to an error that names one of the variables in `stored`, which stand for stored settings.
pub fn with_override_advice(error: anyhow::Error, stored: &[String]) -> anyhow::Error {
    let text = format!("{error:#}");
    match stored.iter().find(|name| text.contains(name.as_str())) {
        Some(name) => error.context(format!(
            "{name} stands for a setting of `mc admin config`; to override that, set the variable to `off` or `on`"
        )),
        None => error,
    }
}

/// Reads the secrets that decrypt MinIO's files from the environment of this process, in the same way as startup does.
pub fn secrets() -> Result<Secrets> {
    let texts = |(name, value): (OsString, OsString)| name.into_string().ok().zip(value.into_string().ok());
    let variables: Vec<(String, String)> = std::env::vars_os().filter_map(texts).collect();
    Environment::new(&variables)?.only_secrets()
}

/// Reads what `mc admin config` has set in MinIO's files.
fn minios_settings(directories: &[PathBuf], secrets: Secrets, ignored: &mut Vec<String>) -> Targets {
    match MinioData::open(directories, secrets).and_then(|data| data.config()) {
        Ok(document) => subsystems::from_json(&document),
        Err(error) => {
            ignored.push(format!("what `mc admin config` has set is ignored: {error:#}"));
            Targets::new()
        }
    }
}

/// Sets the peer address for a list of hosts. Returns what the new cluster must reach before it serves.
fn configure_host_list(
    multi_host: &MultiHost,
    s3: SocketAddr,
    variables: &[(String, String)],
    environment: &mut Environment,
    settings: &mut Settings,
) -> Result<Goal> {
    let onggi_variable =
        |variable: &str| variables.iter().find(|(name, _)| name == variable).map(|(_, value)| value.as_str());
    let scheme = if settings.0.iter().any(|(_, path, _)| path == "s3.tls") { "https://" } else { "http://" };
    ensure!(
        multi_host.list.origins.iter().all(|origin| origin.starts_with(scheme)),
        "all machines must begin with {scheme} here: they have https:// if --certs-dir has a certificate, else http://"
    );
    let default_port = s3.port().checked_add(PEER_PORT_OFFSET).unwrap_or_else(|| s3.port() - PEER_PORT_OFFSET);
    let chosen = onggi_variable("ONGGI_CLUSTER_PEER_LISTEN").and_then(|address| address.parse::<SocketAddr>().ok());
    let port = chosen.map_or(default_port, |address| address.port());
    settings.set("the list of hosts", "cluster.peer_listen", SocketAddr::new(s3.ip(), port));
    settings.set("the list of hosts", "cluster.peer_advertise", format!("{}:{port}", multi_host.own_name));
    if multi_host.list.origins.len() == 2 {
        settings.set("the list of hosts", "cluster.mirror_after", "0s");
        environment.mirror_parity()?;
        // If the operator has postponed the mirror, the start must not wait for it.
        let is_postponed = onggi_variable("ONGGI_CLUSTER_MIRROR_AFTER")
            .is_some_and(|text| Duration::parse(text).is_ok_and(|delay| !delay.is_zero()));
        let disks_min = multi_host.disks_min as u64;
        return Ok(if is_postponed { Goal::HostsMayFail(0) } else { Goal::Mirror { disks_min } });
    }
    // However late the third host is, the first two must not settle on a layout for two.
    settings.set("the list of hosts", "cluster.mirror_after", "3650d");
    let hosts_may_fail = environment.hosts_may_fail(multi_host.list.origins.len(), multi_host.disks_max, settings)?;
    // Onggi's own variable takes precedence, and the start must not wait for more than it asks for.
    Ok(Goal::HostsMayFail(match onggi_variable("ONGGI_STORAGE_FAILURES_TO_TOLERATE") {
        None => hosts_may_fail,
        Some(failures) => {
            let by_default = if multi_host.list.origins.len() >= 6 { 2 } else { 1 };
            hosts_may_fail.min(failures.parse().unwrap_or(by_default))
        }
    }))
}

fn data_dir(directory: &Path) -> Result<String> {
    // A store that was created with Onggi's own command line is used in place.
    let is_own = ["drive.json", "rocks/CURRENT"].iter().any(|file| directory.join(file).exists());
    let is_own = is_own && !directory.join(OWN_FOLDER).exists();
    ensure!(
        !is_own || !takeover::has_files(directory),
        "{} holds MinIO's data beside a store of Onggi's own command line: start with --data-dir, and import the data \
         (docs/cookbook/from-minio.md)",
        directory.display()
    );
    Ok(if is_own { directory.to_owned() } else { directory.join(OWN_FOLDER) }.display().to_string())
}

/// Returns the buckets that entry scripts have made with `mkdir`.
fn buckets_from_folders(directory: &Path, ignored: &mut Vec<String>) -> Vec<NewBucket> {
    let is_own = data_dir(directory).is_ok_and(|data_dir| Path::new(&data_dir) == directory);
    if is_own {
        return Vec::new();
    }
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let mut buckets = Vec::new();
    for entry in entries.filter(|entry| entry.path().is_dir()) {
        let Some(bucket) = entry.file_name().to_str().and_then(|name| NewBucket::parse(name).ok()) else { continue };
        if std::fs::read_dir(entry.path()).is_ok_and(|mut files| files.next().is_some()) {
            ignored.push(format!("the files in {} are not objects of the bucket: upload them", entry.path().display()));
        }
        buckets.push(bucket);
    }
    buckets
}

/// Sets the addresses and the certificate. Returns whether other machines can connect without TLS.
fn listen(
    arguments: &Arguments,
    s3: SocketAddr,
    certs: &Path,
    environment: &mut Environment,
    settings: &mut Settings,
) -> Result<bool> {
    let given = arguments.console_address.clone().or(environment.take("MINIO_CONSOLE_ADDRESS"));
    let origin = if given.is_some() { "--console-address" } else { "MinIO's defaults" };
    let console = match given {
        Some(console) => address(&console).context("--console-address")?,
        None if s3.port() == S3_PORT && TcpListener::bind((s3.ip(), CONSOLE_PORT)).is_ok() => {
            SocketAddr::new(s3.ip(), CONSOLE_PORT)
        }
        None => SocketAddr::new(s3.ip(), 0),
    };
    match environment.switch("MINIO_BROWSER")? {
        Some(false) => settings.set("MINIO_BROWSER", "web.listen", ANY_LOCAL_PORT),
        _ => settings.set(origin, "web.listen", console),
    }
    // MinIO has no third port, so any fixed port might be in use by another program.
    settings.set("the arguments", "cluster.peer_listen", ANY_LOCAL_PORT);

    let certificate = certs.join("public.crt");
    let private_key = certs.join("private.key");
    // If only one of the two files exists, or a file cannot be checked, that is a mistake and must not result in plain
    // HTTP.
    let is_explicit = arguments.certs_dir.is_some();
    let has_tls = [&certificate, &private_key].iter().any(|file| file.try_exists().unwrap_or(is_explicit));
    if has_tls {
        settings.set("--certs-dir", "tls.certificate", certificate.display());
        settings.set("--certs-dir", "tls.private_key", private_key.display());
        settings.set("--certs-dir", "s3.tls", true);
    } else {
        settings.set("the arguments", "s3.plain_http", true);
        settings.set("the arguments", "web.plain_http", true);
    }
    Ok(!has_tls && [s3, console].iter().any(|address| !address.ip().is_loopback()))
}

/// Parses `HOST:PORT`. Without a host, it stands for all addresses of IPv4 and IPv6.
fn address(text: &str) -> Result<SocketAddr> {
    let invalid = || format!("`{text}` is not an address like :9000 or 127.0.0.1:9000");
    if let Some(port) = text.strip_prefix(':') {
        let is_dual_stack = std::fs::read("/proc/sys/net/ipv6/bindv6only").is_ok_and(|only| only.starts_with(b"0"));
        let all = if is_dual_stack { Ipv6Addr::UNSPECIFIED.into() } else { Ipv4Addr::UNSPECIFIED.into() };
        return Ok(SocketAddr::new(all, port.parse().with_context(invalid)?));
    }
    text.to_socket_addrs().with_context(invalid)?.min_by_key(SocketAddr::is_ipv6).with_context(invalid)
}

#[cfg(test)]
mod start_test;
