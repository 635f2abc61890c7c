//! Access control lists (ACLs) of buckets and object versions, their encoding, and the command that replaces a
//! version's ACL (docs/s3/access-control.md). `services::access` decides who may set an ACL, and what it allows
//! together with policies and settings.

use crate::apply::{Decision, Draft};
use crate::bucket::draft::BucketDraft;
use crate::field::Field;
use crate::id::{BucketId, OwnerKey, UserId, VersionId};
use crate::object::command::VersionSelector;
use crate::object::query;
use crate::outcome::{Outcome, Refusal};

/// The most grants in one ACL, from "Access control list overview" (Amazon S3 User Guide). The services check it for
/// each new ACL.
pub const GRANTS_MAX: usize = 100;

/// An access control list. Records store `None` instead of an ACL that gives `FullControl` to the bucket's owner and
/// nothing to others.
#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub struct Acl {
    /// The owner of the bucket, or the user who wrote the object. The owner can always read and change the list.
    pub owner: UserId,
    pub grants: Vec<Grant>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub struct Grant {
    pub grantee: Grantee,
    pub permission: Permission,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub enum Grantee {
    #[tag(0)]
    User(UserId),
    /// Includes anonymous requests.
    #[tag(1)]
    AllUsers,
    /// Everybody who has an access key.
    #[tag(2)]
    AuthenticatedUsers,
    /// The service that writes access logs.
    #[tag(3)]
    LogDelivery,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub enum Permission {
    #[tag(0)]
    FullControl,
    #[tag(1)]
    Read,
    #[tag(2)]
    Write,
    #[tag(3)]
    ReadAcp,
    #[tag(4)]
    WriteAcp,
}

impl Acl {
    /// Returns the list that gives everything to `owner`, and nothing to others.
    pub fn private(owner: UserId) -> Self {
        Self { owner, grants: vec![Grant { grantee: Grantee::User(owner), permission: Permission::FullControl }] }
    }

    /// Returns whether the ACL grants anything to somebody who is not in `users`.
    pub fn grants_to_others_than(&self, users: &[UserId]) -> bool {
        let is_other = |grant: &Grant| !matches!(grant.grantee, Grantee::User(user) if users.contains(&user));
        self.grants.iter().any(is_other)
    }

    /// Returns whether the list names everybody, or everybody with an access key.
    pub fn is_public(&self) -> bool {
        self.grants.iter().any(|grant| grant.grantee.is_public())
    }
}

impl Grantee {
    pub fn is_public(self) -> bool {
        matches!(self, Self::AllUsers | Self::AuthenticatedUsers)
    }
}

/// Replaces the ACL of a version and leaves the rest of the version unchanged.
pub(crate) fn set_object_acl(
    draft: &mut Draft<'_>,
    owner: OwnerKey,
    bucket: BucketId,
    key: &str,
    version: VersionId,
    acl: Option<&Acl>,
) -> Decision<Outcome> {
    let mut bucket = BucketDraft::open_objects(draft, owner, bucket)?;
    let selector = VersionSelector::Id(version);
    let found = query::version(bucket.draft.view(), owner, bucket.space.bucket, key, selector)?;
    let (mut record, _) = found.ok_or(Refusal::NoSuchVersion)?;
    record.options.acl = acl.cloned();
    bucket.replace_in_place(key, &record)?;
    Ok(Outcome::Done)
}

#[cfg(test)]
mod tests {
    use onggi_types::format::Level;

    use super::*;
    use crate::bucket::{BucketSetting, query as bucket_query};
    use crate::notification::EventKind;
    use crate::object::VersionOptions;
    use crate::object::command::{CopyObject, WriteCondition};
    use crate::object::lock::ObjectLock;
    use crate::owner_change::OwnerChange;
    use crate::region::{MirrorBucket, MirroredSettings};
    use crate::test_group::{TestGroup, owner};
    use crate::testing::put_object;

    const BUCKET: BucketId = BucketId(1);
    const OTHER_USER: UserId = UserId(2);

    fn group() -> TestGroup {
        let mut group = TestGroup::new();
        group.level = Level(2);
        group.commit(OwnerChange::create_bucket("b".to_owned(), String::new()));
        group
    }

    fn version(group: &TestGroup, key: &str) -> (VersionId, Option<Acl>) {
        let found = query::version(&group.records, owner(), BUCKET, key, VersionSelector::Latest).unwrap();
        found.map(|(version, _)| (version.version, version.options.acl)).unwrap()
    }

    fn put(key: &str, acl: Acl) -> OwnerChange {
        let options = VersionOptions { acl: Some(acl), ..VersionOptions::default() };
        OwnerChange::PutObject { options, event: EventKind::Put, put: put_object(BUCKET, key) }
    }

    #[test]
    fn an_acl_belongs_to_one_version_and_is_not_copied() {
        let mut group = group();
        group.commit(put("a", Acl::private(OTHER_USER)));
        let (source_version, acl) = version(&group, "a");
        assert_eq!(acl, Some(Acl::private(OTHER_USER)));
        let copy = CopyObject {
            source_bucket: BUCKET,
            source_key: "a".to_owned(),
            source_version,
            bucket: BUCKET,
            key: "copy".to_owned(),
            condition: WriteCondition::None,
            headers: None,
            tags: None,
            checksum: None,
            lock: ObjectLock::NONE,
            random: 1,
            quota_bytes: None,
        };
        group.commit(OwnerChange::copy_object(copy));
        assert_eq!(version(&group, "copy").1, None);
        group.commit(OwnerChange::RenameObject {
            token: None,
            bucket: BUCKET,
            source: "a".to_owned(),
            target: "renamed".to_owned(),
            source_condition: WriteCondition::None,
            target_condition: WriteCondition::None,
            random: 1,
        });
        let (renamed, acl) = version(&group, "renamed");
        assert_eq!(acl, Some(Acl::private(OTHER_USER)));

        let set = |version| OwnerChange::SetObjectAcl { bucket: BUCKET, key: "renamed".to_owned(), version, acl: None };
        assert_eq!(group.commit(set(renamed)), Outcome::Done);
        assert_eq!(version(&group, "renamed"), (renamed, None));
        assert_eq!(group.commit(set(source_version)), Outcome::Refused(Refusal::NoSuchVersion));
        group.commit(put("renamed", Acl::private(OTHER_USER)));
        group.commit(OwnerChange::put_object(put_object(BUCKET, "renamed")));
        assert_eq!(version(&group, "renamed").1, None, "an overwritten object is private again");
    }

    /// Wildcards in an old policy, or in a policy from another region, must not grant more than they did when the
    /// policy was set.
    #[test]
    fn a_policy_records_the_format_level_at_which_it_was_set() {
        let mut group = TestGroup::new();
        group.commit(OwnerChange::create_bucket("b".to_owned(), String::new()));
        let level = |group: &TestGroup| {
            bucket_query::bucket_policy(&group.records, owner(), BUCKET).unwrap().unwrap().policy_level
        };
        let setting = BucketSetting::Policy("{}".to_owned());
        let set = OwnerChange::SetBucketSetting { bucket: BUCKET, setting };
        group.commit(set.clone());
        group.level = Level(2);
        group.commit(put("a", Acl::private(OTHER_USER)));
        assert_eq!(level(&group), Level(1));
        group.commit(set);
        assert_eq!(level(&group), Level(2));
        let settings = MirroredSettings { policy: "{}".to_owned(), ..MirroredSettings::default() };
        group.commit(OwnerChange::MirrorBucket {
            mirror: MirrorBucket { bucket: BUCKET, settings, digest: [1; 32] },
            policy_level: Level::FIRST,
        });
        assert_eq!(level(&group), Level(1));
    }
}
