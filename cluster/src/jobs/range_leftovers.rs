//! Deletes what the key ranges of removed users have left behind (docs/internals/key-ranges.md). The leader of the system
//! group does the work.
//!
//! Invariant: a user is forgotten only if two passes have found the same messages, all acknowledged.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::client::MetadataClient;
use crate::error::Result;
use crate::id::UserId;
use crate::metadata::owner_change::OwnerChange;

/// The time between two passes. No delivery is on its way for that long.
const INTERVAL: Duration = Duration::from_secs(60 * 60);

/// The number of messages that each removed user's keys had sent at the last pass.
pub(crate) type SentMessages = BTreeMap<UserId, u64>;

/// Runs the job. It can be cancelled at any point.
pub(crate) async fn run(client: MetadataClient) {
    let mut sent = SentMessages::new();
    loop {
        tokio::time::sleep(INTERVAL).await;
        if client.leads_system()
            && client.level() >= OwnerChange::KEY_RANGES_LEVEL
            && let Err(error) = pass(&client, &mut sent).await
        {
            tracing::debug!(%error, "could not read which users with key ranges were removed");
        }
    }
}

pub(crate) async fn pass(client: &MetadataClient, sent: &mut SentMessages) -> Result<()> {
    let earlier = std::mem::take(sent);
    for user in client.removed_ranged_users().await? {
        match forget_if_unchanged(client, user, earlier.get(&user).copied()).await {
            Ok(count) => sent.extend(count.map(|count| (user, count))),
            Err(error) => tracing::debug!(%error, user = user.0, "the links of a removed user are deleted later"),
        }
    }
    Ok(())
}

/// Returns the number of messages that the next pass has to find, if there is one.
async fn forget_if_unchanged(client: &MetadataClient, user: UserId, earlier: Option<u64>) -> Result<Option<u64>> {
    let sent = client.messages_at_rest(user).await?;
    if sent.is_some() && sent == earlier {
        client.forget_ranges(user).await?;
        return Ok(None);
    }
    Ok(sent)
}
