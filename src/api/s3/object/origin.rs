//! The header with which an import gives a version the time and the position in the key's history that it had in
//! another store (docs/cookbook/from-minio.md). This module decides who may send it.

use std::time::SystemTime;

use http::HeaderMap;
use onggi_cluster::metadata::object::alias::VersionAlias;
use onggi_cluster::metadata::object::command::VersionSelector;
use onggi_cluster::metadata::object::import::{Origin, OriginId};
use onggi_formats::http::origin::{HEADER, parse, split_placeholder};
use onggi_formats::http::timestamp::unix_seconds;
use onggi_services::access::authorization::RestrictedCaller;
use onggi_services::access::policy::Action;

use crate::authorize;
use crate::error::{Result, S3Error};
use crate::reply;
use crate::request::Request;

/// How far in the future a version's time may be, in seconds. Signatures allow the same clock skew. A version from the
/// future would stay the latest, above all versions that are written before its time.
const FUTURE_SKEW_SECONDS_MAX: u64 = 15 * 60;

pub fn from_request(request: &Request) -> Result<Option<Origin>> {
    request.header(HEADER).map_or(Ok(None), |text| authorized(request, text))
}

/// Returns the origin and the reason, if the request imports the placeholder of a version that is left out.
pub fn placeholder(request: &Request) -> Result<Option<(Origin, String)>> {
    let Some((reason, text)) = request.header(HEADER).and_then(split_placeholder) else { return Ok(None) };
    Ok(authorized(request, text)?.map(|origin| (origin, reason)))
}

fn authorized(request: &Request, text: &str) -> Result<Option<Origin>> {
    let is_limited = |restricted: &RestrictedCaller| restricted.sender.limits().is_some() || !restricted.is_owner();
    if request.restricted.as_ref().is_some_and(is_limited) {
        return refuse(&request.headers);
    }
    let invalid = |reason: &'static str| S3Error::invalid_argument(reason, HEADER, text);
    let is_conflicting = |name: &str| name.starts_with("x-amz-object-lock-") || name.starts_with("if-");
    if request.headers.keys().any(|name| is_conflicting(name.as_str())) || request.query.has("versionId") {
        return Err(invalid("An origin cannot be combined with a lock, a condition or a version id."));
    }
    let origin = parse(text).ok_or_else(|| invalid("An origin is: MILLISECONDS VERSION_ID [null | UUID]"))?;
    if origin.alias().is_some() && !request.principal.admin {
        return Err(S3Error::access_denied("Only an administrator may import a version with its id"));
    }
    if origin.id == OriginId::Null {
        // Such an import replaces the null version even in a bucket where every other write adds a version.
        let deletion =
            authorize::version_access([Action::DeleteObjectVersion; 2], &request.object()?.key, VersionSelector::Null);
        authorize::require(request.restricted.as_ref(), &deletion)?;
    }
    if origin.modified_ms.max(origin.version.clock() >> 16) / 1000
        > unix_seconds(SystemTime::now()) + FUTURE_SKEW_SECONDS_MAX
    {
        Err(invalid("The version was written in the future."))
    } else {
        Ok(Some(origin))
    }
}

/// Replaces the version id in the response to a write by its alias, if it has one.
pub fn write_alias(alias: Option<VersionAlias>, headers: &mut HeaderMap) {
    if let Some(alias) = alias {
        reply::write_version(headers, true, alias.to_string());
    }
}

/// Fails if the request has the origin header. Use it for senders that may not import.
pub fn refuse(headers: &HeaderMap) -> Result<Option<Origin>> {
    if headers.contains_key(HEADER) {
        Err(S3Error::access_denied("Only the owner of a bucket may import, with an unlimited access key"))
    } else {
        Ok(None)
    }
}
