//! Makes an empty data directory a member of a cluster.
//!
//! An interrupted join continues when the command is repeated: the disk, its id and the key are kept, and the cluster
//! assigns the same node to the same token and disk. The caller provides the function that sends the request, and the
//! cluster decides whether to accept it.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use onggi_cluster::id::{ClusterId, DiskId, NodeId};
use onggi_cluster::membership::{JoinRequest, JoinResponse, JoinToken, NodeIdentity};
use onggi_cluster::metadata::membership::{NewNode, NodeRecord};
use onggi_cluster::metadata::secret_box::MasterKey;
use onggi_cluster::peer::authority::PeerCredentials;
use onggi_cluster::{Error, ErrorKind};
use onggi_config::setting::HostPort;
use onggi_storage_engine::disk::{Disk, Reserve};
use onggi_storage_engine::env::Environment;
use onggi_types::format::{Level, Record};
use tokio::time::sleep;

use crate::startup::first_start;
use crate::startup::identity::{NewIdentity, PeerFiles, peer_entries};

/// Result of a join.
#[derive(Debug)]
pub struct Joined {
    pub node: NodeId,
    pub cluster_name: String,
    pub nodes: Vec<NodeRecord>,
}

/// Returns whether the directory already belongs to a member. If so, there is nothing to join and no token is required.
pub fn is_member(data_dir: &Path) -> Result<bool> {
    Ok(PeerFiles::new(data_dir).load()?.is_some())
}

/// The cluster that invited this node, and how to recognize it.
#[derive(Clone, Debug)]
pub struct Invited {
    pub cluster: ClusterId,
    /// Certificate of the cluster's authority, in DER.
    pub authority: Bytes,
}

impl Invited {
    pub fn from_token(token: &JoinToken) -> Self {
        Self { cluster: token.cluster, authority: token.credentials.authority.clone() }
    }
}

/// Joins a cluster. The disk must not be open. `describe` returns the description of the node, given its disk. `call`
/// sends a `JoinRequest` to a member and returns the response, over a connection that only the inviting cluster can
/// answer.
pub async fn join(
    data_dir: &Path,
    invited: &Invited,
    describe: impl FnOnce(DiskId) -> NewNode,
    call: impl AsyncFnOnce(DiskId, Bytes) -> Result<Bytes>,
) -> Result<Joined> {
    let files = PeerFiles::new(data_dir);
    check_unused(data_dir, &files, &invited.cluster)?;
    std::fs::create_dir_all(data_dir).with_context(|| format!("create {}", data_dir.display()))?;
    files.begin_join(&invited.cluster)?;
    // The disk stays open until the node is a member, because two processes must not join with the same disk.
    let no_reserve = Reserve { store_bytes: 0, change_bytes: 0, vote_bytes: 0 };
    let disk = Disk::open(data_dir, &Environment::real(), Some(invited.cluster), no_reserve)
        .with_context(|| format!("initialize the disk in {}", data_dir.display()))?;
    let key = files.load_or_create_key()?;
    let disk_id = disk.identity().disk;
    let request = JoinRequest { public_key: key.public_key()?, node: describe(disk_id), newest: Level::NEWEST };
    let response = call(disk_id, request.to_bytes()).await?;
    let response = JoinResponse::from_bytes(&response).context("cannot decode the member's response")?;

    let JoinResponse { node, cluster_name, certificate, master_key, nodes } = response;
    adopt_master_key(data_dir, &master_key)?;
    // Other nodes connect before the records of the system group arrive here, and unknown nodes are refused.
    files.save_nodes(peer_entries(&nodes))?;
    let credentials = PeerCredentials { certificate, key, authority: invited.authority.clone() };
    let identity = NodeIdentity { node, cluster: invited.cluster, disk: disk_id, credentials };
    let issued_ms = Environment::real().clock.unix_ms();
    files.save(&NewIdentity { identity: &identity, issued_ms })?;
    Ok(Joined { node, cluster_name, nodes })
}

fn check_unused(data_dir: &Path, files: &PeerFiles, cluster: &ClusterId) -> Result<()> {
    match files.join_begun()? {
        Some(join_cluster) if join_cluster != *cluster => bail!(
            "a join to the cluster {} was begun in {}, and this one is to {}: use an empty data directory",
            hex::encode(join_cluster),
            data_dir.display(),
            hex::encode(cluster)
        ),
        Some(_) => Ok(()),
        None => {
            let in_use = ["drive.json", "rocks", "extents"].iter().any(|name| data_dir.join(name).exists());
            ensure!(!in_use, "{} is in use: a machine that joins needs an empty data directory", data_dir.display());
            Ok(())
        }
    }
}

fn adopt_master_key(data_dir: &Path, cluster: &MasterKey) -> Result<()> {
    match first_start::find_master_key(data_dir)? {
        Some(local_key) => ensure!(
            local_key == *cluster,
            "the master key of this machine (ONGGI_MASTER_KEY, or the file master-key) is not the cluster's: remove it, \
             or set the key of the cluster"
        ),
        None => first_start::save_master_key(data_dir, cluster)?,
    }
    Ok(())
}

// Sends a request to the members of a cluster, one after the other, until one answers.

pub struct RetryPolicy {
    pub rounds_max: u32,
    pub pause: Duration,
}

impl Default for RetryPolicy {
    /// Retries for about ten seconds, because an election takes a second or two, and a member may just be starting.
    fn default() -> Self {
        Self { rounds_max: 10, pause: Duration::from_secs(1) }
    }
}

/// Sends the request to each member in turn until one answers. Fails at once if a member refuses it, because the other
/// members would refuse it, too.
pub async fn call_any_member(
    members: &[HostPort],
    request: &Bytes,
    retry: &RetryPolicy,
    call: impl AsyncFn(&HostPort, Bytes) -> Result<Bytes, Error>,
) -> Result<Bytes> {
    let mut failures = Vec::new();
    for round in 0..retry.rounds_max {
        if round > 0 {
            sleep(retry.pause).await;
        }
        failures.clear();
        for member in members {
            match call(member, request.clone()).await {
                Ok(response) => return Ok(response),
                Err(error) if is_final(error.kind()) => bail!("{} refuses: {error}", member.0),
                Err(error) => failures.push(format!("{}: {error}", member.0)),
            }
        }
        tracing::warn!(failures = failures.join("; "), "no member answers");
    }
    bail!("no member answers: {}", failures.join("; "))
}

/// Returns whether an error is permanent. All other errors may be temporary. A request with an unknown outcome can be
/// repeated, because the same token with the same disk results in the same node.
fn is_final(kind: ErrorKind) -> bool {
    matches!(kind, ErrorKind::Conflict | ErrorKind::NotFound | ErrorKind::Corrupt)
}

#[cfg(test)]
mod join_test;

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::time::Duration;

    use anyhow::Result;
    use bytes::Bytes;
    use onggi_cluster::{Error, ErrorKind};

    use crate::startup::join::{RetryPolicy, call_any_member};
    use onggi_config::setting::HostPort;

    /// Calls the members `a` and `b`. Returns the result, and which members were called.
    async fn run(response: impl Fn(&str, usize) -> Result<Bytes, ErrorKind>) -> (Result<Bytes, String>, String) {
        let members = ["a:1", "b:1"].map(|text| HostPort(text.to_string()));
        let asked = RefCell::new(String::new());
        let call = async |member: &HostPort, _: Bytes| {
            asked.borrow_mut().push_str(&member.0[..1]);
            let calls = asked.borrow().len();
            response(&member.0, calls).map_err(|kind| Error::new(kind, format!("{kind:?}")))
        };
        let retry = RetryPolicy { pause: Duration::ZERO, ..RetryPolicy::default() };
        let result = call_any_member(&members, &Bytes::new(), &retry, call).await.map_err(|error| error.to_string());
        (result, asked.into_inner())
    }

    #[tokio::test]
    async fn the_first_address_that_answers_is_used() {
        let (result, asked) =
            run(|_, calls| if calls < 4 { Err(ErrorKind::Unavailable) } else { Ok(Bytes::new()) }).await;
        assert_eq!((result.is_ok(), asked.as_str()), (true, "abab"));
    }

    #[tokio::test]
    async fn a_refused_join_is_not_retried() {
        let (result, asked) = run(|_, _| Err(ErrorKind::Conflict)).await;
        assert_eq!((result.unwrap_err().as_str(), asked.as_str()), ("a:1 refuses: Conflict", "a"));
    }

    #[tokio::test]
    async fn unreachable_addresses_are_named() {
        let (result, asked) = run(|_, _| Err(ErrorKind::Unavailable)).await;
        assert_eq!(result.unwrap_err(), "no member answers: a:1: Unavailable; b:1: Unavailable");
        assert_eq!(asked.len(), 20);
    }
}
