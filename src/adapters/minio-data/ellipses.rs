//! MinIO's ranges in arguments: `/disk{1...4}` stands for four directories.

use anyhow::{Context, Result, ensure};

/// The most names that a pattern may expand to, which is more disks than one machine has.
const NAMES_MAX: usize = 1024;

/// Expands the ranges in a pattern. A range keeps the leading zeros of its first number, as in `{01...12}`.
pub fn expand(pattern: &str) -> Result<Vec<String>> {
    let Some((before, (range, after))) =
        pattern.split_once('{').and_then(|(before, rest)| Some((before, rest.split_once('}')?)))
    else {
        return Ok(vec![pattern.to_owned()]);
    };
    let invalid = || format!("{pattern}: write a range with three dots, like {{1...4}}");
    let (first, last) = range.split_once("...").with_context(invalid)?;
    let width = if first.starts_with('0') { first.len() } else { 0 };
    let first: usize = first.parse().with_context(invalid)?;
    let last: usize = last.parse().with_context(invalid)?;
    ensure!(first <= last, invalid());
    let endings = expand(after)?;
    let count = (last - first).saturating_add(1).saturating_mul(endings.len());
    ensure!(count <= NAMES_MAX, "{pattern} stands for more than {NAMES_MAX} directories");
    let names = |number| endings.iter().map(move |ending| format!("{before}{number:0width$}{ending}"));
    Ok((first..=last).flat_map(names).collect())
}

#[cfg(test)]
mod tests {
    use super::expand;

    #[test]
    fn ranges() {
        assert_eq!(expand("/data").unwrap(), ["/data"]);
        assert_eq!(expand("/d{08...10}/m").unwrap(), ["/d08/m", "/d09/m", "/d10/m"]);
        assert_eq!(expand("/{1...2}/{9...10}").unwrap(), ["/1/9", "/1/10", "/2/9", "/2/10"]);
        for bad in ["/d{1..4}", "/d{4...1}", "/d{}", "/d{0...18446744073709551615}", "/{1...40}{1...40}"] {
            assert!(expand(bad).is_err(), "{bad}");
        }
    }
}
