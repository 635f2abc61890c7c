//! Parses the descriptions of machines and disks, like `rack-1:4x8TB+2x1TB@ssd`.

use onggi_cluster::membership::check_zone;
use onggi_cluster::metadata::membership::disk_kind::DiskKind;
use onggi_cluster::placement::{Forecast, PlannedDisk};
use onggi_config::setting::{ByteSize, Setting};

/// A smaller disk has no space beside its reserve.
const DISK_BYTES_MIN: u64 = ByteSize::gib(1).0;

/// The disks of one machine. There is at least one.
#[derive(Clone, Debug)]
pub struct Disks(pub Vec<PlannedDisk>);

impl Disks {
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut disks = Vec::new();
        for part in text.split('+') {
            let (count, disk) = parse_equal_disks(part.trim())?;
            if count > Forecast::DISKS_MAX - disks.len() {
                return Err(format!("a plan can have at most {} disks", Forecast::DISKS_MAX));
            }
            disks.extend(std::iter::repeat_n(disk, count));
        }
        // Whoever names the SSDs of a machine means that its other disks are hard disks.
        if disks.iter().any(|disk| disk.kind == DiskKind::Ssd) {
            disks.iter_mut().filter(|disk| disk.kind == DiskKind::Unknown).for_each(|disk| disk.kind = DiskKind::Hdd);
        }
        Ok(Self(disks))
    }
}

/// Parses `[COUNTx]SIZE[@KIND]`.
fn parse_equal_disks(text: &str) -> Result<(usize, PlannedDisk), String> {
    let (text, kind) = text.split_once('@').unwrap_or((text, DiskKind::Unknown.name()));
    let kind = parse_kind(kind).ok_or("the kind of a disk is `hdd`, `ssd` or `metadata`")?;
    let (count, size) = text.split_once(['x', 'X']).unwrap_or(("1", text));
    let count = count.parse::<usize>().ok().filter(|count| *count > 0);
    let bytes = ByteSize::parse(size).ok().map(|size| size.0).filter(|bytes| *bytes >= DISK_BYTES_MIN);
    match (count, bytes) {
        (Some(count), Some(bytes)) => Ok((count, PlannedDisk { bytes, kind })),
        _ => Err("expected a number of disks and their size of at least 1GiB, like `4x8TB` or `2x3840GB`".into()),
    }
}

pub fn parse_kind(name: &str) -> Option<DiskKind> {
    let kinds = [DiskKind::Unknown, DiskKind::Hdd, DiskKind::Ssd, DiskKind::Metadata];
    kinds.into_iter().find(|kind| kind.name().eq_ignore_ascii_case(name))
}

#[derive(Clone, Debug)]
pub struct Machine {
    pub zone: String,
    pub disks: Disks,
}

impl Machine {
    pub fn parse(text: &str) -> Result<Self, String> {
        // The name of a zone may contain colons.
        let (zone, disks) = text.rsplit_once(':').unwrap_or(("", text));
        check_zone(zone)?;
        Ok(Self { zone: zone.to_owned(), disks: Disks::parse(disks)? })
    }
}

/// Disks that are added to a machine of the running cluster.
#[derive(Clone, Debug)]
pub struct MoreDisks {
    pub host: u64,
    pub disks: Disks,
}

impl MoreDisks {
    pub fn parse(text: &str) -> Result<Self, String> {
        let expected = "expected the ID of a machine and its new disks, like `5:2x8TB`";
        let (host, disks) = text.split_once(':').ok_or(expected)?;
        Ok(Self { host: host.parse().map_err(|_| expected)?, disks: Disks::parse(disks)? })
    }
}
