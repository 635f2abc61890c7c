//! Which versions of a key exist, when the disks of a set disagree.

use std::collections::BTreeMap;

use anyhow::Result;

use crate::disks::Set;
use crate::erasure::{Place, Shards};
use crate::version::{Fields, Location, Stored, Verdict};
use crate::walk::SLASH;
use crate::xl_meta::{self, Kind, Record, Write};

#[derive(Default)]
struct Votes {
    fields: BTreeMap<Fields, usize>,
    shards: Vec<(u8, Place)>,
}

pub fn find(set: &Set, bucket: &str, key: &str) -> Result<Vec<Stored>> {
    let folder = key.strip_suffix('/').map_or_else(|| key.to_owned(), |name| format!("{name}{SLASH}"));
    let (mut writes, mut failed, mut unknown) = (BTreeMap::<Write, Votes>::new(), 0, set.missing());
    for disk in &set.disks {
        match xl_meta::read(&disk.root.join(bucket).join(&folder)) {
            Ok(Some(records)) => {
                for Record { write, fields, shard } in records {
                    let votes = writes.entry(write).or_default();
                    *votes.fields.entry(fields).or_default() += 1;
                    votes.shards.extend(shard);
                }
            }
            Ok(None) => unknown += usize::from(disk.is_healing),
            Err(_) if set.can_do_without(failed + 1) => failed += 1,
            Err(error) => return Err(error),
        }
    }
    Ok(writes.into_iter().filter_map(|(write, votes)| decide(write, votes, set.width, unknown + failed)).collect())
}

/// `unknown`: the disks that may have had the write.
fn decide(Write { modified_ns, id, kind }: Write, votes: Votes, width: usize, unknown: usize) -> Option<Stored> {
    let holders: usize = votes.fields.values().sum();
    let (fields, _) = votes.fields.into_iter().max_by_key(|(_, count)| *count)?;
    // Only a reminder to delete something on a remote tier.
    if fields.contains_key("x-minio-internal-free-version") {
        return None;
    }
    let to_read = if let Kind::Object { code, .. } = &kind { code.data.into() } else { (width / 2).max(1) };
    let to_write = to_read.max(width / 2 + 1);
    let (verdict, parts) = match kind {
        _ if holders < to_read && holders + unknown < to_write => {
            let why = format!("only {holders} of {width} disks have it, so its write failed or it was deleted");
            (Verdict::Leftover(why), Vec::new())
        }
        _ if holders < to_read => {
            (Verdict::Unreadable(format!("only {holders} disks have it, and it needs {to_read}")), Vec::new())
        }
        Kind::Marker => (Verdict::Marker, Vec::new()),
        Kind::Legacy => (Verdict::Unreadable("it has the format of before 2020: import it over S3".into()), Vec::new()),
        Kind::Object { code, parts, .. } => (Verdict::At(Location::Shards(Shards::new(code, votes.shards))), parts),
    };
    Some(Stored { id, modified_ns, fields, parts, verdict })
}
