//! Pins record the ids that the IAM users, roles and teams in a bucket policy or trust policy had when the policy was
//! set. An identity that is later created with the same name has another id, and so inherits nothing.
//!
//! The stored form of a policy is the document, a NUL, and one line `ARN ID` for each pin. Valid JSON never contains a
//! NUL.

use onggi_cluster::id::UserId;
use onggi_cluster::metadata::account::iam::{self, IamUserRecord, ROLE, Term};
use onggi_cluster::metadata::account::{query, team};
use onggi_cluster::metadata::names::check_team_name;
use onggi_cluster::metadata::view::MetadataView;
use serde_json::Value;

use crate::access::policy::PolicyFault;
use crate::access::policy::translation::values;
use crate::access::principal::{identity_arn, parse_account_id};
use crate::accounts::teams;

/// The prefix of a team's ARN. The team's name follows, and may contain spaces. Teams belong to no account.
pub const TEAM_ARN: &str = "arn:aws:iam:::team/";

pub struct PinnedPolicy<'a> {
    pub document: &'a str,
    pins: &'a str,
}

impl<'a> PinnedPolicy<'a> {
    pub fn from_stored(stored: &'a str) -> Self {
        let (document, pins) = stored.split_once('\0').unwrap_or((stored, ""));
        Self { document, pins }
    }

    /// Wraps a document that a client sent, which has no pins.
    pub fn without_pins(document: &'a str) -> Self {
        Self { document, pins: "" }
    }

    fn pins(&self) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.pins.lines().filter_map(|line| line.rsplit_once(' '))
    }

    pub fn has_pins(&self) -> bool {
        !self.pins.is_empty()
    }

    pub fn id_of(&self, arn: &str) -> Option<&'a str> {
        self.pins().find(|(pinned, _)| *pinned == arn).map(|(_, id)| id)
    }

    /// Returns the stored form with one more pin, if the document names the ARN and has no pin for it.
    pub fn with_pin(&self, arn: &str, id: &str) -> Option<String> {
        let is_wanted = self.id_of(arn).is_none() && principals_of(self.document).iter().any(|named| named == arn);
        is_wanted.then(|| format!("{}\0{}{arn} {id}\n", self.document, self.pins))
    }

    /// Returns the document to show to a client. As on AWS, a deleted identity is shown by its id, so that tools notice
    /// that the policy has to be set again.
    pub fn to_client_document(&self, view: &dyn MetadataView) -> onggi_cluster::Result<String> {
        let mut changed = Vec::new();
        for (arn, id) in self.pins() {
            if arn.starts_with(TEAM_ARN) && team::team(view, UserId(id.parse().unwrap_or(0)))?.is_none() {
                // No team can have this name.
                changed.push((arn, format!("{TEAM_ARN}#{id}")));
            }
            let Some((account, name)) = stored_name(arn) else { continue };
            let has_pinned_id = |identity: &IamUserRecord| identity.id == id;
            let identity = match iam::iam_user(view, account, &name)?.filter(has_pinned_id) {
                None => match iam::find(view, account, Term::Id(id), "", 1)?.pop() {
                    Some(renamed) => iam::iam_user(view, account, &renamed)?,
                    None => None,
                },
                found => found,
            };
            let current_arn = identity.map_or(id.to_owned(), |identity| identity_arn(account, &identity));
            changed.extend((current_arn != arn).then_some((arn, current_arn)));
        }
        if changed.is_empty() {
            return Ok(self.document.to_owned());
        }
        let Ok(mut policy) = serde_json::from_str::<Value>(self.document) else { return Ok(self.document.to_owned()) };
        for_each_principal(&mut policy, |text| {
            if let Some((_, current_arn)) = changed.iter().find(|(arn, _)| arn == text) {
                text.clone_from(current_arn);
            }
        });
        Ok(policy.to_string())
    }
}

/// Returns the stored form of a new document. It is refused if it names an IAM user, role or team that does not exist.
pub fn pin(view: &dyn MetadataView, document: &str) -> onggi_cluster::Result<Result<String, PolicyFault>> {
    if document.contains('\0') {
        return Ok(Err(PolicyFault::malformed("Policies must be valid JSON: this one has NUL bytes, as UTF-16 has")));
    }
    let mut pins = String::new();
    for arn in principals_of(document) {
        if let Some(name) = arn.strip_prefix(TEAM_ARN) {
            // The name is validated, because another spelling of it could contain a line break.
            match teams::find(view, name)? {
                Some(team) if check_team_name(name).is_ok() => pins += &format!("{arn} {}\n", team.id.0),
                _ => return Ok(Err(PolicyFault::NoSuchTeam)),
            }
        }
        let Some((account, name)) = stored_name(&arn) else { continue };
        if query::user(view, account)?.is_some_and(|owner| owner.name == name) {
            continue;
        }
        match iam::iam_user(view, account, &name)? {
            Some(identity) if identity_arn(account, &identity) == arn => pins += &format!("{arn} {}\n", identity.id),
            _ => return Ok(Err(PolicyFault::malformed("Invalid principal in policy"))),
        }
    }
    Ok(Ok(if pins.is_empty() { document.to_owned() } else { format!("{document}\0{pins}") }))
}

/// Returns the account and the stored name of the user or role with this ARN.
fn stored_name(arn: &str) -> Option<(UserId, String)> {
    let (account, resource) = arn.strip_prefix("arn:aws:iam::")?.split_once(':')?;
    let prefix = match resource.split_once('/')?.0 {
        "user" => "",
        "role" => ROLE,
        _ => return None,
    };
    Some((parse_account_id(account)?, format!("{prefix}{}", resource.rsplit('/').next()?)))
}

fn principals_of(document: &str) -> Vec<String> {
    let mut named = Vec::new();
    for_each_principal(&mut serde_json::from_str(document).unwrap_or_default(), |text| named.push(text.clone()));
    named.sort_unstable();
    named.dedup();
    named
}

fn for_each_principal(policy: &mut Value, mut visit: impl FnMut(&mut String)) {
    for statement in values(policy.get_mut("Statement")) {
        for element in ["Principal", "NotPrincipal"] {
            for named in values(statement.get_mut(element).and_then(|principal| principal.get_mut("AWS"))) {
                if let Value::String(text) = named {
                    visit(text);
                }
            }
        }
    }
}
