//! The elements `Transition` and `NoncurrentVersionTransition` of a lifecycle rule, in both dialects. The lifecycle
//! service checks that a class is configured.

use onggi_cluster::metadata::lifecycle::transition::{Transition, TransitionTime};
use onggi_cluster::metadata::lifecycle::{Expiration, FilterForm, LifecycleRule};
use onggi_cluster::metadata::object::StorageClass;
use onggi_formats::http::timestamp::{iso_8601, parse_date_rounding_up};
use onggi_formats::http::xml_writer::XmlWriter;

use super::{DAY_S, KEPT_MAX, parse_count, write_if};
use crate::error::{ErrorCode, Result, S3Error};
use crate::xml::reader::{Element, malformed};

const CURRENT: &str = "Transition";
const NONCURRENT: &str = "NoncurrentVersionTransition";

/// The most transitions of each kind in one rule.
const TRANSITIONS_MAX: usize = 16;

/// Parses the transitions of a rule. `is_minio` gives them MinIO's meaning.
pub(crate) fn parse(rule: &Element, is_minio: bool) -> Result<Vec<Transition>> {
    let mut transitions = Vec::new();
    for action in [CURRENT, NONCURRENT] {
        let mut classes = Vec::new();
        // MinIO's clients may send an element without children for an action that the rule does not have.
        for element in rule.children(action).filter(|element| !is_minio || !element.children.is_empty()) {
            let time = if action == CURRENT { parse_time(element)? } else { parse_noncurrent_time(element, is_minio)? };
            let class = parse_class(element)?;
            if classes.contains(&class) {
                let message = format!("'StorageClass' must be different for '{action}' actions in same 'Rule'");
                return Err(S3Error::invalid_request(message));
            }
            if classes.len() == TRANSITIONS_MAX {
                let message = format!("A rule must not have more than {TRANSITIONS_MAX} '{action}' actions.");
                return Err(S3Error::invalid_request(message));
            }
            classes.push(class);
            transitions.push(Transition { class, time, is_minio });
        }
    }
    Ok(transitions)
}

fn parse_class(transition: &Element) -> Result<StorageClass> {
    let name = transition.text("StorageClass").ok_or_else(malformed)?;
    match StorageClass::parse(name) {
        Some(class @ StorageClass::Named(_)) => Ok(class),
        _ => Err(S3Error::with_message(ErrorCode::InvalidStorageClass, "A rule cannot move objects into this class.")),
    }
}

fn parse_time(transition: &Element) -> Result<TransitionTime> {
    match (transition.text("Days"), transition.text("Date")) {
        (Some(days), None) => Ok(TransitionTime::Days(parse_days(days, "Days", CURRENT)?)),
        // Some clients leave out a number that is 0.
        (None, None) => Ok(TransitionTime::Days(0)),
        (None, Some(date)) => match parse_date_rounding_up(date).ok_or_else(malformed)? {
            midnight if midnight % DAY_S == 0 => Ok(TransitionTime::Date(midnight * 1000)),
            _ => Err(S3Error::invalid_argument("'Date' must be at midnight GMT", "Date", date)),
        },
        (Some(_), Some(_)) => Err(malformed()),
    }
}

fn parse_noncurrent_time(transition: &Element, is_minio: bool) -> Result<TransitionTime> {
    let days = transition.text("NoncurrentDays").map(|days| parse_days(days, "NoncurrentDays", NONCURRENT));
    let kept = transition.child("NewerNoncurrentVersions").filter(|kept| !is_minio || kept.text.trim() != "0");
    Ok(TransitionTime::Noncurrent {
        days: days.transpose()?.unwrap_or(0),
        kept: kept.map(|kept| parse_count(kept, NONCURRENT, KEPT_MAX)).transpose()?,
    })
}

fn parse_days(text: &str, name: &'static str, action: &str) -> Result<u32> {
    let days: i32 = text.parse().map_err(|_| malformed())?;
    let negative =
        |_| S3Error::invalid_argument(format!("'{name}' in {action} action must be nonnegative"), name, text);
    u32::try_from(days).map_err(negative)
}

/// Checks the order of a rule's actions, as Amazon S3 does.
pub(super) fn check(rule: &LifecycleRule) -> Result<()> {
    for transition in &rule.transitions {
        if rule.filter.form == FilterForm::OfRule
            && matches!(transition.time, TransitionTime::Noncurrent { kept: Some(_), .. })
        {
            return Err(S3Error::invalid_request("NewerNoncurrentVersions element can only be used in Lifecycle V2."));
        }
        let expiry = match (transition.time, rule.expiration) {
            (TransitionTime::Noncurrent { .. }, _) => {
                rule.noncurrent.map(|expiry| TransitionTime::Noncurrent { days: expiry.days, kept: None })
            }
            (_, Some(Expiration::Days(days))) => Some(TransitionTime::Days(days)),
            (_, Some(Expiration::Date(at_ms))) => Some(TransitionTime::Date(at_ms)),
            _ => None,
        };
        if let Some(expiry) = expiry
            && is_before(transition.time, expiry)? == Some(false)
        {
            let message = "The expiration in a rule must be later than its transitions.";
            return Err(S3Error::with_message(ErrorCode::InvalidArgument, message));
        }
        for other in &rule.transitions {
            let is_colder = other.class.coldness().zip(transition.class.coldness()).is_some_and(|(a, b)| a > b);
            if is_before(transition.time, other.time)? == Some(false) && is_colder {
                let message =
                    format!("The transition to {} must be later than that to {}.", other.class, transition.class);
                return Err(S3Error::with_message(ErrorCode::InvalidArgument, message));
            }
        }
    }
    Ok(())
}

/// Returns `None` if only one of the times is for noncurrent versions.
fn is_before(first: TransitionTime, second: TransitionTime) -> Result<Option<bool>> {
    use TransitionTime::{Date, Days, Noncurrent};
    match (first, second) {
        (Days(first), Days(second)) | (Noncurrent { days: first, .. }, Noncurrent { days: second, .. }) => {
            Ok(Some(first < second))
        }
        (Date(first), Date(second)) => Ok(Some(first < second)),
        (Days(_), Date(_)) | (Date(_), Days(_)) => Err(S3Error::invalid_request(
            "Found mixed 'Date' and 'Days' based Expiration and Transition actions in lifecycle rule",
        )),
        (Noncurrent { .. }, _) | (_, Noncurrent { .. }) => Ok(None),
    }
}

pub(crate) fn write(xml: &mut XmlWriter, transitions: &[Transition]) {
    for Transition { class, time, is_minio } in transitions {
        let action = if matches!(time, TransitionTime::Noncurrent { .. }) { NONCURRENT } else { CURRENT };
        xml.nest(action, |xml| {
            match *time {
                TransitionTime::Days(days) => xml.number("Days", days),
                TransitionTime::Date(at_ms) if *is_minio => xml.text("Date", &iso_8601(at_ms).replace(".000Z", "Z")),
                TransitionTime::Date(at_ms) => xml.text("Date", &iso_8601(at_ms)),
                TransitionTime::Noncurrent { days, kept } => {
                    xml.number("NoncurrentDays", days);
                    write_if(xml, "NewerNoncurrentVersions", kept);
                }
            }
            xml.text("StorageClass", class.as_str());
        });
    }
}
