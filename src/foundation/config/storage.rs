//! Settings of how data is stored on the disks of a node.

use std::path::{Path, PathBuf};
use std::time::Duration;

use onggi_metadata::membership::disk_kind::DiskKind;
use onggi_types::layout::Code;
use onggi_types::layout::Tolerance;

use crate::section::section;
use crate::setting::{ByteSize, Setting};

section! {
    /// How data is stored on disk.
    StorageConfig in "storage" {
        /// Additional data directories, each on a disk of its own. A new one is added to the cluster automatically.
        /// Repeating `--data-dir` has the same effect.
        more_data_dirs: Vec<PathBuf> = Vec::new();
        /// Data directories on fast disks that take only metadata and small objects. A new one is added automatically.
        /// A machine that joins with no other directory is a [tiebreaker](../cookbook/two-machines.md#add-a-tiebreaker).
        /// If `data_dir` is set there, list the same directory here.
        metadata_dirs: Vec<PathBuf> = Vec::new(), flag "--metadata-dir";
        /// Data directories at or below these paths are on hard disks, whatever Linux reports.
        hdd_dirs: Vec<PathBuf> = Vec::new();
        /// Data directories at or below these paths are on SSDs, whatever Linux reports. If `hdd_dirs` also covers a
        /// directory, the longer path decides.
        ssd_dirs: Vec<PathBuf> = Vec::new();
        /// Objects and parts up to this size are stored with their metadata instead of in chunks, which saves a sync.
        inline_bytes_max: ByteSize = ByteSize::kib(32);
        /// Size of the chunks that larger objects and parts are split into.
        chunk_bytes: ByteSize = ByteSize::mib(4);
        /// How many machines, and how many disks, may be lost at once: 1, 2, 3, or `auto`. `auto` means one machine from
        /// three machines on and two from six on, and two disks from six disks on, of which each machine of a cluster
        /// counts at most two. Two or more SSDs beside hard disks do not count towards the six. `auto` also rises if
        /// `code` is set to an erasure code that fits with one shard on each machine, or on each disk of the only
        /// machine. The value 2 needs five machines, or four disks in a single machine, and the value 3 needs seven of
        /// either. A cluster with fewer machines applies the value to its disks. Use the same value on all machines.
        failures_to_tolerate: Tolerance = Tolerance::Auto;
        /// How large objects are protected: `auto` (by the disks, machines and zones), `copies`, data and parity shards
        /// from `2+2` to `12+4`, or `auto+2` to `auto+4` for that many parity shards and as many data shards as fit. Each
        /// shard needs a disk of its own, and the machines that may fail hold no more shards than the parity.
        /// `onggi admin plan` shows what fits. Use the same value on all machines.
        code: Code = Code::Auto;
        /// Detect the device of each data directory. The status then counts directories on one device as one disk and
        /// their free space once, and distinguishes SSDs from hard disks. If off, each directory counts as a disk,
        /// whose kind is unknown unless it is set.
        detect_devices: bool = true;
        /// Encrypt every new object and file. If off, an object is encrypted only if its request or bucket says so.
        encrypt: bool = false;
        /// Which new objects and files are [compressed](../operate/compression.md) if they shrink: `on` for those that
        /// are not encrypted, `all` for encrypted ones too, or `off`. With `all`, the stored size of an encrypted object
        /// says something about its contents. Use the same value on all machines.
        compression: Compression = Compression::On;
        /// Disk space that is kept free. If less is free, the disk takes no more objects; if less than half of it is
        /// free, it takes little besides deletes.
        reserve_bytes: ByteSize = ByteSize::gib(1);
        /// Size at which an extent (an append-only file of chunks) is closed and a new one is started.
        extent_bytes_max: ByteSize = ByteSize::gib(1);
        /// Memory for the block cache of RocksDB. With the default, the cache grows with the metadata: up to 224MiB with
        /// a memory limit of 1GiB, and up to 512MiB with 8GiB. Any other size is fixed.
        block_cache_bytes: ByteSize = ByteSize::mib(64);
        /// Memory for the write buffers of RocksDB.
        write_buffer_bytes: ByteSize = ByteSize::mib(64);
        /// Rate per second at which extents are compacted, to free the space of small deleted objects. It is four times as
        /// high while garbage piles up, and has no limit when a disk runs out of space.
        garbage_bytes_per_second: ByteSize = ByteSize::mib(32);
        /// Maximum rate per second at which a scrub reads. With 24MiB, it reads 1 TiB in half a day.
        scrub_bytes_per_second: ByteSize = ByteSize::mib(24);
        /// Time from the end of one scrub to the start of the next.
        scrub_interval: Duration = Duration::from_secs(7 * 24 * 60 * 60);
        /// Maximum rate per second at which a disk copies missing data from other disks, for repairs and for groups
        /// that move to it, while the cluster serves clients. A higher rate makes small writes slower; with dedicated
        /// disks and networks, it can be higher. The metadata of a large group may be copied faster, so that it is
        /// complete within minutes.
        repair_bytes_per_second: ByteSize = ByteSize::mib(32);
        /// Repair rate while the cluster is idle, which means that no machine has served a client for half a second. It
        /// applies only if it is higher than `repair_bytes_per_second`. If only `repair_bytes_per_second` is set, that
        /// rate also applies to an idle cluster.
        repair_idle_bytes_per_second: ByteSize = ByteSize::mib(256);
        /// Lower `repair_bytes_per_second`, down to a quarter, while repairs make writes slower than usual. If off,
        /// data is safe again sooner.
        repair_adaptive: bool = true;
        /// How often each disk compares the metadata of its groups with the chunks that it has, and fetches missing
        /// ones.
        repair_interval: Duration = Duration::from_secs(60 * 60);
        /// Maximum rate per second at which a machine copies objects from [MinIO's files](../cookbook/from-minio.md) after
        /// a takeover. While it serves clients, `repair_bytes_per_second` limits the copy too. With `0B`, the machine
        /// copies nothing, and objects are read from MinIO's files.
        import_bytes_per_second: ByteSize = ByteSize::gib(1);
        /// Delete each object from [MinIO's files](../cookbook/from-minio.md) as soon as its copy is verified, so that
        /// a takeover needs no space for both. This ends the way back to MinIO. Turning it off does not stop a freeing
        /// that has begun.
        free_minio_files_as_copied: bool = false;
        /// How long chunks are kept that never got a reference, as after a crash during an upload. This must be longer than
        /// any upload takes from its last byte to its response. Deleted objects do not wait for it.
        sweep_grace: Duration = Duration::from_secs(60 * 60);
        /// How often each disk is searched for unreferenced chunks.
        sweep_interval: Duration = Duration::from_secs(6 * 60 * 60);
        /// After a start, the data of older objects stays on a remote tier for this long after they are deleted, or until
        /// the machine has run for this long. It keeps a [trial with a snapshot](../operate/tiers.md#copies-of-the-store)
        /// from deleting the data of the stopped original.
        tier_delete_delay: Duration = Duration::from_secs(3 * 24 * 60 * 60);
    }
    problems: |storage| {
        let mut problems = Vec::new();
        if storage.inline_bytes_max > ByteSize::kib(256) {
            problems.push("`storage.inline_bytes_max` must be at most 256KiB, because inline objects are written to the Raft log".into());
        }
        if !(ByteSize::kib(64)..=ByteSize::mib(64)).contains(&storage.chunk_bytes) {
            problems.push("`storage.chunk_bytes` must be between 64KiB and 64MiB".into());
        }
        if let Code::Shards { data, .. } = storage.code && storage.chunk_bytes < ByteSize::kib(64 * u64::from(data)) {
            problems.push("`storage.chunk_bytes` must be at least 64KiB for each data shard of `storage.code`".into());
        }
        if storage.extent_bytes_max < ByteSize(2 * storage.chunk_bytes.0) {
            problems.push("`storage.extent_bytes_max` must be at least twice `storage.chunk_bytes`".into());
        }
        // Half of the reserve must be enough for two memtable flushes and a compaction.
        if storage.reserve_bytes < ByteSize::mib(512) {
            problems.push("`storage.reserve_bytes` must be at least 512MiB, because deletes need free space, too".into());
        }
        for (name, value) in [
            ("garbage_bytes_per_second", storage.garbage_bytes_per_second),
            ("scrub_bytes_per_second", storage.scrub_bytes_per_second),
            ("repair_bytes_per_second", storage.repair_bytes_per_second),
            ("block_cache_bytes", storage.block_cache_bytes),
            ("write_buffer_bytes", storage.write_buffer_bytes),
        ] {
            if value < ByteSize::mib(1) {
                problems.push(format!("`storage.{name}` must be at least 1MiB"));
            }
        }
        problems
    }
}

/// Which new bodies are compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compression {
    Off,
    /// Bodies that are not encrypted.
    On,
    All,
}

impl Setting for Compression {
    fn parse(text: &str) -> Result<Self, String> {
        match text.to_ascii_lowercase().as_str() {
            "off" | "false" => Ok(Self::Off),
            "on" | "true" => Ok(Self::On),
            "all" => Ok(Self::All),
            _ => Err("expected `on`, `all` or `off`".into()),
        }
    }

    fn text(&self) -> String {
        match self {
            Self::Off => "off",
            Self::On => "on",
            Self::All => "all",
        }
        .into()
    }
}

impl StorageConfig {
    /// Returns the kind that the operator has set for the disk of a data directory.
    pub fn kind_of(&self, data_dir: &Path) -> Option<DiskKind> {
        let data_dir = absolute(data_dir);
        if self.metadata_dirs.iter().any(|given| absolute(given) == data_dir) {
            return Some(DiskKind::Metadata);
        }
        let longest = |paths: &[PathBuf]| {
            let above = paths.iter().map(|path| absolute(path)).filter(|path| data_dir.starts_with(path));
            above.map(|path| path.components().count()).max()
        };
        match (longest(&self.hdd_dirs), longest(&self.ssd_dirs)) {
            (None, None) => None,
            (hdd, ssd) if hdd > ssd => Some(DiskKind::Hdd),
            _ => Some(DiskKind::Ssd),
        }
    }

    /// Returns a sentence for each path in `hdd_dirs` or `ssd_dirs` that covers no data directory, or is in both.
    pub(super) fn disk_kind_problems(&self, data_dirs: &[PathBuf]) -> Vec<String> {
        let mut problems = Vec::new();
        for (key, paths) in [("hdd_dirs", &self.hdd_dirs), ("ssd_dirs", &self.ssd_dirs)] {
            for path in paths {
                if !data_dirs.iter().any(|data_dir| absolute(data_dir).starts_with(absolute(path))) {
                    problems.push(format!(
                        "`storage.{key}`: no data directory is at or below {}: list it as a data directory, too, or remove it",
                        path.display()
                    ));
                }
            }
        }
        for path in self.hdd_dirs.iter().filter(|hdd| self.ssd_dirs.iter().any(|ssd| absolute(ssd) == absolute(hdd))) {
            problems.push(format!("{} is in `storage.hdd_dirs` and `storage.ssd_dirs`: remove one", path.display()));
        }
        problems
    }
}

pub(super) fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}
