//! Throttle: limits the rate at which this process exchanges data with a region or a remote.
//! The `governor` crate does not fit, because it cannot reserve a time for data that has to wait.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt, stream};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

/// Idle time that may be caught up on, because timers are accurate to a millisecond only.
const BURST: Duration = Duration::from_millis(100);
/// Data is sent in steps of a fraction of a second each. With smaller steps, even a hundred concurrent calls all make
/// progress before they time out.
const STEPS_A_SECOND: u64 = 4;
const STEP_BYTES_MIN: u64 = 1024;
const STEP_BYTES_MAX: u64 = 256 * 1024;

/// Shared by all data that is sent to one destination.
pub struct Throttle {
    state: Mutex<State>,
}

struct State {
    next_send_at: Instant,
    bytes_per_second: Option<u64>,
}

/// The throttles of all destinations, by name. Cheap to clone.
#[derive(Clone, Default)]
pub struct Throttles(Arc<Mutex<HashMap<String, Arc<Throttle>>>>);

impl Throttles {
    /// Returns the throttle of a destination and sets its current limit.
    pub fn with_limit(&self, name: &str, bytes_per_second: Option<u64>) -> Arc<Throttle> {
        let mut throttles = self.0.lock();
        let throttle = throttles.entry(name.to_owned()).or_insert_with(|| Arc::new(Throttle::new(None)));
        throttle.state.lock().bytes_per_second = bytes_per_second;
        throttle.clone()
    }
}

impl Throttle {
    pub fn new(bytes_per_second: Option<u64>) -> Self {
        Self { state: Mutex::new(State { next_send_at: Instant::now(), bytes_per_second }) }
    }

    /// Delays each piece until the limit allows it. `on_scheduled` is called in advance with the time at which a piece
    /// will be sent.
    pub fn pace<E: Send>(
        self: Arc<Self>,
        pieces: impl Stream<Item = Result<Bytes, E>> + Send,
        on_scheduled: impl Fn(Instant) + Send,
    ) -> impl Stream<Item = Result<Bytes, E>> + Send {
        let throttle = self.clone();
        let steps = pieces.flat_map(move |piece| stream::iter(throttle.steps(piece)));
        steps.then(move |step| {
            let send_at = step.as_ref().map_or_else(|_| Instant::now(), |step| self.reserve(step.len()));
            on_scheduled(send_at);
            async move {
                sleep_until(send_at).await;
                step
            }
        })
    }

    fn steps<E>(&self, piece: Result<Bytes, E>) -> Vec<Result<Bytes, E>> {
        let Ok(piece) = piece else { return vec![piece] };
        let wanted = self.state.lock().bytes_per_second.map_or(STEP_BYTES_MAX, |limit| limit / STEPS_A_SECOND);
        let step_bytes = wanted.clamp(STEP_BYTES_MIN, STEP_BYTES_MAX) as usize;
        let steps = (0..piece.len()).step_by(step_bytes);
        steps.map(|from| Ok(piece.slice(from..piece.len().min(from + step_bytes)))).collect()
    }

    /// Reserves the sending of some bytes and returns when it may begin.
    fn reserve(&self, bytes: usize) -> Instant {
        let now = Instant::now();
        let mut state = self.state.lock();
        let Some(bytes_per_second) = state.bytes_per_second else { return now };
        let cost = Duration::from_secs_f64(bytes as f64 / bytes_per_second.max(1) as f64);
        let send_at = state.next_send_at.max(now.checked_sub(BURST).unwrap_or(now));
        state.next_send_at = send_at + cost;
        send_at
    }
}

#[cfg(test)]
mod tests {
    use futures::TryStreamExt;
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn pieces_are_paced_and_idle_time_is_not_saved_up() {
        let throttle = Throttle::new(Some(1000));
        advance(Duration::from_secs(60)).await;
        let start = Instant::now();
        assert_eq!(throttle.reserve(1000), start - BURST);
        assert_eq!(throttle.reserve(500), start - BURST + Duration::from_secs(1));
        assert_eq!(throttle.reserve(1), start - BURST + Duration::from_millis(1500));
        for _ in 0..10 {
            sleep_until(throttle.reserve(1000)).await;
        }
        assert!((Duration::from_secs(10)..Duration::from_millis(10_500)).contains(&start.elapsed()));
    }

    /// The limit is independent of the number of concurrent calls and of who started them.
    #[tokio::test(start_paused = true)]
    async fn all_traffic_to_a_region_shares_its_limit_and_makes_progress() {
        let throttles = Throttles::default();
        let start = Instant::now();
        let longest = Mutex::new(Duration::ZERO);
        let calls = (0..32).map(|_| async {
            let last = Mutex::new(start);
            let longest = &longest;
            let on_scheduled = move |at: Instant| {
                let since = at - std::mem::replace(&mut *last.lock(), at);
                let mut longest = longest.lock();
                *longest = since.max(*longest);
            };
            let piece = Bytes::from(vec![7; 1 << 20]);
            let paced = throttles
                .with_limit("there", Some(1 << 20))
                .pace(stream::iter([Ok::<_, ()>(piece.clone())]), on_scheduled);
            assert_eq!(paced.try_collect::<Vec<_>>().await.unwrap().concat(), piece);
        });
        futures::future::join_all(calls).await;
        assert!((Duration::from_secs(31)..Duration::from_secs(33)).contains(&start.elapsed()), "{:?}", start.elapsed());
        assert!(*longest.lock() < Duration::from_secs(9), "{longest:?}");
        // Another region is not limited, nor is this one after its limit was removed.
        let begun = Instant::now();
        for free in [throttles.with_limit("elsewhere", None), throttles.with_limit("there", None)] {
            free.pace(stream::iter([Ok::<_, ()>(Bytes::from(vec![7; 1 << 20]))]), |_| ())
                .try_collect::<Vec<_>>()
                .await
                .unwrap();
        }
        assert!(begun.elapsed() < Duration::from_millis(10));
    }
}
