//! The endpoints that Nextcloud's clients query before they use WebDAV: the server's status, its capabilities, and the
//! user.
//!
//! Invariant: only features that work are announced, so clients hide the rest.

use axum::extract::{Path, Request, State};
use axum::response::{IntoResponse, Response};
use axum::{Json, Router};
use http::StatusCode;
use onggi_web_middleware::routes::{any, get};
use serde_json::{Value, json};

use crate::compat::webdav::properties::UNLIMITED;
use crate::compat::webdav::{actor, error_response, previews, shares};
use crate::error::{DriveError, Result};
use crate::router::DriveApi;

/// The Nextcloud release whose protocol Onggi implements. Clients refuse releases that they consider too old.
const MAJOR: u32 = 28;

pub fn router() -> Router<DriveApi> {
    Router::new()
        .route("/status.php", get(status))
        .route("/ocs/{version}/cloud/{what}", get(ocs))
        // Without this response, phone apps assume that they are behind a captive portal, and upload nothing.
        .route("/index.php/204", get(async || StatusCode::NO_CONTENT))
        .route("/index.php/core/preview", get(previews::handle))
        .route("/index.php/core/preview.png", get(previews::handle))
        .route(&format!("{}{{*rest}}", previews::BY_PATH), get(previews::handle))
        .route(previews::IN_TRASH, get(previews::handle))
        .route("/ocs/{version}/apps/files_sharing/api/v1/shares", any(shares::handle))
        .route("/ocs/{version}/apps/files_sharing/api/v1/shares/{number}", any(shares::handle))
        .route("/ocs/{version}/apps/files_sharing/api/v1/sharees", get(shares::handle))
}

async fn status() -> Json<Value> {
    Json(json!({
        "installed": true,
        "maintenance": false,
        "needsDbUpgrade": false,
        "version": format!("{MAJOR}.0.0.0"),
        "versionstring": format!("{MAJOR}.0.0"),
        "edition": "",
        "productname": "Onggi",
        "extendedSupport": false,
    }))
}

async fn ocs(State(api): State<DriveApi>, Path((version, call)): Path<(String, String)>, request: Request) -> Response {
    let data = match call.as_str() {
        "capabilities" => Ok(capabilities()),
        "user" => user(&api, request).await,
        _ => Err(DriveError::not_found("there is no such call")),
    };
    let meta = json!({ "status": "ok", "statuscode": if version == "v1.php" { 100 } else { 200 }, "message": "OK" });
    data.map_or_else(error_response, |data| Json(json!({ "ocs": { "meta": meta, "data": data } })).into_response())
}

fn capabilities() -> Value {
    let numbered = ["com", "lpt"].into_iter().flat_map(|name| (0..10).map(move |number| format!("{name}{number}")));
    let devices: Vec<String> = ["con", "prn", "aux", "nul"].map(String::from).into_iter().chain(numbered).collect();
    json!({
        "version": { "major": MAJOR, "minor": 0, "micro": 0, "string": format!("{MAJOR}.0.0"), "edition": "" },
        "capabilities": {
            "core": { "pollinterval": 60, "webdav-root": "remote.php/webdav" },
            "dav": { "chunking": "1.0" },
            "checksums": { "supportedTypes": ["MD5"], "preferredUploadType": "MD5" },
            "files": {
                "bigfilechunking": true,
                "undelete": true,
                "versioning": true,
                "version_deletion": true,
                "forbidden_filename_basenames": devices,
                "forbidden_filename_characters": ["\\", "/", "*", "?", "\"", "<", ">", "|"],
                "forbidden_filename_extensions": [" ", "."],
            },
            "files_sharing": {
                "api_enabled": true,
                "resharing": false,
                "group_sharing": true,
                "group": { "enabled": true, "expire_date": { "enabled": false } },
                "default_permissions": 1,
                "public": {
                    "enabled": true,
                    "multiple_links": true,
                    "password": { "enforced": false, "askForOptionalPassword": false },
                    "expire_date": { "enabled": false },
                    "send_mail": false,
                    // Clients would create a link first and then change its role, which Onggi does not allow.
                    "upload": false,
                    "upload_files_drop": false,
                },
                "user": { "send_mail": false, "expire_date": { "enabled": false } },
                "sharee": { "query_lookup_default": false },
                "federation": { "outgoing": false, "incoming": false },
            },
        },
    })
}

async fn user(api: &DriveApi, request: Request) -> Result<Value> {
    let actor = actor(api, &request.into_parts().0).await?;
    let used = api.drive().usage(&actor).await?.total;
    let name = &actor.principal.name;
    let quota = match actor.principal.quota_bytes {
        Some(total) => {
            let relative = 100.0 * used as f64 / total.max(1) as f64;
            json!({ "used": used, "free": total.saturating_sub(used), "total": total, "quota": total, "relative": relative })
        }
        None => json!({ "used": used, "free": UNLIMITED, "total": UNLIMITED, "quota": UNLIMITED, "relative": 0 }),
    };
    Ok(json!({ "id": name, "display-name": name, "displayname": name, "email": null, "enabled": true, "quota": quota }))
}
