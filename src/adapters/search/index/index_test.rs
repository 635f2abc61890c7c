use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::index::{Changes, Document, Index, Indexes, Limits};
use crate::words::{Query, terms};

/// Opens the index as a newly started process would.
fn open(folder: &Path, key: u8) -> Index {
    let limits = Limits { cache_bytes: 8 << 20, commit_bytes: 32 << 20, free_bytes_min: 0 };
    Arc::new(Indexes::new(folder.join("search"), limits)).for_drive(7, &[key; 32])
}

fn put(index: &Index, entry: u64, text: Option<&str>) {
    let document = text.map(|text| (Document { entry, stamp: text.len() as u64, modified_ms: 1 }, terms(text)));
    assert!(index.commit(index.cursor().as_deref(), &Changes::from([(entry, document)]), &entry.to_string()).unwrap());
}

fn search_entries(index: &Index, query: &str) -> Vec<u64> {
    let documents = index.find(&Query::new(query).unwrap()).documents;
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
