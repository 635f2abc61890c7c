//! A principal without a grant may act only in its own buckets.

use onggi_cluster::id::UserId;

use crate::access::authorization::authorize;
use crate::access::credential_check::CredentialCheck;
use crate::access::principal::Principal;
use crate::error::Error;

fn principal(user: u64, admin: bool) -> Principal {
    Principal {
        user: UserId(user),
        name: String::new(),
        admin,
        access_key: String::new(),
        quota_bytes: None,
        required_grant: None,
        tags_seen: None,
        limits: None,
        author: None,
        request: None,
        credential_check: CredentialCheck::none(),
    }
}

#[test]
fn only_the_owner_is_authorized() {
    assert!(authorize(&principal(2, false), UserId(2)).is_ok());
    assert!(matches!(authorize(&principal(3, false), UserId(2)), Err(Error::AccessDenied)));
    assert!(matches!(authorize(&principal(1, true), UserId(2)), Err(Error::AccessDenied)));
}
