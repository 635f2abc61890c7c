//! Counts the versions of each bucket whose bytes lie in each tier, and sums them up for the status.
//! Cost: one row is read and written by a command that adds or removes such a version. `dependents` is linear in the
//! buckets, and reads a limited number of the rows of their queues.
//! Invariant: the counts are the sums over the versions whose `Tiering` names a tier, and the row exists only while there
//! are any.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use onggi_types::format;

use super::TierId;
use crate::bucket;
use crate::bucket::draft::{BucketDraft, signed};
use crate::error::Result;
use crate::field::{Field, Record};
use crate::id::OwnerKey;
use crate::key::BucketSpace;
use crate::object::{VersionKind, VersionRecord};
use crate::replication::query::rows;
use crate::transition::MoveRecord;
use crate::view::{MetadataView, record};

/// The most rows of the queues that are counted in one group.
pub const WAITING_MAX: usize = 10_000;
/// The most buckets that are named for one tier.
pub const BUCKETS_MAX: usize = 100;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Field)]
pub struct TierCount {
    pub tier: TierId,
    pub versions: u64,
    /// The plain size.
    pub bytes: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Field, Record)]
#[record("tier counts record")]
pub struct TierCountsRecord {
    pub tiers: Vec<TierCount>,
}

#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub struct DependentBucket {
    pub name: String,
    pub count: TierCount,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub struct WaitingMoves {
    pub route: MoveRecord,
    pub versions: u64,
}

/// What some groups have in the tiers, and what is on its way.
#[derive(Clone, Debug, Default, PartialEq, Eq, Field, Record)]
#[record("dependents of tiers")]
pub struct Dependents {
    pub totals: TierCountsRecord,
    /// The largest buckets of each tier, the largest first.
    pub buckets: Vec<DependentBucket>,
    pub waiting: Vec<WaitingMoves>,
}

impl TierCountsRecord {
    pub fn get(&self, tier: TierId) -> TierCount {
        self.tiers.iter().copied().find(|count| count.tier == tier).unwrap_or(TierCount { tier, versions: 0, bytes: 0 })
    }

    /// It saturates, because an error would stop the group.
    fn add(&mut self, tier: TierId, versions: i64, bytes: i64) {
        let before = self.get(tier);
        let versions = before.versions.saturating_add_signed(versions);
        self.tiers.retain(|other| other.tier != tier);
        if versions > 0 {
            self.tiers.push(TierCount { tier, versions, bytes: before.bytes.saturating_add_signed(bytes) });
            self.tiers.sort_by_key(|count| count.tier);
        }
    }

    pub(crate) fn add_count(&mut self, count: TierCount) {
        self.add(count.tier, signed(count.versions), signed(count.bytes));
    }
}

impl Dependents {
    /// Joins the figures of several groups. The key ranges of a bucket become one entry.
    pub fn join(parts: impl IntoIterator<Item = Self>) -> Self {
        let mut totals = TierCountsRecord::default();
        let mut by_name = BTreeMap::<String, TierCountsRecord>::new();
        let mut by_route = BTreeMap::<MoveRecord, u64>::new();
        for part in parts {
            part.totals.tiers.into_iter().for_each(|count| totals.add_count(count));
            for DependentBucket { name, count } in part.buckets {
                by_name.entry(name).or_default().add_count(count);
            }
            for WaitingMoves { route, versions } in part.waiting {
                *by_route.entry(route).or_default() += versions;
            }
        }
        let mut buckets = Vec::new();
        for (name, counts) in by_name {
            buckets.extend(counts.tiers.into_iter().map(|count| DependentBucket { name: name.clone(), count }));
        }
        buckets.sort_by_key(|bucket| Reverse(bucket.count.bytes));
        let mut named = BTreeMap::<TierId, usize>::new();
        buckets.retain(|bucket| {
            let named = named.entry(bucket.count.tier).or_default();
            *named += 1;
            *named <= BUCKETS_MAX
        });
        let waiting = by_route.into_iter().map(|(route, versions)| WaitingMoves { route, versions }).collect();
        Self { totals, buckets, waiting }
    }
}

/// Returns what the buckets under these keys have in tiers.
pub fn dependents(view: &dyn MetadataView, owners: &[OwnerKey]) -> Result<Dependents> {
    let mut found = Dependents::default();
    for owner in owners {
        for bucket in bucket::query::buckets(view, *owner, "", None, usize::MAX)? {
            let space = BucketSpace::new(*owner, bucket.id);
            let counts: TierCountsRecord = record(view, &space.tier_counts())?.unwrap_or_default();
            for count in counts.tiers {
                found.totals.add_count(count);
                found.buckets.push(DependentBucket { name: bucket.name.clone(), count });
            }
            let read = |_, value: &[u8]| -> Result<WaitingMoves> {
                Ok(WaitingMoves { route: format::Record::from_bytes(value)?, versions: 1 })
            };
            let limit = WAITING_MAX - found.waiting.len();
            found.waiting.extend(rows(view, &crate::transition::queue::waiting_rows(space), limit, read)?);
        }
    }
    Ok(Dependents::join([found]))
}

impl BucketDraft<'_, '_> {
    /// Adds a version to the counts of its tier, or subtracts it. `store_tier_counts` writes them.
    pub(crate) fn count_in_tier(&mut self, record: &VersionRecord, sign: i64) {
        if let (Some(tier), VersionKind::Object(object)) = (record.tier(), &record.kind) {
            self.tier_changes.push((tier, sign, sign * signed(object.bytes)));
        }
    }

    pub(crate) fn store_tier_counts(&mut self) -> Result<()> {
        if self.tier_changes.is_empty() {
            return Ok(());
        }
        let key = self.space.tier_counts();
        let mut counts: TierCountsRecord = self.draft.get(&key)?.unwrap_or_default();
        for (tier, versions, bytes) in self.tier_changes.drain(..) {
            counts.add(tier, versions, bytes);
        }
        if counts.tiers.is_empty() {
            self.draft.delete(key);
        } else {
            self.draft.put(key, &counts);
        }
        Ok(())
    }
}
