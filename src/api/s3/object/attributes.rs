//! GetObjectAttributes, the only document with an unquoted ETag and with composite checksums without the number of
//! parts.

use http::HeaderMap;
use http::header::LAST_MODIFIED;
use onggi_cluster::metadata::bucket::Versioning;
use onggi_cluster::metadata::object::{Checksum, ChecksumType, ETag, StorageClass};
use onggi_formats::http::xml_writer::XmlWriter;
use onggi_formats::http::{etag, timestamp};
use onggi_services::access::policy::Action;
use onggi_services::{Error, FoundObject, RESOLVE_ATTEMPTS_MAX, Services};

use crate::bucket::encryption;
use crate::checksum::type_name;
use crate::error::{Result, S3Error};
use crate::listing::parts_max;
use crate::reply::{self, Reply, write_version};
use crate::request::Request;
use crate::service_error::OperationError;
use crate::xml::write_checksum;

/// The attributes in `x-amz-object-attributes`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WantedAttributes {
    pub etag: bool,
    pub checksum: bool,
    pub parts: bool,
    pub storage_class: bool,
    pub size: bool,
}

impl WantedAttributes {
    pub fn parse(headers: &HeaderMap) -> Result<Self> {
        let mut requested = Self::default();
        for value in headers.get_all("x-amz-object-attributes") {
            let text = value.to_str().unwrap_or("?");
            for name in text.split(',').map(str::trim).filter(|name| !name.is_empty()) {
                match name {
                    "ETag" => requested.etag = true,
                    "Checksum" => requested.checksum = true,
                    "ObjectParts" => requested.parts = true,
                    "StorageClass" => requested.storage_class = true,
                    "ObjectSize" => requested.size = true,
                    _ => {
                        return Err(S3Error::invalid_argument(
                            "Invalid attribute name specified.",
                            "x-amz-object-attributes",
                            text,
                        ));
                    }
                }
            }
        }
        if requested == Self::default() {
            let message = "The x-amz-object-attributes header specifying the attributes to be retrieved is either missing or empty";
            return Err(S3Error::invalid_request(message));
        }
        Ok(requested)
    }
}

pub struct ObjectAttributes<'a> {
    pub requested: WantedAttributes,
    pub etag: &'a ETag,
    pub bytes: u64,
    pub checksum: Option<&'a Checksum>,
    pub checksum_type: Option<ChecksumType>,
    pub storage_class: StorageClass,
    pub parts: Option<AttributeParts>,
}

pub struct AttributeParts {
    pub part_number_marker: u32,
    pub max_parts: u32,
    pub is_truncated: bool,
    pub parts: Vec<AttributePart>,
}

pub struct AttributePart {
    pub number: u16,
    pub bytes: u64,
    pub checksum: Option<Checksum>,
}

impl ObjectAttributes<'_> {
    pub fn to_xml(&self) -> String {
        let requested = self.requested;
        XmlWriter::root("GetObjectAttributesResponse", |xml| {
            if requested.etag {
                xml.text("ETag", &etag::bare(self.etag));
            }
            if let (true, Some(checksum)) = (requested.checksum, self.checksum) {
                xml.nest("Checksum", |xml| {
                    // Composite checksums have no suffix `-N` here, because the type is a separate element.
                    write_checksum(xml, Some(checksum), None);
                    xml.text_if("ChecksumType", self.checksum_type.map(type_name));
                });
            }
            if let (true, Some(parts)) = (requested.parts, &self.parts) {
                xml.nest("ObjectParts", |xml| parts.write(xml, self.etag.parts.unwrap_or(1)));
            }
            if requested.storage_class {
                xml.text("StorageClass", self.storage_class.as_str());
            }
            if requested.size {
                xml.number("ObjectSize", self.bytes);
            }
        })
    }
}

impl AttributeParts {
    fn write(&self, xml: &mut XmlWriter, count: u32) {
        xml.number("PartsCount", count);
        if let Some(last) = self.parts.last() {
            xml.number("PartNumberMarker", self.part_number_marker);
            xml.number("NextPartNumberMarker", last.number);
            xml.number("MaxParts", self.max_parts);
            xml.number("IsTruncated", self.is_truncated);
        }
        for part in &self.parts {
            xml.nest("Part", |xml| {
                xml.number("PartNumber", part.number);
                xml.number("Size", part.bytes);
                write_checksum(xml, part.checksum.as_ref(), None);
            });
        }
    }
}

pub async fn get_object_attributes(services: &Services, request: Request) -> Result<Reply> {
    let requested = WantedAttributes::parse(&request.headers)?;
    for _ in 0..RESOLVE_ATTEMPTS_MAX {
        let customer_key = encryption::customer_key(&request.headers, request.origin)?;
        let mut found = services.objects.find(&request.principal, &request.object()?, request.version()?).await?;
        found.unlock(customer_key)?;
        encryption::require_key(request.restricted.as_ref(), Action::Decrypt, found.encryption().named_key())?;
        let parts = if requested.parts { part_page(services, &request, &found).await } else { Ok(None) };
        match parts {
            Err(OperationError::Service(Error::Vanished)) => {}
            parts => return Ok(attributes_reply(&request, requested, &found, parts?)),
        }
    }
    Err(Error::Vanished.into())
}

fn attributes_reply(
    request: &Request,
    requested: WantedAttributes,
    found: &FoundObject,
    parts: Option<AttributeParts>,
) -> Reply {
    let document = ObjectAttributes {
        requested,
        etag: &found.object.etag,
        bytes: found.object.bytes,
        checksum: found.object.checksum.as_ref(),
        checksum_type: found.object.checksum.as_ref().filter(|_| !request.dialect.is_minio()).map(|stored| stored.kind),
        storage_class: found.storage_class,
        parts,
    };
    let mut reply = reply::xml(document.to_xml());
    reply::insert(reply.headers_mut(), LAST_MODIFIED, timestamp::http_date(found.modified_ms));
    let versioned = found.bucket.versioning != Versioning::Never;
    write_version(reply.headers_mut(), versioned, found.id_text());
    reply
}

/// Returns a page of parts. AWS has none for an object of a single PUT, and lists only parts with checksums. MinIO
/// lists all parts, and an object of a single PUT as its own part 1.
async fn part_page(
    services: &Services,
    request: &Request,
    found: &FoundObject,
) -> Result<Option<AttributeParts>, OperationError> {
    let is_minio = request.dialect.is_minio();
    let has_parts = found.part_count().is_some();
    if !has_parts && !is_minio {
        return Ok(None);
    }
    let marker = request.number_header::<u16>("x-amz-part-number-marker")?.unwrap_or(0);
    let max_parts = request.number_header::<u32>("x-amz-max-parts")?.unwrap_or(u32::MAX).min(parts_max(request));
    let mut parts = Vec::new();
    if has_parts {
        for part in services.objects.parts(found, marker, max_parts as usize + 1).await? {
            parts.push(AttributePart { number: part.number, bytes: part.bytes, checksum: part.checksum });
        }
    } else if marker == 0 {
        parts.push(AttributePart { number: 1, bytes: found.object.bytes, checksum: None });
    }
    let is_truncated = parts.len() > max_parts as usize;
    parts.truncate(max_parts as usize);
    parts.retain(|part| is_minio || part.checksum.is_some());
    Ok(Some(AttributeParts { part_number_marker: u32::from(marker), max_parts, is_truncated, parts }))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use http::{HeaderMap, HeaderValue};
    use onggi_cluster::metadata::object::{Checksum, ChecksumAlgorithm, ChecksumType, ETag, StorageClass};

    use crate::object::attributes::{AttributePart, AttributeParts, ObjectAttributes, WantedAttributes};

    fn wanted(list: &'static str) -> crate::error::Result<WantedAttributes> {
        let mut headers = HeaderMap::new();
        headers.insert("x-amz-object-attributes", HeaderValue::from_static(list));
        WantedAttributes::parse(&headers)
    }

    #[test]
    fn attributes() {
        let checksum = |kind| Checksum { algorithm: ChecksumAlgorithm::Crc32, kind, value: vec![0; 4] };
        let whole = checksum(ChecksumType::Composite);
        let part = checksum(ChecksumType::FullObject);
        let attributes = ObjectAttributes {
            requested: wanted("ETag, Checksum,ObjectParts,StorageClass,ObjectSize").unwrap(),
            etag: &ETag { md5: [7; 16], parts: Some(2) },
            bytes: 12,
            checksum: Some(&whole),
            checksum_type: Some(ChecksumType::Composite),
            storage_class: StorageClass::ReducedRedundancy,
            parts: Some(AttributeParts {
                part_number_marker: 0,
                max_parts: 1,
                is_truncated: true,
                parts: vec![AttributePart { number: 1, bytes: 6, checksum: Some(part) }],
            }),
        };
        expect![[r#"
            <?xml version="1.0" encoding="UTF-8"?>
            <GetObjectAttributesResponse xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><ETag>07070707070707070707070707070707-2</ETag><Checksum><ChecksumCRC32>AAAAAA==</ChecksumCRC32><ChecksumType>COMPOSITE</ChecksumType></Checksum><ObjectParts><PartsCount>2</PartsCount><PartNumberMarker>0</PartNumberMarker><NextPartNumberMarker>1</NextPartNumberMarker><MaxParts>1</MaxParts><IsTruncated>true</IsTruncated><Part><PartNumber>1</PartNumber><Size>6</Size><ChecksumCRC32>AAAAAA==</ChecksumCRC32></Part></ObjectParts><StorageClass>REDUCED_REDUNDANCY</StorageClass><ObjectSize>12</ObjectSize></GetObjectAttributesResponse>"#]].assert_eq(&attributes.to_xml());
        let size_only = ObjectAttributes { requested: wanted("ObjectSize").unwrap(), ..attributes };
        expect![[r#"
            <?xml version="1.0" encoding="UTF-8"?>
            <GetObjectAttributesResponse xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><ObjectSize>12</ObjectSize></GetObjectAttributesResponse>"#]].assert_eq(&size_only.to_xml());
        assert!(wanted("").is_err() && wanted("Colour").is_err());
    }
}
