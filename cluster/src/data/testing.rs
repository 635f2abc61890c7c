//! Disks, clocks and nodes for tests of the data path.

pub(crate) mod faulty_disk;
pub(crate) mod no_tiers;
pub(crate) mod set_clock;
pub(crate) mod test_nodes;
pub(crate) mod test_replica;
