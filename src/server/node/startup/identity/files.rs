//! Identity files of a node in `<data-dir>/peer/`, readable by their owner only.
//!
//! - `node-key.pem`, `node-cert.pem`, `ca.pem`: the credentials of the node, and the authority that it trusts.
//! - `node.json`: the number of the node. Written last, so that the other files are complete if it exists.
//! - `join.json`: a join was begun.
//! - `nodes.json`: the last known addresses of the other nodes.
//! - `authority.json`: the sealed authority, on a founder.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use onggi_cluster::id::{ClusterId, NodeId};
use onggi_cluster::membership::NodeIdentity;
use onggi_cluster::metadata::membership::AuthorityRecord;
use onggi_cluster::peer::PeerEntry;
use onggi_cluster::peer::authority::{PeerCredentials, PeerKey};
use onggi_config::private_file;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::recovery::spare_copies;

const FORMAT: u32 = 1;

#[derive(Clone)]
pub struct PeerFiles {
    data_dir: PathBuf,
}

pub struct StoredIdentity {
    pub identity: NodeIdentity,
    /// When the certificate was issued.
    pub issued_ms: u64,
}

pub struct NewIdentity<'a> {
    pub identity: &'a NodeIdentity,
    pub issued_ms: u64,
}

#[derive(Serialize, Deserialize)]
struct NodeFile {
    format: u32,
    node: u64,
    cluster: String,
    #[serde(rename = "drive")]
    disk: String,
    certificate_issued_ms: u64,
}

#[derive(Serialize, Deserialize)]
struct JoinFile {
    format: u32,
    cluster: String,
}

#[derive(Serialize, Deserialize)]
struct NodesFile {
    format: u32,
    nodes: Vec<KnownNode>,
}

#[derive(Serialize, Deserialize)]
struct KnownNode {
    node: u64,
    address: String,
    #[serde(rename = "drive")]
    disk: String,
}

#[derive(Serialize, Deserialize)]
struct AuthorityFile {
    format: u32,
    /// The authority's certificate, as DER in base64.
    certificate: String,
    /// The authority's encrypted private key, as in the record of the system group, in base64.
    sealed_key: String,
}

impl PeerFiles {
    pub fn new(data_dir: &Path) -> Self {
        Self { data_dir: data_dir.to_owned() }
    }

    /// Returns `None` if the node is not a member yet.
    pub fn load(&self) -> Result<Option<StoredIdentity>> {
        let Some(file) = self.read_json::<NodeFile>("node.json")? else { return Ok(None) };
        ensure!(file.format == FORMAT, "{} was written by another release", self.path("node.json").display());
        let certificate = |name: &str| -> Result<Bytes> {
            let pem = self.required(name)?;
            let der = CertificateDer::from_pem_slice(pem.as_bytes()).with_context(|| self.damaged(name))?;
            Ok(Bytes::copy_from_slice(&der))
        };
        let credentials = PeerCredentials {
            certificate: certificate("node-cert.pem")?,
            key: parse_key(&self.required("node-key.pem")?).with_context(|| self.damaged("node-key.pem"))?,
            authority: certificate("ca.pem")?,
        };
        let identity = NodeIdentity {
            node: NodeId(file.node),
            cluster: parse_id(&file.cluster).with_context(|| self.damaged("node.json"))?,
            disk: parse_id(&file.disk).with_context(|| self.damaged("node.json"))?,
            credentials,
        };
        Ok(Some(StoredIdentity { identity, issued_ms: file.certificate_issued_ms }))
    }

    /// Saves the identity. After that, the node is a member.
    pub fn save(&self, new: &NewIdentity<'_>) -> Result<()> {
        let identity = new.identity;
        self.replace("ca.pem", &pem("CERTIFICATE", &identity.credentials.authority))?;
        self.replace("node-cert.pem", &pem("CERTIFICATE", &identity.credentials.certificate))?;
        let file = NodeFile {
            format: FORMAT,
            node: identity.node.0,
            cluster: hex::encode(identity.cluster),
            disk: hex::encode(identity.disk),
            certificate_issued_ms: new.issued_ms,
        };
        self.replace("node.json", &json(&file)?)
    }

    /// Loads the node's private key, or creates it. The key is kept across attempts, because the certificate must match
    /// it.
    pub fn load_or_create_key(&self) -> Result<PeerKey> {
        if let Some(pem) = self.read("node-key.pem")? {
            return parse_key(&pem).with_context(|| self.damaged("node-key.pem"));
        }
        let key = PeerKey::generate()?;
        self.replace("node-key.pem", &pem("PRIVATE KEY", key.der()))?;
        Ok(key)
    }

    /// Returns the cluster that a join was begun for.
    pub fn join_begun(&self) -> Result<Option<ClusterId>> {
        let Some(file) = self.read_json::<JoinFile>("join.json")? else { return Ok(None) };
        parse_id(&file.cluster).with_context(|| self.damaged("join.json")).map(Some)
    }

    /// Records that a join has begun. This must precede all other steps of a join: see the invariant of `identity`.
    pub fn begin_join(&self, cluster: &ClusterId) -> Result<()> {
        self.replace("join.json", &json(&JoinFile { format: FORMAT, cluster: hex::encode(cluster) })?)
    }

    /// Returns the last known addresses of the other nodes. Empty if none were saved yet.
    pub fn nodes(&self) -> Result<BTreeMap<NodeId, PeerEntry>> {
        let Some(file) = self.read_json::<NodesFile>("nodes.json")? else { return Ok(BTreeMap::new()) };
        let entry = |known: KnownNode| {
            let disk = parse_id(&known.disk).with_context(|| self.damaged("nodes.json"))?;
            Ok((NodeId(known.node), PeerEntry { address: known.address, disk }))
        };
        file.nodes.into_iter().map(entry).collect()
    }

    pub fn save_nodes(&self, nodes: impl Iterator<Item = (NodeId, PeerEntry)>) -> Result<()> {
        let known = |(node, PeerEntry { address, disk }): (NodeId, PeerEntry)| KnownNode {
            node: node.0,
            address,
            disk: hex::encode(disk),
        };
        self.replace("nodes.json", &json(&NodesFile { format: FORMAT, nodes: nodes.map(known).collect() })?)
    }

    pub fn authority(&self) -> Result<Option<AuthorityRecord>> {
        let Some(file) = self.read_json::<AuthorityFile>("authority.json")? else { return Ok(None) };
        let decode =
            |text: &str| STANDARD.decode(text).map(Bytes::from).with_context(|| self.damaged("authority.json"));
        Ok(Some(AuthorityRecord { certificate: decode(&file.certificate)?, sealed_key: decode(&file.sealed_key)? }))
    }

    pub fn save_authority(&self, authority: &AuthorityRecord) -> Result<()> {
        let file = AuthorityFile {
            format: FORMAT,
            certificate: STANDARD.encode(&authority.certificate),
            sealed_key: STANDARD.encode(&authority.sealed_key),
        };
        self.replace("authority.json", &json(&file)?)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.data_dir.join("peer").join(name)
    }

    fn damaged(&self, name: &str) -> String {
        format!("{} is damaged", self.path(name).display())
    }

    fn read(&self, name: &str) -> Result<Option<String>> {
        let path = self.path(name);
        private_file::read(&path).with_context(|| format!("read {}", path.display()))
    }

    fn required(&self, name: &str) -> Result<String> {
        self.read(name)?.with_context(|| format!("{} is missing, but the disk is a member", self.path(name).display()))
    }

    fn read_json<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>> {
        let Some(text) = self.read(name)? else { return Ok(None) };
        serde_json::from_str(&text).with_context(|| self.damaged(name)).map(Some)
    }

    fn replace(&self, name: &str, text: &str) -> Result<()> {
        let path = self.path(name);
        spare_copies::write(&self.data_dir, &format!("peer/{name}"), text)
            .with_context(|| format!("write {}", path.display()))
    }
}

fn json(file: &impl Serialize) -> Result<String> {
    Ok(serde_json::to_string_pretty(file)? + "\n")
}

/// Encodes data as PEM (RFC 7468).
fn pem(label: &str, der: &[u8]) -> String {
    const LINE_CHARS: usize = 64;
    let text = STANDARD.encode(der);
    let mut out = format!("-----BEGIN {label}-----\n");
    let mut rest = text.as_str();
    while !rest.is_empty() {
        let (line, after) = rest.split_at(rest.len().min(LINE_CHARS));
        out.push_str(line);
        out.push('\n');
        rest = after;
    }
    out + &format!("-----END {label}-----\n")
}

fn parse_key(pem: &str) -> Result<PeerKey> {
    let der = PrivatePkcs8KeyDer::from_pem_slice(pem.as_bytes())?;
    Ok(PeerKey::from_der(Bytes::copy_from_slice(der.secret_pkcs8_der()))?)
}

fn parse_id(text: &str) -> Result<[u8; 16]> {
    let mut id = [0; 16];
    hex::decode_to_slice(text, &mut id)?;
    Ok(id)
}
