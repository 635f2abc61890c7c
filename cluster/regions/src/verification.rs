//! Asks other regions whether they still have what they have confirmed, before the status calls them in sync.
//! It changes nothing: the sender and the job for drives notice a rollback by themselves.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use futures::future::join_all;
use onggi_cluster::client::Route;
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::{Error, ErrorKind, Result};
use onggi_metadata::id::{BucketId, UserId};
use onggi_metadata::key::BucketSpace;
use onggi_metadata::replication::marks::{MarkSource, MarksRecord};
use onggi_metadata::replication::{self, Destination};
use onggi_metadata::view::MetadataView;
use onggi_metadata::{account, bucket};
use tokio::time::timeout;

use crate::comparison::RegionComparison;
use crate::drive::{DriveInRegion, remote_sequences};
use crate::marks::{PAIRS_MAX, is_unsupported, read_marks};
use crate::message::Target;
use crate::message::marks::{BucketPair, ReverseMarks, TargetMarks};

/// The timeout of a call. It is short, because an operator waits for the result.
const CALL_TIME_MAX: Duration = Duration::from_secs(5);

/// Whether a destination has what was delivered to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    Intact,
    /// The destination had a mark, and does not exist any more.
    DestinationDeleted,
    DestinationRolledBack,
    SourceRolledBack,
    /// The text says why the destination could not be checked.
    Unknown(String),
}

/// The verdicts by the numbers of a bucket's owner and of the bucket, and by its destination.
pub type Verdicts = HashMap<((UserId, BucketId), Destination), Verdict>;

/// A destination that has no rows in the outbox.
struct Candidate {
    pair: BucketPair,
    destination: Destination,
    /// The marks of the source before the region is asked.
    marks: MarksRecord,
}

impl RegionComparison {
    /// Returns a verdict on each destination in another region that seems to lack nothing.
    pub async fn verify_destinations(&self) -> Result<Verdicts> {
        let mut by_region = BTreeMap::<String, Vec<Candidate>>::new();
        for (user, bucket) in self.metadata.read(Route::System, replication::query::replicated_buckets).await? {
            let Some(owner) = self.metadata.read(Route::System, move |view| account::query::user(view, user)).await?
            else {
                continue;
            };
            let read = move |view: &dyn MetadataView| candidates(view, (user, bucket), &owner.name);
            for candidate in self.metadata.read(Route::Owner(user.key_of(bucket)), read).await? {
                by_region.entry(candidate.destination.region.clone()).or_default().push(candidate);
            }
        }
        let mut verdicts = Verdicts::new();
        for region_verdicts in join_all(by_region.iter().map(|(region, all)| self.verify_region(region, all))).await {
            verdicts.extend(region_verdicts?);
        }
        Ok(verdicts)
    }

    async fn verify_region(&self, region: &str, all: &[Candidate]) -> Result<Verdicts> {
        let key = |candidate: &Candidate| (candidate.pair.numbers, candidate.destination.clone());
        let mut verdicts = Verdicts::new();
        if let Some(remote) = all.first().and_then(|candidate| candidate.destination.remote()) {
            // A remote keeps no marks, so only `verify` finds what it has lost.
            for candidate in all {
                let verdict = match timeout(CALL_TIME_MAX, self.probe_remote(remote, candidate.pair.numbers)).await {
                    Ok(Ok(())) => Verdict::Intact,
                    Ok(Err(error)) => Verdict::Unknown(error.to_string()),
                    Err(_) => Verdict::Unknown("the remote does not respond".to_owned()),
                };
                verdicts.insert(key(candidate), verdict);
            }
            return Ok(verdicts);
        }
        for candidates in all.chunks(PAIRS_MAX) {
            match self.read_target_marks(region, candidates).await {
                Ok(targets) => {
                    for (candidate, target) in candidates.iter().zip(targets) {
                        verdicts.insert(key(candidate), self.verdict_for(candidate, target).await?);
                    }
                }
                Err(error) => {
                    let is_old = is_unsupported(&error);
                    let reason = if is_old { "the region runs an older release".to_owned() } else { error.to_string() };
                    let rest = &all[verdicts.len()..];
                    verdicts.extend(rest.iter().map(|candidate| (key(candidate), Verdict::Unknown(reason.clone()))));
                    break;
                }
            }
        }
        Ok(verdicts)
    }

    async fn read_target_marks(&self, region: &str, candidates: &[Candidate]) -> Result<Vec<Option<TargetMarks>>> {
        if self.metadata.level() < OwnerChange::MARKS_LEVEL {
            return Err(Error::new(ErrorKind::Unavailable, "not all machines of this cluster are upgraded"));
        }
        let pairs = candidates.iter().map(|candidate| candidate.pair.clone()).collect();
        let answer = timeout(CALL_TIME_MAX, read_marks(&*self.link, region, pairs)).await;
        answer.map_err(|_| Error::new(ErrorKind::Unavailable, "the region does not respond"))?
    }

    async fn verdict_for(&self, candidate: &Candidate, target: Option<TargetMarks>) -> Result<Verdict> {
        let Candidate { pair, destination, marks } = candidate;
        let sent = marks.sent_to(destination);
        let Some(TargetMarks { received, reverse }) = target else {
            if sent.is_marked() {
                return Ok(Verdict::DestinationDeleted);
            }
            return Ok(Verdict::Unknown("the region has no such bucket with versioning".to_owned()));
        };
        let has_lost_own_versions = reverse.is_some_and(|reverse| has_forgotten_marks(marks, destination, &reverse));
        if received.sequence < sent.confirmed.sequence || has_lost_own_versions {
            return Ok(Verdict::DestinationRolledBack);
        }
        if sent.lost_since.is_some() {
            return Ok(Verdict::SourceRolledBack);
        }
        // Without a mark, a destination that has everything looks like one that has lost everything.
        if received.sequence == 0 {
            return Ok(Verdict::Unknown("the destination has not been checked yet".to_owned()));
        }
        if sent.expects(received) {
            return Ok(Verdict::Intact);
        }
        // The sender may have left the mark just now.
        let (user, bucket) = pair.numbers;
        let space = BucketSpace::new(user.key_of(bucket), bucket);
        let now = self.metadata.read(Route::Owner(space.owner), move |view| replication::query::marks(view, space));
        let now = now.await?.sent_to(destination);
        let is_own = now.expects(received) || received.sequence < now.confirmed.sequence;
        Ok(if is_own && now.lost_since.is_none() { Verdict::Intact } else { Verdict::SourceRolledBack })
    }

    /// Marks the drives as behind that have gone back in their other region, or whose region does not answer. It also
    /// notes which drives the region is known to lack.
    pub async fn verify_drives(&self, drives: &mut [(String, DriveInRegion)]) {
        let mut by_region = BTreeMap::<String, Vec<&mut DriveInRegion>>::new();
        for (_, drive) in drives {
            by_region.entry(drive.region.clone()).or_default().push(drive);
        }
        for (region, drives) in by_region {
            let users: Vec<UserId> = drives.iter().map(|drive| drive.user).collect();
            let answer = timeout(CALL_TIME_MAX, remote_sequences(&*self.link, &region, &users)).await;
            for drive in drives {
                let Ok(Ok(sequences)) = &answer else {
                    drive.is_in_sync = false;
                    continue;
                };
                let sequence = sequences.get(&drive.user).copied();
                drive.is_in_sync &= sequence.unwrap_or(0) >= drive.remote_sequence;
                drive.is_missing_remotely = sequence.is_none();
            }
        }
    }
}

/// Returns whether the destination, as the sender of the opposite direction, no longer knows the mark that it has left.
fn has_forgotten_marks(marks: &MarksRecord, destination: &Destination, reverse: &ReverseMarks) -> bool {
    let (user, bucket) = reverse.numbers;
    let received = marks.received_from(&MarkSource { name: destination.clone(), user, bucket }).sequence;
    reverse.has_lost_versions || (received > reverse.confirmed && reverse.pending != Some(received))
}

fn candidates(view: &dyn MetadataView, numbers: (UserId, BucketId), owner_name: &str) -> Result<Vec<Candidate>> {
    let (user, id) = numbers;
    let space = BucketSpace::new(user.key_of(id), id);
    let Some(source) = bucket::query::bucket_by_id(view, space.owner, id)? else {
        return Ok(Vec::new());
    };
    let rules = replication::query::replication(view, space.owner, id)?.unwrap_or_default();
    let marks = replication::query::marks(view, space)?;
    let mut candidates: Vec<Candidate> = Vec::new();
    for known in rules.destinations {
        let destination = known.destination;
        let is_listed = candidates.iter().any(|candidate| candidate.destination == destination);
        let has_rows = !replication::query::outbox(view, space, known.id, None, 1)?.is_empty();
        if destination.region.is_empty() || is_listed || has_rows {
            continue;
        }
        let target = Target { owner: owner_name.to_owned(), bucket: destination.bucket.clone() };
        let pair = BucketPair { source: source.name.clone(), numbers, target };
        candidates.push(Candidate { pair, destination, marks: marks.clone() });
    }
    Ok(candidates)
}
