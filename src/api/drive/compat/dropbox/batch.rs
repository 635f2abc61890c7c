//! Batches: one call creates, moves, copies or deletes several entries. Each succeeds or fails independently, in order.
//! The response has all results, so there is nothing to poll.

use axum::Json;
use axum::extract::State;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::compat::dropbox::argument::Argument;
use crate::compat::dropbox::entries::{self, Delete, RelocationPath};
use crate::compat::dropbox::namespaces::Namespace;
use crate::compat::dropbox::route_error::{self, Result, RouteError, tag, tagged};
use crate::error::DriveError;
use crate::router::DriveApi;
use onggi_services::drive::actor::Actor;

/// The most entries in a batch, as in Dropbox.
const ENTRIES_MAX: usize = 1000;

#[derive(Deserialize)]
pub struct Batch<T> {
    entries: Vec<T>,
    #[serde(default)]
    autorename: bool,
}

#[derive(Deserialize)]
pub struct FolderBatch {
    paths: Vec<String>,
    #[serde(default)]
    autorename: bool,
}

pub async fn delete(
    State(api): State<DriveApi>,
    Namespace(actor): Namespace,
    Argument(arguments): Argument<Batch<Delete>>,
) -> Result<Json<Value>> {
    check_batch_size(arguments.entries.len())?;
    let mut results = Vec::new();
    for entry in &arguments.entries {
        results.push(match entries::trash(&api, &actor, entry).await {
            Ok((_, entry)) => json!({ ".tag": "success", "metadata": route_error::entry_metadata(&actor, &entry) }),
            Err(error) => failure_entry(error, |error| error)?,
        });
    }
    Ok(complete(results))
}

pub async fn create_folders(
    State(api): State<DriveApi>,
    Namespace(actor): Namespace,
    Argument(arguments): Argument<FolderBatch>,
) -> Result<Json<Value>> {
    check_batch_size(arguments.paths.len())?;
    let mut results = Vec::new();
    for path in &arguments.paths {
        results.push(match entries::make_folder(&api, &actor, path, arguments.autorename).await {
            Ok(entry) => {
                json!({ ".tag": "success", "metadata": without_tag(route_error::entry_metadata(&actor, &entry)) })
            }
            Err(error) => failure_entry(error, |error| error)?,
        });
    }
    Ok(complete(results))
}

pub async fn move_entries(
    State(api): State<DriveApi>,
    Namespace(actor): Namespace,
    Argument(arguments): Argument<Batch<RelocationPath>>,
) -> Result<Json<Value>> {
    relocate(&api, &actor, &arguments, true).await
}

pub async fn copy_entries(
    State(api): State<DriveApi>,
    Namespace(actor): Namespace,
    Argument(arguments): Argument<Batch<RelocationPath>>,
) -> Result<Json<Value>> {
    relocate(&api, &actor, &arguments, false).await
}

async fn relocate(
    api: &DriveApi,
    actor: &Actor,
    arguments: &Batch<RelocationPath>,
    is_move: bool,
) -> Result<Json<Value>> {
    check_batch_size(arguments.entries.len())?;
    let mut results = Vec::new();
    for relocation in &arguments.entries {
        results.push(match entries::relocate(api, actor, relocation, arguments.autorename, is_move).await {
            Ok(entry) => json!({ ".tag": "success", "success": route_error::entry_metadata(actor, &entry) }),
            Err(error) => failure_entry(error, |error| tagged("relocation_error", error))?,
        });
    }
    Ok(complete(results))
}

/// Returns the result for an entry that was refused. A server fault fails the whole batch instead, and the client
/// repeats the rest.
fn failure_entry(error: RouteError, wrap: impl Fn(Value) -> Value) -> Result<Value> {
    match error {
        RouteError::Tagged(error) => Ok(json!({ ".tag": "failure", "failure": wrap(error) })),
        RouteError::Other(error) if error.status.is_client_error() => {
            Ok(json!({ ".tag": "failure", "failure": wrap(tag("other")) }))
        }
        fault => Err(fault),
    }
}

fn complete(entries: Vec<Value>) -> Json<Value> {
    Json(json!({ ".tag": "complete", "entries": entries }))
}

fn without_tag(mut metadata: Value) -> Value {
    if let Some(fields) = metadata.as_object_mut() {
        fields.remove(".tag");
    }
    metadata
}

fn check_batch_size(entries: usize) -> Result<()> {
    if entries > ENTRIES_MAX {
        return Err(DriveError::invalid(format!("a batch has at most {ENTRIES_MAX} entries")).into());
    }
    Ok(())
}
