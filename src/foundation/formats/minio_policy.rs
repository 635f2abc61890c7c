//! The mark by which a stored policy says that it has MinIO's meaning: `{"MinIO":DOCUMENT}`. It needs format level 4.
//! Older releases find no statement in such a document, so it allows nothing there.

const MARK: &str = "{\"MinIO\":";

pub fn marked(document: &str) -> String {
    format!("{MARK}{document}}}")
}

/// Returns MinIO's document, or `None` if the stored policy has no mark.
pub fn unmarked(stored: &str) -> Option<&str> {
    stored.strip_prefix(MARK)?.strip_suffix('}')
}
