//! Access notes: details of a request that only its API knows, for the access log, the audit log and traces.
//! Invariant: the user is set only after authentication. The access key is set before, so that the log also shows
//! requests with invalid signatures.

use std::borrow::Cow;
use std::future::Future;
use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;
use serde_json::{Map, Value};
use tokio::task_local;

use crate::export;

/// Maximum length of an access key. Clients may send anything.
const ACCESS_KEY_BYTES_MAX: usize = 128;

/// The most objects that are noted: as many as one DeleteObjects can have, and its bucket.
const OBJECTS_MAX: usize = 1001;
const STEPS_MAX: usize = 64;

task_local! {
    static NOTE: Arc<Mutex<Note>>;
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Note {
    pub user: Option<String>,
    pub access_key: Option<String>,
    /// The error code for programs.
    pub error_code: Option<Cow<'static, str>>,
    /// The name of the operation, if it is in the body.
    pub operation: Option<&'static str>,
    /// Whether the request waits for a change, in which case it does not count as slow.
    pub waits: bool,
    /// The id of the request. This field and the following ones are only set for an audit log or traces.
    pub request_id: Option<String>,
    /// What the request names: buckets, objects, files.
    pub objects: Vec<String>,
    /// What an administrative request asks for, or has made.
    pub details: Map<String, Value>,
    pub has_proposed: bool,
    pub steps: Vec<(&'static str, Instant, Instant)>,
}

/// Measures one step of a request for its trace, until it is dropped.
pub struct Step(Option<(&'static str, Instant)>);

impl Drop for Step {
    fn drop(&mut self) {
        if let Some((name, started_at)) = self.0 {
            write(|note| note.steps.extend((note.steps.len() < STEPS_MAX).then(|| (name, started_at, Instant::now()))));
        }
    }
}

pub fn step(name: &'static str) -> Step {
    Step(export::traces().map(|_| (name, Instant::now())))
}

/// Like `step`, for the commit of a change. It also notes for the audit log that the request has proposed one.
pub fn commit_step() -> Step {
    if export::audit().is_some() {
        write(|note| note.has_proposed = true);
    }
    step("commit")
}

pub fn note_object(object: impl FnOnce() -> String) {
    if export::audit().is_some() {
        let object = object();
        write(|note| {
            if note.objects.len() < OBJECTS_MAX && note.objects.last() != Some(&object) {
                note.objects.push(object);
            }
        });
    }
}

/// Adds to the `details` of the request's entry in the audit log. The value must hold no secret.
pub fn add_detail(name: &str, value: impl Into<Value>) {
    if export::audit().is_some() {
        write(|note| drop(note.details.insert(name.to_owned(), value.into())));
    }
}

/// Like `add_detail`, for a list.
pub fn append_detail(name: &str, value: Value) {
    if export::audit().is_some() {
        write(|note| {
            if let Value::Array(list) = note.details.entry(name).or_insert(Value::Array(Vec::new()))
                && list.len() < OBJECTS_MAX
            {
                list.push(value);
            }
        });
    }
}

pub fn set_operation(name: &'static str) {
    write(|note| note.operation = Some(name));
}

pub fn note_waiting() {
    write(|note| note.waits = true);
}

pub fn request_id() -> Option<String> {
    NOTE.try_with(|note| note.lock().request_id.clone()).ok().flatten()
}

/// Runs the future and collects its notes in `note`.
pub fn with_note<F: Future>(note: Arc<Mutex<Note>>, future: F) -> impl Future<Output = F::Output> {
    NOTE.scope(note, future)
}

/// Runs `part` with the current request's note. Use it for a part of the request that runs in a task of its own.
pub fn with_current_note<F: Future>(part: F) -> impl Future<Output = F::Output> {
    with_note(NOTE.try_with(Arc::clone).unwrap_or_default(), part)
}

pub fn note_user(user: &str) {
    write(|note| note.user = Some(user.to_owned()));
}

pub fn note_access_key(access_key: &str) {
    let is_well_formed =
        access_key.len() <= ACCESS_KEY_BYTES_MAX && access_key.bytes().all(|byte| byte.is_ascii_graphic());
    write(|note| note.access_key = is_well_formed.then(|| access_key.to_owned()));
}

pub fn note_error_code(code: impl Into<Cow<'static, str>>) {
    write(|note| note.error_code = Some(code.into()));
}

/// Changes the current request's note. Does nothing outside of a request, for example in tests of a single API.
fn write(write: impl FnOnce(&mut Note)) {
    let _ = NOTE.try_with(|note| write(&mut note.lock()));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn each_request_has_its_own_note() {
        let notes = [(); 2].map(|()| Arc::<Mutex<Note>>::default());
        let [first, second] = &notes;
        let ask = async |user: &str, access_key: &str| {
            note_access_key(access_key);
            tokio::task::yield_now().await;
            note_user(user);
        };
        note_user("nobody");
        tokio::join!(with_note(first.clone(), ask("ana", "OG1")), with_note(second.clone(), ask("bob", "no\nkey")));
        let note = |user: &str, access_key: Option<&str>| Note {
            user: Some(user.to_owned()),
            access_key: access_key.map(str::to_owned),
            ..Note::default()
        };
        assert_eq!(*first.lock(), note("ana", Some("OG1")));
        assert_eq!(*second.lock(), note("bob", None));
    }
}
