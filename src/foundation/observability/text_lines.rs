//! The text format of the log. It is that of `tracing-subscriber`, whose code styles each name even where there are no
//! colours, and so takes a tenth of the time of a small request. What each request needs is written here instead: its
//! line of the access log, and the fields of its span.
//! Invariant: the text is the same as that crate would write.

use std::fmt::{self, Write};

use time::OffsetDateTime;
use tracing::field::{Field, Visit};
use tracing::{Event, Subscriber};
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::format::{DefaultFields, Format, Writer};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

/// Most lines of the access log are shorter.
const LINE_BYTES: usize = 512;

#[derive(Default)]
pub struct TextLines(Format);

impl<S: Subscriber + for<'a> LookupSpan<'a>, N: for<'a> FormatFields<'a> + 'static> FormatEvent<S, N> for TextLines {
    fn format_event(&self, context: &FmtContext<'_, S, N>, mut line: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        if event.metadata().target() != "onggi::access" || line.has_ansi_escapes() {
            return self.0.format_event(context, line, event);
        }
        let mut text = Text::new();
        text.push_time(OffsetDateTime::now_utc());
        text.0.push_str("  INFO onggi::access:");
        event.record(&mut text);
        text.0.push('\n');
        line.write_str(&text.0)
    }
}

/// The fields of a span are formatted when it begins, even if nothing is logged in it.
pub struct TextFields;

impl<'writer> FormatFields<'writer> for TextFields {
    fn format_fields<R: RecordFields>(&self, mut writer: Writer<'writer>, fields: R) -> fmt::Result {
        let mut is_request_span = true;
        fields.record(&mut |field: &Field, _: &dyn fmt::Debug| {
            is_request_span &= matches!(field.name(), "request_id" | "api");
        });
        if !is_request_span || writer.has_ansi_escapes() {
            return DefaultFields::new().format_fields(writer, fields);
        }
        let mut text = Text::new();
        fields.record(&mut text);
        writer.write_str(text.0.strip_prefix(' ').unwrap_or_default())
    }
}

/// A line that is being written. Each field begins with a space. Numbers and plain strings bypass `std::fmt`, which
/// takes several times as long for them.
struct Text(String);

impl Text {
    fn new() -> Self {
        Self(String::with_capacity(LINE_BYTES))
    }

    fn push_name(&mut self, field: &Field) {
        self.0.push(' ');
        if field.name() != "message" {
            self.0.push_str(field.name());
            self.0.push('=');
        }
    }

    /// Writes a decimal number, with leading zeros up to `digits_min`.
    fn push_number(&mut self, number: u64, digits_min: usize) {
        if number >= 10 || digits_min > 1 {
            self.push_number(number / 10, digits_min.saturating_sub(1));
        }
        self.0.push(char::from(b'0' + (number % 10) as u8));
    }

    fn push_time(&mut self, time: OffsetDateTime) {
        let (year, month, day) = time.to_calendar_date();
        let parts: [(u64, usize, char); 7] = [
            (year.unsigned_abs().into(), 4, '-'),
            (u8::from(month).into(), 2, '-'),
            (day.into(), 2, 'T'),
            (time.hour().into(), 2, ':'),
            (time.minute().into(), 2, ':'),
            (time.second().into(), 2, '.'),
            (time.microsecond().into(), 6, 'Z'),
        ];
        for (number, digits, suffix) in parts {
            self.push_number(number, digits);
            self.0.push(suffix);
        }
    }
}

impl Visit for Text {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.push_name(field);
        // Writing to a string cannot fail.
        let _ = write!(self.0, "{value:?}");
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        let needs_escape = |byte: u8| !(b' '..=b'~').contains(&byte) || byte == b'"' || byte == b'\\';
        if value.bytes().any(needs_escape) {
            return self.record_debug(field, &value);
        }
        self.push_name(field);
        self.0.push('"');
        self.0.push_str(value);
        self.0.push('"');
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.push_name(field);
        self.push_number(value, 1);
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::sync::Arc;

    use time::macros::datetime;
    use tracing_subscriber::fmt::layer;
    use tracing_subscriber::layer::SubscriberExt;

    use super::{Text, TextFields, TextLines};

    /// Checks that the events of `log` are written as without this code, apart from their times.
    fn check(events: usize, log: impl FnOnce()) {
        let directory = tempfile::tempdir().unwrap();
        let file = Arc::new(File::create(directory.path().join("log")).unwrap());
        let theirs = layer().with_ansi(false).with_writer(file.clone());
        let ours = layer().with_ansi(false).with_writer(file).fmt_fields(TextFields).event_format(TextLines::default());
        tracing::subscriber::with_default(tracing_subscriber::registry().with(theirs).with(ours), log);
        let log = std::fs::read_to_string(directory.path().join("log")).unwrap();
        let lines: Vec<&str> = log.lines().map(|line| line.split_once('Z').unwrap().1).collect();
        assert_eq!(lines.len(), 2 * events);
        for pair in lines.chunks(2) {
            assert_eq!(pair[0], pair[1]);
        }
    }

    #[test]
    fn a_line_of_the_access_log_is_the_same_as_without_this_code() {
        check(129, || {
            let path = "/a \"jar\"\n\u{1b}[0m 김치";
            let user = None::<&str>;
            tracing::info!(target: "onggi::access", id = %"A1", path, user, status = 200_u16, complete = true, "request");
            for byte in 0..128_u8 {
                let path = format!("/{}", char::from(byte));
                tracing::info!(target: "onggi::access", path, bytes = byte, ms = u64::MAX, "request");
            }
        });
    }

    #[test]
    fn the_fields_of_spans_are_the_same_as_without_this_code() {
        check(1, || {
            let _request = tracing::info_span!("request", request_id = %"A1", api = "s3").entered();
            let _other = tracing::info_span!("other", api = "s3", r#type = 1).entered();
            let _empty = tracing::info_span!("empty").entered();
            tracing::info!(api = "web", "an event");
        });
    }

    #[test]
    fn the_parts_of_a_time_have_leading_zeros() {
        let mut text = Text::new();
        text.push_time(datetime!(2026-01-20 00:04:59.000_070_999 UTC));
        assert_eq!(text.0, "2026-01-20T00:04:59.000070Z");
    }
}
