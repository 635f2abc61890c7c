//! `onggi recover survivor`: asks the server to continue without the other machine of its mirror
//! (docs/internals/two-machines.md). The server makes every check, so this command opens no database.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use onggi_formats::text::counted;
use onggi_node::{SurvivorAnswer, SurvivorRequest, is_former_disk, load_identity};
use onggi_storage_engine::env::ProcessLock;
use tokio::time::{Instant, sleep};

const RISKS: &str = "\
This machine would continue without the other one. The risks are:

- If the other machine is only cut off and is told to continue too, or has been told already, there are two histories.
  They cannot be merged, and you lose the writes of one of them. Make sure that the other machine is off.
- Until the other machine has returned and caught up, new writes are on this machine only.
- Objects that were not mirrored yet cannot be read until the other machine returns.
";

/// How long a running server gets to answer. That includes its restart.
const ANSWER_WAIT_MAX: Duration = Duration::from_secs(180);
const ANSWER_POLL: Duration = Duration::from_millis(100);

pub async fn run(data_dirs: &[PathBuf], accept_risk: bool) -> Result<()> {
    let (data_dir, is_running) = choose_directory(data_dirs)?;
    eprint!("{RISKS}");
    eprintln!();
    if !accept_risk {
        if !is_running {
            eprintln!("To learn which volumes this machine cannot read, start the server and repeat this command.");
        } else if SurvivorRequest::read(data_dir)?.is_none() {
            eprintln!("{}", unreadable(ask(data_dir, false).await?));
        }
        bail!("nothing was changed: to continue alone, repeat the command with --accept-risk");
    }
    if !is_running {
        SurvivorRequest::new(true).leave(data_dir)?;
        println!("Start the server now. It continues alone, or says in its log why it refuses.");
        return Ok(());
    }
    let volumes = ask(data_dir, true).await?;
    println!("This machine continues alone. The other machine catches up when it returns.");
    println!("{}", unreadable(volumes));
    Ok(())
}

/// Returns the directory for the request, and whether a server uses it. A disk that has failed is passed over.
fn choose_directory(data_dirs: &[PathBuf]) -> Result<(&Path, bool)> {
    let mut stopped = None;
    let mut last_error = None;
    // The server ignores a removed disk, although it may not have released its lock yet.
    let (former, members): (Vec<&PathBuf>, Vec<&PathBuf>) = data_dirs.iter().partition(|dir| is_former_disk(dir));
    for data_dir in members.into_iter().chain(former) {
        match is_in_use(data_dir) {
            Ok(true) => return Ok((data_dir.as_path(), true)),
            Ok(false) => stopped = stopped.or(Some(data_dir.as_path())),
            Err(error) => last_error = Some(error),
        }
    }
    match (stopped, last_error) {
        (Some(data_dir), _) => Ok((data_dir, false)),
        (None, Some(error)) => Err(error),
        (None, None) => bail!("name the data directories of this machine with --data-dir"),
    }
}

fn is_in_use(data_dir: &Path) -> Result<bool> {
    load_identity(data_dir)?;
    match ProcessLock::take(&data_dir.join("LOCK")) {
        Ok(_lock) => Ok(false),
        Err(error) if error.kind() == ErrorKind::ResourceBusy => Ok(true),
        Err(error) => Err(error).with_context(|| format!("cannot lock {}", data_dir.display())),
    }
}

/// Leaves a request for a running server. Returns the number of volumes that the machine cannot read alone, or fails
/// with the server's refusal.
async fn ask(data_dir: &Path, accept_risk: bool) -> Result<usize> {
    let request = SurvivorRequest::new(accept_risk);
    request.leave(data_dir)?;
    let deadline = Instant::now() + ANSWER_WAIT_MAX;
    while Instant::now() < deadline {
        match request.take_answer(data_dir)? {
            Some(SurvivorAnswer::Continues { unreadable_volumes }) => return Ok(unreadable_volumes),
            Some(SurvivorAnswer::Refused { reason }) => bail!("the server refuses, and has changed nothing: {reason}"),
            None => sleep(ANSWER_POLL).await,
        }
    }
    if request.withdraw(data_dir)? {
        bail!("the server does not answer, and the request was withdrawn: see the server's log");
    }
    bail!("the server has accepted the request, but does not serve clients yet: see the server's log")
}

fn unreadable(volumes: usize) -> String {
    if volumes == 0 {
        return "This machine has a copy or enough shards of every volume.".to_owned();
    }
    format!(
        "{} no copy or too few shards on this machine. The objects there cannot be read until the other machine \
         returns; `onggi admin lost list` names them once this machine continues.",
        counted(volumes, "volume has", "volumes have")
    )
}
