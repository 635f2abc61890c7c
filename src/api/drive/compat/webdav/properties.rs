//! PROPFIND and PROPPATCH: the properties of WebDAV and of Nextcloud, which are computed, and those that clients store.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use futures::stream::{BoxStream, TryChunksError};
use futures::{StreamExt, TryStreamExt, stream};
use http::StatusCode;
use http::header::CONTENT_TYPE;
use onggi_cluster::id::{EntryId, UserId};
use onggi_cluster::metadata::limits::DAV_PROPERTIES_BYTES;
use onggi_cluster::metadata::tree::command::At;
use onggi_cluster::metadata::tree::dav::{DavLock, DavProperty, DavRecord};
use onggi_cluster::metadata::tree::{EntryKind, MemberRole, RevisionRecord, TreePath};
use onggi_formats::http::timestamp::{http_date, parse_http_date};
use onggi_formats::percent::segment;
use onggi_services::Error;
use onggi_services::drive::activity::{STAR, has_star_of};
use onggi_services::drive::entries::Entry;
use onggi_services::drive::feed::ChildrenPages;
use onggi_services::drive::thumbnails::ThumbnailSupport;
use onggi_web_middleware::html::escaped;

use crate::compat::webdav::below::{self, LISTED_MAX, WalkRoot};
use crate::compat::webdav::document::{DAV, Node};
use crate::compat::webdav::locks::{self, ChangeKind};
use crate::compat::webdav::mounts::{EntryHome, VirtualFolder};
use crate::compat::webdav::shares::{BY_LINK, WITH_TEAM, WITH_USER};
use crate::compat::webdav::{ATTEMPTS_MAX, DavRequest, XML, overloaded, upload};
use crate::error::{DriveError, Result};
use crate::{file_metadata, request, text_form};

pub const FINITE_DEPTH: &str = "propfind_finite_depth";
pub const OWNCLOUD: &str = "http://owncloud.org/ns";
pub const NEXTCLOUD: &str = "http://nextcloud.org/ns";
/// Clients cannot store properties in these namespaces.
const COMPUTED: [&str; 3] = [DAV, OWNCLOUD, NEXTCLOUD];
/// The start of a multistatus document. The iOS app finds properties by these prefixes, and not by their namespaces.
pub const BEGIN: &str = concat!(
    r#"<?xml version="1.0" encoding="UTF-8"?><d:multistatus xmlns:d="DAV:" xmlns:oc="http://owncloud.org/ns""#,
    r#" xmlns:nc="http://nextcloud.org/ns">"#
);
pub const END: &str = "</d:multistatus>";
/// The limit for all property names in one request, because they are repeated for each entry.
const NAMES_BYTES_MAX: usize = 8 << 10;
const ENTRIES_PER_CHUNK: usize = 16;
/// The properties that are returned if the request names none.
const DEFAULT_PROPERTIES: [&str; 9] = [
    "lockdiscovery",
    "supportedlock",
    "resourcetype",
    "displayname",
    "getcontentlength",
    "getcontenttype",
    "getetag",
    "getlastmodified",
    "creationdate",
];
/// The two properties that set a file's modification time. Both take an HTTP date, and Nextcloud's also takes seconds.
const WINDOWS_DATE: (&str, &str) = ("urn:schemas-microsoft-com:", "Win32LastModifiedTime");
const NEXTCLOUD_DATE: (&str, &str) = (DAV, "lastmodified");
/// Nextcloud's number for unlimited free space.
pub const UNLIMITED: i64 = -3;

/// Namespace and local name.
pub type Name = (String, String);

/// Renders entries with the properties that a request asks for.
pub struct PropfindRenderer {
    base: String,
    user: UserId,
    user_name: String,
    /// The requested properties. `None` means the default ones that the entry has.
    names: Option<Vec<Name>>,
    has_values: bool,
    /// The remaining quota, as it is reported to the client.
    available_bytes: Option<String>,
    /// Everything that counts towards the quota. Clients add `available_bytes` to it, and show the sum as the quota.
    used_bytes: Option<u64>,
    /// Whether the request is inside a team space. The reported quota is then that of the space.
    is_in_space: bool,
    /// The size of everything that others share with the user. Sync clients show the size of the root as the amount
    /// that they are about to download.
    shared_bytes: u64,
    locks: Vec<DavLock>,
    /// Whether `locks` are those of the user's own drive, which do not apply to shares.
    has_own_locks: bool,
    previews: ThumbnailSupport,
    with_links: HashSet<EntryId>,
    with_members: HashSet<EntryId>,
    with_teams: HashSet<EntryId>,
}

fn head(entry: &Entry) -> Option<&RevisionRecord> {
    match &entry.record.kind {
        EntryKind::File(file) => Some(&file.head),
        EntryKind::Folder(_) => None,
    }
}

/// Returns a number that changes with the contents of a file, or with anything below a folder.
pub fn state(entry: &Entry) -> u64 {
    match &entry.record.kind {
        EntryKind::File(file) => file.head.rev,
        EntryKind::Folder(folder) => folder.subtree_seq,
    }
}

/// Returns an entry's ETag. It includes a time, to distinguish it from ETags of other drives, and of a drive that was
/// restored from a backup. It is short, because some clients have little space for the `If` header. A file keeps its
/// ETag in another drive, so that sync clients neither download it again nor see a conflict.
pub fn etag(entry: &Entry) -> String {
    let record = &entry.record;
    let time_ms = head(entry).map_or(record.created_ms, |head| head.modified_ms);
    let (id, number) = head(entry).map_or((record.id, state(entry)), |head| head.first_numbers(record.id));
    format!("\"{time_ms:x}-{:x}-{number:x}\"", id.0)
}

/// Returns whether a list of ETags contains the entry's ETag.
pub fn matches_etag(entry: &Entry, tags: &str) -> bool {
    tags.split(',').any(|tag| tag.trim().trim_matches('"') == etag(entry).trim_matches('"'))
}

pub fn modified_ms(entry: &Entry) -> u64 {
    head(entry).map_or(entry.record.created_ms, |head| head.client_modified_ms.unwrap_or(head.modified_ms))
}

pub fn checksum(entry: &Entry) -> Option<String> {
    head(entry).filter(|head| head.etag.parts.is_none()).map(|head| format!("MD5:{}", hex::encode(head.etag.md5)))
}

pub fn encoded(path: &str) -> String {
    path.split('/').map(|name| segment(name).to_string()).collect::<Vec<_>>().join("/")
}

/// Reads the body of a PROPFIND. Returns the names that it asks for, if any, and whether it wants their values.
pub async fn requested_properties(body: Body) -> Result<(Option<Vec<Name>>, bool)> {
    let document = request::document(body).await?;
    let propfind = (!document.trim_ascii().is_empty()).then(|| Node::parse(&document, "propfind")).transpose()?;
    let has_values = propfind.as_ref().is_none_or(|propfind| propfind.child("propname").is_none());
    Ok((propfind.as_ref().map_or(Ok(None), names_in)?, has_values))
}

/// Returns the names in the `prop` of an element.
pub fn names_in(parent: &Node) -> Result<Option<Vec<Name>>> {
    parent.child("prop").map(|prop| distinct_names(prop.children.iter())).transpose()
}

/// Returns whether the client is from Nextcloud or ownCloud. Only these clients understand `UNLIMITED`; GNOME would
/// show it as 18 exabytes.
fn is_nextcloud_client(request: &DavRequest<'_>) -> bool {
    let agent = request.header("user-agent").unwrap_or("").to_ascii_lowercase();
    ["mirall", "nextcloud", "owncloud"].iter().any(|name| agent.contains(name))
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Depth {
    Zero,
    One,
    Infinity,
}

fn depth(request: &DavRequest<'_>) -> Result<Depth> {
    match request.header("depth").map(str::to_ascii_lowercase).as_deref() {
        Some("0") => Ok(Depth::Zero),
        Some("1") => Ok(Depth::One),
        Some("infinity") | None => Ok(Depth::Infinity),
        Some(_) => Err(DriveError::invalid("Depth must be 0, 1 or infinity")),
    }
}

/// Fails if a request with `Depth: infinity` would list too many entries.
fn check_count(own: u64, shares: &[WalkRoot]) -> Result<()> {
    let count = own + shares.iter().map(|root| below::count(&root.entry)).sum::<u64>();
    let message = format!("Depth: infinity lists up to {LISTED_MAX} entries, and here are {count}: use Depth: 1");
    if count <= LISTED_MAX { Ok(()) } else { Err(DriveError::new(StatusCode::FORBIDDEN, FINITE_DEPTH, message)) }
}

type Texts = BoxStream<'static, onggi_services::Result<String>>;

pub async fn find(request: &DavRequest<'_>, base: &str, path: TreePath, body: Body) -> Result<Response> {
    let mut renderer = PropfindRenderer::new(request, base, requested_properties(body).await?).await?;
    let mut entry = request.existing(&path).await?;
    let depth = if entry.record.is_folder() { depth(request)? } else { Depth::Zero };
    let home = request.home();
    let wants_stored = renderer.wants_stored(&home);
    let stored =
        if wants_stored { request.drive.dav(&request.actor, entry.record.id).await? } else { DavRecord::default() };
    let index = if path.is_empty() && request.mount.is_none() { request.mounts.index().await? } else { None };
    renderer.shared_bytes = index.as_ref().map_or(0, |index| index.entry.record.totals().bytes);
    if depth == Depth::Zero {
        index.iter().for_each(|index| index.add_to(&mut entry));
        return Ok(multistatus(format!("{BEGIN}{}{END}", renderer.render(&entry, &home, &stored)).into()));
    }
    let renderer = Arc::new(renderer);
    let recursive = depth == Depth::Infinity;
    let (mut folder, pages) = request.drive.children(&request.actor, entry.record.id, recursive, wants_stored).await?;
    let shares = if recursive && index.is_some() { WalkRoot::shares(request.mounts, "/").await? } else { Vec::new() };
    if recursive {
        check_count(below::count(&folder), &shares)?;
    }
    index.iter().for_each(|index| index.add_to(&mut folder));
    let mut parts = vec![text(renderer.render(&folder, &home, &stored))];
    if let Some(index) = &index {
        parts.push(render_index(request, &renderer, index, if recursive { depth } else { Depth::Zero }, shares));
    }
    parts.push(render_pages(renderer, home, pages));
    Ok(streamed(parts))
}

pub async fn find_in_index(
    request: &DavRequest<'_>,
    base: &str,
    index: &VirtualFolder,
    body: Body,
) -> Result<Response> {
    let renderer = Arc::new(PropfindRenderer::new(request, base, requested_properties(body).await?).await?);
    let depth = depth(request)?;
    let shares =
        if depth == Depth::Infinity { WalkRoot::shares(request.mounts, &index.entry.path).await? } else { Vec::new() };
    check_count(0, &shares)?;
    Ok(streamed(vec![render_index(request, &renderer, index, depth, shares)]))
}

/// Renders a virtual folder and its members. If the depth is infinity, `shares` are all shares below it. They are
/// listed without their locks and stored properties, which are in the trees of others.
fn render_index(
    request: &DavRequest<'_>,
    renderer: &Arc<PropfindRenderer>,
    index: &VirtualFolder,
    depth: Depth,
    shares: Vec<WalkRoot>,
) -> Texts {
    let mut rows = vec![(index.entry.clone(), EntryHome::Index)];
    let is_listed =
        |home: &EntryHome| depth == Depth::One || depth == Depth::Infinity && matches!(home, EntryHome::Index);
    rows.extend(index.members.iter().filter(|(_, home)| is_listed(home)).cloned());
    rows.extend(shares.iter().map(|root| (root.entry.clone(), root.home.clone())));
    let own = renderer.clone();
    let rows = stream::iter(rows).map(move |(entry, home)| Ok(own.render(&entry, &home, &DavRecord::default())));
    let mut parts: Vec<Texts> = vec![rows.boxed()];
    for root in shares {
        let pages = root.pages(request.drive, true, renderer.wants_stored(&root.home));
        parts.push(render_pages(renderer.clone(), root.home, pages));
    }
    stream::iter(parts).flatten().boxed()
}

fn render_pages(renderer: Arc<PropfindRenderer>, home: EntryHome, pages: ChildrenPages) -> Texts {
    // A few entries at a time: with many locks, the text of one is long.
    let entries = pages.map_ok(|page| stream::iter(page).map(Ok)).try_flatten().try_chunks(ENTRIES_PER_CHUNK);
    let pages = entries.map_err(|failed: TryChunksError<_, Error>| failed.1);
    pages
        .map_ok(move |page| {
            page.iter().map(|(entry, stored)| renderer.render(entry, &home, stored)).collect::<String>()
        })
        .boxed()
}

fn text(text: String) -> Texts {
    stream::iter([Ok(text)]).boxed()
}

fn streamed(mut parts: Vec<Texts>) -> Response {
    parts.insert(0, text(BEGIN.to_owned()));
    parts.push(text(END.to_owned()));
    multistatus(Body::from_stream(stream::iter(parts).flatten()))
}

/// Returns whether a property is computed, so that clients cannot store it. The favourite flag is stored, and is the
/// web page's star. In a share, it is computed from the member's own star.
fn is_computed((space, name): &Name, home: &EntryHome) -> bool {
    COMPUTED.contains(&space.as_str()) && ((space.as_str(), name.as_str()) != STAR || !matches!(home, EntryHome::Own))
}

fn is_star((space, name): &Name) -> bool {
    (space.as_str(), name.as_str()) == STAR
}

fn name_of(node: &Node) -> Name {
    (node.namespace.clone(), node.name.clone())
}

fn distinct_names<'a>(nodes: impl Iterator<Item = &'a Node>) -> Result<Vec<Name>> {
    let names: BTreeSet<Name> = nodes.map(name_of).collect();
    if names.iter().map(|(space, name)| space.len() + name.len()).sum::<usize>() <= NAMES_BYTES_MAX {
        Ok(names.into_iter().collect())
    } else {
        Err(DriveError::invalid("the request names too many properties"))
    }
}

/// Handles PROPPATCH, which makes all of its changes or none.
pub async fn patch(request: &DavRequest<'_>, base: &str, path: TreePath, body: Body) -> Result<Response> {
    let update = Node::parse(&request::document(body).await?, "propertyupdate")?;
    let entry = request.existing(&path).await?;
    request.check_preconditions(Some(&entry))?;
    request.check_locks(&path, &[(&path, ChangeKind::Modify)]).await?;
    let mut changes: Vec<(&Node, bool)> = Vec::new();
    for step in update.children.iter().filter(|step| step.is("set") || step.is("remove")) {
        changes.extend(step.child("prop").iter().flat_map(|prop| &prop.children).map(|node| (node, step.is("set"))));
    }
    let names = distinct_names(changes.iter().map(|(node, _)| *node))?;
    let home = request.home();
    if request.mount.is_some()
        && let [name] = &names[..]
        && is_star(name)
    {
        let is_starred =
            changes.last().is_some_and(|(node, is_set)| *is_set && ["1", "true"].contains(&node.content().trim()));
        request.drive.star(&request.actor, At::Entry(entry.record.id), is_starred).await?;
        let done = propstat(&element(name, ""), "200 OK");
        return Ok(multistatus(format!("{BEGIN}{}{END}", response(&href(base, &home, &entry), &done)).into()));
    }
    let can_set_date = head(&entry).is_some() && request.drive.can_set_modified();
    let date_ms =
        changes.iter().rev().filter(|(_, is_set)| *is_set && can_set_date).find_map(|(node, _)| date_of(node));
    let is_date = |(space, name): &Name| (space.as_str(), name.as_str()) == NEXTCLOUD_DATE;
    let is_forbidden = |name: &Name| is_computed(name, &home) && !(is_date(name) && date_ms.is_some());
    let is_refused = names.iter().any(is_forbidden);
    changes.retain(|(node, _)| !is_date(&name_of(node)));
    let apply = |record: &mut DavRecord| {
        for (node, is_set) in &changes {
            let (namespace, name) = name_of(node);
            record.properties.retain(|stored| stored.namespace != namespace || stored.name != name);
            record.properties.extend(is_set.then(|| DavProperty { namespace, name, content: node.content() }));
        }
        let bytes = record
            .properties
            .iter()
            .map(|property| property.namespace.len() + property.name.len() + property.content.len());
        let message = format!("an entry can have {DAV_PROPERTIES_BYTES} bytes of properties");
        if bytes.sum::<usize>() <= DAV_PROPERTIES_BYTES {
            Ok(())
        } else {
            Err(DriveError::new(StatusCode::INSUFFICIENT_STORAGE, "too_large", message))
        }
    };
    if !is_refused {
        change_stored(request, entry.record.id, apply).await?;
        if let Some(date_ms) = date_ms.filter(|date_ms| date_ms / 1000 != modified_ms(&entry) / 1000) {
            // Windows sends its date after each upload, and the ETag of that upload must stay valid.
            let may_end_upload = !names.iter().any(is_date);
            request.drive.set_modified(&request.actor, &entry, date_ms, may_end_upload).await?;
        }
    }
    let status = |name: &Name| match (is_forbidden(name), is_refused) {
        (true, _) => "403 Forbidden",
        (false, true) => "424 Failed Dependency",
        (false, false) => "200 OK",
    };
    let propstats: String = names.iter().map(|name| propstat(&element(name, ""), status(name))).collect();
    Ok(multistatus(format!("{BEGIN}{}{END}", response(&href(base, &home, &entry), &propstats)).into()))
}

/// Returns the date that a property gives to a file, if it is such a property and has a valid one.
fn date_of(node: &Node) -> Option<u64> {
    let as_in_http = || parse_http_date(&node.content()).map(|seconds| seconds * 1000);
    match (node.namespace.as_str(), node.name.as_str()) {
        WINDOWS_DATE => as_in_http(),
        NEXTCLOUD_DATE => as_in_http().or_else(|| upload::modified_ms(node.content().trim()).ok()),
        _ => None,
    }
}

async fn change_stored(
    request: &DavRequest<'_>,
    entry: EntryId,
    change: impl Fn(&mut DavRecord) -> Result<()>,
) -> Result<()> {
    for _ in 0..ATTEMPTS_MAX {
        let before = request.drive.dav(&request.actor, entry).await?;
        let mut record = before.clone();
        change(&mut record)?;
        if record == before || request.drive.set_dav(&request.actor, entry, record).await? {
            return Ok(());
        }
    }
    Err(overloaded())
}

pub fn multistatus(body: Body) -> Response {
    (StatusCode::MULTI_STATUS, [(CONTENT_TYPE, XML)], body).into_response()
}

fn href(base: &str, home: &EntryHome, entry: &Entry) -> String {
    let path = home.dav_path(&entry.path);
    format!("{base}{}{}", encoded(path.trim_end_matches('/')), if entry.record.is_folder() { "/" } else { "" })
}

pub fn response(href: &str, propstats: &str) -> String {
    format!("<d:response><d:href>{href}</d:href>{propstats}</d:response>")
}

fn propstat(elements: &str, status: &str) -> String {
    format!("<d:propstat><d:prop>{elements}</d:prop><d:status>HTTP/1.1 {status}</d:status></d:propstat>")
}

pub fn propstats(found: &str, missing: &str) -> String {
    let missing = if missing.is_empty() { String::new() } else { propstat(missing, "404 Not Found") };
    propstat(found, "200 OK") + &missing
}

/// Escapes a name for XML, replacing the characters that XML does not allow.
pub fn name_text(name: &str) -> String {
    escaped(&name.replace(['\u{fffe}', '\u{ffff}'], "\u{fffd}"))
}

pub fn element((space, name): &Name, content: &str) -> String {
    match space.as_str() {
        DAV => format!("<d:{name}>{content}</d:{name}>"),
        OWNCLOUD => format!("<oc:{name}>{content}</oc:{name}>"),
        NEXTCLOUD => format!("<nc:{name}>{content}</nc:{name}>"),
        _ => format!("<{name} xmlns=\"{}\">{content}</{name}>", escaped(space)),
    }
}

impl PropfindRenderer {
    pub(super) async fn new(request: &DavRequest<'_>, base: &str, wanted: (Option<Vec<Name>>, bool)) -> Result<Self> {
        let (names, has_values) = wanted;
        let user = request.mounts.user;
        let is_named = |wanted: &str| names.iter().flatten().any(|(_, name)| name == wanted);
        let is_in_space = request.mount.as_ref().is_some_and(|mount| mount.is_space());
        let quota_owner = if is_in_space { &request.actor } else { user };
        let quota_bytes = quota_owner.principal.quota_bytes;
        let used_bytes = if is_named("quota-used-bytes") || (quota_bytes.is_some() && is_named("quota-available-bytes"))
        {
            let owner = request.drive.as_owner(quota_owner.clone(), MemberRole::Viewer).await?;
            Some(request.drive.usage(&owner).await?.total)
        } else {
            None
        };
        let available_bytes = match (quota_bytes, used_bytes) {
            (Some(quota), Some(used)) => Some(quota.saturating_sub(used).to_string()),
            _ => is_nextcloud_client(request).then(|| UNLIMITED.to_string()),
        };
        let locks = if names.is_none() || is_named("lockdiscovery") { request.locks().await? } else { Vec::new() };
        let may_share = request.mount.as_ref().is_none_or(|mount| mount.is_managed());
        let (with_links, members) = if is_named("share-types") && may_share {
            let owner = request.drive.as_owner(quota_owner.clone(), MemberRole::Manager).await?;
            (request.drive.entries_with_links(&owner).await?, request.drive.all_members(&owner).await?)
        } else {
            Default::default()
        };
        let previews = if is_named("has-preview") { request.previews() } else { ThumbnailSupport::default() };
        let grantees = members.iter().map(|(_, grantee)| *grantee).collect();
        let (users, teams) = request.mounts.api.shares().users_and_teams(grantees).await?;
        let with_members = members.iter().filter(|(_, id)| users.contains_key(id)).map(|(entry, _)| *entry).collect();
        let with_teams = members.iter().filter(|(_, id)| teams.contains_key(id)).map(|(entry, _)| *entry).collect();
        let base = base.to_owned();
        let user_name = user.principal.name.clone();
        let user = user.principal.user;
        Ok(Self {
            base,
            user,
            user_name,
            names,
            has_values,
            available_bytes,
            used_bytes,
            is_in_space,
            shared_bytes: 0,
            locks,
            has_own_locks: request.mount.is_none(),
            previews,
            with_links,
            with_members,
            with_teams,
        })
    }

    fn wants_stored(&self, home: &EntryHome) -> bool {
        self.names.as_ref().is_none_or(|names| names.iter().any(|name| !is_computed(name, home) || is_star(name)))
    }

    pub fn render(&self, entry: &Entry, home: &EntryHome, stored: &DavRecord) -> String {
        let is_starred_share = matches!(home, EntryHome::Shared(_)) && has_star_of(Some(self.user), stored);
        let content = |property: &DavProperty| match (property.namespace.as_str(), property.name.as_str()) {
            STAR => u8::from(has_star_of(None, stored)).to_string(),
            // Explorer prefers its own property, which a later upload by another program does not update.
            WINDOWS_DATE if head(entry).is_some() => http_date(modified_ms(entry)),
            _ => property.content.clone(),
        };
        let stored = stored
            .properties
            .iter()
            .map(|property| ((property.namespace.clone(), property.name.clone()), content(property)));
        let stored: Vec<(Name, String)> = stored.filter(|(name, _)| !is_computed(name, home)).collect();
        let default_names = || {
            let computed = DEFAULT_PROPERTIES.into_iter().map(|name| (DAV.to_owned(), name.to_owned()));
            computed.chain(stored.iter().map(|(name, _)| name.clone())).collect()
        };
        let stored_value = |name: &Name| {
            if is_starred_share && is_star(name) {
                return Some("1".to_owned());
            }
            stored.iter().find(|(stored_name, _)| stored_name == name).map(|(_, content)| content.clone())
        };
        let mut found = String::new();
        let mut missing = String::new();
        for name in self.names.clone().unwrap_or_else(default_names) {
            match stored_value(&name).or_else(|| self.value(entry, home, &name)) {
                Some(value) => found += &element(&name, if self.has_values { &value } else { "" }),
                None if self.names.is_some() => missing += &element(&name, ""),
                None => {}
            }
        }
        response(&href(&self.base, home, entry), &propstats(&found, &missing))
    }

    /// Returns the value of a computed property as XML.
    fn value(&self, entry: &Entry, home: &EntryHome, (space, name): &Name) -> Option<String> {
        let path = home.dav_path(&entry.path);
        let is_own = matches!(home, EntryHome::Own);
        let head = head(entry);
        let own_name = path.rsplit('/').next().unwrap_or("");
        let bytes = head.map_or_else(|| entry.record.totals().bytes, |head| head.bytes);
        Some(match (space.as_str(), name.as_str(), head) {
            (DAV, "resourcetype", None) => "<d:collection/>".into(),
            (OWNCLOUD, "share-types", _) => {
                [(WITH_USER, &self.with_members), (WITH_TEAM, &self.with_teams), (BY_LINK, &self.with_links)]
                    .into_iter()
                    .filter(|(_, shared)| (is_own || self.is_in_space) && shared.contains(&entry.record.id))
                    .fold(String::new(), |xml, (kind, _)| format!("{xml}<oc:share-type>{kind}</oc:share-type>"))
            }
            (OWNCLOUD, "size", None) if path == "/" => (bytes + self.shared_bytes).to_string(),
            (DAV, "resourcetype", Some(_)) => String::new(),
            (DAV, "displayname", _) => name_text(own_name),
            (DAV, "quota-used-bytes", None) if entry.record.id == EntryId::ROOT && (is_own || self.is_in_space) => {
                self.used_bytes.unwrap_or(bytes).to_string()
            }
            (DAV, "getcontentlength", Some(_)) | (DAV, "quota-used-bytes", None) | (OWNCLOUD, "size", _) => {
                bytes.to_string()
            }
            (DAV, "getcontentlength", None) | (OWNCLOUD, "favorite", _) => "0".into(),
            (DAV, "getcontenttype", Some(head)) => {
                escaped(file_metadata::media_type(head.headers.content_type.as_deref(), own_name))
            }
            (DAV, "supportedlock" | "lockdiscovery", _) if matches!(home, EntryHome::Index) => String::new(),
            (DAV, "supportedlock", _) => locks::SUPPORTED.into(),
            (DAV, "lockdiscovery", _) if self.has_own_locks && !is_own => String::new(),
            (DAV, "lockdiscovery", _) => locks::discovery(&self.locks, &self.base, home, &entry.path),
            (DAV, "getetag", _) => etag(entry),
            (DAV, "getlastmodified", _) => http_date(modified_ms(entry)),
            (DAV, "creationdate", _) => text_form::time_in_seconds(entry.record.created_ms),
            // A person's quota is not revealed to members.
            (DAV, "quota-available-bytes", None) if is_own || self.is_in_space => self.available_bytes.clone()?,
            (OWNCLOUD, "id", _) => home.id(self.user, entry),
            (OWNCLOUD, "fileid", _) => home.file_id(entry).to_string(),
            (OWNCLOUD, "permissions", _) => home.permissions(entry),
            (NEXTCLOUD, "mount-type", _) if matches!(home, EntryHome::Shared(_)) => "shared".into(),
            (NEXTCLOUD, "has-preview", Some(head)) => {
                let media_type = file_metadata::media_type(head.headers.content_type.as_deref(), own_name);
                self.previews.supports(media_type, bytes).to_string()
            }
            (NEXTCLOUD, "has-preview", None) => "false".into(),
            (NEXTCLOUD, "creation_time", _) => (entry.record.created_ms / 1000).to_string(),
            (NEXTCLOUD, "upload_time", Some(head)) => (head.modified_ms / 1000).to_string(),
            (OWNCLOUD, "checksums", _) => format!("<oc:checksum>{}</oc:checksum>", checksum(entry)?),
            (OWNCLOUD, "owner-id" | "owner-display-name", _) => escaped(match home {
                EntryHome::Shared(mount) => &mount.shared.owner,
                EntryHome::Own | EntryHome::Index => &self.user_name,
            }),
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deep_listing_has_a_limit() {
        assert!(check_count(LISTED_MAX, &[]).is_ok());
        let refused = check_count(LISTED_MAX + 1, &[]).unwrap_err();
        assert_eq!((refused.status, refused.code), (StatusCode::FORBIDDEN, FINITE_DEPTH));
    }
}
