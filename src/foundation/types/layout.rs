//! The operator's settings for the layout of data. `onggi-cluster` decides what they mean for a given set of disks.

use std::ops::RangeInclusive;

/// The erasure code of new large bodies, as the operator sets it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Code {
    /// The code is chosen by the number of disks or hosts (`placement::volumes`).
    #[default]
    Auto,
    Copies,
    /// Exactly this code, within `Code::DATA_SHARDS` and `Code::PARITY_SHARDS`.
    Shards {
        data: u8,
        parity: u8,
    },
    /// This many parity shards, and as many data shards as the disks allow. It is MinIO's `EC:N`.
    Parity(u8),
}

impl Code {
    pub const DATA_SHARDS: RangeInclusive<u8> = 2..=12;
    pub const PARITY_SHARDS: RangeInclusive<u8> = 2..=4;
    /// The most data shards of a code that the operator has not asked for.
    pub const AUTO_DATA_SHARDS_MAX: u8 = 8;

    pub fn data_shards_max(self) -> u8 {
        match self {
            Self::Auto | Self::Parity(_) => *Self::DATA_SHARDS.end(),
            Self::Copies => 0,
            Self::Shards { data, .. } => data,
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
    Three,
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
