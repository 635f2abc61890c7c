//! Root credentials: the access key of a new cluster's first user. It comes from the environment or from the disk, or
//! is generated at the first start. This module also stores the credentials that `onggi recover root` leaves for the
//! next start.
//!
//! Invariant: credentials from the environment are never written to disk.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, bail};
use onggi_config::private_file;
use onggi_formats::key_pair::{KeyPair, Secret};

pub const ACCESS_KEY_VARIABLE: &str = "ONGGI_ROOT_ACCESS_KEY";
pub const SECRET_KEY_VARIABLE: &str = "ONGGI_ROOT_SECRET_KEY";

pub fn path(data_dir: &Path) -> PathBuf {
    data_dir.join("root-credentials")
}

/// Returns a client's credentials from the environment, or else from disk. Unlike a new secret, a secret that was
/// imported from another store may contain spaces and non-ASCII characters.
pub fn find(data_dir: &Path) -> Result<Option<KeyPair>> {
    let secret = std::env::var(SECRET_KEY_VARIABLE).ok();
    let plain = secret.as_ref().map(|secret| secret.replace(|letter: char| letter == ' ' || !letter.is_ascii(), "x"));
    match parse(std::env::var(ACCESS_KEY_VARIABLE).ok(), plain)?.zip(secret) {
        Some((checked, secret)) => Ok(Some(KeyPair { secret: Secret::new(secret), ..checked })),
        None => read(&path(data_dir)),
    }
}

pub fn stored(data_dir: &Path) -> Result<Option<KeyPair>> {
    read(&path(data_dir))
}

pub fn replace(data_dir: &Path, credentials: &KeyPair) -> Result<()> {
    let path = path(data_dir);
    private_file::replace(&path, &text(credentials)).with_context(|| format!("cannot write {}", path.display()))
}

/// Generates credentials and stores them on disk.
pub fn create(data_dir: &Path) -> Result<KeyPair> {
    let credentials = KeyPair::generate();
    let path = path(data_dir);
    private_file::create(&path, &text(&credentials)).with_context(|| format!("cannot write {}", path.display()))?;
    Ok(credentials)
}

/// Copies the credentials from the first of `data_dirs` that has them to the directory `to`, unless it already has
/// some.
pub fn copy_if_missing(data_dirs: &[PathBuf], to: &Path) -> Result<()> {
    let to = path(to);
    let found = data_dirs.iter().find_map(|data_dir| read(&path(data_dir)).ok()?);
    let Some(credentials) = found else { return Ok(()) };
    if to.exists() {
        return Ok(());
    }
    private_file::create(&to, &text(&credentials)).with_context(|| format!("cannot write {}", to.display()))
}

/// Stores new credentials for root, which the next start applies. Returns the path of the file.
pub fn recover(data_dir: &Path, credentials: &KeyPair) -> Result<PathBuf> {
    let path = recovery_path(data_dir);
    private_file::replace(&path, &text(credentials)).with_context(|| format!("cannot write {}", path.display()))?;
    Ok(path)
}

/// Returns the credentials that `recover` stored.
pub fn pending_recovery(data_dir: &Path) -> Result<Option<KeyPair>> {
    read(&recovery_path(data_dir))
}

/// Completes a recovery once the credentials belong to root: writes them to each disk in place of the old ones, and
/// removes the file that `recover` stored.
pub fn finish_recovery(data_dirs: &[PathBuf], recovery_dir: &Path, credentials: &KeyPair) -> Result<()> {
    data_dirs.iter().try_for_each(|data_dir| replace(data_dir, credentials))?;
    let recovery = recovery_path(recovery_dir);
    std::fs::remove_file(&recovery).with_context(|| format!("cannot remove {}", recovery.display()))
}

fn recovery_path(data_dir: &Path) -> PathBuf {
    data_dir.join("root-recovery")
}

/// Formats credentials as assignments, for a shell or an environment file.
fn text(credentials: &KeyPair) -> String {
    let access_key = &credentials.access_key;
    let secret_key = credentials.secret.expose();
    format!("{ACCESS_KEY_VARIABLE}={access_key}\n{SECRET_KEY_VARIABLE}={secret_key}\n")
}

pub fn from_environment() -> Result<Option<KeyPair>> {
    parse(std::env::var(ACCESS_KEY_VARIABLE).ok(), std::env::var(SECRET_KEY_VARIABLE).ok())
}

fn read(path: &Path) -> Result<Option<KeyPair>> {
    let Some(text) = private_file::read(path).with_context(|| format!("cannot read {}", path.display()))? else {
        return Ok(None);
    };
    let value = |name: &str| {
        text.lines().find_map(|line| line.trim().strip_prefix(name)?.strip_prefix('=')).map(str::to_string)
    };
    parse(value(ACCESS_KEY_VARIABLE), value(SECRET_KEY_VARIABLE)).with_context(|| format!("in {}", path.display()))
}

fn parse(access_key: Option<String>, secret_key: Option<String>) -> Result<Option<KeyPair>> {
    let (access_key, secret_key) = match (access_key, secret_key) {
        (None, None) => return Ok(None),
        (Some(access_key), Some(secret_key)) => (access_key, secret_key),
        _ => bail!("{ACCESS_KEY_VARIABLE} and {SECRET_KEY_VARIABLE} belong together: set both or none"),
    };
    let pair = KeyPair::validated(access_key, secret_key);
    pair.map(Some).map_err(|part| anyhow!(part.problem(ACCESS_KEY_VARIABLE, SECRET_KEY_VARIABLE)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn created_credentials_are_read_back() {
        let directory = tempfile::tempdir().unwrap();
        assert!(read(&path(directory.path())).unwrap().is_none());
        let made = create(directory.path()).unwrap();
        let found = read(&path(directory.path())).unwrap().unwrap();
        assert_eq!((found.access_key, found.secret), (made.access_key, made.secret));
    }

    #[test]
    fn recovered_credentials_replace_the_lost_ones() {
        let directory = tempfile::tempdir().unwrap();
        let lost = create(directory.path()).unwrap();
        let new = KeyPair::generate();
        assert!(pending_recovery(directory.path()).unwrap().is_none());
        recover(directory.path(), &new).unwrap();
        assert_eq!(read(&path(directory.path())).unwrap().unwrap().access_key, lost.access_key);
        let left = pending_recovery(directory.path()).unwrap().unwrap();
        let other = tempfile::tempdir().unwrap();
        let disks = [other.path().to_owned(), directory.path().to_owned()];
        copy_if_missing(&disks, other.path()).unwrap();
        assert_eq!(read(&path(other.path())).unwrap().unwrap().secret, lost.secret);
        finish_recovery(&disks, directory.path(), &left).unwrap();
        assert!(pending_recovery(directory.path()).unwrap().is_none());
        assert!(disks.iter().all(|disk| read(&path(disk)).unwrap().unwrap().secret == new.secret));
    }

    #[test]
    fn both_keys_or_neither_must_be_set_and_long_enough() {
        let check = |access_key: Option<&str>, secret_key: Option<&str>| {
            parse(access_key.map(str::to_string), secret_key.map(str::to_string)).map(|found| found.is_some())
        };
        assert!(!check(None, None).unwrap());
        assert!(check(Some("admin"), Some("long-enough")).unwrap());
        for (access_key, secret_key) in [
            (Some("admin"), None),
            (None, Some("12345678")),
            (Some("a"), Some("12345678")),
            (Some("admin"), Some("short")),
        ] {
            assert!(check(access_key, secret_key).is_err(), "{access_key:?} {secret_key:?}");
        }
    }
}
