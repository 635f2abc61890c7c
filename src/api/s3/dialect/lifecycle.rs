//! The lifecycle configuration as MinIO accepts and returns it. What Amazon S3 accepts is accepted too.
//!
//! Invariant: a criterion of a filter is never ignored, because the rule would then delete more.

use http::HeaderMap;
use onggi_cluster::metadata::lifecycle::minio::MinioExpiration;
use onggi_cluster::metadata::lifecycle::{
    Expiration, FilterForm, LifecycleFilter, LifecycleRule, NoncurrentExpiration,
};
use onggi_cluster::metadata::object::Pairs;
use onggi_formats::http::timestamp::{iso_8601, parse_date_rounding_up};
use onggi_formats::http::xml_writer::XmlWriter;
use onggi_services::{BucketName, Principal, Services};
use percent_encoding::percent_decode_str;

use crate::bucket::lifecycle::{self, DAY_S, EXPIRATION, parse_upload_days, transitions, write_criteria, write_if};
use crate::bucket::rules::{
    RULES_MAX, assign_missing_ids, find_repeated, parse_id, parse_prefix, parse_status, parse_unchecked, write_status,
};
use crate::error::{ErrorCode, Result, S3Error};
use crate::reply;
use crate::xml::reader::{Element, malformed};

const CRITERIA: [&str; 4] = ["Prefix", "Tag", "ObjectSizeGreaterThan", "ObjectSizeLessThan"];

/// Parses the rules for a bucket.
pub async fn parse_for_bucket(
    services: &Services,
    principal: &Principal,
    bucket: &BucketName,
    document: &[u8],
) -> Result<Vec<LifecycleRule>> {
    // A document that such a store has always accepted keeps its meaning.
    if services.dialect().has_literal_keys()
        && let Ok(rules) = lifecycle::parse_configuration(document)
        && rules.iter().all(|rule| rule.transitions.is_empty())
    {
        return Ok(rules);
    }
    let rules = parse_configuration(document)?;
    let expires_keys = rules.iter().filter_map(LifecycleRule::minio).any(MinioExpiration::expires_keys);
    if expires_keys && services.buckets.get(principal, bucket).await?.object_lock.is_some() {
        return Err(invalid("ExpiredObjectAllVersions and DelMarkerExpiration cannot be used with Object Lock."));
    }
    Ok(rules)
}

fn invalid(message: &'static str) -> S3Error {
    S3Error::with_message(ErrorCode::InvalidArgument, message)
}

fn parse_configuration(document: &[u8]) -> Result<Vec<LifecycleRule>> {
    let root = parse_unchecked(document, &["LifecycleConfiguration", "BucketLifecycleConfiguration"])?;
    if !(1..=RULES_MAX).contains(&root.children("Rule").count()) {
        return Err(invalid("A lifecycle configuration must have between 1 and 1000 rules."));
    }
    let mut rules: Vec<_> = root.children("Rule").map(parse_rule).collect::<Result<_>>()?;
    if find_repeated(rules.iter().map(|rule| &rule.id)).is_some() {
        return Err(invalid("Rule ID must be unique. Found same ID for more than one rule"));
    }
    assign_missing_ids(rules.iter_mut().map(|rule| &mut rule.id).collect());
    Ok(rules)
}

fn parse_rule(rule: &Element) -> Result<LifecycleRule> {
    if ["Filter", "Prefix", "Expiration", "NoncurrentVersionExpiration"]
        .iter()
        .any(|name| rule.children(name).count() > 1)
    {
        return Err(invalid("An element occurs twice in a rule."));
    }
    let filter = parse_filter(rule)?;
    let minio = parse_expiration(rule)?;
    let noncurrent = rule.child("NoncurrentVersionExpiration").map(parse_noncurrent).transpose()?;
    let upload_days = rule.child("AbortIncompleteMultipartUpload").map(parse_upload_days).transpose()?;
    let transitions = transitions::parse(rule, true)?;
    if minio == MinioExpiration::default() && noncurrent.is_none() && upload_days.is_none() && transitions.is_empty() {
        return Err(invalid("At least one action needs to be specified in a rule"));
    }
    let has_size = filter.larger_than_bytes.or(filter.smaller_than_bytes).is_some();
    if minio.marker_days.is_some() && !filter.tags.is_empty() {
        return Err(invalid("DelMarkerExpiration cannot be specified with Tags."));
    }
    if upload_days.is_some()
        && minio == MinioExpiration::default()
        && noncurrent.is_none()
        && (has_size || !filter.tags.is_empty())
    {
        return Err(invalid("AbortIncompleteMultipartUpload cannot be specified with Tags or Object Size."));
    }
    // A rule that means the same in Amazon S3 is stored in that form, which every release can read.
    let is_common = !has_size && noncurrent.is_none_or(|noncurrent| noncurrent.kept.is_none());
    let expiration = match minio {
        MinioExpiration { days, date_ms: None, delete_markers, all_versions: None, marker_days: None } if is_common => {
            days.map(Expiration::Days).or(delete_markers.map(Expiration::DeleteMarkers))
        }
        _ => Some(Expiration::Minio(minio)),
    };
    let enabled = parse_status(rule).map_err(|_| invalid("The status must be Enabled or Disabled."))?;
    Ok(LifecycleRule { id: parse_id(rule, "ID")?, enabled, filter, expiration, noncurrent, upload_days, transitions })
}

fn parse_filter(rule: &Element) -> Result<LifecycleFilter> {
    let prefix = parse_prefix(rule)?;
    let Some(filter) = rule.child("Filter") else {
        return Ok(LifecycleFilter { form: FilterForm::OfRule, prefix, ..LifecycleFilter::default() });
    };
    let direct = parse_criteria(filter, FilterForm::Filter)?;
    let combined = filter.child("And").map(|and| parse_criteria(and, FilterForm::And)).transpose()?;
    let parsed = match (combined.filter(|combined| count(combined) > 0), count(&direct)) {
        (None, 0 | 1) => direct,
        (Some(combined), 0) => combined,
        _ => return Err(invalid("A filter with several criteria must have all of them in And.")),
    };
    match (&prefix, &parsed.prefix) {
        (None, _) => Ok(parsed),
        (Some(_), None) => Ok(LifecycleFilter { form: FilterForm::PrefixBesideFilter, prefix, ..parsed }),
        (Some(_), Some(_)) => Err(invalid("A rule cannot have a prefix both in its filter and beside it.")),
    }
}

/// Parses the criteria that are directly in the element. A size of 0 and an empty tag stand for no criterion.
fn parse_criteria(criteria: &Element, form: FilterForm) -> Result<LifecycleFilter> {
    for child in &criteria.children {
        let name = child.name.as_str();
        let is_known = CRITERIA.contains(&name) || (name == "And" && form == FilterForm::Filter);
        if !is_known || (name != "Tag" && criteria.children(name).nth(1).is_some()) {
            return Err(invalid("The filter has an unknown element, or has an element twice."));
        }
    }
    let mut tags = Pairs::new();
    for tag in criteria.children("Tag") {
        let text = |name: &str| tag.child(name).map(|child| child.text.clone()).unwrap_or_default();
        match (text("Key"), text("Value")) {
            (key, value) if key.is_empty() && value.is_empty() && form == FilterForm::Filter => {}
            (key, _) if key.is_empty() => return Err(invalid("The key of a tag cannot be empty.")),
            pair => tags.push(pair),
        }
    }
    if find_repeated(tags.iter().map(|(key, _)| key)).is_some() {
        return Err(invalid("Duplicate Tag Keys are not allowed."));
    }
    Ok(LifecycleFilter {
        form,
        prefix: parse_prefix(criteria)?,
        tags,
        larger_than_bytes: parse_number(criteria, "ObjectSizeGreaterThan")?.filter(|bytes| *bytes > 0),
        smaller_than_bytes: parse_number(criteria, "ObjectSizeLessThan")?.filter(|bytes| *bytes > 0),
    })
}

fn count(filter: &LifecycleFilter) -> usize {
    let sizes = [filter.larger_than_bytes, filter.smaller_than_bytes].into_iter().flatten().count();
    usize::from(filter.prefix.is_some()) + filter.tags.len() + sizes
}

fn parse_expiration(rule: &Element) -> Result<MinioExpiration> {
    let mut minio = MinioExpiration::default();
    if let Some(marker) = rule.child("DelMarkerExpiration") {
        minio.marker_days =
            Some(parse_days(marker, "Days")?.ok_or_else(|| invalid("DelMarkerExpiration needs Days."))?);
    }
    let Some(expiration) = rule.child("Expiration") else { return Ok(minio) };
    let flag = |name: &str| expiration.text(name).map(str::parse::<bool>).transpose().map_err(|_| malformed());
    minio.days = parse_days(expiration, "Days")?;
    minio.date_ms = expiration.text("Date").map(parse_midnight).transpose()?;
    minio.delete_markers = flag("ExpiredObjectDeleteMarker")?;
    minio.all_versions = flag("ExpiredObjectAllVersions")?;
    let given = [minio.days.is_some(), minio.date_ms.is_some(), minio.delete_markers.is_some()];
    if given.into_iter().filter(|is_given| *is_given).count() != 1 {
        return Err(invalid("Expiration must have exactly one of Days, Date and ExpiredObjectDeleteMarker."));
    }
    if minio.all_versions == Some(true) && minio.days.is_none() {
        return Err(invalid("ExpiredObjectAllVersions needs Days."));
    }
    Ok(minio)
}

fn parse_midnight(text: &str) -> Result<u64> {
    let seconds = parse_date_rounding_up(text).filter(|seconds| seconds % DAY_S == 0);
    seconds.map(|seconds| seconds * 1000).ok_or_else(|| invalid("'Date' must be at midnight GMT"))
}

fn parse_noncurrent(expiration: &Element) -> Result<NoncurrentExpiration> {
    let days = parse_days(expiration, "NoncurrentDays")?;
    // The second name is that of MinIO's releases of 2021.
    let kept =
        [parse_number(expiration, "NewerNoncurrentVersions")?, parse_number(expiration, "MaxNoncurrentVersions")?];
    let kept = kept.into_iter().flatten().max().filter(|kept| *kept > 0).map(saturated);
    if days.is_none() && kept.is_none() {
        return Err(invalid("NoncurrentVersionExpiration needs NoncurrentDays or NewerNoncurrentVersions."));
    }
    Ok(NoncurrentExpiration { days: days.unwrap_or(0), kept })
}

fn parse_days(parent: &Element, name: &str) -> Result<Option<u32>> {
    match parse_number(parent, name)? {
        Some(0) => Err(invalid("Days must be a positive integer.")),
        days => Ok(days.map(saturated)),
    }
}

fn parse_number(parent: &Element, name: &str) -> Result<Option<u64>> {
    let parse = |text: &str| if text.is_empty() { Ok(0) } else { text.parse::<u64>() };
    parent.text(name).map(parse).transpose().map_err(|_| invalid("A number of the rule is negative or malformed."))
}

fn saturated(number: u64) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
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
    write_status(xml, rule.enabled);
    write_filter(xml, &rule.filter);
    let none = MinioExpiration::default();
    let minio = match rule.expiration {
        None => none,
        Some(Expiration::Days(days)) => MinioExpiration { days: Some(days), ..none },
        Some(Expiration::Date(at_ms)) => MinioExpiration { date_ms: Some(at_ms), ..none },
        Some(Expiration::DeleteMarkers(is_enabled)) => MinioExpiration { delete_markers: Some(is_enabled), ..none },
        Some(Expiration::Minio(minio)) => minio,
    };
    write_expiration(xml, minio);
    if let Some(noncurrent) = rule.noncurrent {
        xml.nest("NoncurrentVersionExpiration", |xml| {
            write_if(xml, "NoncurrentDays", (noncurrent.days > 0).then_some(noncurrent.days));
            write_if(xml, "NewerNoncurrentVersions", noncurrent.kept);
        });
    }
    if let Some(days) = rule.upload_days {
        xml.nest("AbortIncompleteMultipartUpload", |xml| xml.number("DaysAfterInitiation", days));
    }
    transitions::write(xml, &rule.transitions);
}

pub(crate) fn write_filter(xml: &mut XmlWriter, filter: &LifecycleFilter) {
    match filter.form {
        FilterForm::OfRule => write_criteria(xml, filter),
        FilterForm::Filter => xml.nest("Filter", |xml| write_criteria(xml, filter)),
        FilterForm::And => xml.nest("Filter", |xml| xml.nest("And", |xml| write_criteria(xml, filter))),
        FilterForm::PrefixBesideFilter => {
            let mut others = LifecycleFilter { prefix: None, ..filter.clone() };
            others.form = if count(&others) > 1 { FilterForm::And } else { FilterForm::Filter };
            write_filter(xml, &others);
            xml.text_if("Prefix", filter.prefix.as_deref());
        }
    }
}

pub(crate) fn write_expiration(xml: &mut XmlWriter, minio: MinioExpiration) {
    if minio.days.is_some() || minio.date_ms.is_some() || minio.delete_markers.is_some() {
        xml.nest("Expiration", |xml| {
            write_if(xml, "Days", minio.days);
            write_if(xml, "Date", minio.date_ms.map(|at_ms| iso_8601(at_ms).replace(".000Z", "Z")));
            write_if(xml, "ExpiredObjectDeleteMarker", minio.delete_markers);
            write_if(xml, "ExpiredObjectAllVersions", minio.all_versions);
        });
    }
    if let Some(days) = minio.marker_days {
        xml.nest("DelMarkerExpiration", |xml| xml.number("Days", days));
    }
}

/// Removes the escapes from the rule's ID in `x-amz-expiration`, because MinIO sends the ID as it is.
pub fn unescape_expiration(headers: &mut HeaderMap) {
    let Some(value) = headers.get(EXPIRATION).and_then(|value| value.to_str().ok()) else { return };
    let plain = percent_decode_str(value).decode_utf8_lossy().into_owned();
    if !plain.contains(char::is_control) {
        reply::insert(headers, EXPIRATION, plain);
    }
}

#[cfg(test)]
mod tests {
    use super::{parse_configuration, to_xml};
    use crate::error::ErrorCode;

    const DAYS: &str = "<Expiration><Days>3</Days></Expiration>";
    const TAG: &str = "<Tag><Key>a</Key><Value>b</Value></Tag>";

    fn read_back(content: &str) -> Result<String, ErrorCode> {
        let head = "<Rule><ID>x</ID><Status>Enabled</Status>";
        let document = format!("<LifecycleConfiguration>{head}{content}</Rule></LifecycleConfiguration>");
        let xml = to_xml(&parse_configuration(document.as_bytes()).map_err(|error| error.code)?);
        Ok(xml.split_once(head).unwrap().1.split_once("</Rule>").unwrap().0.to_owned())
    }

    #[test]
    fn rules_are_returned_as_minio_returns_them() {
        for content in [
            DAYS,
            "<Expiration><Date>2040-01-01T00:00:00Z</Date></Expiration>",
            "<Expiration><Days>3</Days><ExpiredObjectAllVersions>true</ExpiredObjectAllVersions></Expiration>",
            "<DelMarkerExpiration><Days>2</Days></DelMarkerExpiration>",
            "<Transition><Days>0</Days><StorageClass>COLD</StorageClass></Transition>",
            "<NoncurrentVersionExpiration><NewerNoncurrentVersions>300</NewerNoncurrentVersions></NoncurrentVersionExpiration>",
            format!("<Filter>{TAG}</Filter><Prefix>a</Prefix>{DAYS}").as_str(),
        ] {
            assert_eq!(read_back(content).as_deref(), Ok(content));
        }
        let padded = format!("<Filter><Prefix>a</Prefix><And/><Tag/></Filter>{DAYS}<Odd/>");
        assert_eq!(read_back(&padded), Ok(format!("<Filter><Prefix>a</Prefix></Filter>{DAYS}")));
    }

    #[test]
    fn what_minio_refuses_is_refused() {
        for content in [
            "",
            "<Expiration><Days>0</Days></Expiration>",
            "<Expiration><Days>3</Days><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>",
            "<NoncurrentVersionExpiration><NewerNoncurrentVersions>0</NewerNoncurrentVersions></NoncurrentVersionExpiration>",
            format!("<Filter><Odd/></Filter>{DAYS}").as_str(),
            format!("<Filter><Prefix>a</Prefix>{TAG}</Filter>{DAYS}").as_str(),
        ] {
            assert_eq!(read_back(content), Err(ErrorCode::InvalidArgument), "{content}");
        }
    }
}
