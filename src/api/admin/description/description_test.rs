//! The committed document must be current, and sound where the macros that generate it do not check.

use std::collections::{BTreeMap, BTreeSet};

use expect_test::expect_file;
use serde_json::{Value, json};

use crate::description::document;
use crate::operations::subjects;

/// The fields that a response leaves out when they have no value (`skip_serializing_if`).
const OMITTED_FIELDS: [&str; 12] = [
    "CheckedLdap.problem_detail",
    "Finished.host",
    "Handover.problem_detail",
    "Key.expires_ms",
    "Key.iam_user",
    "Key.made_by",
    "Key.policy",
    "LdapServer.problem_detail",
    "MailRefusal.problem_detail",
    "MailStatus.problem_detail",
    "Message.arguments",
    "Message.reason",
];

/// After a change: `UPDATE_EXPECT=1 cargo test --workspace --lib description`.
#[test]
fn the_committed_document_is_up_to_date() {
    expect_file!["../../../../docs/reference/admin-openapi.json"].assert_eq(&format!("{:#}\n", document()));
}

#[test]
fn every_operation_has_a_unique_name_a_summary_and_its_path_parameters() {
    let document = document();
    let mut names = BTreeSet::new();
    for (path, _, operation) in operations(&document) {
        let name = text(&operation["operationId"]);
        assert!(names.insert(name), "two operations are called {name}: set `operation_id`");
        assert!(operation["summary"].is_string(), "{name} has no summary: write a comment");
        let in_path: Vec<&str> = path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}')).collect();
        let declared = items(&operation["parameters"]).filter(|parameter| parameter["in"] == "path");
        let declared: Vec<&str> = declared.map(|parameter| text(&parameter["name"])).collect();
        assert_eq!(declared, in_path, "the `params` of {name} differ from its path");
    }
}

#[test]
fn every_type_has_a_schema_and_a_unique_name() {
    let mut seen = BTreeMap::new();
    let routes = subjects().into_iter().flat_map(|subject| subject.routes);
    for (name, schema) in routes.flat_map(|(schemas, _, _)| schemas) {
        let first = seen.entry(name.clone()).or_insert_with(|| json!(schema));
        assert_eq!(*first, json!(schema), "two types are called {name}: set `#[schema(as = …)]`");
    }
    let document = document();
    for name in used_types(&document, [&document]) {
        assert!(document["components"]["schemas"][name].is_object(), "{name} has no schema");
    }
}

/// utoipa takes a field for optional if a reader accepts its absence, but the server sends such fields too.
#[test]
fn the_fields_that_responses_always_have_are_required() {
    let document = document();
    let responses = operations(&document).map(|(_, _, operation)| &operation["responses"]);
    let mut optional = Vec::new();
    for name in used_types(&document, responses) {
        for field in fields(&document, &document["components"]["schemas"][name]) {
            if !field.is_required {
                optional.push(format!("{name}.{}", field.name));
            }
        }
    }
    assert_eq!(optional, OMITTED_FIELDS, "mark the fields that the server always sends with `#[schema(required)]`");
}

/// Returns the path, the method and the description of every operation.
pub fn operations(document: &Value) -> impl Iterator<Item = (&str, &str, &Value)> {
    entries(&document["paths"])
        .flat_map(|(path, methods)| entries(methods).map(move |(method, operation)| (path, method, operation)))
}

/// Returns the names of the types that `roots` refer to, directly or through other types.
pub fn used_types<'a>(document: &'a Value, roots: impl IntoIterator<Item = &'a Value>) -> BTreeSet<&'a str> {
    let mut names = BTreeSet::new();
    let mut pending: Vec<&Value> = roots.into_iter().collect();
    while let Some(value) = pending.pop() {
        if let Some(name) = referenced_type(value)
            && names.insert(name)
        {
            pending.push(&document["components"]["schemas"][name]);
        }
        pending.extend(items(value));
        pending.extend(entries(value).map(|(_, child)| child));
    }
    names
}

pub fn referenced_type(schema: &Value) -> Option<&str> {
    schema["$ref"].as_str()?.strip_prefix("#/components/schemas/")
}

pub struct Field<'a> {
    pub name: &'a str,
    pub schema: &'a Value,
    pub is_required: bool,
}

/// Returns the fields of an object, including the fields of the types that are flattened into it.
pub fn fields<'a>(document: &'a Value, schema: &'a Value) -> Vec<Field<'a>> {
    if let Some(name) = referenced_type(schema) {
        return fields(document, &document["components"]["schemas"][name]);
    }
    let mut found: Vec<Field<'a>> = items(&schema["allOf"]).flat_map(|part| fields(document, part)).collect();
    for (name, property) in entries(&schema["properties"]) {
        let is_required = items(&schema["required"]).any(|required| text(required) == name);
        found.push(Field { name, schema: property, is_required });
    }
    found
}

pub fn entries(object: &Value) -> impl Iterator<Item = (&str, &Value)> {
    object.as_object().into_iter().flatten().map(|(name, value)| (name.as_str(), value))
}

pub fn items(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

pub fn text(string: &Value) -> &str {
    string.as_str().unwrap_or_default()
}
