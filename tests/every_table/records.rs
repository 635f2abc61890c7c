//! All records of a store and the bytes that they reference, in a form that can be compared between clusters.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use bytes::Bytes;
use futures::TryStreamExt;
use md5::{Digest, Md5};
use onggi_cluster::Route;
use onggi_cluster::id::{BlobId, GroupId, OwnerKey};
use onggi_cluster::metadata::account::{self, AccessKeyRecord, PasswordRecord, UserRecord};
use onggi_cluster::metadata::bucket::{BucketPolicyRecord, BucketRecord};
use onggi_cluster::metadata::bucket_range::query::range_ids;
use onggi_cluster::metadata::contents::ReferencingRecord;
use onggi_cluster::metadata::key::table::{Regions, Table};
use onggi_cluster::metadata::key::{
    self, BucketKey, BucketSpace, GroupSpace, Key, OwnerSpace, OwnerTableKey, Referent, ReplicationKey, SystemKey,
    SystemSpace, TreeKey,
};
use onggi_cluster::metadata::membership::partition_map::PartitionMap;
use onggi_cluster::metadata::notification::EventCounts;
use onggi_cluster::metadata::object::{Content, VersionKind, VersionRecord};
use onggi_cluster::metadata::remote::RemoteRecord;
use onggi_cluster::metadata::replication::OutboxCounts;
use onggi_cluster::metadata::secret_box::SecretBox;
use onggi_cluster::metadata::upload;
use onggi_cluster::metadata::view::{KeyRange, MetadataView, record};
use onggi_types::format::{Level, Record};

use crate::store::Store;
use crate::{accounts, buckets};

pub struct Row {
    pub group: GroupId,
    pub key: Key,
    /// The value without what differs between clusters: the volumes of blobs, the last error of a receiver, and the
    /// version of a key range's settings.
    pub value: Bytes,
    /// The size of the contents that the record references.
    pub bytes: u64,
    pub is_in_blobs: bool,
    /// The record's own chunked blobs without their volumes, each with the bytes that it saves if it is compressed.
    pub blobs: Vec<(BlobId, Option<u64>)>,
    /// The MD5 of those contents, or why they cannot be read.
    contents: String,
}

impl Row {
    pub fn table(&self) -> &'static Table {
        self.key.table()
    }

    pub fn savings(&self) -> impl Iterator<Item = (BlobId, u64)> {
        self.blobs.iter().filter_map(|(blob, saved)| Some((*blob, (*saved)?)))
    }
}

/// The records by their stored keys, from which the volumes of blobs are removed too.
pub struct Records(BTreeMap<Vec<u8>, Row>);

impl Records {
    pub fn entries(&self) -> impl Iterator<Item = (&Vec<u8>, &Row)> {
        self.0.iter()
    }

    pub fn rows(&self) -> impl Iterator<Item = &Row> {
        self.0.values()
    }

    pub fn tables(&self) -> impl Iterator<Item = &'static str> {
        self.rows().map(|row| row.table().name)
    }

    /// Returns the MD5 of the contents of each object, by its name.
    pub fn objects(&self) -> BTreeMap<String, String> {
        let mut objects = BTreeMap::new();
        for row in self.rows() {
            if let Key::Bucket(_, BucketKey::Object { key }) = &row.key {
                assert_eq!(objects.insert(key.clone(), row.contents.clone()), None, "`{key}` exists twice");
            }
        }
        objects
    }

    pub fn has(&self, key: &[u8]) -> bool {
        self.0.contains_key(key)
    }

    pub fn retain(&mut self, keep: impl Fn(&[u8]) -> bool) {
        self.0.retain(|key, _| keep(key));
    }
}

/// Describes the records that differ, in the tables that are compared.
pub fn differences(before: &Records, after: &Records, is_compared: impl Fn(&Table) -> bool) -> Vec<String> {
    let mut found = Vec::new();
    for (key, old) in before.entries().filter(|(_, row)| is_compared(row.table())) {
        match after.0.get(key) {
            None => found.push(format!("missing: {:?}", old.key)),
            Some(new) if new.value != old.value => found.push(format!("changed: {:?}", old.key)),
            Some(new) if new.contents != old.contents => found.push(format!("{:?}: {}", old.key, new.contents)),
            Some(_) => {}
        }
    }
    let added = after.entries().filter(|(key, row)| is_compared(row.table()) && !before.has(key));
    found.extend(added.map(|(_, row)| format!("added: {:?}", row.key)));
    found
}

#[track_caller]
pub fn assert_same(before: &Records, after: &Records, is_compared: impl Fn(&Table) -> bool) {
    let unreadable: Vec<&Key> = before.rows().filter(|row| row.contents.contains(' ')).map(|row| &row.key).collect();
    assert!(unreadable.is_empty(), "{unreadable:#?}");
    let found = differences(before, after, is_compared);
    assert!(found.is_empty(), "{found:#?}");
}

impl Store {
    pub async fn records(&self) -> Records {
        let mut stored = self.scan(Route::System, GroupId::SYSTEM, SystemSpace.all()).await;
        let map: PartitionMap = self.read_system(|view| record(view, &SystemSpace.partition_map())).await.unwrap();
        for partition in map.partitions() {
            let owners = map.range_of(partition.group).unwrap();
            let range = OwnerSpace::owners_between(owners.first, owners.last);
            stored.extend(self.scan(Route::Owner(owners.first), partition.group, range).await);
        }
        let mut rows = BTreeMap::new();
        for (group, mut key, value) in stored {
            if let Key::Owner(owner, OwnerTableKey::Reference(Referent::Blob(blob))) = key::parse(&key).unwrap() {
                key = OwnerSpace(owner).reference(&Referent::Blob(blob.without_volume()));
            }
            let row = self.row(group, &key, value).await;
            rows.insert(key, row);
        }
        Records(rows)
    }

    /// Returns the records of a range, and those that the group keeps about itself.
    async fn scan(&self, route: Route, group: GroupId, range: KeyRange) -> Vec<(GroupId, Vec<u8>, Bytes)> {
        let read = move |view: &dyn MetadataView| {
            let mut rows = Vec::new();
            for range in [&range, &GroupSpace(group).all()] {
                view.scan(range.bounds(), &mut |key, value| {
                    rows.push((group, key.to_vec(), Bytes::copy_from_slice(value)));
                    ControlFlow::Continue(())
                })?;
            }
            Ok(rows)
        };
        self.cluster.metadata().read(route, read).await.unwrap()
    }

    async fn row(&self, group: GroupId, stored_key: &[u8], value: Bytes) -> Row {
        let key = key::parse(stored_key).unwrap();
        let value = match key {
            Key::Owner(_, OwnerTableKey::EventCounts { .. }) => {
                EventCounts { problem: String::new(), ..Record::from_bytes(&value).unwrap() }.to_bytes()
            }
            Key::Bucket(_, BucketKey::Replication(ReplicationKey::Counts(_))) => {
                OutboxCounts { refusal: String::new(), ..Record::from_bytes(&value).unwrap() }.to_bytes()
            }
            // The sender renews it.
            Key::Bucket(_, BucketKey::Replication(ReplicationKey::MirrorLease)) => Bytes::new(),
            // A restore makes every remote read-only.
            Key::System(SystemKey::Remote(_)) => {
                RemoteRecord { is_read_only: true, ..Record::from_bytes(&value).unwrap() }.to_bytes()
            }
            Key::Bucket(_, BucketKey::Bucket) => {
                let mut bucket = BucketRecord::from_bytes(&value).unwrap();
                if let Some(range) = &mut bucket.range {
                    range.shared.version = 0;
                    range.confirmed_version = 0;
                }
                bucket.to_bytes_at(Level::NEWEST)
            }
            _ => value,
        };
        let mut row =
            Row { group, key, value, bytes: 0, is_in_blobs: false, blobs: Vec::new(), contents: String::new() };
        let Some(mut naming) = ReferencingRecord::read(stored_key, &row.value).unwrap() else { return row };
        for (content, bytes) in naming.contents() {
            if let Content::Blob { blob, compression, .. } = *content {
                row.blobs.push((blob.without_volume(), compression.map(|compression| compression.saved_bytes(bytes))));
            }
        }
        let Some((content, bytes)) = naming.content() else { return row };
        let pieces = self.pieces(OwnerSpace::owner_of(stored_key).unwrap(), content, bytes).await;
        row.bytes = bytes;
        row.is_in_blobs = pieces.iter().any(|(content, _)| matches!(content, Content::Blob { .. }));
        row.contents = self.digest(&pieces).await.unwrap_or_else(|error| format!("cannot be read: {error}"));
        if let Content::Blob { blob, .. } = content {
            *blob = blob.without_volume();
        }
        // A backup has no tiers.
        if let ReferencingRecord::Version(version) = &mut naming {
            version.forget_tier();
        }
        row.value = naming.to_bytes_at(Level::NEWEST);
        row
    }

    async fn pieces(&self, owner: OwnerKey, content: &Content, bytes: u64) -> Vec<(Content, u64)> {
        let Content::Parts { bucket, upload } = *content else { return vec![(content.clone(), bytes)] };
        let read = move |view: &dyn MetadataView| upload::query::parts(view, owner, bucket, upload, 0, usize::MAX);
        let parts = self.cluster.metadata().read(Route::Owner(owner), read).await.unwrap();
        parts.into_iter().map(|part| (part.content, part.bytes)).collect()
    }

    async fn digest(&self, pieces: &[(Content, u64)]) -> onggi_cluster::Result<String> {
        let mut md5 = Md5::new();
        for (content, bytes) in pieces {
            if let Some(reason) = content.left_out() {
                md5.update(reason);
                continue;
            }
            let read: Vec<Bytes> = self.cluster.data().read(content, *bytes, 0..*bytes).try_collect().await?;
            read.iter().for_each(|piece| md5.update(piece));
        }
        Ok(hex::encode(md5.finalize()))
    }

    /// Describes what this region has of Ann's account, her replicated bucket and her drive, in a form that is the same
    /// in every region. Each fact begins with the name of its table.
    pub async fn sent_to_regions(&self) -> BTreeSet<String> {
        let mut facts = BTreeSet::new();
        let Some(ann) = self.user("ann").await else { return facts };
        let mut spaces = Vec::new();
        for name in [buckets::REPLICATED, "ann--drive"] {
            let Some((_, bucket)) = self.cluster.metadata().find_bucket(ann, name).await.unwrap() else { continue };
            let home = bucket.id;
            for range in self.read_system(move |view| range_ids(view, ann, home)).await {
                spaces.push(BucketSpace::for_user(ann, range));
            }
        }
        let secrets = SecretBox::new(&hex::decode(self.master_key().trim()).unwrap().as_chunks().0[0]);
        let has_factor = self.read_system(move |view| account::factor::needs_second_factor(view, ann)).await;
        for row in self.records().await.rows() {
            if !matches!(row.table().regions, Regions::Account | Regions::Sent) {
                continue;
            }
            let fact = match &row.key {
                Key::System(SystemKey::User(user) | SystemKey::Password(user)) if *user != ann => continue,
                Key::System(SystemKey::User(_)) => {
                    let UserRecord { name, enabled, quota_bytes, .. } = Record::from_bytes(&row.value).unwrap();
                    format!("{name} {enabled} {quota_bytes:?}")
                }
                Key::System(SystemKey::Password(_)) => {
                    let hash = PasswordRecord::from_bytes(&row.value).unwrap().hash;
                    // A region that does not know about second factors must not accept the password alone.
                    format!("signs in alone: {}", hash == accounts::password() && !has_factor)
                }
                Key::System(SystemKey::AccessKey { access_key }) => {
                    let key = AccessKeyRecord::from_bytes(&row.value).unwrap();
                    if key.user != ann {
                        continue;
                    }
                    format!("{access_key} {} {:?}", key.enabled, secrets.open(access_key, &key.sealed_secret).unwrap())
                }
                Key::Bucket(space, _) if !spaces.contains(space) => continue,
                Key::Bucket(_, key) => describe_in_bucket(key, row),
                key => panic!("how is {key:?} compared between regions?"),
            };
            facts.insert(format!("{} {fact}", row.table().name));
        }
        facts
    }
}

fn describe_in_bucket(key: &BucketKey, row: &Row) -> String {
    match key {
        BucketKey::Bucket => {
            let BucketRecord { name, versioning, tags, cors, .. } = Record::from_bytes(&row.value).unwrap();
            format!("{name} {versioning:?} {tags:?} {cors:?}")
        }
        BucketKey::Policy => {
            let document = BucketPolicyRecord::from_bytes(&row.value).unwrap().document;
            format!("allows reading: {}", document.contains("s3:GetObject"))
        }
        BucketKey::Lifecycle | BucketKey::Alias { .. } => format!("{key:?} {:?}", row.value),
        BucketKey::Object { .. } | BucketKey::Version { .. } => {
            let VersionRecord { version, modified_ms, kind, .. } = Record::from_bytes(&row.value).unwrap();
            let object = match kind {
                VersionKind::Object(object) => Some((object.etag, object.headers, object.tags)),
                VersionKind::DeleteMarker => None,
            };
            format!("{key:?} {version} {modified_ms} {object:?} {}", row.contents)
        }
        BucketKey::Tree(TreeKey::Entry { name, .. }) => format!("{name} {}", row.contents),
        _ => panic!("how is {key:?} compared between regions?"),
    }
}
