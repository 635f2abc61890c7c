//! `--as-source`: makes a bucket of the other store the source of its bucket here, instead of copying its objects
//! (docs/operate/source.md).

use anyhow::{Context, Result, ensure};
use md5::{Digest, Md5};
use onggi_admin_wire::message::{AddRemote, BucketSource, Remote, RemoteList, SetSource};
use onggi_formats::percent::segment;
use onggi_metadata::limits::REMOTE_NAME_BYTES;

use crate::source::Source;
use crate::{Bucket, Import};

impl Import<'_> {
    /// Returns whether the objects of the bucket follow from a source. A source has only the latest versions.
    pub(super) fn follows_later(&self, bucket: Bucket<'_>) -> bool {
        let follows = self.arguments.as_source && (!bucket.has_versions || self.arguments.latest_only);
        if self.arguments.as_source && !follows {
            self.report
                .note(bucket.source, "it has versioning, so it is copied; --latest-only gives it a source instead");
        }
        follows
    }

    pub(super) async fn set_source(&self, bucket: Bucket<'_>) -> Result<()> {
        let Source::Store(from) = self.from else { return Ok(()) };
        let name = remote_name(bucket.name);
        let url = format!("{}/{}", from.endpoint, bucket.source);
        let remotes = self.admin.get::<RemoteList>("/remotes").await?.remotes;
        if let Some(existing) = remotes.iter().find(|remote| remote.name == name) {
            ensure!(existing.url == url, "the remote {name} exists, and leads to {}", existing.url);
        } else {
            let ca = self.arguments.from_ca.as_ref().map(std::fs::read_to_string).transpose().context("--from-ca")?;
            let add = AddRemote {
                name: name.clone(),
                url,
                access_key: from.keys.access_key.clone(),
                secret_key: from.keys.secret.expose().to_owned(),
                region: Some(self.arguments.from_region.clone()),
                ca,
                bytes_per_second: None,
                read_only: true,
            };
            self.admin.post::<Remote>("/remotes", &add).await.context("its remote")?;
        }
        let note = format!("its objects follow from the remote {name}; `onggi admin remote source` shows the progress");
        let source = SetSource { remote: name, paused: self.arguments.paused, first_only: true, ignore_etags: None };
        self.admin
            .put::<BucketSource>(&format!("/sources/{}", segment(bucket.name)), &source)
            .await
            .context("its source")?;
        self.report.note(bucket.source, &note);
        if bucket.has_versions {
            self.report.note(bucket.source, "its older versions and delete markers stay in the other store");
        }
        Ok(())
    }
}

/// Returns a name that no other bucket's remote gets. The name of a remote has no dots, and may be too short for the
/// whole name of the bucket.
fn remote_name(bucket: &str) -> String {
    let name = format!("import-{}", bucket.replace(|character: char| !character.is_ascii_alphanumeric(), "-"));
    if name.len() <= REMOTE_NAME_BYTES && name.ends_with(bucket) {
        return name;
    }
    let digest = Md5::digest(bucket);
    let suffix = format!("{:08x}", u32::from_be_bytes([digest[0], digest[1], digest[2], digest[3]]));
    format!("{}-{suffix}", &name[..name.len().min(REMOTE_NAME_BYTES - suffix.len() - 1)])
}
