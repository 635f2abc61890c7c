//! The objects of the large bucket: each one's key and ETag follow from its number.
//! Invariant: keys are in the order of their numbers, and all have the same length.

use anyhow::{Context, ensure};

pub const BUCKET: &str = "large";

/// The object whose bytes all others share.
pub const SOURCE: &str = "source";

/// Above the limit for inline objects.
pub const OBJECT_BYTES: usize = 64 << 10;

/// Keys have five digits for the tenant.
pub const OBJECTS_MAX: u64 = 10_000_000_000;

/// A thousand keys in a folder, and a hundred folders for each tenant. A third of each key is random.
pub fn key(number: u64) -> String {
    let tenant = number / 100_000;
    let album = number / 1000 % 100;
    let image = number % 1000;
    format!("tenants/{tenant:05}/albums/{album:02}/IMG_{image:03}-{:016x}.jpg", random(number, 0))
}

/// As random as a real MD5, so that records compress as badly.
pub fn etag(number: u64) -> [u8; 16] {
    ((u128::from(random(number, 1)) << 64) | u128::from(random(number, 2))).to_be_bytes()
}

/// The random half of the version id.
pub fn version_random(number: u64) -> u64 {
    random(number, 3)
}

/// Fails unless the headers of a HEAD or GET are those of this object.
pub fn check_headers(number: u64, headers: &http::HeaderMap) -> anyhow::Result<()> {
    let actual = headers.get("etag").context("the answer has no ETag")?.to_str()?;
    ensure!(actual.trim_matches('"') == hex::encode(etag(number)), "{} has the ETag {actual}", key(number));
    Ok(())
}

/// SplitMix64, with four values for each number.
fn random(number: u64, index: u64) -> u64 {
    let state = (4 * number + index + 1).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    let mixed = (state ^ (state >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    mixed ^ (mixed >> 31)
}

#[cfg(test)]
mod tests {
    use super::{OBJECTS_MAX, key};

    #[test]
    fn keys_are_in_the_order_of_their_numbers() {
        for number in [0, 9, 999, 99_999, 99_999_999, OBJECTS_MAX - 2] {
            assert!(key(number) < key(number + 1) && key(number + 1).len() == key(0).len(), "{number}");
        }
    }
}
