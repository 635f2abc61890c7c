//! Samples of bucket policies.

use super::{OWNER, REQUEST, Sample, samples_of};
use crate::bucket::{BucketPolicyRecord, BucketSetting, Ownership, PublicAccessBlock};
use crate::command::{Change, Command};
use crate::id::BucketId;
use crate::owner_change::OwnerChange;

pub(super) fn samples() -> Vec<Sample> {
    let document = || r#"{"Statement":[]}"#.to_owned();
    let bucket = BucketId(3);
    let block = Some(PublicAccessBlock { block_public_policy: true, ..PublicAccessBlock::default() });
    let changes = [
        OwnerChange::SetBucketSetting { bucket, setting: BucketSetting::Policy(document()) },
        OwnerChange::SetBucketSetting { bucket, setting: BucketSetting::PublicAccessBlock(block) },
        OwnerChange::SetBucketSetting {
            bucket,
            setting: BucketSetting::OwnershipControls(Ownership::BucketOwnerEnforced),
        },
    ];
    let commands = changes
        .into_iter()
        .map(|change| Command::new(REQUEST, 1_790_000_000_000, Change::Owner { owner: OWNER, change }));
    let record = BucketPolicyRecord {
        document: document(),
        public_access_block: block,
        ownership: Ownership::BucketOwnerEnforced,
        ..BucketPolicyRecord::default()
    };
    samples_of(vec![Sample::from_record("bucket policy", &record)], Vec::new(), commands.collect())
}
