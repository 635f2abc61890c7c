//! Messages of `POST /setup`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Not `Debug`, because it has secrets.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ApplySetup {
    /// The TOML document.
    pub text: String,
    /// What the document refers to, by `file:PATH` and `env:NAME`.
    #[serde(default)]
    pub values: BTreeMap<String, String>,
    #[serde(default)]
    pub dry_run: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct AppliedSetup {
    /// What was changed, or would be. In a dry run, something new is listed without its settings.
    pub changes: Vec<String>,
}
