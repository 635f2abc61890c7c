//! Storage engine of Onggi: everything that one node keeps on its disk. It knows nothing of other nodes or HTTP.
//!
//! Suggested reading order: the environment (`env`), the disk (`disk`), RocksDB (`rocks`), the stores on the disk, and
//! all of them together (`engine`). `md5` hashes bodies while they arrive. Ids, the encoding and errors are in
//! `onggi-types`, and tasks and jobs are in `onggi-tasks`.

pub mod chunk_store;
pub mod disk;
mod engine;
pub mod env;
pub mod log_store;
pub mod md5;
pub mod metadata_store;
pub mod rocks;

pub use engine::{EngineOptions, StorageEngine};
