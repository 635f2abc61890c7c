//! Messages about the ETags of a bucket's new objects.

use onggi_metadata::object::opaque::ETagMode;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::audit::{Showable, audited};

/// The ETags of a bucket's new objects: `md5`, `opaque`, or `default` to follow the setting `s3.etag`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema, clap::ValueEnum)]
#[serde(rename_all = "snake_case")]
pub enum BucketETag {
    #[default]
    Default,
    Md5,
    Opaque,
}

impl Showable for BucketETag {}

impl From<Option<ETagMode>> for BucketETag {
    fn from(mode: Option<ETagMode>) -> Self {
        match mode {
            None => Self::Default,
            Some(ETagMode::Md5) => Self::Md5,
            Some(ETagMode::Opaque) => Self::Opaque,
        }
    }
}

impl BucketETag {
    pub fn mode(self) -> Option<ETagMode> {
        match self {
            Self::Default => None,
            Self::Md5 => Some(ETagMode::Md5),
            Self::Opaque => Some(ETagMode::Opaque),
        }
    }
}

/// A change to the ETags of a bucket's new objects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SetBucketETag {
    /// The new setting.
    pub etag: BucketETag,
}

audited!(SetBucketETag { shown: [etag] });
