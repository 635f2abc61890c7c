//! Notifies the members of a team of a new share. This runs after the request, because a large team needs thousands of
//! commits, one per member.
//!
//! Invariants: the number of tasks on a node is bounded, and one user can have only some of them. A crash loses the
//! mail that is not stored yet, but never the share.

use std::sync::Arc;
use std::time::Duration;

use onggi_cluster::id::{EntryId, UserId};
use onggi_cluster::metadata::account::team;
use onggi_tasks::spawn;
use parking_lot::Mutex;

use super::ShareService;
use super::notice_retries::with_retries;
use crate::drive::actor::Actor;

const TASKS_MAX: usize = 64;
const TASKS_PER_USER_MAX: usize = 8;
/// The pauses between the retries of one step. They add up to a minute, in which a node can restart.
const RETRY_DELAYS: &[Duration] =
    &[Duration::from_secs(1), Duration::from_secs(4), Duration::from_secs(15), Duration::from_secs(40)];

/// The running mail tasks, each represented by the user who shared. It is cheap to clone.
#[derive(Clone, Default)]
pub(super) struct MailTasks(Arc<Mutex<Vec<UserId>>>);

/// The permit for one mail task, which is released when it is dropped.
struct Permit {
    tasks: MailTasks,
    user: UserId,
}

impl MailTasks {
    fn try_acquire(&self, user: UserId) -> Option<Permit> {
        let mut users = self.0.lock();
        if users.len() >= TASKS_MAX || users.iter().filter(|other| **other == user).count() >= TASKS_PER_USER_MAX {
            return None;
        }
        users.push(user);
        Some(Permit { tasks: self.clone(), user })
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut users = self.tasks.0.lock();
        if let Some(index) = users.iter().position(|other| *other == self.user) {
            users.swap_remove(index);
        }
    }
}

impl ShareService {
    /// Notifies a team in a background task. If no permit is free, the request does the work itself, which slows down a
    /// user who shares too fast and drops no mail.
    pub(super) async fn notify_team(&self, actor: &Actor, entry: EntryId, team: UserId) {
        let Some(permit) = self.mail_tasks.try_acquire(actor.user()) else {
            return self.notify_team_members(actor, entry, team).await;
        };
        let service = self.clone();
        let actor = actor.clone();
        spawn(async move {
            service.notify_team_members(&actor, entry, team).await;
            drop(permit);
        });
    }

    async fn notify_team_members(&self, actor: &Actor, entry: EntryId, id: UserId) {
        let members = || self.metadata.read_system(move |view| team::members(view, id, usize::MAX));
        match Box::pin(with_retries(RETRY_DELAYS, members)).await {
            Ok(users) => self.send_share_notices(actor, entry, &users, RETRY_DELAYS).await,
            Err(error) => tracing::warn!(%error, "cannot tell a team of a share"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{MailTasks, Permit, TASKS_MAX, TASKS_PER_USER_MAX, UserId};

    #[test]
    fn one_user_never_takes_all_permits() {
        let tasks = MailTasks::default();
        let mut taken: Vec<Permit> = (0..TASKS_MAX).filter_map(|_| tasks.try_acquire(UserId(1))).collect();
        assert_eq!(taken.len(), TASKS_PER_USER_MAX);
        taken.extend((2..200).filter_map(|user| tasks.try_acquire(UserId(user))));
        assert_eq!(taken.len(), TASKS_MAX);
        taken.clear();
        assert!(tasks.0.lock().is_empty());
    }
}
