//! Counts the bytes that compression saves, for each owner key. A blob counts once, however many records refer to it.
//! The count is not part of the `OwnerRecord`, because that of a spread bucket is deleted before the blobs are released.
//! Cost: a few rows are read and one is written when a compressed blob gains its first or loses its last reference.
//! Invariant: the count is the sum over the referenced blobs of the key, and the row exists only while it is above 0.

use crate::apply::Draft;
use crate::error::Result;
use crate::field::{Field, Record};
use crate::id::OwnerKey;
use crate::key::OwnerSpace;
use crate::object::Compression;
use crate::view::{MetadataView, record};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Field, Record)]
#[record("saving record")]
pub struct SavingRecord {
    pub bytes: u64,
}

/// Returns the bytes that compression saves under these keys.
pub fn saved_bytes(view: &dyn MetadataView, owners: &[OwnerKey]) -> Result<u64> {
    let mut bytes = 0;
    for owner in owners {
        let saving: Option<SavingRecord> = record(view, &OwnerSpace(*owner).saving())?;
        bytes += saving.map_or(0, |saving| saving.bytes);
    }
    Ok(bytes)
}

/// Counts a blob that has gained its first reference.
pub(super) fn add(draft: &mut Draft<'_>, owner: OwnerKey, compression: Compression, plain_bytes: u64) -> Result<()> {
    update(draft, owner, |bytes| bytes.saturating_add(compression.saved_bytes(plain_bytes)))
}

/// Subtracts a blob that has lost its last reference. It saturates, because an error would stop the group for the sake
/// of a statistic.
pub(super) fn remove(draft: &mut Draft<'_>, owner: OwnerKey, compression: Compression, plain_bytes: u64) -> Result<()> {
    update(draft, owner, |bytes| bytes.saturating_sub(compression.saved_bytes(plain_bytes)))
}

fn update(draft: &mut Draft<'_>, owner: OwnerKey, change: impl FnOnce(u64) -> u64) -> Result<()> {
    let key = OwnerSpace(owner).saving();
    match change(saved_bytes(draft.view(), &[owner])?) {
        0 => draft.delete(key),
        bytes => draft.put(key, &SavingRecord { bytes }),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use onggi_types::format::Level;

    use super::*;
    use crate::apply::{Applier, Write};
    use crate::backup::{ReferencedBlob, StoredRow};
    use crate::command::Change;
    use crate::id::{BlobId, BucketId};
    use crate::key::BucketSpace;
    use crate::object::command::{NewContent, PutObject};
    use crate::outcome::Outcome;
    use crate::owner_change::OwnerChange;
    use crate::test_group::{GROUP, TestGroup, owner, voters};
    use crate::testing::put_object;

    const BUCKET: BucketId = BucketId(1);
    const PLAIN_BYTES: u64 = 1_000;
    const CHUNK_BYTES: u32 = 256;

    fn group_with_bucket() -> TestGroup {
        let mut group = TestGroup::new();
        group.level = Level(4);
        let created = group.commit(OwnerChange::create_bucket("logs".into(), String::new()));
        assert_eq!(created, Outcome::BucketCreated { bucket: BUCKET });
        group
    }

    fn blob(number: u64) -> BlobId {
        BlobId::new(owner(), 1, number)
    }

    fn put(key: &str, number: u64, compressed_bytes: u64) -> OwnerChange {
        let compression = Compression { plain_prefix_bytes: 0, compressed_bytes };
        let content = NewContent::in_volume(blob(number), PLAIN_BYTES, CHUNK_BYTES).with_compression(Some(compression));
        OwnerChange::put_object(PutObject { content, ..put_object(BUCKET, key) })
    }

    #[test]
    fn the_saving_follows_the_blobs_and_a_blob_that_has_grown_saves_nothing() {
        let mut group = group_with_bucket();
        for (number, key, compressed_bytes, saved) in
            [(1, "a", 300, 700), (2, "b", 900, 800), (3, "c", 1_012, 800), (4, "a", 400, 700)]
        {
            group.commit(put(key, number, compressed_bytes));
            assert_eq!(saved_bytes(&group.records, &[owner()]).unwrap(), saved);
        }
        group.drop_bucket(BUCKET, 1);
        group.check_all_is_gone(&(1..=4).map(blob).collect::<BTreeSet<_>>());
        assert_eq!(group.records.get(&OwnerSpace(owner()).saving()).unwrap(), None);
    }

    #[test]
    fn replicas_and_backups_get_the_compressed_size_and_the_quota_the_plain_size() {
        let mut group = group_with_bucket();
        let command = group.command(Change::Owner { owner: owner(), change: put("a", 1, 300) });
        let mut applier = Applier::open(&group.records, GROUP).unwrap();
        let writes = applier.apply(&group.records, &voters(), group.level, &command).unwrap().writes;
        assert!(writes.contains(&Write::ReferenceBlob { blob: blob(1), bytes: 300, chunk_bytes: CHUNK_BYTES }));

        group.apply(&[command]);
        let key = BucketSpace::new(owner(), BUCKET).object("a");
        let row = StoredRow { value: group.records.get(&key).unwrap().unwrap(), key: key.into() };
        let referenced =
            ReferencedBlob { blob: blob(1), bytes: 300, plain_bytes: PLAIN_BYTES, chunk_bytes: CHUNK_BYTES };
        assert_eq!(ReferencedBlob::all_in(&row).unwrap(), [referenced]);
        assert_eq!(crate::bucket::query::counters(&group.records, owner(), BUCKET).unwrap().bytes, PLAIN_BYTES);
    }
}
