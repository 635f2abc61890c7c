//! Imports one version: its bytes, headers, checksum, tags and lock. A version that cannot be copied gets a placeholder.
//!
//! Bytes are kept if their MD5s match the source's ETag. Otherwise they are read again from both stores, and the copy
//! is removed if they differ.

use anyhow::{Context, Result, bail, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::{HeaderMap, Method};
use md5::{Digest, Md5};
use onggi_cli_support::store::{Call, has_code, status_of, unless_missing, with_retries};
use onggi_formats::http::etag;
use onggi_formats::http::origin;
use onggi_formats::http::timestamp::iso_8601;
use onggi_formats::http::xml_writer::XmlWriter;
use onggi_formats::percent::segment;
use onggi_metadata::object::alias::id_text;
use onggi_metadata::object::import::{Origin, OriginId};
use onggi_metadata::object::{ETag, Pairs, StorageClass};

use crate::listing::{Entry, NULL};
use crate::original::{EtagUnverified, Gone, Lock, Opened, SourceVersion, Span, digest, tags_in, text};
use crate::{Bucket, Import};

/// The headers that are copied in addition to the user metadata.
const KEPT_HEADERS: [&str; 9] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "expires",
    "x-amz-server-side-encryption",
    "x-amz-server-side-encryption-aws-kms-key-id",
    "x-amz-website-redirect-location",
];

/// The algorithms whose stored checksums are kept, as they are named in headers.
const CHECKSUM_ALGORITHMS: [&str; 5] = ["crc32", "crc32c", "crc64nvme", "sha1", "sha256"];

/// The part size for an object whose parts are not known, unless that would give more than `PARTS_MAX` parts.
const RANGE_BYTES: u64 = 256 << 20;
const PARTS_MAX: u64 = 10_000;
const PUT_BYTES_MAX: u64 = 5 << 30;

pub struct Version<'a> {
    pub import: &'a Import<'a>,
    pub bucket: Bucket<'a>,
    pub entry: &'a Entry,
    pub origin: Origin,
    /// Whether it replaces a null version that has its bytes here.
    pub replaces_copy: bool,
}

/// The checksum that the source has stored with a version.
#[derive(Clone, Copy)]
struct StoredChecksum<'a> {
    algorithm: &'static str,
    /// The value in base64, or `None` if it is a checksum of the parts' checksums.
    whole: Option<&'a str>,
}

impl<'a> StoredChecksum<'a> {
    fn from_headers(head: &'a HeaderMap) -> Option<Self> {
        CHECKSUM_ALGORITHMS.into_iter().find_map(|algorithm| {
            let value = text(head, &format!("x-amz-checksum-{algorithm}")).filter(|value| !value.is_empty())?;
            let is_composite = value.contains('-') || text(head, "x-amz-checksum-type") == Some("COMPOSITE");
            Some(Self { algorithm, whole: if is_composite { None } else { Some(value) } })
        })
    }

    /// Adds the checksum to a PUT, or makes a multipart upload compute it from its parts.
    fn add_to(self, call: Call, is_multipart: bool) -> Call {
        let Self { algorithm, whole } = self;
        match whole {
            Some(value) if !is_multipart => call.header(&format!("x-amz-checksum-{algorithm}"), value),
            None if !is_multipart => call,
            _ => {
                let is_full = algorithm == "crc64nvme" || (whole.is_some() && algorithm.starts_with("crc"));
                call.header("x-amz-checksum-algorithm", algorithm.to_ascii_uppercase())
                    .header("x-amz-checksum-type", if is_full { "FULL_OBJECT" } else { "COMPOSITE" })
            }
        }
    }
}

impl Version<'_> {
    pub fn original(&self) -> SourceVersion<'_> {
        SourceVersion { from: self.import.from, bucket: self.bucket, entry: self.entry }
    }

    fn target_call(&self, method: Method) -> Call {
        match self.origin.id {
            OriginId::Null => self.key(method).query("versionId", NULL),
            OriginId::Own | OriginId::Alias(_) => self.imported_call(method),
        }
    }

    /// Returns a request for the imported version. Unlike `target_call`, it never addresses a null version that a
    /// program has written since.
    pub fn imported_call(&self, method: Method) -> Call {
        self.key(method).query("versionId", &id_text(self.origin.version, false, self.origin.alias()))
    }

    fn key(&self, method: Method) -> Call {
        Call::object(method, self.bucket.name, &self.entry.key)
    }

    /// Copies the version. `may_be_imported` means that it may have been imported already, with another ETag.
    pub async fn copy(&self, may_be_imported: bool) -> Result<()> {
        if may_be_imported && self.bucket.to.headers(self.imported_call(Method::HEAD)).await.is_ok() {
            return self.update_existing().await;
        }
        self.write().await
    }

    async fn write(&self) -> Result<()> {
        let report = &self.import.report;
        let to = self.bucket.to;
        let written = match &self.entry.etag {
            None => {
                to.bytes(self.key(Method::DELETE).header(origin::HEADER, origin::to_text(self.origin))).await.map(drop)
            }
            Some(etag) => self.copy_object(etag).await,
        };
        match written {
            Ok(()) => report.count(|counts| {
                counts.copied += 1;
                counts.copied_bytes += self.entry.bytes;
            }),
            // A response was lost, or a program has written the key here since the listing.
            Err(error) if to.has_refused(&error, "PreconditionFailed") => report.count(|counts| counts.unchanged += 1),
            Err(error) => {
                let is_gone = error.is::<Gone>() || matches!(status_of(&error), Some(404 | 412));
                if self.entry.etag.is_some() && !is_gone {
                    self.leave_out(&format!("{error:#}")).await;
                }
                return Err(error);
            }
        }
        self.sync_lock().await
    }

    /// Gives the version a placeholder, so that a read fails with `reason` and gets no older version. The caller reports
    /// the failure.
    pub async fn leave_out(&self, reason: &str) {
        let to = self.bucket.to;
        let subject = format!("{}/{}", self.bucket.source, self.entry.key);
        if self.replaces_copy {
            let note = "the copy that is here already is kept and served, because it may be the only readable one";
            return self.import.report.note(&subject, note);
        }
        let put = self.key(Method::PUT).header(origin::HEADER, origin::placeholder_text(self.origin, reason));
        match to.bytes(put.header("content-length", "0")).await {
            Err(error) if !to.has_refused(&error, "PreconditionFailed") => {
                let note = format!("it has no placeholder, so an older version may be served in its place: {error:#}");
                self.import.report.note(&subject, &note);
            }
            _ => {}
        }
    }

    /// Brings a version that was imported earlier up to date with the source.
    pub async fn update_existing(&self) -> Result<()> {
        let arguments = &self.import.arguments;
        let is_object = self.entry.etag.is_some();
        if is_object && arguments.check {
            match self.has_same_bytes(self.target_call(Method::GET)).await {
                // A takeover has left the version out. A listing does not show that.
                Err(error) if self.bucket.to.has_refused(&error, "InvalidObjectState") => return self.write().await,
                compared => ensure!(compared?, "version {} has other bytes here", self.entry.id),
            }
        }
        // Lifecycle rules can delete by tag, so the tags must be current.
        if is_object && (arguments.check || arguments.with_lifecycle) {
            self.sync_tags().await?;
        }
        self.sync_lock().await?;
        self.import.report.count(|counts| {
            counts.unchanged += 1;
            counts.unchanged_bytes += self.entry.bytes;
        });
        Ok(())
    }

    async fn copy_object(&self, etag: &str) -> Result<()> {
        let head = self.original().head().await?;
        let checksum = StoredChecksum::from_headers(&head);
        let is_mismatch = |error: &anyhow::Error| {
            ["BadDigest", "XAmzContentChecksumMismatch"].iter().any(|code| self.bucket.to.has_refused(error, code))
        };
        match self.copy_bytes(etag, &head, checksum).await {
            Err(error) if checksum.is_some() && is_mismatch(&error) => {
                self.copy_bytes(etag, &head, None).await?;
                let subject = format!("{}/{}", self.bucket.source, self.entry.key);
                self.import
                    .report
                    .note(&subject, "it is copied, but without its checksum, which does not match its bytes");
                Ok(())
            }
            copied => copied,
        }
    }

    async fn copy_bytes(&self, etag: &str, head: &HeaderMap, checksum: Option<StoredChecksum<'_>>) -> Result<()> {
        let tags = self.original().tags(&self.import.report).await?.unwrap_or_default();
        let begin = |method: Method| {
            let is_multipart = method == Method::POST;
            let call = self.with_headers(self.key(method), head, &tags);
            match checksum {
                Some(checksum) => checksum.add_to(call, is_multipart),
                None => call,
            }
        };
        let known_parts = self.original().parts();
        let uses_kms = text(head, "x-amz-server-side-encryption") == Some("aws:kms");
        let verified = match etag::parse(etag) {
            _ if uses_kms => Err(EtagUnverified.into()),
            Some(etag) if etag.is_opaque() => Err(EtagUnverified.into()),
            Some(ETag { parts: None, md5 }) if self.entry.bytes <= PUT_BYTES_MAX => {
                let put = begin(Method::PUT).header("content-md5", STANDARD.encode(md5));
                self.copy_span(Span::Whole, put).await.map(drop)
            }
            Some(ETag { parts: Some(parts), md5 }) => {
                let by_number = (1..=parts.min(PARTS_MAX as u32)).map(Span::Part).collect();
                let outcome = self.copy_multipart(begin(Method::POST), by_number, Some(md5)).await;
                match likely_part_bytes(self.entry.bytes, parts) {
                    Some(step) if known_parts.is_none() && outcome.as_ref().is_err_and(needs_fallback) => {
                        self.copy_multipart(begin(Method::POST), self.ranges(step), Some(md5)).await
                    }
                    _ => outcome,
                }
            }
            _ => Err(EtagUnverified.into()),
        };
        if !verified.as_ref().is_err_and(needs_fallback) {
            return verified;
        }
        self.original().verify_on_tier().await?;
        let bytes = self.entry.bytes;
        let step = RANGE_BYTES.max(self.entry.bytes.div_ceil(PARTS_MAX));
        let is_in_directory = known_parts.is_some();
        let is_copied = self.copy_opaque_parts(begin(Method::POST), etag, checksum).await?;
        match known_parts.filter(|parts| parts.len() > 1) {
            _ if is_copied => {}
            Some(parts) => {
                self.copy_multipart(begin(Method::POST), parts.into_iter().map(Span::Range).collect(), None).await?
            }
            None if bytes <= step => self.copy_span(Span::Whole, begin(Method::PUT)).await.map(drop)?,
            None => self.copy_multipart(begin(Method::POST), self.ranges(step), None).await?,
        }
        let compared = self.has_same_bytes(self.imported_call(Method::GET)).await;
        if !matches!(compared, Ok(true)) {
            self.bucket
                .to
                .bytes(self.imported_call(Method::DELETE))
                .await
                .context("cannot remove a copy that was not verified")?;
        }
        ensure!(compared?, "the source returns other bytes each time");
        // For an unencrypted file, a mismatched ETag is the only sign of damage.
        if is_in_directory && !etag.is_empty() && !head.contains_key("x-amz-server-side-encryption") {
            let subject = format!("{}/{}", self.bucket.source, self.entry.key);
            self.import.report.note(&subject, "it is copied, but its ETag could not be verified, and changes");
        }
        Ok(())
    }

    /// Copies a multipart object with an opaque ETag part by part, so that it keeps its parts and a composite checksum.
    /// Returns `false` for other objects, and if the source does not serve the parts. The caller verifies the copy.
    async fn copy_opaque_parts(&self, begin: Call, etag: &str, checksum: Option<StoredChecksum<'_>>) -> Result<bool> {
        let Some(parts) = etag::parse(etag).filter(ETag::is_opaque).and_then(|etag| etag.parts) else {
            return Ok(false);
        };
        // The ETag of a single PUT counts one part, too.
        if parts == 1 && checksum.is_none_or(|checksum| checksum.whole.is_some()) {
            return Ok(false);
        }
        let by_number = (1..=parts.min(PARTS_MAX as u32)).map(Span::Part).collect();
        match self.copy_multipart(begin, by_number, None).await {
            Err(error) if needs_fallback(&error) => Ok(false),
            outcome => outcome.map(|()| true),
        }
    }

    /// Returns parts that have `step` bytes, except the last one.
    fn ranges(&self, step: u64) -> Vec<Span> {
        let range = |number: u64| Span::Range(number * step..self.entry.bytes.min((number + 1) * step));
        (0..self.entry.bytes.div_ceil(step)).map(range).collect()
    }

    fn with_headers(&self, mut call: Call, head: &HeaderMap, tags: &Pairs) -> Call {
        let is_kept = |name: &&str| name.starts_with("x-amz-meta-") || KEPT_HEADERS.contains(name);
        for name in head.keys().map(|name| name.as_str()).filter(is_kept) {
            let values: Vec<_> = head.get_all(name).iter().map(|value| value.as_bytes()).collect();
            call = call.header(name, values.join(&b','));
        }
        if let Some(class) = text(head, "x-amz-storage-class").and_then(StorageClass::parse) {
            call = call.header("x-amz-storage-class", class.to_string());
        }
        let tags: Vec<_> = tags.iter().map(|(name, value)| format!("{}={}", segment(name), segment(value))).collect();
        if !tags.is_empty() {
            call = call.header("x-amz-tagging", tags.join("&"));
        }
        call.header(origin::HEADER, origin::to_text(self.origin))
    }

    /// Streams a span from the source into the request `write`. Returns its size, and the ETag that it has here.
    async fn copy_span(&self, span: Span, write: Call) -> Result<(u64, String)> {
        let expected_bytes = match &span {
            Span::Whole => Some(self.entry.bytes),
            Span::Part(_) => None,
            Span::Range(range) => Some(range.end - range.start),
        };
        with_retries(expected_bytes.unwrap_or(self.entry.bytes).min(PUT_BYTES_MAX), async || {
            let Opened { bytes, body, failure } = self.original().open(&span).await?;
            ensure!(
                expected_bytes.is_none_or(|expected| bytes == expected),
                "the source sends another size than it lists"
            );
            let written =
                self.bucket.to.send(write.clone().header("content-length", bytes.to_string()), Some(body)).await;
            if let Some(reason) = failure.get() {
                bail!("{reason}");
            }
            Ok((bytes, text(written?.headers(), "etag").unwrap_or("").to_owned()))
        })
        .await
    }

    /// Copies the version as a multipart upload, with one part for each of `spans`. `expected_md5` is the MD5 of the
    /// parts' MD5s.
    async fn copy_multipart(&self, begin: Call, spans: Vec<Span>, expected_md5: Option<[u8; 16]>) -> Result<()> {
        let to = self.bucket.to;
        self.abort_earlier_uploads().await?;
        let created = to.document(begin.query("uploads", "")).await?;
        let upload_call = |method| self.key(method).query("uploadId", created.text("UploadId").unwrap_or(""));
        let upload = async {
            let mut etags = Vec::new();
            let mut md5s = Md5::new();
            let mut bytes = 0;
            for (number, span) in (1_u32..).zip(spans) {
                let write = upload_call(Method::PUT).query("partNumber", &number.to_string());
                let (part_bytes, etag) = self.copy_span(span, write).await?;
                md5s.update(etag::parse(&etag).context("a part has no ETag")?.md5);
                etags.push((number, etag));
                bytes += part_bytes;
            }
            ensure!(bytes == self.entry.bytes && expected_md5.is_none_or(|md5| md5s.finalize() == md5), EtagUnverified);
            let parts = XmlWriter::root("CompleteMultipartUpload", |xml| {
                for (number, etag) in &etags {
                    xml.nest("Part", |xml| {
                        xml.number("PartNumber", number);
                        xml.text("ETag", etag);
                    });
                }
            });
            to.document(upload_call(Method::POST).body(parts)).await.map(drop)
        };
        let outcome = upload.await;
        if outcome.is_err() {
            // If the abort fails, the next run aborts the upload.
            let _ = to.bytes(upload_call(Method::DELETE)).await;
        }
        outcome
    }

    /// Aborts the uploads that an interrupted run left behind, because their parts count towards the quota.
    async fn abort_earlier_uploads(&self) -> Result<()> {
        let to = self.bucket.to;
        let key = &self.entry.key;
        let uploads =
            to.document(Call::bucket(Method::GET, self.bucket.name).query("uploads", "").query("prefix", key)).await?;
        for upload in
            uploads.children("Upload").filter(|upload| upload.child("Key").is_some_and(|listed| listed.text == *key))
        {
            unless_missing(
                to.bytes(self.key(Method::DELETE).query("uploadId", upload.text("UploadId").unwrap_or(""))).await,
            )?;
        }
        Ok(())
    }

    async fn has_same_bytes(&self, target: Call) -> Result<bool> {
        let source = with_retries(self.entry.bytes, async || self.original().digest().await);
        let target = with_retries(self.entry.bytes, async || digest(self.bucket.to, target.clone()).await);
        let (source, target) = tokio::try_join!(source, target)?;
        Ok(source == target)
    }

    async fn sync_tags(&self) -> Result<()> {
        let to = self.bucket.to;
        let Some(wanted) = self.original().tags(&self.import.report).await? else { return Ok(()) };
        if wanted != tags_in(&to.document(self.target_call(Method::GET).query("tagging", "")).await?) {
            let write_tag = |xml: &mut XmlWriter, (name, value): &(String, String)| {
                xml.nest("Tag", |xml| {
                    [("Key", name), ("Value", value)].iter().for_each(|(name, text)| xml.text(name, text))
                });
            };
            let document = XmlWriter::root("Tagging", |xml| {
                xml.nest("TagSet", |xml| wanted.iter().for_each(|tag| write_tag(xml, tag)))
            });
            to.bytes(self.target_call(Method::PUT).query("tagging", "").body(document)).await?;
        }
        Ok(())
    }

    /// Copies the retention and the legal hold. Each run compares them, because backup programs keep extending locks.
    /// Only `--delete` weakens a lock.
    async fn sync_lock(&self) -> Result<()> {
        if !self.bucket.has_locks || self.entry.etag.is_none() {
            return Ok(());
        }
        let arguments = &self.import.arguments;
        let original = self.original();
        let to = self.bucket.to;
        let (source_lock, target_lock) =
            tokio::try_join!(original.lock(), Lock::fetch(to, self.target_call(Method::GET)))?;
        if source_lock.retention != target_lock.retention
            && (arguments.delete || source_lock.retention > target_lock.retention)
        {
            let document = XmlWriter::root("Retention", |xml| {
                if let Some((until_s, mode)) = &source_lock.retention {
                    xml.text("Mode", mode);
                    xml.text("RetainUntilDate", &iso_8601(until_s * 1000));
                }
            });
            let put = self.target_call(Method::PUT).query("retention", "");
            let put = put.header("x-amz-bypass-governance-retention", "true");
            to.bytes(put.body(document)).await.context("its retention")?;
        }
        if source_lock.is_held != target_lock.is_held && (arguments.delete || source_lock.is_held) {
            let document =
                XmlWriter::root("LegalHold", |xml| xml.text("Status", if source_lock.is_held { "ON" } else { "OFF" }));
            to.bytes(self.target_call(Method::PUT).query("legal-hold", "").body(document))
                .await
                .context("its legal hold")?;
        }
        Ok(())
    }
}

fn needs_fallback(error: &anyhow::Error) -> bool {
    let codes = ["BadDigest", "EntityTooSmall", "EntityTooLarge", "InvalidPartNumber", "InvalidPart"];
    error.is::<EtagUnverified>()
        || codes.iter().any(|code| has_code(error, code))
        || matches!(status_of(error), Some(416 | 501))
}

/// Guesses the part size, which Ceph 16 does not report. Clients use whole MiB, and most use one of the defaults listed
/// here.
fn likely_part_bytes(bytes: u64, parts: u32) -> Option<u64> {
    let parts = Some(u64::from(parts)).filter(|parts| (2..=PARTS_MAX).contains(parts))?;
    let sizes = [8, 5, 16, 15, 64, 100, bytes.div_ceil(parts << 20).max(5)].map(|mib| mib << 20);
    sizes.into_iter().find(|size| *size <= PUT_BYTES_MAX && bytes.div_ceil(*size) == parts)
}
