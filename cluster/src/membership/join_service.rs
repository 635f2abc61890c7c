//! Admits invited nodes. Every member can do this.
//!
//! Invariant: a caller gets the master key only after the system group has admitted it under the token that its
//! certificate names.

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use onggi_types::format::Level;

use crate::client::Route;
use crate::error::{Error, ErrorKind, Result};
use crate::format_level;
use crate::id::{NodeId, TokenId};
use crate::membership::{JoinToken, Membership, check_zone};
use crate::metadata::account;
use crate::metadata::field::{Field, Record};
use crate::metadata::membership::text::{check_addresses, check_reachability, check_release};
use crate::metadata::membership::{self, NewNode, NodeRecord};
use crate::metadata::outcome::Outcome;
use crate::metadata::secret_box::MasterKey;
use crate::metadata::system_change::SystemChange;
use crate::peer::authority::{Authority, PUBLIC_KEY_BYTES};
use crate::peer::{Caller, Handler, Payload};

/// The largest weight of a node: a hundred times the normal one.
const WEIGHT_MAX: u32 = 10_000;

/// Handler of `Method::JOIN`.
#[derive(Clone)]
pub struct JoinService {
    membership: Membership,
}

impl JoinService {
    pub fn new(membership: Membership) -> Self {
        Self { membership }
    }
}

impl Handler for JoinService {
    fn handle(&self, from: Caller, payload: Bytes) -> BoxFuture<'static, Result<Payload>> {
        let membership = self.membership.clone();
        Box::pin(async move {
            let Caller::Join(token) = from else {
                return Err(Error::new(ErrorKind::Conflict, "this disk is already a member"));
            };
            let result = membership.admit(token, JoinRequest::from_bytes(&payload)?).await;
            match &result {
                Ok(response) => tracing::info!(node = response.node.0, %token, "a disk joined"),
                Err(error) => tracing::warn!(%error, %token, "a disk was not admitted"),
            }
            result.map(|response| vec![response.to_bytes()])
        })
    }
}

impl Membership {
    /// Admits an invited node. The same token and disk always give the same node, with a new certificate.
    pub async fn admit(&self, token: TokenId, request: JoinRequest) -> Result<JoinResponse> {
        check(&request.node).map_err(|problem| Error::new(ErrorKind::Conflict, problem))?;
        let JoinRequest { public_key, node, newest } = request;
        // This is checked before the token is used up. If the level of the cluster rises in between, the node learns it
        // when it starts.
        let read = self
            .inner
            .metadata
            .read(Route::System, |view| Ok((membership::query::levels(view)?, membership::query::nodes(view)?)));
        let (levels, members) = read.await?;
        format_level::check(newest, levels.cluster)?;
        let is_known = members.iter().any(|member| member.disk == node.disk);
        if !is_known {
            check_reachability(&node.addresses.peer, &members)
                .map_err(|problem| Error::new(ErrorKind::Conflict, problem))?;
        }
        let authority = self.authority().await?;
        self.admit_and_issue_certificate(SystemChange::AdmitNode { token, node }, &public_key, &authority).await
    }

    /// Admits one more disk of this process, next to `sibling`, which is a member. The same disk always gives the same
    /// node.
    pub async fn admit_disk(&self, sibling: NodeId, request: JoinRequest) -> Result<JoinResponse> {
        check(&request.node).map_err(|problem| Error::new(ErrorKind::Conflict, problem))?;
        let authority = self.authority().await?;
        // It is the same process, so it can write what this node can.
        let JoinRequest { public_key, node, newest: _ } = request;
        self.admit_and_issue_certificate(SystemChange::AdmitDisk { beside: sibling, node }, &public_key, &authority)
            .await
    }

    async fn admit_and_issue_certificate(
        &self,
        admission: SystemChange,
        public_key: &[u8; PUBLIC_KEY_BYTES],
        authority: &Authority,
    ) -> Result<JoinResponse> {
        let node = match self.commit(admission).await? {
            Outcome::NodeAdmitted { node } => node,
            other => return Err(Error::new(ErrorKind::Internal, format!("cannot admit a disk: {other:?}"))),
        };
        let certificate = authority.issue_node(node, public_key, self.now_ms())?;
        let read = self
            .inner
            .metadata
            .read(Route::System, |view| Ok((account::query::cluster(view)?, membership::query::nodes(view)?)));
        let (cluster, nodes) = read.await?;
        let cluster_name = cluster.map(|cluster| cluster.name).unwrap_or_default();
        Ok(JoinResponse { node, cluster_name, certificate, master_key: self.inner.master_keys.newest(), nodes })
    }
}

fn check(node: &NewNode) -> std::result::Result<(), String> {
    check_addresses(&node.addresses)?;
    check_zone(&node.zone)?;
    check_release(&node.release)?;
    if node.weight > WEIGHT_MAX {
        return Err(format!("the weight must be at most {WEIGHT_MAX}"));
    }
    Ok(())
}

// The request of an invited node (`Method::JOIN`), and the response that makes it a member. These messages are only
// sent over mutual TLS, because the response contains the master key.

#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("join request", version = 2)]
pub struct JoinRequest {
    /// The public key that will identify the node. The private key never leaves it.
    pub public_key: [u8; PUBLIC_KEY_BYTES],
    pub node: NewNode,
    /// The newest format level that the node can write.
    pub newest: Level,
}

#[derive(Clone, PartialEq, Field, Record)]
#[record("join response")]
pub struct JoinResponse {
    pub node: NodeId,
    pub cluster_name: String,
    /// The certificate of the new node, DER.
    pub certificate: Bytes,
    pub master_key: MasterKey,
    /// Every node on record, including the new one, so that the others can be reached before the system group's records
    /// are here.
    pub nodes: Vec<NodeRecord>,
}

impl fmt::Debug for JoinResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JoinResponse").field("node", &self.node).finish_non_exhaustive()
    }
}

#[derive(Debug)]
pub struct Invitation {
    pub token: JoinToken,
    pub expires_ms: u64,
}

pub(crate) struct NewToken {
    pub token: TokenId,
    pub now_ms: u64,
    pub expires_ms: u64,
}

impl Membership {
    /// Creates a join token. `zone` becomes the zone of the node that joins with it, whatever the node says.
    pub async fn invite(&self, lifetime: Duration, zone: Option<String>) -> Result<Invitation> {
        let NewToken { token, now_ms, expires_ms } = self.new_token(lifetime);
        let credentials = self.authority().await?.issue_join(token, now_ms, expires_ms)?;
        self.commit(SystemChange::CreateJoinToken { token, expires_ms, zone }).await?;
        Ok(Invitation { token: JoinToken { cluster: self.inner.cluster, token, credentials }, expires_ms })
    }

    /// Returns a new token, which is not recorded yet.
    pub(crate) fn new_token(&self, lifetime: Duration) -> NewToken {
        let now_ms = self.now_ms();
        let expires_ms = self.inner.metadata.latest_time().after(lifetime);
        let mut token = [0; 16];
        self.inner.environment.random.fill(&mut token);
        NewToken { token: TokenId(token), now_ms, expires_ms }
    }
}
