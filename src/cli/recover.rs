//! `onggi recover`: repairs the files of stopped nodes. Groups without a majority continue from one surviving replica
//! (docs/internals/consensus.md), and root gets new credentials. Only `survivor` also works on a running machine.
//!
//! This module reads and writes the report and plan files. `onggi_cluster::recovery` decides which replica takes over.

mod survivor;

use std::collections::BTreeSet;
use std::io::IsTerminal;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use clap::{Args, Subcommand};
use onggi_admin::root_credentials;
use onggi_cli_support::output;
use onggi_cluster::id::NodeId;
use onggi_cluster::recovery::{self, DiskReport, Plan};
use onggi_formats::text::counted;
use onggi_node::{load_identity, update_fence_after_recovery};
use onggi_services::KeyPair;
use onggi_storage_engine::env::{Environment, ProcessLock};
use onggi_storage_engine::{EngineOptions, StorageEngine};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// Format version of report files and plan files.
const FORMAT: u32 = 1;

#[derive(Debug, Subcommand)]
pub enum RecoverCommand {
    /// Print which groups are on the disks of a stopped machine, as input for `plan`. This changes nothing
    Report {
        #[command(flatten)]
        drives: DataDirs,
    },
    /// For each group without a majority, choose the disk on which it continues. This changes nothing
    Plan {
        /// Numbers of the disks that are permanently lost, like 2,3
        #[arg(long, value_name = "NODES", value_delimiter = ',', required = true)]
        lost: Vec<u64>,
        /// Reports of all remaining machines
        #[arg(required = true, value_name = "REPORT")]
        reports: Vec<PathBuf>,
    },
    /// Apply the plan to the disks of a stopped machine
    Apply {
        #[command(flatten)]
        drives: DataDirs,
        /// Confirm that data stored only on the lost disks is discarded, including large objects with too few shards left
        #[arg(long, required = true)]
        accept_loss: bool,
        plan: PathBuf,
    },
    /// Let this machine continue without the other one, in a cluster of two machines without a tiebreaker. The server
    /// may be running or stopped
    Survivor {
        /// Data directory of this machine; repeat the option if it has several disks
        #[arg(long, value_name = "DIR", env = "ONGGI_DATA_DIR", default_value = "./onggi-data")]
        data_dir: Vec<PathBuf>,
        /// Confirm that the other machine is off and has not continued alone. Without this option, the command only
        /// prints the risks
        #[arg(long)]
        accept_risk: bool,
    },
    /// Reset the access key and password of the root user. The new credentials become valid when the stopped machine
    /// starts again
    Root {
        /// Data directory of the stopped machine
        #[arg(long, value_name = "DIR", env = "ONGGI_DATA_DIR", default_value = "./onggi-data")]
        data_dir: PathBuf,
    },
}

#[derive(Debug, Args)]
pub struct DataDirs {
    /// Data directory of the stopped machine; repeat the option if it has several disks
    #[arg(long, value_name = "DIR", env = "ONGGI_DATA_DIR", default_value = "./onggi-data")]
    data_dir: Vec<PathBuf>,
}

#[derive(Serialize, Deserialize)]
struct ReportFile {
    format: u32,
    drives: Vec<DiskReport>,
}

#[derive(Serialize, Deserialize)]
struct PlanFile {
    format: u32,
    plan: Plan,
}

/// Runs a recovery command. Reports and plans go to standard output, and their descriptions to standard error.
pub async fn run(command: RecoverCommand) -> Result<()> {
    match command {
        RecoverCommand::Report { drives } => {
            let mut reports = Vec::new();
            for data_dir in &drives.data_dir {
                let disk = StoppedDisk::open(data_dir).await?;
                let report = DiskReport::read(&disk.engine, disk.node).await;
                disk.engine.close().await?;
                reports.push(report?);
            }
            output::print_json(&ReportFile { format: FORMAT, drives: reports })
        }
        RecoverCommand::Plan { lost, reports } => {
            let mut drives = Vec::new();
            for path in &reports {
                let file: ReportFile = read(path)?;
                ensure!(file.format == FORMAT, "{} was written by an incompatible release of onggi", path.display());
                drives.extend(file.drives);
            }
            let plan = recovery::plan(&drives, &BTreeSet::from_iter(lost))?;
            plan.check_level()?;
            eprint!("{}", description(&plan));
            output::print_json(&PlanFile { format: FORMAT, plan })
        }
        RecoverCommand::Apply { drives, accept_loss: _, plan: path } => {
            let file: PlanFile = read(&path)?;
            ensure!(file.format == FORMAT, "{} was written by an incompatible release of onggi", path.display());
            file.plan.check_level()?;
            eprint!("{}", unreadable_data(&file.plan));
            for data_dir in &drives.data_dir {
                let disk = StoppedDisk::open(data_dir).await?;
                let applied = disk.apply(&file.plan, data_dir).await;
                disk.engine.close().await?;
                eprint!("{}", applied?);
                // A damaged fence must not keep the other disks from being recovered.
                if let Err(error) = update_fence_after_recovery(data_dir, &file.plan) {
                    eprintln!("the plan is applied, but the fence cannot be updated: {error:#}");
                }
            }
            Ok(())
        }
        RecoverCommand::Survivor { data_dir, accept_risk } => survivor::run(&data_dir, accept_risk).await,
        RecoverCommand::Root { data_dir } => recover_root(&data_dir),
    }
}

/// Writes new root credentials, which the node proposes to the cluster when it starts. This gives nobody new rights,
/// because whoever can write to the data directory already has the node's identity and the master key.
fn recover_root(data_dir: &Path) -> Result<()> {
    load_identity(data_dir)?;
    let _stopped =
        ProcessLock::take(&data_dir.join("LOCK")).with_context(|| format!("cannot lock {}", data_dir.display()))?;
    let credentials = KeyPair::generate();
    let path = root_credentials::recover(data_dir, &credentials)?;
    // This command may run as root while the server runs as another user.
    let owner = data_dir.metadata().with_context(|| format!("cannot read the owner of {}", data_dir.display()))?;
    std::os::unix::fs::chown(&path, Some(owner.uid()), Some(owner.gid()))
        .with_context(|| format!("cannot change the owner of {} to the user that runs the server", path.display()))?;
    if std::io::stdout().is_terminal() {
        print!("access key  {}\nsecret key  {}\n\n", credentials.access_key, credentials.secret.expose());
    }
    println!(
        "Start the server now. When a majority of its cluster is up, the root user gets this access key, and the secret key as the password \
         for the web page, and loses its second factors. Other access keys of root stay valid; list them with `onggi admin key list root`. The credentials are stored \
         in {} now and in {} from then on (mode 0600).",
        path.display(),
        root_credentials::path(data_dir).display()
    );
    Ok(())
}

/// The data directory of a stopped node. No node can use it while it is open.
struct StoppedDisk {
    node: NodeId,
    cluster: String,
    engine: StorageEngine,
}

impl StoppedDisk {
    async fn open(data_dir: &Path) -> Result<Self> {
        // Checked first, because opening the storage engine would initialize an empty directory.
        let identity = load_identity(data_dir)?;
        let engine = StorageEngine::open(EngineOptions::new(data_dir.to_path_buf()), Environment::real()).await;
        let engine = engine.with_context(|| format!("cannot open the data directory {}", data_dir.display()))?;
        Ok(Self { node: identity.node, cluster: hex::encode(identity.cluster), engine })
    }

    async fn apply(&self, plan: &Plan, data_dir: &Path) -> Result<String> {
        ensure!(
            self.cluster == plan.cluster,
            "the plan is for cluster {}, but this disk belongs to cluster {}",
            plan.cluster,
            self.cluster
        );
        if !plan.takeovers.is_empty() {
            onggi_minio::note_lost_commits(data_dir)?;
        }
        let node = self.node.0;
        let applied = recovery::apply_with_loss(plan, self.node, &self.engine).await;
        let applied =
            applied.context("cannot apply the plan; if the server has run since its report, create both again")?;
        if applied.is_empty() {
            return Ok(format!("disk {node}: nothing to do\n"));
        }
        let line = |(group, is_new): &(onggi_cluster::id::GroupId, bool)| {
            if *is_new {
                format!("disk {node} now continues group {} alone\n", group.0)
            } else {
                format!("disk {node} continues group {} already\n", group.0)
            }
        };
        Ok(applied.iter().map(line).collect())
    }
}

fn read<T: DeserializeOwned>(path: &Path) -> Result<T> {
    let text = onggi_formats::text::read_file(path).with_context(|| format!("cannot read {}", path.display()))?;
    serde_json::from_str(&text).with_context(|| format!("{} is not the file that this command expects", path.display()))
}

fn description(plan: &Plan) -> String {
    let numbers = |nodes: &BTreeSet<u64>| {
        if nodes.is_empty() { "-".to_owned() } else { nodes.iter().map(u64::to_string).collect::<Vec<_>>().join(",") }
    };
    let row = |takeover: &recovery::Takeover| {
        let end = format!("{} of term {}", takeover.end.index, takeover.end.term);
        let group = takeover.group.to_string();
        let node = takeover.node.to_string();
        vec![group, node, end, numbers(&takeover.lost), numbers(&takeover.others)]
    };
    let rows: Vec<_> = plan.takeovers.iter().map(row).collect();
    let mut text = if rows.is_empty() {
        "no group needs to be recovered\n".to_owned()
    } else {
        output::table(&["GROUP", "CONTINUES ON", "LAST ENTRY", "LOST", "OTHER REPLICAS"], &rows)
    };
    for group in &plan.without_replica {
        text +=
            &format!("group {} is lost, because all of its disks are lost: {}\n", group.group, numbers(&group.voters));
    }
    text += &format!(
        "{} not changed\n",
        counted(plan.untouched.len(), "group has a majority and is", "groups have a majority and are")
    );
    if !rows.is_empty() {
        text += "`onggi recover apply` permanently discards writes after these entries, and data that only the lost disks had.\n";
    }
    text + &unreadable_data(plan)
}

/// Describes the data that the remaining disks cannot read, whether or not the plan is applied.
fn unreadable_data(plan: &Plan) -> String {
    let coded = plan.unreadable_volumes.iter().filter(|volume| volume.data_shards > 0).count();
    let replicated = plan.unreadable_volumes.len() - coded;
    let mut text = String::new();
    if coded > 0 {
        text += &format!(
            "{} too few shards on the remaining disks. Recovery does not bring back the large objects and files that \
             are stored there. Only `storage.code = \"copies\"` keeps whole copies of large objects.\n",
            counted(coded, "erasure-coded volume has", "erasure-coded volumes have")
        );
    }
    if replicated > 0 {
        text += &format!(
            "{} no copy on the remaining disks. Recovery does not bring back the objects and files that are stored \
             there.\n",
            counted(replicated, "replicated volume has", "replicated volumes have")
        );
    }
    if !text.is_empty() {
        text += "If a lost disk can be repaired, bring it back instead. After a recovery, `onggi admin lost list` names \
                 what cannot be read.\n";
    }
    text
}
