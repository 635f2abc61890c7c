//! The tus API: resumable uploads for browsers (tus 1.0, with creation, creation-with-upload, creation-defer-length,
//! expiration, checksum, termination and concatenation), on the same sessions as every other upload. These modules
//! define the protocol's headers and statuses. Clients interpret 409 as a wrong offset and retry, so no other error may
//! have this status.

mod patch;
mod reply;
mod uploads;

use axum::Router;
use onggi_web_middleware::routes::{delete, head, options, patch, post};

use crate::router::DriveApi;

pub fn router() -> Router<DriveApi> {
    let collection = || options(uploads::capabilities).merge(post(uploads::create));
    Router::new().route("/files/tus", collection()).route("/files/tus/", collection()).route(
        "/files/tus/{session}",
        head(uploads::progress)
            .merge(patch(patch::patch))
            .merge(delete(uploads::terminate))
            .merge(post(patch::overridden))
            .merge(options(uploads::capabilities)),
    )
}
