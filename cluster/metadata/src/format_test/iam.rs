//! Samples of IAM users and limited access keys.

use super::{REQUEST, Sample, access_key, pairs, samples_of};
use crate::account::iam::{IamChange, IamKind, IamPolicy, IamUserRecord, KeyRights, LimitedKeyRecord};
use crate::command::{Change, Command};
use crate::id::UserId;
use crate::outcome::{Outcome, Refusal};
use crate::system_change::SystemChange;

fn policy() -> IamPolicy {
    IamPolicy { name: "read".to_owned(), document: "{}".to_owned() }
}

pub(super) fn samples() -> Vec<Sample> {
    let user = IamUserRecord {
        name: "deploy".to_owned(),
        path: "/ci/".to_owned(),
        id: "AIDA0".to_owned(),
        created_ms: 1_790_000_000_000,
        tags: pairs(),
        policies: vec![policy()],
        description: "builds".to_owned(),
        kind: IamKind::Role { trust: "{}".to_owned() },
        links: vec!["policy/read".to_owned()],
    };
    let of_key = |rights, expires_ms| LimitedKeyRecord { key: access_key(), rights, expires_ms };
    let keys =
        [of_key(KeyRights::Policy("{}".to_owned()), Some(300)), of_key(KeyRights::IamUser("deploy".to_owned()), None)];
    let managed = IamKind::ManagedPolicy { version: "v1".to_owned() };
    let of_kind = |kind: &IamKind| IamUserRecord { kind: kind.clone(), ..user.clone() };
    let kinds = [IamKind::User, IamKind::Group, managed].map(|kind| of_kind(&kind));
    let mut records = vec![Sample::of("IAM user", &user)];
    records.extend(kinds.iter().map(|other| Sample::of("IAM user", other)));
    records.extend(keys.iter().map(|key| Sample::of("limited key", key)));
    let refusals = [
        Refusal::NoSuchIamUser,
        Refusal::IamUserExists,
        Refusal::IamUserInUse,
        Refusal::NoSuchIamPolicy,
        Refusal::IamLimit { max: 300 },
    ];
    let changes = [
        IamChange::Create {
            path: user.path,
            id: user.id,
            tags: pairs(),
            description: user.description,
            kind: user.kind,
            policies: vec![policy()],
        },
        IamChange::Delete,
        IamChange::PutPolicy(policy()),
        IamChange::DeletePolicy { policy: "read".to_owned() },
        IamChange::Tag { set: pairs(), remove: vec!["team".to_owned()] },
        IamChange::SetTrust { trust: "{}".to_owned() },
        IamChange::Link { to: "policy/read".to_owned() },
        IamChange::Unlink { from: "policy/read".to_owned() },
        IamChange::AddVersion { document: "{}".to_owned(), is_default: true },
        IamChange::SetDefaultVersion { version: "v1".to_owned() },
    ];
    let changes =
        changes.map(|change| SystemChange::ChangeIamUser { account: UserId(300), name: "deploy".to_owned(), change });
    let changes = changes.into_iter().chain(keys.map(|key| SystemChange::CreateLimitedKey { key }));
    let commands = changes.map(|change| Command {
        request: REQUEST,
        retry: false,
        time_ms: 1_790_000_000_000,
        change: Change::System(change),
    });
    samples_of(records, refusals.map(Outcome::Refused).into(), commands.collect())
}
