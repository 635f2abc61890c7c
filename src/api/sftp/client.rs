//! A client that has signed in, and the requests that it makes through the gateway.
//!
//! Invariant: each request looks up the credential again, so a session has no rights of its own.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::body::Body;
use futures::FutureExt;
use futures::future::BoxFuture;
use http::{Method, Request, Response, StatusCode};
use onggi_admission::ticket::{self, Sender};
use onggi_admission::{Overload, SessionMemory};
use onggi_drive::error::DriveError;
use onggi_observability::access;
use onggi_s3::request_body::Incoming;
use onggi_services::accounts::{AccountError, SshLogin};
use onggi_services::{Principal, Secret, Services};
use tokio::sync::oneshot;

use crate::call::{Admitted, Gateway, UploadBody, Work};
use crate::failure::{Failure, Result};
use crate::path::Path;
use crate::store::{self, Store};

/// SFTP cannot ask a client to slow down, so a request waits this long for a limit on the rate of requests.
const RATE_WAIT_MAX: Duration = Duration::from_secs(10);
const RATE_PAUSE: Duration = Duration::from_millis(100);

/// The name of an operation in logs and metrics, and the HTTP method that it is logged with.
pub struct Operation(pub &'static str, pub Method);

pub enum Proof {
    Password(Secret),
    /// The fingerprint of a public key, whose signature has been verified.
    PublicKey([u8; 32]),
}

/// It is cheap to clone.
#[derive(Clone)]
pub struct Client {
    gateway: Arc<dyn Gateway>,
    login: Arc<SshLogin>,
    pub memory: SessionMemory,
}

impl Client {
    pub async fn sign_in(gateway: Arc<dyn Gateway>, user: String, proof: Proof) -> Result<Self> {
        let work = move |admitted: Admitted| async move {
            let services = admitted.apis.drive.services();
            let Services { accounts, identity, .. } = services;
            let login = match proof {
                Proof::Password(password) => accounts.ssh_sign_in(identity, &user, password, admitted.address).await,
                Proof::PublicKey(key) => accounts.ssh_sign_in_with_key(&user, key, admitted.address).await,
            };
            let login = login.map_err(account_failure)?;
            admit(services, &login).await?;
            let memory = ticket::session_memory().ok_or_else(Failure::unavailable)?;
            Ok(((login, memory), Response::default()))
        };
        let operation = Operation("SignIn", Method::POST);
        let ((login, memory), _) = call(&*gateway, operation, &Path::default(), UploadBody::Ended, work).await?;
        Ok(Self { gateway, login: Arc::new(login), memory })
    }

    pub fn note_progress(&self) {
        self.gateway.note_progress();
    }

    pub fn is_stopping(&self) -> bool {
        self.gateway.is_stopping()
    }

    /// Returns whether the credential is known to be no longer valid.
    pub async fn is_revoked(&self) -> bool {
        let Some(apis) = self.gateway.apis() else { return false };
        let found = principal(apis.drive.services(), &self.login).await;
        found.is_err_and(|failure| failure.status == StatusCode::UNAUTHORIZED)
    }

    /// Runs an operation that has no body.
    pub async fn run<T, W>(&self, operation: Operation, path: &Path, work: W) -> Result<T>
    where
        T: Send + 'static,
        W: for<'a> FnOnce(&'a dyn Store, &'a Path) -> BoxFuture<'a, Result<T>> + Send + 'static,
    {
        let own_path = path.clone();
        let work = move |store: Box<dyn Store>, _: Incoming| async move {
            let value = work(&*store, &own_path).await?;
            Ok((value, Response::default()))
        };
        Ok(self.transfer(operation, path, UploadBody::Ended, work).await?.0)
    }

    /// Runs an operation with the contents of a file. Both bodies pass the gateway, which applies the limits to them.
    pub async fn transfer<T, F>(
        &self,
        operation: Operation,
        path: &Path,
        body: UploadBody,
        work: impl FnOnce(Box<dyn Store>, Incoming) -> F + Send + 'static,
    ) -> Result<(T, Body)>
    where
        T: Send + 'static,
        F: Future<Output = Result<(T, Response<Body>)>> + Send + 'static,
    {
        let login = self.login.clone();
        let work = move |admitted: Admitted| async move {
            let Admitted { apis, info, body, .. } = admitted;
            let principal = admit(apis.drive.services(), &login).await?;
            let work = work(store::open(apis, info, &login, principal), body);
            work.await
        };
        call(&*self.gateway, operation, path, body, work).await
    }
}

fn call<'a, T, F>(
    gateway: &'a dyn Gateway,
    Operation(name, method): Operation,
    path: &Path,
    body: UploadBody,
    work: impl FnOnce(Admitted) -> F + Send + 'static,
) -> BoxFuture<'a, Result<(T, Body)>>
where
    T: Send + 'static,
    F: Future<Output = Result<(T, Response<Body>)>> + Send + 'static,
{
    let request = Request::builder().method(method).uri(path.encoded()).body(body);
    let (sender, receiver) = oneshot::channel();
    let work: Work = Box::new(move |admitted| {
        let respond = |outcome: Result<(T, Response<Body>)>| {
            let (result, response) = match outcome {
                Ok((value, response)) => (Ok(value), response),
                Err(failure) => {
                    let mut response = Response::<Body>::default();
                    *response.status_mut() = failure.status;
                    (Err(failure), response)
                }
            };
            // The session may have ended.
            let _ = sender.send(result);
            response
        };
        work(admitted).map(respond).boxed()
    });
    Box::pin(async move {
        let call = gateway.call(name, request?, work);
        let body = call.await;
        let value = receiver.await.map_err(|_| Failure::unavailable())??;
        Ok((value, body))
    })
}

fn principal<'a>(services: &'a Services, login: &'a SshLogin) -> BoxFuture<'a, Result<Principal>> {
    services.accounts.ssh_principal(&services.identity, login).map(|found| found.map_err(account_failure)).boxed()
}

/// Authenticates the current request, and counts it against the limits of its sender.
async fn admit(services: &Services, login: &SshLogin) -> Result<Principal> {
    let principal = principal(services, login).await?;
    access::note_user(&principal.name);
    let sender = match login {
        SshLogin::Person { .. } => Sender::User(principal.user),
        SshLogin::Key(key) => {
            access::note_access_key(&key.access_key);
            Sender::Key(principal.user, key.access_key.clone())
        }
    };
    let started = Instant::now();
    loop {
        match ticket::admit(sender.clone()).await {
            Ok(()) => return Ok(principal),
            Err(Overload::Rate) if started.elapsed() < RATE_WAIT_MAX => tokio::time::sleep(RATE_PAUSE).await,
            Err(overload) => return Err(overload.into()),
        }
    }
}

fn account_failure(error: AccountError) -> Failure {
    match error {
        AccountError::Service(error) => DriveError::from(error).into(),
        refusal => Failure::new(StatusCode::UNAUTHORIZED, refusal.to_string()),
    }
}
