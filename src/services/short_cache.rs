//! A short-lived cache, for example of who owns an access key or a token. A change through this node takes effect at
//! once (`clear`), and a change through another node within `AGE_MAX`. That is how soon a disabled user is locked out
//! everywhere.
//!
//! Invariant: only existing keys and tokens are cached, never missing ones, and at most `ENTRIES_MAX` in total.

use std::borrow::Borrow;
use std::hash::Hash;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use quick_cache::sync::Cache;

pub(super) const AGE_MAX: Duration = Duration::from_millis(500);
/// The most entries, which have about 300 bytes each.
const ENTRIES_MAX: usize = 4096;

pub(super) struct ShortCache<K, V> {
    /// Each entry stores the time at which it was read, because the cache crate has no expiry.
    entries: Cache<K, (Instant, V)>,
    /// The time of the last `clear`. The lock is held while `entries` is changed.
    cleared_at: Mutex<Option<Instant>>,
}

impl<K: Hash + Eq, V: Clone> Default for ShortCache<K, V> {
    fn default() -> Self {
        Self { entries: Cache::new(ENTRIES_MAX), cleared_at: Mutex::new(None) }
    }
}

impl<K: Hash + Eq, V: Clone> ShortCache<K, V> {
    pub fn get<Q: Hash + Eq + ?Sized>(&self, key: &Q, now: Instant) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let (read_at, value) = self.entries.get(key)?;
        (now.saturating_duration_since(read_at) < AGE_MAX).then_some(value)
    }

    /// Caches a value. `read_at` must be a time before the read began, or `Lookup::read_at`, so that the entry is not
    /// considered newer than its data.
    pub fn put(&self, read_at: Instant, key: K, value: V) {
        let cleared_at = self.cleared_at.lock();
        if cleared_at.is_none_or(|cleared_at| read_at > cleared_at) {
            self.entries.insert(key, (read_at, value));
        }
    }

    /// Call this after a change. It also keeps out the values of reads in progress, which may have missed the change.
    pub fn clear(&self) {
        let mut cleared_at = self.cleared_at.lock();
        *cleared_at = Some(Instant::now());
        self.entries.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_expires_quickly() {
        let cache = ShortCache::<String, u32>::default();
        let start = Instant::now();
        cache.put(start, "a".to_owned(), 1);
        assert_eq!(cache.get("a", start + AGE_MAX / 2), Some(1));
        assert_eq!(cache.get("a", start + AGE_MAX), None);
        assert_eq!(cache.get("b", start), None);
        cache.clear();
        assert_eq!(cache.get("a", start), None);
    }

    #[test]
    fn a_read_that_began_before_a_change_is_not_cached_after_it() {
        let cache = ShortCache::<String, u32>::default();
        let before = Instant::now();
        cache.clear();
        cache.put(before, "a".to_owned(), 1);
        assert_eq!(cache.get("a", before), None);
        let after = Instant::now() + Duration::from_millis(1);
        cache.put(after, "a".to_owned(), 2);
        assert_eq!(cache.get("a", after), Some(2));
    }

    #[test]
    fn the_cache_is_bounded() {
        let cache = ShortCache::<String, u32>::default();
        let start = Instant::now();
        (0..2 * ENTRIES_MAX).for_each(|number| cache.put(start, number.to_string(), 1));
        assert!((ENTRIES_MAX / 2..=ENTRIES_MAX).contains(&cache.entries.len()), "{}", cache.entries.len());
    }
}
