//! The commands about mail.

use super::*;
use crate::mail::{AlarmChange, MailChange, MailKind, MailResult, query};

impl Proposal for MailChange {
    fn change(self) -> Change {
        SystemChange::ChangeMail(self).change()
    }
}

fn set_address(user: UserId) -> MailChange {
    MailChange::SetMailAddress { user, address: any(), is_managed: false }
}

fn note(to: UserId) -> MailChange {
    MailChange::QueueNote { to, kind: MailKind::Shares, note: any() }
}

pub(super) fn fill(bed: &mut Bed) {
    for user in (1..=bed.size as u64).map(UserId) {
        bed.commit(set_address(user));
        bed.commit(note(user));
    }
}

pub(super) fn measure(bed: &mut Bed) {
    let name = "invited".to_owned();
    let address = any::<String>();
    let token = [1; 32];
    let invited = bed.flat(MailChange::InviteUser {
        name,
        admin: false,
        quota_bytes: None,
        address: address.clone(),
        language: any(),
        token,
        sealed: any(),
    });
    let Outcome::UserCreated { user } = invited else { panic!("{invited:?}") };
    bed.flat(MailChange::UseMailLink { user, token, password: any() });
    let kind = MailKind::Password;
    bed.flat(MailChange::SendMailLink { user, kind, address, sign_ins: Some(1), token, sealed: any() });
    let number = query::queued_mail(&bed.disk, user, kind).unwrap().unwrap().number;
    bed.flat(MailChange::SettleMail { to: user, kind, number, notes: 1, more: 0, result: MailResult::Sent });
    bed.flat(set_address(user));
    bed.flat(MailChange::FollowLanguage { user, language: any() });
    bed.flat(MailChange::ChooseMail { user, language: any(), muted: any() });
    bed.flat(note(user));
    bed.flat(MailChange::ReportMailProblem { problem: any() });
    bed.linear(MailChange::AnnounceAlarms { news: vec![AlarmChange { is_raised: true, ..any() }] });
}
