//! `onggi server`: starts a node, reloads its configuration on SIGHUP, and stops it on SIGTERM or SIGINT.

use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use onggi_config::section::Key;
use onggi_config::{Config, Inputs};
use onggi_gateway::extension::Extension;
use onggi_minio::{Operator, ServiceAction};
use onggi_node::{MASTER_KEY_VARIABLE, Node, RestartNeeded};
use onggi_observability::export::{self, Exports};
use onggi_observability::logging::{self, LogFilter};
use onggi_services::Secret;
use onggi_tasks::jobs::Jobs;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::Mutex;

/// How long the runtime gets to pass on a signal that has already arrived.
const SIGNAL_DELAY_MAX: Duration = Duration::from_millis(10);

/// All flags except `--config`, `--set`, `--join-token`, `--replace-drive` and `--welcome` set the setting of the
/// same name; see `onggi config-reference`.
#[derive(Debug, Args)]
pub struct ServerArguments {
    /// Configuration file [default: ./onggi.toml, if it exists]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Set any setting, as SECTION.KEY=VALUE; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse_pair)]
    set: Vec<(String, String)>,
    /// Directory for the data of this machine; repeat the option to use several disks [default: ./onggi-data]
    #[arg(long, value_name = "DIR")]
    data_dir: Vec<String>,
    /// Directory on a fast disk that stores only metadata and small objects; may be repeated
    #[arg(long, value_name = "DIR")]
    metadata_dir: Vec<String>,
    /// Replace the lost disk in this directory with a new, empty one. Writes that only the lost disk had are gone.
    #[arg(long, visible_alias = "replace-disk", value_name = "DIR")]
    replace_drive: Vec<PathBuf>,
    /// Address of the S3 API [default: 127.0.0.1:9000]
    #[arg(long, value_name = "IP:PORT")]
    s3_listen: Option<String>,
    /// Serve the S3 API over HTTPS
    #[arg(long)]
    tls: bool,
    /// Region that S3 requests must be signed for [default: any]
    #[arg(long, value_name = "NAME")]
    region: Option<String>,
    /// HTTPS address of the web page, admin API, health checks and metrics [default: 127.0.0.1:9001]
    #[arg(long, value_name = "IP:PORT")]
    web_listen: Option<String>,
    /// Address for connections from other machines, which always use mutual TLS [default: 127.0.0.1:9002]
    #[arg(long, value_name = "IP:PORT")]
    peer_listen: Option<String>,
    /// Join the cluster of the machine at this address. Several addresses, separated by commas, are tried in order
    #[arg(long, value_name = "HOST:PORT")]
    join: Option<String>,
    /// Token that `onggi admin token create` printed. It is needed only at the first start
    #[arg(long, value_name = "TOKEN", env = "ONGGI_JOIN_TOKEN", hide_env_values = true, value_parser = parse_secret)]
    join_token: Option<Secret>,
    /// Failure domain of this machine, such as a rack or a room
    #[arg(long, value_name = "NAME")]
    zone: Option<String>,
    /// Name of a new cluster [default: onggi]
    #[arg(long, value_name = "NAME")]
    cluster_name: Option<String>,
    /// Log level, or log directives [default: info]
    #[arg(long, value_name = "LEVEL")]
    log: Option<String>,
    /// Log format: text or json [default: text]
    #[arg(long, value_name = "FORMAT")]
    log_format: Option<String>,
    /// Print the server's addresses, the root credentials and example commands. Do not use this option in a service,
    /// because its output is logged
    #[arg(long)]
    welcome: bool,
}

pub async fn run(arguments: ServerArguments) -> anyhow::Result<()> {
    let welcome = arguments.welcome;
    let join_token = arguments.join_token.clone();
    let replaced = arguments.replace_drive.clone();
    let inputs = arguments.inputs(&Config::keys(), std::env::vars().collect());
    serve(inputs, Options { welcome, join_token, replaced, ..Options::default() }).await
}

/// Starts with MinIO's arguments and environment.
pub async fn run_as_minio(start: onggi_minio::Start) -> anyhow::Result<()> {
    // A node reads the master key only from its environment, so the process executes itself again with the variable
    // set.
    if let Some(key) = start.master_key
        && std::env::var_os(MASTER_KEY_VARIABLE).is_none()
    {
        return Err(same_command()?.env(MASTER_KEY_VARIABLE, key.expose()).exec().into());
    }
    let operator = start.endpoints.operator.clone();
    if operator.catch_up().await {
        return Err(same_command()?.exec().into());
    }
    operator.check_settings_with(check_config);
    let extension = Some(Arc::new(start.endpoints) as _);
    serve(start.inputs, Options { extension, operator: Some(operator), warnings: start.ignored, ..Options::default() })
        .await
}

/// The inputs of a start other than the settings.
#[derive(Default)]
struct Options {
    welcome: bool,
    join_token: Option<Secret>,
    replaced: Vec<PathBuf>,
    extension: Option<Arc<dyn Extension>>,
    operator: Option<Arc<Operator>>,
    warnings: Vec<String>,
}

async fn serve(inputs: Inputs, options: Options) -> anyhow::Result<()> {
    let Options { welcome, join_token, replaced, extension, operator, mut warnings } = options;
    let config = Config::load(&inputs)?;
    if extension.is_none() {
        warnings.extend(onggi_minio::check_own_start(&config.data_dirs())?);
    }
    Exports::new(&config.audit, &config.traces)?.start()?;
    let log = logging::init(&config.observability, onggi_cluster::LOG_DIRECTIVES).map_err(anyhow::Error::msg)?;
    warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    // Installed before the node starts, so that SIGTERM also stops a slow start, and SIGHUP does not end the process.
    let hangup = signal(SignalKind::hangup()).context("cannot listen for SIGHUP")?;
    let reloader = Arc::new(Mutex::new(Reloader { hangup, inputs, running: config.clone(), log }));
    let jobs = Jobs::default();
    jobs.spawn_resumable("configuration reload", reloader, |reloader| async move { reloader.lock().await.run().await });
    let mut terminate = signal(SignalKind::terminate()).context("cannot listen for SIGTERM")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("cannot listen for SIGINT")?;
    let node = tokio::select! {
        node = Node::start(config, join_token, &replaced, extension) => match node {
            Err(error) if error.is::<RestartNeeded>() => {
                export::flush().await;
                if pending_stop(&mut terminate, &mut interrupt).await.is_some() {
                    return Ok(());
                }
                return Err(anyhow::Error::new(same_command()?.exec()).context(RestartNeeded));
            }
            node => node?,
        },
        _ = terminate.recv() => return Ok(()),
        _ = interrupt.recv() => return Ok(()),
    };
    let restart = node.restart();
    let mut import = node.import();
    let mut is_ready = false;
    let (s3, web) = node.addresses();
    let mut has_banner = false;
    let mut banner = std::pin::pin!(async {
        if let Some(operator) = &operator {
            operator.announce(s3, web).await;
        }
    });
    let mut requested = std::pin::pin!(async {
        let Some(operator) = &operator else { return std::future::pending().await };
        operator.requested_action().await
    });
    let stopped_by = loop {
        tokio::select! {
            imported = &mut import, if !is_ready => match imported {
                Ok(()) => {
                    is_ready = true;
                    node.announce(welcome);
                }
                Err(error) => break Err(error),
            },
            () = &mut banner, if is_ready && !has_banner => has_banner = true,
            action = &mut requested => {
                tracing::info!(?action, "`mc admin service`: stopping");
                drop(import);
                // The socket stays open during a restart, so that clients wait instead of being refused.
                let socket = if action == ServiceAction::Restart { Some(node.s3_socket()?) } else { None };
                node.stop().await;
                export::flush().await;
                let Some(socket) = socket else { return Ok(()) };
                if let Some(name) = pending_stop(&mut terminate, &mut interrupt).await {
                    tracing::info!("{name}: not restarting");
                    return Ok(());
                }
                return Err(same_command()?.stdin(socket).exec().into());
            }
            _ = terminate.recv() => break Ok("SIGTERM"),
            _ = interrupt.recv() => break Ok("SIGINT"),
            () = restart.cancelled() => {
                export::flush().await;
                if let Some(name) = pending_stop(&mut terminate, &mut interrupt).await {
                    break Ok(name);
                }
                return Err(restart_process(&node));
            }
            failed = node.failed() => break Err(failed),
        }
    };
    drop(import);
    match stopped_by {
        Ok(name) => tracing::info!("{name}: stopping"),
        Err(failed) => {
            node.stop().await;
            export::flush().await;
            return Err(failed);
        }
    }
    tokio::select! {
        () = node.wind_down() => {}
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
    }
    node.stop().await;
    export::flush().await;
    Ok(())
}

/// Returns the name of a signal to stop that has arrived meanwhile. A process that replaces itself would lose it.
async fn pending_stop(terminate: &mut Signal, interrupt: &mut Signal) -> Option<&'static str> {
    tokio::select! {
        biased;
        _ = terminate.recv() => Some("SIGTERM"),
        _ = interrupt.recv() => Some("SIGINT"),
        () = tokio::time::sleep(SIGNAL_DELAY_MAX) => None,
    }
}

/// `onggi config check`: finds what would stop a start with these arguments, and prints the settings that are not the
/// default.
pub fn check(arguments: ServerArguments) -> anyhow::Result<()> {
    let config = Config::load(&arguments.inputs(&Config::keys(), std::env::vars().collect()))?;
    check_config(&config)?;
    for (key, _) in config.settings().iter().zip(Config::keys()).filter(|(key, default)| key.value != default.value) {
        println!("{} = {}", key.path(), key.value);
    }
    println!("the configuration is valid");
    Ok(())
}

fn check_config(config: &Config) -> anyhow::Result<()> {
    logging::check(&config.observability).map_err(anyhow::Error::msg)?;
    Exports::new(&config.audit, &config.traces)?;
    onggi_node::check(config)
}

/// Replaces the process by a new one with the same arguments. As after a kill, nothing that was acknowledged is lost.
/// Returns only if the replacement fails, and the supervisor then has to start the process.
fn restart_process(node: &Node) -> anyhow::Error {
    let replace = || Ok(same_command()?.stdin(node.s3_socket()?).exec());
    let (Ok(error) | Err(error)): std::io::Result<_> = replace();
    anyhow::Error::new(error).context("the process has to be started again, and cannot do it by itself")
}

fn same_command() -> std::io::Result<Command> {
    let mut command = Command::new(std::env::current_exe()?);
    let mut arguments = std::env::args_os();
    command.arg0(arguments.next().unwrap_or_default()).args(arguments);
    Ok(command)
}

/// Reloads the configuration on each SIGHUP. Log settings take effect at once; changed settings that need a restart
/// are logged. Certificates are reloaded by `gateway::tls`.
struct Reloader {
    hangup: Signal,
    inputs: Inputs,
    running: Config,
    log: LogFilter,
}

impl Reloader {
    async fn run(&mut self) {
        while self.hangup.recv().await.is_some() {
            if let Err(error) = self.reload() {
                tracing::error!(error, "SIGHUP: cannot load the configuration; keeping the previous one");
            }
        }
    }

    fn reload(&self) -> Result<(), String> {
        let config = Config::load(&self.inputs).map_err(|error| error.to_string())?;
        self.log.change(&config.observability)?;
        let mut changed = self.running.differences(&config);
        changed.retain(|key| !["observability.log", "observability.access_log"].contains(&key.as_str()));
        tracing::info!("SIGHUP: reloaded the certificates and the log settings");
        if !changed.is_empty() {
            tracing::warn!(settings = changed.join(", "), "these settings have changed and need a restart");
        }
        Ok(())
    }
}

impl ServerArguments {
    fn inputs(self, keys: &[Key], environment: Vec<(String, String)>) -> Inputs {
        let mut data_dirs = self.data_dir.into_iter();
        let named = [
            ("--data-dir", data_dirs.next()),
            ("--metadata-dir", Some(self.metadata_dir.join(",")).filter(|list| !list.is_empty())),
            ("--s3-listen", self.s3_listen),
            ("--tls", self.tls.then(|| "true".to_string())),
            ("--region", self.region),
            ("--web-listen", self.web_listen),
            ("--peer-listen", self.peer_listen),
            ("--join", self.join),
            ("--zone", self.zone),
            ("--cluster-name", self.cluster_name),
            ("--log", self.log),
            ("--log-format", self.log_format),
        ];
        let mut flags: Vec<_> =
            self.set.into_iter().map(|(path, text)| (format!("--set {path}"), path, text)).collect();
        let more: Vec<String> = data_dirs.collect();
        if !more.is_empty() {
            flags.push(("--data-dir".to_string(), "storage.more_data_dirs".to_string(), more.join(",")));
        }
        for (flag, text) in named {
            let key = keys.iter().find(|key| key.flag == Some(flag));
            if let (Some(key), Some(text)) = (key, text) {
                flags.push((flag.to_string(), key.path(), text));
            }
        }
        Inputs { file: self.config, environment, flags }
    }
}

/// The join token is not a setting, because secrets do not belong in the configuration file.
fn parse_secret(text: &str) -> Result<Secret, String> {
    Ok(Secret::new(text))
}

fn parse_pair(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or("expected SECTION.KEY=VALUE, like gateway.requests_max=500")?;
    Ok((key.to_string(), value.to_string()))
}
