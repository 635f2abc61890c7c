//! PutObject and RenameObject.

use http::header::USER_AGENT;
use http::{HeaderMap, StatusCode};
use onggi_cluster::metadata::limits::CLIENT_TOKEN_BYTES;
use onggi_cluster::metadata::notification::EventKind;
use onggi_cluster::metadata::object::command::VersionSelector;
use onggi_cluster::metadata::object::import::Origin;

use crate::api::note_object;
use crate::bucket::{encryption, lifecycle};
use crate::error::{Result, S3Error};
use crate::object::new_object::NewObject;
use crate::object::{copy, origin};
use crate::reply::{self, Reply};
use crate::request::Request;
use crate::service_error::OperationError;
use crate::{authorize, condition_keys, conditional, dialect, headers, object_lock};
use onggi_services::access::authorization::RestrictedCaller;
use onggi_services::access::policy::{Access, AccessTarget, Action};
use onggi_services::objects::{PutOptions, RenameOptions, Written};
use onggi_services::{ObjectKey, Services};

pub async fn put_object(services: &Services, request: Request) -> Result<Reply> {
    if let Some((origin, reason)) = origin::placeholder(&request)? {
        return Box::pin(put_placeholder(services, request, origin, reason)).await;
    }
    let written = store_object(services, request).await?;
    let mut reply = reply::written(&written.object);
    origin::write_alias(written.alias, reply.headers_mut());
    lifecycle::write(written.expiry.as_ref(), reply.headers_mut());
    encryption::write(&written.encryption, reply.headers_mut());
    Ok(reply)
}

async fn put_placeholder(services: &Services, mut request: Request, origin: Origin, reason: String) -> Result<Reply> {
    if request.header("content-length").is_some_and(|bytes| bytes != "0")
        || request.header("transfer-encoding").is_some()
    {
        return Err(S3Error::invalid_request("The placeholder of a version that is left out has no body."));
    }
    let target = request.object()?;
    let options = PutOptions::default();
    let actor = (&mut request.principal, request.restricted.as_ref());
    NewObject::for_put(&options).admit(services, actor, &target, &request.headers).await?;
    services.objects.import_placeholder(&request.principal, target, origin, reason).await?;
    Ok(reply::empty(StatusCode::OK))
}

/// Runs PutObject without writing its response.
pub async fn store_object(services: &Services, mut request: Request) -> Result<Written, OperationError> {
    let target = request.object()?;
    let mut options = PutOptions {
        headers: request.object_headers()?,
        tags: request.tags()?,
        lock: object_lock::from_headers(&request.headers)?,
        condition: conditional::write_condition(&request.headers)?,
        acl: None,
        event: EventKind::Put,
        encryption: encryption::from_headers(&request.headers, request.origin)?,
        storage_class: headers::storage_class(&request.headers)?,
        origin: origin::from_request(&request)?,
        needs_md5: compares_etag(&request.headers),
    };
    let actor = (&mut request.principal, request.restricted.as_ref());
    options.acl = NewObject::for_put(&options).admit(services, actor, &target, &request.headers).await?;
    let body = request.body.into_upload(&request.headers)?;
    Ok(services.objects.put(&request.principal, target, options, body).await?)
}

/// Version 2 of the AWS SDK for Java decodes the ETag of a PUT as an MD5, and fails on a suffix (minio/minio#7756). It
/// skips that only if it was given a checksum algorithm, not if it was given just the value of a checksum.
fn compares_etag(headers: &HeaderMap) -> bool {
    let agent = headers.get(USER_AGENT).and_then(|agent| agent.to_str().ok());
    agent.is_some_and(|agent| agent.contains("aws-sdk-java/2."))
        && !headers.contains_key("x-amz-sdk-checksum-algorithm")
        && !headers.contains_key("x-amz-trailer")
}

pub async fn rename_object(services: &Services, request: Request) -> Result<Reply> {
    let target = request.object()?;
    let Some(source) = request.header("x-amz-rename-source") else {
        return Err(S3Error::invalid_request("Missing required header for this request: x-amz-rename-source"));
    };
    let source = copy::rename_source(source, &target.bucket)?;
    let source = dialect::keys::resolve(services, &target.bucket, source).await?;
    let options = RenameOptions {
        source: ObjectKey::parse(source)?,
        source_condition: conditional::rename_source_condition(&request.headers)?,
        target_condition: conditional::write_condition(&request.headers)?,
        token: client_token(&request)?,
    };
    note_object(&target.bucket, options.source.as_str(), None);
    let mut source = Access::new(Action::RenameObject, AccessTarget::Object(options.source.clone()));
    condition_keys::add_condition(&mut source.facts, &options.source_condition);
    // A policy may protect the object by its tags, and under its new name the object might become readable.
    if request.restricted.as_ref().is_some_and(RestrictedCaller::needs_object_tags) {
        return Err(S3Error::access_denied("A policy compares the tags of objects: copy and delete instead"));
    }
    for action in [Action::RenameObject, Action::GetObject, Action::DeleteObject] {
        authorize::require(request.restricted.as_ref(), &source.with_action(action))?;
    }
    let write = Access::new(Action::PutObject, AccessTarget::Object(target.key.clone()));
    authorize::authorize_against_existing(
        services,
        request.actor(),
        (&write, VersionSelector::Latest),
        &options.target_condition,
    )
    .await?;
    services.objects.rename(&request.principal, target, options).await?;
    Ok(reply::empty(StatusCode::OK))
}

/// Returns the token that SDKs create for each call and repeat when they retry it.
fn client_token(request: &Request) -> Result<Option<String>> {
    let name = "x-amz-client-token";
    let Some(token) = request.header(name).filter(|token| !token.is_empty()) else { return Ok(None) };
    if token.len() > CLIENT_TOKEN_BYTES || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
        let message = format!("A client token must have at most {CLIENT_TOKEN_BYTES} printable ASCII characters.");
        return Err(S3Error::invalid_argument(message, name, token));
    }
    Ok(Some(token.to_owned()))
}
