//! The text format of the log. It is that of `tracing-subscriber`, whose code styles each name even where there are no
//! colours, and so takes a tenth of the time of a small request. Lines of the access log are written here instead.
//! Invariant: these lines are the same as that crate would write.

use std::fmt;

use tracing::field::{Field, Visit};
use tracing::{Event, Subscriber};
use tracing_subscriber::fmt::format::{Format, Writer};
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

#[derive(Default)]
pub struct TextLines(Format);

impl<S: Subscriber + for<'a> LookupSpan<'a>, N: for<'a> FormatFields<'a> + 'static> FormatEvent<S, N> for TextLines {
    fn format_event(&self, context: &FmtContext<'_, S, N>, mut line: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        if event.metadata().target() != "onggi::access" || line.has_ansi_escapes() {
            return self.0.format_event(context, line, event);
        }
        SystemTime.format_time(&mut line)?;
        line.write_str("  INFO onggi::access:")?;
        let mut fields = Fields { line, written: Ok(()) };
        event.record(&mut fields);
        fields.written?;
        fields.line.write_char('\n')
    }
}

struct Fields<'a> {
    line: Writer<'a>,
    written: fmt::Result,
}

impl Visit for Fields<'_> {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let name = if field.name() == "message" { [" ", "", ""] } else { [" ", field.name(), "="] };
        self.written = self
            .written
            .and_then(|()| name.into_iter().try_for_each(|text| self.line.write_str(text)))
            .and_then(|()| write!(self.line, "{value:?}"));
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::sync::Arc;

    use tracing_subscriber::fmt::layer;
    use tracing_subscriber::layer::SubscriberExt;

    use super::TextLines;

    #[test]
    fn a_line_of_the_access_log_is_the_same_as_without_this_code() {
        let directory = tempfile::tempdir().unwrap();
        let file = Arc::new(File::create(directory.path().join("log")).unwrap());
        let theirs = layer().with_ansi(false).with_writer(file.clone());
        let ours = layer().with_ansi(false).with_writer(file).event_format(TextLines::default());
        tracing::subscriber::with_default(tracing_subscriber::registry().with(theirs).with(ours), || {
            let path = "/a \"jar\"\n\u{1b}[0m 김치";
            let user = None::<&str>;
            tracing::info!(target: "onggi::access", id = %"A1", path, user, status = 200_u16, complete = true, "request");
        });
        let log = std::fs::read_to_string(directory.path().join("log")).unwrap();
        let lines: Vec<&str> = log.lines().map(|line| line.split_once('Z').unwrap().1).collect();
        assert_eq!((lines.len(), lines[0]), (2, lines[1]));
    }
}
