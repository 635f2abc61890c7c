//! SFTP for drives and buckets.
