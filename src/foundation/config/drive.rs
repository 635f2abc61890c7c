//! Settings of users' drives.

use std::num::NonZeroUsize;
use std::time::Duration;

use crate::section::section;
use crate::setting::ByteSize;

section! {
    /// Users' drives. Use the same values on all machines of a cluster, because each machine cleans up the drives of
    /// the groups that it leads.
    DriveConfig in "drive" {
        /// How long deleted files stay in the trash, where they can be restored and count towards the quota.
        trash_retention: Duration = Duration::from_secs(30 * 86_400);
        /// How long a revision of a file is kept after it was replaced, unless it has a label or is kept forever. If
        /// empty, old revisions are thinned out over time and the latest ones are kept.
        revision_retention: Option<Duration> = None;
        /// How many thumbnails a machine makes at once, each in a process of up to 1 GiB. A low memory limit lowers
        /// both. Search extracts text within the same limit. If empty, the machine makes no thumbnails.
        thumbnail_jobs: Option<NonZeroUsize> = NonZeroUsize::new(2);
        /// Memory for the thumbnails that a machine keeps. A small one takes about 30 kB.
        thumbnail_cache_bytes: ByteSize = ByteSize::mib(256);
        /// Space in the first data directory for thumbnails, which are stored encrypted and survive a restart. With 0,
        /// no thumbnails are stored on disk.
        thumbnail_disk_bytes: ByteSize = ByteSize::gib(1);
        /// Whether [the contents of files are searched](../files/search.md). Each machine then keeps an encrypted index
        /// on its first working disk.
        search_contents: bool = true;
        /// Whether users who share something are offered the names of other users while they type. Turn it off if users
        /// should not learn of each other.
        suggest_users: bool = true;
    }
}
