//! `mc admin info` and `mc quota`.

use std::time::Duration;

use onggi_admin::message::LocalDisk;
use onggi_cluster::metadata::notification::target_arn;
use onggi_s3::reply::Reply;
use onggi_services::{BucketName, CredentialCheck, Principal};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::admin::{Call, empty_reply, json_reply, parse};
use crate::fault::{MinioError, Result};
use crate::survey::{Survey, Usage, used_bytes};

/// Older sizes are marked with an error.
const USAGE_AGE_MAX: Duration = Duration::from_secs(60);

#[derive(Default, Deserialize)]
#[serde(default)]
struct Quota {
    size: u64,
    /// The older name of `size`.
    quota: u64,
    quotatype: String,
    rate: u64,
    requests: u64,
}

impl Call<'_> {
    pub(super) async fn info(&self) -> Result<Reply> {
        self.caller.require_operator("ServerInfo")?;
        let mut reply = info(&*self.endpoints.surveys.current(self.context).await);
        let targets = self.context.services.notifications.target_names().await?;
        reply["sqsARN"] = targets.iter().map(|name| target_arn(name)).collect();
        Ok(json_reply(&reply))
    }

    fn bucket(&self) -> Result<BucketName> {
        let name = BucketName::parse(self.parameter("bucket")?)?;
        if name.is_drive() { Err(MinioError::invalid("A drive has the quota of its user")) } else { Ok(name) }
    }

    pub(super) async fn set_quota(&self) -> Result<Reply> {
        self.caller.require_operator("SetBucketQuota")?;
        let Quota { size, quota, quotatype, rate, requests } = parse(&self.body)?;
        if rate > 0 || requests > 0 || !["", "hard"].contains(&quotatype.as_str()) {
            return Err(MinioError::not_implemented("A quota other than a hard limit on the size"));
        }
        let bytes = [size, quota].into_iter().find(|bytes| *bytes > 0);
        let check = &self.caller.principal.credential_check;
        self.context.services.buckets.set_quota(check, &self.bucket()?, bytes).await?;
        empty_reply()
    }

    pub(super) async fn quota(&self) -> Result<Reply> {
        self.caller.require_operator("GetBucketQuota")?;
        let buckets = &self.context.services.buckets;
        let name = self.bucket()?;
        let owner = Principal::new(self.identity.user(buckets.owner(&name).await?).await?, CredentialCheck::none());
        Ok(json_reply(&match buckets.get(&owner, &name).await?.quota_bytes {
            Some(bytes) => json!({"quota": bytes, "size": bytes, "quotatype": "hard"}),
            None => json!({"quota": 0, "size": 0}),
        }))
    }
}

/// Builds the response of `mc admin info`. All disks are reported as one erasure set of one pool.
fn info(survey: &Survey) -> Value {
    let state = |is_up: bool| if is_up { "online" } else { "offline" };
    let network: Map<String, Value> = survey
        .machines
        .iter()
        .map(|machine| (machine.address.clone(), state(machine.status.is_some()).into()))
        .collect();
    let mut indexes = 0..;
    let mut servers = Vec::new();
    for machine in &survey.machines {
        let status = machine.status.as_ref();
        let disks = status.iter().flat_map(|status| &status.drives).zip(&mut indexes);
        servers.push(json!({
            "state": state(status.is_some()),
            "endpoint": machine.address,
            "uptime": status.map_or(0, |status| status.uptime_seconds),
            "version": status.map(|status| format!("Onggi {}", status.version)),
            "network": network,
            "drives": disks.map(|(disk, index)| describe_disk(disk, index)).collect::<Value>(),
            "poolNumber": 1,
            "poolNumbers": [1],
        }));
    }
    let (online, offline) = survey.disks();
    let parity = survey.local.safety.disks_may_fail;
    let total = |field: &str, figure: fn(&Usage) -> u64| match &survey.usage {
        Some(usage) if usage.started_at.elapsed() < USAGE_AGE_MAX => json!({field: figure(usage)}),
        Some(usage) => json!({field: figure(usage), "error": "the figure is old, because some buckets cannot be read"}),
        None => json!({field: 0, "error": "the sizes of some buckets cannot be read yet"}),
    };
    json!({
        "mode": state(survey.local.ready),
        "buckets": total("count", |usage| usage.buckets.len() as u64),
        "objects": total("count", |usage| usage.sum(|counters| counters.objects)),
        "versions": total("count", |usage| usage.sum(|counters| counters.versions)),
        "deletemarkers": total("count", |usage| usage.sum(|counters| counters.delete_markers)),
        "usage": total("size", |usage| usage.sum(|counters| counters.bytes)),
        "backend": {
            "backendType": "Erasure",
            "onlineDisks": online,
            "offlineDisks": offline,
            "standardSCParity": parity,
            "rrSCParity": parity,
            "totalSets": [1],
            "totalDrivesPerSet": [online + offline],
        },
        "servers": servers,
    })
}

fn describe_disk(disk: &LocalDisk, index: u64) -> Value {
    json!({
        "endpoint": disk.data_dir,
        "path": disk.data_dir,
        "state": if disk.failure.is_none() { "ok" } else { "faulty" },
        "totalspace": used_bytes(disk) + disk.drive.free_bytes,
        "usedspace": used_bytes(disk),
        "availspace": disk.drive.free_bytes,
        "pool_index": 0,
        "set_index": 0,
        "disk_index": index,
    })
}
