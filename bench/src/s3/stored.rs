//! Objects that a run of PUTs stored, for runs that read them, also after a fault.
//! Invariant: every byte that is read is compared with what was stored.

use std::ops::Range;
use std::sync::Arc;

use anyhow::ensure;

use crate::endpoint::Endpoint;
use crate::prometheus::Samples;
use crate::s3::load::{self, Pace};
use crate::s3::workload::{Kind, Workload};
use crate::s3::{LoadOptions, Report};

pub struct StoredObjects {
    options: LoadOptions,
    /// The workload of the PUTs.
    workload: Arc<Workload>,
}

impl StoredObjects {
    /// Measures PUTs. Only if none of them failed are all objects there to be read.
    pub async fn put(endpoint: &Endpoint, options: LoadOptions) -> anyhow::Result<(Self, Report)> {
        let workload = Arc::new(Workload::new(&options));
        load::prepare(endpoint, &workload, options.concurrency).await?;
        let report = measure(endpoint, &workload, &options).await?;
        Ok((Self { options: LoadOptions { operation: Kind::Get, count: None, ..options }, workload }, report))
    }

    /// Measures GETs of random objects among the first `objects`.
    pub async fn get(&self, endpoint: &Endpoint, objects: u64, seconds: f64) -> anyhow::Result<Report> {
        ensure!(self.count().min(objects) > 0, "no object was stored");
        let options = LoadOptions { duration: seconds, ..self.options.clone() };
        measure(endpoint, &Arc::new(self.workload.gets(objects)), &options).await
    }

    /// Measures one GET of each of these objects, or of as many as the time allows.
    pub async fn get_once(&self, endpoint: &Endpoint, objects: Range<u64>) -> anyhow::Result<Report> {
        measure(endpoint, &Arc::new(self.workload.first_gets(objects)), &self.options).await
    }

    /// Measures one GET of each object, or of as many as the time allows, in random order.
    pub async fn get_shuffled(&self, endpoint: &Endpoint) -> anyhow::Result<Report> {
        measure(endpoint, &Arc::new(self.workload.shuffled_first_gets()), &self.options).await
    }

    /// Measures HEADs or LISTs of random objects.
    pub async fn read(&self, endpoint: &Endpoint, operation: Kind) -> anyhow::Result<Report> {
        let options = LoadOptions { operation, ..self.options.clone() };
        measure(endpoint, &Arc::new(self.workload.reads(operation)), &options).await
    }

    pub fn count(&self) -> u64 {
        self.workload.stored()
    }

    /// Reads each object once and returns how many have all their bytes.
    pub async fn count_whole(&self, endpoint: &Endpoint) -> anyhow::Result<u64> {
        load::count_whole(endpoint, &Arc::new(self.workload.gets(u64::MAX)), self.options.concurrency).await
    }
}

async fn measure(endpoint: &Endpoint, workload: &Arc<Workload>, options: &LoadOptions) -> anyhow::Result<Report> {
    let results = load::run(endpoint, workload, options.concurrency, &Pace::new(options)?).await?;
    Ok(Report::new(endpoint.to_string(), options, results, None, Samples::new()))
}
