//! Multipart uploads, from CreateMultipartUpload to CompleteMultipartUpload, with their documents.

use http::header::ETAG;
use http::{HeaderName, StatusCode};
use onggi_cluster::metadata::object::command::VersionSelector;
use onggi_cluster::metadata::object::{Checksum, ChecksumAlgorithm, ChecksumType, ETag, StorageClass};
use onggi_cluster::metadata::upload::{PartRecord, PartReference};
use onggi_formats::http::etag;
use onggi_formats::http::timestamp::{iso_8601, parse_date};
use onggi_formats::http::xml_writer::XmlWriter;
use onggi_services::Services;
use onggi_services::access::authorization::RestrictedCaller;
use onggi_services::objects::Written;
use onggi_services::objects::encryption::CustomerKey;
use onggi_services::objects::multipart::{CompleteOptions, CreateOptions, CreatedUpload, StoredPart};

use crate::bucket::{encryption, lifecycle};
use crate::checksum::request::{completed_checksum, upload_checksum};
use crate::checksum::{self, element_name, parse_value, type_name};
use crate::error::{ErrorCode, Result, S3Error};
use crate::listing;
use crate::object::new_object::NewObject;
use crate::object::origin;
use crate::reply::{self, Reply, write_new_version, write_part_checksum};
use crate::request::Request;
use crate::request_body::DocumentChecksum;
use crate::request_fields::Document;
use crate::service_error::OperationError;
use crate::xml::reader::{Element, malformed, parse};
use crate::xml::{KeyEncoding, Owner, write_checksum, write_checksum_kind};
use crate::{authorize, conditional, dialect, headers, object_lock, owner};

/// The elements of the CompleteMultipartUpload document. `LastModified` and `Size` are accepted, because clients that
/// resume an upload send the parts as ListParts returned them. The ETag alone identifies a part.
pub const DOCUMENT: Document = &[
    ("CompleteMultipartUpload", "Part*", ""),
    (
        "Part",
        "PartNumber ETag ChecksumCRC32 ChecksumCRC32C ChecksumCRC64NVME ChecksumMD5 ChecksumSHA1 ChecksumSHA256 ChecksumSHA512 \
         ChecksumXXHASH3 ChecksumXXHASH64 ChecksumXXHASH128 LastModified Size",
        "",
    ),
];

const PARTS_MAX: usize = 10_000;

pub fn initiated(bucket: &str, key: &str, upload_id: &str) -> String {
    XmlWriter::root("InitiateMultipartUploadResult", |xml| {
        xml.text("Bucket", bucket);
        xml.text("Key", key);
        xml.text("UploadId", upload_id);
    })
}

/// Parses a part number from 1 to 10,000 in `partNumber=` or `<PartNumber>`.
pub fn parse_part_number(text: &str) -> Result<u16> {
    let is_numeric = text.bytes().all(|byte| byte.is_ascii_digit());
    match text.parse::<u16>() {
        Ok(number @ 1..=10_000) if is_numeric => Ok(number),
        _ => {
            let message = "Part number must be an integer between 1 and 10000, inclusive";
            Err(S3Error::invalid_argument(message, "partNumber", text))
        }
    }
}

/// Returns the parts in CompleteMultipartUpload in the given order, which `apply` checks.
pub fn parse_complete(document: &[u8]) -> Result<Vec<PartReference>> {
    let root = parse(document, "CompleteMultipartUpload")?;
    let parts: Vec<_> = root.children("Part").map(parse_part).collect::<Result<_>>()?;
    if parts.is_empty() || parts.len() > PARTS_MAX {
        return Err(malformed());
    }
    Ok(parts)
}

fn parse_part(part: &Element) -> Result<PartReference> {
    let number = parse_part_number(part.require("PartNumber")?.text.trim())?;
    let etag_text = part.require("ETag")?.text.trim();
    let invalid_part =
        || S3Error::new(ErrorCode::InvalidPart).field("PartNumber", number.to_string()).field("ETag", etag_text);
    let etag = etag::parse(etag_text).filter(|etag| *etag == ETag::from_digest(etag.md5)).ok_or_else(invalid_part)?;
    let mut checksum = None;
    for algorithm in ChecksumAlgorithm::ALL {
        let Some(text) = part.text(element_name(algorithm)).filter(|text| !text.is_empty()) else { continue };
        let value = parse_value(algorithm, text).ok_or_else(invalid_part)?;
        // A part has only one checksum, so if the request has two, one of them is wrong.
        if checksum.replace(Checksum { algorithm, kind: ChecksumType::FullObject, value }).is_some() {
            return Err(invalid_part());
        }
    }
    Ok(PartReference { number, md5: etag.md5, checksum })
}

pub struct Completed<'a> {
    /// URL of the object.
    pub location: &'a str,
    pub bucket: &'a str,
    pub key: &'a str,
    pub etag: &'a ETag,
    pub checksum: Option<&'a Checksum>,
    pub checksum_type: Option<ChecksumType>,
}

impl Completed<'_> {
    pub fn to_xml(&self) -> String {
        XmlWriter::root("CompleteMultipartUploadResult", |xml| self.write_content(xml))
    }

    fn write_content(&self, xml: &mut XmlWriter) {
        xml.text("Location", self.location);
        xml.text("Bucket", self.bucket);
        xml.text("Key", self.key);
        xml.text("ETag", &etag::quoted(self.etag));
        write_checksum(xml, self.checksum, self.etag.parts);
        xml.text_if("ChecksumType", self.checksum_type.map(type_name));
    }
}

pub struct PartEntry<'a> {
    pub number: u16,
    pub modified_ms: u64,
    pub md5: [u8; 16],
    pub bytes: u64,
    pub checksum: Option<&'a Checksum>,
}

pub struct PartListing<'a> {
    pub bucket: &'a str,
    pub key: &'a str,
    pub upload_id: &'a str,
    pub part_number_marker: u32,
    pub next_marker: u32,
    pub max_parts: u32,
    pub is_truncated: bool,
    pub owner: &'a Owner,
    pub checksum: Option<(ChecksumAlgorithm, ChecksumType)>,
    pub storage_class: StorageClass,
    pub parts: Vec<PartEntry<'a>>,
}

impl PartListing<'_> {
    pub fn to_xml(&self) -> String {
        XmlWriter::root("ListPartsResult", |xml| {
            xml.text("Bucket", self.bucket);
            xml.text("Key", self.key);
            xml.text("UploadId", self.upload_id);
            xml.number("PartNumberMarker", self.part_number_marker);
            xml.number("NextPartNumberMarker", self.next_marker);
            xml.number("MaxParts", self.max_parts);
            xml.number("IsTruncated", self.is_truncated);
            write_checksum_kind(xml, self.checksum);
            for part in &self.parts {
                xml.nest("Part", |xml| {
                    xml.number("PartNumber", part.number);
                    xml.text("LastModified", &iso_8601(part.modified_ms));
                    xml.text("ETag", &etag::quoted(&ETag::from_digest(part.md5)));
                    xml.number("Size", part.bytes);
                    write_checksum(xml, part.checksum, None);
                });
            }
            self.owner.write(xml, "Initiator");
            self.owner.write(xml, "Owner");
            xml.text("StorageClass", self.storage_class.as_str());
        })
    }
}

const CHECKSUM_ALGORITHM: HeaderName = HeaderName::from_static("x-amz-checksum-algorithm");

const CHECKSUM_TYPE: HeaderName = HeaderName::from_static("x-amz-checksum-type");

pub async fn create_multipart_upload(services: &Services, mut request: Request) -> Result<Reply> {
    let created = begin_upload(services, &mut request).await?;
    let (bucket, key) = request.target.object()?;
    let mut reply = reply::xml(initiated(bucket.as_str(), key, &created.upload.to_string()));
    lifecycle::write_abort_headers(created.expiry.as_ref(), reply.headers_mut());
    encryption::write(&created.encryption, reply.headers_mut());
    if let Some((algorithm, kind)) = upload_checksum(&request.headers)? {
        reply::insert(reply.headers_mut(), CHECKSUM_ALGORITHM, checksum::algorithm_name(algorithm));
        reply::insert(reply.headers_mut(), CHECKSUM_TYPE, checksum::type_name(kind));
    }
    Ok(reply)
}

/// Runs CreateMultipartUpload without writing its response.
pub async fn begin_upload(services: &Services, request: &mut Request) -> Result<CreatedUpload, OperationError> {
    let target = request.object()?;
    let mut options = CreateOptions {
        headers: request.object_headers()?,
        tags: request.tags()?,
        checksum: upload_checksum(&request.headers)?,
        lock: object_lock::from_headers(&request.headers)?,
        initiator: request
            .restricted
            .as_ref()
            .filter(|restricted| !restricted.is_owner())
            .and_then(RestrictedCaller::user),
        acl: None,
        encryption: encryption::from_headers(&request.headers, request.origin)?,
        storage_class: headers::storage_class(&request.headers)?,
        origin: origin::from_request(request)?,
    };
    let new = NewObject::for_upload(&options);
    let actor = (&mut request.principal, request.restricted.as_ref());
    options.acl = new.admit(services, actor, &target, &request.headers).await?;
    Ok(services.multipart.create(&request.principal, target, options).await?)
}

pub async fn upload_part(services: &Services, request: Request) -> Result<Reply> {
    let part = store_part(services, request).await.map_err(part_error)?;
    let mut reply = reply::empty(StatusCode::OK);
    reply::insert(reply.headers_mut(), ETAG, etag::quoted(&ETag::from_digest(part.md5)));
    write_part_checksum(reply.headers_mut(), part.checksum.as_ref());
    encryption::write(&part.encryption, reply.headers_mut());
    Ok(reply)
}

/// Runs UploadPart without writing its response.
pub async fn store_part(services: &Services, request: Request) -> Result<StoredPart, OperationError> {
    let target = request.upload()?;
    let number = request.required_part_number()?;
    let customer_key = encryption::customer_key(&request.headers, request.origin)?;
    encryption::require_same_as_upload(services, &request).await?;
    let body = request.body.into_upload(&request.headers)?;
    Ok(services.multipart.put_part(&request.principal, &target, number, customer_key.as_ref(), body).await?)
}

fn part_error(error: OperationError) -> S3Error {
    match error {
        OperationError::Protocol(error) => error,
        OperationError::Service(error) => encryption::copy_or_part_error(error),
    }
}

/// Where the list of parts for a completion comes from.
pub enum PartList {
    /// The body of the request is a CompleteMultipartUpload document.
    InBody,
    Given(Vec<PartReference>),
}

/// Runs CompleteMultipartUpload without writing its response.
pub async fn complete_upload(
    services: &Services,
    request: Request,
    parts: PartList,
) -> Result<Written, OperationError> {
    let target = request.upload()?;
    let (checksum, checksum_type) = completed_checksum(&request.headers)?;
    let condition = conditional::write_condition(&request.headers)?;
    if let Some(write) = request.restricted.as_ref().and_then(|restricted| restricted.admitted.first()) {
        authorize::authorize_against_existing(services, request.actor(), (write, VersionSelector::Latest), &condition)
            .await?;
    }
    let customer_key = encryption::customer_key(&request.headers, request.origin)?;
    encryption::require_same_as_upload(services, &request).await?;
    let expected_bytes = request.number_header("x-amz-mp-object-size")?;
    let parts = match parts {
        PartList::Given(parts) => parts,
        // The checksum in the headers is that of the object, not of this document.
        PartList::InBody => {
            parse_complete(&request.body.into_document(&request.headers, DocumentChecksum::Md5Only).await?)?
        }
    };
    let options = CompleteOptions { customer_key, parts, checksum, checksum_type, expected_bytes, condition };
    Ok(services.multipart.complete(&request.principal, target, options).await?)
}

pub async fn complete_multipart_upload(services: &Services, request: Request) -> Result<Reply> {
    let object = request.upload()?.target;
    let bucket_url = request.bucket_url.clone();
    let is_minio = request.dialect.is_minio();
    let completed = complete_upload(services, request, PartList::InBody).await;
    let Written { object: written, expiry, encryption, alias } = completed.map_err(part_error)?;
    let path = KeyEncoding::Url.encode(object.key.as_str());
    let document = Completed {
        location: &format!("{bucket_url}/{path}"),
        bucket: object.bucket.as_str(),
        key: object.key.as_str(),
        etag: &written.etag,
        checksum: written.checksum.as_ref(),
        checksum_type: written.checksum.as_ref().filter(|_| !is_minio).map(|checksum| checksum.kind),
    };
    let mut reply = reply::xml(document.to_xml());
    write_new_version(reply.headers_mut(), &written);
    if is_minio {
        dialect::write_result_headers(reply.headers_mut(), &written);
    }
    origin::write_alias(alias, reply.headers_mut());
    lifecycle::write(expiry.as_ref(), reply.headers_mut());
    encryption::write(&encryption, reply.headers_mut());
    Ok(reply)
}

const IF_INITIATED: &str = "x-amz-if-match-initiated-time";

pub async fn abort_multipart_upload(services: &Services, request: Request) -> Result<Reply> {
    let initiated_s = initiated_s(&request)?;
    match abort_upload(services, &request).await.map_err(S3Error::from) {
        // With this condition, a missing upload is not an error (Amazon S3 API Reference).
        Err(error) if error.code == ErrorCode::NoSuchUpload && initiated_s.is_some() => {}
        aborted => aborted?,
    }
    Ok(reply::empty(StatusCode::NO_CONTENT))
}

/// Runs AbortMultipartUpload without writing its response.
pub async fn abort_upload(services: &Services, request: &Request) -> Result<(), OperationError> {
    Ok(services.multipart.abort(&request.principal, request.upload()?, initiated_s(request)?).await?)
}

fn initiated_s(request: &Request) -> Result<Option<u64>> {
    let Some(text) = request.header(IF_INITIATED).filter(|text| !text.is_empty()) else { return Ok(None) };
    let invalid = || S3Error::invalid_argument("The header must be an HTTP date.", IF_INITIATED, text);
    parse_date(text).ok_or_else(invalid).map(Some)
}

pub async fn list_parts(services: &Services, request: Request) -> Result<Reply> {
    let target = request.upload()?;
    let limit = listing::limit(&request.query, "max-parts", listing::parts_max(&request))?;
    let marker = marker(request.query.get("part-number-marker"))?;
    let customer_key = encryption::customer_key(&request.headers, request.origin)?;
    let page = services.multipart.parts(&request.principal, &target, marker, limit as usize).await?;
    if customer_key.is_some() {
        let checked = CustomerKey::check(customer_key.as_ref(), &page.upload.options.customer_key);
        checked.map_err(|fault| encryption::copy_or_part_error(fault.into()))?;
    }

    let last = page.parts.last().map_or(marker, |part| part.number);
    let document = PartListing {
        bucket: target.target.bucket.as_str(),
        key: target.target.key.as_str(),
        upload_id: &target.upload.to_string(),
        part_number_marker: u32::from(marker),
        next_marker: if request.dialect.is_minio() && !page.is_truncated { 0 } else { u32::from(last) },
        max_parts: limit,
        is_truncated: page.is_truncated,
        owner: &owner::for_listing(&request),
        checksum: page.upload.checksum,
        storage_class: page.upload.options.storage_class,
        parts: page.parts.iter().map(entry).collect(),
    };
    let mut reply = reply::xml(document.to_xml());
    lifecycle::write_abort_headers(page.expiry.as_ref(), reply.headers_mut());
    Ok(reply)
}

fn marker(text: Option<&str>) -> Result<u16> {
    let Some(text) = text.filter(|text| !text.is_empty()) else { return Ok(0) };
    // A marker beyond the last possible part number results in an empty page.
    text.parse::<u32>().map(|marker| u16::try_from(marker).unwrap_or(u16::MAX)).map_err(|_| {
        let message = "Provided part-number-marker not an integer or within integer range";
        S3Error::invalid_argument(message, "part-number-marker", text)
    })
}

fn entry(part: &PartRecord) -> PartEntry<'_> {
    PartEntry {
        number: part.number,
        modified_ms: part.modified_ms,
        md5: part.md5,
        bytes: part.bytes,
        checksum: part.checksum.as_ref(),
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use onggi_cluster::metadata::object::{Checksum, ChecksumAlgorithm, ChecksumType, ETag, StorageClass};

    use crate::object::multipart::{Completed, PartEntry, PartListing, initiated, parse_complete};
    use crate::xml::Owner;

    fn crc32(kind: ChecksumType) -> Checksum {
        Checksum { algorithm: ChecksumAlgorithm::Crc32, kind, value: vec![0xcb, 0xf4, 0x39, 0x26] }
    }

    #[test]
    fn replies() {
        expect![[r#"
            <?xml version="1.0" encoding="UTF-8"?>
            <InitiateMultipartUploadResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><Bucket>photos</Bucket><Key>a&amp;b</Key><UploadId>0011</UploadId></InitiateMultipartUploadResult>"#]].assert_eq(&initiated("photos", "a&b", "0011"));
        let composite = crc32(ChecksumType::Composite);
        let completed = Completed {
            location: "https://s3.example.com/photos/a",
            bucket: "photos",
            key: "a",
            etag: &ETag { md5: [7; 16], parts: Some(2) },
            checksum: Some(&composite),
            checksum_type: Some(ChecksumType::Composite),
        };
        expect![[r#"
            <?xml version="1.0" encoding="UTF-8"?>
            <CompleteMultipartUploadResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><Location>https://s3.example.com/photos/a</Location><Bucket>photos</Bucket><Key>a</Key><ETag>&quot;07070707070707070707070707070707-2&quot;</ETag><ChecksumCRC32>y/Q5Jg==-2</ChecksumCRC32><ChecksumType>COMPOSITE</ChecksumType></CompleteMultipartUploadResult>"#]].assert_eq(&completed.to_xml());
        let checksum = crc32(ChecksumType::FullObject);
        let listing = PartListing {
            bucket: "photos",
            key: "a",
            upload_id: "0011",
            part_number_marker: 0,
            next_marker: 3,
            max_parts: 1,
            is_truncated: true,
            owner: &Owner { id: "1".to_owned(), display_name: "root".to_owned() },
            checksum: Some((ChecksumAlgorithm::Crc32, ChecksumType::Composite)),
            storage_class: StorageClass::Standard,
            parts: vec![PartEntry {
                number: 3,
                modified_ms: 0,
                md5: [1; 16],
                bytes: 5_242_880,
                checksum: Some(&checksum),
            }],
        };
        expect![[r#"
            <?xml version="1.0" encoding="UTF-8"?>
            <ListPartsResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><Bucket>photos</Bucket><Key>a</Key><UploadId>0011</UploadId><PartNumberMarker>0</PartNumberMarker><NextPartNumberMarker>3</NextPartNumberMarker><MaxParts>1</MaxParts><IsTruncated>true</IsTruncated><ChecksumAlgorithm>CRC32</ChecksumAlgorithm><ChecksumType>COMPOSITE</ChecksumType><Part><PartNumber>3</PartNumber><LastModified>1970-01-01T00:00:00.000Z</LastModified><ETag>&quot;01010101010101010101010101010101&quot;</ETag><Size>5242880</Size><ChecksumCRC32>y/Q5Jg==</ChecksumCRC32></Part><Initiator><ID>1</ID><DisplayName>root</DisplayName></Initiator><Owner><ID>1</ID><DisplayName>root</DisplayName></Owner><StorageClass>STANDARD</StorageClass></ListPartsResult>"#]].assert_eq(&listing.to_xml());
    }

    fn complete(parts: &str) -> String {
        let document = format!("<CompleteMultipartUpload xmlns=\"urn:x\">{parts}</CompleteMultipartUpload>");
        match parse_complete(document.as_bytes()) {
            Ok(parts) => {
                format!("{:?}", parts.iter().map(|part| (part.number, part.checksum.is_some())).collect::<Vec<_>>())
            }
            Err(error) => error.code.as_str().to_owned(),
        }
    }

    #[test]
    fn requests() {
        let etag = "01010101010101010101010101010101";
        let part = |number: &str, etag: &str, more: &str| {
            format!("<Part><ETag>{etag}</ETag><PartNumber>{number}</PartNumber>{more}</Part>")
        };
        let two =
            part("2", &format!("&quot;{etag}&quot;"), "<ChecksumCRC32>y/Q5Jg==</ChecksumCRC32>") + &part("1", etag, "");
        assert_eq!(complete(&two), "[(2, true), (1, false)]");
        assert_eq!(complete(""), "MalformedXML");
        assert_eq!(complete("<Part><PartNumber>1</PartNumber></Part>"), "MalformedXML");
        assert_eq!(complete(&part("0", etag, "")), "InvalidArgument");
        assert_eq!(complete(&part("10001", etag, "")), "InvalidArgument");
        assert_eq!(complete(&part("1", "foreign", "")), "InvalidPart");
        assert_eq!(complete(&part("1", &format!("{etag}-2"), "")), "InvalidPart");
        assert_eq!(complete(&part("1", etag, "<ChecksumCRC32>zz</ChecksumCRC32>")), "InvalidPart");
        let crc32_and_crc32c = "<ChecksumCRC32>y/Q5Jg==</ChecksumCRC32><ChecksumCRC32C>y/Q5Jg==</ChecksumCRC32C>";
        assert_eq!(complete(&part("1", etag, crc32_and_crc32c)), "InvalidPart");
        assert_eq!(complete(&part("1", etag, "").repeat(10_001)), "MalformedXML");
    }
}
