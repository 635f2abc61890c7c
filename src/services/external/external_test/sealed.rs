//! Tests a sealed object from its import to the restore of a backup. The test encrypts the object itself.

use std::collections::HashSet;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, stream};
use onggi_cluster::backup::Backups;
use onggi_cluster::data::{ExternalSource, ExternalStream, ReadPurpose};
use onggi_cluster::id::UserId;
use onggi_cluster::metadata::backup::{Pack, PackPayloads, ReferencedBlob};
use onggi_cluster::metadata::object::ETag;
use onggi_cluster::metadata::object::command::VersionSelector;
use onggi_minio_data::{Sealed, StoredPart};
use onggi_types::format::{Level, Record};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use ring::hmac;

use super::{BYTES, Store, data, object, start, target, whole};
use crate::external::{CopyResult, ExternalPart, ImportEncryption, NewObject};
use crate::objects::encryption::CustomerKey;
use crate::{Principal, Services};

const CLIENT_KEY: [u8; 32] = [3; 32];
const OBJECT_KEY: [u8; 32] = [4; 32];
const PACKAGE_BYTES: usize = 64 << 10;
/// The first part has two packages.
const PARTS: [(u16, Range<u64>); 2] = [(1, 0..70_000), (5, 70_000..BYTES)];

struct Ciphertext(Bytes);

impl ExternalSource for Ciphertext {
    fn read(&self, _locator: &Bytes, range: Range<u64>, _purpose: ReadPurpose) -> ExternalStream {
        stream::iter([Ok(self.0.slice(range.start as usize..range.end as usize))]).boxed()
    }
}

/// Encrypts in the format DARE 2.0, with the key that is derived from `parent` and `context`.
fn encrypt(parent: &[u8], context: &[u8], plain: &[u8]) -> Vec<u8> {
    let key = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, parent), context);
    let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, key.as_ref()).unwrap());
    let mut stored = Vec::new();
    for (number, payload) in plain.chunks(PACKAGE_BYTES).enumerate() {
        let [low, high] = ((payload.len() - 1) as u16).to_le_bytes();
        let header = [0x20, 0, low, high];
        let mut nonce = [0; 12];
        nonce[0] = if (number + 1) * PACKAGE_BYTES >= plain.len() { 0x80 } else { 0 };
        stored.extend(header);
        stored.extend(nonce);
        nonce[8] = number as u8;
        let mut payload = payload.to_vec();
        key.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(header), &mut payload).unwrap();
        stored.extend(payload);
    }
    stored
}

/// Returns the object, and its stored bytes.
fn sealed_object() -> (NewObject, Bytes) {
    let mut ciphertext = Vec::new();
    let mut stored_parts = Vec::new();
    let mut parts = Vec::new();
    for (number, range) in PARTS {
        let bytes = range.end - range.start;
        let stored = encrypt(&OBJECT_KEY, &u32::from(number).to_le_bytes(), &data(range));
        let stored_bytes = stored.len() as u64;
        stored_parts.push(StoredPart { number: number.into(), stored_bytes, bytes, index: Vec::new() });
        parts.push(ExternalPart { number, bytes, checksum: None });
        ciphertext.extend(stored);
    }
    let sealed = Sealed {
        path: "photos/a".to_owned(),
        iv: b"iv".to_vec(),
        sealed_key: encrypt(&CLIENT_KEY, b"ivSSE-CDAREv2-HMAC-SHA256photos/a", &OBJECT_KEY),
        has_part_keys: true,
        is_compressed: false,
        parts: stored_parts,
        checksum: Vec::new(),
        etag: String::new(),
    };
    let encryption = ImportEncryption::Sealed(Box::new(sealed));
    let etag = ETag { md5: [1; 16], parts: Some(2) };
    (NewObject { etag, is_etag_md5: false, encryption, parts, ..object() }, ciphertext.into())
}

async fn check_reads(services: &Services, principal: &Principal) {
    let mut found = services.objects.find(principal, &target("a"), VersionSelector::Latest).await.unwrap();
    assert!(services.objects.read(&found, 0..BYTES).await.is_err());
    assert!(found.unlock(Some(CustomerKey::new(&[9; 32]))).is_err());
    found.unlock(Some(CustomerKey::new(&CLIENT_KEY))).unwrap();
    for range in [0..BYTES, 5..6, 65_000..71_000, 70_000..BYTES] {
        let read = whole(services.objects.read(&found, range.clone()).await.unwrap()).await;
        assert!(read == data(range.clone()), "{range:?}");
    }
}

async fn packs_of(backups: &Backups, user: Option<UserId>) -> Vec<(Pack, PackPayloads)> {
    let mut packs = backups.packs(user).await.unwrap();
    let mut all = Vec::new();
    while let Some(next) = packs.next(&HashSet::new()).await.unwrap() {
        let (records, payloads) = next.files.unwrap();
        all.push((Pack::from_bytes(&records).unwrap(), PackPayloads::from_bytes(&payloads).unwrap()));
    }
    all
}

/// Restores the accounts and the data of one user.
async fn restore(from: &Backups, to: &Backups, user: UserId) {
    to.begin(1).await.unwrap();
    let packs = packs_of(from, Some(user)).await;
    for row in packs.iter().flat_map(|(pack, _)| &pack.rows) {
        for blob in ReferencedBlob::all_in(row).unwrap() {
            to.put_blob(1, blob, from.read_blob(blob, 0..blob.stored_bytes())).await.unwrap();
        }
    }
    for (pack, payloads) in packs {
        to.put_records(1, user, pack, payloads).await.unwrap();
    }
    for (pack, _) in packs_of(from, None).await {
        to.put_accounts(1, pack, true).await.unwrap();
    }
    to.restore_bucket_names(1, user).await.unwrap();
    to.finish(1).await.unwrap();
}

#[tokio::test]
async fn a_sealed_object_is_read_from_the_source_from_its_copy_and_from_a_restored_backup() {
    let (object, ciphertext) = sealed_object();
    let store = Store::with("a", object).await;
    store.services.external.source().set(Arc::new(Ciphertext(ciphertext)));
    for _ in PARTS {
        check_reads(&store.services, &store.principal).await;
        assert_eq!(store.copy_first().await, CopyResult::Copied);
    }
    // This source has other bytes.
    store.services.external.source().set(store.source.clone());
    check_reads(&store.services, &store.principal).await;

    let (cluster, restored) = start(store.source.clone()).await;
    cluster.metadata().require_level(Level::NEWEST).await.unwrap();
    let user = store.principal.user;
    restore(&store.services.backups, &restored.backups, user).await;
    let identity = &restored.identity;
    let principal = identity.credentials(&identity.drive_key(user).access_key).await.unwrap().principal;
    check_reads(&restored, &principal).await;
}
