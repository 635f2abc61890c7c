//! The server certificate of the listeners, and its reload. Open connections keep the certificate that they started
//! with. When no files are configured, `local_authority` issues it.

mod local_authority;

use std::future::poll_fn;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use std::{fmt, io};

use anyhow::{Context, Result};
use onggi_formats::text::read_pem_file;
use onggi_region_api::RegionApi;
use onggi_regions::RegionCaller;
use parking_lot::RwLock;
use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{Acceptor, ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use time::OffsetDateTime;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::interval;
use tokio_rustls::server::TlsStream;
use tokio_rustls::{LazyConfigAcceptor, TlsAcceptor};
use tokio_util::sync::CancellationToken;
use yasna::tags::TAG_UTCTIME;
use yasna::{ASN1Result, BERReader, Tag};

use crate::body::Linger;
use crate::connection::BoxError;

pub use local_authority::{AuthorityFiles, LocalAuthority, is_authority_key};

/// How often the files are checked for changes.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// How often the local authority issues a new certificate, so that none comes near its end.
const REISSUE_INTERVAL: Duration = Duration::from_secs(24 * 60 * 60);

pub enum CertificateSource {
    Files { certificate: PathBuf, private_key: PathBuf },
    LocalAuthority { authority: Box<LocalAuthority>, names: Vec<String> },
}

/// The current certificate, shared by all listeners.
pub struct Certificates {
    source: CertificateSource,
    current: RwLock<LoadedCertificate>,
}

struct LoadedCertificate {
    key: Arc<CertifiedKey>,
    /// Expiry, in seconds since 1970.
    expiry_seconds: i64,
    loaded: SystemTime,
    modified: Option<SystemTime>,
}

impl Certificates {
    pub fn load(source: CertificateSource) -> Result<Arc<Self>> {
        let current = source.load()?;
        Ok(Arc::new(Self { source, current: RwLock::new(current) }))
    }

    pub fn server_config(self: &Arc<Self>) -> Result<Arc<ServerConfig>> {
        let mut config = ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_cert_resolver(self.clone());
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        Ok(Arc::new(config))
    }

    /// Returns the expiry of the current certificate, in seconds since 1970.
    pub fn expiry_seconds(&self) -> i64 {
        self.current.read().expiry_seconds
    }

    /// Reloads on SIGHUP and when the source has changed, until `stop`. An invalid certificate is not used.
    pub async fn watch(self: Arc<Self>, stop: CancellationToken) -> std::io::Result<()> {
        let mut hangup = signal(SignalKind::hangup())?;
        let mut check = interval(CHECK_INTERVAL);
        loop {
            tokio::select! {
                () = stop.cancelled() => return Ok(()),
                _ = hangup.recv() => self.reload(),
                _ = check.tick() => if self.is_stale() { self.reload() },
            }
        }
    }

    fn reload(&self) {
        match self.source.load() {
            Ok(current) => {
                *self.current.write() = current;
                tracing::info!("certificate loaded");
            }
            Err(error) => {
                tracing::error!(error = format!("{error:#}"), "certificate not loaded, keeping the one in use")
            }
        }
    }

    fn is_stale(&self) -> bool {
        let current = self.current.read();
        match &self.source {
            CertificateSource::Files { .. } => self.source.modified() != current.modified,
            CertificateSource::LocalAuthority { .. } => {
                // After the clock went back, the certificate may not be valid yet.
                !current.loaded.elapsed().is_ok_and(|age| age < REISSUE_INTERVAL)
            }
        }
    }
}

impl CertificateSource {
    fn load(&self) -> Result<LoadedCertificate> {
        // Read this before the files: a change in between is then noticed at the next check.
        let modified = self.modified();
        let (chain, private_key) = match self {
            CertificateSource::Files { certificate, private_key } => {
                (read_chain(certificate)?, read_private_key(private_key)?)
            }
            CertificateSource::LocalAuthority { authority, names } => authority.issue(names)?,
        };
        let expiry_seconds = expiry_of(&chain)?;
        let key = CertifiedKey::from_der(chain, private_key, &aws_lc_rs::default_provider())
            .context("the private key cannot be used with the certificate")?;
        Ok(LoadedCertificate { key: Arc::new(key), expiry_seconds, loaded: SystemTime::now(), modified })
    }

    fn modified(&self) -> Option<SystemTime> {
        let CertificateSource::Files { certificate, private_key } = self else { return None };
        let modified = |path: &Path| std::fs::metadata(path).and_then(|metadata| metadata.modified()).ok();
        modified(certificate).max(modified(private_key))
    }
}

/// Returns the expiry of the server's own certificate, in seconds since 1970. The authorities in the chain live longer.
fn expiry_of(chain: &[CertificateDer<'_>]) -> Result<i64> {
    let leaf = chain.first().context("the certificate chain is empty")?;
    Ok(validity_of(leaf)?.end.unix_timestamp())
}

fn validity_of(certificate: &CertificateDer<'_>) -> Result<Range<OffsetDateTime>> {
    // RFC 5280 §4.1: the validity is in the signed part, after the version and three other fields.
    let validity = yasna::parse_der(certificate, |certificate| {
        certificate.read_sequence(|parts| {
            let validity = parts.next().read_sequence(|fields| {
                fields.read_optional(|version| version.read_tagged(Tag::context(0), |version| version.read_der()))?;
                for _field in ["serial number", "algorithm", "issuer"] {
                    fields.next().read_der()?;
                }
                let validity =
                    fields.next().read_sequence(|times| Ok(read_time(times.next())?..read_time(times.next())?))?;
                while fields.read_optional(|field| field.read_der())?.is_some() {}
                Ok(validity)
            })?;
            while parts.read_optional(|part| part.read_der())?.is_some() {}
            Ok(validity)
        })
    });
    validity.context("the certificate cannot be parsed")
}

/// Reads a date of a certificate. Dates until 2049 are stored as UTCTime, with two digits for the year.
fn read_time(reader: BERReader<'_, '_>) -> ASN1Result<OffsetDateTime> {
    match reader.lookahead_tag()? {
        TAG_UTCTIME => Ok(*reader.read_utctime()?.datetime()),
        _ => Ok(*reader.read_generalized_time()?.datetime()),
    }
}

fn read_chain(path: &Path) -> Result<Vec<CertificateDer<'static>>> {
    let pem =
        read_pem_file(path).with_context(|| format!("`tls.certificate`: {} cannot be read as PEM", path.display()))?;
    let chain = CertificateDer::pem_slice_iter(pem.as_bytes())
        .collect::<Result<Vec<_>, _>>()
        .with_context(|| format!("`tls.certificate`: {} cannot be read as PEM", path.display()))?;
    anyhow::ensure!(!chain.is_empty(), "`tls.certificate`: {} contains no certificate", path.display());
    Ok(chain)
}

fn read_private_key(path: &Path) -> Result<PrivateKeyDer<'static>> {
    let unreadable = || format!("`tls.private_key`: {} cannot be read as a PEM private key", path.display());
    let pem = read_pem_file(path).with_context(unreadable)?;
    let is_encrypted = pem.contains("BEGIN ENCRYPTED") || pem.contains("4,ENCRYPTED");
    anyhow::ensure!(!is_encrypted, "{}: it has a passphrase, which `openssl pkey` removes", unreadable());
    PrivateKeyDer::from_pem_slice(pem.as_bytes()).with_context(unreadable)
}

impl ResolvesServerCert for Certificates {
    fn resolve(&self, _hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.current.read().key.clone())
    }
}

impl fmt::Debug for Certificates {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Certificates")
    }
}

// Handshake: TLS with clients. On the web port these include other regions, which identify themselves in the first TLS
// message.
// Invariant: a client that is not a region calling this cluster gets an ordinary handshake, whatever server name it
// sends.

/// Returns the region API of the running node; `None` until there is one.
pub type FindRegionApi = Arc<dyn Fn() -> Option<RegionApi> + Send + Sync>;

#[derive(Clone)]
pub struct Handshake {
    config: Arc<ServerConfig>,
    regions: Option<FindRegionApi>,
}

impl Handshake {
    pub fn new(config: Arc<ServerConfig>) -> Self {
        Self { config, regions: None }
    }

    pub fn with_regions(self, regions: FindRegionApi) -> Self {
        Self { regions: Some(regions), ..self }
    }

    /// Performs the handshake. Returns the stream, and the calling region if the client is one.
    pub async fn accept(&self, stream: TcpStream) -> Result<(TlsStream<TcpStream>, Option<RegionCaller>), BoxError> {
        if is_plain_http(&stream).await? {
            refuse(stream).await?;
            return Err("the client sent plain HTTP to an HTTPS port".into());
        }
        let Some(regions) = &self.regions else {
            return Ok((TlsAcceptor::from(self.config.clone()).accept(stream).await?, None));
        };
        let pending_handshake = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
        let Some(api) = regions().filter(|api| api.matches_server_name(pending_handshake.client_hello().server_name()))
        else {
            return Ok((pending_handshake.into_stream(self.config.clone()).await?, None));
        };
        let handshake_state = api.handshake_state().await?;
        let mut stream = pending_handshake.into_stream(handshake_state.config()).await?;
        let caller = handshake_state.admit(&mut stream).await?;
        Ok((stream, Some(caller)))
    }
}

// Plain HTTP on an HTTPS port: the client gets an explanation, instead of a connection that just closes.

const ANSWER: &[u8] = b"HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\n\
    This port accepts only HTTPS. Use an address that begins with https://.\n";

/// Returns whether the client speaks plain HTTP. TLS begins with the byte 22 (RFC 8446 §5.1), and HTTP with the
/// upper-case letters of its method. The byte stays in the stream.
pub async fn is_plain_http(stream: &TcpStream) -> io::Result<bool> {
    let mut first = [0];
    let received = stream.peek(&mut first).await?;
    Ok(received > 0 && first[0].is_ascii_uppercase())
}

pub async fn refuse(mut stream: TcpStream) -> io::Result<()> {
    stream.write_all(ANSWER).await?;
    stream.shutdown().await?;
    let mut linger = Linger::begin();
    poll_fn(|cx| linger.poll(&mut stream, cx)).await;
    Ok(())
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair};
    use rustls::pki_types::CertificateDer;
    use time::macros::datetime;

    use crate::tls::expiry_of;

    #[test]
    fn the_expiry_of_a_certificate_is_read_in_both_forms() {
        for end in [datetime!(2031-02-03 04:05:06 UTC), datetime!(2061-02-03 04:05:06 UTC)] {
            let mut params = CertificateParams::new(["n1.example".to_string()]).unwrap();
            params.not_after = end;
            let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
            assert_eq!(expiry_of(&[certificate.der().clone()]).unwrap(), end.unix_timestamp());
        }
        assert!(expiry_of(&[CertificateDer::from(vec![48, 3, 1, 2])]).is_err());
    }
}
