//! Progress bars and remaining times of commands that wait or transfer data.
//! A terminal shows one line that is updated in place. A log file gets a new line only when something has changed.

use std::io::Write;
use std::sync::atomic::{AtomicU64, Ordering};

use indicatif::{ProgressBar, ProgressStyle};
use onggi_admin_wire::message::{Copy, Moves};
use onggi_formats::text::counted;
use parking_lot::Mutex;

use crate::output;

const BAR_CHARS: u64 = 24;

/// Formats a progress bar, like `[######------------------]  25 %`.
pub fn bar(done: u64, total: u64) -> String {
    // An empty task counts as complete.
    let (done, total) = if total == 0 { (1, 1) } else { (done.min(total), total) };
    let scaled_to = |parts: u64| u128::from(done) * u128::from(parts) / u128::from(total);
    let full = usize::try_from(scaled_to(BAR_CHARS)).unwrap_or(0);
    format!("[{}{}] {:3} %", "#".repeat(full), "-".repeat(BAR_CHARS as usize - full), scaled_to(100))
}

/// Formats a duration, like `1m 05s`.
pub fn duration(seconds: u64) -> String {
    match (seconds / 3600, seconds / 60 % 60, seconds % 60) {
        (0, 0, seconds) => format!("{seconds}s"),
        (0, minutes, seconds) => format!("{minutes}m {seconds:02}s"),
        (hours, minutes, _) => format!("{hours}h {minutes:02}m"),
    }
}

/// Formats what is left to move, like `4 groups, 1.2 GiB, about 40s at 30.0 MiB/s`. Unknown values are left out.
pub fn left(moves: &Moves) -> String {
    let waits = match moves.disks_missing {
        0 => String::new(),
        1 => "; waits for 1 more disk or machine".to_owned(),
        missing => format!("; waits for {missing} more disks or machines"),
    };
    let mut text = match (moves.groups_left, moves.volumes_left) {
        (0, 0) => return format!("nothing{waits}"),
        (groups, 0) => counted(groups, "group", "groups"),
        (0, volumes) => counted(volumes, "volume", "volumes"),
        (groups, volumes) => {
            format!("{}, {}", counted(groups, "group", "groups"), counted(volumes, "volume", "volumes"))
        }
    };
    if let Some(bytes) = moves.bytes_left {
        text.push_str(&format!(", {}", output::bytes(bytes)));
    }
    if let Some(seconds) = moves.seconds_left {
        text.push_str(&format!(", about {}", duration(seconds)));
    }
    if moves.bytes_per_second > 0 {
        text.push_str(&format!(" at {}/s", output::bytes(moves.bytes_per_second)));
    }
    text + &waits
}

/// Formats the progress of one copy of a group, with a bar if its size is known.
pub fn copy(group: u32, copy: &Copy) -> String {
    let size = match (copy.bytes, copy.bytes_left) {
        (Some(bytes), Some(left)) => {
            format!(
                "{}  {} of {} left",
                bar(bytes.saturating_sub(left), bytes),
                output::bytes(left),
                output::bytes(bytes)
            )
        }
        _ => "waiting".into(),
    };
    format!("group {group} to disk {}  {size}", copy.node)
}

/// Measures progress against the largest amount of remaining work seen so far, so that a bar does not move back when
/// more work is found.
#[derive(Default)]
pub struct ProgressTracker {
    groups: u64,
    bytes: u64,
}

impl ProgressTracker {
    pub fn bar(&mut self, groups_left: u64, bytes_left: Option<u64>) -> String {
        self.groups = self.groups.max(groups_left);
        self.bytes = self.bytes.max(bytes_left.unwrap_or(0));
        match bytes_left {
            Some(bytes) if self.bytes > 0 => bar(self.bytes - bytes, self.bytes),
            _ => bar(self.groups - groups_left, self.groups),
        }
    }
}

/// A status line on standard error, because the result of the command goes to standard output. At a terminal it is
/// updated in place; elsewhere each change is printed as a new line.
pub struct Line {
    last: String,
    /// The line that is updated in place. It is hidden if standard error is not a terminal.
    in_place: ProgressBar,
}

impl Default for Line {
    fn default() -> Self {
        // `wide_msg` is cut off at the edge of the terminal, because only one row is updated.
        let style = ProgressStyle::with_template("{wide_msg}").unwrap_or_else(|_| ProgressStyle::default_spinner());
        Self { last: String::new(), in_place: ProgressBar::no_length().with_style(style) }
    }
}

impl Line {
    pub fn is_in_place(&self) -> bool {
        !self.in_place.is_hidden()
    }

    pub fn show(&mut self, text: String) {
        if text == self.last {
            return;
        }
        if self.is_in_place() {
            self.in_place.set_message(output::line(&text));
        } else {
            // If standard error is closed, progress is not shown.
            let _ = writeln!(std::io::stderr(), "{}", output::line(&text));
        }
        self.last = text;
    }

    /// Leaves the last text on the terminal. A line that is dropped instead, because of an error, is erased.
    pub fn end(self) {
        if !self.last.is_empty() && self.is_in_place() {
            self.in_place.abandon();
            eprintln!();
        }
    }
}

/// One status line for several concurrent transfers.
pub struct Transfers {
    line: Mutex<Line>,
    done: AtomicU64,
    total: u64,
}

impl Transfers {
    /// Creates the status line. `total` is the size of all files in bytes.
    pub fn new(total: u64) -> Self {
        Self { line: Mutex::default(), done: AtomicU64::new(0), total }
    }

    /// Returns a callback for the transfer of one file, which takes the number of its bytes transferred so far.
    pub fn file<'a>(&'a self, name: &'a str) -> impl FnMut(u64) + Send + 'a {
        let mut reported = 0;
        move |bytes: u64| {
            let delta = bytes.saturating_sub(reported);
            reported += delta;
            let done = self.done.fetch_add(delta, Ordering::Relaxed) + delta;
            self.line.lock().show(format!("{} {name}", bar(done, self.total)));
        }
    }

    pub fn end(self) {
        self.line.into_inner().end();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bars() {
        assert_eq!(bar(0, 100), "[------------------------]   0 %");
        assert_eq!(bar(25, 100), "[######------------------]  25 %");
        assert_eq!(bar(200, 100), "[########################] 100 %");
        assert_eq!(bar(0, 0), "[########################] 100 %");
        assert_eq!(bar(u64::MAX / 2, u64::MAX), "[###########-------------]  49 %");
    }

    #[test]
    fn times() {
        assert_eq!([5, 65, 3600, 90_061].map(duration), ["5s", "1m 05s", "1h 00m", "25h 01m"]);
    }

    #[test]
    fn unknown_figures_are_left_out() {
        let moves = Moves { groups_left: 4, bytes_left: Some(3 << 20), ..Moves::default() };
        assert_eq!(left(&moves), "4 groups, 3.0 MiB");
        assert_eq!(
            left(&Moves { seconds_left: Some(70), bytes_per_second: 2048, ..moves }),
            "4 groups, 3.0 MiB, about 1m 10s at 2.0 KiB/s"
        );
        assert_eq!(left(&Moves { volumes_left: 7, ..Moves::default() }), "7 volumes");
        assert_eq!(left(&Moves { volumes_left: 1, ..Moves::default() }), "1 volume");
        let waiting = Moves { volumes_left: 7, disks_missing: 1, ..Moves::default() };
        assert_eq!(left(&waiting), "7 volumes; waits for 1 more disk or machine");
        assert_eq!(left(&Moves::default()), "nothing");
    }

    #[test]
    fn a_bar_does_not_go_back() {
        let mut track = ProgressTracker::default();
        assert!(track.bar(4, None).ends_with("  0 %"));
        assert!(track.bar(2, None).ends_with(" 50 %"));
        assert!(track.bar(2, Some(100)).ends_with("  0 %"));
        assert!(track.bar(1, Some(25)).ends_with(" 75 %"));
        assert!(track.bar(0, Some(0)).ends_with("100 %"));
    }
}
