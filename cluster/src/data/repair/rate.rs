//! The bandwidth limit for everything that other nodes send to complete the copies on this one: chunks of objects, and
//! snapshots of groups.
//! Owns: which of the two rates holds. Does not own: when hosts are idle (`hosts`).

use onggi_storage_engine::chunk_store::RateLimit;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::{Instant, sleep_until};

use crate::hosts::Hosts;

pub struct RepairRate {
    limit: Mutex<RateLimit>,
    bytes_per_second: u64,
    idle_bytes_per_second: u64,
    hosts: Hosts,
}

impl RepairRate {
    pub fn new(bytes_per_second: u64) -> Self {
        let limit = Mutex::new(RateLimit::new(bytes_per_second, Instant::now()));
        Self { limit, bytes_per_second, idle_bytes_per_second: bytes_per_second, hosts: Hosts::default() }
    }

    /// Allows this rate while the hosts are idle, if it is higher.
    pub fn while_idle(self, idle_bytes_per_second: u64, hosts: Hosts) -> Self {
        Self { idle_bytes_per_second, hosts, ..self }
    }

    /// Waits until the data so far is within the limit.
    pub async fn keep_pace(&self, bytes: u64) {
        let free_at = self.limit().charge(bytes, Instant::now());
        sleep_until(free_at).await;
    }

    /// The same for data that must not wait beyond `latest`. Other data does not wait for it, either.
    pub async fn keep_pace_until(&self, bytes: u64, latest: Instant) {
        let free_at = self.limit().charge_until(bytes, Instant::now(), latest);
        sleep_until(free_at).await;
    }

    fn limit(&self) -> MutexGuard<'_, RateLimit> {
        let may_hurry = self.idle_bytes_per_second > self.bytes_per_second && self.hosts.are_idle();
        let mut limit = self.limit.lock();
        limit.set_rate(if may_hurry { self.idle_bytes_per_second } else { self.bytes_per_second });
        limit
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::hosts::hosts_test::Machines;

    async fn ms_for_800_bytes(rate: &RepairRate) -> u128 {
        let begun = Instant::now();
        rate.keep_pace(800).await;
        begun.elapsed().as_millis()
    }

    #[tokio::test(start_paused = true)]
    async fn repairs_are_faster_while_no_host_serves_clients() {
        let machines = Machines::new();
        let rate = RepairRate::new(1000).while_idle(8000, machines.hosts.clone());
        assert_eq!(ms_for_800_bytes(&rate).await, 800, "the others were not asked yet");
        assert_eq!(ms_for_800_bytes(&rate).await, 100);
        machines.each[0].note_use();
        assert_eq!(ms_for_800_bytes(&rate).await, 800);
        assert_eq!(ms_for_800_bytes(&rate).await, 100);
        machines.each[2].note_use();
        tokio::time::sleep(Duration::from_millis(300)).await;
        assert_eq!(ms_for_800_bytes(&rate).await, 800);
    }

    #[tokio::test(start_paused = true)]
    async fn a_lower_rate_for_idle_hosts_is_ignored() {
        let machines = Machines::new();
        let rate = RepairRate::new(1000).while_idle(10, machines.hosts.clone());
        for _ in 0..2 {
            assert_eq!(ms_for_800_bytes(&rate).await, 800);
        }
    }
}
