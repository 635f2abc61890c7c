//! Copies the settings of a bucket from its home to its other ranges.
//! Cost: linear in the size of the settings, and in the dead letters of destinations that were removed, up to a limit.
//! Invariant: only the home makes a new version, and no range goes back to an older one.

use bytes::Bytes;
use onggi_types::format::Record;

use crate::apply::{Decision, Draft};
use crate::bucket::draft::BucketDraft;
use crate::bucket::{self, BucketRecord, OwnerRecord, quota};
use crate::bucket_range::recovery::Stage;
use crate::bucket_range::{BucketRange, Heirs, RangeHomeRecord, Refill, SharedState};
use crate::error::Result;
use crate::field::Field;
use crate::key::{BucketSpace, OwnerSpace};
use crate::outcome::{Outcome, Refusal};
use crate::replication::DestinationId;
use crate::replication::apply::{marks, rows};
use crate::replication::marks::ClockRange;
use crate::view::MetadataView;

/// The most resyncs of one destination that are remembered. Older ones are merged, which makes them send more.
const REFILLS_MAX: usize = 4;

/// The stored records that all ranges of a bucket have alike.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct SettingsCopy {
    /// A `BucketRecord` with a `BucketRange`.
    bucket: Bytes,
    policy: Option<Bytes>,
    lifecycle: Option<Bytes>,
    notifications: Option<Bytes>,
    replication: Option<Bytes>,
}

impl SettingsCopy {
    /// Returns `None` if there is no such bucket.
    pub fn read(view: &dyn MetadataView, space: BucketSpace) -> Result<Option<Self>> {
        let Some(bucket) = view.get(&space.bucket())? else { return Ok(None) };
        Ok(Some(Self {
            bucket,
            policy: view.get(&space.policy())?,
            lifecycle: view.get(&space.lifecycle())?,
            notifications: view.get(&space.notifications())?,
            replication: view.get(&space.replication())?,
        }))
    }

    /// Returns the record of the range that the settings were read from.
    pub fn bucket(&self) -> Result<BucketRecord> {
        Ok(BucketRecord::from_bytes(&self.bucket)?)
    }

    /// Like `bucket`, for `apply`, where an error would stop the group.
    fn bucket_or_refusal(&self) -> Result<BucketRecord, Refusal> {
        self.bucket().map_err(|_| Refusal::InvalidMove)
    }
}

/// Takes over newer settings, and begins their new resyncs. It creates the range, unless the range has ended.
pub(super) fn adopt(draft: &mut Draft<'_>, space: BucketSpace, copy: &SettingsCopy) -> Decision<()> {
    let mut record = copy.bucket_or_refusal()?;
    let BucketRange { home, shared, .. } = *record.range.take().ok_or(Refusal::InvalidMove)?;
    let home_key = OwnerSpace(space.owner).range_home();
    let range = match bucket::query::bucket_by_id(draft.view(), space.owner, space.bucket)? {
        // After a recovery, the home may have lost settings that other ranges have.
        Some(_) if space.bucket == home && draft.recovery.stage != Stage::Bounds => return Ok(()),
        None if space.bucket == home => return Ok(()),
        Some(existing) => match existing.range {
            Some(range) if range.shared.version < shared.version => *range,
            _ => return Ok(()),
        },
        None if draft.exists(&home_key)? => return Ok(()),
        None => {
            bucket::apply::create_spread(draft, space, &record.name, &record.location, false)?;
            draft.put(home_key, &RangeHomeRecord { home });
            let shared = shared.clone();
            BucketRange {
                home,
                names: None,
                bounds_epoch: 0,
                heirs: Heirs::default(),
                move_epoch: 0,
                moving: None,
                locked_names: 0,
                shared,
                confirmed_version: 0,
                partial: None,
            }
        }
    };
    let is_new = |refill: &&Refill| refill.version > range.shared.version;
    let refills: Vec<Refill> = shared.refills.iter().filter(is_new).copied().collect();
    let range = Some(Box::new(BucketRange { shared, ..range }));
    draft.put(space.bucket(), &BucketRecord { id: space.bucket, range, ..record });
    for (key, value) in [
        (space.policy(), &copy.policy),
        (space.lifecycle(), &copy.lifecycle),
        (space.notifications(), &copy.notifications),
        (space.replication(), &copy.replication),
    ] {
        match value {
            Some(value) => draft.put_stored(key, value.clone()),
            None => draft.delete_if_present(key)?,
        }
    }
    let mut bucket = BucketDraft::open_objects(draft, space.owner, space.bucket)?;
    if bucket.rules.is_some() {
        rows::drop_orphaned_dead_letters(&mut bucket)?;
    }
    for Refill { destination, with_replicas, repair, .. } in refills {
        let Some(destination) = bucket.rules.as_ref().and_then(|rules| rules.refill_id(destination)) else { continue };
        match repair {
            Some(versions) => marks::begin_repair_of(&mut bucket, destination, versions)?,
            None => drop(rows::begin(&mut bucket, destination, with_replicas)?),
        }
    }
    Ok(())
}

/// Creates a home without names from the settings of another range. Does nothing if another bucket has its id or its name.
pub(super) fn create_home(draft: &mut Draft<'_>, home: BucketSpace, copy: &SettingsCopy) -> Decision<()> {
    let BucketRecord { name, .. } = copy.bucket_or_refusal()?;
    if draft.exists(&home.bucket())?
        || draft.exists(&home.dropped())?
        || bucket::query::bucket(draft.view(), home.owner, &name)?.is_some()
    {
        return Ok(());
    }
    let owner: OwnerRecord = draft.get(&OwnerSpace(home.owner).owner())?.unwrap_or_default();
    if home.bucket.is_spread() {
        quota::cache_total_if_many_keys(draft, home)?;
    }
    let range = BucketRange {
        names: None,
        shared: SharedState::default(),
        confirmed_version: 0,
        ..BucketRange::whole(home.bucket)
    };
    let empty = BucketRecord::new(home.bucket, name, draft.time_ms);
    bucket::apply::insert(draft, home.owner, owner, &BucketRecord { range: Some(Box::new(range)), ..empty });
    adopt(draft, home, copy)
}

/// Changes the state of a range. Does nothing for a bucket that was never divided.
fn update(draft: &mut Draft<'_>, space: BucketSpace, change: impl FnOnce(&mut BucketRange)) -> Decision<Outcome> {
    let mut record: BucketRecord = draft.get(&space.bucket())?.ok_or(Refusal::NoSuchBucket)?;
    if let Some(range) = &mut record.range {
        change(range);
        draft.put(space.bucket(), &record);
    }
    Ok(Outcome::Done)
}

/// Notes that a command has changed the settings at the home.
pub(super) fn raise_version(draft: &mut Draft<'_>, home: BucketSpace) -> Decision<()> {
    update(draft, home, |range| range.shared.version += 1).map(drop)
}

pub(super) fn confirm(draft: &mut Draft<'_>, home: BucketSpace, version: u64) -> Decision<Outcome> {
    update(draft, home, |range| range.confirmed_version = range.confirmed_version.max(version))
}

pub(super) fn close(draft: &mut Draft<'_>, home: BucketSpace) -> Decision<Outcome> {
    update(draft, home, |range| {
        range.shared.version += u64::from(!range.shared.is_closed);
        range.shared.is_closed = true;
    })
}

pub(super) fn open(draft: &mut Draft<'_>, home: BucketSpace, version: u64) -> Decision<Outcome> {
    update(draft, home, |range| {
        if range.shared.version <= version {
            range.shared.version = version + 1;
            range.shared.is_closed = false;
        }
    })
}

impl BucketDraft<'_, '_> {
    /// Makes the other ranges begin a resync that begins here. Does nothing unless this is the home of a divided bucket.
    pub(crate) fn share_refill(&mut self, destination: DestinationId, with_replicas: bool, repair: Option<ClockRange>) {
        let Some(mut range) = self.record.range.as_deref().filter(|range| range.home == self.record.id).cloned() else {
            return;
        };
        range.shared.version += 1;
        let refills = &mut range.shared.refills;
        refills.retain(|refill| self.has_destination(refill.destination));
        refills.push(Refill { version: range.shared.version, destination, with_replicas, repair });
        let positions: Vec<usize> = (0..refills.len()).filter(|at| refills[*at].destination == destination).collect();
        if let [oldest, next, ..] = positions[..]
            && positions.len() > REFILLS_MAX
        {
            let older = refills[oldest];
            let newer = &mut refills[next];
            newer.with_replicas |= older.with_replicas;
            newer.repair = newer.repair.zip(older.repair).map(|(newer, older)| newer.union(older));
            refills.remove(oldest);
        }
        self.put_range(range);
    }
}
