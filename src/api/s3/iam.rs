//! IAM and STS: the APIs with which tools create identities that have fewer rights than the owner of their account
//! (docs/reference/accounts.md).
//!
//! This module implements the protocol: the request is a signed form with an `Action`, and the response is an XML
//! document. `calls` implements the actions.
//!
//! Invariant: an unknown parameter is refused, because it could be a restriction.

mod calls;
mod responses;

use std::time::{Duration, SystemTime};

use bytes::{Bytes, BytesMut};
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::request::Parts;
use http::{HeaderName, HeaderValue, Method, StatusCode};
use http_body_util::{BodyExt, Limited};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_formats::http::host_of;
use onggi_formats::http::xml_writer::XmlWriter;
use onggi_observability::access;
use onggi_services::{Error, Principal, Services};
use tokio::time::timeout;

use crate::api::RequestInfo;
use crate::auth::signature::sha256_hex;
use crate::auth::{AuthOptions, Authenticator, SignedRequest, look_up_secret, session_token};
use crate::condition_keys;
use crate::error::{ErrorCode, S3Error};
use crate::iam::calls::{Call, Service, WITH_LDAP, WITH_TOKEN};
use crate::iam::responses::Content;
use crate::reply::{self, APPLICATION_XML, Reply, ReplyBody};
use crate::request_body::Incoming;
use crate::router::target::virtual_host_bucket;
use crate::router::{Query, Target};

/// The largest request body. It fits a policy of 20 KiB, in which each byte may be percent-encoded as three.
const BODY_BYTES_MAX: usize = 128 << 10;

/// The time limit for the body, which must be read before the signature can be verified.
const BODY_TIME_MAX: Duration = Duration::from_secs(20);

const CONTENT_SHA256: HeaderName = HeaderName::from_static("x-amz-content-sha256");

pub struct IamApi {
    services: Services,
    iam: Authenticator,
    sts: Authenticator,
}

/// An error response of IAM or STS, with the error code that AWS uses.
#[derive(Debug, PartialEq, Eq)]
struct IamFault {
    status: StatusCode,
    code: &'static str,
    message: String,
}

type Result<T, E = IamFault> = std::result::Result<T, E>;

/// Returns whether the request is a call of IAM or STS. No operation of S3 has such a form.
pub fn is_call(request: &http::Request<Incoming>, domains: &[String]) -> bool {
    let content_type = || request.headers().get(CONTENT_TYPE).map_or(&b""[..], HeaderValue::as_bytes);
    let is_form = || content_type().to_ascii_lowercase().starts_with(b"application/x-www-form-urlencoded");
    request.method() == Method::POST
        && request.uri().path() == "/"
        && (is_form()
            || request.uri().query().is_some_and(|query| query.contains(WITH_TOKEN) || query.contains(WITH_LDAP)))
        && virtual_host_bucket(host_of(request.uri(), request.headers()), domains).is_none()
}

impl IamApi {
    pub fn new(services: Services, options: &AuthOptions) -> Self {
        let authenticator_for = |service| {
            Authenticator::new(AuthOptions { service, region: None, sigv2_headers: false, ..options.clone() })
        };
        Self { services, iam: authenticator_for("iam"), sts: authenticator_for("sts") }
    }

    pub async fn answer(&self, request: http::Request<Incoming>, info: &RequestInfo) -> Reply {
        reply_with(self.run(request, info).await, info)
    }

    /// Runs an IAM call for a caller who was authenticated by other means than a signature.
    pub async fn answer_for(&self, caller: &Principal, form: &[u8], info: &RequestInfo) -> Reply {
        let run = async {
            let call = Call::parse(Query::parse(form_text(form)?)?, self.services.dialect())?;
            match call.service() {
                Service::Iam => Ok((call.run(&self.services, caller).await?, call)),
                Service::Sts => Err(IamFault::denied("Calls of STS must be signed")),
            }
        };
        reply_with(run.await, info)
    }

    async fn run(&self, request: http::Request<Incoming>, info: &RequestInfo) -> Result<(Option<Content>, Call)> {
        let (head, body) = request.into_parts();
        let body = read(body).await?;
        let form = form_text(&body)?;
        // Some clients of MinIO send the parameters in the query.
        let form = Query::parse(if form.is_empty() { head.uri.query().unwrap_or("") } else { form })?;
        if let Some(action) = Call::action_in(&form) {
            access::set_operation(action);
        }
        let now = self.services.accounts.latest_time();
        let sender =
            |caller| condition_keys::sender(self.services.dialect(), caller, info.origin(), None, &head.headers, now);
        Ok(if form.get("Action") == Some(WITH_TOKEN) {
            let call = Call::parse(form, self.services.dialect())?;
            (Some(call.assume_with_token(&self.services, &sender(None)).await?), call)
        } else if form.get("Action") == Some(WITH_LDAP) {
            let call = Call::parse(form, self.services.dialect())?;
            (Some(call.assume_with_ldap(&self.services, info.source).await?), call)
        } else if head.headers.contains_key(AUTHORIZATION) {
            let caller = self.authenticate(&head, &body).await?;
            access::note_user(&caller.name);
            let call = Call::parse(form, self.services.dialect())?;
            match call.service() {
                Service::Iam => (call.run(&self.services, &caller).await?, call),
                Service::Sts => (Some(call.run_sts(&self.services, &sender(Some(caller))).await?), call),
            }
        } else {
            return Err(IamFault::new(
                StatusCode::FORBIDDEN,
                "MissingAuthenticationToken",
                "The request is not signed",
            ));
        })
    }

    async fn authenticate(&self, head: &Parts, body: &Bytes) -> Result<Principal> {
        let mut headers = head.headers.clone();
        // Only S3 clients send this header, but the body's hash is signed in any case.
        headers.insert(CONTENT_SHA256, HeaderValue::try_from(sha256_hex(body)).map_err(|_| ErrorCode::InternalError)?);
        let query = Query::parse(head.uri.query().unwrap_or(""))?;
        let signed = SignedRequest {
            method: &head.method,
            uri: &head.uri,
            headers: &headers,
            query: &query,
            target: &Target::Service,
            now: SystemTime::now(),
            latest: self.services.accounts.latest_time(),
        };
        let authorization = head.headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok()).unwrap_or("");
        let authenticator = if authorization.contains("/sts/aws4_request") { &self.sts } else { &self.iam };
        let mut principal = None;
        let services = &self.services;
        let principal_slot = &mut principal;
        let token = session_token(&headers, &query);
        authenticator
            .authenticate(signed, |access_key| look_up_secret(services, access_key, token, principal_slot))
            .await?;
        principal.ok_or_else(|| ErrorCode::AccessDenied.into())
    }
}

fn form_text(form: &[u8]) -> Result<&str> {
    std::str::from_utf8(form).map_err(|_| IamFault::invalid("The form is not valid UTF-8"))
}

fn reply_with(outcome: Result<(Option<Content>, Call)>, info: &RequestInfo) -> Reply {
    let (content, call) = match outcome {
        Ok(answered) => answered,
        Err(fault) => {
            access::note_error_code(fault.code);
            return fault.into_reply(info);
        }
    };
    let action = call.action();
    let namespace = call.service().namespace();
    let mut xml = XmlWriter::document();
    xml.nest_with_attributes(&format!("{action}Response"), &format!(" xmlns=\"{namespace}\""), |xml| {
        if let Some(content) = content {
            xml.nest(&format!("{action}Result"), |xml| content.write(xml));
        }
        xml.nest("ResponseMetadata", |xml| xml.text("RequestId", &info.id));
    });
    reply::xml(xml.finish())
}

async fn read(body: Incoming) -> Result<Bytes> {
    let collected = async {
        let mut body = Limited::new(body, BODY_BYTES_MAX);
        let mut read = BytesMut::new();
        while let Some(frame) = body.frame().await {
            if let Ok(data) = frame.ok()?.into_data() {
                read.extend_from_slice(&data);
            }
        }
        Some(read.freeze())
    };
    let read = timeout(BODY_TIME_MAX, collected).await.ok().flatten();
    read.ok_or_else(|| IamFault::invalid("The form is unreadable, too slow, or longer than 128 KiB"))
}

impl IamFault {
    fn new(status: StatusCode, code: &'static str, message: impl Into<String>) -> Self {
        Self { status, code, message: message.into() }
    }

    fn invalid(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "ValidationError", message)
    }

    fn denied(message: impl Into<String>) -> Self {
        Self::new(StatusCode::FORBIDDEN, "AccessDenied", message)
    }

    fn into_reply(self, info: &RequestInfo) -> Reply {
        let kind = if self.status.is_server_error() { "Receiver" } else { "Sender" };
        let mut xml = XmlWriter::document();
        xml.nest_with_attributes("ErrorResponse", &format!(" xmlns=\"{}\"", Service::Iam.namespace()), |xml| {
            xml.nest("Error", |xml| {
                xml.text("Type", kind);
                xml.text("Code", self.code);
                xml.text("Message", &self.message);
            });
            xml.text("RequestId", &info.id);
        });
        let mut reply = reply::with_body(self.status, ReplyBody::Whole(xml.finish().into()));
        reply.headers_mut().insert(CONTENT_TYPE, APPLICATION_XML);
        reply
    }
}

impl From<S3Error> for IamFault {
    fn from(error: S3Error) -> Self {
        let code = match error.code {
            ErrorCode::InvalidAccessKeyId => "InvalidClientTokenId",
            code => code.as_str(),
        };
        Self::new(error.code.status(), code, error.message)
    }
}

impl From<ErrorCode> for IamFault {
    fn from(code: ErrorCode) -> Self {
        S3Error::from(code).into()
    }
}

impl From<Error> for IamFault {
    fn from(error: Error) -> Self {
        let (status, code) = match &error {
            Error::Policy(_) => (StatusCode::BAD_REQUEST, "MalformedPolicyDocument"),
            Error::TextTooLong(_) => (StatusCode::BAD_REQUEST, "ValidationError"),
            Error::Refused(Refusal::NoSuchIamUser | Refusal::NoSuchIamPolicy | Refusal::NoSuchAccessKey) => {
                (StatusCode::NOT_FOUND, "NoSuchEntity")
            }
            Error::Refused(Refusal::IamUserExists) => (StatusCode::CONFLICT, "EntityAlreadyExists"),
            Error::Refused(Refusal::IamUserInUse) => (StatusCode::CONFLICT, "DeleteConflict"),
            Error::SessionExpired => (StatusCode::BAD_REQUEST, "ExpiredTokenException"),
            Error::Refused(Refusal::IamLimit { .. }) => (StatusCode::CONFLICT, "LimitExceeded"),
            _ => return S3Error::from(error).into(),
        };
        Self::new(status, code, error.to_string())
    }
}
