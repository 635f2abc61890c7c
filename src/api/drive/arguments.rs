//! Arguments of the compatible APIs (Dropbox, Google Drive, tus). Each API has a table, `arguments.toml` beside its
//! operations, of all arguments that its clients can send and how they are treated.
//! Invariant: no argument is silently dropped. It is refused unless the table says that it is read or makes no
//! difference.

use std::collections::BTreeMap;

use http::{HeaderMap, HeaderValue, StatusCode, Uri};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use crate::error::{DriveError, Result};

/// The most characters of an unknown name that an error message repeats.
const SHOWN_CHARS_MAX: usize = 60;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Arguments {
    /// The argument type of each route.
    #[serde(default)]
    routes: BTreeMap<String, String>,
    types: BTreeMap<String, BTreeMap<String, Treatment>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Treatment {
    Read,
    /// The argument is read, and is an object, or a list of objects, of this argument type.
    Of(String),
    /// Accepted only with these values, which ask for what is done anyway.
    Only(Vec<Value>),
    /// The argument is ignored. The text says why that is harmless.
    Harmless(String),
    Refused,
}

impl Arguments {
    /// Parses a table. Panics if it is invalid, because it is part of the source and a test parses it.
    pub fn new(table: &str) -> Self {
        toml::from_str(table).unwrap_or_else(|error| panic!("invalid table of arguments: {error}"))
    }

    /// Checks and deserializes the arguments of a route. `T` must have the fields that the table marks as `read`.
    pub fn parse_for_route<T: DeserializeOwned>(&self, route: &str, arguments: Value) -> Result<T> {
        // A route that is not in the table takes no arguments.
        let kind = self.routes.get(route).map(String::as_str);
        self.parse_for_types(kind.as_slice(), arguments)
    }

    pub fn parse_for_types<T: DeserializeOwned>(&self, types: &[&str], mut arguments: Value) -> Result<T> {
        if let Value::Object(fields) = &mut arguments {
            self.check(types, fields)?;
        }
        serde_json::from_value(arguments)
            .map_err(|error| DriveError::invalid(format!("the JSON is not as expected: {error}")))
    }

    /// Checks a query, whose values are parsed separately.
    pub fn check_query(&self, types: &[&str], uri: &Uri) -> Result<()> {
        let pairs = form_urlencoded::parse(uri.query().unwrap_or("").as_bytes());
        let mut fields = pairs.map(|(name, value)| (name.into_owned(), Value::String(value.into_owned()))).collect();
        self.check(types, &mut fields)
    }

    /// Checks the headers that begin with one of `prefixes`. Their values are parsed separately.
    pub fn check_headers(&self, kind: &str, prefixes: &[&str], headers: &HeaderMap) -> Result<()> {
        let named = headers.iter().filter(|(name, _)| prefixes.iter().any(|prefix| name.as_str().starts_with(prefix)));
        let text = |value: &HeaderValue| Value::String(String::from_utf8_lossy(value.as_bytes()).into_owned());
        let mut fields = named.map(|(name, value)| (name.as_str().to_owned(), text(value))).collect();
        self.check(&[kind], &mut fields)
    }

    /// Refuses unsupported arguments, and removes those that are not read.
    fn check(&self, types: &[&str], fields: &mut Map<String, Value>) -> Result<()> {
        let names: Vec<String> = fields.keys().cloned().collect();
        for name in names {
            let Some(value) = fields.get_mut(&name) else { continue };
            match types.iter().find_map(|kind| self.types.get(*kind)?.get(&name)) {
                Some(Treatment::Read) => continue,
                Some(Treatment::Of(kind)) => {
                    self.check_inside(kind, value)?;
                    continue;
                }
                Some(Treatment::Harmless(reason)) => tracing::trace!(name, reason, "ignored an argument"),
                None => return Err(DriveError::invalid(format!("unknown argument `{}`", escape_name(&name)))),
                Some(_) if value.is_null() => {}
                Some(Treatment::Only(values)) if values.contains(bare(value)) => {}
                Some(Treatment::Only(values)) => {
                    let values: Vec<String> = values.iter().map(Value::to_string).collect();
                    return Err(not_implemented(&format!("`{name}` can only be {}", values.join(" or "))));
                }
                Some(Treatment::Refused) => return Err(not_implemented(&format!("`{name}` is not supported"))),
            }
            fields.remove(&name);
        }
        Ok(())
    }

    fn check_inside(&self, kind: &str, value: &mut Value) -> Result<()> {
        match value {
            Value::Object(fields) => self.check(&[kind], fields),
            Value::Array(items) => items.iter_mut().try_for_each(|item| self.check_inside(kind, item)),
            _ => Ok(()),
        }
    }
}

fn not_implemented(problem: &str) -> DriveError {
    let message = format!("{problem}: see docs/files/clients.md");
    DriveError::new(StatusCode::NOT_IMPLEMENTED, "not_implemented", message)
}

/// Unwraps a bare tag: `{".tag": "active"}` is `"active"`.
fn bare(value: &Value) -> &Value {
    value.get(".tag").unwrap_or(value)
}

fn escape_name(name: &str) -> String {
    name.chars().take(SHOWN_CHARS_MAX).flat_map(char::escape_debug).collect()
}

/// Helpers for tests that compare a table with the structs that read the arguments.
#[cfg(test)]
pub mod compare {
    use serde::de::value::Error;
    use serde::de::{Deserializer, Error as _, Visitor};
    use serde::forward_to_deserialize_any;

    use std::result::Result;

    use crate::arguments::{Arguments, DeserializeOwned, Treatment};

    /// The names of the fields that a struct reads.
    pub fn fields<T: DeserializeOwned>() -> Vec<&'static str> {
        let mut fields = Vec::new();
        let _: Result<T, Error> = T::deserialize(FieldCollector(&mut fields));
        fields
    }

    struct FieldCollector<'f>(&'f mut Vec<&'static str>);

    impl<'de> Deserializer<'de> for FieldCollector<'_> {
        type Error = Error;

        fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
            Err(Error::custom("no struct"))
        }

        fn deserialize_struct<V: Visitor<'de>>(
            self,
            _: &'static str,
            fields: &'static [&'static str],
            _: V,
        ) -> Result<V::Value, Error> {
            self.0.extend(fields);
            Err(Error::custom("seen"))
        }

        forward_to_deserialize_any! {
            bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct newtype_struct seq tuple
            tuple_struct map enum identifier ignored_any
        }
    }

    /// Asserts that the fields in `readers` include all arguments that the table calls read, for each of its types.
    pub fn check(table: &Arguments, readers: &[(&str, Vec<&'static str>)]) {
        for (kind, arguments) in &table.types {
            let read: Vec<&String> = arguments
                .iter()
                .filter(|(_, treatment)| matches!(treatment, Treatment::Read | Treatment::Of(_)))
                .map(|(name, _)| name)
                .collect();
            let fields: Vec<&str> =
                readers.iter().filter(|(of, _)| of == kind).flat_map(|(_, of)| of.clone()).collect();
            for name in read {
                assert!(fields.contains(&name.as_str()), "the table calls {kind}.{name} read, but nothing reads it");
            }
        }
        for (route, kind) in &table.routes {
            assert!(table.types.contains_key(kind), "the table has no type {kind}, which {route} takes");
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::arguments::*;

    const TABLE: &str = r#"
        routes = { "files/find" = "Find" }
        [types.Find]
        path = "read"
        options = { of = "Options" }
        colour = "refused"
        quietly = { harmless = "nobody listens" }
        [types.Options]
        limit = "read"
        status = { only = ["active", "any"] }
    "#;

    fn answer(arguments: Value) -> String {
        match Arguments::new(TABLE).parse_for_route::<Value>("files/find", arguments) {
            Ok(read) => read.to_string(),
            Err(error) => format!("{} {}", error.status.as_u16(), error.message),
        }
    }

    #[test]
    fn no_argument_is_silently_ignored() {
        for (arguments, expected) in [
            (json!({ "path": "/a", "quietly": true, "colour": null }), r#"{"path":"/a"}"#),
            (json!({ "colour": "red" }), "501 `colour` is not supported: see docs/files/clients.md"),
            (json!({ "size": null }), "400 unknown argument `size`"),
            (json!({ "options": { "limit": 1, "status": "any" } }), r#"{"options":{"limit":1}}"#),
            (json!({ "options": [{ "status": { ".tag": "active" } }] }), r#"{"options":[{}]}"#),
            (
                json!({ "options": [{}, { "status": "deleted" }] }),
                r#"501 `status` can only be "active" or "any": see docs/files/clients.md"#,
            ),
        ] {
            assert_eq!(answer(arguments), expected);
        }
    }

    #[test]
    fn query_parameters_are_checked_against_the_same_table() {
        let check = |query: &str| {
            let uri = format!("/find?{query}").parse().unwrap();
            Arguments::new(TABLE).check_query(&["Options", "Find"], &uri).map_err(|error| error.status.as_u16())
        };
        assert_eq!(check("path=%2Fa&limit=1&status=active"), Ok(()));
        assert_eq!(check("status=deleted"), Err(501));
        assert_eq!(check("path=%2Fa&colour=red"), Err(501));
        assert_eq!(check("%0Aname=1"), Err(400));
    }
}
