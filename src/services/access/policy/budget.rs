//! Limits the work that all policies together may cost one request, however many keys the request names. A step is one
//! character that is compared with a pattern, and other work is priced in steps.
//!
//! Invariant: once the budget is spent, every comparison is unknown and every policy denies, so running out can only
//! refuse a request.

use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;

use crate::access::policy::Requester;

/// The budget of one request, about a quarter of a second. It lets a request delete 1,000 keys under policies with a
/// thousand resources.
const STEPS_MAX: usize = 100_000_000;

/// The cost of finding the values of a condition key, or of building the name that a pattern is compared with.
pub(super) const LOOKUP_STEPS: usize = 48;

/// The steps that a request has left. Only one task uses a budget; the counter is atomic so that the request's future
/// is `Send`.
#[derive(Debug)]
pub struct Budget {
    steps: AtomicUsize,
    /// Caches the last case-folded text and its result, because one key is compared with many patterns.
    last_fold: Mutex<(String, String)>,
}

impl Default for Budget {
    fn default() -> Self {
        Self::with_steps(STEPS_MAX)
    }
}

impl Budget {
    fn with_steps(steps: usize) -> Self {
        Self { steps: AtomicUsize::new(steps), last_fold: Mutex::default() }
    }

    pub fn is_spent(&self) -> bool {
        self.steps_left() == 0
    }

    fn steps_left(&self) -> usize {
        self.steps.load(Ordering::Relaxed)
    }

    /// Subtracts `steps` from the budget. Returns `None` if no step is left afterwards.
    pub(super) fn spend(&self, steps: usize) -> Option<()> {
        let left = self.steps_left().saturating_sub(steps);
        self.steps.store(left, Ordering::Relaxed);
        (left > 0).then_some(())
    }
}

impl Requester<'_> {
    pub(super) fn steps_left(self) -> usize {
        self.budget.map_or(usize::MAX, Budget::steps_left)
    }

    /// Returns the result of `fold`, or the cached result if `text` is the same as in the last call.
    pub(super) fn fold_cached(self, text: &str, fold: impl FnOnce() -> Option<String>) -> Option<String> {
        let Some(budget) = self.budget else { return fold() };
        let mut last = budget.last_fold.lock();
        if last.0 != text {
            *last = (text.to_owned(), fold()?);
        }
        budget.spend(text.len() / 8).map(|()| last.1.clone())
    }

    pub(super) fn spend(self, steps: usize) -> Option<()> {
        self.budget.map_or(Some(()), |budget| budget.spend(steps))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::access::key_limits::KeyLimits;
    use crate::access::policy::tests::{on_key, requester};
    use crate::access::policy::{Action, Policy};

    fn document(effect: &str, changes: &Value) -> String {
        let mut statement = json!({"Effect": effect, "Action": "s3:GetObject"});
        statement.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
        json!({"Statement": statement}).to_string()
    }

    fn all() -> KeyLimits {
        KeyLimits::from_key_policy(&document("Allow", &json!({"Resource": "*"}))).unwrap()
    }

    fn allows(limits: &KeyLimits, budget: &Budget, key: &str) -> bool {
        limits.allow(
            Requester { bucket: "jars", budget: Some(budget), ..requester(None) },
            &on_key(Action::GetObject, key),
        )
    }

    #[test]
    fn no_deny_is_skipped_wherever_the_budget_ends() {
        for deny in [
            json!({"Resource": ["arn:aws:s3:::jars/*x", "arn:aws:s3:::jars/*ab"]}),
            json!({"NotResource": ["arn:aws:s3:::jars/*x", "arn:aws:s3:::jars/*ac"]}),
            json!({"Resource": "arn:aws:s3:::*b", "Condition": {"StringNotLike": {"aws:UserAgent": "*x"}}}),
        ] {
            let limits = all().restrict_to(&document("Deny", &deny)).unwrap();
            let budgets: Vec<Budget> = (0..1_000).map(Budget::with_steps).collect();
            for budget in &budgets {
                let asker = Requester { bucket: "jars", budget: Some(budget), ..requester(None) };
                assert!(limits.deny(asker, &on_key(Action::GetObject, "aaaaaaaaab")), "{deny}");
            }
            assert!(budgets.first().unwrap().is_spent() && !budgets.last().unwrap().is_spent());
        }
    }

    #[test]
    fn all_policies_and_all_keys_of_a_request_share_one_budget() {
        // This statement allows everything, but only after it has tried its first resource at each character of the
        // key.
        let slow = json!({"Resource": [format!("arn:aws:s3:::jars/*{}b", "a".repeat(400)), "arn:aws:s3:::jars/*"]});
        let with = |policies: usize| {
            (0..policies).fold(all(), |limits, _| limits.restrict_to(&document("Allow", &slow)).unwrap())
        };
        let key = "a".repeat(1_000);
        let small = || Budget::with_steps(1_000_000);
        assert!(allows(&with(2), &small(), &key) && !allows(&with(5), &small(), &key));
        let limits = with(1);
        let budget = small();
        let allowed: usize = (0..10).map(|_| usize::from(allows(&limits, &budget, &key))).sum();
        assert!((2..5).contains(&allowed) && budget.is_spent(), "{allowed}");
    }

    #[test]
    fn parsing_the_policies_of_an_identity_has_a_budget_too() {
        let many = document("Allow", &json!({"Action": vec!["s3:*Object"; 100], "Resource": "*"}));
        let budget = Budget::with_steps(1_500_000);
        assert!(
            Policy::parse_with_budget(&many, &budget).is_ok() && Policy::parse_with_budget(&many, &budget).is_err()
        );
    }
}
