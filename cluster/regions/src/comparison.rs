//! Compares the versions of a bucket with those at a destination of its rules. It only reads, and a resync sends what
//! is missing. The range that is compared at a time ends with the shorter of the two pages, so that neither side reads
//! more than one page.

mod offsite;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use onggi_cluster::Result;
use onggi_cluster::client::{MetadataClient, Route};
use onggi_metadata::bucket::BucketRecord;
use onggi_metadata::id::{BucketId, OwnerKey, VersionId};
use onggi_metadata::key::BucketSpace;
use onggi_metadata::object::alias::VersionAlias;
use onggi_metadata::object::query::{ListVersions, ListedVersion, VersionPage, VersionsAfter};
use onggi_metadata::object::{self, VersionKind};
use onggi_metadata::replication::{self, Destination, DestinationId, ReplicationRecord};
use onggi_metadata::view::MetadataView;
use onggi_types::format::Record;

use crate::link::{RegionCall, RegionLink, RegionMethod};
use crate::message::{CompareVersions, ComparedVersions, KnownVersion, Target};

/// Versions that each side lists for one page.
const PAGE: usize = 1_000;

/// Compares buckets with their destinations. Cheap to clone.
#[derive(Clone)]
pub struct RegionComparison {
    pub(crate) metadata: MetadataClient,
    pub(crate) link: Arc<dyn RegionLink>,
}

/// The bucket to compare, and the destination to compare it with.
#[derive(Clone, Debug)]
pub struct Compared {
    pub owner: OwnerKey,
    pub owner_name: String,
    pub bucket: BucketId,
    pub destination: (DestinationId, Destination),
}

/// Result for one page of versions.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ComparisonPage {
    /// Number of versions in the bucket.
    pub seen: u64,
    /// Versions that are missing at the destination although the rules send them there.
    pub missing: Vec<NamedVersion>,
    /// Versions that exist only at the destination.
    pub extra: Vec<NamedVersion>,
    /// Versions with a different size or ETag at the destination, or with older tags there.
    pub different: Vec<NamedVersion>,
    /// Versions in whose place a mirror has a newer object.
    pub newer: Vec<NamedVersion>,
    /// Where the next page continues. `None`: this is the last page.
    pub next: Option<NamedVersion>,
    /// The aliases of those versions in the bucket that have one.
    pub aliases: Aliases,
}

pub type Aliases = BTreeMap<NamedVersion, VersionAlias>;

/// Key and version.
pub type NamedVersion = (String, VersionId);

/// Versions of the bucket, each with whether the rules want it at the destination.
struct LocalVersions {
    versions: Vec<(KnownVersion, bool)>,
    has_more: bool,
}

impl RegionComparison {
    pub fn new(metadata: MetadataClient, link: Arc<dyn RegionLink>) -> Self {
        Self { metadata, link }
    }

    pub async fn page(&self, compared: &Compared, after: Option<NamedVersion>) -> Result<ComparisonPage> {
        let owner = compared.owner;
        let bucket = compared.bucket;
        let read = move |view: &dyn MetadataView| replication::query::replication(view, owner, bucket);
        let Some(rules) = self.metadata.read(Route::Owner(owner), read).await? else {
            return Ok(ComparisonPage::default());
        };
        if let Some(remote) = compared.destination.1.remote() {
            return Box::pin(self.offsite_page(compared, remote, &rules, after)).await;
        }
        let listed = list(&self.metadata, BucketSpace::new(owner, bucket), after.clone()).await?;
        let (local, aliases) = local_versions(listed, &rules, compared.destination.0);
        let page = compare(local, self.remote_versions(compared, after).await?);
        Ok(ComparisonPage { aliases, ..page })
    }

    async fn remote_versions(&self, compared: &Compared, after: Option<NamedVersion>) -> Result<ComparedVersions> {
        let destination = &compared.destination.1;
        if destination.region.is_empty() {
            let user = compared.bucket.user(compared.owner);
            let Some((owner, bucket)) = self.metadata.find_bucket(user, &destination.bucket).await? else {
                return Ok(ComparedVersions { versions: Vec::new(), more: false });
            };
            return destination_versions(&self.metadata, BucketSpace::new(owner, bucket.id), after).await;
        }
        let target = Target { owner: compared.owner_name.clone(), bucket: destination.bucket.clone() };
        let head = CompareVersions { target, after }.to_bytes();
        let call = RegionCall { method: RegionMethod::CompareVersions, head, body: None };
        Ok(ComparedVersions::from_bytes(&self.link.call(&destination.region, call).await?)?)
    }
}

/// Returns the versions in a page of the source bucket, and their aliases.
fn local_versions(
    page: VersionPage,
    rules: &ReplicationRecord,
    destination_id: DestinationId,
) -> (LocalVersions, Aliases) {
    let with_is_wanted = |listed: ListedVersion| {
        let is_sent = !listed.record.options.customer_key.is_needed();
        let is_wanted = is_sent && rules.sends_to(destination_id, &listed.key, &listed.record.kind);
        (to_known_version(listed), is_wanted)
    };
    let alias =
        |listed: &ListedVersion| Some(((listed.key.clone(), listed.record.version), listed.record.options.alias()?));
    let aliases: Aliases = page.versions.iter().filter_map(alias).collect();
    let versions = page.versions.into_iter().map(with_is_wanted).collect();
    (LocalVersions { has_more: page.next.is_some(), versions }, aliases)
}

/// Returns a page of the versions in a destination bucket, for the comparison with the source.
pub(crate) async fn destination_versions(
    metadata: &MetadataClient,
    bucket: BucketSpace,
    after: Option<NamedVersion>,
) -> Result<ComparedVersions> {
    let page = list(metadata, bucket, after).await?;
    Ok(ComparedVersions {
        more: page.next.is_some(),
        versions: page.versions.into_iter().map(to_known_version).collect(),
    })
}

/// Returns a page of versions from the key ranges of a bucket. A bucket that was just deleted has none.
async fn list(metadata: &MetadataClient, bucket: BucketSpace, after: Option<NamedVersion>) -> Result<VersionPage> {
    let after = after.map(|(key, version)| VersionsAfter { key, version: Some(version) });
    let list = ListVersions { after, limit: PAGE, ..ListVersions::default() };
    let read = |view: &dyn MetadataView, owner: OwnerKey, range: &BucketRecord, list: &ListVersions| {
        object::query::list_versions(view, owner, range.id, list)
    };
    Ok(metadata.list_ranges(bucket.into(), list, read).await?.unwrap_or_default())
}

fn to_known_version(listed: ListedVersion) -> KnownVersion {
    let content = match &listed.record.kind {
        VersionKind::Object(object) => Some((object.bytes, object.etag)),
        VersionKind::DeleteMarker => None,
    };
    let version = listed.record.version;
    let tags_clock = listed.record.replication.tags_clock;
    KnownVersion { key: listed.key, version, tags_clock, content }
}

fn compare(local: LocalVersions, remote: ComparedVersions) -> ComparisonPage {
    let local_end = if local.has_more { local.versions.last().map(|(last, _)| listing_order(last)) } else { None };
    let remote_end = if remote.more { remote.versions.last().map(listing_order) } else { None };
    let end = local_end.into_iter().chain(remote_end).min();
    let is_on_page = |version: &KnownVersion| end.as_ref().is_none_or(|end| listing_order(version) <= *end);

    let remote = remote.versions.into_iter().filter(is_on_page);
    let mut remote: BTreeMap<_, _> = remote.map(|copy| (listing_order(&copy), copy)).collect();
    let mut page = ComparisonPage::default();
    for (version, is_wanted) in local.versions.into_iter().filter(|(version, _)| is_on_page(version)) {
        page.seen += 1;
        match remote.remove(&listing_order(&version)) {
            None if is_wanted => page.missing.push((version.key, version.version)),
            Some(copy) if copy.content != version.content || (is_wanted && copy.tags_clock < version.tags_clock) => {
                page.different.push((version.key, version.version));
            }
            None | Some(_) => {}
        }
    }
    page.extra = remote.into_values().map(|copy| (copy.key, copy.version)).collect();
    page.next = end.map(|(key, Reverse(version))| (key, version));
    page
}

/// Returns the sort key by which both sides list versions: by key, then newest first.
fn listing_order(version: &KnownVersion) -> (String, Reverse<VersionId>) {
    (version.key.clone(), Reverse(version.version))
}

#[cfg(test)]
mod tests {
    use crate::comparison::*;
    use onggi_metadata::object::ETag;

    fn known(name: &str, clock: u64) -> KnownVersion {
        let etag = ETag { md5: [1; 16], parts: None };
        let version = VersionId::new(clock, 0);
        KnownVersion { key: name.to_owned(), version, tags_clock: 5, content: Some((1, etag)) }
    }

    fn names(versions: &[NamedVersion]) -> Vec<String> {
        versions.iter().map(|(key, version)| format!("{key}{}", version.clock())).collect()
    }

    #[test]
    fn missing_extra_and_different_versions_are_distinguished() {
        let wanted = |version| (version, true);
        let local = vec![
            wanted(known("a", 9)),
            wanted(known("a", 8)),
            (known("b", 1), false),
            wanted(known("c", 1)),
            wanted(known("d", 1)),
            wanted(known("e", 1)),
        ];
        let remote = vec![
            known("a", 9),
            known("a", 7),
            KnownVersion { tags_clock: 4, ..known("c", 1) },
            KnownVersion { tags_clock: 6, ..known("d", 1) },
            KnownVersion { content: None, ..known("e", 1) },
        ];
        let page = compare(
            LocalVersions { versions: local, has_more: false },
            ComparedVersions { versions: remote, more: false },
        );
        assert_eq!((page.seen, page.next), (6, None));
        assert_eq!(names(&page.missing), ["a8"]);
        assert_eq!(names(&page.extra), ["a7"]);
        assert_eq!(names(&page.different), ["c1", "e1"]);
    }

    /// This holds whichever side has more versions between two keys.
    #[test]
    fn a_page_ends_where_the_shorter_listing_ends() {
        let local = || LocalVersions { versions: vec![(known("a", 3), true), (known("c", 1), true)], has_more: true };
        let remote = |more| ComparedVersions { versions: vec![known("a", 3), known("a", 2), known("a", 1)], more };
        let page = compare(local(), remote(true));
        assert_eq!((page.seen, names(&page.extra), page.missing.len()), (1, vec!["a2".to_owned(), "a1".to_owned()], 0));
        assert_eq!(page.next, Some(("a".to_owned(), VersionId::new(1, 0))));
        let page = compare(local(), remote(false));
        assert_eq!((page.seen, names(&page.missing)), (2, vec!["c1".to_owned()]));
        assert_eq!(page.next, Some(("c".to_owned(), VersionId::new(1, 0))));
    }
}
