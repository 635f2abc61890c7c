//! The page that shows the editor in a frame and hands it a token, and the list of file types that the editor opens.
//!
//! Invariant: the token never appears in a browser address, and the page can send it only to the editor.

use axum::Json;
use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use http::header::ACCEPT_LANGUAGE;
use http::request::Parts;
use onggi_observability::access;
use onggi_web_middleware::auth;
use onggi_web_middleware::html::{Page, escaped};
use serde_json::{Value, json};

use crate::compat::wopi::FILES;
use crate::compat::wopi::token::Token;
use crate::error::{DriveError, Result};
use crate::request::{self, EntryReference, OwnDrive};
use crate::router::DriveApi;

/// The lifetime of a token. Editors cannot renew a token, so it lasts for a day of work.
pub(super) const TOKEN_LIFETIME_MS: u64 = 10 * 60 * 60 * 1000;
const LANGUAGE_BYTES_MAX: usize = 16;
const STYLE: &str = ":root{color-scheme:light dark}body{margin:0;font:1rem/1.5 system-ui,sans-serif}\
    iframe{position:fixed;width:100%;height:100%;border:0}p{max-width:30rem;margin:2rem auto;padding:0 1rem}";
const SCRIPT: &str = "document.forms[0].submit()";
/// The frame's sandbox flags. The editor may do everything except navigate the tab elsewhere.
const SANDBOX: &str = "allow-scripts allow-same-origin allow-forms allow-modals allow-downloads allow-popups allow-popups-to-escape-sandbox";

/// Responds with the extensions of the files that open in the editor. The list is empty if there is no editor.
pub async fn types(State(api): State<DriveApi>, _: OwnDrive) -> Result<Json<Value>> {
    let Some(editor) = api.editor() else { return Ok(Json(json!({ "endings": [] }))) };
    let actions = editor.actions().await.ok_or_else(unreachable_editor)?;
    Ok(Json(json!({ "endings": actions.keys().collect::<Vec<_>>() })))
}

fn unreachable_editor() -> DriveError {
    DriveError::new(StatusCode::SERVICE_UNAVAILABLE, "unavailable", "the editor does not answer: try again later")
}

/// Opens a file in the editor. People see the response in its own tab, so errors are HTML pages too.
pub async fn open(State(api): State<DriveApi>, head: Parts) -> Response {
    with_editor(&api, &head).await.unwrap_or_else(|error| {
        access::note_error_code(error.code);
        let body = format!(
            "<p>The file cannot be opened: {}.</p><p><a href=\"/drive\">Onggi</a></p>",
            escaped(&error.message)
        );
        Page { title: "Onggi", style: STYLE, form_action: "'none'", body: &body }.response(error.status)
    })
}

async fn with_editor(api: &DriveApi, head: &Parts) -> Result<Response> {
    let caller = auth::authenticate(api.accounts(), head).await?;
    let user = caller.principal.user;
    let grant = caller.grant;
    let actor = request::enter(api, caller, &head.uri).await?;
    let entry = api.drive().file(&actor, request::query::<EntryReference>(&head.uri)?.at()?, None).await?.entry;
    let missing = || DriveError::new(StatusCode::NOT_IMPLEMENTED, "not_implemented", "this server has no editor");
    let editor = api.editor().ok_or_else(missing)?;
    let actions = editor.actions().await.ok_or_else(unreachable_editor)?;
    let name = entry.path.rsplit('/').next().unwrap_or_default();
    let type_actions = name.rsplit_once('.').and_then(|(_, extension)| actions.get(&extension.to_lowercase()));
    let may_edit = api.drive().may_edit(&actor).await?;
    let (action, may_write) = type_actions
        .and_then(|type_actions| type_actions.choose(may_edit))
        .ok_or_else(|| DriveError::invalid("the editor does not know this type of file"))?;
    let token = Token {
        user,
        grant,
        owner: actor.principal.user,
        shared: actor.member.as_ref().map(|member| member.folder),
        entry: entry.record.id,
        created_ms: entry.record.created_ms,
        may_write,
        expires_ms: api.accounts().latest_time().unix_ms + TOKEN_LIFETIME_MS,
    };
    let drive = editor.drive_url().map_or_else(|| request::origin(&head.uri, &head.headers), str::to_owned);
    let address = action.address(&format!("{drive}{FILES}/{}", token.file_id()), language(head));
    let body = format!(
        "<form method=\"post\" target=\"editor\" action=\"{}\"><input type=\"hidden\" name=\"access_token\" value=\"{}\">\
         <input type=\"hidden\" name=\"access_token_ttl\" value=\"{}\"></form>\
         <iframe name=\"editor\" title=\"{}\" sandbox=\"{SANDBOX}\" \
         allow=\"clipboard-read {origin}; clipboard-write {origin}; fullscreen {origin}\"></iframe>",
        escaped(&address),
        token.seal(api.office_tokens()),
        token.expires_ms,
        escaped(name),
        origin = action.origin,
    );
    Ok(Page { title: name, style: STYLE, form_action: &action.origin, body: &body }.with_frame(SCRIPT))
}

fn language(head: &Parts) -> &str {
    let first = request::text(&head.headers, ACCEPT_LANGUAGE.as_str()).and_then(|all| all.split([',', ';']).next());
    let is_tag = |tag: &&str| {
        (2..=LANGUAGE_BYTES_MAX).contains(&tag.len())
            && tag.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    first.filter(is_tag).unwrap_or("en-US")
}
