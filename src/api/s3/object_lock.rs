//! Object Lock: its headers, documents and operations (docs/s3/lifecycle.md). `request_fields` decides which operations
//! accept the headers.

use std::time::SystemTime;

use http::{HeaderMap, HeaderName, StatusCode};
use onggi_cluster::metadata::bucket::BucketSetting;
use onggi_cluster::metadata::object::lock::{
    BucketLock, DefaultRetention, ObjectLock, Retention, RetentionMode, RetentionPeriod,
};
use onggi_formats::http::timestamp::{self, iso_8601};
use onggi_formats::http::xml_writer::XmlWriter;
use onggi_services::Services;
use onggi_services::access::policy::{Action, Facts};

use crate::error::{ErrorCode, Result, S3Error};
use crate::headers::text;
use crate::reply::{self, Reply};
use crate::request::Request;
use crate::request_body::DocumentChecksum;
use crate::request_fields::Document;
use crate::xml::reader::{Element, malformed, parse};
use crate::{authorize, condition_keys};

pub const DOCUMENT: Document = &[
    ("ObjectLockConfiguration", "ObjectLockEnabled Rule", ""),
    ("Rule", "DefaultRetention", ""),
    ("DefaultRetention", "Mode Days Years", "DefaultEventHold"),
];

pub const RETENTION_DOCUMENT: Document = &[("Retention", "Mode RetainUntilDate", "EventHold EventHoldDuration")];

pub const LEGAL_HOLD_DOCUMENT: Document = &[("LegalHold", "Status", "")];

const MODE: HeaderName = HeaderName::from_static("x-amz-object-lock-mode");

const RETAIN_UNTIL: HeaderName = HeaderName::from_static("x-amz-object-lock-retain-until-date");

const LEGAL_HOLD: HeaderName = HeaderName::from_static("x-amz-object-lock-legal-hold");

const BUCKET_ENABLED: HeaderName = HeaderName::from_static("x-amz-bucket-object-lock-enabled");

const BYPASS_GOVERNANCE: HeaderName = HeaderName::from_static("x-amz-bypass-governance-retention");

/// Parses the lock that a write requests.
pub fn from_headers(headers: &HeaderMap) -> Result<ObjectLock> {
    let retention = match (text(headers, &MODE), text(headers, &RETAIN_UNTIL)) {
        (None, None) => None,
        (Some(mode), Some(until)) => {
            let unknown = || S3Error::invalid_argument("Unknown wormMode directive.", MODE.as_str(), &mode);
            Some(Retention { mode: parse_mode(&mode).ok_or_else(unknown)?, until_s: parse_until(&until)? })
        }
        (mode, _) => {
            let message = "x-amz-object-lock-retain-until-date and x-amz-object-lock-mode must both be supplied";
            let missing = if mode.is_none() { MODE } else { RETAIN_UNTIL };
            return Err(S3Error::invalid_argument(message, missing.as_str(), ""));
        }
    };
    let legal_hold = text(headers, &LEGAL_HOLD).map(|status| {
        let message = "Legal Hold must be either of 'ON' or 'OFF'";
        parse_status(&status).ok_or_else(|| S3Error::invalid_argument(message, LEGAL_HOLD.as_str(), &status))
    });
    Ok(ObjectLock { retention, legal_hold: legal_hold.transpose()? })
}

/// Returns whether Object Lock is requested for a new bucket.
pub fn is_enabled(headers: &HeaderMap) -> Result<bool> {
    is_true(headers, &BUCKET_ENABLED)
}

/// Returns whether the request bypasses governance retention. Authorization has already refused this header for
/// everyone but the bucket's owner.
pub fn bypasses_governance(headers: &HeaderMap) -> Result<bool> {
    is_true(headers, &BYPASS_GOVERNANCE)
}

fn is_true(headers: &HeaderMap, name: &HeaderName) -> Result<bool> {
    match text(headers, name) {
        None => Ok(false),
        Some(value) if value.eq_ignore_ascii_case("false") => Ok(false),
        Some(value) if value.eq_ignore_ascii_case("true") => Ok(true),
        Some(value) => Err(S3Error::invalid_argument("The value must be true or false.", name.as_str(), &value)),
    }
}

/// Adds the lock of a version to a response of GetObject or HeadObject, even if its retention has expired.
pub fn write(lock: &ObjectLock, headers: &mut HeaderMap) {
    if let Some(Retention { mode, until_s }) = lock.retention {
        reply::insert(headers, MODE, mode_name(mode));
        reply::insert(headers, RETAIN_UNTIL, timestamp::iso_8601(until_s * 1000));
    }
    if let Some(is_on) = lock.legal_hold {
        reply::insert(headers, LEGAL_HOLD, status_name(is_on));
    }
}

/// Parses the end of a retention, which must be in the future.
pub fn parse_until(text: &str) -> Result<u64> {
    let invalid = |message| S3Error::invalid_argument(message, RETAIN_UNTIL.as_str(), text);
    let until_s = timestamp::parse_date_rounding_up(text)
        .ok_or_else(|| invalid("The retain until date must be provided in ISO 8601 format"))?;
    if until_s <= timestamp::unix_seconds(SystemTime::now()) {
        return Err(invalid("The retain until date must be in the future!"));
    }
    Ok(until_s)
}

pub fn parse_mode(name: &str) -> Option<RetentionMode> {
    [RetentionMode::Governance, RetentionMode::Compliance].into_iter().find(|mode| mode_name(*mode) == name)
}

pub fn mode_name(mode: RetentionMode) -> &'static str {
    match mode {
        RetentionMode::Governance => "GOVERNANCE",
        RetentionMode::Compliance => "COMPLIANCE",
    }
}

/// Parses the status of a legal hold.
pub fn parse_status(name: &str) -> Option<bool> {
    [true, false].into_iter().find(|is_on| status_name(*is_on) == name)
}

pub fn status_name(is_on: bool) -> &'static str {
    if is_on { "ON" } else { "OFF" }
}

// The documents of Object Lock: the configuration of a bucket, the retention and legal hold of a version.

/// The longest default retention: a hundred years, as in Amazon S3.
const DAYS_MAX: u32 = 36_500;

const YEARS_MAX: u32 = 100;

/// Returns the default retention of new versions, if there is one.
pub fn parse_configuration(document: &[u8]) -> Result<Option<DefaultRetention>> {
    let root = parse(document, "ObjectLockConfiguration")?;
    if root.text("ObjectLockEnabled") != Some("Enabled") {
        return Err(malformed());
    }
    root.child("Rule").map(|rule| default_retention(rule.require("DefaultRetention")?)).transpose()
}

fn default_retention(element: &Element) -> Result<DefaultRetention> {
    let mode = element.text("Mode").and_then(parse_mode).ok_or_else(malformed)?;
    let period = match (element.text("Days"), element.text("Years")) {
        (Some(days), None) => RetentionPeriod::Days(count(days, DAYS_MAX)?),
        (None, Some(years)) => RetentionPeriod::Years(count(years, YEARS_MAX)?),
        _ => return Err(malformed()),
    };
    Ok(DefaultRetention { mode, period })
}

fn count(text: &str, max: u32) -> Result<u32> {
    let count: i64 = text.parse().map_err(|_| malformed())?;
    let valid = u32::try_from(count).ok().filter(|count| (1..=max).contains(count));
    valid.ok_or_else(|| ErrorCode::InvalidRetentionPeriod.into())
}

pub fn configuration(lock: &BucketLock) -> String {
    XmlWriter::root("ObjectLockConfiguration", |xml| {
        xml.text("ObjectLockEnabled", "Enabled");
        if let Some(DefaultRetention { mode, period }) = lock.default_retention {
            xml.nest("Rule", |xml| {
                xml.nest("DefaultRetention", |xml| {
                    xml.text("Mode", mode_name(mode));
                    match period {
                        RetentionPeriod::Days(days) => xml.number("Days", days),
                        RetentionPeriod::Years(years) => xml.number("Years", years),
                    }
                });
            });
        }
    })
}

/// Parses the retention of a version. An empty document removes it.
pub fn parse_retention(document: &[u8]) -> Result<Option<Retention>> {
    let root = parse(document, "Retention")?;
    match (root.text("Mode"), root.text("RetainUntilDate")) {
        (None, None) => Ok(None),
        (Some(mode), Some(until)) => {
            Ok(Some(Retention { mode: parse_mode(mode).ok_or_else(malformed)?, until_s: parse_until(until)? }))
        }
        _ => Err(malformed()),
    }
}

pub fn retention_document(retention: &Retention) -> String {
    XmlWriter::root("Retention", |xml| {
        xml.text("Mode", mode_name(retention.mode));
        xml.text("RetainUntilDate", &iso_8601(retention.until_s * 1000));
    })
}

pub fn parse_legal_hold(document: &[u8]) -> Result<bool> {
    let root = parse(document, "LegalHold")?;
    root.text("Status").and_then(parse_status).ok_or_else(malformed)
}

pub fn legal_hold(is_on: bool) -> String {
    XmlWriter::root("LegalHold", |xml| xml.text("Status", status_name(is_on)))
}

pub async fn get_object_lock_configuration(services: &Services, request: Request) -> Result<Reply> {
    let bucket = services.buckets.get(&request.principal, request.bucket()?).await?;
    let lock = bucket.object_lock.ok_or(ErrorCode::ObjectLockConfigurationNotFoundError)?;
    Ok(reply::xml(configuration(&lock)))
}

pub async fn put_object_lock_configuration(services: &Services, request: Request) -> Result<Reply> {
    let bucket = request.bucket()?.clone();
    let document = request.body.into_document(&request.headers, DocumentChecksum::Required).await?;
    let setting = BucketSetting::ObjectLock(parse_configuration(&document)?);
    services.buckets.set_bucket_setting(&request.principal, &bucket, setting).await?;
    Ok(reply::empty(StatusCode::OK))
}

pub async fn get_object_retention(services: &Services, request: Request) -> Result<Reply> {
    let lock = services.object_locks.get(&request.principal, &request.object()?, request.version()?).await?;
    let retention = lock.retention.ok_or(ErrorCode::NoSuchObjectLockConfiguration)?;
    Ok(reply::xml(retention_document(&retention)))
}

pub async fn put_object_retention(services: &Services, mut request: Request) -> Result<Reply> {
    let target = request.object()?;
    let version = request.version()?;
    let bypass = bypasses_governance(&request.headers)?;
    let document = request.body.into_document(&request.headers, DocumentChecksum::Required).await?;
    let retention = parse_retention(&document)?;
    let extra_actions = if bypass { &[Action::BypassGovernanceRetention][..] } else { &[] };
    authorize::reauthorize(
        services,
        (&mut request.principal, request.restricted.as_ref()),
        &lock_facts(ObjectLock { retention, legal_hold: None }),
        extra_actions,
    )?;
    services.object_locks.set_retention(&request.principal, &target, version, retention, bypass).await?;
    Ok(reply::empty(StatusCode::OK))
}

pub async fn get_object_legal_hold(services: &Services, request: Request) -> Result<Reply> {
    let lock = services.object_locks.get(&request.principal, &request.object()?, request.version()?).await?;
    let is_on = lock.legal_hold.ok_or(ErrorCode::NoSuchObjectLockConfiguration)?;
    Ok(reply::xml(legal_hold(is_on)))
}

pub async fn put_object_legal_hold(services: &Services, mut request: Request) -> Result<Reply> {
    let target = request.object()?;
    let version = request.version()?;
    let document = request.body.into_document(&request.headers, DocumentChecksum::Required).await?;
    let is_on = parse_legal_hold(&document)?;
    let lock = ObjectLock { retention: None, legal_hold: Some(is_on) };
    authorize::reauthorize(services, (&mut request.principal, request.restricted.as_ref()), &lock_facts(lock), &[])?;
    services.object_locks.set_legal_hold(&request.principal, &target, version, is_on).await?;
    Ok(reply::empty(StatusCode::OK))
}

fn lock_facts(lock: ObjectLock) -> Facts {
    let mut facts = Facts::default();
    condition_keys::add_lock(&mut facts, lock);
    facts
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use http::{HeaderMap, HeaderName, HeaderValue};
    use onggi_cluster::metadata::object::lock::{
        BucketLock, DefaultRetention, ObjectLock, Retention, RetentionMode, RetentionPeriod,
    };

    use crate::error::ErrorCode;
    use crate::object_lock::{
        configuration, from_headers, legal_hold, parse_configuration, parse_legal_hold, parse_retention,
        retention_document, write,
    };

    const YEAR_2100: &str = "2100-01-01T00:00:00.000Z";

    fn headers(pairs: &[(&'static str, &'static str)]) -> HeaderMap {
        pairs.iter().map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value))).collect()
    }

    #[test]
    fn lock_headers_round_trip() {
        let asked = headers(&[
            ("x-amz-object-lock-mode", "COMPLIANCE"),
            ("x-amz-object-lock-retain-until-date", YEAR_2100),
            ("x-amz-object-lock-legal-hold", "OFF"),
        ]);
        let mut shown = HeaderMap::new();
        write(&from_headers(&asked).unwrap(), &mut shown);
        assert_eq!(shown, asked);
        assert_eq!(from_headers(&HeaderMap::new()).unwrap(), ObjectLock::NONE);
    }

    #[test]
    fn an_incomplete_lock_is_refused() {
        let mode = "x-amz-object-lock-mode";
        let until = "x-amz-object-lock-retain-until-date";
        for asked in [
            headers(&[(mode, "COMPLIANCE")]),
            headers(&[(until, YEAR_2100)]),
            headers(&[(mode, "compliance"), (until, YEAR_2100)]),
            headers(&[(mode, "COMPLIANCE"), (until, "tomorrow")]),
            headers(&[(mode, "COMPLIANCE"), (until, "2020-01-01T00:00:00Z")]),
            headers(&[("x-amz-object-lock-legal-hold", "on")]),
        ] {
            assert_eq!(from_headers(&asked).unwrap_err().code, ErrorCode::InvalidArgument, "{asked:?}");
        }
    }

    #[test]
    fn configurations() {
        for default_retention in [
            None,
            Some(DefaultRetention { mode: RetentionMode::Governance, period: RetentionPeriod::Days(30) }),
            Some(DefaultRetention { mode: RetentionMode::Compliance, period: RetentionPeriod::Years(7) }),
        ] {
            let document = configuration(&BucketLock { default_retention });
            assert_eq!(parse_configuration(document.as_bytes()).unwrap(), default_retention);
        }
        let days = Some(DefaultRetention { mode: RetentionMode::Governance, period: RetentionPeriod::Days(30) });
        expect![[r#"
            <?xml version="1.0" encoding="UTF-8"?>
            <ObjectLockConfiguration xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention><Mode>GOVERNANCE</Mode><Days>30</Days></DefaultRetention></Rule></ObjectLockConfiguration>"#]]
    .assert_eq(&configuration(&BucketLock { default_retention: days }));
    }

    #[test]
    fn invalid_default_retentions_are_refused() {
        let code = |rule: &str| {
            let enabled = "<ObjectLockEnabled>Enabled</ObjectLockEnabled>";
            let document = format!("<ObjectLockConfiguration>{enabled}<Rule>{rule}</Rule></ObjectLockConfiguration>");
            parse_configuration(document.as_bytes()).unwrap_err().code
        };
        let default = |inner: &str| code(&format!("<DefaultRetention>{inner}</DefaultRetention>"));
        for period in ["<Days>0</Days>", "<Years>-1</Years>", "<Days>36501</Days>", "<Years>101</Years>"] {
            assert_eq!(default(&format!("<Mode>GOVERNANCE</Mode>{period}")), ErrorCode::InvalidRetentionPeriod);
        }
        for inner in [
            "<Mode>GOVERNANCE</Mode>",
            "<Mode>GOVERNANCE</Mode><Days>1</Days><Years>1</Years>",
            "<Mode>governance</Mode><Days>1</Days>",
            "<Days>1</Days>",
        ] {
            assert_eq!(default(inner), ErrorCode::MalformedXML, "{inner}");
        }
        assert_eq!(code(""), ErrorCode::MalformedXML);
        let off = b"<ObjectLockConfiguration><ObjectLockEnabled>Disabled</ObjectLockEnabled></ObjectLockConfiguration>";
        assert_eq!(parse_configuration(off).unwrap_err().code, ErrorCode::MalformedXML);
    }

    #[test]
    fn locks_of_versions() {
        let until_2100 = Retention { mode: RetentionMode::Compliance, until_s: 4_102_444_800 };
        expect![[r#"
            <?xml version="1.0" encoding="UTF-8"?>
            <Retention xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><Mode>COMPLIANCE</Mode><RetainUntilDate>2100-01-01T00:00:00.000Z</RetainUntilDate></Retention>"#]]
    .assert_eq(&retention_document(&until_2100));
        assert_eq!(parse_retention(retention_document(&until_2100).as_bytes()).unwrap(), Some(until_2100));
        assert_eq!(parse_retention(b"<Retention/>").unwrap(), None);
        assert!(parse_retention(b"<Retention><Mode>COMPLIANCE</Mode></Retention>").is_err());
        for is_on in [true, false] {
            assert_eq!(parse_legal_hold(legal_hold(is_on).as_bytes()).unwrap(), is_on);
        }
        assert!(parse_legal_hold(b"<LegalHold/>").is_err());
    }
}
