//! Snowball uploads: a PutObject whose body is a tar archive stores each entry as an object, and not the archive.
//!
//! Invariants: nothing is committed before the signature and the checksums of the whole archive are verified. Each entry
//! is authorized like a PutObject of its key. Entries are committed one by one, so those before an error stay, as in
//! MinIO.

mod archive;
mod compression;
mod tar;

use bytes::Bytes;
use futures::StreamExt;
use http::header::ETAG;
use http::{HeaderMap, StatusCode};
use onggi_admission::ticket;
use onggi_cluster::metadata::notification::EventKind;
use onggi_cluster::metadata::object::{ChecksumAlgorithm, ETag, Pairs};
use onggi_formats::http::etag;
use onggi_services::access::authorization::Admission;
use onggi_services::objects::PutOptions;
use onggi_services::{Body, BodyClaims, BodyPiece, BoxError, ChecksumClaim, ObjectKey, ObjectTarget, Services};
use tokio::sync::mpsc;

use crate::api::note_object;
use crate::bucket::encryption;
use crate::dialect::headers::to_stored;
use crate::dialect::keys;
use crate::dialect::snowball::archive::Archive;
use crate::dialect::snowball::tar::Entry;
use crate::error::{ErrorCode, Result, S3Error};
use crate::object::new_object::NewObject;
use crate::object::{origin, tagging};
use crate::reply::{self, Reply};
use crate::request::Request;
use crate::request_body::{RequestBody, UPLOAD_BYTES_MAX};
use crate::router::{Operation, Query, Route, Target};
use crate::{authorize, conditional, headers, object_lock};

pub(super) const AUTO_EXTRACT: &str = "x-amz-meta-snowball-auto-extract";
const PREFIX: &str = "x-amz-meta-minio-snowball-prefix";
const IGNORE_DIRECTORIES: &str = "x-amz-meta-minio-snowball-ignore-dirs";
const IGNORE_ERRORS: &str = "x-amz-meta-minio-snowball-ignore-errors";
/// The start of the PAX records that hold the headers of an entry.
const PAX_HEADER: &str = "minio.metadata.";
/// The memory for decompressing, and for storing one entry after the other.
const MEMORY_BYTES: u64 = 16 << 20;

pub(super) fn is_requested(headers: &HeaderMap) -> bool {
    headers.get(AUTO_EXTRACT).is_some_and(|value| value == "true")
}

pub(super) async fn extract(services: &Services, mut request: Request) -> Result<Reply> {
    origin::refuse(&request.headers)?;
    let target = request.object()?;
    ticket::buffer_upload(MEMORY_BYTES).await?;
    let body = std::mem::replace(&mut request.body, RequestBody::from_bytes(Bytes::new()));
    let staged = services.objects.stage(&request.principal, &target, body.into_upload(&request.headers)?).await?;
    let archive = Archive::new(staged.pieces.map(|piece| piece.map_err(S3Error::from)).boxed());
    ticket::keeping_connection(Box::pin(store_entries(services, &request, archive))).await?;
    let mut reply = reply::empty(StatusCode::OK);
    reply::insert(reply.headers_mut(), ETAG, etag::quoted(&ETag { md5: staged.md5, parts: None }));
    Ok(reply)
}

async fn store_entries(services: &Services, request: &Request, mut archive: Archive) -> Result<()> {
    let is_set = |name| request.header(name).is_some_and(|value| value.eq_ignore_ascii_case("true"));
    let ignores_directories = is_set(IGNORE_DIRECTORIES);
    let ignores_errors = is_set(IGNORE_ERRORS);
    while let Some(entry) = tar::next_entry(&mut archive).await? {
        if entry.is_directory && ignores_directories {
            tar::read_data(&mut archive, entry.bytes, None).await?;
            continue;
        }
        let (sender, mut receiver) = mpsc::channel(1);
        let pieces = futures::stream::poll_fn(move |context| receiver.poll_recv(context));
        let body = Body {
            pieces: pieces.map(|data| Ok::<_, BoxError>(BodyPiece::Data(data))).boxed(),
            bytes: Some(entry.bytes),
            // Object Lock refuses a body without a claim. The client's claims are about the whole archive.
            claims: BodyClaims { md5: None, checksum: ChecksumClaim::Algorithm(ChecksumAlgorithm::Crc64Nvme) },
        };
        let read = tar::read_data(&mut archive, entry.bytes, Some(sender));
        let (read, stored) = tokio::join!(read, Box::pin(store(services, request, &entry, body)));
        read?;
        match stored {
            Err(error) if ignores_errors && error.code.status().is_client_error() => {}
            stored => stored?,
        }
    }
    archive.finish().await
}

/// Stores an entry with its own headers and tags, and with the encryption, lock, condition and ACL of the request.
async fn store(services: &Services, request: &Request, entry: &Entry, body: Body) -> Result<()> {
    let Some(key) = key_of(request.header(PREFIX).unwrap_or(""), entry)? else { return Ok(()) };
    if entry.bytes > UPLOAD_BYTES_MAX {
        return Err(ErrorCode::EntityTooLarge.into());
    }
    if entry.records.iter().any(|(name, _)| name == "minio.versionId") {
        return Err(S3Error::not_implemented("A version ID in an archive"));
    }
    let bucket = request.bucket()?;
    let key = keys::resolve(services, bucket, key).await?;
    let target = ObjectTarget { bucket: bucket.clone(), key: ObjectKey::parse(key.as_str())? };
    note_object(bucket, &key, None);
    let route = Route {
        operation: Operation::PutObject,
        target: Target::Object { bucket: bucket.clone(), key },
        query: Query::default(),
    };
    let Admission { mut principal, restricted, .. } =
        authorize::admit(services, request.sender(), &route, &request.headers).await?;
    principal.request.clone_from(&request.principal.request);
    let fields = header_fields(entry);
    let tags = match fields.iter().find(|(name, _)| name.eq_ignore_ascii_case("x-amz-tagging")) {
        Some((_, tags)) => tagging::parse_header(&String::from_utf8_lossy(tags), request.dialect)?,
        None => Pairs::new(),
    };
    let mut options = PutOptions {
        headers: to_stored(fields),
        tags,
        lock: object_lock::from_headers(&request.headers)?,
        condition: conditional::write_condition(&request.headers)?,
        event: EventKind::Put,
        encryption: encryption::from_headers(&request.headers, request.origin)?,
        storage_class: headers::storage_class(&request.headers)?,
        ..PutOptions::default()
    };
    let actor = (&mut principal, restricted.as_ref());
    options.acl = NewObject::for_put(&options).admit(services, actor, &target, &request.headers).await?;
    services.objects.put(&principal, target, options, body).await?;
    Ok(())
}

fn header_fields(entry: &Entry) -> Vec<(&str, &[u8])> {
    entry.records.iter().filter_map(|(name, value)| Some((name.strip_prefix(PAX_HEADER)?, value.as_slice()))).collect()
}

/// Returns the key of an entry, or `None` for the archive's top directory. No entry can leave the prefix.
fn key_of(prefix: &str, entry: &Entry) -> Result<Option<String>> {
    let path = std::str::from_utf8(&entry.path).map_err(|_| ErrorCode::XMinioInvalidObjectName)?;
    let is_name = |segment: &&str| !matches!(*segment, "" | ".");
    let mut segments = Vec::new();
    for segment in path.split('/').filter(is_name) {
        if segment != ".." {
            segments.push(segment);
        } else if segments.pop().is_none() {
            return Err(ErrorCode::XMinioInvalidObjectName.into());
        }
    }
    if segments.is_empty() {
        return Ok(None);
    }
    let key = prefix.split('/').filter(is_name).chain(segments).collect::<Vec<_>>().join("/");
    Ok(Some(if entry.is_directory { key + "/" } else { key }))
}

fn malformed(problem: &str) -> S3Error {
    S3Error::with_message(ErrorCode::BadRequest, format!("The archive cannot be unpacked: {problem}."))
}

#[cfg(test)]
mod tests;
