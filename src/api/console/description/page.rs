//! The page `/docs`, which renders the API description as HTML. It works without scripts. `html` sets the headers that
//! restrict the page.

use std::fmt::Write as _;

use onggi_web_middleware::html::escaped;
use serde_json::Value;

pub const STYLE: &str = include_str!("page.css");

/// The HTTP methods, in the order in which the page shows them.
const METHODS: [&str; 5] = ["get", "post", "put", "patch", "delete"];

/// An operation of the document.
struct Operation<'a> {
    method: &'a str,
    path: &'a str,
    spec: &'a Value,
}

/// Renders the body of the page.
pub fn body(document: &Value) -> String {
    let operations: Vec<Operation<'_>> = object(&document["paths"])
        .flat_map(|(path, item)| METHODS.into_iter().map(move |method| Operation { method, path, spec: &item[method] }))
        .filter(|operation| !operation.spec.is_null())
        .collect();
    let groups: Vec<(&Value, Vec<&Operation<'_>>)> = list(&document["tags"])
        .map(|group| (group, operations.iter().filter(|operation| operation.has_tag(text(&group["name"]))).collect()))
        .collect();
    format!(
        "<a class=\"skip\" href=\"#content\">Skip to content</a>{}<main id=\"content\">{}{}{}{}</main>",
        contents(&groups),
        introduction(document),
        groups.iter().map(|(group, operations)| section(group, operations)).collect::<String>(),
        auth_schemes(&document["components"]["securitySchemes"]),
        schemas(&document["components"]["schemas"]),
    )
}

fn contents(groups: &[(&Value, Vec<&Operation<'_>>)]) -> String {
    let mut out = String::from("<nav aria-label=\"Contents\"><ul>");
    for (group, operations) in groups {
        let name = escaped(text(&group["name"]));
        let _ = write!(out, "<li><a href=\"#group-{name}\">{name}</a><ul>");
        for operation in operations {
            let _ = write!(out, "<li><a href=\"#{}\">{}</a></li>", operation.id(), operation.summary());
        }
        out.push_str("</ul></li>");
    }
    out + "<li><a href=\"#proofs\">authentication</a></li><li><a href=\"#schemas\">schemas</a></li></ul></nav>"
}

fn introduction(document: &Value) -> String {
    let info = &document["info"];
    format!(
        "<h1>{}</h1><p>Version {}. For programs: <a href=\"/docs/openapi.json\">openapi.json</a>, OpenAPI {}.</p>{}",
        escaped(text(&info["title"])),
        escaped(text(&info["version"])),
        escaped(text(&document["openapi"])),
        prose(text(&info["description"])),
    )
}

fn section(group: &Value, operations: &[&Operation<'_>]) -> String {
    let name = escaped(text(&group["name"]));
    let all: String = operations.iter().map(|operation| operation.render()).collect();
    format!("<section><h2 id=\"group-{name}\">{name}</h2>{}{all}</section>", prose(text(&group["description"])))
}

impl Operation<'_> {
    fn has_tag(&self, group: &str) -> bool {
        list(&self.spec["tags"]).any(|tag| text(tag) == group)
    }

    fn id(&self) -> String {
        escaped(text(&self.spec["operationId"]))
    }

    fn summary(&self) -> String {
        code_spans(text(&self.spec["summary"]))
    }

    fn render(&self) -> String {
        let mut out = format!(
            "<article aria-labelledby=\"{id}\"><h3 id=\"{id}\">{}</h3>\
             <p class=\"address\"><b>{}</b> <code>{}</code></p>{}",
            self.summary(),
            self.method.to_uppercase(),
            escaped(self.path),
            prose(text(&self.spec["description"])),
            id = self.id(),
        );
        if let Some(alternatives) = self.spec.get("security") {
            let _ = write!(out, "<p>Authentication: {}.</p>", auth_alternatives(alternatives));
        }
        out += &self.parameters();
        let body = &self.spec["requestBody"]["content"];
        if !body.is_null() {
            let _ = write!(out, "<h4>Body</h4>{}", media(body));
        }
        out + &self.responses() + "</article>"
    }

    fn parameters(&self) -> String {
        let rows: String = list(&self.spec["parameters"])
            .map(|parameter| {
                let is_required = parameter["required"] == true;
                format!(
                    "<tr><th scope=\"row\"><code>{}</code>{}</th><td>{}</td><td>{}</td><td>{}</td></tr>",
                    escaped(text(&parameter["name"])),
                    if is_required { "" } else { " <small>optional</small>" },
                    escaped(text(&parameter["in"])),
                    kind(&parameter["schema"]),
                    code_spans(text(&parameter["description"])),
                )
            })
            .collect();
        if rows.is_empty() { rows } else { format!("<h4>Parameters</h4><table>{rows}</table>") }
    }

    fn responses(&self) -> String {
        let mut rows = String::new();
        for (status, response) in object(&self.spec["responses"]) {
            let status = if status == "default" { "other" } else { status };
            let is_error = response.get("$ref").is_some();
            let (description, body) = if is_error {
                ("The request failed.", link("ErrorJson"))
            } else {
                (text(&response["description"]), media(&response["content"]))
            };
            let _ = write!(rows, "<tr><th scope=\"row\">{}</th><td>{}", escaped(status), code_spans(description));
            for (name, header) in object(&response["headers"]) {
                let header_description = code_spans(text(&header["description"]));
                let _ = write!(rows, "<br><code>{}</code>: {header_description}", escaped(name));
            }
            let _ = write!(rows, "</td><td>{body}</td></tr>");
        }
        format!("<h4>Responses</h4><table class=\"answers\">{rows}</table>")
    }
}

/// Renders the alternative ways to authenticate, each of which needs one or more credentials.
fn auth_alternatives(alternatives: &Value) -> String {
    let alternative = |alternative: &Value| {
        let names: Vec<String> = object(alternative).map(|(name, _)| auth_scheme_link(name)).collect();
        if names.is_empty() { "none".to_owned() } else { names.join(" with ") }
    };
    list(alternatives).map(alternative).collect::<Vec<_>>().join(", or ")
}

fn auth_scheme_link(name: &str) -> String {
    let name = escaped(name);
    format!("<a href=\"#proof-{name}\">{name}</a>")
}

fn auth_schemes(schemes: &Value) -> String {
    let mut rows = String::new();
    for (name, scheme) in object(schemes) {
        let name = escaped(name);
        let location = match text(&scheme["type"]) {
            "http" => format!("<code>Authorization: {}</code>", escaped(text(&scheme["scheme"]))),
            _ => format!("{} <code>{}</code>", escaped(text(&scheme["in"])), escaped(text(&scheme["name"]))),
        };
        let description = code_spans(text(&scheme["description"]));
        let _ = write!(
            rows,
            "<tr><th scope=\"row\" id=\"proof-{name}\">{name}</th><td>{location}</td><td>{description}</td></tr>"
        );
    }
    format!(
        "<section><h2 id=\"proofs\">Authentication</h2>\
         <p>Unless an operation says otherwise: {}, or {}, or {} with {}.</p><table>{rows}</table></section>",
        auth_scheme_link("token"),
        auth_scheme_link("app_password"),
        auth_scheme_link("console"),
        auth_scheme_link("csrf"),
    )
}

fn schemas(schemas: &Value) -> String {
    let mut out = String::from("<section><h2 id=\"schemas\">Schemas</h2>");
    for (name, schema) in object(schemas) {
        let name = escaped(name);
        let _ = write!(
            out,
            "<article aria-labelledby=\"schema-{name}\"><h3 id=\"schema-{name}\">{name}</h3>{}{}</article>",
            prose(text(&schema["description"])),
            shape(schema),
        );
    }
    out + "</section>"
}

/// Renders a list of the media types that a body may have.
fn media(content: &Value) -> String {
    let items: String = object(content)
        .map(|(media_type, media_spec)| {
            let is_json = media_type == "application/json";
            match (media_spec.get("schema"), is_json) {
                (Some(schema), true) => format!("<li>{}</li>", kind(schema)),
                (Some(schema), false) => {
                    format!("<li><code>{}</code>: {}</li>", escaped(media_type), kind(schema))
                }
                (None, _) => format!("<li><code>{}</code></li>", escaped(media_type)),
            }
        })
        .collect();
    if items.is_empty() { items } else { format!("<ul>{items}</ul>") }
}

/// Converts paragraphs to HTML; text in backticks becomes code.
fn prose(markdown: &str) -> String {
    let paragraphs = markdown.split("\n\n").map(str::trim).filter(|paragraph| !paragraph.is_empty());
    paragraphs.map(|paragraph| format!("<p>{}</p>", code_spans(paragraph))).collect()
}

pub fn code_spans(markdown: &str) -> String {
    let mut out = String::new();
    for (at, piece) in markdown.split('`').enumerate() {
        let piece = escaped(piece);
        let _ = if at % 2 == 1 { write!(out, "<code>{piece}</code>") } else { write!(out, "{piece}") };
    }
    out
}

// Rendering of schemas: a type in a few words, or a table of its fields.

/// Renders a type in a few words, with links to named schemas.
pub fn kind(schema: &Value) -> String {
    if let Some(name) = name(schema) {
        return link(name);
    }
    for (key, separator) in [("oneOf", " or "), ("anyOf", " or "), ("allOf", " and ")] {
        if schema.get(key).is_some() {
            return list(&schema[key]).map(kind).collect::<Vec<_>>().join(separator);
        }
    }
    let allowed: Vec<String> =
        list(&schema["enum"]).map(|value| format!("<code>{}</code>", render_value(value))).collect();
    if !allowed.is_empty() {
        return allowed.join(", ");
    }
    let kinds = match &schema["type"] {
        Value::Array(kinds) => kinds.iter().map(text).collect(),
        one => vec![text(one)],
    };
    let kinds = kinds.into_iter().map(|kind| match (kind, text(&schema["format"])) {
        ("array", _) => format!("list of {}", self::kind(&schema["items"])),
        ("string", "date-time") => "time".to_owned(),
        ("", _) => "anything".to_owned(),
        (kind, _) => escaped(kind),
    });
    kinds.collect::<Vec<_>>().join(" or ")
}

/// Renders a type in full.
pub fn shape(schema: &Value) -> String {
    if schema.get("properties").is_some() {
        return fields(schema);
    }
    if schema.get("allOf").is_some() {
        return list(&schema["allOf"]).map(part).collect();
    }
    if schema.get("oneOf").is_some() {
        let each: String = list(&schema["oneOf"]).map(|one| format!("<li>{}</li>", part(one))).collect();
        return format!("<p>One of:</p><ul class=\"shapes\">{each}</ul>");
    }
    format!("<p>{}</p>", if is_empty(schema) { "No fields.".to_owned() } else { kind(schema) })
}

fn part(schema: &Value) -> String {
    let description = code_spans(text(&schema["description"]));
    let description = if description.is_empty() { description } else { format!("<p>{description}</p>") };
    match name(schema) {
        Some(name) => format!("{description}<p>The fields of {}.</p>", link(name)),
        None => description + &shape(schema),
    }
}

fn fields(schema: &Value) -> String {
    let mut rows = String::new();
    for (name, field) in object(&schema["properties"]) {
        let is_required = list(&schema["required"]).any(|needed| text(needed) == name);
        let default = field.get("default").filter(|default| !default.is_null());
        let default =
            default.map(|value| format!(" Default: <code>{}</code>.", render_value(value))).unwrap_or_default();
        let _ = write!(
            rows,
            "<tr><th scope=\"row\"><code>{}</code>{}</th><td>{}</td><td>{}{default}</td></tr>",
            escaped(name),
            if is_required { "" } else { " <small>optional</small>" },
            kind(field),
            code_spans(text(&field["description"])),
        );
    }
    format!("<table>{rows}</table>")
}

fn is_empty(schema: &Value) -> bool {
    schema["type"] == "object" && schema.get("additionalProperties").is_none()
}

fn name(schema: &Value) -> Option<&str> {
    text(&schema["$ref"]).strip_prefix("#/components/schemas/")
}

pub fn link(name: &str) -> String {
    let name = escaped(name);
    format!("<a href=\"#schema-{name}\">{name}</a>")
}

/// Renders a JSON value. Strings are shown without quotes.
fn render_value(value: &Value) -> String {
    escaped(&value.as_str().map_or_else(|| value.to_string(), str::to_owned))
}

/// Returns a JSON string, or the empty string for any other or missing value.
pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or("")
}

pub fn list(value: &Value) -> impl Iterator<Item = &Value> + Clone {
    value.as_array().into_iter().flatten()
}

pub fn object(value: &Value) -> impl Iterator<Item = (&str, &Value)> + Clone {
    value.as_object().into_iter().flatten().map(|(name, value)| (name.as_str(), value))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use serde_json::{Value, json};

    use crate::description::page::{Operation, kind, link};

    #[test]
    fn one_operation() {
        let said = json!({
            "tags": ["entries"],
            "operationId": "rename",
            "summary": "Rename, by `path`",
            "security": [{}, { "token": [], "csrf": [] }],
            "parameters": [
                { "name": "id", "in": "path", "required": true, "schema": { "type": "string" } },
                { "name": "n", "in": "query", "description": "<b>", "schema": { "type": ["integer", "null"] } },
            ],
            "requestBody": { "content": { "application/json": { "schema": { "$ref": "#/components/schemas/Rename" } } } },
            "responses": { "204": { "description": "Done." }, "default": { "$ref": "#/components/responses/Error" } },
        });
        let operation = Operation { method: "post", path: "/rename/{id}", spec: &said };
        let shown = operation.render().replace("><", ">\n<");
        expect![[r##"
            <article aria-labelledby="rename">
            <h3 id="rename">Rename, by <code>path</code>
            </h3>
            <p class="address">
            <b>POST</b> <code>/rename/{id}</code>
            </p>
            <p>Authentication: none, or <a href="#proof-csrf">csrf</a> with <a href="#proof-token">token</a>.</p>
            <h4>Parameters</h4>
            <table>
            <tr>
            <th scope="row">
            <code>id</code>
            </th>
            <td>path</td>
            <td>string</td>
            <td>
            </td>
            </tr>
            <tr>
            <th scope="row">
            <code>n</code> <small>optional</small>
            </th>
            <td>query</td>
            <td>integer or null</td>
            <td>&lt;b&gt;</td>
            </tr>
            </table>
            <h4>Body</h4>
            <ul>
            <li>
            <a href="#schema-Rename">Rename</a>
            </li>
            </ul>
            <h4>Responses</h4>
            <table class="answers">
            <tr>
            <th scope="row">204</th>
            <td>Done.</td>
            <td>
            </td>
            </tr>
            <tr>
            <th scope="row">other</th>
            <td>The request failed.</td>
            <td>
            <a href="#schema-ErrorJson">ErrorJson</a>
            </td>
            </tr>
            </table>
            </article>"##]]
        .assert_eq(&shown);
    }

    #[test]
    fn kinds() {
        let of = |schema: Value| kind(&schema);
        assert_eq!(
            of(json!({ "type": "array", "items": { "$ref": "#/components/schemas/A" } })),
            format!("list of {}", link("A"))
        );
        assert_eq!(of(json!({ "type": ["string", "null"], "format": "date-time" })), "time or null");
        assert_eq!(of(json!({ "oneOf": [{ "type": "null" }, { "type": "integer" }] })), "null or integer");
        assert_eq!(of(json!({ "type": "string", "enum": ["a", "<"] })), "<code>a</code>, <code>&lt;</code>");
        assert_eq!(of(json!({})), "anything");
    }
}
