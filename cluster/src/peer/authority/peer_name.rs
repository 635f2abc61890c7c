//! The bearer of a certificate, according to its one DNS name.
//! `node-<number>.<cluster id>.onggi` is a member, `join-<token id>.<cluster id>.onggi` an invited node.

use std::fmt;

use crate::id::{ClusterId, NodeId, TokenId};
use crate::peer::Caller;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerName {
    pub bearer: Caller,
    pub cluster: ClusterId,
}

impl PeerName {
    /// Parses a DNS name. Returns `None` if it is not a name that an Onggi authority issues.
    pub fn parse(name: &str) -> Option<Self> {
        let (bearer, cluster) = name.strip_suffix(".onggi")?.split_once('.')?;
        let cluster = TokenId::parse(cluster)?.0;
        let bearer = match bearer.split_once('-')? {
            ("node", number) => Caller::Node(NodeId(canonical(number)?)),
            ("join", token) => Caller::Join(TokenId::parse(token)?),
            _ => return None,
        };
        Some(Self { bearer, cluster })
    }
}

impl fmt::Display for PeerName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.bearer {
            Caller::Node(node) => write!(f, "node-{}", node.0)?,
            Caller::Join(token) => write!(f, "join-{token}")?,
        }
        write!(f, ".{}.onggi", hex::encode(self.cluster))
    }
}

/// Parses a number only in the form that Onggi writes, because two names must not mean the same node.
fn canonical(number: &str) -> Option<u64> {
    number.parse().ok().filter(|parsed: &u64| parsed.to_string() == number)
}

// The bearer of a certificate who calls from another region, or may introduce one, according to its one DNS name.
// `region.<cluster id>.onggi` is any node of the cluster, `region-<token id>.<cluster id>.onggi` whoever has the token.
// Invariant: no such name is a `PeerName`, so it gives no access to the port of nodes.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RegionName {
    pub cluster: ClusterId,
    /// The region token that the bearer holds, or `None` for the region itself.
    pub token: Option<TokenId>,
}

impl RegionName {
    pub fn for_cluster(cluster: ClusterId) -> Self {
        Self { cluster, token: None }
    }

    /// Parses a DNS name. Returns `None` if it is not a name that an Onggi authority issues.
    pub fn parse(name: &str) -> Option<Self> {
        let (bearer, cluster) = name.strip_suffix(".onggi")?.split_once('.')?;
        let cluster = TokenId::parse(cluster)?.0;
        let token = match bearer.strip_prefix("region")? {
            "" => None,
            token => Some(TokenId::parse(token.strip_prefix('-')?)?),
        };
        Some(Self { cluster, token })
    }
}

impl fmt::Display for RegionName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("region")?;
        if let Some(token) = self.token {
            write!(f, "-{token}")?;
        }
        write!(f, ".{}.onggi", hex::encode(self.cluster))
    }
}

#[cfg(test)]
mod tests {
    use crate::id::{NodeId, TokenId};
    use crate::peer::Caller;
    use crate::peer::authority::peer_name::PeerName;

    const CLUSTER: &str = "0123456789abcdef0123456789abcdef";

    #[test]
    fn a_peer_name_round_trips() {
        let cluster = 0x0123_4567_89ab_cdef_0123_4567_89ab_cdef_u128.to_be_bytes();
        for (bearer, text) in [
            (Caller::Node(NodeId(u64::MAX)), format!("node-18446744073709551615.{CLUSTER}.onggi")),
            (Caller::Join(TokenId(cluster)), format!("join-{CLUSTER}.{CLUSTER}.onggi")),
        ] {
            let name = PeerName { bearer, cluster };
            assert_eq!(name.to_string(), text);
            assert_eq!(PeerName::parse(&text), Some(name));
        }
    }

    #[test]
    fn malformed_peer_names_are_refused() {
        for bad in [
            String::new(),
            "onggi".to_owned(),
            format!("node-1.{CLUSTER}"),
            format!("node-01.{CLUSTER}.onggi"),
            format!("node-+1.{CLUSTER}.onggi"),
            format!("node-.{CLUSTER}.onggi"),
            format!("node-1.x.{CLUSTER}.onggi"),
            format!("node-1.{CLUSTER}.onggi.example"),
            format!("node-18446744073709551616.{CLUSTER}.onggi"),
            format!("join-1.{CLUSTER}.onggi"),
            format!("Node-1.{CLUSTER}.onggi"),
            format!("node-1.{}.onggi", CLUSTER.to_uppercase()),
        ] {
            assert_eq!(PeerName::parse(&bad), None, "{bad}");
        }
    }
}

#[cfg(test)]
mod region_name_tests {
    use crate::id::TokenId;
    use crate::peer::authority::PeerName;
    use crate::peer::authority::peer_name::RegionName;

    const CLUSTER: &str = "0123456789abcdef0123456789abcdef";

    #[test]
    fn a_region_name_round_trips_and_is_no_peer_name() {
        let cluster = 0x0123_4567_89ab_cdef_0123_4567_89ab_cdef_u128.to_be_bytes();
        for (token, text) in [
            (None, format!("region.{CLUSTER}.onggi")),
            (Some(TokenId(cluster)), format!("region-{CLUSTER}.{CLUSTER}.onggi")),
        ] {
            let name = RegionName { cluster, token };
            assert_eq!(name.to_string(), text);
            assert_eq!(RegionName::parse(&text), Some(name));
            assert_eq!(PeerName::parse(&text), None);
        }
    }

    #[test]
    fn malformed_region_names_are_refused() {
        for bad in [
            String::new(),
            format!("region.{CLUSTER}"),
            format!("region-.{CLUSTER}.onggi"),
            format!("region{CLUSTER}.{CLUSTER}.onggi"),
            format!("region-1.{CLUSTER}.onggi"),
            format!("node-1.{CLUSTER}.onggi"),
            format!("join-{CLUSTER}.{CLUSTER}.onggi"),
            format!("x.region.{CLUSTER}.onggi"),
            format!("region.{}.onggi", CLUSTER.to_uppercase()),
        ] {
            assert_eq!(RegionName::parse(&bad), None, "{bad}");
        }
    }
}
