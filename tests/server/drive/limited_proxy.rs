//! A proxy in front of a node that forwards only a given number of bytes until it is opened. It keeps a client from
//! finishing its transfer before the test has seen it begin.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex};
use std::thread;

pub struct LimitedProxy {
    pub address: SocketAddr,
    flow: Arc<Flow>,
}

#[derive(Default)]
struct Flow {
    bytes_left: Mutex<usize>,
    more: Condvar,
}

impl LimitedProxy {
    /// Starts a proxy without a limit. `node` is the target as `host:port`.
    pub fn to(node: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let node = node.to_owned();
        let proxy = Self { address: listener.local_addr().unwrap(), flow: Arc::default() };
        let flow = proxy.flow.clone();
        proxy.open();
        thread::spawn(move || {
            for client in listener.incoming().map_while(Result::ok) {
                // The test has ended, and its node with it.
                let Ok(server) = TcpStream::connect(&node) else { return };
                for (from, to) in [(&client, &server), (&server, &client)] {
                    let from = from.try_clone().unwrap();
                    let to = to.try_clone().unwrap();
                    let flow = flow.clone();
                    thread::spawn(move || flow.carry(from, to));
                }
            }
        });
        proxy
    }

    pub fn open(&self) {
        self.allow_bytes(usize::MAX);
    }

    /// Forwards this many more bytes, in both directions and over all connections together.
    pub fn allow_bytes(&self, bytes: usize) {
        *self.flow.bytes_left.lock().unwrap() = bytes;
        self.flow.more.notify_all();
    }
}

impl Flow {
    fn carry(&self, mut from: TcpStream, mut to: TcpStream) {
        let mut buffer = vec![0; 64 << 10];
        while let Ok(bytes @ 1..) = from.read(&mut buffer) {
            let closed = |bytes_left: &mut usize| *bytes_left < bytes;
            let mut bytes_left = self.more.wait_while(self.bytes_left.lock().unwrap(), closed).unwrap();
            *bytes_left -= bytes;
            drop(bytes_left);
            if to.write_all(&buffer[..bytes]).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Write);
    }
}
