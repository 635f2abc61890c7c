//! Sends the changes of keys to a mirror so that none can overtake another. Each change has a signature that expires, and
//! its key gets no further change until then.
//! Invariant: a change is signed only while this sender has the lease of its range.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use onggi_cluster::remote::{KeyChange, RemoteErrorKind, RemoteResult, RemoteStore};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::sender::offsite::BUFFERED_BYTES_MAX;
use crate::sender::offsite::job::{Failure, Job};

/// After this many changes in a row that a remote took only with an ordinary signature, it gets those at once. One in
/// `RETRY_EVERY` changes still tries a signature that expires.
const REFUSALS_MAX: u32 = 8;
const RETRY_EVERY: u32 = 64;

/// The keys of one remote that a request may still change.
pub struct Fence {
    expiry: Duration,
    hasher: RandomState,
    held: Mutex<HeldKeys>,
    /// Of small changes and of streamed bodies. A proxy that collects each body delays mainly the large ones.
    refusals: [AtomicU32; 2],
}

/// By the hashes of the keys. A collision only delays a key.
struct HeldKeys {
    keys: HashMap<u64, Hold>,
    purge_at: Instant,
}

#[derive(Clone, Copy)]
struct Hold {
    calls: u32,
    until: Instant,
}

impl Hold {
    fn lasts(&self, now: Instant) -> bool {
        self.calls > 0 || now < self.until
    }
}

/// Holds a key during a call and after it, even if the call is cancelled.
struct HoldGuard<'a> {
    fence: &'a Fence,
    hash: u64,
    may_have_effect: bool,
}

/// Returns how long after its call a change can take effect. The remote gets some time to finish what it has accepted.
pub fn hold_time(expiry: Duration) -> Duration {
    expiry + expiry / 4
}

impl Fence {
    pub fn new(expiry: Duration) -> Self {
        let held = HeldKeys { keys: HashMap::new(), purge_at: Instant::now() };
        Self { expiry, hasher: RandomState::new(), held: Mutex::new(held), refusals: Default::default() }
    }

    pub fn holds(&self, key: &str) -> bool {
        self.held.lock().keys.get(&self.hasher.hash_one(key)).is_some_and(|hold| hold.lasts(Instant::now()))
    }

    pub fn holds_any_key(&self) -> bool {
        let now = Instant::now();
        self.held.lock().keys.values().any(|hold| hold.lasts(now))
    }

    fn hold(&self, key: &str) -> HoldGuard<'_> {
        let hash = self.hasher.hash_one(key);
        let now = Instant::now();
        let mut held = self.held.lock();
        if now >= held.purge_at {
            held.keys.retain(|_, hold| hold.lasts(now));
            held.purge_at = now + self.expiry;
        }
        held.keys.entry(hash).or_insert(Hold { calls: 0, until: now }).calls += 1;
        HoldGuard { fence: self, hash, may_have_effect: true }
    }
}

impl Drop for HoldGuard<'_> {
    fn drop(&mut self) {
        if let Some(hold) = self.fence.held.lock().keys.get_mut(&self.hash) {
            hold.calls -= 1;
            if self.may_have_effect {
                hold.until = Instant::now() + hold_time(self.fence.expiry);
            }
        }
    }
}

impl Job {
    /// Makes a call that changes the key. The inner result is the remote's answer.
    pub async fn write<T>(&self, call: impl Future<Output = RemoteResult<T>>) -> Result<RemoteResult<T>, Failure> {
        self.require_lease()?;
        let mut guard = self.target.state.fence.hold(&self.key);
        // The call may wait for its turn before it is signed.
        let result = tokio::select! {
            biased;
            () = self.target.lease_ended() => return Err(Failure::Later),
            result = call => result,
        };
        guard.may_have_effect = result.as_ref().err().is_none_or(|error| error.may_have_happened());
        Ok(result)
    }

    /// Returns `None` if the remote may have refused only the signature. The caller then makes the change again.
    pub async fn attempt_change(
        &self,
        store: &dyn RemoteStore,
        change: KeyChange<'_>,
        was_refused: &mut bool,
    ) -> Result<Option<RemoteResult<()>>, Failure> {
        let fence = &self.target.state.fence;
        let key = self.key.as_str();
        let is_streamed = matches!(&change, KeyChange::Put(_, body) if body.bytes > BUFFERED_BYTES_MAX);
        let refusals = &fence.refusals[usize::from(is_streamed)];
        let is_hopeless = || {
            refusals.load(Ordering::Relaxed) >= REFUSALS_MAX
                && !refusals.fetch_add(1, Ordering::Relaxed).is_multiple_of(RETRY_EVERY)
        };
        if !*was_refused && !is_hopeless() {
            let result = self.write(store.change_within(key, change, fence.expiry)).await?;
            match result.as_ref().map_err(|error| error.kind) {
                Ok(()) => refusals.store(0, Ordering::Relaxed),
                Err(RemoteErrorKind::Denied | RemoteErrorKind::Rejected | RemoteErrorKind::Misconfigured) => {
                    *was_refused = true;
                    return Ok(None);
                }
                Err(_) => {}
            }
            return Ok(Some(result));
        }
        let result = match change {
            KeyChange::Put(options, body) => self.write(store.put(key, options, body)).await?.map(drop),
            KeyChange::Delete => self.write(store.delete(key, None)).await?,
            KeyChange::SetTags(tags) => self.write(store.set_tags(key, None, tags)).await?,
        };
        if result.is_ok() && *was_refused && refusals.fetch_add(1, Ordering::Relaxed) < REFUSALS_MAX {
            tracing::warn!(
                "a mirror has taken a write only without a short expiry; if its link is slow, raise `remotes.write_expiry`"
            );
        }
        Ok(Some(result))
    }

    /// Makes a change that has no body.
    pub async fn change<'a>(
        &self,
        store: &dyn RemoteStore,
        change: impl Fn() -> KeyChange<'a> + Send,
    ) -> Result<(), Failure> {
        let mut was_refused = false;
        loop {
            let next = change();
            if let Some(result) = self.attempt_change(store, next, &mut was_refused).await? {
                return Ok(result?);
            }
        }
    }
}
