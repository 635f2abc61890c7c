//! Measures search in contents over HTTPS: indexing, whole searches with their lines, and how soon an upload is found.
//! Owns: the generated documents, which are distributed like those of the example `scale` of `onggi-search`.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use futures::future::try_join_all;
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};

use crate::drive::Account;
use crate::drive::client::Client;
use crate::figures::Figures;

const VOCABULARY: usize = 500_000;
const PARTICLES: [&str; 8] = ["", "", "을", "는", "이", "의", "에서", "으로"];
const CONNECTIONS: usize = 16;
const BATCH_FILES: usize = 100;
/// The number of searches of each kind. They run one at a time.
const SEARCHES: usize = 200;
const WAIT_MAX: Duration = Duration::from_secs(3600);

#[derive(clap::Args)]
pub struct SearchOptions {
    #[command(flatten)]
    account: Account,
    /// Documents to add, a fifth of them in Korean. With 0, those of earlier runs are searched.
    #[arg(long, default_value_t = 100_000)]
    documents: usize,
    /// Words in an average document.
    #[arg(long, default_value_t = 800)]
    words: usize,
}

pub async fn run(options: &SearchOptions) -> anyhow::Result<Figures> {
    let (endpoint, token) = options.account.sign_in().await?;
    let mut figures = Figures::from_rows(Vec::new())?;
    let run = time::OffsetDateTime::now_utc().unix_timestamp();
    let folder = format!("/search-{run}");
    let mut uploads = Vec::new();
    let started = Instant::now();
    for connection in 0..CONNECTIONS {
        uploads.push(upload(Client::connect(&endpoint, &token).await?, options, &folder, connection));
    }
    let text_bytes: usize = try_join_all(uploads).await?.into_iter().sum();
    figures.add_and_print("text", text_bytes as f64 / 1e6, "MB");
    figures.add_and_print("upload", started.elapsed().as_secs_f64(), "s");
    let mut client = Client::connect(&endpoint, &token).await?;
    let fresh = format!("fresh{run}");
    search_until(&mut client, &fresh, Duration::from_secs(1), |page| page["indexing"] == false).await?;
    figures.add_and_print("from the first upload until all is indexed", started.elapsed().as_secs_f64(), "s");

    let kinds: [(&str, Query); 5] = [
        ("rare word", |number| word(50_000 + number, false)),
        ("common word", |number| word(number % 10, false)),
        ("prefix", |number| word(20_000 + number, false).chars().take(3).collect()),
        ("Korean word", |number| word(number, true)),
        ("three words", |number| [10, 100, 1000].map(|rank| word(rank + number, false)).join(" ")),
    ];
    for (name, query) in kinds {
        let mut times_ms = Vec::new();
        let mut lines = 0;
        for number in 0..SEARCHES {
            let query = query(number);
            let started = Instant::now();
            let page = search(&mut client, &query).await?;
            times_ms.push(started.elapsed().as_secs_f64() * 1000.0);
            let hits = page["hits"].as_array().context("the answer has no hits")?;
            lines += hits.iter().filter(|hit| hit["context"].is_string()).count();
        }
        times_ms.sort_by(f64::total_cmp);
        figures.add_and_print(format!("{name}: p50"), times_ms[SEARCHES / 2], "ms");
        figures.add_and_print(format!("{name}: p99"), times_ms[SEARCHES * 99 / 100], "ms");
        figures.add_and_print(format!("{name}: hits with a line"), lines as f64 / SEARCHES as f64, "per search");
    }

    let started = Instant::now();
    let entry = client.stage(&format!("{folder}/fresh.txt"), fresh.clone().into()).await?;
    client.finish_batch(&[entry]).await?;
    search_until(&mut client, &fresh, Duration::from_millis(50), |page| page["hits"][0].is_object()).await?;
    figures.add_and_print("from one more upload until it is found", started.elapsed().as_secs_f64(), "s");
    Ok(figures)
}

/// Returns the words of the search with that number.
type Query = fn(usize) -> String;

/// Uploads the batches that fall to one connection, each into a folder, and returns their bytes.
async fn upload(mut client: Client, options: &SearchOptions, folder: &str, connection: usize) -> anyhow::Result<usize> {
    let mut bytes = 0;
    for first in (connection * BATCH_FILES..options.documents).step_by(CONNECTIONS * BATCH_FILES) {
        let mut entries = Vec::new();
        for number in first..options.documents.min(first + BATCH_FILES) {
            let text = document(number, options.words);
            bytes += text.len();
            entries.push(client.stage(&format!("{folder}/{first}/{number}.txt"), text.into()).await?);
        }
        client.finish_batch(&entries).await?;
    }
    Ok(bytes)
}

async fn search(client: &mut Client, query: &str) -> anyhow::Result<Value> {
    client.call("/files/search_contents", &json!({ "query": query })).await
}

async fn search_until(
    client: &mut Client,
    query: &str,
    pause: Duration,
    is_done: fn(&Value) -> bool,
) -> anyhow::Result<()> {
    let started = Instant::now();
    while !is_done(&search(client, query).await?) {
        ensure!(started.elapsed() < WAIT_MAX, "the server has not indexed the files in {WAIT_MAX:?}");
        tokio::time::sleep(pause).await;
    }
    Ok(())
}

fn document(number: usize, words: usize) -> String {
    // The seed is inverted, so that it differs from the seeds of the words.
    let mut random = SmallRng::seed_from_u64(!(number as u64));
    let is_korean = number.is_multiple_of(5);
    let mut text = String::new();
    for _ in 0..=below(&mut random, 2 * words) {
        text.push_str(&word(zipf(&mut random, VOCABULARY), is_korean));
        if is_korean {
            text.push_str(PARTICLES[below(&mut random, PARTICLES.len())]);
        }
        text.push(' ');
    }
    text
}

/// Returns the word of a rank, which is the same in every run. Frequent words are short.
fn word(rank: usize, is_korean: bool) -> String {
    let mut random = SmallRng::seed_from_u64(rank as u64);
    let digits = (rank + 1).ilog10() as usize;
    if is_korean {
        (0..=digits.div_ceil(2)).filter_map(|_| char::from_u32(0xAC00 + 7 * zipf(&mut random, 1500) as u32)).collect()
    } else {
        let letters = 2 + digits + below(&mut random, 3);
        (0..letters).map(|_| char::from(b'a' + below(&mut random, 26) as u8)).collect()
    }
}

fn below(random: &mut SmallRng, count: usize) -> usize {
    (random.random::<f64>() * count as f64) as usize
}

/// Returns a rank below `count`, whose chance is about proportional to its inverse.
fn zipf(random: &mut SmallRng, count: usize) -> usize {
    ((count as f64).powf(random.random::<f64>()) as usize).clamp(1, count) - 1
}
