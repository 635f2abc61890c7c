//! Parses and evaluates the query of Google's `files.list`, as far as a drive supports it (Google, "Search query terms
//! and operators"). An unsupported term is refused, because ignoring it would return too many files.

use std::cmp::Ordering;

use onggi_services::drive::name;
use onggi_services::drive::search::fold;
use serde::{Deserialize, Serialize};

use crate::compat::google::google_metadata::{FOLDER_TYPE, GoogleFile};
use crate::text_form;

/// Limit for nested terms.
const DEPTH_MAX: usize = 20;

/// Limit for terms, because every term is evaluated for every file.
const TERMS_MAX: usize = 256;

/// A parsed query. `None` matches everything.
#[derive(Debug, PartialEq, Eq)]
pub struct FileQuery {
    pub parent: Option<String>,
    pub trashed: Option<bool>,
    /// The conditions to evaluate for each file.
    rest: Condition,
}

#[derive(Debug, PartialEq, Eq)]
enum Condition {
    Parent(String),
    Trashed(bool),
    /// Names are case-folded.
    Text(TextField, TextOperator, String),
    /// The time is formatted like the times of files, so that they can be compared as text.
    Time(TimeField, TimeOperator, String),
    Not(Box<Self>),
    Any(Vec<Self>),
    All(Vec<Self>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TextField {
    Name,
    MimeType,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TextOperator {
    Equals,
    Contains,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TimeField {
    Created,
    Modified,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TimeOperator {
    Equals,
    Before,
    After,
}

impl FileQuery {
    /// Parses a query. The error is the part of the text that is not supported.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut parser = Parser { rest: text.trim(), depth: 0, terms: 0 };
        let whole = if parser.rest.is_empty() { Condition::All(Vec::new()) } else { parser.parse_or()? };
        if !parser.rest.trim_start().is_empty() {
            return Err(parser.rest.to_owned());
        }
        let mut query = Self { parent: None, trashed: None, rest: Condition::All(Vec::new()) };
        let mut rest = Vec::new();
        query.add_condition(whole, &mut rest)?;
        query.rest = Condition::All(rest);
        Ok(query)
    }

    pub fn is_met(&self, file: &GoogleFile) -> bool {
        self.rest.is_met(file, &name::folded(&file.name))
    }

    /// Moves `parents` and `trashed` into their own fields, and the other conditions into `rest`. These two decide what
    /// is listed, so they must apply to all files and cannot be alternatives.
    fn add_condition(&mut self, condition: Condition, rest: &mut Vec<Condition>) -> Result<(), String> {
        match condition {
            Condition::All(all) => all.into_iter().try_for_each(|one| self.add_condition(one, rest)),
            Condition::Parent(parent) => set(&mut self.parent, parent, "two different parents"),
            Condition::Trashed(trashed) => set(&mut self.trashed, trashed, "`trashed` both true and false"),
            other if other.selects_location() => Err("`parents` or `trashed` within `or` or `not`".to_owned()),
            other => {
                rest.push(other);
                Ok(())
            }
        }
    }
}

fn set<T: PartialEq>(field: &mut Option<T>, value: T, contradiction: &str) -> Result<(), String> {
    let is_other = field.as_ref().is_some_and(|existing| *existing != value);
    *field = Some(value);
    if is_other { Err(contradiction.to_owned()) } else { Ok(()) }
}

impl Condition {
    fn selects_location(&self) -> bool {
        match self {
            Self::Parent(_) | Self::Trashed(_) => true,
            Self::Text(..) | Self::Time(..) => false,
            Self::Not(condition) => condition.selects_location(),
            Self::Any(alternatives) | Self::All(alternatives) => alternatives.iter().any(Self::selects_location),
        }
    }

    fn is_met(&self, file: &GoogleFile, folded_name: &str) -> bool {
        match self {
            // These decide what is listed, so all files match.
            Self::Parent(_) | Self::Trashed(_) => true,
            Self::Text(TextField::Name, TextOperator::Equals, text) => text == folded_name,
            Self::Text(TextField::Name, TextOperator::Contains, text) => fold(folded_name).contains(&fold(text)),
            Self::Text(TextField::MimeType, TextOperator::Equals, text) => *text == file.mime_type,
            Self::Text(TextField::MimeType, TextOperator::Contains, text) => file.mime_type.contains(text.as_str()),
            Self::Time(field, operator, time) => {
                // A folder has no modification time: its creation time counts.
                let modified = if *field == TimeField::Modified { file.modified_time.as_ref() } else { None };
                let file_time = modified.unwrap_or(&file.created_time);
                match operator {
                    TimeOperator::Equals => file_time == time,
                    TimeOperator::Before => file_time < time,
                    TimeOperator::After => file_time > time,
                }
            }
            Self::Not(condition) => !condition.is_met(file, folded_name),
            Self::Any(alternatives) => alternatives.iter().any(|condition| condition.is_met(file, folded_name)),
            Self::All(all) => all.iter().all(|condition| condition.is_met(file, folded_name)),
        }
    }

    fn negated_if(self, is_negated: bool) -> Self {
        if is_negated { Self::Not(Box::new(self)) } else { self }
    }
}

/// A recursive-descent parser for queries. `and` binds tighter than `or`.
struct Parser<'t> {
    rest: &'t str,
    depth: usize,
    terms: usize,
}

impl<'t> Parser<'t> {
    fn parse_or(&mut self) -> Result<Condition, String> {
        let mut alternatives = vec![self.parse_and()?];
        while self.eat_word("or") {
            alternatives.push(self.parse_and()?);
        }
        Ok(if alternatives.len() == 1 { alternatives.remove(0) } else { Condition::Any(alternatives) })
    }

    fn parse_and(&mut self) -> Result<Condition, String> {
        let mut all = vec![self.parse_unary()?];
        while self.eat_word("and") {
            all.push(self.parse_unary()?);
        }
        Ok(if all.len() == 1 { all.remove(0) } else { Condition::All(all) })
    }

    fn parse_unary(&mut self) -> Result<Condition, String> {
        self.rest = self.rest.trim_start();
        let not_understood = self.rest;
        if self.depth == DEPTH_MAX {
            return Err(not_understood.to_owned());
        }
        self.depth += 1;
        let condition = if self.eat_word("not") {
            Condition::Not(Box::new(self.parse_unary()?))
        } else if let Some(inside) = self.rest.strip_prefix('(') {
            self.rest = inside;
            let inside = self.parse_or()?;
            self.rest = self.rest.trim_start().strip_prefix(')').ok_or_else(|| not_understood.to_owned())?;
            inside
        } else {
            self.term().ok_or_else(|| not_understood.to_owned())?
        };
        self.depth -= 1;
        Ok(condition)
    }

    fn term(&mut self) -> Option<Condition> {
        self.terms += 1;
        if self.terms > TERMS_MAX {
            return None;
        }
        if self.rest.starts_with('\'') {
            let parent = self.quoted()?;
            return (self.eat_word("in") && self.eat_word("parents")).then_some(Condition::Parent(parent));
        }
        let name = self.word();
        let operator = self.operator()?;
        let is_negated = operator == "!=";
        if name == "trashed" {
            let value = match self.word() {
                "true" => true,
                "false" => false,
                _ => return None,
            };
            return matches!(operator, "=" | "!=").then_some(Condition::Trashed(value != is_negated));
        }
        let value = self.quoted()?;
        let field = match name {
            "name" => TextField::Name,
            "mimeType" => TextField::MimeType,
            "modifiedTime" => return time(TimeField::Modified, operator, &value),
            "createdTime" => return time(TimeField::Created, operator, &value),
            _ => return None,
        };
        let text_operator = match operator {
            "=" | "!=" => TextOperator::Equals,
            "contains" => TextOperator::Contains,
            _ => return None,
        };
        let value = if field == TextField::Name { name::folded(&value) } else { value };
        Some(Condition::Text(field, text_operator, value).negated_if(is_negated))
    }

    fn eat_word(&mut self, word: &str) -> bool {
        let rest = self.rest.trim_start().strip_prefix(word);
        let rest = rest.filter(|rest| !rest.starts_with(|c: char| c.is_ascii_alphanumeric()));
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn word(&mut self) -> &'t str {
        let text = self.rest.trim_start();
        let (word, rest) = text.split_at(text.find(|c: char| !c.is_ascii_alphanumeric()).unwrap_or(text.len()));
        self.rest = rest;
        word
    }

    fn operator(&mut self) -> Option<&'static str> {
        let text = self.rest.trim_start();
        let operators = ["!=", "<=", ">=", "=", "<", ">", "contains"];
        let operator = operators.into_iter().find(|operator| text.starts_with(operator))?;
        self.rest = &text[operator.len()..];
        Some(operator)
    }

    /// Parses a quoted string, such as `'Valentine\'s Day'`.
    fn quoted(&mut self) -> Option<String> {
        let inner = self.rest.trim_start().strip_prefix('\'')?;
        let mut value = String::new();
        let mut chars = inner.char_indices();
        while let Some((at, c)) = chars.next() {
            match c {
                '\'' => {
                    self.rest = &inner[at + 1..];
                    return Some(value);
                }
                '\\' => value.push(chars.next()?.1),
                c => value.push(c),
            }
        }
        None
    }
}

/// Parses a comparison with a time in RFC 3339. A time without a time zone is UTC.
fn time(field: TimeField, operator: &str, value: &str) -> Option<Condition> {
    let time_ms = text_form::parse_time(value).or_else(|| text_form::parse_time(&format!("{value}Z")))?;
    let (operator, is_negated) = match operator {
        "=" => (TimeOperator::Equals, false),
        "!=" => (TimeOperator::Equals, true),
        "<" => (TimeOperator::Before, false),
        ">=" => (TimeOperator::Before, true),
        ">" => (TimeOperator::After, false),
        "<=" => (TimeOperator::After, true),
        _ => return None,
    };
    Some(Condition::Time(field, operator, text_form::time(time_ms)).negated_if(is_negated))
}

// The order of `files.list` (`orderBy`): every page sorts all files, and begins after the last file of the previous
// page.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Field {
    /// Folders come first.
    Folder,
    Name,
    Created,
    Modified,
    Size,
}

/// Sort fields, and whether each is descending. The first is the most significant.
#[derive(Debug, PartialEq, Eq)]
pub struct Order(Vec<(Field, bool)>);

/// The sort key of a file. It also marks the end of a page.
#[derive(Debug, Deserialize, PartialEq, Eq, Serialize)]
pub struct FileSortKey {
    keys: Vec<String>,
    id: String,
}

impl Order {
    /// Parses `folder,modifiedTime desc,name`. The error is the key that is not supported.
    pub fn parse(text: &str) -> Result<Self, String> {
        let keys = text.split(',').map(|key| {
            let (field, direction) = key.trim().split_once(' ').unwrap_or((key.trim(), ""));
            let is_descending = match direction.trim() {
                "" => false,
                "desc" => true,
                _ => return Err(key.to_owned()),
            };
            let field = match field {
                "folder" => Field::Folder,
                "name" => Field::Name,
                "createdTime" => Field::Created,
                "modifiedTime" | "modifiedByMeTime" => Field::Modified,
                "quotaBytesUsed" => Field::Size,
                _ => return Err(key.to_owned()),
            };
            Ok((field, is_descending))
        });
        keys.collect::<Result<_, _>>().map(Self)
    }

    /// The page of `limit` files after `after`, and where it ends if there are more.
    pub fn page(
        &self,
        files: Vec<GoogleFile>,
        after: Option<&FileSortKey>,
        limit: usize,
    ) -> (Vec<GoogleFile>, Option<FileSortKey>) {
        let mut keyed: Vec<(FileSortKey, GoogleFile)> =
            files.into_iter().map(|file| (self.sort_key(&file), file)).collect();
        keyed.retain(|(key, _)| after.is_none_or(|after| self.compare(key, after).is_gt()));
        keyed.sort_by(|(one, _), (other, _)| self.compare(one, other));
        let has_more = keyed.len() > limit;
        keyed.truncate(limit);
        let (keys, files): (Vec<FileSortKey>, Vec<GoogleFile>) = keyed.into_iter().unzip();
        (files, if has_more { keys.into_iter().last() } else { None })
    }

    /// Returns a file's sort key. Its parts are formatted so that they can be compared as text.
    fn sort_key(&self, file: &GoogleFile) -> FileSortKey {
        let key = |(field, _): &(Field, bool)| match field {
            Field::Folder => u8::from(file.mime_type != FOLDER_TYPE).to_string(),
            Field::Name => name::folded(&file.name),
            Field::Created => file.created_time.clone(),
            Field::Modified => file.modified_time.as_ref().unwrap_or(&file.created_time).clone(),
            Field::Size => format!("{:0>20}", file.size.as_deref().unwrap_or("")),
        };
        FileSortKey { keys: self.0.iter().map(key).collect(), id: file.id.clone() }
    }

    fn compare(&self, one: &FileSortKey, other: &FileSortKey) -> Ordering {
        let keys = self.0.iter().zip(one.keys.iter().zip(&other.keys));
        let by_keys =
            keys.map(|((_, is_descending), (one, other))| if *is_descending { other.cmp(one) } else { one.cmp(other) });
        by_keys.fold(Ordering::Equal, Ordering::then).then_with(|| one.id.cmp(&other.id))
    }
}

#[cfg(test)]
mod tests {
    use onggi_cluster::id::EntryId;
    use onggi_cluster::metadata::tree::{EntryKind, EntryRecord, FolderRecord};

    use crate::compat::google::google_metadata::GoogleFile;
    use crate::compat::google::query::{FileQuery, Order, TERMS_MAX};
    use onggi_services::drive::entries::Entry;

    /// Returns whether the query matches a folder at `path` that was created on 2026-01-01.
    fn is_met(query: &str, path: &str) -> bool {
        let kind = EntryKind::Folder(FolderRecord::default());
        let record = EntryRecord { id: EntryId(7), created_ms: 1_767_225_600_000, changed_seq: 1, kind };
        let file = GoogleFile::in_drive(None, &Entry { path: path.into(), record }, None);
        FileQuery::parse(query).unwrap_or_else(|term| panic!("{query}: {term}")).is_met(&file)
    }

    #[test]
    fn the_search_scope_is_separated_from_the_per_file_filter() {
        let query = FileQuery::parse(r"'root' in parents and (name = 'a' and trashed=false)").unwrap();
        assert_eq!((query.parent.as_deref(), query.trashed), (Some("root"), Some(false)));
        let everything = FileQuery::parse(" ").unwrap();
        assert_eq!((everything.parent, everything.trashed), (None, None));
        assert_eq!(FileQuery::parse("trashed != true").unwrap().trashed, Some(false));
    }

    #[test]
    fn queries_of_real_clients_are_parsed() {
        for (query, expected) in [
            ("", true),
            (r"name = 'Valentine\'s Day'", true),
            ("name != 'other' and name contains 'valentine' and name contains 'DAY'", true),
            ("name contains 'other' and name contains 'Day'", false),
            ("not name contains 'other'", true),
            ("mimeType = 'application/vnd.google-apps.folder'", true),
            ("mimeType contains 'image/' or mimeType contains 'video/'", false),
            ("(mimeType contains 'image/' or mimeType contains 'folder') and not name = 'x'", true),
            ("name = 'x' and name = 'y' or name contains 'Day'", true),
            ("name = 'x' and (name = 'y' or name contains 'Day')", false),
            ("modifiedTime > '2025-12-31T12:00:00'", true),
            ("modifiedTime > '2026-01-01T01:00:00+01:00'", false),
            ("modifiedTime >= '2026-01-01T01:00:00+01:00' and createdTime <= '2026-01-01T00:00:00Z'", true),
            ("createdTime < '2026-01-01T00:00:00Z' or createdTime != '2026-01-01T00:00:00Z'", false),
        ] {
            assert_eq!(is_met(query, "/Valentine's Day"), expected, "{query}");
        }
    }

    #[test]
    fn unsupported_queries_are_reported() {
        let deep = format!("{}name = 'x'{}", "(".repeat(100_000), ")".repeat(100_000));
        for bad in [
            "fullText contains 'x'",
            "name = 'x",
            "name = 'x' name = 'y'",
            "name = 'x' and",
            "name < 'x'",
            "(name = 'x'",
            "trashed = maybe",
            "trashed contains true",
            "trashed = true and trashed = false",
            "'a' in b",
            "'a' in parents or 'b' in parents",
            "not trashed = true",
            "modifiedTime > 'yesterday'",
            &deep,
            &"not ".repeat(100_000),
            &vec!["name = 'x'"; TERMS_MAX + 1].join(" or "),
        ] {
            assert!(FileQuery::parse(bad).is_err(), "{}", &bad[..bad.len().min(50)]);
        }
    }

    fn folders() -> Vec<GoogleFile> {
        let made = [("b", 3), ("A", 1), ("c", 3), ("d", 2)];
        let folder = |(id, (name, created)): (usize, (&str, u64))| {
            let kind = EntryKind::Folder(FolderRecord::default());
            let record = EntryRecord { id: EntryId(id as u64), created_ms: created * 1000, changed_seq: 1, kind };
            GoogleFile::in_drive(None, &Entry { path: format!("/{name}"), record }, None)
        };
        made.into_iter().enumerate().map(folder).collect()
    }

    fn ordered(by: &str, limit: usize) -> String {
        let order = Order::parse(by).unwrap();
        let mut after = None;
        let mut names = Vec::new();
        loop {
            let (files, next) = order.page(folders(), after.as_ref(), limit);
            names.extend(files.into_iter().map(|file| file.name));
            after = next;
            if after.is_none() {
                return names.concat();
            }
        }
    }

    #[test]
    fn pages_of_any_size_give_the_same_order() {
        for limit in 1..5 {
            assert_eq!(ordered("name", limit), "Abcd");
            assert_eq!(ordered("folder,name desc", limit), "dcbA");
            assert_eq!(ordered("createdTime desc, name", limit), "bcdA");
            assert_eq!(ordered("quotaBytesUsed", limit), "bAcd");
        }
        for bad in ["", "colour", "name up", "name,,folder"] {
            assert!(Order::parse(bad).is_err(), "{bad}");
        }
    }
}
