//! The mirrors of a setup document. Each entry has the name of its remote.

use anyhow::{Context, Result, ensure};
use onggi_services::replication::mirrors;
use onggi_services::{BucketName, Error, ErrorKind};

use crate::setup::apply::Run;
use crate::setup::fields::{Entry, Value};

#[derive(Debug)]
pub struct Mirror {
    pub location: String,
    remote: String,
    bucket: String,
    prefix: Option<String>,
    deletes: Option<bool>,
}

impl Mirror {
    pub fn parse(entry: &Entry) -> Result<Self> {
        entry.check_keys("bucket prefix deletes")?;
        let location = entry.location();
        let bucket = entry.read("bucket", Value::trimmed_text)?;
        let bucket = bucket.with_context(|| format!("{location}: `bucket` is missing"))?;
        BucketName::parse(&bucket).with_context(|| location.clone())?;
        let prefix = entry.read("prefix", Value::text)?;
        Ok(Self {
            location,
            remote: entry.name.clone(),
            bucket,
            prefix,
            deletes: entry.read("deletes", Value::boolean)?,
        })
    }

    pub async fn apply(&self, run: &mut Run<'_>) -> Result<()> {
        let api = run.api;
        let replication = &api.services.replication;
        let known = replication.mirrors().await?.into_iter().find(|(known, _)| known.remote == self.remote);
        let (known, is_enabled) = known.unzip();
        if let Some(known) = &known {
            ensure!(known.bucket == self.bucket, "the remote is the mirror of the bucket {}", known.bucket);
        }
        let wanted = mirrors::Mirror {
            remote: self.remote.clone(),
            bucket: self.bucket.clone(),
            prefix: self.prefix.as_ref().or(known.as_ref().map(|known| &known.prefix)).cloned().unwrap_or_default(),
            deletes: self.deletes.or(known.as_ref().map(|known| known.deletes)).unwrap_or(false),
        };
        let is_set = is_enabled == Some(true) && known.as_ref() == Some(&wanted);
        if !is_set && run.record_change(format!("mirror bucket {} to remote {}", self.bucket, self.remote)) {
            match replication.set_mirror(&run.credential_check(), &wanted).await {
                // The probe of the remote's place needs remotes to answer, and the start must not depend on them.
                Err(error @ Error::Cluster(_)) if run.is_at_startup() && error.kind() == ErrorKind::Conflict => {
                    tracing::warn!(remote = self.remote, %error, "the setup cannot set this mirror; apply it again later");
                }
                set => set?,
            }
        }
        Ok(())
    }
}
