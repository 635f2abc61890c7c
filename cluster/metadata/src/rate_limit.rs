//! Rate limits of users, access keys and buckets (docs/reference/accounts.md). They are records of the system group,
//! and each host enforces them for its own requests.
//! Invariant: a limit is deleted with its subject, so that a later key or bucket of the same name has none.

use std::ops::ControlFlow;

use crate::account;
use crate::apply::{Decision, Draft};
use crate::error::Result;
use crate::field::{Field, Record};
use crate::id::UserId;
use crate::key::SystemSpace;
use crate::outcome::{Outcome, Refusal};
use crate::view::MetadataView;

#[derive(Clone, Debug, PartialEq, Eq, Hash, Field)]
pub enum RateSubject {
    #[tag(0)]
    User(UserId),
    #[tag(1)]
    AccessKey(String),
    #[tag(2)]
    Bucket(String),
}

/// The rate limits of one subject. A rate that is `None` is unlimited.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("rate limit record")]
pub struct RateLimitRecord {
    pub subject: RateSubject,
    pub requests_per_second: Option<u64>,
    /// The limit for the bodies of requests and responses together.
    pub bytes_per_second: Option<u64>,
}

/// Replaces the limit of the subject, or deletes it if the record has no rate.
pub(crate) fn set(draft: &mut Draft<'_>, limit: &RateLimitRecord) -> Decision<Outcome> {
    let (limit_key, exists, missing) = match &limit.subject {
        RateSubject::User(user) => {
            (SystemSpace.user_rate(*user), draft.exists(&SystemSpace.user(*user))?, Refusal::NoSuchUser)
        }
        RateSubject::AccessKey(key) => {
            (SystemSpace.key_rate(key), account::query::is_key_taken(draft.view(), key)?, Refusal::NoSuchAccessKey)
        }
        RateSubject::Bucket(name) => {
            (SystemSpace.bucket_rate(name), draft.exists(&SystemSpace.bucket_name(name))?, Refusal::NoSuchBucket)
        }
    };
    match limit.requests_per_second.or(limit.bytes_per_second) {
        None => draft.delete(limit_key),
        Some(_) if exists => draft.put(limit_key, limit),
        Some(_) => return Err(missing.into()),
    }
    Ok(Outcome::Done)
}

/// Returns all limits: those of users, then of keys, then of buckets. Reads one row for each.
pub fn rate_limits(view: &dyn MetadataView) -> Result<Vec<RateLimitRecord>> {
    let mut limits = Vec::new();
    for range in [SystemSpace.user_rates(), SystemSpace.key_rates(), SystemSpace.bucket_rates()] {
        view.scan(range.bounds(), &mut |_, value| {
            limits.push(RateLimitRecord::from_bytes(value));
            ControlFlow::Continue(())
        })?;
    }
    Ok(limits.into_iter().collect::<Result<_, _>>()?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::account::iam::{KeyRights, LimitedKeyRecord};
    use crate::system_change::SystemChange;
    use crate::test_group::TestGroup;
    use crate::testing::{access_key, initialization};

    const ANN: UserId = UserId(2);

    fn limit(subject: &RateSubject, requests_per_second: Option<u64>) -> SystemChange {
        let subject = subject.clone();
        SystemChange::SetRateLimit(RateLimitRecord { subject, requests_per_second, bytes_per_second: None })
    }

    fn limited(group: &TestGroup) -> Vec<RateSubject> {
        rate_limits(&group.records).unwrap().into_iter().map(|limit| limit.subject).collect()
    }

    #[test]
    fn a_rate_limit_needs_its_subject_and_is_deleted_with_it() {
        let mut group = TestGroup::new();
        group.commit_system(initialization());
        let key = |text: &str| RateSubject::AccessKey(text.to_owned());
        let subjects = [RateSubject::User(ANN), key("K"), key("L"), RateSubject::Bucket("jars".to_owned())];
        let missing = [Refusal::NoSuchUser, Refusal::NoSuchAccessKey, Refusal::NoSuchAccessKey, Refusal::NoSuchBucket];
        for (subject, missing) in subjects.iter().zip(missing) {
            assert_eq!(group.commit_system(limit(subject, Some(5))), Outcome::Refused(missing));
        }

        group.commit_system(SystemChange::CreateUser { name: "ann".to_owned(), admin: false, quota_bytes: None });
        group.commit_system(SystemChange::CreateAccessKey { key: access_key("K", ANN) });
        let rights = KeyRights::Policy("{}".to_owned());
        let key = LimitedKeyRecord { key: access_key("L", ANN), rights, expires_ms: None };
        group.commit_system(SystemChange::CreateLimitedKey { key });
        let name = "jars".to_owned();
        let location = String::new();
        let reserve = SystemChange::ReserveBucketName {
            name: name.clone(),
            owner: ANN,
            location,
            object_lock: false,
            spreads: false,
            settings: None,
        };
        let Outcome::BucketReserved { reservation } = group.commit_system(reserve) else { unreachable!() };
        for subject in &subjects {
            assert_eq!(group.commit_system(limit(subject, Some(5))), Outcome::Done);
        }
        assert_eq!(limited(&group), subjects);

        group.commit_system(limit(&subjects[0], None));
        assert_eq!(limited(&group), subjects[1..]);
        group.commit_system(limit(&subjects[0], Some(1)));
        group.commit_system(SystemChange::ReleaseBucketName { name, reservation });
        assert_eq!(limited(&group), subjects[..3]);
        assert_eq!(group.commit_system(SystemChange::DeleteUser { user: ANN }), Outcome::Done);
        assert!(limited(&group).is_empty());
    }
}
