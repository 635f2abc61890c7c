//! The tiers of a setup document.
//!
//! Invariant: the document never ends a drain, because each start applies it again.

use std::time::Duration;

use anyhow::{Result, anyhow};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::storage_class::StorageClass;
use onggi_services::tiers::NewLocation;
use onggi_services::{Error, ErrorKind};

use crate::message::SetTier;
use crate::operations::tiers::{parse_class, parse_location};
use crate::setup::apply::Run;
use crate::setup::fields::{Entry, Value};

/// How often a start asks whether the disks allow a tier, while they join and report their kinds.
const STARTUP_ATTEMPTS: u32 = 20;
const STARTUP_PAUSE: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub struct Tier {
    pub location: String,
    class: StorageClass,
    place: NewLocation,
}

impl Tier {
    pub fn parse(entry: &Entry) -> Result<Self> {
        entry.check_keys("remote disks code")?;
        let location = entry.location();
        let wanted = SetTier {
            remote: entry.read("remote", Value::trimmed_text)?,
            disks: entry.read("disks", Value::trimmed_text)?,
            code: entry.read("code", Value::trimmed_text)?,
        };
        let class = parse_class(&entry.name).map_err(|problem| anyhow!("{location}: {problem}"))?;
        let place = parse_location(wanted).map_err(|problem| anyhow!("{location}: {problem}"))?;
        Ok(Self { location, class, place })
    }

    pub async fn apply(&self, run: &mut Run<'_>) -> Result<()> {
        let api = run.api;
        let tiers = &api.services.tiers;
        if tiers.find(self.class).await?.is_some() {
            tiers.resolve(self.class, &self.place).await?;
            return Ok(());
        }
        let mut attempts = 1;
        while let Err(error) = tiers.resolve(self.class, &self.place).await {
            let is_local = matches!(self.place, NewLocation::Local { .. });
            match (&error, &self.place) {
                (Error::Refused(Refusal::NoSuchRemote), NewLocation::Remote(name)) if run.will_add_remote(name) => {
                    break;
                }
                // The machines of a new cluster cannot join before the first one has started.
                _ if run.is_at_startup() && error.kind() == ErrorKind::Conflict => {
                    if attempts == STARTUP_ATTEMPTS || !is_local {
                        let class = self.class.as_str();
                        tracing::warn!(class, %error, "the setup cannot set this tier yet; apply it again later");
                        return Ok(());
                    }
                    attempts += 1;
                    tokio::time::sleep(STARTUP_PAUSE).await;
                }
                _ => return Err(error.into()),
            }
        }
        if run.record_change(format!("set the tier of {}", self.class)) {
            tiers.set(self.class, &self.place).await?;
        }
        Ok(())
    }
}
