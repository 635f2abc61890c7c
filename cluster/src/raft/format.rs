//! Onggi's own encoding of the data that openraft stores, so that an upgrade of openraft never changes the format on
//! disk. It covers votes, log ids, log entries, and the applied position with its membership. Each begins with a
//! version byte.

use std::collections::BTreeSet;

use bytes::Bytes;
use onggi_types::error::{Error, Result};
use onggi_types::format::{Decoder, Encoder};
use openraft::impls::EmptyNode;

use crate::metadata::field::{Field, Record};
use crate::raft::options::{EncodedCommand, Entry, LeaderId, LogId, Membership, Payload, StoredMembership, Vote};

const ENTRY_VERSION: u8 = 1;
const KIND_BLANK: u8 = 0;
const KIND_COMMAND: u8 = 1;
const KIND_MEMBERSHIP: u8 = 2;
/// Version, term, node, index and kind, each at its maximum length.
pub const ENTRY_HEADER_BYTES_MAX: usize = 1 + 3 * 10 + 1;

/// Like `Field`, for the types of openraft, which cannot implement a trait of another crate here.
pub trait RaftField: Sized {
    fn write_to(&self, encoder: &mut Encoder);
    fn read_from(decoder: &mut Decoder<'_>) -> Result<Self>;
}

impl RaftField for LeaderId {
    fn write_to(&self, encoder: &mut Encoder) {
        encoder.varint(self.term).varint(self.node_id);
    }

    fn read_from(decoder: &mut Decoder<'_>) -> Result<Self> {
        Ok(Self { term: decoder.varint()?, node_id: decoder.varint()? })
    }
}

impl RaftField for LogId {
    fn write_to(&self, encoder: &mut Encoder) {
        self.leader_id.write_to(encoder);
        encoder.varint(self.index);
    }

    fn read_from(decoder: &mut Decoder<'_>) -> Result<Self> {
        Ok(Self { leader_id: RaftField::read_from(decoder)?, index: decoder.varint()? })
    }
}

impl RaftField for Vote {
    fn write_to(&self, encoder: &mut Encoder) {
        self.leader_id.write_to(encoder);
        encoder.bool(self.committed);
    }

    fn read_from(decoder: &mut Decoder<'_>) -> Result<Self> {
        Ok(Self { leader_id: RaftField::read_from(decoder)?, committed: decoder.bool()? })
    }
}

impl RaftField for Option<LogId> {
    fn write_to(&self, encoder: &mut Encoder) {
        encoder.option(self.as_ref(), |encoder, log_id| log_id.write_to(encoder));
    }

    fn read_from(decoder: &mut Decoder<'_>) -> Result<Self> {
        decoder.option(LogId::read_from)
    }
}

/// A vote, as stored on disk.
#[derive(Debug, PartialEq, Field, Record)]
#[record("vote")]
pub struct VoteRecord(#[field(by = RaftField)] pub Vote);

/// A log id, as stored on disk for the committed, the purged and the promised position.
#[derive(Debug, PartialEq, Field, Record)]
#[record("log id")]
pub struct LogIdRecord(#[field(by = RaftField)] pub LogId);

/// The position of a group's state: the last applied entry, and the last membership up to it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AppliedRecord {
    pub last_applied: Option<LogId>,
    pub membership: StoredMembership,
}

impl Record for AppliedRecord {
    const NAME: &'static str = "applied position";
    const VERSION: u8 = 1;

    fn encode_fields(&self, encoder: &mut Encoder) {
        self.last_applied.write_to(encoder);
        self.membership.log_id().write_to(encoder);
        encode_membership(encoder, self.membership.membership());
    }

    fn decode_fields(_version: u8, decoder: &mut Decoder<'_>) -> Result<Self> {
        let last_applied = RaftField::read_from(decoder)?;
        let membership_log_id = RaftField::read_from(decoder)?;
        let membership = StoredMembership::new(membership_log_id, decode_membership(decoder)?);
        Ok(Self { last_applied, membership })
    }
}

/// Encodes a log entry. Entries are not a `Record`, because decoding must share the command with the input, not copy
/// it.
pub fn encode_entry(entry: &Entry) -> Bytes {
    let command = command_of(entry);
    let mut encoder = Encoder::with_capacity(ENTRY_HEADER_BYTES_MAX + command.len());
    encode_entry_header(&mut encoder, entry);
    encoder.raw(command);
    encoder.finish()
}

/// Encodes everything but the command, which comes last.
pub fn encode_entry_header(encoder: &mut Encoder, entry: &Entry) {
    encoder.u8(ENTRY_VERSION);
    entry.log_id.write_to(encoder);
    match &entry.payload {
        Payload::Blank => {
            encoder.u8(KIND_BLANK);
        }
        Payload::Normal(_) => {
            encoder.u8(KIND_COMMAND);
        }
        Payload::Membership(membership) => {
            encoder.u8(KIND_MEMBERSHIP);
            encode_membership(encoder, membership);
        }
    }
}

/// Returns the command of an entry, or empty bytes for an entry that is not a command.
pub fn command_of(entry: &Entry) -> &Bytes {
    static NONE: Bytes = Bytes::new();
    match &entry.payload {
        Payload::Normal(command) => &command.0,
        Payload::Blank | Payload::Membership(_) => &NONE,
    }
}

pub fn decode_entry(bytes: &Bytes) -> Result<Entry> {
    let mut decoder = Decoder::new(bytes);
    let log_id = decode_entry_head(&mut decoder)?;
    let payload = match decoder.u8()? {
        KIND_BLANK => Payload::Blank,
        KIND_COMMAND => {
            let command = bytes.slice(bytes.len() - decoder.remaining()..);
            return Ok(Entry { log_id, payload: Payload::Normal(EncodedCommand(command)) });
        }
        KIND_MEMBERSHIP => Payload::Membership(decode_membership(&mut decoder)?),
        other => return Err(Error::corrupt(format!("read log entry: kind {other} is not known to this release"))),
    };
    decoder.finish()?;
    Ok(Entry { log_id, payload })
}

/// Decodes only the log id of an entry, which is enough for the state of the log.
pub fn decode_entry_log_id(bytes: &[u8]) -> Result<LogId> {
    decode_entry_head(&mut Decoder::new(bytes))
}

pub fn encode_membership(encoder: &mut Encoder, membership: &Membership) {
    encoder.list(membership.get_joint_config(), |encoder, voters| {
        encoder.varint(voters.len() as u64);
        for node in voters {
            encoder.varint(*node);
        }
    });
    encoder.varint(membership.nodes().count() as u64);
    for (node, _) in membership.nodes() {
        encoder.varint(*node);
    }
}

pub fn decode_membership(decoder: &mut Decoder<'_>) -> Result<Membership> {
    let configs = decoder.list(|decoder| Ok(decoder.list(Decoder::varint)?.into_iter().collect::<BTreeSet<u64>>()))?;
    let nodes = decoder.list(Decoder::varint)?;
    if configs.is_empty() && nodes.is_empty() {
        return Ok(Membership::default());
    }
    let nodes = nodes.into_iter().map(|node| (node, EmptyNode::new()));
    Membership::new(configs, nodes.collect::<std::collections::BTreeMap<_, _>>())
        .map_err(|source| Error::corrupt("read membership").with_source(source))
}

fn decode_entry_head(decoder: &mut Decoder<'_>) -> Result<LogId> {
    match decoder.u8()? {
        ENTRY_VERSION => RaftField::read_from(decoder),
        other => Err(Error::corrupt(format!("read log entry: version {other} is not known to this release"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log_id(term: u64, node_id: u64, index: u64) -> LogId {
        LogId { leader_id: LeaderId { term, node_id }, index }
    }

    fn membership() -> Membership {
        let voters = vec![BTreeSet::from([1]), BTreeSet::from([1, 2, 3])];
        Membership::new_with_defaults(voters, [1, 2, 3, 9])
    }

    #[test]
    fn all_raft_records_round_trip() {
        let vote = VoteRecord(Vote { leader_id: LeaderId { term: 300, node_id: 7 }, committed: true });
        assert_eq!(VoteRecord::from_bytes(&vote.to_bytes()).expect("decodes"), vote);

        let applied = AppliedRecord {
            last_applied: Some(log_id(5, 1, 1 << 40)),
            membership: StoredMembership::new(Some(log_id(4, 1, 3)), membership()),
        };
        assert_eq!(AppliedRecord::from_bytes(&applied.to_bytes()).expect("decodes"), applied);
        let empty = AppliedRecord::default();
        assert_eq!(AppliedRecord::from_bytes(&empty.to_bytes()).expect("decodes"), empty);

        for payload in [
            Payload::Blank,
            Payload::Normal(EncodedCommand(Bytes::from_static(b"\x01command"))),
            Payload::Membership(membership()),
        ] {
            let entry = Entry { log_id: log_id(2, 1, 77), payload };
            let bytes = encode_entry(&entry);
            assert_eq!(decode_entry(&bytes).expect("decodes"), entry);
            assert_eq!(decode_entry_log_id(&bytes).expect("decodes"), entry.log_id);
        }
    }

    /// Every later release must decode the bytes of the first release.
    #[test]
    fn bytes_of_version_1() {
        let entry =
            Entry { log_id: log_id(2, 1, 300), payload: Payload::Normal(EncodedCommand(Bytes::from_static(b"c"))) };
        assert_eq!(encode_entry(&entry).as_ref(), [1, 2, 1, 0xAC, 0x02, KIND_COMMAND, b'c']);
        let vote = VoteRecord(Vote { leader_id: LeaderId { term: 2, node_id: 1 }, committed: true });
        assert_eq!(vote.to_bytes().as_ref(), [1, 2, 1, 1]);
    }

    #[test]
    fn broken_bytes_are_errors() {
        let bytes = encode_entry(&Entry { log_id: log_id(1, 1, 1), payload: Payload::Membership(membership()) });
        for end in 0..bytes.len() {
            assert!(decode_entry(&bytes.slice(..end)).is_err(), "cut at {end}");
        }
        let mut unknown = bytes.to_vec();
        unknown[0] = 2;
        assert!(decode_entry(&unknown.into()).is_err());
    }
}
