//! The remotes of a setup document.
//! Invariant: a document never makes a read-only remote writable, because a trial restore may run with the document of
//! the live store.

use anyhow::{Context, Result, ensure};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::remote::is_remote_name;
use onggi_services::remotes::{NewRemote, OnFailure, RemoteAddress, RemoteUpdate};
use onggi_services::{Error, Secret};

use crate::setup::apply::{Run, existing};
use crate::setup::document::quota;
use crate::setup::fields::{Entry, Value};

#[derive(Debug)]
pub struct Remote {
    pub location: String,
    pub name: String,
    new: NewRemote,
    bytes_per_second: Option<Option<u64>>,
}

impl Remote {
    pub fn parse(entry: &Entry) -> Result<Self> {
        entry.check_keys("url access_key secret_key region ca bandwidth read_only")?;
        let location = entry.location();
        ensure!(is_remote_name(&entry.name), "{location}: the name must be 1 to 63 letters, digits, `-` or `_`");
        let required = |name: &str| {
            entry.read(name, Value::trimmed_text)?.with_context(|| format!("{location}: `{name}` is missing"))
        };
        let url = required("url")?;
        RemoteAddress::parse(&url).with_context(|| location.clone())?;
        let bytes_per_second = entry.read("bandwidth", quota)?;
        let new = NewRemote {
            url,
            access_key: required("access_key")?,
            secret_key: Secret::new(required("secret_key")?),
            region: entry.read("region", Value::trimmed_text)?,
            authority: entry.read("ca", Value::text)?,
            bytes_per_second: bytes_per_second.flatten(),
            is_read_only: entry.read("read_only", Value::boolean)? == Some(true),
        };
        Ok(Self { location, name: entry.name.clone(), new, bytes_per_second })
    }

    pub async fn apply(&self, run: &mut Run<'_>) -> Result<()> {
        let api = run.api;
        let remotes = &api.services.remotes;
        let name = &self.name;
        let on_failure = if run.is_at_startup() { OnFailure::Warn } else { OnFailure::Refuse };
        let tested = if let Some(old) = existing(remotes.by_name(name).await)? {
            let is_same = remotes.updated_record(&old, self.update())? == old;
            if is_same || !run.record_change(format!("update remote {name}")) {
                return Ok(());
            }
            remotes.update(name, self.update(), on_failure).await?
        } else {
            remotes.new_record(name, self.new.clone())?;
            if !run.record_change(format!("add remote {name}")) {
                return Ok(());
            }
            match remotes.add(name, self.new.clone(), on_failure).await {
                // Another machine has applied the document first.
                Err(Error::Refused(Refusal::RemoteExists)) => return Ok(()),
                added => added?,
            }
        };
        for warning in tested.warnings {
            tracing::warn!(remote = name.as_str(), warning, "a remote of the setup has not passed its test");
        }
        Ok(())
    }

    fn update(&self) -> RemoteUpdate {
        let NewRemote { url, access_key, secret_key, region, authority, is_read_only, .. } = self.new.clone();
        RemoteUpdate {
            url: Some(url),
            key: Some((access_key, secret_key)),
            region,
            authority: authority.map(Some),
            bytes_per_second: self.bytes_per_second,
            is_read_only: is_read_only.then_some(true),
            skips_comparison: false,
        }
    }
}
