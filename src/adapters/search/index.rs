//! The search indexes: for each drive, which of its files contain a term. An index stores no text, positions or counts.
//! This module manages the folders, commits and merges, and the cache of term dictionaries. All calls block on the
//! disk.
//!
//! Invariant: an index contains everything up to its cursor. Otherwise it is removed, and then reads as empty and
//! without a cursor.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use tantivy::index::{SegmentComponent, SegmentId};
use tantivy::indexer::{IndexWriterOptions, NoMergePolicy};
use tantivy::schema::{IndexRecordOption, NumericOptions, Schema, TextFieldIndexing, TextOptions};
use tantivy::{DocId, IndexSettings, IndexWriter, SegmentMeta, SegmentReader, TantivyDocument, Term};

use crate::directory::EncryptedDirectory;
use crate::words::Query;

/// The version of the index format. It is raised when the same file gets other terms or the schema changes, so that all
/// indexes are rebuilt.
const FORMAT_VERSION: u32 = 1;
/// Tantivy refuses a writer with less than 15 MB.
const WRITER_BYTES_MIN: u64 = 16 << 20;
const WRITER_BYTES_MAX: u64 = 32 << 20;
/// The most bytes in one merge. This limits the time of a merge, for which all other commits wait.
const MERGED_BYTES_MAX: u64 = 64 << 20;
const MERGED_SEGMENTS_MIN: usize = 4;
/// The memory that an open segment takes besides its term dictionary.
const SEGMENT_BYTES: u64 = 96 << 10;

const ENTRY: &str = "entry";
const STAMP: &str = "stamp";
const MODIFIED: &str = "modified";
const TERMS: &str = "terms";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Document {
    pub entry: u64,
    /// Tells the caller which contents of the entry were indexed.
    pub stamp: u64,
    pub modified_ms: u64,
}

/// Documents in no particular order, and the cursor of the commit that they were read from.
#[derive(Debug, Default)]
pub struct Found {
    pub cursor: Option<String>,
    pub documents: Vec<Document>,
}

/// For each entry its new document with its [terms](crate::words::terms), or `None` to remove it.
pub type Changes = BTreeMap<u64, Option<(Document, String)>>;

#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Memory for term dictionaries.
    pub cache_bytes: u64,
    /// Memory for one commit with its merges.
    pub commit_bytes: u64,
    /// Nothing is written while the disk has less space than this.
    pub free_bytes_min: u64,
}

/// The indexes of a machine.
pub struct Indexes {
    folder: PathBuf,
    free_bytes_min: u64,
    writer_bytes: usize,
    /// The most bytes in one merge, which holds the term dictionaries of its segments in memory.
    merged_bytes_max: u64,
    segments: Cache<SegmentKey, (SegmentReader, u64), ByBytes>,
    write_lock: Mutex<()>,
}

/// A segment, and the last commit that deleted from it.
type SegmentKey = (SegmentId, Option<u64>);

#[derive(Clone)]
struct ByBytes;

impl Weighter<SegmentKey, (SegmentReader, u64)> for ByBytes {
    fn weight(&self, _: &SegmentKey, (_, bytes): &(SegmentReader, u64)) -> u64 {
        *bytes
    }
}

impl Indexes {
    /// Creates the set of indexes. Its folder is created at the first commit, if the parent exists.
    pub fn new(folder: PathBuf, limits: Limits) -> Self {
        // The other half is for the changes, and for the tables of the segment that is written.
        let half = limits.commit_bytes / 2;
        Self {
            folder,
            free_bytes_min: limits.free_bytes_min,
            writer_bytes: half.clamp(WRITER_BYTES_MIN, WRITER_BYTES_MAX) as usize,
            merged_bytes_max: half.min(MERGED_BYTES_MAX),
            // With so few items the cache has one shard, so that one large dictionary may take most of it.
            segments: Cache::with_weighter(32, limits.cache_bytes, ByBytes),
            write_lock: Mutex::new(()),
        }
    }

    pub fn for_drive(self: &Arc<Self>, drive: u64, key: &[u8; 32]) -> Index {
        let path = self.folder.join(drive.to_string());
        let purpose = format!("{drive} {FORMAT_VERSION}");
        Index { indexes: self.clone(), directory: EncryptedDirectory::new(path, key, &purpose) }
    }

    /// Returns the drives that have a folder.
    pub fn drives(&self) -> Vec<u64> {
        let folders = fs::read_dir(&self.folder).into_iter().flatten().flatten();
        folders.filter_map(|folder| folder.file_name().to_str()?.parse().ok()).collect()
    }

    pub fn has_space(&self, bytes: u64) -> bool {
        let disk = rustix::fs::statvfs(self.folder.parent().unwrap_or(&self.folder));
        disk.is_ok_and(|disk| disk.f_bavail.saturating_mul(disk.f_frsize) >= self.free_bytes_min.saturating_add(bytes))
    }
}

/// The index of one drive. It is cheap to clone.
#[derive(Clone)]
pub struct Index {
    indexes: Arc<Indexes>,
    directory: EncryptedDirectory,
}

impl Index {
    pub fn cursor(&self) -> Option<String> {
        self.read(&|_| Ok(Vec::new())).cursor
    }

    /// Returns all documents that have the terms of the query.
    pub fn find(&self, query: &Query) -> Found {
        self.read(&|segment| matching_doc_ids(segment, query))
    }

    pub fn all(&self) -> Vec<Document> {
        self.read(&|segment| Ok((0..segment.max_doc()).collect())).documents
    }

    pub fn documents_for_entries(&self, entries: &[u64]) -> Vec<Document> {
        self.read(&|segment| doc_ids_for_entries(segment, entries)).documents
    }

    /// Stores changes and the new cursor together. Returns `false`, and stores nothing, unless the cursor is still
    /// `expected_cursor`: the index may have been removed since it was read.
    pub fn commit(&self, expected_cursor: Option<&str>, changes: &Changes, cursor: &str) -> tantivy::Result<bool> {
        let _writing = self.indexes.write_lock.lock();
        self.write(expected_cursor, changes, cursor).inspect_err(|error| self.discard(error))
    }

    pub fn remove(&self) -> io::Result<()> {
        let _writing = self.indexes.write_lock.lock();
        remove_folder(&self.directory.path)
    }

    fn discard(&self, error: &tantivy::TantivyError) {
        if remove_folder(&self.directory.path).is_ok() {
            tracing::info!(%error, folder = %self.directory.path.display(), "a search index will be built again");
        }
    }

    fn open(&self) -> tantivy::Result<Option<tantivy::Index>> {
        let exists = tantivy::Index::exists(&self.directory)?;
        exists.then(|| tantivy::Index::open(self.directory.clone())).transpose()
    }

    fn read(&self, select: &Select<'_>) -> Found {
        self.try_read(select).unwrap_or_else(|_| {
            // A commit may have deleted files of the state that was being read.
            let _writing = self.indexes.write_lock.lock();
            self.try_read(select).inspect_err(|error| self.discard(error)).unwrap_or_default()
        })
    }

    fn try_read(&self, select: &Select<'_>) -> tantivy::Result<Found> {
        let Some(index) = self.open()? else { return Ok(Found::default()) };
        let state = index.load_metas()?;
        let mut documents = Vec::new();
        for meta in &state.segments {
            let segment = self.segment(&index, meta)?;
            let selected = select(&segment)?;
            if selected.is_empty() {
                continue;
            }
            let columns = segment.fast_fields();
            let entries = columns.u64(ENTRY)?;
            let stamps = columns.u64(STAMP)?;
            let times = columns.u64(MODIFIED)?;
            let document = |id: DocId| {
                Some(Document { entry: entries.first(id)?, stamp: stamps.first(id)?, modified_ms: times.first(id)? })
            };
            documents.extend(selected.into_iter().filter(|id| !segment.is_deleted(*id)).filter_map(document));
        }
        Ok(Found { cursor: state.payload, documents })
    }

    fn segment(&self, index: &tantivy::Index, meta: &SegmentMeta) -> tantivy::Result<SegmentReader> {
        let key: SegmentKey = (meta.id(), meta.delete_opstamp());
        if let Some((segment, _)) = self.indexes.segments.get(&key) {
            return Ok(segment);
        }
        let segment = SegmentReader::open(&index.segment(meta.clone()))?;
        let bytes = SEGMENT_BYTES + self.bytes_of(meta, SegmentComponent::Terms)?;
        self.indexes.segments.insert(key, (segment.clone(), bytes));
        Ok(segment)
    }

    fn bytes_of(&self, meta: &SegmentMeta, component: SegmentComponent) -> io::Result<u64> {
        Ok(fs::metadata(self.directory.path.join(meta.relative_path(component)))?.len())
    }

    fn create(&self) -> tantivy::Result<tantivy::Index> {
        remove_folder(&self.directory.path)?;
        for folder in [&self.indexes.folder, &self.directory.path] {
            match DirBuilder::new().mode(0o700).create(folder) {
                Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error.into()),
                _ => {}
            }
        }
        tantivy::Index::create(self.directory.clone(), schema(), IndexSettings::default())
    }

    /// Writes one commit. The writer and its threads exist only for this commit, so an idle index costs nothing.
    fn write(&self, expected_cursor: Option<&str>, changes: &Changes, cursor: &str) -> tantivy::Result<bool> {
        let index = match self.open()? {
            Some(index) => index,
            None if expected_cursor.is_none() => self.create()?,
            None => return Ok(false),
        };
        if index.load_metas()?.payload.as_deref() != expected_cursor {
            return Ok(false);
        }
        let options = IndexWriterOptions::builder()
            .memory_budget_per_thread(self.indexes.writer_bytes)
            .num_merge_threads(1)
            .build();
        let mut writer: IndexWriter = index.writer_with_options(options)?;
        writer.set_merge_policy(Box::new(NoMergePolicy));
        let schema = index.schema();
        for (entry, change) in changes {
            writer.delete_term(Term::from_field_u64(schema.get_field(ENTRY)?, *entry));
            let Some((document, terms)) = change else { continue };
            let mut fields = TantivyDocument::new();
            for (name, value) in [(ENTRY, *entry), (STAMP, document.stamp), (MODIFIED, document.modified_ms)] {
                fields.add_u64(schema.get_field(name)?, value);
            }
            fields.add_text(schema.get_field(TERMS)?, terms);
            writer.add_document(fields)?;
        }
        let mut commit = writer.prepare_commit()?;
        commit.set_payload(cursor);
        commit.commit()?;
        while let Some(segments) = self.next_merge(&index)? {
            writer.merge(&segments).wait()?;
        }
        writer.garbage_collect_files().wait()?;
        writer.wait_merging_threads()?;
        Ok(true)
    }

    /// Chooses the segments for the next merge. It takes the smallest segments if the merge at least doubles the
    /// largest of them, so that there are few segments and a document is rarely rewritten. Otherwise it takes one
    /// segment of which more than a tenth was deleted.
    fn next_merge(&self, index: &tantivy::Index) -> tantivy::Result<Option<Vec<SegmentId>>> {
        let mut segments = Vec::new();
        for meta in index.searchable_segment_metas()? {
            let bytes =
                self.bytes_of(&meta, SegmentComponent::Terms)? + self.bytes_of(&meta, SegmentComponent::Postings)?;
            segments.push((bytes, meta.id(), meta.num_deleted_docs() > meta.max_doc() / 10));
        }
        segments.sort_by_key(|(bytes, ..)| *bytes);
        let sparse = segments.iter().position(|(_, _, is_sparse)| *is_sparse);
        let mut chosen = sparse.map(|position| &segments[position..=position]);
        let mut smaller_bytes = 0_u64;
        for (position, (bytes, ..)) in segments.iter().enumerate() {
            let fits = smaller_bytes + bytes <= self.indexes.merged_bytes_max;
            if position + 1 >= MERGED_SEGMENTS_MIN && *bytes <= smaller_bytes && fits {
                chosen = Some(&segments[..=position]);
            }
            smaller_bytes += bytes;
        }
        let chosen = chosen.filter(|chosen| self.indexes.has_space(chosen.iter().map(|(bytes, ..)| bytes).sum()));
        Ok(chosen.map(|chosen| chosen.iter().map(|(_, id, _)| *id).collect()))
    }
}

type Select<'a> = dyn Fn(&SegmentReader) -> tantivy::Result<Vec<DocId>> + 'a;

fn schema() -> Schema {
    let mut schema = Schema::builder();
    schema.add_u64_field(ENTRY, NumericOptions::default().set_indexed().set_fast());
    schema.add_u64_field(STAMP, NumericOptions::default().set_fast());
    schema.add_u64_field(MODIFIED, NumericOptions::default().set_fast());
    let indexing = TextFieldIndexing::default().set_tokenizer("whitespace").set_fieldnorms(false);
    let indexing = indexing.set_index_option(IndexRecordOption::Basic);
    schema.add_text_field(TERMS, TextOptions::default().set_indexing_options(indexing));
    schema.build()
}

/// Returns the documents of a segment that have all terms of the query. A prefix is expanded to all its terms: with a
/// limit, files that somebody may not read could hide files that they may read.
fn matching_doc_ids(segment: &SegmentReader, query: &Query) -> tantivy::Result<Vec<DocId>> {
    let inverted = segment.inverted_index(segment.schema().get_field(TERMS)?)?;
    // For each document, how many of the query's terms it has before the first that it lacks.
    let mut counts = vec![0_u32; segment.max_doc() as usize];
    let mut matched_terms = 0_u32;
    for term in query.terms() {
        let mut terms = inverted.terms().range().ge(term.text.as_bytes()).into_stream()?;
        while terms.advance() && term.matches(terms.key()) {
            let mut postings = inverted.read_block_postings_from_terminfo(terms.value(), IndexRecordOption::Basic)?;
            while !postings.docs().is_empty() {
                for id in postings.docs() {
                    let count = &mut counts[*id as usize];
                    *count += u32::from(*count == matched_terms);
                }
                postings.advance();
            }
        }
        matched_terms += 1;
        if !counts.contains(&matched_terms) {
            return Ok(Vec::new());
        }
    }
    Ok((0..segment.max_doc()).filter(|id| counts[*id as usize] == matched_terms).collect())
}

fn doc_ids_for_entries(segment: &SegmentReader, entries: &[u64]) -> tantivy::Result<Vec<DocId>> {
    let field = segment.schema().get_field(ENTRY)?;
    let inverted = segment.inverted_index(field)?;
    let mut ids = Vec::new();
    for entry in entries {
        let term = Term::from_field_u64(field, *entry);
        if let Some(postings) = inverted.read_block_postings(&term, IndexRecordOption::Basic)? {
            ids.extend_from_slice(postings.docs());
        }
    }
    Ok(ids)
}

fn remove_folder(path: &Path) -> io::Result<()> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

#[cfg(test)]
mod index_test;
