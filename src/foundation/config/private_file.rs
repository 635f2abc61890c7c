//! Private files: secrets on disk that only their owner can read, with mode 0600.
//! Invariant: a file is written completely or not at all, even if the power fails.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

/// Creates a file. An existing one is left unchanged, and an error is returned.
pub fn create(path: &Path, text: &str) -> io::Result<()> {
    create_with_mode(path, text, 0o600)
}

/// Creates a file that anybody may read, such as a certificate next to its private key.
pub fn create_public(path: &Path, text: &str) -> io::Result<()> {
    create_with_mode(path, text, 0o644)
}

/// Creates or replaces a file atomically.
pub fn replace(path: &Path, text: &str) -> io::Result<()> {
    let staging = write_staging(path, text, 0o600)?;
    fs::rename(&staging, path)?;
    sync_directory_of(path)
}

/// Removes a file durably, if it exists.
pub fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| sync_directory_of(path)),
    }
}

fn create_with_mode(path: &Path, text: &str, mode: u32) -> io::Result<()> {
    let staging = write_staging(path, text, mode)?;
    // A link fails if the file exists, whereas a rename would replace a secret that is in use.
    let linked = fs::hard_link(&staging, path);
    fs::remove_file(&staging)?;
    linked?;
    sync_directory_of(path)
}

fn write_staging(path: &Path, text: &str, mode: u32) -> io::Result<PathBuf> {
    let staging = path.with_extension("new");
    let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(mode).open(&staging)?;
    // A staging file left behind by a crash keeps its old mode.
    file.set_permissions(fs::Permissions::from_mode(mode))?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    Ok(staging)
}

fn sync_directory_of(path: &Path) -> io::Result<()> {
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    File::open(directory)?.sync_all()
}

/// Returns the content of a file, or `None` if it does not exist. Fails if other users can read it.
pub fn read(path: &Path) -> io::Result<Option<String>> {
    let mode = match fs::metadata(path) {
        Ok(metadata) => metadata.permissions().mode(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    if mode & 0o077 != 0 {
        return Err(io::Error::new(
            io::ErrorKind::PermissionDenied,
            format!("{} can be read by others (mode {:03o}): run `chmod 600` on it", path.display(), mode & 0o777),
        ));
    }
    let bytes = fs::read(path)?;
    // A file that the disk has filled with zeros is returned, so that the caller reports it as damaged.
    let text = onggi_formats::text::read(&bytes).or_else(|reason| String::from_utf8(bytes).map_err(|_| reason))?;
    Ok(Some(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_written_once_for_its_owner_only() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("secret");
        assert_eq!(read(&path).unwrap(), None);
        create(&path, "first").unwrap();
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(create(&path, "second").unwrap_err().kind(), io::ErrorKind::AlreadyExists);
        assert_eq!(read(&path).unwrap().as_deref(), Some("first"));
        replace(&path, "third").unwrap();
        assert_eq!(read(&path).unwrap().as_deref(), Some("third"));
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1, "no staging file stays behind");
    }

    #[test]
    fn a_secret_that_others_can_read_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("secret");
        create(&path, "text").unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o644)).unwrap();
        let error = read(&path).unwrap_err();
        assert!(error.to_string().contains("chmod 600"), "{error}");
    }
}
