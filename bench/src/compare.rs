//! Compares two endpoints under the same load, in the order A, B, B, A, so that a machine whose speed drifts favours
//! neither.
//! Owns: the order and the ratios.
//! Does not own: the load (`s3`).

use std::num::NonZeroU32;

use serde::Serialize;

use crate::endpoint::Endpoint;
use crate::s3::{LoadOptions, Report, measure};
use crate::table::Table;

#[derive(clap::Args)]
pub struct CompareOptions {
    /// First endpoint: http://ACCESS:SECRET@HOST:PORT.
    #[arg(long)]
    a: String,
    /// Second endpoint.
    #[arg(long)]
    b: String,
    /// Process ID of the first server, to measure its CPU time and bytes written.
    #[arg(long)]
    a_pid: Option<u32>,
    /// Process ID of the second server.
    #[arg(long)]
    b_pid: Option<u32>,
    /// Repeat the four runs so many times, and report the median and the range.
    #[arg(long, default_value = "1")]
    rounds: NonZeroU32,
    #[command(flatten)]
    load: LoadOptions,
}

#[derive(Serialize)]
pub struct Comparison {
    /// In the order in which they ran: A, B, B, A, and so on.
    runs: Vec<Report>,
    ratios: Vec<Ratio>,
}

/// A's figure divided by B's. In a round, each is the geometric mean of two runs. These are the medians of the rounds.
#[derive(Serialize)]
struct Ratio {
    name: &'static str,
    a: f64,
    b: f64,
    ratio: f64,
    least: f64,
    most: f64,
}

impl Ratio {
    /// `rounds` has A's and B's figure of each round, and must not be empty.
    fn from_rounds(name: &'static str, rounds: &[(f64, f64)]) -> Self {
        let sorted = |figure: fn(f64, f64) -> f64| {
            let mut figures: Vec<f64> = rounds.iter().map(|(a, b)| figure(*a, *b)).collect();
            figures.sort_by(f64::total_cmp);
            figures
        };
        let median = |sorted: &[f64]| (sorted[(sorted.len() - 1) / 2] + sorted[sorted.len() / 2]) / 2.0;
        let ratios = sorted(|a, b| a / b);
        let a = sorted(|a, _| a);
        let b = sorted(|_, b| b);
        let least = ratios[0];
        let most = ratios[ratios.len() - 1];
        Self { name, a: median(&a), b: median(&b), ratio: median(&ratios), least, most }
    }
}

pub async fn run(options: &CompareOptions) -> anyhow::Result<Comparison> {
    let a = (Endpoint::parse(&options.a, options.load.ca.as_deref())?, options.a_pid);
    let b = (Endpoint::parse(&options.b, options.load.ca.as_deref())?, options.b_pid);
    let mut runs = Vec::new();
    for _ in 0..options.rounds.get() {
        for (endpoint, pid) in [&a, &b, &b, &a] {
            runs.push(measure(endpoint, *pid, None, &options.load).await?);
        }
    }
    let ratios = ratios(&runs);
    Ok(Comparison { runs, ratios })
}

fn ratios(runs: &[Report]) -> Vec<Ratio> {
    type Figure = fn(&Report) -> Option<f64>;
    let figures: [(&'static str, Figure); 5] = [
        ("operations per second", |run| Some(run.operations_per_second())),
        ("p50 ms", |run| run.kinds.first().map(|kind| kind.p50_ms)),
        ("p99 ms", |run| run.kinds.first().map(|kind| kind.p99_ms)),
        ("CPU-s per 1,000 operations", |run| Some(run.server.as_ref()?.cpu_seconds_per_1000_operations)),
        ("bytes written per user byte", |run| run.server.as_ref()?.written_per_user_byte),
    ];
    let ratio = |(name, figure): (&'static str, Figure)| {
        let round_means = |round: &[Report; 4]| {
            let [Some(a1), Some(b1), Some(b2), Some(a2)] = round.each_ref().map(figure) else { return None };
            Some(((a1 * a2).sqrt(), (b1 * b2).sqrt()))
        };
        let rounds: Option<Vec<(f64, f64)>> = runs.as_chunks::<4>().0.iter().map(round_means).collect();
        rounds.map(|rounds| Ratio::from_rounds(name, &rounds))
    };
    figures.into_iter().filter_map(ratio).collect()
}

impl Comparison {
    pub fn print(&self, json: bool) -> anyhow::Result<()> {
        if json {
            println!("{}", serde_json::to_string_pretty(self)?);
        } else {
            let load = &self.runs[0];
            println!("{:?} of {} bytes, {} at once, A B B A", load.operation, load.size, load.concurrency);
            let mut table = Table::new(&["", &self.runs[0].endpoint, &self.runs[1].endpoint, "ratio", "range"]);
            for row in &self.ratios {
                table.row(vec![
                    row.name.into(),
                    format!("{:.3}", row.a),
                    format!("{:.3}", row.b),
                    format!("{:.2}", row.ratio),
                    format!("{:.2}-{:.2}", row.least, row.most),
                ]);
            }
            print!("{}", table.render());
        }
        let failures: u64 = self.runs.iter().map(|run| run.failures).sum();
        anyhow::ensure!(failures == 0, "{failures} operations failed");
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::Ratio;

    #[test]
    fn the_ratio_is_the_median_of_those_of_the_rounds() {
        let odd = Ratio::from_rounds("rate", &[(8.0, 1.0), (6.0, 3.0), (12.0, 4.0)]);
        assert_eq!([odd.a, odd.b, odd.ratio, odd.least, odd.most], [8.0, 3.0, 3.0, 2.0, 8.0]);
        assert_eq!(Ratio::from_rounds("rate", &[(8.0, 1.0), (6.0, 3.0)]).ratio, 5.0);
    }
}
