//! The modification time and the permissions of local files, as far as the drive stores them.

use std::fs::{File, Metadata, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt, PermissionsExt};

use anyhow::Result;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

pub fn is_executable(found: &Metadata) -> bool {
    found.mode() & 0o100 != 0
}

/// Whoever may read the file may also run it. Nothing changes if the drive does not know the bit.
pub fn set_executable(file: &File, executable: Option<bool>) -> io::Result<()> {
    let found = file.metadata()?;
    let mode = match executable.filter(|&executable| executable != is_executable(&found)) {
        None => return Ok(()),
        Some(true) => found.mode() | ((found.mode() & 0o444) >> 2),
        Some(false) => found.mode() & !0o111,
    };
    set_mode(file, mode)
}

pub fn is_private(found: &Metadata) -> bool {
    found.mode() & 0o044 == 0
}

/// Returns whether only its owner may enter a folder. The drive has no permissions of folders, so its files count as private.
pub fn is_closed(folder: &Metadata) -> bool {
    folder.mode() & 0o011 == 0
}

/// Takes all rights from the group and from others. Nothing gives them back but the user.
pub fn make_private(file: &File) -> io::Result<()> {
    let found = file.metadata()?;
    if is_private(&found) { Ok(()) } else { set_mode(file, found.mode() & !0o077) }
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

/// Takes nanoseconds since 1970, and keeps the milliseconds.
pub fn rfc3339(unix_ns: i128) -> Result<String> {
    let time = OffsetDateTime::from_unix_timestamp_nanos(unix_ns - unix_ns.rem_euclid(1_000_000))?;
    Ok(time.format(&Rfc3339)?)
}

pub fn modified(found: &Metadata) -> Result<String> {
    rfc3339(i128::from(found.mtime()) * 1_000_000_000 + i128::from(found.mtime_nsec()))
}
