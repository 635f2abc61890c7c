//! The bandwidth limit for everything that other nodes send to complete the copies on this node: chunks of objects, and
//! snapshots of groups. `hosts` knows when hosts are idle, and which share of the rate their clients allow.

use onggi_storage_engine::chunk_store::RateLimit;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::{Instant, sleep_until};

use crate::data::repair::RepairOptions;
use crate::hosts::Hosts;

pub struct RepairRate {
    limit: Mutex<RateLimit>,
    bytes_per_second: u64,
    idle_bytes_per_second: u64,
    is_adaptive: bool,
    hosts: Hosts,
}

impl RepairRate {
    pub fn new(options: &RepairOptions, hosts: Hosts) -> Self {
        let RepairOptions { bytes_per_second, idle_bytes_per_second, is_adaptive, .. } = *options;
        let limit = Mutex::new(RateLimit::new(bytes_per_second, Instant::now()));
        Self { limit, bytes_per_second, idle_bytes_per_second, is_adaptive, hosts }
    }

    #[cfg(test)]
    pub fn fixed(bytes_per_second: u64) -> Self {
        let options = RepairOptions { bytes_per_second, idle_bytes_per_second: 0, ..RepairOptions::default() };
        Self::new(&options, Hosts::default())
    }

    /// Returns the current limit for times when clients are served.
    pub fn bytes_per_second(&self) -> u64 {
        let percent = if self.is_adaptive { self.hosts.repair_percent() } else { 100 };
        self.bytes_per_second.saturating_mul(percent.into()).div_ceil(100)
    }

    /// Returns the rate by which the end of a rebuild is estimated. While clients are idle, all disks are faster than the
    /// limit by about as much as this one was `measured` to be.
    pub fn expected(&self, measured: u64) -> u64 {
        self.bytes_per_second().max(measured)
    }

    /// Charges `bytes`, and waits until the data so far is within the limit.
    pub async fn throttle(&self, bytes: u64) {
        let free_at = self.limit().charge(bytes, Instant::now());
        sleep_until(free_at).await;
    }

    /// Like `throttle`, for data that has been on its way since `since`, and must not wait beyond `latest`. Other data does
    /// not make up for the time that was skipped.
    pub async fn throttle_until(&self, bytes: u64, since: Instant, latest: Instant) {
        let free_at = self.limit().charge_until(bytes, since, latest);
        sleep_until(free_at).await;
    }

    fn limit(&self) -> MutexGuard<'_, RateLimit> {
        self.hosts.note_repair();
        let idle_rate = self.idle_bytes_per_second.max(self.bytes_per_second);
        let rate = if self.hosts.are_idle() { idle_rate } else { self.bytes_per_second() };
        let mut limit = self.limit.lock();
        limit.set_rate(rate);
        limit
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::hosts::hosts_test::Machines;

    const OPTIONS: RepairOptions = RepairOptions {
        bytes_per_second: 1000,
        idle_bytes_per_second: 8000,
        is_adaptive: true,
        pass_interval: Duration::MAX,
    };

    /// Runs repairs for some seconds, during which the commits of a host take ten times as long as before.
    async fn delay_clients(machines: &Machines, host: usize, rate: &RepairRate) {
        machines.serve(host, 10, 5).await;
        let clients = tokio::spawn(machines.serve(host, 4, 50));
        while !clients.is_finished() {
            rate.throttle(10).await;
        }
    }

    async fn ms_for_800_bytes(rate: &RepairRate) -> u128 {
        let begun = Instant::now();
        rate.throttle(800).await;
        begun.elapsed().as_millis()
    }

    #[tokio::test(start_paused = true)]
    async fn repairs_are_faster_while_no_host_serves_clients() {
        let machines = Machines::new();
        let rate = RepairRate::new(&OPTIONS, machines.hosts.clone());
        assert_eq!(ms_for_800_bytes(&rate).await, 800, "the others were not asked yet");
        assert_eq!(ms_for_800_bytes(&rate).await, 100);
        machines.each[0].note_client_activity();
        assert_eq!(ms_for_800_bytes(&rate).await, 800);
        assert_eq!(ms_for_800_bytes(&rate).await, 100);
        machines.each[2].note_client_activity();
        tokio::time::sleep(Duration::from_millis(300)).await;
        assert_eq!(ms_for_800_bytes(&rate).await, 800);
    }

    #[tokio::test(start_paused = true)]
    async fn repairs_are_slower_while_they_delay_the_clients_of_any_host() {
        for host in [0, 2] {
            let machines = Machines::new();
            let rate = RepairRate::new(&OPTIONS, machines.hosts.clone());
            delay_clients(&machines, host, &rate).await;
            assert_eq!([0, 4000].map(|measured| rate.expected(measured)), [250, 4000]);
            assert_eq!(ms_for_800_bytes(&rate).await, 3200);
            assert_eq!(ms_for_800_bytes(&rate).await, 100, "the clients have left");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_operator_can_keep_the_rate_whatever_it_costs_clients() {
        let machines = Machines::new();
        let rate = RepairRate::new(&RepairOptions { is_adaptive: false, ..OPTIONS }, machines.hosts.clone());
        delay_clients(&machines, 0, &rate).await;
        assert_eq!(ms_for_800_bytes(&rate).await, 800);
    }

    #[tokio::test(start_paused = true)]
    async fn a_lower_rate_for_idle_hosts_is_ignored() {
        let machines = Machines::new();
        let rate = RepairRate::new(&RepairOptions { idle_bytes_per_second: 10, ..OPTIONS }, machines.hosts.clone());
        for _ in 0..2 {
            assert_eq!(ms_for_800_bytes(&rate).await, 800);
        }
    }
}
