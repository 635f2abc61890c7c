//! Notices that the drive has gone back to an earlier state, as after a restore or a recovery. The files that it lacks
//! have then not been deleted, and it gives out their IDs and revisions again.

use anyhow::Result;
use serde::Deserialize;
use serde_json::json;

use super::last_copies::{self, DriveCopy};
use super::tree::{Synced, Trees};
use crate::client::{DriveClient, Timeline};

#[derive(Deserialize)]
struct Checked {
    continues: bool,
}

/// Returns whether the drive has only moved forward from `earlier` to `current`.
pub async fn continues(client: &DriveClient, earlier: &Timeline, current: Option<&Timeline>) -> Result<bool> {
    // A release that sends no timeline cannot open a store that has stamps.
    let Some(current) = current else { return Ok(earlier.stamp.is_none()) };
    if is_behind(current, earlier) {
        return Ok(false);
    }
    // No change is lost while the server keeps running.
    if current.process == earlier.process {
        return Ok(true);
    }
    let Some(stamp) = &earlier.stamp else { return Ok(true) };
    let argument = json!({ "version": earlier.version, "stamp": stamp });
    Ok(client.call::<Checked>("/files/check_timeline", &argument).await?.continues)
}

/// Returns whether the drive lacks something that was synced. No stamp covers the uploads after the saved timeline, so each
/// of them is checked by itself.
pub async fn has_lost_changes(
    client: &DriveClient,
    trees: &Trees,
    saved: Option<&Timeline>,
    current: &Timeline,
) -> Result<bool> {
    // A page without a timeline may have come between the two, so that `continues` has not compared them.
    if saved.is_some_and(|saved| is_behind(current, saved))
        || trees.synced.values().any(|synced| is_newer(synced, current))
    {
        return Ok(true);
    }
    // While the server keeps running, an upload that is missing has been purged or moved out of reach.
    let Some(saved) = saved.filter(|saved| saved.process != current.process) else { return Ok(false) };
    let is_listed = |key: &str, synced: &Synced| {
        let listed = trees.remote.get(key).filter(|remote| remote.id == synced.id).and_then(|remote| remote.file());
        listed.zip(synced.file()).is_some_and(|(listed, (rev, local))| {
            listed.rev == rev && listed.hash.as_ref().is_none_or(|hash| *hash == local.hash)
        })
    };
    let unlisted = trees.synced.iter().filter(|(key, synced)| is_newer(synced, saved) && !is_listed(key, synced));
    let states = last_copies::states(client, unlisted).await?;
    Ok(states.iter().any(|(_, state)| *state == DriveCopy::NotFound))
}

fn is_behind(current: &Timeline, earlier: &Timeline) -> bool {
    current.store != earlier.store || current.version < earlier.version
}

/// Returns whether the file was uploaded after the drive was at `timeline`. A revision is the version that its upload gave
/// the drive.
fn is_newer(synced: &Synced, timeline: &Timeline) -> bool {
    synced.file().is_some_and(|(rev, _)| u64::from_str_radix(rev, 16).is_ok_and(|rev| rev > timeline.version))
}
