//! Finds out whether a directory is on a hard disk, from `queue/rotational` in sysfs.

use std::path::{Path, PathBuf};

use crate::env::system_files::{canonical_path, device_number, list_directory, read_text};

/// The deepest stack of block devices that is followed. A loop device on a logical volume on encryption on an array has
/// five layers.
const LAYERS_MAX: usize = 8;

/// Returns whether `path` is on a hard disk, or `None` if the system does not report it, as for ZFS, memory, network
/// file systems and virtio disks. Blocks.
pub fn is_rotational(path: &Path) -> Option<bool> {
    is_device_rotational(&sysfs_device_path(path)?, LAYERS_MAX)
}

/// Returns the directory in sysfs of the block device that has the file.
fn sysfs_device_path(path: &Path) -> Option<PathBuf> {
    let in_sysfs = |path: &Path| canonical_path(&Path::new("/sys/dev/block").join(device_number(path)?));
    // The files of btrfs have device numbers of their own.
    in_sysfs(path).or_else(|| {
        let mounts = read_text(Path::new("/proc/self/mountinfo"))?;
        in_sysfs(Path::new(mounted_device(&mounts, &canonical_path(path)?)?))
    })
}

/// Returns the source of the last and deepest mount above `path`, if it is a device. The format is that of proc(5).
fn mounted_device<'a>(mounts: &'a str, path: &Path) -> Option<&'a str> {
    let parse = |line: &'a str| {
        let (mount_fields, file_system_fields) = line.split_once(" - ")?;
        let point = mount_fields.split(' ').nth(4)?.replace("\\040", " ");
        path.starts_with(&point).then_some((point.len(), file_system_fields.split(' ').nth(1)?))
    };
    let (_, source) = mounts.lines().filter_map(parse).max_by_key(|(length, _)| *length)?;
    source.starts_with("/dev/").then_some(source)
}

/// Returns whether a device is rotational. A stacked device is rotational if any device below it is. Its own flag
/// counts only if none of them reports anything.
fn is_device_rotational(device: &Path, layers_left: usize) -> Option<bool> {
    let layers_left = layers_left.checked_sub(1)?;
    let device = canonical_path(device)?;
    let disk = if read_text(&device.join("partition")).is_some() { device.parent()? } else { device.as_path() };
    // Virtio disks claim to rotate, whatever is behind them.
    let is_virtual = disk.iter().any(|name| name.to_string_lossy().starts_with("virtio"));
    let own_flag =
        read_text(&disk.join("queue/rotational")).map(|flag| flag == "1").filter(|rotates| !(is_virtual && *rotates));
    // Before Linux 5.2, every loop device claims to rotate.
    let image = if own_flag != Some(false) { read_text(&disk.join("loop/backing_file")) } else { None };
    let mut below = list_directory(&disk.join("slaves"));
    below.extend(image.and_then(|file| sysfs_device_path(Path::new(&file))));
    below.iter().filter_map(|other| is_device_rotational(other, layers_left)).max().or(own_flag)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn a_device_rotates_if_any_disk_below_it_does() {
        let sys = tempfile::tempdir().unwrap();
        let path = |name: &str| sys.path().join(name);
        let write = |name: &str, text: &str| {
            fs::create_dir_all(path(name).parent().unwrap()).unwrap();
            fs::write(path(name), text).unwrap();
        };
        for (device, flag) in [("sda", 1), ("nvme", 0), ("dm-0", 1), ("md0", 0), ("loop0", 1), ("virtio1/vda", 1)] {
            write(&format!("{device}/queue/rotational"), &format!("{flag}\n"));
        }
        write("sda/sda1/partition", "1\n");
        write("nvme/p1/partition", "1\n");
        write("loop0/loop/backing_file", "/no/such/image (deleted)\n");
        for (device, below) in [("dm-0", "nvme/p1"), ("md0", "dm-0"), ("md0", "sda/sda1"), ("ring", "ring")] {
            fs::create_dir_all(path(device).join("slaves")).unwrap();
            symlink(path(below), path(device).join("slaves").join(below.replace('/', "-"))).unwrap();
        }
        let found = ["sda/sda1", "nvme/p1", "dm-0", "md0", "loop0", "ring", "absent", "virtio1/vda"];
        let found = found.map(|device| is_device_rotational(&path(device), LAYERS_MAX));
        assert_eq!(found, [Some(true), Some(false), Some(false), Some(true), Some(true), None, None, None]);
    }

    #[test]
    fn btrfs_is_on_the_device_that_was_mounted_and_memory_is_on_none() {
        let mounts = "21 1 0:30 / / rw shared:1 - btrfs /dev/sda1 rw\n30 21 0:40 / /my\\040memory rw - tmpfs tmpfs rw";
        let found = ["/srv", "/my memory/data"].map(|path| mounted_device(mounts, Path::new(path)));
        assert_eq!(found, [Some("/dev/sda1"), None]);
    }
}
