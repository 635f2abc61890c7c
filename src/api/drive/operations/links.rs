//! `/links/*`: share links, as their creator manages them.

use axum::Json;
use axum::extract::State;
use onggi_cluster::id::LinkId;
use onggi_cluster::metadata::tree::LinkRole;
use onggi_formats::reason::Reason;
use serde::{Deserialize, Deserializer, Serialize};
use utoipa::ToSchema;

use crate::entry_json::Done;
use crate::error::{DriveError, Result};
use crate::request::{Document, EntryReference, ManagedDrive, Origin, SpaceRoot};
use crate::router::DriveApi;
use crate::text_form;
use onggi_services::Secret;
use onggi_services::drive::shares::{LinkTerms, OwnedLink};

const PAGE_LINKS: usize = 1000;

/// `view`: list and download. `edit`: also upload. `drop`: only upload, without seeing any files.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    #[default]
    View,
    Edit,
    Drop,
}

/// In an update, omitted fields stay unchanged, and `null` removes a restriction.
#[derive(Deserialize, ToSchema)]
struct Terms {
    #[serde(default, deserialize_with = "deserialize_nullable")]
    #[schema(value_type = Option<String>, format = DateTime)]
    expires: Option<Option<String>>,
    #[serde(default, deserialize_with = "deserialize_nullable")]
    #[schema(value_type = Option<String>)]
    password: Option<Option<String>>,
    #[serde(default, deserialize_with = "deserialize_nullable")]
    #[schema(value_type = Option<u64>)]
    max_downloads: Option<Option<u64>>,
}

#[derive(Deserialize, ToSchema)]
#[schema(as = CreateLink)]
pub struct Create {
    #[serde(flatten)]
    entry: EntryReference,
    #[serde(default)]
    role: Role,
    #[serde(flatten)]
    terms: Terms,
}

#[derive(Deserialize, ToSchema)]
#[schema(as = UpdateLink)]
pub struct Update {
    id: String,
    #[serde(flatten)]
    terms: Terms,
}

/// Without `path` and `id`, all links are listed.
#[derive(Deserialize, ToSchema)]
#[schema(as = ListLinks)]
pub struct List {
    #[serde(flatten)]
    entry: EntryReference,
    cursor: Option<String>,
    #[schema(default = json!(PAGE_LINKS))]
    limit: Option<usize>,
}

#[derive(Deserialize, ToSchema)]
#[schema(as = RevokeLink)]
pub struct Revoke {
    id: String,
}

#[derive(Serialize, ToSchema)]
pub struct LinkPage {
    links: Vec<LinkJson>,
    /// `null` on the last page.
    cursor: Option<String>,
}

#[derive(Serialize, ToSchema)]
pub struct LinkJson {
    id: String,
    /// `null` if the master key under which the link was created is lost.
    url: Option<String>,
    /// `null` if the entry was deleted or is in the trash.
    path: Option<String>,
    role: Role,
    #[schema(format = DateTime)]
    created: String,
    #[schema(format = DateTime)]
    expires: Option<String>,
    has_password: bool,
    downloads: u64,
    max_downloads: Option<u64>,
}

/// Create a link
#[utoipa::path(
    post, path = "/links/create", tag = "links", operation_id = "create_link", params(SpaceRoot), request_body = Create,
    responses((status = 200, description = "The link.", body = LinkJson)),
)]
pub async fn create(
    State(api): State<DriveApi>,
    ManagedDrive(actor): ManagedDrive,
    Origin(origin): Origin,
    Document(arguments): Document<Create>,
) -> Result<Json<LinkJson>> {
    let created = api
        .shares()
        .create(&actor, arguments.entry.at()?, arguments.role.into(), arguments.terms.into_link_terms()?)
        .await?;
    Ok(Json(LinkJson::new(&created, &origin)))
}

/// List all links, or those of one entry
#[utoipa::path(
    post, path = "/links/list", tag = "links", operation_id = "list_links", params(SpaceRoot), request_body = List,
    responses((status = 200, description = "A page of links.", body = LinkPage)),
)]
pub async fn list(
    State(api): State<DriveApi>,
    ManagedDrive(actor): ManagedDrive,
    Origin(origin): Origin,
    Document(arguments): Document<List>,
) -> Result<Json<LinkPage>> {
    let lists_all = arguments.entry.path.is_none() && arguments.entry.id.is_none();
    let of = if lists_all { None } else { Some(arguments.entry.at()?) };
    let after = arguments.cursor.as_deref().map(link_id).transpose()?;
    let page = api.shares().list(&actor, of, after, arguments.limit.unwrap_or(PAGE_LINKS)).await?;
    let links = page.links.iter().map(|link| LinkJson::new(link, &origin)).collect();
    Ok(Json(LinkPage { links, cursor: page.next.map(id_text) }))
}

/// Change the expiry, password or download limit of a link
#[utoipa::path(
    post, path = "/links/update", tag = "links", operation_id = "update_link", params(SpaceRoot), request_body = Update,
    responses((status = 200, description = "The link.", body = LinkJson)),
)]
pub async fn update(
    State(api): State<DriveApi>,
    ManagedDrive(actor): ManagedDrive,
    Origin(origin): Origin,
    Document(arguments): Document<Update>,
) -> Result<Json<LinkJson>> {
    let changed = api.shares().update(&actor, link_id(&arguments.id)?, arguments.terms.into_link_terms()?).await?;
    Ok(Json(LinkJson::new(&changed, &origin)))
}

/// Revoke a link
#[utoipa::path(
    post, path = "/links/revoke", tag = "links", operation_id = "revoke_link", params(SpaceRoot), request_body = Revoke,
    responses((status = 200, description = "The link was revoked.", body = Done)),
)]
pub async fn revoke(
    State(api): State<DriveApi>,
    ManagedDrive(actor): ManagedDrive,
    Document(arguments): Document<Revoke>,
) -> Result<Json<Done>> {
    api.shares().revoke(&actor, link_id(&arguments.id)?).await?;
    Ok(Json(Done {}))
}

impl Terms {
    fn into_link_terms(self) -> Result<LinkTerms> {
        let invalid_time = || {
            DriveError::invalid(
                Reason::InvalidExpiry { example: "2026-11-22T20:00:00Z" }
                    .message("`expires` must be a time like 2026-11-22T20:00:00Z"),
            )
        };
        let expires_ms = match self.expires {
            Some(Some(text)) => Some(Some(text_form::parse_time(&text).ok_or_else(invalid_time)?)),
            unset => unset.map(|_| None),
        };
        Ok(LinkTerms {
            expires_ms,
            password: self.password.map(|password| password.map(Secret::new)),
            downloads_max: self.max_downloads,
        })
    }
}

impl LinkJson {
    fn new(shared: &OwnedLink, origin: &str) -> Self {
        let link = &shared.link;
        Self {
            id: id_text(link.link),
            url: url(shared, origin),
            path: shared.entry.as_ref().map(|entry| entry.path.clone()),
            role: link.role.into(),
            created: text_form::time(link.created_ms),
            expires: link.expires_ms.map(text_form::time),
            has_password: link.password.is_some(),
            downloads: link.downloads,
            max_downloads: link.downloads_max,
        }
    }
}

impl From<Role> for LinkRole {
    fn from(role: Role) -> Self {
        match role {
            Role::View => Self::View,
            Role::Edit => Self::Edit,
            Role::Drop => Self::Drop,
        }
    }
}

impl From<LinkRole> for Role {
    fn from(role: LinkRole) -> Self {
        match role {
            LinkRole::View => Self::View,
            LinkRole::Edit => Self::Edit,
            LinkRole::Drop => Self::Drop,
        }
    }
}

/// Returns a link's URL, or `None` if the master key under which the link was created is lost.
pub fn url(shared: &OwnedLink, origin: &str) -> Option<String> {
    shared.token.as_ref().map(|token| format!("{origin}/s/{}", token.expose()))
}

pub fn id_text(link: LinkId) -> String {
    hex::encode(link.0)
}

pub fn link_id(text: &str) -> Result<LinkId> {
    let mut id = LinkId([0; 16]);
    hex::decode_to_slice(text, &mut id.0).map_err(|_| DriveError::not_found("there is no such link"))?;
    Ok(id)
}

/// Distinguishes `null` from a missing field.
fn deserialize_nullable<'de, T: Deserialize<'de>, D: Deserializer<'de>>(
    deserializer: D,
) -> std::result::Result<Option<Option<T>>, D::Error> {
    Option::deserialize(deserializer).map(Some)
}
