//! Finds the versions and pieces whose bytes this region has lost, among those that another region sends or asks about.
//! The receiver treats them as missing, and stores the bytes that arrive in their place (docs/internals/regions.md).
//! Invariant: a version does not count as lost while a disk that is down may have its bytes.

use onggi_cluster::Result;
use onggi_cluster::key_ring::{KeyChoice, KeyFault};
use onggi_cluster::losses::{ContentState, LocalBlobs, Losses};
use onggi_metadata::key::BucketSpace;
use onggi_metadata::named_key::SealedKey;
use onggi_metadata::object::command::VersionSelector;
use onggi_metadata::object::{self, ObjectRecord};
use onggi_metadata::owner_change::OwnerChange;
use onggi_metadata::upload::PartRecord;
use onggi_metadata::view::MetadataView;

use crate::comparison::NamedVersion;
use crate::ranges::check_versions;
use crate::receiver::VersionReceiver;

/// A version here whose bytes a copy from another region may replace.
#[derive(Clone)]
pub(crate) struct RepairableVersion {
    pub object: ObjectRecord,
    sealed_key: Option<SealedKey>,
    blobs: LocalBlobs,
}

impl RepairableVersion {
    /// Returns the named key for the new bytes. The version keeps its own, whatever the bucket's default is by now.
    pub fn key(&self) -> Option<KeyChoice> {
        self.sealed_key.as_ref().map(KeyChoice::from_sealed_key)
    }
}

impl VersionReceiver {
    /// Returns, in the order of `versions`, each version that exists here without its bytes.
    pub(crate) async fn lost_versions(
        &self,
        bucket: BucketSpace,
        versions: Vec<NamedVersion>,
    ) -> Result<Vec<Option<RepairableVersion>>> {
        if self.metadata.level() < OwnerChange::REPAIR_LEVEL {
            return Ok(vec![None; versions.len()]);
        }
        let versions = versions.into_iter().map(|version| (version, 0)).collect();
        let mut found = check_versions(&self.metadata, bucket, versions, repairable).await?;
        let blobs: Vec<&LocalBlobs> = found.iter().flatten().map(|version| &version.blobs).collect();
        let states = self.losses().states_of(&blobs).await?;
        let existing = found.iter_mut().filter(|version| version.is_some());
        for (version, state) in existing.zip(states) {
            let sealed_key = version.as_ref().and_then(|version| version.sealed_key.as_ref());
            if state != ContentState::Lost || !self.can_use_key(sealed_key).await? {
                *version = None;
            }
        }
        Ok(found)
    }

    /// Returns those pieces of an arriving version that can be read. The others are sent again.
    pub(crate) async fn intact_pieces(&self, pieces: Vec<PartRecord>) -> Result<Vec<PartRecord>> {
        let blobs: Vec<LocalBlobs> = pieces.iter().map(LocalBlobs::from).collect();
        let states = self.losses().states_of(&blobs.iter().collect::<Vec<_>>()).await?;
        let intact = pieces.into_iter().zip(states).filter(|(_, state)| *state == ContentState::Intact);
        Ok(intact.map(|(piece, _)| piece).collect())
    }

    fn losses(&self) -> Losses {
        Losses::new(self.metadata.clone(), self.data.clone())
    }

    /// A version whose named key was deleted or disabled is meant to be unreadable, and must not hold up the others.
    async fn can_use_key(&self, sealed_key: Option<&SealedKey>) -> Result<bool> {
        let Some(sealed_key) = sealed_key else { return Ok(true) };
        match self.keys.open(sealed_key).await {
            Ok(_) => Ok(true),
            Err(KeyFault::Missing(_) | KeyFault::Disabled(_) | KeyFault::Refused { .. }) => Ok(false),
            Err(KeyFault::Failed(error)) => Err(error),
        }
    }
}

fn repairable(
    view: &dyn MetadataView,
    space: BucketSpace,
    (key, version): &NamedVersion,
    _tags_clock: u64,
) -> Result<Option<RepairableVersion>> {
    let found = object::query::version(view, space.owner, space.bucket, key, VersionSelector::Id(*version))?;
    let Some((version, _)) = found else { return Ok(None) };
    let Some(object) = version.repairable_object().cloned() else { return Ok(None) };
    let blobs = LocalBlobs::read(view, space.owner, &object.content, object.bytes)?;
    Ok(Some(RepairableVersion { object, sealed_key: version.options.sealed_key, blobs }))
}
