//! A client that passes on reads, and refuses every change.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use crate::metadata::object::Pairs;
use crate::remote::{
    KeyChange, ListOptions, ObjectPage, PutOptions, ReadOptions, RemoteBody, RemoteError, RemoteErrorKind,
    RemoteFuture, RemoteHead, RemoteObject, RemotePart, RemoteStore, RemoteUpload, RemoteWritten,
};

pub(super) struct ReadOnly {
    name: String,
    store: Arc<dyn RemoteStore>,
}

impl ReadOnly {
    pub(super) fn new(name: &str, store: Arc<dyn RemoteStore>) -> Self {
        Self { name: name.to_owned(), store }
    }

    fn refuse<T>(&self) -> RemoteFuture<'_, T> {
        let message = format!(
            "the remote {0} is read-only; if no other store writes there, run `onggi admin remote update {0} --writable`",
            self.name
        );
        Box::pin(async move { Err(RemoteError::new(RemoteErrorKind::ReadOnly, message)) })
    }
}

impl RemoteStore for ReadOnly {
    fn demanded_region(&self) -> Option<String> {
        self.store.demanded_region()
    }

    fn is_versioned(&self) -> RemoteFuture<'_, bool> {
        self.store.is_versioned()
    }

    fn head<'a>(&'a self, key: &'a str, options: &'a ReadOptions) -> RemoteFuture<'a, RemoteHead> {
        self.store.head(key, options)
    }

    fn get<'a>(&'a self, key: &'a str, options: &'a ReadOptions) -> RemoteFuture<'a, RemoteObject> {
        self.store.get(key, options)
    }

    fn part_range<'a>(&'a self, key: &'a str, etag: &'a str, number: u16) -> RemoteFuture<'a, Option<Range<u64>>> {
        self.store.part_range(key, etag, number)
    }

    fn tags<'a>(&'a self, key: &'a str, version: Option<&'a str>) -> RemoteFuture<'a, Pairs> {
        self.store.tags(key, version)
    }

    fn list<'a>(&'a self, options: &'a ListOptions) -> RemoteFuture<'a, ObjectPage> {
        self.store.list(options)
    }

    fn list_parts<'a>(&'a self, key: &'a str, upload: &'a str) -> RemoteFuture<'a, Vec<RemotePart>> {
        self.store.list_parts(key, upload)
    }

    fn list_uploads<'a>(&'a self, prefix: &'a str) -> RemoteFuture<'a, Vec<RemoteUpload>> {
        self.store.list_uploads(prefix)
    }

    fn put<'a>(&'a self, _: &'a str, _: &'a PutOptions, _: RemoteBody) -> RemoteFuture<'a, RemoteWritten> {
        self.refuse()
    }

    fn delete<'a>(&'a self, _: &'a str, _: Option<&'a str>) -> RemoteFuture<'a, ()> {
        self.refuse()
    }

    fn set_tags<'a>(&'a self, _: &'a str, _: Option<&'a str>, _: &'a Pairs) -> RemoteFuture<'a, ()> {
        self.refuse()
    }

    fn change_within<'a>(&'a self, _: &'a str, _: KeyChange<'a>, _: Duration) -> RemoteFuture<'a, ()> {
        self.refuse()
    }

    fn create_upload<'a>(&'a self, _: &'a str, _: &'a PutOptions) -> RemoteFuture<'a, String> {
        self.refuse()
    }

    fn put_part<'a>(&'a self, _: &'a str, _: &'a str, _: u16, _: RemoteBody) -> RemoteFuture<'a, RemotePart> {
        self.refuse()
    }

    fn complete_upload<'a>(&'a self, _: &'a str, _: &'a str, _: &'a [RemotePart]) -> RemoteFuture<'a, RemoteWritten> {
        self.refuse()
    }

    fn abort_upload<'a>(&'a self, _: &'a str, _: &'a str) -> RemoteFuture<'a, ()> {
        self.refuse()
    }
}
