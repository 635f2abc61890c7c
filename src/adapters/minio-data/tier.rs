//! MinIO's remote tiers: their stored configuration, and the place of a transitioned version.
//!
//! The object on a tier holds the stored bytes of all parts, one after the other, still compressed and encrypted. The
//! version keeps its `xl.meta`, with the sizes of the parts and the sealed key.

use std::fmt;
use std::io::Read;
use std::ops::Range;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use onggi_formats::key_pair::{KeyPair, Secret};
use rmpv::Value;

use crate::MinioData;
use crate::settings::map_in;
use crate::stream::{Stream, blocks};

const CONFIG: &str = "config/tier-config.bin";
const BLOCK_BYTES: u64 = 256 << 10;

/// A tier of `mc ilm tier add`.
pub struct Tier {
    pub name: String,
    /// The tier's bucket, or why it cannot be read over S3.
    pub bucket: Result<TierBucket, &'static str>,
}

pub struct TierBucket {
    /// The scheme, host and port.
    pub endpoint: String,
    pub name: String,
    /// Empty, or ends with `/`.
    pub prefix: String,
    pub region: Option<String>,
    pub keys: KeyPair,
    /// The class in which the other store keeps the objects, unless that is its default.
    pub storage_class: Option<String>,
}

/// The object that holds the stored bytes of a transitioned version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TierObject {
    pub tier: String,
    /// The key below the tier's prefix.
    pub key: String,
    /// `None` if the tier's bucket keeps no versions.
    pub version: Option<String>,
    pub bytes: u64,
}

/// Reads objects on tiers. It never changes them.
pub trait TierReader: Send + Sync {
    fn has_tier(&self, name: &str) -> bool;

    /// Returns a stream of a range that is not empty. The stream fails with `NO_ANSWER` unless the tier itself says that
    /// the object is missing, or has another size.
    fn read(&self, object: &TierObject, range: Range<u64>) -> Stream;
}

/// A `TierObject` that can be read.
#[derive(Clone)]
pub struct OnTier {
    pub object: TierObject,
    pub reader: Arc<dyn TierReader>,
}

impl PartialEq for OnTier {
    fn eq(&self, other: &Self) -> bool {
        self.object == other.object
    }
}

impl fmt::Debug for OnTier {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.object.fmt(formatter)
    }
}

impl OnTier {
    pub fn read(&self, range: Range<u64>) -> Stream {
        if range.is_empty() { Box::new(std::io::empty()) } else { self.reader.read(&self.object, range) }
    }

    /// Reads `range` from `restored`, which is MinIO's local copy of it, and from the tier as soon as that copy fails.
    pub fn read_behind(&self, restored: Stream, mut range: Range<u64>) -> Stream {
        let mut untried = Some(self.clone());
        let mut stream = restored;
        blocks(move || {
            if range.is_empty() {
                return Ok(None);
            }
            let mut block = vec![0; BLOCK_BYTES.min(range.end - range.start) as usize];
            if let Err(error) = stream.read_exact(&mut block) {
                stream = untried.take().ok_or(error)?.read(range.clone());
                stream.read_exact(&mut block)?;
            }
            range.start += block.len() as u64;
            Ok(Some(block))
        })
    }
}

impl TierObject {
    /// Returns the folder that MinIO has named after its deployment and the version's bucket. The first releases with
    /// tiers had none.
    pub fn folder(&self) -> Option<&str> {
        self.key.rsplitn(4, '/').nth(3)
    }

    /// Says that the tier lacks this object, in words that a client may see.
    pub fn missing(&self) -> String {
        format!("the tier {} does not have its object {}", self.tier, self.key)
    }

    /// Fails unless the object on the tier, which has `bytes`, is as large as the version says.
    pub fn check_size(&self, bytes: u64) -> Result<()> {
        let Self { tier, key, bytes: expected, .. } = self;
        ensure!(bytes == *expected, "its object {key} on the tier {tier} has {bytes} bytes instead of {expected}");
        Ok(())
    }
}

impl MinioData {
    /// Returns the same data with readable tiers. Otherwise, a transitioned version is readable only if it is restored.
    pub fn with_tiers(self, reader: Arc<dyn TierReader>) -> Self {
        Self { tier_reader: Some(reader), ..self }
    }

    /// Returns the tiers, sorted by name.
    pub fn tiers(&self) -> Result<Vec<Tier>> {
        let Some(file) = self.document(CONFIG)? else { return Ok(Vec::new()) };
        parse(&file).context("MinIO's tier-config.bin is damaged")
    }
}

/// Parses two format numbers and a MessagePack map.
fn parse(file: &[u8]) -> Option<Vec<Tier>> {
    let all = map_in(file)?;
    let mut tiers = Vec::new();
    for (name, tier) in all["Tiers"].as_map()? {
        tiers.push(Tier { name: name.as_str()?.to_owned(), bucket: bucket_of(tier) });
    }
    tiers.sort_by(|one, other| one.name.cmp(&other.name));
    Some(tiers)
}

fn bucket_of(tier: &Value) -> Result<TierBucket, &'static str> {
    let fields = ["MinIO", "S3"].into_iter().map(|kind| &tier[kind]).find(|fields| fields.is_map());
    let fields = fields.ok_or("it is not of the type minio or s3")?;
    let text = |name: &str| fields[name].as_str().filter(|text| !text.is_empty());
    let (access_key, secret) =
        text("AccessKey").zip(text("SecretKey")).ok_or("it uses a role of AWS in place of a key")?;
    let (scheme, rest) = text("Endpoint").and_then(|url| url.split_once("://")).ok_or("it has no address")?;
    // MinIO ignores the path of an endpoint.
    let host = rest.split_once('/').map_or(rest, |(host, _)| host);
    let prefix = text("Prefix").map(|prefix| prefix.strip_suffix('/').unwrap_or(prefix)).unwrap_or_default();
    Ok(TierBucket {
        endpoint: format!("{scheme}://{host}"),
        name: text("Bucket").ok_or("it has no bucket")?.to_owned(),
        prefix: if prefix.is_empty() { String::new() } else { format!("{prefix}/") },
        region: text("Region").map(str::to_owned),
        keys: KeyPair { access_key: access_key.to_owned(), secret: Secret::new(secret.to_owned()) },
        storage_class: text("StorageClass").filter(|class| *class != "STANDARD").map(str::to_owned),
    })
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use super::*;
    use crate::xl_meta;

    struct Fixed(Vec<u8>);

    impl TierReader for Fixed {
        fn has_tier(&self, _: &str) -> bool {
            true
        }

        fn read(&self, _: &TierObject, range: Range<u64>) -> Stream {
            Box::new(Cursor::new(self.0[range.start as usize..range.end as usize].to_vec()))
        }
    }

    fn object(key: &str) -> TierObject {
        TierObject { tier: "COLD".to_owned(), key: key.to_owned(), version: None, bytes: 0 }
    }

    #[test]
    fn a_restored_copy_that_ends_early_is_continued_from_the_tier() {
        let bytes: Vec<u8> = (0..700_000_u32).map(|index| (index % 251) as u8).collect();
        let tier = OnTier { object: object("k"), reader: Arc::new(Fixed(bytes.clone())) };
        let mut read = Vec::new();
        let restored = Box::new(Cursor::new(bytes[7..400_000].to_vec()));
        tier.read_behind(restored, 7..690_000).read_to_end(&mut read).unwrap();
        assert_eq!(read, bytes[7..690_000]);
    }

    #[test]
    fn the_folder_of_an_object_is_what_precedes_its_random_name() {
        assert_eq!(object("1ce1/0c/d2/0cd2").folder(), Some("1ce1"));
        assert_eq!(object("deployment/jars/0c/d2/0cd2").folder(), Some("deployment/jars"));
        assert_eq!(object("0c/d2/0cd2").folder(), None);
    }

    #[test]
    fn only_tiers_with_a_bucket_and_a_key_can_be_read() {
        let map = |pairs: Vec<(&str, Value)>| {
            Value::Map(pairs.into_iter().map(|(name, value)| (name.into(), value)).collect())
        };
        let fields = |key: &str| {
            let texts = [("Endpoint", "https://s3.example/"), ("Bucket", "b"), ("Prefix", "p"), ("SecretKey", key)];
            map(texts.into_iter().chain([("AccessKey", key)]).map(|(name, text)| (name, text.into())).collect())
        };
        let tiers = map(vec![
            ("ROLE", map(vec![("S3", fields(""))])),
            ("BLOB", map(vec![("S3", Value::Nil), ("Azure", fields("key"))])),
            ("COLD", map(vec![("S3", Value::Nil), ("MinIO", fields("key"))])),
        ]);
        let file = [vec![1, 0, 2, 0], xl_meta::encode(&map(vec![("Tiers", tiers)]))].concat();
        let describe = |tier: Tier| match tier.bucket {
            Ok(bucket) => format!("{}/{}/{}", bucket.endpoint, bucket.name, bucket.prefix),
            Err(reason) => reason.to_owned(),
        };
        assert_eq!(
            parse(&file).unwrap().into_iter().map(describe).collect::<Vec<_>>(),
            ["it is not of the type minio or s3", "https://s3.example/b/p/", "it uses a role of AWS in place of a key"]
        );
        assert!(parse(&file[..file.len() - 1]).is_none());
    }
}
