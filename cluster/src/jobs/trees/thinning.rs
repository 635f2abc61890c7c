//! Thinning decides which old revisions are kept: all of the last day, then one an hour, after a month one a day, after
//! a year one a month. A revision that is marked to be kept or has a label stays for ever, and current revisions are
//! not considered. The code is pure.
//!
//! Invariant: a second pass shortly after the first one removes nothing more.

use crate::id::EntryId;
use crate::metadata::tree::RevisionRecord;

const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;
const MONTH_MS: u64 = 30 * DAY_MS;
const YEAR_MS: u64 = 365 * DAY_MS;

/// Decides which revisions to keep. It must get the revisions of all files, ordered by file and then newest first.
pub(crate) struct Thinning {
    now_ms: u64,
    /// The file and the span of time for which a revision was already kept.
    last_kept: Option<(EntryId, Span)>,
}

/// One hour, day or month of unix time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Span {
    length_ms: u64,
    number: u64,
}

impl Thinning {
    pub(crate) fn new(now_ms: u64) -> Self {
        Self { now_ms, last_kept: None }
    }

    pub(crate) fn keeps(&mut self, entry: EntryId, revision: &RevisionRecord) -> bool {
        let Some(length_ms) = span_at(self.now_ms.saturating_sub(revision.modified_ms)) else {
            return true;
        };
        if is_marked(revision) {
            return true;
        }
        let span = Span { length_ms, number: revision.modified_ms / length_ms };
        let is_span_covered = self.last_kept == Some((entry, span));
        self.last_kept = Some((entry, span));
        !is_span_covered
    }
}

/// Whether a user marked the revision as worth keeping.
pub(crate) fn is_marked(revision: &RevisionRecord) -> bool {
    revision.keep || !revision.label.is_empty()
}

/// Returns the length of the spans in which one revision of this age is kept, or `None` if all are kept.
fn span_at(age_ms: u64) -> Option<u64> {
    match age_ms {
        0..DAY_MS => None,
        DAY_MS..MONTH_MS => Some(HOUR_MS),
        MONTH_MS..YEAR_MS => Some(DAY_MS),
        _ => Some(MONTH_MS),
    }
}

#[cfg(test)]
mod tests {
    use crate::jobs::trees::thinning::*;
    use crate::metadata::object::{Content, ETag, ObjectHeaders};
    use crate::metadata::tree::{Author, RevisionReason};

    fn revision(modified_ms: u64, label: &str) -> RevisionRecord {
        RevisionRecord {
            rev: 1,
            bytes: 0,
            content: Content::Empty,
            etag: ETag { md5: [0; 16], parts: None },
            checksum: None,
            content_hash: None,
            headers: ObjectHeaders::default(),
            tags: Vec::new(),
            modified_ms,
            client_modified_ms: None,
            author: Author { user: crate::id::UserId(1), device: String::new() },
            origin: RevisionReason::Upload.into(),
            keep: false,
            label: label.to_owned(),
        }
    }

    /// Returns the ages of the revisions that stay.
    fn kept(now_ms: u64, ages_ms: &[u64]) -> Vec<u64> {
        let mut thinning = Thinning::new(now_ms);
        let keeps = |age_ms: &&u64| thinning.keeps(EntryId(7), &revision(now_ms - **age_ms, ""));
        ages_ms.iter().filter(keeps).copied().collect()
    }

    #[test]
    fn thinning_keeps_the_last_day_whole_then_one_per_hour_day_and_month() {
        let now_ms = 20_000 * DAY_MS;
        let often: Vec<u64> = (1..=60 * 72).map(|step| step * 20 * 60_000).collect();
        let seldom: Vec<u64> = (61..=1_100).map(|days| days * DAY_MS).collect();
        let ages: Vec<u64> = often.into_iter().chain(seldom).collect();
        let kept = kept(now_ms, &ages);
        let between = |from: u64, to: u64| kept.iter().filter(|age| (from..to).contains(*age)).count();
        assert_eq!(between(0, DAY_MS), 71, "all of the last day");
        assert_eq!(
            between(DAY_MS, MONTH_MS),
            29 * 24 + 1,
            "one an hour, and the one that is just a day old is alone in its hour"
        );
        assert_eq!(between(MONTH_MS, YEAR_MS), 335);
        assert_eq!(between(YEAR_MS, 1_101 * DAY_MS), 25);
    }

    #[test]
    fn thinning_is_idempotent() {
        let now_ms = 20_000 * DAY_MS;
        let ages: Vec<u64> = (1..=60 * 72).map(|step| step * 20 * 60_000).collect();
        let once = kept(now_ms, &ages);
        assert_eq!(kept(now_ms, &once), once);
    }

    #[test]
    fn each_file_is_thinned_separately_and_labelled_revisions_stay() {
        let now_ms = 20_000 * DAY_MS;
        let mut thinning = Thinning::new(now_ms);
        let old = revision(now_ms - 2 * DAY_MS, "");
        assert!(thinning.keeps(EntryId(1), &old));
        assert!(!thinning.keeps(EntryId(1), &old));
        assert!(thinning.keeps(EntryId(1), &revision(now_ms - 2 * DAY_MS, "draft 3")));
        assert!(thinning.keeps(EntryId(1), &RevisionRecord { keep: true, ..old.clone() }));
        assert!(!thinning.keeps(EntryId(1), &old));
        assert!(thinning.keeps(EntryId(2), &old));
    }
}
