use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::directory::EncryptedDirectory;
use crate::index::{Changes, Document, Found, Index, Indexes, Limits, PART_BYTES_MAX};
use crate::read::Text;
use crate::words::Query;
use crate::words::words_test::CASES;

/// Opens the index as a newly started process would.
fn open(folder: &Path, key: u8) -> Index {
    let limits = Limits { cache_bytes: 8 << 20, commit_bytes: 32 << 20, free_bytes_min: 0 };
    Arc::new(Indexes::new(folder.join("search"), limits)).for_drive(7, &[key; 32])
}

fn change(entry: u64, text: &str, is_cut: bool) -> Option<(Document, Arc<Text>)> {
    let document = Document { entry, stamp: text.len() as u64, modified_ms: 1 };
    Some((document, Arc::new(Text { text: text.to_owned(), is_cut })))
}

fn put(index: &Index, entry: u64, text: Option<&str>) {
    let changes = Changes::from([(entry, text.and_then(|text| change(entry, text, false)))]);
    assert!(index.commit(index.cursor().as_deref(), &changes, &entry.to_string()).unwrap());
}

fn find(index: &Index, query: &str) -> Found {
    index.find(&Query::new(query).unwrap(), Instant::now() + Duration::from_secs(3600)).unwrap()
}

fn search_entries(index: &Index, query: &str) -> Vec<u64> {
    let documents = find(index, query).documents;
    let mut entries: Vec<u64> = documents.iter().map(|document| document.entry).collect();
    entries.sort_unstable();
    entries
}

fn files(folder: &Path, extension: &str) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder.join("search/7")).unwrap().map(|file| file.unwrap().path());
    paths.filter(|path| path.extension().is_some_and(|has| has == extension)).collect()
}

#[test]
fn documents_are_found_replaced_and_removed_across_merges() {
    let folder = tempfile::tempdir().unwrap();
    let index = open(folder.path(), 1);
    for entry in 1..=8 {
        put(&index, entry, Some(&format!("Kilns n{entry} 회의록을")));
    }
    assert!(files(folder.path(), "term").len() < 8, "segments are merged, and their files deleted");
    put(&index, 2, Some("glaze"));
    put(&index, 3, None);
    for index in [index, open(folder.path(), 1)] {
        assert_eq!(search_entries(&index, "kiln 회의록"), [1, 4, 5, 6, 7, 8]);
        assert_eq!(search_entries(&index, "회 을 n4"), [4]);
        assert_eq!(search_entries(&index, "glaze"), [2]);
        assert!(search_entries(&index, "glaze kiln").is_empty() && search_entries(&index, "ki").is_empty());
        assert_eq!(index.documents_for_entries(&[2, 3]), [Document { entry: 2, stamp: 5, modified_ms: 1 }]);
        assert_eq!((index.all().len(), index.cursor().as_deref()), (7, Some("3")));
    }
}

#[test]
fn the_index_matches_what_people_mean() {
    let folder = tempfile::tempdir().unwrap();
    let index = open(folder.path(), 1);
    let changes: Changes = (0..).zip(CASES).map(|(entry, (text, ..))| (entry, change(entry, text, false))).collect();
    assert!(index.commit(None, &changes, "1").unwrap());
    let mut wrong = Vec::<&str>::new();
    for (entry, (_, found, not_found)) in (0..).zip(CASES) {
        wrong.extend(found.iter().filter(|query| !search_entries(&index, query).contains(&entry)));
        wrong.extend(not_found.iter().filter(|query| search_entries(&index, query).contains(&entry)));
    }
    assert_eq!(wrong, [""; 0]);
    assert!(index.find(&Query::new("kiln").unwrap(), Instant::now()).is_none());
}

#[test]
fn a_long_text_matches_across_its_parts_and_tells_if_it_was_cut() {
    let folder = tempfile::tempdir().unwrap();
    let index = open(folder.path(), 1);
    // The phrase lies across the beginning of the second part, and the filler takes several batches of positions.
    let text = format!("first {}annual report {}last", "a ".repeat((64 << 10) - 5), "a ".repeat(200_000));
    assert!(index.commit(None, &Changes::from([(1, change(1, &text, true)), (2, change(2, "", true))]), "1").unwrap());
    for query in ["first last", "\"annual report\"", "\"a a last\""] {
        assert_eq!(search_entries(&index, query), [1], "{query}");
    }
    let found = find(&index, "last");
    assert!(text[found.offsets[&1]..].len() <= PART_BYTES_MAX && found.cut.len() == 1);
    let missed = find(&index, "first glaze");
    assert_eq!((missed.documents.len(), missed.cut.len(), index.all().len()), (0, 2, 2));
    put(&index, 1, None);
    assert!(search_entries(&index, "last").is_empty());
}

#[test]
fn an_index_of_the_first_format_starts_over() {
    let folder = tempfile::tempdir().unwrap();
    let index = open(folder.path(), 1);
    let directory = EncryptedDirectory::new(index.directory.path.clone(), &[1; 32], "7 1");
    put(&Index { directory, ..index.clone() }, 1, Some("kiln"));
    assert_eq!(index.cursor(), None);
    put(&index, 2, Some("kiln"));
    assert_eq!(search_entries(&index, "kiln"), [2]);
}

#[test]
fn an_index_that_cannot_be_read_starts_over() {
    let folder = tempfile::tempdir().unwrap();
    let damage = || fs::write(&files(folder.path(), "idx")[0], [0; 200]).unwrap();
    let lose = || fs::remove_file(&files(folder.path(), "term")[0]).unwrap();
    let faults: [(&dyn Fn(), u8); 3] = [(&damage, 1), (&lose, 1), (&|| (), 2)];
    for (fault, key) in faults {
        put(&open(folder.path(), 1), 1, Some("kiln"));
        fault();
        let index = open(folder.path(), key);
        assert!(search_entries(&index, "kiln").is_empty() && index.cursor().is_none());
        assert!(!index.commit(Some("1"), &Changes::new(), "2").unwrap(), "the cursor would skip what was lost");
    }
}
