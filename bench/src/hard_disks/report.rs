//! The results of `bench hard-disks`, as a table or JSON.
//! Owns: the figures of a load, and how they are derived.

use anyhow::ensure;
use serde::Serialize;

use super::timing::Counts;
use crate::disks::server::Product;
use crate::s3::Report;
use crate::table::Table;

#[derive(Default, Serialize)]
pub struct Results {
    rows: Vec<Row>,
    /// Steps without a result, and why.
    failures: Vec<String>,
}

#[derive(Serialize)]
struct Row {
    load: String,
    onggi: Option<Figures>,
    minio: Option<Figures>,
    seaweedfs: Option<Figures>,
    /// Onggi with SSDs in place of the hard disks.
    ssds_alone: Option<Figures>,
}

#[derive(Clone, Copy, Serialize)]
pub struct Figures {
    per_second: f64,
    mib_per_second: f64,
    /// Of all hard disks together, for each request that succeeded. `None` if none did.
    seeks_per_request: Option<f64>,
    flushes_per_request: Option<f64>,
    failed_requests: u64,
    longest_wait_seconds: f64,
}

impl Figures {
    /// `before` and `after` are the disks' counts around the run.
    pub fn new(run: &Report, before: Counts, after: Counts) -> Self {
        let requests: u64 = run.kinds.iter().map(|kind| kind.operations).sum();
        let per_request = |count: u64| (requests > 0).then(|| count as f64 / requests as f64);
        Self {
            per_second: run.operations_per_second(),
            mib_per_second: run.kinds.first().map_or(0.0, |kind| kind.mib_per_second),
            seeks_per_request: per_request(after.seeks - before.seeks),
            flushes_per_request: per_request(after.flushes - before.flushes),
            failed_requests: run.failures,
            longest_wait_seconds: run.longest_wait_seconds,
        }
    }

    fn cells(&self) -> [String; 6] {
        [
            format!("{:.1}", self.per_second),
            format!("{:.1}", self.mib_per_second),
            cell(self.seeks_per_request),
            cell(self.flushes_per_request),
            self.failed_requests.to_string(),
            format!("{:.2}", self.longest_wait_seconds),
        ]
    }
}

fn cell(value: Option<f64>) -> String {
    value.map_or("–".into(), |value| format!("{value:.2}"))
}

impl Results {
    /// Also prints the rate at once, because the whole table takes minutes.
    pub fn add(&mut self, product: Product, load: &str, figures: Figures) {
        eprintln!("{}: {load}: {:.1} per second", product.name(), figures.per_second);
        match product {
            Product::Onggi => self.row(load).onggi = Some(figures),
            Product::Minio => self.row(load).minio = Some(figures),
            Product::Seaweedfs => self.row(load).seaweedfs = Some(figures),
        }
    }

    /// Takes Onggi's figures of another run as those on SSDs alone.
    pub fn compare_with_ssds(&mut self, alone: Self) {
        for row in alone.rows {
            self.row(&row.load).ssds_alone = row.onggi;
        }
        self.failures.extend(alone.failures);
    }

    fn row(&mut self, load: &str) -> &mut Row {
        let index = self.rows.iter().position(|row| row.load == load).unwrap_or(self.rows.len());
        if index == self.rows.len() {
            self.rows.push(Row { load: load.into(), onggi: None, minio: None, seaweedfs: None, ssds_alone: None });
        }
        &mut self.rows[index]
    }

    pub fn fail(&mut self, product: Product, error: &anyhow::Error) {
        let failure = format!("{}: {error:#}", product.name());
        eprintln!("{failure}");
        self.failures.push(failure);
    }

    pub fn print(&self, json: bool) -> anyhow::Result<()> {
        if json {
            println!("{}", serde_json::to_string_pretty(self)?);
        } else {
            print!("{}", self.text());
        }
        ensure!(self.failures.is_empty(), "some steps have no result:\n{}", self.failures.join("\n"));
        Ok(())
    }

    fn text(&self) -> String {
        let heading = ["", "", "op/s", "MiB/s", "seeks/op", "flushes/op", "failed", "longest s", "Onggi ÷ this"];
        let mut table = Table::new(&heading);
        for row in &self.rows {
            // The last element is the dividend of the line's ratio.
            let lines = [
                ("Onggi", row.onggi, None),
                ("MinIO", row.minio, row.onggi),
                ("SeaweedFS", row.seaweedfs, row.onggi),
                ("SSDs alone", row.ssds_alone, row.onggi),
            ];
            for (server, figures, onggi) in lines {
                let Some(figures) = figures else { continue };
                let ratio = onggi.map(|onggi| onggi.per_second / figures.per_second);
                let ratio = ratio.filter(|ratio| ratio.is_finite()).map(|ratio| format!("{ratio:.2}"));
                let names = [row.load.clone(), server.to_owned()];
                table.row(names.into_iter().chain(figures.cells()).chain(ratio).collect());
            }
        }
        table.render()
    }
}

#[cfg(test)]
mod tests {
    use super::{Figures, Product, Results};

    #[test]
    fn results_are_grouped_by_workload_and_a_ratio_needs_both_servers() {
        let figures = |per_second: f64| Figures {
            per_second,
            mib_per_second: 1.0,
            seeks_per_request: Some(2.0),
            flushes_per_request: None,
            failed_requests: 3,
            longest_wait_seconds: 4.0,
        };
        let mut results = Results::default();
        results.add(Product::Onggi, "PUT", figures(30.0));
        results.add(Product::Onggi, "GET", figures(7.0));
        results.add(Product::Minio, "PUT", figures(20.0));
        results.add(Product::Seaweedfs, "PUT", figures(60.0));
        let text = results.text();
        let lines: Vec<String> =
            text.lines().skip(1).map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
        let expected = [
            "PUT Onggi 30.0 1.0 2.00 – 3 4.00",
            "PUT MinIO 20.0 1.0 2.00 – 3 4.00 1.50",
            "PUT SeaweedFS 60.0 1.0 2.00 – 3 4.00 0.50",
            "GET Onggi 7.0 1.0 2.00 – 3 4.00",
        ];
        assert_eq!(lines, expected);
    }
}
