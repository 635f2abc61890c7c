//! Samples of buckets that are dropped.

use bytes::Bytes;

use super::{OWNER, REQUEST, Sample, samples_of};
use crate::bucket::ClearBucket;
use crate::command::{Change, Command};
use crate::id::{BucketId, UserId};
use crate::outcome::{Outcome, Refusal};
use crate::owner_change::OwnerChange;
use crate::system_change::SystemChange;

pub(super) fn samples() -> Vec<Sample> {
    let outcomes = vec![
        Outcome::BucketCleared { next: Some(Bytes::from_static(b"key")) },
        Outcome::BucketCleared { next: None },
        Outcome::Refused(Refusal::TooManyBuckets { max: 10_000 }),
        Outcome::Refused(Refusal::TooManyToCheck { max: 100_000 }),
    ];
    samples_of(Vec::new(), outcomes, commands())
}

fn commands() -> Vec<Command> {
    let (user, bucket) = (UserId(300), BucketId(3));
    let of_owner = [
        OwnerChange::DropBucket { bucket },
        OwnerChange::ClearBucket(ClearBucket { bucket, from: Bytes::from_static(b"key"), limit: 1_000 }),
    ];
    let of_system = [SystemChange::MarkDropped { user, bucket }, SystemChange::UnmarkDropped { user, bucket }];
    let changes = of_owner.map(|change| Change::Owner { owner: OWNER, change }).into_iter();
    let changes = changes.chain(of_system.map(Change::System));
    changes.map(|change| Command { request: REQUEST, retry: false, time_ms: 1_790_000_000_000, change }).collect()
}
