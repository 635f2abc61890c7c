//! Keys of the log store. Numbers are big endian, so that the entries of a group are in the order of their indexes.

use bytes::Bytes;
use onggi_types::error::Result;
use onggi_types::format::{Decoder, Encoder, Record};

/// Returns the key of an entry in `raft_log`: group (4) ‖ index (8).
pub(super) fn entry(group: u32, index: u64) -> [u8; 12] {
    let mut key = [0; 12];
    key[..4].copy_from_slice(&group.to_be_bytes());
    key[4..].copy_from_slice(&index.to_be_bytes());
    key
}

pub(super) fn parse_entry(key: &[u8]) -> Option<(u32, u64)> {
    let (group, index) = key.split_first_chunk()?;
    Some((u32::from_be_bytes(*group), u64::from_be_bytes(index.try_into().ok()?)))
}

/// The key in `raft_state` for the number of the last round, which exists once per disk. The keys of groups are longer
/// than one byte.
pub(super) const ROUND: [u8; 1] = [0];

/// The last byte of a key in `raft_state`, which is group (4) ‖ kind (1).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
pub(super) enum State {
    Vote = 1,
    Committed = 2,
    Purged = 3,
    Promised = 4,
}

pub(super) fn state(group: u32, state: State) -> [u8; 5] {
    let mut key = [0; 5];
    key[..4].copy_from_slice(&group.to_be_bytes());
    key[4] = state as u8;
    key
}

pub(super) fn parse_state(key: &[u8]) -> Option<(u32, State)> {
    let (group, kind) = key.split_first_chunk()?;
    let state = match kind {
        [1] => State::Vote,
        [2] => State::Committed,
        [3] => State::Purged,
        [4] => State::Promised,
        _ => return None,
    };
    Some((u32::from_be_bytes(*group), state))
}

// Purged record: the index through which a log was purged, and the caller's marker for it.

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct PurgedRecord {
    pub through: u64,
    pub marker: Bytes,
}

impl Record for PurgedRecord {
    const NAME: &'static str = "purged record";
    const VERSION: u8 = 1;

    fn encode_fields(&self, encoder: &mut Encoder) {
        encoder.varint(self.through).bytes(&self.marker);
    }

    fn decode_fields(_version: u8, decoder: &mut Decoder<'_>) -> Result<Self> {
        Ok(Self { through: decoder.varint()?, marker: decoder.shared_bytes()? })
    }
}
