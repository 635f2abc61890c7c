//! Samples of volumes.

use super::{REQUEST, Sample, samples_of};
use crate::command::{Change, Command};
use crate::id::{GroupId, NodeId, OwnerKey, VolumeId};
use crate::membership::RangeRecord;
use crate::outcome::{Outcome, Refusal};
use crate::system_change::SystemChange;
use crate::volume::{Holds, VolumeRecord};

const OWNERS: RangeRecord = RangeRecord { first: OwnerKey(1), last: OwnerKey(1 << 63) };

pub(super) fn samples() -> Vec<Sample> {
    let record = |holds| VolumeRecord {
        volume: VolumeId(300),
        seats: vec![NodeId(1), NodeId(300)],
        target: vec![NodeId(2)],
        step: 300,
        holds,
        data_shards: 8,
    };
    let records = vec![
        Sample::of("volume: new", &record(Holds::New)),
        Sample::of("volume: old", &record(Holds::Old { owners: OWNERS, part: 1, parts: 16 })),
    ];
    let refusals = [Refusal::StaleVolume, Refusal::InvalidVolume, Refusal::NodeHoldsVolumes { volumes: 300 }];
    samples_of(records, refusals.map(Outcome::Refused).into(), commands())
}

fn commands() -> Vec<Command> {
    let volume = VolumeId(300);
    let changes = [
        SystemChange::CreateVolumes { last: volume, data_shards: 8, seats: vec![vec![NodeId(1), NodeId(300)]] },
        SystemChange::DetachBytes { group: GroupId(300), owners: OWNERS, parts: 16 },
        SystemChange::SetVolumeTarget { volume, target: vec![NodeId(300)], expected_step: 299 },
        SystemChange::TakeSeat { volume, node: NodeId(300), expected_step: 299 },
    ];
    let command = |change| Command { request: REQUEST, retry: false, time_ms: 1_790_000_000_000, change };
    changes.map(Change::System).map(command).into()
}
