//! `GET /files/text`: the text of a file as the search reads it, for previews.

use axum::Json;
use axum::extract::State;
use http::Uri;
use onggi_services::drive::contents::Format;
use serde::Serialize;
use utoipa::ToSchema;

use crate::error::Result;
use crate::operations::search::contents::content_search;
use crate::operations::thumbnail::Revision;
use crate::request::{self, EntryReference, OwnOrSharedDrive, Root};
use crate::router::DriveApi;

#[derive(Clone, Copy, Default, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum TextFormat {
    #[default]
    Binary,
    Plain,
    Html,
    Mail,
    Office,
    Pdf,
}

#[derive(Default, Serialize, ToSchema)]
pub struct FileText {
    /// What the contents are, whatever the name says. A `binary` file has no text.
    format: TextFormat,
    /// The encoding of a `plain` file, by its name in browsers. Unless it is Unicode, it is a guess.
    encoding: Option<String>,
    /// At most the first 512 KiB.
    text: String,
    has_more: bool,
}

/// Get the text of a file, as the search reads it
///
/// The answer is 501 if the setting `drive.search_contents` is off.
#[utoipa::path(
    get, path = "/files/text", tag = "entries", params(Root, EntryReference, Revision),
    responses((status = 200, description = "The beginning of the text.", body = FileText)),
)]
pub async fn file_text(
    State(api): State<DriveApi>,
    OwnOrSharedDrive(actor): OwnOrSharedDrive,
    uri: Uri,
) -> Result<Json<FileText>> {
    let entry: EntryReference = request::query(&uri)?;
    let Revision { rev } = request::query(&uri)?;
    let rev = rev.as_deref().map(request::revision).transpose()?;
    let file = api.drive().file(&actor, entry.at()?, rev).await?;
    let Some(excerpt) = content_search(&api)?.preview(api.drive(), &actor, file).await? else {
        return Ok(Json(FileText::default()));
    };
    let format = match excerpt.format {
        Format::Plain => TextFormat::Plain,
        Format::Html => TextFormat::Html,
        Format::Mail => TextFormat::Mail,
        Format::Office => TextFormat::Office,
        Format::Pdf => TextFormat::Pdf,
    };
    let encoding = excerpt.encoding.map(str::to_owned);
    Ok(Json(FileText { format, encoding, text: excerpt.text.lines(), has_more: excerpt.text.is_cut }))
}
