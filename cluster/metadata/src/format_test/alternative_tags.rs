//! Tests of commands that have several tags, and of the format level that a value needs. `fixtures/alternative_tags.txt`
//! has the bytes of each such tag from the time when each was a variant of its own. It is never generated again.

use bytes::Bytes;

use super::layout::hex;
use crate::bucket::{BucketSetting, Ownership};
use crate::command::{Change, Command};
use crate::field::{Decoder, Encoder, Field, Level, Sample};
use crate::notification::EventKind;
use crate::object::command::{DeleteObject, NewContent, PutObject, VersionSelector, WriteCondition};
use crate::object::import::{Origin, OriginId};
use crate::object::{Compression, Content, VersionOptions};
use crate::owner_change::OwnerChange;
use crate::system_change::SystemChange;
use crate::tree::command::PathOrigin;

/// Returns the value that the fields have in the fixture.
fn any<T: Sample>() -> T {
    T::samples().remove(0)
}

fn released(name: &str) -> Vec<u8> {
    let fixture = include_str!("../../tests/fixtures/alternative_tags.txt");
    let digits = fixture.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": ")).expect(name);
    (0..digits.len()).step_by(2).map(|at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap()).collect()
}

fn encode(value: &impl Field, level: Level) -> Bytes {
    let mut encoder = Encoder::at(level);
    value.write(&mut encoder);
    encoder.finish()
}

fn decode<F: Field>(bytes: &[u8]) -> F {
    let mut decoder = Decoder::new(bytes);
    let value = F::read(&mut decoder).unwrap();
    decoder.finish().unwrap();
    value
}

#[track_caller]
fn check<F: Field + PartialEq + std::fmt::Debug>(bytes: &[u8], needed_level: u8, value: F) {
    for level in Level::FIRST.0..=Level::NEWEST.0 {
        assert_eq!(hex(&encode(&value, Level(level))), hex(bytes));
    }
    assert_eq!(decode::<F>(bytes), value);
    assert_eq!(value.needed_level(), Level(needed_level));
}

#[test]
fn buckets_keep_their_bytes() {
    let create = |spread, object_lock| OwnerChange::CreateBucket {
        spread,
        name: any(),
        location: any(),
        object_lock,
        settings: None,
    };
    check(&released("OwnerChange 1 CreateBucket"), 1, create(None, false));
    check(&released("OwnerChange 40 CreateLockedBucket"), 1, create(None, true));
    check(&released("OwnerChange 120 CreateSpreadBucket"), 3, create(Some(any()), true));

    let reserve = |spreads| SystemChange::ReserveBucketName {
        name: any(),
        owner: any(),
        location: any(),
        object_lock: true,
        spreads,
        settings: None,
    };
    check(&released("SystemChange 8 ReserveBucketName"), 1, reserve(false));
    check(&released("SystemChange 120 ReserveSpreadName"), 3, reserve(true));

    let mirror = |policy_level| OwnerChange::MirrorBucket { mirror: any(), policy_level };
    check(&released("OwnerChange 35 MirrorBucket"), 1, mirror(Level::FIRST));
    let mut at_level = released("OwnerChange 214 MirrorBucketAtLevel");
    assert_eq!(decode::<OwnerChange>(&at_level), mirror(Level::FIRST));
    *at_level.last_mut().unwrap() = 3;
    check(&at_level, 4, mirror(Level(3)));
}

#[test]
fn objects_keep_their_bytes() {
    let none = VersionOptions::default;
    let put = |options, event| OwnerChange::PutObject { options, event, put: any() };
    check(&released("OwnerChange 6 PutObject"), 1, put(none(), EventKind::Put));
    check(&released("OwnerChange 83 PutObjectWith"), 2, put(any(), EventKind::Put));
    let mut with_event = released("OwnerChange 46 PutObjectAs");
    assert_eq!(decode::<OwnerChange>(&with_event), put(none(), EventKind::Put));
    with_event[1] = 1;
    check(&with_event, 1, put(none(), EventKind::Post));

    let copy = |options| OwnerChange::CopyObject { options, copy: any() };
    check(&released("OwnerChange 7 CopyObject"), 1, copy(none()));
    check(&released("OwnerChange 84 CopyObjectWith"), 2, copy(any()));

    let rename = |token| OwnerChange::RenameObject {
        token,
        bucket: any(),
        source: any(),
        target: any(),
        source_condition: any(),
        target_condition: any(),
        random: any(),
    };
    check(&released("OwnerChange 8 RenameObject"), 1, rename(None));
    check(&released("OwnerChange 80 RenameObjectOnce"), 2, rename(Some(any())));
}

#[test]
fn uploads_keep_their_bytes() {
    let none = VersionOptions::default;
    let create = |options, is_encrypted, initiator| OwnerChange::CreateUpload {
        options,
        is_encrypted,
        initiator,
        bucket: any(),
        upload: any(),
        key: any(),
        headers: any(),
        tags: any(),
        checksum: any(),
        lock: any(),
    };
    let plain = released("OwnerChange 11 CreateUpload");
    check(&plain, 1, create(none(), false, None));
    check(&released("OwnerChange 82 CreateUploadBy"), 2, create(none(), false, Some(any())));
    check(&released("OwnerChange 86 CreateUploadWith"), 2, create(any(), true, Some(any())));
    // Tag 86, five empty options, encrypted, no initiator.
    let only_encrypted = [&[86, 0, 0, 0, 0, 0, 1, 0], &plain[1..]].concat();
    check(&only_encrypted, 2, create(none(), true, None));

    let part = |sealed_key| OwnerChange::PutPart {
        sealed_key,
        bucket: any(),
        key: any(),
        upload: any(),
        part: any(),
        quota_bytes: any(),
    };
    check(&released("OwnerChange 12 PutPart"), 1, part(None));
    check(&released("OwnerChange 92 PutSealedPart"), 2, part(Some(any())));
}

#[test]
fn trees_keep_their_bytes() {
    let tree = |origin| OwnerChange::Tree { origin, bucket: any(), author: any(), quota_bytes: any(), change: any() };
    let shared = |team| PathOrigin::Shared { team, folder: any() };
    check(&released("OwnerChange 16 Tree"), 1, tree(PathOrigin::Root));
    check(&released("OwnerChange 36 TreeBelow"), 1, tree(PathOrigin::Below(any())));
    check(&released("OwnerChange 60 TreeShared"), 1, tree(shared(None)));
    check(&released("OwnerChange 150 TreeThroughTeam"), 3, tree(shared(Some(any()))));
}

#[test]
fn commands_keep_their_bytes_at_each_level() {
    let check_at = |level, change: &Change, name, needed_level| {
        let plain = Command::new(any(), any(), change.clone());
        let mut command = Command { latest_ms: any(), event_request: any(), ..plain };
        command.fit_to_level(Level(level));
        let head = [&[0xAA; 16][..], &[0], &encode(&command.time_ms, Level::FIRST)].concat();
        check(&[head, released(name)].concat(), needed_level, command);
    };
    let owner = Change::Owner { owner: any(), change: any() };
    check_at(2, &owner, "Change 2 Owner", 1);
    check_at(3, &owner, "Change 4 DatedOwner", 3);
    check_at(4, &owner, "Change 5 RequestedOwner", 4);
    let system = Change::System(any());
    check_at(3, &system, "Change 1 System", 1);
    check_at(4, &system, "Change 6 DatedSystem", 4);
    check_at(4, &Change::Group { group: any(), change: any() }, "Change 3 Group", 1);
}

#[test]
fn a_command_with_the_bytes_of_other_ranges_has_a_tag_of_its_own() {
    let plain = Command::new(any(), 9, Change::Owner { owner: any(), change: OwnerChange::ForgetUsage });
    let head = [&[0xAA; 16][..], &[0, 9, 7], &5_u64.to_be_bytes()].concat();
    let command = Command { other_ranges_bytes: Some(3), ..plain };
    check(&[&head[..], &[0, 0, 3, 121]].concat(), 4, command.clone());
    check(&[&head[..], &[1, 10, 0, 3, 121]].concat(), 4, Command { latest_ms: Some(10), ..command });
}

#[test]
fn only_a_payload_that_has_moved_has_a_new_tag() {
    let blob = super::blob();
    let id = &blob.as_bytes()[..];
    check(&[&[1][..], id].concat(), 1, Content::Inline { blob, written_as: None });
    check(&[&[6][..], id, id].concat(), 4, Content::Inline { blob, written_as: Some(blob) });
    let new = NewContent::inline(blob, Bytes::from_static(b"p"));
    check(&[&[1, 1][..], id, &[1, b'p']].concat(), 1, new.clone());
    let renamed = NewContent { content: Content::Inline { blob, written_as: Some(blob) }, ..new };
    check(&[&[1, 8][..], id, id, &[1, b'p']].concat(), 4, renamed);
}

#[test]
fn a_command_needs_the_highest_level_of_the_values_in_it() {
    let level = |change| Command::new(any(), any(), Change::Owner { owner: any(), change }).needed_level().0;
    let set = |setting| OwnerChange::SetBucketSetting { bucket: any(), setting };
    assert_eq!(level(set(BucketSetting::OwnershipControls(Ownership::BucketOwnerEnforced))), 1);
    assert_eq!(level(set(BucketSetting::OwnershipControls(Ownership::ObjectWriter))), 2);
    assert_eq!(level(set(BucketSetting::Acl(None))), 2);

    let put = PutObject { condition: WriteCondition::MustDiffer(Vec::new()), ..any() };
    assert_eq!(level(OwnerChange::put_object(put)), 3);
    let options = VersionOptions { origin: Some(Origin { id: OriginId::Alias(any()), ..any() }), ..any() };
    assert_eq!(level(OwnerChange::CopyObject { options, copy: any() }), 3);
    let deletes = vec![any(), DeleteObject { version: VersionSelector::Alias(any()), ..any() }];
    assert_eq!(level(OwnerChange::DeleteObjects { bucket: any(), deletes, bypass_governance: false }), 3);
}

#[test]
fn only_a_compressed_blob_has_a_new_tag() {
    let blob = super::blob();
    let id = &blob.as_bytes()[..];
    let compression = Some(Compression { plain_prefix_bytes: 2, compressed_bytes: 7 });
    check(
        &[&[2][..], id, &[4]].concat(),
        1,
        Content::Blob { blob, chunk_bytes: 4, compression: None, written_as: None },
    );
    check(
        &[&[4][..], id, &[4, 2, 7]].concat(),
        4,
        Content::Blob { blob, chunk_bytes: 4, compression, written_as: None },
    );
    let copied = Content::Blob { blob, chunk_bytes: 4, compression: None, written_as: Some(blob) };
    check(&[&[7][..], id, &[4, 0], id].concat(), 4, copied);
    let new = NewContent::in_volume(blob, 9, 4);
    check(&[&[9, 2][..], id, &[4, 0]].concat(), 1, new.clone());
    check(&[&[9, 5][..], id, &[4, 2, 7, 0]].concat(), 4, new.with_compression(compression));
}

#[test]
fn only_a_seal_has_a_new_tag_among_customer_keys() {
    use crate::object::{CustomerKeyCheck, CustomerKeyRecord};

    let key_check: CustomerKeyCheck = any();
    check(&encode(&Some(key_check), Level::FIRST), 1, CustomerKeyRecord::Check(key_check));
    check(&encode(&None::<CustomerKeyCheck>, Level::FIRST), 1, CustomerKeyRecord::None);
    check(&[2, 1, b's'], 4, CustomerKeyRecord::MinioSeal { seal: "s".into() });
}

#[test]
fn every_command_with_a_compressed_blob_needs_level_4() {
    let mut commands = Command::samples();
    commands.retain(|command| format!("{command:?}").contains("compression: Some"));
    assert!(!commands.is_empty());
    for command in commands {
        assert!(command.needed_level() >= Level(4), "{command:?}");
    }
}

#[test]
fn no_command_needs_a_level_that_this_release_lacks() {
    assert!(Command::samples().iter().all(|command| command.needed_level() <= Level::NEWEST));
}
