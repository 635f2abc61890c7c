//! The alarms that a machine can evaluate by itself, named like the alerts in docs/operate/examples/alerts.yaml. Alerts
//! that need a history of metrics are left to Prometheus.

use std::collections::BTreeSet;
use std::time::SystemTime;

use onggi_admin::message::Status;
use onggi_admin::message::hosts::{Alarm, Severity};
use onggi_cluster::clock::ClockStatus;
use onggi_cluster::tiers::TierGauges;
use onggi_formats::text::counted;
use onggi_observability::export;
use onggi_observability::recent::{Finished, unix_ms};

use crate::recovery::survivor::TWO_HISTORIES;
use crate::status::events::EventStatus;
use crate::status::{clock, job_failures};

pub const SAFETY_LOW: &str = "OnggiSafetyLow";

/// How long a failed request keeps its alarm firing.
const FAILURE_MS: u64 = 5 * 60_000;
const DAY_SECONDS: i64 = 86_400;
const MAIL_LATE_SECONDS_MAX: u64 = 15 * 60;
const TIER_STALLED_SECONDS_MAX: u64 = 60 * 60;

/// The inputs of alarms that `Status` does not contain.
pub struct AlarmInputs {
    pub clock: ClockStatus,
    pub certificate_expiry_seconds: i64,
    pub groups_without_majority: usize,
    /// Both machines of a mirror have continued alone.
    pub has_two_histories: bool,
    /// The devices do not allow the aim for disks. That is a warning and no alarm, because it would never end.
    pub has_too_few_devices: bool,
    pub notable: Vec<Finished>,
    pub tiers: Vec<TierGauges>,
    pub damaged_databases: Vec<String>,
    pub replaced_files: Vec<String>,
    pub events: EventStatus,
    pub mail_late_seconds: u64,
    pub hidden_ldap_groups: BTreeSet<String>,
}

/// Returns the alarms that are firing, the most urgent first.
pub fn firing(status: &Status, inputs: &AlarmInputs) -> Vec<Alarm> {
    use Severity::{Page, Ticket};
    let mut alarms = Vec::new();
    let now_ms = unix_ms(SystemTime::now());
    let mut fire = |is_firing: bool, severity: Severity, name: &str, text: &str| {
        alarms.extend(is_firing.then(|| Alarm { name: name.to_owned(), severity, text: text.to_owned() }));
    };
    status.failures.iter().for_each(|failure| fire(true, Page, "OnggiDriveFailed", failure));
    for disk in status.drives.iter().filter(|disk| disk.failure.is_none() && !disk.drive.takes_objects) {
        // This text is part of the stored name of the alarm; see `alarm_mail::alarm_name`.
        fire(true, Page, "OnggiDriveFull", &format!("the disk of node {} ({}) is full", disk.node, disk.data_dir));
    }
    let groups = inputs.groups_without_majority;
    fire(
        groups > 0,
        Page,
        "OnggiNoMajority",
        &format!("{} no majority: bring the disks back", counted(groups, "group has", "groups have")),
    );
    fire(inputs.has_two_histories, Page, "OnggiMachinesDiverged", TWO_HISTORIES);
    fire(status.repair_is_held, Page, "OnggiRepairHeld", "so many disks seem to be down that repairs are paused");
    let lost = "no good copy of some bytes was found; the log of this machine names the objects";
    fire(status.repair.unrepairable > 0, Page, "OnggiBytesLost", lost);
    let unreadable = "too many disks are down to read some data: bring them back, or run `onggi admin lost list`";
    fire(status.safety.volumes_away > 0, Page, "OnggiDataUnreadable", unreadable);
    let recent = || inputs.notable.iter().filter(|request| request.time_ms + FAILURE_MS > now_ms);
    let has_failed = recent().any(|request| request.status == 500);
    fire(has_failed, Page, "OnggiRequestsFail", "requests ended with 500 in the last five minutes");
    fire(
        recent().any(was_refused_by_full_disks),
        Page,
        "OnggiUploadsRefused",
        "uploads were refused in the last five minutes: disks are full",
    );
    if let Some(warning) = clock::warning(inputs.clock) {
        match clock::ahead_ms(inputs.clock).abs() {
            0 => fire(true, Ticket, "OnggiClockJumped", &warning),
            ..=300_000 => fire(true, Ticket, "OnggiClockDrifts", &warning),
            _ => fire(true, Page, "OnggiClockWrong", &warning),
        }
    }
    let days = (inputs.certificate_expiry_seconds - (now_ms / 1000) as i64) / DAY_SECONDS;
    fire(days < 3, Page, "OnggiCertificateEnds", "the certificate has ended, or ends within three days");
    fire((3..14).contains(&days), Ticket, "OnggiCertificateEndsSoon", &format!("the certificate ends in {days} days"));
    status.problems.iter().for_each(|problem| fire(true, Ticket, "OnggiNotReady", problem));
    let safety = &status.safety;
    let is_as_safe_as_possible = inputs.has_too_few_devices
        && safety.hosts_may_fail >= safety.hosts_to_tolerate
        && safety.zones_may_fail >= safety.zones_to_tolerate;
    if !is_as_safe_as_possible && let Some(aim) = safety.missed_aim() {
        let text = format!("the cluster is below its aim to survive the loss of {aim}: see `onggi admin status`");
        fire(true, Ticket, SAFETY_LOW, &text);
    } else if safety.mirror.is_some_and(|mirror| !mirror.is_complete) {
        let text = "the mirror is not complete, so some data is on one machine only: see `onggi admin status`";
        fire(true, Ticket, SAFETY_LOW, text);
    }
    let is_damaged = status.chunks.damaged_chunks > 0 || status.scrub.errors > 0;
    fire(is_damaged, Ticket, "OnggiDamage", "a disk of this machine has lost bytes");
    inputs.damaged_databases.iter().for_each(|damage| fire(true, Page, "OnggiDatabaseDamaged", damage));
    let replaced = format!("damaged, and replaced from good copies: {}", inputs.replaced_files.join(", "));
    fire(!inputs.replaced_files.is_empty(), Ticket, "OnggiFilesReplaced", &replaced);
    let stuck = "mail has waited for more than 15 minutes: `onggi admin mail status` says why";
    fire(inputs.mail_late_seconds > MAIL_LATE_SECONDS_MAX, Ticket, "OnggiMailStuck", stuck);
    for (is_firing, severity, name, finding) in [
        (inputs.events.fills_disk, Page, "OnggiEventsFillDisk", "undelivered events are filling a disk"),
        (inputs.events.is_stuck, Ticket, "OnggiEventsStuck", "events have waited for more than 15 minutes"),
        (inputs.events.has_dropped, Ticket, "OnggiEventsDropped", "a queue of events is full and drops events"),
    ] {
        fire(is_firing, severity, name, &format!("{finding}: `onggi admin notification-target list` says why"));
    }
    let groups = Vec::from_iter(inputs.hidden_ldap_groups.iter().map(String::as_str)).join(", ");
    let hidden = format!("the directory hides groups, so nobody can leave them: let `ldap.bind_dn` read {groups}");
    fire(!groups.is_empty(), Ticket, "OnggiLdapGroupsHidden", &hidden);
    let dropped: u64 =
        export::dropped().iter().filter(|(destination, _)| *destination != "traces").map(|(_, dropped)| dropped).sum();
    fire(
        dropped > 0,
        Ticket,
        "OnggiAuditLost",
        &format!("the audit log has lost {} since the start", counted(dropped, "entry", "entries")),
    );
    let mut fire_for_tiers = |is_firing: fn(&TierGauges) -> bool, severity: Severity, name: &str, finding: &str| {
        let firing = inputs.tiers.iter().filter(|tier| is_firing(tier));
        let classes = Vec::from_iter(firing.map(|tier| tier.class.to_string()).collect::<BTreeSet<_>>()).join(", ");
        let text = format!("the tier of {classes} {finding}: see `onggi admin tier list`");
        fire(!classes.is_empty(), severity, name, &text);
    };
    fire_for_tiers(|tier| tier.is_unreachable, Page, "OnggiTierUnreachable", "does not answer");
    fire_for_tiers(|tier| tier.damaged_blobs > 0, Page, "OnggiTierDataLost", "has missing or damaged data");
    fire_for_tiers(|tier| tier.needs_claim, Page, "OnggiTierShared", "may be used by two copies of this store");
    let is_stuck = |tier: &TierGauges| tier.stalled_seconds > TIER_STALLED_SECONDS_MAX || tier.deletes_refused > 0;
    fire_for_tiers(is_stuck, Ticket, "OnggiTierStuck", "has moved nothing for an hour, or refuses deletes");
    if let Some(failed) = job_failures::alarm_text() {
        fire(true, Ticket, "OnggiJobFailed", &failed);
    }
    alarms.sort_by_key(|alarm| alarm.severity);
    alarms
}

/// The web port also answers 507 if a quota is used up, or a limit of WebDAV is reached. That needs no operator.
fn was_refused_by_full_disks(request: &Finished) -> bool {
    let says_full = request.error_code.as_deref().is_some_and(|code| code.eq_ignore_ascii_case("full"));
    says_full || (request.status == 507 && request.api != "web")
}
