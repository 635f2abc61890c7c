//! The XML documents of the calls to a remote.
//! Invariant: a listing that cannot be understood completely is an error, and never a shorter listing.

use std::str::FromStr;

use onggi_cluster::metadata::object::Pairs;
use onggi_cluster::remote::{ListOptions, ListedObject, ObjectPage, RemotePart, RemoteResult, RemoteUpload};
use onggi_formats::http::timestamp::parse_date;
use onggi_formats::http::xml_reader::{Element, parse_tree};
use onggi_formats::http::xml_writer::XmlWriter;
use percent_encoding::percent_decode_str;

use crate::headers::{bare_etag, lacks, quoted_etag};

pub fn parse(bytes: &[u8]) -> Option<Element> {
    parse_tree(std::str::from_utf8(bytes).ok()?).ok()
}

/// Returns the text of a child that must not be missing or empty.
pub fn field<'a>(element: &'a Element, name: &str) -> RemoteResult<&'a str> {
    element.text(name).filter(|text| !text.is_empty()).ok_or_else(|| lacks(name))
}

pub fn number<T: FromStr>(element: &Element, name: &str) -> RemoteResult<T> {
    field(element, name)?.trim().parse().map_err(|_| lacks(name))
}

fn time_ms(element: &Element, name: &str) -> Option<u64> {
    Some(parse_date(element.text(name)?.trim())?.saturating_mul(1000))
}

pub fn is_truncated(document: &Element) -> bool {
    document.text("IsTruncated").is_some_and(|text| text.trim().eq_ignore_ascii_case("true"))
}

/// Returns a key of a listing. It is encoded only if the listing says so, because some stores ignore the request.
pub fn key(document: &Element, element: &Element, name: &str) -> RemoteResult<String> {
    let text = field(element, name)?;
    if document.text("EncodingType") != Some("url") {
        return Ok(text.to_owned());
    }
    Ok(percent_decode_str(&text.replace('+', " ")).decode_utf8().map_err(|_| lacks(name))?.into_owned())
}

/// Like `key`, relative to the remote's prefix.
fn relative_key(document: &Element, element: &Element, name: &str, prefix: &str) -> RemoteResult<String> {
    Ok(key(document, element, name)?.strip_prefix(prefix).ok_or_else(|| lacks(name))?.to_owned())
}

pub fn object_page(document: &Element, prefix: &str, options: &ListOptions) -> RemoteResult<ObjectPage> {
    let mut page = ObjectPage::default();
    for entry in document.children("Contents") {
        let key = relative_key(document, entry, "Key", prefix)?;
        // The empty key is the folder that some clients create for the prefix itself.
        if key.is_empty() {
            continue;
        }
        page.objects.push(ListedObject {
            key,
            bytes: number(entry, "Size")?,
            etag: bare_etag(entry.text("ETag").unwrap_or_default()),
            modified_ms: time_ms(entry, "LastModified").ok_or_else(|| lacks("LastModified"))?,
            storage_class: entry.text("StorageClass").filter(|class| !class.is_empty()).map(str::to_owned),
            is_listed_as_folder: false,
        });
    }
    for entry in document.children("CommonPrefixes") {
        page.prefixes.push(relative_key(document, entry, "Prefix", prefix)?);
    }
    if is_truncated(document) {
        page.next = Some(field(document, "NextContinuationToken")?.to_owned());
        if page.next == options.token {
            return Err(lacks("NextContinuationToken"));
        }
    }
    Ok(page)
}

pub fn part(entry: &Element) -> RemoteResult<RemotePart> {
    let etag = bare_etag(field(entry, "ETag")?);
    Ok(RemotePart { number: number(entry, "PartNumber")?, bytes: number(entry, "Size")?, etag })
}

pub fn upload(document: &Element, entry: &Element, prefix: &str) -> RemoteResult<RemoteUpload> {
    Ok(RemoteUpload {
        key: relative_key(document, entry, "Key", prefix)?,
        id: field(entry, "UploadId")?.to_owned(),
        created_ms: time_ms(entry, "Initiated"),
    })
}

pub fn tags(document: &Element) -> RemoteResult<Pairs> {
    let mut tags = Pairs::new();
    for tag in document.children("TagSet").flat_map(|set| set.children("Tag")) {
        tags.push((field(tag, "Key")?.to_owned(), tag.text("Value").unwrap_or_default().to_owned()));
    }
    Ok(tags)
}

pub fn tagging(tags: &Pairs) -> String {
    XmlWriter::root("Tagging", |xml| {
        xml.nest("TagSet", |xml| {
            for (key, value) in tags {
                xml.nest("Tag", |xml| {
                    xml.text("Key", key);
                    xml.text("Value", value);
                });
            }
        });
    })
}

pub fn completion(parts: &[RemotePart]) -> String {
    XmlWriter::root("CompleteMultipartUpload", |xml| {
        for part in parts {
            xml.nest("Part", |xml| {
                xml.number("PartNumber", part.number);
                xml.text("ETag", &quoted_etag(&part.etag));
            });
        }
    })
}
