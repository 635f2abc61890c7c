//! Serves a connection that another node has opened: authenticates the caller, reads its requests in order, and sends
//! the answers in any order.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use onggi_tasks::spawn;
use onggi_types::format::Record;
use tokio::io::{ReadHalf, WriteHalf};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_rustls::StartHandshake;
use tokio_rustls::server::TlsStream;

use super::frame::{FRAME_BYTES_MAX, Frame, FrameReader, HELLO_BYTES_MAX, Outgoing};
use super::limits::{BULK_REQUESTS_MAX, CONTROL_REQUESTS_MAX, REQUEST_BYTES_MAX};
use super::server::{NodeConnection, Server};
use super::tls::{SOCKET_WRITE_BYTES_MAX, Socket};
use super::{Caller, Class, Method, Payload, tls};
use crate::error::{Error, ErrorKind, Result};
use crate::id::DiskId;
use crate::peer::dial::{ALREADY_RUNNING, Hello, REMOVED};
use crate::peer::frame::{FrameWriter, Queued};
use crate::peer::health;

const UNIT_BYTES: usize = 1024;

type RequestReader = FrameReader<ReadHalf<TlsStream<Socket>>>;
type AnswerWriter = FrameWriter<WriteHalf<TlsStream<Socket>>>;

pub(super) struct Incoming {
    reader: RequestReader,
    writer: AnswerWriter,
    caller: Caller,
    class: Class,
    disk: DiskId,
    registration: Option<NodeConnection>,
}

impl Queued for Outgoing {
    fn to_write(self) -> Option<Outgoing> {
        Some(self)
    }
}

impl Incoming {
    /// Completes the handshake and authenticates the other node. The caller of this function has to apply a timeout.
    pub async fn accept(handshake: StartHandshake<Socket>, server: &Arc<Server>) -> io::Result<Self> {
        let mesh = &server.mesh.inner;
        let mut tls = handshake.into_stream(mesh.server_config()).await?;
        let bearer = tls::bearer(tls.get_ref().1.peer_certificates(), mesh.cluster);
        let Some(caller) = bearer else {
            return Err(io::Error::other("its certificate names no disk of this cluster"));
        };
        tls.get_mut().1.set_buffer_limit(Some(SOCKET_WRITE_BYTES_MAX));
        let (read, write) = tokio::io::split(tls);
        let mut reader = FrameReader::new(read, mesh.limits.stall_timeout);
        let mut writer = FrameWriter::new(write, mesh.limits.stall_timeout);
        let admitted = match reader.next(HELLO_BYTES_MAX).await? {
            Some(Frame::Hello(record)) => admit(server, caller, &record),
            _ => Err(Refused::temporary("its first frame is not a hello")),
        };
        match admitted {
            Ok((hello, registration)) => {
                writer.send(&Outgoing::hello(&mesh.hello(hello.class).to_bytes())).await?;
                let class = hello.class;
                let disk = hello.disk;
                Ok(Self { reader, writer, caller, class, disk, registration })
            }
            Err(Refused { kind, reason }) => {
                writer.send(&Outgoing::failure(0, kind, &reason)).await?;
                writer.close().await?;
                Err(io::Error::other(format!("{caller:?}: {reason}")))
            }
        }
    }

    /// Serves the connection until the other side ends it, sends an unexpected frame, is silent for long, or is not a
    /// member.
    pub async fn serve(self, server: &Arc<Server>) {
        let Self { mut reader, mut writer, caller, class, disk, registration } = self;
        let requests_max = if class == Class::Control { CONTROL_REQUESTS_MAX } else { BULK_REQUESTS_MAX };
        let bytes_max =
            if class == Class::Control { REQUEST_BYTES_MAX } else { server.mesh.inner.limits.bulk_bytes_max };
        let units_max = bytes_max.div_ceil(UNIT_BYTES);
        // The queue has capacity for the answers to all requests in progress, so that no handler waits for the
        // connection.
        let (answers, mut queue) = mpsc::channel(requests_max);
        let dispatcher = RequestDispatcher {
            server: server.clone(),
            caller,
            class,
            answers,
            requests: Arc::new(Semaphore::new(requests_max)),
            bytes: Arc::new(Semaphore::new(units_max)),
            units_max,
        };
        let stop = server.stop.clone();
        let drain_timeout = server.mesh.inner.limits.drain_timeout;
        let read = async {
            // Both are dropped when reading ends. The node may then connect from a new process.
            let dispatcher = dispatcher;
            let registration = registration;
            tokio::select! {
                biased;
                () = stop.cancelled() => Ok(()),
                () = superseded(registration.as_ref()) => Ok(()),
                () = wait_until_removed(server, caller, disk) => Ok(()),
                ended = dispatcher.read(&mut reader, registration.as_ref()) => ended,
            }
        };
        let ended = {
            // The writer ends when no request is in progress.
            let mut write = std::pin::pin!(write_answers(&mut writer, &mut queue));
            tokio::select! {
                biased;
                ended = read => match ended {
                    Ok(()) => tokio::time::timeout(drain_timeout, write).await.unwrap_or_else(|late| Err(late.into())),
                    Err(error) => Err(error),
                },
                ended = &mut write => ended,
            }
        };
        let ended = match ended {
            Ok(()) => send_goodbye(&mut writer).await,
            Err(error) => Err(error),
        };
        if let Err(error) = ended {
            tracing::debug!(?caller, %error, "a connection of a peer ended");
        }
    }
}

async fn write_answers(writer: &mut AnswerWriter, queue: &mut mpsc::Receiver<Outgoing>) -> io::Result<()> {
    while let Some(first) = queue.recv().await {
        writer.drain(first, queue).await?;
    }
    Ok(())
}

async fn send_goodbye(writer: &mut AnswerWriter) -> io::Result<()> {
    writer.send(&Outgoing::goodbye()).await?;
    writer.close().await
}

/// Why a connection is refused.
struct Refused {
    kind: ErrorKind,
    reason: String,
}

impl Refused {
    fn temporary(reason: impl Into<String>) -> Self {
        Self { kind: ErrorKind::Conflict, reason: reason.into() }
    }
}

fn admit(
    server: &Arc<Server>,
    caller: Caller,
    record: &Bytes,
) -> std::result::Result<(Hello, Option<NodeConnection>), Refused> {
    let mesh = &server.mesh.inner;
    let hello = Hello::from_bytes(record).map_err(|error| Refused::temporary(error.to_string()))?;
    hello.check(&mesh.cluster).map_err(Refused::temporary)?;
    let Caller::Node(node) = caller else {
        return Ok((hello, None));
    };
    if hello.node != node {
        let reason = format!("its hello says disk {}, its certificate says disk {}", hello.node.0, node.0);
        return Err(Refused::temporary(reason));
    }
    if mesh.book.is_removed(node) {
        return Err(Refused { kind: REMOVED, reason: format!("disk {} was removed from the cluster", node.0) });
    }
    let Some(entry) = mesh.book.get(node) else {
        return Err(Refused::temporary(format!("disk {} is not a member, as far as this disk knows", node.0)));
    };
    if entry.disk != hello.disk {
        return Err(Refused::temporary(format!(
            "disk {} is on record with another data directory: was it set up again?",
            node.0
        )));
    }
    let Some(registration) = server.register_connection(node, hello.incarnation) else {
        let reason = format!("node {} is already running: is this a copy of its data directory?", node.0);
        return Err(Refused { kind: ALREADY_RUNNING, reason });
    };
    mesh.allow_connecting(node);
    Ok((hello, Some(registration)))
}

async fn superseded(registration: Option<&NodeConnection>) {
    match registration {
        Some(registration) => registration.superseded().await,
        None => std::future::pending().await,
    }
}

/// Ends when the address book does not contain the caller with this disk.
async fn wait_until_removed(server: &Server, caller: Caller, disk: DiskId) {
    let Caller::Node(node) = caller else {
        return std::future::pending().await;
    };
    let mut book = server.mesh.inner.book.subscribe();
    // The book lives as long as the mesh.
    let _ = book.wait_for(|entries| entries.get(&node).is_none_or(|entry| entry.disk != disk)).await;
    tracing::info!(node = node.0, "closed the connection of a node that left the cluster");
}

struct RequestDispatcher {
    server: Arc<Server>,
    caller: Caller,
    class: Class,
    answers: mpsc::Sender<Outgoing>,
    requests: Arc<Semaphore>,
    bytes: Arc<Semaphore>,
    /// The total number of permits in `bytes`.
    units_max: usize,
}

impl RequestDispatcher {
    async fn read(&self, reader: &mut RequestReader, registration: Option<&NodeConnection>) -> io::Result<()> {
        // A caller that only waits for answers sends nothing either, but such calls do not take this long.
        let idle = self.server.mesh.inner.limits.idle_timeout * 2;
        loop {
            let frame = tokio::time::timeout(idle, reader.next(FRAME_BYTES_MAX)).await??;
            if let Some(registration) = registration {
                registration.record_received();
            }
            match frame {
                Some(Frame::Request { call, method: Method::PING, .. }) => {
                    self.answer(call, Ok(health::encode_ping_answer())).await
                }
                Some(Frame::Request { call, method, payload }) => self.begin(call, method, payload).await,
                Some(Frame::Goodbye) | None => return Ok(()),
                Some(Frame::Hello(_) | Frame::Response { .. } | Frame::Failure { .. }) => {
                    return Err(io::Error::new(io::ErrorKind::InvalidData, "unexpected frame"));
                }
            }
        }
    }

    /// Starts handling a request. Waits while too many requests are in progress, and reads nothing else meanwhile.
    async fn begin(&self, call: u64, method: Method, payload: Bytes) {
        let units = payload.len().div_ceil(UNIT_BYTES).min(self.units_max);
        let bytes_permit = acquire(&self.bytes, u32::try_from(units).unwrap_or(u32::MAX)).await;
        let request_permit = acquire(&self.requests, 1).await;
        if method.class() != self.class {
            let error = Error::new(ErrorKind::Conflict, format!("{method:?} is not allowed on this connection"));
            return self.answer(call, Err(error)).await;
        }
        // This happens before the next request is read, which handlers may rely on.
        let handled = self.server.handlers.handle(self.caller, method, payload);
        let answers = self.answers.clone();
        let work = async move {
            let answer = handled.await;
            drop(bytes_permit);
            // The connection may be closed.
            let _ = answers.send(to_frame(call, method, answer)).await;
            drop(request_permit);
        };
        spawn(work);
    }

    async fn answer(&self, call: u64, answer: Result<Payload>) {
        // This fails only if the connection is closed.
        let _ = self.answers.send(to_frame(call, Method::PING, answer)).await;
    }
}

fn to_frame(call: u64, method: Method, answer: Result<Payload>) -> Outgoing {
    match answer {
        Ok(payload) => {
            let frame = Outgoing::response(call, payload);
            if frame.is_too_large() {
                let text = format!("the answer to {method:?} is too large: {} bytes", frame.bytes());
                return Outgoing::failure(call, ErrorKind::Internal, &text);
            }
            frame
        }
        Err(error) => Outgoing::failure(call, error.kind(), &error.to_string()),
    }
}

async fn acquire(semaphore: &Arc<Semaphore>, units: u32) -> Option<OwnedSemaphorePermit> {
    // These semaphores are never closed.
    semaphore.clone().acquire_many_owned(units).await.ok()
}
