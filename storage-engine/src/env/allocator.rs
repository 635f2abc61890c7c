//! Allocator: makes glibc's `malloc`, which RocksDB shares with the Rust code, return freed memory to the system.
//! `onggi-node` decides when that happens. With another C library, these functions do nothing.

/// Returns the free pages inside all arenas to the system. It locks one arena after the other, for milliseconds each.
#[cfg_attr(target_env = "gnu", expect(unsafe_code, reason = "no crate has a safe `malloc_trim`"))]
pub fn trim() {
    // SAFETY: the call takes no pointer, and is safe in any thread.
    #[cfg(target_env = "gnu")]
    unsafe {
        libc::malloc_trim(0);
    }
}

/// Sets two thresholds of `malloc`. Allocations of at least `mmap_bytes` get their own mapping, which is unmapped when
/// they are freed. An arena shrinks when `trim_bytes` at its end are free, a part that `trim` does not reach. By
/// default, glibc raises the thresholds up to 32 and 64 MiB.
#[cfg_attr(target_env = "gnu", expect(unsafe_code, reason = "no crate has a safe `mallopt`"))]
pub fn set_thresholds(mmap_bytes: i32, trim_bytes: i32) {
    // SAFETY: the calls take no pointer. Other threads use the old or the new value, and either is valid.
    #[cfg(target_env = "gnu")]
    unsafe {
        libc::mallopt(libc::M_MMAP_THRESHOLD, mmap_bytes);
        libc::mallopt(libc::M_TRIM_THRESHOLD, trim_bytes);
    }
    #[cfg(not(target_env = "gnu"))]
    let _ = (mmap_bytes, trim_bytes);
}
