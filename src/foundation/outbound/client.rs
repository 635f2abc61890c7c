//! Builds the HTTP clients of the server and of the command line. Every client speaks HTTP/1.1, follows no redirect and
//! uses no proxy. The caller limits the time and the size of each response.

use std::error::Error as StdError;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use http::Uri;
use http_body::Body;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder, MaybeHttpsStream};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::{Connect, HttpConnector};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tower_service::Service;

use crate::{client_tls, client_tls_from_pem};

type BoxError = Box<dyn StdError + Send + Sync>;

/// A pool of connections that sends requests with bodies of the type `B`. Cheap to clone.
pub type HttpClient<B, C = Connector> = Client<C, B>;

/// Opens the TCP connections of a client, and so decides which addresses the client can reach.
#[derive(Clone)]
pub enum Dialer {
    /// Connects to any address. Use it for a URL from the configuration or the command line.
    Unrestricted(TcpOptions),
    /// Connects only to the addresses that the guard returns. Use it for a URL that arrives through an API.
    Guarded(Arc<dyn AddressGuard>),
}

/// The options of a TCP connection. The default leaves all of them to the operating system.
#[derive(Clone, Copy, Debug, Default)]
pub struct TcpOptions {
    /// The time limit for the TCP handshake.
    pub connect_timeout: Option<Duration>,
    /// The idle time after which keepalive probes begin.
    pub keepalive: Option<Duration>,
    pub nodelay: bool,
}

/// Keeps a client from addresses that it must not call.
pub trait AddressGuard: Send + Sync {
    /// Resolves the host of `uri`, and returns its allowed addresses. The client connects to one of them without a
    /// second lookup, so a name cannot change its address after the check.
    fn resolve<'a>(&'a self, uri: &'a Uri) -> BoxFuture<'a, Result<Vec<SocketAddr>, BoxError>>;
}

/// The options of a client. By default, it calls only `https` URLs and trusts the certificate authorities of the system.
#[must_use]
pub struct ClientBuilder<'a> {
    dialer: Dialer,
    authority: Option<&'a Path>,
    authority_pem: Option<&'a str>,
    allows_plain_http: bool,
    setup_timeout: Option<Duration>,
    idle_timeout: Option<Duration>,
}

impl<'a> ClientBuilder<'a> {
    pub fn new(dialer: Dialer) -> Self {
        Self {
            dialer,
            authority: None,
            authority_pem: None,
            allows_plain_http: false,
            setup_timeout: None,
            idle_timeout: None,
        }
    }

    /// Also trusts the certificate authorities in this PEM file, if one is given.
    pub fn trust(self, authority: Option<&'a Path>) -> Self {
        Self { authority, ..self }
    }

    /// Like `trust`, with the text of the file. It takes the place of a file.
    pub fn trust_pem(self, authority_pem: Option<&'a str>) -> Self {
        Self { authority_pem, ..self }
    }

    /// Also calls `http` URLs.
    pub fn allow_plain_http(self) -> Self {
        Self { allows_plain_http: true, ..self }
    }

    /// Limits the time to set up a connection, from the name lookup to the end of the TLS handshake. A time limit on the
    /// request does not do that, because the pool continues to connect after the request has been dropped.
    pub fn setup_timeout(self, limit: Duration) -> Self {
        Self { setup_timeout: Some(limit), ..self }
    }

    /// Closes a connection that has been idle for this long. By default, it stays open until the server closes it.
    pub fn idle_timeout(self, limit: Duration) -> Self {
        Self { idle_timeout: Some(limit), ..self }
    }

    /// Builds the client. Fails if the file of certificate authorities cannot be read.
    pub fn build<B: Body<Data: Send> + Send>(self) -> anyhow::Result<HttpClient<B>> {
        let config = match self.authority_pem {
            Some(pem) => client_tls_from_pem(Some(pem))?,
            None => client_tls(self.authority)?,
        };
        let tls = HttpsConnectorBuilder::new().with_tls_config(config);
        let schemes = if self.allows_plain_http { tls.https_or_http() } else { tls.https_only() };
        let https = schemes.enable_http1().wrap_connector(self.dialer);
        Ok(with_connector(Connector { https, setup_timeout: self.setup_timeout }, self.idle_timeout))
    }
}

/// Builds a client for a protocol that sets up its connections itself, including TLS and the check of addresses.
pub fn with_connector<B, C>(connector: C, idle_timeout: Option<Duration>) -> HttpClient<B, C>
where
    B: Body<Data: Send> + Send,
    C: Connect + Clone,
{
    let mut builder = Client::builder(TokioExecutor::new());
    if let Some(idle_timeout) = idle_timeout {
        // Without a timer, the pool looks at the age of a connection only when a request needs one.
        builder.pool_timer(TokioTimer::new()).pool_idle_timeout(idle_timeout);
    }
    builder.build(connector)
}

/// Sets up the connections of a client from `ClientBuilder`.
#[derive(Clone)]
pub struct Connector {
    https: HttpsConnector<Dialer>,
    setup_timeout: Option<Duration>,
}

impl Service<Uri> for Connector {
    type Response = MaybeHttpsStream<TokioIo<TcpStream>>;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<Self::Response, BoxError>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.https.poll_ready(context)
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let connecting = self.https.call(uri);
        let Some(limit) = self.setup_timeout else { return connecting };
        let connecting = timeout(limit, connecting);
        Box::pin(async move { connecting.await? })
    }
}

impl Service<Uri> for Dialer {
    type Response = TokioIo<TcpStream>;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<Self::Response, BoxError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        match self {
            Self::Unrestricted(options) => Box::pin(dial_unrestricted(*options, uri)),
            Self::Guarded(guard) => Box::pin(dial_guarded(guard.clone(), uri)),
        }
    }
}

async fn dial_unrestricted(options: TcpOptions, uri: Uri) -> Result<TokioIo<TcpStream>, BoxError> {
    let mut tcp = HttpConnector::new();
    // The TLS layer above checks the scheme.
    tcp.enforce_http(false);
    tcp.set_connect_timeout(options.connect_timeout);
    tcp.set_keepalive(options.keepalive);
    tcp.set_nodelay(options.nodelay);
    Ok(tcp.call(uri).await?)
}

async fn dial_guarded(guard: Arc<dyn AddressGuard>, uri: Uri) -> Result<TokioIo<TcpStream>, BoxError> {
    let addresses = guard.resolve(&uri).await?;
    let stream = TcpStream::connect(&addresses[..]).await?;
    // Otherwise, the end of a request waits for a round trip.
    stream.set_nodelay(true)?;
    Ok(TokioIo::new(stream))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use http::StatusCode;
    use http_body_util::Full;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;
    use crate::root_cause;

    /// Resolves every host to one address, or refuses every host.
    struct FixedGuard(Option<SocketAddr>);

    impl AddressGuard for FixedGuard {
        fn resolve<'a>(&'a self, _: &'a Uri) -> BoxFuture<'a, Result<Vec<SocketAddr>, BoxError>> {
            Box::pin(async move { Ok(vec![self.0.ok_or("not allowed")?]) })
        }
    }

    /// Starts a server that answers every request with `status`.
    async fn serve(status: u16) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut head = Vec::new();
                while !head.ends_with(b"\r\n\r\n") {
                    head.push(stream.read_u8().await.unwrap());
                }
                let response = format!("HTTP/1.1 {status} Status\r\ncontent-length: 0\r\n\r\n");
                stream.write_all(response.as_bytes()).await.unwrap();
            }
        });
        address
    }

    async fn get(builder: ClientBuilder<'_>, address: SocketAddr) -> Result<StatusCode, String> {
        let client: HttpClient<Full<Bytes>> = builder.build().unwrap();
        let response = client.get(format!("http://{address}/").parse().unwrap()).await;
        response.map(|response| response.status()).map_err(|error| root_cause(&error))
    }

    #[tokio::test]
    async fn plain_http_must_be_allowed() {
        let server = serve(200).await;
        let builder = || ClientBuilder::new(Dialer::Unrestricted(TcpOptions::default()));
        assert!(get(builder(), server).await.is_err());
        assert_eq!(get(builder().allow_plain_http(), server).await, Ok(StatusCode::OK));
    }

    #[tokio::test]
    async fn a_guarded_client_connects_only_to_the_address_from_its_guard() {
        let in_url = serve(200).await;
        let from_guard = serve(202).await;
        let builder = |address| ClientBuilder::new(Dialer::Guarded(Arc::new(FixedGuard(address)))).allow_plain_http();
        assert_eq!(get(builder(Some(from_guard)), in_url).await, Ok(StatusCode::ACCEPTED));
        assert_eq!(get(builder(None), in_url).await, Err("not allowed".to_owned()));
    }
}
