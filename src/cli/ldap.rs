//! `onggi admin ldap`: tests the directory's servers, and shows what it says about a person.

use anyhow::{Result, bail, ensure};
use clap::Subcommand;

use onggi_admin::message::ldap::{CheckLdap, CheckedLdap, LdapAccess, LdapPerson};
use onggi_client::https::AdminClient;
use onggi_client::output;

#[derive(Debug, Subcommand)]
pub enum LdapCommand {
    /// Test each server, and look a person up; fails if a server does not work or the person would not get in
    Check {
        /// The name as it is typed to sign in
        user: Option<String>,
    },
}

pub async fn run(client: &AdminClient, command: LdapCommand, json: bool) -> Result<()> {
    let LdapCommand::Check { user } = command;
    let checked: CheckedLdap = client.post("/ldap/check", &CheckLdap { user: user.clone() }).await?;
    if json {
        output::print_json(&checked)?;
    } else {
        for server in &checked.servers {
            println!("{}: {}", server.url, server.problem.as_deref().unwrap_or("works"));
        }
        if let Some(person) = &checked.person {
            print_person(person);
        }
    }
    if let Some(problem) = checked.problem {
        bail!("{problem}");
    }
    match (user, checked.person.map(|person| person.access)) {
        (Some(user), None) => bail!("the directory has no `{user}` within `ldap.base` and `ldap.user_filter`"),
        (_, Some(LdapAccess::Locked)) => bail!("the person is disabled or has expired in the directory"),
        (_, Some(LdapAccess::NotAllowed)) => bail!("the person is in none of `ldap.allowed_groups`"),
        _ => {}
    }
    ensure!(checked.servers.iter().all(|server| server.problem.is_none()), "not every server works");
    Ok(())
}

fn print_person(person: &LdapPerson) {
    println!("\nDN:     {}", person.dn);
    println!("Name:   {}", person.name);
    println!("Mail:   {}", person.mail.as_deref().unwrap_or("none"));
    println!("Groups: {}", person.groups.join(", "));
    println!("Teams:  {}", person.teams.join(", "));
    println!("Admin:  {}", output::yes_no(person.access == LdapAccess::Admin));
    println!("User:   {}", person.user.as_deref().unwrap_or("none yet"));
}
