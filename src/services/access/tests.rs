//! Tests access decisions with tables of settings and requests. `OWNER` owns the bucket, and `ANA` and `BEN` are other
//! users.

use onggi_cluster::id::UserId;
use onggi_cluster::metadata::acl::{Acl, GRANTS_MAX, Grant, Grantee, Permission};
use onggi_cluster::metadata::bucket::{BucketPolicyRecord, Ownership, PublicAccessBlock};
use onggi_types::format::Level;
use serde_json::{Value, json};

use crate::access::policy::{Access, AccessTarget, Action, Policy, Requester};
use crate::access::{AclFault, BucketAccess, CannedAcl, RequestedAcl, Verdict};
use crate::{BucketName, ObjectKey};

const OWNER: UserId = UserId(2);
const ANA: UserId = UserId(3);
const BEN: UserId = UserId(4);
const EVERYBODY: [Option<UserId>; 4] = [None, Some(BEN), Some(ANA), Some(OWNER)];

fn grant(grantee: Grantee, permission: Permission) -> Grant {
    Grant { grantee, permission }
}

fn canned(name: &str) -> RequestedAcl {
    RequestedAcl::Canned(CannedAcl::parse(name).unwrap())
}

fn record(ownership: Ownership) -> BucketPolicyRecord {
    BucketPolicyRecord { ownership, ..BucketPolicyRecord::default() }
}

fn access(statements: &Value, record: BucketPolicyRecord) -> BucketAccess {
    let document = json!({"Statement": statements}).to_string();
    let policy = (!statements.is_null())
        .then(|| Policy::parse_stored(&document, &BucketName::parse("jars").unwrap(), Level::NEWEST));
    BucketAccess::new(OWNER, policy.transpose().unwrap(), record)
}

fn with_acl(acl: Option<Acl>) -> BucketAccess {
    access(&Value::Null, BucketPolicyRecord { acl, ..record(Ownership::Unset) })
}

fn key() -> ObjectKey {
    ObjectKey::parse("k").unwrap()
}

/// Returns whether the user may perform the action. `object` is the ACL of the requested object.
fn may(access: &BucketAccess, user: Option<UserId>, action: Action, object: Option<&Acl>) -> bool {
    let target = if format!("{action:?}").contains("Object") {
        AccessTarget::Object(key())
    } else {
        AccessTarget::Bucket { prefix: None, delimiter: None }
    };
    match access.decide(Requester::for_user(user), &Access::new(action, target)) {
        Verdict::Allowed => true,
        Verdict::Refused => false,
        Verdict::IfObjectAllows(needed) => needed.is_granted_by(object),
    }
}

/// Returns which of anonymous (`-`), Ben, Ana and the owner may perform the action.
fn allowed_users(access: &BucketAccess, action: Action, object: Option<&Acl>) -> String {
    let names = EVERYBODY.iter().zip(["-", "ben", "ana", "owner"]);
    names.filter(|(user, _)| may(access, **user, action, object)).map(|(_, name)| name).collect::<Vec<_>>().join(" ")
}

#[test]
fn everything_is_private_by_default() {
    let access = with_acl(None);
    for action in Action::ALL {
        assert_eq!(allowed_users(&access, *action, None), "owner", "{action:?}");
        assert_eq!(allowed_users(&access, *action, Some(&Acl::private(OWNER))), "owner", "{action:?}");
    }
}

#[test]
fn canned_acls_of_an_object_that_ana_wrote() {
    let bucket = with_acl(None);
    for (name, readers, list_readers, list_writers) in [
        ("private", "ana owner", "ana owner", "ana owner"),
        ("public-read", "- ben ana owner", "ana owner", "ana owner"),
        ("public-read-write", "- ben ana owner", "ana owner", "ana owner"),
        ("authenticated-read", "ben ana owner", "ana owner", "ana owner"),
        ("bucket-owner-read", "ana owner", "ana owner", "ana owner"),
        ("bucket-owner-full-control", "owner", "owner", "owner"),
    ] {
        let acl = bucket.acl_of_new_object(Some(ANA), &canned(name)).unwrap();
        let who = |action| allowed_users(&bucket, action, acl.as_ref());
        assert_eq!(who(Action::GetObject), readers, "{name}");
        assert_eq!(who(Action::GetObjectVersion), readers, "{name}");
        assert_eq!(who(Action::GetObjectAcl), list_readers, "{name}");
        assert_eq!(who(Action::PutObjectAcl), list_writers, "{name}");
        for never in [Action::PutObject, Action::DeleteObject, Action::GetObjectTagging, Action::ListBucket] {
            assert_eq!(who(never), "owner", "{name} {never:?}");
        }
    }
}

#[test]
fn canned_acls_of_a_bucket_open_no_object() {
    for (name, listers, writers, list_readers) in [
        ("private", "owner", "owner", "owner"),
        ("public-read", "- ben ana owner", "owner", "owner"),
        ("public-read-write", "- ben ana owner", "- ben ana owner", "owner"),
        ("authenticated-read", "ben ana owner", "owner", "owner"),
        ("bucket-owner-full-control", "owner", "owner", "owner"),
        ("log-delivery-write", "owner", "owner", "owner"),
    ] {
        let access = with_acl(with_acl(None).acl_of_bucket(&canned(name)).unwrap());
        let who = |action| allowed_users(&access, action, None);
        assert_eq!(who(Action::ListBucket), listers, "{name}");
        assert_eq!(who(Action::ListBucketVersions), listers, "{name}");
        assert_eq!(who(Action::PutObject), writers, "{name}");
        assert_eq!(who(Action::GetBucketAcl), list_readers, "{name}");
        for never in [Action::GetObject, Action::PutBucketAcl, Action::DeleteObject, Action::PutObjectTagging] {
            assert_eq!(who(never), "owner", "{name} {never:?}");
        }
    }
}

#[test]
fn each_permission_gives_its_own_actions() {
    let all = [Permission::Read, Permission::Write, Permission::ReadAcp, Permission::WriteAcp];
    let of_bucket = [Action::ListBucket, Action::PutObject, Action::GetBucketAcl, Action::PutBucketAcl];
    for (permission, action) in all.into_iter().zip(of_bucket) {
        let grants = vec![grant(Grantee::User(ANA), permission)];
        let access = with_acl(Some(Acl { owner: OWNER, grants }));
        let given: Vec<_> = of_bucket.into_iter().filter(|action| may(&access, Some(ANA), *action, None)).collect();
        assert_eq!(given, [action]);
        assert_eq!(allowed_users(&access, action, None), "ana owner");
    }
    let grants = vec![grant(Grantee::User(ANA), Permission::FullControl)];
    let access = with_acl(Some(Acl { owner: OWNER, grants }));
    assert!(of_bucket.into_iter().all(|action| allowed_users(&access, action, None) == "ana owner"));
}

#[test]
fn the_writer_of_an_object_controls_its_acl_even_without_a_grant() {
    let acl = Acl { owner: ANA, grants: vec![] };
    let bucket = with_acl(None);
    assert_eq!(allowed_users(&bucket, Action::GetObject, Some(&acl)), "owner");
    assert_eq!(allowed_users(&bucket, Action::GetObjectAcl, Some(&acl)), "ana owner");
    assert_eq!(allowed_users(&bucket, Action::PutObjectAcl, Some(&acl)), "ana owner");
}

#[test]
fn the_settings_of_the_bucket_come_first() {
    let public = with_acl(None).acl_of_new_object(None, &canned("public-read")).unwrap();
    let reads = |access: &BucketAccess| allowed_users(access, Action::GetObject, public.as_ref());
    assert_eq!(reads(&with_acl(None)), "- ben ana owner");
    assert_eq!(reads(&access(&Value::Null, record(Ownership::BucketOwnerEnforced))), "owner");
    let block = |block| BucketPolicyRecord { public_access_block: Some(block), ..record(Ownership::Unset) };
    let ignored = PublicAccessBlock { ignore_public_acls: true, ..PublicAccessBlock::default() };
    assert_eq!(reads(&access(&Value::Null, block(ignored))), "owner");
    let blocked = PublicAccessBlock { block_public_acls: true, ..PublicAccessBlock::default() };
    assert_eq!(reads(&access(&Value::Null, block(blocked))), "- ben ana owner", "only new ACLs are blocked");

    let deny = json!({"Effect": "Deny", "Principal": {"AWS": "000000000003"}, "Action": "s3:GetObject",
        "Resource": "arn:aws:s3:::jars/*"});
    assert_eq!(reads(&access(&json!([deny]), record(Ownership::Unset))), "- ben owner");
    let allow =
        json!({"Effect": "Allow", "Principal": "*", "Action": "s3:ListBucket", "Resource": "arn:aws:s3:::jars"});
    let restricted = PublicAccessBlock { restrict_public_buckets: true, ..PublicAccessBlock::default() };
    assert_eq!(reads(&access(&json!([allow]), block(restricted))), "owner", "a public policy closes the bucket");
    assert_eq!(reads(&access(&Value::Null, block(restricted))), "- ben ana owner");
}

/// Terraform modules deny plain HTTP to everybody, and that is meant to include the owner.
#[test]
fn a_policy_may_deny_the_owner_all_but_the_policy() {
    let deny = json!({"Effect": "Deny", "Principal": "*", "Action": "s3:*",
        "Resource": ["arn:aws:s3:::jars", "arn:aws:s3:::jars/*"]});
    let access = access(&json!([deny]), record(Ownership::Unset));
    assert!(access.restricts_owner() && !with_acl(None).restricts_owner());
    let open = [Action::GetBucketPolicy, Action::PutBucketPolicy, Action::DeleteBucketPolicy];
    // These actions are not authorized by any bucket.
    let of_service = [
        Action::CreateBucket,
        Action::ListAllMyBuckets,
        Action::ListenNotification,
        Action::Decrypt,
        Action::GenerateDataKey,
    ];
    let of_roles =
        [Action::AssumeRole, Action::AssumeRoleWithWebIdentity, Action::TagSession, Action::GetFederationToken];
    for action in Action::ALL.iter().filter(|action| !of_service.contains(action) && !of_roles.contains(action)) {
        assert_eq!(
            allowed_users(&access, *action, None),
            if open.contains(action) { "owner" } else { "" },
            "{action:?}"
        );
    }
}

#[test]
fn who_owns_a_new_object() {
    let owner = |ownership, writer, name| {
        let acl = access(&Value::Null, record(ownership)).acl_of_new_object(writer, &canned(name)).unwrap();
        acl.map_or(OWNER, |acl| acl.owner)
    };
    let full = "bucket-owner-full-control";
    let read = "bucket-owner-read";
    for preferred in [Ownership::Unset, Ownership::BucketOwnerPreferred] {
        assert_eq!(owner(preferred, Some(ANA), "private"), ANA);
        assert_eq!(owner(preferred, Some(ANA), read), ANA);
        assert_eq!(owner(preferred, Some(ANA), full), OWNER);
    }
    assert_eq!(owner(Ownership::ObjectWriter, Some(ANA), full), ANA);
    assert_eq!(owner(Ownership::BucketOwnerEnforced, Some(ANA), "private"), OWNER);
    assert_eq!(owner(Ownership::ObjectWriter, None, "private"), OWNER, "nobody is not an owner");
}

#[test]
fn acls_that_a_bucket_refuses() {
    let enforced = access(&Value::Null, record(Ownership::BucketOwnerEnforced));
    for name in ["private", "bucket-owner-read", "bucket-owner-full-control"] {
        assert_eq!(enforced.acl_of_new_object(None, &canned(name)), Ok(None), "{name}");
    }
    for name in ["public-read", "authenticated-read", "log-delivery-write"] {
        assert_eq!(enforced.acl_of_new_object(None, &canned(name)), Err(AclFault::Disabled), "{name}");
    }
    assert_eq!(enforced.acl_of_bucket(&RequestedAcl::Grants(Acl::private(OWNER).grants)), Ok(None));
    let to_ana = RequestedAcl::Grants(vec![grant(Grantee::User(ANA), Permission::Read)]);
    assert_eq!(enforced.acl_of_bucket(&to_ana), Err(AclFault::Disabled));

    let block = PublicAccessBlock { block_public_acls: true, ..PublicAccessBlock::default() };
    let blocked =
        access(&Value::Null, BucketPolicyRecord { public_access_block: Some(block), ..record(Ownership::Unset) });
    for group in [Grantee::AllUsers, Grantee::AuthenticatedUsers] {
        let asked = RequestedAcl::Grants(vec![grant(group, Permission::ReadAcp)]);
        assert_eq!(blocked.acl_of_object(None, &asked), Err(AclFault::Public));
    }
    assert!(blocked.acl_of_object(None, &to_ana).is_ok());
    let long = |count| RequestedAcl::Grants(vec![grant(Grantee::User(ANA), Permission::Read); count]);
    assert!(with_acl(None).acl_of_bucket(&long(GRANTS_MAX)).is_ok());
    assert_eq!(with_acl(None).acl_of_bucket(&long(GRANTS_MAX + 1)), Err(AclFault::TooLong));
}

/// Otherwise restricted callers could publish objects in an existing bucket against the wishes of its owner.
#[test]
fn another_account_opens_objects_only_where_the_owner_lets_it() {
    let opens = |access: &BucketAccess, user| {
        access.may_set_acl_on_write(
            Requester::for_user(user),
            &Access::new(Action::PutObject, AccessTarget::Object(key())),
        )
    };
    let allow = |actions: Value| {
        let allow = json!({"Effect": "Allow", "Principal": {"AWS": "000000000003"}, "Action": actions,
            "Resource": "arn:aws:s3:::jars/*"});
        access(&json!([allow]), record(Ownership::Unset))
    };
    assert!(!opens(&allow(json!("s3:PutObject")), Some(ANA)));
    assert!(opens(&allow(json!(["s3:PutObject", "s3:PutObjectAcl"])), Some(ANA)));
    let acl = with_acl(None).acl_of_bucket(&canned("public-read-write")).unwrap();
    assert!(opens(&with_acl(acl), Some(BEN)));
}

#[test]
fn grants_without_effect_are_not_shown() {
    let acl = with_acl(None).acl_of_new_object(Some(ANA), &canned("public-read")).unwrap();
    let shown = |access: BucketAccess| access.effective_acl(acl.as_ref());
    assert_eq!(shown(with_acl(None)).grants.len(), 2);
    assert_eq!(shown(access(&Value::Null, record(Ownership::BucketOwnerEnforced))), Acl::private(OWNER));
    let block = PublicAccessBlock { ignore_public_acls: true, ..PublicAccessBlock::default() };
    let ignoring = BucketPolicyRecord { public_access_block: Some(block), ..record(Ownership::Unset) };
    assert_eq!(shown(access(&Value::Null, ignoring)), Acl::private(ANA));
}
