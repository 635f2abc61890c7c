//! Decides into which storage class the lifecycle rules move a version (Amazon S3 User Guide, "Transitioning objects
//! using Amazon S3 Lifecycle"). It also has the encoding of a rule, which has gained its transitions at format level 4.
//! Invariant: of two classes of Amazon S3, a rule never moves a version from the colder to the warmer one.

use crate::field::{Decoder, Encoder, Field, Level, Result, unknown_variant};
use crate::lifecycle::{
    LifecycleRecord, LifecycleRule, ObjectTraits, SmallObjects, VersionPosition, awaits_replication, midnight_after,
};
use crate::object::VersionRecord;
use crate::storage_class::StorageClass;
use crate::transition::TieringGoal;

/// Smaller objects stay in their class, unless the filter of the rule names a size.
const SMALL_OBJECT_BYTES: u64 = 128 << 10;

/// The element `Transition` or `NoncurrentVersionTransition` of a rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub struct Transition {
    pub class: StorageClass,
    pub time: TransitionTime,
    /// With MinIO's meaning, day 0 is at once, objects of every size move, and an object moves only once.
    pub is_minio: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub enum TransitionTime {
    /// Days since the latest version was written.
    #[tag(1, level = 4)]
    Days(u32),
    /// For the latest version. Unix ms, always a midnight UTC.
    #[tag(2, level = 4)]
    Date(u64),
    /// Days since the version stopped being the latest. The `kept` newest noncurrent versions stay.
    #[tag(3, level = 4)]
    Noncurrent { days: u32, kept: Option<u32> },
}

impl Transition {
    /// Returns when the version is due, or `None` if the transition does not apply to its position.
    fn due_ms(&self, modified_ms: u64, position: VersionPosition, day_ms: u64) -> Option<u64> {
        let after = |from_ms, days| if self.is_minio && days == 0 { 0 } else { midnight_after(from_ms, days, day_ms) };
        match (self.time, position) {
            (TransitionTime::Days(days), VersionPosition::Latest { .. }) => Some(after(modified_ms, days)),
            (TransitionTime::Date(at_ms), VersionPosition::Latest { .. }) => Some(at_ms),
            (TransitionTime::Noncurrent { days, kept }, VersionPosition::Noncurrent { since_ms, newer }) => {
                kept.is_none_or(|kept| newer >= kept).then(|| after(since_ms, days))
            }
            _ => None,
        }
    }

    pub(super) fn kept(&self) -> Option<u32> {
        if let TransitionTime::Noncurrent { kept, .. } = self.time { kept } else { None }
    }
}

impl LifecycleRecord {
    /// Returns the class into which the version is due to move, or `None` if it stays.
    pub(crate) fn due_class(
        &self,
        key: &str,
        version: &VersionRecord,
        position: VersionPosition,
        now_ms: u64,
    ) -> Option<StorageClass> {
        let object = ObjectTraits::from_version(version)?;
        let current = match version.goal() {
            TieringGoal::OwnClass => version.options.storage_class,
            TieringGoal::Transition { class } => class,
            _ => return None,
        };
        let mut due = Vec::new();
        for rule in self.rules.iter().filter(|rule| rule.applies_to(key, Some(object))) {
            for transition in &rule.transitions {
                let is_allowed = if transition.is_minio {
                    matches!(current, StorageClass::Standard | StorageClass::ReducedRedundancy)
                } else {
                    !self.is_too_small(rule, transition.class, object.bytes)
                        && !awaits_replication(version.replication.state)
                };
                let due_ms = transition.due_ms(version.modified_ms, position, self.day_ms());
                if let Some(due_ms) = due_ms.filter(|due_ms| is_allowed && *due_ms <= now_ms) {
                    due.push((due_ms, transition.class));
                }
            }
        }
        // The names that admins choose have no order, so the latest transition decides if one of them is due.
        let (_, class) = if due.iter().all(|(_, class)| class.is_amazon()) {
            due.into_iter().max_by_key(|(_, class)| class.coldness())?
        } else {
            due.into_iter().max_by_key(|(due_ms, _)| *due_ms)?
        };
        let is_warmer = class.coldness().zip(current.coldness()).is_some_and(|(new, old)| new < old);
        (class != current && !is_warmer).then_some(class)
    }

    fn is_too_small(&self, rule: &LifecycleRule, class: StorageClass, bytes: u64) -> bool {
        let names_size = rule.filter.larger_than_bytes.or(rule.filter.smaller_than_bytes).is_some();
        let takes_any_size = self.options.small_objects() == SmallObjects::VaryByClass
            && [StorageClass::GLACIER, StorageClass::DEEP_ARCHIVE].contains(&class);
        bytes < SMALL_OBJECT_BYTES && !names_size && !takes_any_size
    }

    /// Returns whether a version can be due as soon as it is written or replaced.
    pub(crate) fn has_immediate_transitions(&self) -> bool {
        let is_immediate = |transition: &Transition| match transition.time {
            TransitionTime::Days(days) | TransitionTime::Noncurrent { days, .. } => transition.is_minio && days == 0,
            TransitionTime::Date(_) => transition.is_minio,
        };
        self.rules.iter().any(|rule| rule.enabled && rule.transitions.iter().any(is_immediate))
    }
}

/// The bits of the byte after a rule's id. Without transitions, it is the `bool` that format level 1 has there.
const ENABLED: u8 = 1;
const HAS_TRANSITIONS: u8 = 2;

impl Field for LifecycleRule {
    fn write(&self, encoder: &mut Encoder) {
        let Self { id, enabled, filter, expiration, noncurrent, upload_days, transitions } = self;
        id.write(encoder);
        let mut flags = if *enabled { ENABLED } else { 0 };
        if !transitions.is_empty() {
            flags |= HAS_TRANSITIONS;
        }
        encoder.u8(flags);
        filter.write(encoder);
        expiration.write(encoder);
        noncurrent.write(encoder);
        upload_days.write(encoder);
        if !transitions.is_empty() {
            transitions.write(encoder);
        }
    }

    fn read(decoder: &mut Decoder<'_>) -> Result<Self> {
        let id = Field::read(decoder)?;
        let flags = decoder.u8()?;
        if flags & !(ENABLED | HAS_TRANSITIONS) != 0 {
            return Err(unknown_variant("LifecycleRule", flags));
        }
        Ok(Self {
            id,
            enabled: flags & ENABLED != 0,
            filter: Field::read(decoder)?,
            expiration: Field::read(decoder)?,
            noncurrent: Field::read(decoder)?,
            upload_days: Field::read(decoder)?,
            transitions: if flags & HAS_TRANSITIONS == 0 { Vec::new() } else { Field::read(decoder)? },
        })
    }

    fn needed_level(&self) -> Level {
        self.filter.needed_level().max(self.expiration.needed_level()).max(self.transitions.needed_level())
    }

    fn visit_texts(&self, _holder: &'static str, visit: &mut dyn FnMut(&'static str, usize)) {
        self.id.visit_texts("LifecycleRule.id", visit);
        self.filter.visit_texts("LifecycleRule.filter", visit);
    }
}

#[cfg(test)]
mod samples {
    use crate::field::{Layout, Sample};
    use crate::lifecycle::{Expiration, LifecycleFilter, LifecycleRule, NoncurrentExpiration};

    use super::Transition;

    /// The first sample has no transitions, so it has the bytes of a released format.
    impl Sample for LifecycleRule {
        fn samples() -> Vec<Self> {
            let filters = LifecycleFilter::samples();
            let expirations = Option::<Expiration>::samples();
            let noncurrent = Option::<NoncurrentExpiration>::samples();
            let upload_days = Option::<u32>::samples();
            let rule = |at: usize| Self {
                id: String::samples().remove(0),
                enabled: at.is_multiple_of(2),
                filter: filters[at % filters.len()].clone(),
                expiration: expirations[at % expirations.len()],
                noncurrent: noncurrent[at % noncurrent.len()],
                upload_days: upload_days[at % upload_days.len()],
                transitions: if at < 2 { Vec::new() } else { Transition::samples() },
            };
            (0..filters.len().max(expirations.len())).map(rule).collect()
        }
    }

    inventory::submit!(Layout {
        name: "LifecycleRule { id, enabled, filter, expiration, noncurrent, upload_days }",
        check: || Layout::describe_field(&LifecycleRule::samples()),
    });
}
