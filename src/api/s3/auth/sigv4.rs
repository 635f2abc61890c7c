//! Signature Version 4 in the Authorization header.
//! Amazon S3 API Reference, "Authenticating Requests: Using the Authorization Header (AWS Signature Version 4)".

use std::borrow::Cow;

use http::HeaderMap;
use http::header::DATE;
use onggi_formats::http::timestamp::{iso_8601, parse_date, parse_iso_8601_basic, unix_seconds};
use time::OffsetDateTime;
use time::macros::format_description;

use crate::auth::body::UNSIGNED_PAYLOAD;
use crate::auth::signature::{SignatureV4, check_algorithm, require_signed, signed_header_names};
use crate::auth::{AMZ_DATE, AuthOptions, CLOCK_SKEW_MAX, CONTENT_SHA256, SignedRequest, sigv2};
use crate::error::{ErrorCode, Result, S3Error};

impl<'a> SignatureV4<'a> {
    /// `authorization` is the value of the request's `Authorization` header.
    pub fn in_header(request: &SignedRequest<'a>, authorization: &'a str, options: &AuthOptions) -> Result<Self> {
        let fields = parse_authorization(authorization)?;
        let code = ErrorCode::AuthorizationHeaderMalformed;
        let required = |value: Option<&'a str>, name: &str| {
            value.filter(|value| !value.is_empty()).ok_or_else(|| malformed(code, &format!("missing {name}.")))
        };
        let credential = Credential::parse(required(fields.credential, "Credential")?).ok_or_else(|| {
            malformed(
                code,
                "the Credential is mal-formed; expecting \"<YOUR-AKID>/YYYYMMDD/REGION/SERVICE/aws4_request\".",
            )
        })?;
        let signed_headers = signed_header_names(required(fields.signed_headers, "SignedHeaders")?, code)?;
        let signature = required(fields.signature, "Signature")?;

        let (date_time, unix_s) = request_time(request.headers)?;
        let skew = unix_seconds(request.now).abs_diff(unix_s);
        if skew > CLOCK_SKEW_MAX.as_secs() {
            return Err(S3Error::new(ErrorCode::RequestTimeTooSkewed)
                .field("RequestTime", date_time.into_owned())
                .field("ServerTime", onggi_formats::http::timestamp::iso_8601(unix_seconds(request.now) * 1000))
                .field("MaxAllowedSkewMilliseconds", CLOCK_SKEW_MAX.as_millis().to_string()));
        }
        credential.check(&date_time, options, code)?;
        require_signed(request, &signed_headers)?;
        let payload_hash = match request.headers.get(CONTENT_SHA256) {
            Some(value) => String::from_utf8_lossy(value.as_bytes()),
            None => {
                let message = "Missing required header for this request: x-amz-content-sha256";
                return Err(S3Error::invalid_request(message));
            }
        };
        Ok(Self {
            credential,
            signed_headers,
            signature,
            date_time,
            signed_at_s: unix_s,
            payload_hash,
            signature_parameter: None,
        })
    }
}

/// The fields of an `Authorization` header. If a field is repeated, the first one counts.
#[derive(Default)]
struct AuthorizationFields<'a> {
    credential: Option<&'a str>,
    signed_headers: Option<&'a str>,
    signature: Option<&'a str>,
}

/// Parses `AWS4-HMAC-SHA256 Credential=…, SignedHeaders=…, Signature=…`. Spaces after the commas are optional.
fn parse_authorization(authorization: &str) -> Result<AuthorizationFields<'_>> {
    let (algorithm, rest) = authorization.trim().split_once(' ').unwrap_or((authorization, ""));
    if algorithm == "AWS" {
        return Err(S3Error::invalid_request(sigv2::UNSUPPORTED));
    }
    check_algorithm(algorithm)?;
    let mut fields = AuthorizationFields::default();
    for (name, value) in rest.split(',').filter_map(|field| field.split_once('=')) {
        let field = match name.trim() {
            "Credential" => &mut fields.credential,
            "SignedHeaders" => &mut fields.signed_headers,
            "Signature" => &mut fields.signature,
            _ => continue,
        };
        *field = field.or(Some(value.trim()));
    }
    Ok(fields)
}

/// Returns the signed time from `x-amz-date`, or else from `Date`, both as `YYYYMMDDTHHMMSSZ` and in Unix seconds.
fn request_time(headers: &HeaderMap) -> Result<(Cow<'_, str>, u64)> {
    let text = headers.get(AMZ_DATE).or_else(|| headers.get(DATE)).and_then(|value| value.to_str().ok());
    let time = text.and_then(|text| match parse_iso_8601_basic(text) {
        Some(unix_s) => Some((Cow::Borrowed(text), unix_s)),
        None => {
            let unix_s = parse_date(text)?;
            Some((Cow::Owned(iso_8601_basic(unix_s)?), unix_s))
        }
    });
    time.ok_or_else(|| S3Error::access_denied("AWS authentication requires a valid Date or x-amz-date header"))
}

fn iso_8601_basic(unix_s: u64) -> Option<String> {
    let time = OffsetDateTime::from_unix_timestamp(i64::try_from(unix_s).ok()?).ok()?;
    time.format(format_description!("[year][month][day]T[hour][minute][second]Z")).ok()
}

// Presigned URLs: Signature Version 4 in the query, for all operations. Amazon S3 API Reference, "Authenticating
// Requests: Using Query Parameters (AWS Signature Version 4)".

/// The only parameter that is not signed.
const SIGNATURE: &str = "X-Amz-Signature";

/// The longest validity of a presigned URL: seven days.
const EXPIRES_SECONDS_MAX: u64 = 604_800;

impl<'a> SignatureV4<'a> {
    pub fn in_query(request: &SignedRequest<'a>, options: &AuthOptions) -> Result<Self> {
        let code = ErrorCode::AuthorizationQueryParametersError;
        let query = request.query;
        let parameter = |name: &str| {
            query.get(name).filter(|value| !value.is_empty()).ok_or_else(|| {
                S3Error::with_message(code, "Query-string authentication version 4 requires the X-Amz-Algorithm, X-Amz-Credential, X-Amz-Signature, X-Amz-Date, X-Amz-SignedHeaders, and X-Amz-Expires parameters.")
            })
        };
        check_algorithm(parameter("X-Amz-Algorithm")?)?;
        let credential = Credential::parse(parameter("X-Amz-Credential")?).ok_or_else(|| {
            malformed(
                code,
                "the Credential is mal-formed; expecting \"<YOUR-AKID>/YYYYMMDD/REGION/SERVICE/aws4_request\".",
            )
        })?;
        let signature = parameter(SIGNATURE)?;
        if query.iter().filter(|(name, _)| *name == SIGNATURE).count() > 1 {
            return Err(S3Error::invalid_argument("The request has more than one signature.", SIGNATURE, ""));
        }
        let date_time = Cow::Borrowed(parameter("X-Amz-Date")?);
        let signed_headers = signed_header_names(parameter("X-Amz-SignedHeaders")?, code)?;
        let expires = parse_expires(parameter("X-Amz-Expires")?)?;

        let Some(signed_at) = parse_iso_8601_basic(&date_time) else {
            let message = "X-Amz-Date must be in the ISO8601 Long Format \"yyyyMMdd'T'HHmmss'Z'\"";
            return Err(S3Error::with_message(code, message));
        };
        credential.check(&date_time, options, code)?;
        check_validity(request.latest.unix_seconds(), signed_at, expires)?;
        require_signed(request, &signed_headers)?;

        // A hash from the header is signed even if `SignedHeaders` omits it, because it is the last line of the
        // canonical request.
        let header = request.headers.get(CONTENT_SHA256).and_then(|value| value.to_str().ok());
        let payload_hash = Cow::Borrowed(query.get("X-Amz-Content-Sha256").or(header).unwrap_or(UNSIGNED_PAYLOAD));
        let signature_parameter = Some(SIGNATURE);
        Ok(Self {
            credential,
            signed_headers,
            signature,
            date_time,
            signed_at_s: signed_at,
            payload_hash,
            signature_parameter,
        })
    }
}

fn parse_expires(text: &str) -> Result<u64> {
    let problem = match text.parse::<i64>() {
        Err(_) => "X-Amz-Expires should be a number",
        // "The minimum value you can set is 1" (Amazon S3 API Reference).
        Ok(..=0) => "X-Amz-Expires must be at least one second",
        Ok(seconds) if seconds.unsigned_abs() > EXPIRES_SECONDS_MAX => {
            "X-Amz-Expires must be less than a week (in seconds); that is, the given X-Amz-Expires must be less than 604800 seconds"
        }
        Ok(seconds) => return Ok(seconds.unsigned_abs()),
    };
    Err(S3Error::with_message(ErrorCode::AuthorizationQueryParametersError, problem))
}

fn check_validity(now: u64, signed_at: u64, expires: u64) -> Result<()> {
    if signed_at > now + CLOCK_SKEW_MAX.as_secs() {
        return Err(S3Error::access_denied("Request is not valid yet"));
    }
    let valid_until = signed_at.saturating_add(expires);
    if now > valid_until {
        return Err(expired(now, valid_until).field("X-Amz-Expires", expires.to_string()));
    }
    Ok(())
}

pub fn expired(now: u64, valid_until: u64) -> S3Error {
    S3Error::access_denied("Request has expired")
        .field("Expires", iso_8601(valid_until.saturating_mul(1000)))
        .field("ServerTime", iso_8601(now.saturating_mul(1000)))
}

// Credential: `AccessKey/20130524/us-east-1/s3/aws4_request`, the access key and the scope of a Version 4 signature.

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Credential<'a> {
    pub access_key: &'a str,
    /// All that follows the access key, which is the scope in its signed form.
    pub scope: &'a str,
    /// `YYYYMMDD`.
    pub date: &'a str,
    pub region: &'a str,
    pub service: &'a str,
}

impl<'a> Credential<'a> {
    /// Parses from the right, because an access key may contain slashes.
    pub fn parse(text: &'a str) -> Option<Self> {
        let mut fields = text.strip_suffix("/aws4_request")?.rsplitn(4, '/');
        let service = fields.next()?;
        let region = fields.next()?;
        let date = fields.next()?;
        let access_key = fields.next()?;
        let scope = text.get(access_key.len() + 1..)?;
        let well_formed = !access_key.is_empty() && date.len() == 8 && date.bytes().all(|b| b.is_ascii_digit());
        well_formed.then_some(Self { access_key, scope, date, region, service })
    }

    /// Checks that the scope matches this server. `code` is the error to return, which differs between signatures in
    /// the header and in the query.
    pub fn check(&self, date_time: &str, options: &AuthOptions, code: ErrorCode) -> Result<(), S3Error> {
        if self.service != options.service {
            let service = self.service;
            let expected_service = options.service;
            let message = format!("incorrect service \"{service}\". This endpoint belongs to \"{expected_service}\".");
            return Err(malformed(code, &message));
        }
        if date_time.get(..8) != Some(self.date) {
            let message = format!(
                "Invalid credential date \"{}\". This date is not the same as X-Amz-Date: \"{date_time}\".",
                self.date
            );
            return Err(malformed(code, &message));
        }
        if let Some(expected) = options.region.as_deref()
            && expected != self.region
        {
            let message = format!("the region '{}' is wrong; expecting '{expected}'", self.region);
            return Err(malformed(code, &message).field("Region", expected));
        }
        Ok(())
    }
}

pub fn malformed(code: ErrorCode, reason: &str) -> S3Error {
    let summary = match code {
        ErrorCode::AuthorizationHeaderMalformed => "The authorization header is malformed",
        _ => "Error parsing the X-Amz-Credential parameter",
    };
    S3Error::with_message(code, format!("{summary}; {reason}"))
}

#[cfg(test)]
mod tests {
    use crate::auth::AuthOptions;
    use crate::auth::sigv4::Credential;
    use crate::error::ErrorCode;

    #[test]
    fn forms() {
        let credential = Credential::parse("a/b/20130524/us-east-1/s3/aws4_request").unwrap();
        assert_eq!(credential.access_key, "a/b");
        assert_eq!(credential.scope, "20130524/us-east-1/s3/aws4_request");
        for bad in [
            "",
            "20130524/us-east-1/s3/aws4_request",
            "/20130524/us-east-1/s3/aws4_request",
            "a/2013052/us-east-1/s3/aws4_request",
            "a/20130524/us-east-1/s3/aws3_request",
        ] {
            assert_eq!(Credential::parse(bad), None, "{bad}");
        }
    }

    #[test]
    fn the_credential_scope_must_match_this_server() {
        let credential = |text: &'static str| Credential::parse(text).unwrap();
        let code = ErrorCode::AuthorizationHeaderMalformed;
        let any = AuthOptions::default();
        let only = |region: &str| AuthOptions { region: Some(region.to_owned()), ..AuthOptions::default() };
        let expected_service = credential("a/20130524/eu-north-1/s3/aws4_request");
        assert!(expected_service.check("20130524T000000Z", &any, code).is_ok());
        assert!(expected_service.check("20130524T000000Z", &only("eu-north-1"), code).is_ok());
        assert!(expected_service.check("20130525T000000Z", &any, code).is_err());
        let error = expected_service.check("20130524T000000Z", &only("home"), code).unwrap_err();
        assert_eq!(error.fields, [("Region", "home".to_owned())]);
        let other = credential("a/20130524/eu-north-1/sts/aws4_request");
        assert!(other.check("20130524T000000Z", &any, code).is_err());
        assert!(expected_service.check("20130524T000000Z", &AuthOptions { service: "sts", ..any }, code).is_err());
    }
}
