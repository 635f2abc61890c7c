//! One SSH connection: the sign-in, and the channels that it opens.
//!
//! Invariant: the only thing that a channel can run is SFTP. Forwarding of any kind is refused by russh's defaults.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use http::StatusCode;
use onggi_services::Secret;
use onggi_tasks::spawn;
use russh::keys::{HashAlg, PublicKey};
use russh::server::{Auth, ChannelOpenHandle, Handler, Msg, PublicKeyOffer, Session, VerifiedPublicKey};
use russh::{Channel, ChannelId, ChannelOpenFailure, Error, MethodKind, MethodSet, Pty, Sig};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use crate::call::Gateway;
use crate::client::{Client, Proof};
use crate::queues::{Queue, Queues};
use crate::session;

/// The most sessions of a connection, including those that still work on their last requests.
pub const SESSIONS_MAX: usize = 4;
/// The most bytes in the messages of a channel that are not SFTP, like requests for a program, a terminal or variables.
/// russh keeps a copy of each in the channel's queue.
const REQUEST_BYTES_MAX: usize = 64 << 10;
/// What such a request counts beside its texts.
const REQUEST_OVERHEAD_BYTES: usize = 256;

pub struct Connection {
    gateway: Arc<dyn Gateway>,
    client: Option<Client>,
    channels: HashMap<ChannelId, OpenChannel>,
    queues: Queues,
    permits: Arc<Semaphore>,
    room: session::Room,
}

struct OpenChannel {
    /// `None` once a session runs on it.
    unused: Option<(Channel<Msg>, Arc<Queue>)>,
    queue: Weak<Queue>,
    request_bytes: usize,
    /// Tells the session that its channel has ended.
    closed: CancellationToken,
}

impl Drop for OpenChannel {
    fn drop(&mut self) {
        self.closed.cancel();
    }
}

pub fn methods() -> MethodSet {
    MethodSet::from(&[MethodKind::PublicKey, MethodKind::Password][..])
}

fn rejection() -> Auth {
    Auth::Reject { proceed_with_methods: Some(methods()), partial_success: false }
}

fn fingerprint(key: &PublicKey) -> Option<[u8; 32]> {
    key.fingerprint(HashAlg::Sha256).sha256()
}

impl Connection {
    pub fn new(gateway: Arc<dyn Gateway>) -> Self {
        let permits = Arc::new(Semaphore::new(SESSIONS_MAX));
        Self {
            gateway,
            client: None,
            channels: HashMap::new(),
            queues: Queues::default(),
            permits,
            room: session::Room::default(),
        }
    }

    async fn sign_in(&mut self, user: &str, proof: Proof) -> Result<Auth, Error> {
        match Client::sign_in(self.gateway.clone(), user.to_owned(), proof).await {
            Ok(client) => {
                self.client = Some(client);
                Ok(Auth::Accept)
            }
            Err(failure) if failure.status == StatusCode::UNAUTHORIZED => Ok(rejection()),
            // A fault of the server must not look like a wrong password, which programs do not try again.
            Err(_) => Err(Error::Disconnect),
        }
    }

    fn count_request(&mut self, channel: ChannelId, bytes: usize) -> Result<(), Error> {
        let Some(open) = self.channels.get_mut(&channel) else { return Ok(()) };
        open.request_bytes += bytes + REQUEST_OVERHEAD_BYTES;
        if open.request_bytes <= REQUEST_BYTES_MAX { Ok(()) } else { Err(Error::Disconnect) }
    }

    /// Refuses a request to run something other than SFTP. Some clients wait for the end of the channel even then.
    fn refuse_program(&mut self, channel: ChannelId, session: &mut Session) -> Result<(), Error> {
        session.channel_failure(channel)?;
        if self.channels.get(&channel).is_none_or(|open| open.unused.is_none()) {
            return Ok(());
        }
        self.channels.remove(&channel);
        session.close(channel)
    }
}

impl Handler for Connection {
    type Error = Error;

    async fn auth_password(&mut self, user: &str, password: &str) -> Result<Auth, Error> {
        self.sign_in(user, Proof::Password(Secret::new(password))).await
    }

    /// Tells the client whether signing with this key is worth it. Clients offer all their keys, so an unknown one does not
    /// count as a wrong password.
    async fn auth_publickey_offered(&mut self, user: &str, offer: PublicKeyOffer<'_>) -> Result<Auth, Error> {
        let apis = self.gateway.apis().ok_or(Error::Disconnect)?;
        let Some(key) = fingerprint(offer.public_key) else { return Ok(rejection()) };
        let is_known = apis.drive.services().accounts.has_ssh_key(user, key).await.map_err(|_| Error::Disconnect)?;
        Ok(if is_known { Auth::Accept } else { rejection() })
    }

    async fn auth_publickey(&mut self, user: &str, key: VerifiedPublicKey<'_>) -> Result<Auth, Error> {
        let Some(key) = fingerprint(key.public_key) else { return Ok(rejection()) };
        self.sign_in(user, Proof::PublicKey(key)).await
    }

    async fn channel_open_session(
        &mut self,
        channel: Channel<Msg>,
        reply: ChannelOpenHandle,
        _session: &mut Session,
    ) -> Result<(), Error> {
        let memory = &self.client.as_ref().ok_or(Error::Inconsistent)?.memory;
        let Ok(queue) = self.queues.add(memory).await else {
            reply.reject(ChannelOpenFailure::ResourceShortage).await;
            return Ok(());
        };
        let id = channel.id();
        let weak = Arc::downgrade(&queue);
        let open = OpenChannel {
            unused: Some((channel, queue)),
            queue: weak,
            request_bytes: 0,
            closed: CancellationToken::new(),
        };
        // russh does not report the end of a channel that its session has closed.
        self.channels.retain(|_, other| other.queue.strong_count() > 0);
        self.channels.insert(id, open);
        reply.accept().await;
        Ok(())
    }

    async fn subsystem_request(&mut self, id: ChannelId, name: &str, session: &mut Session) -> Result<(), Error> {
        self.count_request(id, name.len())?;
        let permit = self.permits.clone().try_acquire_owned();
        let ("sftp", Some(client), Ok(permit)) = (name, self.client.clone(), permit) else {
            return self.refuse_program(id, session);
        };
        let Some(open) = self.channels.get_mut(&id) else { return session.channel_failure(id) };
        let Some((channel, queue)) = open.unused.take() else { return session.channel_failure(id) };
        let closed = open.closed.clone();
        let connection = session.handle();
        let room = self.room.clone();
        spawn(async move {
            session::run(client, room, channel, queue, connection, closed).await;
            drop(permit);
        });
        session.channel_success(id)
    }

    async fn channel_close(&mut self, channel: ChannelId, _session: &mut Session) -> Result<(), Error> {
        self.channels.remove(&channel);
        Ok(())
    }

    async fn data(&mut self, _channel: ChannelId, data: &[u8], _session: &mut Session) -> Result<(), Error> {
        self.queues.note_data(data.len());
        Ok(())
    }

    fn adjust_window(&mut self, _channel: ChannelId, current: u32) -> u32 {
        self.client.as_ref().map_or(current, |client| self.queues.window_bytes(&client.memory))
    }

    async fn window_adjusted(&mut self, channel: ChannelId, _bytes: u32, _session: &mut Session) -> Result<(), Error> {
        let queue = self.channels.get(&channel).and_then(|open| open.queue.upgrade());
        let (Some(client), Some(queue)) = (&self.client, queue) else { return Ok(()) };
        queue.note_queued(&client.memory).await.map_err(|_| Error::Disconnect)
    }

    async fn channel_eof(&mut self, channel: ChannelId, _session: &mut Session) -> Result<(), Error> {
        self.count_request(channel, 0)
    }

    async fn extended_data(
        &mut self,
        channel: ChannelId,
        _code: u32,
        data: &[u8],
        _session: &mut Session,
    ) -> Result<(), Error> {
        self.count_request(channel, data.len())
    }

    async fn agent_request(&mut self, channel: ChannelId, _session: &mut Session) -> Result<bool, Error> {
        self.count_request(channel, 0).map(|()| false)
    }

    async fn window_change_request(
        &mut self,
        channel: ChannelId,
        _columns: u32,
        _rows: u32,
        _width: u32,
        _height: u32,
        _session: &mut Session,
    ) -> Result<(), Error> {
        self.count_request(channel, 0)
    }

    async fn shell_request(&mut self, channel: ChannelId, session: &mut Session) -> Result<(), Error> {
        self.count_request(channel, 0)?;
        self.refuse_program(channel, session)
    }

    async fn exec_request(&mut self, channel: ChannelId, command: &[u8], session: &mut Session) -> Result<(), Error> {
        self.count_request(channel, command.len())?;
        self.refuse_program(channel, session)
    }

    async fn env_request(
        &mut self,
        channel: ChannelId,
        name: &str,
        value: &str,
        session: &mut Session,
    ) -> Result<(), Error> {
        self.count_request(channel, name.len() + value.len())?;
        session.channel_failure(channel)
    }

    async fn signal(&mut self, channel: ChannelId, signal: Sig, _session: &mut Session) -> Result<(), Error> {
        self.count_request(channel, if let Sig::Custom(name) = signal { name.len() } else { 0 })
    }

    async fn pty_request(
        &mut self,
        channel: ChannelId,
        terminal: &str,
        _columns: u32,
        _rows: u32,
        _width: u32,
        _height: u32,
        modes: &[(Pty, u32)],
        session: &mut Session,
    ) -> Result<(), Error> {
        self.count_request(channel, terminal.len() + size_of_val(modes))?;
        session.channel_failure(channel)
    }

    async fn x11_request(
        &mut self,
        channel: ChannelId,
        _is_single: bool,
        protocol: &str,
        cookie: &str,
        _screen: u32,
        session: &mut Session,
    ) -> Result<(), Error> {
        self.count_request(channel, protocol.len() + cookie.len())?;
        session.channel_failure(channel)
    }
}
