//! Settings of the TLS certificate of the S3 and web listeners.

use std::path::{Path, PathBuf};

use crate::section::section;

section! {
    /// The certificate of the web listener, and of the S3 listener when `s3.tls` is set.
    TlsConfig in "tls" {
        /// PEM file with the certificate and its chain. It is reloaded when it changes and on SIGHUP. If it is not
        /// set, a local certificate authority in `<data-dir>/tls` issues the certificate; `onggi admin ca` prints the
        /// path of the authority's certificate.
        certificate: Option<PathBuf> = None;
        /// PEM file with the certificate's private key.
        private_key: Option<PathBuf> = None;
        /// Additional names and IP addresses for the certificate that the local authority issues. It always contains
        /// this machine's name, `localhost`, the listen addresses, the host of `cluster.peer_advertise` and
        /// `s3.domains`.
        names: Vec<String> = Vec::new();
    }
    problems: |tls| match (&tls.certificate, &tls.private_key) {
        (Some(_), None) => vec!["`tls.certificate` is set without `tls.private_key`: set both or neither".into()],
        (None, Some(_)) => vec!["`tls.private_key` is set without `tls.certificate`: set both or neither".into()],
        _ => Vec::new(),
    }
}

/// Returns the path of the local authority's certificate, which clients must trust.
pub fn authority_path(data_dir: &Path) -> PathBuf {
    data_dir.join("tls").join("ca.pem")
}
