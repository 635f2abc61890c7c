//! Uploads in named chunks, which arrive in any order and may be sent again (Nextcloud's).
//! Owns: the names of chunks, their order, and how they become a file.
//! The session is a log: each chunk is a new part, and the last part of a name counts. While the names ascend, the log is
//! the file, and its running hash goes on. Once the hash has fewer bytes than the session, the file must be a copy.
//! A part has its name in the field of its MD5, which sequential sessions do not use.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use onggi_cluster::id::UploadId;
use onggi_cluster::metadata::outcome::{EntryChanged, Refusal};
use onggi_cluster::metadata::tree::{SessionKind, SessionRecord};
use onggi_cluster::metadata::upload::{self, NewPart};
use onggi_storage_engine::format::Record as _;

use crate::drive::DriveService;
use crate::drive::actor::Actor;
use crate::drive::concatenation::of_source;
use crate::drive::content_hash::ContentHash;
use crate::drive::new_file::{FileClaims, FileTarget};
use crate::drive::session::{NewSession, Piece, Pieces, Session, append_of, running_hash};
use crate::drive::session_details::SessionDetails;
use crate::error::{BoxError, Error, Result};
use crate::objects::body::BodyHash;

/// Records of parts hold small contents themselves, so not all are read at once.
const PARTS_PAGE: usize = 256;
/// To store a chunk while others arrive. Each time, one of them wins.
const ATTEMPTS_MAX: usize = 200;
/// The first byte of a name that is stored as text. Other names begin with their number of digits.
const TEXT: u8 = 0xff;
const DIGITS_MAX: usize = 32;

/// A number, two numbers with a hyphen between them, or a text of up to 15 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChunkName([u8; 16]);

pub struct Chunk {
    pub name: ChunkName,
    /// Where its bytes are in the session.
    pub range: Range<u64>,
}

impl ChunkName {
    /// Of the parts that releases without names have stored.
    const NONE: Self = Self([0; 16]);

    pub fn parse(name: &str) -> Option<Self> {
        // The number of digits, and seven bytes of the value.
        let number = |digits: &str| {
            let is_number = digits.len() <= DIGITS_MAX && digits.bytes().all(|byte| byte.is_ascii_digit());
            let value = digits.parse::<u64>().ok().filter(|value| is_number && *value < 1 << 56)?;
            Some(((digits.len() as u128) << 56) | u128::from(value))
        };
        let numbers = match name.split_once('-') {
            Some((first, last)) => number(first).zip(number(last)),
            None => number(name).zip(Some(0)),
        };
        if let Some((first, last)) = numbers {
            return Some(Self(((first << 64) | last).to_be_bytes()));
        }
        let mut stored = [0; 16];
        stored[0] = TEXT;
        stored.get_mut(1..=name.len())?.copy_from_slice(name.as_bytes());
        (!name.is_empty() && !name.starts_with('.') && !name.contains('\0')).then_some(Self(stored))
    }

    pub fn text(self) -> String {
        if self.0[0] == TEXT {
            return String::from_utf8_lossy(&self.0[1..]).trim_end_matches('\0').to_owned();
        }
        let both = u128::from_be_bytes(self.0);
        let numbers = [(both >> 64) as u64, both as u64].into_iter().filter(|number| *number > 0);
        let digits = |number: u64| format!("{:0width$}", number % (1 << 56), width = (number >> 56) as usize);
        numbers.map(digits).collect::<Vec<_>>().join("-")
    }

    /// Sorts as in Nextcloud, where digits count as numbers: 9 comes before 10, and 01 is 1.
    fn order(self) -> Vec<u8> {
        let (text, mut key) = (self.text(), Vec::new());
        for run in text.as_bytes().chunk_by(|one, next| one.is_ascii_digit() == next.is_ascii_digit()) {
            if run[0].is_ascii_digit() {
                key.resize(key.len() + DIGITS_MAX.saturating_sub(run.len()), b'0');
            }
            key.extend_from_slice(run);
        }
        key
    }
}

impl DriveService {
    /// Stores a chunk whole or not at all. It replaces the chunk of the same name.
    pub async fn put_chunk(&self, actor: &Actor, session: &Session, name: ChunkName, mut pieces: Pieces) -> Result<()> {
        let mut record = session.record.clone();
        if record.closed || record.finished.is_some() {
            return Err(Error::Refused(Refusal::SessionClosed));
        }
        let hash = running_hash(&record)?;
        let is_in_order = hash.bytes() == record.received;
        let last = self.parts_after(actor, record.session, record.parts.saturating_sub(1), 1).await?.pop();
        let follows = is_in_order && last.is_none_or(|(last, _)| last.order() < name.order());
        let mut writer = self.metadata.blob_writer(&self.data, actor.principal.owner_key(), false, None).await?;
        let mut running = BodyHash::new(if follows { hash } else { ContentHash::default() });
        while let Some(piece) = pieces.next().await {
            let piece = piece.map_err(Error::Body)?;
            running.update(piece.clone()).await?;
            writer.push(piece).await?;
        }
        let hash = running.finish().await?;
        // A client that did not get an answer sends the same bytes again, which should not cost a copy of the file.
        if is_in_order && !follows && self.has_chunk(actor, record.session, name, hash.clone()).await? {
            return Ok(());
        }
        let part = NewPart { number: 0, content: writer.finish().await?, md5: name.0, checksum: None };
        let mut state = if follows { hash.to_bytes() } else { record.state.clone() };
        for _ in 0..ATTEMPTS_MAX {
            match self.append_part(actor, append_of(&record, record.received, part.clone(), state)).await {
                Err(Error::Refused(Refusal::IncorrectOffset { .. })) => {}
                appended => return appended.map(drop),
            }
            record = self.session(actor, record.session).await?.record;
            state = record.state.clone();
        }
        Err(Error::Vanished)
    }

    /// Returns the chunks as they were last sent, in the order of their names.
    pub async fn chunks(&self, actor: &Actor, session: &Session) -> Result<Vec<Chunk>> {
        let (mut chunks, mut after, mut end) = (BTreeMap::<Vec<u8>, Chunk>::new(), 0, 0);
        let mut before = ChunkName::parse("0000000000000000");
        while after < session.record.parts {
            let limit = PARTS_PAGE.min(usize::from(session.record.parts - after));
            let parts = self.parts_after(actor, session.record.session, after, limit).await?;
            if parts.is_empty() {
                return Err(Error::Refused(Refusal::NoSuchSession));
            }
            for (stored, bytes) in parts {
                let mut range = end..end + bytes;
                (after, end) = (after + 1, range.end);
                // Older releases took chunks only in order. Clients that name a destination count them from 1, and the
                // others continue after any chunk.
                let name = match (stored == ChunkName::NONE, &session.details.path) {
                    (false, _) => Some(stored),
                    (true, Some(_)) => ChunkName::parse(&format!("{after:05}")),
                    (true, None) => {
                        let continued = before.and_then(|name| chunks.get(&name.order()));
                        range.start = continued.map_or(range.start, |chunk| chunk.range.start);
                        before
                    }
                };
                chunks.extend(name.map(|name| (name.order(), Chunk { name, range })));
                before = name;
            }
        }
        Ok(chunks.into_values().collect())
    }

    /// Makes a file of the chunks that `from` has sent. Returns it, and the finished session of `to`. If that is another
    /// one, the file is a copy, and the caller ends the session of the chunks.
    pub async fn finish_chunks(
        &self,
        (from, session): (&Actor, &Session),
        (to, target): (&Actor, &FileTarget),
        claims: &FileClaims,
    ) -> Result<(EntryChanged, UploadId)> {
        let record = &session.record;
        let is_one_tree = from.principal.user == to.principal.user;
        if is_one_tree && from.member == to.member && is_the_file(record)? {
            return Ok((self.finish_session(to, session, target, claims).await?, record.session));
        }
        let ranges: Vec<Range<u64>> = self.chunks(from, session).await?.into_iter().map(|chunk| chunk.range).collect();
        let bytes: u64 = ranges.iter().map(|range| range.end - range.start).sum();
        if let Some(expected) = claims.bytes.filter(|expected| *expected != bytes) {
            return Err(Error::BodyIncomplete { expected, received: bytes });
        }
        // The chunks are deleted afterwards, so the quota need not hold the file twice.
        let (mut to, freed) = (to.clone(), if is_one_tree { record.received + record.reserved } else { 0 });
        to.principal.quota_bytes = to.principal.quota_bytes.map(|quota| quota.saturating_add(freed));
        let pieces = self.read_chunks(from, session, ranges).await?;
        let new = NewSession { details: SessionDetails::default(), kind: SessionKind::Sequential, bytes: Some(bytes) };
        let copy = self.create_session(&to, new).await?;
        let copied = async {
            let empty = self.session(&to, copy).await?;
            if let Some(error) = self.append(&to, &empty, Piece::new(0, None, pieces)).await?.broke_off {
                return Err(of_source(error));
            }
            self.finish_session(&to, &self.session(&to, copy).await?, target, claims).await
        };
        let copied = copied.await;
        if copied.is_err() {
            // A session that cannot be deleted now is deleted when it expires.
            let _: Result<()> = self.abort_session(&to, copy).await;
        }
        Ok((copied?, copy))
    }

    /// Returns whether the chunk of this name is stored, and has this hash.
    async fn has_chunk(&self, actor: &Actor, session: UploadId, name: ChunkName, hash: ContentHash) -> Result<bool> {
        let (session, order, sent) = (self.session(actor, session).await?, name.order(), hash.finish());
        let is_it = |chunk: &Chunk| chunk.range.end - chunk.range.start == sent.bytes && chunk.name.order() == order;
        let chunks = self.chunks(actor, &session).await?;
        let Some(chunk) = chunks.into_iter().find(is_it) else { return Ok(false) };
        let mut pieces = self.read_chunks(actor, &session, vec![chunk.range]).await?;
        let mut stored = BodyHash::new(ContentHash::default());
        while let Some(piece) = pieces.next().await {
            // The new bytes replace what cannot be read.
            let Ok(piece) = piece else { return Ok(false) };
            stored.update(piece).await?;
        }
        Ok(stored.finish().await?.finish() == sent)
    }

    async fn read_chunks(&self, actor: &Actor, session: &Session, ranges: Vec<Range<u64>>) -> Result<Pieces> {
        let (stored, content) = (Arc::new(self.stored_session(actor, session).await?), self.content.clone());
        let chunks = stream::iter(ranges).then(move |range| {
            let (stored, content) = (stored.clone(), content.clone());
            async move { Ok::<_, BoxError>(content.read(&stored, range).await?.into_pieces()) }
        });
        Ok(chunks.try_flatten().boxed())
    }

    /// Returns the names and sizes of parts.
    async fn parts_after(
        &self,
        actor: &Actor,
        session: UploadId,
        after: u16,
        limit: usize,
    ) -> Result<Vec<(ChunkName, u64)>> {
        self.read_within(actor, move |view, reach| {
            let parts = upload::query::parts(view, reach.tree.0.owner, reach.tree.0.bucket, session, after, limit)?;
            Ok(parts.iter().map(|part| (ChunkName(part.md5), part.bytes)).collect())
        })
        .await
    }
}

fn is_the_file(record: &SessionRecord) -> Result<bool> {
    let is_as_announced = record.bytes.is_none_or(|bytes| bytes == record.received);
    Ok(is_as_announced && running_hash(record)?.bytes() == record.received)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_kept_and_sort_as_numbers() {
        let names = ["0", "0000000000000002-0000000000000008", "9", "00010", "10485760-20971519", "part2", "part10"];
        let parsed = names.map(|name| ChunkName::parse(name).unwrap());
        assert_eq!(parsed.map(ChunkName::text), names);
        assert!(parsed.windows(2).all(|pair| pair[0].order() < pair[1].order()));
        assert_eq!(ChunkName::parse("001").unwrap().order(), ChunkName::parse("1").unwrap().order());
        for name in ["", ".file", "a name that is too long", "99999999999999999999"] {
            assert_eq!(ChunkName::parse(name), None, "{name}");
        }
    }
}
