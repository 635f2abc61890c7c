//! Detects files that a program is in the middle of saving: it has deleted or renamed the old file, and has not yet
//! renamed the new one into place. Mistaking that for a deletion or a move would end the file's history, links and
//! shares.

use std::collections::BTreeSet;
use std::fs::Metadata;
use std::time::Duration;

use anyhow::Result;

use crate::sync::plan::{Action, Operation};
use crate::sync::scan::{identity, stamp};
use crate::sync::tree::{Identity, SECOND_NS, Trees, key};

/// A file that has disappeared from its path is looked for again after this time.
pub const RECHECK_DELAY: Duration = Duration::from_secs(1);
/// A temporary file that has not changed for this long counts as abandoned.
const TEMPORARY_LIFE_NS: i64 = 600 * SECOND_NS;

/// A temporary file that is in use.
pub struct Temporary {
    path: String,
    identity: Option<Identity>,
}

impl Temporary {
    pub fn if_in_use(path: &str, metadata: &Metadata, now_ns: i64) -> Option<Self> {
        let is_in_use = metadata.is_file() && now_ns.saturating_sub(stamp(metadata).changed_ns) < TEMPORARY_LIFE_NS;
        is_in_use.then(|| Self { path: path.to_owned(), identity: identity(metadata) })
    }
}

/// Excludes a missing file from the sync while it has a temporary name, or while its new contents are being written to
/// `NAME.tmp`.
pub fn hold_files_being_saved(trees: &mut Trees, temporary: &[Temporary]) {
    let missing =
        trees.synced.iter().filter(|(entry_key, synced)| !synced.is_folder() && !trees.local.contains_key(*entry_key));
    for (entry_key, synced) in missing {
        let belongs_to_file = |file: &&Temporary| {
            let is_renamed = file.identity.is_some() && file.identity == synced.identity;
            is_renamed || file.path.strip_suffix(".tmp").is_some_and(|stem| key(stem) == *entry_key)
        };
        if let Some(file) = temporary.iter().find(belongs_to_file) {
            let reason = say!(
                "{}: a program seems to be saving it through {}",
                "{}: 다른 프로그램이 {} 파일을 거쳐 저장하는 중인 것 같습니다",
                synced.local_path,
                file.path
            );
            trees.unsyncable.entry(entry_key.clone()).or_insert(reason);
        }
    }
}

/// The operations that were planned from one scan of both sides.
pub struct Round {
    pub operations: Vec<Operation>,
    /// Something changed during the scan.
    pub is_busy: bool,
    /// Keys of the files that the operations would delete or move in the drive.
    missing: BTreeSet<String>,
}

impl Round {
    pub fn new(trees: &Trees, operations: Vec<Operation>, is_busy: bool) -> Self {
        let missing = operations.iter().filter(|operation| vacates_remote_path(trees, operation));
        let missing = missing.map(|operation| operation.key.clone()).collect();
        Self { operations, is_busy, missing }
    }

    /// Awaits `rescan` if files are missing. A scan can fall between two steps of a save, so a file is only deleted or
    /// moved in the drive if it is missing in two scans.
    pub async fn confirmed(self, rescan: impl Future<Output = Result<Self>>) -> Result<Self> {
        if self.missing.is_empty() {
            return Ok(self);
        }
        tokio::time::sleep(RECHECK_DELAY).await;
        let Self { mut operations, is_busy, missing } = rescan.await?;
        operations.retain(|operation| !missing.contains(&operation.key) || self.missing.contains(&operation.key));
        Ok(Self { operations, is_busy: is_busy || !missing.is_subset(&self.missing), missing })
    }
}

/// Returns whether the operation deletes or moves a file in the drive because it is missing locally.
fn vacates_remote_path(trees: &Trees, operation: &Operation) -> bool {
    matches!(operation.action, Action::RemoveRemote | Action::MoveRemote { .. })
        && !trees.local.contains_key(&operation.key)
        && trees.remote.get(&operation.key).is_some_and(|remote| !remote.is_folder())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn without(keys: [&str; 2]) -> Round {
        let operations = keys.map(|key| Operation { key: key.to_owned(), action: Action::RemoveRemote }).into();
        Round { operations, is_busy: false, missing: keys.map(str::to_owned).into() }
    }

    #[tokio::test]
    async fn only_a_file_that_is_missing_twice_is_deleted() {
        let rescan = std::future::ready(Ok(without(["gone", "being saved now"])));
        let round = without(["gone", "saved"]).confirmed(rescan).await.unwrap();
        assert_eq!(round.operations, [Operation { key: "gone".to_owned(), action: Action::RemoveRemote }]);
        assert!(round.is_busy);
    }
}
