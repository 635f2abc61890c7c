//! Outboxes, which hold what buckets still have to send to their replication destinations.

use axum::extract::{Path, State};
use axum::{Extension, Json};
use bytes::Bytes;
use onggi_cluster::id::VersionId;
use onggi_cluster::metadata::object::alias::{VersionAlias, id_text};
use onggi_cluster::metadata::replication::{DeadLetterRecord, Destination};
use onggi_regions::{DriveInRegion, NamedVersion, PolicyProblem, PolicyProblems, Verdict, Verdicts};
use onggi_services::replication::outbox::OutboxStatus;
use onggi_services::{BucketName, Error, Principal};
use onggi_web_middleware::routes;

use crate::AdminApi;
use crate::error::{AdminError, Result};
use crate::message::{
    AccountProblems, CompareOutbox, ComparedOutbox, DeadLetter, DriveProblem, ObjectVersion, Outbox, Outboxes,
    RegionDrive, RegionDrives, Resync, SendAgain, SentAgain,
};
use crate::operations::regions::account_problems;
use crate::operations::{Subject, wire};

pub fn subject() -> Subject {
    Subject {
        name: "Outboxes",
        description: "An outbox holds what a bucket still has to send to a replication destination.",
        routes: vec![routes!(list_outboxes), routes!(resync), routes!(replay), routes!(compare_outbox)],
    }
}

/// Get the state of replication
#[utoipa::path(get, path = "/outboxes", responses((status = 200, body = Outboxes)))]
pub async fn list_outboxes(State(api): State<AdminApi>) -> Result<Json<Outboxes>> {
    let mut drive_statuses = api.services.outboxes.drives().await?;
    let (verdicts, policies, ()) = futures::join!(
        api.comparison.verify_destinations(),
        api.comparison.verify_policies(),
        api.comparison.verify_drives(&mut drive_statuses)
    );
    let verdicts = verdicts.map_err(Error::from)?;
    let policies = policies.map_err(Error::from)?;
    let accounts = account_problems(&api).await?;
    // The outboxes are read last, so that they include the rows of a repair that has just made the marks of source and
    // destination agree.
    let statuses = api.services.outboxes.status().await?;
    let outboxes = statuses.into_iter().map(|status| outbox(status, &verdicts, &policies)).collect();
    Ok(Json(Outboxes { outboxes, drives: drives(drive_statuses, &accounts), accounts }))
}

fn drives(statuses: Vec<(String, DriveInRegion)>, accounts: &[AccountProblems]) -> RegionDrives {
    let (in_step, behind): (Vec<_>, Vec<_>) = statuses.into_iter().partition(|(_, drive)| drive.is_in_sync);
    let problem = |(path, reason)| DriveProblem { path, reason };
    let behind = behind.into_iter().map(|(user, drive)| {
        let refusal = drive_refusal(&user, &drive, accounts).unwrap_or_default();
        let problems = drive.problems.into_iter().map(problem).collect();
        RegionDrive { user, region: drive.region, refusal, problems }
    });
    RegionDrives { in_step: in_step.len() as u64, behind: behind.collect() }
}

/// Returns why the region does not have the user of a drive, if that is known.
fn drive_refusal(user: &str, drive: &DriveInRegion, problems: &[AccountProblems]) -> Option<String> {
    let accounts = &problems.iter().find(|problems| problems.region == drive.region)?.accounts;
    // A user who was left out only with some access keys has a drive there.
    if !drive.is_missing_remotely {
        return accounts.problem.clone();
    }
    match accounts.left_out.iter().find(|left_out| left_out.user == user) {
        Some(left_out) => Some(format!("the user is not replicated: {}", left_out.reason)),
        None if accounts.left_out_count > accounts.left_out.len() as u64 => {
            Some("the user may be one of those who are not replicated".to_owned())
        }
        None => accounts.problem.clone(),
    }
}

fn policy_problem(problem: Option<&PolicyProblem>) -> String {
    match problem {
        Some(PolicyProblem::Replaced(reason)) => format!(
            "{reason}. Until you change the policy, its Allow statements do not apply there, and its Deny statements may apply to more requests, including the owner's"
        ),
        Some(PolicyProblem::Refused(reason)) => format!("{reason}. If the policy has a Deny, new versions wait"),
        Some(PolicyProblem::Withheld(reason)) => reason.clone(),
        Some(PolicyProblem::Unknown(_)) | None => String::new(),
    }
}

/// Returns why a destination may lack versions although its outbox is empty. The result is empty if the destination is
/// verified.
fn unverified_reason(verdict: Option<&Verdict>, policy: Option<&PolicyProblem>) -> String {
    match verdict {
        Some(Verdict::Intact) => match policy {
            Some(PolicyProblem::Unknown(reason)) => format!("the policy cannot be checked: {reason}"),
            _ => String::new(),
        },
        Some(Verdict::DestinationDeleted) => {
            "the destination was deleted; it is filled again unless you delete the rule".to_owned()
        }
        Some(Verdict::DestinationRolledBack) => "the destination was rolled back or deleted".to_owned(),
        Some(Verdict::SourceRolledBack) => "this cluster was rolled back".to_owned(),
        Some(Verdict::Unknown(reason)) => reason.clone(),
        None => "the last versions have just arrived".to_owned(),
    }
}

fn outbox(mut status: OutboxStatus, verdicts: &Verdicts, policies: &PolicyProblems) -> Outbox {
    let (user, bucket, rule) = status.ids;
    let key = ((user, bucket), status.destination.clone());
    let verdict = verdicts.get(&key);
    let policy = policies.get(&key);
    let is_waiting = status.counts.rows > 0 || status.resync.is_some();
    let unverified = if is_waiting {
        String::new()
    } else if !status.is_complete {
        "the key ranges of the bucket are changing".to_owned()
    } else if status.destination.region.is_empty() {
        String::new()
    } else {
        unverified_reason(verdict, policy)
    };
    if !is_waiting && matches!(verdict, Some(Verdict::DestinationDeleted | Verdict::DestinationRolledBack)) {
        // Clients that do not know the field `unverified` must not consider the destination up to date either.
        status.counts.refusal.clone_from(&unverified);
    }
    let versions = status.versions;
    let resync = status.resync.map(|resync| Resync {
        begun_ms: resync.begun_ms,
        versions_seen: resync.versions,
        versions: versions.max(resync.versions),
        is_repair: resync.repair.is_some(),
    });
    Outbox {
        owner: status.owner,
        bucket: status.bucket,
        rule: status.rule,
        bucket_number: format!("{}/{}", user.0, bucket.0),
        rule_number: rule.0,
        remote: status.destination.remote().map(str::to_owned),
        region: status.destination.region,
        destination: status.destination.bucket,
        versions_behind: status.counts.rows,
        versions_behind_max: status.counts.rows_max,
        bytes_behind: status.counts.bytes,
        lag_seconds: status.lag_ms.div_ceil(1000),
        refusal: status.counts.refusal,
        unverified,
        policy_problem: policy_problem(policy),
        resync,
        dead_letters: status.counts.dead_letters,
        letters: status.dead_letters.into_iter().map(dead_letter).collect(),
    }
}

fn dead_letter((record, alias): (DeadLetterRecord, Option<VersionAlias>)) -> DeadLetter {
    DeadLetter {
        key: record.row.key,
        version_id: id_text(record.row.version, false, alias),
        reason: record.reason,
        given_up_ms: record.given_up_ms,
    }
}

/// Compare a bucket with a destination
///
/// Each request compares one page of the bucket's versions.
#[utoipa::path(
    post, path = "/outboxes/{bucket}/compare", request_body = CompareOutbox,
    params(("bucket" = String, Path, description = "The name of the source bucket.")),
    responses((status = 200, body = ComparedOutbox)),
)]
pub async fn compare_outbox(
    State(api): State<AdminApi>,
    Path(bucket): Path<String>,
    body: Bytes,
) -> Result<Json<ComparedOutbox>> {
    let CompareOutbox { region, destination, after } = wire::parse(&body)?;
    let after = after.map(parse_position).transpose()?;
    let destination = Destination { region, bucket: destination };
    let compared = api.services.outboxes.comparison_target(&BucketName::parse(&bucket)?, &destination).await?;
    let page = api.comparison.page(&compared, after).await.map_err(Error::from)?;
    let aliases = page.aliases;
    let version = |named: NamedVersion| {
        let version_id = id_text(named.1, false, aliases.get(&named).copied());
        ObjectVersion { key: named.0, version_id }
    };
    let versions = |named: Vec<NamedVersion>| named.into_iter().map(version).collect();
    Ok(Json(ComparedOutbox {
        versions_seen: page.seen,
        missing: versions(page.missing),
        extra: versions(page.extra),
        different: versions(page.different),
        newer: versions(page.newer),
        next: page.next.map(|(key, version)| ObjectVersion { key, version_id: version.to_string() }),
    }))
}

fn parse_position(after: ObjectVersion) -> Result<NamedVersion> {
    let version = VersionId::parse(&after.version_id);
    let version = version.ok_or_else(|| AdminError::invalid("a version ID must have 32 hex digits".into()))?;
    Ok((after.key, version))
}

/// Returns the bucket and the region of a `SendAgain`, after recording its permission to replace newer objects.
async fn prepare_to_send_again(api: &AdminApi, bucket: &str, body: &Bytes) -> Result<(BucketName, Option<String>)> {
    let SendAgain { region, replace_newer } = wire::parse(body)?;
    let bucket = BucketName::parse(bucket)?;
    if replace_newer {
        api.services.replication.allow_replacing_newer(&bucket, region.as_deref()).await?;
    }
    Ok((bucket, region))
}

/// Send every version of a bucket again
#[utoipa::path(
    post, path = "/outboxes/{bucket}/resync", operation_id = "resync_outbox", request_body = SendAgain,
    params(("bucket" = String, Path, description = "The name of the source bucket.")),
    responses((status = 200, body = SentAgain)),
)]
pub async fn resync(
    State(api): State<AdminApi>,
    Extension(admin): Extension<Principal>,
    Path(bucket): Path<String>,
    body: Bytes,
) -> Result<Json<SentAgain>> {
    let (bucket, region) = prepare_to_send_again(&api, &bucket, &body).await?;
    let destinations = api.services.outboxes.resync(&admin.credential_check, &bucket, region.as_deref()).await?;
    Ok(Json(SentAgain { destinations }))
}

/// Retry the versions that failed permanently
#[utoipa::path(
    post, path = "/outboxes/{bucket}/replay", operation_id = "replay_outbox", request_body = SendAgain,
    params(("bucket" = String, Path, description = "The name of the source bucket.")),
    responses((status = 200, body = SentAgain)),
)]
pub async fn replay(
    State(api): State<AdminApi>,
    Extension(admin): Extension<Principal>,
    Path(bucket): Path<String>,
    body: Bytes,
) -> Result<Json<SentAgain>> {
    let (bucket, region) = prepare_to_send_again(&api, &bucket, &body).await?;
    let destinations = api.services.outboxes.replay(&admin.credential_check, &bucket, region.as_deref()).await?;
    Ok(Json(SentAgain { destinations }))
}
