//! Distinguishes the empty mount point of an unmounted disk from a new directory, when no other disk has that
//! information. It keeps a list on the system disk of the mount points that have held a data directory.

use std::path::{Path, PathBuf};

use onggi_config::private_file;

const REMEMBERED_MAX: usize = 256;

#[derive(Debug, Default)]
pub struct Mounts {
    /// The current mount points. The list is empty if the operating system does not reveal them.
    mounted: Vec<PathBuf>,
    /// The mount points in `/etc/fstab`, and the remembered ones.
    expected: Vec<PathBuf>,
}

impl Mounts {
    pub fn read() -> Self {
        let text = |path: &Path| std::fs::read_to_string(path).unwrap_or_default();
        let mut expected = mount_points(&text(Path::new("/etc/fstab")));
        expected.extend(list_path().iter().flat_map(|list| remembered(list)));
        Self { mounted: mount_points(&text(Path::new("/proc/self/mounts"))), expected }
    }

    /// Returns the mount point above `data_dir` that should have a disk, and has none.
    pub fn missing_above(&self, data_dir: &Path) -> Option<PathBuf> {
        let data_dir = resolved(data_dir);
        let found = self.mount_point_for(&data_dir)?;
        let mut expected = self.expected.iter().map(|point| resolved(point));
        expected.find(|point| data_dir.starts_with(point) && !found.starts_with(point))
    }

    /// Notes where these disks are mounted, and forgets the mount points above them that are no longer used.
    pub fn remember(&self, data_dirs: &[PathBuf]) {
        let Some(list) = list_path() else { return };
        let before = remembered(&list);
        let mut points = before.clone();
        for data_dir in data_dirs.iter().map(|data_dir| resolved(data_dir)) {
            let Some(found) = self.mount_point_for(&data_dir) else { continue };
            points.retain(|point| !data_dir.starts_with(point) || found.starts_with(point));
            // A mount point is not remembered if the list is on the same disk, because the list would be gone with it.
            if !resolved(&list).starts_with(found) && !points.contains(found) {
                points.push(found.clone());
            }
        }
        if points == before {
            return;
        }
        let kept = &points[points.len().saturating_sub(REMEMBERED_MAX)..];
        let text: String = kept.iter().map(|point| format!("{}\n", point.display())).collect();
        let directory = list.parent().map_or(Ok(()), std::fs::create_dir_all);
        if let Err(error) = directory.and_then(|()| private_file::replace(&list, &text)) {
            tracing::debug!(path = %list.display(), %error, "cannot note where the disks are mounted");
        }
    }

    fn mount_point_for(&self, path: &Path) -> Option<&PathBuf> {
        self.mounted.iter().filter(|point| path.starts_with(point)).max_by_key(|point| point.as_os_str().len())
    }
}

/// Returns the directory for state that must be available while data disks are missing.
pub fn state_dir() -> Option<PathBuf> {
    let variable = |name: &str| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let state = variable("XDG_STATE_HOME").or_else(|| Some(variable("HOME")?.join(".local/state")))?;
    Some(state.join("onggi"))
}

fn list_path() -> Option<PathBuf> {
    Some(state_dir()?.join("mount-points"))
}

fn remembered(list: &Path) -> Vec<PathBuf> {
    let text = std::fs::read_to_string(list).unwrap_or_default();
    text.lines().map(PathBuf::from).filter(|point| point.is_absolute()).collect()
}

/// Reads a table in the format of fstab(5).
fn mount_points(table: &str) -> Vec<PathBuf> {
    let rows = table.lines().filter(|line| !line.trim_start().starts_with('#'));
    let points = rows.filter_map(|row| row.split_whitespace().nth(1)).filter(|point| point.starts_with('/'));
    points.map(|point| point.replace("\\040", " ").replace("\\011", "\t").replace("\\134", "\\").into()).collect()
}

/// Follows symbolic links in the part of the path that exists.
fn resolved(path: &Path) -> PathBuf {
    let real = |ancestor: &Path| Some(ancestor.canonicalize().ok()?.join(path.strip_prefix(ancestor).ok()?));
    path.ancestors().find_map(real).map_or_else(|| path.to_owned(), |real| real.components().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mount_point_of_fstab_without_its_disk_is_found() {
        let fstab =
            "# UUID=0 /pool/3 ext4\nUUID=1 / ext4\nUUID=2 none swap\nUUID=3 /pool/1 xfs\nUUID=4 /pool/my\\0402 xfs";
        let mounts = Mounts { mounted: mount_points("a / ext4\nb /pool/1 xfs"), expected: mount_points(fstab) };
        let missing = |path: &str| mounts.missing_above(Path::new(path));
        assert_eq!(missing("/pool/my 2/data"), Some("/pool/my 2".into()));
        assert_eq!((missing("/pool/1/data"), missing("/pool/3/data")), (None, None));
    }
}
