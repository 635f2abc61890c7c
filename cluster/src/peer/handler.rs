//! Dispatches calls to the handlers of this node, after checking that the caller may make them.

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;

use crate::error::{Error, ErrorKind, Result};
use crate::peer::fence::FENCED;
use crate::peer::{Caller, HostFence, Payload, Shared, concatenate};

macro_rules! methods {
    ($($name:ident = $number:literal $class:ident),* $(,)?) => {
        impl Method {
            $(pub const $name: Method = Method($number);)*

            /// Returns the class of the method. A number that this release does not know counts as bulk.
            pub fn class(self) -> Class {
                match self.0 {
                    $($number => Class::$class,)*
                    _ => Class::Bulk,
                }
            }

            fn name(self) -> Option<&'static str> {
                match self.0 {
                    $($number => Some(stringify!($name)),)*
                    _ => None,
                }
            }
        }
    };
}

/// Serves one method. `handle` is called in the order in which the requests of one connection arrive, each before the
/// next one is read. Work that must stay in order (appends to a log) has to be queued before the returned future is
/// first polled. It must not block.
pub trait Handler: Send + Sync + 'static {
    fn handle(&self, from: Caller, payload: Bytes) -> BoxFuture<'static, Result<Payload>>;

    /// Handles a call from within the process, whose payload may still be in pieces.
    fn handle_pieces(&self, from: Caller, payload: Payload) -> BoxFuture<'static, Result<Payload>> {
        self.handle(from, concatenate(payload))
    }
}

/// A closure is a handler.
impl<F> Handler for F
where
    F: Fn(Caller, Bytes) -> BoxFuture<'static, Result<Payload>> + Send + Sync + 'static,
{
    fn handle(&self, from: Caller, payload: Bytes) -> BoxFuture<'static, Result<Payload>> {
        self(from, payload)
    }
}

/// How a request arrived, and how its answer will return.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallPath {
    Network,
    /// Through the memory of this process, where data needs no checksum.
    Process,
}

/// A closure for large payloads. It takes them in pieces, so that they are not copied within the process.
pub struct InPieces<F>(pub F);

impl<F> Handler for InPieces<F>
where
    F: Fn(CallPath, Payload) -> BoxFuture<'static, Result<Payload>> + Send + Sync + 'static,
{
    fn handle(&self, _from: Caller, payload: Bytes) -> BoxFuture<'static, Result<Payload>> {
        self.0(CallPath::Network, vec![payload])
    }

    fn handle_pieces(&self, _from: Caller, payload: Payload) -> BoxFuture<'static, Result<Payload>> {
        self.0(CallPath::Process, payload)
    }
}

/// Maps methods to handlers. It is built once.
#[derive(Clone, Default)]
pub struct Handlers {
    by_method: BTreeMap<Method, Arc<dyn Handler>>,
    pub(super) shared: Option<Shared>,
    fence: Option<HostFence>,
}

impl Handlers {
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a handler. Panics if the method already has one, because two parts of the program would claim it.
    pub fn with(mut self, method: Method, handler: impl Handler) -> Self {
        let previous = self.by_method.insert(method, Arc::new(handler));
        assert!(previous.is_none(), "{method:?} has two handlers");
        self
    }

    /// Adds a value to what `Transport::shared_by` returns for this node.
    pub fn with_shared<T: Any + Send + Sync>(mut self, value: Arc<T>) -> Self {
        self.shared.get_or_insert_default().add(value);
        self
    }

    /// Refuses the calls of the disks in this machine's fence, and answers `Method::FENCE`.
    pub fn with_fence(self, fence: HostFence) -> Self {
        Self { fence: Some(fence.clone()), ..self }.with(Method::FENCE, fence)
    }

    /// Returns the handler's future, or the reason why there is none.
    pub fn handle(&self, from: Caller, method: Method, payload: Bytes) -> BoxFuture<'static, Result<Payload>> {
        match self.admit(from, method) {
            Ok(handler) => handler.handle(from, payload),
            Err(error) => Box::pin(std::future::ready(Err(error))),
        }
    }

    pub fn handle_pieces(&self, from: Caller, method: Method, payload: Payload) -> BoxFuture<'static, Result<Payload>> {
        match self.admit(from, method) {
            Ok(handler) => handler.handle_pieces(from, payload),
            Err(error) => Box::pin(std::future::ready(Err(error))),
        }
    }

    fn admit(&self, from: Caller, method: Method) -> Result<&Arc<dyn Handler>> {
        if matches!(from, Caller::Join(_)) && method != Method::JOIN {
            return Err(Error::new(ErrorKind::Conflict, format!("{method:?}: an invited disk may only join")));
        }
        if let (Caller::Node(node), Some(fence)) = (from, &self.fence)
            && fence.blocks(node, method)
        {
            return Err(Error::new(ErrorKind::Unavailable, format!("{method:?}: {FENCED}")));
        }
        self.by_method
            .get(&method)
            .ok_or_else(|| Error::new(ErrorKind::NotFound, format!("{method:?} is not served by this disk")))
    }
}

// The methods that can be called on a peer, and the class of connections that carries each. Their numbers never change
// their meaning.

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Method(pub u16);

/// Connections have a class, so that bulk data never delays a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Class {
    /// Small and urgent: consensus, proposals, pings.
    Control,
    /// Large: chunks, snapshots, views.
    Bulk,
}

methods! {
    PING = 1 Control,
    JOIN = 2 Control,
    ANNOUNCE = 3 Control,
    ADDRESS_NEWS = 4 Control,
    FENCE = 120 Control,
    CLOCK = 8 Control,
    RAFT_APPEND = 16 Control,
    RAFT_VOTE = 17 Control,
    RAFT_PRE_VOTE = 18 Control,
    RAFT_TRANSFER_LEADER = 19 Control,
    RAFT_HEARTBEAT = 20 Control,
    RAFT_SNAPSHOT_STREAM = 23 Bulk,
    RAFT_SNAPSHOT_BEGIN = 24 Bulk,
    RAFT_SNAPSHOT_BLOCK = 25 Bulk,
    RAFT_SNAPSHOT_END = 26 Bulk,
    REPLICA_POSITIONS = 28 Bulk,
    SYSTEM_FEED = 74 Control,
    SYSTEM_LEARNER = 75 Control,
    PROPOSE = 32 Control,
    RELAY_PROPOSAL = 34 Control,
    READ_INDEX = 33 Control,
    HAS_VOTE = 156 Control,
    AWAIT_REPLICAS = 157 Control,
    VIEW_OPEN = 40 Bulk,
    VIEW_GET = 41 Bulk,
    VIEW_SCAN = 42 Bulk,
    VIEW_CLOSE = 43 Bulk,
    CHUNK_APPEND = 48 Bulk,
    CHUNK_SYNC = 49 Bulk,
    CHUNK_READ = 50 Bulk,
    INLINE_READ = 51 Bulk,
    CHUNK_PREFETCH = 110 Bulk,
    BLOB_MISSING = 52 Bulk,
    BLOB_REFERENCES = 53 Bulk,
    BLOB_FREE = 54 Bulk,
    BLOB_LACKS = 55 Bulk,
    VOLUME_BLOBS = 56 Bulk,
    VOLUME_DIGESTS = 57 Bulk,
    RANGE_BLOBS = 58 Bulk,
    BLOB_READERS = 61 Bulk,
    BLOB_STORED = 62 Bulk,
    DROP_REMNANTS = 63 Bulk,
    SEALED_BLOBS = 60 Bulk,
    GROUP_STATUS = 64 Control,
    GONE_NODES = 65 Control,
    GROUP_SURVEY = 66 Control,
    GROUP_WORK = 67 Control,
    GROUP_TIERS = 155 Bulk,
    DISK_SPACE = 68 Control,
    DISK_CONDITION = 90 Control,
    DISK_LATENCY = 96 Control,
    DISK_SLOW = 97 Control,
    VOLUME_SIZES = 69 Control,
    LARGE_BLOB_SIZES = 91 Control,
    HOST_REPORT = 70 Bulk,
    HOST_STATE = 71 Control,
    DISK_INTAKE = 72 Control,
    GOSSIP = 73 Control,
}

impl fmt::Debug for Method {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.name() {
            Some(name) => f.write_str(name),
            None => write!(f, "method {}", self.0),
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use futures::future::BoxFuture;

    use crate::error::{ErrorKind, Result};
    use crate::id::{NodeId, TokenId};
    use crate::peer::handler::{Handler, Handlers};
    use crate::peer::{Caller, Method, Payload};

    fn answer(text: &'static str) -> impl Handler {
        move |_from: Caller, _payload: Bytes| -> BoxFuture<'static, Result<Payload>> {
            Box::pin(async move { Ok(vec![Bytes::from_static(text.as_bytes())]) })
        }
    }

    #[tokio::test]
    async fn an_invited_node_may_call_join_and_nothing_else() {
        let handlers = Handlers::new().with(Method::JOIN, answer("welcome")).with(Method::PING, answer("pong"));
        let member = Caller::Node(NodeId(2));
        let invited = Caller::Join(TokenId([7; 16]));
        for (from, method, expected) in [
            (member, Method::PING, Ok("pong")),
            (member, Method::JOIN, Ok("welcome")),
            (invited, Method::JOIN, Ok("welcome")),
            (invited, Method::PING, Err(ErrorKind::Conflict)),
            (invited, Method::RAFT_APPEND, Err(ErrorKind::Conflict)),
            (member, Method::RAFT_APPEND, Err(ErrorKind::NotFound)),
            (member, Method(9999), Err(ErrorKind::NotFound)),
        ] {
            let answer = handlers.handle(from, method, Bytes::new()).await;
            let answer = answer.map(|payload| payload.concat()).map_err(|error| error.kind());
            assert_eq!(answer, expected.map(|text| text.as_bytes().to_vec()), "{from:?} {method:?}");
        }
    }
}
