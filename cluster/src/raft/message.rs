//! Onggi's own encoding of the messages between the members of a group, so that releases with different versions of
//! openraft understand each other: votes, leadership transfers, the steps of a snapshot, appends and heartbeats, with
//! their answers. Every message begins with a version byte. In requests, the group comes next.
//! `peer::HostFence` reads the first fields of vote requests, appends and the first step of a snapshot.

use bytes::Bytes;
use onggi_types::error::{Error, Result};
use onggi_types::format::{Decoder, Encoder};
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};

use crate::id::GroupId;
use crate::metadata::field::{Field, Record, unknown_variant};
use crate::peer::Payload;
use crate::raft::format::{ENTRY_HEADER_BYTES_MAX, RaftField, command_of, decode_entry, encode_entry_header};
use crate::raft::options::{LogId, TypeConfig, Vote};

type VoteRequest = openraft::raft::VoteRequest<TypeConfig>;

type VoteResponse = openraft::raft::VoteResponse<TypeConfig>;

type TransferRequest = openraft::raft::TransferLeaderRequest<TypeConfig>;

type TransferResponse = openraft::raft::TransferLeaderResponse<TypeConfig>;

type TransferError = openraft::raft::TransferLeaderError<TypeConfig>;

#[derive(Debug, PartialEq, Field, Record)]
#[record("vote request")]
pub struct VoteMessage {
    pub group: GroupId,
    #[field(by = RaftField)]
    pub request: VoteRequest,
    /// Whether the candidate takes over at the request of the leader. The message does not name that leader, so
    /// `leadership_transfer_from` is `None` in a request that was decoded.
    pub is_transfer: bool,
}

impl VoteMessage {
    pub fn new(group: GroupId, request: VoteRequest) -> Self {
        Self { group, is_transfer: request.leadership_transfer_from.is_some(), request }
    }
}

#[derive(Debug, PartialEq, Field, Record)]
#[record("vote answer")]
pub struct VoteAnswer(#[field(by = RaftField)] pub VoteResponse);

impl RaftField for VoteRequest {
    fn write_to(&self, encoder: &mut Encoder) {
        self.vote.write_to(encoder);
        self.last_log_id.write_to(encoder);
    }

    fn read_from(decoder: &mut Decoder<'_>) -> Result<Self> {
        let vote = RaftField::read_from(decoder)?;
        Ok(Self::new(vote, RaftField::read_from(decoder)?))
    }
}

impl RaftField for VoteResponse {
    fn write_to(&self, encoder: &mut Encoder) {
        self.vote.write_to(encoder);
        encoder.bool(self.vote_granted);
        self.last_log_id.write_to(encoder);
    }

    fn read_from(decoder: &mut Decoder<'_>) -> Result<Self> {
        let vote = RaftField::read_from(decoder)?;
        let vote_granted = decoder.bool()?;
        Ok(Self { vote, vote_granted, last_log_id: RaftField::read_from(decoder)? })
    }
}

#[derive(Debug, PartialEq, Field, Record)]
#[record("leadership transfer")]
pub struct TransferMessage {
    pub group: GroupId,
    #[field(by = RaftField)]
    pub request: TransferRequest,
}

impl RaftField for TransferRequest {
    fn write_to(&self, encoder: &mut Encoder) {
        self.from_leader().write_to(encoder);
        encoder.varint(*self.to_node_id());
        self.last_log_id().copied().write_to(encoder);
    }

    fn read_from(decoder: &mut Decoder<'_>) -> Result<Self> {
        Ok(Self::new(RaftField::read_from(decoder)?, decoder.varint()?, RaftField::read_from(decoder)?))
    }
}

#[derive(Debug, PartialEq, Field, Record)]
#[record("leadership transfer answer")]
pub struct TransferAnswer(#[field(by = RaftField)] pub TransferResponse);

impl RaftField for TransferResponse {
    fn write_to(&self, encoder: &mut Encoder) {
        encoder.bool(self.is_ok());
        match self {
            Ok(()) => {}
            Err(TransferError::VoteChanged { expected, actual }) => {
                expected.write_to(encoder.u8(1));
                actual.write_to(encoder);
            }
            Err(TransferError::LogNotFlushed { expected, actual }) => {
                expected.write_to(encoder.u8(2));
                actual.write_to(encoder);
            }
        }
    }

    fn read_from(decoder: &mut Decoder<'_>) -> Result<Self> {
        if decoder.bool()? {
            return Ok(Ok(()));
        }
        Ok(Err(match decoder.u8()? {
            1 => TransferError::VoteChanged { expected: Vote::read_from(decoder)?, actual: Vote::read_from(decoder)? },
            2 => {
                let expected = RaftField::read_from(decoder)?;
                TransferError::LogNotFlushed { expected, actual: RaftField::read_from(decoder)? }
            }
            other => return Err(unknown_variant("TransferError", other)),
        }))
    }
}

/// The first step of sending a snapshot; its blocks follow. If `file_bytes` is 0, it only asks whether a snapshot would
/// be accepted.
#[derive(Debug, PartialEq, Field, Record)]
#[record("begin of a snapshot")]
pub struct SnapshotBegin {
    pub group: GroupId,
    #[field(by = RaftField)]
    pub vote: Vote,
    /// For a stream, an estimate of the space that its tables will take.
    pub file_bytes: u64,
}

/// The answer to `SnapshotBegin`: the number that the receiver gave to the transfer.
#[derive(Debug, PartialEq, Field, Record)]
#[record("begun snapshot")]
pub struct SnapshotBegun(pub u64);

/// A part of the snapshot file. Its bytes follow the encoded fields.
#[derive(Debug, PartialEq)]
pub struct SnapshotBlock {
    pub group: GroupId,
    pub transfer: u64,
    pub offset: u64,
    pub bytes: Bytes,
}

const SNAPSHOT_BLOCK_VERSION: u8 = 1;

impl SnapshotBlock {
    pub fn to_payload(&self) -> Vec<Bytes> {
        let mut encoder = Encoder::new();
        encoder.u8(SNAPSHOT_BLOCK_VERSION);
        self.group.write(&mut encoder);
        encoder.varint(self.transfer).varint(self.offset);
        vec![encoder.finish(), self.bytes.clone()]
    }

    pub fn from_payload(payload: &Bytes) -> Result<Self> {
        let mut decoder = Decoder::new(payload);
        match decoder.u8()? {
            SNAPSHOT_BLOCK_VERSION => {}
            other => return Err(Error::corrupt(format!("read snapshot block: version {other} is not known"))),
        }
        let group = Field::read(&mut decoder)?;
        let transfer = decoder.varint()?;
        let offset = decoder.varint()?;
        let bytes = payload.slice(payload.len() - decoder.remaining()..);
        Ok(Self { group, transfer, offset, bytes })
    }
}

/// The last step: the file is complete and can be installed. The answer is the vote of the receiver.
#[derive(Debug, PartialEq, Field, Record)]
#[record("end of a snapshot")]
pub struct SnapshotEnd {
    pub group: GroupId,
    pub transfer: u64,
}

// Append message: log entries sent to a follower. A heartbeat is an append without entries.
// The sender copies only small commands, and the receiver copies none.
//   request = version u8 ‖ group ‖ vote ‖ previous log id? ‖ committed log id? ‖ count ‖ (length ‖ entry)*
//   answer  = version u8 ‖ kind u8 ‖ [last log id? of a partial success | vote of a higher one]

const VERSION: u8 = 1;

/// Commands of at least this size are sent as a piece of their own. Copying a smaller one costs less than another
/// piece.
const SHARED_BYTES_MIN: usize = 4096;

pub type AppendRequest = AppendEntriesRequest<TypeConfig>;

pub fn encode_append(group: GroupId, request: &AppendRequest) -> Payload {
    let mut payload = Vec::new();
    // This is enough for the fields of the request and the header of an entry.
    let mut encoder = Encoder::with_capacity(4 * ENTRY_HEADER_BYTES_MAX);
    encoder.u8(VERSION);
    group.write(&mut encoder);
    request.vote.write_to(&mut encoder);
    request.prev_log_id.write_to(&mut encoder);
    request.leader_commit.write_to(&mut encoder);
    encoder.varint(request.entries.len() as u64);
    for entry in &request.entries {
        let mut header = Encoder::with_capacity(ENTRY_HEADER_BYTES_MAX);
        encode_entry_header(&mut header, entry);
        let command = command_of(entry);
        encoder.varint((header.len() + command.len()) as u64).raw(&header.into_vec());
        if command.len() < SHARED_BYTES_MIN {
            encoder.raw(command);
        } else {
            payload.push(std::mem::take(&mut encoder).finish());
            payload.push(command.clone());
        }
    }
    payload.push(encoder.finish());
    payload
}

pub fn decode_append(bytes: &Bytes) -> Result<(GroupId, AppendRequest)> {
    let mut decoder = Decoder::shared(bytes);
    match decoder.u8()? {
        VERSION => {}
        other => return Err(Error::corrupt(format!("read append: version {other} is not known to this release"))),
    }
    let group = Field::read(&mut decoder)?;
    let vote = RaftField::read_from(&mut decoder)?;
    let prev_log_id: Option<LogId> = RaftField::read_from(&mut decoder)?;
    let leader_commit = RaftField::read_from(&mut decoder)?;
    let entries = decoder.list(|decoder| decode_entry(&decoder.shared_bytes()?))?;
    decoder.finish()?;
    let mut expected = prev_log_id.map_or(0, |log_id| log_id.index + 1)..;
    if entries.iter().any(|entry| Some(entry.log_id.index) != expected.next()) {
        return Err(Error::corrupt("read append: its entries do not follow each other"));
    }
    Ok((group, AppendRequest { vote, prev_log_id, entries, leader_commit }))
}

#[derive(Debug, PartialEq, Field, Record)]
#[record("append answer")]
pub struct AppendAnswer(#[field(by = RaftField)] pub AppendResponse);

#[derive(Debug, PartialEq)]
pub enum AppendResponse {
    Success,
    /// The receiver has accepted the entries only up to this one.
    PartialSuccess(Option<LogId>),
    /// The receiver lacks the entry before the first one of the request.
    Conflict,
    HigherVote(Vote),
}

impl AppendResponse {
    /// Converts openraft's result of an append that ended at `last`.
    pub fn new(result: AppendResult<TypeConfig>, last: Option<LogId>) -> Self {
        match result {
            Ok(accepted) if accepted == last => Self::Success,
            Ok(accepted) => Self::PartialSuccess(accepted),
            // Earlier releases could not read the hint, which only shortens the leader's search for the last common entry.
            Err(AppendError::Conflict { log_id: _, hint: _ }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote),
        }
    }
}

impl RaftField for AppendResponse {
    fn write_to(&self, encoder: &mut Encoder) {
        match self {
            Self::Success => _ = encoder.u8(0),
            Self::PartialSuccess(last) => last.write_to(encoder.u8(1)),
            Self::Conflict => _ = encoder.u8(2),
            Self::HigherVote(vote) => vote.write_to(encoder.u8(3)),
        }
    }

    fn read_from(decoder: &mut Decoder<'_>) -> Result<Self> {
        match decoder.u8()? {
            0 => Ok(Self::Success),
            1 => RaftField::read_from(decoder).map(Self::PartialSuccess),
            2 => Ok(Self::Conflict),
            3 => RaftField::read_from(decoder).map(Self::HigherVote),
            other => Err(unknown_variant("AppendResponse", other)),
        }
    }
}

// Heartbeat message: one message to another node about all groups that the sender leads and the other node follows.

/// States that the sender leads this group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub struct Beat {
    pub group: GroupId,
    pub term: u64,
    /// Index after the last entry that was committed when the previous heartbeat was sent; 0 for none.
    pub committed_next: u64,
}

#[derive(Debug, PartialEq, Eq, Field, Record)]
#[record("heartbeat")]
pub struct Heartbeat {
    pub beats: Vec<Beat>,
}

/// The answer to a heartbeat: the groups in which the receiver does not follow the sender, or lacks committed entries.
/// The leader sends each of them a heartbeat of its own. Groups that the receiver does not have are left out.
#[derive(Debug, PartialEq, Eq, Field, Record)]
#[record("heartbeat answer")]
pub struct HeartbeatAnswer {
    pub out_of_sync: Vec<GroupId>,
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use onggi_types::format::Record;

    use crate::id::GroupId;

    use crate::raft::message::{
        SnapshotBegin, SnapshotBegun, SnapshotBlock, SnapshotEnd, TransferAnswer, TransferError, TransferMessage,
        TransferRequest, VoteAnswer, VoteMessage, VoteRequest, VoteResponse,
    };
    use crate::raft::options::{LeaderId, LogId, Vote};

    const GROUP: GroupId = GroupId(7);

    fn vote(committed: bool) -> Vote {
        Vote { leader_id: LeaderId { term: 300, node_id: 2 }, committed }
    }

    fn log_id() -> LogId {
        LogId { leader_id: LeaderId { term: 299, node_id: 1 }, index: 5 }
    }

    /// Every later release must decode the bytes that the first release sends.
    #[track_caller]
    fn check<R: Record + PartialEq + std::fmt::Debug>(message: &R, bytes: &[u8]) {
        assert_eq!(message.to_bytes().as_ref(), bytes);
        assert_eq!(&R::from_bytes(bytes).expect("decodes"), message);
        for end in 0..bytes.len() {
            assert!(R::from_bytes(&bytes[..end]).is_err(), "cut at {end}");
        }
    }

    #[test]
    fn bytes_of_version_1() {
        let request = VoteRequest::new(vote(false), Some(log_id()));
        check(&VoteMessage { group: GROUP, request, is_transfer: true }, &[1, 7, 0xAC, 2, 2, 0, 1, 0xAB, 2, 1, 5, 1]);
        let answer = VoteResponse { vote: vote(true), vote_granted: true, last_log_id: None };
        check(&VoteAnswer(answer), &[1, 0xAC, 2, 2, 1, 1, 0]);
        let request = TransferRequest::new(vote(true), 3, Some(log_id()));
        check(&TransferMessage { group: GROUP, request }, &[1, 7, 0xAC, 2, 2, 1, 3, 1, 0xAB, 2, 1, 5]);
        check(&TransferAnswer(Ok(())), &[1, 1]);
        let changed = TransferError::VoteChanged { expected: vote(false), actual: vote(true) };
        check(&TransferAnswer(Err(changed)), &[1, 0, 1, 0xAC, 2, 2, 0, 0xAC, 2, 2, 1]);
        let behind = TransferError::LogNotFlushed { expected: Some(log_id()), actual: None };
        check(&TransferAnswer(Err(behind)), &[1, 0, 2, 1, 0xAB, 2, 1, 5, 0]);
        let begin = SnapshotBegin { group: GROUP, vote: vote(true), file_bytes: 128 };
        check(&begin, &[1, 7, 0xAC, 2, 2, 1, 0x80, 1]);
        check(&SnapshotBegun(9), &[1, 9]);
        check(&SnapshotEnd { group: GROUP, transfer: 9 }, &[1, 7, 9]);
    }

    #[test]
    fn a_block_round_trips() {
        let block = SnapshotBlock { group: GROUP, transfer: 9, offset: 300, bytes: Bytes::from_static(b"block") };
        let payload: Bytes = block.to_payload().concat().into();
        assert_eq!(payload.as_ref(), b"\x01\x07\x09\xAC\x02block");
        assert_eq!(SnapshotBlock::from_payload(&payload).expect("decodes"), block);
        assert!(SnapshotBlock::from_payload(&payload.slice(..4)).is_err());
    }
}

#[cfg(test)]
mod append_message_tests {
    use bytes::Bytes;

    use onggi_types::format::Record;

    use crate::id::GroupId;

    use crate::peer::concatenate;
    use crate::raft::format::command_of;
    use crate::raft::message::{
        AppendAnswer, AppendRequest, AppendResponse, SHARED_BYTES_MIN, decode_append, encode_append,
    };
    use crate::raft::options::{EncodedCommand, Entry, LeaderId, LogId, Payload as EntryPayload, Vote};

    fn log_id(index: u64) -> LogId {
        LogId { leader_id: LeaderId { term: 2, node_id: 1 }, index }
    }

    fn entry(index: u64, command: Bytes) -> Entry {
        Entry { log_id: log_id(index), payload: EntryPayload::Normal(EncodedCommand(command)) }
    }

    fn request(entries: Vec<Entry>) -> AppendRequest {
        let vote = Vote { leader_id: LeaderId { term: 2, node_id: 1 }, committed: true };
        AppendRequest { vote, prev_log_id: Some(log_id(4)), entries, leader_commit: Some(log_id(3)) }
    }

    /// The fields to compare, because the request of openraft does not implement `PartialEq`.
    fn parts(request: &AppendRequest) -> (Vote, Option<LogId>, Option<LogId>, Vec<Entry>) {
        (request.vote, request.prev_log_id, request.leader_commit, request.entries.clone())
    }

    fn decoded(bytes: &Bytes) -> (Vote, Option<LogId>, Option<LogId>, Vec<Entry>) {
        let (group, request) = decode_append(bytes).expect("decodes");
        assert_eq!(group, GroupId(7));
        parts(&request)
    }

    /// Every later release must decode the bytes that the first release sends.
    #[test]
    fn bytes_of_version_1() {
        let request = request(vec![entry(5, Bytes::from_static(b"c"))]);
        let bytes = concatenate(encode_append(GroupId(7), &request));
        let vote = [2, 1, 1];
        let previous = [1, 2, 1, 4];
        let committed = [1, 2, 1, 3];
        let entries = [1, 6, 1, 2, 1, 5, 1, b'c'];
        assert_eq!(bytes, [&[1, 7], &vote[..], &previous, &committed, &entries].concat());
        assert_eq!(decoded(&bytes), parts(&request));
        for end in 0..bytes.len() {
            assert!(decode_append(&bytes.slice(..end)).is_err(), "cut at {end}");
        }
        let higher = Vote { leader_id: LeaderId { term: 9, node_id: 3 }, committed: false };
        for (answer, bytes) in [
            (AppendResponse::Success, &[1, 0][..]),
            (AppendResponse::PartialSuccess(Some(log_id(5))), &[1, 1, 1, 2, 1, 5]),
            (AppendResponse::Conflict, &[1, 2]),
            (AppendResponse::HigherVote(higher), &[1, 3, 9, 3, 0]),
        ] {
            let answer = AppendAnswer(answer);
            assert_eq!(answer.to_bytes().as_ref(), bytes);
            assert_eq!(AppendAnswer::from_bytes(bytes).expect("decodes"), answer);
        }
    }

    #[test]
    fn a_large_command_is_sent_and_received_without_a_copy() {
        let large = Bytes::from(vec![7; SHARED_BYTES_MIN]);
        let request = request(vec![entry(5, large.clone()), entry(6, Bytes::from_static(b"small"))]);
        let payload = encode_append(GroupId(7), &request);
        assert!(payload.iter().any(|piece| piece.as_ptr() == large.as_ptr()));
        let bytes = concatenate(payload);
        assert_eq!(decoded(&bytes), parts(&request));
        let (_, received) = decode_append(&bytes).expect("decodes");
        let received = command_of(&received.entries[0]);
        assert!(bytes.as_ptr_range().contains(&received.as_ptr()));
    }

    #[test]
    fn entries_with_a_gap_are_refused() {
        let request = request(vec![entry(5, Bytes::new()), entry(7, Bytes::new())]);
        assert!(decode_append(&concatenate(encode_append(GroupId(7), &request))).is_err());
    }
}

#[cfg(test)]
mod heartbeat_message_tests {
    use onggi_types::format::Record;

    use crate::id::GroupId;

    use crate::raft::message::{Beat, Heartbeat, HeartbeatAnswer};

    #[test]
    fn bytes_of_version_1() {
        let beat = |group, term, committed_next| Beat { group: GroupId(group), term, committed_next };
        let heartbeat = Heartbeat { beats: vec![beat(0, 3, 0), beat(200, 300, 7)] };
        let bytes = [1, 2, 0, 3, 0, 0xC8, 1, 0xAC, 2, 7];
        assert_eq!(heartbeat.to_bytes().as_ref(), bytes);
        assert_eq!(Heartbeat::from_bytes(&bytes).expect("decodes"), heartbeat);
        let answer = HeartbeatAnswer { out_of_sync: vec![GroupId(200)] };
        assert_eq!(answer.to_bytes().as_ref(), [1, 1, 0xC8, 1]);
        assert_eq!(HeartbeatAnswer::from_bytes(&answer.to_bytes()).expect("decodes"), answer);
        assert!(Heartbeat::from_bytes(&[1, 1, 0xFF, 0xFF, 0xFF, 0xFF, 0x1F, 1, 0]).is_err(), "no such group");
    }
}
