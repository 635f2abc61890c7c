//! Validates what another region sends about users and buckets. It is stored in records, and used at sign-in.

use std::ops::RangeInclusive;

use onggi_metadata::account::PasswordHash;
use onggi_metadata::limits;
use onggi_metadata::names::{DRIVE_SUFFIX, check_bucket_name, check_user_name};

use crate::message::{MatchBucket, SentKey, SentUser};
use crate::mirror::account;

const ACCESS_KEY_BYTES: RangeInclusive<usize> = 1..=limits::MINIO_ACCESS_KEY_BYTES;
const SECRET_BYTES: RangeInclusive<usize> = 1..=limits::SECRET_KEY_BYTES;
const DESCRIPTION_BYTES_MAX: usize = limits::DESCRIPTION_BYTES;
const PHC_BYTES_MAX: usize = limits::PASSWORD_HASH_BYTES;
/// Limits for the cost of verifying a password, at a multiple of what this release uses for its own hashes.
const HASH_KIB_MAX: u32 = 64 << 10;
const HASH_PASSES_MAX: u32 = 10;
const HASH_LANES_MAX: u32 = 4;
/// Enough for a thousand lifecycle rules with long prefixes, and for everything else at the largest size that Amazon
/// allows.
const SETTINGS_BYTES_MAX: usize = 2 << 20;

/// Checks the name, access keys and password hash of a user. The error is a sentence.
pub fn check_user(user: &SentUser) -> Result<(), String> {
    check_user_name(&user.name).map_err(|error| error.to_string())?;
    user.keys.iter().try_for_each(check_key)?;
    match &user.password {
        Some(hash) if !is_acceptable_hash(hash) => {
            Err("the format or the cost of the password hash is not accepted".to_owned())
        }
        _ => Ok(()),
    }
}

pub fn check_bucket(bucket: &MatchBucket) -> Result<(), String> {
    let name = &bucket.target.bucket;
    check_bucket_name(name).map_err(|problem| format!("the name of the bucket is not valid here: {problem}"))?;
    if name.ends_with(DRIVE_SUFFIX) {
        return Err("the bucket of a drive can only be created with the drive".to_owned());
    }
    if account::encode(&bucket.settings).len() + bucket.location.len() > SETTINGS_BYTES_MAX {
        return Err("the settings of the bucket are too large".to_owned());
    }
    Ok(())
}

/// Returns whether a release of format level 3 accepts the access key. If not, it refuses the whole user.
pub fn fits_older_release(access_key: &str) -> bool {
    access_key.len() <= limits::ACCESS_KEY_BYTES && access_key.bytes().all(|byte| byte.is_ascii_graphic())
}

fn check_key(key: &SentKey) -> Result<(), String> {
    // The other region may have MinIO's dialect, whichever this one has.
    let is_id = ACCESS_KEY_BYTES.contains(&key.access_key.len())
        && key.access_key.chars().all(|character| character == '\t' || !character.is_control());
    let is_plain = key.description.len() <= DESCRIPTION_BYTES_MAX && !key.description.chars().any(char::is_control);
    if is_id && is_plain && SECRET_BYTES.contains(&key.secret.0.len()) {
        return Ok(());
    }
    Err("the format of an access key is not valid".to_owned())
}

/// Returns whether the hash has the form `$argon2id$v=19$m=KIB,t=PASSES,p=LANES$SALT$HASH`, with costs within the
/// limits.
fn is_acceptable_hash(hash: &PasswordHash) -> bool {
    let parts: Vec<&str> = hash.phc.split('$').collect();
    let ["", "argon2id", "v=19", costs, salt, output] = parts[..] else { return false };
    let costs: Vec<&str> = costs.split(',').collect();
    let [kib, passes, lanes] = costs[..] else { return false };
    let is_within = |text: &str, name: &str, max: u32| {
        let number = text.strip_prefix(name).and_then(|number| number.parse::<u32>().ok());
        number.is_some_and(|number| (1..=max).contains(&number))
    };
    let is_base64 =
        |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_alphanumeric() || b"+/".contains(&b));
    hash.phc.len() <= PHC_BYTES_MAX
        && is_within(kib, "m=", HASH_KIB_MAX)
        && is_within(passes, "t=", HASH_PASSES_MAX)
        && is_within(lanes, "p=", HASH_LANES_MAX)
        && is_base64(salt)
        && is_base64(output)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use crate::message::{OpenSecret, Target};
    use crate::mirror::check::*;
    use onggi_metadata::id::UserId;
    use onggi_metadata::region::MirroredSettings;

    #[test]
    fn a_hash_costs_no_more_than_the_node_can_spare() {
        let is_sound = |phc: &str| is_acceptable_hash(&PasswordHash { phc: phc.to_owned() });
        assert!(is_sound("$argon2id$v=19$m=19456,t=2,p=1$c2FsdHNhbHQ$aGFzaA"));
        for bad in [
            "",
            "$argon2id$v=19$m=19456,t=2,p=1$c2FsdHNhbHQ",
            "$argon2i$v=19$m=19456,t=2,p=1$c2FsdHNhbHQ$aGFzaA",
            "$argon2id$v=19$m=4194304,t=2,p=1$c2FsdHNhbHQ$aGFzaA",
            "$argon2id$v=19$m=19456,t=4000000,p=1$c2FsdHNhbHQ$aGFzaA",
            "$argon2id$v=19$m=19456,t=2,p=1,keyid=a$c2FsdHNhbHQ$aGFzaA",
            "$argon2id$v=19$m=19456,t=2$c2FsdHNhbHQ$aGFzaA",
            "$argon2id$v=19$m=19456,t=2,p=1$c2Fs\n$aGFzaA",
        ] {
            assert!(!is_sound(bad), "{bad}");
        }
    }

    #[test]
    fn names_and_keys_have_their_form() {
        let key = SentKey {
            access_key: "OGKEY".to_owned(),
            secret: OpenSecret(b"secret".to_vec()),
            created_ms: 1,
            enabled: true,
            description: "laptop".to_owned(),
        };
        let user = SentUser {
            number: UserId(2),
            name: "ann".to_owned(),
            enabled: true,
            quota_bytes: None,
            password: None,
            keys: vec![key.clone()],
            digest: [0; 32],
        };
        assert_eq!(check_user(&user), Ok(()));
        let with = |key: SentKey| SentUser { keys: vec![key], ..user.clone() };
        for access_key in ["a b".to_owned(), "한글".to_owned(), "x".repeat(255)] {
            assert!(!fits_older_release(&access_key), "{access_key}");
            assert_eq!(check_user(&with(SentKey { access_key, ..key.clone() })), Ok(()));
        }
        for bad in [
            SentUser { name: "a\nb".to_owned(), ..user.clone() },
            with(SentKey { access_key: "a\nb".to_owned(), ..key.clone() }),
            with(SentKey { access_key: "x".repeat(256), ..key.clone() }),
            with(SentKey { access_key: String::new(), ..key.clone() }),
            with(SentKey { secret: OpenSecret(Vec::new()), ..key.clone() }),
            with(SentKey { description: "x".repeat(257), ..key.clone() }),
        ] {
            assert!(check_user(&bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn a_region_cannot_create_a_drive_or_an_invalid_bucket() {
        let bucket = |name: &str, cors: usize| MatchBucket {
            target: Target { owner: "ann".to_owned(), bucket: name.to_owned() },
            location: String::new(),
            settings: MirroredSettings { cors: Bytes::from(vec![b'x'; cors]), ..MirroredSettings::default() },
        };
        assert_eq!(check_bucket(&bucket("photos", 10)), Ok(()));
        for bad in [bucket("ann--drive", 0), bucket("../etc", 0), bucket("photos", SETTINGS_BYTES_MAX + 1)] {
            assert!(check_bucket(&bad).is_err(), "{:?}", bad.target);
        }
    }
}
