//! The OpenAPI description of the admin API (docs/reference/admin-openapi.json), which is built from the same
//! declarations as the router. This module adds what applies to every route: the prefix, authentication and errors.

use std::collections::BTreeMap;

use onggi_web_middleware::auth::{COOKIE_NAME, CSRF_HEADER};
use serde_json::{Value, json};
use utoipa::{PartialSchema, ToSchema};

use crate::auth::is_backup_path;
use crate::message::Failure;
use crate::operations::subjects;
use crate::{PATH_PREFIX, SIGNING_SERVICE};

/// Returns the OpenAPI document.
pub fn document() -> Value {
    let mut tags = Vec::new();
    let mut paths = json!({});
    let mut schemas = vec![(Failure::name().into_owned(), Failure::schema())];
    Failure::schemas(&mut schemas);
    for subject in subjects() {
        tags.push(json!({"name": subject.name, "description": subject.description}));
        for (route_schemas, declared, _) in subject.routes {
            schemas.extend(route_schemas);
            for (path, item) in declared.paths {
                let item = json!(item);
                for (method, operation) in item.as_object().into_iter().flatten() {
                    paths[format!("{PATH_PREFIX}{path}")][method] = complete(operation.clone(), subject.name, &path);
                }
            }
        }
    }
    let schemas: BTreeMap<_, _> = schemas.into_iter().collect();
    let failure = json!({"application/json": {"schema": {"$ref": "#/components/schemas/Failure"}}});
    json!({
        "openapi": "3.1.0",
        "info": {"title": "Onggi admin API", "version": "1"},
        "tags": tags,
        "paths": paths,
        "security": [{"signature": []}, {"console": [], "csrf": []}],
        "components": {
            "schemas": schemas,
            "responses": {"Error": {"description": "The request failed.", "content": failure}},
            "securitySchemes": security_schemes(),
        },
    })
}

/// Adds to an operation what its declaration leaves out.
fn complete(mut operation: Value, subject: &str, path: &str) -> Value {
    operation["tags"] = json!([subject]);
    if is_backup_path(path) {
        operation["security"] = json!([{"signature": []}]);
    }
    for response in operation["responses"].as_object_mut().into_iter().flat_map(|responses| responses.values_mut()) {
        if response["description"].is_null() {
            response["description"] = json!("The request succeeded.");
        }
    }
    operation["responses"]["default"] = json!({"$ref": "#/components/responses/Error"});
    operation
}

fn security_schemes() -> Value {
    let signature = format!("AWS Signature Version 4 for the service `{SIGNING_SERVICE}`, by an administrator's key.");
    json!({
        "signature": api_key("header", "Authorization", &signature),
        "console": api_key("cookie", COOKIE_NAME, "An administrator's session of the web page."),
        "csrf": api_key("header", CSRF_HEADER.as_str(), "Required with the cookie, unless the method is GET."),
    })
}

fn api_key(place: &str, name: &str, description: &str) -> Value {
    json!({"type": "apiKey", "in": place, "name": name, "description": description})
}

#[cfg(test)]
mod description_test;
#[cfg(test)]
mod reference_test;
