//! Compares a bucket with its off-site copy on a remote. It first asks the remote for each object of the bucket. It then
//! lists the remote, to find keys whose deletes are missing. It relies on no order of that listing.

use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use onggi_cluster::remote::{ListOptions, RemoteErrorKind, RemoteResult, RemoteStore};
use onggi_cluster::{Error, ErrorKind, Result};
use onggi_metadata::bucket::BucketRecord;
use onggi_metadata::id::{BucketId, OwnerKey, UserId, VersionId};
use onggi_metadata::key::BucketSpace;
use onggi_metadata::object::query::{After, ListObjects};
use onggi_metadata::object::{self, VersionRecord};
use onggi_metadata::replication::mirror::NO_VERSION;
use onggi_metadata::replication::{DestinationId, ReplicationRecord};
use onggi_metadata::view::MetadataView;
use tokio::time::sleep;

use crate::comparison::{Compared, ComparisonPage, NamedVersion, PAGE, RegionComparison};
use crate::ranges::{VersionCheck, check_versions};
use crate::sender::offsite::assigned_remote;
use crate::sender::offsite::object::{Found, Likeness, Mirrored, find, stamp_of};

/// In the position of a page, this version means that the key is a token of the remote's listing.
const IN_LISTING: VersionId = VersionId([0xFF; 16]);

const CALLS_AT_ONCE_MAX: usize = 64;

/// How often an object is asked for, and the pause in between.
const ATTEMPTS_MAX: u32 = 4;
const PAUSE: Duration = Duration::from_millis(250);

enum Difference {
    Missing,
    Different,
    Newer,
}

impl RegionComparison {
    pub(super) async fn offsite_page(
        &self,
        compared: &Compared,
        name: &str,
        rules: &ReplicationRecord,
        after: Option<NamedVersion>,
    ) -> Result<ComparisonPage> {
        let home = (compared.bucket.user(compared.owner), compared.bucket);
        let remote = assigned_remote(&self.metadata, name, home).await?;
        let remote = remote.map_err(|refusal| Error::new(ErrorKind::Unavailable, refusal))?;
        let store = self.metadata.remotes().open(remote).await?;
        let space = BucketSpace::new(compared.owner, compared.bucket);
        let id = compared.destination.0;
        match after {
            Some((token, version)) if version == IN_LISTING => self.extra_keys(&*store, space, rules, id, token).await,
            _ => self.compare_objects(&*store, space, rules, id, after.map(|(key, _)| key)).await,
        }
    }

    async fn compare_objects(
        &self,
        store: &dyn RemoteStore,
        space: BucketSpace,
        rules: &ReplicationRecord,
        id: DestinationId,
        after: Option<String>,
    ) -> Result<ComparisonPage> {
        let list = ListObjects { after: after.map(After::Marker), limit: PAGE, ..ListObjects::default() };
        let read = |view: &dyn MetadataView, owner: OwnerKey, range: &BucketRecord, list: &ListObjects| {
            object::query::list_objects(view, owner, range.id, list)
        };
        let listed = self.metadata.list_ranges(space.into(), list, read).await?.unwrap_or_default();
        let mut page = ComparisonPage { seen: listed.objects.len() as u64, ..ComparisonPage::default() };
        let mut calls = Vec::new();
        for (key, version) in listed.objects {
            if rules.mirrors(id, &key, &version.kind) {
                page.aliases.extend(version.options.alias().map(|alias| ((key.clone(), version.version), alias)));
                calls.push(compare_object(store, key, version));
            }
        }
        let results: Vec<_> = stream::iter(calls).buffered(CALLS_AT_ONCE_MAX).try_collect().await?;
        for (named, difference) in results {
            match difference {
                Some(Difference::Missing) => page.missing.push(named),
                Some(Difference::Different) => page.different.push(named),
                Some(Difference::Newer) => page.newer.push(named),
                None => {}
            }
        }
        let follows_deletes = rules
            .rules
            .iter()
            .any(|rule| rules.mirror(id) == Some(&rule.destination) && rule.delete_markers == Some(true));
        page.next = match listed.next {
            Some(key) => Some((key, NO_VERSION)),
            None => follows_deletes.then(|| (String::new(), IN_LISTING)),
        };
        Ok(page)
    }

    async fn extra_keys(
        &self,
        store: &dyn RemoteStore,
        space: BucketSpace,
        rules: &ReplicationRecord,
        id: DestinationId,
        token: String,
    ) -> Result<ComparisonPage> {
        let token = if token.is_empty() { None } else { Some(token) };
        let listed = store.list(&ListOptions { token, ..ListOptions::default() }).await?;
        let keys = listed.objects.into_iter().map(|object| object.key).filter(|key| rules.mirrors_delete(id, key));
        let keys: Vec<(NamedVersion, u64)> = keys.map(|key| ((key, NO_VERSION), 0)).collect();
        let is_absent: VersionCheck<bool> = |view, range, (key, _), _| Ok(view.get(&range.object(key))?.is_none());
        let absent = check_versions(&self.metadata, space, keys.clone(), is_absent).await?;
        let extra = keys.into_iter().zip(absent).filter_map(|((named, _), is_absent)| is_absent.then_some(named));
        let next = listed.next.map(|token| (token, IN_LISTING));
        Ok(ComparisonPage { extra: extra.collect(), next, ..ComparisonPage::default() })
    }

    /// Fails unless the bucket may write to the remote, and the remote answers.
    pub(crate) async fn probe_remote(&self, name: &str, home: (UserId, BucketId)) -> Result<()> {
        let remote = assigned_remote(&self.metadata, name, home).await?;
        let remote = remote.map_err(|refusal| Error::new(ErrorKind::Unavailable, refusal))?;
        let store = self.metadata.remotes().open(remote).await?;
        store.list(&ListOptions { limit: Some(1), ..ListOptions::default() }).await?;
        Ok(())
    }
}

async fn compare_object(
    store: &dyn RemoteStore,
    key: String,
    version: VersionRecord,
) -> RemoteResult<(NamedVersion, Option<Difference>)> {
    let mut attempts = 1;
    loop {
        match difference(store, &key, &version).await {
            Ok(difference) => return Ok(((key, version.version), difference)),
            Err(error) if error.kind == RemoteErrorKind::Rejected => {
                return Ok(((key, version.version), Some(Difference::Missing)));
            }
            Err(error) if attempts == ATTEMPTS_MAX => return Err(error),
            Err(_) => sleep(PAUSE * attempts).await,
        }
        attempts += 1;
    }
}

async fn difference(store: &dyn RemoteStore, key: &str, version: &VersionRecord) -> RemoteResult<Option<Difference>> {
    let Some(wanted) = Mirrored::new(version) else { return Ok(None) };
    let Found::Object(head) = find(store, key).await? else { return Ok(Some(Difference::Missing)) };
    let is_different = match wanted.likeness(&head) {
        Likeness::Same => false,
        Likeness::Unknown => wanted.has_room_for_stamp(),
        Likeness::Different if stamp_of(&head.headers) > Some(version.version) => return Ok(Some(Difference::Newer)),
        Likeness::Different => true,
    };
    Ok((is_different || wanted.has_other_tags(store, key).await?).then_some(Difference::Different))
}
