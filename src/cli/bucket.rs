//! `onggi admin bucket`: lists, creates, limits and deletes buckets.

use anyhow::Result;
use clap::Subcommand;

use crate::cli::user::{Quota, parse_quota};
use crate::cli::{key_range, limit};
use onggi_admin::message::{
    Bucket, BucketETag, Buckets, CreateBucket, RateLimitKind, SetBucketClass, SetBucketETag, UpdateBucket,
};
use onggi_cli_support::https::AdminClient;
use onggi_cli_support::output;
use onggi_formats::percent::segment;

#[derive(Debug, Subcommand)]
pub enum BucketCommand {
    /// List buckets with their number of objects and their size
    List {
        /// List only the buckets of this user
        #[arg(long)]
        user: Option<String>,
    },
    /// Create a bucket for a user
    Create {
        name: String,
        #[arg(long, value_name = "USER")]
        owner: String,
        /// Region that is reported to S3 clients as the bucket's location [default: the server's region]
        #[arg(long, value_name = "REGION", default_value = "")]
        location: String,
        /// Enable Object Lock for the bucket; it cannot be disabled later
        #[arg(long)]
        object_lock: bool,
    },
    /// Set or remove the quota of a bucket, which applies in addition to its owner's quota
    Quota {
        name: String,
        /// Maximum size of all versions and of the parts of unfinished uploads, like `10GiB`, or `none`
        #[arg(value_name = "SIZE", value_parser = parse_quota)]
        quota: Quota,
    },
    /// Choose the ETags of a bucket's new objects
    Etag {
        name: String,
        /// `opaque` leaves out the MD5 of uploads without Content-MD5, and `default` follows the setting `s3.etag`
        #[arg(value_enum)]
        etag: BucketETag,
    },
    /// Choose the storage class of a bucket's new objects, unless their request names one
    Class {
        name: String,
        /// A class of Amazon S3 like `STANDARD` or `GLACIER_IR`, or a class that has a tier
        #[arg(value_name = "CLASS")]
        storage_class: String,
    },
    /// Limit the requests and bytes per second of a bucket; an option that is left out keeps its limit
    Limit {
        name: String,
        #[command(flatten)]
        rates: limit::Rates,
    },
    /// List the key ranges of a bucket, with their size, their group, and the splits and merges in progress
    Ranges { name: String },
    /// Split a key range of a bucket while it is in use, and wait until that is done
    Split {
        name: String,
        /// First object name of the new range [default: the middle of the largest range]
        #[arg(long, value_name = "KEY")]
        at: Option<String>,
    },
    /// Merge two neighbouring key ranges of a bucket while it is in use, and wait until that is done
    Merge {
        name: String,
        /// Boundary to remove, as `bucket ranges` shows it
        #[arg(long, value_name = "KEY")]
        at: String,
    },
    /// Delete a bucket. The bucket must be empty, unless you add --with-objects
    Delete {
        name: String,
        /// Also delete all objects in the bucket, with all of their versions
        #[arg(long)]
        with_objects: bool,
    },
}

pub async fn run(client: &AdminClient, command: BucketCommand, json: bool) -> Result<()> {
    match command {
        BucketCommand::List { user } => {
            let path = match user {
                Some(user) => format!("/buckets?user={}", segment(&user)),
                None => "/buckets".to_string(),
            };
            let Buckets { buckets } = client.get(&path).await?;
            print_buckets(buckets, json)
        }
        BucketCommand::Create { name, owner, location, object_lock } => {
            let request = CreateBucket { name, owner, location, object_lock };
            print_buckets(vec![client.post("/buckets", &request).await?], json)
        }
        BucketCommand::Quota { name, quota } => {
            let quota_bytes = if let Quota::Bytes(bytes) = quota { Some(bytes) } else { None };
            let path = format!("/buckets/{}", segment(&name));
            print_buckets(vec![client.patch(&path, &UpdateBucket { quota_bytes }).await?], json)
        }
        BucketCommand::Etag { name, etag } => {
            let path = format!("/buckets/{}/etag", segment(&name));
            print_buckets(vec![client.post(&path, &SetBucketETag { etag }).await?], json)
        }
        BucketCommand::Class { name, storage_class } => {
            let path = format!("/buckets/{}/storage-class", segment(&name));
            let bucket: Bucket = client.post(&path, &SetBucketClass { storage_class }).await?;
            if json {
                return print_buckets(vec![bucket], json);
            }
            output::done(json, &format!("new objects in bucket {name} get the class {}", bucket.storage_class))
        }
        BucketCommand::Limit { name, rates } => limit::set(client, RateLimitKind::Bucket, name, rates, json).await,
        BucketCommand::Ranges { name } => key_range::list(client, &name, json).await,
        BucketCommand::Split { name, at } => key_range::split(client, &name, at, json).await,
        BucketCommand::Merge { name, at } => key_range::merge(client, &name, at, json).await,
        BucketCommand::Delete { name, with_objects } => {
            let query = if with_objects { "?with_objects=true" } else { "" };
            client.delete(&format!("/buckets/{}{query}", segment(&name))).await?;
            let objects = if with_objects { " with all of its objects" } else { "" };
            output::done(json, &format!("bucket {name} was deleted{objects}"))
        }
    }
}

fn print_buckets(buckets: Vec<Bucket>, json: bool) -> Result<()> {
    if json {
        return output::print_json(&Buckets { buckets });
    }
    let row = |bucket: &Bucket| {
        vec![
            bucket.name.clone(),
            bucket.owner.clone(),
            bucket.objects.to_string(),
            bucket.versions.to_string(),
            bucket.uploads.to_string(),
            output::bytes(bucket.bytes),
            output::quota(bucket.quota_bytes),
            bucket.versioning.clone(),
        ]
    };
    let rows: Vec<_> = buckets.iter().map(row).collect();
    print!(
        "{}",
        output::table(&["NAME", "OWNER", "OBJECTS", "VERSIONS", "UPLOADS", "BYTES", "QUOTA", "VERSIONING"], &rows)
    );
    Ok(())
}
