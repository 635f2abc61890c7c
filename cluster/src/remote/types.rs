//! The arguments and results of calls to a remote.

use std::ops::Range;

use bytes::{Bytes, BytesMut};
use futures::TryStreamExt;
use futures::stream::{self, BoxStream};
use md5::{Digest, Md5};

use crate::error::Result;
use crate::metadata::object::lock::ObjectLock;
use crate::metadata::object::{Checksum, ObjectHeaders, Pairs};
use crate::remote::RemoteResult;

pub type RemoteStream = BoxStream<'static, RemoteResult<Bytes>>;

/// The default reads all of the latest version.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReadOptions {
    pub version: Option<String>,
    /// Fail with `PreconditionFailed` unless the object has this ETag.
    pub if_match: Option<String>,
    /// It must not be empty. It is cut at the end of the object.
    pub range: Option<Range<u64>>,
    /// Whether to ask for `RemoteHead::checksum`.
    pub wants_checksum: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RemoteHead {
    /// The size of the whole object, even if a range is read.
    pub bytes: u64,
    /// Usually an MD5 in hex, with `-PARTS` after a multipart upload. Encrypted objects have other values.
    pub etag: String,
    pub modified_ms: u64,
    /// `None` if the remote keeps no versions.
    pub version: Option<String>,
    pub headers: ObjectHeaders,
    /// `None` if the remote does not say. Many stores say it only for a GET, and only if there are tags.
    pub tag_count: Option<u32>,
    pub storage_class: Option<String>,
    /// Whether the remote says that it encrypts the object, so that the ETag may be no MD5.
    pub is_encrypted: bool,
    /// Whether it does so with a key of a key service or of the client. Unlike with SSE-S3, the ETag is then no MD5.
    pub has_own_key: bool,
    /// The checksum of the whole object or of its parts, if it was asked for and the remote has one.
    pub checksum: Option<Checksum>,
    /// Stores tell it only to a key that may read retention and legal holds.
    pub lock: ObjectLock,
}

pub struct RemoteObject {
    pub head: RemoteHead,
    /// The bytes of the object that `body` has.
    pub range: Range<u64>,
    pub body: RemoteStream,
}

impl RemoteObject {
    /// Reads the body into memory.
    pub async fn into_bytes(mut self) -> RemoteResult<Bytes> {
        let mut bytes = BytesMut::new();
        while let Some(piece) = self.body.try_next().await? {
            bytes.extend_from_slice(&piece);
        }
        Ok(bytes.freeze())
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PutOptions {
    pub headers: ObjectHeaders,
    pub tags: Pairs,
    pub storage_class: Option<String>,
    /// Write only if the latest version has this ETag. Some stores ignore conditions, and some refuse them.
    pub if_match: Option<String>,
    /// Write only if there is no such object.
    pub if_absent: bool,
}

/// A change of the latest version of a key.
pub enum KeyChange<'a> {
    Put(&'a PutOptions, RemoteBody),
    Delete,
    SetTags(&'a Pairs),
}

/// The body of an object or a part. The remote stores nothing unless the stream ends without an error after `bytes`.
pub struct RemoteBody {
    pub bytes: u64,
    /// Sent as `Content-MD5`, so that the remote refuses damaged bytes. Buckets with Object Lock require it.
    pub md5: Option<[u8; 16]>,
    pub stream: BoxStream<'static, Result<Bytes>>,
}

impl RemoteBody {
    /// Returns a body with its MD5, which is computed on the calling thread.
    pub fn from_bytes(bytes: Bytes) -> Self {
        let md5 = Some(Md5::digest(&bytes).into());
        Self { bytes: bytes.len() as u64, md5, stream: Box::pin(stream::iter([Ok(bytes)])) }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RemoteWritten {
    pub etag: String,
    /// Garage names a version although it keeps none.
    pub version: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListOptions {
    pub prefix: String,
    pub delimiter: Option<String>,
    /// Only keys after this one are listed. A common prefix that contains it may be listed again.
    pub start_after: Option<String>,
    /// `ObjectPage::next` of the previous page, for which the other options were the same.
    pub token: Option<String>,
    /// The most objects and common prefixes of a page. The default, and the most, is 1,000.
    pub limit: Option<u16>,
}

/// A page may be short or empty, and still have a `next`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObjectPage {
    pub objects: Vec<ListedObject>,
    pub prefixes: Vec<String>,
    /// `None` on the last page.
    pub next: Option<String>,
    /// Whether the store lists folder by folder, as if the slash came before all other characters. SeaweedFS does.
    pub is_by_folder: bool,
    /// Whether no listing of the store shows `a/b` while it has an object `a`. MinIO is such a store.
    pub hides_nested_keys: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListedObject {
    pub key: String,
    pub bytes: u64,
    pub etag: String,
    /// By the remote's clock.
    pub modified_ms: u64,
    pub storage_class: Option<String>,
    /// Whether the slash at the end of `key` is not part of the object's key. SeaweedFS lists an object `a` as `a/` once
    /// it has an object `a/b`.
    pub is_listed_as_folder: bool,
}

impl ListedObject {
    /// Returns the key under which the object can be read. A listing continues after `key`.
    pub fn real_key(&self) -> &str {
        if self.is_listed_as_folder { self.key.trim_end_matches('/') } else { &self.key }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RemotePart {
    pub number: u16,
    pub bytes: u64,
    pub etag: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RemoteUpload {
    pub key: String,
    pub id: String,
    /// By the remote's clock. Not every store says it.
    pub created_ms: Option<u64>,
}
