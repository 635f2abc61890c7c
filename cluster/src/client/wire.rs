//! Wire: messages between nodes about metadata. Each is a versioned record (docs/internals/data-layout.md).

use crate::client::prefetch::{Prefetch, Prefetched};
use crate::id::{GroupId, NodeId, OwnerKey};
use crate::metadata::field::{Field, Record};
use crate::metadata::outcome::Outcome;

/// The request of `PROPOSE` and `RELAY_PROPOSAL`. The command's bytes follow it.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("propose request")]
pub struct ProposeRequest {
    pub group: GroupId,
}

#[derive(Clone, Debug, PartialEq, Field, Record)]
#[expect(clippy::large_enum_variant, reason = "it lives for one answer")]
#[record("propose answer")]
pub enum ProposeAnswer {
    #[tag(0)]
    Decided { outcome: Outcome },
    #[tag(1)]
    NotLeader { leader: Option<NodeId> },
}

/// The request of `READ_INDEX`.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("read index request")]
pub struct ReadIndexRequest {
    pub group: GroupId,
}

/// The index of a log entry. A state that includes this entry contains everything acknowledged before the request.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("read index answer")]
pub struct ReadIndexAnswer {
    pub index: u64,
}

/// The request of `HAS_VOTE`.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("has vote request")]
pub struct HasVoteRequest {
    pub group: GroupId,
}

#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("has vote answer")]
pub struct HasVoteAnswer {
    pub has_vote: bool,
}

/// The request of `AWAIT_REPLICAS`, which goes to the leader. Its answer is empty.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("await replicas request")]
pub struct AwaitReplicasRequest {
    pub group: GroupId,
    /// The request is refused if the group does not hold this owner.
    pub owner: OwnerKey,
}

/// The request of `VIEW_OPEN`.
#[derive(Clone, Debug, PartialEq, Record)]
#[record("open view request", version = 2)]
pub struct OpenViewRequest {
    pub group: GroupId,
    /// The owner whose records will be read. The request is refused if the group does not hold that owner.
    pub owner: Option<OwnerKey>,
    #[since(level = 4)]
    pub prefetch: Option<Prefetch>,
    /// Earlier views of the caller. They are closed even if this request is refused.
    #[since(level = 4)]
    pub finished_views: Vec<u64>,
}

#[derive(Clone, Debug, PartialEq, Record)]
#[record("open view answer")]
pub struct OpenViewAnswer {
    pub view: u64,
    /// The leader, as far as the answering node knows.
    #[since(level = 4)]
    pub leader: Option<NodeId>,
    #[since(level = 4)]
    pub prefetched: Prefetched,
}

/// The request of `VIEW_GET`.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("get request")]
pub struct GetRequest {
    pub view: u64,
    pub key: Vec<u8>,
}

#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("get answer")]
pub struct GetAnswer {
    pub value: Option<Vec<u8>>,
}

/// The request of `VIEW_SCAN`, for `from ≤ key < to`, backwards if `reverse`.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("scan request")]
pub struct ScanRequest {
    pub view: u64,
    pub from: Vec<u8>,
    pub to: Vec<u8>,
    pub reverse: bool,
    pub pairs_max: u64,
}

#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("scan answer")]
pub struct ScanAnswer {
    pub pairs: Vec<Pair>,
    /// More pairs may follow the last one.
    pub more: bool,
}

#[derive(Clone, Debug, PartialEq, Field)]
pub struct Pair {
    pub key: Vec<u8>,
    pub value: Vec<u8>,
}

/// The request of `VIEW_CLOSE`. The answer is empty.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("close view request")]
pub struct CloseViewRequest {
    pub view: u64,
}

#[cfg(test)]
mod tests {
    use std::fmt::Debug;

    use expect_test::expect;
    use onggi_types::format::{Level, Record};

    use crate::client::prefetch::BucketSelector;
    use crate::client::wire::*;

    fn bytes_of<R: Record + Debug + PartialEq>(message: R) -> String {
        let bytes = message.to_bytes();
        assert_eq!(R::from_bytes(&bytes).expect("reads"), message);
        format!("{} {}\n", R::NAME, bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>())
    }

    /// Two releases in one cluster must understand each other.
    #[test]
    fn bytes_of_version_1() {
        let group = GroupId(3);
        let view = 7;
        let pair = Pair { key: b"k".to_vec(), value: b"v".to_vec() };
        let all = [
            bytes_of(ProposeRequest { group }),
            bytes_of(ProposeAnswer::Decided { outcome: Outcome::Done }),
            bytes_of(ProposeAnswer::NotLeader { leader: Some(NodeId(2)) }),
            bytes_of(ReadIndexRequest { group }),
            bytes_of(ReadIndexAnswer { index: 300 }),
            bytes_of(OpenViewRequest { group, owner: Some(OwnerKey(5)), prefetch: None, finished_views: Vec::new() }),
            bytes_of(OpenViewAnswer { view, leader: None, prefetched: Prefetched::default() }),
            bytes_of(GetRequest { view, key: b"k".to_vec() }),
            bytes_of(GetAnswer { value: Some(b"v".to_vec()) }),
            bytes_of(ScanRequest { view, from: b"a".to_vec(), to: b"b".to_vec(), reverse: true, pairs_max: 16 }),
            bytes_of(ScanAnswer { pairs: vec![pair], more: true }),
            bytes_of(CloseViewRequest { view }),
            bytes_of(HasVoteRequest { group }),
            bytes_of(HasVoteAnswer { has_vote: true }),
        ];
        expect![[r#"
            propose request 0103
            propose answer 010000
            propose answer 01010102
            read index request 0103
            read index answer 01ac02
            open view request 0203010000000000000005
            open view answer 0107
            get request 0107016b
            get answer 01010176
            scan request 0107016101620110
            scan answer 0101016b017601
            close view request 0107
            has vote request 0103
            has vote answer 0101
        "#]]
        .assert_eq(&all.concat());
    }

    #[test]
    fn an_opened_view_names_the_leader_only_when_all_releases_can_read_that() {
        let answer = OpenViewAnswer { view: 7, leader: Some(NodeId(2)), prefetched: Prefetched::default() };
        assert_eq!(answer.to_bytes_at(Level(3))[..], [1, 7]);
        assert_eq!(answer.to_bytes_at(Level(4))[..], [2, 7, 1, 2, 0, 0]);
    }

    #[test]
    fn a_request_has_its_prefetch_and_finished_views_only_when_all_releases_can_read_them() {
        let prefetch = Prefetch { owner: OwnerKey(5), bucket: BucketSelector::Name("b".into()), name: "k".into() };
        let request =
            OpenViewRequest { group: GroupId(3), owner: None, prefetch: Some(prefetch), finished_views: vec![7] };
        assert_eq!(request.to_bytes_at(Level(3))[..], [2, 3, 0]);
        assert_eq!(request.to_bytes_at(Level(4))[..], [3, 3, 0, 1, 0, 0, 0, 0, 0, 0, 0, 5, 1, 1, b'b', 1, b'k', 1, 7]);
    }
}
