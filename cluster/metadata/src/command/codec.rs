//! The bytes of a command. `latest_ms`, `event_request` and `other_ranges_bytes` came after the first release, so a
//! command that has them replaces the tag of its change by one of the tags here.
//! Invariant: these tags differ from those of `Change`, and a command is written with the oldest tag that can express it.

use crate::command::{Change, Command};
use crate::field::{Decoder, Encoder, Field, Level, Result, Variants, are_disjoint};
use crate::owner_change::OwnerChange;

/// Followed by the owner, `latest_ms` and the change.
const OWNER_WITH_LATEST: u8 = 4;
/// Followed by the owner, `latest_ms`, `event_request` and the change.
const OWNER_WITH_REQUEST: u8 = 5;
/// Followed by `latest_ms` and the change.
const SYSTEM_WITH_LATEST: u8 = 6;
/// Followed by the owner, the optional `latest_ms` and `event_request`, `other_ranges_bytes` and the change.
const OWNER_IN_RANGE: u8 = 7;

const _: () =
    assert!(are_disjoint(Change::TAGS, &[OWNER_WITH_LATEST, OWNER_WITH_REQUEST, SYSTEM_WITH_LATEST, OWNER_IN_RANGE]));

impl Command {
    /// The format level from which the change of an owner can have `latest_ms`.
    pub const OWNER_LATEST_LEVEL: Level = Level(3);
    const SYSTEM_LATEST_LEVEL: Level = Level(4);
    const EVENT_REQUEST_LEVEL: Level = Level(4);

    /// Removes `latest_ms` and `event_request` if no tag of `level` has them for this kind of change.
    pub fn fit_to_level(&mut self, level: Level) {
        let (has_latest, has_request) = match self.change {
            Change::Owner { .. } => (level >= Self::OWNER_LATEST_LEVEL, level >= Self::EVENT_REQUEST_LEVEL),
            Change::System(_) => (level >= Self::SYSTEM_LATEST_LEVEL, false),
            Change::Group { .. } => (false, false),
        };
        if !has_latest {
            self.latest_ms = None;
        }
        if !has_request {
            self.event_request = None;
        }
    }
}

impl Field for Command {
    fn write(&self, encoder: &mut Encoder) {
        self.request.write(encoder);
        self.retry.write(encoder);
        self.time_ms.write(encoder);
        if let (Change::Owner { owner, change }, Some(other_ranges_bytes)) = (&self.change, self.other_ranges_bytes) {
            encoder.u8(OWNER_IN_RANGE);
            owner.write(encoder);
            self.latest_ms.write(encoder);
            self.event_request.write(encoder);
            other_ranges_bytes.write(encoder);
            return change.write(encoder);
        }
        match (&self.change, self.latest_ms, &self.event_request) {
            (Change::Owner { owner, change }, latest_ms, Some(event_request)) => {
                encoder.u8(OWNER_WITH_REQUEST);
                owner.write(encoder);
                latest_ms.unwrap_or(self.time_ms).write(encoder);
                event_request.write(encoder);
                change.write(encoder);
            }
            (Change::Owner { owner, change }, Some(latest_ms), None) => {
                encoder.u8(OWNER_WITH_LATEST);
                owner.write(encoder);
                latest_ms.write(encoder);
                change.write(encoder);
            }
            (Change::System(change), Some(latest_ms), _) => {
                encoder.u8(SYSTEM_WITH_LATEST);
                latest_ms.write(encoder);
                change.write(encoder);
            }
            (change, ..) => change.write(encoder),
        }
    }

    fn read(decoder: &mut Decoder<'_>) -> Result<Self> {
        let request = Field::read(decoder)?;
        let retry = Field::read(decoder)?;
        let time_ms = Field::read(decoder)?;
        let mut latest_ms = None;
        let mut event_request = None;
        let mut other_ranges_bytes = None;
        let change = match decoder.u8()? {
            OWNER_IN_RANGE => {
                let owner = Field::read(decoder)?;
                latest_ms = Field::read(decoder)?;
                event_request = Field::read(decoder)?;
                other_ranges_bytes = Some(Field::read(decoder)?);
                Change::Owner { owner, change: Field::read(decoder)? }
            }
            tag @ (OWNER_WITH_LATEST | OWNER_WITH_REQUEST) => {
                let owner = Field::read(decoder)?;
                latest_ms = Some(Field::read(decoder)?);
                if tag == OWNER_WITH_REQUEST {
                    event_request = Some(Field::read(decoder)?);
                }
                Change::Owner { owner, change: Field::read(decoder)? }
            }
            SYSTEM_WITH_LATEST => {
                latest_ms = Some(Field::read(decoder)?);
                Change::System(Field::read(decoder)?)
            }
            tag => Change::read_fields(tag, decoder)?,
        };
        Ok(Self { request, retry, time_ms, latest_ms, event_request, other_ranges_bytes, change })
    }

    fn needed_level(&self) -> Level {
        let level_of_tag = match (&self.change, self.latest_ms, &self.event_request) {
            (Change::Owner { .. }, ..) if self.other_ranges_bytes.is_some() => OwnerChange::KEY_RANGES_LEVEL,
            (Change::Owner { .. }, _, Some(_)) => Self::EVENT_REQUEST_LEVEL,
            (Change::Owner { .. }, Some(_), None) => Self::OWNER_LATEST_LEVEL,
            (Change::System(_), Some(_), _) => Self::SYSTEM_LATEST_LEVEL,
            _ => Level::FIRST,
        };
        level_of_tag.max(self.change.needed_level())
    }

    fn visit_texts(&self, holder: &'static str, visit: &mut dyn FnMut(&'static str, usize)) {
        self.event_request.visit_texts(holder, visit);
        self.change.visit_texts(holder, visit);
    }
}
