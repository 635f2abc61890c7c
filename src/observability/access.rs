//! Access notes: details of a request that only its API knows, for the access log.
//! Invariant: the user is set only after authentication. The access key is set before, so that the log also shows
//! requests with invalid signatures.

use std::borrow::Cow;
use std::future::Future;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::task_local;

/// Maximum length of an access key. Clients may send anything.
const ACCESS_KEY_BYTES_MAX: usize = 128;

task_local! {
    static NOTE: Arc<Mutex<Note>>;
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Note {
    pub user: Option<String>,
    pub access_key: Option<String>,
    /// The error code for programs.
    pub error_code: Option<Cow<'static, str>>,
}

/// Runs `answering` and collects its notes in `note`.
pub fn noting<F: Future>(note: Arc<Mutex<Note>>, answering: F) -> impl Future<Output = F::Output> {
    NOTE.scope(note, answering)
}

pub fn is_asked_by(user: &str) {
    write(|note| note.user = Some(user.to_owned()));
}

pub fn is_asked_with(access_key: &str) {
    let is_well_formed =
        access_key.len() <= ACCESS_KEY_BYTES_MAX && access_key.bytes().all(|byte| byte.is_ascii_graphic());
    write(|note| note.access_key = is_well_formed.then(|| access_key.to_owned()));
}

pub fn fails_with(code: impl Into<Cow<'static, str>>) {
    write(|note| note.error_code = Some(code.into()));
}

/// Does nothing outside of a request, for example in tests of a single API.
fn write(write: impl FnOnce(&mut Note)) {
    let _ = NOTE.try_with(|note| write(&mut note.lock()));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn each_request_has_its_own() {
        let notes = [(); 2].map(|()| Arc::<Mutex<Note>>::default());
        let [first, second] = &notes;
        let ask = async |user: &str, access_key: &str| {
            is_asked_with(access_key);
            tokio::task::yield_now().await;
            is_asked_by(user);
        };
        is_asked_by("nobody");
        tokio::join!(noting(first.clone(), ask("ana", "OG1")), noting(second.clone(), ask("bob", "no\nkey")));
        let note = |user: &str, access_key: Option<&str>| Note {
            user: Some(user.to_owned()),
            access_key: access_key.map(str::to_owned),
            error_code: None,
        };
        assert_eq!(*first.lock(), note("ana", Some("OG1")));
        assert_eq!(*second.lock(), note("bob", None));
    }
}
