//! Tiers: where the objects of each storage class lie.

use axum::Json;
use axum::extract::{Path, Query, State};
use bytes::Bytes;
use http::StatusCode;
use onggi_admission::ticket;
use onggi_cluster::Code;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::storage_class::StorageClass;
use onggi_cluster::metadata::tier::dependents::DependentBucket;
use onggi_cluster::metadata::tier::{TierDisks, TierLocation};
use onggi_cluster::metadata::volume::PARITY_SHARDS_MAX;
use onggi_services::Error;
use onggi_services::tiers::{NewLocation, TierStatus};
use onggi_web_middleware::routes;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::AdminApi;
use crate::error::{AdminError, Result};
use crate::message::{SetTier, TierBucket, TierInfo, TierList, TierScan};
use crate::operations::{Subject, wire};

pub fn subject() -> Subject {
    Subject {
        name: "Tiers",
        description: "A tier is the location of a storage class: a remote, or some of the cluster's disks.",
        routes: vec![
            routes!(list_tiers),
            routes!(set_tier, remove_tier),
            routes!(drain_tier),
            routes!(scan_tier),
            routes!(claim_tier),
        ],
    }
}

/// List tiers
#[utoipa::path(get, path = "/tiers", responses((status = 200, body = TierList)))]
pub async fn list_tiers(State(api): State<AdminApi>) -> Result<Json<TierList>> {
    Ok(Json(TierList { tiers: api.services.tiers.list().await?.into_iter().map(info).collect() }))
}

/// Set the tier of a storage class
///
/// The objects of the class move there in the background. The request is refused if the class has another tier, or if
/// the disks would survive less than the cluster tolerates. For the location that the class has, it ends a drain.
#[utoipa::path(
    put, path = "/tiers/{class}", request_body = SetTier,
    params(("class" = String, Path, description = "The storage class.")), responses((status = 200, body = TierInfo)),
)]
pub async fn set_tier(State(api): State<AdminApi>, Path(class): Path<String>, body: Bytes) -> Result<Json<TierInfo>> {
    let location = parse_location(wire::parse(&body)?).map_err(AdminError::invalid)?;
    let class = parse_class(&class).map_err(AdminError::invalid)?;
    api.services.tiers.set(class, &location).await?;
    tier_info(&api, class).await
}

/// Drain a tier
///
/// The class lies like `STANDARD` again, and its objects move back in the background.
#[utoipa::path(
    post, path = "/tiers/{class}/drain",
    params(("class" = String, Path, description = "The storage class.")), responses((status = 200, body = TierInfo)),
)]
pub async fn drain_tier(State(api): State<AdminApi>, Path(class): Path<String>) -> Result<Json<TierInfo>> {
    let class = parse_class(&class).map_err(AdminError::invalid)?;
    api.services.tiers.drain(class).await?;
    tier_info(&api, class).await
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct Removal {
    /// Whether to remove a tier that no object needs, even if its remote does not answer or keeps orphans.
    #[serde(default)]
    force: bool,
}

/// Remove a tier
///
/// A remote tier must be drained and empty. The volumes of a tier on the cluster's disks become ordinary ones.
#[utoipa::path(
    delete, path = "/tiers/{class}",
    params(("class" = String, Path, description = "The storage class."), Removal), responses((status = 204)),
)]
pub async fn remove_tier(
    State(api): State<AdminApi>,
    Path(class): Path<String>,
    Query(Removal { force }): Query<Removal>,
) -> Result<StatusCode> {
    let class = parse_class(&class).map_err(AdminError::invalid)?;
    ticket::keeping_connection(Box::pin(api.services.tiers.remove(class, force))).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Delete the orphans of a remote tier
///
/// The cluster also does this by itself, at intervals of `storage.sweep_interval`.
#[utoipa::path(
    post, path = "/tiers/{class}/scan",
    params(("class" = String, Path, description = "The storage class.")), responses((status = 200, body = TierScan)),
)]
pub async fn scan_tier(State(api): State<AdminApi>, Path(class): Path<String>) -> Result<Json<TierScan>> {
    let class = parse_class(&class).map_err(AdminError::invalid)?;
    let scan = ticket::keeping_connection(Box::pin(api.services.tiers.scan(class))).await?;
    let onggi_services::tiers::TierScan { blobs, deleted, waiting, delayed, refused, strangers } = scan;
    Ok(Json(TierScan { blobs, deleted, waiting, delayed, refused, strangers }))
}

/// Claim a remote tier
///
/// A cluster deletes nothing from a tier if it runs on copies of its disks, or if such a copy has used the tier. This
/// request declares that no other copy will ever run again. The objects that only the other copy needs are then deleted
/// as orphans, without `storage.tier_delete_delay`.
#[utoipa::path(
    post, path = "/tiers/{class}/claim",
    params(("class" = String, Path, description = "The storage class.")), responses((status = 200, body = TierInfo)),
)]
pub async fn claim_tier(State(api): State<AdminApi>, Path(class): Path<String>) -> Result<Json<TierInfo>> {
    let class = parse_class(&class).map_err(AdminError::invalid)?;
    api.services.tiers.claim(class).await?;
    tier_info(&api, class).await
}

async fn tier_info(api: &AdminApi, class: StorageClass) -> Result<Json<TierInfo>> {
    let found = api.services.tiers.list().await?.into_iter().find(|status| status.tier.class == class);
    Ok(Json(info(found.ok_or(Error::Refused(Refusal::NoSuchTier))?)))
}

pub(crate) fn parse_class(name: &str) -> std::result::Result<StorageClass, String> {
    let rule = "the name of a storage class must be 1 to 32 capital letters, digits, `_`, `-` or `.`";
    StorageClass::parse(name).ok_or_else(|| rule.to_owned())
}

pub(crate) fn parse_location(SetTier { remote, disks, code }: SetTier) -> std::result::Result<NewLocation, String> {
    let is_local = disks.is_some() || code.is_some();
    if remote.is_some() == is_local {
        return Err("a tier needs either `remote`, or at least one of `disks` and `code`".to_owned());
    }
    if let Some(remote) = remote {
        return Ok(NewLocation::Remote(remote));
    }
    let disks = match disks.as_deref() {
        None | Some("any") => TierDisks::Any,
        Some("ssd") => TierDisks::Ssd,
        Some("hdd") => TierDisks::Hdd,
        Some(_) => return Err("`disks` must be `ssd` or `hdd`".to_owned()),
    };
    let rule = "`code` must be like `8+2`, with 2 to 12 data shards and 1 to 4 parity shards";
    let code = code.map(|code| parse_code(&code).ok_or_else(|| rule.to_owned())).transpose()?;
    Ok(NewLocation::Local { disks, code })
}

fn parse_code(text: &str) -> Option<(u16, u16)> {
    let (data, parity) = text.split_once('+')?;
    let data: u8 = data.parse().ok()?;
    let parity: u8 = parity.parse().ok()?;
    let is_valid = Code::DATA_SHARDS.contains(&data) && (1..=PARITY_SHARDS_MAX).contains(&usize::from(parity));
    is_valid.then_some((data.into(), parity.into()))
}

pub(super) fn info(status: TierStatus) -> TierInfo {
    let TierStatus {
        tier,
        remote,
        prefix,
        blobs,
        bytes,
        objects,
        object_bytes,
        buckets,
        waiting,
        needs_claim,
        is_reachable,
        problem,
    } = status;
    let buckets = buckets
        .into_iter()
        .map(|DependentBucket { name, count }| TierBucket { bucket: name, objects: count.versions, bytes: count.bytes })
        .collect();
    let (disks, code) = match tier.location {
        TierLocation::Remote { .. } => (None, None),
        TierLocation::Local { disks, data_shards, parity_shards } => {
            let disks = match disks {
                TierDisks::Any => "any",
                TierDisks::Ssd => "ssd",
                TierDisks::Hdd => "hdd",
            };
            let code = if data_shards == 0 { "copies".to_owned() } else { format!("{data_shards}+{parity_shards}") };
            (Some(disks.to_owned()), Some(code))
        }
    };
    let class = tier.class.to_string();
    let draining = tier.is_draining();
    TierInfo {
        class,
        remote,
        prefix,
        disks,
        code,
        draining,
        blobs,
        bytes,
        objects,
        object_bytes,
        buckets,
        waiting,
        needs_claim,
        reachable: is_reachable,
        problem,
    }
}

pub(super) fn warning(tier: &TierInfo) -> Option<String> {
    Some(format!("the tier of {}: {}", tier.class, tier.problem.as_ref()?))
}
