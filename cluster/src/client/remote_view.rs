//! Remote view: one consistent state of a group, read in pages from a node that holds it. It is used only for groups
//! without a replica on this node, because every read is a round trip.

use std::ops::{ControlFlow, Range};
use std::time::Duration;

use bytes::Bytes;
use onggi_tasks::wait_for;
use onggi_types::format::Record;
use tokio::runtime::Handle;

use crate::client::routing::Routing;
use crate::client::wire::{
    CloseViewRequest, GetAnswer, GetRequest, OpenViewAnswer, OpenViewRequest, ScanAnswer, ScanRequest,
};
use crate::error::{Error, ErrorKind, Result};
use crate::id::{GroupId, NodeId, OwnerKey};
use crate::metadata::view::{MetadataView, Visit};
use crate::peer::{Method, Peers};

const CALL_TIME_MAX: Duration = Duration::from_secs(2);

/// The size of a scan's first page, unless its caller knows how many records it needs. Later pages grow.
const PAGE_PAIRS_MIN: u64 = 16;

const PAGE_PAIRS_MAX: u64 = 1024;

pub(crate) struct RemoteView {
    peers: Peers,
    node: NodeId,
    view: u64,
    runtime: Handle,
}

impl RemoteView {
    /// Opens a view on the leader if it is known, otherwise on any node that holds the group. Each of them makes sure
    /// that its state is new enough, and names the leader for the next read.
    pub async fn open(routing: &Routing, group: GroupId, owner: Option<OwnerKey>, attempt: u32) -> Result<Self> {
        let Some(node) = routing.node_to_read_on(group, attempt) else {
            return Err(Error::new(ErrorKind::Unavailable, format!("no disk is known to hold group {}", group.0)));
        };
        let request = vec![OpenViewRequest { group, owner }.to_bytes()];
        let answer = routing.peers.call(node, Method::VIEW_OPEN, request, CALL_TIME_MAX).await.map_err(|error| {
            routing.set_leader_hint(group, None);
            Error::caused_by(ErrorKind::Unavailable, format!("read group {} on disk {}", group.0, node.0), error)
        })?;
        let OpenViewAnswer { view, leader } = OpenViewAnswer::from_bytes(&answer)?;
        if leader.is_some() {
            routing.set_leader_hint(group, leader);
        }
        Ok(Self { peers: routing.peers.clone(), node, view, runtime: Handle::current() })
    }

    /// Calls the node that holds the view. Blocks, as every read of a view may.
    fn call<A: Record>(&self, method: Method, request: &impl Record) -> Result<A> {
        let call = self.peers.call(self.node, method, vec![request.to_bytes()], CALL_TIME_MAX);
        let stopping = || Err(Error::new(ErrorKind::Unavailable, "this disk is stopping"));
        let answer = wait_for(&self.runtime, call).unwrap_or_else(stopping).map_err(|error| {
            Error::caused_by(ErrorKind::Unavailable, format!("read on disk {}", self.node.0), error)
        })?;
        Ok(A::from_bytes(&answer)?)
    }

    fn walk(&self, range: Range<&[u8]>, reverse: bool, mut pairs_max: u64, visit: Visit<'_>) -> Result<()> {
        let mut from = range.start.to_vec();
        let mut to = range.end.to_vec();
        while from < to {
            let request = ScanRequest { view: self.view, from: from.clone(), to: to.clone(), reverse, pairs_max };
            let page: ScanAnswer = self.call(Method::VIEW_SCAN, &request)?;
            for pair in &page.pairs {
                if visit(&pair.key, &pair.value).is_break() {
                    return Ok(());
                }
            }
            if !page.more {
                return Ok(());
            }
            let Some(last) = page.pairs.last() else { return Ok(()) };
            if reverse {
                to = last.key.clone();
            } else {
                // The least key after the last one.
                from = [&last.key[..], &[0]].concat();
            }
            pairs_max = (pairs_max * 4).min(PAGE_PAIRS_MAX);
        }
        Ok(())
    }
}

impl MetadataView for RemoteView {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let answer: GetAnswer = self.call(Method::VIEW_GET, &GetRequest { view: self.view, key: key.to_vec() })?;
        Ok(answer.value.map(Bytes::from))
    }

    fn scan(&self, range: Range<&[u8]>, visit: Visit<'_>) -> Result<()> {
        self.walk(range, false, PAGE_PAIRS_MIN, visit)
    }

    fn scan_reverse(&self, range: Range<&[u8]>, visit: Visit<'_>) -> Result<()> {
        self.walk(range, true, PAGE_PAIRS_MIN, visit)
    }

    fn scan_expecting(&self, range: Range<&[u8]>, rows: usize, visit: Visit<'_>) -> Result<()> {
        self.walk(range, false, (rows as u64).clamp(1, PAGE_PAIRS_MAX), visit)
    }
}

impl Drop for RemoteView {
    fn drop(&mut self) {
        let request = vec![CloseViewRequest { view: self.view }.to_bytes()];
        let close = self.peers.call(self.node, Method::VIEW_CLOSE, request, CALL_TIME_MAX);
        // If the call fails, the other node expires the view (`OpenViews`).
        drop(self.runtime.spawn(close));
    }
}

/// Answers `VIEW_SCAN` on the node that holds the view. A full page says that more may follow, because the search for
/// another record could pass any number of tombstones.
pub(crate) fn page(view: &dyn MetadataView, request: &ScanRequest, bytes_max: usize) -> Result<ScanAnswer> {
    let mut answer = ScanAnswer { pairs: Vec::new(), more: false };
    let mut bytes = 0;
    let pairs_max = request.pairs_max.min(PAGE_PAIRS_MAX) as usize;
    let mut take = |key: &[u8], value: &[u8]| {
        bytes += key.len() + value.len();
        answer.pairs.push(crate::client::wire::Pair { key: key.to_vec(), value: value.to_vec() });
        answer.more = answer.pairs.len() >= pairs_max || bytes >= bytes_max;
        if answer.more { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    };
    let range = &request.from[..]..&request.to[..];
    if request.reverse {
        view.scan_reverse(range, &mut take)?
    } else {
        view.scan(range, &mut take)?
    }
    Ok(answer)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Has the key `a`, and fails a scan that goes on after it.
    struct OneRecord;

    impl MetadataView for OneRecord {
        fn get(&self, _: &[u8]) -> Result<Option<Bytes>> {
            Ok(None)
        }

        fn scan(&self, _: Range<&[u8]>, visit: Visit<'_>) -> Result<()> {
            if visit(b"a", b"").is_break() { Ok(()) } else { Err(Error::new(ErrorKind::Internal, "the scan went on")) }
        }

        fn scan_reverse(&self, range: Range<&[u8]>, visit: Visit<'_>) -> Result<()> {
            self.scan(range, visit)
        }
    }

    #[test]
    fn a_full_page_does_not_search_for_another_record() {
        for (pairs_max, bytes_max) in [(1, usize::MAX), (PAGE_PAIRS_MAX, 1)] {
            let request = ScanRequest { view: 1, from: b"a".to_vec(), to: b"z".to_vec(), reverse: false, pairs_max };
            let answer = page(&OneRecord, &request, bytes_max).unwrap();
            assert_eq!(answer.pairs.len(), 1);
            assert!(answer.more);
        }
    }
}
