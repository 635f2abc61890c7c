//! Takes a person's mail address from the identity provider.

use onggi_cluster::id::UserId;

use crate::accounts::single_sign_on::provider::IssuedTokens;
use crate::accounts::single_sign_on::{Claims, SingleSignOn};
use crate::mail;

impl SingleSignOn {
    /// Stores the person's verified mail address. A failure here does not fail the sign-in.
    pub(super) async fn sync_mail_address(&self, user: UserId, mut claims: Claims, issued: &IssuedTokens) {
        // OpenID Connect Core 1.0 §5.4: the claim may be only in the user info.
        if claims.get("email").is_null()
            && let Ok(provider) = self.main_provider()
        {
            let Ok(Some(info)) = provider.user_info(issued.access.as_ref(), claims.subject()).await else { return };
            claims = info;
        }
        let is_verified = !claims.get("email_verified").is_null() && !claims.has_unverified_email();
        if !is_verified {
            return;
        }
        let Some(address) = claims.text("email") else { return };
        if let Err(error) = mail::sync_address(&self.metadata, user, address).await {
            tracing::warn!(user = user.0, %error, "cannot store the mail address of a person");
        }
    }
}
