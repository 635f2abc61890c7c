//! The flags of `minio server` that tune it or start further services, and the variables that stand for them.
//!
//! Invariant: each is translated, or named in a warning, or stops startup.

use std::ffi::OsString;
use std::time::Duration;

use anyhow::{Context, Result, bail};

use crate::start::environment::Environment;
use crate::start::{Settings, address};

#[derive(Clone, Copy)]
enum Meaning {
    /// A duration, for this setting.
    Timeout(&'static str),
    Ignored(&'static str),
    Refused(&'static str),
    /// One `KEY=VALUE` of the SFTP server. The flag is repeated for each.
    Sftp,
}

const TUNING: Meaning = Meaning::Ignored("Onggi tunes its connections itself");
const LOGS: Meaning = Meaning::Ignored("Onggi logs to standard error");
pub const NO_FTP: &str = "Onggi has no FTP server; use --sftp, or `rclone serve ftp` for a bucket";
/// Where MinIO listens if `--sftp` names no address.
const SFTP_ADDRESS: &str = ":8022";

const FLAGS: [(&str, Meaning); 20] = [
    ("idle-timeout", Meaning::Timeout("gateway.idle_timeout")),
    ("read-header-timeout", Meaning::Timeout("gateway.header_timeout")),
    ("shutdown-timeout", Meaning::Timeout("gateway.shutdown_timeout")),
    ("conn-user-timeout", TUNING),
    ("conn-read-deadline", TUNING),
    ("conn-write-deadline", TUNING),
    ("dns-cache-ttl", TUNING),
    ("listeners", TUNING),
    ("max-idle-conns-per-host", TUNING),
    ("recv-buf-size", TUNING),
    ("send-buf-size", TUNING),
    ("memlimit", Meaning::Ignored("Onggi follows the memory limit of its container")),
    ("crossdomain-xml", Meaning::Ignored("Onggi serves no crossdomain.xml")),
    ("log-dir", LOGS),
    ("log-size", LOGS),
    ("log-prefix", LOGS),
    ("log-compress", LOGS),
    ("interface", Meaning::Refused("Onggi would listen on all interfaces; give --address the IP address of that one")),
    ("ftp", Meaning::Refused(NO_FTP)),
    ("sftp", Meaning::Sftp),
];

/// The flags that `Arguments` parses.
const WITH_VALUE: [&str; 5] = ["address", "console-address", "certs-dir", "config-dir", "config"];
const SWITCHES: [&str; 5] = ["json", "quiet", "anonymous", "compat", "no-compat"];

/// The flags of this module that were given, with their values.
pub type Given = Vec<(&'static str, String)>;

/// Takes this module's flags out of the words, and rewrites Go's `-address` and `--quiet=true` in the rest.
pub fn extract(words: &[OsString]) -> (Vec<OsString>, Given) {
    let mut rest: Vec<OsString> = Vec::new();
    let mut given = Given::new();
    let mut words = words.iter();
    while let Some(word) = words.next() {
        let flag = word.to_str().filter(|text| text.starts_with('-')).unwrap_or("").trim_start_matches('-');
        let (name, value) = flag.split_once('=').map_or((flag, None), |(name, value)| (name, Some(value)));
        if let Some((known, _)) = FLAGS.iter().find(|(known, _)| *known == name) {
            let value = match value {
                Some(value) => value.to_owned(),
                None if name == "log-compress" => String::new(),
                None => words.next().map(|next| next.to_string_lossy().into_owned()).unwrap_or_default(),
            };
            given.push((*known, value));
        } else if SWITCHES.contains(&name) {
            if !matches!(value, Some("false" | "0")) {
                rest.push(format!("--{name}").into());
            }
        } else if WITH_VALUE.contains(&name) {
            rest.push(format!("--{flag}").into());
        } else {
            rest.push(word.clone());
        }
    }
    (rest, given)
}

pub fn translate(
    given: &Given,
    environment: &mut Environment,
    settings: &mut Settings,
    ignored: &mut Vec<String>,
) -> Result<()> {
    for (name, meaning) in FLAGS {
        let variable = format!("MINIO_{}", name.to_ascii_uppercase().replace('-', "_"));
        let from_variable = environment.take(&variable).map(|value| (variable, value));
        let from_flag = given.iter().rfind(|(flag, _)| *flag == name);
        let from_flag = from_flag.map(|(_, value)| (format!("--{name}"), value.clone()));
        let Some((origin, value)) = from_flag.or(from_variable) else { continue };
        match meaning {
            Meaning::Timeout(setting) => {
                let time = parse_duration(&value).with_context(|| format!("{origin} must be a duration like 1m30s"))?;
                if time.as_millis() == 0 {
                    ignored.push(format!("{origin} is ignored: this timeout cannot be turned off"));
                } else {
                    settings.set(&origin, setting, format!("{}ms", time.as_millis()));
                }
            }
            Meaning::Ignored(why) => ignored.push(format!("{origin} is ignored: {why}")),
            Meaning::Refused(why) => bail!("{origin} is not implemented: {why}"),
            Meaning::Sftp => translate_sftp(given, settings, ignored)?,
        }
    }
    Ok(())
}

fn translate_sftp(given: &Given, settings: &mut Settings, ignored: &mut Vec<String>) -> Result<()> {
    for (_, argument) in given.iter().filter(|(flag, _)| *flag == "sftp") {
        let (key, value) = argument.split_once('=').context("--sftp must be followed by KEY=VALUE")?;
        if !settings.0.iter().any(|(_, path, _)| path == "sftp.listen") {
            settings.set("--sftp", "sftp.listen", address(SFTP_ADDRESS)?);
        }
        match key {
            "address" => settings.set("--sftp", "sftp.listen", address(value).context("--sftp address")?),
            "ssh-private-key" => settings.set("--sftp", "sftp.host_key_files", value),
            "pub-key-algos" | "kex-algos" | "cipher-algos" | "mac-algos" => ignored.push(format!(
                "--sftp {key} is ignored: Onggi offers its own algorithms, and those with SHA-1 only if \
                 ONGGI_SFTP_LEGACY_ALGORITHMS is true"
            )),
            "disable-password-auth" if matches!(value, "false" | "0") => {}
            "disable-password-auth" | "trusted-user-ca-key" => {
                bail!("--sftp {key} is not implemented: an access key signs in to SFTP with its secret")
            }
            _ => bail!("--sftp {key} is unknown"),
        }
    }
    Ok(())
}

/// Parses a duration as Go writes it, like `1m30.5s`.
pub fn parse_duration(text: &str) -> Option<Duration> {
    if text == "0" {
        return Some(Duration::ZERO);
    }
    let is_digit = |letter: char| letter.is_ascii_digit() || letter == '.';
    let mut nanoseconds = 0.0;
    let mut rest = text;
    loop {
        let (number, after) = rest.split_at(rest.find(|letter| !is_digit(letter))?);
        let (unit, next) = after.split_at(after.find(is_digit).unwrap_or(after.len()));
        let units = [("ns", 1.0), ("us", 1e3), ("µs", 1e3), ("ms", 1e6), ("s", 1e9), ("m", 6e10), ("h", 3.6e12)];
        let (_, scale): (&str, f64) = units.into_iter().find(|(name, _)| *name == unit)?;
        nanoseconds += number.parse::<f64>().ok()? * scale;
        if next.is_empty() {
            return Some(Duration::from_nanos(nanoseconds as u64));
        }
        rest = next;
    }
}
