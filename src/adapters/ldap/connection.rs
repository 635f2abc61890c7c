//! Connections to the directory: the choice of a server, binds, and the timeout of each step.
//!
//! Invariant: no response from a server can make a caller panic.

use std::collections::HashSet;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::ensure;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use ldap3::{Ldap, LdapError, Scope, SearchOptions, SearchResult, parse_filter};
use onggi_config::ldap::LdapConfig;
use onggi_formats::reason::{Message, Reason};
use onggi_outbound::{client_tls, quoted, read_secret};
use tokio::task::AbortHandle;
use tokio::time::timeout;
use tokio_rustls::rustls::ClientConfig;

use crate::entry::{Entry, Person};
use crate::{Error, Result, dn, filter, transport};

// Result codes (RFC 4511, appendix A).
pub const SUCCESS: u32 = 0;
const SIZE_LIMIT_EXCEEDED: u32 = 4;
const INVALID_CREDENTIALS: u32 = 49;
const BUSY: u32 = 51;
const UNAVAILABLE: u32 = 52;

const PASSWORD_BYTES_MAX: usize = 1024;

/// The client for the configured directory servers. It is cheap to clone.
#[derive(Clone)]
pub struct Directory {
    config: Arc<LdapConfig>,
    tls: Arc<ClientConfig>,
    /// The server to try first, so that a server that hangs does not delay every sign-in.
    preferred: Arc<AtomicUsize>,
}

/// A connection that is bound as the search account.
pub struct Connection {
    pub(crate) directory: Directory,
    server: usize,
    ldap: Ldap,
    driver: AbortHandle,
}

/// The answer to a search of one entry.
pub(crate) struct Lookup {
    pub entry: Option<Entry>,
    pub code: u32,
    /// If there is no such entry: the nearest entry above it, if the server discloses that (RFC 4511 §4.1.9).
    pub matched_dn: String,
}

impl Directory {
    /// Validates the settings. It does not connect yet.
    pub fn new(config: &LdapConfig) -> anyhow::Result<Self> {
        let user_filter = filter::with_wildcards(config.effective_user_filter());
        ensure!(parse_filter(user_filter).is_ok(), "`ldap.user_filter` must be a filter like `(uid=%s)`");
        let group_filter = config.effective_group_filter().map(|template| filter::fill_template(template, "a", "cn=a"));
        let is_valid = group_filter.is_none_or(|group_filter| parse_filter(group_filter).is_ok());
        ensure!(is_valid, "`ldap.group_filter` must be a filter like `(member=%d)`");
        let tls = Arc::new(client_tls(config.ca.as_deref())?);
        Ok(Self { config: Arc::new(config.clone()), tls, preferred: Arc::default() })
    }

    pub fn config(&self) -> &LdapConfig {
        &self.config
    }

    /// Connects to the first server that works.
    pub fn connect(&self) -> BoxFuture<'_, Result<Connection>> {
        Box::pin(async move {
            let first = self.preferred.load(Ordering::Relaxed);
            let count = self.config.servers.len();
            let mut causes = Vec::new();
            for tried in 0..count {
                let server = (first + tried) % count;
                match self.connect_to(server).await {
                    Ok(connection) => {
                        self.preferred.store(server, Ordering::Relaxed);
                        return Ok(connection);
                    }
                    Err(error) => {
                        let address = self.config.servers[server].0.clone();
                        let text = format!("{address}: {error}");
                        causes.push(Reason::FailedAt { address, cause: error.into() }.message(text));
                    }
                }
            }
            let text = causes.iter().map(Message::to_string).collect::<Vec<_>>().join("; ");
            Err(Error::Unreachable(Reason::AllServersFailed { causes }.message(text)))
        })
    }

    /// Connects to one server. `server` is an index into the servers of the settings.
    pub fn connect_to(&self, server: usize) -> BoxFuture<'_, Result<Connection>> {
        Box::pin(async move {
            let opening = transport::open(&self.config.servers[server].0, self.config.start_tls, self.tls.clone());
            let (ldap, driver) = guarded_call(self.config.timeout, opening).await?;
            let mut connection = Connection { directory: self.clone(), server, ldap, driver };
            connection.bind_as_search_account().await?;
            Ok(connection)
        })
    }
}

impl Connection {
    /// Returns whether the password is correct, by binding as the person.
    pub fn check_password<'a>(&'a mut self, person: &'a Person, password: &'a str) -> BoxFuture<'a, Result<bool>> {
        Box::pin(async move {
            if !is_usable_password(password) || person.dn.is_empty() {
                return Ok(false);
            }
            let is_correct = self.bind(&person.dn, password).await;
            self.bind_as_search_account().await?;
            is_correct
        })
    }

    async fn bind_as_search_account(&mut self) -> Result<()> {
        let config = self.directory.config.clone();
        let password = match &config.bind_password_file {
            Some(path) => read_secret(path).await.map_err(Error::Unreachable)?,
            None => String::new(),
        };
        if (config.bind_dn.is_empty() || is_usable_password(&password)) && self.bind(&config.bind_dn, &password).await?
        {
            return Ok(());
        }
        Err(Error::Unreachable(
            Reason::LdapWrongBindPassword
                .message("`ldap.bind_dn` or the password in `ldap.bind_password_file` is wrong"),
        ))
    }

    async fn bind(&mut self, dn: &str, password: &str) -> Result<bool> {
        let outcome = guarded_call(self.directory.config.timeout, self.ldap.simple_bind(dn, password)).await;
        let result = outcome.map_err(|error| self.fail_over(error))?;
        match result.rc {
            SUCCESS => Ok(true),
            INVALID_CREDENTIALS => Ok(false),
            _ => {
                let cause = quoted(&result.to_string());
                let text = format!("the bind was refused: {cause}");
                Err(Error::Unusable(Reason::LdapBindRefused { cause }.message(text)))
            }
        }
    }

    /// Returns the entries below the bases that match the filter, up to `limit` for each base.
    pub(crate) async fn search(
        &mut self,
        bases: Vec<String>,
        filter: String,
        attributes: Vec<String>,
        limit: usize,
    ) -> Result<Vec<Entry>> {
        let time_max = self.directory.config.timeout;
        let mut entries = Vec::new();
        let mut seen = HashSet::new();
        for base in bases {
            self.ldap.with_search_options(SearchOptions::new().sizelimit(limit as i32));
            let searching = self.ldap.search(&base, Scope::Subtree, &filter, attributes.clone());
            let outcome = guarded_call(time_max, searching).await;
            let SearchResult(found, result) = outcome.map_err(|error| self.fail_over(error))?;
            let reason = || {
                let cause = quoted(&result.to_string());
                let text = format!("the search in {base} failed: {cause}");
                Reason::LdapSearchFailed { base: base.clone(), cause }.message(text)
            };
            match result.rc {
                SUCCESS => {}
                SIZE_LIMIT_EXCEEDED if found.len() >= limit => {}
                BUSY | UNAVAILABLE => return Err(self.fail_over(Error::Unreachable(reason()))),
                _ => return Err(Error::Unusable(reason())),
            }
            for entry in found.into_iter().take(limit) {
                let entry = Entry::parse(entry)
                    .ok_or_else(|| Error::Unusable(Reason::LdapMalformedEntry.message("an entry is malformed")))?;
                // One base may lie in another.
                if seen.insert(dn::key(&entry.dn)) {
                    entries.push(entry);
                }
            }
        }
        Ok(entries)
    }

    /// Searches only the entry with this DN. If the server refuses the search, its result code is returned instead of
    /// an error.
    pub(crate) async fn look_up(&mut self, dn: &str, filter: &str, attribute: &str) -> Result<Lookup> {
        let time_max = self.directory.config.timeout;
        let searching = self.ldap.search(dn, Scope::Base, filter, vec![attribute.to_owned()]);
        let outcome = guarded_call(time_max, searching).await;
        let SearchResult(found, result) = outcome.map_err(|error| self.fail_over(error))?;
        if matches!(result.rc, BUSY | UNAVAILABLE) {
            let reason = format!("the search of {} failed: {}", quoted(dn), quoted(&result.to_string()));
            return Err(self.fail_over(Error::Unreachable(reason.into())));
        }
        Ok(Lookup { entry: found.into_iter().find_map(Entry::parse), code: result.rc, matched_dn: result.matched })
    }

    /// Makes the next connection try another server first, and returns `error`.
    fn fail_over(&self, error: Error) -> Error {
        self.directory.preferred.store(self.server + 1, Ordering::Relaxed);
        error
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.driver.abort();
    }
}

/// Returns whether a bind with this password proves anything. A bind without a password succeeds anonymously (RFC 4513
/// §5.1.2), and a server written in C may cut the password at a NUL.
fn is_usable_password(password: &str) -> bool {
    !password.is_empty() && !password.contains('\0') && password.len() <= PASSWORD_BYTES_MAX
}

/// Awaits an `ldap3` call with a timeout, and catches its panics. Every call goes through here. `transport` checks the
/// form of each response, but the library also panics if a response is of another kind than its request.
async fn guarded_call<T>(time_max: Duration, request: impl Future<Output = ldap3::result::Result<T>>) -> Result<T> {
    let why = match timeout(time_max, AssertUnwindSafe(request).catch_unwind()).await {
        Ok(Ok(Ok(answer))) => return Ok(answer),
        Ok(Ok(Err(LdapError::OpSend { .. } | LdapError::ResultRecv { .. } | LdapError::EndOfStream))) => {
            Reason::LdapConnectionClosed
                .message("the server has closed the connection, or its answer is not valid LDAP")
        }
        Ok(Ok(Err(error))) => {
            let reason = match &error {
                LdapError::Io { source } => Some(Reason::NetworkError { cause: quoted(&source.to_string()) }),
                _ => None,
            };
            Message::new(quoted(&error.to_string()), reason)
        }
        Ok(Err(_panic)) => Reason::LdapInvalidResponse.message("the server's answer is not valid LDAP"),
        Err(_) => Reason::LdapTimeout.message("no answer within `ldap.timeout`"),
    };
    Err(Error::Unreachable(why))
}
