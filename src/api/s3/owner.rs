//! Owners: the representation of users in documents and headers.

use http::{HeaderMap, HeaderValue};
use onggi_cluster::id::UserId;

use crate::dialect::MINIO_OWNER_ID;
use crate::error::{ErrorCode, Result};
use crate::headers::first_value;
use crate::request::Request;
use crate::xml::Owner;
use onggi_services::Principal;

pub use onggi_formats::aws_id::{account_id, canonical_id, parse_canonical_id};

/// Returns the principal as the `Owner` element of documents. The owner of a bucket also owns all objects in it.
pub fn from_principal(principal: &Principal) -> Owner {
    Owner { id: canonical_id(principal.user), display_name: principal.name.clone() }
}

/// Returns the owner that listings name. In MinIO's dialect, root has the name and the ID of MinIO's only owner.
pub fn for_listing(request: &Request) -> Owner {
    if request.dialect.is_minio() && request.principal.user == UserId::ROOT {
        Owner { id: MINIO_OWNER_ID.to_owned(), display_name: "minio".to_owned() }
    } else {
        from_principal(&request.principal)
    }
}

/// Checks the owner that the client expects. The principal is always the owner of the bucket, because all operations
/// run in the owner's name.
pub fn check_expected(headers: &HeaderMap, name: &str, principal: &Principal) -> Result<()> {
    let is_other = |expected: &HeaderValue| {
        expected != canonical_id(principal.user).as_str() && expected != account_id(principal.user).as_str()
    };
    if first_value(headers, name).is_some_and(is_other) { Err(ErrorCode::AccessDenied.into()) } else { Ok(()) }
}
