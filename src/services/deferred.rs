//! Deferred values: details that every request carries and that few requests read, such as condition keys.

use std::ops::Deref;
use std::sync::{Arc, LazyLock};

type Compute<T> = Box<dyn FnOnce() -> T + Send>;

/// A value that is computed when it is first read. Clones share it.
#[derive(Clone, Debug)]
pub struct Deferred<T>(Arc<LazyLock<T, Compute<T>>>);

impl<T> Deferred<T> {
    /// `compute` must depend only on what it has captured, because it runs at an unknown time.
    pub fn new(compute: impl FnOnce() -> T + Send + 'static) -> Self {
        let compute: Compute<T> = Box::new(compute);
        Self(Arc::new(LazyLock::new(compute)))
    }
}

impl<T> Deref for Deferred<T> {
    type Target = T;

    fn deref(&self) -> &T {
        LazyLock::force(&self.0)
    }
}
