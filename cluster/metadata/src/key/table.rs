//! The properties that the definition of each metadata table must declare, such as what backups and splits do with it,
//! and the macro that turns definitions into code. The definitions are in `owner_tables` and `system_tables`.
//! Invariant: a table that leaves a property out does not compile. `tests/every_table` checks that each declaration is
//! true.

/// What the mechanisms that walk the store do with the records of one table.
#[derive(Debug, PartialEq, Eq)]
pub struct Table {
    /// The name of the table's key variant, such as `SystemKey::User`.
    pub name: &'static str,
    pub backup: Backup,
    pub regions: Regions,
    pub split: Split,
    pub delete: Delete,
    pub quota: Quota,
    pub bytes: References,
    pub master_key: MasterKey,
}

/// What a backup and a restore do with the records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Backup {
    Copied,
    /// The records are copied, and restored only into a cluster that has the same master key. They hold a sealed secret,
    /// or belong to a record that does.
    WithKey,
    /// A restore derives the records from those of their owner, because two groups cannot be read at the same instant.
    Rebuilt,
    /// The records are about this cluster's machines, its peers or its work in progress, or are made again when needed.
    Omitted,
}

/// What other regions get of the records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Regions {
    /// The records are sent with their user's account. Writing one makes the regions compare their accounts.
    Account,
    /// The records are not sent, but decide what is sent of an account. Writing one also makes the regions compare
    /// their accounts.
    Decides,
    /// A replication rule or the sync of a drive sends the contents, and the other region writes records of its own.
    Sent,
    Local,
}

/// What the split of a group does with the records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Split {
    /// A record goes, unchanged, to the half that has its owner key.
    Moves,
    /// Both halves begin with the records.
    Copied,
    /// Each half writes a record of its own.
    Recreated,
    /// The records are in the system group, which is never split.
    Stays,
}

/// What deleting a user or a space, with all files, does with its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delete {
    /// The records are deleted, at once or by a background job.
    Deleted,
    /// A record may outlive its owner. It gives no access then, because the number of a user is never used again.
    Kept,
    /// The records belong to no user.
    NoOwner,
}

/// What the records mean for their owner's quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quota {
    /// The bytes that a record references count.
    Counted,
    /// The bytes that a record references are on their way between two key ranges, and count in neither.
    InTransit,
    /// A record reserves quota for bytes that are still to be written.
    Reserves,
    /// A record holds the sum of what other records count or reserve.
    Sum,
    Free,
}

/// The type of the records, if they reference stored bytes. The list of losses, backups and the dropping of a bucket
/// all find the bytes by it (`contents`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum References {
    None,
    Version,
    /// The list of losses names the object that a part belongs to.
    Part,
    Entry,
    Trash,
    Revision,
    /// A message between key ranges, which may reference many blobs.
    Message,
}

/// What a change of the master key does with the records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MasterKey {
    /// The records do not depend on the master key.
    None,
    /// A record, or the bytes that it references, may need the master key with which it was written. It is not
    /// rewritten, because the cluster keeps all earlier keys.
    Sealed,
    Rewritten,
}

impl Table {
    /// Asserts at compile time that the declared properties are consistent with each other.
    pub(super) const fn checked(self) -> Self {
        let has_bytes = !matches!(self.bytes, References::None);
        if has_bytes {
            assert!(matches!(self.backup, Backup::Copied), "a backup must have all records that reference bytes");
            assert!(matches!(self.split, Split::Moves), "records that reference bytes must move with their owner");
            assert!(matches!(self.delete, Delete::Deleted), "bytes must be freed with their owner");
        }
        assert!(
            has_bytes == matches!(self.quota, Quota::Counted | Quota::InTransit),
            "exactly the referenced bytes must count"
        );
        let is_system = matches!(self.split, Split::Stays);
        let is_about_accounts = matches!(self.regions, Regions::Account | Regions::Decides);
        assert!(is_system || !is_about_accounts, "only the system group tells regions of changed accounts");
        let needs_system = matches!(self.backup, Backup::WithKey | Backup::Rebuilt);
        assert!(is_system || !needs_system, "a restore leaves out or derives only records of the system group");
        self
    }
}

/// A row has the number of the table, the function that writes the key, the variant that `parse` returns, and the ranges
/// of keys that begin with the same parts. Its second line fills in the `Table`. In `TreeSpace => TreeKey`, the row
///
/// ```text
/// 0x44 revision = Revision { entry: EntryId, rev: Inverted<u64> }, revisions(), revisions_of(entry: EntryId);
///     backup: Copied, regions: Local, split: Moves, delete: Deleted, quota: Counted, bytes: Revision, key: Sealed;
/// ```
///
/// becomes
///
/// ```text
/// impl TreeSpace {
///     pub fn revision(self, entry: EntryId, rev: u64) -> Vec<u8>;    // start of the space ‖ 44 ‖ entry ‖ !rev
///     pub fn revisions(self) -> KeyRange;                            // all keys of the table
///     pub fn revisions_of(self, entry: EntryId) -> KeyRange;         // those that begin with this entry
/// }
/// pub enum TreeKey {
///     Revision { entry: EntryId, rev: u64 },
/// }
/// ```
///
/// `else Tree(TreeKey);` passes the numbers that have no row here to the parser of `TreeKey`.
macro_rules! keys {
    ($(
        $(#[$about:meta])*
        $Space:ident => $Key:ident {
            $(
                $(#[$doc:meta])*
                $table:literal $write:ident = $Variant:ident $(($Only:ty))? $({ $($part:ident: $Part:ty),+ })?
                $(, $(#[$range_doc:meta])* $range:ident($($first:ident: $First:ty),*))*;
                backup: $backup:ident, regions: $regions:ident, split: $split:ident, delete: $delete:ident,
                quota: $quota:ident, bytes: $bytes:ident, key: $master_key:ident;
            )+
            $(else $Other:ident($OtherKey:ident);)*
        }
    )+) => {$(
        impl $Space {
            $(
                $(#[$doc])*
                pub fn $write(
                    self,
                    $(only: <$Only as Part>::Given<'_>,)?
                    $($($part: <$Part as Part>::Given<'_>,)+)?
                ) -> Vec<u8> {
                    let mut key = self.start();
                    key.push($table);
                    $(<$Only as Part>::write(only, &mut key);)?
                    $($(<$Part as Part>::write($part, &mut key);)+)?
                    key
                }

                $(
                    $(#[$range_doc])*
                    pub fn $range(self, $($first: <$First as Part>::Given<'_>,)*) -> KeyRange {
                        let mut prefix = self.start();
                        prefix.push($table);
                        $(<$First as Part>::write($first, &mut prefix);)*
                        KeyRange::from_prefix(prefix)
                    }
                )*
            )+
        }

        $(#[$about])*
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum $Key {
            $(
                $(#[$doc])*
                $Variant $((<$Only as Part>::Parsed))? $({ $($part: <$Part as Part>::Parsed),+ })?,
            )+
            $($Other($OtherKey),)*
        }

        impl $Key {
            pub(super) const TABLES: &[Table] = &[$(
                Table {
                    name: concat!(stringify!($Key), "::", stringify!($Variant)),
                    backup: table::Backup::$backup,
                    regions: table::Regions::$regions,
                    split: table::Split::$split,
                    delete: table::Delete::$delete,
                    quota: table::Quota::$quota,
                    bytes: table::References::$bytes,
                    master_key: table::MasterKey::$master_key,
                }
                .checked(),
            )+];

            pub fn table(&self) -> &'static Table {
                /// The positions in `TABLES`.
                enum Position {
                    $($Variant,)+
                }
                match self {
                    $(Self::$Variant { .. } => &Self::TABLES[Position::$Variant as usize],)+
                    $(Self::$Other(key) => key.table(),)*
                }
            }

            /// Reads what follows the start of the space.
            pub(super) fn read(key: &[u8]) -> Option<Self> {
                let (table, mut rest) = key.split_first()?;
                let found = match table {
                    $(
                        $table => Self::$Variant
                            $((<$Only as Part>::read(&mut rest)?))?
                            $({ $($part: <$Part as Part>::read(&mut rest)?),+ })?,
                    )+
                    _ => return None$(.or_else(|| $OtherKey::read(key).map(Self::$Other)))*,
                };
                rest.is_empty().then_some(found)
            }
        }
    )+};
}

pub(super) use keys;
