//! Who gets mail, which links are valid, and what waits in the outbox.
//! Cost: `alarm_recipients` is linear in the users, and `backlog` in the outbox.

use std::ops::ControlFlow;

use onggi_types::format::Record;

use crate::account::{self, TokenHash, UserRecord};
use crate::error::Result;
use crate::expiry::LatestTime;
use crate::id::UserId;
use crate::key::SystemSpace;
use crate::mail::outbox::{AHEAD_MAX_MS, lifetime_ms};
use crate::mail::{
    ContactRecord, FullSpaceRecord, Fullness, MailKind, MailLinkRecord, MailStateRecord, QueuedMailRecord,
};
use crate::view::{MetadataView, record};

/// How long nobody is told again that a space is still full.
const FULL_SPACE_PAUSE_MS: u64 = 7 * 24 * 60 * 60 * 1000;

/// A user, with everything that decides which mail the user gets.
#[derive(Clone, Debug)]
pub struct Recipient {
    pub user: UserRecord,
    pub contact: ContactRecord,
    /// The `sign_ins` generation of the password record, if there is one.
    pub sign_ins: Option<u64>,
    /// Whether this cluster manages the password: the user comes neither from an identity provider or directory nor
    /// from another region.
    pub is_local: bool,
}

impl Recipient {
    /// Returns where notices of this kind go, if the user gets them.
    pub fn address_for(&self, kind: MailKind) -> Option<&str> {
        let is_allowed = self.user.enabled && (kind != MailKind::Alarms || self.user.admin);
        if is_allowed && !self.contact.muted.contains(&kind) { self.contact.address.as_deref() } else { None }
    }

    pub fn may_have_link(&self, kind: MailKind) -> bool {
        let is_eligible = match kind {
            MailKind::Invitation => self.is_local && self.contact.is_invited && self.sign_ins.is_none(),
            // A user who has only access keys must not get a password this way. Nor must an admin, whose address gets
            // the alarms and so is often a list or a pager.
            MailKind::Password => self.is_local && self.sign_ins.is_some() && !self.user.admin,
            MailKind::Address => !self.contact.is_managed,
            MailKind::Shares | MailKind::Uploads | MailKind::Mentions | MailKind::Alarms | MailKind::PasswordSet => {
                false
            }
        };
        is_eligible && self.user.enabled
    }
}

pub fn recipient(view: &dyn MetadataView, id: UserId) -> Result<Option<Recipient>> {
    if account::space::is_space(view, id)? {
        return Ok(None);
    }
    let Some(user) = account::query::user(view, id)? else { return Ok(None) };
    let contact = record(view, &SystemSpace.contact(id))?.unwrap_or_default();
    let sign_ins = account::query::password(view, id)?.map(|password| password.sign_ins);
    let is_local = view.get(&SystemSpace.person(id))?.is_none() && view.get(&SystemSpace.user_home(id))?.is_none();
    Ok(Some(Recipient { user, contact, sign_ins, is_local }))
}

/// Returns the address of a user. An address that waits for its confirmation is not returned.
pub fn address(view: &dyn MetadataView, user: UserId) -> Result<Option<String>> {
    Ok(record::<ContactRecord>(view, &SystemSpace.contact(user))?.and_then(|contact| contact.address))
}

/// Returns whether a refused upload in this space is worth a notice: the first one is, and then one after a week, after
/// a change of the quota, or once the space has become nearly full.
pub fn is_full_space_news(view: &dyn MetadataView, space: UserId, fullness: Fullness, now_ms: u64) -> Result<bool> {
    if !account::space::is_space(view, space)? {
        return Ok(false);
    }
    let Some(last) = record::<FullSpaceRecord>(view, &SystemSpace.full_space(space))? else { return Ok(true) };
    Ok(now_ms.abs_diff(last.noticed_ms) >= FULL_SPACE_PAUSE_MS
        || fullness.quota_bytes != last.fullness.quota_bytes
        || (fullness.is_nearly_full && !last.fullness.is_nearly_full))
}

pub fn alarm_recipients(view: &dyn MetadataView) -> Result<Vec<Recipient>> {
    let mut admins = Vec::new();
    for user in account::query::users(view)?.into_iter().filter(|user| user.admin) {
        admins.extend(recipient(view, user.id)?.filter(|admin| admin.address_for(MailKind::Alarms).is_some()));
    }
    Ok(admins)
}

/// Returns the user's link of this kind, even if it has expired, unless it was revoked or no longer applies.
pub fn mail_link(view: &dyn MetadataView, recipient: &Recipient, kind: MailKind) -> Result<Option<MailLinkRecord>> {
    let link = record::<MailLinkRecord>(view, &SystemSpace.mail_link(recipient.user.id, kind.number()))?;
    Ok(link.filter(|link| recipient.may_have_link(kind) && link.sign_ins == recipient.sign_ins))
}

/// Returns the link with this token, if it can be used now.
pub fn usable_link(
    view: &dyn MetadataView,
    recipient: &Recipient,
    token: &TokenHash,
    now: LatestTime,
) -> Result<Option<(MailKind, MailLinkRecord)>> {
    for kind in MailKind::LINKS {
        // If far more than the link's lifetime is left, this clock or the one that dated the link is wrong, and its age
        // is unknown.
        let is_live =
            |link: &MailLinkRecord| (1..=2 * lifetime_ms(kind)).contains(&link.expires_ms.saturating_sub(now.unix_ms));
        if let Some(link) = mail_link(view, recipient, kind)?.filter(|link| link.token == *token && is_live(link)) {
            return Ok(Some((kind, link)));
        }
    }
    Ok(None)
}

pub fn queued_mail(view: &dyn MetadataView, to: UserId, kind: MailKind) -> Result<Option<QueuedMailRecord>> {
    record(view, &SystemSpace.queued_mail(to, kind.number()))
}

pub fn mail_state(view: &dyn MetadataView) -> Result<MailStateRecord> {
    Ok(record(view, &SystemSpace.mail_state())?.unwrap_or_default())
}

#[derive(Clone, Debug, Default)]
pub struct Backlog {
    pub waiting: u64,
    /// How long ago the oldest mail should have been sent, and why the server has deferred it.
    pub late_ms: u64,
    pub problem: Option<String>,
    /// The mails that are due: links first, because somebody waits for them, and then the oldest.
    pub due: Vec<(UserId, MailKind)>,
}

/// Summarizes the outbox, and lists up to `limit` mails that are due.
pub fn backlog(view: &dyn MetadataView, now_ms: u64, limit: usize) -> Result<Backlog> {
    let mut backlog = Backlog::default();
    let mut due = Vec::new();
    let mut unreadable = None;
    view.scan(SystemSpace.queued_mails().bounds(), &mut |_, value| {
        let mail = match QueuedMailRecord::from_bytes(value) {
            Ok(mail) => mail,
            Err(error) => {
                unreadable = Some(error);
                return ControlFlow::Break(());
            }
        };
        backlog.waiting += 1;
        if mail.due_ms <= now_ms || mail.due_ms - now_ms > AHEAD_MAX_MS {
            due.push((!mail.kind.is_link(), mail.due_ms, mail.to, mail.kind));
        }
        let late_ms = now_ms.saturating_sub(mail.first_due_ms);
        if late_ms > backlog.late_ms {
            (backlog.late_ms, backlog.problem) = (late_ms, mail.problem);
        }
        ControlFlow::Continue(())
    })?;
    if let Some(error) = unreadable {
        return Err(error.into());
    }
    due.sort_unstable();
    backlog.due = due.into_iter().take(limit).map(|(_, _, to, kind)| (to, kind)).collect();
    Ok(backlog)
}
