//! Hedged reads: asks one source after the other until one returns the data, and asks the next one early if the previous
//! one is slow and others have been faster.
//! Does not own: which sources there are, and their order.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::time::Instant;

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

/// Returns the first result, its source, and the sources that had failed by then; or all failures. If no source has
/// answered for `patience`, `may_hurry` decides whether the next one is asked in parallel to the slow ones. After a
/// refusal it is called again after the same time.
pub async fn first_good<T>(
    attempts: Vec<Attempt<T>>,
    patience: Duration,
    mut may_hurry: impl FnMut() -> bool,
) -> std::result::Result<(T, NodeId, Vec<Fault>), Vec<Fault>> {
    let mut waiting = attempts.into_iter();
    let mut asked = FuturesUnordered::new();
    let mut faults = Vec::new();
    let ask = |attempt: Attempt<T>| async move { (attempt.node, attempt.work.await) };
    loop {
        if asked.is_empty() {
            match waiting.next() {
                Some(attempt) => asked.push(ask(attempt)),
                None => return Err(faults),
            }
        }
        let answered = match waiting.len() {
            0 => asked.next().await,
            _ => match tokio::time::timeout(patience, asked.next()).await {
                Ok(answered) => answered,
                Err(_slow) => {
                    if may_hurry() {
                        asked.extend(waiting.next().map(ask));
                    }
                    continue;
                }
            },
        };
        match answered {
            Some((node, Ok(found))) => return Ok((found, node, faults)),
            Some((node, Err(error))) => {
                faults.push(Fault { node, error });
                asked.extend(waiting.next().map(ask));
            }
            None => {}
        }
    }
}

/// A read that takes longer than this, and than four round trips, is slow.
pub const PATIENCE_MIN: Duration = Duration::from_millis(50);

/// After this time another source is asked, however slow it has been.
const PATIENCE_MAX: Duration = Duration::from_secs(2);

/// The longest recent read from each node. It counts half after each second.
#[derive(Clone, Default)]
pub struct ReadTimes(Arc<Mutex<BTreeMap<NodeId, (Duration, Instant)>>>);

impl ReadTimes {
    /// Notes the time of the read when it ends or is given up.
    pub fn timed<T>(&self, node: NodeId, read: impl Future<Output = T> + Send + 'static) -> BoxFuture<'static, T> {
        let times = self.clone();
        Box::pin(async move {
            let _timer = Timer { times, node, begun: Instant::now() };
            read.await
        })
    }

    /// Returns whether `needed` of the other nodes are likely to answer in half the time that a read has waited. If all
    /// disks are busy, more reads would only make all of them wait longer.
    pub fn are_faster(&self, others: &[NodeId], needed: usize, waited: Duration) -> bool {
        let times = self.0.lock();
        let is_faster = |node: &&NodeId| times.get(node).is_none_or(|longest| faded(*longest) * 2 <= waited);
        waited >= PATIENCE_MAX || others.iter().filter(is_faster).count() >= needed
    }
}

fn faded((time, at): (Duration, Instant)) -> Duration {
    time.mul_f64(0.5_f64.powf(at.elapsed().as_secs_f64()))
}

struct Timer {
    times: ReadTimes,
    node: NodeId,
    begun: Instant,
}

impl Drop for Timer {
    fn drop(&mut self) {
        let time = self.begun.elapsed();
        // Shorter reads decide nothing, and so need not take the lock.
        if time * 2 > PATIENCE_MIN {
            let mut times = self.times.0.lock();
            let before = times.get(&self.node).copied().map(faded).unwrap_or_default();
            times.insert(self.node, (time.max(before), Instant::now()));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::{Instant, sleep};

    use super::{Attempt, ReadTimes, first_good};
    use crate::error::{Error, ErrorKind, Result};
    use crate::id::NodeId;

    const PATIENCE: Duration = Duration::from_millis(50);

    /// Sources are given as node, time until the answer in ms, and whether they have the data.
    async fn ask(sources: &[(u64, u64, bool)], may_hurry: impl FnMut() -> bool) -> (u64, Result<u64, Vec<u64>>) {
        let attempts = sources.iter().copied().map(|(node, ms, good)| Attempt {
            node: NodeId(node),
            work: Box::pin(async move {
                sleep(Duration::from_millis(ms)).await;
                if good { Ok(node) } else { Err(Error::new(ErrorKind::NotFound, "gone")) }
            }),
        });
        let start = Instant::now();
        let found = first_good(attempts.collect(), PATIENCE, may_hurry).await;
        let found = match found {
            Ok((found, node, _)) => {
                assert_eq!(found, node.0);
                Ok(found)
            }
            Err(faults) => Err(faults.into_iter().map(|fault| fault.node.0).collect()),
        };
        (start.elapsed().as_millis() as u64, found)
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
    async fn nodes_that_were_slow_lately_are_not_faster() {
        let (times, ms) = (ReadTimes::default(), Duration::from_millis);
        let read = |node, time| times.timed(NodeId(node), sleep(ms(time)));
        let faster = |needed, waited| times.are_faster(&[NodeId(1), NodeId(2)], needed, ms(waited));
        assert!(faster(2, 50));
        read(1, 200).await;
        read(1, 30).await;
        assert_eq!([faster(1, 50), faster(2, 50), faster(2, 350), faster(2, 400)], [true, false, false, true]);
        sleep(ms(3000)).await;
        assert!(faster(2, 50), "it was long ago");
        assert!(tokio::time::timeout(ms(9000), read(2, 10_000)).await.is_err());
        assert_eq!([faster(2, 1999), faster(2, 2000)], [false, true], "a read that was given up counts");
    }

    #[tokio::test(start_paused = true)]
    async fn all_are_asked_before_it_is_given_up() {
        let (time, found) = ask(&[(1, 10, false), (2, 200, false), (3, 10, false)], || true).await;
        assert_eq!((time, found), (210, Err(vec![1, 3, 2])));
        assert_eq!(ask(&[], || true).await, (0, Err(vec![])));
    }
}
