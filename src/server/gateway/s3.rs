//! Connects the S3 API to its listener.

use http::HeaderValue;
use http::header::AUTHORIZATION;
use http::header::COOKIE;
use http::{HeaderMap, Request, Response, Uri};
use onggi_s3::api::refusal;
use onggi_s3::error::S3Error;
use onggi_s3::reply::{Reply, ReplyBody};
use onggi_s3::router::Operation;
use onggi_s3::{RequestInfo, S3Api};
use onggi_web_middleware::auth::COOKIE_NAME;

use crate::access_log::RequestId;
use crate::body::RequestBody;
use crate::connection::ConnectionInfo;
use crate::front::{Api, OperationName};

impl Api for S3Api {
    const NAME: &'static str = "s3";
    type Body = ReplyBody;

    async fn handle(
        &self,
        mut request: Request<RequestBody>,
        id: RequestId,
        connection: ConnectionInfo,
    ) -> Response<ReplyBody> {
        // Browsers send the web page's cookies to every port of its host. A stored page could read them in an error that
        // repeats the signed headers.
        let has_session_cookie =
            |cookies: &HeaderValue| String::from_utf8_lossy(cookies.as_bytes()).contains(COOKIE_NAME);
        if request.headers().get_all(COOKIE).iter().any(has_session_cookie) {
            request.headers_mut().remove(COOKIE);
        }
        let mut reply = S3Api::handle(self, request, info(id, connection)).await;
        if let Some(operation) = reply.extensions().get::<Operation>().copied() {
            reply.extensions_mut().insert(OperationName(operation.name()));
        }
        reply
    }

    fn slow_down(
        &self,
        request: &Request<RequestBody>,
        id: RequestId,
        connection: ConnectionInfo,
    ) -> Response<ReplyBody> {
        S3Api::slow_down(request, &info(id, connection))
    }
}

pub fn info(id: RequestId, connection: ConnectionInfo) -> RequestInfo {
    let client = connection.client;
    let tls = connection.tls || client.over_tls;
    let tls_version = connection.tls_version;
    RequestInfo {
        id: id.to_string().into(),
        tls,
        tls_version,
        source: client.known(),
        is_peer_trusted: connection.is_peer_trusted,
    }
}

// Recognises the requests of S3 clients whose endpoint is the web port, and answers them with an S3 error. Otherwise
// they would get a web page, and fail to parse it as XML.

/// Query parameters of presigned URLs and listings, which no path of the web port uses.
const S3_PARAMETERS: [&str; 3] = ["x-amz-credential", "awsaccesskeyid", "list-type"];

pub fn is_for_s3(uri: &Uri, headers: &HeaderMap) -> bool {
    let authorization = headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok()).unwrap_or("");
    // The admin API accepts signatures, too, but for a service name of its own.
    let is_signed = authorization.starts_with("AWS ") || authorization.contains("/s3/aws4_request");
    let names = uri.query().unwrap_or("").split('&').filter_map(|pair| pair.split('=').next());
    is_signed || names.map(str::to_ascii_lowercase).any(|name| S3_PARAMETERS.contains(&name.as_str()))
}

/// Returns the S3 error for a misdirected request. `address` is the S3 endpoint for this client.
pub fn answer(request: &Request<RequestBody>, id: RequestId, address: &str) -> Reply {
    let message = format!("This port serves the web page and the drive, not S3. Set the endpoint to {address}");
    refusal(S3Error::invalid_request(message), request, &id.to_string())
}

#[cfg(test)]
mod tests {
    use http::header::AUTHORIZATION;
    use http::{HeaderMap, HeaderValue};

    use crate::s3::is_for_s3;

    fn check(uri: &str, authorization: &'static str) -> bool {
        let headers = HeaderMap::from_iter([(AUTHORIZATION, HeaderValue::from_static(authorization))]);
        is_for_s3(&uri.parse().unwrap(), &headers)
    }

    #[test]
    fn only_s3_requests_are_recognized() {
        let signed_for_s3 =
            "AWS4-HMAC-SHA256 Credential=OG1/20260101/us-east-1/s3/aws4_request, SignedHeaders=host, Signature=0";
        let signed_for_admins = "AWS4-HMAC-SHA256 Credential=OG1/20260101/us-east-1/onggi-admin/aws4_request, SignedHeaders=host, Signature=0";
        for (uri, authorization) in [
            ("/", signed_for_s3),
            ("/bucket/key", "AWS OG1:c2lnbmF0dXJl"),
            ("/bucket/key?X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential=OG1%2F20260101", ""),
            ("/bucket/key?AWSAccessKeyId=OG1&Signature=0&Expires=1", ""),
            ("/bucket?list-type=2&prefix=", ""),
        ] {
            assert!(check(uri, authorization), "{uri} {authorization}");
        }
        for (uri, authorization) in [
            ("/", ""),
            ("/admin/v1/users", signed_for_admins),
            ("/files/list?path=x-amz-credential", "Bearer og_token"),
            ("/oauth2/authorize?client_id=list-type", "Basic b25nZ2k="),
        ] {
            assert!(!check(uri, authorization), "{uri} {authorization}");
        }
    }
}
