//! Computes what a data directory keeps over a restart, and a copy of it does not. Tiers use this to delete nothing for a
//! copy of the store (docs/internals/tiers.md).

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::UNIX_EPOCH;

use onggi_cluster::metadata::tier::marks::DiskFingerprint;

/// The most network cards that are remembered.
const CARDS_MAX: usize = 16;

/// This function blocks.
pub fn fingerprint(data_dir: &Path) -> DiskFingerprint {
    // A container may move to another machine with its volume.
    let machine = if is_in_container() { Vec::new() } else { network_cards(Path::new("/sys/class/net")) };
    DiskFingerprint { files: file_identity(&data_dir.join("drive.json")), machine }
}

/// Describes a file that is never written again. No copy can have its birth time or its ctime. `chown` changes the ctime,
/// and some file systems have no birth time or no lasting inode numbers, so one value that stays is enough.
fn file_identity(path: &Path) -> Vec<u64> {
    let Ok(file) = fs::metadata(path) else { return Vec::new() };
    let changed_ns = (file.ctime() as u64).wrapping_mul(1_000_000_000).wrapping_add(file.ctime_nsec() as u64);
    let born = file.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok()).filter(|born| !born.is_zero());
    vec![changed_ns, born.map_or(file.ino(), |born| born.as_nanos() as u64)]
}

fn is_in_container() -> bool {
    let has_file = ["/.dockerenv", "/run/.containerenv"].iter().any(|path| Path::new(path).exists());
    let variables = ["container", "KUBERNETES_SERVICE_HOST", "ECS_CONTAINER_METADATA_URI_V4"];
    has_file || variables.iter().any(|name| std::env::var_os(name).is_some())
}

/// Returns the permanent addresses of the network cards. A clone of a virtual machine gets new ones.
fn network_cards(interfaces: &Path) -> Vec<u64> {
    let address = |interface: &Path| {
        let is_permanent = fs::read_to_string(interface.join("addr_assign_type")).ok()?.trim() == "0";
        if !is_permanent || !interface.join("device").exists() {
            return None;
        }
        let address = fs::read_to_string(interface.join("address")).ok()?;
        u64::from_str_radix(&address.trim().replace(':', ""), 16).ok()
    };
    let entries = fs::read_dir(interfaces).into_iter().flatten().flatten();
    let mut addresses: Vec<u64> = entries.filter_map(|entry| address(&entry.path())).collect();
    addresses.sort_unstable();
    addresses.truncate(CARDS_MAX);
    addresses
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_permanent_addresses_of_devices_describe_a_machine() {
        let interfaces = tempfile::tempdir().unwrap();
        for (name, last, assign_type, is_device) in [("eth0", 1, 0, true), ("usb0", 2, 1, true), ("br0", 3, 0, false)] {
            let interface = interfaces.path().join(name);
            fs::create_dir_all(interface.join(if is_device { "device" } else { "bridge" })).unwrap();
            fs::write(interface.join("address"), format!("02:00:00:00:00:0{last}\n")).unwrap();
            fs::write(interface.join("addr_assign_type"), format!("{assign_type}\n")).unwrap();
        }
        assert_eq!(network_cards(interfaces.path()), [0x0200_0000_0001]);
    }
}
