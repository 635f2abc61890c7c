//! Publishes events to AMQP, Kafka, MQTT, NATS and Redis, and waits for their confirmation (docs/internals/brokers.md).
//! `Broker` is a checked configuration, and `Publisher` sends to it. The caller stores the events and repeats them.

mod amqp;
mod broker;
mod kafka;
mod mqtt;
mod nats;
mod publisher;
mod redis;
mod scram;
mod wire;

use bytes::Bytes;
use serde_json::Value;

pub use broker::{Broker, Kind, Options};
pub use publisher::{Publisher, Receipt};

/// The broker's answer to one message.
type Outcome = Result<(), Refusal>;

/// Why a broker has refused a message.
#[derive(Clone, PartialEq)]
enum Refusal {
    /// It may accept other messages.
    OneMessage(String),
    /// It would refuse every message.
    AllMessages(String),
}

impl Refusal {
    fn no_subscriber(finding: &str) -> Self {
        Self::AllMessages(format!("{finding}: events wait for one, unless the option `require_subscriber` is off"))
    }
}

/// An event, as a webhook would get it.
pub struct Message {
    document: Value,
    body: Bytes,
}

impl Message {
    /// `document` has the fields `EventName`, `Key` and `Records`.
    pub fn new(document: Value) -> Self {
        Self { body: document.to_string().into(), document }
    }

    /// Returns `BUCKET/KEY`.
    fn key(&self) -> &str {
        self.document["Key"].as_str().unwrap_or_default()
    }

    fn bucket(&self) -> &str {
        self.key().split('/').next().unwrap_or_default()
    }

    fn event_name(&self) -> &str {
        self.document["EventName"].as_str().unwrap_or_default()
    }
}
