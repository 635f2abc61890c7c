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
use crate::compat::webdav::mounts::{EntryHome, ResolvedPath};
use crate::compat::webdav::properties::{self, BEGIN, END, PropfindRenderer};
use crate::compat::webdav::query::{Field, Query, Value};
use crate::compat::webdav::{DavRequest, DavResource};
use crate::error::{DriveError, Result};
use crate::{file_metadata, request};

const MATCHES_MAX: usize = 20_000;
/// The bytes that are charged for each match. Admission charges four times this amount, which is the memory of two
/// matches, because up to twice the limit are kept.
const MATCH_BYTES: u64 = 200;
const ENTRIES_AT_ONCE: usize = 100;
/// The time limit of a walk. Many patterns on long names can cost milliseconds for each entry.
const WALK_TIME_MAX: Duration = Duration::from_secs(60);

struct Scope {
    /// The address of the drive's root.
    base: String,
    /// The WebDAV path of the scope, without a trailing slash.
    path: String,
    tops: Vec<WalkRoot>,
}

struct Match {
    keys: Vec<Value>,
    /// The index of the match's root in `Scope::tops`.
    top: usize,
    entry: EntryId,
}

/// The first matches, in the order of the query.
struct Matches<'a> {
    query: &'a Query,
    scope: &'a Scope,
    kept_max: usize,
    kept: Vec<Match>,
}

pub async fn handle(asked: &DavRequest<'_>, body: Body) -> Result<Response> {
    let document = request::document(body).await?;
    let query = match asked.head.method.as_str() {
        "REPORT" => Query::from_report(&document, asked.head.uri.path())?,
        _ => Query::from_search(&document)?,
    };
    let scope = Scope::resolve(asked, &query.scope).await?;
    let found = find(asked, &query, &scope).await?;
    let answer = PropfindRenderer::new(asked, &scope.base, (query.names, true)).await?;
    let drive = asked.drive.clone();
    let shared = Arc::new((answer, scope.tops));
    let pages = stream::iter(found).chunks(ENTRIES_AT_ONCE).then(move |page| {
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
    answer: &PropfindRenderer,
    tops: &[WalkRoot],
    page: Vec<(usize, EntryId)>,
) -> std::result::Result<String, Error> {
    let mut by_top = BTreeMap::<usize, Vec<EntryId>>::new();
    let mut texts = HashMap::new();
    for (top, entry) in &page {
        by_top.entry(*top).or_default().push(*entry);
    }
    for (top, entries) in by_top {
        for (entry, stored) in drive.entries_with_dav(&tops[top].actor, entries).await? {
            texts.insert((top, entry.record.id), answer.render(&entry, &tops[top].home, &stored));
        }
    }
    Ok(page.iter().filter_map(|found| texts.remove(found)).collect())
}

fn too_many(message: String) -> DriveError {
    DriveError::new(StatusCode::INSUFFICIENT_STORAGE, "too_many", message)
}

async fn find(asked: &DavRequest<'_>, query: &Query, scope: &Scope) -> Result<Vec<(usize, EntryId)>> {
    let entries: u64 = scope.tops.iter().map(|top| below::count(&top.entry)).sum();
    let kept_max = query.limit.map_or(usize::MAX, |limit| limit.saturating_add(query.skipped)).min(MATCHES_MAX + 1);
    ticket::buffer_document(entries.min(kept_max as u64) * MATCH_BYTES).await?;
    let mut matches = Matches { query, scope, kept_max, kept: Vec::new() };
    if let Some(id) = query.condition.required_value(Field::FileId) {
        for (at, top) in scope.tops.iter().enumerate() {
            let Some(entry) = top.home.entry_of(id) else { continue };
            for (entry, stored) in asked.drive.entries_with_dav(&top.actor, vec![entry]).await? {
                matches.add_if_match(at, &entry, has_star(&stored));
            }
        }
    } else if query.condition.required_value(Field::IsFavourite) == Some(1) {
        // Only the user's own drive has stars, and it comes first in `tops`.
        let mut next = scope.tops.first().filter(|top| matches!(top.home, EntryHome::Own)).map(|_| EntryId(0));
        while let Some(from) = next {
            let (starred, after) = asked.drive.starred(asked.mounts.user, from, ENTRIES_AT_ONCE).await?;
            starred.iter().for_each(|entry| matches.add_if_match(0, entry, true));
            next = after;
        }
    } else if entries > SEARCHED_MAX && query.depth > 1 {
        return Err(too_many(format!("a search can examine {SEARCHED_MAX} entries: search a folder with fewer")));
    } else {
        matches.walk(asked.drive).await?;
    }
    matches.trim();
    if matches.kept.len() > MATCHES_MAX {
        return Err(too_many(format!("a search can find {MATCHES_MAX} entries: narrow it, or give it a limit")));
    }
    Ok(matches.kept.into_iter().skip(query.skipped).map(|found| (found.top, found.entry)).collect())
}

impl Scope {
    /// Resolves the scope of a search. Nextcloud does not decode a scope that is relative to `/remote.php/dav`, but
    /// some clients encode it, so both forms are tried.
    async fn resolve(asked: &DavRequest<'_>, href: &str) -> Result<Self> {
        if let Some(at) = href.find("/remote.php/") {
            return Self::resolve_address(asked, &href[at..]).await;
        }
        let address = format!("/remote.php/dav/{href}");
        let as_it_is = Self::resolve_address(asked, &properties::encoded(&address)).await;
        match as_it_is {
            Err(error) if error.status.is_client_error() && href.contains('%') => {
                Self::resolve_address(asked, &address).await
            }
            scope => scope,
        }
    }

    async fn resolve_address(asked: &DavRequest<'_>, address: &str) -> Result<Self> {
        let DavResource::Entry { base, path } = DavResource::parse(address, &asked.mounts.user.principal.name)? else {
            return Err(DriveError::invalid("only files and folders can be searched"));
        };
        let is_root = path.is_empty();
        let (there, path) = match asked.mounts.resolve(&path).await? {
            ResolvedPath::Own => (asked.within(None), path),
            ResolvedPath::Shared(mount, path) => (asked.within(Some(mount)), path),
            ResolvedPath::Index(index) => {
                let tops = WalkRoot::shares(asked.mounts, &index.entry.path).await?;
                return Ok(Self { base, path: index.entry.path, tops });
            }
            ResolvedPath::Nowhere => return Err(DriveError::not_found("there is no such file or folder")),
        };
        let entry = there.existing(&path).await?;
        let home = there.home();
        let path = home.dav_path(&entry.path).trim_end_matches('/').to_owned();
        let mut tops = vec![WalkRoot { actor: there.actor, home, entry }];
        if is_root {
            tops.extend(WalkRoot::shares(asked.mounts, "/").await?);
        }
        Ok(Self { base, path, tops })
    }
}

impl Matches<'_> {
    async fn walk(&mut self, drive: &DriveService) -> Result<()> {
        let query = self.query;
        let scope = self.scope;
        let end = Instant::now() + WALK_TIME_MAX;
        let with_dav = query.condition.reads(Field::IsFavourite)
            || query.order.iter().any(|(field, _)| *field == Field::IsFavourite);
        for (at, top) in scope.tops.iter().enumerate() {
            let is_starred = with_dav && has_star(&drive.dav(&top.actor, top.entry.record.id).await?);
            self.add_if_match(at, &top.entry, is_starred);
            if query.depth == 0 {
                continue;
            }
            let mut pages = top.pages(drive, query.depth > 1, with_dav);
            while let Some(page) = pages.try_next().await? {
                for some in page.chunks(ENTRIES_AT_ONCE) {
                    some.iter().for_each(|(entry, stored)| self.add_if_match(at, entry, has_star(stored)));
                    if Instant::now() > end {
                        return Err(too_many("the search takes too long: search a smaller folder".to_owned()));
                    }
                    yield_now().await;
                }
            }
        }
        Ok(())
    }

    /// Keeps the entry if it matches. As in Nextcloud, the searched folder itself is not a match.
    fn add_if_match(&mut self, at: usize, entry: &Entry, is_starred: bool) {
        let query = self.query;
        let scope = self.scope;
        let top = &scope.tops[at];
        let path = top.home.dav_path(&entry.path);
        let is_inside = match path.trim_end_matches('/').strip_prefix(&scope.path) {
            Some("") => query.depth == 0 || !entry.record.is_folder(),
            Some(rest) => rest.starts_with('/') && rest.matches('/').count() <= query.depth,
            None => false,
        };
        let of = |field: Field| value(field, top, entry, &path, is_starred);
        if is_inside && query.condition.holds(&of) {
            let keys = query.order.iter().map(|(field, _)| of(*field)).collect();
            self.kept.push(Match { keys, top: at, entry: entry.record.id });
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

fn value(field: Field, top: &WalkRoot, entry: &Entry, path: &str, is_starred: bool) -> Value {
    let head = entry.record.file().map(|file| &file.head);
    let own_name = path.rsplit('/').next().unwrap_or("");
    Value::Number(match field {
        Field::Name => return Value::Text(name::folded(own_name)),
        Field::Owner => return Value::Text(name::folded(&top.actor.principal.name)),
        Field::MediaType => {
            let of_file = head.map(|head| file_metadata::media_type(head.headers.content_type.as_deref(), own_name));
            return Value::Text(of_file.unwrap_or("httpd/unix-directory").to_ascii_lowercase());
        }
        Field::Modified => properties::modified_ms(entry) / 1000,
        Field::Created => entry.record.created_ms / 1000,
        Field::Uploaded => head.map_or(entry.record.created_ms, |head| head.modified_ms) / 1000,
        Field::Bytes => head.map_or_else(|| entry.record.totals().bytes, |head| head.bytes),
        Field::FileId => top.home.file_id(entry),
        Field::IsFavourite => u64::from(is_starred && matches!(top.home, EntryHome::Own)),
        Field::IsFolder => u64::from(head.is_none()),
    })
}
