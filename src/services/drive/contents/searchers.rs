//! Limits how many searches each person has in progress on the machine.
//!
//! Invariant: lookups and reads of hits are served in order, so nobody has more than a few searches queued ahead of
//! another person's search.

use std::collections::HashMap;

use onggi_cluster::id::UserId;
use onggi_formats::reason::Reason;
use parking_lot::Mutex;

use crate::{Error, Result};

const SEARCHES_PER_USER_MAX: usize = 8;

#[derive(Default)]
pub(super) struct SearchLimiter(Mutex<HashMap<UserId, usize>>);

/// A guard that counts one search until it is dropped.
pub(super) struct SearchGuard<'a> {
    searchers: &'a SearchLimiter,
    user: UserId,
}

impl SearchLimiter {
    pub(super) fn begin(&self, user: UserId) -> Result<SearchGuard<'_>> {
        let mut counts = self.0.lock();
        let count = counts.entry(user).or_default();
        if *count >= SEARCHES_PER_USER_MAX {
            return Err(Error::Busy(
                Reason::TooManySearches.message("too many of your searches are in progress: send fewer at once"),
            ));
        }
        *count += 1;
        Ok(SearchGuard { searchers: self, user })
    }
}

impl Drop for SearchGuard<'_> {
    fn drop(&mut self) {
        let mut counts = self.searchers.0.lock();
        if let Some(count) = counts.remove(&self.user).filter(|count| *count > 1) {
            counts.insert(self.user, count - 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_user_with_many_searches_is_refused() {
        let searchers = SearchLimiter::default();
        let ann = UserId(1);
        let mut running: Vec<_> = (0..SEARCHES_PER_USER_MAX).map(|_| searchers.begin(ann).unwrap()).collect();
        assert!(searchers.begin(ann).is_err() && searchers.begin(UserId(2)).is_ok());
        running.pop();
        assert!(searchers.begin(ann).is_ok());
        drop(running);
        assert!(searchers.0.lock().is_empty());
    }
}
