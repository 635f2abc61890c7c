//! Connections to brokers: the guard of addresses, TLS, and the limits on time and memory.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use bytes::{Bytes, BytesMut};
use futures::FutureExt;
use http::Uri;
use onggi_outbound::client::AddressGuard;
use onggi_outbound::client_tls_from_pem;
use rustls::pki_types::ServerName;
use socket2::SockRef;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_util::either::Either;

use crate::Broker;

/// The longest wait for a connection, a write or the next bytes of an answer.
pub(crate) const PATIENCE: Duration = Duration::from_secs(10);
/// The most bytes of one answer.
pub(crate) const ANSWER_BYTES_MAX: usize = 4 << 20;
const READ_BYTES: usize = 16 << 10;

/// Opens the connections to one broker.
pub(crate) struct Dialer {
    pub broker: Broker,
    guard: Arc<dyn AddressGuard>,
    tls: TlsConnector,
}

impl Dialer {
    /// `authorities` is a text in PEM, whose certificates are trusted besides the system's and the broker's `ca`.
    pub fn new(broker: Broker, guard: Arc<dyn AddressGuard>, authorities: &str) -> Result<Self> {
        let mut config = client_tls_from_pem(Some(&format!("{authorities}\n{}", broker.option("ca"))))?;
        if let Some(certificate) = broker.client_certificate()? {
            config.client_auth_cert_resolver = certificate;
        }
        Ok(Self { broker, guard, tls: Arc::new(config).into() })
    }

    /// Connects to `HOST:PORT`, with TLS if the broker has it.
    pub async fn connect(&self, address: &str) -> Result<Wire> {
        let wire = self.connect_plain(address).await?;
        if self.broker.has_tls { self.start_tls(wire).await } else { Ok(wire) }
    }

    pub async fn connect_plain(&self, address: &str) -> Result<Wire> {
        let uri: Uri = format!("tcp://{address}").parse().context("the address is not valid")?;
        let allowed = in_time(self.guard.resolve(&uri)).await?.map_err(|error| anyhow!(error))?;
        let stream = in_time(TcpStream::connect(&allowed[..])).await??;
        stream.set_nodelay(true)?;
        // The system must not go on sending after the connection is given up. Those events would arrive after newer ones.
        SockRef::from(&stream).set_linger(Some(Duration::ZERO))?;
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']).to_owned();
        Ok(Wire { stream: Either::Left(stream), host, received: BytesMut::new() })
    }

    pub async fn start_tls(&self, wire: Wire) -> Result<Wire> {
        let Wire { stream: Either::Left(plain), host, .. } = wire else { bail!("TLS has already begun") };
        let name = ServerName::try_from(host.clone())?;
        let stream = in_time(self.tls.connect(name, plain)).await?.context("TLS")?;
        // Bytes from before the handshake are discarded, because anybody could have sent them.
        Ok(Wire { stream: Either::Right(Box::new(stream)), host, received: BytesMut::new() })
    }
}

pub(crate) struct Wire {
    stream: Either<TcpStream, Box<TlsStream<TcpStream>>>,
    host: String,
    /// The bytes that were read and not parsed yet.
    pub received: BytesMut,
}

impl Wire {
    pub async fn send(&mut self, bytes: &[u8]) -> Result<()> {
        in_time(self.stream.write_all(bytes)).await??;
        Ok(in_time(self.stream.flush()).await??)
    }

    /// Appends at least one byte to `received`.
    pub async fn receive(&mut self) -> Result<()> {
        ensure!(self.received.len() < ANSWER_BYTES_MAX, "the answer is too long: is the URL right, also about TLS?");
        self.received.reserve(READ_BYTES);
        // mosquitto holds back its confirmations until TCP has acknowledged the first, which would take 40 ms each round.
        let _ = self.socket().set_tcp_quickack(true);
        let count = in_time(self.stream.read_buf(&mut self.received)).await??;
        ensure!(count > 0, "the broker has closed the connection");
        Ok(())
    }

    pub async fn take(&mut self, count: usize) -> Result<Bytes> {
        ensure!(count <= ANSWER_BYTES_MAX, "the answer is too long: is the URL right, also about TLS?");
        while self.received.len() < count {
            self.receive().await?;
        }
        Ok(self.received.split_to(count).freeze())
    }

    /// Takes a line, including its end.
    pub async fn take_line(&mut self) -> Result<Bytes> {
        let mut searched = 0;
        loop {
            if let Some(offset) = self.received[searched..].iter().position(|byte| *byte == b'\n') {
                return self.take(searched + offset + 1).await;
            }
            searched = self.received.len();
            self.receive().await?;
        }
    }

    /// Returns false if the broker has closed an idle connection.
    pub fn is_open(&mut self) -> bool {
        while self.received.len() < ANSWER_BYTES_MAX {
            match self.stream.read_buf(&mut self.received).now_or_never() {
                None => return true,
                Some(Ok(0) | Err(_)) => break,
                Some(Ok(_)) => {}
            }
        }
        false
    }

    /// Sends the protocol's last bytes on an idle connection, so that the broker does not log an error. It does not wait.
    pub fn send_goodbye(&mut self, goodbye: &[u8]) {
        let _ = self.stream.write_all(goodbye).now_or_never();
    }

    /// Ends an idle connection without a reset.
    pub fn close(mut self) {
        // The system would reset a connection that has unread bytes.
        self.is_open();
        let _ = self.socket().set_linger(None);
        let _ = self.stream.shutdown().now_or_never();
    }

    fn socket(&self) -> SockRef<'_> {
        match &self.stream {
            Either::Left(plain) => SockRef::from(plain),
            Either::Right(tls) => SockRef::from(tls.get_ref().0),
        }
    }
}

async fn in_time<T>(step: impl Future<Output = T>) -> Result<T> {
    timeout(PATIENCE, step).await.map_err(|_| anyhow!("no answer within {} s", PATIENCE.as_secs()))
}
