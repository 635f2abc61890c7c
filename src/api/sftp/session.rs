//! One SFTP session on an SSH channel. It cuts the channel's bytes into packets, runs them one after the other, and ends
//! when the client's credential is revoked.
//!
//! Invariant: a session reads the next packet only when it has room for the reply, so SSH's window holds back a client
//! that sends faster than the store works, or that reads no replies.

mod files;
mod listing;

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes};
use futures::FutureExt;
use russh::server::{Handle, Msg};
use russh::{Channel, ChannelMsg, ChannelReadHalf, ChannelWriteHalf, Disconnect};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::client::Client;
use crate::failure::Code;
use crate::queues::Queue;
use crate::session::files::Files;
pub use crate::session::files::Room;
use crate::wire::{self, PACKET_BYTES_MAX};

/// Replies are sent when they have this size, or when no further request has arrived.
const BATCH_BYTES: usize = 64 << 10;
/// How often a session that is in use checks its credential. The transfer of an open file makes no other check.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(5);

enum End {
    ByClient,
    /// Only the channel is closed, because other sessions of the connection may still transfer files.
    ByStop,
    /// The connection is closed with this message.
    Refused(&'static str),
}

/// Runs a session. `closed` is cancelled when the channel or its connection has ended. The requests that have arrived by
/// then still run, because sshfs does not wait for the reply to a close.
pub async fn run(
    client: Client,
    room: Room,
    channel: Channel<Msg>,
    queue: Arc<Queue>,
    connection: Handle,
    closed: CancellationToken,
) {
    let (input, output) = channel.split();
    let packets = Packets { input, queue: queue.clone(), rest: Bytes::new(), length: None, partial: Vec::new() };
    let mut replies = Replies { output, closed, batch: Vec::new() };
    let end = serve(client, room, packets, &mut replies).await;
    replies.flush().await;
    let finish = async {
        // These fail only if the client is gone.
        match end {
            End::ByClient => {
                let _ = replies.output.exit_status(0).await;
                let _ = replies.output.eof().await;
                let _ = replies.output.close().await;
            }
            End::ByStop => {
                let _ = replies.output.close().await;
            }
            End::Refused(message) => {
                let _ = connection.disconnect(Disconnect::ByApplication, message.to_owned(), "en".to_owned()).await;
            }
        }
    };
    replies.closed.run_until_cancelled(finish).await;
    // The channel is charged until its last reply is sent.
    drop(queue);
}

async fn serve(client: Client, room: Room, mut packets: Packets, replies: &mut Replies) -> End {
    let mut files = Files::new(client.clone(), room);
    let mut checked_at = Instant::now();
    loop {
        if client.is_stopping() && !files.is_transferring() {
            return End::ByStop;
        }
        let mut next = packets.next().now_or_never();
        if next.is_none() {
            replies.flush().await;
            next = timeout(IDLE_CHECK_INTERVAL, packets.next()).await.ok();
        }
        if checked_at.elapsed() >= CHECK_INTERVAL {
            checked_at = Instant::now();
            files.release_idle();
            if client.is_revoked().await {
                return End::Refused("the password or key was revoked, or the user was disabled");
            }
        }
        let packet = match next {
            Some(Ok(packet)) => packet,
            Some(Err(end)) => return end,
            None => continue,
        };
        client.note_progress();
        if packet.first() == Some(&wire::INIT) {
            wire::write_version(&mut replies.batch, packet);
            replies.flush().await;
            continue;
        }
        let (id, request) = wire::parse(packet);
        let reply = match request {
            Ok(request) if request.needs_reply() && replies.closed.is_cancelled() => continue,
            Ok(request) => files.run(request).await,
            Err(failure) => {
                if failure.code == Code::BadMessage {
                    files.fail_writers(&failure);
                }
                Err(failure)
            }
        };
        wire::write_reply(&mut replies.batch, id, reply);
        if replies.batch.len() >= BATCH_BYTES {
            replies.flush().await;
        }
    }
}

struct Packets {
    input: ChannelReadHalf,
    queue: Arc<Queue>,
    /// What the channel has delivered beyond `partial`.
    rest: Bytes,
    /// The length of the current packet, once its first four bytes have been read.
    length: Option<usize>,
    partial: Vec<u8>,
}

impl Packets {
    /// Returns the next packet, in an allocation of its own. The future can be dropped without losing bytes.
    async fn next(&mut self) -> Result<Bytes, End> {
        loop {
            let wanted = self.length.unwrap_or(4);
            let taken = self.rest.len().min(wanted - self.partial.len());
            self.partial.extend_from_slice(&self.rest[..taken]);
            self.rest.advance(taken);
            if self.partial.len() < wanted {
                match self.input.wait().await {
                    Some(ChannelMsg::Data { data }) => self.rest = data,
                    Some(ChannelMsg::Eof | ChannelMsg::Close) | None => return Err(End::ByClient),
                    Some(ChannelMsg::WindowAdjusted { .. }) => self.queue.note_read(),
                    Some(_) => {}
                }
                continue;
            }
            let mut whole = Bytes::from(std::mem::take(&mut self.partial));
            if self.length.take().is_some() {
                return Ok(whole);
            }
            let length = whole.get_u32() as usize;
            if length > PACKET_BYTES_MAX {
                return Err(End::Refused("an SFTP packet can have at most 256 KiB"));
            }
            self.partial.reserve_exact(length);
            self.length = Some(length);
        }
    }
}

struct Replies {
    output: ChannelWriteHalf<Msg>,
    closed: CancellationToken,
    batch: Vec<u8>,
}

impl Replies {
    async fn flush(&mut self) {
        let batch = std::mem::take(&mut self.batch);
        // If the channel has ended, the session learns it from its input.
        let _ = self.closed.run_until_cancelled(self.output.data_bytes(batch)).await;
    }
}
