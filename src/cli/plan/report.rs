//! The result of `onggi admin plan`, as text and as JSON. Fields that the status has too are named as they are there.

use std::collections::BTreeSet;
use std::fmt;

use onggi_admin::message::{MirrorState, describe_losses, describe_survival};
use onggi_cli_support::output::bytes;
use onggi_cli_support::progress::duration;
use onggi_cluster::placement::{Forecast, PlannedHost};
use onggi_formats::text::counted;
use serde::Serialize;

#[derive(Debug, Serialize)]
pub struct Report {
    pub hosts: usize,
    pub disks: usize,
    pub zones: usize,
    /// The size of all disks together.
    pub raw_bytes: u64,
    /// How large objects are stored.
    pub code: String,
    /// The disk space for each byte of large objects, with that code.
    pub bytes_per_byte: f64,
    pub metadata_replicas: u64,
    /// The bytes of large objects that fit.
    pub usable_bytes: u64,
    pub unusable_bytes: u64,
    /// About what the users of the running cluster have stored.
    pub stored_bytes: Option<u64>,
    pub disks_may_fail: u64,
    pub hosts_may_fail: u64,
    pub zones_may_fail: u64,
    pub mirror: Option<MirrorState>,
    pub repair_bytes_per_second: u64,
    pub disk_rebuild: Option<Rebuild>,
    pub host_rebuild: Option<Rebuild>,
    pub warnings: Vec<String>,
}

#[derive(Clone, Copy, Debug, Serialize)]
pub struct Rebuild {
    pub seconds: u64,
    pub needs_replacement: bool,
}

impl From<onggi_cluster::placement::Rebuild> for Rebuild {
    fn from(rebuild: onggi_cluster::placement::Rebuild) -> Self {
        Self { seconds: rebuild.seconds, needs_replacement: rebuild.needs_replacement }
    }
}

impl Report {
    pub fn new(
        hosts: &[PlannedHost],
        forecast: &Forecast,
        repair_bytes_per_second: u64,
        stored_bytes: Option<u64>,
    ) -> Self {
        let safety = &forecast.safety;
        let disks = || hosts.iter().flat_map(|host| &host.disks);
        let zones: BTreeSet<&str> =
            hosts.iter().map(|host| host.zone.as_str()).filter(|zone| !zone.is_empty()).collect();
        let mut warnings = onggi_node::layout_warnings(safety);
        if stored_bytes.is_some_and(|stored| stored > safety.available_bytes) {
            warnings.insert(0, "the data that the cluster has stored does not fit".to_owned());
        }
        Self {
            hosts: hosts.len(),
            disks: disks().count(),
            zones: zones.len(),
            raw_bytes: disks().map(|disk| disk.bytes).sum(),
            code: safety.layout.to_string(),
            bytes_per_byte: safety.layout.width as f64 / safety.layout.data.max(1) as f64,
            metadata_replicas: forecast.voters,
            usable_bytes: safety.available_bytes,
            unusable_bytes: safety.unusable_bytes,
            stored_bytes,
            disks_may_fail: safety.disks_may_fail,
            hosts_may_fail: safety.hosts_may_fail,
            zones_may_fail: safety.zones_may_fail,
            mirror: safety.mirror.map(|mirror| MirrorState {
                has_tiebreaker: mirror.has_tiebreaker,
                is_complete: mirror.is_complete,
                continues_alone: false,
            }),
            repair_bytes_per_second,
            disk_rebuild: forecast.disk_rebuild.map(Rebuild::from),
            host_rebuild: forecast.host_rebuild.map(Rebuild::from),
            warnings,
        }
    }

    pub fn survived_losses(&self) -> Option<String> {
        describe_losses(self.disks_may_fail, self.hosts_may_fail, self.zones_may_fail)
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let machines = counted(self.hosts, "machine", "machines");
        let zones =
            if self.zones > 0 { format!(" in {}", counted(self.zones, "zone", "zones")) } else { String::new() };
        let disks = counted(self.disks, "disk", "disks");
        writeln!(f, "cluster   {machines}{zones}, {disks}, {}", bytes(self.raw_bytes))?;
        writeln!(f, "code      {}, {:.2} bytes for each byte of large objects", self.code, self.bytes_per_byte)?;
        writeln!(f, "metadata  {}", counted(self.metadata_replicas, "replica", "replicas"))?;
        writeln!(f, "usable    {} for large objects", bytes(self.usable_bytes))?;
        writeln!(f, "unusable  {}", bytes(self.unusable_bytes))?;
        if let Some(stored) = self.stored_bytes {
            writeln!(f, "stored    about {}", bytes(stored))?;
        }
        writeln!(f, "safety    {}", describe_survival(self.survived_losses(), self.mirror))?;
        if let Some(mirror) = self.mirror {
            writeln!(f, "mirror    {}", mirror.describe())?;
        }
        let rate = bytes(self.repair_bytes_per_second);
        for (domain, rebuild) in [("disk", self.disk_rebuild), ("machine", self.host_rebuild)] {
            let Some(rebuild) = rebuild else { continue };
            let time = duration(rebuild.seconds);
            let start = if rebuild.needs_replacement { ", once it is replaced" } else { "" };
            writeln!(f, "rebuild   {time} for a full {domain} at {rate}/s for each disk{start}")?;
        }
        self.warnings.iter().try_for_each(|warning| writeln!(f, "warning   {warning}"))
    }
}
