//! Tests the list of recent files. Folders and deleted files do not use up a page, and files from earlier releases are
//! listed too.

use crate::tree::query::{Activity, TreeEvent};
use crate::tree::tree_test::*;

impl Bed {
    /// Returns the paths on each page.
    fn recent(&self, limit: usize) -> Vec<String> {
        let mut pages = Vec::new();
        let mut next = Some(u64::MAX);
        while let Some(before) = next {
            let wanted = Activity { folder: EntryId::ROOT, before, files_only: true, limit };
            let (found, after) = query::activity(&self.group.records, space(), wanted).unwrap();
            let paths = found.into_iter().map(|happening| match happening.event {
                TreeEvent::Changed { path, .. } | TreeEvent::Removed { path, .. } => path,
            });
            pages.push(paths.collect::<Vec<_>>().join(" "));
            next = after;
        }
        pages
    }

    fn clutter(&mut self, prefix: &str) {
        for number in 0..15 {
            self.folder(&format!("{prefix}{number}"));
            self.put(&format!("{prefix}{number}/gone"), WriteMode::Add, false, 0);
            self.trash(&format!("{prefix}{number}/gone"));
        }
    }
}

#[test]
fn recent_files_pass_folders_and_deleted_files_only_where_an_earlier_release_wrote_them() {
    let mut bed = Bed::new();
    for at in ["a", "b", "c"] {
        bed.put(at, WriteMode::Add, false, 1);
    }
    bed.clutter("old");
    assert_eq!(bed.recent(2), ["", "/c /b", "/a"]);
    bed.group.level = Level::NEWEST;
    bed.put("b", WriteMode::Overwrite, false, 2);
    bed.clutter("new");
    bed.put("d", WriteMode::Add, false, 1);
    assert_eq!(bed.recent(2), ["/d /b", "", "/c /a"]);
    bed.check();
}
