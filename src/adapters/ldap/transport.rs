//! The socket to a server, with TLS, and the validation of each response before `ldap3` reads it. The library panics on
//! a result whose texts are not UTF-8, or that lacks a field. It has no hook for its input, so it gets one end of a
//! local socket pair, and this module relays the responses to it.
//!
//! Invariants: a connection that should have TLS never continues without it. Referrals are not followed.

use std::io;
use std::sync::Arc;

use bytes::BytesMut;
use ldap3::asn1::{PL, StructureTag, TagClass, Types, parse_tag, write};
use ldap3::{Ldap, LdapConnAsync, LdapConnSettings, StdStream};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpStream, UnixStream};
use tokio::task::AbortHandle;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::pki_types::ServerName;

// Kinds of responses (RFC 4511, appendix B).
const BIND_RESPONSE: u64 = 1;
const SEARCH_ENTRY: u64 = 4;
const SEARCH_DONE: u64 = 5;
const SEARCH_REFERENCE: u64 = 19;
const EXTENDED_RESPONSE: u64 = 24;

/// The message that asks for TLS (RFC 4511 §4.14).
const START_TLS: &[u8] = b"\x30\x1d\x02\x01\x01\x77\x18\x80\x161.3.6.1.4.1.1466.20037";
/// The largest message. An entry has only the few attributes that were asked for.
const MESSAGE_BYTES_MAX: usize = 1 << 20;

/// Connects to an `ldap://` or `ldaps://` URL. The connection lasts until the task is aborted or the server ends it.
pub async fn open(url: &str, start_tls: bool, tls: Arc<ClientConfig>) -> ldap3::result::Result<(Ldap, AbortHandle)> {
    let has_tls = url.starts_with("ldaps://");
    let (host, port) = host_and_port(url, if has_tls { 636 } else { 389 });
    let mut server = TcpStream::connect((host, port)).await?;
    if !has_tls {
        if !start_tls {
            return attach(server).await;
        }
        ask_for_tls(&mut server).await?;
    }
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    attach(TlsConnector::from(tls).connect(name, server).await?).await
}

fn host_and_port(url: &str, default_port: u16) -> (&str, u16) {
    let address = url.split_once("://").map_or(url, |(_, address)| address);
    let with_port = address.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
    let (host, port) = with_port.unwrap_or((address, default_port));
    (host.trim_matches(['[', ']']), port)
}

/// Sends the StartTLS request. The response is read without a buffer, so no bytes from before the handshake can be
/// mistaken for protected ones.
async fn ask_for_tls(server: &mut TcpStream) -> io::Result<()> {
    server.write_all(START_TLS).await?;
    let (_, response) = read_message(server).await?;
    if response.id != EXTENDED_RESPONSE {
        return Err(malformed());
    }
    let [code, _, text] = result_fields(response).ok_or_else(malformed)?;
    if code != [0] {
        return Err(io::Error::other(format!("the server has refused StartTLS: {}", String::from_utf8_lossy(&text))));
    }
    Ok(())
}

async fn attach(server: impl AsyncRead + AsyncWrite + Send + 'static) -> ldap3::result::Result<(Ldap, AbortHandle)> {
    let (relay_end, library_end) = UnixStream::pair()?;
    let settings = LdapConnSettings::new().set_std_stream(StdStream::Unix(library_end.into_std()?));
    let (connection, ldap) = LdapConnAsync::with_settings(settings, "ldapi:///").await?;
    // If the driver or the relay fails, the pending requests fail too.
    let task = tokio::spawn(async move { futures::join!(connection.drive(), relay(server, relay_end)) });
    Ok((ldap, task.abort_handle()))
}

async fn relay(server: impl AsyncRead + AsyncWrite, mut library: UnixStream) -> io::Result<()> {
    let (from_server, mut to_server) = tokio::io::split(server);
    let (mut from_library, to_library) = library.split();
    tokio::select! {
        sent = tokio::io::copy(&mut from_library, &mut to_server) => sent.map(drop),
        passed = relay_responses(BufReader::new(from_server), to_library) => passed,
    }
}

async fn relay_responses(mut server: impl AsyncRead + Unpin, mut library: impl AsyncWrite + Unpin) -> io::Result<()> {
    loop {
        let (id, response) = read_message(&mut server).await?;
        let response = match response.id {
            SEARCH_ENTRY => response,
            SEARCH_REFERENCE => continue,
            BIND_RESPONSE | SEARCH_DONE => sanitize_result(response).ok_or_else(malformed)?,
            // This includes the notice with which a server ends the connection.
            _ => return Err(malformed()),
        };
        let parts = vec![primitive(Types::Integer, id), response];
        let message = StructureTag { class: TagClass::Universal, id: Types::Sequence as u64, payload: PL::C(parts) };
        let mut bytes = BytesMut::new();
        write::encode_into(&mut bytes, message)?;
        library.write_all(&bytes).await?;
    }
}

/// Returns the id of the next message and its operation. Controls are left out, because none are asked for.
async fn read_message(server: &mut (impl AsyncRead + Unpin)) -> io::Result<(Vec<u8>, StructureTag)> {
    let mut bytes = vec![0; 2];
    server.read_exact(&mut bytes).await?;
    let mut length = usize::from(bytes[1]);
    // In the long form, the low bits count the bytes of the length (X.690 §8.1.3).
    if length >= 0x80 {
        bytes.resize(2 + length - 0x80, 0);
        server.read_exact(&mut bytes[2..]).await?;
        length = bytes[2..].iter().fold(0, |length: usize, byte| length.saturating_mul(256) | usize::from(*byte));
    }
    if length > MESSAGE_BYTES_MAX {
        return Err(malformed());
    }
    let header_bytes = bytes.len();
    bytes.resize(header_bytes + length, 0);
    server.read_exact(&mut bytes[header_bytes..]).await?;
    parse_message(&bytes).ok_or_else(malformed)
}

fn parse_message(bytes: &[u8]) -> Option<(Vec<u8>, StructureTag)> {
    let (_, message) = parse_tag(bytes).ok()?;
    let mut parts = message.expect_constructed()?.into_iter();
    Some((parts.next()?.expect_primitive()?, parts.next()?.match_class(TagClass::Application)?))
}

/// Rebuilds a result from its code, its matched DN and its message, with both texts made valid UTF-8.
fn sanitize_result(result: StructureTag) -> Option<StructureTag> {
    let id = result.id;
    let [code, matched, text] = result_fields(result)?;
    let in_utf8 =
        |bytes: &[u8]| primitive(Types::OctetString, String::from_utf8_lossy(bytes).into_owned().into_bytes());
    let fields = vec![primitive(Types::Enumerated, code), in_utf8(&matched), in_utf8(&text)];
    Some(StructureTag { class: TagClass::Application, id, payload: PL::C(fields) })
}

fn result_fields(result: StructureTag) -> Option<[Vec<u8>; 3]> {
    let mut fields = result.expect_constructed()?.into_iter();
    // The library would read a code without bytes as success.
    let code = fields.next()?.match_id(Types::Enumerated as u64)?.expect_primitive()?;
    if !(1..=4).contains(&code.len()) {
        return None;
    }
    Some([code, fields.next()?.expect_primitive()?, fields.next()?.expect_primitive()?])
}

fn primitive(kind: Types, bytes: Vec<u8>) -> StructureTag {
    StructureTag { class: TagClass::Universal, id: kind as u64, payload: PL::P(bytes) }
}

fn malformed() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the server's answer is not valid LDAP")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Binds to a mock server that sends this response.
    async fn bind(response: &'static [u8]) -> Option<(u32, String)> {
        let (near, mut far) = tokio::io::duplex(1024);
        let (mut ldap, _) = attach(near).await.unwrap();
        tokio::spawn(async move {
            read_message(&mut far).await.unwrap();
            far.write_all(response).await.unwrap();
        });
        ldap.simple_bind("cn=a", "b").await.ok().map(|result| (result.rc, result.text))
    }

    #[tokio::test]
    async fn a_result_in_latin_1_keeps_its_code() {
        let response = b"\x30\x10\x02\x01\x01\x61\x0b\x0a\x01\x31\x04\x01\xe9\x04\x03f\xfcr";
        assert_eq!(bind(response).await, Some((49, "f\u{fffd}r".to_owned())));
    }

    #[tokio::test]
    async fn a_malformed_answer_is_an_error() {
        let answers: [&[u8]; 5] = [
            b"\x30\x00",
            b"\x30\x08\x02\x01\x01\x61\x03\x0a\x01\x00",
            b"\x30\x0b\x02\x01\x01\x61\x06\x0a\x00\x04\x00\x04\x00",
            b"\x30\x84\x7f\xff\xff\xff",
            b"HTTP/1.1 400 Bad Request\r\n\r\n",
        ];
        for response in answers {
            assert_eq!(bind(response).await, None, "{response:?}");
        }
    }

    #[test]
    fn the_port_is_optional() {
        let urls = ["ldap://a.example", "ldap://a.example:7", "ldap://[::1]", "ldap://[::1]:7"];
        assert_eq!(
            urls.map(|url| host_and_port(url, 389)),
            [("a.example", 389), ("a.example", 7), ("::1", 389), ("::1", 7)]
        );
    }
}
