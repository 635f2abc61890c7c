//! SEARCH and REPORT find entries in the user's drive and in the shares below it, for the galleries and the favourites
//! of Nextcloud's apps.
//!
//! Invariant: a response has all matches up to the client's limit, or the request is refused. Only the ids and sort
//! keys of the matches are kept, and the entries are read again for the response.

use std::cmp::Ordering;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use futures::{StreamExt, TryStreamExt, stream};
use http::StatusCode;
use onggi_admission::ticket;
use onggi_cluster::id::EntryId;
use onggi_services::Error;
use onggi_services::drive::activity::has_star;
use onggi_services::drive::entries::Entry;
use onggi_services::drive::{DriveService, name};
use tokio::task::yield_now;
use tokio::time::Instant;

use crate::compat::webdav::below::{self, SEARCHED_MAX, WalkRoot};
use crate::compat::webdav::mounts::ResolvedPath;
use crate::compat::webdav::properties::{self, BEGIN, END, PropfindRenderer};
use crate::compat::webdav::query::{Field, Query, Value};
use crate::compat::webdav::{DavRequest, DavResource};
use crate::error::{DriveError, Result};
use crate::{file_metadata, request};

const MATCHES_MAX: usize = 20_000;
/// The bytes that are charged for each match. Admission charges four times this amount, which is the memory of two
/// matches, because up to twice the limit are kept.
const MATCH_BYTES: u64 = 200;
const ENTRIES_PER_PAGE: usize = 100;
/// The time limit of a walk. Many patterns on long names can cost milliseconds for each entry.
const WALK_TIME_MAX: Duration = Duration::from_secs(60);

struct Scope {
    /// The address of the drive's root.
    base: String,
    /// The WebDAV path of the scope, without a trailing slash.
    path: String,
    roots: Vec<WalkRoot>,
}

struct Match {
    keys: Vec<Value>,
    /// The index of the match's root in `Scope::roots`.
    root_index: usize,
    entry: EntryId,
}

/// The first matches, in the order of the query.
struct Matches<'a> {
    query: &'a Query,
    scope: &'a Scope,
    kept_max: usize,
    kept: Vec<Match>,
}

pub async fn handle(request: &DavRequest<'_>, body: Body) -> Result<Response> {
    let document = request::document(body).await?;
    let query = match request.head.method.as_str() {
        "REPORT" => Query::from_report(&document, request.head.uri.path())?,
        _ => Query::from_search(&document)?,
    };
    let scope = Scope::resolve(request, &query.scope).await?;
    let found = find(request, &query, &scope).await?;
    let renderer = PropfindRenderer::new(request, &scope.base, (query.names, true)).await?;
    let drive = request.drive.clone();
    let shared = Arc::new((renderer, scope.roots));
    let pages = stream::iter(found).chunks(ENTRIES_PER_PAGE).then(move |page| {
        let drive = drive.clone();
        let shared = shared.clone();
        async move { render_page(&drive, &shared.0, &shared.1, page).await }
    });
    let document = stream::iter([Ok(BEGIN.to_owned())]).chain(pages).chain(stream::iter([Ok(END.to_owned())]));
    Ok(properties::multistatus(Body::from_stream(document)))
}

/// Renders a page of matches. Entries that were deleted in the meantime are left out.
async fn render_page(
    drive: &DriveService,
    renderer: &PropfindRenderer,
    roots: &[WalkRoot],
    page: Vec<(usize, EntryId)>,
) -> std::result::Result<String, Error> {
    let mut by_root = BTreeMap::<usize, Vec<EntryId>>::new();
    let mut texts = HashMap::new();
    for (root, entry) in &page {
        by_root.entry(*root).or_default().push(*entry);
    }
    for (root, entries) in by_root {
        for (entry, stored) in drive.entries_with_dav(&roots[root].actor, entries).await? {
            texts.insert((root, entry.record.id), renderer.render(&entry, &roots[root].home, &stored));
        }
    }
    Ok(page.iter().filter_map(|found| texts.remove(found)).collect())
}

fn too_many(message: String) -> DriveError {
    DriveError::new(StatusCode::INSUFFICIENT_STORAGE, "too_many", message)
}

async fn find(request: &DavRequest<'_>, query: &Query, scope: &Scope) -> Result<Vec<(usize, EntryId)>> {
    let entries: u64 = scope.roots.iter().map(|root| below::count(&root.entry)).sum();
    let kept_max = query.limit.map_or(usize::MAX, |limit| limit.saturating_add(query.skipped)).min(MATCHES_MAX + 1);
    ticket::buffer_document(entries.min(kept_max as u64) * MATCH_BYTES).await?;
    let mut matches = Matches { query, scope, kept_max, kept: Vec::new() };
    if let Some(id) = query.condition.required_value(Field::FileId) {
        for (index, root) in scope.roots.iter().enumerate() {
            let Some(entry) = root.home.entry_of(id) else { continue };
            for (entry, stored) in request.drive.entries_with_dav(&root.actor, vec![entry]).await? {
                matches.add_if_match(index, &entry, has_star(&root.actor, &stored));
            }
        }
    } else if query.condition.required_value(Field::IsFavourite) == Some(1) {
        for (index, root) in scope.roots.iter().enumerate() {
            let mut next = Some(EntryId(0));
            while let Some(from) = next {
                let (starred, after) = request.drive.starred(&root.actor, from, ENTRIES_PER_PAGE).await?;
                starred.iter().for_each(|entry| matches.add_if_match(index, entry, true));
                next = after;
            }
        }
    } else if entries > SEARCHED_MAX && query.depth > 1 {
        return Err(too_many(format!("a search can examine {SEARCHED_MAX} entries: search a folder with fewer")));
    } else {
        matches.walk(request.drive).await?;
    }
    matches.trim();
    if matches.kept.len() > MATCHES_MAX {
        return Err(too_many(format!("a search can find {MATCHES_MAX} entries: narrow it, or give it a limit")));
    }
    Ok(matches.kept.into_iter().skip(query.skipped).map(|found| (found.root_index, found.entry)).collect())
}

impl Scope {
    /// Resolves the scope of a search. Nextcloud does not decode a scope that is relative to `/remote.php/dav`, but
    /// some clients encode it, so both forms are tried.
    async fn resolve(request: &DavRequest<'_>, href: &str) -> Result<Self> {
        if let Some(index) = href.find("/remote.php/") {
            return Self::resolve_address(request, &href[index..]).await;
        }
        let address = format!("/remote.php/dav/{href}");
        let undecoded = Self::resolve_address(request, &properties::encoded(&address)).await;
        match undecoded {
            Err(error) if error.status.is_client_error() && href.contains('%') => {
                Self::resolve_address(request, &address).await
            }
            scope => scope,
        }
    }

    async fn resolve_address(request: &DavRequest<'_>, address: &str) -> Result<Self> {
        let DavResource::Entry { base, path } = request.parse_address(address)? else {
            return Err(DriveError::invalid("only files and folders can be searched"));
        };
        let is_root = path.is_empty();
        let (resolved, path) = match request.mounts.resolve(&path).await? {
            ResolvedPath::Own => (request.within(None), path),
            ResolvedPath::Shared(mount, path) => (request.within(Some(mount)), path),
            ResolvedPath::Index(index) => {
                let roots = WalkRoot::shares(request.mounts, &index.entry.path).await?;
                return Ok(Self { base, path: index.entry.path, roots });
            }
            ResolvedPath::Missing => return Err(DriveError::not_found("there is no such file or folder")),
        };
        let entry = resolved.existing(&path).await?;
        let home = resolved.home();
        let path = home.dav_path(&entry.path).trim_end_matches('/').to_owned();
        let mut roots = vec![WalkRoot { actor: resolved.actor, home, entry }];
        if is_root {
            roots.extend(WalkRoot::shares(request.mounts, "/").await?);
        }
        Ok(Self { base, path, roots })
    }
}

impl Matches<'_> {
    async fn walk(&mut self, drive: &DriveService) -> Result<()> {
        let query = self.query;
        let scope = self.scope;
        let deadline = Instant::now() + WALK_TIME_MAX;
        let with_dav = query.condition.reads(Field::IsFavourite)
            || query.order.iter().any(|(field, _)| *field == Field::IsFavourite);
        for (index, root) in scope.roots.iter().enumerate() {
            let is_starred = with_dav && has_star(&root.actor, &drive.dav(&root.actor, root.entry.record.id).await?);
            self.add_if_match(index, &root.entry, is_starred);
            if query.depth == 0 {
                continue;
            }
            let mut pages = root.pages(drive, query.depth > 1, with_dav);
            while let Some(page) = pages.try_next().await? {
                for batch in page.chunks(ENTRIES_PER_PAGE) {
                    batch
                        .iter()
                        .for_each(|(entry, stored)| self.add_if_match(index, entry, has_star(&root.actor, stored)));
                    if Instant::now() > deadline {
                        return Err(too_many("the search takes too long: search a smaller folder".to_owned()));
                    }
                    yield_now().await;
                }
            }
        }
        Ok(())
    }

    /// Keeps the entry if it matches. As in Nextcloud, the searched folder itself is not a match.
    fn add_if_match(&mut self, index: usize, entry: &Entry, is_starred: bool) {
        let query = self.query;
        let scope = self.scope;
        let root = &scope.roots[index];
        let path = root.home.dav_path(&entry.path);
        let is_inside = match path.trim_end_matches('/').strip_prefix(&scope.path) {
            Some("") => query.depth == 0 || !entry.record.is_folder(),
            Some(rest) => rest.starts_with('/') && rest.matches('/').count() <= query.depth,
            None => false,
        };
        let value_of = |field: Field| value(field, root, entry, &path, is_starred);
        if is_inside && query.condition.holds(&value_of) {
            let keys = query.order.iter().map(|(field, _)| value_of(*field)).collect();
            self.kept.push(Match { keys, root_index: index, entry: entry.record.id });
        }
        if self.kept.len() >= 2 * self.kept_max {
            self.trim();
        }
    }

    fn trim(&mut self) {
        let order = &self.query.order;
        self.kept.sort_by(|one, other| {
            let keys = one.keys.iter().zip(&other.keys).zip(order);
            keys.fold(Ordering::Equal, |so_far, ((one, other), (_, descends))| {
                so_far.then_with(|| if *descends { other.cmp(one) } else { one.cmp(other) })
            })
        });
        self.kept.truncate(self.kept_max);
    }
}

fn value(field: Field, root: &WalkRoot, entry: &Entry, path: &str, is_starred: bool) -> Value {
    let head = entry.record.file().map(|file| &file.head);
    let own_name = path.rsplit('/').next().unwrap_or("");
    Value::Number(match field {
        Field::Name => return Value::Text(name::folded(own_name)),
        Field::Owner => return Value::Text(name::folded(&root.actor.principal.name)),
        Field::MediaType => {
            let file_type = head.map(|head| file_metadata::media_type(head.headers.content_type.as_deref(), own_name));
            return Value::Text(file_type.unwrap_or("httpd/unix-directory").to_ascii_lowercase());
        }
        Field::Modified => properties::modified_ms(entry) / 1000,
        Field::Created => entry.record.created_ms / 1000,
        Field::Uploaded => head.map_or(entry.record.created_ms, |head| head.modified_ms) / 1000,
        Field::Bytes => head.map_or_else(|| entry.record.totals().bytes, |head| head.bytes),
        Field::FileId => root.home.file_id(entry),
        Field::IsFavourite => u64::from(is_starred),
        Field::IsFolder => u64::from(head.is_none()),
    })
}
