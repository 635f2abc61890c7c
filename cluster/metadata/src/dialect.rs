//! Whose behaviour the store has where MinIO and Amazon differ (docs/internals/minio-dialect.md).

use crate::apply::{Decision, Draft};
use crate::error::Result;
use crate::field::{Field, Record};
use crate::key::SystemSpace;
use crate::outcome::Outcome;
use crate::view::{MetadataView, record};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Field)]
pub enum Dialect {
    #[default]
    #[tag(0)]
    Onggi,
    #[tag(1)]
    Minio {
        /// Whether keys that begin with a slash may have been stored as they were sent.
        has_literal_keys: bool,
        /// Whether the store still has the narrower rights of format level 3.
        has_earlier_rights: bool,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Field, Record)]
#[record("dialect record")]
pub struct DialectRecord {
    pub dialect: Dialect,
}

impl Dialect {
    /// The dialect of a store that has been MinIO's since it was created.
    pub const MINIO: Self = Self::Minio { has_literal_keys: false, has_earlier_rights: false };

    /// The dialect of a store that ran with MinIO's command line below format level 4.
    pub const UPGRADED: Self = Self::Minio { has_literal_keys: true, has_earlier_rights: true };

    pub fn has_earlier_rights(self) -> bool {
        matches!(self, Self::Minio { has_earlier_rights: true, .. })
    }

    pub fn is_minio(self) -> bool {
        self != Self::Onggi
    }

    pub fn has_literal_keys(self) -> bool {
        matches!(self, Self::Minio { has_literal_keys: true, .. })
    }

    /// Returns whether callers get the rights that MinIO gave them.
    pub fn has_minio_rights(self) -> bool {
        matches!(self, Self::Minio { has_earlier_rights: false, .. })
    }
}

pub fn stored_dialect(view: &dyn MetadataView) -> Result<Dialect> {
    Ok(record::<DialectRecord>(view, &SystemSpace.dialect())?.map(|record| record.dialect).unwrap_or_default())
}

pub(crate) fn set(draft: &mut Draft<'_>, dialect: Dialect, expected: Dialect) -> Decision<Outcome> {
    if stored_dialect(draft.view())? == expected {
        draft.put(SystemSpace.dialect(), &DialectRecord { dialect });
    }
    Ok(Outcome::Done)
}
