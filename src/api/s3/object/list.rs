//! ListObjects and ListObjectsV2.

use onggi_cluster::metadata::object::query::{After, ObjectPage};
use onggi_cluster::metadata::object::{ChecksumAlgorithm, ChecksumType, ETag, StorageClass, VersionKind};
use onggi_cluster::metadata::transition::RestoreStatus;
use onggi_formats::http::etag;
use onggi_formats::http::xml_writer::XmlWriter;
use onggi_services::Services;

use crate::dialect;
use crate::dialect::listing::Details;
use crate::error::Result;
use crate::listing::{self, Listing};
use crate::object::restore;
use crate::owner;
use crate::reply::{self, Reply};
use crate::request::Request;
use crate::service_error::OperationError;
use crate::xml::{KeyEncoding, Owner, write_checksum_kind};

pub struct ObjectEntry<'a> {
    pub key: &'a str,
    pub modified_ms: u64,
    pub etag: &'a ETag,
    pub bytes: u64,
    pub checksum: Option<(ChecksumAlgorithm, ChecksumType)>,
    pub storage_class: StorageClass,
    pub restore: Option<RestoreStatus>,
    pub owner: Option<&'a Owner>,
    /// Set in MinIO's dialect.
    pub details: Option<Details<'a>>,
}

/// The fields that the responses of ListObjects and ListObjectsV2 have in common.
pub struct ObjectListing<'a> {
    pub bucket: &'a str,
    pub prefix: &'a str,
    pub delimiter: Option<&'a str>,
    pub encoding: KeyEncoding,
    pub max_keys: u32,
    pub is_truncated: bool,
    pub objects: Vec<ObjectEntry<'a>>,
    pub common_prefixes: &'a [String],
}

impl ObjectListing<'_> {
    /// Writes the response of ListObjects. `next_marker` is always returned, so that clients need not derive it. AWS
    /// returns it only with a delimiter.
    pub fn to_v1(&self, marker: &str, next_marker: Option<&str>) -> String {
        XmlWriter::root("ListBucketResult", |xml| {
            self.write_name_and_prefix(xml);
            xml.text("Marker", &self.encoding.encode(marker));
            xml.text_if("NextMarker", next_marker.map(|key| self.encoding.encode(key)).as_deref());
            self.write_rest(xml);
        })
    }

    pub fn to_v2(&self, start_after: Option<&str>, token: Option<&str>, next_token: Option<&str>) -> String {
        XmlWriter::root("ListBucketResult", |xml| {
            self.write_name_and_prefix(xml);
            xml.text_if("StartAfter", start_after.map(|key| self.encoding.encode(key)).as_deref());
            xml.text_if("ContinuationToken", token);
            xml.text_if("NextContinuationToken", next_token);
            xml.number("KeyCount", self.objects.len() + self.common_prefixes.len());
            self.write_rest(xml);
        })
    }

    fn write_name_and_prefix(&self, xml: &mut XmlWriter) {
        xml.text("Name", self.bucket);
        xml.text("Prefix", &self.encoding.encode(self.prefix));
    }

    fn write_rest(&self, xml: &mut XmlWriter) {
        xml.number("MaxKeys", self.max_keys);
        xml.text_if("Delimiter", self.delimiter.map(|delimiter| self.encoding.encode(delimiter)).as_deref());
        self.encoding.write(xml);
        xml.number("IsTruncated", self.is_truncated);
        for object in &self.objects {
            xml.nest("Contents", |xml| {
                xml.text("Key", &self.encoding.encode(object.key));
                xml.text("LastModified", &dialect::listing::modified(object.modified_ms, object.details));
                xml.text("ETag", &etag::quoted(object.etag));
                if object.details.is_none() {
                    write_checksum_kind(xml, object.checksum);
                }
                xml.number("Size", object.bytes);
                if let Some(owner) = object.owner {
                    owner.write(xml, "Owner");
                }
                xml.text("StorageClass", object.storage_class.as_str());
                restore::write_status(xml, object.restore);
                if let Some(details) = object.details {
                    details.write(xml);
                }
            });
        }
        self.encoding.write_common_prefixes(xml, self.common_prefixes);
    }
}

pub async fn list_objects(services: &Services, request: Request) -> Result<Reply> {
    let (listing, page) = read_page(services, &request).await?;
    let owner = owner::for_listing(&request);
    let document = document(&request, &listing, &page, Some(&owner))?;
    Ok(reply::xml(document.to_v1(request.query.get("marker").unwrap_or(""), page.next.as_deref())))
}

/// Runs ListObjects without writing its response. Returns the parameters of the request, and the page.
pub async fn read_page(services: &Services, request: &Request) -> Result<(Listing, ObjectPage), OperationError> {
    let listing = Listing::parse(request, "max-keys")?;
    let marker = request.query.get("marker").filter(|marker| !marker.is_empty());
    let after = marker.map(|marker| After::Marker(marker.to_owned()));
    let page = services.listing.objects(&request.principal, request.bucket()?, listing.objects(after)).await?;
    Ok((listing, page))
}

/// Builds the part of the response that ListObjects and ListObjectsV2 have in common.
fn document<'a>(
    request: &'a Request,
    listing: &'a Listing,
    page: &'a ObjectPage,
    owner: Option<&'a Owner>,
) -> Result<ObjectListing<'a>> {
    Ok(ObjectListing {
        bucket: request.bucket()?.as_str(),
        prefix: &listing.prefix,
        delimiter: listing.delimiter.as_deref(),
        encoding: listing.encoding,
        max_keys: listing.reported_limit,
        is_truncated: page.next.is_some(),
        objects: entries(request, page, owner),
        common_prefixes: &page.common_prefixes,
    })
}

/// Returns the objects of a page. Keys whose latest version is a delete marker are omitted.
fn entries<'a>(request: &Request, page: &'a ObjectPage, owner: Option<&'a Owner>) -> Vec<ObjectEntry<'a>> {
    let details = request.dialect.is_minio().then(Details::default);
    let objects = page.objects.iter().filter_map(|(key, version)| match &version.kind {
        VersionKind::Object(object) => Some((key, version, object)),
        VersionKind::DeleteMarker => None,
    });
    objects
        .map(|(key, version, object)| ObjectEntry {
            key,
            modified_ms: version.modified_ms,
            storage_class: version.options.storage_class,
            restore: restore::listed_status(request, version),
            etag: &object.etag,
            bytes: object.bytes,
            checksum: object.checksum.as_ref().map(|checksum| (checksum.algorithm, checksum.kind)),
            owner,
            details,
        })
        .collect()
}

pub async fn list_objects_v2(services: &Services, request: Request) -> Result<Reply> {
    let listing = Listing::parse(&request, "max-keys")?;
    let token = request.query.get("continuation-token");
    let start_after = request.query.get("start-after").filter(|after| !after.is_empty());
    let after = match (token, start_after) {
        (Some(token), _) => Some(After::Marker(listing::parse_token(token)?)),
        (None, Some(after)) => Some(After::Key(after.to_owned())),
        (None, None) => None,
    };
    let bucket = request.bucket()?;
    let mut page = services.listing.objects(&request.principal, bucket, listing.objects(after)).await?;
    let wants_metadata = dialect::listing::wants_metadata(&request);
    if wants_metadata {
        dialect::listing::bound_objects(&mut page);
    }

    let owner = (request.query.get("fetch-owner") == Some("true")).then(|| owner::for_listing(&request));
    let mut document = document(&request, &listing, &page, owner.as_ref())?;
    if wants_metadata {
        let objects: Vec<_> =
            page.objects.iter().filter(|(_, record)| record.kind != VersionKind::DeleteMarker).collect();
        for (entry, (key, record)) in document.objects.iter_mut().zip(objects) {
            entry.details = Some(dialect::listing::details(&request, key, record, true).await?);
        }
    }
    let next_token = page.next.as_deref().map(listing::token);
    Ok(reply::xml(document.to_v2(start_after, token, next_token.as_deref())))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use onggi_cluster::metadata::object::{ChecksumAlgorithm, ChecksumType, ETag, StorageClass};

    use crate::object::list::{ObjectEntry, ObjectListing};
    use crate::xml::{KeyEncoding, Owner};

    #[test]
    fn both_versions() {
        let owner = Owner { id: "1".to_owned(), display_name: "root".to_owned() };
        let etag = ETag { md5: [7; 16], parts: Some(2) };
        let prefixes = ["a b/".to_owned()];
        let listing = |encoding, owner| ObjectListing {
            bucket: "photos",
            prefix: "a b",
            delimiter: Some("/"),
            encoding,
            max_keys: 2,
            is_truncated: true,
            objects: vec![ObjectEntry {
                key: "a b<1>",
                modified_ms: 1_255_369_830_999,
                etag: &etag,
                bytes: 434_234,
                storage_class: StorageClass::Standard,
                restore: None,
                checksum: Some((ChecksumAlgorithm::Crc64Nvme, ChecksumType::FullObject)),
                owner,
                details: None,
            }],
            common_prefixes: &prefixes,
        };
        expect![[r#"
            <?xml version="1.0" encoding="UTF-8"?>
            <ListBucketResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><Name>photos</Name><Prefix>a b</Prefix><Marker></Marker><NextMarker>a b/</NextMarker><MaxKeys>2</MaxKeys><Delimiter>/</Delimiter><IsTruncated>true</IsTruncated><Contents><Key>a b&lt;1&gt;</Key><LastModified>2009-10-12T17:50:30.000Z</LastModified><ETag>&quot;07070707070707070707070707070707-2&quot;</ETag><ChecksumAlgorithm>CRC64NVME</ChecksumAlgorithm><ChecksumType>FULL_OBJECT</ChecksumType><Size>434234</Size><Owner><ID>1</ID><DisplayName>root</DisplayName></Owner><StorageClass>STANDARD</StorageClass></Contents><CommonPrefixes><Prefix>a b/</Prefix></CommonPrefixes></ListBucketResult>"#]].assert_eq(&listing(KeyEncoding::Plain, Some(&owner)).to_v1("", Some("a b/")));
        expect![[r#"
            <?xml version="1.0" encoding="UTF-8"?>
            <ListBucketResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><Name>photos</Name><Prefix>a%20b</Prefix><StartAfter>a%20</StartAfter><NextContinuationToken>token+/=</NextContinuationToken><KeyCount>2</KeyCount><MaxKeys>2</MaxKeys><Delimiter>/</Delimiter><EncodingType>url</EncodingType><IsTruncated>true</IsTruncated><Contents><Key>a%20b%3C1%3E</Key><LastModified>2009-10-12T17:50:30.000Z</LastModified><ETag>&quot;07070707070707070707070707070707-2&quot;</ETag><ChecksumAlgorithm>CRC64NVME</ChecksumAlgorithm><ChecksumType>FULL_OBJECT</ChecksumType><Size>434234</Size><StorageClass>STANDARD</StorageClass></Contents><CommonPrefixes><Prefix>a%20b/</Prefix></CommonPrefixes></ListBucketResult>"#]].assert_eq(&listing(KeyEncoding::Url, None).to_v2(Some("a "), None, Some("token+/=")));
    }
}
