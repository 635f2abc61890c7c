//! Reads MinIO's settings. The server's settings are JSON. A bucket's settings and the list of pools each consist of
//! two format numbers and a MessagePack map.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use rmpv::Value;

use crate::{MinioData, xl_meta};

/// The name of a setting in S3, its field in `.metadata.bin`, and the file that it had before 2020.
const DOCUMENTS: [(&str, &str, &str); 8] = [
    ("encryption", "EncryptionConfigXML", "bucket-encryption.xml"),
    ("lifecycle", "LifecycleConfigXML", "lifecycle.xml"),
    ("notification", "NotificationConfigXML", "notification.xml"),
    ("object-lock", "ObjectLockConfigXML", "object-lock.xml"),
    ("policy", "PolicyConfigJSON", "policy.json"),
    ("replication", "ReplicationConfigXML", "replication.xml"),
    ("tagging", "TaggingConfigXML", "tagging.xml"),
    ("versioning", "VersioningConfigXML", "versioning.xml"),
];
const CONFIG: &str = "config/config.json";
/// The settings that the flag `LockEnabled` of older releases implies.
const LOCK_ENABLED_DOCUMENTS: [(&str, &str); 2] = [
    (
        "object-lock",
        "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>",
    ),
    ("versioning", "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"),
];

#[derive(Debug, Default)]
pub struct Settings {
    /// The documents by the name of their setting, as MinIO returns them for `GET /BUCKET?NAME`.
    pub documents: BTreeMap<&'static str, String>,
    pub quota_bytes: Option<u64>,
}

impl MinioData {
    /// Returns what `mc admin config` shows: subsystems, their targets, and a list of `key` and `value` for each.
    pub fn config(&self) -> Result<serde_json::Value> {
        let json = self.document(CONFIG)?.map(|file| self.secrets.open_json(CONFIG, &file));
        Ok(json.transpose()?.unwrap_or_default())
    }

    /// Fails if the settings show that the root password or the KMS key is not MinIO's. A missing KMS key does not
    /// count as a wrong key.
    pub fn check_secrets(&self) -> Result<()> {
        match self.document(CONFIG) {
            Ok(Some(file)) if !self.secrets.lacks_key_for(&file) => self.secrets.open_json(CONFIG, &file).map(drop),
            _ => Ok(()),
        }
    }

    pub fn settings(&self, bucket: &str) -> Result<Settings> {
        let file = self.document(&format!("buckets/{bucket}/.metadata.bin"))?;
        let all = file.map(|file| map_in(&file).context("its .metadata.bin is damaged")).transpose()?;
        let mut documents = BTreeMap::new();
        for (name, field, old_file) in DOCUMENTS {
            let document = match &all {
                Some(all) => all[field].as_slice().map(<[u8]>::to_vec),
                None => self.document(&format!("buckets/{bucket}/{old_file}"))?,
            };
            if let Some(document) = document.filter(|document| !document.is_empty()) {
                documents.insert(name, String::from_utf8(document).with_context(|| format!("its {name}"))?);
            }
        }
        // MinIO adds an element of its own to the rules, which is removed here.
        if let Some(rules) = documents.get_mut("lifecycle")
            && let Some((before, rest)) = rules.split_once("<ExpiryUpdatedAt>")
            && let Some((_, after)) = rest.split_once("</ExpiryUpdatedAt>")
        {
            *rules = format!("{before}{after}");
        }
        let all = all.unwrap_or(Value::Nil);
        if all["LockEnabled"].as_bool() == Some(true) {
            for (name, document) in LOCK_ENABLED_DOCUMENTS {
                documents.entry(name).or_insert_with(|| document.to_owned());
            }
        }
        let quota: serde_json::Value =
            serde_json::from_slice(all["QuotaConfigJSON"].as_slice().unwrap_or_default()).unwrap_or_default();
        // A FIFO quota is ignored, because it deleted old objects and refused nothing.
        let mut sizes = ["size", "quota"].into_iter().filter_map(|name| quota[name].as_u64());
        Ok(Settings { documents, quota_bytes: sizes.find(|bytes| *bytes > 0 && quota["quotatype"] != "fifo") })
    }
}

/// Returns the arguments that named the pools in `pool.bin`, without those that were emptied.
pub fn pools_in_use(file: &[u8]) -> Option<Vec<String>> {
    let all = map_in(file)?;
    let in_use = all["pls"].as_array()?.iter().filter(|pool| pool["dec"]["cmp"].as_bool() != Some(true));
    Some(in_use.map(|pool| pool["cl"].as_str().unwrap_or("?").to_owned()).collect())
}

pub fn map_in(file: &[u8]) -> Option<Value> {
    xl_meta::value(&mut file.get(4..)?).ok().filter(Value::is_map)
}
