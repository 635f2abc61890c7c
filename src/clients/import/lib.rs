//! `onggi admin import`: copies the buckets of another S3 store, or of MinIO's data directories
//! (docs/cookbook/from-minio.md).
//!
//! This module orders the steps, copies the settings of buckets, and decides which versions of a key are missing or
//! surplus. An import keeps no state and only reads the source, so a run can be interrupted anywhere and repeated.

// The `print!` and `println!` macros of this crate replace the standard ones.
#[macro_use]
extern crate onggi_cli_support;

mod access;
mod as_source;
mod ceph;
mod directory;
mod listing;
mod original;
mod policies;
mod report;
mod rules;
mod source;
mod tiers;
mod users;
mod version;

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, Result, anyhow, ensure};
use bytes::Bytes;
use clap::Args;
use futures::future::LocalBoxFuture;
use futures::{TryStreamExt, stream};
use http::Method;
use onggi_cli_support::connection::ConnectionArguments;
use onggi_cli_support::https::{AdminClient, authority};
use onggi_cli_support::store::{Call, Store, has_code, status_of, unless_missing};
use onggi_formats::http::xml_reader::{Element, parse_tree};
use onggi_formats::http::xml_writer::XmlWriter;
use onggi_formats::key_pair::{KeyPair, Secret};
use onggi_minio_data::{MinioData, Secrets, bucket_policy, ellipses};

use crate::ceph::Ceph;
use crate::directory::{Directory, report_unreadable};
pub use crate::listing::origins;
use crate::listing::{Entry, Listing, NULL, Pair, pair_up};
pub use crate::original::tags_in_header;
use crate::report::Interrupted;
pub use crate::report::{Counts, Observer, Report};
use crate::source::Source;
pub use crate::tiers::blocking_stream;
use crate::version::Version;

/// Bucket settings whose documents are copied unchanged. The first must be set before any object is copied.
const SETTINGS: [&str; 5] = ["encryption", "object-lock", "tagging", "cors", "website"];
/// The root element of Ceph's response to a request for a setting that it does not know.
const LISTING: &str = "ListBucketResult";
const JOBS: u16 = 16;

#[derive(Debug, Default, Args)]
#[command(
    override_usage = "onggi admin import [OPTIONS] <URL>\n       onggi admin import [OPTIONS] --from-directory <DIR>"
)]
pub struct ImportArguments {
    /// S3 address of the other store, whose key is read from FROM_ACCESS_KEY and FROM_SECRET_KEY
    #[arg(value_name = "URL", required_unless_present = "directories", conflicts_with = "directories")]
    from: Option<String>,
    /// Data directory of a stopped MinIO to read instead of a URL, like /disk{1...4}; may be repeated. MinIO's secrets
    /// are read from MINIO_ROOT_USER, MINIO_ROOT_PASSWORD and MINIO_KMS_SECRET_KEY
    #[arg(long = "from-directory", value_name = "DIR")]
    directories: Vec<String>,
    /// Region of the other store
    #[arg(long, value_name = "NAME", default_value = "us-east-1")]
    from_region: String,
    /// PEM file with a certificate authority to trust for the other store
    #[arg(long, value_name = "FILE")]
    from_ca: Option<PathBuf>,
    /// S3 address of this cluster. The copied buckets belong to the user whose key runs the command, or to the users
    /// that are copied from Ceph
    #[arg(long, value_name = "URL", default_value = "http://127.0.0.1:9000")]
    to: String,
    /// Region of this cluster, which is needed only if `s3.region` is set
    #[arg(long, value_name = "NAME", default_value = "us-east-1")]
    to_region: String,
    /// Copy only this bucket; may be repeated
    #[arg(long = "bucket", value_name = "NAME")]
    buckets: Vec<String>,
    /// Delete the versions, locks and settings that the other store does not have, including those that were written to
    /// this cluster
    #[arg(long)]
    delete: bool,
    /// Also read the objects that were already copied from both stores, compare them, and copy changed tags
    #[arg(long)]
    check: bool,
    /// Also copy lifecycle rules. Use this option only in the last run, because the rules could hide versions that are
    /// not copied yet
    #[arg(long)]
    with_lifecycle: bool,
    /// Also copy the access control lists of buckets and objects, which takes one more request for each version
    #[arg(long)]
    with_acls: bool,
    /// Also copy the users and access keys of MinIO or Ceph, with their rights
    #[arg(long)]
    with_users: bool,
    /// Copy no objects, but make each bucket of the other store the source of its bucket here, so that applications can
    /// switch at once. Buckets with versioning are still copied
    #[arg(long, conflicts_with_all = ["directories", "delete", "check"])]
    as_source: bool,
    /// Give buckets with versioning a source, too. Their older versions and delete markers stay behind
    #[arg(long, requires = "as_source", conflicts_with = "with_acls")]
    latest_only: bool,
    /// Fetch objects from the sources only when clients ask for them, until their jobs are resumed
    #[arg(long, requires = "as_source")]
    paused: bool,
    /// Number of object keys that are copied in parallel
    #[arg(long, value_name = "NUMBER", default_value_t = JOBS, value_parser = clap::value_parser!(u16).range(1..=256))]
    jobs: u16,
}

struct Import<'a> {
    from: Source<'a>,
    admin: &'a AdminClient,
    /// This cluster, accessed with the key of the admin who runs the command.
    to: &'a Store,
    /// Set if the source is a Ceph that gives access to its users.
    ceph: Option<Ceph<'a>>,
    own_ca: Option<PathBuf>,
    arguments: ImportArguments,
    report: Report,
    /// Set if the versions are imported without their bodies.
    names: Option<&'a dyn NameImport>,
}

/// Imports versions without their bodies, in place of the copy over S3.
pub trait NameImport {
    /// Imports the versions of a bucket that exists here. Returns whether every version has its place, with its date,
    /// tags and lock. What cannot be imported goes to the report, and an error interrupts the whole import.
    fn import<'a>(&'a self, bucket: NewBucket<'a>, report: &'a Report) -> LocalBoxFuture<'a, Result<bool>>;
}

/// A bucket that an import has created here, or has found from an earlier run.
#[derive(Clone, Copy)]
pub struct NewBucket<'a> {
    pub name: &'a str,
    pub has_versions: bool,
    pub has_locks: bool,
}

/// A bucket of the source.
#[derive(Clone, Copy)]
struct Bucket<'a> {
    /// The name in the source, which is `TENANT:NAME` for a tenant of Ceph.
    source: &'a str,
    name: &'a str,
    /// This cluster, with a key of the bucket's owner.
    to: &'a Store,
    has_versions: bool,
    has_locks: bool,
}

impl Bucket<'_> {
    fn source_call(&self, method: Method) -> Call {
        Call::bucket(method, self.source)
    }

    fn target_call(&self, method: Method) -> Call {
        Call::bucket(method, self.name)
    }
}

/// Runs the command. `secrets` reads MinIO's secrets, which are needed to import its directories.
#[inline(never)]
pub fn run<'a>(
    admin: &'a AdminClient,
    connection: &'a ConnectionArguments,
    arguments: ImportArguments,
    secrets: fn() -> Result<Secrets>,
) -> LocalBoxFuture<'a, Result<()>> {
    Box::pin(execute(admin, connection, arguments, secrets))
}

/// Imports everything in MinIO's directories, including users and lifecycle rules. Whatever cannot be imported is
/// reported to the observer and counted. Fails if this cluster is full or does not respond. After such a failure or a
/// kill, the same call resumes the import.
///
/// `to` is this cluster's S3 address, with the key of `admin`. Without `names`, the bodies are copied too.
#[inline(never)]
pub fn from_directories<'a>(
    admin: &'a AdminClient,
    to: &'a Store,
    data: MinioData,
    observer: Arc<dyn Observer>,
    names: Option<&'a dyn NameImport>,
) -> LocalBoxFuture<'a, Result<Counts>> {
    Box::pin(async move {
        let directory = Directory { data };
        let arguments = ImportArguments { with_lifecycle: true, with_users: true, jobs: JOBS, ..Default::default() };
        let from = Source::Directory(&directory);
        let report = Report::with_observer(observer);
        Import { from, admin, to, ceph: None, own_ca: None, arguments, report, names }.import_all().await
    })
}

async fn execute(
    admin: &AdminClient,
    connection: &ConnectionArguments,
    arguments: ImportArguments,
    secrets: fn() -> Result<Secrets>,
) -> Result<()> {
    let own_ca = authority(connection.ca.clone(), &connection.data_dir);
    let to = Store::new(&arguments.to, &arguments.to_region, admin.credentials.clone(), own_ca.as_deref())?;
    let report = Report::default();
    let (store, directory);
    let from = match &arguments.from {
        Some(url) => {
            let variable =
                |name: &str| std::env::var(name).map_err(|_| anyhow!("set {name} to the key of the other store"));
            let keys =
                KeyPair { access_key: variable("FROM_ACCESS_KEY")?, secret: Secret::new(variable("FROM_SECRET_KEY")?) };
            store = Store::new(url, &arguments.from_region, keys, arguments.from_ca.as_deref())?;
            ensure!(store.endpoint != to.endpoint, "{} is both stores: name this cluster with --to", to.endpoint);
            Source::Store(&store)
        }
        None => {
            let mut paths = Vec::new();
            for pattern in &arguments.directories {
                paths.extend(ellipses::expand(pattern)?.into_iter().map(PathBuf::from));
            }
            let data = MinioData::open(&paths, secrets()?)?;
            directory = Directory { data: tiers::attach(data, arguments.from_ca.as_deref(), &report) };
            Source::Directory(&directory)
        }
    };
    let import = Import { from, admin, to: &to, ceph: None, own_ca, arguments, report, names: None };
    import.import_all().await?.print(connection.json)
}

impl Import<'_> {
    async fn import_all(mut self) -> Result<Counts> {
        let admin = self.admin;
        let to = self.to;
        // Checks that `to` is this cluster: another store would accept the versions but drop their origin.
        let owner = users::Owner::fetch(to)
            .await
            .with_context(|| format!("--to: cannot use {} as this cluster", to.endpoint))?;
        match self.from {
            Source::Store(store) => self.ceph = Ceph::find(store, admin).await?,
            Source::Directory(directory) => {
                directory.data.warnings().iter().for_each(|warning| self.report.note("disks", warning));
                self.report.record_outcome("the KMS key", directory.create_named_key(admin).await)?;
            }
        }
        let names = self.bucket_names().await?;
        if let Some(first) = names.first()
            && self.ceph.is_none()
            && self.from.hides_nested_keys(first).await
        {
            let note = "it lists no key below the key of another object, such as `a/b` beside `a`. If there are any, import \
                its directories instead";
            self.report.note("MinIO", note);
        }
        for name in names {
            if self.report.needs_bucket(&name) {
                self.report.record_outcome(&name, self.import_bucket(&name).await)?;
                self.report.finish_bucket(&name)?;
            }
        }
        if self.arguments.with_users {
            let outcome = match &self.ceph {
                Some(ceph) => ceph.import_users(&self.report).await,
                None => users::import(&self, admin, &owner).await,
            };
            self.report.record_outcome("users", outcome)?;
        }
        Ok(self.report.into_counts())
    }

    async fn bucket_names(&self) -> Result<Vec<String>> {
        if !self.arguments.buckets.is_empty() {
            return Ok(self.arguments.buckets.clone());
        }
        if let Some(ceph) = &self.ceph {
            return ceph.buckets().await.context("cannot list the buckets");
        }
        self.from.buckets().await.context("cannot list the buckets")
    }

    async fn import_bucket(&self, source: &str) -> Result<()> {
        let from = match self.from {
            Source::Store(store) => store,
            Source::Directory(directory) => {
                // With the name of root's own drive, the bucket would be created, and give that drive its policy.
                ensure!(
                    self.names.is_none() || !source.ends_with("--drive"),
                    "the suffix --drive is reserved for the buckets of drives"
                );
                let failed_before = self.report.failed();
                self.copy(source, source, self.to, None).await?;
                // The quota is only set after a complete copy, because it might refuse the objects that are still
                // missing. A version whose body is missing counts towards the quota already.
                let is_complete = self.names.is_some() || self.report.failed() == failed_before;
                if !is_complete && directory.settings(source).await?.quota_bytes.is_some() {
                    self.report.note(source, "its quota waits for a run with no failure");
                }
                return if is_complete { directory.copy_quota(self.admin, source).await } else { Ok(()) };
            }
        };
        let acl = match from.document(Call::bucket(Method::GET, source).query("acl", "")).await {
            // A key that may only read objects is enough to copy them.
            Err(error) if status_of(&error) == Some(403) && self.ceph.is_none() && !self.arguments.with_acls => None,
            acl => unless_missing(acl)?,
        };
        let owner = acl.as_ref().and_then(access::owner_in);
        let Some(ceph) = &self.ceph else { return self.copy(source, source, self.to, owner).await };
        let name = source.split_once(':').map_or(source, |(_, name)| name);
        let user = ceph.user(owner.context("Ceph does not tell its owner")?).await?;
        let keys = ceph.borrow_key(&user, name).await?;
        let to = Store::new(&self.to.endpoint, &self.arguments.to_region, keys, self.own_ca.as_deref())?;
        let outcome = self.copy(source, name, &to, owner).await;
        outcome.and(ceph.delete_key(&to.keys.access_key).await)
    }

    /// Copies one bucket. `owner` is the id of its owner in the source, if the source has ACLs.
    async fn copy(&self, source: &str, name: &str, to: &Store, owner: Option<&str>) -> Result<()> {
        let versioning = self.from.versioning(source).await?;
        let status = versioning.text("Status").filter(|status| !status.is_empty());
        let lock = self.from.document(source, "object-lock").await?;
        let has_locks = lock.is_some_and(|lock| lock.text("ObjectLockEnabled") == Some("Enabled"));
        let bucket = Bucket { source, name, to, has_versions: status.is_some(), has_locks };
        let create = bucket.target_call(Method::PUT).header("x-amz-bucket-object-lock-enabled", has_locks.to_string());
        match to.bytes(create).await {
            Err(error) if !has_code(&error, "BucketAlreadyOwnedByYou") => return Err(error),
            _ => {}
        }
        if let Some(status) = status {
            let document = XmlWriter::root("VersioningConfiguration", |xml| xml.text("Status", status));
            to.bytes(bucket.target_call(Method::PUT).query("versioning", "").body(document)).await?;
        }
        let [encryption, others @ ..] = SETTINGS;
        let failed_before = self.report.failed();
        let encrypted = self.copy_setting(bucket, encryption).await.context("its encryption");
        // A version that is imported without its body does not depend on the bucket's default encryption.
        if self.names.is_some() {
            self.report.record_outcome(source, encrypted)?
        } else {
            encrypted?
        }
        let has_all_versions = match self.names {
            Some(names) => names
                .import(NewBucket { name, has_versions: bucket.has_versions, has_locks }, &self.report)
                .await
                .context(Interrupted)?,
            None if self.follows_later(bucket) => self.set_source(bucket).await.map(|()| true)?,
            None => {
                self.for_each_key(bucket, async |key, source_side, target_side| {
                    self.import_key(bucket, key, source_side, target_side).await
                })
                .await?;
                self.report.failed() == failed_before
            }
        };
        if has_exclusions(&versioning) && !self.copy_exclusions(bucket).await? {
            self.report.note(source, "what MinIO excluded from versioning is versioned here");
        }
        let others = others.into_iter().filter(|setting| has_locks || *setting != "object-lock");
        // Lifecycle rules would delete an old version whose lock or tags have not been copied.
        let takes_rules = self.arguments.with_lifecycle && has_all_versions;
        for setting in others.chain(takes_rules.then_some("lifecycle")) {
            self.report.record_outcome(&format!("{source}: {setting}"), self.copy_setting(bucket, setting).await)?;
        }
        self.report.record_outcome(source, self.access(bucket, owner).await)?;
        let left_out = [
            ("notification", "its notifications are left out: add their targets, and set them again"),
            ("replication", "its replication rules are left out"),
            ("lifecycle", "its lifecycle rules wait for a run with --with-lifecycle and no failure"),
        ];
        for (setting, note) in left_out {
            let has_rules = |document: Element| {
                document.name != LISTING && document.children.iter().any(|rule| !rule.children.is_empty())
            };
            let document = self.from.document(source, setting).await.ok().flatten();
            if !document.is_some_and(has_rules) {
                continue;
            }
            let is_taken = match setting {
                // A takeover has configured MinIO's targets under their original names.
                "notification" => self.report.is_observed() && self.copy_setting(bucket, setting).await.is_ok(),
                _ => setting == "lifecycle" && takes_rules,
            };
            if !is_taken {
                self.report.note(source, note);
            }
        }
        if owner.is_some() && !self.arguments.with_acls {
            self.report.note(source, "its access control lists wait for a run with --with-acls");
        }
        Ok(())
    }

    /// Copies the prefixes that MinIO excludes from versioning. Returns whether this cluster has kept them, which it
    /// does only in MinIO's dialect.
    async fn copy_exclusions(&self, bucket: Bucket<'_>) -> Result<bool> {
        match self.copy_setting(bucket, "versioning").await {
            Err(error) if matches!(status_of(&error), Some(400 | 409 | 501)) => return Ok(false),
            copied => copied?,
        }
        Ok(has_exclusions(&bucket.to.document(bucket.target_call(Method::GET).query("versioning", "")).await?))
    }

    async fn copy_setting(&self, bucket: Bucket<'_>, setting: &str) -> Result<()> {
        let to = bucket.to;
        let call = |method| bucket.target_call(method).query(setting, "");
        let document = self.from.setting(bucket.source, setting).await?;
        let root = document.as_deref().and_then(parse_xml).unwrap_or_default();
        let document = if root.name == LISTING { None } else { document };
        match document {
            Some(_) if self.report.is_observed() && matches!(setting, "lifecycle" | "notification") => {
                rules::copy(&self.report, bucket, setting, root).await
            }
            Some(document) => {
                let document = match (setting, &self.ceph) {
                    ("policy", Some(ceph)) => ceph.policy(document).await?,
                    ("policy", None) if self.from.is_minio(bucket.source).await? => {
                        bucket_policy::translated(&document).map_or(document, Bytes::from)
                    }
                    ("lifecycle", _) => with_filters(&root).map_or(document, Bytes::from),
                    _ => document,
                };
                to.bytes(call(Method::PUT).body(document)).await.map(drop)
            }
            // A bucket that is no longer public there must not stay so here.
            None if self.arguments.delete && setting != "object-lock" => to.bytes(call(Method::DELETE)).await.map(drop),
            None => {
                if setting == "policy" && to.bytes(call(Method::GET)).await.is_ok() {
                    self.report.note(bucket.source, "it has a policy only here, which --delete removes");
                }
                Ok(())
            }
        }
    }

    /// Merges the listings of both stores. Calls `step` with each key, its versions in the source and its versions
    /// here.
    async fn for_each_key(
        &self,
        bucket: Bucket<'_>,
        step: impl AsyncFn(&str, Vec<Entry>, Vec<Entry>) -> Result<()>,
    ) -> Result<()> {
        let listings = (self.from.keys(bucket), Listing::new(bucket.to, bucket.name, true));
        let keys = stream::try_unfold(listings, async |(mut source_side, mut target_side)| {
            let Some(key) = source_side.peek().await?.into_iter().chain(target_side.peek().await?).min() else {
                return anyhow::Ok(None);
            };
            let versions = (source_side.take(&key).await?, target_side.take(&key).await?);
            Ok(Some(((key, versions), (source_side, target_side))))
        });
        let step = &step;
        keys.try_for_each_concurrent(usize::from(self.arguments.jobs), |(key, (source_side, target_side))| async move {
            let outcome = step(&key, source_side, target_side).await;
            self.report.record_outcome(&format!("{}/{key}", bucket.source), outcome)
        })
        .await
    }

    /// Imports one key. `source_side` and `target_side` are its versions in the two stores, oldest first. If one
    /// version fails, the others are still copied.
    async fn import_key(
        &self,
        bucket: Bucket<'_>,
        key: &str,
        mut source_side: Vec<Entry>,
        target_side: Vec<Entry>,
    ) -> Result<()> {
        let is_complete = report_unreadable(&mut source_side, bucket, &self.report)?;
        // Detects that source and target are the same store. Aliases are skipped, since they are meant to be equal in
        // both stores.
        let latest = source_side.iter().rfind(|entry| entry.id != NULL && entry.alias().is_none());
        ensure!(latest.is_none_or(|latest| !target_side.contains(latest)), "both addresses lead to the same store");
        if let Source::Store(from) = self.from
            && self.arguments.delete
            && !pair_up(&source_side, &target_side).1.is_empty()
        {
            // Lists the key again, so that nothing is deleted just because a listing was in an unusual order.
            source_side = Listing::new(from, bucket.source, bucket.has_versions).versions_of_key(key).await?;
            if source_side.is_empty() && self.from.has_unlisted(bucket.source, key).await? {
                self.report
                    .note(&format!("{}/{key}", bucket.source), "the source has it, but does not list it, so it stays");
                return Ok(());
            }
        }
        let (pairs, surplus) = pair_up(&source_side, &target_side);
        let mut outcome = Ok(());
        for pair in pairs {
            let Pair { entry, origin, is_imported, may_be_imported, replaces_copy } = pair;
            let version = Version { import: self, bucket, entry, origin, replaces_copy };
            if let Some(reason) = pair.unreadable() {
                if !is_imported && !may_be_imported {
                    version.leave_out(reason).await;
                }
                continue;
            }
            outcome = outcome.and(if is_imported {
                version.update_existing().await
            } else {
                version.copy(may_be_imported).await
            });
        }
        // Nothing is deleted after a failure: until its successor is copied, an old version may be the only one.
        outcome?;
        for entry in surplus {
            if self.arguments.delete && is_complete {
                bucket.to.bytes(Call::object(Method::DELETE, bucket.name, key).query("versionId", &entry.id)).await?;
                self.report.count(|counts| counts.deleted += 1);
            } else {
                self.report.count(|counts| counts.only_here += 1);
            }
        }
        Ok(())
    }
}

fn has_exclusions(versioning: &Element) -> bool {
    versioning.child("ExcludedPrefixes").is_some() || versioning.text("ExcludeFolders") == Some("true")
}

fn parse_xml(document: &[u8]) -> Option<Element> {
    parse_tree(str::from_utf8(document).ok()?).ok()
}

/// Ceph mixes lifecycle rules that have a `Filter` with those that have only a `Prefix`, which S3 refuses. Returns the
/// rules with a `Filter` each, if they are mixed.
fn with_filters(rules: &Element) -> Option<String> {
    fn write(xml: &mut XmlWriter, element: &Element) {
        if element.children.is_empty() {
            return xml.text(&element.name, &element.text);
        }
        xml.nest(&element.name, |xml| {
            for child in &element.children {
                match (&*element.name, &*child.name) {
                    ("Rule", "Prefix") => xml.nest("Filter", |xml| write(xml, child)),
                    _ => write(xml, child),
                }
            }
        });
    }
    let has = |name| rules.children("Rule").any(|rule| rule.child(name).is_some());
    (has("Filter") && has("Prefix"))
        .then(|| XmlWriter::root(&rules.name, |xml| rules.children.iter().for_each(|rule| write(xml, rule))))
}
