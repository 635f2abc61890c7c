//! The operator's settings for the layout of data. `onggi-cluster` decides what they mean for a given set of disks.

use std::ops::RangeInclusive;

/// The erasure code of new large bodies, as the operator sets it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Code {
    /// The code is chosen by the number of disks or hosts (`placement::volumes`).
    #[default]
    Auto,
    Copies,
    /// This many data shards, within `Code::DATA_SHARDS`, and two parity shards.
    Shards(u8),
}

impl Code {
    pub const DATA_SHARDS: RangeInclusive<u8> = 2..=8;

    pub fn data_shards_max(self) -> u8 {
        match self {
            Self::Auto => *Self::DATA_SHARDS.end(),
            Self::Copies => 0,
            Self::Shards(data) => data,
        }
    }
}

/// How many disks or machines may fail at once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Tolerance {
    #[default]
    Auto,
    One,
    Two,
}

/// Whether new buckets get a key of their own (docs/internals/partitions.md).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SpreadBuckets {
    /// Buckets are spread if the cluster has more than one disk.
    #[default]
    Auto,
    Always,
    Never,
}
