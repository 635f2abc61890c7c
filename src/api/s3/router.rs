//! The router finds the S3 operation of a request.
//!
//! It decides which query parameters select an operation, and which are ignored or refused. `auth` authenticates the
//! request, and `request_fields` checks the other parameters.
//!
//! Invariant: a sub-resource that is not in the table is refused with status 501 and never handled by another
//! operation, except by a plain read of an object.

pub mod operation;
pub mod query;
pub mod target;

use http::header::{CONTENT_TYPE, HOST};
use http::uri::Authority;
use http::{HeaderMap, Method, Uri};
use onggi_formats::http::host_of;

use crate::error::{ErrorCode, Result, S3Error};
use crate::router::operation::{Marker, Row, Scope, Verb};
use crate::{headers, request_fields};

pub use operation::{Operation, Support};
pub use query::Query;
pub use target::Target;

const COPY_SOURCE: &str = "x-amz-copy-source";

#[derive(Clone, Debug)]
pub struct Route {
    pub operation: Operation,
    pub target: Target,
    pub query: Query,
}

/// Finds the operation. `base_domains` are the domains below which `bucket.<domain>` refers to a bucket. Operations
/// that are not implemented are routed as well, because the caller refuses them only after authentication.
pub fn route(method: &Method, uri: &Uri, headers: &HeaderMap, base_domains: &[String]) -> Result<Route> {
    let verb = parse_verb(method)?;
    require_one_host(uri, headers)?;
    let query = Query::parse(uri.query().unwrap_or(""))?;
    if let Some(route) = target::route(method, uri, headers, &query) {
        return route;
    }
    if verb == Verb::Post && uri.path() == "/WriteGetObjectResponse" {
        return Ok(Route { operation: Operation::WriteGetObjectResponse, target: Target::Service, query });
    }
    let target = Target::parse(uri.path(), host_of(uri, headers), base_domains)?;
    if verb == Verb::Options {
        return Ok(Route { operation: Operation::Preflight, target, query });
    }
    let scope = match &target {
        Target::Service => Scope::Service,
        Target::Bucket { .. } => Scope::Bucket,
        Target::Object { .. } => Scope::Object,
    };
    let operation = select_operation(verb, scope, &query, headers)?;
    Ok(Route { operation, target, query })
}

/// Refuses a request that names several hosts, because a proxy could use a different host than the signature covers
/// (RFC 9112 §3.2, RFC 9113 §8.3.1).
fn require_one_host(uri: &Uri, headers: &HeaderMap) -> Result<()> {
    let mut headers = headers.get_all(HOST).iter();
    let header = headers.next();
    let another = headers.next();
    let contradicts = |authority: &Authority| header.is_some_and(|host| host != authority.as_str());
    if another.is_some() || uri.authority().is_some_and(contradicts) {
        return Err(S3Error::invalid_request("The request specifies more than one host."));
    }
    Ok(())
}

fn parse_verb(method: &Method) -> Result<Verb> {
    Ok(match method.as_str() {
        "GET" => Verb::Get,
        "HEAD" => Verb::Head,
        "PUT" => Verb::Put,
        "POST" => Verb::Post,
        "DELETE" => Verb::Delete,
        "OPTIONS" => Verb::Options,
        _ => return Err(method_not_allowed(method.as_str())),
    })
}

fn select_operation(verb: Verb, scope: Scope, query: &Query, headers: &HeaderMap) -> Result<Operation> {
    refuse_contradictions(query)?;
    let mut sub_resources =
        query.iter().filter(|(name, value)| selects_operation(scope, name, value)).map(|(name, _)| name);
    let sub_resource = sub_resources.next();
    if let (Some(first), Some(second)) = (sub_resource, sub_resources.find(|name| Some(*name) != sub_resource)) {
        let message = format!("Conflicting query string parameters: {first}, {second}");
        return Err(S3Error::invalid_argument(message, "ResourceType", first));
    }
    refuse_unknown_parameters(verb, scope, query)?;

    let candidates = || Operation::TABLE.iter().filter(|row| row.verb == verb && row.scope == scope);
    let row = match sub_resource {
        Some(name) => {
            candidates().filter(|row| row.marker.sub_resource() == Some(name)).max_by_key(|row| match row.marker {
                Marker::QueryWith(_, second) if query.has(second) => 3,
                Marker::QueryWith(..) => 0,
                Marker::CopySource(_) if is_copy(query, headers) => 3,
                Marker::CopySource(_) => 0,
                _ => 1,
            })
        }
        None => plain_operation(verb, scope, query, headers)?,
    };
    let operation = row.map(|row| row.operation).ok_or_else(|| method_not_allowed(verb_name(verb)))?;
    request_fields::check_parameters(operation, query)?;
    Ok(operation)
}

fn plain_operation(verb: Verb, scope: Scope, query: &Query, headers: &HeaderMap) -> Result<Option<&'static Row>> {
    if verb == Verb::Put && query.has("partNumber") {
        let message = "This operation does not accept a part number without an upload ID.";
        return Err(S3Error::invalid_argument(message, "uploadId", ""));
    }
    if verb == Verb::Put && query.has("versionId") {
        // A PUT would create a new version and leave the specified one unchanged.
        let message = "This operation does not accept a version-id.";
        return Err(S3Error::invalid_argument(message, "versionId", query.get("versionId").unwrap_or("")));
    }
    let list_type = if verb == Verb::Get && scope == Scope::Bucket { query.get("list-type") } else { None };
    let marker = match (verb, scope) {
        (Verb::Get, Scope::Bucket) => match list_type {
            Some("2") => Marker::ListType2,
            Some(other) if other != "1" => {
                return Err(S3Error::invalid_argument("Invalid List Type specified", "list-type", other));
            }
            _ => Marker::Plain,
        },
        (Verb::Put, Scope::Object) if is_copy(query, headers) => Marker::CopySource(None),
        (Verb::Post, Scope::Bucket) if is_form(headers) => Marker::Form,
        (Verb::Post, Scope::Bucket) => return Err(ErrorCode::RequestIsNotMultiPartContent.into()),
        _ => Marker::Plain,
    };
    Ok(Operation::TABLE.iter().find(|row| row.verb == verb && row.scope == scope && row.marker == marker))
}

fn is_sub_resource(name: &str) -> bool {
    Operation::TABLE.iter().any(|row| row.marker.sub_resource() == Some(name))
}

/// Returns whether a query parameter selects an operation. In a request for an object, a bucket's sub-resource with a
/// value (`location=seoul`) does not: it is the application's own parameter.
fn selects_operation(scope: Scope, name: &str, value: &str) -> bool {
    let is_object_sub_resource = |row: &Row| row.scope == Scope::Object && row.marker.sub_resource() == Some(name);
    if scope == Scope::Object && !value.is_empty() {
        Operation::TABLE.iter().any(is_object_sub_resource)
    } else {
        is_sub_resource(name)
    }
}

/// Returns whether a parameter belongs to a sub-resource, such as `id` in `?analytics&id=…`.
fn goes_with_sub_resource(name: &str, query: &Query) -> bool {
    let is_second = |marker| matches!(marker, Marker::QueryWith(first, second) if second == name && query.has(first));
    Operation::TABLE.iter().any(|row| is_second(row.marker))
}

/// Refuses unknown parameters that could change the meaning of a request. Other parameters that applications add are
/// ignored, as in AWS. The following are refused with status 501:
///
/// - A name that could be an unknown sub-resource. Reads of objects ignore even such a name, because web sites append
///   versions to file names (`site.css?v2`).
/// - In a write, a header that only a presigned request of Version 4 can have in its query, and a misspelled parameter
///   without which the write would replace or delete something else.
///
/// Names beginning with `x-` are reserved for clients (Amazon S3 User Guide, "Including additional information in
/// access logs"), such as `x-id` and hoisted `X-Amz-*` headers.
fn refuse_unknown_parameters(verb: Verb, scope: Scope, query: &Query) -> Result<()> {
    let is_read = matches!(verb, Verb::Get | Verb::Head);
    if is_read && scope == Scope::Object {
        return Ok(());
    }
    let is_presigned = query.has("X-Amz-Signature");
    for (name, value) in query.iter() {
        let is_header = headers::hoisted::is_ordinary_header(name);
        let is_client_defined = name.get(..2).is_some_and(|start| start.eq_ignore_ascii_case("x-"));
        let is_known =
            request_fields::is_parameter(name) || is_sub_resource(name) || goes_with_sub_resource(name, query);
        if is_client_defined || is_known || (is_presigned && is_header) {
            continue;
        }
        let is_misspelled =
            ["versionId", "uploadId", "partNumber"].iter().any(|known| known.eq_ignore_ascii_case(name));
        let has_effect = !is_read && (is_header || is_misspelled);
        if has_effect || (value.is_empty() && could_be_sub_resource(name)) {
            return Err(S3Error::not_implemented(&format!("The sub-resource or parameter {name:?}")));
        }
    }
    Ok(())
}

/// Returns whether a name looks like a sub-resource, such as `policyStatus` or `object-lock`.
fn could_be_sub_resource(name: &str) -> bool {
    name.starts_with(|first: char| first.is_ascii_alphabetic())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
}

/// Returns whether a PUT is a copy. Presigned requests may have their `x-amz-*` headers in the query. Without this
/// check, a presigned copy would create an empty object.
fn is_copy(query: &Query, headers: &HeaderMap) -> bool {
    let is_set = |source: &[u8]| !headers::is_unset(COPY_SOURCE, source);
    headers::first_value(headers, COPY_SOURCE).is_some_and(|source| is_set(source.as_bytes()))
        || query.get_ignore_case(COPY_SOURCE).is_some_and(|source| is_set(source.as_bytes()))
}

/// Refuses a parameter with two different values. Signatures sort the values, so somebody could reorder them to select
/// another one.
fn refuse_contradictions(query: &Query) -> Result<()> {
    let mut seen: Vec<(&str, &str)> = Vec::new();
    for (name, value) in query.iter().filter(|(name, _)| request_fields::is_parameter(name) || is_sub_resource(name)) {
        match seen.iter().find(|(seen_name, _)| *seen_name == name) {
            Some((_, first)) if *first != value => {
                return Err(S3Error::invalid_argument("The parameter has more than one value.", name, value));
            }
            Some(_) => {}
            None => seen.push((name, value)),
        }
    }
    Ok(())
}

fn is_form(headers: &HeaderMap) -> bool {
    let content_type = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or("");
    let media_type = content_type.split(';').next().unwrap_or("").trim();
    media_type.eq_ignore_ascii_case("multipart/form-data")
}

fn verb_name(verb: Verb) -> &'static str {
    match verb {
        Verb::Get => "GET",
        Verb::Head => "HEAD",
        Verb::Put => "PUT",
        Verb::Post => "POST",
        Verb::Delete => "DELETE",
        Verb::Options => "OPTIONS",
    }
}

fn method_not_allowed(method: &str) -> S3Error {
    S3Error::new(ErrorCode::MethodNotAllowed).field("Method", method)
}

#[cfg(test)]
mod tests;
