//! Queries and documents of Google's clients, checked against `arguments.toml`.

use std::sync::LazyLock;

use axum::extract::{FromRequest, Request};
use http::Uri;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::arguments::Arguments;
use crate::compat::google::google_error::{GoogleError, Result};
use crate::compat::google::google_metadata::GoogleMetadata;
use crate::error::DriveError;
use crate::request;
use crate::router::DriveApi;

static ARGUMENTS: LazyLock<Arguments> = LazyLock::new(|| Arguments::new(include_str!("arguments.toml")));

/// Checks and parses the query. `method` is the method's name in Google's discovery document, such as `files.list`.
pub fn query<T: DeserializeOwned>(method: &str, uri: &Uri) -> Result<T> {
    ARGUMENTS.check_query(&["parameters", method], uri)?;
    Ok(request::query(uri)?)
}

/// Checks the query of a method that reads nothing from it.
pub fn check_query(method: &str, uri: &Uri) -> Result<()> {
    query::<Nothing>(method, uri).map(drop)
}

#[derive(Deserialize)]
struct Nothing {}

#[derive(Deserialize)]
struct Alternative {
    alt: Option<String>,
}

/// Whether the contents are requested (`?alt=media`) instead of the metadata.
pub fn asks_for_bytes(method: &str, uri: &Uri) -> Result<bool> {
    let Alternative { alt } = query(method, uri)?;
    match alt.as_deref() {
        None | Some("json") => Ok(false),
        Some("media") => Ok(true),
        Some(_) => Err(DriveError::invalid("`alt` must be `json` or `media`").into()),
    }
}

pub fn file(document: &[u8]) -> Result<GoogleMetadata> {
    let file: GoogleMetadata = ARGUMENTS.parse_for_types(&["File", "File of ours"], request::parse(document)?)?;
    file.check()?;
    Ok(file)
}

/// The metadata of a revision, in the body.
pub struct Revision<T>(pub T);

impl<T: DeserializeOwned> FromRequest<DriveApi> for Revision<T> {
    type Rejection = GoogleError;

    async fn from_request(request: Request, _: &DriveApi) -> Result<Self> {
        let document = request::document(request.into_body()).await?;
        Ok(Self(ARGUMENTS.parse_for_types(&["Revision"], request::parse(&document)?)?))
    }
}

#[cfg(test)]
mod tests {
    use crate::arguments::compare::{check, fields};
    use crate::compat::google::argument::*;
    use crate::compat::google::{changes, drives, files, revisions, uploads};

    #[test]
    fn arguments_that_the_table_lists_as_read_are_parsed() {
        check(
            &ARGUMENTS,
            &[
                ("parameters", [fields::<Alternative>(), fields::<uploads::UploadQuery>()].concat()),
                ("files.list", fields::<files::ListQuery>()),
                ("files.update", fields::<files::UpdateQuery>()),
                ("revisions.list", fields::<revisions::ListQuery>()),
                ("drives.list", fields::<drives::ListQuery>()),
                ("changes.getStartPageToken", fields::<changes::StartQuery>()),
                ("changes.list", fields::<changes::ListQuery>()),
                ("File", fields::<GoogleMetadata>()),
                ("File of ours", fields::<GoogleMetadata>()),
                ("Revision", fields::<revisions::UpdateRevision>()),
            ],
        );
    }
}
