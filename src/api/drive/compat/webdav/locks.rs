//! LOCK, UNLOCK, and the `If` header (RFC 4918 §6, §10.4).
//!
//! Invariant: locks bind only WebDAV clients, and end within an hour unless they are renewed, so a client that has gone
//! blocks nobody for long. Locks are checked before a change, not atomically with it.

use std::ops::Range;
use std::time::SystemTime;

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use futures::{StreamExt, stream};
use http::header::CONTENT_TYPE;
use http::{HeaderName, StatusCode, Uri};
use onggi_cluster::id::UserId;
use onggi_cluster::metadata::limits::DAV_LOCKS;
use onggi_cluster::metadata::tree::dav::DavLock;
use onggi_cluster::metadata::tree::{MemberRole, TreePath};
use onggi_observability::recent::unix_ms;
use onggi_services::drive::dav::{Locks, lock_path, lock_path_below};
use onggi_services::drive::name;
use onggi_services::drive::new_file::FileClaims;

use crate::compat::webdav::document::Node;
use crate::compat::webdav::mounts::EntryHome;
use crate::compat::webdav::{
    ATTEMPTS_MAX, DavRequest, DavResource, XML, overloaded, precondition_failed, properties, upload,
};
use crate::error::{DriveError, Result};
use crate::operations::download::insert;
use crate::request;

const SECONDS_MAX: u64 = 3600;
/// The most conditions in one `If` header.
const CONDITIONS_MAX: usize = 64;

pub const SUPPORTED: &str = "<d:lockentry><d:lockscope><d:exclusive/></d:lockscope><d:locktype><d:write/></d:locktype></d:lockentry>\
    <d:lockentry><d:lockscope><d:shared/></d:lockscope><d:locktype><d:write/></d:locktype></d:lockentry>";

/// What a request does at a path.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ChangeKind {
    /// The request changes the contents or properties of the entry.
    Modify,
    /// The request adds, removes or replaces the entry, with everything below it. That changes its folder too.
    Replace,
}

/// One parenthesized list in the `If` header, all of whose conditions must hold.
#[derive(Debug, PartialEq)]
struct IfList<'a> {
    /// The address that the list is about. `None` means the request's own address.
    address: Option<&'a str>,
    /// Each condition as a flag, which is false after `Not`, and its text: `<token` or `[etag`.
    conditions: Vec<(bool, &'a str)>,
}

fn token_text(lock: &DavLock) -> String {
    let digits = hex::encode(lock.token);
    let parts = [0..8, 8..12, 12..16, 16..20, 20..32].map(|part| &digits[part]);
    format!("opaquelocktoken:{}", parts.join("-"))
}

/// A lock token begins with these bytes, followed by the id of the user who took the lock. Tokens of older releases are
/// entirely random, and count as anybody's.
const TOKEN_MARK: [u8; 3] = *b"ogl";
const HOLDER: Range<usize> = 3..8;

fn new_token(user: UserId) -> [u8; 16] {
    let mut token: [u8; 16] = rand::random();
    token[..HOLDER.start].copy_from_slice(&TOKEN_MARK);
    token[HOLDER].copy_from_slice(&user.0.to_be_bytes()[HOLDER]);
    token
}

/// Returns whether the lock belongs to the user. Everybody who sees a file can read the tokens of its locks, so the
/// token alone proves nothing (RFC 4918 §6.4).
fn is_held_by(lock: &DavLock, user: UserId) -> bool {
    !lock.token.starts_with(&TOKEN_MARK) || lock.token[HOLDER] == user.0.to_be_bytes()[HOLDER]
}

/// Returns how many levels `inner` is below `outer`, or `None` if it is not at or below `outer`.
fn depth_below(outer: &str, inner: &str) -> Option<usize> {
    Some(lock_path_below(outer, inner)?.bytes().filter(|byte| *byte == b'/').count())
}

fn covers(lock: &DavLock, path: &str) -> bool {
    depth_below(&lock.path, path).is_some_and(|names| names == 0 || lock.is_deep)
}

fn locked() -> DriveError {
    DriveError::new(StatusCode::LOCKED, "locked", "another program has locked this")
}

/// Returns the locks that cover a path, as the XML of `lockdiscovery`. `path` is not case-folded.
pub fn discovery(locks: &[DavLock], base: &str, home: &EntryHome, path: &str) -> String {
    if locks.is_empty() {
        return String::new();
    }
    let names: Vec<&str> = path.trim_end_matches('/').split('/').collect();
    let key = names.iter().map(|part| name::folded(part)).collect::<Vec<_>>().join("/");
    let now_ms = unix_ms(SystemTime::now());
    let described = |lock: &DavLock| {
        format!(
            "<d:activelock><d:locktype><d:write/></d:locktype><d:lockscope><d:{}/></d:lockscope><d:depth>{}</d:depth>\
             <d:owner>{}</d:owner><d:timeout>Second-{}</d:timeout><d:locktoken><d:href>{}</d:href></d:locktoken>\
             <d:lockroot><d:href>{base}{}</d:href></d:lockroot></d:activelock>",
            if lock.is_shared { "shared" } else { "exclusive" },
            if lock.is_deep { "infinity" } else { "0" },
            lock.owner,
            lock.expires_ms.saturating_sub(now_ms).div_ceil(1000),
            token_text(lock),
            properties::encoded(&home.dav_path(&names[..lock.path.split('/').count()].join("/"))),
        )
    };
    locks.iter().filter(|lock| covers(lock, &key)).map(described).collect()
}

fn parse_if_header(header: &str) -> Option<Vec<IfList<'_>>> {
    let mut lists = Vec::new();
    let mut address = None;
    let mut rest = header.trim();
    let mut count = 0;
    let mut open: Option<(Vec<(bool, &str)>, bool)> = None;
    while !rest.is_empty() && count < CONDITIONS_MAX {
        let end = match (rest.as_bytes()[0], &mut open) {
            (b'<', None) => {
                address = Some(&rest[1..rest.find('>')?]);
                rest.find('>')?
            }
            (b'(', None) => {
                open = Some((Vec::new(), true));
                0
            }
            (b'N' | b'n', Some((_, must_hold))) if rest.get(..3)?.eq_ignore_ascii_case("not") => {
                *must_hold = false;
                2
            }
            (first @ (b'<' | b'['), Some((conditions, must_hold))) => {
                let end = rest.find(if first == b'<' { '>' } else { ']' })?;
                conditions.push((std::mem::replace(must_hold, true), &rest[..end]));
                count += 1;
                end
            }
            (b')', Some(_)) => {
                lists.push(IfList { address, conditions: open.take().filter(|(all, _)| !all.is_empty())?.0 });
                0
            }
            _ => return None,
        };
        rest = rest[end + 1..].trim_start();
    }
    (rest.is_empty() && open.is_none() && !lists.is_empty()).then_some(lists)
}

impl DavRequest<'_> {
    fn if_lists(&self) -> Result<Vec<IfList<'_>>> {
        let Some(header) = self.head.headers.get("if") else { return Ok(Vec::new()) };
        let lists = std::str::from_utf8(header.as_bytes()).ok().and_then(parse_if_header);
        lists.ok_or_else(|| DriveError::invalid("the header If is not well-formed, or too long"))
    }

    fn user(&self) -> UserId {
        self.mounts.user.principal.user
    }

    /// Returns the user's locks whose tokens the request has.
    fn submitted_locks(&self, locks: &[DavLock]) -> Vec<DavLock> {
        let conditions = self.if_lists().into_iter().flatten().flat_map(|list| list.conditions);
        let tokens: Vec<&str> = conditions.filter_map(|(_, condition)| condition.strip_prefix('<')).collect();
        locks
            .iter()
            .filter(|lock| is_held_by(lock, self.user()) && tokens.contains(&token_text(lock).as_str()))
            .cloned()
            .collect()
    }

    /// Returns whether the request is conditional on a certain state of a file.
    pub(super) fn is_conditional(&self) -> bool {
        let mut conditions = self.if_lists().into_iter().flatten().flat_map(|list| list.conditions);
        self.header("if-match").is_some()
            || self.unmodified_since().is_some()
            || conditions.any(|(must_hold, condition)| must_hold && condition.starts_with('['))
    }

    pub(super) async fn locks(&self) -> Result<Vec<DavLock>> {
        Ok(self.drive.locks(&self.actor).await?.visible)
    }

    /// Checks the `If` header, which is about `subject` unless it names another address, and that the request holds the
    /// locks that it needs.
    pub(super) async fn check_locks(&self, subject: &TreePath, touched: &[(&TreePath, ChangeKind)]) -> Result<()> {
        self.check_if(subject).await?;
        self.check_held(touched).await
    }

    pub(super) async fn check_if(&self, subject: &TreePath) -> Result<()> {
        let lists = self.if_lists()?;
        let mut holds = lists.is_empty();
        for list in &lists {
            holds = holds || self.is_list_met(list, subject).await?;
        }
        if holds { Ok(()) } else { Err(precondition_failed("the conditions of the header If do not hold")) }
    }

    pub(super) async fn check_held(&self, touched: &[(&TreePath, ChangeKind)]) -> Result<()> {
        let locks = self.locks().await?;
        let own = self.submitted_locks(&locks);
        for (path, kind) in touched {
            let path = lock_path(path);
            let is_near =
                |lock: &DavLock| depth_below(&path, &lock.path).is_some() || depth_below(&lock.path, &path) == Some(1);
            let conflicting =
                locks.iter().filter(|lock| covers(lock, &path) || *kind == ChangeKind::Replace && is_near(lock));
            let is_held = |lock: &DavLock| {
                if lock.is_shared {
                    own.iter().any(|own| covers(own, &lock.path))
                } else {
                    own.iter().any(|own| own.token == lock.token)
                }
            };
            if !conflicting.into_iter().all(is_held) {
                return Err(locked());
            }
        }
        Ok(())
    }

    async fn is_list_met(&self, list: &IfList<'_>, subject: &TreePath) -> Result<bool> {
        let parse = |uri: Uri| self.parse_address(uri.path());
        let target = match list.address.map(|address| address.parse().map(parse)) {
            None => Some((self.clone(), subject.clone())),
            Some(Ok(Ok(DavResource::Entry { path, .. }))) => self.resolve(path).await?,
            Some(_) => None,
        };
        let Some((resolved, path)) = target else { return Ok(false) };
        let entry = resolved.entry(&path).await?;
        let locks = resolved.locks().await?;
        let text = lock_path(&path);
        // A new entry changes its folder, so the folder's lock counts for it.
        let applies = |lock: &DavLock| covers(lock, &text) || depth_below(&lock.path, &text) == Some(1);
        let is_true = |condition: &str| match condition.split_at(1) {
            ("<", token) => locks.iter().any(|lock| applies(lock) && token_text(lock) == token),
            (_, tag) => entry.as_ref().is_some_and(|entry| properties::matches_etag(entry, tag)),
        };
        Ok(list.conditions.iter().all(|(must_hold, condition)| is_true(condition) == *must_hold))
    }

    /// Applies `change` to the locks, retrying on conflicts, and returns the locks as they are afterwards. Expired
    /// locks are dropped.
    async fn change_locks(&self, change: impl Fn(&mut Locks) -> Result<()>) -> Result<Vec<DavLock>> {
        for _ in 0..ATTEMPTS_MAX {
            let mut locks = self.drive.locks(&self.actor).await?;
            let before = locks.visible.clone();
            change(&mut locks)?;
            let after = locks.visible.clone();
            if after == before || self.drive.set_locks(&self.actor, locks).await? {
                return Ok(after);
            }
        }
        Err(overloaded())
    }

    /// Ends the locks of a path that has been deleted or moved away, and those below it.
    pub(super) async fn end_locks(&self, path: &TreePath) -> Result<()> {
        // Without an `If` header there is no lock here, or the request would have been refused.
        if self.head.headers.contains_key("if") {
            let path = lock_path(path);
            let end = |locks: &mut Locks| {
                locks.visible.retain(|lock| depth_below(&path, &lock.path).is_none());
                Ok(())
            };
            self.change_locks(end).await?;
        }
        Ok(())
    }
}

pub async fn lock(request: &DavRequest<'_>, base: &str, path: TreePath, body: Body) -> Result<Response> {
    let document = request::document(body).await?;
    let text = name::path_text(&path);
    let key = lock_path(&path);
    let requested_seconds =
        request.header("timeout").and_then(|all| all.split(',').next()?.strip_prefix("Second-")?.parse().ok());
    let expires_ms = unix_ms(SystemTime::now()) + requested_seconds.unwrap_or(SECONDS_MAX).clamp(1, SECONDS_MAX) * 1000;
    let existing = request.entry(&path).await?;
    request.check_preconditions(existing.as_ref())?;
    if document.trim_ascii().is_empty() {
        let renew = |locks: &mut Locks| {
            let own = request.submitted_locks(&locks.visible);
            let own = locks.visible.iter_mut().find(|lock| covers(lock, &key) && own.contains(lock));
            own.ok_or_else(|| precondition_failed("there is no such lock here"))?.expires_ms = expires_ms;
            Ok(())
        };
        let own = request.submitted_locks(&request.change_locks(renew).await?);
        return Ok(lock_response(StatusCode::OK, &discovery(&own, base, &request.home(), &text)));
    }
    let info = Node::parse(&document, "lockinfo")?;
    let new = DavLock {
        token: new_token(request.user()),
        path: key,
        is_deep: request.header("depth") != Some("0"),
        is_shared: info.child("lockscope").is_some_and(|scope| scope.child("shared").is_some()),
        owner: info.child("owner").map(Node::content).unwrap_or_default(),
        expires_ms,
    };
    let is_missing = existing.is_none();
    request.check_locks(&path, is_missing.then_some((&path, ChangeKind::Replace)).as_slice()).await?;
    if is_missing {
        let target = upload::target(request, path, None, (false, true)).await?;
        let created =
            request.drive.put_file(&request.actor, target, FileClaims::default(), stream::empty().boxed()).await;
        upload::upload_response(request, created, true)?;
    }
    let add = |locks: &mut Locks| {
        let overlaps = |lock: &DavLock| covers(lock, &new.path) || covers(&new, &lock.path);
        if locks.visible.iter().any(|lock| overlaps(lock) && !(lock.is_shared && new.is_shared)) {
            return Err(locked());
        }
        if locks.is_full() {
            return Err(DriveError::new(
                StatusCode::INSUFFICIENT_STORAGE,
                "too_many",
                format!("a drive can have {DAV_LOCKS} locks, and its members half of them"),
            ));
        }
        locks.visible.push(new.clone());
        Ok(())
    };
    request.change_locks(add).await?;
    let token = format!("<{}>", token_text(&new));
    let status = if is_missing { StatusCode::CREATED } else { StatusCode::OK };
    let mut response = lock_response(status, &discovery(&[new], base, &request.home(), &text));
    insert(response.headers_mut(), HeaderName::from_static("lock-token"), token);
    Ok(response)
}

fn lock_response(status: StatusCode, locks: &str) -> Response {
    let document = format!(
        r#"<?xml version="1.0" encoding="UTF-8"?><d:prop xmlns:d="DAV:"><d:lockdiscovery>{locks}</d:lockdiscovery></d:prop>"#
    );
    (status, [(CONTENT_TYPE, XML)], document).into_response()
}

pub async fn unlock(request: &DavRequest<'_>, path: TreePath) -> Result<Response> {
    let token = request.header("lock-token").ok_or_else(|| DriveError::invalid("the header Lock-Token is missing"))?;
    let token = token.trim_matches(['<', '>']);
    let path = lock_path(&path);
    let may_end_any = may_end_any_lock(request).await?;
    let end = |locks: &mut Locks| {
        let index = locks.visible.iter().position(|lock| covers(lock, &path) && token_text(lock) == token);
        let lock =
            locks.visible.remove(index.ok_or_else(|| DriveError::conflict("conflict", "there is no such lock here"))?);
        if !is_held_by(&lock, request.user()) && !may_end_any {
            return Err(DriveError::new(StatusCode::FORBIDDEN, "denied", "the lock belongs to another user"));
        }
        Ok(())
    };
    request.change_locks(end).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Returns whether the user can end the lock of a member who is away, as the owner of a drive and the managers of a
/// space can.
async fn may_end_any_lock(request: &DavRequest<'_>) -> Result<bool> {
    match &request.actor.member {
        None => Ok(true),
        Some(member) if member.is_manager => {
            request.drive.as_owner(request.actor.clone(), MemberRole::Manager).await?;
            Ok(true)
        }
        Some(_) => Ok(false),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_if_header_is_parsed() {
        let list = |address, conditions: &[(bool, &'static str)]| IfList { address, conditions: conditions.to_vec() };
        let expected = [list(Some("/ä"), &[(true, "<t"), (false, "[\"e)\"")]), list(Some("/ä"), &[(true, "<u")])];
        assert_eq!(parse_if_header("</ä> (<t> Not [\"e)\"])(<u>)").as_deref(), Some(&expected[..]));
        for bad in ["", "()", "(<t>", "<t>", "(t)", "(nä)", "(<t>) ä", &"(<t>)".repeat(99)] {
            assert_eq!(parse_if_header(bad), None, "{bad}");
        }
    }
}
