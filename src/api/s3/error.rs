//! S3 errors: the error document and the headers of a failed request's response. The operations map service errors to
//! codes, and the gateway chooses the request ID.

use std::borrow::Cow;
use std::fmt;

use http::{HeaderName, HeaderValue, StatusCode};
use onggi_formats::http::xml_writer::XmlWriter;

macro_rules! error_codes {
    (@text $name:ident) => { stringify!($name) };
    (@text $name:ident $text:literal) => { $text };
    ($($name:ident $(= $text:literal)? $status:ident $message:literal;)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum ErrorCode { $($name,)* }

        impl ErrorCode {
            pub const ALL: &'static [ErrorCode] = &[$(ErrorCode::$name,)*];

            /// Returns the text of `<Code>`, which clients use to distinguish errors.
            pub fn as_str(self) -> &'static str {
                match self { $(ErrorCode::$name => error_codes!(@text $name $($text)?),)* }
            }

            pub fn status(self) -> StatusCode {
                match self { $(ErrorCode::$name => StatusCode::$status,)* }
            }

            pub fn default_message(self) -> &'static str {
                match self { $(ErrorCode::$name => $message,)* }
            }
        }
    };
}

pub type Result<T, E = S3Error> = std::result::Result<T, E>;

/// Maximum length of each text in an error, most of which repeat parts of the request. Long enough for the canonical
/// request of a percent-encoded key of 1,024 bytes.
const TEXT_BYTES_MAX: usize = 4096;

#[derive(Clone, Debug)]
pub struct S3Error {
    pub code: ErrorCode,
    pub message: Cow<'static, str>,
    /// Path of the request, `/bucket/key`, for the client.
    pub resource: Option<String>,
    /// Further elements of the error document, such as BucketName, Key, Region and Condition.
    pub fields: Vec<(&'static str, String)>,
    /// Additional response headers, such as `x-amz-delete-marker`, `Content-Range` and `Retry-After`.
    pub headers: Vec<(HeaderName, HeaderValue)>,
    /// Whether the error answers an S3 Control request. S3 Control wraps errors in `<ErrorResponse>`, and its clients
    /// look for the code only there.
    is_s3_control: bool,
}

impl S3Error {
    /// The element with the code of a `Reason`, by which the web page translates the error.
    pub const REASON_FIELD: &'static str = "Reason";

    pub fn new(code: ErrorCode) -> Self {
        Self::with_message(code, code.default_message())
    }

    pub fn with_message(code: ErrorCode, message: impl Into<Cow<'static, str>>) -> Self {
        Self {
            code,
            message: message.into(),
            resource: None,
            fields: Vec::new(),
            headers: Vec::new(),
            is_s3_control: false,
        }
    }

    /// Returns status 400 `InvalidArgument` with the two elements that AWS adds.
    pub fn invalid_argument(message: impl Into<Cow<'static, str>>, name: &str, value: &str) -> Self {
        Self::with_message(ErrorCode::InvalidArgument, message)
            .field("ArgumentName", name)
            .field("ArgumentValue", value)
    }

    pub fn invalid_request(message: impl Into<Cow<'static, str>>) -> Self {
        Self::with_message(ErrorCode::InvalidRequest, message)
    }

    pub fn access_denied(message: impl Into<Cow<'static, str>>) -> Self {
        Self::with_message(ErrorCode::AccessDenied, message)
    }

    /// Returns status 501 with the name of the missing feature.
    pub fn not_implemented(feature: &str) -> Self {
        Self::with_message(ErrorCode::NotImplemented, format!("{feature} is not implemented."))
    }

    /// Returns status 501 for a header that would change what is stored or who may read it.
    pub fn header_not_implemented(header: &str) -> Self {
        Self::with_message(
            ErrorCode::NotImplemented,
            format!("A header you provided implies functionality that is not implemented: {header}"),
        )
        .field("Header", header)
    }

    /// Returns status 412 with the name of the header that was not satisfied.
    pub fn precondition_failed(condition: &str) -> Self {
        Self::new(ErrorCode::PreconditionFailed).field("Condition", condition)
    }

    pub fn field(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.fields.push((name, bounded(value.into())));
        self
    }

    pub fn header(mut self, name: HeaderName, value: HeaderValue) -> Self {
        self.headers.push((name, value));
        self
    }

    pub fn resource(mut self, path: impl Into<String>) -> Self {
        self.resource = Some(bounded(path.into()));
        self
    }

    pub fn for_s3_control(mut self) -> Self {
        self.is_s3_control = true;
        self
    }

    /// Returns the body of the response. For HEAD requests it is omitted.
    pub fn to_xml(&self, request_id: &str, host_id: &str) -> String {
        let mut xml = XmlWriter::document();
        if self.is_s3_control {
            xml.nest("ErrorResponse", |xml| {
                self.write_into(xml, request_id, host_id);
                xml.text("RequestId", request_id);
            })
        } else {
            self.write_into(&mut xml, request_id, host_id)
        }
        xml.finish()
    }

    /// Writes the `<Error>` element, for a response whose status 200 and XML declaration have already been sent.
    pub fn write_into(&self, xml: &mut XmlWriter, request_id: &str, host_id: &str) {
        xml.nest("Error", |xml| {
            xml.text("Code", self.code.as_str());
            xml.text("Message", &bounded(self.message.to_string()));
            for (name, value) in &self.fields {
                xml.text(name, value);
            }
            if let Some(resource) = &self.resource {
                xml.text("Resource", resource);
            }
            xml.text("RequestId", request_id);
            xml.text("HostId", host_id);
        });
    }
}

/// Truncates a text that is too long.
pub fn bounded(mut text: String) -> String {
    if text.len() > TEXT_BYTES_MAX {
        let bytes = text.len();
        text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
        text += &format!("… ({bytes} bytes)");
        text.shrink_to_fit();
    }
    text
}

impl From<ErrorCode> for S3Error {
    fn from(code: ErrorCode) -> Self {
        Self::new(code)
    }
}

impl fmt::Display for S3Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.code.as_str(), self.message)
    }
}

impl std::error::Error for S3Error {}

error_codes! {
    // Authentication and authorization.
    AccessDenied FORBIDDEN "Access Denied";
    AccessForbidden FORBIDDEN "CORSResponse: This CORS request is not allowed. This is usually because the evaluation of Origin, request method / Access-Control-Request-Method or Access-Control-Request-Headers are not whitelisted by the resource's CORS spec.";
    AllAccessDisabled FORBIDDEN "All access to this resource has been disabled.";
    AuthorizationHeaderMalformed BAD_REQUEST "The authorization header that you provided is not valid.";
    AuthorizationQueryParametersError BAD_REQUEST "The authorization query parameters that you provided are not valid.";
    CredentialsNotSupported BAD_REQUEST "This request does not support credentials.";
    ExpiredToken BAD_REQUEST "The provided token has expired.";
    InvalidAccessKeyId FORBIDDEN "The AWS Access Key Id you provided does not exist in our records.";
    InvalidObjectState FORBIDDEN "The operation is not valid for the current state of the object.";
    InvalidToken BAD_REQUEST "The provided token is malformed or otherwise not valid.";
    MissingSecurityHeader BAD_REQUEST "Your request was missing a required header.";
    RequestTimeTooSkewed FORBIDDEN "The difference between the request time and the current time is too large.";
    SignatureDoesNotMatch FORBIDDEN "The request signature we calculated does not match the signature you provided. Check your key and signing method.";

    // Invalid requests.
    AccessControlListNotSupported BAD_REQUEST "The bucket does not allow ACLs";
    BadRequest BAD_REQUEST "Bad Request";
    IdempotencyParameterMismatch BAD_REQUEST "Parameters on this idempotent request are inconsistent with parameters used in previous request(s).";
    IllegalVersioningConfigurationException BAD_REQUEST "The versioning configuration specified in the request is not valid.";
    IllegalLocationConstraintException BAD_REQUEST "The specified location constraint is not valid.";
    InvalidArgument BAD_REQUEST "Invalid Argument";
    InvalidBucketAclWithObjectOwnership BAD_REQUEST "Bucket cannot have ACLs set with ObjectOwnership's BucketOwnerEnforced setting";
    InvalidBucketName BAD_REQUEST "The specified bucket is not valid.";
    InvalidLocationConstraint BAD_REQUEST "The specified location constraint is not valid.";
    InvalidRedirectLocation BAD_REQUEST "The website redirect location must have a prefix of 'http://' or 'https://' or '/'.";
    InvalidEncryptionAlgorithmError BAD_REQUEST "The Encryption request you specified is not valid. Supported value: AES256.";
    InvalidRequest BAD_REQUEST "Invalid Request";
    InvalidRetentionPeriod BAD_REQUEST "The retention period must be a positive number of days or years, at most a hundred years.";
    InvalidStorageClass BAD_REQUEST "The storage class you specified is not valid.";
    InvalidTargetBucketForLogging BAD_REQUEST "The target bucket for logging does not exist, is not owned by you, or does not have the appropriate grants for the log-delivery group.";
    InvalidTag BAD_REQUEST "The tag provided was not a valid tag.";
    InvalidURI BAD_REQUEST "Couldn't parse the specified URI.";
    KmsAccessDenied = "KMS.AccessDeniedException" BAD_REQUEST "The key service refuses the key.";
    KmsDisabled = "KMS.DisabledException" BAD_REQUEST "The encryption key is disabled.";
    KmsNotFound = "KMS.NotFoundException" BAD_REQUEST "The encryption key does not exist.";
    KeyTooLongError BAD_REQUEST "Your key is too long";
    MetadataTooLarge BAD_REQUEST "Your metadata headers exceed the maximum allowed metadata size";
    MethodNotAllowed METHOD_NOT_ALLOWED "The specified method is not allowed against this resource.";
    NotImplemented NOT_IMPLEMENTED "A header or operation you provided implies functionality that is not implemented.";
    RestoreAlreadyInProgress CONFLICT "Object restore is already in progress.";
    RequestHeaderSectionTooLarge BAD_REQUEST "Your request header section exceeds the maximum allowed size.";
    TooManyBuckets BAD_REQUEST "You have attempted to create more buckets than allowed.";
    XMinioInvalidObjectName BAD_REQUEST "Object name contains unsupported characters.";
    XMinioInvalidResourceName BAD_REQUEST "A key must not have `.` or `..` between its slashes.";

    // Request bodies.
    BadDigest BAD_REQUEST "The Content-MD5 or checksum value that you specified did not match what the server received.";
    EntityTooLarge BAD_REQUEST "Your proposed upload exceeds the maximum allowed object size.";
    EntityTooSmall BAD_REQUEST "Your proposed upload is smaller than the minimum allowed object size.";
    IncompleteBody BAD_REQUEST "You did not provide the number of bytes specified by the Content-Length HTTP header.";
    InvalidChunkSizeError BAD_REQUEST "Only the last chunk is allowed to have a size less than 8192 bytes";
    InvalidDigest BAD_REQUEST "The Content-MD5 or checksum value that you specified is not valid.";
    MalformedACLError BAD_REQUEST "The XML you provided was not well-formed or did not validate against our published schema";
    MalformedPOSTRequest BAD_REQUEST "The body of your POST request is not well-formed multipart/form-data.";
    MalformedPolicy BAD_REQUEST "The policy is not in the valid JSON format.";
    MalformedTrailerError BAD_REQUEST "The request contained trailing data that was not well-formed or did not conform to our published schema.";
    MalformedXML BAD_REQUEST "The XML you provided was not well-formed or did not validate against our published schema";
    MaxMessageLengthExceeded BAD_REQUEST "Your request was too large.";
    MaxPostPreDataLengthExceededError BAD_REQUEST "Your POST request fields preceding the upload file were too large.";
    MissingContentLength LENGTH_REQUIRED "You must provide the Content-Length HTTP header.";
    MissingRequestBodyError BAD_REQUEST "Request body is empty.";
    RequestIsNotMultiPartContent BAD_REQUEST "Bucket POST must be of the enclosure-type multipart/form-data.";
    RequestTimeout BAD_REQUEST "Your socket connection to the server was not read from or written to within the timeout period.";
    UnexpectedContent BAD_REQUEST "This request does not support content";
    XAmzContentChecksumMismatch BAD_REQUEST "The provided 'x-amz-checksum' header does not match what was computed.";
    XAmzContentSHA256Mismatch BAD_REQUEST "The provided 'x-amz-content-sha256' header does not match what was computed.";

    // POST forms.
    IncorrectNumberOfFilesInPostRequest BAD_REQUEST "POST requires exactly one file upload per request.";
    InvalidPolicyDocument BAD_REQUEST "The content of the form does not meet the conditions specified in the policy document.";
    UserKeyMustBeSpecified BAD_REQUEST "The bucket POST must contain the specified field name. If it is specified, check the order of the fields.";

    // Missing resources.
    NoSuchBucket NOT_FOUND "The specified bucket does not exist";
    NoSuchKey NOT_FOUND "The specified key does not exist.";
    NoSuchUpload NOT_FOUND "The specified multipart upload does not exist. The upload ID might be invalid, or the multipart upload might have been aborted or completed.";
    NoSuchVersion NOT_FOUND "The specified version does not exist.";
    NoSuchBucketPolicy NOT_FOUND "The bucket policy does not exist";
    NoSuchCORSConfiguration NOT_FOUND "The CORS configuration does not exist";
    NoSuchLifecycleConfiguration NOT_FOUND "The lifecycle configuration does not exist";
    NoSuchObjectLockConfiguration NOT_FOUND "The specified object does not have a ObjectLock configuration";
    NoSuchPublicAccessBlockConfiguration NOT_FOUND "The public access block configuration was not found";
    NoSuchTagSet NOT_FOUND "The TagSet does not exist";
    NoSuchWebsiteConfiguration NOT_FOUND "The specified bucket does not have a website configuration";
    ObjectLockConfigurationNotFoundError NOT_FOUND "Object Lock configuration does not exist for this bucket";
    OwnershipControlsNotFoundError NOT_FOUND "The bucket ownership controls were not found";
    ReplicationConfigurationNotFoundError NOT_FOUND "The replication configuration was not found";
    ServerSideEncryptionConfigurationNotFoundError NOT_FOUND "The server side encryption configuration was not found";

    // Conflicts with the current state.
    BucketAlreadyExists CONFLICT "The requested bucket name is not available. The bucket namespace is shared by all users of the system. Please select a different name and try again.";
    BucketAlreadyOwnedByYou CONFLICT "Your previous request to create the named bucket succeeded and you already own it.";
    BucketNotEmpty CONFLICT "The bucket you tried to delete is not empty";
    ConditionalRequestConflict CONFLICT "The conditional request cannot succeed due to a conflicting operation against this resource.";
    InvalidBucketState CONFLICT "The request is not valid with the current state of the bucket.";
    OperationAborted CONFLICT "A conflicting conditional operation is currently in progress against this resource. Please try again.";
    PreconditionFailed PRECONDITION_FAILED "At least one of the pre-conditions you specified did not hold";
    QuotaExceeded FORBIDDEN "The quota of this bucket, or that of its owner, is used up.";

    // Parts and ranges.
    InvalidPart BAD_REQUEST "One or more of the specified parts could not be found. The part may not have been uploaded, or the specified entity tag may not match the part's entity tag.";
    InvalidPartNumber RANGE_NOT_SATISFIABLE "The requested partnumber is not satisfiable";
    InvalidPartOrder BAD_REQUEST "The list of parts was not in ascending order. The parts list must be specified in order by part number.";
    InvalidRange RANGE_NOT_SATISFIABLE "The requested range is not satisfiable";

    // Server errors.
    InsufficientStorage INSUFFICIENT_STORAGE "There is not enough space on the server to store the object.";
    InternalError INTERNAL_SERVER_ERROR "We encountered an internal error. Please try again.";
    ServiceUnavailable SERVICE_UNAVAILABLE "Service is unable to handle request.";
    SlowDown SERVICE_UNAVAILABLE "Please reduce your request rate.";
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use crate::error::{ErrorCode, S3Error};

    #[test]
    fn error_document() {
        let error = S3Error::new(ErrorCode::NoSuchKey).field("Key", "a<b>&\u{1}").resource("/bucket/a<b>&\u{1}");
        expect![[r#"
            <?xml version="1.0" encoding="UTF-8"?>
            <Error><Code>NoSuchKey</Code><Message>The specified key does not exist.</Message><Key>a&lt;b&gt;&amp;&#x1;</Key><Resource>/bucket/a&lt;b&gt;&amp;&#x1;</Resource><RequestId>4442587FB7D0A2F9</RequestId><HostId>node-1</HostId></Error>"#]]
    .assert_eq(&error.to_xml("4442587FB7D0A2F9", "node-1"));
    }

    #[test]
    fn echoed_values_are_truncated() {
        let long = "ü".repeat(100_000);
        let error = S3Error::invalid_argument(format!("Unknown {long}"), "x-amz-a", &long).resource(&long);
        let xml = error.to_xml("1", "2");
        assert!(xml.len() < 3 * 5000, "{}", xml.len());
        assert!(xml.contains("ü… (200000 bytes)</ArgumentValue>"), "{}", &xml[xml.len() - 200..]);
    }

    #[test]
    fn condition_is_named() {
        let xml = S3Error::precondition_failed("If-None-Match").to_xml("1", "2");
        assert!(xml.contains("<Code>PreconditionFailed</Code>"), "{xml}");
        assert!(xml.contains("<Condition>If-None-Match</Condition>"), "{xml}");
    }

    #[test]
    fn every_code_is_an_error_with_a_message() {
        for code in ErrorCode::ALL {
            assert!(code.status().is_client_error() || code.status().is_server_error(), "{}", code.as_str());
            assert!(!code.default_message().is_empty(), "{}", code.as_str());
        }
    }

    /// Checks those rows of the manual's error table on which clients depend.
    #[test]
    fn statuses_that_clients_rely_on() {
        let expected = [
            (ErrorCode::NoSuchKey, 404),
            (ErrorCode::PreconditionFailed, 412),
            (ErrorCode::ConditionalRequestConflict, 409),
            (ErrorCode::BucketAlreadyOwnedByYou, 409),
            (ErrorCode::InvalidRange, 416),
            (ErrorCode::InvalidPartNumber, 416),
            (ErrorCode::MethodNotAllowed, 405),
            (ErrorCode::MissingContentLength, 411),
            (ErrorCode::NotImplemented, 501),
            (ErrorCode::SlowDown, 503),
            (ErrorCode::InsufficientStorage, 507),
            (ErrorCode::SignatureDoesNotMatch, 403),
        ];
        for (code, status) in expected {
            assert_eq!(code.status().as_u16(), status, "{}", code.as_str());
        }
    }
}
