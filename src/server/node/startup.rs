//! What a start does before the process serves requests: it examines the data directories, finds or creates the identity
//! of each disk, joins a cluster, and turns the configuration into the options of each component.

pub(crate) mod directories;
pub(crate) mod first_start;
pub(crate) mod identity;
pub(crate) mod import;
pub(crate) mod join;
pub(crate) mod late_disks;
pub(crate) mod member;
pub(crate) mod mounts;
pub(crate) mod options;
pub(crate) mod setup;
pub(crate) mod sftp;
pub(crate) mod welcome;
