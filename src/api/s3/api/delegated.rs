//! S3's operations for an access key that another protocol has authenticated, which is SFTP. They are authorized, counted
//! and logged like signed requests.

use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use http::StatusCode;
use onggi_admission::ticket;
use onggi_cluster::metadata::bucket::BucketRecord;
use onggi_cluster::metadata::object::Pairs;
use onggi_cluster::metadata::object::query::ObjectPage;
use onggi_observability::access;
use onggi_services::Principal;

use crate::api::{RequestInfo, S3Api, note_object};
use crate::bucket::logging::RequestFacts;
use crate::bucket::read_bucket_page;
use crate::error::{ErrorCode, Result};
use crate::object::list::read_page;
use crate::reply::Reply;
use crate::request::Request;
use crate::request_body::RequestBody;
use crate::router::{self, Operation, Target};

/// The clients of these requests cannot be asked to slow down, so a request waits this long for a bucket's rate limit.
const RATE_WAIT_MAX: Duration = Duration::from_secs(10);
const RATE_PAUSE: Duration = Duration::from_millis(100);

impl S3Api {
    /// Runs an operation. The request is in path style.
    pub fn call_for<'a>(
        &'a self,
        user: &'a Principal,
        request: http::Request<RequestBody>,
        info: &'a RequestInfo,
    ) -> BoxFuture<'a, Result<Reply>> {
        let (head, body) = request.into_parts();
        let head = http::Request::from_parts(head, ());
        let facts = RequestFacts::from_request(&head, info);
        let work = Box::pin(async move {
            let (operation, mut request) = self.admit_delegated(user, &head, info).await?;
            request.body = body;
            self.run_admitted(operation, request).await
        });
        Box::pin(self.logged(facts, work))
    }

    /// Authorizes a request by what it addresses, and does not run it.
    pub fn check_for<'a>(
        &'a self,
        user: &'a Principal,
        head: http::Request<()>,
        info: &'a RequestInfo,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move { self.admit_delegated(user, &head, info).await.map(drop) })
    }

    /// Returns the tags of the object of a HEAD request, so that its next version can keep them. They must not be shown
    /// to the client, which may not have the right to read them.
    pub fn tags_for<'a>(
        &'a self,
        user: &'a Principal,
        head: http::Request<()>,
        info: &'a RequestInfo,
    ) -> BoxFuture<'a, Result<Pairs>> {
        Box::pin(async move {
            let (_, request) = self.admit_delegated(user, &head, info).await?;
            let found = self.services.objects.find(&request.principal, &request.object()?, request.version()?).await?;
            Ok(found.object.tags.clone())
        })
    }

    /// Runs a request for ListObjects.
    pub fn list_objects_for<'a>(
        &'a self,
        user: &'a Principal,
        head: http::Request<()>,
        info: &'a RequestInfo,
    ) -> BoxFuture<'a, Result<ObjectPage>> {
        let facts = RequestFacts::from_request(&head, info);
        let work = Box::pin(async move {
            let (_, request) = self.admit_delegated(user, &head, info).await?;
            Ok(read_page(&self.services, &request).await?.1)
        });
        Box::pin(self.logged(facts, work))
    }

    pub fn list_buckets_for<'a>(
        &'a self,
        user: &'a Principal,
        info: &'a RequestInfo,
    ) -> BoxFuture<'a, Result<Vec<BucketRecord>>> {
        Box::pin(async move {
            let (_, request) = self.admit_delegated(user, &http::Request::new(()), info).await?;
            Ok(read_bucket_page(&self.services, &request).await?.buckets)
        })
    }

    async fn admit_delegated(
        &self,
        user: &Principal,
        head: &http::Request<()>,
        info: &RequestInfo,
    ) -> Result<(Operation, Request)> {
        let started = Instant::now();
        loop {
            let route = router::route(head.method(), head.uri(), head.headers(), &[])?;
            if let Ok(bucket) = route.target.bucket() {
                bucket.check_reserved(self.services.dialect())?;
            }
            match &route.target {
                Target::Object { bucket, key } => note_object(bucket, key, None),
                Target::Bucket { bucket } if !head.method().is_safe() => access::note_object(|| bucket.to_string()),
                _ => {}
            }
            let operation = route.operation;
            match self.admit_for(user.clone(), route, head.headers().clone(), info).await {
                Ok(request) => return Ok((operation, request)),
                Err(error) if error.code != ErrorCode::SlowDown || !ticket::is_over_rate() => return Err(error),
                Err(error) if started.elapsed() >= RATE_WAIT_MAX => return Err(error),
                Err(_) => {}
            }
            tokio::time::sleep(RATE_PAUSE).await;
        }
    }

    /// Records the work in the access log of its bucket.
    async fn logged<T>(&self, facts: RequestFacts, work: BoxFuture<'_, Result<T>>) -> Result<T> {
        let answer = async {
            let result = work.await;
            let status = result.as_ref().map_or_else(|error| error.code.status(), |_| StatusCode::OK);
            let mut response = http::Response::new(result);
            *response.status_mut() = status;
            response
        };
        self.log_console_request(facts, answer).await.into_body()
    }
}
