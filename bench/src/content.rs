//! Generates the bytes that benchmarks store.
//! Invariant: unless a benchmark asks for text, its bytes do not shrink, so that compression cannot flatter a store.

use rand::{Rng, RngExt, SeedableRng, rngs::SmallRng};

const REQUESTS: [(&str, u16); 4] = [("GET", 200), ("GET", 304), ("GET", 404), ("POST", 201)];
const FOLDERS: [&str; 4] = ["shop/items", "static/images", "api/v2/orders", "blog/posts"];
const AGENTS: [&str; 3] = [
    "Mozilla/5.0 (X11; Linux x86_64; rv:128.0) Gecko/20100101 Firefox/128.0",
    "Mozilla/5.0 (Windows NT 10.0; Win64; x64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/126.0.0.0 Safari/537.36",
    "curl/8.5.0",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Content {
    /// Random bytes, which do not shrink.
    Random,
    /// The log of a web server.
    Text,
}

impl Content {
    pub fn generate(self, bytes: usize, seed: u64) -> Vec<u8> {
        let mut random = SmallRng::seed_from_u64(seed);
        match self {
            Self::Random => {
                let mut body = vec![0_u8; bytes];
                random.fill_bytes(&mut body);
                body
            }
            Self::Text => access_log(bytes, &mut random),
        }
    }
}

fn access_log(bytes: usize, random: &mut SmallRng) -> Vec<u8> {
    let mut log = Vec::with_capacity(bytes);
    let mut time_ms = 1_700_000_000_000_u64;
    while log.len() < bytes {
        time_ms += u64::from(random.random::<u8>());
        let client: u8 = random.random();
        let (method, status) = REQUESTS[random.random_range(0..REQUESTS.len())];
        let folder = FOLDERS[random.random_range(0..FOLDERS.len())];
        let item: u16 = random.random();
        let size: u16 = random.random();
        let agent = AGENTS[random.random_range(0..AGENTS.len())];
        let line = format!(
            "10.0.4.{client} - - [{time_ms}] \"{method} /{folder}/{item} HTTP/1.1\" {status} {size} \
             \"https://shop.example/\" \"{agent}\"\n"
        );
        log.extend_from_slice(line.as_bytes());
    }
    log.truncate(bytes);
    log
}
