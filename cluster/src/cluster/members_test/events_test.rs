//! Tests that only the leader of a group goes on sending its events.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio_util::sync::CancellationToken;

use super::{FIRST, Nodes};
use crate::id::{NodeId, UserId};
use crate::metadata::command::Change;
use crate::metadata::notification::{NotificationRecord, NotificationRule, NotificationTargetRecord, SetNotifications};
use crate::metadata::outcome::Outcome;
use crate::metadata::owner_change::OwnerChange;
use crate::metadata::system_change::SystemChange;
use crate::notification::{DeliveryError, Event, NotificationLink, NotificationSender, PageResult};
use crate::testing::{put_object, until};

/// A broker that never answers.
#[derive(Default)]
struct SilentBroker {
    has_begun: CancellationToken,
    was_cancelled: CancellationToken,
}

impl NotificationLink for SilentBroker {
    fn send(&self, _: Arc<NotificationTargetRecord>, _: Event) -> BoxFuture<'static, Result<(), DeliveryError>> {
        panic!("this test has no webhook")
    }

    fn publish(&self, _: Arc<NotificationTargetRecord>, _: Vec<Event>) -> BoxFuture<'_, PageResult> {
        let never = async {
            let _guard = self.was_cancelled.clone().drop_guard();
            self.has_begun.cancel();
            pending().await
        };
        never.boxed()
    }
}

async fn queue_event(nodes: &Nodes) {
    let metadata = nodes.on(FIRST).metadata();
    let created = metadata.create_bucket(UserId::ROOT, "b".to_owned(), String::new()).await;
    let Ok(Outcome::BucketCreated { bucket }) = created else { panic!("{created:?}") };
    let target =
        NotificationTargetRecord { name: "far:kafka".to_owned(), url: String::new(), sealed_token: Bytes::new() };
    let rule = NotificationRule {
        id: "all".to_owned(),
        arn: "arn:minio:sqs::far:kafka".to_owned(),
        events: vec!["s3:ObjectCreated:*".to_owned()],
        prefix: None,
        suffix: None,
    };
    let set = SetNotifications { bucket, notifications: NotificationRecord { rules: vec![rule] } };
    let owner = UserId::ROOT.owner_key();
    for change in [
        Change::System(SystemChange::SetNotificationTarget { target }),
        Change::System(SystemChange::MarkNotified { user: UserId::ROOT }),
        Change::Owner { owner, change: OwnerChange::SetNotifications(set) },
        Change::Owner { owner, change: OwnerChange::put_object(put_object(bucket, "k")) },
    ] {
        let outcome = metadata.commit(change).await;
        assert!(!matches!(outcome, Ok(Outcome::Refused(_)) | Err(_)), "{outcome:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_hands_over_the_lead_gives_up_the_page_that_it_is_sending() {
    let mut nodes = Nodes::bootstrap().await;
    nodes.grow_to_three().await;
    queue_event(&nodes).await;
    let broker = Arc::new(SilentBroker::default());
    let stop = CancellationToken::new();
    for cluster in nodes.running.values() {
        tokio::spawn(NotificationSender::new(cluster.metadata(), broker.clone()).run(stop.clone()));
    }
    until("a page is sent", async || broker.has_begun.is_cancelled()).await;

    let group = nodes.on(FIRST).placement().group_of(UserId::ROOT.owner_key());
    // The mover gives the lead back to the planned leader, so it is passed on until the sender has noticed.
    until("the page is given up", async || {
        for (node, cluster) in &nodes.running {
            if let Some(led) = cluster.groups().find(group).filter(|group| group.is_leader()) {
                let _ = led.transfer_leader(NodeId(node.0 % 3 + 1), Duration::from_secs(2)).await;
                tokio::time::sleep(Duration::from_millis(500)).await;
                break;
            }
        }
        broker.was_cancelled.is_cancelled()
    })
    .await;
    stop.cancel();
    nodes.stop_all().await;
}
