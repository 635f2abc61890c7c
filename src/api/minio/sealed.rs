//! Encrypts and decrypts the admin API's bodies that carry secrets, with the caller's secret key. This module runs that
//! work on a blocking thread and limits its memory. `onggi_minio_data::sealed` implements the format.

use onggi_minio_data::sealed;
use onggi_services::Secret;
use onggi_tasks::spawn_blocking;
use tokio::sync::Semaphore;

/// Only one body is processed at a time, because deriving a key takes 64 MiB.
static ONE_AT_A_TIME: Semaphore = Semaphore::const_new(1);

pub async fn seal(secret: &Secret, text: Vec<u8>) -> Option<Vec<u8>> {
    let secret = secret.clone();
    let permit = ONE_AT_A_TIME.acquire().await.ok()?;
    let seal = move || {
        let _permit = permit;
        sealed::seal(secret.expose(), rand::random(), &text).ok()
    };
    spawn_blocking(seal).await.ok()?
}

/// Decrypts a body. Returns `None` if it was encrypted with another secret, changed or truncated.
pub async fn open(secret: &Secret, body: &[u8]) -> Option<Vec<u8>> {
    let permit = ONE_AT_A_TIME.acquire().await.ok()?;
    let secret = secret.clone();
    let body = body.to_vec();
    let open = move || {
        let _permit = permit;
        sealed::open(secret.expose(), &body).ok()
    };
    spawn_blocking(open).await.ok()?
}
