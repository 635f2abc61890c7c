//! Messages about remotes.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::audit::{Audited, Details, redacted, shown, url_host};

/// A bucket of another S3 store.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AddRemote {
    /// The name of the remote: 1 to 63 letters, digits, `-` or `_`.
    pub name: String,
    /// `https://HOST/BUCKET`, optionally followed by `/PREFIX`.
    pub url: String,
    pub access_key: String,
    pub secret_key: String,
    /// The region for which requests are signed. By default, the remote is asked for it.
    #[serde(default)]
    pub region: Option<String>,
    /// Certificate authorities in PEM that are trusted besides those of the system.
    #[serde(default)]
    pub ca: Option<String>,
    /// The bandwidth limit for all machines together in each direction, at least 65536.
    #[serde(default)]
    pub bytes_per_second: Option<u64>,
    /// Whether nothing may be written to or deleted from the remote.
    #[serde(default)]
    pub read_only: bool,
}

impl Audited for AddRemote {
    fn audit_details(&self) -> Details {
        let Self { name, url, access_key, secret_key, region, ca, bytes_per_second, read_only } = self;
        vec![
            ("name", shown(name)),
            ("host", shown(&host(url))),
            ("access_key", shown(access_key)),
            ("secret_key", redacted(secret_key)),
            ("region", shown(region)),
            ("ca", redacted(ca)),
            ("bytes_per_second", shown(bytes_per_second)),
            ("read_only", shown(read_only)),
        ]
    }
}

/// A field that is left out stays unchanged.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct UpdateRemote {
    /// A new address. The bucket and the prefix must stay the same.
    pub url: Option<String>,
    /// A new access key, together with `secret_key`.
    pub access_key: Option<String>,
    pub secret_key: Option<String>,
    pub region: Option<String>,
    /// Certificate authorities in PEM. An empty text removes them.
    pub ca: Option<String>,
    /// The bandwidth limit for all machines together in each direction, at least 65536.
    pub bytes_per_second: Option<u64>,
    /// Whether to remove the bandwidth limit.
    pub remove_limit: bool,
    /// Whether nothing may be written to or deleted from the remote.
    pub read_only: Option<bool>,
    /// Whether to take the new address without comparing it with the old one, which may be gone. What the new address
    /// lacks can then no longer be read.
    pub skip_comparison: bool,
}

impl Audited for UpdateRemote {
    fn audit_details(&self) -> Details {
        let Self {
            url,
            access_key,
            secret_key,
            region,
            ca,
            bytes_per_second,
            remove_limit,
            read_only,
            skip_comparison,
        } = self;
        vec![
            ("host", shown(&url.as_deref().and_then(host))),
            ("access_key", shown(access_key)),
            ("secret_key", redacted(secret_key)),
            ("region", shown(region)),
            ("ca", redacted(ca)),
            ("bytes_per_second", shown(bytes_per_second)),
            ("remove_limit", shown(remove_limit)),
            ("skip_comparison", shown(skip_comparison)),
            ("read_only", shown(read_only)),
        ]
    }
}

/// Leaves out the path first, because a prefix may have characters that a URL cannot.
fn host(url: &str) -> Option<String> {
    let end = url.match_indices('/').nth(2).map_or(url.len(), |(position, _)| position);
    url_host(&url[..end])
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RemoteList {
    pub remotes: Vec<Remote>,
}

/// A bucket of another S3 store. Its secret key is never shown.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Remote {
    pub name: String,
    pub url: String,
    pub region: String,
    pub access_key: String,
    /// Whether the remote has certificate authorities of its own.
    pub has_ca: bool,
    /// The bandwidth limit for all machines together in each direction, or null if there is no limit.
    #[schema(required)]
    pub bytes_per_second: Option<u64>,
    /// Whether nothing is written to or deleted from the remote. Restored remotes begin like this.
    pub read_only: bool,
    pub created_ms: u64,
    /// Up to 100 of the sources and tiers that keep the remote from being removed.
    pub used_by: Vec<String>,
    /// What this request's test of the remote has found. It is empty in a list.
    pub warnings: Vec<String>,
}
