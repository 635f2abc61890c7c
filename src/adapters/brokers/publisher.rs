//! Publishes pages of messages in rounds, over a few connections that stay open (docs/internals/brokers.md).
//!
//! Invariant: a message counts as confirmed only if all earlier messages of its key do.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, anyhow};
use onggi_outbound::client::AddressGuard;
use onggi_outbound::quoted;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};

use crate::amqp::Amqp;
use crate::kafka::Kafka;
use crate::mqtt::Mqtt;
use crate::nats::Nats;
use crate::redis::Redis;
use crate::wire::{Dialer, Wire};
use crate::{Broker, Kind, Message, Outcome, Refusal};

const CONNECTIONS_MAX: usize = 4;
/// It is shorter than the time after which any of the brokers expects a sign of life.
const IDLE_MAX: Duration = Duration::from_secs(30);
/// The limit for a whole page, because a broker could keep a connection busy without ever confirming.
const PAGE_TIME_MAX: Duration = Duration::from_secs(120);
/// A round ends when it has this many bytes. Kafka takes batches of 1 MB by default.
const ROUND_BYTES: usize = 256 << 10;
/// For this long after a refusal, a round has at most one message of each key, so that none overtakes a refused one.
const CAUTION: Duration = Duration::from_secs(60);

pub struct Publisher {
    dialer: Dialer,
    permits: Semaphore,
    /// The connections that are not in use, each with the time of its last use.
    idle: Mutex<Vec<(Instant, Connection)>>,
    /// The connections whose last answer is on its way. The next `close_idle_connections` ends them.
    closing: Mutex<Vec<Wire>>,
    refused_at: Mutex<Option<Instant>>,
}

#[derive(Debug, PartialEq, Eq)]
pub struct Receipt {
    /// For each message, whether the broker has it.
    pub is_confirmed: Vec<bool>,
    /// Why the first of the other messages is not confirmed.
    pub problem: Option<String>,
    /// Whether the problem holds for all messages.
    pub is_unavailable: bool,
}

impl Publisher {
    /// `authorities` is a text in PEM, whose certificates are trusted besides the system's and the broker's `ca`.
    pub fn new(broker: Broker, guard: Arc<dyn AddressGuard>, authorities: &str) -> Result<Self> {
        Ok(Self {
            dialer: Dialer::new(broker, guard, authorities)?,
            permits: Semaphore::new(CONNECTIONS_MAX),
            idle: Mutex::default(),
            closing: Mutex::default(),
            refused_at: Mutex::default(),
        })
    }

    /// Sends the messages. The call can be cancelled at any point.
    pub async fn publish(&self, messages: &[Message]) -> Receipt {
        let _permit = self.permits.acquire().await;
        let mut page = Page::new(messages);
        let ended = timeout(PAGE_TIME_MAX, self.send_page(&mut page)).await;
        let ended = ended.unwrap_or_else(|_| Err(anyhow!("no confirmation within {} s", PAGE_TIME_MAX.as_secs())));
        let is_unavailable = ended.is_err() || page.are_all_refused;
        let problem = page.refusal.or(ended.err().map(|error| format!("{error:#}")));
        let problem = problem.map(|problem| quoted(&self.dialer.broker.without_secrets(&problem)));
        Receipt { is_confirmed: page.is_confirmed, problem, is_unavailable }
    }

    /// Closes the connections that have been idle for long, and returns whether others are left.
    pub fn close_idle_connections(&self) -> bool {
        let mut idle = self.idle.lock();
        let mut closing = self.closing.lock();
        closing.drain(..).for_each(Wire::close);
        let expired = idle.extract_if(.., |(since, _)| since.elapsed() >= IDLE_MAX);
        closing.extend(expired.filter_map(|(_, connection)| connection.close()));
        !idle.is_empty() || !closing.is_empty()
    }

    /// Uses an idle connection, or else tries the hosts of the URL in turn. A host may accept the connection and then fail,
    /// like a Redis that has become a replica. The error is that of the first host.
    async fn send_page(&self, page: &mut Page<'_>) -> Result<()> {
        if let Some(connection) = self.take_idle() {
            return self.send_rounds(connection, true, page).await;
        }
        let mut first_error = None;
        for address in self.dialer.broker.addresses() {
            let sent = match Connection::open(&self.dialer, address).await {
                Ok(connection) => self.send_rounds(connection, false, page).await,
                Err(error) => Err(error),
            };
            let Err(error) = sent else { return Ok(()) };
            first_error = first_error.or(Some(error.context(address.clone())));
        }
        Err(first_error.unwrap_or_else(|| anyhow!("the URL has no host")))
    }

    /// `is_proven` says whether the connection has carried a round before.
    async fn send_rounds(&self, mut connection: Connection, mut is_proven: bool, page: &mut Page<'_>) -> Result<()> {
        while !page.waiting.is_empty() && !page.are_all_refused {
            let mut limits = connection.limits();
            if !is_proven {
                limits.messages = 1;
            }
            let is_cautious = self.refused_at.lock().is_some_and(|time| time.elapsed() < CAUTION);
            let round = page.next_round(limits, is_cautious);
            if round.is_empty() {
                continue;
            }
            let messages = page.messages_of(&round);
            let outcomes = connection.publish(&self.dialer, &messages).await.inspect_err(|_| page.put_back(&round))?;
            // Kafka takes all events of a key in a round, or none.
            if outcomes.iter().any(Result::is_err) && self.dialer.broker.kind() != Kind::Kafka {
                *self.refused_at.lock() = Some(Instant::now());
            }
            page.record(&round, outcomes);
            is_proven = true;
        }
        self.idle.lock().push((Instant::now(), connection));
        Ok(())
    }

    fn take_idle(&self) -> Option<Connection> {
        self.close_idle_connections();
        let mut idle = self.idle.lock();
        idle.retain_mut(|(_, connection)| connection.is_open());
        idle.pop().map(|(_, connection)| connection)
    }
}

/// What a broker accepts.
#[derive(Clone, Copy)]
pub(crate) struct Limits {
    /// The most messages that are not confirmed yet.
    pub messages: usize,
    pub message_bytes: usize,
}

impl Limits {
    pub const DEFAULT: Self = Self { messages: 256, message_bytes: usize::MAX };
}

enum Connection {
    Amqp(Amqp),
    Kafka(Kafka),
    Mqtt(Mqtt),
    Nats(Nats),
    Redis(Redis),
}

impl Connection {
    async fn open(dialer: &Dialer, address: &str) -> Result<Self> {
        Ok(match dialer.broker.kind() {
            Kind::Amqp => Self::Amqp(Amqp::open(dialer, address).await?),
            Kind::Kafka => Self::Kafka(Kafka::open(dialer, address).await?),
            Kind::Mqtt => Self::Mqtt(Mqtt::open(dialer, address).await?),
            Kind::Nats => Self::Nats(Nats::open(dialer, address).await?),
            Kind::Redis => Self::Redis(Redis::open(dialer, address).await?),
        })
    }

    /// Returns an outcome for each message. After an error, the connection is useless.
    async fn publish(&mut self, dialer: &Dialer, round: &[&Message]) -> Result<Vec<Outcome>> {
        match self {
            Self::Amqp(amqp) => amqp.publish(dialer, round).await,
            Self::Kafka(kafka) => kafka.publish(dialer, round).await,
            Self::Mqtt(mqtt) => mqtt.publish(&dialer.broker, round).await,
            Self::Nats(nats) => nats.publish(&dialer.broker, round).await,
            Self::Redis(redis) => redis.publish(&dialer.broker, round).await,
        }
    }

    fn limits(&self) -> Limits {
        match self {
            Self::Amqp(Amqp { limits, .. })
            | Self::Kafka(Kafka { limits, .. })
            | Self::Mqtt(Mqtt { limits, .. })
            | Self::Nats(Nats { limits, .. }) => *limits,
            Self::Redis(_) => Limits::DEFAULT,
        }
    }

    fn is_open(&mut self) -> bool {
        match self {
            Self::Amqp(Amqp { wire, .. })
            | Self::Mqtt(Mqtt { wire, .. })
            | Self::Nats(Nats { wire, .. })
            | Self::Redis(Redis { wire }) => wire.is_open(),
            Self::Kafka(kafka) => kafka.is_open(),
        }
    }

    /// Returns the connection if it has to wait for an answer first.
    fn close(self) -> Option<Wire> {
        match self {
            Self::Amqp(amqp) => return Some(amqp.begin_close()),
            Self::Kafka(kafka) => kafka.close(),
            Self::Mqtt(mqtt) => mqtt.close(),
            Self::Nats(Nats { wire, .. }) | Self::Redis(Redis { wire }) => wire.close(),
        }
        None
    }
}

/// The progress of one call. Messages are named by their index.
struct Page<'a> {
    messages: &'a [Message],
    /// The messages that were not sent yet, in order.
    waiting: Vec<usize>,
    is_confirmed: Vec<bool>,
    refused_keys: HashSet<&'a str>,
    /// The reason of the first refusal.
    refusal: Option<String>,
    /// Whether the broker has given a reason that holds for every message.
    are_all_refused: bool,
}

impl<'a> Page<'a> {
    fn new(messages: &'a [Message]) -> Self {
        Self {
            messages,
            waiting: (0..messages.len()).collect(),
            is_confirmed: vec![false; messages.len()],
            refused_keys: HashSet::new(),
            refusal: None,
            are_all_refused: false,
        }
    }

    /// Takes the next messages. The round is empty if the first waiting message is too large, which refuses it.
    fn next_round(&mut self, limits: Limits, is_cautious: bool) -> Vec<usize> {
        let mut round = Vec::new();
        let mut keys = HashSet::new();
        let mut bytes = 0;
        for index in self.waiting.clone() {
            let messages = self.messages;
            let message = &messages[index];
            if message.body.len() > limits.message_bytes {
                if round.is_empty() {
                    let reason =
                        format!("an event has {} bytes, which is more than the broker takes", message.body.len());
                    self.record(&[index], vec![Err(Refusal::OneMessage(reason))]);
                }
                break;
            }
            if keys.insert(message.key()) || !is_cautious {
                round.push(index);
                bytes += message.body.len();
            }
            if round.len() >= limits.messages || bytes >= ROUND_BYTES {
                break;
            }
        }
        self.waiting.retain(|index| round.binary_search(index).is_err());
        round
    }

    /// Takes back a round whose outcome is unknown.
    fn put_back(&mut self, round: &[usize]) {
        self.waiting.extend(round);
        self.waiting.sort_unstable();
    }

    fn messages_of(&self, round: &[usize]) -> Vec<&'a Message> {
        let messages = self.messages;
        round.iter().map(|index| &messages[*index]).collect()
    }

    fn record(&mut self, round: &[usize], outcomes: Vec<Outcome>) {
        let messages = self.messages;
        for (index, outcome) in round.iter().zip(outcomes) {
            let key = messages[*index].key();
            match outcome {
                Ok(()) => self.is_confirmed[*index] = !self.refused_keys.contains(key),
                Err(refusal) => {
                    self.are_all_refused |= matches!(refusal, Refusal::AllMessages(_));
                    let (Refusal::OneMessage(reason) | Refusal::AllMessages(reason)) = refusal;
                    self.refused_keys.insert(key);
                    self.refusal.get_or_insert(reason);
                }
            }
        }
        self.waiting.retain(|index| !self.refused_keys.contains(messages[*index].key()));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn messages(keys: &str) -> Vec<Message> {
        keys.split(' ').map(|key| Message::new(json!({"Key": key}))).collect()
    }

    #[test]
    fn the_events_of_one_key_share_a_round_unless_the_broker_has_refused_lately() {
        let messages = messages("a a b a");
        assert_eq!(Page::new(&messages).next_round(Limits::DEFAULT, false), [0, 1, 2, 3]);
        let mut page = Page::new(&messages);
        let rounds = [(); 3].map(|()| page.next_round(Limits::DEFAULT, true));
        assert_eq!(rounds, [vec![0, 2], vec![1], vec![3]]);
    }

    #[test]
    fn a_refusal_holds_back_the_later_events_of_its_key_only() {
        let messages = messages("a a a b a b");
        let mut page = Page::new(&messages);
        let round = page.next_round(Limits { messages: 4, ..Limits::DEFAULT }, false);
        page.record(&round, vec![Ok(()), Err(Refusal::OneMessage("full".to_owned())), Ok(()), Ok(())]);
        assert_eq!(page.is_confirmed, [true, false, false, true, false, false]);
        assert_eq!((page.waiting, page.refusal), (vec![5], Some("full".to_owned())));
    }

    #[test]
    fn an_event_that_is_too_large_is_not_sent() {
        let messages = messages("a a-long-key b");
        let mut page = Page::new(&messages);
        let limits = Limits { message_bytes: messages[0].body.len(), ..Limits::DEFAULT };
        assert_eq!([(); 3].map(|()| page.next_round(limits, false)), [vec![0], vec![], vec![2]]);
        assert!(page.waiting.is_empty() && page.refusal.is_some());
    }
}
