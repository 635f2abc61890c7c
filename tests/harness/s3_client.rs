//! The S3 client of the tests, which is the official SDK without retries, and test data to store.

use aws_sdk_s3::Client;
use aws_sdk_s3::config::retry::RetryConfig;
use aws_sdk_s3::config::{BehaviorVersion, Credentials, Region};

pub fn client_with(endpoint: &str, access_key: &str, secret: &str) -> Client {
    let config = aws_sdk_s3::config::Builder::new()
        .behavior_version(BehaviorVersion::latest())
        .region(Region::new("us-east-1"))
        .endpoint_url(endpoint)
        .credentials_provider(Credentials::new(access_key, secret, None, None, "test"))
        .force_path_style(true)
        .retry_config(RetryConfig::disabled())
        .http_client(aws_smithy_http_client::Builder::new().build_http())
        .build();
    Client::from_conf(config)
}

/// Returns a client that retries like an application, because a group may have no leader for a moment.
pub fn with_retries(client: &Client) -> Client {
    let retries = RetryConfig::standard().with_max_attempts(20);
    Client::from_conf(client.config().to_builder().retry_config(retries).build())
}

/// Returns pseudorandom bytes, which do not shrink, and in which no two chunks or parts are equal.
pub fn pattern(bytes: usize, seed: u64) -> Vec<u8> {
    let mut state = seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1;
    let mut pattern = Vec::with_capacity(bytes + 8);
    while pattern.len() < bytes {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        pattern.extend_from_slice(&state.wrapping_mul(0x2545_F491_4F6C_DD1D).to_le_bytes());
    }
    pattern.truncate(bytes);
    pattern
}

/// Returns the log of a web server, which shrinks, and in which no two lines are equal.
pub fn access_log(bytes: usize, seed: u64) -> Vec<u8> {
    lines(bytes, seed, |time, [client, item, size, kind]| {
        let (method, status) = REQUESTS[usize::from(kind) % REQUESTS.len()];
        format!(
            "10.0.4.{client} - - [{time}] \"{method} /shop/items/{item} HTTP/1.1\" {status} {size} \
             \"https://shop.example/\" \"Mozilla/5.0 (X11; Linux x86_64)\"\n"
        )
    })
}

/// Like `access_log`, with a JSON object on each line.
pub fn json_lines(bytes: usize, seed: u64) -> Vec<u8> {
    lines(bytes, seed, |time, [client, item, size, kind]| {
        let (method, status) = REQUESTS[usize::from(kind) % REQUESTS.len()];
        format!(
            "{{\"time\":{time},\"level\":\"info\",\"client\":\"10.0.4.{client}\",\"method\":\"{method}\",\
             \"path\":\"/shop/items/{item}\",\"status\":{status},\"bytes\":{size}}}\n"
        )
    })
}

const REQUESTS: [(&str, u16); 4] = [("GET", 200), ("GET", 304), ("GET", 404), ("POST", 201)];

/// Joins lines, each of which is made from a rising time and four pseudorandom numbers.
fn lines(bytes: usize, seed: u64, line: impl Fn(u64, [u8; 4]) -> String) -> Vec<u8> {
    let mut text = Vec::with_capacity(bytes);
    let mut time: u64 = 1_700_000_000_000 + (seed << 32);
    while text.len() < bytes {
        let [pause, numbers @ .., _, _, _] = time.wrapping_mul(0x9E37_79B9_7F4A_7C15).to_be_bytes();
        text.extend_from_slice(line(time, numbers).as_bytes());
        time += 1 + u64::from(pause);
    }
    text.truncate(bytes);
    text
}
