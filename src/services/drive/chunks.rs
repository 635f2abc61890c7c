//! Nextcloud's chunked uploads, whose named chunks arrive in any order and may be sent again. This module encodes and
//! orders the names, and assembles the chunks into a file.
//!
//! The upload session is a log: each chunk is appended as a new part, and the last part with a given name wins. As long
//! as the names ascend, the log is the file, and the running hash continues. Otherwise the file is made by copying the
//! chunks. A deleted chunk has a tombstone as its last part. A part stores its name in its MD5 field, which sequential
//! sessions do not use.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use onggi_cluster::id::UploadId;
use onggi_cluster::metadata::outcome::{EntryChanged, Refusal};
use onggi_cluster::metadata::tree::SessionKind;
use onggi_cluster::metadata::upload::{self, NewPart};
use onggi_types::format::Record as _;

use crate::drive::DriveService;
use crate::drive::actor::Actor;
use crate::drive::content_hash::ContentHash;
use crate::drive::new_file::{FileClaims, FileTarget};
use crate::drive::session::{NewSession, Piece, Pieces, Session, append_command, running_hash};
use crate::drive::session_details::SessionDetails;
use crate::error::{BoxError, Error, Result};
use crate::objects::body::BodyHash;

/// The number of parts per read. Records of small parts contain their data, so not all are read at once.
const PARTS_PAGE: usize = 256;
/// The most attempts to append a chunk while other chunks arrive. In each round, one of the concurrent appends wins.
const ATTEMPTS_MAX: usize = 200;
/// The first byte of a name that is stored as text. Other names begin with their number of digits.
const TEXT: u8 = 0xff;
const DIGITS_MAX: usize = 32;
/// The bit of the first byte that differs between a name and its tombstone.
const TOMBSTONE: u8 = 0x40;
/// The name of the chunk for an upload that sends all bytes at once. Clients that count from 0, or that name chunks by
/// their offset, continue after it.
pub const UNNAMED: &str = "0000000000000000";

/// The name of a chunk: a number, two numbers with a hyphen between them, or a text of up to 15 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChunkName([u8; 16]);

pub struct Chunk {
    pub name: ChunkName,
    /// The position of the chunk's bytes in the session.
    pub range: Range<u64>,
    /// The number of unnamed parts that the chunk includes. Older releases stored parts without their names.
    unnamed_parts: u64,
}

impl ChunkName {
    /// The name of the parts that older releases stored without a name.
    const NONE: Self = Self([0; 16]);

    pub fn parse(name: &str) -> Option<Self> {
        // A number is encoded as one byte for its count of digits, and seven bytes for its value.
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

    pub fn is_before(self, other: Self) -> bool {
        self.sort_key() < other.sort_key()
    }

    /// Returns the name's number, or both numbers of `FIRST-LAST`. Returns `None` for a text.
    fn numbers(self) -> Option<(u64, Option<u64>)> {
        let both = u128::from_be_bytes(self.0);
        let first = (both >> 64) as u64;
        let last = both as u64;
        (self.0[0] != TEXT).then_some((first % (1 << 56), (last > 0).then_some(last % (1 << 56))))
    }

    fn is_tombstone(self) -> bool {
        (TOMBSTONE..TEXT).contains(&self.0[0])
    }

    /// Turns a name into its tombstone, and back.
    fn toggle_tombstone(mut self) -> Self {
        self.0[0] ^= TOMBSTONE;
        self
    }

    /// Returns a sort key that orders names as Nextcloud does, where digits compare as numbers: 9 comes before 10, and
    /// 01 equals 1.
    fn sort_key(self) -> Vec<u8> {
        let text = self.text();
        let mut key = Vec::new();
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
        let is_in_order = hash.bytes() == record.received && !name.is_tombstone();
        let last = self.parts_after(actor, record.session, record.parts.saturating_sub(1), 1).await?.pop();
        let follows = is_in_order && last.is_none_or(|(last, _)| last.is_before(name));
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
            let append = append_command(&record, record.received, part.clone(), state, self.metadata.latest_time());
            match self.append_part(actor, append).await {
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
        let mut log = ChunkLog::new(session.details.path.is_some());
        while log.parts < session.record.parts {
            let limit = PARTS_PAGE.min(usize::from(session.record.parts - log.parts));
            let parts = self.parts_after(actor, session.record.session, log.parts, limit).await?;
            if parts.is_empty() {
                return Err(Error::Refused(Refusal::NoSuchSession));
            }
            for (stored, bytes) in parts {
                log.push(stored, bytes).map_err(Error::Refused)?;
            }
        }
        Ok(log.chunks.into_values().collect())
    }

    /// Deletes a chunk, or returns `false` if there is no such chunk. Its bytes are freed when the session ends.
    pub async fn delete_chunk(&self, actor: &Actor, session: &Session, name: ChunkName) -> Result<bool> {
        let sort_key = name.sort_key();
        if session.record.finished.is_some() {
            return Err(Error::Refused(Refusal::SessionClosed));
        }
        if !self.chunks(actor, session).await?.iter().any(|chunk| chunk.name.sort_key() == sort_key) {
            return Ok(false);
        }
        // A part without bytes would not be stored.
        let byte: Pieces = stream::iter([Ok::<_, BoxError>(Bytes::from_static(b"-"))]).boxed();
        self.put_chunk(actor, session, name.toggle_tombstone(), byte).await.map(|()| true)
    }

    /// Makes a file of the chunks that `from` has sent. Returns the file, and the id of the session that was finished
    /// for `to`. If that is not the session of the chunks, the file is a copy, and the caller must end the session of
    /// the chunks.
    pub async fn finish_chunks(
        &self,
        (from, session): (&Actor, &Session),
        (to, target): (&Actor, &FileTarget),
        claims: &FileClaims,
    ) -> Result<(EntryChanged, UploadId)> {
        let record = &session.record;
        let is_same_tree = from.principal.user == to.principal.user;
        let chunks = self.chunks(from, session).await?;
        if claims.bytes.is_none() {
            check_names(&chunks).map_err(Error::Refused)?;
        }
        let is_in_place = is_stored_in_order(&chunks, record.received)
            && running_hash(record)?.bytes() == record.received
            && record.bytes.is_none_or(|bytes| bytes == record.received);
        if is_same_tree && from.member == to.member && is_in_place {
            return Ok((self.finish_session(to, session, target, claims).await?, record.session));
        }
        let ranges: Vec<Range<u64>> = chunks.into_iter().map(|chunk| chunk.range).collect();
        let bytes: u64 = ranges.iter().map(|range| range.end - range.start).sum();
        if let Some(expected) = claims.bytes.filter(|expected| *expected != bytes) {
            return Err(Error::BodyIncomplete { expected, received: bytes });
        }
        // The chunks are deleted afterwards, so the quota need not hold the file twice.
        let mut to = to.clone();
        let freed = if is_same_tree { record.received + record.reserved } else { 0 };
        to.principal.quota_bytes = to.principal.quota_bytes.map(|quota| quota.saturating_add(freed));
        let pieces = self.read_chunks(from, session, ranges).await?;
        let details = SessionDetails { path: session.details.path.clone(), ..SessionDetails::default() };
        let new = NewSession { details, kind: SessionKind::Sequential, bytes: Some(bytes) };
        let copy = self.create_session(&to, new).await?;
        let copied = async {
            let empty = self.session(&to, copy).await?;
            if let Some(error) = self.append(&to, &empty, Piece::new(0, None, pieces)).await?.body_error {
                return Err(error.into_source_error());
            }
            let full = self.session(&to, copy).await?;
            claims.check(&running_hash(&full.record)?.finish())?;
            self.close_if_unchanged(from, session).await?;
            self.finish_session(&to, &full, target, claims).await
        };
        let copied = copied.await;
        if copied.is_err() {
            // A session that cannot be deleted now is deleted when it expires.
            let _: Result<()> = self.abort_session(&to, copy).await;
        }
        Ok((copied?, copy))
    }

    /// Closes the session, so that later chunks are refused. Fails if a chunk has arrived since the session was read,
    /// because the copy would lack it.
    async fn close_if_unchanged(&self, actor: &Actor, session: &Session) -> Result<()> {
        let mut current = self.session(actor, session.record.session).await?;
        if current.record.parts == session.record.parts && !current.record.closed {
            self.close_session(actor, &current).await?;
            current = self.session(actor, session.record.session).await?;
        }
        if current.record.parts == session.record.parts {
            Ok(())
        } else {
            Err(Error::Refused(Refusal::IncorrectOffset { expected: current.record.received }))
        }
    }

    /// Returns whether the chunk of this name is stored, and has this hash.
    async fn has_chunk(&self, actor: &Actor, session: UploadId, name: ChunkName, hash: ContentHash) -> Result<bool> {
        let session = self.session(actor, session).await?;
        let sort_key = name.sort_key();
        let sent = hash.finish();
        let is_same_chunk =
            |chunk: &Chunk| chunk.range.end - chunk.range.start == sent.bytes && chunk.name.sort_key() == sort_key;
        let chunks = self.chunks(actor, &session).await?;
        let Some(chunk) = chunks.into_iter().find(is_same_chunk) else { return Ok(false) };
        let mut pieces = self.read_chunks(actor, &session, vec![chunk.range]).await?;
        let mut stored = BodyHash::new(ContentHash::default());
        while let Some(piece) = pieces.next().await {
            // If the stored chunk cannot be read, the new bytes replace it.
            let Ok(piece) = piece else { return Ok(false) };
            stored.update(piece).await?;
        }
        Ok(stored.finish().await?.finish() == sent)
    }

    async fn read_chunks(&self, actor: &Actor, session: &Session, ranges: Vec<Range<u64>>) -> Result<Pieces> {
        let stored = Arc::new(self.stored_session(actor, session).await?);
        let content = self.content.clone();
        let chunks = stream::iter(ranges).then(move |range| {
            let stored = stored.clone();
            let content = content.clone();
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
        self.read_within(actor, move |view, scope| {
            let parts = upload::query::parts(view, scope.tree.0.owner, scope.tree.0.bucket, session, after, limit)?;
            Ok(parts.iter().map(|part| (ChunkName(part.md5), part.bytes)).collect())
        })
        .await
    }
}

/// The chunks of a session, as far as its parts have been read.
struct ChunkLog {
    /// Whether the client numbers its chunks from 1, as clients do that name a destination at the start.
    is_numbered_from_one: bool,
    chunks: BTreeMap<Vec<u8>, Chunk>,
    parts: u16,
    end: u64,
    /// The chunk of the last part, unless that was a tombstone.
    last: Option<ChunkName>,
}

impl ChunkLog {
    fn new(is_numbered_from_one: bool) -> Self {
        Self { is_numbered_from_one, chunks: BTreeMap::new(), parts: 0, end: 0, last: ChunkName::parse(UNNAMED) }
    }

    fn push(&mut self, stored: ChunkName, bytes: u64) -> Result<(), Refusal> {
        let mut chunk = Chunk { name: stored, range: self.end..self.end + bytes, unnamed_parts: 0 };
        (self.parts, self.end) = (self.parts + 1, chunk.range.end);
        if stored.is_tombstone() {
            self.chunks.remove(&stored.toggle_tombstone().sort_key());
            self.last = None;
            return Ok(());
        }
        // Older releases store no names, and take a chunk only as the next one.
        if stored == ChunkName::NONE && self.is_numbered_from_one {
            chunk.name = ChunkName::parse(&format!("{:05}", self.parts)).ok_or(Refusal::TooManyParts)?;
        } else if stored == ChunkName::NONE {
            chunk.name = self.last.ok_or(Refusal::SessionIncomplete { missing_at: chunk.range.start })?;
            let continued = self.chunks.get(&chunk.name.sort_key());
            chunk.range.start = continued.map_or(chunk.range.start, |continued| continued.range.start);
            chunk.unnamed_parts = continued.map_or(0, |continued| continued.unnamed_parts) + 1;
        }
        self.last = Some(chunk.name);
        self.chunks.insert(chunk.name.sort_key(), chunk);
        Ok(())
    }
}

/// Returns whether the parts, in the order of their arrival, are these chunks and nothing else.
fn is_stored_in_order(chunks: &[Chunk], received: u64) -> bool {
    chunks.iter().try_fold(0, |end, chunk| (chunk.range.start == end).then_some(chunk.range.end)) == Some(received)
}

/// Checks the names for missing or duplicate bytes. Without the file's length, only the names can reveal them. Chunk
/// numbers may have gaps.
fn check_names(chunks: &[Chunk]) -> Result<(), Refusal> {
    let mut end = 0;
    let mut unnamed_up_to = None::<u64>;
    for chunk in chunks {
        let fits = match chunk.name.numbers() {
            Some((first, Some(_))) => first == end,
            Some((number, None)) => unnamed_up_to.is_none_or(|last| number > last),
            None => true,
        };
        if !fits {
            return Err(Refusal::SessionIncomplete { missing_at: end });
        }
        if let Some((number, None)) = chunk.name.numbers()
            && chunk.unnamed_parts > 0
        {
            unnamed_up_to = Some(number + chunk.unnamed_parts);
        }
        end += chunk.range.end - chunk.range.start;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_kept_and_sort_as_numbers() {
        let names = ["0", "0000000000000002-0000000000000008", "9", "00010", "10485760-20971519", "part2", "part10"];
        let parsed = names.map(|name| ChunkName::parse(name).unwrap());
        assert_eq!(parsed.map(ChunkName::text), names);
        assert!(parsed.windows(2).all(|pair| pair[0].sort_key() < pair[1].sort_key()));
        assert_eq!(ChunkName::parse("001").unwrap().sort_key(), ChunkName::parse("1").unwrap().sort_key());
        for name in ["", ".file", "a name that is too long", "99999999999999999999"] {
            assert_eq!(ChunkName::parse(name), None, "{name}");
        }
    }

    /// Each of `parts` has one byte. `?` is a part from a release that stored no names, and the prefix `!` marks a
    /// tombstone.
    fn file_of(is_numbered_from_one: bool, parts: &str) -> String {
        let mut log = ChunkLog::new(is_numbered_from_one);
        for part in parts.split(' ') {
            let name = match part.strip_prefix('!') {
                Some(name) => ChunkName::parse(name).unwrap().toggle_tombstone(),
                None if part == "?" => ChunkName::NONE,
                None => ChunkName::parse(part).unwrap(),
            };
            log.push(name, 1).unwrap();
        }
        let chunks: Vec<Chunk> = log.chunks.into_values().collect();
        match check_names(&chunks) {
            Err(_) => "refused".to_owned(),
            Ok(()) if is_stored_in_order(&chunks, log.end) => "in place".to_owned(),
            Ok(()) => chunks.iter().flat_map(|chunk| chunk.range.clone()).map(|part| part.to_string()).collect(),
        }
    }

    #[test]
    fn parts_of_any_release_become_the_right_file_or_none() {
        for (is_numbered_from_one, parts, expected) in [
            (true, "1 5 10", "in place"),
            (true, "? ? 3", "in place"),
            (true, "? ? 2 3", "023"),
            (true, "3 ? 1", "210"),
            (true, "1 2 3 !2", "02"),
            (true, "a b !a a", "31"),
            (false, "? ? 3", "in place"),
            (false, "? ? 2", "refused"),
            (false, "1 ? 2", "refused"),
            (false, "? ? 2-2", "in place"),
            (false, "? ? 1-1", "refused"),
            (false, "0-0 2-2", "refused"),
        ] {
            assert_eq!(file_of(is_numbered_from_one, parts), expected, "{parts}");
        }
    }
}
