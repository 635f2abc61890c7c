//! Settings of the node as a whole. In the configuration file they are above the first table.

use std::path::PathBuf;

use crate::section::section;
use crate::setting::ByteSize;

section! {
    /// Settings that are written above the first table of the file.
    NodeConfig in "" {
        /// Directory for the data of this machine. It is created at the first start, and only one process can use it.
        /// To use more disks, set `storage.more_data_dirs`.
        data_dir: PathBuf = PathBuf::from("./onggi-data"), flag "--data-dir";
        /// Memory that the process may use. A busy machine needs at least 512MiB. The default sizes of caches and the
        /// limits on connections and requests are fitted to it. If empty, it is the limit of the cgroup at the start,
        /// or else the machine's memory, of which requests take 4GiB at most.
        memory_bytes: Option<ByteSize> = None;
        /// File that declares users, keys and buckets, and is applied at each start. `ONGGI_SETUP` may hold its text instead.
        setup_file: Option<PathBuf> = None;
    }
}
