//! Messages about the storage class of a bucket's new objects.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::audit::audited;

/// A change to the default storage class of a bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SetBucketClass {
    /// A storage class of Amazon S3, or one that has a tier.
    pub storage_class: String,
}

audited!(SetBucketClass { shown: [storage_class] });
