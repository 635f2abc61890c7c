//! The files through which `onggi recover survivor` talks to the server: `peer/survivor-request.json` and
//! `peer/survivor-answer.json`.
//!
//! Invariant: a request is in one directory only, and is removed before it is answered, so it never takes effect twice.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use onggi_config::private_file;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SurvivorRequest {
    id: u64,
    pub(super) stage: Stage,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Stage {
    /// The operator only asks what would happen.
    Question,
    Ordered,
    /// The server has found that these disks do not answer, and takes over from them at its next start.
    Accepted(BTreeSet<u64>),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SurvivorAnswer {
    /// The machine continues alone, or would. It has no copy or too few shards of this many volumes.
    Continues {
        unreadable_volumes: usize,
    },
    Refused {
        reason: String,
    },
}

#[derive(Serialize, Deserialize)]
struct AnswerFile {
    id: u64,
    answer: SurvivorAnswer,
}

impl SurvivorRequest {
    /// Creates a request. Without `accepts_risk`, the server answers it but changes nothing.
    pub fn new(accepts_risk: bool) -> Self {
        Self { id: rand::random(), stage: if accepts_risk { Stage::Ordered } else { Stage::Question } }
    }

    pub fn read(data_dir: &Path) -> Result<Option<Self>> {
        read(&request_path(data_dir))
    }

    /// Stores the request for the server's user, because the command may run as root while the server runs as
    /// another user.
    pub fn leave(&self, data_dir: &Path) -> Result<()> {
        self.save(data_dir)?;
        let path = request_path(data_dir);
        // The server has created this directory. The data directory may belong to somebody else.
        let peer = data_dir.join("peer");
        let owner = peer.metadata().with_context(|| format!("cannot read the owner of {}", peer.display()))?;
        match std::os::unix::fs::lchown(&path, Some(owner.uid()), None) {
            // The server has answered already.
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
            changed => {
                changed.with_context(|| format!("cannot change the owner of {} to the server's user", path.display()))
            }
        }
    }

    pub(super) fn save(&self, data_dir: &Path) -> Result<()> {
        write(&request_path(data_dir), self)
    }

    /// Removes the request, unless the server has begun to carry it out. Returns whether it was removed.
    pub fn withdraw(&self, data_dir: &Path) -> Result<bool> {
        let is_untouched = Self::read(data_dir)?.as_ref() == Some(self);
        if is_untouched {
            Self::remove(data_dir)?;
        }
        Ok(is_untouched)
    }

    pub(super) fn remove(data_dir: &Path) -> Result<()> {
        let path = request_path(data_dir);
        private_file::remove(&path).with_context(|| format!("remove {}", path.display()))
    }

    pub(super) fn answer(&self, data_dir: &Path, answer: SurvivorAnswer) -> Result<()> {
        write(&answer_path(data_dir), &AnswerFile { id: self.id, answer })
    }

    /// Returns the answer to this request if there is one, and removes its file.
    pub fn take_answer(&self, data_dir: &Path) -> Result<Option<SurvivorAnswer>> {
        let path = answer_path(data_dir);
        let Some(file) = read::<AnswerFile>(&path)?.filter(|file| file.id == self.id) else { return Ok(None) };
        private_file::remove(&path).with_context(|| format!("remove {}", path.display()))?;
        Ok(Some(file.answer))
    }
}

pub(super) fn read<T: DeserializeOwned>(path: &Path) -> Result<Option<T>> {
    let text = private_file::read(path).with_context(|| format!("read {}", path.display()))?;
    let Some(text) = text else { return Ok(None) };
    serde_json::from_str(&text).map(Some).with_context(|| format!("{} is damaged", path.display()))
}

fn write(path: &Path, content: &impl Serialize) -> Result<()> {
    let text = serde_json::to_string_pretty(content)? + "\n";
    private_file::replace(path, &text).with_context(|| format!("write {}", path.display()))
}

fn request_path(data_dir: &Path) -> PathBuf {
    data_dir.join("peer").join("survivor-request.json")
}

fn answer_path(data_dir: &Path) -> PathBuf {
    data_dir.join("peer").join("survivor-answer.json")
}
