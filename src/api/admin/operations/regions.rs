//! Other regions, and the tokens that introduce them.

use std::time::Duration;

use axum::Json;
use axum::extract::{Path, State};
use bytes::Bytes;
use futures::future::try_join_all;
use http::StatusCode;
use onggi_cluster::membership::RegionToken;
use onggi_cluster::metadata::region::{AccountsReport, RegionRecord, RegionUpdate};
use onggi_region_api::Introduction;
use onggi_regions::{check_region_name, host_port_of};
use onggi_services::replication::regions::RegionAccounts;
use onggi_web_middleware::routes;

use crate::AdminApi;
use crate::error::{AdminError, Result};
use crate::message::{
    AccountProblems, Accounts, AccountsDirection, AddRegion, CreateRegionToken, CreatedRegionToken, LeftOut, Region,
    Regions, UpdateRegion,
};
use crate::operations::{Subject, wire};

pub fn subject() -> Subject {
    Subject {
        name: "Regions",
        description: "A region is a separate cluster to which data is replicated.",
        routes: vec![
            routes!(create_region_token),
            routes!(list_regions, add_region),
            routes!(update_region, remove_region),
        ],
    }
}

/// Connect a region
#[utoipa::path(post, path = "/regions", request_body = AddRegion, responses((status = 200, body = Region)))]
pub async fn add_region(State(api): State<AdminApi>, body: Bytes) -> Result<Json<Region>> {
    let AddRegion { name, urls, token, own_name, reachable_at } = wire::parse(&body)?;
    [Some(&name), own_name.as_ref()]
        .into_iter()
        .flatten()
        .try_for_each(|name| check_region_name(name))
        .map_err(AdminError::invalid)?;
    for url in urls.iter().chain(&reachable_at) {
        host_port_of(url).map_err(AdminError::invalid)?;
    }
    let token = RegionToken::parse(&token).map_err(|error| AdminError::invalid(error.to_string()))?;
    let introduction = Introduction { name, urls, token, own_name, own_urls: reachable_at };
    let record = api.peering.add(introduction).await?;
    Ok(Json(region(&api, record).await?))
}

/// List regions
#[utoipa::path(get, path = "/regions", responses((status = 200, body = Regions)))]
pub async fn list_regions(State(api): State<AdminApi>) -> Result<Json<Regions>> {
    let records = api.services.regions.regions().await?.others;
    Ok(Json(Regions { regions: try_join_all(records.into_iter().map(|record| region(&api, record))).await? }))
}

/// Describes a region, with its reachability and the progress of mirroring users.
pub async fn region(api: &AdminApi, record: RegionRecord) -> Result<Region> {
    let accounts = accounts(api.services.regions.accounts(record.name()).await?);
    let problem = api.regions.check(record.name()).await.err().map(|error| error.to_string());
    let RegionRecord { region, bytes_per_second, paused, added_ms } = record;
    Ok(Region {
        name: region.name,
        cluster: hex::encode(region.cluster),
        urls: region.urls,
        paused,
        bytes_per_second,
        added_ms,
        reached: problem.is_none(),
        problem,
        accounts,
    })
}

/// Returns the regions that refuse users of this cluster, or have left some out.
pub async fn account_problems(api: &AdminApi) -> Result<Vec<AccountProblems>> {
    let mut problems = Vec::new();
    for record in api.services.regions.regions().await?.others {
        let accounts = accounts(api.services.regions.accounts(record.name()).await?);
        if accounts.problem.is_some() || accounts.left_out_count > 0 {
            problems.push(AccountProblems { region: record.region.name, accounts });
        }
    }
    Ok(problems)
}

fn accounts(status: Option<RegionAccounts>) -> Accounts {
    let Some(RegionAccounts { record, is_in_sync }) = status else { return Accounts::default() };
    let AccountsReport { refusal, left_out, left_out_count, .. } = record.report;
    let left_out = left_out.into_iter().map(|(user, reason)| LeftOut { user, reason });
    Accounts {
        way: match (record.sends, record.takes) {
            (true, true) => AccountsDirection::Both,
            (true, false) => AccountsDirection::Send,
            (false, true) => AccountsDirection::Take,
            (false, false) => AccountsDirection::None,
        },
        in_step: is_in_sync,
        problem: (!refusal.is_empty()).then_some(refusal),
        left_out: left_out.collect(),
        left_out_count,
    }
}

/// Remove a region
#[utoipa::path(
    delete, path = "/regions/{name}", params(("name" = String, Path, description = "The name of the region.")),
    responses((status = 204)),
)]
pub async fn remove_region(State(api): State<AdminApi>, Path(name): Path<String>) -> Result<StatusCode> {
    api.services.regions.remove(&name).await?;
    api.regions.invalidate_cache().await;
    Ok(StatusCode::NO_CONTENT)
}

/// Below this rate, sending one chunk would take longer than the other region's timeout.
const BYTES_PER_SECOND_MIN: u64 = 64 << 10;

/// Change a region
#[utoipa::path(
    patch, path = "/regions/{name}", request_body = UpdateRegion,
    params(("name" = String, Path, description = "The name of the region.")), responses((status = 200, body = Region)),
)]
pub async fn update_region(State(api): State<AdminApi>, Path(name): Path<String>, body: Bytes) -> Result<Json<Region>> {
    let UpdateRegion { paused, bytes_per_second, remove_limit, accounts } = wire::parse(&body)?;
    if bytes_per_second.is_some_and(|limit| limit < BYTES_PER_SECOND_MIN) {
        return Err(AdminError::invalid(
            "the limit must be at least 64KiB per second: to send nothing, pause the region".into(),
        ));
    }
    let bytes_per_second = bytes_per_second.map(Some).or(remove_limit.then_some(None));
    let update = RegionUpdate { paused, bytes_per_second };
    if update != RegionUpdate::default() {
        api.services.regions.update(&name, update).await?;
    }
    if let Some(direction) = accounts {
        let sends = matches!(direction, AccountsDirection::Send | AccountsDirection::Both);
        let takes = matches!(direction, AccountsDirection::Take | AccountsDirection::Both);
        api.services.regions.agree_accounts(&name, sends, takes).await?;
    }
    api.regions.invalidate_cache().await;
    let record = api.services.regions.region(&name).await?;
    Ok(Json(region(&api, record).await?))
}

const LIFETIME_DEFAULT: Duration = Duration::from_secs(60 * 60);

/// Anyone who finds a token can connect a region with it, so its lifetime is limited.
const LIFETIME_MAX: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// Create a region token
#[utoipa::path(
    post, path = "/region-tokens", request_body = CreateRegionToken,
    responses((status = 200, body = CreatedRegionToken)),
)]
pub async fn create_region_token(State(api): State<AdminApi>, body: Bytes) -> Result<Json<CreatedRegionToken>> {
    let CreateRegionToken { lifetime_seconds } = wire::parse(&body)?;
    let lifetime = lifetime_seconds.map_or(LIFETIME_DEFAULT, Duration::from_secs);
    if lifetime.is_zero() || lifetime > LIFETIME_MAX {
        return Err(AdminError::invalid(
            "the lifetime of a region token must be at least a second and at most 7 days".into(),
        ));
    }
    let address = api.services.cluster.node(api.system.node()).await?.web_address;
    let invitation = api.services.regions.invite(lifetime).await?;
    Ok(Json(CreatedRegionToken {
        id: invitation.token.0.token.to_string(),
        token: invitation.token.to_text(),
        expires_ms: invitation.expires_ms,
        url: format!("https://{address}"),
    }))
}
