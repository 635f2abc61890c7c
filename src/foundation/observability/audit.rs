//! Audit log: who did what, as one JSON object for each request that changes something or is refused, and for each
//! event with the target `onggi::audit` (docs/operate/monitor.md). `export` delivers the entries to the file or the
//! webhook.
//! Invariant: entries have no secrets. From a body, they have only the details that its API has chosen.

use std::fmt::Debug;
use std::time::SystemTime;

use serde_json::{Map, Value, json};
use time::OffsetDateTime;
use time::macros::format_description;
use tracing::field::{Field, Visit};
use tracing::{Event, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

use crate::access::{self, Note};
use crate::export::Queue;
use crate::logging::machine;
use crate::recent::Finished;

pub const TARGET: &str = "onggi::audit";

pub struct Audit {
    queues: Vec<Queue>,
    includes_reads: bool,
}

impl Audit {
    pub fn new(queues: Vec<Queue>, includes_reads: bool) -> Self {
        Self { queues, includes_reads }
    }

    /// Records a finished request if it wrote or was refused, or if reads are audited. `may_write` says that it is an
    /// S3 request whose method may write.
    pub fn request(&self, status: u16, may_write: bool, note: &Note, finished: impl FnOnce() -> Finished) {
        let is_refused = status == 403 || status == 401 && note.access_key.is_some();
        let has_details = !note.details.is_empty();
        if !(self.includes_reads || may_write || note.has_proposed || has_details || is_refused) {
            return;
        }
        if let Ok(Value::Object(mut fields)) = serde_json::to_value(finished()) {
            fields.remove("time_ms");
            fields.insert("event".into(), json!("request"));
            fields.insert("objects".into(), json!(note.objects));
            if has_details {
                fields.insert("details".into(), json!(note.details));
            }
            self.write(fields);
        }
    }

    fn write(&self, mut fields: Map<String, Value>) {
        let format = format_description!("[year]-[month]-[day]T[hour]:[minute]:[second].[subsecond digits:3]Z");
        fields.insert("time".into(), json!(OffsetDateTime::from(SystemTime::now()).format(&format).ok()));
        fields.insert("machine".into(), json!(machine()));
        let entry = Value::Object(fields).to_string();
        self.queues.iter().for_each(|queue| queue.push(entry.clone()));
    }
}

/// Passes the events that it gets to the audit log.
pub struct AuditLayer(pub &'static Audit);

impl<S: Subscriber> Layer<S> for AuditLayer {
    fn on_event(&self, event: &Event<'_>, _context: Context<'_, S>) {
        let mut fields = Fields(Map::from_iter([("request_id".to_owned(), json!(access::request_id()))]));
        event.record(&mut fields);
        self.0.write(fields.0);
    }
}

struct Fields(Map<String, Value>);

impl Visit for Fields {
    fn record_u64(&mut self, field: &Field, value: u64) {
        self.0.insert(field.name().into(), json!(value));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.0.insert(field.name().into(), json!(value));
    }

    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        let name = if field.name() == "message" { "event" } else { field.name() };
        self.0.insert(name.into(), json!(format!("{value:?}")));
    }
}
