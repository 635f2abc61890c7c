//! TLS between nodes: how a certificate is checked, and whom it identifies. `authority` issues the certificates. Only
//! version 1.3 is used, and both sides present a certificate of the cluster's authority. Sessions are not resumed, so
//! that each connection authenticates both sides.
//!
//! The dates of a member's certificate are not checked: a wrong clock must not cut a node off, or it could not learn
//! the time. The system group's records say who is a member. The dates of an invitation are checked.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::version::TLS13;
use rustls::{
    CertificateError, CipherSuite, ClientConfig, DigitallySignedStruct, DistinguishedName, RootCertStore, ServerConfig,
    SignatureScheme,
};
use tokio::io::BufReader;
use tokio::net::TcpStream;

use super::Caller;
use super::authority::{PeerCredentials, PeerName};
use crate::error::{Error, ErrorKind, Result};
use crate::id::{ClusterId, NodeId};

/// A number that no node has. A caller uses it to accept any node.
pub const ANY_NODE: NodeId = NodeId(0);

/// The most bytes that one system call reads. Each connection has a buffer of this size.
const SOCKET_READ_BYTES_MAX: usize = 64 * 1024;

/// The most bytes that rustls encrypts before it writes them with one system call. With 17 records, 256 KiB of a shard
/// and the headers before it fit. The memory is held only until the socket has taken the bytes.
pub const SOCKET_WRITE_BYTES_MAX: usize = 17 * 16 * 1024;

/// The connection below TLS. It is buffered, because rustls asks for only 4 to 18 KiB at a time.
pub type Socket = BufReader<TcpStream>;

pub fn socket(tcp: TcpStream) -> std::io::Result<Socket> {
    tcp.set_nodelay(true)?;
    Ok(BufReader::with_capacity(SOCKET_READ_BYTES_MAX, tcp))
}

/// The TLS configuration of a node for both ends of connections.
#[derive(Clone)]
pub struct TlsIdentity {
    pub client: Arc<ClientConfig>,
    pub server: Arc<ServerConfig>,
}

impl TlsIdentity {
    pub fn for_member(credentials: &PeerCredentials) -> Result<Self> {
        let provider = Arc::new(aws_lc_rs::default_provider());
        let roots = roots(credentials)?;
        let client = client(credentials, None)?;
        let callers = WebPkiClientVerifier::builder_with_provider(roots, provider.clone())
            .build()
            .map_err(|cause| Error::caused_by(ErrorKind::Internal, "trust the cluster's authority", cause))?;
        let mut server = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])
            .map_err(failed)?
            .with_client_cert_verifier(Arc::new(CallerCertVerifier { webpki: callers }))
            .with_single_cert(credentials.chain(), credentials.private_key())
            .map_err(failed)?;
        server.session_storage = Arc::new(NoServerSessionStorage {});
        server.send_tls13_tickets = 0;
        Ok(Self { client: Arc::new(client), server: Arc::new(server) })
    }
}

/// Returns the configuration of an invited node. It accepts any member, because it does not know their numbers.
pub fn invited_client_config(credentials: &PeerCredentials, cluster: ClusterId) -> Result<Arc<ClientConfig>> {
    client(credentials, Some(cluster)).map(Arc::new)
}

fn client(credentials: &PeerCredentials, any_member_of: Option<ClusterId>) -> Result<ClientConfig> {
    let mut provider = aws_lc_rs::default_provider();
    // The server takes the caller's first suite. AES-128 is faster than AES-256, and as strong as the key exchange.
    provider.cipher_suites.sort_by_key(|suite| suite.suite() != CipherSuite::TLS13_AES_128_GCM_SHA256);
    let provider = Arc::new(provider);
    let webpki = WebPkiServerVerifier::builder_with_provider(roots(credentials)?, provider.clone())
        .build()
        .map_err(|cause| Error::caused_by(ErrorKind::Internal, "trust the cluster's authority", cause))?;
    let client = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])
        .map_err(failed)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(MemberCertVerifier { webpki, any_member_of }));
    with_certificate(client, credentials)
}

/// Returns the name in a member's certificate.
pub fn server_name(node: NodeId, cluster: ClusterId) -> Result<ServerName<'static>> {
    let name = PeerName { bearer: Caller::Node(node), cluster }.to_string();
    ServerName::try_from(name).map_err(|cause| Error::caused_by(ErrorKind::Internal, "name a peer", cause))
}

/// Returns the bearer of a certificate that has exactly one name of the right form. The signature was checked before.
pub fn bearer(certificates: Option<&[CertificateDer<'_>]>, cluster: ClusterId) -> Option<Caller> {
    name_of(certificates?.first()?).filter(|name| name.cluster == cluster).map(|name| name.bearer)
}

fn name_of(certificate: &CertificateDer<'_>) -> Option<PeerName> {
    let certificate = webpki::EndEntityCert::try_from(certificate).ok()?;
    let mut names = certificate.valid_dns_names();
    let name = PeerName::parse(names.next()?)?;
    names.next().is_none().then_some(name)
}

/// Describes an error between two nodes or clusters so that it helps an operator. The names of TLS alerts do not.
pub fn explain(error: &std::io::Error) -> String {
    if is_expired(error) {
        return "the presented certificate has expired; if it should be valid, compare the clocks of both machines"
            .into();
    }
    error.to_string()
}

/// Whether the other side reports that this side's certificate has expired.
pub fn is_expired(error: &std::io::Error) -> bool {
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>());
    matches!(cause, Some(rustls::Error::AlertReceived(rustls::AlertDescription::CertificateExpired)))
}

/// Runs `verify` and ignores the certificate's dates: if they do not cover `now`, it runs again at a time at which the
/// certificate is valid.
fn verify_ignoring_dates<T>(
    now: UnixTime,
    verify: impl Fn(UnixTime) -> std::result::Result<T, rustls::Error>,
) -> std::result::Result<T, rustls::Error> {
    match verify(now) {
        Err(rustls::Error::InvalidCertificate(
            CertificateError::NotValidYetContext { not_before: valid, .. }
            | CertificateError::ExpiredContext { not_after: valid, .. },
        )) => verify(valid),
        verified => verified,
    }
}

/// Checks that a server is a member.
#[derive(Debug)]
struct MemberCertVerifier {
    webpki: Arc<WebPkiServerVerifier>,
    /// Accept any member of this cluster, not only the one that was called.
    any_member_of: Option<ClusterId>,
}

impl ServerCertVerifier for MemberCertVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        called: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> std::result::Result<ServerCertVerified, rustls::Error> {
        let name = match self.any_member_of {
            None => called.to_owned(),
            Some(cluster) => {
                let Some(Caller::Node(node)) = bearer(Some(std::slice::from_ref(end_entity)), cluster) else {
                    return Err(CertificateError::NotValidForName.into());
                };
                server_name(node, cluster).map_err(|error| rustls::Error::General(error.to_string()))?
            }
        };
        verify_ignoring_dates(now, |time| {
            self.webpki.verify_server_cert(end_entity, intermediates, &name, ocsp_response, time)
        })
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> std::result::Result<HandshakeSignatureValid, rustls::Error> {
        self.webpki.verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> std::result::Result<HandshakeSignatureValid, rustls::Error> {
        self.webpki.verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.webpki.supported_verify_schemes()
    }
}

/// Checks that a caller is a member, or has an invitation that is valid now.
#[derive(Debug)]
struct CallerCertVerifier {
    webpki: Arc<dyn ClientCertVerifier>,
}

impl ClientCertVerifier for CallerCertVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.webpki.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> std::result::Result<ClientCertVerified, rustls::Error> {
        let verify = |time| self.webpki.verify_client_cert(end_entity, intermediates, time);
        match name_of(end_entity) {
            Some(PeerName { bearer: Caller::Node(_), .. }) => verify_ignoring_dates(now, verify),
            _ => verify(now),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> std::result::Result<HandshakeSignatureValid, rustls::Error> {
        self.webpki.verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> std::result::Result<HandshakeSignatureValid, rustls::Error> {
        self.webpki.verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.webpki.supported_verify_schemes()
    }
}

fn with_certificate(
    builder: rustls::ConfigBuilder<ClientConfig, rustls::client::WantsClientCert>,
    credentials: &PeerCredentials,
) -> Result<ClientConfig> {
    let mut client = builder.with_client_auth_cert(credentials.chain(), credentials.private_key()).map_err(failed)?;
    client.resumption = Resumption::disabled();
    // The server name is readable on the network, but it only contains a number and the cluster's ID. It is needed
    // because several nodes share a port, each with its own certificate.
    client.enable_sni = true;
    Ok(client)
}

fn roots(credentials: &PeerCredentials) -> Result<Arc<RootCertStore>> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from(credentials.authority.to_vec())).map_err(failed)?;
    Ok(Arc::new(roots))
}

fn failed(cause: rustls::Error) -> Error {
    Error::caused_by(ErrorKind::Internal, "set up TLS between machines", cause)
}
