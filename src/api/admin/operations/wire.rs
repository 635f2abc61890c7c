//! Converts records to messages, and request bodies to messages.

use bytes::Bytes;
use onggi_admin_wire::audit::Audited;
use onggi_cluster::metadata::account::UserRecord;
use onggi_cluster::metadata::account::iam::KeyRights;
use onggi_observability::access;
use serde::de::DeserializeOwned;

use crate::error::{AdminError, Result};
use crate::message::{Key, User};
use onggi_services::accounts::identity::KeyEntry;

/// Parses a request body, and tells the audit log what it asks for. axum's `Json` is not used, because its errors are
/// plain text.
pub fn parse<T: DeserializeOwned + Audited>(body: &Bytes) -> Result<T> {
    let message: T = serde_json::from_slice(body)
        .map_err(|error| AdminError::invalid(format!("the request body is invalid: {error}")))?;
    for (name, value) in message.audit_details() {
        access::add_detail(name, value);
    }
    Ok(message)
}

pub fn user(record: UserRecord) -> User {
    User {
        id: record.id.0,
        name: record.name,
        admin: record.admin,
        enabled: record.enabled,
        quota_bytes: record.quota_bytes,
        created_ms: record.created_ms,
    }
}

pub fn key(KeyEntry { key, rights, expires_ms, created_by }: KeyEntry) -> Key {
    let policy = rights.as_ref().and_then(KeyRights::policy).map(str::to_owned);
    let iam_user = rights.as_ref().and_then(KeyRights::iam_user).map(str::to_owned);
    Key {
        access_key: key.access_key,
        enabled: key.enabled,
        description: key.description,
        created_ms: key.created_ms,
        policy,
        iam_user,
        expires_ms,
        made_by: created_by,
    }
}
