//! The text that the server prints when it is ready: the ready line that programs wait for, the first credentials, and
//! commands to paste.

use std::net::SocketAddr;
use std::path::PathBuf;

use onggi_admin::root_credentials;
use onggi_services::KeyPair;

pub struct Welcome {
    pub s3: SocketAddr,
    pub s3_tls: bool,
    pub web: SocketAddr,
    pub data_dir: PathBuf,
    /// Path of the running binary, which may not be in the `PATH` of a shell.
    pub program: PathBuf,
    pub authority: Option<PathBuf>,
    /// Root's credentials, or `None` if they were created at an earlier start and are not stored on this disk.
    pub credentials: Option<KeyPair>,
    pub first_start: bool,
}

impl Welcome {
    /// Returns `onggi ready s3=URL web=URL`. The format is stable, because programs read it.
    pub fn ready_line(&self) -> String {
        format!("onggi ready s3={} web=https://{}", self.s3_url(), self.web)
    }

    /// Returns a text only at the start that created the credentials. The credentials themselves are only shown to a
    /// person, because the output of a service is kept in a log that others can read.
    pub fn first_credentials(&self, is_terminal: bool) -> Option<String> {
        if !self.first_start {
            return None;
        }
        let credentials = self.credentials.as_ref()?;
        let path = root_credentials::path(&self.data_dir);
        let shown = if is_terminal { credentials_text(credentials) } else { String::new() };
        Some(format!("{shown}root's access key and secret key are kept in {} (0600)\n", path.display()))
    }

    /// Returns how to reach the node, and commands to try.
    pub fn text(&self) -> String {
        let mut text = format!("\nS3 endpoint {}\nweb page    https://{}\n", self.s3_url(), self.web);
        match &self.credentials {
            Some(credentials) => text.push_str(&credentials_text(credentials)),
            None => text.push_str("credentials those that the cluster was created with\n"),
        }
        text.push_str("\nOn the web page, sign in as root; the secret key is its first password.\n");
        if let Some(authority) = &self.authority {
            text.push_str(&format!("Browsers show a warning until they trust {}\n", authority.display()));
        }
        text.push_str("\nTry it, in another terminal:\n\n");
        for command in self.commands() {
            text.push_str(&format!("  {command}\n"));
        }
        text
    }

    fn commands(&self) -> [String; 5] {
        let keys = match &self.credentials {
            Some(credentials) => {
                let access_key = &credentials.access_key;
                let secret_key = credentials.secret.expose();
                format!("AWS_ACCESS_KEY_ID={access_key} AWS_SECRET_ACCESS_KEY={secret_key} ")
            }
            None => String::new(),
        };
        let trust = match &self.authority {
            Some(path) if self.s3_tls => format!("AWS_CA_BUNDLE={} ", path.display()),
            _ => String::new(),
        };
        let endpoint = self.s3_url();
        [
            format!("export {keys}{trust}AWS_REGION=us-east-1 AWS_ENDPOINT_URL={endpoint}"),
            "aws s3 mb s3://first && aws s3 cp --recursive /usr/share/doc s3://first/doc".into(),
            "aws s3 ls --recursive --human-readable --summarize s3://first".into(),
            format!(
                "alias onggi={}; export ONGGI_DATA_DIR={} ONGGI_ENDPOINT=https://{}",
                self.program.display(),
                self.data_dir.display(),
                self.web
            ),
            "onggi admin status".into(),
        ]
    }

    fn s3_url(&self) -> String {
        format!("{}://{}", if self.s3_tls { "https" } else { "http" }, self.s3)
    }
}

fn credentials_text(credentials: &KeyPair) -> String {
    format!("access key  {}\nsecret key  {}\n", credentials.access_key, credentials.secret.expose())
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use onggi_services::Secret;

    #[test]
    fn the_welcome_text() {
        let welcome = Welcome {
            s3: ([127, 0, 0, 1], 9000).into(),
            s3_tls: false,
            web: ([127, 0, 0, 1], 9001).into(),
            data_dir: "/srv/onggi-data".into(),
            program: "/opt/onggi".into(),
            authority: Some("/srv/onggi-data/tls/ca.pem".into()),
            credentials: Some(KeyPair { access_key: "OGKEY".into(), secret: Secret::new("secret") }),
            first_start: true,
        };
        expect!["onggi ready s3=http://127.0.0.1:9000 web=https://127.0.0.1:9001"].assert_eq(&welcome.ready_line());
        expect![[r#"
            access key  OGKEY
            secret key  secret
            root's access key and secret key are kept in /srv/onggi-data/root-credentials (0600)
        "#]]
        .assert_eq(&welcome.first_credentials(true).unwrap());
        let to_a_log = welcome.first_credentials(false).unwrap();
        assert_eq!(to_a_log, "root's access key and secret key are kept in /srv/onggi-data/root-credentials (0600)\n");
        expect![[r#"

            S3 endpoint http://127.0.0.1:9000
            web page    https://127.0.0.1:9001
            access key  OGKEY
            secret key  secret

            On the web page, sign in as root; the secret key is its first password.
            Browsers show a warning until they trust /srv/onggi-data/tls/ca.pem

            Try it, in another terminal:

              export AWS_ACCESS_KEY_ID=OGKEY AWS_SECRET_ACCESS_KEY=secret AWS_REGION=us-east-1 AWS_ENDPOINT_URL=http://127.0.0.1:9000
              aws s3 mb s3://first && aws s3 cp --recursive /usr/share/doc s3://first/doc
              aws s3 ls --recursive --human-readable --summarize s3://first
              alias onggi=/opt/onggi; export ONGGI_DATA_DIR=/srv/onggi-data ONGGI_ENDPOINT=https://127.0.0.1:9001
              onggi admin status
        "#]]
        .assert_eq(&welcome.text());
        assert_eq!(Welcome { first_start: false, ..welcome }.first_credentials(true), None);
    }
}
