//! The checks of accounts that the mail service needs.

use std::net::IpAddr;
use std::time::Instant;

use onggi_cluster::id::UserId;

use crate::Secret;
use crate::accounts::factors::SecondStep;
use crate::accounts::grants::require_account_manager;
use crate::accounts::{AccountError, AccountService, Caller, Result};

/// Returns the caller's user, if the caller may manage the account.
pub(crate) fn managing_user(caller: &Caller) -> Result<UserId> {
    Ok(require_account_manager(caller)?.principal.user)
}

impl AccountService {
    pub(crate) async fn check_own_password(
        &self,
        caller: &Caller,
        password: Secret,
        second_factor: SecondStep,
        address: IpAddr,
    ) -> Result<()> {
        self.reauthenticate(&caller.principal, password, second_factor, address).await.map(drop)
    }

    /// Counts an unauthenticated request against the failure budget of its address, like an invalid token.
    pub(crate) fn count_unauthenticated(&self, address: IpAddr) -> Result<()> {
        let counted = self.failures.token_failed(address, Instant::now());
        counted.map_err(|retry_after| AccountError::TooManyAttempts { retry_after })
    }
}
