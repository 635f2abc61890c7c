//! Remote view: one consistent state of a group, read in pages from a node that holds it. It is used only for groups
//! without a replica on this node, because every read is a round trip, unless `prefetch` has foreseen it.

use std::collections::HashMap;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use onggi_tasks::wait_for;
use onggi_types::format::{Level, Record};
use parking_lot::Mutex;
use tokio::runtime::Handle;

use crate::client::prefetch::{LazyPrefetch, Prefetched};
use crate::client::routing::Routing;
use crate::client::wire::{
    CloseViewRequest, GetAnswer, GetRequest, OpenViewAnswer, OpenViewRequest, ScanAnswer, ScanRequest,
};
use crate::error::{Error, ErrorKind, Result};
use crate::id::{GroupId, NodeId, OwnerKey};
use crate::metadata::view::{MetadataView, Visit};
use crate::peer::{Method, Peers};

pub(super) const CALL_TIME_MAX: Duration = Duration::from_secs(2);

/// The size of a scan's first page, unless its caller knows how many records it needs. Later pages grow.
const PAGE_PAIRS_MIN: u64 = 16;

const PAGE_PAIRS_MAX: u64 = 1024;

/// From this level on, the call that opens a view can close others.
const FINISHED_VIEWS_LEVEL: Level = Level(4);

/// How long a finished view waits for such a call, before it is closed with a call of its own.
const CLOSE_DELAY: Duration = Duration::from_millis(50);

/// The views that this node no longer reads and has not closed yet, by the node that holds them. All clones are one list.
#[derive(Clone, Default)]
pub(crate) struct FinishedViews(Arc<Mutex<HashMap<NodeId, Vec<FinishedView>>>>);

struct FinishedView {
    id: u64,
    /// Whether a call is closing the view. It stays in the list until the answer, because that call may fail or be cancelled.
    is_claimed: bool,
}

impl FinishedViews {
    fn add(&self, node: NodeId, id: u64) {
        self.0.lock().entry(node).or_default().push(FinishedView { id, is_claimed: false });
    }

    /// Returns the views that the next call to `node` should close.
    fn claim(&self, node: NodeId) -> Vec<u64> {
        let mut ids = Vec::new();
        for view in self.0.lock().entry(node).or_default().iter_mut().filter(|view| !view.is_claimed) {
            view.is_claimed = true;
            ids.push(view.id);
        }
        ids
    }

    /// Returns whether any of the views was still in the list.
    fn remove(&self, node: NodeId, ids: &[u64]) -> bool {
        self.0.lock().entry(node).or_default().extract_if(.., |view| ids.contains(&view.id)).count() > 0
    }
}

pub(crate) struct RemoteView {
    peers: Peers,
    node: NodeId,
    view: u64,
    prefetched: Prefetched,
    /// `None` below `FINISHED_VIEWS_LEVEL`.
    finished_views: Option<FinishedViews>,
    runtime: Handle,
}

impl RemoteView {
    /// Opens a view on the leader if it is known, otherwise on any node that holds the group. Each of them makes sure
    /// that its state is new enough, and names the leader for the next read.
    pub(super) async fn open(
        routing: &Routing,
        group: GroupId,
        owner: Option<OwnerKey>,
        prefetch: LazyPrefetch<'_>,
        attempt: u32,
    ) -> Result<Self> {
        let Some(node) = routing.node_to_read_on(group, attempt) else {
            return Err(Error::new(ErrorKind::Unavailable, format!("no disk is known to hold group {}", group.0)));
        };
        let finished_views = routing.finished_views.claim(node);
        let level = routing.level.current();
        let request = OpenViewRequest { group, owner, prefetch: prefetch.map(|make| make()), finished_views };
        let payload = vec![request.to_bytes_at(level)];
        let answer = routing.peers.call(node, Method::VIEW_OPEN, payload, CALL_TIME_MAX).await.map_err(|error| {
            routing.set_leader_hint(group, None);
            Error::caused_by(ErrorKind::Unavailable, format!("read group {} on disk {}", group.0, node.0), error)
        })?;
        routing.finished_views.remove(node, &request.finished_views);
        let OpenViewAnswer { view, leader, prefetched } = OpenViewAnswer::from_bytes(&answer)?;
        if leader.is_some() {
            routing.set_leader_hint(group, leader);
        }
        let finished_views = (level >= FINISHED_VIEWS_LEVEL).then(|| routing.finished_views.clone());
        Ok(Self { peers: routing.peers.clone(), node, view, prefetched, finished_views, runtime: Handle::current() })
    }

    pub(super) fn prefetched(&self) -> &Prefetched {
        &self.prefetched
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
        if let Some(value) = self.prefetched.get(key) {
            return Ok(value);
        }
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
        let Self { node, view, .. } = *self;
        // The delay must not keep a disk open that has stopped.
        let peers = Arc::downgrade(&self.peers);
        let finished_views = self.finished_views.take();
        if let Some(finished_views) = &finished_views {
            finished_views.add(node, view);
        }
        drop(self.runtime.spawn(async move {
            if let Some(finished_views) = finished_views {
                tokio::time::sleep(CLOSE_DELAY).await;
                if !finished_views.remove(node, &[view]) {
                    return;
                }
            }
            let request = vec![CloseViewRequest { view }.to_bytes()];
            let close = peers.upgrade().map(|peers| peers.call(node, Method::VIEW_CLOSE, request, CALL_TIME_MAX));
            if let Some(close) = close {
                // If the call fails, the other node expires the view (`OpenViews`).
                let _ = close.await;
            }
        }));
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
    use futures::future::BoxFuture;

    use super::*;
    use crate::peer::{Payload, Transport};

    /// Records the views that are closed with a call of their own.
    #[derive(Default)]
    struct ClosedViews(Mutex<Vec<u64>>);

    impl Transport for ClosedViews {
        fn call(&self, _: NodeId, method: Method, payload: Payload, _: Duration) -> BoxFuture<'static, Result<Bytes>> {
            assert_eq!(method, Method::VIEW_CLOSE);
            self.0.lock().push(CloseViewRequest::from_bytes(&payload[0]).unwrap().view);
            Box::pin(async { Ok(Bytes::new()) })
        }

        fn is_up(&self, _: NodeId) -> bool {
            true
        }

        fn round_trip(&self, _: NodeId) -> Option<Duration> {
            None
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_finished_view_is_closed_by_a_call_of_its_own_unless_another_call_has_closed_it() {
        let node = NodeId(2);
        let closed = Arc::new(ClosedViews::default());
        let finished = FinishedViews::default();
        let open = |view: u64, finished_views: Option<FinishedViews>| {
            let prefetched = Prefetched::default();
            RemoteView { peers: closed.clone(), node, view, prefetched, finished_views, runtime: Handle::current() }
        };
        drop(open(1, Some(finished.clone())));
        drop(open(2, None));
        assert!(finished.claim(NodeId(3)).is_empty());
        assert_eq!(finished.claim(node), [1]);
        drop(open(3, Some(finished.clone())));
        assert_eq!(finished.claim(node), [3]);
        // Only the first of the two calls gets an answer.
        finished.remove(node, &[1]);
        drop(open(4, Some(finished.clone())));
        tokio::time::sleep(2 * CLOSE_DELAY).await;
        closed.0.lock().sort_unstable();
        assert_eq!(*closed.0.lock(), [2, 3, 4]);
        assert!(!finished.remove(node, &[1, 3, 4]));
    }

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
