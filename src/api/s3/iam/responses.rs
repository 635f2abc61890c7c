//! XML responses of the IAM and STS calls.
//! Invariant: documents of policies are percent-encoded, as in AWS.

use onggi_cluster::metadata::account::AccessKeyRecord;
use onggi_cluster::metadata::account::iam::{IamKind, IamPolicy, IamUserRecord, IdentityPage};
use onggi_cluster::metadata::object::Pairs;
use onggi_formats::http::timestamp::iso_8601;
use onggi_formats::http::xml_writer::XmlWriter;
use onggi_formats::percent;
use onggi_services::accounts::identity::TemporaryCredentials;
use onggi_services::accounts::single_sign_on::WebIdentity;
use onggi_services::{Principal, Secret, account_id, iam_arn, identity_arn};

use crate::iam::calls::{SESSION_SECONDS, Subject};

/// An IAM user, group, role or managed policy.
pub struct ListedIdentity {
    pub user: IamUserRecord,
    /// The number of identities that a managed policy is attached to.
    pub attachments: usize,
}

/// The result of a call.
pub enum Content {
    Session(TemporaryCredentials),
    RoleSession {
        credentials: TemporaryCredentials,
        arn: String,
        id: String,
        web_identity: Option<WebIdentity>,
    },
    FederatedSession {
        credentials: TemporaryCredentials,
        arn: String,
        id: String,
        /// The size of the session policy, as a percentage of its limit.
        packed_percent: usize,
    },
    CallerIdentity(Principal),
    Owner(Principal),
    User(Principal, ListedIdentity),
    /// A group and its members.
    Group(Principal, ListedIdentity, IdentityPage),
    Users {
        caller: Principal,
        subject: Subject,
        users: Vec<ListedIdentity>,
        /// The marker for the next page, if there is one.
        next: Option<String>,
    },
    Tags(Pairs),
    /// A user, group or role, and the name of one of its inline policies.
    Policy(IamUserRecord, String),
    Policies(Vec<IamPolicy>),
    /// Managed policies, and the names of built-in ones.
    AttachedPolicies(Principal, Vec<IamUserRecord>, Vec<String>),
    /// A managed policy, and the name of one of its versions.
    PolicyVersion(IamUserRecord, String),
    PolicyVersions(IamUserRecord),
    NewKey {
        user: String,
        access_key: String,
        secret: Secret,
        created_ms: u64,
    },
    Keys {
        user: String,
        keys: Vec<AccessKeyRecord>,
        next: Option<String>,
    },
    LastUsed(String),
    /// A list that is always empty, because Onggi has no resources of that kind. The field is the name of the XML
    /// element.
    EmptyList(&'static str),
    /// The users, groups and roles that a managed policy is attached to.
    Entities(IdentityPage),
    Empty,
}

impl Content {
    pub fn groups(caller: &Principal, groups: Vec<IamUserRecord>) -> Self {
        let users = groups.into_iter().map(|user| ListedIdentity { user, attachments: 0 }).collect();
        Self::Users { caller: caller.clone(), subject: Subject::Group, users, next: None }
    }

    pub fn write(self, xml: &mut XmlWriter) {
        match self {
            Self::CallerIdentity(caller) => {
                xml.text("Arn", &caller.arn());
                xml.text("UserId", &caller.unique_id());
                xml.text("Account", &account_id(caller.user));
            }
            Self::Owner(caller) => xml.nest("User", |xml| {
                xml.text("Path", "/");
                xml.text("UserName", &caller.name);
                xml.text("UserId", &account_id(caller.user));
                xml.text("Arn", &caller.arn());
            }),
            Self::User(caller, user) => {
                xml.nest(element_prefix(&user.user.kind), |xml| write_user(xml, &caller, &user));
            }
            Self::Group(caller, group, page) => {
                xml.nest("Group", |xml| write_user(xml, &caller, &group));
                let users: Vec<_> =
                    page.identities.into_iter().map(|user| ListedIdentity { user, attachments: 0 }).collect();
                members(xml, "Users", &users, |xml, user| write_user(xml, &caller, user));
                write_pagination(xml, page.next.as_deref());
            }
            Self::Session(credentials) => write_credentials(xml, &credentials),
            Self::FederatedSession { credentials, arn, id, packed_percent } => {
                write_credentials(xml, &credentials);
                xml.nest("FederatedUser", |xml| {
                    xml.text("FederatedUserId", &id);
                    xml.text("Arn", &arn);
                });
                xml.number("PackedPolicySize", packed_percent);
            }
            Self::RoleSession { credentials, arn, id, web_identity } => {
                if let Some(web_identity) = web_identity {
                    xml.text("SubjectFromWebIdentityToken", web_identity.claims.subject());
                    xml.text("Provider", &web_identity.issuer);
                    xml.text("Audience", &web_identity.audience);
                }
                write_credentials(xml, &credentials);
                xml.nest("AssumedRoleUser", |xml| {
                    xml.text("AssumedRoleId", &id);
                    xml.text("Arn", &arn);
                });
            }
            Self::Users { caller, subject, users, next } => {
                let name = match subject {
                    Subject::User => "Users",
                    Subject::Role => "Roles",
                    Subject::Group => "Groups",
                    Subject::Policy => "Policies",
                };
                members(xml, name, &users, |xml, user| write_user(xml, &caller, user));
                write_pagination(xml, next.as_deref());
            }
            Self::Tags(tags) => {
                members(xml, "Tags", &tags, write_tag);
                xml.number("IsTruncated", false);
            }
            Self::Policy(user, name) => {
                xml.text(&format!("{}Name", element_prefix(&user.kind)), user.shown_name());
                xml.text("PolicyName", &name);
                xml.text_if("PolicyDocument", document(&user, &name).as_deref());
            }
            Self::AttachedPolicies(caller, policies, built_in) => {
                let managed = policies.iter().map(|policy| {
                    let name = policy.shown_name();
                    (name.to_owned(), iam_arn(caller.user, "policy", &policy.path, name))
                });
                let built_in = built_in.iter().map(|name| (name.clone(), format!("arn:aws:iam::aws:policy/{name}")));
                members(xml, "AttachedPolicies", &managed.chain(built_in).collect::<Vec<_>>(), |xml, (name, arn)| {
                    xml.text("PolicyName", name);
                    xml.text("PolicyArn", arn);
                });
                xml.number("IsTruncated", false);
            }
            Self::PolicyVersion(policy, name) => xml.nest("PolicyVersion", |xml| {
                xml.text_if("Document", document(&policy, &name).as_deref());
                write_version(xml, &policy.kind, &name);
            }),
            Self::PolicyVersions(policy) => {
                members(xml, "Versions", &policy.policies, |xml, version| {
                    write_version(xml, &policy.kind, &version.name)
                });
                xml.number("IsTruncated", false);
            }
            Self::Policies(policies) => {
                xml.nest("PolicyNames", |xml| policies.iter().for_each(|policy| xml.text("member", &policy.name)));
                xml.number("IsTruncated", false);
            }
            Self::NewKey { user, access_key, secret, created_ms } => xml.nest("AccessKey", |xml| {
                xml.text("UserName", &user);
                xml.text("AccessKeyId", &access_key);
                xml.text("Status", "Active");
                xml.text("SecretAccessKey", secret.expose());
                xml.text("CreateDate", &iso_8601(created_ms));
            }),
            Self::Keys { user, keys, next } => {
                members(xml, "AccessKeyMetadata", &keys, |xml, key| {
                    xml.text("UserName", &user);
                    xml.text("AccessKeyId", &key.access_key);
                    xml.text("Status", if key.enabled { "Active" } else { "Inactive" });
                    xml.text("CreateDate", &iso_8601(key.created_ms));
                });
                write_pagination(xml, next.as_deref());
            }
            // The time of the last use is not recorded. AWS also answers "N/A" when it has no data.
            Self::LastUsed(user) => {
                xml.text("UserName", &user);
                xml.nest("AccessKeyLastUsed", |xml| {
                    xml.text("ServiceName", "N/A");
                    xml.text("Region", "N/A");
                });
            }
            Self::Empty => {}
            Self::Entities(page) => {
                for kind in ["User", "Group", "Role"] {
                    let of_kind: Vec<_> =
                        page.identities.iter().filter(|entity| element_prefix(&entity.kind) == kind).collect();
                    members(xml, &format!("Policy{kind}s"), &of_kind, |xml, entity| {
                        xml.text(&format!("{kind}Name"), entity.shown_name());
                        xml.text(&format!("{kind}Id"), &entity.id);
                    });
                }
                write_pagination(xml, page.next.as_deref());
            }
            Self::EmptyList(list) => {
                xml.nest(list, |_| ());
                xml.number("IsTruncated", false);
            }
        }
    }
}

fn members<T>(xml: &mut XmlWriter, name: &str, items: &[T], write: impl Fn(&mut XmlWriter, &T)) {
    xml.nest(name, |xml| items.iter().for_each(|item| xml.nest("member", |xml| write(xml, item))));
}

fn write_pagination(xml: &mut XmlWriter, marker: Option<&str>) {
    xml.number("IsTruncated", marker.is_some());
    xml.text_if("Marker", marker);
}

fn write_tag(xml: &mut XmlWriter, (key, value): &(String, String)) {
    xml.text("Key", key);
    xml.text("Value", value);
}

fn write_credentials(xml: &mut XmlWriter, credentials: &TemporaryCredentials) {
    xml.nest("Credentials", |xml| {
        xml.text("AccessKeyId", &credentials.key.access_key);
        xml.text("SecretAccessKey", credentials.key.secret.expose());
        xml.text("SessionToken", &credentials.token);
        xml.text("Expiration", &iso_8601(credentials.expires_ms));
    });
}

/// Returns the prefix of the XML element names for this kind of identity, such as `Role` in `RoleName`.
fn element_prefix(kind: &IamKind) -> &'static str {
    match kind {
        IamKind::User => "User",
        IamKind::Role { .. } => "Role",
        IamKind::Group => "Group",
        IamKind::ManagedPolicy { .. } => "Policy",
    }
}

fn document(user: &IamUserRecord, policy: &str) -> Option<String> {
    user.policy(policy).map(|policy| percent::segment(&policy.document).to_string())
}

fn write_version(xml: &mut XmlWriter, kind: &IamKind, name: &str) {
    xml.text("VersionId", name);
    xml.number("IsDefaultVersion", matches!(kind, IamKind::ManagedPolicy { version } if version == name));
}

fn write_user(xml: &mut XmlWriter, caller: &Principal, ListedIdentity { user, attachments }: &ListedIdentity) {
    let name = user.shown_name();
    let kind = element_prefix(&user.kind);
    let arn = identity_arn(caller.user, user);
    xml.text("Path", &user.path);
    xml.text(&format!("{kind}Name"), name);
    xml.text(&format!("{kind}Id"), &user.id);
    xml.text("Arn", &arn);
    xml.text("CreateDate", &iso_8601(user.created_ms));
    match &user.kind {
        IamKind::User | IamKind::Group => {}
        IamKind::Role { trust } => {
            xml.text("AssumeRolePolicyDocument", &percent::segment(trust).to_string());
            xml.text("Description", &user.description);
            xml.number("MaxSessionDuration", user.session_s.unwrap_or(SESSION_SECONDS));
        }
        IamKind::ManagedPolicy { version } => {
            xml.text("DefaultVersionId", version);
            xml.number("AttachmentCount", attachments);
            xml.number("IsAttachable", true);
            xml.text("Description", &user.description);
        }
    }
    if !user.tags.is_empty() {
        members(xml, "Tags", &user.tags, write_tag);
    }
}
