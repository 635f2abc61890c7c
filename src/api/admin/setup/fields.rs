//! The TOML of a setup document: entries that know their line, with the values of files and variables filled in.
//! Invariant: an error names the line and the key, and never a value, which may be a secret.

use anyhow::{Context, Result, anyhow, bail, ensure};
use onggi_formats::text::straightened;
use toml::de::{DeTable, DeValue};

/// A function that returns the text of `file:PATH` or `env:NAME`.
pub type Lookup<'a> = dyn FnMut(&str) -> Result<String> + 'a;

/// The nesting depth of fields. From the outside in, a document has kinds, names, fields and tags.
const FIELD_DEPTH: usize = 2;

pub struct Entry {
    pub name: String,
    line: usize,
    pub value: Value,
}

pub enum Value {
    Text(String),
    /// A number or a date.
    Unquoted(String),
    Bool(bool),
    List(Vec<String>),
    Table(Vec<Entry>),
    Other,
}

pub fn parse(text: &str, lookup: &mut Lookup<'_>) -> Result<Entry> {
    let normalized = straightened(text);
    let text =
        if DeTable::parse(text).is_err() && DeTable::parse(&normalized).is_ok() { normalized.as_str() } else { text };
    let line_ends: Vec<usize> = text.match_indices('\n').map(|(offset, _)| offset).collect();
    // The parser's own report is not used, because it quotes the line, which may contain a secret.
    let root = DeTable::parse(text).map_err(|error| {
        anyhow!("line {}: {}", line_of(&line_ends, error.span().map_or(0, |span| span.start)), error.message())
    })?;
    let value = Value::Table(entries(root.get_ref(), 0, &line_ends, lookup)?);
    Ok(Entry { name: String::new(), line: 1, value })
}

fn line_of(line_ends: &[usize], offset: usize) -> usize {
    line_ends.partition_point(|end| *end < offset) + 1
}

fn entries(table: &DeTable<'_>, depth: usize, line_ends: &[usize], lookup: &mut Lookup<'_>) -> Result<Vec<Entry>> {
    let mut all = Vec::new();
    for (key, value) in table.iter() {
        let name = key.get_ref().to_string();
        let line = line_of(line_ends, key.span().start);
        let value = match value.get_ref() {
            DeValue::String(text) => Value::Text(text.to_string()),
            DeValue::Integer(number) => Value::Unquoted(number.to_string()),
            DeValue::Datetime(date) => Value::Unquoted(date.to_string()),
            DeValue::Boolean(is_on) => Value::Bool(*is_on),
            DeValue::Array(items) => {
                let texts = items.iter().map(|item| item.get_ref().as_str().map(str::to_owned));
                texts.collect::<Option<Vec<String>>>().map_or(Value::Other, Value::List)
            }
            DeValue::Table(inner) if depth <= FIELD_DEPTH => {
                Value::Table(entries(inner, depth + 1, line_ends, lookup)?)
            }
            DeValue::Table(_) | DeValue::Float(_) => Value::Other,
        };
        let mut entry = Entry { name, line, value };
        if let Some(source) = entry.source()
            && depth == FIELD_DEPTH
        {
            let text = lookup(&source).with_context(|| entry.location())?;
            // Docker Compose passes an unset variable as an empty one, and an empty `prefix` would restrict nothing.
            ensure!(!text.trim().is_empty(), "{}: the file or variable is empty", entry.location());
            entry.value = Value::Text(text.trim_end_matches('\n').to_owned());
        }
        all.push(entry);
    }
    all.sort_by_key(|entry| entry.line);
    Ok(all)
}

impl Entry {
    pub fn location(&self) -> String {
        format!("line {}, `{}`", self.line, self.name.escape_debug())
    }

    /// Returns the source if the value is `{ file = "PATH" }` or `{ env = "NAME" }`. `tags` is exempt, because a tag
    /// may be named `file` or `env`.
    fn source(&self) -> Option<String> {
        let [Entry { name, value: Value::Text(text), .. }] = self.children() else { return None };
        (self.name != "tags" && matches!(name.as_str(), "file" | "env")).then(|| format!("{name}:{text}"))
    }

    pub fn children(&self) -> &[Entry] {
        match &self.value {
            Value::Table(entries) => entries,
            _ => &[],
        }
    }

    /// Fails unless this entry is a table whose keys are all in `known`, a list separated by spaces.
    pub fn check_keys(&self, known: &str) -> Result<()> {
        self.value.table().with_context(|| self.location())?;
        let is_unknown = |entry: &&Entry| !known.split(' ').any(|name| name == entry.name);
        let Some(unknown) = self.children().iter().find(is_unknown) else { return Ok(()) };
        let may_be_dotted = !self.name.is_empty() && matches!(unknown.value, Value::Table(_));
        let hint = if may_be_dotted { "; a name with dots needs quotes" } else { "" };
        bail!("{}: unknown key, expected one of: {}{hint}", unknown.location(), known.replace(' ', ", "))
    }

    pub fn get(&self, name: &str) -> Option<&Entry> {
        self.children().iter().find(|entry| entry.name == name)
    }

    pub fn read<T>(&self, name: &str, parse: fn(&Value) -> Result<T>) -> Result<Option<T>> {
        let Some(entry) = self.get(name) else { return Ok(None) };
        parse(&entry.value).map(Some).map_err(|error| entry.locate_error(error))
    }

    /// Adds the entry's line and key to an error.
    pub fn locate_error(&self, error: anyhow::Error) -> anyhow::Error {
        error.context(self.location())
    }
}

impl Value {
    pub fn text(&self) -> Result<String> {
        match self {
            Self::Text(text) => Ok(text.clone()),
            _ => bail!(r#"expected a text in quotes, {{ file = "PATH" }} or {{ env = "NAME" }}"#),
        }
    }

    /// Like `text`, but trimmed, and the quotes may be left out.
    pub fn trimmed_text(&self) -> Result<String> {
        match self {
            Self::Unquoted(text) => Ok(text.clone()),
            _ => Ok(self.text()?.trim().to_owned()),
        }
    }

    pub fn boolean(&self) -> Result<bool> {
        let Self::Bool(is_on) = self else { bail!("expected true or false, without quotes") };
        Ok(*is_on)
    }

    /// Returns a list of strings. An empty list is refused, because an empty list of buckets would mean all buckets.
    pub fn list(&self) -> Result<Vec<String>> {
        let Self::List(items) = self else { bail!(r#"expected a list of texts, like ["a", "b"]"#) };
        ensure!(!items.is_empty(), "the list is empty");
        Ok(items.clone())
    }

    pub fn table(&self) -> Result<&[Entry]> {
        let Self::Table(entries) = self else {
            bail!("expected a table, like [buckets.NAME] or {{ name = \"value\" }}")
        };
        Ok(entries)
    }
}
