//! The upload of a file that is too large to wait for its end. It runs beside the session, which feeds it.
//!
//! Invariant: an upload that is dropped before `finish` commits nothing.

use axum::body::Body;
use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use http::{Method, Response};
use onggi_admission::ticket::{self, Reservation};
use onggi_admission::{Overload, SessionCharge};
use onggi_s3::request_body::Incoming;
use onggi_tasks::{Task, spawn};
use tokio::sync::{mpsc, oneshot};

use crate::call::UploadBody;
use crate::client::{Client, Operation};
use crate::failure::{Failure, Result};
use crate::path::Path;
use crate::store::{NewFile, Store};
use crate::wire::PACKET_BYTES_MAX;
use crate::writer::WINDOW_BYTES;

/// The pieces between the session and the store, so that both work at the same time.
const QUEUED_PIECES_MAX: usize = 4;

const WRITE: Operation = Operation("Write", Method::PUT);

/// Takes the memory for writes that are out of order, in the name of the upload's request.
type Reserving = BoxFuture<'static, std::result::Result<Reservation, Overload>>;

pub struct Upload {
    pieces: mpsc::Sender<Option<Bytes>>,
    /// `None` once its result has been returned.
    task: Option<Task<Result<String>>>,
    reserving: Option<oneshot::Receiver<Reserving>>,
    _window: Option<Reservation>,
    _memory: SessionCharge,
}

/// Stores a file whose contents are all known. Returns its ETag.
pub async fn put_whole(client: &Client, path: &Path, file: NewFile, contents: Bytes) -> Result<String> {
    let body = if contents.is_empty() { UploadBody::Ended } else { UploadBody::Whole(contents) };
    let own_path = path.clone();
    let work = move |store: Box<dyn Store>, body: Incoming| put(store, own_path, file, body);
    Ok(client.transfer(WRITE, path, body, work).await?.0)
}

fn put(
    store: Box<dyn Store>,
    path: Path,
    file: NewFile,
    body: Incoming,
) -> BoxFuture<'static, Result<(String, Response<Body>)>> {
    Box::pin(async move {
        let etag = store.write(&path, file, body).await?;
        Ok((etag, Response::default()))
    })
}

impl Upload {
    pub async fn start(client: Client, path: Path, file: NewFile) -> Result<Self> {
        let memory = client.memory.take(QUEUED_PIECES_MAX * PACKET_BYTES_MAX).await?;
        let (pieces, receiver) = mpsc::channel(QUEUED_PIECES_MAX);
        let (lend, reserving) = oneshot::channel::<Reserving>();
        let own_path = path.clone();
        let work = move |store: Box<dyn Store>, body: Incoming| {
            let _ = lend.send(ticket::with_current_ticket(ticket::reserve(WINDOW_BYTES as u64)).boxed());
            put(store, own_path, file, body)
        };
        let body = UploadBody::Streamed(receiver);
        let task = spawn(async move { client.transfer(WRITE, &path, body, work).await.map(|(etag, _)| etag) });
        Ok(Self { pieces, task: Some(task), reserving: Some(reserving), _window: None, _memory: memory })
    }

    pub async fn send(&mut self, piece: Bytes) -> Result<()> {
        if self.pieces.send(Some(piece)).await.is_ok() { Ok(()) } else { Err(self.failure().await) }
    }

    /// Charges the client for the whole window. A second call does nothing.
    pub async fn reserve_window(&mut self) -> Result<()> {
        let Some(reserving) = self.reserving.take() else { return Ok(()) };
        let Ok(reserving) = reserving.await else { return Err(self.failure().await) };
        self._window = Some(reserving.await?);
        Ok(())
    }

    /// Commits the file, and returns its ETag.
    pub async fn finish(mut self) -> Result<String> {
        // If the upload has already failed, its result says why.
        let _ = self.pieces.send(None).await;
        self.result().await
    }

    /// Returns why the upload has ended before the file.
    async fn failure(&mut self) -> Failure {
        self.result().await.err().unwrap_or_else(Failure::unavailable)
    }

    async fn result(&mut self) -> Result<String> {
        let task = self.task.take().ok_or_else(Failure::unavailable)?;
        task.await.map_err(|_| Failure::unavailable())?
    }
}
