//! `mc admin config` and `mc admin service`.

use http::{HeaderValue, StatusCode};
use onggi_admin::host_message::HostQuestion;
use onggi_s3::error::{ErrorCode, S3Error};
use onggi_s3::reply::{self, Reply, ReplyBody};
use serde_json::json;

use crate::admin::{Call, empty_reply, json_reply};
use crate::fault::{MinioError, Result};
use crate::operator::subsystems::{self, Targets};
use crate::operator::{Peer, ServiceAction, without_scheme};
use crate::sealed;
use crate::setup::Webhook;
use crate::start::trial::Outcome;

/// Returns the targets that a request's text changes.
type Change = fn(&Targets, &str) -> Result<Targets, String>;

fn config_error(message: String) -> MinioError {
    MinioError::refused("XMinioConfigError", message)
}

fn unavailable(message: String) -> MinioError {
    S3Error::with_message(ErrorCode::ServiceUnavailable, message).into()
}

/// Fails unless most hosts of the list, this one included, have the same settings.
fn require_majority(peers: &[Peer], consequence: &str) -> Result<()> {
    let reasons: Vec<String> = peers.iter().filter_map(|peer| peer.process.clone().err()).collect();
    if reasons.len() * 2 > peers.len() {
        return Err(unavailable(format!("{consequence}: {}", reasons.join("; "))));
    }
    Ok(())
}

fn has_same_target(webhooks: &[Webhook], webhook: &Webhook) -> bool {
    webhooks.iter().any(|other| other.name == webhook.name && other.url == webhook.url && other.token == webhook.token)
}

impl Call<'_> {
    pub(super) async fn get_config(&self) -> Result<Reply> {
        self.caller.require_operator("ConfigUpdate")?;
        let operator = &self.endpoints.operator;
        let wanted = self.query.get("key").unwrap_or("");
        let text = subsystems::get(&operator.targets(), wanted, operator.trial.variables()).map_err(config_error)?;
        let sealed = sealed::seal(&self.secret, text.into_bytes()).await;
        let sealed = sealed.ok_or(S3Error::new(ErrorCode::InternalError))?;
        Ok(reply::with_body(StatusCode::OK, ReplyBody::Whole(sealed.into())))
    }

    pub(super) fn config_help(&self) -> Result<Reply> {
        self.caller.require_operator("ConfigUpdate")?;
        Ok(json_reply(&subsystems::help(self.query.get("subSys").unwrap_or("")).map_err(config_error)?))
    }

    pub(super) async fn change_config(&self, change: Change) -> Result<Reply> {
        self.caller.require_operator("ConfigUpdate")?;
        let text = sealed::open(&self.secret, &self.body).await.and_then(|bytes| String::from_utf8(bytes).ok());
        let text = text.ok_or_else(|| MinioError::invalid("The body is not encrypted with the caller's secret key"))?;
        let operator = &self.endpoints.operator;
        let _changing = operator.changing.lock().await;
        let peers = self.peers().await?;
        require_majority(&peers, "Nothing was changed, because too few machines answer")?;

        let changed = change(&operator.targets(), &text).map_err(config_error)?;
        let mut own = operator.store.targets();
        let before = operator.trial.run(&operator.inherited, &own, None).unwrap_or_default();
        own.extend(changed.clone());
        let after = operator.trial.run(&operator.inherited, &own, operator.check.get().copied());
        let after = after.map_err(|error| config_error(format!("{error:#}")))?;
        let mut warnings = after.warnings.clone();
        warnings.retain(|warning| !before.warnings.contains(warning));
        let is_unused_provider = |warning: &&String| {
            warning.starts_with("MINIO_IDENTITY_") && warning.contains("is ignored") && !warning.contains("SKIP_VERIFY")
        };
        if let Some(warning) = warnings.iter().find(is_unused_provider) {
            return Err(config_error(format!("Onggi could not use this identity provider: {warning}")));
        }
        let is_unused_broker =
            |warning: &&String| warning.starts_with("MINIO_NOTIFY_") && warning.contains(" is ignored: ");
        if let Some(warning) = warnings.iter().find(is_unused_broker) {
            return Err(config_error(format!("Onggi could not use this broker: {warning}")));
        }
        warnings.extend(subsystems::without_effect(&changed));

        // No start removes a target, so that happens first: if it fails, the call can be repeated.
        let notifications = &self.context.services.notifications;
        for target in notifications.targets().await? {
            let is_in = |outcome: &Outcome| {
                outcome.webhooks.iter().any(|webhook| webhook.name == target.name)
                    || outcome.brokers.iter().any(|broker| broker.id() == target.name)
            };
            if is_in(&before) && !is_in(&after) {
                notifications.remove_target(target.name.clone()).await?;
            }
        }
        // Brokers come before the settings too, because a cluster refuses them until all its machines are upgraded.
        for named in &after.brokers {
            if !before.brokers.contains(named) {
                notifications.set_broker(&named.name, &named.broker).await?;
            }
        }
        let stored = operator.merge(operator.store.new_entries(changed)).await;
        stored.map_err(|error| unavailable(format!("{error:#}")))?;
        for warning in &warnings {
            tracing::warn!("{warning}");
        }
        for webhook in &after.webhooks {
            if !has_same_target(&before.webhooks, webhook) {
                notifications.set_target(webhook.name.clone(), webhook.url.clone(), webhook.token.as_ref()).await?;
            }
        }
        require_majority(&operator.synchronize().await, "The change has not reached most machines yet")?;

        let mut reply = empty_reply()?;
        // Without this header, clients tell the operator to restart.
        if after.settings == operator.running_settings() {
            reply.headers_mut().insert("x-minio-config-applied", HeaderValue::from_static("true"));
        }
        Ok(reply)
    }

    /// Exchanges settings with the other hosts of the list. Fails if the cluster has machines beyond the list, because
    /// the call would miss them.
    async fn peers(&self) -> Result<Vec<Peer>> {
        let peers = self.endpoints.operator.synchronize().await;
        let machines = self.context.system.ask_hosts(HostQuestion::Status).await;
        if machines.iter().filter(|machine| machine.is_up).count() > peers.len() + 1 {
            return Err(MinioError::not_implemented("This call, in a cluster with machines that joined by a token,"));
        }
        Ok(peers)
    }

    pub(super) async fn service(&self) -> Result<Reply> {
        let name = self.parameter("action")?;
        let (action, permission) = match name {
            "restart" => (ServiceAction::Restart, "ServiceRestart"),
            "stop" => (ServiceAction::Stop, "ServiceStop"),
            _ => return Err(MinioError::not_implemented("An action other than restart and stop")),
        };
        self.caller.require_operator(permission)?;
        let is_dry_run = self.query.get("dry-run") == Some("true");
        let operator = &self.endpoints.operator;
        let mut results = vec![json!({"host": operator.server})];
        let mut failures = Vec::new();
        for peer in self.peers().await? {
            let outcome =
                if is_dry_run { peer.process.clone().map(drop) } else { operator.request_of(&peer, action).await };
            let mut result = json!({"host": without_scheme(&peer.origin)});
            if let Err(why) = outcome {
                result["err"] = json!(why);
                failures.push(why);
            }
            results.push(result);
        }
        if !is_dry_run {
            // The node finishes the requests in progress, so this response is still sent.
            operator.request(action);
        }
        if self.query.get("type") == Some("2") {
            return Ok(json_reply(&json!({"action": name, "dryRun": is_dry_run, "results": results})));
        }
        // The older API has no body, so the log is the only place for the machines that were missed.
        for why in failures {
            tracing::warn!(why, action = name, "a machine has not followed `mc admin service`");
        }
        empty_reply()
    }
}
