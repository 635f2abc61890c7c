//! `/account/ssh_keys`: lists, adds and removes the public keys with which a person signs in to SFTP.

use axum::extract::{Path, Request, State};
use axum::response::Response;
use onggi_formats::http::timestamp::iso_8601;
use onggi_formats::reason::Reason;
use onggi_services::accounts::{AccountError, SshKey};
use onggi_web_middleware::auth::Result;
use onggi_web_middleware::error_json::ErrorJson;
use serde::{Deserialize, Serialize};
use ssh_key::public::KeyData;
use ssh_key::{Fingerprint, HashAlg, PublicKey};
use utoipa::ToSchema;

use crate::{Accounts, AuthenticatedCaller, request_body};

const RSA_BITS_MIN: u32 = 2048;

/// How to reach SFTP on this machine.
#[derive(Clone, Serialize, ToSchema)]
pub struct SftpServer {
    pub port: u16,
    /// The fingerprints of the server's keys, like `SHA256:…`.
    pub host_keys: Vec<String>,
}

#[derive(Serialize, ToSchema)]
#[schema(as = SshKeys)]
struct List {
    ssh_keys: Vec<KeyJson>,
    /// Null if SFTP is off.
    #[schema(required)]
    sftp: Option<SftpServer>,
}

#[derive(Serialize, ToSchema)]
#[schema(as = SshKey)]
struct KeyJson {
    id: String,
    name: String,
    /// Like `ssh-ed25519`.
    algorithm: String,
    /// Like `SHA256:…`, as `ssh-keygen -l` shows it.
    fingerprint: String,
    #[schema(format = DateTime)]
    created: String,
    /// Accurate to an hour.
    #[schema(format = DateTime)]
    last_used: String,
}

impl From<SshKey> for KeyJson {
    fn from(key: SshKey) -> Self {
        Self {
            id: crate::id_text(key.id),
            name: key.name,
            algorithm: key.algorithm,
            fingerprint: Fingerprint::Sha256(key.fingerprint).to_string(),
            created: iso_8601(key.created_ms),
            last_used: iso_8601(key.used_ms),
        }
    }
}

#[derive(Deserialize, ToSchema)]
#[schema(as = AddSshKey)]
#[serde(deny_unknown_fields)]
struct Add {
    /// The line of a `.pub` file: an Ed25519 key, an ECDSA key, or an RSA key of at least 2048 bits.
    key: String,
    /// The default is the key's comment.
    name: Option<String>,
}

/// Returns the key of one line, and its fingerprint. Options such as `from=` are refused, because none is enforced.
fn parse(text: &str) -> Option<(PublicKey, [u8; 32])> {
    let [line] = text.trim().lines().collect::<Vec<_>>()[..] else { return None };
    let key = PublicKey::from_openssh(line).ok()?;
    let is_supported = match key.key_data() {
        KeyData::Ed25519(_) | KeyData::Ecdsa(_) => true,
        KeyData::Rsa(rsa) => rsa.key_size() >= RSA_BITS_MIN,
        _ => false,
    };
    let fingerprint = key.fingerprint(HashAlg::Sha256).sha256()?;
    is_supported.then_some((key, fingerprint))
}

/// List SSH keys
#[utoipa::path(
    get, path = "/account/ssh_keys", tag = "account", operation_id = "list_ssh_keys",
    security(("token" = []), ("console" = [])),
    responses((status = 200, description = "The user's public keys, and how to reach SFTP.", body = List)),
)]
pub async fn list(
    State(accounts): State<Accounts>,
    AuthenticatedCaller(caller): AuthenticatedCaller,
) -> Result<Response> {
    let ssh_keys = accounts.service.ssh_keys(&caller).await?.into_iter().map(KeyJson::from).collect();
    Ok(crate::json(&List { ssh_keys, sftp: accounts.sftp }))
}

/// Add an SSH key
#[utoipa::path(
    post, path = "/account/ssh_keys", tag = "account", operation_id = "add_ssh_key", request_body = Add,
    security(("token" = []), ("console" = [], "csrf" = [])),
    responses(
        (status = 200, description = "The key was added.", body = KeyJson),
        (status = 409, description = "`too_many`: remove a key or an app password first.", body = ErrorJson),
    ),
)]
pub async fn add(
    State(accounts): State<Accounts>,
    AuthenticatedCaller(caller): AuthenticatedCaller,
    request: Request,
) -> Result<Response> {
    let Add { key, name } = request_body::json(request).await?;
    let (key, fingerprint) = parse(&key).ok_or_else(|| {
        AccountError::Invalid(Reason::InvalidSshKey.message(
            "this is not a usable public SSH key: give the line of the .pub file of an Ed25519 key, an ECDSA key, or \
             an RSA key of at least 2048 bits",
        ))
    })?;
    let name = name.unwrap_or_else(|| key.comment().as_str_lossy().to_owned());
    let added = accounts.service.add_ssh_key(&caller, &name, key.algorithm().as_str(), fingerprint).await?;
    Ok(crate::json(&KeyJson::from(added)))
}

/// Remove an SSH key
#[utoipa::path(
    delete, path = "/account/ssh_keys/{id}", tag = "account", operation_id = "remove_ssh_key",
    params(("id" = String, Path)), security(("token" = []), ("console" = [], "csrf" = [])),
    responses((status = 204, description = "The key was removed, and its sessions end.")),
)]
pub async fn remove(
    State(accounts): State<Accounts>,
    AuthenticatedCaller(caller): AuthenticatedCaller,
    Path(id): Path<String>,
) -> Result<Response> {
    accounts.service.remove_ssh_key(&caller, crate::parse_id(&id)?).await?;
    Ok(crate::no_content())
}
