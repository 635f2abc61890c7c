//! Settings of single sign-on.

use std::path::PathBuf;
use std::time::Duration;

use crate::section::section;
use crate::setting::{ByteSize, Origin, SafeUrl};

section! {
    /// [Single sign-on](../cookbook/single-sign-on.md) by OpenID Connect.
    OidcConfig in "oidc" {
        /// URL of the identity provider, exactly as in the `iss` claim of its tokens.
        issuer: Option<SafeUrl> = None;
        /// Client id of this cluster at the provider.
        client_id: String = String::new();
        /// File with the client secret, unless this is a public client.
        client_secret_file: Option<PathBuf> = None;
        /// The provider's name on the sign-in button.
        name: String = "single sign-on".into();
        /// Address at which browsers reach the web page. By default, it is the host that they ask for.
        web_origin: Option<Origin> = None;
        /// Scopes that are requested besides `openid`, if the provider lists them.
        scopes: Vec<String> = ["profile", "email", "groups", "offline_access"].map(String::from).into();
        /// More parameters of the sign-in, like `prompt=consent`.
        parameters: Vec<String> = Vec::new();
        /// The claim that names a new user.
        user_claim: String = "preferred_username".into();
        /// The claim with a person's groups. A dot selects a field of a nested object.
        groups_claim: String = "groups".into();
        /// Only members of these groups can sign in; `*` allows everybody. This setting is required.
        allowed_groups: Vec<String> = Vec::new();
        /// Members of these groups are admins. If empty, the provider does not decide who is an admin.
        admin_groups: Vec<String> = Vec::new();
        /// These groups become [teams](../files/teams.md); `*` stands for any text.
        team_groups: Vec<String> = Vec::new();
        /// Quota of new users.
        quota: Option<ByteSize> = None;
        /// Give a person the existing user of the same name, except `root`. Safe only if people cannot choose their
        /// names.
        adopt_users: bool = false;
        /// How often the provider is asked about each person.
        check_interval: Duration = Duration::from_secs(15 * 60);
        /// How long a person keeps access while the provider cannot be asked about them, for whatever reason.
        unchecked_max: Duration = Duration::from_secs(7 * 24 * 60 * 60);
        /// The user whose IAM groups and policies apply to sessions of the role `claims`.
        account: String = String::new();
        /// The claim that names the policies for a session of the role `claims`.
        policy_claim: String = "policy".into();
        /// Policies that apply to every session of the role `claims`.
        policies: Vec<String> = Vec::new();
        /// Another name for the role `claims`, in any ARN.
        claims_role: String = String::new();
        /// Whether people get users of their own. If false, nobody can sign in through the provider or assume the role
        /// `self`.
        own_users: bool = true;
        /// More issuers, whose tokens can only assume roles that trust them, like that of a Kubernetes cluster.
        role_issuers: Vec<SafeUrl> = Vec::new();
        /// Token files, as `ISSUER=FILE`, for those of `role_issuers` that require a token to download their signing
        /// keys.
        role_issuer_tokens: Vec<String> = Vec::new();
        /// Audiences and applications whose tokens STS accepts besides `client_id`, like `sts.amazonaws.com`.
        audiences: Vec<String> = Vec::new();
        /// PEM file with a certificate authority to trust besides the system's.
        ca: Option<PathBuf> = None;
    }
    problems: |oidc| {
        let has_issuer = oidc.issuer.is_some();
        let checks = [
            (has_issuer && oidc.client_id.is_empty(), "`oidc.issuer` needs `oidc.client_id`"),
            (
                has_issuer && oidc.allowed_groups.is_empty(),
                "`oidc.issuer` needs `oidc.allowed_groups`: name them, or `*` for everybody whom the provider knows",
            ),
            (!oidc.role_issuers.is_empty() && oidc.audiences.is_empty(), "`oidc.role_issuers` needs `oidc.audiences`"),
            (
                oidc.role_issuers.iter().filter_map(|issuer| oidc.token_file_of(&issuer.0)).count() < oidc.role_issuer_tokens.len(),
                "each of `oidc.role_issuer_tokens` must be `ISSUER=FILE`, with one of `oidc.role_issuers`",
            ),
            (oidc.parameters.iter().any(|pair| !pair.contains('=')), "`oidc.parameters` must be like `prompt=consent`"),
            (oidc.check_interval < Duration::from_secs(1), "`oidc.check_interval` must be at least 1s"),
        ];
        checks.into_iter().filter(|(is_wrong, _)| *is_wrong).map(|(_, problem)| problem.into()).collect()
    }
}

impl OidcConfig {
    pub fn token_file_of(&self, issuer: &str) -> Option<PathBuf> {
        self.role_issuer_tokens.iter().find_map(|pair| pair.strip_prefix(issuer)?.strip_prefix('=')).map(PathBuf::from)
    }
}
