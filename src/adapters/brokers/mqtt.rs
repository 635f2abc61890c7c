//! Publishes to MQTT with QoS 1 or 2. It speaks MQTT 5, whose acknowledgements can report a refusal, and 3.1.1 to brokers
//! that do not have it.

use anyhow::{Context, Result, bail, ensure};
use bytes::BytesMut;
use rumqttc::mqttbytes::{self as codec4, v4};
use rumqttc::v5::mqttbytes::{self as codec5, v5};

use crate::publisher::Limits;
use crate::wire::{ANSWER_BYTES_MAX, Dialer, Wire};
use crate::{Broker, Message, Outcome, Refusal};

/// A connection is closed before it has been idle for this long, so it needs no pings.
const KEEP_ALIVE_SECONDS: u16 = 60;
/// MQTT 3.1.1 does not tell how many unconfirmed messages a broker takes. This is mosquitto's default.
const V4_MESSAGES_MAX: usize = 20;
/// The most bytes of a PUBLISH packet besides its topic and its payload.
const PUBLISH_OVERHEAD: usize = 10;
/// The start of a CONNACK of MQTT 3.1.1, which is shorter than that of MQTT 5.
const V4_CONNACK: [u8; 2] = [0x20, 2];
/// The first byte of these packets.
const PUBACK: u8 = 0x40;
const PUBREC: u8 = 0x50;
const PACKET_TOO_LARGE: u8 = 0x95;
const DISCONNECT: [u8; 2] = [0xE0, 0];

pub(crate) struct Mqtt {
    pub wire: Wire,
    pub limits: Limits,
    is_v5: bool,
}

/// A PUBACK, a PUBREC or a PUBCOMP.
struct Acknowledgement {
    id: u16,
    verdict: Verdict,
}

enum Verdict {
    Accepted,
    NoSubscriber,
    Refused(String),
}

impl Mqtt {
    pub async fn open(dialer: &Dialer, address: &str) -> Result<Self> {
        if let Some(mqtt) = Self::open_v5(dialer, address).await? {
            return Ok(mqtt);
        }
        let old = Self::open_v4(dialer, address).await?;
        // The first attempt may only have failed because the broker was still starting.
        match Self::open_v5(dialer, address).await? {
            Some(mqtt) => {
                old.close();
                Ok(mqtt)
            }
            None => Ok(old),
        }
    }

    /// Returns `None` if the broker does not seem to speak MQTT 5.
    async fn open_v5(dialer: &Dialer, address: &str) -> Result<Option<Self>> {
        let broker = &dialer.broker;
        let mut mqtt = Self { wire: dialer.connect(address).await?, limits: Limits::DEFAULT, is_v5: true };
        let connect =
            v5::Connect { keep_alive: KEEP_ALIVE_SECONDS, client_id: client_id(), clean_start: true, properties: None };
        let login = credentials(broker).map(|(username, password)| v5::Login::new(username, password));
        let mut bytes = BytesMut::new();
        v5::Packet::Connect(connect, None, login).write(&mut bytes, None)?;
        mqtt.wire.send(&bytes).await?;
        while mqtt.wire.received.len() < V4_CONNACK.len() {
            if mqtt.wire.receive().await.is_err() {
                return Ok(None);
            }
        }
        if mqtt.wire.received.starts_with(&V4_CONNACK) {
            return Ok(None);
        }
        let v5::Packet::ConnAck(answer) = mqtt.next_v5().await? else { bail!("the answer is not that of MQTT") };
        match answer.code {
            v5::ConnectReturnCode::Success => {}
            v5::ConnectReturnCode::UnsupportedProtocolVersion => return Ok(None),
            code => bail!("the broker refuses the connection: {code:?}"),
        }
        if let Some(properties) = answer.properties {
            let qos = if is_qos_2(broker) { 2 } else { 1 };
            ensure!(properties.max_qos.is_none_or(|max| max >= qos), "the broker does not have QoS {qos}");
            if let Some(max) = properties.receive_max {
                mqtt.limits.messages = usize::from(max).clamp(1, Limits::DEFAULT.messages);
            }
            if let Some(max) = properties.max_packet_size {
                mqtt.limits.message_bytes =
                    (max as usize).saturating_sub(PUBLISH_OVERHEAD + broker.option("topic").len());
            }
        }
        Ok(Some(mqtt))
    }

    async fn open_v4(dialer: &Dialer, address: &str) -> Result<Self> {
        let limits = Limits { messages: V4_MESSAGES_MAX, ..Limits::DEFAULT };
        let mut mqtt = Self { wire: dialer.connect(address).await?, limits, is_v5: false };
        let mut connect = v4::Connect::new(client_id());
        connect.keep_alive = KEEP_ALIVE_SECONDS;
        connect.login = credentials(&dialer.broker).map(|(username, password)| v4::Login::new(username, password));
        let mut bytes = BytesMut::new();
        connect.write(&mut bytes)?;
        mqtt.wire.send(&bytes).await?;
        let v4::Packet::ConnAck(answer) = mqtt.next_v4().await? else { bail!("the answer is not that of MQTT") };
        ensure!(answer.code == v4::ConnectReturnCode::Success, "the broker refuses the connection: {:?}", answer.code);
        Ok(mqtt)
    }

    pub async fn publish(&mut self, broker: &Broker, round: &[&Message]) -> Result<Vec<Outcome>> {
        let mut bytes = BytesMut::new();
        for (id, message) in (1..).zip(round) {
            self.write_publish(&mut bytes, broker, id, message)?;
        }
        self.wire.send(&bytes).await?;
        let mut verdicts = Vec::new();
        verdicts.resize_with(round.len(), || None);
        for _ in round {
            let Acknowledgement { id, verdict } = self.next_acknowledgement().await?;
            let slot = usize::from(id).checked_sub(1).and_then(|index| verdicts.get_mut(index));
            *slot.context("the broker acknowledges an unknown message")? = Some(verdict);
        }
        let verdicts: Option<Vec<Verdict>> = verdicts.into_iter().collect();
        let verdicts = verdicts.context("the broker acknowledges a message twice")?;
        if is_qos_2(broker) {
            self.release(&verdicts).await?;
        }
        let topic = broker.option("topic");
        let outcome = |verdict: Verdict| match verdict {
            Verdict::NoSubscriber if broker.is_on("require_subscriber") => {
                Err(Refusal::no_subscriber(&format!("`{topic}` has no subscriber")))
            }
            Verdict::Accepted | Verdict::NoSubscriber => Ok(()),
            Verdict::Refused(reason) => Err(Refusal::OneMessage(format!("the broker refuses an event: {reason}"))),
        };
        Ok(verdicts.into_iter().map(outcome).collect())
    }

    pub fn close(mut self) {
        self.wire.send_goodbye(&DISCONNECT);
        self.wire.close();
    }

    fn write_publish(&self, bytes: &mut BytesMut, broker: &Broker, pkid: u16, message: &Message) -> Result<()> {
        let topic = broker.option("topic");
        let payload = message.body.clone();
        if self.is_v5 {
            let qos = if is_qos_2(broker) { codec5::QoS::ExactlyOnce } else { codec5::QoS::AtLeastOnce };
            v5::Publish { pkid, ..v5::Publish::new(topic, qos, payload, None) }.write(bytes)?;
        } else {
            let qos = if is_qos_2(broker) { codec4::QoS::ExactlyOnce } else { codec4::QoS::AtLeastOnce };
            v4::Publish { pkid, ..v4::Publish::from_bytes(topic, qos, payload) }.write(bytes)?;
        }
        Ok(())
    }

    /// The second step of QoS 2.
    async fn release(&mut self, verdicts: &[Verdict]) -> Result<()> {
        let mut bytes = BytesMut::new();
        let mut count = 0;
        for (id, verdict) in (1..).zip(verdicts) {
            if !matches!(verdict, Verdict::Refused(_)) {
                // Without a reason, the packet is the same in both versions.
                v4::PubRel::new(id).write(&mut bytes)?;
                count += 1;
            }
        }
        self.wire.send(&bytes).await?;
        for _ in 0..count {
            if let Verdict::Refused(reason) = self.next_acknowledgement().await?.verdict {
                bail!("the broker has lost an event: {reason}");
            }
        }
        Ok(())
    }

    async fn next_acknowledgement(&mut self) -> Result<Acknowledgement> {
        if !self.is_v5 {
            return match self.next_v4().await? {
                v4::Packet::PubAck(v4::PubAck { pkid })
                | v4::Packet::PubRec(v4::PubRec { pkid })
                | v4::Packet::PubComp(v4::PubComp { pkid }) => {
                    Ok(Acknowledgement { id: pkid, verdict: Verdict::Accepted })
                }
                _ => bail!("the broker has sent an unexpected packet"),
            };
        }
        if let Some(id) = self.take_size_refusal().await? {
            return Ok(Acknowledgement { id, verdict: Verdict::Refused("it is too large".to_owned()) });
        }
        let (id, verdict) = match self.next_v5().await? {
            v5::Packet::PubAck(ack) => match ack.reason {
                v5::PubAckReason::Success => (ack.pkid, Verdict::Accepted),
                v5::PubAckReason::NoMatchingSubscribers => (ack.pkid, Verdict::NoSubscriber),
                reason => (ack.pkid, Verdict::Refused(format!("{reason:?}"))),
            },
            v5::Packet::PubRec(ack) => match ack.reason {
                v5::PubRecReason::Success => (ack.pkid, Verdict::Accepted),
                v5::PubRecReason::NoMatchingSubscribers => (ack.pkid, Verdict::NoSubscriber),
                reason => (ack.pkid, Verdict::Refused(format!("{reason:?}"))),
            },
            v5::Packet::PubComp(ack) => match ack.reason {
                v5::PubCompReason::Success => (ack.pkid, Verdict::Accepted),
                reason => (ack.pkid, Verdict::Refused(format!("{reason:?}"))),
            },
            v5::Packet::Disconnect(last) => bail!("the broker has closed the connection: {:?}", last.reason_code),
            _ => bail!("the broker has sent an unexpected packet"),
        };
        Ok(Acknowledgement { id, verdict })
    }

    /// Takes the next packet if it refuses a message because of its size, and returns the id of that message. mosquitto
    /// sends this reason although MQTT 5 does not allow it in an acknowledgement, so the codec would fail.
    async fn take_size_refusal(&mut self) -> Result<Option<u16>> {
        loop {
            match self.wire.received[..] {
                [PUBACK | PUBREC, length @ 3..=127, id_high, id_low, PACKET_TOO_LARGE, ..] => {
                    self.wire.take(2 + usize::from(length)).await?;
                    return Ok(Some(u16::from_be_bytes([id_high, id_low])));
                }
                [] | [_] => {}
                [PUBACK | PUBREC, 3..=127, ..] if self.wire.received.len() < 5 => {}
                _ => return Ok(None),
            }
            self.wire.receive().await?;
        }
    }

    async fn next_v4(&mut self) -> Result<v4::Packet> {
        loop {
            match v4::Packet::read(&mut self.wire.received, ANSWER_BYTES_MAX) {
                Err(codec4::Error::InsufficientBytes(_)) => {}
                packet => return Ok(packet?),
            }
            self.wire.receive().await?;
        }
    }

    async fn next_v5(&mut self) -> Result<v5::Packet> {
        loop {
            match v5::Packet::read(&mut self.wire.received, None) {
                Err(codec5::Error::InsufficientBytes(_)) => {}
                packet => return Ok(packet?),
            }
            self.wire.receive().await?;
        }
    }
}

/// Each connection has an id of its own, because a broker closes the older of two with the same id. Every broker accepts
/// 23 letters and digits.
fn client_id() -> String {
    format!("onggi{:016x}", rand::random::<u64>())
}

fn credentials(broker: &Broker) -> Option<(&str, &str)> {
    let username = broker.option("username");
    (!username.is_empty()).then(|| (username, broker.option("password")))
}

fn is_qos_2(broker: &Broker) -> bool {
    broker.option("qos") == "2"
}
