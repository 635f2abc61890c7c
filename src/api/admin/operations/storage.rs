//! The state of this process, scrubs, and its clock: `GET /status`, `GET` and `POST /scrub`, `POST /clock/confirm`

use axum::Json;
use axum::extract::State;

use crate::AdminApi;
use crate::error::{AdminError, Result};
use crate::message::{ConfirmedClock, Scrub, Status};

pub async fn status(State(api): State<AdminApi>) -> Json<Status> {
    Json(api.system.status())
}

pub async fn confirm_clock(State(api): State<AdminApi>) -> Result<Json<ConfirmedClock>> {
    let time_ms = api.system.confirm_clock().map_err(|why| AdminError::conflict(&why))?;
    Ok(Json(ConfirmedClock { time_ms }))
}

pub async fn scrub_status(State(api): State<AdminApi>) -> Json<Scrub> {
    Json(api.system.scrub())
}

pub async fn start_scrub(State(api): State<AdminApi>) -> Json<Scrub> {
    api.system.start_scrub();
    Json(api.system.scrub())
}
