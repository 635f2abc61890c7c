//! Request bodies of the accounts API: forms and JSON with a few short fields. Size and time are limited, because the
//! sender is not authenticated yet.

use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::response::Response;
use bytes::Bytes;
use http::HeaderMap;
use http::header::CONTENT_TYPE;
use onggi_admission::ticket;
use onggi_services::Secret;
use onggi_services::accounts::AccountError;
use onggi_web_middleware::auth::{PeerAddress, Result};
use onggi_web_middleware::headers::Origin;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::time::timeout;
use utoipa::ToSchema;

use crate::{Accounts, AuthenticatedCaller, second_factor};

const BYTES_MAX: usize = 16 << 10;

/// The time limit for reading a body, because a request in progress counts against the limit on concurrent requests.
const TIME_MAX: Duration = Duration::from_secs(20);

/// The fields of an `application/x-www-form-urlencoded` body or of a query.
pub struct Form(Vec<(String, String)>);

impl Form {
    pub async fn read(body: Body) -> Result<Self> {
        Ok(Self::parse(&read(body).await?))
    }

    pub fn parse(bytes: &[u8]) -> Self {
        Self(form_urlencoded::parse(bytes).into_owned().collect())
    }

    /// Returns a parameter. As RFC 6749 §3.1 says, an empty parameter counts as omitted, and none may occur twice.
    pub fn get(&self, name: &str) -> Result<Option<&str>> {
        let mut values = self.0.iter().filter(|(key, _)| key == name).map(|(_, value)| value.as_str());
        let value = values.next();
        if values.next().is_some() {
            return Err(AccountError::Invalid("a parameter occurs twice".into()).into());
        }
        Ok(value.filter(|value| !value.is_empty()))
    }

    pub fn require(&self, name: &str, missing: &'static str) -> Result<&str> {
        Ok(self.get(name)?.ok_or_else(|| AccountError::Invalid(missing.into()))?)
    }
}

/// Reads a JSON body. The JSON content type is required, because a page of another site can send a form here without
/// permission, but not JSON.
pub async fn json<T: DeserializeOwned>(request: Request) -> Result<T> {
    let content_type = request.headers().get(CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or("");
    if !content_type.split(';').next().is_some_and(|kind| kind.trim().eq_ignore_ascii_case("application/json")) {
        return Err(AccountError::Invalid("the body must be application/json".into()).into());
    }
    let bytes = read(request.into_body()).await?;
    serde_json::from_slice(&bytes).map_err(|_| AccountError::Invalid("the body is not the expected JSON".into()).into())
}

/// Refuses requests from pages of other sites, as reported by the browser (W3C Fetch Metadata). Such a page could
/// otherwise sign a person in to an account that is not theirs.
pub fn refuse_other_sites(headers: &HeaderMap) -> Result<()> {
    let site = headers.get("sec-fetch-site").map(|value| value.as_bytes());
    if matches!(site, None | Some(b"same-origin" | b"none")) {
        return Ok(());
    }
    Err(AccountError::Denied("the request comes from a page of another site".into()).into())
}

async fn read(body: Body) -> Result<Bytes> {
    ticket::await_body()?;
    match timeout(TIME_MAX, to_bytes(body, BYTES_MAX)).await {
        Ok(Ok(bytes)) => Ok(bytes),
        Ok(Err(_)) | Err(_) => Err(AccountError::Invalid(
            "the body could not be read, arrived too slowly, or is larger than 16 KiB".into(),
        )
        .into()),
    }
}

// `POST /account/password`: changes the user's own password, given the old one.

#[derive(Deserialize, ToSchema)]
#[schema(as = ChangePassword)]
#[serde(deny_unknown_fields)]
struct Change {
    old: String,
    new: String,
    /// As for signing in on the web page.
    otp: Option<String>,
    /// As for signing in on the web page.
    passkey: Option<String>,
}

/// Change the password
///
/// This ends all other sign-ins. App passwords stay valid.
#[utoipa::path(
    post, path = "/account/password", tag = "account", operation_id = "change_password", request_body = Change,
    security(("token" = []), ("console" = [], "csrf" = [])),
    responses((status = 204, description = "The password was changed.")),
)]
pub async fn change(
    State(accounts): State<Accounts>,
    AuthenticatedCaller(caller): AuthenticatedCaller,
    address: PeerAddress,
    Origin(origin): Origin,
    request: Request,
) -> Result<Response> {
    let Change { old, new, otp, passkey } = json(request).await?;
    let second_factor = second_factor::second_step(origin, otp, passkey);
    accounts.service.change_password(&caller, Secret::new(old), second_factor, Secret::new(new), address.ip()).await?;
    Ok(crate::no_content())
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use axum::extract::Request;
    use http::header::CONTENT_TYPE;

    use crate::request_body::{BYTES_MAX, Form, json, refuse_other_sites};

    #[test]
    fn a_repeated_parameter_is_refused() {
        let form = Form::parse(b"a=1+2%26&b=&c=1&c=1");
        assert_eq!(form.get("a").unwrap(), Some("1 2&"));
        assert_eq!(form.get("b").unwrap(), None);
        assert_eq!(form.get("d").unwrap(), None);
        assert!(form.get("c").is_err());
        assert!(form.require("b", "b is missing").is_err());
    }

    #[test]
    fn a_page_of_another_site_signs_nobody_in() {
        let check = |site: Option<&'static str>| {
            let headers = site.map(|site| ("sec-fetch-site".parse().unwrap(), http::HeaderValue::from_static(site)));
            refuse_other_sites(&headers.into_iter().collect()).is_ok()
        };
        assert_eq!([None, Some("same-origin"), Some("none")].map(check), [true; 3]);
        assert_eq!([Some("cross-site"), Some("same-site"), Some("")].map(check), [false; 3]);
    }

    #[tokio::test]
    async fn a_json_body_needs_the_json_content_type() {
        let read = async |content_type: &str| {
            let request = Request::builder().header(CONTENT_TYPE, content_type).body(Body::from("[1]")).unwrap();
            json::<Vec<u32>>(request).await.is_ok()
        };
        assert!(read("application/json").await && read("Application/JSON; charset=utf-8").await);
        assert!(!read("text/plain").await && !read("application/x-www-form-urlencoded").await);
    }

    #[tokio::test]
    async fn a_long_body_is_not_read_to_its_end() {
        assert!(Form::read(Body::from(vec![b'a'; BYTES_MAX + 1])).await.is_err());
        assert!(Form::read(Body::from(vec![b'a'; BYTES_MAX])).await.is_ok());
    }
}
