//! GetObjectAttributes, the only document with an unquoted ETag and with composite checksums without the number of
//! parts.

use http::HeaderMap;
use http::header::LAST_MODIFIED;
use onggi_cluster::metadata::bucket::Versioning;
use onggi_cluster::metadata::object::{Checksum, ETag, StorageClass};
use onggi_cluster::metadata::upload::PartRecord;
use onggi_formats::http::xml_writer::XmlWriter;
use onggi_formats::http::{etag, timestamp};
use onggi_services::access::policy::Action;
use onggi_services::{FoundObject, Services};

use crate::bucket::encryption;
use crate::checksum::type_name;
use crate::error::{Result, S3Error};
use crate::headers::storage_class_name;
use crate::listing::ENTRIES_MAX;
use crate::reply::{self, Reply, write_version};
use crate::request::Request;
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
    pub storage_class: StorageClass,
    /// The parts, if the object was created by a multipart upload.
    pub parts: Option<AttributeParts<'a>>,
}

pub struct AttributeParts<'a> {
    pub part_number_marker: u32,
    pub max_parts: u32,
    pub is_truncated: bool,
    /// Like AWS, this lists parts only if they have checksums.
    pub parts: Vec<AttributePart<'a>>,
}

pub struct AttributePart<'a> {
    pub number: u16,
    pub bytes: u64,
    pub checksum: &'a Checksum,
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
                    xml.text("ChecksumType", type_name(checksum.kind));
                });
            }
            if let (true, Some(parts)) = (requested.parts, &self.parts) {
                xml.nest("ObjectParts", |xml| parts.write(xml, self.etag.parts.unwrap_or(1)));
            }
            if requested.storage_class {
                xml.text("StorageClass", storage_class_name(self.storage_class));
            }
            if requested.size {
                xml.number("ObjectSize", self.bytes);
            }
        })
    }
}

impl AttributeParts<'_> {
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
                write_checksum(xml, Some(part.checksum), None);
            });
        }
    }
}

pub async fn get_object_attributes(services: &Services, request: Request) -> Result<Reply> {
    let requested = WantedAttributes::parse(&request.headers)?;
    let customer_key = encryption::customer_key(&request.headers, request.origin)?;
    let mut found = services.objects.find(&request.principal, &request.object()?, request.version()?).await?;
    found.unlock(customer_key)?;
    encryption::require_key(request.restricted.as_ref(), Action::Decrypt, found.encryption().named_key())?;
    let parts = if requested.parts { part_page(services, &request, &found).await? } else { None };

    let document = ObjectAttributes {
        requested,
        etag: &found.object.etag,
        bytes: found.object.bytes,
        checksum: found.object.checksum.as_ref(),
        storage_class: found.storage_class,
        parts: parts.as_ref().map(PartPage::document),
    };
    let mut reply = reply::xml(document.to_xml());
    reply::insert(reply.headers_mut(), LAST_MODIFIED, timestamp::http_date(found.modified_ms));
    let versioned = found.bucket.versioning != Versioning::Never;
    write_version(reply.headers_mut(), versioned, found.id_text());
    Ok(reply)
}

struct PartPage {
    marker: u16,
    limit: u32,
    parts: Vec<PartRecord>,
    is_truncated: bool,
}

/// Returns a page of parts, or `None` if the object was not created by a multipart upload.
async fn part_page(services: &Services, request: &Request, found: &FoundObject) -> Result<Option<PartPage>> {
    if found.part_count().is_none() {
        return Ok(None);
    }
    let marker = request.number_header::<u16>("x-amz-part-number-marker")?.unwrap_or(0);
    let limit = request.number_header::<u32>("x-amz-max-parts")?.unwrap_or(ENTRIES_MAX);
    let limit = limit.min(ENTRIES_MAX);
    let mut parts = services.objects.parts(found, marker, limit as usize + 1).await?;
    let is_truncated = parts.len() > limit as usize;
    parts.truncate(limit as usize);
    Ok(Some(PartPage { marker, limit, parts, is_truncated }))
}

impl PartPage {
    fn document(&self) -> AttributeParts<'_> {
        let with_checksum = self.parts.iter().filter_map(|part| Some((part, part.checksum.as_ref()?)));
        AttributeParts {
            part_number_marker: u32::from(self.marker),
            max_parts: self.limit,
            is_truncated: self.is_truncated,
            parts: with_checksum
                .map(|(part, checksum)| AttributePart { number: part.number, bytes: part.bytes, checksum })
                .collect(),
        }
    }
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
            storage_class: StorageClass::ReducedRedundancy,
            parts: Some(AttributeParts {
                part_number_marker: 0,
                max_parts: 1,
                is_truncated: true,
                parts: vec![AttributePart { number: 1, bytes: 6, checksum: &part }],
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
