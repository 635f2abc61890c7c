//! The objects, versions and uploads of a remote in memory. Parts may have any size, so that tests stay small.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use md5::{Digest, Md5};

use crate::metadata::object::{ObjectHeaders, Pairs};
use crate::remote::{
    ListOptions, ListedObject, ObjectPage, PutOptions, ReadOptions, RemoteError, RemoteErrorKind, RemoteHead,
    RemotePart, RemoteResult, RemoteUpload, RemoteWritten,
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemoryObject {
    pub body: Bytes,
    pub head: RemoteHead,
    pub tags: Pairs,
    /// The size of each part.
    pub part_bytes: Vec<u64>,
}

struct Version {
    id: Option<String>,
    /// `None` for a delete marker.
    object: Option<MemoryObject>,
}

/// The key and the id of an upload.
type UploadKey = (String, String);

struct Upload {
    options: PutOptions,
    created_ms: u64,
    parts: BTreeMap<u16, (RemotePart, Bytes)>,
}

#[derive(Default)]
pub(super) struct Bucket {
    pub(super) is_versioned: bool,
    pub(super) ignores_conditions: bool,
    pub(super) time_ms: u64,
    pub(super) history: BTreeMap<String, Vec<Option<(ObjectHeaders, Pairs)>>>,
    last_id: u64,
    /// The versions of each key, oldest first.
    keys: BTreeMap<String, Vec<Version>>,
    uploads: BTreeMap<UploadKey, Upload>,
}

fn refused(kind: RemoteErrorKind) -> RemoteError {
    RemoteError::new(kind, format!("the remote answered {kind:?}"))
}

impl Bucket {
    fn new_id(&mut self) -> String {
        self.last_id += 1;
        format!("{:016x}", self.last_id)
    }

    pub(super) fn latest(&self) -> impl Iterator<Item = (&String, &MemoryObject)> {
        self.keys.iter().filter_map(|(key, versions)| Some((key, versions.last()?.object.as_ref()?)))
    }

    pub(super) fn versions(&self, key: &str) -> Vec<Option<MemoryObject>> {
        self.keys.get(key).into_iter().flatten().map(|version| version.object.clone()).collect()
    }

    pub(super) fn find(&mut self, key: &str, id: Option<&str>) -> RemoteResult<&mut MemoryObject> {
        let mut newest_first = self.keys.get_mut(key).into_iter().flatten().rev();
        let version = newest_first.find(|version| id.is_none() || version.id.as_deref() == id);
        version.and_then(|version| version.object.as_mut()).ok_or_else(|| refused(RemoteErrorKind::NotFound))
    }

    pub(super) fn read(&mut self, key: &str, options: &ReadOptions) -> RemoteResult<(MemoryObject, Range<u64>)> {
        let object = self.find(key, options.version.as_deref())?.clone();
        if options.if_match.as_ref().is_some_and(|etag| *etag != object.head.etag) {
            return Err(refused(RemoteErrorKind::PreconditionFailed));
        }
        let bytes = object.head.bytes;
        let range = match &options.range {
            Some(range) if range.start < bytes.min(range.end) => range.start..bytes.min(range.end),
            None => 0..bytes,
            Some(_) => return Err(refused(RemoteErrorKind::InvalidRange)),
        };
        Ok((object, range))
    }

    pub(super) fn part_range(&mut self, key: &str, etag: &str, number: u16) -> Option<Range<u64>> {
        let object = self.find(key, None).ok().filter(|object| object.head.etag == etag)?;
        let (bytes, earlier) = object.part_bytes.get(..usize::from(number))?.split_last()?;
        let start: u64 = earlier.iter().sum();
        Some(start..start + bytes)
    }

    pub(super) fn put(&mut self, key: &str, options: &PutOptions, body: Bytes) -> RemoteResult<RemoteWritten> {
        let existing = self.find(key, None).ok().map(|object| object.head.etag.clone());
        if !self.ignores_conditions && options.if_match.is_some() && existing.is_none() {
            return Err(refused(RemoteErrorKind::NotFound));
        }
        let has_other_etag = options.if_match.is_some() && options.if_match != existing;
        if !self.ignores_conditions && (has_other_etag || (options.if_absent && existing.is_some())) {
            return Err(refused(RemoteErrorKind::PreconditionFailed));
        }
        let etag = hex::encode(Md5::digest(&body));
        Ok(self.store(key, options, &[body], etag))
    }

    fn store(&mut self, key: &str, options: &PutOptions, parts: &[Bytes], etag: String) -> RemoteWritten {
        let body = Bytes::from(parts.concat());
        let version = self.is_versioned.then(|| self.new_id());
        let head = RemoteHead {
            bytes: body.len() as u64,
            etag: etag.clone(),
            modified_ms: self.time_ms,
            version: version.clone(),
            headers: options.headers.clone(),
            tag_count: Some(options.tags.len() as u32),
            storage_class: options.storage_class.clone(),
            is_encrypted: false,
            has_own_key: false,
            checksum: None,
            lock: crate::metadata::object::lock::ObjectLock::NONE,
        };
        let part_bytes = parts.iter().map(|part| part.len() as u64).collect();
        let object = MemoryObject { body, head, tags: options.tags.clone(), part_bytes };
        let versions = self.keys.entry(key.to_owned()).or_default();
        versions.retain(|old| old.id != version);
        versions.push(Version { id: version.clone(), object: Some(object) });
        self.note_change(key);
        RemoteWritten { etag, version }
    }

    pub(super) fn delete(&mut self, key: &str, id: Option<&str>) {
        let marker = (id.is_none() && self.is_versioned).then(|| self.new_id());
        let versions = self.keys.entry(key.to_owned()).or_default();
        if marker.is_some() {
            versions.push(Version { id: marker, object: None });
        } else {
            versions.retain(|version| version.id.as_deref() != id);
        }
        self.note_change(key);
    }

    pub(super) fn set_tags(&mut self, key: &str, id: Option<&str>, tags: &Pairs) -> RemoteResult<()> {
        let object = self.find(key, id)?;
        object.head.tag_count = Some(tags.len() as u32);
        if object.tags != *tags {
            object.tags.clone_from(tags);
            self.note_change(key);
        }
        Ok(())
    }

    fn note_change(&mut self, key: &str) {
        let state = self.find(key, None).ok().map(|object| (object.head.headers.clone(), object.tags.clone()));
        self.history.entry(key.to_owned()).or_default().push(state);
    }

    pub(super) fn damage(&mut self, key: &str) {
        let Ok(object) = self.find(key, None) else { return };
        let mut body = object.body.to_vec();
        if let Some(byte) = body.get_mut(object.body.len() / 2) {
            *byte ^= 1;
        }
        object.body = body.into();
    }

    /// The token is the last key or common prefix of the page.
    pub(super) fn list(&self, options: &ListOptions) -> ObjectPage {
        let limit = usize::from(options.limit.unwrap_or(1000).clamp(1, 1000));
        let mut page = ObjectPage::default();
        let mut last = options.token.as_deref();
        for (key, object) in self.latest() {
            let Some(rest) = key.strip_prefix(&options.prefix) else { continue };
            let delimiter = options.delimiter.as_deref().filter(|delimiter| !delimiter.is_empty());
            let prefix_end = delimiter.and_then(|delimiter| Some(rest.find(delimiter)? + delimiter.len()));
            let name = prefix_end.map_or(key.as_str(), |end| &key[..options.prefix.len() + end]);
            if Some(key) <= options.start_after.as_ref() || Some(name) <= last {
                continue;
            }
            if page.objects.len() + page.prefixes.len() == limit {
                page.next = last.map(str::to_owned);
                break;
            }
            last = Some(name);
            if prefix_end.is_some() {
                page.prefixes.push(name.to_owned());
            } else {
                let RemoteHead { bytes, etag, modified_ms, storage_class, .. } = object.head.clone();
                let key = key.clone();
                page.objects.push(ListedObject {
                    key,
                    bytes,
                    etag,
                    modified_ms,
                    storage_class,
                    is_listed_as_folder: false,
                });
            }
        }
        page
    }

    pub(super) fn create_upload(&mut self, key: &str, options: &PutOptions) -> String {
        let id = self.new_id();
        let upload = Upload { options: options.clone(), created_ms: self.time_ms, parts: BTreeMap::new() };
        self.uploads.insert((key.to_owned(), id.clone()), upload);
        id
    }

    fn upload(&mut self, id: &UploadKey) -> RemoteResult<&mut Upload> {
        self.uploads.get_mut(id).ok_or_else(|| refused(RemoteErrorKind::NoSuchUpload))
    }

    pub(super) fn put_part(&mut self, id: &UploadKey, number: u16, body: Bytes) -> RemoteResult<RemotePart> {
        let part = RemotePart { number, bytes: body.len() as u64, etag: hex::encode(Md5::digest(&body)) };
        self.upload(id)?.parts.insert(number, (part.clone(), body));
        Ok(part)
    }

    pub(super) fn list_parts(&mut self, id: &UploadKey) -> RemoteResult<Vec<RemotePart>> {
        Ok(self.upload(id)?.parts.values().map(|(part, _)| part.clone()).collect())
    }

    pub(super) fn list_uploads(&self, prefix: &str) -> Vec<RemoteUpload> {
        let matching = self.uploads.iter().filter(|((key, _), _)| key.starts_with(prefix));
        matching
            .map(|((key, id), upload)| RemoteUpload {
                key: key.clone(),
                id: id.clone(),
                created_ms: Some(upload.created_ms),
            })
            .collect()
    }

    pub(super) fn complete_upload(&mut self, id: &UploadKey, parts: &[RemotePart]) -> RemoteResult<RemoteWritten> {
        let upload = self.upload(id)?;
        if parts.is_empty() || !parts.is_sorted_by(|one, next| one.number < next.number) {
            return Err(refused(RemoteErrorKind::Rejected));
        }
        let mut bodies = Vec::new();
        let mut digests = Md5::new();
        for wanted in parts {
            let found = upload.parts.get(&wanted.number).filter(|(part, _)| part.etag == wanted.etag);
            let (_, body) = found.ok_or_else(|| refused(RemoteErrorKind::Rejected))?;
            digests.update(Md5::digest(body));
            bodies.push(body.clone());
        }
        let options = upload.options.clone();
        self.uploads.remove(id);
        let etag = format!("{}-{}", hex::encode(digests.finalize()), parts.len());
        Ok(self.store(&id.0, &options, &bodies, etag))
    }

    pub(super) fn abort_upload(&mut self, id: &UploadKey) {
        self.uploads.remove(id);
    }
}
