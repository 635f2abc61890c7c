//! `/account/buckets`: the S3 buckets of the signed-in user, for the web page. Programs use S3.
//!
//! The handlers are adapters between JSON and the S3 crate. Each describes its request as an S3 request, lets
//! `S3Api` admit it, and calls the function that S3's own handler calls. This module adds only that the caller must use
//! the web page, and that settings, restoring and the details of objects are reserved for the owner of a bucket.
//!
//! A MinIO user is admitted only by the handlers that take an `ObjectUser`.
//!
//! Invariant: before an operation runs, the same permissions have been checked as for a signed S3 request.

mod error;
mod objects;
mod rights;
mod uploads;

use axum::body::Body;
use axum::extract::{FromRequestParts, Path, Query, State};
use axum::response::{IntoResponse, Response};
use axum::{Json, Router};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::header::{CONTENT_TYPE, REFERER, USER_AGENT};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use md5::{Digest, Md5};
use onggi_admission::{Overload, ticket};
use onggi_cluster::metadata::bucket::Versioning;
use onggi_cluster::metadata::usage::DAYS;
use onggi_drive::DriveApi;
use onggi_drive::entry_json::Done;
use onggi_drive::error::DriveError;
use onggi_drive::operations::search::encoding::{self, TextEncoding};
use onggi_drive::request::{self, Document};
use onggi_drive::text_form;
use onggi_formats::percent::segment;
use onggi_s3::S3Api;
use onggi_s3::bucket::logging;
use onggi_s3::error::S3Error;
use onggi_s3::reply::Reply;
use onggi_s3::request::Request as S3Request;
use onggi_s3::router::{Operation, Query as S3Query, Route, Target};
use onggi_s3::{RequestInfo, authorize, bucket};
use onggi_services::Services;
use onggi_services::access::policy::NO_FACTS;
use onggi_services::accounts::{AccountError, KeySession};
use onggi_services::buckets::BucketSummary;
use onggi_services::{BucketName, KeyPair, ObjectTarget, Principal};
use onggi_web_middleware::auth::{self, AuthError};
use onggi_web_middleware::error_json::ErrorJson;
use onggi_web_middleware::routes;
use onggi_web_middleware::routes::router_from_operations;
use onggi_web_middleware::usage_json::UsageJson;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::UtoipaMethodRouter;

use crate::buckets::error::{BucketError, Result};

/// The state of the bucket API's handlers. It is cheap to clone.
#[derive(Clone)]
pub struct BucketApi {
    pub s3: S3Api,
    /// The drive API, which signs the URLs of downloads.
    pub drive: DriveApi,
}

impl BucketApi {
    pub fn router(self) -> Router {
        Router::from(router_from_operations(operations())).with_state(self)
    }

    fn services(&self) -> &Services {
        self.drive.services()
    }
}

/// Returns the table of operations, from which both the routes and the API description are built.
pub fn operations() -> Vec<UtoipaMethodRouter<BucketApi>> {
    vec![
        routes!(list, create),
        routes!(delete),
        routes!(usage),
        routes!(iam),
        routes!(text_encoding),
        routes!(setting, set, unset),
        routes!(rights::rights),
        routes!(objects::list),
        routes!(objects::versions),
        routes!(objects::download),
        routes!(objects::delete),
        routes!(objects::restore),
        routes!(objects::link),
        routes!(uploads::upload),
        routes!(uploads::resume, uploads::cancel),
    ]
}

/// A user of the web page, who uses their own buckets or buckets that other users have opened to them.
pub struct PageUser {
    principal: Principal,
    info: RequestInfo,
    /// Headers that a policy may compare.
    headers: HeaderMap,
    /// Set for a MinIO user, whose `principal` is that of their access key.
    key_session: Option<KeySession>,
}

impl FromRequestParts<BucketApi> for PageUser {
    type Rejection = AuthError;

    async fn from_request_parts(head: &mut Parts, api: &BucketApi) -> std::result::Result<Self, AuthError> {
        let caller = auth::authenticate(&api.services().accounts, head).await?;
        if !caller.is_console_session() {
            return Err(
                AccountError::Denied("buckets are only served to the web page here: programs use S3".into()).into()
            );
        }
        Self::new(caller.principal, None, head)
    }
}

/// A `PageUser` or a MinIO user, for handlers that do nothing but what S3 admits.
pub struct ObjectUser(PageUser);

impl FromRequestParts<BucketApi> for ObjectUser {
    type Rejection = AuthError;

    async fn from_request_parts(head: &mut Parts, api: &BucketApi) -> std::result::Result<Self, AuthError> {
        let services = api.services();
        let session = auth::authenticate_key_session(&services.accounts, &services.identity, head).await?;
        match session {
            Some(session) => PageUser::new(session.principal.clone(), Some(session), head).map(Self),
            None => PageUser::from_request_parts(head, api).await.map(Self),
        }
    }
}

impl PageUser {
    fn new(
        principal: Principal,
        key_session: Option<KeySession>,
        head: &Parts,
    ) -> std::result::Result<Self, AuthError> {
        let info = head.extensions.get::<RequestInfo>().cloned();
        let compared = [USER_AGENT, REFERER].into_iter();
        Ok(Self {
            principal,
            key_session,
            info: info.ok_or_else(|| AccountError::Invalid("the client's address is unknown".into()))?,
            headers: compared.filter_map(|name| Some((name.clone(), head.headers.get(&name)?.clone()))).collect(),
        })
    }

    /// Returns the key that signs the user's links. A MinIO user must not get the drive key, which is root's.
    fn signing_key(&self, api: &BucketApi) -> KeyPair {
        match &self.key_session {
            Some(session) => session.key.clone(),
            None => api.drive.drive_key(self.principal.user),
        }
    }

    /// Returns the names of the buckets that S3's ListBuckets shows to the user, or none if S3 refuses it.
    async fn listed_buckets(&self, api: &BucketApi) -> Result<Vec<String>> {
        let route = Route { operation: Operation::ListBuckets, target: Target::Service, query: S3Query::parse("")? };
        let listed = match api.s3.admit_for(self.principal.clone(), route, self.headers.clone(), &self.info).await {
            Ok(request) => bucket::read_bucket_page(api.services(), &request).await.map_err(BucketError::from),
            Err(error) => Err(with_rate_limit(error)),
        };
        match listed {
            Ok(page) => Ok(page.buckets.into_iter().map(|bucket| bucket.name).collect()),
            Err(error) if error.0.status == StatusCode::FORBIDDEN => Ok(Vec::new()),
            Err(error) => Err(error),
        }
    }

    /// Lets S3 admit the operation. `query` has the parameters that an S3 client would send.
    async fn admit(
        &self,
        api: &BucketApi,
        operation: Operation,
        target: Target,
        query: &[(&str, &str)],
    ) -> Result<S3Request> {
        self.admit_with_headers(api, operation, target, query, HeaderMap::new()).await
    }

    async fn admit_with_headers(
        &self,
        api: &BucketApi,
        operation: Operation,
        target: Target,
        query: &[(&str, &str)],
        mut headers: HeaderMap,
    ) -> Result<S3Request> {
        let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(query).finish();
        let route = Route { operation, target, query: S3Query::parse(&query)? };
        headers.extend(self.headers.clone());
        let admitted = api.s3.admit_for(self.principal.clone(), route, headers, &self.info).await;
        let request = admitted.map_err(with_rate_limit)?;
        // S3 leaves this check to the operation, but some handlers answer without running one.
        if request.restricted.is_none() {
            api.services().buckets.require_own(&self.principal, request.bucket()?, request.target.key()).await?;
        }
        Ok(request)
    }

    async fn require_own(&self, api: &BucketApi, bucket: &BucketName) -> Result<()> {
        Ok(api.services().buckets.require_own(&self.principal, bucket, None).await?)
    }

    /// Returns whether S3 would allow the user the operation in its plain form, without the optional headers that a
    /// request can add.
    async fn may(&self, api: &BucketApi, operation: Operation, target: Target, query: &[(&str, &str)]) -> Result<bool> {
        match logging::unlogged(self.admit(api, operation, target, query)).await {
            Ok(S3Request { restricted: Some(restricted), .. }) => {
                Ok(authorize::is_allowed(Some(&restricted), &authorize::resolved_access(&restricted, &NO_FACTS)?))
            }
            Err(error) if error.0.status == StatusCode::FORBIDDEN => Ok(false),
            admitted => admitted.map(|_| true),
        }
    }

    /// Runs an S3 operation on an existing bucket of the user. `path` follows the name of the bucket.
    async fn run(
        &self,
        api: &BucketApi,
        method: Method,
        bucket: &str,
        path: &str,
        parts: S3RequestParts,
    ) -> Result<Reply> {
        self.require_own(api, &BucketName::parse(bucket)?).await?;
        self.run_anywhere(api, method, &format!("/{}{path}", segment(bucket)), parts).await
    }

    async fn run_anywhere(&self, api: &BucketApi, method: Method, path: &str, parts: S3RequestParts) -> Result<Reply> {
        let mut request = http::Request::builder()
            .method(method)
            .uri(path)
            .body(parts.document)
            .map_err(|error| DriveError::invalid(format!("the address is not valid: {error}")))?;
        request.headers_mut().extend(self.headers.clone());
        request.headers_mut().extend(parts.headers);
        api.s3.run_for(self.principal.clone(), request, &self.info).await.map_err(with_rate_limit)
    }
}

/// Converts an error of S3. S3 answers a rate limit with 503, like any other overload, so the cause is restored here.
fn with_rate_limit(error: S3Error) -> BucketError {
    if ticket::is_over_rate() { DriveError::from(Overload::Rate).into() } else { error.into() }
}

fn s3_target(object: &ObjectTarget) -> Target {
    Target::Object { bucket: object.bucket.clone(), key: object.key.to_string() }
}

/// The headers and the body of an S3 request.
#[derive(Default)]
struct S3RequestParts {
    headers: HeaderMap,
    document: Bytes,
}

impl S3RequestParts {
    /// Builds a request with a document and its Content-MD5, because S3 requires a checksum for some documents.
    fn document(document: Bytes) -> Self {
        let digest = HeaderValue::try_from(STANDARD.encode(Md5::digest(&document)));
        let headers = digest.ok().map(|digest| (HeaderName::from_static("content-md5"), digest));
        Self { headers: headers.into_iter().collect(), document }
    }
}

#[derive(Serialize, ToSchema)]
pub struct Buckets {
    buckets: Vec<BucketJson>,
    /// The names of the buckets of the user's team spaces. Left out if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    of_spaces: Vec<String>,
    /// For a MinIO user, who owns no bucket: the names that ListBuckets returns. Left out if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    permitted: Vec<String>,
}

#[derive(Serialize, ToSchema)]
#[schema(as = Bucket)]
struct BucketJson {
    name: String,
    #[schema(format = DateTime)]
    created: String,
    /// The number of objects, without deleted ones.
    objects: u64,
    /// The number of versions that can be restored, including the latest ones.
    versions: u64,
    /// Everything that counts towards the quota: all versions, and unfinished uploads.
    bytes: u64,
    versioning: VersioningJson,
    /// Whether objects can be locked.
    object_lock: bool,
    /// Whether everybody, or everybody with an account, has some access to the bucket. Single objects may be public,
    /// too.
    public: bool,
}

/// Whether a bucket keeps versions. The bucket of the drive has `revisions`.
#[derive(Serialize, ToSchema)]
#[schema(as = BucketVersioning)]
#[serde(rename_all = "snake_case")]
enum VersioningJson {
    Off,
    Enabled,
    Suspended,
    Revisions,
}

impl From<BucketSummary> for BucketJson {
    fn from(BucketSummary { bucket, counters, is_public }: BucketSummary) -> Self {
        Self {
            name: bucket.name,
            created: text_form::time(bucket.created_ms),
            objects: counters.objects,
            versions: counters.versions,
            bytes: counters.bytes,
            versioning: match bucket.versioning {
                Versioning::Never => VersioningJson::Off,
                Versioning::Enabled => VersioningJson::Enabled,
                Versioning::Suspended => VersioningJson::Suspended,
                Versioning::Revisions => VersioningJson::Revisions,
            },
            object_lock: bucket.object_lock.is_some(),
            public: is_public,
        }
    }
}

/// List the buckets of the user
#[utoipa::path(
    get, path = "/account/buckets", tag = "buckets", operation_id = "list_buckets", security(("console" = [])),
    responses((status = 200, description = "All buckets, by name.", body = Buckets)),
)]
pub async fn list(State(api): State<BucketApi>, ObjectUser(user): ObjectUser) -> Result<Json<Buckets>> {
    if user.key_session.is_some() {
        let permitted = Box::pin(user.listed_buckets(&api)).await?;
        return Ok(Json(Buckets { buckets: Vec::new(), of_spaces: Vec::new(), permitted }));
    }
    let summaries = api.services().buckets.summaries(&user.principal).await?;
    let of_spaces = Box::pin(api.services().shares.buckets_of_spaces(&user.principal)).await?;
    let mut of_spaces: Vec<String> = of_spaces.into_iter().map(|bucket| bucket.name).collect();
    of_spaces.sort();
    Ok(Json(Buckets {
        buckets: summaries.into_iter().map(BucketJson::from).collect(),
        of_spaces,
        permitted: Vec::new(),
    }))
}

/// Get the growth of the user's buckets
#[utoipa::path(
    get, path = "/account/usage", tag = "buckets", operation_id = "get_usage", security(("console" = [])),
    responses((status = 200, description = "The bytes on each of the last days.", body = UsageJson)),
)]
pub async fn usage(State(api): State<BucketApi>, user: PageUser) -> Result<Json<UsageJson>> {
    Ok(Json(api.services().buckets.usage(&user.principal, DAYS).await?.into()))
}

/// Manage the IAM users, groups and policies of the user
///
/// The form and the answers are those of AWS IAM, errors included.
#[utoipa::path(
    post, path = "/account/iam", tag = "buckets", operation_id = "call_iam", security(("console" = [], "csrf" = [])),
    request_body(content((String = "application/x-www-form-urlencoded"))),
    responses((status = 200, description = "The answer.", content((String = "application/xml")))),
)]
pub async fn iam(State(api): State<BucketApi>, user: PageUser, body: Body) -> Result<Response> {
    let form = request::document(body).await?;
    Ok(api.s3.call_iam_for(&user.principal, &form, &user.info).await.map(Body::new))
}

/// Guess the encoding of a text
///
/// The body is the beginning of the text, up to 1 MiB.
#[utoipa::path(
    post, path = "/account/encoding", tag = "buckets", security(("console" = [], "csrf" = [])),
    request_body(content(("application/octet-stream"))),
    responses((status = 200, description = "The encoding in which the search reads the text.", body = TextEncoding)),
)]
pub async fn text_encoding(_: ObjectUser, body: Body) -> Result<Json<TextEncoding>> {
    Ok(encoding::guess(body).await?)
}

#[derive(Deserialize, ToSchema)]
#[schema(as = CreateBucket)]
#[serde(deny_unknown_fields)]
pub struct Create {
    name: String,
    /// Keeps the versions that are overwritten or deleted.
    #[serde(default)]
    versioning: bool,
    /// Allows locking objects. This also turns on versioning, and cannot be switched off again.
    #[serde(default)]
    object_lock: bool,
}

/// Create a bucket
#[utoipa::path(
    post, path = "/account/buckets", tag = "buckets", operation_id = "create_bucket", request_body = Create,
    security(("console" = [], "csrf" = [])),
    responses(
        (status = 200, description = "The bucket was created.", body = Done),
        (status = 409, description = "`exists`: the name is taken.", body = ErrorJson),
    ),
)]
pub async fn create(
    State(api): State<BucketApi>,
    user: PageUser,
    Document(arguments): Document<Create>,
) -> Result<Json<Done>> {
    let name = BucketName::parse(&arguments.name)?;
    // This is checked here, because S3 reports success if the caller already has such a bucket.
    if api.services().buckets.get(&user.principal, &name).await.is_ok() {
        return Err(DriveError::conflict("exists", "you already have a bucket of this name").into());
    }
    let mut parts = S3RequestParts::default();
    if arguments.object_lock {
        let name = HeaderName::from_static("x-amz-bucket-object-lock-enabled");
        parts.headers.insert(name, HeaderValue::from_static("true"));
    }
    user.run_anywhere(&api, Method::PUT, &format!("/{name}"), parts).await?;
    if arguments.versioning && !arguments.object_lock {
        let document = S3RequestParts::document(bucket::versioning(Versioning::Enabled).into());
        user.run(&api, Method::PUT, name.as_str(), "?versioning", document).await?;
    }
    Ok(Json(Done {}))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct Deletion {
    /// Also delete a bucket that is not empty, with everything in it.
    #[serde(default)]
    with_objects: bool,
}

/// Delete a bucket
#[utoipa::path(
    delete, path = "/account/buckets/{bucket}", tag = "buckets", operation_id = "delete_bucket",
    params(("bucket" = String, Path), Deletion), security(("console" = [], "csrf" = [])),
    responses(
        (status = 200, description = "The bucket was deleted.", body = Done),
        (status = 409, description = "`conflict`: the bucket is not empty, or is a drive.", body = ErrorJson),
    ),
)]
pub async fn delete(
    State(api): State<BucketApi>,
    user: PageUser,
    Path(name): Path<String>,
    Query(Deletion { with_objects }): Query<Deletion>,
) -> Result<Json<Done>> {
    let name = BucketName::parse(&name)?;
    user.require_own(&api, &name).await?;
    let target = Target::Bucket { bucket: name.clone() };
    let request = user.admit(&api, Operation::DeleteBucket, target, &[]).await?;
    if name.is_drive() {
        return Err(
            DriveError::conflict("conflict", "this bucket is your drive: delete its files on the page Files").into()
        );
    }
    bucket::remove_bucket(api.services(), &request, with_objects).await?;
    Ok(Json(Done {}))
}

/// Settings of S3 that the page shows, by the query parameters that select them.
const SETTINGS: [&str; 11] = [
    "cors",
    "encryption",
    "lifecycle",
    "notification",
    "object-lock",
    "policy",
    "publicAccessBlock",
    "replication",
    "tagging",
    "versioning",
    "website",
];

fn setting_query(setting: &str) -> Result<String> {
    if SETTINGS.contains(&setting) {
        Ok(format!("?{setting}"))
    } else {
        Err(DriveError::not_found(format!("the settings are {}", SETTINGS.join(", "))).into())
    }
}

/// Get a setting of a bucket
///
/// The settings have the names and documents of S3: `cors`, `encryption`, `lifecycle`, `notification`, `object-lock`,
/// `policy`, `publicAccessBlock`, `replication`, `tagging`, `versioning` and `website`.
#[utoipa::path(
    get, path = "/account/buckets/{bucket}/settings/{setting}", tag = "buckets", operation_id = "get_bucket_setting",
    params(("bucket" = String, Path), ("setting" = String, Path)), security(("console" = [])),
    responses(
        (status = 200, description = "The document.", content((String = "application/xml"), (String = "application/json"))),
        (status = 404, description = "`not_found`: the setting was never made.", body = ErrorJson),
    ),
)]
pub async fn setting(
    State(api): State<BucketApi>,
    user: PageUser,
    Path((name, setting)): Path<(String, String)>,
) -> Result<Response> {
    let reply = user.run(&api, Method::GET, &name, &setting_query(&setting)?, S3RequestParts::default()).await?;
    let (head, body) = reply.into_parts();
    let media_type = head.headers.get(CONTENT_TYPE).cloned().unwrap_or(HeaderValue::from_static("application/xml"));
    Ok(([(CONTENT_TYPE, media_type)], Body::new(body)).into_response())
}

/// Change a setting of a bucket
#[utoipa::path(
    put, path = "/account/buckets/{bucket}/settings/{setting}", tag = "buckets", operation_id = "set_bucket_setting",
    params(("bucket" = String, Path), ("setting" = String, Path)), security(("console" = [], "csrf" = [])),
    request_body(content((String = "application/xml"), (String = "application/json"))),
    responses((status = 204, description = "The setting was changed.")),
)]
pub async fn set(
    State(api): State<BucketApi>,
    user: PageUser,
    Path((name, setting)): Path<(String, String)>,
    body: Body,
) -> Result<StatusCode> {
    let document = S3RequestParts::document(request::document(body).await?);
    user.run(&api, Method::PUT, &name, &setting_query(&setting)?, document).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Remove a setting of a bucket
#[utoipa::path(
    delete, path = "/account/buckets/{bucket}/settings/{setting}", tag = "buckets",
    operation_id = "remove_bucket_setting", params(("bucket" = String, Path), ("setting" = String, Path)),
    security(("console" = [], "csrf" = [])),
    responses((status = 204, description = "The bucket does not have this setting any more.")),
)]
pub async fn unset(
    State(api): State<BucketApi>,
    user: PageUser,
    Path((name, setting)): Path<(String, String)>,
) -> Result<StatusCode> {
    user.run(&api, Method::DELETE, &name, &setting_query(&setting)?, S3RequestParts::default()).await?;
    Ok(StatusCode::NO_CONTENT)
}
