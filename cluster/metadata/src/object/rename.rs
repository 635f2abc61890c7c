//! Decides RenameObject: the target references the same bytes, and the source is deleted in the same step. Renames with
//! a token are remembered, so that a client that got no answer may repeat the request (Amazon S3 API, "RenameObject").

use std::ops::ControlFlow;

use md5::{Digest, Md5};
use onggi_types::format::{Encoder, Record};

use crate::apply::{Decision, Draft};
use crate::bucket::Versioning;
use crate::bucket::draft::BucketDraft;
use crate::error::Result;
use crate::field::Field;
use crate::id::{BucketId, OwnerKey};
use crate::key::BucketSpace;
use crate::notification::EventKind;
use crate::object::command::WriteCondition;
use crate::object::lock::ObjectLock;
use crate::object::versions::{NewVersionAttributes, written};
use crate::object::{RenameRecord, VersionKind, VersionOptions, apply, external, references};
use crate::outcome::{ObjectWritten, Outcome, Refusal};
use crate::transition::SharedTiering;
use crate::view::{KeyRange, first_keys};

/// How long a repeated rename is answered. SDKs give up within minutes.
const REPEAT_MS_MAX: u64 = 60 * 60 * 1000;
/// How many remembered renames each new rename checks for expiry. It is more than one, so that expired records do not
/// pile up.
const EXPIRY_CHECKS: usize = 4;
/// The most records that one DeleteBucket command deletes. The command is repeated until none is left.
const DELETED_MAX: usize = 100_000;

pub(crate) struct Rename<'c> {
    pub(crate) source: &'c str,
    pub(crate) target: &'c str,
    pub(crate) source_condition: &'c WriteCondition,
    pub(crate) target_condition: &'c WriteCondition,
    pub(crate) random: u64,
}

/// Copies to the target and deletes the source in one step. With versioning, the source keeps its versions behind a
/// delete marker.
pub(crate) fn rename_object(
    draft: &mut Draft<'_>,
    owner: OwnerKey,
    bucket: BucketId,
    rename: &Rename<'_>,
) -> Decision<Outcome> {
    let mut bucket = BucketDraft::open_objects(draft, owner, bucket)?;
    apply::check_condition(rename.source_condition, bucket.current_etag(rename.source)?.as_ref())?;
    apply::check_condition(rename.target_condition, bucket.current_etag(rename.target)?.as_ref())?;
    let source = bucket.object(rename.source)?.ok_or(Refusal::NoSuchKey)?;
    if rename.source == rename.target {
        let versioned = bucket.record.versioning != Versioning::Never;
        return Ok(Outcome::ObjectWritten(written(&source, versioned)?));
    }
    bucket.draft.shared_tiering = SharedTiering::from(&source);
    let VersionKind::Object(object) = source.kind else {
        return Err(Refusal::NoSuchKey.into());
    };

    let lock = bucket.new_lock(ObjectLock::NONE)?;
    external::apply::check_shareable(bucket.draft, bucket.space, rename.source, source.version, &object.content)?;
    references::add_reference(bucket.draft, owner, &object.content)?;
    let attributes = NewVersionAttributes { lock, options: VersionOptions { origin: None, ..source.options } };
    let written = bucket.write(EventKind::Copy, rename.target, object, attributes, rename.random)?;
    bucket.delete_latest(rename.source, rename.random)?;
    bucket.close(None)?;
    Ok(Outcome::ObjectWritten(written))
}

/// Renames once for each token, and answers a repetition with the stored result. Only successful renames are
/// remembered, because a refused one changed nothing and may succeed later.
pub(crate) fn rename_once(
    draft: &mut Draft<'_>,
    owner: OwnerKey,
    bucket: BucketId,
    token: &str,
    rename: &Rename<'_>,
) -> Decision<Outcome> {
    let space = BucketSpace::new(owner, bucket);
    if let Some(written) = repeated(draft, space, token, rename)? {
        return Ok(Outcome::ObjectWritten(written));
    }
    let outcome = rename_object(draft, owner, bucket, rename)?;
    if let Outcome::ObjectWritten(written) = &outcome {
        remember(draft, space, token, (rename.digest(), rename.source), written)?;
    }
    Ok(outcome)
}

/// Returns the result of an earlier rename with this token. Refused if that had other parameters.
pub(crate) fn repeated(
    draft: &Draft<'_>,
    space: BucketSpace,
    token: &str,
    rename: &Rename<'_>,
) -> Decision<Option<ObjectWritten>> {
    match draft.get::<RenameRecord>(&space.rename(token))? {
        Some(previous) if previous.asked != rename.digest() => Err(Refusal::TokenReused.into()),
        previous => Ok(previous.map(|previous| previous.written)),
    }
}

/// Stores the result of a rename, with the digest of its request and its source.
pub(crate) fn remember(
    draft: &mut Draft<'_>,
    space: BucketSpace,
    token: &str,
    (asked, source): ([u8; 16], &str),
    written: &ObjectWritten,
) -> Result<()> {
    let token_key = space.rename(token);
    forget_old(draft, space, &token_key)?;
    let source = Some(source.to_owned());
    draft.put(token_key, &RenameRecord { renamed_ms: draft.time_ms, asked, written: written.clone(), source });
    Ok(())
}

impl RenameRecord {
    pub(crate) fn is_expired(&self, now_ms: u64) -> bool {
        self.renamed_ms + REPEAT_MS_MAX < now_ms
    }
}

impl Rename<'_> {
    pub(crate) fn digest(&self) -> [u8; 16] {
        let mut encoder = Encoder::new();
        encoder.str(self.source).str(self.target);
        self.source_condition.write(&mut encoder);
        self.target_condition.write(&mut encoder);
        Md5::digest(encoder.finish()).into()
    }
}

/// Deletes expired records. Tokens are random, so the records after a new one are as old as any others. Those before it
/// are checked last, for clients whose tokens only grow.
fn forget_old(draft: &mut Draft<'_>, space: BucketSpace, token_key: &[u8]) -> Result<()> {
    let all = space.renames();
    let after = all.clone().starting_at(token_key.to_vec());
    let before = KeyRange { from: all.from, to: token_key.to_vec() };
    let now_ms = draft.earliest_ms;
    let mut checked = 0;
    let mut expired = Vec::new();
    let mut unreadable = None;
    for range in [after, before] {
        draft.view().scan(range.bounds(), &mut |key, value| {
            if checked == EXPIRY_CHECKS {
                return ControlFlow::Break(());
            }
            checked += 1;
            match RenameRecord::from_bytes(value) {
                Ok(previous) if previous.is_expired(now_ms) => expired.push(key.to_vec()),
                Ok(_) => {}
                Err(error) => unreadable = Some(error),
            }
            ControlFlow::Continue(())
        })?;
    }
    expired.into_iter().for_each(|key| draft.delete(key));
    unreadable.map_or(Ok(()), |error| Err(error.into()))
}

/// Deletes the remembered renames of a bucket that is being deleted. Returns false if more are left.
pub(crate) fn forget_all(bucket: &mut BucketDraft<'_, '_>) -> Result<bool> {
    let keys = first_keys(bucket.draft.view(), &bucket.space.renames(), DELETED_MAX + 1)?;
    let is_complete = keys.len() <= DELETED_MAX;
    keys.into_iter().for_each(|key| bucket.draft.delete(key));
    Ok(is_complete)
}

#[cfg(test)]
mod tests {
    use crate::object::rename::*;
    use crate::owner_change::OwnerChange;
    use crate::test_group::{TestGroup, owner};
    use crate::testing::put_object;
    use crate::view::MetadataView;

    const BUCKET: BucketId = BucketId(1);

    fn rename(group: &mut TestGroup, token: &str) {
        group.commit(OwnerChange::put_object(put_object(BUCKET, "source")));
        let renamed = group.commit(OwnerChange::RenameObject {
            token: Some(token.to_owned()),
            bucket: BUCKET,
            source: "source".to_owned(),
            target: "target".to_owned(),
            source_condition: WriteCondition::None,
            target_condition: WriteCondition::None,
            random: 0,
        });
        assert!(matches!(renamed, Outcome::ObjectWritten(_)), "{renamed:?}");
    }

    fn remembered(group: &TestGroup) -> usize {
        let mut count = 0;
        let mut add = |_: &[u8], _: &[u8]| {
            count += 1;
            ControlFlow::Continue(())
        };
        group.records.scan(BucketSpace::new(owner(), BUCKET).renames().bounds(), &mut add).unwrap();
        count
    }

    #[test]
    fn old_rename_tokens_are_pruned_whether_random_or_ordered() {
        // Random tokens, and tokens that begin with the time.
        let digest = |number: u32| format!("{:x?}", Md5::digest(number.to_be_bytes()));
        for token in [&digest as &dyn Fn(u32) -> String, &|number| format!("{number:08}")] {
            let mut group = TestGroup::new();
            group.commit(OwnerChange::create_bucket("b".to_owned(), String::new()));
            (0..100).for_each(|number| rename(&mut group, &token(number)));
            assert_eq!(remembered(&group), 100);
            group.time_ms += REPEAT_MS_MAX + 1;
            (100..400).for_each(|number| rename(&mut group, &token(number)));
            let left = remembered(&group);
            assert!((300..310).contains(&left), "{left}");
        }
    }
}
