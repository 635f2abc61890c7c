//! What this node knows of the disks of the cluster: which work, which are slow, their free space and volume sizes.

pub(crate) mod conditions;
pub(crate) mod free_space;
pub(crate) mod latency;
pub(crate) mod volume_sizes;
