//! Reads over all keys of a user, which may lie in several groups (docs/internals/partitions.md).
//! Invariant: each group is read in one state, but not at the same instant as the others.

use std::sync::Arc;

use crate::client::proposer::Attempts;
use crate::client::{MetadataClient, Route};
use crate::error::{ErrorKind, Result};
use crate::id::{BucketId, GroupId, OwnerKey, UserId};
use crate::metadata::bucket::{self, BucketRecord};
use crate::metadata::membership::RangeRecord;
use crate::metadata::spread;
use crate::metadata::view::MetadataView;

/// Selects the first `limit` buckets whose name begins with `prefix` and is greater than `after`.
#[derive(Clone, Debug)]
pub struct ListBuckets {
    pub prefix: String,
    pub after: Option<String>,
    pub limit: usize,
}

impl MetadataClient {
    /// Returns the user's bucket of this name, and its key.
    pub async fn find_bucket(&self, user: UserId, name: &str) -> Result<Option<(OwnerKey, BucketRecord)>> {
        let lookup_name = name.to_owned();
        let name = name.to_owned();
        let owner = self.read(Route::System, move |view| bucket::query::key_of_name(view, user, &lookup_name)).await?;
        let found = self.read(Route::Owner(owner), move |view| bucket::query::bucket(view, owner, &name)).await?;
        Ok(found.map(|bucket| (owner, bucket)))
    }

    /// Lists buckets of a user in the order of their names, each with the result of `query` for it. Of a bucket that
    /// is divided into key ranges, `query` sees only the home.
    pub async fn read_buckets<T, Q>(&self, user: UserId, list: ListBuckets, query: Q) -> Result<Vec<(BucketRecord, T)>>
    where
        T: Send + 'static,
        Q: Fn(&dyn MetadataView, OwnerKey, &BucketRecord) -> Result<T> + Send + Sync + 'static,
    {
        let owner = user.owner_key();
        let query = Arc::new(query);
        let ListBuckets { prefix, after, limit } = list.clone();
        let bucket_query = query.clone();
        let under_user = move |view: &dyn MetadataView| {
            let mut found = Vec::new();
            for bucket in bucket::query::buckets(view, owner, &prefix, after.as_deref(), limit)? {
                let result = bucket_query(view, owner, &bucket)?;
                found.push((bucket, result));
            }
            Ok(found)
        };
        let mut found = self.read(Route::Owner(owner), under_user).await?;
        let spread_ids =
            move |view: &dyn MetadataView| spread::buckets(view, user, &list.prefix, list.after.as_deref());
        let spread_ids = self.read(Route::System, spread_ids).await?;
        let enough = found.len().saturating_add(limit);
        // A name may outlast its bucket, so one page of names may be too few.
        for page in spread_ids.chunks(limit.max(1)) {
            for ids in self.ids_by_group(user, page) {
                let keys = RangeRecord { first: user.key_of(ids[0]), last: user.key_of(ids[ids.len() - 1]) };
                let bucket_query = query.clone();
                let in_group = move |view: &dyn MetadataView, part: RangeRecord| {
                    let mut found = Vec::new();
                    for id in ids.iter().filter(|id| part.contains(user.key_of(**id))) {
                        let owner = user.key_of(*id);
                        let Some(bucket) = bucket::query::bucket_by_id(view, owner, *id)? else { continue };
                        let result = bucket_query(view, owner, &bucket)?;
                        found.push((bucket, result));
                    }
                    Ok(found)
                };
                found.extend(self.read_parts(keys, in_group).await?);
            }
            if found.len() >= enough {
                break;
            }
        }
        found.sort_by(|(a, _), (b, _)| a.name.cmp(&b.name));
        found.truncate(limit);
        Ok(found)
    }

    /// Sorts spread buckets into one list for each group that has any. The groups between them may hold only key ranges.
    fn ids_by_group(&self, user: UserId, ids: &[BucketId]) -> Vec<Vec<BucketId>> {
        let mut ids = ids.to_vec();
        ids.sort_unstable();
        let group_of = |id: &BucketId| self.group_of(user.key_of(*id));
        ids.chunk_by(|one, next| group_of(one) == group_of(next)).map(<[BucketId]>::to_vec).collect()
    }

    /// Runs `query` for the user's own key, and for each other key of the user that has any record. Each key range of
    /// a bucket appears under its own key as a bucket of the same name (`BucketRecord::is_home`).
    pub async fn read_keys<T, Q>(&self, user: UserId, query: Q) -> Result<Vec<T>>
    where
        T: Send + 'static,
        Q: Fn(&dyn MetadataView, OwnerKey) -> Result<T> + Send + Sync + 'static,
    {
        let keys = self.keys_of(user).await?;
        let in_group = move |view: &dyn MetadataView, part: RangeRecord| {
            let mut owners = spread::keys_in(view, part)?;
            if part.first == keys.first && owners.first() != Some(&keys.first) {
                owners.insert(0, keys.first);
            }
            owners.into_iter().map(|owner| query(view, owner)).collect::<Result<Vec<T>>>()
        };
        self.read_parts(keys, in_group).await
    }

    pub(crate) async fn keys_of(&self, user: UserId) -> Result<RangeRecord> {
        self.read(Route::System, move |view| spread::keys_of(view, user)).await
    }

    /// Splits `keys` into one range for each group, according to this node's partition map.
    pub(crate) fn parts(&self, keys: RangeRecord) -> Vec<RangeRecord> {
        self.inner.proposer.placement().map.parts(keys)
    }

    /// Returns the keys of a group, according to this node's partition map. The system group has none.
    pub(crate) fn keys_of_group(&self, group: GroupId) -> Option<RangeRecord> {
        self.inner.proposer.placement().map.range_of(group)
    }

    /// Returns the first range that `parts` would return.
    pub(crate) fn first_part(&self, keys: RangeRecord) -> RangeRecord {
        self.inner.proposer.placement().map.first_part(keys)
    }

    /// Runs `query` in each group that has some of `keys`, passing the group's part of the range.
    pub(crate) async fn read_parts<T, Q>(&self, mut keys: RangeRecord, query: Q) -> Result<Vec<T>>
    where
        T: Send + 'static,
        Q: Fn(&dyn MetadataView, RangeRecord) -> Result<Vec<T>> + Send + Sync + 'static,
    {
        let query = Arc::new(query);
        let mut found = Vec::new();
        let mut attempts = Attempts::new();
        loop {
            let part = self.first_part(keys);
            let query = query.clone();
            let error = match self.read(Route::Owner(part.first), move |view| query(view, part)).await {
                Ok(results) => {
                    found.extend(results);
                    let Some(rest) = keys.after(part.last) else { return Ok(found) };
                    keys = rest;
                    continue;
                }
                Err(error) => error,
            };
            // After a split that this node has not heard of, the group refuses a part of the keys.
            let may_be_split = error.kind() == ErrorKind::Unavailable && part.first < part.last;
            if !may_be_split || !attempts.next(self.reaches_owner(part.first)).await {
                return Err(error);
            }
        }
    }
}
