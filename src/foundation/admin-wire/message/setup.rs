//! Messages of `POST /setup`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::audit::audited;

/// A request to apply a setup document.
// It does not implement `Debug`, because it contains secrets.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ApplySetup {
    /// The TOML document.
    pub text: String,
    /// The values that the document refers to, keyed by `file:PATH` and `env:NAME`.
    #[serde(default)]
    pub values: BTreeMap<String, String>,
    /// Whether to list the changes without making them. Default: false.
    #[serde(default)]
    pub dry_run: bool,
}

audited!(ApplySetup { shown: [dry_run], secret: [text, values] });

/// The result of applying a setup document.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct AppliedSetup {
    /// The changes that were made, or that a dry run would make. In a dry run, a new item is listed without its
    /// settings.
    pub changes: Vec<String>,
}
