//! Stores a notice for many people, and retries failed steps for a while.
//!
//! Invariant: one failure does not cost another person their notice. A retried commit may duplicate a notice.

use std::time::Duration;

use onggi_cluster::id::UserId;
use tokio::time::sleep;

use crate::{Error, ErrorKind, Result};

/// After the store has stayed unavailable for this many people in a row, the remaining people are skipped.
const UNAVAILABLE_IN_A_ROW_MAX: usize = 3;

fn is_transient(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Overloaded | ErrorKind::OutcomeUnknown)
}

/// Runs `step`, and retries it after each of the pauses as long as it fails with a transient error.
pub(super) async fn with_retries<T, F>(pauses: &[Duration], step: impl Fn() -> F) -> Result<T>
where
    F: Future<Output = Result<T>>,
{
    let mut pauses = pauses.iter();
    loop {
        let pause = match (step().await, pauses.next()) {
            (Err(error), Some(pause)) if is_transient(&error) => *pause,
            (result, _) => return result,
        };
        sleep(pause).await;
    }
}

/// Calls `store` for each user, with retries, and logs how many notices were lost.
pub(super) async fn store_for_each<F>(users: &[UserId], pauses: &[Duration], store: impl Fn(UserId) -> F)
where
    F: Future<Output = Result<()>>,
{
    let mut lost = users.len();
    let mut consecutive_failures = 0;
    let mut last_error = None::<Error>;
    for &user in users {
        match with_retries(pauses, || store(user)).await {
            Ok(()) => {
                lost -= 1;
                consecutive_failures = 0;
            }
            Err(error) => {
                consecutive_failures = if is_transient(&error) { consecutive_failures + 1 } else { 0 };
                last_error = Some(error);
            }
        }
        if consecutive_failures == UNAVAILABLE_IN_A_ROW_MAX {
            break;
        }
    }
    if let Some(error) = last_error {
        tracing::warn!(%error, lost, "cannot store a mail");
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::future::ready;

    use super::{Duration, Error, Result, UserId, store_for_each};

    /// Returns the attempts for the users 1 to 6. `outcome` gets a user, and the number of the attempt for that user.
    async fn attempts(outcome: fn(u64, usize) -> Result<()>) -> Vec<u64> {
        let made = RefCell::new(Vec::<u64>::new());
        let store = |user: UserId| {
            let mut made = made.borrow_mut();
            made.push(user.0);
            ready(outcome(user.0, made.iter().filter(|other| **other == user.0).count()))
        };
        store_for_each(&[1, 2, 3, 4, 5, 6].map(UserId), &[Duration::from_secs(1); 2], store).await;
        made.into_inner()
    }

    #[tokio::test(start_paused = true)]
    async fn a_failure_drops_no_other_notice_and_is_retried_if_it_is_transient() {
        let made = attempts(|user, attempt| match (user, attempt) {
            (1, _) => Err(Error::Hashing),
            (2, 1) | (3 | 4, _) => Err(Error::Vanished),
            _ => Ok(()),
        });
        assert_eq!(made.await, [1, 2, 2, 3, 3, 3, 4, 4, 4, 5, 6]);
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_store_that_stays_unavailable_ends_the_attempts() {
        assert_eq!(attempts(|_, _| Err(Error::Vanished)).await, [1, 1, 1, 2, 2, 2, 3, 3, 3]);
        assert_eq!(attempts(|_, _| Err(Error::Hashing)).await, [1, 2, 3, 4, 5, 6]);
        let every_other = attempts(|user, _| if user == 3 || user == 6 { Ok(()) } else { Err(Error::Vanished) });
        assert_eq!(every_other.await.last(), Some(&6));
    }
}
