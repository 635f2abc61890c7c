//! Decides what enters and leaves the outbox: how events are gathered, how often a user is mailed, and when a mail is
//! tried again.

use crate::apply::{Decision, Draft};
use crate::id::UserId;
use crate::key::SystemSpace;
use crate::mail::{
    AlarmChange, MailBudgetRecord, MailKind, MailLinkRecord, MailNote, MailResult, QueuedMailRecord, RefusedMail, query,
};

const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;

/// No budget takes so long to refill, and no mail waits so long. A time further ahead is from a wrong clock.
pub(super) const AHEAD_MAX_MS: u64 = 3 * HOUR_MS;

/// The most events that one mail lists. `NOTES_PER_AUTHOR_MAX` limits those that one person has caused.
const NOTES_MAX: usize = 50;
const NOTES_PER_AUTHOR_MAX: usize = 10;

/// Mails of one kind that a user gets without a pause.
const BURST: u64 = 3;
const ALARM_BURST: u64 = 10;

/// How often a mail may be deferred. The pause doubles up to an hour, so a mail is given up after four days (RFC 5321
/// §4.5.4.1).
pub(super) const DEFERRALS_MAX: u32 = 105;
/// After so many deferrals, the pause has reached an hour.
const DOUBLINGS_MAX: u32 = 10;
const FIRST_RETRY_MS: u64 = 15_000;

const REFUSALS_MAX: usize = 20;
const ALARMS_MAX: usize = 1000;

/// Takes one mail from the user's token bucket for this kind. Returns how many ms the mail has to wait.
pub(super) fn spend_budget(draft: &mut Draft<'_>, to: UserId, kind: MailKind) -> Decision<u64> {
    // A link is valid for longer than this pause, so somebody who uses up another user's budget leaves that user a
    // valid link.
    let refill_ms = if kind.is_link() { 30 * MINUTE_MS } else { 10 * MINUTE_MS };
    let key = SystemSpace.mail_budget(to, kind.number());
    let budget: MailBudgetRecord = draft.get(&key)?.unwrap_or_default();
    let is_misdated = budget.full_at_ms > draft.time_ms + AHEAD_MAX_MS;
    let full_at_ms = if is_misdated { draft.time_ms } else { budget.full_at_ms.max(draft.time_ms) } + refill_ms;
    draft.put(key, &MailBudgetRecord { full_at_ms });
    let burst = if kind == MailKind::Alarms { ALARM_BURST } else { BURST };
    Ok(full_at_ms.saturating_sub(draft.time_ms + burst * refill_ms))
}

pub(super) fn lifetime_ms(kind: MailKind) -> u64 {
    let hours = match kind {
        MailKind::Invitation => 7 * 24,
        MailKind::Address => 24,
        _ => 1,
    };
    hours * HOUR_MS
}

/// Stores the link with its full lifetime, counted from now.
pub(super) fn store_with_full_lifetime(draft: &mut Draft<'_>, user: UserId, kind: MailKind, link: MailLinkRecord) {
    let expires_ms = draft.latest.unix_ms + lifetime_ms(kind);
    draft.put(SystemSpace.mail_link(user, kind.number()), &MailLinkRecord { expires_ms, ..link });
}

/// Queues a new mail, replacing the user's queued mail of this kind.
pub(super) fn enqueue(
    draft: &mut Draft<'_>,
    to: UserId,
    kind: MailKind,
    notes: Vec<MailNote>,
    more: u64,
    wait_ms: u64,
) {
    let number = draft.next_clock();
    let due_ms = draft.time_ms + wait_ms;
    let mail =
        QueuedMailRecord { to, kind, number, notes, more, first_due_ms: due_ms, due_ms, deferrals: 0, problem: None };
    draft.put(SystemSpace.queued_mail(to, kind.number()), &mail);
}

/// Adds a note to the user's queued mail of this kind, or queues a new mail.
pub(super) fn add(draft: &mut Draft<'_>, to: UserId, kind: MailKind, note: MailNote) -> Decision<()> {
    let Some(mut mail) = query::queued_mail(draft.view(), to, kind)? else {
        let wait_ms = spend_budget(draft, to, kind)?;
        enqueue(draft, to, kind, vec![note], 0, wait_ms);
        return Ok(());
    };
    let same_author_notes = mail.notes.iter().filter(|other| !note.by.is_empty() && other.by == note.by).count();
    if mail.notes.len() < NOTES_MAX && same_author_notes < NOTES_PER_AUTHOR_MAX {
        mail.notes.push(note);
    } else {
        mail.more += 1;
    }
    draft.put(SystemSpace.queued_mail(to, kind.number()), &mail);
    Ok(())
}

pub(super) fn settle(
    draft: &mut Draft<'_>,
    mut mail: QueuedMailRecord,
    notes: usize,
    more: u64,
    result: &MailResult,
) -> Decision<()> {
    let to = mail.to;
    let kind = mail.kind;
    let key = SystemSpace.queued_mail(to, kind.number());
    record_result(draft, &mail, result)?;
    let retry = match result {
        MailResult::Deferred(problem) if !mail.is_at_last_attempt() => Some((problem, mail.deferrals + 1)),
        // The time for which a mail was held does not count towards the four days.
        MailResult::Held(problem) => Some((problem, DOUBLINGS_MAX.min(mail.deferrals + 1))),
        MailResult::Sent | MailResult::Obsolete | MailResult::Deferred(_) | MailResult::Refused(_) => None,
    };
    if let Some((problem, deferrals)) = retry {
        mail.due_ms = draft.time_ms + (FIRST_RETRY_MS << mail.deferrals.min(DOUBLINGS_MAX)).min(HOUR_MS);
        mail.deferrals = deferrals;
        mail.problem = Some(problem.clone());
        draft.put(key, &mail);
        return Ok(());
    }
    // Nobody had the token while the mail server was down, so the link's lifetime begins only now.
    if *result == MailResult::Sent
        && let Some(link) = draft.get::<MailLinkRecord>(&SystemSpace.mail_link(to, kind.number()))?
    {
        store_with_full_lifetime(draft, to, kind, link);
    }
    let notes = mail.notes.into_iter().skip(notes).collect::<Vec<_>>();
    let more = mail.more.saturating_sub(more);
    if notes.is_empty() && more == 0 {
        draft.delete(key);
    } else {
        let wait_ms = spend_budget(draft, to, kind)?;
        enqueue(draft, to, kind, notes, more, wait_ms);
    }
    Ok(())
}

/// Records the result in the statistics that operators see.
fn record_result(draft: &mut Draft<'_>, mail: &QueuedMailRecord, result: &MailResult) -> Decision<()> {
    let mut state = query::mail_state(draft.view())?;
    match result {
        MailResult::Obsolete => return Ok(()),
        MailResult::Sent => state.sent += 1,
        MailResult::Held(_) => {}
        MailResult::Deferred(_) if !mail.is_at_last_attempt() => {}
        MailResult::Deferred(problem) | MailResult::Refused(problem) => {
            state.refused += 1;
            if state.refusals.len() >= REFUSALS_MAX {
                state.refusals.remove(0);
            }
            state.refusals.push(RefusedMail { to: mail.to, time_ms: draft.time_ms, problem: problem.clone() });
        }
    }
    state.problem = None;
    draft.put(SystemSpace.mail_state(), &state);
    Ok(())
}

pub(super) fn announce(draft: &mut Draft<'_>, alarm_changes: &[AlarmChange]) -> Decision<()> {
    let mut state = query::mail_state(draft.view())?;
    let admins = query::alarm_recipients(draft.view())?;
    for AlarmChange { host, name, is_raised, sealed } in alarm_changes {
        let alarm = (*host, name.clone());
        match (*is_raised, state.alarms.contains(&alarm)) {
            (true, false) if state.alarms.len() < ALARMS_MAX => state.alarms.push(alarm),
            (false, true) => state.alarms.retain(|other| *other != alarm),
            _ => continue,
        }
        let Some(sealed) = sealed else { continue };
        for admin in &admins {
            add(draft, admin.user.id, MailKind::Alarms, MailNote { by: String::new(), sealed: sealed.clone() })?;
        }
    }
    draft.put(SystemSpace.mail_state(), &state);
    Ok(())
}
