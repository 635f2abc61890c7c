//! Messages about a drive that exists in two regions (docs/internals/regions.md).

use bytes::Bytes;
use onggi_metadata::field::{Field, Record};
use onggi_metadata::id::{EntryId, UploadId, UserId};
use onggi_metadata::object::ETag;
use onggi_metadata::tree::EntryName;
use onggi_metadata::tree::command::{NewFile, SeenEntry};
use onggi_metadata::tree::query::{EntryLocation, FeedEvent};

/// The user whose drive is meant.
#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub struct DriveUser {
    /// The user's number in the home region.
    pub number: UserId,
    /// The user's name. It is needed because a home region that was restored from a backup reuses numbers.
    pub name: String,
}

/// Asks which of the caller's users have a drive here. Answered by `DriveList`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field, Record)]
#[record("list drives")]
pub struct ListDrives {
    /// The first user number of the range, in the home region.
    pub first: u64,
    pub last: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Field, Record)]
#[record("drive list")]
pub struct DriveList {
    /// Each user with the sequence number of the drive.
    pub drives: Vec<(UserId, u64)>,
}

/// Reads entries of a drive, and what has changed in it. Answered by `DriveSnapshot`.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("look at drive")]
pub struct LookAtDrive {
    pub user: DriveUser,
    pub query: DriveQuery,
}

/// Sets the next mark, if `mark` is still the last one. Answered by the `MarkRecord` that was there.
#[derive(Clone, Debug, PartialEq, Eq, Field, Record)]
#[record("mark drive")]
pub struct MarkDrive {
    pub user: DriveUser,
    /// When the drive in the home region was created.
    pub home_created_ms: u64,
    /// The previous mark.
    pub mark: u64,
}

/// A request for parts of a drive, which are read from one snapshot.
#[derive(Clone, Debug, Default, PartialEq, Field)]
pub struct DriveQuery {
    /// Return the rows of the feed after this one.
    pub after: Option<u64>,
    pub entries: Vec<EntryId>,
    /// Return the entries that have these folded names in these folders.
    pub places: Vec<(EntryId, String)>,
    /// List these folders after these names, as far as one answer has room.
    pub folders: Vec<(EntryId, String)>,
}

#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("seen of a drive")]
pub struct DriveSnapshot {
    /// When the drive was created. It differs between any two drives that this user ever had here.
    pub created_ms: u64,
    pub seq: u64,
    /// Rows of the feed up to here may have been deleted.
    pub feed_floor: u64,
    pub events: Vec<FeedEvent>,
    /// The feed position up to which `events` reaches. It is `seq` if there are no more.
    pub events_end: u64,
    /// State of the requested entries, of those at the requested places, and of those in the folders.
    pub entry_location: Vec<(EntryId, EntryLocation)>,
    /// One entry for each place, in order.
    pub at: Vec<Option<EntryId>>,
    /// One entry for each folder, in order.
    pub folders: Vec<FolderPage>,
}

#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub struct FolderPage {
    pub children: Vec<EntryId>,
    /// The name after which the listing continues. `None`: it is complete.
    pub next: Option<String>,
}

/// Changes files and folders of a drive. The changes are independent of each other. Answered by `DriveChangeResults`,
/// in the same order.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("change drive")]
pub struct ChangeDrive {
    pub user: DriveUser,
    pub changes: Vec<DriveChange>,
}

#[derive(Clone, Debug, PartialEq, Field)]
pub struct Place {
    pub folder: EntryId,
    pub name: EntryName,
}

/// An existing file that gets new contents.
#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub struct ReplacedFile {
    pub seen: SeenEntry,
    /// Its current revision.
    pub rev: u64,
    /// Set if the current contents exist nowhere else: the region that they are from. The same change then keeps them
    /// as a separate file.
    pub conflict_region: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Field)]
pub enum DriveChange {
    #[tag(1)]
    MakeFolder { at: Place },
    /// Writes a small file. `over` is the file that is replaced, if any.
    #[tag(2)]
    PutFile { at: Place, over: Option<ReplacedFile>, file: NewFile, payload: Bytes },
    /// The same as `PutFile`, for bytes that were uploaded before.
    #[tag(3)]
    FinishFile { at: Place, over: Option<ReplacedFile>, file: NewFile, bytes: u64, upload: UploadId },
    #[tag(4)]
    Move { seen: SeenEntry, to: Place },
    /// Renames an entry in its folder, by adding the name of a region or a number.
    #[tag(5)]
    StepAside { seen: SeenEntry, conflict_region: Option<String> },
    /// Moves an entry to the trash if it has not changed. `version` is a file's current revision or a folder's
    /// `subtree_seq`.
    #[tag(6)]
    Remove { seen: SeenEntry, version: u64 },
    /// Restores an entry from the trash.
    #[tag(7)]
    Revive { trashed: u64, at: Place },
}

#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("drive change results")]
pub struct DriveChangeResults {
    pub results: Vec<DriveChanged>,
}

#[derive(Clone, Debug, PartialEq, Field)]
#[expect(clippy::large_enum_variant, reason = "almost every change is made")]
pub enum DriveChanged {
    /// The entry after the change.
    #[tag(1)]
    Done { entry: EntryId, entry_location: EntryLocation },
    /// The drive has changed since it was read, so read it again.
    #[tag(2)]
    Outdated,
    /// The target folder is inside the folder to move.
    #[tag(3)]
    Circle,
    /// The change would be refused again, for this reason.
    #[tag(4)]
    Refused(String),
}

/// Uploads a file in consecutive pieces. Answered by `DriveUpload`.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("open drive upload")]
pub struct OpenDriveUpload {
    pub user: DriveUser,
    pub source: UploadSource,
}

/// The file to send. An upload of the same source continues where it stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field, Record)]
#[record("upload source")]
pub struct UploadSource {
    pub entry: EntryId,
    pub rev: u64,
    pub bytes: u64,
    /// The file's ETag. It is needed because a drive that was restored from a backup reuses revision numbers.
    pub etag: ETag,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Field, Record)]
#[record("drive upload")]
pub struct DriveUpload {
    pub upload: UploadId,
    /// Number of bytes received.
    pub received: u64,
}

/// Sends the next piece of a file. The bytes follow as the body. Answered by `DriveUpload`.
#[derive(Clone, Debug, PartialEq, Eq, Field, Record)]
#[record("put drive piece")]
pub struct PutDrivePiece {
    pub user: DriveUser,
    pub upload: UploadId,
    pub offset: u64,
    pub bytes: u64,
}

/// Reads a range of a file's revision. Answered by the bytes themselves.
#[derive(Clone, Debug, PartialEq, Eq, Field, Record)]
#[record("read drive")]
pub struct ReadDrive {
    pub user: DriveUser,
    pub entry: EntryId,
    pub rev: u64,
    pub first: u64,
    pub end: u64,
}

#[cfg(test)]
mod tests {
    use expect_test::expect_file;

    use crate::message::drive::*;
    use crate::message::tests::line;
    use onggi_metadata::object::ObjectHeaders;
    use onggi_metadata::tree::query::{LiveEntry, LiveItem};
    use onggi_metadata::tree::twins::MarkRecord;

    fn name(name: &str) -> EntryName {
        EntryName { name: name.to_owned(), key: name.to_lowercase() }
    }

    fn place() -> Place {
        Place { folder: EntryId(300), name: name("Ä") }
    }

    fn file() -> NewFile {
        NewFile {
            etag: ETag { md5: [0xAA; 16], parts: Some(3) },
            checksum: None,
            content_hash: Some([0xCC; 32]),
            headers: ObjectHeaders::default(),
            tags: Vec::new(),
            client_modified_ms: Some(300),
        }
    }

    fn seen() -> DriveSnapshot {
        let entry = EntryId(300);
        let parent = EntryId::ROOT;
        let live = |item| EntryLocation::Live(LiveEntry { entry, parent, name: name("Ä"), changed_seq: 299, item });
        DriveSnapshot {
            created_ms: 1_790_000_000_000,
            seq: 300,
            feed_floor: 3,
            events: vec![FeedEvent::Changed(entry), FeedEvent::Left { entry, parent, key: "ä".to_owned() }],
            events_end: 299,
            entry_location: vec![
                (entry, live(LiveItem::Folder { subtree_seq: 300 })),
                (entry, live(LiveItem::File { rev: 300, bytes: 70_000, file: file() })),
                (entry, EntryLocation::Trashed { seq: 300 }),
                (entry, EntryLocation::Buried { parent }),
                (entry, EntryLocation::Gone),
            ],
            at: vec![Some(entry), None],
            folders: vec![FolderPage { children: vec![entry], next: Some("Ä".to_owned()) }],
        }
    }

    fn changes() -> Vec<DriveChange> {
        let seen = SeenEntry { entry: EntryId(300), changed_seq: 299 };
        let upload = UploadId([0x55; 16]);
        let over = |conflict_region| Some(ReplacedFile { seen, rev: 300, conflict_region });
        let conflict_region = Some("eu".to_owned());
        vec![
            DriveChange::MakeFolder { at: place() },
            DriveChange::PutFile { at: place(), over: None, file: file(), payload: Bytes::from_static(b"body") },
            DriveChange::PutFile { at: place(), over: over(None), file: file(), payload: Bytes::new() },
            DriveChange::FinishFile {
                at: place(),
                over: over(conflict_region.clone()),
                file: file(),
                bytes: 70_000,
                upload,
            },
            DriveChange::Move { seen, to: place() },
            DriveChange::StepAside { seen, conflict_region },
            DriveChange::StepAside { seen, conflict_region: None },
            DriveChange::Remove { seen, version: 300 },
            DriveChange::Revive { trashed: 300, at: place() },
        ]
    }

    #[test]
    fn bytes_of_version_1_stay_as_they_are() {
        let number = UserId(300);
        let entry = EntryId(300);
        let upload = UploadId([0x55; 16]);
        let user = || DriveUser { number, name: "ann".to_owned() };
        let query = DriveQuery {
            after: Some(300),
            entries: vec![entry],
            places: vec![(entry, "ä".to_owned())],
            folders: vec![(entry, String::new())],
        };
        let results = vec![
            DriveChanged::Done { entry, entry_location: EntryLocation::Gone },
            DriveChanged::Outdated,
            DriveChanged::Circle,
            DriveChanged::Refused("full".to_owned()),
        ];
        let lines = [
            line(&ListDrives { first: 0, last: 511 }),
            line(&DriveList { drives: vec![(number, 300)] }),
            line(&LookAtDrive { user: user(), query }),
            line(&MarkDrive { user: user(), home_created_ms: 1_790_000_000_000, mark: 300 }),
            line(&MarkRecord { mark: 300, last_entry: 70_000 }),
            line(&seen()),
            line(&ChangeDrive { user: user(), changes: changes() }),
            line(&DriveChangeResults { results }),
            line(&OpenDriveUpload {
                user: user(),
                source: UploadSource { entry, rev: 300, bytes: 70_000, etag: file().etag },
            }),
            line(&DriveUpload { upload, received: 300 }),
            line(&PutDrivePiece { user: user(), upload, offset: 300, bytes: 70_000 }),
            line(&ReadDrive { user: user(), entry, rev: 300, first: 0, end: 70_000 }),
        ];
        expect_file!["../../../tests/fixtures/v1/region-drives.txt"].assert_eq(&format!("{}\n", lines.join("\n")));
    }
}
