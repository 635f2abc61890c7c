//! Faults that are injected into a cluster while clients use it. Each fault lasts until the fleet is healed.

use std::time::Duration;

use rand::RngExt as _;
use rand::rngs::StdRng;

use crate::fleet::Fleet;
use crate::member::Member;
use crate::network::BadLink;

/// A fault to inject. Node numbers start at 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Kills the process, as in a crash.
    Kill(usize),
    /// Kills all nodes at once, so that they restart with what is on their disks only.
    KillAll,
    /// Kills the process and discards the writes that it did not sync.
    LosePower(usize),
    /// All nodes lose power at once.
    LosePowerAll,
    /// Stops the process with SIGTERM, as for an update.
    Stop(usize),
    /// Pauses the process with SIGSTOP: the kernel keeps its connections open, but it does not answer.
    Pause(usize),
    /// Cuts the node off from all other nodes. Clients still reach it.
    CutOff(usize),
    /// Drops packets from the first node to the second, but not those in the other direction.
    CutOneWay(usize, usize),
    /// Delays all packets from the node to other nodes by this number of milliseconds.
    Slow(usize, u64),
    /// Drops this number of each thousand packets from the node to other nodes.
    Lossy(usize, u32),
    /// The disk is too full for new objects.
    NearlyFull(usize),
    /// The disk is completely full.
    Full(usize),
    /// One of several disks of a process fails.
    FailDisk(usize),
    /// Skews the clock by this number of seconds until the fault ends.
    Skew(usize, i32),
}

/// Kinds of faults, without their parameters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Kill,
    KillAll,
    LosePower,
    LosePowerAll,
    Stop,
    Pause,
    CutOff,
    CutOneWay,
    Slow,
    Lossy,
    NearlyFull,
    Full,
    FailDisk,
    Skew,
}

/// The order in which a run injects faults. `FailDisk` is missing, because it needs a process with several disks.
pub const KINDS: [Kind; 13] = [
    Kind::Kill,
    Kind::CutOff,
    Kind::Pause,
    Kind::CutOneWay,
    Kind::KillAll,
    Kind::Slow,
    Kind::LosePowerAll,
    Kind::Stop,
    Kind::NearlyFull,
    Kind::Lossy,
    Kind::Skew,
    Kind::LosePower,
    Kind::Full,
];

impl Fault {
    pub fn any(kind: Kind, random: &mut StdRng, fleet: &Fleet) -> Self {
        let nodes = fleet.members.len();
        let node = random.random_range(1..=nodes);
        let step = random.random_range(1..nodes);
        match kind {
            Kind::Kill => Self::Kill(node),
            Kind::KillAll => Self::KillAll,
            Kind::LosePower => Self::LosePower(node),
            Kind::LosePowerAll => Self::LosePowerAll,
            Kind::Stop => Self::Stop(node),
            Kind::Pause => Self::Pause(node),
            Kind::CutOff => Self::CutOff(node),
            Kind::CutOneWay => Self::CutOneWay(node, (node - 1 + step) % nodes + 1),
            Kind::Slow => Self::Slow(node, random.random_range(20..400)),
            Kind::Lossy => Self::Lossy(node, random.random_range(10..300)),
            Kind::NearlyFull => Self::NearlyFull(node),
            Kind::Full => Self::Full(node),
            Kind::FailDisk => Self::FailDisk(node),
            // The skew is less than the 15 minutes that signatures tolerate.
            Kind::Skew => Self::Skew(node, random.random_range(30..600) * if random.random() { 1 } else { -1 }),
        }
    }

    /// Returns `false` if this machine cannot simulate the fault.
    pub fn inject(self, fleet: &mut Fleet) -> bool {
        let nodes = fleet.members.len();
        match self {
            Self::Kill(node) => fleet.member(node).kill(),
            Self::KillAll => fleet.members.iter_mut().for_each(|member| member.kill()),
            Self::LosePower(node) => return fleet.member(node).lose_power(),
            Self::LosePowerAll => {
                fleet.members.iter_mut().for_each(Member::kill);
                return fleet.members.iter_mut().all(Member::lose_power);
            }
            Self::Stop(node) => fleet.member(node).stop(),
            Self::Pause(node) => fleet.member(node).pause(),
            Self::CutOff(node) => {
                for other in (1..=nodes).filter(|other| *other != node) {
                    fleet.cut(node, other);
                    fleet.cut(other, node);
                }
            }
            Self::CutOneWay(from, to) => fleet.cut(from, to),
            Self::Slow(node, delay_ms) => {
                let link = BadLink { delay: Duration::from_millis(delay_ms), ..BadLink::GOOD };
                return fleet.network.as_ref().is_some_and(|network| network.degrade_link(node, link));
            }
            Self::Lossy(node, lost_per_mille) => {
                let link = BadLink { lost_per_mille, ..BadLink::GOOD };
                return fleet.network.as_ref().is_some_and(|network| network.degrade_link(node, link));
            }
            Self::NearlyFull(node) => return fleet.member(node).fill_disk(false),
            Self::Full(node) => return fleet.member(node).fill_disk(true),
            Self::FailDisk(node) => return fleet.member(node).fail_disk(),
            Self::Skew(node, seconds) => return fleet.member(node).set_clock(seconds),
        }
        fleet.network.is_some() || !matches!(self, Self::CutOff(_) | Self::CutOneWay(..))
    }
}
