//! Generates the reference of the admin API (docs/reference/admin-api.md) from the OpenAPI document, and checks that
//! the page is up to date.

use expect_test::expect_file;
use serde_json::Value;

use crate::description::description_test::{entries, fields, items, operations, referenced_type, text, used_types};
use crate::description::document;

const HEAD: &str = r#"# Admin API

The admin API is JSON over HTTPS on the web port, 9001 by default. [`onggi admin`](command-line.md) and the web page use
it, and any machine of a cluster answers. The same description is available as [OpenAPI](admin-openapi.json).

This page is generated from the declarations of the routes, and a test checks that it is up to date. To generate it
again, run `UPDATE_EXPECT=1 cargo test --workspace --lib description`.

## Authentication

Sign each request with the access key of an [administrator](accounts.md#administrators). The signature is AWS Signature
Version 4 in the `Authorization` header, for the service `onggi-admin` and any region. The header `x-amz-content-sha256`
must have the SHA-256 of the body, even if the body is empty.

This example creates a user. It runs on a machine of the cluster, and takes root's key from the data directory.

```sh
. ./onggi-data/root-credentials
body='{"name": "ana", "quota_bytes": 1000000000}'
curl https://127.0.0.1:9001/admin/v1/users --cacert "$(onggi admin ca)" \
    --aws-sigv4 aws:amz:us-east-1:onggi-admin --user "$ONGGI_ROOT_ACCESS_KEY:$ONGGI_ROOT_SECRET_KEY" \
    --header "x-amz-content-sha256: $(printf %s "$body" | sha256sum | cut -d ' ' -f 1)" \
    --header 'content-type: application/json' --data "$body"
```

Limited access keys, app passwords and access tokens are refused. The web page uses an administrator's session instead
of a signature.

The routes below `/admin/v1/backup/` and `/admin/v1/restores/` stream their bodies. They take only signed requests, in
which `x-amz-content-sha256` is `UNSIGNED-PAYLOAD`.

## Requests and responses

- A request body may have at most 64 KiB, except on the routes that stream. Unknown fields are refused.
- Later releases may add fields to responses, so ignore the fields that you do not know.
- In paths and fields, `node` means a disk and `host` means a machine.
- A time such as `created_ms` is in milliseconds since 1970 (UTC), and sizes are in bytes.
- An error has a status of 400 or more, and a [Failure](#type-failure) as its body. Only a wrong method, or a path or
  query parameter that cannot be parsed, gets no JSON. After status 503, try again later.
- The [audit log](../operate/monitor.md#audit-log) records the fields of requests, without their secrets.
"#;

const METHODS: [&str; 5] = ["get", "post", "put", "patch", "delete"];

#[test]
fn the_reference_page_is_up_to_date() {
    let document = document();
    let mut page = HEAD.to_owned();
    write_contents(&mut page, &document);
    for subject in items(&document["tags"]) {
        write_subject(&mut page, &document, subject);
    }
    write_types(&mut page, &document);
    expect_file!["../../../../docs/reference/admin-api.md"].assert_eq(&page);
}

fn write_contents(page: &mut String, document: &Value) {
    page.push_str("\n## Subjects\n");
    let row = |subject: &Value| {
        let name = text(&subject["name"]);
        let anchor = name.to_lowercase().replace(' ', "-");
        format!("[{name}](#{anchor}) | {}", text(&subject["description"]))
    };
    write_table(page, &["subject", "description"], items(&document["tags"]).map(row).collect());
}

fn write_subject(page: &mut String, document: &Value, subject: &Value) {
    page.push_str(&format!("\n## {}\n", text(&subject["name"])));
    write_paragraph(page, &subject["description"]);
    let mut routes: Vec<_> =
        operations(document).filter(|(_, _, operation)| operation["tags"][0] == subject["name"]).collect();
    routes.sort_by_key(|&(path, method, _)| (path, METHODS.iter().position(|known| *known == method)));
    for (path, method, operation) in routes {
        page.push_str(&format!("\n### {}\n\n`{} {path}`\n", text(&operation["summary"]), method.to_uppercase()));
        write_paragraph(page, &operation["description"]);
        write_parameters(page, operation);
        write_request(page, document, &operation["requestBody"]);
        write_responses(page, operation);
    }
}

fn write_parameters(page: &mut String, operation: &Value) {
    let row = |parameter: &Value| {
        let name = text(&parameter["name"]);
        let place = text(&parameter["in"]);
        let kind = type_text(&parameter["schema"]);
        let required = yes_or_no(parameter["required"] == true);
        format!("`{name}` | {place} | {kind} | {required} | {}", description(parameter))
    };
    let rows = items(&operation["parameters"]).map(row).collect();
    write_table(page, &["parameter", "in", "type", "required", "description"], rows);
}

fn write_request(page: &mut String, document: &Value, request: &Value) {
    let schema = json_schema(request);
    if let Some(name) = referenced_type(schema) {
        let about = description(&document["components"]["schemas"][name]);
        page.push_str(&format!("\n**Request:** {about}\n"));
        write_fields(page, document, schema);
    } else if !request.is_null() {
        page.push_str(&format!("\n**Request:** {}.\n", body_text(request)));
    }
}

fn write_responses(page: &mut String, operation: &Value) {
    for (status, response) in entries(&operation["responses"]).filter(|(status, _)| *status != "default") {
        page.push_str(&format!("\n**Response:** status {status}, {}.\n", body_text(response)));
    }
}

/// Appends the types that the page links to. The fields of a request are shown at its route instead.
fn write_types(page: &mut String, document: &Value) {
    let mut roots = vec![&document["components"]["responses"]];
    for (_, _, operation) in operations(document) {
        roots.push(&operation["responses"]);
        roots.extend(fields(document, json_schema(&operation["requestBody"])).iter().map(|field| field.schema));
    }
    page.push_str("\n## Types\n\nA required field is always present, even if its value is null.\n");
    for name in used_types(document, roots) {
        let schema = &document["components"]["schemas"][name];
        page.push_str(&format!("\n### Type `{name}`\n"));
        write_paragraph(page, &schema["description"]);
        let values: Vec<String> = items(&schema["enum"]).map(|value| format!("`{}`", text(value))).collect();
        if !values.is_empty() {
            page.push_str(&format!("\nThe value is one of these strings: {}.\n", values.join(", ")));
        }
        write_fields(page, document, schema);
    }
}

fn write_fields(page: &mut String, document: &Value, object: &Value) {
    let mut rows = Vec::new();
    for field in fields(document, object) {
        let kind = type_text(field.schema);
        let required = yes_or_no(field.is_required);
        rows.push(format!("`{}` | {kind} | {required} | {}", field.name, description(field.schema)));
    }
    write_table(page, &["field", "type", "required", "description"], rows);
}

fn write_table(page: &mut String, columns: &[&str], rows: Vec<String>) {
    if rows.is_empty() {
        return;
    }
    page.push_str(&format!("\n| {} |\n|{}\n", columns.join(" | "), " --- |".repeat(columns.len())));
    for row in rows {
        page.push_str(&format!("| {} |\n", row.trim_end()));
    }
}

fn write_paragraph(page: &mut String, paragraph: &Value) {
    if let Some(paragraph) = paragraph.as_str() {
        page.push_str(&format!("\n{paragraph}\n"));
    }
}

fn json_schema(body: &Value) -> &Value {
    &body["content"]["application/json"]["schema"]
}

fn body_text(body: &Value) -> String {
    if body["content"].is_null() {
        "no body".to_owned()
    } else if json_schema(body).is_null() {
        "binary data".to_owned()
    } else {
        type_text(json_schema(body))
    }
}

/// Returns a type as the page shows it, such as `array of string` or `integer or null`.
fn type_text(schema: &Value) -> String {
    if let Some(name) = referenced_type(schema) {
        return format!("[{name}](#type-{})", name.to_lowercase());
    }
    let kind_text = |kind: &str| match kind {
        "array" => format!("array of {}", type_text(&schema["items"])),
        "object" => format!("map of {}", type_text(&schema["additionalProperties"])),
        _ => kind.to_owned(),
    };
    let kinds = schema["type"].as_str().into_iter().chain(items(&schema["type"]).map(text));
    let mut alternatives: Vec<String> = kinds.map(kind_text).chain(items(&schema["oneOf"]).map(type_text)).collect();
    alternatives.sort_by_key(|alternative| alternative == "null");
    if alternatives.is_empty() { "any value".to_owned() } else { alternatives.join(" or ") }
}

/// Returns a description as one line. utoipa puts the description of a nullable reference into one of its alternatives.
fn description(described: &Value) -> String {
    let mut candidates = std::iter::once(described).chain(items(&described["oneOf"]));
    candidates.find_map(|candidate| candidate["description"].as_str()).unwrap_or_default().replace('\n', " ")
}

fn yes_or_no(value: bool) -> &'static str {
    if value { "yes" } else { "no" }
}
