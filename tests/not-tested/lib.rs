//! Reports a test that cannot run on this machine. Rust's test harness has no way to skip a test while it runs, and
//! would count it as passed.

use std::fs::OpenOptions;
use std::io::{self, Write};

/// Names the file in which `make test` collects the reports, to list them at its end.
const LIST_VARIABLE: &str = "ONGGI_NOT_TESTED";

/// Reports what the current test leaves out, and why. The arguments are those of `format!`.
#[macro_export]
macro_rules! not_tested {
    ($($reason:tt)+) => {
        $crate::report(&format!($($reason)+))
    };
}

/// The function behind [`not_tested!`]. Panics if the report cannot be written, so that it is never lost.
pub fn report(reason: &str) {
    let thread = std::thread::current();
    let test = thread.name().unwrap_or("a test");
    let line = format!("NOT TESTED: {test}: {}\n", reason.trim().replace('\n', " "));
    if let Err(error) = write(&line) {
        panic!("cannot report a test that did not run ({error}): {line}");
    }
}

fn write(line: &str) -> io::Result<()> {
    // The harness hides what a passing test prints with `eprintln!`, but not what it writes directly to standard error.
    io::stderr().write_all(line.as_bytes())?;
    let Some(list) = std::env::var_os(LIST_VARIABLE) else { return Ok(()) };
    OpenOptions::new().create(true).append(true).open(list)?.write_all(line.as_bytes())
}
