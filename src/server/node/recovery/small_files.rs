//! Scrubs the small files of a disk, at each start and with each scrub of its extents. `spare_copies`, `master_key`,
//! `first_start` and `gateway::tls` decide which copy of a file is the good one.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Result;
use onggi_config::tls::authority_path;
use onggi_tasks::spawn_blocking;

use crate::disks::host::Host;
use crate::disks::local_node::LocalNode;
use crate::disks::master_key;
use crate::recovery::damage_log::DamageLog;
use crate::recovery::spare_copies;
use crate::startup::first_start;

/// Restores the files that identify the disks, before startup reads them.
pub fn before_start(data_dirs: &[PathBuf], log: &DamageLog) {
    for data_dir in data_dirs {
        report(data_dir, log, spare_copies::restore(data_dir).map_err(Into::into));
    }
}

pub async fn scrub(host: &Host, node: Arc<LocalNode>) {
    let log = host.parts().system.damage_log();
    let data_dir = node.data_dir.clone();
    let data_dirs = host.data_dirs().unwrap_or_default();
    report(&data_dir, &log, first_start::scrub_root_credentials(&node.services, &data_dirs, &data_dir).await);
    let record = master_key::current_record(&node).await;
    let host = host.clone();
    let scrubbed = spawn_blocking(move || {
        let parts = host.parts();
        report(&data_dir, &log, spare_copies::scrub(&data_dir).map_err(Into::into));
        let key = parts
            .master_key()
            .and_then(|key| master_key::scrub(&data_dir, node.cluster.engine(), key, record.as_ref()));
        report(&data_dir, &log, key);
        if let Some(authority) = &parts.authority {
            let repaired =
                authority.repair(&data_dir).map(|is_repaired| is_repaired.then(|| authority_path(&data_dir)));
            report(&data_dir, &log, repaired);
        }
    });
    if let Err(error) = scrubbed.await {
        tracing::error!(%error, "the scrub of small files has failed");
    }
}

fn report(data_dir: &Path, log: &DamageLog, replaced: Result<impl IntoIterator<Item = PathBuf>>) {
    match replaced {
        Ok(paths) => paths.into_iter().for_each(|path| log.record_replacement(&path)),
        Err(error) => {
            tracing::warn!(disk = %data_dir.display(), error = format!("{error:#}"), "cannot check small files")
        }
    }
}
