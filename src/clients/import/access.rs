//! Imports the settings that open a bucket to others: its policy, its public access block, and access control lists
//! (ACLs).
//!
//! Invariant: nothing is opened before the settings that restrict it are in place. So the block comes first, then the
//! policy, then the ACLs.

use std::collections::BTreeSet;

use anyhow::{Context, Result};
use http::Method;
use onggi_cli_support::store::{Call, unless_missing};
use onggi_formats::aws_id::canonical_id;
use onggi_formats::http::xml_reader::Element;
use onggi_formats::http::xml_writer::XmlWriter;
use onggi_metadata::id::UserId;

use crate::listing::{Entry, Pair, pair_up};
use crate::source::Source;
use crate::version::Version;
use crate::{Bucket, Import};

/// The settings of a public access block. The first two make public grants ineffective. The other two refuse new public
/// grants, so they are set last.
const BLOCKS: [&str; 4] = ["IgnorePublicAcls", "RestrictPublicBuckets", "BlockPublicAcls", "BlockPublicPolicy"];

/// The grants to anyone but the owner of the bucket, each as the permission, `ID` or `URI`, and its value.
type Grants = BTreeSet<(String, &'static str, String)>;

impl Import<'_> {
    /// Imports the access settings of a bucket. `owner` is the id of the bucket's owner in the source, if the source
    /// has ACLs.
    pub(super) async fn access(&self, bucket: Bucket<'_>, owner: Option<&str>) -> Result<()> {
        let block = self.from.document(bucket.source, "publicAccessBlock").await?.unwrap_or_default();
        let blocks: Vec<_> = BLOCKS.into_iter().filter(|name| block.text(name) == Some("true")).collect();
        if !blocks.is_empty() {
            let first: Vec<_> = BLOCKS[..2].iter().copied().filter(|name| blocks.contains(name)).collect();
            set_block(bucket, &first).await?;
        } else if self.arguments.delete {
            bucket.to.bytes(bucket.target_call(Method::DELETE).query("publicAccessBlock", "")).await?;
        }
        let opened = async {
            self.copy_setting(bucket, "policy").await.context("policy")?;
            match owner {
                Some(owner) if self.arguments.with_acls => self.acls(bucket, owner).await.context("ACL"),
                _ => Ok(()),
            }
        };
        let opened = opened.await;
        if !blocks.is_empty() {
            set_block(bucket, &blocks).await?;
        }
        opened
    }

    async fn acls(&self, bucket: Bucket<'_>, owner: &str) -> Result<()> {
        self.acl(bucket, owner, bucket.source, bucket.source_call(Method::GET), |method| bucket.target_call(method))
            .await?;
        let import_key_acls = async |key: &str, source_side: Vec<Entry>, target_side: Vec<Entry>| {
            let subject = format!("{}/{key}", bucket.source);
            for Pair { entry, origin, .. } in
                pair_up(&source_side, &target_side).0.into_iter().filter(|pair| pair.entry.etag.is_some())
            {
                let version = Version { import: self, bucket, entry, origin, replaces_copy: false };
                let outcome = self.acl(bucket, owner, &subject, version.original().call(Method::GET), |method| {
                    version.imported_call(method)
                });
                outcome.await.context("its ACL")?;
            }
            Ok(())
        };
        self.for_each_key(bucket, import_key_acls).await
    }

    /// Imports the ACL of a bucket or a version. Without `--delete`, a private ACL in the source leaves the ACL here
    /// unchanged.
    async fn acl(
        &self,
        bucket: Bucket<'_>,
        owner: &str,
        subject: &str,
        source_side: Call,
        target_side: impl Fn(Method) -> Call,
    ) -> Result<()> {
        let Source::Store(from) = self.from else { return Ok(()) };
        let Some(list) = unless_missing(from.document(source_side.query("acl", "")).await)? else { return Ok(()) };
        let mut wanted = Grants::new();
        for (permission, kind, grantee) in grants_in(&list, owner) {
            let grantee = match self.ceph.as_ref().filter(|ceph| ceph.has_user(&grantee)) {
                _ if kind == "URI" => grantee,
                Some(ceph) => canonical_id(UserId(ceph.user(&grantee).await?.id)),
                None => {
                    self.report.note(subject, &format!("the grant of {permission} to the user {grantee} is left out"));
                    continue;
                }
            };
            wanted.insert((permission, kind, grantee));
        }
        if wanted.is_empty() && !self.arguments.delete {
            return Ok(());
        }
        // If the version is missing here, its copy has failed, which was reported, or a client has replaced it.
        let Some(list) = unless_missing(bucket.to.document(target_side(Method::GET).query("acl", "")).await)? else {
            return Ok(());
        };
        let owner = owner_in(&list).context("it has no owner here")?;
        if grants_in(&list, owner) != wanted {
            wanted.insert(("FULL_CONTROL".to_owned(), "ID", owner.to_owned()));
            bucket.to.bytes(target_side(Method::PUT).query("acl", "").body(document(owner, &wanted))).await?;
            self.report.count(|counts| counts.acls += 1);
        }
        Ok(())
    }
}

async fn set_block(bucket: Bucket<'_>, blocks: &[&str]) -> Result<()> {
    let document = XmlWriter::root("PublicAccessBlockConfiguration", |xml| {
        BLOCKS.iter().for_each(|name| xml.text(name, if blocks.contains(name) { "true" } else { "false" }));
    });
    let put = bucket.target_call(Method::PUT).query("publicAccessBlock", "").body(document);
    bucket.to.bytes(put).await.map(drop).context("public access block")
}

/// Returns the owner's id in an ACL, or `None` if the store only pretends to have ACLs.
pub fn owner_in(list: &Element) -> Option<&str> {
    list.child("Owner")?.text("ID").filter(|id| !id.is_empty())
}

fn grants_in(list: &Element, owner: &str) -> Grants {
    let grants = list.children("AccessControlList").flat_map(|grants| grants.children("Grant"));
    let parse = |grant: &Element| {
        let named = |kind| Some((kind, grant.child("Grantee")?.text(kind)?.to_owned()));
        let (kind, grantee) = ["ID", "URI", "EmailAddress"].into_iter().find_map(named)?;
        Some((grant.text("Permission")?.to_owned(), kind, grantee))
    };
    grants.filter_map(parse).filter(|(_, kind, grantee)| (*kind, &**grantee) != ("ID", owner)).collect()
}

fn document(owner: &str, grants: &Grants) -> String {
    XmlWriter::root("AccessControlPolicy", |xml| {
        xml.nest("Owner", |xml| xml.text("ID", owner));
        xml.nest("AccessControlList", |xml| {
            for (permission, kind, grantee) in grants {
                xml.nest("Grant", |xml| {
                    xml.nest("Grantee", |xml| xml.text(kind, grantee));
                    xml.text("Permission", permission);
                });
            }
        });
    })
}
