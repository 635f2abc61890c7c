//! Membership: how a node joins a cluster, and what it records about itself. This covers join tokens, region tokens,
//! the call with which an invited node joins, the records that the founder creates, and the addresses that a node
//! announces. The records and their rules are in `metadata`, certificates in `peer::authority`, and the files on disk
//! in the node crate.

mod address_news;
mod announce;
mod founder;
mod join_service;
mod key_change;
mod kind_report;
mod level_report;
pub(crate) mod token;

#[cfg(test)]
mod membership_test;

use std::sync::Arc;

use onggi_storage_engine::env::Environment;

use crate::client::{MetadataClient, Route};
use crate::error::{Error, ErrorKind, Result};
use crate::id::ClusterId;
use crate::metadata::master_keys::MasterKeys;
use crate::metadata::membership;
use crate::metadata::secret_box::SecretBox;
use crate::peer::authority::Authority;

pub use crate::metadata::membership::text::{check_host_port, check_zone, is_loopback};
pub(crate) use address_news::{address_news_handler, fetch_address_news};
pub use announce::Announcement;
pub(crate) use announce::{AnnouncementService, announce, announce_to};
pub use founder::MembershipRecords;
pub use founder::NodeIdentity;
pub use join_service::Invitation;
pub use join_service::JoinService;
pub use join_service::{JoinRequest, JoinResponse};
pub use key_change::KeyState;
pub(crate) use kind_report::KindReport;
pub(crate) use level_report::LevelReport;
pub use token::JoinToken;
pub use token::RegionInvitation;
pub use token::RegionToken;

/// Operations of a member that concern membership. Cheap to clone.
#[derive(Clone)]
pub struct Membership {
    inner: Arc<MembershipParts>,
}

struct MembershipParts {
    cluster: ClusterId,
    master_keys: MasterKeys,
    secret_box: SecretBox,
    metadata: MetadataClient,
    environment: Environment,
}

impl Membership {
    pub fn new(
        cluster: ClusterId,
        keys: impl Into<MasterKeys>,
        metadata: MetadataClient,
        environment: Environment,
    ) -> Self {
        let master_keys = keys.into();
        let secret_box = SecretBox::new(&master_keys);
        Self { inner: Arc::new(MembershipParts { cluster, master_keys, secret_box, metadata, environment }) }
    }

    /// Opens the cluster's certificate authority. Every member can do this, because all have the master key.
    async fn authority(&self) -> Result<Authority> {
        let record = self.inner.metadata.read(Route::System, membership::query::authority).await?;
        let record = record.ok_or_else(|| {
            Error::new(
                ErrorKind::Unavailable,
                "the founder has not recorded the cluster's certificate authority yet; try again",
            )
        })?;
        Authority::open(self.inner.cluster, &record, &self.inner.secret_box)
    }

    fn now_ms(&self) -> u64 {
        self.inner.environment.clock.unix_ms()
    }
}
