//! Settings of the SFTP listener.

use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::path::PathBuf;

use crate::gateway::at_least_one;
use crate::section::section;

section! {
    /// [SFTP](../files/sftp.md), for drives and buckets.
    SftpConfig in "sftp" {
        /// Address for SFTP connections, like `0.0.0.0:2222`. If empty, SFTP is off.
        listen: Option<SocketAddr> = None;
        /// Files with the server's private SSH keys, without a passphrase. If empty, an Ed25519 key and an ECDSA key
        /// are derived from the master key, and are the same on all machines.
        host_key_files: Vec<PathBuf> = Vec::new();
        /// Also offer the algorithms with SHA-1, for old programs and devices that know no others.
        legacy_algorithms: bool = false;
        /// The most SFTP connections to this machine. It is lowered to one for each 16MiB of `memory_bytes`.
        connections_max: NonZeroUsize = at_least_one(256);
        /// Expect connections from `gateway.trusted_proxies` to start with a PROXY protocol header (version 1 or 2),
        /// as TCP load balancers send it.
        proxy_protocol: bool = false;
    }
}
