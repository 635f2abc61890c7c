//! Presign: creates presigned S3 URLs for clients without an access key ("Authenticating requests: using query
//! parameters", Amazon S3 API Reference).

use std::time::{Duration, SystemTime};

use crate::{BoxError, KeyPair, ObjectTarget};
use aws_credential_types::Credentials;
use aws_sigv4::http_request::{
    PercentEncodingMode, SignableBody, SignableRequest, SignatureLocation, SigningSettings, UriPathNormalizationMode,
    sign,
};
use aws_sigv4::sign::v4;
use onggi_cluster::metadata::expiry::LatestTime;
use onggi_formats::percent::segment;

/// How clients reach the S3 API.
#[derive(Clone, Debug)]
pub struct Presigner {
    /// For example `https://s3.example`. `None`: this node, with the host name of the client's request.
    pub public_url: Option<String>,
    /// The scheme of this node's S3 listener, `http` or `https`. `port` is its port.
    pub scheme: &'static str,
    pub port: u16,
    pub region: String,
}

/// One part of a multipart upload.
pub struct PartAddress<'a> {
    pub bucket: &'a str,
    pub key: &'a str,
    pub upload: String,
    pub number: u16,
}

impl Presigner {
    /// Returns the base URL. `host` is the name by which the client reaches this node.
    pub fn base(&self, host: &str) -> String {
        let local_url = || format!("{}://{host}:{}", self.scheme, self.port);
        self.public_url.as_ref().map_or_else(local_url, |url| url.trim_end_matches('/').to_owned())
    }

    /// Returns a URL for a `PUT` with the data of the part as body, valid for `lifetime`.
    pub fn upload_part(
        &self,
        base: &str,
        key: &KeyPair,
        part: &PartAddress<'_>,
        now: LatestTime,
        lifetime: Duration,
    ) -> Result<String, BoxError> {
        let query = format!("partNumber={}&uploadId={}", part.number, part.upload);
        self.sign("PUT", format!("{}?{query}", address(base, part.bucket, part.key)), base, key, now, lifetime)
    }

    /// Returns a URL with which browsers save an object under its name, valid for `lifetime`. `version` is the ID of a
    /// version, if it is not the latest.
    pub fn download(
        &self,
        base: &str,
        key: &KeyPair,
        object: &ObjectTarget,
        version: Option<&str>,
        now: LatestTime,
        lifetime: Duration,
    ) -> Result<String, BoxError> {
        let name = object.key.as_str().rsplit('/').find(|name| !name.is_empty()).unwrap_or_default();
        let disposition = format!("attachment; filename*=UTF-8''{}", segment(name));
        let version = version.map(|version| format!("&versionId={}", segment(version))).unwrap_or_default();
        let query = format!("response-content-disposition={}{version}", segment(&disposition));
        let url = format!("{}?{query}", address(base, object.bucket.as_str(), object.key.as_str()));
        self.sign("GET", url, base, key, now, lifetime)
    }

    /// Adds a signature to a URL that has a query.
    fn sign(
        &self,
        method: &str,
        url: String,
        base: &str,
        key: &KeyPair,
        now: LatestTime,
        lifetime: Duration,
    ) -> Result<String, BoxError> {
        let host = base.split_once("://").map_or("", |(_, host)| host);
        let identity = Credentials::new(&key.access_key, key.secret.expose(), None, None, "onggi").into();
        let mut settings = SigningSettings::default();
        settings.percent_encoding_mode = PercentEncodingMode::Single;
        settings.uri_path_normalization_mode = UriPathNormalizationMode::Disabled;
        settings.signature_location = SignatureLocation::QueryParams;
        settings.expires_in = Some(lifetime);
        let parameters = v4::SigningParams::builder()
            .identity(&identity)
            .region(&self.region)
            .name("s3")
            .time(SystemTime::UNIX_EPOCH + Duration::from_millis(now.unix_ms))
            .settings(settings)
            .build()?
            .into();
        let headers = [("host", host)].into_iter();
        let signable = SignableRequest::new(method, url.as_str(), headers, SignableBody::UnsignedPayload)?;
        let (instructions, _) = sign(signable, &parameters)?.into_parts();
        let (_, parameters) = instructions.into_parts();
        Ok(parameters.iter().fold(url, |url, (name, value)| format!("{url}&{name}={}", segment(value))))
    }
}

fn address(base: &str, bucket: &str, key: &str) -> String {
    let path: Vec<String> = [bucket].into_iter().chain(key.split('/')).map(|part| segment(part).to_string()).collect();
    format!("{base}/{}", path.join("/"))
}
