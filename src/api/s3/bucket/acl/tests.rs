//! How requests describe ACLs, and how they are shown.

use expect_test::expect;
use http::{HeaderMap, HeaderName, HeaderValue};
use onggi_cluster::id::UserId;
use onggi_cluster::metadata::acl::{Acl, Grant, Grantee, Permission};
use onggi_cluster::metadata::bucket::Ownership;

use crate::bucket::acl::{document, from_headers, parse_document};
use crate::error::ErrorCode;
use crate::owner::{canonical_id, parse_canonical_id};
use crate::xml::Owner;
use onggi_services::access::{BucketAccess, CannedAcl, RequestedAcl};

const OWNER: UserId = UserId(1);

fn grant(grantee: Grantee, permission: Permission) -> Grant {
    Grant { grantee, permission }
}

fn root() -> Owner {
    Owner { id: canonical_id(OWNER), display_name: "root".to_owned() }
}

fn parse_acl_headers(
    headers: &[(&'static str, &str)],
    ownership: Ownership,
) -> Result<Option<RequestedAcl>, ErrorCode> {
    let header =
        |(name, value): &(&'static str, &str)| (HeaderName::from_static(name), HeaderValue::from_str(value).unwrap());
    let headers: HeaderMap = headers.iter().map(header).collect();
    from_headers(&headers, &BucketAccess::for_new_bucket(OWNER, ownership)).map_err(|error| error.code)
}

#[test]
fn a_document_round_trips() {
    expect![[r#"
        <?xml version="1.0" encoding="UTF-8"?>
        <AccessControlPolicy xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><Owner><ID>0000000000000000000000000000000000000000000000000000000000000001</ID><DisplayName>root</DisplayName></Owner><AccessControlList><Grant><Grantee xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type="CanonicalUser"><ID>0000000000000000000000000000000000000000000000000000000000000001</ID><DisplayName>root</DisplayName></Grantee><Permission>FULL_CONTROL</Permission></Grant></AccessControlList></AccessControlPolicy>"#]]
    .assert_eq(&document(&Acl::private(OWNER), &root()));
    let grants = vec![
        grant(Grantee::User(UserId(u64::MAX)), Permission::FullControl),
        grant(Grantee::AllUsers, Permission::Read),
        grant(Grantee::AuthenticatedUsers, Permission::Write),
        grant(Grantee::LogDelivery, Permission::ReadAcp),
        grant(Grantee::User(UserId(2)), Permission::WriteAcp),
    ];
    let acl = Acl { owner: OWNER, grants };
    let document = document(&acl, &root());
    assert!(document.contains("xsi:type=\"Group\"><URI>http://acs.amazonaws.com/groups/global/AllUsers</URI>"));
    assert_eq!(document.matches("DisplayName").count(), 2, "nobody learns the names of others: {document}");
    assert_eq!(parse_document(document.as_bytes(), OWNER).unwrap(), acl.grants);
    assert_eq!(parse_document(document.as_bytes(), UserId(2)).unwrap_err().code, ErrorCode::AccessDenied);
}

#[test]
fn documents_that_are_refused() {
    let shown = document(&Acl::private(OWNER), &root());
    let code = |document: &str| parse_document(document.as_bytes(), OWNER).unwrap_err().code;
    let changed = |from: &str, to: &str| {
        assert!(shown.contains(from), "{from}");
        code(&shown.replace(from, to))
    };
    assert_eq!(code("<AccessControlPolicy>"), ErrorCode::MalformedACLError);
    assert_eq!(code("<AccessControlPolicy/>"), ErrorCode::MalformedACLError);
    assert_eq!(code("<Other/>"), ErrorCode::MalformedACLError);
    assert_eq!(changed("FULL_CONTROL", "full_control"), ErrorCode::MalformedACLError);
    assert_eq!(changed("<Permission>FULL_CONTROL</Permission>", ""), ErrorCode::MalformedACLError);
    let id = format!("<ID>{}</ID>", canonical_id(OWNER));
    assert_eq!(changed(&id, "<ID>root</ID>"), ErrorCode::InvalidArgument);
    assert_eq!(changed(&id, "<EmailAddress>a@example.com</EmailAddress>"), ErrorCode::NotImplemented, "of an owner");
    let grantee = |inner: &str| {
        let (before, after) = shown.split_once("xsi:type=\"CanonicalUser\">").unwrap();
        let (_, after) = after.split_once("</Grantee>").unwrap();
        code(&format!("{before}xsi:type=\"CanonicalUser\">{inner}</Grantee>{after}"))
    };
    assert_eq!(grantee(""), ErrorCode::MalformedACLError);
    assert_eq!(grantee("<URI>http://acs.amazonaws.com/groups/global/Friends</URI>"), ErrorCode::InvalidArgument);
    assert_eq!(grantee("<EmailAddress>a@example.com</EmailAddress>"), ErrorCode::MethodNotAllowed);
}

#[test]
fn headers_describe_the_whole_acl() {
    let ana = format!("id=\"{}\"", canonical_id(UserId(3)));
    let two = format!("{ana}, uri=http://acs.amazonaws.com/groups/global/AllUsers");
    let expected = vec![
        grant(Grantee::User(UserId(3)), Permission::Read),
        grant(Grantee::AllUsers, Permission::Read),
        grant(Grantee::User(UserId(3)), Permission::WriteAcp),
    ];
    let headers = [("x-amz-grant-read", two.as_str()), ("x-amz-grant-write-acp", ana.as_str())];
    assert_eq!(parse_acl_headers(&headers, Ownership::Unset), Ok(Some(RequestedAcl::Grants(expected))));
    let canned = |name| parse_acl_headers(&[("x-amz-acl", name)], Ownership::Unset);
    assert_eq!(canned("public-read"), Ok(Some(RequestedAcl::Canned(CannedAcl::PublicRead))));
    assert_eq!(parse_acl_headers(&[], Ownership::Unset), Ok(None));
}

#[test]
fn the_first_of_several_errors_is_that_of_amazon_s3() {
    let everybody = "uri=\"http://acs.amazonaws.com/groups/global/AllUsers\"";
    let closed = Ownership::BucketOwnerEnforced;
    let open = Ownership::Unset;
    for (headers, ownership, expected) in [
        (&[("x-amz-acl", "public"), ("x-amz-grant-read", everybody)][..], closed, ErrorCode::InvalidArgument),
        (&[("x-amz-acl", "private"), ("x-amz-grant-read", "x")], closed, ErrorCode::AccessControlListNotSupported),
        (&[("x-amz-acl", "public-read")], closed, ErrorCode::AccessControlListNotSupported),
        (&[("x-amz-acl", "private"), ("x-amz-grant-read", "x")], open, ErrorCode::InvalidRequest),
        (&[("x-amz-grant-read", "x")], open, ErrorCode::InvalidArgument),
        (&[("x-amz-grant-read", "id=1")], open, ErrorCode::InvalidArgument),
        (&[("x-amz-grant-read", "emailAddress=\"a@example.com\"")], open, ErrorCode::MethodNotAllowed),
    ] {
        assert_eq!(parse_acl_headers(headers, ownership), Err(expected), "{headers:?}");
    }
}

#[test]
fn a_user_has_one_id() {
    for user in [UserId(0), UserId(1), UserId(u64::MAX)] {
        assert_eq!(parse_canonical_id(&canonical_id(user)), Some(user));
    }
    let short = "1".to_owned();
    let capital = canonical_id(UserId(0xAB)).to_uppercase();
    let signed = format!("{}+{}", "0".repeat(48), "1".repeat(15));
    for other in [short, capital, signed, format!("1{}", "0".repeat(63)), "é".repeat(32)] {
        assert_eq!(parse_canonical_id(&other), None, "{other}");
    }
}
