//! Lets a group's leader ask a new replica whether it has all bytes of the group (`BLOB_MISSING`), up to a fixed log
//! entry. The replica fetches the bytes by itself (`passes`), and `placement::mover` acts on the answer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::data::counters::Counters;
use crate::data::group_state::GroupStates;
use crate::data::pre_volume::passes::{BackfillProgress, Passes};
use crate::error::{Error, ErrorKind, Result};
use crate::id::{GroupId, NodeId};
use crate::metadata::field::{Field, Record};
use crate::peer::{Caller, Handler, Method, Payload, Peers};

// Fill reports (`Method::GROUP_STATUS`) say how much a node has, and lacks, of each of its groups, so that operators
// can follow a move. They do not decide whether a replica may vote, which `Backfills` asks separately.

const CALL_LIMIT: Duration = Duration::from_secs(2);

/// If a node was not asked for this long, the next request is for everything up to then, because the node may have left
/// the group and come back.
const TARGET_AGE_MAX: Duration = Duration::from_secs(60);

/// The client that asks for the progress of backfills. Cheap to clone.
#[derive(Clone)]
pub struct Backfills {
    peers: Peers,
    targets: Arc<Mutex<BTreeMap<(NodeId, GroupId), BackfillTarget>>>,
}

#[derive(Clone, Copy)]
struct BackfillTarget {
    log_index: u64,
    requested_at: Instant,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Field, Record)]
#[record("question for missing blobs")]
struct Request {
    group: GroupId,
    /// The log entry up to which all bytes must be there.
    wanted: u64,
}

impl Backfills {
    pub(crate) fn new(peers: Peers) -> Self {
        Self { peers, targets: Arc::default() }
    }

    /// Returns whether `node` has all bytes that the group's records reference. `last_index` is the last entry of the
    /// local log. Call this repeatedly.
    pub fn is_complete(&self, node: NodeId, group: GroupId, last_index: u64) -> BoxFuture<'static, Result<bool>> {
        if group == GroupId::SYSTEM {
            // The system group has no blobs.
            return Box::pin(std::future::ready(Ok(true)));
        }
        let progress = self.progress(node, group, last_index);
        Box::pin(async move { Ok(progress.await?.complete) })
    }

    fn progress(&self, node: NodeId, group: GroupId, last_index: u64) -> BoxFuture<'static, Result<BackfillProgress>> {
        let wanted = self.target_index(node, group, last_index, Instant::now());
        let request = vec![Request { group, wanted }.to_bytes()];
        let answer = self.peers.call(node, Method::BLOB_MISSING, request, CALL_LIMIT);
        Box::pin(async move { Ok(BackfillProgress::from_bytes(&answer.await?)?) })
    }

    /// Returns the log entry to ask for. It stays the same in repeated calls, so that the answer can become `true`
    /// under load.
    fn target_index(&self, node: NodeId, group: GroupId, last_index: u64, now: Instant) -> u64 {
        let mut targets = self.targets.lock();
        targets.retain(|_, target| now.duration_since(target.requested_at) < TARGET_AGE_MAX);
        let target =
            targets.entry((node, group)).or_insert(BackfillTarget { log_index: last_index, requested_at: now });
        target.requested_at = now;
        target.log_index
    }
}

/// Returns the handler for `BLOB_MISSING`.
pub(crate) fn handler(passes: Passes, states: Arc<dyn GroupStates>) -> impl Handler {
    move |_from: Caller, request: Bytes| -> BoxFuture<'static, Result<Payload>> {
        let passes = passes.clone();
        let states = states.clone();
        Box::pin(async move {
            let Request { group, wanted } = Request::from_bytes(&request)?;
            let Some(applied) = states.applied(group) else {
                return Err(Error::new(ErrorKind::NotFound, format!("group {} is not on this disk", group.0)));
            };
            let mut progress = passes.backfill(group, applied, wanted);
            // The leader sees only which entries have arrived. After a large snapshot it takes minutes to apply them, and
            // as a leader, this replica would answer nothing until then.
            progress.complete &= !states.is_catching_up(group);
            Ok(vec![progress.to_bytes()])
        })
    }
}

const FILL_REPORT_CALL_LIMIT: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, Default, PartialEq, Eq, Field, Record)]
#[record("fill report")]
pub struct FillReport {
    /// Data that was fetched from other nodes, averaged over the last seconds.
    pub bytes_per_second: u64,
    pub groups: Vec<GroupFill>,
}

/// Result of the last walk over the group's records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub struct GroupFill {
    pub group: GroupId,
    /// Size of all blobs that the records reference.
    pub referenced_bytes: u64,
    /// Size of the referenced data that is not on the node yet.
    pub missing_bytes: u64,
}

impl FillReport {
    pub(crate) fn new(passes: &Passes, counters: &Counters) -> Self {
        Self { bytes_per_second: counters.repaired_bytes_per_second(), groups: passes.fills() }
    }

    pub fn for_group(&self, group: GroupId) -> Option<&GroupFill> {
        self.groups.iter().find(|fill| fill.group == group)
    }
}

/// Asks `node` for its report.
pub async fn ask(peers: &Peers, node: NodeId) -> Result<FillReport> {
    let answer = peers.call(node, Method::GROUP_STATUS, Payload::new(), FILL_REPORT_CALL_LIMIT).await?;
    Ok(FillReport::from_bytes(&answer)?)
}

pub(crate) fn fill_report_handler(report: impl Fn() -> FillReport + Send + Sync + 'static) -> impl Handler {
    move |_from: Caller, _request: Bytes| -> BoxFuture<'static, Result<Payload>> {
        Box::pin(std::future::ready(Ok(vec![report().to_bytes()])))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use bytes::Bytes;
    use expect_test::expect;
    use onggi_types::format::Record;
    use tokio::time::Instant;

    use crate::data::pre_volume::backfills::{Backfills, FillReport, GroupFill, Request};

    use crate::data::pre_volume::passes::BackfillProgress;

    use crate::id::{GroupId, NodeId};

    use crate::peer::NoPeers;

    #[test]
    fn the_bytes_of_the_request_and_of_the_response() {
        let hex = |bytes: Bytes| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
        let request = Request { group: GroupId(3), wanted: 0x0102 };
        expect!["01038202"].assert_eq(&hex(request.to_bytes()));
        assert_eq!(Request::from_bytes(&request.to_bytes()).expect("reads"), request);
        let progress = BackfillProgress { complete: false, blobs_left: 5, bytes_left: 7 };
        expect!["01000507"].assert_eq(&hex(progress.to_bytes()));
        assert_eq!(BackfillProgress::from_bytes(&progress.to_bytes()).expect("reads"), progress);
    }

    #[test]
    fn a_backfill_request_keeps_its_entry_until_it_is_no_longer_repeated() {
        let backfills = Backfills::new(Arc::new(NoPeers));
        let start = Instant::now();
        let ask =
            |index, seconds| backfills.target_index(NodeId(4), GroupId(1), index, start + Duration::from_secs(seconds));
        assert_eq!((ask(10, 0), ask(20, 50), ask(30, 100)), (10, 10, 10));
        assert_eq!(ask(40, 160), 40, "it may have been away");
        assert_eq!(backfills.target_index(NodeId(5), GroupId(1), 41, start), 41);
    }

    #[test]
    fn bytes_of_version_1() {
        let groups = vec![GroupFill { group: GroupId(3), referenced_bytes: 9, missing_bytes: 5 }];
        let report = FillReport { bytes_per_second: 258, groups };
        let bytes = report.to_bytes();
        assert_eq!(FillReport::from_bytes(&bytes).expect("reads"), report);
        let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        expect!["01820201030905"].assert_eq(&hex);
    }
}
