//! Spare copies, in `<data-dir>/spare`, of the small files that exist on only one disk (docs/internals/damage.md).
//!
//! A copy consists of a line with the SHA-256 of name and contents, followed by the contents. This module decides
//! whether the file or the copy wins if they differ.
//!
//! Invariant: a copy is written before its file, so a copy whose checksum matches is never older than the file.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use onggi_config::private_file;
use onggi_gateway::tls::is_authority_key;
use sha2::{Digest, Sha256};

/// The files that only the server writes.
const SERVER_FILES: [&str; 10] = [
    DISK,
    "peer/node-key.pem",
    "peer/node-cert.pem",
    "peer/ca.pem",
    "peer/authority.json",
    "peer/host.json",
    "peer/nodes.json",
    "peer/join.json",
    "peer/fence.json",
    "peer/node.json",
];
/// The disk's identity file. It is not restored if it is missing, because that is the sign of a disk that is gone.
const DISK: &str = "drive.json";
/// The key of the local certificate authority. The operator may delete or replace it, so it is restored only if it is
/// no longer a valid key.
const AUTHORITY_KEY: &str = "tls/ca-key.pem";

/// Writes one of the server's own files. `name` is its path in the data directory.
pub fn write(data_dir: &Path, name: &str, text: &str) -> io::Result<()> {
    debug_assert!(SERVER_FILES.contains(&name), "{name}");
    if let Some(directory) = data_dir.join(name).parent() {
        fs::create_dir_all(directory)?;
    }
    let _guard = lock(data_dir)?;
    // Unchanged files are not written again, because a crash between the two writes looks like damage.
    if [read_copy(data_dir, name)?, read(&data_dir.join(name))?].iter().all(|stored| stored.as_deref() == Some(text)) {
        return Ok(());
    }
    write_copy(data_dir, name, text)?;
    private_file::replace(&data_dir.join(name), text)
}

/// Restores files from their copies before startup, and returns their paths.
pub fn restore(data_dir: &Path) -> io::Result<Vec<PathBuf>> {
    if !data_dir.join("spare").exists() {
        return Ok(Vec::new());
    }
    // Somebody has emptied the directory, or a join is not finished.
    if !["rocks", "extents"]
        .iter()
        .try_fold(false, |found, name| data_dir.join(name).try_exists().map(|exists| exists || found))?
    {
        return fs::remove_dir_all(data_dir.join("spare")).map(|()| Vec::new());
    }
    compare(data_dir, false)
}

/// Like `restore`, for a disk whose node is running. Its files are then known to be good, so missing and damaged copies
/// are written again.
pub fn scrub(data_dir: &Path) -> io::Result<Vec<PathBuf>> {
    compare(data_dir, true)
}

fn compare(data_dir: &Path, makes_copies: bool) -> io::Result<Vec<PathBuf>> {
    let _guard = lock(data_dir)?;
    let mut restored = Vec::new();
    for name in SERVER_FILES.into_iter().chain([AUTHORITY_KEY]) {
        let path = data_dir.join(name);
        let file = read(&path)?;
        let copy = read_copy(data_dir, name)?;
        let has_valid_authority_key = name == AUTHORITY_KEY && file.as_deref().is_some_and(is_authority_key);
        match (file, copy) {
            (file, copy) if file == copy => {}
            (None, _) if [DISK, AUTHORITY_KEY].contains(&name) => {}
            (file, Some(copy)) if !has_valid_authority_key => {
                match file {
                    Some(file) => private_file::replace(&copy_path(data_dir, &format!("{name}.replaced")), &file)?,
                    None => fs::create_dir_all(data_dir.join("peer"))?,
                }
                private_file::replace(&path, &copy)?;
                restored.push(path);
            }
            (Some(file), _) if makes_copies && (name != AUTHORITY_KEY || has_valid_authority_key) => {
                write_copy(data_dir, name, &file)?;
            }
            _ => {}
        }
    }
    Ok(restored)
}

/// Locks the spare directory, so that a scrub and a writer exclude each other until the result is dropped.
fn lock(data_dir: &Path) -> io::Result<File> {
    let directory = data_dir.join("spare");
    // Parents are not created, because the disk may have been unmounted.
    match fs::create_dir(&directory) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
        created => created?,
    }
    let file = File::open(directory)?;
    file.lock()?;
    Ok(file)
}

/// Reads a file, replacing invalid UTF-8. Returns `None` if it is missing, and an empty string if its sector cannot be
/// read.
pub fn read(path: &Path) -> io::Result<Option<String>> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).into_owned())),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) if error.raw_os_error() == Some(rustix::io::Errno::IO.raw_os_error()) => Ok(Some(String::new())),
        Err(error) => Err(error),
    }
}

fn read_copy(data_dir: &Path, name: &str) -> io::Result<Option<String>> {
    let copy = read(&copy_path(data_dir, name))?.unwrap_or_default();
    let intact = copy.split_once('\n').filter(|(sum, text)| *sum == checksum(name, text));
    Ok(intact.map(|(_, text)| text.to_owned()))
}

fn write_copy(data_dir: &Path, name: &str, text: &str) -> io::Result<()> {
    private_file::replace(&copy_path(data_dir, name), &format!("{}\n{text}", checksum(name, text)))
}

fn checksum(name: &str, text: &str) -> String {
    hex::encode(Sha256::new().chain_update(name).chain_update([0]).chain_update(text).finalize())
}

fn copy_path(data_dir: &Path, name: &str) -> PathBuf {
    data_dir.join("spare").join(name.replace('/', "-"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whichever_of_file_and_copy_is_damaged_the_other_one_stays() {
        let directory = tempfile::tempdir().unwrap();
        let data_dir = directory.path();
        let name = "peer/node.json";
        let file = data_dir.join(name);
        let copy = copy_path(data_dir, name);
        fs::create_dir(data_dir.join("rocks")).unwrap();
        write(data_dir, name, "node 2").unwrap();
        let good_copy = fs::read_to_string(&copy).unwrap();

        fs::write(&copy, good_copy.replace("node 2", "node 3")).unwrap();
        assert!(restore(data_dir).unwrap().is_empty() && scrub(data_dir).unwrap().is_empty());
        assert_eq!(fs::read_to_string(&copy).unwrap(), good_copy);

        fs::write(&file, "node 3").unwrap();
        assert_eq!(restore(data_dir).unwrap(), std::slice::from_ref(&file));
        assert_eq!(private_file::read(&file).unwrap().unwrap(), "node 2");

        fs::remove_dir(data_dir.join("rocks")).unwrap();
        fs::remove_file(&file).unwrap();
        assert!(restore(data_dir).unwrap().is_empty() && !copy.exists(), "an emptied directory stays empty");
    }
}
