//! Settings of the editor for office files.

use std::path::PathBuf;

use crate::section::section;
use crate::setting::SafeUrl;

section! {
    /// Collabora Online or OnlyOffice Docs, in which [office files](../files/office.md) open.
    OfficeConfig in "office" {
        /// Address of the editor, like `https://office.example`. If empty, office files can only be downloaded.
        url: Option<SafeUrl> = None;
        /// Address at which the editor reaches the web port. If empty, it is the one that the user's browser uses.
        drive_url: Option<SafeUrl> = None;
        /// PEM file with a certificate authority to trust besides the system's.
        ca: Option<PathBuf> = None;
    }
}
