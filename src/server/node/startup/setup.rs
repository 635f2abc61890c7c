//! Applies the setup document at each start, before the node is ready.

use std::time::Duration;

use anyhow::{Context, Result};
use onggi_admin::AdminApi;
use onggi_admin::setup::{self, Document};
use onggi_config::Config;

/// Pause between attempts while the cluster does not answer.
const RETRY: Duration = Duration::from_secs(2);

pub fn read(config: &Config) -> Result<Option<Document>> {
    setup::load_for_startup(config.node.setup_file.as_deref())
}

/// Waits for the cluster as long as it takes.
pub async fn apply(config: &Config, admin: &AdminApi) -> Result<()> {
    let Some(document) = read(config)? else { return Ok(()) };
    loop {
        match document.apply(admin, None, false).await {
            Err(error) if setup::is_transient(&error) => {
                tracing::warn!(error = format!("{error:#}"), "cannot apply the setup document yet");
                tokio::time::sleep(RETRY).await;
            }
            applied => return applied.map(drop).context("cannot apply the setup document"),
        }
    }
}
