//! Signs the requests to an S3 store or to the admin API.

use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};
use aws_credential_types::Credentials;
use aws_sigv4::http_request::{
    PayloadChecksumKind, PercentEncodingMode, SignableRequest, SignatureLocation, SigningSettings,
    UriPathNormalizationMode, sign,
};
use aws_sigv4::sign::v4;
use http::Request;
use http::header::HOST;
use onggi_formats::key_pair::KeyPair;

pub use aws_sigv4::http_request::SignableBody;

/// Signs a request and all its headers with Signature Version 4, for a service and a region.
pub fn sign_request<B>(
    request: &mut Request<B>,
    keys: &KeyPair,
    scope: (&str, &str),
    body: SignableBody<'_>,
) -> Result<()> {
    sign_with(request, keys, scope, body, SystemTime::now(), SigningSettings::default())
}

/// Like `sign_request`, but with the signature in the query, where it is valid for `expiry` from `time` on.
pub fn presign_request<B>(
    request: &mut Request<B>,
    keys: &KeyPair,
    scope: (&str, &str),
    time: SystemTime,
    expiry: Duration,
) -> Result<()> {
    let mut settings = SigningSettings::default();
    settings.signature_location = SignatureLocation::QueryParams;
    settings.expires_in = Some(expiry);
    sign_with(request, keys, scope, SignableBody::UnsignedPayload, time, settings)
}

fn sign_with<B>(
    request: &mut Request<B>,
    KeyPair { access_key, secret }: &KeyPair,
    (service, region): (&str, &str),
    body: SignableBody<'_>,
    time: SystemTime,
    mut settings: SigningSettings,
) -> Result<()> {
    let host = request.uri().authority().map_or("", |authority| authority.as_str()).parse()?;
    request.headers_mut().insert(HOST, host);
    let identity = Credentials::new(access_key, secret.expose(), None, None, "onggi").into();
    // As in S3, the path is signed without normalization, and the hash of the body is sent as a header.
    settings.percent_encoding_mode = PercentEncodingMode::Single;
    settings.uri_path_normalization_mode = UriPathNormalizationMode::Disabled;
    settings.payload_checksum_kind = PayloadChecksumKind::XAmzSha256;
    let parameters = v4::SigningParams::builder().identity(&identity).region(region).name(service);
    let parameters = parameters.time(time).settings(settings).build()?.into();
    let mut headers = Vec::new();
    for (name, value) in request.headers() {
        let text = std::str::from_utf8(value.as_bytes()).with_context(|| format!("the header {name} is not UTF-8"))?;
        headers.push((name.as_str(), text));
    }
    let signable =
        SignableRequest::new(request.method().as_str(), request.uri().to_string(), headers.into_iter(), body)?;
    sign(signable, &parameters)?.into_parts().0.apply_to_request_http1x(request);
    Ok(())
}
