//! Nextcloud's sharing API, mapped to the drive's links and members (docs/files/sharing.md). This module assigns
//! numbers to links, and responds in JSON or XML.
//!
//! Invariant: a setting that Onggi's links do not have is refused, unless it is empty or off.

mod people;
mod spaces;

use std::collections::HashMap;

use axum::Json;
use axum::extract::{Path, Request, State};
use axum::response::{IntoResponse, Response};
use http::header::{ACCEPT, CONTENT_TYPE};
use http::{Method, StatusCode};
use onggi_cluster::id::LinkId;
use onggi_cluster::metadata::tree::LinkRole;
use onggi_cluster::metadata::tree::command::At;
use onggi_formats::http::xml_writer::XmlWriter;
use onggi_observability::access;
use onggi_services::Secret;
use onggi_services::drive::actor::Actor;
use onggi_services::drive::entries::Entry;
use onggi_services::drive::name;
use onggi_services::drive::shares::{LinkTerms, OwnedLink};
use onggi_web_middleware::headers::private;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::compat::webdav::mounts::{EntryHome, Mounts};
use crate::compat::webdav::{XML, actor, error_response, forbidden, not_allowed, not_implemented};
use crate::error::{DriveError, Result};
use crate::operations::links::url;
use crate::router::DriveApi;
use crate::{file_metadata, request, text_form};

/// The type of share that is a public link.
pub const BY_LINK: u8 = 3;
/// The type of share that is a user who is a member.
pub const WITH_USER: u8 = 0;
/// The type of share with a Nextcloud group, which is a team in Onggi.
pub const WITH_TEAM: u8 = 1;
const READ: u32 = 1;
const UPDATE: u32 = 2;
const CREATE: u32 = 4;
const DELETE: u32 = 8;
const PAGE: usize = 1000;
const LISTED_MAX: usize = 10_000;
const MISSING_SETTINGS: [&str; 5] = ["label", "note", "hideDownload", "sendPasswordByTalk", "attributes"];

#[derive(Deserialize)]
pub struct Address {
    version: String,
    number: Option<String>,
}

#[derive(Clone)]
struct ShareCall<'a> {
    api: &'a DriveApi,
    /// The user, as an actor in their own drive.
    user: &'a Actor,
    /// The user, or the team space in whose name they act.
    actor: Actor,
    home: EntryHome,
    origin: &'a str,
    /// The fields of the query and the body.
    fields: &'a HashMap<String, String>,
}

pub async fn handle(State(api): State<DriveApi>, Path(address): Path<Address>, request: Request) -> Response {
    let wants_json = request.uri().query().is_some_and(|query| query.split('&').any(|pair| pair == "format=json"))
        || request::text(request.headers(), ACCEPT.as_str()).is_some_and(|accept| accept.contains("application/json"));
    let is_first_version = address.version == "v1.php";
    let (status, meta, data) = match Box::pin(run(&api, address.number.as_deref(), request)).await {
        Ok(data) => {
            let code = if is_first_version { 100 } else { 200 };
            (StatusCode::OK, json!({ "status": "ok", "statuscode": code, "message": "OK" }), data)
        }
        Err(error) if error.status == StatusCode::UNAUTHORIZED || error.retry_after.is_some() => {
            return error_response(error);
        }
        Err(error) => {
            access::note_error_code(error.code);
            let meta = json!({ "status": "failure", "statuscode": error.status.as_u16(), "message": error.message });
            (if is_first_version { StatusCode::OK } else { error.status }, meta, json!([]))
        }
    };
    if wants_json {
        return private((status, Json(json!({ "ocs": { "meta": meta, "data": data } }))).into_response());
    }
    let mut xml = XmlWriter::document();
    xml.nest("ocs", |xml| {
        write(xml, "meta", &meta);
        write(xml, "data", &data);
    });
    private((status, [(CONTENT_TYPE, XML)], xml.finish()).into_response())
}

fn write(xml: &mut XmlWriter, name: &str, value: &Value) {
    match value {
        Value::Object(fields) => xml.nest(name, |xml| fields.iter().for_each(|(name, value)| write(xml, name, value))),
        Value::Array(elements) => xml.nest(name, |xml| elements.iter().for_each(|value| write(xml, "element", value))),
        value => xml.text(name, &text(value)),
    }
}

fn text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Null => String::new(),
        other => other.to_string(),
    }
}

async fn run(api: &DriveApi, number: Option<&str>, request: Request) -> Result<Value> {
    let (head, body) = request.into_parts();
    let user = actor(api, &head).await?;
    // A browser that knows the app password would send it with a form of any site, but not with this header.
    if head.method != Method::GET && !head.headers.contains_key("ocs-apirequest") {
        return Err(forbidden("the header OCS-APIRequest is missing"));
    }
    let body = request::document(body).await?;
    let mut fields = request::query::<HashMap<String, String>>(&head.uri)?;
    if request::content_type(&head.headers).is_some_and(|kind| kind.starts_with("application/json")) {
        let document: Map<String, Value> = request::parse(&body)?;
        fields.extend(document.into_iter().map(|(name, value)| (name, text(&value))));
    } else {
        fields.extend(form_urlencoded::parse(&body).into_owned());
    }
    let origin = request::origin(&head.uri, &head.headers);
    let mut call =
        ShareCall { api, user: &user, actor: user.clone(), home: EntryHome::Own, origin: &origin, fields: &fields };
    if let Some(number) = number {
        call = call.follow_number(number).await?;
        if let Some(member) = call.find_member(number).await? {
            return call.handle_member(&head.method, member).await;
        }
    }
    match (head.method.as_str(), number) {
        ("GET", None) if head.uri.path().ends_with("/sharees") => call.sharees().await,
        ("GET", None) if call.is_set("shared_with_me") => call.list_received().await,
        ("GET", None) => match call.follow_path().await? {
            Some((target, Some(at))) => Ok(target.list(Some(at)).await?.into()),
            Some((_, None)) => call.list_everywhere().await,
            None => Ok(json!([])),
        },
        ("POST", None) => match call.follow_path().await? {
            Some((target, Some(at))) => target.create(at).await,
            Some((_, None)) => Err(DriveError::invalid("`path` is missing")),
            None => Err(forbidden("only its owner, or a manager of its team space, can share this")),
        },
        ("GET", Some(number)) => Ok(call.link_json(&call.find(number).await?).into_iter().collect()),
        ("PUT", Some(number)) => call.update(call.find(number).await?).await,
        ("DELETE", Some(number)) => {
            api.shares().revoke(&call.actor, call.find(number).await?.link.link).await?;
            Ok(json!([]))
        }
        _ => Err(not_allowed("shares take GET and POST; one share takes GET, PUT and DELETE")),
    }
}

/// Returns the number by which Nextcloud's API identifies a link. Apps store it as a signed 32-bit number.
fn number_of(link: LinkId) -> u32 {
    (u128::from_be_bytes(link.0) >> 97) as u32
}

fn too_many_shares() -> DriveError {
    DriveError::conflict("too_many_entries", format!("there are more than {LISTED_MAX} shares: use the web page"))
}

impl ShareCall<'_> {
    fn field(&self, name: &str) -> Option<&str> {
        self.fields.get(name).map(String::as_str)
    }

    fn is_set(&self, name: &str) -> bool {
        self.field(name).is_some_and(|value| !["", "false", "0", "[]", "null"].contains(&value))
    }

    fn at(&self) -> Result<Option<At>> {
        let path = self.field("path").map(|path| name::tree_path(&format!("/{}", path.trim_matches('/'))));
        Ok(path.transpose()?.map(At::Path))
    }

    fn mounts(&self) -> Mounts<'_> {
        Mounts { api: self.api, user: self.user }
    }

    async fn find(&self, number: &str) -> Result<OwnedLink> {
        let gone = || DriveError::not_found("there is no such share");
        let number: u32 = number.parse().map_err(|_| gone())?;
        let after = (u128::from(number) << 97).checked_sub(1).map(|id| LinkId(id.to_be_bytes()));
        let mut links = self.api.shares().list(&self.actor, None, after, 2).await?.links;
        links.retain(|shared| number_of(shared.link.link) == number);
        if links.len() > 1 {
            return Err(DriveError::conflict("conflict", "two links have this number: use the web page"));
        }
        links.pop().ok_or_else(gone)
    }

    async fn list(&self, at: Option<At>) -> Result<Vec<Value>> {
        let (entry_filter, folder) = match at {
            Some(at) if self.is_set("subfiles") => (None, Some(self.api.drive().entry(&self.actor, at).await?.path)),
            entry_filter => (entry_filter, None),
        };
        let is_wanted = |entry: &Entry| {
            let parent = entry.path.rsplit_once('/').filter(|(_, name)| !name.is_empty());
            folder
                .as_ref()
                .is_none_or(|folder| parent.is_some_and(|(parent, _)| parent == folder.trim_end_matches('/')))
        };
        let mut shares = self.list_members(entry_filter.clone(), is_wanted).await?;
        let mut after = None;
        for _ in 0..LISTED_MAX / PAGE {
            let page = self.api.shares().list(&self.actor, entry_filter.clone(), after, PAGE).await?;
            let wanted = page.links.iter().filter(|shared| shared.entry.as_ref().is_some_and(is_wanted));
            shares.extend(wanted.filter_map(|shared| self.link_json(shared)));
            after = page.next;
            if after.is_none() {
                return Ok(shares);
            }
        }
        Err(too_many_shares())
    }

    async fn create(&self, at: At) -> Result<Value> {
        match self.field("shareType").and_then(|kind| kind.parse().ok()) {
            Some(BY_LINK) => {}
            Some(kind @ (WITH_USER | WITH_TEAM)) => return self.add_member(at, kind == WITH_TEAM).await,
            _ => return Err(not_implemented("files can only be shared by a link, or with users and groups")),
        }
        let created =
            self.api.shares().create(&self.actor, at, self.role()?.unwrap_or(LinkRole::View), self.terms()?).await?;
        Ok(self.link_json(&created).unwrap_or_default())
    }

    async fn update(&self, shared: OwnedLink) -> Result<Value> {
        if self.role()?.is_some_and(|role| role != shared.link.role) {
            return Err(not_implemented("what a link allows cannot be changed: make another link on the web page"));
        }
        let changed = self.api.shares().update(&self.actor, shared.link.link, self.terms()?).await?;
        Ok(self.link_json(&changed).unwrap_or_default())
    }

    fn role(&self) -> Result<Option<LinkRole>> {
        let Some(bits) = self.field("permissions").filter(|bits| !["", "-1"].contains(bits)) else {
            let role = if self.is_set("publicUpload") { LinkRole::Edit } else { LinkRole::View };
            return Ok(self.field("publicUpload").map(|_| role));
        };
        let bits: u32 = bits.parse().map_err(|_| DriveError::invalid("`permissions` must be a number"))?;
        match (bits & READ != 0, bits & (UPDATE | CREATE) != 0) {
            (true, false) => Ok(Some(LinkRole::View)),
            (true, true) => Ok(Some(LinkRole::Edit)),
            (false, true) => Ok(Some(LinkRole::Drop)),
            (false, false) => Err(DriveError::invalid("a link must allow reading or uploading")),
        }
    }

    /// Returns the link's limits from the request's fields. An empty value removes a limit.
    fn terms(&self) -> Result<LinkTerms> {
        if let Some(name) = MISSING_SETTINGS.iter().find(|name| self.is_set(name)) {
            return Err(not_implemented(&format!("links have no setting `{name}`")));
        }
        let end_of = |day: &str| {
            let end = day.get(..10).and_then(|day| text_form::parse_time(&format!("{day}T23:59:59Z")));
            end.ok_or_else(|| DriveError::invalid("`expireDate` must be a day like 2026-11-22"))
        };
        let optional_field = |name| self.field(name).map(|value| Some(value).filter(|value| !value.is_empty()));
        Ok(LinkTerms {
            expires_ms: optional_field("expireDate").map(|day| day.map(end_of).transpose()).transpose()?,
            password: optional_field("password")
                .map(|password| password.map(|password| Secret::new(password.to_owned()))),
            downloads_max: None,
        })
    }

    /// Returns a link as JSON, or `None` if its entry is in the trash or gone.
    fn link_json(&self, shared: &OwnedLink) -> Option<Value> {
        let link = &shared.link;
        let entry = shared.entry.as_ref()?;
        let permissions = match link.role {
            LinkRole::View => READ,
            LinkRole::Edit if entry.record.is_folder() => READ | UPDATE | CREATE,
            LinkRole::Edit => READ | UPDATE,
            LinkRole::Drop => CREATE,
        };
        let day = |ms| format!("{} 00:00:00", text_form::time(ms).split('T').next().unwrap_or_default());
        // Clients take any text here to mean that there is a password.
        let password = link.password.as_ref().map(|_| "redacted");
        let share = json!({
            "id": number_of(link.link).to_string(),
            "share_type": BY_LINK,
            "permissions": permissions,
            "stime": link.created_ms / 1000,
            "expiration": link.expires_ms.map(day),
            "token": shared.token.as_ref().map(|token| token.expose()),
            "url": url(shared, self.origin),
            "share_with": password,
            "password": password,
        });
        Some(self.with_entry(share, entry))
    }

    /// Adds the fields that all types of shares have.
    fn with_entry(&self, mut share: Value, entry: &Entry) -> Value {
        // `uid_owner` is who shares. Clients let only that user change the share.
        let user = &self.user.principal.name;
        let owner = &self.actor.principal.name;
        let path = self.home.dav_path(&entry.path);
        let file_id = self.home.file_id(entry);
        let (kind, media_type) = if entry.record.is_folder() {
            ("folder", "httpd/unix-directory")
        } else {
            ("file", file_metadata::media_type(None, &entry.path))
        };
        let common = json!({
            "uid_owner": user,
            "displayname_owner": user,
            "uid_file_owner": owner,
            "displayname_file_owner": owner,
            "can_edit": true,
            "can_delete": true,
            "path": path,
            "file_target": path,
            "item_type": kind,
            "mimetype": media_type,
            "item_source": file_id,
            "file_source": file_id,
            "label": "",
            "note": "",
            "hide_download": 0,
        });
        for (name, value) in common.as_object().into_iter().flatten() {
            share[name] = value.clone();
        }
        share
    }
}
