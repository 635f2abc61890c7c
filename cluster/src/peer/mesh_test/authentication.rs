//! Tests the authentication of peers: certificates, the hello message, and invitations.

use std::collections::BTreeMap;
use std::sync::Arc;

use onggi_storage_engine::env::{Clock, SystemClock};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::{ANNA, BERTA, CLUSTER, Cluster, LIMIT, authority, credentials, disk, handlers, mesh};
use crate::error::ErrorKind;
use crate::id::{NodeId, TokenId};
use crate::peer::authority::PeerCredentials;
use crate::peer::dial::{Dialed, Hello};
use crate::peer::frame::{FRAME_BYTES_MAX, Frame, Outgoing};
use crate::peer::{AddressBook, Caller, Class, InvitedCall, Method, PeerEntry, Transport, tls};

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_without_a_certificate_gets_no_response() {
    let cluster = Cluster::start(handlers()).await;
    // Without TLS.
    let mut plain = TcpStream::connect(&cluster.berta_address).await.expect("connects");
    plain.write_all(b"GET / HTTP/1.1\r\nHost: berta\r\n\r\n").await.expect("writes");
    let mut answer = Vec::new();
    let _ = tokio::time::timeout(LIMIT, plain.read_to_end(&mut answer)).await.expect("is closed");
    assert!(!answer.starts_with(b"HTTP") && answer.len() < 16, "an alert at most: {answer:?}");
    // With TLS, without a certificate.
    let mut roots = rustls::RootCertStore::empty();
    roots.add(cluster.authority.certificate().to_vec().into()).expect("a root");
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = rustls::ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("versions")
        .with_root_certificates(roots)
        .with_no_client_auth();
    let tcp = TcpStream::connect(&cluster.berta_address).await.expect("connects");
    let name = tls::server_name(BERTA, CLUSTER).expect("a name");
    let mut tls = tokio_rustls::TlsConnector::from(Arc::new(config)).connect(name, tcp).await.expect("TLS 1.3 begins");
    let hello = Hello::new(CLUSTER, ANNA, disk(ANNA), Class::Control, "test");
    let frame = Outgoing::hello(&onggi_types::format::Record::to_bytes(&hello));
    let _ = tls.write_all(&[&frame.header[..], &frame.payload.concat()].concat()).await;
    let mut answer = Vec::new();
    let ended = tokio::time::timeout(LIMIT, tls.read_to_end(&mut answer)).await.expect("is closed");
    assert!(ended.is_err() && answer.is_empty(), "{answer:?}");
    assert!(cluster.echoes().await, "others are served");
}

#[tokio::test(flavor = "multi_thread")]
async fn certificates_of_another_authority_are_refused_on_both_sides() {
    let cluster = Cluster::start(handlers()).await;
    let hello = || Hello::new(CLUSTER, ANNA, disk(ANNA), Class::Control, "test");
    let foreign = authority(CLUSTER);
    let theirs = credentials(&foreign, ANNA);
    let refused = cluster.dial(theirs.clone(), hello()).await.err().expect("the client refuses the server");
    assert!(refused.to_string().contains("invalid peer certificate"), "{refused}");
    let trusting = PeerCredentials { authority: cluster.authority.certificate().clone(), ..theirs };
    assert!(cluster.dial(trusting, hello()).await.is_err(), "the server refuses the client");
    // A certificate of this authority with the name of another cluster. It cannot be issued, but would be refused.
    let mut other = credentials(&authority([9; 16]), ANNA);
    other.authority = cluster.authority.certificate().clone();
    assert!(cluster.dial(other, hello()).await.is_err());
    assert!(cluster.echoes().await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_valid_certificate_with_a_wrong_hello_is_refused_with_the_reason() {
    let cluster = Cluster::start(handlers()).await;
    let anna = || credentials(&cluster.authority, ANNA);
    let hello = Hello::new(CLUSTER, ANNA, disk(ANNA), Class::Control, "test");
    for (wrong, why) in [
        (Hello { disk: [99; 16], ..hello.clone() }, "another data directory"),
        (Hello { node: BERTA, ..hello.clone() }, "its certificate says disk 1"),
        (Hello { cluster: [9; 16], ..hello.clone() }, "another cluster"),
        (Hello { protocol_min: 2, protocol_max: 9, ..hello.clone() }, "protocols"),
    ] {
        let refused = cluster.dial(anna(), wrong).await.err().expect("refused");
        assert!(refused.kind() == ErrorKind::Unavailable && refused.to_string().contains(why), "{refused}");
    }
    let stranger = NodeId(77);
    let hello = Hello::new(CLUSTER, stranger, disk(stranger), Class::Control, "test");
    let refused = cluster.dial(credentials(&cluster.authority, stranger), hello).await.err().expect("refused");
    assert!(refused.to_string().contains("not a member"), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_on_another_disk_is_not_called() {
    let cluster = Cluster::start(handlers()).await;
    let entry = PeerEntry { address: cluster.berta_address.clone(), disk: [99; 16] };
    let book = AddressBook::new(BTreeMap::from([(BERTA, entry)]));
    let anna = mesh(&cluster.authority, ANNA, book);
    let refused = anna.call(BERTA, Method::PROPOSE, Vec::new(), LIMIT).await.expect_err("not the node on record");
    assert!(refused.kind() == ErrorKind::Unavailable && refused.to_string().contains("another disk"), "{refused}");
    assert!(!anna.is_up(BERTA));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invited_node_may_join_and_nothing_else() {
    let cluster = Cluster::start(handlers()).await;
    let now = SystemClock.unix_ms();
    let token = TokenId([5; 16]);
    let credentials = cluster.authority.issue_join(token, now, now + 60_000).expect("issues");
    let call =
        |address, credentials| InvitedCall { address, cluster: CLUSTER, credentials, disk: [7; 16], release: "test" };
    let address = cluster.berta_address.as_str();
    let answer = call(address, &credentials).join(Vec::new(), LIMIT).await.expect("answers");
    assert_eq!(answer, format!("{:?}", Caller::Join(token)));

    let hello = Hello::new(CLUSTER, NodeId(0), [7; 16], Class::Control, "test");
    let Dialed { mut reader, mut writer, .. } = cluster.dial(credentials.clone(), hello).await.expect("is let in");
    writer.send(&Outgoing::request(1, Method::PROPOSE, Vec::new())).await.expect("writes");
    let answer = reader.next(FRAME_BYTES_MAX).await.expect("reads");
    assert!(matches!(answer, Some(Frame::Failure { call: 1, kind: ErrorKind::Conflict, .. })), "{answer:?}");

    // An invited node only accepts members with a certificate of its own cluster's authority.
    let mut misled = credentials.clone();
    misled.authority = authority(CLUSTER).certificate().clone();
    assert_eq!(
        call(address, &misled).join(Vec::new(), LIMIT).await.expect_err("refuses").kind(),
        ErrorKind::Unavailable
    );
    let expired = cluster.authority.issue_join(token, now - 7_200_000, now - 3_600_000).expect("issues");
    assert!(call(address, &expired).join(Vec::new(), LIMIT).await.is_err(), "an invitation ends");
}
