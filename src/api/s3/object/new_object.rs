//! Authorization of a new object. It is the same for every kind of write: a PUT, a form, a copy, or the start of
//! a multipart upload.

use http::HeaderMap;
use onggi_cluster::metadata::acl::Acl;
use onggi_cluster::metadata::object::Pairs;
use onggi_cluster::metadata::object::command::{VersionSelector, WriteCondition};
use onggi_cluster::metadata::object::lock::ObjectLock;

use crate::bucket::{acl, encryption};
use crate::error::Result;
use crate::{authorize, condition_keys, headers};
use onggi_services::access::authorization::RestrictedCaller;
use onggi_services::access::policy::{Action, Facts};
use onggi_services::objects::PutOptions;
use onggi_services::objects::encryption::Encryption;
use onggi_services::objects::multipart::CreateOptions;
use onggi_services::{ObjectTarget, Principal, Services};

/// What a write stores besides the data. The object's key is the key for which the request was admitted.
pub struct NewObject<'a> {
    pub tags: &'a Pairs,
    pub lock: ObjectLock,
    /// The write condition. It is `None` for the start of a multipart upload, because the condition comes with the
    /// completion.
    pub condition: Option<&'a WriteCondition>,
    pub encryption: &'a Encryption,
    pub redirect: Option<&'a str>,
    /// Further condition keys, which only a copy has.
    pub facts: Facts,
}

impl<'a> NewObject<'a> {
    pub fn for_put(options: &'a PutOptions) -> Self {
        let PutOptions { tags, lock, condition, encryption, headers, .. } = options;
        let redirect = headers.website_redirect_location.as_deref();
        Self { tags, lock: *lock, condition: Some(condition), encryption, redirect, facts: Facts::default() }
    }

    pub fn for_upload(options: &'a CreateOptions) -> Self {
        let CreateOptions { tags, lock, encryption, headers, .. } = options;
        let redirect = headers.website_redirect_location.as_deref();
        Self { tags, lock: *lock, condition: None, encryption, redirect, facts: Facts::default() }
    }

    /// Authorizes all accesses of the write, and returns the ACL of the object. The ACL and the storage class are read
    /// from `headers`. If `restricted` is set, `principal` is the owner of the bucket.
    pub async fn admit(
        self,
        services: &Services,
        (principal, restricted): (&mut Principal, Option<&RestrictedCaller>),
        target: &ObjectTarget,
        headers: &HeaderMap,
    ) -> Result<Option<Acl>> {
        match restricted {
            None => acl::for_own_object(services, principal, target, headers).await,
            // Boxed, because this future is large and would enlarge that of every write.
            Some(restricted) => Box::pin(self.admit_restricted(services, principal, restricted, headers)).await,
        }
    }

    async fn admit_restricted(
        mut self,
        services: &Services,
        principal: &mut Principal,
        restricted: &RestrictedCaller,
        headers: &HeaderMap,
    ) -> Result<Option<Acl>> {
        let requested_acl = acl::from_headers(headers, &restricted.access)?;
        acl::add_facts(&mut self.facts, requested_acl.as_ref());
        let condition = self.condition.unwrap_or(&WriteCondition::None);
        condition_keys::add_write(&mut self.facts, self.condition.is_some(), condition);
        condition_keys::add_new_tags(&mut self.facts, self.tags);
        condition_keys::add_lock(&mut self.facts, self.lock);
        condition_keys::add_encryption(&mut self.facts, self.encryption, encryption::names_key(headers));
        if let Some(class) = headers::storage_class(headers)? {
            self.facts.add("s3:x-amz-storage-class", class.as_str());
        }
        if let Some(redirect) = self.redirect {
            self.facts.add("s3:x-amz-website-redirect-location", redirect);
        }
        let extra_actions = [
            (!self.tags.is_empty(), Action::PutObjectTagging),
            (self.lock.retention.is_some(), Action::PutObjectRetention),
            (self.lock.legal_hold.is_some(), Action::PutObjectLegalHold),
        ];
        let write = authorize::resolved_access(restricted, &self.facts)?;
        // The additional actions apply to the new object, which has no existing tags.
        let new_object_access = write.clone().with_existing_tags(&Pairs::new());
        let extra_actions = extra_actions
            .into_iter()
            .filter(|(is_needed, _)| *is_needed)
            .map(|(_, action)| new_object_access.with_action(action));
        authorize::authorize_resolved(services, (&mut *principal, restricted), write.clone(), extra_actions.collect())?;
        authorize::authorize_against_existing(
            services,
            (&*principal, Some(restricted)),
            (&write, VersionSelector::Latest),
            condition,
        )
        .await?;
        encryption::require_for_new(Some(restricted), self.encryption)?;
        acl::for_restricted_callers_object(services, restricted, &new_object_access, requested_acl).await
    }
}
