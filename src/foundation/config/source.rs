//! Reads settings from `onggi.toml` and `ONGGI_*` variables, and detects unknown variables. All sources are converted
//! to pairs of key path and text, so that one parser handles them all. `config` decides precedence and parses the
//! values.

use std::fmt;
use std::path::{Path, PathBuf};

use onggi_formats::text;

use crate::edit_distance;
use crate::section::Key;

/// Read from the working directory, if it exists and no other file is named.
pub const DEFAULT_FILE: &str = "onggi.toml";

/// Variables that begin with `ONGGI_` but are not settings: secrets, and variables that the command line reads.
const OTHER_VARIABLES: [&str; 13] = [
    "ONGGI_CONFIG",
    "ONGGI_ENDPOINT",
    "ONGGI_CA",
    "ONGGI_DRIVE_HOME",
    "ONGGI_LANGUAGE",
    "ONGGI_ROOT_ACCESS_KEY",
    "ONGGI_ROOT_SECRET_KEY",
    "ONGGI_MASTER_KEY",
    "ONGGI_SETUP",
    "ONGGI_JOIN_TOKEN",
    "ONGGI_REGION_TOKEN",
    "ONGGI_NOTIFICATION_TOKEN",
    // The project's tests find the binary with this variable. Their other variables begin with `TESTS_PREFIX`.
    "ONGGI_BIN",
];
const TESTS_PREFIX: &str = "ONGGI_TEST_";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    File(PathBuf),
    Environment(String),
    Flag(String),
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Source::File(path) => write!(f, "in {}", path.display()),
            Source::Environment(variable) => write!(f, "from {variable}"),
            Source::Flag(flag) => write!(f, "from {flag}"),
        }
    }
}

/// A value for a setting that has not been parsed yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assignment {
    /// The path of the key, as returned by `Key::path`.
    pub path: String,
    pub text: String,
    pub source: Source,
}

/// Like `from_file_text`, but takes the file's bytes, and tolerates the encodings and typographic characters with which
/// editors save it.
pub fn from_file_bytes(path: &Path, bytes: &[u8]) -> Result<Vec<Assignment>, String> {
    let parse = |saved: &str| from_file_text(path, saved).or_else(|_| from_file_text(path, &text::straightened(saved)));
    match text::read(bytes) {
        Ok(saved) => parse(&saved),
        Err(reason) => {
            // The encoding of comments does not matter.
            let is_intact = |all: &Vec<Assignment>| {
                all.iter().all(|assignment| !assignment.text.contains(char::REPLACEMENT_CHARACTER))
            };
            let assignments = parse(&String::from_utf8_lossy(bytes)).ok().filter(is_intact);
            assignments.ok_or_else(|| format!("cannot read {}: {reason}", path.display()))
        }
    }
}

/// Returns all values of a configuration file, or a message if the text is not valid TOML or a value has a wrong type.
pub fn from_file_text(path: &Path, text: &str) -> Result<Vec<Assignment>, String> {
    let table: toml::Table = toml::from_str(text).map_err(|error| format!("{}: {error}", path.display()))?;
    let mut assignments = Vec::new();
    for (name, value) in table {
        match value {
            toml::Value::Table(section) => {
                for (key, value) in section {
                    assignments.push(assignment(path, format!("{name}.{key}"), &value)?);
                }
            }
            value => assignments.push(assignment(path, name, &value)?),
        }
    }
    Ok(assignments)
}

fn assignment(file: &Path, path: String, value: &toml::Value) -> Result<Assignment, String> {
    let text = scalar(value)
        .ok_or_else(|| format!("`{path}` in {}: expected a string, number, boolean or list", file.display()))?;
    Ok(Assignment { path: path.to_ascii_lowercase(), text, source: Source::File(file.to_path_buf()) })
}

fn scalar(value: &toml::Value) -> Option<String> {
    match value {
        toml::Value::String(text) => Some(text.clone()),
        toml::Value::Integer(number) => Some(number.to_string()),
        toml::Value::Boolean(flag) => Some(flag.to_string()),
        toml::Value::Array(items) => items.iter().map(scalar).collect::<Option<Vec<_>>>().map(|items| items.join(",")),
        toml::Value::Float(_) | toml::Value::Datetime(_) | toml::Value::Table(_) => None,
    }
}

/// Returns the values of all `ONGGI_<SECTION>_<KEY>` variables, and a message for each unknown variable.
pub fn from_variables(keys: &[Key], variables: &[(String, String)]) -> (Vec<Assignment>, Vec<String>) {
    let mut assignments = Vec::new();
    let mut problems = Vec::new();
    for (variable, text) in variables {
        let is_other = OTHER_VARIABLES.contains(&variable.as_str()) || variable.starts_with(TESTS_PREFIX);
        if !variable.starts_with("ONGGI_") || is_other {
            continue;
        }
        match keys.iter().find(|key| key.environment_variable() == *variable) {
            Some(key) => assignments.push(Assignment {
                path: key.path(),
                text: text.clone(),
                source: Source::Environment(variable.clone()),
            }),
            None if is_service_link(variable) => {}
            None => problems.push(format!("{variable}: unknown setting{}", nearest(keys, variable))),
        }
    }
    (assignments, problems)
}

/// Suggests the known variable that is most similar to an unknown one, or that only adds the section.
fn nearest(keys: &[Key], variable: &str) -> String {
    let known = || keys.iter().map(Key::environment_variable);
    let end = variable.trim_start_matches("ONGGI");
    let closest = known().map(|name| (edit_distance(&name, variable), name)).min();
    let same_end = known().find(|name| name.ends_with(end));
    match (closest, same_end) {
        (Some((distance, name)), _) if distance <= 3 => format!("; did you mean {name}?"),
        (_, Some(name)) => format!("; did you mean {name}?"),
        _ => "; see `onggi config-reference`, or unset the variable".into(),
    }
}

/// Returns whether Kubernetes may have set this variable, as it does in every container if a service is named `onggi`
/// or `onggi-…`.
fn is_service_link(variable: &str) -> bool {
    variable.ends_with("_SERVICE_HOST")
        || variable.contains("_SERVICE_PORT")
        || variable.ends_with("_PORT")
        || variable.contains("_PORT_")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_read_as_editors_save_it() {
        let read = |bytes: &[u8]| from_file_bytes(Path::new("onggi.toml"), bytes);
        let plain = read(b"[drive]\na = '7d'").unwrap();
        let utf16: Vec<u8> = "\u{feff}[Drive]\r\na\u{a0}= “7d”".encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(read(&utf16).unwrap(), plain);
        assert_eq!(read(b"# caf\xe9\n[drive]\na = '7d'").unwrap(), plain);
        assert!(read(b"[drive]\na = 'caf\xe9'").unwrap_err().contains("line 2 is not UTF-8"));
    }
}
