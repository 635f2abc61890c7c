//! The YAML file of `minio server --config`. It has a few scalars and lists of directories, so this module reads that
//! much of YAML, and refuses the rest.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};

use crate::operator::subsystems::unquoted;
use crate::start::flags::NO_FTP;

#[derive(Default)]
pub struct ConfigFile {
    pub address: Option<String>,
    pub console_address: Option<String>,
    pub certs_dir: Option<PathBuf>,
    pub directories: Vec<String>,
    /// Root's credentials, as the variables that they stand for.
    pub variables: Vec<(String, String)>,
}

impl ConfigFile {
    pub fn read(path: &Path) -> Result<Self> {
        let context = || format!("--config {}", path.display());
        let bytes = std::fs::read(path).with_context(context)?;
        Self::parse(&onggi_formats::text::read(&bytes).with_context(context)?).with_context(context)
    }

    fn parse(text: &str) -> Result<Self> {
        let mut file = Self::default();
        let mut section = "";
        for (index, line) in text.lines().enumerate() {
            let line = without_comment(line).trim_end();
            if !line.is_empty() && line != "---" {
                file.add(line, &mut section).with_context(|| format!("line {}", index + 1))?;
            }
        }
        Ok(file)
    }

    fn add<'a>(&mut self, line: &'a str, section: &mut &'a str) -> Result<()> {
        let mut value = line.trim_start_matches([' ', '-']);
        if value.len() == line.len() && !line.starts_with(']') {
            let (key, rest) = line.split_once(':').context("expected `KEY: VALUE`")?;
            *section = key;
            value = rest.trim();
        } else {
            ensure!(["pools", "options"].contains(&*section), "a value must be on the line of its key");
        }
        ensure!(!value.starts_with(['&', '*', '!', '|', '>', '{']), "write plain keys, values and lists");
        match *section {
            "pools" if value.starts_with("set-drive-count:") => {}
            "pools" => {
                let items = value.strip_prefix("args:").unwrap_or(value).split(',');
                let items = items.map(|item| unquoted(item.trim_matches([' ', '[', ']'])));
                self.directories.extend(items.filter(|item| !item.is_empty()).map(str::to_owned));
            }
            "options" => {
                let has_address = value.strip_prefix("address:").is_some_and(|rest| !unquoted(rest.trim()).is_empty());
                ensure!(!has_address && !value.contains('{'), "FTP and SFTP are not read from this file. {NO_FTP}");
            }
            _ if unquoted(value).is_empty() => {}
            "version" => ensure!(["v1", "v2"].contains(&unquoted(value)), "the version must be v1 or v2"),
            "address" => self.address = Some(scalar(value)?),
            "console-address" => self.console_address = Some(scalar(value)?),
            "certs-dir" => self.certs_dir = Some(scalar(value)?.into()),
            "rootUser" => self.variables.push(("MINIO_ROOT_USER".to_owned(), scalar(value)?)),
            "rootPassword" => self.variables.push(("MINIO_ROOT_PASSWORD".to_owned(), scalar(value)?)),
            _ => bail!("the key is unknown"),
        }
        Ok(())
    }
}

fn scalar(text: &str) -> Result<String> {
    if text.starts_with('"') {
        // The parser's error is dropped, because it could quote a password.
        return serde_json::from_str(text).ok().context("write this value in single quotes");
    }
    Ok(if text.starts_with('\'') { unquoted(text).replace("''", "'") } else { text.to_owned() })
}

fn without_comment(line: &str) -> &str {
    let mut quote = None;
    let mut previous = ' ';
    for (at, letter) in line.char_indices() {
        match (quote, letter) {
            (None, '#') if previous.is_whitespace() => return &line[..at],
            (None, '"' | '\'') if " [,'".contains(previous) => quote = Some(letter),
            (Some(open), _) if open == letter && !(open == '"' && previous == '\\') => quote = None,
            _ => {}
        }
        previous = letter;
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_versions_are_read_and_ftp_is_refused() {
        let first = "version: v1\nrootPassword: 'a #b' # why\npools:\n  -\n    - /d{1...4}\n  - [\"/e\", /f]\n";
        let second = "version: v2\npools:\n- args:\n  - \"/d{1...4}\"\n  set-drive-count: 4\n- args: [/e, /f]\n";
        for text in [first, second] {
            assert_eq!(ConfigFile::parse(text).unwrap().directories, ["/d{1...4}", "/e", "/f"]);
        }
        assert_eq!(ConfigFile::parse(first).unwrap().variables[0].1, "a #b");
        assert!(ConfigFile::parse("options:\n  ftp:\n    address: ':8021'\n").is_err());
    }
}
