//! TLS between regions. Only version 1.3 is used, and both sides present a certificate of their own cluster's
//! authority, which the other side has pinned. This module checks certificates and identifies callers, given the list
//! of known regions. Sessions are not resumed, so that each connection authenticates both sides.

use std::sync::Arc;

use bytes::Bytes;
use onggi_cluster::peer::authority::{PeerCredentials, RegionName};
use onggi_cluster::{Error, ErrorKind, Result};
use onggi_metadata::id::{ClusterId, TokenId};
use onggi_metadata::region::RegionRecord;
use rustls::client::Resumption;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::version::TLS13;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use webpki::aws_lc_rs::{ECDSA_P256_SHA256, ECDSA_P384_SHA384};
use webpki::{EndEntityCert, KeyUsage, anchor_from_trusted_cert};

/// The peer of a connection, as identified by its certificate during the handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RegionCaller {
    /// The region was on record during the handshake. Each call has to check that it still is.
    Region { cluster: ClusterId, added_ms: u64 },
    /// The holder of a region token, who may introduce a region and nothing else.
    Invited(TokenId),
}

impl RegionCaller {
    /// Returns whether the connection was made under this record, and not under an earlier one for the same cluster.
    pub fn matches_record(self, record: &RegionRecord) -> bool {
        self == Self::from_record(record)
    }

    fn from_record(record: &RegionRecord) -> Self {
        Self::Region { cluster: record.region.cluster, added_ms: record.added_ms }
    }
}

/// The credentials of one node for connections between regions.
#[derive(Clone)]
pub struct RegionTls {
    cluster: ClusterId,
    credentials: PeerCredentials,
}

impl RegionTls {
    pub fn new(cluster: ClusterId, credentials: PeerCredentials) -> Self {
        Self { cluster, credentials }
    }

    /// Returns the configuration for calls from these regions, and from clusters that this one has invited.
    pub fn server(&self, regions: &[RegionRecord]) -> Result<Arc<ServerConfig>> {
        let provider = Arc::new(aws_lc_rs::default_provider());
        let known = regions.iter().map(|record| &record.region.authority);
        let roots = roots(known.chain([&self.credentials.authority]))?;
        let callers = WebPkiClientVerifier::builder_with_provider(roots, provider.clone())
            .build()
            .map_err(|cause| Error::caused_by(ErrorKind::Internal, "cannot load the authorities of regions", cause))?;
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])
            .map_err(failed)?
            .with_client_cert_verifier(callers)
            .with_single_cert(self.credentials.chain(), self.credentials.private_key())
            .map_err(failed)?;
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(Arc::new(config))
    }

    /// Returns the configuration for calls to a region whose authority is pinned.
    pub fn client(&self, authority: &Bytes) -> Result<Arc<ClientConfig>> {
        let mut config = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
            .with_protocol_versions(&[&TLS13])
            .map_err(failed)?
            .with_root_certificates(roots([authority])?)
            .with_client_auth_cert(self.credentials.chain(), self.credentials.private_key())
            .map_err(failed)?;
        config.resumption = Resumption::disabled();
        Ok(Arc::new(config))
    }

    /// Returns the name in the TLS hello of a caller, which is also the name in the region's certificate.
    pub fn server_name(cluster: ClusterId) -> Result<ServerName<'static>> {
        ServerName::try_from(RegionName::for_cluster(cluster).to_string())
            .map_err(|cause| Error::caused_by(ErrorKind::Internal, "cannot make the TLS name of a region", cause))
    }

    /// Identifies the caller. The handshake has only checked that *some* known authority issued the certificate, so
    /// this checks that it is the one of the cluster named there. `None`: the caller is unknown.
    pub fn caller(
        &self,
        certificates: Option<&[CertificateDer<'_>]>,
        regions: &[RegionRecord],
    ) -> Option<RegionCaller> {
        let certificate = EndEntityCert::try_from(certificates?.first()?).ok()?;
        let mut names = certificate.valid_dns_names();
        let name = RegionName::parse(names.next()?)?;
        if names.next().is_some() {
            return None;
        }
        let (authority, caller) = match name.token {
            Some(token) if name.cluster == self.cluster => (&self.credentials.authority, RegionCaller::Invited(token)),
            Some(_) => return None,
            None => {
                let record = regions.iter().find(|record| record.region.cluster == name.cluster)?;
                (&record.region.authority, RegionCaller::from_record(record))
            }
        };
        is_issued_by(authority, &certificate).then_some(caller)
    }
}

fn is_issued_by(authority: &Bytes, certificate: &EndEntityCert<'_>) -> bool {
    let authority = CertificateDer::from(authority.as_ref());
    let Ok(anchor) = anchor_from_trusted_cert(&authority) else { return false };
    let algorithms = &[ECDSA_P256_SHA256, ECDSA_P384_SHA384];
    let usage = KeyUsage::client_auth();
    certificate.verify_for_usage(algorithms, &[anchor], &[], UnixTime::now(), usage, None, None).is_ok()
}

fn roots<'a>(authorities: impl IntoIterator<Item = &'a Bytes>) -> Result<Arc<RootCertStore>> {
    let mut roots = RootCertStore::empty();
    for authority in authorities {
        roots.add(CertificateDer::from(authority.to_vec())).map_err(failed)?;
    }
    Ok(Arc::new(roots))
}

fn failed(cause: rustls::Error) -> Error {
    Error::caused_by(ErrorKind::Internal, "cannot set up TLS between regions", cause)
}

#[cfg(test)]
mod tls_test;
