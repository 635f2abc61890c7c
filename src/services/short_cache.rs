//! A short-lived cache, for example of who owns an access key or a token. A change through this node takes effect at
//! once (`clear`), and a change through another node within `AGE_MAX`. That is how soon a disabled user is locked out
//! everywhere.
//!
//! Invariant: only existing keys and tokens are cached, never missing ones, and at most `ENTRIES_MAX` in total.

use std::borrow::Borrow;
use std::hash::Hash;
use std::time::{Duration, Instant};

use quick_cache::sync::Cache;

const AGE_MAX: Duration = Duration::from_millis(500);
/// The most entries, which have about 300 bytes each.
const ENTRIES_MAX: usize = 4096;

pub(super) struct ShortCache<K, V> {
    /// Each entry stores the time at which it was read, because the cache crate has no expiry.
    entries: Cache<K, (Instant, V)>,
}

impl<K: Hash + Eq, V: Clone> Default for ShortCache<K, V> {
    fn default() -> Self {
        Self { entries: Cache::new(ENTRIES_MAX) }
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
        self.entries.insert(key, (read_at, value));
    }

    pub fn clear(&self) {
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
    fn the_cache_is_bounded() {
        let cache = ShortCache::<String, u32>::default();
        let start = Instant::now();
        (0..2 * ENTRIES_MAX).for_each(|number| cache.put(start, number.to_string(), 1));
        assert!((ENTRIES_MAX / 2..=ENTRIES_MAX).contains(&cache.entries.len()), "{}", cache.entries.len());
    }
}
