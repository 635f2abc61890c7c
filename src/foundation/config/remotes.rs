//! Settings of connections to remotes. The remotes themselves are managed with `onggi admin remote`.

use std::time::Duration;

use ipnet::IpNet;

use crate::section::section;

section! {
    /// Connections to remotes, which are other S3 stores. The remotes are managed with `onggi admin remote`.
    RemotesConfig in "remotes" {
        /// The only networks in which remotes are allowed, like `10.1.0.0/16`. If empty, all addresses are allowed
        /// except loopback, link-local and multicast addresses and the metadata services of clouds. These are only
        /// allowed if a network in this list contains them.
        allowed_networks: Vec<IpNet> = Vec::new();
        /// How long a write to a mirror is valid, from 2 seconds to 15 minutes. A key is not written again until its last
        /// write has expired, so that no write can overtake another. All machines need the same value.
        write_expiry: Duration = Duration::from_secs(30);
    }
}
