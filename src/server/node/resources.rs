//! The resources of the process: file descriptors, the shares of clients, and freed memory.

pub(crate) mod descriptors;
pub(crate) mod memory_release;
pub(crate) mod shares;
