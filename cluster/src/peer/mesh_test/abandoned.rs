//! Tests that a connection which is given up delivers nothing later.

use std::io::ErrorKind;

use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};

use super::{Class, Cluster, handlers};

// An orderly close would first send all that the socket still holds, whenever the network allows it again.
#[tokio::test]
async fn a_connection_that_is_given_up_is_reset() {
    let mut cluster = Cluster::start(handlers()).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("binds");
    let proxy_address = listener.local_addr().expect("address").to_string();
    let berta_address = std::mem::replace(&mut cluster.berta_address, proxy_address);
    let proxy = async {
        let (mut from_anna, _) = listener.accept().await.expect("accepts");
        let mut to_berta = TcpStream::connect(berta_address).await.expect("connects");
        copy_bidirectional(&mut from_anna, &mut to_berta).await
    };
    let (forwarded, ()) = tokio::join!(proxy, async { drop(cluster.dial_as_anna(Class::Control).await) });
    assert_eq!(forwarded.map_err(|error| error.kind()), Err(ErrorKind::ConnectionReset));
}
