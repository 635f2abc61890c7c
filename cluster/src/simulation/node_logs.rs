//! Prints the logs of the nodes, for a run that does not end or is hard to understand: `ONGGI_TEST_EVENTS=info`, or
//! `debug`.

use std::fmt::{Debug, Write as _};

use tokio::time::Instant;
use tracing::field::{Field, Visit};
use tracing::level_filters::LevelFilter;
use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::DefaultGuard;
use tracing::{Event, Metadata, Subscriber};

struct LogPrinter {
    level: LevelFilter,
    started_at: Instant,
}

/// Prints the logs of this thread until the result is dropped.
pub fn begin() -> Option<DefaultGuard> {
    let level = std::env::var("ONGGI_TEST_EVENTS").ok()?.parse().unwrap_or(LevelFilter::INFO);
    Some(tracing::subscriber::set_default(LogPrinter { level, started_at: Instant::now() }))
}

impl Subscriber for LogPrinter {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() <= self.level
    }

    fn event(&self, event: &Event<'_>) {
        let mut line = Line(String::new());
        event.record(&mut line);
        let level = event.metadata().level();
        let target = event.metadata().target();
        println!("{:>9.3} {level} {target}{}", self.started_at.elapsed().as_secs_f64(), line.0);
    }

    fn new_span(&self, _span: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _span: &Id, _values: &Record<'_>) {}

    fn record_follows_from(&self, _span: &Id, _follows: &Id) {}

    fn enter(&self, _span: &Id) {}

    fn exit(&self, _span: &Id) {}
}

struct Line(String);

impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        let _ = write!(self.0, " {}={value:?}", field.name());
    }
}
