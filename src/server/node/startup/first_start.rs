//! Creates the root user at the first start, with an access key and a first password, which is the secret of that key.
//! At the start after `onggi recover root`, it replaces the key and the password.
//!
//! Invariant: the credentials file is written before the cluster knows the key, so that the next start completes an
//! interrupted start.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use onggi_admin::root_credentials;
use onggi_cluster::id::UserId;
use onggi_cluster::metadata::secret_box::{MASTER_KEY_BYTES, MasterKey};
use onggi_config::private_file;
use onggi_gateway::extension::Extension;
use onggi_services::accounts::AccountError;
use onggi_services::accounts::identity::{IdentityService, Initialized};
use onggi_services::{Error, ErrorKind, KeyPair, Services};

/// Pause between attempts while the cluster does not answer.
const RETRY: Duration = Duration::from_secs(1);

pub struct RootKey {
    /// Root's credentials, or `None` if they were given in the environment at an earlier start.
    pub credentials: Option<KeyPair>,
    /// Whether the credentials were created at this start, and so are shown to the operator.
    pub created: bool,
}

/// Makes sure that the root user exists, and stores new credentials in the first of `data_dirs`. Waits for a majority
/// as long as it takes.
pub async fn prepare(
    services: &Services,
    cluster_name: &str,
    data_dirs: &[PathBuf],
    extension: Option<&dyn Extension>,
) -> Result<RootKey> {
    extension.iter().flat_map(|extension| extension.warnings()).for_each(|warning| tracing::warn!("{warning}"));
    loop {
        let prepared = async {
            services.cluster.load_dialect().await.context("read the dialect")?;
            if let Some(extension) = extension {
                extension.prepare(services, cluster_name).await?;
            }
            try_prepare(services, cluster_name, data_dirs).await
        };
        match prepared.await {
            Err(error) if is_transient(&error) => {
                tracing::debug!(error = format!("{error:#}"), "cannot read the root user yet");
                tokio::time::sleep(RETRY).await;
            }
            done => return done,
        }
    }
}

fn is_transient(error: &anyhow::Error) -> bool {
    let service_error = error.chain().find_map(|cause| match cause.downcast_ref::<AccountError>() {
        Some(AccountError::Service(error)) => Some(error),
        _ => cause.downcast_ref::<Error>(),
    });
    let transient_kinds = [ErrorKind::Unavailable, ErrorKind::Overloaded, ErrorKind::OutcomeUnknown];
    service_error.is_some_and(|error| transient_kinds.contains(&error.kind()))
}

async fn try_prepare(services: &Services, cluster_name: &str, data_dirs: &[PathBuf]) -> Result<RootKey> {
    let identity = &services.identity;
    let data_dir = data_dirs.first().context("no disk is in use")?;
    for recovery_dir in data_dirs {
        let Some(credentials) = root_credentials::pending_recovery(recovery_dir)? else { continue };
        if identity.initialize(cluster_name, &credentials).await.context("create user root")? == Initialized::Before {
            identity.recover_root(&credentials).await.context("give the root user a new key and password")?;
        }
        root_credentials::finish_recovery(data_dirs, recovery_dir, &credentials)?;
        tracing::warn!(access_key = credentials.access_key, "the root user has a new access key and a new password");
        return Ok(RootKey { credentials: Some(credentials), created: false });
    }
    let found = match root_credentials::from_environment()? {
        Some(credentials) => Some(credentials),
        None => stored_credentials(identity, data_dirs).await?,
    };
    let created = match found {
        Some(_) => None,
        None if identity.users().await.context("read the users")?.is_empty() => {
            Some(root_credentials::create(data_dir)?)
        }
        None => return Ok(RootKey { credentials: None, created: false }),
    };
    let was_created = created.is_some();
    let Some(credentials) = found.or(created) else { return Ok(RootKey { credentials: None, created: false }) };
    let initialized = identity.initialize(cluster_name, &credentials).await.context("create user root")?;
    if initialized == Initialized::Now || is_known(identity, &credentials).await {
        // The password lets root sign in to the web page. This is repeated at each start, because the previous start
        // may have been interrupted here.
        let secret = credentials.secret.clone();
        services.accounts.set_first_password(UserId::ROOT, secret).await.context("give the root user a password")?;
    }
    Ok(RootKey { credentials: Some(credentials), created: was_created })
}

/// Returns root's credentials from any disk that has them intact, or else what the first disk has.
async fn stored_credentials(identity: &IdentityService, data_dirs: &[PathBuf]) -> Result<Option<KeyPair>> {
    if let Some(good) = good_credentials(identity, data_dirs).await {
        return Ok(Some(good));
    }
    match root_credentials::stored(data_dirs.first().context("no disk is in use")?) {
        // The server needs the file only to create root.
        Err(error)
            if !is_permission_denied(&error) && !identity.users().await.context("read the users")?.is_empty() =>
        {
            tracing::warn!(
                error = format!("{error:#}"),
                "the root credentials are damaged, and no disk has a good copy"
            );
            Ok(None)
        }
        found => found,
    }
}

fn is_permission_denied(error: &anyhow::Error) -> bool {
    error.downcast_ref::<std::io::Error>().is_some_and(|error| error.kind() == std::io::ErrorKind::PermissionDenied)
}

async fn good_credentials(identity: &IdentityService, data_dirs: &[PathBuf]) -> Option<KeyPair> {
    for data_dir in data_dirs {
        if let Ok(Some(credentials)) = root_credentials::stored(data_dir)
            && belong_to_root(identity, &credentials).await
        {
            return Some(credentials);
        }
    }
    None
}

/// Replaces invalid root credentials in `data_dir` by a valid copy from another disk. Returns the path of the file if
/// it was replaced.
pub async fn scrub_root_credentials(
    services: &Services,
    data_dirs: &[PathBuf],
    data_dir: &Path,
) -> Result<Option<PathBuf>> {
    let identity = &services.identity;
    let local = root_credentials::stored(data_dir).ok().flatten();
    let path = root_credentials::path(data_dir);
    if !path.exists() {
        return Ok(None);
    }
    // A good copy is looked for first, so that no file counts as damaged merely because the cluster does not answer.
    let Some(good) = good_credentials(identity, data_dirs).await else { return Ok(None) };
    if let Some(local) = local
        && ((&local.access_key, &local.secret) == (&good.access_key, &good.secret)
            || belong_to_root(identity, &local).await)
    {
        return Ok(None);
    }
    root_credentials::replace(data_dir, &good)?;
    Ok(Some(path))
}

async fn belong_to_root(identity: &IdentityService, given: &KeyPair) -> bool {
    let known = identity.credentials(&given.access_key).await;
    known.is_ok_and(|known| known.secret == given.secret && known.principal.user == UserId::ROOT)
}

/// Returns whether the given credentials are root's, and warns if not. Given credentials only take effect at the first
/// start, so without the warning, requests with different ones would be refused with no explanation.
async fn is_known(identity: &IdentityService, given: &KeyPair) -> bool {
    let known = belong_to_root(identity, given).await;
    if !known {
        tracing::warn!(
            access_key = given.access_key,
            "the given root credentials are not those of the cluster and are ignored; create other keys with `onggi \
             admin key create root`"
        );
    }
    known
}

// Loading the master key, which encrypts secrets at rest and is the same on all nodes of a cluster. Without it, nobody
// can read the secrets on the disk.

pub const VARIABLE: &str = "ONGGI_MASTER_KEY";

/// Returns the key from the environment, or else from the first disk that has it, so that no single disk is
/// indispensable. At the first start of a cluster, creates the key on the first disk. `has_secrets` says that the disks
/// hold secrets which only the existing key decrypts, so a missing key is an error.
pub fn load_or_create<'a>(data_dirs: impl Iterator<Item = &'a Path> + Clone, has_secrets: bool) -> Result<MasterKey> {
    for data_dir in data_dirs.clone() {
        if let Some(key) = find_master_key(data_dir)? {
            return Ok(key);
        }
    }
    let Some(data_dir) = data_dirs.clone().next() else { bail!("no disk for the master key") };
    if has_secrets {
        let path = path(data_dir);
        bail!(
            "the master key is missing, which opens the secrets on this disk: copy `master-key` from another machine or a \
             backup to {}, or set {VARIABLE}. If there is no copy, write a new key there (`openssl rand -hex 32`); it opens \
             no old access key",
            path.display()
        );
    }
    let key = MasterKey(rand::random());
    save_master_key(data_dir, &key)?;
    Ok(key)
}

/// Returns the key from the environment, or else from the disk.
pub fn find_master_key(data_dir: &Path) -> Result<Option<MasterKey>> {
    if let Ok(text) = std::env::var(VARIABLE) {
        return parse(&text).context(VARIABLE).map(Some);
    }
    let path = path(data_dir);
    let text = private_file::read(&path).with_context(|| format!("read {}", path.display()))?;
    text.map(|text| parse(&text).with_context(|| path.display().to_string())).transpose()
}

pub fn save_master_key(data_dir: &Path, key: &MasterKey) -> Result<()> {
    let path = path(data_dir);
    private_file::create(&path, &format!("{}\n", hex::encode(key.0)))
        .with_context(|| format!("write {}", path.display()))
}

pub fn path(data_dir: &Path) -> PathBuf {
    data_dir.join("master-key")
}

pub fn parse(text: &str) -> Result<MasterKey> {
    let mut key = [0; MASTER_KEY_BYTES];
    let digits = text.trim_end();
    let decoded = hex::decode_to_slice(digits, &mut key);
    ensure!(decoded.is_ok(), "expected {} hex digits (`openssl rand -hex 32` generates them)", 2 * MASTER_KEY_BYTES);
    Ok(MasterKey(key))
}

#[cfg(test)]
mod tests {
    use crate::startup::first_start::{load_or_create, parse};

    #[test]
    fn the_key_on_the_disk_stays() {
        let directory = tempfile::tempdir().unwrap();
        let other = tempfile::tempdir().unwrap();
        let key = load_or_create([directory.path()].into_iter(), false).unwrap();
        assert_eq!(load_or_create([directory.path()].into_iter(), true).unwrap(), key);
        assert_eq!(load_or_create([other.path(), directory.path()].into_iter(), true).unwrap(), key);
    }

    #[test]
    fn a_member_without_its_key_does_not_get_a_new_one() {
        let directory = tempfile::tempdir().unwrap();
        let refused = load_or_create([directory.path()].into_iter(), true).unwrap_err();
        assert!(refused.to_string().contains("copy `master-key` from another machine"), "{refused}");
        assert!(!directory.path().join("master-key").exists());
    }

    #[test]
    fn anything_but_64_hex_digits_is_refused() {
        assert!(parse(&"0a".repeat(32)).is_ok());
        for bad in ["", "0a", &"0a".repeat(33), &"zz".repeat(32)] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }
}
