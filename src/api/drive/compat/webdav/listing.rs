//! PROPFIND for collections that are not folders of the drive: the chunks of an upload, the trash, and revisions. Each
//! collection says which properties its members have, and this module selects those that the request asks for.

use axum::body::Body;
use axum::response::Response;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};
use onggi_formats::percent::segment;
use onggi_web_middleware::html::escaped;

use crate::compat::webdav::DavRequest;
use crate::compat::webdav::document::DAV;
use crate::compat::webdav::properties::{self, BEGIN, END, Name, element, multistatus, propstats, response};
use crate::error::Result;

/// A member of a collection, or the collection itself.
pub struct Row {
    /// The member's name. It is empty for the resource that the request names.
    name: String,
    is_folder: bool,
    /// The values are XML.
    values: Vec<(Name, String)>,
}

impl Row {
    pub fn folder(name: String) -> Self {
        Self { name, is_folder: true, values: Vec::new() }.with(DAV, "resourcetype", "<d:collection/>")
    }

    pub fn file(name: String, bytes: u64) -> Self {
        let row = Self { name, is_folder: false, values: Vec::new() };
        row.with(DAV, "resourcetype", "").with(DAV, "getcontentlength", bytes)
    }

    pub fn with(mut self, namespace: &str, name: &str, xml: impl ToString) -> Self {
        self.values.push(((namespace.to_owned(), name.to_owned()), xml.to_string()));
        self
    }
}

pub fn row_stream(members: Vec<Row>) -> BoxStream<'static, onggi_services::Result<Row>> {
    stream::iter(members).map(Ok).boxed()
}

/// Responds to a PROPFIND. `own` is the resource that the request names. Its `members` are not read if the depth is 0.
pub async fn propfind_response(
    request: &DavRequest<'_>,
    body: Body,
    own: Row,
    members: BoxStream<'static, onggi_services::Result<Row>>,
) -> Result<Response> {
    let (names, has_values) = properties::requested_properties(body).await?;
    let base = escaped(request.head.uri.path().trim_end_matches('/'));
    let members = if request.header("depth") == Some("0") { row_stream(Vec::new()) } else { members };
    let rows = stream::iter([Ok(own)]).chain(members).map_ok(move |row| {
        let mut found = String::new();
        let mut missing = String::new();
        for (name, value) in
            row.values.iter().filter(|(name, _)| names.as_ref().is_none_or(|names| names.contains(name)))
        {
            found += &element(name, if has_values { value } else { "" });
        }
        for name in names.iter().flatten().filter(|name| row.values.iter().all(|(present, _)| present != *name)) {
            missing += &element(name, "");
        }
        let name = if row.name.is_empty() { String::new() } else { format!("/{}", segment(&row.name)) };
        response(&format!("{base}{name}{}", if row.is_folder { "/" } else { "" }), &propstats(&found, &missing))
    });
    let document = stream::iter([Ok(BEGIN.to_owned())]).chain(rows).chain(stream::iter([Ok(END.to_owned())]));
    Ok(multistatus(Body::from_stream(document)))
}
