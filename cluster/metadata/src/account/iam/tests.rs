//! Tests of the changes of IAM identities and limited keys.

use bytes::Bytes;

use super::{
    IamChange, IamKind, IamPolicy, IamUpdate, IamUserRecord, KeyRights, LimitedKeyRecord, built_in_policy,
    iam_identity, iam_user, limited_key, limited_keys,
};
use crate::account::{AccessKeyRecord, query};
use crate::id::UserId;
use crate::key::SystemSpace;
use crate::limits::IAM_POLICY_BYTES;
use crate::object::Pairs;
use crate::outcome::{Outcome, Refusal};
use crate::system_change::SystemChange;
use crate::test_group::TestGroup;
use crate::testing::initialization;
use crate::view::MetadataView;

pub(super) const ANN: UserId = UserId(2);

fn iam_users(view: &dyn MetadataView, account: UserId) -> crate::error::Result<Vec<IamUserRecord>> {
    crate::membership::query::records(view, &SystemSpace.iam_users(account))
}

pub(super) fn group() -> TestGroup {
    let mut group = TestGroup::new();
    group.commit_system(initialization());
    let ann = SystemChange::CreateUser { name: "ann".to_owned(), admin: false, quota_bytes: None };
    assert_eq!(group.commit_system(ann), Outcome::UserCreated { user: ANN });
    group
}

pub(super) fn change(group: &mut TestGroup, name: &str, change: IamChange) -> Outcome {
    group.commit_system(SystemChange::ChangeIamUser { account: ANN, name: name.to_owned(), change })
}

pub(super) fn create() -> IamChange {
    IamChange::Create {
        path: "/".to_owned(),
        id: "AIDA0".to_owned(),
        tags: Pairs::new(),
        description: String::new(),
        kind: IamKind::User,
        policies: Vec::new(),
    }
}

pub(super) fn key(access_key: &str, rights: KeyRights) -> SystemChange {
    let key = AccessKeyRecord {
        access_key: access_key.to_owned(),
        user: ANN,
        created_ms: 1,
        enabled: true,
        description: String::new(),
        sealed_secret: Bytes::from_static(b"sealed"),
    };
    SystemChange::CreateLimitedKey { key: LimitedKeyRecord { key, rights, expires_ms: None } }
}

fn rights_of_ci() -> KeyRights {
    KeyRights::IamUser("ci".to_owned())
}

#[test]
fn an_iam_user_is_deleted_when_it_has_nothing_left() {
    let mut group = group();
    assert_eq!(group.commit_system(key("K", rights_of_ci())), Outcome::Refused(Refusal::NoSuchIamUser));
    assert_eq!(change(&mut group, "ci", IamChange::Delete), Outcome::Refused(Refusal::NoSuchIamUser));
    assert_eq!(change(&mut group, "ci", create()), Outcome::Done);
    assert_eq!(change(&mut group, "ci", create()), Outcome::Refused(Refusal::IamUserExists));
    let policy =
        |document: &str| IamChange::PutPolicy(IamPolicy { name: "read".to_owned(), document: document.to_owned() });
    assert_eq!(change(&mut group, "ci", policy("{}")), Outcome::Done);
    assert_eq!(change(&mut group, "ci", policy("[]")), Outcome::Done);
    let existing = iam_user(&group.records, ANN, "ci").unwrap().unwrap().policies;
    assert_eq!(existing, [IamPolicy { name: "read".to_owned(), document: "[]".to_owned() }]);
    assert_eq!(change(&mut group, "ci", policy(&"x".repeat(IAM_POLICY_BYTES + 1))), {
        Outcome::Refused(Refusal::IamLimit { max: IAM_POLICY_BYTES as u64 })
    });

    assert_eq!(group.commit_system(key("K", rights_of_ci())), Outcome::Done);
    let delete_policy = || IamChange::DeletePolicy { policy: "read".to_owned() };
    assert_eq!(change(&mut group, "ci", IamChange::Delete), Outcome::Refused(Refusal::IamUserInUse));
    assert_eq!(change(&mut group, "ci", delete_policy()), Outcome::Done);
    assert_eq!(change(&mut group, "ci", delete_policy()), Outcome::Refused(Refusal::NoSuchIamPolicy));
    assert_eq!(change(&mut group, "ci", IamChange::Delete), Outcome::Refused(Refusal::IamUserInUse));
    let delete_key = SystemChange::DeleteAccessKey { access_key: "K".to_owned() };
    assert_eq!(group.commit_system(delete_key), Outcome::Done);
    assert_eq!(change(&mut group, "ci", IamChange::Delete), Outcome::Done);
    assert!(iam_users(&group.records, ANN).unwrap().is_empty());
}

#[test]
fn policies_of_groups_and_attached_ones_count() {
    let mut group = group();
    let document = |name: &str| IamPolicy { name: name.to_owned(), document: name.to_uppercase() };
    let of_kind = |kind, policies| match create() {
        IamChange::Create { path, id, tags, description, .. } => {
            IamChange::Create { path, id, tags, description, kind, policies }
        }
        _ => unreachable!(),
    };
    let link = |to: &str| IamChange::Link { to: to.to_owned() };
    let managed = IamKind::ManagedPolicy { version: "v1".to_owned() };
    assert_eq!(change(&mut group, "ci", create()), Outcome::Done);
    assert_eq!(change(&mut group, "ci", link("group/all")), Outcome::Refused(Refusal::NoSuchIamUser));
    assert_eq!(change(&mut group, "group/all", of_kind(IamKind::Group, Vec::new())), Outcome::Done);
    assert_eq!(change(&mut group, "policy/p", of_kind(managed, vec![document("v1")])), Outcome::Done);
    assert_eq!(change(&mut group, "group/all", IamChange::PutPolicy(document("own"))), Outcome::Done);
    for (name, to) in [("group/all", "policy/p"), ("ci", "group/all"), ("ci", "policy/aws/AmazonS3FullAccess")] {
        assert_eq!(change(&mut group, name, link(to)), Outcome::Done);
        assert_eq!(change(&mut group, name, link(to)), Outcome::Done);
    }
    let counting = |group: &TestGroup| {
        let policies = iam_identity(&group.records, ANN, "ci").unwrap().unwrap().policies;
        policies.into_iter().map(|policy| policy.document).collect::<Vec<_>>()
    };
    assert_eq!(counting(&group), [built_in_policy("AmazonS3FullAccess").unwrap(), "OWN", "V1"]);

    let add = |is_default| IamChange::AddVersion { document: "NEW".to_owned(), is_default };
    assert_eq!(change(&mut group, "policy/p", add(false)), Outcome::Done);
    assert_eq!(counting(&group)[2], "V1");
    assert_eq!(change(&mut group, "policy/p", add(true)), Outcome::Done);
    assert_eq!(counting(&group)[2], "NEW");
    let delete = |version: &str| IamChange::DeletePolicy { policy: version.to_owned() };
    assert_eq!(change(&mut group, "policy/p", delete("v3")), Outcome::Refused(Refusal::IamUserInUse));
    assert_eq!(change(&mut group, "policy/p", delete("v1")), Outcome::Done);
    assert_eq!(change(&mut group, "policy/p", delete("v2")), Outcome::Done);

    for in_use in ["policy/p", "group/all", "ci"] {
        assert_eq!(change(&mut group, in_use, IamChange::Delete), Outcome::Refused(Refusal::IamUserInUse));
    }
    let unlink = |from: &str| IamChange::Unlink { from: from.to_owned() };
    assert_eq!(change(&mut group, "ci", unlink("group/all")), Outcome::Done);
    assert_eq!(change(&mut group, "ci", unlink("group/all")), Outcome::Refused(Refusal::NoSuchIamPolicy));
    assert_eq!(change(&mut group, "group/all", unlink("policy/p")), Outcome::Done);
    assert_eq!(change(&mut group, "policy/p", IamChange::Delete), Outcome::Done);
}

#[test]
fn limited_keys_are_hidden_from_readers_that_do_not_support_limits() {
    let mut group = group();
    let limited = || key("K", KeyRights::Policy("{}".to_owned()));
    assert_eq!(group.commit_system(limited()), Outcome::Done);
    assert_eq!(group.commit_system(limited()), Outcome::Refused(Refusal::AccessKeyExists));
    let SystemChange::CreateLimitedKey { key: same } = limited() else { unreachable!() };
    let same = SystemChange::CreateAccessKey { key: same.key };
    assert_eq!(group.commit_system(same), Outcome::Refused(Refusal::AccessKeyExists));
    assert_eq!(query::access_key(&group.records, "K").unwrap(), None);
    assert_eq!(query::access_keys(&group.records, ANN).unwrap(), []);
    assert_eq!(limited_keys(&group.records, ANN).unwrap().len(), 1);

    let disable = SystemChange::UpdateAccessKey { access_key: "K".to_owned(), enabled: false };
    assert_eq!(group.commit_system(disable), Outcome::Done);
    assert!(!limited_key(&group.records, "K").unwrap().unwrap().key.enabled);
}

#[test]
fn a_deleted_account_leaves_nothing() {
    let mut group = group();
    change(&mut group, "ci", create());
    group.commit_system(key("K", rights_of_ci()));
    assert_eq!(group.commit_system(SystemChange::DeleteUser { user: ANN }), Outcome::Done);
    assert_eq!(limited_key(&group.records, "K").unwrap(), None);
    assert!(iam_users(&group.records, ANN).unwrap().is_empty());
    assert!(limited_keys(&group.records, ANN).unwrap().is_empty());
}

#[test]
fn keys_and_members_follow_a_new_name() {
    let mut group = group();
    let rename = |name: &str| IamChange::Update(IamUpdate { name: Some(name.to_owned()), ..IamUpdate::default() });
    for name in ["ci", "taken", "group/all"] {
        change(&mut group, name, create());
    }
    change(&mut group, "ci", IamChange::Link { to: "group/all".to_owned() });
    group.commit_system(key("K", rights_of_ci()));
    assert_eq!(change(&mut group, "ci", rename("taken")), Outcome::Refused(Refusal::IamUserExists));
    assert_eq!(change(&mut group, "ci", rename("build")), Outcome::Done);
    assert_eq!(change(&mut group, "group/all", rename("group/we")), Outcome::Done);
    assert_eq!(iam_user(&group.records, ANN, "ci").unwrap(), None);
    assert_eq!(iam_user(&group.records, ANN, "build").unwrap().unwrap().links, ["group/we"]);
    assert!(limited_key(&group.records, "K").unwrap().unwrap().belongs_to("build"));
}

#[test]
fn the_creator_of_a_key_is_recorded_for_the_life_of_the_key() {
    let mut group = group();
    for rights in [None, Some(KeyRights::Policy("{}".to_owned()))] {
        let SystemChange::CreateLimitedKey { key: made } = key("K", rights_of_ci()) else { unreachable!() };
        let create = SystemChange::CreateKeyAsAdmin { key: made.key, rights, expires_ms: None, maker: "root".into() };
        assert_eq!(group.commit_system(create), Outcome::Done);
        assert_eq!(query::key_maker(&group.records, "K").unwrap().as_deref(), Some("root"));
        assert_eq!(group.commit_system(SystemChange::DeleteAccessKey { access_key: "K".to_owned() }), Outcome::Done);
        assert_eq!(query::key_maker(&group.records, "K").unwrap(), None);
    }
}

#[test]
fn a_key_is_replaced_whole_or_not_at_all_and_keeps_its_policy_through_a_rename() {
    let mut group = group();
    assert_eq!(change(&mut group, "ci", create()), Outcome::Done);
    let SystemChange::CreateLimitedKey { key: made } = key("K", rights_of_ci()) else { unreachable!() };
    let within = |name: &str| KeyRights::IamUserWithin { name: name.to_owned(), policy: "{}".to_owned() };
    let replace =
        |name| SystemChange::ReplaceKey { key: made.key.clone(), rights: Some(within(name)), expires_ms: None };
    assert_eq!(group.commit_system(replace("ci")), Outcome::Refused(Refusal::NoSuchAccessKey));
    assert_eq!(group.commit_system(key("K", rights_of_ci())), Outcome::Done);
    assert_eq!(group.commit_system(replace("nobody")), Outcome::Refused(Refusal::NoSuchIamUser));
    assert_eq!(limited_key(&group.records, "K").unwrap().unwrap(), made);
    assert_eq!(group.commit_system(replace("ci")), Outcome::Done);
    assert_eq!(change(&mut group, "ci", IamChange::Delete), Outcome::Refused(Refusal::IamUserInUse));
    let rename = IamChange::Update(IamUpdate { name: Some("build".to_owned()), ..IamUpdate::default() });
    assert_eq!(change(&mut group, "ci", rename), Outcome::Done);
    assert_eq!(limited_key(&group.records, "K").unwrap().unwrap().rights, within("build"));
}
