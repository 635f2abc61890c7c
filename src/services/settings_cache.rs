//! Caches the bucket settings that requests would otherwise read each time (docs/internals/authorization.md).
//!
//! Invariant: when `expire_everywhere` returns, no machine that this node knows has an entry that was read before the call.

use std::sync::{Arc, Weak};

use futures::future::BoxFuture;
use onggi_cluster::id::{BucketId, UserId};
use onggi_cluster::metadata::bucket::BucketSetting;
use onggi_cluster::metadata::notification::NotificationRecord;
use onggi_cluster::metadata::owner_change::OwnerChange;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::access::BucketAccess;
use crate::short_cache::{AGE_MAX, ShortCache};

/// The cached settings of a machine. All nodes of a process share it.
#[derive(Default)]
pub struct SettingsCache {
    /// What decides the requests of a bucket's owner, by the bucket's name.
    pub(crate) owner_access: ShortCache<String, Arc<BucketAccess>>,
    /// The rules for the events of reads.
    pub(crate) notification_rules: ShortCache<(UserId, BucketId), Arc<NotificationRecord>>,
}

/// The machines of the cluster.
pub trait Machines: Send + Sync {
    /// Asks each machine to clear its [`SettingsCache`]. Returns whether all of them have confirmed it.
    fn clear_settings_caches(&self) -> BoxFuture<'_, bool>;
}

impl SettingsCache {
    pub fn clear(&self) {
        self.owner_access.clear();
        self.notification_rules.clear();
    }

    /// Clears this cache and those of the other machines, if there are any. If one of them does not confirm that, this
    /// waits until its entries have expired.
    pub(crate) async fn expire_everywhere(&self, other_machines: Option<&Weak<dyn Machines>>) {
        let expired_at = Instant::now() + AGE_MAX;
        self.clear();
        let Some(machines) = other_machines else { return };
        let have_confirmed = match machines.upgrade() {
            Some(machines) => timeout_at(expired_at, machines.clear_settings_caches()).await.unwrap_or(false),
            None => false,
        };
        if !have_confirmed {
            sleep_until(expired_at).await;
        }
    }
}

/// Returns whether the change is one of a setting that is cached.
pub(crate) fn is_outdated_by(change: &OwnerChange) -> bool {
    let OwnerChange::SetBucketSetting { setting, .. } = change else {
        return matches!(change, OwnerChange::SetNotifications(_));
    };
    match setting {
        BucketSetting::Policy(_)
        | BucketSetting::PublicAccessBlock(_)
        | BucketSetting::OwnershipControls(_)
        | BucketSetting::Acl(_)
        | BucketSetting::Encryption(_)
        | BucketSetting::Logging(_)
        | BucketSetting::MinioNotifications(_) => true,
        BucketSetting::Versioning(_)
        | BucketSetting::VersioningExcept { .. }
        | BucketSetting::Tags(_)
        | BucketSetting::Cors(_)
        | BucketSetting::ObjectLock(_)
        | BucketSetting::Quota(_)
        | BucketSetting::Website(_)
        | BucketSetting::ETagMode(_)
        | BucketSetting::DefaultClass(_)
        | BucketSetting::Source(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::sleep;

    use super::*;

    struct Answer {
        after: Duration,
        have_confirmed: bool,
    }

    impl Machines for Answer {
        fn clear_settings_caches(&self) -> BoxFuture<'_, bool> {
            Box::pin(async {
                sleep(self.after).await;
                self.have_confirmed
            })
        }
    }

    async fn time_to_expire(answer: Answer) -> Duration {
        let machines: Arc<dyn Machines> = Arc::new(answer);
        let start = Instant::now();
        SettingsCache::default().expire_everywhere(Some(&Arc::downgrade(&machines))).await;
        start.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn a_change_waits_for_the_expiry_only_if_a_machine_does_not_confirm() {
        let soon = Duration::from_millis(10);
        assert_eq!(time_to_expire(Answer { after: soon, have_confirmed: true }).await, soon);
        assert_eq!(time_to_expire(Answer { after: soon, have_confirmed: false }).await, AGE_MAX);
        assert_eq!(time_to_expire(Answer { after: 4 * AGE_MAX, have_confirmed: true }).await, AGE_MAX);
    }
}
