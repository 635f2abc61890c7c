//! Searches the files of a node. This crate is optimised, so it does that many times faster than a test could.

/// Returns where `needle` first occurs.
pub fn find_bytes(haystack: &[u8], needle: &[u8]) -> Option<usize> {
    memchr::memmem::find(haystack, needle)
}
