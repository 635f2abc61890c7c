//! The storage classes of replicas. A class follows its version in a message of its own, because older releases cannot
//! read it (docs/internals/transitions.md).

use std::collections::HashMap;

use onggi_cluster::Result;
use onggi_cluster::client::Route;
use onggi_metadata::replication::query;
use onggi_metadata::replication::source::Source;
use onggi_metadata::storage_class::StorageClass;
use onggi_metadata::view::MetadataView;

use crate::marks;
use crate::message::SentVersion;
use crate::sender::delivery::Delivery;

impl Delivery<'_> {
    /// Returns the messages for the versions whose replicas are not `STANDARD`, by the clocks of their rows. A region
    /// with an older release gets none.
    pub(crate) async fn classes_to_send(&self, sources: &[(u64, Source)]) -> Result<HashMap<u64, SentVersion>> {
        let owner = self.owner;
        let bucket = self.source;
        let read = move |view: &dyn MetadataView| query::replication(view, owner, bucket);
        let rules = self.sender.metadata.read(Route::Owner(owner), read).await?.unwrap_or_default();
        let mut classes = HashMap::new();
        for (clock, source) in sources {
            let Source::Version(source) = source else { continue };
            let Some(object) = &source.replica.object else { continue };
            let key = &source.replica.key;
            let class = rules.class_for(self.destination, key, &object.tags).unwrap_or(source.class);
            if class != StorageClass::Standard {
                classes.insert(*clock, SentVersion::Class { key: key.clone(), version: source.replica.version, class });
            }
        }
        if classes.is_empty() || self.destination.region.is_empty() {
            return Ok(classes);
        }
        // Marks and the classes of replicas have the same format level.
        match marks::read_marks(&*self.sender.link, &self.destination.region, Vec::new()).await {
            Ok(_) => Ok(classes),
            Err(error) if marks::is_unsupported(&error) => Ok(HashMap::new()),
            Err(error) => Err(error),
        }
    }
}
