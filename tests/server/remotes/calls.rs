//! Makes every call of `RemoteStore` to a real store, and to the remote in memory that stands for it in other tests.

use std::sync::Arc;

use bytes::Bytes;
use http::Method;
use onggi_cluster::metadata::remote::{RemoteSettings, seal_name};
use onggi_cluster::metadata::secret_box::SecretBox;
use onggi_cluster::remote::memory::MemoryRemote;
use onggi_cluster::remote::{
    ListOptions, PutOptions, ReadOptions, RemoteBody, RemoteConnector, RemoteErrorKind, RemoteId, RemoteRecord,
    RemoteResult, RemoteStore,
};
use onggi_region_api::Endpoints;
use onggi_s3_remote::{S3Connector, Traffic};
use onggi_services::remotes::RemoteAddress;

use super::start_remote;
use crate::http::s3;
use crate::node::{ACCESS_KEY, SECRET_KEY};
use crate::s3_client::pattern;

fn connect(url: &str, access_key: &str, secret_key: &str) -> Arc<dyn RemoteStore> {
    let RemoteAddress { endpoint, bucket, prefix } = RemoteAddress::parse(url).unwrap();
    let secrets = SecretBox::new(&[7; 32]);
    let settings = RemoteSettings {
        endpoint,
        bucket,
        prefix,
        region: "us-east-1".into(),
        access_key: access_key.into(),
        sealed_secret: secrets.seal(&seal_name("far"), secret_key.as_bytes()).unwrap(),
        ..RemoteSettings::default()
    };
    let record =
        RemoteRecord { id: RemoteId(1), name: "far".into(), created_ms: 0, revision: 1, is_read_only: false, settings };
    let guard = Arc::new(Endpoints::new(&["127.0.0.0/8".parse().unwrap()], "remotes.allowed_networks"));
    let connector = S3Connector { secrets, guard, traffic: Traffic::default(), count_machines: Arc::new(|| 1) };
    connector.connect(&record).unwrap()
}

fn kind<T>(result: RemoteResult<T>) -> Option<RemoteErrorKind> {
    result.err().map(|error| error.kind)
}

fn body(bytes: impl Into<Bytes>) -> RemoteBody {
    RemoteBody::from_bytes(bytes.into())
}

async fn read(store: &dyn RemoteStore, key: &str, options: ReadOptions) -> RemoteResult<Bytes> {
    store.get(key, &options).await?.into_bytes().await
}

/// Returns the keys and common prefixes of all pages, sorted.
async fn names(store: &dyn RemoteStore, options: ListOptions) -> Vec<String> {
    let mut options = ListOptions { limit: Some(2), ..options };
    let mut names = Vec::new();
    loop {
        let page = store.list(&options).await.unwrap();
        names.extend(page.objects.into_iter().map(|object| object.key).chain(page.prefixes));
        options.token = page.next;
        if options.token.is_none() {
            names.sort();
            return names;
        }
    }
}

async fn check_keys(store: &dyn RemoteStore, keys: &[&str]) {
    for key in keys {
        store.put(key, &PutOptions::default(), body(key.to_string())).await.unwrap();
        assert_eq!(read(store, key, ReadOptions::default()).await.unwrap(), key.as_bytes());
    }
    assert_eq!(names(store, ListOptions::default()).await, keys);
    let after_first = ListOptions { start_after: Some(keys[0].into()), ..ListOptions::default() };
    assert_eq!(names(store, after_first).await, keys[1..]);
    let mut top: Vec<_> = keys.iter().map(|key| key.split_inclusive('/').next().unwrap()).collect();
    top.dedup();
    assert_eq!(names(store, ListOptions { delimiter: Some("/".into()), ..ListOptions::default() }).await, top);
    for key in keys {
        store.delete(key, None).await.unwrap();
        store.delete(key, None).await.unwrap();
        assert_eq!(kind(store.head(key, &ReadOptions::default()).await), Some(RemoteErrorKind::NotFound));
    }
}

async fn check_object(store: &dyn RemoteStore) {
    let mut options = PutOptions { tags: vec![("a b".into(), "c+d=e".into())], ..PutOptions::default() };
    options.headers.content_type = Some("text/plain".into());
    options.headers.content_disposition = Some("attachment;  filename=\"a.txt\"".into());
    options.headers.user_metadata = vec![("name".into(), " 옹기\n".into()), ("spaces".into(), "a  b".into())];
    let written = store.put("object", &options, body("012345")).await.unwrap();
    let mut head = store.head("object", &ReadOptions::default()).await.unwrap();
    head.headers.user_metadata.sort();
    assert_eq!((head.bytes, &head.etag), (6, &written.etag));
    assert_eq!(head.headers, options.headers);
    let range = |range| ReadOptions { range: Some(range), if_match: Some(written.etag.clone()), ..Default::default() };
    assert_eq!(read(store, "object", range(1..3)).await.unwrap(), "12");
    assert_eq!(read(store, "object", range(4..u64::MAX)).await.unwrap(), "45");
    assert_eq!(kind(read(store, "object", range(6..7)).await), Some(RemoteErrorKind::InvalidRange));
    match store.tags("object", None).await {
        Err(error) if error.kind == RemoteErrorKind::Unsupported => {}
        tags => {
            assert_eq!(tags.unwrap(), options.tags);
            store.set_tags("object", None, &Vec::new()).await.unwrap();
            assert!(store.tags("object", None).await.unwrap().is_empty());
        }
    }
    store.put("object", &PutOptions::default(), body("")).await.unwrap();
    assert_eq!(read(store, "object", ReadOptions::default()).await.unwrap(), "");
    let changed = ReadOptions { if_match: Some(written.etag.clone()), ..ReadOptions::default() };
    assert_eq!(kind(read(store, "object", changed).await), Some(RemoteErrorKind::PreconditionFailed));
    if store.is_versioned().await.unwrap() {
        assert!(head.version.is_some() && head.version == written.version);
        let old = ReadOptions { version: written.version.clone(), ..ReadOptions::default() };
        assert_eq!(read(store, "object", old.clone()).await.unwrap(), "012345");
        store.delete("object", old.version.as_deref()).await.unwrap();
        assert_eq!(kind(store.head("object", &old).await), Some(RemoteErrorKind::NotFound));
    }
    store.delete("object", None).await.unwrap();
}

async fn check_upload(store: &dyn RemoteStore) {
    let key = "large +1";
    let first = pattern(5 << 20, 1);
    let upload = store.create_upload(key, &PutOptions::default()).await.unwrap();
    let last_part = store.put_part(key, &upload, 2, body("end")).await.unwrap();
    let parts = [store.put_part(key, &upload, 1, body(first.clone())).await.unwrap(), last_part];
    assert_eq!(store.list_parts(key, &upload).await.unwrap(), parts);
    let open = store.list_uploads(key).await.unwrap();
    assert_eq!(open.iter().map(|upload| upload.key.as_str()).collect::<Vec<_>>(), [key]);
    assert!(store.complete_upload(key, &upload, &parts).await.unwrap().etag.ends_with("-2"));
    assert!(read(store, key, ReadOptions::default()).await.unwrap() == [&first[..], &b"end"[..]].concat());
    store.delete(key, None).await.unwrap();

    let upload = store.create_upload(key, &PutOptions::default()).await.unwrap();
    store.abort_upload(key, &upload).await.unwrap();
    store.abort_upload(key, &upload).await.unwrap();
    // SeaweedFS lists no parts for an upload that is gone, and reports that it is gone only when a part arrives.
    assert_eq!(kind(store.put_part(key, &upload, 1, body("late")).await), Some(RemoteErrorKind::NoSuchUpload));
}

async fn check_all(store: &dyn RemoteStore, keys: &[&str]) {
    check_keys(store, keys).await;
    check_object(store).await;
    check_upload(store).await;
}

const KEYS: [&str; 7] = [" a", "a%2Bb", "a+b", "b/c d", "b/é?&#", "c<\"'>", "옹기"];
/// Stores that keep objects as files refuse these.
const UNUSUAL_KEYS: [&str; 6] = ["\u{1}", "/a", "a/", "a/../b", "a/./b", "a//b"];

#[tokio::test(flavor = "multi_thread")]
async fn every_call_works_with_onggi() {
    let remote = start_remote(&[]).await;
    let store = connect(&format!("{}/cold/a prefix", remote.s3), ACCESS_KEY, SECRET_KEY);
    assert!(s3(&remote, Method::PUT, "/cold/outside", b"").await.status().is_success());
    check_all(&*store, &KEYS).await;
    let versioning = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    assert!(s3(&remote, Method::PUT, "/cold?versioning", versioning).await.status().is_success());
    assert!(store.is_versioned().await.unwrap());
    check_all(&*store, &UNUSUAL_KEYS).await;

    let lost = connect(&format!("{}/lost", remote.s3), ACCESS_KEY, SECRET_KEY);
    assert_eq!(kind(lost.head("a", &ReadOptions::default()).await), Some(RemoteErrorKind::Misconfigured));
}

#[tokio::test]
async fn the_remote_in_memory_behaves_the_same() {
    let store = MemoryRemote::new(1);
    check_all(&store, &KEYS).await;
    store.set_versioned(true);
    check_all(&store, &UNUSUAL_KEYS).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs an empty bucket on this machine: REMOTE_URL, REMOTE_ACCESS_KEY and REMOTE_SECRET_KEY"]
async fn every_call_works_with_another_store() {
    let variable = |name: &str| std::env::var(name).unwrap();
    let store = connect(&variable("REMOTE_URL"), &variable("REMOTE_ACCESS_KEY"), &variable("REMOTE_SECRET_KEY"));
    let _learns_the_region = store.list(&ListOptions::default()).await;
    check_all(&*store, &KEYS).await;
}
