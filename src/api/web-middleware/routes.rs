//! Builds routes, either one at a time or from tables of operations, from which the API description is also generated.
//! Use `routes!`, `get`, `post` and the other functions of this file instead of those of utoipa and axum. Theirs
//! compile a stack of services for each handler, and prove at each layer that its future is `Send`, which adds a minute
//! to a build.

use std::pin::Pin;
use std::sync::Arc;

use axum::extract::Request;
use axum::handler::Handler;
use axum::response::Response;
use axum::routing::{MethodFilter, MethodRouter};
use utoipa::openapi::path::{HttpMethod, Operation};
use utoipa_axum::PathItemExt;
use utoipa_axum::router::{OpenApiRouter, UtoipaMethodRouter};

type Reply = Pin<Box<dyn Future<Output = Response> + Send>>;

/// A type-erased handler.
#[derive(Clone)]
pub struct Erased<S>(Arc<dyn Fn(Request, S) -> Reply + Send + Sync>);

impl<S> Erased<S> {
    pub fn new<T>(handler: impl Handler<T, S, Future = Reply>) -> Self {
        Self(Arc::new(move |request, state| handler.clone().call(request, state)))
    }
}

impl<S: Clone + 'static> Handler<(), S> for Erased<S> {
    type Future = Reply;

    fn call(self, request: Request, state: S) -> Reply {
        (self.0)(request, state)
    }
}

macro_rules! by_method {
    ($($name:ident $filter:ident),+) => {$(
        /// Routes one method to the handler. `merge` adds other methods of the same path.
        pub fn $name<T, S: Clone + Send + Sync + 'static>(handler: impl Handler<T, S, Future = Reply>) -> MethodRouter<S> {
            axum::routing::on(MethodFilter::$filter, Erased::new(handler))
        }
    )+};
}
by_method!(get GET, head HEAD, options OPTIONS, post POST, put PUT, patch PATCH, delete DELETE);

/// Routes every method to the handler.
pub fn any<T, S: Clone + Send + Sync + 'static>(handler: impl Handler<T, S, Future = Reply>) -> MethodRouter<S> {
    axum::routing::any(Erased::new(handler))
}

/// One row of a table of operations: the handlers of one path, each with a `#[utoipa::path]`.
#[macro_export]
macro_rules! routes {
    ($($handler:path),+ $(,)?) => {{
        let mut row = Default::default();
        $(
            let mut schemas = Vec::new();
            let description = utoipa_axum::routes!(@resolve_types $handler : schemas);
            row = $crate::routes::with_operation(row, schemas, description, $crate::routes::Erased::new($handler));
        )+
        row
    }};
}

/// Adds an operation to a row of `routes!`.
pub fn with_operation<S: Clone + Send + Sync + 'static>(
    (mut schemas, mut paths, router): UtoipaMethodRouter<S>,
    more_schemas: Vec<(String, utoipa::openapi::RefOr<utoipa::openapi::Schema>)>,
    (path, operation, methods): (String, Operation, Vec<HttpMethod>),
    handler: Erased<S>,
) -> UtoipaMethodRouter<S> {
    let router = methods.iter().fold(router, |router, method| router.on(method.to_method_filter(), handler.clone()));
    schemas.extend(more_schemas);
    paths.add_path_operation(&path, methods, operation);
    (schemas, paths, router)
}

/// Makes a router from a table of operations.
pub fn router_from_operations<S: Clone + Send + Sync + 'static>(
    operations: Vec<UtoipaMethodRouter<S>>,
) -> OpenApiRouter<S> {
    operations.into_iter().fold(OpenApiRouter::default(), OpenApiRouter::routes)
}
