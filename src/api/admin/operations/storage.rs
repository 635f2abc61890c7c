//! The state of the responding machine, its scrubs and its clock.

use axum::Json;
use axum::extract::State;
use onggi_web_middleware::routes;

use crate::AdminApi;
use crate::error::{AdminError, Result};
use crate::message::{ConfirmedClock, Scrub, Status};
use crate::operations::{Subject, tiers};

pub fn subject() -> Subject {
    Subject {
        name: "One machine",
        description: "These routes concern only the machine that responds.",
        routes: vec![routes!(status), routes!(start_scrub, scrub_status), routes!(confirm_clock)],
    }
}

/// Get the state of the machine
#[utoipa::path(get, path = "/status", operation_id = "get_status", responses((status = 200, body = Status)))]
pub async fn status(State(api): State<AdminApi>) -> Json<Status> {
    if let Some(load_reporter) = api.system.load_reporter() {
        load_reporter.refresh_saving().await;
    }
    let tiers: Vec<_> = api.services.tiers.status().await.into_iter().map(tiers::info).collect();
    let mut status = api.system.status();
    status.warnings.extend(tiers.iter().filter_map(tiers::warning));
    status.tiers = tiers;
    Json(status)
}

/// Confirm that the machine's clock is right
///
/// The request is refused if the other machines overrule the clock.
#[utoipa::path(post, path = "/clock/confirm", responses((status = 200, body = ConfirmedClock)))]
pub async fn confirm_clock(State(api): State<AdminApi>) -> Result<Json<ConfirmedClock>> {
    let time_ms = api.system.confirm_clock().map_err(|reason| AdminError::conflict(&reason))?;
    Ok(Json(ConfirmedClock { time_ms }))
}

/// Get the progress of the scrub
#[utoipa::path(get, path = "/scrub", operation_id = "get_scrub", responses((status = 200, body = Scrub)))]
pub async fn scrub_status(State(api): State<AdminApi>) -> Json<Scrub> {
    Json(api.system.scrub())
}

/// Start a scrub
///
/// If a scrub is already running, the request only reports its progress.
#[utoipa::path(post, path = "/scrub", responses((status = 200, body = Scrub)))]
pub async fn start_scrub(State(api): State<AdminApi>) -> Json<Scrub> {
    api.system.start_scrub();
    Json(api.system.scrub())
}
