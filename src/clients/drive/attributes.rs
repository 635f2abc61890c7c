//! The modification time and the permissions of local files, as far as the drive stores them.

use std::fs::{File, Metadata, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt, PermissionsExt};

use anyhow::Result;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

pub fn is_executable(metadata: &Metadata) -> bool {
    metadata.mode() & 0o100 != 0
}

/// Sets the execute bit for everyone who may read the file, or clears it. Changes nothing if the drive has not stored
/// the bit.
pub fn set_executable(file: &File, executable: Option<bool>) -> io::Result<()> {
    let metadata = file.metadata()?;
    let mode = match executable.filter(|&executable| executable != is_executable(&metadata)) {
        None => return Ok(()),
        Some(true) => metadata.mode() | ((metadata.mode() & 0o444) >> 2),
        Some(false) => metadata.mode() & !0o111,
    };
    set_mode(file, mode)
}

pub fn is_private(metadata: &Metadata) -> bool {
    metadata.mode() & 0o044 == 0
}

/// Returns whether only the owner may enter a folder. The drive stores no permissions for folders, so the files in such
/// a folder count as private.
pub fn is_private_folder(folder: &Metadata) -> bool {
    folder.mode() & 0o011 == 0
}

/// Removes all permissions of the group and of others. Only the user can give them back.
pub fn make_private(file: &File) -> io::Result<()> {
    let metadata = file.metadata()?;
    if is_private(&metadata) { Ok(()) } else { set_mode(file, metadata.mode() & !0o077) }
}

pub fn set_writable(file: &File, is_writable: bool) -> io::Result<()> {
    let before = file.metadata()?.mode();
    let mode = if is_writable { before | 0o200 } else { before & !0o222 };
    if mode == before { Ok(()) } else { set_mode(file, mode) }
}

fn set_mode(file: &File, mode: u32) -> io::Result<()> {
    match file.set_permissions(Permissions::from_mode(mode)) {
        // Some file systems have no permissions.
        Err(error) if matches!(error.kind(), ErrorKind::PermissionDenied | ErrorKind::Unsupported) => Ok(()),
        set => set,
    }
}

/// Formats nanoseconds since 1970 as RFC 3339, truncated to milliseconds.
pub fn rfc3339(unix_ns: i128) -> Result<String> {
    let time = OffsetDateTime::from_unix_timestamp_nanos(unix_ns - unix_ns.rem_euclid(1_000_000))?;
    Ok(time.format(&Rfc3339)?)
}

pub fn modified(metadata: &Metadata) -> Result<String> {
    rfc3339(i128::from(metadata.mtime()) * 1_000_000_000 + i128::from(metadata.mtime_nsec()))
}
