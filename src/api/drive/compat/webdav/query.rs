//! Parses the bodies of SEARCH (RFC 5323, `basicsearch`, as Nextcloud reads it) and of Nextcloud's REPORT
//! `filter-files`, and evaluates them for an entry. Texts are compared without case, and times in seconds.
//!
//! Invariant: anything that is not understood is refused, because an ignored condition would find the wrong files.

use std::cmp::Ordering;
use std::ops::RangeInclusive;

use onggi_formats::http::timestamp::parse_http_date;
use onggi_services::drive::name;
use onggi_services::drive::search::fold;

use crate::compat::webdav::document::{DAV, Node};
use crate::compat::webdav::not_implemented;
use crate::compat::webdav::properties::{self, NEXTCLOUD, Name, OWNCLOUD};
use crate::error::{DriveError, Result};
use crate::text_form;

const CONDITIONS_MAX: usize = 128;
const ORDERS_MAX: usize = 3;
const LITERAL_BYTES_MAX: usize = 512;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Field {
    Name,
    MediaType,
    Owner,
    Modified,
    Created,
    Uploaded,
    Bytes,
    FileId,
    IsFavourite,
    IsFolder,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Value {
    Number(u64),
    /// Case-folded text.
    Text(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wildcard {
    Any,
    One,
    Literal(char),
}

#[derive(Debug)]
pub enum Condition {
    All(Vec<Condition>),
    Any(Vec<Condition>),
    Not(Box<Condition>),
    Compare(Field, RangeInclusive<Ordering>, Value),
    Like(Field, Vec<Wildcard>),
}

#[derive(Debug)]
pub struct Query {
    /// The properties to return. `None` means the default ones.
    pub names: Option<Vec<Name>>,
    /// The address to search, as it was written.
    pub scope: String,
    /// How many levels below the scope are searched.
    pub depth: usize,
    pub condition: Condition,
    /// The sort fields, each with whether it is descending.
    pub order: Vec<(Field, bool)>,
    pub skipped: usize,
    pub limit: Option<usize>,
}

fn unknown(node: &Node) -> DriveError {
    not_implemented(&format!("a search does not support `{}` at this place", node.name))
}

fn required<'n>(node: &'n Node, name: &str) -> Result<&'n Node> {
    node.child(name).ok_or_else(|| DriveError::invalid(format!("`{}` needs `{name}`", node.name)))
}

fn only_child(node: &Node) -> Result<&Node> {
    match &node.children[..] {
        [child] => Ok(child),
        _ => Err(DriveError::invalid(format!("`{}` needs exactly one element", node.name))),
    }
}

/// Refuses children that are not in `names`, and a second child of the same name.
fn check_children(node: &Node, names: &[&str]) -> Result<()> {
    for (index, child) in node.children.iter().enumerate() {
        if !names.contains(&child.name.as_str()) || node.children[..index].iter().any(|other| other.name == child.name)
        {
            return Err(unknown(child));
        }
    }
    if node.has_attribute("caseless", "no") { Err(not_implemented("a search always ignores case")) } else { Ok(()) }
}

fn named<'n>(node: &'n Node, name: &str) -> Option<&'n Node> {
    node.children.iter().find(|child| child.name == name)
}

impl Query {
    pub fn from_search(document: &[u8]) -> Result<Self> {
        let request = Node::parse(document, "searchrequest")?;
        check_children(&request, &["basicsearch"])?;
        let search = required(&request, "basicsearch")?;
        check_children(search, &["select", "from", "where", "orderby", "limit"])?;
        let select = required(search, "select")?;
        let from = required(search, "from")?;
        check_children(select, &["prop", "allprop"])?;
        check_children(from, &["scope"])?;
        let scope = required(from, "scope")?;
        check_children(scope, &["href", "depth"])?;
        let depth = match scope.child("depth").map(Node::text).as_deref().map(str::trim) {
            Some("0") => 0,
            Some("1") => 1,
            Some("infinity") | None => usize::MAX,
            Some(_) => return Err(DriveError::invalid("`depth` must be 0, 1 or infinity")),
        };
        let condition = match named(search, "where") {
            Some(clause) => Condition::parse(only_child(clause)?, &mut 0)?,
            None => Condition::All(Vec::new()),
        };
        let orders = named(search, "orderby").map_or(&[][..], |clause| &clause.children);
        if orders.len() > ORDERS_MAX {
            return Err(DriveError::invalid(format!("a search can have {ORDERS_MAX} orders")));
        }
        let order = orders.iter().map(order).collect::<Result<_>>()?;
        let (skipped, limit) = limits(search)?;
        let names = properties::names_in(select)?;
        let scope = required(scope, "href")?.text().trim().to_owned();
        Ok(Self { names, scope, depth, condition, order, skipped, limit })
    }

    /// Parses the body of a REPORT. `scope` is the address of the request.
    pub fn from_report(document: &[u8], scope: &str) -> Result<Self> {
        let report = Node::parse_any(document).ok_or_else(|| DriveError::invalid("the body is no well-formed XML"))?;
        if (report.namespace.as_str(), report.name.as_str()) != (OWNCLOUD, "filter-files") {
            return Err(not_implemented("the only report is `filter-files`"));
        }
        check_children(&report, &["prop", "filter-rules", "limit"])?;
        let rules = named(&report, "filter-rules").ok_or_else(|| DriveError::invalid("`filter-rules` is missing"))?;
        check_children(rules, &["favorite"])?;
        let condition = Condition::is(Field::IsFavourite, Field::IsFavourite.value(&only_child(rules)?.text())?);
        let names = properties::names_in(&report)?;
        let (skipped, limit) = limits(&report)?;
        Ok(Self { names, scope: scope.to_owned(), depth: usize::MAX, condition, order: Vec::new(), skipped, limit })
    }
}

fn order(node: &Node) -> Result<(Field, bool)> {
    check_children(node, &["prop", "ascending", "descending"])?;
    Ok((Field::from_prop(node)?, named(node, "descending").is_some()))
}

/// Returns how many results to skip, and the limit. As in Nextcloud, a limit of 0 means no limit.
fn limits(parent: &Node) -> Result<(usize, Option<usize>)> {
    let Some(limit) = named(parent, "limit") else { return Ok((0, None)) };
    check_children(limit, &["nresults", "firstresult"])?;
    let number = |name: &str| {
        let number = named(limit, name).map_or(Ok(0), |node| node.text().trim().parse::<usize>());
        number.map_err(|_| DriveError::invalid(format!("`{name}` must be a number")))
    };
    Ok((number("firstresult")?, Some(number("nresults")?).filter(|results| *results > 0)))
}

impl Field {
    /// Parses the field in the `prop` child of an element.
    fn from_prop(parent: &Node) -> Result<Self> {
        let property = only_child(required(parent, "prop")?)?;
        Ok(match (property.namespace.as_str(), property.name.as_str()) {
            (DAV, "displayname") => Self::Name,
            (DAV, "getcontenttype") => Self::MediaType,
            (DAV, "getlastmodified") => Self::Modified,
            (DAV, "creationdate") | (NEXTCLOUD, "creation_time") => Self::Created,
            (NEXTCLOUD, "upload_time") => Self::Uploaded,
            (DAV, "getcontentlength") | (OWNCLOUD, "size") => Self::Bytes,
            (OWNCLOUD, "fileid") => Self::FileId,
            (OWNCLOUD, "favorite") => Self::IsFavourite,
            (OWNCLOUD, "owner-id") => Self::Owner,
            _ => return Err(unknown(property)),
        })
    }

    fn value(self, literal: &str) -> Result<Value> {
        let trimmed = literal.trim();
        let number = match self {
            Self::Name | Self::MediaType | Self::Owner => return Ok(Value::Text(name::folded(literal))),
            Self::Modified | Self::Created | Self::Uploaded => seconds(trimmed),
            Self::Bytes | Self::FileId => trimmed.parse().ok(),
            Self::IsFavourite | Self::IsFolder => match trimmed {
                "1" | "yes" | "true" => Some(1),
                "0" | "no" | "false" => Some(0),
                _ => None,
            },
        };
        number.map(Value::Number).ok_or_else(|| DriveError::invalid(format!("`{trimmed}` does not fit its property")))
    }
}

/// Parses a date into seconds. iOS writes its earliest date in local mean time, whose offset has seconds.
fn seconds(text: &str) -> Option<u64> {
    let ms = text_form::parse_time(text).or_else(|| text_form::parse_time(text.rsplit_once(':')?.0));
    let ms = if text.len() > 19 || !text.contains(':') { ms } else { None };
    ms.map(|ms| ms / 1000).or_else(|| parse_http_date(text))
}

impl Condition {
    fn is(field: Field, value: Value) -> Self {
        Self::Compare(field, Ordering::Equal..=Ordering::Equal, value)
    }

    fn parse(node: &Node, count: &mut usize) -> Result<Self> {
        *count += 1;
        if *count > CONDITIONS_MAX {
            return Err(DriveError::invalid(format!("a search can have {CONDITIONS_MAX} conditions")));
        }
        let mut inner = || node.children.iter().map(|child| Self::parse(child, count)).collect::<Result<Vec<_>>>();
        let orderings = match (node.namespace.as_str(), node.name.as_str()) {
            (DAV, "and") => return inner().map(Self::All),
            (DAV, "or") => return inner().map(Self::Any),
            (DAV, "not") => return Ok(Self::Not(Box::new(Self::parse(only_child(node)?, count)?))),
            (DAV, "is-collection") => return Ok(Self::is(Field::IsFolder, Value::Number(1))),
            (DAV, "eq" | "like") => Ordering::Equal..=Ordering::Equal,
            (DAV, "lt") => Ordering::Less..=Ordering::Less,
            (DAV, "lte") => Ordering::Less..=Ordering::Equal,
            (DAV, "gt") => Ordering::Greater..=Ordering::Greater,
            (DAV, "gte") => Ordering::Equal..=Ordering::Greater,
            _ => return Err(unknown(node)),
        };
        check_children(node, &["prop", "literal"])?;
        let field = Field::from_prop(node)?;
        let literal = required(node, "literal")?.text();
        if literal.len() > LITERAL_BYTES_MAX {
            return Err(DriveError::invalid(format!("a literal can have {LITERAL_BYTES_MAX} bytes")));
        }
        match (node.is("like"), field.value(&literal)?) {
            (true, Value::Text(text)) => Ok(Self::Like(field, pattern(&fold(&text)))),
            (true, Value::Number(_)) => Err(not_implemented("`like` is only for texts")),
            (false, value) => Ok(Self::Compare(field, orderings, value)),
        }
    }

    pub fn holds(&self, value_of: &dyn Fn(Field) -> Value) -> bool {
        match self {
            Self::All(all) => all.iter().all(|condition| condition.holds(value_of)),
            Self::Any(any) => any.iter().any(|condition| condition.holds(value_of)),
            Self::Not(other) => !other.holds(value_of),
            Self::Compare(field, orderings, value) => orderings.contains(&value_of(*field).cmp(value)),
            Self::Like(field, pattern) => {
                matches!(value_of(*field), Value::Text(text) if is_like(&fold(&text), pattern))
            }
        }
    }

    /// Returns the number that a field must equal in every match, if the condition states it directly.
    pub fn required_value(&self, wanted: Field) -> Option<u64> {
        match self {
            Self::All(all) => all.iter().find_map(|condition| condition.required_value(wanted)),
            Self::Compare(field, orderings, Value::Number(number)) => {
                (*field == wanted && *orderings == (Ordering::Equal..=Ordering::Equal)).then_some(*number)
            }
            _ => None,
        }
    }

    pub fn reads(&self, wanted: Field) -> bool {
        match self {
            Self::All(inner) | Self::Any(inner) => inner.iter().any(|condition| condition.reads(wanted)),
            Self::Not(other) => other.reads(wanted),
            Self::Compare(field, ..) | Self::Like(field, _) => *field == wanted,
        }
    }
}

fn pattern(text: &str) -> Vec<Wildcard> {
    let mut pattern = Vec::new();
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        pattern.push(match character {
            '%' => Wildcard::Any,
            '_' => Wildcard::One,
            '\\' => Wildcard::Literal(characters.next().unwrap_or('\\')),
            other => Wildcard::Literal(other),
        });
    }
    pattern
}

/// Returns whether the text matches a `like` pattern. It backtracks only to the last `%`, so the time is at most the
/// product of the lengths.
fn is_like(text: &str, pattern: &[Wildcard]) -> bool {
    let text: Vec<char> = text.chars().collect();
    let mut index = 0;
    let mut next = 0;
    let mut last_any = None;
    while index < text.len() {
        match (pattern.get(next).copied(), last_any) {
            (Some(Wildcard::Any), _) => (last_any, next) = (Some((index, next + 1)), next + 1),
            (Some(wildcard), _) if wildcard == Wildcard::One || wildcard == Wildcard::Literal(text[index]) => {
                (index, next) = (index + 1, next + 1)
            }
            (_, Some((from, after))) => (index, next, last_any) = (from + 1, after, Some((from + 1, after))),
            (_, None) => return false,
        }
    }
    pattern[next..].iter().all(|rest| *rest == Wildcard::Any)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether the condition matches `Sea_1.png` of 2001-09-09, or else the status of the error.
    fn finds(condition: &str) -> String {
        let from = "<select><allprop/></select><from><scope><href>/files/ana</href></scope></from>";
        let search = format!("<basicsearch>{from}<where>{condition}</where></basicsearch>");
        let value_of = |field: Field| match field {
            Field::Name => Value::Text("sea_1.png".to_owned()),
            Field::Modified => Value::Number(1_000_000_000),
            _ => Value::Number(0),
        };
        match Query::from_search(format!("<searchrequest xmlns='DAV:'>{search}</searchrequest>").as_bytes()) {
            Ok(query) => query.condition.holds(&value_of).to_string(),
            Err(error) => error.status.as_str().to_owned(),
        }
    }

    #[test]
    fn conditions_hold_or_are_refused() {
        for (operator, property, literal, expected) in [
            ("like", "displayname", "%EA%", "true"),
            ("like", "displayname", "s_a\\_1%%", "true"),
            ("like", "displayname", "s\\_a%", "false"),
            ("like", "displayname", "%.pn", "false"),
            ("gt", "getlastmodified", "1000000000", "false"),
            ("gte", "getlastmodified", "2001-09-09T10:46:40+09:00", "true"),
            ("gt", "getlastmodified", "0001-01-01T00:53:28+00:53:28", "true"),
            ("lt", "getlastmodified", "2001-09-09T01:46:41Z", "true"),
            ("lt", "getlastmodified", "12:30", "400"),
            ("like", "getcontentlength", "1", "501"),
            ("eq", "getetag", "a", "501"),
            ("contains", "displayname", "a", "501"),
        ] {
            let condition = format!("<{operator}><prop><{property}/></prop><literal>{literal}</literal></{operator}>");
            assert_eq!(finds(&condition), expected, "{condition}");
        }
        assert_eq!(finds("<or><is-collection/><not><is-collection/></not></or>"), "true");
        assert_eq!(finds("<and><is-collection/><not><is-collection/></not></and>"), "false");
        assert_eq!(finds("<eq caseless='no'><prop><displayname/></prop><literal>a</literal></eq>"), "501");
        assert_eq!(finds(&format!("<or>{}</or>", "<is-collection/>".repeat(CONDITIONS_MAX))), "400");
    }
}
