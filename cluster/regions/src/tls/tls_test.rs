//! Tests TLS handshakes between regions, in memory: which callers are accepted, and with which identity.

use onggi_cluster::peer::authority::{Authority, PeerKey};
use onggi_metadata::region::NewRegion;
use rcgen::{
    BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, PKCS_ECDSA_P256_SHA256,
};
use tokio::io::duplex;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::tls::*;

const HOUR_MS: u64 = 3_600_000;

fn now_ms() -> u64 {
    u64::try_from(std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap().as_millis()).unwrap()
}

fn authority(cluster: u8) -> Authority {
    Authority::create([cluster; 16], now_ms()).unwrap()
}

fn record(name: &str, cluster: u8, authority: &Authority) -> RegionRecord {
    let region = NewRegion {
        name: name.to_owned(),
        cluster: [cluster; 16],
        urls: Vec::new(),
        authority: authority.certificate().clone(),
    };
    RegionRecord { region, bytes_per_second: None, paused: false, added_ms: u64::from(cluster) }
}

fn tls_of(cluster: u8, authority: &Authority) -> RegionTls {
    RegionTls::new([cluster; 16], authority.issue_region(now_ms()).unwrap())
}

/// Runs a handshake and returns the caller's identity as the server sees it. The caller expects the cluster `called`
/// with the authority `pinned`.
async fn run_handshake(
    server: &RegionTls,
    known: &[RegionRecord],
    caller: &RegionTls,
    called: u8,
    pinned: &Authority,
) -> std::result::Result<Option<RegionCaller>, String> {
    let (here, there) = duplex(64 * 1024);
    let connector = TlsConnector::from(caller.client(pinned.certificate()).unwrap());
    let acceptor = TlsAcceptor::from(server.server(known).unwrap());
    let name = RegionTls::server_name([called; 16]).unwrap();
    let (connected, accepted) = tokio::join!(connector.connect(name, here), acceptor.accept(there));
    connected.map_err(|error| format!("caller: {error}"))?;
    let accepted = accepted.map_err(|error| format!("server: {error}"))?;
    Ok(server.caller(accepted.get_ref().1.peer_certificates(), known))
}

#[tokio::test]
async fn a_region_is_identified_by_its_own_certificate_authority() {
    let [home, eu, us] = [1, 2, 3].map(authority);
    let known = [record("eu", 2, &eu), record("us", 3, &us)];
    let server = tls_of(1, &home);
    let region = |cluster: u8| Some(RegionCaller::Region { cluster: [cluster; 16], added_ms: cluster.into() });
    assert_eq!(run_handshake(&server, &known, &tls_of(2, &eu), 1, &home).await, Ok(region(2)));
    assert_eq!(run_handshake(&server, &known, &tls_of(3, &us), 1, &home).await, Ok(region(3)));
}

/// The operators of a region have the key of its authority, and can issue any certificate.
#[tokio::test]
async fn a_registered_region_cannot_impersonate_another() {
    let [home, eu] = [1, 2].map(authority);
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap();
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let certificate = Bytes::copy_from_slice(params.self_signed(&key).unwrap().der());
    let issuer = Issuer::new(params, key);
    let mut us = record("us", 3, &eu);
    us.region.authority = certificate.clone();
    let known = [record("eu", 2, &eu), us];
    let expected = [(3, Some(RegionCaller::from_record(&known[1]))), (2, None), (1, None)];
    for (cluster, expected) in expected {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap();
        let mut params = CertificateParams::new([RegionName::for_cluster([cluster; 16]).to_string()]).unwrap();
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        let issued = Bytes::copy_from_slice(params.signed_by(&key, &issuer).unwrap().der());
        let key = PeerKey::from_der(key.serialize_der().into()).unwrap();
        let credentials = PeerCredentials { certificate: issued, key, authority: certificate.clone() };
        let caller = RegionTls::new([3; 16], credentials);
        assert_eq!(run_handshake(&tls_of(1, &home), &known, &caller, 1, &home).await, Ok(expected), "{cluster}");
    }
}

#[tokio::test]
async fn unknown_peers_fail_the_handshake() {
    let [home, eu, us] = [1, 2, 3].map(authority);
    let server = tls_of(1, &home);
    let known = [record("eu", 2, &eu)];
    let refused = run_handshake(&server, &known, &tls_of(3, &us), 1, &home).await.unwrap_err();
    assert!(refused.contains("UnknownIssuer"), "{refused}");
    // The server is not the expected cluster, or its certificate is from another authority.
    for (called, pinned) in [(2, &home), (1, &eu)] {
        let refused = run_handshake(&server, &known, &tls_of(2, &eu), called, pinned).await.unwrap_err();
        assert!(refused.starts_with("caller"), "{refused}");
    }
}

#[tokio::test]
async fn certificates_of_tokens_and_nodes_are_not_accepted_as_regions() {
    let [home, eu] = [1, 2].map(authority);
    let server = tls_of(1, &home);
    let known = [record("eu", 2, &eu)];
    let token = TokenId([5; 16]);
    let invited = |by: &Authority| by.issue_region_token(token, now_ms(), now_ms() + HOUR_MS).unwrap();
    let caller = RegionTls::new([2; 16], invited(&home));
    assert_eq!(run_handshake(&server, &known, &caller, 1, &home).await, Ok(Some(RegionCaller::Invited(token))));
    // Tokens of another region are not valid here.
    let caller = RegionTls::new([2; 16], invited(&eu));
    assert_eq!(run_handshake(&server, &known, &caller, 1, &home).await, Ok(None));

    let key = PeerKey::generate().unwrap();
    let certificate = eu.issue_node(onggi_metadata::id::NodeId(1), &key.public_key().unwrap(), now_ms()).unwrap();
    let node = PeerCredentials { certificate, key, authority: eu.certificate().clone() };
    assert_eq!(run_handshake(&server, &known, &RegionTls::new([2; 16], node), 1, &home).await, Ok(None));
}

#[test]
fn a_region_that_was_added_again_has_a_new_identity() {
    let record = record("eu", 2, &authority(2));
    let caller = RegionCaller::from_record(&record);
    assert!(caller.matches_record(&record));
    assert!(!caller.matches_record(&RegionRecord { added_ms: 9, ..record }));
}
