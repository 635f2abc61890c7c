//! Decides changes of addresses and links, and delegates changes of the outbox to `outbox`.
//! Cost: `AnnounceAlarms` is linear in the users.

use bytes::Bytes;

use crate::account::{self, PasswordHash, SetPassword, TokenHash, UserRecord};
use crate::apply::{Decision, Draft};
use crate::id::UserId;
use crate::key::SystemSpace;
use crate::mail::query::{self, Recipient};
use crate::mail::{
    AnnounceFullSpace, ContactRecord, FullSpaceRecord, MailChange, MailKind, MailLinkRecord, MailNote, outbox,
};
use crate::outcome::{Outcome, Refusal};
use crate::region::accounts::raise_revision;

pub(crate) fn change(draft: &mut Draft<'_>, change: &MailChange) -> Decision<Outcome> {
    match change {
        MailChange::SetMailAddress { user, address, is_managed } => {
            let contact = ContactRecord { is_managed: *is_managed, ..existing_recipient(draft, *user)?.contact };
            set_address(draft, *user, contact, address.clone())?;
        }
        MailChange::ChooseMail { user, language, muted } => {
            let mut contact = existing_recipient(draft, *user)?.contact;
            contact.language = language.unwrap_or(contact.language);
            contact.has_chosen_language |= language.is_some();
            if let Some(muted) = muted {
                contact.muted = MailKind::NOTICES.into_iter().filter(|kind| muted.contains(kind)).collect();
            }
            draft.put(SystemSpace.contact(*user), &contact);
        }
        MailChange::FollowLanguage { user, language } => {
            let contact = existing_recipient(draft, *user)?.contact;
            if !contact.has_chosen_language {
                draft.put(SystemSpace.contact(*user), &ContactRecord { language: *language, ..contact });
            }
        }
        MailChange::InviteUser { name, admin, quota_bytes, address, language, token, sealed } => {
            let user = invited_user(draft, name, *admin, *quota_bytes)?;
            let contact =
                ContactRecord { is_invited: true, language: *language, ..existing_recipient(draft, user)?.contact };
            set_address(draft, user, contact, Some(address.clone()))?;
            let link = MailLinkRecord { token: *token, address: address.clone(), sign_ins: None, expires_ms: 0 };
            put_link(draft, user, MailKind::Invitation, link, sealed.clone())?;
            return Ok(Outcome::UserCreated { user });
        }
        MailChange::SendMailLink { user, kind, address, sign_ins, token, sealed } => {
            let to = existing_recipient(draft, *user)?;
            let is_right_address = *kind == MailKind::Address || to.contact.address.as_ref() == Some(address);
            if !is_right_address || !to.may_have_link(*kind) || to.sign_ins != *sign_ins {
                return Err(Refusal::NoSuchMailLink.into());
            }
            let wait_ms = outbox::spend_budget(draft, *user, *kind)?;
            if wait_ms > 0 {
                return Err(Refusal::TooManyMails { wait_ms }.into());
            }
            let link = MailLinkRecord { token: *token, address: address.clone(), sign_ins: *sign_ins, expires_ms: 0 };
            put_link(draft, *user, *kind, link, Some(sealed.clone()))?;
        }
        MailChange::UseMailLink { user, token, password } => use_link(draft, *user, token, password.clone())?,
        MailChange::QueueNote { to, kind, note } => queue_note(draft, *to, *kind, note)?,
        MailChange::SettleMail { to, kind, number, notes, more, result } => {
            if let Some(mail) = query::queued_mail(draft.view(), *to, *kind)?.filter(|mail| mail.number == *number) {
                outbox::settle(draft, mail, *notes as usize, *more, result)?;
            }
        }
        MailChange::ReportMailProblem { problem } => {
            let mut state = query::mail_state(draft.view())?;
            state.problem = Some(problem.clone());
            draft.put(SystemSpace.mail_state(), &state);
        }
        MailChange::AnnounceAlarms { news: alarm_changes } => outbox::announce(draft, alarm_changes)?,
    }
    Ok(Outcome::Done)
}

pub(crate) fn announce_full_space(draft: &mut Draft<'_>, notice: &AnnounceFullSpace) -> Decision<Outcome> {
    if query::is_full_space_news(draft.view(), notice.space, notice.fullness, draft.time_ms)? {
        let record = FullSpaceRecord { fullness: notice.fullness, noticed_ms: draft.time_ms };
        draft.put(SystemSpace.full_space(notice.space), &record);
        for user in &notice.to {
            queue_note(draft, *user, MailKind::Uploads, &notice.note)?;
        }
    }
    Ok(Outcome::Done)
}

fn queue_note(draft: &mut Draft<'_>, to: UserId, kind: MailKind, note: &MailNote) -> Decision<()> {
    let recipient = query::recipient(draft.view(), to)?;
    if !kind.is_link() && recipient.is_some_and(|recipient| recipient.address_for(kind).is_some()) {
        outbox::add(draft, to, kind, note.clone())?;
    }
    Ok(())
}

fn existing_recipient(draft: &Draft<'_>, user: UserId) -> Decision<Recipient> {
    Ok(query::recipient(draft.view(), user)?.ok_or(Refusal::NoSuchUser)?)
}

fn set_address(draft: &mut Draft<'_>, user: UserId, contact: ContactRecord, address: Option<String>) -> Decision<()> {
    if contact.address != address || address.is_none() {
        revoke_links(draft, user)?;
    }
    draft.put(SystemSpace.contact(user), &ContactRecord { address, ..contact });
    Ok(())
}

/// Creates the invited user, or updates a user whose invitation is still open. Refused for a user who was created
/// otherwise, so that no invitation gives that account away.
fn invited_user(draft: &mut Draft<'_>, name: &str, admin: bool, quota_bytes: Option<u64>) -> Decision<UserId> {
    raise_revision(draft)?;
    let Some(user) = draft.get::<UserId>(&SystemSpace.user_name(name))? else {
        return account::apply::add_user(draft, name, admin, quota_bytes);
    };
    let invited = query::recipient(draft.view(), user)?.ok_or(Refusal::UserExists)?;
    if !invited.may_have_link(MailKind::Invitation) {
        return Err(Refusal::UserExists.into());
    }
    draft.put(SystemSpace.user(user), &UserRecord { admin, quota_bytes, ..invited.user });
    Ok(user)
}

/// Replaces the user's link of this kind, and its mail.
fn put_link(
    draft: &mut Draft<'_>,
    user: UserId,
    kind: MailKind,
    link: MailLinkRecord,
    sealed: Option<Bytes>,
) -> Decision<()> {
    revoke_link(draft, user, kind)?;
    outbox::store_with_full_lifetime(draft, user, kind, link);
    if let Some(sealed) = sealed {
        outbox::enqueue(draft, user, kind, vec![MailNote { by: String::new(), sealed }], 0, 0);
    }
    Ok(())
}

pub(crate) fn revoke_links(draft: &mut Draft<'_>, user: UserId) -> Decision<()> {
    MailKind::LINKS.into_iter().try_for_each(|kind| revoke_link(draft, user, kind))
}

fn revoke_link(draft: &mut Draft<'_>, user: UserId, kind: MailKind) -> Decision<()> {
    draft.delete_if_present(SystemSpace.mail_link(user, kind.number()))?;
    Ok(draft.delete_if_present(SystemSpace.queued_mail(user, kind.number()))?)
}

fn use_link(draft: &mut Draft<'_>, user: UserId, token: &TokenHash, password: Option<PasswordHash>) -> Decision<()> {
    let recipient = query::recipient(draft.view(), user)?.ok_or(Refusal::NoSuchMailLink)?;
    let (kind, link) =
        query::usable_link(draft.view(), &recipient, token, draft.latest)?.ok_or(Refusal::NoSuchMailLink)?;
    revoke_link(draft, user, kind)?;
    if kind == MailKind::Address {
        return set_address(draft, user, recipient.contact, Some(link.address));
    }
    let hash = password.ok_or(Refusal::NoSuchMailLink)?;
    // Somebody else may know the old password and may have created app passwords with it, so those are revoked too.
    account::apply::set_password(draft, &SetPassword { user, hash, ends_app_passwords: true, expected: None })?;
    raise_revision(draft)
}

pub(crate) fn delete_user(draft: &mut Draft<'_>, user: UserId) -> Decision<()> {
    draft.delete_if_present(SystemSpace.contact(user))?;
    draft.delete_if_present(SystemSpace.full_space(user))?;
    for kind in MailKind::LINKS.into_iter().chain(MailKind::NOTICES).chain([MailKind::PasswordSet]) {
        revoke_link(draft, user, kind)?;
        draft.delete_if_present(SystemSpace.mail_budget(user, kind.number()))?;
    }
    let mut state = query::mail_state(draft.view())?;
    if state.refusals.iter().any(|refusal| refusal.to == user) {
        state.refusals.retain(|refusal| refusal.to != user);
        draft.put(SystemSpace.mail_state(), &state);
    }
    Ok(())
}
