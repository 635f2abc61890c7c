//! Remotes: buckets of other S3 stores.

use crate::operations::Subject;

pub fn subject() -> Subject {
    Subject {
        name: "Remotes",
        description: "A remote is a bucket of another S3 store that serves as a mirror, a source or a tier.",
        routes: vec![],
    }
}
