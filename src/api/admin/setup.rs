//! Setup: one document that declares users, teams, keys, webhooks, brokers, remotes and buckets (docs/cookbook/setup-file.md).
//! Each start applies it, and so does `POST /setup`.
//! Owns: where the document and the values that it refers to come from.
//! Invariant: a request brings those values along, so that no caller can read the server's files or variables.

mod apply;
mod bucket;
mod document;
#[cfg(test)]
mod document_test;
mod fields;
mod mirror;
mod remote;
mod team;
mod tier;

use std::collections::BTreeMap;
use std::io::Read;
use std::path::Path;

use anyhow::{Context, Result, anyhow, ensure};
use axum::extract::State;
use axum::{Extension, Json};
use bytes::Bytes;
use onggi_formats::text;
use onggi_services::accounts::AccountError;
use onggi_services::{Error, ErrorKind, Principal};
use onggi_web_middleware::routes;

use crate::AdminApi;
use crate::error::AdminError;
use crate::message::{AppliedSetup, ApplySetup};
use crate::operations::{Subject, wire};

pub use document::Document;

/// The environment variable that holds the document itself. It is not a setting, because settings are printed.
pub const VARIABLE: &str = "ONGGI_SETUP";

/// The largest size of the document, and of each file that it names.
const FILE_BYTES_MAX: u64 = 1 << 20;

pub(crate) fn subject() -> Subject {
    Subject {
        name: "Setup",
        description: "A setup document declares users, teams, keys, webhooks, brokers and buckets.",
        routes: vec![routes!(apply_setup)],
    }
}

/// Returns the document to apply at startup, if there is one. `file` is the setting `setup_file`.
pub fn load_for_startup(file: Option<&Path>) -> Result<Option<Document>> {
    let is_in_variable = std::env::var_os(VARIABLE).is_some_and(|text| !text.is_empty());
    ensure!(file.is_none() || !is_in_variable, "`setup_file` and {VARIABLE} exclude each other: set one");
    match file {
        Some(file) => Ok(Some(read_file(file)?.0)),
        None if is_in_variable => {
            let text = variable(VARIABLE).context(VARIABLE)?;
            Document::parse(&text, &mut |source| look_up(source, Path::new(""))).context(VARIABLE).map(Some)
        }
        None => Ok(None),
    }
}

/// Checks a document, and returns it with the request that applies it.
pub fn read_file(file: &Path) -> Result<(Document, ApplySetup)> {
    let text = read_text_file(file).with_context(|| format!("cannot read {}", file.display()))?;
    let mut values = BTreeMap::new();
    let document = Document::parse(&text, &mut |source| {
        let value = look_up(source, file.parent().unwrap_or(Path::new("")))?;
        values.insert(source.to_owned(), value.clone());
        Ok(value)
    });
    Ok((document.with_context(|| file.display().to_string())?, ApplySetup { text, values, dry_run: false }))
}

/// Reads the file or variable that `source` names. Errors do not repeat `source`, because a secret may have been
/// written there by mistake.
fn look_up(source: &str, folder: &Path) -> Result<String> {
    match source.strip_prefix("file:") {
        Some(path) => read_text_file(&folder.join(path)).context("cannot read the file"),
        None => variable(source.strip_prefix("env:").unwrap_or(source)),
    }
}

fn read_text_file(file: &Path) -> Result<String> {
    let mut bytes = Vec::new();
    std::fs::File::open(file)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    ensure!(bytes.len() as u64 <= FILE_BYTES_MAX, "it has more than {FILE_BYTES_MAX} bytes");
    Ok(text::read(&bytes)?)
}

fn variable(name: &str) -> Result<String> {
    let value = std::env::var_os(name).context("the variable is not set")?;
    Ok(text::read(value.as_encoded_bytes())?)
}

fn service_error_kind(error: &anyhow::Error) -> Option<ErrorKind> {
    error.chain().find_map(|cause| match cause.downcast_ref::<AccountError>() {
        Some(AccountError::Service(error)) => Some(error.kind()),
        Some(AccountError::Busy) => Some(ErrorKind::Overloaded),
        _ => cause.downcast_ref::<Error>().map(Error::kind),
    })
}

/// Returns whether the cluster did not answer, so that the same document may succeed later.
pub fn is_transient(error: &anyhow::Error) -> bool {
    matches!(
        service_error_kind(error),
        Some(ErrorKind::Unavailable | ErrorKind::Overloaded | ErrorKind::OutcomeUnknown)
    )
}

/// Apply a setup document
///
/// The request must contain the values of all files and variables that the document refers to.
#[utoipa::path(post, path = "/setup", request_body = ApplySetup, responses((status = 200, body = AppliedSetup)))]
pub(crate) async fn apply_setup(
    State(api): State<AdminApi>,
    Extension(admin): Extension<Principal>,
    body: Bytes,
) -> Result<Json<AppliedSetup>, AdminError> {
    let ApplySetup { text, values, dry_run } = wire::parse(&body)?;
    let to_admin_error = |error: anyhow::Error| {
        if is_transient(&error) {
            AdminError::unavailable(&format!("{error:#}"))
        } else {
            AdminError::invalid(format!("{error:#}"))
        }
    };
    let document = Document::parse(&text, &mut |source| {
        values.get(source).cloned().ok_or_else(|| anyhow!("the request lacks the value in `values`"))
    })
    .map_err(to_admin_error)?;
    let changes = document.apply(&api, Some(&admin), dry_run).await.map_err(to_admin_error)?;
    Ok(Json(AppliedSetup { changes }))
}
