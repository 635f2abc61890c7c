//! Brokers: keeps one publisher for each broker that events are sent to (docs/internals/brokers.md).

use std::collections::HashMap;
use std::sync::Arc;

use onggi_brokers::{Message, Publisher, Receipt};
use onggi_cluster::metadata::notification::NotificationTargetRecord;
use onggi_region_api::Endpoints;
use onggi_services::BoxError;
use onggi_services::buckets::notifications::NotificationService;
use parking_lot::Mutex;

pub(crate) struct Brokers {
    endpoints: Endpoints,
    notifications: NotificationService,
    /// The certificate authorities of `notifications.ca`, in PEM.
    authorities: String,
    /// The publishers by the id of their target, each with the record that it was made from.
    publishers: Mutex<HashMap<String, (NotificationTargetRecord, Arc<Publisher>)>>,
}

impl Brokers {
    pub fn new(endpoints: Endpoints, notifications: NotificationService, authorities: String) -> Self {
        Self { endpoints, notifications, authorities, publishers: Mutex::default() }
    }

    pub async fn publish(&self, target: &NotificationTargetRecord, messages: &[Message]) -> Receipt {
        let publisher =
            self.publisher(target).map_err(|error| format!("cannot use the options of the broker: {error}"));
        match publisher {
            Ok(publisher) => publisher.publish(messages).await,
            Err(problem) => {
                Receipt { is_confirmed: vec![false; messages.len()], problem: Some(problem), is_unavailable: true }
            }
        }
    }

    /// Also forgets the publishers that are not in use, such as those of removed targets.
    pub fn close_idle_connections(&self) {
        self.publishers
            .lock()
            .retain(|_, (_, publisher)| Arc::strong_count(publisher) > 1 || publisher.close_idle_connections());
    }

    fn publisher(&self, target: &NotificationTargetRecord) -> Result<Arc<Publisher>, BoxError> {
        let mut publishers = self.publishers.lock();
        if let Some((record, publisher)) = publishers.get(&target.name)
            && record == target
        {
            return Ok(publisher.clone());
        }
        let broker = self.notifications.broker(target)?;
        let publisher = Arc::new(Publisher::new(broker, Arc::new(self.endpoints.clone()), &self.authorities)?);
        publishers.insert(target.name.clone(), (target.clone(), publisher.clone()));
        Ok(publisher)
    }
}
