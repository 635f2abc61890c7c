//! A routed and authenticated S3 request, and the parsing of parameters that several operations share.

use std::str::FromStr;
use std::sync::Arc;

use http::{HeaderMap, HeaderName};
use onggi_cluster::metadata::dialect::Dialect;
use onggi_cluster::metadata::object::command::VersionSelector;
use onggi_cluster::metadata::object::{ObjectHeaders, Pairs};
use onggi_services::access::authorization::{RequestSender, RestrictedCaller};
use onggi_services::access::policy::{Facts, RequestOrigin};
use onggi_services::deferred::Deferred;
use onggi_services::objects::multipart::UploadTarget;
use onggi_services::{BucketName, ObjectKey, ObjectTarget, Principal};

use crate::api::S3Options;
use crate::bucket::versioning;
use crate::error::{Result, S3Error};
use crate::object::multipart::parse_part_number;
use crate::object::tagging;
use crate::request_body::RequestBody;
use crate::router::{Query, Target};
use crate::{dialect, headers};

pub struct Request {
    pub options: Arc<S3Options>,
    /// The store's dialect, or Onggi's own for the bucket of a drive.
    pub dialect: Dialect,
    /// The user in whose name the operation runs: the caller, or the owner of the bucket if its policy admits the
    /// caller.
    pub principal: Principal,
    /// The caller, if a policy, an ACL or a limited key restricts what it may do.
    pub restricted: Option<RestrictedCaller>,
    pub origin: RequestOrigin,
    /// The condition keys of the sender, as in `RequestSender`.
    pub facts: Deferred<Facts>,
    pub target: Target,
    pub query: Query,
    pub headers: HeaderMap,
    /// Prefix of object URLs, in the style of the request. It is empty except for CompleteMultipartUpload.
    pub bucket_url: String,
    pub body: RequestBody,
}

impl Request {
    pub fn bucket(&self) -> Result<&BucketName> {
        self.target.bucket()
    }

    /// Returns the caller, so that its access to another bucket can be checked.
    pub fn sender(&self) -> RequestSender {
        match &self.restricted {
            Some(restricted) => restricted.sender.clone(),
            None => RequestSender {
                principal: Some(self.principal.clone()),
                origin: self.origin,
                facts: self.facts.clone(),
            },
        }
    }

    /// Returns the user in whose name the operation runs, and the caller if it is restricted.
    pub fn actor(&self) -> (&Principal, Option<&RestrictedCaller>) {
        (&self.principal, self.restricted.as_ref())
    }

    pub fn object(&self) -> Result<ObjectTarget> {
        let (bucket, key) = self.target.object()?;
        Ok(ObjectTarget { bucket: bucket.clone(), key: ObjectKey::parse(key)? })
    }

    /// Parses `versionId=…`.
    pub fn version(&self) -> Result<VersionSelector> {
        versioning::parse_id(self.query.get("versionId"))
    }

    /// Parses `uploadId=…`. An invalid ID is treated like that of a missing upload.
    pub fn upload(&self) -> Result<UploadTarget> {
        let upload = upload_id(self.query.get("uploadId").unwrap_or(""))?;
        Ok(UploadTarget { target: self.object()?, upload })
    }

    /// Parses `partNumber=…`, if it exists.
    pub fn part_number(&self) -> Result<Option<u16>> {
        self.query.get("partNumber").map(parse_part_number).transpose()
    }

    pub fn required_part_number(&self) -> Result<u16> {
        let missing = || S3Error::invalid_argument("This operation requires a part number.", "partNumber", "");
        self.part_number()?.ok_or_else(missing)
    }

    /// Returns a header as text. `x-amz-*` headers are always valid UTF-8 (`headers::require_text`); others are ignored
    /// if they are not. `name` must be in lower case.
    pub fn header(&self, name: &str) -> Option<&str> {
        headers::first_value(&self.headers, name).and_then(|value| std::str::from_utf8(value.as_bytes()).ok())
    }

    /// Parses `x-amz-tagging`.
    pub fn tags(&self) -> Result<Pairs> {
        self.header("x-amz-tagging").map_or(Ok(Pairs::new()), |header| tagging::parse_header(header, self.dialect))
    }

    /// Returns the headers that are stored with a new object.
    pub fn object_headers(&self) -> Result<ObjectHeaders> {
        if self.dialect.is_minio() {
            dialect::headers::from_request(&self.headers)
        } else {
            headers::object_headers(&self.headers)
        }
    }

    /// Parses a header with a number.
    pub fn number_header<T: FromStr>(&self, name: &'static str) -> Result<Option<T>> {
        let Some(text) = self.headers.get(HeaderName::from_static(name)).map(|value| value.to_str().unwrap_or(""))
        else {
            return Ok(None);
        };
        match text.trim().parse() {
            Ok(number) => Ok(Some(number)),
            Err(_) => Err(S3Error::invalid_argument(format!("Argument {name} must be an integer"), name, text)),
        }
    }
}

pub fn upload_id(text: &str) -> Result<onggi_cluster::id::UploadId> {
    onggi_cluster::id::UploadId::parse(text).ok_or_else(|| crate::error::ErrorCode::NoSuchUpload.into())
}
