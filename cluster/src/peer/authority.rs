//! The cluster's own certificate authority, by which nodes authenticate each other. Its key is stored encrypted in the
//! system group. It issues certificates to members, to invited nodes, and for other regions. The system group knows who
//! is a member, and the transport checks certificates.
//!
//! Invariant: a certificate has one DNS name, which identifies the bearer (`PeerName`, `RegionName`).

mod peer_name;

use std::fmt;

use bytes::Bytes;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData, SignatureAlgorithm,
};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use time::{Duration, OffsetDateTime};

use crate::error::{Error, ErrorKind, Result};
use crate::id::{ClusterId, NodeId, TokenId};
use crate::metadata::membership::AuthorityRecord;
use crate::metadata::secret_box::SecretBox;
use crate::peer::Caller;

pub use peer_name::PeerName;
pub use peer_name::RegionName;

const AUTHORITY_DAYS: i64 = 20 * 365;

/// The lifetime of a node's certificate. The node renews it long before it expires, with the authority's record and the
/// master key.
pub const NODE_CERTIFICATE_DAYS: i64 = 365;

/// The lifetime of a region certificate. Each process creates a new one, and renews it long before it expires
/// (`region_api`).
pub const REGION_CERTIFICATE_DAYS: i64 = 30;

/// Certificates are valid from a little earlier, because the clocks of machines differ.
const SKEW: Duration = Duration::hours(1);

/// The size of an uncompressed point of P-256 (SEC 1 §2.3.3).
pub const PUBLIC_KEY_BYTES: usize = 65;

pub struct Authority {
    cluster: ClusterId,
    certificate: Bytes,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    pub fn create(cluster: ClusterId, now_ms: u64) -> Result<Self> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)
            .map_err(|cause| failed("create the authority's key", cause))?;
        let params = authority_params(&cluster, to_date_time(now_ms)?);
        let certificate =
            params.self_signed(&key).map_err(|cause| failed("create the authority's certificate", cause))?;
        let certificate = Bytes::copy_from_slice(certificate.der());
        Ok(Self { cluster, certificate, issuer: Issuer::new(params, key) })
    }

    /// Returns the certificate, and the key encrypted with the master key.
    pub fn seal(&self, secret_box: &SecretBox) -> Result<AuthorityRecord> {
        let sealed_key = secret_box.seal(&sealed_name(&self.cluster), self.issuer.key().serialized_der())?;
        Ok(AuthorityRecord { certificate: self.certificate.clone(), sealed_key })
    }

    /// Decrypts the authority from its record. Fails with `Corrupt` if the record is from another cluster, or was
    /// encrypted with another master key.
    pub fn open(cluster: ClusterId, record: &AuthorityRecord, secret_box: &SecretBox) -> Result<Self> {
        let key = secret_box.open(&sealed_name(&cluster), &record.sealed_key)?;
        let key = KeyPair::from_pkcs8_der_and_sign_algo(&PrivatePkcs8KeyDer::from(key), &PKCS_ECDSA_P256_SHA256)
            .map_err(|cause| Error::caused_by(ErrorKind::Corrupt, "read the authority's key", cause))?;
        // Issued certificates only contain the authority's name, which follows from the cluster.
        let params = authority_params(&cluster, OffsetDateTime::UNIX_EPOCH + SKEW);
        Ok(Self { cluster, certificate: record.certificate.clone(), issuer: Issuer::new(params, key) })
    }

    /// Returns the certificate, DER.
    pub fn certificate(&self) -> &Bytes {
        &self.certificate
    }

    /// Issues a member's certificate for a key that never leaves the member.
    pub fn issue_node(&self, node: NodeId, public_key: &[u8; PUBLIC_KEY_BYTES], now_ms: u64) -> Result<Bytes> {
        let mut params = self.params(self.peer_name(Caller::Node(node)), now_ms)?;
        params.not_after = to_date_time(now_ms)? + Duration::days(NODE_CERTIFICATE_DAYS);
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth, ExtendedKeyUsagePurpose::ServerAuth];
        self.sign(&params, &PublicKey(public_key))
    }

    /// Issues the credentials of an invited node. Their key is in the token.
    pub fn issue_join(&self, token: TokenId, now_ms: u64, expires_ms: u64) -> Result<PeerCredentials> {
        self.issue_invited(self.peer_name(Caller::Join(token)), now_ms, expires_ms)
    }

    /// Issues what a node of this cluster presents to other regions, at either end of a connection.
    pub fn issue_region(&self, now_ms: u64) -> Result<PeerCredentials> {
        let mut params = self.params(RegionName::for_cluster(self.cluster), now_ms)?;
        params.not_after = to_date_time(now_ms)? + Duration::days(REGION_CERTIFICATE_DAYS);
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth, ExtendedKeyUsagePurpose::ServerAuth];
        self.issue_with(&params)
    }

    /// Issues the credentials with which another region introduces itself here. Their key is in the token.
    pub fn issue_region_token(&self, token: TokenId, now_ms: u64, expires_ms: u64) -> Result<PeerCredentials> {
        self.issue_invited(RegionName { cluster: self.cluster, token: Some(token) }, now_ms, expires_ms)
    }

    fn issue_invited(&self, name: impl fmt::Display, now_ms: u64, expires_ms: u64) -> Result<PeerCredentials> {
        let mut params = self.params(name, now_ms)?;
        params.not_after = to_date_time(expires_ms)?;
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        self.issue_with(&params)
    }

    /// Issues a certificate for a new key.
    fn issue_with(&self, params: &CertificateParams) -> Result<PeerCredentials> {
        let key = PeerKey::generate()?;
        let certificate = self.sign(params, &PublicKey(&key.public_key()?))?;
        Ok(PeerCredentials { certificate, key, authority: self.certificate.clone() })
    }

    fn peer_name(&self, bearer: Caller) -> PeerName {
        PeerName { bearer, cluster: self.cluster }
    }

    fn params(&self, name: impl fmt::Display, now_ms: u64) -> Result<CertificateParams> {
        let mut params =
            CertificateParams::new([name.to_string()]).map_err(|cause| failed("name a certificate", cause))?;
        params.distinguished_name = DistinguishedName::new();
        params.not_before = to_date_time(now_ms)? - SKEW;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.use_authority_key_identifier_extension = true;
        Ok(params)
    }

    fn sign(&self, params: &CertificateParams, key: &PublicKey<'_>) -> Result<Bytes> {
        let signed =
            params.clone().signed_by(key, &self.issuer).map_err(|cause| failed("issue a certificate", cause))?;
        Ok(Bytes::copy_from_slice(signed.der()))
    }
}

impl fmt::Debug for Authority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Authority(…)")
    }
}

struct PublicKey<'a>(&'a [u8; PUBLIC_KEY_BYTES]);

impl PublicKeyData for PublicKey<'_> {
    fn der_bytes(&self) -> &[u8] {
        self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ECDSA_P256_SHA256
    }
}

/// Returns the parameters of the authority's certificate. Its name depends only on the cluster, so that the issuer can
/// be rebuilt from the key alone.
fn authority_params(cluster: &ClusterId, now: OffsetDateTime) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, format!("Onggi cluster {}", hex::encode(cluster)));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params.not_before = now - SKEW;
    params.not_after = now + Duration::days(AUTHORITY_DAYS);
    params
}

/// Returns the name under which the authority's key is encrypted. Access keys contain no space, so it cannot collide
/// with one.
fn sealed_name(cluster: &ClusterId) -> String {
    format!("authority of {}", hex::encode(cluster))
}

fn to_date_time(unix_ms: u64) -> Result<OffsetDateTime> {
    OffsetDateTime::from_unix_timestamp_nanos(i128::from(unix_ms) * 1_000_000)
        .map_err(|cause| Error::caused_by(ErrorKind::Internal, "a certificate's time is out of range", cause))
}

fn failed(context: &str, cause: rcgen::Error) -> Error {
    Error::caused_by(ErrorKind::Internal, context, cause)
}

// The certificate and the key that a node presents to other nodes, and the authority that it trusts.

/// The credentials of a member, or of an invited node.
#[derive(Clone, PartialEq, Eq)]
pub struct PeerCredentials {
    /// The bearer's certificate, in DER.
    pub certificate: Bytes,
    pub key: PeerKey,
    /// The certificate (DER) of the authority that must have issued the certificates of both sides.
    pub authority: Bytes,
}

impl PeerCredentials {
    /// Returns the certificates that the bearer presents in a TLS handshake.
    pub fn chain(&self) -> Vec<CertificateDer<'static>> {
        vec![CertificateDer::from(self.certificate.to_vec())]
    }

    /// Returns the private key that belongs to the certificate.
    pub fn private_key(&self) -> PrivateKeyDer<'static> {
        PrivatePkcs8KeyDer::from(self.key.der().to_vec()).into()
    }
}

/// A private key, PKCS#8. Never printed.
#[derive(Clone, PartialEq, Eq)]
pub struct PeerKey(Bytes);

impl PeerKey {
    pub fn generate() -> Result<Self> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)
            .map_err(|cause| Error::caused_by(ErrorKind::Internal, "create a key for a peer", cause))?;
        Ok(Self(key.serialize_der().into()))
    }

    /// Wraps a key in DER. Fails with `Corrupt` if it is not a P-256 key.
    pub fn from_der(der: Bytes) -> Result<Self> {
        let key = Self(der);
        key.public_key()?;
        Ok(key)
    }

    pub fn der(&self) -> &Bytes {
        &self.0
    }

    pub fn public_key(&self) -> Result<[u8; PUBLIC_KEY_BYTES]> {
        let corrupt = |cause: rcgen::Error| Error::caused_by(ErrorKind::Corrupt, "read a peer's private key", cause);
        let der = PrivatePkcs8KeyDer::from(self.0.as_ref());
        let key = KeyPair::from_pkcs8_der_and_sign_algo(&der, &PKCS_ECDSA_P256_SHA256).map_err(corrupt)?;
        let public_key = key.public_key_raw().try_into();
        public_key.map_err(|_| Error::new(ErrorKind::Corrupt, "read a peer's private key: it is not a P-256 key"))
    }
}

impl fmt::Debug for PeerKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PeerKey(…)")
    }
}

impl fmt::Debug for PeerCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PeerCredentials(…)")
    }
}

#[cfg(test)]
mod authority_test;
