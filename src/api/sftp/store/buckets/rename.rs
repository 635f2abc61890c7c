//! Renames in buckets. An object is renamed in one step if S3 allows that, and is otherwise copied and deleted. A folder
//! is renamed object by object.
//!
//! Invariant: wherever a rename stops, each object has its old name, its new name, or both.

use http::Method;
use http::header::IF_MATCH;
use onggi_formats::percent::segment;

use crate::failure::{Code, Failure, Result};
use crate::path::Path;
use crate::store::buckets::{Buckets, PAGE_KEYS, Place, info_from_version, kept};
use crate::store::{Expected, FileInfo};

/// The most objects in a folder that is renamed.
const FOLDER_OBJECTS_MAX: usize = 10_000;
const VERSION_ID: &str = "x-amz-version-id";

impl Buckets {
    pub(super) async fn rename_path(&self, from: &Path, to: &Path, replaces: bool) -> Result<()> {
        if from.names().len() < 2 {
            return Err(Failure::unsupported("a bucket cannot be renamed"));
        }
        let source = Place::new(from)?;
        let target = Place::for_file(to)?;
        let moved = self.find(&source).await?;
        if from == to {
            return Ok(());
        }
        let replaced = self.find_visible(&target).await?;
        if replaced.is_some_and(|replaced| !replaces || replaced.is_folder || moved.is_folder) {
            return Err(Failure::exists());
        }
        if !moved.is_folder {
            let expected = if replaces { Expected::Anything } else { Expected::Nothing };
            return self.rename_object(&source, &moved.etag, &target, &expected).await;
        }
        // Its empty folders are not listed, and would stay behind.
        if source.is_drive {
            return Err(Failure::unsupported("an access key cannot rename a drive's folders: sign in as the user"));
        }
        if to.is_within(from) {
            return Err(Failure::conflict("a folder cannot be moved into itself"));
        }
        self.rename_folder(&source.folder(), &target.folder()).await
    }

    async fn rename_object(&self, source: &Place, etag: &str, target: &Place, expected: &Expected) -> Result<()> {
        if source.bucket == target.bucket {
            let request = target.request(Method::PUT).uri(format!("{}?renameObject", target.address()));
            let request = expected.add_to(request).header("x-amz-rename-source", source.address());
            match self.send(request).await.map(drop) {
                // Few policies name `s3:RenameObject`.
                Err(failure) if matches!(failure.code, Code::PermissionDenied | Code::Unsupported) => {}
                renamed => return renamed,
            }
        }
        self.check(source.request(Method::DELETE)).await?;
        let old = self.head(source, etag).await?;
        let is_same_bucket = source.bucket == target.bucket;
        let copy = expected.add_to(target.request(Method::PUT));
        let copy = copy.header("x-amz-copy-source", source.address()).header("x-amz-copy-source-if-match", etag);
        // Another bucket has its own encryption and storage class.
        let copy = if is_same_bucket { kept::with_new_name(copy, &old) } else { copy };
        let copied = self.send(copy).await?.into_parts().0.headers;
        if !source.is_drive {
            return self.send(source.request(Method::DELETE).header(IF_MATCH, etag)).await.map(drop);
        }
        // A drive takes no condition for a delete. It also ignores letter case, so the copy may be the source itself.
        let current = self.head(source, etag).await?;
        if is_same_bucket && current.get(VERSION_ID) == copied.get(VERSION_ID) {
            return Err(Failure::unsupported("in a drive, both names are the same file: sign in as the user"));
        }
        self.send(source.request(Method::DELETE)).await.map(drop)
    }

    async fn rename_folder(&self, source: &Place, target: &Place) -> Result<()> {
        let mut emptied = Vec::new();
        for (key, info) in self.objects_below(source).await? {
            let new = target.with_key(format!("{}{}", target.key, key.strip_prefix(&source.key).unwrap_or(&key)));
            let old = source.with_key(key);
            if old.key.ends_with('/') && info.bytes == 0 {
                self.put_folder(&new).await?;
                emptied.push(old);
            } else {
                self.rename_object(&old, &info.etag, &new, &Expected::Nothing).await?;
            }
        }
        while let Some(folder) = emptied.pop() {
            self.send(folder.request(Method::DELETE)).await?;
        }
        Ok(())
    }

    async fn objects_below(&self, folder: &Place) -> Result<Vec<(String, FileInfo)>> {
        let mut objects = Vec::new();
        let mut query = String::new();
        loop {
            let page = self.keys(folder, PAGE_KEYS, &query).await?;
            for (key, version) in page.objects {
                objects.extend(info_from_version(&version).map(|info| (key, info)));
            }
            if objects.len() > FOLDER_OBJECTS_MAX {
                let message = format!("a folder with more than {FOLDER_OBJECTS_MAX} objects cannot be renamed");
                return Err(Failure::unsupported(message));
            }
            let Some(marker) = page.next else { return Ok(objects) };
            query = format!("&marker={}", segment(&marker));
        }
    }
}
