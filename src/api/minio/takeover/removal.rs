//! `onggi admin remove-minio-files`: frees the space of MinIO's files after a takeover.
//!
//! Invariants: only MinIO's files are removed, and only from a directory whose own record says that all bodies
//! are copied. No link is followed. After a kill, the same command continues the removal.

use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use onggi_cli_support::output;
use onggi_formats::text::counted;
use onggi_minio_data::ellipses;
use serde_json::Value;

use crate::takeover::consent::{self, Consent};
use crate::takeover::inventory::Inventory;
use crate::takeover::record::{Record, Trace, own_folders};
use crate::takeover::{SYSTEM, SYSTEM_REMOVED, copier, has_files, has_uploads, unverified};

/// A file that each disk of a store has.
const METADATA: &str = "rocks/CURRENT";
/// The text of the file that takes the place of MinIO's system folder.
const LOCK_OUT_TEXT: &str =
    "Onggi is freeing MinIO's files. This file keeps MinIO from starting on the rest of them.\n";
const NAMED_MAX: usize = 20;
const POLL: Duration = Duration::from_millis(250);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// How long an obstacle must keep the copy from progressing before the command gives up. The figures of a server that
/// has just started take some seconds to settle.
const OBSTACLE_PATIENCE: Duration = Duration::from_secs(5);

#[derive(Debug, Args)]
pub struct RemoveArguments {
    /// The directories of `minio server`, like /data or /disk{1...4}
    #[arg(value_name = "DIR", required = true)]
    pub directories: Vec<String>,
    /// Remove the files even if something was not taken over, or has changed since; that data is lost. With
    /// --as-copied: begin even if MinIO has run again, its stored settings are lost, or the copies may not fit
    #[arg(long)]
    pub force: bool,
    /// Let the server free the files of each object as soon as its copy is verified, for disks that are too full for
    /// both. This ends the way back to MinIO
    #[arg(long)]
    pub as_copied: bool,
    /// Also remove the files of objects whose copies cannot be verified, because they have a key of the client (SSE-C)
    /// or an ETag that does not follow from their bytes. Download and check them first
    #[arg(long)]
    pub unverified: bool,
    /// Go on after `onggi recover`, --replace-drive or the removal of a disk. The files of objects that the store has
    /// lost are removed, too: check your objects first
    #[arg(long)]
    pub after_recovery: bool,
    /// Confirm --as-copied without being asked
    #[arg(long, requires = "as_copied")]
    pub yes: bool,
}

#[derive(Default)]
struct Removal {
    bytes: u64,
    kept: u64,
    /// The paths of the first files that were kept.
    kept_paths: Vec<String>,
}

pub fn remove_files(arguments: &RemoveArguments, json: bool) -> Result<()> {
    output::done(json, &remove(arguments)?)
}

/// Removes MinIO's files, and returns a sentence for the operator.
pub fn remove(arguments: &RemoveArguments) -> Result<String> {
    let mut directories = Vec::new();
    for pattern in &arguments.directories {
        for directory in ellipses::expand(pattern)? {
            directories.push(fs::canonicalize(&directory).with_context(|| directory.clone())?);
        }
    }
    directories.sort();
    directories.dedup();
    if arguments.as_copied {
        return consent_to_freeing(&directories, arguments);
    }
    if arguments.after_recovery {
        accept_losses(&directories)?;
    }
    wait_for_copy(&directories)?;
    remove_from(&directories, arguments.force, arguments.unverified)
}

/// Lets files be freed despite the losses that the records know of, but not despite a later one.
fn accept_losses(directories: &[PathBuf]) -> Result<()> {
    let records = own_folders(directories).filter_map(|folder| Record::read_in(&folder));
    for record in records.filter(|record| record.loss_ns > 0) {
        for directory in directories {
            let written = consent::extend_to_loss(directory, record.loss_ns);
            written.with_context(|| format!("write to {}", directory.join(SYSTEM).display()))?;
        }
    }
    Ok(())
}

/// Tells the server to free the files as they are copied. If the copy has already ended, it removes them.
fn consent_to_freeing(directories: &[PathBuf], arguments: &RemoveArguments) -> Result<String> {
    ensure!(directories.iter().any(|directory| has_files(directory)), "these directories have no files of MinIO's");
    ensure!(
        Record::read(directories).is_none_or(|record| record.is_complete || record.defers_bodies),
        "an earlier release has begun this takeover, and needs space for both copies: stop the server, remove the folder \
         .onggi from each directory, and run this command again"
    );
    consent::confirm(arguments.yes)?;
    if arguments.after_recovery {
        accept_losses(directories)?;
    }
    let given = if arguments.force { Consent::Forced } else { Consent::Given };
    for directory in directories {
        let extended = if arguments.unverified { consent::extend_to_unverified(directory) } else { Ok(()) };
        let written = extended.and_then(|()| given.write(directory));
        written.with_context(|| format!("write to {}", directory.join(SYSTEM).display()))?;
    }
    if Record::read(directories).is_some_and(|record| record.is_complete && !record.has_external_bodies()) {
        return remove_from(directories, false, arguments.unverified);
    }
    Ok("the server frees MinIO's files as it copies them, and `onggi admin status` shows the progress. With a list of \
        hosts, run this command on each machine"
        .to_owned())
}

/// Removes all of MinIO's files from directories whose bodies are copied.
pub(super) fn remove_from(directories: &[PathBuf], is_forced: bool, with_unverified: bool) -> Result<String> {
    // The server and the command may both get here. Where there are no locks, the slower one may fail.
    let locked = directories.iter().min().and_then(|directory| File::open(directory).ok());
    let _held = locked.filter(|directory| directory.lock().is_ok());
    let mut checked = Vec::new();
    let disks = own_folders(directories).filter(|folder| folder.join(METADATA).exists()).count();
    for directory in directories {
        let record = check(directory, disks, is_forced).with_context(|| directory.display().to_string())?;
        checked.extend(record.map(|record| (directory, record)));
    }
    if !with_unverified
        && !consent::covers_unverified(directories)
        && let Some(advice) = checked.iter().find_map(|(_, record)| unverified::advice(record))
    {
        bail!("nothing was removed: {advice}");
    }
    let had_uploads = checked.iter().any(|(directory, _)| has_uploads(directory));
    for (directory, record) in checked.iter().filter(|(directory, _)| !is_forced && Inventory::can_be_taken(directory))
    {
        // The disk may be full. Without an inventory, only a removal that is interrupted needs `--force`.
        let _ = Inventory::take(directory, record);
    }
    // MinIO's system folder is first replaced on all disks, so that no MinIO can serve half-removed data.
    for (directory, _) in &checked {
        lock_out(directory).with_context(|| format!("rename {}", directory.join(SYSTEM).display()))?;
    }
    let mut removal = Removal::default();
    for (directory, record) in &checked {
        removal.directory(directory, record).with_context(|| directory.display().to_string())?;
    }
    let mut sentence = format!("removed {} of MinIO's files", output::bytes(removal.bytes));
    if had_uploads {
        sentence += ", with its unfinished uploads";
    }
    if removal.kept > 0 {
        let kept = counted(removal.kept, "file that is", "files that are");
        sentence += &format!("; kept {kept} not MinIO's or newer than the takeover: {}", removal.kept_paths.join(", "));
    }
    Ok(sentence)
}

/// Waits while a server copies bodies from these directories. Fails if bodies wait and the copy does not go on.
fn wait_for_copy(directories: &[PathBuf]) -> Result<()> {
    let waiting_in = |directory: &PathBuf| Record::read(std::slice::from_ref(directory))?.waiting().cloned();
    let waiting = || directories.iter().filter(|directory| has_files(directory)).find_map(waiting_in);
    let mut last = None;
    let mut changed_at = Instant::now();
    let mut shown_at: Option<Instant> = None;
    while waiting().is_some() {
        std::thread::sleep(POLL);
        // The record is read after this check, because a copier that ends writes its record first.
        let is_running = copier::is_running(directories);
        let Some(bodies) = waiting() else { break };
        let rest = format!("{} are only in MinIO's files", bodies.describe());
        ensure!(is_running, "{rest}: start the server on these directories, so that it copies them");
        if last != Some(bodies.waiting) {
            changed_at = Instant::now();
        }
        if let Some(obstacle) = bodies.obstacle.as_ref().filter(|_| changed_at.elapsed() >= OBSTACLE_PATIENCE) {
            bail!("{rest}, and {obstacle}");
        }
        if shown_at.is_none_or(|shown_at| shown_at.elapsed() >= PROGRESS_INTERVAL) {
            shown_at = Some(Instant::now());
            // The removal does not depend on a reader of its progress.
            let _ = writeln!(io::stderr(), "waiting for the copy: {rest}");
        }
        last = Some(bodies.waiting);
    }
    Ok(())
}

/// Checks that MinIO's files may be removed from a directory, and returns its record. Returns `None` if nothing is left
/// to remove. `disks` is the number of the store's disks that were named and are present.
fn check(directory: &Path, disks: usize, is_forced: bool) -> Result<Option<Record>> {
    fs::read_dir(directory)?;
    if !has_files(directory) {
        return Ok(None);
    }
    let only_this = [directory.to_owned()];
    let record = Record::read(&only_this).filter(|record| record.is_complete).context(
        "it has no readable record of a complete takeover: start the server on it, wait until it is ready, and run this \
         command as the server's user",
    )?;
    ensure!(record.waiting().is_none(), "its record says that objects are not copied yet: start the server on it");
    ensure!(
        is_forced || record.failed() == 0,
        "{} could not be taken over, and would be lost: see {}, or pass --force",
        counted(record.failed(), "item", "items"),
        record.report.display()
    );
    ensure!(
        is_forced || !Trace::read(&only_this).is_after(&record.trace),
        "MinIO has run on it after the takeover, and its changes would be lost: import them, and pass --force"
    );
    if is_forced {
        return Ok(Some(record));
    }
    record.check_count()?;
    record.check_history(&only_this)?;
    ensure!(
        disks >= record.disks,
        "the data was copied to {}, and the store is on {disks} of these directories, so MinIO's files may be the only \
         copy: name all directories, or pass --force",
        counted(record.disks, "disk", "disks")
    );
    ensure!(
        record.inherited.is_empty(),
        "settings of `mc admin config` would be lost: restart the server with {}, or pass --force",
        record.inherited.join(", ")
    );
    let inventory = if directory.join(SYSTEM).is_dir() { None } else { Inventory::open(directory)? };
    for bucket in record.imported_buckets() {
        if let Some(path) = first_changed(&directory.join(bucket), &record, inventory.as_ref())? {
            bail!("{} has changed since the takeover began: copy what is new, and pass --force", path.display());
        }
    }
    Ok(Some(record))
}

/// Returns whether a file has changed since the takeover began. It compares the ctime, which no program can set and
/// which a move changes too.
pub(super) fn is_newer(file: &Metadata, record: &Record) -> bool {
    i128::from(file.ctime()) * 1_000_000_000 + i128::from(file.ctime_nsec()) > i128::from(record.began_ns)
}

/// Once files have been removed, the inventory takes the place of the times of folders, which the removal has changed.
pub(super) fn first_changed(
    path: &Path,
    record: &Record,
    inventory: Option<&Inventory>,
) -> io::Result<Option<PathBuf>> {
    let found = match fs::symlink_metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        found => found?,
    };
    if found.is_dir() {
        for entry in fs::read_dir(path)? {
            if let Some(changed) = first_changed(&entry?.path(), record, inventory)? {
                return Ok(Some(changed));
            }
        }
    }
    let has_changed = match inventory {
        Some(inventory) => !found.is_dir() && (is_newer(&found, record) || !inventory.contains(path, &found)?),
        None => is_newer(&found, record),
    };
    Ok(has_changed.then(|| path.to_owned()))
}

/// Turns the error that a file does not exist into `None`.
pub(super) fn unless_gone<T>(outcome: io::Result<T>) -> io::Result<Option<T>> {
    match outcome {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(None),
        outcome => outcome.map(Some),
    }
}

pub(super) fn is_locked_out(directory: &Path) -> bool {
    !has_files(directory) || directory.join(SYSTEM).is_file()
}

/// Renames MinIO's system folder, and puts a file in its place. Without that file, MinIO would format the directory
/// again, and serve what is left.
pub(super) fn lock_out(directory: &Path) -> io::Result<()> {
    let system = directory.join(SYSTEM);
    let removed = directory.join(SYSTEM_REMOVED);
    if system.is_dir() {
        if removed.exists() {
            fs::remove_dir_all(&removed)?;
        }
        fs::rename(&system, removed)?;
    }
    if !system.exists() {
        // On a full disk, the empty file is enough.
        let _ = File::create(system)?.write_all(LOCK_OUT_TEXT.as_bytes());
    }
    File::open(directory)?.sync_all()
}

impl Removal {
    fn directory(&mut self, directory: &Path, record: &Record) -> Result<()> {
        let system = directory.join(SYSTEM_REMOVED);
        let format = fs::read(system.join("format.json")).ok();
        let format: Value = format.and_then(|text| serde_json::from_slice(&text).ok()).unwrap_or_default();
        // In the plain-file layout, each file was an object, unless it was added or changed later.
        let is_plain = format["format"] == "fs";
        let is_minio_file = |path: &Path, file: &Metadata| {
            if is_plain { !is_newer(file, record) } else { is_metadata(path) || is_part(path) }
        };
        for bucket in record.imported_buckets().filter(|name| !name.starts_with('.') && !name.contains('/')) {
            self.tree(&directory.join(bucket), &is_minio_file).with_context(|| format!("bucket {bucket}"))?;
        }
        fs::remove_file(directory.join(SYSTEM)).with_context(|| format!("remove {SYSTEM}"))?;
        // This folder is removed last, because it marks the removal as unfinished.
        fs::remove_dir_all(&system).with_context(|| format!("remove {SYSTEM_REMOVED}"))
    }

    /// Removes MinIO's files below `path` recursively. The system's longest path limits the depth.
    fn tree(&mut self, path: &Path, is_minio_file: &dyn Fn(&Path, &Metadata) -> bool) -> io::Result<()> {
        let found = match fs::symlink_metadata(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            found => found?,
        };
        if found.is_file() && is_minio_file(path, &found) {
            self.bytes += found.len();
            return fs::remove_file(path);
        }
        if !found.is_dir() {
            self.kept += 1;
            self.kept_paths.extend((self.kept_paths.len() < NAMED_MAX).then(|| path.display().to_string()));
            return Ok(());
        }
        // `xl.json` is removed last, because it shows that the parts beside it are MinIO's.
        let mut old_metadata = None;
        for entry in fs::read_dir(path)? {
            let inner = entry?.path();
            if inner.ends_with("xl.json") {
                old_metadata = Some(inner);
            } else {
                self.tree(&inner, is_minio_file)?
            }
        }
        old_metadata.map_or(Ok(()), |file| self.tree(&file, is_minio_file))?;
        match fs::remove_dir(path) {
            // `ResourceBusy` means that the folder is a mount point.
            Err(error) if matches!(error.kind(), ErrorKind::DirectoryNotEmpty | ErrorKind::ResourceBusy) => Ok(()),
            removed => removed,
        }
    }
}

fn is_metadata(file: &Path) -> bool {
    ["xl.meta", "xl.meta.bkp", "xl.json"].iter().any(|name| file.ends_with(name))
}

fn is_part(file: &Path) -> bool {
    let name = |path: &Path| path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
    let has_number = name(file).strip_prefix("part.").is_some_and(|number| number.parse::<u32>().is_ok());
    let folder = file.parent().map(name).unwrap_or_default();
    let is_uuid = folder.len() == 36 && folder.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-');
    has_number && (is_uuid || folder == "legacy" || file.with_file_name("xl.json").exists())
}
