//! The client against a server that gives prepared responses. Real stores are called in tests/server and tests/clients.

use std::error::Error as StdError;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use http::Uri;
use onggi_cluster::metadata::remote::{RemoteSettings, seal_name};
use onggi_cluster::metadata::secret_box::SecretBox;
use onggi_cluster::remote::RemoteErrorKind as Kind;
use onggi_cluster::remote::{
    ListOptions, PutOptions, ReadOptions, RemoteBody, RemoteConnector, RemoteError, RemoteId, RemoteRecord,
    RemoteResult, RemoteStore,
};
use onggi_outbound::client::AddressGuard;
use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, sleep};

use crate::body::{Bandwidth, Progress};
use crate::{S3Connector, Traffic};

const OBJECT: &str = "etag: \"abc\"\r\nlast-modified: Sun, 06 Nov 1994 08:49:37 GMT\r\n";

struct Only(SocketAddr);

impl AddressGuard for Only {
    fn resolve<'a>(&'a self, _: &'a Uri) -> BoxFuture<'a, Result<Vec<SocketAddr>, Box<dyn StdError + Send + Sync>>> {
        Box::pin(async move { Ok(vec![self.0]) })
    }
}

/// The requests that have arrived completely.
type Requests = Arc<Mutex<Vec<String>>>;

fn response(status: u16, headers: &str, body: &str) -> String {
    format!("HTTP/1.1 {status} Status\r\nconnection: close\r\ncontent-length: {}\r\n{headers}\r\n{body}", body.len())
}

fn error(status: u16, code: &str) -> String {
    response(status, "", &format!("<Error><Code>{code}</Code><Message>It failed.</Message></Error>"))
}

async fn read_request(stream: &mut BufReader<TcpStream>) -> Option<String> {
    let mut request = String::new();
    while !request.ends_with("\r\n\r\n") {
        stream.read_line(&mut request).await.ok().filter(|bytes| *bytes > 0)?;
    }
    let length = request.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    stream.read_exact(&mut body).await.ok()?;
    Some(request + &String::from_utf8_lossy(&body))
}

/// Returns the client of a remote with the prefix `p/`, whose server answers each request with the next response.
async fn serve(responses: &[String]) -> (Arc<dyn RemoteStore>, Requests) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let requests = Requests::default();
    let arrived = requests.clone();
    let mut responses = responses.to_vec();
    responses.reverse();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let mut stream = BufReader::new(stream);
            let Some(request) = read_request(&mut stream).await else { continue };
            arrived.lock().push(request);
            stream.write_all(responses.pop().unwrap_or_default().as_bytes()).await.unwrap();
        }
    });
    let secrets = SecretBox::new(&[7; 32]);
    let settings = RemoteSettings {
        endpoint: format!("http://{address}"),
        bucket: "b".into(),
        prefix: "p/".into(),
        region: "us-east-1".into(),
        access_key: "access".into(),
        sealed_secret: secrets.seal(&seal_name("far"), b"secret").unwrap(),
        ..RemoteSettings::default()
    };
    let record =
        RemoteRecord { id: RemoteId(1), name: "far".into(), created_ms: 0, revision: 1, is_read_only: false, settings };
    let guard = Arc::new(Only(address));
    let connector = S3Connector { secrets, guard, traffic: Traffic::default(), count_machines: Arc::new(|| 1) };
    (connector.connect(&record).unwrap(), requests)
}

fn kind<T>(result: RemoteResult<T>) -> Option<Kind> {
    result.err().map(|error| error.kind)
}

#[tokio::test]
async fn only_the_store_can_say_that_an_object_is_missing() {
    let cases = [
        (error(404, "NoSuchKey"), Kind::NotFound),
        (error(404, "NoSuchBucket"), Kind::Misconfigured),
        (response(404, "", "<html>Not Found</html>"), Kind::Misconfigured),
        (response(404, "", ""), Kind::Misconfigured),
        (response(200, "", "<html>Please sign in</html>"), Kind::Unavailable),
    ];
    for (answer, expected) in cases {
        let (store, _) = serve(&[answer.clone(), response(404, "", ""), answer.clone(), answer.clone()]).await;
        assert_eq!(kind(store.get("k", &ReadOptions::default()).await), Some(expected), "{answer}");
        assert_eq!(kind(store.head("k", &ReadOptions::default()).await), Some(expected), "{answer}");
        assert_eq!(store.delete("k", None).await.is_ok(), expected == Kind::NotFound, "{answer}");
    }
}

#[tokio::test]
async fn a_folder_of_seaweedfs_is_no_object() {
    let (store, _) = serve(&[response(404, "", ""), response(200, &OBJECT.replace("abc", ""), "")]).await;
    assert_eq!(kind(store.head("folder", &ReadOptions::default()).await), Some(Kind::NotFound));
}

#[tokio::test]
async fn errors_have_their_kinds_and_no_redirect_is_followed() {
    let cases = [
        (error(503, "SlowDown"), Kind::Throttled),
        (response(503, "", ""), Kind::Unavailable),
        (error(507, "XMinioStorageFull"), Kind::Full),
        (error(403, "QuotaExceeded"), Kind::Full),
        (error(403, "AccessDenied"), Kind::Denied),
        (error(400, "BadDigest"), Kind::Unavailable),
        (error(400, "XMinioInvalidObjectName"), Kind::Rejected),
        (error(501, "NotImplemented"), Kind::Unsupported),
        (response(413, "", "<html>Too large</html>"), Kind::Misconfigured),
        (response(307, "location: /elsewhere\r\n", ""), Kind::Misconfigured),
        (String::new(), Kind::Unavailable),
    ];
    for (answer, expected) in cases {
        let (store, requests) = serve(std::slice::from_ref(&answer)).await;
        let written = store.put("k", &PutOptions::default(), RemoteBody::from_bytes("x".into())).await;
        assert_eq!(kind(written), Some(expected), "{answer}");
        assert_eq!(requests.lock().len(), 1);
    }
}

#[tokio::test]
async fn a_header_that_backblaze_lacks_is_unsupported() {
    let message = "Unsupported header 'x-amz-tagging' received for this API call.";
    let refusal = format!("<Error><Code>InvalidArgument</Code><Message>{message}</Message></Error>");
    let (store, _) = serve(&[response(400, "", &refusal), error(400, "InvalidArgument")]).await;
    for expected in [Kind::Unsupported, Kind::Rejected] {
        let written = store.put("k", &PutOptions::default(), RemoteBody::from_bytes("x".into())).await;
        assert_eq!(kind(written), Some(expected));
    }
}

#[tokio::test]
async fn a_completion_can_fail_after_its_status() {
    let done = " \n<CompleteMultipartUploadResult><ETag>&quot;abc-1&quot;</ETag></CompleteMultipartUploadResult>";
    let (store, _) = serve(&[error(200, "InternalError"), response(200, "", "  "), response(200, "", done)]).await;
    assert!(store.complete_upload("k", "u", &[]).await.unwrap_err().may_have_happened());
    assert!(store.complete_upload("k", "u", &[]).await.unwrap_err().may_have_happened());
    assert_eq!(store.complete_upload("k", "u", &[]).await.unwrap().etag, "abc-1");
}

#[tokio::test]
async fn a_response_with_other_bytes_than_were_asked_for_is_an_error() {
    let range = ReadOptions { range: Some(2..4), ..ReadOptions::default() };
    let partial = |range: &str, body| response(206, &format!("{OBJECT}content-range: bytes {range}\r\n"), body);
    let whole = response(200, OBJECT, "012345");
    let cut = whole.strip_suffix('5').unwrap().to_owned();
    let (store, _) =
        serve(&[partial("2-3/6", "23"), whole.clone(), partial("1-2/6", "12"), partial("2-3/6", "2"), whole, cut])
            .await;
    let read = async |options: &ReadOptions| store.get("k", options).await?.into_bytes().await;
    assert_eq!(read(&range).await.unwrap(), "23");
    assert_eq!(kind(read(&range).await), Some(Kind::Unsupported));
    assert_eq!(kind(read(&range).await), Some(Kind::Unsupported));
    assert_eq!(kind(read(&range).await), Some(Kind::Unavailable));
    let condition = ReadOptions { if_match: Some("other".into()), ..ReadOptions::default() };
    assert_eq!(kind(read(&condition).await), Some(Kind::PreconditionFailed));
    assert_eq!(kind(read(&ReadOptions::default()).await), Some(Kind::Unavailable));
}

#[tokio::test]
async fn keys_and_metadata_are_encoded_and_no_key_leaves_the_prefix() {
    let (store, requests) = serve(&[response(200, OBJECT, "")]).await;
    let mut options = PutOptions { tags: vec![("a b".into(), "c+d".into())], ..PutOptions::default() };
    options.headers.user_metadata.push(("name".into(), "Grüße".into()));
    store.put("a/../b//c +%ü?", &options, RemoteBody::from_bytes("x".into())).await.unwrap();
    for key in ["", "/", ".", "../x", "a/../../x", "a/..", "..\\x", "a\\b/../../x"] {
        assert_eq!(kind(store.delete(key, None).await), Some(Kind::Rejected), "{key}");
    }
    let request = requests.lock().concat();
    assert!(request.starts_with("PUT /b/p/a/../b//c%20%2B%25%C3%BC%3F HTTP/1.1\r\n"), "{request}");
    for line in ["x-amz-meta-name: =?UTF-8?B?R3LDvMOfZQ==?=", "x-amz-tagging: a%20b=c%2Bd", "content-md5: "] {
        assert!(request.contains(line), "{request}");
    }
}

#[tokio::test]
async fn a_body_that_fails_at_its_end_is_never_complete() {
    let (store, requests) = serve(&[response(200, OBJECT, "")]).await;
    let damaged = || Err(onggi_cluster::Error::new(onggi_cluster::ErrorKind::Corrupt, "damaged"));
    let piece = || Ok(Bytes::from("abc"));
    let bodies = [(3, vec![piece(), damaged()]), (3, vec![piece(), piece()]), (4, vec![piece()]), (0, vec![damaged()])];
    for (bytes, pieces) in bodies {
        let body = RemoteBody { bytes, md5: None, stream: stream::iter(pieces).boxed() };
        assert_eq!(kind(store.put("k", &PutOptions::default(), body).await), Some(Kind::BodyFailed));
    }
    store.put("k", &PutOptions::default(), RemoteBody::from_bytes(Bytes::new())).await.unwrap();
    assert_eq!(requests.lock().len(), 1);
}

#[tokio::test]
async fn a_listing_is_decoded_only_if_it_says_so_and_is_never_cut_short() {
    let entry = |key| {
        format!(
            "<Contents><Key>{key}</Key><Size>1</Size><LastModified>2020-01-01T00:00:00.5Z</LastModified></Contents>"
        )
    };
    let page = |more: &str| {
        response(200, "", &format!("<ListBucketResult>{}{}{more}</ListBucketResult>", entry("p/"), entry("p/a+%2B")))
    };
    let (store, _) = serve(&[
        page("<EncodingType>url</EncodingType>"),
        page(""),
        page("<IsTruncated>true</IsTruncated>"),
        page(&entry("outside")),
        response(200, "", "<ListAllMyBucketsResult/>"),
    ])
    .await;
    let keys = async || {
        let page = store.list(&ListOptions::default()).await?;
        RemoteResult::Ok(page.objects.into_iter().map(|object| object.key).collect::<Vec<_>>())
    };
    assert_eq!(keys().await.unwrap(), ["a +"]);
    assert_eq!(keys().await.unwrap(), ["a+%2B"]);
    for _ in 0..3 {
        assert_eq!(kind(keys().await), Some(Kind::Unavailable));
    }
}

#[tokio::test]
async fn requests_are_signed_for_the_region_that_the_remote_demands() {
    let wrong = "<Error><Code>AuthorizationHeaderMalformed</Code><Region>garage</Region></Error>";
    let (store, requests) = serve(&[response(400, "", wrong), response(204, "", "")]).await;
    assert_eq!(kind(store.delete("k", None).await), Some(Kind::Misconfigured));
    assert_eq!(store.demanded_region().as_deref(), Some("garage"));
    store.delete("k", None).await.unwrap();
    assert!(requests.lock()[1].contains("/garage/s3/aws4_request"));
}

#[tokio::test(start_paused = true)]
async fn a_slow_upload_goes_on_and_a_stalled_one_ends() {
    let stall = Duration::from_secs(30);
    for (pause, is_finished) in [(stall / 2, true), (stall * 2, false)] {
        let progress = Progress::new(stall);
        let mut pieces = progress.follow(stream::iter([Ok(Bytes::from(vec![0; 1 << 20]))]).boxed());
        let connection = async move {
            while pieces.next().await.is_some() {
                sleep(pause).await;
            }
        };
        assert_eq!(progress.wait_for(Box::pin(connection)).await.is_some(), is_finished);
    }
}

#[tokio::test(start_paused = true)]
async fn the_bodies_of_a_machine_share_its_part_of_the_limit() {
    let bandwidth = Bandwidth {
        remote: "far".into(),
        bytes_per_second: Some(3 << 20),
        throttles: Traffic::default().uploads,
        count_machines: Arc::new(|| 3),
    };
    let body = || bandwidth.pace(stream::iter([Ok::<_, RemoteError>(Bytes::from(vec![0; 5 << 20]))]).boxed());
    let start = Instant::now();
    stream::select(body(), body()).try_collect::<Vec<_>>().await.unwrap();
    assert_eq!(start.elapsed().as_secs(), 9);
}

#[tokio::test]
async fn no_such_tag_set_means_that_an_object_has_no_tags() {
    let (store, _) = serve(&[error(404, "NoSuchTagSet"), error(404, "NoSuchKey"), error(404, "NoSuchBucket")]).await;
    assert_eq!(store.tags("k", None).await, Ok(Vec::new()));
    assert_eq!(kind(store.tags("k", None).await), Some(Kind::NotFound));
    assert_eq!(kind(store.tags("k", None).await), Some(Kind::Misconfigured));
}
