//! Applies a setup document: compares each entry with the cluster, and changes what differs.
//!
//! Invariants: a dry run comes first, so that a conflict with the cluster is found before anything changes. Every step
//! can be repeated, even by several nodes at once.

use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use futures::future::BoxFuture;
use onggi_cluster::id::UserId;
use onggi_cluster::metadata::account::AccessKeyRecord;
use onggi_cluster::metadata::account::iam::{
    BUILT_IN_POLICY, IamChange, IamKind, IamPolicy, KeyRights, MANAGED_POLICY, built_in_policy,
};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_services::accounts::identity::{ALL_RIGHTS, KeyEntry, NewIamUser, NewUser, ROOT_KEY};
use onggi_services::accounts::user_name;
use onggi_services::{CredentialCheck, Error, ErrorKind, Principal};

use crate::AdminApi;
use crate::setup::document::{DeclaredBroker, Document, IamUser, Key, User, Webhook};
use crate::setup::service_error_kind;

/// The name of the inline policy that the document manages for an IAM user.
const POLICY_NAME: &str = "setup";

/// How often a run is repeated after it conflicted with another node that was in the middle of a step.
const REPEATS_MAX: u32 = 5;
const REPEAT_PAUSE: Duration = Duration::from_millis(300);

pub struct Run<'a> {
    pub api: &'a AdminApi,
    pub document: &'a Document,
    admin: Option<&'a Principal>,
    is_dry: bool,
    changes: Vec<String>,
}

impl Document {
    /// Applies the document, or only checks it if `is_dry`. Returns the changes, one phrase each. `admin` is `None` at
    /// startup.
    #[inline(never)]
    pub fn apply<'a>(
        &'a self,
        api: &'a AdminApi,
        admin: Option<&'a Principal>,
        is_dry: bool,
    ) -> BoxFuture<'a, Result<Vec<String>>> {
        Box::pin(async move {
            let mut run = Run { api, document: self, admin, is_dry: true, changes: Vec::new() };
            run.apply_all().await?;
            if is_dry || run.changes.is_empty() {
                return Ok(run.changes);
            }
            run.is_dry = false;
            run.changes.clear();
            let mut repeats = 0;
            while let Err(error) = run.apply_all().await {
                if service_error_kind(&error) != Some(ErrorKind::Conflict) || repeats == REPEATS_MAX {
                    return Err(error);
                }
                repeats += 1;
                tokio::time::sleep(REPEAT_PAUSE).await;
            }
            run.changes.dedup();
            Ok(run.changes)
        })
    }
}

pub fn existing<T>(found: Result<T, Error>) -> Result<Option<T>, Error> {
    match found {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        found => found.map(Some),
    }
}

/// Treats "already exists" as success, because another node may have created the item first.
pub fn ignore_already_exists(outcome: Result<(), Error>) -> Result<(), Error> {
    match outcome {
        Err(Error::Refused(
            Refusal::UserExists
            | Refusal::TeamExists
            | Refusal::IamUserExists
            | Refusal::AccessKeyExists
            | Refusal::BucketOwnedByYou,
        )) => Ok(()),
        outcome => outcome,
    }
}

impl Run<'_> {
    /// Applies all entries. Buckets come late, because their policies may name the other entries.
    async fn apply_all(&mut self) -> Result<()> {
        let document = self.document;
        // Remotes come first, because a dry run does not test them.
        for remote in &document.remotes {
            Box::pin(remote.apply(self)).await.with_context(|| remote.location.clone())?;
        }
        for user in &document.users {
            Box::pin(self.user(user)).await.with_context(|| user.location.clone())?;
        }
        for team in &document.teams {
            Box::pin(team.apply(self)).await.with_context(|| team.location.clone())?;
        }
        for user in &document.iam_users {
            Box::pin(self.iam_user(user)).await.with_context(|| user.location.clone())?;
        }
        for key in &document.keys {
            Box::pin(self.key(key)).await.with_context(|| key.location.clone())?;
        }
        for webhook in &document.webhooks {
            Box::pin(self.webhook(webhook)).await.with_context(|| webhook.location.clone())?;
        }
        for declared in &document.brokers {
            Box::pin(self.broker(declared)).await.with_context(|| declared.location.clone())?;
        }
        for tier in &document.tiers {
            Box::pin(tier.apply(self)).await.with_context(|| tier.location.clone())?;
        }
        for bucket in &document.buckets {
            Box::pin(bucket.apply(self)).await.with_context(|| bucket.location.clone())?;
        }
        for mirror in &document.mirrors {
            Box::pin(mirror.apply(self)).await.with_context(|| mirror.location.clone())?;
        }
        Ok(())
    }

    /// Records a change, and returns whether to make it, which is false in a dry run.
    pub fn record_change(&mut self, change: String) -> bool {
        if !self.is_dry {
            let user = self.admin.map_or("", |admin| admin.name.as_str());
            tracing::info!(target: "onggi::audit", user, action = change.as_str(), "applying the setup");
        }
        self.changes.push(change);
        !self.is_dry
    }

    /// Returns the checks of the admin's credential. There is none at startup.
    pub fn credential_check(&self) -> CredentialCheck {
        match self.admin {
            Some(admin) => admin.credential_check.clone(),
            None => CredentialCheck::none(),
        }
    }

    pub fn is_at_startup(&self) -> bool {
        self.admin.is_none()
    }

    /// Returns whether this is a dry run, and the document declares the remote.
    pub fn will_add_remote(&self, name: &str) -> bool {
        self.is_dry && self.document.remotes.iter().any(|remote| remote.name == name)
    }

    pub fn declares_user(&self, name: &str) -> bool {
        self.document.users.iter().any(|user| user_name::is_same(&user.name, name))
    }

    /// Returns the principal of the user `name`. In a dry run, returns `None` if the document would create that user.
    pub async fn owner(&self, name: &str) -> Result<Option<Principal>> {
        let is_declared = self.declares_user(name);
        match existing(self.api.services.identity.user_by_name(name).await)? {
            Some(user) => Ok(Some(Principal::new(user, self.credential_check()))),
            None if self.is_dry && is_declared => Ok(None),
            None => bail!("the owner is not a user: declare it in [users.{name}]"),
        }
    }

    async fn user(&mut self, user: &User) -> Result<()> {
        let api = self.api;
        let name = &user.name;
        let identity = &api.services.identity;
        let accounts = &api.services.accounts;
        if existing(identity.user_by_name(name).await)?.is_none() {
            if !self.record_change(format!("create user {name}")) {
                return Ok(());
            }
            let new = NewUser {
                name: name.clone(),
                admin: user.admin == Some(true),
                quota_bytes: user.quota_bytes.flatten(),
            };
            ignore_already_exists(identity.create_user(new).await.map(drop))?;
        }
        let record = identity.user_by_name(name).await?;
        ensure!(user.admin.is_none_or(|admin| admin == record.admin), "`admin` cannot be changed once the user exists");
        if let Some(bytes) = user.quota_bytes
            && bytes != record.quota_bytes
            && self.record_change(format!("set the quota of user {name}"))
        {
            identity.set_quota(record.id, bytes).await?;
        }
        if let Some(password) = &user.password
            && !accounts.is_directory_user(record.id).await?
            && !accounts.is_password_of(record.id, password.clone()).await?
            && self.record_change(format!("set the password of user {name}"))
        {
            // If several nodes do this at once, only one of them sets the first password, so that no node ends a user's
            // session.
            accounts.set_first_password(record.id, password.clone()).await?;
            if !accounts.is_password_of(record.id, password.clone()).await? {
                accounts.set_password(record.id, &record.name, password.clone()).await?;
            }
        }
        Ok(())
    }

    async fn has_identity(&self, account: Option<UserId>, name: &str) -> Result<bool> {
        let Some(account) = account else { return Ok(false) };
        Ok(existing(self.api.services.identity.iam_user(account, name).await)?.is_some())
    }

    async fn iam_user(&mut self, user: &IamUser) -> Result<()> {
        let api = self.api;
        let name = &user.name;
        let identity = &api.services.identity;
        let account = self.owner(&user.owner).await?.map(|owner| owner.user);
        let mut links = Vec::new();
        for policy in &user.attach {
            let is_built_in = built_in_policy(policy).is_some();
            let link = format!("{}{policy}", if is_built_in { BUILT_IN_POLICY } else { MANAGED_POLICY });
            ensure!(is_built_in || self.has_identity(account, &link).await?, "there is no policy {policy} to attach");
            links.push(link);
        }
        let is_new = !self.has_identity(account, name).await?;
        if is_new && !self.record_change(format!("create IAM user {name}")) {
            return Ok(());
        }
        let account = account.context("the owner does not exist")?;
        if is_new {
            let new = NewIamUser {
                name: name.clone(),
                path: "/".to_owned(),
                tags: Vec::new(),
                description: String::new(),
                kind: IamKind::User,
                policies: Vec::new(),
            };
            ignore_already_exists(identity.create_iam_user(account, new).await.map(drop))?;
        }
        let record = identity.iam_user(account, name).await?;
        if let Some(document) = &user.policy
            && record.policy(POLICY_NAME).is_none_or(|current| current.document != *document)
            && self.record_change(format!("set the policy of IAM user {name}"))
        {
            let policy = IamPolicy { name: POLICY_NAME.to_owned(), document: document.clone() };
            identity.change_iam_user(account, name, IamChange::PutPolicy(policy)).await?;
        }
        for target in links {
            if !record.links.contains(&target) && self.record_change(format!("attach {target} to IAM user {name}")) {
                identity.change_iam_user(account, name, IamChange::Link { to: target }).await?;
            }
        }
        Ok(())
    }

    async fn key(&mut self, key: &Key) -> Result<()> {
        let api = self.api;
        let name = &key.pair.access_key;
        let identity = &api.services.identity;
        let account = self.owner(&key.owner).await?.map(|owner| owner.user);
        if let Some(Some(rights)) = &key.rights
            && let Some(user) = rights.iam_user()
        {
            let users = &self.document.iam_users;
            let is_declared = users.iter().any(|declared_user| {
                declared_user.name == user && user_name::is_same(&declared_user.owner, &key.owner)
            });
            let exists = is_declared || (!user.contains('/') && self.has_identity(account, user).await?);
            ensure!(exists, "the owner has no IAM user {user}: declare it in [iam_users.{user}]");
        }
        if existing(identity.access_key(name).await)?.is_none() {
            if !self.record_change(format!("create access key {name}")) {
                return Ok(());
            }
            let account = account.context("the owner does not exist")?;
            let description = key.description.as_deref().unwrap_or("");
            ignore_already_exists(
                identity.add_key(account, &key.pair, description, key.terms(None), self.admin).await,
            )?;
        }
        let current = identity.access_key(name).await?;
        ensure!(Some(current.key.user) == account, "the access key belongs to another user");
        let terms = key.terms(Some(&current));
        let KeyEntry { key: record, rights, expires_ms, .. } = current;
        let secret = (!identity.has_secret(&record, &key.pair.secret)).then(|| key.pair.secret.clone());
        let description = key.description.clone().unwrap_or_else(|| record.description.clone());
        if secret.is_none() && terms == (rights, expires_ms) && description == record.description {
            return Ok(());
        }
        // The node's own files or variables hold root's first key, and may set it again at each start.
        ensure!(
            record.user != UserId::ROOT || record.description != ROOT_KEY,
            "root's first key cannot be changed here"
        );
        if self.record_change(format!("change access key {name}")) {
            identity.replace_key(AccessKeyRecord { description, ..record }, secret, terms).await?;
        }
        Ok(())
    }

    async fn broker(&mut self, declared: &DeclaredBroker) -> Result<()> {
        let api = self.api;
        let DeclaredBroker { name, broker, .. } = declared;
        let notifications = &api.services.notifications;
        api.webhooks.check_broker(broker).await.map_err(|error| anyhow!(error.to_string()))?;
        if !notifications.has_broker(name, broker).await? && self.record_change(format!("set broker {name}")) {
            notifications.set_broker(name, broker).await?;
        }
        Ok(())
    }

    async fn webhook(&mut self, webhook: &Webhook) -> Result<()> {
        let api = self.api;
        let name = &webhook.name;
        let url = webhook.url.expose();
        let notifications = &api.services.notifications;
        ensure!(!url.is_empty(), "`url` is empty");
        // The URL is removed from the message, because it may contain a secret.
        api.webhooks.check(url).await.map_err(|error| anyhow!(error.to_string().replace(url, "the URL")))?;
        let token = webhook.token.as_ref().map(|token| token.expose().as_bytes().to_vec());
        let is_same = notifications.targets().await?.iter().any(|target| {
            target.name == *name && target.url == url && notifications.token(target).is_ok_and(|known| known == token)
        });
        if !is_same && self.record_change(format!("set webhook {name}")) {
            notifications.set_target(name.clone(), url.to_owned(), webhook.token.as_ref()).await?;
        }
        Ok(())
    }
}

impl Key {
    /// Returns the key's rights and its expiry. `current` is the key as it exists now. Limits that the document leaves
    /// out are kept, so that no key gains rights by omission.
    fn terms(&self, current: Option<&KeyEntry>) -> (Option<KeyRights>, Option<u64>) {
        let expires_ms = self.expires_ms.unwrap_or_else(|| current?.expires_ms);
        let rights = match (self.rights.clone(), current.and_then(|current| current.rights.clone())) {
            (Some(Some(KeyRights::IamUser(name))), Some(rights)) if rights.iam_user() == Some(name.as_str()) => {
                Some(rights)
            }
            (Some(None), Some(KeyRights::IamUser(name) | KeyRights::IamUserWithin { name, .. })) => {
                Some(KeyRights::IamUser(name))
            }
            (
                Some(Some(KeyRights::Policy(policy))),
                Some(KeyRights::IamUser(name) | KeyRights::IamUserWithin { name, .. }),
            ) => Some(KeyRights::IamUserWithin { name, policy }),
            (declared, rights) => declared.unwrap_or(rights),
        };
        (rights.or_else(|| expires_ms.map(|_| KeyRights::Policy(ALL_RIGHTS.to_owned()))), expires_ms)
    }
}
