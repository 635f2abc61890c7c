//! A tier of MinIO's is a storage class with the tier's name, on a remote that is named after it. The takeover and
//! `mc ilm tier` both make tiers in this way.

use onggi_cluster::metadata::limits::REMOTE_NAME_BYTES;
use onggi_cluster::metadata::object::StorageClass;
use onggi_cluster::metadata::remote::escape_prefix;
use onggi_minio_data::TierBucket;
use onggi_services::remotes::NewRemote;
use onggi_services::tiers::NewLocation;
use onggi_services::{Result, Services};
use ring::digest::{SHA256, digest};

const PREFIX: &str = "minio-";

/// Returns the name of a tier's remote. Waiting bodies find their remote by it, so it must never change.
pub fn remote_name(tier: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_uppercase() || byte.is_ascii_digit() || b"-_".contains(&byte);
    if tier.bytes().all(is_plain) && PREFIX.len() + tier.len() <= REMOTE_NAME_BYTES {
        return format!("{PREFIX}{}", tier.to_ascii_lowercase());
    }
    format!("{PREFIX}{}", hex::encode(&digest(&SHA256, tier.as_bytes()).as_ref()[..8]))
}

/// `authority` has the certificate authorities that MinIO would trust.
pub fn new_remote(bucket: TierBucket, authority: Option<&str>) -> NewRemote {
    let TierBucket { endpoint, name, prefix, region, keys, .. } = bucket;
    NewRemote {
        url: format!("{endpoint}/{name}/{}", escape_prefix(&prefix)),
        access_key: keys.access_key,
        secret_key: keys.secret,
        region,
        authority: if endpoint.starts_with("https:") { authority.map(str::to_owned) } else { None },
        bytes_per_second: None,
        is_read_only: false,
    }
}

pub async fn set_tier(services: &Services, class: StorageClass) -> Result<()> {
    services.tiers.set(class, &NewLocation::Remote(remote_name(class.as_str()))).await
}

#[cfg(test)]
mod tests {
    use onggi_cluster::metadata::remote::is_remote_name;

    use super::remote_name;

    #[test]
    fn each_tier_has_a_remote_of_its_own() {
        assert_eq!(remote_name("WARM-TIER_2"), "minio-warm-tier_2");
        let names = ["A.B", "A B", "A-B", "옹기", &"A".repeat(100)].map(remote_name);
        assert!(names.iter().all(|name| is_remote_name(name)));
        assert_eq!(names.iter().collect::<std::collections::BTreeSet<_>>().len(), names.len());
    }
}
