//! Entries of listings in MinIO's dialect. Their times have milliseconds, and with `metadata=true` they have the
//! headers and tags that the caller may read. The page already holds these, so no further query is needed.

use onggi_cluster::metadata::object::command::VersionSelector;
use onggi_cluster::metadata::object::query::{ObjectPage, VersionPage, VersionsAfter};
use onggi_cluster::metadata::object::{ObjectHeaders, Pairs, StorageClass, VersionKind, VersionRecord};
use onggi_formats::http::timestamp::iso_8601;
use onggi_formats::http::xml_writer::XmlWriter;
use onggi_services::ObjectKey;

use crate::authorize;
use crate::dialect::headers::{content_fields, metadata_fields, to_bytes};
use crate::error::Result;
use crate::request::Request;

/// A page ends with the entry at which its headers and tags reach this size.
const PAGE_METADATA_BYTES: usize = 2 << 20;

/// What MinIO adds to an entry.
#[derive(Clone, Copy, Default)]
pub struct Details<'a> {
    headers: Option<(&'a ObjectHeaders, StorageClass)>,
    tags: Option<&'a Pairs>,
}

pub(crate) fn wants_metadata(request: &Request) -> bool {
    request.dialect.is_minio() && request.query.get("metadata") == Some("true")
}

/// Returns the details of a version that the caller could also read with HeadObject and GetObjectTagging.
pub(crate) async fn details<'a>(
    request: &Request,
    key: &str,
    record: &'a VersionRecord,
    is_latest: bool,
) -> Result<Details<'a>> {
    let VersionKind::Object(object) = &record.kind else { return Ok(Details::default()) };
    let mut details =
        Details { headers: Some((&object.headers, record.options.storage_class)), tags: Some(&object.tags) };
    let restricted = request.restricted.as_ref();
    if restricted.is_none() {
        return Ok(details);
    }
    // Evaluating a policy may take a millisecond for each key, so let other requests run in between.
    tokio::task::yield_now().await;
    let key = ObjectKey::parse(key)?;
    let version = match record.options.alias() {
        _ if is_latest => VersionSelector::Latest,
        _ if record.is_null => VersionSelector::Null,
        Some(alias) => VersionSelector::Alias(alias),
        None => VersionSelector::Id(record.version),
    };
    let is_allowed = |actions| {
        let access = authorize::version_access(actions, &key, version).with_existing_tags(&object.tags);
        authorize::is_allowed(restricted, &access)
    };
    if !is_allowed(authorize::READ) {
        details.headers = None;
    }
    if object.tags.is_empty() || !is_allowed(authorize::READ_TAGS) {
        details.tags = None;
    }
    authorize::require_budget(restricted)?;
    Ok(details)
}

/// Shortens a page whose metadata is too large.
pub(crate) fn bound_objects(page: &mut ObjectPage) {
    let Some(last) = last_that_fits(page.objects.iter().map(|(_, record)| record)) else { return };
    page.objects.truncate(last + 1);
    let key = page.objects[last].0.clone();
    page.common_prefixes.retain(|prefix| *prefix < key);
    page.next = Some(key);
}

/// Like `bound_objects`, for versions.
pub(crate) fn bound_versions(page: &mut VersionPage) {
    let Some(last) = last_that_fits(page.versions.iter().map(|version| &version.record)) else { return };
    page.versions.truncate(last + 1);
    let key = page.versions[last].key.clone();
    page.common_prefixes.retain(|prefix| *prefix < key);
    page.next = Some(VersionsAfter { key, version: Some(page.versions[last].record.version) });
}

/// Returns the index of the entry with which the page ends, or `None` if all entries fit.
fn last_that_fits<'a>(mut records: impl ExactSizeIterator<Item = &'a VersionRecord>) -> Option<usize> {
    let count = records.len();
    let mut bytes = 0;
    let last = records.position(|record| {
        if let VersionKind::Object(object) = &record.kind {
            let pairs = object.headers.user_metadata.iter().chain(&object.tags);
            bytes += pairs.map(|(name, value)| 2 * name.len() + value.len()).sum::<usize>();
            bytes += content_fields(&object.headers).map(|(_, value)| value.len()).sum::<usize>();
        }
        bytes >= PAGE_METADATA_BYTES
    });
    last.filter(|last| last + 1 < count)
}

/// Formats the time of an entry, which has details only in MinIO's dialect.
pub(crate) fn modified(modified_ms: u64, details: Option<Details<'_>>) -> String {
    let time = iso_8601(modified_ms);
    if details.is_some() { time.replace(".000Z", &format!(".{:03}Z", modified_ms % 1000)) } else { time }
}

impl Details<'_> {
    pub(crate) fn write(self, xml: &mut XmlWriter) {
        if let Some((headers, class)) = self.headers {
            xml.nest("UserMetadata", |xml| {
                for (name, value) in metadata_fields(headers) {
                    if let Some(name) = element_name(&name) {
                        xml.text(&name, &element_text(value));
                    }
                }
                content_fields(headers).for_each(|(name, value)| xml.text(name, &element_text(value)));
                if class != StorageClass::Standard {
                    xml.text("x-amz-storage-class", class.as_str());
                }
            });
        }
        if let Some(tags) = self.tags.filter(|tags| !tags.is_empty()) {
            xml.text("UserTags", &form_urlencoded::Serializer::new(String::new()).extend_pairs(tags).finish());
        }
    }
}

/// Capitalizes each word of a header's name. Returns `None` if XML does not allow the name.
fn element_name(header: &str) -> Option<String> {
    let mut name = String::with_capacity(header.len());
    for character in header.chars() {
        if !character.is_ascii_alphanumeric() && !"-_.".contains(character) {
            return None;
        }
        let starts_word = name.is_empty() || name.ends_with('-');
        name.push(if starts_word { character.to_ascii_uppercase() } else { character });
    }
    Some(name)
}

/// Replaces the characters that XML does not allow, because one of them would make clients refuse the whole page.
fn element_text(value: &str) -> String {
    let is_forbidden = |character: char| !matches!(character, '\t' | '\n' | '\r' | ' '..='\u{FFFD}' | '\u{10000}'..);
    String::from_utf8_lossy(&to_bytes(value)).replace(is_forbidden, "\u{FFFD}")
}

#[cfg(test)]
mod tests {
    use onggi_cluster::metadata::object::StorageClass;
    use onggi_formats::http::xml_writer::XmlWriter;

    use crate::dialect::headers::to_stored;
    use crate::dialect::listing::{Details, modified};

    #[test]
    fn odd_metadata_leaves_the_document_well_formed() {
        let headers = to_stored([("x-amz-meta-a_b-c", b"<\x01".as_slice()), ("x-amz-meta-a><b", b"1".as_slice())]);
        let tags = vec![("k".to_owned(), "v w/".to_owned())];
        let mut xml = XmlWriter::fragment();
        Details { headers: Some((&headers, StorageClass::Standard)), tags: Some(&tags) }.write(&mut xml);
        assert_eq!(
            xml.finish(),
            "<UserMetadata><X-Amz-Meta-A_b-C>&lt;\u{FFFD}</X-Amz-Meta-A_b-C><content-type>binary/octet-stream\
             </content-type></UserMetadata><UserTags>k=v+w%2F</UserTags>"
        );
    }

    #[test]
    fn times_have_milliseconds() {
        assert_eq!(modified(1007, Some(Details::default())), "1970-01-01T00:00:01.007Z");
    }
}
