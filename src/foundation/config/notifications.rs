//! Settings of connections to notification targets. The targets themselves are managed with `onggi admin
//! notification-target`.

use std::path::PathBuf;

use ipnet::IpNet;

use crate::section::section;

section! {
    /// Connections to notification targets. The targets are managed with `onggi admin notification-target`.
    NotificationsConfig in "notifications" {
        /// The only networks in which targets are allowed, like `10.1.0.0/16`. If empty, all addresses are allowed
        /// except loopback, link-local and multicast addresses and the metadata services of clouds. These are only
        /// allowed if a network in this list contains them.
        allowed_networks: Vec<IpNet> = Vec::new();
        /// PEM file with a certificate authority to trust besides the system's.
        ca: Option<PathBuf> = None;
    }
}
