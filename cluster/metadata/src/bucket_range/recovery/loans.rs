//! Counts the loans of one user again, from the reference records of the borrowers. Afterwards, each borrower has its
//! blobs directly from the key in their ids.
//! Cost: reads every reference record once, and keeps at most one page of each key in memory.
//! Invariant: the references of a key's own records are never changed, because no recovery makes them wrong.

use std::collections::{BTreeMap, BTreeSet};

use onggi_types::format::Record;

use crate::apply::Draft;
use crate::error::Result;
use crate::field::Field;
use crate::id::{BlobId, OwnerKey};
use crate::key::{self, Key, OwnerSpace, OwnerTableKey, Referent};
use crate::object::{ReferenceRecord, references};
use crate::replication::query::rows;
use crate::view::MetadataView;

/// How many loans of a blob a key has given.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub struct LoanCount {
    pub blob: BlobId,
    pub lent: u64,
}

/// A position in the reference records of a key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cursor {
    /// The end of a stored key, which is the same under every owner key.
    from: Vec<u8>,
    pub owner: OwnerKey,
}

pub struct LoanPage {
    owner: OwnerKey,
    /// The records of blobs that are lent or borrowed.
    loans: Vec<(BlobId, ReferenceRecord)>,
    next: Option<Cursor>,
}

impl Cursor {
    /// Reads the next `limit` records, which must be at least 1.
    pub fn read(&self, view: &dyn MetadataView, limit: usize) -> Result<LoanPage> {
        let space = OwnerSpace(self.owner);
        let prefix = space.references().from;
        let rest = space.references().starting_at([prefix.as_slice(), &self.from].concat());
        let mut found = rows(view, &rest, limit + 1, |key, value| match key {
            Key::Owner(_, OwnerTableKey::Reference(referent)) => Ok((referent, ReferenceRecord::from_bytes(value)?)),
            other => Err(key::out_of_place(&other)),
        })?;
        let following = if found.len() > limit { found.pop() } else { None };
        let next = following
            .map(|(referent, _)| Self { from: space.reference(&referent).split_off(prefix.len()), owner: self.owner });
        let mut loans = Vec::new();
        for (referent, reference) in found {
            if let Referent::Blob(blob) = referent
                && (reference.lent > 0 || reference.lender.is_some())
            {
                loans.push((blob, reference));
            }
        }
        Ok(LoanPage { owner: self.owner, loans, next })
    }
}

/// Merges the reference records of all keys of a user in the order of their blobs.
pub struct Recount {
    cursors: BTreeSet<Cursor>,
    /// The records of the blobs that some key has not been read up to.
    open: BTreeMap<BlobId, Vec<(OwnerKey, ReferenceRecord)>>,
    has_all_keys: bool,
}

impl Recount {
    pub fn new(keys: impl IntoIterator<Item = OwnerKey>) -> Self {
        let cursors = keys.into_iter().map(|owner| Cursor { from: Vec::new(), owner }).collect();
        Self { cursors, open: BTreeMap::new(), has_all_keys: true }
    }

    /// Like `new`, for a user whose other keys cannot be read. These may have borrowed any blob from any key, so no key
    /// gets fewer loans.
    pub fn from_remaining(keys: impl IntoIterator<Item = OwnerKey>) -> Self {
        Self { has_all_keys: false, ..Self::new(keys) }
    }

    /// Returns what to read next, which must then be passed to `add`.
    pub fn next_read(&mut self) -> Option<Cursor> {
        self.cursors.pop_first()
    }

    /// Returns the corrections for the blobs that all keys have now been read past.
    pub fn add(&mut self, page: LoanPage) -> BTreeMap<OwnerKey, Vec<LoanCount>> {
        self.cursors.extend(page.next);
        for (blob, reference) in page.loans {
            self.open.entry(blob).or_default().push((page.owner, reference));
        }
        let mut corrections = BTreeMap::<OwnerKey, Vec<LoanCount>>::new();
        while let Some(first) = self.open.first_entry()
            && self.cursors.first().is_none_or(|cursor| first.key().as_bytes()[..] < cursor.from[..])
        {
            let (blob, references) = first.remove_entry();
            let mut at_owner = ReferenceRecord::own(0);
            let mut borrowers = 0;
            for (key, reference) in references {
                if key == blob.owner() {
                    at_owner = reference;
                    continue;
                }
                let lent = if self.has_all_keys { 0 } else { reference.lent };
                borrowers += u64::from(reference.count > reference.lent || lent > 0);
                if reference.lent != lent || reference.lender != Some(blob.owner()) {
                    corrections.entry(key).or_default().push(LoanCount { blob, lent });
                }
            }
            if !self.has_all_keys {
                borrowers = borrowers.max(at_owner.lent);
            }
            if at_owner.lent != borrowers || at_owner.lender.is_some() {
                corrections.entry(blob.owner()).or_default().push(LoanCount { blob, lent: borrowers });
            }
        }
        corrections
    }
}

/// Replaces the loans in a reference record. A blob that has no reference afterwards is left to the sweep.
pub(super) fn set(draft: &mut Draft<'_>, owner: OwnerKey, &LoanCount { blob, lent }: &LoanCount) -> Result<()> {
    let reference_key = OwnerSpace(owner).reference(&Referent::Blob(blob));
    let own = draft.get::<ReferenceRecord>(&reference_key)?.map_or(0, |reference| reference.count - reference.lent);
    let lender = (owner != blob.owner()).then(|| blob.owner());
    references::correct(draft, owner, blob, ReferenceRecord { count: own + lent, lender, lent })
}
