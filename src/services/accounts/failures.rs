//! Limits the rate of wrong passwords and tokens. Each typed name, each account and each client address has a budget,
//! which refills slowly. Each node has its own budgets.
//!
//! Invariant: the memory use is fixed. A hash with a random seed assigns each name or address to a cell, and all that
//! share a cell share its budget. The `governor` crate does not fit, because it cannot refund a successful attempt.

use std::hash::{BuildHasher, Hash, RandomState};
use std::net::{IpAddr, Ipv6Addr};
use std::time::{Duration, Instant};

use onggi_cluster::id::UserId;
use onggi_mail::MailAddress;
use parking_lot::Mutex;

use crate::accounts::user_name;

const CELLS: usize = 1 << 15;

/// Wrong passwords per user name: 10, then one in 30 seconds.
const USER_BUDGET: Budget = Budget { burst: 10, refill: Duration::from_secs(30) };
/// Failures per address: 100, then one per second. Many people may share an address, and all do behind a proxy.
const ADDRESS_BUDGET: Budget = Budget { burst: 100, refill: Duration::from_secs(1) };

#[derive(Clone, Copy)]
struct Budget {
    burst: u32,
    refill: Duration,
}

pub(super) struct FailureLimiter {
    seed: RandomState,
    start: Instant,
    users: Mutex<Vec<Cell>>,
    accounts: Mutex<Vec<Cell>>,
    addresses: Mutex<Vec<Cell>>,
}

/// The time at which the budget is full again, in milliseconds since `FailureLimiter::start`.
type Cell = u64;

/// An attempt counts as a failure until it succeeds, so that concurrent attempts cannot exceed the budget.
#[must_use]
pub(super) struct Attempt<'a> {
    failures: &'a FailureLimiter,
    user: usize,
    address: usize,
    account: Option<usize>,
    began: Instant,
}

impl FailureLimiter {
    pub fn new(now: Instant) -> Self {
        let cells = || Mutex::new(vec![0; CELLS]);
        Self { seed: RandomState::new(), start: now, users: cells(), accounts: cells(), addresses: cells() }
    }

    /// Charges one attempt to the user name and the address. Call this before checking a password. The error is the
    /// time to wait.
    pub fn begin(&self, user: &str, address: IpAddr, now: Instant) -> Result<Attempt<'_>, Duration> {
        let user = self.cell_of(&user_name::key(MailAddress::key(user).as_deref().unwrap_or(user)));
        let address = self.cell_of(&network(address));
        charge(&self.addresses, address, ADDRESS_BUDGET, self.elapsed_ms(now))?;
        if let Err(wait) = charge(&self.users, user, USER_BUDGET, self.elapsed_ms(now)) {
            refund(&self.addresses, address, ADDRESS_BUDGET);
            return Err(wait);
        }
        Ok(Attempt { failures: self, user, address, account: None, began: now })
    }

    /// Counts a wrong token. Valid tokens are never delayed: nobody can guess 256 bits, so this only limits the work.
    pub fn token_failed(&self, address: IpAddr, now: Instant) -> Result<(), Duration> {
        charge(&self.addresses, self.cell_of(&network(address)), ADDRESS_BUDGET, self.elapsed_ms(now))
    }

    fn cell_of(&self, key: &(impl Hash + ?Sized)) -> usize {
        self.seed.hash_one(key) as usize % CELLS
    }

    fn elapsed_ms(&self, now: Instant) -> u64 {
        now.saturating_duration_since(self.start).as_millis() as u64
    }
}

impl Attempt<'_> {
    /// Also charges the attempt to the account that the typed text has found, so that its name and its mail address
    /// do not have a budget each. Returns false if the account's budget is used up.
    pub fn charge_account(&mut self, user: UserId) -> bool {
        let cell = self.failures.cell_of(&user);
        let is_charged =
            charge(&self.failures.accounts, cell, USER_BUDGET, self.failures.elapsed_ms(self.began)).is_ok();
        self.account = is_charged.then_some(cell);
        is_charged
    }

    /// Chooses which of several charged accounts gets its attempt back. For the others, the password was a wrong guess.
    pub fn refund_to(&mut self, user: UserId) {
        self.account = Some(self.failures.cell_of(&user));
    }

    pub fn succeeded(self) {
        if let Some(cell) = self.account {
            refund(&self.failures.accounts, cell, USER_BUDGET);
        }
        refund(&self.failures.users, self.user, USER_BUDGET);
        refund(&self.failures.addresses, self.address, ADDRESS_BUDGET);
    }
}

fn charge(cells: &Mutex<Vec<Cell>>, index: usize, budget: Budget, now_ms: u64) -> Result<(), Duration> {
    let mut cells = cells.lock();
    let refill_ms = budget.refill.as_millis() as u64;
    let full_at_ms = cells[index].max(now_ms) + refill_ms;
    let over_ms = full_at_ms.saturating_sub(now_ms + u64::from(budget.burst) * refill_ms);
    if over_ms > 0 {
        return Err(Duration::from_millis(over_ms));
    }
    cells[index] = full_at_ms;
    Ok(())
}

fn refund(cells: &Mutex<Vec<Cell>>, index: usize, budget: Budget) {
    let mut cells = cells.lock();
    cells[index] = cells[index].saturating_sub(budget.refill.as_millis() as u64);
}

/// Returns the addresses that one customer has: an IPv4 address, or an IPv6 network of 64 bits.
fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V4(address) => IpAddr::V4(address),
        IpAddr::V6(address) => IpAddr::V6(Ipv6Addr::from_bits(address.to_bits() & !u128::from(u64::MAX))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(last: u8) -> IpAddr {
        IpAddr::from([192, 0, 2, last])
    }

    fn fail(failures: &FailureLimiter, user: &str, last: u8, now: Instant) -> Option<Duration> {
        failures.begin(user, address(last), now).err()
    }

    #[test]
    fn a_user_name_has_a_failure_budget_that_refills() {
        let now = Instant::now();
        let failures = FailureLimiter::new(now);
        for attempt in 0..10 {
            assert_eq!(fail(&failures, "ann", attempt, now), None);
        }
        assert_eq!(fail(&failures, "ann", 20, now), Some(Duration::from_secs(30)));
        assert_eq!(fail(&failures, " Ann", 20, now), Some(Duration::from_secs(30)), "in another spelling");
        assert_eq!(fail(&failures, "bob", 20, now), None, "somebody else");
        assert_eq!(fail(&failures, "ann", 20, now + Duration::from_secs(30)), None);
        assert_eq!(fail(&failures, "ann", 20, now + Duration::from_secs(45)), Some(Duration::from_secs(15)));
    }

    #[test]
    fn the_names_of_an_account_share_its_budget() {
        let now = Instant::now();
        let failures = FailureLimiter::new(now);
        let charge = |typed: &str| failures.begin(typed, address(1), now).map(|mut one| one.charge_account(UserId(2)));
        for typed in ["ann@bücher.example", "ANN@xn--bcher-kva.example"].repeat(5) {
            assert_eq!(charge(typed), Ok(true));
        }
        assert!(charge("Ann@Bücher.example").is_err());
        assert_eq!(charge("ann"), Ok(false));
    }

    #[test]
    fn success_costs_nothing() {
        let now = Instant::now();
        let failures = FailureLimiter::new(now);
        for _ in 0..1000 {
            failures.begin("ann", address(1), now).unwrap().succeeded();
        }
    }

    #[test]
    fn an_address_has_a_budget_over_all_user_names() {
        let now = Instant::now();
        let failures = FailureLimiter::new(now);
        for attempt in 0..100 {
            // Names may share a counter, but no counter is shared by ten names.
            let _ = fail(&failures, &format!("user {attempt}"), 1, now);
        }
        while failures.token_failed(address(1), now).is_ok() {}
        assert!(fail(&failures, "ann", 1, now).is_some());
        assert_eq!(fail(&failures, "ann", 2, now), None, "from elsewhere");
        assert!(failures.token_failed(address(1), now + Duration::from_secs(1)).is_ok());
    }

    #[test]
    fn an_ipv6_subnet_counts_as_one_address() {
        let parse = |text: &str| network(text.parse().unwrap());
        assert_eq!(parse("2001:db8:1:2:3::4"), parse("2001:db8:1:2:ffff::"));
        assert_ne!(parse("2001:db8:1:2::"), parse("2001:db8:1:3::"));
        assert_eq!(parse("::ffff:192.0.2.1"), parse("192.0.2.1"));
        assert_ne!(parse("192.0.2.1"), parse("192.0.2.2"));
    }
}
