//! Tests that the committed OpenAPI document is current, and checks what the macros that generate it do not.

use std::collections::{BTreeMap, BTreeSet};

use expect_test::expect_file;
use onggi_drive::router;
use serde_json::Value;
use utoipa_axum::router::UtoipaMethodRouter;

use crate::description::document;

/// After a change of the API, run `UPDATE_EXPECT=1 cargo test --workspace --lib description`.
#[test]
fn the_committed_document_is_the_one_that_is_served() {
    let document = document().to_pretty_json().unwrap() + "\n";
    expect_file!["../../../../docs/files/openapi.json"].assert_eq(&document);
}

/// The operations of all paths and methods.
fn operations(document: &Value) -> impl Iterator<Item = &Value> {
    let paths = document["paths"].as_object().unwrap().values();
    paths.flat_map(|methods| methods.as_object().unwrap().values())
}

#[test]
fn every_operation_has_a_name_of_its_own_a_summary_and_a_group() {
    let document = serde_json::to_value(document()).unwrap();
    let groups: BTreeSet<&str> =
        document["tags"].as_array().unwrap().iter().map(|tag| tag["name"].as_str().unwrap()).collect();
    let mut names = BTreeSet::new();
    for operation in operations(&document) {
        let name = operation["operationId"].as_str().unwrap();
        assert!(names.insert(name), "two operations are called {name}: set `operation_id`");
        assert!(operation["summary"].is_string(), "{name} has no summary");
        let tags: Vec<&str> = operation["tags"].as_array().unwrap().iter().map(|tag| tag.as_str().unwrap()).collect();
        assert!(tags.len() == 1 && groups.contains(tags[0]), "{name} is in no group");
    }
}

#[test]
fn no_two_types_have_one_name() {
    /// Returns the paths of the operations.
    fn note<S>(seen: &mut BTreeMap<String, String>, operations: Vec<UtoipaMethodRouter<S>>) -> BTreeSet<String> {
        let mut noted = BTreeSet::new();
        for (schemas, paths, _) in operations {
            noted.extend(paths.paths.into_keys());
            for (name, schema) in schemas {
                let schema = serde_json::to_string(&schema).unwrap();
                let first = seen.entry(name.clone()).or_insert_with(|| schema.clone());
                assert_eq!(*first, schema, "two types are called {name}: set `#[schema(as = …)]`");
            }
        }
        noted
    }
    let mut seen = BTreeMap::new();
    let mut noted = note(&mut seen, router::operations());
    noted.extend(note(&mut seen, onggi_accounts::operations()));
    noted.extend(note(&mut seen, crate::buckets::operations()));
    let described: BTreeSet<String> = document().paths.paths.into_keys().collect();
    assert_eq!(noted, described, "call `note` for every table of operations that `document` describes");
}
