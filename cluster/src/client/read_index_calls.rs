//! Read index calls: the readers on a follower share their calls to the leader.
//!
//! Invariant: a reader takes only the answer to a call that began after the reader arrived. Errors are not shared.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use crate::error::Result;
use crate::id::GroupId;

/// How long a reader waits for the calls of others before it makes its own. This is the most that sharing adds to a
/// read if the leader is far away or does not answer.
const WAIT_MAX: Duration = Duration::from_millis(5);

/// Cheap to clone; all clones share their calls. Has one entry for each group.
#[derive(Clone, Default)]
pub(super) struct ReadIndexCalls {
    groups: Arc<Mutex<HashMap<GroupId, Arc<GroupCalls>>>>,
}

#[derive(Default)]
struct GroupCalls {
    state: Mutex<State>,
    call_ended: Notify,
}

/// The highest numbers of the calls that have begun, ended, and ended with an answer. The first call has number 1.
#[derive(Default)]
struct State {
    begun: u64,
    ended: u64,
    answered: u64,
    /// The answer to call number `answered`. It may be lower than an earlier one, after a recovery of the group.
    index: u64,
}

impl ReadIndexCalls {
    /// Returns a read index of `group`, from the call of another reader or else from `ask_leader`.
    pub async fn read_index(&self, group: GroupId, ask_leader: impl Future<Output = Result<u64>>) -> Result<u64> {
        let calls = self.groups.lock().entry(group).or_default().clone();
        let begun_before = calls.state.lock().begun;
        let deadline = Instant::now() + WAIT_MAX;
        let mut may_wait = true;
        let call = loop {
            // Created before the state is read, so that the end of a call is not missed.
            let call_ended = calls.call_ended.notified();
            {
                let mut state = calls.state.lock();
                if state.answered > begun_before {
                    return Ok(state.index);
                }
                if state.ended == state.begun || !may_wait {
                    state.begun += 1;
                    break Call { calls: &calls, number: state.begun };
                }
            }
            may_wait = timeout_at(deadline, call_ended).await.is_ok();
        };
        let index = ask_leader.await?;
        call.answer(index);
        Ok(index)
    }
}

/// A call in flight. It ends when it is dropped, so also if it fails or its reader goes away.
struct Call<'a> {
    calls: &'a GroupCalls,
    number: u64,
}

impl Call<'_> {
    fn answer(self, index: u64) {
        let mut state = self.calls.state.lock();
        if self.number > state.answered {
            state.answered = self.number;
            state.index = index;
        }
    }
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        let mut state = self.calls.state.lock();
        state.ended = state.ended.max(self.number);
        drop(state);
        self.calls.call_ended.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::pending;
    use std::time::Duration;

    use futures::future::join_all;
    use tokio::time::sleep;

    use super::ReadIndexCalls;
    use crate::error::{Error, ErrorKind};
    use crate::id::GroupId;

    #[tokio::test(start_paused = true)]
    async fn readers_that_come_during_a_call_share_the_next_one_that_succeeds() {
        let calls = ReadIndexCalls::default();
        let asked = Cell::new(0_u64);
        let ask_leader = || async {
            let number = asked.get() + 1;
            asked.set(number);
            sleep(Duration::from_millis(1)).await;
            if number == 2 { Err(Error::new(ErrorKind::Unavailable, "ask")) } else { Ok(number) }
        };
        let answers = join_all((0..5).map(|_| calls.read_index(GroupId::SYSTEM, ask_leader()))).await;
        let mut answers: Vec<Option<u64>> = answers.into_iter().map(Result::ok).collect();
        answers.sort_unstable();
        assert_eq!(answers, [None, Some(1), Some(3), Some(3), Some(3)]);
    }

    #[tokio::test(start_paused = true)]
    async fn an_earlier_answer_is_not_shared_even_if_it_is_higher() {
        let calls = ReadIndexCalls::default();
        let ask_leader = |index: u64| async move {
            sleep(Duration::from_millis(1)).await;
            Ok(index)
        };
        let answers = join_all([9, 4, 4].map(|index| calls.read_index(GroupId::SYSTEM, ask_leader(index)))).await;
        let answers: Vec<Option<u64>> = answers.into_iter().map(Result::ok).collect();
        assert_eq!(answers, [Some(9), Some(4), Some(4)]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_without_an_answer_does_not_stop_other_readers() {
        let calls = ReadIndexCalls::default();
        tokio::select! {
            biased;
            _ = calls.read_index(GroupId::SYSTEM, pending()) => panic!("has no answer"),
            index = calls.read_index(GroupId::SYSTEM, async { Ok(7) }) => assert_eq!(index.unwrap(), 7),
        }
    }
}
