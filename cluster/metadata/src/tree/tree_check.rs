//! Checks the invariants of docs/internals/file-tree.md, by comparing the totals and indexes of a tree with a full scan
//! of its records. It also reports what the records refer to and count.

use std::collections::{BTreeMap, BTreeSet};

use onggi_types::format::Record;

use crate::bucket::Counters;
use crate::id::{EntryId, UploadId, UserId};
use crate::key::{BucketSpace, TreeKey};
use crate::object::Content;
use crate::tree::comments::{CommentBytesRecord, CommentCountRecord, CommentRecord, CommentTokenRecord};
use crate::tree::twins::{OtherDriveId, TwinRecord};
use crate::tree::{
    ChangeRecord, CopyRecord, EntryKind, EntryRecord, FeedTrimRecord, NameRecord, PathBoundRecord, PathSize,
    PlaceRecord, RevisionRecord, SessionRecord, Totals, TrashRecord, TreeRecord, UploadReserveRecord, VacatedRecord,
};

/// All records of one tree.
#[derive(Default)]
pub(crate) struct TreeRecords {
    tree: Option<TreeRecord>,
    entries: BTreeMap<(EntryId, String), EntryRecord>,
    names: BTreeMap<(EntryId, String), NameRecord>,
    places: BTreeMap<EntryId, PlaceRecord>,
    revisions: BTreeMap<(EntryId, u64), RevisionRecord>,
    changes: BTreeMap<u64, ChangeRecord>,
    file_changes: BTreeMap<u64, ChangeRecord>,
    vacated: BTreeMap<(EntryId, String), VacatedRecord>,
    trash: BTreeMap<u64, TrashRecord>,
    /// Unfinished copies, by the folder that each will be.
    copies: BTreeMap<EntryId, CopyRecord>,
    sessions: Vec<SessionRecord>,
    upload_reserves: BTreeMap<UploadId, UploadReserveRecord>,
    former_places: BTreeSet<(EntryId, u64)>,
    comments: BTreeMap<(EntryId, u64), CommentRecord>,
    comment_tokens: BTreeMap<(EntryId, UserId, [u8; 16]), u64>,
    comment_counts: BTreeMap<EntryId, CommentCountRecord>,
    comment_bytes: BTreeMap<UserId, u64>,
    /// The user, the time, the file and the number of the comment.
    mentions: Vec<(UserId, u64, EntryId, u64)>,
    /// The other drive, the entry here and the entry there.
    twins: BTreeSet<(OtherDriveId, EntryId, EntryId)>,
    dormant: BTreeSet<EntryId>,
    twins_there: BTreeSet<(OtherDriveId, EntryId, EntryId)>,
    /// Folders that have members.
    shared: BTreeSet<EntryId>,
    path_bounds: BTreeMap<EntryId, PathBoundRecord>,
    feed_trim: FeedTrimRecord,
}

impl TreeRecords {
    pub(crate) fn add(&mut self, key: TreeKey, value: &[u8]) {
        match key {
            TreeKey::Tree => self.tree = Some(TreeRecord::from_bytes(value).unwrap()),
            TreeKey::Entry { parent, name } => {
                self.entries.insert((parent, name), EntryRecord::from_bytes(value).unwrap());
            }
            TreeKey::Name { parent, folded } => {
                self.names.insert((parent, folded), NameRecord::from_bytes(value).unwrap());
            }
            TreeKey::Place(entry) => {
                self.places.insert(entry, PlaceRecord::from_bytes(value).unwrap());
            }
            TreeKey::Revision { entry, rev } => {
                let record = RevisionRecord::from_bytes(value).unwrap();
                assert_eq!(record.rev, rev);
                self.revisions.insert((entry, rev), record);
            }
            TreeKey::Change { seq } => {
                self.changes.insert(seq, ChangeRecord::from_bytes(value).unwrap());
            }
            TreeKey::FileChange { seq } => {
                self.file_changes.insert(seq, ChangeRecord::from_bytes(value).unwrap());
            }
            TreeKey::Vacated { parent, folded } => {
                self.vacated.insert((parent, folded), VacatedRecord::from_bytes(value).unwrap());
            }
            TreeKey::Trash { seq } => {
                let record = TrashRecord::from_bytes(value).unwrap();
                assert_eq!(record.seq, seq);
                self.trash.insert(seq, record);
            }
            TreeKey::Session(session) => {
                let record = SessionRecord::from_bytes(value).unwrap();
                assert_eq!(record.session, session);
                self.sessions.push(record);
            }
            TreeKey::UploadReserve(upload) => {
                self.upload_reserves.insert(upload, UploadReserveRecord::from_bytes(value).unwrap());
            }
            TreeKey::Copy(folder) => {
                let record = CopyRecord::from_bytes(value).unwrap();
                assert_eq!(record.folder.id, folder);
                self.copies.insert(folder, record);
            }
            TreeKey::Comment { file, number } => {
                self.comments.insert((file, number), CommentRecord::from_bytes(value).unwrap());
            }
            TreeKey::CommentToken { file, author, token } => {
                self.comment_tokens
                    .insert((file, author, token), CommentTokenRecord::from_bytes(value).unwrap().number);
            }
            TreeKey::CommentCount(file) => {
                self.comment_counts.insert(file, CommentCountRecord::from_bytes(value).unwrap());
            }
            TreeKey::CommentBytes(author) => {
                self.comment_bytes.insert(author, CommentBytesRecord::from_bytes(value).unwrap().bytes);
            }
            TreeKey::Mention { user, time_ms, file, number } => self.mentions.push((user, time_ms, file, number)),
            TreeKey::Stood { entry, seq } => drop(self.former_places.insert((entry, seq))),
            TreeKey::Twin { entry, other } => {
                let record = TwinRecord::from_bytes(value).unwrap();
                self.twins.insert((other, entry, record.there));
                if record.is_dormant() {
                    self.dormant.insert(entry);
                }
            }
            TreeKey::TwinThere { other, there } => {
                self.twins_there.insert((other, EntryId::from_bytes(value).unwrap(), there));
            }
            TreeKey::RegionDrive { .. }
            | TreeKey::Unsettled { .. }
            | TreeKey::Comparison { .. }
            | TreeKey::RegionMark { .. } => {}
            TreeKey::Member { folder, .. } => drop(self.shared.insert(folder)),
            TreeKey::PathBound(folder) => {
                self.path_bounds.insert(folder, PathBoundRecord::from_bytes(value).unwrap());
            }
            TreeKey::FeedTrim => self.feed_trim = FeedTrimRecord::from_bytes(value).unwrap(),
            TreeKey::SessionPart { .. }
            | TreeKey::Stamp { .. }
            | TreeKey::Link(_)
            | TreeKey::Moment { .. }
            | TreeKey::Brake
            | TreeKey::Dav(_) => {}
        }
    }

    /// Returns the contents that revisions refer to, once for each reference.
    pub(crate) fn contents(&self) -> impl Iterator<Item = &Content> {
        let all_entries = self.entries.values().chain(self.trash.values().map(|item| &item.entry));
        let heads = all_entries.filter_map(|entry| Some(&entry.file()?.head.content));
        heads.chain(self.revisions.values().map(|revision| &revision.content))
    }

    /// Returns what the bucket's counters must be, without the parts of uploads.
    pub(crate) fn counters(&self) -> Counters {
        let mut counters = Counters::default();
        for entry in self.entries.values().filter(|entry| self.is_live(entry.id)) {
            counters.objects += u64::from(entry.file().is_some());
        }
        for file in self.entries.values().chain(self.trash.values().map(|item| &item.entry)).filter_map(|e| e.file()) {
            counters.versions += 1;
            counters.bytes += file.head.bytes;
        }
        counters.versions += self.revisions.len() as u64;
        counters.bytes += self.revisions.values().map(|revision| revision.bytes).sum::<u64>();
        counters.uploads = self.sessions.iter().filter(|session| session.finished.is_none()).count() as u64;
        counters
    }

    pub(crate) fn check(&self, space: BucketSpace) {
        let tree = self.tree.as_ref().unwrap_or_else(|| panic!("bucket {} has no tree", space.bucket.0));
        self.check_places(tree);
        self.check_totals(tree);
        self.check_feed(tree);
        self.check_comments();
        self.check_path_bounds();
        let session_bytes: u64 = self.sessions.iter().map(|session| session.reserved).sum();
        let copy_bytes: u64 = self.copies.values().map(|copy| copy.reserved).sum();
        let upload_bytes: u64 = self.upload_reserves.values().map(|reserve| reserve.reserved()).sum();
        assert_eq!(tree.reserved_bytes, session_bytes + copy_bytes + upload_bytes, "reserved bytes");
    }

    fn check_places(&self, tree: &TreeRecord) {
        let mut places = BTreeMap::new();
        for ((parent, stored_name), entry) in &self.entries {
            assert_eq!(stored_name.ends_with('/'), entry.is_folder(), "{stored_name}: only folders end in a slash");
            let name = stored_name.trim_end_matches('/').to_owned();
            if entry.id == EntryId::ROOT {
                continue;
            }
            let Some(PlaceRecord::Live { parent: place_parent, name: place_name }) = self.places.get(&entry.id) else {
                panic!("entry {:?} stands in a folder, but its place does not say so", entry.id);
            };
            assert_eq!((place_parent, &place_name.name), (parent, &name));
            let record = NameRecord { name, is_folder: entry.is_folder() };
            assert_eq!(self.names.get(&(*parent, place_name.key.clone())), Some(&record));
            places.insert(entry.id, ());
            assert!(entry.id.0 <= tree.last_entry);
            assert!(self.top_of(entry.id).is_some(), "entry {:?} stands in a folder that is gone", entry.id);
        }
        assert_eq!(self.names.len(), places.len(), "a name without an entry");
        for (seq, item) in &self.trash {
            assert_eq!(self.places.get(&item.entry.id), Some(&PlaceRecord::Trashed { seq: *seq }));
            places.insert(item.entry.id, ());
        }
        let placed: BTreeSet<_> = self.places.keys().copied().filter(|id| *id != EntryId::ROOT).collect();
        assert_eq!(placed, places.into_keys().collect(), "entries, and their places");
        for copy in self.copies.keys() {
            assert!(!self.places.contains_key(copy), "an unfinished copy is reachable");
        }
        for (entry, _) in self.revisions.keys() {
            assert!(self.places.contains_key(entry), "a revision of an entry that is gone");
        }
        assert_eq!(self.twins, self.twins_there, "twins, and their reverse index");
        for entry in &self.dormant {
            assert!(self.places.contains_key(entry), "a settled twin of an entry that is gone");
        }
        for folder in &self.shared {
            let is_arriving = self.copies.get(folder).is_some_and(|copy| copy.arrival.is_some());
            assert!(is_arriving || self.places.contains_key(folder), "members of a folder that is gone");
        }
        for (entry, seq) in &self.former_places {
            assert!(self.places.contains_key(entry), "a former place of an entry that is gone");
            assert!(*seq <= tree.seq);
        }
    }

    fn check_totals(&self, tree: &TreeRecord) {
        for entry in self.entries.values() {
            self.check_entry(entry);
        }
        let mut trash = Totals::default();
        for item in self.trash.values() {
            if !item.purging {
                self.check_entry(&item.entry);
            }
            add(&mut trash, &self.own_and_below(&item.entry));
        }
        assert_eq!(tree.trash, trash, "totals of the trash");
        self.copies.values().for_each(|copy| self.check_entry(&copy.folder));
    }

    fn check_entry(&self, entry: &EntryRecord) {
        match &entry.kind {
            EntryKind::Folder(folder) if !self.is_being_purged(entry.id) => {
                assert_eq!(folder.totals, self.below(entry.id), "totals of folder {:?}", entry.id);
                assert!(folder.subtree_seq >= entry.changed_seq);
            }
            EntryKind::Folder(_) => {}
            EntryKind::File(file) => {
                let others: Vec<_> = self.revisions.range((entry.id, 0)..=(entry.id, u64::MAX)).collect();
                assert_eq!(file.revisions, others.len() as u64);
                assert_eq!(file.revision_bytes, others.iter().map(|(_, revision)| revision.bytes).sum::<u64>());
                assert!(others.iter().all(|(_, revision)| revision.rev < file.head.rev));
            }
        }
    }

    fn own_and_below(&self, entry: &EntryRecord) -> Totals {
        match &entry.kind {
            EntryKind::File(_) => entry.totals(),
            EntryKind::Folder(_) => {
                let below = self.below(entry.id);
                Totals { folders: below.folders + 1, ..below }
            }
        }
    }

    fn below(&self, folder: EntryId) -> Totals {
        let mut totals = Totals::default();
        let first = (folder, String::new());
        for (_, entry) in self.entries.range(first..).take_while(|((parent, _), _)| *parent == folder) {
            add(&mut totals, &self.own_and_below(entry));
        }
        totals
    }

    fn check_feed(&self, tree: &TreeRecord) {
        for (seq, change) in &self.changes {
            assert!(*seq <= tree.seq);
            match change {
                ChangeRecord::Entry(entry) => {
                    let stored = self.entries.values().find(|stored| stored.id == *entry);
                    assert_eq!(stored.map(|stored| stored.changed_seq), Some(*seq), "row {seq} of the feed");
                    let is_copied = self.file_changes.range(..=*seq).next().is_some()
                        && stored.is_some_and(|stored| !stored.is_folder());
                    assert_eq!(self.file_changes.contains_key(seq), is_copied, "the copy of row {seq} of the feed");
                }
                ChangeRecord::Vacated { parent, key } => {
                    let vacated = self.vacated.get(&(*parent, key.clone()));
                    assert_eq!(vacated.map(|vacated| vacated.seq), Some(*seq), "row {seq} of the feed");
                }
            }
        }
        for (seq, change) in self.file_changes.range(1..) {
            assert_eq!(self.changes.get(seq), Some(change), "a copy of a row that the feed does not have");
        }
        for vacated in self.vacated.values() {
            assert!(self.changes.contains_key(&vacated.seq), "a vacated place has its row");
            assert!(vacated.seq > tree.feed_floor.max(self.feed_trim.seq), "trimming would miss a vacated place");
        }
    }

    fn check_comments(&self) {
        let mut tokens = BTreeMap::new();
        let mut bytes = BTreeMap::<UserId, u64>::new();
        for ((file, number), comment) in &self.comments {
            assert!(comment.number == *number && *number <= self.comment_counts[file].last_number);
            assert_eq!(tokens.insert((*file, comment.author, comment.token), *number), None, "posted twice");
            *bytes.entry(comment.author).or_default() += comment.counted_bytes();
        }
        assert_eq!(self.comment_tokens, tokens, "comments, and their tokens");
        assert_eq!(self.comment_bytes, bytes, "bytes of comments");
        for (user, time_ms, file, number) in &self.mentions {
            let comment = &self.comments[&(*file, *number)];
            assert!(comment.created_ms == *time_ms && comment.notified.contains(user), "a mention of nobody");
        }
        for (file, kept) in &self.comment_counts {
            assert!(self.places.contains_key(file), "comments of a file that is gone");
            assert_eq!(kept.count, self.comments.range((*file, 0)..=(*file, u64::MAX)).count() as u64);
        }
    }

    fn check_path_bounds(&self) {
        for (folder, PathBoundRecord { below, unmeasured_from }) in &self.path_bounds {
            assert!(self.top_of(*folder).is_some(), "the path bound of a folder that is gone");
            let longest = self.longest_path(*folder, unmeasured_from.as_deref());
            assert!(longest.names <= below.names && longest.bytes <= below.bytes, "{longest:?} exceeds {below:?}");
        }
    }

    /// Returns the most names and the most bytes of the paths from a folder, through its entries before a name.
    fn longest_path(&self, folder: EntryId, before: Option<&str>) -> PathSize {
        let mut longest = PathSize::default();
        let is_wanted =
            |(parent, name): &(EntryId, String)| *parent == folder && before.is_none_or(|end| name.as_str() < end);
        for ((_, name), entry) in self.entries.range((folder, String::new())..).take_while(|(key, _)| is_wanted(key)) {
            let below = self.longest_path(entry.id, None);
            longest.names = longest.names.max(below.names + 1);
            longest.bytes = longest.bytes.max(below.bytes + 1 + name.trim_end_matches('/').len() as u64);
        }
        longest
    }

    fn is_live(&self, entry: EntryId) -> bool {
        self.top_of(entry) == Some(EntryId::ROOT)
    }

    fn is_being_purged(&self, entry: EntryId) -> bool {
        let top = self.top_of(entry);
        let mut items = self.trash.values().filter(|item| item.purging).map(|item| item.entry.id);
        let mut copies = self.copies.values().filter(|copy| copy.purging).map(|copy| copy.folder.id);
        items.any(|item| Some(item) == top) || copies.any(|copy| Some(copy) == top)
    }

    /// Returns the root, the item of the trash, or the unfinished copy that contains the entry.
    fn top_of(&self, mut entry: EntryId) -> Option<EntryId> {
        while entry != EntryId::ROOT && !self.copies.contains_key(&entry) {
            match self.places.get(&entry)? {
                PlaceRecord::Live { parent, .. } => entry = *parent,
                PlaceRecord::Trashed { .. } => return Some(entry),
            }
        }
        Some(entry)
    }
}

fn add(totals: &mut Totals, more: &Totals) {
    totals.files += more.files;
    totals.folders += more.folders;
    totals.bytes += more.bytes;
    totals.revisions += more.revisions;
    totals.revision_bytes += more.revision_bytes;
}
