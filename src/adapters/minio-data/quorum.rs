//! Decides which versions of a key exist when the disks of a set disagree.
//!
//! A version exists if at least as many disks have it as it has data shards. A delete marker exists if half of the
//! disks have it. A transitioned version needs no shards, so a majority of the disks is enough for it. The majority
//! decides tags and locks, and in a tie the later lock wins.

use std::collections::BTreeMap;

use anyhow::Result;

use crate::disks::Set;
use crate::erasure::{ShardLocation, Shards};
use crate::error::{ReadError, is_no_answer};
use crate::version::{Fields, Location, Stored, Verdict, is_transitioned};
use crate::walk::{Listed, folder_of};
use crate::xl_meta::{self, Kind, Record, Write};

#[derive(Default)]
struct Votes {
    fields: BTreeMap<Fields, usize>,
    shards: Vec<(u8, ShardLocation)>,
}

/// Returns the versions of a key in a set. `listed` has an element for each disk of the set, or none.
///
/// `silence` says why a machine does not answer. It is set here if one turns out not to.
pub fn find(
    set: &Set,
    (bucket, key): (&str, &str),
    listed: &mut dyn Iterator<Item = Listed>,
    silence: &mut Option<String>,
) -> Result<Vec<Stored>> {
    let folder = format!("{bucket}/{}", folder_of(key));
    let mut writes = BTreeMap::<Write, Votes>::new();
    let mut failed = 0;
    let mut unknown = set.missing();
    for disk in &set.disks {
        let records = match listed.next().unwrap_or(Listed::Unread) {
            Listed::Absent => Ok(None),
            Listed::Unread => xl_meta::read(&disk.root.join(&folder), None),
            Listed::Metadata(bytes) => xl_meta::read(&disk.root.join(&folder), Some(bytes)),
        };
        match records {
            Ok(Some(records)) => {
                for Record { write, fields, shard } in records {
                    let votes = writes.entry(write).or_default();
                    *votes.fields.entry(fields).or_default() += 1;
                    votes.shards.extend(shard);
                }
            }
            Ok(None) => unknown += usize::from(disk.is_healing),
            Err(error) => {
                if is_no_answer(&error) {
                    *silence = Some(error.root_cause().to_string());
                }
                failed += 1;
                if !set.tolerates(failed) {
                    return Err(match silence {
                        Some(reason) => ReadError::NoAnswer(reason.clone()).into(),
                        None => error,
                    });
                }
            }
        }
    }
    let decided =
        |(write, votes): (Write, Votes)| decide(write, votes, set.width, unknown + failed, silence.as_deref());
    Ok(writes.into_iter().filter_map(decided).collect())
}

/// Decides the state of one version from the disks' votes. `unknown` is the number of missing, failed or healing disks,
/// which may have had the write.
fn decide(write: Write, votes: Votes, width: usize, unknown: usize, silence: Option<&str>) -> Option<Stored> {
    let Write { modified_ns, id, kind } = write;
    let holders: usize = votes.fields.values().sum();
    let (fields, _) = votes.fields.into_iter().max_by_key(|(fields, count)| (*count, last_change(fields)))?;
    // Such an entry is only MinIO's reminder to delete something on a remote tier.
    if fields.contains_key("x-minio-internal-free-version") {
        return None;
    }
    let read_quorum = if let Kind::Object { code, .. } = &kind { code.data.into() } else { (width / 2).max(1) };
    let read_quorum = if is_transitioned(&fields) { read_quorum.min(width / 2 + 1) } else { read_quorum };
    let write_quorum = read_quorum.max(width / 2 + 1);
    let verdict = match &kind {
        _ if holders < read_quorum && silence.is_some() && holders + unknown >= read_quorum => Verdict::Undecided,
        _ if holders < read_quorum && holders + unknown < write_quorum => {
            Verdict::Leftover(format!("only {holders} of {width} disks have it, so its write failed or it was deleted"))
        }
        _ if holders < read_quorum => Verdict::Unreadable {
            reason: format!("only {holders} disks have it, and it needs {read_quorum}"),
            is_marker: kind == Kind::Marker,
        },
        Kind::Marker => Verdict::Marker,
        Kind::Object { code, .. } => {
            Verdict::Readable(Location::Shards(Shards::new(*code, votes.shards, silence.map(str::to_owned))))
        }
    };
    let parts = match kind {
        Kind::Object { parts, .. } if !matches!(verdict, Verdict::Leftover(_)) => parts,
        _ => Vec::new(),
    };
    Some(Stored { id, modified_ns, fields, parts, verdict })
}

/// Returns when a retention or a legal hold was last set. MinIO records these times in RFC 3339 and UTC, and without
/// the `Z` such strings sort by time.
fn last_change(fields: &Fields) -> Option<Vec<u8>> {
    let is_time = |name: &str| name.starts_with("x-minio-internal-") && name.ends_with("-timestamp");
    let times = fields.iter().filter(|(name, _)| is_time(name));
    times.filter_map(|(_, time)| time.strip_suffix(b"Z")).max().map(<[u8]>::to_vec)
}

#[cfg(test)]
mod tests {
    use super::{Fields, Kind, Verdict, Votes, Write, decide};
    use crate::erasure::Code;

    #[test]
    fn a_majority_is_enough_for_a_transitioned_version() {
        let (code, _) = Code::with_shard([12, 4, 1 << 20, 1]).unwrap();
        let is_readable = |status: &str, holders: usize| {
            let kind = Kind::Object { folder: String::new(), code, parts: Vec::new() };
            let fields = Fields::from([("x-minio-internal-transition-status".to_owned(), status.as_bytes().to_vec())]);
            let votes = Votes { fields: [(fields, holders)].into(), shards: Vec::new() };
            let stored = decide(Write { modified_ns: 1, id: "null".to_owned(), kind }, votes, 16, 0, None).unwrap();
            matches!(stored.verdict, Verdict::Readable(_))
        };
        assert!(is_readable("complete", 9) && !is_readable("complete", 8) && !is_readable("pending", 9));
    }

    #[test]
    fn in_a_tie_the_later_lock_holds() {
        let until = "x-amz-object-lock-retain-until-date";
        let of = |mode: &str, end: &str, set: &str| {
            let noted = "x-minio-internal-objectlock-retention-timestamp";
            let fields = [("x-amz-object-lock-mode", mode), (until, end), (noted, set)];
            (Fields::from(fields.map(|(name, value)| (name.to_owned(), value.as_bytes().to_vec()))), 1)
        };
        let fields =
            [of("GOVERNANCE", "2030", "2025-01-01T00:00:00.5Z"), of("COMPLIANCE", "2040", "2025-01-01T00:00:00.51Z")];
        let write = Write { modified_ns: 1, id: "null".to_owned(), kind: Kind::Marker };
        let stored = decide(write, Votes { fields: fields.into(), shards: Vec::new() }, 4, 2, None).unwrap();
        assert_eq!(stored.fields[until], b"2040");
    }
}
