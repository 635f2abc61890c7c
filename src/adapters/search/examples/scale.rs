//! Measures the size of an index and the time of its lookups: `cargo run --release -p onggi-search --example scale`.
//! The arguments are the number of documents (default 100,000), and the number of words in an average document (default
//! 800). A fifth of the documents are Korean. The times exclude what a search does afterwards: checking the hits in the
//! tree, and reading their lines.

use std::error::Error;
use std::sync::Arc;
use std::time::{Duration, Instant};

use onggi_search::index::{Changes, Document, Indexes, Limits};
use onggi_search::read::Text;
use onggi_search::words::Query;

const VOCABULARY: usize = 500_000;
const COMMIT_DOCUMENTS: usize = 500;
const PARTICLES: [&str; 8] = ["", "", "을", "는", "이", "의", "에서", "으로"];

/// A SplitMix64 generator, so that runs are repeatable.
struct Random(u64);

impl Random {
    fn fraction(&mut self) -> f64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        ((mixed ^ (mixed >> 31)) >> 11) as f64 / (1_u64 << 53) as f64
    }

    fn below(&mut self, count: usize) -> usize {
        (self.fraction() * count as f64) as usize
    }

    /// Returns a random rank by Zipf's law: the chance of a rank is about proportional to its inverse.
    fn rank(&mut self, count: usize) -> usize {
        ((count as f64).powf(self.fraction()) as usize).clamp(1, count) - 1
    }

    /// Returns a random word for a rank. Frequent words are short.
    fn word(&mut self, rank: usize, is_korean: bool) -> String {
        let digits = (rank + 1).ilog10() as usize;
        if is_korean {
            (0..1 + digits.div_ceil(2)).filter_map(|_| char::from_u32(0xAC00 + 7 * self.rank(1500) as u32)).collect()
        } else {
            (0..2 + digits + self.below(3)).map(|_| char::from(b'a' + self.below(26) as u8)).collect()
        }
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let argument = |number: usize, default: usize| std::env::args().nth(number).map_or(Ok(default), |it| it.parse());
    let documents = argument(1, 100_000)?;
    let words = argument(2, 800)?;
    let folder = tempfile::tempdir()?;
    let mut random = Random(1);
    let [western, korean] =
        [false, true].map(|is_korean| (0..VOCABULARY).map(|rank| random.word(rank, is_korean)).collect::<Vec<_>>());
    let limits = Limits { cache_bytes: 128 << 20, commit_bytes: 128 << 20, free_bytes_min: 0 };
    let open = || Arc::new(Indexes::new(folder.path().join("search"), limits)).for_drive(1, &[7; 32]);

    let index = open();
    let started = Instant::now();
    let mut changes = Changes::new();
    let mut text_bytes = 0;
    let mut slowest = Duration::ZERO;
    for number in 1..=documents {
        let mut text = String::new();
        for _ in 0..=random.below(2 * words) {
            let rank = random.rank(VOCABULARY);
            match number % 5 {
                0 => text.extend([korean[rank].as_str(), PARTICLES[random.below(PARTICLES.len())], " "]),
                _ => text.extend([western[rank].as_str(), " "]),
            }
        }
        text_bytes += text.len();
        let entry = number as u64;
        let document = Document { entry, stamp: 8 * entry, modified_ms: 1_800_000_000_000 + 1000 * entry };
        changes.insert(entry, Some((document, Arc::new(Text { text, is_cut: false }))));
        if changes.len() == COMMIT_DOCUMENTS || number == documents {
            let started = Instant::now();
            index.commit(index.cursor().as_deref(), &std::mem::take(&mut changes), &number.to_string())?;
            slowest = slowest.max(started.elapsed());
        }
    }
    let mut files = 0;
    let mut bytes = 0;
    for file in std::fs::read_dir(folder.path().join("search/1"))? {
        (files, bytes) = (files + 1, bytes + file?.metadata()?.len());
    }
    let took = started.elapsed();
    let percent = 100.0 * bytes as f64 / text_bytes as f64;
    println!("{documents} documents, {text_bytes} bytes of text, in {took:.1?}; slowest commit {slowest:.1?}");
    println!("index: {bytes} bytes in {files} files, {percent:.1}% of the text");

    for (name, words) in [
        ("most frequent word", western[0].clone()),
        ("rare word", western[50_000].clone()),
        ("three words", format!("{} {} {}", western[10], western[100], western[1000])),
        ("three letters", western[20_000][..3].to_owned()),
        ("Korean word", korean[300].clone()),
        ("Korean syllable", korean[0].clone()),
    ] {
        let index = open();
        let query = Query::new(&words).ok_or("the query has no word")?;
        let [(cold, hits), (warm, _)] = [(); 2].map(|()| {
            let started = Instant::now();
            let hits = index.find(&query, started + Duration::from_secs(3600)).map_or(0, |found| found.documents.len());
            (started.elapsed(), hits)
        });
        println!("{name}: {hits} hits in {warm:.1?}, and {cold:.1?} with no dictionary in memory");
    }
    Ok(())
}
