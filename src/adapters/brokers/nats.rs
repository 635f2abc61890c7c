//! Publishes to NATS. Each message has a reply subject, at which JetStream acknowledges it, and at which the server reports
//! that nobody has subscribed.

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::publisher::Limits;
use crate::wire::{Dialer, Wire};
use crate::{Broker, Message, Outcome, Refusal};

const NO_RESPONDERS: &[u8] = b"NATS/1.0 503";

pub(crate) struct Nats {
    pub wire: Wire,
    pub limits: Limits,
    /// The prefix of the reply subjects, if replies are wanted. The number of the message follows.
    inbox: Option<String>,
    next_number: usize,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ServerInfo {
    tls_required: bool,
    headers: bool,
    max_payload: Option<usize>,
}

enum Answer {
    Pong,
    Reply { subject: String, headers: Bytes, payload: Bytes },
}

impl Nats {
    pub async fn open(dialer: &Dialer, address: &str) -> Result<Self> {
        let broker = &dialer.broker;
        let mut wire = dialer.connect_plain(address).await?;
        let greeting = wire.take_line().await?;
        let info = greeting.strip_prefix(b"INFO ").and_then(|json| serde_json::from_slice::<ServerInfo>(json).ok());
        let info = info.context("the answer is not that of NATS")?;
        if broker.has_tls || info.tls_required {
            wire = dialer.start_tls(wire).await?;
        }
        let wants_replies = broker.is_on("jetstream") || broker.is_on("require_subscriber");
        let mut nats = Self {
            wire,
            limits: Limits { message_bytes: info.max_payload.unwrap_or(usize::MAX), ..Limits::DEFAULT },
            inbox: wants_replies.then(|| format!("_INBOX.{:x}.", rand::random::<u128>())),
            next_number: 0,
        };
        let mut text = format!("CONNECT {}\r\n", client_info(broker, &info));
        if let Some(inbox) = &nats.inbox {
            text += &format!("SUB {inbox}* 1\r\n");
        }
        text += "PING\r\n";
        nats.wire.send(text.as_bytes()).await?;
        while !matches!(nats.next_answer().await?, Answer::Pong) {}
        Ok(nats)
    }

    pub async fn publish(&mut self, broker: &Broker, round: &[&Message]) -> Result<Vec<Outcome>> {
        let subject = broker.option("subject");
        let is_jetstream = broker.is_on("jetstream");
        let first_number = self.next_number;
        let mut bytes = Vec::new();
        for message in round {
            let reply = self.inbox.as_ref().map(|inbox| format!(" {inbox}{}", self.next_number)).unwrap_or_default();
            self.next_number += 1;
            bytes.extend(format!("PUB {subject}{reply} {}\r\n", message.body.len()).into_bytes());
            bytes.extend_from_slice(&message.body);
            bytes.extend_from_slice(b"\r\n");
        }
        // The server answers in order, so its errors and its reports of missing subscribers come before the PONG.
        bytes.extend_from_slice(b"PING\r\n");
        self.wire.send(&bytes).await?;

        let mut outcomes: Vec<Option<Outcome>> = vec![None; round.len()];
        let mut has_pong = false;
        while !has_pong || (is_jetstream && outcomes.contains(&None)) {
            let Answer::Reply { subject: reply, headers, payload } = self.next_answer().await? else {
                has_pong = true;
                continue;
            };
            let number = reply.rsplit('.').next().and_then(|number| number.parse::<usize>().ok());
            let index = number.and_then(|number| number.checked_sub(first_number));
            if let Some(outcome @ None) = index.and_then(|index| outcomes.get_mut(index)) {
                *outcome = reply_outcome(subject, is_jetstream, &headers, &payload);
            }
        }
        Ok(outcomes.into_iter().map(|outcome| outcome.unwrap_or(Ok(()))).collect())
    }

    async fn next_answer(&mut self) -> Result<Answer> {
        loop {
            let line = String::from_utf8_lossy(&self.wire.take_line().await?).into_owned();
            let words: Vec<&str> = line.split_whitespace().collect();
            let (subject, header_bytes, all_bytes) = match words[..] {
                ["PONG"] => return Ok(Answer::Pong),
                ["PING"] => {
                    self.wire.send(b"PONG\r\n").await?;
                    continue;
                }
                ["+OK" | "INFO", ..] => continue,
                ["MSG", subject, .., all_bytes] => (subject, 0, all_bytes.parse::<usize>()?),
                ["HMSG", subject, .., header_bytes, all_bytes] => (subject, header_bytes.parse()?, all_bytes.parse()?),
                _ => bail!("NATS answers: {line}"),
            };
            ensure!(header_bytes <= all_bytes, "the answer is not that of NATS");
            let mut payload = self.wire.take(all_bytes).await?;
            self.wire.take_line().await?;
            return Ok(Answer::Reply { subject: subject.to_owned(), headers: payload.split_to(header_bytes), payload });
        }
    }
}

fn client_info(broker: &Broker, server: &ServerInfo) -> Value {
    let mut info = json!({
        "name": "onggi",
        "lang": "rust",
        "version": env!("CARGO_PKG_VERSION"),
        "verbose": false,
        "pedantic": false,
        "headers": server.headers,
        "no_responders": server.headers,
    });
    for (field, option) in [("user", "username"), ("pass", "password"), ("auth_token", "token")] {
        if !broker.option(option).is_empty() {
            info[field] = broker.option(option).into();
        }
    }
    info
}

/// Returns `None` for the reply of an ordinary subscriber, which means nothing.
fn reply_outcome(subject: &str, is_jetstream: bool, headers: &[u8], payload: &[u8]) -> Option<Outcome> {
    let has_no_responders = headers.starts_with(NO_RESPONDERS);
    if !is_jetstream {
        return has_no_responders.then(|| Err(Refusal::no_subscriber(&format!("`{subject}` has no subscriber"))));
    }
    if has_no_responders {
        return Some(Err(Refusal::AllMessages(format!("no stream of JetStream has the subject `{subject}`"))));
    }
    let reply: Value = serde_json::from_slice(payload).ok()?;
    if let Some(reason) = reply["error"]["description"].as_str() {
        return Some(Err(Refusal::OneMessage(format!("JetStream refuses an event: {reason}"))));
    }
    (reply["error"].is_null() && reply["stream"].is_string() && reply["seq"].is_u64()).then_some(Ok(()))
}
