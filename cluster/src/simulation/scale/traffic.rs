//! Sums the calls between machines by method: their mean, and those of the machines that make and answer the most.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use super::first_disks;
use crate::id::NodeId;
use crate::peer::Method;
use crate::peer::memory::{AnswerBytes, Calls};
use crate::simulation::world::World;

/// The counters of the network at one moment. Calls within a process are not among them.
pub struct Counters {
    calls: Calls,
    answer_bytes: AnswerBytes,
}

#[derive(Clone, Copy, Default)]
struct Amount {
    calls: u64,
    request_bytes: u64,
    answer_bytes: u64,
}

/// The calls of one method, or of all. Each machine is named by its first disk.
#[derive(Default)]
struct Row {
    sum: Amount,
    by_caller: BTreeMap<NodeId, Amount>,
    by_callee: BTreeMap<NodeId, Amount>,
}

pub struct Traffic {
    machines: usize,
    window: Duration,
    by_method: BTreeMap<Method, Row>,
    all: Row,
}

impl Counters {
    pub fn read(world: &World) -> Self {
        Self { calls: world.network().calls(), answer_bytes: world.network().answer_bytes() }
    }

    fn get(&self, key: &(NodeId, NodeId, u16)) -> Amount {
        let (calls, request_bytes) = self.calls.get(key).copied().unwrap_or_default();
        Amount { calls, request_bytes, answer_bytes: self.answer_bytes.get(key).copied().unwrap_or(0) }
    }
}

impl Row {
    fn add(&mut self, caller: NodeId, callee: NodeId, before: Amount, after: Amount) {
        for sum in [&mut self.sum, self.by_caller.entry(caller).or_default(), self.by_callee.entry(callee).or_default()]
        {
            sum.calls += after.calls - before.calls;
            sum.request_bytes += after.request_bytes - before.request_bytes;
            sum.answer_bytes += after.answer_bytes - before.answer_bytes;
        }
    }
}

impl Traffic {
    /// Returns the traffic since `before`, which was read `window` ago.
    pub fn since(world: &World, before: &Counters, window: Duration) -> Self {
        let machines = first_disks(world).len();
        let mut traffic = Self { machines, window, by_method: BTreeMap::new(), all: Row::default() };
        let after = Counters::read(world);
        for key in after.calls.keys() {
            let &(from, to, method) = key;
            let [caller, callee] = [from, to].map(|disk| world.scenario().process_of(disk)[0]);
            for row in [&mut traffic.all, traffic.by_method.entry(Method(method)).or_default()] {
                row.add(caller, callee, before.get(key), after.get(key));
            }
        }
        traffic.by_method.retain(|_, row| row.sum.calls > 0);
        traffic
    }

    pub fn calls_per_machine_and_second(&self) -> f64 {
        self.rate(self.all.sum.calls) / self.machines as f64
    }

    fn rate(&self, count: u64) -> f64 {
        count as f64 / self.window.as_secs_f64()
    }

    fn write_row(&self, f: &mut fmt::Formatter<'_>, name: &str, row: &Row) -> fmt::Result {
        let busiest = |machines: &BTreeMap<NodeId, Amount>| {
            machines.values().copied().max_by_key(|amount| amount.calls).unwrap_or_default()
        };
        write!(f, "{name:<20}")?;
        for (amount, machines) in [(row.sum, self.machines), (busiest(&row.by_caller), 1), (busiest(&row.by_callee), 1)]
        {
            let [calls, requests, answers] = [amount.calls, amount.request_bytes, amount.answer_bytes]
                .map(|count| self.rate(count) / machines as f64);
            write!(f, " |{calls:>9.1}{requests:>11.0}{answers:>11.0}")?;
        }
        writeln!(f)
    }
}

impl fmt::Display for Traffic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:<20} |{:^31} |{:^31} |{:^31}", "", "mean", "makes the most calls", "answers the most calls")?;
        writeln!(f, "{:<20}{}", "method", " |    calls  request B   answer B".repeat(3))?;
        for (method, row) in &self.by_method {
            self.write_row(f, &format!("{method:?}"), row)?;
        }
        self.write_row(f, "all", &self.all)
    }
}
