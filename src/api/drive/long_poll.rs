//! Long polling: a response that may take minutes. It sends a space at intervals, which JSON allows, so that clients,
//! proxies and the node do not consider the connection dead.

use std::time::Duration;

use axum::Json;
use axum::body::Body;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::stream;
use http::HeaderValue;
use http::header::CONTENT_TYPE;
use onggi_observability::access;
use onggi_services::Error;
use serde::Serialize;
use tokio::time::timeout;
use utoipa::ToSchema;

/// The interval between keep-alive spaces. Proxies time out after a minute, and some after half a minute.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(20);

#[derive(Serialize, ToSchema)]
pub struct Waited {
    changes: bool,
}

/// Responds with the result of `waiting`. An error that occurs before the first space is sent gets its own HTTP status.
pub async fn respond<W>(waiting: W) -> Result<Response, Error>
where
    W: Future<Output = Result<bool, Error>> + Send + 'static,
{
    access::note_waiting();
    let mut waiting = Box::pin(waiting);
    if let Ok(changes) = timeout(KEEP_ALIVE_INTERVAL, &mut waiting).await {
        return Ok(Json(Waited { changes: changes? }).into_response());
    }
    let keep_alives = stream::unfold(Some(waiting), |waiting| async {
        let mut waiting = waiting?;
        let Ok(changes) = timeout(KEEP_ALIVE_INTERVAL, &mut waiting).await else {
            return Some((Bytes::from_static(b" "), Some(waiting)));
        };
        // After an error, report a change. The client then asks for the changes and receives the error.
        let waited = Waited { changes: changes.unwrap_or(true) };
        Some((serde_json::to_vec(&waited).unwrap_or_default().into(), None))
    });
    let mut response = Response::new(Body::from_stream(futures::StreamExt::map(keep_alives, Ok::<_, Error>)));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    Ok(response)
}

#[cfg(test)]
mod tests {
    use axum::body::to_bytes;
    use tokio::time::sleep;

    use crate::long_poll::*;

    async fn answered(seconds: u64, changes: Result<bool, Error>) -> Option<String> {
        let waiting = async move {
            sleep(Duration::from_secs(seconds)).await;
            changes
        };
        let body = respond(waiting).await.ok()?.into_body();
        Some(String::from_utf8(to_bytes(body, 1000).await.unwrap().to_vec()).unwrap())
    }

    #[tokio::test(start_paused = true)]
    async fn keepalive_spaces_are_sent_while_nothing_changes() {
        assert_eq!(answered(1, Ok(false)).await.unwrap(), r#"{"changes":false}"#);
        assert_eq!(answered(70, Ok(true)).await.unwrap(), r#"  {"changes":true}"#);
        assert!(answered(1, Err(Error::Vanished)).await.is_none());
        assert_eq!(answered(30, Err(Error::Vanished)).await.unwrap(), r#"{"changes":true}"#);
    }
}
