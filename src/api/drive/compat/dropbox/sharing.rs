//! `sharing/*`: share links, in Dropbox's format.

use axum::Json;
use axum::extract::State;
use onggi_cluster::id::LinkId;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::tree::{LinkRole, MemberRole};
use onggi_formats::reason::Reason;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::compat::dropbox::argument::{Argument, OwnDrive, at};
use crate::compat::dropbox::namespaces::Namespace;
use crate::compat::dropbox::route_error::{self, Result, RouteError, lookup, tag, tagged};
use crate::error::DriveError;
use crate::operations::links;
use crate::request::Origin;
use crate::router::DriveApi;
use crate::text_form;
use onggi_services::drive::actor::Actor;
use onggi_services::drive::shares::{LinkTerms, OwnedLink, ShareError};
use onggi_services::{Error, Secret};

const PAGE_LINKS: usize = 200;

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Settings {
    require_password: Option<bool>,
    link_password: Option<String>,
    expires: Option<String>,
    /// `viewer` or `editor`.
    access: Option<Tagged>,
    audience: Option<Tagged>,
    requested_visibility: Option<Tagged>,
    allow_download: Option<bool>,
}

#[derive(Deserialize)]
struct Tagged {
    #[serde(rename = ".tag")]
    tag: String,
}

#[derive(Deserialize)]
pub struct Create {
    path: String,
    #[serde(default)]
    settings: Option<Settings>,
}

#[derive(Deserialize)]
pub struct List {
    path: Option<String>,
    cursor: Option<String>,
    /// Whether to leave out links to the folders that the path is in.
    direct_only: Option<bool>,
}

#[derive(Deserialize)]
pub struct Modify {
    url: String,
    settings: Settings,
    #[serde(default)]
    remove_expiration: bool,
}

#[derive(Deserialize)]
pub struct Url {
    url: String,
}

pub async fn create(
    State(api): State<DriveApi>,
    Namespace(actor): Namespace,
    Origin(origin): Origin,
    Argument(arguments): Argument<Create>,
) -> Result<Json<Value>> {
    let actor = as_manager(&api, actor, "access_denied").await?;
    let at = at(&actor, &arguments.path).map_err(lookup("path"))?;
    let settings = arguments.settings.unwrap_or_default();
    let role = match tag_of(&settings.access) {
        Some("editor") => LinkRole::Edit,
        None | Some("viewer" | "default" | "max") => LinkRole::View,
        Some(_) => return Err(refused_settings()),
    };
    let created = api.shares().create(&actor, at, role, settings.terms(false)?).await;
    let shared = created.map_err(DriveError::from).map_err(lookup("path"))?;
    Ok(Json(link_metadata(&actor, &shared, &origin)))
}

pub async fn list(
    State(api): State<DriveApi>,
    Namespace(actor): Namespace,
    Origin(origin): Origin,
    Argument(arguments): Argument<List>,
) -> Result<Json<Value>> {
    let actor = as_manager(&api, actor, "permission_denied").await?;
    let mut entry_filter =
        arguments.path.as_deref().map(|path| at(&actor, path)).transpose().map_err(lookup("path"))?;
    let after = arguments.cursor.as_deref().map(links::link_id).transpose()?;
    let mut target_path = None;
    if arguments.direct_only != Some(true)
        && let Some(at) = entry_filter.take()
    {
        let found = api.drive().entry(&actor, at).await;
        target_path = Some(found.map_err(DriveError::from).map_err(lookup("path"))?.path);
    }
    let listed = api.shares().list(&actor, entry_filter, after, PAGE_LINKS).await;
    let page = listed.map_err(DriveError::from).map_err(lookup("path"))?;
    // A link to an entry in the trash has no metadata, and works again when the entry is restored.
    let existing = page.links.iter().filter(|shared| {
        let entry = shared.entry.as_ref();
        entry.is_some_and(|entry| target_path.as_ref().is_none_or(|path| is_within(path, &entry.path)))
    });
    let link_list: Vec<Value> = existing.map(|shared| link_metadata(&actor, shared, &origin)).collect();
    let mut response = json!({ "links": link_list, "has_more": page.next.is_some() });
    if let Some(next) = page.next {
        response["cursor"] = json!(links::id_text(next));
    }
    Ok(Json(response))
}

/// Whether `path` is `folder` or below it.
fn is_within(path: &str, folder: &str) -> bool {
    let below = path.strip_prefix(folder.trim_end_matches('/'));
    below.is_some_and(|below| below.is_empty() || below.starts_with('/'))
}

pub async fn modify(
    State(api): State<DriveApi>,
    Namespace(actor): Namespace,
    Origin(origin): Origin,
    Argument(arguments): Argument<Modify>,
) -> Result<Json<Value>> {
    let actor = as_manager(&api, actor, "shared_link_access_denied").await?;
    if arguments.settings.access.is_some() {
        return Err(refused_settings());
    }
    let link = link_id_from_url(&api, &arguments.url)?;
    let changed = api.shares().update(&actor, link, arguments.settings.terms(arguments.remove_expiration)?).await;
    let shared = changed.map_err(not_found)?;
    Ok(Json(link_metadata(&actor, &shared, &origin)))
}

pub async fn revoke(
    State(api): State<DriveApi>,
    Namespace(actor): Namespace,
    Argument(arguments): Argument<Url>,
) -> Result<Json<Value>> {
    let actor = as_manager(&api, actor, "shared_link_access_denied").await?;
    let link = link_id_from_url(&api, &arguments.url)?;
    api.shares().revoke(&actor, link).await.map_err(not_found)?;
    Ok(Json(Value::Null))
}

/// Returns the actor as the owner of the drive. In a space, only managers have links, and others get the error `denied`.
async fn as_manager(api: &DriveApi, actor: Actor, denied: &str) -> Result<Actor> {
    match api.drive().as_owner(actor, MemberRole::Manager).await {
        Err(Error::Refused(Refusal::RoleForbids)) => Err(RouteError::Tagged(tag(denied))),
        owner => Ok(owner?),
    }
}

/// Always refuses. In Onggi, shared folders are not part of their members' own trees, which is the only place where an
/// SDK looks for them (docs/files/sharing.md).
pub async fn share_folder(OwnDrive(_): OwnDrive) -> RouteError {
    RouteError::Tagged(tag("no_permission"))
}

impl Settings {
    /// Converts the settings to link terms. Restrictions that Onggi's links do not support are refused, because the
    /// link would give more access than requested.
    fn terms(self, without_expiry: bool) -> Result<LinkTerms> {
        let has_unsupported_restriction = !matches!(tag_of(&self.audience), None | Some("public"))
            || !matches!(tag_of(&self.requested_visibility), None | Some("public" | "password"))
            || self.allow_download == Some(false);
        let asks_password =
            self.require_password == Some(true) || tag_of(&self.requested_visibility) == Some("password");
        if has_unsupported_restriction || (asks_password && self.link_password.is_none()) {
            return Err(refused_settings());
        }
        let invalid_time = || {
            DriveError::invalid(
                Reason::InvalidExpiry { example: "2026-11-22T20:00:00Z" }
                    .message("`expires` must be a time like 2026-11-22T20:00:00Z"),
            )
        };
        let expires_ms = match self.expires {
            Some(text) => Some(Some(text_form::parse_time(&text).ok_or_else(invalid_time)?)),
            None => without_expiry.then_some(None),
        };
        let password = match self.link_password {
            Some(password) => Some(Some(Secret::new(password))),
            None => (self.require_password == Some(false)).then_some(None),
        };
        Ok(LinkTerms { expires_ms, password, downloads_max: None })
    }
}

fn tag_of(union: &Option<Tagged>) -> Option<&str> {
    union.as_ref().map(|union| union.tag.as_str())
}

fn refused_settings() -> RouteError {
    RouteError::Tagged(tagged("settings_error", tag("invalid_settings")))
}

/// Returns the ID of the link with this URL. Callers look it up among the links of the drive.
fn link_id_from_url(api: &DriveApi, url: &str) -> Result<LinkId> {
    let token = url.split(['?', '#']).next().and_then(|path| path.rsplit('/').next()).unwrap_or_default();
    api.shares().link_of(token).ok_or_else(|| RouteError::Tagged(tag("shared_link_not_found")))
}

fn not_found(error: ShareError) -> RouteError {
    match error {
        ShareError::Service(Error::Refused(Refusal::NoSuchLink)) => RouteError::Tagged(tag("shared_link_not_found")),
        error => RouteError::Other(error.into()),
    }
}

fn link_metadata(actor: &Actor, shared: &OwnedLink, origin: &str) -> Value {
    let mut metadata = match &shared.entry {
        Some(entry) => route_error::entry_metadata(actor, entry),
        None => json!({ ".tag": "file", "name": "" }),
    };
    let link = &shared.link;
    if let Some(fields) = metadata.as_object_mut() {
        fields.remove("path_display");
    }
    metadata["url"] = json!(links::url(shared, origin).unwrap_or_default());
    if let Some(expires_ms) = link.expires_ms {
        metadata["expires"] = json!(text_form::time_in_seconds(expires_ms));
    }
    let visibility = if link.password.is_some() { "password" } else { "public" };
    metadata["link_permissions"] = json!({
        "can_revoke": true,
        "resolved_visibility": tag(visibility),
        "requested_visibility": tag(visibility),
        "require_password": link.password.is_some(),
        "visibility_policies": [],
        "can_set_expiry": true,
        "can_remove_expiry": true,
        "allow_download": link.role != LinkRole::Drop,
        "can_allow_download": false,
        "can_disallow_download": false,
        "allow_comments": false,
        "team_restricts_comments": false,
    });
    metadata
}
