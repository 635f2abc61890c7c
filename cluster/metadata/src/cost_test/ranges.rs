//! The commands of key ranges, in a bucket with many names.

use super::*;
use crate::bucket;
use crate::bucket_range::recovery::{RecoveryChange, Repair, Stage};
use crate::bucket_range::{BucketRange, Edge, Forward, Goal, ParcelLimit, RangeMove, Replaces, SettingsCopy, query};
use crate::key::BucketSpace;
use crate::object::command::WriteCondition;
use crate::testing::put_object;

const HOUR_MS: u64 = 60 * 60 * 1000;

/// The home of the divided bucket. No range gets this id.
pub(super) fn home() -> BucketSpace {
    BucketSpace::for_user(UserId::ROOT, BucketId::spread(30))
}

/// The range with the names from `upper/` on.
pub(super) fn upper() -> BucketSpace {
    home().sibling(BucketId::spread(1))
}

impl Proposal for (BucketSpace, OwnerChange) {
    fn change(self) -> Change {
        Change::Owner { owner: self.0.owner, change: self.1 }
    }
}

impl Proposal for (BucketSpace, RangeChange) {
    fn change(self) -> Change {
        (self.0, OwnerChange::ChangeRange(self.1)).change()
    }
}

impl Proposal for MapChange {
    fn change(self) -> Change {
        SystemChange::ChangeRangeMap { user: UserId::ROOT, home: home().bucket, change: self }.change()
    }
}

fn put(space: BucketSpace, name: &str) -> (BucketSpace, OwnerChange) {
    (space, OwnerChange::put_object(put_object(space.bucket, name)))
}

fn range_of(bed: &Bed, space: BucketSpace) -> BucketRange {
    *bucket::query::bucket_by_id(&bed.disk, space.owner, space.bucket).unwrap().unwrap().range.unwrap()
}

fn begin(bed: &mut Bed, source: BucketSpace, edge: Edge, goal: Goal) -> RangeMove {
    let begun = bed.flat(MapChange::BeginMove { source: source.bucket, edge, goal });
    let Outcome::MoveBegun(range_move) = begun else { panic!("{begun:?}") };
    range_move
}

#[track_caller]
fn deliver(bed: &mut Bed, from: BucketSpace, to: BucketSpace) {
    let (link, messages) = query::waiting_messages(&bed.disk, from.owner, to.owner).unwrap();
    bed.flat((
        to,
        RangeChange::Deliver { from: from.owner, first: link.acknowledged + 1, messages, are_abandoned: false },
    ));
    bed.flat((from, RangeChange::Acknowledge { to: to.owner, through: link.sent }));
}

/// Moves a few names in one parcel. The cost does not depend on the names that stay.
#[track_caller]
fn send_parcel(bed: &mut Bed, range_move: &RangeMove) {
    let source = home().sibling(range_move.source);
    let target = home().sibling(range_move.target);
    bed.flat((target, RangeChange::CheckSpace));
    bed.flat((target, RangeChange::CheckReserve));
    let step = RangeChange::StepMove {
        home: home().bucket,
        range_move: range_move.clone(),
        delivered: None,
        limit: ParcelLimit::FIRST,
    };
    let stepped = bed.flat((source, step));
    assert_eq!(stepped, Outcome::MoveStepped { more: false });
    deliver(bed, source, target);
}

pub(super) fn fill(bed: &mut Bed) {
    let spread = Some(home().bucket);
    bed.commit((
        home(),
        OwnerChange::CreateBucket { spread, name: any(), location: any(), object_lock: false, settings: None },
    ));
    for number in 0..bed.size {
        bed.commit(put(home(), &format!("key/{number:03}")));
    }
    let split = begin(bed, home(), Edge::Upper, Goal::Boundary("upper/".to_owned()));
    send_parcel(bed, &split);
    bed.flat(MapChange::FinishMove { epoch: split.epoch, kept: range_of(bed, home()).names });
    let measured = bed.costs.len();
    for number in 0..bed.size {
        bed.commit(put(upper(), &format!("upper/{number:03}")));
        rename(bed, &format!("key/{number:03}"), &format!("upper/renamed/{number:03}"));
        bed.commit(put(home(), &format!("key/{number:03}")));
    }
    // The small and the large group must record the same list of costs.
    bed.costs.truncate(measured);
}

fn rename(bed: &mut Bed, source: &str, target: &str) {
    let rename = OwnerChange::RenameObject {
        token: None,
        bucket: home().bucket,
        source: source.to_owned(),
        target: target.to_owned(),
        source_condition: WriteCondition::None,
        target_condition: WriteCondition::None,
        random: 1,
    };
    bed.flat((
        home(),
        RangeChange::Forward(Forward::new(RequestId(id(bed.requests)), upper(), &rename, Replaces::Seen(None))),
    ));
    deliver(bed, home(), upper());
    deliver(bed, upper(), home());
}

pub(super) fn measure(bed: &mut Bed) {
    bed.flat(put(home(), "new"));
    rename(bed, "new", "upper/new");
    bed.flat((home(), RangeChange::ReleaseLock { bucket: home().bucket, key: any(), forward: any() }));
    bed.time_ms += HOUR_MS;
    bed.linear((upper(), RangeChange::ForgetAnswers));
    moves(bed);
    reconciliation(bed);
    settings(bed);
}

fn moves(bed: &mut Bed) {
    let home_id = home().bucket;
    let split = begin(bed, home(), Edge::Lower, Goal::Entries(PAGE as u64));
    send_parcel(bed, &split);
    bed.flat((home(), RangeChange::StopMove { home: home_id, source: home_id, epoch: split.epoch }));
    bed.flat(MapChange::FinishMove { epoch: split.epoch, kept: range_of(bed, home()).names });

    let lower = home().sibling(split.target);
    let merge = begin(bed, lower, Edge::Upper, Goal::All);
    send_parcel(bed, &merge);
    bed.flat((lower, RangeChange::RetireRange { home: home_id, bucket: lower.bucket }));
    bed.flat(MapChange::FinishMove { epoch: merge.epoch, kept: None });
}

fn reconciliation(bed: &mut Bed) {
    let round = 1;
    let map = query::map(&bed.disk, UserId::ROOT, home().bucket).unwrap().unwrap();
    bed.flat(GroupChange::Recovery(RecoveryChange::Begin { round }));
    bed.flat(MapChange::KeepKeys { round, count: 1 });
    let repair = Repair::Extend { home: home().bucket, bucket: home().bucket, epoch: map.epoch, names: None };
    bed.flat((home(), RangeChange::Repair { round, repair }));
    bed.flat(MapChange::ReplaceMap { round, epoch: map.epoch, ranges: map.ranges });
    bed.flat(GroupChange::Recovery(RecoveryChange::Advance { round, stage: Stage::Done }));
}

fn settings(bed: &mut Bed) {
    let home_id = home().bucket;
    let version = |bed: &Bed| range_of(bed, home()).shared.version;
    bed.flat((home(), RangeChange::CloseBucket { home: home_id }));
    bed.flat((home(), RangeChange::OpenBucket { home: home_id, version: version(bed) }));
    let settings = SettingsCopy::read(&bed.disk, home()).unwrap().unwrap();
    bed.flat((upper(), RangeChange::AdoptSettings { bucket: upper().bucket, settings }));
    bed.flat((home(), RangeChange::ConfirmSettings { home: home_id, version: version(bed) }));

    bed.commit((home(), RangeChange::CloseBucket { home: home_id }));
    bed.flat((home(), RangeChange::DropHome { home: home_id, version: version(bed) }));
    bed.flat((upper(), RangeChange::DropRange { home: home_id, bucket: upper().bucket }));
    let epoch = query::map(&bed.disk, UserId::ROOT, home_id).unwrap().unwrap().epoch;
    bed.flat(MapChange::RemoveMap { epoch });
    for (to, link) in query::links(&bed.disk, home().owner).unwrap() {
        bed.flat((home(), RangeChange::DeleteKept { to, through: link.sent }));
    }
    bed.flat((home(), RangeChange::ForgetLinks));
    bed.flat(SystemChange::ChangeRangeMap { user: UserId(1 << 30), home: home_id, change: MapChange::ForgetUser });
}
