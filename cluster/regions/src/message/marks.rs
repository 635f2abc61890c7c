//! Messages about marks, by which a rollback is noticed.

use onggi_metadata::field::{Field, Record};
use onggi_metadata::id::{BucketId, UserId};
use onggi_metadata::replication::marks::Mark;

use crate::comparison::NamedVersion;
use crate::message::Target;

/// A bucket of the caller, and the bucket that it sends to.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct BucketPair {
    pub source: String,
    /// The numbers of the source's owner and of the source in the caller's region.
    pub numbers: (UserId, BucketId),
    pub target: Target,
}

/// Asks for the marks of these pairs of buckets. Answered by `MarksRead`.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("read marks")]
pub struct ReadMarks {
    pub pairs: Vec<BucketPair>,
}

/// One entry for each pair, in order. `None`: the target does not exist.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("marks read")]
pub struct MarksRead {
    pub marks: Vec<Option<TargetMarks>>,
}

#[derive(Clone, Debug, PartialEq, Field)]
pub struct TargetMarks {
    /// The last mark that the source has left in the target.
    pub received: Mark,
    /// Set if the target has a rule back to the source.
    pub reverse: Option<ReverseMarks>,
}

/// What the target knows about its own marks in the source.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct ReverseMarks {
    /// The numbers of the target's owner and of the target in their region.
    pub numbers: (UserId, BucketId),
    pub confirmed: u64,
    pub pending: Option<u64>,
    /// The target has noticed that it was rolled back, and has not told the source yet.
    pub has_lost_versions: bool,
}

/// Replaces the source's mark in the target, after versions were delivered. Answered by `MarkLeft`.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("leave mark")]
pub struct LeaveMark {
    pub pair: BucketPair,
    /// The sequence of the mark that the target must have. If it is that of `mark`, nothing is stored.
    pub expected: u64,
    pub mark: Mark,
    /// The caller was rolled back, and has lost its versions from this clock on.
    pub lost_since: Option<u64>,
    /// The versions that the mark is to cover, each with the clock of its tags.
    pub delivered: Vec<(NamedVersion, u64)>,
}

#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("mark left")]
pub struct MarkLeft {
    /// The target's mark when the call arrived. Every later mark was stored after the delivered versions.
    pub before: Mark,
    /// The target's mark after the call. Another key range of the source may have left it.
    pub after: Mark,
    /// For each delivered version, in order: whether it has arrived.
    pub arrived: Vec<bool>,
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use onggi_metadata::id::VersionId;

    use crate::message::marks::*;
    use crate::message::tests::line;

    #[test]
    fn the_bytes_of_marks_stay_as_they_are() {
        let numbers = (UserId(2), BucketId(3));
        let target = Target { owner: "o".to_owned(), bucket: "t".to_owned() };
        let pair = BucketPair { source: "s".to_owned(), numbers, target };
        let mark = Mark { sequence: 5, complete_before: 4 };
        let reverse = Some(ReverseMarks { numbers, confirmed: 6, pending: Some(7), has_lost_versions: true });
        let delivered = vec![(("k".to_owned(), VersionId::new(1, 2)), 3)];
        let lines = [
            line(&ReadMarks { pairs: vec![pair.clone()] }),
            line(&MarksRead { marks: vec![None, Some(TargetMarks { received: mark, reverse })] }),
            line(&LeaveMark { pair, expected: 1, mark, lost_since: Some(2), delivered }),
            line(&MarkLeft { before: Mark::default(), after: mark, arrived: vec![true, false] }),
        ];
        expect![[r"
            read marks: 010101730203016f0174
            marks read: 01020001050401020306010701
            leave mark: 0101730203016f0174010504010201016b0000000000000001000000000000000203
            mark left: 0100000504020100"]]
        .assert_eq(&lines.join("\n"));
    }
}
