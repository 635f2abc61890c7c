//! Environment: clock, random numbers and disk as traits. Production uses the real ones, and tests inject faults or
//! simulate them. All direct use of clocks, random numbers and file operations in the engine is in this module.

pub mod allocator;
mod buffer;
mod cached;
mod direct;
mod fs;
#[cfg(any(test, feature = "simulation"))]
pub mod simulated_disk;
pub(crate) mod system_files;

use std::sync::Arc;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

pub use buffer::{BUFFER_BYTES, Buffer, release_buffers};
pub(crate) use direct::READ_BYTES_MIN as DIRECT_READ_BYTES_MIN;
pub use fs::ProcessLock;
pub use fs::RealDisk;
pub use fs::{DiskFile, FileSystem, OpenMode};

/// The parts of the operating system that the engine uses.
#[derive(Clone)]
pub struct Environment {
    pub clock: Arc<dyn Clock>,
    pub random: Arc<dyn Random>,
    pub fs: Arc<dyn FileSystem>,
}

impl Environment {
    pub fn real() -> Self {
        Self { clock: Arc::new(SystemClock), random: Arc::new(SystemRandom), fs: Arc::new(RealDisk) }
    }
}

// Clock: wall time for records and grace periods, monotonic time for waits.

pub trait Clock: Send + Sync {
    /// Wall clock, in unix milliseconds.
    fn unix_ms(&self) -> u64;
    fn now(&self) -> Instant;
}

pub struct SystemClock;

impl Clock for SystemClock {
    fn unix_ms(&self) -> u64 {
        // A clock before 1970 counts as 1970: every time in the store is a u64.
        SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
    }

    fn now(&self) -> Instant {
        Instant::now()
    }
}

// Random numbers for ids and join tokens. Tokens are secrets, so the generator in production must be cryptographically
// secure.

pub trait Random: Send + Sync {
    fn fill(&self, bytes: &mut [u8]);

    fn next_u64(&self) -> u64 {
        let mut bytes = [0; 8];
        self.fill(&mut bytes);
        u64::from_le_bytes(bytes)
    }
}

/// The thread-local generator of `rand`: a CSPRNG seeded by the operating system.
pub struct SystemRandom;

impl Random for SystemRandom {
    fn fill(&self, bytes: &mut [u8]) {
        rand::fill(bytes);
    }
}
