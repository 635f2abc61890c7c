//! The job that runs transfers on the leader of the system group (docs/internals/transfer.md). It orders the steps, and
//! decides which errors end a transfer. `schedule` decides which transfers run concurrently.
//!
//! Invariant: an attempt claims the copy before it decides anything, so that no earlier attempt can still link it.

mod schedule;

use std::collections::HashMap;
use std::time::Duration;

use onggi_cluster::id::{EntryId, LinkId, UserId};
use onggi_cluster::metadata::field::Field;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::transfer::{self, TransferChange, TransferEnd, TransferRecord, TransferState};
use onggi_cluster::metadata::tree::transfer::{TransferRun, TransferStep};
use onggi_formats::reason::Reason;
use onggi_tasks::jobs::count_panic;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::drive::actor::RenameReason;
use crate::drive::transfer::job::schedule::{Schedule, Wanted};
use crate::drive::transfer::mirror::{Mirror, Revisions};
use crate::drive::transfer::side::TransferSide;
use crate::drive::transfer::{DONE_RETENTION_MS, RETENTION_MS, TransferService, bytes_with_history};
use crate::error::{Error, ErrorKind, Result};

/// The time between two polls for new transfers, and for changes to a running transfer.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How often a running attempt renews its claim on the copy. This is far below the time after which the tree job drops
/// an idle copy.
const CLAIM_INTERVAL: Duration = Duration::from_secs(30);
/// The number of failed attempts after which a transfer is given up.
const FAILURES_MAX: u32 = 100;
/// The source is sealed after a pass that took less than this, or after `PASSES_MAX`.
const QUICK_PASS: Duration = Duration::from_secs(1);
const PASSES_MAX: u32 = 10;
/// How long errors are retried while the source is sealed. The seal also keeps links and members from being revoked.
const SEALED_RETRY_TIME: Duration = Duration::from_secs(15);

/// The task of each transfer that is being attempted.
type Tasks = HashMap<u64, AbortOnDropHandle<bool>>;

/// What has become of the copy that an earlier attempt began.
#[derive(Clone, Copy, PartialEq, Eq)]
enum EarlierCopy {
    Nothing,
    Hidden(EntryId),
    Linked,
}

fn run_of(job: &TransferRecord) -> TransferRun {
    TransferRun { transfer: job.id, number: job.run }
}

/// Returns how an error ends a transfer, or `None` if another attempt may succeed.
fn end_for_error(error: &Error) -> Option<TransferEnd> {
    match error.kind() {
        ErrorKind::QuotaExceeded => Some(TransferEnd::QuotaExceeded),
        ErrorKind::NotFound if matches!(error, Error::Refused(_)) => Some(TransferEnd::Gone),
        ErrorKind::Invalid | ErrorKind::AlreadyExists | ErrorKind::Corrupt => Some(TransferEnd::Failed),
        _ => None,
    }
}

impl TransferService {
    pub async fn run(self, stop: CancellationToken) {
        let mut schedule = Schedule::default();
        let mut tasks = Tasks::new();
        while stop.run_until_cancelled(sleep(POLL_INTERVAL)).await.is_some() {
            if !self.drive.metadata.leads_system() {
                schedule = Schedule::default();
                tasks.clear();
                continue;
            }
            for (id, task) in tasks.extract_if(|_, task| task.is_finished()).collect::<Vec<_>>() {
                let has_ended = task.await.unwrap_or(false);
                schedule.record_result(id, has_ended, Instant::now());
            }
            if let Some(Err(error)) = stop.run_until_cancelled(self.poll_transfers(&mut schedule, &mut tasks)).await {
                tracing::debug!(%error, "cannot look for transfers");
            }
        }
        for task in tasks.into_values() {
            task.abort();
            let _ = task.await;
        }
    }

    async fn poll_transfers(&self, schedule: &mut Schedule, tasks: &mut Tasks) -> Result<()> {
        let jobs = self.drive.metadata.read_system_local_copy(transfer::transfers).await?;
        let running = jobs.iter().filter(|job| job.state.is_running());
        let wanted = running.map(|job| Wanted { id: job.id, from: job.from, is_copying: job.state.is_copying() });
        for (id, failures) in schedule.start_due(wanted.collect(), Instant::now()) {
            let work = count_panic("folder transfers", self.clone().run_transfer(id, failures >= FAILURES_MAX));
            tasks.insert(id, AbortOnDropHandle::new(tokio::spawn(work)));
        }
        for job in jobs.iter().filter(|job| !job.state.is_running()) {
            let is_done = job.state == TransferState::Ended(TransferEnd::Done);
            let retention_ms = if is_done { DONE_RETENTION_MS } else { RETENTION_MS };
            if job.changed_ms.saturating_add(retention_ms) <= self.drive.metadata.earliest_ms() {
                self.commit(TransferChange::Forget { id: job.id, step: job.step }).await?;
            }
        }
        Ok(())
    }

    /// Makes attempts until one fails. Returns whether the transfer has ended.
    async fn run_transfer(self, id: u64, is_last: bool) -> bool {
        loop {
            match Box::pin(self.attempt(id, is_last)).await {
                Ok(true) => {}
                Ok(false) => return true,
                Err(error) => {
                    tracing::warn!(%error, transfer = id, "an attempt at a transfer has failed; it is repeated");
                    return false;
                }
            }
        }
    }

    /// Makes one attempt to advance a transfer. Returns false if the transfer has already ended.
    async fn attempt(&self, id: u64, is_last: bool) -> Result<bool> {
        let job = self.drive.metadata.read_system(move |view| transfer::transfer(view, id)).await?;
        let Some(job) = job.filter(|job| job.state.is_running()) else { return Ok(false) };
        let state = if job.state.is_copying() { TransferState::Copying } else { job.state };
        let mut job = self.replace(TransferRecord { run: job.run + 1, state, ..job }).await?;
        let job_at_start = job.clone();
        let owners = self.owners(&job).await?;
        let side = |user: UserId| TransferSide::open(&self.drive, owners.get(&user).cloned(), run_of(&job_at_start));
        let from = side(job.from).await?;
        let to = side(job.to).await?;
        let interrupted = async {
            let mut claimed_at = Instant::now();
            loop {
                sleep(POLL_INTERVAL).await;
                let current = self.drive.metadata.read_system(move |view| transfer::transfer(view, id)).await;
                let Ok(Some(current)) = current else { continue };
                let is_cancelled =
                    matches!(current.state, TransferState::Stopping(_)) && current.state != job_at_start.state;
                // The next attempt obeys a new quota, and notices a user who was disabled.
                if is_cancelled
                    || current.run != job_at_start.run
                    || self.owners(&current).await.is_ok_and(|current| current != owners)
                {
                    return;
                }
                // Renew the claim, because copying one file may take longer than an idle copy is kept.
                if claimed_at.elapsed() >= CLAIM_INTERVAL
                    && let Some(copy) = current.copy
                    && let Ok(Some(to)) = side(current.to).await
                {
                    claimed_at = Instant::now();
                    let _ = to.step(TransferStep::Claim { copy }).await;
                }
            }
        };
        let advanced = tokio::select! {
            biased;
            advanced = Box::pin(self.advance(&mut job, from, to)) => advanced,
            () = Box::pin(interrupted) => Ok(()),
        };
        let Err(error) = advanced else { return Ok(true) };
        let can_wait = self.drive.metadata.level() >= TransferState::WaitingForSpace.needed_level();
        let lacks_space = error.kind() == ErrorKind::Full && can_wait;
        let last_end = if lacks_space { TransferEnd::NoSpace } else { TransferEnd::Failed };
        let end = end_for_error(&error).or(is_last.then_some(last_end));
        match end {
            Some(end) if !matches!(job.state, TransferState::Stopping(_)) => {
                tracing::warn!(%error, transfer = id, "a transfer is given up");
                self.set_state(&mut job, TransferState::Stopping(end)).await.map(|()| true)
            }
            None if lacks_space && job.state == TransferState::Copying => {
                self.set_state(&mut job, TransferState::WaitingForSpace).await?;
                Err(error)
            }
            _ => Err(error),
        }
    }

    async fn set_state(&self, job: &mut TransferRecord, state: TransferState) -> Result<()> {
        *job = self.replace(TransferRecord { state, ..job.clone() }).await?;
        if matches!(state, TransferState::Ended(_)) {
            self.audit(None, "end a transfer", job).await;
        }
        Ok(())
    }

    async fn advance(
        &self,
        job: &mut TransferRecord,
        from: Option<TransferSide>,
        to: Option<TransferSide>,
    ) -> Result<()> {
        // A drive that was deleted and created again repeats its entry ids, so it counts as deleted.
        let from = from.filter(|from| from.created_ms <= job.created_ms);
        let to = to.filter(|to| job.copy.is_none() || to.created_ms <= job.created_ms);
        let earlier = match (&to, job.copy) {
            (Some(to), Some(copy)) => claim(to, copy).await?,
            _ => EarlierCopy::Nothing,
        };
        if earlier == EarlierCopy::Linked {
            if let (None, Some(to)) = (&from, &to) {
                to.inherit_links(job.from).await?;
            }
            return self.release_source(job, from.as_ref()).await;
        }
        if let TransferState::Stopping(end) = job.state {
            if let Some(from) = &from {
                from.step(TransferStep::Stay).await?;
                // The links may have been forwarded before the target was deleted.
                if to.is_none() && job.copy.is_some() {
                    from.inherit_links(job.to).await?;
                }
            }
            if let (Some(to), Some(copy)) = (&to, job.copy) {
                to.drop_copy(copy).await?;
            }
            return self.set_state(job, TransferState::Ended(end)).await;
        }
        let (Some(from), Some(to)) = (from.filter(|from| from.is_enabled), to.filter(|to| to.is_enabled)) else {
            return Err(Error::Refused(Refusal::NoSuchUser));
        };
        let copy = match earlier {
            // The copy's members and comments may be out of date once the seal is gone, and no step removes them, so
            // start again.
            EarlierCopy::Hidden(copy) if job.state == TransferState::Switching => {
                from.step(TransferStep::Stay).await?;
                to.drop_copy(copy).await?;
                self.begin_copy(job, &from, &to).await?
            }
            EarlierCopy::Hidden(copy) => copy,
            EarlierCopy::Nothing | EarlierCopy::Linked => self.begin_copy(job, &from, &to).await?,
        };
        let mirror =
            Mirror { from, to, folder: job.folder, copy, revisions: Revisions::All, replaces_changed_files: false };
        if Box::pin(self.copy_and_link(job, &mirror)).await? {
            self.release_source(job, Some(&mirror.from)).await
        } else {
            self.set_state(job, TransferState::Stopping(TransferEnd::Grown)).await
        }
    }

    async fn begin_copy(&self, job: &mut TransferRecord, from: &TransferSide, to: &TransferSide) -> Result<EntryId> {
        // If an earlier copy has expired, the source must not stay sealed while everything is copied again.
        from.step(TransferStep::Stay).await?;
        let path = vec![job.name.clone()];
        let rename = to.actor.auto_rename(&path, RenameReason::Numbered, true);
        let copy = to.begin(TransferStep::BeginArrival { to: path, rename }).await?;
        // The target's drive may be younger than the offer.
        let state = TransferState::Copying;
        let created_ms = job.created_ms.max(to.created_ms);
        *job = self.replace(TransferRecord { state, copy: Some(copy), created_ms, ..job.clone() }).await?;
        Ok(copy)
    }

    /// Copies the folder, seals it, and links the copy. Returns false if the folder is larger than the offer covers.
    async fn copy_and_link(&self, job: &mut TransferRecord, mirror: &Mirror) -> Result<bool> {
        let bytes_max = job.bytes_max.unwrap_or(u64::MAX);
        mirror.from.step(TransferStep::Depart { folder: job.folder }).await?;
        let mut since = None;
        for _ in 0..PASSES_MAX {
            let (seq, totals) = mirror.from.contents(job.folder).await?;
            if bytes_with_history(totals) > bytes_max {
                return Ok(false);
            }
            let pass_started = Instant::now();
            mirror.pass(since).await?;
            since = Some(seq);
            if pass_started.elapsed() < QUICK_PASS {
                break;
            }
        }
        self.check_arrivals(&mirror.from).await?;
        match self.check_giver(job).await {
            // The transfer ends like that of a deleted user.
            Err(Error::Refused(Refusal::StaleTransfer)) => return Err(Error::Refused(Refusal::NoSuchUser)),
            checked => checked?,
        }
        let keeps_shares = self.keeps_shares(job.giver, &mirror.to.actor.principal).await?;
        self.set_state(job, TransferState::Switching).await?;
        mirror.from.step(TransferStep::Seal).await?;
        let sealed_at = Instant::now();
        let arrival = loop {
            match Box::pin(self.complete_sealed_copy(mirror, since, bytes_max, keeps_shares)).await {
                Ok(Some(arrival)) => break arrival,
                Ok(None) => return Ok(false),
                Err(error) if end_for_error(&error).is_none() && sealed_at.elapsed() < SEALED_RETRY_TIME => {
                    tracing::debug!(%error, transfer = job.id, "cannot complete the copy of a sealed folder yet");
                }
                // No attempt has linked the copy, so this is safe even while the target does not answer.
                Err(error) => return mirror.from.step(TransferStep::Stay).await.and(Err(error)),
            }
            sleep(POLL_INTERVAL).await;
        };
        mirror.to.step(arrival).await?;
        Ok(true)
    }

    /// Copies the rest of the sealed folder. Returns the step that links the copy, or `None` if the folder is too large.
    async fn complete_sealed_copy(
        &self,
        mirror: &Mirror,
        since: Option<u64>,
        bytes_max: u64,
        keeps_shares: bool,
    ) -> Result<Option<TransferStep>> {
        let (_, totals) = mirror.from.contents(mirror.folder).await?;
        if bytes_with_history(totals) > bytes_max {
            return Ok(None);
        }
        self.check_arrivals(&mirror.from).await?;
        mirror.pass(since).await?;
        mirror.copy_attachments(keeps_shares).await?;
        // The links are read even if they are not kept, to enforce the limit: the source cannot delete more links than
        // could be transferred.
        let links = mirror.links().await?;
        let links = if keeps_shares { links } else { Vec::new() };
        Ok(Some(TransferStep::Arrive { copy: mirror.copy, totals, links }))
    }

    /// Fails while a transfer into this drive has linked its copy but not ended, because that transfer has yet to
    /// forward links that may be in the folder. Such a transfer never waits for another.
    async fn check_arrivals(&self, source: &TransferSide) -> Result<()> {
        let jobs = self.drive.metadata.read_system(transfer::transfers).await?;
        for job in jobs {
            if job.to == source.user()
                && job.state.is_running()
                && let Some(copy) = job.copy
                && source.has_linked(copy).await?
            {
                return Err(Error::Busy(
                    Reason::IncomingTransfer.message("a transfer into the drive has to end first"),
                ));
            }
        }
        Ok(())
    }

    /// Finishes a transfer after the copy was linked: forwards the links and trashes the source. A link leads to the
    /// source until the source deletes it, so it is forwarded first.
    async fn release_source(&self, job: &mut TransferRecord, from: Option<&TransferSide>) -> Result<()> {
        if let Some(from) = from
            && from.is_sealed().await?
        {
            let links: Vec<LinkId> = from.links(job.folder).await?.into_iter().map(|(_, link)| link.link).collect();
            if !links.is_empty() {
                self.commit(TransferChange::ForwardLinks { from: job.from, to: job.to, links: links.clone() }).await?;
            }
            from.step(TransferStep::Leave { links }).await?;
        }
        self.set_state(job, TransferState::Ended(TransferEnd::Done)).await
    }
}

async fn claim(to: &TransferSide, copy: EntryId) -> Result<EarlierCopy> {
    match to.step(TransferStep::Claim { copy }).await {
        Ok(_) => Ok(EarlierCopy::Hidden(copy)),
        Err(Error::Refused(Refusal::NoSuchCopy)) => {
            Ok(if to.has_linked(copy).await? { EarlierCopy::Linked } else { EarlierCopy::Nothing })
        }
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod job_test;
