//! Chooses the number of copies and the erasure code for a set of disks (docs/internals/codes.md). The code is pure.

use onggi_types::layout::Code;

use super::domains::Disks;
use super::{DiskView, are_distinct};
use crate::metadata::volume::recoding::DATA_SHARDS_MIN;
use crate::metadata::volume::tolerance::DomainLimits;
use crate::metadata::volume::{LEVEL_3_PARITY_SHARDS_MAX, PARITY_SHARDS_MAX, VolumeRecord};
use crate::placement::tolerance::{DISKS_FOR_TWO_MIN, MIRROR_HOSTS, full_copies, holders_max};

/// The numbers of data and parity shards.
pub(super) type Shards = (u16, usize);

/// Stands for a replicated volume.
pub(super) const COPIES: Shards = (0, 0);

/// The default codes where each failure domain has one shard: the least number of domains for each, and its data and
/// parity shards. One domain is left over, so that it can be emptied, and so that there are complete volumes after a loss.
const CODES_BY_DOMAINS: [(usize, Shards); 4] = [(12, (8, 2)), (8, (5, 2)), (6, (3, 2)), (4, (2, 1))];

pub(super) fn code_of(volume: &VolumeRecord) -> Shards {
    (volume.data_shards, volume.parity_shards())
}

impl Disks<'_> {
    /// Returns the number of copies for new volumes. On a machine with too few working disks, new data has fewer copies
    /// until there is another disk.
    pub(super) fn copies(&self) -> usize {
        if self.is_mirror_with_single_disk() {
            return MIRROR_HOSTS;
        }
        let full = full_copies(self.by_host, self.goal.tolerance);
        if self.by_host { full } else { full.min(self.usable.len()).max(1) }
    }

    pub(super) fn width(&self, code @ (data, parity): Shards) -> usize {
        if code == COPIES { self.copies() } else { usize::from(data) + parity }
    }

    pub(super) fn limits_of(&self, code @ (_, parity): Shards) -> DomainLimits {
        self.limits(if code == COPIES { self.copies() - 1 } else { parity })
    }

    /// Returns whether a volume with this code can be placed on these disks within the limits.
    pub(super) fn fits(&self, code: Shards, disks: &[&DiskView]) -> bool {
        holders_max(disks.iter().map(|disk| &disk.node), self.limits_of(code)) >= self.width(code)
    }

    /// Returns the code for large blobs on all planned disks, if they allow one. Disks that are down count too.
    pub(super) fn choose_full_code(&self, volumes: &[VolumeRecord]) -> Option<Shards> {
        if self.is_mirror_with_single_disk() {
            // A volume with two shards on a disk takes no new blobs, and 2+2 needs as much space as two copies.
            return None;
        }
        let asked = match self.goal.code {
            Code::Copies => return None,
            Code::Auto => None,
            Code::Shards { data, parity } => {
                Some((u16::from(data), usize::from(parity))).filter(|code| self.fits(*code, &self.planned))
            }
            Code::Parity(parity) => self.preferring_hard_disks(&self.planned, |disks| {
                self.widest(parity.into(), disks, self.data_shards_max())
            }),
        };
        // If the operator's code is not possible, the automatic choice applies.
        asked.filter(|code| self.is_allowed(*code)).or_else(|| {
            let (data, parity) = if self.has_domain_limits {
                self.preferring_hard_disks(&self.planned, |disks| self.code_with_spare_host(disks))?
            } else {
                self.code_by_domains(volumes)?
            };
            // Writers pass over codes with more data shards than the operator's.
            Some((data.min(self.goal.code.data_shards_max().into()), parity))
        })
    }

    /// Returns the best code of a cluster for some of its disks: the full code if it fits, and otherwise a narrower one.
    pub(super) fn code_on(&self, disks: &[&DiskView]) -> Option<Shards> {
        let Some(full @ (full_data, full_parity)) = self.full_code else { return self.least_parity_code(disks) };
        if self.fits(full, disks) {
            return Some(full);
        }
        self.preferring_hard_disks(disks, |disks| {
            self.widest(full_parity, disks, full_data).or_else(|| {
                let (data, parity) = self.least_parity_code(disks)?;
                Some((data.min(full_data), parity))
            })
        })
    }

    /// Returns the code of a cluster with the fewest parity shards that the tolerance allows on these disks.
    pub(super) fn least_parity_code(&self, disks: &[&DiskView]) -> Option<Shards> {
        let mut parities = usize::from(self.goal.tolerance.disks)..=PARITY_SHARDS_MAX;
        parities.find_map(|parity| self.widest(parity, disks, Code::AUTO_DATA_SHARDS_MAX.into()))
    }

    /// Like `least_parity_code`. If the code would need every host and the hosts have one disk each, a lost host could
    /// not be rebuilt. One host is then left over, unless that takes more than 1.5 bytes for each byte.
    fn code_with_spare_host(&self, disks: &[&DiskView]) -> Option<Shards> {
        let code @ (data, parity) = self.least_parity_code(disks)?;
        let needs_every_host = self.width(code) == disks.len() && are_distinct(disks.iter().map(|disk| disk.node.host));
        Some(if needs_every_host && usize::from(data) > 2 * parity { (data - 1, parity) } else { code })
    }

    /// Returns the default code where each domain has one shard.
    fn code_by_domains(&self, volumes: &[VolumeRecord]) -> Option<Shards> {
        let failures = usize::from(self.goal.tolerance.disks);
        let data_in_use =
            volumes.iter().filter(|volume| volume.tier.is_none()).map(|volume| volume.data_shards).max().unwrap_or(0);
        // SSDs count only for a code that is in use, or for the narrowest one that survives two failures.
        let counted = self.domains_without_ssds.max(if failures > 1 { DISKS_FOR_TWO_MIN } else { 0 });
        let fits = |(min_domains, (data, _)): &(usize, Shards)| {
            self.domains >= *min_domains && (counted >= *min_domains || *data <= data_in_use)
        };
        let (_, (data, parity)) = CODES_BY_DOMAINS.into_iter().find(fits)?;
        let parity = parity.max(failures);
        // Shards must survive as many losses as copies.
        (parity + 1 >= full_copies(self.by_host, self.goal.tolerance)).then_some((data, parity))
    }

    /// Returns the code with this parity and the most data shards that fit on these disks.
    fn widest(&self, parity: usize, disks: &[&DiskView], data_max: u16) -> Option<Shards> {
        let holders = holders_max(disks.iter().map(|disk| &disk.node), self.limits(parity));
        let data = holders.saturating_sub(parity).min(data_max.into()) as u16;
        (data >= DATA_SHARDS_MIN).then_some((data, parity))
    }

    /// Chooses a code without the SSDs that are reserved for groups, unless there is none without them.
    fn preferring_hard_disks(
        &self,
        disks: &[&DiskView],
        choose: impl Fn(&[&DiskView]) -> Option<Shards>,
    ) -> Option<Shards> {
        let hard_disks: Vec<&DiskView> =
            disks.iter().copied().filter(|disk| !self.is_reserved_ssd(disk.node.node)).collect();
        choose(&hard_disks).or_else(|| choose(disks))
    }

    /// Returns the most data shards that every release in the cluster knows.
    fn data_shards_max(&self) -> u16 {
        u16::from(if self.goal.has_domain_layouts { *Code::DATA_SHARDS.end() } else { Code::AUTO_DATA_SHARDS_MAX })
    }

    /// Returns whether every release in the cluster knows a code, and it has enough parity for the tolerance.
    fn is_allowed(&self, (data, parity): Shards) -> bool {
        let parity_max = if self.goal.has_domain_layouts { PARITY_SHARDS_MAX } else { LEVEL_3_PARITY_SHARDS_MAX };
        data <= self.data_shards_max() && (usize::from(self.goal.tolerance.disks)..=parity_max).contains(&parity)
    }
}
