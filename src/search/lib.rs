//! The text of files, and an index of its words.
