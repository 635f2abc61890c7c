//! ListMultipartUploads.

use onggi_cluster::id::UploadId;
use onggi_cluster::metadata::object::{ChecksumAlgorithm, ChecksumType, StorageClass};
use onggi_cluster::metadata::upload::UploadRecord;
use onggi_cluster::metadata::upload::query::{ListUploads, UploadsAfter};
use onggi_formats::http::timestamp::iso_8601;
use onggi_formats::http::xml_writer::XmlWriter;
use onggi_services::Services;

use crate::error::{Result, S3Error};
use crate::listing::{Listing, MarkedPage};
use crate::owner;
use crate::reply::{self, Reply};
use crate::request::Request;
use crate::xml::write_checksum_kind;

pub struct UploadEntry<'a> {
    pub key: &'a str,
    pub upload_id: String,
    pub initiated_ms: u64,
    pub checksum: Option<(ChecksumAlgorithm, ChecksumType)>,
    pub storage_class: StorageClass,
}

fn to_xml(page: &MarkedPage<'_>, uploads: &[UploadEntry<'_>]) -> String {
    let Listing { prefix, reported_limit, encoding, .. } = page.listing;
    XmlWriter::root("ListMultipartUploadsResult", |xml| {
        xml.text("Bucket", page.bucket);
        page.write_markers(xml, "UploadIdMarker", "NextUploadIdMarker");
        xml.text("Prefix", &encoding.encode(prefix));
        page.write_delimiter_and_encoding(xml);
        xml.number("MaxUploads", reported_limit);
        xml.number("IsTruncated", page.next.is_some());
        for upload in uploads {
            xml.nest("Upload", |xml| {
                xml.text("Key", &encoding.encode(upload.key));
                xml.text("UploadId", &upload.upload_id);
                page.owner.write(xml, "Initiator");
                page.owner.write(xml, "Owner");
                xml.text("StorageClass", upload.storage_class.as_str());
                xml.text("Initiated", &iso_8601(upload.initiated_ms));
                write_checksum_kind(xml, upload.checksum);
            });
        }
        encoding.write_common_prefixes(xml, page.common_prefixes);
    })
}

pub async fn list_multipart_uploads(services: &Services, request: Request) -> Result<Reply> {
    let listing = Listing::parse(&request, "max-uploads")?;
    let key_marker = request.query.get("key-marker").unwrap_or("");
    let upload_marker = request.query.get("upload-id-marker").unwrap_or("");
    let list = ListUploads {
        prefix: listing.prefix.clone(),
        delimiter: listing.delimiter.clone(),
        after: parse_markers(key_marker, upload_marker)?,
        limit: listing.limit as usize,
    };
    let bucket = request.bucket()?;
    let page = services.listing.uploads(&request.principal, bucket, list).await?;

    let marked = MarkedPage {
        bucket: bucket.as_str(),
        listing: &listing,
        key_marker,
        id_marker: upload_marker,
        next: page.next.as_ref().map(|next| (next.key.as_str(), next.upload.map(|id| id.to_string()))),
        owner: &owner::for_listing(&request),
        common_prefixes: &page.common_prefixes,
    };
    Ok(reply::xml(to_xml(&marked, &page.uploads.iter().map(entry).collect::<Vec<_>>())))
}

/// Parses the position after which the listing starts. An upload marker without a key marker is ignored.
fn parse_markers(key_marker: &str, upload_marker: &str) -> Result<Option<UploadsAfter>> {
    if key_marker.is_empty() {
        return Ok(None);
    }
    let invalid = || S3Error::invalid_argument("Invalid uploadId marker", "upload-id-marker", upload_marker);
    let upload = match upload_marker {
        "" => None,
        text => Some(UploadId::parse(text).ok_or_else(invalid)?),
    };
    Ok(Some(UploadsAfter { key: key_marker.to_owned(), upload }))
}

fn entry(upload: &UploadRecord) -> UploadEntry<'_> {
    UploadEntry {
        key: &upload.key,
        upload_id: upload.upload.to_string(),
        initiated_ms: upload.initiated_ms,
        checksum: upload.checksum,
        storage_class: upload.options.storage_class,
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use onggi_cluster::metadata::object::{ChecksumAlgorithm, ChecksumType, StorageClass};

    use crate::listing::{Listing, MarkedPage};
    use crate::object::list_uploads::{UploadEntry, to_xml};
    use crate::xml::{KeyEncoding, Owner};

    #[test]
    fn uploads() {
        let page = MarkedPage {
            bucket: "photos",
            listing: &Listing {
                prefix: "a".to_owned(),
                delimiter: Some("/".to_owned()),
                limit: 1,
                reported_limit: 1,
                encoding: KeyEncoding::Url,
            },
            key_marker: "",
            id_marker: "",
            next: Some(("a b", Some("0011".to_owned()))),
            owner: &Owner { id: "1".to_owned(), display_name: "root".to_owned() },
            common_prefixes: &["a/".to_owned()],
        };
        let entries = [UploadEntry {
            key: "a b",
            upload_id: "0011".to_owned(),
            initiated_ms: 1_255_369_830_999,
            storage_class: StorageClass::Standard,
            checksum: Some((ChecksumAlgorithm::Crc32, ChecksumType::Composite)),
        }];
        expect![[r#"
            <?xml version="1.0" encoding="UTF-8"?>
            <ListMultipartUploadsResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><Bucket>photos</Bucket><KeyMarker></KeyMarker><UploadIdMarker></UploadIdMarker><NextKeyMarker>a%20b</NextKeyMarker><NextUploadIdMarker>0011</NextUploadIdMarker><Prefix>a</Prefix><Delimiter>/</Delimiter><EncodingType>url</EncodingType><MaxUploads>1</MaxUploads><IsTruncated>true</IsTruncated><Upload><Key>a%20b</Key><UploadId>0011</UploadId><Initiator><ID>1</ID><DisplayName>root</DisplayName></Initiator><Owner><ID>1</ID><DisplayName>root</DisplayName></Owner><StorageClass>STANDARD</StorageClass><Initiated>2009-10-12T17:50:30.000Z</Initiated><ChecksumAlgorithm>CRC32</ChecksumAlgorithm><ChecksumType>COMPOSITE</ChecksumType></Upload><CommonPrefixes><Prefix>a/</Prefix></CommonPrefixes></ListMultipartUploadsResult>"#]].assert_eq(&to_xml(&page, &entries));
    }
}
