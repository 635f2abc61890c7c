//! Bodies of the admin API that carry secrets are encrypted with the caller's secret key.
//! Owns: the thread and the memory for that. Does not own: the format (`onggi_minio_data::sealed`).

use onggi_minio_data::sealed;
use onggi_services::Secret;
use onggi_storage_engine::env::spawn_blocking;
use tokio::sync::Semaphore;

/// Deriving a key takes 64 MiB.
static ONE_AT_A_TIME: Semaphore = Semaphore::const_new(1);

pub async fn seal(secret: &Secret, text: Vec<u8>) -> Option<Vec<u8>> {
    let (secret, permit) = (secret.clone(), ONE_AT_A_TIME.acquire().await.ok()?);
    let seal = move || {
        let _permit = permit;
        sealed::seal(secret.expose(), rand::random(), &text).ok()
    };
    spawn_blocking(seal).await.ok()?
}

/// Returns `None` if it was sealed with another secret, changed or cut short.
pub async fn open(secret: &Secret, body: &[u8]) -> Option<Vec<u8>> {
    let permit = ONE_AT_A_TIME.acquire().await.ok()?;
    let (secret, body) = (secret.clone(), body.to_vec());
    let open = move || {
        let _permit = permit;
        sealed::open(secret.expose(), &body).ok()
    };
    spawn_blocking(open).await.ok()?
}
