//! Keeps the blobs of release 0.1.0 safe until the migration has put them into volumes (docs/internals/volumes.md).
//! Until then they are on the voters of their owner's group. `passes` fetches those that a replica lacks, and
//! `backfills` tells a leader when a new replica has all of them. Both skip a group once it is migrated.
//!
//! The migration needs format level 2. A cluster with a dead node reaches that level only after the node is removed,
//! and for that its groups have to move with their blobs. So this module is needed as long as 0.1.0 can be upgraded.

pub(crate) mod backfills;
pub(crate) mod passes;
