//! `mc ilm tier`. Each storage class that lies on a remote counts as a tier.

use http::StatusCode;
use onggi_cluster::metadata::object::StorageClass;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::remote::RemoteRecord;
use onggi_minio_data::TierBucket;
use onggi_s3::error::{ErrorCode, S3Error};
use onggi_s3::reply::{self, Reply};
use onggi_services::remotes::{OnFailure, RemoteUpdate};
use onggi_services::tiers::{NewLocation, TierStatus};
use onggi_services::{Error, ErrorKind, KeyPair, Secret};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::admin::{Call, json_reply};
use crate::fault::{MinioError, Result};
use crate::tier::{new_remote, remote_name, set_tier};

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct NewTier {
    name: String,
    r#type: String,
    s3: Place,
    #[serde(rename = "MinIO")]
    minio: Place,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Place {
    endpoint: String,
    bucket: String,
    prefix: String,
    region: String,
    access_key: String,
    secret_key: String,
    storage_class: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct NewKey {
    access: String,
    secret: String,
}

fn no_content() -> Result<Reply> {
    Ok(reply::empty(StatusCode::NO_CONTENT))
}

fn no_tier() -> MinioError {
    MinioError::missing("XMinioAdminTierNotFound", "remote tier")
}

fn uncounted() -> MinioError {
    S3Error::with_message(ErrorCode::ServiceUnavailable, "The objects on the tiers cannot be counted at present").into()
}

fn not_empty(reason: &str) -> MinioError {
    MinioError::refused("XMinioAdminTierBackendNotEmpty", format!("The tier is not empty: {reason}"))
}

fn tier_error(error: Error) -> MinioError {
    match error {
        Error::InvalidRemote(fault) => MinioError::refused("XMinioAdminTierInvalidConfig", fault.to_string()),
        error @ Error::Refused(_) => MinioError::invalid(error.to_string()),
        error => error.into(),
    }
}

fn key_pair(access_key: String, secret: String) -> Result<KeyPair> {
    if access_key.is_empty() || secret.is_empty() {
        return Err(MinioError::not_implemented("A tier without an access key and a secret key"));
    }
    Ok(KeyPair { access_key, secret: Secret::new(secret) })
}

impl NewTier {
    fn class(&self) -> Result<StorageClass> {
        match StorageClass::parse(&self.name) {
            Some(StorageClass::Standard | StorageClass::ReducedRedundancy) => {
                Err(MinioError::refused("XMinioAdminTierReserved", "The name of the tier is reserved"))
            }
            Some(class) => Ok(class),
            None => Err(MinioError::refused(
                "XMinioAdminTierNameNotUpperCase",
                "The name of a tier must have 1 to 32 capital letters, digits and characters of _-.",
            )),
        }
    }

    fn into_bucket(self) -> Result<TierBucket> {
        let place = match self.r#type.as_str() {
            "minio" => self.minio,
            "s3" => self.s3,
            _ => return Err(MinioError::not_implemented("A tier of another type than minio and s3")),
        };
        if !matches!(place.storage_class.as_str(), "" | "STANDARD") {
            return Err(MinioError::not_implemented("A storage class for the objects on a tier"));
        }
        let endpoint = place.endpoint.trim_end_matches('/');
        // With a path in the endpoint, or a slash in the bucket, the remote would be in another bucket.
        if endpoint.matches('/').count() > 2 || place.bucket.contains('/') || place.bucket.is_empty() {
            let message = "A tier needs an endpoint without a path, and the name of a bucket";
            return Err(MinioError::refused("XMinioAdminTierInvalidConfig", message));
        }
        let prefix = place.prefix.trim_end_matches('/');
        Ok(TierBucket {
            endpoint: endpoint.to_owned(),
            name: place.bucket,
            prefix: if prefix.is_empty() { String::new() } else { format!("{prefix}/") },
            region: Some(place.region).filter(|region| !region.is_empty()),
            keys: key_pair(place.access_key, place.secret_key)?,
            storage_class: None,
        })
    }
}

impl Call<'_> {
    pub(super) async fn add_tier(&self) -> Result<Reply> {
        self.caller.require_operator("SetTier")?;
        let services = self.context.services;
        let tier: NewTier = self.decrypt_body().await?;
        let class = tier.class()?;
        let new = new_remote(tier.into_bucket()?, self.endpoints.setup.authority.as_deref());
        if services.tiers.find(class).await?.is_some() {
            return Err(MinioError::refused("XMinioAdminTierAlreadyExists", "The specified remote tier exists"));
        }
        let remote = remote_name(class.as_str());
        match services.remotes.add(&remote, new, OnFailure::Refuse).await {
            Err(Error::Refused(Refusal::RemoteExists)) => {
                let advice = format!("run `onggi admin remote tier {class} {remote}`, or remove that remote");
                return Err(MinioError::invalid(format!("The remote {remote} exists: {advice}")));
            }
            added => added.map_err(tier_error)?,
        };
        if let Err(error) = set_tier(services, class).await {
            // This is refused if the tier was set after all.
            let _ = services.remotes.remove(&remote).await;
            return Err(tier_error(error));
        }
        no_content()
    }

    pub(super) async fn list_tiers(&self) -> Result<Reply> {
        self.caller.require_operator("ListTier")?;
        let services = self.context.services;
        let remotes = services.remotes.list().await?;
        let mut listed = Vec::new();
        for tier in services.tiers.records().await? {
            let Some(remote) = remotes.iter().find(|remote| Some(remote.id) == tier.remote()) else { continue };
            let settings = &remote.settings;
            let place = json!({
                "Endpoint": settings.endpoint,
                "AccessKey": settings.access_key,
                "SecretKey": "REDACTED",
                "Bucket": settings.bucket,
                "Prefix": settings.prefix,
                "Region": settings.region,
            });
            listed.push(json!({"Version": "v1", "Type": "s3", "Name": tier.class.as_str(), "S3": place}));
        }
        Ok(json_reply(&Value::Array(listed)))
    }

    pub(super) async fn tier_stats(&self) -> Result<Reply> {
        self.caller.require_operator("ListTier")?;
        let describe = |status: &TierStatus| {
            let versions = status.objects?;
            let stats = json!({"totalSize": status.object_bytes?, "numVersions": versions, "numObjects": versions});
            Some(json!({"Name": status.tier.class.as_str(), "Type": "s3", "Stats": stats}))
        };
        let statuses = self.context.services.tiers.list().await?;
        let all: Option<Value> =
            statuses.iter().filter(|status| status.tier.remote().is_some()).map(describe).collect();
        Ok(json_reply(&all.ok_or_else(uncounted)?))
    }

    /// Answers the calls whose path names a tier.
    pub(super) async fn call_on_tier(&self, method: &str, name: &str) -> Result<Reply> {
        self.caller.require_operator(if method == "GET" { "ListTier" } else { "SetTier" })?;
        let services = self.context.services;
        let class = StorageClass::parse(name).ok_or_else(no_tier)?;
        let id = services.tiers.find(class).await?.and_then(|tier| tier.remote());
        let remote = services.remotes.list().await?.into_iter().find(|remote| Some(remote.id) == id);
        let remote = remote.ok_or_else(no_tier)?;
        match method {
            "GET" => {
                services.remotes.check(&remote.name).await.map_err(tier_error)?;
            }
            "POST" => {
                let NewKey { access, secret } = self.decrypt_body().await?;
                let KeyPair { access_key, secret } = key_pair(access, secret)?;
                let update = RemoteUpdate { key: Some((access_key, secret)), ..RemoteUpdate::default() };
                services.remotes.update(&remote.name, update, OnFailure::Refuse).await.map_err(tier_error)?;
            }
            "DELETE" => self.remove_tier(class, remote).await?,
            _ => return Err(MinioError::not_implemented("This call on a tier")),
        }
        no_content()
    }

    async fn remove_tier(&self, class: StorageClass, remote: RemoteRecord) -> Result<()> {
        let services = self.context.services;
        if self.endpoints.setup.takeover.as_ref().is_some_and(|takeover| takeover.needs_tier(class.as_str())) {
            return Err(not_empty(&format!(
                "objects that the takeover has not copied, or has left out, may need MinIO's objects on it. If they do \
                 not, or the tier is gone, run `onggi admin tier drain {class}` and `onggi admin tier remove {class}`"
            )));
        }
        let status = services.tiers.list().await?.into_iter().find(|status| status.tier.class == class);
        let status = status.ok_or_else(no_tier)?;
        // Draining a tier that holds objects would fetch them all.
        if status.blobs.ok_or_else(uncounted)? > 0 {
            return Err(not_empty(&format!("`onggi admin tier drain {class}` moves its objects back")));
        }
        services.tiers.drain(class).await.map_err(tier_error)?;
        if let Err(error) = services.tiers.remove(class, false).await {
            if !status.tier.is_draining() {
                services.tiers.set(class, &NewLocation::Remote(remote.name)).await.map_err(tier_error)?;
            }
            return Err(if error.kind() == ErrorKind::Conflict { not_empty(&error.to_string()) } else { error.into() });
        }
        if remote.name != remote_name(class.as_str()) {
            return Ok(());
        }
        match services.remotes.remove(&remote.name).await {
            Ok(()) | Err(Error::Refused(Refusal::RemoteInUse { .. })) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}
