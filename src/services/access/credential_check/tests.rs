//! Tests of when checks are repeated, and that they reach a commit in another task.

use std::sync::atomic::{AtomicUsize, Ordering};

use onggi_cluster::client::bucket_steps::NewBucket;

use super::*;
use crate::accounts::identity::NewUser;
use crate::testing::start;
use crate::{BucketName, Error};

fn long_ago() -> Instant {
    Instant::now().checked_sub(FRESH_FOR).unwrap()
}

#[tokio::test]
async fn a_stale_check_is_repeated_and_clones_share_its_result() {
    let runs = Arc::new(AtomicUsize::new(0));
    let counter = runs.clone();
    let mut check = CredentialCheck::none();
    check.recheck_before_commit_since(long_ago(), move || {
        counter.fetch_add(1, Ordering::Relaxed);
        async { Ok(()) }
    });
    let clone = check.clone();
    let begun_at = Instant::now();
    check.repeat_if_stale().await.unwrap();
    assert_eq!(runs.load(Ordering::Relaxed), 1);
    assert!(*clone.checks[0].passed_at.lock() >= begun_at);
}

#[tokio::test]
async fn a_fresh_check_is_not_repeated() {
    let mut check = CredentialCheck::none();
    let never_stale = Instant::now() + Duration::from_secs(3600);
    check.recheck_before_commit_since(never_stale, || async { Err(Error::AccessDenied) });
    check.repeat_if_stale().await.unwrap();
}

#[tokio::test]
async fn a_failed_check_fails_again_and_does_not_reach_earlier_clones() {
    let mut check = CredentialCheck::none();
    let earlier = check.clone();
    check.recheck_before_commit_since(long_ago(), || async { Err(Error::AccessDenied) });
    for _ in 0..2 {
        assert!(matches!(check.repeat_if_stale().await, Err(Error::AccessDenied)));
    }
    earlier.repeat_if_stale().await.unwrap();
}

#[tokio::test]
async fn a_revoked_credential_cannot_commit_from_another_task() {
    let (_cluster, services) = start().await;
    let identity = &services.identity;
    let ana = identity.create_user(NewUser { name: "ana".into(), admin: false, quota_bytes: None }).await.unwrap();
    let principal = identity.credentials(&identity.drive_key(ana).access_key).await.unwrap().principal;
    let name = BucketName::parse("photos").unwrap();
    services.buckets.create(&principal, &name, NewBucket::default()).await.unwrap();

    identity.set_user_enabled(ana, false).await.unwrap();
    for check in &principal.credential_check.checks {
        *check.passed_at.lock() = long_ago();
    }
    let buckets = services.buckets.clone();
    let tagging = tokio::spawn(async move {
        let tags = vec![("team".to_owned(), "red".to_owned())];
        buckets.change_tags(&principal, &name, tags, Vec::new()).await
    });
    assert!(matches!(tagging.await.unwrap(), Err(Error::AccessDenied)));
}
