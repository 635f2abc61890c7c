//! Publishes to AMQP 0-9-1, on one channel with RabbitMQ's publisher confirms.

use std::fmt;

use amqp_serde::types::{FieldTable, FieldValue, LongStr, ShortStr};
use amqp_serde::{from_bytes, to_bytes};
use anyhow::{Result, bail, ensure};
use bytes::{Buf, BufMut, Bytes};
use serde::Serialize;

use crate::publisher::Limits;
use crate::wire::{ANSWER_BYTES_MAX, Dialer, Wire};
use crate::{Broker, Message, Outcome, Refusal};

/// The numbers of a class and of one of its methods.
type Method = (u16, u16);

const CONNECTION_START: Method = (10, 10);
const CONNECTION_START_OK: Method = (10, 11);
const CONNECTION_TUNE: Method = (10, 30);
const CONNECTION_TUNE_OK: Method = (10, 31);
const CONNECTION_OPEN: Method = (10, 40);
const CONNECTION_OPEN_OK: Method = (10, 41);
const CONNECTION_CLOSE: Method = (10, 50);
const CONNECTION_BLOCKED: Method = (10, 60);
const CONNECTION_UNBLOCKED: Method = (10, 61);
const CHANNEL_OPEN: Method = (20, 10);
const CHANNEL_OPEN_OK: Method = (20, 11);
const CHANNEL_CLOSE: Method = (20, 40);
const EXCHANGE_DECLARE: Method = (40, 10);
const EXCHANGE_DECLARE_OK: Method = (40, 11);
const BASIC_PUBLISH: Method = (60, 40);
const BASIC_RETURN: Method = (60, 50);
const BASIC_ACK: Method = (60, 80);
const BASIC_NACK: Method = (60, 120);
const CONFIRM_SELECT: Method = (85, 10);
const CONFIRM_SELECT_OK: Method = (85, 11);

const METHOD_FRAME: u8 = 1;
const HEADER_FRAME: u8 = 2;
const BODY_FRAME: u8 = 3;
const HEARTBEAT_FRAME: u8 = 8;
const FRAME_END: u8 = 0xCE;
/// The bytes of a frame before its payload.
const FRAME_HEAD_BYTES: usize = 7;
/// Every broker accepts frames of this size.
const FRAME_BYTES: usize = 4096;
/// The limit that is proposed. A frame with a message's properties cannot be divided.
const FRAME_BYTES_MAX: u32 = 128 << 10;
const CHANNEL: u16 = 1;
/// The flags of the properties `content-type`, `headers` and `delivery-mode`.
const PROPERTY_FLAGS: u16 = 0xB000;
const PRECONDITION_FAILED: u16 = 406;
const NOT_AMQP: &str = "the answer is not that of AMQP 0-9-1: is the URL right, also about TLS?";

pub(crate) struct Amqp {
    pub wire: Wire,
    pub limits: Limits,
    address: String,
    /// The number by which the broker will confirm the next message.
    next_tag: u64,
}

/// The broker has closed the channel or the connection.
#[derive(Debug)]
struct Closed {
    code: u16,
    text: String,
}

impl Closed {
    /// RabbitMQ tells its limit only when it closes the channel of a larger message. The limit ends its text.
    fn message_bytes_max(&self) -> Option<usize> {
        if self.code != PRECONDITION_FAILED {
            return None;
        }
        self.text.rsplit_once(" max size ")?.1.trim().parse().ok()
    }
}

impl fmt::Display for Closed {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "the broker answers {} {}", self.code, self.text)
    }
}

impl Amqp {
    pub async fn open(dialer: &Dialer, address: &str) -> Result<Self> {
        let broker = &dialer.broker;
        let wire = dialer.connect(address).await?;
        let mut amqp = Self { wire, limits: Limits::DEFAULT, address: address.to_owned(), next_tag: 1 };
        amqp.wire.send(b"AMQP\x00\x00\x09\x01").await?;
        amqp.expect(CONNECTION_START).await?;
        let tune = amqp.call(start_ok(broker)?, CONNECTION_TUNE).await?;
        let (_, frame_max, _): (u16, u32, u16) = from_bytes(&tune)?;
        let frame_max = if frame_max == 0 { FRAME_BYTES_MAX } else { frame_max.min(FRAME_BYTES_MAX) };
        // There are no heartbeats, because a connection is either waiting for an answer or closed soon.
        amqp.wire.send(&method_frame(CONNECTION_TUNE_OK, &(CHANNEL, frame_max, 0_u16))?).await?;
        let virtual_host = short(if broker.path.is_empty() { "/" } else { &broker.path })?;
        amqp.call(method_frame(CONNECTION_OPEN, &(virtual_host, short("")?, 0_u8))?, CONNECTION_OPEN_OK).await?;
        amqp.call(method_frame(CHANNEL_OPEN, &short("")?)?, CHANNEL_OPEN_OK).await?;
        amqp.call(method_frame(CONFIRM_SELECT, &0_u8)?, CONFIRM_SELECT_OK).await?;
        if !broker.option("exchange_type").is_empty() {
            amqp.call(declare_exchange(broker)?, EXCHANGE_DECLARE_OK).await?;
        }
        Ok(amqp)
    }

    /// If a message is too large, the whole round counts as refused, and a new connection knows the limit.
    pub async fn publish(&mut self, dialer: &Dialer, round: &[&Message]) -> Result<Vec<Outcome>> {
        let error = match self.send_round(&dialer.broker, round).await {
            Ok(outcomes) => return Ok(outcomes),
            Err(error) => error,
        };
        let Some(bytes_max) = error.downcast_ref::<Closed>().and_then(Closed::message_bytes_max) else {
            return Err(error);
        };
        *self = Self::open(dialer, &self.address).await?;
        self.limits.message_bytes = bytes_max;
        Ok(vec![Err(Refusal::OneMessage(error.to_string())); round.len()])
    }

    async fn send_round(&mut self, broker: &Broker, round: &[&Message]) -> Result<Vec<Outcome>> {
        let mut bytes = Vec::new();
        for message in round {
            bytes.extend(publish_frames(broker, message)?);
        }
        self.wire.send(&bytes).await?;
        let first_tag = self.next_tag;
        self.next_tag += round.len() as u64;

        let mut outcomes: Vec<Option<Outcome>> = vec![None; round.len()];
        // A message comes back before it is acknowledged, and without its tag.
        let mut returned_bodies = Vec::new();
        while outcomes.contains(&None) {
            let (method, arguments) = self.next_method().await?;
            let outcome = match method {
                BASIC_RETURN => {
                    returned_bodies.push(self.take_content().await?);
                    continue;
                }
                BASIC_ACK => Ok(()),
                BASIC_NACK => Err(Refusal::OneMessage("the broker refuses an event: is a queue full?".to_owned())),
                other => bail!("the broker has sent the unexpected method {other:?}"),
            };
            let (last_tag, flags): (u64, u8) = from_bytes(&arguments)?;
            let is_multiple = flags & 1 == 1;
            for (tag, slot) in (first_tag..).zip(&mut outcomes) {
                if tag == last_tag || (is_multiple && (tag < last_tag || last_tag == 0)) {
                    slot.get_or_insert_with(|| outcome.clone());
                }
            }
        }
        let with_returns = |(message, outcome): (&&Message, Outcome)| {
            if returned_bodies.iter().any(|body| message.body == *body) {
                return Err(Refusal::no_subscriber("no queue is bound to the exchange and the routing key"));
            }
            outcome
        };
        Ok(round.iter().zip(outcomes.into_iter().flatten()).map(with_returns).collect())
    }

    /// Returns the connection, which must stay open until the broker has answered.
    pub fn begin_close(mut self) -> Wire {
        let goodbye = method_frame(CONNECTION_CLOSE, &(200_u16, ShortStr::default(), 0_u16, 0_u16));
        self.wire.send_goodbye(&goodbye.unwrap_or_default());
        self.wire
    }

    async fn call(&mut self, request: Vec<u8>, answer: Method) -> Result<Bytes> {
        self.wire.send(&request).await?;
        self.expect(answer).await
    }

    async fn expect(&mut self, wanted: Method) -> Result<Bytes> {
        let (method, arguments) = self.next_method().await?;
        ensure!(method == wanted, "the broker has sent the unexpected method {method:?}");
        Ok(arguments)
    }

    /// Returns the next method with its arguments. Fails if the broker closes or blocks the connection.
    async fn next_method(&mut self) -> Result<(Method, Bytes)> {
        let mut block_reason = None;
        loop {
            let mut payload = match (self.next_frame(METHOD_FRAME).await, &block_reason) {
                (Err(_), Some(reason)) => bail!("the broker blocks publishers: {reason}"),
                (frame, _) => frame?,
            };
            let method = (payload.try_get_u16()?, payload.try_get_u16()?);
            match method {
                CONNECTION_CLOSE | CHANNEL_CLOSE => {
                    let (code, text, _, _): (u16, ShortStr, u16, u16) = from_bytes(&payload)?;
                    bail!(Closed { code, text: text.to_string() });
                }
                CONNECTION_BLOCKED => block_reason = Some(from_bytes::<ShortStr>(&payload)?),
                CONNECTION_UNBLOCKED => block_reason = None,
                _ => return Ok((method, payload)),
            }
        }
    }

    /// Reads the body of a message that has come back.
    async fn take_content(&mut self) -> Result<Vec<u8>> {
        let mut header = self.next_frame(HEADER_FRAME).await?;
        let _class_and_weight = header.try_get_u32()?;
        let length = header.try_get_u64()?;
        ensure!(length <= ANSWER_BYTES_MAX as u64, NOT_AMQP);
        let mut body = Vec::new();
        while (body.len() as u64) < length {
            let part = self.next_frame(BODY_FRAME).await?;
            body.extend_from_slice(&part);
        }
        Ok(body)
    }

    async fn next_frame(&mut self, wanted_type: u8) -> Result<Bytes> {
        loop {
            let mut head = self.wire.take(FRAME_HEAD_BYTES).await?;
            let frame_type = head.get_u8();
            ensure!(frame_type == wanted_type || frame_type == HEARTBEAT_FRAME, NOT_AMQP);
            let _channel = head.get_u16();
            let payload = self.wire.take(head.get_u32() as usize).await?;
            let end = self.wire.take(1).await?;
            ensure!(end[0] == FRAME_END, NOT_AMQP);
            if frame_type == wanted_type {
                return Ok(payload);
            }
        }
    }
}

fn start_ok(broker: &Broker) -> Result<Vec<u8>> {
    let (username, password) = match broker.option("username") {
        // This is the default of AMQP's URLs.
        "" => ("guest", "guest"),
        username => (username, broker.option("password")),
    };
    let capabilities = table([("authentication_failure_close", true.into()), ("connection.blocked", true.into())])?;
    let properties = table([("product", "Onggi".into()), ("capabilities", capabilities.into())])?;
    let response = LongStr::try_from(format!("\0{username}\0{password}"))?;
    method_frame(CONNECTION_START_OK, &(properties, short("PLAIN")?, response, short("en_US")?))
}

fn declare_exchange(broker: &Broker) -> Result<Vec<u8>> {
    let name = short(broker.option("exchange"))?;
    let exchange_type = short(broker.option("exchange_type"))?;
    // The exchanges `amq.*` exist in every broker, and can only be looked up.
    let is_passive = broker.option("exchange").starts_with("amq.");
    let flags =
        u8::from(is_passive) | (u8::from(broker.is_on("durable")) << 1) | (u8::from(broker.is_on("auto_deleted")) << 2);
    method_frame(EXCHANGE_DECLARE, &(0_u16, name, exchange_type, flags, FieldTable::new()))
}

fn publish_frames(broker: &Broker, message: &Message) -> Result<Vec<u8>> {
    let exchange = short(broker.option("exchange"))?;
    let routing_key = short(broker.option("routing_key"))?;
    let is_mandatory = broker.is_on("require_subscriber");
    let mut bytes = method_frame(BASIC_PUBLISH, &(0_u16, exchange, routing_key, u8::from(is_mandatory)))?;

    let headers = table([("minio-bucket", message.bucket().into()), ("minio-event", message.event_name().into())])?;
    let properties =
        (PROPERTY_FLAGS, short("application/json")?, headers, broker.option("delivery_mode").parse::<u8>()?);
    let header = to_bytes(&(BASIC_PUBLISH.0, 0_u16, message.body.len() as u64, properties))?;
    bytes.extend(frame(HEADER_FRAME, CHANNEL, &header));
    for part in message.body.chunks(FRAME_BYTES - FRAME_HEAD_BYTES - 1) {
        bytes.extend(frame(BODY_FRAME, CHANNEL, part));
    }
    Ok(bytes)
}

fn method_frame(method: Method, arguments: &impl Serialize) -> Result<Vec<u8>> {
    let channel = if method.0 == CONNECTION_OPEN.0 { 0 } else { CHANNEL };
    Ok(frame(METHOD_FRAME, channel, &to_bytes(&(method, arguments))?))
}

fn frame(frame_type: u8, channel: u16, payload: &[u8]) -> Vec<u8> {
    let mut bytes = vec![frame_type];
    bytes.put_u16(channel);
    bytes.put_u32(payload.len() as u32);
    bytes.put_slice(payload);
    bytes.put_u8(FRAME_END);
    bytes
}

fn short(text: &str) -> Result<ShortStr> {
    Ok(text.try_into()?)
}

fn table(fields: [(&str, FieldValue); 2]) -> Result<FieldTable> {
    let mut table = FieldTable::new();
    for (name, value) in fields {
        table.insert(short(name)?, value);
    }
    Ok(table)
}
