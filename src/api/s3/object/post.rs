//! PostObject: uploads a file from a browser form. The fields are read first, because they contain the credentials. A
//! form without credentials may do what the bucket policy allows everybody to do.

use std::ops::RangeInclusive;

use futures::StreamExt;
use http::header::LOCATION;
use http::{HeaderMap, StatusCode};
use http_body_util::BodyDataStream;
use onggi_admission::ticket;
use onggi_cluster::metadata::dialect::Dialect;
use onggi_cluster::metadata::notification::EventKind;
use onggi_cluster::metadata::object::Pairs;
use onggi_cluster::metadata::outcome::ObjectWritten;
use onggi_formats::http::etag;
use onggi_formats::http::timestamp::parse_iso_8601_basic;
use onggi_services::access::authorization::Admission;
use onggi_services::access::policy::RequestOrigin;
use onggi_services::objects::PutOptions;
use onggi_services::{Body, BodyClaims, BodyPiece, BoxError, BucketName, ObjectKey, ObjectTarget, Services};

use crate::api::authorize_and_count;
use crate::auth::post_form::{self, FormFile, PostForm};
use crate::auth::{Authenticator, claims_identity, look_up_secret};
use crate::bucket::{encryption, lifecycle, parse_tagging};
use crate::checksum::request::{BodyChecksum, content_md5};
use crate::condition_keys::Signature;
use crate::error::{ErrorCode, Result, S3Error};
use crate::headers::{object_headers, storage_class};
use crate::object::copy::form_uploaded;
use crate::object::new_object::NewObject;
use crate::object::origin;
use crate::object::tagging::check_object_tags_in;
use crate::reply::{self, Reply};
use crate::request_body::{Incoming, UPLOAD_BYTES_MAX, checksum_claim};
use crate::router::{Operation, Query, Route, Target};
use crate::xml::KeyEncoding;
use crate::{condition_keys, conditional, dialect, object_lock, request_fields};

pub struct FormRequest<'a> {
    pub bucket: &'a BucketName,
    /// Prefix of object URLs, in the style of the request.
    pub bucket_url: &'a str,
    pub headers: &'a HeaderMap,
    pub query: &'a Query,
    pub request_id: &'a str,
    pub origin: RequestOrigin,
    pub body: Incoming,
}

pub async fn post_object(
    services: &Services,
    authenticator: &Authenticator,
    request: FormRequest<'_>,
) -> Result<Reply> {
    ticket::await_body()?;
    let (form, file) = post_form::read(request.headers, BodyDataStream::new(request.body)).await?;
    let now = services.accounts.latest_time();
    let (principal, signature, file_bytes) =
        if form.claims_identity() || claims_identity(request.headers, request.query) {
            let mut principal = None;
            let principal_slot = &mut principal;
            let token = form.get("x-amz-security-token");
            let authenticated = authenticator
                .authenticate_form(&form, request.bucket, now, |access_key| {
                    look_up_secret(services, access_key, token, principal_slot)
                })
                .await?;
            let principal = principal.ok_or(ErrorCode::AccessDenied)?;
            let signed_at = form.get("x-amz-signature").and(form.get("x-amz-date"));
            let signature = Signature {
                auth_type: "POST",
                signed_at_s: signed_at.and_then(parse_iso_8601_basic),
                is_payload_unsigned: true,
            };
            (Some(principal), Some(signature), authenticated.file_bytes)
        } else {
            (None, None, 0..=u64::MAX)
        };
    let sender = condition_keys::sender(services.dialect(), principal, request.origin, signature, request.headers, now);

    let dialect = dialect::for_bucket(services, Some(request.bucket));
    let (headers, stored_headers) = if dialect.is_minio() {
        dialect::headers::from_form(&form)?
    } else {
        let headers = form.to_headers()?;
        request_fields::check_headers(Operation::PutObject, &headers)?;
        let stored_headers = object_headers(&headers)?;
        (headers, stored_headers)
    };
    let key = form.key()?.to_owned();
    let key = dialect::keys::resolve(services, request.bucket, key).await?;
    let target = ObjectTarget { bucket: request.bucket.clone(), key: ObjectKey::parse(key)? };
    let mut options = PutOptions {
        headers: stored_headers,
        tags: tags(&form, dialect)?,
        lock: object_lock::from_headers(&headers)?,
        condition: conditional::write_condition(&headers)?,
        acl: None,
        event: EventKind::Post,
        encryption: encryption::from_headers(&headers, sender.origin)?,
        storage_class: storage_class(&headers)?,
        origin: origin::refuse(&headers)?,
        needs_md5: false,
    };
    let route = Route {
        operation: Operation::PutObject,
        target: Target::Object { bucket: target.bucket.clone(), key: target.key.as_str().to_owned() },
        query: Query::default(),
    };
    let Admission { mut principal, restricted, .. } =
        authorize_and_count(services, sender, &route, &headers, request.request_id).await?;
    let actor = (&mut principal, restricted.as_ref());
    options.acl = NewObject::for_put(&options).admit(services, actor, &target, &headers).await?;
    let body = upload(file, file_bytes, &headers)?;
    let written = services.objects.put(&principal, target.clone(), options, body).await?;
    let mut reply = success(&form, request.bucket_url, &target, &written.object)?;
    lifecycle::write(written.expiry.as_ref(), reply.headers_mut());
    encryption::write(&written.encryption, reply.headers_mut());
    Ok(reply)
}

/// Parses the tags of a form, which are an XML document.
fn tags(form: &PostForm, dialect: Dialect) -> Result<Pairs> {
    let tags = form.get("tagging").map_or(Ok(Pairs::new()), |document| parse_tagging(document.as_bytes()))?;
    check_object_tags_in(dialect, &tags)?;
    Ok(tags)
}

struct FileReader {
    file: FormFile,
    bytes: u64,
    allowed: RangeInclusive<u64>,
}

/// Converts the file to a body for the services. Its length is only known at the end, so the limits of the policy are
/// checked during the upload.
fn upload(file: FormFile, allowed: RangeInclusive<u64>, headers: &HeaderMap) -> Result<Body> {
    let allowed = *allowed.start()..=UPLOAD_BYTES_MAX.min(*allowed.end());
    let claims = BodyClaims { md5: content_md5(headers)?, checksum: checksum_claim(BodyChecksum::parse(headers)?) };
    let reader = FileReader { file, bytes: 0, allowed };
    let pieces = futures::stream::try_unfold(reader, async |mut reader| {
        let chunk = reader.file.chunk().await?;
        reader.bytes += chunk.as_ref().map_or(0, |chunk| chunk.len() as u64);
        if reader.bytes > *reader.allowed.end() {
            return Err(size_error(ErrorCode::EntityTooLarge, "MaxSizeAllowed", *reader.allowed.end(), reader.bytes));
        }
        if chunk.is_none() && reader.bytes < *reader.allowed.start() {
            return Err(size_error(ErrorCode::EntityTooSmall, "MinSizeAllowed", *reader.allowed.start(), reader.bytes));
        }
        Ok(chunk.map(|chunk| (BodyPiece::Data(chunk), reader)))
    });
    let pieces = pieces.map(|piece| piece.map_err(|error: S3Error| BoxError::from(error))).boxed();
    Ok(Body { pieces, bytes: None, claims })
}

fn size_error(code: ErrorCode, bound_name: &'static str, bound: u64, bytes: u64) -> S3Error {
    S3Error::new(code).field("ProposedSize", bytes.to_string()).field(bound_name, bound.to_string())
}

/// Builds the response that the form specifies: a redirect, a status, or 204.
fn success(form: &PostForm, bucket_url: &str, target: &ObjectTarget, written: &ObjectWritten) -> Result<Reply> {
    let mut reply = reply::written(written);
    let bucket = target.bucket.as_str();
    let key = target.key.as_str();
    let location = format!("{bucket_url}/{}", KeyEncoding::Url.encode(key));
    let redirect = form.get("success_action_redirect").or(form.get("redirect")).filter(|url| is_web_url(url));
    if let Some(redirect) = redirect {
        *reply.status_mut() = StatusCode::SEE_OTHER;
        reply::insert(reply.headers_mut(), LOCATION, redirect_with(redirect, bucket, key, written));
        return Ok(reply);
    }
    reply::insert(reply.headers_mut(), LOCATION, location.as_str());
    match form.get("success_action_status") {
        Some("200") => {}
        Some("201") => {
            let mut created = reply::xml(form_uploaded(&location, bucket, key, &written.etag));
            *created.status_mut() = StatusCode::CREATED;
            created.headers_mut().extend(reply.headers().clone());
            reply = created;
        }
        _ => *reply.status_mut() = StatusCode::NO_CONTENT,
    }
    Ok(reply)
}

fn is_web_url(url: &str) -> bool {
    url.starts_with("http://") || url.starts_with("https://")
}

fn redirect_with(url: &str, bucket: &str, key: &str, written: &ObjectWritten) -> String {
    let separator = if url.contains('?') { '&' } else { '?' };
    let encode = |text: &str| KeyEncoding::Url.encode(text).into_owned();
    let etag = encode(&etag::quoted(&written.etag));
    format!("{url}{separator}bucket={bucket}&key={}&etag={etag}", encode(key))
}
