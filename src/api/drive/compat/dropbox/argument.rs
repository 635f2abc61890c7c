//! Parses Dropbox's arguments: JSON in the body of an RPC route, or in a header if the body is a file. Routes without
//! arguments get `null` or nothing. `arguments.toml` lists the arguments that each route supports.

use std::sync::LazyLock;

use axum::extract::{FromRequest, FromRequestParts, MatchedPath, Request};
use http::Extensions;
use http::request::Parts;
use onggi_cluster::id::EntryId;
use onggi_cluster::metadata::tree::command::At;
use onggi_services::drive::actor::Actor;
use onggi_services::drive::name;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::arguments::Arguments;
use crate::compat::dropbox::entries;
use crate::compat::dropbox::route_error::RouteError;
use crate::compat::spaces::FileId;
use crate::error::DriveError;
use crate::request;
use crate::router::DriveApi;

const ARGUMENT: &str = "dropbox-api-arg";
/// The headers by which programs of a Dropbox team act for other users.
const SELECT: [&str; 2] = ["dropbox-api-select-user", "dropbox-api-select-admin"];

static ARGUMENTS: LazyLock<Arguments> = LazyLock::new(|| Arguments::new(include_str!("arguments.toml")));

/// The caller, in their own drive, for the routes that concern no files. Authentication errors have the form that makes
/// an SDK use its refresh token.
pub struct OwnDrive(pub Actor);

impl FromRequestParts<DriveApi> for OwnDrive {
    type Rejection = RouteError;

    async fn from_request_parts(parts: &mut Parts, api: &DriveApi) -> Result<Self, RouteError> {
        let own = request::OwnDrive::from_request_parts(parts, api).await.map_err(DriveError::from)?;
        // Ignoring these headers would change the caller's drive instead of the other user's.
        if SELECT.iter().any(|select| parts.headers.contains_key(*select)) {
            return Err(
                DriveError::invalid("acting for other users is not supported: use the token of the user").into()
            );
        }
        Ok(Self(own.0))
    }
}

/// The argument of an RPC route.
pub struct Argument<T>(pub T);

impl<T: DeserializeOwned> FromRequest<DriveApi> for Argument<T> {
    type Rejection = RouteError;

    async fn from_request(request: Request, _: &DriveApi) -> Result<Self, RouteError> {
        let (head, body) = request.into_parts();
        parse(&head.extensions, &request::document(body).await?).map(Self)
    }
}

/// The argument of a download.
pub struct HeaderArgument<T>(pub T);

impl<T: DeserializeOwned> FromRequestParts<DriveApi> for HeaderArgument<T> {
    type Rejection = RouteError;

    async fn from_request_parts(head: &mut Parts, _: &DriveApi) -> Result<Self, RouteError> {
        in_header(head).map(Self)
    }
}

/// Parses the argument of an upload from its header.
pub fn in_header<T: DeserializeOwned>(head: &Parts) -> Result<T, RouteError> {
    parse(&head.extensions, request::text(&head.headers, ARGUMENT).unwrap_or("").as_bytes())
}

fn parse<T: DeserializeOwned>(route: &Extensions, bytes: &[u8]) -> Result<T, RouteError> {
    let route = route.get::<MatchedPath>().and_then(|path| path.as_str().strip_prefix("/2/")).unwrap_or_default();
    let arguments = match request::parse(bytes)? {
        Value::Null => json!({}),
        arguments => arguments,
    };
    Ok(ARGUMENTS.parse_for_route(route, arguments)?)
}

/// Parses the target of a read: an entry by path or ID, or the revision that `rev:…` names.
pub fn parse_read_target(actor: &Actor, path: &str) -> Result<(At, Option<u64>), DriveError> {
    match path.strip_prefix("rev:") {
        Some(text) => {
            let no_such = || DriveError::not_found("there is no such revision");
            let (entry, rev) = entries::parse_rev(text).ok_or_else(no_such)?;
            Ok((At::Entry(entry), Some(rev)))
        }
        None => Ok((at(actor, path)?, None)),
    }
}

/// Parses a path or an ID. The empty path is the root.
pub fn at(actor: &Actor, path: &str) -> Result<At, DriveError> {
    if path.is_empty() {
        return Ok(At::Entry(EntryId::ROOT));
    }
    let Some(id) = FileId::parse(path) else { return Ok(At::Path(name::tree_path(path)?)) };
    id.entry_in(actor).map(At::Entry).ok_or_else(|| DriveError::not_found("this ID is of another namespace"))
}

#[cfg(test)]
mod tests {
    use crate::arguments::compare::{check, fields};
    use crate::compat::dropbox::argument::*;
    use crate::compat::dropbox::{batch, download, entries, list_folder, namespaces, sharing};
    use crate::compat::dropbox::{upload, upload_session, users};

    #[test]
    fn arguments_that_the_table_lists_as_read_are_parsed() {
        let relocations = fields::<batch::Batch<entries::RelocationPath>>();
        check(
            &ARGUMENTS,
            &[
                ("EchoArg", fields::<users::Echo>()),
                ("GetAccountArg", fields::<users::AccountArgument>()),
                ("UploadArg", fields::<upload::Commit>()),
                ("CommitInfo", fields::<upload::Commit>()),
                ("UploadSessionStartArg", fields::<upload_session::Start>()),
                ("UploadSessionAppendArg", fields::<upload_session::Append>()),
                ("UploadSessionFinishArg", fields::<upload_session::Finish>()),
                ("UploadSessionCursor", fields::<upload_session::Cursor>()),
                ("UploadSessionStartBatchArg", fields::<crate::compat::dropbox::upload::StartBatch>()),
                ("UploadSessionFinishBatchArg", fields::<crate::compat::dropbox::upload::FinishBatch>()),
                ("DownloadArg", fields::<download::Download>()),
                ("DownloadZipArg", fields::<crate::compat::dropbox::download::DownloadZip>()),
                ("GetMetadataArg", fields::<entries::GetMetadata>()),
                ("CreateFolderArg", fields::<entries::CreateFolder>()),
                ("DeleteArg", fields::<entries::Delete>()),
                ("RelocationArg", fields::<entries::Relocation>()),
                ("RelocationPath", fields::<entries::RelocationPath>()),
                ("DeleteBatchArg", fields::<batch::Batch<entries::Delete>>()),
                ("CreateFolderBatchArg", fields::<batch::FolderBatch>()),
                ("MoveBatchArg", relocations.clone()),
                ("RelocationBatchArgBase", relocations),
                ("GetTemporaryLinkArg", fields::<crate::compat::dropbox::download::TemporaryLinkArgument>()),
                ("ListFolderArg", fields::<list_folder::ListFolder>()),
                ("ListFolderContinueArg", fields::<list_folder::Continue>()),
                ("ListFolderLongpollArg", fields::<list_folder::Longpoll>()),
                ("ListRevisionsArg", fields::<crate::compat::dropbox::entries::ListRevisions>()),
                ("RestoreArg", fields::<crate::compat::dropbox::entries::Restore>()),
                (
                    "SearchV2Arg",
                    [fields::<crate::compat::dropbox::list_folder::SearchArgument>(), vec!["match_field_options"]]
                        .concat(),
                ),
                ("SearchOptions", fields::<crate::compat::dropbox::list_folder::Options>()),
                ("SearchV2ContinueArg", fields::<crate::compat::dropbox::list_folder::SearchContinue>()),
                ("CreateSharedLinkWithSettingsArg", fields::<sharing::Create>()),
                ("SharedLinkSettings", fields::<sharing::Settings>()),
                ("ListSharedLinksArg", fields::<sharing::List>()),
                ("ModifySharedLinkSettingsArgs", fields::<sharing::Modify>()),
                ("RevokeSharedLinkArg", fields::<sharing::Url>()),
                ("ListFoldersArgs", fields::<namespaces::ListFolders>()),
                ("ListFoldersContinueArg", fields::<namespaces::ListFoldersContinue>()),
            ],
        );
    }
}
