//! Hedged reads: asks one source after the other until enough have returned their data, and asks the next one early if
//! the previous ones are slow. The caller chooses the sources and their order, and decides whether another one is
//! likely to be faster.

use std::time::Duration;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;

use crate::error::{Error, Result};
use crate::id::NodeId;

/// A request to one source, which starts when it is polled.
pub struct Attempt<T> {
    pub node: NodeId,
    pub work: BoxFuture<'static, Result<T>>,
}

/// A source that failed, and the reason.
pub struct Fault {
    pub node: NodeId,
    pub error: Error,
}

pub struct Answers<T> {
    /// The successful answers. There are fewer than needed only if all sources have been asked.
    pub found: Vec<(NodeId, T)>,
    /// The sources that had failed by then.
    pub faults: Vec<Fault>,
}

/// Asks the first `needed` sources, and another one for each that fails. If none has answered for `hedge_delay`,
/// `may_hedge` decides whether the next one is asked in parallel to the slow ones. After a refusal it is called again
/// after the same time.
pub async fn hedged_read<T>(
    attempts: Vec<Attempt<T>>,
    needed: usize,
    hedge_delay: Duration,
    mut may_hedge: impl FnMut(NodeId) -> bool,
) -> Answers<T> {
    let ask = |attempt: Attempt<T>| async move { (attempt.node, attempt.work.await) };
    let mut remaining = attempts.into_iter();
    let mut in_flight: FuturesUnordered<_> = remaining.by_ref().take(needed).map(ask).collect();
    let mut answers = Answers { found: Vec::with_capacity(needed), faults: Vec::new() };
    while answers.found.len() < needed {
        let response = match remaining.as_slice().first().map(|next| next.node) {
            None => in_flight.next().await,
            Some(next) => match tokio::time::timeout(hedge_delay, in_flight.next()).await {
                Ok(response) => response,
                Err(_slow) => {
                    if may_hedge(next) {
                        in_flight.extend(remaining.next().map(ask));
                    }
                    continue;
                }
            },
        };
        match response {
            Some((node, Ok(found))) => answers.found.push((node, found)),
            Some((node, Err(error))) => {
                answers.faults.push(Fault { node, error });
                in_flight.extend(remaining.next().map(ask));
            }
            None => break,
        }
    }
    answers
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::{Instant, sleep};

    use super::{Answers, Attempt, hedged_read};
    use crate::error::{Error, ErrorKind, Result};
    use crate::id::NodeId;

    const PATIENCE: Duration = Duration::from_millis(50);

    /// Each source is given as its node, its response time in ms, and whether it has the data.
    async fn ask_for(
        needed: usize,
        sources: &[(u64, u64, bool)],
        may_hedge: impl FnMut(NodeId) -> bool,
    ) -> (u64, Result<Vec<u64>, Vec<u64>>) {
        let attempts = sources.iter().copied().map(|(node, ms, good)| Attempt {
            node: NodeId(node),
            work: Box::pin(async move {
                sleep(Duration::from_millis(ms)).await;
                if good { Ok(node) } else { Err(Error::new(ErrorKind::NotFound, "gone")) }
            }),
        });
        let start = Instant::now();
        let Answers { found, faults } = hedged_read(attempts.collect(), needed, PATIENCE, may_hedge).await;
        assert!(found.iter().all(|(node, found)| node.0 == *found));
        let found = if found.len() == needed {
            Ok(found.into_iter().map(|(_, found)| found).collect())
        } else {
            Err(faults.into_iter().map(|fault| fault.node.0).collect())
        };
        (start.elapsed().as_millis() as u64, found)
    }

    async fn ask(sources: &[(u64, u64, bool)], mut may_hedge: impl FnMut() -> bool) -> (u64, Result<u64, Vec<u64>>) {
        let (time, found) = ask_for(1, sources, |_| may_hedge()).await;
        (time, found.map(|found| found[0]))
    }

    #[tokio::test(start_paused = true)]
    async fn of_several_sources_only_the_slow_or_failed_one_is_replaced() {
        let sources = |second| [(1, 10, true), second, (3, 30, true), (4, 5, true)];
        assert_eq!(ask_for(2, &sources((2, 20, true)), |_| true).await, (20, Ok(vec![1, 2])));
        assert_eq!(ask_for(2, &sources((2, 20, false)), |_| true).await, (50, Ok(vec![1, 3])));
        assert_eq!(ask_for(2, &sources((2, 500, true)), |next| next.0 == 3).await, (90, Ok(vec![1, 3])));
        assert_eq!(ask_for(2, &sources((2, 500, true)), |next| next.0 != 3).await, (500, Ok(vec![1, 2])));
        assert_eq!(ask_for(4, &sources((2, 20, false)), |_| true).await, (30, Err(vec![2])));
    }

    #[tokio::test(start_paused = true)]
    async fn the_next_is_asked_when_one_fails_or_is_slow() {
        assert_eq!(ask(&[(1, 10, true), (2, 10, true)], || true).await, (10, Ok(1)));
        assert_eq!(ask(&[(1, 10, false), (2, 10, true)], || true).await, (20, Ok(2)));
        assert_eq!(ask(&[(1, 500, true), (2, 10, true)], || true).await, (60, Ok(2)));
        assert_eq!(ask(&[(1, 70, true), (2, 40, true)], || true).await, (70, Ok(1)), "the first is not given up");
        assert_eq!(ask(&[(1, 500, true), (2, 500, true), (3, 10, true)], || true).await, (110, Ok(3)));
        assert_eq!(ask(&[(1, 510, true), (2, 10, true)], || false).await, (510, Ok(1)), "no hedge");
    }

    #[tokio::test(start_paused = true)]
    async fn leave_to_hurry_is_asked_for_when_it_is_needed_and_again_if_refused() {
        let unasked = || -> bool { panic!("nobody is slow, or there is nobody else") };
        assert_eq!(ask(&[(1, 40, false), (2, 40, true), (3, 10, true)], unasked).await, (80, Ok(2)));
        assert_eq!(ask(&[(1, 500, true)], unasked).await, (500, Ok(1)));
        let mut refusals = 2;
        let at_last = || {
            refusals -= 1;
            refusals < 0
        };
        assert_eq!(ask(&[(1, 500, true), (2, 10, true)], at_last).await, (160, Ok(2)));
    }

    #[tokio::test(start_paused = true)]
    async fn all_are_asked_before_it_is_given_up() {
        let (time, found) = ask(&[(1, 10, false), (2, 200, false), (3, 10, false)], || true).await;
        assert_eq!((time, found), (210, Err(vec![1, 3, 2])));
        assert_eq!(ask(&[], || true).await, (0, Err(vec![])));
    }
}
