//! Lock check: finds out whether a bucket with Object Lock has a locked version, before the bucket is dropped.
//! Cost: one command reads `STEP_VERSIONS` versions and delete markers. Before format level 3 it reads all, and refuses
//! a bucket with too many versions.
//! Invariant: no version before `LockCheckRecord::from` is locked. The bucket stays in use between two commands, so
//! every write of a version goes through `put_version`.

use std::ops::ControlFlow;

use bytes::Bytes;
use onggi_types::format::Level;

use crate::apply::Decision;
use crate::bucket::draft::BucketDraft;
use crate::bucket::query;
use crate::error::Result;
use crate::field::{Field, Record};
use crate::key::BucketSpace;
use crate::object::VersionRecord;
use crate::object::lock::check_removal;
use crate::outcome::Refusal;
use crate::view::MetadataView;

const STEP_VERSIONS: usize = 10_000;

/// The progress of the lock check of a bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Field, Record)]
#[record("lock check record")]
pub struct LockCheckRecord {
    /// The stored key of the next version to check.
    pub from: Bytes,
}

pub(super) enum LockCheckResult {
    Unlocked,
    Locked,
    /// No version before this stored key is locked.
    UpTo(Bytes),
}

/// Searches for a locked version among up to `limit` versions and delete markers, from the stored key `from` on.
pub(super) fn check(
    view: &dyn MetadataView,
    space: BucketSpace,
    from: &[u8],
    limit: usize,
    now_ms: u64,
) -> Result<LockCheckResult> {
    let mut checked = Ok(LockCheckResult::Unlocked);
    let mut rows = 0;
    for range in [space.objects(""), space.versions("")] {
        if from >= range.to.as_slice() || !matches!(checked, Ok(LockCheckResult::Unlocked)) {
            continue;
        }
        view.scan(range.starting_at(from.to_vec()).bounds(), &mut |key, value| {
            checked =
                VersionRecord::from_bytes(value).map(|version| match check_removal(&version.lock, false, now_ms) {
                    Err(_) => LockCheckResult::Locked,
                    Ok(()) if rows == limit => LockCheckResult::UpTo(Bytes::copy_from_slice(key)),
                    Ok(()) => LockCheckResult::Unlocked,
                });
            rows += 1;
            if matches!(checked, Ok(LockCheckResult::Unlocked)) {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        })?;
    }
    Ok(checked?)
}

impl BucketDraft<'_, '_> {
    /// Checks the next batch of versions. Refused if a version is locked. Returns false if another command must
    /// continue the check.
    pub(super) fn check_unlocked(&mut self) -> Decision<bool> {
        let level = self.draft.level;
        let now_ms = self.draft.earliest_ms;
        if level < Level(3) || self.record.object_lock.is_none() {
            let refusal = query::drop_refusal(self.draft.view(), self.space.owner, &self.record, now_ms, level)?;
            return refusal.map_or(Ok(true), |refusal| Err(refusal.into()));
        }
        let progress: LockCheckRecord = self.draft.get(&self.space.lock_check())?.unwrap_or_default();
        match check(self.draft.view(), self.space, &progress.from, STEP_VERSIONS, now_ms)? {
            LockCheckResult::Locked => Err(Refusal::VersionLocked.into()),
            LockCheckResult::UpTo(from) => {
                self.draft.put(self.space.lock_check(), &LockCheckRecord { from });
                Ok(false)
            }
            LockCheckResult::Unlocked => {
                self.draft.delete_if_present(self.space.lock_check())?;
                Ok(true)
            }
        }
    }

    /// Stores a version under this stored key. If the version is locked, a lock check that has already passed the key
    /// is rewound to it.
    pub(crate) fn put_version(&mut self, row: Vec<u8>, record: &VersionRecord) -> Result<()> {
        if check_removal(&record.lock, false, self.draft.earliest_ms).is_err()
            && let Some(progress) = self.draft.get::<LockCheckRecord>(&self.space.lock_check())?
            && row[..] < progress.from[..]
        {
            self.draft.put(self.space.lock_check(), &LockCheckRecord { from: Bytes::copy_from_slice(&row) });
        }
        self.draft.put(row, record);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::Change;
    use crate::id::{BucketId, VersionId};
    use crate::object::command::{DeleteObject, PutObject, VersionSelector, WriteCondition};
    use crate::object::lock::ObjectLock;
    use crate::outcome::Outcome;
    use crate::owner_change::OwnerChange;
    use crate::test_group::{TestGroup, owner};
    use crate::testing::put_object;

    const BUCKET: BucketId = BucketId(1);
    const DROP: OwnerChange = OwnerChange::DropBucket { bucket: BUCKET };

    fn put(group: &mut TestGroup, key: &str, legal_hold: Option<bool>) -> VersionId {
        let put = PutObject { lock: ObjectLock { retention: None, legal_hold }, ..put_object(BUCKET, key) };
        match group.commit(OwnerChange::put_object(put)) {
            Outcome::ObjectWritten(written) => written.version,
            other => panic!("{other:?}"),
        }
    }

    fn delete(key: &str, version: VersionSelector, times: usize) -> OwnerChange {
        let delete = DeleteObject { key: key.to_owned(), version, condition: WriteCondition::None, random: 1 };
        OwnerChange::DeleteObjects { bucket: BUCKET, deletes: vec![delete; times], bypass_governance: false }
    }

    fn hold(group: &mut TestGroup, key: &str, version: VersionId, is_on: bool) {
        let hold = OwnerChange::SetLegalHold { bucket: BUCKET, key: key.to_owned(), version, is_on };
        assert_eq!(group.commit(hold), Outcome::Done);
    }

    #[test]
    fn many_markers_are_checked_in_steps_and_no_new_lock_escapes_the_check() {
        let mut group = TestGroup::new();
        let locked = Outcome::Refused(Refusal::VersionLocked);
        group.level = Level(3);
        group.commit(OwnerChange::CreateBucket {
            spread: None,
            name: "locked".to_owned(),
            location: String::new(),
            object_lock: true,
            settings: None,
        });
        for _ in 0..STEP_VERSIONS / 1_000 {
            group.commit(delete("m", VersionSelector::Latest, 1_000));
        }
        let older = put(&mut group, "z", Some(true));
        let newer = put(&mut group, "z", None);
        let first = put(&mut group, "a", None);
        assert!(Change::Owner { owner: owner(), change: DROP }.may_be_unfinished());
        assert_eq!(group.commit(DROP), Outcome::Unfinished);
        assert_eq!(group.commit(DROP), locked);

        group.commit(delete("z", VersionSelector::Id(newer), 1));
        assert_eq!(group.commit(DROP), locked, "it became the latest version, and those come first");
        hold(&mut group, "z", older, false);
        group.commit(delete("m", VersionSelector::Latest, 1));
        assert_eq!(group.commit(DROP), Outcome::Unfinished);
        hold(&mut group, "a", first, true);
        assert_eq!(group.commit(DROP), locked, "locked after it was checked");
        hold(&mut group, "a", first, false);
        assert_eq!(group.commit(DROP), Outcome::Unfinished);
        let new = put(&mut group, "b", Some(true));
        assert_eq!(group.commit(DROP), locked, "written among those that were checked");
        hold(&mut group, "b", new, false);
        assert_eq!(group.commit(DROP), Outcome::Unfinished);
        group.drop_bucket(BUCKET, 10_000);
        group.check_all_is_gone(&Default::default());
    }
}
