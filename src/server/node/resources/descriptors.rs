//! File descriptors: raises the limit of the process, and divides it so that client connections cannot use up the
//! descriptors that storage needs.

use std::num::NonZeroUsize;

use anyhow::{Result, ensure};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The highest limit to ask for. More is never needed, and Linux refuses more by default (`fs.nr_open`).
const LIMIT_MAX: u64 = 1 << 20;
/// Descriptors reserved for the listeners, the runtime, logs and thumbnails.
const RESERVED_FOR_PROCESS: usize = 48;
/// Descriptors reserved per disk for locks, RocksDB's logs, flushes and compactions, the open extents, and snapshots.
const RESERVED_PER_DISK: usize = 32;
/// The most RocksDB table files that a disk keeps open for reads. `EXTENTS_MAX` is the same limit for extents.
const TABLES_MAX: usize = 1024;
const EXTENTS_MAX: usize = 256;
const TABLES_MIN: usize = 20;
const EXTENTS_MIN: usize = 5;
const CONNECTIONS_MIN: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Budget {
    /// The number of RocksDB table files that each disk may keep open.
    pub tables: usize,
    pub extents: usize,
    pub s3_connections: NonZeroUsize,
    pub web_connections: NonZeroUsize,
}

impl Budget {
    /// Raises the soft limit to the hard limit, and divides it. `wanted` is the desired number of connections for each
    /// listener.
    pub fn for_process(disks: usize, wanted: NonZeroUsize) -> Result<Self> {
        let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
        let soft = current.unwrap_or(u64::MAX);
        let hard = maximum.unwrap_or(u64::MAX).min(LIMIT_MAX);
        let is_raised = soft < hard && setrlimit(Resource::Nofile, Rlimit { current: Some(hard), maximum }).is_ok();
        let limit = if is_raised { hard } else { soft.min(LIMIT_MAX) } as usize;
        let budget = Self::divide(limit, disks, wanted)?;
        if budget.s3_connections < wanted {
            let s3 = budget.s3_connections;
            let web = budget.web_connections;
            tracing::warn!(
                limit,
                s3,
                web,
                "the process may open few files, so it takes fewer connections than `gateway.connections_max`: raise \
                 the hard limit (`ulimit -Hn`, `LimitNOFILE=`)"
            );
        }
        Ok(budget)
    }

    fn divide(limit: usize, disks: usize, wanted: NonZeroUsize) -> Result<Self> {
        // An eighth is reserved for short-lived descriptors: direct reads, and connections to other nodes and services.
        let usable = limit - limit / 8;
        let needed = RESERVED_FOR_PROCESS + disks * (RESERVED_PER_DISK + TABLES_MIN + EXTENTS_MIN) + CONNECTIONS_MIN;
        ensure!(
            usable >= needed,
            "the process may open {limit} files, and needs {} at least: raise the hard limit (`ulimit -Hn`, \
             `LimitNOFILE=`)",
            (needed * 8).div_ceil(7)
        );
        let spare = usable - needed;
        // The file caches get a third of the spare descriptors, or more if the connections do not need the rest.
        let for_each_disk = (spare / 3).max(spare.saturating_sub(wanted.get().saturating_mul(2))) / disks;
        let tables = (TABLES_MIN + for_each_disk * 4 / 5).min(TABLES_MAX);
        let extents = (EXTENTS_MIN + for_each_disk / 5).min(EXTENTS_MAX);
        let connections = CONNECTIONS_MIN + spare - disks * (tables - TABLES_MIN + extents - EXTENTS_MIN);
        // The web port has its own share, so that health checks and the operator get through.
        let s3 = (connections - connections / 4).min(wanted.get());
        let at_most = |count: usize| NonZeroUsize::new(count).unwrap_or(NonZeroUsize::MIN).min(wanted);
        Ok(Self { tables, extents, s3_connections: at_most(s3), web_connections: at_most(connections - s3) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shares_never_exceed_the_limit_and_a_high_one_changes_nothing() {
        let wanted = NonZeroUsize::new(4096).unwrap();
        for (limit, disks) in [(256, 1), (1024, 1), (1024, 6), (1024, 12), (4096, 36), (65_536, 90)] {
            let budget = Budget::divide(limit, disks, wanted).unwrap();
            let of_store = RESERVED_FOR_PROCESS + disks * (RESERVED_PER_DISK + budget.tables + budget.extents);
            assert!(of_store + budget.s3_connections.get() + budget.web_connections.get() <= limit - limit / 8);
        }
        let whole = Budget { tables: 1024, extents: 256, s3_connections: wanted, web_connections: wanted };
        assert_eq!(Budget::divide(65_536, 12, wanted).unwrap(), whole);
        assert!(Budget::divide(256, 6, wanted).unwrap_err().to_string().contains("ulimit -Hn"));
    }
}
