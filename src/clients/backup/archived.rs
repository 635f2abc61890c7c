//! Finds the blobs that a backup does not need, because a restored version has its bytes both on a tier and in a local copy.
//! The backup takes the copy, and the bytes on the tier only if the copy cannot be read.
//!
//! Invariant: a blob is left out only if every record that refers to it has the same bytes elsewhere in the backup.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use anyhow::Result;
use futures::{StreamExt, TryStreamExt, stream};
use onggi_admin_wire::message::backup::blob_text;
use onggi_metadata::backup::StoredRow;
use onggi_metadata::contents::ReferencingRecord;
use onggi_metadata::id::{BlobId, OwnerKey, UploadId};
use onggi_metadata::key::{self, BucketKey, BucketSpace, Key, OwnerSpace};
use onggi_metadata::object::Content;

use crate::JOBS;
use crate::repository::Repository;

/// What a content refers to.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Body {
    Blob(BlobId),
    Parts(BucketSpace, UploadId),
}

impl Body {
    fn new(owner: OwnerKey, content: &Content) -> Option<Self> {
        match *content {
            Content::Blob { blob, .. } => Some(Self::Blob(blob)),
            Content::Parts { bucket, upload } => Some(Self::Parts(BucketSpace::new(owner, bucket), upload)),
            Content::Empty | Content::Inline { .. } | Content::External { .. } => None,
        }
    }
}

/// What one record refers to.
enum Reference {
    /// A part of this upload is in this blob.
    Part(Body, BlobId),
    /// The content and the archived content of a restored version.
    Restored(Body, Body),
    Read(Vec<Body>),
}

impl Reference {
    fn from_row(row: &StoredRow) -> Result<Option<Self>> {
        let Some(owner) = OwnerSpace::owner_of(&row.key) else { return Ok(None) };
        let Some(mut record) = ReferencingRecord::read(&row.key, &row.value)? else { return Ok(None) };
        let is_restored = is_restored(&record);
        let bodies: Vec<Body> =
            record.contents().into_iter().filter_map(|(content, _)| Body::new(owner, content)).collect();
        Ok(Some(match (key::parse(&row.key)?, bodies.as_slice()) {
            (Key::Bucket(space, BucketKey::Part { upload, .. }), &[Body::Blob(blob)]) => {
                Self::Part(Body::Parts(space, upload), blob)
            }
            (_, &[content, archived]) if is_restored => Self::Restored(content, archived),
            _ => Self::Read(bodies),
        }))
    }
}

/// The references to the bodies of restored versions, and to their parts.
#[derive(Default)]
struct References {
    read: BTreeSet<Body>,
    /// The content and the archived content of each restored version.
    restored: Vec<(Body, Body)>,
    parts: BTreeMap<Body, Vec<BlobId>>,
}

impl References {
    fn names(&self, body: Body) -> Vec<String> {
        let name = |blob: &BlobId| blob_text(blob.without_volume());
        match body {
            Body::Blob(blob) => vec![name(&blob)],
            Body::Parts(..) => self.parts.get(&body).into_iter().flatten().map(name).collect(),
        }
    }

    fn unneeded(mut self, unreadable: &HashSet<String>) -> BTreeSet<String> {
        let mut unread = BTreeSet::new();
        for (content, archived) in std::mem::take(&mut self.restored) {
            let is_lost = |body| self.names(body).iter().any(|name| unreadable.contains(name));
            let needed = match (is_lost(content), is_lost(archived)) {
                (false, _) => &[content][..],
                (true, false) => &[archived],
                (true, true) => &[content, archived],
            };
            self.read.extend(needed);
            unread.extend([content, archived]);
        }
        unread.retain(|body| !self.read.contains(body));
        let mut unneeded: BTreeSet<String> = unread.iter().flat_map(|body| self.names(*body)).collect();
        // The parts of an upload in progress have no record that reads them.
        for body in self.read.iter().chain(self.parts.keys().filter(|body| !unread.contains(*body))) {
            for name in self.names(*body) {
                unneeded.remove(&name);
            }
        }
        unneeded
    }
}

fn is_restored(record: &ReferencingRecord) -> bool {
    matches!(record, ReferencingRecord::Version(version) if version.archived().is_some())
}

pub fn has_restored_version(rows: &[StoredRow]) -> Result<bool> {
    for row in rows {
        if ReferencingRecord::read(&row.key, &row.value)?.as_ref().is_some_and(is_restored) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the names of the blobs that a backup with these packs, which are all packs of a user, can leave out.
/// `unreadable` names the blobs that the cluster could not deliver.
pub async fn unneeded_blobs(
    repository: &Repository,
    packs: &[String],
    unreadable: &HashSet<String>,
) -> Result<BTreeSet<String>> {
    // The packs are read up to three times, because the references of all other records would not fit into memory.
    let mut references = References::default();
    visit_references(repository, packs, |reference| {
        if let Reference::Restored(content, archived) = reference {
            references.restored.push((content, archived));
        }
    })
    .await?;
    let mut bodies: BTreeSet<Body> = references.restored.iter().flat_map(|pair| <[Body; 2]>::from(*pair)).collect();
    if bodies.iter().any(|body| matches!(body, Body::Parts(..))) {
        visit_references(repository, packs, |reference| {
            if let Reference::Part(upload, blob) = reference
                && bodies.contains(&upload)
            {
                bodies.insert(Body::Blob(blob));
            }
        })
        .await?;
    }
    visit_references(repository, packs, |reference| match reference {
        Reference::Part(upload, blob) if bodies.contains(&Body::Blob(blob)) => {
            references.parts.entry(upload).or_default().push(blob);
        }
        Reference::Read(read) => references.read.extend(read.into_iter().filter(|body| bodies.contains(body))),
        Reference::Part(..) | Reference::Restored(..) => {}
    })
    .await?;
    Ok(references.unneeded(unreadable))
}

async fn visit_references(repository: &Repository, packs: &[String], mut visit: impl FnMut(Reference)) -> Result<()> {
    let mut pack_rows = stream::iter(packs).map(|pack| repository.pack_rows(pack)).buffered(JOBS);
    while let Some(rows) = pack_rows.try_next().await? {
        for row in &rows {
            Reference::from_row(row)?.into_iter().for_each(&mut visit);
        }
    }
    Ok(())
}
