//! The layout that a single disk had until 2022: an object is a plain file, and its headers are in an `fs.json` elsewhere.

use std::fs;
use std::path::Path;
use std::time::UNIX_EPOCH;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::disks::{SYSTEM, read_system_json, unless_absent};
use crate::files::DiskPath;
use crate::version::{Fields, Location, NULL, Part, Stored, Verdict, stored_bytes};

const EMPTY_ETAG: &str = "d41d8cd98f00b204e9800998ecf8427e";

pub fn find(root: &Path, bucket: &str, key: &str) -> Result<Option<Stored>> {
    let path = root.join(bucket).join(key);
    let is_folder = key.ends_with('/');
    let Some(file) = unless_absent(fs::metadata(&path))? else {
        ensure!(!path.is_symlink(), "it is a link to nothing");
        return Ok(None);
    };
    ensure!(is_folder || file.is_file(), "it is no regular file");
    if path.is_symlink() {
        // A link must stay inside MinIO's directory, because outside of MinIO's container it may lead to any file of
        // the machine.
        let target = path.canonicalize()?;
        let is_inside =
            target.starts_with(root.canonicalize()?) || target.starts_with(root.join(bucket).canonicalize()?);
        ensure!(is_inside, "it is a link that leaves MinIO's directory");
    }
    let bytes = if is_folder { 0 } else { file.len() };
    let fs_json = if is_folder || bucket == SYSTEM {
        None
    } else {
        read_system_json(&DiskPath::local(root), &format!("buckets/{bucket}/{key}/fs.json"))
            .context("its fs.json cannot be read")?
    };
    let fs_json = fs_json.unwrap_or_default();
    let field = |(name, value): (&String, &Value)| Some((name.to_ascii_lowercase(), value.as_str()?.into()));
    let mut fields: Fields = fs_json["meta"].as_object().into_iter().flatten().filter_map(field).collect();
    let guessed = if is_folder { None } else { mime_guess::from_path(key).first_raw() };
    let guessed = guessed.unwrap_or("application/octet-stream");
    fields.entry("content-type".into()).or_insert_with(|| guessed.into());
    if is_folder {
        fields.insert("etag".into(), EMPTY_ETAG.into());
    }
    let part = |part: &Value| {
        Some(Part {
            number: part["number"].as_u64()?,
            stored_bytes: part["size"].as_u64()?,
            bytes: part["actualSize"].as_u64(),
        })
    };
    let mut parts: Vec<_> = fs_json["parts"].as_array().into_iter().flatten().filter_map(part).collect();
    // If the recorded parts do not match the file, another program has written the file since.
    if stored_bytes(&parts) != Some(bytes) {
        parts = vec![Part { number: 1, stored_bytes: bytes, bytes: None }];
    }
    let modified = file.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
    let modified_ns = modified.as_nanos().try_into().unwrap_or(u64::MAX);
    Ok(Some(Stored {
        id: NULL.to_owned(),
        modified_ns,
        fields,
        parts,
        verdict: Verdict::Readable(Location::File(path)),
    }))
}
