//! Objects that MinIO encrypted with a key of the client (SSE-C). Their stored bytes can be kept anywhere, and are
//! opened with their description when a client brings the key. This module does no I/O.

use std::ops::Range;

use anyhow::Context;
use rmpv::Value;

use crate::checksum::Checksum;
use crate::cipher::Key;
use crate::decoder::{Coding, Decoder, StoredPart};
use crate::error::ReadError;
use crate::xl_meta;

const FORMAT: u64 = 1;

/// All that is needed, besides the client's key, to read the stored bytes of an object. It holds no secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sealed {
    /// The bucket and the key to which MinIO bound the sealed key, as `bucket/key`.
    pub path: String,
    pub iv: Vec<u8>,
    /// The object's key, encrypted with a key that is derived from the client's.
    pub sealed_key: Vec<u8>,
    /// Whether each part has a key of its own, as after a multipart upload.
    pub has_part_keys: bool,
    pub is_compressed: bool,
    pub parts: Vec<StoredPart>,
    /// The encrypted checksum, or nothing.
    pub checksum: Vec<u8>,
    /// The ETag that MinIO shows, with or without the client's key. It has no quotes.
    pub etag: String,
}

/// A sealed object whose key has been opened.
#[derive(Clone, Debug)]
pub struct Unsealed {
    sealed: Sealed,
    key: Key,
}

impl Sealed {
    /// Opens the object's key. Returns `None` if `client_key` is not the key of this object.
    pub fn unseal(self, client_key: &[u8; 32]) -> Option<Unsealed> {
        let key = Key(*client_key).open_object_key(&self.iv, "SSE-C", &self.path, &self.sealed_key).ok()?;
        Some(Unsealed { sealed: self, key })
    }

    /// Encodes the description as a MessagePack array: the format, and then the fields in their order. These bytes are
    /// stored, so a change needs a new format.
    pub fn to_bytes(&self) -> Vec<u8> {
        let part = |part: &StoredPart| {
            let index = Value::Binary(part.index.clone());
            Value::Array(vec![part.number.into(), part.stored_bytes.into(), part.bytes.into(), index])
        };
        xl_meta::encode(&Value::Array(vec![
            FORMAT.into(),
            self.path.as_str().into(),
            Value::Binary(self.iv.clone()),
            Value::Binary(self.sealed_key.clone()),
            self.has_part_keys.into(),
            self.is_compressed.into(),
            Value::Array(self.parts.iter().map(part).collect()),
            Value::Binary(self.checksum.clone()),
            self.etag.as_str().into(),
        ]))
    }

    /// Decodes what `to_bytes` has returned. Returns `None` if it is damaged or of a later format.
    pub fn from_bytes(mut bytes: &[u8]) -> Option<Self> {
        let fields = xl_meta::value(&mut bytes).ok()?;
        if fields[0].as_u64() != Some(FORMAT) {
            return None;
        }
        let part = |part: &Value| {
            Some(StoredPart {
                number: part[0].as_u64()?,
                stored_bytes: part[1].as_u64()?,
                bytes: part[2].as_u64()?,
                index: part[3].as_slice()?.to_vec(),
            })
        };
        Some(Self {
            path: fields[1].as_str()?.to_owned(),
            iv: fields[2].as_slice()?.to_vec(),
            sealed_key: fields[3].as_slice()?.to_vec(),
            has_part_keys: fields[4].as_bool()?,
            is_compressed: fields[5].as_bool()?,
            parts: fields[6].as_array()?.iter().map(part).collect::<Option<_>>()?,
            checksum: fields[7].as_slice()?.to_vec(),
            etag: fields[8].as_str()?.to_owned(),
        })
    }
}

impl Unsealed {
    pub fn parts(&self) -> &[StoredPart] {
        &self.sealed.parts
    }

    pub fn checksum(&self) -> Option<Checksum> {
        Checksum::decode(&self.sealed.checksum, Some(self.key), self.sealed.parts.len())
    }

    /// Prepares to read `range` of the part at this position of `parts`. The range counts from the start of the part.
    pub fn decoder(&self, position: usize, range: Range<u64>) -> Result<Decoder, ReadError> {
        let Sealed { has_part_keys, is_compressed, .. } = self.sealed;
        let part = self.sealed.parts.get(position).context("it has no such part")?;
        Ok(Decoder::new(Coding { key: Some(self.key), has_part_keys, is_compressed }, part, range)?)
    }
}
