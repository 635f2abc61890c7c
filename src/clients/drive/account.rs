//! `onggi drive login`, `logout` and `account`.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, bail};
use bytes::Bytes;
use clap::Args;
use http::{HeaderMap, Method};
use onggi_cli_support::https::{authority, working_data_dir};
use onggi_cli_support::language::{self, pick};
use onggi_cli_support::{output, password};
use onggi_formats::reason::Message;
use serde_json::Value;

use super::client::{DriveClient, SignIn, Tokens, read_whole_body};

// A user and their server, for commands that need no sign-in.
#[derive(Debug, Args)]
pub struct UserAtServer {
    /// URL of the server's web port, like `https://drive.example:9001`
    #[arg(env = "ONGGI_ENDPOINT", default_value = "https://127.0.0.1:9001")]
    endpoint: String,
    /// Name of the user
    #[arg(long)]
    user: String,
    /// PEM file with a certificate authority to trust, in addition to the system's [default: the one in the data
    /// directory]
    #[arg(long, value_name = "FILE", env = "ONGGI_CA")]
    ca: Option<PathBuf>,
    /// Data directory of a server on this machine, whose certificate authority is trusted
    #[arg(long, value_name = "DIR", env = "ONGGI_DATA_DIR", default_value = "./onggi-data")]
    data_dir: PathBuf,
}

#[derive(Debug, Args)]
pub struct LoginArguments {
    #[command(flatten)]
    who: UserAtServer,
    /// Read the password from standard input instead of asking for it, and the code of a second factor from the next
    /// line
    #[arg(long)]
    password_stdin: bool,
    /// Name of this machine in the list of devices and in the history of files [default: the host name]
    #[arg(long)]
    device: Option<String>,
}

/// Returns the directory for sign-ins, which is `given` or a directory in the user's configuration, and creates it if
/// it does not exist.
pub fn home(given: Option<PathBuf>) -> Result<PathBuf> {
    let config_dir = || {
        let configuration = std::env::var_os("XDG_CONFIG_HOME").map(PathBuf::from);
        configuration.or_else(|| std::env::var_os("HOME").map(|home| PathBuf::from(home).join(".config")))
    };
    let home = given.or_else(|| config_dir().map(|folder| folder.join("onggi-drive")));
    let home = home.ok_or_else(|| {
        anyhow!(pick(
            "there is no directory for the sign-in: set HOME or ONGGI_DRIVE_HOME",
            "로그인 정보를 둘 디렉터리가 없습니다. HOME 또는 ONGGI_DRIVE_HOME을 설정하세요"
        ))
    })?;
    std::fs::create_dir_all(&home)
        .with_context(|| say!("cannot create {}", "{} 폴더를 만들 수 없습니다", home.display()))?;
    Ok(home)
}

pub fn client_without_tokens(home: &Path, target: UserAtServer) -> Result<DriveClient> {
    let UserAtServer { endpoint, user, ca, data_dir } = target;
    // The path is stored as an absolute one, because later commands may run in other directories.
    let authority = authority(ca, &working_data_dir(data_dir)).map(std::path::absolute).transpose();
    let sign_in = SignIn {
        endpoint: endpoint.trim_end_matches('/').to_owned(),
        authority: authority.context(pick(
            "cannot resolve the path of the certificate authority",
            "인증 기관 파일의 경로를 확인할 수 없습니다",
        ))?,
        user,
        access_token: String::new(),
        refresh_token: String::new(),
    };
    DriveClient::new(home, sign_in)
}

pub async fn login(home: &Path, arguments: LoginArguments, json: bool) -> Result<()> {
    let LoginArguments { who: target, password_stdin, device } = arguments;
    let client = client_without_tokens(home, target)?;
    let user = client.user().to_owned();
    let password = password::read_current(password_stdin, &user)?;
    let device = device.or_else(machine_name).unwrap_or_else(|| "onggi drive".to_owned());
    let fields = [("grant_type", "password"), ("username", &user), ("password", &password), ("device", &device)];
    let (mut is_accepted, mut body) = request_tokens(&client, &fields).await?;
    if !is_accepted
        && serde_json::from_slice::<Value>(&body).is_ok_and(|answer| answer["error"] == "second_factor_required")
    {
        let code = password::code(password_stdin)?;
        let mut fields = fields.to_vec();
        fields.push(("otp", code.as_str()));
        (is_accepted, body) = request_tokens(&client, &fields).await?;
    }
    if !is_accepted {
        let answer: Value = serde_json::from_slice(&body).unwrap_or_default();
        let message = answer["error_description"]
            .as_str()
            .unwrap_or(pick("the server refused the sign-in", "서버가 로그인을 거부했습니다"));
        let message = Message::from_fields(message, &answer);
        bail!(language::current().refusal(answer["error"].as_str().unwrap_or_default(), &message));
    }
    let tokens = || {
        serde_json::from_slice::<Tokens>(&body)
            .context(pick("the server's response contains no token", "서버의 응답에 토큰이 없습니다"))
    };
    client.store_tokens(tokens()?)?;
    // Synced folders remember their user, so the name is kept as the server spells it.
    let account: Value = client.json(Method::GET, "/account", HeaderMap::new(), Bytes::new()).await?;
    let user = account["user"].as_str().unwrap_or(&user);
    if user != client.user() {
        DriveClient::new(home, SignIn { user: user.to_owned(), ..client.sign_in() })?.store_tokens(tokens()?)?;
    }
    output::done(json, &say!("signed in as {user}", "{user} 계정으로 로그인했습니다"))
}

/// Returns whether the server accepted the sign-in, and the body of its response.
async fn request_tokens(client: &DriveClient, fields: &[(&str, &str)]) -> Result<(bool, Bytes)> {
    let response = client.post_oauth_form("/oauth2/token", fields).await?;
    let is_accepted = response.status().is_success();
    Ok((is_accepted, read_whole_body(response).await?))
}

pub fn machine_name() -> Option<String> {
    let name = std::fs::read_to_string("/etc/hostname").ok()?;
    Some(name.trim().to_owned()).filter(|name| !name.is_empty())
}

pub async fn logout(client: &DriveClient, json: bool) -> Result<()> {
    let token = client.sign_in().refresh_token;
    client.post_oauth_form("/oauth2/revoke", &[("token", &token)]).await?;
    client.remove_sign_in()?;
    output::done(json, pick("signed out", "로그아웃했습니다"))
}

pub async fn show(client: &DriveClient, json: bool) -> Result<()> {
    let account: Value = client.json(Method::GET, "/account", HeaderMap::new(), Bytes::new()).await?;
    if json {
        return output::print_json(&account);
    }
    let number = |name: &str| account["quota"][name].as_u64().unwrap_or(0);
    let bytes = |name: &str| output::bytes(number(name));
    println!(
        "{}",
        say!("{} at {}", "{} (서버 {})", account["display_name"].as_str().unwrap_or(client.user()), client.endpoint())
    );
    let mut usage = say!(
        "{} used: files {}, earlier versions {}, trash {}",
        "{} 사용: 파일 {}, 이전 버전 {}, 휴지통 {}",
        bytes("used"),
        bytes("live"),
        bytes("versions"),
        bytes("trash")
    );
    let rest = number("used").saturating_sub(number("live") + number("versions") + number("trash"));
    if rest > 0 {
        usage += &say!(", buckets and unfinished uploads {}", ", 버킷과 끝나지 않은 업로드 {}", output::bytes(rest));
    }
    println!("{usage}");
    if let Some(limit) = account["quota"]["limit"].as_u64() {
        println!("{}", say!("quota {}", "할당량 {}", output::bytes(limit)));
    }
    Ok(())
}
