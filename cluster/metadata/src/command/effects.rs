//! What the definition of each command must declare about its effects on regions and quota. Backups, splits, deletions,
//! the list of losses and a change of the master key act on the records that a command has written, so each table
//! declares those effects instead (`key::table`).
//! Invariant: a command without `#[effects(…)]` does not compile. `test_group` checks the declaration against the
//! writes of every command that a test applies.

pub use onggi_metadata_derive::Effects;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Effects {
    pub regions: Regions,
    pub quota: Quota,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Regions {
    /// The command may write records that other regions get, or that decide what they get.
    Sent,
    /// Like `Sent`, and the regions compare their accounts even if it has written no such record.
    Announced,
    /// The command comes from another region, and is never passed on.
    Received,
    /// Other regions get nothing new through the command.
    Local,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quota {
    /// The command may add bytes, and is refused if they exceed the quota. The variant, or else its last field, has the
    /// fields `bucket` and `quota_bytes`.
    Checked,
    /// The command adds bytes whatever the quota is.
    Exempt,
    /// The command adds no bytes.
    Free,
}
