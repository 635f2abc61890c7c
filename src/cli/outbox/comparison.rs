//! `onggi admin region verify` and `remote verify`: compare a bucket with its destinations.

use anyhow::{Result, bail};
use serde::Serialize;

use onggi_admin::message::{CompareOutbox, ComparedOutbox, ObjectVersion, Outbox, Outboxes};
use onggi_cli_support::https::AdminClient;
use onggi_cli_support::output;
use onggi_cli_support::progress::Line;
use onggi_cli_support::spool::Spool;
use onggi_cli_support::store::with_retries;
use onggi_formats::percent::segment;
use onggi_formats::text::counted;

use super::destination_label;

/// All pages of `ComparedOutbox` for one destination.
#[derive(Default, Serialize)]
struct Comparison {
    to: String,
    versions_seen: u64,
    missing: Spool<ObjectVersion>,
    extra: Spool<ObjectVersion>,
    different: Spool<ObjectVersion>,
    newer: Spool<ObjectVersion>,
}

/// Compares a bucket with its destinations and changes nothing. Returns an error if they differ.
pub async fn verify(client: &AdminClient, bucket: &str, region: Option<String>, json: bool) -> Result<()> {
    let Outboxes { outboxes, .. } = client.get("/outboxes").await?;
    let is_selected =
        |outbox: &&Outbox| outbox.bucket == bucket && region.as_ref().is_none_or(|region| *region == outbox.region);
    let mut selected: Vec<_> = outboxes.iter().filter(is_selected).collect();
    // The server lists rules with the same destination next to each other.
    selected.dedup_by_key(|outbox| destination_label(outbox));
    if selected.is_empty() {
        bail!("no replication rule of {bucket} matches; run `onggi admin region status` to see all rules");
    }
    let mut line = Line::default();
    let mut comparisons = Vec::new();
    for outbox in selected {
        comparisons.push(compare(client, outbox, &mut line).await?);
    }
    line.end();
    if json {
        output::print_json(&comparisons)?;
    } else {
        comparisons.iter().try_for_each(Comparison::print)?;
    }
    let newer: usize = comparisons.iter().map(|comparison| comparison.newer.len()).sum();
    if newer > 0 {
        bail!(
            "the mirror has {}, as after the restore of a backup. Copy what you need into the bucket; `onggi admin remote \
             resync {bucket} --replace-newer` replaces the rest with the bucket's older objects",
            counted(newer, "newer object", "newer objects")
        );
    }
    match comparisons.iter().map(Comparison::differences).sum::<usize>() {
        0 => Ok(()),
        count => bail!(
            "{}. Recent changes may still be on their way; `onggi admin region resync` sends all versions again. \
             Versions that exist only there were written there, or permanently deleted here",
            counted(count, "version differs", "versions differ")
        ),
    }
}

async fn compare(client: &AdminClient, outbox: &Outbox, line: &mut Line) -> Result<Comparison> {
    let path = format!("/outboxes/{}/compare", segment(&outbox.bucket));
    let mut request =
        CompareOutbox { region: outbox.region.clone(), destination: outbox.destination.clone(), after: None };
    let mut all = Comparison { to: destination_label(outbox), ..Comparison::default() };
    loop {
        let page: ComparedOutbox = with_retries(0, async || client.post(&path, &request).await).await?;
        all.add(&page)?;
        let compared = counted(all.versions_seen, "version", "versions");
        line.show(format!("{}: {compared} compared, {} different", all.to, all.differences()));
        if page.next.is_none() {
            return Ok(all);
        }
        request.after = page.next;
    }
}

impl Comparison {
    fn add(&mut self, page: &ComparedOutbox) -> Result<()> {
        self.versions_seen += page.versions_seen;
        self.missing.extend(&page.missing)?;
        self.extra.extend(&page.extra)?;
        self.different.extend(&page.different)?;
        self.newer.extend(&page.newer)
    }

    /// Returns the lists of versions that differ, each with a description of the difference.
    fn lists(&self) -> [(&Spool<ObjectVersion>, &'static str); 4] {
        [
            (&self.missing, "missing there"),
            (&self.extra, "only there"),
            (&self.different, "different there"),
            (&self.newer, "newer there"),
        ]
    }

    fn differences(&self) -> usize {
        self.lists().iter().map(|(versions, _)| versions.len()).sum()
    }

    fn rows(&self) -> Result<impl Iterator<Item = Result<Vec<String>>>> {
        let mut rows = Vec::new();
        for (versions, difference) in self.lists() {
            let row = move |version: ObjectVersion| vec![version.key, version.version_id, difference.to_owned()];
            rows.push(versions.items()?.map(move |version| version.map(row)));
        }
        Ok(rows.into_iter().flatten())
    }

    fn print(&self) -> Result<()> {
        println!(
            "{}: {} compared, {} missing there, {} only there, {} different",
            self.to,
            counted(self.versions_seen, "version", "versions"),
            self.missing.len(),
            self.extra.len(),
            self.different.len() + self.newer.len()
        );
        if self.differences() > 0 {
            output::print_long_table(&["KEY", "VERSION", "STATE"], || self.rows())?;
        }
        Ok(())
    }
}
