//! Decides which drive a call of Nextcloud's sharing API is about: the user's own, or a team space that they manage.

use std::sync::Arc;

use http::StatusCode;
use onggi_cluster::metadata::tree::MemberRole;
use onggi_cluster::metadata::tree::command::At;
use serde_json::Value;

use crate::compat::webdav::mounts::{EntryHome, Mount, ResolvedPath};
use crate::compat::webdav::shares::{LISTED_MAX, ShareCall, too_many_shares};
use crate::error::{DriveError, Result};

impl ShareCall<'_> {
    /// Returns the call in the drive that `path` leads to, and the entry there. Returns `None` if the user may not
    /// share that entry.
    pub(super) async fn follow_path(&self) -> Result<Option<(Self, Option<At>)>> {
        let Some(At::Path(path)) = self.at()? else { return Ok(Some((self.clone(), None))) };
        let resolved = self.mounts().resolve(&path).await?;
        Ok(match resolved {
            ResolvedPath::Own => Some((self.clone(), Some(At::Path(path)))),
            ResolvedPath::Shared(mount, inside) if mount.is_managed() => {
                Some((self.in_space(mount).await?, Some(At::Path(inside))))
            }
            ResolvedPath::Shared(..) | ResolvedPath::Index(_) | ResolvedPath::Missing => None,
        })
    }

    /// Returns the call in the drive that has a share of this number, or else in the user's own.
    pub(super) async fn follow_number(&self, number: &str) -> Result<Self> {
        let mounts = self.mounts().all().await?;
        let mut found = Vec::new();
        for mount in mounts {
            if mount.is_managed() {
                let call = self.in_space(mount).await?;
                if call.has_share(number).await? {
                    found.push(call);
                }
            }
        }
        let Some(call) = found.pop() else { return Ok(self.clone()) };
        if !found.is_empty() || self.has_share(number).await? {
            return Err(DriveError::conflict("conflict", "two shares have this number: use the web page"));
        }
        Ok(call)
    }

    /// Lists the shares of the user's own drive and of the spaces that they manage.
    pub(super) async fn list_everywhere(&self) -> Result<Value> {
        let mut shares = self.list(None).await?;
        for mount in self.mounts().all().await? {
            if mount.is_managed() {
                shares.extend(self.in_space(mount).await?.list(None).await?);
                if shares.len() > LISTED_MAX {
                    return Err(too_many_shares());
                }
            }
        }
        Ok(shares.into())
    }

    async fn in_space(&self, mount: Arc<Mount>) -> Result<Self> {
        let actor = self.api.drive().as_owner(mount.shared.actor.clone(), MemberRole::Manager).await?;
        Ok(Self { actor, home: EntryHome::Shared(mount), ..*self })
    }

    async fn has_share(&self, number: &str) -> Result<bool> {
        if self.find_member(number).await?.is_some() {
            return Ok(true);
        }
        match self.find(number).await {
            Ok(_) => Ok(true),
            Err(error) if error.status == StatusCode::NOT_FOUND => Ok(false),
            Err(error) => Err(error),
        }
    }
}
