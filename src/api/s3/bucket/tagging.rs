//! The tags of a bucket, also as S3 Control reads and writes them.

use http::StatusCode;
use onggi_cluster::metadata::bucket::BucketSetting;
use onggi_cluster::metadata::object::Pairs;
use onggi_formats::http::xml_writer::XmlWriter;
use onggi_services::Services;

use crate::bucket;
use crate::error::{ErrorCode, Result};
use crate::object::tagging::check_bucket_tags_in;
use crate::reply::{self, Reply};
use crate::request::Request;
use crate::request_body::DocumentChecksum;
use crate::request_fields::{Document, TAG};
use crate::xml::reader::parse as parse_document;
use crate::xml::{parse_tags, write_tags};

/// The elements of the tagging document, for buckets and for objects.
pub const DOCUMENT: Document = &[("Tagging", "TagSet", ""), ("TagSet", "Tag*", ""), TAG];

/// The elements of S3 Control's TagResource document.
pub const RESOURCE_DOCUMENT: Document = &[("TagResourceRequest", "Tags", ""), ("Tags", "Tag*", ""), TAG];

pub async fn get_bucket_tagging(services: &Services, request: Request) -> Result<Reply> {
    let bucket = services.buckets.get(&request.principal, request.bucket()?).await?;
    if bucket.tags.is_empty() {
        return Err(ErrorCode::NoSuchTagSet.into());
    }
    Ok(reply::xml(bucket::tagging(&bucket.tags)))
}

pub async fn put_bucket_tagging(services: &Services, request: Request) -> Result<Reply> {
    let bucket = request.bucket()?.clone();
    let document = request.body.into_document(&request.headers, DocumentChecksum::Required).await?;
    let tags = bucket::parse_tagging(&document)?;
    check_bucket_tags_in(request.dialect, &tags)?;
    services.buckets.set_bucket_setting(&request.principal, &bucket, BucketSetting::Tags(tags)).await?;
    Ok(reply::empty(StatusCode::NO_CONTENT))
}

pub async fn delete_bucket_tagging(services: &Services, request: Request) -> Result<Reply> {
    let setting = BucketSetting::Tags(Pairs::new());
    services.buckets.set_bucket_setting(&request.principal, request.bucket()?, setting).await?;
    Ok(reply::empty(StatusCode::NO_CONTENT))
}

// ListTagsForResource, TagResource, UntagResource: the tags of a bucket in S3 Control.

/// Lists the tags of a bucket. Without tags, the list is empty, whereas GetBucketTagging returns 404.
pub async fn list_tags_for_resource(services: &Services, request: Request) -> Result<Reply> {
    let bucket = services.buckets.get(&request.principal, request.bucket()?).await?;
    Ok(reply::xml(list_tags_xml(&bucket.tags)))
}

pub async fn tag_resource(services: &Services, request: Request) -> Result<Reply> {
    let bucket = request.bucket()?.clone();
    let document = request.body.into_document(&request.headers, DocumentChecksum::IfSent).await?;
    let tags = parse(&document)?;
    check_bucket_tags_in(request.dialect, &tags)?;
    services.buckets.change_tags(&request.principal, &bucket, tags, Vec::new()).await?;
    Ok(reply::empty(StatusCode::NO_CONTENT))
}

pub async fn untag_resource(services: &Services, request: Request) -> Result<Reply> {
    let names = request.query.iter().filter(|(name, _)| *name == "tagKeys").map(|(_, tag)| tag.to_owned()).collect();
    services.buckets.change_tags(&request.principal, request.bucket()?, Pairs::new(), names).await?;
    Ok(reply::empty(StatusCode::NO_CONTENT))
}

// The documents of S3 Control, which have their own namespace.

const NAMESPACE: &str = " xmlns=\"http://awss3control.amazonaws.com/doc/2018-08-20/\"";

/// Parses tags. The caller must check them (`tagging::check_bucket_tags`).
pub fn parse(document: &[u8]) -> Result<Pairs> {
    parse_tags(parse_document(document, "TagResourceRequest")?.require("Tags")?)
}

pub fn list_tags_xml(tags: &Pairs) -> String {
    let mut xml = XmlWriter::document();
    xml.nest_with_attributes("ListTagsForResourceResult", NAMESPACE, |xml| {
        xml.nest("Tags", |xml| write_tags(xml, tags))
    });
    xml.finish()
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use crate::bucket::tagging::{list_tags_xml, parse};

    #[test]
    fn documents() {
        let tags = vec![("team".to_owned(), "a & b".to_owned())];
        expect![[r#"
            <?xml version="1.0" encoding="UTF-8"?>
            <ListTagsForResourceResult xmlns="http://awss3control.amazonaws.com/doc/2018-08-20/"><Tags><Tag><Key>team</Key><Value>a &amp; b</Value></Tag></Tags></ListTagsForResourceResult>"#]].assert_eq(&list_tags_xml(&tags));
        let request = list_tags_xml(&tags).replace("ListTagsForResourceResult", "TagResourceRequest");
        assert_eq!(parse(request.as_bytes()).unwrap(), tags);
        assert!(parse(b"<TagResourceRequest/>").is_err());
    }
}
