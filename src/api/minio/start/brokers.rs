//! Translates MinIO's variables for AMQP, Kafka, MQTT, NATS and Redis. `operator::subsystems` lists their keys.
//!
//! Invariant: a variable that would change what the broker gets, or how Onggi connects to it, is translated, or its whole
//! target is ignored with a warning. No target stops startup, because it may come from MinIO's files, and only a running
//! server can change those settings.

use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use onggi_brokers::{Broker, Kind, Options};
use onggi_cluster::metadata::notification::is_target_name;
use onggi_formats::text;

use crate::operator::subsystems::{self, Treatment};
use crate::setup::NamedBroker;
use crate::start::Settings;
use crate::start::environment::{Environment, allow_if_loopback, switch};

/// Keys that need no warning, because Onggi always keeps its queue on disk.
const QUEUE_KEYS: [&str; 2] = ["queue_dir", "queue_limit"];

pub fn translate(environment: &mut Environment, settings: &mut Settings) -> Vec<NamedBroker> {
    let mut brokers = Vec::new();
    for kind in Kind::ALL {
        let subsystem = format!("notify_{}", kind.name());
        for suffix in environment.suffixes(&subsystems::variable(&subsystem, "enable")) {
            let name = match suffix.strip_prefix('_') {
                Some(name) => name,
                None if suffix.is_empty() => "_",
                None => continue,
            };
            let enable = subsystems::variable(&format!("{subsystem}:{name}"), "enable");
            let broker = match take_broker(environment, kind, &subsystem, name) {
                Ok(Some(broker)) => broker,
                Ok(None) => continue,
                Err(error) => {
                    environment.warn(format!("{enable} is ignored: {error:#}"));
                    continue;
                }
            };
            for (host, _) in broker.addresses().iter().filter_map(|address| address.rsplit_once(':')) {
                allow_if_loopback(host, &enable, settings);
            }
            brokers.push(NamedBroker { name: name.to_owned(), broker });
        }
    }
    brokers
}

/// Returns `None` if the target is turned off.
fn take_broker(environment: &mut Environment, kind: Kind, subsystem: &str, name: &str) -> Result<Option<Broker>> {
    let Some(target) = Target::take(environment, subsystem, name)? else { return Ok(None) };
    ensure!(is_target_name(name), "it must end in at most 64 letters, digits, `-` or `_`");
    target.into_broker(kind).map(Some)
}

/// One target, while its values become the options of a broker.
struct Target {
    /// `SUBSYSTEM:NAME`
    name: String,
    /// The translated keys whose values are not the default.
    values: subsystems::Values,
    options: Options,
}

impl Target {
    /// Takes the variables of a target. Returns `None` if it is turned off.
    fn take(environment: &mut Environment, subsystem: &str, name: &str) -> Result<Option<Self>> {
        let mut target =
            Self { name: format!("{subsystem}:{name}"), values: subsystems::Values::new(), options: Options::new() };
        let is_enabled = environment.switch(&target.variable("enable"))? == Some(true);
        environment.take(&target.variable("comment"));
        let mut refusals = Vec::new();
        for (key, default, treatment) in subsystems::keys_of(subsystem) {
            let variable = target.variable(key);
            let Some(value) = environment.take(&variable) else { continue };
            let is_default = subsystems::is_default(default, &value) || (key == "compression_codec" && value == "none");
            if !is_enabled || is_default || QUEUE_KEYS.contains(&key) {
                continue;
            }
            match treatment {
                Treatment::Translated => {
                    target.values.insert(key.to_owned(), value);
                }
                Treatment::Tuning => {
                    environment.warn(format!("{variable} has no effect, because Onggi does not need it"))
                }
                Treatment::Refused if key == "tls_skip_verify" => refusals.push(format!(
                    "{variable} is not implemented: remove it, and put the broker's certificate authority into CAs of \
                     --certs-dir"
                )),
                Treatment::Refused => {
                    refusals.push(format!("{variable} is not implemented: remove it (docs/s3/brokers.md)"))
                }
            }
        }
        ensure!(refusals.is_empty(), "{}", refusals.join("; "));
        Ok(is_enabled.then_some(target))
    }

    fn into_broker(mut self, kind: Kind) -> Result<Broker> {
        let url = match kind {
            Kind::Amqp => self.amqp()?,
            Kind::Kafka => self.kafka()?,
            Kind::Mqtt => self.mqtt()?,
            Kind::Nats => self.nats()?,
            Kind::Redis => self.redis()?,
        };
        // MinIO does not have this key.
        if self.values.contains_key("require_subscriber") {
            self.copy_switch("require_subscriber")?;
        }
        Broker::new(&url, self.options)
    }

    // Each of the next five functions sets the options, and returns the URL.

    fn amqp(&mut self) -> Result<String> {
        self.copy(&["exchange", "routing_key", "delivery_mode"]);
        if self.values.contains_key("exchange") && self.values.contains_key("exchange_type") {
            self.copy(&["exchange_type"]);
            self.copy_switch("durable")?;
            self.copy_switch("auto_deleted")?;
        }
        let url = self.required("url")?;
        ensure!(url.starts_with("amqp"), "{} must begin with amqp:// or amqps://", self.variable("url"));
        Ok(url)
    }

    fn kafka(&mut self) -> Result<String> {
        self.copy(&["topic"]);
        if self.is_on("sasl")? {
            let mechanism = match self.value("sasl_mechanism").to_ascii_lowercase().as_str() {
                "" | "plain" => "plain",
                "sha256" => "scram-sha-256",
                "sha512" => "scram-sha-512",
                _ => bail!("{} must be plain, sha256 or sha512", self.variable("sasl_mechanism")),
            };
            self.set("sasl_mechanism", mechanism.to_owned());
            self.set("username", self.required("sasl_username")?);
            self.set("password", self.required("sasl_password")?);
        }
        let has_tls = self.is_on("tls")?;
        if has_tls {
            self.copy_file("client_tls_cert", "client_cert")?;
            self.copy_file("client_tls_key", "client_key")?;
        }
        Ok(format!("{}://{}", if has_tls { "kafka+tls" } else { "kafka" }, self.required("brokers")?.replace(' ', "")))
    }

    fn mqtt(&mut self) -> Result<String> {
        self.copy(&["topic", "username", "password", "qos"]);
        match self.required("broker")?.split_once("://") {
            Some(("tcp" | "mqtt", rest)) => Ok(format!("mqtt://{rest}")),
            Some(("tcps" | "ssl" | "tls" | "mqtts", rest)) => Ok(format!("mqtts://{rest}")),
            _ => bail!("{} must begin with tcp:// or tls://; WebSockets are not implemented", self.variable("broker")),
        }
    }

    fn nats(&mut self) -> Result<String> {
        self.copy(&["subject", "username", "password", "token"]);
        self.copy_switch("jetstream")?;
        self.copy_file("cert_authority", "ca")?;
        self.copy_file("client_cert", "client_cert")?;
        self.copy_file("client_key", "client_key")?;
        // As in MinIO, a certificate implies TLS.
        let has_tls = self.is_on("tls")? || self.options.contains_key("ca") || self.options.contains_key("client_cert");
        let address = self.required("address")?;
        Ok(format!("{}://{}", if has_tls { "nats+tls" } else { "nats" }, address.trim_start_matches("nats://")))
    }

    fn redis(&mut self) -> Result<String> {
        self.copy(&["key", "password"]);
        self.set("username", self.value("user").to_owned());
        self.set("format", self.value("format").to_ascii_lowercase());
        Ok(format!("redis://{}", self.required("address")?.trim_start_matches("redis://")))
    }

    fn variable(&self, key: &str) -> String {
        subsystems::variable(&self.name, key)
    }

    fn value(&self, key: &str) -> &str {
        self.values.get(key).map_or("", String::as_str)
    }

    fn required(&self, key: &str) -> Result<String> {
        self.values.get(key).cloned().with_context(|| format!("{} is missing", self.variable(key)))
    }

    fn is_on(&self, key: &str) -> Result<bool> {
        let Some(value) = self.values.get(key) else { return Ok(false) };
        switch(value).with_context(|| format!("{} must be `on` or `off`", self.variable(key)))
    }

    fn set(&mut self, option: &str, value: String) {
        self.options.insert(option.to_owned(), value);
    }

    fn copy(&mut self, keys: &[&str]) {
        for key in keys {
            self.set(key, self.value(key).to_owned());
        }
    }

    fn copy_switch(&mut self, key: &str) -> Result<()> {
        let value = if self.is_on(key)? { "on" } else { "off" };
        self.set(key, value.to_owned());
        Ok(())
    }

    fn copy_file(&mut self, key: &str, option: &str) -> Result<()> {
        let Some(path) = self.values.get(key) else { return Ok(()) };
        let pem = text::read_pem_file(Path::new(path));
        let pem = pem.with_context(|| format!("{}: cannot read {path}", self.variable(key)))?;
        self.set(option, pem);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each word is a variable without its `MINIO_NOTIFY_`.
    fn translated(words: &str) -> Result<Vec<String>> {
        let pairs = words.split_whitespace().filter_map(|word| word.split_once('='));
        let variables: Vec<_> = pairs.map(|(name, value)| (format!("MINIO_NOTIFY_{name}"), value.to_owned())).collect();
        let mut environment = Environment::new(&variables)?;
        let brokers = translate(&mut environment, &mut Settings::default());
        let line = |named: &NamedBroker| format!("{} {} {:?}", named.id(), named.broker.url(), named.broker.options());
        Ok(brokers.iter().map(line).chain(environment.into_warnings()?).collect())
    }

    #[test]
    fn targets_of_different_kinds_can_share_a_name() {
        let lines = translated(
            "KAFKA_ENABLE_A=on KAFKA_BROKERS_A=k:1,l:2 KAFKA_TOPIC_A=t KAFKA_TLS_A=on KAFKA_TLS_SKIP_VERIFY_A=false \
             KAFKA_SASL_A=on KAFKA_SASL_USERNAME_A=u KAFKA_SASL_PASSWORD_A=p KAFKA_SASL_MECHANISM_A=sha512 \
             MQTT_ENABLE_A=on MQTT_BROKER_A=tcp://m:1 MQTT_TOPIC_A=t MQTT_QOS_A=0 MQTT_QUEUE_DIR_A=/q \
             MQTT_RECONNECT_INTERVAL_A=5s MQTT_REQUIRE_SUBSCRIBER_A=false NATS_ENABLE=off NATS_STREAMING=on",
        );
        assert_eq!(
            lines.unwrap(),
            [
                r#"A:kafka kafka+tls://k:1,l:2 {"password": "p", "sasl_mechanism": "scram-sha-512", "topic": "t", "username": "u"}"#,
                r#"A:mqtt mqtt://m:1 {"require_subscriber": "off", "topic": "t"}"#,
                "MINIO_NOTIFY_MQTT_RECONNECT_INTERVAL_A has no effect, because Onggi does not need it",
            ]
        );
    }

    #[test]
    fn a_target_that_cannot_be_used_is_named_and_does_not_stop_startup() {
        for (kind, words, named) in [
            ("AMQP", "AMQP_IMMEDIATE=on AMQP_URL=amqp://a AMQP_EXCHANGE=e", "AMQP_IMMEDIATE is not implemented"),
            ("AMQP", "AMQP_URL=amqp://u:secret@a?heartbeat=5 AMQP_EXCHANGE=e", "query"),
            ("KAFKA", "KAFKA_TLS_SKIP_VERIFY=on KAFKA_BROKERS=k KAFKA_TOPIC=t", "SKIP_VERIFY is not implemented"),
            ("KAFKA", "KAFKA_TOPIC=t", "KAFKA_BROKERS is missing"),
            ("MQTT", "MQTT_BROKER=ws://m MQTT_TOPIC=t", "WebSockets"),
            ("NATS", "NATS_STREAMING=on NATS_NKEY_SEED=secret NATS_ADDRESS=n NATS_SUBJECT=s", "NKEY_SEED is not"),
            ("NATS", "NATS_CERT_AUTHORITY=/none NATS_ADDRESS=n NATS_SUBJECT=s", "cannot read /none"),
        ] {
            let lines = translated(&format!("{kind}_ENABLE=on {words} REDIS_ENABLE=on REDIS_ADDRESS=r REDIS_KEY=k"));
            let lines = lines.unwrap();
            let [usable, warning] = &lines[..] else { panic!("{lines:?}") };
            assert!(usable.starts_with("_:redis "), "{usable}");
            assert!(warning.starts_with(&format!("MINIO_NOTIFY_{kind}_ENABLE is ignored: ")), "{warning}");
            assert!(warning.contains(named) && !warning.contains("secret"), "{warning}");
        }
    }

    #[test]
    fn kafka_gets_its_events_although_they_are_not_compressed() {
        let lines = translated("KAFKA_ENABLE=on KAFKA_BROKERS=k KAFKA_TOPIC=t KAFKA_PRODUCER_COMPRESSION_CODEC=zstd");
        let lines = lines.unwrap();
        assert!(lines[0].starts_with("_:kafka ") && lines[1].contains("CODEC has no effect"), "{lines:?}");
    }
}
