//! The lifecycle configuration of a bucket, in both of Amazon S3's schema versions: the first has `Prefix` in the rule,
//! the second has `Filter`.
//!
//! This module validates the values, with the messages of Amazon S3. `request_fields` decides which elements are
//! supported, and `lifecycle` in the cluster crate applies the rules.
//!
//! Invariant: a rule is returned with all its elements and in the same schema version, because Terraform compares it
//! with what it sent.

pub(crate) mod transitions;

use http::{HeaderMap, HeaderName, StatusCode};
use onggi_cluster::metadata::lifecycle::{
    Expiration, FilterForm, LifecycleFilter, LifecycleRule, NoncurrentExpiration, SmallObjects,
};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_formats::http::timestamp::{self, iso_8601, parse_date_rounding_up};
use onggi_formats::http::xml_writer::XmlWriter;
use onggi_services::{Error, Expiry, Services};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use crate::bucket::rules::{
    RULES_MAX, assign_missing_ids, find_repeated, parse_id, parse_prefix, parse_status, write_status,
};
use crate::dialect;
use crate::error::{ErrorCode, Result, S3Error};
use crate::object::tagging::check_object_tags;
use crate::reply::{self, Reply};
use crate::request::Request;
use crate::request_body::DocumentChecksum;
use crate::request_fields::{Document, TAG};
use crate::xml::reader::{Element, malformed, parse};
use crate::xml::{parse_tags, write_tags};

pub const DOCUMENT: Document = &[
    ("LifecycleConfiguration", "Rule*", ""),
    (
        "Rule",
        "ID Status Prefix Filter Expiration NoncurrentVersionExpiration AbortIncompleteMultipartUpload Transition* \
         NoncurrentVersionTransition*",
        "",
    ),
    ("Filter", "Prefix Tag ObjectSizeGreaterThan ObjectSizeLessThan And", ""),
    ("And", "Prefix Tag* ObjectSizeGreaterThan ObjectSizeLessThan", ""),
    TAG,
    ("Expiration", "Days Date ExpiredObjectDeleteMarker", ""),
    ("NoncurrentVersionExpiration", "NoncurrentDays NewerNoncurrentVersions", ""),
    ("AbortIncompleteMultipartUpload", "DaysAfterInitiation", ""),
    ("Transition", "Days Date StorageClass", ""),
    ("NoncurrentVersionTransition", "NoncurrentDays NewerNoncurrentVersions StorageClass", ""),
];

pub(crate) const DAY_S: u64 = 86_400;

/// The largest number of days. Amazon's SDKs use signed integers for days.
const DAYS_MAX: u32 = i32::MAX as u32;

const KEPT_MAX: u32 = 100;

/// The largest object size that Amazon S3 accepts in a filter.
const FILTER_BYTES_MAX: u64 = 1_099_511_627_776_000;

const ACTIONS: [&str; 5] = [
    "Expiration",
    "NoncurrentVersionExpiration",
    "AbortIncompleteMultipartUpload",
    "Transition",
    "NoncurrentVersionTransition",
];

pub fn parse_configuration(document: &[u8]) -> Result<Vec<LifecycleRule>> {
    let root = parse(document, "LifecycleConfiguration")?;
    let elements: Vec<&Element> = root.children("Rule").collect();
    let Some(first) = elements.first() else {
        return Err(S3Error::invalid_request("At least one lifecycle rule must be specified."));
    };
    if elements.len() > RULES_MAX {
        let message = format!("The number of lifecycle rules must not exceed the allowed limit of {RULES_MAX} rules.");
        return Err(S3Error::invalid_request(message));
    }
    let is_v1_schema = first.child("Filter").is_none();
    let mut rules: Vec<_> = elements.iter().map(|rule| parse_rule(rule, is_v1_schema)).collect::<Result<_>>()?;
    if let Some(duplicate) = find_repeated(rules.iter().map(|rule| &rule.id)) {
        let message = "Rule ID must be unique. Found same ID for more than one rule";
        return Err(S3Error::invalid_argument(message, "ID", duplicate));
    }
    assign_missing_ids(rules.iter_mut().map(|rule| &mut rule.id).collect());
    Ok(rules)
}

fn parse_rule(rule: &Element, is_v1_schema: bool) -> Result<LifecycleRule> {
    let filter = parse_filter(rule, is_v1_schema)?;
    if ACTIONS.iter().all(|action| rule.child(action).is_none()) {
        return Err(S3Error::invalid_request("At least one action needs to be specified in a rule"));
    }
    let parsed = LifecycleRule {
        id: parse_id(rule, "ID")?,
        enabled: parse_status(rule)?,
        expiration: rule.child("Expiration").map(parse_expiration).transpose()?,
        noncurrent: rule.child("NoncurrentVersionExpiration").map(parse_noncurrent).transpose()?,
        upload_days: rule.child("AbortIncompleteMultipartUpload").map(parse_upload_days).transpose()?,
        filter,
        transitions: transitions::parse(rule, false)?,
    };
    check_combinations(&parsed)?;
    transitions::check(&parsed)?;
    Ok(parsed)
}

fn parse_filter(rule: &Element, is_v1_schema: bool) -> Result<LifecycleFilter> {
    match (rule.child("Prefix"), rule.child("Filter")) {
        (None, None) => Err(malformed()),
        (Some(_), _) if !is_v1_schema => Err(S3Error::invalid_request(
            "Base level prefix cannot be used in Lifecycle V2, prefixes are only supported in the Filter.",
        )),
        (_, Some(_)) if is_v1_schema => {
            Err(S3Error::invalid_request("Filter element can only be used in Lifecycle V2."))
        }
        (_, None) => {
            Ok(LifecycleFilter { form: FilterForm::OfRule, prefix: parse_prefix(rule)?, ..LifecycleFilter::default() })
        }
        // A rule without a filter applies to all objects, like an empty prefix.
        (_, Some(filter)) => match (&filter.children[..], filter.child("And")) {
            ([] | [_], None) => parse_criteria(filter, FilterForm::Filter),
            ([_], Some(and)) => parse_criteria(and, FilterForm::And),
            _ => Err(malformed()),
        },
    }
}

fn parse_criteria(criteria: &Element, form: FilterForm) -> Result<LifecycleFilter> {
    let tags = parse_tags(criteria)?;
    check_object_tags(&tags)?;
    let larger_than_bytes = parse_size(criteria, "ObjectSizeGreaterThan", 0)?;
    let smaller_than_bytes = parse_size(criteria, "ObjectSizeLessThan", 1)?;
    if let (Some(larger), Some(smaller)) = (larger_than_bytes, smaller_than_bytes)
        && smaller <= larger
    {
        return Err(S3Error::invalid_request(
            "'ObjectSizeLessThan' has to be a value greater than 'ObjectSizeGreaterThan'.",
        ));
    }
    Ok(LifecycleFilter { form, prefix: parse_prefix(criteria)?, tags, larger_than_bytes, smaller_than_bytes })
}

fn parse_size(criteria: &Element, name: &str, min: u64) -> Result<Option<u64>> {
    let Some(text) = criteria.text(name) else { return Ok(None) };
    let bytes: i64 = text.parse().map_err(|_| malformed())?;
    match u64::try_from(bytes).ok().filter(|bytes| (min..=FILTER_BYTES_MAX).contains(bytes)) {
        Some(bytes) => Ok(Some(bytes)),
        None => Err(S3Error::invalid_request(format!("'{name}' should be between {min} and {FILTER_BYTES_MAX}."))),
    }
}

fn parse_expiration(expiration: &Element) -> Result<Expiration> {
    let [only] = &expiration.children[..] else { return Err(malformed()) };
    let text = only.text.trim();
    match only.name.as_str() {
        "Days" => Ok(Expiration::Days(parse_count(only, "Expiration", DAYS_MAX)?)),
        "Date" => match parse_date_rounding_up(text).ok_or_else(malformed)? {
            midnight if midnight % DAY_S == 0 => Ok(Expiration::Date(midnight * 1000)),
            _ => Err(S3Error::invalid_argument("'Date' must be at midnight GMT", "Date", text)),
        },
        _ => Ok(Expiration::DeleteMarkers(text.parse().map_err(|_| malformed())?)),
    }
}

fn parse_noncurrent(expiration: &Element) -> Result<NoncurrentExpiration> {
    const ACTION: &str = "NoncurrentVersionExpiration";
    let kept = expiration.child("NewerNoncurrentVersions");
    Ok(NoncurrentExpiration {
        days: parse_count(expiration.require("NoncurrentDays")?, ACTION, DAYS_MAX)?,
        kept: kept.map(|kept| parse_count(kept, ACTION, KEPT_MAX)).transpose()?,
    })
}

pub(crate) fn parse_upload_days(abort: &Element) -> Result<u32> {
    parse_count(abort.require("DaysAfterInitiation")?, "AbortIncompleteMultipartUpload", DAYS_MAX)
}

fn parse_count(element: &Element, action: &str, max: u32) -> Result<u32> {
    let name = element.name.as_str();
    let text = element.text.trim();
    let count: i32 = text.parse().map_err(|_| malformed())?;
    let message = match u32::try_from(count) {
        Ok(count) if (1..=max).contains(&count) => return Ok(count),
        Ok(1..) => format!("'{name}' for {action} action must not be greater than {max}"),
        _ => format!("'{name}' for {action} action must be a positive integer"),
    };
    Err(S3Error::invalid_argument(message, name, text))
}

/// Checks that the elements of a rule may be combined. Delete markers and uploads have neither tags nor a size, and the
/// first schema version does not support `NewerNoncurrentVersions`.
fn check_combinations(rule: &LifecycleRule) -> Result<()> {
    let LifecycleFilter { form, tags, larger_than_bytes, smaller_than_bytes, .. } = &rule.filter;
    if *form == FilterForm::OfRule && rule.noncurrent.is_some_and(|noncurrent| noncurrent.kept.is_some()) {
        return Err(S3Error::invalid_request("NewerNoncurrentVersions element can only be used in Lifecycle V2."));
    }
    let criterion = match (tags.is_empty(), larger_than_bytes.or(*smaller_than_bytes)) {
        (false, _) => "Tags",
        (true, Some(_)) => "Object Size",
        (true, None) => return Ok(()),
    };
    let action = match rule.expiration {
        Some(Expiration::DeleteMarkers(_)) => "ExpiredObjectDeleteMarker",
        _ if rule.upload_days.is_some() => "AbortIncompleteMultipartUpload",
        _ => return Ok(()),
    };
    Err(S3Error::invalid_request(format!("{action} cannot be specified with {criterion}.")))
}

pub fn to_xml(rules: &[LifecycleRule]) -> String {
    XmlWriter::root("LifecycleConfiguration", |xml| {
        for rule in rules {
            xml.nest("Rule", |xml| write_rule(xml, rule));
        }
    })
}

fn write_rule(xml: &mut XmlWriter, rule: &LifecycleRule) {
    xml.text("ID", &rule.id);
    match rule.filter.form {
        FilterForm::OfRule => write_criteria(xml, &rule.filter),
        FilterForm::Filter => xml.nest("Filter", |xml| write_criteria(xml, &rule.filter)),
        FilterForm::And => xml.nest("Filter", |xml| xml.nest("And", |xml| write_criteria(xml, &rule.filter))),
        FilterForm::PrefixBesideFilter => dialect::lifecycle::write_filter(xml, &rule.filter),
    }
    write_status(xml, rule.enabled);
    match rule.expiration {
        None => {}
        Some(Expiration::Days(days)) => xml.nest("Expiration", |xml| xml.number("Days", days)),
        Some(Expiration::Date(at_ms)) => xml.nest("Expiration", |xml| xml.text("Date", &iso_8601(at_ms))),
        Some(Expiration::DeleteMarkers(is_enabled)) => {
            xml.nest("Expiration", |xml| xml.number("ExpiredObjectDeleteMarker", is_enabled));
        }
        // A mirror of another region's bucket can have such a rule in any dialect.
        Some(Expiration::Minio(minio)) => dialect::lifecycle::write_expiration(xml, minio),
    }
    if let Some(noncurrent) = rule.noncurrent {
        xml.nest("NoncurrentVersionExpiration", |xml| {
            xml.number("NoncurrentDays", noncurrent.days);
            write_if(xml, "NewerNoncurrentVersions", noncurrent.kept);
        });
    }
    if let Some(days) = rule.upload_days {
        xml.nest("AbortIncompleteMultipartUpload", |xml| xml.number("DaysAfterInitiation", days));
    }
    transitions::write(xml, &rule.transitions);
}

pub(crate) fn write_criteria(xml: &mut XmlWriter, filter: &LifecycleFilter) {
    xml.text_if("Prefix", filter.prefix.as_deref());
    write_tags(xml, &filter.tags);
    write_if(xml, "ObjectSizeGreaterThan", filter.larger_than_bytes);
    write_if(xml, "ObjectSizeLessThan", filter.smaller_than_bytes);
}

pub(crate) fn write_if(xml: &mut XmlWriter, name: &str, number: Option<impl std::fmt::Display>) {
    if let Some(number) = number {
        xml.number(name, number);
    }
}

// Headers of lifecycle rules: the expiration of objects and uploads, and the setting for transitions.

pub(crate) const EXPIRATION: HeaderName = HeaderName::from_static("x-amz-expiration");

const ABORT_DATE: HeaderName = HeaderName::from_static("x-amz-abort-date");

const ABORT_RULE_ID: HeaderName = HeaderName::from_static("x-amz-abort-rule-id");

/// Says which transitions move objects below 128 KiB.
pub const SMALL_OBJECTS: HeaderName = HeaderName::from_static("x-amz-transition-default-minimum-object-size");

/// Adds the header that says when an object expires.
pub fn write(expiry: Option<&Expiry>, headers: &mut HeaderMap) {
    if let Some(Expiry { at_ms, rule }) = expiry {
        let date = timestamp::http_date(*at_ms);
        let rule = utf8_percent_encode(rule, NON_ALPHANUMERIC);
        reply::insert(headers, EXPIRATION, format!("expiry-date=\"{date}\", rule-id=\"{rule}\""));
    }
}

/// Adds the headers that say when an incomplete upload will be aborted.
pub fn write_abort_headers(expiry: Option<&Expiry>, headers: &mut HeaderMap) {
    if let Some(Expiry { at_ms, rule }) = expiry {
        reply::insert(headers, ABORT_DATE, timestamp::http_date(*at_ms));
        reply::insert(headers, ABORT_RULE_ID, rule.as_str());
    }
}

pub fn small_objects_name(small_objects: SmallObjects) -> &'static str {
    match small_objects {
        SmallObjects::StayInEveryClass => "all_storage_classes_128K",
        SmallObjects::VaryByClass => "varies_by_storage_class",
    }
}

pub fn parse_small_objects(name: Option<&str>) -> Result<SmallObjects> {
    let known = [SmallObjects::StayInEveryClass, SmallObjects::VaryByClass];
    match name {
        None => Ok(SmallObjects::default()),
        Some(name) => known
            .into_iter()
            .find(|known| small_objects_name(*known) == name)
            .ok_or_else(|| S3Error::invalid_request("Invalid TransitionDefaultMinimumObjectSize found")),
    }
}

pub async fn get_bucket_lifecycle_configuration(services: &Services, request: Request) -> Result<Reply> {
    let existing = services.lifecycle.rules(&request.principal, request.bucket()?).await?;
    let existing = existing.ok_or(ErrorCode::NoSuchLifecycleConfiguration)?;
    if request.dialect.is_minio() {
        return Ok(reply::xml(dialect::lifecycle::to_xml(&existing.rules)));
    }
    let mut reply = reply::xml(to_xml(&existing.rules));
    reply::insert(reply.headers_mut(), SMALL_OBJECTS, small_objects_name(existing.options.small_objects()));
    Ok(reply)
}

pub async fn put_bucket_lifecycle_configuration(services: &Services, request: Request) -> Result<Reply> {
    let bucket = request.bucket()?.clone();
    let small_objects = parse_small_objects(request.header(SMALL_OBJECTS.as_str()))?;
    let document = request.body.into_document(&request.headers, DocumentChecksum::Required).await?;
    let rules = if request.dialect.is_minio() {
        dialect::lifecycle::parse_for_bucket(services, &request.principal, &bucket, &document).await?
    } else {
        parse_configuration(&document)?
    };
    match services.lifecycle.set_rules(&request.principal, &bucket, rules, small_objects).await {
        Err(Error::Refused(Refusal::WrongBucketKind)) => {
            let message =
                "Drives do not support lifecycle rules, because their trash and revisions have their own retention.";
            return Err(S3Error::with_message(ErrorCode::NotImplemented, message));
        }
        set => set?,
    }
    let mut reply = reply::empty(StatusCode::OK);
    reply::insert(reply.headers_mut(), SMALL_OBJECTS, small_objects_name(small_objects));
    Ok(reply)
}

pub async fn delete_bucket_lifecycle(services: &Services, request: Request) -> Result<Reply> {
    services.lifecycle.remove_rules(&request.principal, request.bucket()?).await?;
    Ok(reply::empty(StatusCode::NO_CONTENT))
}

#[cfg(test)]
pub(crate) mod document_test;

#[cfg(test)]
mod tests {
    use http::HeaderMap;
    use onggi_cluster::metadata::lifecycle::SmallObjects;

    use crate::bucket::lifecycle::{EXPIRATION, parse_small_objects, small_objects_name, write};
    use onggi_services::Expiry;

    #[test]
    fn the_expiration_header_matches_amazon_s3() {
        let mut headers = HeaderMap::new();
        write(None, &mut headers);
        assert!(headers.is_empty());
        write(Some(&Expiry { at_ms: 1_356_220_800_000, rule: "no \"logs\"".to_owned() }), &mut headers);
        let expected = "expiry-date=\"Sun, 23 Dec 2012 00:00:00 GMT\", rule-id=\"no%20%22logs%22\"";
        assert_eq!(headers[EXPIRATION], expected);
    }

    #[test]
    fn the_setting_for_transitions_is_known_or_refused() {
        for name in ["all_storage_classes_128K", "varies_by_storage_class"] {
            assert_eq!(small_objects_name(parse_small_objects(Some(name)).unwrap()), name);
        }
        assert_eq!(parse_small_objects(None).unwrap(), SmallObjects::StayInEveryClass);
        assert!(parse_small_objects(Some("1M")).is_err());
    }
}
