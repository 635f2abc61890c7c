//! Serves thumbnails at the addresses of Nextcloud's previews. A preview shows the whole picture, and its longer side
//! is rounded up to a power of two; the apps crop and scale it.
//!
//! Invariant: every request finds the file in the same way as a WebDAV download.

use axum::extract::{Request, State};
use axum::response::Response;
use http::StatusCode;
use http::request::Parts;
use onggi_cluster::metadata::tree::MemberRole;
use onggi_cluster::metadata::tree::command::At;
use onggi_services::drive::name;
use onggi_services::drive::thumbnails::ThumbnailSupport;
use percent_encoding::percent_decode_str;
use serde::Deserialize;

use crate::compat::webdav::{DavRequest, actor, error_response};
use crate::error::{DriveError, Result};
use crate::operations::thumbnail;
use crate::request;
use crate::router::DriveApi;

/// The prefix of previews by path. `WIDTH/HEIGHT/PATH` follows it.
pub const BY_PATH: &str = "/index.php/apps/files/api/v1/thumbnail/";
pub const IN_TRASH: &str = "/index.php/apps/files_trashbin/preview";
const EDGE_MIN: u32 = 64;
const EDGE_MAX: u32 = 2048;

#[derive(Deserialize)]
struct Preview {
    #[serde(rename = "fileId")]
    file_id: Option<String>,
    file: Option<String>,
    /// The requested width; `y` is the height. -1 leaves that side unconstrained.
    x: Option<f64>,
    y: Option<f64>,
}

impl Preview {
    fn from_request(head: &Parts) -> Result<Self> {
        let Some(rest) = head.uri.path().strip_prefix(BY_PATH) else { return request::query(&head.uri) };
        let rest =
            percent_decode_str(rest).decode_utf8().map_err(|_| DriveError::invalid("the address is not UTF-8"))?;
        let mut parts = rest.splitn(3, '/');
        match (parts.next().map(str::parse::<f64>), parts.next().map(str::parse::<f64>), parts.next()) {
            (Some(Ok(x)), Some(Ok(y)), Some(path)) => {
                Ok(Self { file_id: None, file: Some(path.to_owned()), x: Some(x), y: Some(y) })
            }
            _ => Err(DriveError::invalid("the address must end with WIDTH/HEIGHT/PATH")),
        }
    }

    fn edge(&self) -> u32 {
        let longer = self.x.unwrap_or(0.0).max(self.y.unwrap_or(0.0));
        (longer as u32).clamp(EDGE_MIN, EDGE_MAX).next_power_of_two()
    }
}

impl DavRequest<'_> {
    pub(super) fn previews(&self) -> ThumbnailSupport {
        self.mounts.api.thumbnails().map_or_else(ThumbnailSupport::default, |_| ThumbnailSupport::detect())
    }
}

pub async fn handle(State(api): State<DriveApi>, request: Request) -> Response {
    let head = request.into_parts().0;
    Box::pin(preview(&api, &head)).await.unwrap_or_else(|error| match error.code {
        // The apps recognize only this status as "there is no preview".
        "no_thumbnail" => error_response(DriveError { status: StatusCode::NOT_FOUND, ..error }),
        _ => error_response(error),
    })
}

async fn preview(api: &DriveApi, head: &Parts) -> Result<Response> {
    let user = actor(api, head).await?;
    let request = DavRequest::new(api, head, &user);
    let preview = Preview::from_request(head)?;
    let missing = || DriveError::not_found("there is no such file");
    let (resolved, at) = match (&preview.file_id, &preview.file) {
        (Some(id), _) => {
            // The Android app sends `oc:id`, which begins with the `fileid`.
            let number = id.split(|c: char| !c.is_ascii_digit()).next().and_then(|digits| digits.parse::<u64>().ok());
            let (mount, entry) = request.mounts.resolve_file_id(number.ok_or_else(missing)?).await?;
            (request.within(mount), At::Entry(entry))
        }
        (None, Some(path)) => {
            let path = name::tree_path(&format!("/{}", path.trim_start_matches('/')))?;
            let (resolved, path) = request.resolve(path).await?.ok_or_else(missing)?;
            (resolved, At::Path(path))
        }
        (None, None) => return Err(DriveError::invalid("a preview needs `fileId` or `file`")),
    };
    let file = match at {
        At::Entry(entry) if head.uri.path() == IN_TRASH => {
            let owner = api.drive().as_owner_of_space(&resolved.actor, MemberRole::Editor).await?;
            api.drive().file_including_trash(&owner, entry).await?
        }
        at => api.drive().file(&resolved.actor, at, None).await?,
    };
    thumbnail::thumbnail_response(api, &resolved.actor, &file, preview.edge(), &head.headers).await
}
