//! An object as a mirror has it: its headers with the id of its version, and how it is found and recognised there.

use std::fmt::Write;

use onggi_cluster::remote::{
    ListOptions, PutOptions, ReadOptions, RemoteErrorKind, RemoteHead, RemoteResult, RemoteStore,
};
use onggi_metadata::id::VersionId;
use onggi_metadata::object::{ETag, ObjectHeaders, ObjectRecord, Pairs, VersionKind, VersionRecord};

/// The user metadata that says which version an object at the remote is.
const STAMP: &str = "onggi-version";
const STAMP_VALUE_BYTES: usize = 32;

/// The limit of S3 for user metadata. Some stores count the prefix of each header.
const METADATA_BYTES_MAX: usize = 2048;
const METADATA_PREFIX_BYTES: usize = "x-amz-meta-".len();

/// What the remote has under a key.
pub enum Found {
    Nothing,
    Object(Box<RemoteHead>),
    /// The remote answers for another key, as some stores do for `a/b` when they are asked for `a//b`.
    OtherKey,
}

/// How an object at the remote compares with a version, apart from their tags.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Likeness {
    Same,
    /// The remote's object has the same size, and no stamp that would tell.
    Unknown,
    Different,
}

#[derive(Clone, Copy)]
pub struct Mirrored<'a> {
    pub version: &'a VersionRecord,
    pub object: &'a ObjectRecord,
}

impl<'a> Mirrored<'a> {
    /// Returns `None` for a delete marker.
    pub fn new(version: &'a VersionRecord) -> Option<Self> {
        match &version.kind {
            VersionKind::Object(object) => Some(Self { version, object }),
            VersionKind::DeleteMarker => None,
        }
    }

    pub fn put_options(self) -> PutOptions {
        let mut headers = without_stamp(&self.object.headers);
        if self.has_room_for_stamp() {
            headers.user_metadata.push((STAMP.to_owned(), self.version.version.to_string()));
        }
        PutOptions { headers, tags: self.object.tags.clone(), ..PutOptions::default() }
    }

    pub fn has_room_for_stamp(self) -> bool {
        let own = self.object.headers.user_metadata.iter().filter(|(name, _)| name != STAMP);
        let own_bytes: usize = own.map(|(name, value)| METADATA_PREFIX_BYTES + name.len() + value.len()).sum();
        own_bytes + METADATA_PREFIX_BYTES + STAMP.len() + STAMP_VALUE_BYTES <= METADATA_BYTES_MAX
    }

    pub fn likeness(self, head: &RemoteHead) -> Likeness {
        let stamp = stamp_of(&head.headers);
        if head.bytes != self.object.bytes {
            return Likeness::Different;
        }
        if stamp == Some(self.version.version) {
            return Likeness::Same;
        }
        // An object that came from a mirror is compared by its contents, so that mirrors in a circle come to rest.
        let may_be_copy = stamp.is_none() || stamp_of(&self.object.headers).is_some();
        let has_same_etag = head.etag.eq_ignore_ascii_case(&etag_text(self.object.etag));
        if may_be_copy && has_same_etag && self.has_headers(&head.headers) {
            return Likeness::Same;
        }
        let are_md5s = self.object.etag.parts.is_none() && !head.etag.contains('-') && !head.is_encrypted;
        if stamp.is_some() || (are_md5s && !has_same_etag) { Likeness::Different } else { Likeness::Unknown }
    }

    fn has_headers(self, remote: &ObjectHeaders) -> bool {
        let own = without_stamp(&self.object.headers);
        let mut remote = without_stamp(remote);
        if own.content_type.is_none() {
            // The remote has chosen its default.
            remote.content_type = None;
        }
        own == remote
    }

    /// Returns whether the remote's object has other tags. A remote without tags never has.
    pub async fn has_other_tags(self, store: &dyn RemoteStore, key: &str) -> RemoteResult<bool> {
        if self.object.tags.is_empty() && self.version.replication.tags_clock == 0 {
            return Ok(false);
        }
        match store.tags(key, None).await {
            Ok(tags) => Ok(sorted(tags) != sorted(self.object.tags.clone())),
            Err(error) if error.kind == RemoteErrorKind::Unsupported => Ok(false),
            Err(error) => Err(error),
        }
    }
}

pub fn stamp_of(headers: &ObjectHeaders) -> Option<VersionId> {
    let (_, value) = headers.user_metadata.iter().find(|(name, _)| name == STAMP)?;
    VersionId::parse(value)
}

fn without_stamp(headers: &ObjectHeaders) -> ObjectHeaders {
    let own = headers.user_metadata.iter().filter(|(name, _)| name != STAMP);
    ObjectHeaders { user_metadata: sorted(own.cloned().collect()), ..headers.clone() }
}

fn sorted(mut pairs: Pairs) -> Pairs {
    pairs.sort();
    pairs
}

fn etag_text(etag: ETag) -> String {
    let mut text = format!("{:032x}", u128::from_be_bytes(etag.md5));
    if let Some(parts) = etag.parts {
        // Writing to a string cannot fail.
        let _ = write!(text, "-{parts}");
    }
    text
}

/// Returns whether a store that treats keys as paths would follow this key out of the remote's prefix.
pub fn has_dot_segment(key: &str) -> bool {
    key.split(['/', '\\']).any(|segment| matches!(segment, "." | ".."))
}

/// Returns whether a store that treats keys as paths would store this key under another one.
pub fn may_be_rewritten(key: &str) -> bool {
    key.starts_with('/') || key.contains("//") || key.contains('\\')
}

/// Returns the other key under which such a store would store this one: `a/b` for `/a//b` and for `a\b`.
pub fn namesake(key: &str) -> Option<String> {
    let mut path = key.split(['/', '\\']).filter(|segment| !segment.is_empty()).collect::<Vec<_>>().join("/");
    if key.ends_with(['/', '\\']) {
        path.push('/');
    }
    (path != key).then_some(path)
}

/// Returns whether the remote lists exactly this key.
pub async fn is_listed(store: &dyn RemoteStore, key: &str) -> RemoteResult<bool> {
    let options = ListOptions { prefix: key.to_owned(), limit: Some(10), ..ListOptions::default() };
    Ok(store.list(&options).await?.objects.iter().any(|listed| listed.key == key))
}

pub async fn find(store: &dyn RemoteStore, key: &str) -> RemoteResult<Found> {
    if has_dot_segment(key) {
        return Ok(Found::OtherKey);
    }
    let head = match store.head(key, &ReadOptions::default()).await {
        Ok(head) => head,
        Err(error) if error.kind == RemoteErrorKind::NotFound => return Ok(Found::Nothing),
        Err(error) => return Err(error),
    };
    if may_be_rewritten(key) && !is_listed(store, key).await? {
        return Ok(Found::OtherKey);
    }
    // Some stores answer for every folder that has objects.
    if key.ends_with('/') && stamp_of(&head.headers).is_none() && !is_listed(store, key).await? {
        return Ok(Found::Nothing);
    }
    Ok(Found::Object(Box::new(head)))
}
