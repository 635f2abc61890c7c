//! Sends a version in pieces. Pieces that have arrived are not sent again, whoever sent them.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use futures::{FutureExt, TryStreamExt};
use md5::{Digest, Md5};
use onggi_cluster::{Error, ErrorKind, Result};
use onggi_metadata::object::{Checksum, Content, ETag, opaque};
use onggi_metadata::replication::source::SourceVersion;
use onggi_metadata::upload::{PartRecord, PartReference};
use onggi_types::format::Record;
use tokio::time::Instant;

use crate::link::{RegionBody, RegionCall, RegionMethod};
use crate::message::{FinishVersion, OfferVersion, PieceStored, PutPiece, VersionOffered};
use crate::sender::delivery::{Delivery, DeliveryResult, replica_with_etag};
use crate::sender::opaque::verified_md5;
use crate::sender::rows::TURN;
use crate::sender::tasks::run_concurrently;
use crate::sender::tiers::{ObjectTiers, TIER_IS_DOWN};

/// Piece size for a single PUT, which is also the most that an interruption costs. 10,000 pieces hold far more than a
/// PUT may have.
const PIECE_BYTES: u64 = 16 << 20;

const PIECES_AT_ONCE_MAX: usize = 4;

pub struct LargeTransfer<'a> {
    delivery: &'a Delivery<'a>,
    source: SourceVersion,
    /// Why the version's content cannot be read in this cluster.
    read_error: Arc<OnceLock<String>>,
    has_yielded: AtomicBool,
    /// Whether the destination has stored a piece that it lacked before.
    has_advanced: AtomicBool,
}

struct Piece {
    number: u16,
    content: Content,
    content_bytes: u64,
    range: Range<u64>,
    md5: Option<[u8; 16]>,
    checksum: Option<Checksum>,
}

impl<'a> LargeTransfer<'a> {
    pub fn new(delivery: &'a Delivery<'a>, source: SourceVersion) -> Self {
        Self {
            delivery,
            source,
            read_error: Arc::default(),
            has_yielded: AtomicBool::new(false),
            has_advanced: AtomicBool::new(false),
        }
    }

    pub async fn send(&self) -> DeliveryResult {
        let parts = self.source.parts.iter().map(|part| &part.content);
        let _pin = self.delivery.sender.data.pin(parts.chain([&self.source.content]));
        let tiers = ObjectTiers::from_version(&self.source);
        let sending = self.try_to_send().boxed();
        let Some(sent) = self.delivery.sender.unless_tier_is_down(self.delivery.bucket(), &tiers, sending).await else {
            return DeliveryResult::Waiting(TIER_IS_DOWN.to_owned());
        };
        match (sent, self.read_error.get()) {
            (Ok(()), _) => DeliveryResult::Delivered,
            // The other side only noticed that a piece was interrupted.
            (Err(_), Some(lost)) => DeliveryResult::Failed(lost.clone()),
            (Err(_), None) if self.has_yielded.load(Ordering::Relaxed) => DeliveryResult::Unfinished,
            (Err(error), None) if self.has_advanced.load(Ordering::Relaxed) => {
                DeliveryResult::Interrupted(error.to_string())
            }
            (Err(error), None) => DeliveryResult::Refused(error.to_string()),
        }
    }

    async fn try_to_send(&self) -> Result<()> {
        let offer = OfferVersion { target: self.delivery.target(), replica: self.source.replica.clone() };
        let offered = self.delivery.call(RegionMethod::OfferVersion, offer.to_bytes()).await?;
        let VersionOffered::Wanted { pieces: known } = offered else {
            return Ok(());
        };
        let known: HashMap<_, _> = known.into_iter().collect();
        // After this time others have their turn, if they wait for one. It is counted from here, so that each turn
        // sends something.
        let turn_ends_at = Instant::now() + TURN;
        let mut sending = Vec::new();
        for piece in self.pieces() {
            sending.push(self.send_piece(piece, &known, turn_ends_at).boxed());
        }
        let sent = run_concurrently(sending, PIECES_AT_ONCE_MAX, Result::is_err).await;
        let mut pieces: Vec<PartReference> = sent.into_iter().collect::<Result<_>>()?;
        // A destination that cannot finish the version may discard its pieces, and would then get them again and again.
        self.has_advanced.store(false, Ordering::Relaxed);
        pieces.sort_unstable_by_key(|piece| piece.number);
        let is_multipart = self.source.replica.object.as_ref().is_some_and(|object| object.etag.parts.is_some());
        let etag_of_pieces = |_: ETag| ETag {
            md5: pieces.iter().fold(Md5::new(), |md5, piece| md5.chain_update(piece.md5)).finalize().into(),
            parts: Some(pieces.len() as u32),
        };
        let replica =
            if is_multipart { replica_with_etag(&self.source, etag_of_pieces) } else { self.source.replica.clone() };
        let finish = FinishVersion { target: self.delivery.target(), replica, pieces };
        let call = RegionCall { method: RegionMethod::FinishVersion, head: finish.to_bytes(), body: None };
        self.delivery.sender.link.call(&self.delivery.destination.region, call).await.map(drop)
    }

    /// Splits the version into pieces. The parts of a multipart upload are used unchanged, so that the copy has the
    /// same parts.
    fn pieces(&self) -> Vec<Piece> {
        let SourceVersion { content, parts, .. } = &self.source;
        if !parts.is_empty() {
            let as_piece = |part: &PartRecord| Piece {
                number: part.number,
                content: part.content.clone(),
                content_bytes: part.bytes,
                range: 0..part.bytes,
                // The MD5 of an external part is not known yet.
                md5: if part.content.external().is_some() { None } else { Some(part.md5) },
                checksum: part.checksum.clone(),
            };
            return parts.iter().map(as_piece).collect();
        }
        let bytes = self.source.bytes();
        let begins = (0..bytes).step_by(PIECE_BYTES as usize);
        let numbered = (1..=u16::MAX).zip(begins);
        let as_piece = |(number, begin)| Piece {
            number,
            content: content.clone(),
            content_bytes: bytes,
            range: begin..bytes.min(begin + PIECE_BYTES),
            md5: None,
            checksum: None,
        };
        numbered.map(as_piece).collect()
    }

    async fn send_piece(
        &self,
        piece: Piece,
        known: &HashMap<u16, (u64, [u8; 16])>,
        turn_ends_at: Instant,
    ) -> Result<PartReference> {
        let number = piece.number;
        let bytes = piece.range.end - piece.range.start;
        let arrived = known.get(&number).filter(|(known_bytes, _)| *known_bytes == bytes);
        let expected = piece.md5.filter(|digest| !opaque::is_opaque(digest));
        let arrived = arrived.filter(|(_, md5)| expected.is_none_or(|expected| expected == *md5));
        let md5 = match arrived {
            Some((_, md5)) => *md5,
            None => self.put_piece(piece, bytes, turn_ends_at).await?,
        };
        Ok(PartReference { number, md5, checksum: None })
    }

    async fn put_piece(&self, piece: Piece, bytes: u64, turn_ends_at: Instant) -> Result<[u8; 16]> {
        let mut put = PutPiece {
            target: self.delivery.target(),
            key: self.source.replica.key.clone(),
            version: self.source.replica.version,
            number: piece.number,
            md5: piece.md5,
            checksum: piece.checksum,
        };
        let sender = self.delivery.sender;
        let permits = sender.permits.for_region(&self.delivery.destination.region);
        if Instant::now() >= turn_ends_at && permits.large.available_permits() == 0 {
            self.has_yielded.store(true, Ordering::Relaxed);
            return Err(Error::new(ErrorKind::Unavailable, "the transfer waits for its next turn"));
        }
        // The semaphore is never closed.
        let _permit = permits.pieces.acquire().await;
        let lost = self.read_error.clone();
        let note_loss = move |error: &Error| {
            if error.kind().is_loss() {
                lost.get_or_init(|| error.to_string());
            }
        };
        if piece.md5.as_ref().is_some_and(opaque::is_opaque) {
            // The MD5 precedes the bytes in the call, so the part is read twice.
            let part = self.delivery.read(&self.source, &piece.content, piece.content_bytes, piece.range.clone()).await;
            let md5 = verified_md5(part, put.checksum.as_ref()).await.inspect_err(note_loss.clone())?;
            put.md5 = Some(md5);
        }
        let pieces = self.delivery.read(&self.source, &piece.content, piece.content_bytes, piece.range).await;
        let pieces = pieces.inspect_err(note_loss);
        let body = RegionBody { bytes, pieces: Box::pin(pieces) };
        let call = RegionCall { method: RegionMethod::PutPiece, head: put.to_bytes(), body: Some(body) };
        let answer = sender.link.call(&self.delivery.destination.region, call).await?;
        let stored = PieceStored::from_bytes(&answer)?;
        self.has_advanced.store(true, Ordering::Relaxed);
        Ok(stored.md5)
    }
}
