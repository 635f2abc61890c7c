//! File bytes: describes the parameters and responses of operations that send the contents of a file.

use std::collections::BTreeMap;

use utoipa::openapi::header::HeaderBuilder;
use utoipa::openapi::path::{Parameter, ParameterBuilder, ParameterIn};
use utoipa::openapi::{self, ContentBuilder, ObjectBuilder, Ref, RefOr, Schema, Type, response};
use utoipa::{IntoParams, IntoResponses};

/// A marker type for the API description only. The bytes themselves are streamed.
pub struct FileBytes;

impl IntoParams for FileBytes {
    fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        let names = ["Range", "If-Range", "If-None-Match", "If-Modified-Since"];
        let header = |name| ParameterBuilder::new().name(name).parameter_in(ParameterIn::Header).schema(Some(text()));
        names.map(|name| header(name).build()).into()
    }
}

impl IntoResponses for FileBytes {
    fn responses() -> BTreeMap<String, RefOr<openapi::Response>> {
        let header = |description| HeaderBuilder::new().schema(Some(text())).description(Some(description)).build();
        let bytes = |description: &str| {
            response::ResponseBuilder::new()
                .description(description)
                .content("*/*", ContentBuilder::new().build())
                .header("ETag", header("Identifies the entry and its revision, for `If-None-Match` and `If-Range`."))
                .header("Onggi-Entry", header("The entry as JSON, for signed-in users only."))
        };
        let error = ContentBuilder::new().schema(Some(Ref::from_schema_name("ErrorJson"))).build();
        let responses = [
            ("200", bytes("The whole file, with its media type.")),
            (
                "206",
                bytes("The requested range.").header("Content-Range", header("The range, and the size of the file.")),
            ),
            ("304", response::ResponseBuilder::new().description("The client's copy is current.")),
            (
                "416",
                response::ResponseBuilder::new()
                    .description("The range is beyond the end of the file.")
                    .content("application/json", error),
            ),
        ];
        responses.map(|(status, builder)| (status.to_owned(), builder.build().into())).into()
    }
}

fn text() -> Schema {
    ObjectBuilder::new().schema_type(Type::String).build().into()
}
