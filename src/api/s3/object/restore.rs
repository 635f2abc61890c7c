//! RestoreObject, and the state of a restore in headers and listings (docs/s3/storage-classes.md).

use http::{HeaderMap, HeaderName, StatusCode};
use onggi_cluster::metadata::object::{StorageClass, VersionRecord};
use onggi_cluster::metadata::transition::RestoreStatus;
use onggi_formats::http::timestamp::{http_date, iso_8601};
use onggi_formats::http::xml_writer::XmlWriter;
use onggi_services::Services;
use onggi_services::access::policy::{Action, Facts};

use crate::authorize;
use crate::error::{Result, S3Error};
use crate::reply::{self, Reply};
use crate::request::Request;
use crate::request_body::DocumentChecksum;
use crate::request_fields::Document;
use crate::xml::reader::{malformed, parse};

pub const DOCUMENT: Document = &[
    ("RestoreRequest", "Days GlacierJobParameters Tier Description", "Type SelectParameters OutputLocation"),
    ("GlacierJobParameters", "Tier", ""),
];

const RESTORE: HeaderName = HeaderName::from_static("x-amz-restore");

/// The most days for which a copy is kept, as in Amazon S3.
const DAYS_MAX: u32 = 30_000;

/// The speeds that Amazon S3 offers. Every restore begins at once here.
const SPEEDS: [&str; 3] = ["Expedited", "Standard", "Bulk"];

pub async fn restore_object(services: &Services, mut request: Request) -> Result<Reply> {
    let target = request.object()?;
    let version = request.version()?;
    let document = request.body.into_document(&request.headers, DocumentChecksum::IfSent).await?;
    let days = parse_days(&document)?;
    if days.is_none() {
        // This changes the class and overrides the owner's lifecycle rules, which `s3:RestoreObject` alone does not allow.
        let mut facts = Facts::default();
        facts.add("s3:x-amz-storage-class", StorageClass::Standard.as_str());
        let actor = (&mut request.principal, request.restricted.as_ref());
        authorize::reauthorize(services, actor, &facts, &[Action::PutObject])?;
    }
    let short_day = services.lifecycle.short_day();
    let was_restored = services.objects.restore(&request.principal, &target, version, days, short_day).await?;
    Ok(reply::empty(if was_restored { StatusCode::OK } else { StatusCode::ACCEPTED }))
}

/// Returns `None` if the request asks for a restore for good.
fn parse_days(document: &[u8]) -> Result<Option<u32>> {
    let root = parse(document, "RestoreRequest")?;
    let speeds = [root.text("Tier"), root.child("GlacierJobParameters").and_then(|job| job.text("Tier"))];
    if speeds.into_iter().flatten().any(|speed| !SPEEDS.contains(&speed)) {
        return Err(malformed());
    }
    let Some(text) = root.text("Days") else { return Ok(None) };
    let days: i64 = text.parse().map_err(|_| malformed())?;
    match u32::try_from(days) {
        Ok(days @ 1..=DAYS_MAX) => Ok(Some(days)),
        _ => Err(S3Error::invalid_argument(format!("'Days' must be between 1 and {DAYS_MAX}"), "Days", text)),
    }
}

pub fn write_header(status: Option<RestoreStatus>, headers: &mut HeaderMap) {
    let value = match status {
        None => return,
        Some(RestoreStatus::InProgress) => "ongoing-request=\"true\"".to_owned(),
        Some(RestoreStatus::Restored { expires_ms }) => {
            format!("ongoing-request=\"false\", expiry-date=\"{}\"", http_date(expires_ms))
        }
    };
    reply::insert(headers, RESTORE, value);
}

/// Returns the state of a version's restore, if the request for a listing asks for it.
pub fn listed_status(request: &Request, version: &VersionRecord) -> Option<RestoreStatus> {
    let status = version.restore_status()?;
    let mut wanted = request.header("x-amz-optional-object-attributes")?.split(',');
    wanted.any(|name| name.trim() == "RestoreStatus").then_some(status)
}

pub fn write_status(xml: &mut XmlWriter, status: Option<RestoreStatus>) {
    let Some(status) = status else { return };
    xml.nest("RestoreStatus", |xml| {
        xml.number("IsRestoreInProgress", status == RestoreStatus::InProgress);
        if let RestoreStatus::Restored { expires_ms } = status {
            xml.text("RestoreExpiryDate", &iso_8601(expires_ms));
        }
    });
}

#[cfg(test)]
mod tests {
    use super::parse_days;
    use crate::error::ErrorCode;

    #[test]
    fn a_request_names_its_days_or_restores_for_good() {
        let days = |content: &str| {
            parse_days(format!("<RestoreRequest>{content}</RestoreRequest>").as_bytes()).map_err(|error| error.code)
        };
        assert_eq!(days(""), Ok(None));
        assert_eq!(days("<GlacierJobParameters><Tier>Bulk</Tier></GlacierJobParameters><Days>2</Days>"), Ok(Some(2)));
        assert_eq!(days("<Days>0</Days>"), Err(ErrorCode::InvalidArgument));
        assert_eq!(days("<Days></Days>"), Err(ErrorCode::MalformedXML));
        assert_eq!(days("<Days>1</Days><Tier>Slow</Tier>"), Err(ErrorCode::MalformedXML));
        assert_eq!(days("<Type>SELECT</Type>"), Err(ErrorCode::NotImplemented));
        assert!(parse_days(b"").is_err(), "a request without a document must not restore for good");
    }
}
