//! Turns MinIO's tiers into remotes and storage classes, and reads the versions that MinIO has transitioned.
//!
//! Invariants: MinIO's objects on a tier are only read. Only the tier's own word that an object is missing, or has
//! another size, leaves a body out.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use futures::{StreamExt, TryStreamExt, stream};
use http::Uri;
use onggi_cluster::metadata::object::StorageClass;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::remote::{ReadOptions, RemoteError, RemoteErrorKind, RemoteStore, RemoteStream};
use onggi_gateway::extension::CopyContext;
use onggi_import::Observer;
use onggi_minio_data::{MinioData, ReadError, Stream, Tier, TierObject, TierReader};
use onggi_services::remotes::{NewRemote, OnFailure};
use onggi_services::{Error, Services};
use tokio::runtime::Handle;
use tokio::sync::{Mutex, mpsc, oneshot};

use crate::takeover::{Run, names};
use crate::tier::{new_remote, remote_name, set_tier};

const QUESTIONS_MAX: usize = 64;
/// How long a read waits for the client of its remote.
const OPENING_TIME_MAX: Duration = Duration::from_secs(10);

/// The name of a tier, and where to send its client.
type Question = (String, oneshot::Sender<Result<Arc<dyn RemoteStore>, String>>);

/// Opens the remotes of tiers. It holds no services, because those belong to a disk that may fail.
pub(super) struct TierRemotes {
    questions: mpsc::Sender<Question>,
    asked: Mutex<mpsc::Receiver<Question>>,
}

struct Reader {
    runtime: Handle,
    questions: mpsc::Sender<Question>,
    /// The tiers that count as readable. `None` stands for all, because the operator may add a remote at any time.
    readable: Option<BTreeSet<String>>,
}

/// Creates the remote and the class of each tier that can be read, and returns the names of those tiers. A tier that
/// is down only gets a note. It can be repeated.
pub(super) async fn take_over(
    services: &Services,
    data: &MinioData,
    authority: Option<&str>,
    run: &Run,
) -> Result<BTreeSet<String>> {
    let data = data.clone();
    let tiers = onggi_tasks::spawn_blocking(move || data.tiers()).await?.unwrap_or_else(|error| {
        run.on_message(&format!("tiers: {error:#}"), false);
        Vec::new()
    });
    let mut readable = BTreeSet::new();
    for Tier { name, bucket } in tiers {
        let remote = remote_name(&name);
        let note = |text: String| run.on_message(&format!("tier {name}: {text}"), false);
        let bucket = match bucket {
            Ok(bucket) => bucket,
            Err(reason) => {
                note(format!("its objects are left out, because {reason}. A remote named {remote} would serve them"));
                continue;
            }
        };
        if let Some(class) = &bucket.storage_class {
            note(format!("Onggi does not ask the tier for the storage class {class}, but uses its default"));
        }
        match create(services, &name, new_remote(bucket, authority), run).await {
            Ok(true) => note(format!("it is now the remote {remote} and the storage class {name}")),
            Ok(false) => note("its name is no storage class, so its objects are copied to the disks".to_owned()),
            Err(error) if names::is_transient(&error) => return Err(error),
            Err(error) => note(format!("add the remote {remote} and its tier yourself, because {error:#}")),
        }
        readable.insert(name);
    }
    Ok(readable)
}

/// Returns whether the tier has become a storage class.
async fn create(services: &Services, name: &str, new: NewRemote, run: &Run) -> Result<bool> {
    // The test also finds the region, which MinIO asked the tier for.
    match services.remotes.add(&remote_name(name), new, OnFailure::Warn).await {
        Ok(added) => added.warnings.iter().for_each(|text| run.on_message(&format!("tier {name}: {text}"), false)),
        Err(Error::Refused(Refusal::RemoteExists)) => {}
        Err(error) => return Err(error.into()),
    }
    let Some(class) = StorageClass::parse(name) else { return Ok(false) };
    set_tier(services, class).await?;
    Ok(true)
}

/// Returns whether MinIO has a tier at a loopback address. This function blocks.
pub(super) fn has_one_on_loopback(data: &MinioData) -> bool {
    let is_loopback = |host: &str| {
        host == "localhost" || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
    };
    let buckets = data.tiers().unwrap_or_default().into_iter().filter_map(|tier| tier.bucket.ok());
    buckets.filter_map(|bucket| bucket.endpoint.parse::<Uri>().ok()).any(|uri| uri.host().is_some_and(is_loopback))
}

impl TierRemotes {
    pub fn new() -> Self {
        let (questions, asked) = mpsc::channel(QUESTIONS_MAX);
        Self { questions, asked: Mutex::new(asked) }
    }

    /// Returns a reader, which works while `serve` runs.
    pub fn reader(&self, readable: Option<BTreeSet<String>>) -> Arc<dyn TierReader> {
        Arc::new(Reader { runtime: Handle::current(), questions: self.questions.clone(), readable })
    }

    pub async fn serve(&self, node: &CopyContext<'_>) -> ! {
        let mut asked = self.asked.lock().await;
        while let Some((tier, answer)) = asked.recv().await {
            if !answer.is_closed() {
                let _ = answer.send(open(node, &tier).await);
            }
        }
        std::future::pending().await
    }
}

async fn open(node: &CopyContext<'_>, tier: &str) -> Result<Arc<dyn RemoteStore>, String> {
    let services = (node.services)().ok_or("no disk is in use")?;
    let name = remote_name(tier);
    services.remotes.open(&name).await.map_err(|error| format!("the remote {name}: {error}"))
}

impl TierReader for Reader {
    fn has_tier(&self, name: &str) -> bool {
        self.readable.as_ref().is_none_or(|readable| readable.contains(name))
    }

    fn read(&self, object: &TierObject, range: Range<u64>) -> Stream {
        let questions = self.questions.clone();
        let object = object.clone();
        let opened = async move {
            let body = get(&questions, &object, range).await?;
            Ok::<_, ReadError>(body.map_err(move |error| unavailable(&object.tier, &error.message)))
        };
        onggi_import::blocking_stream(&self.runtime, stream::once(opened).try_flatten().boxed())
    }
}

async fn get(
    questions: &mpsc::Sender<Question>,
    object: &TierObject,
    range: Range<u64>,
) -> Result<RemoteStream, ReadError> {
    let ask = async {
        let (answer, answered) = oneshot::channel();
        questions.send((object.tier.clone(), answer)).await.ok()?;
        answered.await.ok()
    };
    let answer = tokio::time::timeout(OPENING_TIME_MAX, ask).await.ok().flatten();
    let opened = answer.unwrap_or_else(|| Err("its remote cannot be looked up".to_owned()));
    let remote = opened.map_err(|cause| unavailable(&object.tier, &cause))?;
    let options = ReadOptions { version: object.version.clone(), range: Some(range), ..ReadOptions::default() };
    let found = remote.get(&object.key, &options).await.map_err(|RemoteError { kind, message }| match kind {
        RemoteErrorKind::NotFound | RemoteErrorKind::InvalidRange => ReadError::Unreadable(object.missing()),
        _ => unavailable(&object.tier, &message),
    })?;
    object.check_size(found.head.bytes)?;
    Ok(found.body)
}

fn unavailable(tier: &str, cause: &str) -> ReadError {
    ReadError::NoAnswer(format!("the tier {tier}: {cause}"))
}
