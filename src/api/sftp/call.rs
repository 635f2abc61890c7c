//! What this crate needs of the gateway. Each operation on the store passes the gateway as a request of its own, which
//! admits, paces, logs and counts it like any other.

use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use axum::body::Body;
use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Request, Response};
use http_body::{Frame, SizeHint};
use onggi_drive::DriveApi;
use onggi_s3::request_body::Incoming;
use onggi_s3::{RequestInfo, S3Api};
use tokio::sync::mpsc;

/// The gateway, for one connection.
pub trait Gateway: Send + Sync {
    /// Runs `work` as this request, and returns the body of its response. The work is dropped if it is not admitted.
    fn call(&self, operation: &'static str, request: Request<UploadBody>, work: Work) -> BoxFuture<'_, Body>;

    /// Returns the APIs of a node that serves requests, if there is one.
    fn apis(&self) -> Option<Apis>;

    /// Notes that the client has sent a request, so that its connection does not count as stalled.
    fn note_progress(&self);

    fn is_stopping(&self) -> bool;
}

#[derive(Clone)]
pub struct Apis {
    pub drive: DriveApi,
    pub s3: S3Api,
}

pub type Work = Box<dyn FnOnce(Admitted) -> BoxFuture<'static, Response<Body>> + Send>;

/// A request that the gateway has admitted.
pub struct Admitted {
    pub apis: Apis,
    pub info: RequestInfo,
    pub address: IpAddr,
    pub body: Incoming,
}

/// The contents of a file on their way to the store.
#[derive(Default)]
pub enum UploadBody {
    #[default]
    Ended,
    Whole(Bytes),
    /// `None` marks the end of the file. If the sender is dropped before that, the body fails, so nothing is stored.
    Streamed(mpsc::Receiver<Option<Bytes>>),
}

impl http_body::Body for UploadBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let this = self.get_mut();
        let last = match this {
            Self::Ended => None,
            Self::Whole(bytes) => Some(std::mem::take(bytes)),
            Self::Streamed(receiver) => match ready!(receiver.poll_recv(cx)) {
                Some(Some(piece)) => return Poll::Ready(Some(Ok(Frame::data(piece)))),
                Some(None) => None,
                None => return Poll::Ready(Some(Err(io::Error::other("the file was not closed")))),
            },
        };
        *this = Self::Ended;
        Poll::Ready(last.map(|bytes| Ok(Frame::data(bytes))))
    }

    fn is_end_stream(&self) -> bool {
        matches!(self, Self::Ended)
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Ended => SizeHint::with_exact(0),
            Self::Whole(bytes) => SizeHint::with_exact(bytes.len() as u64),
            Self::Streamed(_) => SizeHint::default(),
        }
    }
}
