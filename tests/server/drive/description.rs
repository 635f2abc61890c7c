//! The operations of the files API, read from the description that a node serves: who may call them, and which fields
//! their requests have.

use bytes::Bytes;
use http::Method;
use serde_json::Value;

use super::client::Client;
use crate::node::Node;

pub struct Operation {
    pub method: Method,
    /// The path with placeholders, such as `/files/upload/{session}`.
    pub path: String,
    pub query: Vec<Field>,
    /// The fields of the JSON document in the body. It is empty if the body is not JSON.
    pub document: Vec<Field>,
}

pub struct Field {
    pub name: String,
    pub is_required: bool,
}

/// Returns the operations that accept the credentials `proof`: those that require them, or with `or_without`, those for
/// which they are optional.
pub async fn operations(node: &Node, proof: &str, or_without: bool) -> Vec<Operation> {
    let nobody = Client { node, token: String::new() };
    let api = nobody.send(Method::GET, "/docs/openapi.json", &[], Bytes::new()).await.ok();
    let mut found = Vec::new();
    for (path, methods) in api["paths"].as_object().unwrap() {
        for (method, operation) in methods.as_object().unwrap() {
            let ways = operation.get("security").unwrap_or(&api["security"]).as_array().unwrap();
            let is_open = ways.iter().any(|way| way.as_object().unwrap().is_empty());
            if is_open == or_without && ways.iter().any(|way| way.get(proof).is_some()) {
                found.push(Operation {
                    method: method.to_uppercase().parse().unwrap(),
                    path: path.clone(),
                    query: parameters(operation),
                    document: fields(&api, &operation["requestBody"]["content"]["application/json"]["schema"]),
                });
            }
        }
    }
    found
}

fn parameters(operation: &Value) -> Vec<Field> {
    let all = operation["parameters"].as_array().into_iter().flatten();
    let of_query = all.filter(|parameter| parameter["in"] == "query");
    let field = |parameter: &Value| Field {
        name: parameter["name"].as_str().unwrap().to_owned(),
        is_required: parameter["required"] == true,
    };
    of_query.map(field).collect()
}

/// The fields of an object, including those of the objects that it is composed of.
fn fields(api: &Value, schema: &Value) -> Vec<Field> {
    if let Some(reference) = schema["$ref"].as_str() {
        return fields(api, api.pointer(reference.trim_start_matches('#')).unwrap());
    }
    let parts = schema["allOf"].as_array().into_iter().flatten();
    let mut all: Vec<Field> = parts.flat_map(|part| fields(api, part)).collect();
    let required: Vec<&Value> = schema["required"].as_array().into_iter().flatten().collect();
    let own = schema["properties"].as_object().into_iter().flatten();
    all.extend(
        own.map(|(name, _)| Field {
            name: name.clone(),
            is_required: required.iter().any(|required| *required == name),
        }),
    );
    all
}
