//! Notification targets: the webhooks and brokers that receive the events of buckets.

use std::collections::BTreeMap;

use axum::Json;
use axum::extract::{Path, State};
use bytes::Bytes;
use http::StatusCode;
use onggi_brokers::Broker;
use onggi_cluster::metadata::notification::{EventCounts, is_broker_id, is_target_name, split_target_id, target_arn};
use onggi_web_middleware::routes;

use crate::AdminApi;
use crate::error::{AdminError, Result};
use crate::message::{AddNotificationTarget, NotificationTarget, NotificationTargets};
use crate::operations::{Subject, wire};
use onggi_services::Secret;

pub fn subject() -> Subject {
    Subject {
        name: "Notification targets",
        description: "A notification target is a webhook or a broker that receives the events of buckets.",
        routes: vec![routes!(list_notification_targets, add_notification_target), routes!(remove_notification_target)],
    }
}

/// Add a notification target
///
/// An existing target of the same name and kind is replaced, and keeps its waiting events. The response lists all targets.
#[utoipa::path(
    post, path = "/notification-targets", request_body = AddNotificationTarget,
    responses((status = 200, body = NotificationTargets)),
)]
pub async fn add_notification_target(State(api): State<AdminApi>, body: Bytes) -> Result<Json<NotificationTargets>> {
    let AddNotificationTarget { name, url, token, mut options } = wire::parse(&body)?;
    if !is_target_name(&name) {
        return Err(AdminError::invalid("the name of a target must be 1 to 64 letters, digits, `-` or `_`".into()));
    }
    if Broker::has_scheme(&url) {
        options.extend(token.map(|token| ("token".to_owned(), token)));
        let broker = Broker::new(&url, options).map_err(|error| AdminError::invalid(format!("{error:#}")))?;
        api.webhooks.check_broker(&broker).await.map_err(|error| AdminError::invalid(error.to_string()))?;
        api.services.notifications.set_broker(&name, &broker).await?;
        return targets_after_change(&api).await;
    }
    if !options.is_empty() {
        return Err(AdminError::invalid(
            "only a broker has options, and the URL does not have the scheme of one".into(),
        ));
    }
    if token.as_ref().is_some_and(|token| token.is_empty() || !token.bytes().all(|byte| byte.is_ascii_graphic())) {
        return Err(AdminError::invalid("a token must consist of visible ASCII characters".into()));
    }
    api.webhooks.check(&url).await.map_err(|error| AdminError::invalid(error.to_string()))?;
    let token = token.map(Secret::new);
    api.services.notifications.set_target(name, url, token.as_ref()).await?;
    targets_after_change(&api).await
}

/// The change is made, so an unavailable group must not turn its reply into an error.
async fn targets_after_change(api: &AdminApi) -> Result<Json<NotificationTargets>> {
    match api.services.notifications.event_counts().await {
        Ok(counts) => targets_with(api, counts).await,
        Err(error) => {
            let mut all = targets_with(api, BTreeMap::new()).await?;
            for target in &mut all.targets {
                target.problem = Some(format!("its events could not be counted: {error}"));
            }
            Ok(all)
        }
    }
}

/// List notification targets
#[utoipa::path(get, path = "/notification-targets", responses((status = 200, body = NotificationTargets)))]
pub async fn list_notification_targets(State(api): State<AdminApi>) -> Result<Json<NotificationTargets>> {
    targets_with(&api, api.services.notifications.event_counts().await?).await
}

async fn targets_with(
    api: &AdminApi,
    mut all_counts: BTreeMap<String, EventCounts>,
) -> Result<Json<NotificationTargets>> {
    let notifications = &api.services.notifications;
    let mut targets = Vec::new();
    for record in notifications.targets().await? {
        let counts = all_counts.remove(&record.name).unwrap_or_default();
        let (name, kind) = split_target_id(&record.name);
        // If the options cannot be decrypted, the target's problem says so.
        let broker = if is_broker_id(&record.name) { notifications.broker(&record).ok() } else { None };
        targets.push(NotificationTarget {
            name: name.to_owned(),
            kind: kind.to_owned(),
            arn: target_arn(&record.name),
            options: broker.map(|broker| broker.public_options()).unwrap_or_default(),
            id: record.name,
            url: record.url,
            waiting: counts.waiting,
            dropped: counts.dropped,
            problem: Some(counts.problem).filter(|problem| !problem.is_empty()),
        });
    }
    Ok(Json(NotificationTargets { targets }))
}

/// Remove a notification target
#[utoipa::path(
    delete, path = "/notification-targets/{name}",
    params(("name" = String, Path, description = "The name of a webhook, or `NAME:KIND` for a broker.")), responses((status = 204)),
)]
pub async fn remove_notification_target(State(api): State<AdminApi>, Path(name): Path<String>) -> Result<StatusCode> {
    api.services.notifications.remove_target(name).await?;
    Ok(StatusCode::NO_CONTENT)
}
