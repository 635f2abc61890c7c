//! The search indexes: for each drive, which of its files contain a term, and where. An index stores no text. This
//! module manages the folders, commits and merges, and the cache of term dictionaries. All calls block on the disk.
//!
//! Invariant: an index contains everything up to its cursor. Otherwise it is removed, and then reads as empty and
//! without a cursor.

mod matching;
mod tokenizer;

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use tantivy::index::{SegmentComponent, SegmentId};
use tantivy::indexer::{IndexWriterOptions, NoMergePolicy};
use tantivy::schema::{IndexRecordOption, NumericOptions, Schema, TextFieldIndexing, TextOptions};
use tantivy::{DocId, IndexSettings, IndexWriter, SegmentMeta, SegmentReader, TantivyDocument, Term};

use crate::directory::EncryptedDirectory;
use crate::index::matching::Matcher;
use crate::index::tokenizer::WordTokenizer;
use crate::read::Text;
use crate::words::Query;
use crate::words::query::CLAUSES_MAX;

pub use tokenizer::PART_BYTES_MAX;

/// The version of the index format. It is raised when the same file gets other terms or the schema changes, so that all
/// indexes are rebuilt.
const FORMAT_VERSION: u32 = 4;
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
/// Where a part begins in the text of its file.
const OFFSET: &str = "offset";
const FLAGS: &str = "flags";
const TERMS: &str = "terms";

/// The flag of all parts of a file that has several.
const SPLIT: u64 = 1;
/// The flag of the first part of a file that was not read to its end.
const CUT: u64 = 2;
/// In what a lookup notes about a part, this bit stands for the flag `CUT`. The lower bits are the clauses that match.
const CUT_BIT: u64 = 1 << CLAUSES_MAX;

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
    /// For each entry, where the part of its text that matches best begins. It is left out if that is the first part.
    pub offsets: HashMap<u64, usize>,
    /// The documents that do not match, but were not read to their end.
    pub cut: Vec<Document>,
}

/// For each entry its new document with its text, or `None` to remove it.
pub type Changes = BTreeMap<u64, Option<(Document, Arc<Text>)>>;

/// A part of a file that a lookup has selected.
struct Part {
    document: Document,
    offset: u64,
    bits: u64,
}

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
        self.read(&|_| Ok(Vec::new())).0
    }

    /// Returns all documents that match the query, or `None` if that takes until after the deadline.
    pub fn find(&self, query: &Query, deadline: Instant) -> Option<Found> {
        let (cursor, mut parts) = self.read(&|segment| matching_parts(segment, query, deadline));
        if Instant::now() >= deadline {
            return None;
        }
        // The first clause is the longest, so its line is worth most.
        parts.sort_unstable_by_key(|part| {
            (part.document.entry, Reverse((part.bits & 1, (part.bits & !CUT_BIT).count_ones())), part.offset)
        });
        let mut found = Found { cursor, ..Found::default() };
        for parts in parts.chunk_by(|one, other| one.document.entry == other.document.entry) {
            let bits = parts.iter().fold(0, |bits, part| bits | part.bits);
            let Part { document, offset, .. } = parts[0];
            if (bits & !CUT_BIT).count_ones() as usize == query.clauses.len() {
                found.documents.push(document);
                if offset > 0 {
                    found.offsets.insert(document.entry, offset as usize);
                }
            } else if bits & CUT_BIT != 0 {
                found.cut.push(document);
            }
        }
        Some(found)
    }

    pub fn all(&self) -> Vec<Document> {
        self.documents(&|segment| Ok((0..segment.max_doc()).map(|id| (id, 0)).collect()))
    }

    pub fn documents_for_entries(&self, entries: &[u64]) -> Vec<Document> {
        self.documents(&|segment| Ok(ids_with(segment, ENTRY, entries)?.into_iter().map(|id| (id, 0)).collect()))
    }

    fn documents(&self, select: &Select<'_>) -> Vec<Document> {
        let (_, parts) = self.read(select);
        parts.into_iter().filter(|part| part.offset == 0).map(|part| part.document).collect()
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

    /// Returns the cursor, and the selected parts.
    fn read(&self, select: &Select<'_>) -> (Option<String>, Vec<Part>) {
        self.try_read(select).unwrap_or_else(|_| {
            // A commit may have deleted files of the state that was being read.
            let _writing = self.indexes.write_lock.lock();
            self.try_read(select).inspect_err(|error| self.discard(error)).unwrap_or_default()
        })
    }

    fn try_read(&self, select: &Select<'_>) -> tantivy::Result<(Option<String>, Vec<Part>)> {
        let Some(index) = self.open()? else { return Ok((None, Vec::new())) };
        let state = index.load_metas()?;
        let mut parts = Vec::new();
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
            let offsets = columns.u64(OFFSET)?;
            let part = |(id, bits): (DocId, u64)| {
                let document =
                    Document { entry: entries.first(id)?, stamp: stamps.first(id)?, modified_ms: times.first(id)? };
                Some(Part { document, offset: offsets.first(id)?, bits })
            };
            parts.extend(selected.into_iter().filter(|(id, _)| !segment.is_deleted(*id)).filter_map(part));
        }
        Ok((state.payload, parts))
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
        index.tokenizers().register(tokenizer::NAME, WordTokenizer);
        let options = IndexWriterOptions::builder()
            .memory_budget_per_thread(self.indexes.writer_bytes)
            .num_merge_threads(1)
            .build();
        let mut writer: IndexWriter = index.writer_with_options(options)?;
        writer.set_merge_policy(Box::new(NoMergePolicy));
        let schema = index.schema();
        for (entry, change) in changes {
            writer.delete_term(Term::from_field_u64(schema.get_field(ENTRY)?, *entry));
            if let Some((document, text)) = change {
                add_parts(&writer, &schema, document, text)?;
            }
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
            let components = [SegmentComponent::Terms, SegmentComponent::Postings, SegmentComponent::Positions];
            let bytes =
                components.map(|component| self.bytes_of(&meta, component)).into_iter().sum::<io::Result<u64>>()?;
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

/// Selects parts of a segment, each with the bits that the lookup notes about it.
type Select<'a> = dyn Fn(&SegmentReader) -> tantivy::Result<Vec<(DocId, u64)>> + 'a;

fn schema() -> Schema {
    let mut schema = Schema::builder();
    schema.add_u64_field(ENTRY, NumericOptions::default().set_indexed().set_fast());
    schema.add_u64_field(STAMP, NumericOptions::default().set_fast());
    schema.add_u64_field(MODIFIED, NumericOptions::default().set_fast());
    schema.add_u64_field(OFFSET, NumericOptions::default().set_fast());
    schema.add_u64_field(FLAGS, NumericOptions::default().set_indexed());
    let indexing = TextFieldIndexing::default().set_tokenizer(tokenizer::NAME).set_fieldnorms(false);
    let indexing = indexing.set_index_option(IndexRecordOption::WithFreqsAndPositions);
    schema.add_text_field(TERMS, TextOptions::default().set_indexing_options(indexing));
    schema.build()
}

fn add_parts(writer: &IndexWriter, schema: &Schema, document: &Document, text: &Text) -> tantivy::Result<()> {
    let parts = Vec::from_iter(tokenizer::parts(&text.text));
    for part in &parts {
        let mut fields = TantivyDocument::new();
        let Document { entry, stamp, modified_ms } = *document;
        for (name, value) in [(ENTRY, entry), (STAMP, stamp), (MODIFIED, modified_ms), (OFFSET, part.start as u64)] {
            fields.add_u64(schema.get_field(name)?, value);
        }
        for (flag, is_set) in [(SPLIT, parts.len() > 1), (CUT, text.is_cut && part.start == 0)] {
            if is_set {
                fields.add_u64(schema.get_field(FLAGS)?, flag);
            }
        }
        fields.add_text(schema.get_field(TERMS)?, &text.text[part.clone()]);
        writer.add_document(fields)?;
    }
    Ok(())
}

/// Selects the parts that may belong to a hit, and those with the flag `CUT`. The other parts of a split file may match
/// the clauses that one part lacks.
fn matching_parts(segment: &SegmentReader, query: &Query, deadline: Instant) -> tantivy::Result<Vec<(DocId, u64)>> {
    let terms = segment.inverted_index(segment.schema().get_field(TERMS)?)?;
    let matcher = Matcher { terms: &terms, deadline };
    let split = ids_with(segment, FLAGS, &[SPLIT])?;
    let mut bits = vec![0_u64; segment.max_doc() as usize];
    let mut is_wanted = vec![true; bits.len()];
    for (number, clause) in query.clauses.iter().enumerate() {
        let matching = matcher.documents(clause, &is_wanted)?;
        is_wanted.fill(false);
        for id in &matching {
            bits[*id as usize] |= 1 << number;
        }
        for id in matching.iter().chain(&split) {
            is_wanted[*id as usize] = true;
        }
        if matching.is_empty() && split.is_empty() {
            break;
        }
    }
    for id in ids_with(segment, FLAGS, &[CUT])? {
        bits[id as usize] |= CUT_BIT;
        is_wanted[id as usize] = true;
    }
    Ok((0..segment.max_doc()).zip(bits).filter(|(id, bits)| *bits != 0 && is_wanted[*id as usize]).collect())
}

/// Returns the parts that have one of the values in a field.
fn ids_with(segment: &SegmentReader, field: &str, values: &[u64]) -> tantivy::Result<Vec<DocId>> {
    let field = segment.schema().get_field(field)?;
    let inverted = segment.inverted_index(field)?;
    let mut ids = Vec::new();
    for value in values {
        let term = Term::from_field_u64(field, *value);
        let Some(mut postings) = inverted.read_block_postings(&term, IndexRecordOption::Basic)? else { continue };
        while !postings.docs().is_empty() {
            ids.extend_from_slice(postings.docs());
            postings.advance();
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
