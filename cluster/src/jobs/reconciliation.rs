//! Starts the reconciliation of key ranges after a recovery without a majority (docs/internals/key-ranges.md). The leader
//! of a group that has discarded entries tells the system group, whose leader does the work.
//!
//! Invariant: without a recovery, the job makes one read when this node becomes the leader of a group, and no other call.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::client::MetadataClient;
use crate::error::Result;
use crate::id::GroupId;
use crate::metadata::bucket_range::recovery::RecoveryState;
use crate::metadata::owner_change::OwnerChange;

const INTERVAL: Duration = Duration::from_secs(2);

/// Runs the job. It can be cancelled at any point.
pub(crate) async fn run(client: MetadataClient) {
    // The groups that this node leads, and has found to need no reconciliation.
    let mut checked = BTreeSet::new();
    loop {
        tokio::time::sleep(INTERVAL).await;
        if client.level() < OwnerChange::KEY_RANGES_LEVEL {
            continue;
        }
        let led = client.led_groups();
        checked.retain(|group| led.contains_key(group));
        for &group in led.keys() {
            // A round reaches only the groups in the partition map. Any other would ask for one round after another.
            if checked.contains(&group) || client.keys_of_group(group).is_none() {
                continue;
            }
            match report_if_needed(&client, group).await {
                Ok(is_needed) => {
                    if !is_needed {
                        checked.insert(group);
                    }
                }
                Err(error) => tracing::debug!(%error, group = group.0, "could not check a group for a recovery"),
            }
        }
        if client.leads_system()
            && let Err(error) = reconcile_if_needed(&client).await
        {
            tracing::warn!(%error, "the key ranges are not reconciled after a recovery yet, and it is tried again");
        }
    }
}

/// Returns whether the group needs the reconciliation.
async fn report_if_needed(client: &MetadataClient, group: GroupId) -> Result<bool> {
    let is_needed = client.recovery_state(group).await?.is_reconciling();
    if is_needed {
        client.request_reconciliation().await?;
    }
    Ok(is_needed)
}

async fn reconcile_if_needed(client: &MetadataClient) -> Result<()> {
    // The leader's own copy is at most a moment behind.
    let own_copy = client.read_own_copy(|view| RecoveryState::read(view, GroupId::SYSTEM)).await;
    if own_copy.is_ok_and(RecoveryState::is_reconciling) {
        client.reconcile().await?;
        tracing::info!("the key ranges are reconciled after a recovery");
    }
    Ok(())
}
