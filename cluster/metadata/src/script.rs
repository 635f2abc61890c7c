//! Script: a test as text, with one step per line, and its result below.

use std::fmt::Write as _;

use expect_test::Expect;

pub(super) fn check(script: &str, expected: Expect, mut run: impl FnMut(&str) -> String) {
    let mut out = String::new();
    for line in script.lines().map(str::trim).filter(|line| !line.is_empty()) {
        writeln!(out, "{line}").unwrap();
        for result in run(line).lines() {
            writeln!(out, "    {result}").unwrap();
        }
    }
    expected.assert_eq(&out);
}
