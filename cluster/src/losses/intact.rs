//! Checks that stored bytes are still there. A writer that would skip a copy of the same bytes asks first, because its
//! copy may be the only one that is left.

use crate::data::{BlobAvailability, BlobLayout};
use crate::error::Result;
use crate::id::{BlobId, OwnerKey};
use crate::losses::{LEVEL, Losses, SizedBlob, blobs_of, in_chunks};
use crate::metadata::object::Content;
use crate::metadata::tier::TierId;
use crate::metadata::upload::PartRecord;
use crate::metadata::view::MetadataView;

/// The blobs of one content that lie in chunks on the cluster's own disks. Inline payloads are as safe as their records,
/// and a remote that does not answer cannot be told from one that has lost its objects.
#[derive(Clone, Debug)]
pub struct LocalBlobs(Vec<SizedBlob>);

impl LocalBlobs {
    pub fn read(view: &dyn MetadataView, owner: OwnerKey, content: &Content, bytes: u64) -> Result<Self> {
        Ok(Self::new(blobs_of(view, owner, content, bytes)?.into_iter().flatten()))
    }

    fn new(blobs: impl IntoIterator<Item = SizedBlob>) -> Self {
        Self(blobs.into_iter().filter(|(blob, ..)| TierId::from_remote_blob(*blob).is_none()).collect())
    }
}

impl From<&PartRecord> for LocalBlobs {
    fn from(part: &PartRecord) -> Self {
        Self::new(in_chunks(&part.content, part.bytes))
    }
}

/// Whether the bytes of a content are there. A content has the greatest state of its blobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ContentState {
    /// The disks that are up have a complete copy, or enough complete shards.
    Intact,
    /// They have too little, but a disk that is down may have more.
    Unreachable,
    Lost,
}

impl Losses {
    /// Asks the disks for the state of each content, without reading any bytes. Below format level 3 they cannot be asked,
    /// and everything counts as intact.
    pub async fn states_of(&self, contents: &[&LocalBlobs]) -> Result<Vec<ContentState>> {
        let mut states = vec![ContentState::Intact; contents.len()];
        if self.metadata.level() < LEVEL {
            return Ok(states);
        }
        let mut positions = Vec::new();
        let mut layouts = Vec::new();
        for (position, content) in contents.iter().enumerate() {
            for &(blob, bytes, chunk_bytes) in &content.0 {
                if is_missing_from_backup(blob) {
                    states[position] = ContentState::Lost;
                } else {
                    positions.push((position, blob));
                    layouts.push(BlobLayout::for_body(blob, bytes, chunk_bytes).check()?);
                }
            }
        }
        let holdings = self.data.holdings();
        // A disk that returns meanwhile was not asked, so its blobs must not count as lost.
        let were_up: Vec<bool> = positions.iter().map(|(_, blob)| holdings.are_all_up(*blob)).collect::<Result<_>>()?;
        let availability = holdings.availability(&layouts).await?;
        for (((position, blob), were_up), availability) in positions.into_iter().zip(were_up).zip(availability) {
            let state = match availability {
                BlobAvailability::Whole => ContentState::Intact,
                _ if were_up && holdings.are_all_up(blob)? => ContentState::Lost,
                BlobAvailability::Scattered | BlobAvailability::TooLittle => ContentState::Unreachable,
            };
            states[position] = states[position].max(state);
        }
        Ok(states)
    }

    /// Returns the number of the first part whose bytes are lost. Fails if a part cannot be read at present. It reads only
    /// the parts that the disks do not confirm, and none if they do not answer.
    pub async fn first_lost_part(&self, parts: &[PartRecord]) -> Result<Option<u16>> {
        let blobs: Vec<LocalBlobs> = parts.iter().map(LocalBlobs::from).collect();
        let states = self.states_of(&blobs.iter().collect::<Vec<_>>()).await.unwrap_or_default();
        for ((part, blobs), state) in parts.iter().zip(&blobs).zip(states) {
            let Some(&(blob, bytes, chunk_bytes)) = blobs.0.first() else { continue };
            if is_missing_from_backup(blob) {
                return Ok(Some(part.number));
            }
            if state != ContentState::Intact {
                match self.read_through((blob, bytes, chunk_bytes)).await {
                    Err(error) if error.kind().is_loss() => return Ok(Some(part.number)),
                    read => read?,
                }
            }
        }
        Ok(None)
    }
}

/// Returns whether this is the ID that a restore leaves for bytes that the backup lacked.
pub(super) fn is_missing_from_backup(blob: BlobId) -> bool {
    blob == blob.without_volume()
}
