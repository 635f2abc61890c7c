//! Audit details: what the audit log shows of the body of each admin request (docs/operate/monitor.md).
//! Invariant: every field of every request is listed here, as shown or as secret. A new request or field does not compile
//! until it is. The log says only that a secret field was set.

use http::Uri;
use onggi_observability::access;
use serde_json::{Value, json};

use crate::message::ldap::{CheckLdap, LinkLdap};
use crate::message::lost::DeclareLost;
use crate::message::mail::{Addressee, Invite};
use crate::message::second_factor::RequireFactor;
use crate::message::space::{CreateSpace, SpaceMember, UpdateSpace};
use crate::message::{
    AddNotificationTarget, AddRegion, AddTeamMember, ApplySetup, ChangeMasterKey, CompareOutbox, CreateBucket,
    CreateEncryptionKey, CreateKey, CreateRegionToken, CreateTeam, CreateToken, CreateUser, HandOver, SendAgain,
    SetRateLimit, SplitGroup, UpdateBucket, UpdateEncryptionKey, UpdateKey, UpdateNode, UpdateRegion, UpdateUser,
};

const REDACTED: &str = "(redacted)";

/// The body of a request.
pub trait Audited {
    /// Adds the fields to the `details` of the request's entry.
    fn add_details(&self);
}

macro_rules! audited {
    ($($message:ident { $($shown:ident)* $(; secret $($secret:ident)+)? })*) => {$(
        impl Audited for $message {
            fn add_details(&self) {
                let Self { $($shown,)* $($($secret,)+)? } = self;
                $(access::add_detail(stringify!($shown), json!($shown));)*
                $($(access::add_detail(stringify!($secret), redacted(&json!($secret)));)+)?
            }
        }
    )*};
}

audited! {
    AddTeamMember { user }
    Addressee { address }
    ApplySetup { dry_run; secret text values }
    ChangeMasterKey { ; secret key }
    CheckLdap { user }
    CreateBucket { name owner location object_lock }
    CreateEncryptionKey { name user vault_key }
    CreateKey { description buckets prefix read_only policy expires_ms iam_user; secret existing }
    CreateRegionToken { lifetime_seconds }
    CreateSpace { name quota_bytes }
    CreateTeam { name }
    CreateToken { lifetime_seconds zone }
    CreateUser { name admin quota_bytes; secret password }
    DeclareLost { nodes at_node after_blob }
    HandOver { to }
    Invite { address name admin quota_bytes language }
    LinkLdap { user name }
    RequireFactor { required }
    SendAgain { region }
    SetRateLimit { kind name requests_per_second bytes_per_second }
    SpaceMember { name team role }
    SplitGroup { at at_bucket by }
    UpdateBucket { quota_bytes }
    UpdateEncryptionKey { enabled }
    UpdateKey { enabled }
    UpdateNode { zone weight state whole_host }
    UpdateRegion { paused bytes_per_second remove_limit accounts }
    UpdateSpace { quota_bytes }
    UpdateUser { enabled quota_bytes remove_quota; secret password }
}

impl Audited for AddNotificationTarget {
    fn add_details(&self) {
        let Self { name, url, token } = self;
        access::add_detail("name", name.as_str());
        access::add_detail("host", host(url));
        access::add_detail("token", redacted(&json!(token)));
    }
}

impl Audited for AddRegion {
    fn add_details(&self) {
        let Self { name, urls, token, own_name, reachable_at } = self;
        let hosts = |urls: &[String]| urls.iter().map(|url| host(url)).collect::<Value>();
        access::add_detail("name", name.as_str());
        access::add_detail("hosts", hosts(urls));
        access::add_detail("token", redacted(&json!(token)));
        access::add_detail("own_name", own_name.as_deref());
        access::add_detail("own_hosts", hosts(reachable_at));
    }
}

/// A comparison changes nothing.
impl Audited for CompareOutbox {
    fn add_details(&self) {}
}

/// A restore asks which of these blobs are missing, which changes nothing.
impl Audited for Vec<String> {
    fn add_details(&self) {}
}

fn redacted(secret: &Value) -> Option<&'static str> {
    if secret.is_null() { None } else { Some(REDACTED) }
}

/// The other parts of a URL may hold a password or a token.
fn host(url: &str) -> Option<String> {
    Some(url.parse::<Uri>().ok()?.host()?.to_owned())
}
