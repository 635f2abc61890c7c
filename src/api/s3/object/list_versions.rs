//! ListObjectVersions: versions and delete markers, interleaved, newest first within a key.

use onggi_cluster::metadata::object::command::VersionSelector;
use onggi_cluster::metadata::object::query::{ListVersions, ListedVersion, VersionPage};
use onggi_cluster::metadata::object::{ChecksumAlgorithm, ChecksumType, ETag, StorageClass, VersionKind};
use onggi_cluster::metadata::transition::RestoreStatus;
use onggi_formats::http::etag;
use onggi_formats::http::xml_writer::XmlWriter;
use onggi_services::Services;

use crate::bucket::versioning;
use crate::dialect;
use crate::dialect::listing::Details;
use crate::error::{Result, S3Error};
use crate::listing::{Listing, MarkedPage};
use crate::object::restore;
use crate::owner;
use crate::reply::{self, Reply};
use crate::request::Request;
use crate::service_error::OperationError;
use crate::xml::write_checksum_kind;

pub struct VersionEntry<'a> {
    pub key: &'a str,
    /// `null` or the ID.
    pub version_id: String,
    pub is_latest: bool,
    pub modified_ms: u64,
    /// `None` for a delete marker.
    pub object: Option<VersionObject<'a>>,
    /// Set in MinIO's dialect.
    pub details: Option<Details<'a>>,
}

pub struct VersionObject<'a> {
    pub etag: &'a ETag,
    pub bytes: u64,
    pub checksum: Option<(ChecksumAlgorithm, ChecksumType)>,
    pub storage_class: StorageClass,
    pub restore: Option<RestoreStatus>,
}

fn to_xml(page: &MarkedPage<'_>, versions: &[VersionEntry<'_>]) -> String {
    let Listing { prefix, reported_limit, encoding, .. } = page.listing;
    XmlWriter::root("ListVersionsResult", |xml| {
        xml.text("Name", page.bucket);
        xml.text("Prefix", &encoding.encode(prefix));
        page.write_markers(xml, "VersionIdMarker", "NextVersionIdMarker");
        xml.number("MaxKeys", reported_limit);
        page.write_delimiter_and_encoding(xml);
        xml.number("IsTruncated", page.next.is_some());
        for version in versions {
            write_version(xml, page, version);
        }
        encoding.write_common_prefixes(xml, page.common_prefixes);
    })
}

fn write_version(xml: &mut XmlWriter, page: &MarkedPage<'_>, version: &VersionEntry<'_>) {
    let element = if version.object.is_some() { "Version" } else { "DeleteMarker" };
    xml.nest(element, |xml| {
        xml.text("Key", &page.listing.encoding.encode(version.key));
        xml.text("VersionId", &version.version_id);
        xml.number("IsLatest", version.is_latest);
        xml.text("LastModified", &dialect::listing::modified(version.modified_ms, version.details));
        if let Some(object) = &version.object {
            xml.text("ETag", &etag::quoted(object.etag));
            if version.details.is_none() {
                write_checksum_kind(xml, object.checksum);
            }
            xml.number("Size", object.bytes);
        }
        page.owner.write(xml, "Owner");
        if let Some(object) = &version.object {
            xml.text("StorageClass", object.storage_class.as_str());
            restore::write_status(xml, object.restore);
        }
        if let Some(details) = version.details {
            details.write(xml);
        }
    });
}

/// Runs ListObjectVersions without writing its response. Returns the parameters of the request, and the page.
pub async fn read_page(services: &Services, request: &Request) -> Result<(Listing, VersionPage), OperationError> {
    let listing = Listing::parse(request, "max-keys")?;
    let list = ListVersions {
        prefix: listing.prefix.clone(),
        delimiter: listing.delimiter.clone(),
        after: None,
        limit: listing.limit as usize,
    };
    let (key_marker, version_marker) = markers(request);
    let after = parse_markers(key_marker, version_marker)?;
    let page = services.listing.versions(&request.principal, request.bucket()?, list, after).await?;
    Ok((listing, page))
}

/// Returns the key and the version ID after which the listing starts. Each is empty if the request has none.
fn markers(request: &Request) -> (&str, &str) {
    (request.query.get("key-marker").unwrap_or(""), request.query.get("version-id-marker").unwrap_or(""))
}

pub async fn list_object_versions(services: &Services, request: Request) -> Result<Reply> {
    let (listing, mut page) = read_page(services, &request).await?;
    let wants_metadata = dialect::listing::wants_metadata(&request);
    if wants_metadata {
        dialect::listing::bound_versions(&mut page);
    }
    let mut entries = Vec::with_capacity(page.versions.len());
    for version in &page.versions {
        let details = if wants_metadata {
            Some(dialect::listing::details(&request, &version.key, &version.record, version.is_latest).await?)
        } else {
            request.dialect.is_minio().then(Details::default)
        };
        entries.push(entry(&request, version, details));
    }
    let (key_marker, version_marker) = markers(&request);
    let bucket = request.bucket()?;
    let marked = MarkedPage {
        bucket: bucket.as_str(),
        listing: &listing,
        key_marker,
        id_marker: version_marker,
        next: page.next.as_ref().map(|next| (next.key.as_str(), next.version.map(|id| id.to_string()))),
        owner: &owner::for_listing(&request),
        common_prefixes: &page.common_prefixes,
    };
    Ok(reply::xml(to_xml(&marked, &entries)))
}

fn parse_markers(key_marker: &str, version_marker: &str) -> Result<Option<(String, VersionSelector)>> {
    match (key_marker, version_marker) {
        ("", "") => Ok(None),
        ("", version) => {
            let message = "A version-id marker cannot be specified without a key marker.";
            Err(S3Error::invalid_argument(message, "version-id-marker", version))
        }
        (key, "") => Ok(Some((key.to_owned(), VersionSelector::Latest))),
        (key, version) => Ok(Some((key.to_owned(), versioning::parse_id(Some(version))?))),
    }
}

fn entry<'a>(request: &Request, version: &'a ListedVersion, details: Option<Details<'a>>) -> VersionEntry<'a> {
    let record = &version.record;
    let object = match &record.kind {
        VersionKind::DeleteMarker => None,
        VersionKind::Object(object) => Some(VersionObject {
            etag: &object.etag,
            bytes: object.bytes,
            storage_class: record.options.storage_class,
            restore: restore::listed_status(request, record),
            checksum: object.checksum.as_ref().map(|checksum| (checksum.algorithm, checksum.kind)),
        }),
    };
    VersionEntry {
        key: &version.key,
        version_id: record.id_text(),
        is_latest: version.is_latest,
        modified_ms: record.modified_ms,
        object,
        details,
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use onggi_cluster::metadata::object::{ETag, StorageClass};

    use crate::listing::{Listing, MarkedPage};
    use crate::object::list_versions::{VersionEntry, VersionObject, to_xml};
    use crate::xml::{KeyEncoding, Owner};

    #[test]
    fn versions_and_markers() {
        let etag = ETag { md5: [1; 16], parts: None };
        let storage_class = StorageClass::Standard;
        let entry = |version_id: &str, is_latest, object| VersionEntry {
            key: "k",
            version_id: version_id.to_owned(),
            is_latest,
            modified_ms: 0,
            object,
            details: None,
        };
        let page = MarkedPage {
            bucket: "photos",
            listing: &Listing {
                prefix: String::new(),
                delimiter: None,
                limit: 1000,
                reported_limit: 1000,
                encoding: KeyEncoding::Plain,
            },
            key_marker: "",
            id_marker: "",
            next: Some(("k", Some("null".to_owned()))),
            owner: &Owner { id: "1".to_owned(), display_name: "root".to_owned() },
            common_prefixes: &[],
        };
        let entries = [
            entry("00ff", true, None),
            entry(
                "null",
                false,
                Some(VersionObject { etag: &etag, bytes: 3, storage_class, restore: None, checksum: None }),
            ),
        ];
        expect![[r#"
            <?xml version="1.0" encoding="UTF-8"?>
            <ListVersionsResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><Name>photos</Name><Prefix></Prefix><KeyMarker></KeyMarker><VersionIdMarker></VersionIdMarker><NextKeyMarker>k</NextKeyMarker><NextVersionIdMarker>null</NextVersionIdMarker><MaxKeys>1000</MaxKeys><IsTruncated>true</IsTruncated><DeleteMarker><Key>k</Key><VersionId>00ff</VersionId><IsLatest>true</IsLatest><LastModified>1970-01-01T00:00:00.000Z</LastModified><Owner><ID>1</ID><DisplayName>root</DisplayName></Owner></DeleteMarker><Version><Key>k</Key><VersionId>null</VersionId><IsLatest>false</IsLatest><LastModified>1970-01-01T00:00:00.000Z</LastModified><ETag>&quot;01010101010101010101010101010101&quot;</ETag><Size>3</Size><Owner><ID>1</ID><DisplayName>root</DisplayName></Owner><StorageClass>STANDARD</StorageClass></Version></ListVersionsResult>"#]].assert_eq(&to_xml(&page, &entries));
    }
}
