use bytes::Bytes;
use onggi_types::format::Level;

use super::{AlarmChange, MailChange, MailKind, MailLanguage, MailNote, MailResult, QueuedMailRecord, query};
use crate::account::person::PersonChange;
use crate::account::{PasswordHash, SetPassword};
use crate::command::{Change, Command};
use crate::id::UserId;
use crate::outcome::{Outcome, Refusal};
use crate::system_change::SystemChange;
use crate::test_group::TestGroup;
use crate::testing::initialization;

const ANN: UserId = UserId(2);
const HOUR_MS: u64 = 3_600_000;
const ADDRESS: &str = "ann@example.com";

fn commit(group: &mut TestGroup, change: MailChange) -> Outcome {
    group.commit_system(SystemChange::ChangeMail(change))
}

fn invite(name: &str) -> MailChange {
    let name = name.to_owned();
    let address = ADDRESS.to_owned();
    let language = MailLanguage::English;
    MailChange::InviteUser { name, admin: false, quota_bytes: None, address, language, token: [0; 32], sealed: None }
}

fn hash() -> PasswordHash {
    PasswordHash { phc: "hash".to_owned() }
}

fn opens(group: &mut TestGroup, token: u8) -> bool {
    commit(group, MailChange::UseMailLink { user: ANN, token: [token; 32], password: Some(hash()) }) == Outcome::Done
}

fn set_address(group: &mut TestGroup, user: UserId, address: &str) {
    commit(group, MailChange::SetMailAddress { user, address: Some(address.to_owned()), is_managed: false });
}

/// Returns a group in which Ann has accepted her invitation.
fn group() -> TestGroup {
    let mut group = TestGroup::new();
    group.level = Level::NEWEST;
    group.commit_system(initialization());
    assert_eq!(commit(&mut group, invite("ann")), Outcome::UserCreated { user: ANN });
    assert!(opens(&mut group, 0));
    group
}

fn forget(group: &mut TestGroup, token: u8) -> Outcome {
    let sign_ins = query::recipient(&group.records, ANN).unwrap().unwrap().sign_ins;
    let kind = MailKind::Password;
    let address = ADDRESS.to_owned();
    let sealed = Bytes::new();
    commit(group, MailChange::SendMailLink { user: ANN, kind, address, sign_ins, token: [token; 32], sealed })
}

fn mention(group: &mut TestGroup, by: &str) {
    let note = MailNote { by: by.to_owned(), sealed: Bytes::new() };
    commit(group, MailChange::QueueNote { to: ANN, kind: MailKind::Mentions, note });
}

fn queued(group: &TestGroup, kind: MailKind) -> Option<QueuedMailRecord> {
    query::queued_mail(&group.records, ANN, kind).unwrap()
}

fn settle(group: &mut TestGroup, mail: &QueuedMailRecord, result: MailResult) {
    let QueuedMailRecord { to, kind, number, more, .. } = *mail;
    commit(group, MailChange::SettleMail { to, kind, number, notes: mail.notes.len() as u32, more, result });
}

#[test]
fn the_language_follows_the_page_until_one_is_chosen() {
    let mut group = group();
    let mut after_page = |chosen: Option<MailLanguage>, language: MailLanguage| {
        commit(&mut group, MailChange::ChooseMail { user: ANN, language: chosen, muted: Some(Vec::new()) });
        commit(&mut group, MailChange::FollowLanguage { user: ANN, language });
        query::recipient(&group.records, ANN).unwrap().unwrap().contact.language
    };
    assert_eq!(after_page(None, MailLanguage::Korean), MailLanguage::Korean);
    assert_eq!(after_page(Some(MailLanguage::Korean), MailLanguage::English), MailLanguage::Korean);
    assert_eq!(after_page(None, MailLanguage::English), MailLanguage::Korean);
}

#[test]
fn a_link_is_dated_and_expires_by_the_latest_time() {
    let mut group = group();
    let mut commit_at = |latest_ms: u64, change: MailChange| {
        let command = group.command(Change::System(SystemChange::ChangeMail(change)));
        let command = Command { latest_ms: Some(latest_ms), ..command };
        group.apply(&[command]).remove(0)
    };
    let link = MailChange::SendMailLink {
        user: ANN,
        kind: MailKind::Password,
        address: ADDRESS.to_owned(),
        sign_ins: Some(1),
        token: [1; 32],
        sealed: Bytes::new(),
    };
    assert_eq!(commit_at(12 * HOUR_MS, link), Outcome::Done);
    let open = MailChange::UseMailLink { user: ANN, token: [1; 32], password: Some(hash()) };
    assert_eq!(commit_at(13 * HOUR_MS, open.clone()), Outcome::Refused(Refusal::NoSuchMailLink));
    assert_eq!(commit_at(13 * HOUR_MS - 1, open), Outcome::Done);
}

#[test]
fn an_invitation_cannot_take_over_a_user() {
    let mut group = group();
    group.commit_system(SystemChange::CreateUser { name: "app".to_owned(), admin: false, quota_bytes: None });
    for name in ["root", "ann", "app"] {
        assert_eq!(commit(&mut group, invite(name)), Outcome::Refused(Refusal::UserExists), "{name}");
    }
}

#[test]
fn a_recipient_of_alarms_cannot_reset_the_root_password() {
    let mut group = group();
    let user = UserId::ROOT;
    let change = SetPassword { user, hash: hash(), ends_app_passwords: false, expected: None };
    group.commit_system(SystemChange::SetPassword(change));
    set_address(&mut group, user, ADDRESS);
    let kind = MailKind::Password;
    let address = ADDRESS.to_owned();
    let sealed = Bytes::new();
    let change = MailChange::SendMailLink { user, kind, address, sign_ins: Some(1), token: [1; 32], sealed };
    assert_eq!(commit(&mut group, change), Outcome::Refused(Refusal::NoSuchMailLink));
}

#[test]
fn events_that_invalidate_a_mailed_link() {
    let endings: [fn(&mut TestGroup); 7] = [
        |group| assert!(opens(group, 1)),
        |group| assert_eq!(forget(group, 2), Outcome::Done),
        |group| group.time_ms += HOUR_MS,
        |group| ["new@example.com", ADDRESS].into_iter().for_each(|address| set_address(group, ANN, address)),
        |group| {
            let change = SetPassword { user: ANN, hash: hash(), ends_app_passwords: false, expected: None };
            group.commit_system(SystemChange::SetPassword(change));
        },
        |group| {
            for enabled in [Some(false), Some(true)] {
                group.commit_system(SystemChange::UpdateUser { user: ANN, enabled, quota_bytes: None });
            }
        },
        |group| {
            group.commit_system(SystemChange::ChangePerson(PersonChange::SignedIn {
                subject: "1".to_owned(),
                name: "ann".to_owned(),
                quota_bytes: None,
                adopts: true,
                admin: None,
                sealed_token: None,
                issued_ms: 1,
            }));
            assert_eq!(forget(group, 1), Outcome::Refused(Refusal::NoSuchMailLink));
        },
    ];
    for (at, end) in endings.into_iter().enumerate() {
        let mut group = group();
        assert_eq!(forget(&mut group, 1), Outcome::Done);
        end(&mut group);
        assert!(!opens(&mut group, 1), "{at}");
    }
}

#[test]
fn links_are_rate_limited_and_the_last_one_is_valid_from_when_it_is_sent() {
    let mut group = group();
    assert!((1..=3).all(|token| forget(&mut group, token) == Outcome::Done));
    assert!(matches!(forget(&mut group, 4), Outcome::Refused(Refusal::TooManyMails { .. })));
    group.time_ms += 5 * HOUR_MS;
    let mail = queued(&group, MailKind::Password).unwrap();
    settle(&mut group, &mail, MailResult::Sent);
    assert!(opens(&mut group, 3));
}

#[test]
fn a_clock_that_was_ahead_delays_no_mail_and_prolongs_no_link() {
    let mut group = group();
    group.time_ms += 1000 * HOUR_MS;
    assert_eq!(forget(&mut group, 1), Outcome::Done);
    group.time_ms -= 1000 * HOUR_MS;
    assert_eq!(query::backlog(&group.records, group.time_ms, 9).unwrap().due, [(ANN, MailKind::Password)]);
    assert!(!opens(&mut group, 1));
    assert_eq!(forget(&mut group, 2), Outcome::Done);
    assert!(opens(&mut group, 2));
}

#[test]
fn a_flood_of_notices_becomes_a_few_mails_and_displaces_no_others() {
    let mut group = group();
    let mut sent = 0;
    for _ in 0..100 {
        mention(&mut group, "eve");
        if let Some(mail) = queued(&group, MailKind::Mentions).filter(|mail| mail.due_ms <= group.time_ms) {
            settle(&mut group, &mail, MailResult::Sent);
            sent += 1;
        }
    }
    mention(&mut group, "ben");
    let mail = queued(&group, MailKind::Mentions).unwrap();
    assert_eq!((sent, mail.notes.len(), mail.more, mail.notes[10].by.as_str()), (3, 11, 87, "ben"));
    group.commit_system(SystemChange::DeleteUser { user: ANN });
    assert_eq!(queued(&group, MailKind::Mentions), None);
}

#[test]
fn notes_that_arrive_during_a_delivery_attempt_stay_queued() {
    let mut group = group();
    mention(&mut group, "ben");
    let first = queued(&group, MailKind::Mentions).unwrap();
    mention(&mut group, "cleo");
    settle(&mut group, &first, MailResult::Sent);
    settle(&mut group, &first, MailResult::Sent);
    let notes = queued(&group, MailKind::Mentions).unwrap().notes;
    assert_eq!(notes, [MailNote { by: "cleo".to_owned(), sealed: Bytes::new() }]);
}

#[test]
fn a_deferred_mail_is_tried_for_four_days() {
    let mut group = group();
    mention(&mut group, "ben");
    while let Some(mail) = queued(&group, MailKind::Mentions) {
        group.time_ms = mail.due_ms;
        settle(&mut group, &mail, MailResult::Deferred("452".to_owned()));
    }
    assert_eq!((group.time_ms / HOUR_MS / 24, query::mail_state(&group.records).unwrap().refused), (4, 1));
}

#[test]
fn a_held_mail_is_never_given_up() {
    let mut group = group();
    mention(&mut group, "ben");
    let held = std::iter::repeat_n(MailResult::Held("554".to_owned()), 30 * 24);
    for result in held.chain([MailResult::Deferred("452".to_owned()), MailResult::Sent]) {
        let mail = queued(&group, MailKind::Mentions).unwrap();
        group.time_ms = mail.due_ms;
        settle(&mut group, &mail, result);
    }
    let state = query::mail_state(&group.records).unwrap();
    assert_eq!((group.time_ms / HOUR_MS / 24, state.sent, state.refused), (29, 1, 0));
}

#[test]
fn admins_get_one_mail_for_each_change_of_an_alarm() {
    let mut group = group();
    set_address(&mut group, UserId::ROOT, "root@example.com");
    for is_raised in [false, true, true, false, false] {
        let news = vec![AlarmChange { host: 1, name: "Full".to_owned(), is_raised, sealed: Some(Bytes::new()) }];
        commit(&mut group, MailChange::AnnounceAlarms { news });
    }
    assert_eq!(query::queued_mail(&group.records, UserId::ROOT, MailKind::Alarms).unwrap().unwrap().notes.len(), 2);
    assert_eq!(queued(&group, MailKind::Alarms), None);
}
