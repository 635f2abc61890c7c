//! Defines `Sample`, an encoded value together with the function that decodes it.

use std::fmt::{Debug, Write as _};

use bytes::Bytes;
use onggi_types::format::Record;

use crate::bucket::BucketSetting;
use crate::command::{Change, Command};
use crate::field::Variants;
use crate::outcome::Outcome;
use crate::owner_change::OwnerChange;
use crate::tree::command::PathOrigin;

/// The bytes of a value, and the function that decodes them.
pub(super) struct Sample {
    pub(super) name: String,
    pub(super) bytes: Bytes,
    /// Decodes bytes as this type and encodes them again. Returns `None` if they are corrupt.
    pub(super) rewrite: fn(&[u8]) -> Option<Bytes>,
}

impl Sample {
    pub(super) fn from_record<R: Record + PartialEq + Debug>(name: &str, value: &R) -> Self {
        let bytes = value.to_bytes();
        assert_eq!(&R::from_bytes(&bytes).unwrap(), value, "{name}");
        Self { name: name.to_owned(), bytes, rewrite: |bytes| R::from_bytes(bytes).ok().map(|value| value.to_bytes()) }
    }

    fn from_command(name: &str, command: &Command) -> Self {
        let rewrite = |bytes: &[u8]| {
            let bytes = Bytes::copy_from_slice(bytes);
            let level = Command::level(&bytes).ok()?;
            let command = Command::decode(&bytes).ok()?;
            let rewritten = command.encode_at(level);
            if has_needlessly_new_tag(&bytes, &rewritten) {
                assert_eq!(Command::decode(&rewritten).unwrap(), command);
                return Some(bytes);
            }
            Some(rewritten)
        };
        let bytes = command.encode();
        assert_eq!(&Command::decode(&bytes).unwrap(), command, "{name}");
        Self { name: format!("command: {name}"), bytes, rewrite }
    }
}

/// Whether `bytes` spell out defaults under a newer tag of `OwnerChange`, for which the encoder chose an older tag. No
/// release writes such bytes, but all read them.
fn has_needlessly_new_tag(bytes: &[u8], rewritten: &[u8]) -> bool {
    let first_difference = bytes.iter().zip(rewritten).find(|(read, written)| read != written);
    matches!(first_difference, Some((46, 6) | (83, 6 | 46) | (84, 7) | (86, 11 | 82) | (214, 35)))
}

pub(super) fn samples_of(records: Vec<Sample>, outcomes: Vec<Outcome>, commands: Vec<Command>) -> Vec<Sample> {
    let mut samples = records;
    for outcome in outcomes {
        let name = match &outcome {
            Outcome::Refused(refusal) => format!("outcome: refused: {}", name_of(format!("{refusal:?}"))),
            other => format!("outcome: {}", name_of(format!("{other:?}"))),
        };
        samples.push(Sample::from_record(&name, &outcome));
    }
    for command in commands {
        let name = match &command.change {
            Change::System(change) => name_of(format!("{change:?}")),
            Change::Owner { change: OwnerChange::Tree { origin: PathOrigin::Root, change, .. }, .. } => {
                format!("tree: {}", name_of(format!("{change:?}")))
            }
            Change::Owner { change: OwnerChange::SetBucketSetting { setting, .. }, .. } => {
                // Release 0.1.0 called these three commands `SetBucketTags` and so on.
                let of_bucket =
                    matches!(setting, BucketSetting::Tags(_) | BucketSetting::Cors(_) | BucketSetting::Policy(_));
                format!("Set{}{}", if of_bucket { "Bucket" } else { "" }, name_of(format!("{setting:?}")))
            }
            Change::Owner { change, .. } => name_in_fixtures(change),
            Change::Group { change, .. } => name_of(format!("{change:?}")),
        };
        samples.push(Sample::from_command(&name, &command));
    }
    samples
}

fn name_of(shown: String) -> String {
    shown.split(['{', '(']).next().unwrap_or_default().trim().to_owned()
}

/// Returns the name of a change in `fixtures/v1`, where each tag of a variant has a name of its own.
fn name_in_fixtures(change: &OwnerChange) -> String {
    match change.tag() {
        36 => "TreeBelow".to_owned(),
        40 => "CreateLockedBucket".to_owned(),
        46 => "PutObjectAs".to_owned(),
        60 => "TreeShared".to_owned(),
        80 => "RenameObjectOnce".to_owned(),
        82 => "CreateUploadBy".to_owned(),
        _ => name_of(format!("{change:?}")),
    }
}

pub(super) fn hex_of(samples: Vec<Sample>) -> String {
    let mut text = String::new();
    for sample in samples {
        let hex: String = sample.bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        writeln!(text, "{}: {hex}", sample.name).unwrap();
    }
    text
}
