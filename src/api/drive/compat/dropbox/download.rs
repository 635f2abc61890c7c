//! `files/download`: the contents, with the metadata in a header.

use std::time::Duration;

use axum::Json;
use axum::extract::{Path, State};
use axum::response::Response;
use http::{HeaderMap, HeaderName};
use onggi_admission::ticket::{self, Sender};
use onggi_cluster::id::{EntryId, UserId};
use onggi_cluster::metadata::tree::command::At;
use onggi_services::CredentialCheck;
use onggi_services::drive::actor::Actor;
use onggi_web_middleware::auth::AuthError;
use onggi_web_middleware::html;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::compat::dropbox::argument::{Argument, HeaderArgument, at, parse_read_target};
use crate::compat::dropbox::entries;
use crate::compat::dropbox::namespaces::Namespace;
use crate::compat::dropbox::route_error::{self, Result, RouteError, lookup, tag};
use crate::compat::spaces::{self, space_of};
use crate::error::{self, DriveError};
use crate::request::Origin;
use crate::router::DriveApi;

pub const RESULT: HeaderName = HeaderName::from_static("dropbox-api-result");

#[derive(Deserialize)]
pub struct Download {
    path: String,
    rev: Option<String>,
}

pub async fn download(
    State(api): State<DriveApi>,
    Namespace(actor): Namespace,
    HeaderArgument(arguments): HeaderArgument<Download>,
    headers: HeaderMap,
) -> Result<Response> {
    let (at, rev_in_path) = parse_read_target(&actor, &arguments.path).map_err(lookup("path"))?;
    let rev = arguments.rev.as_deref().map(entries::rev_number).transpose()?.or(rev_in_path);
    let mut file = api.drive().file(&actor, at, rev).await.map_err(DriveError::from).map_err(lookup("path"))?;
    // Programs compare the hash with that of the bytes that they received.
    api.drive().fill_content_hash(&actor, &file.entry, &mut file.revision).await?;
    let mut response = crate::operations::download::file_response(api.drive(), &file, &headers).await?;
    if let Some(result) = html::header_value(&route_error::revision_metadata(&actor, &file.entry, &file.revision)) {
        response.headers_mut().insert(RESULT, result);
    }
    Ok(response)
}

// `files/download_zip`: a folder as a ZIP archive, with its metadata in a header.

#[derive(Deserialize)]
pub struct DownloadZip {
    path: String,
}

pub async fn download_zip(
    State(api): State<DriveApi>,
    Namespace(actor): Namespace,
    HeaderArgument(arguments): HeaderArgument<DownloadZip>,
) -> Result<Response> {
    let at = at(&actor, &arguments.path).map_err(lookup("path"))?;
    let folder = api.drive().whole_folder(&actor, at, Vec::new()).await.map_err(|error| zip_error(error.into()))?;
    let result = html::header_value(&json!({ "metadata": route_error::entry_metadata(&actor, &folder.entry) }));
    let mut response = crate::operations::download::zip_response(&api, &actor, folder).await?;
    if let Some(result) = result {
        response.headers_mut().insert(RESULT, result);
    }
    Ok(response)
}

fn zip_error(error: DriveError) -> RouteError {
    match error.code {
        "too_many_entries" => RouteError::Tagged(tag("too_many_files")),
        _ => lookup("path")(error),
    }
}

// `files/get_temporary_link`: a URL by which anybody can download one revision of a file, for a few hours. Invariant:
// the URL itself contains the revision, the user and the expiry; there is no record of it. It works only while its user
// is enabled, and is a member of the space that has the file.

/// The lifetime of a temporary link, as in Dropbox.
const LINK_LIFETIME: Duration = Duration::from_secs(4 * 60 * 60);

#[derive(Deserialize)]
pub struct TemporaryLinkArgument {
    path: String,
}

#[derive(Deserialize, Serialize)]
struct Link {
    user: Maker,
    entry: u64,
    rev: u64,
    expires: u64,
}

/// The user who made a link. Machines of format level 3 must be unable to read a member: they would ignore the space,
/// and serve the entry of the same number from the user's own drive.
#[derive(Deserialize, Serialize)]
#[serde(untagged)]
enum Maker {
    Owner(u64),
    Member { user: u64, space: u64 },
}

pub async fn get_temporary_link(
    State(api): State<DriveApi>,
    Namespace(actor): Namespace,
    Origin(origin): Origin,
    Argument(arguments): Argument<TemporaryLinkArgument>,
) -> Result<Json<Value>> {
    let (at, rev) = parse_read_target(&actor, &arguments.path).map_err(lookup("path"))?;
    let file = api.drive().file(&actor, at, rev).await.map_err(DriveError::from).map_err(lookup("path"))?;
    let user = match space_of(&actor) {
        Some(space) => Maker::Member { user: actor.user().0, space: space.0 },
        None => Maker::Owner(actor.user().0),
    };
    let entry = file.entry.record.id.0;
    let expires = api.accounts().latest_time().after(LINK_LIFETIME) / 1000;
    let link = Link { user, entry, rev: file.revision.rev, expires };
    let sealed = api.temporary_links().seal(&serde_json::to_vec(&link).unwrap_or_default());
    let mut metadata = route_error::revision_metadata(&actor, &file.entry, &file.revision);
    if let Some(fields) = metadata.as_object_mut() {
        fields.remove(".tag");
    }
    Ok(Json(json!({ "metadata": metadata, "link": format!("{}/t/{sealed}", origin) })))
}

/// Serves `GET /t/{link}`, the download of a temporary link.
pub async fn send(
    State(api): State<DriveApi>,
    Path(sealed): Path<String>,
    headers: HeaderMap,
) -> error::Result<Response> {
    let gone = || DriveError::not_found("the link does not exist or has expired");
    let opened = api.temporary_links().open(&sealed).and_then(|bytes| serde_json::from_slice::<Link>(&bytes).ok());
    let now = api.accounts().latest_time();
    let link = opened.filter(|link| now.is_within(link.expires * 1000, LINK_LIFETIME)).ok_or_else(gone)?;
    let (user, space) = match link.user {
        Maker::Owner(user) => (user, None),
        Maker::Member { user, space } => (user, Some(UserId(space))),
    };
    let principal = api.accounts().principal(UserId(user), CredentialCheck::none()).await;
    let principal = principal.map_err(AuthError)?.ok_or_else(gone)?;
    ticket::admit(Sender::VisitorOf(principal.user)).await?;
    let actor = spaces::enter(&api, Actor::new(principal, String::new()), space).await?;
    let file = api.drive().file(&actor, At::Entry(EntryId(link.entry)), Some(link.rev)).await?;
    Ok(crate::operations::download::file_response(api.drive(), &file, &headers).await?)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::compat::dropbox::download::{Link, Maker};

    #[test]
    fn level_3_cannot_take_the_link_of_a_space_for_one_of_the_own_drive() {
        let sealed = |user| serde_json::to_value(Link { user, entry: 2, rev: 3, expires: 4 }).unwrap();
        let of_level_3 = json!({ "user": 1, "entry": 2, "rev": 3, "expires": 4 });
        assert_eq!(sealed(Maker::Owner(1)), of_level_3);
        assert!(matches!(serde_json::from_value::<Link>(of_level_3).unwrap().user, Maker::Owner(1)));

        let in_space = sealed(Maker::Member { user: 1, space: 7 });
        assert_eq!(in_space["user"].as_u64(), None);
        let opened = serde_json::from_value::<Link>(in_space).unwrap();
        assert!(matches!(opened.user, Maker::Member { user: 1, space: 7 }));
    }
}
