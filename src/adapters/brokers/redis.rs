//! Writes events to Redis: appended to a list (the format `access`), or as the last event of each object in a hash (the
//! format `namespace`).
//!
//! Invariant: in a round, one command has all events of a key, so Redis takes all of them or none.

use std::collections::BTreeMap;

use anyhow::{Result, anyhow, bail, ensure};
use redis_protocol::resp2::decode::decode;
use redis_protocol::resp2::encode::encode;
use redis_protocol::resp2::types::{OwnedFrame, Resp2Frame};
use serde_json::json;

use crate::wire::{Dialer, Wire};
use crate::{Broker, Message, Outcome};

/// The events that remove an object from the hash.
const REMOVALS: [&str; 2] = ["s3:ObjectRemoved:Delete", "s3:LifecycleExpiration:Delete"];

pub(crate) struct Redis {
    pub wire: Wire,
}

impl Redis {
    pub async fn open(dialer: &Dialer, address: &str) -> Result<Self> {
        let broker = &dialer.broker;
        let mut redis = Self { wire: dialer.connect(address).await? };
        match (broker.option("username"), broker.option("password")) {
            ("", "") => {}
            ("", password) => redis.call("AUTH", &[password]).await?,
            (username, password) => redis.call("AUTH", &[username, password]).await?,
        }
        if !broker.path.is_empty() {
            redis.call("SELECT", &[broker.path.as_str()]).await?;
        }
        Ok(redis)
    }

    pub async fn publish(&mut self, broker: &Broker, round: &[&Message]) -> Result<Vec<Outcome>> {
        // An error concerns the whole server or the whole Redis key. The next connection may find another primary.
        for (command, values) in commands(broker.option("format"), round) {
            let mut arguments = vec![broker.option("key")];
            arguments.extend(values.iter().map(String::as_str));
            self.call(command, &arguments).await?;
        }
        Ok(vec![Ok(()); round.len()])
    }

    async fn call(&mut self, command: &str, arguments: &[&str]) -> Result<()> {
        self.wire.send(&encoded(command, arguments)?).await?;
        // These commands have replies of one line.
        let line = self.wire.take_line().await?;
        ensure!(b"+-:".contains(&line[0]), "the answer is not that of Redis");
        match decode(&line).map_err(|error| anyhow!("{error}"))? {
            Some((OwnedFrame::SimpleString(_) | OwnedFrame::Integer(_), _)) => Ok(()),
            Some((OwnedFrame::Error(error), _)) => bail!("Redis refuses {command}: {error}"),
            _ => bail!("the answer is not that of Redis"),
        }
    }
}

/// Returns each command with its arguments after the Redis key.
fn commands(format: &str, round: &[&Message]) -> Vec<(&'static str, Vec<String>)> {
    if format == "access" {
        let entry = |message: &&Message| {
            let records = &message.document["Records"];
            json!([{"Event": records, "EventTime": records[0]["eventTime"]}]).to_string()
        };
        return vec![("RPUSH", round.iter().map(entry).collect())];
    }
    let mut last_events = BTreeMap::new();
    for message in round {
        last_events.insert(message.key(), *message);
    }
    let mut set = Vec::new();
    let mut removed = Vec::new();
    for (key, message) in last_events {
        if REMOVALS.contains(&message.event_name()) {
            removed.push(key.to_owned());
        } else {
            set.extend([key.to_owned(), json!({"Records": message.document["Records"]}).to_string()]);
        }
    }
    [("HDEL", removed), ("HSET", set)].into_iter().filter(|(_, values)| !values.is_empty()).collect()
}

fn encoded(command: &str, arguments: &[&str]) -> Result<Vec<u8>> {
    let words = [command].into_iter().chain(arguments.iter().copied());
    let frame = OwnedFrame::Array(words.map(|word| OwnedFrame::BulkString(word.into())).collect());
    let mut bytes = vec![0; frame.encode_len(false)];
    let length = encode(&mut bytes, &frame, false).map_err(|error| anyhow!("{error}"))?;
    bytes.truncate(length);
    Ok(bytes)
}
