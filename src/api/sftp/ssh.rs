//! One SSH connection: the sign-in, and the channels that it opens.
//!
//! Invariant: the only thing that a channel can run is SFTP. Forwarding of any kind is refused by russh's defaults.

use std::collections::HashMap;
use std::sync::Arc;

use http::StatusCode;
use onggi_services::Secret;
use onggi_tasks::spawn;
use russh::keys::{HashAlg, PublicKey};
use russh::server::{Auth, ChannelOpenHandle, Handler, Msg, PublicKeyOffer, Session, VerifiedPublicKey};
use russh::{Channel, ChannelId, Error, MethodKind, MethodSet, Pty, Sig};
use tokio::sync::Semaphore;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::call::Gateway;
use crate::client::{Client, Proof};
use crate::session;

/// The most sessions of a connection, including those that still work on their last requests.
pub const SESSIONS_MAX: usize = 4;
/// The most bytes in the requests of a channel for a program, a terminal or variables. russh keeps a copy of each request
/// in the channel's queue.
const REQUEST_BYTES_MAX: usize = 64 << 10;
/// What such a request counts beside its texts.
const REQUEST_OVERHEAD_BYTES: usize = 256;

pub struct Connection {
    gateway: Arc<dyn Gateway>,
    client: Option<Client>,
    /// The channels that have not asked for anything yet.
    unused: HashMap<ChannelId, Channel<Msg>>,
    /// Dropping a guard tells the session that its channel has ended.
    sessions: HashMap<ChannelId, DropGuard>,
    request_bytes: HashMap<ChannelId, usize>,
    permits: Arc<Semaphore>,
    room: session::Room,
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
            unused: HashMap::new(),
            sessions: HashMap::new(),
            request_bytes: HashMap::new(),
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
        if !self.unused.contains_key(&channel) && !self.sessions.contains_key(&channel) {
            return Ok(());
        }
        let total = self.request_bytes.entry(channel).or_default();
        *total += bytes + REQUEST_OVERHEAD_BYTES;
        if *total <= REQUEST_BYTES_MAX { Ok(()) } else { Err(Error::Disconnect) }
    }

    /// Refuses a request to run something other than SFTP. Some clients wait for the end of the channel even then.
    fn refuse_program(&mut self, channel: ChannelId, session: &mut Session) -> Result<(), Error> {
        session.channel_failure(channel)?;
        if self.unused.remove(&channel).is_none() {
            return Ok(());
        }
        self.request_bytes.remove(&channel);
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
        self.unused.insert(channel.id(), channel);
        reply.accept().await;
        Ok(())
    }

    async fn subsystem_request(&mut self, id: ChannelId, name: &str, session: &mut Session) -> Result<(), Error> {
        self.count_request(id, name.len())?;
        let permit = self.permits.clone().try_acquire_owned();
        let ("sftp", Some(client), Ok(permit)) = (name, self.client.clone(), permit) else {
            return self.refuse_program(id, session);
        };
        let Some(channel) = self.unused.remove(&id) else { return session.channel_failure(id) };
        let closed = CancellationToken::new();
        self.sessions.insert(id, closed.clone().drop_guard());
        let connection = session.handle();
        let room = self.room.clone();
        spawn(async move {
            session::run(client, room, channel, connection, closed).await;
            drop(permit);
        });
        session.channel_success(id)
    }

    async fn channel_close(&mut self, channel: ChannelId, _session: &mut Session) -> Result<(), Error> {
        self.unused.remove(&channel);
        self.sessions.remove(&channel);
        self.request_bytes.remove(&channel);
        Ok(())
    }

    async fn shell_request(&mut self, channel: ChannelId, session: &mut Session) -> Result<(), Error> {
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
