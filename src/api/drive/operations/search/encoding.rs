//! Guesses the encoding of a text as the search does, so that every preview of the web page shows the same letters.
//! The caller sends bytes that it has downloaded, so no link counts a further download.

use axum::Json;
use axum::body::Body;
use onggi_services::drive::contents::reading::guess_encoding;
use serde::Serialize;
use utoipa::ToSchema;

use crate::error::Result;
use crate::operations::share::AuthorizedLink;
use crate::request;

#[derive(Serialize, ToSchema)]
pub struct TextEncoding {
    /// Its name in browsers, such as `Shift_JIS`. Unless it is Unicode, it is a guess.
    encoding: String,
}

/// Guess the encoding of a shared text
///
/// The body is the beginning of the text, up to 1 MiB.
#[utoipa::path(
    post, path = "/s/{token}/encoding", tag = "shared", params(("token" = String, Path)),
    request_body(content(("application/octet-stream"))), security((), ("link" = [])),
    responses((status = 200, description = "The encoding in which the search reads the text.", body = TextEncoding)),
)]
pub async fn shared_text_encoding(_: AuthorizedLink, body: Body) -> Result<Json<TextEncoding>> {
    guess(body).await
}

pub async fn guess(body: Body) -> Result<Json<TextEncoding>> {
    let encoding = guess_encoding(request::document(body).await?).await?;
    Ok(Json(TextEncoding { encoding: encoding.to_owned() }))
}
