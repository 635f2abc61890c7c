//! The configuration of a broker: its URL, and the options that each kind has.
//!
//! Invariant: neither an error, nor `url`, nor `Debug` shows a secret.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use anyhow::{Context, Result, anyhow, bail, ensure};
use http::uri::Authority;
use onggi_outbound::has_certificate;
use percent_encoding::percent_decode_str;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};

pub type Options = BTreeMap<String, String>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Amqp,
    Kafka,
    Mqtt,
    Nats,
    Redis,
}

/// Each scheme with its kind, whether it has TLS, and its default port.
const SCHEMES: [(&str, Kind, bool, u16); 10] = [
    ("amqp", Kind::Amqp, false, 5672),
    ("amqps", Kind::Amqp, true, 5671),
    ("kafka", Kind::Kafka, false, 9092),
    ("kafka+tls", Kind::Kafka, true, 9093),
    ("mqtt", Kind::Mqtt, false, 1883),
    ("mqtts", Kind::Mqtt, true, 8883),
    ("nats", Kind::Nats, false, 4222),
    ("nats+tls", Kind::Nats, true, 4222),
    ("redis", Kind::Redis, false, 6379),
    ("rediss", Kind::Redis, true, 6379),
];

const ADDRESSES_MAX: usize = 32;
/// The limit of AMQP's names, which is ample for the other kinds.
const NAME_BYTES_MAX: usize = 255;
const SECRET_BYTES_MAX: usize = 4096;

/// The values that an option can have.
#[derive(Clone, Copy)]
enum Values {
    Name,
    RequiredName,
    Secret,
    Pem,
    /// The first one is the default.
    OneOf(&'static [&'static str]),
}

const ON: Values = Values::OneOf(&["on", "off"]);
const OFF: Values = Values::OneOf(&["off", "on"]);

const COMMON_OPTIONS: [(&str, Values); 5] = [
    ("username", Values::Name),
    ("password", Values::Secret),
    ("ca", Values::Pem),
    ("client_cert", Values::Pem),
    ("client_key", Values::Pem),
];

impl Kind {
    pub const ALL: [Self; 5] = [Self::Amqp, Self::Kafka, Self::Mqtt, Self::Nats, Self::Redis];

    /// Returns the name at the end of an ARN.
    pub fn name(self) -> &'static str {
        match self {
            Self::Amqp => "amqp",
            Self::Kafka => "kafka",
            Self::Mqtt => "mqtt",
            Self::Nats => "nats",
            Self::Redis => "redis",
        }
    }

    fn options(self) -> impl Iterator<Item = (&'static str, Values)> {
        let own: &[(&str, Values)] = match self {
            Self::Amqp => &[
                ("exchange", Values::Name),
                ("routing_key", Values::Name),
                ("exchange_type", Values::Name),
                ("durable", ON),
                ("auto_deleted", OFF),
                ("delivery_mode", Values::OneOf(&["2", "1"])),
                ("require_subscriber", ON),
            ],
            Self::Kafka => &[
                ("topic", Values::RequiredName),
                ("sasl_mechanism", Values::OneOf(&["plain", "scram-sha-256", "scram-sha-512"])),
            ],
            Self::Mqtt => {
                &[("topic", Values::RequiredName), ("qos", Values::OneOf(&["1", "2"])), ("require_subscriber", ON)]
            }
            Self::Nats => &[
                ("subject", Values::RequiredName),
                ("jetstream", OFF),
                ("token", Values::Secret),
                ("require_subscriber", ON),
            ],
            Self::Redis => &[("key", Values::RequiredName), ("format", Values::OneOf(&["namespace", "access"]))],
        };
        own.iter().copied().chain(COMMON_OPTIONS)
    }

    fn values(self, option: &str) -> Option<Values> {
        self.options().find(|(name, _)| *name == option).map(|(_, values)| values)
    }
}

#[derive(Clone, PartialEq, Eq)]
pub struct Broker {
    kind: Kind,
    url: String,
    addresses: Vec<String>,
    options: Options,
    pub(crate) has_tls: bool,
    /// AMQP's virtual host, or the number of Redis's database.
    pub(crate) path: String,
}

impl Broker {
    /// Returns whether the URL has the scheme of a broker.
    pub fn has_scheme(url: &str) -> bool {
        url.split_once("://").is_some_and(|(scheme, _)| SCHEMES.iter().any(|known| known.0 == scheme))
    }

    /// Checks `SCHEME://[USER:PASSWORD@]HOST[:PORT][,HOST[:PORT]…][/PATH]` and the options. An empty option counts as
    /// missing.
    pub fn new(url: &str, mut options: Options) -> Result<Self> {
        options.retain(|_, value| !value.is_empty());
        let (scheme, rest) = url.split_once("://").unwrap_or_default();
        let Some((_, kind, has_tls, default_port)) = SCHEMES.into_iter().find(|known| known.0 == scheme) else {
            bail!("the URL of a broker must have one of the schemes {}", SCHEMES.map(|known| known.0).join(", "));
        };
        let (credentials, location) = rest.rsplit_once('@').unwrap_or(("", rest));
        let (username, password) = credentials.split_once(':').unwrap_or((credentials, ""));
        for (option, value) in [("username", username), ("password", password)] {
            if !value.is_empty() && options.insert(option.to_owned(), decoded(value)?).is_some() {
                bail!("`{option}` is given both in the URL and as an option");
            }
        }
        ensure!(!location.contains(['?', '#']), "the URL of a broker cannot have a query");
        let (hosts, path) = location.split_once('/').unwrap_or((location, ""));
        let addresses = hosts.split(',').map(|host| address(host, default_port)).collect::<Result<_>>()?;
        let broker =
            Self { kind, url: format!("{scheme}://{location}"), addresses, options, has_tls, path: decoded(path)? };
        broker.check_options()?;
        broker.check_destination()?;
        broker.check_tls()?;
        Ok(broker)
    }

    pub fn kind(&self) -> Kind {
        self.kind
    }

    /// Returns the URL without credentials.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Returns each `HOST:PORT` of the URL.
    pub fn addresses(&self) -> &[String] {
        &self.addresses
    }

    /// Returns all options, including the secrets.
    pub fn options(&self) -> &Options {
        &self.options
    }

    /// Returns the options without secrets and certificates.
    pub fn public_options(&self) -> Options {
        let mut options = self.options.clone();
        options.retain(|name, _| !matches!(self.kind.values(name), Some(Values::Secret | Values::Pem)));
        options
    }

    /// Returns the value of an option, or its default. Most defaults are empty.
    pub(crate) fn option(&self, name: &str) -> &str {
        match (self.options.get(name), self.kind.values(name)) {
            (Some(value), _) => value,
            (None, Some(Values::OneOf([default, ..]))) => default,
            (None, _) => "",
        }
    }

    pub(crate) fn is_on(&self, name: &str) -> bool {
        self.option(name) == "on"
    }

    /// Removes the secrets from a text of the broker, which may quote them.
    pub(crate) fn without_secrets(&self, text: &str) -> String {
        let secrets = ["password", "token"].into_iter().filter_map(|name| self.options.get(name));
        secrets.fold(text.to_owned(), |text, secret| text.replace(secret, "…"))
    }

    pub(crate) fn client_certificate(&self) -> Result<Option<Arc<SingleCertAndKey>>> {
        let (chain, key) = match (self.option("client_cert"), self.option("client_key")) {
            ("", "") => return Ok(None),
            ("", _) | (_, "") => bail!("`client_cert` and `client_key` belong together: give both"),
            both => both,
        };
        let chain = CertificateDer::pem_slice_iter(chain.as_bytes()).collect::<Result<Vec<_>, _>>();
        let chain = chain.map_err(|_| anyhow!("`client_cert` is not a certificate in PEM"))?;
        let key = PrivateKeyDer::from_pem_slice(key.as_bytes());
        let key = key.map_err(|_| anyhow!("`client_key` is not an unencrypted private key in PEM"))?;
        let pair = CertifiedKey::from_der(chain, key, &rustls::crypto::aws_lc_rs::default_provider());
        Ok(Some(Arc::new(pair.context("`client_cert` and `client_key` cannot be used together")?.into())))
    }

    fn check_options(&self) -> Result<()> {
        let kind = self.kind.name();
        for (name, value) in &self.options {
            match self.kind.values(name) {
                None => {
                    let known: Vec<&str> = self.kind.options().map(|(name, _)| name).collect();
                    bail!("{kind} has no option `{name}`; it has {}", known.join(", "));
                }
                Some(Values::Name | Values::RequiredName) => ensure!(
                    value.len() <= NAME_BYTES_MAX && !value.contains(char::is_control),
                    "`{name}` must be at most {NAME_BYTES_MAX} bytes of plain text"
                ),
                Some(Values::Secret) => ensure!(
                    value.len() <= SECRET_BYTES_MAX && !value.contains(char::is_control),
                    "`{name}` must be at most {SECRET_BYTES_MAX} bytes of plain text"
                ),
                Some(Values::Pem) => ensure!(self.has_tls, "`{name}` needs a URL with TLS"),
                Some(Values::OneOf(values)) => {
                    ensure!(values.contains(&value.as_str()), "`{name}` must be one of: {}", values.join(", "));
                }
            }
        }
        for (name, values) in self.kind.options() {
            ensure!(!matches!(values, Values::RequiredName) || self.has(name), "{kind} needs the option `{name}`");
        }
        // Only Redis has passwords without users.
        ensure!(
            self.kind == Kind::Redis || self.has("username") || !self.has("password"),
            "`password` needs `username`"
        );
        Ok(())
    }

    fn check_destination(&self) -> Result<()> {
        ensure!(self.addresses.len() <= ADDRESSES_MAX, "the URL can have at most {ADDRESSES_MAX} hosts");
        let is_path_valid = match self.kind {
            Kind::Amqp => self.path.len() <= NAME_BYTES_MAX,
            Kind::Redis => self.path.is_empty() || self.path.parse::<u32>().is_ok(),
            Kind::Kafka | Kind::Mqtt | Kind::Nats => self.path.is_empty(),
        };
        ensure!(
            is_path_valid,
            "the path of the URL can only be AMQP's virtual host, or the number of Redis's database"
        );
        match self.kind {
            Kind::Amqp => {
                ensure!(self.has("exchange") || self.has("routing_key"), "amqp needs `exchange` or `routing_key`");
                ensure!(self.has("exchange") || !self.has("exchange_type"), "`exchange_type` needs `exchange`");
                for name in ["durable", "auto_deleted"] {
                    ensure!(self.has("exchange_type") || !self.has(name), "`{name}` needs `exchange_type`");
                }
            }
            Kind::Kafka => {
                let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
                ensure!(
                    self.option("topic").bytes().all(is_allowed),
                    "`topic` can have letters, digits, `.`, `_` and `-`"
                );
                ensure!(self.has("username") || !self.has("sasl_mechanism"), "`sasl_mechanism` needs `username`");
            }
            Kind::Mqtt => ensure!(!self.option("topic").contains(['+', '#']), "`topic` cannot have wildcards"),
            Kind::Nats => {
                let is_token = |token: &str| !["", "*", ">"].contains(&token) && !token.contains(char::is_whitespace);
                ensure!(
                    self.option("subject").split('.').all(is_token),
                    "`subject` cannot have spaces, wildcards or empty parts"
                );
            }
            Kind::Redis => {}
        }
        Ok(())
    }

    fn check_tls(&self) -> Result<()> {
        ensure!(!self.has("ca") || has_certificate(self.option("ca")), "`ca` has no certificate in PEM");
        self.client_certificate().map(drop)
    }

    fn has(&self, option: &str) -> bool {
        self.options.contains_key(option)
    }
}

impl fmt::Debug for Broker {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.url)
    }
}

fn address(text: &str, default_port: u16) -> Result<String> {
    let authority = text.parse::<Authority>().ok().filter(|authority| !authority.host().is_empty());
    let authority = authority.filter(|authority| authority.port_u16().is_some() || authority.host() == text);
    let authority =
        authority.context("the URL of a broker needs HOST or HOST:PORT, or several with commas between them")?;
    Ok(format!("{}:{}", authority.host(), authority.port_u16().unwrap_or(default_port)))
}

fn decoded(text: &str) -> Result<String> {
    Ok(percent_decode_str(text).decode_utf8().context("the URL is not valid UTF-8")?.into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn broker(url: &str, options: &str) -> Result<Broker> {
        let pairs = options.split(';').filter_map(|pair| pair.split_once('='));
        Broker::new(url, pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
    }

    #[test]
    fn credentials_leave_the_url() {
        let amqp = broker("amqps://ana:p%40s/s@a.example,[fd00::1]:5000/%2Fv", "exchange=e").unwrap();
        assert_eq!(amqp.url(), "amqps://a.example,[fd00::1]:5000/%2Fv");
        assert_eq!(amqp.addresses(), ["a.example:5671", "[fd00::1]:5000"]);
        assert_eq!((amqp.option("password"), amqp.path.as_str(), amqp.option("delivery_mode")), ("p@s/s", "/v", "2"));
        assert_eq!(amqp.public_options().into_keys().collect::<Vec<_>>(), ["exchange", "username"]);
        assert_eq!(Broker::new(amqp.url(), amqp.options().clone()).unwrap(), amqp);
    }

    #[test]
    fn a_wrong_configuration_is_refused_by_name() {
        for (url, options, named) in [
            ("ws://u:secret@a", "topic=t", "schemes"),
            ("kafka://a", "", "`topic`"),
            ("kafka://a", "topic=t;subject=s", "`subject`"),
            ("kafka://a:x", "topic=t", "HOST:PORT"),
            ("kafka://a,", "topic=t", "HOST:PORT"),
            ("kafka://a/t", "topic=t", "path"),
            ("kafka://a", "topic=t;password=secret", "`username`"),
            ("amqp://u:secret@a?heartbeat=5", "exchange=e", "query"),
            ("amqp://a", "exchange=e;durable=off", "`exchange_type`"),
            ("mqtt://a", "topic=t;qos=0", "`qos`"),
            ("mqtt://a", "topic=t/#", "wildcards"),
            ("nats://a", "subject=a b", "spaces"),
            ("nats://a", "subject=a\r\nPUB", "plain text"),
            ("redis://a", "key=k;ca=secret", "TLS"),
            ("rediss://a", "key=k;ca=secret", "`ca`"),
            ("rediss://a", "key=k;client_key=secret", "`client_cert`"),
            ("redis://:secret@a", "key=k;password=secret", "both"),
        ] {
            let error = format!("{:#}", broker(url, options).unwrap_err());
            assert!(error.contains(named) && !error.contains("secret"), "{url} {options}: {error}");
        }
    }
}
