//! Tests that IAM queries and lists give the same results before and after an account gets its index.

use onggi_types::format::Level;

use super::tests::{ANN, change, create, group, key};
use super::{
    GROUP, IamChange, IamPolicy, IamUpdate, KeyRights, ListIdentities, ROLE, Term, attachments, find, iam_user,
    limited_key, list_identities, list_linked,
};
use crate::account::query;
use crate::command::Change;
use crate::key::SystemSpace;
use crate::limits::IAM_KEYS;
use crate::outcome::{Outcome, Refusal};
use crate::system_change::SystemChange;
use crate::test_group::TestGroup;
use crate::testing::access_key;
use crate::view::{MetadataView, first_keys};

/// These names sort before, between and after the keys of the other kinds of identities.
const USERS: [&str; 5] = ["ada", "group", "kim", "quinn", "zoe"];
const ARN: &str = "arn:aws:iam::000000000002:user/ada";

fn account_at(level: Level) -> TestGroup {
    let mut group = group();
    group.level = level;
    for name in USERS.into_iter().chain(["group/all", "policy/p", "role/new", "role/old"]) {
        assert_eq!(change(&mut group, name, create()), Outcome::Done);
    }
    for (name, to) in [("ada", "group/all"), ("zoe", "group/all"), ("kim", "group/all"), ("group/all", "policy/p")] {
        assert_eq!(change(&mut group, name, IamChange::Link { to: to.to_owned() }), Outcome::Done);
    }
    change(&mut group, "role/old", IamChange::SetTrust { trust: format!("\"{ARN}\"") });
    change(&mut group, "role/new", IamChange::SetTrust { trust: format!("\"{ARN}\"\0{ARN} AIDA0\n") });
    group.commit_system(key("A", KeyRights::IamUser("ada".to_owned())));
    group.commit_system(key("P", KeyRights::Policy("{}".to_owned())));
    group
}

fn lookup_in_index(group: &TestGroup, term: Term<'_>) -> Vec<String> {
    find(&group.records, ANN, term, "", usize::MAX).unwrap()
}

fn is_indexed(group: &TestGroup) -> bool {
    group.records.get(&SystemSpace.iam_index(ANN)).unwrap().is_some()
}

fn check_answers(group: &TestGroup) {
    assert_eq!(lookup_in_index(group, Term::LinkedTo("group/all")), ["ada", "kim", "zoe"]);
    assert_eq!(lookup_in_index(group, Term::Unpinned), ["role/old"]);
    assert_eq!(lookup_in_index(group, Term::Id("AIDA0")).len(), 9);
    assert_eq!(lookup_in_index(group, Term::KeyOf(Some("ada"))), ["A"]);
    assert_eq!(lookup_in_index(group, Term::KeyOf(None)), ["P"]);
    let policies = ["policy/p", "policy/q", "group/all"].map(str::to_owned);
    assert_eq!(attachments(&group.records, ANN, &policies).unwrap(), [1, 0, 3]);
    let first = list_linked(&group.records, ANN, "group/all", "", 2).unwrap();
    assert_eq!((first.identities.len(), first.next.as_deref()), (2, Some("kim")));
    let second = list_linked(&group.records, ANN, "group/all", "kim", 2).unwrap();
    assert_eq!((second.identities.len(), second.next), (1, None));
}

#[test]
fn an_older_account_gets_its_index_with_its_first_change() {
    let mut group = account_at(Level(2));
    assert!(!is_indexed(&group));
    check_answers(&group);
    group.level = Level(3);
    assert_eq!(change(&mut group, "quinn", IamChange::Tag { set: Vec::new(), remove: Vec::new() }), Outcome::Done);
    assert!(is_indexed(&group));
    check_answers(&group);
    let new = account_at(Level(3));
    check_answers(&new);
    let index = |group: &TestGroup| {
        let terms = first_keys(&group.records, &SystemSpace.iam_terms(ANN), usize::MAX).unwrap();
        (terms, group.records.get(&SystemSpace.iam_index(ANN)).unwrap())
    };
    assert_eq!(index(&group), index(&new));
}

#[test]
fn the_index_follows_changes() {
    let mut group = account_at(Level(3));
    let rename = |name: &str| IamChange::Update(IamUpdate { name: Some(name.to_owned()), ..IamUpdate::default() });
    assert_eq!(change(&mut group, "ada", rename("eve")), Outcome::Done);
    assert_eq!(change(&mut group, "group/all", rename("group/we")), Outcome::Done);
    assert_eq!(change(&mut group, "eve", IamChange::Unlink { from: "group/we".to_owned() }), Outcome::Done);
    assert_eq!(lookup_in_index(&group, Term::LinkedTo("group/we")), ["kim", "zoe"]);
    assert_eq!(lookup_in_index(&group, Term::LinkedTo("policy/p")), ["group/we"]);
    assert!(
        lookup_in_index(&group, Term::LinkedTo("group/all")).is_empty()
            && lookup_in_index(&group, Term::KeyOf(Some("ada"))).is_empty()
    );
    for in_use in ["eve", "policy/p"] {
        assert_eq!(change(&mut group, in_use, IamChange::Delete), Outcome::Refused(Refusal::IamUserInUse));
    }
    group.commit_system(SystemChange::DeleteAccessKey { access_key: "A".to_owned() });
    assert_eq!(change(&mut group, "eve", IamChange::Delete), Outcome::Done);
    assert_eq!(super::index::count_identities(&group.records, ANN).unwrap(), 8);
    assert_eq!(group.commit_system(SystemChange::DeleteUser { user: ANN }), Outcome::Done);
    assert!(!is_indexed(&group) && first_keys(&group.records, &SystemSpace.iam_terms(ANN), 1).unwrap().is_empty());
}

fn commit_all(group: &mut TestGroup, changes: impl Iterator<Item = SystemChange>) {
    let batch: Vec<_> = changes.map(|change| group.command(Change::System(change))).collect();
    assert!(group.apply(&batch).iter().all(|outcome| *outcome == Outcome::Done));
}

/// Sends a change that needs several commands, and calls `between` after each but the last.
fn in_steps(group: &mut TestGroup, change: &SystemChange, mut between: impl FnMut(&mut TestGroup)) -> Outcome {
    assert!(Change::System(change.clone()).may_be_unfinished());
    assert_eq!(group.commit_system(change.clone()), Outcome::Unfinished);
    loop {
        between(group);
        let outcome = group.commit_system(change.clone());
        if outcome != Outcome::Unfinished {
            return outcome;
        }
    }
}

fn identity_change(name: &str, change: IamChange) -> SystemChange {
    SystemChange::ChangeIamUser { account: ANN, name: name.to_owned(), change }
}

fn renaming(from: &str, to: &str) -> SystemChange {
    identity_change(from, IamChange::Update(IamUpdate { name: Some(to.to_owned()), ..IamUpdate::default() }))
}

#[test]
fn an_older_account_with_very_many_keys_is_indexed_renamed_and_deleted_in_steps() {
    let mut group = account_at(Level(2));
    let key_of_kim = |number: usize| key(&format!("K{number:05}"), KeyRights::IamUser("kim".to_owned()));
    let delete_key = |name: &str| SystemChange::DeleteAccessKey { access_key: name.to_owned() };
    commit_all(&mut group, (0..=IAM_KEYS).map(key_of_kim));
    let full_key = |number: usize| SystemChange::CreateAccessKey { key: access_key(&format!("F{number}"), ANN) };
    commit_all(&mut group, (0..2_500).map(full_key));
    group.level = Level(3);

    // Keys are deleted and created on both sides of the position at which the index build resumes.
    let own = |name: &str| key(name, KeyRights::Policy("{}".to_owned()));
    let mut meanwhile = vec![delete_key("Z"), delete_key("B"), delete_key("K09999"), own("Z"), own("B")];
    let refused = in_steps(&mut group, &key_of_kim(IAM_KEYS + 1), |group| {
        commit_all(group, meanwhile.pop().into_iter());
    });
    assert_eq!(refused, Outcome::Refused(Refusal::IamLimit { max: IAM_KEYS as u64 }));

    let renamed = in_steps(&mut group, &renaming("kim", "kit"), |group| {
        for access_key in ["K00000", "K10000"] {
            let rights = limited_key(&group.records, access_key).unwrap().unwrap().rights;
            let KeyRights::IamUser(name) = rights else { panic!("{rights:?}") };
            assert_eq!(iam_user(&group.records, ANN, &name).unwrap().unwrap().links, ["group/all"]);
        }
    });
    assert_eq!((renamed, iam_user(&group.records, ANN, "kim").unwrap()), (Outcome::Done, None));
    assert_eq!(lookup_in_index(&group, Term::KeyOf(Some("kit"))).len(), IAM_KEYS);
    assert_eq!(super::index::count_keys(&group.records, ANN).unwrap(), IAM_KEYS as u64 + 2);
    assert_eq!(super::index::count_identities(&group.records, ANN).unwrap(), 9);

    let deleted = in_steps(&mut group, &SystemChange::DeleteUser { user: ANN }, |group| {
        assert!(!query::user(&group.records, ANN).unwrap().unwrap().enabled);
    });
    assert_eq!(deleted, Outcome::Done);
    let left = first_keys(&group.records, &SystemSpace.all(), 100).unwrap();
    assert!(left.len() < 10, "only the cluster and root are left: {left:?}");
}

#[test]
fn a_group_of_large_members_is_renamed_in_steps() {
    let mut group = account_at(Level(3));
    let member = |number: usize| {
        let name = format!("m{number}");
        let document = " ".repeat(20_000);
        let policy = IamChange::PutPolicy(IamPolicy { name: "p".to_owned(), document });
        [create(), policy, IamChange::Link { to: "group/all".to_owned() }].map(|change| identity_change(&name, change))
    };
    commit_all(&mut group, (0..250).flat_map(member));
    assert_eq!(in_steps(&mut group, &renaming("group/all", "group/we"), |_| {}), Outcome::Done);
    assert_eq!(lookup_in_index(&group, Term::LinkedTo("group/we")).len(), 253);
    assert_eq!(lookup_in_index(&group, Term::LinkedTo("policy/p")), ["group/we"]);
}

#[test]
fn pages_have_each_identity_of_their_kind_once() {
    let mut group = account_at(Level(3));
    change(&mut group, "ada", IamChange::PutPolicy(IamPolicy { name: "p".to_owned(), document: "{}".to_owned() }));
    for (kind, expected) in [("", &USERS[..]), (GROUP, &["all"][..]), (ROLE, &["new", "old"][..])] {
        for limit in 1..=6 {
            let mut list = ListIdentities { kind, limit, ..ListIdentities::default() };
            let mut names = Vec::new();
            loop {
                let page = list_identities(&group.records, ANN, &list).unwrap();
                assert!((1..=limit).contains(&page.identities.len()));
                assert!(page.identities.iter().all(|identity| identity.policies.is_empty()));
                names.extend(page.identities.iter().map(|identity| identity.shown_name().to_owned()));
                let Some(next) = page.next else { break };
                list.after = next;
            }
            assert_eq!(names, expected);
        }
    }
}
