//! Access control lists (ACLs) of buckets and objects: their headers and documents, and the four operations.
//! `services::access` decides which ACL a bucket accepts and what an ACL allows.

use std::borrow::Cow;

use http::{HeaderMap, StatusCode};
use onggi_cluster::id::UserId;
use onggi_cluster::metadata::acl::{Acl, Grant, Grantee, Permission};
use onggi_cluster::metadata::bucket::BucketSetting;
use onggi_formats::http::xml_writer::XmlWriter;
use onggi_services::access::authorization::RestrictedCaller;
use onggi_services::access::policy::{Access, Action, Facts};
use onggi_services::access::{BucketAccess, CannedAcl, RequestedAcl};
use onggi_services::{ObjectTarget, Principal, Services};

use crate::error::{ErrorCode, Result, S3Error};
use crate::headers::first_value;
use crate::reply::{self, Reply};
use crate::request::Request;
use crate::request_body::DocumentChecksum;
use crate::request_fields::Document;
use crate::xml::Owner;
use crate::xml::reader::{Element, parse};
use crate::{authorize, owner};

/// The elements of the ACL document, for buckets and for objects.
pub const DOCUMENT: Document = &[
    ("AccessControlPolicy", "Owner AccessControlList", ""),
    ("Owner", "ID DisplayName", ""),
    ("AccessControlList", "Grant*", ""),
    ("Grant", "Grantee Permission", ""),
    ("Grantee", "ID DisplayName EmailAddress URI", ""),
];

const CANNED: &str = "x-amz-acl";

const PERMISSIONS: [(Permission, &str, &str); 5] = [
    (Permission::FullControl, "FULL_CONTROL", "x-amz-grant-full-control"),
    (Permission::Read, "READ", "x-amz-grant-read"),
    (Permission::Write, "WRITE", "x-amz-grant-write"),
    (Permission::ReadAcp, "READ_ACP", "x-amz-grant-read-acp"),
    (Permission::WriteAcp, "WRITE_ACP", "x-amz-grant-write-acp"),
];

const GROUPS: [(Grantee, &str); 3] = [
    (Grantee::AllUsers, "http://acs.amazonaws.com/groups/global/AllUsers"),
    (Grantee::AuthenticatedUsers, "http://acs.amazonaws.com/groups/global/AuthenticatedUsers"),
    (Grantee::LogDelivery, "http://acs.amazonaws.com/groups/s3/LogDelivery"),
];

// Documents.

/// Writes the ACL document. Only the caller has a display name in it, because users sign in with their names.
fn document(acl: &Acl, caller: &Owner) -> String {
    let write_user = |xml: &mut XmlWriter, user: UserId| {
        let id = owner::canonical_id(user);
        xml.text("ID", &id);
        xml.text_if(
            "DisplayName",
            Some(caller.display_name.as_str()).filter(|name| id == caller.id && !name.is_empty()),
        );
    };
    XmlWriter::root("AccessControlPolicy", |xml| {
        xml.nest("Owner", |xml| write_user(xml, acl.owner));
        xml.nest("AccessControlList", |xml| {
            for grant in &acl.grants {
                xml.nest("Grant", |xml| {
                    let group = GROUPS.iter().find(|(group, _)| *group == grant.grantee);
                    let kind = if group.is_some() { "Group" } else { "CanonicalUser" };
                    // SDKs read the kind of grantee from this attribute.
                    let kind = format!(" xmlns:xsi=\"http://www.w3.org/2001/XMLSchema-instance\" xsi:type=\"{kind}\"");
                    xml.nest_with_attributes("Grantee", &kind, |xml| match (grant.grantee, group) {
                        (Grantee::User(user), _) => write_user(xml, user),
                        (_, group) => xml.text_if("URI", group.map(|(_, uri)| *uri)),
                    });
                    let permission = PERMISSIONS.iter().find(|(known, ..)| *known == grant.permission);
                    xml.text_if("Permission", permission.map(|(_, name, _)| *name));
                });
            }
        });
    })
}

/// Parses the grants of a document that names `owner` as the owner.
fn parse_document(document: &[u8], owner: UserId) -> Result<Vec<Grant>> {
    let to_acl_error = |error: S3Error| match error.code {
        ErrorCode::MalformedXML => malformed(),
        _ => error,
    };
    let root = parse(document, "AccessControlPolicy").map_err(to_acl_error)?;
    let owner_id = root.child("Owner").and_then(|owner| owner.text("ID")).ok_or_else(malformed)?;
    let list = root.child("AccessControlList").ok_or_else(malformed)?;
    let grants = list.children("Grant").map(parse_grant).collect::<Result<_>>()?;
    if parse_user(owner_id)? == owner { Ok(grants) } else { Err(ErrorCode::AccessDenied.into()) }
}

fn parse_grant(grant: &Element) -> Result<Grant> {
    let permission = grant.text("Permission").ok_or_else(malformed)?;
    let permission = PERMISSIONS.iter().find(|(_, name, _)| *name == permission).ok_or_else(malformed)?.0;
    let grantee = grant.child("Grantee").ok_or_else(malformed)?;
    let grantee = match (grantee.text("ID"), grantee.text("URI"), grantee.child("EmailAddress")) {
        (Some(id), None, None) => Grantee::User(parse_user(id)?),
        (None, Some(uri), None) => parse_group(uri)?,
        (None, None, Some(_)) => return Err(email_not_allowed()),
        _ => return Err(malformed()),
    };
    Ok(Grant { grantee, permission })
}

fn malformed() -> S3Error {
    ErrorCode::MalformedACLError.into()
}

/// Returns the error for a grantee that is named by e-mail address. Amazon S3 returns the same error where it does not
/// support such grantees.
fn email_not_allowed() -> S3Error {
    let message = "Users cannot be named by their e-mail address. Use their canonical user ID.";
    S3Error::with_message(ErrorCode::MethodNotAllowed, message)
}

fn parse_user(id: &str) -> Result<UserId> {
    owner::parse_canonical_id(id).ok_or_else(|| unknown_user(id))
}

fn unknown_user(id: &str) -> S3Error {
    S3Error::invalid_argument("Invalid id", "CanonicalUser/ID", id)
}

fn parse_group(uri: &str) -> Result<Grantee> {
    let group = GROUPS.iter().find(|(_, known)| *known == uri);
    group.map(|(group, _)| *group).ok_or_else(|| S3Error::invalid_argument("Invalid group uri", "Group/URI", uri))
}

// Headers.

fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let value = first_value(headers, name).map(|value| std::str::from_utf8(value.as_bytes()).unwrap_or(""));
    value.filter(|value| !value.is_empty())
}

fn parse_canned(headers: &HeaderMap) -> Result<Option<CannedAcl>> {
    let parse = |name| CannedAcl::parse(name).ok_or_else(|| S3Error::invalid_argument("", CANNED, name));
    text(headers, CANNED).map(parse).transpose()
}

fn has_grants(headers: &HeaderMap) -> bool {
    PERMISSIONS.iter().any(|(_, _, header)| text(headers, header).is_some())
}

/// Parses headers like `x-amz-grant-read: id="…", uri="…"`.
fn parse_grants(headers: &HeaderMap) -> Result<Vec<Grant>> {
    let mut grants = Vec::new();
    for (permission, _, header) in PERMISSIONS {
        let Some(grantees) = text(headers, header) else { continue };
        for grantee in grantees.split(',') {
            let (kind, value) = grantee.split_once('=').unwrap_or((grantee, ""));
            let value = value.trim().trim_matches('"');
            let grantee = match kind.trim().to_ascii_lowercase().as_str() {
                "id" => Grantee::User(parse_user(value)?),
                "uri" => parse_group(value)?,
                "emailaddress" => return Err(email_not_allowed()),
                _ => return Err(S3Error::invalid_argument("Argument format not recognized", header, grantees)),
            };
            grants.push(Grant { grantee, permission });
        }
    }
    Ok(grants)
}

/// Returns the ACL that the headers ask for a new object or bucket, if there is one.
pub fn from_headers(headers: &HeaderMap, access: &BucketAccess) -> Result<Option<RequestedAcl>> {
    if access.has_minio_rights { Ok(None) } else { parse_headers(headers, access) }
}

/// Returns the ACL that the headers describe, if there is one. The order of the errors is that of Amazon S3.
fn parse_headers(headers: &HeaderMap, access: &BucketAccess) -> Result<Option<RequestedAcl>> {
    let canned = parse_canned(headers)?;
    let has_grants = has_grants(headers);
    if !access.has_acls() && (has_grants || canned.is_some_and(|canned| !canned.is_owners_only())) {
        return Err(ErrorCode::AccessControlListNotSupported.into());
    }
    match (canned, has_grants) {
        (Some(_), true) => {
            Err(S3Error::invalid_request("Specifying both Canned ACLs and Header Grants is not allowed"))
        }
        (Some(canned), false) => Ok(Some(RequestedAcl::Canned(canned))),
        (None, true) => Ok(Some(RequestedAcl::Grants(parse_grants(headers)?))),
        (None, false) => Ok(None),
    }
}

/// Fails if a user in the ACL does not exist. Otherwise a user who is created later with that id would get the rights.
async fn check_users(services: &Services, requested: &RequestedAcl) -> Result<()> {
    let RequestedAcl::Grants(grants) = requested else { return Ok(()) };
    let users = grants.iter().filter_map(|grant| match grant.grantee {
        Grantee::User(user) => Some(user),
        _ => None,
    });
    let mut users: Vec<UserId> = users.collect();
    users.sort_unstable();
    users.dedup();
    if services.policies.all_users_exist(users).await? { Ok(()) } else { Err(unknown_user("")) }
}

/// Adds the ACL's condition keys: the name of a canned ACL, or each grantee under the key of its permission.
pub fn add_facts(facts: &mut Facts, requested: Option<&RequestedAcl>) {
    let grants = match requested {
        None => return,
        Some(RequestedAcl::Canned(canned)) => return facts.add("s3:x-amz-acl", canned.name()),
        Some(RequestedAcl::Grants(grants)) => grants,
    };
    for (permission, _, header) in PERMISSIONS {
        for grant in grants.iter().filter(|grant| grant.permission == permission) {
            let group = GROUPS.iter().find(|(group, _)| *group == grant.grantee).map_or("", |(_, uri)| uri);
            let grantee = match grant.grantee {
                Grantee::User(user) => format!("id={}", owner::canonical_id(user)),
                _ => format!("uri={group}"),
            };
            facts.add(format!("s3:{header}"), grantee);
        }
    }
}

/// Returns the ACL that the request asks for a new bucket, and the ACL to store. `access` holds the bucket's owner and
/// object ownership.
pub async fn for_new_bucket(
    services: &Services,
    headers: &HeaderMap,
    access: &BucketAccess,
) -> Result<(Option<RequestedAcl>, Option<Acl>)> {
    if services.dialect().has_minio_rights() {
        return Ok((None, None));
    }
    let conflict = |error: S3Error| match error.code {
        ErrorCode::AccessControlListNotSupported => ErrorCode::InvalidBucketAclWithObjectOwnership.into(),
        _ => error,
    };
    let Some(requested) = from_headers(headers, access).map_err(conflict)? else { return Ok((None, None)) };
    check_users(services, &requested).await?;
    let acl = access.acl_of_bucket(&requested)?;
    Ok((Some(requested), acl))
}

/// Returns the ACL of a new object whose writer is not restricted by a policy.
pub async fn for_own_object(
    services: &Services,
    principal: &Principal,
    target: &ObjectTarget,
    headers: &HeaderMap,
) -> Result<Option<Acl>> {
    if services.dialect().has_minio_rights() {
        return Ok(None);
    }
    if parse_canned(headers)?.is_none_or(CannedAcl::is_owners_only) && !has_grants(headers) {
        // The request grants nothing beyond the default, so the settings of the bucket do not matter.
        return Ok(None);
    }
    let access =
        Box::pin(services.policies.bucket_access(principal, &target.bucket, Some(target.key.as_str()))).await?;
    Box::pin(for_new_object(services, &access, None, from_headers(headers, &access)?)).await
}

/// Returns the ACL of an object that a restricted caller creates with the access `write`.
pub async fn for_restricted_callers_object(
    services: &Services,
    restricted: &RestrictedCaller,
    write: &Access,
    requested: Option<RequestedAcl>,
) -> Result<Option<Acl>> {
    if restricted.follows_minio() {
        // In MinIO, an ACL never made an object public, whatever the writer was allowed.
        return Ok(None);
    }
    if requested.is_some() && restricted.is_denied(&write.with_action(Action::PutObjectAcl)) {
        return Err(ErrorCode::AccessDenied.into());
    }
    let acl = for_new_object(services, &restricted.access, restricted.user(), requested).await?;
    require_may_grant(restricted, write, acl.as_ref())?;
    Ok(acl)
}

async fn for_new_object(
    services: &Services,
    access: &BucketAccess,
    writer: Option<UserId>,
    requested: Option<RequestedAcl>,
) -> Result<Option<Acl>> {
    if requested == Some(RequestedAcl::Canned(CannedAcl::LogDeliveryWrite)) {
        return Err(S3Error::invalid_argument("This ACL is for buckets.", CANNED, "log-delivery-write"));
    }
    let requested = requested.unwrap_or(RequestedAcl::Canned(CannedAcl::Private));
    check_users(services, &requested).await?;
    Ok(access.acl_of_new_object(writer, &requested)?)
}

/// Checks that a restricted caller who writes an object may grant others access to it.
fn require_may_grant(restricted: &RestrictedCaller, write: &Access, acl: Option<&Acl>) -> Result<()> {
    let grants_to_others = acl.is_some_and(|acl| acl.grants_to_others_than(&[acl.owner, restricted.access.owner()]));
    if grants_to_others && !restricted.may_set_acl_on_write(write) {
        Err(ErrorCode::AccessDenied.into())
    } else {
        Ok(())
    }
}

fn acl_facts(requested: &RequestedAcl) -> Facts {
    let mut facts = Facts::default();
    add_facts(&mut facts, Some(requested));
    facts
}

// The operations.

/// Returns the ACL that PutBucketAcl or PutObjectAcl describes in its headers or its body. `owner` is the current
/// owner.
async fn requested_acl(
    services: &Services,
    access: &BucketAccess,
    owner: UserId,
    request: Request,
) -> Result<RequestedAcl> {
    let headers = request.headers.clone();
    let mut document = request.body.into_document(&headers, DocumentChecksum::IfSent).await?;
    if request.dialect.is_minio() {
        // Clients copy the owner from listings into ACLs.
        let root = owner::canonical_id(UserId::ROOT);
        let translated = String::from_utf8_lossy(&document).replace(crate::dialect::MINIO_OWNER_ID, &root);
        document = translated.into();
    }
    let from_document = if document.is_empty() {
        None
    } else {
        // An unknown canned ACL is reported before errors in the document.
        parse_canned(&headers)?;
        let grants = match parse_document(&document, owner) {
            Err(error) if error.code == ErrorCode::NotImplemented => return Err(error),
            grants => grants,
        };
        // A bucket without ACLs only accepts the private ACL, which changes nothing.
        if !access.has_acls() && grants.as_deref().ok() != Some(&Acl::private(owner).grants[..]) {
            return Err(ErrorCode::AccessControlListNotSupported.into());
        }
        Some(RequestedAcl::Grants(grants?))
    };
    if from_document.is_some() && (text(&headers, CANNED).is_some() || has_grants(&headers)) {
        return Err(ErrorCode::UnexpectedContent.into());
    }
    let requested = match from_document {
        Some(requested) => requested,
        None => parse_headers(&headers, access)?.ok_or(ErrorCode::MissingSecurityHeader)?,
    };
    let is_private = match &requested {
        RequestedAcl::Canned(canned) => *canned == CannedAcl::Private,
        RequestedAcl::Grants(grants) => *grants == Acl::private(owner).grants,
    };
    if services.dialect().has_minio_rights() && !is_private {
        let message = "As in MinIO, only the private ACL can be set. Use a bucket policy instead.";
        return Err(S3Error::with_message(ErrorCode::NotImplemented, message));
    }
    check_users(services, &requested).await?;
    Ok(requested)
}

async fn load_bucket_access<'a>(services: &Services, request: &'a Request) -> Result<Cow<'a, BucketAccess>> {
    Ok(match &request.restricted {
        Some(restricted) => Cow::Borrowed(&*restricted.access),
        None => Cow::Owned(
            services.policies.bucket_access(&request.principal, request.bucket()?, request.target.key()).await?,
        ),
    })
}

fn caller(request: &Request) -> Owner {
    let sender =
        request.restricted.as_ref().map_or(Some(&request.principal), |restricted| restricted.sender.principal.as_ref());
    sender.map_or(Owner { id: String::new(), display_name: String::new() }, owner::from_principal)
}

pub async fn get_bucket_acl(services: &Services, request: Request) -> Result<Reply> {
    let access = load_bucket_access(services, &request).await?;
    Ok(reply::xml(document(&access.effective_bucket_acl(), &caller(&request))))
}

pub async fn put_bucket_acl(services: &Services, mut request: Request) -> Result<Reply> {
    let access = load_bucket_access(services, &request).await?.into_owned();
    let bucket = request.bucket()?.clone();
    let mut principal = request.principal.clone();
    let restricted = request.restricted.take();
    let requested = requested_acl(services, &access, access.owner(), request).await?;
    authorize::reauthorize(services, (&mut principal, restricted.as_ref()), &acl_facts(&requested), &[])?;
    let setting = BucketSetting::Acl(access.acl_of_bucket(&requested)?);
    services.buckets.set_bucket_setting(&principal, &bucket, setting).await?;
    Ok(reply::empty(StatusCode::OK))
}

pub async fn get_object_acl(services: &Services, request: Request) -> Result<Reply> {
    let found = services.objects.find(&request.principal, &request.object()?, request.version()?).await?;
    let access = load_bucket_access(services, &request).await?;
    Ok(reply::xml(document(&access.effective_acl(found.acl.as_ref()), &caller(&request))))
}

pub async fn put_object_acl(services: &Services, mut request: Request) -> Result<Reply> {
    let target = request.object()?;
    let found = services.objects.find(&request.principal, &target, request.version()?).await?;
    let access = load_bucket_access(services, &request).await?.into_owned();
    let restricted = request.restricted.take();
    let mut principal = request.principal.clone();
    let owner = found.acl.as_ref().map_or(access.owner(), |acl| acl.owner);
    let requested = requested_acl(services, &access, owner, request).await?;
    let acl = access.acl_of_object(found.acl.as_ref(), &requested)?;
    principal.required_grant =
        authorize::reauthorize(services, (&mut principal, restricted.as_ref()), &acl_facts(&requested), &[])?;
    if let Some(restricted) = restricted.as_ref().filter(|restricted| restricted.user() == Some(owner)) {
        require_may_grant(restricted, &authorize::resolved_access(restricted, &acl_facts(&requested))?, acl.as_ref())?;
    }
    services.objects.set_acl(&principal, &target, found.selector(), acl).await?;
    Ok(reply::empty(StatusCode::OK))
}

#[cfg(test)]
mod tests;
