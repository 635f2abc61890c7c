//! Finds the range of a name when the range that was asked first is unavailable. That is the home if this node has no
//! map of the bucket, or a former holder of the name if its map is outdated.
//!
//! Invariant: a detour delays a request that fails by at most `TIME_MAX`, and does not change its error.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{StreamExt, stream};

use crate::client::MetadataClient;
use crate::client::ranges::routes::RangeRoute;
use crate::client::ranges::{Addressee, BucketRef, NameRead, Probe, RANGES_AT_ONCE, Reply};
use crate::client::reader::{self, Answer};
use crate::error::{Error, ErrorKind, Result};
use crate::id::{GroupId, OwnerKey};
use crate::metadata::bucket_range::map::RangeMapRecord;
use crate::metadata::bucket_range::query;
use crate::metadata::key::BucketSpace;
use crate::metadata::view::MetadataView;

const TIME_MAX: Duration = Duration::from_secs(2);

/// Maps with their homes.
type Maps = Vec<(BucketSpace, RangeMapRecord)>;

impl MetadataClient {
    /// Asks the ranges outside the group of `failed_key`, whose read has ended with `error`. Returns that error unless
    /// one of them holds the name.
    #[inline(never)]
    pub(super) fn detour<'a>(
        &'a self,
        read: &'a Arc<NameRead>,
        failed_key: OwnerKey,
        error: Error,
    ) -> BoxFuture<'a, Result<Answer>> {
        Box::pin(async move {
            let failed_group = self.group_of(failed_key);
            if error.kind() == ErrorKind::Unavailable
                && let Ok(Some(answer)) = tokio::time::timeout(TIME_MAX, self.ask_outside(read, failed_group)).await
            {
                return Ok(answer);
            }
            // The cached map may be that of a deleted bucket whose name a new one has, which only the home can tell.
            if self.group_of(read.bucket.owner()) != failed_group {
                self.inner.range_maps.forget(&read.bucket);
            }
            Err(error)
        })
    }

    /// Finds the name by the maps in this machine's copy of the system group, and caches the one that was right.
    async fn ask_outside(&self, read: &Arc<NameRead>, failed_group: GroupId) -> Option<Answer> {
        let bucket = read.bucket.clone();
        let query = reader::boxed(move |view| possible_maps(view, &bucket));
        let maps: Maps = *reader::downcast(self.read_copy_from(0, query).await?);
        let mut probes = Vec::new();
        for (home, map) in &maps {
            for range in map.candidates(&read.name).map(|id| home.sibling(id)) {
                if self.group_of(range.owner) != failed_group && self.reaches_owner(range.owner) {
                    probes.push(async move {
                        let addressee = Addressee::Routed { home: *home, route: RangeRoute::unconfirmed(range.bucket) };
                        let Ok(Reply { probe: Probe::Found(answer), bounds }) = self.probe(read, addressee).await
                        else {
                            return None;
                        };
                        let known = self.inner.range_maps.insert(*home, &read.bucket, map.clone());
                        if let Some(bounds) = &bounds {
                            known.learn(range.bucket, bounds);
                        }
                        Some(answer)
                    });
                }
            }
        }
        let mut answers = stream::iter(probes).buffer_unordered(RANGES_AT_ONCE);
        loop {
            if let Some(answer) = answers.next().await? {
                return Some(answer);
            }
        }
    }
}

/// Returns the maps that may be that of the bucket, with their homes. Only its ranges know the name of a bucket that
/// shares its user's key.
fn possible_maps(view: &dyn MetadataView, bucket: &BucketRef) -> Result<Maps> {
    let maps = query::maps(view)?.into_iter();
    let mut maps: Maps = maps.map(|(user, home, map)| (BucketSpace::for_user(user, home), map)).collect();
    maps.retain(|(home, map)| match bucket {
        BucketRef::Id(space) => home.user() == space.user() && map.ids().contains(&space.bucket),
        BucketRef::Name { owner, .. } => home.owner == *owner,
    });
    Ok(maps)
}
