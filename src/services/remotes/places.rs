//! Finds out where a remote really leads, whatever its address says: to the place of another remote, to this cluster, or
//! back to the bucket that uses it (docs/internals/remotes.md).
//! Invariant: a probe object is written only through a remote that is, or is to be, a mirror or a tier.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, join_all};
use futures::{FutureExt, StreamExt, stream};
use onggi_cluster::ErrorKind as ClusterErrorKind;
use onggi_cluster::id::ClusterId;
use onggi_cluster::metadata::key::BucketSpace;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::remote::{self, RemoteRecord, RemoteUse};
use onggi_cluster::metadata::replication::mirror::mirror_of;
use onggi_cluster::metadata::source::BucketSource;
use onggi_cluster::metadata::view::MetadataView;
use onggi_cluster::remote::{PutOptions, ReadOptions, RemoteBody, RemoteError, RemoteErrorKind, RemoteResult, Remotes};
use sha2::{Digest, Sha256};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::OnFailure;
use super::trial::{TEST_KEY_PREFIX, delete_test_object};
use crate::error::{Error, Result};
use crate::fresh;
use crate::metadata_access::MetadataAccess;
use crate::sources::with_retries;

const ROUTE_KEY_PREFIX: &str = ".onggi-route-";
/// How often a probe of a route is passed on.
const HOPS_MAX: u8 = 8;
/// The most probes that a node passes on at once.
const FORWARDS_MAX: usize = 16;
/// The time limit of a probe of a route, and of each call for a probe object.
const CALL_TIME_MAX: Duration = Duration::from_secs(5);
const LOOKS_AT_ONCE: usize = 64;

/// What a remote is used for. A bucket is named by its home.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Mirror(BucketSpace),
    Source(BucketSpace),
    Tier,
}

impl Role {
    /// Returns whether a remote cannot take this role in a place that has the role `other`. `apply` has the same rules
    /// for addresses that are written alike.
    fn conflicts_with(self, other: Self) -> bool {
        match (self, other) {
            (Self::Mirror(_), _) | (Self::Tier, Self::Mirror(_)) => true,
            (Self::Source(bucket), Self::Mirror(mirrored)) => bucket == mirrored,
            _ => false,
        }
    }
}

/// Returns the roles of a remote, each with its description.
pub(super) fn roles(view: &dyn MetadataView, record: &RemoteRecord) -> onggi_cluster::Result<Vec<(Role, String)>> {
    let mut roles = Vec::new();
    if let Some(mirror) = mirror_of(view, record.id)? {
        let role = Role::Mirror(BucketSpace::for_user(mirror.user, mirror.bucket));
        roles.push((role, format!("the mirror of the bucket {}", mirror.name)));
    }
    for used_by in remote::uses(view, record.id, usize::MAX)? {
        let role = match &used_by {
            RemoteUse::TierOf { .. } => Role::Tier,
            RemoteUse::SourceOf { user, bucket, .. } => Role::Source(BucketSpace::for_user(*user, *bucket)),
        };
        roles.push((role, used_by.to_string()));
    }
    Ok(roles)
}

/// A GET that asks whether it arrives where it came from. Its key says so, because stores pass on keys and no headers.
/// The answer "yes" is 412, which no store gives to a request without a condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RouteProbe {
    route: Route,
    /// A hash of the cluster, or of the cluster and the bucket.
    origin: u64,
    hops_left: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Route {
    Mirrors,
    Sources,
    /// It is not passed on, and every bucket of the cluster answers it.
    Cluster,
}

impl Route {
    fn name(self) -> &'static str {
        match self {
            Self::Mirrors => "mirrors",
            Self::Sources => "sources",
            Self::Cluster => "cluster",
        }
    }
}

impl RouteProbe {
    pub(crate) fn from_key(key: &str) -> Option<Self> {
        let (route, rest) = key.rsplit('/').next()?.strip_prefix(ROUTE_KEY_PREFIX)?.split_once('-')?;
        let (origin, hops_left) = rest.split_once('-')?;
        Some(Self {
            route: [Route::Mirrors, Route::Sources, Route::Cluster].into_iter().find(|known| known.name() == route)?,
            origin: u64::from_str_radix(origin, 16).ok()?,
            hops_left: hops_left.parse::<u8>().ok()?.min(HOPS_MAX),
        })
    }

    fn key(self) -> String {
        format!("{ROUTE_KEY_PREFIX}{}-{:016x}-{}", self.route.name(), self.origin, self.hops_left)
    }
}

#[derive(Clone)]
pub(crate) struct Places {
    metadata: MetadataAccess,
    remotes: Remotes,
    cluster: ClusterId,
    forwards: Arc<Semaphore>,
}

impl Places {
    pub(crate) fn new(metadata: MetadataAccess, remotes: Remotes, cluster: ClusterId) -> Self {
        Self { metadata, remotes, cluster, forwards: Arc::new(Semaphore::new(FORWARDS_MAX)) }
    }

    /// Refuses a role that would make a loop, or would let a mirror overwrite what another remote is used for.
    pub(crate) fn check<'a>(&'a self, record: &'a RemoteRecord, role: Role) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            self.check_route(record, role).await?;
            self.check_overlap(record, role, OnFailure::Refuse).await
        })
    }

    /// A remote that does not answer passes, because this cluster would have answered.
    pub(crate) async fn check_route(&self, record: &RemoteRecord, role: Role) -> Result<()> {
        let (route, bucket, problem) = match role {
            Role::Mirror(home) => (Route::Mirrors, Some(home), "is this very bucket, or is mirrored back to it"),
            Role::Source(home) => (Route::Sources, Some(home), "is this very bucket, or has it as a source"),
            Role::Tier => (Route::Cluster, None, "is a bucket of this very cluster, which cannot hold its own tier"),
        };
        if self.returns(record, RouteProbe { route, origin: self.origin(bucket), hops_left: HOPS_MAX }).await {
            return Err(conflict(format!("the remote {} {problem}", record.name)));
        }
        Ok(())
    }

    pub(super) async fn is_this_cluster(&self, record: &RemoteRecord) -> bool {
        self.returns(record, RouteProbe { route: Route::Cluster, origin: self.origin(None), hops_left: 0 }).await
    }

    fn origin(&self, bucket: Option<BucketSpace>) -> u64 {
        let mut hash = Sha256::new_with_prefix(self.cluster);
        if let Some(home) = bucket {
            hash.update(home.bucket.user(home.owner).0.to_be_bytes());
            hash.update(home.bucket.0.to_be_bytes());
        }
        hash.finalize().iter().take(8).fold(0, |origin, byte| (origin << 8) | u64::from(*byte))
    }

    async fn returns(&self, record: &RemoteRecord, probe: RouteProbe) -> bool {
        let Ok(store) = self.remotes.open_trial(record) else { return false };
        let key = probe.key();
        let options = ReadOptions::default();
        let answer = timeout(CALL_TIME_MAX, with_retries(|| store.get(&key, &options))).await;
        matches!(answer, Ok(Err(error)) if error.kind == RemoteErrorKind::PreconditionFailed)
    }

    /// Answers a probe that has reached a bucket of this cluster. No answer is a success.
    pub(crate) fn answer(
        &self,
        probe: RouteProbe,
        home: BucketSpace,
        source: Option<BucketSource>,
    ) -> BoxFuture<'_, Error> {
        Box::pin(async move {
            match self.arrives(probe, home, source).await {
                Ok(true) => Error::Refused(Refusal::PreconditionFailed),
                Ok(false) => Error::Refused(Refusal::NoSuchKey),
                Err(error) => error,
            }
        })
    }

    async fn arrives(&self, probe: RouteProbe, home: BucketSpace, source: Option<BucketSource>) -> Result<bool> {
        if probe.route == Route::Cluster {
            return Ok(probe.origin == self.origin(None));
        }
        if probe.origin == self.origin(Some(home)) {
            return Ok(true);
        }
        let Some(hops_left) = probe.hops_left.checked_sub(1) else { return Ok(false) };
        let busy = |_| onggi_cluster::Error::new(ClusterErrorKind::Overloaded, "too many probes of routes at once");
        let _permit = self.forwards.try_acquire().map_err(busy)?;
        let read = self.metadata.read_system(move |view| {
            if probe.route == Route::Sources {
                let Some(source) = source else { return Ok(Vec::new()) };
                return Ok(remote::remote(view, source.remote)?.into_iter().collect());
            }
            let mut mirrors = Vec::new();
            for record in remote::remotes(view)? {
                let mirror = mirror_of(view, record.id)?;
                if mirror.is_some_and(|mirror| BucketSpace::for_user(mirror.user, mirror.bucket) == home) {
                    mirrors.push(record);
                }
            }
            Ok(mirrors)
        });
        let next: Vec<RemoteRecord> = read.await?;
        let passed_on = RouteProbe { hops_left, ..probe };
        let probes: Vec<_> = next.iter().map(|record| self.returns(record, passed_on).boxed()).collect();
        Ok(join_all(probes).await.contains(&true))
    }

    /// `on_failure` says what a remote means that does not answer.
    pub(crate) async fn check_overlap(&self, record: &RemoteRecord, role: Role, on_failure: OnFailure) -> Result<()> {
        let own = record.clone();
        let read = self.metadata.read_system(move |view| {
            let mut rivals = Vec::new();
            for other in remote::remotes(view)? {
                let [one, two] = [&own.settings.prefix, &other.settings.prefix];
                if other.id == own.id || !(one.starts_with(two.as_str()) || two.starts_with(one.as_str())) {
                    continue;
                }
                let conflicting = roles(view, &other)?.into_iter().find(|(known, _)| role.conflicts_with(*known));
                rivals.extend(conflicting.map(|(_, used_by)| (other, used_by)));
            }
            Ok(rivals)
        });
        let rivals: Vec<(RemoteRecord, String)> = read.await?;
        let others: Vec<&RemoteRecord> = rivals.iter().map(|(other, _)| other).collect();
        let answers = if matches!(role, Role::Source(_)) {
            let mut answers = Vec::new();
            for mirror in others {
                answers.extend(self.share_place(mirror, &[record]).await);
            }
            answers
        } else {
            self.share_place(record, &others).await
        };
        for ((other, used_by), answer) in rivals.iter().zip(answers) {
            let name = &other.name;
            match answer {
                Ok(true) => {
                    return Err(conflict(format!(
                        "the remote is in the same place as the remote {name}, which is {used_by}"
                    )));
                }
                // A read-only mirror overwrites nothing. Another name of a bucket is too rare to wait for a remote.
                Err(error)
                    if on_failure == OnFailure::Refuse
                        && error.kind != RemoteErrorKind::ReadOnly
                        && other.settings.bucket == record.settings.bucket =>
                {
                    return Err(conflict(format!(
                        "cannot tell whether the remote is in the same place as the remote {name}, which is {used_by}: {error}"
                    )));
                }
                Ok(false) | Err(_) => {}
            }
        }
        Ok(())
    }

    /// Returns for each reader whether it finds an object that `writer` writes. Their prefixes must be nested.
    pub(super) async fn share_place(
        &self,
        writer: &RemoteRecord,
        readers: &[&RemoteRecord],
    ) -> Vec<RemoteResult<bool>> {
        let mut answers = Vec::new();
        // The probe object lies below the longer of the two prefixes.
        let mut by_prefix: BTreeMap<&str, Vec<(usize, &RemoteRecord)>> = BTreeMap::new();
        for (index, reader) in readers.iter().copied().enumerate() {
            let [one, other] = [&writer.settings, &reader.settings];
            answers.push(Ok(true));
            if one.endpoint != other.endpoint || one.bucket != other.bucket {
                by_prefix.entry(one.prefix.as_str().max(other.prefix.as_str())).or_default().push((index, reader));
            }
        }
        for (prefix, readers) in by_prefix {
            match self.probe(writer, prefix, &readers).await {
                Ok(found) => readers.iter().zip(found).for_each(|((index, _), answer)| answers[*index] = answer),
                Err(error) => readers.iter().for_each(|(index, _)| answers[*index] = Err(error.clone())),
            }
        }
        answers
    }

    async fn probe(
        &self,
        writer: &RemoteRecord,
        prefix: &str,
        readers: &[(usize, &RemoteRecord)],
    ) -> RemoteResult<Vec<RemoteResult<bool>>> {
        let full_key = format!("{prefix}{TEST_KEY_PREFIX}{:016x}", fresh::random());
        let key = relative_key(writer, &full_key);
        let store = self.remotes.open_trial(writer)?;
        let options = PutOptions::default();
        let put = with_retries(|| store.put(key, &options, RemoteBody::from_bytes(Bytes::from_static(b"probe"))));
        let written = in_time(put).await?;
        let looks: Vec<_> = readers.iter().map(|(_, reader)| self.finds(reader, &full_key).boxed()).collect();
        let found = stream::iter(looks).buffered(LOOKS_AT_ONCE).collect().await;
        if let Err(error) = in_time(with_retries(|| delete_test_object(&*store, key, &written))).await {
            tracing::warn!(remote = writer.name, key, %error, "a probe object could not be deleted from a remote");
        }
        Ok(found)
    }

    async fn finds(&self, reader: &RemoteRecord, full_key: &str) -> RemoteResult<bool> {
        let store = self.remotes.open_trial(reader)?;
        let options = ReadOptions::default();
        match in_time(with_retries(|| store.head(relative_key(reader, full_key), &options))).await {
            Err(error) if error.kind == RemoteErrorKind::NotFound => Ok(false),
            head => head.map(|_| true),
        }
    }
}

fn relative_key<'k>(record: &RemoteRecord, full_key: &'k str) -> &'k str {
    full_key.strip_prefix(record.settings.prefix.as_str()).unwrap_or(full_key)
}

async fn in_time<T>(call: impl Future<Output = RemoteResult<T>>) -> RemoteResult<T> {
    let late = |_| RemoteError::new(RemoteErrorKind::Unreachable, "it does not answer in time");
    timeout(CALL_TIME_MAX, call).await.map_err(late)?
}

pub(super) fn conflict(text: String) -> Error {
    onggi_cluster::Error::new(ClusterErrorKind::Conflict, text).into()
}
