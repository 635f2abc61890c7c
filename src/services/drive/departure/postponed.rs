//! Finishes the departures that a space could not take part in, because its group was unavailable, slow or full.
//! Invariant: a person's departures from a space are finished before they use or get a share inside it. Access
//! therefore does not depend on how soon the job runs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use onggi_cluster::id::UserId;
use onggi_cluster::metadata::account::departure::{self, DepartureRecord};
use onggi_cluster::metadata::account::query;
use onggi_cluster::metadata::account::team::{self, TeamChange};
use onggi_cluster::metadata::system_change::SystemChange;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::{CONCURRENT_SPACES, Leavers};
use crate::error::Result;
use crate::metadata_access::MetadataAccess;
use crate::{CredentialCheck, Principal};

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The most departures in one command.
const NOTES_MAX: usize = 1_000;
/// If a person is still in the team this long after their departure was recorded, the departure has failed, or they
/// have returned.
const ABANDONED_AFTER_MS: u64 = 60 * 60 * 1000;

/// Notes that the users are about to leave the teams, which may be members of the space.
pub(super) async fn note(
    metadata: &MetadataAccess,
    space: &Principal,
    teams: &[UserId],
    users: &BTreeSet<UserId>,
) -> Result<()> {
    let users: Vec<UserId> = users.iter().copied().collect();
    for &team in teams {
        for users in users.chunks(NOTES_MAX) {
            let change = TeamChange::NoteDepartures { space: space.user, team, users: users.to_vec() };
            metadata.commit_system(SystemChange::ChangeTeam(change)).await?;
        }
    }
    tracing::info!(space = %space.name, "the shares of those who leave a team end when its space is available");
    Ok(())
}

/// Finishes the postponed departures of a user from the spaces among `owners`.
pub(crate) async fn finish_for_user(
    metadata: &MetadataAccess,
    check: &CredentialCheck,
    user: UserId,
    owners: BTreeSet<UserId>,
) -> Result<()> {
    if owners.is_empty() {
        return Ok(());
    }
    let read = metadata.read_system(move |view| {
        let mut departures = Vec::new();
        for owner in &owners {
            departures.extend(departure::by_user(view, *owner, user)?);
        }
        Ok(departures)
    });
    Box::pin(finish(metadata, check, read.await?)).await
}

pub(super) async fn finish_in_space(metadata: &MetadataAccess, space: &Principal) -> Result<()> {
    let id = space.user;
    let departures = metadata.read_system(move |view| departure::in_space(view, id)).await?;
    finish(metadata, &space.credential_check, departures).await
}

/// The background job that finishes postponed departures. It works only on the leader of the system group.
pub(crate) async fn run(metadata: MetadataAccess, stop: CancellationToken) {
    while stop.run_until_cancelled(sleep(POLL_INTERVAL)).await.is_some() {
        if metadata.leads_system()
            && let Some(Err(error)) = stop.run_until_cancelled(finish_all(&metadata)).await
        {
            tracing::debug!(%error, "cannot end the shares of those who have left a team yet");
        }
    }
}

async fn finish_all(metadata: &MetadataAccess) -> Result<()> {
    let departures = metadata.read_system_local_copy(departure::all).await?;
    finish(metadata, &CredentialCheck::none(), departures).await
}

/// Finishes these departures. A space that is still unavailable does not keep the others from being finished.
async fn finish(metadata: &MetadataAccess, check: &CredentialCheck, departures: Vec<DepartureRecord>) -> Result<()> {
    let mut by_space_and_team = BTreeMap::<(UserId, UserId), BTreeSet<UserId>>::new();
    for departure in departures {
        by_space_and_team.entry((departure.space, departure.team)).or_default().insert(departure.user);
    }
    let mut attempts = Vec::new();
    for ((space, team), users) in by_space_and_team {
        attempts.push(finish_with_team(metadata, check, space, team, users));
    }
    let mut outcomes = Vec::new();
    while !attempts.is_empty() {
        let batch = attempts.split_off(attempts.len().saturating_sub(CONCURRENT_SPACES));
        outcomes.extend(join_all(batch).await);
    }
    outcomes.into_iter().collect()
}

async fn finish_with_team(
    metadata: &MetadataAccess,
    check: &CredentialCheck,
    space: UserId,
    team: UserId,
    users: BTreeSet<UserId>,
) -> Result<()> {
    let now_ms = metadata.earliest_ms();
    let read = metadata.read_system(move |view| {
        let mut grantees = BTreeSet::new();
        let mut obsolete = Vec::new();
        // Somebody else may have finished some, and those people may have got new shares since.
        for noted in departure::in_space(view, space)? {
            if noted.team != team || !users.contains(&noted.user) {
                continue;
            }
            if team::membership(view, team, noted.user)?.is_none() {
                grantees.insert(noted.user);
                obsolete.push(noted);
            } else if noted.noted_ms.saturating_add(ABANDONED_AFTER_MS) <= now_ms {
                obsolete.push(noted);
            }
        }
        Ok((query::user(view, space)?, grantees, obsolete))
    });
    let (owner, grantees, obsolete) = read.await?;
    if let Some(owner) = owner
        && !grantees.is_empty()
    {
        let leavers = Leavers { metadata: metadata.clone(), teams: vec![team], grantees };
        leavers.end_shares_if_member(&Principal::new(owner, check.clone()), &[]).await?;
    }
    for departures in obsolete.chunks(NOTES_MAX) {
        let change = TeamChange::ForgetDepartures { departures: departures.to_vec() };
        metadata.commit_system(SystemChange::ChangeTeam(change)).await?;
    }
    Ok(())
}
