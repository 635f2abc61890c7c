//! Messages about the state of one machine and its disks.

use onggi_formats::text::counted;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::message::TierInfo;
use crate::message::hosts::Alarm;

/// The state of one machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Status {
    /// The machine's release of Onggi.
    pub version: String,
    /// The name of the cluster.
    pub cluster: String,
    /// Whose behaviour the store has where MinIO and Amazon differ: `onggi`, which follows Amazon, or `minio`.
    #[serde(default)]
    #[schema(required)]
    pub dialect: String,
    /// The ID of the disk that responds.
    pub node: u64,
    /// The time since the machine's process started.
    pub uptime_seconds: u64,
    /// Whether the machine accepts requests.
    pub ready: bool,
    /// Why the machine does not accept requests, one sentence each.
    pub problems: Vec<String>,
    /// Problems that need attention although the machine accepts requests, one sentence each.
    #[serde(default)]
    #[schema(required)]
    pub warnings: Vec<String>,
    /// The disks that are out of service, one sentence each. The machine may still be ready.
    #[serde(default)]
    #[schema(required)]
    pub failures: Vec<String>,
    /// The first data directory.
    pub data_dir: String,
    /// The free space of all disks of the machine together.
    pub drive: DiskState,
    /// The Raft groups on the disk that responds.
    pub groups: Vec<Group>,
    /// The object data of all disks of the machine together.
    pub chunks: Chunks,
    /// The bytes that compression saves in the whole cluster, before copies and parity. The figure is updated in the
    /// background, and may lag behind.
    #[serde(default)]
    #[schema(required)]
    pub compression_saved_bytes: u64,
    /// The disks of the machine.
    #[serde(default)]
    #[schema(required)]
    pub drives: Vec<LocalDisk>,
    #[serde(default)]
    #[schema(required)]
    pub repair: Repair,
    #[serde(default)]
    #[schema(required)]
    pub scrub: Scrub,
    #[serde(default)]
    #[schema(required)]
    pub sweep: Sweep,
    /// Whether repair is paused because too many disks are down at once. Only the machine that leads the system group
    /// knows this.
    #[serde(default)]
    #[schema(required)]
    pub repair_is_held: bool,
    #[serde(default)]
    #[schema(required)]
    pub safety: Safety,
    /// The alarms that the machine raises.
    #[serde(default)]
    #[schema(required)]
    pub alarms: Vec<Alarm>,
    /// The tiers of the whole cluster. Their figures may be some seconds old.
    #[serde(default)]
    #[schema(required)]
    pub tiers: Vec<TierInfo>,
}

/// How many failures the cluster would survive at this moment, with nothing lost and everything still working.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Safety {
    /// The number of disks that may fail, whichever disks they are.
    pub disks_may_fail: u64,
    /// The number of machines that may fail, whichever machines they are.
    pub hosts_may_fail: u64,
    /// The number of zones that may fail, whichever zones they are. The machines without a zone count as one zone.
    #[serde(default)]
    #[schema(required)]
    pub zones_may_fail: u64,
    /// The number of failed disks that the cluster aims to survive. It is 0 if an earlier release responds.
    #[serde(default)]
    #[schema(required)]
    pub disks_to_tolerate: u64,
    /// The number of failed machines that the cluster aims to survive. It is 0 if an earlier release responds.
    #[serde(default)]
    #[schema(required)]
    pub hosts_to_tolerate: u64,
    /// The number of failed zones that the cluster aims to survive.
    #[serde(default)]
    #[schema(required)]
    pub zones_to_tolerate: u64,
    /// The number of failures that the cluster aims to survive: of machines if there are three or more, and otherwise
    /// of disks. Release 0.2.0 does not report it.
    #[serde(default)]
    #[schema(required)]
    pub failures_to_tolerate: u64,
    /// The number of volumes that are being copied to other disks.
    pub volumes_moving: u64,
    /// An estimate of the bytes that are still to be copied.
    pub bytes_moving: u64,
    /// An estimate of the time until the copying ends.
    pub seconds_left: u64,
    /// The number of volumes that cannot be read, because all of their disks are down.
    pub volumes_away: u64,
    /// The bytes that users can still store in large objects.
    pub room_bytes: u64,
    /// The free space that cannot be used safely, because the disks, machines or zones differ too much in size.
    #[serde(default)]
    #[schema(required)]
    pub unusable_bytes: u64,
    /// How new large objects are stored, such as `2 copies` or `3+2 shards`.
    pub code: String,
    /// The state of the mirror if exactly two machines store the data, and otherwise null.
    #[serde(default)]
    #[schema(required)]
    pub mirror: Option<MirrorState>,
    /// The number of data disks that each of two machines needs, if the lack of them keeps the machines from becoming a
    /// mirror. Otherwise it is null.
    #[serde(default)]
    #[schema(required)]
    pub disks_needed_for_mirror: Option<u64>,
}

/// Two machines that each store everything.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MirrorState {
    /// Whether a third machine votes, so that either machine may fail. Otherwise reads and writes need both machines.
    pub has_tiebreaker: bool,
    /// Whether either machine alone has every acknowledged write. With a tiebreaker, the newest metadata may be on the
    /// tiebreaker instead.
    pub is_complete: bool,
    /// Whether this machine continues without the other one, after `onggi recover survivor`.
    pub continues_alone: bool,
}

impl MirrorState {
    /// Describes what the machines hold, and what happens if one of them fails.
    pub fn describe(self) -> String {
        if self.continues_alone {
            return "This machine continues alone, so new writes have no copy on a second machine. When the other machine \
                    returns, it catches up by itself"
                .to_owned();
        }
        let contents = if self.is_complete && self.has_tiebreaker {
            "Either data machine has everything together with the tiebreaker, which may hold the newest metadata"
        } else if self.is_complete {
            "Each of the two machines has everything"
        } else {
            "Not complete: one of the two machines is away, or is still getting its copy"
        };
        let failure = if self.has_tiebreaker {
            "A tiebreaker decides which machine continues if one fails"
        } else {
            "Reads and writes need both machines: if one is lost, run `onggi recover survivor` on the other. With a \
             tiebreaker (a third machine that has only a metadata disk), either may fail"
        };
        format!("{contents}. {failure}")
    }
}

impl Safety {
    /// Describes the losses that the cluster survives, like `2 disks or 1 machine`. It is `None` if nothing may fail.
    pub fn survived_losses(&self) -> Option<String> {
        describe_losses(self.disks_may_fail, self.hosts_may_fail, self.zones_may_fail)
    }

    /// Describes the losses that the cluster aims to survive, if it survives less.
    pub fn missed_aim(&self) -> Option<String> {
        // An earlier release reports only one aim, which holds for disks in any case.
        let disks = self.disks_to_tolerate.max(self.failures_to_tolerate);
        let is_met = self.disks_may_fail >= disks
            && self.hosts_may_fail >= self.hosts_to_tolerate
            && self.zones_may_fail >= self.zones_to_tolerate;
        if is_met { None } else { describe_losses(disks, self.hosts_to_tolerate, self.zones_to_tolerate) }
    }
}

/// Returns the sentence about safety in the status and in a plan. `losses` comes from `describe_losses`.
pub fn describe_survival(losses: Option<String>, mirror: Option<MirrorState>) -> String {
    match losses {
        Some(losses) => format!("Survives the loss of {losses}"),
        None if mirror.is_some_and(|mirror| mirror.is_complete) => {
            "Loses nothing if a disk fails, but may stop serving".to_owned()
        }
        None => "Does not survive the loss of a disk".to_owned(),
    }
}

/// Describes alternative losses, like `2 disks, 2 machines or 1 zone`. It is `None` if no disk may fail.
pub fn describe_losses(disks: u64, hosts: u64, zones: u64) -> Option<String> {
    let of_disks = counted(disks, "disk", "disks");
    let of_hosts = counted(hosts, "machine", "machines");
    match (disks, hosts, zones) {
        (0, _, _) => None,
        (_, 0, _) => Some(of_disks),
        (_, _, 0) => Some(format!("{of_disks} or {of_hosts}")),
        _ => Some(format!("{of_disks}, {of_hosts} or {}", counted(zones, "zone", "zones"))),
    }
}

/// One disk of a machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LocalDisk {
    /// The ID of the disk.
    pub node: u64,
    /// The data directory of the disk.
    pub data_dir: String,
    /// The kind of disk: `hdd`, `ssd`, `metadata` or `unknown`. It is empty if an earlier release responds.
    #[serde(default)]
    #[schema(required)]
    pub kind: String,
    /// Why the disk is out of service, or null if it is in service.
    #[schema(required)]
    pub failure: Option<String>,
    /// The free space of the disk.
    pub drive: DiskState,
    /// The number of groups that have a replica on the disk.
    pub groups: u64,
    /// The number of groups that the disk leads.
    pub groups_led: u64,
    pub chunks: Chunks,
}

/// Free disk space. When it runs low, new objects are refused first and deletes last.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DiskState {
    pub free_bytes: u64,
    /// Whether there is enough space for new objects.
    pub takes_objects: bool,
    /// Whether there is enough space for deletes.
    pub takes_deletes: bool,
}

/// The replica of a Raft group on one disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Group {
    pub id: u32,
    /// The ID of the disk that leads the group, or null if no leader is known.
    #[schema(required)]
    pub leader: Option<u64>,
    /// The current Raft term.
    pub term: u64,
    /// The index of the last log entry that was applied.
    #[schema(required)]
    pub applied_index: Option<u64>,
    /// The index of the last entry in the log.
    #[schema(required)]
    pub last_log_index: Option<u64>,
    /// Why the replica has stopped, or null if it works.
    #[schema(required)]
    pub failure: Option<String>,
}

/// The object data on a disk, which is stored as chunks in append-only files called extents.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Chunks {
    /// The number of extents.
    pub extents: u64,
    /// The number of chunks.
    pub chunks: u64,
    /// The size of the chunks that are in use.
    pub live_bytes: u64,
    /// The size of deleted chunks whose space has not been given back yet.
    pub dead_bytes: u64,
    /// The number of chunks that are known to be damaged.
    pub damaged_chunks: u64,
}

/// Repair fetches missing or damaged chunks from other disks. Its counters begin at 0 when the machine's process
/// starts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Repair {
    /// The number of blobs and chunks that wait to be checked.
    pub queued: u64,
    /// The number of blobs that were found missing and have not been fetched yet.
    pub blobs_left: u64,
    /// The size of the missing blobs.
    pub bytes_left: u64,
    /// The average speed of repair in the last few seconds.
    pub bytes_per_second: u64,
    /// The number of chunks that were fetched.
    pub repaired_chunks: u64,
    /// The size of the chunks that were fetched.
    pub repaired_bytes: u64,
    /// The number of completed comparisons of a group's records with the local chunks.
    pub passes: u64,
    /// The number of blobs that were postponed to the next comparison after repeated failures.
    pub given_up: u64,
    /// The number of attempts that found no intact copy on any disk.
    pub unrepairable: u64,
    /// The number of replicas that were skipped by writes through this machine.
    pub dropped_replicas: u64,
    /// The number of reads that found the local copy damaged or missing, and another copy intact.
    pub bad_local_reads: u64,
}

/// The sweep frees chunks that no object references. Its counters begin at 0 when the machine's process starts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Sweep {
    /// The number of blobs that were freed because their last reference was removed.
    pub freed: u64,
    /// The number of blobs that were freed because a comparison found no reference to them.
    pub orphans: u64,
    /// The number of blobs that were kept because their group could not be queried.
    pub undecided: u64,
    /// The number of completed comparisons of all local chunks with the references to them.
    #[serde(default)]
    #[schema(required)]
    pub passes: u64,
    /// The number of blobs that wait for the end of their grace period.
    pub waiting: u64,
}

/// The current or the last scrub, for all disks of a machine together. A scrub reads all object data and verifies its
/// checksums.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Scrub {
    /// Whether a scrub is running.
    pub running: bool,
    /// When the scrub began, or 0 if there was no scrub.
    pub started_ms: u64,
    /// When a scrub last finished, or 0.
    pub finished_ms: u64,
    /// The number of data files that have been verified.
    pub extents_done: u64,
    /// The number of data files to verify.
    pub extents_total: u64,
    /// The bytes that have been verified.
    pub bytes: u64,
    /// The number of errors that were found.
    pub errors: u64,
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{MirrorState, Safety, describe_survival};

    #[test]
    fn the_figures_of_an_earlier_release_are_understood() {
        let sent = json!({
            "disks_may_fail": 1, "hosts_may_fail": 1, "failures_to_tolerate": 2, "volumes_moving": 0, "bytes_moving": 0,
            "seconds_left": 0, "volumes_away": 0, "room_bytes": 0, "code": "3 copies",
        });
        let safety: Safety = serde_json::from_value(sent).unwrap();
        assert_eq!(safety.survived_losses().as_deref(), Some("1 disk or 1 machine"));
        assert_eq!(safety.missed_aim().as_deref(), Some("2 disks"));
        assert_eq!(safety.mirror, None);
    }

    #[test]
    fn only_a_complete_mirror_promises_that_nothing_is_lost() {
        let complete = MirrorState { has_tiebreaker: false, is_complete: true, continues_alone: false };
        let incomplete = MirrorState { is_complete: false, ..complete };
        assert!(describe_survival(None, Some(complete)).starts_with("Loses nothing"));
        assert!(describe_survival(None, Some(incomplete)).starts_with("Does not survive"));
        assert!(complete.describe().contains("`onggi recover survivor`"));
        let with_tiebreaker = MirrorState { has_tiebreaker: true, ..complete }.describe();
        assert!(!with_tiebreaker.contains("need both") && with_tiebreaker.contains("together with the tiebreaker"));
        let alone = MirrorState { continues_alone: true, ..incomplete }.describe();
        assert!(alone.contains("continues alone") && !alone.contains("recover survivor"));
    }

    #[test]
    fn each_figure_is_compared_with_its_own_aim() {
        let missed = |disks_may_fail, hosts_may_fail, zones_may_fail| {
            let aims = Safety { disks_to_tolerate: 2, hosts_to_tolerate: 1, zones_to_tolerate: 1, ..Safety::default() };
            Safety { disks_may_fail, hosts_may_fail, zones_may_fail, ..aims }.missed_aim()
        };
        assert_eq!(missed(2, 1, 1), None);
        for aim in [missed(1, 1, 1), missed(2, 0, 1), missed(2, 1, 0)] {
            assert_eq!(aim.as_deref(), Some("2 disks, 1 machine or 1 zone"));
        }
    }
}
