//! Reads the versions that MinIO has transitioned from its tiers, with the keys in MinIO's files.
//!
//! Invariant: a tier is only read.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use http::Method;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use onggi_cli_support::store::{Call, Store};
use onggi_minio_data::{MinioData, ReadError, Stream, Tier, TierObject, TierReader};
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use crate::original::text;
use crate::report::Report;

/// The most pieces that are read ahead of the thread that decodes them.
const PIECES_MAX: usize = 4;

struct Tiers {
    runtime: Handle,
    buckets: BTreeMap<String, Arc<TierStore>>,
}

struct TierStore {
    store: Store,
    bucket: String,
    prefix: String,
}

struct Received {
    pieces: mpsc::Receiver<Result<Bytes, ReadError>>,
    piece: Bytes,
}

/// Makes the tiers readable, and reports those that cannot be read.
pub fn attach(data: MinioData, authority: Option<&Path>, report: &Report) -> MinioData {
    let tiers = data.tiers().unwrap_or_else(|error| {
        report.note("tiers", &format!("{error:#}"));
        Vec::new()
    });
    let mut buckets = BTreeMap::new();
    for Tier { name, bucket } in tiers {
        let opened = bucket.map_err(anyhow::Error::msg).and_then(|bucket| {
            let region = bucket.region.as_deref().unwrap_or("us-east-1");
            let store = Store::new(&bucket.endpoint, region, bucket.keys, authority)?;
            Ok(TierStore { store, bucket: bucket.name, prefix: bucket.prefix })
        });
        let subject = format!("tier {name}");
        match opened {
            Ok(store) => {
                report.note(&subject, "its objects are read from it, and stored like all others");
                buckets.insert(name, Arc::new(store));
            }
            Err(error) => report.note(&subject, &format!("its objects cannot be read, because {error:#}")),
        }
    }
    data.with_tiers(Arc::new(Tiers { runtime: Handle::current(), buckets }))
}

/// Returns a stream for a blocking thread. A task on `runtime` reads `pieces` until that stream is dropped.
pub fn blocking_stream(runtime: &Handle, mut pieces: BoxStream<'static, Result<Bytes, ReadError>>) -> Stream {
    let (sender, receiver) = mpsc::channel(PIECES_MAX);
    runtime.spawn(async move {
        while let Some(piece) = pieces.next().await {
            if sender.send(piece).await.is_err() {
                break;
            }
        }
    });
    Box::new(Received { pieces: receiver, piece: Bytes::new() })
}

impl Read for Received {
    /// Nobody reads beyond the range that was asked for, so the end of the pieces is an interruption.
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.piece.is_empty() {
            let interrupted = || Err(ReadError::NoAnswer("the read from its tier was interrupted".to_owned()));
            self.piece = self.pieces.blocking_recv().unwrap_or_else(interrupted)?;
        }
        let taken = self.piece.split_to(into.len().min(self.piece.len()));
        into[..taken.len()].copy_from_slice(&taken);
        Ok(taken.len())
    }
}

impl TierReader for Tiers {
    fn has_tier(&self, name: &str) -> bool {
        self.buckets.contains_key(name)
    }

    fn read(&self, object: &TierObject, range: Range<u64>) -> Stream {
        let Some(tier) = self.buckets.get(&object.tier).cloned() else { return Box::new(io::empty()) };
        let name = object.tier.clone();
        let object = object.clone();
        let opened = async move {
            let body = tier.open(&object, range).await?;
            anyhow::Ok(stream::try_unfold((tier, body), next_piece))
        };
        let failed = move |error: anyhow::Error| ReadError::NoAnswer(format!("the tier {name}: {error:#}"));
        blocking_stream(&self.runtime, stream::once(opened).try_flatten().map_err(failed).boxed())
    }
}

type Download = (Arc<TierStore>, Incoming);

async fn next_piece((tier, mut body): Download) -> Result<Option<(Bytes, Download)>> {
    let Some(frame) = tier.store.with_timeout(body.frame()).await? else { return Ok(None) };
    let piece = frame.map_err(|error| tier.store.broken(&error))?.into_data().unwrap_or_default();
    Ok(Some((piece, (tier, body))))
}

impl TierStore {
    async fn open(&self, object: &TierObject, range: Range<u64>) -> Result<Incoming> {
        let wanted = format!("{}-{}", range.start, range.end - 1);
        let mut get = Call::object(Method::GET, &self.bucket, &format!("{}{}", self.prefix, object.key));
        if let Some(version) = &object.version {
            get = get.query("versionId", version);
        }
        let (head, body) = self.store.send(get.header("range", format!("bytes={wanted}")), None).await?.into_parts();
        let sent = text(&head.headers, "content-range").and_then(|sent| sent.strip_prefix("bytes ")?.split_once('/'));
        let (sent, bytes) = sent.context("it ignores the range of a request")?;
        object.check_size(bytes.parse()?)?;
        ensure!(sent == wanted, "it sends another range than was asked for");
        Ok(body)
    }
}
