//! Reads a page of a listing from the key ranges that it spans. `bucket_range::listing` joins their answers.
//!
//! Invariant: a page has every name that was acknowledged before it, and never shows half of a rename.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::client::proposer::Attempts;
use crate::client::ranges::map_cache::KnownMap;
use crate::client::ranges::{BucketRef, InRange, busy_error};
use crate::client::{MetadataClient, Route};
use crate::error::Result;
use crate::id::OwnerKey;
use crate::metadata::bucket::BucketRecord;
use crate::metadata::bucket_range::listing::{JoinedPage, Listing, covered_names};
use crate::metadata::bucket_range::message::LinkRecord;
use crate::metadata::bucket_range::{RangeView, query};
use crate::metadata::key::BucketSpace;
use crate::metadata::view::MetadataView;

/// After this many conflicts with renames, each further one halves the page.
const CONFLICTS_MAX: u32 = 3;

type ListQuery<L> =
    Arc<dyn Fn(&dyn MetadataView, OwnerKey, &BucketRecord, &L) -> Result<<L as Listing>::Page> + Send + Sync>;

type Links = Vec<(OwnerKey, LinkRecord)>;

/// The answer of one range.
struct Part<P> {
    page: P,
    has_lock: bool,
    links: Links,
}

enum Attempt<P> {
    Page(Option<P>),
    Conflict,
}

impl MetadataClient {
    /// Returns a page of a bucket, or `None` if there is no such bucket. `query` answers a request from one range, or
    /// from a bucket that is not divided.
    pub async fn list_ranges<L, Q>(&self, bucket: BucketRef, mut list: L, query: Q) -> Result<Option<L::Page>>
    where
        L: Listing,
        Q: Fn(&dyn MetadataView, OwnerKey, &BucketRecord, &L) -> Result<L::Page> + Send + Sync + 'static,
    {
        let query: ListQuery<L> = Arc::new(query);
        let mut attempts = Attempts::new();
        loop {
            if let Attempt::Page(page) = Box::pin(self.read_page(&bucket, &list, &query)).await? {
                return Ok(page);
            }
            if attempts.number() >= CONFLICTS_MAX {
                list.set_limit(list.limit().div_ceil(2));
            }
            if !attempts.next(true).await {
                return Err(busy_error());
            }
        }
    }

    async fn read_page<L: Listing>(
        &self,
        bucket: &BucketRef,
        list: &L,
        query: &ListQuery<L>,
    ) -> Result<Attempt<L::Page>> {
        let mut joined = JoinedPage::new(list.clone());
        // For each range that was read: its links at that time.
        let mut earlier: BTreeMap<OwnerKey, Links> = BTreeMap::new();
        let known = self.inner.range_maps.find(bucket);
        let mut home = None;
        while let Some((position, rest)) = joined.next_read() {
            let read = read_part(position.to_owned(), rest.clone(), query.clone());
            let Some(in_range) = self.read_name(bucket.clone(), position.to_owned(), read).await? else {
                return Ok(Attempt::Page(None));
            };
            let end = in_range.names().and_then(|names| names.to);
            home = Some(in_range.home());
            let InRange { owner, bucket: record, found: part } = *in_range;
            if record.range.is_none() && earlier.is_empty() {
                return Ok(Attempt::Page(Some(part.page)));
            }
            let is_ahead = |(peer, link): &(OwnerKey, LinkRecord)| {
                earlier.get(peer).is_some_and(|links| link.received_names > link_to(links, owner).sent)
            };
            // A range is read twice if it has gained names, and a rename within it needs no message.
            if part.has_lock || earlier.contains_key(&owner) || part.links.iter().any(is_ahead) {
                return Ok(Attempt::Conflict);
            }
            earlier.insert(owner, part.links);
            joined.add(part.page, end.as_deref());
        }
        if L::SHOWS_RENAMES
            && earlier.len() > 1
            && let Some(home) = home
            && self.may_have_moved_since(known, home, bucket).await
            && self.may_have_sent_indirectly(&earlier).await?
        {
            return Ok(Attempt::Conflict);
        }
        Ok(Attempt::Page(Some(joined.into_page())))
    }

    /// Returns `false` if no parcel was sent since `known` was the current map.
    async fn may_have_moved_since(&self, known: Option<Arc<KnownMap>>, home: BucketSpace, bucket: &BucketRef) -> bool {
        match (known, self.load_map(home, bucket).await) {
            (Some(known), Ok(Some(current))) => {
                known.home != home || known.map.epoch != current.map.epoch || !current.map.moves.is_empty()
            }
            _ => true,
        }
    }

    /// Returns whether a parcel or a rename that a range has sent since it was read may have had an effect on another
    /// range of the page, by way of a range outside it. That happens if the target of a rename moves on.
    async fn may_have_sent_indirectly(&self, page_ranges: &BTreeMap<OwnerKey, Links>) -> Result<bool> {
        for (&owner, before) in page_ranges {
            for (peer, link) in self.current_links(owner).await? {
                let sent_before = link_to(before, peer).sent;
                if link.sent == sent_before || page_ranges.contains_key(&peer) {
                    continue;
                }
                let onward = self.current_links(peer).await?;
                let has_received = link_to(&onward, owner).received_names > sent_before;
                if has_received && onward.iter().any(|(_, link)| link.sent > 0) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    async fn current_links(&self, owner: OwnerKey) -> Result<Links> {
        self.read(Route::Owner(owner), move |view| query::links(view, owner)).await
    }
}

fn link_to(links: &[(OwnerKey, LinkRecord)], peer: OwnerKey) -> LinkRecord {
    links.iter().find(|(to, _)| *to == peer).map(|(_, link)| *link).unwrap_or_default()
}

fn read_part<L: Listing>(
    position: String,
    list: L,
    query: ListQuery<L>,
) -> impl Fn(&dyn MetadataView, OwnerKey, &BucketRecord) -> Result<Part<L::Page>> + Send + Sync + 'static {
    move |view, owner, bucket| {
        let page = query(&RangeView::new(view, owner, bucket), owner, bucket, &list)?;
        if bucket.range.is_none() {
            return Ok(Part { page, has_lock: false, links: Vec::new() });
        }
        let has_lock = query::has_lock(view, owner, bucket, &covered_names(&list, &position, &page))?;
        let links = if L::SHOWS_RENAMES { query::links(view, owner)? } else { Vec::new() };
        Ok(Part { page, has_lock, links })
    }
}
