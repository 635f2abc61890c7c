//! The witness is a file outside the data directories that lists the disks of this host that were up to date when it
//! last ran (docs/internals/consensus.md). With it, half of two or four disks can prove that they are not the outdated
//! half.
//!
//! Invariant: before disks continue alone, the file lists no other disk, or has been removed.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;

use anyhow::{Context, Result};
use onggi_cluster::id::{ClusterId, HostId, NodeId};
use onggi_config::private_file;
use serde::{Deserialize, Serialize};

use crate::startup::mounts::state_dir;

#[derive(Serialize, Deserialize)]
struct WitnessFile {
    current: BTreeSet<u64>,
}

#[derive(Clone)]
pub struct Witness {
    /// The file's path, or `None` if the user has no home directory.
    path: Option<PathBuf>,
}

impl Witness {
    pub fn new(cluster: ClusterId, host: HostId) -> Self {
        let name = format!("disks-{}-{}.json", hex::encode(cluster), host.0);
        Self { path: state_dir().map(|directory| directory.join(name)) }
    }

    /// Returns whether all these disks were up to date. If the file cannot be read, no disk counts as up to date.
    pub fn confirms_current(&self, nodes: &BTreeSet<NodeId>) -> bool {
        let text = self.path.as_ref().and_then(|path| private_file::read(path).ok().flatten());
        let file = text.and_then(|text| serde_json::from_str::<WitnessFile>(&text).ok());
        file.is_some_and(|file| nodes.iter().all(|node| file.current.contains(&node.0)))
    }

    pub fn record(&self, current: &BTreeSet<NodeId>) -> Result<()> {
        let path = self.path.as_ref().context("neither XDG_STATE_HOME nor HOME is set")?;
        let text = serde_json::to_string(&WitnessFile { current: current.iter().map(|node| node.0).collect() })? + "\n";
        let created = path.parent().map_or(Ok(()), std::fs::create_dir_all);
        created.and_then(|()| private_file::replace(path, &text)).with_context(|| format!("write {}", path.display()))
    }

    /// Like `record`, but if writing fails, removes the file instead, which is also safe.
    pub fn record_or_remove(&self, current: &BTreeSet<NodeId>) -> io::Result<()> {
        match (&self.path, self.record(current)) {
            (Some(path), Err(_)) if path.exists() => private_file::remove(path),
            _ => Ok(()),
        }
    }
}
