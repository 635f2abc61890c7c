//! `onggi admin user second-factor`: shows, requires and resets the second factors of users.

use anyhow::Result;
use clap::{Args, Subcommand};
use onggi_admin::message::second_factor::{RequireFactor, SecondFactors, UserFactors};
use onggi_cli_support::https::AdminClient;
use onggi_cli_support::language::pick;
use onggi_cli_support::output;
use onggi_formats::percent::segment;

#[derive(Debug, Subcommand)]
pub enum FactorCommand {
    /// List the second factors of all users
    List,
    /// Require a second factor. Users who have none are signed out, and must set one up on the web page
    Require(FactorScope),
    /// Stop requiring a second factor. The requirement for one user and the requirement for all users are independent
    Waive(FactorScope),
    /// Remove the passkeys, authenticator app and recovery codes of a user, and sign the user out
    Reset { name: String },
}

#[derive(Debug, Args)]
pub struct FactorScope {
    /// Name of the user
    #[arg(required_unless_present = "all")]
    name: Option<String>,
    /// Apply the command to all users, including those who are created later
    #[arg(long, conflicts_with = "name")]
    all: bool,
}

pub async fn run(client: &AdminClient, command: FactorCommand, json: bool) -> Result<()> {
    match command {
        FactorCommand::List => print_factors(&client.get::<SecondFactors>("/second-factor").await?, json),
        FactorCommand::Require(scope) => require(client, scope, true, json).await,
        FactorCommand::Waive(scope) => require(client, scope, false, json).await,
        FactorCommand::Reset { name } => {
            client.delete(&factor_path(&name)).await?;
            output::done(
                json,
                &say!("user {name} has no second factor now", "{name} 사용자의 2단계 인증 수단을 모두 제거했습니다"),
            )
        }
    }
}

async fn require(client: &AdminClient, scope: FactorScope, required: bool, json: bool) -> Result<()> {
    let (path, who) = match scope {
        FactorScope { name: Some(name), all: false } => (factor_path(&name), say!("user {name}", "{name} 사용자")),
        _ => ("/second-factor".to_owned(), pick("everybody", "모든 사용자").to_owned()),
    };
    let _: RequireFactor = client.patch(&path, &RequireFactor { required }).await?;
    let sentence = if required {
        say!("{who} must have a second factor", "{who}에게 2단계 인증이 필수입니다")
    } else {
        say!("the demand that {who} has a second factor was taken back", "{who}에 대한 2단계 인증 요구를 해제했습니다")
    };
    output::done(json, &sentence)
}

fn factor_path(name: &str) -> String {
    format!("/users/{}/second-factor", segment(name))
}

fn print_factors(factors: &SecondFactors, json: bool) -> Result<()> {
    if json {
        return output::print_json(factors);
    }
    let row = |user: &UserFactors| {
        vec![
            user.name.clone(),
            output::yes_no(factors.required || user.required),
            output::yes_no(user.authenticator),
            user.passkeys.to_string(),
            user.recovery_codes.to_string(),
        ]
    };
    let rows: Vec<_> = factors.users.iter().map(row).collect();
    let headings = pick(
        ["NAME", "REQUIRED", "APP", "PASSKEYS", "RECOVERY CODES"],
        ["이름", "필수", "인증 앱", "패스키", "복구 코드"],
    );
    print!("{}", output::table(&headings, &rows));
    Ok(())
}
