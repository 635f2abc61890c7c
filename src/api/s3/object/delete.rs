//! DeleteObject and DeleteObjects, which takes up to 1,000 keys.

use http::{HeaderValue, StatusCode};
use onggi_cluster::metadata::object::command::WriteCondition;
use onggi_cluster::metadata::outcome::{ObjectDeleted, Refusal};
use onggi_formats::http::xml_writer::XmlWriter;
use onggi_services::access::authorization::RestrictedCaller;
use onggi_services::objects::Deletion;
use onggi_services::{BucketName, Error, ObjectKey, Principal, Services};

use crate::api::note_object;
use crate::bucket::{is_forced, logging, versioning};
use crate::conditional::{self, if_match};
use crate::error::{Result, S3Error};
use crate::object::origin;
use crate::object_lock::{self, bypasses_governance};
use crate::reply::{self, Reply};
use crate::request::Request;
use crate::request_body::DocumentChecksum;
use crate::request_fields::Document;
use crate::service_error::{DELETE_MARKER, OperationError, VERSION_ID};
use crate::xml::reader::{malformed, parse};
use crate::{authorize, dialect};

/// The elements of the DeleteObjects document. `LastModifiedTime` and `Size` are accepted here, and refused separately
/// for each key that has them.
pub const DOCUMENT: Document =
    &[("Delete", "Object* Quiet", ""), ("Object", "Key VersionId ETag LastModifiedTime Size", "")];

// DeleteObjects: up to 1,000 keys in the request, with one result for each in the response.

/// The most keys in one request.
pub const OBJECTS_MAX: usize = 1000;

#[derive(Debug, PartialEq)]
pub struct DeleteRequest {
    /// Whether the response lists only the errors.
    pub quiet: bool,
    pub objects: Vec<DeleteEntry>,
}

#[derive(Debug, PartialEq)]
pub struct DeleteEntry {
    pub key: String,
    /// The unparsed ID. If `versioning::parse_id` refuses it, only this key fails.
    pub version_id: Option<String>,
    pub condition: WriteCondition,
    /// Whether the entry has a condition that is meant for directory buckets. Such an entry fails with
    /// `NotImplemented`.
    pub has_unsupported_condition: bool,
}

pub fn parse_request(document: &[u8]) -> Result<DeleteRequest> {
    let root = parse(document, "Delete")?;
    let mut objects = Vec::new();
    for object in root.children("Object") {
        let key = object.require("Key")?.text.clone();
        if key.is_empty() || objects.len() == OBJECTS_MAX {
            return Err(malformed());
        }
        objects.push(DeleteEntry {
            key,
            version_id: object.text("VersionId").map(str::to_owned),
            condition: object.text("ETag").map_or(WriteCondition::None, if_match),
            has_unsupported_condition: object.child("LastModifiedTime").is_some() || object.child("Size").is_some(),
        });
    }
    if objects.is_empty() {
        return Err(malformed());
    }
    let quiet = root.text("Quiet").is_some_and(|quiet| quiet.eq_ignore_ascii_case("true"));
    Ok(DeleteRequest { quiet, objects })
}

impl DeleteEntry {
    pub fn unconditional(key: String, version_id: Option<String>) -> Self {
        Self { key, version_id, condition: WriteCondition::None, has_unsupported_condition: false }
    }
}

/// The result of one key.
pub struct DeleteReply<'a> {
    pub key: &'a str,
    /// The ID in the request.
    pub version_id: Option<&'a str>,
    pub outcome: std::result::Result<DeletedObject, S3Error>,
}

#[derive(Clone, Debug, Default)]
pub struct DeletedObject {
    /// Whether a delete marker was created or permanently deleted.
    pub delete_marker: bool,
    pub delete_marker_version_id: Option<String>,
}

pub fn to_xml(replies: &[DeleteReply<'_>], quiet: bool) -> String {
    XmlWriter::root("DeleteResult", |xml| {
        for reply in replies {
            match &reply.outcome {
                Ok(_) if quiet => {}
                Ok(deleted) => xml.nest("Deleted", |xml| {
                    xml.text("Key", reply.key);
                    xml.text_if("VersionId", reply.version_id);
                    if deleted.delete_marker {
                        xml.number("DeleteMarker", true);
                    }
                    xml.text_if("DeleteMarkerVersionId", deleted.delete_marker_version_id.as_deref());
                }),
                Err(error) => xml.nest("Error", |xml| {
                    xml.text("Key", reply.key);
                    xml.text_if("VersionId", reply.version_id);
                    xml.text("Code", error.code.as_str());
                    xml.text("Message", &error.message);
                }),
            }
        }
    })
}

/// Runs DeleteObject. The status is 204 even if there is nothing to delete.
pub async fn delete_object(services: &Services, mut request: Request) -> Result<Reply> {
    if is_forced(&request)? {
        // In MinIO, this deletes all keys with this prefix.
        return Err(S3Error::header_not_implemented("x-minio-force-delete"));
    }
    let target = request.object()?;
    if let Some(origin) = origin::from_request(&request)? {
        services.objects.import_marker(&request.principal, target, origin).await?;
        return Ok(reply::empty(StatusCode::NO_CONTENT));
    }
    let version = request.version()?;
    let deletion = Deletion { key: target.key, version, condition: conditional::delete_condition(&request.headers)? };
    let bypass = object_lock::bypasses_governance(&request.headers)?;
    let mut only = [Ok::<_, S3Error>(deletion)];
    let bypass = authorize::effective_bypass(request.restricted.as_ref(), &only, bypass);
    let actor = (&mut request.principal, request.restricted.as_ref());
    authorize::authorize_deletions(services, actor, &mut only, bypass).await;
    let [deletion] = only;
    let deleted = services.objects.delete(&request.principal, &target.bucket, deletion?, bypass).await?;
    let mut reply = reply::empty(StatusCode::NO_CONTENT);
    if let Some(id) = deleted.id_text(version) {
        reply::insert(reply.headers_mut(), VERSION_ID, id);
    }
    if deleted.delete_marker {
        reply.headers_mut().insert(DELETE_MARKER, HeaderValue::from_static("true"));
    }
    Ok(reply)
}

pub async fn delete_objects(services: &Services, mut request: Request) -> Result<Reply> {
    let bucket = request.bucket()?.clone();
    // The document is read only after the access to the bucket has been checked.
    services.buckets.get(&request.principal, &bucket).await?;
    let document = request.body.into_document(&request.headers, DocumentChecksum::Required).await?;
    let mut delete = parse_request(&document)?;
    let mut refused = Vec::new();
    if request.dialect.is_minio() {
        for entry in std::mem::take(&mut delete.objects) {
            let version_id = entry.version_id.clone().filter(|id| !id.is_empty());
            match dialect::keys::resolve(services, &bucket, entry.key.clone()).await {
                Ok(key) => delete.objects.push(DeleteEntry { key, version_id, ..entry }),
                Err(error) => refused.push((entry, dialect::keys::outside_path(error))),
            }
        }
    }
    let bypass = bypasses_governance(&request.headers)?;
    let actor = (&mut request.principal, request.restricted.as_ref());
    let outcomes = delete_entries(services, actor, &bucket, &delete.objects, bypass).await?;
    let replies: Vec<_> = outcomes
        .into_iter()
        .map(|outcome| outcome.map_err(S3Error::from))
        .zip(&delete.objects)
        .chain(refused.iter().map(|(entry, error)| (Err(error.clone()), entry)))
        .map(|(outcome, entry)| DeleteReply { key: &entry.key, version_id: entry.version_id.as_deref(), outcome })
        .collect();
    Ok(reply::xml(to_xml(&replies, delete.quiet)))
}

/// Runs DeleteObjects without reading or writing its documents. Each entry has its own result, and a missing key
/// counts as deleted.
pub async fn delete_entries(
    services: &Services,
    (principal, restricted): (&mut Principal, Option<&RestrictedCaller>),
    bucket: &BucketName,
    entries: &[DeleteEntry],
    bypasses_governance: bool,
) -> Result<Vec<Result<DeletedObject, OperationError>>, OperationError> {
    entries.iter().for_each(|entry| note_object(bucket, &entry.key, entry.version_id.as_deref()));
    let mut parsed: Vec<Result<Deletion>> = entries.iter().map(deletion).collect();
    let bypasses_governance = authorize::effective_bypass(restricted, &parsed, bypasses_governance);
    authorize::authorize_deletions(services, (&mut *principal, restricted), &mut parsed, bypasses_governance).await;
    let valid = parsed.iter().filter_map(|deletion| deletion.as_ref().ok().cloned()).collect();
    // The results are in the order of the valid deletions.
    let mut decided = services.objects.delete_many(principal, bucket, valid, bypasses_governance).await?.into_iter();
    let mut outcomes = Vec::with_capacity(entries.len());
    for (deletion, entry) in parsed.into_iter().zip(entries) {
        let (error_code, outcome) = match deletion {
            Err(error) => (Some(error.code), Err(error.into())),
            Ok(deletion) => match decided.next().unwrap_or(Err(Refusal::NoSuchKey)) {
                Ok(deleted) => (None, Ok(deleted_object(&deletion, &deleted))),
                Err(refusal) => {
                    let code = S3Error::from(Error::Refused(refusal.clone())).code;
                    (Some(code), Err(Error::Refused(refusal).into()))
                }
            },
        };
        logging::note_deletion(&entry.key, entry.version_id.as_deref(), error_code);
        outcomes.push(outcome);
    }
    Ok(outcomes)
}

fn deletion(entry: &DeleteEntry) -> Result<Deletion> {
    if entry.has_unsupported_condition {
        return Err(S3Error::not_implemented("A condition on the size or time of an object"));
    }
    let version = versioning::parse_id(entry.version_id.as_deref())?;
    Ok(Deletion { key: ObjectKey::parse(entry.key.as_str())?, version, condition: entry.condition.clone() })
}

fn deleted_object(deletion: &Deletion, deleted: &ObjectDeleted) -> DeletedObject {
    let delete_marker_version_id = if deleted.delete_marker { deleted.id_text(deletion.version) } else { None };
    DeletedObject { delete_marker: deleted.delete_marker, delete_marker_version_id }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use onggi_cluster::metadata::object::command::WriteCondition;

    use crate::error::{ErrorCode, S3Error};
    use crate::object::delete::{DeleteReply, DeletedObject, parse_request, to_xml};

    #[test]
    fn requests() {
        let request = parse_request(b"<Delete xmlns='urn:x'><Quiet>true</Quiet><Object><Key> a&#x20;</Key><VersionId>null</VersionId></Object><Object><Key>b</Key><ETag>*</ETag><Size>1</Size></Object></Delete>").unwrap();
        assert!(request.quiet);
        assert_eq!(request.objects[0].key, " a ");
        assert_eq!(request.objects[0].version_id.as_deref(), Some("null"));
        assert_eq!(request.objects[1].condition, WriteCondition::MustExist);
        assert!(request.objects[1].has_unsupported_condition && !request.objects[0].has_unsupported_condition);
        let many = |count| format!("<Delete>{}</Delete>", "<Object><Key>k</Key></Object>".repeat(count));
        assert_eq!(parse_request(many(1000).as_bytes()).unwrap().objects.len(), 1000);
        for document in [
            many(1001),
            many(0),
            "<Delete><Object/></Delete>".to_owned(),
            "<Delete><Object><Key/></Object></Delete>".to_owned(),
        ] {
            assert_eq!(parse_request(document.as_bytes()).unwrap_err().code, ErrorCode::MalformedXML);
        }
    }

    #[test]
    fn replies() {
        let marker = DeletedObject { delete_marker: true, delete_marker_version_id: Some("00ff".to_owned()) };
        let replies = [
            DeleteReply { key: "a", version_id: None, outcome: Ok(marker) },
            DeleteReply { key: "b", version_id: Some("null"), outcome: Ok(DeletedObject::default()) },
            DeleteReply { key: "c", version_id: None, outcome: Err(S3Error::precondition_failed("If-Match")) },
        ];
        expect![[r#"
            <?xml version="1.0" encoding="UTF-8"?>
            <DeleteResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><Deleted><Key>a</Key><DeleteMarker>true</DeleteMarker><DeleteMarkerVersionId>00ff</DeleteMarkerVersionId></Deleted><Deleted><Key>b</Key><VersionId>null</VersionId></Deleted><Error><Key>c</Key><Code>PreconditionFailed</Code><Message>At least one of the pre-conditions you specified did not hold</Message></Error></DeleteResult>"#]].assert_eq(&to_xml(&replies, false));
        expect![[r#"
            <?xml version="1.0" encoding="UTF-8"?>
            <DeleteResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><Error><Key>c</Key><Code>PreconditionFailed</Code><Message>At least one of the pre-conditions you specified did not hold</Message></Error></DeleteResult>"#]].assert_eq(&to_xml(&replies, true));
    }
}
