//! Notifies admins when an alarm is raised and when it is resolved, by comparing the firing alarms with those that were
//! announced. The `node` crate defines the alarms and decides which host compares them.
//!
//! Invariant: an alarm of a host that does not answer is not resolved.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use onggi_cluster::metadata::mail::query::{self, Recipient};
use onggi_cluster::metadata::mail::{AlarmChange, MailChange, MailKind};
use onggi_cluster::metadata::system_change::SystemChange;
use onggi_formats::http::timestamp::iso_8601;
use onggi_mail::compose::{Note, sanitize_line};
use onggi_mail::smtp::Failure;
use tokio::time::timeout;

use crate::mail::{FILE_CHARS_MAX, MailService, TEXT_CHARS_MAX, commit};
use crate::{Result, fresh};

/// The most changes that one check announces. The rest follow at the next check.
const CHANGES_PER_CHECK: usize = 50;
/// The timeout for reading the announced alarms, because a disk may hang.
const READ_TIME_MAX: Duration = Duration::from_secs(5);

/// An alarm's identity: a host, and a name that stays the same for as long as the alarm fires.
type Alarm = (u64, String);

/// The alarms of all hosts at one time.
#[derive(Default)]
pub struct AlarmSnapshot {
    firing: BTreeMap<Alarm, String>,
    unreachable_hosts: BTreeSet<u64>,
}

impl AlarmSnapshot {
    pub fn add_firing(&mut self, host: u64, name: &str, text: &str) {
        self.firing
            .entry((host, sanitize_line(name, FILE_CHARS_MAX)))
            .or_insert_with(|| sanitize_line(text, TEXT_CHARS_MAX));
    }

    pub fn add_silent_host(&mut self, host: u64) {
        self.unreachable_hosts.insert(host);
    }
}

pub struct AlarmWatch {
    delay: Duration,
    /// For each alarm whose state differs from what was announced, the time since when it differs.
    pending_changes: BTreeMap<Alarm, Instant>,
    /// The alarms that were mailed directly, bypassing the outbox, and are not recorded yet.
    mailed_directly: BTreeSet<Alarm>,
    /// The recorded alarms, as last read. They and their recipients (`admins`) are cached, because they cannot be read
    /// from a disk that has failed.
    recorded: Vec<Alarm>,
    admins: Vec<Recipient>,
}

impl AlarmWatch {
    /// Creates a watch that announces a change once it has lasted for `delay`.
    pub fn new(delay: Duration) -> Self {
        Self {
            delay,
            pending_changes: BTreeMap::new(),
            mailed_directly: BTreeSet::new(),
            recorded: Vec::new(),
            admins: Vec::new(),
        }
    }

    /// Compares the firing alarms with the announced ones, and announces lasting changes. `snapshot` is `None` while
    /// another host does this.
    pub async fn check(
        &mut self,
        mail: &MailService,
        snapshot: Option<AlarmSnapshot>,
        is_disk_healthy: bool,
    ) -> Result<()> {
        self.record_direct_mails(mail).await;
        if is_disk_healthy {
            self.read(mail).await;
        }
        let snapshot = if mail.metadata.level() >= SystemChange::MAIL_LEVEL { snapshot } else { None };
        let Some(snapshot) = snapshot else {
            self.pending_changes.clear();
            return Ok(());
        };
        let announced: BTreeSet<Alarm> = self.recorded.iter().chain(&self.mailed_directly).cloned().collect();
        let mut changes = Vec::new();
        let mut raised = Vec::new();
        let mut notes = Vec::new();
        for alarm in self.lasting_changes(&announced, &snapshot, Instant::now()) {
            let host = alarm.0;
            let name = alarm.1.clone();
            let time = iso_8601(fresh::unix_ms());
            let text = snapshot.firing.get(&alarm).cloned();
            let is_raised = text.is_some();
            let note = match text {
                Some(text) => Note::AlarmRaised { host, name, text, time },
                None => Note::AlarmOver { host, name, time },
            };
            changes.push(AlarmChange { host, name: alarm.1.clone(), is_raised, sealed: Some(mail.seal(&note)?) });
            if is_raised {
                raised.push(alarm);
                notes.push(note);
            }
        }
        if changes.is_empty() {
            return Ok(());
        }
        let stored = commit(&mail.metadata, MailChange::AnnounceAlarms { news: changes }).await;
        // The worst alarms are those during which nothing can be stored, so mail them directly.
        if stored.is_err() && !notes.is_empty() && mail_directly(mail, &self.admins, &notes).await {
            self.mailed_directly.extend(raised);
        }
        stored
    }

    /// Reads the recorded alarms and their recipients. If the read fails, the cached values stay.
    async fn read(&mut self, mail: &MailService) {
        let read = mail
            .metadata
            .read_system_local_copy(|view| Ok((query::mail_state(view)?.alarms, query::alarm_recipients(view)?)));
        if let Ok(Ok((recorded, admins))) = timeout(READ_TIME_MAX, read).await {
            self.recorded = recorded;
            self.admins = admins;
        }
    }

    /// Records the alarms that were mailed directly, so that their end is announced.
    async fn record_direct_mails(&mut self, mail: &MailService) {
        let mut changes = Vec::new();
        for (host, name) in self.mailed_directly.clone() {
            changes.push(AlarmChange { host, name, is_raised: true, sealed: None });
        }
        if !changes.is_empty() && commit(&mail.metadata, MailChange::AnnounceAlarms { news: changes }).await.is_ok() {
            self.mailed_directly.clear();
        }
    }

    fn lasting_changes(&mut self, announced: &BTreeSet<Alarm>, snapshot: &AlarmSnapshot, now: Instant) -> Vec<Alarm> {
        let raised = snapshot.firing.keys().filter(|alarm| !announced.contains(*alarm));
        let resolved = announced
            .iter()
            .filter(|alarm| !snapshot.firing.contains_key(*alarm) && !snapshot.unreachable_hosts.contains(&alarm.0));
        let before = std::mem::take(&mut self.pending_changes);
        self.pending_changes =
            raised.chain(resolved).map(|alarm| (alarm.clone(), before.get(alarm).copied().unwrap_or(now))).collect();
        let lasting = self.pending_changes.iter().filter(|(_, since)| now.duration_since(**since) >= self.delay);
        lasting.map(|(alarm, _)| alarm.clone()).take(CHANGES_PER_CHECK).collect()
    }
}

/// Mails the admins directly, bypassing the outbox. Returns whether at least one mail was sent. The caller retries only
/// until then, because otherwise that admin would get the mail at each check.
async fn mail_directly(mail: &MailService, admins: &[Recipient], notes: &[Note]) -> bool {
    let Some(smtp) = &mail.options.smtp else { return false };
    let mut is_sent = false;
    for admin in admins {
        let address = admin.address_for(MailKind::Alarms).unwrap_or("");
        let id = format!("{:x}", fresh::random());
        match mail.send_notes(smtp, admin, address, notes, None, &id).await {
            Ok(()) => is_sent = true,
            Err(Failure::Server(_)) => break,
            Err(Failure::Held(why) | Failure::Deferred(why) | Failure::Refused(why)) => {
                tracing::warn!(why, "an alarm was not mailed")
            }
        }
    }
    is_sent
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::time::{Duration, Instant};

    use crate::mail::alarms::{AlarmSnapshot, AlarmWatch};

    #[test]
    fn only_a_lasting_change_counts_and_missing_reports_clear_no_alarm() {
        let mut watch = AlarmWatch::new(Duration::from_secs(60));
        let start = Instant::now();
        let announced = BTreeSet::from([(2, "Full".to_owned()), (3, "Full".to_owned())]);
        let mut hosts_at = |seconds: u64, fires: bool| {
            let mut snapshot = AlarmSnapshot::default();
            snapshot.add_silent_host(3);
            if fires {
                snapshot.add_firing(1, "Full", "the disk is full");
            }
            let changes = watch.lasting_changes(&announced, &snapshot, start + Duration::from_secs(seconds));
            changes.into_iter().map(|(host, _)| host).collect::<Vec<u64>>()
        };
        assert!(hosts_at(0, true).is_empty() && hosts_at(30, false).is_empty());
        assert_eq!(hosts_at(60, true), [2]);
        assert_eq!(hosts_at(120, true), [1, 2]);
    }
}
