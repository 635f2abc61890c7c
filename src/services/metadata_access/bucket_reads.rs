//! Finds a bucket by its name, authorizes the principal, and reads in the bucket's home, in the key range of an object,
//! or in all ranges (docs/internals/key-ranges.md).
//!
//! Invariants: a query about an object runs in the range that holds its key. Any other range would find nothing. An
//! owner key from a cache only says where to ask: a bucket is missing only if a linearizable read of its name led there.

use std::sync::Arc;
use std::time::Instant;

use futures::future::BoxFuture;
use onggi_cluster::client::ranges::BucketRef;
use onggi_cluster::id::{BucketId, OwnerKey, UserId};
use onggi_cluster::metadata::bucket::{self, BucketNameRecord, BucketRecord, Counters};
use onggi_cluster::metadata::bucket_range::listing::Listing;
use onggi_cluster::metadata::key::BucketSpace;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::view::MetadataView;
use onggi_observability::access;

use crate::access::authorization::authorize;
use crate::access::principal::Principal;
use crate::error::{Error, Result};
use crate::metadata_access::{InBucket, Lookup, MetadataAccess};
use crate::name::{BucketName, ObjectTarget};

/// How the search for a bucket gets its next owner key.
#[derive(Clone, Copy)]
enum KeySearch {
    /// From a source that may be stale.
    Hint,
    /// From a linearizable read, because the bucket was not where the hint said.
    Current,
    Done,
}

impl MetadataAccess {
    /// Reads in the home of the bucket `name`, if it exists and the principal may use it. The home has the settings, but
    /// only some of the objects.
    pub fn read_bucket<T, Q>(
        &self,
        principal: &Principal,
        name: &BucketName,
        query: Q,
    ) -> impl Future<Output = Result<InBucket<T>>>
    where
        T: Send + 'static,
        Q: Fn(&dyn MetadataView, OwnerKey, &BucketRecord) -> onggi_cluster::Result<T> + Send + Sync + 'static,
    {
        self.read_range(principal, name, None, query)
    }

    /// Like `read_bucket`, in the range that holds the object's key. It has a copy of the settings.
    pub fn read_object<T, Q>(
        &self,
        principal: &Principal,
        target: &ObjectTarget,
        query: Q,
    ) -> impl Future<Output = Result<InBucket<T>>>
    where
        T: Send + 'static,
        Q: Fn(&dyn MetadataView, OwnerKey, &BucketRecord) -> onggi_cluster::Result<T> + Send + Sync + 'static,
    {
        self.read_range(principal, &target.bucket, Some(target.key.as_str()), query)
    }

    /// Reads in the range that holds `key`, or in the home if there is no key.
    pub async fn read_range<T, Q>(
        &self,
        principal: &Principal,
        name: &BucketName,
        key: Option<&str>,
        query: Q,
    ) -> Result<InBucket<T>>
    where
        T: Send + 'static,
        Q: Fn(&dyn MetadataView, OwnerKey, &BucketRecord) -> onggi_cluster::Result<T> + Send + Sync + 'static,
    {
        authorize(principal, principal.user)?;
        Ok(*self.read_range_for_acl(principal, name, key, query).await?)
    }

    /// Like `read_range`, but also accepts a principal whose access depends on an object's ACL. The caller must check
    /// that ACL.
    pub async fn read_range_for_acl<T, Q>(
        &self,
        principal: &Principal,
        name: &BucketName,
        key: Option<&str>,
        query: Q,
    ) -> Result<Box<InBucket<T>>>
    where
        T: Send + 'static,
        Q: Fn(&dyn MetadataView, OwnerKey, &BucketRecord) -> onggi_cluster::Result<T> + Send + Sync + 'static,
    {
        match self.read_range_of(principal.user, name, key, query).await {
            Err(Error::Refused(Refusal::NoSuchBucket)) => {
                Err(Box::pin(self.missing_bucket_error(principal, name)).await)
            }
            read => read,
        }
    }

    /// Chooses the error for a principal who has no such bucket, by the owner of the name.
    async fn missing_bucket_error(&self, principal: &Principal, name: &BucketName) -> Error {
        let denied = match self.bucket_name(name).await {
            Ok(Some(existing)) => authorize(principal, existing.owner),
            Ok(None) => Ok(()),
            Err(error) => Err(error),
        };
        denied.err().unwrap_or(Error::Refused(Refusal::NoSuchBucket))
    }

    /// Reads in the home of a bucket of `user` without authorizing a principal.
    pub fn read_bucket_of<T, Q>(
        &self,
        user: UserId,
        name: &BucketName,
        query: Q,
    ) -> impl Future<Output = Result<Box<InBucket<T>>>>
    where
        T: Send + 'static,
        Q: Fn(&dyn MetadataView, OwnerKey, &BucketRecord) -> onggi_cluster::Result<T> + Send + Sync + 'static,
    {
        self.read_range_of(user, name, None, query)
    }

    /// Like `read_range`, without authorizing a principal. CORS preflights, for example, have none. The result is boxed,
    /// because it is large and each future on its way would copy it.
    pub async fn read_range_of<T, Q>(
        &self,
        user: UserId,
        name: &BucketName,
        key: Option<&str>,
        query: Q,
    ) -> Result<Box<InBucket<T>>>
    where
        T: Send + 'static,
        Q: Fn(&dyn MetadataView, OwnerKey, &BucketRecord) -> onggi_cluster::Result<T> + Send + Sync + 'static,
    {
        let query = Arc::new(query);
        let mut search = KeySearch::Hint;
        while let Some(owner) = self.next_owner_key(&mut search, user, name).await? {
            let name = name.as_str().to_owned();
            let query = query.clone();
            let in_bucket = if let Some(key) = key {
                let bucket = BucketRef::Name { owner, name };
                self.read_name(bucket, key, move |view, owner, bucket| query(view, owner, bucket)).await?
            } else {
                self.read_owner(owner, move |view| {
                    let Some(bucket) = bucket::query::bucket(view, owner, &name)? else { return Ok(None) };
                    let found = query(view, owner, &bucket)?;
                    Ok(Some(Box::new(InBucket { owner, bucket, found })))
                })
                .await?
            };
            if let Some(in_bucket) = in_bucket {
                return Ok(in_bucket);
            }
        }
        Err(Error::Refused(Refusal::NoSuchBucket))
    }

    /// Returns the record of any user's bucket, from the range that holds `key`, without authorizing a principal.
    pub async fn any_bucket(&self, name: &BucketName, key: Option<&str>) -> Result<BucketRecord> {
        let text = name.as_str().to_owned();
        let query =
            move |view: &dyn MetadataView| Ok(bucket::query::bucket_name(view, &text)?.filter(|named| !named.pending));
        let hint = self.look_up(query, Option::is_some).await?;
        match self.bucket_of_name(hint.found, name, key).await {
            Err(Error::Refused(Refusal::NoSuchBucket)) if !hint.is_current => {
                self.bucket_of_name(self.bucket_name(name).await?, name, key).await
            }
            found => found,
        }
    }

    async fn bucket_of_name(
        &self,
        named: Option<BucketNameRecord>,
        name: &BucketName,
        key: Option<&str>,
    ) -> Result<BucketRecord> {
        let user = named.ok_or(Error::Refused(Refusal::NoSuchBucket))?.owner;
        Ok(self.read_range_of(user, name, key, |_, _, _| Ok(())).await?.bucket)
    }

    /// Reads in the range that holds `key`, in a bucket that was found before. Returns `None` if the bucket is gone.
    pub async fn read_name<T, Q>(&self, bucket: BucketRef, key: &str, query: Q) -> Result<Option<Box<InBucket<T>>>>
    where
        T: Send + 'static,
        Q: Fn(&dyn MetadataView, OwnerKey, &BucketRecord) -> onggi_cluster::Result<T> + Send + Sync + 'static,
    {
        let _step = access::step("read metadata");
        Ok(self.client.read_name(bucket, key.to_owned(), query).await?)
    }

    /// Reads a setting in a range that was found before, or in the home if that range has been merged away since.
    pub async fn read_setting<T, Q>(&self, owner: OwnerKey, bucket: &BucketRecord, query: Q) -> Result<T>
    where
        T: Send + 'static,
        Q: Fn(&dyn MetadataView, OwnerKey, BucketId) -> onggi_cluster::Result<T> + Copy + Send + Sync + 'static,
    {
        let id = bucket.id;
        if !bucket.is_home() {
            let in_range = self.read_owner(owner, move |view| {
                let range = bucket::query::bucket_by_id(view, owner, id)?.and_then(|record| record.range);
                let has_names = range.is_some_and(|range| range.names.is_some());
                if has_names { query(view, owner, id).map(Some) } else { Ok(None) }
            });
            if let Some(setting) = in_range.await? {
                return Ok(setting);
            }
        }
        let home = BucketSpace::new(owner, id).sibling(bucket.home_id());
        self.read_owner(home.owner, move |view| query(view, home.owner, home.bucket)).await
    }

    /// Returns a page of a bucket that the principal may use. `query` answers a request from one range.
    pub async fn list_bucket<L, Q>(
        &self,
        principal: &Principal,
        name: &BucketName,
        list: L,
        query: Q,
    ) -> Result<L::Page>
    where
        L: Listing,
        Q: Fn(&dyn MetadataView, OwnerKey, &BucketRecord, &L) -> onggi_cluster::Result<L::Page>
            + Clone
            + Send
            + Sync
            + 'static,
    {
        authorize(principal, principal.user)?;
        let mut search = KeySearch::Hint;
        while let Some(owner) = self.next_owner_key(&mut search, principal.user, name).await? {
            let bucket = BucketRef::Name { owner, name: name.as_str().to_owned() };
            let page = {
                let _step = access::step("read metadata");
                self.client.list_ranges(bucket, list.clone(), query.clone()).await?
            };
            if let Some(page) = page {
                return Ok(page);
            }
        }
        Err(Box::pin(self.missing_bucket_error(principal, name)).await)
    }

    /// Runs `query` in every range of a bucket that was found before. The ranges are not read at one instant. The result
    /// is empty if the bucket is gone.
    pub async fn read_all_ranges<T, Q>(&self, bucket: BucketSpace, query: Q) -> Result<Vec<InBucket<T>>>
    where
        T: Send + 'static,
        Q: Fn(&dyn MetadataView, OwnerKey, &BucketRecord) -> onggi_cluster::Result<T> + Send + Sync + 'static,
    {
        let _step = access::step("read metadata");
        Ok(self.client.read_ranges(bucket, query).await?.map(|all| all.ranges).unwrap_or_default())
    }

    /// Returns the counters of a whole bucket. `at_home` are those that were read with its record `home`.
    pub async fn bucket_counters(&self, user: UserId, home: &BucketRecord, at_home: Counters) -> Result<Counters> {
        if home.range.as_ref().is_none_or(|range| range.is_whole()) {
            return Ok(at_home);
        }
        let read = self.read_all_ranges(BucketSpace::for_user(user, home.id), |view, owner, bucket| {
            bucket::query::counters(view, owner, bucket.id)
        });
        let mut sum = Counters::default();
        for range in read.await? {
            let Counters { objects, versions, delete_markers, uploads, bytes } = range.found;
            sum.objects += objects;
            sum.versions += versions;
            sum.delete_markers += delete_markers;
            sum.uploads += uploads;
            sum.bytes += bytes;
        }
        Ok(sum)
    }

    /// Returns the next owner key under which the user may have the bucket, or `None` if the user has no such bucket.
    async fn next_owner_key(
        &self,
        search: &mut KeySearch,
        user: UserId,
        name: &BucketName,
    ) -> Result<Option<OwnerKey>> {
        let accepts_hint = match *search {
            KeySearch::Hint => true,
            KeySearch::Current => false,
            KeySearch::Done => return Ok(None),
        };
        if name.is_drive() {
            *search = KeySearch::Done;
            return Ok(Some(user.owner_key()));
        }
        if accepts_hint && let Some(key) = self.cached_owner_key(user, name) {
            *search = KeySearch::Current;
            return Ok(Some(key));
        }
        let key = self.key_of_name(user, name, accepts_hint).await?;
        *search = if key.is_current { KeySearch::Done } else { KeySearch::Current };
        Ok(Some(key.found))
    }

    fn cached_owner_key(&self, user: UserId, name: &BucketName) -> Option<OwnerKey> {
        let (owner, key) = self.owner_key_cache.get(name.as_str(), Instant::now())?;
        (owner == user).then_some(key)
    }

    /// Returns the owner key under which the user has the bucket, if there is such a bucket.
    fn key_of_name(
        &self,
        user: UserId,
        name: &BucketName,
        accepts_hint: bool,
    ) -> BoxFuture<'_, Result<Lookup<OwnerKey>>> {
        let name = name.as_str().to_owned();
        Box::pin(async move {
            let bucket_name = name.clone();
            let query = move |view: &dyn MetadataView| {
                let named = bucket::query::bucket_name(view, &bucket_name)?;
                Ok(named.filter(|named| named.owner == user && !named.pending).map(|named| named.key()))
            };
            let Lookup { found, read_at, is_current } =
                self.look_up(query, move |key| accepts_hint && key.is_some()).await?;
            let key = found.unwrap_or(user.owner_key());
            self.cache_owner_key(read_at, name, user, key);
            Ok(Lookup { found: key, read_at, is_current })
        })
    }

    /// Caches a bucket's owner key, so that the next requests need not read its name. `read_at` is when the read of the
    /// name began.
    pub fn cache_owner_key(&self, read_at: Instant, name: String, user: UserId, key: OwnerKey) {
        self.owner_key_cache.put(read_at, name, (user, key));
    }
}
