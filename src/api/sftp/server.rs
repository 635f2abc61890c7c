//! The SSH server: its host keys, its algorithms, and the limits of a connection.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use futures::future::BoxFuture;
use onggi_cluster::metadata::master_keys::MasterKeys;
use onggi_config::sftp::SftpConfig;
use russh::keys::ssh_key::private::{EcdsaKeypair, Ed25519Keypair};
use russh::keys::{Algorithm, HashAlg, PrivateKey, decode_secret_key};
use russh::server::{Config, start_stream};
use russh::{Preferred, SshId, cipher, kex, mac};
use tokio::net::TcpStream;

use crate::call::Gateway;
use crate::queues::{NARROW_WINDOW_BYTES, QUEUED_MESSAGES_MAX};
use crate::ssh::{self, Connection};

const SSH_PACKET_BYTES_MAX: u32 = 65_535;
/// Each key that a client offers counts as an attempt.
const ATTEMPTS_MAX: usize = 20;
/// Every refusal takes this long, so that its time does not reveal which users exist.
const REFUSAL_TIME: Duration = Duration::from_millis(100);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(60);
/// A client that answers no keepalive, or accepts no byte, is disconnected after this time.
const SILENCE_MAX: Duration = Duration::from_secs(300);

pub struct SshServer {
    /// The operator's host keys. If there are none, keys are derived.
    host_keys: Vec<PrivateKey>,
    algorithms: Preferred,
}

impl SshServer {
    pub fn new(config: &SftpConfig) -> Result<Self> {
        let mut host_keys = Vec::new();
        for path in &config.host_key_files {
            let context = || format!("`sftp.host_key_files`: cannot read {} as a private SSH key", path.display());
            let text = onggi_formats::text::read_file(path).with_context(context)?;
            host_keys.push(decode_secret_key(&text, None).with_context(context)?);
        }
        Ok(Self { host_keys, algorithms: algorithms(config.legacy_algorithms) })
    }

    /// Returns the fingerprints of the host keys, as clients show them.
    pub fn fingerprints(&self, master_keys: &MasterKeys) -> Vec<String> {
        self.host_keys(master_keys).iter().map(|key| key.fingerprint(HashAlg::Sha256).to_string()).collect()
    }

    /// Serves a connection until it ends. Dropping the future closes it.
    pub fn serve(&self, socket: TcpStream, gateway: Arc<dyn Gateway>) -> BoxFuture<'static, Result<()>> {
        let config = gateway.apis().map(|apis| Arc::new(self.config(&apis.drive.services().master_keys)));
        Box::pin(async move {
            let config = config.context("the machine does not serve requests")?;
            let (_, running) = start_stream(config, socket, Connection::new(gateway)).await?;
            Ok(running.await?)
        })
    }

    fn config(&self, master_keys: &MasterKeys) -> Config {
        let mut config = Config::default();
        config.server_id = SshId::Standard("SSH-2.0-Onggi".into());
        config.keys = self.host_keys(master_keys);
        config.preferred = self.algorithms.clone();
        config.methods = ssh::methods();
        config.max_auth_attempts = ATTEMPTS_MAX;
        config.auth_rejection_time = REFUSAL_TIME;
        config.auth_rejection_time_initial = Some(Duration::ZERO);
        config.max_channels = ssh::SESSIONS_MAX;
        config.window_size = NARROW_WINDOW_BYTES;
        config.channel_buffer_size = QUEUED_MESSAGES_MAX;
        config.maximum_packet_size = SSH_PACKET_BYTES_MAX;
        config.keepalive_interval = Some(KEEPALIVE_INTERVAL);
        config.inactivity_timeout = Some(SILENCE_MAX);
        config
    }

    fn host_keys(&self, master_keys: &MasterKeys) -> Vec<PrivateKey> {
        if !self.host_keys.is_empty() {
            return self.host_keys.clone();
        }
        // The cluster's first master key is used, because clients refuse a server whose key has changed.
        let seed = |purpose| master_keys.derived(purpose).all().pop();
        let ed25519 = seed("onggi ssh host key ed25519 v1").map(|seed| Ed25519Keypair::from_seed(&seed));
        // One seed in four billion is no valid key of this curve. The server then has only the other key.
        let ecdsa = seed("onggi ssh host key ecdsa v1").and_then(|seed| p256::SecretKey::from_slice(&seed).ok());
        let ecdsa = ecdsa.map(|key| EcdsaKeypair::NistP256 { public: key.public_key().into(), private: key.into() });
        ed25519.map(PrivateKey::from).into_iter().chain(ecdsa.map(PrivateKey::from)).collect()
    }
}

/// Returns russh's algorithms, and the further ones that common libraries need.
fn algorithms(with_sha1: bool) -> Preferred {
    let mut algorithms = Preferred::DEFAULT;
    algorithms.kex.to_mut().extend([kex::ECDH_SHA2_NISTP256, kex::ECDH_SHA2_NISTP384]);
    algorithms.cipher.to_mut().push(cipher::AES_128_GCM);
    if with_sha1 {
        algorithms.kex.to_mut().extend([kex::DH_G14_SHA1, kex::DH_GEX_SHA1]);
        algorithms.mac.to_mut().extend([mac::HMAC_SHA1_ETM, mac::HMAC_SHA1]);
    } else {
        algorithms.key.to_mut().retain(|algorithm| *algorithm != Algorithm::Rsa { hash: None });
    }
    algorithms
}
