//! The disks of the running process, each of which is a node of the cluster: starting them, choosing one for a request,
//! connecting them to their peers, and stopping them.

pub(crate) mod any_node;
pub(crate) mod closing;
pub(crate) mod devices;
mod fingerprint;
pub(crate) mod host;
pub(crate) mod local_node;
pub(crate) mod master_key;
pub(crate) mod peers;
pub(crate) mod registration;
pub mod remotes;
pub(crate) mod roster;
