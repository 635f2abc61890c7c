//! A PUT whose signed headers are sent first, and whose body is sent when the test chooses.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use http::Method;

use crate::http::signed;
use crate::node::{ACCESS_KEY, Node, SECRET_KEY};

const PATIENCE: Duration = Duration::from_secs(120);
const ASKED_FOR_BODY: &[u8] = b"HTTP/1.1 100 Continue\r\n\r\n";

/// Like `begin_put_as`, for the root user.
pub fn begin_put(node: &Node, path: &str, body: &[u8]) -> TcpStream {
    begin_put_as(node, path, body, (ACCESS_KEY, SECRET_KEY))
}

/// Begins a PUT and returns when the node asks for the body, which shows that the request is in progress.
pub fn begin_put_until_asked(node: &Node, path: &str, body: &[u8]) -> TcpStream {
    let mut stream = begin(node, path, body, (ACCESS_KEY, SECRET_KEY), "expect: 100-continue\r\n");
    let mut answer = [0; ASKED_FOR_BODY.len()];
    stream.read_exact(&mut answer).unwrap();
    assert_eq!(answer, ASKED_FOR_BODY);
    stream
}

/// Sends the request without the bytes of `body`.
pub fn begin_put_as(node: &Node, path: &str, body: &[u8], keys: (&str, &str)) -> TcpStream {
    begin(node, path, body, keys, "")
}

fn begin(node: &Node, path: &str, body: &[u8], (access_key, secret_key): (&str, &str), more: &str) -> TcpStream {
    let request = signed(Method::PUT, &format!("{}{path}", node.s3), body, access_key, secret_key);
    let mut head = format!("PUT {path} HTTP/1.1\r\n");
    for (name, value) in request.headers() {
        head += &format!("{name}: {}\r\n", value.to_str().unwrap());
    }
    let mut stream = TcpStream::connect(node.s3.trim_start_matches("http://")).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream.write_all(format!("{head}{more}\r\n").as_bytes()).unwrap();
    stream
}

/// Waits for the response and returns its status line.
pub fn status_line(stream: &mut TcpStream) -> String {
    let mut answer = Vec::new();
    let mut some = [0; 1024];
    while !answer.windows(2).any(|end| end == b"\r\n") {
        match stream.read(&mut some) {
            Ok(bytes @ 1..) => answer.extend_from_slice(&some[..bytes]),
            Ok(0) | Err(_) => break,
        }
    }
    String::from_utf8_lossy(&answer).lines().next().unwrap_or("").to_string()
}
