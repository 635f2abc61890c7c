//! `onggi admin ldap`: tests the directory's servers, shows what it says about a person, and links users to it.

use anyhow::{Result, bail, ensure};
use clap::Subcommand;

use onggi_admin::message::ldap::{CheckLdap, CheckedLdap, LdapAccess, LdapPerson, LinkLdap};
use onggi_cli_support::https::AdminClient;
use onggi_cli_support::language::{self, pick};
use onggi_cli_support::output;

#[derive(Debug, Subcommand)]
pub enum LdapCommand {
    /// Test each LDAP server, and look up a person. The command fails if a server does not work or the person could not
    /// sign in
    Check {
        /// Name that the person types to sign in
        user: Option<String>,
    },
    /// Link a user, with all files and keys, to a person in the directory, for example after the person's entry was
    /// recreated
    Link {
        /// Name of the user in Onggi
        user: String,
        /// Name of the person in the directory, if it differs from the user's name
        name: Option<String>,
    },
}

pub async fn run(client: &AdminClient, command: LdapCommand, json: bool) -> Result<()> {
    match command {
        LdapCommand::Check { user } => check(client, user, json).await,
        LdapCommand::Link { user, name } => link(client, LinkLdap { user, name }, json).await,
    }
}

async fn link(client: &AdminClient, request: LinkLdap, json: bool) -> Result<()> {
    let person: LdapPerson = client.post("/ldap/link", &request).await?;
    if json {
        return output::print_json(&person);
    }
    print_person(&person);
    Ok(())
}

async fn check(client: &AdminClient, user: Option<String>, json: bool) -> Result<()> {
    let checked: CheckedLdap = client.post("/ldap/check", &CheckLdap { user: user.clone() }).await?;
    if json {
        output::print_json(&checked)?;
    } else {
        for server in &checked.servers {
            let problem =
                server.problem.as_deref().map(|problem| language::diagnosis(problem, server.problem_detail.as_ref()));
            println!("{}: {}", server.url, problem.as_deref().unwrap_or(pick("works", "정상")));
        }
        if let Some(person) = &checked.person {
            print_person(person);
        }
    }
    if let Some(problem) = checked.problem {
        bail!(language::diagnosis(&problem, checked.problem_detail.as_ref()));
    }
    match (user, checked.person.map(|person| person.access)) {
        (Some(user), None) => bail!(say!(
            "the directory has no `{user}` within `ldap.base` and `ldap.user_filter`",
            "디렉터리의 `ldap.base`와 `ldap.user_filter` 범위에 `{user}` 사용자가 없습니다"
        )),
        (_, Some(LdapAccess::Locked)) => bail!(pick(
            "the person is disabled or has expired in the directory",
            "디렉터리에서 사용 중지되었거나 만료된 사람입니다"
        )),
        (_, Some(LdapAccess::NotAllowed)) => bail!(pick(
            "the person is in none of `ldap.allowed_groups`",
            "`ldap.allowed_groups`의 어느 그룹에도 속하지 않은 사람입니다"
        )),
        _ => {}
    }
    ensure!(
        checked.servers.iter().all(|server| server.problem.is_none()),
        pick("not every server works", "정상이 아닌 서버가 있습니다")
    );
    Ok(())
}

fn print_person(person: &LdapPerson) {
    println!("\nDN:     {}", person.dn);
    println!("{}", say!("Name:   {}", "이름:   {}", person.name));
    println!("{}", say!("Mail:   {}", "메일:   {}", person.mail.as_deref().unwrap_or(pick("none", "없음"))));
    println!("{}", say!("Groups: {}", "그룹:   {}", person.groups.join(", ")));
    println!("{}", say!("Teams:  {}", "팀:     {}", person.teams.join(", ")));
    println!("{}", say!("Admin:  {}", "관리자: {}", output::yes_no(person.access == LdapAccess::Admin)));
    println!("{}", say!("User:   {}", "사용자: {}", person.user.as_deref().unwrap_or(pick("none yet", "아직 없음"))));
}
