//! Defines the requests of each operation.
//! Owns: keys, payloads, requests.
//! Does not own: when an operation starts and how long it takes (`load`).

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use http::Method;
use http_body_util::BodyExt;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng, rngs::SmallRng};

use crate::s3::LoadOptions;
use crate::s3::client::{Client, Request};

/// Object n has the payload from byte n modulo this number, so that objects differ without a copy.
const PAYLOAD_SHIFTS: u64 = 1 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    Put,
    Get,
    Head,
    List,
    Delete,
    Multipart,
    /// 55 % GET, 25 % PUT, 10 % HEAD, 5 % LIST, 5 % DELETE of an object that the run stored.
    Mixed,
}

pub struct Workload {
    kind: Kind,
    pub bucket: String,
    pub objects: u64,
    pub sign_payload: bool,
    verify: bool,
    size: u64,
    part_size: u64,
    payload: Bytes,
    /// Prefix of all keys. It is random by default, so that two runs do not overwrite each other's objects.
    run: String,
    /// Number of the next object to store. Prepared objects have the first numbers.
    next_put: AtomicU64,
    /// Number of the next prepared object, if each is taken once: to be deleted, or for its first read.
    next_once: AtomicU64,
    reads_once: bool,
    /// The order in which objects are taken once. Empty for the order in which they were stored.
    order: Vec<u64>,
}

/// A finished operation, and the bytes of objects that it transferred.
pub struct Done {
    pub kind: Kind,
    pub bytes: u64,
}

impl Workload {
    pub fn new(options: &LoadOptions) -> Self {
        let run = options.prefix.clone().unwrap_or_else(|| format!("{:08x}", rand::rng().random::<u32>()));
        // Each prefix has its own bytes, because a store that deduplicates would not write those of an earlier run.
        let seed = run.bytes().fold(options.size, |seed, byte| seed.wrapping_mul(257).wrapping_add(u64::from(byte)));
        let payload = options.content.generate((options.size + PAYLOAD_SHIFTS) as usize, seed);
        let objects = match options.operation {
            Kind::Put | Kind::Multipart => 0,
            _ => options.objects,
        };
        Self {
            kind: options.operation,
            bucket: options.bucket.clone(),
            objects,
            sign_payload: options.signed,
            verify: options.verify,
            size: options.size,
            part_size: options.part_size,
            payload: payload.into(),
            run,
            next_put: AtomicU64::new(objects),
            next_once: AtomicU64::new(0),
            reads_once: false,
            order: Vec::new(),
        }
    }

    /// Returns GETs of the first objects that this run stored, which also compare every byte.
    pub fn gets(&self, objects_max: u64) -> Self {
        let stored = self.stored().min(objects_max);
        Self {
            kind: Kind::Get,
            bucket: self.bucket.clone(),
            objects: stored,
            verify: true,
            payload: self.payload.clone(),
            run: self.run.clone(),
            next_put: AtomicU64::new(stored),
            next_once: AtomicU64::new(0),
            order: Vec::new(),
            ..*self
        }
    }

    /// Like `gets` of all objects, with another operation that reads them.
    pub fn reads(&self, kind: Kind) -> Self {
        Self { kind, ..self.gets(u64::MAX) }
    }

    /// Like `gets`, but reads each of these objects once.
    pub fn first_gets(&self, objects: Range<u64>) -> Self {
        Self { next_once: AtomicU64::new(objects.start), reads_once: true, ..self.gets(objects.end) }
    }

    /// Like `first_gets` of all objects, in random order, so that none is read ahead with the one stored before it.
    pub fn shuffled_first_gets(&self) -> Self {
        let mut order: Vec<u64> = (0..self.stored()).collect();
        order.shuffle(&mut SmallRng::seed_from_u64(self.size));
        Self { order, ..self.first_gets(0..u64::MAX) }
    }

    fn take_once(&self) -> Option<u64> {
        let position = self.next_once.fetch_add(1, Ordering::Relaxed);
        (position < self.objects).then(|| self.order.get(position as usize).copied().unwrap_or(position))
    }

    /// Runs one operation. Returns `None` when no object is left to delete, or to read once.
    pub async fn run_one(&self, client: &mut Client, random: &mut SmallRng) -> anyhow::Result<Option<Done>> {
        let kind = match self.kind {
            Kind::Mixed => match random.random_range(0..100) {
                0..55 => Kind::Get,
                55..80 => Kind::Put,
                80..90 => Kind::Head,
                90..95 => Kind::List,
                _ => Kind::Delete,
            },
            kind => kind,
        };
        let random_prepared = |random: &mut SmallRng| random.random_range(0..self.objects.max(1));
        let bytes = match kind {
            Kind::Put => {
                self.put(client, self.next_put.fetch_add(1, Ordering::Relaxed)).await?;
                self.size
            }
            Kind::Multipart => self.multipart(client, self.next_put.fetch_add(1, Ordering::Relaxed)).await?,
            Kind::Get if self.reads_once => match self.take_once() {
                Some(number) => self.get(client, number).await?,
                None => return Ok(None),
            },
            Kind::Get => self.get(client, random_prepared(random)).await?,
            Kind::Head => {
                self.head(client, random_prepared(random)).await?;
                0
            }
            Kind::List => {
                self.list(client, random_prepared(random)).await?;
                0
            }
            Kind::Delete if self.kind == Kind::Mixed => {
                // Keep the prepared objects, which GETs read.
                self.delete(client, self.objects + random.random_range(0..self.stored().max(1))).await?;
                0
            }
            Kind::Delete => {
                let Some(number) = self.take_once() else { return Ok(None) };
                self.delete(client, number).await?;
                0
            }
            Kind::Mixed => bail!("a mix cannot contain a mix"),
        };
        Ok(Some(Done { kind, bytes }))
    }

    /// Number of objects that the run itself stored.
    pub fn stored(&self) -> u64 {
        self.next_put.load(Ordering::Relaxed) - self.objects
    }

    pub async fn put(&self, client: &mut Client, number: u64) -> anyhow::Result<()> {
        let body = self.body(number);
        client.document(Request { method: Method::PUT, path: &self.path(number), query: "", body }).await?;
        Ok(())
    }

    pub async fn delete(&self, client: &mut Client, number: u64) -> anyhow::Result<()> {
        client
            .document(Request { method: Method::DELETE, path: &self.path(number), query: "", body: Bytes::new() })
            .await?;
        Ok(())
    }

    pub async fn get(&self, client: &mut Client, number: u64) -> anyhow::Result<u64> {
        let path = self.path(number);
        let response = client.send(Request { method: Method::GET, path: &path, query: "", body: Bytes::new() }).await?;
        let status = response.status();
        let expected = self.body(number);
        let mut body = response.into_body();
        let mut received = 0;
        while let Some(frame) = body.frame().await {
            let Ok(data) = frame?.into_data() else { continue };
            let is_wrong =
                self.verify && status.is_success() && expected.get(received..received + data.len()) != Some(&data[..]);
            if is_wrong {
                client.abandon();
                bail!("GET {path} returned wrong data within the {} bytes from offset {received}", data.len());
            }
            received += data.len();
        }
        ensure!(status.is_success(), "GET {path} answered {status}");
        ensure!(received == expected.len(), "GET {path} returned {received} bytes of {}", expected.len());
        Ok(received as u64)
    }

    async fn head(&self, client: &mut Client, number: u64) -> anyhow::Result<()> {
        client
            .document(Request { method: Method::HEAD, path: &self.path(number), query: "", body: Bytes::new() })
            .await?;
        Ok(())
    }

    /// Lists one page of up to 1,000 keys, from a random object.
    async fn list(&self, client: &mut Client, number: u64) -> anyhow::Result<()> {
        let query = format!("list-type=2&prefix={}%2F&start-after={}", self.run, self.key(number).replace('/', "%2F"));
        let path = format!("/{}", self.bucket);
        let (_, document) =
            client.document(Request { method: Method::GET, path: &path, query: &query, body: Bytes::new() }).await?;
        ensure!(document.ends_with(b"</ListBucketResult>"), "the response to LIST is not a complete listing");
        Ok(())
    }

    async fn multipart(&self, client: &mut Client, number: u64) -> anyhow::Result<u64> {
        let path = self.path(number);
        let create = Request { method: Method::POST, path: &path, query: "uploads=", body: Bytes::new() };
        let (_, document) = client.document(create).await?;
        let upload = element(&document, "UploadId").context("the response has no UploadId")?;
        let body = self.body(number);
        let mut complete = String::from("<CompleteMultipartUpload>");
        for (index, start) in (0..body.len().max(1)).step_by(self.part_size.max(1) as usize).enumerate() {
            let part = body.slice(start..body.len().min(start + self.part_size as usize));
            let query = format!("partNumber={}&uploadId={upload}", index + 1);
            let put = Request { method: Method::PUT, path: &path, query: &query, body: part };
            let (headers, _) = client.document(put).await?;
            let etag = headers
                .get("etag")
                .and_then(|value| value.to_str().ok())
                .context("the response to a part has no ETag")?;
            complete += &format!("<Part><PartNumber>{}</PartNumber><ETag>{etag}</ETag></Part>", index + 1);
        }
        complete += "</CompleteMultipartUpload>";
        let query = format!("uploadId={upload}");
        let (_, document) = client
            .document(Request { method: Method::POST, path: &path, query: &query, body: complete.into() })
            .await?;
        // A slow completion answers 200 before its outcome is known, so check the document.
        ensure!(element(&document, "ETag").is_some(), "complete answered {}", String::from_utf8_lossy(&document));
        Ok(body.len() as u64)
    }

    fn key(&self, number: u64) -> String {
        format!("{}/{number:010}", self.run)
    }

    fn path(&self, number: u64) -> String {
        format!("/{}/{}", self.bucket, self.key(number))
    }

    fn body(&self, number: u64) -> Bytes {
        let start = (number % PAYLOAD_SHIFTS) as usize;
        self.payload.slice(start..start + self.size as usize)
    }
}

/// Returns the text of the first element of this name, encoded for use in a query.
fn element(document: &[u8], name: &str) -> Option<String> {
    let text = std::str::from_utf8(document).ok()?;
    let (_, rest) = text.split_once(&format!("<{name}>"))?;
    let (value, _) = rest.split_once(&format!("</{name}>"))?;
    Some(percent_encoding::utf8_percent_encode(value, ENCODED).to_string())
}

/// Characters that SigV4 encodes in a query: all but the unreserved ones.
const ENCODED: &percent_encoding::AsciiSet =
    &percent_encoding::NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering;

    use super::{Workload, element};
    use crate::s3::LoadOptions;

    #[test]
    fn shuffled_first_gets_take_each_object_once() {
        let puts = Workload::new(&LoadOptions::for_puts("bucket".into(), 1, 1, 1.0));
        puts.next_put.store(100, Ordering::Relaxed);
        let gets = puts.shuffled_first_gets();
        let mut taken: Vec<u64> = std::iter::from_fn(|| gets.take_once()).collect();
        assert!(!taken.is_sorted());
        taken.sort_unstable();
        assert_eq!(taken, (0..100).collect::<Vec<u64>>());
    }

    #[test]
    fn only_runs_with_the_same_prefix_store_the_same_bytes() {
        let first_body = |prefix: &str| {
            let puts = LoadOptions::for_puts("bucket".into(), 64, 1, 1.0);
            Workload::new(&LoadOptions { prefix: Some(prefix.into()), ..puts }).body(0)
        };
        assert_eq!(first_body("a"), first_body("a"));
        assert_ne!(first_body("a"), first_body("b"));
    }

    #[test]
    fn an_upload_id_is_found_and_encoded() {
        let document = b"<InitiateMultipartUploadResult><UploadId>a+b/c=</UploadId></InitiateMultipartUploadResult>";
        assert_eq!(element(document, "UploadId").as_deref(), Some("a%2Bb%2Fc%3D"));
        assert_eq!(element(document, "ETag"), None);
    }
}
