//! Settings of the outside key service.

use std::path::PathBuf;

use crate::section::section;
use crate::setting::SafeUrl;

section! {
    /// The transit engine of Vault, which can protect [named keys](../s3/encryption.md#vault).
    VaultConfig in "vault" {
        /// Address of Vault, like `https://vault.example:8200`.
        url: Option<SafeUrl> = None;
        /// Path of the engine, after its namespace if there is one.
        mount: String = "transit".into();
        /// File with the token. It is read for each call.
        token_file: Option<PathBuf> = None;
        /// PEM file with a certificate authority to trust besides the system's.
        ca: Option<PathBuf> = None;
    }
    problems: |vault| if vault.url.is_some() == vault.token_file.is_some() {
        Vec::new()
    } else {
        vec!["`vault.url` and `vault.token_file` need each other: set both or neither".into()]
    }
}
