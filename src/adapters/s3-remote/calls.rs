//! The S3 request behind each call of `RemoteStore`.

use std::ops::Range;
use std::time::Duration;

use futures::TryStreamExt;
use http::{Method, StatusCode};
use onggi_cluster::metadata::object::Pairs;
use onggi_cluster::remote::{
    KeyChange, ListOptions, ObjectPage, PutOptions, ReadOptions, RemoteBody, RemoteError, RemoteErrorKind,
    RemoteFuture, RemoteHead, RemoteObject, RemotePart, RemoteResult, RemoteStore, RemoteUpload, RemoteWritten,
};

use crate::client::{Call, Client};
use crate::failure::MINIO_CODE;
use crate::{documents, headers};

/// Some stores are silent while they join the parts of a large object.
const COMPLETION_STALL: Duration = Duration::from_secs(10 * 60);
const PAGE_ENTRIES_MAX: u16 = 1000;
const UPLOAD_PAGES_MAX: usize = 10;

impl Client {
    fn read_call(&self, method: Method, key: &str, options: &ReadOptions) -> RemoteResult<Call> {
        let mut call = self.object(method, key)?.query_if("versionId", options.version.as_deref());
        if let Some(etag) = &options.if_match {
            call = call.header("if-match", headers::quoted_etag(etag));
        }
        if options.wants_checksum {
            call = call.header("x-amz-checksum-mode", "ENABLED".to_owned());
        }
        match &options.range {
            Some(range) if range.is_empty() => Err(headers::invalid_range()),
            // Stores parse positions as signed numbers.
            Some(range) if i64::try_from(range.end).is_err() => {
                Ok(call.header("range", format!("bytes={}-", range.start)))
            }
            Some(range) => Ok(call.header("range", format!("bytes={}-{}", range.start, range.end - 1))),
            None => Ok(call),
        }
    }

    async fn head_object(&self, key: &str, options: &ReadOptions) -> RemoteResult<RemoteHead> {
        let options = ReadOptions { range: None, ..options.clone() };
        let response = self.exchange(self.read_call(Method::HEAD, key, &options)?).await?;
        let status = response.status();
        if status.is_success() {
            let (head, _) = response.into_parts();
            return Ok(headers::parse_object(&head, &options)?.0);
        }
        let is_ambiguous = matches!(status, StatusCode::BAD_REQUEST | StatusCode::FORBIDDEN | StatusCode::NOT_FOUND);
        if !is_ambiguous || response.headers().contains_key(MINIO_CODE) {
            return Err(self.error_from(response, true).await);
        }
        // Only the body of an error tells a missing object from a missing bucket, or from the 404 of a proxy. If the
        // object has appeared in the meantime, dropping its body closes the connection.
        let object = self.get_object(key, &options).await?;
        // SeaweedFS answers the GET of a folder, but not its HEAD.
        if status == StatusCode::NOT_FOUND && object.head.etag.is_empty() && object.head.bytes == 0 {
            return Err(RemoteError::new(RemoteErrorKind::NotFound, "the remote has only a folder with this name"));
        }
        Ok(object.head)
    }

    async fn get_object(&self, key: &str, options: &ReadOptions) -> RemoteResult<RemoteObject> {
        let (head, body) = self.send(self.read_call(Method::GET, key, options)?).await?.into_parts();
        let (head, range) = headers::parse_object(&head, options)?;
        let body = self.download(body, range.end - range.start);
        Ok(RemoteObject { head, range, body })
    }

    /// Asks with HEAD, and then with GET, because SeaweedFS names the range only then.
    async fn find_part(&self, key: &str, etag: &str, number: u16) -> RemoteResult<Option<Range<u64>>> {
        for method in [Method::HEAD, Method::GET] {
            let call = self.object(method, key)?.query("partNumber", &number.to_string());
            let response = self.exchange(call).await?;
            if matches!(response.status().as_u16(), 400 | 404 | 405 | 416 | 501) {
                return Ok(None);
            }
            if !response.status().is_success() {
                return Err(self.error_from(response, true).await);
            }
            let head = response.headers();
            if !headers::counts_parts_of(head, etag) {
                return Ok(None);
            }
            if let Some(range) = headers::content_range(head) {
                return Ok(Some(range));
            }
            if etag.ends_with("-1") {
                return Ok(Some(0..headers::content_length(head)?));
            }
        }
        Ok(None)
    }

    async fn send_upload(&self, call: Call, body: RemoteBody) -> RemoteResult<RemoteWritten> {
        let response = self.send(call.upload(body)).await?;
        Ok(RemoteWritten { etag: headers::etag(response.headers())?, version: headers::version(response.headers()) })
    }

    async fn all_parts(&self, key: &str, upload: &str) -> RemoteResult<Vec<RemotePart>> {
        let mut parts: Vec<RemotePart> = Vec::new();
        loop {
            let after = parts.last().map(|part| part.number);
            let call = self.object(Method::GET, key)?.query("uploadId", upload);
            let call = call.query_if("part-number-marker", after.map(|number| number.to_string()).as_deref());
            let document = self.document(call, "ListPartsResult").await?.into_body();
            for entry in document.children("Part") {
                parts.push(documents::part(entry)?);
            }
            parts.sort_by_key(|part| part.number);
            parts.dedup_by_key(|part| part.number);
            if !documents::is_truncated(&document) {
                return Ok(parts);
            }
            if parts.last().map(|part| part.number) == after {
                return Err(headers::lacks("next part"));
            }
        }
    }

    async fn list_objects(&self, options: &ListOptions) -> RemoteResult<ObjectPage> {
        let mut page = self.list_page(options).await?;
        let is_empty = page.objects.is_empty() && page.prefixes.is_empty();
        if !is_empty && self.merges_slashes(&options.prefix).await? {
            return Ok(ObjectPage { is_by_folder: page.is_by_folder, ..ObjectPage::default() });
        }
        if page.is_by_folder {
            for object in &mut page.objects {
                let is_doubtful = object.bytes > 0 && object.key.ends_with('/');
                object.is_listed_as_folder = is_doubtful && self.breaks_off(&object.key).await?;
            }
        }
        Ok(page)
    }

    /// Returns whether a GET of the key ends before its first byte. SeaweedFS ends it so for `a/`, if the bytes that it
    /// lists under that key are those of `a`.
    async fn breaks_off(&self, key: &str) -> RemoteResult<bool> {
        let options = ReadOptions::default();
        let first = match self.get_object(key, &options).await {
            Ok(mut object) => object.body.try_next().await,
            Err(error) => Err(error),
        };
        match first {
            Err(error) if error.kind == RemoteErrorKind::Unavailable => Ok(true),
            Err(error) if matches!(error.kind, RemoteErrorKind::Throttled | RemoteErrorKind::Unreachable) => Err(error),
            _ => Ok(false),
        }
    }

    /// Returns whether the store ignores a doubled slash in this prefix. SeaweedFS lists the object `a/b` as `a//b` for
    /// the prefix `a//b`, but under its real key for the prefix `a//`.
    async fn merges_slashes(&self, prefix: &str) -> RemoteResult<bool> {
        let Some(at) = self.full_key(prefix).rfind("//") else { return Ok(false) };
        let folder = &prefix[..at + 2 - self.settings.prefix.len()];
        let options = ListOptions { prefix: folder.to_owned(), limit: Some(1), ..ListOptions::default() };
        Ok(self.list_page(&options).await?.objects.iter().any(|object| !object.key.starts_with(folder)))
    }

    async fn list_page(&self, options: &ListOptions) -> RemoteResult<ObjectPage> {
        let limit = options.limit.unwrap_or(PAGE_ENTRIES_MAX).clamp(1, PAGE_ENTRIES_MAX);
        let start_after = options.start_after.as_deref().filter(|key| !key.is_empty() && options.token.is_none());
        let call = self
            .bucket(Method::GET)
            .query("list-type", "2")
            .query("encoding-type", "url")
            .query("max-keys", &limit.to_string())
            .query("prefix", &self.full_key(&options.prefix))
            .query_if("delimiter", options.delimiter.as_deref().filter(|delimiter| !delimiter.is_empty()))
            .query_if("start-after", start_after.map(|key| self.full_key(key)).as_deref())
            .query_if("continuation-token", options.token.as_deref());
        let response = self.document(call, "ListBucketResult").await?;
        let mut page = documents::object_page(response.body(), &self.settings.prefix, options)?;
        // A proxy may have replaced the header.
        page.is_by_folder = headers::text(response.headers(), "server")
            .is_some_and(|name| name.starts_with("SeaweedFS"))
            || !page.objects.is_sorted_by(|one, next| one.key <= next.key);
        page.hides_nested_keys = headers::is_minio(response.headers());
        Ok(page)
    }

    async fn open_uploads(&self, prefix: &str) -> RemoteResult<Vec<RemoteUpload>> {
        let mut uploads: Vec<RemoteUpload> = Vec::new();
        for _ in 0..UPLOAD_PAGES_MAX {
            // The keys are not requested in encoded form, because SeaweedFS would only claim to encode them.
            let mut call = self.bucket(Method::GET).query("uploads", "").query("prefix", &self.full_key(prefix));
            if let Some(last) = uploads.last() {
                call = call.query("key-marker", &self.full_key(&last.key)).query("upload-id-marker", &last.id);
            }
            let document = self.document(call, "ListMultipartUploadsResult").await?.into_body();
            for entry in document.children("Upload") {
                uploads.push(documents::upload(&document, entry, &self.settings.prefix)?);
            }
            if !documents::is_truncated(&document) {
                break;
            }
        }
        if uploads.is_empty() && prefix.ends_with('/') {
            return self.uploads_in_folder(prefix).await;
        }
        Ok(uploads)
    }

    /// MinIO lists uploads only for a whole key, or without any prefix. It then lists all of them in one page.
    async fn uploads_in_folder(&self, folder: &str) -> RemoteResult<Vec<RemoteUpload>> {
        let call = self.bucket(Method::GET).query("uploads", "");
        let document = self.document(call, "ListMultipartUploadsResult").await?.into_body();
        // The keys outside the prefix of the remote give an error.
        let uploads = document
            .children("Upload")
            .filter_map(|entry| documents::upload(&document, entry, &self.settings.prefix).ok());
        Ok(uploads.filter(|upload| upload.key.starts_with(folder)).collect())
    }
}

/// Treats an error of the kind `gone` as success.
fn unless_gone(result: RemoteResult<()>, gone: RemoteErrorKind) -> RemoteResult<()> {
    match result {
        Err(error) if error.kind == gone => Ok(()),
        result => result,
    }
}

impl RemoteStore for Client {
    fn head<'a>(&'a self, key: &'a str, options: &'a ReadOptions) -> RemoteFuture<'a, RemoteHead> {
        Box::pin(self.head_object(key, options))
    }

    fn get<'a>(&'a self, key: &'a str, options: &'a ReadOptions) -> RemoteFuture<'a, RemoteObject> {
        Box::pin(self.get_object(key, options))
    }

    fn part_range<'a>(&'a self, key: &'a str, etag: &'a str, number: u16) -> RemoteFuture<'a, Option<Range<u64>>> {
        Box::pin(self.find_part(key, etag, number))
    }

    fn put<'a>(&'a self, key: &'a str, options: &'a PutOptions, body: RemoteBody) -> RemoteFuture<'a, RemoteWritten> {
        Box::pin(async move {
            let call = self.object(Method::PUT, key)?.headers(headers::for_object(options));
            self.send_upload(call.headers(headers::for_conditions(options)), body).await
        })
    }

    fn delete<'a>(&'a self, key: &'a str, version: Option<&'a str>) -> RemoteFuture<'a, ()> {
        Box::pin(async move {
            let call = self.object(Method::DELETE, key)?.query_if("versionId", version);
            unless_gone(self.confirm(call).await, RemoteErrorKind::NotFound)
        })
    }

    fn tags<'a>(&'a self, key: &'a str, version: Option<&'a str>) -> RemoteFuture<'a, Pairs> {
        Box::pin(async move {
            let call = self.object(Method::GET, key)?.query("tagging", "").query_if("versionId", version);
            self.tagging(call).await?.as_ref().map_or(Ok(Pairs::new()), documents::tags)
        })
    }

    fn set_tags<'a>(&'a self, key: &'a str, version: Option<&'a str>, tags: &'a Pairs) -> RemoteFuture<'a, ()> {
        Box::pin(async move {
            let call = self.object(Method::PUT, key)?.query("tagging", "").query_if("versionId", version);
            self.confirm(call.document(documents::tagging(tags))).await
        })
    }

    fn change_within<'a>(&'a self, key: &'a str, change: KeyChange<'a>, expiry: Duration) -> RemoteFuture<'a, ()> {
        Box::pin(async move {
            let method = if matches!(change, KeyChange::Delete) { Method::DELETE } else { Method::PUT };
            let call = self.object(method, key)?.expiry(expiry);
            match change {
                KeyChange::Put(options, body) => {
                    let call = call.headers(headers::for_object(options)).headers(headers::for_conditions(options));
                    self.send_upload(call, body).await.map(drop)
                }
                KeyChange::Delete => unless_gone(self.confirm(call).await, RemoteErrorKind::NotFound),
                KeyChange::SetTags(tags) => {
                    self.confirm(call.query("tagging", "").document(documents::tagging(tags))).await
                }
            }
        })
    }

    fn list<'a>(&'a self, options: &'a ListOptions) -> RemoteFuture<'a, ObjectPage> {
        Box::pin(self.list_objects(options))
    }

    fn is_versioned(&self) -> RemoteFuture<'_, bool> {
        Box::pin(async move {
            match self.document(self.bucket(Method::GET).query("versioning", ""), "VersioningConfiguration").await {
                Ok(response) => Ok(response.body().text("Status") == Some("Enabled")),
                Err(error) if error.kind == RemoteErrorKind::Unsupported => Ok(false),
                Err(error) => Err(error),
            }
        })
    }

    fn create_upload<'a>(&'a self, key: &'a str, options: &'a PutOptions) -> RemoteFuture<'a, String> {
        Box::pin(async move {
            let call = self.object(Method::POST, key)?.query("uploads", "").headers(headers::for_object(options));
            let response = self.document(call, "InitiateMultipartUploadResult").await?;
            Ok(documents::field(response.body(), "UploadId")?.to_owned())
        })
    }

    fn put_part<'a>(
        &'a self,
        key: &'a str,
        upload: &'a str,
        number: u16,
        body: RemoteBody,
    ) -> RemoteFuture<'a, RemotePart> {
        Box::pin(async move {
            let call =
                self.object(Method::PUT, key)?.query("partNumber", &number.to_string()).query("uploadId", upload);
            let bytes = body.bytes;
            Ok(RemotePart { number, bytes, etag: self.send_upload(call, body).await?.etag })
        })
    }

    fn list_parts<'a>(&'a self, key: &'a str, upload: &'a str) -> RemoteFuture<'a, Vec<RemotePart>> {
        Box::pin(self.all_parts(key, upload))
    }

    fn list_uploads<'a>(&'a self, prefix: &'a str) -> RemoteFuture<'a, Vec<RemoteUpload>> {
        Box::pin(self.open_uploads(prefix))
    }

    fn complete_upload<'a>(
        &'a self,
        key: &'a str,
        upload: &'a str,
        parts: &'a [RemotePart],
    ) -> RemoteFuture<'a, RemoteWritten> {
        Box::pin(async move {
            let call = self.object(Method::POST, key)?.query("uploadId", upload).document(documents::completion(parts));
            let response = self.document(call.stall(COMPLETION_STALL), "CompleteMultipartUploadResult").await?;
            let etag = headers::bare_etag(documents::field(response.body(), "ETag")?);
            Ok(RemoteWritten { etag, version: headers::version(response.headers()) })
        })
    }

    fn abort_upload<'a>(&'a self, key: &'a str, upload: &'a str) -> RemoteFuture<'a, ()> {
        Box::pin(async move {
            let call = self.object(Method::DELETE, key)?.query("uploadId", upload);
            unless_gone(self.confirm(call).await, RemoteErrorKind::NoSuchUpload)
        })
    }

    fn demanded_region(&self) -> Option<String> {
        self.demanded_region.lock().clone()
    }
}
