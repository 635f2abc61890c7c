//! The certificate authority of a node without a configured certificate. `<data-dir>/tls` holds the authority's
//! certificate, which clients trust, and its private key, which never leaves the machine. Each disk of the machine has
//! a copy.
//! Invariant: an authority is created only if no disk has one. The certificates that it issues exist in memory only.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use onggi_config::private_file;
use onggi_config::tls::authority_path;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    PKCS_ECDSA_P256_SHA256,
};
use ring::signature::{ECDSA_P256_SHA256_ASN1, UnparsedPublicKey};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use sha2::{Digest, Sha256};
use time::{Duration, OffsetDateTime};

use crate::tls::validity_of;

const AUTHORITY_DAYS: i64 = 10 * 365;
/// The lifetime of an issued certificate. It is short, because these certificates cannot be revoked. A new one is
/// issued every day.
const CERTIFICATE_DAYS: i64 = 30;

pub struct LocalAuthority {
    certificate: CertificateDer<'static>,
    issuer: Issuer<'static, KeyPair>,
    pub files: AuthorityFiles,
}

/// The contents of `<data-dir>/tls`.
#[derive(Clone, PartialEq)]
pub struct AuthorityFiles {
    key: String,
    certificate: String,
}

fn key_path(data_dir: &Path) -> PathBuf {
    data_dir.join("tls").join("ca-key.pem")
}

pub fn is_authority_key(pem: &str) -> bool {
    KeyPair::from_pem(pem).is_ok()
}

/// Returns whether `key` has signed the certificate. A certificate with a flipped bit can often be parsed, but no
/// client would trust it.
fn is_signed_by(certificate: &[u8], key: &KeyPair) -> bool {
    let parts = yasna::parse_der(certificate, |reader| {
        reader.read_sequence(|parts| {
            Ok((parts.next().read_der()?, parts.next().read_der()?, parts.next().read_bitvec_bytes()?))
        })
    });
    let Ok((signed, algorithm, (signature, bits))) = parts else { return false };
    let public_key = UnparsedPublicKey::new(&ECDSA_P256_SHA256_ASN1, key.public_key_raw());
    // The signed part names the algorithm, too (RFC 5280 §4.1.1.2).
    let is_well_formed = bits == 8 * signature.len() && signed.windows(algorithm.len()).any(|part| part == algorithm);
    is_well_formed && public_key.verify(&signed, &signature).is_ok()
}

impl LocalAuthority {
    /// Returns the first authority that is intact. If there is none, creates one on the first disk that allows it.
    pub fn open_or_create(data_dirs: &[PathBuf]) -> Result<Self> {
        if let Some(authority) = data_dirs.iter().find_map(|data_dir| Self::open(data_dir).ok()?) {
            return Ok(authority);
        }
        // Clients trust a certificate by its name and key, and both follow from the key.
        if let Some((data_dir, key)) = data_dirs.iter().find_map(|data_dir| Some((data_dir, intact_key(data_dir)?))) {
            let path = authority_path(data_dir);
            tracing::warn!(path = %path.display(), "the certificate of the local authority is damaged, and is made again");
            private_file::remove(&path).with_context(|| format!("remove {}", path.display()))?;
            return Self::with_key(data_dir, key);
        }
        let mut created = data_dirs.iter().map(|data_dir| Self::create(data_dir));
        let first = created.next().context("no disk is in use")?;
        first.or_else(|error| created.find_map(Result::ok).ok_or(error))
    }

    fn open(data_dir: &Path) -> Result<Option<Self>> {
        let key = private_file::read(&key_path(data_dir)).context("read the key of the local certificate authority")?;
        key.map(|key| Self::with_key(data_dir, key)).transpose()
    }

    /// Creates an authority on a disk, or opens the one that is there. Fails, and says why, if the disk has an
    /// authority that cannot be read.
    fn create(data_dir: &Path) -> Result<Self> {
        if let Some(authority) = Self::open(data_dir)? {
            return Ok(authority);
        }
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?.serialize_pem();
        // This is the first write of a first start.
        fs::create_dir_all(data_dir.join("tls")).with_context(|| {
            format!("cannot write to {}: check its owner, and that its disk is mounted", data_dir.display())
        })?;
        private_file::create(&key_path(data_dir), &key).context("write the authority's key")?;
        Self::with_key(data_dir, key)
    }

    fn with_key(data_dir: &Path, key_pem: String) -> Result<Self> {
        let key =
            KeyPair::from_pem(&key_pem).with_context(|| format!("{} is damaged", key_path(data_dir).display()))?;
        let path = authority_path(data_dir);
        let params = authority_params(&key);
        if is_out_of_date(&path) {
            private_file::remove(&path).with_context(|| format!("replace {}", path.display()))?;
        }
        // A crash between writing the two files leaves only the key; the certificate is derived from it.
        if !path.exists() {
            let pem = params.self_signed(&key)?.pem();
            private_file::create_public(&path, &pem).with_context(|| format!("write {}", path.display()))?;
        }
        let pem = fs::read(&path).with_context(|| format!("read {}", path.display()))?;
        let certificate = CertificateDer::from_pem_slice(&pem).ok().filter(|der| is_signed_by(der, &key));
        let certificate = certificate.with_context(|| format!("{} is damaged", path.display()))?;
        let files = AuthorityFiles { key: key_pem, certificate: String::from_utf8_lossy(&pem).into_owned() };
        Ok(Self { certificate, issuer: Issuer::new(params, key), files })
    }

    /// Issues a certificate with a new key for these names and addresses.
    pub fn issue(&self, names: &[String]) -> Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>)> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let mut params =
            CertificateParams::new(names).context("`tls.names` and the listen addresses must be host names")?;
        params.not_before = OffsetDateTime::now_utc() - Duration::hours(1);
        params.not_after = OffsetDateTime::now_utc() + Duration::days(CERTIFICATE_DAYS);
        params.distinguished_name.push(DnType::CommonName, "onggi");
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        params.use_authority_key_identifier_extension = true;
        let certificate = params.signed_by(&key, &self.issuer)?;
        let private_key = PrivatePkcs8KeyDer::from(key.serialize_der());
        Ok((vec![certificate.der().clone(), self.certificate.clone()], private_key.into()))
    }
}

impl AuthorityFiles {
    /// Stores the authority on a disk that has none, or that has a different one from a start without the other disks.
    /// A damaged authority is left to `repair`.
    pub fn ensure_on(&self, data_dir: &Path) -> Result<()> {
        match LocalAuthority::open(data_dir) {
            Ok(existing) if existing.as_ref().is_none_or(|existing| existing.files != *self) => self.write(data_dir),
            _ => Ok(()),
        }
    }

    /// Replaces a damaged authority, and returns whether it did. The intact key of a different authority is left alone,
    /// because that may be the one that clients trust.
    pub fn repair(&self, data_dir: &Path) -> Result<bool> {
        let Err(error) = LocalAuthority::open(data_dir) else { return Ok(false) };
        if fs::read_to_string(key_path(data_dir)).is_ok_and(|key| key != self.key && is_authority_key(&key)) {
            return Err(error);
        }
        self.write(data_dir).map(|()| true)
    }

    fn write(&self, data_dir: &Path) -> Result<()> {
        let directory = data_dir.join("tls");
        let path = authority_path(data_dir);
        // Parents are not created: if the disk has just been unmounted, the key would be written to the system's disk.
        if !directory.exists() {
            fs::create_dir(&directory).with_context(|| format!("create {}", directory.display()))?;
        }
        // In this order, a crash never leaves a key with the certificate of another one.
        private_file::remove(&path)
            .and_then(|()| private_file::replace(&key_path(data_dir), &self.key))
            .and_then(|()| private_file::create_public(&path, &self.certificate))
            .with_context(|| format!("write {} and its key", path.display()))
    }
}

fn intact_key(data_dir: &Path) -> Option<String> {
    private_file::read(&key_path(data_dir)).ok()?.filter(|key| is_authority_key(key))
}

/// Returns the parameters of the authority's certificate. Its name depends only on the key, so that the issuer can be
/// rebuilt from the key alone.
fn authority_params(key: &KeyPair) -> CertificateParams {
    let fingerprint = hex::encode(&Sha256::digest(key.public_key_raw())[..4]);
    let mut params = CertificateParams::default();
    params.distinguished_name = rcgen::DistinguishedName::new();
    // The name includes a fingerprint of the key, to distinguish the authorities of several nodes.
    params.distinguished_name.push(DnType::CommonName, format!("Onggi local authority {fingerprint}"));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params.not_before = authority_begin();
    params.not_after = OffsetDateTime::now_utc().max(authority_begin()) + Duration::days(AUTHORITY_DAYS);
    params
}

/// Returns the start of the authority's validity. It is before the first release, so that an authority is valid
/// whatever the clock showed when it was created.
fn authority_begin() -> OffsetDateTime {
    rcgen::date_time_ymd(2025, 1, 1)
}

/// Returns whether the certificate has expired, or an earlier release dated it in the future. It is then signed again
/// with the same name and key, so clients that trust it go on doing so.
fn is_out_of_date(path: &Path) -> bool {
    let certificate: Option<CertificateDer<'_>> = PemObject::from_pem_file(path).ok();
    let now = OffsetDateTime::now_utc().max(authority_begin());
    certificate.and_then(|certificate| validity_of(&certificate).ok()).is_some_and(|valid| !valid.contains(&now))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn disks() -> (tempfile::TempDir, [PathBuf; 2]) {
        let directory = tempfile::tempdir().unwrap();
        let disks = ["a", "b"].map(|name| directory.path().join(name));
        (directory, disks)
    }

    fn files(data_dirs: &[PathBuf]) -> AuthorityFiles {
        LocalAuthority::open_or_create(data_dirs).unwrap().files
    }

    #[test]
    fn the_authority_stays_the_same_and_its_certificates_differ() {
        let (_directory, disks) = disks();
        let names = ["localhost".to_string(), "127.0.0.1".to_string()];
        let first = LocalAuthority::open_or_create(&disks).unwrap().issue(&names).unwrap();
        let second = LocalAuthority::open_or_create(&disks).unwrap().issue(&names).unwrap();
        assert_eq!(first.0[1], second.0[1], "the authority");
        assert_ne!(first.0[0], second.0[0], "the certificates");
    }

    #[test]
    fn an_authority_that_a_wrong_clock_dated_is_signed_again_with_its_key() {
        for days in [300, -20_000] {
            let (_directory, disks) = disks();
            let before = files(&disks);
            let key = KeyPair::from_pem(&before.key).unwrap();
            let mut params = authority_params(&key);
            params.not_before = OffsetDateTime::now_utc() + Duration::days(days);
            params.not_after = params.not_before + Duration::days(AUTHORITY_DAYS);
            fs::write(authority_path(&disks[0]), params.self_signed(&key).unwrap().pem()).unwrap();
            let after = LocalAuthority::open_or_create(&disks).unwrap();
            assert!(validity_of(&after.certificate).unwrap().contains(&OffsetDateTime::now_utc()), "{days}");
            assert_eq!(after.files.key, before.key);
        }
    }

    #[test]
    fn a_new_first_disk_makes_no_new_authority() {
        let (_directory, disks) = disks();
        let before = files(&disks[1..]);
        assert!(files(&disks) == before);
    }

    #[test]
    fn a_first_disk_that_comes_back_brings_its_authority_to_the_others() {
        let (_directory, disks) = disks();
        let trusted = files(&disks);
        let meanwhile = files(&disks[1..]);
        assert!(trusted != meanwhile);
        files(&disks).ensure_on(&disks[1]).unwrap();
        assert!(files(&disks[1..]) == trusted);
    }

    #[test]
    fn the_key_of_another_authority_is_not_overwritten() {
        let (_directory, disks) = disks();
        let trusted = files(&disks);
        let other = files(&disks[1..]);
        fs::write(authority_path(&disks[0]), "").unwrap();
        other.ensure_on(&disks[0]).unwrap();
        assert!(other.repair(&disks[0]).is_err());
        assert_eq!(files(&disks[..1]).key, trusted.key, "its certificate is made again");
    }

    #[test]
    fn a_flipped_bit_on_the_first_disk_changes_no_authority() {
        let (_directory, disks) = disks();
        let trusted = files(&disks);
        fs::create_dir(&disks[1]).unwrap();
        trusted.ensure_on(&disks[1]).unwrap();
        for (path, text) in [(authority_path(&disks[0]), &trusted.certificate), (key_path(&disks[0]), &trusted.key)] {
            for at in [100, 130, 170] {
                let mut bytes = text.clone().into_bytes();
                bytes[at] ^= 1;
                fs::write(&path, bytes).unwrap();
                assert!(files(&disks) == trusted, "{at}");
                assert!(trusted.repair(&disks[0]).unwrap() && files(&disks[..1]) == trusted);
            }
        }
    }
}
