//! The location of backups: a folder, or a prefix in a bucket of an S3 store. Both hold whole files under paths.
//!
//! Invariant: a file exists completely or not at all, even after a power loss.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, bail, ensure};
use bytes::Bytes;
use http::Method;
use onggi_cli_support::store::{Call, Store, has_code, status_of};
use onggi_formats::key_pair::{KeyPair, Secret};
use onggi_tasks::spawn_blocking;

/// The suffix of a file that is being written.
pub const PART: &str = ".part";

pub enum BackupLocation {
    Folder(PathBuf),
    Bucket { store: Box<Store>, bucket: String, prefix: String },
}

impl BackupLocation {
    pub fn new(text: &str, region: &str, authority: Option<&Path>) -> Result<Self> {
        let Some((scheme, rest)) = text.split_once("://") else { return Ok(Self::Folder(text.into())) };
        let mut parts = rest.trim_end_matches('/').splitn(3, '/');
        let ("http" | "https", Some(host), Some(bucket)) = (scheme, parts.next(), parts.next()) else {
            bail!("a place in an S3 store is written https://HOST/BUCKET or https://HOST/BUCKET/PREFIX");
        };
        let variable = |name: &str| std::env::var(name).map_err(|_| anyhow!("set {name} to a key of the S3 store"));
        let keys =
            KeyPair { access_key: variable("BACKUP_ACCESS_KEY")?, secret: Secret::new(variable("BACKUP_SECRET_KEY")?) };
        let store = Box::new(Store::new(&format!("{scheme}://{host}"), region, keys, authority)?);
        let prefix = parts.next().map(|prefix| format!("{prefix}/")).unwrap_or_default();
        Ok(Self::Bucket { store, bucket: bucket.to_owned(), prefix })
    }

    /// Creates the folder, but not its parents, because a missing parent may be a disk that is not mounted.
    pub fn prepare(&self) -> Result<()> {
        let Self::Folder(folder) = self else { return Ok(()) };
        match DirBuilder::new().mode(0o700).create(folder) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => {
                bail!("cannot make {}: {error}", folder.display())
            }
            _ => ensure!(folder.is_dir(), "{} is no folder", folder.display()),
        }
        Ok(())
    }

    pub async fn get(&self, path: &str) -> Result<Option<Bytes>> {
        match self {
            Self::Folder(folder) => on_file(folder, path, |path| unless_missing(fs::read(path).map(Bytes::from))).await,
            Self::Bucket { store, .. } => match store.bytes(self.call(Method::GET, path)).await {
                Err(error) if has_code(&error, "NoSuchKey") => Ok(None),
                read => read.map(Some),
            },
        }
    }

    pub async fn has(&self, path: &str) -> Result<bool> {
        match self {
            Self::Folder(folder) => on_file(folder, path, Path::try_exists).await,
            Self::Bucket { store, .. } => match store.headers(self.call(Method::HEAD, path)).await {
                Err(error) if status_of(&error) == Some(404) => Ok(false),
                found => found.map(|_| true),
            },
        }
    }

    pub async fn put(&self, path: &str, bytes: Bytes) -> Result<()> {
        match self {
            Self::Folder(folder) => on_file(folder, path, move |path| write(path, &bytes)).await,
            Self::Bucket { store, .. } => store.bytes(self.call(Method::PUT, path).body(bytes)).await.map(drop),
        }
    }

    pub async fn delete(&self, path: &str) -> Result<()> {
        match self {
            Self::Folder(folder) => on_file(folder, path, |path| unless_missing(fs::remove_file(path)).map(drop)).await,
            Self::Bucket { store, .. } => store.bytes(self.call(Method::DELETE, path)).await.map(drop),
        }
    }

    /// Returns the names of the files in a folder, which must have no subfolders.
    pub async fn list(&self, path: &str) -> Result<Vec<String>> {
        let (store, bucket, prefix) = match self {
            Self::Folder(folder) => return on_file(folder, path, names_in).await,
            Self::Bucket { store, bucket, prefix } => (store, bucket, format!("{prefix}{path}/")),
        };
        let mut names = Vec::new();
        let mut token = None;
        loop {
            let call = Call::bucket(Method::GET, bucket).query("list-type", "2").query("prefix", &prefix);
            let page = store
                .document(token.iter().fold(call, |call, token: &String| call.query("continuation-token", token)))
                .await?;
            let keys = page.children("Contents").filter_map(|object| object.text("Key")?.strip_prefix(&prefix));
            names.extend(keys.map(str::to_owned));
            token = page.text("NextContinuationToken").filter(|token| !token.is_empty()).map(str::to_owned);
            if token.is_none() {
                return Ok(names);
            }
        }
    }

    /// Makes all earlier creations and deletions of files durable.
    pub async fn sync(&self) -> Result<()> {
        match self {
            Self::Folder(folder) => on_file(folder, "", |path| Ok(rustix::fs::syncfs(File::open(path)?)?)).await,
            Self::Bucket { .. } => Ok(()),
        }
    }

    fn call(&self, method: Method, path: &str) -> Call {
        match self {
            Self::Bucket { bucket, prefix, .. } => Call::object(method, bucket, &format!("{prefix}{path}")),
            Self::Folder(_) => Call::new(method, path),
        }
    }
}

async fn on_file<T, F>(folder: &Path, path: &str, work: F) -> Result<T>
where
    T: Send + 'static,
    F: FnOnce(&Path) -> io::Result<T> + Send + 'static,
{
    let path = folder.join(path);
    spawn_blocking(move || work(&path).with_context(|| path.display().to_string())).await?
}

fn unless_missing<T>(outcome: io::Result<T>) -> io::Result<Option<T>> {
    match outcome {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        outcome => outcome.map(Some),
    }
}

fn names_in(folder: &Path) -> io::Result<Vec<String>> {
    let entries = unless_missing(fs::read_dir(folder))?.into_iter().flatten();
    entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}

fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut part = path.as_os_str().to_owned();
    part.push(PART);
    DirBuilder::new().recursive(true).mode(0o700).create(path.parent().unwrap_or(path))?;
    let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&part)?;
    file.write_all(bytes)?;
    file.sync_data()?;
    fs::rename(part, path)
}
