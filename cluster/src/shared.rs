//! Containers whose clones share what has not changed (docs/internals/nodes.md, "Following the placement"). Cloning
//! costs nothing, and comparing two versions visits only the parts that they do not share.

use std::collections::{BTreeMap, BTreeSet, btree_map};
use std::fmt;
use std::iter::Flatten;
use std::ops::{Deref, DerefMut, Index};
use std::sync::Arc;

use crate::id::{GroupId, NodeId, VolumeId};

/// The consecutive numbers in one page of a `SharedMap`. A change copies one pointer for each page, and one for each
/// entry of its own page, so this is about the square root of the most volumes.
const PAGE_NUMBERS: u64 = 128;

/// A value that is copied when it is borrowed mutably, unless no clone of it exists.
#[derive(Clone, Default)]
pub struct Shared<T>(Arc<T>);

impl<T> From<T> for Shared<T> {
    fn from(value: T) -> Self {
        Self(Arc::new(value))
    }
}

impl<T> Deref for Shared<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T: Clone> DerefMut for Shared<T> {
    fn deref_mut(&mut self) -> &mut T {
        Arc::make_mut(&mut self.0)
    }
}

impl<T: PartialEq> PartialEq for Shared<T> {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || *self.0 == *other.0
    }
}

impl<T: Eq> Eq for Shared<T> {}

impl<T: fmt::Debug> fmt::Debug for Shared<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}

impl<Item, T: FromIterator<Item>> FromIterator<Item> for Shared<T> {
    fn from_iter<I: IntoIterator<Item = Item>>(items: I) -> Self {
        Self(Arc::new(T::from_iter(items)))
    }
}

impl<'a, K, V> IntoIterator for &'a Shared<BTreeMap<K, V>> {
    type Item = (&'a K, &'a V);
    type IntoIter = btree_map::Iter<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.iter()
    }
}

/// An id that is given out consecutively. Ids are ordered like their numbers.
pub trait Numbered: Copy + Ord {
    fn number(self) -> u64;
}

impl Numbered for VolumeId {
    fn number(self) -> u64 {
        self.0.into()
    }
}

impl Numbered for GroupId {
    fn number(self) -> u64 {
        self.0.into()
    }
}

impl Numbered for NodeId {
    fn number(self) -> u64 {
        self.0
    }
}

type Page<K, V> = Shared<BTreeMap<K, Shared<V>>>;

/// An ordered map whose clones share their unchanged pages and values.
#[derive(Clone, PartialEq, Eq)]
pub struct SharedMap<K, V> {
    /// No page is empty, so equal maps have equal pages.
    pages: Shared<BTreeMap<u64, Page<K, V>>>,
}

fn page_of(key: impl Numbered) -> u64 {
    key.number() / PAGE_NUMBERS
}

impl<K: Numbered, V: Clone> SharedMap<K, V> {
    pub fn len(&self) -> usize {
        self.pages.values().map(|page| page.len()).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.pages.is_empty()
    }

    pub fn get(&self, key: &K) -> Option<&V> {
        self.pages.get(&page_of(*key))?.get(key).map(Deref::deref)
    }

    pub fn contains_key(&self, key: &K) -> bool {
        self.get(key).is_some()
    }

    pub fn last_key(&self) -> Option<K> {
        self.pages.values().next_back()?.keys().next_back().copied()
    }

    pub fn iter(&self) -> Iter<'_, K, V> {
        Iter(self.pages.values().flatten())
    }

    pub fn keys(&self) -> Keys<'_, K, V> {
        Keys(self.iter())
    }

    pub fn values(&self) -> Values<'_, K, V> {
        Values(self.iter())
    }

    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.pages.get_mut(&page_of(*key))?.get_mut(key).map(DerefMut::deref_mut)
    }

    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.pages.values_mut().flat_map(|page| page.values_mut()).map(DerefMut::deref_mut)
    }

    pub fn insert(&mut self, key: K, value: V) {
        self.pages.entry(page_of(key)).or_default().insert(key, value.into());
    }

    pub fn remove(&mut self, key: &K) {
        let Some(page) = self.pages.get_mut(&page_of(*key)) else { return };
        page.remove(key);
        if page.is_empty() {
            self.pages.remove(&page_of(*key));
        }
    }

    pub fn clear(&mut self) {
        *self = Self::default();
    }

    /// Returns the keys that were added, changed or removed since `before`, which need not be an ancestor of this map.
    pub fn changed_keys(&self, before: &Self) -> BTreeSet<K>
    where
        V: PartialEq,
    {
        let mut changed = BTreeSet::new();
        if self == before {
            return changed;
        }
        for (one, other) in [(self, before), (before, self)] {
            for (number, page) in &one.pages {
                let other_page = other.pages.get(number);
                if other_page != Some(page) {
                    let differs = |key: &&K| other_page.and_then(|other_page| other_page.get(*key)) != page.get(*key);
                    changed.extend(page.keys().filter(differs).copied());
                }
            }
        }
        changed
    }
}

// The iterators are named types, because closures in them would keep the futures that hold them from being `Send`.

#[derive(Clone)]
pub struct Iter<'a, K, V>(Flatten<btree_map::Values<'a, u64, Page<K, V>>>);

#[derive(Clone)]
pub struct Keys<'a, K, V>(Iter<'a, K, V>);

#[derive(Clone)]
pub struct Values<'a, K, V>(Iter<'a, K, V>);

impl<'a, K, V> Iterator for Iter<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        self.0.next().map(|(key, value)| (key, &**value))
    }
}

impl<'a, K, V> Iterator for Keys<'a, K, V> {
    type Item = &'a K;

    fn next(&mut self) -> Option<&'a K> {
        self.0.next().map(|(key, _)| key)
    }
}

impl<'a, K, V> Iterator for Values<'a, K, V> {
    type Item = &'a V;

    fn next(&mut self) -> Option<&'a V> {
        self.0.next().map(|(_, value)| value)
    }
}

impl<'a, K: Numbered, V: Clone> IntoIterator for &'a SharedMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Iter<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        Self { pages: Shared::default() }
    }
}

impl<K: Numbered + fmt::Debug, V: Clone + fmt::Debug> fmt::Debug for SharedMap<K, V> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_map().entries(self.iter()).finish()
    }
}

impl<K: Numbered, V: Clone> Index<&K> for SharedMap<K, V> {
    type Output = V;

    fn index(&self, key: &K) -> &V {
        &self.pages[&page_of(*key)][key]
    }
}

impl<K: Numbered, V: Clone> FromIterator<(K, V)> for SharedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = Self::default();
        for (key, value) in entries {
            map.insert(key, value);
        }
        map
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use proptest::prelude::*;

    use super::*;

    thread_local! {
        static VISITS: Cell<usize> = const { Cell::new(0) };
    }

    /// A value that counts how often it is copied or compared.
    struct Counted(u32);

    impl Clone for Counted {
        fn clone(&self) -> Self {
            VISITS.set(VISITS.get() + 1);
            Self(self.0)
        }
    }

    impl PartialEq for Counted {
        fn eq(&self, other: &Self) -> bool {
            VISITS.set(VISITS.get() + 1);
            self.0 == other.0
        }
    }

    #[test]
    fn a_change_visits_as_many_values_in_a_large_map_as_in_a_small_one() {
        let visits = |volumes: u32| {
            let before: SharedMap<VolumeId, Counted> = (0..volumes).map(|id| (VolumeId(id), Counted(0))).collect();
            VISITS.set(0);
            let mut after = before.clone();
            after.get_mut(&VolumeId(volumes - 1)).unwrap().0 = 1;
            assert_eq!(after.changed_keys(&before), BTreeSet::from([VolumeId(volumes - 1)]));
            VISITS.get()
        };
        assert_eq!(visits(15_000), visits(150));
    }

    proptest! {
        #[test]
        fn every_version_equals_its_model(changes in prop::collection::vec((0..12u32, prop::option::of(0..3u8)), 0..30)) {
            let mut map: SharedMap<VolumeId, u8> = SharedMap::default();
            let mut model: BTreeMap<VolumeId, u8> = BTreeMap::new();
            let mut versions = vec![(map.clone(), model.clone())];
            for (number, value) in changes {
                let key = VolumeId(50 * number);
                if let Some(value) = value {
                    map.insert(key, value);
                    model.insert(key, value);
                } else {
                    map.remove(&key);
                    model.remove(&key);
                }
                versions.push((map.clone(), model.clone()));
            }
            for (old, old_model) in &versions {
                prop_assert!(old.iter().eq(old_model.iter()) && old.len() == old_model.len());
                prop_assert_eq!(old.last_key(), old_model.keys().next_back().copied());
                prop_assert_eq!(*old == map, *old_model == model);
                let keys = old_model.keys().chain(model.keys()).copied();
                let changed: BTreeSet<VolumeId> = keys.filter(|key| old_model.get(key) != model.get(key)).collect();
                prop_assert_eq!(map.changed_keys(old), changed);
            }
        }
    }
}
