//! The Google Drive API (Drive v3: files, revisions, changes and drives), for clients that were written for it.

pub mod argument;
pub mod changes;
pub mod drives;
pub mod files;
pub mod google_error;
pub mod google_metadata;
pub mod query;
pub mod revisions;
pub mod uploads;

use axum::{Json, Router};
use http::{HeaderMap, Uri};
use onggi_web_middleware::routes::{any, delete, get, patch, post, put};
use serde_json::{Value, json};

use crate::compat::google::google_error::{Result, not_implemented};
use crate::error::DriveError;
use crate::operations::resume_upload;
use crate::request;
use crate::router::DriveApi;

pub fn router() -> Router<DriveApi> {
    Router::new()
        .route("/discovery/v1/apis/drive/v3/rest", get(discovery))
        .route("/upload/drive/v3/files", post(uploads::create))
        .route("/upload/drive/v3/files/{id}", patch(uploads::update).merge(put(uploads::update)))
        .route("/resumable/upload/drive/v3/files", post(uploads::create))
        .route("/resumable/upload/drive/v3/files/{id}", patch(uploads::update).merge(put(uploads::update)))
        .route("/upload/drive/v3/sessions/{session}", put(uploads::resume).merge(delete(resume_upload::cancel_upload)))
        .route("/drive/v3/changes/startPageToken", get(changes::start_page_token))
        .route("/drive/v3/changes", get(changes::list))
        .route("/drive/v3/drives", get(drives::list).merge(post(not_implemented)))
        .route("/drive/v3/drives/{id}", get(drives::get).merge(patch(not_implemented)).merge(delete(not_implemented)))
        .route("/drive/v3/files", get(files::list).merge(post(files::create_or_list)))
        .route("/drive/v3/files/{id}", get(files::get).merge(patch(files::update)).merge(delete(files::delete)))
        .route("/drive/v3/files/{id}/revisions", get(revisions::list))
        .route("/drive/v3/files/{id}/revisions/{rev}", get(revisions::get).merge(patch(revisions::update)))
        .route("/drive/v3/{*other}", any(not_implemented))
}

// `GET /discovery/v1/apis/drive/v3/rest`: the document from which google-api-python-client builds its methods. It
// reveals nothing about users.

const DOCUMENT: &str = include_str!("google/discovery.json");

pub async fn discovery(uri: Uri, headers: HeaderMap) -> Result<Json<Value>> {
    let root = format!("{}/", request::origin(&uri, &headers));
    let mut document = document().map_err(|error| DriveError::invalid(error.to_string()))?;
    document["baseUrl"] = json!(format!("{root}drive/v3/"));
    document["rootUrl"] = json!(root);
    Ok(Json(document))
}

fn document() -> serde_json::Result<Value> {
    serde_json::from_str(DOCUMENT)
}

#[cfg(test)]
mod tests {
    use crate::compat::google::document;

    #[test]
    fn the_document_has_what_clients_need() {
        let document = document().unwrap();
        for (resource, methods) in [
            ("files", ["list", "get", "create", "update", "delete"].as_slice()),
            ("revisions", &["list", "get", "update"]),
            ("changes", &["getStartPageToken", "list"]),
            ("drives", &["list", "get"]),
        ] {
            for method in methods {
                assert!(document["resources"][resource]["methods"][method]["path"].is_string(), "{resource}.{method}");
            }
        }
        assert!(
            document["resources"]["files"]["methods"]["create"]["mediaUpload"]["protocols"]["resumable"].is_object()
        );
    }
}
