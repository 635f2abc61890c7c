//! Asks the server about the files that a plan would delete or replace here. The sync relies on the drive to keep their
//! contents, in its trash or as an older revision, so it must notice if the drive has lost them.

use anyhow::Result;
use serde::Deserialize;
use serde_json::{Value, json};

use super::plan::{Action, Operation};
use super::tree::{Synced, Trees};
use crate::client::{DriveClient, Refused, is_missing};

/// The most revisions that the server checks in one request.
const PAGE_REVISIONS: usize = 250;

/// The state of the drive's copy of a local file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DriveCopy {
    Intact,
    /// Some of its disks do not answer.
    Unreachable,
    Lost,
    /// Somebody has deleted it permanently, or the drive has lost the upload.
    NotFound,
}

#[derive(Deserialize)]
struct RevisionStates {
    states: Vec<DriveCopy>,
}

/// Returns the key of each local file that the operations would discard, with the state of its synced revision.
pub async fn check(client: &DriveClient, trees: &Trees, operations: &[Operation]) -> Result<Vec<(String, DriveCopy)>> {
    let discarded = operations.iter().filter(|Operation { key, action }| {
        matches!(action, Action::RemoveLocal | Action::Download) && trees.local.contains_key(key)
    });
    states(client, discarded.filter_map(|Operation { key, .. }| trees.synced.get_key_value(key))).await
}

/// Returns the key of each file among the entries, with the state of its synced revision. Returns nothing if the server is
/// an earlier release, which cannot check that.
pub async fn states(
    client: &DriveClient,
    entries: impl Iterator<Item = (&String, &Synced)>,
) -> Result<Vec<(String, DriveCopy)>> {
    let revisions = entries.filter_map(|(key, synced)| {
        // After a handover, a file has no revision unless it is the same on both sides.
        let (rev, local) = synced.file().filter(|(rev, _)| !rev.is_empty())?;
        let hash = Some(&local.hash).filter(|hash| !hash.is_empty());
        Some((key.clone(), json!({ "id": synced.id, "rev": rev, "content_hash": hash })))
    });
    let (keys, revisions): (Vec<String>, Vec<Value>) = revisions.unzip();
    let mut states = Vec::new();
    for page in revisions.chunks(PAGE_REVISIONS) {
        match client.call::<RevisionStates>("/files/check_revisions", &json!({ "revisions": page })).await {
            Err(error) if error.downcast_ref::<Refused>().is_some_and(|refused| is_missing(refused.status)) => break,
            answer => states.extend(answer?.states),
        }
    }
    Ok(keys.into_iter().zip(states).collect())
}
