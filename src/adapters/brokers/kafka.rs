//! Produces to Kafka with `acks=all`. The versions of its requests are those that every Kafka from 1.0 to 4 accepts.
//!
//! The responses are parsed here, because `kafka-protocol` allocates as much memory as a response claims to need.
//!
//! Invariant: in a round, one batch has all events of a key, so Kafka takes all of them or none.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, anyhow, bail, ensure};
use bytes::{Buf, Bytes};
use kafka_protocol::ResponseError;
use kafka_protocol::indexmap::IndexMap;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    ApiKey, MetadataRequest, ProduceRequest, RequestHeader, SaslAuthenticateRequest, SaslHandshakeRequest, TopicName,
};
use kafka_protocol::protocol::{Encodable, HeaderVersion, StrBytes};
use kafka_protocol::records::{self, Compression, Record, RecordBatchEncoder, RecordEncodeOptions, TimestampType};
use tokio::time::Instant;

use crate::publisher::Limits;
use crate::scram::Scram;
use crate::wire::{Dialer, PATIENCE, Wire};
use crate::{Broker, Message, Outcome, Refusal};

/// A kind of request, and the version in which it is sent.
type Api = (ApiKey, i16);

const PRODUCE: Api = (ApiKey::Produce, 3);
const METADATA: Api = (ApiKey::Metadata, 4);
const SASL_HANDSHAKE: Api = (ApiKey::SaslHandshake, 1);
const SASL_AUTHENTICATE: Api = (ApiKey::SaslAuthenticate, 0);
const ALL_REPLICAS: i16 = -1;
/// After this time, the metadata is read again, to find new partitions.
const METADATA_AGE_MAX: Duration = Duration::from_secs(60);

pub(crate) struct Kafka {
    pub limits: Limits,
    /// The address that is asked for metadata.
    bootstrap: String,
    /// The connections, by address.
    wires: HashMap<String, Wire>,
    /// For each partition of the topic, the address of its leader, if it has one.
    leaders: Vec<Option<String>>,
    /// When `leaders` was read. It is `None` after an error.
    read_at: Option<Instant>,
}

/// The indexes of a round's messages, by partition.
type Batches = BTreeMap<i32, Vec<usize>>;

impl Kafka {
    pub async fn open(dialer: &Dialer, address: &str) -> Result<Self> {
        let mut kafka = Self {
            limits: Limits::DEFAULT,
            bootstrap: address.to_owned(),
            wires: HashMap::new(),
            leaders: Vec::new(),
            read_at: None,
        };
        kafka.read_metadata(dialer).await?;
        Ok(kafka)
    }

    pub async fn publish(&mut self, dialer: &Dialer, round: &[&Message]) -> Result<Vec<Outcome>> {
        if self.read_at.is_none_or(|time| time.elapsed() >= METADATA_AGE_MAX) {
            self.read_metadata(dialer).await?;
        }
        let mut outcomes: Vec<Result<(), String>> = Vec::new();
        let mut by_leader: BTreeMap<String, Batches> = BTreeMap::new();
        for (index, message) in round.iter().enumerate() {
            let partition = partition_of(message.key(), self.leaders.len());
            outcomes.push(Err(format!("partition {partition} has no leader")));
            if let Some(leader) = &self.leaders[partition] {
                by_leader.entry(leader.clone()).or_default().entry(partition as i32).or_default().push(index);
            }
        }
        for (leader, batches) in by_leader {
            let request = produce_request(&dialer.broker, round, &batches)?;
            let codes = self.call(dialer, &leader, &request).await.and_then(parse_produce_response);
            for (partition, indexes) in batches {
                let outcome = match &codes {
                    Ok(codes) => self.batch_outcome(partition, codes.get(&partition).copied(), indexes.len()),
                    Err(error) => Err(format!("{leader}: {error:#}")),
                };
                for index in indexes {
                    outcomes[index] = outcome.clone();
                }
            }
        }
        if outcomes.iter().any(Result::is_err) {
            self.read_at = None;
        }
        Ok(outcomes.into_iter().map(|outcome| outcome.map_err(Refusal::OneMessage)).collect())
    }

    pub fn is_open(&mut self) -> bool {
        self.wires.values_mut().all(Wire::is_open)
    }

    pub fn close(self) {
        self.wires.into_values().for_each(Wire::close);
    }

    fn batch_outcome(&mut self, partition: i32, code: Option<i16>, length: usize) -> Result<(), String> {
        let code = code.ok_or_else(|| format!("the response leaves out partition {partition}"))?;
        let Some(error) = ResponseError::try_from_code(code) else { return Ok(()) };
        if matches!(error, ResponseError::MessageTooLarge | ResponseError::RecordListTooLarge) && length > 1 {
            self.limits.messages = length / 2;
        }
        Err(format!("partition {partition} refuses events: {error}"))
    }

    async fn read_metadata(&mut self, dialer: &Dialer) -> Result<()> {
        let topic = MetadataRequestTopic::default().with_name(Some(topic_name(&dialer.broker)));
        let request = MetadataRequest::default().with_topics(Some(vec![topic])).with_allow_auto_topic_creation(true);
        let request = encoded(&request, METADATA)?;
        let bootstrap = self.bootstrap.clone();
        let response = self.call(dialer, &bootstrap, &request).await?;
        let leaders = parse_leaders(response).with_context(|| format!("topic `{}`", dialer.broker.option("topic")))?;
        self.wires
            .retain(|address, _| *address == bootstrap || leaders.iter().flatten().any(|leader| leader == address));
        self.leaders = leaders;
        self.read_at = Some(Instant::now());
        Ok(())
    }

    async fn call(&mut self, dialer: &Dialer, address: &str, request: &[u8]) -> Result<Bytes> {
        let wire = match self.wires.entry(address.to_owned()) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(connect(dialer, address).await?),
        };
        let response = exchange(wire, request).await;
        if response.is_err() {
            self.wires.remove(address);
        }
        response
    }
}

async fn connect(dialer: &Dialer, address: &str) -> Result<Wire> {
    let mut wire = dialer.connect(address).await?;
    if !dialer.broker.option("username").is_empty() {
        authenticate(&mut wire, &dialer.broker).await.context("SASL")?;
    }
    Ok(wire)
}

async fn authenticate(wire: &mut Wire, broker: &Broker) -> Result<()> {
    let mechanism = broker.option("sasl_mechanism");
    let username = broker.option("username");
    let password = broker.option("password");
    let handshake = SaslHandshakeRequest::default().with_mechanism(mechanism.to_ascii_uppercase().into());
    let mut response = exchange(wire, &encoded(&handshake, SASL_HANDSHAKE)?).await?;
    check(response.try_get_i16()?)?;
    if mechanism == "plain" {
        return sasl_step(wire, format!("\0{username}\0{password}")).await.map(drop);
    }
    let scram = Scram::new(mechanism, username, format!("{:032x}", rand::random::<u128>()));
    let challenge = sasl_step(wire, scram.first_message()).await?;
    let proof = scram.prove(&challenge, password)?;
    let answer = sasl_step(wire, proof.message).await?;
    ensure!(answer.split(',').next() == Some(proof.expected_answer.as_str()), "the broker cannot prove who it is");
    Ok(())
}

async fn sasl_step(wire: &mut Wire, message: String) -> Result<String> {
    let request = SaslAuthenticateRequest::default().with_auth_bytes(message.into());
    let mut response = exchange(wire, &encoded(&request, SASL_AUTHENTICATE)?).await?;
    let code = response.try_get_i16()?;
    let reason = string(&mut response)?;
    check(code).map_err(|error| anyhow!("{error} {reason}"))?;
    let length = count(&mut response)?;
    text(&mut response, length)
}

/// Returns the response without its header. A connection has only one request at a time, so their ids do not matter.
async fn exchange(wire: &mut Wire, request: &[u8]) -> Result<Bytes> {
    wire.send(request).await?;
    let length = wire.take(4).await?.get_u32();
    let mut response = wire.take(length as usize).await?;
    let _correlation_id = response.try_get_i32()?;
    Ok(response)
}

fn encoded<R: Encodable + HeaderVersion>(request: &R, (key, version): Api) -> Result<Vec<u8>> {
    let header = RequestHeader::default()
        .with_request_api_key(key as i16)
        .with_request_api_version(version)
        .with_client_id(Some(StrBytes::from_static_str("onggi")));
    let mut bytes = vec![0; 4];
    header.encode(&mut bytes, R::header_version(version))?;
    request.encode(&mut bytes, version)?;
    let length = u32::try_from(bytes.len() - 4)?;
    bytes[..4].copy_from_slice(&length.to_be_bytes());
    Ok(bytes)
}

fn topic_name(broker: &Broker) -> TopicName {
    TopicName(broker.option("topic").to_owned().into())
}

/// Chooses the partition as MinIO does, by FNV-1a, so that a key stays in its partition after a takeover.
fn partition_of(key: &str, partitions: usize) -> usize {
    let hash = key.bytes().fold(0x811C_9DC5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
    hash.cast_signed().unsigned_abs() as usize % partitions
}

fn produce_request(broker: &Broker, round: &[&Message], batches: &Batches) -> Result<Vec<u8>> {
    let now_ms = i64::try_from(SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis())?;
    let options = RecordEncodeOptions { version: 2, compression: Compression::None };
    let mut partitions = Vec::new();
    for (partition, indexes) in batches {
        let batch: Vec<Record> =
            (0..).zip(indexes).map(|(offset, index)| record(round[*index], offset, now_ms)).collect();
        let mut bytes: Vec<u8> = Vec::new();
        RecordBatchEncoder::encode(&mut bytes, &batch, &options)?;
        partitions.push(PartitionProduceData::default().with_index(*partition).with_records(Some(bytes.into())));
    }
    let topic = TopicProduceData::default().with_name(topic_name(broker)).with_partition_data(partitions);
    // The broker gives up first, so that its reason is known.
    let timeout_ms = i32::try_from(PATIENCE.as_millis() * 4 / 5)?;
    let request = ProduceRequest::default()
        .with_transactional_id(None)
        .with_acks(ALL_REPLICAS)
        .with_timeout_ms(timeout_ms)
        .with_topic_data(vec![topic]);
    encoded(&request, PRODUCE)
}

fn record(message: &Message, offset: i32, timestamp: i64) -> Record {
    Record {
        transactional: false,
        control: false,
        delete_horizon: false,
        partition_leader_epoch: records::NO_PARTITION_LEADER_EPOCH,
        producer_id: records::NO_PRODUCER_ID,
        producer_epoch: records::NO_PRODUCER_EPOCH,
        timestamp_type: TimestampType::Creation,
        offset: offset.into(),
        // Only the first is written. The encoder begins a new batch unless the others count up with the offsets.
        sequence: records::NO_SEQUENCE + offset,
        timestamp,
        key: Some(Bytes::copy_from_slice(message.key().as_bytes())),
        value: Some(message.body.clone()),
        headers: IndexMap::new(),
    }
}

/// Returns the address of each partition's leader. There is at least one partition.
fn parse_leaders(mut response: Bytes) -> Result<Vec<Option<String>>> {
    let response = &mut response;
    let _throttle_ms = response.try_get_i32()?;
    let mut addresses = HashMap::new();
    for _ in 0..count(response)? {
        let node = response.try_get_i32()?;
        let host = string(response)?;
        let port = response.try_get_i32()?;
        let _rack = string(response)?;
        ensure!(host.len() <= 255, "the name of a broker is too long");
        let is_ipv6 = host.contains(':') && !host.starts_with('[');
        addresses.insert(node, if is_ipv6 { format!("[{host}]:{port}") } else { format!("{host}:{port}") });
    }
    let _cluster = string(response)?;
    let _controller = response.try_get_i32()?;
    ensure!(count(response)? == 1, "the response leaves out the topic");
    check(response.try_get_i16()?)?;
    let _name = string(response)?;
    let _is_internal = response.try_get_u8()?;
    let mut leaders = BTreeMap::new();
    for _ in 0..count(response)? {
        let _code = response.try_get_i16()?;
        let partition = response.try_get_i32()?;
        leaders.insert(partition, addresses.get(&response.try_get_i32()?).cloned());
        // The replicas, and those that are in sync.
        for _ in 0..2 {
            for _ in 0..count(response)? {
                response.try_get_i32()?;
            }
        }
    }
    let is_complete =
        !leaders.is_empty() && (0..).zip(leaders.keys()).all(|(expected, found): (i32, _)| expected == *found);
    ensure!(is_complete, "the response leaves out partitions");
    Ok(leaders.into_values().collect())
}

/// Returns the error code of each partition.
fn parse_produce_response(mut response: Bytes) -> Result<HashMap<i32, i16>> {
    let response = &mut response;
    let mut codes = HashMap::new();
    for _ in 0..count(response)? {
        let _topic = string(response)?;
        for _ in 0..count(response)? {
            codes.insert(response.try_get_i32()?, response.try_get_i16()?);
            let _offset = response.try_get_i64()?;
            let _append_time = response.try_get_i64()?;
        }
    }
    Ok(codes)
}

fn check(code: i16) -> Result<()> {
    match ResponseError::try_from_code(code) {
        Some(error) => bail!("{error}"),
        None => Ok(()),
    }
}

/// Reads the length of a list or of bytes. Null counts as empty.
fn count(response: &mut Bytes) -> Result<usize> {
    Ok(usize::try_from(response.try_get_i32()?).unwrap_or(0))
}

fn string(response: &mut Bytes) -> Result<String> {
    let length = usize::try_from(response.try_get_i16()?).unwrap_or(0);
    text(response, length)
}

fn text(response: &mut Bytes, length: usize) -> Result<String> {
    ensure!(length <= response.len(), "the response is cut off");
    Ok(String::from_utf8_lossy(&response.split_to(length)).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_that_claims_huge_lists_is_an_error() {
        let response = Bytes::from([0, i32::MAX, i32::MAX].map(i32::to_be_bytes).concat());
        assert!(parse_leaders(response.clone()).is_err());
        assert!(parse_produce_response(response.slice(4..)).is_err());
    }
}
