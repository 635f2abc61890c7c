//! The calls of IAM that change nothing.

use std::slice;

use http::StatusCode;
use onggi_cluster::metadata::account::iam::{
    BUILT_IN_POLICY, GROUP, IamUserRecord, ListIdentities, MANAGED_POLICY, ROLE,
};

use crate::iam::calls::{Call, Subject};
use crate::iam::responses::{Content, ListedIdentity};
use crate::iam::{IamFault, Result};
use onggi_services::{Principal, Services};

/// Maximum number of items on a page, as in AWS. Members and keys come in pages of this size unless the caller asks for
/// less, because earlier releases returned all of them at once.
const PAGE_MAX: usize = 1000;
/// The default number of users, groups, roles or policies on a page, as in AWS.
const PAGE_DEFAULT: usize = 100;

impl Call {
    pub(super) async fn read(&self, services: &Services, caller: &Principal) -> Result<Content> {
        let identity = &services.identity;
        let account = caller.user;
        if self.generic_action == "ListUsers" {
            return self.users(services, caller).await;
        }
        if self.action == "ListVirtualMFADevices" {
            return Ok(Content::EmptyList("VirtualMFADevices"));
        }
        if self.action == "ListEntitiesForPolicy" {
            return self.entities(services, caller).await;
        }
        if self.action == "GetAccessKeyLastUsed" {
            let user = self.owner_of_key(services, caller).await?;
            return Ok(Content::LastUsed(user));
        }
        let own_name = caller.iam_user().map_or(caller.name.as_str(), |user| user.name.as_str());
        let name = self.form.get("UserName").unwrap_or(own_name);
        if self.action == "ListAccessKeys" {
            return self.keys(services, caller, name).await;
        }
        if self.action == "GetUser" && name == caller.name && caller.iam_user().is_none() {
            return Ok(Content::Owner(caller.clone()));
        }
        let user = match self.subject {
            Subject::User => identity.iam_user(account, name).await?,
            _ => identity.iam_user(account, &self.subject(caller)?).await?,
        };
        let has_policy = |name: &str| match user.policy(name) {
            Some(_) => Ok(name.to_owned()),
            None => Err(IamFault::new(StatusCode::NOT_FOUND, "NoSuchEntity", "There is no such policy")),
        };
        Ok(match self.generic_action.as_str() {
            "GetUser" if self.subject == Subject::Group => {
                let members = identity.list_linked(account, &user.name, self.marker(), self.limit(PAGE_MAX)?).await?;
                Content::Group(caller.clone(), ListedIdentity { user, attachments: 0 }, members)
            }
            "GetUser" => {
                let attachments = self.attachments(services, caller, slice::from_ref(&user)).await?.pop().unwrap_or(0);
                Content::User(
                    caller.clone(),
                    ListedIdentity { user: identity.with_client_trust_policy(user).await?, attachments },
                )
            }
            "ListUserTags" => Content::Tags(user.tags),
            "ListGroupsForUser" | "ListAttachedUserPolicies" => {
                let subject = if self.generic_action == "ListGroupsForUser" { Subject::Group } else { Subject::Policy };
                let mut linked = identity.identities_named(account, user.links.clone()).await?;
                linked.retain(|other| Subject::from_kind(&other.kind) == subject);
                match subject {
                    Subject::Group => Content::groups(caller, linked),
                    _ => {
                        let built_in = user.links.iter().filter_map(|link| link.strip_prefix(BUILT_IN_POLICY));
                        Content::AttachedPolicies(caller.clone(), linked, built_in.map(str::to_owned).collect())
                    }
                }
            }
            "ListInstanceProfilesForUser" => Content::EmptyList("InstanceProfiles"),
            "ListSSHPublicKeys" => Content::EmptyList("SSHPublicKeys"),
            "ListMFADevices" => Content::EmptyList("MFADevices"),
            "ListSigningCertificates" => Content::EmptyList("Certificates"),
            "ListServiceSpecificCredentials" => Content::EmptyList("ServiceSpecificCredentials"),
            "GetLoginProfile" | "DeleteLoginProfile" => {
                return Err(IamFault::new(StatusCode::NOT_FOUND, "NoSuchEntity", "IAM users have no passwords"));
            }
            "ListUserPolicies" => Content::Policies(user.policies),
            "ListUserVersions" => Content::PolicyVersions(user),
            "GetUserVersion" => {
                let version = has_policy(self.required("VersionId")?)?;
                Content::PolicyVersion(user, version)
            }
            _ => {
                let policy = has_policy(self.required("PolicyName")?)?;
                Content::Policy(user, policy)
            }
        })
    }

    fn marker(&self) -> &str {
        self.form.get("Marker").unwrap_or("")
    }

    fn limit(&self, default_limit: usize) -> Result<usize> {
        match self.form.get("MaxItems").map(str::parse::<usize>) {
            None => Ok(default_limit),
            Some(Ok(limit @ 1..=PAGE_MAX)) => Ok(limit),
            Some(_) => Err(IamFault::invalid("MaxItems must be a number from 1 to 1000")),
        }
    }

    async fn users(&self, services: &Services, caller: &Principal) -> Result<Content> {
        let limit = self.limit(PAGE_DEFAULT)?;
        if self.form.get("Scope").is_some_and(|scope| scope != "Local") {
            return Err(IamFault::new(
                StatusCode::NOT_IMPLEMENTED,
                "NotImplemented",
                "Only the Scope Local is implemented",
            ));
        }
        let kind = match self.subject {
            Subject::User => "",
            Subject::Role => ROLE,
            Subject::Group => GROUP,
            Subject::Policy => MANAGED_POLICY,
        };
        let path_prefix = self.form.get("PathPrefix").unwrap_or("/").to_owned();
        let list = ListIdentities { kind, path_prefix, after: self.marker().to_owned(), limit };
        let page = services.identity.list_identities(caller.user, list).await?;
        let attachments = self.attachments(services, caller, &page.identities).await?;
        let mut users = Vec::with_capacity(page.identities.len());
        for (user, attachments) in page.identities.into_iter().zip(attachments) {
            users.push(ListedIdentity { user: services.identity.with_client_trust_policy(user).await?, attachments });
        }
        Ok(Content::Users { caller: caller.clone(), subject: self.subject, users, next: page.next })
    }

    /// Returns the number of identities that each of the `records` is attached to. Only responses about managed
    /// policies show this number, so it is 0 for other subjects.
    async fn attachments(
        &self,
        services: &Services,
        caller: &Principal,
        records: &[IamUserRecord],
    ) -> Result<Vec<usize>> {
        if self.subject != Subject::Policy {
            return Ok(vec![0; records.len()]);
        }
        let policies: Vec<String> = records.iter().map(|policy| policy.name.clone()).collect();
        Ok(services.identity.attachments(caller.user, policies).await?)
    }

    /// Lists the access keys of `name`, which is an IAM user or the account's owner.
    async fn keys(&self, services: &Services, caller: &Principal, name: &str) -> Result<Content> {
        let iam_user = (name != caller.name).then_some(name);
        let limit = self.limit(PAGE_MAX)?;
        if iam_user.is_some() {
            services.identity.iam_user(caller.user, name).await?;
        }
        let mut keys = services.identity.keys_of(caller.user, iam_user, self.marker(), limit + 1).await?;
        let next = (keys.len() > limit).then(|| keys[limit - 1].access_key.clone());
        keys.truncate(limit);
        Ok(Content::Keys { user: name.to_owned(), keys, next })
    }

    /// Lists the users, groups and roles that a managed policy is attached to.
    async fn entities(&self, services: &Services, caller: &Principal) -> Result<Content> {
        let policy = self.subject(caller)?;
        let entity_filter = self.form.get("EntityFilter");
        if !policy.starts_with(BUILT_IN_POLICY) {
            services.identity.iam_user(caller.user, &policy).await?;
        }
        let is_wanted = |other: &IamUserRecord| {
            entity_filter.is_none_or(|entity_filter| entity_filter == format!("{:?}", Subject::from_kind(&other.kind)))
        };
        let mut linked =
            services.identity.list_linked(caller.user, &policy, self.marker(), self.limit(PAGE_MAX)?).await?;
        linked.identities.retain(is_wanted);
        Ok(Content::Entities(linked))
    }
}
