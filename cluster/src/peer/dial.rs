//! Opens a connection to a node, and verifies that it is the right one. The steps are TCP, TLS, sending a hello and
//! receiving one, all within the time limit for the handshake.

use std::error::Error as _;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use onggi_types::error;
use onggi_types::format::{Decoder, Encoder, Record};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{ReadHalf, WriteHalf};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::error::{Error, ErrorKind, Result};
use crate::id::{ClusterId, DiskId, NodeId};
use crate::peer::authority::PeerCredentials;
use crate::peer::frame::{FRAME_BYTES_MAX, Frame, FrameReader, FrameWriter, HELLO_BYTES_MAX, Outgoing};
use crate::peer::limits::PeerLimits;
use crate::peer::tls::{SOCKET_WRITE_BYTES_MAX, Socket};
use crate::peer::{Class, Method, Payload, explain, tls};

pub type DialedReader = FrameReader<ReadHalf<TlsStream<Socket>>>;

pub type DialedWriter = FrameWriter<WriteHalf<TlsStream<Socket>>>;

pub struct Dial<'a> {
    pub address: &'a str,
    pub config: Arc<ClientConfig>,
    pub server_name: ServerName<'static>,
    pub hello: Hello,
    pub connect_timeout: Duration,
    pub handshake_timeout: Duration,
    pub stall_timeout: Duration,
}

pub struct Dialed {
    pub reader: DialedReader,
    pub writer: DialedWriter,
    /// The hello of the other side. Its cluster and protocol are verified.
    pub hello: Hello,
}

/// Why there is no connection.
#[derive(Debug, thiserror::Error)]
#[error("{reason}")]
struct DialError {
    fault: DialFault,
    reason: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DialFault {
    /// This node was removed from the cluster.
    Removed,
    /// Another process runs with this node's identity.
    AlreadyRunning,
    /// The other side considers this node's certificate expired.
    Expired,
    Other,
}

impl DialFault {
    /// Returns `None` unless `error` comes from `Dial::dial`.
    pub fn find(error: &Error) -> Option<Self> {
        Some(error.source()?.downcast_ref::<DialError>()?.fault)
    }
}

impl From<String> for DialError {
    fn from(reason: String) -> Self {
        Self { fault: DialFault::Other, reason }
    }
}

impl From<io::Error> for DialError {
    fn from(error: io::Error) -> Self {
        let fault = if tls::is_expired(&error) { DialFault::Expired } else { DialFault::Other };
        Self { fault, reason: explain(&error) }
    }
}

impl Dial<'_> {
    /// Connects and does the handshake. The error is `Unavailable`, or `REMOVED`. In both cases no call was sent.
    pub async fn dial(self) -> Result<Dialed> {
        let address = self.address.to_owned();
        let limit = self.handshake_timeout;
        let connected = tokio::time::timeout(limit, self.handshake()).await;
        let connected = connected.unwrap_or_else(|_| Err(format!("no connection within {limit:?}").into()));
        connected.map_err(|error| {
            let kind = if error.fault == DialFault::Removed { REMOVED } else { ErrorKind::Unavailable };
            Error::caused_by(kind, format!("cannot connect to {address}"), error)
        })
    }

    async fn handshake(self) -> std::result::Result<Dialed, DialError> {
        let tcp = tokio::time::timeout(self.connect_timeout, TcpStream::connect(self.address)).await;
        let tcp = tcp.map_err(|_| format!("no answer within {:?}", self.connect_timeout))??;
        let socket = tls::socket(tcp)?;
        let tls = TlsConnector::from(self.config).connect(self.server_name, socket).await;
        let mut tls = tls.map_err(|error| match error.kind() {
            // That is how a host refuses a node that it does not run.
            io::ErrorKind::UnexpectedEof => {
                "the machine hung up: it is stopping, or this disk is not in use".to_owned().into()
            }
            _ => DialError::from(error),
        })?;
        // The kernel would otherwise keep sending the calls of a connection that was given up, for minutes. A proposal
        // could then arrive after its retry, when the group has forgotten it, and be applied again.
        tls.get_ref().0.get_ref().set_zero_linger()?;
        tls.get_mut().1.set_buffer_limit(Some(SOCKET_WRITE_BYTES_MAX));
        let (read, write) = tokio::io::split(tls);
        let mut reader = FrameReader::new(read, self.stall_timeout);
        let mut writer = FrameWriter::new(write, self.stall_timeout);
        writer.send(&Outgoing::hello(&self.hello.to_bytes())).await?;
        // With TLS 1.3 a client finishes before the server has checked its certificate, so a refusal arrives here.
        let hello = match reader.next(HELLO_BYTES_MAX).await? {
            Some(Frame::Hello(record)) => Hello::from_bytes(&record).map_err(|error| error.to_string())?,
            Some(Frame::Failure { kind: REMOVED, text, .. }) => {
                return Err(DialError { fault: DialFault::Removed, reason: text });
            }
            Some(Frame::Failure { kind, text, .. }) => {
                let fault = if is_already_running(kind, &text) { DialFault::AlreadyRunning } else { DialFault::Other };
                return Err(DialError { fault, reason: format!("the machine refuses the connection: {text}") });
            }
            Some(_) => return Err("the machine does not identify itself".to_owned().into()),
            None => return Err("the machine closed the connection".to_owned().into()),
        };
        hello.check(&self.hello.cluster)?;
        Ok(Dialed { reader, writer, hello })
    }
}

// The hello is the first frame in each direction. It identifies the sender and its protocol, which both sides check
// before anything else is sent. The certificate proves which node it is. The hello adds its disk, because a node that
// was set up again on an empty disk, with its old certificate, would vote and acknowledge without what it knew before.
// It also adds a random number for each process, because a copy of a data directory has the certificate and
// the disk of the original.

/// The range of protocol versions that this release supports.
const PROTOCOL_MIN: u16 = 1;

const PROTOCOL_MAX: u16 = 1;

/// The kind of a permanent refusal: the node was removed. All other refusals may be temporary.
pub const REMOVED: ErrorKind = ErrorKind::NotFound;

/// The kind of the refusal for a node that already has a connection from another process. Earlier releases treat it
/// like any temporary refusal.
pub const ALREADY_RUNNING: ErrorKind = ErrorKind::Overloaded;

/// Returns whether a refusal means that the node is already running. Releases up to format level 3 send every temporary
/// refusal as `Conflict`, so only its text identifies this one.
fn is_already_running(kind: ErrorKind, text: &str) -> bool {
    kind == ALREADY_RUNNING || (kind == ErrorKind::Conflict && text.contains("is already running"))
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    pub protocol_min: u16,
    pub protocol_max: u16,
    pub cluster: ClusterId,
    /// The sender's node number. It is 0 for an invited node, which has no number yet.
    pub node: NodeId,
    pub disk: DiskId,
    /// Class of the connection, as the caller wants it.
    pub class: Class,
    pub release: String,
    /// A random number for each process; 0 for an invited node.
    pub incarnation: u64,
}

impl Record for Hello {
    const NAME: &'static str = "hello";
    const VERSION: u8 = 2;
    const OLDEST: u8 = 2;

    fn encode_fields(&self, encoder: &mut Encoder) {
        encoder.u16(self.protocol_min).u16(self.protocol_max).raw(&self.cluster).varint(self.node.0).raw(&self.disk);
        encoder.u8(match self.class {
            Class::Control => CLASS_CONTROL,
            Class::Bulk => CLASS_BULK,
        });
        encoder.str(&self.release).u64(self.incarnation);
    }

    fn decode_fields(_version: u8, decoder: &mut Decoder<'_>) -> error::Result<Self> {
        Ok(Self {
            protocol_min: decoder.u16()?,
            protocol_max: decoder.u16()?,
            cluster: decoder.array()?,
            node: NodeId(decoder.varint()?),
            disk: decoder.array()?,
            class: match decoder.u8()? {
                CLASS_CONTROL => Class::Control,
                CLASS_BULK => Class::Bulk,
                other => return Err(error::Error::corrupt(format!("class {other} is not known"))),
            },
            release: decoder.str()?.to_owned(),
            incarnation: decoder.u64()?,
        })
    }
}

impl Hello {
    pub fn new(cluster: ClusterId, node: NodeId, disk: DiskId, class: Class, release: &str) -> Self {
        let protocol_min = PROTOCOL_MIN;
        let protocol_max = PROTOCOL_MAX;
        Self { protocol_min, protocol_max, cluster, node, disk, class, release: release.to_owned(), incarnation: 0 }
    }

    /// Checks the protocol and the cluster of the sender. Returns the problem as an error.
    pub fn check(&self, cluster: &ClusterId) -> std::result::Result<(), String> {
        if self.protocol_min > PROTOCOL_MAX || self.protocol_max < PROTOCOL_MIN {
            return Err(format!(
                "release {} speaks protocols {} to {}, this one speaks {PROTOCOL_MIN} to {PROTOCOL_MAX}",
                self.release, self.protocol_min, self.protocol_max
            ));
        }
        if self.cluster != *cluster {
            return Err("it is a disk of another cluster".to_owned());
        }
        Ok(())
    }
}

const CLASS_CONTROL: u8 = 0;

const CLASS_BULK: u8 = 1;

// The only call that an invited node makes before it is a member.

/// The token of an invited node, and the address of a member.
pub struct InvitedCall<'a> {
    pub address: &'a str,
    pub cluster: ClusterId,
    pub credentials: &'a PeerCredentials,
    pub disk: DiskId,
    pub release: &'a str,
}

impl InvitedCall<'_> {
    /// Sends the join request. Any member of the cluster may answer, and nothing is sent to anyone else. The kinds of
    /// the error are those of `Transport::call`.
    pub async fn join(self, payload: Payload, limit: Duration) -> Result<Bytes> {
        let limits = PeerLimits::default();
        let dial = Dial {
            address: self.address,
            config: tls::invited_client_config(self.credentials, self.cluster)?,
            // This name is not checked, because an invited node accepts any member.
            server_name: tls::server_name(tls::ANY_NODE, self.cluster)?,
            hello: Hello::new(self.cluster, tls::ANY_NODE, self.disk, Class::Control, self.release),
            connect_timeout: limits.connect_timeout,
            handshake_timeout: limits.handshake_timeout,
            stall_timeout: limits.stall_timeout,
        };
        let dialed = dial.dial().await.map_err(|error| match DialFault::find(&error) {
            Some(DialFault::Expired) => Error::new(
                ErrorKind::Conflict,
                "the join token has expired: create a new one with `onggi admin token create`. If it should be valid, \
                 compare the clocks of both machines",
            ),
            _ => error,
        })?;
        let result = tokio::time::timeout(limit, send_join_request(dialed, payload)).await;
        result.unwrap_or_else(|_| Err(outcome_unknown(&format!("no answer within {limit:?}"))))
    }
}

async fn send_join_request(dialed: Dialed, payload: Payload) -> Result<Bytes> {
    let Dialed { mut reader, mut writer, .. } = dialed;
    let sent = writer.send(&Outgoing::request(1, Method::JOIN, payload)).await;
    sent.map_err(|error| outcome_unknown(&error.to_string()))?;
    match reader.next(FRAME_BYTES_MAX).await {
        Ok(Some(Frame::Response { payload, .. })) => Ok(payload),
        Ok(Some(Frame::Failure { kind, text, .. })) => Err(Error::new(kind, text)),
        Ok(_) => Err(outcome_unknown("the connection ended")),
        Err(error) => Err(outcome_unknown(&error.to_string())),
    }
}

fn outcome_unknown(reason: &str) -> Error {
    Error::new(ErrorKind::OutcomeUnknown, format!("join: {reason}"))
}

#[cfg(test)]
mod tests {

    use onggi_types::format::Record;

    use crate::error::ErrorKind;
    use crate::id::NodeId;
    use crate::peer::Class;
    use crate::peer::dial::{Hello, is_already_running};

    #[test]
    fn bytes_stay_as_they_are() {
        let hello = Hello { incarnation: 258, ..Hello::new([0xAA; 16], NodeId(7), [0xBB; 16], Class::Bulk, "0.1") };
        let start = [0, 0, 0, 0, 0, 0, 1, 2];
        let expected = [&[2, 0, 1, 0, 1][..], &[0xAA; 16], &[7], &[0xBB; 16], &[1, 3], b"0.1", &start].concat();
        assert_eq!(hello.to_bytes(), expected);
        assert_eq!(Hello::from_bytes(&expected).expect("decodes"), hello);
    }

    #[test]
    fn a_copy_understands_the_refusal_of_an_earlier_release() {
        let released = "node 2 is already running: is this a copy of its data directory?";
        assert!(is_already_running(ErrorKind::Conflict, released));
        assert!(!is_already_running(ErrorKind::Conflict, "node 2 is not a member, as far as this node knows"));
    }

    #[test]
    fn another_cluster_and_another_protocol_are_refused() {
        let hello = Hello::new([1; 16], NodeId(7), [2; 16], Class::Control, "0.1");
        assert_eq!(hello.check(&[1; 16]), Ok(()));
        assert!(hello.check(&[9; 16]).is_err_and(|reason| reason.contains("another cluster")));
        let newer = Hello { protocol_min: 2, protocol_max: 3, ..hello.clone() };
        assert!(newer.check(&[1; 16]).is_err_and(|reason| reason.contains("protocols 2 to 3")));
        assert_eq!(Hello { protocol_max: 3, ..hello }.check(&[1; 16]), Ok(()), "the ranges meet");
    }
}
