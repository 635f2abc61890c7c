//! Queries of a tree: paths to entries and back, and pages of folders, revisions, the feed, the trash, sessions, links
//! and copies.

mod activity;
pub mod as_bucket;
mod changes;
mod entry_location;
mod file_keys;
mod find;
pub(crate) mod list;
mod past;
mod rewind;
pub mod shared_folder;
mod stamps;
mod walk;

pub use crate::tree::twins::{
    comparisons, region_drive, region_drives, region_mark, twin, twin_of, twins_beyond, unsettled, waiting_last,
};
pub use activity::{Action, Activity, ActivityEvent, activity};
pub use changes::{ChangesAfter, ChangesPage, TreeEvent, changes};
pub use entry_location::{EntryLocation, FeedEvent, LiveEntry, LiveItem, entry_location, feed_events, occupant};
pub use find::{DEPTH_MAX, LocatedEntry, Route, RouteFolder, find, find_anywhere, find_below, route_of, tree};
pub use list::{
    FolderPage, all_members, all_revisions, brake, link, links, list_folder, member, members, revision, revisions,
    session, session_parts, sessions, trash, trash_item,
};
pub use rewind::{Preview, earliest, preview};
pub use shared_folder::SharedFolder;
pub use stamps::{expired_stamps, has_been_at, stamp};
pub use walk::{OriginalsPage, copies, originals};
pub use walk::{Walk, WalkPage, Walked, limit_below, walk, walk_where};

pub use entry_location::live;

pub(crate) use crate::tree::twins::twins_of;
pub use changes::{VacatedPage, vacated_places};
pub(crate) use find::{ROUTE_MAX, child, child_by_name, path_to};
pub(crate) use list::{named_children, session_part_keys};
pub(crate) use past::{FolderPlace, Past, PastEntry, PastPlace, RewindAction, entry_count, former_places};
pub(crate) use rewind::{moments, rewind_page, since};
