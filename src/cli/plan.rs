//! `onggi admin plan`: shows what a cluster would store and survive, before the disks are bought. It plans either the
//! machines that the options describe, or the running cluster after a change.

mod hardware;
mod report;

use anyhow::{Context, Result, anyhow, ensure};
use clap::Args;
use onggi_admin::message::Inventory;
use onggi_cli_support::connection::ConnectionArguments;
use onggi_cli_support::https::AdminClient;
use onggi_cli_support::output;
use onggi_cluster::id::HostId;
use onggi_cluster::placement::{Forecast, PlannedDisk, PlannedHost, SafetyOptions};
use onggi_cluster::{Code, Tolerance};
use onggi_config::setting::{ByteSize, Setting};
use onggi_config::storage::StorageConfig;

use crate::cli::plan::hardware::{Disks, Machine, MoreDisks, parse_kind};
use crate::cli::plan::report::Report;

const CHANGES: [&str; 4] = ["add_machine", "add_disks", "remove_machine", "remove_disk"];

#[derive(Debug, Args)]
pub struct PlanArguments {
    /// Plan a new cluster whose machines each have these disks, like `4x8TB` or `4x8TB+2x1TB@ssd`. The kinds of disks
    /// are `hdd`, `ssd` and `metadata`
    #[arg(long, value_name = "DISKS", value_parser = Disks::parse, conflicts_with_all = CHANGES)]
    disks: Option<Disks>,
    /// Number of machines with `--disks` [default: 1]
    #[arg(long, value_name = "COUNT", requires = "disks", value_parser = clap::value_parser!(u16).range(1..=512))]
    #[arg(conflicts_with_all = CHANGES)]
    machines: Option<u16>,
    /// Number of zones over which these machines are spread evenly
    #[arg(long, value_name = "COUNT", requires = "machines", value_parser = clap::value_parser!(u16).range(1..=512))]
    #[arg(conflicts_with_all = CHANGES)]
    zones: Option<u16>,
    /// Plan a new cluster with this machine, like `7x8TB` or `rack-1:7x8TB`. Repeat the option for each machine, or
    /// separate the machines with commas
    #[arg(long, value_name = "[ZONE:]DISKS", value_delimiter = ',', value_parser = Machine::parse)]
    #[arg(conflicts_with_all = CHANGES)]
    machine: Vec<Machine>,
    /// Plan the running cluster with this further machine, like `rack-1:4x8TB`
    #[arg(long, value_name = "[ZONE:]DISKS", value_delimiter = ',', value_parser = Machine::parse)]
    add_machine: Vec<Machine>,
    /// Plan the running cluster with further disks in the machine with this ID, like `5:2x8TB`
    #[arg(long, value_name = "ID:DISKS", value_delimiter = ',', value_parser = MoreDisks::parse)]
    add_disks: Vec<MoreDisks>,
    /// Plan the running cluster without this machine. `onggi admin node list` shows the IDs
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    remove_machine: Vec<u64>,
    /// Plan the running cluster without this disk
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    remove_disk: Vec<u64>,
    /// Value of `storage.code`, like `8+4` [default: that of the running cluster, or `auto`]
    #[arg(long, value_name = "CODE", value_parser = <Code as Setting>::parse)]
    code: Option<Code>,
    /// Value of `storage.failures_to_tolerate` [default: that of the running cluster, or `auto`]
    #[arg(long, value_name = "COUNT", value_parser = <Tolerance as Setting>::parse)]
    failures_to_tolerate: Option<Tolerance>,
    /// Value of `storage.repair_bytes_per_second`, like `100MiB` [default: that of the running cluster, or the
    /// setting's default]
    #[arg(long, value_name = "BYTES", value_parser = <ByteSize as Setting>::parse)]
    repair_bytes_per_second: Option<ByteSize>,
}

pub async fn run(connection: &ConnectionArguments, arguments: PlanArguments) -> Result<()> {
    let report = if arguments.disks.is_some() || !arguments.machine.is_empty() {
        arguments.plan_new_cluster()?
    } else {
        let inventory: Inventory = AdminClient::new(connection)?.get("/inventory").await?;
        arguments.plan_change(&inventory)?
    };
    if connection.json {
        return output::print_json(&report);
    }
    print!("{report}");
    Ok(())
}

impl PlanArguments {
    fn plan_new_cluster(&self) -> Result<Report> {
        let mut hosts = Vec::new();
        if let Some(disks) = &self.disks {
            let machines = self.machines.unwrap_or(1);
            ensure!(self.zones.is_none_or(|zones| zones <= machines), "there are more zones than machines");
            for number in 0..machines {
                let zone = self.zones.map(|zones| format!("zone-{}", number % zones + 1)).unwrap_or_default();
                add_host(&mut hosts, &Machine { zone, disks: disks.clone() }, 0);
            }
        }
        self.machine.iter().for_each(|machine| add_host(&mut hosts, machine, 0));
        let storage = StorageConfig::default();
        let defaults = SafetyOptions {
            code: storage.code,
            tolerance: storage.failures_to_tolerate,
            repair_bytes_per_second: storage.repair_bytes_per_second.0,
        };
        self.plan(&hosts, defaults, None)
    }

    fn plan_change(&self, inventory: &Inventory) -> Result<Report> {
        let unknown =
            |setting: &str| anyhow!("this release does not know the cluster's `{setting}`: use the cluster's release");
        let running = SafetyOptions {
            code: Code::parse(&inventory.code).map_err(|_| unknown("storage.code"))?,
            tolerance: Tolerance::parse(&inventory.failures_to_tolerate)
                .map_err(|_| unknown("storage.failures_to_tolerate"))?,
            repair_bytes_per_second: inventory.repair_bytes_per_second,
        };
        self.plan(&self.changed_hosts(inventory)?, running, Some(inventory))
    }

    fn changed_hosts(&self, inventory: &Inventory) -> Result<Vec<PlannedHost>> {
        let missing =
            |what: &str, id: u64| format!("the cluster has no active {what} {id}: see `onggi admin node list`");
        for id in &self.remove_disk {
            ensure!(inventory.disks.iter().any(|disk| disk.id == *id), missing("disk", *id));
        }
        for id in &self.remove_machine {
            ensure!(inventory.disks.iter().any(|disk| disk.host == *id), missing("machine", *id));
        }
        let mut hosts: Vec<PlannedHost> = Vec::new();
        for disk in inventory.disks.iter().filter(|disk| !self.remove_machine.contains(&disk.host)) {
            let host = HostId(disk.host);
            let at = hosts.iter().position(|known| known.host == host).unwrap_or(hosts.len());
            if at == hosts.len() {
                hosts.push(PlannedHost { host, zone: disk.zone.clone(), disks: Vec::new() });
            }
            if self.remove_disk.contains(&disk.id) {
                continue;
            }
            let bytes = disk.bytes.with_context(|| {
                format!("disk {0} is down, so its size is unknown: bring it back, or add `--remove-disk {0}`", disk.id)
            })?;
            hosts[at].disks.push(PlannedDisk { bytes, kind: parse_kind(&disk.kind).unwrap_or_default() });
        }
        for more in &self.add_disks {
            let host = hosts.iter_mut().find(|known| known.host.0 == more.host);
            host.with_context(|| missing("machine", more.host))?.disks.extend(&more.disks.0);
        }
        hosts.retain(|host| !host.disks.is_empty());
        let last_id = inventory.disks.iter().map(|disk| disk.id.max(disk.host)).max().unwrap_or(0);
        self.add_machine.iter().for_each(|machine| add_host(&mut hosts, machine, last_id));
        Ok(hosts)
    }

    fn plan(&self, hosts: &[PlannedHost], defaults: SafetyOptions, running: Option<&Inventory>) -> Result<Report> {
        let options = SafetyOptions {
            code: self.code.unwrap_or(defaults.code),
            tolerance: self.failures_to_tolerate.unwrap_or(defaults.tolerance),
            repair_bytes_per_second: self
                .repair_bytes_per_second
                .map_or(defaults.repair_bytes_per_second, |rate| rate.0),
        };
        ensure!(options.repair_bytes_per_second >= ByteSize::mib(1).0, "the repair rate must be at least 1MiB");
        let spans_hosts = running.is_some_and(|inventory| inventory.spans_hosts);
        let forecast = Forecast::compute(hosts, options, spans_hosts).map_err(anyhow::Error::msg)?;
        let stored_bytes = running.map(|inventory| inventory.stored_bytes);
        Ok(Report::new(hosts, &forecast, options.repair_bytes_per_second, stored_bytes))
    }
}

/// Adds a machine, with an ID that is higher than those of `hosts` and than `last_id`.
fn add_host(hosts: &mut Vec<PlannedHost>, machine: &Machine, last_id: u64) {
    let last_id = hosts.iter().map(|host| host.host.0).fold(last_id, u64::max);
    hosts.push(PlannedHost { host: HostId(last_id + 1), zone: machine.zone.clone(), disks: machine.disks.0.clone() });
}

#[cfg(test)]
mod plan_test;
