//! Session details: the options that a client sends when an upload begins. They are stored with the session.

use onggi_cluster::id::{EntryId, LinkId, UserId};
use onggi_cluster::metadata::tree::command::WriteMode;
use onggi_types::error::{Error, Result as FormatResult};
use onggi_types::format::{Decoder, Encoder, Level, Record};

use super::actor::Member;
use super::attributes::Attributes;
use super::name;
use super::new_file::{FileClaims, FileTarget};
use crate::Result;

/// The format level that added the upload metadata, the executable flag and times before 1970.
const ATTRIBUTES_LEVEL: Level = Level(2);

/// The format level that added the attribute `private`.
const PRIVATE_LEVEL: Level = Level(3);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SessionDetails {
    /// The target path. It is stored as validated text, and parsed again when it is used.
    pub path: Option<String>,
    pub mode: SessionMode,
    pub autorename: bool,
    pub client_modified_ms: Option<u64>,
    pub media_type: Option<String>,
    /// Content hash that the whole file must have.
    pub content_hash: Option<[u8; 32]>,
    pub concatenation: Option<Concatenation>,
    /// The destination of a visitor's upload through a link. Such a session has no `path`, so that the owner's own APIs
    /// cannot finish it.
    pub visitor: Option<LinkDestination>,
    /// The file that gets a new revision. Afterwards it is moved to `path`, if that is set.
    pub revises: Option<Revised>,
    /// The member who began the upload, and their shared folder. `path` is relative to that folder. Nobody else can
    /// continue the upload.
    pub started_by_member: Option<SharedPlace>,
    /// Metadata that tus clients get back unchanged.
    pub upload_metadata: Option<String>,
    pub attributes: Attributes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SharedPlace {
    pub folder: EntryId,
    pub user: UserId,
}

impl SharedPlace {
    pub fn from_member(member: &Member) -> Self {
        Self { folder: member.folder, user: member.user }
    }
}

/// A file to revise, even if it is moved during the upload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Revised {
    pub entry: EntryId,
    /// Path of the file when the upload began.
    pub path: String,
}

/// Destination of a visitor's file. The folder of the link may be moved during the upload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkDestination {
    /// The link that the visitor used.
    pub link: LinkId,
    /// Path below the folder of the link.
    pub path: String,
}

/// Role of an upload in a concatenation of tus.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Concatenation {
    /// An upload that will be combined with others, and never becomes a file itself.
    Partial,
    /// An upload that was combined from the uploads listed in `text`, which is kept as the client sent it.
    Final { text: String },
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SessionMode {
    #[default]
    Add,
    Overwrite,
    Update {
        rev: u64,
    },
}

impl SessionDetails {
    /// Returns the target of the upload, or `None` if the client sends it only when it finishes the upload.
    pub fn target(&self) -> Result<Option<FileTarget>> {
        let revised = self.revises.as_ref();
        let Some(path) = revised.map(|revised| &revised.path).or(self.path.as_ref()) else { return Ok(None) };
        Ok(Some(FileTarget {
            path: name::tree_path(path)?,
            revises: revised.map(|revised| revised.entry),
            mode: self.mode.into(),
            autorename: self.autorename,
            client_modified_ms: self.client_modified_ms,
            media_type: self.media_type.clone(),
            attributes: self.attributes,
        }))
    }

    /// Returns the path of the finished file as known to the user who began the upload. A member does not know the path
    /// of the shared folder.
    pub fn visible_path(&self, path: String) -> String {
        if self.started_by_member.is_none() {
            return path;
        }
        let Some(requested_path) = self.path.as_ref() else { return path };
        let (folder, _) = requested_path.trim_start_matches('/').rsplit_once('/').unwrap_or_default();
        let slash = if folder.is_empty() { "" } else { "/" };
        format!("{slash}{folder}/{}", path.rsplit('/').next().unwrap_or_default())
    }

    /// Returns the claims about a file of `bytes`.
    pub fn claims(&self, bytes: u64) -> FileClaims {
        FileClaims { bytes: Some(bytes), content_hash: self.content_hash, md5: None }
    }
}

impl From<SessionMode> for WriteMode {
    fn from(mode: SessionMode) -> Self {
        match mode {
            SessionMode::Add => Self::Add,
            SessionMode::Overwrite => Self::Overwrite,
            SessionMode::Update { rev } => Self::Update { rev },
        }
    }
}

impl Record for SessionDetails {
    const NAME: &'static str = "session details";
    /// Version 8 added the metadata of tus, 9 the attributes, and 10 `private`.
    const VERSION: u8 = 10;
    const OLDEST: u8 = 7;

    fn version_at(level: Level) -> u8 {
        match level {
            Level(..2) => 7,
            Level(2) => 9,
            _ => 10,
        }
    }

    fn encode_fields(&self, encoder: &mut Encoder) {
        let text = |encoder: &mut Encoder, text: &String| {
            encoder.str(text);
        };
        encoder.option(self.path.as_ref(), text);
        match self.mode {
            SessionMode::Add => encoder.u8(0),
            SessionMode::Overwrite => encoder.u8(1),
            SessionMode::Update { rev } => encoder.u8(2).varint(rev),
        };
        encoder.bool(self.autorename);
        encoder.option(self.client_modified_ms, |encoder, time| {
            encoder.varint(time);
        });
        encoder.option(self.media_type.as_ref(), text);
        encoder.option(self.content_hash, |encoder, hash| {
            encoder.raw(&hash);
        });
        match &self.concatenation {
            None => encoder.u8(0),
            Some(Concatenation::Partial) => encoder.u8(1),
            Some(Concatenation::Final { text }) => encoder.u8(2).str(text),
        };
        encoder.option(self.visitor.as_ref(), |encoder, visitor| {
            encoder.raw(&visitor.link.0).str(&visitor.path);
        });
        encoder.option(self.revises.as_ref(), |encoder, revised| {
            encoder.varint(revised.entry.0).str(&revised.path);
        });
        encoder.option(self.started_by_member, |encoder, place| {
            encoder.varint(place.folder.0).varint(place.user.0);
        });
        if encoder.level() >= ATTRIBUTES_LEVEL {
            encoder.option(self.upload_metadata.as_ref(), text);
            encoder.option(self.attributes.executable, |encoder, executable| {
                encoder.bool(executable);
            });
            encoder.option(self.attributes.before_1970_seconds, |encoder, seconds| {
                encoder.varint(seconds);
            });
        }
        if encoder.level() >= PRIVATE_LEVEL {
            encoder.option(self.attributes.private, |encoder, private| {
                encoder.bool(private);
            });
        }
    }

    fn decode_fields(version: u8, decoder: &mut Decoder<'_>) -> FormatResult<Self> {
        Ok(Self {
            path: decoder.option(|decoder| decoder.str().map(str::to_owned))?,
            mode: match decoder.u8()? {
                0 => SessionMode::Add,
                1 => SessionMode::Overwrite,
                2 => SessionMode::Update { rev: decoder.varint()? },
                other => return Err(Error::corrupt(format!("decode: {other} is not the mode of a session"))),
            },
            autorename: decoder.bool()?,
            client_modified_ms: decoder.option(Decoder::varint)?,
            media_type: decoder.option(|decoder| decoder.str().map(str::to_owned))?,
            content_hash: decoder.option(Decoder::array)?,
            concatenation: decode_concatenation(decoder)?,
            visitor: decoder.option(decode_link_destination)?,
            revises: decoder.option(decode_revised)?,
            started_by_member: decoder.option(decode_shared_place)?,
            upload_metadata: if version < 8 {
                None
            } else {
                decoder.option(|decoder| decoder.str().map(str::to_owned))?
            },
            attributes: if version < 9 {
                Attributes::default()
            } else {
                Attributes {
                    executable: decoder.option(Decoder::bool)?,
                    before_1970_seconds: decoder.option(Decoder::varint)?,
                    private: if version < 10 { None } else { decoder.option(Decoder::bool)? },
                }
            },
        })
    }
}

fn decode_revised(decoder: &mut Decoder<'_>) -> FormatResult<Revised> {
    Ok(Revised { entry: EntryId(decoder.varint()?), path: decoder.str()?.to_owned() })
}

fn decode_shared_place(decoder: &mut Decoder<'_>) -> FormatResult<SharedPlace> {
    Ok(SharedPlace { folder: EntryId(decoder.varint()?), user: UserId(decoder.varint()?) })
}

fn decode_link_destination(decoder: &mut Decoder<'_>) -> FormatResult<LinkDestination> {
    Ok(LinkDestination { link: LinkId(decoder.array()?), path: decoder.str()?.to_owned() })
}

fn decode_concatenation(decoder: &mut Decoder<'_>) -> FormatResult<Option<Concatenation>> {
    Ok(match decoder.u8()? {
        0 => None,
        1 => Some(Concatenation::Partial),
        2 => Some(Concatenation::Final { text: decoder.str()?.to_owned() }),
        other => return Err(Error::corrupt(format!("decode: {other} is not a concatenation"))),
    })
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn old_session_details_stay_readable() {
        let details = SessionDetails {
            path: Some("/A/b.txt".into()),
            mode: SessionMode::Update { rev: 300 },
            autorename: true,
            client_modified_ms: Some(1),
            media_type: Some("text/plain".into()),
            content_hash: Some([0xab; 32]),
            concatenation: Some(Concatenation::Final { text: "final;/a".into() }),
            visitor: Some(LinkDestination { link: LinkId([7; 16]), path: "/c".into() }),
            revises: Some(Revised { entry: EntryId(300), path: "/d".into() }),
            started_by_member: Some(SharedPlace { folder: EntryId(300), user: UserId(9) }),
            upload_metadata: Some("path L0E=".into()),
            attributes: Attributes { executable: Some(true), private: None, before_1970_seconds: Some(5) },
        };
        let private =
            SessionDetails { attributes: Attributes { private: Some(true), ..details.attributes }, ..details.clone() };
        assert_eq!(SessionDetails::from_bytes(&private.to_bytes_at(Level(3))).unwrap(), private);
        let newest = details.to_bytes_at(Level(2));
        assert_eq!(SessionDetails::from_bytes(&newest).unwrap(), details);
        expect!["0901082f412f622e74787402ac02010101010a746578742f706c61696e01abababababababababababababababababababababababababababababababab020866696e616c3b2f610107070707070707070707070707070707022f6301ac02022f6401ac0209010970617468204c30453d01010105"].assert_eq(&hex::encode(&newest));
        let details = SessionDetails { upload_metadata: None, attributes: Attributes::default(), ..details };
        let bytes = details.to_bytes();
        expect!["0701082f412f622e74787402ac02010101010a746578742f706c61696e01abababababababababababababababababababababababababababababababab020866696e616c3b2f610107070707070707070707070707070707022f6301ac02022f6401ac0209"].assert_eq(&hex::encode(&bytes));
        assert_eq!(SessionDetails::from_bytes(&bytes).unwrap(), details);
        let partial = SessionDetails { concatenation: Some(Concatenation::Partial), ..SessionDetails::default() };
        assert_eq!(SessionDetails::from_bytes(&partial.to_bytes()).unwrap(), partial);
        let nothing = SessionDetails::default();
        assert_eq!(SessionDetails::from_bytes(&nothing.to_bytes()).unwrap(), nothing);
    }
}
