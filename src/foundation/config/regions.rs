//! Settings of connections to other regions. The regions themselves are managed with `onggi admin region`.

use ipnet::IpNet;

use crate::section::section;

section! {
    /// Connections to other regions. The regions are managed with `onggi admin region`.
    RegionsConfig in "regions" {
        /// The only networks in which regions are allowed, like `10.1.0.0/16`. If empty, all addresses are allowed
        /// except loopback, link-local and multicast addresses and the metadata services of clouds. These are only
        /// allowed if a network in this list contains them.
        allowed_networks: Vec<IpNet> = Vec::new();
    }
}
