//! Opens a consistent cut of a user who has key ranges: one state of each of the user's groups, such that no state has
//! the effect of a step whose cause another state lacks (docs/internals/backup.md).
//!
//! Invariant: in a cut, each message between two keys either waits at its sender or has taken effect at its receiver.
//! The marks of other regions are older than every state, so none covers a version that a key range lacks.
//! A partial cut may also have contradictions, which the restore reconciles.

mod opener;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::try_join_all;
use onggi_types::format::Record;
use tokio::time::Instant;

use crate::backup::cut::opener::Opener;
use crate::backup::ranges::{MissingNames, gaps};
use crate::client::{HeldView, MetadataClient, Route};
use crate::error::{Error, ErrorKind, Result};
use crate::id::{OwnerKey, UserId};
use crate::metadata::bucket_range::message::LinkRecord;
use crate::metadata::bucket_range::{NameRange, query};
use crate::metadata::key::{self, BucketSpace, Key, OwnerSpace, OwnerTableKey};
use crate::metadata::membership::RangeRecord;
use crate::metadata::owner_change::OwnerChange;
use crate::metadata::view::{KeyRange, MetadataView};
use crate::metadata::{account, bucket, spread};

const ATTEMPTS_MAX: u32 = 32;
const ATTEMPT_PAUSE: Duration = Duration::from_millis(50);
/// How often the views that wait for their turn are read. Another node closes a view after half a minute without reads.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(5);

/// The sender and the receiver of messages.
type Direction = (OwnerKey, OwnerKey);

/// The stored marks of divided buckets, by the keys of their rows.
type StoredMarks = BTreeMap<Vec<u8>, Option<Bytes>>;

/// Which groups of the user a cut must have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Extent {
    Whole,
    /// Those that can be read, even if they wait for a reconciliation.
    Partial,
}

/// One state of the user's keys in one group.
pub(super) struct GroupView {
    pub(super) keys: RangeRecord,
    pub(super) view: HeldView,
}

pub(super) struct Cut {
    /// The groups that were not read yet, in the order of their keys.
    waiting: VecDeque<GroupView>,
    kept_alive_at: Instant,
    corrections: Arc<Corrections>,
    /// The names that no state of a partial cut holds.
    pub(super) missing: Vec<MissingNames>,
}

/// How the rows of a backup differ from those in the states.
#[derive(Default)]
pub(super) struct Corrections {
    /// The number of the last message that has taken effect, wherever its sender still has such messages.
    received: BTreeMap<Direction, u64>,
    /// The marks as they were before the first view was opened.
    marks: StoredMarks,
}

/// What the states say about the steps between their keys.
#[derive(Default)]
struct Facts {
    /// By the key that has the record, and its peer.
    links: BTreeMap<(OwnerKey, OwnerKey), LinkRecord>,
    /// The home of each bucket and range, and the version of its settings, which is 0 if it was never divided.
    buckets: BTreeMap<BucketSpace, (BucketSpace, u64)>,
    /// The homes of divided buckets that have marks.
    marked_homes: BTreeSet<BucketSpace>,
    /// The names that the ranges of each bucket hold, by the bucket's name.
    held: BTreeMap<String, Vec<NameRange>>,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Conflict {
    Messages { direction: Direction, acknowledged: u64, received: u64, sent: u64 },
    LostParcels { direction: Direction, received: u64 },
    Settings { range: BucketSpace, version: u64, home_version: u64 },
}

impl Conflict {
    /// Returns whether a reconciliation leaves this conflict in the records. A receiver that has lost messages which
    /// are not kept stays behind its sender until the next one. That is harmless, because it accepts any higher number.
    fn outlasts_reconciliation(&self) -> bool {
        matches!(self, Self::Messages { acknowledged, received, .. } if received < acknowledged)
    }
}

impl Cut {
    /// For a whole cut, the caller must have checked that no group of the user waits for a reconciliation.
    pub(super) async fn open(metadata: &MetadataClient, user: UserId, extent: Extent) -> Result<Self> {
        // A bucket that is created after its group's view was opened is not missing.
        let expected_buckets = match extent {
            Extent::Whole => Vec::new(),
            Extent::Partial => bucket_names(metadata, user).await?,
        };
        let mut opener = Opener::new(metadata, user, extent);
        let mut earlier = BTreeSet::new();
        let mut marked_homes = BTreeSet::new();
        for _ in 0..ATTEMPTS_MAX {
            let mut marks = read_marks(metadata, &marked_homes).await?;
            let opened_at = Instant::now();
            if let Some((views, facts)) = opener.open_views().await? {
                let mut conflicts = facts.conflicts();
                conflicts.retain(|conflict| !opener.lacks_a_side_of(conflict));
                // A state that was only opened too early has caught up by the next attempt. The same conflict again
                // is part of the records: a recovery without a majority has discarded writes.
                if conflicts.is_subset(&earlier) && facts.marked_homes.is_subset(&marked_homes) {
                    if extent == Extent::Whole && !conflicts.iter().all(Conflict::outlasts_reconciliation) {
                        tracing::warn!(user = user.0, ?conflicts, "key ranges contradict each other");
                        return Err(metadata.report_contradiction().await);
                    }
                    let missing = facts.missing_names(expected_buckets);
                    if extent == Extent::Partial {
                        // Without its marks, a restored bucket gets everything from the other regions again.
                        marks.values_mut().for_each(|stored| *stored = None);
                    }
                    let corrections = Arc::new(Corrections { received: facts.received(), marks });
                    return Ok(Self { waiting: views.into(), kept_alive_at: opened_at, corrections, missing });
                }
                earlier = conflicts;
                marked_homes = facts.marked_homes;
            }
            tokio::time::sleep(ATTEMPT_PAUSE).await;
        }
        let context = "the key ranges of the user's buckets change too fast to be read in one state: try again later";
        Err(Error::new(ErrorKind::Unavailable, context))
    }

    pub(super) fn next_group(&mut self) -> Option<GroupView> {
        self.waiting.pop_front()
    }

    pub(super) fn corrections(&self) -> Arc<Corrections> {
        self.corrections.clone()
    }

    /// Keeps the views of the later groups open. Call it before each read of the current group.
    pub(super) async fn keep_alive(&mut self) -> Result<()> {
        if self.kept_alive_at.elapsed() >= KEEP_ALIVE_INTERVAL {
            self.kept_alive_at = Instant::now();
            let reads: Vec<_> = self.waiting.iter_mut().map(GroupView::touch).collect();
            try_join_all(reads).await?;
        }
        Ok(())
    }
}

impl GroupView {
    async fn open(metadata: &MetadataClient, keys: RangeRecord) -> Result<Self> {
        Ok(Self { keys, view: metadata.hold_view(Route::Owner(keys.first)).await? })
    }

    async fn facts(&mut self) -> Result<Facts> {
        let keys = self.keys;
        self.view.read(move |view| Facts::read(view, keys)).await
    }

    async fn touch(&mut self) -> Result<()> {
        let owner = self.keys.first;
        self.view.read(move |view| view.get(&OwnerSpace(owner).owner()).map(drop)).await
    }
}

async fn read_marks(metadata: &MetadataClient, homes: &BTreeSet<BucketSpace>) -> Result<StoredMarks> {
    let mut marks = StoredMarks::new();
    for &home in homes {
        let stored = metadata.read(Route::Owner(home.owner), move |view| view.get(&home.marks())).await?;
        marks.insert(home.marks(), stored);
    }
    Ok(marks)
}

async fn bucket_names(metadata: &MetadataClient, user: UserId) -> Result<Vec<String>> {
    let read = move |view: &dyn MetadataView| account::query::confirmed_bucket_names(view, user, |_| true);
    Ok(metadata.read(Route::System, read).await?.into_iter().map(|(name, _)| name).collect())
}

impl Facts {
    fn read(view: &dyn MetadataView, keys: RangeRecord) -> Result<Self> {
        let mut facts = Self::default();
        for owner in spread::keys_in(view, keys)? {
            facts.links.extend(query::links(view, owner)?.into_iter().map(|(peer, link)| ((owner, peer), link)));
            for record in bucket::query::buckets(view, owner, "", None, usize::MAX)? {
                let space = BucketSpace::new(owner, record.id);
                let version = record.range.as_ref().map_or(0, |range| range.shared.version);
                facts.buckets.insert(space, (space.sibling(record.home_id()), version));
                if record.range.is_some() && view.get(&space.marks())?.is_some() {
                    facts.marked_homes.insert(space);
                }
                let names = record.range.map_or(Some(NameRange::ALL), |range| range.names);
                facts.held.entry(record.name).or_default().extend(names);
            }
        }
        Ok(facts)
    }

    fn extend(&mut self, other: Self) {
        self.links.extend(other.links);
        self.buckets.extend(other.buckets);
        self.marked_homes.extend(other.marked_homes);
        for (bucket, names) in other.held {
            self.held.entry(bucket).or_default().extend(names);
        }
    }

    fn missing_names(&self, buckets: Vec<String>) -> Vec<MissingNames> {
        let mut missing = Vec::new();
        for bucket in buckets {
            let gaps = gaps(self.held.get(&bucket).into_iter().flatten());
            missing.extend(gaps.into_iter().map(|names| MissingNames { bucket: bucket.clone(), names }));
        }
        missing
    }

    fn link(&self, owner: OwnerKey, peer: OwnerKey) -> LinkRecord {
        self.links.get(&(owner, peer)).copied().unwrap_or_default()
    }

    fn divided_homes(&self) -> Vec<BucketSpace> {
        let homes = self.buckets.iter().filter(|(space, (home, version))| *space == home && *version > 0);
        homes.map(|(space, _)| *space).collect()
    }

    fn conflicts(&self) -> BTreeSet<Conflict> {
        let mut conflicts = BTreeSet::new();
        for (from, to) in self.links.keys().flat_map(|&(owner, peer)| [(owner, peer), (peer, owner)]) {
            let at_sender @ LinkRecord { acknowledged, sent, .. } = self.link(from, to);
            let received = self.link(to, from).received;
            if at_sender.kept_numbers().is_some_and(|kept| received < *kept.end()) {
                conflicts.insert(Conflict::LostParcels { direction: (from, to), received });
            } else if !(acknowledged..=sent).contains(&received) {
                conflicts.insert(Conflict::Messages { direction: (from, to), acknowledged, received, sent });
            }
        }
        for (&range, &(home, version)) in &self.buckets {
            if let Some(&(_, home_version)) = self.buckets.get(&home)
                && home_version < version
            {
                conflicts.insert(Conflict::Settings { range, version, home_version });
            }
        }
        conflicts
    }

    /// A partial cut has the kept parcels that their receivers lack, and the restore delivers them again.
    fn received(&self) -> BTreeMap<Direction, u64> {
        let mut ahead = BTreeMap::new();
        for (&(from, to), link) in &self.links {
            let received = self.link(to, from).received.min(link.sent);
            if received > link.acknowledged || link.kept_numbers().is_some() {
                ahead.insert((from, to), received);
            }
        }
        ahead
    }
}

impl Corrections {
    /// Returns the parts of a range that a backup reads, which are all but the received messages. Such a message no longer
    /// holds a reference, so its blobs may be freed already. A key may also keep gigabytes of them.
    pub(super) fn without_received(&self, range: &KeyRange) -> Vec<KeyRange> {
        let mut parts = Vec::new();
        let mut rest = range.clone();
        for (&(from, to), &received) in &self.received {
            let first_message = OwnerSpace(from).message(to, 0);
            parts.push(KeyRange { from: rest.from.clone(), to: first_message.min(rest.to.clone()) });
            rest = rest.starting_at(OwnerSpace(from).message(to, received + 1));
        }
        parts.push(rest);
        parts.retain(|part| part.from < part.to);
        parts
    }

    /// Returns the value that a row has in the backup, or `None` if it is left out.
    pub(super) fn apply(&self, row_key: &[u8], value: &[u8]) -> Result<Option<Bytes>> {
        if let Some(earlier) = self.marks.get(row_key) {
            return Ok(earlier.clone());
        }
        if !self.received.is_empty()
            && let Key::Owner(from, OwnerTableKey::Link(to)) = key::parse(row_key)?
            && let Some(&received) = self.received.get(&(from, to))
        {
            let link = LinkRecord::from_bytes(value)?.without_messages_through(received);
            return Ok(Some(link.to_bytes_at(OwnerChange::KEY_RANGES_LEVEL)));
        }
        Ok(Some(Bytes::copy_from_slice(value)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::BucketId;

    const SENDER: OwnerKey = OwnerKey(1);
    const RECEIVER: OwnerKey = OwnerKey(2);

    /// A key has no link until it has sent or received a message.
    fn facts(acknowledged: u64, received: u64, sent: u64) -> Facts {
        let links = [
            ((SENDER, RECEIVER), LinkRecord { sent, acknowledged, ..LinkRecord::default() }),
            ((RECEIVER, SENDER), LinkRecord { received, ..LinkRecord::default() }),
        ];
        let links = links.into_iter().filter(|(_, link)| *link != LinkRecord::default()).collect();
        Facts { links, ..Facts::default() }
    }

    #[test]
    fn a_cut_has_no_message_that_is_lost_or_was_never_sent() {
        for (acknowledged, received, sent) in [(0, 0, 0), (0, 0, 2), (1, 2, 3), (2, 2, 2)] {
            assert!(facts(acknowledged, received, sent).conflicts().is_empty());
        }
        for (acknowledged, received, sent) in [(0, 1, 0), (1, 0, 1), (2, 1, 3), (1, 3, 2)] {
            let expected = Conflict::Messages { direction: (SENDER, RECEIVER), acknowledged, received, sent };
            assert_eq!(facts(acknowledged, received, sent).conflicts(), BTreeSet::from([expected]));
        }
    }

    #[test]
    fn a_backup_reads_every_row_but_the_received_messages() {
        let received = BTreeMap::from([((SENDER, RECEIVER), 2), ((RECEIVER, SENDER), 1)]);
        let corrections = Corrections { received, ..Corrections::default() };
        let [sender, receiver] = [SENDER, RECEIVER].map(OwnerSpace);
        let rows = [
            sender.link(RECEIVER),
            sender.message(RECEIVER, 2),
            sender.message(RECEIVER, 3),
            receiver.message(SENDER, 1),
            receiver.first_bucket(),
        ];
        let read = |range: KeyRange| {
            let parts = corrections.without_received(&range);
            rows.each_ref().map(|row| parts.iter().filter(|part| part.bounds().contains(&row.as_slice())).count())
        };
        assert_eq!(read(OwnerSpace::everyone()), [1, 0, 1, 0, 1]);
        assert_eq!(read(sender.all()), [1, 0, 1, 0, 0]);
        assert_eq!(read(receiver.all()), [0, 0, 0, 0, 1]);
    }

    #[test]
    fn a_cut_has_no_range_with_newer_settings_than_its_home() {
        let [home, range] = [1, 2].map(|number| BucketSpace::for_user(UserId::ROOT, BucketId::spread(number)));
        for (version, conflicts) in [(1, 0), (2, 0), (3, 1)] {
            let buckets = BTreeMap::from([(home, (home, 2)), (range, (home, version))]);
            assert_eq!(Facts { buckets, ..Facts::default() }.conflicts().len(), conflicts);
        }
    }
}
