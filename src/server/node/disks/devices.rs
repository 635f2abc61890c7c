//! Finds the physical disk, the file system and the kind of disk of a data directory. The status uses this to count
//! directories that fail together only once.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

use onggi_cluster::Device;
use onggi_cluster::metadata::membership::disk_kind::DiskKind;
use onggi_config::Config;
use onggi_storage_engine::disk::is_rotational;
use rustix::fs::{major, minor};

/// The most layers of block devices to follow. A logical volume on encryption on a partition has three layers.
const LAYERS_MAX: usize = 8;

/// A line of `/proc/self/mountinfo`, as proc(5) describes it.
#[derive(Debug, PartialEq)]
struct Mount<'a> {
    /// `major:minor`. Unlike `st_dev`, it is the same for all subvolumes of btrfs.
    device_number: &'a str,
    fs_type: &'a str,
    source: &'a str,
}

/// Returns the disk and the file system of a directory, or `None` if the operating system does not reveal them. This
/// function blocks.
pub fn device_of(directory: &Path) -> Option<Device> {
    let mounts = String::from_utf8_lossy(&std::fs::read("/proc/self/mountinfo").ok()?).into_owned();
    let mount = find_mount(&mounts, &directory.canonicalize().ok()?)?;
    if mount.fs_type == "zfs" {
        let pool = hash_name(mount.source.split('/').next());
        return Some(Device { disk: pool, file_system: pool });
    }
    let source = mount.source.starts_with("/dev/").then(|| std::fs::metadata(mount.source).ok()).flatten();
    let block = source.filter(|source| source.file_type().is_block_device()).map(|source| source.rdev());
    let block = block.map_or(mount.device_number.to_owned(), |number| format!("{}:{}", major(number), minor(number)));
    let disk = whole_disk(&Path::new("/sys/dev/block").join(block));
    Some(Device { disk: hash_name(disk), file_system: hash_name(mount.device_number) })
}

/// Returns the configured or detected kind of a directory's disk. A directory that does not exist yet has the kind of
/// its nearest existing ancestor. This function blocks.
pub fn kind_of(config: &Config, directory: &Path) -> DiskKind {
    if let Some(kind) = config.storage.kind_of(directory) {
        return kind;
    }
    let detect = || is_rotational(directory.ancestors().find(|path| path.exists())?);
    match config.storage.detect_devices.then(detect).flatten() {
        Some(true) => DiskKind::Hdd,
        Some(false) => DiskKind::Ssd,
        None => DiskKind::Unknown,
    }
}

/// Returns a warning for each disk that has several of these data directories.
pub fn warnings<'a>(directories: impl Iterator<Item = (&'a Path, Option<Device>)>) -> Vec<String> {
    let mut by_disk: BTreeMap<u64, Vec<String>> = BTreeMap::new();
    for (path, device) in directories {
        device.inspect(|device| by_disk.entry(device.disk).or_default().push(path.display().to_string()));
    }
    let warning = |paths: Vec<String>| {
        format!("{} are on one disk and fail together: give each disk one data directory", paths.join(", "))
    };
    by_disk.into_values().filter(|paths| paths.len() > 1).map(warning).collect()
}

/// Finds the mount that contains `path`. Of several mounts at the same mount point, the last one hides the others.
fn find_mount<'a>(mounts: &'a str, path: &Path) -> Option<Mount<'a>> {
    let parse = |line: &'a str| {
        let (mount_fields, file_system_fields) = line.split_once(" - ")?;
        let mut mount_fields = mount_fields.split(' ');
        let mut file_system_fields = file_system_fields.split(' ');
        let device_number = mount_fields.nth(2)?;
        let mount_point = mount_fields.nth(1)?;
        let mount_point =
            mount_point.replace("\\040", " ").replace("\\011", "\t").replace("\\012", "\n").replace("\\134", "\\");
        let mount = Mount { device_number, fs_type: file_system_fields.next()?, source: file_system_fields.next()? };
        path.starts_with(&mount_point).then_some((mount_point.len(), mount))
    };
    mounts.lines().filter_map(parse).max_by_key(|(length, _)| *length).map(|(_, mount)| mount)
}

/// Follows a block device in sysfs from a partition to its disk, and from a mapped device to the only one below it. An
/// array of several disks is a disk of its own.
fn whole_disk(block: &Path) -> PathBuf {
    let Ok(mut device) = block.canonicalize() else { return block.to_owned() };
    for _ in 0..LAYERS_MAX {
        if device.join("partition").exists() {
            device.pop();
        }
        let below = std::fs::read_dir(device.join("slaves")).into_iter().flatten().flatten();
        let below: Vec<PathBuf> = below.filter_map(|entry| entry.path().canonicalize().ok()).collect();
        let [only] = below.as_slice() else { break };
        device.clone_from(only);
    }
    device
}

fn hash_name(name: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    name.hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn a_directory_belongs_to_the_last_and_deepest_mount_above_it() {
        let mounts = "21 1 8:1 / / rw shared:1 - ext4 /dev/sda1 rw\n\
                      30 21 8:17 / /srv/my\\040disk rw - xfs /dev/sdb1 rw\n\
                      31 21 0:40 / /srv/a rw - tmpfs tmpfs rw\n\
                      32 31 0:41 / /srv/a rw master:2 - zfs tank/a rw\n";
        let source = |path| find_mount(mounts, Path::new(path)).map(|mount| (mount.device_number, mount.source));
        assert_eq!(source("/srv/my disk/data"), Some(("8:17", "/dev/sdb1")));
        assert_eq!(source("/srv/a/data"), Some(("0:41", "tank/a")));
        assert_eq!(source("/srv/ab"), Some(("8:1", "/dev/sda1")));
    }

    #[test]
    fn partitions_and_logical_volumes_are_their_disk_and_an_array_is_itself() {
        let sys = tempfile::tempdir().unwrap();
        let path = |name: &str| sys.path().canonicalize().unwrap().join(name);
        for partition in ["sda/sda1", "sda/sda2", "sdb/sdb1"] {
            std::fs::create_dir_all(path(partition)).unwrap();
            std::fs::write(path(partition).join("partition"), "1").unwrap();
        }
        for (device, below) in [("dm-0", "sda/sda2"), ("dm-1", "dm-0"), ("md0", "sda/sda1"), ("md0", "sdb/sdb1")] {
            std::fs::create_dir_all(path(device).join("slaves")).unwrap();
            symlink(path(below), path(device).join("slaves").join(below.replace('/', "-"))).unwrap();
        }
        let disks = ["sda/sda1", "dm-1", "sdb", "md0"].map(|device| whole_disk(&path(device)));
        assert_eq!(disks, ["sda", "sda", "sdb", "md0"].map(path));
    }
}
