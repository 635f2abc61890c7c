//! Settings of the cluster that this node creates or joins.

use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::time::Duration;

use onggi_metadata::membership::text::check_zone;
use onggi_types::layout::SpreadBuckets;

use crate::section::section;
use crate::setting::{HostPort, Setting};

section! {
    /// The cluster. Its name, its number of groups, and the zone and weight of this machine are used at the first start
    /// only. After that, `onggi admin node` changes the zone and the weight.
    ClusterConfig in "cluster" {
        /// Name of a new cluster, as shown by `onggi admin status`.
        name: String = String::from("onggi"), flag "--cluster-name";
        /// Members of the cluster that this machine joins at its first start, tried in order. Joining requires a token
        /// in `ONGGI_JOIN_TOKEN` or `--join-token`. A machine that is already a member ignores this setting.
        join: Vec<HostPort> = Vec::new(), flag "--join";
        /// Address for connections from other machines. They use mutual TLS with certificates of the cluster's own
        /// authority.
        peer_listen: SocketAddr = SocketAddr::from(([127, 0, 0, 1], 9002)), flag "--peer-listen";
        /// Address (HOST:PORT) at which other machines reach this one, if not `peer_listen`. Its host is also recorded
        /// for the S3 and web listeners.
        peer_advertise: Option<HostPort> = None;
        /// New peer addresses, for a start after the addresses of all machines have changed at once. Write `OLD=NEW`
        /// for each machine, like `10.0.0.1:9002=10.7.0.1:9002`. The setting is ignored once the cluster has recorded
        /// this machine's new address.
        new_addresses: Vec<AddressChange> = Vec::new();
        /// Failure domain of this machine, such as a rack or a room. With three zones or more, data is placed so that
        /// any one zone may fail. A zone in the join token takes precedence.
        zone: String = String::new(), flag "--zone";
        /// Share of the data that each disk of this machine stores, relative to other disks; 100 is normal.
        weight: NonZeroU32 = NonZeroU32::MIN.saturating_add(99);
        /// How long a disk may be down before its data is copied to other disks. This must be longer than a machine
        /// takes to boot.
        repair_after: Duration = Duration::from_secs(10 * 60);
        /// How long all disks of exactly two machines must be up before the machines become a
        /// [mirror](../cookbook/two-machines.md), whose writes need both. The wait lets a cluster grow to three machines
        /// without that step. A longer time does not end a mirror that exists. Use the same value on all machines.
        mirror_after: Duration = Duration::from_secs(60);
        /// Number of Raft groups that share the key space. A store on a single disk has the same number, so that it can
        /// grow into a larger cluster.
        groups: NonZeroU32 = NonZeroU32::MIN.saturating_add(15);
        /// Maximum number of object versions, delete markers and uploads in a group. A larger group is split in two,
        /// between users, spread buckets or key ranges.
        group_entries_max: NonZeroU32 = NonZeroU32::MIN.saturating_add(9_999_999);
        /// Maximum number of operations per minute in a group. A group that exceeds it for `split_after` is split in
        /// two, or its busy bucket is split into key ranges. Operations are changes, and reads through a machine with a
        /// disk that has no copy of the group.
        group_operations_max: NonZeroU32 = NonZeroU32::MIN.saturating_add(299_999);
        /// How long a group must exceed `group_operations_max` before it is split.
        split_after: Duration = Duration::from_secs(10 * 60);
        /// Maximum number of object versions, delete markers and uploads in one key range of a bucket. A larger range
        /// is split in two, and one with ascending names may be cut at half this size. With several disks, a bucket is
        /// already split at a fiftieth of `group_entries_max` or `group_operations_max`, until all disks share it. 0 turns
        /// automatic splits and merges of ranges off.
        range_entries_max: u64 = 5_000_000;
        /// How often key ranges are checked for splits and merges. A range is merged when it has been nearly empty and
        /// idle for 60 checks.
        range_check_interval: Duration = Duration::from_secs(10);
        /// Whether a new bucket can later move to another group than its user: `always`, `never`, or `auto` for clusters
        /// with several disks. Copies between such buckets rewrite the data. With `never`, key ranges are split only
        /// at `range_entries_max`, and get no groups of their own.
        spread_buckets: SpreadBuckets = SpreadBuckets::Auto;
    }
    problems: |cluster| {
        let mut problems = Vec::new();
        if cluster.name.is_empty() || cluster.name.len() > 64 {
            problems.push("`cluster.name` must have 1 to 64 characters".into());
        }
        if cluster.groups.get() > 4096 {
            problems.push("`cluster.groups` must be at most 4096".into());
        }
        if cluster.weight.get() > 10_000 {
            problems.push("`cluster.weight` must be at most 10000".into());
        }
        if let Err(fix) = check_zone(&cluster.zone) {
            problems.push(format!("`cluster.zone`: {fix}"));
        }
        if cluster.repair_after < REPAIR_AFTER_MIN {
            problems.push("`cluster.repair_after` must be at least 10s, because otherwise each restart of a machine moves its data".into());
        }
        if cluster.split_after < Duration::from_secs(1) {
            problems.push("`cluster.split_after` must be at least 1s".into());
        }
        if cluster.range_check_interval < Duration::from_millis(10) {
            problems.push("`cluster.range_check_interval` must be at least 10ms".into());
        }
        if cluster.peer_listen.ip().is_unspecified() && cluster.peer_advertise.is_none() {
            problems.push(format!(
                "`cluster.peer_listen` is {}, which other machines cannot connect to: set `cluster.peer_advertise` to the \
                 HOST:PORT at which they reach this machine",
                cluster.peer_listen
            ));
        }
        problems
    }
}

const REPAIR_AFTER_MIN: Duration = Duration::from_secs(10);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddressChange {
    pub old: HostPort,
    pub new: HostPort,
}

impl Setting for AddressChange {
    fn parse(text: &str) -> Result<Self, String> {
        let (old, new) = text.split_once('=').ok_or("expected OLD=NEW, like `10.0.0.1:9002=10.7.0.1:9002`")?;
        Ok(Self { old: HostPort::parse(old.trim())?, new: HostPort::parse(new.trim())? })
    }

    fn text(&self) -> String {
        format!("{}={}", self.old.0, self.new.0)
    }
}
