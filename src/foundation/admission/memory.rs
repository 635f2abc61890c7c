//! Finds out how much memory the process may use, from the setting or the cgroup, and divides it between the caches and
//! the parts of the request budget (docs/internals/admission.md). `admission` and the caches keep to their parts.

use std::num::NonZeroUsize;
use std::path::Path;

use onggi_config::Config;
use onggi_config::drive::DriveConfig;
use onggi_config::setting::ByteSize;
use onggi_config::storage::StorageConfig;

/// What a request takes besides its buffers: its head, its future, and two small pieces of its response.
pub const REQUEST_BYTES: u64 = 192 << 10;
/// What a connection takes between two requests.
const CONNECTION_BYTES: u64 = 32 << 10;
/// The memory for things of a fixed size: the program, the kept buffers of large reads and of parity, and password
/// hashes.
const FIXED_BYTES: u64 = 160 << 20;
/// The smallest budget. With less, a node could not work at all, so it exceeds its limit instead.
const BUDGET_BYTES_MIN: u64 = 64 << 20;
/// The largest budget if no limit is stated, because other programs and the page cache need the machine, too. It is
/// enough for 400 large uploads.
const UNSTATED_BUDGET_BYTES_MAX: u64 = 4 << 30;
/// The memory for the recent entries of its Raft logs that a disk keeps, if there is enough memory.
const LOG_TAIL_BYTES: u64 = 32 << 20;
/// The size to which the block cache may grow. It holds the filters and indexes of more than 100 million objects.
const BLOCK_CACHE_BYTES_MAX: u64 = 512 << 20;
/// The size to which the block cache may grow beyond its usual share of the limit. The filters and indexes of 100 million
/// objects take about three quarters of it.
const BLOCK_CACHE_FILTER_BYTES: u64 = 224 << 20;
/// A busy machine needs at least this much memory. The block cache may take half of the rest for filters and indexes.
const BUSY_BYTES_MIN: u64 = 512 << 20;
/// Below this limit, connections get small buffers.
const SCARCE_BYTES: u64 = 1536 << 20;
/// What a thumbnail may take, with its input, if there is enough memory.
const THUMBNAIL_BYTES_MAX: u64 = 1152 << 20;
/// Fewer thumbnails are made at once if each would get less than this, because a slow thumbnail is better than none.
const THUMBNAIL_BYTES_MIN: u64 = 512 << 20;
/// The largest cache for the term dictionaries and the extracted texts of search.
const SEARCH_CACHE_BYTES_MAX: u64 = 128 << 20;
/// What a commit to a search index may take, with its merges. Tantivy does not work with less than the minimum.
const INDEX_COMMIT_BYTES_MIN: u64 = 32 << 20;
const INDEX_COMMIT_BYTES_MAX: u64 = 128 << 20;
/// From this limit on, traffic between nodes and regions has its full bounds.
const AMPLE_BYTES: u64 = 4 << 30;
/// The memory that is assumed for a machine that does not report it.
const ASSUMED_BYTES: u64 = 4 << 30;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryPlan {
    pub limit_bytes: u64,
    pub block_cache_bytes: u64,
    /// The size to which the block cache grows with the metadata.
    pub block_cache_bytes_max: u64,
    /// The write buffers of all disks together.
    pub write_buffer_bytes: u64,
    /// The cached tail of the Raft logs of each disk.
    pub log_tail_bytes: u64,
    pub thumbnail_cache_bytes: u64,
    pub search_cache_bytes: u64,
    /// The memory for the bodies of requests, for thumbnails, and for the work of search.
    pub buffer_bytes: u64,
    /// The memory that the sessions of SFTP hold between their requests. It is zero if SFTP is off.
    pub session_bytes: u64,
    pub open_requests: u64,
    pub s3_connections: NonZeroUsize,
    pub web_connections: NonZeroUsize,
}

impl MemoryPlan {
    /// Divides the memory limit, which comes from the setting, or else from the cgroup, or else from the machine.
    pub fn from_config(config: &Config) -> Self {
        if let Some(ByteSize(stated)) = config.node.memory_bytes {
            return Self::divide(config, stated, u64::MAX);
        }
        let read = |path: &Path| std::fs::read_to_string(path).ok();
        let machine = machine_bytes(&read).unwrap_or(ASSUMED_BYTES);
        match cgroup_limit(&read).filter(|limit| *limit < machine) {
            Some(limit) => Self::divide(config, limit, u64::MAX),
            None => Self::divide(config, machine, UNSTATED_BUDGET_BYTES_MAX),
        }
    }

    /// Returns whether to save memory where that costs speed.
    pub fn is_scarce(&self) -> bool {
        self.limit_bytes < SCARCE_BYTES
    }

    /// Returns how many thumbnails are made at once, and the memory of each. Together they get three quarters of the
    /// size of the buffers.
    pub fn thumbnail_jobs(&self, configured: NonZeroUsize) -> (NonZeroUsize, u64) {
        let all = self.buffer_bytes / 4 * 3;
        let fitting = usize::try_from(all / THUMBNAIL_BYTES_MIN).unwrap_or(usize::MAX);
        let jobs = NonZeroUsize::new(fitting).unwrap_or(NonZeroUsize::MIN).min(configured);
        (jobs, (all / jobs.get() as u64).min(THUMBNAIL_BYTES_MAX))
    }

    /// Returns what a commit to a search index takes from the buffers.
    pub fn index_commit_bytes(&self) -> u64 {
        (self.limit_bytes / 16).clamp(INDEX_COMMIT_BYTES_MIN, INDEX_COMMIT_BYTES_MAX)
    }

    /// Lowers a bound on traffic between nodes or regions in proportion to the limit: to an eighth at 512 MiB, and no
    /// further.
    pub fn for_peers(&self, bound: usize) -> usize {
        let sixty_fourths = (self.limit_bytes / (AMPLE_BYTES / 64)).clamp(8, 64);
        (bound as u64 * sixty_fourths).div_ceil(64) as usize
    }

    /// Returns the settings that the limit lowers, each with its value in effect.
    pub fn lowered_settings(&self, config: &Config) -> Vec<(&'static str, u64)> {
        let count = |count: NonZeroUsize| count.get() as u64;
        let gateway = &config.gateway;
        let storage = &config.storage;
        let drive = &config.drive;
        let jobs = drive.thumbnail_jobs.map_or((0, 0), |jobs| (count(jobs), count(self.thumbnail_jobs(jobs).0)));
        let settings = [
            ("gateway.requests_max", count(gateway.requests_max), self.open_requests),
            ("gateway.connections_max (S3)", count(gateway.connections_max), count(self.s3_connections)),
            ("gateway.connections_max (web)", count(gateway.connections_max), count(self.web_connections)),
            ("storage.block_cache_bytes", storage.block_cache_bytes.0, self.block_cache_bytes),
            ("storage.write_buffer_bytes", storage.write_buffer_bytes.0, self.write_buffer_bytes),
            ("drive.thumbnail_cache_bytes", drive.thumbnail_cache_bytes.0, self.thumbnail_cache_bytes),
            ("drive.thumbnail_jobs", jobs.0, jobs.1),
        ];
        settings
            .into_iter()
            .filter(|(_, set, planned)| planned < set)
            .map(|(name, _, planned)| (name, planned))
            .collect()
    }

    fn divide(config: &Config, limit_bytes: u64, budget_max: u64) -> Self {
        // A size that the operator has changed stays, and leaves less for requests.
        let cache = |set: ByteSize, default: ByteSize, share: u64| {
            if set == default { set.0.min(share.max(1 << 20)) } else { set.0 }
        };
        let storage = StorageConfig::default();
        let drive = DriveConfig::default();
        let share = limit_bytes / 16;
        let block_cache_bytes = cache(config.storage.block_cache_bytes, storage.block_cache_bytes, share);
        let block_cache_bytes_max = if config.storage.block_cache_bytes == storage.block_cache_bytes {
            let filter_bytes = BLOCK_CACHE_FILTER_BYTES.min(limit_bytes.saturating_sub(BUSY_BYTES_MIN) / 2);
            BLOCK_CACHE_BYTES_MAX.min(share).max(filter_bytes).max(block_cache_bytes)
        } else {
            block_cache_bytes
        };
        let write_buffer_bytes = cache(config.storage.write_buffer_bytes, storage.write_buffer_bytes, share);
        let search_cache_bytes = if config.drive.search_contents { SEARCH_CACHE_BYTES_MAX.min(share / 2) } else { 0 };
        // Thumbnails are on the disk, too, so their cache shrinks in favour of the search cache before the budget of
        // requests does.
        let thumbnail_share = if limit_bytes < SCARCE_BYTES { share - search_cache_bytes } else { share };
        let thumbnail_cache_bytes =
            cache(config.drive.thumbnail_cache_bytes, drive.thumbnail_cache_bytes, thumbnail_share);
        let disks = config.data_dirs().len() as u64;
        let log_tail_bytes = LOG_TAIL_BYTES.min(limit_bytes / 32 / disks);
        let drive_cache_bytes = thumbnail_cache_bytes + search_cache_bytes;
        let reserved =
            [FIXED_BYTES, block_cache_bytes_max, write_buffer_bytes, drive_cache_bytes, disks * log_tail_bytes];
        let budget = reserved.into_iter().fold(limit_bytes, u64::saturating_sub).clamp(BUDGET_BYTES_MIN, budget_max);
        let session_bytes = if config.sftp.listen.is_some() { budget / 5 } else { 0 };
        let budget = budget - session_bytes;
        let connections = usize::try_from(budget / 4 / CONNECTION_BYTES).unwrap_or(usize::MAX);
        let at_least_one = |count: usize| NonZeroUsize::new(count).unwrap_or(NonZeroUsize::MIN);
        Self {
            limit_bytes,
            block_cache_bytes,
            block_cache_bytes_max,
            write_buffer_bytes,
            log_tail_bytes,
            thumbnail_cache_bytes,
            search_cache_bytes,
            buffer_bytes: budget / 2,
            session_bytes,
            open_requests: budget / 4 / REQUEST_BYTES,
            s3_connections: at_least_one(connections - connections / 4),
            web_connections: at_least_one(connections / 4),
        }
    }
}

fn machine_bytes(read: &dyn Fn(&Path) -> Option<String>) -> Option<u64> {
    let text = read(Path::new("/proc/meminfo"))?;
    let kib = text.lines().find_map(|line| line.strip_prefix("MemTotal:"))?.split_whitespace().next()?;
    kib.parse::<u64>().ok()?.checked_mul(1024)
}

/// Returns the lowest limit of the process's cgroup and of those above it, in version 2 or 1. A container may see its own
/// cgroup as the root, under a path that does not exist there, so missing files are skipped.
fn cgroup_limit(read: &dyn Fn(&Path) -> Option<String>) -> Option<u64> {
    let mut limits = Vec::new();
    for line in read(Path::new("/proc/self/cgroup"))?.lines() {
        let Some((controllers, path)) = line.split_once(':').and_then(|(_, rest)| rest.split_once(':')) else {
            continue;
        };
        let (root, files) = match controllers {
            // Above `memory.high`, the kernel slows the process down until it is of no use.
            "" => ("/sys/fs/cgroup", vec!["memory.max", "memory.high"]),
            _ if controllers.split(',').any(|name| name == "memory") => {
                ("/sys/fs/cgroup/memory", vec!["memory.limit_in_bytes"])
            }
            _ => continue,
        };
        for group in Path::new(path.trim_start_matches('/')).ancestors() {
            let texts = files.iter().filter_map(|file| read(&Path::new(root).join(group).join(file)));
            // Version 2 writes `max` for no limit, and version 1 a huge number.
            limits.extend(texts.filter_map(|text| text.trim().parse::<u64>().ok()));
        }
    }
    limits.into_iter().min()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn limit(cgroup: &str, files: &[(&str, &str)]) -> Option<u64> {
        cgroup_limit(&|path: &Path| match path.strip_prefix("/sys/fs/cgroup") {
            Ok(path) => files.iter().find(|(name, _)| Path::new(name) == path).map(|(_, text)| format!("{text}\n")),
            Err(_) => Some(cgroup.to_owned()),
        })
    }

    #[test]
    fn the_lowest_limit_of_a_cgroup_and_its_parents_counts() {
        let service = "0::/system.slice/onggi.service\n";
        let own = "system.slice/onggi.service/memory.max";
        let parent = "system.slice/memory.max";
        assert_eq!(limit(service, &[(own, "max"), (parent, "max")]), None);
        assert_eq!(limit(service, &[(own, "500"), (parent, "900")]), Some(500));
        assert_eq!(limit(service, &[(own, "max"), (parent, "900")]), Some(900));
        assert_eq!(limit(service, &[(own, "500"), ("system.slice/memory.high", "400")]), Some(400));
        assert_eq!(limit("0::/\n", &[("memory.max", "700")]), Some(700));
    }

    #[test]
    fn version_1_is_read_on_a_host_and_in_a_container() {
        let lines = "5:cpu,cpuacct:/other\n4:memory:/docker/1f\n0::/\n";
        let root = "memory/memory.limit_in_bytes";
        let on_host = [(root, "9223372036854771712"), ("memory/docker/1f/memory.limit_in_bytes", "600")];
        assert_eq!(limit(lines, &on_host), Some(600));
        assert_eq!(limit(lines, &[(root, "300"), ("memory/other/memory.limit_in_bytes", "1")]), Some(300));
        assert_eq!(limit("nonsense", &on_host), None);
    }

    #[test]
    fn meminfo_is_read_in_kibibytes() {
        assert_eq!(machine_bytes(&|_: &Path| Some("MemTotal:     2048 kB\nMemFree: 1 kB\n".to_owned())), Some(2 * MIB));
    }

    #[test]
    fn the_parts_fit_the_limit_and_a_high_one_changes_no_default() {
        let mut config = Config::default();
        config.storage.more_data_dirs = vec!["b".into(), "c".into(), "d".into()];
        for limit in [384 * MIB, 512 * MIB, 768 * MIB, 1024 * MIB, 2048 * MIB, 65_536 * MIB] {
            let plan = MemoryPlan::divide(&config, limit, u64::MAX);
            let caches = plan.block_cache_bytes_max
                + plan.write_buffer_bytes
                + plan.thumbnail_cache_bytes
                + plan.search_cache_bytes;
            assert!(plan.search_cache_bytes > 0 && plan.index_commit_bytes() <= plan.buffer_bytes, "{plan:?}");
            let connections = (plan.s3_connections.get() + plan.web_connections.get()) as u64;
            let budget = plan.buffer_bytes + plan.open_requests * REQUEST_BYTES + connections * CONNECTION_BYTES;
            assert!(FIXED_BYTES + caches + 4 * plan.log_tail_bytes + budget <= limit, "{plan:?}");
        }
        let plan = MemoryPlan::divide(&config, 4096 * MIB, UNSTATED_BUDGET_BYTES_MAX);
        assert_eq!((plan.block_cache_bytes, plan.thumbnail_cache_bytes), (64 * MIB, 256 * MIB));
        assert_eq!(plan.block_cache_bytes_max, 256 * MIB);
        assert!(plan.web_connections >= config.gateway.connections_max);
    }

    #[test]
    fn thumbnails_and_peers_follow_the_limit_and_lowered_settings_are_named() {
        let config = Config::default();
        let two = NonZeroUsize::new(2).unwrap();
        let [small, large] = [512 * MIB, 16_384 * MIB].map(|limit| MemoryPlan::divide(&config, limit, u64::MAX));
        assert_eq!(small.thumbnail_jobs(two), (NonZeroUsize::MIN, 90 * MIB));
        assert_eq!(large.thumbnail_jobs(two), (two, THUMBNAIL_BYTES_MAX));
        assert!(MemoryPlan::divide(&config, 2048 * MIB, u64::MAX).thumbnail_jobs(two).1 >= 512 * MIB);
        assert_eq!((small.for_peers(64), large.for_peers(64)), (8, 64));
        assert_eq!(small.lowered_settings(&config)[0], ("gateway.requests_max", 320));
        assert!(large.lowered_settings(&config).is_empty());
    }

    #[test]
    fn the_block_cache_may_hold_the_filters_of_a_large_bucket_in_one_gibibyte() {
        let config = Config::default();
        let plan = |mib: u64| MemoryPlan::divide(&config, mib * MIB, u64::MAX);
        let sizes = [512, 768, 1024, 2048, 16_384].map(|mib| plan(mib).block_cache_bytes_max / MIB);
        assert_eq!(sizes, [32, 128, 224, 224, 512]);
        assert_eq!(plan(1024).block_cache_bytes, 64 * MIB);
        for mib in 512..1536 {
            assert!(plan(mib).buffer_bytes >= plan(mib - 1).buffer_bytes, "requests get less at {mib} MiB");
        }
        assert!(plan(1536).open_requests >= config.gateway.requests_max.get() as u64);
    }

    #[test]
    fn the_sessions_of_sftp_take_their_memory_from_the_budget() {
        let mut config = Config::default();
        let without = MemoryPlan::divide(&config, 512 * MIB, u64::MAX);
        config.sftp.listen = Some(([127, 0, 0, 1], 2222).into());
        let with = MemoryPlan::divide(&config, 512 * MIB, u64::MAX);
        assert_eq!((without.session_bytes, without.buffer_bytes), (0, 120 * MIB));
        assert_eq!((with.session_bytes, with.buffer_bytes), (48 * MIB, 96 * MIB));
    }

    #[test]
    fn a_cache_that_the_operator_has_set_keeps_its_size() {
        let mut config = Config::default();
        config.storage.block_cache_bytes = ByteSize::mib(132);
        let plan = MemoryPlan::divide(&config, 512 * MIB, u64::MAX);
        assert_eq!((plan.block_cache_bytes, plan.buffer_bytes), (132 * MIB, 70 * MIB));
        assert_eq!(MemoryPlan::divide(&config, 16_384 * MIB, u64::MAX).block_cache_bytes_max, 132 * MIB);
    }
}
