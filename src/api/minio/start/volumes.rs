//! Parses the directories in MinIO's arguments, which may belong to several hosts (`http://minio{1...4}/data{1...2}`),
//! and finds out which of the hosts is this process.

use std::net::{IpAddr, SocketAddr, ToSocketAddrs, UdpSocket};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use http::uri::Authority;
use onggi_minio_data::ellipses;
use onggi_observability::logging;

use crate::hosts::List;

/// How long to wait for DNS. The name of a container may resolve only some time after its start.
const RESOLVE_TIME_MAX: Duration = Duration::from_secs(120);
const RESOLVE_PAUSE: Duration = Duration::from_secs(1);

pub struct Volumes {
    /// The directories of this host. There is at least one.
    pub directories: Vec<PathBuf>,
    /// The list of hosts, or `None` if there is only one host.
    pub multi_host: Option<MultiHost>,
}

pub struct MultiHost {
    pub list: List,
    pub own_name: String,
    /// The largest number of disks that one host has.
    pub disks_max: usize,
    /// The smallest number of disks that one host has.
    pub disks_min: usize,
}

struct Host {
    origin: String,
    name: String,
    port: u16,
    directories: Vec<PathBuf>,
}

impl Volumes {
    /// Parses the directory patterns. `s3` is the address at which this process listens.
    pub fn parse(patterns: &[&str], s3: SocketAddr) -> Result<Self> {
        let mut hosts = Vec::<Host>::new();
        let mut directories = Vec::new();
        for pattern in patterns {
            ensure!(!pattern.contains(','), "{pattern}: the name of a data directory cannot have a comma");
            for volume in ellipses::expand(pattern)? {
                if !volume.contains("://") {
                    directories.push(PathBuf::from(volume));
                    continue;
                }
                let invalid = || format!("{pattern}: write a host's directory like http://minio1:9000/data");
                let host = Host::parse(&volume, s3.port()).with_context(invalid)?;
                match hosts.iter_mut().find(|known| known.origin == host.origin) {
                    Some(known) => known.directories.extend(host.directories),
                    None => hosts.push(host),
                }
            }
        }
        ensure!(hosts.is_empty() || directories.is_empty(), "name all directories with their hosts, or none");
        match hosts.len() {
            0 if directories.is_empty() => {
                bail!("name a data directory, as in `minio server /data`, or set MINIO_VOLUMES")
            }
            0 => Ok(Self { directories, multi_host: None }),
            1 => Ok(Self { directories: hosts.remove(0).directories, multi_host: None }),
            _ => {
                let own_index = find_own(&hosts, s3)?;
                let list = List { origins: hosts.iter().map(|host| host.origin.clone()).collect(), own_index };
                let disks_max = hosts.iter().map(|host| host.directories.len()).max().unwrap_or(1);
                let disks_min = hosts.iter().map(|host| host.directories.len()).min().unwrap_or(1);
                let Host { name, directories, .. } = hosts.remove(own_index);
                Ok(Self { directories, multi_host: Some(MultiHost { list, own_name: name, disks_max, disks_min }) })
            }
        }
    }
}

impl Host {
    fn parse(url: &str, default_port: u16) -> Option<Self> {
        let (scheme, rest) = url.split_once("://").filter(|(scheme, _)| ["http", "https"].contains(scheme))?;
        let (authority, path) = rest.split_once('/').filter(|(_, path)| !path.is_empty())?;
        let authority: Authority = authority.parse().ok()?;
        let name = authority.host().to_ascii_lowercase();
        let port = authority.port_u16().unwrap_or(default_port);
        let directories = vec![PathBuf::from(format!("/{path}"))];
        Some(Self { origin: format!("{scheme}://{name}:{port}"), name, port, directories })
    }

    fn bare_name(&self) -> &str {
        self.name.trim_matches(['[', ']'])
    }

    fn is_reached_at(&self, listening: IpAddr) -> bool {
        let addresses = (self.bare_name(), self.port).to_socket_addrs();
        addresses
            .into_iter()
            .flatten()
            .any(|address| if listening.is_unspecified() { is_local(address) } else { address.ip() == listening })
    }
}

/// Returns whether an address belongs to this machine. Connecting a UDP socket sends nothing. A successful bind would
/// prove nothing where `ip_nonlocal_bind` is set.
fn is_local(address: SocketAddr) -> bool {
    let source = || -> std::io::Result<IpAddr> {
        let socket = UdpSocket::bind(if address.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" })?;
        socket.connect(address)?;
        Ok(socket.local_addr()?.ip())
    };
    address.ip().is_loopback() || source().is_ok_and(|source| source == address.ip())
}

fn find_own(hosts: &[Host], s3: SocketAddr) -> Result<usize> {
    let with_port: Vec<usize> = (0..hosts.len()).filter(|index| hosts[*index].port == s3.port()).collect();
    let hosts_where = |holds: &dyn Fn(&Host) -> bool| -> Vec<usize> {
        with_port.iter().copied().filter(|index| holds(&hosts[*index])).collect()
    };
    // The machine's name is tried first, because DNS may still hold another host's address from an earlier start.
    let machine = logging::machine().to_ascii_lowercase();
    let named = hosts_where(&|host| host.name == machine || host.name.split('.').next() == Some(machine.as_str()));
    if let [own_index] = named[..] {
        return Ok(own_index);
    }
    let may_change = !hosts_where(&|host| host.bare_name().parse::<IpAddr>().is_err()).is_empty();
    let started = Instant::now();
    loop {
        match hosts_where(&|host| host.is_reached_at(s3.ip()))[..] {
            [own_index] => return Ok(own_index),
            [] if may_change && started.elapsed() < RESOLVE_TIME_MAX => {
                eprintln!("waiting until a name in the list of hosts resolves to this machine");
                std::thread::sleep(RESOLVE_PAUSE);
            }
            [] => bail!("no host of the list is this machine with the port {}: check --address", s3.port()),
            _ => bail!("several hosts of the list are this machine with the port {}: give --address an IP", s3.port()),
        }
    }
}
